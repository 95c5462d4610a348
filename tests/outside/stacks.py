#!/usr/bin/python3
"""Follows examples/stacks with real servers and clients on four machines, from no policy to least privilege. Needs root and micromamba.

The clients call all the time, and none of their calls may fail. The logs stay in the folder outside/stacks-logs of the build.
"""

import argparse
import collections
import json
import os
import re
import subprocess
import sys
import time

import yaml

import counterparts
import stacks_machines
from kube import lab
from kube.lab import report
from lib import gossamer
from lib.wait import BIN, ROOT, environment
from stacks_machines import LOGS, RECIPES, Machine

SKIPPED = 77
PATIENCE_S = 240
SERVERS = {
    "etcd": "etcd=3.4.16",
    "mongod": "mongodb=8.0.23",
    "temporal": "temporalio-cli=1.7.0",
    "minio": "minio-server=2025.01.20.14.49.07",
}
CLIENTS = ["boto3==1.45.11", "pymongo==4.20.3", "temporalio==1.38.0", "aetcd==1.0.0", "gradio==6.34.0"]
USERS = {
    "etcd": 2001,
    "mongo": 2002,
    "temporal": 2003,
    "s3": 2004,
    "chat": 2005,  # as in the page's files
    "agent": 3001,
    "watcher": 3002,
    "worker": 3003,
    "reports": 3004,
    "ingress": 3005,
    "stranger": 3006,
}
MEMBERS = 1, 2, 3
OLD_URI = "mongodb://10.0.0.1,10.0.0.2,10.0.0.3/?replicaSet=rs"
NEW_URI = "mongodb://mongo-1,mongo-2,mongo-3/?replicaSet=rs"
FORWARDED_S3 = "127.0.0.1:19000"
STRICT = (ROOT / "examples/authorization/strict.yaml").read_text()
CALLERS = {
    "etcd": {"agent", "watcher"},
    "temporal": {"agent", "worker"},
    "s3": {"reports", "worker"},
    "chat": {"ingress"},
    **{f"etcd-{n}": {"etcd"} for n in MEMBERS},
    **{f"mongo-{n}": {"agent", "reports", "mongo"} for n in MEMBERS},
}


def server(name):
    return counterparts.conda(SERVERS[name]) / "bin" / name


def program(*args):
    return counterparts.python(CLIENTS), counterparts.HERE / "stacks_programs.py", *args


def wait(what, probe, seconds=PATIENCE_S):
    return lab.wait(f"{what}; see {LOGS}", probe, seconds)


class Load:
    """A program of stacks_programs.py that keeps calling."""

    def __init__(self, machine, caller, name, *args):
        self.name, self.file = f"{caller}-{name}", LOGS / f"{caller}-{name}-{len(list(LOGS.glob('*.calls')))}.calls"
        with open(self.file, "w") as file:
            self.process = machine.start(self.name, *program(name, *args), uid=USERS[caller], stdout=file)

    def results(self):
        return self.file.read_text().split("\n")[:-1]  # the last line may be half written

    def failures(self):
        ended = [f"it has exited with {self.process.returncode}"] if self.process.poll() else []
        return [line for line in self.results() if line != "ok"] + ended

    def stop(self):
        self.process.terminate()
        self.process.wait(PATIENCE_S)


class Site:
    """Three machines for the servers, and one for the applications."""

    def __init__(self, mesh):
        stacks_machines.prepare(mesh)
        self.servers = [Machine(mesh, f"m{n}") for n in MEMBERS]
        self.apps = Machine(mesh, "apps", proxy={"forward": [{"listen": FORWARDED_S3, "to": "s3:9000"}]})
        self.loads = []

    def gossamer(self, *args, stdin="", machine=None):
        """The standard output of a command. All output also goes to a log, for comparison with the page."""
        machine = machine or self.apps
        p = subprocess.run(
            [*machine.enter, BIN, *args],
            input=stdin,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            env=environment(GOSSAMER_SOCKET=machine.node.socket),
        )
        with open(LOGS / "commands.log", "a") as log:
            print("$ gossamer", *args, f"# exits with {p.returncode}\n{p.stdout}{p.stderr}", file=log)
        assert p.returncode == 0 or args[0] == "check", p.stdout + p.stderr
        return p.stdout

    def json(self, *args, **kw):
        """Also runs the command in the form that a reader of the page sees, so it must change nothing."""
        self.gossamer(*args, **kw)
        return json.loads(self.gossamer(*args, "-o", "json", **kw))

    def preview(self, manifests):
        return self.json("apply", "--dry-run", "-f", "-", stdin=manifests)["preview"]

    def clients(self, result):
        """The rows of `authz` that have this result, as {(client, service)}."""
        return {(row["client"], row["service"]) for row in self.json("authz")["authz"] if row["result"] == result}

    def edges(self):
        return self.json("edges", "--since", "1h")["edges"]

    def add_load(self, *args):
        self.loads.append(Load(self.apps, *args))

    def keeps_working(self, what, calls=8):
        """Waits for further calls of every load, and reports all failures so far."""
        goals = {load: len(load.results()) + calls for load in self.loads}
        wait(
            f"calls {what}",
            lambda: all(len(load.results()) >= goal or load.process.poll() for load, goal in goals.items()),
        )
        failures = {load.name: load.failures()[:3] for load in self.loads if load.failures()}
        report(f"no call fails {what}", not failures, failures or "")


def start_servers(site):
    m1, m2, m3 = site.servers
    for machine, recipes in (m1, ["temporal.yaml"]), (m2, ["s3.yaml", "chat.yaml"]), (m3, ["chat.yaml"]):
        for recipe in "etcd.yaml", "mongodb.yaml", *recipes:
            machine.declare(recipe)
    site.apps.declare("callers.yaml")
    names = "etcd", "temporal", "s3", "chat", *(f"{cluster}-{n}" for cluster in ("etcd", "mongo") for n in MEMBERS)
    wait("the names", lambda: all(machine.has_names(*names) for machine in (*site.servers, site.apps)))

    for m in site.servers:
        # All members share this machine's processors, so they get more time before an election than etcd's default of 1 s.
        m.start(
            "etcd",
            server("etcd"),
            "--heartbeat-interval=500",
            "--election-timeout=5000",
            f"--name=etcd-{m.number}",
            "--listen-client-urls=http://127.0.0.1:2379",
            "--advertise-client-urls=http://etcd:2379",
            "--listen-peer-urls=http://127.0.0.1:2380",
            f"--initial-advertise-peer-urls=http://etcd-{m.number}:2380",
            "--initial-cluster=" + ",".join(f"etcd-{n}=http://etcd-{n}:2380" for n in MEMBERS),
            uid=USERS["etcd"],
        )
        m.start(
            "mongod",
            server("mongod"),
            "--replSet=rs",
            "--bind_ip_all",
            "--dbpath=.",
            "--nounixsocket",
            "--oplogSize=50",
            "--wiredTigerCacheSizeGB=0.25",
            uid=USERS["mongo"],
        )
    m1.start(
        "temporal", server("temporal"), "server", "start-dev", "--headless", "--ip=127.0.0.1", uid=USERS["temporal"]
    )
    m2.start("minio", server("minio"), "server", "--address=127.0.0.1:9000", "data", uid=USERS["s3"])
    for m in m2, m3:
        m.start("chat", *program("chat_server", m.name), uid=USERS["chat"])

    def healthy():
        return [row["state"] for row in site.apps.node.api("GET", "endpoints")["endpoints"]].count("healthy")

    wait("13 healthy instances", lambda: healthy() == 13)
    # The replica set begins as most do, with the addresses of its machines.
    lab.run(*m1.command(USERS["mongo"], *program("mongo_initiate", *(f"{m.address}:27017" for m in site.servers))))
    lab.run(*site.apps.command(USERS["reports"], *program("s3_create")))


def start_loads(site):
    site.gossamer("apply", "-f", RECIPES / "long-polls.yaml", "-f", RECIPES / "sticky.yaml")
    site.add_load("agent", "etcd")
    site.add_load("watcher", "etcd_watch")
    site.add_load("agent", "mongo", OLD_URI)
    site.add_load("worker", "temporal_worker")
    site.add_load("agent", "temporal")
    site.add_load("reports", "s3", "http://s3:9000")
    site.add_load("reports", "s3", f"http://{FORWARDED_S3}")
    site.add_load("ingress", "chat", "servers")
    site.keeps_working("without a security policy")


def move_mongodb_into_the_mesh(site):
    past_the_mesh = {
        (machine.address, f"mongo-{n}")
        for machine in (*site.servers, site.apps)
        for n in MEMBERS
        if n != machine.number
    }
    lab.expect(
        "authz names the driver and the members, which connect past the mesh",
        lambda: site.clients("direct"),
        past_the_mesh,
        60,
    )
    preview = site.preview(STRICT)
    denied = {(row["caller"], row["service"]) for row in preview["calls"] if row["result"] == "denied"}
    report("the preview of STRICT names them, and nobody else", denied == past_the_mesh, denied ^ past_the_mesh or "")

    renames = (f"10.0.0.{n}:27017=mongo-{n}:27017" for n in MEMBERS)
    lab.run(
        *site.apps.command(
            USERS["agent"], counterparts.python(CLIENTS), RECIPES / "rename_members.py", OLD_URI, *renames
        )
    )
    site.add_load("reports", "mongo", NEW_URI)
    site.keeps_working("while the members of MongoDB get the names of their services")
    print(
        "       waiting about five minutes, until the members close their idle connections to the old addresses",
        flush=True,
    )
    wait("the last connection past the mesh", lambda: time.sleep(10) or not site.clients("direct"), 600)


def require_mutual_tls(site):
    plaintext, result = site.clients("plaintext"), site.preview(STRICT)["result"]
    report("now STRICT would deny nothing", (plaintext, result) == (set(), "allowed"), plaintext or result)
    site.gossamer("apply", "-f", "-", stdin=STRICT)
    site.keeps_working("under STRICT")


def allow_least_privilege(site):
    suggestion = site.gossamer("authz", "suggest")
    allowed = {
        policy["spec"]["targetRefs"][0]["name"]: {
            principal.rpartition("/")[2]
            for rule in policy["spec"].get("rules", [])
            for source in rule["from"]
            for principal in source["source"]["principals"]
        }
        for policy in yaml.safe_load_all(suggestion)
        if policy["spec"]  # not the default deny
    }
    report(
        "authz suggest allows exactly the callers of each service",
        allowed == CALLERS,
        "" if allowed == CALLERS else allowed,
    )

    site.gossamer("apply", "-f", "-", stdin=suggestion)
    site.keeps_working("during the dry run")
    would_deny = site.clients("would_deny")
    report("the dry run would deny nothing", not would_deny and site.clients("would_allow"), would_deny or "")

    enforced = suggestion.replace('dry-run: "true"', 'dry-run: "false"')
    mistake = site.preview(re.sub(r".*/sa/watcher.*\n", "", enforced))
    ended = [(row["principal"], row["service"], row["open"]) for row in mistake["calls"] if row["result"] == "denied"]
    report(
        "without the watcher, the preview warns that its watch would end",
        ended == [("cluster.local/ns/default/sa/watcher", "etcd", 1)],
        ended,
    )
    result = site.preview(enforced)["result"]
    report("the preview of the whole policy denies nothing", result == "allowed", result)
    site.gossamer("apply", "-f", "-", stdin=enforced)
    site.keeps_working("under least privilege", calls=20)

    site.add_load("agent", "mongo", NEW_URI)
    site.add_load("watcher", "etcd_watch")
    site.keeps_working("for clients that start under that policy")
    # Clients repeat some calls without a trace, such as a worker's polls. But the nodes count every attempt.
    bad = [row for row in site.edges() if row["failed"] or row["refused"]]
    report("the nodes have counted no failed or refused call either", not bad, bad or "")


def deny_a_stranger(site):
    (site.apps.node.folder / "services.d/stranger.yaml").write_text(
        json.dumps({"services": [{"name": "stranger", "identity": {"uid": USERS["stranger"]}}]})
    )
    wait("the stranger's name", lambda: site.apps.has_names("stranger"))
    programs = {
        "etcd": ["etcd"],
        "mongo-1": ["mongo", NEW_URI],
        "temporal": ["temporal"],
        "s3": ["s3", "http://s3:9000"],
        "chat": ["chat"],
    }
    attempts = {
        (caller, service): Load(site.apps, caller, *programs[service])
        for caller, service in [*(("stranger", service) for service in programs), ("watcher", "s3")]
    }
    for (caller, service), load in attempts.items():
        first = wait(f"a call of {caller}", load.results)[0]
        load.process.kill()
        report(f"{caller} cannot call {service}", first != "ok", first[:150])

    def refused():
        return {
            (row["caller"].partition("/")[2], row["service"]): row["success_rate"]
            for row in site.edges()
            if row["refused"]
        }

    lab.expect(
        "edges shows these callers as refused, and no others",
        refused,
        dict.fromkeys([*attempts, ("stranger", "mongo-2"), ("stranger", "mongo-3")], 0),
        60,
    )
    status, _ = site.apps.run(USERS["stranger"], "bash", "-c", ": >/dev/tcp/10.0.0.1/27017")
    report("the guard refuses a connection past the mesh", status != 0)
    lab.expect(
        "check on that machine reports the host",
        lambda: site.gossamer("check", machine=site.servers[0]),
        re.escape(site.apps.address),
        60,
    )
    site.keeps_working("while others are denied")


def check_long_polls(site):
    """The polls of the worker's idle queue have lasted a minute, which is beyond the timeout of the other calls."""
    rows = site.json("stat", "temporal", "--by", "route", "--since", "1h")["stat"]
    slowest = {
        rule: max((row["p99_ms"] for row in rows if row["route"].startswith(rule + " ")), default=0)
        for rule in ("polls", "calls")
    }
    report(
        "stat shows the long polls apart from the other calls",
        slowest["polls"] > 50000 and 0 < slowest["calls"] < 30000,
        slowest,
    )


def finish_loads(site):
    for load in reversed(site.loads):  # the worker stays until the last workflow has ended
        load.stop()
    counts = collections.Counter()
    for load in site.loads:
        counts[load.name] += len(load.results())
    failures = [failure for load in site.loads for failure in load.failures()]
    report(
        f"{len(failures)} of {counts.total()} calls have failed",
        not failures,
        ", ".join(f"{n} {name}" for name, n in counts.items()),
    )


def check_sticky_sessions(site):
    servers = collections.Counter((site.apps.home(USERS["ingress"]) / "servers").read_text().split())
    report("both instances of the chat have held conversations", set(servers) == {"m2", "m3"}, dict(servers))
    site.gossamer("delete", "-f", RECIPES / "sticky.yaml")
    load = Load(site.apps, "ingress", "chat")
    failures = lab.poll(load.failures, bool, PATIENCE_S)
    load.process.kill()
    report("without sticky.yaml, a conversation breaks", failures, failures[:1])


def main():
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    try:
        if (
            reason := os.environ.get("GOSSAMER_NOT_PRIVATE")
            or os.getuid()
            and "it needs root, to run each program as its own user"
        ):
            raise counterparts.Missing(reason)
        counterparts.python(CLIENTS)
        for name in SERVERS:
            server(name)
    except counterparts.Missing as why:
        print(f"skipped: {why}")
        return SKIPPED
    if os.getpid() != 1:  # everything is installed, so it needs no network from here on
        os.execv(sys.executable, [*counterparts.PRIVATE, sys.executable, "-B", *sys.argv])

    site = Site(gossamer.Mesh())
    for step in (
        start_servers,
        start_loads,
        move_mongodb_into_the_mesh,
        require_mutual_tls,
        allow_least_privilege,
        deny_a_stranger,
        check_long_polls,
        finish_loads,
        check_sticky_sessions,
    ):
        step(site)
    broken = [
        machine.name for machine in (*site.servers, site.apps) if not machine.node.runs() or machine.node.complaints()
    ]
    report("all nodes still run", not broken, broken or "")
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return 1 if False in lab.results else 0


sys.exit(main())
