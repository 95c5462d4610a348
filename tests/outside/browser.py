#!/usr/bin/python3
"""The dashboard's page in headless Chromium, against real nodes. The rules of ../net/README.md apply."""

import contextlib
import http.client
import json
import os
import re
import shlex
import signal
import sys
import time
import urllib.parse

import pytest

from chromium import Browser, Demo
from lib import http1
from lib.dashboard import Dashboard
from lib.gossamer import Mesh, cli, manifest, routes, service, subsets, write_key
from lib.wait import shifted_clock, wait_for
from test_cost import LARGE, SMALL, ask, billing, budgets, in_currency, pricing
from test_journal import CHEAP, DEAR, in_run
from test_providers import response

MARKUP = "<img/src=x/onerror=alert(1)>"
PROVIDERS = [("acme", "small"), ("globex", "large")]
UNITS = {"": 1, "k": 1000, "ms": 1, "s": 1000, "%": 0.01}


@pytest.fixture(scope="module")
def browser():
    with Browser() as b:
        yield b


@pytest.fixture
def page(browser):
    """Every test also demands a clean console, and that the page calls only its own server."""
    browser.urls.clear()
    browser.errors.clear()
    yield browser
    browser.leave()
    assert browser.errors == []
    assert browser.urls and [u for u in browser.urls if not u.startswith(("data:", *browser.origins))] == []


@pytest.fixture(scope="module")
def demo():
    with Demo() as d:
        yield d


@pytest.fixture
def mesh():
    with contextlib.closing(Mesh()) as m:
        yield m


@contextlib.contextmanager
def dashboard_of(node, page, *args):
    with Dashboard(node, *args) as dashboard:
        yield dashboard
        page.leave()  # before its server ends


def ask_demo(demo, *args):
    return json.loads(cli(*args, "--socket", demo.nodes[0]["socket"], "-o", "json")[0])


def edges_of(page):
    return set(page.each(".edge", "e.dataset.key"))


def shows(text, value):
    """True if a figure such as "12.3 ms" is the value, rounded to the digits that it has."""
    number, unit = re.match(r"([\d,.]+) ?(k|ms|s\b|%|)", text).groups()
    digits = len(number.partition(".")[2])
    return abs(float(number.replace(",", "")) - value / UNITS[unit]) <= 0.5001 * 10**-digits


def overlapping_texts(page):
    boxes = page.each(".canvas text", "[e.textContent, e.getBoundingClientRect().toJSON()]")
    return [
        (a, b)
        for i, (a, r) in enumerate(boxes)
        for b, s in boxes[:i]
        if min(r["right"], s["right"]) - max(r["left"], s["left"]) > 1
        and min(r["bottom"], s["bottom"]) - max(r["top"], s["top"]) > 2
    ]


# ---- nodes of their own ----


def test_the_page_names_what_a_build_has_left_out(page, mesh):
    """The browser blocks the two libraries, as if the build had not found them."""
    node = mesh.node(
        [service("triage", v1=mesh.app("v1"))],
        external=[{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}],
    )
    assert node.ask(host="triage").status == ask(node, "small").status == 200
    page.call("Network.setBlockedURLs", urls=["*/lib/*"])
    try:
        with dashboard_of(node, page) as dashboard:
            page.open(dashboard.url)
            page.wait(".empty", "has no graph")
            for fragment in "#/service/default/triage", "#/cost":
                page.go(fragment)
                page.wait(".empty", "has no charts")
                page.wait("tbody tr")
    finally:
        page.call("Network.setBlockedURLs", urls=[])
    page.errors[:] = [error for error in page.errors if "/lib/" not in str(error)]


def test_a_month_of_cost(page, mesh):
    """The node runs on each of the last 30 days. With SCREENSHOT=FILE, the page is saved."""
    provider = billing(mesh)
    node = mesh.node(
        [service("triage", v1=mesh.app("v1"))],
        start=False,
        external=[{"name": "llm", "targets": [f"http://{provider.address}"]}],
    )
    for age in range(29, -1, -1):
        node.env = shifted_clock(-age * 86400 * 1000)
        node.start()
        if age == 29:
            mesh.apply(node, pricing(SMALL, LARGE), budgets({"name": "user", "cost": 9, "per": {"baggage": "user.id"}}))
        for call in range(3 + age * 5 % 7):
            user = MARKUP if call == 0 else f"user-{(age + call) % 12}"
            assert ask(node, "large" if call % 3 == 0 else "small", ("baggage", f"user.id={user}")).status == 200
        spent = node.json("cost", "--since", "30d")["total"]
        if age > 0:
            node.stop()
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/cost?days=30d")
        page.wait("[data-key=Users] tbody tr", MARKUP)
        assert float(*page.texts("[data-key=Cost] dd")) == pytest.approx(spent["cost"], abs=0.006)
        assert page.texts("[data-key='Of that, cached'] dd") == ["80%"]
        assert page.evaluate("Object.values(Chart.instances)[0].data.datasets[0].data.filter(Boolean).length") == 30
        page.wait(".budgets tbody tr", "of 9.00")
        if "SCREENSHOT" in os.environ:
            page.resize(1280, 1400)
            page.screenshot(os.environ["SCREENSHOT"])
        page.click("[data-key=Models] a", "small-2026")
        page.wait(".command code", "gossamer cost --since 30d --model small-2026")
        wait_for("only that model", lambda: page.texts("[data-key=Models] tbody a") == ["small-2026"])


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
        page.wait(".problem", "100% refused")
        page.wait(".problem", "25% refused")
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


def test_six_targets_and_twenty_callers(page, mesh):
    """With SCREENSHOT=FILE, the graph and the page of the service are saved beside that file."""
    names = ["openai", "azure", "anthropic", "bedrock", "google", "mistral"]
    targets = [{"url": f"http://{billing(mesh).address}", "name": name, "serves": [f"small-{name}"]} for name in names]
    node = mesh.node(start=False, external=[{"name": "llm", "targets": targets}])
    node.config["services"] = [{"name": f"agent-{i}", "outbound": f"{node.host}:{5200 + i}"} for i in range(20)]
    node.write()
    node.start()
    mesh.apply(
        node, in_currency("USD", pricing(SMALL)), budgets({"name": "each", "cost": 0.05, "per": {"caller": True}})
    )
    for i in [*range(20), *[7] * 8]:
        with contextlib.closing(http.client.HTTPConnection(node.host, 5200 + i)) as c:
            c.request(
                "POST",
                "http://llm/v1/chat/completions",
                json.dumps({"model": f"small-{names[i % 5]}"}),
                {"Content-Type": "application/json"},
            )
            assert b"usage" in c.getresponse().read()
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.wait(".box.provider", "mistral")
        assert len(page.texts(".box.provider")) == 6 and overlapping_texts(page) == []
        if "SCREENSHOT" in os.environ:
            page.screenshot(os.environ["SCREENSHOT"] + ".graph.png")
        page.click(".box", "llm")
        page.wait(".budgets tbody tr", "0.045 USD of 0.050 USD")
        page.wait(".endpoints tbody tr", "mistral")
        assert (
            page.texts("section.panel h2")[:2] == ["Endpoints", "Budgets"] and len(page.texts(".budgets tbody tr")) == 1
        )
        if "SCREENSHOT" in os.environ:
            page.screenshot(os.environ["SCREENSHOT"] + ".service.png")
        page.click(".budgets a", "Show all")
        wait_for("all budgets", lambda: len(page.texts(".budgets tbody tr")) == 20)


def test_the_cost_of_a_banned_invite_and_of_an_unknown_path(page, mesh):
    llm = [{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}]
    full = mesh.node(external=llm)
    invite = write_key(mesh.folder / "invite", full.cli("invite", "n2", "--runs", "default/agent")[0])
    limited = mesh.node(external=llm, gossip={"key_file": invite})
    mesh.apply(full, pricing(SMALL, LARGE))
    assert ask(full, "small").status == ask(limited, "large").status == 200
    wait_for("the calls", lambda: full.json("cost", "--since", "2d")["total"]["calls"] == 2)
    full.cli("keys", "ban", "n2")
    full.ask("POST", "/v1/think", host="llm", body=b'{"model":"small"}')
    with dashboard_of(full, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/cost?days=30d")
        page.wait("[data-key='Banned invites'] tbody tr")
        page.wait("[data-key=figures] p", "POST /v1/think (1)")
        assert page.texts("[data-key='Banned invites'] td") == ["n2", "1.1k", "0.12"] and page.texts(
            "[data-key=Cost] dd"
        ) == ["0.010"]


def test_a_gap_in_cost_is_a_remark_and_no_missing_node(page, mesh):
    llm = [{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}]
    first, second = mesh.node(external=llm), mesh.node(external=llm)
    mesh.apply(first, pricing(SMALL, LARGE))
    assert ask(second, "small").status == 200
    wait_for("the call", lambda: first.json("cost", "--since", "2d")["total"]["calls"] == 1)
    second.kill()
    second.start()
    with dashboard_of(first, page) as dashboard:
        page.open(dashboard.url)
        page.wait("#header", "2 of 2 nodes alive")
        page.go("#/cost?days=30d")
        page.wait(".gaps", "Node n2 has sent no final report")
        page.wait("#notices:empty")


def with_runs(mesh):
    """Returns two nodes. In the run DEAR, a tool returns 40 kB nine times, through both of them."""
    tools = mesh.app("tools")
    targets = [{"url": f"http://{billing(mesh).address}", "name": name, "serves": [model]} for name, model in PROVIDERS]
    a, b = (mesh.node(external=[{"name": "llm", "targets": targets}]) for _ in range(2))
    mesh.node([service("tools", v1=tools)])
    mesh.wait_endpoints("tools", {tools.address: "healthy"})
    mesh.apply(a, in_currency("USD", pricing(SMALL, LARGE)))
    for node, size in [(a, 10), *[(a, 40000)] * 3, *[(b, 40000)] * 6]:
        tools.raw = response({"jsonrpc": "2.0", "id": 1, "result": {"content": [{"type": "text", "text": "x" * size}]}})
        assert node.call_tool("search", {}, in_run(DEAR, "ann")).status == 200
        assert ask(node, "large", *in_run(DEAR, "ann")).status == 200
    assert ask(b, "small", *in_run(CHEAP, "bob")).status == 200
    return a, b


def search(page, text):
    page.wait(".search")
    page.evaluate("document.querySelector('.search').select()")
    page.call("Input.insertText", text=text)
    page.settle()


def listed_runs(page):
    return page.each(".runs tbody tr", "e.dataset.key")


def test_an_expensive_run_shows_its_cause(page, mesh):
    a, b = with_runs(mesh)
    with dashboard_of(a, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/cost?days=30d")
        page.wait(".runs .journal", "The journal of calls begins at 20")
        assert listed_runs(page) == [DEAR, CHEAP] and page.texts(".runs td:nth-child(2)") == ["1.20 USD", "0.0050 USD"]
        page.click(".runs a", DEAR[:8])
        page.wait(".finding")
        assert page.evaluate("location.hash") == f"#/run/{DEAR}"
        assert page.texts(".finding") == ["The tool search of tools returned 40.1 kB × 9, 361 kB in all."]
        assert page.texts("tr.large td:nth-child(2)") == ["× 3", "× 6"]
        assert page.texts("[data-key=Cost] dd") == ["1.20 USD"] and page.texts(".notice") == []
        page.click("nav.group a", "Each call")
        wait_for("each call", lambda: len(page.texts("tr.large")) == 9)
        assert "40.1 kB × 9" in page.texts(".finding")[0]
        assert page.texts(".command code") == [f"gossamer why {DEAR} -o wide"]

        b.stop()
        page.click("button", "Refresh")
        page.wait(".journal", f"Calls may be missing: node {b.name} ")
        page.wait(".finding", "40.1 kB × 3")
        page.go("#/cost?days=30d")
        page.wait(".runs .journal", f"Calls may be missing: node {b.name} ")
        page.go(f"#/run/{'c' * 32}")
        page.wait(".empty", "No node has a call of this run")
        page.go("#/run/nonsense")
        page.wait(".empty", "not the id of a run")


def test_the_calls_of_an_agent_are_below_the_call_to_it(page, mesh):
    """The test puts a call to an agent above the real calls, because only the drawing is in question."""
    a, _ = with_runs(mesh)
    with dashboard_of(a, page) as dashboard:
        page.open(dashboard.url)
        edit_responses(
            page,
            """if (data.run) {
                const [tool, model] = ['tool', 'model'].map((kind) => data.calls.find((c) => c.kind === kind));
                const agent = { ...tool, kind: 'agent', service: 'default/research', name: 'message/send' };
                const refused = { ...tool, status: 429, reason: 'budget used up' };
                data.calls = [agent, { ...agent, depth: 1 }, { ...model, depth: 2 }, { ...refused, depth: 1 },
                    data.calls.findLast((c) => c.kind === 'model')];
            }""",
        )
        page.go(f"#/run/{DEAR}")
        left = page.each(".call", "e.getBoundingClientRect().left")
        assert left[0] == left[4] < left[1] == left[3] < left[2]
        assert page.texts(".tree td:nth-child(5)") == ["40%", "40%", "40%", "–", "60%"]
        assert page.texts(".tree td:nth-child(6)")[3] == "429 budget used up"


def test_providers_runs_and_small_users_can_be_found(page, mesh):
    """The daily totals of a node name only its 100 largest users, and the list has only 50 runs."""
    a, b = with_runs(mesh)
    for i in range(120):
        assert ask(b, "large", *in_run(f"{i + 1:032x}", f"user-{i}")).status == 200
    with dashboard_of(a, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/cost?days=30d")
        page.click(".runs a", "Show 40 more")
        page.wait(".runs", "Only the 50 most expensive runs")
        assert len(listed_runs(page)) == 50 and CHEAP not in listed_runs(page)
        page.wait("[data-key=Users]", "of 122")
        asked = len([url for url in page.urls if re.search("by=(run|user)", url)])
        search(page, "ANN")
        assert listed_runs(page) == [DEAR] and page.texts("[data-key=Users] tbody a") == ["ann"]
        assert len([url for url in page.urls if re.search("by=(run|user)", url)]) == asked
        for text in CHEAP.upper(), in_run(CHEAP)[0][1]:
            search(page, text)
            assert listed_runs(page) == [CHEAP]
        search(page, "bo")
        page.click("[data-key=Users] a", "bob")
        wait_for("the user's models", lambda: page.texts("[data-key=Models] tbody a") == ["small-2026"])
        wait_for("the user's runs", lambda: listed_runs(page) == [CHEAP])

        page.click(".filter", "bob")
        page.wait("[data-key=Providers] a", "globex")
        page.click("[data-key=Providers] a", "acme")
        page.wait(".command code", "--provider acme")
        page.wait("[data-key=Cost] dd", "0.0050 USD")
        wait_for("the provider's runs", lambda: listed_runs(page) == [CHEAP])

        b.stop()
        page.go("#/cost?days=30d&user=bob")
        page.wait(".others", "Calls of this user may be missing")


@pytest.mark.parametrize("user", [MARKUP, "Zoë  O'Neil & 李+1 #%41?by=x/..,=", "語" * 42 + "ab"])
def test_the_name_of_a_user_stays_text(page, mesh, user):
    node = mesh.node(external=[{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}])
    mesh.apply(node, pricing(SMALL, LARGE))
    assert ask(node, "small", *in_run(CHEAP, urllib.parse.quote(user, safe=""))).status == 200
    assert ask(node, "large", *in_run(DEAR, "ann")).status == 200
    page.resize(420, 720)
    try:
        with dashboard_of(node, page) as dashboard:
            page.open(dashboard.url)
            page.go(f"#/run/{CHEAP}")
            assert page.texts(".toolbar bdi") == [user]
            page.press("Enter", on=".toolbar .note a")
            page.wait("[data-key=Users] a", user)
            page.wait(".runs td", user)
            assert page.texts(".filter bdi") == [user] and listed_runs(page) == [CHEAP]
            assert shlex.split(page.texts(".command code")[0]) == ["gossamer", "cost", "--user", user]
            assert page.texts("#view img") == [] and page.each("#view", "e.scrollWidth - e.clientWidth") == [0]
    finally:
        page.resize(1280, 720)


def edit_responses(page, script):
    """From now on, the script can change each response of the API. It gets `url` and `data`."""
    page.evaluate(
        """{ const real = fetch; window.fetch = async (path, options) => {
            const url = new URL(path, location), data = await (await real(path, options)).json();
            %s;
            return Response.json(data);
        }; }"""
        % script
    )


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
            "if (!url.searchParams.has('by')) data.history?.forEach((r) => Object.assign(r, { requests: 50, failed: 0 }))",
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


def test_a_node_that_responds_again_gets_a_sentence(page, mesh):
    with dashboard_of(mesh.node(), page) as dashboard:
        page.open(dashboard.url)
        edit_responses(page, "data.events?.push({ ...data.events[0], event: 'member.alive', name: 'n7' })")
        page.go("#/nodes")
        page.wait(".panel", "Node n7 responds again")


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


def test_markup_is_shown_as_text(page, mesh):
    """Nodes refuse markup in a service's name, so the test puts it into their responses."""
    node = mesh.node([service("renamed", v1=mesh.app("v1"))])
    script = page.call(
        "Page.addScriptToEvaluateOnNewDocument",
        source=f"""
        const markup = {json.dumps(MARKUP)}, realFetch = fetch;
        window.fetch = async (url, options) => {{
            const response = await realFetch(url.replaceAll(encodeURIComponent(markup), 'renamed'), options);
            return new Response((await response.text()).replaceAll('renamed', markup), response);
        }};""",
    )

    def is_text(selector, text=MARKUP):
        page.wait(selector, text)
        assert page.texts("img:not(.brand img), #view script, #view b") == []

    def send():
        node.ask(host="renamed", target="/status/500?<b>bold</b>=&" + MARKUP, fields=[("X-Note", "<b>bold</b>")])

    with dashboard_of(node, page) as dashboard:
        send()
        page.open(dashboard.url)
        is_text(".box .name")
        is_text(".problem")
        page.click(".box.service")
        is_text("h1")
        page.go("#/services")
        is_text("td a")
        page.go("#/requests")
        is_text(".request", "/status/500?<b>bold</b>=")  # a recorded query keeps only its names
        page.go("#/requests/live")
        send()
        page.click(".request", MARKUP)
        is_text(".details pre", "<b>bold</b>")
        page.go("#/graph?ns=" + urllib.parse.quote(MARKUP))
        is_text(".empty")
        page.call("Page.removeScriptToEvaluateOnNewDocument", **script)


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


def test_undo_deletes_a_new_route_but_spares_the_change_of_another(page, mesh):
    node = mesh.node([service("tools", v1=mesh.app("v1"), v2=mesh.app("v2"))])
    mesh.apply(node, subsets("tools", "v1", "v2"))

    def kinds():
        return {o["kind"] for o in node.api("GET", "objects")["objects"]}

    def split():
        page.wait(".weight output", "not set")
        page.press("End", on='input[data-subset="v2"]')
        page.click(".split button:enabled", "Apply")
        page.wait(".split", "Applied")
        page.wait(".weight output", "100%")

    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/tools")
        split()
        page.click(".split button", "Undo")
        page.wait(".split", "Undone")
        assert "VirtualService" not in kinds()
        split()
        node.cli("split", "tools", "v1=30", "v2=70")
        page.click(".split button", "Undo")
        page.wait(".split", "Not changed")
        assert "VirtualService" in kinds()
    page.errors[:] = [e for e in page.errors if "status of 409" not in e]


def test_the_slider_changes_an_httproute_unless_the_dashboard_is_read_only(page, mesh):
    node = mesh.node([service(name, v1=mesh.app(name)) for name in ("web", "web-v1", "web-v2")])
    backends = [{"name": "web-v1", "port": 80, "weight": 3}, {"name": "web-v2", "port": 80}]
    mesh.apply(
        node,
        {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": "web"},
            "spec": {
                "parentRefs": [{"group": "", "kind": "Service", "name": "web"}],
                "rules": [{"backendRefs": backends}],
            },
        },
    )
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/web")
        page.press("End", on='input[data-subset="web-v2"]')
        page.click(".split button:enabled", "Apply")
        page.wait(".split", "Applied")
        assert {node.ask(host="web").body for _ in range(8)} == {b"web-v2"}
        page.click(".split button", "Undo")
        page.wait(".split", "Undone")
    with dashboard_of(node, page, "--read-only") as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/web")
        page.wait(".split", "read-only")
        assert page.texts(".weight:has(meter)") == ["web-v175%", "web-v225%"] and not page.texts(".weight input")


def test_a_rollout_is_shown_and_the_slider_ends_it(page, mesh):
    old, new = mesh.app("old"), mesh.app("new")
    node = mesh.node([service("web", v1=old, **{"2.0": new})])

    def responders():
        return {node.ask(target="/", host="web").body for _ in range(20)}

    def slide(key):
        page.press(key, on='input[data-subset="2-0"]')
        page.wait(".split button.primary:enabled")

    def click(button, result):
        page.click(".split button", button)
        page.wait(".split", result)

    def start():
        node.cli("rollout", "start", "web", "--to", "2.0", "--steps", "25,50", "--no-wait")
        page.wait(".rollout", "Waiting: not enough traffic")

    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/web")
        slide("End")  # there is no DestinationRule yet
        click("Apply", "Applied")
        assert responders() == {b"new"}
        click("Undo", "Undone")
        assert "VirtualService" not in node.cli("get")[0]

        start()
        assert page.texts(".progress [aria-current]") == ["25%"]
        page.wait(".weight", "2-025%")
        page.wait("summary", "VirtualService")
        slide("End")
        page.wait(".split", "This ends the rollout")
        click("Apply", "The rollout has ended")
        page.wait(".rollout tbody tr", "an operator has changed the weights")
        assert responders() == {b"new"}
        click("Undo", "Undone")
        assert responders() == {b"old"}

        start()
        old.raw, new.raw = (http1.head(f"HTTP/1.1 {status} S", [("Content-Length", 0)]) for status in (200, 500))
        wait_for("the rollback", lambda: node.ask(target="/raw", host="web") and node.logged("rollout.rolled_back"))
        page.wait(".rollout tbody tr", "requests to 2-0 failed")
        page.wait(".panel", "The rollout of web to 2.0 was rolled back")
        assert not any("RolloutDecision" in text for text in page.texts(".panel"))


def test_an_empty_mesh_and_stale_data_are_explained(page, mesh):
    node = mesh.node()
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url.partition("#")[0])
        page.wait(".empty", "needs the token")
        page.open(dashboard.url)
        page.wait(".empty", "no services yet")
        assert "token" not in page.evaluate("location.href")
        node.stop()
        page.wait(".notice", "Stale data")
        node.start()
        page.wait("body:not(.stale) #notices:empty")
    page.errors[:] = [e for e in page.errors if not re.search("status of 50[23]", e)]


# ---- the demo ----


def test_the_graph_has_exactly_the_edges_of_the_demo(page, demo):
    """It runs before the other tests of the demo, whose own requests add an edge."""
    calls = {
        "node/n1 > default/triage",
        "default/triage > default/specialist",
        "default/specialist > default/search",
        "default/specialist > default/store",
        "default/specialist > default/model",
    }
    providers = {f"default/model > default/model/{name}" for name in ("acme-ai", "globex-ai")}
    page.open(demo.url)
    wait_for("the edges", lambda: edges_of(page) == calls | providers, 0.1)
    assert calls == {"{caller} > {namespace}/{service}".format(**e) for e in ask_demo(demo, "edges")["edges"]}
    assert page.each(".version", "e.dataset.version") == ["v1", "v2"]
    assert overlapping_texts(page) == []
    assert page.texts("#footer code") == ["gossamer edges"]


def test_the_slider_changes_real_traffic_and_undo_restores_it(page, demo):
    host, port = demo.nodes[0]["outbound"].split(":")

    def versions():
        with http1.Client((host, int(port))) as client:
            return {json.loads(client.ask(host="specialist").body)["version"] for _ in range(20)}

    def policy():
        return ask_demo(demo, "get", "VirtualService", "specialist")["spec"]

    before = policy()
    page.open(demo.url)
    page.press("Enter", on='.box[data-key="default/specialist"]')
    page.press("End", on='input[data-subset="v2"]')
    page.wait(".split button.primary:enabled")
    assert page.texts(".difference li") == ["v1 90% → 0%", "v2 10% → 100%"]
    assert policy() == before
    page.click(".split button", "Apply")
    page.wait(".split", "Applied. Confirmed by 5 of 5 nodes")
    assert versions() == {"v2"}
    page.click(".split button", "Undo")
    page.wait(".split", "Undone. Confirmed by 5 of 5 nodes")
    assert policy() == before and "v1" in versions()
    page.wait(".panel", "VirtualService default/specialist was changed")


def test_a_failing_version_appears_and_nothing_moves(page, demo):
    page.open(demo.url)
    page.wait(".box.provider")
    places = page.each(".box", "e.getAttribute('transform')")
    broken = demo.set_failing("specialist", "v2")
    page.wait('.version.failing[data-version="v2"]', "failed")
    page.wait(".problem.failing", "specialist")
    assert page.each(".box", "e.getAttribute('transform')") == places and overlapping_texts(page) == []
    page.click(".problem", "specialist")
    page.wait(".causes tbody tr", "500")
    assert page.texts(".causes tbody td")[0] in [s["address"] for s in broken]
    page.click(".causes tbody a")
    page.click(".request")
    page.wait(".details tbody tr", "v2")
    demo.set_failing("specialist", "v2", False)


def test_a_provider_that_responds_with_429_appears(page, demo):
    page.open(demo.url)
    demo.set_failing("model", "primary-llm")
    page.wait(".edge .label", "got 429")
    page.click(".problem", "acme-ai")
    page.wait(".causes tbody tr", "429")
    page.wait("figcaption", "time to first token")
    page.wait(".panel td", "backup-llm")
    demo.set_failing("model", "primary-llm", False)


def test_the_numbers_are_those_of_stat(page, demo):
    until = int(time.time()) // 10 * 10 + 10
    period = ["--since", str(until - 300), "--until", str(until)]
    query = f"?since={until - 300}&until={until}"

    def graph_differences():
        labels = dict(page.each(".edge", "[e.dataset.key, [...e.querySelectorAll('text')].map((t) => t.textContent)]"))
        for e in ask_demo(demo, "edges", *period)["edges"]:
            rate, result = labels["{caller} > {namespace}/{service}".format(**e)]
            pairs = [(rate, e["rps"])]
            if not result.endswith("retried"):
                pairs += zip(result.split(" · "), (1 - (e["failed"] + e["cancelled"]) / e["requests"], e["p95_ms"]))
            yield from (pair for pair in pairs if not shows(*pair))

    def service_differences():
        shown = dict(page.each(".figures div", "[e.dataset.key, e.lastChild.textContent]"))
        (row,) = [r for r in ask_demo(demo, "stat", "triage", *period)["stat"] if r["direction"] == "outbound"]
        names = {
            "Rate": "rps",
            "Total": "requests",
            "Failed": "failed",
            "p50 latency": "p50_ms",
            "p95 latency": "p95_ms",
            "p99 latency": "p99_ms",
        }
        assert row["requests"] > 0
        return [(shown[k], row[name]) for k, name in names.items() if not shows(shown[k], row[name])]

    page.open(demo.url)
    wait_for("the end of the period", lambda: time.time() > until)
    # Requests that end just before `until` may reach the history a moment later.
    page.go("#/graph" + query)
    wait_for("the graph to equal edges", lambda: not list(graph_differences()), 0.2)
    page.go("#/service/default/triage" + query)
    wait_for("the service to equal stat", lambda: not service_differences(), 0.2)
    # The command at the bottom of the page selects the same period.
    command = page.texts("#footer code")[0].split()[1:]
    assert [r["requests"] for r in ask_demo(demo, *command)["stat"]] == [
        r["requests"] for r in ask_demo(demo, "stat", "triage", *period)["stat"]
    ]


def test_the_demo_has_prices_and_users(page, demo):
    page.open(demo.url)
    page.go("#/cost?days=30d")
    page.wait("[data-key=Users] tbody tr", "alice")
    page.wait("[data-key=Cost] dd", "USD")
    assert "no price" not in page.texts("#view")[0] and page.texts(".notice") == []


def test_a_killed_node_appears(page, demo):
    page.open(demo.url)
    page.wait("#header", "5 of 5 nodes alive")
    os.kill(demo.nodes[4]["pid"], signal.SIGKILL)
    page.wait("#header", "4 of 5 nodes alive")
    page.wait(".notice", "Node n5 is dead")
    page.click(".notice a")
    page.wait(".members tr.failing", "n5")
    page.wait(".findings", "nodes are dead: n5")
    page.wait(".panel", "Node n5 is dead")


if __name__ == "__main__":
    sys.exit(pytest.main([__file__, "-q", "-p", "no:cacheprovider", *sys.argv[1:]]))
