#!/usr/bin/python3
"""Upgrades three nodes in turn while users call a model through all of them. n2 is a limited node.

Afterwards, `cost` and each user's budget must equal the provider's bill on both full nodes.
They must still do so after all nodes have restarted and read their files again.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "net"))

from lib import gossamer  # noqa: E402
from lib.wait import wait_for  # noqa: E402

USERS, PAUSE_S, CALLS_PER_STEP = ("ann", "bob", "eve"), 0.02, 600
# With these prices and tokens, each call costs 1.
RESPONSE = json.dumps({"model": "m", "usage": {"prompt_tokens": 900, "completion_tokens": 100}}).encode()
PRICES = gossamer.manifest("Pricing", "own", {"models": [{"names": ["m"], "input": 1000, "output": 1000}]})
BUDGETS = gossamer.manifest(
    "RateLimit",
    "llm",
    {
        "host": "llm",
        "scope": "mesh",
        "limits": [
            {"name": "all", "cost": 10**6, "reset": "monthly"},
            {"name": "each", "cost": 10**6, "reset": "monthly", "per": {"baggage": "user.id"}},
        ],
    },
)


def start(mesh, provider):
    provider.raw = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s" % (
        len(RESPONSE),
        RESPONSE,
    )
    external = [{"name": "llm", "targets": [f"http://{provider.address}"]}]
    first = mesh.node(external=external)
    invite = gossamer.write_key(mesh.folder / "invite", first.cli("invite", "n2", "--runs", "default/agent")[0])
    mesh.node(external=external, gossip={"key_file": invite})
    mesh.node(external=external)
    mesh.apply(first, PRICES, BUDGETS)


def send(node, stop):
    users = itertools.cycle(USERS)
    while not stop.wait(PAUSE_S):
        user = next(users)
        response = node.ask(
            "POST",
            "/raw/v1/chat/completions",
            "llm",
            [("baggage", f"user.id={user}")],
            json.dumps({"model": "m", "user": user}).encode(),
        )
        assert response.status == 200, response


def upgrade_under_load(mesh, provider):
    def wait_for_calls():
        goal = len(provider.requests) + CALLS_PER_STEP
        wait_for("more calls", lambda: len(provider.requests) >= goal, 0.1)

    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(len(mesh.nodes)) as pool:
        clients = [pool.submit(send, node, stop) for node in mesh.nodes]
        try:
            for node in mesh.nodes:
                wait_for_calls()
                mesh.nodes[2].json("cost")  # so that it stores the others' totals, which must not count again later
                node.take_over()
            wait_for_calls()
        finally:
            stop.set()
            for client in clients:
                client.result()


def books(node):
    cost = node.json("cost", "--by", "user")
    return {
        "cost": {"all": cost["total"]["cost"], **{row["user"]: row["cost"] for row in cost["cost"]}},
        "budgets": {
            row.get("value", row["limit"]): row["used"] for row in node.json("budgets")["limits"] if row["used"]
        },
        "missing": cost["missing"],
    }


def compare(mesh, bill, when):
    try:
        wait_for(
            "the nodes to show the bill",
            lambda: all(books(n) == {"cost": bill, "budgets": bill, "missing": []} for n in mesh.nodes[::2]),
            1,
        )
    finally:
        for node in mesh.nodes[::2]:
            print(f"{node.name} {when}: {books(node)}", flush=True)


def main():
    p = argparse.ArgumentParser(description=__doc__)
    p.add_argument("--previous", required=True, help="the binary to upgrade from")
    current, gossamer.BIN = gossamer.BIN, p.parse_args().previous
    with contextlib.closing(gossamer.Mesh()) as mesh:
        provider = mesh.app("provider")
        start(mesh, provider)
        gossamer.BIN = current
        upgrade_under_load(mesh, provider)
        bill = {
            "all": len(provider.requests),
            **collections.Counter(json.loads(r.body)["user"] for r in provider.requests),
        }
        print(f"the provider's bill: {bill}")
        compare(mesh, bill, "after the upgrade")
        for node in mesh.nodes:
            node.stop()
            node.start()
        compare(mesh, bill, "after the restart")


main()
