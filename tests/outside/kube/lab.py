"""What the parts share: the cluster, the mesh, test applications, and the results."""

import collections
import contextlib
import hashlib
import json
import os
import pathlib
import re
import subprocess
import time

import counterparts

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
EXAMPLE = ROOT / "examples" / "kubernetes"
HOME = pathlib.Path(os.environ.get("KUBE_HOME", "/tmp/gossamer-kube"))
SYSTEM, LABEL = "gossamer-system", "gossamer.dev/mesh"
APP = ["python3", "/app.py"]
DEADLINE_S = 90
MODES = {
    "ptp": ("ptp", "nftables", "ipv4", 2),
    "bridge": ("bridge", "iptables", "ipv4", 3),
    "dual-stack": ("ptp", "nftables", "dual", 2),
    "sites": ("ptp", "nftables", "ipv4", 2),
}

results = []
namespaces = []  # of the current part
has_mesh = True
image = HOME / "gossamer-image.tar"


# ---- results ----


def report(what, passed, details=""):
    results.append(bool(passed))
    print(
        f"{'ok    ' if passed else 'FAILED'} {what}{': ' if str(details) else ''}{str(details).strip()[:1500]}",
        flush=True,
    )


def poll(probe, is_good, seconds):
    """The first good value, or else the last one."""
    deadline = time.monotonic() + seconds
    while not is_good(value := probe()) and time.monotonic() < deadline:
        time.sleep(0.3)
    return value


def wait(what, probe, seconds=DEADLINE_S):
    value = poll(probe, bool, seconds)
    assert value, f"gave up waiting for {what}"
    return value


def expect(what, probe, wanted, seconds=15):
    """For changes that take a moment. `wanted` is a value, or a pattern for a text. With 0 seconds, it tries once."""

    def is_good(value):
        return re.search(wanted, value, re.MULTILINE) if isinstance(wanted, str) else value == wanted

    value = poll(probe, is_good, seconds)
    report(what, is_good(value), "" if is_good(value) else f"wanted {wanted!r}, got {value}")


# ---- the cluster ----


def attempt(*args, data=None, seconds=400, **kw):
    """A program's exit status and output."""
    p = subprocess.run(
        [str(arg) for arg in args],
        input=data or "",
        text=True,
        errors="replace",
        timeout=seconds,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        **kw,
    )
    return p.returncode, p.stdout


def run(*args, **kw):
    status, output = attempt(*args, **kw)
    assert status == 0, f"{' '.join(map(str, args))}\n{output}"
    return output


def cluster(*args, **kw):
    return run(HERE / "cluster", *args, **kw)


@contextlib.contextmanager
def running(mode, keep=False):
    """Starts a cluster, and removes it at the end. If one is already running, it uses and keeps that one."""
    cni, proxy, stack, count = MODES[mode]
    exists = HOME.exists()
    try:
        if not exists:
            status, output = attempt(
                HERE / "cluster",
                "up",
                count,
                env={**os.environ, "KUBE_CNI": cni, "KUBE_PROXY": proxy, "KUBE_STACK": stack},
            )
            if status:
                raise counterparts.Missing(f"the cluster does not start: {' '.join(output.split())[-300:]}")
            print(f"==== {mode}, {proxy}\n{output}", end="", flush=True)
        import_host_image()
        yield
    finally:
        if not exists and not keep:
            cluster("down")


@contextlib.contextmanager
def in_cluster(home):
    """Makes all functions of this file use the cluster in another folder."""
    global HOME
    former, HOME = HOME, home
    os.environ["KUBE_HOME"] = str(home)
    try:
        yield
    finally:
        HOME, os.environ["KUBE_HOME"] = former, str(former)


def is_dual_stack():
    return (HOME / "stack").read_text() == "dual\n"


def kubectl(*args, **kw):
    return cluster("kubectl", *args, **kw)


def on_node(node, script):
    return attempt(HERE / "cluster", "node", node, "sh", "-c", script)[1]


@contextlib.contextmanager
def beside(*command):
    """Runs a program on machine 0, which is no node of the cluster."""
    with open(HOME / "0/log/beside.log", "a") as log:
        p = subprocess.Popen(
            [HERE / "cluster", "node", "0", "sh", "-c", 'echo $$; exec "$@" >&2', "sh", *command],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            text=True,
        )
    pid = p.stdout.readline().strip()
    try:
        yield
    finally:
        on_node(0, f"kill {pid}")
        p.communicate(timeout=DEADLINE_S)


@contextlib.contextmanager
def api_server_down():
    cluster("stop", 0, "kube-apiserver")
    try:
        yield
    finally:
        cluster("start", 0, "kube-apiserver")
        wait("the API server", lambda: attempt(HERE / "cluster", "kubectl", "get", "--raw", "/readyz")[0] == 0)


def nodes():
    return range(1, int((HOME / "nodes").read_text()) + 1)


def items(kind, *args):
    return json.loads(kubectl("get", kind, "-o", "json", *args))["items"]


def apply(ns, *objects, verb="apply"):
    kubectl(
        "-n",
        ns,
        verb,
        "--validate=false",
        "-f",
        "-",
        data=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}),
    )


def import_image(name, *sources):
    with open(HOME / "image.tar", "wb") as out:
        subprocess.run([ROOT / "mesh/install/image.py", name, *sources], stdout=out, check=True)
    cluster("import", HOME / "image.tar")


def import_host_image():
    """The image is almost empty. Its pods mount this machine's /usr, and so have Python and curl."""
    folder = HOME / "host"
    if not folder.exists():
        (folder / "tmp").mkdir(parents=True)
        for name in ("bin", "sbin", "lib", "lib64"):
            (folder / name).symlink_to(f"usr/{name}")
    import_image("host:1", f"{folder}=/", f"{HERE / 'app.py'}=/app.py", "/etc/passwd")


# ---- pods ----


class Pod:
    """Commands enter its namespaces directly, which is cheap and needs no API server."""

    def __init__(self, item):
        self.item, self.name, self.uid = item, item["metadata"]["name"], item["metadata"]["uid"]
        self.ip, self.node = item["status"].get("podIP"), int(item["spec"].get("nodeName", "n0")[1:])
        self.ips = [entry["ip"] for entry in item["status"].get("podIPs", [])]
        self.is_ready = any(
            c["type"] == "Ready" and c["status"] == "True" for c in item["status"].get("conditions", [])
        )
        self.restarts = sum(c["restartCount"] for c in item["status"].get("containerStatuses", []))

    def processes(self):
        """The folders in /proc, oldest first, without that of the sandbox."""
        found = []
        for folder in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (
                    self.uid in (folder / "cgroup").read_text()
                    and (folder / "cmdline").read_bytes() not in (b"", b"sleep\0inf\0")
                    and not (folder / "comm").read_text().startswith("runc")
                ):
                    found.append((int((folder / "stat").read_text().rpartition(")")[2].split()[19]), folder))
        return [folder for _, folder in sorted(found)]

    def enter(self):
        process = wait(f"a process in {self.name}", self.processes)[0]
        environment = [
            entry
            for entry in (process / "environ").read_text().split("\0")
            if entry.startswith(("GOSSAMER_", "KUBERNETES_"))
        ]
        return [
            "env",
            "-i",
            "PATH=/usr/sbin:/usr/bin:/bin",
            *environment,
            "nsenter",
            "-t",
            process.name,
            "-n",
            "-m",
            "-u",
            "-p",
        ]

    def run(self, *args):
        return attempt(*self.enter(), *args)[1]

    def call(self, url, count=1, method="GET", seconds=5, host=None):
        return json.loads(run(*self.enter(), *APP, "call", url, count, method, seconds, *[host] * bool(host)))

    def count(self, url, field="status", count=1, **kw):
        """How often each value of a field was in the responses. A failure counts under its status."""
        return dict(collections.Counter(r.get(field, r["status"]) for r in self.call(url, count, **kw)))

    def reaches(self, url, **kw):
        return self.call(url, **kw)[0]["status"] == 200

    def set_status(self, status):
        assert self.reaches(f"http://127.0.0.1:8080/set?status={status}")

    def served(self):
        return self.call("http://127.0.0.1:8080/count")[0]["served"]

    def network(self, *args):
        return attempt("nsenter", "-t", wait(f"a process in {self.name}", self.processes)[0].name, "-n", *args)[1]

    def is_captured(self):
        return "redirect to :4141" in self.network("nft", "list", "ruleset")

    def is_guarded(self):
        return "reject" in self.network("nft", "list", "chain", "inet", "gossamer_guard", "in")


def pods(ns, *args):
    return [Pod(item) for item in items("pods", "-n", ns, *args)]


def ready(ns, count):
    """Waits for that many pods, all ready. A pod is listed by its name, and by its Deployment and node."""
    found = poll(
        lambda: pods(ns), lambda found: len(found) == count and all(p.is_ready for p in found), DEADLINE_S + 2 * count
    )
    assert len(found) == count and all(p.is_ready for p in found), (
        f"pods are not ready:\n{kubectl('-n', ns, 'get', 'pods')}{kubectl('-n', ns, 'events', '--types=Warning')[-1500:]}"
    )
    return {**{f"{p.item['metadata']['labels'].get('app')}@{p.node}": p for p in found}, **{p.name: p for p in found}}


def namespace(name, labels=None):
    kubectl("delete", "namespace", name, "--ignore-not-found")
    apply(
        name,
        {
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {"name": name, "labels": {LABEL: "enabled"} if labels is None else labels},
        },
    )
    namespaces.append(name)
    wait("the service account", lambda: items("serviceaccounts", "-n", name))
    return name


def delete_namespaces():
    if namespaces:
        kubectl("delete", "namespace", "--wait=false", "--ignore-not-found", *namespaces)
    namespaces.clear()


def container(command, folders=(), **fields):
    return {
        "name": "app",
        "image": "host:1",
        "command": command,
        **fields,
        "volumeMounts": [
            {"name": f"v{i}", "mountPath": str(f), "readOnly": True} for i, f in enumerate(["/usr", *folders])
        ]
        + [{"name": "tmp", "mountPath": "/tmp"}],
    }


def pod(name, node, app=None, labels=None, annotations=None, command=None, folders=(), spec=None, **fields):
    """By default it serves HTTP on 8080 and 9090. `fields` are those of its container."""
    if not command:
        command, fields = [*APP, "web", "8080", "9090"], {"startupProbe": probe(tcpSocket={"port": 8080}), **fields}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": app or name, **(labels or {})}, "annotations": annotations or {}},
        "spec": {
            **({"nodeName": f"n{node}"} if node else {}),
            "terminationGracePeriodSeconds": 2,
            "containers": [container(command, folders, **fields)],
            "volumes": [{"name": f"v{i}", "hostPath": {"path": str(f)}} for i, f in enumerate(["/usr", *folders])]
            + [{"name": "tmp", "emptyDir": {}}],
            **(spec or {}),
        },
    }


def client(name, node, **kw):
    return pod(name, node, command=["sleep", "infinity"], **kw)


def probe(**action):
    return {"periodSeconds": 1, "timeoutSeconds": 3, "failureThreshold": 120, **action}


def controller(kind, template, **spec):
    """A Deployment, StatefulSet or Job with the name of the pod."""
    metadata = dict(template["metadata"])
    name = metadata.pop("name")
    if kind != "Job":
        spec["selector"] = {"matchLabels": metadata["labels"]}
    return {
        "apiVersion": "batch/v1" if kind == "Job" else "apps/v1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": {"template": {"metadata": metadata, "spec": template["spec"]}, **spec},
    }


def deployment(name, replicas=2, **kw):
    """Its pods are spread over the nodes."""
    template = pod(name, None, **kw)
    template["spec"]["topologySpreadConstraints"] = [
        {
            "maxSkew": 1,
            "topologyKey": "kubernetes.io/hostname",
            "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": {"matchLabels": template["metadata"]["labels"]},
            "matchLabelKeys": ["pod-template-hash"],
        }
    ]
    return controller("Deployment", template, replicas=replicas)


def service(name, app=None, **spec):
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": {"app": app or name}, "ports": [{"name": "http", "port": 80, "targetPort": 8080}], **spec},
    }


def policy(kind, name, **spec):
    group = (
        "security" if kind in ("AuthorizationPolicy", "PeerAuthentication", "RequestAuthentication") else "networking"
    )
    return {"apiVersion": f"{group}.istio.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def endpoint_slice(name, addresses):
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "addressType": "IPv4",
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "endpoints": [{"addresses": [ip]} for ip in addresses],
        "ports": [{"name": "http", "port": 8080}],
    }


STRICT = policy("PeerAuthentication", "default", mtls={"mode": "STRICT"})


# ---- the mesh ----


def daemons():
    """{node: its ready pod of the DaemonSet}"""
    return {
        p.node: p
        for p in pods(SYSTEM, "-l", "app.kubernetes.io/name=gossamer")
        if p.is_ready and "deletionTimestamp" not in p.item["metadata"]
    }


def gossamer(*args, node=1):
    """The output of a command, through `kubectl exec`."""
    if not has_mesh:
        return ""
    return attempt(HERE / "cluster", "kubectl", "-n", SYSTEM, "exec", daemons()[node].name, "--", "gossamer", *args)[1]


def rows(daemon, command, *args):
    return json.loads(run(*daemon.enter(), "gossamer", command, *args, "-o", "json"))[command]


def states(daemon, ns, name):
    return [e["state"] for e in rows(daemon, "endpoints", "-n", ns) if e["service"] == name]


def settle(ns, **counts):
    """Waits until all nodes know that many healthy endpoints of each service. _ in a name stands for -."""
    if not has_mesh:
        time.sleep(2)  # kube-proxy reports nothing
    for daemon in daemons().values():
        for name, count in counts.items():
            name = name.replace("_", "-")
            wait(
                f"{count} endpoints of {name} on n{daemon.node}",
                lambda: states(daemon, ns, name).count("healthy") >= count,
                30,
            )


def wait_for_policy(ns, *names):
    for daemon in daemons().values():
        wait(
            f"{names} on n{daemon.node}",
            lambda: set(names) <= set(re.findall(r"[\w-]+", daemon.run("gossamer", "get", "-n", ns))),
            30,
        )


def wait_for_mesh():
    status, output = attempt(
        HERE / "cluster", "kubectl", "-n", SYSTEM, "rollout", "status", "ds/gossamer", f"--timeout={DEADLINE_S}s"
    )
    assert status == 0, output + logs()
    for daemon in daemons().values():
        wait("all members", lambda: sum(m["state"] == "alive" for m in rows(daemon, "members")) >= len(nodes()))


def logs():
    return attempt(
        HERE / "cluster",
        "kubectl",
        "-n",
        SYSTEM,
        "logs",
        "-l",
        "app.kubernetes.io/name=gossamer",
        "--prefix",
        "--tail=12",
    )[1]


def pack():
    run(ROOT / "mesh/install/release", "pack", HOME, pathlib.Path(counterparts.BIN).resolve().parent)


def install():
    """The commands of the how-to. If the image has changed, the pods are replaced."""
    cluster("import", image)
    digest, mark = hashlib.sha256(image.read_bytes()).hexdigest(), HOME / "installed"
    was_installed = items("daemonsets", "-n", SYSTEM)
    kubectl("apply", "-k", EXAMPLE)
    attempt(HERE / "cluster", "kubectl", "create", "-f", EXAMPLE / "chart/crds.yaml")  # fails if they exist
    if was_installed and (not mark.exists() or mark.read_text() != digest):
        kubectl("-n", SYSTEM, "rollout", "restart", "ds/gossamer")
    mark.write_text(digest)
    wait_for_mesh()


class Load:
    """Five clients in a pod. `count` reports the requests since the last time, and at least 100 that follow."""

    def __init__(self, caller, url, method):
        self.method = method
        self.process = subprocess.Popen(
            [*caller.enter(), *APP, "load", url, method], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.communicate(timeout=DEADLINE_S)

    def count(self):
        print(file=self.process.stdin, flush=True)
        return collections.Counter(json.loads(self.process.stdout.readline()))


@contextlib.contextmanager
def load(callers, url, method="POST"):
    """Yields a function that reports whether any request has failed since its last call."""
    with contextlib.ExitStack() as stack:
        loads = [stack.enter_context(Load(caller, url, method)) for caller in callers]

        def judge(what):
            counts = sum((each.count() for each in loads), collections.Counter())
            total, good = counts.total(), counts.pop("200", 0)
            report(what, good == total >= 100, f"{total - good} of {total} {method}s failed {dict(counts) or ''}")

        judge("before the change")
        yield judge
