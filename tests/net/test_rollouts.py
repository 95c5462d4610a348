"""rollout and compare. The judge and the faults are tested in tests/unit and tests/sim/node."""

import json
import re
import socket
import subprocess

from lib import http1, metrics
from lib.gossamer import manifest, note, routes, service, subsets
from lib.wait import BIN, DEADLINE_S, environment, wait_for
from test_cost import in_currency, pricing
from test_instances import command as running
from test_providers import JSON, USAGE, response
from test_usage import external, provider


def two_versions(mesh):
    old, new = mesh.app("old"), mesh.app("new")
    caller = mesh.node(services=[service("tools", v1=old)])
    return caller, mesh.node(services=[service("tools", **{"2.0": new})]), new


def responders(node, count=100, target="/"):
    with node.client() as c:
        return {c.ask(target=target, host="tools").body for _ in range(count)}


def run_rollout(mesh, node, caller):
    """Send requests until `rollout start` exits. Returns its status and output."""
    command = [BIN, "rollout", "start", "tools", "--to", "2.0", "--steps", "50", "--step-time", "1s"]
    with subprocess.Popen(
        [*command, "--socket", node.socket], stdout=subprocess.PIPE, text=True, env=environment()
    ) as p:
        try:
            # Without the route, both versions are one pool, and the bad instance would be ejected.
            wait_for("the route", lambda: caller.logged("policy.active", object="VirtualService/default/tools"))
            mesh.apply(caller, note("routed", "yes"))
            wait_for("the rollout to end", lambda: responders(caller) and p.poll() is not None)
        finally:
            p.kill()
        return p.returncode, p.communicate(timeout=DEADLINE_S)[0]


def test_a_bad_version_is_rolled_back_and_a_good_one_promoted(mesh):
    caller, other, new = two_versions(mesh)
    new.status = 500
    code, out = run_rollout(mesh, other, caller)
    assert code == 1 and "requests to 2-0 failed" in out, out
    wait_for("the event", lambda: caller.logged("rollout.rolled_back", service="tools"))
    assert caller.counter("gossamer_rollout_changed_timestamp_seconds", state="rolled-back") > 0
    assert "rolled-back" in caller.cli("rollout", "status", "tools")[0]
    mesh.wait_endpoints("tools", {new.address: "healthy"})
    assert responders(caller) == {b"old"}

    new.status = 200
    code, out = run_rollout(mesh, other, caller)
    assert code == 0 and "could have gone unnoticed" in out, out
    mesh.wait_endpoints("tools", {new.address: "healthy"})
    other.cli("delete", "rollout", "tools")
    assert responders(caller) == {b"new"}


def test_requests_to_a_replaced_canary_do_not_count(mesh):
    def status():
        return other.json("rollout", "status", "tools")["rollouts"][0]

    caller, other, _ = two_versions(mesh)
    mesh.apply(caller, manifest("Rollout", "tools", {"host": "tools", "to": "2.0", "steps": [50], "stepTime": "1h"}))
    wait_for("the counts", lambda: responders(caller) and status().get("canary_step_requests", 0) >= 100)
    other.config["services"] = [service("tools", **{"2.0": mesh.app("newer")})]
    other.write()
    other.signal("HUP")
    wait_for("the wait", lambda: re.search("finished 0 of the 100 .* instances that are gone", status()["waiting"]))


def test_a_promotion_of_other_labels_is_no_success(mesh):
    def subsets(**versions):
        listed = [{"name": name, "labels": {"version": v}} for name, v in versions.items()]
        return manifest("DestinationRule", "tools", {"host": "tools", "subsets": listed})

    node = mesh.node([service("tools", **{v: mesh.app(v) for v in ("v1", "v2", "v3")})])
    mesh.apply(node, subsets(stable="v1", canary="v2"))
    node.cli("rollout", "start", "tools", "--from", "stable", "--to", "canary", "--no-wait")
    wait_for("the start", lambda: node.logged("rollout.started"))
    node.cli("rollout", "promote", "tools")
    node.cli("rollout", "status", "tools", "--wait")
    mesh.apply(node, subsets(stable="v2", canary="v3"))
    assert "was about other labels" in "".join(node.cli("rollout", "status", "tools", "--wait", code=1))


def test_a_version_with_lower_scores_is_rolled_back(mesh):
    """The scores come from a header and from a trailer, and another node than the caller reports them."""

    def status():
        return other.json("rollout", "status", "tools")["rollouts"][0]

    def score_in_trailer(score):
        new.raw = http1.head("HTTP/1.1 200 S", [("Transfer-Encoding", "chunked")]) + http1.chunked(
            b"x", [("x-gossamer-score", score)]
        )

    caller, other, new = two_versions(mesh)
    mesh.apps[0].raw = http1.head("HTTP/1.1 200 S", [("Content-Length", 0), ("X-Gossamer-Score", "0.9")])
    score_in_trailer("high")
    caller.cli("split", "tools", "v1=100")
    assert "2600 calls" in other.cli("rollout", "start", "tools", "--to", "2.0", "--dry-run")[0]
    responders(caller, 10, "/raw")
    assert re.search(
        r"takes\sabout", other.cli("rollout", "start", "tools", "--to", "2.0", "--steps", "1", "--dry-run")[0]
    )
    other.cli("rollout", "start", "tools", "--to", "2.0", "--steps", "50", "--step-time", "1s", "--no-wait")
    wait_for("the start", lambda: status()["state"] == "running")
    assert re.search(r"estimate +The rollout needs 200 more calls", other.cli("rollout", "status", "tools")[0])
    wait_for(
        "the missing scores",
        lambda: responders(caller, target="/raw") and "x-gossamer-score" in status().get("waiting", ""),
    )
    assert re.search(r"score +2-0: none; v1: 0.900", other.cli("rollout", "status", "tools")[0])
    score_in_trailer("0.25")
    wait_for("the rollback", lambda: responders(caller, target="/raw") and status()["state"] == "rolled-back")
    assert re.search(r"mean score of 0.250 .* against 0.900", status()["reason"])
    labels = {"direction": "outbound", "version": "2.0"}
    samples = metrics.parse(caller.request("GET", "/metrics")[1].decode())["gossamer_response_score"]
    total, count = (metrics.total([s for s in samples if s.name.endswith(end)], **labels) for end in ("_sum", "_count"))
    assert total == count / 4 > 0
    assert caller.counter("gossamer_response_scores_invalid_total", **labels) >= 100
    responders(caller, 400, "/raw")
    assert other.json("compare", "tools")["versions"][0]["version"] == "v1"


def test_a_rollout_prints_each_reason_to_wait_once(mesh):
    """A scripted node gives each poll the next state."""
    states = [
        {"state": "running", "waiting": text}
        for text in ("3 of 20 (15 %)", "9 of 20 (45 %)", "another 1m", "another 59s")
    ]
    with socket.create_server(str(mesh.folder / "admin"), family=socket.AF_UNIX) as server:
        server.settimeout(DEADLINE_S)
        command = [BIN, "rollout", "status", "tools", "-n", "default", "--wait", "--socket", server.getsockname()]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment()) as p:
            for state in *states, {"state": "promoted"}:
                body = json.dumps({"rollouts": [{"run": "1", **state}]})
                with server.accept()[0] as c:
                    c.recv(65536)
                    c.sendall(
                        f"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode()
                    )
            assert re.findall("waiting +(.*)", p.communicate(timeout=DEADLINE_S)[0]) == ["3 of 20 (15 %)", "another 1m"]


def test_a_session_or_a_key_counts_once(mesh):
    def status():
        return n.json("rollout", "status", "tools")["rollouts"][0]

    def fail_on_the_canary(fields):
        assert {n.ask(target="/status/500", fields=fields).status for _ in range(30)} == {500}

    old, new = mesh.app("old"), mesh.app("new")
    new.raw = b"HTTP/1.1 200 S\r\nMcp-Session-Id: 1\r\nConnection: close\r\n\r\n"
    n = mesh.node([service("tools", v1=old, v2=new)])
    balancing = {
        "loadBalancer": {"consistentHash": {"httpHeaderName": "user"}},
        "outlierDetection": {"consecutive5xxErrors": 0},
    }
    mesh.apply(
        n,
        subsets("tools", "v1", "v2", trafficPolicy=balancing),
        routes("tools", v1=100, v2=0),
        manifest("Rollout", "tools", {"host": "tools", "to": "v2", "steps": [50], "stepTime": "1h"}),
    )
    user = wait_for(
        "a key of the canary",
        lambda: next((f for f in ([("user", str(i))] for i in range(50)) if n.ask(fields=f).body == b"new"), None),
    )
    session = n.ask(target="/raw", fields=user).get("Mcp-Session-Id")
    fail_on_the_canary(user)
    fail_on_the_canary([("Mcp-Session-Id", session)])
    counts = wait_for("both failures", lambda: (s := status())["canary_failed"] >= 2 and s)
    assert (counts["canary_requests"], counts["canary_failed"], counts["state"]) == (2, 2, "running")
    assert n.ask(fields=user).body == b"old"  # only the key that failed has left the canary
    assert b"new" in {n.ask(fields=[("user", str(i))]).body for i in range(50)}
    assert n.ask(fields=[("Mcp-Session-Id", session)]).body == b"new"
    n.cli("rollout", "abort", "tools")
    wait_for("the session to leave the canary", lambda: n.ask(fields=[("Mcp-Session-Id", session)]).body == b"old")


def test_commands_and_refusals(mesh):
    caller, other, _ = two_versions(mesh)

    def state():
        return caller.json("rollout", "status", "tools")["rollouts"][0]["state"]

    def start(*args, code=0):
        return caller.cli("rollout", "start", "tools", "--no-wait", *args, code=code)[1]

    assert 'no instance has version "v3"' in start("--to", "v3", code=1)
    assert "higher than the one before" in start("--to", "2.0", "--steps", "25,5", code=1)
    assert [o["kind"] for o in caller.api("GET", "objects")["objects"]] == ["Note"]
    start("--to", "2.0")
    assert "has not ended" in start("--to", "2.0", code=1)
    wait_for("the start", lambda: state() == "running")
    assert "not enough traffic" in caller.cli("rollout", "status", "tools")[0]
    for command, result in (("pause", "paused"), ("resume", "running"), ("abort", "rolled-back")):
        caller.cli("rollout", command, "tools")
        assert state() == result
    assert "is over" in other.cli("rollout", "promote", "tools", code=1)[1]
    start("--to", "2.0")
    wait_for("the start", lambda: state() == "running")
    caller.cli("split", "tools", "v1=100")
    assert state() == "ended" and responders(caller) == {b"old"}


def test_a_version_that_costs_too_much_is_rolled_back(mesh):
    """Both versions of an agent call a model once for each request, but v2 calls a dearer one."""

    def status():
        for version in (v1, v2):
            with http1.Client(version.proxy) as c:
                for _ in range(20):
                    body = json.dumps({"model": "dear" if version is v2 else "m"}).encode()
                    assert c.ask("POST", "/v1/chat/completions", host="llm", fields=JSON, body=body).status == 200
        for _ in range(40):
            n.ask("HEAD", host="tools")
        return n.json("rollout", "status", "tools")["rollouts"][0]

    def free_port():
        with socket.create_server(("127.0.0.1", 0)) as free:
            return free.getsockname()[1]

    usage = {"prompt_tokens": 1000, "completion_tokens": 0}
    n = external(mesh, provider(mesh, lambda call: response({"model": call["model"], "usage": usage})))
    mesh.apply(n, pricing({"names": ["m"], "input": 1, "output": 1}, {"names": ["dear"], "input": 5, "output": 1}))
    with (
        running(n, "tools", "--label", "version=v1", port=free_port()) as v1,
        running(n, "tools", "--label", "version=v2", port=free_port()) as v2,
    ):
        start = ["rollout", "start", "tools", "--to", "v2", "--from", "v1", "--steps", "50", "--no-wait"]
        wait_for("both", lambda: [e["state"] for e in n.json("endpoints", "tools")["endpoints"]] == ["healthy"] * 2)
        assert "at least 1" in n.cli(*start, "--max-cost", "0.5", code=2)[1]
        n.cli(*start, "--max-cost", "100")
        wait_for("the cost", lambda: (s := status()).get("canary_cost", 0) > s.get("stable_cost", 1) > 0)
        assert re.search(r"cost +v2: 0.00\d+ for a call.*; v1: 0.00\d+", n.cli("rollout", "status", "tools")[0])
        rollout = n.json("get", "rollout", "tools")
        assert rollout["spec"]["maxCost"] == 100
        mesh.apply(n, rollout | {"spec": rollout["spec"] | {"maxCost": 1.5}})
        assert (
            "more than 1.5 times"
            in wait_for("the end", lambda: (s := status())["state"] == "rolled-back" and s)["reason"]
        )


def test_compare_marks_estimated_tokens(mesh):
    caller, other, new = two_versions(mesh)
    mesh.apps[0].raw, new.raw = response(USAGE), response({"model": "m"})
    mesh.apply(caller, in_currency("USD", pricing({"names": ["*"], "input": 10000, "output": 0})))
    caller.cli("split", "tools", "v1=50", "2.0=50")
    for _ in range(40):
        caller.ask("POST", "/raw/v1/embeddings", body=b"a " * 200)
    assert re.search(r"input tokens per request +(~100.0 +100.0|100.0 +~100.0) ", other.cli("compare", "tools")[0])
    assert re.search(r"cost per.* [\d,]+\.00 USD", other.cli("compare", "tools")[0])
    assert {v["version"]: v["tokens_estimated"] for v in other.json("compare", "tools")["versions"]} == {
        "v1": False,
        "2.0": True,
    }


def test_compare_explains_calls_that_came_before_their_price(mesh):
    caller, other, new = two_versions(mesh)
    mesh.apps[0].raw = new.raw = response(USAGE)
    caller.cli("split", "tools", "v1=100")
    caller.ask("POST", "/raw/v1/embeddings", body=b"a")
    mesh.apply(caller, pricing({"names": ["*"], "input": 1, "output": 1}))
    caller.cli("split", "tools", "2.0=100")
    caller.ask("POST", "/raw/v1/embeddings", body=b"a")
    notes = " ".join(other.json("compare", "tools")["notes"])
    assert "no price when they were made" in notes and "gossamer check" not in notes


def test_compare_reads_scores_from_headers_and_trailers(mesh):
    caller, other, new = two_versions(mesh)
    mesh.apps[0].raw = http1.head("HTTP/1.1 200 S", [("Content-Length", 0), ("X-Gossamer-Score", "0.25")])
    new.raw = http1.head("HTTP/1.1 200 S", [("Transfer-Encoding", "chunked")]) + http1.chunked(
        b"x", [("x-gossamer-score", "0.75")]
    )
    caller.cli("split", "tools", "v1=50", "2.0=50")
    responders(caller, target="/raw")
    doc = json.loads(other.cli("compare", "tools", "-o", "json")[0])
    assert [(v["version"], v["score"]) for v in doc["versions"]] == [("2.0", 0.75), ("v1", 0.25)]
    assert doc["versions"][1]["differences"]["score"]["verdict"] == "worse" and not doc["notes"]
    assert "worse" in other.cli("compare", "tools")[0]


def shares(node, name="tools"):
    return {row[0]: row[2] for row in map(str.split, node.cli("split", name)[0].splitlines()[1:]) if row[1] != "0"}


def test_rollback_of_a_service_undoes_the_last_change_of_weights(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"), v2=mesh.app("b"))])
    assert "no weights" in n.cli("split", "tools")[0] and "no service" in n.cli("rollback", "tolos", code=1)[1]
    n.cli("split", "tools", "v1=3", "v2=97")
    n.cli("rollback", "tools")
    assert not shares(n) and {o["kind"] for o in n.api("GET", "objects")["objects"]} == {"Note"}

    def route(v1, **more):
        to = [{"destination": {"host": "tools", "subset": s}, "weight": w} for s, w in (("v1", v1), ("v2", 100 - v1))]
        return routes("tools", {"route": to, **more})

    mesh.apply(n, subsets("tools", "v1", "v2"), route(90))
    assert "no earlier weights" in n.cli("rollback", "tools", code=1)[1]
    mesh.apply(n, route(50))
    mesh.apply(n, route(50, timeout="7s"))
    assert "goes back to v1=90 v2=10" in n.cli("rollback", "default/tools")[0]
    assert (
        shares(n, "tools.default") == {"v1": "90.00%", "v2": "10.00%"} and "7s" in n.cli("get", "vs", "-o", "yaml")[0]
    )

    # The weights of a route in a set are in a WeightOverride, which comes and goes.
    n.cli("apply", "--applyset", "git", "--force", "-f", "-", stdin=json.dumps(route(80)))
    n.cli("split", "tools", "v2=100")
    for wanted in {"v1": "80.00%", "v2": "20.00%"}, {"v2": "100.00%"}:
        n.cli("rollback", "tools")
        assert shares(n) == wanted


def test_rollback_of_a_service_treats_a_rollout_as_one_change(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"), v2=mesh.app("b"))])

    def start():
        n.cli("rollout", "start", "tools", "--to", "v2", "--no-wait")
        wait_for("the first step", lambda: shares(n) == {"v1": "95.00%", "v2": "5.00%"})

    n.cli("split", "tools", "v1=100")
    start()
    assert "aborted" in n.cli("rollback", "tools")[0] and shares(n) == {"v1": "100.00%"}
    assert "nothing changed" in n.cli("rollback", "tools")[0] and shares(n) == {"v1": "100.00%"}
    start()
    n.cli("rollout", "promote", "tools")
    n.cli("rollback", "tools")
    assert shares(n) == {"v1": "100.00%"}
    n.cli("rollback", "tools")
    assert shares(n) == {"v2": "100.00%"}
