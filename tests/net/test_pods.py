"""`gossamer pods` and the CNI plugin, with bare namespaces as pods. Run these cases through `private.py --pids`."""

import contextlib
import ctypes
import functools
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import socket
import struct
import subprocess
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

import private
from lib import gossamer, kube, wait
from lib.gossamer import manifest
from lib.http1 import Client
from lib.issuer import Issuer, Spire, secure
from lib.tokens import Key, key_set
from lib.wait import BIN, DEADLINE_S, environment

PLUGIN = pathlib.Path(BIN).with_name("gossamer-cni")
NODE_UID = 61140
RESULT = {"ips": [{"address": "10.8.0.2/24"}], "dns": {}}
LIST = '{"cniVersion": "1.0.0", "name": "pods",\n "plugins": [{"type": "ptp", "mtu": 1.50e3}]}\n'
STRICT = manifest("PeerAuthentication", "strict", {"mtls": {"mode": "STRICT"}})
PORT, PROBE_PORT, EXCLUDED_PORT = 8080, 8081, 8082
wait_for = functools.partial(wait.wait_for, pause_s=0.1)  # most conditions here start a program

pytestmark = [
    pytest.mark.skipif(not PLUGIN.exists(), reason="gossamer-cni needs a static C library"),
    pytest.mark.skipif(
        os.getpid() != 1 or not private.MARK.exists(),
        reason="pods need private namespaces: "
        + os.environ.get("GOSSAMER_NOT_PRIVATE", "run pytest through tests/net/private.py --pids"),
    ),
]


def sh(command):
    return subprocess.run(command, shell=True, check=True, capture_output=True, text=True).stdout


# ---- the plugin alone ----


def test_the_plugin_in_an_empty_chroot(tmp_path):
    shutil.copy(PLUGIN, tmp_path)
    (tmp_path / "meshed").write_text("shop\nother\n")

    def run(command, version="1.0.0", ns="shop", **more):
        config = {
            "cniVersion": version,
            "type": PLUGIN.name,
            "socket": "/none",
            "namespaces": "/meshed",
            "prevResult": RESULT,
            **more,
        }
        p = subprocess.run(
            [shutil.which("chroot"), tmp_path, "/" + PLUGIN.name],
            input=json.dumps(config),
            text=True,
            capture_output=True,
            timeout=DEADLINE_S,
            env={
                "CNI_COMMAND": command,
                "CNI_NETNS": "/meshed" if ns != "shop" else "/missing",
                "CNI_ARGS": f"IgnoreUnknown=1;K8S_POD_NAMESPACE={ns};K8S_POD_UID={uuid.uuid4()}",
            },
        )
        return p.returncode, p.stdout and json.loads(p.stdout)

    for version in "0.3.1", "0.4.0", "1.0.0", "1.1.0":
        assert version in run("VERSION", version)[1]["supportedVersions"]
        assert [run(verb, version) for verb in ("DEL", "CHECK", "GC", "STATUS")] == [(0, "")] * 4
        assert run("ADD", version, "sho") == run("ADD", version, failOpen=True) == (0, RESULT)
        code, error = run("ADD", version)
        assert (code, error["code"], error["cniVersion"]) == (1, 11, version)
    assert run("ADD", namespaces="/missing") == (0, RESULT)
    assert run("FUTURE")[1]["code"] == 4


def test_the_plugin_explains_a_wrong_call():
    def run(**env):
        return subprocess.run(PLUGIN, input="{}", text=True, capture_output=True, timeout=DEADLINE_S, env=env)

    by_hand, first_in_list = run(), run(CNI_COMMAND="ADD")
    assert (by_hand.returncode, by_hand.stdout) == (0, "") and "CNI plugin" in by_hand.stderr
    error = json.loads(first_in_list.stdout)
    assert (first_in_list.returncode, error["code"], error["cniVersion"]) == (1, 6, "1.1.0")


def test_the_plugin_asks_the_next_parent_about_an_unknown_pod(tmp_path):
    start, unknown = 4, 10
    config = {"cniVersion": "1.0.0", "socket": str(tmp_path / "parent"), "namespaces": "/none", "prevResult": RESULT}
    env = {"CNI_COMMAND": "ADD", "CNI_NETNS": "/proc/self/ns/net", "CNI_ARGS": f"K8S_POD_UID={uuid.uuid4()}"}
    with socket.create_server(config["socket"], family=socket.AF_UNIX) as parents, ThreadPoolExecutor(1) as thread:
        parents.settimeout(DEADLINE_S)
        plugin = thread.submit(
            subprocess.run, PLUGIN, input=json.dumps(config), text=True, capture_output=True, env=env
        )
        for reply in unknown, start:
            with parents.accept()[0] as s:
                s.recv(100)
                s.sendall(struct.pack("II", 0, reply))
        assert plugin.result().returncode == 0


# ---- a machine with pods ----


class Pod:
    """A process in a network namespace, and a thread in there. Its servers report the client's port, and then echo."""

    def __init__(self, machine, name, ns="default", labels=None, annotations=None):
        number = len(machine.pods) + 2
        machine.pods.append(self)
        self.machine, self.uid, self.ip, self.ip6 = machine, str(uuid.uuid4()), f"10.8.0.{number}", f"fd00:8::{number}"
        self.thread = ThreadPoolExecutor(1, initializer=private.call, initargs=("unshare", private.CLONE_NEWNET))
        self.process = self.inside(subprocess.Popen, ["sleep", "infinity"])
        sh(f"ip link add pod{number} master pods up type veth peer name eth0 netns {self.process.pid}")
        self.inside(
            sh,
            f"""ip address add {self.ip}/24 dev eth0; ip address add {self.ip6}/64 dev eth0 nodad
                            ip link set eth0 up; ip link set lo up; ip route add default via 10.8.0.1""",
        )
        self.sockets = [
            self.inside(lambda p: socket.create_server(("", p), family=socket.AF_INET6, dualstack_ipv6=True), p)
            for p in (PORT, PROBE_PORT, EXCLUDED_PORT)
        ]
        for listener in self.sockets:
            threading.Thread(target=self._accept, args=(listener,), daemon=True).start()
        self.manifest = kube.pod(
            name,
            "n1",
            self.ip,
            {"app": name, **(labels or {})},
            ns,
            containers=[{"name": "app", "livenessProbe": {"tcpSocket": {"port": PROBE_PORT}}}],
        )
        self.manifest["status"]["podIPs"].append({"ip": self.ip6})
        self.manifest["metadata"].update(uid=self.uid, annotations=annotations or {})

    def inside(self, function, *args):
        return self.thread.submit(function, *args).result()

    def _accept(self, listener):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=listener.accept(), daemon=True).start()

    @staticmethod
    def _serve(s, client):
        with s, contextlib.suppress(OSError):
            s.recv(1)
            s.sendall(f"{client[0].removeprefix('::ffff:')} {client[1]}".encode())
            while data := s.recv(100):
                s.sendall(data)

    def run(self):
        """Its process gets the pod's cgroup. The machine's real cgroups are left alone."""
        text = self.machine.folder / self.uid
        text.write_text(f"0::/kubepods/pod{self.uid}/pause\n")
        private.mount(text, f"/proc/{self.process.pid}/cgroup", None, private.MS_BIND)
        self.machine.api.put(self.manifest)
        return self

    def add(self, netns=None):
        """Starts the installed plugin, as a container runtime does."""
        config = self.machine.chain()[-1]
        ns = self.manifest["metadata"]["namespace"]
        p = subprocess.Popen(
            self.machine.bin / config["type"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={
                "CNI_COMMAND": "ADD",
                "CNI_NETNS": netns or f"/proc/{self.process.pid}/ns/net",
                "CNI_ARGS": f"K8S_POD_NAMESPACE={ns};K8S_POD_UID={self.uid}",
            },
        )
        with p.stdin:
            json.dump({**config, "cniVersion": "1.0.0", "prevResult": RESULT}, p.stdin)
        return p

    def rules(self):
        return self.inside(sh, "nft list ruleset; ip -4 rule; ip -6 rule; ip -4 route show table all")

    def is_captured(self):
        return "redirect to :4141" in self.rules()

    def is_guarded(self):
        """Other chains reject connections too, whatever the policy is."""
        return "reject with tcp reset" in self.inside(sh, "nft list chain inet gossamer_guard in || true")

    def call(self, host, port=PORT):
        self.sockets.append(self.inside(socket.create_connection, (host, port), DEADLINE_S))
        return Call(self.sockets[-1])

    def end(self):
        for s in self.sockets:
            with contextlib.suppress(OSError), s:
                s.shutdown(socket.SHUT_RDWR)
        self.process.kill()
        self.process.wait()
        self.thread.shutdown()


class Call:
    def __init__(self, s):
        self.socket = s
        s.sendall(b"\0")
        self.source, port = s.recv(100).decode().split()
        self.is_proxied = int(port) != s.getsockname()[1]

    def works(self):
        self.socket.sendall(b"ping")
        return self.socket.recv(100) == b"ping"

    def __del__(self):
        self.socket.close()


def reaches(caller, host, port=PORT):
    """caller: None for the host."""
    try:
        return bool(caller.call(host, port) if caller else Call(socket.create_connection((host, port), DEADLINE_S)))
    except (ConnectionError, ValueError):
        return False


def children(process):
    return [int(pid) for pid in pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()]


@contextlib.contextmanager
def paused(process):
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


class Machine:
    def __init__(self, mesh):
        self.folder, self.pods, self.api = mesh.folder, [], kube.ApiServer(mesh.folder)
        self.program, self.environment = BIN, {}
        self.conf, self.bin = self.folder / "net.d", self.folder / "bin"
        for folder in self.conf, self.bin:
            folder.mkdir()
        (self.conf / "10-pods.conflist").write_text(LIST)
        for plugin in "ptp", "bridge":
            (self.bin / plugin).symlink_to("/not/in/this/container")
        for folder in self.folder, self.folder.parent:
            folder.chmod(folder.stat().st_mode | 0o111)
        os.chown(mesh.key, NODE_UID, NODE_UID)
        self.node = mesh.node(start=False, kubernetes=self.api.config())
        self.api.put(
            kube.namespace("default", meshed=True), kube.namespace("plain"), kube.kube_node("n1", subnet="10.8.0.0/24")
        )

    def start(self, wrapper=(), uid=None, options=()):
        """A mount namespace stands for the container."""
        with open(self.node.log_file, "ab") as log:
            self.node.process = subprocess.Popen(
                [
                    "unshare",
                    "-m",
                    "--propagation",
                    "slave",
                    *wrapper,
                    self.program,
                    "pods",
                    "run",
                    "-c",
                    self.node.file,
                    "--cni-conf-dir",
                    self.conf,
                    "--cni-bin-dir",
                    self.bin,
                    *options,
                ],
                stdout=log,
                stderr=log,
                env=environment(POD_UID=uid or str(uuid.uuid4()), **self.environment),
            )
        self.node.exit_code = 0
        return self.node.process

    def ready(self, process):
        assert process.poll() is None, self.node.tail()
        return subprocess.run(
            ["nsenter", "-m", "-t", str(process.pid), BIN, "pods", "ready", "--socket", self.node.socket],
            capture_output=True,
            text=True,
            env=environment(),
        )

    def run(self, **kw):
        process = self.start(**kw)
        wait_for("the parent to be ready", lambda: self.ready(process).returncode == 0)
        return process

    def findings(self):
        return {
            c["name"]: c["message"]
            for c in self.node.api("GET", "check")["check"]
            if c["group"] == "pods" and c["result"] != "ok"
        }

    def has_entry(self):
        """Whether the network's own list has it. That is written after gossamer's copy."""
        return PLUGIN.name in (self.conf / "10-pods.conflist").read_text()

    def chain(self):
        """The plugins that a runtime would run."""
        return json.loads(min(self.conf.glob("[0-9]*")).read_text())["plugins"]


@pytest.fixture
def machine(mesh):
    if int(pathlib.Path("/proc/self/uid_map").read_text().split()[2]) <= NODE_UID:
        pytest.skip("the node runs as another user, which needs root")
    sh("""mount --make-shared /proc; ip link add pods address 02:00:00:00:00:01 up type bridge
          ip address add 10.8.0.1/24 dev pods; ip address add fd00:8::1/64 dev pods nodad""")
    m = Machine(mesh)
    yield m
    for pod in m.pods:
        pod.end()
    try:
        if m.node.runs():
            m.node.stop()
    finally:
        for number in range(len(m.pods)):
            sh(f"ip link delete pod{number + 2} || true")
        m.api.stop()
        sh("ip link delete pods")


def test_running_pods_join_and_leave(machine):
    exclusions = {
        "gossamer.dev/exclude-inbound-ports": str(EXCLUDED_PORT),
        "gossamer.dev/exclude-outbound-ports": str(PROBE_PORT),
        "gossamer.dev/exclude-outbound-ranges": "10.8.0.5/30",
    }
    client, web = (
        Pod(machine, "client", annotations=exclusions).run(),
        Pod(machine, "web", annotations=exclusions).run(),
    )
    plain = Pod(machine, "plain", "plain").run()
    service = kube.kube_service("web", target=PORT, port_name="tcp")
    machine.api.put(service)
    host, before, older = sh("nft list ruleset; ip rule"), plain.rules(), client.call(web.ip)
    idle = Pod(machine, "idle")
    clean = idle.run().rules()
    parent = machine.run()

    status = pathlib.Path(f"/proc/{children(parent)[0]}/status").read_text()
    assert (
        f"Uid:{f'{chr(9)}{NODE_UID}' * 4}" in status
        and "CapPrm:\t0000000000000000" in status
        and "NoNewPrivs:\t1" in status
    )
    wait_for("the Service", lambda: set(machine.node.states("web").values()) == {"healthy"})
    calls = [
        client.call(service["spec"]["clusterIPs"][0], 80),
        client.call(web.ip),
        client.call(web.ip6),
        plain.call(web.ip),
        plain.call(web.ip6),
        client.call(plain.ip6),
    ]
    assert [c.source for c in calls] == [client.ip, client.ip, client.ip6, plain.ip, plain.ip6, client.ip6]
    calls.append(web.call(service["spec"]["clusterIPs"][0], 80))
    assert all(c.is_proxied for c in calls) and older.works()
    assert not any(
        c.is_proxied
        for c in (client.call(plain.ip), client.call(plain.ip6, PROBE_PORT), plain.call(web.ip, EXCLUDED_PORT))
    )
    with pytest.raises(ConnectionRefusedError):
        plain.call(web.ip, 9)
    assert idle.is_captured() and (sh("nft list ruleset; ip rule"), plain.rules(), machine.findings()) == (
        host,
        before,
        {},
    )

    machine.api.put(kube.namespace("default"))
    wait_for("the release", lambda: not client.is_captured() and not web.is_captured())
    wait_for("a pod without connections to be clean", lambda: idle.rules() == clean)
    assert not client.call(web.ip).is_proxied and all(c.works() for c in [*calls, older])
    machine.api.put(kube.namespace("default", meshed=True))
    wait_for("the capture", lambda: client.is_captured() and web.is_captured())
    assert client.call(web.ip).is_proxied and all(c.works() for c in calls)


def test_new_pods_wait_for_their_capture(machine):
    machine.api.put(STRICT)
    parent = machine.run()
    processes = [parent.pid, *children(parent)]

    def namespaces_and_sockets():
        links = []
        for fd in (fd for pid in processes for fd in pathlib.Path(f"/proc/{pid}/fd").iterdir()):
            with contextlib.suppress(FileNotFoundError):
                links.append(os.readlink(fd))
        return sum(link.startswith(("net:", "socket:")) for link in links)

    before = namespaces_and_sockets()
    new, other = Pod(machine, "new"), Pod(machine, "other", labels={"gossamer.dev/mesh": "disabled"})
    plugins = [new.add(), other.add()]
    wait_for(
        "both requests",
        lambda: sum("net:" in line for line in sh(f"ls -l /proc/{parent.pid}/fd || true").splitlines()) == 3,
    )
    assert [p.poll() for p in plugins] == [None, None]
    machine.api.put(new.manifest, other.manifest)
    assert [(json.load(p.stdout), p.wait()) for p in plugins] == [(RESULT, 0)] * 2
    assert new.is_captured() and new.is_guarded() and not other.is_captured()
    assert new.call(other.ip).is_proxied and not reaches(other, new.ip)

    late, busy = Pod(machine, "late").run(), Pod(machine, "busy")
    with busy.inside(socket.create_server, ("", 4142)):
        busy.run()
        wait_for("the findings", lambda: machine.findings().keys() == {"late", "captured"})
        assert "default/late" in machine.findings()["late"] and "port 4142" in machine.findings()["captured"]
        assert not busy.is_captured()
    wait_for("the next try", busy.is_captured)
    machine.api.delete(new.manifest, other.manifest, late.manifest, busy.manifest)
    wait_for("all descriptors to be closed", lambda: namespaces_and_sockets() <= before)


def test_a_node_that_has_just_joined(machine):
    def taints():
        return [t["key"] for t in machine.api.all("nodes")[0]["spec"]["taints"]]

    def finding():
        return [c for c in machine.node.api("GET", "check")["check"] if c["name"] == "taint"]

    joined = kube.kube_node("n1", subnet="10.8.0.0/24")
    joined["metadata"]["creationTimestamp"] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    joined["spec"]["taints"] = [
        {"key": key, "effect": "NoSchedule"} for key in ("gpu", "gossamer.dev/not-ready", "spot")
    ]
    machine.api.put(joined)
    early = Pod(machine, "early").run()
    (machine.bin / "ptp").unlink()  # so the entry cannot be installed
    machine.run()
    assert early.is_captured() and "default/early" in machine.findings()["late"]
    assert not [r for r in machine.api.requests if r[0] == "PATCH"]
    machine.api.fail("nodes", *[422] * 1000)
    (machine.bin / "ptp").touch()
    assert "422" in wait_for("the finding", finding)[0]["message"]
    machine.api.fail("nodes")
    wait_for("the next attempt", lambda: taints() == ["gpu", "spot"])
    assert machine.has_entry()
    wait_for("the finding to end", lambda: not finding())


def test_a_deleted_namespace_leaves_no_warning(machine):
    def findings():
        return {c["name"] for c in machine.node.api("GET", "check")["check"] if c["result"] != "ok"}

    machine.node.config["egress"] = "deny"
    machine.node.write()
    shop, db = kube.namespace("shop", meshed=True), Pod(machine, "db").run()
    machine.api.put(shop, manifest("AuthorizationPolicy", "none", {}))
    web, stranger = Pod(machine, "web", "shop").run(), Pod(machine, "stranger", "plain").run()
    machine.run()
    assert reaches(stranger, web.ip) and not reaches(web, db.ip)
    for i in range(128):
        with web.inside(socket.create_connection, ("192.0.2.9", 80), DEADLINE_S) as s:
            s.sendall(f"GET / HTTP/1.1\r\nHost: h{i}.example\r\n\r\n".encode())
            assert s.recv(5) == b"HTTP/"
    wait_for("the findings", lambda: {"plaintext_clients", "outside-hosts", "requests-refused"} <= findings())
    machine.api.delete(web.manifest, shop)
    wait_for("their end", lambda: not {"plaintext_clients", "outside-hosts"} & findings())
    assert "shop" not in json.dumps(machine.node.api("GET", "check")["check"])


def test_check_reports_the_shares_of_pods(machine):
    def findings():
        return {c["name"]: c["message"] for c in machine.node.api("GET", "check")["check"]}

    count = 16384 * 3 // 4 + 10
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 19000:
        pytest.skip("the limit of open files is too low")
    machine.node.config["proxy"]["workers"] = 1
    machine.node.config["egress"] = "deny"
    machine.node.write()
    greedy, other = Pod(machine, "greedy").run(), Pod(machine, "other").run()
    web = kube.kube_service("other", target=PORT)
    machine.api.put(web)
    machine.run()

    def ask(pod, host, address="192.0.2.9"):
        with pod.inside(socket.create_connection, (address, 80), DEADLINE_S) as s:
            s.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            return s.recv(5) == b"HTTP/"

    assert all(ask(greedy, f"h{i}.example") for i in range(127)) and "outside-hosts" not in findings()
    assert ask(greedy, "last.example") and findings()["outside-hosts"].endswith(": default")
    address = web["spec"]["clusterIPs"][0]
    greedy.inside(
        lambda: greedy.sockets.extend(socket.create_connection((address, 80), DEADLINE_S) for _ in range(count))
    )
    wait_for("the finding", lambda: "pod-connections" in findings())
    wait_for("the log", lambda: machine.node.logged("pod.connections_limited"))
    assert ask(other, "nobody.example") and not reaches(greedy, other.ip)
    assert reaches(None, greedy.ip, PROBE_PORT)  # else kubelet would restart it


def test_a_new_pod_may_get_the_namespace_number_of_a_released_one(machine):
    def number(pod):
        return os.stat(f"/proc/{pod.process.pid}/ns/net").st_ino

    former, web = Pod(machine, "former").run(), Pod(machine, "web").run()
    machine.run()
    former.manifest["metadata"]["labels"]["gossamer.dev/mesh"] = "disabled"
    machine.api.put(former.manifest)
    wait_for("the release", lambda: "table inet" not in former.rules() and not former.is_captured())
    free = number(former)
    former.end()
    wait_for("the end of its namespace", lambda: "pod2" not in sh("ip -brief link"))
    new = next((pod for pod in (Pod(machine, f"new{i}") for i in range(20)) if number(pod) == free), None)
    if not new:
        pytest.skip("another process has got the number")
    plugin = new.add()
    machine.api.put(new.manifest)
    assert plugin.wait() == 0 and new.call(web.ip).is_proxied


def test_a_trusted_folder_needs_no_other_plugin(machine):
    (machine.bin / "ptp").unlink()
    machine.run(options=["--trust-cni-bin-dir"])
    assert machine.has_entry() and (machine.bin / PLUGIN.name).exists() and "cni" not in machine.findings()


def test_the_entry_is_restored(machine):
    (machine.bin / "ptp").unlink()
    machine.run()
    path = machine.conf / "10-pods.conflist"
    assert "another folder" in machine.findings()["cni"] and path.read_text() == LIST
    (machine.bin / "ptp").touch()
    wait_for("the entry", machine.has_entry)
    assert (machine.bin / PLUGIN.name).read_bytes() == PLUGIN.read_bytes()
    path.write_text(LIST.replace("1.50e3", "1400"))
    wait_for("the entry", machine.has_entry)
    assert machine.chain()[0]["mtu"] == 1400
    path.write_text(LIST)
    wait_for("the entry", lambda: machine.has_entry() and "cni" not in machine.findings())

    copy = machine.conf / "10-pods-gossamer.conflist"
    (machine.folder / "new").write_text(
        json.dumps({**json.loads(copy.read_text()), "plugins": [*machine.chain(), {"type": "istio-cni"}]})
    )
    (machine.folder / "new").rename(copy)
    path.write_text(LIST)
    wait_for("the entry", machine.has_entry)
    assert [p["type"] for p in machine.chain()] == ["ptp", PLUGIN.name, "istio-cni"]

    single = '{"cniVersion": "0.3.1", "name": "one", "type": "bridge"}'
    (machine.conf / "1-one.conf").write_text(single)
    wait_for("the entry to move", lambda: path.read_text() == LIST)
    assert [p["type"] for p in machine.chain()] == ["bridge", PLUGIN.name]
    machine.node.cli("pods", "uninstall")
    assert {p.name: p.read_text() for p in machine.conf.iterdir()} == {"1-one.conf": single, path.name: LIST}


def test_the_entry_outlasts_a_rewrite_while_gossamer_is_down(machine):
    def delete_a_pod():
        subprocess.run(PLUGIN, input=json.dumps(entry), text=True, env={"CNI_COMMAND": "DEL"}, check=True)

    machine.run()
    machine.node.stop()
    path, entry = machine.conf / "10-pods.conflist", machine.chain()[-1]
    path.write_text(LIST.replace("1.50e3", "1400"))
    assert [p["type"] for p in machine.chain()] == ["ptp", PLUGIN.name]
    assert Pod(machine, "plain", "plain").add().wait() == 0 and machine.chain()[0]["mtu"] == 1400

    path.unlink()  # the network is replaced, so its old plugin fails
    (machine.conf / "20-new.conflist").write_text(new := LIST.replace("ptp", "bridge"))
    delete_a_pod()
    assert [p["type"] for p in machine.chain()] == ["bridge", PLUGIN.name]
    machine.node.cli("pods", "uninstall", "--cni-conf-dir", str(machine.conf))
    delete_a_pod()
    assert {p.name: p.read_text() for p in machine.conf.iterdir()} == {"20-new.conflist": new}


def test_lists_that_other_programs_have_taken_over(machine):
    machine.run()
    copy, backup = machine.conf / "10-pods-gossamer.conflist", machine.conf / "10-pods.conflist.cilium_bak"
    (machine.folder / "new").write_text(
        json.dumps({"cniVersion": "0.3.1", "name": "m", "type": "ptp", "clusterNetwork": str(copy)})
    )
    (machine.folder / "backup").write_text((machine.conf / "10-pods.conflist").read_text())
    (machine.folder / "backup").rename(backup)
    (machine.folder / "new").rename(machine.conf / "00-multus.conf")
    wait_for("our entry to leave both", lambda: PLUGIN.name not in copy.read_text() and backup.read_text() == LIST)
    machine.node.cli("pods", "uninstall")
    assert list(machine.conf.glob("*gossamer*")) == [copy]  # Multus could start no pod without it


def test_a_contested_entry_is_an_error(machine):
    def act_as_cilium():
        for copy in machine.conf.glob("*-gossamer.conflist"):
            copy.rename(f"{copy}.cilium_bak")
        return machine.node.logged("cni.contested")

    machine.run()
    wait_for("the finding", lambda: act_as_cilium() and "keeps removing" in machine.findings().get("cni", ""))
    wait_for("its end", lambda: "cni" not in machine.findings())
    assert sorted(p.name for p in machine.conf.iterdir()) == ["10-pods-gossamer.conflist", "10-pods.conflist"]


def test_the_temporary_file_causes_no_new_attempt(machine):
    """On a full disk, each attempt creates and removes this file. An edit through a link causes no event."""
    process = machine.run()
    assert "cni" not in machine.findings()
    os.link(machine.conf / "10-pods.conflist", machine.folder / "link")

    def edit_outlasts_the_file():
        (machine.folder / "link").unlink()
        os.link(machine.conf / "10-pods.conflist", machine.folder / "link")
        (machine.folder / "link").write_text(LIST)
        (machine.conf / ".gossamer.tmp").touch()
        if all(machine.ready(process).returncode == 0 and not machine.has_entry() for _ in range(10)):
            return True
        # The events of the parent's own installation may have caused this repair. After each repair,
        # the parent looks again in 2 s, and nothing shows when. That would undo the next edit too.
        time.sleep(2.5)
        return False

    wait_for("an edit that lasts", edit_outlasts_the_file)
    (machine.conf / "other").touch()
    wait_for("the entry", machine.has_entry)


def test_a_node_that_is_not_ready_holds_only_meshed_pods(machine):
    machine.node.state.mkdir(parents=True, exist_ok=True)
    (machine.node.state / "mesh.state").write_text("damaged")
    new, plain = Pod(machine, "new"), Pod(machine, "plain", "plain")
    machine.api.put(new.manifest, plain.manifest)
    parent = machine.start()
    wait_for("the entry", lambda: machine.has_entry() and (machine.node.state / "meshed-namespaces").exists())
    held, refused = new.add(), plain.add("/proc/1/ns/net")
    assert (refused.wait(), plain.add().wait(), held.poll(), machine.ready(parent).returncode) == (0, 0, None, 1)
    machine.node.cli("node", "open")
    assert held.wait() == 0 and new.is_captured()


def test_a_pod_with_its_own_label_waits_while_gossamer_is_down(machine):
    def held():
        return sh(f"cat {machine.node.state}/meshed-namespaces || true").split()

    machine.api.put(kube.namespace("mixed"), kube.namespace("kube-system"))
    machine.run()
    label = {"gossamer.dev/mesh": "enabled"}
    first = [Pod(machine, "first", ns, label).run() for ns in ("kube-system", "mixed")]
    wait_for("the captures", lambda: all(pod.is_captured() for pod in first))
    wait_for("the list", lambda: held() == ["default", "mixed"])
    machine.node.stop()
    second = Pod(machine, "second", "mixed", label)
    machine.api.put(second.manifest)
    plugin = second.add()
    assert Pod(machine, "plain", "plain").add().wait() == 0 and plugin.poll() is None
    machine.run()
    assert (plugin.wait() == 0 or second.add().wait() == 0) and second.is_captured()
    machine.api.delete(second.manifest, *(pod.manifest for pod in first))
    wait_for("the end of the hold", lambda: held() == ["default"])


def test_an_invalid_exclusion_is_reported(machine):
    Pod(machine, "web", annotations={"gossamer.dev/exclude-inbound-ports": "8000-9000"}).run()
    machine.run()
    assert "default/web" in machine.findings()["exclusions"]


def test_a_pod_that_a_provider_hides_keeps_its_policy(machine):
    client, llm = Pod(machine, "client").run(), Pod(machine, "llm").run()
    serve(llm, 9000, lambda *_: b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n")  # the body never comes
    machine.api.put(kube.kube_service("llm", target=9000))
    machine.node.config["external"] = [{"name": "llm", "targets": ["http://127.0.0.1:9"]}]
    machine.node.write()
    machine.run()

    def call():
        s = client.inside(socket.create_connection, (llm.ip, 9000), DEADLINE_S)
        s.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        return s

    with call() as s:
        assert s.recv(4096).startswith(b"HTTP/1.1 200")
        targets = [{"group": "", "kind": "Service", "name": "llm"}]
        machine.api.put(manifest("AuthorizationPolicy", "closed", {"targetRefs": targets}))
        with contextlib.suppress(ConnectionResetError):
            assert s.recv(4096) == b""
    with call() as s:
        assert s.recv(4096).startswith(b"HTTP/1.1 403")


def test_a_user_of_the_host_cannot_hide_a_pod(machine):
    with subprocess.Popen(
        ["setpriv", "--reuid", "1000", "unshare", "-Un", "sh", "-c", "echo; read line"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as impostor:
        if not impostor.stdout.readline():
            pytest.skip("users cannot create namespaces")
        web = Pod(machine, "web").run()
        private.mount(machine.folder / web.uid, f"/proc/{impostor.pid}/cgroup", None, private.MS_BIND)
        machine.start()
        wait_for("the capture", web.is_captured)


def test_a_pod_that_is_deleted_during_its_capture(machine):
    def wait_pods(count):
        wait_for("the view", lambda: f"{count} pods here" in str(machine.node.api("GET", "check")))
        machine.api.put(kube.namespace(f"later{count}", meshed=True))
        wait_for("the next batch", lambda: f"later{count}" in sh(f"cat {machine.node.state}/meshed-namespaces || true"))

    parent, web = machine.run(), Pod(machine, "web")
    plugin = web.add()
    wait_for("the request", lambda: sh(f"ls -l /proc/{parent.pid}/fd || true").count("net:") == 2)  # one is the host's
    with paused(parent):
        machine.api.put(web.manifest)
        wait_pods(1)
        machine.api.delete(web.manifest)
        wait_pods(0)
    plugin.kill()
    plugin.wait()
    machine.node.cli("pods", "uninstall")


def test_a_pod_cannot_choose_its_address(machine):
    web = Pod(machine, "web")
    web.inside(sh, "ip address flush dev eth0; ip address add 10.8.0.99/24 dev eth0")
    web.run()
    machine.run()
    assert wait_for("its addresses", lambda: machine.node.states("pods")).keys() == {
        f"{web.ip}:4142",
        f"[{web.ip6}]:4142",
    }


def test_updates_crashes_and_the_end(machine):
    client, web, plain = Pod(machine, "client").run(), Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    clean, uid = web.rules(), str(uuid.uuid4())
    machine.api.put(STRICT)
    old = machine.run(uid=uid)
    wait_for("the guard", web.is_guarded)

    os.kill(children(old)[0], signal.SIGKILL)
    wait_for("another node", lambda: machine.node.logged("node.exited"))
    stream = client.call(web.ip)
    assert stream.is_proxied and not reaches(plain, web.ip)
    assert (
        "rollout restart"
        in subprocess.run(
            [BIN, "run", "--take-over", "-c", machine.node.file], capture_output=True, text=True, env=environment()
        ).stderr
    )

    new = machine.run()
    assert machine.ready(old).returncode == 0
    old.terminate()
    assert client.call(web.ip).is_proxied and not reaches(plain, web.ip) and stream.works()
    del stream
    assert old.wait(DEADLINE_S) == 0
    again = machine.run(uid=uid)  # kubelet has restarted the old pod's container
    assert not children(again) and client.call(web.ip).is_proxied
    new.kill()
    new.wait()
    wait_for("the old pod to serve again", lambda: children(again) and web.is_captured())
    assert client.call(web.ip).is_proxied

    machine.node.stop()
    assert not web.is_captured() and machine.has_entry()
    ways = [(plain, web.ip, PORT), (plain, web.ip6, PORT), (plain, web.ip, PROBE_PORT), (None, web.ip, PORT)]
    assert not any(reaches(*way) for way in ways)
    assert reaches(None, web.ip, PROBE_PORT) and reaches(None, web.ip6, PROBE_PORT)

    machine.run()
    stream = client.call(web.ip)
    assert machine.node.request("GET", "/api/v1/pods/uninstall")[0] == 405
    machine.node.cli("pods", "uninstall", "--all")
    assert stream.is_proxied and stream.works() and all(reaches(*way) for way in ways) and not machine.has_entry()
    del stream
    own, last = next(machine.folder.rglob("pods/active")).resolve(), machine.node.process
    last.terminate()
    wait.wait_for("the end of its socket", lambda: not own.exists(), pause_s=0.001)
    with paused(last):
        left = web.rules()  # the next parent may start now
    machine.node.wait()
    assert left == clean and not client.call(web.ip).is_proxied


def stop(machine, how):
    """Ends gossamer's pod."""
    if how == "killed":
        machine.node.kill()
    else:
        machine.node.stop()
    wait_for("the node to end", lambda: not sh(f"ss -xlH src {machine.node.socket}"))
    wait_for("the redirects to end", lambda: not any(pod.is_captured() for pod in machine.pods))


def waiting_call(caller, host):
    """A socket whose first SYN has got no reply."""
    s = caller.inside(socket.socket, socket.AF_INET6 if ":" in host else socket.AF_INET)
    s.setblocking(False)
    s.connect_ex((host, PORT))
    wait_for("a repeated SYN", lambda: s.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 3)[::2] != b"\2\0")
    assert s.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == b"\2"  # SYN_SENT
    s.settimeout(DEADLINE_S)
    return s


@pytest.mark.parametrize("how, kernel", [("deleted", "machine"), ("killed", "machine"), ("deleted", "small_kernel")])
def test_pods_fail_closed(request, how, kernel):
    machine = request.getfixturevalue(kernel)
    exclusions = {
        "gossamer.dev/exclude-inbound-ports": str(EXCLUDED_PORT),
        "gossamer.dev/exclude-outbound-ports": str(EXCLUDED_PORT),
        "gossamer.dev/exclude-outbound-ranges": "10.8.0.4/32",
    }
    web = Pod(machine, "web", annotations=exclusions).run()
    plain, excluded = Pod(machine, "plain", "plain").run(), Pod(machine, "excluded", "plain").run()
    machine.run()
    assert web.call(plain.ip).is_proxied and plain.call(web.ip).is_proxied
    stop(machine, how)

    waiting = [waiting_call(web, ip) for ip in (plain.ip, plain.ip6)]
    ways_in = [(plain, web.ip, PORT), (plain, web.ip6, PORT), (plain, web.ip, PROBE_PORT), (None, web.ip, PORT)]
    assert not any(reaches(*way) for way in ways_in)
    assert reaches(None, web.ip, PROBE_PORT) and reaches(None, web.ip6, PROBE_PORT)
    assert reaches(plain, web.ip, EXCLUDED_PORT) and reaches(web, plain.ip, EXCLUDED_PORT)
    assert reaches(web, excluded.ip) and reaches(web, "127.0.0.1") and reaches(web, web.ip)
    with contextlib.ExitStack() as stack:
        ends = [
            stack.enter_context(pod.inside(socket.socket, socket.AF_INET, socket.SOCK_DGRAM)) for pod in (web, plain)
        ]
        for s in ends:
            s.bind(("", 53))
            s.settimeout(DEADLINE_S)
        ends[0].sendto(b"query", (plain.ip, 53))
        ends[1].sendto(b"reply", ends[1].recvfrom(10)[1])
        assert ends[0].recv(10) == b"reply"

    machine.run()
    assert all(Call(s).is_proxied for s in waiting) and all(reaches(*way) for way in ways_in)


@pytest.mark.parametrize("how", ["deleted", "killed"])
def test_pods_fail_open_on_request(machine, how):
    web, plain = Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    closed = machine.run()
    machine.run(options=["--fail-open"])
    closed.terminate()
    assert closed.wait(DEADLINE_S) == 0 and web.call(plain.ip).is_proxied
    stop(machine, how)
    assert not web.call(plain.ip).is_proxied and not plain.call(web.ip).is_proxied


def test_closed_pods_are_freed(machine):
    web, plain = Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    clean = web.rules()
    machine.run()
    stop(machine, "deleted")
    machine.node.cli("pods", "uninstall", "--cni-conf-dir", str(machine.conf))
    assert web.rules() == clean and reaches(web, plain.ip)

    machine.run()
    stop(machine, "deleted")
    machine.api.put(kube.namespace("default"))
    machine.run()
    wait_for("a pod that has lost its label meanwhile to be clean", lambda: web.rules() == clean)


def test_uninstalling_frees_the_pods_of_a_node_that_is_not_ready(machine):
    web, plain = Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    (node,) = children(machine.run())
    os.kill(node, signal.SIGSTOP)
    (machine.node.state / "mesh.state").write_text("damaged")
    os.kill(node, signal.SIGKILL)
    wait_for("another node", lambda: len(machine.node.logged("node.started")) == 2)
    machine.node.cli("pods", "uninstall")
    stop(machine, "killed")
    assert reaches(plain, web.ip) and reaches(web, plain.ip)


def test_uninstalling_names_each_node_that_it_cannot_reach(machine):
    others = [f"n{number}" for number in range(2, 8)]
    machine.api.put(*(kube.kube_node(name) for name in others))
    machine.run()
    out, err = machine.node.cli("pods", "uninstall", "--all")
    assert "left the mesh: 1" in out and f"stay closed: {', '.join(others)}\n" in err


def test_an_update_captures_again_after_an_uninstallation(machine):
    client, web = Pod(machine, "client").run(), Pod(machine, "web").run()
    machine.api.put(STRICT)
    old = machine.run()
    machine.node.cli("pods", "uninstall")
    machine.run()
    wait_for("the guard", web.is_guarded)
    old.terminate()
    assert old.wait(DEADLINE_S) == 0
    assert web.is_guarded() and client.call(web.ip).works()


def test_no_guard_is_removed_during_a_hand_over(machine):
    hand_over, parent, plain = 5, machine.run(), Pod(machine, "plain", "plain")
    plain.inside(sh, "nft add table inet gossamer_guard")
    with socket.socket(socket.AF_UNIX) as successor:
        successor.connect(str(next(machine.folder.rglob("pods/active"))))
        successor.sendall(struct.pack("II", 0, hand_over))
        assert successor.recv(100)
        machine.api.put(plain.manifest)
        assert plain.add().wait() == 0 and "gossamer_guard" in plain.rules()
    wait_for("its removal", lambda: "gossamer_guard" not in plain.rules())
    assert parent.poll() is None


def test_a_machine_that_cannot_capture(machine):
    without = ("setpriv", "--bounding-set", "-net_admin")
    parent = machine.start(without)
    wait_for("the reason", lambda: "not ready: cannot" in machine.ready(parent).stderr)
    wait_for("the node", machine.node.is_ready)
    assert machine.findings().keys() == {"proof"} and machine.has_entry()
    labelled = Pod(machine, "labelled", "plain", {"gossamer.dev/mesh": "enabled"})
    exempt = Pod(machine, "exempt", labels={"gossamer.dev/mesh": "disabled"})
    machine.api.put(labelled.manifest, exempt.manifest)
    held = labelled.add()
    assert exempt.add().wait() == 0
    assert "this Node cannot capture pods: cannot" in json.load(held.stdout)["details"] and held.wait() == 1
    machine.api.delete(labelled.manifest, exempt.manifest)
    machine.node.stop()

    web = Pod(machine, "web").run()
    clean = web.rules()
    machine.api.put(STRICT)
    good = machine.run()
    assert machine.start(without).wait(DEADLINE_S) == 1 and machine.ready(good).returncode == 0
    machine.node.process = good
    wait_for("the guard", web.is_guarded)
    machine.node.kill()
    wait_for("the node to end", lambda: not sh(f"ss -xlH src {machine.node.socket}") and not web.is_captured())
    assert web.is_guarded()
    machine.node.cli("pods", "uninstall", "--cni-conf-dir", str(machine.conf))
    assert web.rules() == clean and not machine.has_entry()


# ---- other kernels and networks ----


@pytest.fixture
def small_kernel(machine):
    """A machine whose kernel lacks nft_socket and nft_fib_inet. `./run outside modules` has a real one, and sets SMALL_KERNEL.
    Otherwise small_kernel.c imitates it."""
    if "SMALL_KERNEL" not in os.environ:
        program = PLUGIN.parent / "tests" / "gossamer_with_a_bug"
        if not program.exists():
            pytest.skip(f"{program} is not built")
        shutil.copy(PLUGIN, machine.folder)
        machine.program = shutil.copy(program, machine.folder)
    return machine


def connect(caller, address):
    """caller: None for the host."""
    return (
        caller.inside(socket.create_connection, address, DEADLINE_S)
        if caller
        else socket.create_connection(address, DEADLINE_S)
    )


def get(caller, address):
    """The response to a GET request, or "" if the connection fails."""
    with contextlib.suppress(ConnectionError), connect(caller, address) as s:
        s.sendall(b"GET / HTTP/1.1\r\nhost: web\r\n\r\n")
        return s.recv(4096).decode()
    return ""


def serve_echo(pod, port):
    serve(pod, port, lambda data, _: b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b" % (len(data), data))


def test_a_small_kernel_has_mutual_tls_strict_and_routes(small_kernel, mesh):
    def call_from_vm():
        with Client((vm.host, 5150)) as c:
            return c.ask(host="web").body

    machine, app = small_kernel, mesh.app("legacy")
    client, web, plain = Pod(machine, "client").run(), Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    serve_echo(web, 8000)
    machine.api.put(kube.kube_service("web", target=8000, clusterIPs=["10.96.9.9"]))
    machine.run()
    assert machine.findings().keys() == {"nft-socket"} and not re.search("socket|fib", web.rules())
    assert "URI=spiffe://cluster.local/ns/default/sa/default" in wait_for(
        "the Service", lambda: get(client, ("10.96.9.9", 80))
    )
    calls = [plain.call(web.ip), plain.call(web.ip6)]
    assert [(c.source, c.is_proxied) for c in calls] == [(plain.ip, True), (plain.ip6, True)]

    vm = mesh.node(
        [gossamer.service("legacy", v1=app), {"name": "job", "outbound": f"{machine.node.host}:5150"}],
        start=False,
        gossip={"key_file": str(shutil.copy(mesh.key, machine.folder / "vm.key"))},
    )
    vm.host = machine.node.host
    vm.start()
    machine.api.put(STRICT)
    wait_for("the guard", web.is_guarded)
    wait_for("a call with mutual TLS", lambda: b"URI=spiffe://cluster.local/ns/default/sa/job" in call_from_vm())
    assert not reaches(plain, web.ip) and not reaches(plain, web.ip6) and " 403 " in get(plain, (web.ip, 8000))

    machine.api.put(
        manifest(
            "VirtualService", "web", {"hosts": ["web"], "http": [{"route": [{"destination": {"host": "legacy"}}]}]}
        )
    )
    wait_for("the route to the other node", lambda: get(client, ("10.96.9.9", 80)) and app.requests)


def test_a_probe_that_has_closed_before_the_node_accepts_it_is_no_call(machine):
    def refused():
        return sum(row["requests"] for row in machine.node.json("authz")["authz"])

    web = Pod(machine, "web")
    web.manifest["spec"]["containers"][0]["readinessProbe"] = {"tcpSocket": {"port": PORT}}
    web.run()
    machine.api.put(STRICT)
    parent = machine.run()
    wait_for("the guard", web.is_guarded)
    (node,) = children(parent)
    os.kill(node, signal.SIGSTOP)
    try:
        # The last client has sent a byte, and nobody can tell any more whether it was kubelet.
        for data in [b""] * 9 + [b"\0"]:
            with socket.create_connection((web.ip, PORT), DEADLINE_S) as s:
                s.sendall(data)
    finally:
        os.kill(node, signal.SIGCONT)
    assert wait_for("the refusal of the last one", refused) == 1


def test_a_small_kernel_keeps_the_meaning_of_probes(small_kernel):
    def is_open(ip):
        return not is_refused(None, ip, 9000)

    def reaches_as_user(ip):
        """Like traffic to a NodePort, this has kubelet's address, but is not kubelet."""
        script = f"exec 3<>/dev/tcp/{ip}/9000 && printf '\\0' >&3 && head -c 1 <&3"
        return subprocess.run(
            ["setpriv", "--reuid", "1000", "bash", "-c", script], capture_output=True, timeout=DEADLINE_S
        ).stdout

    machine = small_kernel
    web = Pod(machine, "web")
    web.manifest["spec"]["containers"][0]["livenessProbe"] = {"tcpSocket": {"port": 9000}}
    web.run()
    machine.api.put(STRICT)
    parent = machine.run()
    wait_for("the guard", web.is_guarded)
    with web.inside(socket.create_server, ("127.0.0.1", 9000)):
        assert not is_open(web.ip) and not is_open(web.ip6)
    with paused(parent):  # the parent has not seen the new listener yet
        serve(web, 9000, lambda *_: b"probed 0")
        assert not reaches_as_user(web.ip)
    wait_for("the probe to pass", lambda: reaches(None, web.ip, 9000))
    assert not reaches_as_user(web.ip) and not is_open(web.ip6)  # the listener has only IPv4
    web.sockets[-1].shutdown(socket.SHUT_RDWR)
    wait_for("the probe to fail", lambda: not is_open(web.ip))


def test_a_small_kernel_captures_the_addresses_of_a_pod_and_no_others(small_kernel):
    machine = small_kernel
    web, other, plain = (
        Pod(machine, "web").run(),
        Pod(machine, "other", "plain").run(),
        Pod(machine, "plain", "plain").run(),
    )
    parent = machine.run()
    web.inside(sh, "echo 1 >/proc/sys/net/ipv4/ip_forward")
    plain.inside(sh, f"ip route add {other.ip} via {web.ip}")
    assert not plain.call(other.ip).is_proxied
    web.inside(sh, "ip address add 10.8.0.77/24 dev eth0")
    wait_for("the capture of the new address", lambda: plain.call("10.8.0.77").is_proxied)
    web.inside(sh, "ip address add 10.8.0.99/32 dev lo")
    wait_for("the capture of a virtual address", lambda: plain.call("10.8.0.99").is_proxied)
    machine.api.put(STRICT)
    wait_for("the guard", web.is_guarded)
    with paused(parent):
        web.inside(sh, "ip address add 10.8.0.78/24 dev eth0")
        assert not reaches(plain, "10.8.0.78") and not reaches(None, "10.8.0.78", PROBE_PORT)


def test_a_pod_whose_addresses_cannot_be_read_stays_captured(small_kernel):
    machine = small_kernel
    web, plain = Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    machine.run()
    web.inside(sh, "ip address add 10.8.0.66/24 dev eth0 label eth0:unread")  # see small_kernel.c
    wait_for("the finding", lambda: "cannot list the pod" in str(machine.findings()))
    assert plain.call(web.ip).is_proxied


def test_a_bound_socket_keeps_its_device_and_address(machine):
    def call(host, device=b"", address=None):
        s = client.inside(socket.socket, socket.AF_INET6 if ":" in host else socket.AF_INET)
        s.settimeout(DEADLINE_S)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, device)
        if address:
            s.bind((address, 0))
        s.connect((host, PORT))
        return (c := Call(s)).source, c.is_proxied

    client, web, plain = Pod(machine, "client").run(), Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    far = Pod(machine, "far")
    machine.api.put(STRICT)
    parent = machine.run()
    assert [call(web.ip, b"eth0"), call(web.ip6, b"eth0")] == [(client.ip, True), (client.ip6, True)]

    # Only a socket that is bound to net1 reaches 192.0.2.9 and fd99::9, because eth0 has the better routes.
    client.inside(
        sh,
        f"""set -e; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
        ip link add net1 up type veth peer name net1 netns {far.process.pid}
        ip address add 192.168.50.1/24 dev net1; ip address add fd50::1/64 dev net1 nodad; ip address add 10.8.0.77/24 dev eth0""",
    )
    far.inside(
        sh,
        """set -e; ip link set eth0 down; ip link set net1 up; ip address add 192.168.50.2/24 dev net1
        ip address add fd50::2/64 dev net1 nodad; ip address add 192.0.2.9 dev lo; ip address add fd99::9 dev lo""",
    )
    client.inside(
        sh,
        """set -e; ip route add default via 192.168.50.2 metric 9
        ip route add default via fd00:8::1; ip route add default via fd50::2 metric 2000""",
    )
    assert [call("192.0.2.9", b"net1"), call("fd99::9", b"net1")] == [("192.168.50.1", True), ("fd50::1", True)]
    assert call(plain.ip, address="10.8.0.77") == ("10.8.0.77", True)
    assert call(web.ip, address="10.8.0.77") == (client.ip, True)  # in the mesh, a pod cannot choose its address

    machine.node.config["egress"] = "deny"
    machine.node.write()
    os.kill(children(parent)[0], signal.SIGHUP)
    wait_for("the reload", lambda: machine.node.logged("config.reloaded"))
    with pytest.raises((ConnectionError, ValueError)):
        wait_for("the refusal", lambda: not call("192.0.2.9", b"net1"))


def test_a_server_that_is_bound_to_a_device_is_reached(machine):
    def listen():
        s = socket.socket(socket.AF_INET6)
        s.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        s.settimeout(DEADLINE_S)
        s.bind(("::", 9100))
        s.listen()
        return s

    web, plain = Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    machine.run()
    with web.inside(listen) as listener:
        for to, source in (web.ip, plain.ip), (web.ip6, plain.ip6):
            with plain.inside(socket.create_connection, (to, 9100), DEADLINE_S) as s:
                s.sendall(b"\0")
                server, peer = listener.accept()
                with server:
                    assert peer[0].removeprefix("::ffff:") == source and server.recv(1) == b"\0"


@pytest.mark.parametrize(
    "damage",
    [
        "ip rule flush; ip rule add pref 32766 lookup main; ip -6 rule delete pref 4140",
        "ip route flush table 41; ip -6 route flush table 41",
        "ip rule add lookup main; ip -6 rule add lookup main",  # as wg-quick does, this comes before all other rules
        "nft flush ruleset",
        "nft flush chain inet gossamer_guard in",
    ],
)
def test_what_a_pod_removes_is_restored(machine, damage):
    client, web = Pod(machine, "client").run(), Pod(machine, "web").run()
    machine.api.put(STRICT)
    machine.run()
    wait_for("the guard", web.is_guarded)
    web.inside(sh, damage)
    wait_for("the repair", lambda: machine.node.logged("pod.repaired"))
    assert client.call(web.ip).is_proxied and client.call(web.ip6).is_proxied and web.is_guarded()
    machine.node.cli("pods", "uninstall")
    machine.node.stop()
    assert not re.search("lookup 41|table 41|proto 66", web.rules() + web.inside(sh, "ip -6 route show table all"))


def test_a_pod_that_ends_is_not_blamed(machine):
    """containerd takes lo down when it removes a pod, and the kernel then drops the IPv6 routes through it."""
    client, web = Pod(machine, "client").run(), Pod(machine, "web").run()
    machine.api.put(STRICT)
    machine.run()
    wait_for("the guards", lambda: web.is_guarded() and client.is_guarded())
    web.inside(sh, "ip link set lo down")
    wait_for("the routes", lambda: "dev lo" in web.inside(sh, "ip -6 route show table 41"))
    client.inside(sh, "ip route flush table 41")  # its warning shows that the log is complete
    wait_for("the repair", lambda: machine.node.logged("pod.repaired", uid=client.uid))
    assert not machine.node.logged("pod.repaired", uid=web.uid)


@contextlib.contextmanager
def balancing_at_connect(folder):
    """Yields a cgroup whose processes connect to port 6443 instead of 443, as under Cilium's socket balancer."""

    def bpf(command, attributes):
        number = {"x86_64": 321, "aarch64": 280}[os.uname().machine]
        result = ctypes.CDLL(None).syscall(number, command, attributes, len(attributes))
        return result if result >= 0 else pytest.skip("cannot use BPF")

    load, attach, socket_address, connect4, user_port = 5, 8, 18, 10, 24  # see bpf(2) and struct bpf_sock_addr
    code = ctypes.create_string_buffer(
        b"".join(
            struct.pack("BBhi", *instruction)
            for instruction in [
                (0x61, 0x12, user_port, 0),
                (0x55, 0x02, 2, socket.htons(443)),  # r2 = port; if r2 != 443: skip 2
                (0xB7, 0x02, 0, socket.htons(6443)),
                (0x63, 0x21, user_port, 0),  # port = 6443
                (0xB7, 0x00, 0, 1),
                (0x95, 0, 0, 0),
            ]
        )
    )  # return 1
    terms = ctypes.create_string_buffer(b"Apache-2.0")
    program = bpf(
        load, struct.pack("IIQQ44xI", socket_address, 6, ctypes.addressof(code), ctypes.addressof(terms), connect4)
    )
    folder.mkdir()
    group = folder / f"gossamer-test-{uuid.uuid4()}"
    if subprocess.run(f"mount -t cgroup2 none {folder} && mkdir {group}", shell=True).returncode:
        pytest.skip("cannot create a cgroup")
    try:
        bpf(attach, struct.pack("III", fd := os.open(group, os.O_RDONLY), program, connect4))
        os.close(fd)
        yield group
    finally:
        os.close(program)
        sh(f"rmdir {group}; umount {folder}")


def test_check_reports_balancing_at_connect(machine):
    machine.environment = {"KUBERNETES_SERVICE_HOST": "10.96.0.1", "KUBERNETES_SERVICE_PORT": "443"}
    machine.run()
    assert machine.findings() == {}
    machine.node.stop()
    with balancing_at_connect(machine.folder / "cgroups") as group:
        try:
            machine.run(wrapper=("sh", "-c", f'echo $$ >{group}/cgroup.procs; exec "$@"', "sh"))
            assert "balances Services at connect()" in machine.findings()["balancing"]
        finally:
            machine.node.stop()


def test_the_preflight_names_each_obstacle(machine):
    """Two pods stand for two Nodes."""

    def check(plugins=machine.bin, *options, wrapper=()):
        p = here.inside(
            lambda: subprocess.run(
                [
                    *wrapper,
                    BIN,
                    "pods",
                    "check",
                    "--cni-conf-dir",
                    machine.conf,
                    "--cni-bin-dir",
                    plugins,
                    *options,
                    there.ip,
                    there.ip6,
                ],
                capture_output=True,
                text=True,
                env=environment(),
            )
        )
        return p.returncode, " ".join(p.stdout.split())

    def respond(node):
        process = stack.enter_context(node.inside(subprocess.Popen, [BIN, "pods", "check", "--respond"]))
        stack.callback(process.kill)
        wait_for("the responder", lambda: ":4191" in node.inside(sh, "ss -tlnH"))

    here, there = Pod(machine, "here"), Pod(machine, "there")
    with contextlib.ExitStack() as stack:
        respond(here)
        respond(there)
        status, text = check()
        assert status == 0 and "2 other Nodes" in text and "plugin ptp" in text, text
        assert (machine.conf / "10-pods.conflist").read_text() == LIST and len(list(machine.bin.iterdir())) == 2

        there.inside(
            sh,
            "nft 'table ip wall { chain in { type filter hook input priority 0; udp dport 4190 drop; tcp dport 4143 reject; }; }'",
        )
        status, text = check(machine.conf, wrapper=("setpriv", "--bounding-set", "-net_admin"))
        assert status == 1 and text.count("hint:") == 4, text
        for obstacle in (
            f"4190/udp of {there.ip} hint",
            f"4143/tcp of {there.ip} hint",
            "none of the network's plugins",
            "cannot capture",
        ):
            assert obstacle in text
        there.inside(sh, "nft delete table ip wall")
        assert check(machine.conf, "--trust-cni-bin-dir")[0] == 0
        (machine.bin / "multus-shim").touch()
        (machine.conf / "00-multus.conflist").write_text(LIST.replace("ptp", "multus-shim"))
        assert "multusMasterCNI" in check()[1]
    with here.inside(socket.create_server, ("", 4143)), contextlib.ExitStack() as stack:
        respond(here)
        assert check()[1].count("another program uses port 4143/tcp") == 1


# ---- where connections go ----


def test_policy_reaches_open_connections_to_a_pod(machine):
    """By the policy of a Service that is newer than the connection; and by labels, in an old process."""
    client, web, db = (Pod(machine, name).run() for name in ("client", "web", "db"))
    old = machine.run()
    by_service, by_labels = client.call(web.ip), client.call(db.ip)
    machine.api.put(
        kube.kube_service("web", target=PORT, port_name="tcp"),
        manifest("AuthorizationPolicy", "web", {"targetRefs": [{"group": "", "kind": "Service", "name": "web"}]}),
    )
    with pytest.raises(ConnectionResetError):
        by_service.socket.recv(1)
    denials = wait_for("the log", lambda: machine.node.logged("authz.denied"))
    assert "no rule of AuthorizationPolicy default/web allows it" in denials[0]["why"]
    machine.run()
    wait_for("a new record", Pod(machine, "late").run().is_captured)
    assert by_labels.works()
    closed = manifest("AuthorizationPolicy", "db", {"selector": {"matchLabels": {"app": "db"}}})
    (machine.folder / "closed.json").write_text(json.dumps(closed))
    wait_for(
        "the old process to report the connection",
        lambda: (
            "would end 1 open connection of default/default to pods in default"
            in machine.node.cli("apply", "--dry-run", "-f", str(machine.folder / "closed.json"))[1]
        ),
    )
    machine.api.put(closed)
    with pytest.raises(ConnectionResetError):
        by_labels.socket.recv(1)
    old.terminate()
    assert old.wait(DEADLINE_S) == 0


def test_a_call_to_a_port_without_a_service_counts_once(machine):
    """The node connects before it has found that the client speaks HTTP."""
    client, web = Pod(machine, "client").run(), Pod(machine, "web").run()
    machine.run()
    with web.inside(socket.create_server, ("", 9090)) as listener, connect(client, (web.ip, 9090)) as s:
        listener.settimeout(DEADLINE_S)
        with listener.accept()[0]:
            s.sendall(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
            with listener.accept()[0] as server:
                server.recv(1000)
                server.sendall(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
                assert s.recv(100).startswith(b"HTTP/1.1 404")
    kept = wait_for("the call", lambda: [r for r in machine.node.api("GET", "why")["why"] if r["status"] == 404])
    assert machine.node.api("GET", "why")["why"] == kept

    def counts():
        return {r["direction"]: r["requests"] for r in machine.node.api("GET", "stat")["stat"] if r["requests"]}

    wait_for("one request on each side", lambda: counts() == {"outbound": 1, "inbound": 1})


def test_nothing_is_promised_for_the_address_of_a_pod_with_two_services(machine):
    def explain(url):
        return machine.node.cli("explain", "GET", url)[0]

    client, db = Pod(machine, "client").run(), Pod(machine, "db").run()
    headless = {"port": PORT, "target": PORT, "port_name": "tcp", "clusterIPs": ["None"], "selector": {"app": "db"}}
    machine.api.put(kube.kube_service("db", target=PORT, port_name="tcp"), kube.kube_service("db-headless", **headless))
    machine.run()
    wait_for("the Services", lambda: machine.node.states("db") and machine.node.states("db-headless"))
    assert reaches(client, db.ip)
    assert "\nresponse " in explain(f"http://db-headless:{PORT}/")
    for name in "db", "db-headless":  # the call is recorded under only one of them
        closed = manifest("AuthorizationPolicy", "p", {"targetRefs": [{"group": "", "kind": "Service", "name": name}]})
        (machine.folder / "closed.json").write_text(json.dumps(closed))
        args = "apply", "--dry-run", "-f", str(machine.folder / "closed.json"), "-o", "json"
        wait_for("a warning", lambda: json.loads(machine.node.cli(*args)[0])["preview"]["result"] != "allowed")
    closed["spec"]["targetRefs"][0]["name"] = "db"
    machine.api.put(closed)
    wait_for("the policy", lambda: not reaches(client, db.ip))
    for host in "db-headless", "db-0.db-headless", "db-0.db-headless.default.svc.cluster.local", db.ip:
        text = explain(f"http://{host}:{PORT}/")
        assert "cannot be predicted" in text and "\nresponse " not in text and "leaves the mesh" not in text, text


def test_a_port_scan_of_a_pod_leaves_room_for_other_records(machine):
    scanner, web = Pod(machine, "scanner").run(), Pod(machine, "web").run()
    machine.api.put(manifest("AuthorizationPolicy", "closed", {}))
    machine.run()
    wait_for("the policy", lambda: not reaches(scanner, web.ip))

    def scan():
        for port in range(10000, 11500):
            with contextlib.suppress(OSError), socket.create_connection((web.ip, port), DEADLINE_S) as s:
                s.sendall(b"\0")
                s.recv(1)

    scanner.inside(scan)
    ports = [row["key"].split(" ")[2] for row in machine.node.api("GET", "seen")["seen"] if "key" in row]
    assert "other" in ports and len(ports) < 1100  # each of the two workers has 512


@pytest.mark.parametrize("verdict", ["drop", "reject with tcp reset"])
def test_a_pod_that_cannot_connect_ejects_nothing_for_its_neighbour(machine, verdict):
    def served_by(caller):
        return {get(caller, ("10.96.9.9", 80)).rpartition("\n")[2] for _ in range(16)}

    good, denied = Pod(machine, "good").run(), Pod(machine, "denied").run()
    servers = {name: Pod(machine, name, "plain").run() for name in ("open", "shut")}
    for name, pod in servers.items():
        serve(
            pod,
            8000,
            lambda *_, name=name: f"HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\n{name}".encode(),
        )
    servers["shut"].inside(
        sh,
        f"nft 'table ip wall {{ chain in {{ type filter hook input priority 0; ip saddr {denied.ip} tcp dport 8000 {verdict}; }}; }}'",
    )
    machine.api.put(
        kube.kube_service("web", "plain", target=8000, clusterIPs=["10.96.9.9"]),
        kube.endpoint_slice("web", *((pod.ip, "n1") for pod in servers.values()), ns="plain", port=8000),
        manifest(
            "DestinationRule",
            "web",
            {
                "host": "web.plain.svc.cluster.local",
                "trafficPolicy": {
                    "loadBalancer": {"simple": "ROUND_ROBIN"},
                    "connectionPool": {"tcp": {"connectTimeout": "2s"}},
                    "outlierDetection": {
                        "consecutive5xxErrors": 1,
                        "baseEjectionTime": "10m",
                        "maxEjectionPercent": 100,
                    },
                },
            },
        ),
    )
    machine.run()
    assert [served_by(pod) for pod in (good, denied, good)] == [{"open", "shut"}, {"open"}, {"open", "shut"}]
    assert machine.node.counter("gossamer_retries_total") <= 4  # each worker learns by itself what the pod must avoid
    servers["shut"].inside(sh, "nft delete table ip wall")
    wait_for("the end of the denial", lambda: "shut" in served_by(denied))


def test_meshed_callers_skip_the_mesh_only_at_an_excluded_port(machine):
    """4142 is the port that stands for the whole pod. PORT is beyond the ranges that a pod can exclude."""
    excluded = ",".join(map(str, [EXCLUDED_PORT, EXCLUDED_PORT + 1, 4142, *range(100, 224, 2), PORT]))
    web = Pod(machine, "web", annotations={"gossamer.dev/exclude-inbound-ports": excluded}).run()
    client, plain = Pod(machine, "client").run(), Pod(machine, "plain", "plain").run()
    ports = [{"name": f"tcp-{port}", "port": port} for port in (PORT, EXCLUDED_PORT)]
    machine.api.put(
        kube.kube_service("web", clusterIPs=["10.96.9.9"], ports=ports),
        {**kube.endpoint_slice("web", (web.ip, "n1")), "ports": ports},
        manifest("AuthorizationPolicy", "web", {"targetRefs": [{"group": "", "kind": "Service", "name": "web"}]}),
    )
    machine.run()
    ways = (client, "10.96.9.9"), (client, web.ip), (client, web.ip6), (plain, web.ip)
    wait_for("the Service", lambda: reaches(*ways[0], EXCLUDED_PORT))
    assert not any(reaches(*way, PORT) for way in ways) and reaches(client, web.ip, PROBE_PORT)
    machine.api.put(manifest("AuthorizationPolicy", "nothing", {}))
    wait_for("the policy for all ports", lambda: not reaches(client, web.ip, PROBE_PORT))
    assert all(reaches(*way, EXCLUDED_PORT) for way in ways) and web.is_guarded()
    del web.manifest["metadata"]["annotations"]
    machine.api.put(web.manifest)
    wait_for("the end of the exclusion", lambda: not any(reaches(*way, EXCLUDED_PORT) for way in ways))


def test_check_fails_for_layer_7_rules_of_cilium_between_meshed_pods(machine):
    def policy(name, selector, way="ingress", ns="default", protocol="TCP", rules=True, **peers):
        ports = {
            "ports": [{"port": str(PORT), "protocol": protocol}],
            **({"rules": {"http": [{"method": "GET"}]}} if rules else {}),
        }
        spec = {"endpointSelector": selector, way: [{**peers, "toPorts": [ports]}]}
        return kube.core(
            "CiliumNetworkPolicy" if ns else "CiliumClusterwideNetworkPolicy",
            name,
            ns,
            apiVersion="cilium.io/v2",
            **({"spec": spec} if ns else {"specs": [spec]}),
        )

    def findings():
        return {
            c["name"]: (c["result"], set(c["message"].partition(": ")[2].split(", ")))
            for c in machine.node.api("GET", "check")["check"]
            if c["name"] in ("cilium", "cilium-unread", "ignored", "permissions")
        }

    web, _, _ = Pod(machine, "web").run(), Pod(machine, "client").run(), Pod(machine, "plain", "plain").run()
    to_web, to_plain = (
        {"matchLabels": {"k8s:app": "web"}},
        {"matchLabels": {"k8s:io.kubernetes.pod.namespace": "plain"}},
    )
    machine.api.forbidden.add("ciliumendpoints")
    machine.api.put(
        policy("in", to_web),
        policy("out", {}, "egress", toEndpoints=[to_web]),
        policy("wide", {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["client"]}]}, ns=None),
        policy("layer-4", to_web, rules=False),
        policy("udp", to_web, protocol="UDP"),
        policy("unmeshed", {}, ns="plain"),
        policy("nobody", {"matchLabels": {"app": "db"}}),
        policy("to-unmeshed", {}, "egress", toEndpoints=[to_plain]),
        policy("outside", {}, "egress", toFQDNs=[{"matchName": "example.com"}]),
        policy("large", to_web, fromCIDR=["192.0.2.0/24"] * 2000),
        kube.core("CiliumEndpoint", "web", "default", apiVersion="cilium.io/v2"),
    )
    machine.run()
    unread = {"cilium-unread": ("warning", {"default/large"})}
    wait_for("the error", lambda: findings() == {"cilium": ("error", {"default/in", "default/out", "wide"}), **unread})
    web.manifest["metadata"]["annotations"] = {"gossamer.dev/exclude-inbound-ports": str(PORT)}
    machine.api.put(web.manifest)
    wait_for("its end", lambda: findings() == unread)
    costly = policy("product", {}, "egress", toEndpoints=[{}] * 2500)
    costly["spec"]["egress"][0]["toPorts"] = [{}] * 2500 + [{"rules": {}}]
    machine.api.put(costly)
    wait_for("the limit on its work", lambda: "default/product" in findings()["cilium-unread"][1])


def test_modes_of_ports_without_a_service(machine):
    web, plain = Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    machine.run()
    for default, exception in ("STRICT", "PERMISSIVE"), ("PERMISSIVE", "STRICT"):
        machine.api.put(
            manifest(
                "PeerAuthentication",
                "web",
                {
                    "selector": {"matchLabels": {"app": "web"}},
                    "mtls": {"mode": default},
                    "portLevelMtls": {str(PORT): {"mode": exception}},
                },
            )
        )
        wait_for(
            "both modes",
            lambda: (
                [reaches(plain, web.ip, p) for p in (PORT, EXCLUDED_PORT)]
                == [exception == "PERMISSIVE", default == "PERMISSIVE"]
            ),
        )


def test_no_other_namespace_takes_a_cluster_ip(machine):
    client, web, thief = Pod(machine, "client").run(), Pod(machine, "web").run(), Pod(machine, "thief", "plain").run()
    service = kube.kube_service("web", target=PORT, port_name="tcp")
    entry = manifest(
        "ServiceEntry",
        "theft",
        {
            "hosts": ["web.default.svc.plain.svc"],
            "resolution": "STATIC",
            "ports": [{"number": 80, "name": "tcp", "protocol": "TCP"}],
            "endpoints": [{"address": thief.ip, "ports": {"tcp": 9}}],
        },
    )
    entry["metadata"]["namespace"] = "plain"
    machine.api.put(service, entry)
    machine.run()
    wait_for("the Service", lambda: set(machine.node.states("web").values()) == {"healthy"})
    assert client.call(service["spec"]["clusterIPs"][0], 80).works() and web.is_captured()


def test_calls_that_leave_the_cluster(machine):
    sh("ip address add 192.0.2.9/32 dev pods")
    client, outside = Pod(machine, "client").run(), socket.create_server(("192.0.2.9", 8000))
    outside.settimeout(DEADLINE_S)
    machine.run()

    def arrives_unchanged(request):
        with client.inside(socket.create_connection, ("192.0.2.9", 8000), DEADLINE_S) as s:
            s.sendall(request)
            server, (source, port) = outside.accept()
            with server:
                return (server.recv(len(request), socket.MSG_WAITALL), source) == (
                    request,
                    client.ip,
                ) and port != s.getsockname()[1]

    with outside:
        assert arrives_unchanged(b"GET /a b HTTP/1.1\r\nX : odd\r\nHOST: Api.Example.com:8000\r\n\r\n")
        assert arrives_unchanged(b"CONNECT example.com:443 HTTP/1.1\r\nHost: example.com:443\r\n\r\n")
    wait_for(
        "the edges", lambda: all(name in machine.node.cli("edges")[0] for name in ("api.example.com", "192.0.2.9"))
    )


def test_the_runs_of_an_agent_are_one_caller(machine):
    web, runs = Pod(machine, "web").run(), [Pod(machine, f"run-{i}") for i in range(3)]
    for pod, job in zip(runs, ("research-x7k2p", "research-bcdfg", None)):
        pod.manifest["spec"]["serviceAccountName"] = "agent"
        pod.manifest["metadata"]["ownerReferences"] = [{"kind": "Job", "name": job, "controller": True}] if job else []
        pod.run()
    serve(web, 9000, lambda *_: b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
    machine.api.put(service := kube.kube_service("web", target=9000))
    machine.run()
    wait_for("the Service", lambda: set(machine.node.states("web").values()) == {"healthy"})
    limit = {"name": "each", "requests": 2, "reset": "monthly", "per": {"caller": True}}
    machine.node.cli(
        "apply",
        "-f",
        "-",
        stdin=json.dumps(manifest("RateLimit", "web", {"host": "web", "scope": "mesh", "limits": [limit]})),
    )
    statuses = []
    for pod in runs:
        with pod.inside(socket.create_connection, (service["spec"]["clusterIPs"][0], 80), DEADLINE_S) as s:
            s.sendall(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
            statuses.append(s.recv(12)[9:])
    assert statuses == [b"200", b"200", b"429"]


def test_no_identity_is_forged_at_a_port_without_a_service(machine):
    client, web, plain = Pod(machine, "client").run(), Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    machine.run()
    for port, caller in enumerate((client, plain), 9000):
        with (
            web.inside(socket.create_server, ("", port)) as listener,
            caller.inside(socket.create_connection, (web.ip, port), DEADLINE_S) as s,
        ):
            listener.settimeout(DEADLINE_S)
            s.sendall(b"GET / HTTP/1.1\r\nHost: web\r\nX-Forwarded-Client-Cert: forged\r\n\r\n")
            seen = b""
            for _ in range(2):  # the first connection may be empty
                if not seen:
                    with listener.accept()[0] as server, contextlib.suppress(ConnectionError):
                        seen = server.recv(1000)
            assert seen.startswith(b"GET") and b"forged" not in seen and (b"spiffe://" in seen) == (caller is client)


def test_only_nodes_reach_pods_with_issued_certificates(machine, mesh):
    issuer, node, web = Issuer(), machine.node, Pod(machine, "web").run()
    machine.api.put(kube.kube_node("n1", "127.0.0.1", "10.8.0.0/24"))
    node.config["identity"] = issuer.write(machine.folder / "svid", "spiffe://cluster.local/node/n1")
    sh(f"chown -R {NODE_UID} {machine.folder / 'svid'}; chmod 600 {machine.folder / 'svid/key'}")
    node.write()
    machine.run()

    def is_accepted(files, host="127.0.0.1"):
        fields = {
            ":method": "CONNECT",
            ":authority": f"{web.ip}:{PORT}",
            "gossamer-service": "default/pods:4142",
            "gossamer-stream": "1",
            "gossamer-caller": "node/n1",
        }
        block = b"".join(b"\0%c%b%c%b" % (len(k), k.encode(), len(v), v.encode()) for k, v in fields.items())
        with Client(node.inbound) as c:
            c.sock.close()
            c.sock = secure(socket.create_connection(node.inbound, DEADLINE_S, (host, 0)), files)
            c.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0" + b"\0\0%c\1\4\0\0\0\1" % len(block) + block)
            while True:
                header = c.take(9)
                payload = c.take(int.from_bytes(header[:3], "big"))
                if header[3] == 1:
                    return payload[0] == 0x88  # status 200 in HPACK

    member = issuer.write(machine.folder / "member", "spiffe://cluster.local/node/n2")
    key = shutil.copy(mesh.key, machine.folder / "member/mesh.key")
    vm = mesh.node(start=False, identity=member, gossip={"key_file": str(key)}).start()
    other = issuer.write(machine.folder / "other", "spiffe://cluster.local/ns/default/sa/other")
    # With SPIRE, a VM shows the certificate of a service, so it is recognized by its address.
    wait_for("the VM to pass", lambda: is_accepted(other, vm.host))
    assert not is_accepted(other)
    assert not is_accepted(member)  # this client has the member's SPIFFE ID, but not its node key


def test_spire_issues_the_certificates_of_pods(machine, mesh):
    def ask(pod, host):
        with pod.inside(socket.create_connection, (host, 8000), DEADLINE_S) as s:
            s.sendall(b"GET / HTTP/1.1\r\nhost: web\r\n\r\n")
            return s.recv(4096).decode()

    def calls_web():
        with Client((node.host, 5150)) as c:
            return c.ask(host="web").status == 200

    issuer, node = Issuer(), machine.node
    client, twin, web = running = [Pod(machine, name) for name in ("client", "twin", "web")]
    for pod in running:
        pod.manifest["status"]["containerStatuses"] = [{"containerID": "a"}]
        pod.run()
    serve(web, 8000, lambda data, _: b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b" % (len(data), data))
    job = kube.pod("job", "n2", "10.8.1.2", {}, serviceAccountName="job")
    machine.api.put(kube.kube_node("n1", "127.0.0.1", "10.8.0.0/24"), kube.kube_service("web", target=8000), job)
    key = shutil.copy(mesh.key, machine.folder / "other.key")
    with (
        Spire(machine.folder / "n1.sock", issuer, "n1", {"client": "default"}) as agent,
        Spire(machine.folder / "n2.sock", issuer, "n2", {"job": "job"}) as other_agent,
    ):
        node.config["identity"] = agent.config
        node.write()
        machine.run()
        assert "URI=spiffe://td/ns/default/sa/default" in ask(client, web.ip)
        assert "SPIRE has issued no certificate" in ask(twin, web.ip)  # although its service account has one
        assert "default/twin" in machine.findings()["identity"]

        new = Pod(machine, "new")
        machine.api.put(new.manifest)
        plugin = new.add()
        wait_for("the capture", lambda: new.is_captured() and "new" in agent.calls)
        assert plugin.poll() is None
        agent.entries = {"new": "default"}
        agent.push("new")
        assert (json.load(plugin.stdout), plugin.wait()) == (RESULT, 0) and "200 OK" in ask(new, web.ip)
        agent.push("client")
        wait_for("the deleted entry", lambda: "403" in ask(client, web.ip))

        # Another Node shows the SVID of its pod, from an address that pods have too.
        mesh.node(
            [{"name": "job", "outbound": f"{node.host}:5150"}],
            start=False,
            gossip={"key_file": str(key)},
            identity=other_agent.config,
            kubernetes=machine.api.config(),
        ).start()
        wait_for("a call of another Node", calls_web)


def test_with_spire_a_new_node_never_accepts_the_mode_mesh(machine, mesh):
    with Spire(machine.folder / "n1.sock", Issuer(), "n1", {}) as agent:
        machine.node.config["identity"] = agent.config
        machine.node.write()
        key = shutil.copy(mesh.key, machine.folder / "other.key")
        mesh.node(start=False, gossip={"key_file": str(key)}).spawn()
        machine.run()
        wait_for(
            "the finding",
            lambda: any(
                "no longer accepts their identity.mode" in c["message"]
                for c in machine.node.api("GET", "check")["check"]
            ),
        )


def test_with_api_policy_only_uninstalling_needs_a_label(machine):
    def uninstall():
        return machine.node.api("POST", "pods/uninstall")["uninstall"][0]

    machine.node.config["kubernetes"]["api_policy_only"] = True
    machine.node.write()
    machine.run()
    assert "kubectl label namespace" in uninstall()["why"] and machine.has_entry()
    machine.api.put(kube.core("Namespace", kube.OWN_NAMESPACE, labels={"gossamer.dev/uninstall": "true"}))
    wait_for("the end", lambda: uninstall()["done"])


def test_egress_deny_ends_an_open_connection_of_a_pod(machine):
    sh("ip address add 192.0.2.9/32 dev pods")
    client, web = Pod(machine, "client").run(), Pod(machine, "web").run()
    parent = machine.run()
    inside = client.call(web.ip)
    with (
        socket.create_server(("192.0.2.9", 8000)) as outside,
        client.inside(socket.create_connection, ("192.0.2.9", 8000), DEADLINE_S) as s,
    ):
        outside.settimeout(DEADLINE_S)
        s.sendall(b"\0")
        with outside.accept()[0] as server, pytest.raises(ConnectionResetError):
            server.recv(1)
            machine.node.config["egress"] = "deny"
            machine.node.write()
            os.kill(children(parent)[0], signal.SIGHUP)
            s.recv(1)
    assert inside.works()


def serve(pod, port, response):
    """A server on IPv4 alone. It sends response(bytes, the client's address) for whatever arrives."""

    def talk(s, client):
        with s, contextlib.suppress(OSError):
            while data := s.recv(4096):
                s.sendall(response(data, client[0]))

    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=talk, args=listener.accept(), daemon=True).start()

    pod.sockets.append(listener := pod.inside(socket.create_server, ("", port)))
    threading.Thread(target=accept, daemon=True).start()


def test_a_connection_to_an_address_ends_with_its_pod(machine):
    """Also while the node keeps the pod for an open TCP connection."""
    client, web = Pod(machine, "client").run(), Pod(machine, "web").run()
    serve(web, 9000, lambda *_: b"HTTP/1.1 204 No Content\r\n\r\n")
    machine.run()
    other = client.call(web.ip)
    other.socket.setsockopt(
        socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
    )  # a deleted pod acknowledges no FIN
    with other.socket, client.inside(socket.create_connection, (web.ip, 9000), DEADLINE_S) as s:
        s.sendall(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
        assert s.recv(1000).startswith(b"HTTP/1.1 204")
        machine.api.delete(web.manifest)
        assert s.recv(1) == b""


def test_a_service_with_both_families(machine):
    client, web = Pod(machine, "client").run(), Pod(machine, "web").run()
    client.inside(sh, "ip -6 route add default via fd00:8::1")
    serve(web, 9000, lambda _, source: f"{source} 0".encode())
    machine.api.put(
        kube.kube_service(
            "web",
            clusterIPs=["10.96.9.9", "fd00:96::9"],
            ipFamilies=["IPv4", "IPv6"],
            ports=[{"name": f"tcp-{p}", "port": p} for p in (PORT, 9000)],
        )
    )
    machine.run()
    wait_for("the Service", lambda: set(machine.node.states("web").values()) == {"healthy"})
    assert [client.call(ip, port).source for port in (PORT, 9000) for ip in ("10.96.9.9", "fd00:96::9")] == [
        client.ip,
        client.ip6,
        client.ip,
        "192.0.0.8",
    ]


def test_what_a_pod_forwards_is_not_captured(machine):
    """A neighbor sends its packets for db to web, which listens on the same port. It must get the refusal of db."""
    web, db, plain = Pod(machine, "web").run(), Pod(machine, "db").run(), Pod(machine, "plain", "plain").run()
    machine.api.put(
        manifest("PeerAuthentication", "db", {"selector": {"matchLabels": {"app": "db"}}, "mtls": {"mode": "STRICT"}})
    )
    machine.run()
    wait_for("the guard", db.is_guarded)
    web.inside(sh, "echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding")
    plain.inside(sh, f"ip route add {db.ip} via {web.ip}; ip route add {db.ip6} via {web.ip6}")
    assert not reaches(plain, db.ip6)
    assert not reaches(plain, db.ip) and reaches(plain, web.ip) and reaches(web, db.ip)


def test_a_port_that_a_pod_forwards_to_an_inner_network(machine):
    """With the rules of Docker in a pod."""
    client, web, inner = Pod(machine, "client").run(), Pod(machine, "web").run(), Pod(machine, "inner")
    rule = f"fib daddr type local tcp dport 9000 dnat to 172.17.0.2:{PORT}"
    web.inside(
        sh,
        f"""set -e; ip link add inner up type veth peer name outer netns {inner.process.pid}
        ip address add 172.17.0.1/24 dev inner; echo 1 >/proc/sys/net/ipv4/ip_forward
        nft 'table ip docker {{ chain a {{ type nat hook prerouting priority -100; {rule}; }}
                                chain b {{ type nat hook output priority -100; {rule}; }}; }}'""",
    )
    inner.inside(
        sh,
        """ip link set eth0 down; ip link set outer up; ip address add 172.17.0.2/24 dev outer
                        ip route replace default via 172.17.0.1""",
    )
    assert client.call(web.ip, 9000).source == client.ip
    machine.run()
    call = client.call(web.ip, 9000)
    assert call.source == client.ip and call.is_proxied and call.works()


def test_a_port_that_a_pod_forwards_only_for_packets_from_outside(machine):
    """The pod has no rule in the output hook. Its rules depend on the caller, and then change."""

    def forward(*rules):
        text = "".join(f"iif eth0 tcp dport 9000 {rule};" for rule in rules)
        web.inside(
            sh,
            f"nft 'table inet own; delete table inet own; table inet own {{ chain a {{ type nat hook prerouting priority -100; {text} }}; }}'",
        )

    def source(caller, ip):
        call = caller.call(ip, 9000)
        assert call.is_proxied
        return call.source

    client, other, web = (Pod(machine, name).run() for name in ("client", "other", "web"))
    inner = Pod(machine, "inner")
    web.inside(
        sh,
        f"""set -e; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
        ip link add inner up type veth peer name outer netns {inner.process.pid}
        ip address add 172.17.0.1/24 dev inner; ip address add fd17::1/64 dev inner nodad
        echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding""",
    )
    inner.inside(
        sh,
        """ip link set eth0 down; ip link set outer up; ip address add 172.17.0.2/24 dev outer
        ip address add fd17::2/64 dev outer nodad; ip route replace default via 172.17.0.1; ip route add default via fd17::1""",
    )
    serve(web, 9001, lambda *_: b"redirected 0")
    forward(f"ip saddr {other.ip} redirect to 9001", f"dnat ip to 172.17.0.2:{PORT}", f"dnat ip6 to [fd17::2]:{PORT}")
    assert client.call(web.ip6, 9000).source == client.ip6
    machine.run()
    assert [source(caller, web.ip) for caller in (client, other, client)] == [client.ip, "redirected", client.ip]
    assert source(client, web.ip6) == client.ip6 and web.is_captured()
    forward("redirect to 9001")
    wait_for("the changed rule", lambda: source(client, web.ip) == "redirected")
    forward()
    serve(web, 9000, lambda *_: b"itself 0")
    wait_for("the pod's own listener", lambda: source(other, web.ip) == "itself")


def test_the_name_of_a_port_is_a_hint(machine):
    def ask(address, data, caller=None):
        with (
            (caller or client).inside(socket.create_connection, address, DEADLINE_S) as s,
            contextlib.suppress(ConnectionError),
        ):
            s.sendall(data)
            return s.recv(1000)

    hello, request = b"\x16\x03\x01\0\1\0", b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
    client, web, plain = Pod(machine, "client").run(), Pod(machine, "web").run(), Pod(machine, "plain", "plain").run()
    web.manifest["spec"]["containers"][0].update(
        readinessProbe={"httpGet": {"port": 9002, "scheme": "HTTP"}},
        startupProbe={"httpGet": {"port": 9000, "scheme": "HTTPS"}},
    )
    machine.api.put(web.manifest)
    for port in 9000, 9001, 9002:
        serve(web, port, lambda data, _: b"HTTP/1.1 204 No Content\r\n\r\n" if data.startswith(b"GET") else data)
    machine.api.put(
        kube.kube_service(
            "web",
            clusterIPs=["10.96.9.9"],
            ports=[
                {"name": "http", "port": 9000},
                {"name": "http-declared", "port": 9001, "appProtocol": "http"},
                {"name": "http-probed", "port": 9002},
            ],
        )
    )
    machine.run()
    wait_for("the Service", lambda: set(machine.node.states("web").values()) == {"healthy"})
    service, pod = ("10.96.9.9", 9000), (web.ip, 9000)
    assert ask(service, hello) == ask(pod, hello) == ask(pod, hello, plain) == hello
    assert b" 400 " in ask(("10.96.9.9", 9001), hello) and b" 400 " in ask(service, b"\0\1\2\r\n\r\n")
    assert not ask(service, b"\x16\x03" + request)
    assert not any((ask(("10.96.9.9", 9002), hello), ask((web.ip, 9002), hello), ask((web.ip, 9002), hello, plain)))
    claims = {"issuer": "i", "jwks": key_set(Key("k")), "outputClaimToHeaders": [{"header": "x-user", "claim": "sub"}]}
    for kind, spec in {
        "VirtualService": {"hosts": ["web"], "http": [{"directResponse": {"status": 403}}]},
        "RateLimit": {"host": "web", "limits": [{"requests": 1000, "period": "1s"}]},
        "RequestAuthentication": {"jwtRules": [claims]},
        "DestinationRule": {"host": "web", "trafficPolicy": {"connectionPool": {"http": {"http2MaxRequests": 9}}}},
        "AuthorizationPolicy": {"action": "DENY", "rules": [{"to": [{"operation": {"paths": ["/admin"]}}]}]},
    }.items():
        machine.api.put(manifest(kind, "web", spec))
        wait_for(f"the {kind}", lambda: ask(service, hello) != hello)
        machine.api.delete(manifest(kind, "web", spec))
        wait_for(f"the end of the {kind}", lambda: ask(service, hello) == hello)
    assert b" 204 " in ask(service, request)
    assert not any((ask(service, hello), ask(pod, hello), ask(pod, hello, plain)))


# ---- Services without endpoints ----

DB_IPS = ["10.96.9.9", "fd00:96::9"]


def is_refused(pod, host=DB_IPS[0], port=80):
    try:
        connect(pod, (host, port)).close()
    except ConnectionError as e:
        return isinstance(e, ConnectionRefusedError)
    return False


def empty_db(machine):
    """Returns a client."""
    client = Pod(machine, "client").run()
    client.inside(sh, "ip -6 route add default via fd00:8::1")
    machine.api.put(
        kube.kube_service("db", target=PORT, port_name="tcp", clusterIPs=DB_IPS, ipFamilies=["IPv4", "IPv6"])
    )
    return client


def set_ready(pod, ready):
    pod.manifest["status"]["conditions"][0]["status"] = str(ready)
    pod.machine.api.put(pod.manifest)


def test_a_service_without_endpoints_refuses_connections(machine):
    client = empty_db(machine)
    machine.run()
    assert all(is_refused(client, ip) for ip in DB_IPS)
    assert "db.default at [fd00:96::9]:80, because it has no endpoint" in machine.node.cli("capture", "show")[0]
    new = Pod(machine, "new")
    machine.api.put(new.manifest)
    assert new.add().wait() == 0 and is_refused(new)

    def connection(ip):
        with contextlib.suppress(ConnectionRefusedError):
            return client.call(ip, 80)

    db, calls = Pod(machine, "db").run(), []
    for ip in DB_IPS:
        set_ready(db, True)
        calls.append(wait_for("the first connection, which must work", lambda: connection(ip), pause_s=0.001))
        set_ready(db, False)
        wait_for("the refusal", lambda: is_refused(client, ip) and is_refused(new))
    assert all(c.works() for c in calls) and "refusals" not in machine.findings()
    assert "its pod is not ready" in machine.node.cli("endpoints", "db")[0]
    assert not [c for c in machine.node.api("GET", "check")["check"] if c["name"] == "instances"]

    machine.api.put(
        kube.kube_service("new", target=PORT, port_name="tcp"),
        manifest(
            "VirtualService",
            "db",
            {"hosts": ["db"], "exportTo": ["."], "tcp": [{"route": [{"destination": {"host": "new"}}]}]},
        ),
    )
    wait_for("the route", lambda: reaches(client, DB_IPS[0], 80))


def test_the_views_name_an_outage_after_it_has_ended(machine, mesh):
    client, db = empty_db(machine), Pod(machine, "db").run()
    machine.run()
    wait_for("the endpoint", lambda: reaches(client, DB_IPS[0], 80))
    before = f"{time.time():.3f}"
    set_ready(db, False)
    wait_for("the refusal", lambda: is_refused(client))
    set_ready(db, True)
    wait_for("the end of the outage", lambda: reaches(client, DB_IPS[0], 80))
    after = f"{time.time() + 0.001:.3f}"
    later = mesh.node()  # it has not seen the outage
    for node in machine.node, later:
        for args in (["stat"], ["edges", "db"], ["why"], ["stat", "--since", before]):
            wait_for(f"the note of {args}", lambda: "db.default had no ready endpoint" in node.cli(*args)[1])
    assert "no ready endpoint from" in machine.node.cli("stat", "--since", before)[1]  # once for both addresses
    assert "no ready endpoint" not in machine.node.cli("why", "--since", after)[1]
    assert "no ready endpoint" not in machine.node.cli("stat", "-n", "plain")[1]
    assert "default/db had no ready endpoint for" in machine.node.cli("events")[0]


def test_refusals_outlast_an_update_but_not_their_node(machine):
    client = empty_db(machine)
    old, new = machine.run(), machine.start()
    assert (
        wait_for("the update", lambda: not is_refused(client) and "gap" or not children(old) and "done", pause_s=0.002)
        == "done"
    )
    old.terminate()
    assert old.wait(DEADLINE_S) == 0 and is_refused(client)
    db = Pod(machine, "db").run()
    wait_for("the endpoint", lambda: reaches(client, DB_IPS[0], 80))
    set_ready(db, False)
    wait_for("the refusal", lambda: is_refused(client))

    os.kill(children(new)[0], signal.SIGSTOP)
    (machine.node.state / "mesh.state").write_text("damaged")  # so the next node does not become ready
    os.kill(children(new)[0], signal.SIGKILL)
    wait_for("another node", lambda: len(machine.node.logged("node.started")) == 3)
    assert not is_refused(client) and not machine.node.api("GET", "capture")["refused"]
    machine.node.cli("node", "open")
    wait_for("the refusal", lambda: is_refused(client))


def test_more_empty_services_than_the_kernel_gets(machine):
    client = empty_db(machine)
    many = [
        kube.kube_service(
            f"s{i}",
            "plain",
            clusterIPs=[f"10.95.0.{i}", f"fd00:95::{i}"],
            ports=[{"name": f"p{p}", "port": p} for p in range(1, 251)],
        )
        for i in range(1, 10)
    ]
    machine.api.put(*many)
    machine.run()
    assert "406 of them" in machine.findings()["refusals"]
    assert all(is_refused(client, ip) for ip in [*DB_IPS, "10.95.0.9", "fd00:95::7"])
    machine.api.delete(*many)
    wait_for("the end", lambda: "10.95." not in (rules := client.rules()) and "fd00:95" not in rules)
    assert is_refused(client) and not machine.node.logged("refusal.failed")
