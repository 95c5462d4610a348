#!/usr/bin/env python3
"""CPU time per request, including the kernel's share, compared with HAProxy and nginx.

The proxies have one worker each and run on one core. The clients and the application use another.
The speed of a shared machine changes within seconds. So all proxies stay running, and in each round
the load visits them in random order. A ratio is the median of the ratios within the rounds.

Scenarios:
  h1-c1, h1-c32, h1-c256   a small GET on that many connections
  h1-sdk                   a model SDK's call: a POST of 2 KiB with 15 more headers, and 1 KiB back
  conn-rate                a new connection for each request
  h1-64k, h1-1m            responses of 64 KiB and 1 MiB
  pair-c1, pair-sdk, ...   each h1 scenario through two proxies with mutual TLS
  h2-c8m32                 HTTP/2 on both sides, 8 connections of 32 streams; not for nginx

Proxies:
  gossamer, haproxy, nginx
  gossamer=PATH            another build
  gossamer:tcp             the service is plain TCP
  gossamer:large           1,000 more services with 10 endpoints each, and a route for every service
  gossamer:text, :json, :envoy   with an access log in that format
  haproxy:h2               a pair uses HTTP/2 instead of HTTP/1.1

Name a proxy twice to see the error of the method."""

import dataclasses
import os
import random
import statistics
import subprocess
import sys

import harness
from harness import HAProxy, Nginx, Node, manifest


@dataclasses.dataclass
class Scenario:
    connections: int = 32
    path: str = "/64"
    headers: int = 0
    body: int = 0
    close: bool = False
    streams: int = 0  # for each connection; 0 means HTTP/1.1
    pair: bool = False


SHAPES = {
    "c1": dict(connections=1),
    "c32": {},
    "c256": dict(connections=256),
    "sdk": dict(headers=15, body=2048, path="/1k"),
    "64k": dict(connections=8, path="/64k"),
    "1m": dict(connections=8, path="/1m"),
}
SCENARIOS = {
    **{f"h1-{name}": Scenario(**shape) for name, shape in SHAPES.items()},
    **{f"pair-{name}": Scenario(pair=True, **shape) for name, shape in SHAPES.items()},
    "conn-rate": Scenario(close=True),
    "h2-c8m32": Scenario(connections=8, streams=32),
}
TITLES = {
    "h1-c32": "a small GET",
    "h1-sdk": "a model SDK's call",
    "conn-rate": "a new connection for each request",
    "h1-1m": "a response of 1 MiB",
    "pair-c32": "a small GET through two nodes with mutual TLS",
}
VARIANTS = {"gossamer": ("", "tcp", "large", "text", "json", "envoy"), "haproxy": ("", "h2"), "nginx": ("",)}
APP, HOST = "127.0.0.1:9000", "echo.default"
WARM_UP_ROUNDS = 2
CORES = sorted(os.sched_getaffinity(0))
ON_PROXY_CORE, ON_LOAD_CORE = (["taskset", "-c", str(core)] for core in (CORES[0], CORES[-1]))


def large_policy():
    def routes(host):
        to = [{"destination": {"host": host}}]
        return manifest(
            "VirtualService",
            host,
            hosts=[host],
            http=[{"match": [{"uri": {"prefix": "/api"}}], "route": to}, {"route": to}],
        )

    def entry(host):
        return manifest(
            "ServiceEntry",
            host,
            hosts=[host],
            resolution="STATIC",
            ports=[{"name": "http", "number": 80, "protocol": "HTTP"}],
            endpoints=[{"address": f"127.0.0.{i + 10}"} for i in range(10)],
        )

    return [routes("echo"), *(make(f"s{i}") for i in range(1000) for make in (entry, routes))]


def gossamer_nodes(near, far, scenario, variant, program):
    protocol = "tcp" if variant == "tcp" else "http2" if scenario.streams else "http"
    services = [{**harness.service("echo", APP), "port": 80, "protocol": protocol}]
    common = dict(prefix=ON_PROXY_CORE, workers=1, program=program)
    first = dict(join=[far]) if scenario.pair else dict(services=services)
    if variant == "tcp":
        first["proxy"] = {"outbound": f"{near}:4141", "forward": [{"listen": f"{near}:4140", "to": "echo:80"}]}
    if variant in ("text", "json", "envoy"):
        first["access_log"] = {"format": variant, "file": f"{harness.folder}/access-{near}.log"}
    return [Node(near, **first, **common)] + ([Node(far, services=services, **common)] if scenario.pair else [])


def start_proxy(spec, scenario, near, far):
    """Starts one proxy or a pair. Clients connect to the first process of the result."""
    name, _, program = spec.partition("=")
    name, _, variant = name.partition(":")
    if variant not in VARIANTS.get(name, ()) or (name == "nginx" and scenario.streams):
        sys.exit(f"cannot measure '{spec}' in this scenario; see --help")
    if name == "gossamer":
        processes = gossamer_nodes(near, far, scenario, variant, program or harness.GOSSAMER)
    else:
        # nginx allocates memory for its limit of connections, so that is low. HAProxy's stays high,
        # because it stops reusing connections when a fifth of its file descriptors are in use.
        kind, options = Nginx, dict(connections=1000)
        if name == "haproxy":
            kind, options = HAProxy, dict(workers=1, alpn=variant or "http/1.1", h2c=bool(scenario.streams))
        hops = [(f"{near}:4140", APP, "")]
        if scenario.pair:
            hops = [(f"{near}:4140", f"{far}:4143", "server"), (f"{far}:4143", APP, "bind")]
        processes = [kind(address, to, ON_PROXY_CORE, tls=tls, **options) for address, to, tls in hops]
    for process in reversed(processes):
        process.run()
    address = processes[0].address
    harness.until(
        f"a response from {spec}",
        lambda: h2load(address, 1, 1, 1) if scenario.streams else harness.responds(address, HOST),
        30,
    )
    if variant == "large":
        processes[0].apply(large_policy())
    return processes


def h2load(address, requests, connections, streams):
    """Returns whether all requests succeeded."""
    command = [
        *ON_LOAD_CORE,
        "h2load",
        f"-n{requests}",
        f"-c{connections}",
        f"-m{streams}",
        "-H",
        f":authority: {HOST}",
        f"http://{address}/64",
    ]
    return f"status codes: {requests} 2xx" in subprocess.run(command, capture_output=True, text=True, timeout=60).stdout


def visit(processes, scenario, seconds):
    """Returns the microseconds of CPU per request, or None if no request ended."""
    address = processes[0].address
    if scenario.streams:
        requests, before = int(seconds * 50000), sum(p.cpu_ms() for p in processes)
        if not h2load(address, requests, scenario.connections, scenario.streams):
            sys.exit(f"requests through {processes[0].name} failed")
        return (sum(p.cpu_ms() for p in processes) - before) * 1000 / requests
    command = [
        *ON_LOAD_CORE,
        harness.tool("load.c"),
        "-c",
        scenario.connections,
        "-t",
        int(seconds * 1000),
        "-u",
        scenario.path,
        "-H",
        scenario.headers,
        "-b",
        scenario.body,
        *(["-k"] if scenario.close else []),
        *address.split(":"),
        *(p.pid for p in processes),
    ]
    done = subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, timeout=seconds * 2 + 30)
    if done.returncode != 0:
        sys.exit(f"requests through {processes[0].name} failed")
    requests, cpu_ns = map(int, done.stdout.split())
    return cpu_ns / 1000 / requests if requests else None


def measure(scenario, specs, subnet, args):
    """Returns the idle MiB of each proxy, and for each round the cost of each proxy."""
    proxies = [
        start_proxy(spec, scenario, f"127.{subnet}.{i}.1", f"127.{subnet}.{i}.2") for i, spec in enumerate(specs)
    ]
    memory = [sum(p.mib() for p in processes) for processes in proxies]
    rounds = []
    for _ in range(WARM_UP_ROUNDS + args.rounds):
        costs = [None] * len(proxies)
        for i in random.sample(range(len(proxies)), len(proxies)):
            costs[i] = visit(proxies[i], scenario, args.seconds)
        rounds.append(costs)
    for processes in proxies:
        for process in processes:
            process.kill()
    rounds = [costs for costs in rounds[WARM_UP_ROUNDS:] if all(costs)]
    if not rounds:
        sys.exit("no round was complete; raise --seconds")
    return memory, rounds


def cell(rounds, i, intervals):
    """The cost of proxy i. For all but the first proxy, also the first one's cost as a share of it."""
    cost = statistics.median(costs[i] for costs in rounds)
    text = f"{cost:,.0f} µs" if cost >= 100 else f"{cost:.1f} µs"
    if i == 0:
        return text
    ratios = sorted(costs[0] / costs[i] for costs in rounds)
    if not intervals:
        return f"{text} ({statistics.median(ratios):.2f})"
    outside = max(0, len(ratios) // 2 - int(0.98 * len(ratios) ** 0.5))  # order statistics of the median
    return f"{text} ({statistics.median(ratios):.3f}, {ratios[outside]:.3f} to {ratios[-1 - outside]:.3f})"


def print_row(*cells):
    print("| " + " | ".join(cells) + " |")


def main():
    args = harness.start(
        __doc__,
        scenarios=(",".join(TITLES), "separated by commas"),
        proxies=("gossamer,haproxy,nginx", "the first one is compared with each of the others"),
        rounds=(40, "rounds for each scenario"),
        seconds=(0.1, "measured time of one visit"),
        intervals=(False, "add the 95 percent confidence interval of each ratio"),
    )
    names, specs = args.scenarios.split(","), args.proxies.split(",")
    for name in set(names) - set(SCENARIOS):
        sys.exit(f"unknown scenario '{name}'; see --help")
    # The default of the machine may be an algorithm that paces, such as BBR. Reno is always allowed.
    harness.sysctl("net.ipv4.tcp_congestion_control", "reno")
    harness.sysctl("net.ipv4.tcp_tw_reuse", "1")
    harness.sysctl("net.ipv4.ip_local_port_range", "20000 65000")
    harness.Process("backend", [*ON_LOAD_CORE, harness.tool("backend.c"), APP.split(":")[1]]).run()
    harness.until("the application", lambda: harness.responds(APP))

    print_row("CPU per request", *(spec.replace("haproxy", "HAProxy") for spec in specs))
    print("|---" * (len(specs) + 1) + "|")
    idle = None
    for subnet, name in enumerate(names, 1):
        memory, rounds = measure(SCENARIOS[name], specs, subnet, args)
        print_row(TITLES.get(name, name), *(cell(rounds, i, args.intervals) for i in range(len(specs))))
        if not SCENARIOS[name].pair:
            idle = idle or memory
    if idle:
        print_row("resident memory when idle", *(f"{mib:.1f} MiB" for mib in idle))
    print(f"\nIn parentheses: the cost of {specs[0]} as a share of that proxy's.")


if __name__ == "__main__":
    main()
