#!/usr/bin/env python3
"""What thousands of VirtualServices cost: the CPU time of a node that joins, and of applying one more.

The node that joins has a local service for every fifth one, because their rulesets depend on the policy.
It measures 1,000 and 5,000 objects. If a cost grows faster than the objects, some code compares each with each."""

import json
import statistics
import time

import harness
from harness import Node, route_with_timeout, service


def settled_cpu_ms(node):
    """Waits until the node is idle, which means that it needs less than 1 % of a core."""
    before = -1000
    for _ in range(600):
        if node.cpu_ms() - before < 3:
            break
        before = node.cpu_ms()
        time.sleep(0.3)
    return node.cpu_ms()


def join(source, ip, count):
    services = [service(f"s{i}", f"{ip}:{10000 + i}", health={"enabled": False}) for i in range(count // 5)]
    node = Node(ip, [source.ip], services=services).run()
    harness.until("the policy", lambda: node.request("GET", "/ready")[0] == 200, 60, 0.2)
    cost = settled_cpu_ms(node)
    states = [o["state"] for o in json.loads(node.get("/api/v1/objects"))["objects"]]
    assert len(states) >= count and "pending" not in states, "the node was idle before it had all objects"
    node.process.terminate()
    node.process.wait()
    return cost


def apply_one(source, seconds):
    before = settled_cpu_ms(source)
    source.apply([route_with_timeout("s0", seconds)], "--force", "--no-wait")
    return settled_cpu_ms(source) - before


def measure(count, net, args):
    source = Node(f"{net}.1").run()
    harness.until("the node", lambda: source.request("GET", "/ready")[0] == 200)
    source.apply([route_with_timeout(f"s{i}", 9) for i in range(count)], "--force", "--no-wait")
    one = statistics.median(apply_one(source, 10 + i) for i in range(args.rounds))
    joining = statistics.median(join(source, f"{net}.{2 + i}", count) for i in range(args.rounds))
    print(f"{count} VirtualServices: {joining:.0f} ms of CPU to join, {one:.1f} ms to apply one")
    source.kill()
    return joining


def main():
    args = harness.start(__doc__, rounds=(5, "measurements of each figure"))
    few, many = measure(1000, "127.0.1", args), measure(5000, "127.0.2", args)
    print(f"joining with five times the objects costs {many / few:.1f} times as much")


if __name__ == "__main__":
    main()
