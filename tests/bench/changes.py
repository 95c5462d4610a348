#!/usr/bin/env python3
"""What one change elsewhere in a large mesh costs a node: a new endpoint, a new service or a new route.

With --churn, it replaces services and routes under traffic instead, and reports memory and disk writes.
Then new processes take over from the node, each time with an open stream."""

import copy
import signal
import time

import harness
from harness import Node, result, service, traffic

ENDPOINTS_PER_SERVICE, SERVICES_PER_NODE = 3, 1000


def offer(source, name, i):
    """Replaces the second service of `source`."""
    source.config["services"][1] = service(name, f"127.9.{1 + i // 250}.{1 + i % 250}:9000")
    source.save()
    source.process.send_signal(signal.SIGHUP)


def set_routes(source, hosts, timeout):
    source.apply([harness.route_with_timeout(host, timeout) for host in hosts], "--force", "--no-wait")


def start_mesh(args):
    """Returns the node that makes the changes, and the node that is measured."""

    def await_endpoints(node):
        count = ENDPOINTS_PER_SERVICE * args.services + 2
        harness.until(f"{count} endpoints", lambda: node.endpoints() == count, 400, 2)

    traffic(kind="serve", addr="0.0.0.0:9000")
    source = Node("127.0.1.1", services=[service("app", "127.0.1.1:9000"), service("x", "127.9.0.1:9000")]).run()
    services = [
        service(
            f"s{i}",
            *(f"127.{10 + k}.{i // 250}.{1 + i % 250}:9000" for k in range(ENDPOINTS_PER_SERVICE)),
            health={"interval": "1h", "timeout": "30s"},
        )
        for i in range(args.services)
    ]
    for host, first in enumerate(range(0, args.services, SERVICES_PER_NODE), 1):
        Node(f"127.0.2.{host}", [source.ip], services=services[first : first + SERVICES_PER_NODE]).run()
    await_endpoints(source)
    if args.routes:
        set_routes(source, [s["name"] for s in services], 9)
    time.sleep(3)
    node = Node("127.0.1.2", [source.ip], harness.callgrind() if args.callgrind else ()).run()
    await_endpoints(node)
    offer(source, "x", 9999)  # so that no measured change includes a TLS handshake
    time.sleep(8)
    print(f"joined: CPU {node.cpu_ms():.0f} ms, {node.mib()} MiB, peak {node.mib('VmHWM')}")
    return source, node


def measure_changes(source, node, args):
    changes = {
        "nothing": lambda i: None,
        "endpoint": lambda i: offer(source, "x", i),
        "service": lambda i: offer(source, f"x{i}", i),
        "route": lambda i: set_routes(source, ["s0"], 10 + i),
    }
    unit, costs = "million instructions" if args.callgrind else "ms", {}
    for name, change in changes.items():
        if args.callgrind:
            node.profile()
        cpu, written = node.cpu_ms(), node.proc("io", "write_bytes")
        for i in range(args.rounds):
            change(i)
            time.sleep(6)
        written = node.proc("io", "write_bytes") - written
        profile = node.profile() if args.callgrind else None
        total = profile.instructions / 1e6 if profile else node.cpu_ms() - cpu
        costs[name] = total / args.rounds - costs.get("nothing", 0)
        print(f"{name}: {costs[name]:.2f} {unit}, {written // args.rounds // 1000} kB to disk")
        if profile:
            profile.print_top(args.top, args.rounds, inclusive=True)
    del costs["nothing"]
    print(f"the most expensive change: {max(costs.values()):.2f} {unit}")


def measure_commands(node, services):
    for i in range(services):
        harness.responds(node.address, f"s{i}")
    before = node.cpu_ms()
    text = node.get("/metrics")
    print(
        f"/metrics after one request to each service: {len(text) // 1000} kB, {len(text.splitlines())} lines, "
        f"{node.cpu_ms() - before:.0f} ms"
    )
    for command in "services", "endpoints", "stat", "edges", "get", "analyze", "check":
        before = node.cpu_ms()
        done = node.cli(command)
        print(
            f"{command}: exit {done.returncode}, {len(done.stdout.splitlines())} lines, "
            f"{node.cpu_ms() - before:.0f} ms, peak {node.mib('VmHWM')} MiB",
            repr((done.stderr + done.stdout)[:160]) if done.returncode else "",
        )


def steady_traffic(node, seconds):
    return traffic(addr=node.address, clients=2, count=10**6, pause="50ms", limit=f"{seconds}s")


def churn(source, node, seconds):
    clients, sizes, i = steady_traffic(node, seconds), [], 0
    for _ in range(10):
        end = time.monotonic() + seconds / 10
        while time.monotonic() < end:
            i += 1
            offer(source, f"x{i // 2}", i)
            set_routes(source, ["s0"], 10 + i)
            time.sleep(0.4)
            harness.responds(node.address, f"x{i // 2}")
        sizes.append(node.mib())
        print(
            f"{i} rounds: {node.mib()} MiB, source {source.mib()} MiB, "
            f"{node.proc('io', 'write_bytes') >> 20} MiB to disk, /metrics {len(node.get('/metrics')) // 1000} kB",
            node.metrics("gossip_records|endpoint_trackers"),
        )
    print(f"traffic: {result(clients)['results']}")
    print(f"growth in the second half: {sizes[-1] - sizes[4]:.1f} MiB")


def take_over(node, times):
    def start_time():
        return node.get("/metrics").split("\nprocess_start_time_seconds")[1].split()[0]

    clients, streams, old = steady_traffic(node, times * 2), [], []
    for _ in range(times):
        streams.append(traffic(addr=node.address, path=f"/?events={times * 3 + 20}&every=1000"))
        time.sleep(1)
        old.append(copy.copy(node))
        former = start_time()
        node.run("--take-over")
        harness.until("the new process", lambda: start_time() != former, 60, 0.5)
    time.sleep(3)
    sizes = [p.proc("smaps_rollup", "Pss") / 1024 for p in old if p.running()]
    print(
        f"after {times} take-overs: {node.mib()} MiB, {node.files()} files; {len(sizes)} old processes with "
        f"{sum(sizes):.0f} MiB (PSS); traffic {result(clients)['results']}; "
        f"{sum(result(stream)['failed'] for stream in streams)} streams failed"
    )
    time.sleep(3)
    print(f"after their streams: {sum(p.running() for p in old)} old processes, {node.files()} files")


def main():
    args = harness.start(
        __doc__,
        services=(1000, "services, with 3 endpoints each"),
        routes=(False, "give each service a VirtualService"),
        rounds=(4, "changes of each kind"),
        callgrind=(False, "count instructions instead of CPU time, and skip the commands"),
        top=(0, "with --callgrind, list this many functions"),
        churn=(0, "seconds of churn"),
        takeovers=(30, "take-overs after the churn"),
    )
    source, node = start_mesh(args)
    if args.churn:
        churn(source, node, args.churn)
        if args.takeovers:
            take_over(node, args.takeovers)
    else:
        measure_changes(source, node, args)
        if not args.callgrind:
            measure_commands(node, args.services)


if __name__ == "__main__":
    main()
