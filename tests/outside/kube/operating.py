"""What the how-to tells an operator to do."""

import base64
import json
import pathlib
import re
import shutil
import sys

import counterparts
from kube import changes, lab, meanings
from kube.lab import (
    STRICT,
    SYSTEM,
    apply,
    client,
    expect,
    gossamer,
    kubectl,
    namespace,
    on_node,
    pod,
    policy,
    ready,
    report,
    service,
)

EXEC = [lab.HERE / "cluster", "kubectl", "-n", SYSTEM, "exec", "ds/gossamer", "--", "gossamer"]
CNI_LIST = "/etc/cni/net.d/10-pods.conflist"


def commands():
    """commands through `kubectl exec`, metrics, and what `check` finds"""
    ns, _, callers = changes.web_and_clients("commands")
    callers[0].call(changes.WEB, 10)
    for command in [
        "version",
        "members",
        "services",
        "endpoints",
        "stat",
        "edges",
        "events",
        "why",
        "get",
        "analyze",
        "node identity",
        "authz",
        "config show",
        f"explain GET http://web.{ns}/",
        "keys rotate --yes",
        "check --wait 80s",
    ]:
        status, output = lab.attempt(*EXEC, *command.split())
        report(command, status == 0, output if status else "")
    expect(
        "the Secret has the rotated key",
        lambda: mesh_key().split()[:1] == gossamer("keys", "export").split()[:1],
        True,
        60,
    )
    for node in lab.nodes():
        expect(
            f"metrics of n{node}",
            lambda: on_node(0, f"curl -sSm9 http://10.89.255.{10 + node}:4191/metrics"),
            "^gossamer_",
            0,
        )
    states = [
        (p / "status").read_text()
        for p in lab.daemons()[1].processes()
        if b"--take-over" in (p / "cmdline").read_bytes()
    ]
    report(
        "the proxy has no privileges", states and all("Uid:\t0\t" not in s and f"CapPrm:\t{0:016}" in s for s in states)
    )

    before = {p.uid: p.restarts for p in lab.daemons().values()}
    with lab.load(callers, changes.WEB) as judge:
        lab.attempt(*EXEC, "run", "--take-over", "--detach")
        judge("a take-over by hand")
    expect("it does not end the container", lambda: {p.uid: p.restarts for p in lab.daemons().values()}, before, 0)

    namespace("only-istio", {"istio-injection": "enabled"})
    kubectl("annotate", "namespace", namespace("only-linkerd", {}), "linkerd.io/inject=enabled")
    for name in ("only-istio", "only-linkerd"):
        expect(f"check names the namespace {name}", lambda: gossamer("check"), name)

    config = json.loads(on_node(1, f"cat {CNI_LIST}"))
    config["plugins"] = [plugin for plugin in config["plugins"] if "gossamer" not in plugin["type"]]
    lab.cluster("node", 1, "sh", "-c", f"cat >{CNI_LIST}.new; mv {CNI_LIST}.new {CNI_LIST}", data=json.dumps(config))
    expect("the entry is restored", lambda: on_node(1, f"cat {CNI_LIST}"), "gossamer")
    report("one rewrite of the list is no finding", "CNI entry" not in gossamer("check"))

    kubectl("patch", "clusterrole", "gossamer", "--type=json", "-p", '[{"op": "remove", "path": "/rules/1"}]')
    try:
        with lab.api_server_down():  # a running watch is not checked again
            pass
        expect("check names a missing permission", lambda: gossamer("check"), "(?i)endpointslices", 60)
    finally:
        kubectl("apply", "-k", lab.EXAMPLE)
    expect("and no longer once it is granted", lambda: "endpointslices" in gossamer("check").lower(), False, 90)


def permissions():
    """the startup taint of a new Node, and the permission to create Events"""
    rules = json.loads(kubectl("get", "clusterrole", "gossamer", "-o", "json"))["rules"]

    def allow(*these):
        kubectl("patch", "clusterrole", "gossamer", "--type=merge", "-p", json.dumps({"rules": these}))

    def checks():
        return "".join(daemon.run("gossamer", "check") for daemon in lab.daemons().values())

    try:
        allow(*(rule for rule in rules if "events" not in rule["resources"]))
        ns = namespace("permissions")
        apply(ns, lab.policy("VirtualService", "wrong", hosts=["web"], wrong=1))
        expect("check names the permission to create Events", checks, "may not create events", 60)
        kubectl("-n", ns, "delete", "virtualservice", "wrong")
        kubectl("taint", "node", "n1", "gossamer.dev/not-ready:NoSchedule")
        expect("check names a taint that stays", checks, "cannot remove its taint", 60)
        allow(*rules, {"apiGroups": [""], "resources": ["nodes"], "verbs": ["patch"]})
        expect(
            "the node removes it when it may",
            lambda: "not-ready" in kubectl("get", "node", "n1", "-o", "jsonpath={.spec.taints}"),
            False,
            60,
        )
    finally:
        allow(*rules)
        lab.attempt(lab.HERE / "cluster", "kubectl", "taint", "node", "n1", "gossamer.dev/not-ready-")


def mesh_key():
    return base64.b64decode(
        kubectl("-n", SYSTEM, "get", "secret", "gossamer-key", "-o", r"jsonpath={.data.mesh\.key}")
    ).decode()


def vm():
    """a VM with an invite calls a pod's Service, and a pod calls the VM's service, by name"""
    ns = namespace("vm")
    apply(ns, STRICT, client("client", 1), pod("web", 2), service("web"), service("legacy", selector=None))
    caller = ready(ns, 2)["client"]
    folder = lab.HOME / "vm"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "key").touch(0o600)
    (folder / "key").write_text(
        kubectl("-n", SYSTEM, "exec", "ds/gossamer", "--", "gossamer", "invite", "vm", "--runs", f"{ns}/legacy")
    )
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
                "services": [{"name": "legacy", "namespace": ns, "instances": [{"address": "127.0.0.1:8080"}]}],
            }
        )
    )
    command = ["env", "GOSSAMER_SOCKET=/run/vm.sock", pathlib.Path(counterparts.BIN).resolve()]

    def call():
        return on_node(0, f"curl -sSm9 -w ' %{{http_code}}' http://web.{ns}.mesh/")

    with (
        lab.beside(sys.executable, lab.HERE / "app.py", "web", "8080"),
        lab.beside(*command, "run", "-c", folder / "gossamer.yaml"),
    ):
        with lab.beside(*command, "capture", "run"):
            expect("the VM calls the pod", call, '"pod": "web"', 30)
            expect("the pod calls the VM", lambda: caller.count("http://legacy/", "pod"), {"n0": 1}, 30)
            apply(ns, policy("VirtualService", "web", hosts=["web"], http=[{"directResponse": {"status": 418}}]))
            expect("a route from kubectl applies on the VM", call, " 418$")
            kubectl("-n", ns, "delete", "virtualservice", "web")
            expect("and so does its deletion", call, " 200$")
        lab.attempt(lab.HERE / "cluster", "node", 0, *command, "node", "leave")


def ingress():
    """the how-to's application, and Traefik in front of it: STRICT and routes apply to its calls"""

    def share(text, count):
        """The canary's percentage, to the nearest ten."""
        versions = re.findall(r'"version":"(.*?)"', text)
        return round(100 * versions.count("v1.1.0") / count, -1) if len(versions) == count else text[-300:]

    def from_outside():
        return share(
            on_node(0, "curl -sSm9 --fail-early -H 'Host: agent.example' 'http://10.89.255.12:30080/[1-200]'"), 200
        )

    lab.import_image(
        "traefik:v3.7", f"{counterparts.conda('traefik=3.7')}/bin/traefik=/usr/bin/traefik", "/usr/bin/true"
    )  # brings ld.so
    ns, traefik = namespace("ai-agents"), lab.ROOT / "examples/ingress/traefik.yaml"
    kubectl("apply", "-f", lab.EXAMPLE / "app.yaml", "-f", lab.EXAMPLE / "article.yaml")
    apply(ns, STRICT)
    kubectl("-n", ns, "wait", "--for=condition=Available", "deploy", "--all", "--timeout=2m")
    expect(
        "the caller logs 90/10", lambda: share(kubectl("-n", ns, "logs", "deploy/caller", "--tail=100"), 100), 10, 60
    )
    try:
        kubectl("apply", "-f", traefik)
        kubectl("-n", "gossamer-example-ingress", "rollout", "status", "deploy/traefik", "--timeout=2m")
        expect("calls from outside get 90/10", from_outside, 10, 60)
        gossamer("split", "ai-agent-svc.ai-agents", "stable=0", "canary=100")
        expect("they follow `split`", from_outside, 100)
    finally:
        gossamer("delete", "WeightOverride", "ai-agent", "-n", ns)
        kubectl("delete", "-f", traefik)


def remove_manifests():
    lab.run(*EXEC, "pods", "uninstall", "--all")
    kubectl("delete", "-k", lab.EXAMPLE)


def expect_no_trace(ns, pods):
    ready(SYSTEM, 0)
    left = {
        p.name: text
        for p in pods.values()
        for text in [
            p.network(
                "sh",
                "-c",
                "nft list tables; ip rule show pref 4140; ip -6 rule show pref 4140; "
                "ip route show table all | grep -E 'table 41|proto 66'",
            )
        ]
        if text
    }
    report("no rule or route is left in the pods", not left, left or "")
    expect(
        "the CNI entry is gone",
        lambda: [n for n in lab.nodes() if "gossamer" in on_node(n, f"cat {CNI_LIST}; ls -A /etc/cni/net.d")],
        [],
        0,
    )
    apply(ns, client("late", 1))
    now = ready(ns, len({p.uid for p in pods.values()}) + 1)
    expect(
        "old, unmeshed and new pods reach the Service",
        lambda: [now[name].count(changes.WEB, count=20) for name in ("client-1", "client-2", "stranger", "late")],
        [{200: 20}] * 4,
        0,
    )


def uninstall():
    """uninstalling leaves every pod working, and installing again captures them"""
    ns, pods, callers = changes.web_and_clients("uninstall", STRICT, changes.stranger())
    expect("STRICT is in effect", pods["v1"].is_guarded, True)
    try:
        with lab.load(callers, changes.WEB) as judge:
            lab.run(*EXEC, "pods", "uninstall", "--all")
            judge("uninstalling under STRICT")
            remove_manifests()
            ready(SYSTEM, 0)
            judge("deleting the DaemonSet")
        expect_no_trace(ns, pods)
    finally:
        lab.install()
    expect(
        "running pods join again",
        lambda: (pods["stranger"].reaches(changes.WEB), callers[0].count(changes.WEB, count=20)),
        (False, {200: 20}),
    )


def preflight():
    """the chart's script finds a closed port and a wrong folder before anything is installed, and leaves nothing behind"""

    def test(*options):
        status, output = lab.attempt(
            lab.HERE / "cluster", "node", 0, "env", "PREFLIGHT_WAIT=30s", lab.EXAMPLE / "chart/preflight", *options
        )
        return f"status {status}: {' '.join(output.split())}"

    def configure_cilium(exclusive):
        apply(
            "kube-system",
            {
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": "cilium-config"},
                "data": {"cni-exclusive": exclusive},
            },
        )

    expect("it refuses to test an installation", test, "^status 2: .*gossamer check", 0)
    remove_manifests()
    try:
        ready(SYSTEM, 0)
        configure_cilium("false")
        expect("this cluster passes", test, f"^status 0: .*Nodes tested: {len(lab.nodes())}$", 0)
        on_node(2, "nft 'table ip wall { chain in { type filter hook input priority 0; udp dport 4190 drop; }; }'")
        configure_cilium("true")
        expect(
            "each obstacle has its cure",
            lambda: test("--set", "cni.binDir=/usr/share"),
            r"^status 1: Node n1 .*4190/udp of 10\.89\.255\.12 hint: open.*hint: --set cni.confDir=/etc/cni/net.d,cni.binDir=/opt/cni/bin"
            r".*\[XX\] Cilium .*cni.exclusive=false",
            0,
        )
        expect(
            "a missing image is named",
            lambda: test("--set", "image.tag=none,image.pullPolicy=Never"),
            "^status 1: .*gossamer:none",
            0,
        )
        expect(
            "nothing is left",
            lambda: (SYSTEM in kubectl("get", "namespaces"), "gossamer" in on_node(1, f"cat {CNI_LIST}")),
            (False, False),
            0,
        )
    finally:
        on_node(2, "nft delete table ip wall")
        kubectl("-n", "kube-system", "delete", "configmap", "cilium-config", "--ignore-not-found")
        lab.install()


def helm():
    """the chart: existing CRDs, providers, `egress: deny`, upgrade and uninstall"""
    crds = ["virtualservices.networking.istio.io", "ratelimits.gossamer.dev", "rollouts.gossamer.dev"]
    values = {
        "egress": "deny",
        "providers": [
            {
                "name": "llm",
                "namespace": "helm",
                "targets": [
                    {"url": f"http://{meanings.OUTSIDE}", "headersSecret": {"name": "provider-keys", "key": "a"}}
                ],
            }
        ],
    }
    release = ["gossamer", lab.EXAMPLE / "chart", "-n", SYSTEM, "--wait", "--timeout=120s"]
    remove_manifests()
    try:
        kubectl("delete", "crd", *crds[1:])
        kubectl("patch", "crd", crds[0], "--type=merge", "-p", '{"spec": {"names": {"shortNames": ["theirs"]}}}')
        kubectl("apply", "-f", lab.EXAMPLE / "namespace.yaml")
        kubectl(
            "-n",
            SYSTEM,
            "create",
            "secret",
            "generic",
            "provider-keys",
            "--from-literal=a=Authorization: Bearer secret",
        )
        lab.cluster("helm", "install", *release, "-f", "-", data=json.dumps(values))
        expect(
            "a missing CRD is created, and an existing one is kept",
            lambda: kubectl("get", "crd", *crds, "-o", "jsonpath={.items[*].spec.names}"),
            "theirs.*RateLimit.*Rollout",
            0,
        )
        lab.wait_for_mesh()
        ns, pods, callers = changes.web_and_clients("helm", STRICT, changes.stranger(), service("llm", selector=None))
        with meanings.outside_servers():
            expect("a provider gets its key", lambda: callers[0].count("http://llm/", "key"), {"Bearer secret": 1})
            kubectl("-n", SYSTEM, "patch", "secret", "provider-keys", "-p", '{"stringData": {"a": "Authorization: b"}}')
            expect("and a new one, without a restart", lambda: callers[0].count("http://llm/", "key"), {"b": 1}, 180)
            expect(
                "egress: deny refuses", lambda: meanings.reaches_outside(callers[0], "files.example"), [False, False], 0
            )
            apply(
                ns,
                policy(
                    "ServiceEntry",
                    "files",
                    hosts=["files.example", "secure.files.example"],
                    resolution="STATIC",
                    endpoints=[{"address": meanings.OUTSIDE}],
                    ports=[
                        {"name": "http", "number": 80, "protocol": "HTTP"},
                        {"name": "tls", "number": 443, "protocol": "TLS"},
                    ],
                ),
            )
            expect(
                "a ServiceEntry allows its hosts",
                lambda: meanings.reaches_outside(callers[0], "files.example"),
                [True, True],
            )
            expect(
                "and no others",
                lambda: meanings.reaches_outside(callers[0], "other.example", meanings.ELSEWHERE),
                [False, False],
                0,
            )
            key = mesh_key()
            with lab.load(callers, changes.WEB) as judge:
                lab.cluster(
                    "helm", "upgrade", *release, "--set", "privileged=true,cni.failOpen=true,networkPolicy=false"
                )
                ready(SYSTEM, len(lab.nodes()))
                judge("helm upgrade")
            report("it keeps the mesh key", key and key == mesh_key())
            expect(
                "it applies the new values",
                lambda: meanings.reaches_outside(callers[0], "other.example", meanings.ELSEWHERE),
                [True, True],
                0,
            )
        lab.cluster("helm", "uninstall", "gossamer", "-n", SYSTEM, "--wait")
        expect_no_trace(ns, pods)
    finally:
        lab.attempt(lab.HERE / "cluster", "helm", "uninstall", "gossamer", "-n", SYSTEM, "--no-hooks")
        kubectl("delete", "namespace", SYSTEM, "--ignore-not-found")
        lab.install()
