"""Asks the triage agent a question, as a customer. Exits with 1 unless every task is completed."""

import argparse
import asyncio
import secrets
import sys

from a2a.types import TaskState

from common import call

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("question")
parser.add_argument("--times", type=int, default=1, help="how often to ask it")
parser.add_argument("--experiment", help="a value for the header x-experiment")
args = parser.parse_args()


async def ask():
    trace = secrets.token_hex(16)
    headers = {"traceparent": f"00-{trace}-{secrets.token_hex(8)}-01"}
    if args.experiment:
        headers["x-experiment"] = args.experiment
    reply = await call("triage", args.question, None, headers)
    while reply.state == TaskState.TASK_STATE_INPUT_REQUIRED:
        reply = await call("triage", input(f"{reply.text} "), reply.task_id, headers)
    print(
        f"{TaskState.Name(reply.state).removeprefix('TASK_STATE_').lower()}: {reply.text} (trace {trace})", flush=True
    )
    return reply.state == TaskState.TASK_STATE_COMPLETED


async def main():
    return all([await ask() for _ in range(args.times)])


sys.exit(0 if asyncio.run(main()) else 1)
