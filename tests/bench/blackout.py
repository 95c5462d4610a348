#!/usr/bin/env python3
"""How long the calls of a node wait when another machine loses power under load, so that all its packets vanish.

Three nodes have one instance each, and eight clients of a fourth node call them."""

import time

import faultlab
import harness
from faultlab import Machine
from harness import result, traffic


def main():
    args = faultlab.start(__doc__, body=(0, "send POSTs with so many bytes, instead of GETs"))
    caller, *servers = machines = [Machine() for _ in range(4)]
    for server in servers:
        traffic(server.network.prefix, kind="serve", addr=f"{server.ip}:9000")
        server.config["services"].append(harness.service("app", f"{server.ip}:9000"))
        server.save()
    faultlab.run(*machines)
    harness.until("healthy instances", lambda: caller.healthy("app") == len(servers))
    clients = traffic(
        caller.network.prefix,
        addr=caller.address,
        clients=8,
        count=100000,
        pause="10ms",
        limit="20s",
        body=args.body,
        path="/?bytes=100",
    )
    time.sleep(4)
    faultlab.cut(machines[:-1], machines[-1:])
    began = time.monotonic()
    harness.until("gossip to suspect the machine", lambda: caller.alive() < len(machines))
    print(f"gossip suspected the machine after {time.monotonic() - began:.1f} s")
    calls = result(clients)
    print(f"{calls['failed']} calls failed, and the longest took {calls['max']:.0f} ms")


if __name__ == "__main__":
    main()
