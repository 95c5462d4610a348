"""Each API of proxy/agents/read/apis.def works alike at a target and at an instance."""

import contextlib
import json
import re
import socket
import threading
from pathlib import Path

import pytest

from api_samples import INTERACTION, SAMPLES
from lib.collector import Collector
from lib.gossamer import manifest
from lib.http1 import request
from lib.wait import DEADLINE_S, wait_for
from test_cost import budgets, pricing
from test_providers import JSON, response
from test_targets import chat, error, llm, policy

TABLE = (Path(__file__).parents[2] / "proxy/agents/read/apis.def").read_text()
APIS = re.findall(r"^API\((\w+)", TABLE, re.M)


def server(mesh, name="provider"):
    """It sends app.reply on any path."""

    def respond(stream, m):
        stream.body(m)
        stream.sock.sendall(app.reply)

    app = mesh.app(name)
    app._respond, app.reply, app.url = respond, response({}), f"http://{app.address}"
    return app


def with_instances(mesh, models, **more):
    n = mesh.node(**more)
    for app, names in models.items():
        n.cli("register", "llm", app.address, "--models", names)
    mesh.wait_endpoints("llm", {app.address: "healthy" for app in models})
    return n


def post(node, path, body, *fields):
    return node.ask("POST", path, host="llm", fields=[*JSON, *fields], body=json.dumps(body).encode())


def streamed(events, lines=False):
    kind, form = ("application/x-ndjson", "%s\n") if lines else ("text/event-stream", "data: %s\n\n")
    return (f"HTTP/1.1 200 S\r\nContent-Type: {kind}\r\n\r\n" + "".join(form % json.dumps(e) for e in events)).encode()


def spent(node, by="model"):
    return {
        r[by]: (r["input_tokens"], r["output_tokens"]) for r in node.json("cost", "--since", "2d", "--by", by)["cost"]
    }


@pytest.mark.parametrize("place", ["target", "instance"])
@pytest.mark.parametrize("api", APIS)
def test_the_sample(mesh, api, place):
    def call(reply):
        app.reply = reply
        return post(n, sample["path"], sample["request"])

    assert api in SAMPLES, "add a sample to api_samples.py"
    sample, app, collector = SAMPLES[api], server(mesh), Collector()
    events, lines = sample.get("stream"), sample.get("lines")
    tracing = {"endpoint": f"http://{collector.address}", "sample": "100%"}
    n = (
        mesh.node(external=[{"name": "llm", "targets": [{"url": app.url, "serves": ["m"]}]}], tracing=tracing)
        if place == "target"
        else with_instances(mesh, {app: "m", server(mesh, "other"): "other"}, tracing=tracing)
    )
    assert call(response(sample["response"])).status == 200
    wait_for("the tokens of the response", lambda: spent(n) == {"m": (100, 20)})
    if events:
        call(streamed(events, lines))
        wait_for("the tokens of the stream", lambda: spent(n) == {"m": (200, 40)})
        call(streamed([*events[:-1], {"error": "crashed"}], lines))
        call(streamed(events[:-1], lines))
        wait_for("the failures", lambda: n.stat("llm") == {"200": 4, "UE": 1, "UC": 1})

    mesh.apply(n, budgets({"name": "all", "tokens": 120}))
    assert call(response(sample["response"])).status == 200
    wait_for("the charge", lambda: n.api("GET", "limits")["limits"][0]["used"] == 120)
    refusal = call(b"")
    assert json.loads(refusal.body) == sample["error"] and b"budget used up" in refusal.body
    n.stop()  # it sends its spans
    wait_for(
        "the span",
        lambda: (
            sample["span"]
            in [
                (s.attributes.get("gen_ai.provider.name"), s.attributes.get("gen_ai.operation.name"))
                for s in list(collector.spans)
            ]
        ),
    )


@pytest.mark.parametrize("status", [200, 400])
@pytest.mark.parametrize("key", re.findall(r'^ERROR_KEY\("(.+?)"', TABLE, re.M))
def test_an_error_under_each_key_fails_over(mesh, key, status):
    first, second = server(mesh, "first"), server(mesh, "second")
    first.reply = response({key: {"code": "insufficient_quota", "message": "x" * 2000}}).replace(
        b" 200 ", b" %d " % status, 1
    )
    assert chat(llm(mesh, first.url, second.url)).body == b"{}" and len(first.requests) == 1


@pytest.mark.parametrize("place", ["target", "instance"])
def test_a_follow_up_finds_its_interaction(mesh, place):
    other, home = server(mesh, "other"), server(mesh, "home")
    other.reply, home.reply = error(404, "Requested entity was not found."), streamed([{"interaction": INTERACTION}])
    n = llm(mesh, other.url, home.url) if place == "target" else with_instances(mesh, {other: "m", home: "m"})
    for _ in range(8):
        assert n.ask("GET", "/v1/interactions/v1_a?stream=true", "llm").status == 200
        assert (
            post(n, "/v1/interactions", {"model": "m", "input": "a", "previous_interaction_id": "v1_a"}).status == 200
        )
    wait_for("only the calls", lambda: spent(n) == {"m": (800, 160)})


def test_all_spellings_are_one_model(mesh):
    app = server(mesh)
    app.reply = response({"usage": {"prompt_tokens": 100, "completion_tokens": 20}})
    n = llm(mesh, {"url": app.url, "serves": ["big", "small"]})
    mesh.apply(
        n,
        policy("DENY", "llm", values=["big"]),
        pricing({"names": ["small:latest"], "input": 1000, "output": 0}),
        budgets(
            {
                "name": "each",
                "tokens": 240,
                "per": {"header": "x-gateway-model-name"},
                "match": [{"headers": {"x-gateway-model-name": {"exact": "Small:latest"}}}],
            }
        ),
    )
    assert [chat(n, model).status for model in ("big:latest", "SMALL", "small:latest", "small")] == [403, 200, 200, 429]
    wait_for("one row", lambda: spent(n) == {"small": (200, 40)})
    assert n.json("cost", "--since", "2d", "--model", "Small:latest")["total"]["cost"] == 0.2


def test_an_ignored_part_of_a_name_allows_no_model(mesh):
    n = llm(mesh, server(mesh).url)
    mesh.apply(n, policy("ALLOW", "llm", values=["li*"]))
    assert [chat(n, model).status for model in ("little", "library/big", "li/://registry.ollama.ai/library/big")] == [
        200,
        403,
        403,
    ]


@pytest.mark.parametrize(
    "signs", [({"serves": ["other-*"]}, {"serves": ["claude-*"]}), ({"name": "openai"}, {"name": "anthropic"})]
)
def test_a_vendor_gets_only_its_api(mesh, signs):
    openai, anthropic, fallback = (server(mesh, name) for name in "abc")
    n = llm(
        mesh,
        {"url": openai.url, **signs[0]},
        {"url": anthropic.url, **signs[1]},
        {"url": fallback.url, "serves": ["claude-*"]},
    )
    fields = ("anthropic-version", "1"), ("x-session-id", "7")
    assert post(n, "/v1/files", {}, *fields).status == n.ask("GET", "/v1/files/1", "llm", fields=fields).status == 200
    for path in "/upload/v1beta/files", "/v1beta/openai/files", "/v1/files?key=1":
        assert b"no target speaks the API" in post(n, path, {}).body
    anthropic.reply = error(503, "busy")
    assert post(n, "/v1/messages", {"model": "claude-1"}, *fields).status == 200
    assert [[r.get("x-session-id") for r in app.requests] for app in (openai, anthropic, fallback)] == [
        [],
        ["7" if "name" in signs[1] else None] * 3,  # a vendor that is only guessed gets no session
        [None],
    ]
    assert post(n, "/v1/files", {}).status == 200 and len(openai.requests) == 1


def test_a_stream_needs_an_end_once_its_endpoint_has_sent_one(mesh):
    app, fallback = server(mesh), server(mesh, "fallback")
    n = llm(mesh, app.url, fallback.url)
    for end in [b"", b"[DONE]", b'{"type":"response.completed"}', b'{"choices":[{"finish_reason":"stop"}]}'] + [
        b'{"finish_reason":""}'
    ] * 8:
        app.reply = streamed([{"model": "m", "choices": [{"delta": {"content": "[DONE]"}}]}]) + b"data: %b\n\n" % end
        chat(n)
    wait_for("the failures", lambda: n.stat("llm") == {"200": 12, "UC": 8})
    assert fallback.requests == []


def test_the_user_in_the_body_stands_in_for_baggage(mesh):
    def call(*fields, **members):
        return post(n, "/v1/messages", {"model": "m", "messages": [{"user": "x" * 100000}], **members}, *fields).status

    app = server(mesh)
    app.reply = response(SAMPLES["ANTHROPIC"]["response"])
    n = llm(mesh, app.url)
    call(user="zoe")
    mesh.apply(n, budgets({"name": "user", "tokens": 100, "per": {"baggage": "user.id"}}))
    assert [
        call(user="ann", safety_identifier=None),
        call(metadata={"a": 1, "user_id": "ann"}),
        call(("baggage", "user.id=ann")),
    ] == [200, 429, 429]
    assert [call(("baggage", "user.id=bob"), user="ann"), call(user="ann", safety_identifier="cat")] == [200, 200]
    assert [call(metadata={"user_id": text}) for text in ("user_1_account__session_2", '{"session_id":"3"}')] == [
        200,
        429,
    ]
    assert call(metadata="dan") == call(metadata=["dan"]) == 429
    wait_for("the users", lambda: spent(n, "user") == dict.fromkeys(["zoe", "ann", "bob", "cat", ""], (100, 20)))


@pytest.mark.parametrize("place", ["target", "instance"])
def test_an_unknown_path_is_reported(mesh, place):
    app = server(mesh)
    n = llm(mesh, app.url) if place == "target" else with_instances(mesh, {app: "m"})
    if place == "target":
        post(n, "/v1/charges", {})  # nothing shows yet that this is a provider
    app.reply = response(SAMPLES["OPENAI"]["response"])
    chat(n)
    for i, app.reply in enumerate(
        (error(404, "no"), response({}), response({"model": "m", "usage": {"total_tokens": 9, "dear": 8}}))
    ):
        post(n, f"/v2/things/id{i}:think?key=secret", {})
    wait_for(
        "the calls",
        lambda: n.json("cost", "--since", "2d")["unknown"] == [{"request": "POST /v2/things/*:think", "calls": 2}],
    )
    assert (
        spent(n) == {"m": (100, 20)}
        and "usage is unknown: POST /v2/things/*:think (2)" in n.cli("cost", "--since", "2d")[1]
    )
    assert "may lack them: POST /v2/things/*:think" in str(n.api("GET", "check"))
    app.reply = response({"model": "m", "usage": {"prompt_tokens": 50, "total_tokens": 50}})
    post(n, "/embed/Secret/ann@example.org", {})
    wait_for(
        "the path",
        lambda: "POST /embed/*/*" in {r["request"] for r in n.json("cost", "--since", "2d")["unknown"]},
    )
    assert spent(n)["m"] == (150, 20)
    app.reply = response({"model": "m", "usage": {"input_tokens": 0, "cache_read_input_tokens": 7, "output_tokens": 1}})
    post(n, "/cached", {})
    wait_for("a prompt that came from the cache alone", lambda: spent(n)["m"] == (157, 21))


def test_a_target_that_is_named_after_a_model_gets_every_api(mesh):
    own, vendor = server(mesh, "own"), server(mesh, "vendor")
    post(
        llm(mesh, {"url": own.url, "name": "gpt-oss"}, {"url": vendor.url, "name": "anthropic"}),
        "/v1/messages",
        {"model": "m"},
    )
    assert (len(own.requests), len(vendor.requests)) == (1, 0)


def test_the_user_in_the_body_replaces_no_header_and_opens_no_rate(mesh):
    app = server(mesh)
    app.reply = response(SAMPLES["ANTHROPIC"]["response"])
    n = llm(mesh, app.url)
    mesh.apply(
        n,
        budgets(
            {"name": "model", "tokens": 9000, "per": {"header": "x-gateway-model-name"}},
            {"name": "user", "tokens": 9000, "per": {"header": "x-user"}},
        ),
        manifest(
            "RateLimit",
            "rate",
            {"host": "llm", "limits": [{"requests": 1, "period": "1h", "per": {"baggage": "user.id"}}]},
        ),
    )
    assert [
        post(n, "/v1/messages", {"model": "m", "user": user}, ("x-user", "ann")).status for user in ("bob", "cat")
    ] == [200, 429]
    wait_for("the user", lambda: spent(n, "user") == {"ann": (100, 20)})


def test_a_model_server_can_be_asked_whether_it_runs_when_the_budget_is_used_up(mesh):
    """Ollama's command begins with a HEAD, and a refusal of that has no body that could name the budget."""
    app = server(mesh)
    app.reply = response({"prompt_eval_count": 9, "eval_count": 9})
    n = with_instances(mesh, {app: "m"})
    mesh.apply(n, budgets({"name": "all", "tokens": 10}))
    wait_for("the budget to be used up", lambda: post(n, "/api/chat", {"model": "m"}).status == 429)
    app.reply = b"HTTP/1.1 200 OK\r\n\r\n"
    assert n.ask("HEAD", "/", host="llm").status == 200


def test_a_mistyped_model_takes_no_key_to_the_target_for_all_others(mesh):
    own, rest = server(mesh, "own"), server(mesh, "rest")
    n = llm(mesh, {"url": own.url, "serves": ["llama-*"]}, {"url": rest.url, "serves": ["*"]})
    post(n, "/v1/messages", {"model": "lama-3"}, ("Authorization", "k"))
    assert [r.get("authorization") for r in rest.requests] == [None]


def test_other_budgets_do_not_change_what_the_user_in_the_body_counts_for(mesh):
    app = server(mesh)
    app.reply = response(SAMPLES["ANTHROPIC"]["response"])
    n = llm(mesh, app.url)
    mesh.apply(
        n,
        budgets(
            {"name": "model", "tokens": 9000, "per": {"header": "x-gateway-model-name"}},
            {"name": "user", "tokens": 9000, "per": {"baggage": "user.id"}},
        ),
        manifest(
            "RateLimit",
            "rate",
            {"host": "llm", "limits": [{"requests": 1, "period": "1h", "per": {"baggage": "user.id"}}]},
        ),
    )
    assert [post(n, "/v1/messages", {"model": "m", "user": user}).status for user in ("bob", "cat")] == [200, 429]
    wait_for("the user", lambda: spent(n, "user") == {"bob": (100, 20)})


def test_a_body_without_a_model_names_no_user(mesh):
    """An application's own "user" may be anything, such as a login name that must not reach the logs."""
    n = llm(mesh, server(mesh).url)
    mesh.apply(n, budgets({"name": "user", "requests": 1, "per": {"baggage": "user.id"}}))
    assert [post(n, "/v1/messages", {"user": user}).status for user in ("bob", "cat")] == [200, 429]


def test_a_caller_cannot_make_an_error_show_the_key(mesh):
    """Not by compression, not by padding, and not if the error breaks off."""

    def respond(stream, m):
        body = stream.body(m).body + key
        encodings.add(m.get("Accept-Encoding"))
        stream.sock.sendall(
            b"HTTP/1.1 400 S\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s"
            % (len(body), body[:-1] if m.get("X-Cut") else body)
        )
        stream.sock.shutdown(socket.SHUT_WR)

    app, key, encodings, headers = server(mesh), b"0123456789abcdef", set(), mesh.folder / "headers"
    app._respond = respond
    headers.touch(0o600)
    headers.write_bytes(b"X-Functions-Key: " + key)
    n = llm(mesh, {"url": app.url, "headers_file": str(headers)})
    for size in 10, 128 * 1024 - 8, 400000:
        assert (
            n.ask("POST", "/other", host="llm", fields=[("Accept-Encoding", "gzip")], body=b"x" * size).body[size:]
            == b"*" * 16
        )
    assert "gzip" not in encodings
    with n.client() as client, contextlib.suppress(ConnectionResetError):
        client.send(request("POST", "/other", "llm", fields=[("X-Cut", "1")], body=b"x" * 100))
        while part := client.sock.recv(1000):
            assert key[:8] not in part


def test_a_slow_error_shows_no_key(mesh):
    def respond(stream, m):
        stream.body(m)
        stream.sock.sendall(b"HTTP/1.1 400 S\r\nContent-Length: 20\r\n\r\nbad 01234567")
        has_head.wait(DEADLINE_S)
        stream.sock.sendall(b"89abcdef")

    app, has_head, headers = server(mesh), threading.Event(), mesh.folder / "headers"
    app._respond = respond
    headers.touch(0o600)
    headers.write_text("X-Api-Key: 0123456789abcdef\n")
    with llm(mesh, {"url": app.url, "headers_file": str(headers)}).client() as client:
        client.send(request("POST", "/v1/messages", "llm", fields=JSON, body=b'{"model":"m"}')).response_head()
        has_head.set()
        assert client.take(20) == b"bad " + b"*" * 16
