"""What runs inside the pods and on the nodes of the test cluster. It knows nothing about the mesh.

app.py web PORT...       HTTP: /?sleep=S, /stream?seconds=S, /set?status=N, /count, /v1/models; finishes its requests on SIGTERM
app.py grpc              gRPC health on port 9000
app.py ask-grpc TARGET   one call and one stream
app.py tokens PORT       HTTP: /keys returns the body of the last POST; other paths return the headers of the request
app.py version HOST PORT BEHAVIOR   a version to roll out: good, bad, hangs, or asks=WORDS, which calls a model
app.py grpc-version HOST PORT BEHAVIOR   the same with gRPC: good or bad
app.py press URL...      requests to each http:// or grpc:// URL until the input ends; $PROXY is an optional address
app.py call URL N METHOD SECONDS [HOST]   N requests, each on a new connection; prints the results
app.py load URL METHOD   requests until the input ends; prints the counts for each line of input
app.py pool URL RECIPE   runs Python code that makes a `pool` of psycopg; after the input ends, prints the results of 20 queries
app.py sniff WORD...     counts TCP payload on eth0 until the input ends
"""

import collections
import contextlib
import http.client
import http.server
import json
import logging
import os
import select
import signal
import socket
import struct
import sys
import threading
import time
import urllib.parse
import urllib.request


def start(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm, wbufsize = "HTTP/1.1", True, -1
    status, served, busy, stopping = 200, [], set(), False
    exiting = threading.Lock()

    def handle_one_request(self):
        """A request that was read gets its response, also during the exit."""
        select.select([self.connection], [], [])
        with self.exiting:
            self.busy.add(self)
        try:
            super().handle_one_request()
        finally:
            self.busy.discard(self)

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        self.rfile.read(int(self.headers.get("content-length", 0)))
        if url.path == "/set":
            Handler.status = int(query["status"])
            self.served.clear()
        elif url.path == "/":
            self.served.append("x-forwarded-client-cert" in self.headers)
        time.sleep(float(query.get("sleep", 0)))
        body = (
            json.dumps(
                {
                    "pod": socket.gethostname(),
                    "peer": self.client_address[0].removeprefix("::ffff:"),
                    "port": self.server.server_address[1],
                    "served": len(self.served),
                    "anonymous": self.served.count(False),
                    "key": self.headers.get("authorization"),
                    **({"data": [{"id": socket.gethostname()}]} if url.path == "/v1/models" else {}),
                }
            ).encode()
            + b"\n"
        )
        repeats = 2 * int(query.get("seconds", 0))
        self.send_response(self.status if url.path == "/" else 200)
        self.send_header("content-length", len(body) + repeats)
        if self.stopping:
            self.send_header("connection", "close")
        self.end_headers()
        self.wfile.write(body)
        self.wfile.flush()
        for _ in range(repeats):
            time.sleep(0.5)
            self.wfile.write(b"\n")
            self.wfile.flush()

    do_POST = do_GET

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, address, handler):
        if not address[0] and socket.has_dualstack_ipv6():
            self.address_family = socket.AF_INET6
        super().__init__(address, handler)

    def server_bind(self):  # without the lookup of its own name
        super(http.server.HTTPServer, self).server_bind()


def web(*ports):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    servers = [Server(("", int(port)), Handler) for port in ports]
    for server in servers:
        start(server.serve_forever)
    signal.sigwait([signal.SIGTERM])
    Handler.stopping = True
    for server in servers:
        server.shutdown()
        while select.select([server], [], [], 0)[
            0
        ]:  # closing would reset the connections in the backlog; one can still arrive in between
            server.handle_request()
        server.server_close()
    while True:
        time.sleep(0.05)
        with Handler.exiting:
            if not Handler.busy:
                os._exit(0)


def grpc():
    import concurrent.futures
    import grpc
    from grpc_health.v1 import health, health_pb2_grpc

    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4))
    health_pb2_grpc.add_HealthServicer_to_server(health.HealthServicer(), server)
    server.add_insecure_port("0.0.0.0:9000")
    server.start()
    server.wait_for_termination()


def ask_grpc(target):
    import grpc
    from grpc_health.v1 import health_pb2, health_pb2_grpc

    stub, request = health_pb2_grpc.HealthStub(grpc.insecure_channel(target)), health_pb2.HealthCheckRequest()
    print(stub.Check(request, timeout=10), next(stub.Watch(request, timeout=10)))


class Version(Handler):
    behavior = "good"

    def do_GET(self):
        """Its health check always passes. A path that ends in /completions makes it a model."""
        prompt = self.rfile.read(int(self.headers.get("content-length", 0)))
        behavior, _, words = ("good" if self.path == "/healthz" else self.behavior).partition("=")
        body = {"pod": socket.gethostname()}
        if self.path.endswith("/completions"):
            body = {"model": "m", "usage": {"prompt_tokens": len(prompt.split()), "completion_tokens": 5}}
        elif behavior == "hangs":
            time.sleep(3600)
        elif behavior == "asks":
            urllib.request.urlopen("http://model/v1/chat/completions", b"word " * int(words)).read()
        self.send_response(503 if behavior == "bad" else 200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", len(json.dumps(body)))
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_POST = do_GET


def version(host, port, behavior):
    Version.behavior = behavior
    Server((host, int(port)), Version).serve_forever()


class Tokens(Handler):
    keys = b""

    def do_POST(self):
        Tokens.keys = self.rfile.read(int(self.headers["content-length"]))
        self.do_GET()

    def do_GET(self):
        body = (
            self.keys
            if self.path == "/keys"
            else json.dumps({"headers": {k.lower(): v for k, v in self.headers.items()}}).encode()
        )
        self.send_response(200)
        self.send_header("content-length", len(body))
        self.end_headers()
        self.wfile.write(body)


def tokens(port):
    Server(("", int(port)), Tokens).serve_forever()


def grpc_version(host, port, behavior):
    import concurrent.futures
    import grpc

    def respond(_, context):
        return context.abort(grpc.StatusCode.INTERNAL, "broken") if behavior == "bad" else b"hello"

    server = grpc.server(
        concurrent.futures.ThreadPoolExecutor(4),
        [grpc.method_handlers_generic_handler("test.Greeter", {"Greet": grpc.unary_unary_rpc_method_handler(respond)})],
    )
    server.add_insecure_port(f"{host}:{port}")
    server.start()
    server.wait_for_termination()


def press(*urls):
    """About 20 requests a second to each. A request that hangs stays open, and another client takes its place.
    Prints the outcomes since the last time for each line of input."""
    outcomes, lock = collections.defaultdict(collections.Counter), threading.Lock()

    def by_grpc(channel):
        import grpc

        try:
            return channel.unary_unary("/test.Greeter/Greet")(b"", timeout=30) and 200
        except grpc.RpcError as e:
            return e.code().name

    def by_http(url, address):
        with contextlib.closing(http.client.HTTPConnection(address, timeout=3600)) as connection:
            return request(connection, url, "GET", {"Host": url.split("/")[2]})["status"]

    def once(host, function, *args):
        status = function(*args)
        with lock:
            outcomes[host][status] += 1

    def client(url):
        host = url.split("/")[2]
        address = os.environ.get("PROXY") or f"{socket.gethostbyname(host)}:80"
        how = (by_http, url, address)
        if url.startswith("grpc:"):
            import grpc

            how = (
                by_grpc,
                grpc.insecure_channel(
                    address,
                    [
                        ("grpc.default_authority", host),
                        ("grpc.enable_http_proxy", 0),
                        ("grpc.max_reconnect_backoff_ms", 1000),
                    ],
                ),
            )
        while True:
            start(once, host, *how).join(0.2)
            time.sleep(0.05)

    for url in urls:
        start(client, url)
    for _ in sys.stdin:
        with lock:
            print(json.dumps(outcomes), flush=True)
            outcomes.clear()
    os._exit(0)


def request(connection, url, method, headers=()):
    try:
        connection.request(method, "/" + url.split("/", 3)[3], headers=dict(headers))
        response = connection.getresponse()
        body = response.read()
        return {
            **(json.loads(body) if body.startswith(b"{") else {}),
            "status": response.status,
            "why": response.getheader("proxy-status", ""),
        }
    except (OSError, http.client.HTTPException) as e:
        return {"status": type(e).__name__, "why": ""}


def call(url, count, method, seconds, host=None):
    results = []
    for _ in range(int(count)):
        connection = http.client.HTTPConnection(url.split("/")[2], timeout=float(seconds))
        results.append(request(connection, url, method, {"Host": host} if host else {}))
        connection.close()
    print(json.dumps(results))


def load(url, method):
    """Nothing is retried. Two clients keep their connection, two connect for each request, and one has slow requests.
    The name is resolved once, because the test cluster's DNS needs the API server."""
    outcomes, changed, stop = collections.Counter(), threading.Condition(), threading.Event()
    host = url.split("/")[2]
    name, colon, port = host.partition(":")
    address = socket.gethostbyname(name) + colon + port

    def client(keeps, query):
        connection = http.client.HTTPConnection(address, timeout=10)
        while not stop.wait(0.03):
            result = request(connection, url + query, method, {"Host": host})
            if not keeps or result["status"] != 200:
                connection.close()
            with changed:
                outcomes[f"{result['status']} {result['why']}".strip()] += 1
                changed.notify()

    clients = [
        start(client, *args) for args in [(True, ""), (True, ""), (False, ""), (False, ""), (True, "?sleep=0.5")]
    ]
    for _ in sys.stdin:
        with changed:
            enough = outcomes.total() + 100
            changed.wait_for(lambda: outcomes.total() >= enough, timeout=30)
            print(json.dumps(outcomes), flush=True)
            outcomes.clear()
    stop.set()
    for thread in clients:
        thread.join()
    print(json.dumps(outcomes))


def pool(url, recipe):
    import psycopg
    import psycopg_pool

    logging.disable()  # the pool logs each broken connection
    names = {"url": url, "psycopg": psycopg, "ConnectionPool": psycopg_pool.ConnectionPool}
    exec(recipe, names)
    names["pool"].wait()
    print(flush=True)
    sys.stdin.read()
    counts = collections.Counter()
    for _ in range(20):
        try:
            with names["pool"].connection() as connection:
                connection.execute("select 1")
            counts["ok"] += 1
        except psycopg.Error as e:
            counts[type(e).__name__] += 1
    print(json.dumps(counts))
    names["pool"].close()


def sniff(*words):
    """Prints the bytes of payload for each address and port, and the number of packets with each word."""
    counts = collections.Counter()
    tap = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
    tap.setsockopt(socket.SOL_SOCKET, 33, 64 << 20)  # SO_RCVBUFFORCE
    tap.bind(("eth0", 3))  # ETH_P_ALL, which includes what is sent
    tap.settimeout(0.2)
    print(flush=True)
    waiter = start(sys.stdin.read)
    while True:
        try:
            packet, (_, protocol, *_) = tap.recvfrom(1 << 17)
        except TimeoutError:
            if waiter.is_alive():
                continue
            break
        if protocol != 0x800 or packet[9] != socket.IPPROTO_TCP:
            continue
        tcp = packet[4 * (packet[0] & 15) :]
        ports, payload = struct.unpack("!HH", tcp[:4]), tcp[4 * (tcp[12] >> 4) :]
        counts.update(word for word in words if word.encode() in payload)
        if not any(400 <= port <= 431 for port in ports) or len(payload) > 1:  # a knock is answered with one byte
            for key in (socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20]), f"port {min(ports)}"):
                counts[key] += len(payload)
    counts["dropped"] = struct.unpack("II", tap.getsockopt(263, 6, 8))[1]  # PACKET_STATISTICS
    print(json.dumps(counts))


{
    f.__name__.replace("_", "-"): f
    for f in (web, grpc, ask_grpc, version, tokens, grpc_version, press, call, load, pool, sniff)
}[sys.argv[1]](*sys.argv[2:])
