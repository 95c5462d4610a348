#!/usr/bin/python3
"""Real databases and their clients through two nodes. Fails if a connection breaks or a byte differs.

psql, pgbench, redis-cli with SUBSCRIBE and the MariaDB client each keep their connections while both nodes
are reloaded and the mesh key is rotated. Then 1 GB passes in each direction. MariaDB speaks first, and is
declared as `auto`.
"""

import argparse
import contextlib
import glob
import hashlib
import os
import pathlib
import queue
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "net"))

from lib import gossamer  # noqa: E402
from lib.addresses import new_address  # noqa: E402
from lib.tcp import Echo, connect  # noqa: E402
from lib.wait import DEADLINE_S, wait_for  # noqa: E402

SERVICES = {"postgres": (5432, "tcp"), "redis": (6379, "tcp"), "mariadb": (13306, "auto"), "echo": (7000, "tcp")}
PROGRAMS = "initdb postgres psql pgbench redis-server redis-cli mariadb-install-db mariadbd mariadb".split()
SKIPPED = 77
QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}


def start(stack, *args, **kw):
    p = subprocess.Popen(args, **kw)
    stack.callback(lambda: (p.terminate(), p.wait()))
    return p


def accepts(address):
    with contextlib.suppress(OSError), connect(*address):
        return True


def start_servers(stack, host):
    """PostgreSQL refuses to run as root."""
    folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="databases-"))
    own = {"cwd": folder, **QUIET}
    if os.getuid() == 0:
        shutil.chown(folder, own.setdefault("user", "nobody"))
    subprocess.run(["initdb", "-D", "pg", "-U", "test", "-A", "trust", "--no-sync"], check=True, **own)
    with open(f"{folder}/pg/pg_hba.conf", "a") as f:
        f.write("host all all 127.0.0.0/8 trust\n")
    start(stack, "postgres", "-D", "pg", "-h", host, "-p", "5432", "-k", folder, "-F", **own)
    start(stack, "redis-server", "--bind", host, "--protected-mode", "no", "--save", "", **own)
    data = ["--no-defaults", f"--datadir={folder}/my"]
    subprocess.run(["mariadb-install-db", *data, "--auth-root-authentication-method=normal"], check=True, **own)
    start(
        stack,
        "mariadbd",
        *data,
        f"--bind-address={host}",
        "--port=13306",
        f"--socket={folder}/my.sock",
        "--skip-grant-tables",
        "--skip-name-resolve",
        **own,
    )
    Echo(address=(host, 7000))
    wait_for("the servers", lambda: all(accepts((host, port)) for port, _ in SERVICES.values()))


class Session:
    """A client that keeps one connection."""

    def __init__(self, stack, *args):
        self.name, self.lines = args[0], queue.Queue()
        self.process = start(stack, "stdbuf", "-oL", *args, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        threading.Thread(
            target=lambda: [*map(self.lines.put, self.process.stdout), self.lines.put(None)], daemon=True
        ).start()

    def read(self):
        line = self.lines.get(timeout=DEADLINE_S)
        assert line is not None, f"{self.name} has ended"
        return line.strip()

    def ask(self, text):
        print(text, file=self.process.stdin, flush=True)
        return self.read()


def transfer(host, size, halfway):
    """Through the echo server, in both directions at once."""
    sent, got, count, block = hashlib.sha256(), hashlib.sha256(), 0, os.urandom(1_000_000 - 8)

    def send():
        for i in range(size // 1_000_000):
            data = i.to_bytes(8, "big") + block
            sent.update(data)
            s.sendall(data)
        s.shutdown(socket.SHUT_WR)

    with connect(host, 7000) as s:
        sender = threading.Thread(target=send, daemon=True)
        sender.start()
        while data := s.recv(1 << 20):
            got.update(data)
            if count < size // 2 <= count + len(data):
                halfway()
            count += len(data)
        sender.join()
    sent.update(b"bye")
    assert count == size + 3 and got.digest() == sent.digest(), f"{count} bytes came back, or other ones"


def run(stack, seconds):
    servers, host = new_address(), new_address()
    start_servers(stack, servers)
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    there = mesh.node(
        [
            {"name": name, "port": port, "protocol": protocol, "instances": [{"address": f"{servers}:{port}"}]}
            for name, (port, protocol) in SERVICES.items()
        ]
    )
    here = mesh.node(
        proxy={
            "forward": [{"listen": f"{host}:{port}", "to": f"{name}:{port}"} for name, (port, _) in SERVICES.items()]
        }
    )
    mesh.wait_endpoints("echo", there.states("echo"))

    pg = ["-h", host, "-U", "test", "postgres"]
    subprocess.run(["pgbench", "-i", "-s", "2", *pg], check=True, **QUIET)
    psql = Session(stack, "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", *pg)
    mariadb = Session(stack, "mariadb", "--no-defaults", "-h", host, "-P", "13306", "-BNn", "--skip-reconnect")
    redis = Session(stack, "redis-cli", "-h", host, "SUBSCRIBE", "news")
    assert [redis.read() for _ in range(3)] == ["subscribe", "news", "1"]
    loads = [
        start(stack, "pgbench", "-n", "-T", str(seconds), *args, *pg, text=True, stdout=subprocess.PIPE)
        for args in (["-c", "8", "-R", "200"], ["-c", "2", "-R", "20", "-S", "--connect"])
    ]

    def sessions():
        subprocess.run(["redis-cli", "-h", host, "PUBLISH", "news", "hello"], check=True, **QUIET)
        assert [redis.read() for _ in range(3)] == ["message", "news", "hello"]
        return psql.ask("SELECT pg_backend_pid();"), mariadb.ask("SELECT CONNECTION_ID();")

    def rotate():
        here.cli("keys", "rotate")

    first = sessions()
    for name, change in (
        ("reload of the clients' node", here.take_over),
        ("key rotation", rotate),
        ("reload of the servers' node", there.take_over),
        ("key rotation", rotate),
    ):
        time.sleep(seconds / 8)  # for the load between two changes
        change()
        assert sessions() == first and all(p.poll() is None for p in loads)
        print(f"ok    psql, redis-cli and mariadb keep their connections after a {name}")
    for p in loads:
        out = p.communicate()[0]
        assert p.returncode == 0 and "failed transactions: 0 " in out, out
        print(
            "ok    pgbench %s: %s transactions, none failed"
            % (" ".join(p.args[4:-5]), re.search(r"processed: (\d+)", out)[1])
        )
    began = time.monotonic()
    transfer(host, 1_000_000_000, lambda: (rotate(), here.take_over(), there.take_over()))
    print(f"ok    1 GB in each direction, across a rotation and two reloads, in {time.monotonic() - began:.0f} s")
    assert sessions() == first and here.counter("gossamer_mesh_plaintext_connections_accepted_total") == 0
    assert there.counter("gossamer_mesh_plaintext_connections_accepted_total") == 0


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=int, default=90, help="of load; after 60, the old keys are forgotten")
    options = parser.parse_args()
    os.environ["PATH"] += "".join(":" + d for d in ["/usr/sbin", *sorted(glob.glob("/usr/lib/postgresql/*/bin"))])
    if missing := [p for p in PROGRAMS if not shutil.which(p)]:
        print(f"skipped: {', '.join(missing)} not found; install postgresql, redis-server and mariadb-server")
        return SKIPPED
    with contextlib.ExitStack() as stack:
        run(stack, options.seconds)
    return 0


sys.exit(main())
