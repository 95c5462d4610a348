#!/usr/bin/env python3
"""The CPU time of every command and of the dashboard's routes, while one size of the mesh grows.

A cell has the milliseconds of all nodes together, plus those of the command. It is marked with "!" if it grows 2.5
times as fast as the size, and the run then fails, as it does if something is refused. A cell below 100 ms is not
judged, nor is the traffic itself."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import resource
import shutil
import sys
import time

import harness
from harness import Node, manifest

SIZES = {
    "services": [300, 3000],
    "callers": [200, 2000],
    "models": [100, 1000],
    "users": [1000, 10000],
    "nodes": [3, 30],
}
COMMANDS = [
    *("status", "stat", "stat s0", "stat --by caller", "stat --by route", "stat --since 1h", "stat -o json"),
    *("edges", "edges --since 1h", "why", "why s4", "why --slow", "why --open", "cost", "cost llm", "cost --by user"),
    *("cost --by run", "cost --by day,caller,model,user -o csv", "budgets", "check", "explain GET http://s0/"),
    *("get", "get -o yaml", "analyze", "authz", "authz suggest", "services", "endpoints", "members", "events"),
    *("events --all-nodes", "tap --for 100ms", "compare s0", "split s0", "rollout status"),
]
ROUTES = [
    *("/metrics", "/metrics/istio", "/api/v1/problems", "/api/v1/load", "/api/v1/limits"),
    "/api/v1/history?since=70s&by=caller",
    "/api/v1/history?since=1h&step=60s&total=true",
    "/api/v1/history?since=1h&step=60s&service=s0",
    "/api/v1/objects?manifests=true",
]
STEEP, JUDGED_MS, CLIENTS = 2.5, 100, 4
ADDRESSES = (f"127.1.{i // 250}.{i % 250 + 1}" for i in itertools.count())


def other(group, kind, name, **spec):
    return {**manifest(kind, name, **spec), "apiVersion": f"{group}/v1"}


def policy(name, timeout=30):
    versions = ("v1", "v2")
    split = [{"destination": {"host": name, "subset": v}, "weight": 50} for v in versions]
    rules = [{"name": "api", "match": [{"uri": {"prefix": "/api"}}]}, {"timeout": f"{timeout}s"}]
    allowed = {"from": [{"source": {"namespaces": ["default"]}}], "to": [{"operation": {"methods": ["GET", "POST"]}}]}
    by_name = {"targetRefs": [{"kind": "Service", "group": "", "name": name}]}
    selects = by_name if name[-1] in "02468" else {"selector": {"matchLabels": {"app": name}}}
    return [
        manifest("DestinationRule", name, host=name, subsets=[{"name": v, "labels": {"version": v}} for v in versions]),
        manifest("VirtualService", name, hosts=[name], http=[{**rule, "route": split} for rule in rules]),
        other("security.istio.io", "AuthorizationPolicy", name, **selects, rules=[allowed]),
    ]


def budgets():
    agent = {"name": "agent", "cost": 1000, "reset": "monthly", "per": {"caller": True}}
    user = {**agent, "name": "user", "cost": 10, "per": {"caller": True, "baggage": "user.id"}}
    return [
        other("gossamer.dev", "Pricing", "own", models=[{"names": ["*"], "input": 10, "output": 10}]),
        other("gossamer.dev", "RateLimit", "llm", host="llm", scope="mesh", limits=[agent, user]),
    ]


def service(name):
    instances = [
        {"address": f"{next(ADDRESSES)}:9000", "labels": {"app": name, "version": v}, "health": {"enabled": False}}
        for v in ("v1", "v2")
    ]
    return {"name": name, "instances": instances}


def respond(body):
    asked = json.loads(body or "{}")
    usage = {"model": asked.get("model"), "usage": {"prompt_tokens": 90, "completion_tokens": 10}}
    return asked.get("status", 200), usage if "model" in asked else {}


class World:
    """The first node has the callers and the provider, and the others share the services."""

    def __init__(self, axis, size):
        self.count = {
            "services": 30,
            "callers": 10,
            "models": 10,
            "users": 100,
            "nodes": 7 if axis == "services" else 4,
        }
        self.count[axis] = size
        self.rows, self.nodes = {}, []
        count = self.count["nodes"]
        self.calling = {"nodes": count, "callers": 2}.get(axis, 1)  # a file has at most 1,024 services
        self.shares_callers = axis == "callers"
        headers = harness.folder / "headers"
        headers.touch(0o600)
        headers.write_text("Authorization: Bearer made-up\n")
        provider = {"name": "llm", "targets": [{"url": "http://127.0.2.1:9000", "headers_file": str(headers)}]}
        for i in range(count):
            ip, calls = f"127.0.0.{i + 1}", i < self.calling
            callers = [{"name": f"agent-{c}", "outbound": f"{ip}:{10000 + c}"} for c in self.callers_of(i)]
            own = [service(f"s{k}") for k in range(i - 1, self.count["services"], count - 1)] if i > 0 else []
            join = ["127.0.0.1"] if i > 0 else []
            self.nodes.append(Node(ip, join, services=callers * calls + own, external=[provider] * calls).run())
            self.wait_ready(self.nodes[-1])
        self.first = self.nodes[0]
        harness.until("all endpoints", lambda: self.first.endpoints() > 2 * self.count["services"], step=1)

    def callers_of(self, index):
        every = range(self.count["callers"])
        return every[index :: self.calling] if self.shares_callers else every

    @staticmethod
    def wait_ready(node):
        harness.until(node.name, lambda: node.request("GET", "/ready")[0] == 200)

    def spent(self):
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return sum(n.cpu_ms() for n in self.nodes), 1000 * (children.ru_utime + children.ru_stime)

    def measure(self, name, work, times=1):
        """work() returns why it was refused, or nothing."""
        results = []
        while len(results) < times and all(sum(r) < 3 * JUDGED_MS for r in results):
            before, refusal = self.spent(), work()
            results.append([after - earlier for after, earlier in zip(self.spent(), before, strict=True)])
        nodes, command = min(results, key=sum)
        if refusal:
            print(f"{name}: {refusal}", file=sys.stderr)
        self.rows[name] = nodes + command, f"{nodes:.0f}+{command:.0f}" + " refused" * bool(refusal)

    def run(self, *words, objects=()):
        done = self.first.cli(*words, stdin="\n---\n".join(map(json.dumps, objects)))
        has_findings = words[0] in {"check", "analyze"} and done.returncode == 1
        return done.returncode and not has_findings and (done.stderr + done.stdout)[:300]

    def apply(self, objects, *options):
        return self.run("apply", "-f", "-", "--timeout", "60s", *options, objects=objects)

    def get(self, route):
        status, text = self.first.request("GET", route)
        return status != 200 and text[:300]

    def agent(self, node, caller):
        count = self.count
        calls = []
        for i in sorted({*range(caller, count["services"], count["callers"]), 0, caller % count["services"]}):
            fails = {"status": 500 if i % 5 == 4 else 200}
            calls += [(f"s{i}", "/api", None, {}), (f"s{i}", "/", None, {}), (f"s{i}", "/x", fails, {})]
        for i in range(caller, max(count["users"], count["models"], count["callers"]), count["callers"]):
            prompt = {"model": f"model-{i % count['models']}", "messages": [{"role": "user", "content": "hello"}]}
            calls.append(("llm", "/v1/chat/completions", prompt, {"baggage": f"user.id=user-{i % count['users']}"}))
        statuses = set()
        with contextlib.closing(http.client.HTTPConnection(node.ip, 10000 + caller, timeout=60)) as connection:
            for host, path, body, more in calls:
                headers = {"host": host, "content-type": "application/json", **more}
                connection.request("POST" if body else "GET", path, body and json.dumps(body).encode(), headers)
                with connection.getresponse() as response:
                    response.read()
                    statuses.add(response.status)
        return statuses

    def traffic(self):
        agents = [(self.nodes[i], caller) for i in range(self.calling) for caller in self.callers_of(i)]
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            return set().union(*pool.map(lambda pair: self.agent(*pair), agents)) - {200, 500}

    def unnamed_callers(self):
        edges = json.loads(self.first.cli("edges", "llm", "-o", "json").stdout)["edges"]
        named = {e["caller"] for e in edges if "agent-" in e["caller"]}
        return len(named) < self.count["callers"] and f"only {len(named)} callers are named"

    def look(self):
        for command in COMMANDS:
            self.measure(command, lambda command=command: self.run(*command.split()), 2)
        for route in ROUTES:
            self.measure(route.replace("/api/v1", ""), lambda route=route: self.get(route), 2)
        self.measure("edges names all callers", self.unnamed_callers)

    def change(self, objects):
        in_set, backup = ("--applyset", "all"), str(harness.folder / "backup")
        self.measure("apply unchanged", lambda: self.apply(objects, *in_set, "--prune"))
        self.measure("apply --dry-run", lambda: self.apply(policy("s0", 31), *in_set, "--dry-run"))
        self.measure("apply one route", lambda: self.apply(policy("s0", 31), *in_set))
        denying = other("security.istio.io", "AuthorizationPolicy", "s1", **{**policy("s1")[2]["spec"], "rules": [{}]})
        self.measure("apply one policy", lambda: self.apply([denying], *in_set))
        self.measure("apply --prune", lambda: self.apply(objects[:-3], *in_set, "--prune", "--force"))
        self.measure("split", lambda: self.run("split", "s1", "v1=90", "v2=10"))
        self.measure("rollback", lambda: self.run("rollback", "s1"))
        self.measure("drain", lambda: self.run("drain", f"s0/{self.nodes[1].name}", "--force"))
        self.measure("register", lambda: self.run("register", "late", "127.0.0.1:9000"))
        self.measure("backup", lambda: self.run("backup", backup))
        self.measure("restore", lambda: self.run("restore", backup))

    def restart(self):
        first, old = self.first, self.first.process
        self.rows["memory of the first node, MiB"] = 0, f"{first.mib():.0f}, peak {first.mib('VmHWM'):.0f}"
        first.run("--take-over")
        old.wait(120)
        self.rows["take-over, new process"] = first.cpu_ms(), f"{first.cpu_ms():.0f}"
        first.kill()
        self.wait_ready(first.run())
        self.rows["start"] = first.cpu_ms(), f"{first.cpu_ms():.0f}"
        self.nodes.append(joining := Node("127.0.0.250", ["127.0.0.1"]).run())
        self.wait_ready(joining)
        self.rows["join"] = joining.cpu_ms(), f"{joining.cpu_ms():.0f}"

    def close(self):
        for node in self.nodes:
            node.kill()
            shutil.rmtree(node.config["state_dir"])


def measure(axis, size):
    with contextlib.closing(World(axis, size)) as world:
        objects = [o for i in range(world.count["services"]) for o in policy(f"s{i}")]
        world.first.apply(budgets())
        began = time.monotonic()
        world.measure("apply all", lambda: world.apply(objects, "--applyset", "all"))
        world.rows["apply all, seconds"] = 0, f"{time.monotonic() - began:.1f}"
        world.measure("traffic", world.traffic)
        time.sleep(11)  # until the history and the totals have the calls
        world.measure("5 s idle", lambda: time.sleep(5))
        world.look()
        world.change(objects)
        world.restart()
        return world.rows


def report(axis, sizes, columns):
    """Prints the table, and returns the number of cells that are marked or refused."""
    wrong = 0
    print(f"\n{axis + ': CPU ms of nodes+command':48}" + "".join(f"{size:>20}" for size in sizes))
    for name in columns[0]:
        line = f"{name:48}"
        for i, column in enumerate(columns):
            spent, text = column[name]
            allowed = max(JUDGED_MS, STEEP * columns[i - 1][name][0] * sizes[i] / sizes[i - 1])
            is_steep = i > 0 and name != "traffic" and spent > allowed
            line += f"{text + ' !' * is_steep:>20}"
            wrong += is_steep or "refused" in text
        print(line)
    return wrong


def main():
    args = harness.start(
        __doc__, axis=("", f"only one of {', '.join(SIZES)}"), sizes=("", "other sizes for it, such as 150,1500")
    )
    harness.serve_json("0.0.0.0", 9000, respond)
    wrong = 0
    for axis in [args.axis] if args.axis else SIZES:
        sizes = [int(size) for size in args.sizes.split(",")] if args.sizes else SIZES[axis]
        wrong += report(axis, sizes, [measure(axis, size) for size in sizes])
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
