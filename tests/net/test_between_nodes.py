"""Requests between nodes, and what operators do with nodes and instances.

n1 has tools v1, n2 has tools v2, n3 has none         clients call any of them
"""

import contextlib
import json
import pathlib
import re
import socket
import struct
import threading

import pytest

from lib.gossamer import manifest, route, routes, service, subsets
from lib.http1 import Client, Cut, request
from lib.issuer import Issuer, secure
from lib.tcp import Echo
from lib.wait import wait_for

RULE = subsets("tools", "v1", "v2")


def three(mesh):
    mesh.node([service("tools", v1=mesh.app("v1"))])
    mesh.node([service("tools", v2=mesh.app("v2"))])
    mesh.node()
    return mesh


@pytest.fixture(scope="module")
def nodes(shared):
    return three(shared).nodes


@pytest.fixture
def clean(shared, nodes):
    """Without policy, before and after."""

    def clear():
        for o in nodes[0].api("GET", "objects")["objects"]:
            if o["kind"] != "Note":
                nodes[0].api("DELETE", f"objects/{o['kind']}/{o['namespace']}/{o['name']}?force=true")

    clear()
    yield shared
    clear()


def versions(n, count=20, **kw):
    return {n.ask(**kw).body.decode() for _ in range(count)}


# ---- requests ----


def test_a_canary_is_in_effect_on_every_node(clean, nodes):
    clean.apply(nodes[2], RULE, routes("tools", v1=50, v2=50))
    assert all(versions(n, 30) == {"v1", "v2"} for n in nodes)
    for n, wanted in zip(nodes, ("v1", "v2", "v1")):
        n.cli("split", "tools", f"{wanted}=100")
        assert all(versions(x) == {wanted} for x in nodes)


def test_an_experiment_is_in_effect_on_every_node(clean, nodes):
    experiment = {"match": [{"headers": {"x-experiment": {"exact": "v2"}}}], **route("tools", v2=1)}
    clean.apply(nodes[2], RULE, routes("tools", experiment, route("tools", v1=1)))
    for n in nodes:
        assert versions(n) == {"v1"} and versions(n, fields=[("X-Experiment", "v2")]) == {"v2"}


def test_a_request_is_counted_at_both_ends(clean, nodes):
    n1, n2, n3 = nodes
    clean.apply(n1, RULE, routes("tools", v2=1))
    before, served = n3.stat("tools").get("200", 0), n2.stat("tools", "inbound").get("200", 0)
    versions(n3, 10)
    wait_for(
        "the counters",
        lambda: (n3.stat("tools")["200"] - before, n2.stat("tools", "inbound")["200"] - served) == (10, 10),
    )
    assert n3.stat("tools", "inbound") == {}


def test_any_node_knows_why_a_request_failed(nodes):
    n1, n2, n3 = nodes
    answer = n1.ask(host="nobody")
    assert answer.status == 404
    told = n3.cli("why", answer.get("x-request-id")[:13])[0]
    assert "node n1" in told and "404 NR: no service nobody on port 80" in told
    assert "no node knows" in n2.cli("why", "x", code=1)[1]


def test_any_node_knows_why_a_request_was_slow(clean, nodes):
    n1, n2, n3 = nodes
    trace = "4bf92f3577b34da6a3ce929d0e0e4736"
    delay = {"delay": {"fixedDelay": "100ms", "percentage": {"value": 100}}}
    clean.apply(n1, RULE, routes("tools", {"fault": delay, **route("tools", v2=1)}))
    for n, name, status in ((n1, "first", 200), (n3, "second", 500)):
        n.ask(
            target=f"/status/{status}",
            fields=[("X-Request-Id", name), ("traceparent", f"00-{trace}-00f067aa0ba902b7-00")],
        )

    def calls(*args):
        return sorted(
            r["id"] for r in n2.json("why", *args)["why"] if r.get("trace") == trace and r["direction"] == "outbound"
        )

    wait_for("both calls", lambda: calls("--slow") == calls(trace) == ["first", "second"])
    assert calls() == ["second"] and "first" in n2.cli("why", "--slow", "-o", "wide")[0]
    details, _, others = n2.cli("why", "first")[0].partition("The calls of trace")
    assert "in a delay that a rule has injected" in details and "second" in others


def test_any_node_shows_what_an_open_request_waits_for(mesh):
    app, db = mesh.app("v1"), Echo()
    n1 = mesh.node(
        [
            service("tools", v1=app),
            {"name": "db", "port": 5432, "protocol": "tcp", "instances": [{"address": db.address}]},
        ]
    )
    n2 = mesh.node()
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    mesh.wait_endpoints("db", {db.address: "healthy"})
    assert n1.cli("why", "--open")[0] == "no request is open\n"
    with n2.client() as listening, n2.client() as hanging:
        listening.send(request("CONNECT", "db:5432", "db:5432") + b"hello")
        wait_for("the connection", lambda: "bytes on an open connection" in n1.cli("why", "--open")[0])
        hanging.send(request(target="/hold?q=private", fields=[("X-Request-Id", "hangs")]))
        wait_for("the request", lambda: app.requests)
        _, first, last = n1.cli("why", "--open")[0].splitlines()  # one row for each call, although two nodes have it
        assert re.search(rf"n2\S* +tools +{app.address} +hangs +the response \(", first) and " db " in last
        assert len(re.findall(r"still open: it has waited \S+ for the response\n", n2.cli("why", "hangs")[0])) == 2
        assert re.search(r" nobody +n2 +n1 +TCP\n", n1.cli("why", "--open", "-o", "wide")[0])
        assert "/hold?q=*******" in n1.cli("why", "--open", "-o", "json")[0]
        assert "--slow" in n1.cli("why", "--open", "--slow", code=2)[1]
        app.release()
        assert hanging.response().status == 200


def test_bodies_between_nodes(nodes):
    body = bytes(range(256)) * 4000
    seen = json.loads(nodes[2].ask("POST", "/echo", body=body).body)
    assert seen["body"].encode("latin-1") == body
    assert len(nodes[2].ask(target="/bytes/3000000").body) == 3000000


def test_a_get_is_sent_to_another_node(nodes, shared):
    for i in range(4):
        assert nodes[2].ask(target=f"/reset-once/node{i}").status == 200
        assert [a.targets().count(f"/reset-once/node{i}") for a in shared.apps] == [1, 1]


def test_another_protocol_between_nodes(nodes):
    """A WebSocket, for example."""
    with nodes[2].client() as c:
        c.send(request(target="/switch", fields=[("Connection", "Upgrade"), ("Upgrade", "x")]))
        assert c.line() == b"HTTP/1.1 101 S"
        assert {"upgrade": "x", "connection": "upgrade"}.items() <= dict(c.fields()).items()
        c.send(b"hello")
        assert c.take(5) == b"hello"
        c.send(b"bye")
        c.sock.shutdown(socket.SHUT_WR)
        assert c.take(3) == b"bye"
        c.until_closed()


def test_a_request_that_goes_in_circles(mesh):
    """The instance is the port of another node, where applications send their requests."""
    n1 = mesh.node()
    n2 = mesh.node([{"name": "circle", "instances": [{"address": "%s:%d" % n1.outbound}]}])
    mesh.wait_endpoints("circle", {"%s:%d" % n1.outbound: "healthy"})
    m = n2.ask(host="circle")
    assert m.status == 508 and "error=proxy_loop_detected" in m.get("Proxy-Status")
    assert n1.stat("circle")["508"] <= 20


# ---- operators ----


def test_drain_and_undrain_a_node(clean, nodes):
    n1, _, n3 = nodes
    assert n3.json("drain", "n1", "--reason", "a new disk")["confirmed"] == 3
    assert all(versions(n) == {"v2"} for n in nodes)
    assert set(n1.states("tools").values()) == {"draining", "healthy"}
    out, _ = n3.cli("explain", "GET", "http://tools/")
    assert "a new disk" in out
    n1.cli("undrain", "n1")
    assert set(n3.states("tools").values()) == {"healthy"}


def test_drain_an_instance(clean, nodes, shared):
    nodes[0].cli("drain", f"tools/{shared.apps[1].address}")
    assert all(versions(n) == {"v1"} for n in nodes)


def test_weight(clean, nodes):
    """0 is nothing at all, and 100 is normal."""
    nodes[0].cli("weight", "tools/n1", "0")
    assert all(versions(n) == {"v2"} for n in nodes)
    nodes[0].cli("weight", "tools/n2", "0", code=1)  # nothing would be left
    nodes[0].cli("weight", "tools/n1", "100")
    assert [e["weight"] for e in nodes[2].json("endpoints", "tools")["endpoints"]] == [100, 100]


def test_maintenance_survives_restarts(mesh):
    three(mesh).nodes[2].cli("drain", "n1")
    for n in mesh.nodes:
        n.stop()
        n.start()
        mesh.wait_members()
    mesh.wait_endpoints("tools", {mesh.apps[0].address: "draining", mesh.apps[1].address: "healthy"})
    assert all(versions(n) == {"v2"} for n in mesh.nodes)


def test_maintenance_is_an_object(clean, nodes):
    clean.apply(nodes[0], manifest("Maintenance", "x", {"node": "n2", "drain": True}))
    assert versions(nodes[2]) == {"v1"}
    assert nodes[2].json("get", "Maintenance", "x")["spec"] == {"node": "n2", "drain": True}


# ---- nodes that end ----


class Load:
    """GETs without a pause at one node, until it is left."""

    def __init__(self, node):
        self.node, self.over, self.count, self.failed = node, False, 0, []
        self.thread = threading.Thread(target=self._run)

    def _run(self):
        while not self.over:
            try:
                m = self.node.ask()
                if m.status != 200:
                    self.failed.append(m)
            except (OSError, Cut) as e:
                self.failed.append(e)
            self.count += 1

    def more(self):
        was = self.count
        wait_for("more requests", lambda: self.count > was + 50)

    def __enter__(self):
        self.thread.start()
        self.more()
        return self

    def __exit__(self, *exc):
        self.over = True
        self.thread.join()


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_no_get_fails_when_a_node_ends(mesh, how):
    """And when it returns."""
    n1, _, n3 = three(mesh).nodes
    with Load(n3) as load:
        getattr(n1, how)()
        load.more()
        n1.start()
        mesh.wait_endpoints("tools", {a.address: "healthy" for a in mesh.apps})
        load.more()
    assert load.failed == []


def test_a_stopping_node_finishes_requests_of_others(mesh):
    app = mesh.app("a")
    n1 = mesh.node([service("tools", v1=app)])
    n2 = mesh.node()
    with n2.client() as c:
        c.send(request(target="/hold"))
        wait_for("the request", lambda: app.requests)
        n1.signal("TERM")
        wait_for("n2 to know", lambda: set(n2.states("tools").values()) == {"draining"})
        app.release()
        assert c.response().body == b"a"
    n1.wait()


def test_a_service_returns_with_its_only_node(mesh):
    n1 = mesh.node([service("tools", v1=mesh.app("a"))])
    n2 = mesh.node()
    assert n2.ask().status == 200
    n1.kill()
    mesh.wait_members(n1="dead")
    assert n2.ask().status == 503
    n1.start()
    wait_for("it to be served", lambda: n2.ask().status == 200)


# ---- the port between nodes ----


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes((kind, flags)) + struct.pack(">I", stream) + payload


def as_member(n, terms=None):
    """A connection to the inbound port, with a certificate of the mesh. terms: of a limited node."""
    issuer = Issuer.of_mesh(n.config["gossip"]["key_file"], n.cli("node", "identity", "bundle")[0])
    svid = n.folder / "svid", "spiffe://cluster.local/node/stranger"
    files = issuer.write_limited(*svid, n.config["gossip"]["key_file"], terms) if terms else issuer.write(*svid)
    c = Client(n.inbound)
    c.sock = secure(c.sock, files)
    return c


def answer(node, terms=None, ends=True, **fields):
    """One HTTP/2 request, as nodes send them. Returns the header block of the response."""
    block = b"".join(b"\0%c%b%c%b" % (len(k), k.encode(), len(v), v.encode()) for k, v in fields.items())
    with as_member(node, terms) as c:
        c.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0) + frame(1, 4 + ends, 1, block))
        while True:
            header = c.take(9)
            payload = c.take(int.from_bytes(header[:3], "big"))
            if header[3] == 1:
                return payload


OK = b"\x88"  # status 200 in HPACK


def test_only_instances_of_the_node_can_be_reached(nodes, shared):
    n1, app, other = nodes[0], *shared.apps

    def connect(authority, name):
        fields = {
            ":method": "CONNECT",
            ":authority": authority,
            "gossamer-service": name,
            "gossamer-stream": "1",
            "gossamer-caller": "node/stranger",
        }
        return answer(n1, **fields)[:1]

    assert connect(app.address, "default/tools:80") == OK
    assert connect("127.0.0.1:22", "default/tools:80") != OK
    assert connect(app.address, "default/other:80") != OK
    assert connect(other.address, "default/tools:80") != OK


def test_only_a_full_node_may_name_the_account_of_a_stream(nodes, shared):
    def connect(account, terms=None):
        fields = {
            ":method": "CONNECT",
            ":authority": shared.apps[0].address,
            "gossamer-service": "default/tools:80",
            "gossamer-stream": "1",
            "gossamer-caller": "node/stranger",
            "gossamer-account": account,
        }
        return answer(nodes[0], terms, **fields)

    assert connect("shop/web")[:1] == connect("", "stranger 1 ")[:1] == OK
    assert b"403" in connect("shop/web", "stranger 1 ")
    for account in (
        "web",
        "shop/",
        "/web",
        "shop/web/x",
        "./web",
        ".." + "/web",
        "shop/..",
        "shop/a;URI=x",
        "shop/a%2fb",
    ):
        assert b"403" in connect(account), account


def test_a_peer_without_tls_cannot_keep_an_evicted_connection(mesh):
    """It has an idle stream on each connection, and ignores GOAWAY. An address may have 512."""
    app = mesh.app("v1")
    n = mesh.node([service("tools", v1=app)], identity={"mode": "off"}, proxy={"workers": 1})
    mesh.node(identity={"mode": "off"})  # from now on, connections from this host count as a member's
    fields = {
        ":method": "CONNECT",
        ":authority": app.address,
        "gossamer-service": "default/tools:80",
        "gossamer-stream": "1",
    }
    block = b"".join(b"\0%c%b%c%b" % (len(k), k.encode(), len(v), v.encode()) for k, v in fields.items())
    with contextlib.ExitStack() as stack:

        def connect():
            c = stack.enter_context(Client(n.inbound))
            c.send(
                b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
                + frame(4, 0, 0)
                + frame(4, 1, 0)
                + frame(1, 4, 1, block)
                + frame(0, 0, 1, b"GET / HTTP/1.1\r\nHost: tools\r\n\r\n")
            )
            header = None
            while not header or header[3] != 0:  # DATA
                header = c.take(9)
                c.take(int.from_bytes(header[:3], "big"))

        def descriptors():
            return len(list(pathlib.Path(f"/proc/{n.process.pid}/fd").iterdir()))

        def exceeds_the_limit():
            with contextlib.suppress(Cut, OSError):  # if no other one has been idle for long enough
                connect()
            return n.counter("gossamer_mesh_connections_evicted_total") >= 20

        before = descriptors()
        for _ in range(511):
            connect()
        wait_for("evicted connections", exceeds_the_limit)
        wait_for("that they are closed", lambda: descriptors() - before < 512 + 10)


def test_other_nodes_may_not_use_the_admin_api(nodes):
    """But for the two questions that nodes ask each other."""

    def get(path):
        return answer(
            nodes[0], **{":method": "GET", ":scheme": "http", ":path": path, ":authority": "node.gossamer.internal"}
        )[:1]

    assert get("/api/v1/digest") == OK
    assert get("/api/v1/debug/blocks") != OK
    assert get("/api/v1/objects") != OK


def test_a_limited_node_may_not_read_other_nodes(nodes):
    """It cannot choose its role with the authority, where workers pass that on."""
    table = (pathlib.Path(__file__).parents[2] / "mesh/node/api/routes.def").read_text()
    closed = re.findall(r'"GET", "(\S+)", \w+, FULL\)', table)
    forbidden = b"403"

    def get(path, terms, authority="node.gossamer.internal"):
        return answer(nodes[0], terms, **{":method": "GET", ":scheme": "http", ":path": path, ":authority": authority})

    assert "/api/v1/journal" in closed and get("/api/v1/journal", None)[:1] == OK
    assert get("/api/v1/digest", "stranger 1 ")[:1] == OK
    for path in closed:
        assert forbidden in get(path + "x" * path.endswith("/"), "stranger 1 "), path
    for authority in "full+node", "1+full+node":
        assert forbidden in get("/api/v1/journal", "stranger 1 ", authority)
    wait_for("a line in the log", lambda: nodes[0].logged("peer.denied"))


def test_a_post_of_a_node_changes_no_policy_and_must_end(nodes):
    post = {":method": "POST", ":scheme": "http", ":path": "/api/v1/apply", ":authority": "node.gossamer.internal"}
    assert b"403" in answer(nodes[0], **post)
    assert b"503" in answer(nodes[0], ends=False, **post)


def test_it_speaks_nothing_but_http_2(nodes):
    n1 = nodes[0]
    for junk in (request(), b"\x16\x03\x01\x00\x05hello"):
        with as_member(n1) as c:
            c.send(junk).until_closed()
    n1.wait_counter(2, "gossamer_requests_unrouted_total", reason="mux_preface")
