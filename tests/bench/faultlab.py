"""Real nodes, each in a network namespace of its own, and the faults that can be inflicted on them.

    10.77.0.N     machine N, with its node, applications and clients
    10.77.0.254   the model provider, which no fault touches. It keeps the bill: each call costs exactly 1.

Call start() instead of harness.start(). Packet filters exist only in the machines' namespaces.
"""

import atexit
import collections
import concurrent.futures
import contextlib
import ctypes
import http.client
import http.server
import json
import os
import pathlib
import random
import socket
import threading
import time
import urllib.parse

import harness
from harness import sh

PROVIDER_IP = "10.77.0.254"
CHAT_PATH = "/v1/chat/completions"
CLOCK_SHIFT_LIB = os.environ.get("CLOCK_SHIFT_LIB", pathlib.Path(harness.GOSSAMER).parent / "tests/libclock_shift.so")
NETWORK_ERRORS = (OSError, http.client.HTTPException)
LIBC = ctypes.CDLL(None, use_errno=True)

# `status` is the name of the error if there was no response. `machine` names the one whose application has responded.
Result = collections.namedtuple("Result", "status seconds machine")

machines = []
provider = None


def start(doc, **options):
    global provider
    args = harness.start(doc, **options)
    # A bridge without an address of its own changes it whenever it gets a port.
    sh(
        "ip -batch -",
        f"link add hub address 02:00:00:00:00:fe type bridge\naddr add {PROVIDER_IP}/24 dev hub\nlink set hub up",
    )
    provider = App("provider", PROVIDER_IP, 9100)
    return args


def background(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


# ---- applications ----


class Handler(http.server.BaseHTTPRequestHandler):
    """?id= is recorded, ?ms= delays the response, and ?events=N&every=MS makes it a stream."""

    protocol_version, disable_nagle_algorithm, wbufsize = "HTTP/1.1", True, -1

    def log_message(self, *_):
        pass

    def do_GET(self):
        app, query = self.server, dict(urllib.parse.parse_qsl(self.path.partition("?")[2]))
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with app.counting(query.get("id")):
            time.sleep(float(query.get("ms", 0)) * app.slowness / 1000)
            self.send_response(500 if random.random() < app.failing else 200)
            self.send_header("X-Machine", app.name)
            if "events" in query:
                self.send_stream(int(query["events"]), float(query["every"]) * app.stream_slowness / 1000)
            else:
                self.send_document()

    do_POST = do_GET

    def send_document(self):
        completion = {
            "object": "chat.completion",
            "model": "large",
            "choices": [],
            "usage": {"prompt_tokens": 900, "completion_tokens": 100},
        }
        body = json.dumps(completion if self.path.startswith(CHAT_PATH) else {}).encode()
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def send_stream(self, count, pause):
        event = b'data: {"object":"chat.completion.chunk","model":"large","choices":[{"delta":{"content":"a"}}]}\n\n'
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for _ in range(count):
            self.wfile.write(b"%x\r\n%s\r\n" % (len(event), event))
            self.wfile.flush()
            time.sleep(pause)
        self.wfile.write(b"e\r\ndata: [DONE]\n\n\r\n0\r\n\r\n")


class App(http.server.ThreadingHTTPServer):
    """`seen` has the id of each request, and `most` is the largest number of requests at the same time."""

    request_queue_size = 512

    def __init__(self, name, ip, port):
        self.name, self.address = name, f"{ip}:{port}"
        self.seen, self.active, self.most, self.lock = [], 0, 0, threading.Lock()
        self.behave()
        super().__init__((ip, port), Handler)
        background(self.serve_forever, 5)

    def behave(self, slowness=1, stream_slowness=1, failing=0):
        self.slowness, self.stream_slowness, self.failing = slowness, stream_slowness, failing

    @contextlib.contextmanager
    def counting(self, request_id):
        with self.lock:
            self.seen.append(request_id)
            self.active += 1
            self.most = max(self.most, self.active)
        try:
            yield
        finally:
            with self.lock:
                self.active -= 1

    def server_bind(self):
        self.socket.bind(self.server_address)  # the base class would look up the host's name

    def handle_error(self, *_):
        pass


# ---- machines ----


def enter_network(pid):
    with open(f"/proc/{pid}/ns/net") as namespace:
        if LIBC.setns(namespace.fileno(), 0) != 0:
            raise OSError(ctypes.get_errno(), "setns")


class Machine(harness.Node):
    """A node in its own network. `join` has the numbers of its seeds, and `disk_mb` limits its state directory."""

    def __init__(self, join=(1, 2, 3), has_clock=False, disk_mb=0, proxy=None, **config):
        machines.append(self)
        number = len(machines)
        self.network, self.has_rules = harness.Network(), False
        sh(
            "ip -batch -",
            f"link add v{number} type veth peer eth0 netns {self.network.pid}\nlink set v{number} master hub up",
        )
        self.network.ip("link set eth0 up", f"addr add 10.77.0.{number}/24 dev eth0")
        self.clock, prefix = harness.folder / f"clock-{number}", self.network.prefix
        if has_clock:
            self.shift_clock(0)
            library = pathlib.Path(CLOCK_SHIFT_LIB).resolve(strict=True)
            preload = f"LD_PRELOAD={library.name}", f"LD_LIBRARY_PATH={library.parent}"  # the path may have blanks
            prefix = [*prefix, "env", *preload, f"CLOCK_SHIFT_LINK={self.clock}"]
        super().__init__(
            f"10.77.0.{number}",
            [f"10.77.0.{seed}" for seed in join],
            prefix,
            workers=1,
            services=[],
            proxy={"outbound": "127.0.0.1:4140", **(proxy or {})},
            external=[{"name": "llm", "targets": [f"http://{provider.address}"]}],
            **config,
        )
        self.address, self.state = self.config["proxy"]["outbound"], self.config["state_dir"]
        if disk_mb:
            sh(f"mkdir {self.state} && mount -t tmpfs -o size={disk_mb}m,mode=700 none {self.state}")
            atexit.register(sh, f"umount --lazy {self.state}")

    def inside(self, function, *args):
        """Calls a function whose new sockets belong to this machine. A thread of its own enters the namespace."""

        def enter_and_call():
            enter_network(self.network.pid)
            return function(*args)

        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            return thread.submit(enter_and_call).result()

    def serve(self, name, instance=None, **more):
        app = self.inside(App, self.name, self.ip, 9000 + len(self.config["services"]))
        self.config["services"].append({**harness.service(name, app.address, **(instance or {})), **more})
        self.save()
        return app

    def shift_clock(self, seconds):
        new = self.clock.with_suffix(".new")
        new.symlink_to(str(seconds * 1000))
        new.rename(self.clock)

    def nft(self, *commands):
        sh(" ".join(self.network.prefix) + " nft -f -", "\n".join(commands) + "\n")

    def drop(self, match):
        """Silently drops the arriving packets that match, in the syntax of nft."""
        self.has_rules = True
        self.nft(
            "add table ip faults",
            "add chain ip faults in { type filter hook input priority 0; }",
            f"add rule ip faults in {match} drop",
        )

    def received_bytes(self):
        return int(pathlib.Path(f"/proc/{self.network.pid}/net/dev").read_text().split("eth0:")[1].split()[0])

    def api(self, path):
        return json.loads(self.get("/api/v1/" + path))

    def is_ready(self):
        return self.request("GET", "/ready")[0] == 200

    def alive(self):
        return sum(member["state"] == "alive" for member in self.api("members")["members"])

    def call(self, host, path="/", body=None, headers=None, port=4140):
        """Sends a GET through the node, or a POST if there is a body, on a new connection."""
        with contextlib.closing(http.client.HTTPConnection(host)) as connection:
            connection.sock = self.inside(socket.socket)
            connection.sock.settimeout(30)
            began = time.monotonic()
            try:
                connection.sock.connect(("127.0.0.1", port))
                connection.request(
                    "POST" if body else "GET", path, body, {"Content-Type": "application/json", **(headers or {})}
                )
                response = connection.getresponse()
                response.read()
                return Result(response.status, time.monotonic() - began, response.getheader("X-Machine"))
            except NETWORK_ERRORS as error:
                return Result(type(error).__name__, time.monotonic() - began, None)

    def chat(self, query="", headers=None):
        return self.call("llm", CHAT_PATH + query, b'{"model": "large"}', headers)

    def apply_budget(self, limit):
        """Applies the provider's prices, and a monthly budget for it."""
        self.apply(
            [
                manifest("Pricing", "own", models=[{"names": ["large"], "input": 1000, "output": 1000}]),
                manifest("RateLimit", "llm", host="llm", scope="mesh", limits=[{"reset": "monthly", **limit}]),
            ]
        )


def manifest(kind, name, **spec):
    return {**harness.manifest(kind, name, **spec), "apiVersion": "gossamer.dev/v1"}


def is_settled():
    running = [machine for machine in machines if machine.running()]
    return all(machine.is_ready() and machine.alive() == len(running) for machine in running)


def run(*some):
    for machine in some:
        machine.run()
    harness.until("the mesh to form", lambda: all(machine.is_ready() for machine in some) and is_settled(), 90)


def cut(side, other, match="", one_way=False):
    """The packets from `side` to `other` vanish, and by default also those in the other direction."""
    for machine in other:
        machine.drop("ip saddr { %s } %s" % (", ".join(sender.ip for sender in side), match))
    if not one_way:
        cut(other, side, match, one_way=True)


def heal():
    for machine in machines:
        if machine.has_rules:
            machine.nft("delete table ip faults")
            machine.has_rules = False
