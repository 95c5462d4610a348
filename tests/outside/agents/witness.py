"""Records what the SDKs report to their callers, as lines of JSON in one file. system.py compares that with `stat`.

    witness.py FILE NODE NAME PORT [crashes]

runs the agent NAME of examples/agents, and records its calls and the turns that it serves. The agent also obeys three words in a
question, which no example should have: it works "slowly", needs a "login", or raises an exception on "garbage".
"""

import asyncio
import contextlib
import json
import pathlib
import runpy
import sys
import time

EXAMPLE = pathlib.Path(__file__).resolve().parents[3] / "examples" / "agents"
SLOWLY_S = 2


def busy_ms():
    """How long this thread has run, or has waited for a processor."""
    with open("/proc/thread-self/schedstat") as f:
        return time.thread_time() * 1e3 + int(f.read().split()[1]) / 1e6


class Witness:
    """Records for one caller on one node."""

    def __init__(self, file, node, caller):
        self.file, self.node, self.caller = str(file), node, caller

    def write(self, **fields):
        with open(self.file, "a") as f:
            f.write(json.dumps({"node": self.node, **fields}) + "\n")

    @contextlib.contextmanager
    def call(self, service, task=None):
        """Records one request. Its caller fills in the yielded record: the task, and as the outcome its last state."""
        record, busy, start = {"task": task, "outcome": "ok", "raised": False}, busy_ms(), time.monotonic()
        try:
            yield record
        except GeneratorExit:
            record["outcome"] = "left"  # the caller has closed the stream
            raise
        except Exception as e:
            record.update(outcome=f"{type(e).__name__}: {e}"[:200], raised=True)
            raise
        finally:
            self.write(
                caller=self.caller,
                service=service,
                ms=(time.monotonic() - start) * 1e3,
                busy_ms=busy_ms() - busy,
                **record,
            )

    async def connect(self, url, config):
        """Like create_client of the A2A SDK, but the calls of the client are recorded."""
        from a2a.client import create_client

        service = url.removeprefix("http://")
        with self.call(service):  # it fetches the card
            return Watched(self, service, await create_client(url, config))

    def watch(self, cls, method, service):
        """Records the calls of a method of another SDK."""
        original = getattr(cls, method)

        async def watched(*args, **kw):
            with self.call(service) as record:
                result = await original(*args, **kw)
                if getattr(result, "is_error", False):
                    record["outcome"] = "failed"
                return result

        setattr(cls, method, watched)


def status_of(event):
    """The id and the state of a task, or None for an event without a state."""
    from a2a.types import StreamResponse, Task, TaskState

    if isinstance(event, StreamResponse):
        event = getattr(event, event.WhichOneof("payload"))
    if hasattr(event, "status"):
        return event.id if isinstance(event, Task) else event.task_id, TaskState.Name(event.status.state).removeprefix(
            "TASK_STATE_"
        ).lower()


class Watched:
    """A client of the A2A SDK. Each of its methods yields events, also if the SDK returns just one."""

    def __init__(self, witness, service, client):
        self.witness, self.service, self.client = witness, service, client

    def __getattr__(self, method):
        async def once(result):
            yield await result

        async def events(request, **kw):
            result = getattr(self.client, method)(request, **kw)
            with self.witness.call(self.service) as record:
                async with contextlib.aclosing(once(result) if asyncio.iscoroutine(result) else result) as stream:
                    async for event in stream:
                        if status := status_of(event):
                            record["task"], record["outcome"] = status
                        yield event

        return events


def main(file, node, name, port, crashes=False):
    sys.path[0] = str(EXAMPLE)  # instead of this folder, which also has a model.py
    import common
    import mcp
    import openai
    from a2a.types import TaskState

    witness, serve = Witness(file, node, name), common.serve

    def serve_obediently(name, description, answer):
        async def obey(text, task_id, headers):
            witness.write(agent=name, port=int(port), task=task_id, text=text, headers=headers)
            if "slowly" in text:
                await asyncio.sleep(SLOWLY_S * text.count("slowly"))
            if crashes or "garbage" in text:
                raise KeyError("customer_name")
            if "login" in text:
                return common.Reply(TaskState.TASK_STATE_AUTH_REQUIRED, "Please log in.")
            return await answer(text, task_id, headers)

        serve(name, description, obey)

    common.serve, common.create_client = serve_obediently, witness.connect
    witness.watch(openai.AsyncOpenAI, "request", "llm")
    witness.watch(mcp.ClientSession, "send_request", "tools")
    sys.argv = [name, port]
    runpy.run_path(str(EXAMPLE / f"{name}.py"), run_name="__main__")


if __name__ == "__main__":
    main(*sys.argv[1:])
