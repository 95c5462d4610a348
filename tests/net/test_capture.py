"""Calls by name, and the guard. These cases change routes, rules and /etc, so they run only inside private.py."""

import contextlib
import json
import os
import pathlib
import pwd
import re
import shutil
import signal
import socket
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import private
from lib.gossamer import COMPLAINT, cli, documents, manifest, service
from lib.http1 import Client
from lib.tcp import Echo, connect, read_all
from lib.wait import BIN, DEADLINE_S, ROOT, environment, wait_for

pytestmark = pytest.mark.skipif(
    not private.MARK.exists(),
    reason="capture needs private namespaces: "
    + os.environ.get("GOSSAMER_NOT_PRIVATE", "run pytest through tests/net/private.py"),
)

HOSTS, RESOLV = pathlib.Path("/etc/hosts"), pathlib.Path("/etc/resolv.conf")
HERE, HERE_TOO, HERE_V6 = "10.9.0.1", "10.9.0.3", "fd00:9::1"


def sh(command):
    return subprocess.run(command, shell=True, check=True, capture_output=True, text=True).stdout


def machine():
    """All that capture must leave as it was."""
    return (
        HOSTS.read_bytes(),
        HOSTS.stat().st_mode,
        RESOLV.read_bytes(),
        sorted(os.listdir("/etc")),
        sh("nft list ruleset; ip -4 route show table all; ip rule; ip address show dev lo").replace("linkdown ", ""),
    )


def as_in_nft_1_0(listing):
    """Debian 13's nft prints a test of TCP's flags in another form than Debian 12's, and than `capture show`."""
    return listing.replace("flags & (syn | ack) == syn", "flags syn / syn,ack")


def names():
    lines = [line.split() for line in HOSTS.read_text().splitlines() if line.endswith(" # gossamer")]
    return {name: words[0] for words in lines for name in words[1:-2]}


def wait_names(*wanted):
    wait_for(f"the names {wanted}", lambda: set(wanted) <= names().keys())


def ask(name, *args, port=80, **kw):
    with Client((name, port)) as c:
        return c.ask(*args, **{"host": name, **kw})


def tcp(name, port, address, protocol="tcp"):
    return {
        "name": name,
        "port": port,
        "protocol": protocol,
        "instances": [{"address": address, "health": {"tcp": True, "interval": "100ms", "timeout": "5m"}}],
    }


def findings(node, name="guard"):
    """{name: message} of what `check` has against capture and the guard."""
    p = subprocess.run(
        [BIN, "check", "-o", "json", "--timeout", "60s", "--socket", node.socket],
        capture_output=True,
        env=environment(),
    )
    return {
        x["name"]: x["message"]
        for x in json.loads(p.stdout)["check"]
        if x["result"] != "ok"
        and x["name"] != "podman"  # it depends on this machine's packages
        and (x["group"] == "capture" or x["name"] == name)
    }


class Capture:
    def __init__(self, folder):
        self.log, self.process = folder / "capture.log", None

    def start(self, path, program=(BIN,), stdin=subprocess.DEVNULL, **env):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [*program, "capture", "run"], stdin=stdin, stderr=log, env=environment(GOSSAMER_SOCKET=path, **env)
            )

    def stop(self, how=signal.SIGINT):
        self.process.send_signal(how)
        assert self.process.wait(DEADLINE_S) == (-how if how == signal.SIGKILL else 0), self.log.read_text()


@pytest.fixture
def capture(tmp_path):
    """Every test ends with the proof that stopping removes every trace."""
    before, c = machine(), Capture(tmp_path)
    yield c
    if c.process.poll() is None:
        c.stop()
    print(c.log.read_text())
    assert not COMPLAINT.search(c.log.read_text())
    assert machine() == before


@pytest.fixture
def reaches():
    """reaches(host, port): can another host connect? That host is a thread with a network of its own."""

    def attempt(host, port):
        with contextlib.suppress(ConnectionRefusedError), connect(host, port):
            return True
        return False

    with ThreadPoolExecutor(1, initializer=private.call, initargs=("unshare", private.CLONE_NEWNET)) as other:
        sh(f"""ip link add here type veth peer name there netns {other.submit(threading.get_native_id).result()}
               ip address add {HERE}/24 dev here; ip address add {HERE_TOO}/24 dev here
               ip address add {HERE_V6}/64 dev here nodad; ip link set here up""")
        other.submit(
            sh,
            """ip address add 10.9.0.2/24 dev there; ip address add fd00:9::2/64 dev there nodad
                            ip link set there up""",
        ).result()

        def from_there(host, port):
            return other.submit(attempt, host, port).result()

        from_there.connect = lambda host, port: other.submit(connect, host, port).result()
        yield from_there
        sh("ip link delete here")


# ---- calls ----


def test_every_protocol_works_by_name(mesh, capture):
    web, outside = mesh.app("web"), mesh.app("outside")
    there = mesh.node(
        [
            service("web", v1=web),
            service("cart", namespace="shop", v1=mesh.app("cart")),
            tcp("db", 5432, Echo(b"hello").address),
            tcp("mail", 2525, Echo(b"220").address, "auto"),
            tcp("any", 81, web.address, "auto"),
        ]
    )
    here = mesh.node(
        external=[{"name": "llm", "targets": [f"http://{outside.address}"], "preserve_host": True}],
        services=[{"name": "me", "identity": {"uid": 0}, "instances": []}],
    )
    mesh.wait_endpoints("web", there.states("web"))
    mesh.apply(
        here,
        manifest(
            "VirtualService",
            "front",
            {"hosts": ["front", "www.example.com"], "http": [{"route": [{"destination": {"host": "web"}}]}]},
        ),
    )
    capture.start(here.socket)
    wait_names("web", "db", "mail", "any", "llm", "front")

    for name in "web", "web.mesh", "web.default.mesh", "web.default.svc.cluster.local", "front", "front.mesh":
        assert ask(name).body == b"web"
    wait_for("the counts", lambda: here.stat("web") == there.stat("web", "inbound") == {"200": 6})
    assert re.search("^me ", there.cli("edges")[0], re.M)
    assert ask("cart.shop.mesh").body == ask("cart.mesh").body == b"cart"
    assert all(n.endswith((".mesh", ".svc.cluster.local")) for n in names() if "." in n) and "cart" not in names()
    assert [n["message"].split()[2] for n in here.json("analyze")["notes"]] == ["www.example.com"]

    # The address decides. Only a host outside the mesh does not get a foreign Host header.
    for name, port in ("web", 80), ("any", 81):
        assert ask(name, port=port, host="llm").body == b"web" and web.requests[-1].get("Host") == "llm"
    assert ask("web", "GET", "http://example.com/", host="example.com").body == b"web"
    assert [ask("llm", host=h).body for h in ("llm", "evil.example")] == [b"outside"] * 2
    assert [r.get("Host") for r in outside.requests] == ["llm", "llm.default.mesh"]
    assert "loop" in here.ask(target=f"http://{names()['web']}/", host=names()["web"]).get("Proxy-Status")

    with Client(("web", 80)) as c:
        c.send(b"GET /switch HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        assert c.line().startswith(b"HTTP/1.1 101 ") and c.fields() and c.send(b"frame").take(5) == b"frame"
    for name, port, greeting in ("db", 5432, b"hello"), ("mail", 2525, b"220"):
        with connect(name, port) as s:
            assert s.recv(len(greeting), socket.MSG_WAITALL) == greeting
            s.sendall(b"ping")
            s.shutdown(socket.SHUT_WR)
            assert read_all(s) == b"pingbye"
    with connect("web", 80) as s:  # HTTP/2: SETTINGS, and GET / with the :authority x
        s.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0\0\0\6\1\5\0\0\0\1\x82\x86\x84\x01\1x")
        seen = b""
        while b"\0\0\0\1web" not in seen:
            assert (more := s.recv(4096))
            seen += more

    with pytest.raises(ConnectionResetError), connect("web", 22) as s:
        s.recv(1)
    wait_for("the reason", lambda: "no service web.default.mesh on port 22" in here.cli("why")[0])


def test_register_returns_when_the_name_works(mesh, capture):
    here, there, app = mesh.node([service("first", v1=mesh.app("a"))]), mesh.node(), mesh.app("b")
    capture.start(here.socket)
    wait_names("first")
    for name, node in ("near", here), ("far", there):
        node.cli("register", name, app.address)
        assert name in names() and ask(name).status == 200
    assert "proxy port" in here.cli("register", "my.app", app.address)[1]


def test_the_proxy_port_asks_for_the_namespace_of_a_name_that_only_the_hosts_file_has(mesh, capture):
    node = mesh.node([service("web", namespace="shop", v1=mesh.app("a")), service("other", v1=mesh.app("b"))])
    capture.start(node.socket)
    wait_names("web")
    assert ask("web").status == node.ask(target="http://web.shop/", host="web.shop").status == 200
    response = node.ask(target="http://web/", host="web")
    assert response.status == 508 and b"NAME.NAMESPACE" in response.body


def is_refused(host, port=5432):
    try:
        connect(host, port).close()
    except ConnectionError as e:
        return isinstance(e, ConnectionRefusedError)
    return False


def test_a_tcp_service_without_endpoints_refuses_connections(mesh, capture):
    app = Echo(b"hi")
    here = mesh.node(
        [
            tcp("db", 5432, "127.0.0.1:1"),
            tcp("web", 80, "127.0.0.1:2", "http"),
            tcp("spare", 5432, Echo(b"ho").address),
        ],
        start=False,
    ).start()
    there = mesh.node()
    capture.start(here.socket)
    wait_names("db", "web")
    wait_for("the refusal", lambda: is_refused("db"))
    assert (
        f"db.default at {names()['db']}:5432, because none of its endpoints is ready" in here.cli("capture", "show")[0]
    )
    assert ask("web").status == 503
    here.take_over()
    assert is_refused("db")
    wait_for("the new process", lambda: here.api("GET", "capture")["process"])

    # Each command returns when the kernel has its effect.
    there.cli("register", "db", app.address, "--port", "5432", "--protocol", "tcp")
    with connect("db", 5432) as s:
        assert s.recv(2) == b"hi"
        there.cli("weight", f"db/{app.address}", "0", "--force")
        assert is_refused("db")
        s.sendall(b"ping")
        assert s.recv(4) == b"ping"
    mesh.apply(
        there,
        manifest("VirtualService", "db", {"hosts": ["db"], "tcp": [{"route": [{"destination": {"host": "spare"}}]}]}),
    )
    with connect("db", 5432) as s:
        assert s.recv(2) == b"ho"

    capture.process.send_signal(signal.SIGSTOP)
    try:
        here.cli("delete", "virtualservice", "db")
        assert "outdated" in findings(here)["refusals"]
    finally:
        capture.process.send_signal(signal.SIGCONT)
    wait_for("the refusal", lambda: is_refused("db") and "refusals" not in findings(here))
    here.kill()
    wait_for("the refusal to end with its node", lambda: names()["db"] not in sh("nft list ruleset"))


def test_a_new_service_has_had_no_outage(mesh, capture):
    node = mesh.node([tcp("old", 1, Echo().address)])
    capture.start(node.socket)
    wait_names("old")
    wait_for("the capture", lambda: (node.api("GET", "capture")["process"] or {}).get("capturing"))
    address = Echo()
    address.stop()
    register = "register", "db", address.address, "--port", "5432", "--protocol", "tcp"
    node.cli(*register, "--timeout", "100ms", code=4)
    wait_names("old", "db")
    wait_for("the refusal", lambda: is_refused("db"))
    host, _, port = address.address.rpartition(":")
    with socket.create_server((host, int(port)), backlog=1024):
        node.cli(*register)
        assert "no ready endpoint" not in node.cli("events")[0]
        node.cli("weight", f"db/{address.address}", "0", "--force")
        node.cli("weight", f"db/{address.address}", "100")
        assert node.cli("events")[0].count("default/db had no ready endpoint") == 1


def test_nothing_is_refused_before_the_first_health_check(mesh, capture):
    with socket.create_server(("127.0.0.1", 0)) as slow:
        db = tcp("db", 5432, "127.0.0.1:%d" % slow.getsockname()[1])
        db["instances"][0]["health"] = {"http": "/", "interval": "100ms", "timeout": "5m"}
        node = mesh.node([db], start=False).start()
        capture.start(node.socket)
        wait_names("db")
        assert not node.api("GET", "capture")["refused"] and not is_refused("db")
    wait_for("the refusal", lambda: is_refused("db"))


def test_other_traffic_and_other_programs_are_left_alone(mesh, capture):
    node, other = mesh.node([service("web", v1=mesh.app("web"))]), Echo(address=("0.0.0.0", 80))
    original = HOSTS.read_text()
    with connect("127.0.0.1", 80) as session:
        capture.start(node.socket)
        wait_for("capture", lambda: "web" in names() and (node.api("GET", "capture")["process"] or {}).get("capturing"))
        assert RESOLV.read_text() == "nameserver 127.0.0.1\n"
        rules = [
            line.strip()
            for line in as_in_nft_1_0(sh("nft flush ruleset; nft list ruleset")).splitlines()
            if "daddr" in line
        ]
        assert (
            rules
            == node.json("capture", "show")["process"]["rules"]
            == [
                'iif "lo" ip daddr 240.66.0.0/16 tcp flags syn / syn,ack ip daddr . tcp dport @refused4 reject with tcp reset',
                'iif "lo" ip daddr 240.66.0.0/16 meta l4proto tcp tproxy ip to %s:%d accept' % node.outbound,
                'iif "lo" ip daddr 240.66.0.0/16 meta l4proto tcp reject with tcp reset',
                "ip daddr 240.66.0.0/16 drop",
            ]
        )
        assert names()["web"] in node.cli("capture", "show")[0] and ask("web").body == b"web"
        capture.process.send_signal(signal.SIGHUP)
        assert "another process owns" in cli("capture", "run", "--socket", node.socket, code=1)[1]

        HOSTS.write_text(original + "10.1.1.1 printer\n")
        sh("ip route delete 240.66.0.0/16 table local")
        wait_names("web")
        wait_for("the route", lambda: "240.66" in sh("ip route show table local"))
        assert "printer" in HOSTS.read_text() and ask("web").body == b"web"
        sh("sed -i /printer/d /etc/hosts")

        node.kill()
        with pytest.raises(ConnectionRefusedError):
            connect("web", 80)
        session.sendall(b"ping")
        assert session.recv(4) == b"ping"
    capture.stop(signal.SIGKILL)
    assert names()
    cli("capture", "clean")
    other.stop()


def test_connections_and_addresses_outlive_the_process(mesh, capture):
    app = mesh.app("web")
    node = mesh.node([service("web", v1=app)], proxy={"workers": 1})
    capture.start(node.socket)
    wait_names("web")
    before = names()
    with Client(("web", 80)) as idle:
        assert idle.ask(host="other").body == b"web"
        capture.process.send_signal(signal.SIGSTOP)  # the new process must not need it
        node.config["proxy"]["workers"] = 3
        node.config["services"] += [service(f"s{i}", v1=app) for i in range(3)]
        node.take_over()
        assert node.retired[0].wait(DEADLINE_S) == 0
        assert idle.ask(host="other").body == b"web"
        assert {ask("web").body for _ in range(20)} == {b"web"}
        capture.process.send_signal(signal.SIGCONT)
    wait_names("s0", "s1", "s2")
    assert before.items() <= names().items()

    node.kill()
    del node.config["services"][1]
    node.write()
    node.start()
    wait_for("s0 to go", lambda: "s0" not in names())
    assert before.items() <= names().items()

    # Without its own file, the node takes the addresses from the hosts file.
    node.kill()
    capture.stop(signal.SIGKILL)
    HOSTS.write_text(HOSTS.read_text().replace(before["web"] + " ", "240.66.7.7 "))
    (node.state / "addresses.state").write_text("damaged")
    node.start()
    capture.start(node.socket)
    wait_for("capture", lambda: (node.api("GET", "capture")["process"] or {}).get("capturing"))
    assert names()["web"] == "240.66.7.7"


def test_a_mounted_hosts_file_on_a_full_disk_stays_whole(mesh, capture):
    disk, original = mesh.folder / "disk", HOSTS.read_text().rjust(4090, "\n")
    disk.mkdir()
    sh(f"mount -t tmpfs -o size=8k small {disk}; echo >{disk}/filler")
    (disk / "hosts").write_text(original)
    private.mount(disk / "hosts", HOSTS, None, private.MS_BIND)
    try:
        node = mesh.node([service("web", v1=mesh.app("web"))])
        capture.start(node.socket)
        assert "No space" in wait_for("the finding", lambda: findings(node).get("hosts"))
        assert HOSTS.read_text() == original
        (disk / "filler").unlink()
        wait_names("web")
        capture.stop()
        assert HOSTS.read_text() == original
    finally:
        sh(f"umount -l {HOSTS} {disk}")


def test_a_host_without_ipv4(mesh, capture):
    """There, AI_ADDRCONFIG omits IPv4 addresses. Node.js uses that flag."""
    node = mesh.node([service("web", v1=mesh.app("web"))])
    capture.start(node.socket)
    sh("ip link add v6 up type veth; ip address add fd00:6::1/64 dev v6 nodad")
    wait_for("the address", lambda: "web" in names() and "240.66.0.1/32" in sh("ip address show dev lo"))
    assert socket.getaddrinfo("web", 80, flags=socket.AI_ADDRCONFIG)[0][4][0] == names()["web"]
    assert ask("web").body == b"web"
    wait_for("check to pass", lambda: not findings(node))
    capture.stop()
    sh("ip link delete v6")


# ---- names ----


def serve_dns(server, known):
    with contextlib.suppress(OSError):
        while (packet := server.recvfrom(512))[0]:
            query, client = packet
            end = query.index(b"\0", 12)
            name = bytes(c if c > 32 else 46 for c in query[13:end]).decode()
            exists = name in known or name.endswith(".wild.test")
            answer = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4\x0a\1\1\1" if exists and query[end + 2] == 1 else b""
            header = struct.pack(
                "!5H", 0x8180 if exists else 0x8182 if name == "flaky.corp.test" else 0x8183, 1, bool(answer), 0, 0
            )
            server.sendto(query[:2] + header + query[12 : end + 5] + answer, client)


def test_a_real_name_is_never_hidden(mesh, capture):
    hosts, resolv, app = HOSTS.read_text(), RESOLV.read_text(), mesh.app("app")
    real = {
        "db": "the DNS",
        "router": "the DNS",
        "n1": "a node",
        "printer": "/etc/hosts",
        "wpad": "/etc/hosts",
        "flaky": "the DNS fails",
        "vault": "a server",
    }
    HOSTS.write_text(hosts + "10.1.1.2 Printer\n")
    RESOLV.write_text(resolv + "search wild.test corp.test\n")
    node = mesh.node(
        [service(name, v1=app) for name in [*real, "web"]],
        external=[{"name": "secrets.example", "targets": ["https://vault"]}],
    )
    mesh.apply(
        node,
        manifest(
            "ServiceEntry",
            "pg",
            {
                "hosts": ["pg.prod.svc.cluster.local"],
                "resolution": "DNS",
                "ports": [{"name": "a", "number": 1, "protocol": "TCP"}],
            },
        ),
    )
    real |= {"web.default.svc.cluster.local": "the DNS has", "pg.prod.svc.cluster.local": "a server"}

    def omitted():
        return {k: v for h in node.api("GET", "capture")["capture"] for k, v in h["omitted"].items()}

    with socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.bind(("127.0.0.1", 53))
        server = threading.Thread(
            target=serve_dns, args=(dns, {"db.corp.test", "router", "web.default.svc.cluster.local"})
        )
        server.start()
        try:
            capture.start(node.socket)
            wait_names("web")
            wait_for("all verdicts", lambda: omitted().keys() == real.keys() and "yet" not in str(omitted()))
            assert all(why.startswith(real[name]) for name, why in omitted().items())
            assert [n for n in names() if "." not in n] == ["web"] and ask("db.mesh").body == b"app"
            wait_for("the warning", lambda: findings(node).keys() == {"names"})
        finally:
            dns.sendto(b"", ("127.0.0.1", 53))
            server.join()

    # The node remembers real names while the DNS is down, and the search list is gone.
    RESOLV.write_text(resolv)
    node.config["services"].append(service("new", v1=app))
    node.take_over()
    wait_names("new", "flaky")
    assert [n for n in names() if "." not in n] == ["flaky", "new", "web"]
    assert not real.keys() - {"flaky"} & names().keys()
    capture.stop()
    HOSTS.write_text(hosts)


def test_the_node_is_not_trusted(mesh, capture):
    good = b"range 240.66.0.0/16\nlistener 127.0.0.1:1\nhost 240.66.1.1 web localhost\n"

    def send(kind, payload, fds=()):
        """Returns the problems in the next status."""
        socket.send_fds(link, [struct.pack("II", len(payload), kind) + payload], fds)
        size = 0
        while size == 0:  # the confirmation of a plan is empty
            size = struct.unpack("II", link.recv(8, socket.MSG_WAITALL))[0]
        return json.loads(link.recv(size, socket.MSG_WAITALL))["problems"]

    with (
        socket.socket(socket.AF_UNIX) as server,
        socket.socket() as unbound,
        socket.socket() as foreign,
        socket.create_server(("127.0.0.1", 0)) as local,
    ):
        server.bind(str(mesh.folder / "evil"))
        server.listen()
        server.settimeout(DEADLINE_S)
        capture.start(server.getsockname())
        with server.accept()[0] as link:
            link.settimeout(DEADLINE_S)
            assert link.recv(4096).startswith(b"POST /api/v1/capture ")
            assert send(2, good + b"guard 127.0.0.1:22\n") == {}
            assert "line 4" in send(2, good + b"host 240.66.1.2 bank.example\n")["plan"]
            assert "line 1" in send(2, good.replace(b"240.66", b"8.8"))["plan"]
            foreign.setsockopt(socket.SOL_IP, 15, 1)  # IP_FREEBIND
            foreign.bind(("8.8.8.8", 1))
            foreign.listen()
            for s in unbound, foreign:
                assert "listener" in send(1, b"", [s.fileno()])
                assert not s.getsockopt(socket.SOL_IP, socket.IP_TRANSPARENT)
                assert "listener" not in send(1, b"", [local.fileno()])
            assert names() == {"web": "240.66.1.1"} and "dport 22" not in sh("nft list ruleset")
            key = struct.pack("!B16sH", 4, socket.inet_aton("127.0.0.1"), local.getsockname()[1])
            link.sendall(struct.pack("II", len(key), 6) + key)
            wait_for("the refusal of a real address", lambda: "127.0.0.1 . " in sh("nft list ruleset"))
            assert not is_refused(*local.getsockname())


def test_a_lingering_socket_does_not_stall_the_process(mesh, capture):
    """Closing such a socket waits for a peer that never reads. The kernel closes the second one of a message."""

    def lingering():
        s = socket.create_connection(deaf.getsockname())
        s.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while s.send(bytes(1 << 20)):
                pass
        s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 3600))
        return s

    plan = b"range 240.66.0.0/16\nlistener 127.0.0.1:1\nhost 240.66.1.1 web\n"
    with socket.socket(socket.AF_UNIX) as server, socket.create_server(("127.0.0.1", 0)) as deaf:
        server.bind(str(mesh.folder / "evil"))
        server.listen()
        server.settimeout(DEADLINE_S)
        capture.start(server.getsockname())
        with server.accept()[0] as link:
            capture.process.send_signal(signal.SIGSTOP)  # so that it gets the last copies
            os.waitid(os.P_PID, capture.process.pid, os.WSTOPPED)
            with lingering() as first, lingering() as second:
                socket.send_fds(link, [struct.pack("II", 0, 1)], [first.fileno(), second.fileno()])
            link.sendall(struct.pack("II", len(plan), 2) + plan)
            capture.process.send_signal(signal.SIGCONT)
            wait_names("web")


def test_another_user_cannot_pose_as_the_node(mesh, capture):
    node = mesh.node([service("web", v1=mesh.app("web"))])
    capture.start(node.socket)
    wait_names("web")
    node.stop()
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(node.socket)
        try:
            os.seteuid(65534)
        except OSError:
            pytest.skip("this user namespace has no second user")
        server.listen()
        os.seteuid(0)
        wait_for("the refusal", lambda: "capture.refused" in capture.log.read_text())


def test_a_stranger_on_the_device_of_an_address_gets_no_request(mesh):
    """The node caches the device of an instance's address. This address comes late, and then moves."""
    address = ("10.9.1.1", 8010)

    def listener(uid, device):
        s = socket.socket()
        os.fchown(s.fileno(), uid, 0)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device.encode())
        s.bind(address)
        s.listen(1024)
        return s

    def wait_state(state):
        wait_for(state, lambda: list(node.states("web").values()) == [state])

    try:
        with socket.socket() as probe:
            os.fchown(probe.fileno(), 4242, 0)
    except OSError:
        pytest.skip("this user namespace has no second user")
    web = {**tcp("web", 80, "%s:%d" % address, "http"), "listener_uid": 4242}
    web["instances"][0]["health"] |= {"fall": 1, "rise": 1}
    node = mesh.node([web], start=False).start()
    sh("ip link add first up type veth peer name second; ip link set second up")
    try:
        for device in "first", "second":
            sh(f"ip address add {address[0]}/32 dev {device}")
            with listener(4242, device):
                wait_state("healthy")
            with listener(4243, device):
                assert node.ask(host="web").status == 503
                wait_state("unhealthy")
            sh(f"ip address flush dev {device}")
    finally:
        sh("ip link delete first")


# ---- the guard ----


def test_the_guard(mesh, reaches, capture):
    pathlib.Path("/etc/ssh").mkdir()
    pathlib.Path("/etc/ssh/sshd_config").write_text("Port 2222\n")
    listeners = [
        socket.create_server(("::", 8001), family=socket.AF_INET6, dualstack_ipv6=True),
        socket.create_server((HERE, 8002)),
        socket.create_server(("0.0.0.0", 8003)),
        socket.create_server(("::", 8004), family=socket.AF_INET6),
        socket.create_server(("", 2222)),
    ]
    listeners += [socket.create_server(("0.0.0.0", 8004)), socket.create_server((HERE_TOO, 8005))]
    for s in listeners:
        s.listen(1024)  # for the health checks
    node = mesh.node(
        [
            tcp("strict", 1, "127.0.0.1:8001"),
            tcp("one", 1, f"{HERE}:8002"),
            tcp("open", 1, "127.0.0.1:8003"),
            tcp("two", 1, "127.0.0.1:8004"),
            tcp("ssh", 1, "127.0.0.1:2222"),
        ]
    )
    node.config["services"][0]["instances"][0]["labels"] = {"app": "strict"}
    node.config["services"].append(tcp("down", 1, f"{HERE}:8005"))
    node.config["capture"] = {"guard": False}

    def reload():
        count = len(node.logged("config.reloaded"))
        node.write()
        node.signal("HUP")
        wait_for("the reload", lambda: len(node.logged("config.reloaded")) > count)

    reload()
    mesh.apply(
        node,
        manifest(
            "PeerAuthentication", "strict", {"selector": {"matchLabels": {"app": "strict"}}, "mtls": {"mode": "STRICT"}}
        ),
        manifest("AuthorizationPolicy", "open", {"targetRefs": [{"kind": "Service", "name": "open"}]}),
    )
    assert "strict at" in findings(node)["guard"] and reaches(HERE, 8001)
    capture.start(node.socket)
    wait_for("the guard", lambda: (node.api("GET", "capture")["process"] or {}).get("guarded"))
    assert not reaches(HERE, 8001) and not reaches(HERE_V6, 8001) and reaches(HERE, 8002)
    assert findings(node)["guard"].endswith(": open at 0.0.0.0:8003")

    node.config["capture"] = {"guard": True}
    reload()
    wait_for("the guard of all", lambda: not reaches(HERE, 8003))
    node.kill()
    assert not any(reaches(*a) for a in [(HERE, 8001), (HERE, 8002), (HERE_TOO, 8003), (HERE_V6, 8004)])
    assert reaches(HERE, 2222) and reaches(HERE_TOO, 8005)
    connect(HERE, 8003).close()  # the node's user passes
    listeners[1].close()
    listeners[1] = socket.create_server(("0.0.0.0", 8002))
    wait_for("the guard to follow the instance", lambda: not reaches(HERE_TOO, 8002))
    for s in listeners:
        s.close()
    shutil.rmtree("/etc/ssh")


def test_an_enforced_policy_turns_the_guard_on(mesh, reaches, capture):
    def apply(action, *options, dry_run=False):
        policy = manifest("AuthorizationPolicy", "p", {"action": action, "rules": [{}], "targetRefs": [target]})
        policy["metadata"]["annotations"] = {"istio.io/dry-run": "true"} if dry_run else {}
        return " ".join("".join(other.cli("apply", *options, "-", stdin=documents(policy).decode())).split())

    target = {"kind": "Service", "name": "db"}
    with (
        socket.create_server(("", 8031), backlog=1024),
        socket.create_server(("", 8032), backlog=1024),
        reaches.connect(HERE, 8031),
    ):
        node = mesh.node([tcp("db", 1, "127.0.0.1:8031"), tcp("cache", 1, "127.0.0.1:8032")])
        other = mesh.node()
        note = f"turns the guard on for default/db:1 on {node.name},"
        text = apply("DENY", "--dry-run")
        assert note not in text and "the guard would refuse it only once capture runs" in text
        capture.start(node.socket)
        wait_names("db")
        assert "guard" not in apply("AUDIT") + apply("DENY", dry_run=True) and reaches(HERE, 8031)
        for action in "DENY", "ALLOW":
            assert note in apply(action, "--dry-run") and reaches(HERE, 8031)
            text = apply(action)
            assert note in text and "10.9.0.2 has" in text and "the guard would refuse its next one" in text
            assert not reaches(HERE, 8031) and reaches(HERE, 8032)  # as soon as it is confirmed
            assert "guard" not in apply("DENY") + apply("AUDIT") and reaches(HERE, 8031)
        assert not [row for row in other.json("authz")["authz"] if row["client"] == node.name]

        node.config["capture"] = {"guard": False}
        node.write()
        node.signal("HUP")
        wait_for("the reload", lambda: node.logged("config.reloaded"))
        assert "guard" not in apply("DENY") and reaches(HERE, 8031)


def reaches_as(uid, host, port):
    command = ["bash", "-c", f"exec 3<>/dev/tcp/{host}/{port}"]
    return subprocess.run(command, user=uid, capture_output=True, timeout=DEADLINE_S, cwd="/").returncode == 0


def test_the_guard_refuses_other_local_users(mesh, reaches, capture):
    if int(pathlib.Path("/proc/self/uid_map").read_text().split()[2]) < 65536:
        pytest.skip("other users need root")
    own, declared, listed, stranger, nobody = 4241, 4242, 4243, 4244, pwd.getpwnam("nobody").pw_uid

    def list_users(*users):
        count = len(node.logged("config.reloaded"))
        node.config["capture"] = {"guard_users": list(users)}
        node.write()
        node.signal("HUP")
        wait_for("the reload", lambda: len(node.logged("config.reloaded")) > count)

    def passing(host, port):
        return {uid for uid in (0, own, declared, listed, stranger, nobody) if reaches_as(uid, host, port)}

    with (
        socket.create_server(("::", 8041), family=socket.AF_INET6, dualstack_ipv6=True, backlog=1024) as everywhere,
        socket.create_server(("127.0.0.1", 8042), backlog=1024),
        socket.create_server(("127.0.0.1", 8043), backlog=1024),
        socket.create_server(("::1", 8044), family=socket.AF_INET6, backlog=1024),
    ):
        os.fchown(everywhere.fileno(), own, 0)
        node = mesh.node(
            [
                tcp("db", 8041, "127.0.0.1:8041"),
                {**tcp("activated", 1, "127.0.0.1:8042"), "identity": {"uid": declared}},
                tcp("open", 1, "127.0.0.1:8043"),
                tcp("local", 1, "localhost:8044"),
            ],
            capture={"guard_users": [listed, "nobody"]},
            start=False,
        ).start()
        wait_for("the instance at ::1", lambda: list(node.states("local").values()) == ["healthy"])
        capture.start(node.socket)
        wait_names("db")
        targets = [{"kind": "Service", "name": name} for name in ("db", "activated", "local")]
        mesh.apply(node, manifest("AuthorizationPolicy", "all", {"targetRefs": targets, "rules": [{}]}))
        assert passing("::1", 8044) == {0, listed, nobody}
        for host in "127.0.0.1", "127.9.9.9", "0.0.0.0", HERE, "::1", "::ffff:127.0.0.1", HERE_V6:
            assert passing(host, 8041) == {0, own, listed, nobody}, host
        assert passing("127.0.0.1", 8042) == {0, declared, listed, nobody}
        assert reaches_as(stranger, "127.0.0.1", 8043) and reaches_as(stranger, names()["db"], 8041)
        name = "guard_refused_users"
        refused = {"uid": stranger, "port": 8041}
        wait_for("the user", lambda: refused in node.json("capture", "show")["process"]["rejected_users"])
        # The finding names only some of the seven, in the order of the kernel's hash table.
        named = set(re.findall(r"\d+ to (\S+) at port (\d+)", findings(node, name)[name]))
        assert named and named <= {("db", "8041"), ("activated", "8042"), ("local", "8044")}
        shown = as_in_nft_1_0(sh("nft list ruleset"))
        assert all(rule.rpartition(" tcp ")[2] in shown for rule in node.json("capture", "show")["process"]["rules"])

        list_users("no_such_user", stranger)
        assert "no_such_user" in wait_for("the finding", lambda: findings(node).get("users"))
        assert passing("127.0.0.1", 8041) == {0, own, stranger}
        list_users("*")
        wait_for("all users to pass", lambda: len(passing("127.0.0.1", 8041)) == 6)
        assert not reaches(HERE, 8041) and not findings(node)


def test_direct_clients_are_named_before_and_after_strict(mesh, reaches, capture):
    strict = documents(manifest("PeerAuthentication", "all", {"mtls": {"mode": "STRICT"}})).decode()
    with (
        socket.create_server(("::", 8021), family=socket.AF_INET6, dualstack_ipv6=True, backlog=1024),
        socket.create_server(("", 8022), backlog=1024),
        socket.create_server(("", 8023)),
        reaches.connect(HERE, 8021),
        reaches.connect(HERE, 8021),
        reaches.connect(HERE_V6, 8021),
        reaches.connect(HERE, 8022),
        reaches.connect(HERE, 8023),
        connect(HERE, 8022),
    ):
        node = mesh.node([tcp("db", 1, "127.0.0.1:8021"), tcp("cache", 1, f"{HERE}:8022")])
        other = mesh.node()
        assert {
            (r["service"], r["client"], r["requests"]) for r in other.json("authz")["authz"] if r["result"] == "direct"
        } == {("db", "10.9.0.2", 2), ("db", "fd00:9::2", 1), ("cache", "10.9.0.2", 1)}
        assert "the connections of 10.9.0.2 to default/db:1" in " ".join(other.json("authz", "suggest")["notes"])
        assert "GS0243" in other.cli("apply", "--dry-run", "-", stdin=strict)[1]
        capture.start(node.socket)
        wait_names("db")
        assert (
            "10.9.0.2 has 2 connections straight to an instance of default/db:1, and STRICT would refuse"
            in other.cli("apply", "--dry-run", "-", stdin=strict)[1]
        )
        other.cli("apply", "-", stdin=strict)
        wait_for("the guard", lambda: not reaches(HERE, 8021) and not reaches(HERE_V6, 8021))
        wait_for(
            "the finding",
            lambda: all(
                f"{host} to db at port 8021" in findings(node, "guard_refused").get("guard_refused", "")
                for host in ("10.9.0.2", "fd00:9::2")
            ),
        )
        rules = node.json("capture", "show")["process"]["rules"]
        listed = as_in_nft_1_0(sh("nft list ruleset"))
        assert (
            all(rule.rpartition(" tcp ")[2] in listed for rule in rules)
            and sum("goto guard" in rule for rule in rules) == 3
        )


def test_the_guard_of_an_instance_at_an_anycast_address(mesh, reaches, capture):
    sh("ip address add 10.9.2.1/32 dev lo")
    with socket.create_server(("0.0.0.0", 8006), backlog=1024):
        node = mesh.node([tcp("any", 1, "10.9.2.1:8006")], capture={"guard": True})
        assert reaches(HERE, 8006)
        capture.start(node.socket)
        wait_for("the guard", lambda: not reaches(HERE, 8006))
    sh("ip address delete 10.9.2.1/32 dev lo")


def test_an_instance_that_a_provider_hides_is_guarded(mesh, reaches, capture):
    with socket.create_server(("0.0.0.0", 8007), backlog=1024):
        node = mesh.node(
            [{"name": "llm", "port": 80, "instances": [{"address": f"{HERE}:8007"}]}],
            capture={"guard": True},
        )
        mesh.node(external=[{"name": "llm", "shared": True, "targets": ["http://127.0.0.1:9"]}])
        wait_for("the holder", lambda: "(holder)" in node.cli("endpoints", "llm")[0])
        assert reaches(HERE, 8007)
        capture.start(node.socket)
        wait_for("the guard", lambda: not reaches(HERE, 8007))


def test_sshd_may_move_to_a_guarded_port(mesh, reaches, capture):
    node = mesh.node(
        [tcp(f"s{port}", 1, f"127.0.0.1:{port}") for port in (8008, 8009)], capture={"guard": True}, start=False
    ).start()
    (mesh.folder / "sshd").symlink_to(shutil.which("sh"))
    with socket.create_server(("::", 8008), family=socket.AF_INET6, dualstack_ipv6=True, backlog=1024) as former:
        capture.start(node.socket)
        wait_for("the guard", lambda: not reaches(HERE, 8008))
        # It also names a port on which it does not listen.
        with subprocess.Popen(
            [mesh.folder / "sshd", "-c", "echo; read x", "-p", "8008", "-p", "8009"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as sshd:
            sshd.stdout.readline()
            former.close()
            with socket.create_server(("::", 8008), family=socket.AF_INET6, dualstack_ipv6=True, backlog=1024):
                wait_for("sshd to be reachable", lambda: reaches(HERE, 8008))
                assert "dport 8009" in sh("nft list ruleset")


def test_the_kernel_knows_where_sshd_listens(mesh, reaches, capture):
    """No file and no argument has the port."""
    node = mesh.node(
        [tcp(f"s{port}", 1, f"127.0.0.1:{port}") for port in (8008, 8009)], capture={"guard": True}, start=False
    ).start()
    (mesh.folder / "sshd").symlink_to(shutil.which("cat"))
    with (
        socket.create_server(("", 8008)) as own,
        socket.create_server(("", 8009), backlog=1024),
        subprocess.Popen([mesh.folder / "sshd"], stdin=subprocess.PIPE, pass_fds=[own.fileno()]),
    ):
        capture.start(node.socket)
        wait_for("the guard", lambda: not reaches(HERE, 8009))
        assert reaches(HERE, 8008)


def test_a_forged_sshd_does_not_lift_the_guard(mesh, cgroup, reaches, capture):
    """Any user can give a setuid program that name, arguments and sockets. Some programs then make root their real user."""
    ports = range(8011, 8015)
    node = mesh.node(
        [tcp(f"s{port}", 1, f"127.0.0.1:{port}") for port in ports], capture={"guard": True}, start=False
    ).start()
    (mesh.folder / "sshd").symlink_to(shutil.which("sh"))
    with contextlib.ExitStack() as stack:

        def forge(*args, **popen):
            p = subprocess.Popen(
                [mesh.folder / "sshd", "-pc", "echo; read x", *args],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                **popen,
            )
            assert stack.enter_context(p).stdout.readline()

        listeners = {port: stack.enter_context(socket.create_server(("", port), backlog=1024)) for port in ports}
        own = stack.enter_context(socket.create_server(("::1", 8014), family=socket.AF_INET6))
        for s in listeners[8013], own:
            os.fchown(s.fileno(), 4242, 0)
        forge("-p", "8011", preexec_fn=lambda: os.setresuid(4242, 0, 0))  # its real user is not root
        forge(
            "-p", "8012", preexec_fn=lambda: (cgroup / "cgroup.procs").write_text("0")
        )  # the listener is in another cgroup
        forge("-p", "8013")  # the listener is not root's
        forge(pass_fds=[own.fileno()])  # it has inherited the user's socket with that port
        capture.start(node.socket)
        wait_for("the guard", lambda: (node.api("GET", "capture")["process"] or {}).get("guarded"))
        assert [port for port in ports if reaches(HERE, port)] == []


def test_systemd_keeps_the_rules_and_the_plan_survives_a_reboot(mesh, reaches, capture):
    app = Echo(b"hi", address=("0.0.0.0", 8006))
    node = mesh.node([tcp("db", 5432, "127.0.0.1:8006")], capture={"guard": True})
    as_activated = ["sh", "-c", 'export LISTEN_PID=$$ LISTEN_FDS=1; exec "$@" 3<&0 </dev/null', "sh", BIN]

    def receive():
        return socket.recv_fds(systemd, 100, 1)[:2]

    def works():
        with connect("db", 5432) as s:
            return s.recv(2) == b"hi" and not reaches(HERE, 8006)

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(mesh.folder / "notify"))
        systemd.settimeout(DEADLINE_S)
        unit = {"NOTIFY_SOCKET": systemd.getsockname(), "FDSTORE": "1", "STATE_DIRECTORY": str(mesh.folder)}
        capture.start(node.socket, **unit)
        text, [stored] = receive()
        assert text.startswith(b"FDSTORE=1") and receive()[0] == b"READY=1"
        wait_names("db")
        before = names()
        for how in signal.SIGTERM, signal.SIGKILL:
            capture.stop(how)
            assert works()
            capture.start(node.socket, as_activated, stored, **unit)
            assert receive()[0] == b"READY=1" and works()
        capture.stop()
        assert receive()[0].startswith(b"FDSTOREREMOVE=1")
        os.close(stored)
        assert reaches(HERE, 8006) and not names()

        node.kill()
        capture.start(node.socket, **unit)
        os.close(receive()[1][0])
        assert receive()[0] == b"READY=1" and not reaches(HERE, 8006) and names() == before
    app.stop()


# ---- check ----


def test_check_names_what_is_in_the_way(mesh, capture):
    node = mesh.node([service("web", v1=mesh.app("web"))])
    assert "start programs with gossamer exec" in " ".join(node.cli("check", "--all", "--timeout", "60s")[0].split())
    sh("ip link add used up type veth; ip address add 240.66.0.1/32 dev used")
    capture.start(node.socket)
    assert "240.66.0.1/32" in wait_for("the occupied range", lambda: findings(node).get("range"))
    assert not names() and "240.66" not in sh("nft list ruleset")

    private.mount("none", "/etc", None, private.MS_BIND | private.MS_REMOUNT | private.MS_RDONLY)
    try:
        sh("ip link delete used")
        assert "Read-only" in wait_for("the read-only file", lambda: findings(node).get("hosts"))
    finally:
        private.mount("none", "/etc", None, private.MS_BIND | private.MS_REMOUNT)
    wait_for("capture to recover", lambda: "web" in names() and not findings(node))
    assert "has reached the node" in node.cli("check", "--all", "--timeout", "60s")[0]
    assert node.json("why")["why"] == []

    sh("nft 'table inet wall { chain in { type filter hook input priority 0; tcp dport 80 reject with tcp reset; }; }'")
    sh("nft list ruleset >/etc/nftables.conf")
    assert findings(node).keys() == {"firewall", "saved-ruleset"}
    sh("nft delete table inet wall; rm /etc/nftables.conf")


def test_check_names_a_missing_kernel_module(mesh, capture):
    """A copy of the program asks the kernel for an expression that does not exist."""
    program = mesh.folder / "gossamer"
    program.write_bytes(pathlib.Path(BIN).read_bytes().replace(b"tproxy\0", b"tprozy\0"))
    program.chmod(0o700)
    node = mesh.node([tcp("down", 1, "127.0.0.1:8007")], capture={"guard": True}, start=False).start()
    capture.start(node.socket, [program])
    assert "the kernel lacks nft_tprozy" in wait_for("the finding", lambda: findings(node).get("rules"))
    wait_for("the guard", lambda: "dport 8007" in sh("nft list ruleset"))
    assert not names()
    node.config["capture"] = {"guard": False}
    node.write()
    node.signal("HUP")
    wait_for("the end of the guard", lambda: "dport 8007" not in sh("nft list ruleset"))


def test_the_example(tmp_path):
    if not shutil.which("curl"):
        pytest.skip("curl is not installed: examples/transparent/run.sh was not tested")
    before = machine()
    p = subprocess.run(
        [ROOT / "examples/transparent/run.sh", BIN],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        env=environment(TMPDIR=str(tmp_path)),
    )
    assert p.returncode == 0 and '"path":"/hello"' in p.stdout, p.stdout + p.stderr
    assert machine() == before and not list(tmp_path.iterdir())


def test_a_proxy_port_on_all_addresses_is_named_by_loopback(mesh):
    assert mesh.node(proxy={"outbound": "0.0.0.0:4140"}).api("GET", "capture")["proxy_port"] == "127.0.0.1:4140"
