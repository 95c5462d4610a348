"""The scenarios of ../parity.py that have pods. Each runs in a namespace outside the mesh, and in one inside it.

Most scenarios act as client and server themselves, with sockets in the pods. The client's pod runs on n1, and `server` on n2.
A URL names a report of this fault in another proxy.
"""

import collections
import concurrent.futures
import contextlib
import ctypes
import http.client
import json
import os
import signal
import socket
import ssl
import subprocess
import time

from kube import lab
from kube.lab import client, pod, service

Scenario = collections.namedtuple("Scenario", "name expected run")
SCENARIOS = []
PATIENCE_S = 60
CLONE_NEWNET = 0x40000000
MACHINE_0, NODES = "10.89.255.10", {1: "10.89.255.11", 2: "10.89.255.12"}
PORTS = {"tcp-half": 7001, "tcp-four": 7002, "tcp-six": 7003, "http": 7004}  # of `server`
TCP = [{"name": "tcp", "port": 9090}]
OBJECTS = [
    client("client", 1),
    client("server", 2),
    client("vanishes", 2),
    client("router", 2),
    pod("near", 1, "web"),
    pod("far", 2, "web", labels={"far": "yes"}),
    pod("replaced", 2),
    pod("deleted", 2),
    pod("frozen", 2),
    service(
        "server",
        ipFamilyPolicy="RequireDualStack",
        ports=[{"name": name, "port": port} for name, port in PORTS.items()],
    ),
    service("replaced", clusterIP="None"),
    service("deleted", ports=TCP),
    service("frozen", ports=TCP),
    service("vanishes", ports=TCP),
    service("router"),
    service("empty"),
    service("sticky", "web", sessionAffinity="ClientIP"),
    service("same-node", "web", trafficDistribution="PreferSameNode"),
    service("local", "web", internalTrafficPolicy="Local"),
    service("internal", selector={"far": "yes"}, type="LoadBalancer", internalTrafficPolicy="Local"),
    service("external", selector={"far": "yes"}, type="LoadBalancer", externalTrafficPolicy="Local"),
]


class Namespace:
    def __init__(self, stack, is_meshed):
        self.stack = stack
        self.name = lab.namespace("parity-meshed") if is_meshed else lab.namespace("parity-direct", {})
        lab.apply(self.name, *OBJECTS)
        self.balancers = {name: f"198.18.{int(is_meshed)}.{i}" for i, name in enumerate(["internal", "external"], 1)}
        for name, ip in self.balancers.items():
            self.kubectl(
                "patch",
                "service",
                name,
                "--subresource=status",
                "-p",
                json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": ip}]}}}),
            )
        self.pods = lab.ready(self.name, sum(o["kind"] == "Pod" for o in OBJECTS))
        self.client = self.pods["client"]
        self.services = {s["metadata"]["name"]: s["spec"] for s in lab.items("services", "-n", self.name)}
        lab.settle(
            self.name, server=len(PORTS), deleted=1, frozen=1, vanishes=1, router=1, sticky=2, same_node=2, external=1
        )
        lab.wait("kube-proxy", lambda: all(self.client.reaches(f"http://{name}/") for name in ("local", "external")))

    def kubectl(self, *args):
        return lab.kubectl("-n", self.name, *args)

    def ip(self, name, family=4):
        return self.services[name]["clusterIPs"][family == 6]

    def node_port(self, name, node):
        return f"http://{NODES[node]}:{self.services[name]['ports'][0]['nodePort']}/"

    def socket_in(self, name, create):
        def enter():
            with open(self.pods[name].processes()[0] / "ns/net") as netns:
                assert ctypes.CDLL(None).setns(netns.fileno(), CLONE_NEWNET) == 0
            return create()

        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            return self.own(thread.submit(enter).result())

    def own(self, s):
        s.settimeout(PATIENCE_S)
        return self.stack.enter_context(s)

    def connect(self, *address, seconds=PATIENCE_S):
        return self.socket_in("client", lambda: socket.create_connection(address, seconds))

    def listen(self, port, name="server"):
        return self.socket_in(
            name, lambda: socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
        )

    def ends(self, ip, port, name="server"):
        """The client's and the server's socket of a new connection."""
        listener = self.listen(port, name)
        return self.connect(ip, port), self.own(listener.accept()[0])


def scenario(expected):
    """expected: the result without the mesh."""
    return lambda run: SCENARIOS.append(Scenario(run.__name__, str(expected), run))


def get(s):
    s.sendall(b"GET / HTTP/1.1\r\nHost: app\r\n\r\n")
    response = http.client.HTTPResponse(s)
    response.begin()
    response.read()
    return response.status


def receive(s):
    try:
        return s.recv(100).decode() or "closed"
    except (ConnectionError, TimeoutError) as e:
        return "broken" if e.errno else "hangs"


def handshake(ns, *address):
    try:
        ns.connect(*address, seconds=8)
    except ConnectionRefusedError:
        return "refused"
    except TimeoutError:
        return "timeout"
    except ConnectionResetError:
        pass
    return "connected"


# ---- pods that go ----


@scenario(200)
def pod_is_replaced(ns):
    """The client keeps its connection for as long as it gets responses. Then it resolves the name again."""
    s = ns.connect(ns.pods["replaced"].ip, 8080)
    assert get(s) == 200
    ns.kubectl("delete", "pod", "replaced")
    lab.apply(ns.name, pod("replaced", 2))
    lab.wait("the new pod", lambda: ns.client.reaches("http://replaced:8080/"))
    try:
        return get(s)
    except ConnectionError:
        return ns.client.call("http://replaced:8080/")[0]["status"]


@scenario(["closed", "closed"])
def pod_is_deleted(ns):
    sockets = ns.connect(ns.ip("deleted"), 9090), ns.connect(ns.pods["deleted"].ip, 8080)
    assert [get(s) for s in sockets] == [200, 200]
    ns.kubectl("delete", "pod", "deleted")
    return [receive(s) for s in sockets]


@scenario("HTTP/1.1 200")
def pod_freezes_and_continues(ns):
    s, pid = ns.connect(ns.ip("frozen"), 9090), int(ns.pods["frozen"].processes()[0].name)
    os.kill(pid, signal.SIGSTOP)
    s.sendall(b"GET / HTTP/1.0\r\n\r\n")
    time.sleep(40)  # longer than a node waits for a peer that has vanished
    os.kill(pid, signal.SIGCONT)
    return receive(s)[:12]


@scenario("broken")
def pod_vanishes(ns):
    s, _ = ns.ends(ns.ip("vanishes"), 9090, "vanishes")
    s.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 5000)
    ns.pods["vanishes"].network("nft", "table inet gone { chain c { type filter hook input priority 0; drop; }; }")
    s.sendall(b"query")
    return receive(s)


# ---- connections ----


@scenario("refused")
def pod_service_without_endpoints(ns):
    return handshake(ns, ns.ip("empty"), 80)


@scenario("refused")
def pod_does_not_listen(ns):
    return handshake(ns, ns.pods["server"].ip, 7999)


@scenario("free")
def pod_uses_port_4142(ns):
    with contextlib.suppress(OSError):
        return ns.listen(4142) and "free"
    return "in use"


@scenario([True] * 4)
def pod_client_address(ns):
    server = ns.pods["server"]
    ways = (
        (ns.ip("server"), PORTS["tcp-four"]),
        (ns.ip("server", 6), PORTS["tcp-six"]),
        (server.ip, 7101),
        (server.ips[1], 7102),
    )
    return [
        a.getsockname()[0] == b.getpeername()[0].removeprefix("::ffff:") for a, b in (ns.ends(*way) for way in ways)
    ]


@scenario("same")
def pod_client_port(ns):
    ends = [ns.ends(ns.pods["server"].ip, port) for port in (7103, 7104)]  # one might match by chance
    return "same" if all(a.getsockname()[1] == b.getpeername()[1] for a, b in ends) else "other"


@scenario(("closed", "late", "closed"))
def pod_half_closes(ns):
    a, b = ns.ends(ns.ip("server"), PORTS["tcp-half"])
    a.shutdown(socket.SHUT_WR)
    first = receive(b)
    b.sendall(b"late")
    b.close()
    return first, receive(a), receive(a)


@scenario("220 ready")
def pod_speaks_first_without_service(ns):
    a, b = ns.ends(ns.pods["server"].ip, 7105)
    b.sendall(b"220 ready")
    return receive(a)


@scenario("secret")
def pod_tls_on_port_named_http(ns):
    def serve():
        with context.wrap_socket(ns.own(listener.accept()[0]), server_side=True) as s:
            s.recv(1 << 16)
            s.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret")

    listener, context = ns.listen(PORTS["http"]), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(lab.HOME / "api.crt", lab.HOME / "api.key")
    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        thread.submit(serve)
        return ns.client.run("curl", "-sSkm30", f"https://server:{PORTS['http']}/")


@scenario([True] * 3)
def pod_forwards_to_inner_network(ns):
    """The rules match only packets from eth0, so the node's own connections in the pod do not pass them."""
    router = ns.pods["router"]
    inner = ns.stack.enter_context(
        subprocess.Popen(["unshare", "-n", "python3", lab.HERE / "app.py", "web", "80"], stderr=subprocess.DEVNULL)
    )
    ns.stack.callback(inner.kill)
    enter = "nsenter", "-n", "-t", inner.pid
    lab.wait("the inner server", lambda: f"pid={inner.pid}," in lab.run(*enter, "ss", "-ltp"))
    assert not router.network(
        "sh",
        "-ec",
        f"""
        sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0
        ip link add inner up type veth peer name outer netns {inner.pid}
        ip address add 172.17.0.1/24 dev inner; ip address add fd17::1/64 dev inner
        iptables -t nat -A PREROUTING -i eth0 -p tcp --dport 8080 -j DNAT --to 172.17.0.2:80
        ip6tables -t nat -A PREROUTING -i eth0 -p tcp --dport 8080 -j DNAT --to [fd17::2]:80""",
    )
    lab.run(
        *enter,
        "sh",
        "-ec",
        """ip link set outer up; ip address add 172.17.0.2/24 dev outer; ip address add fd17::2/64 dev outer nodad
                                    ip route add default via 172.17.0.1; ip route add default via fd17::1""",
    )
    lab.wait("the inner network", lambda: "peer" in lab.on_node(0, f"curl -gsm2 http://[{router.ips[1]}]:8080/"))
    ways = {"router": ns.client.ip, f"{router.ip}:8080": ns.client.ip, f"[{router.ips[1]}]:8080": ns.client.ips[1]}
    return [ns.client.count(f"http://{host}/", "peer") == {peer: 1} for host, peer in ways.items()]


# ---- the traffic policies of a Service ----


def from_outside(url):
    result = json.loads(lab.cluster("node", 0, "python3", lab.HERE / "app.py", "call", url, 1, "GET", 8))[0]
    return result.get("peer", result["status"])


@scenario(["TimeoutError", MACHINE_0])
def pod_external_policy_local(ns):  # https://github.com/istio/istio/issues/32802
    return [from_outside(ns.node_port("external", node)) for node in NODES]


@scenario([{"far": 5}] * 4)
def pod_external_policy_spares_pods(ns):
    urls = (
        "http://external/",
        f"http://{ns.balancers['external']}/",
        *(ns.node_port("external", node) for node in NODES),
    )
    return [ns.client.count(url, "pod", 5) for url in urls]


@scenario({"near": 30})
def pod_internal_policy_local(ns):  # https://github.com/istio/istio/issues/42377
    return ns.client.count("http://local/", "pod", 30)


@scenario("timeout")
def pod_internal_policy_without_local_pod(ns):
    return handshake(ns, ns.ip("internal"), 80)


@scenario([{"far": 5}] * 2)
def pod_internal_policy_spares_external_addresses(ns):  # https://github.com/kubernetes/kubernetes/issues/105470
    return [
        ns.client.count(url, "pod", 5) for url in (f"http://{ns.balancers['internal']}/", ns.node_port("internal", 1))
    ]


@scenario({"near": 30})
def pod_prefers_same_node(ns):
    return ns.client.count("http://same-node/", "pod", 30)


@scenario(True)
def pod_session_affinity(ns):
    return ns.client.count("http://sticky/", "pod", 30) in ({"near": 30}, {"far": 30})
