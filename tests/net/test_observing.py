"""Who called, what happened, and why: asked at a node that had no part in it."""

import contextlib
import json
import os
import re
import subprocess

import pytest

from lib.gossamer import manifest, route, routes, service, subsets
from lib.http1 import Client, Cut, request
from lib.wait import BIN, DEADLINE_S, environment, shifted_clock, wait_for


def edges(n):
    return {(e["caller"], e["service"]): e["requests"] for e in n.json("edges")["edges"]}


def test_stat_edges_top_and_tap_cover_the_mesh(mesh):
    tools = mesh.node([service("tools", v1=mesh.app("tools"))])
    agent, bare = mesh.node([service("agent", v1=mesh.app("agent"))]), mesh.node()
    mesh.wait_endpoints("tools", {mesh.apps[0].address: "healthy"})
    args = "tap tools -n default --status 5xx --from agent --headers --count 1 --for 1m -o json --socket"
    with subprocess.Popen(
        [BIN, *args.split(), tools.socket], text=True, env=environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as tap:
        assert "waiting" in tap.stderr.readline()
        bare.ask(target="/status/500"), agent.ask()
        agent.ask(
            target="/status/502?q=1&api_key=hush",
            fields=[
                ("Authorization", "hush"),
                ("Referer", "http://me:hush@web/a;jsessionid=hush/b?code=hush;x&q=1#access_token=hush"),
                ("X-Next", "/login?to=%2Fa%3Fq%3D1%26token%3Dhush&q=1"),
                ("X-User", "Bearer hush"),
                ("X-Id", "eyJhush"),
                ("Sec-WebSocket-Protocol", "realtime, hush"),
                ("X-A", "bearer hush"),
                ("X-B", "sk-hush"),
                ("baggage", "api_key=hush"),
                ("X-C", "p%61ss=hush"),
                ("X-D", "/?p%61ssword=hush&%2574oken=hush&c%6fde=hush"),
            ],
        )
        seen = json.loads(tap.communicate(timeout=DEADLINE_S)[0])
    assert seen["path"] == "/status/502?q=1&api_key=****" and "Authorization: ***" in seen["headers"]
    assert "Referer: http://*******@web/a;jsessionid=****/b?code=******&q=1#access_token=****" in seen["headers"]
    assert "hush" not in json.dumps(seen)
    wait_for("the edges", lambda: edges(tools) == {("default/agent", "tools"): 2, ("node/n3", "tools"): 1})
    tools.wait_counter(2, "gossamer_responses_total", direction="inbound", caller="default/agent")
    rows = bare.json("stat", "--by", "service")["stat"]
    assert [(r["requests"], r["failed"], r["p50_ms"] > 0) for r in rows] == [(3, 2, True)] * 2
    assert {r["node"] for r in bare.json("stat")["stat"]} == {"n1", "n2", "n3"}
    assert {r["node"] for r in bare.json("stat", "--local")["stat"]} == {"n3"}
    assert "agent " in bare.cli("edges", "--watch")[0]


def test_a_quiet_service_stays_in_the_tables(mesh):
    """The node first runs with a clock that is two hours behind, and then with one that is ten minutes behind."""
    n = mesh.node([service(name, v1=mesh.app(name)) for name in ("nightly", "hourly", "tools")], start=False)
    for host, age_s in ("nightly", 7200), ("hourly", 600), ("tools", 0):
        n.env = shifted_clock(-age_s * 1000)
        n.start()
        mesh.wait_endpoints(host, {app.address: "healthy" for app in mesh.apps if app.name == host})
        assert n.ask(host=host).status == 200
        wait_for("the count", lambda: n.json("stat", host)["stat"])
        if age_s > 0:
            n.stop()
    for command in "stat", "edges":
        rows = re.findall(r"(tools|hourly|nightly) +(\w+) +1 +0 +100.00% +(\S+)", n.cli(command)[0])
        assert rows == [("tools", "1m", "1/min"), ("hourly", "1h", "1/h"), ("nightly", "24h", "12/d")], rows


def test_stat_keeps_a_named_rule_apart(mesh):
    tools, agent = mesh.node([service("tools", v1=mesh.app("tools"))]), mesh.node()
    mesh.wait_endpoints("tools", {mesh.apps[0].address: "healthy"})
    to_tools = {"route": [{"destination": {"host": "tools"}}]}
    mesh.apply(
        agent, routes("tools", {"name": "polls", "match": [{"uri": {"prefix": "/status"}}], **to_tools}, to_tools)
    )
    for node in tools, agent:
        assert [node.ask(target=t).status for t in ("/status/500", "/", "/")] == [500, 200, 200]
    wait_for(
        "the routes",
        lambda: (
            [(r["route"], r["requests"], r["failed"]) for r in tools.json("stat", "--by", "route")["stat"]]
            == [("other", 4, 0), ("polls", 2, 2)]
        ),
    )
    assert [line.split()[1:5] for line in agent.cli("stat", "--by", "route")[0].splitlines()[1:3]] == [
        ["other", "4", "0", "100.00%"],
        ["polls", "2", "2", "0.00%"],
    ]


@pytest.mark.skipif(os.getuid() != 0, reason="the rule is only for root")
def test_a_tool_that_root_runs_is_no_service_that_calls_itself(mesh):
    """The requests go to an instance on the same node, and to one on another node."""
    here = mesh.node([service("tools", v1=mesh.app("here"))])
    mesh.node([service("tools", v1=mesh.app("there"))])
    mesh.wait_endpoints("tools", {app.address: "healthy" for app in mesh.apps})
    sent = 0
    while not all(any(r.target == "/by-hand" for r in app.requests) for app in mesh.apps):
        assert here.ask(target="/by-hand").status == 200 and sent < 1000
        sent += 1
    wait_for("the edge", lambda: edges(here).get(("node/n1", "tools")) == sent)
    assert list(edges(here)) == [("node/n1", "tools")]


def test_history_survives_a_reload_and_a_restart(mesh):
    app = mesh.app("tools")
    n, peer = mesh.node([service("tools", v1=app), service("agent", v2=mesh.app("agent"))]), mesh.node()
    mesh.wait_endpoints("tools", {app.address: "healthy"})

    def counts():
        rows = peer.json("edges", "tools", "--since", "1h", "--by", "version")["edges"]
        return {r["version"]: (r["requests"], r["failed"]) for r in rows}

    def is_remembered():
        failed = peer.json("why", "--since", "1h", "--service", "tools")["why"]
        events = [e["event"] for e in peer.json("events", "--all-nodes", "--since", "1h")["events"] if e["at"] == "n1"]
        return (
            counts() == {"v1": (3, 1)}
            and [(r["status"], r["endpoint"]) for r in failed] == [(500, app.address)]
            and events.count("history.began") == 1
            and "takeover.done" in events
        )

    n.ask(), n.ask(target="/status/500?q=my+prompt&alone")
    with n.client() as slow:
        slow.send(request(target="/half")).response_head()
        n.take_over()
        app.release()  # the old process finishes this request
        assert slow.take(10) == b"0123456789"
    assert n.retired[0].wait(DEADLINE_S) == 0
    wait_for("the history of the old process", is_remembered)
    n.stop()
    with open(f"{n.config['state_dir']}/history/log", "r+b") as log:
        assert b'"/status/500?q=*********&*****"' in log.read()
        log.write(b"\x01\x7fhalf a frame")
    n.start()
    wait_for("the history from the disk", is_remembered)
    assert n.logged("history.damaged")
    assert peer.json("stat", "--since", "3h", "--until", "2h")["stat"] == []
    assert peer.json("why", "--until", "1h")["why"] == []
    rows = peer.api("GET", "history?since=1h&step=1m&total=true")["history"]
    assert [sum(r[name] for r in rows) for name in ("first_attempts", "first_failed")] == [3, 1]
    assert "such as 20m" in peer.cli("stat", "--since", "tomorrow", code=1)[1]


@contextlib.contextmanager
def user(uid):
    """Sockets that are created meanwhile belong to this user."""
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)


@pytest.mark.skipif(os.geteuid() != 0, reason="other users need root: callers by uid were not tested")
def test_callers_by_user_then_port_then_node(mesh):
    def app(name, uid):
        with user(uid):
            return mesh.app(name)

    one, two = app("one", 1), app("two", 1)
    port = (two.host, 5141)
    n = mesh.node(
        [
            service("tools", v1=one),
            {**service("two", v1=two), "outbound": "%s:%d" % port},
            service("agent", v1=app("old", 2), v2=app("new", 3)),
            {**service("cron"), "identity": {"uid": 4}},
        ]
    )
    mesh.apply(
        n,
        routes(
            "tools",
            {"match": [{"sourceLabels": {"version": "v2"}}], "directResponse": {"status": 418}},
            {"route": [{"destination": {"host": "tools"}}]},
        ),
    )
    for uid, address, status in [
        (1, n.outbound, 200),
        (9, n.outbound, 200),
        (1, port, 200),
        (2, port, 200),
        (2, n.outbound, 200),
        (3, n.outbound, 418),
        (4, n.outbound, 200),
    ]:
        with user(uid), Client(address) as c:
            assert c.ask().status == status
    want = {"node/n1": 2, "default/two": 1, "default/agent": 3, "default/cron": 1}
    wait_for("the edges", lambda: edges(n) == {(k, "tools"): v for k, v in want.items()})


def test_tokens_by_caller_and_model(mesh):
    app = mesh.app("llm")
    n1, n2 = mesh.node([service("tools", v1=app)]), mesh.node()
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    usage = b'{"model": "m", "usage": {"prompt_tokens": 3, "completion_tokens": 5}}'
    for kind, body in (b"application/json", usage), (b"text/event-stream", b"data: %b\n\n" % usage):
        app.raw = b"HTTP/1.1 200 S\r\nContent-Type: %b\r\n\r\n%b" % (kind, body)
        r = n2.ask("POST", "/raw/v1/chat/completions", fields=[("Accept-Encoding", "gzip")], body=b"{}")
        assert r.body == body and app.requests[-1].get("Accept-Encoding") == "identity"
    n2.wait_counter(10, "gossamer_llm_tokens_total", caller="node/n2", model="m", type="output")
    assert n1.json("edges")["edges"][0]["tokens_by_model"] == {"m": 16}
    n2.ask("POST", "/messages", fields=[("Accept-Encoding", "gzip")], body=b"{}")
    assert app.requests[-1].get("Accept-Encoding") == "gzip"


def test_why_explains_twenty_ways_to_fail(mesh):
    app, gone, sick = mesh.app("app"), mesh.app("gone"), mesh.app("sick")
    sick.healthy = False
    owner = mesh.node(
        [
            *(service(s, v1=app) for s in ("tools", "ruled", "drained", "limited", "full")),
            service("gone", {"interval": "1h"}, v1=gone),
        ]
    )
    caller = mesh.node([service("sick", v1=sick), service("empty")], start=False).start()
    other = mesh.node()
    mesh.wait_endpoints("gone", {gone.address: "healthy"})
    gone.stop()

    def rule(path, **more):
        return {"match": [{"uri": {"prefix": path}}], **more}

    v1 = route("ruled", v1=1)
    mesh.apply(
        owner,
        subsets("ruled", "v1", "v2"),
        subsets("full", "v1", trafficPolicy={"connectionPool": {"http": {"http2MaxRequests": 1}}}),
        manifest("Maintenance", "drained", {"service": {"name": "drained"}, "drain": True}),
        manifest("RateLimit", "limited", {"host": "limited", "limits": [{"requests": 1, "period": "1h"}]}),
        routes(
            "ruled",
            rule("/silent", timeout="0.05s", **v1),
            rule("/v2", **route("ruled", v2=1)),
            rule("/fault", fault={"abort": {"httpStatus": 500, "percentage": {"value": 100}}}, **v1),
            rule("/status", retries={"attempts": 1, "retryOn": "5xx"}, **v1),
            rule("/closed", directResponse={"status": 503}),
        ),
    )

    def why(data, raw=b""):
        """By the id in the response, or else the one that the service got."""
        app.raw, given = raw, None
        with contextlib.suppress(Cut, ConnectionError), caller.client() as c:
            given = c.send(data).response().get("X-Request-Id")
        return explained(given or app.requests[-1].get("X-Request-Id"))

    def explained(given):
        wait_for("the request", lambda: any(r["at"] == "n2" for r in other.json("why", given)["why"]))
        out = other.cli("why", given[:8])[0]
        print(out)
        return out

    ok, raw = b"HTTP/1.1 200 S\r\n", request("POST", "/raw", body=b"")
    assert "no service nobody" in why(request(host="nobody"))
    assert "no rule of ruled" in why(request(host="ruled"))
    assert "empty has 0 instances" in why(request(host="empty"))
    assert "subset v2 has 0 instances" in why(request("GET", "/v2", "ruled"))
    assert "health check" in why(request(host="sick"))
    assert "1 drained" in why(request(host="drained"))
    assert "UF: connection refused" in why(request(host="gone"))
    assert "UT: response timed out" in why(request("GET", "/silent", "ruled"))
    assert "FI: a fault injected" in why(request("GET", "/fault", "ruled"))
    assert "a rule sent this status" in why(request("GET", "/closed", "ruled"))
    assert "retried after: status 502" in why(request("GET", "/status/502", "ruled"))
    assert "429: the service sent" in why(request("GET", "/status/429"))
    assert "closed before responding" in why(request("POST", "/reset", body=b""))
    assert "truncated its response" in why(request("GET", "/cut"))
    assert "within its response head" in why(raw, ok)
    assert "content-length" in why(raw, ok + b"Content-Length: x\r\n\r\n").lower()
    assert "chunk" in why(raw, ok + b"Transfer-Encoding: chunked\r\n\r\nz\r\n")
    assert "Host" in why(request(fields=[("Host", "again")]))
    assert "431 DPE" in why(request(fields=[("A", "b")] * 600))
    assert "came back" in why(request(fields=[("X-Gossamer-Hops", "16")]))
    assert "outside the mesh" in why(request("GET", f"http://{gone.address}/", gone.address))
    caller.ask(host="limited")
    assert "429 RL" in why(request(host="limited"))
    with caller.client() as c:
        c.send(request("GET", "/hold", "full", [("X-Request-Id", "a/b c")]))
        wait_for("the request", lambda: "/hold" in app.targets())
        assert "connectionPool of a DestinationRule is full" in why(request(host="full"))
    assert "DC: client disconnected" in explained("a/b c")


def test_why_lists_each_attempt(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    mesh.apply(
        n,
        subsets("tools", "v1"),
        routes("tools", {"retries": {"attempts": 2, "retryOn": "5xx"}, **route("tools", v1=1)}),
    )
    # A request that has lost two connections is not sent again.
    for name, status, flag, tries in ("status/502", 502, "-", 3), ("reset", 0, "UC", 2):
        n.ask("GET", f"/{name}", fields=[("X-Request-Id", name)])
        (request,) = wait_for("the request", lambda: n.json("why", name)["why"])
        assert request["version"] == "v1"
        assert [(t["version"], t["node"], t["status"], t["flag"]) for t in request["tries"]] == [
            ("v1", "n1", status, flag)
        ] * tries
        assert [t["start_ms"] for t in request["tries"]] == sorted(t["start_ms"] for t in request["tries"])
        assert n.cli("why", name)[0].count("version v1 on node n1, for") == tries


def test_why_masks_secrets_and_reports_a_body_too_large_to_retry(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))], access_log={"format": "json"})
    mesh.apply(
        n,
        subsets("tools", "v1"),
        routes("tools", {"retries": {"attempts": 1, "retryOn": "5xx"}, **route("tools", v1=1)}),
    )
    n.ask("POST", "/status/502?key=hush", fields=[("X-Request-Id", "big")], body=b"x" * (33 << 20))
    wait_for("the access log", lambda: "?key=****" in n.tail())
    out = n.cli("why", "big")[0]
    assert "hush" not in out + n.tail() and "not retried: the request body was too large" in out
    assert "'http://tools/status/502?key=****' --from default/tools" in out
    assert "1 requests were not retried because their bodies" in str(n.request("GET", "/api/v1/check"))


@pytest.mark.parametrize("egress, status", [("allow", None), ("deny", 403)])
def test_explain_agrees_with_egress(mesh, egress, status):
    app, n = mesh.app("a"), mesh.node(egress=egress)
    url = f"http://{app.address}/"
    assert n.ask("GET", url, app.address).status == (status or 200)
    assert n.json("explain", "GET", url)["answers"][0]["status"] == status
    assert f"egress   {egress}" in n.cli("explain", "GET", url)[0]


def test_explain_shows_a_cool_down(mesh):
    app = mesh.app("a")
    n = mesh.node([service("tools", v1=app)])
    app.raw = b"HTTP/1.1 429 S\r\nRetry-After: 200\r\nContent-Length: 0\r\n\r\n"
    n.ask(target="/raw")
    assert "cooling for some credentials" in n.cli("explain", "GET", "http://tools/")[0]


def test_commands_report_unknown_services(mesh):
    n = mesh.node([service("agent", namespace="ai", v1=mesh.app("a"))])
    assert "did you mean agent.ai?" in n.cli("split", "agent", "v1=100", code=1)[1]
    assert "did you mean agent?" in n.cli("tap", "agnet", "--for", "1ms", code=1)[1]
    assert "no service agent in namespace x" in n.cli("tap", "agent", "-n", "x", "--for", "1ms", code=1)[1]
    mesh.apply(n, subsets("web", "v1"), routes("web", v1=1))
    out = n.cli("check", "--all", code=1)[0]
    assert "does not exist" in out and f"the node runs with {n.file}" in out
    for command in "get", "services":
        assert n.cli(command)[0].count("inactive") == 2 and "no service web.default" in n.cli(command)[0]
    assert "inactive" not in n.cli("services", "agent")[0]
    assert "would be deleted" in n.cli("delete", "vs", "web", "--dry-run")[0]


def test_tap_by_namespace(mesh):
    n = mesh.node([service("agent", namespace="ai", v1=mesh.app("a")), service("tools", v1=mesh.app("b"))])
    with subprocess.Popen(
        [BIN, *"tap -n ai --count 2 --for 1m -o json --socket".split(), n.socket],
        text=True,
        env=environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as tap:
        assert "waiting" in tap.stderr.readline()
        for host in "tools", "nobody", "nobody.ai", "agent.ai":
            n.ask(host=host)
        lines = tap.communicate(timeout=DEADLINE_S)[0].splitlines()
    assert {json.loads(x)["host"] for x in lines} == {"nobody.ai", "agent.ai"}


def test_a_slow_body_makes_a_slow_request_and_a_long_tunnel_does_not(mesh):
    app = mesh.app("v1")
    n = mesh.node([service("tools", v1=app)])
    with n.client() as c:
        with n.client() as tunnel:
            upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket")]
            assert " 101 " in str(tunnel.send(request(target="/switch", fields=upgrade)).line())
            c.send(request(target="/half")).response_head()
            wait_for("both to be old", lambda: sum(r["ms"] > 1000 for r in n.json("why", "--open")["why"]) == 2)
        wait_for("the end of the tunnel", lambda: len(n.json("why", "--open")["why"]) == 1)
        app.release()
        assert c.take(10) == b"0123456789"

    def bodies():
        return {r["path"]: r["spent_ms"]["body"] for r in n.json("why", "--slow")["why"]}

    wait_for("the slow request", lambda: bodies().get("/half"))
    assert not bodies().get("/switch")


def test_an_instance_without_successes_is_visible(mesh):
    wrong, hung = mesh.app("wrong"), mesh.app("hung")
    n = mesh.node([service("tools", v1=wrong), service("slow", v1=hung)])
    wrong.status = 421
    for i in range(5):
        assert n.ask().status == 421
        with n.client() as c:
            c.send(request("GET", "/silent", host="slow"))
            wait_for("the request", lambda: len(hung.requests) > i)
        wait_for("its end", lambda: len(hung.abandoned) > i)
    assert {
        r["service"]: (r["failed"], r["client_errors"], r["cancelled"], r["success_rate"])
        for r in n.json("stat")["stat"]
        if r["direction"] == "outbound"
    } == {"tools": (0, 5, 0, 1), "slow": (0, 0, 5, 0)}
    assert sorted((r["status"] or 0, r["host"]) for r in n.json("why")["why"]) == (
        [(0, "slow")] * 5 + [(421, "tools")] * 5
    )
    out = n.cli("check")[0]
    assert f"{wrong.address} on n1 (the last 5 responses were 4xx, such as 421)" in out
    assert f"{hung.address} on n1 (callers gave up the last 5 requests)" in out
