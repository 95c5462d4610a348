"""The node asks for the usage of a stream, and reads sockets. `./run outside agents bill` uses the real clients."""

import codecs
import contextlib
import json
import pathlib
import re

import pytest

from lib import http1
from lib.gossamer import manifest, routes, service
from lib.wait import BIN, wait_for
from test_budgets import budget
from test_external import entry
from test_providers import JSON, USAGE as USAGE_DOCUMENT, response

TEXT = b'data: {"model":"m","choices":[{"delta":{"content":"a"}}],"usage":null}\n\n'
USAGE = b'data: {"model":"m","choices":[],"usage":{"prompt_tokens":100,"completion_tokens":20}}\n\n'
DONE = b"data: [DONE]\n\n"
STREAM = [("Content-Type", "text/event-stream"), ("Connection", "close")]


def provider(mesh, serve):
    """serve(call) returns the whole response. app.calls has the bodies of the requests."""

    def do(stream, m, _):
        app.heads.append(m)
        app.calls.append(json.loads(stream.body(m).body))
        stream.sock.sendall(serve(app.calls[-1]))
        return False

    app = mesh.app("provider")
    app.calls, app.heads, app._do_v1 = [], [], do
    return app


def like_openai(call):
    body = TEXT + USAGE * is_asking(call) + DONE
    return http1.head("HTTP/1.1 200 S", [*STREAM, ("Content-Length", len(body))]) + body


def is_asking(call):
    return bool((call.get("stream_options") or {}).get("include_usage"))


def external(mesh, app, **more):
    return mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}"]}], **more)


def chat(node, host="llm", **call):
    return node.ask(
        "POST",
        "/v1/chat/completions",
        host=host,
        fields=JSON,
        body=json.dumps({"model": "m", "stream": True, **call}).encode(),
    )


def test_a_stream_is_counted_although_its_caller_has_not_asked(mesh):
    app = provider(mesh, like_openai)
    n = external(mesh, app)
    assert chat(n, messages="x" * 1_000_000).body == TEXT + DONE
    assert chat(n, stream_options={"include_usage": False}).body == TEXT + DONE
    assert chat(n, stream_options={"include_usage": True}).body == TEXT + USAGE + DONE
    assert all(r.get("content-length") for r in app.requests)
    n.wait_counter(3 * 120, "gossamer_llm_tokens_total")


@pytest.mark.parametrize("options", [{}, {"stream_options": None}, {"stream_options": {"include_usage": False}}])
def test_a_large_prompt_streams_through_and_is_still_read(mesh, options):
    def do(stream, m, _):
        heads.append(m)
        calls.append(json.loads(stream.body(m).body))
        stream.sock.sendall(like_openai(calls[-1]).replace(b'"model":"m",', b" " * 12))
        return False

    heads, calls, app = [], [], mesh.app("provider")
    app._do_v1, n = do, external(mesh, app)
    call = {**options, "messages": [{"content": "x" * 5_000_000}], "model": "late", "user": "ann", "stream": True}
    request = http1.request("POST", "/v1/chat/completions", "llm", JSON, json.dumps(call).encode())
    with n.client() as c:
        c.send(request[:20_000])
        wait_for("the head", lambda: heads)
        assert b"prompt_tokens" not in c.send(request[20_000:]).response().body
    assert calls == [{**call, "stream_options": {"include_usage": True}}]
    rows = wait_for("the cost", lambda: n.json("cost", "--since", "2d", "--by", "user,model")["cost"])
    assert [(r["user"], r["model"], r["input_tokens"]) for r in rows] == [("ann", "late", 100)]


def test_half_a_prompt_costs_nothing(mesh):
    def do(stream, m, _):
        heads.append(m)
        with contextlib.suppress(Exception):
            stream.sock.sendall(like_openai(json.loads(stream.body(m).body)))
        return False

    heads, app = [], mesh.app("provider")
    app._do_v1, n = do, external(mesh, app)
    call = {"model": "half", "stream": True, "messages": "word " * 200_000}
    with n.client() as c:
        c.send(http1.request("POST", "/v1/chat/completions", "llm", JSON, json.dumps(call).encode())[:500_000])
        wait_for("the head", lambda: heads)
    wait_for("its end", lambda: not n.api("GET", "open-requests")["why"])
    assert chat(n).status == 200
    n.wait_counter(120, "gossamer_llm_tokens_total")
    assert n.counter("gossamer_llm_estimated_tokens_total") == 0


def test_the_usage_stays_hidden_if_the_metrics_are_turned_off_meanwhile(mesh):
    def serve(call):
        n.config["metrics"] = {"llm": False}
        n.write()
        n.signal("HUP")
        wait_for("the reload", lambda: n.logged("config.reloaded"))
        return like_openai(call)

    app = provider(mesh, serve)
    n = external(mesh, app)
    assert chat(n).body == TEXT + DONE and is_asking(app.calls[0])


def test_only_an_event_without_choices_is_hidden(mesh):
    """Each chunk reaches the node's reader by itself. Azure begins with an event without choices, and LiteLLM ends with both."""
    shown = [
        b": ping\n\n",
        b'data: {"choices":[],"prompt_filter_results":[]}\n\n',
        TEXT.replace(b'"a"', b'"%b"' % (b"a" * 5000)),
        USAGE.replace(b"[]", b'[{"delta":{}}]'),
    ]

    def serve(call):
        body = (b"".join(shown) + USAGE + DONE + b"data: cut").replace(b"\n", call["end"].encode())
        pieces = [body[i : i + call["step"]] for i in range(0, len(body), call["step"])]
        return http1.head("HTTP/1.1 200 S", [*STREAM, ("Transfer-Encoding", "chunked")]) + b"".join(
            b"%x\r\n%b\r\n" % (len(p), p) for p in [*pieces, b""]
        )

    n = external(mesh, provider(mesh, serve))
    for step in 1, 7, 100, 10_000:
        assert chat(n, step=step, end="\n").body == b"".join(shown) + DONE + b"data: cut"
        assert chat(n, step=step, end="\r\n").body.split() == (b"".join(shown) + DONE + b"data: cut").split()


def test_a_usage_that_is_too_long_to_hold_is_shown_and_counted(mesh):
    long = USAGE.replace(b'"m"', b'"m","note":"%b"' % (b"a" * 5000))
    n = external(mesh, provider(mesh, lambda _: http1.head("HTTP/1.1 200 S", STREAM) + TEXT + long + DONE))
    assert chat(n).body == TEXT + long + DONE
    n.wait_counter(120, "gossamer_llm_tokens_total")


def test_a_whole_event_is_not_held_back(mesh):
    def serve(stream, m, _):
        stream.body(m)
        stream.sock.sendall(http1.head("HTTP/1.1 200 S", STREAM) + TEXT + USAGE[:20])
        stream.more()
        return False

    app = mesh.app("a")
    app._do_v1 = serve
    with external(mesh, app).client() as c:
        c.send(http1.request("POST", "/v1/completions", "llm", JSON, b'{"stream":true}')).response_head()
        assert c.take(int(c.line(), 16)) == TEXT


@pytest.mark.parametrize("has_limit", [False, True])
def test_an_upload_that_is_no_json_is_not_held(mesh, has_limit):
    n = mesh.node([service("llm", v1=(app := mesh.app("a")))])
    if has_limit:
        mesh.apply(n, budget(requests=2000, match=BY_MODEL))
    with n.client() as c:
        c.send(http1.head("POST /completions HTTP/1.1", [("Host", "llm"), *JSON, ("Content-Length", 9)]) + b"\nfirst")
        wait_for("the head", lambda: app.requests)


def refusal(text):
    return http1.head("HTTP/1.1 400 S", [("Content-Length", len(text)), ("Connection", "close")]) + text.encode()


def test_a_status_alone_repeats_only_a_call_to_a_model(mesh):
    def asked(host, **call):
        app.calls.clear()
        r = n.ask(
            "POST", "/v1/chat/completions", host, JSON, json.dumps({"model": host, "stream": True, **call}).encode()
        )
        return r.status, [is_asking(c) for c in app.calls]

    app = provider(mesh, lambda call: refusal(f"cannot do {call}") if call.get("invalid") else like_openai(call))
    url = f"http://{app.address}"
    n = mesh.node(
        [service("agent", v1=app)],
        external=[{"name": "outside", "targets": [url]}, {"name": "llm", "targets": [{"url": url, "serves": ["*"]}]}],
    )
    for host in "agent", "outside":
        assert [asked(host, invalid=True), asked(host)] == [(400, [True]), (200, [False])]
    assert asked("llm", invalid=True) == (400, [True, False])
    for host in "agent", "llm":
        assert [asked(host, model="good", invalid=bad) for bad in (False, True, False)] == [
            (200, [True]),
            (400, [True]),
            (200, [True]),
        ]
    mesh.apply(n, routes("llm", {"route": [{"destination": {"host": "llm"}}], "retries": {"attempts": 0}}))
    assert asked("llm", invalid=True) == (400, [True])


def test_a_server_that_rejects_the_field_is_not_asked_again(mesh):
    """Only for that model, and not because of a request that is invalid anyway."""

    def serve(call):
        is_refused = call.get("invalid") or (call["model"] == "old" and is_asking(call))
        return refusal("unknown field stream_options") if is_refused else like_openai(call)

    def asked(node, **call):
        app.calls.clear()
        return chat(node, messages="x" * 200_000, **call).status, [is_asking(c) for c in app.calls]

    app = provider(mesh, serve)
    in_mesh = mesh.node([service("llm", v1=app)]), mesh.node()
    mesh.wait_endpoints("llm", {app.address: "healthy"})
    for node in *in_mesh, external(mesh, app):
        assert asked(node, invalid=True) == (400, [True, False])
        assert asked(node, model="old") == (200, [True, False])
        assert asked(node, model="old") == (200, [False])
        assert asked(node) == (200, [True]) and node.counter("gossamer_llm_usage_rejections_total") == 1


def test_the_field_is_taken_back_also_if_no_body_can_be_kept_for_a_retry(mesh):
    app = provider(mesh, lambda call: refusal("include_usage is not allowed") if is_asking(call) else like_openai(call))
    assert chat(external(mesh, app, proxy={"buffer_mb": 8}), messages="x" * 4_100_000).status == 200
    assert [is_asking(call) for call in app.calls] == [True, False]


def test_a_prompt_without_a_copy_gets_the_field_only_if_its_model_has_accepted_it(mesh):
    def serve(call):
        is_refused = is_asking(call) and call["model"] == "old"
        return refusal("include_usage is not allowed") if is_refused else like_openai(call)

    def asked(model, size=4_150_000):
        app.calls.clear()
        return chat(node, model=model, messages="x" * size).status, [is_asking(call) for call in app.calls]

    app = provider(mesh, serve)
    node = external(mesh, app, proxy={"buffer_mb": 8})
    assert asked("m") == asked("m") == (200, [True])
    assert asked("m", 9_000_000) == (200, [True])
    assert asked("new", 9_000_000) == (200, [False])  # too large to set memory aside
    assert asked("new") == (200, [True])
    assert asked("old") == (200, [True, False])


# ---- a budget fails closed ----


def used(node):
    return [(r["used"], r["estimated"]) for r in node.api("GET", "limits")["limits"]]


def test_what_cannot_be_counted_needs_the_operators_consent(mesh):
    app = mesh.app("a")
    app.raw = response(USAGE_DOCUMENT)
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}/raw"]}])
    signed, upgrade = [("Signature", "x")], [("Connection", "Upgrade"), ("Upgrade", "websocket")]
    calls = [
        ("batches", "POST", "/v1/messages/batches?to=/files", b"{}", []),
        ("audio", "POST", "/v1/audio/speech", b"{}", []),
        ("embeddings", "POST", "/v1beta/models/m:embedContent", b"{}", []),
        ("other", "POST", "/v1/realtime/client_secrets", b"{}", []),
        ("other", "POST", "/v1/batches;/files", b"{}", []),
        ("other", "POST", "/v1/responses", b'{"background":true,"background":false}', []),
        ("other", "POST", "/v1/responses", b"{}", [("Content-Encoding", "gzip")]),
        ("other", "POST", "/v1/responses", b"", upgrade),
        ("other", "POST", "/v1/chat/completions", b'{"stream":true}', signed),
        ("other", "POST", "/v1/messages", b"{}", [*signed, ("Accept-Encoding", "gzip")]),
        ("other", "POST", "/v1/messages", b"{}", [("Content-Encoding", "gzip")]),
        ("other", "POST", "/v1/models/m:generateContent?%24%66ields=candidates", b"{}", []),
        ("other", "POST", "/v1/models/m:generateContent", b"{}", [("X-Goog-FieldMask", "candidates")]),
        ("other", "GET", "/v1/batches", None, [("X-HTTP-Method-Override", "POST")]),
        ("other", "GET", "/chat/v1/realtime", None, upgrade),
        ("other", "GET", "/ws/BidiGenerateContent", None, upgrade),
    ]
    for allowed in [], ["batches"], ["background", "batches", "audio", "embeddings", "other"]:
        mesh.apply(n, budget(tokens=10**6, **({"allowUncounted": allowed} if allowed else {})))
        for kind, method, path, body, fields in calls:
            before, r = len(app.requests), n.ask(method, path, host="llm", fields=fields, body=body)
            assert (r.status, len(app.requests) - before) == ((200, 1) if kind in allowed else (403, 0)), path
            assert (
                kind in allowed
                or f"each: 1000000 tokens a month; to admit it, add {kind} to allowUncounted" in r.body.decode()
            )
        assert n.ask("POST", "/v1/chat/completions", host="llm", fields=signed, body=b"{}").status == 200
        assert (
            n.ask(
                "POST", "/model/m%3A0/invoke", host="llm", fields=[*signed, ("Accept-Encoding", "gzip")], body=b"{}"
            ).status
            == 200
        )
        assert n.ask("POST", "/v1/messages/count_tokens", host="llm", body=b"{}").status == 200
    mesh.apply(
        n,
        budget(tokens=1),
        manifest(
            "VirtualService",
            "llm",
            {
                "hosts": ["llm"],
                "http": [
                    {"route": [{"destination": {"host": "llm"}}], "headers": {"request": {"set": {"x-team": "a"}}}}
                ],
            },
        ),
    )
    assert [
        n.ask(method, path, host="llm", body=body).status
        for method, path, body in [
            ("POST", "/v1/responses", b"{}"),
            ("GET", "/v1/models", None),
            ("POST", "/v1/batches/1/cancel", b""),
        ]
    ] == [429, 200, 200]
    mesh.apply(n, budget(requests=1))
    assert [n.ask(host="llm").status for _ in range(2)] == [200, 429]


def test_a_wrong_list_of_uncounted_calls_is_refused(mesh):
    n, file = mesh.node(), mesh.folder / "budget.json"
    for limit, error in [
        ({"tokens": 9, "allowUncounted": ["batch"]}, "must be background, batches, audio, embeddings or other"),
        ({"requests": 9, "allowUncounted": ["audio"]}, "only a budget of tokens or cost has this field"),
    ]:
        file.write_text(json.dumps(budget(**limit)))
        assert error in "".join(n.cli("apply", "-f", str(file), code=1))


def test_a_prompt_cannot_pose_as_another_call(mesh):
    """That would cost at most a tenth of the allowance, and could accept a compressed response."""
    app, headers = mesh.app("a"), mesh.folder / "headers"
    app.raw = response({})
    headers.touch(0o600)
    headers.write_text("X-Api-Key: key\n")
    n = mesh.node(
        external=[{"name": "llm", "targets": [{"url": f"http://{app.address}/raw", "headers_file": str(headers)}]}]
    )
    mesh.apply(n, budget(tokens=1000))
    n.ask(
        "POST",
        "/model/m/invoke",
        host="llm",
        fields=[("Signature", "x"), ("Accept-Encoding", "gzip")],
        body=b" {%3997s}" % b"",
    )
    wait_for("the whole estimate", lambda: used(n) == [(1000, 1000)])
    assert app.requests[-1].get("accept-encoding") == "identity"


def test_no_route_leads_around_a_budget(mesh):
    app, other = provider(mesh, like_openai), mesh.app("other")
    n = external(mesh, app, services=[service("tools", v1=other)])
    to = {name: {"host": name} for name in ("llm", "tools")}
    mesh.apply(
        n,
        budget(tokens=2000),
        manifest(
            "VirtualService", "alias", {"hosts": ["alias.example"], "http": [{"route": [{"destination": to["llm"]}]}]}
        ),
        manifest(
            "VirtualService",
            "copy",
            {"hosts": ["tools"], "http": [{"route": [{"destination": to["tools"]}], "mirror": to["llm"]}]},
        ),
    )
    for i, host in enumerate(["alias.example", "tools"], 1):
        assert chat(n, host).status == 200
        wait_for(f"the tokens through {host}", lambda: used(n) == [(120 * i, 0)])
    mesh.apply(n, budget(tokens=240))
    assert [chat(n, host).status for host in ("alias.example", "tools")] == [429, 200]
    n.wait_counter(1, "gossamer_mirror_dropped_total")


def test_a_copy_may_be_refused_for_its_first_bytes(mesh):
    """The budget cannot count such a body, so the copy ends while the node is still passing bytes to it."""
    n = external(mesh, provider(mesh, like_openai), services=[service("tools", v1=mesh.app("other"))])
    mesh.apply(
        n,
        budget(tokens=2000),
        manifest(
            "VirtualService",
            "copy",
            {"hosts": ["tools"], "http": [{"route": [{"destination": {"host": "tools"}}], "mirror": {"host": "llm"}}]},
        ),
    )
    with n.client() as c:
        for _ in range(3):
            c.send(
                http1.head("POST /v1/chat/completions HTTP/1.1", [("Host", "tools"), *JSON, ("Content-Length", 7)])
                + b"no json"
            )
            assert c.response().status == 200
    n.wait_counter(3, "gossamer_mirror_requests_total")


def test_a_host_may_vanish_while_its_limits_wait_for_the_body(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    mesh.apply(
        n,
        manifest(
            "VirtualService",
            "alias",
            {"hosts": ["alias.example"], "http": [{"route": [{"destination": {"host": "tools"}}]}]},
        ),
        manifest(
            "RateLimit", "alias", {"host": "alias.example", "limits": [{"requests": 9, "per": {"header": "mcp-name"}}]}
        ),
    )
    with n.client() as c:
        c.send(
            http1.head(
                "POST / HTTP/1.1", [("Host", "alias.example"), *JSON, ("Content-Length", 2), ("Expect", "100-continue")]
            )
        )
        assert c.line().startswith(b"HTTP/1.1 100") and c.fields() == []
        n.cli("delete", "VirtualService", "alias")
        assert c.send(b"{}").response().status == 200


BY_MODEL = [{"headers": {"x-gateway-model-name": {"exact": "m"}}}]


def chat_during(node, host, change):
    """Makes the change while the node waits for the body."""
    body = json.dumps({"model": "m", "stream": True}).encode()
    with node.client() as c:
        c.send(
            http1.head(
                "POST /v1/chat/completions HTTP/1.1",
                [("Host", host), *JSON, ("Content-Length", len(body)), ("Expect", "100-continue")],
            )
        )
        assert c.line().startswith(b"HTTP/1.1 100") and c.fields() == []
        change()
        return c.send(body).response()


def test_a_budget_outlives_the_route_of_a_request_that_waits_for_its_body(mesh):
    """The host `alias.example` vanishes with its route, while `tools` stays as a service. A plain rate limit is for its own host only."""
    n = external(mesh, provider(mesh, like_openai), services=[service("tools", v1=mesh.app("other"))])
    mesh.apply(
        n,
        budget(tokens=2000, match=BY_MODEL),
        manifest("RateLimit", "rate", {"host": "llm", "limits": [{"requests": 1, "period": "1h"}]}),
    )
    assert [chat(n, model="other").status for _ in range(2)] == [200, 429]
    for i, host in enumerate(["alias.example", "tools"], 1):
        mesh.apply(
            n,
            manifest(
                "VirtualService", "alias", {"hosts": [host], "http": [{"route": [{"destination": {"host": "llm"}}]}]}
            ),
        )
        assert chat_during(n, host, lambda: n.cli("delete", "VirtualService", "alias")).status == 200
        wait_for(f"the tokens through {host}", lambda: used(n) == [(120 * i, 0)])


def configure(node, services):
    reloads = len(node.logged("config.reloaded"))
    node.config["external"] = services
    node.write()
    node.signal("HUP")
    wait_for("the reload", lambda: len(node.logged("config.reloaded")) > reloads)
    wait_for("the service", lambda: bool(node.states("llm")) == bool(services))


@pytest.mark.parametrize("host", ["llm", "alias.example"])
def test_a_budget_outlives_its_service_while_a_request_waits_for_its_body(mesh, host):
    n = external(mesh, provider(mesh, like_openai))
    llm = n.config["external"]
    mesh.apply(
        n,
        budget(tokens=2000, match=BY_MODEL),
        manifest(
            "VirtualService",
            "alias",
            {"hosts": ["alias.example"], "http": [{"route": [{"destination": {"host": "llm"}}]}]},
        ),
    )
    assert chat_during(n, host, lambda: configure(n, [])).status == 200
    configure(n, llm)
    wait_for("the tokens", lambda: used(n) == [(120, 0)])


def waits(node):
    return [r["wait"] for r in node.api("GET", "open-requests")["why"] if "wait" in r]


def test_a_reservation_follows_the_body(mesh):
    """A picture reserves nothing. And heads that were admitted together cannot bring their prompts after the budget is gone."""
    app = mesh.app("a")
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}/silent"]}])
    mesh.apply(n, budget(tokens=900_000))
    picture, text = (json.dumps({"max_tokens": 1000, "messages": text * 100_000}).encode() for text in ("QUJD", "abc "))
    with contextlib.ExitStack() as stack:
        first, *clients = [stack.enter_context(n.client()) for _ in range(12)]
        for c in first, *clients:
            c.send(
                http1.head(
                    "POST /v1/messages HTTP/1.1",
                    [("Host", "llm"), ("Content-Type", "multipart/x"), ("Content-Length", len(text))],
                )
            )
        wait_for("the heads", lambda: waits(n).count("prompt_body") == 12)
        for i, (c, body) in enumerate([(first, picture), *((c, text) for c in clients[:9])], 1):
            c.send(body)
            wait_for("the prompt", lambda: len(app.requests) == i)
            assert used(n)[0][0] // 100_000 == i - 1
        clients[9].send(text)
        wait_for("the wait", lambda: "budget" in waits(n))
        assert len(app.requests) == 10


def test_a_prompt_that_the_node_cannot_read_must_fit_too(mesh):
    """Python's servers accept a byte order mark. The node sends such a body at once, before it knows its size."""
    app = mesh.app("a")
    n = mesh.node([service("llm", v1=app)])
    mesh.apply(n, budget(tokens=1_000_000))
    text = codecs.BOM_UTF8 + json.dumps({"messages": "abc " * 100_000}).encode()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(n.client()) for _ in range(11)]
        for c in clients:
            c.send(
                http1.head("POST /silent/v1/messages HTTP/1.1", [("Host", "llm"), *JSON, ("Content-Length", len(text))])
                + text[:4]
            )
        wait_for("the heads", lambda: len(app.requests) == 11)
        for i, c in enumerate(clients[:9], 1):
            c.send(text[4:])
            wait_for("the reservation", lambda: used(n)[0][0] // 100_000 == 1 + i)
        refused = clients[9].send(text[4:]).response()
        assert (refused.status, refused.get("retry-after")) == (429, "5") and b"reserved the rest" in refused.body


def test_an_attempt_that_was_given_up_is_an_estimate_everywhere(mesh):
    slow, good, log = mesh.app("slow"), provider(mesh, like_openai), mesh.folder / "access.log"
    n = mesh.node(
        external=[
            {
                "name": "llm",
                "first_token": "100ms",
                "targets": [f"http://{slow.address}/silent", f"http://{good.address}"],
            }
        ],
        access_log={"file": str(log), "format": "json"},
    )
    mesh.apply(n, budget(tokens=10**6))
    body = b'{"model":"m","stream":true,"messages":"%b"}' % (b"a " * 179)
    assert n.ask("POST", "/v1/chat/completions", host="llm", fields=JSON, body=body).body == TEXT + DONE
    wait_for("both attempts", lambda: used(n) == [(99 + 120, 99)])
    assert n.counter("gossamer_llm_estimated_tokens_total") == 99
    wait_for(
        "the log",
        lambda: log.exists() and '"input_tokens":199,"output_tokens":20,"usage":"estimated"' in log.read_text(),
    )


# ---- sockets ----


def masked(data, mask):
    return bytes(byte ^ mask[i % 4] for i, byte in enumerate(data)) if mask else data


def frame(document, is_masked=False):
    data = json.dumps(document).encode().ljust(126)
    mask = b"\1\2\3\4" * is_masked
    return bytes([0x81, 126 | 0x80 * is_masked]) + len(data).to_bytes(2, "big") + mask + masked(data, mask)


def read_frame(stream):
    """A document, or the status of a Close frame."""
    kind, size = stream.take(2)
    length = int.from_bytes(stream.take(2), "big") if size & 127 == 126 else size & 127
    mask = stream.take(4) if size & 0x80 else b""
    data = masked(stream.take(length), mask)
    return int.from_bytes(data, "big") if kind == 0x88 else json.loads(data)


CREATED = {"type": "response.created", "response": {"model": "m"}}
COMPLETED = {"type": "response.completed", "response": {"usage": {"input_tokens": 100, "output_tokens": 20}}}


@contextlib.contextmanager
def model_socket(node, path="/v1/responses", host="llm"):
    with node.client() as c:
        fields = [
            ("Host", host),
            ("Connection", "Upgrade"),
            ("Upgrade", "websocket"),
            ("Sec-WebSocket-Extensions", "permessage-deflate"),
        ]
        assert c.send(http1.head(f"GET {path} HTTP/1.1", fields)).line().startswith(b"HTTP/1.1 101") and c.fields()
        yield c


def echoing_model(mesh):
    """Each message lists the events with which the model responds."""

    def serve(stream, m, _):
        assert not m.get("sec-websocket-extensions")
        app.socket = stream.sock
        stream.sock.sendall(http1.head("HTTP/1.1 101 S", [("Connection", "Upgrade"), ("Upgrade", "websocket")]))
        while stream.buffer or stream.more():
            app.calls.append(read_frame(stream))
            stream.sock.sendall(b"".join(map(frame, app.calls[-1] if isinstance(app.calls[-1], list) else [])))
        return False

    app = mesh.app("model")
    app.calls, app._do_v1 = [], serve
    return app


def turn(c, *events):
    c.send(frame(events, is_masked=True))
    return [read_frame(c) for _ in events]


def is_ended_by_budget(c):
    error = read_frame(c)
    return (
        error["status"] == 400
        and "budget used up: RateLimit default/llm each" in error["error"]["message"]
        and read_frame(c) == 1008
        and not c.until_closed()
    )


@pytest.mark.parametrize("is_in_mesh", [False, True])
def test_a_budget_ends_a_socket_between_two_responses(mesh, is_in_mesh):
    """The budget is applied while the socket is open."""
    app = echoing_model(mesh)
    if is_in_mesh:
        mesh.node([service("llm", v1=app)])
    n = mesh.node() if is_in_mesh else external(mesh, app)
    if is_in_mesh:
        mesh.wait_endpoints("llm", {app.address: "healthy"})
    with model_socket(n) as c:
        turn(c, CREATED, COMPLETED)
        mesh.apply(n, budget(tokens=200))
        for _ in range(2):
            assert turn(c, CREATED, COMPLETED) == [CREATED, COMPLETED]
        assert is_ended_by_budget(c.send(frame([CREATED], is_masked=True)))
    with model_socket(n) as c:
        assert is_ended_by_budget(c.send(frame([CREATED], is_masked=True)))
    assert (len(app.calls), used(n), n.counter("gossamer_llm_tokens_total", model="m")) == (3, [(240, 0)], 360)
    wait_for("why", lambda: "budget used up" in n.cli("why")[0])


@pytest.mark.parametrize("has_budget", [False, True])
def test_a_socket_cannot_outlive_the_service_that_has_its_budget(mesh, has_budget):
    n = external(mesh, echoing_model(mesh))
    if has_budget:
        mesh.apply(n, budget(tokens=2000))
    with model_socket(n) as c:
        configure(n, [])
        reply = read_frame(c.send(frame([CREATED], is_masked=True)))
        assert "was removed" in reply["error"]["message"] if has_budget else reply == CREATED


def test_a_domain_that_is_routed_elsewhere_keeps_its_budget_and_is_checked(mesh):
    """Unlike other services, the domain of a ServiceEntry has no name of the form NAME.NAMESPACE."""
    n, limit = external(mesh, echoing_model(mesh)), budget(tokens=100)
    limit["spec"]["host"] = host = "api.example.com"
    mesh.apply(n, entry(host, mesh.app("unused")), limit, routes(host, {"route": [{"destination": {"host": "llm"}}]}))
    with model_socket(n, host=host) as c:
        assert turn(c, CREATED, COMPLETED) == [CREATED, COMPLETED]
        assert is_ended_by_budget(c.send(frame([CREATED], is_masked=True)))
    configure(n, [])
    assert "all requests to api.example.com fail" in str(n.api("GET", "check"))


@pytest.mark.parametrize("change", ["hidden before", "hidden later", "left to a wildcard"])
def test_a_socket_ends_if_its_host_means_something_else(mesh, change):
    """The host ai.shop has a budget. The caller's namespace hides it behind a ServiceEntry, or its route is deleted."""

    def to_llm(name, host):
        return manifest(
            "VirtualService",
            name,
            {"hosts": [host], "http": [{"route": [{"destination": {"host": "llm.default"}}]}]},
            "shop",
        )

    n, hiding = external(mesh, echoing_model(mesh)), entry("ai.shop", mesh.app("unused"), exportTo=["."])
    mesh.apply(
        n,
        manifest("RateLimit", "ai", budget(tokens=1000)["spec"] | {"host": "ai"}, "shop"),
        to_llm("ai", "ai"),
        to_llm("all", "*.shop"),
    )
    if change == "hidden before":
        mesh.apply(n, hiding)
    with model_socket(n, host="ai.shop.svc") as c:
        if change != "hidden before":
            assert turn(c, CREATED, COMPLETED) == [CREATED, COMPLETED]
        if change == "hidden later":
            mesh.apply(n, hiding)
        if change == "left to a wildcard":
            n.cli("delete", "VirtualService", "ai", "-n", "shop")
        assert "connect again" in str(turn(c, CREATED))


ERROR, DELTA = {"type": "error"}, {"delta": "a"}


def tokens_of(*events):
    return len(json.dumps(events).ljust(126)) // 4


@pytest.mark.parametrize("path", ["/v1/responses", "/v1/realtime?model=m"])
def test_a_caller_that_leaves_a_socket_pays_an_estimate(mesh, path):
    """Also if it has provoked an error before. But what the model only repeats between responses is free."""
    n = external(mesh, echoing_model(mesh))
    mesh.apply(n, budget(tokens=10**4))
    with model_socket(n, path) as c:
        turn(c, CREATED, COMPLETED)
        turn(c, DELTA if "realtime" in path else ERROR)
    wait_for("the count", lambda: used(n) == [(120, 0)])
    with model_socket(n, path) as c:
        turn(c, CREATED, COMPLETED)
        turn(c, *(events := [CREATED, {**ERROR, "prompt": "a " * 4000}, DELTA, DELTA]))
    estimate = 120 + tokens_of(*events) + 2
    wait_for("the estimate", lambda: used(n) == [(240 + estimate, estimate)])


def test_the_messages_of_a_socket_leave_no_memory_behind(mesh):
    """Each message of another tier once left its model's name in the node, for as long as the socket was open."""
    if re.search(rb"__[at]san_init", pathlib.Path(BIN).read_bytes()):
        pytest.skip("a sanitizer keeps memory that was freed")
    app = echoing_model(mesh)
    n = external(mesh, app)
    mesh.apply(n, manifest("Pricing", "p", {"models": [{"names": ["m*"], "input": 1, "output": 2}]}))
    billed = {"model": "m" * 90, "service_tier": "flex", "usage": {"input_tokens": 1, "output_tokens": 1}}
    with model_socket(n, "/v1/realtime") as c:
        sizes = []
        for _ in range(4):
            for _ in range(32):
                app.socket.sendall(frame(billed) * 300)
                assert [read_frame(c) for _ in range(300)][-1] == billed
                n.api("GET", "run?id=" + "1" * 32)  # then no row waits for the journal
            sizes.append(n.counter("process_resident_memory_bytes"))
    assert sizes[-1] - sizes[0] < 1 << 20  # the names alone would take 3 MB
    wait_for("the calls of that tier", lambda: n.json("cost", "--since", "2d")["tiers"])


def test_a_socket_that_is_never_idle_is_stopped(mesh):
    """One response stays open, and the budget is applied meanwhile. That response is finished and counted."""
    n = external(mesh, app := echoing_model(mesh))
    with model_socket(n, "/v1/realtime") as c:
        turn(c, CREATED, ERROR)
        mesh.apply(n, budget(requests=3))
        for _ in range(2):
            turn(c, CREATED, COMPLETED)
        c.send(frame([CREATED, COMPLETED], is_masked=True))
        wait_for("the refusal", lambda: n.api("GET", "limits")["limits"][0]["refused"] == 1)
        app.socket.sendall(frame(COMPLETED))
        assert read_frame(c) == COMPLETED and read_frame(c)["type"] == "error"
    assert len(app.calls) == 3
    wait_for("all three", lambda: used(n) == [(3, 0)])


def test_messages_in_flight_count_for_a_socket(mesh):
    """Until the model reacts, although nothing is spent. Audio and history ask for no response."""
    n = external(mesh, app := echoing_model(mesh))
    mesh.apply(n, budget(tokens=5 * 16384))
    with model_socket(n, "/v1/realtime") as c:
        for _ in range(9):
            turn(c, {"type": "input_audio_buffer.committed"})
        wait_for("an idle socket", lambda: used(n) == [(0, 0)])
        app.calls.clear()
        c.send(
            b"".join(
                frame({"type": kind}, is_masked=True) * 10
                for kind in ("input_audio_buffer.append", "conversation.item.create")
            )
            + frame({"type": "response.create"}, is_masked=True) * 4
        )
        wait_for("those messages", lambda: len(app.calls) == 24)
        c.send(frame({"type": "response.create"}, is_masked=True) * 9)
        assert read_frame(c)["status"] == 503
    assert len(app.calls) <= 25
