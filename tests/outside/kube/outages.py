"""Pods fail closed while gossamer's pod is gone, and the manual's ways to free them work."""

import collections
import contextlib
import json
import os
import pathlib

import counterparts
from kube import changes, lab, meanings, operating
from kube.lab import STRICT, SYSTEM, expect, kubectl, load, pod, ready, report

PREVIOUS = "f8eaa20a"  # the release 0.5.0


@contextlib.contextmanager
def only_on_node(node):
    """Removes gossamer's pods from all other Nodes, and installs it anew at the end."""
    template = {"spec": {"nodeSelector": {"kubernetes.io/hostname": f"n{node}"}}}
    patch = {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}, "template": template}}
    kubectl("-n", SYSTEM, "patch", "ds/gossamer", "-p", json.dumps(patch))
    ready(SYSTEM, 1)
    try:
        yield
    finally:
        kubectl("delete", "-k", lab.EXAMPLE, "--ignore-not-found")
        lab.install()


def replace(node, end):
    former = lab.daemons()[node]
    end(former)
    lab.wait(
        "the next process",
        lambda: (now := lab.daemons().get(node)) and (now.uid, now.restarts) != (former.uid, former.restarts),
    )
    lab.wait_for_mesh()
    ready(SYSTEM, len(lab.nodes()))


def fail_closed():
    """no call reaches a pod past the mesh while gossamer's pod is deleted or killed"""
    probed = pod("probed", 1, livenessProbe=lab.probe(httpGet={"path": "/live", "port": 8080}, failureThreshold=1))
    ns, pods, callers = changes.web_and_clients("fail-closed", meanings.SUBSETS, meanings.weighted(100, 0), probed)
    lab.wait_for_policy(ns, "web")
    lab.wait("the route", lambda: all(set(caller.count(changes.WEB, "pod", 20)) == {"v1"} for caller in callers))
    ends = {"deleted": lambda p: kubectl("-n", SYSTEM, "delete", "pod", p.name), "killed": changes.kill}
    with contextlib.ExitStack() as stack:
        loads = [stack.enter_context(lab.Load(caller, changes.WEB, "POST")) for caller in callers]
        for how, end in ends.items():
            for node in (1, 2):
                for version in ("v1", "v2"):
                    pods[version].set_status(200)  # its counts start again
                replace(node, end)
                counts = sum((each.count() for each in loads), collections.Counter())
                stable, canary = (pods[version].call("http://127.0.0.1:8080/count")[0] for version in ("v1", "v2"))
                report(
                    f"gossamer's pod on n{node} is {how}",
                    stable["served"] >= 100 and stable["anonymous"] == canary["served"] == 0,
                    f"of {counts.total()} POSTs, {canary['served']} reached the canary with weight 0, and "
                    f"{stable['anonymous']} the stable version without an identity; {dict(counts)}",
                )
                expect("calls work again", lambda: [c.count(changes.WEB, "pod", 20) for c in callers], [{"v1": 20}] * 2)
    expect("no liveness probe has failed", lambda: ready(ns, 5)["probed"].restarts, 0, 0)


def unreached():
    """uninstalling names a Node without gossamer, and the manual's command frees the pods there"""
    ns, pods, _ = changes.web_and_clients("unreached", changes.stranger())

    def calls_itself(node):
        return pods[f"client-{node}"].reaches(f"http://{pods[f'v{node}'].ip}:8080/", seconds=2)

    with only_on_node(1):
        others = [node for node in lab.nodes() if node != 1]
        output = lab.gossamer("pods", "uninstall", "--all")
        report("the other Nodes are named", f"stay closed: {', '.join(f'n{n}' for n in others)}\n" in output, output)
        kubectl("delete", "-k", lab.EXAMPLE)
        expect("only the pods of the first Node are free", lambda: (calls_itself(1), calls_itself(2)), (True, False), 0)
        for node in others:
            command = ["--profile=sysadmin", "--image=gossamer:dev", "--", "gossamer", "pods", "uninstall"]
            kubectl("-n", "kube-system", "debug", f"node/n{node}", *command)
        expect("kubectl debug frees the others", lambda: calls_itself(2), True, 60)
        operating.expect_no_trace(ns, pods)


def previous_release():
    """Loads the image gossamer:previous, and returns its chart. $GOSSAMER_PREVIOUS_BIN saves the build."""
    folder = counterparts.FOLDER / f"release-{PREVIOUS}"
    program = pathlib.Path(os.environ.get("GOSSAMER_PREVIOUS_BIN") or folder / "build/gossamer")
    if not folder.exists():
        archive = lab.HOME / "previous.tar"
        if lab.attempt("git", "-C", lab.ROOT, "archive", "-o", archive, PREVIOUS)[0]:
            raise counterparts.Missing(f"this clone lacks the commit {PREVIOUS}")
        folder.mkdir(parents=True)
        lab.run("tar", "-xf", archive, "-C", folder)
    if not program.exists():
        lab.run("meson", "setup", "build", "-Dtests=disabled", "-Doptimization=0", cwd=folder)
        lab.run("ninja", "-C", "build", "gossamer", "gossamer-cni", cwd=folder, seconds=1800)
    environment = {**os.environ, "GOSSAMER_TAG": "previous"}
    lab.run(folder / "mesh/install/release", "pack", lab.HOME / "previous", program.parent, env=environment)
    lab.cluster("import", lab.HOME / "previous/gossamer-image.tar")
    return folder / "examples/kubernetes/chart"


def upgrade():
    """no request fails in an upgrade from the previous release, or on the manual's way back"""
    previous, current = [previous_release(), "--set", "image.tag=previous"], [lab.EXAMPLE / "chart"]

    def roll_out(*chart):
        lab.cluster("helm", "upgrade", "--install", "--reset-values", "gossamer", *chart, "-n", SYSTEM)
        lab.wait_for_mesh()
        ready(SYSTEM, len(lab.nodes()))

    def closed():
        return {" drop" in p.network("nft", "list", "table", "inet", "gossamer_guard") for p in (*callers, pods["v1"])}

    operating.remove_manifests()
    try:
        kubectl("apply", "-f", lab.EXAMPLE / "namespace.yaml")
        roll_out(*previous)
        ns, pods, callers = changes.web_and_clients("upgrade", STRICT, changes.stranger())
        _, _, permissive = changes.web_and_clients("upgrade-permissive")
        with load([*callers, *permissive], changes.WEB) as judge:
            roll_out(*current)
            judge("the upgrade")
            expect("the running pods now fail closed", closed, {True}, 0)
            roll_out(*current, "--set", "cni.failOpen=true")
            roll_out(*previous)
            judge("the way back")
            expect("the pods fail open again", closed, {False}, 0)
            roll_out(*current)
            judge("the second upgrade")
        output = lab.cluster("helm", "uninstall", "gossamer", "-n", SYSTEM, "--wait")
        report("helm uninstall shows the result", "nodes whose pods have left the mesh" in output, output)
        operating.expect_no_trace(ns, pods)
    finally:
        lab.attempt(lab.HERE / "cluster", "helm", "uninstall", "gossamer", "-n", SYSTEM, "--no-hooks")
        kubectl("delete", "namespace", SYSTEM, "--ignore-not-found")
        lab.install()
