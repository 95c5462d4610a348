"""TCP services, forwarded ports and detection. The logic is in the simulator."""

import contextlib
import fcntl
import json
import socket
import ssl
import struct
import subprocess
import termios

import pytest

from lib.addresses import new_address
from lib.gossamer import manifest, service, subsets
from lib.http1 import Client, request
from lib.tcp import Echo, Full, connect, read_all
from lib.wait import BIN, DEADLINE_S, wait_for

SETTINGS = b"\0\0\0\4\0\0\0\0\0"
CHECK = {"interval": "100ms", "timeout": "5m"}


def tcp(name, port, protocol="tcp", **instances):
    return {**service(name, CHECK, port, **instances), "protocol": protocol}


def forward(host, **ports):
    """ports: the service and its port, which the local one has, too."""
    return [{"listen": f"{host}:{port}", "to": f"{name}:{port}"} for name, port in ports.items()]


def echoes(s, data=b"ping"):
    s.sendall(data)
    return s.recv(len(data), socket.MSG_WAITALL) == data


@pytest.fixture(scope="module")
def pair(shared):
    """(the node of the clients, the node of the services, the address of its forwarded ports)"""
    host, outside = new_address(), Echo()
    there = shared.node(
        [
            tcp("db", 7001, v1=Echo()),
            tcp("mail", 7002, "auto", v1=Echo(b"220\n")),
            tcp("web", 7003, "auto", v1=shared.app("web")),
            tcp("h2", 7007, "auto", v1=Echo(SETTINGS)),
            tcp("mysql", 11211, "auto", v1=Echo(b"hi")),
            tcp("tls", 7005, v1=Echo(b"1", first=False), v2=Echo(b"2", first=False)),
        ]
    )
    here = shared.node(
        proxy={"forward": forward(host, db=7001, mail=7002, web=7003, outside=7004, tls=7005, missing=7006, h2=7007)},
        external=[
            {
                "name": "outside",
                "port": 7004,
                "protocol": "tcp",
                "targets": [f"tcp://{new_address()}:1", f"tcp://{outside.address}"],
            }
        ],
        access_log={"format": "json", "file": str(shared.folder / "access")},
    )
    shared.wait_endpoints("db", there.states("db"))
    return here, there, host


def test_bytes_half_close_and_reset(pair):
    here, there, host = pair
    for port in 7001, 7004:
        with connect(host, port) as s:
            s.sendall(b"x" * 50000)
            s.shutdown(socket.SHUT_WR)
            assert read_all(s) == b"x" * 50000 + b"bye"
    for n in here, there:
        with n.client() as c:
            assert c.send(request("CONNECT", "db:7001", "db:7001")).response_head().status == 200
            assert echoes(c.sock)
            c.sock.sendall(b"reset")
            with pytest.raises(ConnectionResetError):
                c.sock.recv(1)
    r = here.ask(host="db:7001")
    assert r.status == 404 and b"is a TCP service" in r.body


def test_bytes_arrive_before_the_reset_of_a_client(mesh):
    host = new_address()
    with socket.create_server((new_address(), 5181)) as listener:
        n = mesh.node(
            proxy={"forward": forward(host, out=7001)},
            external=[
                {"name": "out", "port": 7001, "protocol": "tcp", "targets": ["tcp://%s:%d" % listener.getsockname()]}
            ],
        )
        with connect(host, 7001) as client, listener.accept()[0] as server:
            server.settimeout(DEADLINE_S)
            server.sendall(b"hello")
            client.recv(1)  # closing with unread input sends a reset
            n.freeze()
            client.sendall(b"bye")
            client.close()
            n.signal("CONT")
            assert server.recv(9) == b"bye"
            with pytest.raises(ConnectionResetError):
                server.recv(1)


def reset(s):
    s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    s.close()


def bytes_before_reset(s):
    count = 0
    s.settimeout(DEADLINE_S)
    with pytest.raises(ConnectionResetError):
        while part := s.recv(1 << 20):
            count += len(part)
    return count


@pytest.mark.parametrize("protocol", ["tcp", "auto", "http"])
def test_a_reset_drops_no_acknowledged_bytes(mesh, protocol):
    host, upgrade = new_address(), b"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"
    with socket.create_server((new_address(), 5181)) as listener:
        listener.settimeout(DEADLINE_S)
        address = "%s:%d" % listener.getsockname()
        mesh.node(
            [
                {
                    "name": "db",
                    "port": 7001,
                    "protocol": protocol,
                    "instances": [{"address": address, "health": {"enabled": False}}],
                }
            ]
        )
        n = mesh.node(proxy={"forward": forward(host, db=7001)})
        mesh.wait_endpoints("db", {address: "healthy"})
        for direction in 1, -1:
            client = connect(host, 7001)
            client.sendall(b"GET / HTTP/1.1\r\nHost: db\r\n" + upgrade if protocol == "http" else b"\0")
            with client, listener.accept()[0] as server:
                server.recv(4096)
                server.sendall(b"HTTP/1.1 101 OK\r\n" + upgrade if protocol == "http" else b"\0")
                client.recv(4096)
                (writer, reader), sent = (client, server)[::direction], 0
                writer.settimeout(0.2)  # a pause that is too short only makes the case easier
                with contextlib.suppress(TimeoutError):
                    while sent < 64 << 20:
                        sent += writer.send(bytes(1 << 16))
                sent -= struct.unpack("i", fcntl.ioctl(writer, termios.TIOCOUTQ, bytes(4)))[0]
                reset(writer)
                assert bytes_before_reset(reader) >= sent
        if protocol != "http":  # before the node has reached the server
            n.freeze()
            client = connect(host, 7001)
            client.sendall(b"note")
            reset(client)
            n.signal("CONT")
            with listener.accept()[0] as server:
                assert bytes_before_reset(server) == 4


def test_a_reset_reaches_a_client_that_only_writes(mesh):
    host = new_address()
    with socket.create_server((new_address(), 5181)) as listener:
        mesh.node(
            proxy={"forward": forward(host, out=7001)},
            external=[
                {"name": "out", "port": 7001, "protocol": "tcp", "targets": ["tcp://%s:%d" % listener.getsockname()]}
            ],
        )
        with connect(host, 7001) as client, listener.accept()[0] as server:
            for s in client, server:
                s.settimeout(0.2)  # a pause that is too short only makes the case easier
                with contextlib.suppress(TimeoutError):
                    s.sendall(bytes(64 << 20))
            server.close()
            client.settimeout(DEADLINE_S)
            with pytest.raises(ConnectionError):
                client.sendall(bytes(64 << 20))


def test_connections_follow_the_primary(mesh):
    host, old, new = new_address(), Echo(b"1"), Echo(b"2")
    role = Echo(address=(old.listener.getsockname()[0], 5182))
    n = mesh.node(proxy={"forward": forward(host, db=7001)})

    def expect_reset(greeting, change):
        with connect(host, 7001) as s:
            assert s.recv(1) == greeting
            change()
            with pytest.raises(ConnectionResetError):
                s.recv(1)

    register = "register", "--port", "7001", "--protocol", "tcp", "db"
    n.cli(*register, old.address, "--health-port", "5182", "--when-unhealthy", "close")
    expect_reset(b"1", role.stop)
    n.cli(*register, new.address, "--health", "off")
    expect_reset(b"2", lambda: n.cli("deregister", "db", new.address, "--close", "--no-wait"))


def test_close_resets_a_server_that_does_not_read(mesh):
    host = new_address()
    n = mesh.node(proxy={"forward": forward(host, db=7001)})
    with socket.create_server((new_address(), 5181)) as listener:
        address = "%s:%d" % listener.getsockname()
        n.cli("register", "--port", "7001", "--protocol", "tcp", "--health", "off", "db", address)
        with connect(host, 7001) as client, listener.accept()[0] as server:
            client.settimeout(0.2)  # a pause that is too short only makes the case easier
            with contextlib.suppress(TimeoutError):
                client.sendall(bytes(64 << 20))
            n.cli("deregister", "db", address, "--close", "--no-wait")
            wait_for("the reset", lambda: server.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))


@pytest.mark.parametrize("protocol", ["tcp", "http"])
def test_policy_resets_a_client_that_does_not_read(mesh, protocol):
    host, upgrade = new_address(), b"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"
    n = mesh.node(proxy={"forward": forward(host, db=7001)})
    with socket.create_server((new_address(), 5181)) as listener:
        n.cli(
            "register",
            "--port",
            "7001",
            "--protocol",
            protocol,
            "--health",
            "off",
            "db",
            "%s:%d" % listener.getsockname(),
        )
        with connect(host, 7001) as client:
            client.sendall(b"GET / HTTP/1.1\r\nHost: db\r\n" + upgrade if protocol == "http" else b"\0")
            with listener.accept()[0] as server:
                server.recv(4096)
                server.settimeout(0.2)  # a pause that is too short only makes the case easier
                with contextlib.suppress(TimeoutError):
                    server.sendall(b"HTTP/1.1 101 OK\r\n" + upgrade + bytes(64 << 20))
                mesh.apply(n, manifest("AuthorizationPolicy", "deny", {}))
                wait_for("the reset", lambda: client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))


def test_close_does_not_wait_for_another_instance(mesh):
    host, apps = new_address(), {"one": (7001, Echo(b"1")), "two": (7002, Echo(b"2"))}
    there = mesh.node()
    mesh.node(proxy={"forward": forward(host, one=7001, two=7002)})
    for name, (port, app) in apps.items():
        there.cli("register", "--port", str(port), "--protocol", "tcp", name, app.address)
        mesh.wait_endpoints(name, {app.address: "healthy"})
    with connect(host, 7001) as kept, connect(host, 7002) as closed:
        assert kept.recv(1) + closed.recv(1) == b"12"
        there.cli("deregister", "one", apps["one"][1].address, "--no-wait")
        there.cli("deregister", "two", apps["two"][1].address, "--close", "--no-wait")
        with pytest.raises(ConnectionResetError):
            closed.recv(1)
        assert echoes(kept)


def test_the_protocol_is_detected(pair):
    here, there, host = pair
    with connect(host, 7007) as s:  # an HTTP/2 server speaks first, but is no TCP service
        wait_for("the server to speak", lambda: there.counter("gossamer_tcp_connections_closed_total", service="h2"))
        s.sendall(b"\1\r\n")
        assert s.recv(12) == b"HTTP/1.1 400"
    with connect(host, 7002) as s:
        assert s.recv(4) == b"220\n" and echoes(s)
    with Client((host, 7003)) as c:
        seen = c.ask(target="/echo", host="localhost").body
        assert b'"localhost"' in seen and b"x-forwarded-client-cert" in seen.lower()
    assert "accepts the tunnel" in here.cli("explain", "CONNECT", "mail:7002")[0]
    assert "accepts the tunnel" not in here.cli("explain", "CONNECT", "mysql:11211")[0]


def test_a_request_cannot_pass_as_bytes(pair):
    _, there, host = pair
    forged = b"\r\nX-Forwarded-Client-Cert: forged\r\n\r\n"
    for start, rest in (b"PURGE", b" / HTTP/1.1" + forged), (b"GET\0", b" / HTTP/1.1" + forged):
        opened = there.counter("gossamer_tcp_connections_opened_total", service="web")
        with connect(host, 7003) as s, pytest.raises(ConnectionResetError):
            s.sendall(start)
            wait_for("bytes", lambda: there.counter("gossamer_tcp_connections_opened_total", service="web") > opened)
            s.sendall(rest)
            s.recv(1)
    with connect(host, 7002) as s:  # this server has shown that it speaks another protocol
        assert s.recv(4) == b"220\n" and echoes(s, forged)


def test_policy_reaches_connections_to_removed_endpoints(mesh):
    """Local and from another node, to a target, and in an old process."""
    host, servers = new_address(), {"v1": Echo(), "v2": Echo()}
    outside = {"name": "out", "port": 7003, "protocol": "tcp", "targets": [f"tcp://{Echo().address}"]}
    there = mesh.node(
        [tcp("db", 7001, v1=servers["v1"]), tcp("log", 7002, v2=servers["v2"])],
        external=[outside],
        proxy={"forward": forward(host, db=7001, out=7003)},
    )
    mesh.node(proxy={"forward": forward(host, log=7002)})
    mesh.wait_endpoints("log", there.states("log"))
    with connect(host, 7001) as old, contextlib.ExitStack() as stack:
        assert echoes(old)
        there.take_over()
        local, remote, target = (stack.enter_context(connect(host, port)) for port in (7001, 7002, 7003))
        assert echoes(local) and echoes(remote) and echoes(target)
        there.config.update(services=[], external=[])
        there.write()
        there.signal("HUP")
        wait_for("their removal", lambda: not there.states("db") and not there.states("log"))
        for spec, cut, kept in (
            ({"selector": {"matchLabels": {"version": "v1"}}}, [old, local], [remote, target]),
            ({}, [remote, target], []),
        ):
            mesh.apply(there, manifest("AuthorizationPolicy", "deny", spec))
            for s in cut:
                with pytest.raises(ConnectionResetError):
                    s.recv(1)
            assert all(map(echoes, kept))


def test_the_server_name_chooses_the_version(shared, pair):
    here, _, host = pair

    def to(subset):
        return [{"destination": {"host": "tls", "subset": subset}}]

    shared.apply(
        here,
        subsets("tls", "v1", "v2"),
        manifest(
            "VirtualService",
            "tls",
            {
                "hosts": ["tls"],
                "tls": [{"match": [{"sniHosts": ["tls"]}], "route": to("v2")}],
                "tcp": [{"route": to("v1")}],
            },
        ),
    )
    for name, version in ("tls", b"2"), ("other", b"1"):
        hello = ssl.MemoryBIO()
        with contextlib.suppress(ssl.SSLWantReadError):
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
                ssl.MemoryBIO(), hello, server_hostname=name
            ).do_handshake()
        with connect(host, 7005) as s:
            s.sendall(hello.read())
            assert s.recv(1) == version
        assert f"subset v{version.decode()}" in here.cli("explain", "CONNECT", "tcp://tls:7005", "--sni", name)[0]


def test_an_open_connection_is_visible(shared, pair):
    here, there, host = pair

    def row():
        return next((r for r in here.json("edges", "db")["edges"] if r["caller"] == "node/" + here.name), {})

    before = row()
    with subprocess.Popen(
        [BIN, "tap", "db", "--count", "1", "--socket", there.socket],
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as tap:
        assert "waiting" in tap.stderr.readline()
        with connect(host, 7001) as s:
            assert echoes(s, b"x" * 1234)
            assert row()["open_connections"] == 1 and row()["secured"]
            assert row()["sent_bytes"] - before.get("sent_bytes", 0) == 1234
            assert " OPEN " in here.cli("stat")[0]
            assert there.counter("gossamer_tcp_received_bytes_total", service="db", direction="inbound") >= 1234
            assert (
                "tcp://db:7001" in (line := tap.communicate(timeout=DEADLINE_S)[0])
                and "still open received=1234" in line
            )
            s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def logged():
        lines = (shared.folder / "access").read_text().split("\n")[:-1]
        return [r.get("open") for r in map(json.loads, lines) if r["sent_bytes"] == 1234]

    wait_for("both lines of the access log", lambda: (shared.folder / "access").exists() and logged() == [True, None])
    assert row()["open_connections"] == 0 and row()["connection_mean_ms"] > 0


def test_why_points_to_a_wrong_protocol(mesh):
    """All services are declared as HTTP, but only `web` speaks it. The node closes silent connections."""
    host = new_address()
    n = mesh.node(
        [
            tcp("queue", 7001, "http", v1=Echo(b"INFO\r\n")),
            tcp("web", 7002, "http", v1=mesh.app("web")),
            tcp("h2", 7003, "http", v1=Echo(SETTINGS)),
        ],
        proxy={"forward": forward(host, queue=7001, web=7002)},
        timeouts={"head": "300ms"},
    )

    def causes(name):
        return " ".join(r.get("why", "") for r in n.json("why", "--service", name)["why"])

    wait_for("a response", lambda: n.ask(host="web:7002").status == 200)
    for port in 7002, 7001:
        with connect(host, port) as s:
            assert read_all(s) == b""
    wait_for("the silent client", lambda: "speaks first, give it protocol: tcp" in causes("queue"))
    assert "speaks first" not in causes("web")
    wait_for("the hint", lambda: n.ask(host="h2:7003") and "protocol: http2" in causes("h2"))


def test_a_refused_connection_is_explained(shared, pair):
    here, _, host = pair
    policy = manifest(
        "AuthorizationPolicy",
        "db",
        {
            "action": "DENY",
            "targetRefs": [{"kind": "Service", "name": "db"}],
            "rules": [{"to": [{"operation": {"paths": ["/admin"]}}]}],
        },
    )
    assert "db:7001 is a TCP service" in json.dumps(shared.apply(here, policy))
    for port in 7001, 7006:
        with pytest.raises(ConnectionResetError), connect(host, port) as s:
            s.recv(1)
    why = {
        r["host"]: r
        for r in reversed(here.json("why")["why"])
        if r["at"] == here.name and r["status"] != 200 and r["method"] == "CONNECT"
    }
    assert "AuthorizationPolicy default/db rules[0]" in why["db:7001"]["why"]
    assert "no service missing" in why["missing:7006"]["why"]
    assert " CONNECT tcp://db:7001\n" in here.cli("why", why["db:7001"]["id"])[0]
    assert "leads to missing:7006" in json.dumps(here.api("GET", "check"))
    here.cli("delete", "AuthorizationPolicy", "db")


def test_connections_outlive_a_take_over_but_a_kill_resets_them(mesh):
    host = new_address()
    n = mesh.node([tcp("db", 7001, v1=Echo())], proxy={"forward": forward(host, db=7001)})
    with connect(host, 7001) as old:
        assert echoes(old)
        n.config["proxy"]["forward"].insert(0, {"listen": f"{host}:7002", "to": "db:7001"})
        n.take_over()
        wait_for("check to list the old process", lambda: f"process {n.retired[0].pid} " in n.cli("check")[0])
        assert echoes(old)
    assert n.retired[0].wait(DEADLINE_S) == 0
    with connect(host, 7001) as kept, connect(host, 7002) as added:
        assert echoes(kept) and echoes(added)
        n.kill()
        with pytest.raises(ConnectionResetError):
            kept.recv(1)


@pytest.mark.parametrize(
    "kind, spec",
    [
        ("VirtualService", {"hosts": ["web"], "http": [{"directResponse": {"status": 403}}]}),
        ("RateLimit", {"host": "web", "limits": [{"requests": 100, "match": [{"uri": {"prefix": "/admin"}}]}]}),
    ],
)
def test_http_0_9_avoids_no_rule(mesh, kind, spec):
    host = new_address()
    node = mesh.node([tcp("web", 7001, "auto", v1=Echo())], proxy={"forward": forward(host, web=7001)})
    with connect(host, 7001) as s:
        assert echoes(s, b"GET key\r\n")
    mesh.apply(node, manifest(kind, "web", spec))
    for line in b"GET /admin\r\n", b"GET admin\r\n", b"GET /admin":
        with connect(host, 7001) as s, pytest.raises(ConnectionResetError):
            s.sendall(line)
            if not line.endswith(b"\n"):
                s.shutdown(socket.SHUT_WR)
            s.recv(1) if line.endswith(b"\n") else read_all(s)
    with connect(host, 7001) as s:
        assert echoes(s, b"*1\r\n$4\r\nPING\r\n")


def test_strict_admits_a_local_client_that_writes_and_closes(mesh):
    def write_and_close(node, ip, resets=False):
        node.freeze()
        with connect(ip, 7001) as s:
            s.sendall(b"line")
            s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
        node.signal("CONT")

    addresses, other = (new_address(), new_address()), {"name": "other", "identity": {"uid": 4321}, "instances": []}
    with socket.create_server((new_address(), 0)) as server:
        server.settimeout(DEADLINE_S)
        address = "%s:%d" % server.getsockname()
        log = {
            "name": "log",
            "port": 7001,
            "protocol": "tcp",
            "instances": [{"address": address, "health": {"enabled": False}}],
        }
        nodes = [
            mesh.node(services, proxy={"forward": forward(ip, log=7001)})
            for ip, services in zip(addresses, ([other, log], [other]))
        ]
        mesh.wait_endpoints("log", {address: "healthy"})
        mesh.apply(nodes[0], manifest("PeerAuthentication", "all", {"mtls": {"mode": "STRICT"}}))
        for node, ip in zip(nodes, addresses):
            for resets in (False, True):
                write_and_close(node, ip, resets)
                with server.accept()[0] as s:
                    assert s.recv(9) == b"line"
        mesh.apply(
            nodes[0],
            manifest("AuthorizationPolicy", "known", {"rules": [{"from": [{"source": {"principals": ["*"]}}]}]}),
        )
        write_and_close(nodes[1], addresses[1])
        wait_for("the denial", lambda: "could not be identified" in str(nodes[0].logged("authz.denied")))


def test_a_server_that_hangs_up_attracts_no_connections(mesh):
    host, servers = new_address(), [Echo(b"here"), Full()]
    mesh.node([tcp("db", 5432, v1=servers)], proxy={"forward": forward(host, db=5432)})
    mesh.wait_endpoints("db", {server.address: "healthy" for server in servers})
    with contextlib.ExitStack() as stack:
        refused = 0
        for _ in range(200):
            s = stack.enter_context(connect(host, 5432))
            if s.recv(4, socket.MSG_WAITALL) == b"full":
                refused += 1
                read_all(s)
                s.close()
    assert refused < 120  # about a third; by their open connections alone, nearly all
