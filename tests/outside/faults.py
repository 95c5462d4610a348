#!/usr/bin/env python3
"""Seven real nodes in two sites under a random sequence of faults. A checker then reads the recorded history.

Clients on all nodes send GETs, POSTs with unique ids, calls to a model server with two slots, and paid calls to a
provider. Operators write unique objects, delete some, and fight over one. The seed fixes the faults and their victims,
but not the timing of real processes. --keep also saves history.json."""

import collections
import itertools
import json
import math
import os
import pathlib
import random
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "bench"))
import faultlab
import harness
from faultlab import Machine, background, cut
from harness import sh

FAULTS = "halves,sites,alone,one-way,bridge,proxy-port,gossip-port,loss,mtu,freeze,kill,full-disk,clock,old-disk,reload"
CALLS = ("get", "web", None, 0), ("post", "web", b"{}", 0), ("slot", "gpu", b"{}", 150)  # kind, host, body, ms
SLOTS = 2
CALLS_LOST_IN_A_CRASH = 25  # a node makes two paid calls a second, and saves them every 10 s
DAY = 86400


def seconds_until(test, limit=60):
    """Returns how long it has taken until test() was true, or infinity."""
    began = time.monotonic()
    try:
        harness.until("", test, limit, 0.2)
    except TimeoutError:
        return math.inf
    return time.monotonic() - began


class Run:
    """The mesh, and the history of what was done to it."""

    def __init__(self):
        mesh = [Machine((1, 2, 5), has_clock=True, disk_mb=16, site="west" if i < 4 else "east") for i in range(7)]
        self.mesh, self.sites = mesh, {"west": mesh[:4], "east": mesh[4:]}
        self.web = [mesh[i].serve("web", export=True) for i in (1, 2, 3, 5, 6)]
        self.gpus = [mesh[i].serve("gpu", {"slots": SLOTS}) for i in (0, 3, 4, 6)]
        self.history, self.ids, self.began = [], itertools.count(), time.monotonic()
        self.fault, self.is_over = "none", False
        self.up_since = dict.fromkeys(mesh, 0)  # infinite while the node is down
        faultlab.run(*mesh)
        for site in self.sites.values():
            site[0].apply_budget({"name": "all", "cost": 1000000})
        harness.until("all calls to work", lambda: not any(check_final_calls(self)))

    def record(self, kind, node, **more):
        self.history.append(
            {
                "time": round(time.monotonic() - self.began, 2),
                "kind": kind,
                "node": node.name,
                "site": node.config["site"],
                **more,
            }
        )

    def events(self, *kinds, **fields):
        return [e for e in self.history if e["kind"] in kinds and fields.items() <= e.items()]

    def crashes(self):
        return sum(e["name"] in ("kill", "old-disk") for e in self.events("fault"))


# ---- clients and operators ----


def call_services(run, node):
    while not run.is_over:
        for kind, host, body, ms in CALLS:
            if run.up_since[node] < math.inf:
                call_id, fault, began = str(next(run.ids)), run.fault, time.monotonic()
                result = node.call(host, f"/job?id={call_id}&ms={ms}", body)
                run.record(
                    kind,
                    node,
                    id=call_id,
                    status=result.status,
                    seconds=round(result.seconds, 2),
                    fault=fault,
                    was_down=run.up_since[node] > began - 3,
                )
        time.sleep(0.15)


def call_provider(run, node):
    while not run.is_over:
        if run.up_since[node] < math.inf:
            run.record("chat", node, status=node.chat(f"?id={node.config['site']}").status)
        time.sleep(0.5)


def write(run, kind, node, name):
    """Sends one change of a Note. Returns the status, or None if the outcome is unknown."""
    note = faultlab.manifest("Note", "contested" if kind == "fight" else name, text=name)
    try:
        if kind == "delete":
            status, reply = node.request("DELETE", f"/api/v1/objects/Note/default/{name}?wait=2s", timeout=6)
        else:
            status, reply = node.request("POST", "/api/v1/apply?wait=2s", json.dumps(note), timeout=6)
    except faultlab.NETWORK_ERRORS as error:
        status, reply = None, repr(error)
    run.record(kind, node, name=name, status=status, reply=reply, fault=run.fault)
    return status


def operate(run, rng):
    added = []
    while not run.is_over:
        node, name = rng.choice(run.mesh), f"o{next(run.ids)}"
        kind = rng.choice(["add", "add", "fight", "delete" if added else "add"])
        if kind == "delete":
            node, name = added.pop(0)
        if write(run, kind, node, name) == 200 and kind == "add":
            added.append((node, name))
        time.sleep(0.4)


# ---- faults ----


def break_network(run, order):
    one, rest = order[:1], order[1:]
    match run.fault:
        case "halves":
            cut(order[:3], order[3:])
        case "sites":
            cut(*run.sites.values())
        case "alone":
            cut(one, rest)
        case "one-way":
            cut(order[:2], order[2:], one_way=True)
        case "bridge":
            cut(order[:3], order[4:])
        case "proxy-port" | "gossip-port":
            for end in "dport", "sport":
                cut(one, rest, f"meta l4proto {{ tcp, udp }} th {end} {4143 if run.fault == 'proxy-port' else 4190}")
        case "loss":
            for node in order:
                cut([other for other in order if other is not node], [node], "numgen random mod 100 < 20", one_way=True)
        case "mtu":
            cut(order[:2], order[2:], "meta length > 1000")


def inflict(run, rng):
    """Begins run.fault, and ends it after some seconds."""
    order, seconds = rng.sample(run.mesh, len(run.mesh)), rng.uniform(6, 14)
    node = order[0]
    run.record("fault", node, name=run.fault, order=[other.name for other in order])
    match run.fault:
        case "freeze":
            run.up_since[node] = math.inf
            node.process.send_signal(signal.SIGSTOP)
            time.sleep(seconds)
            node.process.send_signal(signal.SIGCONT)
        case "kill" | "old-disk":
            run.up_since[node] = math.inf
            node.kill()
            if run.fault == "old-disk":
                sh(f"find {node.state} -mindepth 1 -delete; cp -a {node.state}.snapshot/. {node.state}")
            time.sleep(seconds)
            seconds_until(node.run().is_ready, 30)
        case "full-disk":
            sh(f"cat /dev/zero >{node.state}/filler 2>/dev/null || true")
            time.sleep(seconds)
            os.remove(f"{node.state}/filler")
        case "clock":
            node.shift_clock(rng.choice([-3600, 3600, -2 * DAY, 2 * DAY, 400 * DAY]))
            time.sleep(seconds)
            node.shift_clock(0)
        case "reload":
            node.run("--take-over")
            time.sleep(seconds)
        case _:
            break_network(run, order)
            time.sleep(seconds)
            faultlab.heal()
    run.up_since[node] = min(run.up_since[node], time.monotonic())
    run.record("mended", node, name=run.fault, seconds=seconds_until(faultlab.is_settled))


# ---- the checker: each function yields the promises that were broken ----


def check_members(run):
    yield from (f"{node.name} has ended" for node in run.mesh if not node.running())
    for event in run.events("mended", seconds=math.inf):
        yield f"the members did not agree within 60 s after {event['name']}"


def check_posts(run):
    executed = collections.Counter(call_id for app in run.web + run.gpus for call_id in app.seen)
    for event in run.events("post", "slot"):
        if executed[event["id"]] > 1:
            yield f"ran twice: {event}"
        if event["status"] == 200 and not executed[event["id"]]:
            yield f"200 without having run: {event}"
    # A new process does not count the requests that its instance still has from the former one.
    if not run.crashes() and not run.events("fault", name="reload"):
        yield from (f"{app.name} had {app.most} requests in {SLOTS} slots" for app in run.gpus if app.most > SLOTS)


def notes_of(node):
    return {item["name"]: item["version"] for item in node.api("objects")["objects"] if item["kind"] == "Note"}


def check_policy(run):
    for site, nodes in run.sites.items():

        def names(kind, **fields):
            return {event["name"] for event in run.events(kind, site=site, **fields)}

        if seconds_until(lambda: all(notes_of(node) == notes_of(nodes[0]) for node in nodes)) == math.inf:
            yield f"the policy of {site} differs between its nodes"
        final = set(notes_of(nodes[0]))
        yield from (f"a confirmed write is lost: {name}" for name in names("add", status=200) - names("delete") - final)
        yield from (f"a deleted object is back: {name}" for name in names("delete", status=200) & final)
        yield from (f"a refused write is there: {name}" for name in names("add", status=507) & final)
        yield from (f"{name} has crossed into {site}" for name in final - names("add") - {"contested"})


def check_money(run):
    may_lack = CALLS_LOST_IN_A_CRASH * run.crashes()
    for site, nodes in run.sites.items():
        bill = faultlab.provider.seen.count(site)
        used = [round(sum(row["used"] for row in node.api("limits")["limits"])) for node in nodes]
        print(f"{site}: the bill is {bill}, and the nodes' budgets show {used}")
        if len(set(used)) > 1 or abs(used[0] - bill) > may_lack:
            yield f"the budget of {site} shows {used}, and the bill is {bill}"
    bill = len(faultlab.provider.seen)
    costs = [round(node.api("cost?since=2020-01&until=2040-01")["total"]["cost"]) for node in run.mesh]
    print(f"the whole bill is {bill}, and cost shows {costs}")
    if max(costs) > bill or min(costs) < bill - may_lack:
        yield f"cost shows {costs}, and the bill is {bill}"


def check_final_calls(run):
    for node, host in itertools.product(run.mesh, ("web", "gpu")):
        if node.call(host).status != 200:
            yield f"{node.name} cannot call {host} at the end"


def print_summary(run):
    for fault in dict.fromkeys(event["name"] for event in run.events("fault")):
        parts = []
        for kind, *_ in CALLS:
            calls = run.events(kind, fault=fault, was_down=False)
            parts.append(
                f"{kind} {sum(call['status'] != 200 for call in calls)}/{len(calls)} "
                f"max {max((call['seconds'] for call in calls), default=0):.1f} s"
            )
        mended = max(event["seconds"] for event in run.events("mended", name=fault))
        print(f"{fault:12} failed: {', '.join(parts)}; mended in {mended:.1f} s")
    writes = collections.Counter(event["status"] for event in run.events("add", "fight", "delete"))
    print(f"{len(run.events('fault'))} faults, {len(run.history)} events, writes by status {dict(writes)}")


def main():
    args = faultlab.start(
        __doc__,
        seed=(1, "of the faults"),
        seconds=(150, "no fault begins after this time"),
        faults=(FAULTS, "separated by commas"),
    )
    faults, rng = args.faults.split(","), random.Random(args.seed)
    if not set(faults) <= set(FAULTS.split(",")):
        sys.exit(f"the faults are: {FAULTS}")
    run = Run()
    threads = [background(client, run, node) for node in run.mesh for client in (call_services, call_provider)]
    threads += [background(operate, run, random.Random(args.seed * 10 + i)) for i in range(3)]
    time.sleep(11)  # so that the snapshots have some history
    for node in run.mesh:
        sh(f"cp -a {node.state} {node.state}.snapshot || true")  # a temporary file may vanish meanwhile
    end, left = time.monotonic() + args.seconds, []
    while time.monotonic() < end:
        run.fault, *left = left or rng.sample(faults, len(faults))
        inflict(run, rng)
    run.is_over = True
    for thread in threads:
        thread.join()
    time.sleep(15)  # the nodes get this long to exchange their last counts
    (harness.folder / "history.json").write_text(json.dumps(run.history))
    print_summary(run)
    broken = 0
    for check in check_members, check_posts, check_policy, check_money, check_final_calls:
        for promise in check(run):
            broken += 1
            print("BROKEN:", promise)
    print(f"seed {args.seed}: {broken} broken promises")
    sys.exit(1 if broken else 0)


if __name__ == "__main__":
    main()
