"""The two ends of the tutorial's system, which count what they see. They run in pods, in examples/agents.

customer.py ask          asks questions until the input ends; prints the counts so far for each line of input
customer.py model PORT   the tutorial's model, which also logs the tokens of each response
"""

import asyncio
import collections
import itertools
import json
import os
import runpy
import sys
import threading

QUESTIONS = "Explain the invoice of order 7.", "Explain the invoice of order 7.", "Where is the parcel of order 7?"
PAUSE_S = 0.5


def ask():
    import httpx2
    from a2a.types import TaskState
    from common import call

    counts, has_ended, send = collections.Counter(), threading.Event(), httpx2.AsyncClient.send

    def counted_send(*args, **kw):
        counts["requests"] += 1
        return send(*args, **kw)

    def report():
        for _ in sys.stdin:
            print(json.dumps(dict(counts)), flush=True)
        has_ended.set()

    async def questions():
        for question in itertools.takewhile(lambda _: not has_ended.is_set(), itertools.cycle(QUESTIONS)):
            try:
                reply = await asyncio.wait_for(call("triage", question, None, {}), 30)
                counts["failed"] += reply.state != TaskState.TASK_STATE_COMPLETED
                counts["thanked"] += "Thank you" in reply.text
            except Exception:
                counts["failed"] += 1
            counts["asked"] += 1
            await asyncio.sleep(PAUSE_S)

    httpx2.AsyncClient.send = counted_send
    threading.Thread(target=report, daemon=True).start()
    asyncio.run(questions())
    print(json.dumps(dict(counts)), flush=True)


def model():
    def logged_dumps(value, dumps=json.dumps):
        if "usage" in value:
            os.write(1, b"tokens %d\n" % value["usage"]["total_tokens"])
        return dumps(value)

    json.dumps = logged_dumps
    runpy.run_path("model.py")


sys.path.insert(0, os.getcwd())
{"ask": ask, "model": model}[sys.argv.pop(1)]()
