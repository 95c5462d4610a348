"""Three sorts of clients, each in a loop:

checked   behaves well, and calls well-behaved servers. Every call must succeed.
witness   behaves well, and calls hostile servers. A call may fail, but must not get wrong bytes.
hostile   calls both.
"""

import asyncio
import contextlib
import itertools
import json
import random
import struct
import zlib

from behaviours import BYTES, H2, HTTP, KINDS, Turn
from ledger import (
    AGENT,
    MODEL_DONE,
    MODEL_TEXT,
    SERVED,
    TOOLS,
    body,
    deck,
    fault,
    list_call,
    model_call,
    offered,
    send_body,
    spawn,
    task_call,
    tool_call,
)
from wire import *  # noqa: F403

CALL_S = 90  # only ends a checked call that hangs; a stream gets it for each message
CROWDS = (10, 10, 10, 30, 150)  # connections
# The services that take each protocol. Their names begin with good- or bad-.
SERVICES = {
    "http1": ("http", "http2", "auto", "llm", "own-llm"),
    "http2": ("http2", "http", "auto", "llm", "llm1", "own-llm"),
    "grpc": ("grpc", "auto", "llm", "own-llm"),
    "websocket": ("http", "auto", "own-llm"),
    "tcp": ("tcp", "auto"),
}
CHECKED = [(f"good-{s}", p) for p, services in SERVICES.items() for s in services] + [("failover", "http1")]
CHECKED += [(service, protocol) for service in (TOOLS, AGENT, SERVED) for protocol in ("http1", "http2")]
WITNESSED = [(f"bad-{s}", p) for p, services in SERVICES.items() for s in services] + [("bad-tls", "http1")]
numbers = itertools.count(1)


class Wrong(Exception):
    """A response has bytes that do not belong to its request."""


def demand(condition, what, error=Wrong):
    if not condition:
        raise error(what)


class Caller:
    """One connection to a node, for one service."""

    def __init__(self, sort, rng, node, service, protocol):
        self.sort, self.rng, self.node, self.service, self.protocol = sort, rng, node, service, protocol
        self.link, self.session, self.tasks, self.reusable = None, None, set(), True
        self.timeouts = {}
        # A node cannot distinguish a checked upload from a flood of the same caller to the same server, and may shed
        # either. So hostile clients call well-behaved servers under another name, which a forwarded port cannot give.
        self.has_own_name = sort == "hostile" and not service.startswith("bad")
        self.entry = rng.choice(
            ("forward",) * (not self.has_own_name) + ("connect",) + ("proxy", "proxy") * (protocol != "tcp")
        )

    def __str__(self):
        return f"{self.protocol} to {self.service} through the {self.entry} entry of {self.node.name}"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for task in self.tasks:
            task.cancel()
        if self.link:
            self.link.reset() if self.sort == "hostile" else self.link.close()

    async def connect(self):
        proxy = self.node.hostile_outbound if self.has_own_name else self.node.outbound
        self.link = await Link.connect(self.node.forwards[self.service] if self.entry == "forward" else proxy)
        if self.entry == "connect":
            to, message = f"{self.service}:80", Http1(self.link)
            message.send_head({":method": "CONNECT", ":path": to, ":authority": to}, end=True)
            await self.expect(message, "200")
        if self.protocol in H2:
            self.session = Session(self.link, {INITIAL_WINDOW: self.rng.choice((65535, 2**20))})
            spawn(self.session.run(), self.tasks)

    async def expect(self, message, status):
        while (head := await message.head()).get(":status") in ("100", "102", "103"):
            pass
        self.reusable &= head.get("connection") != "close"
        message.response = head
        demand(
            head.get(":status") == status and head.get("grpc-status", "0") == "0",
            f"status {head.get(':status')} {head.get('proxy-status', head.get('grpc-message', '')):.150}",
            Broken,
        )
        return head

    def new_id(self):
        return f"{self.sort}-{next(numbers)}"

    def size(self):
        return self.rng.choice((0, 1, 100, 100, 3000, 3000, 20000, 70000, 300000))

    def message(self):
        return self.session.open() if self.session else Http1(self.link)

    def request(self, call, size, method="POST"):
        path = "/v1/chat/completions" if "llm" in self.service else self.rng.choice(("/", "/a?b=c", "/mcp"))
        if "llm" in self.service and method == "GET" and self.sort != "checked" and self.rng.random() < 0.3:
            path = "/v1/models"
        return {
            ":method": method,
            ":path": path,
            ":authority": self.service,
            "x-soak-id": call,
            "x-request-id": call,
            "x-soak-size": size,
            "te": "trailers",
            "baggage": f"user.id={self.rng.randrange(200)}",
            "content-type": "application/grpc" if self.protocol == "grpc" else "application/json",
        }

    async def open_bytes(self, call, size):
        """Both protocols carry the same bytes. On a model's path, a node reads them as frames, and must pass them unchanged."""
        if self.protocol == "websocket":
            message = Http1(self.link)
            message.send_head(
                {
                    **self.request(call, size, "GET"),
                    "connection": "upgrade",
                    "upgrade": "websocket",
                    ":path": self.rng.choice(("/", "/v1/responses")),
                    "sec-websocket-version": 13,
                    "sec-websocket-key": "c29hayBzb2FrIHNvYWsgcw==",
                },
                end=True,
            )
            await self.expect(message, "101")
        self.link.write(f"\0{call} {size}\n".encode())

    def count(self, server):
        if self.sort == "checked":
            demand(server.startswith("good"), f"the response comes from {server}")
            where = "provider" if "@" not in server else "local" if server.endswith(self.node.name) else "remote"
            offered["checked", where, self.protocol] += 1
            offered["checked", self.service, self.protocol] += 1

    async def call(self, call):
        if self.protocol in BYTES:
            return await self.call_bytes(call)
        if self.service == TOOLS:
            return await (self.call_tool if self.rng.random() < 0.8 else self.list_tools)(call)
        if self.service == AGENT:
            return await self.follow_task(call)
        if self.sort == "checked" and "llm" in self.service and self.protocol != "grpc" and self.rng.random() < 0.3:
            return await self.call_model(call)
        if self.sort == "checked" and self.session and (self.protocol == "grpc" or self.rng.random() < 0.2):
            return await self.call_stream(call)
        if self.sort == "witness" and self.session:  # calls begin while others misbehave or end
            await asyncio.sleep(self.rng.random() * 0.5)
        message, size, sent = self.message(), self.size(), self.rng.choice((0, self.size()))
        if self.sort == "witness" and self.rng.random() < 0.05:
            sent = 3 << 20  # for a server that does not read
        head = self.request(call, size, self.rng.choice(("POST", "PUT")) if sent else "GET")
        if self.protocol != "grpc" and self.rng.random() < 0.5:
            head.update({"content-length": sent, "x-soak-length": 1})
        message.send_head(head, end=not sent)
        upload = spawn(self.upload(message, call, sent), self.tasks)
        try:
            response = await self.receive(message, call, size)
        finally:
            self.reusable &= upload.done() or bool(self.session)
            upload.cancel()
        if self.sort == "checked":
            demand(response.get("x-soak-crc") == str(zlib.crc32(body(call, sent))), "the server got another body")
            demand("x-soak-length" in head or message.trailers.get("x-soak-end") == call, "the trailers are missing")
            demand(response["x-soak-key"] == "1" or "@" in response["x-soak-from"], "the provider got no key")
            self.count(response["x-soak-from"])

    async def call_tool(self, call):
        """A denied call gets a JSON-RPC error, and its connection stays usable."""
        message, size, denied = self.message(), self.size(), self.rng.random() < 0.5
        sent = tool_call(call, self.size(), b'"name":"delete_all"' if denied else b'"name":"search"')
        message.send_head(
            {
                **self.request(call, size),
                "accept": "application/json, text/event-stream",
                **self.rng.choice(({}, {"content-length": len(sent)})),
                **({"x-soak-denied": 1} if denied else {}),
            }
        )
        await message.send(sent)
        await message.finish()
        if not denied:
            response = await self.receive(message, call, size)
            demand(response.get("x-soak-crc") == str(zlib.crc32(sent)), "the server got another body")
            return self.count(response["x-soak-from"])
        head, got = await self.expect(message, "200"), b""
        while data := await message.read():
            got += data
        demand("proxy-status" in head, "a denied tool has responded")
        demand(json.loads(got)["id"] == call and json.loads(got)["error"]["code"] == 403, "the refusal is wrong")
        offered["checked", "denied_tool", self.protocol] += 1

    async def call_model(self, call):
        """The node asks for the usage, and hides that event. Some models reject the question."""
        message, got, sent = self.message(), b"", model_call(self.rng.choice(("m", f"old-{call}")), self.size())
        message.send_head(
            {**self.request(call, 0), "x-soak-model": 1, **self.rng.choice(({}, {"content-length": len(sent)}))}
        )
        await message.send(sent)
        await message.finish()
        head = await self.expect(message, "200")
        while data := await message.read():
            got += data
        demand(got == MODEL_TEXT + MODEL_DONE, f"the stream is wrong: {got[:200]}")
        offered["checked", "usage_asked", self.protocol] += head["x-soak-asked"] == "1"
        self.count(head["x-soak-from"])

    async def follow_task(self, call):
        """A follow-up reaches the instance that has the task, whatever has changed in between."""
        task = ""
        for turn in call, f"{call}-{self.rng.randrange(10)}":
            if task and (not self.reusable or self.session and self.session.going_away):
                return
            message, got, (fields, sent) = self.message(), b"", task_call(self.rng, task, self.size())
            message.send_head({**self.request(turn, 0), **fields})
            await message.send(sent)
            await message.finish()
            head = await self.expect(message, "200")
            while data := await message.read():
                got += data
            reply = json.loads(got.removeprefix(b"data: "))
            task = reply.get("result", reply).get("id", "")
            demand(task.endswith(call), f"the task is lost: {got[:80]}", Broken)
        self.count(head["x-soak-from"])

    async def list_tools(self, call):
        message, size, got = self.message(), min(self.size(), 1 << 20), b""
        fields, sent = list_call(call, self.rng.choice(("application/json", "text/event-stream")))
        message.send_head({**self.request(call, size), **fields})
        await message.send(sent)
        await message.finish()
        await self.expect(message, "200")
        while data := await message.read():
            got += data
        demand(
            json.loads(got.removeprefix(b"data: "))
            == {"id": call, "result": {"tools": [{"name": "search", "title": "x" * size}]}},
            "the list is wrong",
        )
        offered["checked", "tool_list", self.protocol] += 1

    async def upload(self, message, call, size):
        with contextlib.suppress(*ENDED):
            if size:
                await send_body(message, call, size)
                await message.finish()

    async def receive(self, message, call, size):
        try:
            head = await self.expect(message, "200")
        finally:
            named = getattr(message, "response", {}).get("x-soak-id", call)
            demand(named == call, "the response belongs to another request")
        got, checked = 0, "x-soak-checked" in head or self.sort == "checked"
        while data := await message.read():
            demand(not checked or data == body(call, len(data), got), "the body has wrong bytes")
            got += len(data)
        demand(message.trailers.get("x-soak-end", call) == call, "the trailers belong to another request")
        if self.protocol == "grpc":
            demand(message.trailers.get("grpc-status") == "0", "the gRPC call has failed", Broken)
        demand(not checked or got == size, "a response that was cut looks complete")
        return head

    async def call_stream(self, call):
        """Each gRPC message must return before the next one is sent."""
        stream, head, start = self.message(), None, 0
        stream.send_head({**self.request(call, 0), "x-soak-echo": 1})
        for _ in range(self.rng.choice((1, 1, 3, 10))):
            size, got = self.rng.choice((0, 50, 50, 3000, 40000)), b""
            await stream.send(sent := struct.pack(">BI", 0, size) + body(call, size, start))
            head, start = head or await self.expect(stream, "200"), start + size
            while len(got) < len(sent):
                demand(
                    data := await stream.read(), f"the stream ends early: {stream.trailers.get('grpc-message')}", Broken
                )
                got += data
            demand(got == sent and head.get("x-soak-id") == call, "the stream has wrong bytes")
            self.progress(call)
            await asyncio.sleep(self.rng.choice((0, 0, 0.02, 0.3)))
        await stream.finish()
        demand(not await stream.read(), "the stream has too many bytes")
        demand(
            stream.trailers.get("x-soak-end") == call and stream.trailers.get("grpc-status", "0") == "0",
            f"the stream has wrong trailers: {stream.trailers.get('grpc-message')}",
            Broken,
        )
        self.count(head["x-soak-from"])

    async def call_bytes(self, call):
        size, self.reusable = self.size(), False
        await self.open_bytes(call, size)
        named, _, server = (await self.link.reader.readuntil(b"\n")).decode("latin1").strip().partition(" ")
        demand(named == call, "the bytes belong to another connection")
        if self.sort == "witness":
            spawn(self.upload(self.link, call, self.rng.choice((100, 3 << 20))), self.tasks)
            while await self.link.read():
                pass
            return
        demand(await self.link.reader.readexactly(size) == body(call, size), "the connection has wrong bytes")
        for start in range(self.rng.choice((1, 3, 10))):
            await self.link.send(sent := body(call, self.rng.choice((1, 100, 40000)), start))
            demand(await self.link.reader.readexactly(len(sent)) == sent, "the connection has wrong bytes")
            self.progress(call)
            await asyncio.sleep(self.rng.choice((0, 0.02, 0.3)))
        await self.link.finish()
        demand(await self.link.reader.read() == b"end", "the bytes after a half-close are wrong")
        self.count(server)

    def progress(self, call):
        self.timeouts[call].reschedule(asyncio.get_running_loop().time() + CALL_S)

    async def judged(self, step, call):
        try:
            async with asyncio.timeout(CALL_S if self.sort == "checked" else 4) as self.timeouts[call]:
                return await step
        except Unprocessed:
            pass
        except Wrong as e:
            fault("checked calls" if self.sort == "checked" else "delivery", str(e), f"{call}, {self}")
        except ENDED as e:  # includes the timeout
            if self.sort == "checked":
                fault("checked calls", f"{type(e).__name__}: {e}", f"{call}, {self}")
        self.reusable = False


async def behave(sort, rng, nodes, cards, stop):
    """A few rounds on each connection. HTTP/2 has several calls in each round."""
    while not stop.is_set():
        with Caller(sort, rng, rng.choice(nodes), *next(cards)) as c:
            await c.judged(c.connect(), "the connection")
            for _ in range(rng.choice((1, 2, 6))):
                if not c.reusable or stop.is_set() or c.session and c.session.going_away:
                    break
                calls = [
                    c.new_id()
                    for _ in range(rng.choice((1, 3, 6) if sort == "checked" else (3, 12)) if c.session else 1)
                ]
                await asyncio.gather(*(c.judged(c.call(call), call) for call in calls))
                offered["witness", "calls", c.protocol] += len(calls) * (sort == "witness")
                await asyncio.sleep(rng.choice((0, 0.01, 0.1)))
        await asyncio.sleep(0.02)


def start(sort, seed, count, nodes, stop, tasks):
    """Starts that many checked clients or witnesses."""
    targets = CHECKED if sort == "checked" else WITNESSED
    targets = targets + 2 * [t for t in targets if t[1] not in H2]  # these make fewer calls
    cards = deck(random.Random(f"{seed} {sort}"), targets)
    for i in range(count):
        spawn(behave(sort, random.Random(f"{seed} {sort} {i}"), nodes, cards, stop), tasks)


async def misbehave(rng, nodes, cards):
    async def connection(c, name):
        with c, contextlib.suppress(*ENDED):
            async with asyncio.timeout(50):
                await misbehave_once(c, name)

    for name, protocol in cards:
        service = rng.choice(("good-", "good-", "bad-")) + rng.choice(SERVICES.get(protocol, ("tcp",)))
        service = TOOLS if name in ("hidden_tool", "large_list", "endless_calls") else service
        service = rng.choice((AGENT, service, service)) if name == "unknown_task" else service
        node, seed = rng.choice(nodes), rng.random()
        await asyncio.gather(
            *(
                connection(Caller("hostile", random.Random(seed), node, service, protocol), name)
                for _ in range(rng.choice(CROWDS) if name == "crowd" else 1)
            )
        )
        await asyncio.sleep(rng.random() * 0.3)


async def accompany(c):
    """Ordinary requests on the same connection. They meet the state that it has left in the worker's pool."""
    for pause in 0, 0.01, 0.1:
        await asyncio.sleep(pause)
        with contextlib.suppress(*ENDED):
            c.message().send_head(c.request(c.new_id(), 100, "GET"), end=True)


async def misbehave_once(c, name):
    call, size = c.new_id(), 8 << 20 if name in ("never_read", "crowd") else c.size()
    if c.protocol == "mesh":
        c.link = await Link.connect(c.node.inbound)
    else:
        await c.connect()
    if c.protocol in BYTES and (name != "garbage" or c.rng.random() < 0.5):
        await c.open_bytes(call, size)
    out, head = (c.message(), c.request(call, size)) if c.protocol in HTTP else (c.link, {})
    offered["client", name, c.protocol] += 1
    if c.session and name not in ("crowd", "unread_heads") and c.rng.random() < 0.7:
        spawn(accompany(c), c.tasks)
    await KINDS["client", name][0](Turn(c.rng, call, out, head, c.size()))
    async with asyncio.timeout(c.rng.choice((0.05, 1, 1))):
        while await (out if c.session else c.link).read():
            pass
