"""A Node with cgroup v2, the systemd driver, AppArmor and containerd 2. `stock-node` emulates it, so everything there is slow."""

import contextlib

import counterparts
from kube import lab
from kube.lab import STRICT, SYSTEM, apply, expect, kubectl, namespace, pod, report, service

NODE = 9
SLOW_S = 300
STOCK_NODE = lab.HERE / "stock-node"
# dd joins the container's cgroup and fills its memory. The node is made the kernel's first choice, as if it had taken that memory.
FILL_MEMORY = """
    node=$(pgrep -u 61140 -nx gossamer)
    cd "/sys/fs/cgroup$(cut -d: -f3 /proc/$node/cgroup)" || exit 1
    echo 1000 >/proc/$node/oom_score_adj
    (echo 0 >cgroup.procs; exec dd if=/dev/zero of=/dev/null count=1 bs=$(($(<memory.max) + 50000000)))
    sleep 1
    [ ! -e /proc/$node ]"""
# The network's plugins are then only in the runtime's second folder. The network also writes its list anew.
EMPTY_FIRST_FOLDER = """
    rm /opt/cni/bin/* && cd /etc/cni/net.d &&
    sed '/gossamer-cni/d; s/true}},$/true}}]}/' 10-pods.conflist >/root/list && ! grep -q gossamer /root/list &&
    mv /root/list 10-pods.conflist && rm -f *-gossamer.conflist"""
HAS_ENTRY = "grep -q gossamer-cni /etc/cni/net.d/10-pods.conflist && test -x /opt/cni/bin/gossamer-cni"


def succeeds(script):
    return lab.attempt(STOCK_NODE, "sh", script)[0] == 0


@contextlib.contextmanager
def stock_node():
    status, output = lab.attempt(STOCK_NODE, "install", seconds=3600)
    if status:
        raise counterparts.Missing(" ".join(output.split())[-300:])
    try:
        if lab.has_mesh:
            options = ["-n", SYSTEM, "--set", "cni.trustBinDir=true", "--show-only", "templates/daemonset.yaml"]
            kubectl(
                "apply", "-f", "-", data=lab.cluster("helm", "template", "gossamer", lab.EXAMPLE / "chart", *options)
            )
            lab.wait_for_mesh()
        lab.run(STOCK_NODE, "up", seconds=1200)
        lab.run(STOCK_NODE, "import", lab.image)
        lab.wait("gossamer on the emulated Node", lambda: NODE in lab.daemons(), SLOW_S)
        yield
    finally:
        lab.run(STOCK_NODE, "down")
        kubectl("delete", "pods", "-A", "--field-selector", f"spec.nodeName=n{NODE}", "--force", "--ignore-not-found")
        if lab.has_mesh:
            lab.install()


def start_caller(ns, name):
    """Returns a function for the results of its calls. Under STRICT, a call that skips the mesh gets 403."""
    script = "while :; do wget -qO /dev/null http://web/ && echo served; sleep 1; done"
    container = {"name": "app", "image": "busybox:1", "command": ["sh", "-c", script]}
    apply(ns, pod(name, NODE, spec={"containers": [container], "volumes": []}))
    kubectl("-n", ns, "wait", "--for=condition=Ready", f"pod/{name}", f"--timeout={SLOW_S}s")
    return lambda: kubectl("-n", ns, "logs", name).splitlines()


def modern_node():
    """a Node with cgroup v2 and containerd 2: the kernel kills only the node, and a second CNI folder works"""
    ns = namespace("modern-node")
    apply(ns, STRICT, pod("web", 1), service("web"))
    lab.ready(ns, 1)
    with stock_node():
        calls = start_caller(ns, "first")
        expect("its pods call through the mesh", lambda: calls()[-3:], ["served"] * 3, SLOW_S)

        before, restarts = len(calls()), lab.daemons()[NODE].restarts
        report("the kernel kills the node for lack of memory", succeeds(FILL_MEMORY))
        killed = len(calls())
        expect("the next node serves the pod", lambda: calls()[killed:][-5:], ["served"] * 5, SLOW_S)
        expect("no call has skipped the mesh", lambda: [c for c in calls()[before:] if " 403 " in c], [], 0)
        lab.wait("the pod of gossamer", lambda: NODE in lab.daemons(), SLOW_S)
        expect("the container was not restarted", lambda: lab.daemons()[NODE].restarts, restarts, 0)

        lab.run(STOCK_NODE, "sh", EMPTY_FIRST_FOLDER)
        expect("the plugin returns to a folder without the network's plugins", lambda: succeeds(HAS_ENTRY), True, 60)
        calls = start_caller(ns, "second")
        expect("a new pod is in the mesh from its first call", lambda: calls()[:3], ["served"] * 3, SLOW_S)
