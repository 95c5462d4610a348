#!/usr/bin/env python3
"""Instances that serve one request at a time, as llama.cpp with one slot does. How long do requests wait?

Each node has one instance, and calls the service. Requests arrive at random, and take 0.2 s on average.
The figure for one common queue is computed from the same arrivals and durations."""

import asyncio
import collections
import heapq
import random
import statistics
import sys
import time

import harness

MEAN_S = 0.2
Call = collections.namedtuple("Call", "at takes common_wait address")


def make_plan(ips, args):
    rng, at, free, plan = random.Random(args.seed), 0, [(0, ip) for ip in ips], []
    for _ in range(args.count):
        at += rng.expovariate(args.busy * len(ips) / MEAN_S)
        takes, caller = rng.expovariate(1 / MEAN_S), rng.choice(ips)
        start, ip = max(at, free[0][0]), free[0][1]
        heapq.heapreplace(free, (start + takes, ip))
        plan.append(Call(at, takes, start - at, (ip, 9000) if args.direct else (caller, 4140)))
    return plan


class Instances:
    """The path of a request is the number of seconds that it takes."""

    def __init__(self, ips):
        self.slots = {ip: asyncio.Lock() for ip in ips}
        self.beside_idle = 0  # requests that waited inside an instance while another instance was idle

    async def connection(self, reader, writer):
        slot = self.slots[writer.get_extra_info("sockname")[0]]
        try:
            while takes := (await reader.readuntil(b"\r\n\r\n")).split()[1][1:]:
                self.beside_idle += slot.locked() and not all(other.locked() for other in self.slots.values())
                async with slot:
                    await asyncio.sleep(float(takes))
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        except (asyncio.IncompleteReadError, asyncio.CancelledError, OSError):
            writer.close()


async def wait_of(call):
    await asyncio.sleep(call.at)
    began = time.monotonic()
    reader, writer = await asyncio.open_connection(*call.address)
    writer.write(f"POST /{call.takes:.4f} HTTP/1.1\r\nhost: app\r\ncontent-length: 0\r\n\r\n".encode())
    status = await asyncio.wait_for(reader.readline(), 60)
    writer.close()
    if b" 200 " not in status:
        sys.exit(f"a request has failed: {status}")
    return time.monotonic() - began - call.takes


def show(name, waits):
    waits, mean = sorted(waits), statistics.mean(waits)
    percentiles = ", ".join(f"p{q} {1000 * waits[len(waits) * q // 100]:.0f}" for q in (50, 90, 99))
    print(f"{name}: mean {1000 * mean:.0f} ms, {percentiles}")
    return mean


async def measure(args):
    ips = [f"127.0.1.{i + 1}" for i in range(args.nodes)]
    instances, plan = Instances(ips), make_plan(ips, args)
    await asyncio.start_server(instances.connection, ips, 9000)
    nodes = await asyncio.to_thread(harness.mesh, ips, args.workers, **({"slots": 1} if args.slots else {}))
    if args.policy and (done := nodes[0].cli("apply", "-f", args.policy)).returncode != 0:
        sys.exit(f"apply failed: {done.stdout}{done.stderr}")
    waits = await asyncio.gather(*map(wait_of, plan))
    print(
        f"{100 * instances.beside_idle / len(plan):.0f} % of the requests waited inside an instance while another was idle"
    )
    ours, common = show("waits", waits), show("one common queue", [call.common_wait for call in plan])
    print(f"the mean wait as a multiple of one common queue's: {ours / common:.1f}")


def main():
    asyncio.run(
        measure(
            harness.start(
                __doc__,
                slots=(False, "add `slots: 1` to the instances"),
                nodes=(8, "each with one instance"),
                busy=(0.7, "the share of the time in which an instance works"),
                count=(1200, "requests"),
                seed=(1, "of the arrivals and durations"),
                policy=("", "a file with manifests to apply first"),
                direct=(
                    False,
                    "the control: send each request straight to the instance that one common queue would choose",
                ),
                workers=(1, "of each node"),
            )
        )
    )


if __name__ == "__main__":
    main()
