"""A TCP server behind a node, and a client."""

import contextlib
import socket
import struct
import threading

from .addresses import new_address
from .wait import DEADLINE_S


class Echo:
    """Sends back what it gets, and "bye" after a FIN. "reset" makes it reset the connection.

    greeting: is sent before all else; with first=False, only when the client has sent something."""

    def __init__(self, greeting=b"", first=True, address=None):
        self.greeting, self.first = greeting, first
        self.listener = socket.create_server(address or (new_address(), 5181))
        self.address = "%s:%d" % self.listener.getsockname()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):  # after stop()
            while True:
                threading.Thread(target=self._serve, args=(self.listener.accept()[0],), daemon=True).start()

    def stop(self):
        self.listener.shutdown(socket.SHUT_RDWR)

    def _serve(self, s):
        with s, contextlib.suppress(OSError):
            if not self.first:
                s.recv(1, socket.MSG_PEEK)
            s.sendall(self.greeting)
            while data := s.recv(1 << 20):
                if data == b"reset":
                    s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    return
                s.sendall(data)
            s.sendall(b"bye")


class Full(Echo):
    """Like a database at its limit, it sends an error and closes the connection."""

    def _serve(self, s):
        with s, contextlib.suppress(OSError):
            s.sendall(b"full")


def connect(host, port):
    return socket.create_connection((host, port), DEADLINE_S)


def read_all(s):
    return b"".join(iter(lambda: s.recv(1 << 20), b""))
