"""The views of cost, budgets and runs."""

import contextlib
import http.client
import json
import os
import re
import shlex
import time
import urllib.parse
from datetime import UTC, datetime, timedelta

import pytest
from acting import MARKUP, dashboard_of, edit_responses, overlapping_texts, search
from test_cost import LARGE, SMALL, ask, billing, budgets, in_currency, pricing
from test_journal import CHEAP, DEAR, in_run
from test_providers import response

from lib.gossamer import service, write_key
from lib.wait import shifted_clock, wait_for

PROVIDERS = [("acme", "small"), ("globex", "large")]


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


@pytest.mark.parametrize("width", [1280, 900])
def test_the_figures_of_a_budget_stay_in_view_beside_a_long_name(page, mesh, width):
    node = mesh.node(external=[{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}])
    mesh.apply(node, pricing(SMALL), budgets({"name": "user", "cost": 0.005, "per": {"baggage": "user.id"}}))
    assert ask(node, "small", ("baggage", "user.id=" + "W" * 200)).status == 200
    page.resize(width, 720)
    try:
        with dashboard_of(node, page) as dashboard:
            page.open(dashboard.url)
            for view, panel in ("cost?days=30d", "Users"), ("service/default/llm", "Changes"), ("nodes", "Events"):
                page.go(f"#/{view}")
                page.wait(f"[data-key={panel}]", "WWWW")
                assert view == "nodes" or "0.0050 of 0.0050" in page.texts(".budgets tbody tr")[0]
                assert set(page.each("#view, .table", "e.scrollWidth - e.clientWidth")) == {0}, view
    finally:
        page.resize(1280, 720)


def test_cost_across_midnight(page, mesh):
    """The node's clock passes the start of this month while the page is open. The browser is in Hawaii."""
    midnight = datetime.now(UTC).replace(day=1, hour=0, minute=0, second=0, microsecond=0)
    last, first = (str((midnight + timedelta(days)).date()) for days in (-1, 0))

    def clock_before_midnight(seconds):
        return shifted_clock(int((midnight.timestamp() - seconds - time.time()) * 1000))

    def bars():
        data = page.evaluate("Object.values(Chart.instances).map(({ data }) => [data.labels, data.datasets[0].data])")
        return {day: cost for labels, costs in data for day, cost in zip(labels, costs) if cost}

    llm = [{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}]
    node = mesh.node(external=llm, env=clock_before_midnight(600))
    mesh.apply(node, pricing(SMALL, LARGE), budgets({"name": "day", "cost": 9, "reset": "daily"}))
    assert ask(node, "large").status == 200
    page.call("Emulation.setTimezoneOverride", timezoneId="Pacific/Honolulu")
    try:
        with dashboard_of(node, page) as dashboard:
            page.open(dashboard.url)
            page.go("#/cost")
            page.wait(".budgets tbody tr", "0.12 of 9.00")
            assert bars() == {last: 0.12}
            node.env = clock_before_midnight(2)
            node.take_over()
            wait_for("midnight", lambda: node.json("cost")["until"] == first)
            assert ask(node, "small").status == 200
            wait_for("the call", lambda: node.json("cost")["total"]["calls"] == 1)
            page.click("button", "Refresh")
            page.wait(".toolbar .note", f"from {first} to {first}")
            page.wait(".budgets tbody tr", "0.0050 of 9.00")
            assert bars() == {first: 0.005}
            page.wait("select option:nth-child(4)", last[:7])
            page.go(f"#/cost?days={last[:7]}")
            assert bars() == {last: 0.12}
            page.go("#/cost?days=30d")
            assert bars() == {last: 0.12, first: 0.005}
    finally:
        page.call("Emulation.setTimezoneOverride", timezoneId="")
