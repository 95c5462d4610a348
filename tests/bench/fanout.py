#!/usr/bin/env python3
"""What many service accounts cost. One node with four workers has many callers, and each of them calls a service on each of many other nodes.

It runs twice: first all callers share one account, which is the control, and then each has its own. The exit status is 1 if a request has failed.
With `--identity files`, each account needs its own connections. That exceeds the node's limit, so the node must close idle ones all the time."""

import collections
import concurrent.futures
import contextlib
import functools
import http.client
import re
import sys
import time

import harness
from harness import Node, service

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
failures = collections.Counter()


@functools.cache
def authority():
    harness.sh(
        f"cd {harness.folder} && openssl req -x509 {NEW_KEY} -subj /CN=root -keyout root.key -out root.pem 2>/dev/null"
    )
    return harness.folder / "root"


def identity(mode, ip):
    if mode != "files":
        return {"mode": mode}
    root, leaf = authority(), harness.folder / f"svid-{ip}"
    extensions = (
        f"subjectAltName=URI:spiffe://example.org/node/n{ip.replace('.', '-')}",
        "basicConstraints=critical,CA:FALSE",
        "keyUsage=critical,digitalSignature",
        "extendedKeyUsage=serverAuth,clientAuth",
    )
    harness.sh(
        f"openssl req -x509 {NEW_KEY} -subj /CN=leaf -CA {root}.pem -CAkey {root}.key -keyout {leaf}.key -out {leaf}.pem "
        + " ".join(f"-addext {e}" for e in extensions)
        + " 2>/dev/null"
    )
    return {"mode": mode, "certificate": f"{leaf}.pem", "key": f"{leaf}.key", "bundle": f"{root}.pem"}


def start_node(args, ip, join, workers, services):
    # A busy machine must cause no failure, so the connect timeout is long.
    return Node(
        ip, join, workers=workers, services=services, identity=identity(args.identity, ip), timeouts={"connect": "30s"}
    ).run()


def call_all(node, peers, caller):
    """Each round has a new connection, so the kernel gives the caller to another worker. Returns the errors."""
    errors = []
    with contextlib.closing(http.client.HTTPConnection(node.ip, 5000 + caller, timeout=120)) as connection:
        for i in range(caller, caller + peers):
            connection.request("GET", "/", headers={"Host": f"s{i % peers}"})
            response = connection.getresponse()
            response.read()
            if response.status != 200:
                errors.append(re.sub("; details.*", "", f"{response.status} {response.getheader('Proxy-Status')}"))
    return errors


def measure(args, peers, ip, accounts):
    """Returns the CPU time of all nodes in the second half of the rounds, and the memory of the calling node."""
    callers = [
        {"name": f"c{i}", "outbound": f"{ip}:{5000 + i}", "identity": {"service_account": f"a{i % accounts}"}}
        for i in range(args.callers)
    ]
    node, requests, costs = start_node(args, ip, [peers[0].ip], 4, callers), args.callers * args.peers, []
    for i in range(args.peers):
        harness.until(f"the service s{i}", lambda: harness.responds(node.address, f"s{i}"), 120, 0.5)
    print(f"service accounts: {accounts}")
    for _ in range(args.rounds):
        began, before = time.monotonic(), sum(n.cpu_ms() for n in (node, *peers))
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            errors = sum(pool.map(functools.partial(call_all, node, args.peers), range(args.callers)), [])
        costs.append((sum(n.cpu_ms() for n in (node, *peers)) - before) / requests)
        failures.update(errors)
        counts = node.metrics("^mesh_")
        print(
            f"  {time.monotonic() - began:4.1f} s: {len(errors)} of {requests} failed, {costs[-1]:.2f} ms of CPU each, {node.mib()} MiB, "
            f"{counts['mesh_open_connections']:.0f} connections open, {counts['mesh_connects_total']:.0f} made"
        )
    peak = node.mib("VmHWM")
    node.process.terminate()
    return sum(costs[args.rounds // 2 :]), peak


def main():
    args = harness.start(
        __doc__,
        callers=(80, "services that call"),
        peers=(24, "nodes that each of them calls"),
        rounds=(8, "how often each caller calls each node"),
        identity=("mesh", "mesh, files or off"),
    )
    harness.traffic(kind="serve", addr="0.0.0.0:9000")
    ips = [f"127.0.2.{i + 1}" for i in range(args.peers)]
    peers = [
        start_node(args, ip, ips[: min(i, 1)], 1, [service(f"s{i}", f"{ip}:9000", health={"enabled": False})])
        for i, ip in enumerate(ips)
    ]
    control, _ = measure(args, peers, "127.0.1.1", 1)
    cost, peak = measure(args, peers, "127.0.1.2", args.callers)
    print(
        f"failed: {dict(failures) or 0}; CPU against one account: {cost / control:.2f}; peak memory of the calling node: {peak} MiB"
    )
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
