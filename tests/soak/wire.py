"""Connections and messages for both ends of a call. Nothing here prevents a wrong frame.

Http1 and Stream have the same methods, so most behaviours are written once for all versions of HTTP.
"""

import asyncio
import collections
import contextlib
import socket
import struct

import hpack

DATA, HEADERS, PRIORITY, RST, SETTINGS, PUSH, PING, GOAWAY, WINDOW, CONTINUATION = range(10)
END_STREAM, ACK, END_HEADERS, PADDED, HAS_PRIORITY = 1, 1, 4, 8, 32
TABLE_SIZE, ENABLE_PUSH, MAX_STREAMS, INITIAL_WINDOW, MAX_FRAME, MAX_HEADER_LIST = range(1, 7)
REFUSED_STREAM, CANCEL, LAST_ID = 7, 8, 2**31 - 1
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
PIECE = 16384
LINE_MAX = 128 * 1024


class Broken(Exception):
    """The peer has reset the message, cut it, or sent a malformed one."""


class Unprocessed(Broken):
    """GOAWAY reports that the request was not processed. Clients send such a request again."""


class Abused(Broken):
    """The peer has exceeded a limit, at which common servers close the whole connection."""


ENDED = (Broken, OSError, EOFError, asyncio.LimitOverrunError)


class Link:
    """A TCP or TLS connection."""

    def __init__(self, reader, writer):
        self.reader, self.writer = reader, writer
        self.lost = writer.transport.is_closing

    @classmethod
    async def connect(cls, address):
        return cls(*await asyncio.open_connection(*address, limit=LINE_MAX))

    def write(self, data):
        if not self.lost():
            try:
                self.writer.write(data)
            except RuntimeError as e:
                raise Broken("half-closed") from e

    async def send(self, data):
        self.write(data)
        await asyncio.sleep(0)  # drain() yields only when the buffer is full
        await self.writer.drain()

    async def read(self):
        return await self.reader.read(65536)

    async def finish(self):
        """Half-close. asyncio can only close both directions of TLS."""
        self.writer.write_eof() if self.writer.can_write_eof() else self.close()

    def close(self):
        if not self.lost():
            self.writer.close()

    def reset(self):
        if not self.lost():
            with contextlib.suppress(OSError):
                self.writer.get_extra_info("socket").setsockopt(
                    socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
                )
        with contextlib.suppress(AttributeError):  # Python 3.11, if a close has just written its last bytes
            self.writer.transport.abort()


def lines(fields):
    return "".join(f"{k}: {v}\r\n" for k, v in fields.items() if k[0] != ":").encode("latin1") + b"\r\n"


def http1_head(fields):
    if ":status" in fields:
        return f"HTTP/1.1 {fields[':status']} S\r\n".encode() + lines(fields)
    first = f"{fields[':method']} {fields[':path']} HTTP/1.1\r\n"
    return first.encode("latin1") + lines({"host": fields[":authority"], **fields})


class Http1:
    """One request and its response. `start` has the bytes that were read to detect the protocol."""

    def __init__(self, link, start=b""):
        self.link, self.start, self.trailers = link, start, {}
        self.left, self.reads_chunks, self.sends_chunks, self.is_head = 0, False, False, False
        self.reset = link.reset

    async def line(self):
        start, self.start = self.start, b""
        return (start + await self.link.reader.readuntil(b"\r\n"))[:-2].decode("latin1")

    async def fields(self):
        fields = {}
        while line := await self.line():
            name, _, value = line.partition(":")
            fields[name.lower()] = value.strip()
        return fields

    async def head(self):
        first, fields = (await self.line()).split(" ", 2), await self.fields()
        if len(first) < 3 or not fields.get("content-length", "0").isdigit():
            raise Broken(f"malformed head: {first!r:.80}")
        self.reads_chunks = fields.get("transfer-encoding") == "chunked"
        self.left = int(fields.get("content-length", 0))
        if first[0] != "HTTP/1.1":
            return {":method": first[0], ":path": first[1], **fields}
        if self.is_head or first[1] in ("204", "304"):
            self.left, self.reads_chunks = 0, False
        elif not self.reads_chunks and "content-length" not in fields:
            self.left = None  # until the connection closes
        return {":status": first[1], **fields}

    async def read(self):
        """The next part of the body; empty at its end."""
        if self.left is None:
            return await self.link.read()
        if self.left == 0 and self.reads_chunks:
            try:
                self.left = int(await self.line(), 16)
            except ValueError as e:
                raise Broken("malformed chunk") from e
            if self.left == 0:
                self.reads_chunks, self.trailers = False, await self.fields()
        if self.left == 0:
            return b""
        if not (data := await self.link.reader.read(min(self.left, 65536))):
            raise Broken("the body was cut")
        self.left -= len(data)
        if self.left == 0 and self.reads_chunks and await self.line():
            raise Broken("malformed chunk")
        return data

    def send_head(self, fields, end=False):
        self.is_head = fields.get(":method") == "HEAD"
        self.sends_chunks = not end and "content-length" not in fields and fields.get(":status", "2")[0] != "1"
        if self.sends_chunks:
            fields = {**fields, "transfer-encoding": "chunked"}
        elif end and ":status" in fields:
            fields = {"content-length": 0, **fields}
        self.link.write(http1_head(fields))

    async def send(self, data):
        await self.link.send(b"%x\r\n%b\r\n" % (len(data), data) if self.sends_chunks else data)

    async def finish(self, trailers=None):
        if self.sends_chunks:
            await self.link.send(b"0\r\n" + lines(trailers or {}))


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">IBBI", len(payload), kind, flags, stream)[1:] + payload


def words(*numbers):
    return struct.pack(f">{len(numbers)}I", *numbers)


def settings(values):
    return frame(SETTINGS, 0, 0, b"".join(struct.pack(">HI", *pair) for pair in values.items()))


def literal(value):
    data = str(value).encode("latin1")
    return bytes(hpack.hpack.encode_integer(len(data), 7)) + data


def block(fields):
    """HPACK without the table, so that any block may be sent at any time."""
    if ":method" in fields:
        fields = {":scheme": "http", **fields}
    return b"".join(b"\0" + literal(k) + literal(v) for k, v in fields.items())


def head_frames(stream, data, end, size=PIECE):
    starts = range(0, len(data) or 1, size)
    return b"".join(
        frame(
            CONTINUATION if at else HEADERS,
            END_HEADERS * (at == starts[-1]) | (end and not at),
            stream,
            data[at : at + size],
        )
        for at in starts
    )


class Stream:
    """One request and its response in HTTP/2."""

    def __init__(self, session, number):
        self.session, self.link, self.id = session, session.link, number
        self.events, self.changed, self.trailers = collections.deque(), asyncio.Event(), {}
        self.credit, self.error = 0, session.error  # the window for sending is the initial one plus the credit
        session.streams[number] = self

    def put(self, event):
        """A head is a dict, data are bytes, and the end is None."""
        self.events.append(event)
        self.changed.set()

    def fail(self, error):
        self.error = self.error or error
        self.changed.set()

    async def until(self, condition):
        while not condition():
            if self.error:
                raise self.error
            self.changed.clear()
            await self.changed.wait()

    async def head(self):
        await self.until(lambda: self.events)
        if not isinstance(self.events[0], dict):
            raise Broken("no head")
        return self.events.popleft()

    async def read(self):
        while True:
            await self.until(lambda: self.events)
            if self.events[0] is None:
                return b""
            if isinstance(data := self.events.popleft(), bytes):
                if not self.error and None not in self.events:
                    self.frame(WINDOW, 0, words(len(data)))
                return data
            self.trailers = data

    def frame(self, kind, flags, payload=b""):
        self.link.write(frame(kind, flags, self.id, payload))

    def send_head(self, fields, end=False):
        if not self.error:
            self.link.write(head_frames(self.id, block(fields), end))

    def room(self):
        return 0 if self.error else min(self.session.initial_window + self.credit, self.session.window, PIECE)

    async def send(self, data):
        while data:
            await self.until(lambda: self.room() > 0)
            part, data = data[: self.room()], data[self.room() :]
            self.credit -= len(part)
            self.session.window -= len(part)
            await self.link.send(frame(DATA, 0, self.id, part))

    async def finish(self, trailers=None):
        if trailers:
            self.send_head(trailers, end=True)
        elif not self.error:
            self.frame(DATA, END_STREAM)

    def reset(self, code=CANCEL):
        self.frame(RST, 0, words(code))
        self.fail(Broken("reset by this side"))


class Session:
    """An HTTP/2 connection. A server passes on_request(stream). run() reads until the connection ends."""

    def __init__(self, link, announced, on_request=None):
        self.link, self.on_request, self.streams, self.last_id = link, on_request, {}, -1
        self.decoder = hpack.Decoder(max_header_list_size=2**24)
        self.decoder.max_allowed_table_size = 2**32
        self.window = self.initial_window = 65535
        self.going_away, self.deaf_s, self.resets, self.error = False, 0, 0, None
        self.head_bytes_max = self.resets_max = 2**24
        link.write((b"" if on_request else PREFACE) + settings(announced) + frame(WINDOW, 0, 0, words(2**24)))

    def open(self):
        self.last_id += 2
        return Stream(self, self.last_id)

    async def run(self):
        """Returns the error that has ended it."""
        why = None
        try:
            for turn in range(2**62):
                if self.deaf_s or turn % 1024 == 0:  # a turn of the loop may take 0.3 s
                    pause, self.deaf_s = self.deaf_s, 0
                    await asyncio.sleep(pause)
                self.on_frame(*await self.read_frame())
        except (*ENDED, hpack.HPACKError) as e:
            why = e
        finally:
            self.error = Broken(f"the connection has ended: {why!r:.80}")
            for stream in self.streams.values():
                stream.fail(self.error)
        return why

    async def read_frame(self):
        """A head is returned as one frame. A node sends neither padding nor priorities."""
        length, kind, flags, number = struct.unpack(">IBBI", b"\0" + await self.link.reader.readexactly(9))
        payload = await self.link.reader.readexactly(length)
        if kind in (HEADERS, CONTINUATION) and not flags & END_HEADERS:
            payload += (await self.read_frame())[3]
        return kind, flags, number, payload

    def on_frame(self, kind, flags, number, payload):
        stream = self.streams.get(number)
        self.resets += kind == RST
        if self.resets > self.resets_max:
            raise Abused("too many resets")
        if kind == HEADERS:
            stream = self.on_head(stream, number, self.decoder.decode(payload, raw=True))
        elif kind == DATA and payload:
            self.link.write(frame(WINDOW, 0, 0, words(len(payload))))
            if stream:
                stream.put(payload)
        elif kind == RST and stream:
            stream.fail(Broken(f"RST_STREAM with code {int.from_bytes(payload)}"))
        elif kind == WINDOW and stream:
            stream.credit += int.from_bytes(payload)
            stream.changed.set()
        elif number == 0 and not flags & ACK:
            self.on_control(kind, payload)
        if kind in (HEADERS, DATA) and flags & END_STREAM and stream:
            stream.put(None)

    def on_head(self, stream, number, fields):
        if (size := sum(len(k) + len(v) + 32 for k, v in fields)) > self.head_bytes_max:
            raise Abused(f"a head of {size} bytes, far above SETTINGS_MAX_HEADER_LIST_SIZE")
        if self.on_request and number > self.last_id:
            self.last_id, stream = number, Stream(self, number)
            self.on_request(stream)
        if stream:
            stream.put({k.decode("latin1"): v.decode("latin1") for k, v in fields})
        return stream

    def on_control(self, kind, payload):
        if kind == PING:
            self.link.write(frame(PING, ACK, 0, payload))
        elif kind == SETTINGS:
            self.initial_window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW, self.initial_window)
            self.link.write(frame(SETTINGS, ACK, 0))
        elif kind == WINDOW:
            self.window += int.from_bytes(payload)
        elif kind == GOAWAY:
            self.going_away, (last, code) = True, struct.unpack(">II", payload[:8])
            for stream in self.streams.values():
                if stream.id > last and code == 0 and not self.on_request:
                    stream.fail(Unprocessed())
        for stream in self.streams.values():
            stream.changed.set()
