"""What a run has offered and what went wrong, and the bodies that every party can check."""

import asyncio
import collections
import random
import re
import time
import traceback
import zlib

offered = collections.Counter()  # (party, kind, protocol): how often
faults = collections.defaultdict(lambda: collections.defaultdict(list))  # check: {what: [details]}
arrivals = {}  # the id of a checked call: when a well-behaved server got it, and which
outbox = None  # a list in a process that passes its faults on
began = time.monotonic()

# Bodies are parts of one event stream, so a node reads those of a provider as tokens.
EVENT = b'data: {"choices":[{"delta":{"content":"%016x"}}]}   \n\n'
EVENTS = 4099
TEXT = b"".join(EVENT % random.Random(i).getrandbits(64) for i in range(EVENTS))
TOOLS = "goodmcp-http"  # a well-behaved service, for which a policy always denies the tools delete_*
AGENT = "goodagent-auto"  # a well-behaved service, whose instances each know only their own tasks
SERVED = "goodllm-http"  # a well-behaved service, whose instances declare models and few slots


def tool_call(call, size, names):
    """The names follow the arguments."""
    return b'{"id":"%s","method":"tools/call","params":{"arguments":"%s",%s}}' % (call.encode(), b"x" * size, names)


MODEL_TEXT, MODEL_DONE = b'data: {"model":"m","choices":[{"delta":{"content":"a"}}]}\n\n', b"data: [DONE]\n\n"
MODEL_USAGE = b'data: {"model":"m","choices":[],"usage":{"prompt_tokens":1,"completion_tokens":1}}\n\n'


def model_call(model, size):
    return b'{"model":"%s","messages":"%s","stream":true}' % (model.encode(), b"a " * (size // 2))


def list_call(call, kind):
    """Further fields, and the body. The server responds in that type of content."""
    return {
        "accept": "application/json, text/event-stream",
        "x-soak-list": kind,
    }, b'{"id":"%s","method":"tools/list"}' % call.encode()


def task_call(rng, task, size):
    """Further fields, and the body, of an A2A call in one of its bindings. Without a task, it starts one."""
    message = b'{"message":{"taskId":"%s","parts":[{"text":"%s"}]}}' % (task.encode(), b"x" * size)
    path, data = rng.choice(
        [
            ("/", b'{"method":"SendMessage","params":%s}' % message),
            ("/message:stream", message),
            *[("/", b'{"method":"GetTask","params":{"id":"%s"}}' % task.encode()), (f"/tasks/{task}:cancel", b"{}")]
            * bool(task),
        ]
    )
    return {":path": path, "a2a-version": "1.0", "x-soak-task": task or "new"}, data


def body(call, size, start=0):
    """Bytes start to start + size of the body that belongs to this call's id."""
    at = (zlib.crc32(call.encode()) % EVENTS * (len(TEXT) // EVENTS) + start) % len(TEXT)
    part = TEXT[at : at + size]
    return part if len(part) == size else part + body(call, size - len(part), start + len(part))


async def send_body(out, call, size):
    for start in range(0, size, 65536):
        await out.send(body(call, min(65536, size - start), start))


def log(text):
    print(f"{time.monotonic() - began:6.1f} s  {text}", flush=True)


def arrival(call):
    """Shows whether a call that failed was late at the server or on its way back."""
    at, server = arrivals.get(call, (0, None))
    return f"; {server} got it at {at - began:.1f} s" if server else ""


def fault(check, what, details=""):
    """The first fault of each sort is printed at once."""
    if outbox is not None:
        return outbox.append((check, what, details))
    text, cases = f"{what}: {details}".rstrip(": "), faults[check][re.sub(r"[\d.:]{4,}|\bn\d", "", what)]
    if not cases:
        log(f"FAULT: {text}")
    cases.append(f"at {time.monotonic() - began:.1f} s: {text}")


def spawn(coroutine, tasks):
    """Starts a task, which is in the set while it runs. An exception in it fails the run."""

    def on_done(task):
        tasks.discard(task)
        if not task.cancelled() and (error := task.exception()):
            fault("harness", f"{type(error).__name__} in the soak test", "".join(traceback.format_exception(error)))

    task = asyncio.create_task(coroutine)
    tasks.add(task)
    task.add_done_callback(on_done)
    return task


def deck(rng, cards):
    """Deals all cards in a random order, again and again. So even a short run has each of them."""
    cards = list(cards)
    while cards:
        rng.shuffle(cards)
        yield from cards
