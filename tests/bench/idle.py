#!/usr/bin/env python3
"""Resident memory for each idle client connection, compared with HAProxy and nginx.

It opens --low and then --high connections, with one request on each. The result is the growth between
the two, so memory that a proxy allocates at its start does not count."""

import http.client
import select
import sys

import harness

APP = "127.0.0.1:9000"


def open_connection(address):
    connection = http.client.HTTPConnection(address, timeout=10)
    connection.request("GET", "/64", headers={"Host": "app"})
    response = connection.getresponse()
    response.read()
    if response.status != 200:
        sys.exit(f"{address} responded with {response.status}")
    return connection


def settled_kib(proxy):
    """Waits until the memory stays the same for a moment, because pools shrink with a delay."""
    sizes = []

    def is_steady():
        sizes.append(proxy.proc("smaps_rollup", "Rss"))
        return len(sizes) >= 50 or sizes[-8:] == [sizes[-1]] * 8

    harness.until("steady memory", is_steady)
    return sizes[-1]


def bytes_per_connection(proxy, low, high):
    harness.until(f"a response from {proxy.name}", lambda: harness.responds(proxy.address))
    connections, sizes, closed = [], [], select.poll()
    for count in low, high:
        connections += [open_connection(proxy.address) for _ in range(count - len(connections))]
        sizes.append(settled_kib(proxy))
    for connection in connections:
        closed.register(connection.sock, select.POLLIN)
    if closed.poll(0):
        sys.exit(f"{proxy.name} closed idle connections")
    proxy.kill()
    for connection in connections:
        connection.close()
    return (sizes[1] - sizes[0]) * 1024 / (high - low)


def main():
    args = harness.start(
        __doc__,
        low=(2000, "connections"),
        high=(8000, "connections"),
        at_most=(0, "exit with 1 if gossamer needs more bytes for a connection"),
    )
    if not args.low < args.high < harness.FILE_LIMIT // 2 - 100:
        sys.exit("--high must be above --low, and below half of `ulimit -Hn`")
    harness.Process("backend", [harness.tool("backend.c"), APP.split(":")[1]]).run()
    proxies = {
        "gossamer": harness.Node(
            "127.0.1.1", workers=1, timeouts={"idle": "600s"}, services=[harness.service("app", APP)]
        ),
        "HAProxy": harness.HAProxy("127.0.2.1:4140", APP, workers=1, connections=args.high + 100),
        "nginx": harness.Nginx("127.0.3.1:4140", APP, connections=args.high),
    }
    costs = {}
    for name, proxy in proxies.items():
        costs[name] = bytes_per_connection(proxy.run(), args.low, args.high)
        print(f"{name}: {costs[name]:.0f} bytes for each connection")
    print("nginx also allocates memory for every possible connection at its start, which is not counted.")
    return int(0 < args.at_most < costs["gossamer"])


if __name__ == "__main__":
    sys.exit(main())
