"""Networks as they are: only IPv6, mapped ports, a failing DNS, a small MTU. These cases run only inside private.py."""
import contextlib
import os
import socket
import struct
import subprocess
import threading

import pytest

import private
from lib.gossamer import manifest, service
from lib.wait import wait_for
from test_providers import Corporate

pytestmark = pytest.mark.skipif(not private.MARK.exists(), reason="these need private namespaces: " +
                                os.environ.get("GOSSAMER_NOT_PRIVATE", "run pytest through tests/net/private.py"))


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
    return changed(f"nft 'table ip test {{ chain c {{ type {hook} priority 0; {text}; }}; }}'", "nft delete table ip test")


def test_the_defaults_work_with_only_ipv6(mesh):
    with changed("ip link add six type veth; ip address add fd00:6::1/64 dev six nodad; ip link set six up; ip link set veth0 up",
                 "ip link delete six"):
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


def test_a_mapped_inbound_port(mesh):
    caller = mesh.node()
    behind = mesh.node([service("web", v1=mesh.app("web"))], start=False, proxy={"advertise": "127.9.9.9:14143"})
    with rule("nat hook output", "ip daddr 127.9.9.9 tcp dport 14143 counter dnat to %s:%d" % behind.inbound):
        behind.start()
        wait_for("a response", lambda: caller.ask(host="web").body == b"web")
        assert "packets 0 " not in sh("nft list table ip test")


def test_check_names_the_mtu(mesh):
    n, _ = mesh.node(), mesh.node()

    def findings():
        return {line["name"] for line in n.api("GET", "check")["check"] if line["result"] != "ok"}

    wait_for("no finding", lambda: "mtu" not in findings())
    with rule("filter hook input", "ip length > 1400 drop"):
        wait_for("the finding", lambda: "mtu" in findings())


def test_a_failed_query_removes_no_address(mesh):
    app, failing, failed = mesh.app("api"), threading.Event(), []
    host, port = app.address.split(":")

    def serve():
        """A fails on demand. There is no AAAA."""
        while (received := dns.recvfrom(512))[0]:
            query, client = received
            question = query[12:query.index(0, 12) + 5]
            is_a = question[-3] == 1
            fails = is_a and failing.is_set()
            record = struct.pack(">HHHIH", 0xC00C, 1, 1, 1, 4) + socket.inet_aton(host) if is_a and not fails else b""
            dns.sendto(query[:2] + struct.pack(">5H", 0x8180 | 2 * fails, 1, bool(record), 0, 0) + question + record, client)
            if not is_a and failing.is_set():
                failed.append(question)

    def errors():
        return [r.get("Proxy-Status") for r in (n.ask(host="llm"), n.ask(host=f"api.example:{port}")) if r.status != 200]

    with socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.bind(("127.0.0.1", 53))
        server = threading.Thread(target=serve)
        server.start()
        try:
            n = mesh.node(external=[{"name": "llm", "targets": [f"http://llm.example:{port}"]}])
            mesh.apply(n, manifest("ServiceEntry", "api", {
                "hosts": ["api.example"], "resolution": "DNS",
                "ports": [{"name": "http", "number": int(port), "protocol": "HTTP"}]}))
            wait_for("the addresses", lambda: not errors())
            failing.set()

            def both_were_looked_up():
                assert not errors()
                return len(set(failed)) == 2 and n.logged("dns.failed")

            wait_for("failed lookups", both_were_looked_up)
            assert not errors()
        finally:
            dns.sendto(b"", ("127.0.0.1", 53))
            server.join()


def test_a_corporate_proxy_gets_no_name_of_a_forbidden_address(mesh):
    proxy = Corporate("proxy")
    mesh.apps.append(proxy)
    hosts = "169.254.169.254 metadata.test\n127.0.0.1 here.test\n192.0.2.1 public.test"
    with changed(f"echo '{hosts}' >>/etc/hosts", "sed -i '/\\.test$/d' /etc/hosts"):
        n = mesh.node(env={"http_proxy": f"http://{proxy.address}"})
        for host in ("public.test", "unknown.test", "metadata.test", "here.test:4191", "2852039166", "127.1:4191"):
            n.ask(target=f"http://{host}/", host=host)
    assert proxy.targets() == ["http://public.test/", "http://unknown.test/"]
