"""Memory and descriptors of the DaemonSet's pod on one node."""

import os
import pathlib
import re

from kube import lab
from kube.lab import SYSTEM, apply, expect, namespace, ready, report, service


def small_pod(name, app):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": app}},
        "spec": {
            "nodeName": "n1",
            "terminationGracePeriodSeconds": 0,
            "containers": [
                {"name": "app", "image": "busybox:1", "command": ["httpd", "-f", "-p", "8080", "-h", "/etc"]}
            ],
        },
    }


def call_from_each(pods, url_of):
    """The number of calls that worked."""
    return sum("localhost" in p.run("timeout", "9", "wget", "-qO-", url_of(i)) for i, p in enumerate(pods))


def mebibytes(daemon):
    """The resident memory of its processes, with shared pages counted once, and the working set that `kubectl top` shows."""
    processes = daemon.processes()
    pss = (
        sum(int(re.search(r"^Pss: +(\d+)", (p / "smaps_rollup").read_text(), re.MULTILINE)[1]) for p in processes)
        / 1024
    )
    group = pathlib.Path(
        "/sys/fs/cgroup/memory" + re.search(r":memory:(.*)", (processes[0] / "cgroup").read_text())[1]
    ).parent
    inactive = int(re.search(r"total_inactive_file (\d+)", (group / "memory.stat").read_text())[1])
    return pss, (int((group / "memory.usage_in_bytes").read_text()) - inactive) / 2**20


def fresh_daemon():
    """Earlier parts must not count."""
    old = {p.uid for p in lab.daemons().values()}
    lab.kubectl("-n", SYSTEM, "rollout", "restart", "ds/gossamer")
    lab.wait("the new pods", lambda: not old & {p.uid for p in lab.pods(SYSTEM)}, 180)
    lab.wait_for_mesh()
    return lab.daemons()[1]


def memory():
    """at most 25 MiB with 30 meshed pods, and 60 MiB with 2,000 Services"""
    ns, daemon = namespace("memory"), fresh_daemon()

    def judge(what, limit, services):
        worked = sum(call_from_each(pods, lambda i: f"http://s{(10 * i + k) % services}/hosts") for k in range(10))
        pss, working_set = mebibytes(daemon)
        report(
            what,
            worked == 300 and max(pss, working_set) <= limit,
            f"{pss:.1f} MiB resident, {working_set:.1f} MiB working set, after {worked} of 300 calls worked",
        )

    apply(
        ns,
        *(small_pod(f"p{i}", f"p{i}") for i in range(30)),
        *(service(f"s{i}", f"p{i}") for i in range(30)),
        verb="create",
    )
    pods = set(ready(ns, 30).values())
    lab.settle(ns, **{f"s{i}": 1 for i in range(30)})
    judge("30 pods", 25, 30)

    # The controller writes only 20 EndpointSlices a second, so most Services get theirs from here.
    apply(
        ns,
        *(service(f"s{i}", f"p{i % 30}") for i in range(30, 300)),
        *(service(f"s{i}", selector=None) for i in range(300, 2000)),
        *(
            lab.endpoint_slice(f"s{i}", [f"10.90.{i // 80}.{3 * (i % 80) + k}" for k in (1, 2, 3)])
            for i in range(300, 2000)
        ),
        verb="create",
    )
    expect(
        "the mesh has 300 meshed and 5,100 unmeshed endpoints",
        lambda: sum(bool(re.fullmatch(r"s\d+", e["service"])) for e in lab.rows(daemon, "endpoints", "-n", ns)),
        5400,
        lab.DEADLINE_S,
    )
    judge("2,000 Services", 60, 300)


def descriptors():
    """200 pods that are created and deleted leave no descriptor behind"""
    ns, daemon = namespace("descriptors"), fresh_daemon()
    apply(ns, service("web"))

    def count():
        return sum(
            len(os.listdir(p / "fd")) for p in daemon.processes() if b"ready" not in (p / "cmdline").read_bytes()
        )

    def leases():
        """The addresses of the node's pods. The plugin host-local has a file for each. With the
        first pod, it also creates files for itself, and those stay."""
        return {
            name
            for name in lab.on_node(1, "ls /var/lib/cni/networks/pods").split()
            if re.fullmatch(r"[0-9a-f.:]+", name)
        }

    def churn(names):
        apply(ns, *(small_pod(name, "web") for name in names), verb="create")
        pods = set(ready(ns, len(names)).values())
        lab.settle(ns, web=len(names))
        worked, most = call_from_each(pods, lambda _: "http://web/hosts"), count()
        lab.kubectl("-n", ns, "delete", "pods", "--all", "--wait=false")
        lab.wait("the end of the pods", lambda: leases() <= leased, 180)
        lab.kubectl("-n", ns, "wait", "--for=delete", "pods", "--all", "--timeout=300s")  # kubelet reports it later
        return worked, most

    leased, before = leases(), count()
    worked, most = zip(*(churn([f"p{batch}-{i}" for i in range(50)]) for batch in range(4)))
    after = lab.poll(count, lambda now: now <= before, lab.DEADLINE_S)
    report(
        "no descriptor is left",
        after <= before < max(most) and sum(worked) == 200,
        f"{before} before, {max(most)} with 50 pods, {after} afterwards; {sum(worked)} of 200 calls worked",
    )
