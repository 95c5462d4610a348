#!/usr/bin/env python3
"""Instructions in user space for one small GET, captured and through port 4140.

It must run under tests/net/private.py, as `./run bench captured` does.
It exits with 1 if a captured request on an open connection costs over 3 % more, or if both processes need 12 MiB."""

import argparse
import contextlib
import http.client
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time

REQUESTS, RATIO_MAX, PSS_MAX_KIB = 2000, 1.03, 12 * 1024
CONFIG = """{{ node: bench, state_dir: {0}/state, admin: {{ socket: {0}/admin.sock }}, proxy: {{ workers: {1} }},
    services: [{{ name: web, instances: [{{ address: 127.0.0.1:8080, health: {{ interval: 1h, timeout: 1m }} }}] }}] }}"""
WAYS = {"port 4140": ("127.0.0.1", 4140), "captured": ("web", 80)}


@contextlib.contextmanager
def running(*command):
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as p:
        try:
            yield p
        finally:
            p.terminate()


def send(address, count, reuse=True):
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=60)) as c:
        for _ in range(count):
            c.request("GET", "/", headers={"Host": "web"})
            response = c.getresponse()
            response.read()
            if response.status != 200:
                raise OSError(f"status {response.status}")
            if not reuse:
                c.close()


def await_answer(address):
    for _ in range(600):
        with contextlib.suppress(OSError):
            return send(address, 1)
        time.sleep(0.2)
    sys.exit(f"no response from {address}")


@contextlib.contextmanager
def node(folder, workers, *wrapper):
    (folder / "gossamer.yaml").write_text(CONFIG.format(folder, workers))
    with running(*wrapper, program, "run", "-c", folder / "gossamer.yaml") as p:
        await_answer(WAYS["captured"])
        yield p


def instructions(folder, pid):
    """Of the thread that has executed the most since the last call, which is the worker."""
    subprocess.run(["vgdb", f"--vgdb-prefix={folder}/vgdb", f"--pid={pid}", "dump"], check=True, capture_output=True)
    profiles = list(folder.glob("profile.*-*"))
    most = max(int(n) for p in profiles for n in re.findall(r"^totals: (\d+)", p.read_text(), re.M))
    for p in profiles:
        p.unlink()
    return most


def main(folder):
    ratios = {}
    with (
        running(program, "demo", "serve", "--listen", "127.0.0.1:8080"),
        running(program, "capture", "run", "--socket", folder / "admin.sock") as capture,
    ):
        await_answer(("127.0.0.1", 8080))
        with node(folder, "auto") as p:
            time.sleep(3)
            pss = [
                int(re.search(r"^Pss: +(\d+)", pathlib.Path(f"/proc/{x.pid}/smaps_rollup").read_text(), re.M)[1])
                for x in (p, capture)
            ]
            print(f"idle memory (PSS): node {pss[0] / 1024:.1f} MiB, capture process {pss[1] / 1024:.1f} MiB")
        with node(
            folder,
            1,
            "valgrind",
            "--tool=callgrind",
            "--separate-threads=yes",
            f"--vgdb-prefix={folder}/vgdb",
            f"--callgrind-out-file={folder}/profile",
        ) as p:
            for what, reuse in ("request", True), ("request with a connection of its own", False):
                costs = {}
                for way, address in WAYS.items():
                    send(address, REQUESTS // 4, reuse)
                    instructions(folder, p.pid)
                    send(address, REQUESTS, reuse)
                    costs[way] = instructions(folder, p.pid) / REQUESTS
                ratios[what] = costs["captured"] / costs["port 4140"]
                print(f"{what}: {', '.join(f'{k} {v:.0f}' for k, v in costs.items())}; ratio {ratios[what]:.3f}")
    return int(ratios["request"] > RATIO_MAX or sum(pss) >= PSS_MAX_KIB)


argparse.ArgumentParser(description=__doc__).parse_args()
if not os.path.exists("/etc/gossamer-private"):
    sys.exit(os.environ.get("GOSSAMER_NOT_PRIVATE", __doc__))
program = os.path.abspath(os.environ.get("GOSSAMER_BIN", "build/gossamer"))
with tempfile.TemporaryDirectory() as name:
    sys.exit(main(pathlib.Path(name)))
