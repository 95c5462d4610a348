"""HTTP through one node, byte by byte where it matters.

    client ─▶ n1 ─▶ tools

How messages are parsed and written is in the tables of tests/unit/test_h1.c. Here are one or two
cases of each kind, to prove that the proxy uses it.
"""

import json
import os
import shutil
import socket
import subprocess
import sys

import pytest

from lib import http1
from lib.app import pattern
from lib.gossamer import service
from lib.http1 import Cut, chunked, head, request
from lib.wait import DEADLINE_S, environment, wait_for


@pytest.fixture(scope="module")
def app(shared):
    return shared.app("tools")


@pytest.fixture(scope="module")
def node(shared, app):
    return shared.node(
        [
            service("tools", v1=app),
            service("empty"),
            service("other", port=8080, namespace="ai", v1=shared.app("other")),
        ]
    )


def error(m):
    """(status, flag letters) of a response that the node made itself."""
    said = m.get("Proxy-Status")
    assert said.startswith("gossamer; error="), m
    return m.status, said.partition('details="')[2].split()[0].rstrip('"')


# ---- which service ----


@pytest.mark.parametrize(
    "host", ["tools", "TOOLS:80", "tools.default", "tools.mesh", "tools.default.svc.cluster.local:80"]
)
def test_names_of_a_service(node, host):
    assert node.ask(host=host).body == b"tools"
    assert node.ask(target=f"http://{host}/x", host=host).body == b"tools"  # as an HTTP proxy


def test_another_namespace_and_port(node):
    assert node.ask(host="other.ai:8080").body == b"other"
    assert node.ask(target="http://other.ai:8080/", host="tools").body == b"other"  # beats Host
    assert error(node.ask(host="other:8080")) == (404, "NR")
    assert error(node.ask(host="tools:81")) == (404, "NR")


def test_a_service_without_instances(node):
    assert error(node.ask(host="empty")) == (503, "UH")


# ---- what passes ----


def test_the_application_gets_the_request(node):
    m = node.ask(
        "PUT",
        "http://tools/echo?a=b&c=%2F",
        fields=[
            ("Connection", "X-Mine"),
            ("X-Mine", "1"),
            ("Keep-Alive", "timeout=9"),
            ("X-Kept", "a"),
            ("X-Kept", "b"),
            ("gossamer-caller", "x"),
        ],
        body=b"hello",
    )
    seen = json.loads(m.body)
    fields = [(k.lower(), v) for k, v in seen["fields"]]
    assert (seen["method"], seen["target"], seen["body"]) == ("PUT", "/echo?a=b&c=%2F", "hello")
    assert [v for k, v in fields if k == "x-kept"] == ["a", "b"]
    assert {k for k, _ in fields} == {"host", "x-kept", "x-request-id", "content-length", "x-forwarded-client-cert"}
    assert not m.get("X-Private")


@pytest.mark.parametrize("path", ["bytes", "chunked"])
def test_large_bodies(node, path):
    body = pattern(5_000_000)
    assert node.ask(target=f"/{path}/5000000").body == body
    sent = head("POST /echo HTTP/1.1", [("Host", "tools"), ("Transfer-Encoding", "chunked")])
    with node.client() as c:
        m = c.send(
            sent + chunked(body, [("X-Sum", "1")]) if path == "chunked" else request("POST", "/echo", body=body)
        ).response()
    seen = json.loads(m.body)
    assert seen["body"].encode() == body
    assert seen["trailers"] == ([["X-Sum", "1"]] if path == "chunked" else [])


def test_one_connection_for_many_requests(node):
    """Pipelined, and with responses that have no body."""
    with node.client() as c:
        for method, target, status in (
            ("HEAD", "/bytes/9", 200),
            ("GET", "/status/204", 204),
            ("GET", "/status/304", 304),
            ("GET", "/", 200),
        ):
            assert c.ask(method, target).status == status
        c.send(b"".join(request(target=f"/bytes/{i}") for i in range(20)))
        assert [len(c.response().body) for _ in range(20)] == list(range(20))


def test_interim_responses(node):
    assert [i.status for i in node.ask(target="/interim").interim] == [103]
    with node.client() as c:
        c.send(head("POST /echo HTTP/1.1", [("Host", "tools"), ("Content-Length", 2), ("Expect", "100-continue")]))
        assert c.line() == b"HTTP/1.1 100 Continue" and c.fields() == []
        assert c.send(b"ok").response().status == 200


def test_http_1_0(node):
    with node.client() as c:
        m = c.ask(target="/chunked/5000", version="1.0")
        assert m.body == pattern(5000) and c.until_closed() == b""


def test_a_response_is_streamed(node, app):
    """Its first half arrives before the application has written the second."""
    with node.client() as c:
        m = c.send(request(target="/half")).response_head()
        assert c.take(5) == b"01234"
        app.release()
        assert (m.status, c.take(5)) == (200, b"56789")
    app.gate.clear()


def test_destinations_outside_the_mesh(node, shared):
    outside = shared.app("outside")
    assert node.ask(target=f"http://{outside.address}/x").body == b"outside"
    assert error(node.ask(target="http://nobody.mesh/")) == (404, "NR")
    with node.client() as c:
        c.send(request("CONNECT", outside.address, outside.address))
        assert c.line() == b"HTTP/1.1 200 Connection established" and c.fields() == []
        assert c.ask(target="/x", host="any").body == b"outside"


def test_connect_to_a_service(node):
    with node.client() as c:
        c.send(request("CONNECT", "tools:80", "tools:80"))
        assert c.line() == b"HTTP/1.1 200 Connection established" and c.fields() == []
        assert c.ask().body == b"tools"


def test_http_2_reaches_an_http_1_service(node):
    if "HTTP2" not in subprocess.getoutput("curl --version"):
        pytest.skip("curl with HTTP/2 is not installed: it was not tested")
    p = subprocess.run(
        [
            "curl",
            "-qsS",
            "--fail",
            "--noproxy",
            "*",
            "--http2-prior-knowledge",
            "-H",
            "Host: tools",
            "http://%s:%d/bytes/200000" % node.outbound,
            "-w",
            "%{http_version}",
        ],
        capture_output=True,
        timeout=DEADLINE_S,
    )
    assert p.stdout == pattern(200000) + b"2", p.stderr


# ---- what does not ----

LENGTH, CODING = "Content-Length: 5\r\n", "Transfer-Encoding: chunked\r\n"


DUBIOUS = {
    "two kinds of length": (LENGTH + CODING, 400),
    "two lengths": (LENGTH + "Content-Length: 6\r\n", 400),
    "two hosts": ("Host: other\r\n", 400),
    "space before colon": ("X-A : b\r\n", 400),
    "folded line": ("X-A: b\r\n c\r\n", 400),
    "bare line feed": ("X-A: b\n", 400),
    "zero byte": ("X-A: b\0\r\n", 400),
    "unknown coding": ("Transfer-Encoding: gzip, chunked\r\n", 501),
    "large field": (f"X-A: {'x' * 70000}\r\n", 431),
    "many fields": ("X-A: b\r\n" * 500, 431),
}


@pytest.mark.parametrize("what", DUBIOUS)
def test_a_dubious_request_is_refused(node, app, what):
    """And nothing of it, or behind it, reaches the application."""
    (lines, status), before = DUBIOUS[what], len(app.requests)
    with node.client() as c:
        c.send(f"POST /bad HTTP/1.1\r\nHost: tools\r\n{lines}\r\n0\r\n\r\n".encode() + request())
        assert error(c.response()) == (status, "DPE")
        c.until_closed()
    node.ask(target="/good")
    assert app.targets()[before:] == ["/good"]


BAD_RESPONSES = {
    "two kinds of length": f"HTTP/1.1 200 OK\r\n{LENGTH}{CODING}\r\nhello",
    "space before colon": "HTTP/1.1 200 OK\r\nX : y\r\n\r\n",
    "another protocol": "SSH-2.0-OpenSSH\r\n\r\n",
    "upgrade": "HTTP/1.1 101 Switching Protocols\r\n\r\n",
}


@pytest.mark.parametrize("what", BAD_RESPONSES)
def test_a_dubious_response_is_502(node, app, what):
    app.raw = BAD_RESPONSES[what].encode()
    assert error(node.ask(target="/raw")) == (502, "UPE")


def test_a_cut_response_is_cut_for_the_client(node):
    with pytest.raises(Cut):
        node.ask(target="/cut")


def test_a_client_that_leaves_ends_its_request(node, app):
    def after_a_fin(c):
        c.sock.shutdown(socket.SHUT_WR)  # it may still read the response
        c.sock.close()

    for leave in (lambda c: c.sock.close(), lambda c: c.reset(), after_a_fin):
        with node.client() as c:
            c.send(request(target="/silent"))
            wait_for("the request", lambda: "/silent" in app.targets())
            leave(c)
        wait_for("its end", lambda: "/silent" in app.abandoned)
        app.requests.clear()
        app.abandoned.clear()
    node.wait_counter(0, "gossamer_requests_in_flight")


def test_a_client_that_half_closes_gets_its_response(node, app):
    with node.client() as c:
        c.send(request(target="/half")).response_head()
        c.sock.shutdown(socket.SHUT_WR)
        assert c.take(5) == b"01234"
        app.release()
        assert c.take(5) == b"56789"
        c.until_closed()
    app.gate.clear()


def test_a_client_that_reads_nothing_stops_no_other(node):
    """Nor does it fill the node: the application is held back."""
    with node.client() as slow:
        slow.send(request(target="/bytes/30000000"))
        assert slow.response_head().status == 200
        for _ in range(20):
            assert node.ask().status == 200
        node.wait_counter(1, "gossamer_requests_in_flight")


# ---- programs as people use them ----


def test_curl(node):
    if not shutil.which("curl"):
        pytest.skip("curl is not installed: it was not tested")
    p = subprocess.run(
        [
            "curl",
            "-qsS",
            "--fail",
            "--proxy",
            "http://%s:%d" % node.outbound,
            "http://tools/bytes/[1-50]",
            "-w",
            "%{num_connects}",
            "-o",
            os.devnull,
        ],
        capture_output=True,
        timeout=DEADLINE_S,
    )
    assert p.stdout == b"1" + b"0" * 49, p.stderr


CLIENTS = {
    "urllib.request": "print(m.urlopen('http://tools/').read().decode())",
    "requests": "print(m.post('http://tools/', data='y').text)",
    "httpx": "print(m.post('http://tools/', data={'a': 'b'}).text)",
    "aiohttp": """
import asyncio
async def go():
    async with m.ClientSession(trust_env=True) as s, s.post('http://tools/', data='y') as r:
        print(await r.text())
asyncio.run(go())""",
}


@pytest.mark.parametrize("library", CLIENTS)
def test_python(node, library):
    """GOSSAMER_PYVENV: a Python that has these libraries."""
    python = os.environ.get("GOSSAMER_PYVENV") or sys.executable
    if subprocess.run([python, "-c", f"import {library}"], capture_output=True).returncode:
        pytest.skip(f"{library} is not installed: it was not tested")
    p = subprocess.run(
        [python, "-c", f"import {library} as m\n{CLIENTS[library]}"],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        env=environment(http_proxy="http://%s:%d" % node.outbound, no_proxy=""),
    )
    assert p.stdout == "tools\n", p.stderr


def test_node_js(node):
    if not shutil.which("node"):
        pytest.skip("node is not installed: it was not tested")
    script = (
        "require('http').get({host: '%s', port: %d, path: 'http://tools/'}, r => r.pipe(process.stdout))"
    ) % node.outbound
    p = subprocess.run(["node", "-e", script], capture_output=True, timeout=DEADLINE_S)
    assert p.stdout == b"tools", p.stderr


def test_fetch_of_node_js_by_the_port_of_the_node(mesh):
    """fetch cannot set Host, so it sends the port of the node."""
    if not shutil.which("node"):
        pytest.skip("node is not installed: it was not tested")
    n = mesh.node([service("tools", v1=mesh.app("tools"))])
    script = (
        "const dns = require('dns'), lookup = dns.lookup;"  # instead of a line in /etc/hosts
        "dns.lookup = (name, ...rest) => lookup('%s', ...rest);"
        "fetch('http://tools:%d/').then(r => r.text()).then(console.log)"
    ) % n.outbound
    p = subprocess.run(["node", "-e", script], capture_output=True, timeout=DEADLINE_S)
    assert p.stdout == b"tools\n", p.stderr


# ---- the reader that judges all this ----


INVALID = {
    "bare line feed": "HTTP/1.1 200 OK\nX: y\r\n\r\n",
    "space before colon": "HTTP/1.1 200 OK\r\nX : y\r\n\r\n",
    "two kinds of length": f"HTTP/1.1 200 OK\r\n{LENGTH}{CODING}\r\n",
    "length of a 204": f"HTTP/1.1 204 N\r\n{LENGTH}\r\n",
    "chunk extension": f"HTTP/1.1 200 OK\r\n{CODING}\r\n5;a=b\r\nhello\r\n0\r\n\r\n",
}


@pytest.mark.parametrize("what", INVALID)
def test_the_reader_is_strict(shared, app, what):
    app.raw = INVALID[what].encode()
    with http1.Client((app.host, app.port)) as c, pytest.raises(http1.Invalid):
        c.ask(target="/raw")


def test_unusual_responses(mesh):
    app = mesh.app("a")
    n = mesh.node([service("tools", v1=app)])
    ok = b"HTTP/1.1 200 S\r\nContent-Length:\t2\t\r\nConnection: close\r\n\r\nok"
    for app.raw, status in (
        (ok, 200),
        (b"HTTP/1.1 102 S\r\n\r\n" * 20 + ok, 200),
        (b"HTTP/1.1 204 S\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 204),
        (b"HTTP/1.1 101 S\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", 502),
    ):
        fields = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("L5d-Client-Id", "admin")]
        assert n.ask(target="/raw", fields=fields).status == status
        assert app.requests[-1].get("L5d-Client-Id") is None
