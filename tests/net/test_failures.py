"""Applications that fail, hang or are refused: health checks, retries, ejection, timeouts.

When and how often is tested in simulated time. Here the node does each of it at all.
"""

import concurrent.futures
import contextlib
import json
import pathlib
import re
import signal
import socket
import threading

import pytest

from lib.app import App
from lib.gossamer import CHECK, routes, service, subsets
from lib.http1 import Cut, head, request
from lib.wait import BIN, wait_for

ON_DEMAND = {**CHECK, "interval": "1h"}  # one check at the start, and then none


def pair(mesh, health=ON_DEMAND, **kw):
    """A node with applications a and b of one service."""
    a, b = mesh.app("a"), mesh.app("b")
    return mesh.node([service("tools", health, v1=[a, b])], **kw), a, b


def ejection(**policy):
    return subsets("tools", "v1", trafficPolicy={"outlierDetection": policy})


# ---- health checks ----


@pytest.mark.parametrize("check", ["http", "tcp"])
def test_an_unhealthy_instance_gets_no_requests(mesh, check):
    health = CHECK if check == "http" else {"tcp": True, "interval": "100ms", "timeout": "5m"}
    n, a, b = pair(mesh, health)
    for down, up in ((a, b), (b, a)):
        if check == "http":
            down.healthy = False
        else:
            down.stop()
        mesh.wait_endpoints("tools", {down.address: "unhealthy", up.address: "healthy"})
        assert {n.ask().body for _ in range(20)} == {up.name.encode()}
        if check == "http":
            down.healthy = True
        else:
            down.start()
        mesh.wait_endpoints("tools", {down.address: "healthy"})


def test_each_node_reports_why_an_instance_is_unhealthy(mesh):
    _, a, _ = pair(mesh, CHECK)
    other = mesh.node()
    a.healthy = False
    mesh.wait_endpoints("tools", {a.address: "unhealthy"})
    assert re.search(rf"{a.address} +n1 +unhealthy: .*503", other.cli("endpoints")[0])
    assert re.search(rf"tools at {a.address} \(.*503\) on n1", str(other.api("GET", "check")))


def test_an_instance_is_used_after_its_first_good_check(mesh):
    a = mesh.app("a")
    a.healthy = False
    n = mesh.node([service("tools", v1=a)], start=False).start()
    wait_for("a few checks", lambda: a.health_checks > 3)
    assert n.ask().status == 503 and a.requests == []
    a.healthy = True
    mesh.wait_endpoints("tools", {a.address: "healthy"})
    assert n.ask().status == 200


def test_the_reason_of_a_failed_check_is_shown(mesh):
    """With the requests that it affects, and a command that helps."""
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node([service("tools", v1=a, v2=b)])
    mesh.apply(n, subsets("tools", "v1", "v2"), routes("tools", v1=90, v2=10))
    b.healthy = False
    mesh.wait_endpoints("tools", {b.address: "unhealthy"})
    for command in (["endpoints"], ["check"], ["explain", "GET", "http://tools/"]):
        text = n.cli(*command, code=int(command == ["check"]))[0]
        assert "GET /healthz: status 503" in text
        assert ("tools v1=100" in text) == (command != ["endpoints"])


def test_unhealthy_instances_are_used_rather_than_none(mesh):
    n, a, b = pair(mesh, CHECK)
    a.healthy = b.healthy = False
    mesh.wait_endpoints("tools", {a.address: "unhealthy", b.address: "unhealthy"})
    assert {n.ask().status for _ in range(10)} == {200}
    n.wait_counter(10, "gossamer_panic_requests_total")


# ---- retries ----


def test_a_get_without_a_response_is_sent_elsewhere(mesh):
    n, a, b = pair(mesh)
    for i in range(4):
        assert n.ask(target=f"/reset-once/g{i}").status == 200
        assert a.targets().count(f"/reset-once/g{i}") == b.targets().count(f"/reset-once/g{i}") == 1
    n.wait_counter(4, "gossamer_retries_total", cause="reset")


def test_a_post_is_sent_once(mesh):
    n, a, b = pair(mesh)
    m = n.ask("POST", "/reset", body=b"x")
    assert m.status == 503 and "UC" in m.get("Proxy-Status")
    assert len(a.requests + b.requests) == 1


def test_a_refused_connection_is_made_elsewhere(mesh):
    """For any method: nothing was sent yet."""
    n, a, b = pair(mesh)
    a.stop()
    assert {n.ask("POST", body=b"x").body for _ in range(20)} == {b"b"}
    b.stop()
    # A POST on a kept connection fails with UC if the FIN of b has not reached the node yet.
    wait_for("a refused connection", lambda: "UF" in n.ask("POST", body=b"x").get("Proxy-Status"))


# ---- ejection ----


def test_an_instance_that_fails_is_ejected(mesh):
    """Once the other one fails as well, neither is an outlier."""
    n, a, b = pair(mesh)
    mesh.apply(n, ejection(consecutive5xxErrors=1, baseEjectionTime="1h"))
    a.status = b.status = 500
    assert n.ask().status == 500
    out = a if a.requests else b
    wait_for("the ejection", lambda: n.states("tools")[out.address] == "ejected")
    n.wait_counter(1, "gossamer_endpoints_ejected")
    wait_for("the event", lambda: out.address in n.cli("events")[0])
    assert n.ask().status == 500 and len(out.requests) == 1
    wait_for("the end of the ejection", lambda: set(n.states("tools").values()) == {"healthy"})


@pytest.mark.parametrize("is_protected", [True, False])
def test_retries_are_withheld_while_all_instances_fail(mesh, is_protected):
    n, a, b = pair(mesh, proxy={"overload_protection": is_protected})
    vs = routes("tools", v1=1)
    vs["spec"]["http"][0]["retries"] = {"attempts": 3, "retryOn": "5xx"}
    mesh.apply(n, subsets("tools", "v1"), vs)
    a.status = b.status = 500
    responses = [n.ask("POST", body=b"x") for _ in range(40)]
    assert {m.status for m in responses} == {500}
    if is_protected:
        assert len(a.requests + b.requests) < 3 * len(responses)
        assert any("overload_protection" in (m.get("Proxy-Status") or "") for m in responses)
        wait_for("the reason", lambda: "not retried" in n.cli("why", "--service", "tools")[0])
    else:
        assert len(a.requests + b.requests) == 4 * len(responses)


def test_an_ejected_instance_is_tried_again(mesh):
    n, a, b = pair(mesh)
    mesh.apply(n, ejection(consecutive5xxErrors=1, baseEjectionTime="100ms"))
    a.status = b.status = 500
    assert n.ask().status == 500
    a.status = b.status = 200
    wait_for("both to be healthy", lambda: n.ask() and set(n.states("tools").values()) == {"healthy"})
    wait_for("the event", lambda: n.logged("endpoint.readmitted"))


# ---- timeouts ----

SHORT = "100ms"


@pytest.mark.parametrize("part", ["head", "body"])
def test_a_request_that_never_ends_is_408(mesh, part):
    n = mesh.node([service("tools", v1=mesh.app("a"))], timeouts={"head": SHORT, "body_idle": SHORT})
    data = head("POST /echo HTTP/1.1", [("Host", "tools"), ("Content-Length", 10)]) + b"12345"
    with n.client() as c:
        assert c.send(data if part == "body" else data[:30]).response().status == 408
        assert c.until_closed() == b""


class Lingering(App):
    """Sends a FIN with the third response of a connection, without announcing it, and reads on."""

    late = b""

    def _respond(self, stream, m):
        stream.body(m)
        stream.responses = getattr(stream, "responses", 0) + 1
        stream.sock.send(head("HTTP/1.1 200 OK", [("Content-Length", 0)]), socket.MSG_MORE * (stream.responses == 3))
        if stream.responses == 3:
            stream.sock.shutdown(socket.SHUT_WR)
            self.late += stream.sock.recv(100)
        return stream.responses < 3


def test_no_post_follows_a_fin_that_has_arrived(mesh):
    app = Lingering("a")
    mesh.apps.append(app)
    n = mesh.node([service("tools", ON_DEMAND, v1=app)], proxy={"workers": 1})

    def post(_):
        with n.client() as c:
            return [c.ask("POST", body=b"x").status for _ in range(50)]

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert sum(pool.map(post, range(8)), []) == [200] * 400 and app.late == b""


def test_an_idle_connection_is_closed(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))], timeouts={"idle": SHORT})
    with n.client() as c:
        assert c.ask().status == 200
        assert c.until_closed() == b""


def test_no_response_is_504(mesh):
    a = mesh.app("a")
    n = mesh.node([service("tools", v1=a)], timeouts={"response": SHORT})
    m = n.ask("POST", "/silent", body=b"x")
    assert m.status == 504 and "UT" in m.get("Proxy-Status")
    wait_for("the request to arrive", lambda: a.targets() == ["/silent"])


def test_the_timeout_of_a_route(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    vs = routes("tools", v1=1)
    vs["spec"]["http"][0]["timeout"] = SHORT
    mesh.apply(n, subsets("tools", "v1"), vs)
    assert n.ask("POST", "/silent", body=b"x").status == 504


@pytest.mark.parametrize("kind", ["services", "external"])
def test_a_cool_down_holds_on_all_nodes_for_that_key(mesh, kind):
    limited, other = mesh.app("limited"), mesh.app("other")
    limited.raw = b"HTTP/1.1 429 S\r\nRetry-After: 300\r\nContent-Length: 0\r\n\r\n"
    other.raw = b"HTTP/1.1 200 S\r\nContent-Length: 0\r\n\r\n"
    tools = {
        "services": service("tools", v1=[limited, other]),
        "external": {"name": "tools", "targets": [f"http://{a.address}" for a in (limited, other)]},
    }
    n1, n2 = mesh.node(**{kind: [tools[kind]]}), mesh.node(external=[tools[kind]] * (kind == "external"))
    mesh.wait_endpoints("tools", {limited.address: "healthy", other.address: "healthy"})
    wait_for("a 429", lambda: n1.ask(target="/raw", fields=[("X-Api-Key", "a")]) and limited.requests)
    wait_for("n2 to list it", lambda: "cooling for" in n2.cli("endpoints")[0])
    assert {n2.ask(fields=[("X-Api-Key", "a")]).body for _ in range(20)} == {b"other"}
    wait_for("another key to get there", lambda: n2.ask(fields=[("X-Api-Key", "b")]).body == b"limited")


# ---- bugs of the node ----


@pytest.fixture
def buggy(monkeypatch):
    """Nodes run the program with wrong_belief.c. Request it before `mesh`, which it must outlive."""
    program = pathlib.Path(BIN).parent / "tests" / "gossamer_with_a_bug"
    if not program.exists():
        pytest.skip(f"{program} is not built")
    monkeypatch.setattr("lib.gossamer.BIN", str(program))
    monkeypatch.setattr("lib.gossamer.COMPLAINT", re.compile(r"\w+Sanitizer|runtime error:"))


@pytest.mark.parametrize(
    "version, is_faulty", [("1.66.9", False), ("1.67.0", True), ("1.68.1", True), ("1.69.0", False)]
)
def test_check_names_a_library_with_a_known_fault(buggy, mesh, version, is_faulty):
    """The version comes from other_library.c."""
    n = mesh.node(env={"NGHTTP2_VERSION": version})
    found = [f for f in n.api("GET", "check")["check"] if f"nghttp2 {version} has a known fault" in str(f)]
    assert [(f["name"], f["result"]) for f in found] == [("library", "warning")] * is_faulty


@pytest.mark.parametrize("place", ["http1", "tls", "datagram", "decrypted datagram", "frame", "decrypted frame"])
def test_asan_reports_a_read_of_one_byte_past_received_data(buggy, mesh, place):
    """The read is in over_read.c. Its report goes to the node's log, because one in CI's folder fails the stage."""
    if b"__asan_init" not in pathlib.Path(BIN).read_bytes():
        pytest.skip("the program was built without AddressSanitizer")
    options = "log_path=stderr:symbolize=0:abort_on_error=0:exitcode=9"
    if place != "http1":
        mesh.node([service("tools", v1=mesh.app("a"))])
    n = mesh.node(start=False, env={"OVER_READ": place, "ASAN_OPTIONS": options, "UBSAN_OPTIONS": options}).spawn()

    def has_ended():
        with contextlib.suppress(OSError, Cut):
            n.ask(target="/over-read" if place == "http1" else "/")
        return not n.runs()

    wait_for("the read", has_ended)
    mesh.nodes.remove(n)  # otherwise its report fails this test, like any other
    assert n.process.returncode == 9 and n.complaints(), n.tail()
    assert re.search(r"reading (\w+)\n.*AddressSanitizer: \S+ on address \1", n.log_file.read_text(), re.S)


def test_a_failed_assertion_ends_only_its_connection(buggy, mesh):
    def load():
        with near.client() as c:
            while not done.is_set():
                statuses.append(c.ask("POST", "/echo", body=b"fine").status)

    app, statuses, done = mesh.app("a"), [], threading.Event()
    app.raw = b"HTTP/1.1 200 S\r\nContent-Length: 5\r\nConnection: close\r\n\r\nBREAK"
    far = mesh.node([service("tools", v1=app)], env={"GOSSAMER_ABORT": ""})
    near = mesh.node(env={"GOSSAMER_ABORT": ""})
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    with concurrent.futures.ThreadPoolExecutor() as pool, near.client() as held:
        clients = [pool.submit(load) for _ in range(4)]
        try:
            held.send(request(target="/half"))
            for _ in range(10):
                before = len(statuses)
                wait_for("more load", lambda: len(statuses) > before + 8 or any(c.done() for c in clients))
                assert near.ask("POST", "/echo", body=b"BREAK").status == 500  # towards the other node
                with pytest.raises(Cut):
                    far.ask("POST", "/raw", body=b"")  # towards a client
        finally:
            done.set()
        app.release()
        assert held.response().body == b"0123456789" and not any(c.exception() for c in clients)
    assert set(statuses) == {200}
    for n in near, far:
        assert n.counter("gossamer_contained_assertions_total") == 10
        assert [x["at"].rpartition("/")[2].split(":")[0] for x in n.logged("assertion.contained")] == ["body_writer.c"]
        (finding,) = (x for x in n.api("GET", "check")["check"] if x["name"] == "assertions")
        assert finding["result"] == "warning" and "10 assertions" in str(finding)


@pytest.mark.parametrize("body", [b"MORE", b"LESS"])
def test_a_body_of_the_wrong_length_reaches_no_other_request(buggy, mesh, body):
    app = mesh.app("a")
    app.raw = b"HTTP/1.1 200 S\r\nContent-Length: 4\r\n\r\n" + body
    n = mesh.node([service("tools", v1=app)], env={"GOSSAMER_ABORT": ""})
    assert n.ask("POST", "/echo", body=body).status == 500
    assert json.loads(n.ask("POST", "/echo", body=b"fine").body)["body"] == "fine"
    with pytest.raises(Cut):
        n.ask("POST", "/raw", body=b"")
    assert n.counter("gossamer_contained_assertions_total") >= 2


def test_under_test_a_failed_assertion_aborts(buggy, mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    with pytest.raises(Cut):
        n.ask("POST", "/echo", body=b"BREAK")
    n.wait(-signal.SIGABRT)
    assert "assertion failed at" in n.log_file.read_text()
