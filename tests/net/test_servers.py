"""Servers that respond early, slowly, or with very large headers."""

import contextlib
import select
import socket

import pytest

from lib.addresses import new_address
from lib.http1 import request
from lib.wait import DEADLINE_S, wait_for

UPLOAD = b"POST / HTTP/1.1\r\nHost: web\r\nContent-Length: %d\r\n\r\n"


@pytest.fixture
def listener():
    with socket.create_server((new_address(), 5181)) as s:
        s.settimeout(DEADLINE_S)
        yield s


def offer(mesh, listener, protocol="http", **config):
    address = "%s:%d" % listener.getsockname()
    node = mesh.node(
        [{"name": "web", "protocol": protocol, "instances": [{"address": address, "health": {"enabled": False}}]}],
        **config,
    )
    mesh.wait_endpoints("web", {address: "healthy"})
    return node


def accept(listener):
    s = listener.accept()[0]
    s.settimeout(DEADLINE_S)
    return s


def test_an_upload_outlives_a_client_that_has_its_response(mesh, listener):
    node, size = offer(mesh, listener), 2 << 20
    with node.client() as c:
        c.send(UPLOAD % size)
        with accept(listener) as server:
            server.recv(4096)
            server.sendall(b"HTTP/1.1 202 OK\r\nContent-Length: 0\r\n\r\n")
            assert c.response_head().status == 202
            c.sock.setblocking(False)
            unsent = unread = size
            while unread:
                try:
                    while unsent:
                        unsent -= c.sock.send(bytes(unsent))
                    c.sock.close()
                except BlockingIOError:
                    pass
                node.request("GET", "/live")  # the server is slower than the node
                part = server.recv(16384)
                assert part, f"{unread} bytes are missing"
                unread -= len(part)


def h2_frame(kind, flags, stream, payload=b""):
    return len(payload).to_bytes(3, "big") + bytes((kind, flags)) + stream.to_bytes(4, "big") + payload


def h2_next(reader, kind):
    """Returns the flags, the stream and the payload of the next frame of that kind."""
    while True:
        header = reader.read(9)
        payload = reader.read(int.from_bytes(header[:3], "big"))
        assert header and header[3] != 3, "the stream was reset"
        if header[3] == kind:
            return header[4], int.from_bytes(header[5:], "big"), payload


@contextlib.contextmanager
def h2_accept(listener):
    with accept(listener) as server, server.makefile("rb") as reader:
        reader.read(24)
        server.sendall(h2_frame(4, 0, 0))
        yield server, reader


def test_an_upload_goes_on_after_the_last_response(mesh, listener):
    with offer(mesh, listener).client() as c:
        c.send(UPLOAD % 4)
        with accept(listener) as server:
            server.recv(4096)
            server.sendall(b"HTTP/1.1 202 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
            assert c.response_head().status == 202
            c.send(b"rest")
            assert server.recv(4) == b"rest" and server.recv(1) == b""


def test_an_upload_goes_on_after_a_response_in_http2(mesh, listener):
    node = offer(mesh, listener, "http2")
    with node.client() as c:
        c.send(UPLOAD % 4)
        with h2_accept(listener) as (server, reader):
            server.sendall(h2_frame(1, 5, h2_next(reader, 1)[1], b"\x88"))
            assert c.response().status == 200
            c.send(b"rest")
            flags, _, payload = h2_next(reader, 0)
            assert payload == b"rest" and (flags or h2_next(reader, 0)[0]) == 1
            node.wait_counter(0, "gossamer_requests_in_flight")


def test_an_unread_upload_stalls_no_other_in_http2(mesh, listener):
    """The server returns no window, so a shared connection could carry only 65,535 bytes of the two."""
    node = offer(mesh, listener, "http2", proxy={"workers": 1})
    with contextlib.ExitStack() as stack:
        readers = []
        clients = [stack.enter_context(node.client()) for _ in range(2)]
        for c in clients:
            c.send(UPLOAD % 60000)
            readers.append(stack.enter_context(h2_accept(listener))[1])
            h2_next(readers[-1], 1)
        for c, reader in zip(clients, readers):
            c.send(bytes(60000))
            received = 0
            while received < 60000:
                received += len(h2_next(reader, 0)[2])


def test_a_client_that_half_closes_late_gets_its_response(mesh, listener):
    node = offer(mesh, listener)
    with node.client() as c:
        c.send(request("GET", "/", "web"))
        with accept(listener) as server:
            server.recv(4096)
            assert not select.select([c.sock], [], [], 1.2)[0]  # longer than HALF_CLOSE_MS
            c.sock.shutdown(socket.SHUT_WR)
            assert c.sock.recv(1, socket.MSG_PEEK) == b"H"
            server.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
            assert c.response().status == 204


def test_a_client_may_finish_a_refused_upload(mesh, listener):
    with offer(mesh, listener).client() as c:
        c.send(UPLOAD % (8 << 20))
        with accept(listener) as server:
            server.recv(4096)
            server.sendall(b"HTTP/1.1 413 No\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
            c.sock.sendall(bytes(8 << 20))
            assert c.response_head().status == 413


def test_a_slow_client_gets_all_of_a_cut_response(mesh, listener):
    there, here = offer(mesh, listener), mesh.node()
    mesh.wait_endpoints("web", there.states("web"))
    with here.client() as c:
        c.send(request("GET", "/", "web"))
        with accept(listener) as server:
            server.recv(4096)
            server.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 9999999\r\n\r\n" + bytes(400000))
        got = 0
        with pytest.raises(ConnectionResetError):
            while part := c.sock.recv(4096):
                got += part.count(0)
                here.request("GET", "/live")  # the client is slower than the nodes
        assert got == 400000


def test_a_health_check_reads_the_body(mesh, listener):
    address, health = "%s:%d" % listener.getsockname(), {"http": "/", "interval": "5m", "timeout": "5m", "rise": 1}
    mesh.node([{"name": "web", "instances": [{"address": address, "health": health}]}], start=False).spawn()
    with accept(listener) as server:
        server.recv(4096)
        server.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n")
        for _ in range(3):
            mesh.wait_endpoints("web", {address: "healthy"})
            server.sendall(b"x")
        assert server.recv(1) == b""


@pytest.mark.parametrize(
    "size, interval, why", [(2 << 20, "5m", "larger than 1 MiB"), (1, "1s", "half of the interval")]
)
def test_a_health_check_logs_that_it_cuts_a_body(mesh, listener, size, interval, why):
    address, health = "%s:%d" % listener.getsockname(), {"http": "/", "interval": interval, "timeout": "5m"}
    node = mesh.node([{"name": "web", "instances": [{"address": address, "health": health}]}], start=False)
    node.spawn()
    with accept(listener) as server:
        server.recv(4096)
        with contextlib.suppress(ConnectionError):
            server.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 9999999\r\n\r\n" + bytes(size))
        assert why in wait_for("the line", lambda: node.logged("instance.check_cut", endpoint=address))[0]["reason"]


def test_a_huge_field_fails_only_its_stream(mesh, listener):
    frame = h2_frame

    def next_stream():
        while True:
            header = reader.read(9)
            reader.read(int.from_bytes(header[:3], "big"))
            if header[3] == 1:
                return int.from_bytes(header[5:], "big")

    huge = b"\x7f\x80\x80\x05" + b"v" * (127 + (5 << 14))
    with offer(mesh, listener, "http2").client() as c:
        c.send(request("POST", "/", "web"))
        with accept(listener) as server, server.makefile("rb") as reader:
            reader.read(24)
            server.sendall(frame(4, 0, 0))
            for field in b"\x40\1a" + huge, b"\0" + huge + huge, b"\x1f\x28" + huge:
                stream, block = next_stream(), field + b"\x40\4kept\3yes"  # the last field enters the table
                server.sendall(
                    frame(1, 1, stream, b"\x88")
                    + b"".join(frame(9, 0, stream, block[i : i + 16000]) for i in range(0, len(block), 16000))
                    + frame(9, 4, stream)
                )
                assert c.response().status == 502
                c.send(request("POST", "/", "web"))
            server.sendall(frame(1, 5, next_stream(), b"\x88\xbe"))
            assert c.response().get("kept") == "yes"
