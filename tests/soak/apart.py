"""Runs a party in a process of its own.

The hostile peers can keep their event loop busy for seconds. A checked client in that loop would not read
meanwhile, so it would not be a well-behaved one. And a limited node would miss its probes, and count as dead.
"""

import asyncio
import logging
import multiprocessing
import types

import ledger

REPORT_S = 0.5


async def run(start, nodes, stop):
    """Calls start(nodes, stop, tasks) in a new process, and copies the counts and faults of those tasks to the
    ledger of this process, until they have ended."""
    context = multiprocessing.get_context("spawn")
    pipe, theirs = context.Pipe()
    nodes = [
        types.SimpleNamespace(
            name=n.name,
            outbound=n.outbound,
            inbound=n.inbound,
            gossip=n.gossip,
            forwards=n.forwards,
            services=n.config["services"],
        )
        for n in nodes
    ]
    process = context.Process(target=main, args=(theirs, start, nodes), daemon=True)
    process.start()
    theirs.close()
    try:
        running = True
        while running:
            pipe.send(stop.is_set())
            running, offered, faults = await asyncio.to_thread(pipe.recv)
            ledger.offered.update(offered)
            for check, what, details in faults:
                ledger.fault(check, what, details + ledger.arrival(details.partition(",")[0]))
    finally:
        process.kill()
        process.join()


def main(*args):
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    asyncio.run(report(*args))


async def report(pipe, start, nodes):
    stop, tasks, ledger.outbox = asyncio.Event(), set(), []
    start(nodes, stop, tasks)
    while True:
        if await asyncio.to_thread(pipe.recv):
            stop.set()
        await asyncio.sleep(REPORT_S)
        pipe.send((bool(tasks), ledger.offered, ledger.outbox))
        ledger.offered.clear()
        ledger.outbox.clear()
