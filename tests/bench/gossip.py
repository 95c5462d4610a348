#!/usr/bin/env python3
"""Membership and gossip, compared with serf. Each node runs in its own network namespace.

All packets are routed through the namespace of this script, where nftables counts them. The times are
those at which the nodes log an event. An adapter file describes each program:
  start, start_seed       the command, and the further arguments to join a mesh
  event                   the command that publishes a change
  re_up, re_down, re_event   the log lines for a new member, a dead member and a change"""

import json
import random
import re
import statistics
import subprocess
import threading
import time

import harness

ADAPTERS = {"gossamer": "gossip-adapter.json", "serf": "serf-adapter.json"}
ROUTER = "10.99.255.254"
COUNT_UDP = """table ip bench {
    counter udp_packets { }
    chain forward { type filter hook forward priority 0; ip protocol udp counter name udp_packets; }
}"""


def ip_of(i):
    return f"10.99.{i // 250}.{1 + i % 250}"


def build_networks(count):
    harness.sysctl("net.ipv4.ip_forward", "1")
    harness.sh("nft -f -", COUNT_UDP)
    networks = [harness.Network() for _ in range(count)]
    for i, network in enumerate(networks):
        harness.sh(
            "ip -batch -",
            f"link add p{i} type veth peer name eth0 netns {network.pid}\n"
            f"addr add {ROUTER}/32 dev p{i}\nlink set p{i} up\nroute add {ip_of(i)}/32 dev p{i}\n",
        )
        network.ip(
            f"addr add {ip_of(i)}/32 dev eth0",
            "link set eth0 up",
            f"route add {ROUTER} dev eth0",
            f"route add default via {ROUTER}",
        )
    return networks


def udp_bytes():
    return int(re.search(r"bytes (\d+)", harness.sh("nft list counter ip bench udp_packets"))[1])


class Cluster:
    """Nodes are numbered from 0, and node i is named ni. The others join through node 0."""

    def __init__(self, name, networks):
        self.adapter = json.loads((harness.HERE / ADAPTERS[name]).read_text())
        self.patterns = {kind: re.compile(self.adapter[f"re_{kind}"]) for kind in ("up", "down", "event")}
        self.networks, self.all = networks, range(len(networks))
        self.folder = harness.folder / name
        self.folder.mkdir()
        self.nodes = {}
        self.logged = {}  # (node, kind, subject) -> when the node first logged it

    def command(self, i, *keys, **more):
        values = {
            **self.adapter["vars"],
            "bin": harness.GOSSAMER,
            "name": f"n{i}",
            "ip": ip_of(i),
            "seed": ip_of(0),
            "port": self.adapter["port"],
            "rpc": self.adapter["rpc"],
            "dir": self.folder,
            **more,
        }
        return [*self.networks[i].prefix, *(word.format(**values) for key in keys for word in self.adapter[key])]

    def start(self, i):
        command = self.command(i, "start", "start_seed") if i else self.command(i, "start")
        self.nodes[i] = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
        )
        threading.Thread(target=self.read_log, args=(i, self.nodes[i].stdout), daemon=True).start()

    def read_log(self, i, output):
        with output, open(self.folder / f"n{i}.log", "a", buffering=1) as copy:
            for line in output:
                now = time.monotonic()
                for kind, pattern in self.patterns.items():
                    if match := pattern.search(line):
                        self.logged.setdefault((i, kind, match[1]), now)
                copy.write(line)

    def kill(self, i):
        self.nodes[i].kill()
        self.nodes[i].wait()

    def begin(self):
        """Discards the events so far, and returns the time."""
        self.logged.clear()
        return time.monotonic()

    def wait(self, events):
        """Returns the time at which the last of the events was logged."""
        harness.until(f"log lines like {events[0]}", lambda: all(e in self.logged for e in events), 180, 0.05)
        return max(self.logged[event] for event in events)


def form(cluster):
    cluster.start(0)
    time.sleep(1)
    begin = time.monotonic()
    for i in cluster.all[1:]:
        cluster.start(i)
    end = cluster.wait([(i, "up", f"n{k}") for i in cluster.all for k in cluster.all if i != k])
    return {"nodes that start at once all find each other": f"{end - begin:.2f} s"}


def idle(cluster, settle, seconds):
    time.sleep(settle)
    before = udp_bytes()
    time.sleep(seconds)
    rate = (udp_bytes() - before) / seconds / len(cluster.all)
    statuses = (open(f"/proc/{node.pid}/status").read() for node in cluster.nodes.values())
    kib = statistics.median(int(re.search(r"VmRSS:\s*(\d+)", status)[1]) for status in statuses)
    return {
        "UDP traffic of an idle node, per second": f"{rate:.0f} bytes",
        "resident memory of a node without proxy": f"{kib / 1024:.1f} MiB",
    }


def median_ms(seconds):
    return f"{statistics.median(seconds) * 1000:.0f} ms"


def publish(cluster, count):
    delays = []
    for k in range(count):
        source, payload = random.choice(cluster.all), f"change-{k}"
        subprocess.run(cluster.command(source, "event", payload=payload), stdout=subprocess.DEVNULL, check=True)
        end = cluster.wait([(i, "event", payload) for i in cluster.all])
        delays.append(end - min(cluster.logged[i, "event", payload] for i in cluster.all))
        time.sleep(0.5)
    return {"a change reaches all nodes, median": median_ms(delays)}


def kill_and_restart(cluster, count):
    detected, found, finds = [], [], []
    for _ in range(count):
        victim = random.choice(cluster.all[1:])
        others = [i for i in cluster.all if i != victim]
        begin = cluster.begin()
        cluster.kill(victim)
        detected.append(cluster.wait([(i, "down", f"n{victim}") for i in others]) - begin)
        begin = cluster.begin()
        cluster.start(victim)
        found.append(cluster.wait([(i, "up", f"n{victim}") for i in others]) - begin)
        finds.append(cluster.wait([(victim, "up", f"n{i}") for i in others]) - begin)
        time.sleep(2)
    return {
        "all detect that a node was killed, median": f"{statistics.median(detected):.2f} s",
        f"the same, worst of {count}": f"{max(detected):.2f} s",
        "all find a restarted node, median": median_ms(found),
        "a restarted node finds all, median": median_ms(finds),
    }


def main():
    args = harness.start(
        __doc__,
        nodes=(10, "size of the mesh"),
        changes=(20, "changes to publish"),
        kills=(8, "nodes to kill and restart"),
        settle=(15, "seconds before the idle time"),
        idle=(60, "seconds of idle time"),
    )
    networks, columns = build_networks(args.nodes), []
    for name in ADAPTERS:
        random.seed(1)
        cluster = Cluster(name, networks)
        columns.append(
            {
                **form(cluster),
                **idle(cluster, args.settle, args.idle),
                **publish(cluster, args.changes),
                **kill_and_restart(cluster, args.kills),
            }
        )
        for i in cluster.all:
            cluster.kill(i)
    print(f"| {args.nodes} nodes | {' | '.join(ADAPTERS)} |\n|---|---|---|")
    for title in columns[0]:
        print(f"| {title} | {' | '.join(column[title] for column in columns)} |")


if __name__ == "__main__":
    main()
