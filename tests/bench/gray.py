#!/usr/bin/env python3
"""What the callers of one node suffer when one of three instances, or its node, is only partly broken.

Each kind of call starts at a fixed rate, whatever became of the earlier calls. A call takes 10 ms. The cases:

  none            no fault
  vanish, pair    all packets of the machine vanish; only those between it and the caller
  loss2, loss20   that percentage of its packets is lost
  freeze          its node is stopped
  busy-node       its node runs for 20 ms of every 400
  slow10, slow50  its instances take so many times as long
  slow-stream     its tokens come 40 times as slowly
  errors5         its instances fail 5 % of their requests"""

import json
import signal
import sys
import time

import faultlab
import harness
from faultlab import Machine, background, cut

WARM_UP_SECONDS = 3
TCP_PORT = 5000
# For each kind of call: the number of GETs for each such call, and the arguments of Machine.call().
KINDS = {
    "GET": (1, dict(host="app", path="/?ms=10")),
    "POST": (4, dict(host="app", path="/?ms=10", body=b"{}")),
    "stream": (
        8,
        dict(host="model", path=faultlab.CHAT_PATH + "?events=5&every=10", body=b'{"model":"large","stream":true}'),
    ),
    "TCP": (8, dict(host="db", path="/?ms=10", port=TCP_PORT)),
}


def throttle(machine, seconds):
    for _ in range(int(seconds / 0.4)):
        machine.process.send_signal(signal.SIGSTOP)
        time.sleep(0.38)
        machine.process.send_signal(signal.SIGCONT)
        time.sleep(0.02)


def behave(apps, **how):
    for app in apps:
        app.behave(**how)


def list_faults(victim, apps, seconds):
    others = [machine for machine in faultlab.machines if machine is not victim]
    return {
        "none": lambda: None,
        "vanish": lambda: cut([victim], others),
        "pair": lambda: cut([victim], others[:1]),
        "loss2": lambda: cut([victim], others, "numgen random mod 100 < 2"),
        "loss20": lambda: cut([victim], others, "numgen random mod 100 < 20"),
        "freeze": lambda: victim.process.send_signal(signal.SIGSTOP),
        "busy-node": lambda: throttle(victim, seconds),
        "slow10": lambda: behave(apps, slowness=10),
        "slow50": lambda: behave(apps, slowness=50),
        "slow-stream": lambda: behave(apps, stream_slowness=40),
        "errors5": lambda: behave(apps, failing=0.05),
    }


def load(caller, fault, args):
    """Begins the fault after the warm-up. Returns the kind and result of each call that had not ended by then."""
    results, threads, began = [], [], time.monotonic()

    def call(kind):
        results.append((kind, caller.call(**KINDS[kind][1])))

    for i in range((WARM_UP_SECONDS + args.seconds) * args.rate):
        time.sleep(max(0, began + i / args.rate - time.monotonic()))
        if i == WARM_UP_SECONDS * args.rate:
            results.clear()
            threads.append(background(fault))
        threads += [background(call, kind) for kind, (every, _) in KINDS.items() if i % every == 0]
    for thread in threads:
        thread.join()
    return results


def report(results, log, victim):
    given_up = sorted(
        round(attempt["duration_ms"])
        for line in log.read_text().split("\n")[:-1]  # the last line may be half written
        for attempt in json.loads(line).get("tries", [])[:-1]
    )
    times = f", after {given_up[0]} to {given_up[-1]} ms" if given_up else ""
    print(f"  the node gave up {len(given_up)} attempts{times}")
    for kind in KINDS:
        calls = [result for its_kind, result in results if its_kind == kind]
        print(
            f"  {kind:6} {len(calls):4} calls, {sum(c.status != 200 for c in calls):3} failed, "
            f"{sum(c.seconds > 0.25 for c in calls):3} over 0.25 s, {sum(c.seconds > 1 for c in calls):3} over 1 s, "
            f"longest {max(c.seconds for c in calls):5.2f} s, "
            f"{100 * sum(c.machine == victim.name for c in calls) / len(calls):4.1f} % at the victim"
        )


def main():
    args = faultlab.start(
        __doc__,
        cases=("vanish,busy-node,errors5", "separated by commas"),
        seconds=(20, "of each case"),
        rate=(40, "GETs per second"),
        instances=(3, "one on each node"),
    )
    log = harness.folder / "access"
    caller = Machine(
        proxy={"forward": [{"listen": f"127.0.0.1:{TCP_PORT}", "to": "db:80"}]},
        access_log={"format": "json", "file": str(log)},
    )
    servers = [Machine() for _ in range(args.instances)]
    apps = [[server.serve("app"), server.serve("model"), server.serve("db", protocol="tcp")] for server in servers]
    victim, names = servers[-1], {server.name for server in servers}
    faults = list_faults(victim, apps[-1], args.seconds)
    if not set(args.cases.split(",")) <= set(faults):
        sys.exit("the cases are: " + ", ".join(faults))
    faultlab.run(*servers)
    for case in args.cases.split(","):
        log.unlink(missing_ok=True)
        faultlab.run(caller)  # a new process, which has learned nothing from the last case
        harness.until(
            "all instances to get calls",
            lambda: {caller.call("app").machine for _ in range(20 * args.instances)} == names,
            90,
        )
        results = load(caller, faults[case], args)
        print(f"{case}: {sum(caller.metrics('^mesh_connects_total').values()):.0f} connections to nodes")
        faultlab.heal()
        victim.process.send_signal(signal.SIGCONT)
        behave(apps[-1])
        caller.process.terminate()
        caller.process.wait()
        report(results, log, victim)


if __name__ == "__main__":
    main()
