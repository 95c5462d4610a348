"""Networks as they are: only IPv6, mapped ports, a failing DNS, a small MTU. These cases run only inside private.py."""

import contextlib
import os
import pathlib
import shutil
import socket
import struct
import subprocess
import threading

import pytest

import private
from lib.addresses import new_address
from lib.collector import Collector
from lib.gossamer import manifest, service
from lib.kube import ApiServer, kube_service
from lib.tcp import connect
from lib.wait import BIN, DEADLINE_S, wait_for

pytestmark = pytest.mark.skipif(
    not private.MARK.exists(),
    reason="these need private namespaces: "
    + os.environ.get("GOSSAMER_NOT_PRIVATE", "run pytest through tests/net/private.py"),
)


def sh(command):
    return subprocess.run(command, shell=True, check=True, capture_output=True, text=True).stdout


@contextlib.contextmanager
def changed(do, undo):
    sh(do)
    try:
        yield
    finally:
        sh(undo)


def rule(hook, text):
    return changed(
        f"nft 'table ip test {{ chain c {{ type {hook} priority 0; {text}; }}; }}'", "nft delete table ip test"
    )


def test_the_defaults_work_with_only_ipv6(mesh):
    with changed(
        "ip link add six type veth; ip address add fd00:6::1/64 dev six nodad; ip link set six up; ip link set veth0 up",
        "ip link delete six",
    ):
        first = mesh.node([service("web", v1=mesh.app("web"))], gossip={"bind": None}, proxy={"inbound": None})
        first.gossip = ("[fd00:6::1]", 4190)
        second = mesh.node(gossip={"bind": "[fd00:6::1]:5190"}, proxy={"inbound": "[fd00:6::1]:5143"})
        mesh.wait_endpoints("web", first.states("web"))
        assert second.ask(host="web").body == b"web"
        with socket.create_connection(("fd00:6::1", 4143)) as idle:  # firewalls must not forget it
            wait_for("keep-alive", lambda: "keepalive" in sh(f"ss -Htno dport = :{idle.getsockname()[1]}"))
        first.take_over()
        assert second.ask(host="web").body == b"web"
        second.stop()
        first.stop()


def test_a_node_announces_the_address_that_most_members_use(mesh):
    """The first node is in two networks. Each other node is in one of them, in a namespace of its own."""

    def join(net, number):
        box = stack.enter_context(
            subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read _"], stdin=-1, stdout=-1)
        )
        box.stdout.readline()
        inside = ["nsenter", f"--net=/proc/{box.pid}/ns/net"]
        sh(f"ip link add box{number} master net{net} up type veth peer eth0 netns {box.pid}")
        sh(
            f"{' '.join(inside)} sh -c 'ip link set lo up; ip link set eth0 up; ip address add 10.{net}.0.{number}/24 dev eth0'"
        )
        n = mesh.node(start=False, gossip={"bind": None, "join": [f"10.{net}.0.1"]}, proxy={"inbound": None})
        n.spawn(wrapper=inside)
        stack.callback(n.stop)
        wait_for("the member", lambda: states().get(n.name) == "alive")
        return n

    def states():
        return {m["name"]: m["state"] for m in first.api("GET", "members")["members"]}

    def announced():
        return [line["address"].partition(":")[0] for line in first.logged("gossip.address")]

    with contextlib.ExitStack() as stack:
        for net in 71, 72:
            up = f"ip link add net{net} up type bridge; ip address add 10.{net}.0.1/24 dev net{net}"
            stack.enter_context(changed(up, f"ip link delete net{net}"))
        sh("ip route add 203.0.113.0/24 dev net72")  # the node takes this for the default route
        first = mesh.node(gossip={"bind": None}, proxy={"inbound": None})
        stack.callback(first.stop)
        neighbour = join(71, 2)
        wait_for("the neighbour's network", lambda: announced()[-1] == "10.71.0.1")

        first.stop()
        neighbour.signal("STOP")  # so only mesh.state shows where the members are
        before = len(announced())
        first.spawn()
        try:
            wait_for("the same address", lambda: "10.71.0.1" in announced()[before:])
        finally:
            neighbour.signal("CONT")
        wait_for("the neighbour", lambda: states().get(neighbour.name) == "alive" and announced()[-1] == "10.71.0.1")

        before = len(announced())
        join(72, 3)
        assert announced()[before:] == []
        neighbour.cli("node", "leave")
        wait_for("the other address", lambda: announced()[-1] == "10.72.0.1")


def test_a_mapped_inbound_port(mesh):
    caller = mesh.node()
    behind = mesh.node([service("web", v1=mesh.app("web"))], start=False, proxy={"advertise": "127.9.9.9:14143"})
    with rule("nat hook output", "ip daddr 127.9.9.9 tcp dport 14143 counter dnat to %s:%d" % behind.inbound):
        behind.start()
        wait_for("a response", lambda: caller.ask(host="web").body == b"web")
        assert "packets 0 " not in sh("nft list table ip test")


def test_check_does_not_expect_a_mapped_port_at_a_seed(mesh):
    caller = mesh.node()
    seed = "127.9.9.8:%d" % caller.gossip[1]
    behind = mesh.node(gossip={"join": ["%s:%d" % caller.gossip, seed]}, proxy={"advertise": "127.9.9.9:14143"})
    about_seed = [line["message"] for line in behind.api("GET", "check")["check"] if "127.9.9.8" in line["message"]]
    assert about_seed and "14143" not in str(about_seed)


def test_a_vanished_peer_is_noticed_and_one_that_does_not_read_is_kept(mesh):
    host = new_address()
    with socket.create_server((new_address(), 5181)) as listener, contextlib.ExitStack() as stack:
        mesh.node(
            proxy={"forward": [{"listen": f"{host}:7001", "to": "db:7001"}]},
            external=[
                {"name": "db", "port": 7001, "protocol": "tcp", "targets": ["tcp://%s:%d" % listener.getsockname()]}
            ],
        )
        (writer, deaf), (client, lost_server), (lost_client, server) = [
            (stack.enter_context(connect(host, 7001)), stack.enter_context(listener.accept()[0])) for _ in range(3)
        ]
        writer.settimeout(0.2)  # a pause that is too short only makes the case easier
        with contextlib.suppress(TimeoutError):
            writer.sendall(bytes(64 << 20))
        with rule(
            "filter hook input",
            f"tcp sport {lost_server.getpeername()[1]} tcp dport 5181 drop; "
            f"tcp sport 7001 tcp dport {lost_client.getsockname()[1]} drop",
        ):
            for s in client, server:
                s.settimeout(DEADLINE_S)
                s.sendall(b"?")
            for s in client, server:
                with pytest.raises(ConnectionResetError):
                    s.recv(1)
        writer.settimeout(DEADLINE_S)
        deaf.sendall(b"!")
        assert writer.recv(1) == b"!"


def test_check_names_the_mtu(mesh):
    n, _ = mesh.node(), mesh.node()

    def findings():
        return {line["name"] for line in n.api("GET", "check")["check"] if line["result"] != "ok"}

    wait_for("no finding", lambda: "mtu" not in findings())
    with rule("filter hook input", "ip length > 1400 drop"):
        wait_for("the finding", lambda: "mtu" in findings())


@contextlib.contextmanager
def name_server(answer, whole_names=False, address="127.0.0.1"):
    """answer(name, family) returns an address, "" if there is none, or None for SERVFAIL."""

    def serve():
        while (received := dns.recvfrom(512))[0]:
            query, client = received
            question = query[12 : query.index(0, 12) + 5]
            family = socket.AF_INET if question[-3] == 1 else socket.AF_INET6
            found = answer(question[:-5] if whole_names else question[1 : 1 + question[0]].decode(), family)
            data = socket.inet_pton(family, found) if found else b""
            record = data and struct.pack(">HHHIH", 0xC00C, question[-3], 1, 1, len(data)) + data
            dns.sendto(
                query[:2] + struct.pack(">5H", 0x8180 | 2 * (found is None), 1, bool(record), 0, 0) + question + record,
                client,
            )

    with socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.bind((address, 53))
        server = threading.Thread(target=serve)
        server.start()
        try:
            yield
        finally:
            dns.sendto(b"", (address, 53))
            server.join()


def dns_entry(port):
    return manifest(
        "ServiceEntry",
        "api",
        {
            "hosts": ["api.example"],
            "resolution": "DNS",
            "ports": [{"name": "http", "number": int(port), "protocol": "HTTP"}],
        },
    )


def test_a_failed_query_removes_no_address(mesh):
    app, failing, failed = mesh.app("api"), threading.Event(), set()
    host, port = app.address.split(":")

    def answer(name, family):
        """A fails on demand. There is no AAAA."""
        if family == socket.AF_INET:
            return None if failing.is_set() else host
        if failing.is_set():
            failed.add(name)
        return ""

    def errors():
        return [
            r.get("Proxy-Status") for r in (n.ask(host="llm"), n.ask(host=f"api.example:{port}")) if r.status != 200
        ]

    def both_were_looked_up():
        assert not errors()
        return len(failed) == 2 and n.logged("dns.failed")

    with name_server(answer):
        n = mesh.node(external=[{"name": "llm", "targets": [f"http://llm.example:{port}"]}])
        mesh.apply(n, dns_entry(port))
        wait_for("the addresses", lambda: not errors())
        failing.set()
        wait_for("failed lookups", both_were_looked_up)
        assert not errors()


def test_the_collector_and_the_api_server_outlast_the_dns(mesh):
    collector, api = Collector(), ApiServer(mesh.folder)
    host, port = collector.address.split(":")
    addresses = {"collector": host, "api": api.address[0]}

    def both_work(trace):
        api.put(kube_service("s" + trace))
        wait_for("the Service", lambda: n.ask(host="s" + trace).status == 503)
        n.ask(host="s" + trace, fields=[("traceparent", f"00-{trace * 32}-{trace * 16}-01")])
        wait_for("a span", lambda: collector.of(trace * 32))

    with name_server(lambda name, family: addresses.get(name) if family == socket.AF_INET else ""):
        n = mesh.node(
            tracing={"endpoint": f"http://collector.example:{port}", "sample": 0},
            egress="deny",
            kubernetes=api.config(api="https://api.example:%d" % api.address[1]),
        )
        try:
            both_work("1")
            addresses.clear()
            api.stop()  # so that the node needs new connections
            api.start()
            both_work("2")
        finally:
            api.stop()


@pytest.mark.parametrize("ipv4, used", [("192.0.2.77", "[::1]"), ("127.0.0.77", "127.0.0.77")])
def test_ipv6_comes_first_if_ipv4_has_no_route(mesh, ipv4, used):
    with name_server(lambda _, family: ipv4 if family == socket.AF_INET else "::1"):
        n = mesh.node()
        mesh.apply(n, dns_entry(8080))
        wait_for("the address", lambda: list(n.states("api.example")) == [used + ":8080"])


@pytest.mark.parametrize("domains", ["broken.example", ".", "broken.example . other.example"])
def test_the_search_goes_on_as_in_the_c_library(mesh, domains):
    def answer(name, family):
        if name != b"\3api\7example":
            return None if b"broken" in name else ""
        return "127.0.0.77" if family == socket.AF_INET else ""

    resolv = pathlib.Path("/etc/resolv.conf")
    before = resolv.read_text()
    resolv.write_text(f"{before}search cluster.local {domains}\noptions ndots:5\n")
    try:
        with name_server(answer, whole_names=True):
            assert socket.gethostbyname("api.example") == "127.0.0.77"
            n = mesh.node()
            mesh.apply(n, dns_entry(8080))
            wait_for("the address", lambda: list(n.states("api.example")) == ["127.0.0.77:8080"])
    finally:
        resolv.write_text(before)


@pytest.mark.parametrize("server, search", [("127.0.0.11", "corp.example"), ("127.0.0.1", "dns.podman corp.example")])
@pytest.mark.parametrize("forwarded", ["", "192.0.2.7", None], ids=["unknown", "found", "failing"])
def test_a_stopped_container_is_not_found_elsewhere(mesh, server, search, forwarded):
    """An engine passes the names that it lacks on to the host's DNS."""

    def answer(name, family):
        if name == b"\7billing" and running.is_set():
            return "10.9.7.2" if family == socket.AF_INET else ""
        found = forwarded if name == b"\7billing" else "192.0.2.8"
        return "" if found and family != socket.AF_INET else found

    def declared(name, host):
        return {"name": name, "instances": [{"address": f"{host}:8080", "health": {"enabled": False}}]}

    running, resolv = threading.Event(), pathlib.Path("/etc/resolv.conf")
    before = resolv.read_text()
    resolv.write_text(f"nameserver {server}\nsearch {search}\noptions ndots:0\n")
    running.set()
    sh("ip link add engine up type veth peer name far; ip address add 10.9.7.3/24 dev engine; ip link set far up")
    try:
        with name_server(answer, whole_names=True, address=server):
            n = mesh.node([declared("billing", "billing"), declared("far", "far.corp.example")], start=False).start()
            wait_for("the container", lambda: list(n.states("billing")) == ["10.9.7.2:8080"])
            running.clear()
            wait_for("its end", lambda: "billing (no running container" in str(n.api("GET", "check")))
            wait_for("the end of its instance", lambda: not n.states("billing"))
            assert list(n.states("far")) == ["192.0.2.8:8080"]
    finally:
        resolv.write_text(before)
        sh("ip link delete engine")


def test_the_dns_is_used_whatever_nsswitch_has(mesh):
    nsswitch = pathlib.Path("/etc/nsswitch.conf")
    before = nsswitch.read_text()
    nsswitch.write_text(before.replace("files dns", "files myhostname"))
    try:
        with name_server(lambda _, family: "127.0.0.77" if family == socket.AF_INET else ""):
            n = mesh.node()
            mesh.apply(n, dns_entry(8080))
            wait_for("the address", lambda: list(n.states("api.example")) == ["127.0.0.77:8080"])
    finally:
        nsswitch.write_text(before)


def test_a_container_is_an_instance_and_a_caller(mesh):
    """The container is a network namespace. It also has the network's first address, which an engine's host would have."""
    if not shutil.which("curl"):
        pytest.skip("curl is not installed: callers in containers were not tested")

    def caller(source, node="10.77.0.2"):
        body = subprocess.run(
            [*inside, "curl", "-s", "--interface", source, "-Hhost:web", "--noproxy", "*", f"http://{node}:4140/"],
            capture_output=True,
            text=True,
        ).stdout
        return (
            "web"
            if '"v1"' in body
            else "unknown"
            if "could not be identified" in body
            else "denied" in body and "stranger"
        )

    addresses = {socket.AF_INET6: ""}
    with contextlib.ExitStack() as stack:
        container = stack.enter_context(
            subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read _"], stdin=-1, stdout=-1)
        )
        container.stdout.readline()
        inside = ["nsenter", f"--net=/proc/{container.pid}/ns/net"]
        stack.enter_context(
            changed(
                f"ip link add box type veth peer eth0 netns {container.pid}; ip address add 10.77.0.2/24 dev box; "
                "ip address add fe80::2/64 dev box nodad; ip link set box up",
                "ip link delete box",
            )
        )
        sh(
            " ".join(inside) + " sh -c 'for i in 1 3 4; do ip address add 10.77.0.$i/24 dev eth0; done; "
            "ip address add fe80::3/64 dev eth0 nodad; ip link set eth0 up'"
        )
        server = subprocess.Popen(
            [*inside, BIN, "demo", "serve", "--version", "v1", "--listen", "0.0.0.0:8080"], stdout=subprocess.DEVNULL
        )
        stack.callback(stack.enter_context(server).terminate)
        stack.enter_context(name_server(lambda _, family: addresses.get(family, "")))
        n = mesh.node(
            [{"name": "web", "instances": [{"address": "web:8080"}]}], proxy={"outbound": "[::]:4140"}, start=False
        ).start()
        mesh.apply(
            n, manifest("AuthorizationPolicy", "p", {"rules": [{"from": [{"source": {"principals": ["*/sa/web"]}}]}]})
        )
        for address, callers in ("10.77.0.3", ["stranger", "web", "stranger"]), ("10.77.0.1", ["stranger"] * 3):
            addresses[socket.AF_INET] = address
            wait_for("the instance", lambda: n.states("web") == {f"{address}:8080": "healthy"})
            wait_for("the identities", lambda: [caller(f"10.77.0.{i}") for i in (1, 3, 4)] == callers)
        assert caller("eth0", "[fe80::2%25eth0]") == "unknown"
        addresses.update({socket.AF_INET: None, socket.AF_INET6: "fd77::3"})
        wait_for("half an answer to name nobody", lambda: caller("10.77.0.3") == "unknown")
        mesh.apply(n, manifest("AuthorizationPolicy", "p", {"rules": [{}]}))
        assert caller("10.77.0.3") == "web"
        mesh.apply(n, manifest("PeerAuthentication", "all", {"mtls": {"mode": "STRICT"}}))
        assert caller("10.77.0.3") != "web"  # it is unknown like a process that has closed its socket, but not local
        assert "is a host name" in n.cli("register", "web", "web:8081", code=1)[1]
        n.stop()


def test_a_name_with_too_many_addresses_keeps_the_lowest(mesh):
    lines = "".join(f"10.78.0.{i} many\\n" for i in range(40, 0, -1))
    with changed(f"printf '{lines}' >>/etc/hosts", "sed -i '/ many$/d' /etc/hosts"):
        n = mesh.node([{"name": "many", "instances": [{"address": "many:80"}]}], start=False).start()
        assert set(wait_for("the instances", lambda: n.states("many"))) == {f"10.78.0.{i}:80" for i in range(1, 33)}
        assert "more addresses than a node uses" in str(n.api("GET", "check"))
