#!/usr/bin/python3
"""The cases of kube/releases.py on five nodes of this machine. The deciding node is killed."""

import contextlib
import os
import subprocess
import sys

import counterparts
from kube import lab, releases
from lib import gossamer
from lib.addresses import new_address


def start_instances(python, stack):
    """Returns (service, instance) for each."""
    spare = ("retried", "v2", "v1")  # it behaves like v1
    for name, version, like in [*((name, v, v) for name in releases.CASES for v in ("v1", "v2")), spare]:
        host = new_address()
        p = subprocess.Popen([python, lab.HERE / "app.py", *releases.app_arguments(name, like, host, 5180)])
        stack.callback(lambda p=p: (p.kill(), p.wait()))
        yield (
            name,
            {"address": f"{host}:5180", "labels": {"version": version}, "health": {"tcp": True, "interval": "500ms"}},
        )


def configure(node, instances):
    names = {name for name, _ in instances}
    node.config["services"] = [
        {
            "name": name,
            "port": 80,
            "protocol": releases.CASES[name].scheme,
            "instances": [i for of, i in instances if of == name],
        }
        for name in names
    ]
    node.take_over()


def run(mesh, stack):
    python = counterparts.python()
    nodes = {node.name: node for node in (mesh.node() for _ in range(5))}
    # The member with the lowest id decides. The caller and the instances are on the others, so that they survive.
    _, caller, *hosts = (
        nodes[m["name"]] for m in sorted(nodes["n1"].json("members")["members"], key=lambda m: m["id"])
    )
    instances = list(start_instances(python, stack))
    for i, node in enumerate(hosts):
        configure(node, instances[i :: len(hosts)])
    for name in releases.CASES:
        mesh.wait_endpoints(name, {i["address"]: "healthy" for of, i in instances if of == name})
    mesh.apply(caller, *(o for name in releases.APPLIED for o in releases.routing(name)))
    mesh.apply(caller, *map(releases.rollout, releases.APPLIED))
    caller.cli(*releases.START)
    releases.check_cases(
        lambda: [node.json("rollout", "status")["rollouts"] for node in mesh.running()],
        lambda name: nodes[name].kill(),
        lambda: releases.pressure(python, lab.HERE / "app.py", env={**os.environ, "PROXY": "%s:%d" % caller.outbound}),
    )


def main():
    try:
        with contextlib.closing(gossamer.Mesh()) as mesh, contextlib.ExitStack() as stack:
            run(mesh, stack)
    except counterparts.Missing as e:
        print(f"SKIPPED {e}")
        return 77
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return int(False in lab.results)


if __name__ == "__main__":
    sys.exit(main())
