"""What a stolen Node can do: a real SPIRE for pods, and the API as the only source of policy."""

import contextlib
import json
import pathlib
import re
import shutil
import subprocess

import counterparts
from kube import lab, operating
from kube.lab import (
    STRICT,
    SYSTEM,
    apply,
    client,
    expect,
    kubectl,
    namespace,
    on_node,
    pod,
    policy,
    ready,
    report,
    service,
    settle,
)

DOMAIN, SERVER = "spiffe://cluster.local", "10.89.255.10"
DAEMON = f"{DOMAIN}/ns/{SYSTEM}/sa/gossamer"
SVID_S = 60  # the agent renews after half of that
WEB, VAULT = "http://web/", "http://vault/"


class Spire:
    """The server runs on machine 0, and an agent on each Node."""

    def __init__(self):
        self.programs = {role: counterparts.spire().resolve() / f"spire-{role}" for role in ("server", "agent")}
        self.folder, self.running = lab.HOME / "spire", {}
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()

    def configure(self, machine, role, section, plugins):
        data = self.folder / str(machine)
        section |= {"trust_domain": "cluster.local", "data_dir": str(data)}
        plugins |= {
            'NodeAttestor "join_token"': "",
            'KeyManager "disk"': f'directory = "{data}"' if machine else f'keys_path = "{data}/keys"',
        }
        data.with_suffix(".conf").write_text(
            "\n".join(
                [
                    role + " {",
                    *(f"{k} = {json.dumps(v)}" for k, v in section.items()),
                    f'experimental {{ {"sync_interval" if machine else "cache_reload_interval"} = "1s" }}',
                    "}",
                    "plugins {",
                    *(f"{k} {{ plugin_data {{\n{v}\n}} }}" for k, v in plugins.items()),
                    "}",
                ]
            )
        )

    def start(self, machine):
        with open(lab.HOME / f"{machine}/log/spire.log", "a") as log:
            p = subprocess.Popen(
                [
                    lab.HERE / "cluster",
                    "node",
                    str(machine),
                    "sh",
                    "-c",
                    'echo $$; exec "$@" >&2',
                    "sh",
                    self.programs["agent" if machine else "server"],
                    "run",
                    "-config",
                    self.folder / f"{machine}.conf",
                ],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self.running[machine] = p, p.stdout.readline().strip()

    def stop(self, machine):
        p, pid = self.running.pop(machine)
        on_node(machine, f"kill {pid}")
        p.communicate(timeout=lab.DEADLINE_S)

    def ask(self, *args):
        return lab.attempt(self.programs["server"], *args, "-socketPath", self.folder / "server.sock")[1]

    def register(self, node, spiffe_id, *selectors):
        """Returns the id of the entry."""
        output = self.ask(
            "entry",
            "create",
            "-parentID",
            f"{DOMAIN}/agent/n{node}",
            "-spiffeID",
            spiffe_id,
            "-output",
            "json",
            *(word for s in selectors for word in ("-selector", f"k8s:{s}")),
        )
        return json.loads(output)["results"][0]["entry"]["id"]

    def run(self):
        self.configure(
            0,
            "server",
            {
                "bind_address": SERVER,
                "bind_port": 8081,
                "socket_path": f"{self.folder}/server.sock",
                "default_x509_svid_ttl": f"{SVID_S}s",
                "agent_ttl": "1h",
            },
            {'DataStore "sql"': f'database_type = "sqlite3"\nconnection_string = "{self.folder}/db"'},
        )
        self.start(0)
        lab.wait("the SPIRE server", lambda: "is healthy" in self.ask("healthcheck"))
        for node in lab.nodes():
            token = json.loads(
                self.ask("token", "generate", "-spiffeID", f"{DOMAIN}/agent/n{node}", "-output", "json")
            )["value"]
            self.register(node, DAEMON, f"ns:{SYSTEM}", "sa:gossamer")
            self.configure(
                node,
                "agent",
                {
                    "server_address": SERVER,
                    "server_port": 8081,
                    "insecure_bootstrap": True,
                    "join_token": token,
                    "socket_path": "/run/spire/sockets/agent.sock",
                    "admin_socket_path": "/run/spire/admin/admin.sock",
                    "authorized_delegates": [DAEMON],
                },
                {'WorkloadAttestor "k8s"': "skip_kubelet_verification = true\nuse_anonymous_authentication = true"},
            )
            on_node(
                node, "mkdir -pm 755 /run/spire/sockets /run/spire/admin"
            )  # as kubelet does for the agent's DaemonSet
            self.start(node)


@contextlib.contextmanager
def thief(ns):
    """A node with the mesh key, which makes itself a certificate for billing. Yields a call of vault, and `apply`."""
    folder = lab.HOME / "thief"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / "key").touch(0o600)
    (folder / "key").write_text(operating.mesh_key())
    (folder / "gossamer.yaml").write_text(
        json.dumps(
            {
                "node": "thief",
                "state_dir": f"{folder}/state",
                "admin": {"socket": "/run/thief.sock"},
                "gossip": {"join": ["10.89.255.12:4190"], "advertise": f"{SERVER}:4190", "key_file": f"{folder}/key"},
                "services": [{"name": "billing", "namespace": ns, "outbound": "127.0.0.1:5150"}],
            }
        )
    )
    command = ["env", "GOSSAMER_SOCKET=/run/thief.sock", pathlib.Path(counterparts.BIN).resolve()]

    def run(*args, **kw):
        return lab.attempt(lab.HERE / "cluster", "node", 0, *command, *args, **kw)[1]

    def allow_all(name):
        run("apply", "-n", ns, "-f", "-", data=json.dumps(policy("AuthorizationPolicy", name, rules=[{}])))
        assert name in run("get", "-n", ns)

    with lab.beside(*command, "run", "-c", folder / "gossamer.yaml"):
        # If the Nodes refuse its certificate, the thief knows the pod, but cannot reach it.
        lab.wait(
            "the thief to find vault", lambda: re.search("healthy|unreachable", run("endpoints", "vault", "-n", ns))
        )
        yield (
            lambda: on_node(0, f"curl -sSm9 -w ' %{{http_code}}' -H 'Host: vault.{ns}' http://127.0.0.1:5150/"),
            allow_all,
        )
        run("node", "leave")


def logged(node, text):
    return text in kubectl("-n", SYSTEM, "logs", lab.daemons()[node].name)


def expiry(node, use):
    return {
        row["not_after"]
        for row in json.loads(lab.daemons()[node].run("gossamer", "node", "identity", "-o", "json"))["identity"]
        if row["use"] == use
    }


def upgrade(release, values):
    lab.cluster("helm", "upgrade", *release, "--set", values)
    ready(SYSTEM, len(lab.nodes()))
    lab.wait_for_mesh()


def restart():
    kubectl("-n", SYSTEM, "rollout", "restart", "ds/gossamer")
    lab.wait_for_mesh()
    ready(SYSTEM, len(lab.nodes()))


def attack(spire, release):
    def as_account(name):
        return {"spec": {"serviceAccountName": name}}

    def register(node, account, *selectors):
        return spire.register(node, f"{DOMAIN}/ns/{ns}/sa/{account}", *selectors or (f"ns:{ns}", f"sa:{account}"))

    ns = namespace("stolen")
    apply(
        ns, *({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}} for name in ("billing", "job"))
    )
    apply(
        ns,
        STRICT,
        policy(
            "AuthorizationPolicy",
            "vault",
            selector={"matchLabels": {"app": "vault"}},
            rules=[{"from": [{"source": {"principals": [f"cluster.local/ns/{ns}/sa/billing"]}}]}],
        ),
        service("web"),
        service("vault"),
        pod("vault", 2),
        *(
            each
            for n in (1, 2)
            for each in (
                client(f"client-{n}", n),
                pod(f"v{n}", n, "web"),
                client(f"billing-{n}", n, **as_account("billing")),
            )
        ),
    )
    p = ready(ns, 7)
    settle(ns, web=2, vault=1)
    for node in lab.nodes():
        register(node, "default")
    billing = register(2, "billing")

    expect(
        "without the values, only billing may call vault",
        lambda: [p[n].count(VAULT) for n in ("billing-1", "client-1")],
        [{200: 1}, {403: 1}],
    )
    with thief(ns) as (call, allow_all):
        expect("but the mesh key is enough to call as billing", call, " 200$", 30)
        allow_all("before")
        expect("and to allow everyone", lambda: p["client-1"].count(VAULT), {200: 1})

    with lab.load([p["client-1"], p["client-2"]], WEB) as judge:
        with thief(ns) as (call, _):
            upgrade(release, "spire.enabled=true,apiPolicyOnly=true")
            expect("the Nodes wait for a member without an SVID", call, " 200$", 30)
            expect("and check names it", lambda: lab.gossamer("check"), "still accepted from thief")
            restart()
            expect("a restart ends the wait", call, " 503$", 30)
            expect("and vault's node logs the refusal", lambda: logged(2, "tls.refused"), True)
        judge("turning both values on")
        seen = expiry(1, f"{ns}/default")  # a pod without an owner is named after its service account

        expect(
            "the policy that gossip has brought earlier has no effect", lambda: p["client-1"].count(VAULT), {403: 1}, 0
        )
        expect(
            "billing calls from the Node for which it is registered", lambda: p["billing-2"].count(VAULT), {200: 1}, 0
        )
        expect(
            "on another Node it gets a clear error",
            lambda: p["billing-1"].run("curl", "-sim9", VAULT),
            r"(?s)403.*SPIRE has issued no certificate",
            0,
        )
        expect("and no other identity", lambda: p["billing-1"].count(WEB, count=10), {403: 10}, 0)
        expect("check names that pod", lambda: lab.gossamer("check"), "no entry.*billing-1")
        with thief(ns) as (call, allow_all):
            expect("the mesh key is not enough to call as billing", call, " 503$", 0)
            allow_all("after")
            expect("an ALLOW policy arrives by gossip", lambda: logged(2, f"AuthorizationPolicy/{ns}/after"), True)
            expect("and has no effect", lambda: p["client-1"].count(VAULT), {403: 1}, 0)
        expect(
            "apply is refused",
            lambda: lab.attempt(
                *lab.daemons()[1].enter(),
                "gossamer",
                "apply",
                "-n",
                ns,
                "-f",
                "-",
                data=json.dumps(policy("AuthorizationPolicy", "open", rules=[{}])),
            )[1],
            "only from the API server",
            0,
        )
        expect(
            "and so is uninstalling",
            lambda: lab.gossamer("pods", "uninstall", "--all"),
            "n2: .*kubectl label namespace",
            0,
        )
        judge("the attacks")

        spire.stop(1)
        spire.start(1)
        expect("the node finds a restarted agent", lambda: "SPIRE agent" in lab.gossamer("check"), False, 30)
        apply(
            ns,
            pod(
                "job",
                1,
                command=["sh", "-c", f"curl -sm9 -w ' %{{http_code}}' {WEB}; echo; exec sleep infinity"],
                **as_account("job"),
            ),
        )
        register(1, "job", f"pod-uid:{lab.pods(ns, '-l', 'app=job')[0].uid}")  # as SPIRE's controller does
        ready(ns, 8)
        expect(
            "a new pod waits for its entry, so its first call works", lambda: kubectl("-n", ns, "logs", "job"), " 200$"
        )
        kubectl("-n", ns, "delete", "pod", "job")
        judge("a restart of the agent, and a pod that comes and goes")

        def has_third():
            seen.update(expiry(1, f"{ns}/default"))
            return len(seen) >= 3

        report("certificates were renewed", lab.poll(has_third, bool, 2.5 * SVID_S), f"{len(seen)} of one pod")
        expect("new connections use them", lambda: p["billing-2"].count(WEB, count=10), {200: 10}, 0)
        restart()
        judge("the renewals, and an update of the DaemonSet")
    expect("the policies from gossip still have no effect", lambda: p["client-1"].count(VAULT), {403: 1}, 0)
    spire.ask("entry", "delete", "-entryID", billing)
    expect("deleting an entry ends the pod's calls", lambda: p["billing-2"].count(VAULT), {403: 1}, 30)

    # The thief that was refused could not hand over the totals of cost, so it has stayed a member. The
    # Nodes would wait for it to get an SVID, and `check` advises to forget it.
    lab.gossamer("node", "forget", "--dead")
    upgrade(release, "spire.enabled=false,apiPolicyOnly=true")
    with thief(ns) as (call, _):
        expect("without SPIRE, the mesh key is enough again", call, " 200$", 30)
    with lab.load([p["client-1"], p["client-2"]], WEB) as judge:
        upgrade(release, "spire.enabled=true,apiPolicyOnly=true")
        expect(
            "if all members have an SVID, no restart is needed",
            lambda: [logged(n, "refused=plaintext,mesh") for n in lab.nodes()],
            [True] * len(lab.nodes()),
            30,
        )
        judge("that update")
    with thief(ns) as (call, _):
        expect("and the mesh key is refused", call, " 503$", 0)
        expect("by vault's node", lambda: logged(2, "tls.refused"), True)


def stolen():
    """the values spire.enabled and apiPolicyOnly, with a real SPIRE, against a bearer of the mesh key"""
    spire, release = Spire(), ["gossamer", lab.EXAMPLE / "chart", "-n", SYSTEM, "--wait", "--timeout=180s"]
    operating.remove_manifests()
    try:
        spire.run()
        kubectl("apply", "-f", lab.EXAMPLE / "namespace.yaml")
        lab.cluster("helm", "install", *release)
        lab.wait_for_mesh()
        attack(spire, release)
    finally:
        if False in lab.results:
            print(lab.logs())
        lab.attempt(lab.HERE / "cluster", "kubectl", "label", "namespace", SYSTEM, "gossamer.dev/uninstall=true")
        lab.attempt(lab.HERE / "cluster", "helm", "uninstall", "gossamer", "-n", SYSTEM, "--wait")
        kubectl("delete", "namespace", SYSTEM, "--ignore-not-found")
        for machine in list(spire.running):
            spire.stop(machine)
        for node in lab.nodes():
            on_node(node, "rm -rf /var/lib/gossamer")  # it has the thief's policies
        lab.install()
