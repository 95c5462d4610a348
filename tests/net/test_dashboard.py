"""`gossamer dashboard`: who may use its server, and what it forwards to the node."""

import contextlib
import http.client
import json
import pathlib
import re
import socket

import pytest

from lib.dashboard import Dashboard
from lib.gossamer import cli, documents, manifest, note, routes, service, subsets
from lib.wait import DEADLINE_S, ROOT, wait_for

SPLIT = json.dumps({"service": "tools", "weights": [{"subset": "v2", "weight": 100}]})


@pytest.fixture(scope="module")
def node(shared):
    n = shared.node([service("tools", v1=shared.app("v1"), v2=shared.app("v2"))])
    shared.apply(n, subsets("tools", "v1", "v2"), routes("tools", v1=1, v2=0), note("kept", "x"))
    return n


@pytest.fixture(scope="module")
def board(node):
    with Dashboard(node) as d:
        yield d
    assert f"ssh -N -L {d.address[1]}:127.0.0.1:{d.address[1]} " in d.errors and d.token not in d.errors


@pytest.mark.parametrize("library, text", [("Chart.js", b"Chart.js v"), ("dagre", b"graphlib")])
def test_a_library_is_served_or_reported_as_left_out(node, library, text):
    """A build leaves out the libraries that it does not find."""
    with Dashboard(node) as d, d.open(f"/lib/{library.lower().removesuffix('.js')}.js", Authorization=None) as r:
        is_served = r.status == 200 and r.headers.get_content_type() == "text/javascript" and text in r.read()
    assert is_served != (f"was built without {library}," in d.errors)
    if not is_served:
        pytest.skip(f"the program was built without {library}")


def test_files_need_no_token(board):
    for path, kind, text in [("/", "text/html", b"<title>"), ("/main.js", "text/javascript", b"import")]:
        with board.open(path, Authorization=None) as r:
            assert r.status == 200 and r.headers.get_content_type() == kind and text in r.read()
            policy = r.headers["Content-Security-Policy"]
            assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
            assert r.headers["X-Content-Type-Options"] == "nosniff"
    assert board.status("/", "HEAD") == 200
    assert board.status("/../etc/passwd") == board.status("/metrics") == board.status("/", "POST", "x") == 404


def test_data_needs_the_token(board, node):
    assert json.load(board.open("/api/v1/version")) == node.api("GET", "version")
    assert json.load(board.open("/dashboard.json")) == {"read_only": False}
    for wrong in (
        None,
        "Bearer",
        "Bearer " + board.token[:-1],
        "Bearer " + board.token[:-1] + "x",
        "Bearer " + board.token + "0",
        "Basic " + board.token,
    ):
        assert board.status("/api/v1/services", Authorization=wrong) == 401
        assert board.status("/dashboard.json?token=" + board.token, Authorization=wrong) == 401
        assert board.status("/api/v1/split", "POST", SPLIT, Authorization=wrong) == 401


def test_other_origins_and_rebound_names_are_refused(board):
    for host in ("localhost:9", "127.0.0.1:9", "[::1]:9", "localhost"):  # as through a tunnel
        assert board.status("/api/v1/version", Host=host, Origin="http://" + host) == 200
    for host in ("evil.example:%d" % board.address[1], "localhost.evil.example", "127.0.0.1.evil.example"):
        assert board.status("/", Host=host) == 403
        assert board.status("/api/v1/version", Host=host, Origin="http://" + host) == 403
    assert board.status("http://evil.example/api/v1/version") == 403
    for origin in ("http://evil.example", "null", "http://127.0.0.1:9", "https://%s:%d" % board.address):
        assert board.status("/api/v1/version", Origin=origin) == 403
        assert board.status("/api/v1/split", "POST", SPLIT, Origin=origin) == 403
        with board.open("/api/v1/split", "OPTIONS", Origin=origin) as r:
            assert r.status == 403 and "Access-Control-Allow-Origin" not in r.headers


def test_the_page_may_read_a_run(board, node):
    path = "run?id=" + "a" * 32
    assert json.load(board.open("/api/v1/" + path)) == node.api("GET", path)
    assert board.status("/api/v1/cost-journal") == 403


def test_only_the_routes_of_the_page_are_forwarded(board, node):
    for path in (
        "keys/export",
        "config",
        "identity",
        "debug/log",
        "stat/../keys/export",
        "keys/export?/api/v1/stat",
        "/keys/export",
        "stat%2f..%2fconfig",
        "stat;/../config",
        "STAT",
        "stat/",
    ):
        assert board.status("/api/v1/" + path) == 403, path
    for path in ("objects/../keys/export", "objects/%2e%2e/keys/export", "objects/../../v1/config"):
        assert board.status("/api/v1/" + path) == 404, path  # the node has no such kind
    for path in ("takeover", "leave", "keys/rotate", "delete", "register", "drain", "split/../leave", "stat"):
        assert board.status("/api/v1/" + path, "POST", "{}") == 403, path
    route, policy = routes("tools", v1=1, v2=0), manifest("AuthorizationPolicy", "none", {})
    for body in (
        documents(policy),
        documents(route, policy),
        documents({"kind": "List", "items": [policy]}),
        b"[]",
        b"",
    ):
        assert board.status("/api/v1/apply", "POST", body) == 403, body
    for query in "files=1", "applyset=git&prune=true", "%61pplyset=git":
        assert board.status("/api/v1/apply?" + query, "POST", documents(route)) == 403
    assert board.status("/api/v1/objects/note/default/kept", "DELETE") == 403
    assert board.status("/api/v1/objects/vs/../note/default/kept", "DELETE") == 404
    node.api("GET", "objects/note/default/kept")


def test_every_route_that_the_page_reads_is_forwarded(board):
    scripts = "".join(path.read_text() for path in (ROOT / "mesh/cli/dashboard/page").glob("*.js"))
    read = set(re.findall(r"\bapi\('([\w-]+)'", scripts)) - {"apply", "split"}
    assert "endpoints" in read
    assert [name for name in read if board.status("/api/v1/" + name) == 403] == []


def test_split_and_undo(board, node):
    assert board.status("/api/v1/split", "POST", SPLIT, Origin="http://%s:%d" % board.address) == 200
    assert node.ask().body == b"v2"
    assert board.status("/api/v1/objects/VirtualService/default/tools", "DELETE") == 200
    assert board.status("/api/v1/apply?settle=true", "POST", documents(routes("tools", v1=1, v2=0))) == 200
    assert node.ask().body == b"v1"


def test_only_a_generated_rule_can_be_deleted(mesh):
    node = mesh.node([service(name, v1=mesh.app("v1"), v2=mesh.app("v2")) for name in ("web", "mail")])
    mesh.apply(node, subsets("mail", "v1"), manifest("AuthorizationPolicy", "none", {}))
    node.cli("split", "web", "v1=1", "v2=1")
    with Dashboard(node) as d:
        for path, status in (
            ("vs/default/web", 200),
            ("dr/default/web-versions", 403),
            ("dr/default/mail?only_generated=true", 409),
            ("AuthorizationPolicy/default/none?only_generated=true", 409),
            ("dr/default/mail?only_generated=false&only_generated=true", 400),
            ("dr/default/web-versions?only_generated=true", 200),
        ):
            assert d.status("/api/v1/objects/" + path, "DELETE") == status, path


def test_read_only(node):
    with Dashboard(node, "--read-only") as d:
        assert json.load(d.open("/dashboard.json")) == {"read_only": True}
        assert d.status("/api/v1/objects/vs/default/tools") == 200
        assert d.status("/api/v1/split", "POST", SPLIT) == 403
        assert d.status("/api/v1/apply", "POST", documents(routes("tools", v2=1))) == 403
        assert d.status("/api/v1/objects/vs/default/tools", "DELETE") == 403


def test_a_stranger_with_many_connections_locks_nobody_out(board, node):
    with board.open("/api/v1/events?follow=1") as events, contextlib.ExitStack() as held:
        strangers = [held.enter_context(socket.create_connection(board.address, DEADLINE_S)) for _ in range(300)]
        with pytest.raises(ConnectionResetError):
            strangers[0].recv(1)
        assert board.status("/api/v1/version") == 200
        node.api("POST", "apply", documents(note("streamed", "x")))
        assert any(b"streamed" in line for line in events)


def test_a_bad_body_gets_a_response(board):
    head = f"POST /api/v1/split HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {board.token}\r\n"
    for rest, status in [
        ("Transfer-Encoding: chunked\r\n\r\nzz\r\n", b"400"),
        ("Content-Length: 300000\r\n\r\n" + "x" * (256 * 1024 + 1), b"413"),
    ]:
        with socket.create_connection(board.address, DEADLINE_S) as s:
            s.sendall((head + rest).encode())
            assert s.recv(12)[9:] == status


def test_it_outlives_the_node(mesh):
    n = mesh.node()
    with Dashboard(n) as d, d.open("/api/v1/events?follow=1") as events:
        n.take_over()
        assert d.status("/api/v1/members") == 200
        n.kill()
        with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
            events.read()  # it ends
        with d.open("/api/v1/members") as r:
            assert r.status == 502 and n.socket in json.load(r)["errors"][0]["message"]
        n.start()
        assert d.status("/api/v1/members") == 200
    assert "no node is running" in cli("dashboard", "--socket", n.socket + "x", code=3)[1]


def test_the_browser_gets_a_private_file_instead_of_the_token(node, tmp_path):
    browser, seen = tmp_path / "browser", tmp_path / "seen"
    browser.write_text(f'#!/bin/sh\n{{ echo "$@"; env; }} >{seen}.new && mv {seen}.new {seen}\n')
    browser.chmod(0o755)
    with Dashboard(node, terminal=True, BROWSER=str(browser), SUDO_USER="") as d:
        wait_for("the browser", seen.exists)
        file = pathlib.Path(seen.read_text().splitlines()[0])
        assert d.token not in seen.read_text() and d.url in file.read_text()
        assert file.stat().st_mode & 0o777 == 0o600
        for arguments in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                assert d.token.encode() not in arguments.read_bytes()
    assert not file.exists()
    with Dashboard(node, BROWSER=str(browser), TMPDIR=str(tmp_path)) as d:  # no terminal
        assert d.status("/") == 200 and not list(tmp_path.glob("*.html"))
