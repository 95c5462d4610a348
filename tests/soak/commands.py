"""The operator, who runs commands on the full nodes, and at last bans the invite of the hostile limited node.

These commands make a node ask all members, so they are what brings it to read hostile responses.
"""

import asyncio
import contextlib
import json
import subprocess
import time

import reports
from ledger import deck, fault, log, offered, spawn
from lib.gossamer import documents, note
from lib.wait import BIN, DEADLINE_S, environment, wait_for
from limited import COMMANDS, INVITE, MARK, NODES, SERVICE
from nodes import prefer_free

PAUSE_S = 1
BEFORE_BAN_S = 1.5  # for the attacks on the banning node to begin
AFTER_BAN_S = 5  # the attacks and the checked calls go on for at least this long
LISTS = {
    "why": (["why"],),
    "events": (["events", "--all-nodes"],),
    "authz": (["authz"],),
    "stat": (["stat"], ["stat", "--since", "10m", "--by", "caller"], ["edges"], ["cost", "--by", "user,model"]),
}
PLANNED = [("operator", name, "mesh") for name in COMMANDS]
BAN = ("operator", "ban", "mesh")
FORGED_ITEM = (
    "operator",
    "forged_item",
    "mesh",
)  # a command has shown an item of the limited node, so responses are read
FORGED_USAGE, FORGED_COST = (
    ("operator", name, "mesh") for name in ("forged_usage", "forged_cost")
)  # see find_reports()
FAILURES = (AssertionError, OSError, ValueError, subprocess.TimeoutExpired)


def invite(node):
    return node.cli("invite", INVITE, "--runs", SERVICE, "--nodes", str(NODES))[0]


def run(node, *args, codes=(0,), stdin=b""):
    """Returns the standard output as bytes, because it can contain whatever the limited node has sent."""
    p = subprocess.run(
        [BIN, *args, "--socket", node.socket], input=stdin, capture_output=True, timeout=DEADLINE_S, env=environment()
    )
    assert p.returncode in codes, f"{' '.join(args)} has exited with {p.returncode}: {p.stderr[-400:]}"
    return p.stdout


def show(rng, node, name):
    assert name != "events" or not node.logged("member.cloned"), "the node has believed a false clone"
    output = run(node, *rng.choice(LISTS[name]), "-o", rng.choice(("table", "wide", "json")))
    assert b"misshapen" not in output, "the node has passed on a map where readers expect a text"
    if MARK.encode() in output:
        offered[FORGED_ITEM] += 1


def find_reports(node):
    """A node also responds with 200 to a report whose entries it skips. So only its lists prove that it has stored some."""
    if any(
        row.get("value") == reports.USER and row["used"]
        for row in node.api("GET", f"limits?value={reports.USER}")["limits"]
    ):
        offered[FORGED_USAGE] += 1
    if any(row["model"] == reports.MODEL for row in node.api("GET", "cost?stored=true&by=model")["cost"]):
        offered[FORGED_COST] += 1


def check(node):
    """It exits with 1 because the calls to hostile servers fail. But it must have the node's report."""
    report = json.loads(run(node, "check", "--timeout", "50s", "-o", "json", codes=(0, 1)))
    assert report["node"]["state"] == "ready" and report["mesh"], report["node"]


def apply(rng, node, nodes):
    """It exits with 4 if a member has not confirmed. Only a limited node, or one that is being replaced, may do that."""
    before = {n.name: n.process for n in nodes if not n.starting}
    result = json.loads(
        run(node, "apply", "-f", "-", "-o", "json", codes=(0, 4), stdin=documents(note("soak", str(rng.random()))))
    )
    steady = {n.name for n in nodes if before.get(n.name) is n.process and not n.starting}
    assert not (late := [row for row in result["unconfirmed"] if row["node"] in steady]), late


def command(rng, nodes, name):
    node = prefer_free(rng.choice(nodes), nodes)
    try:
        with node.in_use:
            apply(rng, node, nodes) if name == "apply" else check(node) if name == "check" else show(rng, node, name)
            if name == "stat":
                find_reports(node)
        offered["operator", name, "mesh"] += 1
    except FAILURES as e:
        fault("commands", f"{name} has failed on {node.name}", f"{e!s:.600}")


def start(rng, nodes, stop, tasks):
    """`check` and `apply` wait long for silent ids, so the other commands have a loop of their own."""
    for names in (tuple(LISTS), ("check", "apply")):
        spawn(operate(rng(f"operator {names}"), names, nodes, stop), tasks)


async def operate(rng, names, nodes, stop):
    for name in deck(rng, names):
        await asyncio.sleep(PAUSE_S)
        if stop.is_set():
            return
        await asyncio.to_thread(command, rng, nodes, name)


def ban_now(node, nodes, banning):
    def is_out(n):
        return not any(
            m["name"].startswith(INVITE) and m["state"] in ("alive", "suspect")
            for m in n.api("GET", "members")["members"]
        )

    with contextlib.ExitStack() as stack:
        for n in nodes:
            stack.enter_context(n.in_use)
        assert not is_out(node), "the limited node was no member before its ban"
        banning.value = nodes.index(node)
        time.sleep(BEFORE_BAN_S)
        run(node, "keys", "ban", INVITE, "--group", "--yes")
        log(f"{node.name} has banned the invite")
        wait_for("the banned ids to be no members", lambda: all(map(is_out, nodes)), 0.5)


async def ban(rng, nodes, banning):
    """There is only one try."""
    try:
        await asyncio.to_thread(ban_now, rng.choice(nodes), nodes, banning)
    except FAILURES as e:
        fault("invite", "the ban has failed", f"{e!s:.600}")
    banning.value = -1
    await asyncio.sleep(AFTER_BAN_S)
    offered[BAN] += 1
