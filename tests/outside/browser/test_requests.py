"""The lists of failed, slow and open requests."""

from acting import dashboard_of, edit_responses, search

from lib import http1
from lib.gossamer import routes, service
from lib.wait import shifted_clock, wait_for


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


def test_a_request_stays_in_view_while_newer_ones_fail(page, mesh):
    """The list has 100 rows."""
    node = mesh.node([service("tools", v1=mesh.app("v1"))])
    node.ask("POST", "/status/500?first")
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/requests")
        page.click("tr.request", "?")
        place = page.each(".details", "e.getBoundingClientRect().y")
        edit_responses(page, "if (url.searchParams.has('since') && data.why?.length > 120) window.hasNewer = true")
        for _ in range(120):
            node.ask("POST", "/status/500")
        wait_for("the page to get them", lambda: page.evaluate("Boolean(window.hasNewer)"))
        page.settle()
        assert len(place) == 1 and page.each(".details", "e.getBoundingClientRect().y") == place
        page.click(".toolbar button", "Resume")
        page.wait(".more", "Showing 100 of 121")


def test_the_search_finds_the_ids_that_why_finds(page, mesh):
    """The requests are older than the timeline, so only a question about the id finds them."""
    node = mesh.node([service("tools", v1=mesh.app("v1"))], env=shifted_clock(-20 * 60 * 1000))
    lower, upper = "0b9f2c1e-7a44-4c1d-9e55-3f6a8d2b7c10", "C41D9E55-3F6A-4D2B-8C10-0B9F2C1E7A44"
    for i, request_id in enumerate(["req_Checkout-42", lower, upper]):
        node.ask("POST", f"/status/50{i}", fields=[("X-Request-Id", request_id)])
    node.env = {}
    node.take_over()
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/requests?range=10m")
        page.wait(".empty", "No failed requests")
        for text, i in ("req_Checkout-42", 0), (upper, 2), (f"{lower} ", 1), (" req_Check", 0), (lower.upper(), 1):
            search(page, text)
            page.wait("tr.request", f"/status/50{i}")
            assert len(page.texts("tr.request")) == 1


def test_a_call_between_two_nodes_has_one_row(page, mesh):
    callee, caller = mesh.node([service("tools", v1=mesh.app("v1"))]), mesh.node()
    wait_for("the service", lambda: caller.ask().status == 200)
    for _ in range(3):
        assert caller.ask("POST", "/status/500").status == 500
    wait_for("the records of both nodes", lambda: len(caller.api("GET", "why")["why"]) == 6)
    with dashboard_of(callee, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/tools")
        page.click(".causes a", "3 attempts")
        page.wait("tr.request")
        keys = page.each("tr.request", "e.dataset.key")
        assert len(keys) == 3 and all(f"{caller.name} outbound" in key for key in keys)


def test_a_slow_body_is_among_the_slow_requests(page, mesh):
    app = mesh.app("v1")
    node = mesh.node([service("tools", v1=app)])
    with node.client() as client:
        client.send(http1.request(target="/half")).response_head()
        wait_for("the request to be old", lambda: node.json("why", "--open")["why"][0]["ms"] > 1000)
        app.release()
        client.take(10)
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/requests/slow")
        page.click("tr.request", "/half")
        page.wait(".details td", "passing on the response body")


def test_the_timeline_follows_the_filter_by_service(page, mesh):
    node = mesh.node([service(name, v1=mesh.app(name)) for name in ("tools", "mail")])
    assert node.ask("POST", "/status/500").status == 500 and node.ask(host="mail").status == 200
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/requests")
        page.wait(".step.failing")
        page.go("#/requests?service=mail")
        steps = [title for title in page.each(".steps > div", "e.title") if "no recorded" not in title]
        assert [title.split(": ")[1] for title in steps] == ["1 request"] and page.texts(".step.failing") == []
