"""One URL for all models: which target gets a call, with which key, and who may use which model."""
import json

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
        whole = (serve and serve(m)) or response(models if m.method == "GET" else usual)
        stream.sock.sendall(whole[:whole.index(b"\r\n\r\n") + 4] if m.method == "HEAD" else whole)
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
    return node.ask("POST", "/v1/chat/completions" + query, host=host, fields=[*JSON, *fields],
                    body=json.dumps({**more, "model": model}).encode())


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
    chat(n, "m", ("Authorization", "Bearer none"), ("X-Goog-Api-Key", "none"), ("Helicone-Auth", "other"), query="?%6bey=none&a=b")
    assert "none" not in str(app.seen[0].fields) and app.seen[0].target.endswith("completions?a=b")
    assert (app.seen[0].get("x-api-key"), app.seen[0].get("helicone-auth")) == ("first", "other")

    key_file(mesh, "")
    wait_for("the warning", lambda: n.logged("headers_file.ignored"))
    assert chat(n).status == 200 and app.seen[-1].get("x-api-key") == "first"
    key_file(mesh, "x-api-key: second\n")
    wait_for("the new key", lambda: chat(n) and app.seen[-1].get("x-api-key") == "second", 0.05)


def test_an_error_of_one_caller_ejects_nothing_on_any_path(mesh):
    first = server(mesh, "first", lambda m: "chat" not in m.target and error(401, "You have insufficient permissions for this operation."))
    n = llm(mesh, {"url": first.url, "headers_file": key_file(mesh, "authorization: Bearer k\n")}, server(mesh, "second").url)
    for method, fields in (("GET", []), ("HEAD", []), ("GET", [("Connection", "upgrade"), ("Upgrade", "websocket")])):
        assert [n.ask(method, "/v1/files", host="llm", fields=fields).status for _ in range(6)] == [401] * 6
    assert who(n) == "first"


def test_a_service_must_not_take_the_name_of_its_provider(mesh):
    n = mesh.node(start=False, external=[{"name": "api.openai.com", "targets": ["https://api.openai.com"]}])
    assert "programs that call https://api.openai.com" in cli("run", "-c", str(n.file), code=1)[1]
