"""An application behind a node. It runs in threads of the test and notes every request.

/            its name                 /echo        the request as JSON
/bytes/N     N bytes                  /chunked/N   the same in chunks, with a trailer
/status/N    that status              /interim     a 103 first
/hold        waits for release()      /half        waits in the middle of the body
/cut         half of a body           /reset       no response, a reset
/switch      an echo, after a 101
/reset-once/ID  a reset for the first request with this ID, whichever application gets it
/raw         what .raw holds          /healthz     200 or 503 by .healthy
"""

import json
import socket
import struct
import threading

from . import http1
from .addresses import new_address
from .wait import DEADLINE_S, wait_for

PROXY_ONLY = {"http2-settings", "keep-alive", "proxy-connection", "proxy-authorization"}


def pattern(length):
    return (b"0123456789abcde\n" * (length // 16 + 1))[:length]


class App:
    resets = set()  # IDs of /reset-once that were reset
    tls = None  # an ssl.SSLContext

    def __init__(self, name):
        self.name, self.host, self.port = name, new_address(), 5180
        self.requests, self.problems, self.abandoned = [], [], []
        self.healthy, self.status, self.raw, self.health_checks = True, 200, b"", 0
        self.gate = threading.Event()
        self.connections = set()
        self.start()

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    def start(self):
        self.listener = socket.create_server((self.host, self.port), backlog=1024)
        threading.Thread(target=self._accept, args=(self.listener,), daemon=True).start()

    def stop(self):
        """Refuse connections from now on, and end those that are open."""
        self.gate.set()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        for s in list(self.connections):
            try:
                s.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass  # its thread was quicker
        wait_for(f"connections of {self.name} to end", lambda: not self.connections)

    def release(self):
        self.gate.set()

    def targets(self):
        return [r.target for r in list(self.requests)]

    # ---- threads ----
    def _accept(self, listener):
        while True:
            try:
                s = listener.accept()[0]
            except OSError:
                return
            self.connections.add(s)
            threading.Thread(target=self._serve, args=(s,), daemon=True).start()

    def _serve(self, s):
        try:
            stream = http1.Stream(self.tls.wrap_socket(s.dup(), server_side=True) if self.tls else s)
            while m := stream.request_head():
                if m.target == "/healthz":
                    self.health_checks += 1
                else:
                    self.requests.append(m)
                    self._judge(m)
                if not self._respond(stream, m) or not m.keeps:
                    break
        except http1.Invalid as e:
            self.problems.append(repr(e))
        except (OSError, http1.Cut):
            pass
        finally:
            self.connections.discard(s)
            s.close()

    def _judge(self, m):
        """Note what no proxy may pass on."""
        bad = [k for k, _ in m.fields if k.lower() in PROXY_ONLY or k.lower().startswith("gossamer-")]
        if bad or m.minor != 1 or len(m.all("Host")) != 1 or not m.target.startswith("/"):
            self.problems.append(f"{bad} {m!r}")

    def _respond(self, stream, m):
        """Answer one request. False ends the connection."""
        name, _, argument = m.target.partition("?")[0][1:].partition("/")
        special = getattr(self, "_do_" + name.replace("-", "_"), None)
        if special:
            return special(stream, m, argument) is not False
        stream.body(m)
        return self._send(stream, m, self.status, self.name.encode())

    def _send(self, stream, m, status, body, fields=()):
        empty = status in (204, 304)
        fields = [*fields] + ([] if empty else [("Content-Length", len(body))])
        body = b"" if empty or m.method == "HEAD" else body
        stream.sock.sendall(http1.head(f"HTTP/1.1 {status} S", fields) + body)
        return True

    def _do_healthz(self, stream, m, argument):
        self._send(stream, m, 200 if self.healthy else 503, b"")

    def _do_echo(self, stream, m, argument):
        if m.get("Expect"):
            stream.sock.sendall(http1.head("HTTP/1.1 100 Continue", []))
        stream.body(m)
        seen = {k: getattr(m, k) for k in ("method", "target", "fields", "framing", "trailers")}
        seen["body"] = m.body.decode("latin-1")
        self._send(stream, m, 200, json.dumps(seen).encode(), [("Connection", "X-Private"), ("X-Private", "1")])

    def _do_bytes(self, stream, m, argument):
        self._send(stream, stream.body(m), 200, pattern(int(argument)))

    def _do_chunked(self, stream, m, argument):
        stream.body(m)
        stream.sock.sendall(
            http1.head("HTTP/1.1 200 S", [("Transfer-Encoding", "chunked")])
            + http1.chunked(pattern(int(argument)), [("X-Trailer", "1")])
        )

    def _do_status(self, stream, m, argument):
        self._send(stream, stream.body(m), int(argument), b"status")

    def _do_interim(self, stream, m, argument):
        stream.sock.sendall(http1.head("HTTP/1.1 103 Early Hints", [("Link", "</a>")]))
        self._send(stream, m, 200, b"final")

    def _do_hold(self, stream, m, argument):
        stream.body(m)
        self.gate.wait(DEADLINE_S)
        self._send(stream, m, 200, self.name.encode())

    def _do_half(self, stream, m, argument):
        stream.sock.sendall(http1.head("HTTP/1.1 200 S", [("Content-Length", 10)]) + b"01234")
        self.gate.wait(DEADLINE_S)
        stream.sock.sendall(b"56789")

    def _do_cut(self, stream, m, argument):
        stream.sock.sendall(http1.head("HTTP/1.1 200 S", [("Content-Length", 10)]) + b"01234")
        return False

    def _do_reset(self, stream, m, argument):
        stream.body(m)
        stream.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        return False

    def _do_reset_once(self, stream, m, argument):
        if argument not in App.resets:
            App.resets.add(argument)
            return self._do_reset(stream, m, argument)
        self._send(stream, stream.body(m), 200, self.name.encode())

    def _do_raw(self, stream, m, argument):
        """Keeps the connection after a response with a matching Content-Length, unless that response
        announces the close. If it closed unannounced, the next POST could arrive first, and fail."""
        stream.body(m)
        stream.sock.sendall(raw := self.raw)
        head, _, body = raw.partition(b"\r\n\r\n")
        lines = head.split(b"\r\n")
        return b"Content-Length: %d" % len(body) in lines and b"Connection: close" not in lines

    def _do_switch(self, stream, m, argument):
        """Another protocol: sends back what it gets."""
        stream.sock.sendall(http1.head("HTTP/1.1 101 S", [("Connection", "Upgrade"), ("Upgrade", m.get("Upgrade"))]))
        while stream.buffer or stream.more():
            stream.sock.sendall(stream.buffer)
            stream.buffer = b""
        return False

    def _do_silent(self, stream, m, argument):
        """No response. When the other side leaves, the target is in .abandoned."""
        try:
            stream.body(m)
            while stream.more():
                pass
        except (OSError, http1.Cut):
            pass
        self.abandoned.append(m.target)
        return False
