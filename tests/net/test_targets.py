"""One URL for all models: which target gets a call, with which key, and who may use which model."""

import json
import socket
import threading

import pytest
from concurrent.futures import ThreadPoolExecutor

from lib import http1
from lib.gossamer import cli, manifest, service
from lib.wait import wait_for
from test_providers import JSON, response


def server(mesh, name, serve=None):
    """It lists the models NAME-1 and NAME-2. app.seen has its requests. serve(request) may return another response."""

    def do(stream, m, _):
        app.seen.append(stream.body(m))
        models = {"object": "list", "data": [{"id": f"{name}-{i}"} for i in (1, 2)]}
        usual = {"model": name, "usage": {"prompt_tokens": 100, "completion_tokens": 20}}
        if b"nameless" in m.body:
            del usual["model"]
        whole = (serve and serve(m)) or response(models if m.method == "GET" else usual)
        stream.sock.sendall(whole[: whole.index(b"\r\n\r\n") + 4] if m.method == "HEAD" else whole)
        return False

    app = mesh.app(name)
    app.seen, app._do_v1, app.url = [], do, f"http://{app.address}"
    return app


def error(status, message):
    body = json.dumps({"error": {"type": "invalid_request_error", "message": message}}).encode()
    return http1.head(f"HTTP/1.1 {status} S", [*JSON, ("Content-Length", len(body)), ("Connection", "close")]) + body


def llm(mesh, *targets, services=()):
    return mesh.node(services, external=[{"name": "llm", "targets": list(targets)}])


def chat(node, model="m", *fields, host="llm", query="", **more):
    return node.ask(
        "POST",
        "/v1/chat/completions" + query,
        host=host,
        fields=[*JSON, *fields],
        body=json.dumps({**more, "model": model}).encode(),
    )


def who(node, model="m", **more):
    r = chat(node, model, **more)
    return json.loads(r.body)["model"] if r.status == 200 else r.status


def key_file(mesh, text):
    file = mesh.folder / "headers"
    file.touch(0o600)
    file.write_text(text)
    return str(file)


def test_the_key_of_the_node_replaces_that_of_the_caller(mesh):
    app = server(mesh, "paid")
    n = llm(mesh, {"url": app.url, "headers_file": key_file(mesh, "x-api-key: first\n")})
    chat(
        n,
        "m",
        ("Authorization", "Bearer none"),
        ("X-Goog-Api-Key", "none"),
        ("Helicone-Auth", "other"),
        query="?%6bey=none&a=b",
    )
    assert "none" not in str(app.seen[0].fields) and app.seen[0].target.endswith("completions?a=b")
    assert (app.seen[0].get("x-api-key"), app.seen[0].get("helicone-auth")) == ("first", "other")

    key_file(mesh, "")
    wait_for("the warning", lambda: n.logged("headers_file.ignored"))
    assert chat(n).status == 200 and app.seen[-1].get("x-api-key") == "first"
    key_file(mesh, "x-api-key: second\n")
    wait_for("the new key", lambda: chat(n) and app.seen[-1].get("x-api-key") == "second", 0.05)


def test_an_error_of_one_caller_ejects_nothing_on_any_path(mesh):
    first = server(
        mesh,
        "first",
        lambda m: "chat" not in m.target and error(401, "You have insufficient permissions for this operation."),
    )
    n = llm(
        mesh,
        {"url": first.url, "headers_file": key_file(mesh, "authorization: Bearer k\n")},
        server(mesh, "second").url,
    )
    for method, fields in (("GET", []), ("HEAD", []), ("GET", [("Connection", "upgrade"), ("Upgrade", "websocket")])):
        assert [n.ask(method, "/v1/files", host="llm", fields=fields).status for _ in range(6)] == [401] * 6
    assert who(n) == "first"


def test_a_service_must_not_take_the_name_of_its_provider(mesh):
    n = mesh.node(start=False, external=[{"name": "api.openai.com", "targets": ["https://api.openai.com"]}])
    assert "programs that call https://api.openai.com" in cli("run", "-c", str(n.file), code=1)[1]


def listed(node, host="llm"):
    return [model["id"] for model in json.loads(node.ask("GET", "/v1/models", host=host).body)["data"]]


def test_a_target_gets_only_the_models_that_it_serves(mesh):
    public, private = (
        server(mesh, "public"),
        server(mesh, "private", lambda m: b"broken" in m.body and error(503, "busy")),
    )
    n = llm(
        mesh,
        {"url": public.url, "serves": ["public-1", "gpt-*"]},
        {"url": private.url, "serves": ["private-*", "alias"], "models": {"alias": "private-1"}},
    )
    assert who(n, "private-1", padding="x" * 300000) == "private"
    assert [who(n, "private-2", state="broken") for _ in range(8)] == [503] * 8  # also once it is ejected
    assert b"no target serves the model other" in chat(n, "other").body
    assert (
        b"not plain JSON"
        in n.ask("POST", "/v1/x", host="llm", fields=JSON, body=b'{"model":"gpt-5","model":"private-1"}').body
    )
    assert (
        n.ask("GET", "/v1/responses", host="llm", fields=[("Connection", "upgrade"), ("Upgrade", "websocket")]).status
        == 426
    )
    assert (
        n.ask(
            "POST", "/v1/messages/count_tokens", host="llm", fields=[*JSON, ("Content-Encoding", "gzip")], body=b"x"
        ).status
        == 404
    )
    assert public.seen == [] and who(n, "gpt-5") == "public"
    assert listed(n) == ["public-1", "private-1", "private-2", "alias"]
    private.stop()
    assert listed(n) == ["public-1"] and n.counter("gossamer_llm_lists_missed_total") == 1


def test_a_target_can_be_a_service_of_the_mesh(mesh):
    own, paid = server(mesh, "own", lambda m: b"broken" in m.body and error(503, "busy")), server(mesh, "paid")
    mesh.node([service("model", v1=own)])
    n = llm(
        mesh, "http://missing.default.mesh", "http://model", paid.url, services=[service("agent", v1=mesh.app("agent"))]
    )
    assert (
        who(n, padding="x" * 3000000) == "own"
        and "/sa/agent" in own.seen[0].get("x-forwarded-client-cert").split("URI=")[1]
    )
    assert [who(n, state="broken") for _ in range(8)] == ["paid"] * 8
    n.ask(
        "POST", "/v1/images/generations", host="llm", fields=[*JSON, ("baggage", "user.id=ann")], body=b'{"nameless":1}'
    )
    assert own.seen[-1].get("baggage") == "user.id=ann"
    wait_for(
        "each call, once",
        lambda: (
            {r["service"]: r["calls"] for r in n.json("cost", "--since", "2d", "--by", "service")["cost"]}
            == {"default/model": 2, "default/llm": 8}
        ),
    )
    assert listed(n) == ["own-1", "own-2", "paid-1", "paid-2"]
    mesh.apply(
        n, manifest("AuthorizationPolicy", "none", {"targetRefs": [{"kind": "Service", "group": "", "name": "model"}]})
    )
    assert who(n) == 403


def test_a_post_leaves_a_service_of_the_mesh_only_if_no_instance_has_read_it(mesh):
    own, other = mesh.app("own"), mesh.app("other")
    n = llm(mesh, "http://pay", f"http://{other.address}", services=[service("pay", v1=own)])
    own.status = 500
    assert n.ask("POST", "/charges", host="llm", body=b"{}").status == 500 and other.requests == []
    own.stop()
    assert n.ask("POST", "/charges", host="llm", body=b"{}").body == b"other"


def test_files_are_listed_while_the_own_model_fails(mesh):
    own = server(mesh, "own", lambda m: error(503, "loading"))
    paid = server(mesh, "paid", lambda m: http1.head("HTTP/1.1 200 S", [("Content-Length", 0)]))
    mesh.node([service("model", v1=own)])
    n = llm(mesh, {"url": "http://model", "serves": ["llama-*"]}, {"url": paid.url, "serves": ["gpt-*"]})
    assert n.ask("GET", "/v1/files", host="llm").status == 200
    own.stop()
    assert n.ask("GET", "/v1/batches", host="llm").status == 200


def policy(action, host, **values):
    return manifest(
        "AuthorizationPolicy",
        action.lower(),
        {
            "targetRefs": [{"kind": "Service", "group": "", "name": host}],
            "action": action,
            "rules": [{"when": [{"key": "request.headers[x-gateway-model-name]", **values}]}],
        },
    )


@pytest.mark.parametrize("action, key", [("ALLOW", "values"), ("DENY", "notValues")])
def test_an_allowed_model_opens_no_unknown_path(mesh, action, key):
    n = mesh.node([service("model", v1=server(mesh, "own"))])

    def is_allowed(path, method="POST"):
        fields = [("Content-Type", "application/json")]
        return n.ask(method, path, host="model", fields=fields, body=b'{"model": "own-1"}').status != 403

    rule = policy(action, "model", **{key: ["own-1"]})
    mesh.apply(n, rule)
    assert is_allowed("/v1/chat/completions")
    assert not is_allowed("/sleep") and not is_allowed("/v1/embeddings", "PUT")
    rule["spec"]["rules"][0]["to"] = [{"operation": {"paths": ["/sleep"]}}]
    mesh.apply(n, rule)
    assert is_allowed("/sleep")


def test_a_policy_names_models(mesh):
    own, paid = server(mesh, "own"), server(mesh, "paid")
    mesh.node([service("model", v1=own)])
    n = llm(mesh, {"url": paid.url, "serves": ["paid-*", "PAID-*"]}, "http://model")
    mesh.apply(n, policy("DENY", "llm", values=["paid-2"]), policy("ALLOW", "model", values=["own-1"]))
    assert [who(n, model) for model in ("paid-1", "paid-2", "PAID-2", "own-1", "own-2")] == [
        "paid",
        403,
        403,
        "own",
        403,
    ]
    assert b"model paid-2" in chat(n, "paid-2").body
    assert listed(n) == ["paid-1", "own-1"] and listed(n, "model") == ["own-1"]
    assert b"several models" in chat(n, "own-1", ("X-Gateway-Model-Name", "own-2"), host="model").body
    assert chat(n, "own-1", ("Content-Encoding", "gzip"), host="model").status == 403
    assert (
        n.ask("GET", "/v1/responses", host="model", fields=[("Connection", "upgrade"), ("Upgrade", "websocket")]).status
        == 426
    )
    assert (
        "assuming paid-2"
        in n.cli("explain", "-H", "x-gateway-model-name: paid-2", "POST", "http://llm/v1/chat/completions")[0]
    )


def test_a_budget_names_a_model_also_behind_another_host(mesh):
    n = llm(mesh, server(mesh, "paid").url)
    limit = {
        "name": "large",
        "tokens": 100,
        "reset": "monthly",
        "match": [{"headers": {"x-gateway-model-name": {"prefix": "large"}}}],
    }
    mesh.apply(
        n,
        manifest("RateLimit", "llm", {"host": "llm", "scope": "mesh", "limits": [limit]}),
        manifest(
            "VirtualService", "alias", {"hosts": ["alias"], "http": [{"route": [{"destination": {"host": "llm"}}]}]}
        ),
    )
    assert [
        who(n, "small"),
        who(n, "LARGE", host="alias"),
        who(n, "large"),
        who(n, "large", host="alias"),
        who(n, "small"),
    ] == ["paid", "paid", 429, 429, "paid"]


def test_a_rule_that_leads_back_to_the_targets_is_no_loop(mesh):
    paid = server(
        mesh,
        "paid",
        lambda m: m.method == "GET" and http1.head("HTTP/1.1 200 S", [("Content-Length", 0), ("Connection", "close")]),
    )
    n = llm(mesh, "http://a", "http://b", paid.url, services=[service(name, v1=mesh.app(name)) for name in "ab"])
    mesh.apply(
        n,
        manifest(
            "VirtualService", "back", {"hosts": ["a", "b"], "http": [{"route": [{"destination": {"host": "llm"}}]}]}
        ),
    )
    assert n.ask("GET", "/v1/models", host="llm").status == 200 and len(paid.seen) <= 8


def test_a_service_gets_the_rest_of_a_request_after_its_response(mesh):
    def respond_first(stream, m, _):
        stream.sock.sendall(http1.head("HTTP/1.1 200 S", [("Content-Length", 0)]))
        bodies.append(stream.body(m).body)

    bodies, app = [], mesh.app("own")
    app._do_v1 = respond_first
    n = llm(mesh, "http://model", services=[service("model", v1=app)])
    with socket.create_connection(n.outbound) as s:
        s.sendall(http1.head("POST /v1/upload HTTP/1.1", [("Host", "llm"), ("Content-Length", 4)]) + b"ab")
        assert s.recv(1000).startswith(b"HTTP/1.1 200")
        s.sendall(b"cd")
        wait_for("the body", lambda: bodies == [b"abcd"])


def test_no_rule_leads_the_key_of_a_service_elsewhere(mesh):
    own, other = server(mesh, "own"), server(mesh, "other")
    n = llm(
        mesh,
        {"url": "http://model", "headers_file": key_file(mesh, "x-account: 1\n")},
        services=[service("model", v1=own), service("other", v1=other)],
    )
    for rule, status in (
        ({"route": [{"destination": {"host": "other"}}]}, 403),
        ({"route": [{"destination": {"host": "model"}}], "mirror": {"host": "other"}}, 200),
    ):
        mesh.apply(n, manifest("VirtualService", "model", {"hosts": ["model"], "http": [rule]}))
        assert chat(n).status == status
    assert other.seen == [] and n.counter("gossamer_mirror_dropped_total") == 1


def test_an_upload_that_a_service_refuses_is_ended(mesh):
    def refuse(stream, m, _):
        stream.sock.sendall(error(413, "too large"))

    app = mesh.app("own")
    app._do_v1 = refuse
    n = llm(mesh, "http://model", services=[service("model", v1=app)])
    with socket.create_connection(n.outbound) as s:
        s.sendall(http1.head("POST /v1/upload HTTP/1.1", [("Host", "llm"), ("Content-Length", 4)]) + b"ab")
        assert s.recv(1000).startswith(b"HTTP/1.1 413")
        wait_for("its end", lambda: n.counter("gossamer_requests_in_flight") == 0)


def test_a_list_may_fail_after_its_service_has_changed(mesh):
    changed = threading.Event()
    slow = server(mesh, "slow", lambda m: changed.wait() and error(503, "busy"))
    n = llm(mesh, slow.url, server(mesh, "paid").url)
    with ThreadPoolExecutor() as pool:
        models = pool.submit(listed, n)
        wait_for("the request", lambda: slow.seen)
        mesh.apply(
            n,
            manifest(
                "DestinationRule",
                "llm",
                {"host": "llm", "trafficPolicy": {"connectionPool": {"tcp": {"maxConnections": 9}}}},
            ),
        )
        changed.set()
        assert models.result() == ["paid-1", "paid-2"] and len(slow.seen) == 1


def test_a_failover_past_a_service_outlives_its_policy(mesh):
    """Each attempt ends after its snapshot was replaced. ASan reports a use of the first one."""
    gates = threading.Semaphore(0)
    first, own = (server(mesh, name, lambda m: gates.acquire() and error(503, "busy")) for name in ("first", "own"))
    n = llm(mesh, first.url, "http://model", server(mesh, "paid").url, services=[service("model", v1=own)])

    def limit(retries):
        mesh.apply(
            n,
            manifest(
                "DestinationRule",
                "llm",
                {"host": "llm", "trafficPolicy": {"connectionPool": {"http": {"maxRetries": retries}}}},
            ),
        )

    limit(5)
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(who, n)
        for retries, app in enumerate((first, own), 6):
            wait_for("the attempt", lambda: app.seen)
            limit(retries)
            gates.release()
        assert answer.result() == "paid"


def test_counting_tokens_reserves_nothing(mesh):
    done = threading.Event()
    app = server(mesh, "paid", lambda m: "count" in m.target and done.wait() and response({"input_tokens": 5}))
    n = llm(mesh, app.url)
    mesh.apply(
        n,
        manifest(
            "RateLimit",
            "llm",
            {"host": "llm", "scope": "mesh", "limits": [{"name": "all", "tokens": 10, "reset": "monthly"}]},
        ),
    )
    with ThreadPoolExecutor() as pool:
        count = pool.submit(n.ask, "POST", "/v1/messages/count_tokens", host="llm", fields=JSON, body=b'{"model":"m"}')
        wait_for("the request", lambda: app.seen)
        answer = who(n)
        done.set()
    assert (answer, count.result().status) == ("paid", 200)


def test_the_key_for_another_host_reaches_only_that_host(mesh):
    paid = server(mesh, "paid")
    n = llm(
        mesh,
        {"url": "http://model", "serves": ["own"]},
        {"url": paid.url, "name": "anthropic"},
        services=[service("model", v1=server(mesh, "own"))],
    )
    mesh.apply(
        n,
        manifest(
            "VirtualService", "model", {"hosts": ["model"], "http": [{"route": [{"destination": {"host": "llm"}}]}]}
        ),
    )
    for host in "model", "llm":
        n.ask("POST", "/v1/messages", host=host, fields=[*JSON, ("Authorization", "Bearer k")], body=b'{"model":"m"}')
    chat(n, "mistyped", ("Authorization", "Bearer k"))
    assert [m.get("authorization") for m in paid.seen] == [None, "Bearer k", None]
    for host in "model", "llm":
        n.ask("GET", "/v1/models", host=host, fields=[("anthropic-version", "1"), ("x-api-key", host)])
    assert {m.get("x-api-key") for m in paid.seen} == {None, "llm"}


def test_the_first_target_gets_no_key_of_another_vendor(mesh):
    def who_gets_key(host, method, path, *fields, body=None):
        gpt.seen.clear(), claude.seen.clear()
        assert n.ask(method, path, host, [*JSON, *fields, ("Authorization", "Bearer k")], body).status == 200
        return [app.name for app in (gpt, claude) if any(m.get("authorization") for m in app.seen)]

    gpt, claude, version = server(mesh, "gpt"), server(mesh, "claude"), ("anthropic-version", "1")
    vendors = (gpt, "openai"), (claude, "anthropic")
    targets = [{"url": app.url, "name": name, "serves": [app.name + "-*"]} for app, name in vendors]
    n = mesh.node(external=[{"name": "llm", "targets": targets}, {"name": "reversed", "targets": targets[::-1]}])
    assert (
        who_gets_key("llm", "GET", "/v1/models", version)
        == who_gets_key("reversed", "GET", "/v1/models", version)
        == ["claude"]
    )
    assert who_gets_key("llm", "GET", "/v1/models") == ["gpt"]
    assert who_gets_key("reversed", "GET", "/v1/models") == []
    assert who_gets_key("llm", "GET", "/v1/models/gpt-1", version) == []
    assert who_gets_key("llm", "POST", "/v1/messages", version, body=b'{"model":"gpt-1"}') == []


def test_bytes_after_an_early_response_reach_no_other_call(mesh):
    def respond_first(stream, m, _):
        app._do_v1 = usual
        stream.sock.sendall(
            http1.head("HTTP/1.1 200 S", [*JSON, ("Transfer-Encoding", "chunked")])
            + b"0\r\n\r\n"
            + response({"model": "extra"})
        )
        answered.wait()

    app, answered = server(mesh, "own"), threading.Event()
    usual, app._do_v1 = app._do_v1, respond_first
    n = llm(mesh, app.url, server(mesh, "other").url)
    try:
        assert chat(n, padding="x" * 4_100_000).status == 200
        assert who(n) == "own"
    finally:
        answered.set()


def test_the_lists_of_an_ordinary_api_are_not_joined(mesh):
    first, second = (server(mesh, name, lambda m, name=name: response(document(name))) for name in "ab")
    n = llm(mesh, first.url, second.url)
    for document in (
        lambda name: {"data": [{"id": 1, "name": name}], "object": "list"},
        lambda name: {"data": [{"id": name, "type": "cars"}]},
        lambda name: {"models": [{"name": name}, {"name": name}]},
        lambda name: {"data": [{"id": name}] if name == "b" else []},
    ):
        assert json.loads(n.ask("GET", "/v1/models", host="llm").body) == document("a")
    for document, count in (
        (lambda name: {"models": [{"name": name, "digest": "0"}]}, 2),
        (lambda name: {"data": [{"id": name, "type": "model"}] if name == "b" else []}, 1),
    ):
        assert [len(items) for items in json.loads(n.ask("GET", "/v1/models", host="llm").body).values()] == [count]


def test_the_only_target_of_a_model_gets_the_session_but_no_credential(mesh):
    def passed(model, value):
        assert chat(n, model, *((name, value) for name in names)).status == 200
        return [name for name in names if second.seen[-1].get(name)]

    names = ["X-Session-Affinity", "x-session-id", "session_id", "x-session-token", "Cookie", "Authorization"]
    first, second = server(mesh, "first", lambda m: error(503, "busy")), server(mesh, "second")
    n = llm(mesh, {"url": first.url, "serves": ["both"]}, {"url": second.url, "serves": ["both", "own"]})
    assert [passed("own", "42"), passed("both", "42"), passed("own", "Bearer k")] == [names[:3], [], []]


def test_a_socket_reaches_no_target_that_renames_models(mesh):
    plain, renaming = server(mesh, "plain"), server(mesh, "renaming")
    upgrade = [("Connection", "upgrade"), ("Upgrade", "websocket")]
    n = llm(mesh, plain.url, {"url": renaming.url, "models": {"fast": "renaming-1"}})
    assert n.ask("GET", "/v1/responses", host="llm", fields=upgrade).status == 200
    plain.stop()
    assert n.ask("GET", "/v1/responses", host="llm", fields=upgrade).status == 426
    assert not renaming.seen and who(n, "fast") == "renaming"
