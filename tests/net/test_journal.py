"""The call journal: runs, kills, and all users. tests/unit/test_call_journal.c has its limits and the tree."""

import contextlib
import json
import sqlite3
import sys

import pytest
from test_cost import LARGE, SMALL, ask, billing, budgets, pricing
from test_holders import shared_llm
from test_invites import invited
from test_providers import JSON, response
from test_usage import external, provider

from lib.gossamer import cli, manifest, service
from lib.wait import wait_for

DEAR, CHEAP = "a" * 32, "b" * 32
CALL_A_MODEL = """import urllib.request
for _ in range(2):
    urllib.request.urlopen(urllib.request.Request("http://llm/v1/chat/completions", b'{"model": "small"}'))"""


def in_run(run, user=None):
    return [("traceparent", f"00-{run}-{'1' * 16}-01"), *([("baggage", f"user.id={user}")] if user else [])]


def runs(node, *options):
    rows = node.json("cost", "--by", "run", "--since", "yesterday", *options)["cost"]
    return [(row["run"], row["calls"], row["cost"]) for row in rows]


def lines(node, run):
    return {(c["kind"], c.get("name"), c["count"], c["status"]) for c in node.json("why", run)["run"]["calls"]}


def stored(node, query):
    if not (node.state / "calls.db").exists():
        return None
    with contextlib.closing(sqlite3.connect(node.state / "calls.db")) as db, contextlib.suppress(sqlite3.Error):
        return db.execute(query).fetchone()[0]
    return None


def findings(node):
    return str(node.api("GET", "check"))


def test_ordinary_requests_open_no_journal(mesh):
    n = mesh.node([service("web", v1=mesh.app("one"))])
    assert n.ask("POST", "/echo", host="web", fields=in_run(DEAR), body=b"{}").status == 200
    assert runs(n) == [] and not list(n.state.glob("calls.db*"))


def test_a_run_is_added_up_over_all_nodes_and_shows_a_large_result(mesh):
    app, tools = billing(mesh), mesh.app("tools")
    tools.raw = response({"jsonrpc": "2.0", "id": 1, "result": {"content": [{"type": "text", "text": "x" * 40960}]}})
    a, b = external(mesh, app), external(mesh, app)
    mesh.node([service("tools", v1=tools)])
    mesh.wait_endpoints("tools", {tools.address: "healthy"})
    mesh.apply(a, pricing(SMALL, LARGE))
    for _ in range(9):
        assert b.call_tool("search", {"query": "private words"}, in_run(DEAR)).status == 200
        assert ask(b, "small", *in_run(DEAR, "ann")).status == 200
    assert [ask(a, "large", *in_run(run)).status for run in (DEAR, CHEAP)] == [200, 200]
    assert ask(a, "large").status == 200

    assert runs(a) == runs(b) == [(DEAR, 10, 0.165), (CHEAP, 1, 0.12)]
    assert runs(a, "--user", "ann") == runs(a, "--caller", f"node/{b.name}") == [(DEAR, 9, 0.045)]
    assert runs(a, "--model", "large") == [(DEAR, 1, 0.12), (CHEAP, 1, 0.12)]
    assert lines(a, DEAR) == {("tool", "search", 9, 200), ("model", "small-2026", 9, 200), ("model", "large", 1, 200)}
    table = a.cli("why", DEAR)[0]
    assert "of user ann" in table and "40.1 KiB each" in table
    assert a.cli("why", DEAR, "-o", "wide")[0].count("search") == 9
    for file in b.state.glob("calls.db*"):
        assert b"private words" not in file.read_bytes() and file.stat().st_mode & 0o077 == 0

    b.stop()
    wait_for("the gap", lambda: f"node {b.name} " in a.cli("cost", "--by", "run")[1])


def test_a_tool_call_may_have_its_run_in_the_body(mesh):
    tools = mesh.app("tools")
    tools.raw = response({"jsonrpc": "2.0", "id": 1, "result": {"content": []}})
    n = mesh.node([service("tools", v1=tools)], access_log={"format": "json", "file": str(mesh.folder / "access")})
    call = {"id": 1, "method": "tools/call", "params": {"name": "find", "_meta": dict(in_run(DEAR))}}
    fields = [("Accept", "application/json, text/event-stream"), ("baggage", "user.id=bob")]
    assert n.ask("POST", "/raw", host="tools", fields=fields, body=json.dumps(call).encode()).status == 200
    assert lines(n, DEAR) == {("tool", "find", 1, 200)}
    log = mesh.folder / "access"
    wait_for("the log", lambda: log.exists() and f'"account":"bob","run":"{DEAR}"' in log.read_text())


def test_a_holder_records_the_runs_of_its_callers_and_invents_none(mesh):
    """With an access log, the caller's node gives each request a trace of its own."""
    holder = mesh.node(external=shared_llm(mesh, billing(mesh)))
    n = mesh.node(access_log={"format": "json", "file": str(mesh.folder / "access")})
    mesh.apply(holder, pricing(SMALL))
    wait_for("the holder", lambda: ask(n, "small").status == 200)
    assert runs(n) == []

    cli("exec", "--socket", n.socket, "--as", "script", "--", sys.executable, "-c", CALL_A_MODEL)
    cli("exec", "--socket", n.socket, "--as", "server", "--port", "1", "--", sys.executable, "-c", CALL_A_MODEL)
    (command,) = n.json("cost", "--by", "run", "--since", "yesterday")["cost"]
    assert (command["caller"], command["calls"]) == ("default/script", 2)

    mesh.apply(holder, budgets({"name": "all", "requests": 1}))
    assert [ask(n, "small", *in_run(DEAR)).status for _ in range(3)] == [200, 429, 429]
    assert lines(n, DEAR) == {("model", "small-2026", 1, 200), ("model", None, 2, 429)}


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_call_that_times_out_has_one_line_with_its_estimate(mesh, is_shared):
    app = mesh.app("provider")
    n = mesh.node(external=[{"name": "llm", "shared": is_shared, "targets": [f"http://{app.address}/silent"]}])
    n = mesh.node() if is_shared else n
    rule = {"route": [{"destination": {"host": "llm"}}], "timeout": "1s"}
    mesh.apply(n, pricing(LARGE), manifest("VirtualService", "llm", {"hosts": ["llm"], "http": [rule]}))
    wait_for("the timeout", lambda: ask(n, "large").status == 504)
    assert ask(n, "large", *in_run("c" * 32)).status == 504
    wait_for("the estimate", lambda: n.api("GET", "run?id=" + "c" * 32)["total"]["estimated_output_tokens"] > 0)
    assert [(c["count"], "reason" in c) for c in n.api("GET", "run?id=" + "c" * 32)["calls"]] == [(1, True)]


@pytest.mark.parametrize(("sent", "reason"), [(b"", "upstream_closed"), (b"HTTP/1.1 2", "upstream_broke")])
def test_a_call_that_fails_at_a_holder_has_one_line_with_its_reason(mesh, sent, reason):
    app = provider(mesh, lambda _: sent)
    mesh.node(external=[{"name": "llm", "shared": True, "targets": [f"http://{app.address}"]}])
    n = mesh.node()
    wait_for("the holder", lambda: ask(n, "large") and app.calls)
    assert ask(n, "large", *in_run("c" * 32)).status == 503
    wait_for("its line", lambda: n.api("GET", "run?id=" + "c" * 32)["calls"])
    assert [(c["count"], c.get("reason")) for c in n.api("GET", "run?id=" + "c" * 32)["calls"]] == [(1, reason)]


def test_an_unknown_path_without_a_usage_shows_what_its_budget_was_charged(mesh):
    n = external(mesh, provider(mesh, lambda _: response({"done": True})))
    mesh.apply(n, pricing(LARGE), budgets({"name": "all", "cost": 50}))
    assert n.ask("POST", "/v1/new", host="llm", fields=[*JSON, *in_run(DEAR)], body=b"{}").status == 200
    wait_for("the row", lambda: n.api("GET", f"run?id={DEAR}")["total"]["estimated_output_tokens"] == 16384)


def test_a_command_passes_its_run_on_to_an_agent(mesh):
    agent = mesh.app("agent")
    n = external(mesh, billing(mesh), services=[service("agent", v1=agent)])
    script = CALL_A_MODEL + '\nurllib.request.urlopen("http://agent/echo", b"{}")'
    cli("exec", "--socket", n.socket, "--as", "script", "--", sys.executable, "-c", script)
    ((run, *_),) = runs(n)
    assert agent.requests[-1].get("traceparent").startswith(f"00-{run}-")


def test_the_rows_of_a_limited_node_count_only_for_its_own_callers(mesh):
    app = billing(mesh)
    full = mesh.node()
    guest, _ = invited(
        mesh, full.cli("invite", "a4")[0], external=[{"name": "llm", "targets": [f"http://{app.address}"]}]
    )
    guest.start()
    mesh.apply(full, pricing(SMALL))
    wait_for("a call", lambda: ask(guest, "small", *in_run(DEAR)).status == 200)
    assert [row[0] for row in runs(full)] == [DEAR] and lines(full, DEAR)
    with contextlib.closing(sqlite3.connect(guest.state / "calls.db")) as db, db:
        db.execute("UPDATE calls SET caller = 'default/victim'")
        db.execute("UPDATE runs SET caller = 'default/victim'")
    assert runs(full) == [] and full.api("GET", f"run?id={DEAR}")["calls"] == []


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_killed_process_loses_nothing_that_it_has_committed(mesh, is_replaced):
    n = external(mesh, billing(mesh))
    mesh.apply(n, pricing(SMALL), budgets({"name": "each", "requests": 5, "per": {"baggage": "user.id"}}))
    assert [ask(n, "small", *in_run(DEAR, "ann")).status for _ in range(2)] == [200] * 2
    if is_replaced:
        n.take_over()
    assert [ask(n, "small", *in_run(DEAR, "ann")).status for _ in range(3)] == [200] * 3
    wait_for("the commit", lambda: stored(n, "SELECT count(*) FROM calls") == 5)
    for _ in range(2):
        n.kill()
        n.start()
        assert ask(n, "small", *in_run(CHEAP, "ann")).status == 429
        total = n.json("cost", "--since", "yesterday")["total"]
        assert (total["calls"], total["cost"]) == (5, 0.025)


def test_each_user_has_a_row_on_any_node(mesh):
    a, b = external(mesh, billing(mesh)), mesh.node()
    mesh.apply(a, pricing(SMALL, LARGE))
    for i in range(150):
        assert ask(a, "large" if i < 120 else "small", ("baggage", f"user.id=u{i}")).status == 200
    asked = b.json("cost", "--since", "yesterday", "--user", "u149", "--by", "provider,model")
    assert [(row["model"], row["cost"]) for row in asked["cost"]] == [("small-2026", 0.005)]
    assert asked["cost"][0]["provider"] and "has_other_users" not in asked
    assert len(b.json("cost", "--since", "yesterday", "--by", "user")["cost"]) == 150
    a.stop()
    assert "may be among the (others)" in b.cli("cost", "--since", "yesterday", "--user", "u149")[1]


def test_a_damaged_journal_fails_no_call_and_is_set_aside(mesh):
    n = external(mesh, billing(mesh))
    mesh.apply(n, pricing(SMALL))
    assert ask(n, "small", *in_run(CHEAP)).status == 200
    n.stop()
    (n.state / "calls.db").write_bytes(b"not a database " * 999)
    n.start()
    assert ask(n, "small", *in_run(DEAR)).status == 200
    assert runs(n) == [(DEAR, 1, 0.005)] and n.json("cost", "--since", "yesterday")["total"]["calls"] == 2
    assert "the call journal was damaged" in findings(n)
    (n.state / "calls.db.damaged").unlink()
    assert "call journal" not in findings(n)


def test_the_journal_of_a_newer_version_is_left_alone_until_it_is_gone(mesh):
    n = external(mesh, billing(mesh))
    mesh.apply(n, pricing(SMALL))
    with contextlib.closing(sqlite3.connect(n.state / "calls.db")) as db:
        db.execute("PRAGMA user_version = 999")
    assert ask(n, "small", *in_run(DEAR)).status == 200
    wait_for("the finding", lambda: "a newer version of gossamer has written it" in findings(n))
    assert stored(n, "PRAGMA user_version") == 999
    assert "call journal" in n.cli("cost", "--by", "run")[1]
    (n.state / "calls.db").unlink()
    assert runs(n) == [(DEAR, 1, 0.005)] and "call journal" not in findings(n)
