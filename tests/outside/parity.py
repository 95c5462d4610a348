#!/usr/bin/python3
"""Runs each scenario directly and through two nodes, in a private network namespace. Needs root.
The scenarios pod_* run on a real dual-stack cluster instead, outside and inside the mesh.

The results must be equal, unless parity.md lists the scenario with its result in the mesh.
"""

import argparse
import concurrent.futures
import contextlib
import ctypes
import glob
import os
import re
import signal
import subprocess
import sys

import counterparts
from kube import lab
from kube import parity as pods
from lib import gossamer

PAGE = counterparts.HERE / "parity.md"


# A way takes servers, and returns the address at which clients reach each of them.
def directly(stack, servers):
    return {s: s.address for s in servers}


def two_nodes(stack, servers):
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    usual = dict.fromkeys(gossamer.PATIENT)  # the default timeouts
    mesh.node(
        timeouts=usual,
        services=[
            {
                "name": f"s{s.port}",
                "port": s.port,
                "protocol": s.protocol,
                "instances": [{"address": "%s:%d" % s.address, "health": {"enabled": False}}],
            }
            for s in servers
        ],
    )
    mesh.node(
        timeouts=usual,
        proxy={"forward": [{"listen": f"127.0.0.3:{s.port + 1000}", "to": f"s{s.port}:{s.port}"} for s in servers]},
    )
    for s in servers:
        mesh.wait_endpoints(f"s{s.port}", {"%s:%d" % s.address: "healthy"})
    stack.callback(lambda: [s.stack.close() for s in servers])  # the nodes would wait for their connections
    return {s: ("127.0.0.3", s.port + 1000) for s in servers}


def outcome(scenario, *args):
    try:
        return str(scenario.run(*args))
    except Exception as e:
        return " ".join(repr(e).split())[:200]


# These two prepare the scenarios, and return {(name, is_meshed): the arguments of outcome()}.
def with_processes(stack, scenarios):
    if ctypes.CDLL(None).unshare(pods.CLONE_NEWNET):
        raise counterparts.Missing("a network namespace needs root")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for name in [n for n in os.environ if n.lower().endswith("_proxy")]:
        del os.environ[name]
    shared = {kind: kind(stack) for kind in {s.kind for s in scenarios} if kind.is_shared}
    jobs = {}
    for way in directly, two_nodes:
        servers = {s: shared.get(s.kind) or s.kind(stack) for s in scenarios}
        addresses = way(stack, set(servers.values()))
        jobs.update({(s.name, way is two_nodes): (s, server, addresses[server]) for s, server in servers.items()})
    return jobs


def with_pods(stack, scenarios):
    stack.enter_context(lab.running("dual-stack"))
    if not lab.is_dual_stack():
        raise counterparts.Missing(f"the cluster in {lab.HOME} has no IPv6")
    lab.pack()
    lab.install()
    stack.callback(lab.delete_namespaces)
    namespaces = {is_meshed: pods.Namespace(stack, is_meshed) for is_meshed in (False, True)}
    for is_meshed, ns in namespaces.items():
        assert all(p.is_captured() == is_meshed for p in ns.pods.values())
    return {(s.name, is_meshed): (s, ns) for s in scenarios for is_meshed, ns in namespaces.items()}


def run(prepare, scenarios):
    """{(name, is_meshed): result}. The scenarios mostly wait, so all run at once."""
    with contextlib.ExitStack() as stack:
        jobs = prepare(stack, scenarios)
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
    except counterparts.Missing as why:
        print(f"skipped: {why}")
        return 77
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # removes the cluster
    names = {s.name for s in SCENARIOS + pods.SCENARIOS}
    if not any(re.search(pattern, name) for name in names):
        parser.error("no scenario matches")
    listed = dict(re.findall(r"`(\w+)`: `([^`]+)`", PAGE.read_text()))
    problems, status = dict.fromkeys(listed.keys() - names, "the page lists it, but it is no scenario"), 0
    # Pods come first, because installing Kubernetes needs this machine's network.
    for prepare, scenarios in (with_pods, pods.SCENARIOS), (with_processes, SCENARIOS):
        if chosen := [s for s in scenarios if re.search(pattern, s.name)]:
            try:
                got = run(prepare, chosen)
                problems.update(
                    {
                        s.name: problem(s.expected, got[s.name, False], got[s.name, True], listed.get(s.name))
                        for s in chosen
                    }
                )
            except counterparts.Missing as why:
                print(f"skipped {len(chosen)} scenarios: {why}")
                status = 77
    for name, why in problems.items():
        print(f"FAILED {name}: {why}" if why else f"{'listed' if name in listed else 'same  '} {name}")
    return 1 if any(problems.values()) else status


sys.exit(main())
