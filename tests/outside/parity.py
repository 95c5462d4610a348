#!/usr/bin/python3
"""Runs each scenario directly and through two nodes, in a private network namespace. Needs root.

The results must be equal, unless examples/joining/README.md lists the scenario with its result in the mesh.
"""
import argparse
import concurrent.futures
import contextlib
import ctypes
import glob
import os
import re
import subprocess
import sys

import counterparts
from lib import gossamer

PAGE = counterparts.HERE.parent.parent / "examples/joining/README.md"
CLONE_NEWNET = 0x40000000


# A way takes servers, and returns the address at which clients reach each of them.
def directly(stack, servers):
    return {s: s.address for s in servers}


def two_nodes(stack, servers):
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    usual = dict.fromkeys(gossamer.PATIENT)  # the default timeouts
    mesh.node(timeouts=usual, services=[
        {"name": f"s{s.port}", "port": s.port, "protocol": s.protocol,
         "instances": [{"address": "%s:%d" % s.address, "health": {"enabled": False}}]} for s in servers])
    mesh.node(timeouts=usual, proxy={"forward": [
        {"listen": f"127.0.0.3:{s.port + 1000}", "to": f"s{s.port}:{s.port}"} for s in servers]})
    for s in servers:
        mesh.wait_endpoints(f"s{s.port}", {"%s:%d" % s.address: "healthy"})
    stack.callback(lambda: [s.stack.close() for s in servers])  # the nodes would wait for their connections
    return {s: ("127.0.0.3", s.port + 1000) for s in servers}


def outcome(scenario, server, address):
    try:
        return str(scenario.run(server, address))
    except Exception as e:
        return " ".join(repr(e).split())[:200]


def run(stack, scenarios, ways):
    """{(name, way): result}. The scenarios mostly wait, so all run at once."""
    shared = {kind: kind(stack) for kind in {s.kind for s in scenarios} if kind.is_shared}
    jobs = {}
    for way in ways:
        servers = {s: shared.get(s.kind) or s.kind(stack) for s in scenarios}
        addresses = way(stack, set(servers.values()))
        jobs.update({(s.name, way): (s, server, addresses[server]) for s, server in servers.items()})
    with concurrent.futures.ThreadPoolExecutor(len(jobs)) as pool:
        return dict(zip(jobs, pool.map(lambda job: outcome(*job), jobs.values())))


def problem(expected, direct, meshed, listed):
    if direct != expected:
        return f"directly: {direct}, instead of {expected}"
    if listed and meshed == direct:
        return "it no longer differs; remove it from the page"
    if meshed != (listed or direct):
        return f"in the mesh: {meshed}, instead of {listed or direct}"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression for the names of scenarios")
    pattern = parser.parse_args().pattern
    os.environ.update(GRPC_ENABLE_FORK_SUPPORT="0", GRPC_VERBOSITY="NONE")
    try:
        sys.path += glob.glob(os.path.dirname(counterparts.python()) + "/../lib/*/site-packages")
        from parity_scenarios import SCENARIOS  # installs the other counterparts
        if ctypes.CDLL(None).unshare(CLONE_NEWNET):
            raise counterparts.Missing("a network namespace needs root")
    except counterparts.Missing as why:
        print(f"skipped: {why}")
        return 77
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for name in [n for n in os.environ if n.lower().endswith("_proxy")]:
        del os.environ[name]
    listed = dict(re.findall(r"`(\w+)`: `([^`]+)`", PAGE.read_text()))
    problems = dict.fromkeys(listed.keys() - {s.name for s in SCENARIOS}, "the page lists it, but it is no scenario")
    chosen = [s for s in SCENARIOS if re.search(pattern, s.name)] or parser.error("no scenario matches")
    with contextlib.ExitStack() as stack:
        got = run(stack, chosen, [directly, two_nodes])
        for s in chosen:
            problems[s.name] = problem(s.expected, got[s.name, directly], got[s.name, two_nodes], listed.get(s.name))
        for name, why in problems.items():
            print(f"FAILED {name}: {why}" if why else f"{'listed' if name in listed else 'same  '} {name}", flush=True)
    return int(any(problems.values()))


sys.exit(main())
