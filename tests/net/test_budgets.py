"""Budgets for the whole mesh. Their bounds, failures and clocks are tested in simulated time."""

import gzip
import json
import os
import re
import urllib.parse

from lib import http1
from lib.gossamer import manifest, service
from lib.wait import wait_for
from test_providers import JSON, USAGE, response

GRPC = [("Content-Type", "application/grpc")]


def budget(**limit):
    return manifest(
        "RateLimit", "llm", {"host": "llm", "scope": "mesh", "limits": [{"name": "each", "reset": "monthly", **limit}]}
    )


def call(node, **kw):
    return node.ask("POST", "/v1/chat/completions", host="llm", fields=JSON, body=b"{%398s}" % b"", **kw)


def start(mesh, count):
    app = mesh.app("a")
    app.raw = response(USAGE)
    return app, *(mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}/raw"]}]) for _ in range(count))


def test_a_budget_stops_calls_on_all_nodes_until_its_reset(mesh):
    app, a, b = start(mesh, 2)
    mesh.apply(a, budget(tokens=100))
    assert call(a).status == 200
    wait_for("the usage", lambda: b.json("budgets")["limits"][0]["used"] == 120)
    b.take_over()
    refused = call(b)
    assert (refused.status, len(app.requests)) == (429, 1)
    error = json.loads(refused.body)["error"]
    assert error["code"] == "insufficient_quota" and "default/llm each: 100 tokens a month" in error["message"]
    assert re.search(r"llm +each +\(all\) +120 +100 +tokens +1 ", b.cli("budgets", "llm")[0])
    assert b.json("limits")["limits"][0]["used"] == 120  # the other name of the command
    assert "used up, so their calls are refused: each of llm for (all) (120 %)" in json.dumps(b.api("GET", "check"))
    assert b.counter("gossamer_budget_used", limit="each") == 120
    mesh.apply(
        a,
        manifest(
            "VirtualService", "alias", {"hosts": ["alias"], "http": [{"route": [{"destination": {"host": "llm"}}]}]}
        ),
    )
    for url in "http://llm/", "http://alias/":
        assert re.search("100 tokens a month.*429.*budget used up", b.cli("explain", "POST", url)[0], re.S)
    wait_for("why", lambda: "budget used up" in b.cli("why")[0])
    assert "no usage of the caller" in a.cli("budgets", "reset", "llm", "each", "typo", code=1)[1]
    assert "confirmed by 2 of 2 nodes" in a.cli("budgets", "reset", "llm", "each")[0]
    assert call(b).status == 200


def test_only_an_error_is_free(mesh):
    app, n = start(mesh, 1)
    mesh.apply(n, budget(tokens=10**10, per={"caller": True}))
    text, packed = {"model": "m", "choices": [{"delta": {"content": "a"}}]}, gzip.compress(json.dumps(USAGE).encode())
    used = 0
    for app.raw, tokens in [
        (b"HTTP/1.1 400 S\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", 0),
        (response(text, text, text), 100 + 3),
        (
            http1.head("HTTP/1.1 200 S", [*JSON, ("Content-Encoding", "gzip"), ("Content-Length", len(packed))])
            + packed,
            100 + len(packed) // 4,
        ),
    ]:
        call(n)
        used += tokens
        wait_for(
            f"{used} tokens",
            lambda: [(r["used"], r["estimated"]) for r in n.api("GET", "limits")["limits"]] == [(used, used)],
        )


def test_a_caller_cannot_hide_a_call(mesh):
    """Also with a limit by tool, which makes the budget wait for the body."""

    def costs(tokens, path="/v1/chat/completion%73", body=b" " * 400, fields=JSON):
        nonlocal used
        assert n.ask("POST", path, host="llm", fields=[*fields, ("Accept-Encoding", "gzip")], body=body).status == 200
        used += tokens
        wait_for(f"{used} tokens", lambda: [r["used"] for r in n.api("GET", "limits")["limits"]] == [used])

    app, used = mesh.app("a"), 0
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}/raw"]}], metrics={"llm": False})
    by_tool = {"host": "llm", "limits": [{"requests": 99, "per": {"header": "mcp-name"}}]}
    for more in [], [manifest("RateLimit", "tools", by_tool)]:
        mesh.apply(n, budget(tokens=10**10, allowUncounted=["other"]), *more)
        app.raw = response(USAGE)
        costs(120)
        assert app.requests[-1].get("accept-encoding") == "identity"
        for size in 40, 100_000:
            app.raw = http1.head("HTTP/1.1 200 S", [*JSON, ("Content-Length", size)]) + b" " * size
            costs(100 + min(size // 4, 4000), "/api/chat")
        costs(100 + 4000, fields=GRPC)
        costs(0, "/v1/messages/count_tokens")
        costs(0, "/v1/models/count-tokens:rawPredict", b'{"model":"m","messages":[]}')
        costs(1, "/api/embeddings", b"{  }")
        for status, tokens in (14, 0), (0, 100):
            app.raw = http1.head("HTTP/1.1 200 S", [*GRPC, ("grpc-status", status), ("Content-Length", 0)])
            costs(tokens, fields=GRPC)


def test_a_chunked_prompt_is_reserved_at_its_end(mesh):
    n = mesh.node([service("llm", v1=mesh.app("a"))])
    mesh.apply(n, budget(tokens=10**6))
    with n.client() as c:
        c.send(
            http1.head("POST /silent HTTP/1.1", [("Host", "llm"), ("Transfer-Encoding", "chunked")])
            + http1.chunked(b" " * 400)
        )
        wait_for("the reservation", lambda: [r["used"] for r in n.api("GET", "limits")["limits"]] == [100 + 16384])


def test_an_unstreamed_call_that_its_caller_leaves_is_charged_for_its_time(mesh):
    n = mesh.node([service("llm", v1=mesh.app("a"))])
    mesh.apply(n, budget(tokens=10**6))
    body = b'{"model":"m","max_tokens":3,"messages":[]}'.ljust(400)
    with n.client() as c:
        c.send(http1.request("POST", "/silent/v1/chat/completions", host="llm", fields=JSON, body=body))
        wait_for("the reservation", lambda: n.api("GET", "limits")["limits"][0]["used"] == 103)
        wait_for(
            "time for 3 tokens", lambda: any(r.get("waited_ms", 0) > 100 for r in n.api("GET", "open-requests")["why"])
        )
    wait_for("the estimate", lambda: n.api("GET", "limits")["limits"][0]["estimated"] == 103)


def test_a_user_is_listed_and_reset_by_name(mesh):
    name = '山田 "Nan" O\'Neil, Jr.'
    _, a, b = start(mesh, 2)
    mesh.apply(a, budget(tokens=100, per={"baggage": "user.id"}))
    fields = [*JSON, ("baggage", "user.id=" + urllib.parse.quote(name))]

    def ask():
        return a.ask("POST", "/v1/chat/completions", host="llm", fields=fields, body=b"{}")

    assert ask().status == 200
    wait_for("the name", lambda: re.search(re.escape(name) + " +120 ", b.cli("budgets", "--value", name)[0]))
    assert name in json.loads(ask().body)["error"]["message"]
    assert f"for {name}: cleared 120" in b.cli("budgets", "reset", "llm", "each", name)[0]
    assert ask().status == 200


def test_each_run_has_a_budget_and_calls_without_one_pass(mesh):
    _, n = start(mesh, 1)
    mesh.apply(n, budget(tokens=100, per={"run": True}, reset="weekly"))

    def ask(*digits):
        trace = [("traceparent", f"00-{d * 32}-{os.urandom(8).hex()}-01") for d in digits]
        return n.ask("POST", "/v1/chat/completions", host="llm", fields=JSON + trace, body=b"{}")

    assert [r.status for r in (ask("a"), ask("b"), *(ask() for _ in range(6)))] == [200] * 8
    assert "100 tokens a week, per run " + "a" * 32 in ask("a").body.decode()
    wait_for("the share", lambda: re.search(r"\(none\) +720 .* 75\.00%", n.cli("budgets")[0]))
    findings = json.dumps(n.api("GET", "check"))
    assert "do not limit it: each of llm for (all) (75 %)" in findings and "used up" not in findings
    assert not n.logged("budget.used_up", value="")


def test_a_limit_by_run_reads_the_trace_of_mcp(mesh):
    n = mesh.node([service("llm", v1=mesh.app("a"))])

    def ask(digit):
        meta = {"traceparent": f"00-{digit * 32}-{'1' * 16}-01"} if digit else {}
        body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "t", "_meta": meta}}
        fields = [*JSON, ("Accept", "application/json, text/event-stream")]
        return b"per run" in n.ask("POST", "/mcp", host="llm", fields=fields, body=json.dumps(body).encode()).body

    rate = {"host": "llm", "limits": [{"requests": 1, "period": "1h", "per": {"run": True}}]}
    for limit in budget(requests=1, per={"run": True}), manifest("RateLimit", "llm", rate):
        mesh.apply(n, limit)
        assert [ask(digit) for digit in ("a", "b", "", "", "a")] == [False, False, False, False, True]


def test_a_denied_call_is_free(mesh):
    far, near = mesh.node([service("llm", v1=mesh.app("a"))]), mesh.node()
    mesh.apply(
        far,
        budget(requests=100),
        manifest("AuthorizationPolicy", "a", {"rules": [{"to": [{"operation": {"methods": ["GET"]}}]}]}),
    )
    assert [call(n).status for n in (far, near)] == [403, 403]
    with near.client() as c:
        assert (
            c.send(b"POST / HTTP/1.1\r\nHost: llm\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n").response().status == 400
        )
    assert [n.ask(host="llm").status for n in (far, near)] == [200, 200]
    wait_for(
        "two requests", lambda: [r["used"] for n in (far, near) for r in n.api("GET", "limits")["limits"]] == [2, 2]
    )


def test_tokens_cannot_be_counted_in_tcp(mesh):
    n = mesh.node([{**service("llm", v1=mesh.app("a")), "protocol": "tcp"}])
    assert "no tokens are counted" in json.dumps(mesh.apply(n, budget(tokens=1000)))
    with n.client() as c:
        assert c.send(http1.request("CONNECT", "llm:80")).response_head().status == 200
        assert c.ask("POST", body=b" " * 4000).status == 200
    wait_for("the connection to end", lambda: n.counter("gossamer_requests_in_flight") == 0)
    assert not any(r["used"] for r in n.api("GET", "limits")["limits"])
