"""The admin server: every route, who may use it, and what it counts.

TCP           /live /ready /metrics and nothing else
unix socket   everything; the command line uses nothing else
"""

import os
import socket
import stat

import pytest

from lib import metrics
from lib.gossamer import documents, note, routes, service, subsets
from lib.http1 import Client, request
from lib.wait import wait_for

READS = [
    "version",
    "config",
    "members",
    "events",
    "services",
    "endpoints",
    "stat",
    "objects",
    "analyze",
    "check",
    "debug/blocks",
    "debug/log",
]
WRITES = [
    "apply",
    "delete",
    "split",
    "drain",
    "undrain",
    "weight",
    "leave",
    "debug/block",
    "debug/unblock",
    "debug/log",
]


@pytest.fixture(scope="module")
def node(shared):
    n = shared.node([service("tools", v1=shared.app("v1"), v2=shared.app("v2"))], args=["--allow-faults"])
    shared.apply(n, subsets("tools", "v1", "v2"), routes("tools", v1=1, v2=0))
    return n


@pytest.mark.parametrize("path", ["/live", "/ready", "/metrics"])
def test_open_to_everybody(node, path):
    assert node.request("GET", path, tcp=True)[0] == node.request("GET", path)[0] == 200
    assert node.request("HEAD", path, tcp=True) == (200, b"")


def test_a_rebound_name_is_refused_on_loopback(node):
    for host, status in [("evil.example:4191", 403), ("127.0.0.1:4191", 200), ("[::1]", 200)]:
        assert node.request("GET", "/metrics", headers={"Host": host}, tcp=True)[0] == status


@pytest.mark.parametrize("what", READS)
def test_reads(node, what):
    """A JSON document with a member named after the path; only through the unix socket."""
    assert what.rpartition("/")[2] in node.api("GET", what) or what == "analyze"
    assert node.request("GET", f"/api/v1/{what}", tcp=True)[0] == 403


@pytest.mark.parametrize("what", WRITES)
def test_writes_are_for_the_unix_socket(node, what):
    assert node.request("POST", f"/api/v1/{what}", b"{}", tcp=True)[0] == 403
    browser = {"Origin": "http://example.org"}
    assert node.request("POST", f"/api/v1/{what}", b"{}", browser)[0] == 403
    assert node.request("PUT", f"/api/v1/{what}", b"{}")[0] == 405


WRONG = [
    ("GET", "nothing", None, 404),
    ("GET", "objects?kind=pods", None, 404),
    ("GET", "objects/vs/default/none", None, 404),
    ("DELETE", "objects/vs/default/none", None, 404),
    ("GET", "explain?url=", None, 400),
    ("POST", "apply?dryrun=1", b"{}", 400),
    ("POST", "apply", b"\xff\xfe\x00", 422),
    ("POST", "split", b"#" * ((1 << 20) + 1), 413),
    ("POST", "delete", b"", 422),
    ("POST", "split", b'{"service": "tools", "weights": {"v1": 1}}', 422),
    ("POST", "drain", b'{"target": 1}', 422),
    ("POST", "undrain", b'{"target": "tools", "reason": "x"}', 422),
    ("POST", "weight", b'{"target": "tools/n1", "weight": 1001}', 422),
    ("POST", "debug/block", b"", 400),
    ("POST", "debug/log?level=loud", b"", 400),
]


@pytest.mark.parametrize("method, path, body, status", WRONG, ids=[f"{w[0]} {w[1]}" for w in WRONG])
def test_wrong_requests_change_nothing(node, method, path, body, status):
    before = node.api("GET", "objects")
    assert node.api(method, path, body, status)["errors"][0]["message"]
    assert node.api("GET", "objects") == before


def test_objects_by_http(node, shared):
    shared.apply(node, note("hello", "x"))
    doc = node.api("GET", "objects/Note/default/hello")
    assert doc["spec"] == {"text": "x"} and doc["metadata"]["resourceVersion"]
    node.api("DELETE", "objects/Note/default/hello")
    node.api("GET", "objects/Note/default/hello", status=404)


def test_explain_by_http(node):
    doc = node.api("GET", "explain?method=GET&url=http://tools/&header=x:y")
    assert doc["route"]["rule"]["backends"][0]["subset"] == "v1"


def test_the_socket_is_for_its_group(node):
    mode = os.stat(node.socket).st_mode
    assert stat.S_ISSOCK(mode) and stat.S_IMODE(mode) == 0o660
    assert stat.S_IMODE(node.state.stat().st_mode) == 0o700


def test_junk_does_not_hurt(node):
    for junk in (
        b"\0\1\2",
        b"GET /metr",
        b"GET  / HTTP/1.1\r\n\r\n",
        b"POST /api/v1/apply HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999\r\n\r\n",
    ):
        with socket.create_connection(node.admin) as s:
            s.sendall(junk)
        with socket.socket(socket.AF_UNIX) as s:
            s.connect(node.socket)
            s.sendall(junk)
    assert node.api("GET", "members")


def test_scrapers_do_not_lock_out_operators(node):
    scrapers = [socket.create_connection(node.admin) for _ in range(80)]
    assert node.api("GET", "members")
    for s in scrapers:
        s.close()


# ---- counters ----


def test_each_request_is_counted_once(mesh):
    app = mesh.app("v1")
    n = mesh.node([service("tools", v1=app), service("empty")])
    for _ in range(20):
        n.ask("POST", body=b"x")
    for _ in range(3):
        n.ask(target="/status/500")
        n.ask(host="empty")
    with n.client() as c:
        c.send(b"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n").response()
    wait_for("the counters", lambda: n.stat("tools", "inbound") == {"200": 20, "500": 3})
    wait_for("the counters", lambda: n.stat("tools") == {"200": 20, "500": 3})
    wait_for("the counters", lambda: n.stat("empty") == {"503": 3, "UH": 3})
    tools = {"service": "tools", "direction": "outbound"}
    n.wait_counter(23, "gossamer_requests_total", **tools)
    n.wait_counter(3, "gossamer_responses_total", status_code="500", **tools)
    n.wait_counter(1, "gossamer_requests_unrouted_total", reason="bad_head")
    out, _ = n.cli("stat", "tools", "-o", "wide")
    assert "outbound" in out and "23" in out


def test_callers_cannot_make_new_series(mesh):
    n = mesh.node([service("tools", v1=mesh.app("v1"))])

    def names():
        data = metrics.parse(n.request("GET", "/metrics", tcp=True)[1].decode())
        return {(s.name, *sorted(s.labels.items())) for rows in data.values() for s in rows}

    n.ask(host="nobody"), n.ask()
    wait_for("the counters", lambda: n.stat("tools", "inbound") == {"200": 1})
    before = names()
    for i in range(50):
        n.ask("GET", f"/{i}", "tools" if i % 2 else f"nobody{i}")
    assert names() == before


def test_several_files_in_one_request(node, shared):
    """POST apply?files=2: "LENGTH NAME\\n", then the file, for each."""
    files = [documents(note("a", "1")), documents(note("b", "2"))]
    body = b"".join(b"%d f%d\n%b" % (len(f), i, f) for i, f in enumerate(files))
    assert len(node.api("POST", "apply?files=2", body)["applied"]) == 2
    node.api("POST", "delete", documents(note("a", "1"), note("b", "2")))


def test_pipelined_scrapes_get_one_response(mesh):
    with Client(mesh.node().admin) as c:
        assert not c.send(request(target="/metrics") * 3).response().keeps
