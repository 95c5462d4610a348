#!/usr/bin/env python3
"""A mesh of many real processes. It forms, and then goes through --steps.

With few cores, a duration reflects the work of all nodes together. Read CPU and bytes, which are per node.

Steps:
  idle      15 s to settle, then 10 s without work
  apply     three changes of a route
  traffic   the first node calls each service once
  ask       the commands that show the mesh
  kill      one node is killed
  restart   all nodes are killed, and start again"""

import json
import pathlib
import statistics
import sys
import time

import harness

STEPS = ("idle", "apply", "traffic", "ask", "kill", "restart")


def loopback_bytes():
    return int(pathlib.Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


class Mesh:
    def __init__(self, args):
        ips = [f"127.{1 + i // 200}.{1 + i % 200}.1" for i in range(args.nodes)]
        health = {"interval": args.health, "timeout": "30s"}
        self.args, self.nodes, self.services = args, [], set()
        for i, ip in enumerate(ips):
            services = [
                harness.service(
                    f"s{i // args.copies}-{k}", f"127.{100 + k // 250}.{i % 250}.{1 + k % 250}:9000", health=health
                )
                for k in range(args.services)
            ]
            self.nodes.append(harness.Node(ip, ips[:3], services=services))
            self.services.update(service["name"] for service in services)
        self.first = self.nodes[0]

    def measure(self, name, action):
        """Prints what the action costs, and the text that it returns."""
        before = {node.pid: node.cpu_ms() for node in self.nodes if node.running()}
        begin, sent = time.monotonic(), loopback_bytes()
        note = action() or ""
        live = [node for node in self.nodes if node.running()]
        cpu = [node.cpu_ms() - before.get(node.pid, 0) for node in live]
        print(
            f"{name}: {time.monotonic() - begin:.2f} s, CPU {statistics.mean(cpu):.1f} ms, "
            f"{(loopback_bytes() - sent) / len(live) / 1000:.1f} kB, "
            f"{statistics.median(node.mib() for node in live):.1f} MiB, "
            f"{statistics.median(node.files() for node in live):.0f} files, {len(live)} nodes; "
            f"first node {cpu[0]:.0f} ms, {self.first.mib()} MiB, {self.first.files()} files. {note}".rstrip()
        )

    def start_all(self):
        total, deadline = self.args.nodes * self.args.services, time.monotonic() + self.args.patience

        def is_complete(node):
            series = node.metrics("^(endpoints|ready|service_endpoints_usable.*)$")
            return series.pop("ready", 0) and series.pop("endpoints", 0) == sum(series.values()) == total

        for node in self.nodes:
            node.run()
        try:
            for node in self.nodes:
                harness.until("all endpoints", lambda: is_complete(node), deadline - time.monotonic(), 0.5)
        except TimeoutError:
            counts = [node.endpoints() for node in self.nodes]
            return f"INCOMPLETE: the nodes have {min(counts)} to {max(counts)} of {total} endpoints"

    def idle(self):
        self.measure("settle", lambda: time.sleep(15))
        self.measure("idle", lambda: time.sleep(10))

    def apply(self):
        for timeout in 9, 10, 11:
            self.measure("apply", lambda: self.first.apply([harness.route_with_timeout("s0-0", timeout)]))

    def traffic(self):
        def call_all():
            succeeded = sum(harness.responds(self.first.address, name) for name in self.services)
            return (
                f"{succeeded} of {len(self.services)} succeeded; /metrics {len(self.first.get('/metrics')) // 1000} kB"
            )

        self.measure("traffic", call_all)

    def ask(self):
        def run(command):
            done = self.first.cli(command)
            return f"exit {done.returncode}, {len(done.stdout.splitlines())} lines {done.stderr.strip()[:150]}"

        for command in "stat", "edges", "check", "members", "services", "endpoints":
            self.measure(command, lambda: run(command))

    def kill(self):
        *others, victim = self.nodes

        def entry(node):
            return next(m for m in json.loads(node.get("/api/v1/members"))["members"] if m["name"] == victim.name)

        def kill_and_wait():
            begin = time.time()
            victim.kill()
            time.sleep(5)
            for node in others:
                harness.until("the failure to be detected", lambda: entry(node)["state"] == "dead", 90, 0.5)
            return f"All detected it within {max(entry(node)['since'] for node in others) - begin:.2f} s."

        self.measure("kill", kill_and_wait)

    def restart(self):
        for node in self.nodes:
            node.process.kill()
        for node in self.nodes:
            node.process.wait()
        self.measure("restart", self.start_all)


def main():
    args = harness.start(
        __doc__,
        nodes=(25, "size of the mesh"),
        services=(15, "instances on each node"),
        copies=(3, "nodes on which each service runs"),
        health=("2s", "interval of health checks"),
        patience=(180, "seconds to wait for the mesh to form"),
        steps=(",".join(STEPS), "separated by commas"),
    )
    steps = [step for step in args.steps.split(",") if step]
    for step in set(steps) - set(STEPS):
        sys.exit(f"unknown step '{step}'; see --help")
    harness.traffic(kind="serve", addr="0.0.0.0:9000")
    mesh = Mesh(args)
    mesh.measure("form", mesh.start_all)
    for step in steps:
        getattr(mesh, step)()


if __name__ == "__main__":
    main()
