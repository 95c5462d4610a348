"""The mesh: its servers and nodes, the changes during a run, and the measurement of memory."""

import asyncio
import contextlib
import http.client
import itertools
import os
import pathlib
import re
import signal
import ssl
import subprocess
import threading
import time

import users
from ledger import AGENT, SERVED, TOOLS, began, deck, fault, log, offered
from lib.addresses import new_address
from lib.gossamer import Mesh, documents, manifest, route, routes, subsets
from lib.metrics import parse, total
from lib.wait import wait_for
from servers import Hostile, Server

BUFFER_MB = 64
ALLOWANCE_MB = 12  # for code, policy, statistics and logs, and for the time between two measurements
TURN_MAX_MS = 250  # of processor time, for one turn of the control thread
TURN_SAMPLE_S = 2
WORKERS = {"n1": 2, "n2": 1, "n3": 3}
PROTOCOLS = ("http", "http2", "grpc", "tcp", "auto")
TIMEOUTS = {"connect": "30s", "head": "30s", "body_idle": "40s", "idle": "5m"}
HEALTH = {"tcp": True, "interval": "1s", "timeout": "5m"}
SERVING = {"models": ["m", "old-*"], "slots": 3}
CHANGES = ("apply", "register", "sighup", "take_over", "spend")
PROVIDERS = ("good-llm", "good-llm1", "bad-llm", "bad-llm1")
TOOL_RULE = manifest(
    "AuthorizationPolicy",
    "by-tool",
    {
        "targetRefs": [{"kind": "Service", "name": TOOLS}],
        "action": "DENY",
        "rules": [{"when": [{"key": "request.headers[mcp-name]", "values": ["delete_*"]}]}],
    },
)
MODEL_RULE = manifest(
    "AuthorizationPolicy",
    "by-model",
    {
        "targetRefs": [{"kind": "Service", "name": "bad-own-llm"}],
        "action": "AUDIT",
        "rules": [{"when": [{"key": "request.headers[x-gateway-model-name]", "values": ["big"]}]}],
    },
)
PRICES = manifest("Pricing", "soak", {"models": [{"names": ["m"], "input": 1, "output": 2}]})
LIMITS = (
    {"name": "tokens", "tokens": 10**13, "allowUncounted": ["other"]},
    {"name": "requests", "requests": 10**9},
    {"name": "users", "cost": 10**5, "allowUncounted": ["other"], "per": {"baggage": "user.id"}},
)


class Cluster:
    def __init__(self, dealer):
        self.mesh, self.dealer, self.servers = Mesh(), dealer, []
        self.folder, self.nodes = self.mesh.folder, self.mesh.nodes
        self.spares, self.registered = {}, set()
        self.idle, self.peaks, self.owners, self.turns = {}, {}, {}, {}

    def server(self, name, **more):
        host = more.pop("host", None) or new_address()
        self.servers.append(
            Hostile(self.dealer, name, host, **more) if name.startswith("bad") else Server(name, host, **more)
        )
        return self.servers[-1]

    def provider(self, name, alpn, **more):
        """Returns the target. Each has its own key, and all certificates are in one file."""
        host, path, tls = new_address(), self.folder / name, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ed25519",
                "-nodes",
                "-out",
                f"{path}.pem",
                "-keyout",
                f"{path}.key",
                "-subj",
                f"/CN={name}",
                "-addext",
                f"subjectAltName=IP:{host}",
            ],
            check=True,
            capture_output=True,
        )
        tls.load_cert_chain(f"{path}.pem", f"{path}.key")
        tls.set_alpn_protocols(alpn)
        with open(self.folder / "ca.pem", "a") as bundle:
            bundle.write(path.with_suffix(".pem").read_text())
        path.touch(0o600)
        path.write_text(f"X-Api-Key: key-of-{name}\n")
        server = self.server(name, host=host, tls=tls, key=f"key-of-{name}", **more)
        return {"url": f"https://{server.address}", "headers_file": str(path)}

    def externals(self):
        both, old = ["h2", "http/1.1"], ["http/1.1"]
        targets = {
            "good-llm": [self.provider("good-llm", both)],
            "good-llm1": [self.provider("good-llm1", old)],
            "failover": [self.provider("refusing", both, status="503"), self.provider("good-reserve", both)],
            "bad-llm": [self.provider("bad-llm", both), {**self.provider("bad-reserve", both), "models": {"*": "m"}}],
            "bad-llm1": [{**self.provider("bad-llm1", old), "models": {"big": "a-longer-name"}}],
            "good-own-llm": ["http://good-auto"],
            "bad-own-llm": ["http://bad-auto", {**self.provider("bad-listed", both), "serves": ["m", "old-*"]}],
            "spent": [f"http://{new_address()}:9"],
            "bad-tls": [f"https://{self.server('bad-tls').address}"],
        }
        return [
            {"name": name, "protocol": "auto", "ca_file": str(self.folder / "ca.pem"), "targets": value}
            for name, value in targets.items()
        ]

    async def start(self):
        """Each service has instances on two nodes. The third node has one that comes and goes."""
        external, names, services = self.externals(), list(WORKERS), {name: [] for name in WORKERS}
        for i, (sort, protocol) in enumerate(
            [*((s, p) for s in ("good", "bad") for p in PROTOCOLS), *(s.split("-") for s in (TOOLS, AGENT, SERVED))]
        ):
            service = f"{sort}-{protocol}"
            for k, node in enumerate((names * 2)[i % 3 : i % 3 + 3]):
                address = self.server(f"{service}@{node}").address
                if k == 2:
                    self.spares[service] = (names.index(node), address)
                    continue
                services[node].append(
                    {
                        "name": service,
                        "protocol": protocol,
                        "instances": [
                            {
                                "address": address,
                                "labels": {"version": f"v{k + 1}"},
                                "health": HEALTH,
                                **(SERVING if service == SERVED else {}),
                            }
                        ],
                    }
                )
        self.login = users.Login("login", new_address())
        self.servers += [self.login, *(users.Member(f"{users.SERVICE}@{node}", new_address()) for node in names[:2])]
        for server, node in zip(self.servers[-3:], names[2:] + names[:2]):
            services[node].append(
                {
                    "name": server.name.partition("@")[0],
                    "protocol": "auto",
                    "instances": [{"address": server.address, "health": HEALTH}],
                }
            )
        for server in self.servers:
            await server.start()
        for name, workers in WORKERS.items():
            n = self.mesh.node(
                services[name],
                start=False,
                name=name,
                external=external,
                timeouts=TIMEOUTS,
                proxy={"workers": workers, "buffer_mb": BUFFER_MB},
                history={"memory_mb": 1},
                access_log={
                    "format": "json",
                    "percent": 0,
                    "keep": 1,
                    "file": str(self.folder / name / "failed-requests"),
                },
            )
            n.forwards = {s: (n.host, 6000 + i) for i, s in enumerate([*self.spares, *(e["name"] for e in external)])}
            n.config["proxy"]["forward"] = [{"listen": "%s:%d" % at, "to": f"{s}:80"} for s, at in n.forwards.items()]
            n.hostile_outbound = (n.host, 5141)
            n.config["services"].append({"name": "hostile", "outbound": "%s:%d" % n.hostile_outbound})
            n.starting = False
            n.in_use = threading.Lock()  # a take-over and a command of the operator exclude each other
            n.write()
            await asyncio.to_thread(n.start)
        await asyncio.to_thread(self.settle, [s for listed in services.values() for s in listed])

    def settle(self, services):
        self.mesh.wait_members()
        for s in services:
            self.mesh.wait_endpoints(s["name"], {s["instances"][0]["address"]: "healthy"})
        self.mesh.apply(
            self.nodes[0], *(subsets(s, "v1", "v2") for s in self.spares), TOOL_RULE, MODEL_RULE, PRICES, *users.POLICY
        )
        self.mesh.apply(
            self.nodes[0],
            *(budgets(host, *LIMITS) for host in PROVIDERS),
            budgets("spent", {"name": "one", "requests": 1}),
        )
        assert self.nodes[0].ask(host="spent").status == 503
        wait_for("the first usage", lambda: all(usage(n)["spent", "one"] == 1 for n in self.nodes))
        self.idle = {n.name: (status_mb(n.process.pid, "VmRSS"), len(descriptors(n.process.pid))) for n in self.nodes}
        assert all(count for _, count in self.idle.values()), "cannot list the descriptors of the nodes"

    # ---- changes; each runs in a thread, because it waits for the node ----

    async def change(self, rng, stop, kinds, pause_s):
        for name in deck(rng, kinds):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(stop.wait(), pause_s * rng.uniform(0.5, 1.5))
            if stop.is_set():
                return
            try:
                if why_not := await asyncio.to_thread(getattr(self, name), rng, rng.choice(self.nodes)):
                    log(f"no {name}: {why_not}")
                else:
                    offered["change", name, "mesh"] += 1
            except (AssertionError, OSError, subprocess.TimeoutExpired) as e:
                fault("changes", f"{name} has failed", f"{e!s:.600}")

    def apply(self, rng, node):
        node.api("POST", "apply?wait=0s", documents(*policy(rng, rng.choice(list(self.spares)))))

    def register(self, rng, _):
        service = rng.choice(list(self.spares))
        index, address = self.spares[service]
        self.registered ^= {service}
        options = ["--protocol", service.partition("-")[2], "--label", "version=v1"]
        self.nodes[index].cli(
            *(["register", *options] if service in self.registered else ["deregister"]), service, address, "--no-wait"
        )

    def spend(self, _, node):
        """A run that crosses the end of a month fails here."""
        if (status := node.ask(host="spent").status) != 429:
            fault("budgets", "a budget that was used up has admitted a request", f"status {status} on {node.name}")

    def sighup(self, rng, node):
        before = len(node.logged("config.reloaded"))
        timeouts = node.config["timeouts"]  # without a change, the node would not reload
        timeouts["idle"] = rng.choice([f"{s}s" for s in range(300, 900) if f"{s}s" != timeouts.get("idle")])
        node.config["metrics"] = {"llm": rng.random() < 0.8}
        node.write()
        node.signal("HUP")
        wait_for("the reload", lambda: len(node.logged("config.reloaded")) > before or not node.runs(), 0.1)

    def take_over(self, _, node):
        node = prefer_free(node, self.nodes)
        with node.in_use:
            self.sample_turn(node)  # the new process starts from 0
            return self.replace(node)

    def replace(self, node):
        """On a slow machine, the old process may give up and go on serving. Then this returns the reason."""
        done, failed, old = len(node.logged("takeover.done")), len(node.logged("takeover.failed")), node.process
        node.starting = True
        node.retired.append(old)
        try:
            new = node.spawn("--take-over").process
            wait_for("the take-over", lambda: len(node.logged("takeover.done")) > done or new.poll() is not None, 0.1)
            if new.returncode in (1, -signal.SIGKILL):
                why = wait_for("its reason", lambda: node.logged("takeover.failed")[failed:], 0.1)[0]["why"]
                assert re.search("in time|too long|does not respond", why), why
                node.process = node.retired.pop()
                return why
        finally:
            node.starting = False
        log(f"{node.name}: process {new.pid} has replaced {old.pid}")

    # ---- checks ----

    def processes(self):
        return [(n, p) for n in self.nodes for p in (*n.retired, n.process) if p]

    def have_crashed(self):
        """Only a replaced process may have exited."""
        return any(p.poll() or p.poll() == 0 and p not in n.retired for n, p in self.processes() if not n.starting)

    def measure(self):
        """Each process has its own memory limit. A socket that it has closed still counts while it holds data."""
        pids = {p.pid: n for n, p in self.processes() if p.poll() is None}
        inodes = {target: pid for pid in pids for target in descriptors(pid)}
        before = {pid: status_mb(pid, "VmRSS") for pid in pids}
        listing = subprocess.run(["ss", "-tmneHO"], capture_output=True, text=True, check=True).stdout
        kernel, owners = dict.fromkeys(pids, 0), {}
        for *ends, inode, memory in re.findall(
            r"^\S+ +\d+ +\d+ +(\S+) +(\S+) .*?ino:(\d+).*?skmem:\((.*?)\)", listing, re.M
        ):
            pid = self.owners.get(tuple(ends)) if inode == "0" else inodes.get(f"socket:[{inode}]")
            if pid in kernel:
                owners[tuple(ends)] = pid
                # `f`, the memory that a socket has reserved, can be negative on Linux 6.18 while a
                # receive queue is overfull. ss prints that as a number near 2**32.
                sizes = map(int, re.findall(r"\b[rwf](\d+)", memory))
                kernel[pid] += sum(size for size in sizes if size < 2**31) / 2**20
        self.owners = owners
        for pid, n in pids.items():
            now, most = (status_mb(pid, field) - self.idle[n.name][0] for field in ("VmRSS", "VmHWM"))
            now = min(now, before[pid] - self.idle[n.name][0])  # memory may have moved since the sockets were listed
            former = self.peaks.get(n.name, (0, 0))
            self.peaks[n.name] = max(former, (now, kernel[pid]), (most, 0), key=sum)
            if sum(self.peaks[n.name]) > max(sum(former) + 1, BUFFER_MB):
                log(
                    f"{n.name} has a new peak of {sum(self.peaks[n.name]):.1f} MiB"
                )  # to find its cause in the node's log

    def sample_turn(self, node):
        """Keeps the longest turn of all processes of the node. A node that does not respond fails other checks."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            found = re.search(
                rb"^gossamer_control_turn_max_seconds (\S+)", node.request("GET", "/metrics", tcp=True)[1], re.M
            )
            if found and (ms := float(found[1]) * 1000) > self.turns.get(node.name, (-1,))[0]:
                self.turns[node.name] = (ms, time.monotonic() - began)

    async def watch_turns(self, stop):
        """The samples show when a long turn happened."""
        for node in itertools.cycle(self.nodes):
            await asyncio.sleep(TURN_SAMPLE_S)
            if stop.is_set():
                return
            await asyncio.to_thread(self.sample_turn, node)

    async def watch_slots(self, stop):
        """Shows that the calls to SERVED really wait for slots, and that their prompts are hashed."""
        for node in itertools.cycle(self.nodes):
            if await users.is_set_within(stop, TURN_SAMPLE_S):
                return
            with contextlib.suppress(OSError, http.client.HTTPException):
                now = await asyncio.to_thread(metrics, node)
                offered["checked", "slot_wait", "mesh"] += now["slot_waits_total"] > 0
                offered["checked", "seen_prompt", "mesh"] += now["prompt_blocks_seen_total"] > 0

    def leftovers(self):
        """What the nodes still hold without traffic. Connections between nodes stay open for a minute."""
        found = [
            f"the replaced process {p.pid} of {n.name} still runs"
            for n in self.nodes
            for p in n.retired
            if p.poll() is None
        ]
        for n in self.nodes:
            now = metrics(n)
            now["descriptors"] = len(descriptors(n.process.pid)) - self.idle[n.name][1] - now["mesh_open_connections"]
            now["busy upstream connections"] = now["upstream_open_connections"] - now["upstream_idle_connections"]
            limits = {
                "client_open_connections": 0,
                "requests_in_flight": 0,
                "mirror_requests_in_flight": 0,
                "queued_bytes": 0,
                "instance_active_requests": 0,
                "instance_waiting_requests": 0,
                "busy upstream connections": 0,
                "descriptors": 8,
                "mesh_open_connections": 40,
                "buffer_bytes": BUFFER_MB * 2**20 * 3 / 8,
            }  # idle connections may keep that much
            found += [f"{n.name}: {name} is {now[name]:.0f}" for name, most in limits.items() if now[name] > most]
        return found

    def check_idle(self):
        end = time.monotonic() + 120
        while (found := self.leftovers()) and time.monotonic() < end:
            time.sleep(0.5)
        for text in found:
            fault("idle again", text)
        for n in self.nodes:
            now, full = metrics(n), len(n.logged("proxy.buffers_full"))
            log(f"{n.name} holds {now['buffer_bytes'] / 1024:.0f} KiB now; it has logged full buffers {full} times")
            if count := now.get("contained_assertions_total"):
                fault("assertions", f"{n.name} counts contained assertions", count)

    def check_budgets(self):
        """The nodes agree, and no reload has lost a request."""
        end = time.monotonic() + 30
        while (views := [usage(n) for n in self.nodes]).count(views[0]) < len(views) and time.monotonic() < end:
            time.sleep(0.5)
        log(
            "the budgets have counted "
            + ", ".join(f"{used} {limit} of {host}" for (host, limit), used in views[0].items())
        )
        if views.count(views[0]) < len(views):
            fault("budgets", "the nodes have different sums", views)
        for host in PROVIDERS:
            if views[0][host, "requests"] < (
                calls := sum(offered["checked", host, p] for p in ("http1", "http2", "grpc"))
            ):
                fault("budgets", "requests were not counted", f"{host} has {views[0][host, 'requests']} of {calls}")

    def stop(self):
        for n in (n for n in self.nodes if n.process):
            if not n.runs():
                fault("processes", f"{n.name} has stopped during the run", f"pid {n.process.pid}")
            n.process.terminate()
        for n, p in self.processes():
            with contextlib.suppress(subprocess.TimeoutExpired):
                p.wait(120)
            p.kill()
            if p.wait() != 0:
                fault("processes", f"a process of {n.name} has exited with {p.returncode}", f"pid {p.pid}")
        for n in (n for n in self.nodes if n.process):
            for line in n.log_file.read_text(errors="replace").splitlines():
                if re.search(r"assertion( failed|\.contained)", line):
                    fault("assertions", f"{n.name} has logged an assertion", line)
                if re.search(r"\w+Sanitizer|runtime error:", line):
                    fault("sanitizers", f"{n.name} has logged a report", line)
        for path in self.folder.glob("sanitizer.*"):
            fault("sanitizers", f"the report {path}", path.read_text(errors="replace")[:3000])


def prefer_free(node, nodes):
    """This node, or another one if a command or a take-over is using it."""
    return min(node, *nodes, key=lambda n: n.in_use.locked())


def policy(rng, service):
    """For a well-behaved service, only policy under which every checked call must succeed."""

    def some(**choices):
        return {key: rng.choice(values) for key, values in choices.items() if rng.random() < 0.5}

    bad, protocol, weight = service.startswith("bad"), service.partition("-")[2], rng.choice((0, 10, 50, 100))
    limits, times = ((1, 3, 20), ("0.05s", "0.5s", "2s")) if bad else ((5000,), ("300s",))
    rule = {
        **route(service, v1=weight, v2=100 - weight),
        **some(
            timeout=times,
            headers=[{"request": {"set": {"x-policy": "1"}}, "response": {"add": {"x-policy": "2"}}}],
            mirror=[{"host": f"{sort}-{protocol}"} for sort in ("good", "bad")],
            retries=[
                {"attempts": n, "perTryTimeout": t, "retryOn": "5xx,reset,refused-stream,unavailable"}
                for n in (1, 3)
                for t in times
            ],
            fault=[{"delay": {"fixedDelay": "0.05s", "percentage": {"value": 20}}}]
            + [{"abort": {"httpStatus": 503, "percentage": {"value": 20}}}] * bad,
        ),
    }
    http = some(
        http1MaxPendingRequests=limits,
        http2MaxRequests=limits,
        maxRequestsPerConnection=(1, 5, 100),
        maxConcurrentStreams=(2, 50),
        idleTimeout=times,
        h2UpgradePolicy=("UPGRADE", "DO_NOT_UPGRADE"),
    )
    traffic = some(
        connectionPool=[{"tcp": {"maxConnections": rng.choice(limits)}, "http": http}],
        outlierDetection=[{"consecutive5xxErrors": 2, "baseEjectionTime": "1s"}],
    )
    traffic["loadBalancer"] = rng.choice(
        ({"simple": "LEAST_REQUEST"}, {"simple": "ROUND_ROBIN"}, {"consistentHash": {"httpHeaderName": "x-soak-id"}})
    )
    denied = {"from": [{"source": {"namespaces": ["other"]}}]}
    if protocol in ("http", "http2", "grpc") or bad and rng.random() < 0.1:  # this denies all TCP
        denied = {"to": [{"operation": {"paths": [rng.choice(("/secret", "/mcp" if bad else "/secret/*"))]}}]}
    return [
        subsets(service, "v1", "v2", trafficPolicy=traffic),
        routes(service, rule)
        if protocol != "tcp"
        else manifest("VirtualService", service, {"hosts": [service], "tcp": [{"route": rule["route"]}]}),
        manifest(
            "AuthorizationPolicy",
            service,
            {"targetRefs": [{"kind": "Service", "name": service}], "action": "DENY", "rules": [denied]},
        ),
        manifest("PeerAuthentication", "default", {"mtls": {"mode": rng.choice(("STRICT", "PERMISSIVE"))}}),
        manifest(
            "RateLimit",
            service,
            {
                "host": service,
                "limits": [
                    {
                        "name": "all",
                        "requests": rng.choice((20, 10**6)) if bad else 10**6,
                        **(some(per=[{"header": "mcp-name"}]) if service == TOOLS else {}),
                    }
                ],
            },
        ),
    ]


def budgets(host, *limits):
    return manifest(
        "RateLimit",
        host,
        {"host": host, "scope": "mesh", "limits": [{**limit, "reset": "monthly"} for limit in limits]},
    )


def usage(node):
    return {
        (row["service"], row["limit"]): row["used"] for row in node.api("GET", "limits")["limits"] if "value" not in row
    }


def metrics(node):
    text = node.request("GET", "/metrics", tcp=True)[1].decode()
    return {name.removeprefix("gossamer_"): total(samples) for name, samples in parse(text).items()}


def status_mb(pid, field):
    with contextlib.suppress(OSError, TypeError):  # the process has ended
        return int(re.search(rf"{field}:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) / 1024
    return 0


def descriptors(pid):
    targets = []
    with contextlib.suppress(OSError):
        for entry in os.scandir(f"/proc/{pid}/fd"):
            with contextlib.suppress(FileNotFoundError):
                targets.append(os.readlink(entry))
    return targets
