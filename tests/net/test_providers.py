"""Language-model providers and MCP: paths, model names, corporate proxies, tokens and sessions."""

import gzip
import json
import re
import select
import socket
import socketserver
import threading

import pytest

from lib import http1
from lib.addresses import new_address
from lib.app import App
from lib.collector import Collector
from lib.gossamer import cli, manifest, routes, service
from lib.wait import wait_for
from test_external import tls_app

JSON = [("Content-Type", "application/json")]
USAGE = {"id": "1", "model": "m", "usage": {"prompt_tokens": 100, "completion_tokens": 20}}


def response(*documents):
    """One document is JSON, and more are an event stream."""
    if len(documents) == 1:
        body = json.dumps(documents[0]).encode()
        return http1.head("HTTP/1.1 200 S", [*JSON, ("Content-Length", len(body)), ("Connection", "close")]) + body
    return b"HTTP/1.1 200 S\r\nContent-Type: text/event-stream\r\n\r\n" + b"".join(
        b"data: %b\n\n" % json.dumps(d).encode() for d in documents
    )


def test_a_target_has_its_own_path_and_model_names(mesh):
    a, b, headers = mesh.app("a"), mesh.app("b"), mesh.folder / "headers"
    headers.touch(0o600)
    headers.write_text("X-Api-Key: secret\n")
    n = mesh.node(
        external=[
            {
                "name": "llm",
                "targets": [
                    f"http://{a.address}/v1/",
                    {
                        "url": f"http://{b.address}/echo/v1",
                        "headers_file": str(headers),
                        "models": {"big": "a-longer-name", "the-longest-name-of-all": "s"},
                    },
                ],
            }
        ]
    )
    a.status = 429
    for name, mapped in (("big", "a-longer-name"), ("the-longest-name-of-all", "s"), ("x" * 300,) * 2):
        request = {"tools": [{"model": "big"}], "text": '"model":"big"' * 2000, "model": name}
        seen = json.loads(n.ask("POST", "/chat?q", host="llm", fields=JSON, body=json.dumps(request).encode()).body)
        assert (seen["target"], json.loads(seen["body"])) == ("/echo/v1/chat?q", {**request, "model": mapped})
    assert a.targets()[0] == "/v1/chat?q" and json.loads(a.requests[0].body)["model"] == "big"
    n.ask(target="/.%2E/admin", host="llm")
    assert [r.get("X-Api-Key") for r in b.requests[-2:]] == ["secret", None]


def test_each_name_of_a_list_of_models_is_mapped(mesh):
    app, name = mesh.app("a"), "provider/a-long-name"
    n = mesh.node(external=[{"name": "llm", "targets": [{"url": f"http://{app.address}", "models": {"*": name}}]}])
    n.ask("POST", "/v1/chat/completions", host="llm", body=b'{"models": ["a", "b", "c"], "model": "d"}')
    assert json.loads(app.requests[0].body) == {"models": [name] * 3, "model": name}
    with n.client() as c:
        c.send(
            http1.request("POST", host="llm", fields=[*JSON, ("Transfer-Encoding", "chunked")])
            + http1.chunked(json.dumps({"models": [""] * 100}).encode())
        ).response()
    assert json.loads(app.requests[1].body) == {"models": [name] * 4 + [""] * 96}  # the body does not multiply


def test_a_target_has_a_query_and_a_name(mesh):
    a = mesh.app("a")
    n = mesh.node(
        external=[{"name": "llm", "targets": [{"url": f"http://{a.address}/d/?api-version=1", "name": "azure"}]}]
    )
    for target in "/x", "/x?", "/x?a=b&api-version=2&c":
        n.ask(target=target, host="llm")
    assert a.targets() == ["/d/x?api-version=1"] * 2 + ["/d/x?api-version=1&a=b&c"]
    wait_for("the name", lambda: "azure" in json.dumps(n.json("stat")))


def test_check_names_a_target_that_is_out_of_credit(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node(
        external=[{"name": "llm", "targets": [{"url": f"http://{a.address}", "name": "main"}, f"http://{b.address}"]}]
    )
    a.status = 402
    assert n.ask("POST", "/v1/messages", host="llm", body=b"{}").body == b"b"
    assert "llm at main (the account at the provider is out of credit)" in json.dumps(n.api("GET", "check"))


def test_own_errors_suit_the_sdks(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    mesh.apply(n, manifest("RateLimit", "tools", {"host": "tools", "limits": [{"requests": 1, "period": "24h"}]}))
    _, r, other = (n.ask("POST", path, body=b"{}") for path in ("/", "/v1/chat/completions", "/"))
    assert (r.status, r.get("X-Should-Retry"), r.get("Content-Type")) == (429, "false", "application/json")
    assert r.get("Retry-After-Ms") == "1000"
    assert json.loads(r.body) == {
        "type": "error",
        "error": {"type": "rate_limit_error", "code": "rate_limited", "message": other.body.decode().strip()},
    }


def test_a_caller_cannot_avoid_the_map_of_models(mesh):
    app = mesh.app("a")
    n = mesh.node(
        external=[
            {
                "name": "llm",
                "targets": [{"url": f"http://{app.address}/echo", "models": {"meta/big": "B", "*": "small"}}],
            }
        ]
    )
    for sent, names in (
        (r'"model":"meta\/big"', ["B"]),
        (r'"mod\u0065l":"m\u0065ta\u002Fbig"', ["B"]),
        ('"model":"x","Model":"dear"', ["small"] * 2),
        (",".join(['"model":""'] * 5), ["small"] * 4 + [""]),
        ('"model":"%s"' % (r"\u0065" * 200), ["small"]),
        (",".join(['"model":"%s"' % ("x" * 200)] * 20), ["small"] * 20),
    ):
        seen = json.loads(n.ask("POST", host="llm", fields=JSON, body=b"{%b}" % sent.encode()).body)["body"]
        assert [name for _, name in json.loads(seen, object_pairs_hook=list)] == names
    sent = {"models": ["meta/big", "expensive"], "stop": ["dear"], "model": "dear"}
    seen = json.loads(n.ask("POST", host="llm", fields=JSON, body=json.dumps(sent).encode()).body)["body"]
    assert json.loads(seen) == {"models": ["B", "small"], "stop": ["dear"], "model": "small"}
    assert b"dear" not in n.ask("POST", host="llm", fields=JSON, body=b'{"model":"%-2000b"}' % b"dear").body


@pytest.mark.parametrize("has_key", [False, True])
def test_no_header_avoids_the_map_of_models(mesh, has_key):
    app, headers = mesh.app("a"), mesh.folder / "headers"
    headers.touch(0o600)
    headers.write_text("X-Api-Key: secret\n")
    n = mesh.node(
        external=[
            {
                "name": "llm",
                "targets": [
                    {
                        "url": f"http://{app.address}",
                        "models": {"*": "small"},
                        **({"headers_file": str(headers)} if has_key else {}),
                    }
                ],
            }
        ]
    )

    def sent(body, *fields):
        status = n.ask("POST", "/v1/completion%73/", host="llm", fields=fields, body=body).status
        return app.requests[-1].body if status == 200 else status

    dear = '{"model": "expensive"}'
    for fields in (
        [*JSON, ("Signature", "x")],
        [*JSON, ("Content-Encoding", "identity")],
        [*JSON, ("Content-Digest", "x")],
        [*JSON, ("Authorization", "AWS4-x")],
        [("Content-Type", "multipart/x")],
        [("Content-Type", "a/JSON")],
        [],
    ):
        for encoding in "utf-8", "utf-8-sig":
            assert json.loads(sent(dear.encode(encoding), *fields)) == {"model": "small"}
    for encoding in "utf-16", "utf-16-be", "utf-32":
        with pytest.raises(ValueError):
            json.loads(sent(dear.encode(encoding)))
    assert sent(gzip.compress(dear.encode()), ("Content-Encoding", "identity"), ("Content-Encoding", "gzip")) == 403
    assert sent(dear.encode(), ("Content-Type", "application/json; charset=utf-7")) == 403
    for upload in b"--b\r\n\r\n%b\0\r\n--b--" % dear.encode(), b"\0\0\0\x18ftyp\0":
        assert sent(upload, ("Content-Type", "multipart/form-data; boundary=b")) == upload


def test_what_looks_like_a_credential_stays_with_the_first_target(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{a.address}", f"http://{b.address}"]}])
    a.status = 429
    secret = [
        (name, "hush")
        for name in ("X-Goog-Key", "X-Auth-User", "X-Password", "X-Amz-Signature", "AccessKeyId", "X-Session-Id")
    ]
    secret += [("X-A", "Bearer hush"), ("X-B", "sk-hush" + "0" * 20), ("Referer", "http://a/?token=hush")]
    harmless = [("Idempotency-Key", "1"), ("Mcp-Session-Id", "1"), ("Accept-Language", "sk-SK"), ("X-Author", "1")]
    query = "k%65y=hush&max_tokens=1&clientSecret=hush&sig=hush&a=1;pwd=hush&code=hush&b=Basic%20hush&design=1"
    assert n.ask("POST", "/?" + query, host="llm", fields=secret + harmless).body == b"b"
    assert a.targets() + b.targets() == ["/?" + query, "/?max_tokens=1&design=1"]
    assert all(a.requests[0].get(k) == v for k, v in secret) and "hush" not in str(b.requests[0].fields)
    assert all(b.requests[0].get(k) == v for k, v in harmless)


def test_a_redirect_of_a_target_leads_through_the_node(mesh):
    a = mesh.app("a")
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{a.address}/raw"]}])
    for sent, got in (
        (f"http://{a.address}/raw/mcp/", "http://llm/mcp/"),
        ("/raw/x", "http://llm/x"),
        ("http://other.test/raw/x",) * 2,
        (f"http://{a.address}/rawer",) * 2,
    ):
        a.raw = http1.head("HTTP/1.1 307 S", [("Location", sent), ("Connection", "close")])
        assert n.ask(host="llm").get("Location") == got


def test_urls_of_a_target_in_any_spelling(mesh):
    proxy = Canned("proxy")
    mesh.apps.append(proxy)
    n = mesh.node(
        env={"http_proxy": f"http://{proxy.address}"}, external=[{"name": "llm", "targets": ["http://a.test/v1"]}]
    )
    for sent, got in (
        ("http://a.test:80/v1/x", "/x"),
        ("//A.test/v1/x?y", "/x?y"),
        ("/v1?y", "?y"),
        ("http://a.test:8080/v1/x", None),
        ("https://a.test/v1/x", None),
        ("http://a.tester/v1/x", None),
    ):
        proxy.raw = http1.head("HTTP/1.1 307 S", [("Location", sent), ("Connection", "close")])
        assert n.ask("POST", host="llm", body=b"").get("Location") == (f"http://llm{got}" if got else sent)
        event = b"event: endpoint\ndata: %b\n\n" % sent.encode()
        proxy.raw = (
            b"HTTP/1.1 200 S\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n"
            + b"".join(b"1\r\n%c\r\n" % c for c in event)
            + b"0\r\n\r\n"
        )
        url = n.ask(host="llm").body.decode().split()[-1]
        assert url.partition("gossamer-session=")[0][:-1] == ("/" + got.lstrip("/") if got else sent)


def test_a_target_can_be_drained(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node(
        external=[{"name": "llm", "targets": [f"http://{a.address}", f"http://{b.address}", "http://c.test"]}]
    )
    n.cli("drain", f"llm/{a.address}"), n.cli("drain", "llm/c.test:80")
    assert n.ask(host="llm").body == b"b" and n.states("llm")["c.test:80"] == "draining"
    n.cli("undrain", f"llm/{a.address}")
    assert n.ask(host="llm").body == b"a"


class Corporate(App):
    """A proxy that leads every CONNECT to .server, and responds to other requests itself."""

    def _judge(self, m):
        pass

    def _respond(self, stream, m):
        if m.method != "CONNECT" or self.status != 200:
            return self._send(stream, m, self.status, b"proxy")
        with socket.create_connection((self.server.host, self.server.port)) as far:
            stream.sock.sendall(b"HTTP/1.0 200 OK\r\nVia: x\r\n\r\n")
            while data := (ready := select.select([stream.sock, far], [], [])[0][0]).recv(65536):
                (stream.sock if ready is far else far).sendall(data)
        return False


def test_a_corporate_proxy(mesh):
    proxy, local = Corporate("proxy"), mesh.app("local")
    mesh.apps.append(proxy)
    proxy.server = tls_app(mesh, "api")
    url = f"http://me:p%40ss@{proxy.address}"
    n = mesh.node(
        env={"https_proxy": url, "HTTP_PROXY": url, "no_proxy": "a.test, .direct.invalid"},
        external=[
            {"name": "llm", "targets": ["https://api.test"], "ca_file": proxy.server.ca},
            {"name": "denied", "targets": ["https://denied.test"]},
            {"name": "plain", "targets": ["http://plain.test", f"http://{local.address}"]},
            {"name": "local", "targets": [f"http://{local.address}"]},
        ],
    )
    assert n.ask(host="llm").body == b"api" and n.ask(host="local").body == b"local"
    assert n.ask(target="http://www.test:81/x?y", host="www.test:81").body == b"proxy"
    assert n.ask(target="http://169.254.169.254/", host="169.254.169.254").status == 403
    assert [(r.target, r.get("Proxy-Authorization")) for r in proxy.requests] == [
        (target, "Basic bWU6cEBzcw==") for target in ("api.test:443", "http://www.test:81/x?y")
    ]
    proxy.status = 407
    assert "corporate proxy has responded with 407" in n.ask(host="denied").get("Proxy-Status")
    assert n.ask("POST", host="plain", body=b"x").body == b"local"
    assert "p%40ss" not in json.dumps(n.api("GET", "config")) + n.tail()


@pytest.mark.parametrize("scheme, target", [("http", "http://api.test/v1/traces"), ("https", "api.test:443")])
def test_traces_use_the_corporate_proxy(mesh, scheme, target):
    proxy = Corporate("proxy")
    mesh.apps.append(proxy)
    proxy.server = tls_app(mesh, "api")
    n = mesh.node(
        [service("tools", v1=mesh.app("a"))],
        tracing={"endpoint": f"{scheme}://api.test", "sample": "100%"},
        env={f"{scheme}_proxy": f"http://me:p%40ss@{proxy.address}", "SSL_CERT_FILE": str(proxy.server.ca)},
    )
    n.ask()
    wait_for("the spans", lambda: n.counter("gossamer_spans_exported_total") > 0)
    assert (proxy.targets()[0], proxy.requests[0].get("Proxy-Authorization")) == (target, "Basic bWU6cEBzcw==")


def test_counts_that_are_unknown_or_partial(mesh):
    app = mesh.app("llm")
    n = mesh.node([service("tools", v1=app)])
    start = {"message": {"model": "m", "usage": {"input_tokens": 7, "output_tokens": 1}}}
    for app.raw in (
        response(USAGE),
        response({"model": "m"}, {}),
        response(start, {}),
        response(start, {"usage": {"output_tokens": 3}}),
        response({"model": "a car"}),
    ):
        n.ask("POST", "/raw/any/path", body=b"{}")
    wait_for(
        "the edge",
        lambda: (
            [
                (e["input_tokens"], e["output_tokens"], e["usage_unknown"], e["usage_partial"])
                for e in n.json("edges")["edges"]
                if e["requests"] == 5
            ]
            == [(114, 24, 1, 1)]
        ),
    )
    assert n.counter("gossamer_llm_uncounted_responses_total", type="partial") == 1


def test_streams_that_are_no_events_are_counted(mesh):
    app, aws = mesh.app("a"), b'{"usage":{"inputTokens":100,"outputTokens":20}}'
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}/raw"]}])
    for i, (path, kind, body) in enumerate(
        [
            (
                "/v1beta/models/m:streamGenerateContent",
                "json",
                b'[{},{"usageMetadata":{"promptTokenCount":100,"candidatesTokenCount":20}}]',
            ),
            (
                "/api/chat",
                "x-ndjson",
                b'{"model":"m","done":false}\n{"model":"m","prompt_eval_count":100,"eval_count":20}\n',
            ),
            (
                "/model/m/converse-stream?x=/invoke-with-response-stream",
                "vnd.amazon.eventstream",
                (16 + len(aws)).to_bytes(4, "big") + bytes(8) + aws + bytes(4),
            ),
        ],
        1,
    ):
        app.raw = b"HTTP/1.1 200 S\r\nContent-Type: application/%b\r\n\r\n%b" % (kind.encode(), body)
        assert n.ask("POST", path, host="llm", fields=JSON, body=b"{}").body == body
        n.wait_counter(120 * i, "gossamer_llm_tokens_total")
    app.raw = (
        http1.head(
            "HTTP/1.1 200 S",
            [*JSON, ("X-Amzn-Bedrock-Input-Token-Count", 40), ("X-Amzn-Bedrock-Output-Token-Count", 2)],
        )
        + b"{}"
    )
    n.ask("POST", "/model/m/invoke", host="llm", fields=JSON, body=b"{}")
    n.wait_counter(360 + 42, "gossamer_llm_tokens_total")


def test_stat_shows_tokens_and_marks_estimates(mesh):
    app = Canned("a")
    mesh.apps.append(app)
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}"]}])
    text = {"model": "m", "choices": [{"delta": {"content": "a"}}]}
    prompt = b'{"model": "m", "messages": "%s", "image": "%s"}' % (b"word " * 196 + b"end", b"AbC+" * 64000)
    for app.raw in response(text, USAGE), response(text, text, text) + b"data: [DONE]\n\n":
        n.ask("POST", "/v1/chat/completions", host="llm", body=prompt)
    wait_for("both responses", lambda: n.counter("gossamer_llm_uncounted_responses_total", type="unknown") == 1)
    assert [
        n.counter(f"gossamer_llm_{name}_total", type=kind)
        for name in ("tokens", "estimated_tokens")
        for kind in ("input", "output")
    ] == [100, 20, 256, 3]
    header, row = (re.split("  +", line) for line in n.cli("stat")[0].split("\n\n")[1].splitlines())
    cells = dict(zip(header, row))
    assert (cells["INPUT TOKENS"], cells["OUTPUT TOKENS"]) == ("~356", "~23")
    assert cells["FIRST TOKEN P50"].endswith("ms")


class Canned(App):
    """Responds to every request with .raw."""

    def _judge(self, m):
        pass

    def _respond(self, stream, m):
        stream.body(m)
        stream.sock.sendall(self.raw)
        return False


def test_an_error_does_not_reveal_the_key(mesh):
    app, headers, key = Canned("a"), mesh.folder / "headers", "k" * 39
    mesh.apps.append(app)
    headers.touch(0o600)
    headers.write_text(f"Authorization: Bearer {key}\n")
    n = mesh.node(
        external=[{"name": "llm", "targets": [{"url": f"http://{app.address}", "headers_file": str(headers)}]}]
    )
    error = {"error": {"message": f"api_key:{key} is suspended"}}
    for app.raw in response(error).replace(b"200", b"403", 1), response(error), response(error, {}):
        assert (
            b"api_key:%b is suspended" % (b"*" * 39) in n.ask("POST", "/v1/images/edits", host="llm", body=b"{}").body
        )


def test_tokens_of_audio_are_counted_but_not_estimated(mesh):
    app = Canned("a")
    mesh.apps.append(app)
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}"]}])
    app.raw = response({})
    for path in "/v1/audio/speech", "/v1/chat/completions":
        n.ask("POST", path, host="llm", body=b'{"model": "m", "input": "a"}')
    wait_for("both calls", lambda: n.stat("llm") == {"200": 2})
    wait_for("one count", lambda: n.counter("gossamer_llm_uncounted_responses_total", type="unknown") == 1)
    app.raw = response({"usage": {"output_tokens": 1}}).replace(b"application/json", b"audio/mpeg")  # is not read
    n.ask("POST", "/v1/audio/speech", host="llm", body=b"a")
    app.raw = response({"text": "a", "usage": {"input_tokens": 14, "output_tokens": 45}})
    n.ask("POST", "/v1/audio/transcriptions", host="llm", body=b"a")
    wait_for("its usage", lambda: n.counter("gossamer_llm_tokens_total", type="output") == 45)


def test_a_long_error_is_counted_once(mesh):
    apps = [Canned("a"), Canned("b")]
    mesh.apps += apps
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}" for app in apps]}])
    apps[0].raw = apps[1].raw = response({"error": {"type": "server_error", "message": "x" * 200000}})
    n.ask("POST", "/v1/chat/completions", host="llm", body=b"{}")
    assert n.counter("gossamer_llm_errors_too_long_total") == sum(len(app.requests) for app in apps) == 2


def test_a_signature_does_not_make_errors_unreadable(mesh):
    app, headers = Canned("a"), mesh.folder / "headers"
    mesh.apps.append(app)
    headers.touch(0o600)
    headers.write_text("Authorization: Bearer key\n")
    n = mesh.node(
        external=[{"name": "llm", "targets": [{"url": f"http://{app.address}", "headers_file": str(headers)}]}]
    )
    app.raw = response(USAGE)
    n.ask("POST", "/v1/messages", host="llm", fields=[("Signature", "x"), ("Accept-Encoding", "gzip")], body=b"{}")
    assert [r.get("Accept-Encoding") for r in app.requests] == ["identity"]


def test_a_stored_file_is_no_error_of_its_provider(mesh):
    apps = [Canned("a"), Canned("b")]
    mesh.apps += apps
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}" for app in apps]}])
    apps[0].raw, apps[1].raw = response({"error": {"code": "insufficient_quota"}}), response({})
    r = n.ask("GET", "/v1/files/1/content", host="llm", fields=[("Anthropic-Version", "1")])
    assert b"insufficient_quota" in r.body and not apps[1].requests
    apps[0].raw = apps[0].raw.replace(b"application/json", b"text/plain")  # a caller can dictate a transcript
    r = n.ask("POST", "/v1/audio/transcriptions", host="llm", body=b"")
    assert b"insufficient_quota" in r.body and not apps[1].requests


def test_only_a_prompt_has_an_unknown_count(mesh):
    app, body = Canned("a"), gzip.compress(json.dumps(USAGE).encode())
    mesh.apps.append(app)
    zipped = (
        http1.head(
            "HTTP/1.1 200 S",
            [*JSON, ("Content-Encoding", "gzip"), ("Content-Length", len(body)), ("Connection", "close")],
        )
        + body
    )
    prompt, mail = b'{"messages": [{"role": "user"}]}', b'{"to": "model", "messages": []}'
    cases = {
        "zipped": ("/generate", prompt, zipped, 1),
        "other": ("/generate", mail, zipped, 0),
        "listed": ("/v1/embeddings", b"{}", zipped, 1),
        "bare": ("/messages", prompt, response({}), 1),
        "mail": ("/v3/messages", mail, response({"id": "1"}), 0),
    }
    n = mesh.node(external=[{"name": name, "targets": [f"http://{app.address}"]} for name in cases])
    for name, (path, sent, app.raw, _) in cases.items():
        n.ask("POST", path, host=name, fields=[("Accept-Encoding", "gzip")], body=sent)
    assert [r.get("Accept-Encoding") for r in app.requests[:3]] == ["gzip", "gzip", "identity"]
    wait_for(
        "the edges",
        lambda: (
            {e["service"]: e["usage_unknown"] for e in n.json("edges")["edges"] if e["requests"]}
            == {name: case[3] for name, case in cases.items()}
        ),
    )


def test_usage_on_other_paths_counts_once(mesh):
    app = Canned("a")
    mesh.apps.append(app)
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}"]}])
    for method, path, app.raw in (
        ("GET", "/v1/responses/resp_1?stream=true", response({}, USAGE)),
        ("POST", "/v1/images/edits", response({"usage": {"input_tokens": 1}})),
        ("POST", "/v1beta/models/m:generateContent", response({"usageMetadata": {"promptTokenCount": 10}})),
    ):
        n.ask(method, path, host="llm", body=b"{}" if method == "POST" else None)
    wait_for("the edge", lambda: [e["input_tokens"] for e in n.json("edges")["edges"] if e["requests"] == 3] == [11])


def test_an_abandoned_prompt_has_an_unknown_count(mesh):
    app = mesh.app("llm")
    n = mesh.node([service("tools", v1=app)])
    with n.client() as c:
        c.send(http1.request("POST", "/silent/v1/chat/completions", body=b"{}"))
        wait_for("the request", lambda: app.requests)
        c.reset()
    wait_for("the edge", lambda: [e["usage_unknown"] for e in n.json("edges")["edges"]] == [1])


class Relay(App):
    """Calls the service .to through .node, and responds with the same body."""

    id, through = 1, None

    def _respond(self, stream, m):
        if m.method != "POST":
            return super()._respond(stream, m)
        stream.body(m)
        with http1.Client(self.through or self.node.outbound) as c:
            r = c.ask("POST", m.target, host=self.to, body=b"{}")
        r.body = r.body.replace(b'"id": "1"', b'"id": "%d"' % self.id)
        length = [("Content-Length", len(r.body))] if r.get("Content-Length") else []
        stream.sock.sendall(http1.head("HTTP/1.1 200 S", [("Content-Type", r.get("Content-Type")), *length]) + r.body)
        return bool(length)


@pytest.mark.parametrize("raw", [response(USAGE), response({}, USAGE)], ids=["json", "stream"])
def test_a_relayed_response_counts_once(mesh, raw):
    llm, first, second = mesh.app("llm"), Relay("first"), Relay("second")
    mesh.apps += [first, second]
    n1, n2 = mesh.node([service("llm", v1=llm)]), mesh.node([service(a.name, v1=a) for a in (first, second)])
    for app in (llm, first):
        mesh.wait_endpoints(app.name, {app.address: "healthy"})
    llm.raw, first.node, first.to, second.node, second.to = raw, n2, "second", n2, "llm"
    r = n1.ask("POST", "/raw/v1/chat/completions", host="first", body=b"{}")
    assert not r.trailers and not r.get("gossamer-counted")
    wait_for(
        "the edges",
        lambda: (
            {e["service"]: (e["input_tokens"], e["relayed_tokens"]) for e in n1.json("edges")["edges"]}
            == {"llm": (100, 0), "first": (0, 120), "second": (0, 120)}
        ),
    )


@pytest.mark.parametrize("is_identified", [False, True])
def test_equal_counts_are_a_relay_only_if_the_service_has_made_the_call(mesh, is_identified):
    llm, agent, port = mesh.app("llm"), Relay("agent"), (new_address(), 5141)
    mesh.apps.append(agent)
    n = mesh.node([service("llm", v1=llm), {**service("agent", v1=agent), "outbound": "%s:%d" % port}])
    llm.raw, agent.node, agent.to, agent.id = response(USAGE), n, "llm", 2
    agent.through = port if is_identified else None
    n.ask("POST", "/raw/v1/chat/completions", host="agent", body=b"{}")
    wait_for(
        "the edges",
        lambda: (
            {e["service"]: e["input_tokens"] for e in n.json("edges")["edges"]}
            == {"llm": 100, "agent": 0 if is_identified else 100}
        ),
    )


def test_results_of_mcp_tools(mesh):
    collector, app = Collector(), mesh.app("a")
    tracing = {"endpoint": f"http://{collector.address}", "sample": "100%"}
    far, near = mesh.node([service("tools", v1=app)], tracing=tracing), mesh.node(tracing=tracing)
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    failed = {"result": {"content": [{"text": "hush"}], "isError": True}}
    for tool, app.raw in (
        ("add", response({"method": "ping"}, failed)),
        ("add", response({"result": {}})),
        ("find", response({"error": {"code": -32602, "message": "hush"}})),
    ):
        near.call_tool(tool, {"text": "hush" * 250000}, [("Accept-Encoding", "gzip"), ("Mcp-Name", "lie")])
    assert {r.get("Accept-Encoding") for r in app.requests} == {"identity"}

    def by_tool(*args):
        return [
            (r["tool"], r["requests"], r["failed"], r["tool_errors"])
            for r in far.json("stat", "tools", "--by", "tool", *args)["stat"]
        ]

    wait_for("the tools", lambda: by_tool() == [("add", 2, 1, 1), ("find", 1, 1, 1)])
    assert re.search(r"add +2 +1 +1 +50.00%", far.cli("stat", "--by", "tool")[0])
    assert near.stat("tools") == far.stat("tools", "inbound") == {"200": 3, "TE": 2}
    why = far.json("why")["why"]
    assert {(r["tool"], r["why"]) for r in why} == {
        ("add", "the MCP tool add reported an error"),
        ("find", "JSON-RPC error -32602 for the MCP tool find"),
    }
    wait_for("the spans", lambda: len(collector.spans) == 6)
    assert {
        (s.kind, s.attributes["gen_ai.tool.name"], s.attributes.get("error.type"))
        for s in collector.spans
        if s.name == "tools/call add"
    } == {(kind, "add", error) for kind in ("client", "server") for error in (None, "tool_error")}
    assert "hush" not in json.dumps(why) and b"hush" not in collector.bodies
    near.stop()
    near.start()
    wait_for("the history", lambda: by_tool("--since", "10m") == [("add", 2, 1, 1), ("find", 1, 1, 1)])
    assert [r["requests"] for r in near.json("edges", "--since", "10m")["edges"]] == [3]


def test_a_tool_call_without_a_result_has_failed_unless_it_can_be_resumed(mesh):
    app = mesh.app("a")
    n = mesh.node([service("tools", v1=app)])
    for tool, app.raw in (
        ("cut", response({}, {})),
        ("odd", response({})),
        ("resumed", response({}, {}) + b"id: 1\n\n"),
    ):
        n.call_tool(tool, {}, [])
    wait_for(
        "the tools",
        lambda: (
            {r["tool"]: r["failed"] for r in n.json("stat", "tools", "--by", "tool")["stat"]}
            == {"cut": 1, "odd": 1, "resumed": 0}
        ),
    )
    assert "beyond a limit" not in n.cli("stat", "--by", "tool")[0]
    n.call_tool("<b>", {}, [])
    wait_for("the note on other tools", lambda: "beyond a limit" in n.cli("stat", "--by", "tool")[0])


def test_stat_accepts_a_row_without_a_tool(mesh):
    class Node(socketserver.StreamRequestHandler):
        def handle(self):
            while self.rfile.readline().strip():
                pass
            self.wfile.write(response({"stat": [{"service": "tools"}]}))

    with socketserver.UnixStreamServer(str(mesh.folder / "old"), Node) as node:
        threading.Thread(target=node.handle_request, daemon=True).start()
        assert "tools" in cli("stat", "--by", "tool", "--since", "1m", "--socket", node.server_address)[0]


def test_a_session_of_mcp_with_sse(mesh):
    apps = [mesh.app("a"), mesh.app("b")]
    n = mesh.node([service("tools", v1=apps)])
    mesh.apply(
        n,
        manifest(
            "DestinationRule", "tools", {"host": "tools", "trafficPolicy": {"loadBalancer": {"simple": "ROUND_ROBIN"}}}
        ),
    )
    for url in ("/messages?id=1", "/messages/1"):
        for app in apps:
            app.raw = (
                b"HTTP/1.1 200 S\r\nContent-Type: text/event-stream\r\n\r\n: ping\r\n\r\n"
                b"event: endpoint\r\ndata: %b\r\n\r\ndata: %b\n\n" % (url.encode(), app.name.encode())
            )
        tagged, owner = (line[6:] for line in n.ask(target="/raw").body.splitlines() if line.startswith(b"data:"))
        assert {n.ask("POST", tagged.decode(), body=b"{}").body for _ in range(4)} == {owner}
        assert sum(app.targets().count(url) for app in apps) == 4


def test_a_forged_session_tag_evades_no_rule(mesh):
    app, tag = mesh.app("a"), "0123456789abcdef"
    n = mesh.node([service("tools", v1=app)])
    closed = [
        {"uri": {"exact": "/admin"}},
        {"queryParams": {"q": {"exact": "x"}}},
        {"headers": {"mcp-session-id": {"exact": "banned"}}},
    ]
    mesh.apply(
        n,
        routes(
            "tools",
            {"match": closed, "directResponse": {"status": 403}},
            {"route": [{"destination": {"host": "tools"}}]},
        ),
    )
    for target in ("/admin?", "/?q=x&"):
        assert n.ask("POST", f"{target}gossamer-session={tag}", body=b"").status == 403
    for session in ("banned", "banned "):
        assert n.ask(fields=[("Mcp-Session-Id", f"{session}.gs{tag}")]).status == 403
    for target in ("/admin&", "/?q=x?"):  # these are no parameters
        n.ask("POST", f"{target}gossamer-session={tag}", body=b"")
        assert app.targets()[-1] == f"{target}gossamer-session={tag}"
    n.ask("POST", f"http://{app.address}/?gossamer-session={tag}", host=app.address, body=b"")
    assert app.targets()[-1] == f"/?gossamer-session={tag}"


def test_why_leaves_out_how_an_mcp_client_negotiates(mesh):
    app = mesh.app("tools")
    n = mesh.node([service("tools", v1=app)], access_log={"format": "json", "percent": 1})
    version = ("MCP-Protocol-Version", "2026-07-28")
    for app.status, method, target, *fields in [
        (400, "POST", "/mcp", version, ("Mcp-Method", "server/discover")),
        (405, "GET", "/mcp", version),
        (404, "GET", "/.well-known/oauth-protected-resource", version),
        (405, "GET", "/other"),
        (404, "POST", "/typo", version),
    ]:
        assert n.ask(method, target, host="tools", fields=fields).status == app.status
    wait_for("only the last two", lambda: {r["path"] for r in n.json("why")["why"]} == {"/other", "/typo"})
    wait_for("all of them in the log", lambda: n.log_file.read_text().count('"path":"/mcp"') == 2)


def test_a_key_in_the_url_of_a_target_is_refused(mesh):
    for query in "key=hidden", "a=b&code=hidden", "acmeApiKey=hidden":
        n = mesh.node(start=False, external=[{"name": "llm", "targets": [{"url": f"http://127.0.0.1:1/?{query}"}]}])
        assert "headers_file" in "".join(cli("run", "-c", str(n.file), code=1))
