"""Two clusters and a VM in one mesh, as in docs/traffic/multi-cluster.md. These parts run only in the mode `sites`.

    the site default: the usual cluster, and a VM on its machine 0 ── 80 ms each way ── the site east: one Node

Both clusters have a Node n1, the same addresses for pods and Services, and no route to the other's pods.
"""

import base64
import contextlib
import json
import os
import pathlib
import shutil
import sys

import counterparts
from kube import lab
from kube.lab import (
    STRICT,
    SYSTEM,
    apply,
    client,
    deployment,
    expect,
    gossamer,
    kubectl,
    namespace,
    on_node,
    pod,
    policy,
    probe,
    ready,
    report,
    service,
)

WEST, EAST = lab.HOME, lab.HOME.with_name(lab.HOME.name + "-east")
DELAY_MS = 80
WEB = "http://web/"
VM = ["env", "GOSSAMER_SOCKET=/run/vm.sock", pathlib.Path(counterparts.BIN).resolve()]


def east():
    return lab.in_cluster(EAST)


def machine_0(home):
    return (home / "0/pid").read_text().strip()


def link_clusters():
    lab.run("nsenter", "-t", machine_0(EAST), "-n", "ip", "link", "set", "wan-far", "netns", machine_0(WEST))
    lab.cluster(
        "node", 0, "sh", "-ec", "ip link set wan-far up; ip route add 10.90.255.0/24 dev wan-far src 10.89.255.10"
    )
    with east():
        lab.cluster("node", 0, "sh", "-ec", "ip link set wan up; ip route add 10.89.255.0/24 dev wan src 10.90.255.10")


def install_east():
    """The commands of the how-to."""
    key = base64.b64decode(
        kubectl("-n", SYSTEM, "get", "secret", "gossamer-key", "-o", r"jsonpath={.data.mesh\.key}")
    ).decode()
    with east():
        lab.cluster("import", lab.image)
        kubectl("apply", "-f", lab.EXAMPLE / "namespace.yaml")
        kubectl("-n", SYSTEM, "create", "secret", "generic", "mesh-key", "--from-file=mesh.key=/dev/stdin", data=key)
        lab.cluster(
            "helm",
            "install",
            "gossamer",
            lab.EXAMPLE / "chart",
            "-n",
            SYSTEM,
            "--wait",
            "--timeout=120s",
            "--set",
            "site=east,existingSecret=mesh-key",
            "--set",
            "join={10.89.255.11,10.89.255.12}",
        )
        lab.wait("both sites", lambda: sum(m["state"] == "alive" for m in lab.rows(lab.daemons()[1], "members")) >= 4)


def vm_config():
    folder = WEST / "vm"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "key").touch(0o600)
    (folder / "key").write_text(gossamer("invite", "vm"))
    (folder / "gossamer.yaml").write_text(
        json.dumps(
            {
                "state_dir": f"{folder}/state",
                "admin": {"socket": "/run/vm.sock"},
                "gossip": {
                    "join": ["10.89.255.11:4190"],
                    "advertise": "10.89.255.10:4190",
                    "key_file": f"{folder}/key",
                },
            }
        )
    )
    return folder / "gossamer.yaml"


@contextlib.contextmanager
def second_site():
    """Adds the east and the VM to the running cluster, and removes them at the end."""
    with contextlib.ExitStack() as stack:
        stack.callback(gossamer, "node", "forget", "vm")
        stack.callback(lab.wait, "a ready pod, after the outage of the API server", lambda: 1 in lab.daemons())
        stack.callback(lab.attempt, lab.HERE / "cluster", "down", env={**os.environ, "KUBE_HOME": str(EAST)})
        with east():
            print(lab.cluster("up", 1, env={**os.environ, "KUBE_NET": "10.90"}), end="")
            lab.import_host_image()
            lab.cluster(
                "node",
                0,
                "sh",
                "-c",
                f"setsid -f {sys.executable} {lab.HERE / 'wan.py'} {DELAY_MS} >/var/log/wan.log 2>&1",
            )
            lab.wait("the link", lambda: "wan-far" in on_node(0, "ip link"))
        link_clusters()
        stack.enter_context(lab.beside(*VM, "run", "-c", vm_config()))
        install_east()
        yield


def exported(s):
    return {**s, "metadata": {**s["metadata"], "labels": {"gossamer.dev/export": "true"}}}


def from_vm(ns):
    return on_node(0, f"curl -sSm9 -w ' %{{http_code}}' -H 'Host: web.{ns}' http://127.0.0.1:4140/")


def both_sites(name, *objects):
    """A namespace with an exported Service web in each cluster. Returns the west's caller and the east's pod."""
    with east():
        namespace(name)
        apply(name, STRICT, pod("far", 1, app="web"), exported(service("web")), *objects)
        far = ready(name, 1)["far"]
    namespace(name)
    near = deployment(
        "web",
        1,
        readinessProbe=probe(tcpSocket={"port": 8080}),
        spec={"terminationGracePeriodSeconds": 30},
        lifecycle={"preStop": {"sleep": {"seconds": 2}}},
    )
    apply(name, STRICT, client("client", 1), near, exported(service("web")))
    caller = ready(name, 2)["client"]
    lab.settle(name, web=2)
    return caller, far


def sites_of(caller, count=20):
    return sorted(
        {
            "east" if name == "far" else "west" if str(name).startswith("web") else name
            for name in caller.count(WEB, "pod", count)
        },
        key=str,
    )


def failover():
    """a Service fails over to the other cluster and back, under load, also for the VM"""
    ns = "failover"
    caller, far = both_sites(ns)
    expect("the own site comes first", lambda: sites_of(caller), ["west"], 0)
    with lab.load([caller], WEB) as judge:
        kubectl("-n", ns, "scale", "deployment/web", "--replicas=0")
        ready(ns, 1)
        judge("the last pod of the west ends")
        expect("the east answers", lambda: sites_of(caller), ["east"], 0)
        expect("it sees the address of the caller's node", lambda: caller.count(WEB, "peer"), {"10.89.255.11": 1}, 0)
        expect("the VM follows", lambda: from_vm(ns), '"pod": "far"')
        expect(
            "edges shows the sites", lambda: gossamer("edges", "-n", ns), r"default\S* +default +web\.failover +east "
        )
        kubectl("-n", ns, "scale", "deployment/web", "--replicas=1")
        expect("the west takes over again", lambda: sites_of(caller), ["west"], 60)
        judge("the pod comes back")
    report("check passes in the west", lab.attempt(*lab.daemons()[1].enter(), "gossamer", "check")[0] == 0)


def migration():
    """a rollout to a broken site is rolled back, and one to a good site moves the Service"""

    def roll_out():
        return gossamer("rollout", "start", f"web.{ns}", "--to", "east", "--steps", "25,50", "--step-time", "3s")

    ns = "migration"
    caller, far = both_sites(ns)
    far.set_status(500)
    with lab.Load(caller, WEB, "POST"):
        expect("the rollout to a broken site is rolled back", roll_out, "requests to east failed", 0)
    expect("the west has all requests again", lambda: sites_of(caller), ["west"])
    far.set_status(200)
    lab.settle(ns, web=2)
    with lab.load([caller], WEB) as judge:
        expect("the next rollout is promoted", roll_out, "promoted", 0)
        judge("the migration")
    expect("the east has all requests", lambda: sites_of(caller), ["east"], 0)
    expect("also those of the VM", lambda: from_vm(ns), '"pod": "far"')
    with east():
        expect("the east's policy has not changed", lambda: "VirtualService" in gossamer("get", "-n", ns), False, 0)
    for kind, name in ("rollout", "web"), ("vs", "web"), ("dr", "web-versions"):
        gossamer("delete", kind, name, "-n", ns)


def at_home():
    """policy, Services that are not exported, and `helm uninstall` stay in their cluster, also without an API server"""

    def teapot(status):
        return policy("VirtualService", "web", hosts=["web"], http=[{"directResponse": {"status": status}}])

    def stranger(target):
        return on_node(0, f"curl -sm5 -o /dev/null -w '%{{http_code}}' {target.ip}:8080")

    ns = "home"
    caller, far = both_sites(ns, service("private", app="web"), teapot(419))
    apply(ns, service("private", selector=None), teapot(418))
    near = next(p for name, p in ready(ns, 2).items() if name.startswith("web"))
    expect("the VM has its own site's route", lambda: from_vm(ns), " 418$")
    expect("a Service that is not exported has no endpoints", lambda: caller.reaches("http://private/"), False, 0)
    apply(ns, exported(service("private", selector=None)))
    expect(
        "check names a Service that only the caller's side exports",
        lambda: gossamer("check"),
        "another site has private.home",
    )
    report("and its calls still fail", not caller.reaches("http://private/"))
    expect(
        "a pod's address means the own cluster",
        lambda: "far" in caller.count(f"http://{far.ip}:8080/", "pod", seconds=2),
        False,
        0,
    )

    with east():
        apply(
            ns,
            policy("AuthorizationPolicy", "nobody"),
            policy("PeerAuthentication", "default", mtls={"mode": "PERMISSIVE"}),
        )
        expect("the east closes its pod", lambda: stranger(far), "403")
        with lab.api_server_down():
            with lab.in_cluster(WEST):
                apply(ns, policy("AuthorizationPolicy", "everybody", rules=[{}]), teapot(417))
                expect("the west's new policy is in gossip", lambda: from_vm(ns), " 417$")
            expect(
                "without its API server, the east keeps its own policy",
                lambda: {stranger(far) for _ in range(20)},
                {"403"},
                0,
            )
    expect("the west is still STRICT", lambda: stranger(near), "403", 0)
    with lab.api_server_down():
        with east():
            lab.cluster("helm", "uninstall", "gossamer", "-n", SYSTEM, "--wait", "--timeout=120s")
            expect("helm uninstall takes the east's pod out of the mesh", lambda: stranger(far), "200")
        expect("the west, without its API server, stays STRICT", lambda: stranger(near), "403", 0)
        report("and its pods stay captured", near.is_captured() and caller.is_captured())
        expect("its VM keeps the route", lambda: from_vm(ns), " 417$", 0)


PARTS = [failover, migration, at_home]  # the last one uninstalls the east
