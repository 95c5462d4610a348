"""The scenarios of parity.py. Each gets its server and the address to call, and returns what the client learned.

A URL names the report about another proxy from which the scenario is derived.
"""

import collections
import contextlib
import fcntl
import itertools
import signal
import socket
import struct
import subprocess
import termios
import time

import grpc
from lib.wait import wait_for
from parity_grpc import KEEP_ALIVE
from parity_servers import (
    GO,
    GRPCIO,
    PATIENCE_S,
    GrpcGo,
    Grpcio,
    GrpcSocket,
    Http,
    HttpSocket,
    Mariadb,
    Nghttpd,
    Postgres,
    Redis,
    SharedGrpcio,
    Socket,
)

Scenario = collections.namedtuple("Scenario", "name kind expected run")
SCENARIOS = []


def scenario(kind, expected, name=None):
    """expected: the result without the mesh."""
    return lambda run: SCENARIOS.append(Scenario(name or run.__name__, kind, str(expected), run))


def output(*command):
    return subprocess.run(
        list(map(str, command)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE_S
    ).stdout.strip()


# ---- TCP ----


def rest(s, pause_s=0):
    count = 0
    try:
        while data := s.recv(1 << 16):
            count += len(data)
            time.sleep(pause_s)
    except (ConnectionError, TimeoutError) as e:
        return f"{count} bytes, {'broken' if e.errno else 'hangs'}"
    return f"{count} bytes, closed"


def reset(s):
    s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    s.close()


def endings(who, order):
    def ends(server, to):
        return (server.connect(to), server.accept())[::order]

    @scenario(Socket, "0 bytes, closed; 4 bytes, closed", f"tcp_{who}_half_closes")
    def _(server, to):  # https://github.com/istio/istio/issues/43297
        a, b = ends(server, to)
        a.shutdown(socket.SHUT_WR)
        first = rest(b)
        b.sendall(b"late")
        b.close()
        return f"{first}; {rest(a)}"

    @scenario(Socket, {"30000 bytes, broken"}, f"tcp_{who}_resets")
    def _(server, to):
        results = set()
        for _ in range(50):
            a, b = ends(server, to)
            b.sendall(b"?")
            a.recv(1)
            a.sendall(bytes(30000))
            reset(a)
            results.add(rest(b))
        return results

    def resets_slow_reader(server, to, pause_s=0):
        a, b = ends(server, to)
        a.settimeout(2)
        sent = 0
        with contextlib.suppress(TimeoutError):
            while True:
                sent += a.send(bytes(1 << 16))
        acknowledged = sent - struct.unpack("i", fcntl.ioctl(a, termios.TIOCOUTQ, bytes(4)))[0]
        reset(a)
        time.sleep(pause_s)
        return "complete" if int(rest(b, 0.1).split()[0]) >= acknowledged else "incomplete"

    scenario(Socket, "complete", f"tcp_{who}_resets_slow_reader")(resets_slow_reader)
    if who == "client":
        scenario(Socket, "complete", "tcp_reader_pauses_after_reset")(lambda *args: resets_slow_reader(*args, 45))


endings("client", 1)
endings("server", -1)


@scenario(Socket, "complete")
def tcp_client_resets_at_once(server, to):
    for _ in range(50):
        client = server.connect(to)
        client.sendall(b"note")
        reset(client)
    server.listener.settimeout(5)
    with contextlib.suppress(TimeoutError):
        if all(rest(server.accept()) == "4 bytes, broken" for _ in range(50)):
            return "complete"
    return "incomplete"


@scenario(Socket, "refused")
def tcp_refuses(server, to):
    server.listener.close()
    try:
        return rest(server.connect(to))
    except ConnectionError as e:
        return "refused" if isinstance(e, ConnectionRefusedError) else "0 bytes, broken"


@scenario(Socket, "0 bytes, broken")
def tcp_vanishes(server, to):
    client, _ = server.connect(to), server.accept()
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 5000)
    server.vanish()
    client.sendall(b"query")
    return rest(client)


@scenario(Socket, "0 bytes, broken")
def tcp_user_timeout(server, to):
    client, _ = server.connect(to), server.accept()
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000)
    client.settimeout(10)
    server.vanish()
    client.sendall(b"query")
    return rest(client)


@scenario(Socket, "same")
def tcp_client_address(server, to):
    return "same" if server.connect(to).getsockname() == server.accept().getpeername() else "other"


# ---- HTTP ----


def curl(to, *args, path="/"):
    return "curl", "-sg", "--path-as-is", "-w", " %{http_code} %{exitcode}", *args, "http://%s:%d" % to + path


def verdict(text, wanted):
    status, code = text.split()[-2:]
    if code != "0":
        return f"curl error {code}"
    return status if int(status) >= 400 else "intact" if wanted in text else "changed"


def request(name, wanted, *args, path="/", kind=Http, expected="intact"):
    """The server must get the text `wanted`."""
    scenario(kind, expected, name)(lambda server, to: verdict(output(*curl(to, *args, path=path)), wanted))


def response(name, wanted, text, *args, expected="intact"):
    """The server sends `text` and closes. The client must get `wanted`."""

    @scenario(HttpSocket, expected, name)
    def _(server, to):
        client = server.spawn(*curl(to, "-i", "-d", "", *args), stdout=subprocess.PIPE, text=True)
        with server.accept() as s:
            s.recv(1 << 16)
            s.sendall(text.replace("\n", "\r\n").encode())
        return verdict(client.communicate(timeout=PATIENCE_S)[0], wanted)


COOKIES = [f"c{i}=1" for i in range(180)]
OFFER = "-H", "Connection: Upgrade", "-H", "Upgrade: TLS/1.2"
OK, CHUNKED = "HTTP/1.1 200 OK\n", "Transfer-Encoding: chunked\n"
request("http_180_cookies", "; ".join(COOKIES), "-H", "Cookie: " + "; ".join(COOKIES))
request("http2_180_cookies", "200", "--http2-prior-knowledge", *[f"-Hcookie: {c}" for c in COOKIES], kind=Nghttpd)
request("http_offers_tls", "GET /", *OFFER)
request("http_offers_tls_to_http2", "200", *OFFER, kind=Nghttpd, expected="curl error 1")
request("http_offers_h2c", "text", "--http2", "-d", "text")
request("http_1_0", "GET /", "--http1.0")
request("http_host", "mine.example", "-H", "Host: mine.example")
scenario(Http, False, "http_added_fields")(lambda server, to: "x-request-id" in output(*curl(to)))
request("http_removed_fields", "Keep-Alive", "-H", "Keep-Alive: timeout=5")
request("http_dots_in_path", "/a/../b//c%2F", path="/a/../b//c%2F")
request("http_url_of_20_kb", "x" * 20000, path="/" + "x" * 20000)
# https://github.com/istio/istio/issues/41881
request("http_url_of_9_kb", "x" * 9000, path="/" + "x" * 9000)
# https://github.com/istio/istio/issues/36511
request("http_utf8_in_query", "/?name=ña", "--request-target", "/?name=ña")
# https://github.com/linkerd/linkerd2/issues/3964
request("http_request_field_case", "SOAPAction", "-H", "SOAPAction: x")
# https://github.com/linkerd/linkerd2/issues/10090
request("http_connection_field", "GET /", "-H", "Connection: keep-alive", "-H", "Keep-Alive: timeout=5")
# https://github.com/envoyproxy/envoy/pull/20603
request("http_expect", "text", "-H", "Expect: 100-Continue", "--expect100-timeout", 999, "-d", "text")
# https://github.com/istio/istio/issues/27423
request("http_multipart", "x" * 100000, "-F", "file=" + "x" * 100000)
# https://github.com/linkerd/linkerd2/issues/2878
response("http_response_field_case", "X-MiXed", OK + "X-MiXed: 1\nContent-Length: 0\n\n")
# https://github.com/linkerd/linkerd2/issues/4714
response("http_trailers", "sum: 7", OK + CHUNKED + "Trailer: sum\n\n1\na\n0\nsum: 7\n\n")
# https://github.com/istio/istio/issues/24753
response("http_chunked_twice", "text", OK + CHUNKED * 2 + "\n4\ntext\n0\n\n")
# https://github.com/istio/istio/issues/28433
response("http_chunked_204", "204", "HTTP/1.1 204 No Content\n" + CHUNKED + "\n")
# https://github.com/istio/istio/issues/52530
response("http_server_timing", "intid;desc=0a", OK + "Server-Timing: intid;desc=0a\nContent-Length: 0\n\n")
response("http_reason_phrase", "200 Fine", "HTTP/1.1 200 Fine\nContent-Length: 0\n\n")
response("http_body_until_close", "text", "HTTP/1.0 200 OK\n\ntext")
response("http_cut_response", "", OK + "Content-Length: 9\n\ntext", expected="curl error 18")
response("http_no_response", "", "", expected="curl error 52")


@scenario(HttpSocket, "curl error 7")
def http_refuses(server, to):
    server.listener.close()
    return verdict(output(*curl(to)), "")


@scenario(HttpSocket, b"HTTP")
def http_late_half_close(server, to):
    client = server.connect(to)
    client.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    s = server.accept()
    s.recv(1 << 16)
    time.sleep(1.5)
    client.shutdown(socket.SHUT_WR)
    time.sleep(0.5)
    try:
        s.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
        return client.recv(4) or "lost"
    except ConnectionError:
        return "lost"


@scenario(HttpSocket, b"rest")
def http_upload_after_last_response(server, to):
    client = server.connect(to)
    client.sendall(b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\n")
    s = server.accept()
    s.recv(1 << 16)
    s.sendall(b"HTTP/1.1 202 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
    client.recv(1 << 16)
    client.sendall(b"rest")
    return s.recv(4) or "lost"


@scenario(HttpSocket, "0 bytes, closed; 0 bytes, closed")
def http_websocket_closes(server, to):  # https://github.com/istio/istio/issues/50176
    fields = b"\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
    client = server.connect(to)
    client.sendall(b"GET / HTTP/1.1\r\nHost: a" + fields)
    with server.accept() as s:
        s.recv(1 << 16)
        s.sendall(b"HTTP/1.1 101 Switching Protocols" + fields)
        client.recv(1 << 16)
        client.shutdown(socket.SHUT_WR)
        first = rest(s)
    return f"{first}; {rest(client)}"


# ---- gRPC ----


def method(server, to, name, options=()):
    channel = server.stack.enter_context(
        grpc.insecure_channel(
            "%s:%d" % to, [("grpc.use_local_subchannel_pool", 1), ("grpc.max_metadata_size", 1 << 16), *options]
        )
    )
    return lambda data=b"999", **kw: channel.unary_stream("/test/" + name)(data, timeout=PATIENCE_S, **kw)


def opened(call):
    next(call)
    return call


def streams_end(server):
    count = method(server, server.address, "count")
    return any(list(count()) == [b"0"] or time.sleep(1) for _ in range(PATIENCE_S))


@scenario(Grpcio, "UNAVAILABLE")
def grpc_server_freezes(server, to):
    call = opened(method(server, to, "hold", KEEP_ALIVE)())
    server.process.send_signal(signal.SIGSTOP)
    return call.code().name


@scenario(Grpcio, "DEADLINE_EXCEEDED")
def grpc_patient_keep_alive(server, to):
    call = opened(method(server, to, "hold", [(k, 600000 if "timeout" in k else v) for k, v in KEEP_ALIVE])())
    server.process.send_signal(signal.SIGSTOP)
    return call.code().name


@scenario(Grpcio, "waits")
def grpc_neighbour_has_keep_alive(server, to):
    """Several clients, so that two share a worker."""
    calls = [opened(method(server, to, "hold", KEEP_ALIVE if i % 3 else ())()) for i in range(48)]
    server.process.send_signal(signal.SIGSTOP)
    return "ends" if any(call.code().name == "UNAVAILABLE" for call in calls[::3]) else "waits"


@scenario(GrpcSocket, ["CANCELLED", "RESOURCE_EXHAUSTED", "PERMISSION_DENIED", "INTERNAL", "INTERNAL"] * 2)
def grpc_server_resets(server, to):
    hold, s, statuses = method(server, to, "hold"), None, []
    for has_head, code in itertools.product((False, True), (8, 11, 12, 2, 0)):
        call = hold()
        if not s:
            s = server.accept()
            s.sendall(b"\0\0\0\4\0\0\0\0\0")  # SETTINGS
            reader = s.makefile("rb")
            reader.read(24)
        while True:
            header = reader.read(9)
            reader.read(int.from_bytes(header[:3], "big"))
            if header[3] == 1:
                break
        if has_head:
            s.sendall(b"\0\0\x14\1\4" + header[5:] + b"\x88\x0f\x10\x10application/grpc")
        s.sendall(b"\0\0\4\3\0" + header[5:] + code.to_bytes(4, "big"))  # RST_STREAM
        statuses.append(call.code().name)
    return statuses


@scenario(Grpcio, True)
def grpc_client_freezes(server, to):
    client = server.spawn(*GRPCIO, "hold", "%s:%d" % to, stdout=subprocess.PIPE)
    assert client.stdout.readline()
    client.send_signal(signal.SIGSTOP)
    return streams_end(server)


@scenario(SharedGrpcio, [b"first", b"last"])
def grpc_long_call_with_pings(server, to):  # https://github.com/linkerd/linkerd/issues/2334
    return list(method(server, to, "hold", KEEP_ALIVE)(b"45"))


@scenario(Grpcio, 1000)
def grpc_1000_streams(server, to):
    hold = method(server, to, "hold")
    return sum(call.is_active() for call in [opened(hold()) for _ in range(1000)])


@scenario(Grpcio, True)
def grpc_cancels(server, to):  # https://github.com/linkerd/linkerd/issues/1008
    hold = method(server, to, "hold")
    return all(opened(hold()).cancel() for _ in range(20)) and streams_end(server)


@scenario(Grpcio, ("UNAVAILABLE", b"first"))
def grpc_server_is_replaced(server, to):  # https://github.com/istio/istio/issues/57357
    hold = method(server, to, "hold")
    call = opened(hold())
    server.kill()
    server.start()
    return call.code().name, next(hold(wait_for_ready=True))


@scenario(Grpcio, "DEADLINE_EXCEEDED")
def grpc_wait_for_ready(server, to):
    server.kill()
    with grpc.insecure_channel("%s:%d" % to) as channel:
        return channel.unary_stream("/test/count")(b"", timeout=20, wait_for_ready=True).code().name


@scenario(SharedGrpcio, ("INVALID_ARGUMENT", 14000))
def grpc_long_error(server, to):  # https://github.com/linkerd/linkerd2/issues/15199
    call = method(server, to, "fail")(b"x" * 14000)
    return call.code().name, len(call.details())


def go(case):
    scenario(GrpcGo, 0, "grpc_go_" + case)(
        lambda server, to: server.spawn(
            GO["client"], "--server_host", to[0], "--server_port", to[1], "--test_case", case
        ).wait(PATIENCE_S)
    )


go("large_unary")  # https://github.com/linkerd/linkerd/issues/1728
go("ping_pong")
go("timeout_on_sleeping_server")
go("special_status_message")

# ---- databases ----


def redis(to, *args):
    return "redis-cli", "-h", to[0], "-p", to[1], *args


@scenario(Redis, ("Error: Server closed the connection\n", "PONG"))
def redis_restarts(server, to):  # https://github.com/istio/istio/issues/30212
    client = server.spawn(*redis(to, "BLPOP", "jobs", 0), stderr=subprocess.PIPE, text=True)
    wait_for("BLPOP", lambda: "blocked_clients:1" in output(*redis(server.address, "INFO")))
    server.kill()
    server.start()
    return client.communicate(timeout=PATIENCE_S)[1], output(*redis(to, "PING"))


@scenario(Redis, 0)
def redis_replicates(server, to):  # https://github.com/istio/istio/issues/12079
    return server.spawn(*redis(to, "--rdb", "copy")).wait(PATIENCE_S)


@scenario(Redis, b"PONG\n")
def redis_freezes_and_continues(server, to):
    server.process.send_signal(signal.SIGSTOP)
    client = server.spawn(*redis(to, "PING"), stdout=subprocess.PIPE)
    time.sleep(40)  # longer than a node waits for a peer that has vanished
    server.process.send_signal(signal.SIGCONT)
    return client.communicate(timeout=PATIENCE_S)[0]


def query(name, kind, sql, wanted):
    @scenario(kind, wanted, name)
    def _(server, to):
        client = (
            ("psql", "-XAtU", "postgres", "-c", sql, "-p")
            if kind is Postgres
            else ("mariadb", "--no-defaults", "-BNe", sql, "-P")
        )
        text = output(*client, to[1], "-h", to[0])
        return wanted if wanted in text else text[-200:]


query("postgres_terminates", Postgres, "SELECT pg_terminate_backend(pg_backend_pid())", "administrator command")
query("postgres_long_query", Postgres, "SELECT pg_sleep(40), 'done'", "|done")
query("postgres_copy", Postgres, "COPY (SELECT generate_series(1, 200000)) TO STDOUT", "199999\n200000")
query("mariadb_speaks_first", Mariadb, "SELECT UPPER('hello')", "HELLO")
query("mariadb_kills", Mariadb, "KILL CONNECTION_ID()", "Connection was killed")
