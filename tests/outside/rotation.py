#!/usr/bin/python3
"""Three nodes under load while their certificates change. Fails if any request does.

    mesh     `keys rotate` every 10 s
    files    certificates that live 20 s, and a new root halfway
    spiffe   a real SPIRE with SVIDs of 20 s and a CA of 90 s; its server stops for a sixth of the time
    upgrade  a full and a limited node are taken over in turn, from --previous to this version and back.
             Then the mixed mesh runs for --pause seconds, the other nodes follow, and the key is rotated.

Every 15 s one node restarts and one is taken over if they can, because open connections would hide a bad certificate.
"""

import argparse
import collections
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "net"))

from lib import gossamer  # noqa: E402
from lib.addresses import new_address  # noqa: E402
from lib.issuer import PEM, Issuer  # noqa: E402
from lib.wait import wait_for  # noqa: E402

RATE, CLIENTS, DOMAIN = 500, 10, "spiffe://example.org"


class MeshKey:
    """A scenario: identity() configures a node, and step() runs once a second."""

    may_restart = True

    def __init__(self, mesh, options, stack):
        self.mesh, self.options, self.stack = mesh, options, stack
        self.prepare()

    def prepare(self):
        pass

    def identity(self, name):
        return {}

    def add_node(self, name, services, identity):
        self.mesh.node(services, identity=identity)

    def step(self, second):
        if second % 10 == 0:
            self.mesh.nodes[second % 3].cli("keys", "rotate")

    def changes(self, node):
        return len(node.logged("keys.rotated") + node.logged("identity.loaded"))


class Files(MeshKey):
    def prepare(self):
        self.issuer, self.next = Issuer(), Issuer()
        self.roots = [self.issuer, self.next]

    def identity(self, name):
        section = self.issuer.write(self.mesh.folder / f"{name}.tls", f"{DOMAIN}/node/{name}", life_s=20)
        bundle = self.mesh.folder / f"{name}.bundle"
        bundle.write_bytes(b"".join(i.root.public_bytes(PEM) for i in self.roots))
        return {**section, "bundle": str(bundle)}

    def step(self, second):
        if second % 10 != 0:
            return
        if self.issuer is self.next:
            self.roots = [self.next]
        elif second >= self.options.seconds / 2:
            self.issuer = self.next
        for n in self.mesh.nodes:
            self.identity(n.name)


class Spire(MeshKey):
    def build(self):
        def go(*args):
            subprocess.run(["go", *args], cwd=self.mesh.folder, check=True)

        if (self.options.tools / "spire-agent").exists():
            return
        go("mod", "init", "spire")
        for program in "spire-server", "spire-agent":
            package = "github.com/spiffe/spire/cmd/" + program
            go("get", "-tool", package + "@v1.13.3")
            go("build", "-buildvcs=false", "-o", self.options.tools.absolute() / program, package)

    def run(self, role, name, section, plugins, *args):
        folder = self.mesh.folder
        section |= {
            "trust_domain": "example.org",
            "data_dir": f"{folder}/{name}.data",
            "socket_path": f"{folder}/{name}.sock",
        }
        plugins = {'NodeAttestor "join_token"': "", **plugins}
        (folder / f"{name}.conf").write_text(
            "\n".join(
                [
                    role + " {",
                    *(f"{k} = {json.dumps(v)}" for k, v in section.items()),
                    "}",
                    "plugins {",
                    *(f"{k} {{ plugin_data {{\n{v}\n}} }}" for k, v in plugins.items()),
                    "}",
                ]
            )
        )
        p = subprocess.Popen(
            [self.options.tools / f"spire-{role}", "run", "-config", folder / f"{name}.conf", *args],
            stdout=subprocess.DEVNULL,
        )
        self.stack.callback(lambda: (p.kill(), p.wait()))
        return p

    def ask(self, *args):
        return subprocess.run(
            [self.options.tools / "spire-server", *args, "-socketPath", self.mesh.folder / "server.sock"],
            capture_output=True,
            text=True,
        ).stdout

    def start_server(self):
        data = self.mesh.folder / "server.data"
        self.server = self.run(
            "server",
            "server",
            {
                "bind_address": self.host,
                "bind_port": 8081,
                "ca_ttl": "90s",
                "default_x509_svid_ttl": "20s",
                "agent_ttl": "90s",
            },
            {
                'DataStore "sql"': f'database_type = "sqlite3"\nconnection_string = "{data}/db"',
                'KeyManager "disk"': f'keys_path = "{data}/keys"',
            },
        )
        wait_for("the SPIRE server", lambda: "healthy" in self.ask("healthcheck"))

    def prepare(self):
        self.host = new_address()
        self.build()
        self.start_server()

    def identity(self, name):
        agent = f"{DOMAIN}/agent/{name}"
        token = json.loads(self.ask("token", "generate", "-spiffeID", agent, "-output", "json"))["value"]
        for path in f"node/{name}", "ns/default/sa/tools":
            self.ask(
                "entry",
                "create",
                "-parentID",
                agent,
                "-spiffeID",
                f"{DOMAIN}/{path}",
                "-selector",
                f"unix:uid:{os.getuid()}",
            )
        self.run(
            "agent",
            name,
            {"server_address": self.host, "server_port": 8081, "insecure_bootstrap": True},
            {'KeyManager "memory"': "", 'WorkloadAttestor "unix"': ""},
            "-joinToken",
            token,
        )
        return {"mode": "spiffe", "socket": f"unix://{self.mesh.folder}/{name}.sock"}

    def step(self, second):
        sixth = self.options.seconds // 6
        self.may_restart = not sixth <= second < 4 * sixth
        if second == sixth:
            self.server.kill()
        if second == 2 * sixth:
            self.start_server()


class Upgrade(MeshKey):
    """After each take-over, every full node changes the policy and reports the traffic of all.
    The ids of the nodes, a ban, an unused invite and an object must outlive the upgrade. n2 is a limited node."""

    def prepare(self):
        self.versions, self.count = [gossamer.BIN, self.options.previous], 0
        gossamer.BIN = self.options.previous

    def add_node(self, name, services, identity):
        if name != "n2":
            return super().add_node(name, services, identity)
        path = self.mesh.folder / "invite"
        path.touch(0o600)
        path.write_text(self.mesh.nodes[0].cli("invite", name, "--runs", "default/tools")[0])
        self.mesh.node(services, gossip={"key_file": str(path)})

    def full_nodes(self):
        return [n for n in self.mesh.nodes if n.name != "n2"]

    def changes(self, node):
        return self.count

    def kept(self):
        return [
            (
                {m["name"]: m["id"] for m in n.api("GET", "members")["members"] if m["state"] == "alive"},
                [k["id"] for k in n.api("POST", "keys/rotate?dry_run=true")["keys"] if k["new_key"] == "banned"],
                n.request("GET", "/api/v1/objects/Note/default/kept"),
            )
            for n in self.full_nodes()
        ]

    def ban_a_node(self):
        banned = self.mesh.node()
        self.mesh.nodes[0].cli("keys", "ban", banned.name)
        banned.stop()
        self.mesh.nodes.remove(banned)
        self.banned = banned.name  # it could not hand its counts over, so `stat` names it as missing
        self.mesh.apply(self.mesh.nodes[0], gossamer.note("kept", "from the previous version"))
        wait_for("the ban", lambda: all(len(ids) == 3 and bans and note[0] == 200 for ids, bans, note in self.kept()))
        self.before = self.kept()
        self.unused_invite = self.mesh.nodes[0].cli("invite", "late", "--runs", "default/agent")[0]

    def join_with_the_old_invite(self):
        late = self.mesh.node(
            name="late", gossip={"key_file": gossamer.write_key(self.mesh.folder / "late.key", self.unused_invite)}
        )
        wait_for("a call of the new machine", lambda: late.ask("POST", body=b"x").status == 200)
        late.stop()
        self.mesh.nodes.remove(late)

    def step(self, second):
        left = self.options.seconds - second
        if second == 0:
            self.ban_a_node()
        if left == 1:
            wait_for("the same ids, bans and policy", lambda: self.kept() == self.before)
            self.join_with_the_old_invite()
        self.may_restart = left > 30 + self.options.pause or left < 20
        if left == 10:
            self.mesh.nodes[0].cli("keys", "rotate")
        if left in (30 + self.options.pause, 29 + self.options.pause, 28):
            gossamer.BIN = self.versions[0]
            self.mesh.nodes[2 if left == 28 else left % 2].take_over()
        elif left > 30 + self.options.pause and second % 3 == 2:
            gossamer.BIN = self.versions[self.count // 2 % 2]
            self.mesh.nodes[self.count % 2].take_over()
        else:
            return
        self.count += 1
        self.mesh.wait_endpoints("tools", {a.address: "healthy" for a in self.mesh.apps})
        assert self.mesh.nodes[1].ask("POST", body=b"x").status == 200
        for n in self.full_nodes():
            self.mesh.apply(n, gossamer.subsets("tools", "v1"), gossamer.routes("tools", v1=self.count))
            missing = [m for m in n.json("stat")["missing"] if m["node"] != self.banned]
            assert not missing, missing


SCENARIOS = {"mesh": MeshKey, "files": Files, "spiffe": Spire, "upgrade": Upgrade}


def restart(mesh, node):
    node.stop()
    node.start()
    mesh.wait_endpoints("tools", {a.address: "healthy" for a in mesh.apps})


def send(node, count, statuses):
    began = time.monotonic()
    with node.client() as c:
        for i in range(count):
            time.sleep(max(0, began + i * CLIENTS / RATE - time.monotonic()))
            statuses.append(c.ask("POST", body=b"x").status)


def measure(name, options, stack):
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    scenario, statuses, offered = SCENARIOS[name](mesh, options, stack), [], RATE * options.seconds
    for node, identity in [(n, scenario.identity(n)) for n in ("n1", "n2", "n3")]:
        scenario.add_node(node, [gossamer.service("tools", v1=mesh.app(node))] if node != "n3" else [], identity)
    scenario.step(0)
    clients = [
        threading.Thread(target=send, args=(mesh.nodes[2], offered // CLIENTS, statuses), daemon=True)
        for _ in range(CLIENTS)
    ]
    for c in clients:
        c.start()
    began = time.monotonic()
    for second in range(1, options.seconds):
        time.sleep(max(0, began + second - time.monotonic()))
        scenario.step(second)
        if second % 15 == 7 and scenario.may_restart:
            restart(mesh, mesh.nodes[second % 2])
        if second % 15 == 12 and scenario.may_restart and name != "upgrade":
            mesh.nodes[second // 15 % 3].take_over()
    for c in clients:
        c.join()
    failed, changes = offered - statuses.count(200), scenario.changes(mesh.nodes[2])
    print(
        f"{name}: {offered} POSTs offered in {time.monotonic() - began:.0f} s, {failed} failed, "
        f"statuses {dict(collections.Counter(statuses))}; at the caller's node: {changes} changes, "
        f"{len(mesh.nodes[2].logged('identity.expired'))} expiries",
        flush=True,
    )
    return failed == 0 and changes > 0


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    p.add_argument("scenario", choices=SCENARIOS)
    p.add_argument("--seconds", type=int, default=180)
    p.add_argument("--previous", help="the binary to upgrade from")
    p.add_argument("--pause", type=int, default=0, help="for upgrade; a part of --seconds")
    p.add_argument(
        "--tools",
        type=pathlib.Path,
        default=pathlib.Path(gossamer.BIN).parent,
        help="the folder in which SPIRE is built",
    )
    options = p.parse_args()
    if options.scenario == "upgrade" and not options.previous:
        p.error("upgrade needs --previous")
    if options.scenario == "spiffe" and not shutil.which("go") and not (options.tools / "spire-agent").exists():
        return print("spiffe: SKIPPED, Go is needed to build SPIRE")
    with contextlib.ExitStack() as stack:
        return 0 if measure(options.scenario, options, stack) else 1


sys.exit(main())
