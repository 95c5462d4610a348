#!/usr/bin/env python3
"""Is the mesh ever worse than no mesh, with the traffic of agents? This takes six minutes.

Six callers send the same POSTs with httpx to servers that run on uvicorn, and give up after 30 s.
Each of these contenders has its own servers:

  round robin   straight to the servers, in turn, without retries
  HAProxy       one for all callers, with leastconn, retries and `observe`
  gossamer      three nodes with four workers and mutual TLS; each has two of the callers

The exit status is 1 if gossamer is worse than round robin beyond the noise, or if it has more than
a third of round robin's failures while an instance fails or hangs.

The workloads run side by side, and have three instances unless they name another number. "The
article" is examples/kubernetes/article.yaml, and the other workloads have no policy.
"""

import asyncio
import collections
import concurrent.futures
import dataclasses
import json
import logging
import math
import multiprocessing
import os
import random
import socket
import ssl
import sys
import textwrap
import time
import typing

import httpx
import uvicorn

import harness

ARTICLE = harness.HERE.parents[1] / "examples/kubernetes/article.yaml"
# The name of a service selects its policy in the article.
NO_POLICY, BREAKER, RETRIES = "specialist-agent-svc", "tool-service-svc", "llm-gateway-svc"
SECONDS, GIVE_UP_S, CALLERS = 300, 30, 6
STAGGER_S = 13  # between the starts of the contenders, so that their bursts do not compete for the CPU
PROMPT = "word " * 800
NOISE_SHARE, NOISE_S, NOISE_DEVIATIONS = 0.1, 0.2, 3
FORK = multiprocessing.get_context("fork")

Call = collections.namedtuple("Call", "at caller takes")


# ---- the workloads ----


def heavy_tail(rng, median, longest):
    """One call in twenty takes five times the median, or more."""
    return min(max(median * rng.lognormvariate(0, 1), 0.2), longest)


def steady(rng, median=2, longest=25):
    for _ in range(SECONDS):
        yield Call(rng.uniform(0, SECONDS), rng.randrange(CALLERS), heavy_tail(rng, median, longest))


def quick(rng):
    """Even a slow instance finishes these before their callers give up."""
    return steady(rng, median=0.5, longest=5)


def fan_outs(rng):
    """An agent asks a few questions of any length, and then 24 similar ones at once."""
    for at in range(0, SECONDS, 25):
        caller = rng.randrange(2)
        yield from (Call(at, caller, heavy_tail(rng, 3, 12)) for _ in range(4))
        yield from (Call(at + 13, caller, rng.uniform(2, 4)) for _ in range(24))


def bursts(rng):
    """Two agents of one machine take turns, so at most 90 of the breaker's 100 places are ever needed."""
    for turn, at in enumerate(range(0, SECONDS, 40)):
        yield from (Call(at, turn % 2, rng.uniform(3, 4)) for _ in range(90))
        yield from (Call(at + 8, 1 - turn % 2, rng.uniform(3, 4)) for _ in range(40))


def at_idle_close(rng):
    """A call only meets the server's close if it arrives within a millisecond or so. So these aim at that moment."""
    at, takes, keep_alive = 0, 0.2, 5
    while at < SECONDS:
        yield from (Call(at, caller, takes) for caller in range(CALLERS))
        at += takes + keep_alive + rng.uniform(-0.002, 0.006)


@dataclasses.dataclass
class Workload:
    about: str
    calls: typing.Callable
    host: str = NO_POLICY
    instances: tuple = ("healthy",) * 3  # how each one behaves; see Application
    capacity: int = 1000  # calls that an instance works on at once; further ones wait inside it

    def has_broken_instance(self):
        return self.instances in (ONE_FAILS, ONE_HANGS)


ONE_FAILS, ONE_HANGS, ONE_SLOW = (("healthy", "healthy", fault) for fault in ("failing", "hanging", "slow"))
WORKLOADS = {
    "healthy": Workload("about one call a second, which takes 0.2 to 25 s", steady),
    "fan-out": Workload(
        "24 calls at once, to two instances that each work on four", fan_outs, instances=("healthy",) * 2, capacity=4
    ),
    "breaker": Workload(
        "bursts of 90 and 40 to two instances, within the article's circuit breaker", bursts, BREAKER, ("healthy",) * 2
    ),
    "failing": Workload("like healthy, but one instance responds with 500", steady, instances=ONE_FAILS),
    "failing-breaker": Workload("the same under the article's circuit breaker", steady, BREAKER, ONE_FAILS),
    "hanging": Workload("like healthy, but one instance never responds", steady, instances=ONE_HANGS),
    "hanging-retries": Workload("the same under the article's retries", steady, RETRIES, ONE_HANGS),
    "slow": Workload("one instance takes five times as long", quick, instances=ONE_SLOW),
    "retry-after": Workload(
        "429 with `Retry-After: 1` for one second in ten, under the article's retries", quick, RETRIES, ("limited",) * 3
    ),
    "idle-close": Workload("each caller pauses for 5 s, after which uvicorn closes an idle connection", at_idle_close),
}


# ---- the servers and the callers ----


class Application:
    """Works for as long as the call asks. Like most applications, it goes on if the caller has left."""

    def __init__(self, behavior, capacity, start):
        self.behavior, self.places, self.start = behavior, asyncio.Semaphore(capacity), start

    async def work(self, seconds):
        if self.behavior == "failing":
            return 500, []
        if self.behavior == "limited" and (time.monotonic() - self.start.value) % 10 >= 9:
            return 429, [(b"retry-after", b"1")]  # on all instances at once, as if they shared a provider
        if self.behavior == "hanging":
            await asyncio.sleep(3600)
        async with self.places:
            await asyncio.sleep(seconds * (5 if self.behavior == "slow" else 1))
        return 200, []

    async def __call__(self, scope, receive, send):
        if scope["type"] != "http":
            return
        body, has_more = b"", True
        while has_more:
            message = await receive()
            if message["type"] == "http.disconnect":
                return
            body, has_more = body + message["body"], message["more_body"]
        status, headers = await self.work(json.loads(body)["seconds"])
        await send(
            {
                "type": "http.response.start",
                "status": status,
                "headers": [(b"content-type", b"application/json"), (b"content-length", b"2"), *headers],
            }
        )
        await send({"type": "http.response.body", "body": b"{}"})


def wait_for_listener(ip, port):
    def accepts():
        with socket.create_connection((ip, port), 5):
            return True

    harness.until(f"a server at {ip}:{port}", accepts)


class Contender:
    """One way to carry one workload. It has three machines, whose addresses begin with `network`."""

    def __init__(self, workload, network):
        self.workload, self.machines = workload, [f"{network}.{i}" for i in (1, 2, 3)]
        self.servers = self.machines[-len(workload.instances) :]
        self.start = FORK.Value("d")  # the time at which the calls begin; the servers' process reads it too
        self.server_process = FORK.Process(target=lambda: asyncio.run(self.serve()))

    async def serve(self):
        logging.basicConfig(
            filename=harness.folder / f"uvicorn-{self.servers[0]}.log",
            level=logging.INFO,
            format="%(asctime)s %(message)s",
        )
        configs = [
            uvicorn.Config(Application(behavior, self.workload.capacity, self.start), ip, 9000, log_config=None)
            for ip, behavior in zip(self.servers, self.workload.instances)
        ]
        await asyncio.gather(*(uvicorn.Server(config).serve() for config in configs))

    def set_up(self):
        for ip in self.servers:
            wait_for_listener(ip, 9000)

    def check(self):
        """After the calls, exits if they have not measured what they should."""
        if not self.server_process.is_alive():
            sys.exit(f"the servers of {self.name} have ended; --keep saves the logs")

    async def post(self, client, number, call):
        """Returns the call's duration, and the reason if it has failed."""
        began = time.monotonic()
        try:
            response = await client.post(
                f"http://{self.address(number, call)}/invoke",
                timeout=GIVE_UP_S,
                headers={"host": self.workload.host},
                json={"seconds": call.takes, "prompt": PROMPT},
            )
        except httpx.TransportError as error:
            return math.inf, type(error).__name__
        if response.status_code != 200:
            return math.inf, f"status {response.status_code}"
        return time.monotonic() - began, None

    async def make_calls(self, calls):
        """One caller of each machine keeps its clients, and the other makes a new one for each call.

        A client carries one call at a time. With 90 at once, httpx's pool would itself add seconds to each."""
        # Without a context, each new client would load all root certificates, which plain HTTP does not need.
        options = {"verify": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "trust_env": False}
        kept = collections.defaultdict(list)

        async def make_call(number, call):
            await asyncio.sleep(self.start.value + call.at - time.monotonic())
            idle = kept[call.caller]
            client = idle.pop() if idle else httpx.AsyncClient(**options)
            outcome = await self.post(client, number, call)
            if call.caller % 2:
                idle.append(client)
            else:
                await client.aclose()
            return outcome

        return await asyncio.gather(*(make_call(number, call) for number, call in enumerate(calls)))

    def begin(self, calls, start):
        self.start.value = start
        self.outcomes, sender = FORK.Pipe(duplex=False)
        with sender:
            FORK.Process(target=lambda: sender.send(asyncio.run(self.make_calls(calls)))).start()

    def finish(self):
        result = Result(self.outcomes.recv())
        self.check()
        return result


# ---- the contenders ----


class RoundRobin(Contender):
    name = "round robin"

    def address(self, number, _call):
        return f"{self.servers[number % len(self.servers)]}:9000"


class HAProxy(Contender):
    name = "HAProxy"

    def set_up(self):
        """HAProxy gets the policy that gossamer has: it repeats a POST that was sent only under the article's retries.

        Five errors take a server out for 30 s, or for 60 s under the article's breaker. Checks are otherwise rare,
        because each one that passes resets the count of errors. `observe` ignores a caller that gives up, so the
        timeout for servers is just below that of the callers."""
        super().set_up()
        host, file = self.workload.host, harness.folder / f"haproxy-{self.machines[0]}"
        ejection = "60s" if host == BREAKER else "30s"
        file.write_text(
            f"""global
  nbthread 4
  maxconn 400
listen proxy
  bind {self.machines[0]}:4140
  mode http
  balance leastconn
  timeout connect 1s
  timeout client 60s
  timeout server {GIVE_UP_S * 1000 - 500}ms
  option http-buffer-request
  option redispatch 1
  retries 3
  retry-on {"all-retryable-errors" if host == RETRIES else "conn-failure"}
  default-server check inter {SECONDS}s fastinter {ejection} downinter {ejection} rise 1
  default-server observe layer7 error-limit 5 on-error mark-down
"""
            + "".join(f"  server {ip} {ip}:9000\n" for ip in self.servers)
        )
        harness.Process(file.name, ["haproxy", "-db", "-f", file]).run()
        wait_for_listener(self.machines[0], 4140)

    def address(self, _number, _call):
        return f"{self.machines[0]}:4140"


class Gossamer(Contender):
    name = "gossamer"

    def start_node(self, ip):
        services = [
            {"name": f"agent-{caller}", "outbound": self.outbound(caller)}
            for caller in range(CALLERS)
            if self.machines[caller // 2] == ip
        ]
        if ip in self.servers:
            services.append(harness.service(self.workload.host, f"{ip}:9000"))
        return harness.Node(ip, self.machines, workers=4, namespace="ai-agents", services=services).run()

    def set_up(self):
        super().set_up()
        self.nodes = [self.start_node(ip) for ip in self.machines]
        for node in self.nodes:
            harness.until(
                "healthy instances",
                step=0.5,
                test=lambda: node.metrics("^ready$") and node.healthy(self.workload.host) == len(self.servers),
            )
        if (done := self.nodes[0].cli("apply", "-f", ARTICLE)).returncode != 0:
            sys.exit(f"apply failed: {done.stdout}{done.stderr}")

    def check(self):
        super().check()
        if not all(node.running() for node in self.nodes):
            sys.exit("a node has ended; --keep saves the logs")
        if any(node.metrics("^mesh_plaintext_connections_accepted_total") for node in self.nodes):
            sys.exit("the nodes have not used mutual TLS")

    def outbound(self, caller):
        return f"{self.machines[caller // 2]}:{5000 + caller}"

    def address(self, _number, call):
        return self.outbound(call.caller)


CONTENDERS = RoundRobin, HAProxy, Gossamer


# ---- the verdict ----


class Result:
    def __init__(self, outcomes):
        self.durations = sorted(duration for duration, _ in outcomes)
        self.reasons = collections.Counter(reason for _, reason in outcomes if reason)
        self.calls, self.failures = len(outcomes), sum(self.reasons.values())

    def percentile(self, percent):
        return self.durations[math.ceil(self.calls * percent / 100) - 1]

    def with_noise(self, count):
        """How high a count of calls may be by chance, if `count` is expected. For 0, that is 0."""
        return count + NOISE_DEVIATIONS * math.sqrt(count * (1 - count / self.calls))

    def losses_to(self, other):
        """Describes each figure that is worse than the other result's, beyond the noise.

        The p99 of 300 calls rests on three of them, so two such figures differ widely by chance. We count the calls
        that exceed the other's percentile instead, because the noise of a count is known."""
        if self.failures > self.with_noise(other.failures):
            yield f"{self.failures} failures against {other.failures}"
        for percent in 50, 99:
            limit = other.percentile(percent) * (1 + NOISE_SHARE) + NOISE_S
            slower = sum(duration > limit for duration in self.durations)
            if slower > self.with_noise(self.calls * (100 - percent) / 100):
                yield f"p{percent} {self.percentile(percent):.2f} against {other.percentile(percent):.2f}"


def print_table(results):
    print(f"\n{'':22}" + "".join(f"   {f' {kind.name} ':-^22}" for kind in CONTENDERS))
    print(f"{'workload':16} calls" + f"{'failed':>9}{'p50':>8}{'p99':>8}" * len(CONTENDERS))
    for name, row in results.items():
        print(
            f"{name:16}{row[0].calls:6}"
            + "".join(f"{each.failures:9}{each.percentile(50):8.2f}{each.percentile(99):8.2f}" for each in row)
        )
    print(
        "\n"
        + textwrap.fill(
            "Times are in seconds, and a failed call counts as an endless wait (inf). A count may be "
            f"{NOISE_DEVIATIONS} standard deviations too high by chance: that allows 19 failures against 10, but none "
            "against 0. A percentile is worse if, by that rule, too many calls exceed the other contender's figure "
            f"plus {100 * NOISE_SHARE:.0f} % and {NOISE_S} s.",
            100,
        )
    )


def print_findings(title, findings):
    print(f"\n{title}:" + ("" if any(findings.values()) else " none"))
    for name, items in findings.items():
        if items:
            print(textwrap.fill(f"  {name:17}{'; '.join(items)}", 100, subsequent_indent=" " * 19))


def report(results):
    """Returns whether gossamer has passed."""
    reasons, behind_haproxy, misses = {}, {}, {}
    for name, (control, haproxy, ours) in results.items():
        reasons[name] = [f"{count} with {reason}" for reason, count in ours.reasons.most_common()]
        behind_haproxy[name] = list(ours.losses_to(haproxy))
        misses[name] = list(ours.losses_to(control))
        if WORKLOADS[name].has_broken_instance() and 3 * ours.failures > control.failures:
            misses[name].append(f"{ours.failures} failures are more than a third of {control.failures}")
    print_table(results)
    print_findings("Calls that failed through gossamer", reasons)
    print_findings("Workloads in which HAProxy wins", behind_haproxy)
    print_findings("Workloads in which gossamer fails the comparison with round robin", misses)
    if (load := os.getloadavg()[1]) > os.cpu_count():
        print(f"\nThe machine was busy (load {load:.1f}), so the noise may exceed the tolerance.")
    return not any(misses.values())


def measure(names, seed):
    rows = {
        name: [kind(WORKLOADS[name], f"127.{row}.{column}") for column, kind in enumerate(CONTENDERS, 1)]
        for row, name in enumerate(names, 1)
    }
    contenders = [contender for row in rows.values() for contender in row]
    for contender in contenders:
        contender.server_process.start()
    with concurrent.futures.ThreadPoolExecutor(len(contenders)) as threads:
        list(threads.map(lambda contender: contender.set_up(), contenders))
    print(f"calling for {SECONDS} s, with seed {seed}", file=sys.stderr)
    start = time.monotonic() + 3
    for name, row in rows.items():
        calls = sorted(WORKLOADS[name].calls(random.Random(f"{name} {seed}")), key=lambda call: call.at)
        for column, contender in enumerate(row):
            contender.begin(calls, start + column * STAGGER_S)
        start += 0.5
    return {name: [contender.finish() for contender in row] for name, row in rows.items()}


def main():
    listing = "".join(f"\n  {name:17}{workload.about}" for name, workload in WORKLOADS.items())
    args = harness.start(
        __doc__ + listing,
        workloads=("", "only these, separated by commas"),
        seed=(1, "of the arrivals, callers and durations"),
    )
    names = args.workloads.split(",") if args.workloads else list(WORKLOADS)
    for name in set(names) - set(WORKLOADS):
        sys.exit(f"unknown workload '{name}'; see --help")
    try:
        results = measure(names, args.seed)
    finally:
        for process in FORK.active_children():
            process.kill()  # after SIGTERM, uvicorn would wait for the calls that hang
    sys.exit(0 if report(results) else 1)


if __name__ == "__main__":
    main()
