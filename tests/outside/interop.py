#!/usr/bin/python3
"""gRPC's own implementations through one node and through two.

go, java   the interoperability cases: both clients against both servers
python     grpcio: all kinds of calls, grpc_proxy, health checks, a split of 10,000 calls, a reload
grpcurl    reflection and a call
silent     only if named: a stream whose client is silent for 5 minutes, with reloads
"""

import argparse
import contextlib
import json
import socket
import subprocess
import sys
import time

import counterparts
from lib import gossamer
from lib.addresses import new_address
from lib.wait import environment, wait_for

CASES = """empty_unary large_unary client_streaming server_streaming ping_pong empty_stream
           timeout_on_sleeping_server cancel_after_begin cancel_after_first_response status_code_and_message
           special_status_message custom_metadata unimplemented_method unimplemented_service""".split()
JAVA = "io.grpc.testing.integration.TestService"
PEER = str(counterparts.HERE / "grpcio_peer.py")
PORT = 50051  # that callers use


class Run:
    """Two nodes. The servers run on `near`, so calls to `far` pass through both."""

    def __init__(self, stack):
        self.stack, self.counts = stack, {"passed": 0, "failed": 0, "skipped": 0}
        self.mesh = gossamer.Mesh()
        stack.callback(self.mesh.close)
        usual = dict.fromkeys(gossamer.PATIENT)  # the default timeouts
        self.near, self.far = self.mesh.node(timeouts=usual), self.mesh.node(timeouts=usual)
        self.ways = {"one node": self.near, "two nodes": self.far}
        self.served = {}

    def spawn(self, *command, **kw):
        p = subprocess.Popen(command, text=True, **{"stdout": subprocess.DEVNULL, **kw})
        self.stack.callback(lambda: (p.kill(), p.wait()))
        return p

    def offer(self, name, health, **addresses):
        self.served[name] = addresses
        self.near.config["services"].append(
            {
                "name": name,
                "port": PORT,
                "protocol": "grpc",
                "instances": [
                    {
                        "address": a,
                        "labels": {"version": v},
                        "health": {**health, "interval": "200ms", "timeout": "10s"},
                    }
                    for v, a in addresses.items()
                ],
            }
        )
        self.near.take_over()
        self.mesh.wait_endpoints(name, dict.fromkeys(addresses.values(), "healthy"))

    def check(self, title, test):
        try:
            note, outcome = test(), "passed"
        except (AssertionError, subprocess.TimeoutExpired) as e:
            note, outcome = e, "failed"
        self.counts[outcome] += 1
        print(f"{'ok    ' if outcome == 'passed' else 'FAILED'} {title}{f': {note}' if note else ''}", flush=True)

    def part(self, title, function, *args):
        try:
            function(self, *args)
        except counterparts.Missing as why:
            self.counts["skipped"] += 1
            print(f"SKIPPED {title}: {why}", flush=True)


def output(*command, **variables):
    p = subprocess.run(command, capture_output=True, text=True, timeout=300, env=environment(**variables))
    assert p.returncode == 0, (p.stdout + p.stderr)[-1500:]
    return p.stdout


# ---- Go and Java ----


def program(language, role):
    if language == "go":
        return [counterparts.go("interop", f"google.golang.org/grpc/interop/{role}")]
    return [*counterparts.java(), JAVA + role.title(), "--use_tls=false"]


def interop(run, client, server):
    command = program(client, "client")
    if server not in run.served:
        with socket.create_server(("", 0)) as s:  # these servers listen on all addresses
            port = s.getsockname()[1]
        run.spawn(*program(server, "server"), f"--port={port}", stderr=subprocess.DEVNULL)
        run.offer(server, {"tcp": True}, v1=f"127.0.0.1:{port}")
    for way, node in run.ways.items():
        host, port = node.outbound
        # Without TLS, Go's client cannot set :authority, so it uses the node as its proxy.
        target = (
            [f"--server_host={server}", f"--server_port={PORT}"]
            if client == "go"
            else [f"--server_host={host}", f"--server_port={port}", f"--server_host_override={server}:{PORT}"]
        )
        proxy = {"HTTPS_PROXY": f"http://{host}:{port}", "NO_PROXY": "", "no_proxy": ""} if client == "go" else {}
        for case in CASES + ["server_compressed_unary"] * (client == server == "java"):
            run.check(
                f"{client} to {server}, {way}, {case}",
                lambda: output(*command, *target, f"--test_case={case}", **proxy) and None,
            )


# ---- Python and grpcurl ----


def serve_python(run):
    if "peer" not in run.served:
        addresses = {v: f"{new_address()}:5180" for v in ("v1", "v2")}
        for version, address in addresses.items():
            run.spawn(counterparts.python(), PEER, "serve", address, version)
        run.offer("peer", {"grpc": "test.Peer"}, **addresses)


def peer(command, target, *args):
    return [counterparts.python(), PEER, command, target, f"peer:{PORT}", *args]


def all_kinds(target, **variables):
    assert json.loads(output(*peer("kinds", target), **variables)) == 1  # SERVING


def split(run, node):
    route = gossamer.manifest(
        "VirtualService", "peer", {"hosts": ["peer"], "http": [gossamer.route("peer", v1=90, v2=10)]}
    )
    run.mesh.apply(node, gossamer.subsets("peer", "v1", "v2"), route)
    client = run.spawn(*peer("split", "%s:%d" % node.outbound, "10000"), stdout=subprocess.PIPE)
    ports = set()
    while client.poll() is None:
        ports |= client_ports(client.pid)
        time.sleep(0.2)
    assert client.returncode == 0 and len(ports) == 1, f"status {client.returncode}, {len(ports)} connections"
    counts = json.load(client.stdout)
    assert sum(counts.values()) == 10000 and abs(counts["v2"] - 1000) <= 100, counts
    return counts


def client_ports(pid):
    """The local addresses of the TCP connections of a process."""
    rows = subprocess.check_output(["ss", "-Htnp"], text=True).splitlines()
    return {row.split()[3] for row in rows if f"pid={pid}," in row}


def health(run):
    address = run.served["peer"]["v2"]
    output(*peer("set_health", address, "NOT_SERVING"))
    run.mesh.wait_endpoints("peer", {address: "unhealthy"})
    run.near.take_over()
    assert run.near.states("peer")[address] == "unhealthy"
    wait_for("the reason", lambda: "gRPC health of test.Peer: NOT_SERVING" in run.near.cli("endpoints")[0])
    output(*peer("set_health", address, "SERVING"))
    run.mesh.wait_endpoints("peer", {address: "healthy"})


def silent_stream(run, seconds):
    """Both ways at once. Both nodes are replaced after the start, and again halfway."""
    clients = [
        run.spawn(*peer("silent", "%s:%d" % n.outbound, str(seconds)), stdout=subprocess.PIPE)
        for n in run.ways.values()
    ]
    assert all(c.stdout.readline() == "started\n" for c in clients)
    for pause in 0, seconds / 2:
        time.sleep(pause)
        run.near.take_over()
        run.far.take_over()
    results = [c.communicate(timeout=seconds + 60)[0] for c in clients]
    assert results == [f"{seconds}\n"] * 2, results


def python(run):
    serve_python(run)
    for way, node in run.ways.items():
        run.check(f"grpcio, {way}", lambda: all_kinds("%s:%d" % node.outbound))
        run.check(
            f"grpcio with grpc_proxy, {way}",
            lambda: all_kinds(f"peer:{PORT}", grpc_proxy="http://%s:%d" % node.outbound, no_grpc_proxy="", no_proxy=""),
        )
        run.check(f"10,000 calls on one connection split 90/10, {way}", lambda: split(run, node))
    run.check("health checks, also across a reload", lambda: health(run))
    run.check("a stream with a silent client lasts across reloads", lambda: silent_stream(run, 8))


def silent(run):
    serve_python(run)
    run.check("a stream with a silent client lasts for 5 minutes", lambda: silent_stream(run, 300))


def grpcurl(run):
    command = [
        counterparts.go("grpcurl", "github.com/fullstorydev/grpcurl/cmd/grpcurl"),
        "-plaintext",
        "-authority",
        f"peer:{PORT}",
    ]

    def calls(address):
        assert "grpc.health.v1.Health" in output(*command, address, "list")
        assert json.loads(output(*command, address, "grpc.health.v1.Health/Check")) == {"status": "SERVING"}

    serve_python(run)
    for way, node in run.ways.items():
        run.check(f"grpcurl, {way}", lambda: calls("%s:%d" % node.outbound))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("parts", nargs="*", default=["go", "java", "python", "grpcurl"])
    parts = parser.parse_args().parts
    languages = [p for p in parts if p in ("go", "java")]
    others = {"python": python, "grpcurl": grpcurl, "silent": silent}
    if set(parts) - {*languages, *others}:
        parser.error("the parts are go, java, python, grpcurl and silent")
    with contextlib.ExitStack() as stack:
        run = Run(stack)
        for server in languages:
            for client in languages:
                run.part(f"{client} to {server}", interop, client, server)
        for name in (p for p in parts if p in others):
            run.part(name, others[name])
    print("{passed} passed, {failed} failed, {skipped} skipped".format(**run.counts))
    return 1 if run.counts["failed"] else 77 if run.counts["skipped"] else 0


if __name__ == "__main__":
    sys.exit(main())
