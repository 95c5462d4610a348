"""Instances and providers. Each one serves all protocols, and detects them by the first bytes.

A request has an id and names the size of its response. The response repeats the id, and its body
follows from the id. With x-soak-echo, the body is that of the request instead.
"""

import asyncio
import collections
import contextlib
import json
import random
import time
import zlib

from behaviours import BYTES, HTTP, KINDS, Turn
from ledger import MODEL_DONE, MODEL_TEXT, MODEL_USAGE, TOOLS, arrivals, deck, fault, offered, send_body, spawn
from wire import *  # noqa: F403

HEADER_LIST_BYTES = 16384
RETIRING_STREAM = 3001  # servers limit the requests of a connection, and end it gracefully


async def send_list(t, kind):
    """The response to tools/list, in that type of content."""
    data = b'{"id":"%s","result":{"tools":[{"name":"delete_all"},{"name":"search","title":"%s"}]}}' % (
        t.id.encode(),
        b"x" * t.size,
    )
    t.begin({"content-type": kind})
    await t.out.send(data if kind == "application/json" else b"data: %s\r\n\r\n" % data)
    await t.out.finish()


async def send_task(t, request, owner):
    """The id of a task begins with its owner, and ends with the call that has started it."""
    task = request["x-soak-task"] if request["x-soak-task"] != "new" else f"{owner}.{t.id}"
    is_own, is_rpc, streams = task.startswith(owner), request[":path"] == "/", request[":path"].endswith("stream")
    state = "INPUT_REQUIRED" if task.endswith(t.id) else t.id[-1] in "05" and "FAILED" or "COMPLETED"
    reply = {"id": task, "contextId": task, "status": {"state": "TASK_STATE_" + state}}
    reply = {"error": {"code": -32001 if is_rpc else 404}} if not is_own else {"result": reply} if is_rpc else reply
    t.begin(
        {
            ":status": "200" if is_own or is_rpc or streams else "404",
            "content-type": "text/event-stream" if streams else "application/json",
        }
    )
    await t.out.send((b"data: %s\n\n" if streams else b"%s") % json.dumps(reply).encode())
    await t.out.finish()


async def send_completion(t):
    sent = b""
    while data := await t.out.read():
        sent += data
    is_asked = b'"include_usage":true' in sent
    if is_asked and sent.startswith(b'{"model":"old'):
        t.begin({":status": "400", "content-type": "application/json"})
        await t.out.send(b'{"error":{"message":"Unrecognized request argument supplied: stream_options"}}')
        return await t.out.finish()
    t.begin({"x-soak-asked": int(is_asked)})
    for piece in MODEL_TEXT + MODEL_USAGE[:30] * is_asked, MODEL_USAGE[30:] * is_asked + MODEL_DONE:
        await t.out.send(piece)
    await t.out.finish()


class Server:
    """A well-behaved one. With a key it is a provider, and with a status it refuses every request."""

    limits = 2 * HEADER_LIST_BYTES, 1000  # the bytes of a head, as in Go; resets, as in nghttp2

    def __init__(self, name, host, tls=None, key=None, status=None):
        self.name, self.host, self.tls, self.key, self.status = name, host, tls, key, status
        self.address, self.tasks = f"{host}:8000", set()

    async def start(self):
        self.listener = await asyncio.start_server(
            lambda *ends: spawn(self.serve(Link(*ends)), self.tasks) and None,
            self.host,
            8000,
            ssl=self.tls,
            limit=LINE_MAX,
            backlog=4096,
            ssl_handshake_timeout=self.tls and 300,
        )

    def disconnect(self):
        for task in self.tasks:
            task.cancel()

    async def serve(self, link):
        try:
            start = await link.reader.readexactly(1)  # a health check sends nothing
            if start == b"P":
                start += await link.reader.readexactly(1)
            if start == b"PR":
                await link.reader.readexactly(len(PREFACE) - 2)
                await self.serve_http2(link)
            elif start.isalpha():
                while await self.serve_http1(Http1(link, start)):
                    start = b""
            else:
                await self.serve_bytes(link, "tls" if start == b"\x16" else "tcp")
        except ENDED:
            pass
        except asyncio.CancelledError:
            link.reset()
        finally:
            link.close()

    async def serve_http1(self, message):
        """Returns whether the connection can carry another request."""
        request = await message.head()
        if request.get("upgrade") == "websocket":
            message.send_head({":status": "101", "connection": "upgrade", "upgrade": "websocket"})
            return await self.serve_bytes(message.link, "websocket")
        await self.respond(message, request, "http1")
        return not message.left and not message.reads_chunks and not message.link.lost()

    async def serve_http2(self, link):
        callers = set()

        async def serve_stream(stream):
            if stream.id == RETIRING_STREAM:
                link.write(frame(GOAWAY, 0, 0, words(LAST_ID, 0)))
            with contextlib.suppress(*ENDED):
                request = await stream.head()
                callers.add(request.get("x-soak-id", "").partition("-")[0])
                if {"checked", "hostile"} <= callers:
                    offered["checked", "shared_connection", "http2"] += 1
                await self.respond(stream, request, "grpc" if "grpc" in request.get("content-type", "") else "http2")
            del session.streams[stream.id]

        session = Session(
            link,
            {MAX_STREAMS: 100, MAX_HEADER_LIST: HEADER_LIST_BYTES},
            lambda stream: spawn(serve_stream(stream), self.tasks),
        )
        session.head_bytes_max, session.resets_max = self.limits
        if isinstance(why := await session.run(), Abused):
            link.write(frame(GOAWAY, 0, 0, words(session.last_id, 1)))
            fault("checked calls", f"a well-behaved server had to close a connection after {why}", self.name)

    def turn(self, out, request, protocol, rng=None):
        call, size = request.get("x-soak-id", ""), request.get("x-soak-size", "")
        if request.get("x-api-key", self.key) != self.key:
            fault("delivery", "a provider's key has reached another server", f"{call} at {self.name}")
        head = {
            ":status": "200",
            "x-soak-id": call,
            "x-soak-from": self.name,
            "x-soak-checked": 1,
            "content-type": "application/grpc" if protocol == "grpc" else "text/event-stream",
        }
        size = int(size) if size.isdigit() and request[":method"] != "HEAD" else 0
        return Turn(
            rng, call, out, head, size, {"x-soak-end": call, **({"grpc-status": 0} if protocol == "grpc" else {})}
        )

    async def respond(self, out, request, protocol):
        t, crc = self.turn(out, request, protocol), 0
        if t.id.startswith("checked") and self.name.startswith("good"):
            arrivals[t.id] = time.monotonic(), self.name
        if "x-soak-denied" in request and self.name.startswith(TOOLS):
            fault("tool rules", "a call of a denied tool has reached its server", f"{t.id} at {self.name}")
        if "x-soak-echo" in request:
            t.begin()
            while data := await out.read():
                await out.send(data)
            return await out.finish(t.trailers)
        if "x-soak-model" in request and not self.status:
            return await send_completion(t)
        while data := await out.read():
            crc = zlib.crc32(data, crc)
        if self.status or request[":method"] == "HEAD":
            return out.send_head({":status": self.status or "200"}, end=True)
        if "x-soak-list" in request:
            return await send_list(t, request["x-soak-list"])
        if "x-soak-task" in request:
            return await send_task(t, request, self.host)
        if "x-soak-length" in request:
            t.head["content-length"], t.trailers = t.size, None
        await asyncio.sleep(zlib.crc32(t.id.encode()) % 4 * 0.01)  # so that requests overlap
        await t.whole({"x-soak-crc": crc, "x-soak-key": int("x-api-key" in request)})

    async def greet(self, link):
        """The client's first line has an id and a size. The server's line adds its name."""
        call, _, size = (await link.reader.readuntil(b"\n")).decode("latin1").strip("\0\n").partition(" ")
        link.write(f"{call} {self.name}\n".encode("latin1"))
        return call, int(size) if size.isascii() and size.isdigit() and len(size) < 9 else 0

    async def serve_bytes(self, link, protocol):
        """Sends the body, echoes until the client has half-closed, and ends with a last word."""
        await send_body(link, *await self.greet(link))
        while data := await link.read():
            await link.send(data)
        await link.send(b"end")


class Hostile(Server):
    """It responds well to about half of the requests, so that its connections carry several at once."""

    limits = 2**24, 2**24

    def __init__(self, dealer, *args, **more):
        super().__init__(*args, **more)
        self.dealer, self.party = dealer, "provider" if self.key else "instance"

    async def serve_http2(self, link):
        if self.dealer.rng.random() < 0.1 and await self.act(Turn(self.dealer.rng, "", link, {}, 0), "preface"):
            return
        await super().serve_http2(link)

    async def act(self, t, protocol, request=None):
        """Returns whether it has misbehaved."""
        if not (name := self.dealer.deal(self.party, protocol)):
            return False
        offered[self.party, name, protocol] += 1
        while request and name not in ("never_read", "early_response", "refused_stream") and await request.read():
            pass
        await KINDS["server", name][0](t)
        return True

    async def respond(self, out, request, protocol):
        t = self.turn(out, request, protocol, self.dealer.rng)
        if t.pick(True, False) or request[":method"] == "HEAD" or not await self.act(t, protocol, out):
            await super().respond(out, request, protocol)

    async def serve_bytes(self, link, protocol):
        call, size = ("", 0) if protocol == "tls" else await self.greet(link)
        await self.act(Turn(self.dealer.rng, call, link, {}, size), protocol)


class Dealer:
    """Chooses the kinds for all hostile servers."""

    PROTOCOLS = {"instance": (*HTTP, *BYTES, "preface", "tls"), "provider": (*HTTP, "preface")}

    def __init__(self, seed, names):
        self.rng, cards = random.Random(f"{seed} servers"), collections.defaultdict(list)
        self.planned = [
            (party, name, protocol)
            for party, protocols in self.PROTOCOLS.items()
            for name in names
            for protocol in KINDS["server", name][1]
            if protocol in protocols
        ]
        for party, name, protocol in self.planned:
            cards[party, protocol].append(name)
        self.decks = {key: deck(self.rng, names) for key, names in cards.items()}

    def deal(self, party, protocol):
        return next(self.decks.get((party, protocol), iter(())), None)
