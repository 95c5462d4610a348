"""What an operator reads. A stub gives the commands fixed responses, so each test names its input."""

import contextlib
import http.server
import json
import re
import socketserver
import threading
import time

import pytest

from lib.gossamer import cli, on_terminal, routes, service, subsets
from lib.wait import environment, wait_for


@pytest.fixture
def stub(mesh):
    """stub(document, ...) returns the options of a command. Its requests get these responses in turn.

    `stat` and `edges` then also ask for the last hour and day, which have nothing more.
    """
    responses, paths = [], []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            paths.append(self.path)
            body = json.dumps(responses.pop(0) if responses else {"stat": [], "edges": []}).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def give(*documents):
        responses[:], paths[:] = documents, []
        return "--socket", server.server_address

    give.paths = paths
    with socketserver.UnixStreamServer(str(mesh.folder / "stub"), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield give
        server.shutdown()


def table(text):
    """The first table, as a dict for each row."""
    header, *rows = (re.split("  +", line) for line in text.split("\n\n")[0].splitlines())
    return [dict(zip(header, row, strict=True)) for row in rows]


def traffic(name, direction, requests, **more):
    return {
        "service": name,
        "namespace": "default",
        "port": 80,
        "direction": direction,
        "requests": requests,
        "failed": 0,
        "success_rate": 1,
        "rps": 1,
        "p50_ms": 0,
        "p99_ms": 0,
        **more,
    }


def test_stat_has_one_row_for_a_service_and_no_figure_without_data(stub):
    rows = [
        traffic("db", "outbound", 0),
        traffic("edge", "inbound", 7, p50_ms=0.01),
        traffic("web", "inbound", 100002),
        traffic("web", "outbound", 100000, failed=1, success_rate=0.99999),
    ]
    out, err = cli("stat", *stub({"stat": rows, "since": 60, "until": 120}))
    assert [(r["SERVICE"], r["REQUESTS"], r["SUCCESS"], r["P50"]) for r in table(out)] == [
        ("db", "0", "-", "-"),
        ("edge", "7", "100.00%", "0.1ms"),
        ("web", "100000", "99.99%", "-"),
    ]
    assert re.search(r"From .*:00 to .*:00\.", err) and "since=1m" in stub.paths[0]
    assert "DIRECTION" not in out and "PORT" not in out
    assert len(table(cli("stat", "-o", "wide", *stub({"stat": rows}))[0])) == 4


@pytest.mark.parametrize(
    "more", [{"requests": 2000}, {"failed": 5}, {"client_errors": 50}, {"open_connections": 5}, {"cancelled": 5}]
)
def test_stat_shows_what_callers_outside_the_mesh_get(stub, more):
    rows = [traffic("web", "outbound", 1000, active=20, client_errors=20), traffic("web", "inbound", 1000) | more]
    assert [r["DIRECTION"] for r in table(cli("stat", *stub({"stat": rows}))[0])] == ["outbound", "inbound"]


@pytest.mark.parametrize("outbound", [0, 100, 200])
def test_rollout_status_notes_calls_that_pass_no_route(stub, outbound):
    rollout = {"service": "web", "namespace": "default", "state": "rolled back"}
    rows = [traffic("web", "inbound", 200), traffic("web", "outbound", outbound)]
    out = cli("rollout", "status", "web", *stub({"rollouts": [rollout]}, {"stat": rows}))[0]
    assert ("passed no route" in " ".join(out.split())) == (outbound < 200)


@pytest.mark.parametrize(
    "inbound, outbound, is_noted",
    [
        ({"client_errors": 60, "cancelled": 40}, {}, False),  # a node has searched for tasks
        ({"refused": 50, "challenged": 50}, {}, False),  # those reach no version
        ({"cancelled": 90}, {"cancelled": 90}, True),  # the mesh's long polls do not hide 100 other calls
    ],
)
def test_rollout_status_notes_only_calls_that_were_served(stub, inbound, outbound, is_noted):
    rollout = {"service": "web", "namespace": "default", "state": "rolled back"}
    rows = [traffic("web", "inbound", 200, **inbound), traffic("web", "outbound", 100, **outbound)]
    out = cli("rollout", "status", "web", *stub({"rollouts": [rollout]}, {"stat": rows}))[0]
    assert ("passed no route" in " ".join(out.split())) == is_noted


@pytest.mark.parametrize("client_errors, count", [(0, 1), (40, 2)])
def test_a_retry_explains_only_one_inbound_error(stub, client_errors, count):
    rows = [
        traffic("web", "outbound", 1000, retries=50),
        traffic("web", "inbound", 1050, failed=50, client_errors=client_errors),
    ]
    assert len(table(cli("stat", *stub({"stat": rows}))[0])) == count


@pytest.mark.parametrize("command", ["stat", "edges"])
def test_ports_and_refusals_are_not_hidden(stub, command):
    rows = [traffic("web", "outbound", 5, client_errors=5), traffic("web", "inbound", 1, port=81, client_errors=0)]
    assert [(r["PORT"], r["4XX"]) for r in table(cli(command, *stub({command: rows}))[0])] == [("80", "5"), ("81", "0")]


@pytest.mark.parametrize(
    "command, longer",
    [("stat", ["since=1h", "since=24h"]), ("edges", ["since=1h", "since=24h"]), ("why", ["overdue=true", "why"])],
)
def test_a_quiet_mesh_is_asked_for_a_longer_period(stub, command, longer):
    cli(command, *stub({command: []}, {command: []}))
    assert all(
        path.endswith(end) for path, end in zip(stub.paths[1:4], [*longer, "refused?mesh=true&since=24h"], strict=True)
    )
    cli(command, "--since", "20m", *stub({command: []}))
    assert stub.paths[2:] == (["/api/v1/problems?since=20m"] if command == "why" else [])
    assert stub.paths[1:2] == ["/api/v1/refused?mesh=true&since=20m"] and "since=20m" in stub.paths[0]


@pytest.mark.parametrize("command", ["stat", "edges"])
def test_an_outage_is_named_if_it_falls_into_the_rows_of_its_service(stub, command):
    now = 1800000000
    minute = {command: [traffic(name, "outbound", 5) for name in ("recent", "old")], "until": now}
    hour = {command: [traffic("quiet", "outbound", 5)]}
    ages = {"recent": 30, "old": 600, "quiet": 600, "uncalled": 7200}
    outages = [
        {"service": name, "namespace": "default", "from": now - age - 8, "to": now - age, "count": 1}
        for name, age in ages.items()
    ]
    remarks = cli(command, *stub(minute, hour, {command: []}, {"outages": outages}))[1]
    assert [name for name in ages if f"{name}.default had no ready" in remarks] == ["recent", "quiet", "uncalled"]


@pytest.mark.parametrize("command", ["stat", "edges"])
def test_a_node_that_has_left_during_the_day_is_named(stub, command):
    slow, left = {"node": "b", "why": "did not respond"}, {"node": "c", "why": "has left"}
    periods = ({command: [], "missing": missing} for missing in ([slow], [left], [left]))
    assert cli(command, *stub(*periods))[1].startswith("node b did not respond\nnode c has left\nthere were no")


def record(caller, name, status, *tries, direction="outbound", flag="-", **more):
    """tries: (endpoint, status, flag, reason)"""
    return {
        "time": time.strftime("%FT%T.000Z", time.gmtime()),
        "id": f"{caller}-{name}",
        "direction": direction,
        "caller": f"default/{caller}",
        "service": f"default/{name}:80",
        "status": status,
        "flag": flag,
        "tries": [dict(zip(("endpoint", "status", "flag", "reason"), t)) for t in tries],
        **more,
    }


def why(stub, records, *problems, overdue=()):
    """The output of `why`. A problem is the name of a service, or its whole item."""
    items = [{"namespace": "default", **(p if isinstance(p, dict) else {"service": p})} for p in problems]
    return cli("why", *stub({"why": records}, {"why": [*overdue]}, {}, {"problems": items}))[0]


def test_why_starts_with_the_likeliest_cause(stub):
    refused = ("db1", 0, "UF", "connection refused")
    records = [
        *[record("me", "web", 404, ("web1", 404, "-"))] * 9,
        *[record("web", "llm", 200, ("llm1", 429, "-"), ("llm2", 200, "-"))] * 8,
        *[record("me", "web", 500, ("web1", 500, "-"))] * 7,
        *[record("me", "web", 500, ("web1", 500, "-"), direction="inbound")] * 7,
        *[record("web", "db", 503, refused, flag="UF", why="connection refused, endpoint db1, attempt 1/1")] * 4,
        record("me", "api", 403, ("api1", 0, "UAEX", "denied"), flag="UAEX", why="denied"),
    ]
    assert [(r["SERVICE"], r["INSTANCE"], r["COUNT"], r["CAUSE"]) for r in table(why(stub, records, "db", "web"))] == [
        ("db", "db1", "4", "UF: connection refused"),
        ("web", "web1", "7", "500: the service sent this status"),
        ("llm", "llm1", "8", "429: the service sent this status; another attempt succeeded"),
        ("web", "web1", "9", "404: the service sent this status"),
        ("api", "api1", "1", "403 UAEX: denied"),
    ]
    assert len(cli("why", "-o", "wide", *stub({"why": records}))[0].splitlines()) == 1 + len(records)


def test_why_starts_with_the_service_on_which_a_failing_one_has_given_up(stub):
    def calls(count, caller, name, status, flag):
        return [record(caller, name, status, (name, status, flag), flag=flag)] * count

    records = calls(9, "me", "agent", 500, "-") + calls(8, "agent", "tool", 500, "-")
    records += (
        calls(7, "tool", "gateway", 0, "DC") + calls(6, "gateway", "llm", 0, "DC") + calls(20, "me", "feed", 0, "DC")
    )
    awaited = [{"service": name, "has_victims": True} for name in ("llm", "gateway")]
    order = [r["SERVICE"] for r in table(why(stub, records, *awaited, "tool", "agent", "feed"))]
    assert order == ["llm", "gateway", "tool", "agent", "feed"]


def test_why_shows_overdue_calls_although_none_has_failed(stub):
    def waits(caller, name, **more):
        return record(caller, name, 0, (name, 0, "-"), waits_for="the response", **more)

    open_now = [waits("me", "gateway", overdue=True)] * 3 + [waits("gateway", "llm", overdue=True)] * 2
    rows = table(why(stub, [], "llm", "gateway", overdue=[*open_now, waits("me", "queue")]))
    assert [(r["SERVICE"], r["COUNT"]) for r in rows] == [("llm", "2"), ("gateway", "3")]
    assert rows[0]["CAUSE"] == "overdue: the call still waits for the response"


def test_why_begins_with_the_services_in_trouble(stub):
    problems = [{"service": name, "troubles": [{"node": "n1", "text": f"{name} is overloaded."}]} for name in "ba"]
    lines = why(stub, [record("me", "a", 500, ("a", 500, "-"))], "c", *problems).splitlines()
    assert lines[:3] == ["node n1: b is overloaded.", "node n1: a is overloaded.", ""]


def test_why_puts_a_cause_that_has_ended_last_and_names_the_version(stub):
    old = record("me", "web", 500, ("web2", 500, "-"), time=time.strftime("%FT%T.000Z", time.gmtime(time.time() - 120)))
    old["tries"][0]["version"] = "v2"
    records = [old] * 9 + [record("me", "web", 502, ("web1", 502, "-"))]
    assert [r["INSTANCE"] for r in table(cli("why", *stub({"why": records}))[0])] == ["web1", "web2 (v2)"]
    for r in records:  # all have ended, so the count decides
        r["time"] = "2020-01-01T00:05:00.000Z" if r is not old else "2020-01-01T00:00:00.000Z"
    assert [r["INSTANCE"] for r in table(cli("why", *stub({"why": records}))[0])] == ["web2 (v2)", "web1"]


def test_why_shows_when_a_long_call_has_failed_and_not_when_it_began(stub):
    began = time.strftime("%FT%T.000Z", time.gmtime(time.time() - 10 * 3600 - 60))
    r = record("me", "llm", 502, ("llm1", 503, "-"), ("llm2", 502, "-"), time=began, ms=7 * 3600e3)
    r["tries"][0].update(start_ms=3600e3, duration_ms=3600e3)
    rows = table(cli("why", *stub({"why": [r]}))[0])
    assert {row["INSTANCE"]: row["LAST"][:2] for row in rows} == {"llm1": "8h", "llm2": "3h"}


def test_why_does_not_blame_a_client_whose_node_is_still_retrying(stub):
    called, caller = (
        record("me", "llm", 0, direction=direction, flag="DC", why="client disconnected")
        for direction in ("inbound", "outbound")
    )
    assert "its node is retrying" in cli("why", *stub({"why": [called]}))[0]
    assert "retrying" not in cli("why", *stub({"why": [called, caller]}))[0]
    assert "retrying" not in cli("why", *stub({"why": [{**called, "method": "CONNECT"}]}))[0]


def test_why_puts_idle_connections_below_a_real_failure(stub):
    idle = record("me", "db", 200, method="CONNECT", flag="SI", why="idle for too long")
    records = [idle] * 50 + [record("me", "web", 503, ("web1", 503, "-"))]
    assert [r["SERVICE"] for r in table(cli("why", *stub({"why": records}))[0])] == ["web", "db"]


def test_why_gives_a_tcp_connection_no_status(stub):
    r = record("me", "db", 200, method="CONNECT", flag="UC", why="it was reset")
    assert table(cli("why", *stub({"why": [r]}))[0])[0]["CAUSE"] == "UC: it was reset"


def test_sentences_wrap_on_a_terminal_and_lose_no_word(stub):
    long = " ".join(f"word{i}" for i in range(40))
    for command, *responses in (
        ("explain GET http://web/", {"explain": [{"step": "problem", "text": long}]}),
        ("why abc", {}, {"why": [record("me", "web", 503, why=long)]}),
        ("analyze", {"warnings": [{"code": "GS0200", "message": long, "hint": "gossamer " + long}]}),
    ):
        piped, wrapped = cli(*command.split(), *stub(*responses)), on_terminal(*command.split(), *stub(*responses))
        assert long in "".join(piped) and sorted(wrapped.split()) == sorted("".join(piped).split())
        assert [line for line in wrapped.splitlines() if len(line) > 100] == (
            [f"  hint: {line.split('hint: ')[1]}" for line in piped[0].splitlines() if "hint: " in line]
        ), wrapped


def test_edges_has_no_empty_column_for_providers(stub):
    rows = [traffic("web", "outbound", 5, version="v1", provider=None)]
    assert "PROVIDER" not in cli("edges", "--by", "version", *stub({"edges": rows}))[0]


def test_rollback_names_the_next_step_when_it_cannot_help(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"), v2=mesh.app("b"))])
    mesh.wait_endpoints("tools", {app.address: "healthy" for app in mesh.apps})
    n.cli("split", "tools", "v1=90", "v2=10")
    assert "gossamer split" in n.cli("rollback", "vs", "tools", code=1)[1]
    n.api("POST", "apply?force=true", json.dumps(routes("tools", v1=90, typo=10)).encode())
    mesh.apply(n, routes("tools", v1=50, v2=50))
    typo = n.json("get", "vs", "tools", "--history")["history"][1]["version"]
    out, err = n.cli("rollback", "vs", "tools")
    assert "v1=90 v2=10" in out and "skipping version" in err and "typo" in err
    assert "needs --force" in n.cli("rollback", "vs", "tools", "--to", typo, code=1)[1]


def test_a_misspelled_host_does_not_end_a_split(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    good = routes("tools", {"route": [{"destination": {"host": "tools"}}]})
    mesh.apply(n, good)
    typo = json.dumps({**good, "spec": {**good["spec"], "hosts": ["tols"]}}).encode()
    assert "replaces the service tools" in json.dumps(n.api("POST", "apply", typo, status=422))
    n.api("POST", "apply?force=true", typo)
    mesh.apply(n, good)


def test_why_loses_no_cause(stub):
    records = [
        *[record("outsider", "web", 500, ("web1", 500, "-"), direction="inbound", id="passed on")] * 9,
        record("web", "db", 500, ("db1", 500, "-"), id="passed on"),
        record("web", "web", 404, ("web2", 404, "-"), id="passed on", service="default/web:81"),
    ]
    assert [r["SERVICE"] for r in table(why(stub, records, "web", "db"))] == ["web", "db", "web"]


def test_why_claims_no_success_after_a_retry_that_was_refused(stub):
    records = [record("me", "web", 404, ("web1", 503, "-"), ("web2", 404, "-"))]
    assert table(cli("why", *stub({"why": records}))[0])[0]["CAUSE"].endswith("; it was retried")


def test_why_takes_the_name_that_it_prints(mesh):
    n = mesh.node([service("web", namespace="shop", v1=mesh.app("a"))])
    n.ask(target="/status/500", host="web.shop")
    wait_for("the failure", lambda: "\nweb.shop " in n.cli("why", "--service", "web.shop")[0])
    for name in ["web.shop.svc.cluster.local"], ["web.shop", "-n", "shop"]:
        assert "\nweb.shop " in n.cli("why", "--service", *name)[0]


def test_why_finds_a_former_service_with_a_dot(stub):
    out = cli("why", "--service", "a.com", *stub({"why": [record("me", "a.com", 500)]}))[0]
    assert "\na.com " in out and stub.paths[0].endswith("why?since=5m&service=a.com")


def test_events_survive_a_hostile_peer(stub):
    document = {"events": [[1], "a", {"event": "record.arrived"}], "missing": [{"node": "n", "why": "\x1b"}]}
    out, err = cli("events", "--all-nodes", *stub(document))
    assert out == "" and "\x1b" not in err and "-o wide shows 1 more" in err


def test_events_are_sentences(stub):
    change = {"event": "policy.arrived", "kind": "Note", "ns": "a", "name": "b", "origin": "n\x1b1"}
    events = [
        {"time": 60, **e}
        for e in (
            change,
            {**change, "deleted": 1},
            {"event": "member.update", "name": "n2"},
            {"event": "member.down"},
            {"event": "of.a.later.version", "k\x1b": "two words"},
        )
    ]
    assert [line[21:] for line in cli("events", *stub({"events": events}))[0].splitlines()] == [
        "Note a/b was changed on n\\x1b1",
        "Note a/b was deleted on n\\x1b1",
        "member.down",
        'of.a.later.version k\\x1b="two words"',
    ]
    assert re.search(r"member.update +name=n2", cli("events", "-o", "wide", *stub({"events": events}))[0])


def test_an_ejection_lasts_whole_seconds(stub):
    ejected = {"time": 60, "event": "endpoint.ejected", "address": "10.0.0.1:80", "ns": "a", "service": "b"}
    out, err = cli(
        "events", *stub({"left_out": 7, "events": [{**ejected, "for_ms": ms} for ms in (29996, 90001, 250)]})
    )
    assert [line.rpartition(" for ")[2] for line in out.splitlines()] == ["30s", "1m30s", "250ms"]
    assert err == "7 entries were left out, because the list is too long\n"


def test_long_text_wraps_only_on_a_terminal(stub):
    words = [f"{i} %" for i in range(90)]
    document = {"why": [record("me", "web", 503, why=" ".join(words))]}
    lines = on_terminal("why", *stub(document), columns=90).split("\n\n")[0].splitlines()
    indent = lines[0].index("CAUSE")
    assert max(map(len, lines)) <= 90 and all(line[:indent].isspace() for line in lines[2:])
    assert all(line.endswith("%") for line in lines[1:])
    assert " ".join(line[indent:] for line in lines[1:]) == "503: " + " ".join(words)
    assert len(cli("why", *stub(document))[0].splitlines()) == 2


def test_check_names_a_problem_of_the_policy(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    mesh.apply(n, subsets("tools", "v1", "v2"), routes("tools", v1=100, v2=0))
    assert n.cli("check")[0].startswith("ok: ")
    n.cli("split", "tools", "v1=1", "v2=1", "--force")
    assert 'subset "v2" matches none of the 1 instances' in n.cli("check", code=1)[0]


def test_tables_name_a_service_as_commands_take_it(stub):
    rows = [
        traffic("db", "outbound", 1, caller="default/web", namespace="shop", p99_ms=200000),
        traffic("db", "outbound", 1, caller="shop/web", p99_ms=1500, rps=0.05),
        traffic("a.example", "outbound", 1, caller="node/a1", namespace="shop", p99_ms=2),
    ]
    found = {(r["CALLER"], r["SERVICE"], r["RATE"], r["P99"]) for r in table(cli("edges", *stub({"edges": rows}))[0])}
    assert found == {
        ("web", "db.shop", "1.0/s", "3m20s"),
        ("web.shop", "db", "3/min", "1.5s"),
        ("node/a1", "shop/a.example", "1.0/s", "2.0ms"),
    }


@pytest.mark.parametrize("command", ["stat", "edges", "services"])
def test_long_names_are_broken_to_fit_the_terminal(stub, command):
    name, ns = "customer-support-triage-agent-for-the-european-region", "machine-learning-platform-production"
    row = traffic(name, "outbound", 123456, namespace=ns, caller=f"{ns}/{'x' * 63}", p99_ms=123.4, failed=3)
    lines = on_terminal(command, *stub({command: [row]})).split("\n\n")[0].splitlines()
    assert max(map(len, lines)) <= 100
    start = lines[0].index("SERVICE")
    assert "".join(line[start:].split(" ")[0] for line in lines[1:]).startswith(f"{name}.{ns}")
    assert f"{name}.{ns}" in cli(command, *stub({command: [row]}))[0]  # a script gets whole names


@pytest.mark.parametrize("command", ["stat", "edges", "why", "compare web", "events"])
def test_a_period_may_be_a_day(stub, command):
    with contextlib.suppress(AssertionError):  # the stub's response does not suit each command
        cli(*command.split(), "--since", "2026-01", "--until", "2026-01-31", *stub(), env=environment(TZ="UTC"))
    assert any("since=1767225600&until=1769904000" in path for path in stub.paths), stub.paths


@pytest.mark.parametrize(
    "command",
    ["services", "endpoints", "stat", "edges", "tap", "why", "cost", "budgets", "authz", "rollout status", "get"],
)
def test_all_namespaces_and_one_exclude_each_other(command):
    assert "cannot be combined" in cli(*command.split(), "-A", "-n", "shop", code=2)[1]
