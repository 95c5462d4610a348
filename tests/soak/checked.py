"""The checked clients, in a process of their own.

The hostile peers can keep their event loop busy for seconds. A client in that loop would not read
meanwhile, so it would not be a well-behaved one.
"""
import asyncio
import logging
import multiprocessing
import types

import clients
import ledger

REPORT_S = 0.5


async def run(seed, count, nodes, stop):
    """Copies their counts and faults to the ledger of this process, until they have stopped."""
    context = multiprocessing.get_context("spawn")
    pipe, theirs = context.Pipe()
    nodes = [types.SimpleNamespace(name=n.name, outbound=n.outbound, forwards=n.forwards) for n in nodes]
    process = context.Process(target=main, args=(theirs, seed, count, nodes), daemon=True)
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
    asyncio.run(call(*args))


async def call(pipe, seed, count, nodes):
    stop, tasks, ledger.outbox = asyncio.Event(), set(), []
    clients.start("checked", seed, count, nodes, stop, tasks)
    while True:
        if await asyncio.to_thread(pipe.recv):
            stop.set()
        await asyncio.sleep(REPORT_S)
        pipe.send((bool(tasks), ledger.offered, ledger.outbox))
        ledger.offered.clear()
        ledger.outbox.clear()
