"""What hostile clients, instances and providers do. Each function is one kind, and draws its variant.

It gets a Turn, in which `out` is the message (or the connection, for bytes) and `head` the head that
a well-behaved peer would send. Most kinds are the same for a request and for a response.
"""

import asyncio
import contextlib
import dataclasses
import gzip
import random

from ledger import body, list_call, model_call, send_body, task_call, tool_call
from wire import *  # noqa: F403

H2, BYTES = ("http2", "grpc"), ("websocket", "tcp")
HTTP = ("http1", *H2)
KINDS = {}  # (side, name): (function, protocols)


def kind(sides, *protocols):
    def register(function):
        KINDS.update({(side, function.__name__): (function, protocols) for side in sides.split()})
        return function

    return register


@dataclasses.dataclass
class Turn:
    rng: random.Random
    id: str
    out: object
    head: dict
    size: int  # of the body that the head promises
    trailers: dict = None

    def __post_init__(self):
        self.link, self.session = getattr(self.out, "link", self.out), getattr(self.out, "session", None)
        self.is_client = ":method" in self.head

    def pick(self, *choices):
        return self.rng.choice(choices)

    def seconds(self):
        """Mostly short. A few pauses outlast the timeouts of a node."""
        return 45 if self.rng.random() < 0.01 else self.pick(0.01, 0.1, 0.4, 1.2, 3)

    async def pause(self):
        await asyncio.sleep(self.seconds())

    def begin(self, more=None):
        if self.head:
            self.out.send_head({**self.head, **(more or {})})

    async def rest(self, trailers=None):
        await send_body(self.out, self.id, self.size)
        await (self.out.finish(trailers or self.trailers) if self.head else self.out.finish())

    async def whole(self, more=None, trailers=None):
        self.begin(more)
        await self.rest(trailers)

    async def part(self):
        """Stops before the head, after it, or within the body."""
        if stage := self.rng.randrange(3):
            self.begin(self.pick({}, {"content-length": self.size}))
            await send_body(self.out, self.id, (stage - 1) * self.size // 2)

    async def around(self, data):
        """Writes these bytes before the message, after its head, or after its end."""
        stage = self.rng.randrange(3)
        self.link.write(data * (stage == 0))
        self.begin()
        await self.link.send(data * (stage == 1))
        await asyncio.sleep(self.pick(0, 0.05, 0.3))
        await self.rest()
        await self.link.send(data * (stage == 2))

    def unchecked(self):
        """The body will differ from the one that the client expects."""
        self.head.pop("x-soak-checked", None)

    def raw_head(self):
        return head_frames(self.out.id, block(self.head), False) if self.session else http1_head(self.head)

    def large_fields(self):
        """A tilde has a long Huffman code, so a node sends it as it is."""
        size, count = self.pick(7000, 15000, 17000, 40000, 60000, 66000, 140000), self.pick(1, 1, 4, 90, 600)
        name = self.pick("x-large", "cookie", "x-request-id", "grpc-message", "location")
        return {f"{name}{i or ''}": "~" * (size // count) for i in range(count)}


# ---- all protocols ----


@kind("client server", *HTTP, *BYTES)
async def reset(t):
    await t.part()
    await asyncio.sleep(t.pick(0, 0, 0.02, 0.3))
    t.pick(t.link.reset, t.link.close)()


@kind("client server", *HTTP, *BYTES)
async def half_close(t):
    await t.pick(t.part, t.whole)()
    await t.link.finish()
    await t.pause()


@kind("client server", *HTTP, *BYTES)
async def stall(t):
    await t.part()
    await t.pause()
    t.out.reset()


@kind("client server", *HTTP, *BYTES)
async def never_read(t):
    """A client has asked for a large response. HTTP/2 withholds the window, or does not read the socket."""
    if t.session and t.pick(True, False):
        t.link.write(settings({INITIAL_WINDOW: 2**30}) + frame(WINDOW, 0, 0, words(2**29)))
        t.session.deaf_s = t.seconds()
    if t.is_client or not t.head:
        await t.whole()
    await t.pause()
    await t.pause()
    t.out.reset()


@kind("client", *HTTP, *BYTES)
async def crowd(t):
    """Many connections do the same: they read no download or echo, or never end a large head."""
    if t.head and t.pick(True, False, False):
        t.head["x-large"] = "~" * 60000
        if t.session:
            t.session.deaf_s = 60  # an acknowledgement would complete the frame
        await t.link.send(t.raw_head()[:-1])
    else:
        t.size = t.pick(0, 2 << 20)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(2):
                await t.whole({"x-soak-echo": 1} if t.size else {})
    await asyncio.sleep(3)
    t.link.reset()


@kind("client server", *HTTP, *BYTES)
async def trickle(t):
    if t.head and not t.session:
        t.head["content-length"] = t.size
        for at in range(0, len(data := t.raw_head()), 7):
            await t.link.send(data[at : at + 7])
            await asyncio.sleep(0.01)
    else:
        t.begin()
    for at in range(t.size):
        await t.out.send(body(t.id, 1, at))
        await asyncio.sleep(t.pick(0, 0.01, 0.1))
        if at == 40:
            return t.out.reset()
    await t.out.finish()


@kind("client server", *HTTP, *BYTES)
async def garbage(t):
    t.unchecked()
    data = bytearray(t.raw_head() if t.head else PREFACE)
    for _ in range(t.pick(1, 3, 30)):  # the ids of call and stream stay, or this would be another call's response
        data[t.pick(*range(5), *range(9, 20))] = t.rng.randrange(256)
    if t.pick(True, False):
        t.begin()
    await t.link.send(t.pick(bytes(data), t.rng.randbytes(t.pick(1, 9, 70000))))
    await t.pause()
    t.link.close()


# ---- all versions of HTTP ----


@kind("client server", *HTTP)
async def large_head(t):
    await t.whole(t.large_fields())


@kind("client server", *HTTP)
async def large_trailers(t):
    await t.whole(trailers={**(t.trailers or {}), **t.large_fields()})


@kind("client server", *HTTP)
async def wrong_length(t):
    """All in one write: in HTTP/1.1, nobody can distinguish later bytes from the next response."""
    t.unchecked()
    t.head["content-length"] = t.pick(0, 5, 101, 2**40, 2**64, -1, "100, 100", "1e2", "")
    data = body(t.id, 100)
    await t.link.send(t.raw_head() + (frame(DATA, END_STREAM, t.out.id, data) if t.session else data))
    await t.pause()
    t.out.reset()


@kind("client server", *HTTP)
async def odd_fields(t):
    t.unchecked()
    await t.whole(
        t.pick(
            {"Upper": "x"},
            {"a b": "x"},
            {"x": "a\0b"},
            {"x": "a\r\n b"},
            {"x": "\xff\x7f"},
            {":late": "x"},
            {"connection": "close"},
            {"connection": "content-length, host"},
            {"host": "other"},
            {"te": "gzip"},
            {"transfer-encoding": "chunked", "content-length": 5},
            {"content-encoding": "gzip"},
            {"grpc-timeout": t.pick("1n", "20m", "99999999H", "x")},
            {"grpc-status": t.pick(-1, 14, 99, "x")},
            {"mcp-session-id": "~" * t.pick(1, 40, 2000)},
            {"traceparent": "00-" + "f" * 40},
            {"gossamer-outcome": "not-processed"},
            {"x-forwarded-client-cert": "By=x"},
        ),
        trailers=t.pick({":status": "200"}, {"content-length": 1}, {"host": "x"}, None, None, None),
    )


@kind("client", *HTTP)
async def login(t):
    await t.whole({"authorization": t.pick("Negotiate x", "NTLM x", "ntlm  x")})


@kind("client", *HTTP)
async def odd_request(t):
    await t.whole(
        t.pick(
            {":method": t.pick("HEAD", "OPTIONS", "TRACE", "PRI", "get", "X" * 300)},
            {"expect": "100-continue"},
            {":path": t.pick("*", "", "//", "/%", "/a/%2e%2e/secret", "/" + "~" * t.pick(9000, 17000), "http://x/")},
            {":authority": t.pick("", "none.mesh", "[::1", "a:99999", "x" * 300)},
        )
    )


@kind("client", *HTTP)
async def upgrade(t):
    t.out.send_head(
        {
            **t.head,
            ":method": "GET",
            **t.pick(
                {"connection": "upgrade", "upgrade": t.pick("websocket", "x, y", "")},
                {":protocol": "websocket"},
                {"connection": "upgrade, http2-settings", "upgrade": "h2c", "http2-settings": "AAMAAABk"},
            ),
        },
        end=True,
    )
    await t.link.send(t.pick(b"", PREFACE, b"early bytes"))


@kind("client", *HTTP)
async def connect(t):
    to = t.head[":authority"].partition(":")[0] + t.pick(":80", ":80", ":0", "")
    request = {":method": "CONNECT", ":authority": to}
    if t.session:
        t.out.frame(HEADERS, END_HEADERS, b"".join(b"\0" + literal(k) + literal(v) for k, v in request.items()))
    else:
        t.link.write(http1_head({**request, ":path": to}) * t.pick(1, 2))
    await t.link.send(t.pick(b"", PREFACE, t.raw_head(), b"\x16\3\1\x40\0\1" + t.rng.randbytes(200)))


@kind("client server", *HTTP)
async def odd_json(t):
    """A node reads the model of a request, and the tokens and errors of a response."""
    t.unchecked()
    streams = not t.is_client and t.pick(True, False)
    t.begin(
        {
            "content-type": "text/event-stream"
            if streams
            else "application/" + t.pick("json", "json", "x-ndjson", "vnd.amazon.eventstream")
        }
    )
    for _ in range(t.pick(1, 20)):
        await t.out.send(
            b"data: " * streams
            + t.pick(
                b"[" * 5000,
                b'{"model":"' + b"\\u0065" * 900,
                b'{"model":"big","model":"x"}',
                b'{"error":{"code":500}}',
                b'{"usage":{"prompt_tokens":1e99,"completion_tokens":-1}}',
                b"\nevent: endpoint\ndata: /" + b"x" * 9000,
                b'{"error":{"code":-32001}}',
                b'{"result":{"id":"%s","status":{"state":"failed"}}}' % (b"t" * t.pick(1, 9000)),
            )
            + t.pick(b"", b"\n\n", b"\r")
        )
    await t.out.finish(t.trailers)


@kind("client", "http1", "http2")
async def unfinished_prompt(t):
    """A node holds a prompt until it is complete, and then changes it. The client may leave before or after that."""
    data = model_call(t.pick("m", "old"), t.pick(0, 70000, 1 << 20))
    t.head.pop("content-length", None)
    t.begin({":method": "POST", ":path": "/v1/chat/completions", "x-soak-model": 1})
    await t.out.send(data[: t.pick(len(data), len(data) - 1, 9)])
    if t.pick(True, False):
        await t.out.finish()
    await t.pause()


@kind("client", "http1", "http2")
async def large_list(t):
    """Asks for a list that the node has to hold, or that is too large for that. It may leave meanwhile."""
    fields, data = list_call(t.id, t.pick("application/json", "text/event-stream"))
    t.begin({**fields, "x-soak-size": t.pick(3 << 20, 5 << 20)})
    await t.out.send(data)
    await t.out.finish()
    await t.pause()
    t.pick(t.out.reset, lambda: None)()


@kind("client", "http1", "http2")
async def unknown_task(t):
    """The node holds the body, and then each response while it asks the instances. Those may be hostile."""
    fields, data = task_call(t.rng, t.pick("", t.id, t.id), t.pick(t.size, t.size, 3 << 20, 5 << 20))
    t.begin({**fields, **t.pick({}, {"content-length": len(data)})})
    await t.out.send(data[:-1])
    await asyncio.sleep(t.pick(0, 0, 0.1))
    await t.out.send(t.pick(data[-1:], data[-1:], b"["))
    await t.out.finish()
    await t.pause()
    t.pick(t.out.reset, lambda: None)()


@kind("client", "http1", "http2")
async def hidden_tool(t):
    """Calls a denied tool in a way that some server would accept."""
    plain, harmless = (tool_call(t.id, t.size, b'"name":"%s"' % name) for name in (b"delete_all", b"search"))
    data, more = t.pick(
        (plain, {"mcp-name": "search"}),
        (plain, {"expect": "100-continue"}),
        (b"[%s]" % plain, {}),
        (harmless + plain, {}),
        (gzip.compress(plain, 1), {"content-encoding": "gzip"}),
        (plain.decode().encode("utf-16"), {}),
        (tool_call(t.id, 2**22, b'"name":"delete_all"'), {}),
        (
            tool_call(
                t.id,
                t.size,
                t.pick(
                    b'"name":"search","name":"delete_all"',
                    b'"name":"search","Name":"delete_all"',
                    b'"name":"\\u0064elete_all"',
                ),
            ),
            {},
        ),
    )
    t.begin({"x-soak-denied": 1, "accept": "text/event-stream", **more, **t.pick({}, {"content-length": len(data)})})
    await t.out.send(data[:-20])
    await asyncio.sleep(t.pick(0, 0.1, 1.2))
    await t.out.send(data[-20:])
    await t.out.finish()


@kind("client", "http2")
async def endless_calls(t):
    """A node holds each of these bodies, and together they can exceed its memory limit."""

    async def send(stream):
        with contextlib.suppress(*ENDED):
            stream.send_head({**t.head, "x-soak-denied": 1})
            await stream.send(data)

    data = tool_call(t.id, 3 << 20, b'"name":"delete_all"')[:-1]
    await asyncio.gather(*(send(t.session.open()) for _ in range(t.pick(2, 2, 20))))
    await t.pause()
    t.link.reset()


@kind("server", *HTTP)
async def interim(t):
    for _ in range(t.pick(1, 3, 300, 5000)):
        t.out.send_head({":status": t.pick("100", "102", "103"), "link": "~" * t.pick(1, 1, 1, 1, 9000, 60000)})
        await t.link.send(b"")
    await t.whole()


@kind("server", *HTTP)
async def early_response(t):
    """The request has not been read."""
    await t.whole({":status": t.pick("200", "413")})
    t.pick(t.out.reset, t.link.close, lambda: t.session and t.out.reset(0))()


@kind("server", *HTTP)
async def odd_status(t):
    t.unchecked()
    status = t.pick("101", "204", "304", "307", "401", "421", "429", "500", "503", "099", "999", "2000")
    t.out.send_head(
        {
            **t.head,
            ":status": status,
            "retry-after": t.pick(0, 1, "x"),
            "location": "//",
            "www-authenticate": "Negotiate",
            "upgrade": "x",
        }
        if t.pick(True, False)
        else {**t.head, ":status": status},
        end=True,
    )


# ---- HTTP/1.1 ----


@kind("client", "http1")
async def pipeline(t):
    await t.link.send(http1_head({**t.head, ":method": "GET"}) * t.pick(2, 20, 500))
    await t.pause()


@kind("server", "http1")
async def second_response(t):
    forged = http1_head({**t.head, "x-soak-id": "nobody", "content-length": 0})
    t.unchecked()
    await t.link.send(http1_head({**t.head, "content-length": 0}) + forged)


@kind("client server", "http1")
async def odd_chunks(t):
    t.unchecked()
    t.begin()
    await t.link.send(
        t.pick(
            b"1\r\nx\r\n" * 20000,
            b"1;" + b"e" * 9000 + b"\r\nx\r\n",
            b"f" * 17 + b"\r\n",
            b"1\nx\n",
            b"-1\r\n",
            b"1\r\nxx\r\n",
        )
        + b"0\r\n\r\n"
    )


# ---- HTTP/2 ----


@kind("client server", *H2)
async def max_streams(t):
    await t.around(settings({MAX_STREAMS: t.pick(0, 1, 1, 2, 3)}))
    await t.pause()
    t.link.write(settings({MAX_STREAMS: t.pick(1, 100, 2**32 - 1)}))


@kind("client server", *H2)
async def other_settings(t):
    await t.around(
        settings(
            t.pick(
                {TABLE_SIZE: t.pick(0, 1, 2**20, 2**32 - 1)},
                {MAX_HEADER_LIST: t.pick(0, 100, 1000, 2**32 - 1)},
                {MAX_FRAME: t.pick(16384, 2**24 - 1, 1)},
                {ENABLE_PUSH: t.pick(0, 1, 2)},
                {8: 1, 9: 1},
                dict.fromkeys(range(100, t.pick(110, 200)), 1),
            )
        )
    )


@kind("client server", *H2)
async def windows(t):
    t.link.write(settings({INITIAL_WINDOW: t.pick(0, 1, 100, LAST_ID, 2**31)}))
    await t.around(
        t.pick(
            b"",
            frame(WINDOW, 0, t.out.id, words(1)) * 300,
            frame(WINDOW, 0, t.pick(0, t.out.id), words(t.pick(0, LAST_ID))),
        )
    )
    await t.pause()
    t.link.write(settings({INITIAL_WINDOW: 65535}))


@kind("client server", *H2)
async def ignore_window(t):
    t.unchecked()
    t.begin()
    for _ in range(t.pick(5, 100)):
        await t.link.send(frame(DATA, 0, t.out.id, body(t.id, PIECE)))
    await t.out.finish(t.trailers)


@kind("client server", *H2)
async def goaway(t):
    lasts = [t.pick(0, max(t.out.id - 2, 0), t.out.id, t.out.id + 1, LAST_ID) for _ in range(t.pick(1, 2))]
    await t.around(
        b"".join(
            frame(GOAWAY, 0, 0, words(last, t.pick(0, 0, 2, 11, 999)) + t.pick(b"", b"~" * 9000)) for last in lasts
        )
    )
    await t.pause()
    t.link.close()


@kind("client server", *H2)
async def reset_stream(t):
    await t.pick(t.part, t.whole)()
    t.out.reset(t.pick(0, 1, 2, CANCEL, 11, 13, 999))


@kind("server", *H2)
async def refused_stream(t):
    if t.pick(True, False, False):
        await t.part()
    t.out.reset(REFUSED_STREAM)


@kind("client server", *H2)
async def flood(t):
    await t.around(
        t.pick(
            frame(PING, 0, 0, bytes(8)),
            frame(PING, ACK, 0, bytes(8)),
            settings({}),
            frame(SETTINGS, ACK, 0),
            frame(DATA, 0, t.out.id),
            frame(99, 0, 0, b"x"),
            frame(PRIORITY, 0, t.out.id + 2, words(t.out.id) + b"\1"),
        )
        * t.pick(1, 100, 3000)
    )


@kind("client server", *H2)
async def continuation(t):
    data = head_frames(t.out.id, block(t.head), False, t.pick(1, 40, 100))
    if t.pick(True, False):
        t.link.write(data)
        return await t.rest()
    t.unchecked()
    t.out.frame(HEADERS, 0, block(t.head))
    await t.link.send(frame(CONTINUATION, 0, t.out.id, t.pick(b"", block({"x": "~" * 9000}))) * t.pick(0, 7, 100))
    await t.pause()
    t.link.close()


@kind("client server", *H2)
async def padding(t):
    t.unchecked()
    t.out.frame(
        HEADERS,
        END_HEADERS | PADDED | HAS_PRIORITY,
        b"\xff" + words(t.pick(0, 0, t.out.id)) + b"\1" + block(t.head) + bytes(255),
    )
    await t.link.send(frame(DATA, PADDED, t.out.id, t.pick(b"\xffx" + bytes(255), b"\0", b"\x09x")) * t.pick(1, 200))
    await t.out.finish(t.trailers)


@kind("client server", *H2)
async def table_bomb(t):
    """One field enters the HPACK table, and each further byte repeats it."""
    bomb = b"\x40" + literal("x-bomb") + literal("~" * 3900) + b"\xbe" * t.pick(3, 14, 90, 9000)
    t.link.write(head_frames(t.out.id, block(t.head) + bomb, False))
    await t.rest()


@kind("client server", *H2)
async def wrong_frame(t):
    t.unchecked()
    number = t.pick(0, t.out.id, t.out.id, t.out.id + 1, LAST_ID)
    await t.around(
        t.pick(
            frame(PUSH, END_HEADERS, t.out.id, words(2) + block({":method": "GET", ":path": "/", ":authority": "x"})),
            frame(
                t.pick(DATA, HEADERS, RST, PING, WINDOW, CONTINUATION),
                t.rng.randrange(256),
                number,
                t.rng.randbytes(t.pick(0, 4, 8, PIECE + 1)),
            ),
            head_frames(number, block(t.head), True),
        )
    )


@kind("client", *H2)
async def many_streams(t):
    """Beyond the limit. They are reset at once or later, or their large responses are not read."""
    head, resets = {**t.head, "x-soak-size": t.pick(0, 300000)}, t.pick(True, False)
    t.session.deaf_s = t.pick(0, 2)
    for _ in range(t.pick(1, 3)):
        streams = [t.session.open() for _ in range(t.pick(20, 20, 300))]
        for stream in streams:
            stream.send_head(head, end=True)
            if resets:
                stream.reset()
        await t.link.send(b"")
        await t.pause()
        for stream in streams:
            stream.reset()
    t.link.reset()


@kind("client", "http2")
async def unread_heads(t):
    """A node's own error response repeats the request's id. Resets then make room for more streams."""
    t.session.deaf_s, head = 60, block({**t.head, ":authority": "none.mesh", "x-request-id": "~" * 60000})
    for _ in range(t.pick(1, 1, 6)):
        streams = [t.session.open() for _ in range(200)]
        for stream in streams:
            await t.link.send(head_frames(stream.id, head, True))
        await asyncio.sleep(0.3)
        for stream in streams:
            stream.reset()


# ---- the start of a connection ----


@kind("client", "mesh")
@kind("server", "tls", "preface")
async def handshake(t):
    """At a node's inbound port, or in place of a server's TLS handshake or first SETTINGS."""
    await t.link.send(
        t.pick(
            b"",
            b"\x16\3\3\x40\0\2" + t.rng.randbytes(99),
            b"\x15\3\3\0\2\2\x28",
            PREFACE + settings({}),
            b"HTTP/1.1 200 S\r\n\r\n",
            settings({MAX_STREAMS: 0}),
            frame(GOAWAY, 0, 0, words(0, 0)),
            settings({}) + frame(GOAWAY, 0, 0, words(0, 0)),
            t.rng.randbytes(20000),
        )
    )
    await t.pause()
    t.pick(t.link.reset, t.link.close)()
