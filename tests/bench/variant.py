#!/usr/bin/env python3
"""The node of gossamer.conf.in with one change, for the proxy harness:

    --cmd "large=tests/bench/variant.py build/gossamer {config} large|tests/bench/gossamer.conf.in"

large   1,000 more services with 10 endpoints each (as ServiceEntries, so that they need no
        processes), and a VirtualService for each service, also for the measured one
text, json, envoy   an access log in that format, written to a file
"""
import os
import pathlib
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "net"))

from lib.gossamer import documents, manifest, routes  # noqa: E402
from lib.wait import wait_for  # noqa: E402


def rules(name):
    to = [{"destination": {"host": name}}]
    return routes(name, {"match": [{"uri": {"prefix": "/api"}}], "route": to}, {"route": to})


def entry(name):
    return manifest("ServiceEntry", name, {
        "hosts": [name], "resolution": "STATIC",
        "ports": [{"name": "http", "number": 80, "protocol": "HTTP"}],
        "endpoints": [{"address": f"127.0.9.{i + 1}"} for i in range(10)]})


def store_policy(run, socket):
    """In a first run on another port, so that the harness starts to measure only afterwards."""
    node = subprocess.Popen([*run, "--set", "proxy.outbound=127.0.0.1:0", "--set",
                             f"admin.socket={socket}"], stderr=subprocess.DEVNULL)
    try:
        wait_for("the node", lambda: os.path.exists(socket))
        for first in range(0, 1000, 125):
            objects = [make(f"s{i}") for i in range(first, first + 125) for make in (entry, rules)]
            subprocess.run([run[0], "apply", "-f", "-", "--socket", socket], check=True,
                           input=documents(rules("echo"), *objects), stdout=subprocess.DEVNULL)
    finally:
        node.terminate()
        node.wait()


def main(binary, config, variant):
    own = f"{config}.{os.getpid()}"
    run = [binary, "run", "-c", config, "--set", f"state_dir={own}.state"]
    if variant == "large":
        store_policy(run, f"{own}.sock")
    else:
        run += ["--set", f"access_log.format={variant}", "--set", f"access_log.file={own}.log"]
    os.execv(binary, run)


main(*sys.argv[1:])
