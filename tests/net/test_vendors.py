"""What the errors and lists of model providers lead to, with two scripted targets."""

import http.server
import json
import struct
import threading
import urllib.parse

import pytest

from lib import http1
from lib.addresses import new_address
from lib.wait import wait_for

EVENTS, FRAMES = "text/event-stream", "application/vnd.amazon.eventstream"


class Target(http.server.ThreadingHTTPServer):
    """respond(path) returns a status, a body, and perhaps its type."""

    def __init__(self):
        self.paths, self.respond = [], lambda _: (200, {"model": "good"})
        super().__init__((new_address(), 0), Handler)
        self.url = "http://{}:{}".format(*self.server_address)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.paths.append(self.path)
        status, body, kind = (*self.server.respond(self.path), "application/json")[:3]
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        fields = [("Content-Type", kind), ("Content-Length", len(body)), ("Connection", "close")]
        self.wfile.write(http1.head(f"HTTP/1.1 {status} S", fields) + body)

    def do_GET(self):
        self.do_POST()

    def log_message(self, *_):
        pass


@pytest.fixture
def targets():
    both = Target(), Target()
    yield both
    for t in both:
        t.shutdown()
        t.server_close()


def start(mesh, targets):
    """Returns a function that sends a call for the agent 0 or 1."""
    ports = (new_address(), 5141), (new_address(), 5141)
    mesh.node(
        [{"name": f"agent{i}", "instances": [], "outbound": "{}:{}".format(*port)} for i, port in enumerate(ports)],
        external=[{"name": "llm", "targets": [t.url for t in targets]}],
    )

    def call(agent, path="/v1/responses"):
        with http1.Client(ports[agent]) as c:
            return c.ask("POST", path, host="llm", body=b'{"model": "m"}')

    return call


def error(code, where):
    body = {"error": {"code": code}}
    if where == "status":
        return 400, body
    text = b'data: {"model": "m", "delta": "a"}\n\n' if where == "late" else b""
    return 200, text + b"data: %b\n\n" % json.dumps(body).encode(), EVENTS


@pytest.mark.parametrize("where", ["status", "stream", "late"])
def test_an_unknown_error_ejects_only_if_several_callers_get_nothing_else(mesh, targets, where):
    first, second = targets
    call, good = start(mesh, targets), first.respond
    for agent in (0, 1):  # with a success between the two
        first.respond = lambda _: error("new_code", where)
        assert all(b"new_code" in call(agent).body for _ in range(12))
        first.respond = good
        assert b"good" in call(agent).body
    assert not second.paths
    first.respond = lambda _: error("new_code", where)
    failed = sum(b"new_code" in call(i % 2).body for i in range(12))
    assert failed == 6
    assert len(second.paths) == 6


@pytest.mark.parametrize("code", ["bio_policy", "new_code"])
def test_the_refusal_of_a_fallback_reaches_no_other_target(mesh, code):
    targets = Target(), Target(), Target()
    targets[0].respond = lambda _: (503, {})
    targets[1].respond = lambda _: error(code, "stream")
    assert code.encode() in start(mesh, targets)(0).body
    assert not targets[2].paths
    for t in targets:
        t.shutdown()
        t.server_close()


def test_a_refused_prompt_never_ejects(mesh, targets):
    targets[0].respond = lambda _: error("bio_policy", "stream")
    call = start(mesh, targets)
    assert all(b"bio_policy" in call(i % 2).body for i in range(12))
    assert not targets[1].paths


@pytest.mark.parametrize(("name", "fails_over"), [(b"throttlingException", True), (b"validationException", False)])
def test_an_exception_in_a_stream_of_bedrock(mesh, targets, name, fails_over):
    def frame(headers, payload):
        return struct.pack(">III", 16 + len(headers + payload), len(headers), 0) + headers + payload + bytes(4)

    header = b"\x0f:exception-type\x07" + struct.pack(">H", len(name)) + name
    targets[0].respond = lambda _: (200, frame(b"", b'{"role": "assistant"}') + frame(header, b"{}"), FRAMES)
    assert (b"good" in start(mesh, targets)(0, "/model/m/converse-stream").body) == fails_over


def test_a_delay_in_the_body_of_a_429_is_a_cool_down(mesh, targets):
    targets[0].respond = lambda _: (429, {"error": {"details": [{"retryDelay": "50s"}]}})
    call = start(mesh, targets)
    assert all(call(0, "/v1beta/models/m:generateContent").status == 200 for _ in range(5))
    assert len(targets[0].paths) == 1


@pytest.mark.parametrize(("path", "parameter"), [("/v1beta/models", "pageToken"), ("/v1/models", "after_id")])
def test_all_pages_of_a_list_of_models_are_joined(mesh, targets, path, parameter):
    pages = {None: ("a-1", "p/1=="), "p/1==": ("other", "p2"), "p2": ("a-2", "p3"), "p3": ("other", None)}

    def respond(path):
        query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(path).query))
        name, following = pages[query.get(parameter)]
        assert query["x"] == "1"
        if parameter == "pageToken":
            return 200, {"models": [{"name": name}], "nextPageToken": following}
        return 200, {"data": [{"id": name}], "has_more": bool(following), "last_id": following}

    targets[0].respond = respond
    n = mesh.node(external=[{"name": "llm", "targets": [{"url": targets[0].url, "serves": ["a-*"]}]}])
    found = json.loads(wait_for("the list", lambda: n.ask("GET", path + "?x=1", host="llm").body))
    assert [m.get("name") or m["id"] for m in found.get("models") or found["data"]] == ["a-1", "a-2"]
    assert not found.get("nextPageToken") and not found.get("has_more")
