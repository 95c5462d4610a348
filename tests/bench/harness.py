"""The code that the benchmarks share: namespaces, the load generators and the proxies.

start() moves a script into its own network and process namespaces. No packet leaves them, and
every process that the script starts ends with it.
"""

import argparse
import atexit
import base64
import collections
import contextlib
import functools
import http.client
import http.server
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
GOSSAMER = os.path.abspath(os.environ.get("GOSSAMER_BIN", HERE.parents[1] / "build/gossamer"))
TOOLS = pathlib.Path(os.environ.get("BENCH_DIR", HERE.parents[1] / "build/bench"))
FILE_LIMIT = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 1 << 20)

folder = None  # holds the configurations, state and logs of this run


def parse(doc, **options):
    """Parses the arguments. Each option is a pair: default and help."""
    script = pathlib.Path(sys.argv[0]).resolve()
    parser = argparse.ArgumentParser(
        prog=f"./run {script.parent.name} {script.stem}",
        description=doc,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    for name, (default, text) in options.items():
        kind = {"action": "store_true"} if default is False else {"type": type(default), "default": default}
        parser.add_argument(
            "--" + name.replace("_", "-"), **kind, help=f"{text} (default: {default})" if default else text
        )
    return parser.parse_args()


def start(doc, prepare=None, **options):
    """Parses the arguments and enters the namespaces. prepare(args) runs before that, so it can download."""
    global folder
    args = parse(doc, **options, keep=("", "a new folder in which the logs stay"))
    if not os.environ.get("BENCH_PRIVATE"):
        if prepare:
            prepare(args)
        enter_namespaces()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # process 1 ignores signals without a handler
    sh("ip link set lo up")
    resource.setrlimit(resource.RLIMIT_NOFILE, (FILE_LIMIT, FILE_LIMIT))
    folder = pathlib.Path(args.keep or tempfile.mkdtemp(prefix="bench-")).resolve()
    folder.mkdir(exist_ok=True)
    if not args.keep:
        atexit.register(shutil.rmtree, folder, ignore_errors=True)
    (folder / "key").touch(0o600)
    (folder / "key").write_bytes(base64.b64encode(os.urandom(32)) + b"\n")
    return args


def enter_namespaces():
    unshare = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if os.getuid() != 0:
        unshare.append("--map-root-user")
    if subprocess.run([*unshare, "true"]).returncode != 0:
        print("this benchmark needs root or user namespaces", file=sys.stderr)
        sys.exit(77)
    os.environ["BENCH_PRIVATE"] = "1"
    os.execvp("unshare", [*unshare, sys.executable, "-Bu", *sys.argv])


def sh(command, stdin=None):
    return subprocess.run(command, shell=True, check=True, input=stdin, stdout=subprocess.PIPE, text=True).stdout


def sysctl(name, value):
    pathlib.Path("/proc/sys", name.replace(".", "/")).write_text(value)


def until(what, test, seconds=60, step=0.1):
    """Waits until test() is true. A network error counts as false."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if test():
                return
        except (OSError, http.client.HTTPException):
            pass
        time.sleep(step)
    raise TimeoutError(f"waited {seconds:.0f} s for {what}; --keep saves the logs")


class Network:
    """A further network namespace. A command that starts with `prefix` runs in it."""

    def __init__(self):
        self.pid = subprocess.Popen(["unshare", "--net", "sleep", "infinity"]).pid
        self.prefix = ["nsenter", "--net", "--target", str(self.pid)]
        own = os.readlink("/proc/self/ns/net")
        until("a namespace", lambda: os.readlink(f"/proc/{self.pid}/ns/net") != own, step=0.002)
        self.ip("link set lo up")

    def ip(self, *commands):
        sh(" ".join(self.prefix) + " ip -batch -", "\n".join(commands))


# ---- clients and applications ----


@functools.cache
def tool(name):
    """Compiles a source file of this folder if it has changed. Returns the path of the program."""
    source = HERE / name
    program = TOOLS / source.stem
    if not program.exists() or program.stat().st_mtime < source.stat().st_mtime:
        TOOLS.mkdir(parents=True, exist_ok=True)
        if source.suffix == ".go":
            command = ["env", "CGO_ENABLED=0", "go", "build", "-o", program, source]
        else:
            command = ["cc", "-O2", "-Wall", "-Wextra", "-D_GNU_SOURCE", "-o", program, source, "-lnghttp2"]
        subprocess.run(command, check=True)
        program.touch()
    return program


def traffic(prefix=(), stdin=None, stdout=subprocess.PIPE, **flags):
    """Starts traffic.go, which explains the flags."""
    command = [*prefix, tool("traffic.go"), *(f"-{name}={value}" for name, value in flags.items())]
    return subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=subprocess.DEVNULL)


def result(client):
    return json.loads(client.communicate()[0])


def responds(address, host="app"):
    connection = http.client.HTTPConnection(address, timeout=30)
    try:
        connection.request("GET", "/", headers={"Host": host})
        response = connection.getresponse()
        response.read()
        return response.status == 200
    finally:
        connection.close()


def call(address, path, body=None, headers=None):
    """Sends JSON to `app`, or a GET without a body. Returns the status and the JSON of the response."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=300)) as connection:
        connection.request(
            "POST" if body else "GET",
            path,
            body and json.dumps(body),
            {"host": "app", "content-type": "application/json", **(headers or {})},
        )
        response = connection.getresponse()
        text = response.read()
    try:
        return response.status, json.loads(text)
    except ValueError:
        raise http.client.HTTPException(response.status, text) from None


def serve_json(ip, port, respond):
    """Starts an application in a thread. respond(body) gets the request's bytes, and returns a status and JSON."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def log_message(self, *_):
            pass

        def do_GET(self):
            status, reply = respond(self.rfile.read(int(self.headers.get("content-length", 0))))
            text = json.dumps(reply).encode()
            self.wfile.write(
                b"HTTP/1.1 %d -\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%s"
                % (status, len(text), text)
            )

        do_POST = do_GET

    threading.Thread(target=http.server.ThreadingHTTPServer((ip, port), Handler).serve_forever, daemon=True).start()


@functools.cache
def certificate():
    """Returns two files: a self-signed certificate with its key, and the certificate alone."""
    sh(
        f"cd {folder} && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost "
        "-addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout tls.key -out ca.pem 2>/dev/null && "
        "cat ca.pem tls.key >tls.pem"
    )
    return folder / "tls.pem", folder / "ca.pem"


# ---- the measured processes ----


class Process:
    def __init__(self, name, command):
        self.name, self.command, self.process = name, command, None

    def run(self, *more):
        with open(folder / f"{self.name}.log", "a") as log:
            self.process = subprocess.Popen([*self.command, *more], stdout=log, stderr=log)
        self.pid = self.process.pid
        atexit.register(self.process.kill)
        return self

    def running(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        self.process.kill()
        self.process.wait()

    def proc(self, file, key):
        text = pathlib.Path(f"/proc/{self.pid}/{file}").read_text()
        return int(re.search(rf"^{key}:\s*(\d+)", text, re.M)[1])

    def mib(self, key="VmRSS"):
        return round(self.proc("status", key) / 1024, 1)

    def cpu_ms(self):
        threads = pathlib.Path(f"/proc/{self.pid}/task").glob("*/schedstat")
        return sum(int(file.read_text().split()[0]) for file in threads) / 1e6

    def files(self):
        return len(os.listdir(f"/proc/{self.pid}/fd"))

    def profile(self):
        """What the process has executed since the last call. It must run under callgrind()."""
        sh(f"vgdb --vgdb-prefix={folder}/vgdb --pid={self.pid} dump 2>/dev/null")
        return Profile(max(folder.glob(f"profile.{self.pid}.*"), key=lambda file: int(file.suffix[1:])))


def callgrind():
    return [
        "valgrind",
        "--tool=callgrind",
        "--collect-systime=yes",
        f"--vgdb-prefix={folder}/vgdb",
        f"--callgrind-out-file={folder}/profile.%p",
    ]


class Profile:
    def __init__(self, file):
        self.text = file.read_text()
        totals = re.search(r"^totals:(.*)", self.text, re.M)[1].split() + [0, 0]
        self.instructions, self.system_calls = int(totals[0]), int(totals[1])

    def print_top(self, count, divisor, inclusive=False):
        """Reads the file itself, because callgrind_annotate miscounts calls that began before the last dump."""
        names, costs, is_call = {}, collections.Counter(), False
        for line in self.text.splitlines():
            if match := re.match(r"(c?)fn=\((\d+)\) ?(.*)", line):
                names.setdefault(match[2], match[3])
                if not match[1]:
                    function = names[match[2]]
            elif (match := re.match(r"[-+*\d]+ (\d+)", line)) and (inclusive or not is_call):
                costs[function] += int(match[1])
            is_call = line.startswith("calls=")
        for name, cost in costs.most_common(count):
            print(f"{cost // divisor:12} {name}")


def service(name, *addresses, **instance):
    return {"name": name, "instances": [{"address": address, **instance} for address in addresses]}


def manifest(kind, name, **spec):
    return {"apiVersion": "networking.istio.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def route_with_timeout(host, seconds):
    rule = {"route": [{"destination": {"host": host}}], "timeout": f"{seconds}s"}
    return manifest("VirtualService", host, hosts=[host], http=[rule])


class Node(Process):
    """A gossamer node with the default ports on its own IP address. Clients connect to `address`."""

    def __init__(self, ip, join=(), prefix=(), workers=2, program=GOSSAMER, proxy=None, **more):
        name = "n" + ip.replace(".", "-")
        self.ip, self.address = ip, f"{ip}:4140"
        self.file, self.socket = folder / f"{name}.yaml", f"{folder}/{name}.sock"
        self.config = {
            "node": name,
            "state_dir": f"{folder}/{name}",
            "gossip": {"bind": f"{ip}:4190", "key_file": f"{folder}/key", "join": list(join)},
            "proxy": {"outbound": self.address, "inbound": f"{ip}:4143", "workers": workers, **(proxy or {})},
            "admin": {"listen": f"{ip}:4191", "socket": self.socket},
            **more,
        }
        self.save()
        super().__init__(name, [*prefix, program, "run", "-c", self.file])

    def save(self):
        new = self.file.with_suffix(".new")
        new.write_text(json.dumps(self.config))
        new.rename(self.file)

    def request(self, method, path, body=None, timeout=60):
        """Calls the admin API. Returns the status and the text of the response."""
        connection = http.client.HTTPConnection("localhost")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(timeout)
            connection.sock.connect(self.socket)
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def get(self, path):
        return self.request("GET", path)[1]

    def metrics(self, pattern):
        """The series that match and are not zero, without the prefix gossamer_."""
        series = re.findall(r"^gossamer_(\S+) (\S+)$", self.get("/metrics"), re.M)
        return {name: float(value) for name, value in series if re.search(pattern, name) and float(value)}

    def endpoints(self):
        return int(self.metrics("^endpoints$").get("endpoints", 0))

    def healthy(self, name):
        return self.cli("endpoints", name).stdout.count(" healthy")

    def cli(self, *words, stdin=None):
        return subprocess.run(
            [GOSSAMER, *words],
            env={**os.environ, "GOSSAMER_SOCKET": self.socket},
            input=stdin,
            capture_output=True,
            text=True,
            timeout=120,
        )

    def apply(self, manifests, *flags):
        for first in range(0, len(manifests), 250):
            documents = "\n---\n".join(map(json.dumps, manifests[first : first + 250]))
            done = self.cli("apply", *flags, "-f", "-", stdin=documents)
            if done.returncode != 0:
                sys.exit(f"apply failed: {done.stdout}{done.stderr}")


def mesh(ips, workers=1, **instance):
    """Starts a node on each address, with an instance of `app` on its port 9000. Waits until all can call all."""
    nodes = [Node(ip, ips, workers=workers, services=[service("app", f"{ip}:9000", **instance)]) for ip in ips]
    for node in nodes:
        shutil.rmtree(node.config["state_dir"], ignore_errors=True)  # an earlier mesh may have had these addresses
        node.run()
    until("healthy instances", lambda: all(node.healthy("app") == len(ips) for node in nodes))
    return nodes


class HAProxy(Process):
    """`tls` is the side that uses mutual TLS: "bind" or "server". `alpn` is the protocol of that side.

    Without `tls`, `server` adds options for the connections to the application."""

    options = ""

    def __init__(
        self, address, to, prefix=(), workers=2, connections=9900, tls="", alpn="http/1.1", h2c=False, server=""
    ):
        self.address, name = address, f"haproxy-{address}"
        sides = dict.fromkeys(("bind", "server"), "proto h2" if h2c else "")
        sides["server"] += server
        if tls:
            sides[tls] = "ssl crt {} ca-file {} verify required alpn {}".format(*certificate(), alpn)
        (folder / name).write_text(f"""global
  nbthread {workers}
  maxconn {min(connections, FILE_LIMIT // 2 - 50)}
defaults
  mode http
  timeout connect 10s
  timeout client 600s
  timeout server 600s
  option forwardfor
  http-reuse always
  {self.options}
listen proxy
  bind {address} {sides["bind"]}
  server app {to} {sides["server"]}
""")
        super().__init__(name, [*prefix, "haproxy", "-db", "-f", folder / name])


class Nginx(Process):
    """One worker without a master process. `tls` is as for HAProxy."""

    def __init__(self, address, to, prefix=(), connections=9900, tls=""):
        self.address, name = address, f"nginx-{address}"
        home = folder / name
        home.mkdir()
        security = ""
        if tls == "bind":
            security = (
                "ssl_certificate {0}; ssl_certificate_key {0}; ssl_client_certificate {1};"
                "ssl_verify_client on; ssl_protocols TLSv1.3;"
            ).format(*certificate())
        elif tls == "server":
            security = (
                "proxy_ssl_certificate {0}; proxy_ssl_certificate_key {0};"
                "proxy_ssl_trusted_certificate {1}; proxy_ssl_verify on; proxy_ssl_name localhost;"
                "proxy_ssl_protocols TLSv1.3;"
            ).format(*certificate())
        paths = " ".join(f"{use}_temp_path {use};" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        keep_open = "keepalive_requests 1000000000; keepalive_timeout 600s;"
        (home / "nginx.conf").write_text(f"""daemon off; master_process off; user root; pid pid; error_log stderr crit;
events {{ worker_connections {2 * connections}; }}
http {{
  access_log off; {paths} {keep_open}
  upstream app {{ server {to}; keepalive 512; {keep_open} }}
  server {{
    listen {address} {"ssl" if tls == "bind" else ""} backlog=4096; {security}
    location / {{
      proxy_pass {"https" if tls == "server" else "http"}://app;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_set_header X-Forwarded-For $remote_addr;
      proxy_max_temp_file_size 0;
    }}
  }}
}}
""")
        super().__init__(name, [*prefix, "nginx", "-p", home, "-c", "nginx.conf", "-e", "stderr"])


def pair(haproxy="", near="127.0.1.1", far="127.0.1.2", prefixes=((), ()), workers=2):
    """Starts two proxies: client -> near == mutual TLS ==> far -> port 9000 of far.

    They are gossamer nodes, unless `haproxy` names the protocol between two HAProxies: http/1.1 or h2."""
    if haproxy:
        second = HAProxy(f"{far}:4143", f"{far}:9000", prefixes[1], workers, tls="bind", alpn=haproxy)
        first = HAProxy(f"{near}:4140", f"{far}:4143", prefixes[0], workers, tls="server", alpn=haproxy)
    else:
        services = [service(name, f"{far}:9000") for name in ("app", "other")]
        second = Node(far, [], prefixes[1], workers, services=services)
        first = Node(near, [far], prefixes[0], workers)
    second.run()
    first.run()
    until("a response through both proxies", lambda: responds(first.address), 120, 0.3)
    return first, second
