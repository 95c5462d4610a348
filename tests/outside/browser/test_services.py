"""The graph, the page of a service, and their history."""

import os
import re

from acting import MARKUP, dashboard_of, edit_responses, overlapping_texts
from test_cost import ask, billing, budgets
from test_overview import error, provider
from test_providers import USAGE, response

from lib.gossamer import manifest, routes, service, subsets
from lib.wait import shifted_clock, wait_for


def test_a_denied_caller_a_used_up_budget_and_a_quiet_service(page, mesh):
    """The node's first run, with a clock that is 20 minutes behind, has the only call to `reports`.
    With SCREENSHOT=FILE, the graph and the pages of two services are saved."""
    node = mesh.node(
        [service(name, v1=mesh.app(name)) for name in ("reports", "billing")],
        start=False,
        external=[{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}],
        env=shifted_clock(-20 * 60 * 1000),
    ).start()
    wait_for("the service", lambda: node.ask(host="reports").status == 200)
    node.stop()
    node.env = {}
    node.start()
    mesh.apply(
        node,
        budgets({"name": "all", "requests": 3}),
        manifest(
            "AuthorizationPolicy", "billing", {"targetRefs": [{"group": "", "kind": "Service", "name": "billing"}]}
        ),
    )
    assert {node.ask(host="billing").status for _ in range(5)} == {403}
    assert [ask(node, "small").status for _ in range(4)] == [200, 200, 200, 429]
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.wait(".problem", "5 of 5 calls refused")
        page.wait(".problem", "1 of 4 calls refused")
        page.wait(".edge[data-key$='default/reports']", "3 req/h")
        assert overlapping_texts(page) == []
        for name, selector, text in (
            ("graph", ".edge", "refused"),
            ("service/default/llm", ".causes", "429 RL: budget used up"),
            ("service/default/reports", "[data-key='Last hour']", "1 request"),
            ("service/default/llm", "[data-key=Changes]", "has used up the budget all"),
        ):
            page.go(f"#/{name}")
            page.wait(selector, text)
            if "SCREENSHOT" in os.environ:
                page.screenshot(f"{os.environ['SCREENSHOT']}.{name.split('/')[-1]}.png")


def test_a_page_does_not_mix_the_figures_of_two_periods(page, mesh):
    """The page asks for its total, its versions and its failed requests separately, so their periods can differ."""
    app = mesh.app("v1")
    node = mesh.node([service("tools", v1=app)])
    mesh.apply(node, subsets("tools", "v1"), routes("tools", v1=1))
    assert node.ask(host="tools").status == 200
    app.status = 500
    assert node.ask("POST", host="tools").status == 500
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        edit_responses(
            page,
            """if (!url.searchParams.has('by'))
                data.history?.forEach((r) => Object.assign(r, { requests: 50, failed: 0 }))""",
        )
        page.go("#/service/default/tools")
        page.wait(".causes.degraded tbody tr", app.address)
        assert "No caller got a failure" not in page.texts(".causes")[0]
        versions = next(text for text in page.texts(".panel") if text.startswith("Versions"))
        assert versions.split()[-1].endswith("100%"), versions


def test_refused_calls_have_no_latency(page, mesh):
    node = mesh.node([service("tools", v1=mesh.app("v1"))])
    mesh.apply(node, manifest("AuthorizationPolicy", "nobody", {}))
    assert node.ask(host="tools").status == 403
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.wait("a.edge")
        assert "0 ms" not in page.evaluate("document.body.innerHTML")
        page.go("#/service/default/tools")
        page.wait("[data-key=Refused] dd", "1 request")
        assert page.texts("[data-key='p95 latency'] dd") == ["–"]


def test_a_failure_from_before_a_reload_is_traced_in_two_clicks(page, mesh):
    good, bad = mesh.app("v1"), mesh.app("v2")
    node = mesh.node([service("tools", v1=good, v2=bad)], env=shifted_clock(-20 * 60 * 1000))
    mesh.apply(node, subsets("tools", "v1", "v2"), routes("tools", v1=1, v2=1))
    bad.status = 500
    assert 500 in {node.ask(host="tools").status for _ in range(8)}
    bad.status, node.env = 200, {}
    node.take_over()
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.wait(".problem", "in the last hour")
        page.click(".step.failing")
        page.wait(".when", "min ago")
        page.click(".problem.failing", "tools")
        page.wait(".causes tbody tr", bad.address)
        assert page.texts(".causes tbody td")[:4] == [bad.address, "n1", "v2", "500: the service sent this status"]


def test_a_service_lists_its_mcp_tools(page, mesh):
    app = mesh.app("v1")
    node = mesh.node([service("tools", v1=app)])
    for tool, is_error in ("add", b"true"), ("add", b"false"), (MARKUP, b"false"):
        app.raw = b'HTTP/1.1 200 S\r\n\r\n{"result": {"isError": %b}}' % is_error
        node.call_tool(tool)
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.click(".problem.failing", "tools")
        page.wait(".causes tbody tr", "200 TE: the MCP tool reported an error")
        assert page.texts('tr[data-key="add"] td')[:4] == ["add", "2 calls", "50%", "1 call"]
        assert page.texts('tr[data-key="other"] td')[:2] == ["other", "1 call"]


def test_a_service_shows_its_models_and_slots(page, mesh):
    llm = service("llm", v1=mesh.app("v1"))
    llm["instances"][0].update(models=["qwen3"], slots=7)
    with dashboard_of(mesh.node([llm]), page) as dashboard:
        page.open(dashboard.url)
        page.click(".box", "llm")
        page.wait(".load td:nth-child(4)", "0")  # the requests in flight have a route of their own
        assert page.texts(".load td")[2:] == ["qwen3", "0", "7", "0"]


def test_idle_services_appear_and_the_keyboard_zooms_and_searches(page, mesh):
    node = mesh.node([service("tools", v1=mesh.app("v1")), service("mail", namespace="office", v1=mesh.app("v1"))])
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.wait(".calm", "No requests")
        assert page.texts(".box.idle .name") == ["tools", "mail.office"]
        fitted = page.each(".box", "e.getBoundingClientRect().width")
        page.press("+", on=".canvas")
        assert page.each(".box", "e.getBoundingClientRect().width") > fitted
        for key in "/mai":
            page.press(key)
        assert page.texts(".box.found .name") == ["mail.office"] and page.evaluate("location.hash") == "#/graph?q=mai"
        page.go("#/graph?ns=office")
        assert page.texts(".box .name") == ["mail"]


def test_a_failure_from_three_hours_ago_is_traced_on_the_timeline_of_a_day(page, mesh):
    """History that is older than an hour has steps of 5 minutes."""
    app = mesh.app("v1")
    node = mesh.node([service("tools", v1=app)], env=shifted_clock(-3 * 3600 * 1000))
    assert [node.ask("POST", f"/status/{status}").status for status in (200, 200, 200, 500)] == [200, 200, 200, 500]
    node.stop()
    node.env = {}
    node.start()
    wait_for("the service", lambda: node.ask().status == 200)
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.wait(".calm", "No problems")
        assert page.texts(".step.failing") == []
        page.go("#/graph?range=24h")
        page.click(".step.failing")
        page.wait(".when", "3 h ago")
        page.click(".problem.failing", "1 of 4 calls failed")
        page.wait(".causes tbody tr", app.address)
        assert page.texts("[data-key=Total] dd") == ["4 requests"] and page.texts(".notice") == []
        stat = node.json(*page.texts("#footer code")[0].split()[1:])["stat"]
        assert [(row["requests"], row["failed"]) for row in stat if row["direction"] == "outbound"] == [(4, 1)]
        page.click(".causes a", "1 attempt")
        page.wait("tr.request", "/status/500")


def test_an_ejection_shows_on_a_node_that_makes_no_calls(page, mesh):
    """The page gets no history, as if the failures were long past."""
    good, bad = mesh.app("v1"), mesh.app("v2")
    home, caller = mesh.node([service("tools", v1=good, v2=bad)]), mesh.node()
    outliers = {"consecutive5xxErrors": 1, "baseEjectionTime": "5m"}
    mesh.apply(home, subsets("tools", trafficPolicy={"outlierDetection": outliers}))
    bad.status = 500
    wait_for("the ejection", lambda: caller.ask() and caller.logged("endpoint.ejected"))
    with dashboard_of(home, page) as dashboard:
        page.open(dashboard.url)
        edit_responses(page, "if (data.history) data.history = []")
        page.go("#/services")
        page.wait("tbody tr", "1 of 2 endpoints ejected")
        page.go("#/graph")
        page.wait(".box .trouble", "1 ejected")
        page.click(".problem", "1 of 2 endpoints ejected")
        page.wait(".badge", "ejected")
        page.wait(".endpoints tr.failing", "ejected by 1 of 1 caller")
        assert bad.address in page.texts(".endpoints tbody tr")[0]


def test_a_provider_shows_the_nodes_whose_key_it_refuses(page, mesh):
    first, second = mesh.app("first"), mesh.app("second")
    first.raw, second.raw = error(401, "invalid_api_key"), response(USAGE)
    _, old = (mesh.node(external=provider(mesh, key, key, first, second)) for key in ("new", "old"))
    assert ask(old, "small").status == 200
    with dashboard_of(mesh.node(), page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/llm")
        page.wait(".endpoints tbody tr:is(.failing, .degraded)", "key refused on n2")
        assert re.search(r"[0-9a-f]{6} on n1; [0-9a-f]{6} on n2", page.texts(".endpoints tbody tr")[0])
