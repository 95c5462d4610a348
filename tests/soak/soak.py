"""Runs hostile clients, instances, providers and a limited node against three nodes, and checks the calls beside them."""

import argparse
import asyncio
import collections
import functools
import logging
import multiprocessing
import os
import pathlib
import random
import shutil
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "net"))

import apart  # noqa: E402
import clients  # noqa: E402
import commands  # noqa: E402
import limited  # noqa: E402
import users  # noqa: E402
from behaviours import BYTES, HTTP, KINDS  # noqa: E402
from ledger import deck, fault, faults, log, offered, spawn  # noqa: E402
from lib.addresses import new_address  # noqa: E402
from lib.wait import BIN  # noqa: E402
from nodes import ALLOWANCE_MB, BUFFER_MB, CHANGES, TURN_MAX_MS, Cluster  # noqa: E402
from servers import Dealer  # noqa: E402

CHECKED, WITNESSES, HOSTILE = 24, 16, 40  # clients at a time
EXTRA_S = 240  # a slow machine may need longer to offer every kind
BAN_S = 15  # before the end, so that the ban meets the full load
CHECKS = (
    "processes",
    "assertions",
    "sanitizers",
    "checked calls",
    "delivery",
    "tool rules",
    "tokens",
    "changes",
    "commands",
    "invite",
    "turns",
    "memory",
    "idle again",
    "budgets",
    "coverage",
    "harness",
)


def arguments():
    names = sorted(f"{side}.{name}" for side, name in KINDS)
    parser = argparse.ArgumentParser(prog="./run soak", description=__doc__, epilog="kinds: " + ", ".join(names))
    parser.add_argument("--minutes", type=float, default=30, help="default: 30")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="default: a random one")
    parser.add_argument("--sanitize", action="store_true", help="build and use the program with ASan and UBSan")
    parser.add_argument(
        "--only",
        metavar="KIND,...",
        type=lambda text: text.split(","),
        default=names,
        help="only these kinds of misbehaviour",
    )
    parser.add_argument(
        "--without", metavar="KIND,...", type=lambda text: text.split(","), default=[], help="all kinds except these"
    )
    parser.add_argument("--no-changes", action="store_true", help="no changes of policy or instances, and no reloads")
    args = parser.parse_args()
    if unknown := {*args.only, *args.without} - set(names):
        parser.error(f"unknown kind: {', '.join(sorted(unknown))}; --help lists the kinds")
    args.only = set(args.only) - set(args.without)
    if not os.access(BIN, os.X_OK):
        parser.error(f"{BIN} is not a program")
    args.is_sanitized = b"__asan_init" in pathlib.Path(BIN).read_bytes()
    if args.sanitize and not args.is_sanitized:
        parser.error(f"{BIN} was built without sanitizers")
    return args


def chosen(args, side):
    return [name for s, name in KINDS if s == side and f"{s}.{name}" in args.only]


async def load(args, cluster):
    """Returns whether all nodes still run."""

    def rng(name):
        return random.Random(f"{args.seed} {name}")

    stop, polite, hostile, nodes = asyncio.Event(), set(), set(), cluster.nodes
    cards = [(name, protocol) for name in chosen(args, "client") for protocol in KINDS["client", name][1]]
    planned = [
        *cluster.dealer.planned,
        *(("client", *card) for card in cards),
        *(("checked", *card) for card in clients.CHECKED),
        *(("checked", what, p) for what in ("denied_tool", "tool_list", "usage_asked") for p in ("http1", "http2")),
        *(("checked", where, p) for where in ("local", "remote") for p in (*HTTP, *BYTES)),
    ]
    spawn(apart.run(functools.partial(clients.start, "checked", args.seed, CHECKED), nodes, stop), polite)
    clients.start("witness", args.seed, WITNESSES, nodes, stop, polite)
    users.start(rng, nodes, cluster.login, stop, polite)
    planned += users.PLANNED
    dealt = deck(rng("hostile"), cards)
    for i in range(HOSTILE):
        spawn(clients.misbehave(rng(f"hostile {i}"), nodes, dealt), hostile)
    if "client.login" in args.only:
        planned.append(("checked", "shared_connection", "http2"))
    if not args.no_changes:
        planned += [("change", name, "mesh") for name in CHANGES]
        spawn(cluster.change(rng("changes"), stop, ["apply"] * 14 + ["register"] * 4 + [*CHANGES], 0.5), polite)
    spawn(cluster.watch_turns(stop), polite)
    spawn(cluster.watch_slots(stop), polite)
    planned += [("checked", what, "mesh") for what in ("slot_wait", "seen_prompt")]
    before_ban = []  # the ban waits for these, because it ends the attacks
    if kinds := chosen(args, "node"):
        invite, banning = await asyncio.to_thread(commands.invite, nodes[0]), multiprocessing.RawValue("i", -1)
        attacker = functools.partial(limited.start, args.seed, kinds, invite, new_address(), banning)
        spawn(apart.run(attacker, nodes, stop), polite)
        commands.start(rng, nodes, stop, polite)
        before_ban = [
            ("node", name, protocol) for name in kinds for protocol in KINDS["node", name][1]
        ] + commands.PLANNED
        before_ban += [commands.FORGED_ITEM] * ("many_items" in kinds)
        before_ban += [commands.FORGED_USAGE, commands.FORGED_COST] * ("hostile_reports" in kinds)
        planned += [*before_ban, commands.BAN]

    end, report = time.monotonic() + args.minutes * 60, time.monotonic() + 60
    while not (crashed := cluster.have_crashed()):
        missing, now = [key for key in planned if not offered[key]], time.monotonic()
        if now > end + EXTRA_S * bool(missing):
            for key in missing:
                fault("coverage", "never offered", " ".join(key))
            break
        if before_ban and now > end - min(BAN_S, args.minutes * 15) and not set(before_ban) & set(missing):
            before_ban = []
            spawn(commands.ban(rng("ban"), nodes, banning), polite)
        if now > report:
            report += 60
            log(
                ", ".join(f"{n} {party}" for party, n in totals().items())
                + "".join(f"; no {' '.join(key)} yet" for key in missing[:3])
            )
        await asyncio.gather(asyncio.to_thread(cluster.measure), asyncio.sleep(0.5))
    stop.set()
    for task in hostile | (polite if crashed else set()):
        task.cancel()
    await asyncio.gather(*polite, *hostile, return_exceptions=True)
    return not crashed


async def run(args, cluster):
    """Returns the checks that were not made."""
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    try:
        await cluster.start()
        log("the mesh is ready")
        if not await load(args, cluster):
            return {"invite", "turns", "memory", "idle again", "budgets", "coverage"}
        log("the load has ended")
        for server in cluster.servers:
            server.disconnect()
        await asyncio.to_thread(cluster.check_idle)
        await asyncio.to_thread(cluster.check_budgets)
        for node in cluster.nodes:
            await asyncio.to_thread(cluster.sample_turn, node)
    finally:
        for server in cluster.servers:
            server.disconnect()
        await asyncio.to_thread(cluster.stop)
    if args.is_sanitized:
        return {"turns", "memory"}
    judge_turns(cluster)
    for name, (heap, sockets) in cluster.peaks.items():
        text = f"{name} grew by {heap:.1f} MiB while its sockets held {sockets:.1f} MiB"
        log(f"{text}; the limit is {BUFFER_MB} + {ALLOWANCE_MB} MiB")
        if heap + sockets > BUFFER_MB + ALLOWANCE_MB:
            fault("memory", f"{name} has exceeded its memory limit", text)
    return set()


def judge_turns(cluster):
    for node in cluster.nodes:
        if node.name not in cluster.turns:
            fault("turns", f"{node.name} does not export gossamer_control_turn_max_seconds")
            continue
        ms, seen_s = cluster.turns[node.name]
        text = f"the longest turn of {node.name} took {ms:.0f} ms, and was first seen at {seen_s:.1f} s"
        log(f"{text}; the limit is {TURN_MAX_MS} ms")
        if ms > TURN_MAX_MS:
            fault("turns", f"the control thread of {node.name} was busy for too long", text)


def totals():
    sums = collections.Counter()
    for (party, name, _), count in sorted(offered.items()):
        sums[party] += count * (party != "checked" or name in ("local", "remote", "provider"))
    return sums


def summarize(skipped):
    rows = collections.defaultdict(list)
    for (party, name, protocol), count in sorted(offered.items()):
        rows[party, name] += [f"{protocol} {count}"] * (count > 0)
    print("\nOffered:")
    for (party, name), counts in rows.items():
        print(f"  {party:9} {name:18} {', '.join(counts)}")
    print("  in all:", ", ".join(f"{n} {party}" for party, n in totals().items()), "\n")
    results = {check: "FAILED" if faults[check] else "skipped" if check in skipped else "passed" for check in CHECKS}
    for check, result in results.items():
        print(f"{check:14} {result}")
        for cases in faults[check].values():
            print(f"    {len(cases)} like this, {cases[0]}")
    return collections.Counter(results.values())


def main():
    args = arguments()
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)  # it logs each write to a broken connection
    cluster = Cluster(Dealer(args.seed, chosen(args, "server")))
    options = f"log_path={cluster.folder}/sanitizer:halt_on_error=1:abort_on_error=1"
    os.environ.update(ASAN_OPTIONS=options, UBSAN_OPTIONS=f"{options}:print_stacktrace=1")
    log(f"{BIN} for {args.minutes:g} minutes with --seed {args.seed}; the logs are in {cluster.folder}")
    try:
        skipped = asyncio.run(run(args, cluster))
    except (AssertionError, OSError, KeyboardInterrupt, asyncio.CancelledError) as e:
        fault("harness", "the run did not reach its end", repr(e))
        skipped = set(CHECKS)
    results = summarize(
        skipped
        | (set() if args.is_sanitized else {"sanitizers"})
        | ({"changes"} if args.no_changes else set())
        | (set() if chosen(args, "node") else {"commands", "invite"})
    )
    if results["FAILED"]:
        print(f"The seed was {args.seed}. The logs stay in {cluster.folder}.")
    else:
        shutil.rmtree(cluster.folder)
    print(f"{results['passed']} passed, {results['FAILED']} failed, {results['skipped']} skipped")
    return 1 if results["FAILED"] else 0


if __name__ == "__main__":
    sys.exit(main())
