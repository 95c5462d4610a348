"""HTTP/1 from both ends of the proxy: a strict reader, and a client that controls every byte.

The reader accepts less than RFC 9112 allows. What a proxy has no reason to write is an error here:
bare line feeds, folded lines, chunk extensions, two lengths, a body where none may be.
"""

import re
import socket
import struct

from .wait import DEADLINE_S

FIELD = re.compile(rb"([!#$%&'*+.^_`|~0-9A-Za-z-]+):[ \t]*(.*?)[ \t]*\Z", re.S)
REQUEST = re.compile(rb"([!-~]+) ([!-~]+) HTTP/1\.([01])\Z")
STATUS = re.compile(rb"HTTP/1\.([01]) ([1-9]\d\d) [\t -~]*\Z")


class Invalid(Exception):
    """The proxy wrote bytes that are not a valid message."""


class Cut(Exception):
    """The connection ended in the middle of a message, or before one."""


class Message:
    method = target = status = framing = None

    def __init__(self):
        self.minor = 1  # of the version, HTTP/1.x
        self.fields, self.trailers, self.interim, self.body = [], [], [], b""

    def all(self, name):
        return [v for k, v in self.fields if k.lower() == name.lower()]

    def get(self, name):
        values = self.all(name)
        if len(values) > 1:
            raise Invalid(f"{name} appears {len(values)} times")
        return values[0] if values else None

    @property
    def keeps(self):
        """Does the connection stay open after this message?"""
        option = (self.get("Connection") or "").lower()
        return self.framing != "close" and "close" not in option and (self.minor == 1 or "keep-alive" in option)

    def __repr__(self):
        first = self.status or f"{self.method} {self.target}"
        return f"<{first} {self.fields} {bytes(self.body[:200])!r}>"


class Stream:
    """A connection that messages are read from."""

    def __init__(self, sock):
        sock.settimeout(DEADLINE_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock, self.buffer = sock, b""

    def more(self):
        try:
            data = self.sock.recv(262144)
        except ConnectionResetError as e:
            raise Cut("reset") from e
        self.buffer += data
        return data

    def take(self, length):
        parts, missing = [], length
        while missing:
            if not self.buffer and not self.more():
                raise Cut(f"{missing} bytes are missing")
            parts.append(self.buffer[:missing])
            self.buffer = self.buffer[len(parts[-1]) :]
            missing -= len(parts[-1])
        return b"".join(parts)

    def line(self):
        while b"\n" not in self.buffer:
            if not self.more():
                raise Cut(f"the connection ended, left over: {self.buffer[:200]!r}")
        line, _, self.buffer = self.buffer.partition(b"\n")
        if not line.endswith(b"\r") or b"\r" in line[:-1] or b"\0" in line:
            raise Invalid(f"line {line[:200]!r}")
        return line[:-1]

    def fields(self):
        out = []
        while line := self.line():
            field = FIELD.match(line)
            if not field:
                raise Invalid(f"field {line[:200]!r}")
            out.append((field[1].decode(), field[2].decode("latin-1")))
        return out

    # ---- messages ----
    def request_head(self):
        """The head of the next request; None if the connection ends before one."""
        if not self.buffer and not self.more():
            return None
        line, m = self.line(), Message()
        first = REQUEST.match(line)
        if not first:
            raise Invalid(f"request line {line[:200]!r}")
        m.method, m.target, m.minor = first[1].decode(), first[2].decode(), int(first[3])
        m.fields = self.fields()
        self._frame(m, False)
        return m

    def response_head(self, method="GET"):
        """The head of the next final response; 1xx responses before it are in its .interim."""
        interim = []
        while True:
            line, m = self.line(), Message()
            first = STATUS.match(line)
            if not first:
                raise Invalid(f"status line {line[:200]!r}")
            m.minor, m.status, m.fields = int(first[1]), int(first[2]), self.fields()
            self._frame(m, method == "HEAD" or m.status < 200 or m.status in (204, 304))
            if m.status >= 200:
                m.interim = interim
                return m
            interim.append(m)

    def _frame(self, m, empty):
        coding, length = m.get("Transfer-Encoding"), m.get("Content-Length")
        if coding and (length or coding.lower() != "chunked" or m.minor == 0):
            raise Invalid(f"framing {coding} {length} in HTTP/1.{m.minor}")
        if length and not length.isdigit() or m.status in (204, *range(100, 200)) and (coding or length):
            raise Invalid(f"framing {coding} {length} of a {m.status}")
        m.framing = (
            "none" if empty else "chunked" if coding else "length" if length else "close" if m.status else "none"
        )

    def body(self, m):
        """Read the rest of a message. What a cut body has is in m.body."""
        if m.framing == "length":
            m.body = self.take(int(m.get("Content-Length")))
        elif m.framing == "close":
            while self.more():
                pass
            m.body, self.buffer = self.buffer, b""
        elif m.framing == "chunked":
            chunks = []
            try:
                while size := self._chunk_size():
                    chunks.append(self.take(size))
                    if self.line():
                        raise Invalid("bytes after a chunk")
            finally:
                m.body += b"".join(chunks)
            m.trailers = self.fields()
        return m

    def _chunk_size(self):
        line = self.line()
        if not re.fullmatch(rb"[0-9A-Fa-f]{1,16}", line):
            raise Invalid(f"chunk size {line[:200]!r}")
        return int(line, 16)


def head(first, fields):
    lines = "".join(f"{k}: {v}\r\n" for k, v in fields)
    return f"{first}\r\n{lines}\r\n".encode("latin-1")


def chunked(body, trailers=()):
    data = b"%x\r\n%b\r\n" % (len(body), body) if body else b""
    return data + head("0", trailers)


def request(method="GET", target="/", host="tools", fields=(), body=None, version="1.1"):
    fields = [("Host", host), *fields] if host else list(fields)
    if body is not None:
        fields.append(("Content-Length", len(body)))
    return head(f"{method} {target} HTTP/{version}", fields) + (body or b"")


class Client(Stream):
    """One connection to a proxy."""

    def __init__(self, address):
        super().__init__(socket.create_connection(address, DEADLINE_S))

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        self.sock.close()

    def send(self, data):
        self.sock.sendall(data)
        return self

    def response(self, method="GET"):
        return self.body(self.response_head(method))

    def ask(self, method="GET", *args, **kw):
        return self.send(request(method, *args, **kw)).response(method)

    def until_closed(self):
        """Bytes that arrive before the proxy closes the connection."""
        try:
            while self.more():
                pass
        except Cut:
            pass
        return self.buffer

    def reset(self):
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.sock.close()


class StallingClient(Client):
    """A client that lets a large response fill its buffer, and reads it later.

    When the machine is short of TCP memory, Linux shrinks a full buffer. The window then stays below
    loopback's segments of 64 KiB, and the sender moves one window every 200 ms. Small segments fit."""

    def __init__(self, address):
        sock = socket.socket()
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        Stream.__init__(self, sock)
        sock.connect(address)
