#!/usr/bin/env python3
"""One real node in a large mesh whose pods come and go. Scripted members play all other nodes, in the real protocol.

Each minute, some of the pods move to another node. The script first plays --seconds of that in real time, and then
--minutes as fast as it can. Each record arrives only once and the members start no sync, so the CPU time is a lower
bound. It fails if the node then misses a pod, or admits no new member."""

import base64
import collections
import functools
import json
import random
import select
import socket
import sys
import time

import harness
from harness import Node

sys.path.insert(0, str(harness.HERE.parent / "net"))
from lib import kube, wire  # noqa: E402

TARGET = ("127.0.1.1", 4190)
KIND_OFFER = 32
READY, NOT_READY, DRAINING = range(3)
RECORDS_PER_PACKET, KEYS_PER_PACKET, PACKETS_IN_FLIGHT = 6, 100, 16
SAMPLED_SERVICES = 200

Pod = collections.namedtuple("Pod", "service node ip")


def namespace(service):
    return f"team{service % 100}"


def key_of(service):
    return f"{namespace(service)}/s{service}".encode()


class Pods:
    """The truth, with which the node's view is compared."""

    def __init__(self, args):
        self.args, self.random, self.made = args, random.Random(1), 0
        self.per_minute = args.pods * args.percent // 100
        self.all = [self.new(i % args.services) for i in range(args.pods)]

    def new(self, service):
        self.made += 1
        ip = socket.inet_ntoa((0x0A000000 + self.made).to_bytes(4, "big"))
        return Pod(service, self.random.randrange(self.args.nodes), ip)

    def move_one(self):
        """Returns the old pod and the new one."""
        i = self.random.randrange(len(self.all))
        old, self.all[i] = self.all[i], self.new(self.all[i].service)
        return old, self.all[i]

    def percent_unknown(self, node):
        sample, known = set(self.random.sample(range(self.args.services), SAMPLED_SERVICES)), set()
        for service in sample:
            response = json.loads(node.get(f"/api/v1/endpoints?service=s{service}&namespace={namespace(service)}"))
            known.update(endpoint["address"].split(":")[0] for endpoint in response.get("endpoints", []))
        expected = [pod.ip for pod in self.all if pod.service in sample]
        return 100 * sum(ip not in known for ip in expected) / len(expected)

    def move_in_real_time(self, node, replace, pause):
        count = self.args.seconds * self.per_minute // 60
        begin, cpu_ms, written = time.monotonic(), node.cpu_ms(), node.proc("io", "write_bytes")
        for i in range(count):
            replace()
            pause(max(0, begin + (i + 1) * 60 / self.per_minute - time.monotonic()))
        seconds, cpu_ms = time.monotonic() - begin, node.cpu_ms() - cpu_ms
        print(
            f"{count} pods replaced in {seconds:.0f} s: {cpu_ms / max(count, 1):.2f} CPU ms for each, "
            f"{(node.proc('io', 'write_bytes') - written) / seconds / 1e6:.2f} MB/s to disk, "
            f"{node.mib()} MiB, peak {node.mib('VmHWM')}"
        )


class Member(wire.Peer):
    """A scripted node. It queues its records, and Crowd.flush() sends them."""

    def __init__(self, credentials, number):
        super().__init__(credentials, f"127.{20 + number // 250}.{number % 250}.1")
        self.boot, self.written, self.queue = wire.now_ms(), 1, []
        self.ips = {}  # by service; an empty set stands for a tombstone
        meta = wire.pack({1: "0.5.0", 3: f"{self.address[0]}:4143", 4: 50, 19: 2})  # 2: META_POSTS
        self.record = wire.record(
            wire.OWNER,
            wire.KIND_NODE,
            b"node",
            self.boot,
            1,
            self.id,
            wire.pack({**wire.unpack(self.node_value), 3: meta}),
        )

    def offer(self, service, tier=READY):
        labels = ["app", f"s{service}", "pod-template-hash", "7c9d5b6f48", "version", "v1"]
        instances = [
            {1: wire.pack_address((ip, 8080)), 3: labels, **({2: tier} if tier else {})}
            for ip in sorted(self.ips[service], key=socket.inet_aton)
        ]
        self.written += 1
        self.queue.append(
            wire.record(
                wire.OWNER,
                KIND_OFFER,
                key_of(service),
                self.boot,
                self.written,
                self.id,
                wire.pack({2: instances}) if instances else None,
            )
        )

    def list_keys(self):
        live = {service: ips for service, ips in self.ips.items() if ips}
        if len(live) < len(self.ips) and len(live) <= KEYS_PER_PACKET:
            self.ips = live
            self.written += 1
            self.queue.append(wire.key_list(self.id, self.boot, self.written, map(key_of, live)))


class Crowd:
    def __init__(self, node):
        self.node, self.members, self.by_fd, self.poll = node, [], {}, select.epoll()
        self.unacknowledged = {}  # by the number of the ping: when it was sent, its sender and its body
        self.credentials = wire.Credentials.of_key(base64.b64decode((harness.folder / "key").read_text()))

    def add_member(self):
        member = Member(self.credentials, len(self.members))
        member.join(TARGET)
        member.deliver(TARGET, {wire.CLAIMS: wire.claim(member.id, wire.ALIVE, member.boot, 1)})
        self.members.append(member)
        self.by_fd[member.udp.fileno()] = member
        self.poll.register(member.udp, select.EPOLLIN)
        self.step(0)
        return member

    def send(self, member, body):
        self.unacknowledged[body[wire.SEQUENCE]] = time.monotonic(), member, body
        member.send(TARGET, body)

    def step(self, seconds):
        """Answers the node's probes, and repeats the packets that it has not acknowledged."""
        for fd, _ in self.poll.poll(seconds):
            member = self.by_fd[fd]
            data, source = member.udp.recvfrom(2048)
            body = member.decrypt(data).body if source == TARGET else {}
            if body.get(wire.PROBE) == wire.PING:
                member.send(TARGET, {wire.PROBE: wire.ACK, wire.SEQUENCE: body[wire.SEQUENCE]})
            elif body.get(wire.PROBE) == wire.ACK:
                self.unacknowledged.pop(body[wire.SEQUENCE], None)
        for sent, member, body in list(self.unacknowledged.values()):
            if time.monotonic() > sent + 3:
                if not self.node.running():
                    sys.exit("the node has ended; --keep saves its log")
                self.send(member, body)

    def wait(self, seconds):
        end = time.monotonic() + seconds
        self.step(0)
        while (left := end - time.monotonic()) > 0:
            self.step(left)

    def flush(self, member):
        while member.queue:
            records, member.queue = member.queue[:RECORDS_PER_PACKET], member.queue[RECORDS_PER_PACKET:]
            self.send(member, {wire.RECORDS: records, **member.ping(TARGET)})
            while len(self.unacknowledged) > PACKETS_IN_FLIGHT:
                self.step(0.05)

    def place(self, pod, is_there, in_steps=False):
        """In steps, a pod is first published as not ready or as draining, as a real one is."""
        member = self.members[pod.node]
        member.ips.setdefault(pod.service, set()).add(pod.ip)
        if in_steps:
            member.offer(pod.service, NOT_READY if is_there else DRAINING)
            self.flush(member)
        if not is_there:
            member.ips[pod.service].remove(pod.ip)
        member.offer(pod.service)
        if in_steps:
            self.flush(member)

    def replace(self, pods, in_steps=False):
        old, new = pods.move_one()
        self.place(old, False, in_steps)
        self.place(new, True, in_steps)

    def end_minute(self):
        for member in self.members:
            self.flush(member)
            member.list_keys()  # it needs a packet of its own
            self.flush(member)

    def report(self, when, pods):
        """This script misses some probes while it is busy, so its members first refute their deaths."""
        by_id = {member.id.hex(): member for member in self.members}
        self.wait(2)
        for row in json.loads(self.node.get("/api/v1/members"))["members"]:
            if row["state"] != "alive" and (member := by_id.get(row["id"])):
                claim = wire.claim(member.id, wire.ALIVE, member.boot, row["incarnation"] + 1)
                member.send(TARGET, {wire.CLAIMS: claim})
        self.wait(3)
        unknown = pods.percent_unknown(self.node)
        print(
            f"{when}: {unknown:.1f} % of the pods unknown, CPU {self.node.cpu_ms() / 1000:.1f} s, "
            f"{self.node.mib()} MiB, peak {self.node.mib('VmHWM')}",
            self.node.metrics("^gossip_records"),
        )
        return unknown


def start_node(**more):
    node = Node(TARGET[0], workers=4, **more).run()
    harness.until("a ready node", lambda: node.get("/ready").strip() == "ready", 400)
    return node


def with_gossip(args, pods):
    wire.derive = functools.cache(wire.derive)
    crowd = Crowd(start_node())
    for _ in range(args.nodes):
        crowd.add_member()
    for pod in pods.all:
        crowd.place(pod, True)
    crowd.end_minute()
    unknown = crowd.report("at the start", pods)
    crowd.wait(8)
    pods.move_in_real_time(crowd.node, lambda: crowd.replace(pods, in_steps=True), crowd.wait)
    for minute in range(1, args.minutes + 1):
        for _ in range(pods.per_minute):
            crowd.replace(pods)
        crowd.end_minute()
        if minute % 4 == 0 or minute == args.minutes:
            unknown = crowd.report(f"after {minute} minutes", pods)
    is_admitted = crowd.add_member().id.hex() in crowd.node.get("/api/v1/members")
    print("a new node is admitted:", is_admitted)
    return unknown == 0 and is_admitted


def with_api(args, pods):
    def slice_of(service):
        endpoints = ((pod.ip, f"k{pod.node}") for pod in pods.all[service :: args.services])
        return kube.endpoint_slice(f"s{service}", *endpoints, ns=namespace(service))

    def replace():
        for _ in range(3):  # a slice changes when the new pod appears, when it is ready, and when the old one is gone
            api.put(slice_of(pods.move_one()[1].service))

    api = kube.ApiServer(harness.folder, "127.0.0.9")
    api.put(*(kube.namespace(namespace(i)) for i in range(100)))
    api.put(
        *(
            kube.kube_node(f"k{i}", f"172.16.{i // 250}.{1 + i % 250}", f"11.{i // 250}.{i % 250}.0/24")
            for i in range(args.nodes)
        )
    )
    for service in range(args.services):
        api.put(kube.kube_service(f"s{service}", namespace(service)), slice_of(service))
    node = start_node(kubernetes=api.config())
    print(f"ready: CPU {node.cpu_ms() / 1000:.1f} s, {node.mib()} MiB, peak {node.mib('VmHWM')}")
    time.sleep(8)
    pods.move_in_real_time(node, replace, time.sleep)
    harness.until("a node that knows all pods", lambda: pods.percent_unknown(node) == 0, 10, 1)
    return True


def main():
    args = harness.start(
        __doc__,
        nodes=(1000, "scripted members"),
        services=(10000, "services, at least 200"),
        pods=(50000, "pods"),
        percent=(10, "how many of the pods move each minute"),
        seconds=(20, "of churn in real time"),
        minutes=(24, "of churn at full speed"),
        api=(False, "a scripted Kubernetes API server reports the pods, instead of gossip"),
    )
    sys.exit(0 if (with_api if args.api else with_gossip)(args, Pods(args)) else 1)


if __name__ == "__main__":
    main()
