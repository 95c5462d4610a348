"""What a developer can see with the plugin of kubectl and the role `viewer`, and what that role does not allow."""

import contextlib
import json
import os
import re
import subprocess

from kube import lab
from kube.lab import SYSTEM, apply, client, expect, kubectl, namespace, pod, ready, report, service, settle

VIEWERS = "gossamer-viewer"


class Developer:
    """A service account that has the role `admin` in one namespace, and the role for viewing."""

    def __init__(self, ns):
        self.config, account = lab.HOME / f"{ns}.kubeconfig", f"--serviceaccount={ns}:developer"
        kubectl("-n", ns, "create", "serviceaccount", "developer")
        kubectl("-n", ns, "create", "rolebinding", "developer", "--clusterrole=admin", account)
        kubectl("-n", VIEWERS, "delete", "rolebinding", ns, "--ignore-not-found")
        kubectl("-n", VIEWERS, "create", "rolebinding", ns, "--role=viewer", account)
        config = json.loads(kubectl("config", "view", "--raw", "--minify", "-o", "json"))
        config["users"][0]["user"] = {
            "token": kubectl("-n", ns, "create", "token", "developer", "--duration=3h").strip()
        }
        config["contexts"][0]["context"]["namespace"] = ns
        self.config.write_text(json.dumps(config))

    def command(self, *args):
        script = 'export KUBECONFIG=$1 PATH=$PATH:$2; shift 2; exec "$@"'
        return [lab.HERE / "cluster", "node", "0", "sh", "-c", script, "sh", self.config, lab.EXAMPLE, *args]

    def kubectl(self, *args, **kw):
        """Its exit status and output."""
        return lab.attempt(*self.command("kubectl", *args), **kw)

    def gossamer(self, *args, **kw):
        return self.kubectl("gossamer", *args, **kw)[1]

    @contextlib.contextmanager
    def dashboard(self):
        """Yields its URL, which is valid on machine 0."""
        command = self.command("setsid", "-w", "sh", "-c", "echo $$; exec kubectl gossamer dashboard")
        with subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        ) as p:
            group = p.stdout.readline().strip()
            try:
                yield p.stdout.readline().strip()
            finally:
                lab.on_node(0, f"kill -s TERM -- -{group}")


def check_commands(developer, ns):
    policy = lab.HOME / "deny.yaml"
    policy.write_text(json.dumps(lab.policy("AuthorizationPolicy", "deny", action="DENY", rules=[{}])))
    expect("stat shows the context's namespace", lambda: developer.gossamer("stat"), rf"^web\.{ns} .* 10 ")
    expect("-n chooses another", lambda: "web" in developer.gossamer("-n", "default", "services"), False, 0)
    expect("explain finds a short name", lambda: developer.gossamer("explain", "GET", "http://web/"), ns, 0)
    expect("endpoints names its Node", lambda: developer.gossamer("endpoints"), r"view of the Node n\d", 0)
    expect(
        "events are from all Nodes",
        lambda: developer.gossamer("events", "-o", "wide"),
        r"(?s)(?=.*at=n1)(?=.*at=n2)",
        0,
    )
    expect("-A shows all", lambda: developer.gossamer("services", "-A"), "kube-dns", 0)
    for command in (
        "edges",
        "why",
        "cost -n default",
        "--help",
        "budgets",
        "check",
        "get -A",
        "rollout status",
        "authz suggest",
    ):
        status, output = developer.kubectl("gossamer", *command.split())
        report(command, status == 0, output if status else "")
    expect(
        "a dry run reads a local file",
        lambda: developer.gossamer("apply", "--dry-run", "-f", policy),
        rf"(?s)(?=.*AuthorizationPolicy {ns}/deny)(?=.*would be denied)",
    )
    expect("so does analyze", lambda: developer.kubectl("gossamer", "analyze", policy)[0], 0, 0)
    for command in (["apply", "-f", policy], ["keys", "export"], ["tap"]):
        expect(f"{command[0]} is refused", lambda: developer.gossamer(*command), "those of a viewer", 0)
    with developer.dashboard() as url:
        address, token = url.split("#token=")
        expect(
            "the dashboard has the figures",
            lambda: lab.on_node(0, f"curl -s -H 'Authorization: Bearer {token}' '{address}api/v1/stat?mesh=true'"),
            '"service":"web"',
            0,
        )


def check_limits(developer):
    name = lab.pods(VIEWERS)[0].name
    for what in (
        f"create pods --subresource=exec -n {SYSTEM}",
        f"get secrets -n {SYSTEM}",
        f"create pods -n {VIEWERS}",
        f"patch pods --subresource=ephemeralcontainers -n {VIEWERS}",
    ):
        report(f"a viewer may not {what}", developer.kubectl("auth", "can-i", *what.split())[0] == 1)
    process = lab.pods(VIEWERS)[0].processes()[0]
    status = (process / "status").read_text()
    report("its pod has no privilege", re.search(r"Uid:\t61141\b", status) and re.search(r"CapBnd:\t0+\n", status))
    report("and no token", not (process / "root/var/run/secrets").exists())
    expect("it sees only its socket", lambda: os.listdir(process / "root/run/gossamer"), ["viewer"], 0)
    expect(
        "so the operators' socket is out of reach",
        lambda: developer.kubectl(
            "-n", VIEWERS, "exec", name, "--", "gossamer", "members", "--socket", "/run/gossamer/viewer/../admin.sock"
        )[0],
        3,
        0,
    )


def viewer():
    """`kubectl gossamer` as a developer, also after an update of the DaemonSet and the loss of a Node"""
    ns = namespace("viewer")
    apply(ns, client("client", 1), pod("web", 2), service("web"))
    caller = ready(ns, 2)["client"]
    settle(ns, web=1)
    caller.call("http://web/", 10)
    before, developer = ready(VIEWERS, 2), Developer(ns)
    check_commands(developer, ns)
    check_limits(developer)
    kubectl("-n", SYSTEM, "rollout", "restart", "ds/gossamer")
    lab.wait_for_mesh()
    expect("it works after an update", lambda: developer.gossamer("members").count(" alive "), len(lab.nodes()))
    report("in the same pods", ready(VIEWERS, 2).keys() == before.keys())
    lost = lab.nodes()[-1]
    for node in lab.nodes()[:-1]:  # as after a drain, both pods are on one Node
        kubectl("cordon", f"n{node}")
    kubectl("-n", VIEWERS, "delete", "pods", "--all")
    ready(VIEWERS, 2)
    kubectl("uncordon", *(f"n{node}" for node in lab.nodes()))
    try:
        lab.cluster("crash", lost)
        expect("it works after the loss of its Node", lambda: developer.gossamer("members"), rf"^n{lost} .* dead ", 180)
    finally:
        lab.cluster("boot", lost)
    lab.wait("the node", lambda: lost in lab.daemons() and lab.daemons()[lost].processes(), 180)
    lab.wait_for_mesh()
