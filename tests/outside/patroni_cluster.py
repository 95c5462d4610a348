#!/usr/bin/python3
"""examples/primary with a real Patroni cluster: two servers with a node each, and a third node for the clients."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import urllib.request

import yaml

import counterparts
from lib import gossamer
from lib.addresses import new_address
from lib.wait import DEADLINE_S, ROOT, wait_for

SKIPPED = 77
WRITE = "INSERT INTO t VALUES (1) RETURNING host(inet_server_addr());"
READ = "SELECT host(inet_server_addr());"


class Programs:
    """PostgreSQL refuses to run as root, and another user may not reach the build. So they run from a copy."""

    def __init__(self, stack):
        version = re.search(r"postgresql-(\d+)", subprocess.getoutput("apt-cache depends postgresql"))
        if not version:
            raise counterparts.Missing("apt does not know the package postgresql")
        unpacked = counterparts.debian(
            "patroni", "python3-etcd", "etcd-server", version[0], f"postgresql-client-{version[1]}"
        )
        self.stack, self.folder = (
            stack,
            pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="patroni-"))),
        )
        usr = shutil.copytree(unpacked / "usr", self.folder / "usr", symlinks=True)
        self.options = {
            "cwd": self.folder,
            "text": True,
            "env": {
                "PATH": f"{usr}/lib/postgresql/{version[1]}/bin:{usr}/bin:/usr/bin:/bin",
                "HOME": self.folder,
                "PYTHONPATH": usr / "lib/python3/dist-packages",
                "LD_LIBRARY_PATH": ":".join(map(str, usr.glob("lib/*-linux-*"))),
            },
        }
        if os.getuid() == 0:
            shutil.chown(self.folder, self.options.setdefault("user", "nobody"))
        self.log = stack.enter_context(open(counterparts.FOLDER / "patroni.log", "w"))

    def start(self, *args, **kw):
        p = subprocess.Popen(args, **{"stdout": self.log, "stderr": self.log, **self.options, **kw})
        self.stack.callback(lambda: (p.terminate(), p.wait()))
        return p

    def psql(self, host):
        return self.start("psql", "-XAtq", "-h", host, "-U", "postgres", stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def once(self, host, query):
        return self.psql(host).communicate(query, DEADLINE_S)[0].strip()


def ask(session, query):
    """Empty if the connection has ended."""
    print(query, file=session.stdin, flush=True)
    return session.stdout.readline().strip()


class Server:
    def __init__(self, programs, mesh, etcd):
        self.host = new_address()
        self.data = programs.folder / self.host
        (programs.folder / f"{self.host}.yaml").write_text(
            json.dumps(
                {
                    "scope": "db",
                    "name": self.host,
                    "etcd3": {"host": etcd},
                    "watchdog": {"mode": "off"},
                    "restapi": {"listen": f"{self.host}:8008", "connect_address": f"{self.host}:8008"},
                    "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 1, "retry_timeout": 8}, "initdb": ["no-sync"]},
                    "postgresql": {
                        "listen": f"{self.host}:5432",
                        "connect_address": f"{self.host}:5432",
                        "data_dir": str(self.data),
                        "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "copy"}},
                        "pg_hba": [f"host {db} all 127.0.0.0/8 trust" for db in ("all", "replication")],
                        "basebackup": {"checkpoint": "fast"},
                        "parameters": {"unix_socket_directories": "", "fsync": "off"},
                    },
                }
            )
        )
        programs.stack.callback(self.kill_postgres)
        self.patroni = programs.start("patroni", f"{self.host}.yaml")
        example = (ROOT / "examples/primary/db.yaml").read_text().replace("127.0.0.1", self.host)
        self.node = mesh.node(yaml.safe_load(example)["services"], start=False)
        self.node.start()

    def kill_postgres(self):
        with contextlib.suppress(OSError):
            os.kill(int((self.data / "postmaster.pid").read_text().split()[0]), signal.SIGQUIT)

    def hands_over(self, to):
        with contextlib.suppress(OSError):
            body = json.dumps({"leader": self.host, "candidate": to.host}).encode()
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                f"http://{self.host}:8008/switchover", body
            )


def run(stack):
    programs, etcd, db, replicas = Programs(stack), new_address(), new_address(), new_address()
    programs.start(
        "etcd",
        f"--listen-client-urls=http://{etcd}:2379",
        f"--advertise-client-urls=http://{etcd}:2379",
        f"--listen-peer-urls=http://{etcd}:2380",
    )
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    mesh.node(
        proxy={
            "forward": [
                {"listen": f"{db}:5432", "to": "db:5432"},
                {"listen": f"{replicas}:5432", "to": "db-replicas:5432"},
            ]
        }
    )

    def leads_to(host, query, server):
        wait_for(
            f"{server.host}; see {programs.log.name}",
            lambda: all(programs.once(host, query) == server.host for _ in range(10)),
            0.3,
        )

    a = Server(programs, mesh, f"{etcd}:2379")
    leads_to(db, "CREATE TABLE IF NOT EXISTS t (n int);" + WRITE, a)
    b = Server(programs, mesh, f"{etcd}:2379")
    leads_to(replicas, READ, b)
    leads_to(db, WRITE, a)
    print("ok    db leads to the primary, and db-replicas to the replica")

    writer, reader = programs.psql(db), programs.psql(replicas)
    assert (ask(writer, WRITE), ask(reader, READ)) == (a.host, b.host)
    wait_for("the switchover", lambda: a.hands_over(b), 1)
    leads_to(db, WRITE, b)
    leads_to(replicas, READ, a)
    assert (ask(writer, READ), ask(reader, READ)) == ("", b.host)
    print("ok    both follow a switchover, and a reader keeps its connection")

    writer = programs.psql(db)
    assert ask(writer, WRITE) == b.host
    for n in mesh.nodes:
        n.take_over()
    assert ask(writer, WRITE) == b.host
    b.patroni.kill()
    wait_for("the writer to lose its connection", lambda: ask(writer, WRITE) == "", 0.1)
    assert programs.once(db, READ) != b.host and programs.once(b.host, WRITE) == b.host
    print("ok    a primary without its Patroni loses its clients, also those from before a reload")

    leads_to(db, WRITE, a)
    assert programs.once(b.host, WRITE) == b.host
    print("ok    after the failover, only the new primary gets writes, although the old one would take them")


try:
    with contextlib.ExitStack() as resources:
        run(resources)
except counterparts.Missing as e:
    print(f"skipped: {e}")
    sys.exit(SKIPPED)
