"""The lists of failed, slow and open requests."""

from acting import dashboard_of

from lib.gossamer import routes, service


def test_a_slow_request_shows_its_time_and_its_trace(page, mesh):
    node = mesh.node([service("tools", v1=mesh.app("v1"))])
    delay = {"delay": {"fixedDelay": "100ms", "percentage": {"value": 100}}}
    mesh.apply(node, routes("tools", {"fault": delay, "route": [{"destination": {"host": "tools"}}]}))
    for status in (200, 201):
        node.ask(target=f"/status/{status}", fields=[("traceparent", f"00-{'ab' * 16}-00f067aa0ba902b7-00")])
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/requests/slow")
        page.click("tr.request", "/status/200")
        page.wait(".details td", "in a delay that a rule has injected")
        page.wait(".details td", "/status/201")


def test_an_open_request_shows_what_it_waits_for(page, mesh):
    app = mesh.app("v1")
    node = mesh.node([service("tools", v1=app)])
    with dashboard_of(node, page) as dashboard, node.client() as client:
        page.open(dashboard.url)
        page.go("#/requests/open")
        page.wait("section.panel", "No request is open")
        client.send(b"GET /hold HTTP/1.1\r\nHost: tools\r\n\r\n")
        page.click("tr.request", "for the response")
        page.wait(".details td", app.address)
        app.release()
        page.wait("section.panel", "No request is open")
