"""Gossamer processes: the command line, one node, and a mesh of nodes with applications.

mesh.node(services=[service("tools", v1=app)])   a node that runs, knows the others, and is healthy
node.json("members")                             a command with -o json
node.api("GET", "services")                      the admin API on the unix socket
node.ask(target="/x", host="tools")              a request of a local application
"""

import base64
import contextlib
import fcntl
import http.client
import json
import os
import pathlib
import pty
import re
import resource
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import termios

from . import http1, metrics
from .addresses import new_address
from .app import App
from .wait import BIN, DEADLINE_S, environment, wait_for

# Nothing may depend on the speed of the machine: no timeout of a node fires unless a test wants it.
PATIENT = {"connect": "5m", "head": "5m", "idle": "5m", "response": "0"}
PORTS = (5140, 5143, 5190, 5191)  # not the defaults: a node may run here, and hold 0.0.0.0:4190
COMPLAINT = re.compile(r"\w+Sanitizer|runtime error:|assertion")
CHECK = {"http": "/healthz", "interval": "100ms", "timeout": "5m", "fall": 1}

resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def cli(*args, code=0, env=None, stdin=""):
    """Run a command and demand its exit status. Returns standard output and standard error."""
    p = subprocess.run(
        [BIN, *args], input=stdin, capture_output=True, text=True, timeout=DEADLINE_S, env=env or environment()
    )
    assert p.returncode == code, f"{args} exited with {p.returncode}:\n{p.stdout}{p.stderr}"
    return p.stdout, p.stderr


def on_terminal(*args, columns=100):
    """All output of a command that succeeds, on a terminal of this width."""
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", 50, columns, 0, 0))
    with subprocess.Popen([BIN, *args], stdout=theirs, stderr=theirs, env=environment(NO_COLOR="1")) as p:
        os.close(theirs)
        out = b""
        with open(ours, "rb", 0) as terminal, contextlib.suppress(OSError):  # EIO at its end
            while data := terminal.read(65536):
                out += data
    assert p.returncode == 0, out
    return out.decode().replace("\r\n", "\n")


def service(name, health=CHECK, port=80, namespace="default", **instances):
    """instances: label version = an App or a list of them."""
    rows = [
        {"address": app.address, "labels": {"version": version}, "health": health}
        for version, apps in instances.items()
        for app in (apps if isinstance(apps, list) else [apps])
    ]
    return {"name": name, "namespace": namespace, "port": port, "instances": rows}


def write_key(path, *keys, mode=0o600):
    path.write_text("".join(f"{k or base64.b64encode(os.urandom(32)).decode()}\n" for k in keys))
    path.chmod(mode)
    return str(path)


class UnixConnection(http.client.HTTPConnection):
    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self.host)


def sockets_of(process):
    """The names of its sockets, which are the same in all processes that share one. Only root can see any."""
    names = set()
    with contextlib.suppress(OSError):  # it has exited
        for fd in list(pathlib.Path(f"/proc/{process.pid}/fd").iterdir()):
            with contextlib.suppress(OSError):
                names.add(os.readlink(fd))
    return {name for name in names if name.startswith("socket:")}


class Node:
    def __init__(self, folder, name, services=(), args=(), env=None, **sections):
        """sections: of the configuration file, added to those that every node has."""
        self.folder, self.name, self.args, self.env = folder / name, name, list(args), env or {}
        self.folder.mkdir()
        self.host, self.process, self.retired = new_address(), None, []
        self.outbound, self.inbound, self.gossip, self.admin = ((self.host, p) for p in PORTS)
        self.socket, self.state = str(self.folder / "run" / "admin.sock"), self.folder / "state"
        self.file, self.log_file = self.folder / "gossamer.yaml", self.folder / "log"
        self.config = {
            "node": name,
            "gossip": {"bind": "%s:%d" % self.gossip},
            "proxy": {"outbound": "%s:%d" % self.outbound, "inbound": "%s:%d" % self.inbound},
            "admin": {"listen": "%s:%d" % self.admin, "socket": self.socket},
            "state_dir": str(self.state),
            "log": {"format": "json"},
            "timeouts": dict(PATIENT),
            "services": list(services),
        }
        for key, value in sections.items():
            if isinstance(value, dict):
                merged = {**self.config.get(key, {}), **value}
                self.config[key] = {k: v for k, v in merged.items() if v is not None}
            else:
                self.config[key] = value
        self.write()

    def write(self):
        self.file.write_text(json.dumps(self.config, indent=1))

    # ---- life ----
    def spawn(self, *args, wrapper=(), stderr=None, **popen):
        self.exit_code = 0
        with open(self.log_file, "ab") as log:
            self.process = subprocess.Popen(
                [*wrapper, BIN, "run", "-c", str(self.file), *self.args, *args],
                stdin=subprocess.DEVNULL,
                stdout=popen.pop("stdout", log),
                stderr=stderr or log,
                env=environment(**self.env),
                **popen,
            )
        return self

    def take_over(self):
        """Replace the process. The old one is in .retired. For root, only the new one then gets new connections."""
        before = len(self.logged("takeover.done"))
        self.write()
        self.retired.append(self.process)
        self.spawn("--take-over")
        wait_for("the take-over", lambda: len(self.logged("takeover.done")) > before or not self.runs())
        assert self.is_ready()
        wait_for(
            "the old process to close its listeners",
            lambda: not sockets_of(self.retired[-1]) & sockets_of(self.process),
        )

    def start(self):
        self.spawn()
        wait_for(f"{self.name} to be ready", self.is_ready)
        return self

    def is_ready(self):
        assert self.process.poll() is None, f"{self.name} ended:\n{self.tail()}"
        with contextlib.suppress(OSError):
            return self.request("GET", "/ready")[0] == 200

    def runs(self):
        return self.process is not None and self.process.poll() is None

    def signal(self, name):
        self.process.send_signal(getattr(signal, "SIG" + name))

    def wait(self, code=0):
        """Until it ends, with this exit status."""
        self.exit_code = code
        assert self.process.wait(DEADLINE_S) == code, self.tail()

    def stop(self):
        self.signal("TERM")
        self.wait()

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.exit_code = -signal.SIGKILL

    def freeze(self):
        """SIGSTOP, until every thread has stopped."""
        self.signal("STOP")
        tasks = pathlib.Path(f"/proc/{self.process.pid}/task")
        wait_for(
            f"{self.name} to stop",
            lambda: all((t / "stat").read_text().rpartition(")")[2].split()[0] == "T" for t in tasks.iterdir()),
        )

    # ---- log ----
    def tail(self, lines=40):
        return "\n".join(self.log_file.read_text(errors="replace").splitlines()[-lines:])

    def logged(self, event, **fields):
        """Lines of the log about an event."""
        # A reader can see the first part of a write() that crosses the end of a page.
        complete = self.log_file.read_bytes().split(b"\n")[:-1]
        rows = [json.loads(x) for x in complete if x.startswith(b"{")]
        return [r for r in rows if r.get("event") == event and fields.items() <= r.items()]

    def complaints(self):
        """Reports of sanitizers, and failed assertions."""
        return COMPLAINT.findall(self.log_file.read_text(errors="replace"))

    # ---- questions ----
    def cli(self, *args, **kw):
        return cli(*args, "--socket", self.socket, **kw)

    def json(self, *args, **kw):
        return json.loads(self.cli(*args, "-o", "json", **kw)[0])

    def request(self, method, path, body=None, headers=None, tcp=False):
        """(status, body) of a request to the admin server."""
        connection = (
            http.client.HTTPConnection(*self.admin, timeout=DEADLINE_S)
            if tcp
            else UnixConnection(self.socket, timeout=DEADLINE_S)
        )
        with contextlib.closing(connection) as c:
            c.request(method, path, body, {"Host": "localhost", **(headers or {})})
            r = c.getresponse()
            return r.status, r.read()

    def api(self, method, path, body=None, status=200):
        """The document of a request to the admin API."""
        body = body if body is None or isinstance(body, bytes) else json.dumps(body)
        got, data = self.request(method, "/api/v1/" + path, body)
        assert got == status, (method, path, got, data[:1000])
        return json.loads(data)

    def counter(self, name, **labels):
        data = self.request("GET", "/metrics", tcp=True)[1].decode()
        return metrics.total(metrics.parse(data)[name], **labels)

    def wait_counter(self, value, name, **labels):
        wait_for(f"{name} {labels} to be {value}", lambda: self.counter(name, **labels) == value)

    def states(self, name):
        """{address: state} of the endpoints of a service, as this node lists them."""
        rows = self.api("GET", "endpoints?mesh=false")["endpoints"]
        return {e["address"]: e["state"] for e in rows if e["service"] == name}

    def stat(self, name, direction="outbound"):
        """Requests to a service by status code, and its flags."""
        out = {}
        for row in self.api("GET", "stat")["stat"]:
            if (row["service"], row["direction"]) == (name, direction):
                for k, n in [*(row["codes"] or {}).items(), *(row["flags"] or {}).items()]:
                    out[k] = out.get(k, 0) + n
        return out

    # ---- traffic ----
    def client(self):
        return http1.Client(self.outbound)

    def ask(self, *args, **kw):
        with self.client() as c:
            return c.ask(*args, **kw)

    def call_tool(self, name, arguments=None, fields=()):
        """A call as in MCP. An App responds to it with its .raw."""
        call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"arguments": arguments, "name": name}}
        return self.ask(
            "POST",
            "/raw",
            fields=[("Accept", "application/json, text/event-stream"), *fields],
            body=json.dumps(call).encode(),
        )


class Mesh:
    """Nodes that share a key, and applications. Leaving it ends them all and looks for complaints."""

    def __init__(self):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="gossamer-"))  # short, for sockets in it
        self.key, self.nodes, self.apps = write_key(self.folder / "key", None), [], []

    def app(self, name):
        self.apps.append(App(name))
        return self.apps[-1]

    def node(self, services=(), start=True, **kw):
        """A further node. With start it is ready, all know it, and its instances are healthy."""
        gossip = {"key_file": self.key}
        if self.nodes:
            gossip["join"] = ["%s:%d" % self.nodes[0].gossip]
        kw["gossip"] = {**gossip, **kw.get("gossip", {})}
        n = Node(self.folder, kw.pop("name", f"n{len(self.nodes) + 1}"), services, **kw)
        self.nodes.append(n)
        if start:
            n.start()
            self.wait_members()
            for s in services:
                self.wait_endpoints(s["name"], {i["address"]: "healthy" for i in s["instances"]})
        return n

    def running(self):
        return [n for n in self.nodes if n.runs()]

    # ---- events ----
    def wait_members(self, **states):
        """Until all running nodes list each other as alive, and others in these states."""
        want = {**{n.name: "alive" for n in self.running()}, **states}

        def agree():
            for n in self.running():
                have = {m["name"]: m["state"] for m in n.api("GET", "members")["members"]}
                if any(have.get(k) != v for k, v in want.items()):
                    return False
            return True

        wait_for(f"members {want}", agree)

    def wait_endpoints(self, name, states):
        """Until all running nodes list these addresses in these states."""
        wait_for(f"{name} {states}", lambda: all(states.items() <= n.states(name).items() for n in self.running()))
        self.apply(self.running()[0], note("settled", str(states)))  # and route by it

    def apply(self, node, *objects):
        """Apply, confirmed by all nodes."""
        doc = node.api("POST", "apply?wait=60s", documents(*objects))
        assert doc["confirmed"] == doc["asked"], doc
        return doc

    def close(self):
        problems = []
        for n in self.running():
            n.signal("CONT")
            n.signal("TERM")
        for n in self.nodes:
            if n.process is None:
                continue
            try:
                code = n.process.wait(DEADLINE_S)
            except subprocess.TimeoutExpired:
                n.kill()
                code = "not at all"
            if code != n.exit_code or n.complaints():
                problems.append(f"{n.name} exited with {code}, not {n.exit_code}:\n{n.tail()}")
        for old in (p for n in self.nodes for p in n.retired):
            with contextlib.suppress(subprocess.TimeoutExpired):
                old.wait(DEADLINE_S)
            old.kill()
            if old.wait() != 0:
                problems.append(f"an old process exited with {old.returncode}")
        for a in self.apps:
            a.release()
            problems += [f"{a.name} received {p}" for p in a.problems]
        shutil.rmtree(self.folder, ignore_errors=True)
        assert not problems, "\n".join(problems)


# ---- manifests ----


def documents(*objects):
    return "\n---\n".join(json.dumps(o) for o in objects).encode()


def manifest(kind, name, spec, namespace="default"):
    group = (
        "gossamer.dev" if kind in ("Note", "Maintenance", "Pricing", "RateLimit", "Rollout") else "networking.istio.io"
    )
    if kind in ("AuthorizationPolicy", "PeerAuthentication", "RequestAuthentication"):
        group = "security.istio.io"
    return {"apiVersion": f"{group}/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec}


def note(name, text):
    return manifest("Note", name, {"text": text})


def subsets(name, *versions, **policy):
    """A DestinationRule with a subset for each version."""
    spec = {"host": name, "subsets": [{"name": v, "labels": {"version": v}} for v in versions]}
    return manifest("DestinationRule", name, {**spec, **policy})


def route(name, **weights):
    return {"route": [{"destination": {"host": name, "subset": k}, "weight": w} for k, w in weights.items()]}


def routes(name, *rules, **weights):
    """A VirtualService with these rules, or with one by weights."""
    return manifest("VirtualService", name, {"hosts": [name], "http": list(rules) or [route(name, **weights)]})
