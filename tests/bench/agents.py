#!/usr/bin/env python3
"""Is the mesh ever worse than no mesh, with the traffic of agents? This takes up to nine minutes.

Six callers send the same calls with httpx to servers that run on uvicorn, and give up after 30 s.
Each of these contenders has its own servers:

  round robin   straight to the servers, in turn; it skips one that refuses the connection
  HAProxy       one for all callers, with leastconn, retries and `observe`
  gossamer      three nodes with four workers and mutual TLS; each has two of the callers

The exit status is 1 if gossamer misses a requirement. While a service has room, gossamer must not
be worse than round robin beyond the noise, and may have a third of round robin's failures if an
instance fails or hangs. For a service in trouble, each workload has a required figure.

The workloads run side by side. "The article" is examples/kubernetes/article.yaml, and the other
workloads have no policy.
"""

import collections
import concurrent.futures
import math
import os
import random
import sys
import textwrap
import time

import harness
from agents_contenders import CONTENDERS
from agents_servers import FORK
from agents_workloads import IN_TROUBLE, WITH_ROOM, WORKLOADS

STAGGER_S = 13  # between the starts of the contenders, so that their bursts do not compete for the CPU
NOISE_SHARE, NOISE_S, NOISE_DEVIATIONS = 0.1, 0.2, 3
LAG_MAX_S = 1
GROUPS = {"with-room": WITH_ROOM, "in-trouble": IN_TROUBLE}


class Result:
    def __init__(self, workload, outcomes, provider_calls):
        self.durations = sorted(outcome.duration for outcome in outcomes)
        self.reasons = collections.Counter(outcome.reason for outcome in outcomes if outcome.reason)
        self.lag = max(outcome.lag for outcome in outcomes)
        self.calls, self.failures = len(outcomes), sum(self.reasons.values())
        self.figure = provider_calls if workload.counts_provider else self.failures

    def percentile(self, percent):
        return self.durations[math.ceil(self.calls * percent / 100) - 1]

    def with_noise(self, count):
        """How high a count of calls may be by chance, if `count` is expected. For 0, that is 0."""
        return count + NOISE_DEVIATIONS * math.sqrt(count * max(1 - count / self.calls, 0))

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


def required_of(name, control):
    required = WORKLOADS[name].required
    return math.floor(required(control)) if required else None


def print_table(results):
    print(f"\n{'':22}" + "".join(f"   {f' {kind.name} ':-^21}" for kind in CONTENDERS))
    print(f"{'workload':16} calls" + f"{'failed':>9}{'p50':>7}{'p99':>8}" * len(CONTENDERS) + "  required")
    for name, row in results.items():
        required = required_of(name, row[0])
        print(
            f"{name + ' *' * WORKLOADS[name].counts_provider:16}{row[0].calls:6}"
            + "".join(f"{each.figure:9}{each.percentile(50):7.2f}{each.percentile(99):8.2f}" for each in row)
            + ("" if required is None else f"{required:10}")
        )
    if any(WORKLOADS[name].counts_provider for name in results):
        print("\n* In place of the failed calls, this row has the calls that the provider got while it failed.")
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
        if (required := required_of(name, control)) is not None:
            if haproxy.with_noise(haproxy.figure) < ours.figure:
                behind_haproxy[name] = [f"{ours.figure} against {haproxy.figure}"]
            if ours.figure > required:
                misses[name] = [f"{ours.figure}, but at most {required} are allowed"]
            continue
        behind_haproxy[name] = list(ours.losses_to(haproxy))
        misses[name] = list(ours.losses_to(control))
        if WORKLOADS[name].has_broken_instance() and 3 * ours.failures > control.failures:
            misses[name].append(f"{ours.failures} failures are more than a third of {control.failures}")
    print_table(results)
    print_findings("Calls that failed through gossamer", reasons)
    print_findings("Workloads in which HAProxy wins", behind_haproxy)
    print_findings("Workloads in which gossamer misses its requirement", misses)
    if lagging := [name for name, row in results.items() if any(each.lag > LAG_MAX_S for each in row)]:
        print_findings(
            "Workloads that lacked CPU, so that their figures are unreliable",
            {name: [f"a call began {max(each.lag for each in results[name]):.1f} s late"] for name in lagging},
        )
    if (load := os.getloadavg()[1]) > os.cpu_count():
        print(f"\nThe machine was busy (load {load:.1f}), so the noise may exceed the tolerance.")
    return not any(misses.values())


def measure(names, seed):
    rows = {
        name: [kind(WORKLOADS[name], row, column) for column, kind in enumerate(CONTENDERS, 1)]
        for row, name in enumerate(names, 1)
    }
    contenders = [contender for row in rows.values() for contender in row]
    for contender in contenders:
        for instance in contender.all_instances():
            instance.process.start()
    with concurrent.futures.ThreadPoolExecutor(len(contenders)) as threads:
        list(threads.map(lambda contender: contender.set_up(), contenders))
    print(f"calling, with seed {seed}", file=sys.stderr)
    start = time.monotonic() + 3
    for name, row in rows.items():
        # Workloads in trouble that have the same phases get the same calls, so that their rows can be compared.
        rng = random.Random(seed if name in IN_TROUBLE else f"{name} {seed}")
        calls = sorted(WORKLOADS[name].calls(rng), key=lambda call: call.at)
        for column, contender in enumerate(row):
            contender.begin(calls, start + column * STAGGER_S)
        start += 0.5
    return {name: [Result(WORKLOADS[name], *each.finish()) for each in row] for name, row in rows.items()}


def main():
    listing = "".join(
        f"\n{group}:\n" + "".join(f"  {name:17}{workload.about}\n" for name, workload in workloads.items())
        for group, workloads in GROUPS.items()
    )
    args = harness.start(
        __doc__ + listing,
        workloads=("", "only these workloads or groups, separated by commas"),
        seed=(1, "of the arrivals, callers and durations"),
    )
    names = [name for word in (args.workloads or ",".join(GROUPS)).split(",") for name in GROUPS.get(word, [word])]
    for name in set(names) - set(WORKLOADS):
        sys.exit(f"unknown workload '{name}'; see --help")
    try:
        results = measure(names, args.seed)
    finally:
        for process in FORK.active_children():
            process.kill()  # the servers ignore SIGTERM
    sys.exit(0 if report(results) else 1)


if __name__ == "__main__":
    main()
