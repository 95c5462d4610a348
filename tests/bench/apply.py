#!/usr/bin/env python3
"""How long an apply takes until five nodes have confirmed it, as a client of the API sees it."""

import argparse
import contextlib
import pathlib
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "net"))

from lib.gossamer import Mesh, routes, service, subsets  # noqa: E402
from test_invites import invited  # noqa: E402

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--limited", type=int, choices=range(5), default=0, help="how many of the nodes have an invite")
full = 5 - parser.parse_args().limited
with contextlib.closing(Mesh()) as mesh:
    for i in range(5):
        services = [service("tools", {"tcp": True}, v1=mesh.app("v1"), v2=mesh.app("v2"))]
        if i < full:
            mesh.node(services)
        else:
            invite = mesh.nodes[0].cli("invite", f"a{i}", "--runs", "default/tools")[0]
            invited(mesh, invite, services, f"a{i}")[0].start()
    mesh.wait_members()
    mesh.apply(mesh.nodes[0], subsets("tools", "v1", "v2"))
    ms = []
    for i in range(200):
        start = time.perf_counter()
        assert mesh.apply(mesh.nodes[i % full], routes("tools", v1=i + 1, v2=100))["confirmed"] == 5
        ms.append((time.perf_counter() - start) * 1000)
    ms.sort()
    print(f"200 applies, each confirmed by 5 nodes: p50 {ms[99]:.1f} ms, p99 {ms[197]:.1f} ms")
