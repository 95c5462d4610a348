"""The callers of agents.py, and their three ways to the servers: round robin, HAProxy and gossamer."""

import asyncio
import collections
import ctypes
import functools
import itertools
import math
import os
import socket
import ssl
import sys
import time

import httpx

import harness
from agents_servers import FORK, Application, Instance
from agents_workloads import BREAKER, CALLERS, PROVIDER, RETRIES, SECONDS

ARTICLE = harness.HERE.parents[1] / "examples/kubernetes/article.yaml"
PER_TRY_TIMEOUT_S = 30  # of the article's retries
BODY = {"model": "m", "prompt": "word " * 800}
# Without a context, each new client would load all root certificates, which plain HTTP does not need.
TLS_CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

# `reason` is None unless the call has failed. `lag` is how much later than planned the call began.
Outcome = collections.namedtuple("Outcome", "duration reason lag")


def wait_for_listener(ip, port):
    def accepts():
        with socket.create_connection((ip, port), 5):
            return True

    harness.until(f"a server at {ip}:{port}", accepts)


def new_client():
    return httpx.AsyncClient(verify=TLS_CONTEXT, trust_env=False)


class Container(harness.Network):
    """A network namespace for the callers, from which they reach the machines' addresses over a link."""

    def __init__(self, network, machines):
        super().__init__()
        link = "v" + network.replace(".", "-")
        harness.sh(f"ip link add {link} up type veth peer name eth0 netns {self.pid}")
        for ip in machines:
            harness.sh(f"ip address add {ip}/24 dev {link}")
        self.ip(f"address add {network}.100/24 dev eth0", "link set eth0 up")

    def enter(self):
        with open(f"/proc/{self.pid}/ns/net") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0) != 0:
                sys.exit(f"cannot enter the container: {os.strerror(ctypes.get_errno())}")


class Contender:
    """One way to carry one workload. It has three machines, whose addresses contain `row` and `column`.

    The services of a workload are numbered from 0, and that number is called the hop."""

    def __init__(self, workload, row, column):
        network = f"{10 if workload.in_container else 127}.{row}.{column}"
        self.workload, self.machines = workload, [f"{network}.{i}" for i in (1, 2, 3)]
        self.container = Container(network, self.machines) if workload.in_container else None
        self.start = FORK.Value("d", lock=False)  # the time at which the calls begin; the servers read it too
        self.instances = [list(self.make_instances(hop, service)) for hop, service in enumerate(workload.services)]

    def make_instances(self, hop, service):
        is_last = hop == len(self.workload.services) - 1
        for ip, behavior in zip(self.machines[-len(service.instances) :], service.instances):
            call_next = None if is_last else functools.partial(self.call_from_instance, hop + 1, ip)
            yield Instance(
                Application(service, behavior, self.now, call_next), ip, 9000 + hop, self.workload.keep_alive_s
            )

    def all_instances(self):
        return itertools.chain(*self.instances)

    def now(self):
        return time.monotonic() - self.start.value

    def addresses(self, hop, machine, call):
        """Where a caller on that machine sends the call. It uses the first address that accepts a connection."""
        raise NotImplementedError

    def set_up(self):
        for instance in self.all_instances():
            wait_for_listener(instance.ip, instance.port)

    def check(self):
        """After the calls, exits if they have not measured what they should."""
        if not all(instance.process.is_alive() for instance in self.all_instances()):
            sys.exit(f"a server of {self.name} has ended; --keep saves the logs")

    async def send_once(self, client, hop, machine, call):
        service = self.workload.services[hop]
        for address in self.addresses(hop, machine, call):
            try:
                response = await client.request(
                    service.method,
                    f"http://{address}{service.path}",
                    timeout=service.give_up_s,
                    headers={"host": service.host, "x-seconds": str(call.takes), "x-content": call.content},
                    json=BODY if service.method == "POST" else None,
                )
            except httpx.ConnectError:
                continue
            except httpx.TransportError as error:
                return type(error).__name__
            return None if response.status_code == 200 else f"status {response.status_code}"
        return "ConnectError"

    async def send(self, client, hop, machine, call):
        """Returns the reason if the call has failed. The pauses between tries are those of OpenAI's client."""
        reason = await self.send_once(client, hop, machine, call)
        for retry in range(self.workload.services[hop].tries - 1):
            if reason:
                await asyncio.sleep(0.5 * 2**retry)
                reason = await self.send_once(client, hop, machine, call)
        return reason

    async def call_from_instance(self, hop, machine, call):
        async with new_client() as client:
            return await self.send(client, hop, machine, call)

    async def make_calls(self, calls):
        """Returns an Outcome for each call that counts.

        One caller of each machine keeps its clients, and the other makes a new one for each call. A client carries
        one call at a time. With 90 at once, httpx's pool would itself add seconds to each."""
        kept = collections.defaultdict(list)

        async def make_call(call):
            await asyncio.sleep(call.at - self.now())
            idle = kept[call.caller]
            client = idle.pop() if idle else new_client()
            began = self.now()
            reason = await self.send(client, 0, self.machines[call.caller // 2], call)
            duration = math.inf if reason else self.now() - began
            if call.caller % 2:
                idle.append(client)
            else:
                await client.aclose()
            return Outcome(duration, reason, began - call.at)

        outcomes = await asyncio.gather(*map(make_call, calls))
        return [outcome for call, outcome in zip(calls, outcomes) if call.is_counted]

    def begin(self, calls, start):
        def run_callers():
            if self.container:
                self.container.enter()
            sender.send(asyncio.run(self.make_calls(calls)))

        self.start.value = start
        self.outcomes, sender = FORK.Pipe(duplex=False)
        with sender:
            FORK.Process(target=run_callers).start()

    def finish(self):
        """Returns the result of make_calls(), and the number of calls that the last service got during its fault."""
        outcomes = self.outcomes.recv()
        self.check()
        return outcomes, sum(instance.application.calls_during_fault.value for instance in self.instances[-1])


class RoundRobin(Contender):
    name = "round robin"
    turn = -1  # each process calls only one service, and has its own copy of this

    def addresses(self, hop, _machine, _call):
        addresses = [f"{instance.ip}:{instance.port}" for instance in self.instances[hop]]
        self.turn = (self.turn + 1) % len(addresses)
        return addresses[self.turn :] + addresses[: self.turn]


class HAProxy(Contender):
    name = "HAProxy"

    def servers(self, hop, service):
        """Five errors take a server out for 30 s, or for 60 s under the article's breaker. Checks are otherwise rare,
        because each one that passes resets the count of errors.

        Gossamer never ejects all instances, so each server is also a backup without checks. With zones, only the
        callers' zone gets calls as long as it has a server."""
        ejection = "60s" if service.host == BREAKER else "30s"
        checks = f"check inter {SECONDS}s fastinter {ejection} downinter {ejection} rise 1"
        checks += " observe layer7 error-limit 5 on-error mark-down"
        zones = dict(zip(self.machines, self.workload.zones))
        for instance in self.instances[hop]:
            address = f"{instance.ip}:{instance.port}"
            if service.slots:  # a backup would have slots of its own
                yield f"server {instance.ip} {address} maxconn {service.slots}"
                continue
            if zones.get(instance.ip) == zones.get(self.machines[0]):
                yield f"server {instance.ip} {address} {checks}"
            yield f"server {instance.ip}-backup {address} backup"

    def section(self, hop, service):
        """HAProxy gets the policy that gossamer has. It repeats a POST that was sent only under the article's retries,
        and a GET also if the connection is lost.

        `observe` ignores a caller that gives up, so the timeout for servers is just below that of the callers. In a
        chain, that would start retries for callers that are about to leave, so there it is the article's own."""
        timeout_s, retry_on = service.give_up_s - 0.5, "conn-failure"
        if service.host == RETRIES:
            timeout_s = PER_TRY_TIMEOUT_S if hop > 0 else min(timeout_s, PER_TRY_TIMEOUT_S)
            retry_on = "all-retryable-errors"
        elif service.method == "GET":
            retry_on += " empty-response"
        lines = [
            f"listen {service.host}",
            f"bind {self.machines[0]}:{4140 + hop}",
            f"timeout server {timeout_s * 1000:.0f}ms",
            f"timeout queue {service.give_up_s}s",
            f"retry-on {retry_on}",
            *self.servers(hop, service),
        ]
        if service.slots or service.cancels or len(self.workload.services) > 1:
            lines.append("option abortonclose")  # lets it notice that a caller has left
        return "\n  ".join(lines) + "\n"

    def set_up(self):
        super().set_up()
        file = harness.folder / f"haproxy-{self.machines[0]}"
        file.write_text(
            """global
  nbthread 4
  maxconn 2000
defaults
  mode http
  balance leastconn
  timeout connect 1s
  timeout client 60s
  option http-buffer-request
  option redispatch 1
  option allbackups
  retries 3
"""
            + "".join(itertools.starmap(self.section, enumerate(self.workload.services)))
        )
        harness.Process(file.name, ["haproxy", "-db", "-f", file]).run()
        wait_for_listener(self.machines[0], 4140)

    def addresses(self, hop, _machine, _call):
        return [f"{self.machines[0]}:{4140 + hop}"]


class Gossamer(Contender):
    """Each caller has a port of its own at its node, and so has each service that calls another."""

    name = "gossamer"

    def start_node(self, ip):
        external, services = (
            [],
            [
                {"name": f"agent-{caller}", "outbound": f"{ip}:{5000 + caller}"}
                for caller in range(CALLERS)
                if self.machines[caller // 2] == ip
            ],
        )
        for hop, (service, instances) in enumerate(zip(self.workload.services, self.instances)):
            if service.host == PROVIDER:
                external.append({"name": PROVIDER, "targets": [f"http://{each.ip}:{each.port}" for each in instances]})
            elif any(each.ip == ip for each in instances):
                slots = {"slots": service.slots} if service.slots else {}
                services.append(harness.service(service.host, f"{ip}:{9000 + hop}", **slots))
                if hop + 1 < len(self.instances):
                    services[-1]["outbound"] = f"{ip}:{6000 + hop + 1}"
        more = {"external": external} if external else {}
        if self.workload.zones:
            more["zone"] = self.workload.zones[self.machines.index(ip)]
        return harness.Node(ip, self.machines, workers=4, namespace="ai-agents", services=services, **more).run()

    def is_ready(self, node):
        services = [service for service in self.workload.services if service.host != PROVIDER]
        return node.metrics("^ready$") and all(node.healthy(each.host) == len(each.instances) for each in services)

    def set_up(self):
        super().set_up()
        self.nodes = [self.start_node(ip) for ip in self.machines]
        for node in self.nodes:
            harness.until("healthy instances", lambda: self.is_ready(node), step=0.5)
        if (done := self.nodes[0].cli("apply", "-f", ARTICLE)).returncode != 0:
            sys.exit(f"apply failed: {done.stdout}{done.stderr}")

    def check(self):
        super().check()
        if not all(node.running() for node in self.nodes):
            sys.exit("a node has ended; --keep saves the logs")
        if any(node.metrics("^mesh_plaintext_connections_accepted_total") for node in self.nodes):
            sys.exit("the nodes have not used mutual TLS")

    def addresses(self, hop, machine, call):
        return [f"{machine}:{6000 + hop if hop else 5000 + call.caller}"]


CONTENDERS = RoundRobin, HAProxy, Gossamer
