"""backup and restore, and `get` with `apply`."""

import json
import pathlib
import re
import subprocess

import pytest
from test_cost import SMALL, ask, billing, budgets, pricing
from test_invites import invited

from lib.gossamer import Mesh, documents, manifest, note, routes, service, subsets
from lib.wait import BIN, environment, shifted_clock, wait_for

DAY_MS = 86400000
SAMPLE = pathlib.Path(__file__).parents[1] / "fuzz/corpus/backup/format-1"
DENY = manifest(
    "AuthorizationPolicy", "no-admin", {"action": "DENY", "rules": [{"to": [{"operation": {"paths": ["/admin"]}}]}]}
)


@pytest.fixture
def new_machines(mesh):
    """A mesh with the key that the first one has when the test calls the result."""
    other = Mesh()

    def take_over_from(node):
        pathlib.Path(other.key).write_text(node.cli("keys", "export")[0])
        for n in mesh.running():
            n.kill()
        return other

    yield take_over_from
    other.close()


def state_of(node, name):
    return node.json("rollout", "status", name)["rollouts"][0]["state"]


def release(node, name, version, end):
    node.cli("rollout", "start", name, "--to", version, "--no-wait")
    wait_for("its start", lambda: state_of(node, name) == "running")
    node.cli("rollout", end, name)


def without(keys, value):
    if isinstance(value, dict):
        return {k: without(keys, v) for k, v in value.items() if k not in keys}
    if isinstance(value, str):
        return re.sub(r" [0-9a-f]{8}$|; caller .*", "", value)  # a version, or the asking node
    return [without(keys, v) for v in value] if isinstance(value, list) else value


def views(node):
    """All but the versions of records, and the lists of what a response lacks."""
    commands = [
        ["get", "-A"],
        ["rollout", "status"],
        ["cost", "--since", "40d", "--by", "day,caller,service,provider,model,user"],
        ["cost", "--since", "40d", "--by", "month", "--with-banned", "*"],
        ["budgets"],
        ["invites"],
        ["services"],
        ["analyze"],
        ["explain", "GET", "http://tools/"],
        ["explain", "GET", "http://web/"],
    ]
    own = {"generation", "resourceVersion", "missing", "version", "snapshot"}
    return {" ".join(c): without(own, node.json(*c)) for c in commands}


def test_a_mesh_returns_on_new_machines(mesh, new_machines, tmp_path):
    apps = {v: mesh.app(v) for v in ("v1", "v2", "v3")}
    settings = {
        "services": [service("tools", **apps), service("web", **apps)],
        "external": [{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}],
    }
    a = mesh.node(env=shifted_clock(-30 * DAY_MS), **settings)
    mesh.apply(a, pricing(SMALL), DENY)
    for days_ago in range(29, -1, -1):
        assert ask(a, "small", ("baggage", f"user.id=u{days_ago % 3}")).status == 200
        a.env = shifted_clock(-days_ago * DAY_MS)
        a.take_over()
    b = mesh.node(external=settings["external"])
    each = {"name": "each", "cost": 0.005, "per": {"baggage": "user.id"}}
    mesh.apply(a, budgets({"name": "all", "cost": 5}, each))
    assert ask(b, "small", ("baggage", "user.id=Zoë".encode().decode("latin-1"))).status == 200
    assert ask(a, "small", ("baggage", "user.id=ann")).status == 200

    for name in "tools", "web":
        a.cli("split", name, "v1=100")
    release(a, "tools", "v2", "promote")
    release(b, "tools", "v3", "abort")
    release(a, "web", "v3", "promote")
    a.cli("apply", "-f", "-", stdin=json.dumps({**routes("tools", v1=100), "metadata": {"name": "a-later-route"}}))

    a.cli("invite", "early")
    stolen = a.cli("invite", "stolen")[0]
    old_key = a.cli("keys", "export")[0]
    a.cli("keys", "ban", "stolen")
    template = a.cli("invite", "agents", "--nodes", "3")[0]
    wait_for("the last calls", lambda: [r["used"] for r in b.json("budgets")["limits"]] == [0.01, 0, 0.005, 0.005])
    file = tmp_path / "mesh.backup"
    assert "31 days of cost" in b.cli("backup", str(file))[0]
    assert file.stat().st_mode & 0o777 == 0o600
    before = views(b)
    assert [r["state"] for r in before["rollout status"]["rollouts"]] == ["rolled-back", "promoted"]

    new = new_machines(b)
    c, d = new.node(**settings), new.node(external=settings["external"])
    empty = views(d)
    assert "would restore" in d.cli("restore", str(file), "--dry-run")[0] and views(d) == empty
    assert "another mesh key (1)" in d.cli("restore", str(file))[1]
    wait_for("the budgets", lambda: views(c)["budgets"] == before["budgets"])
    for n in c, d:
        for name, view in views(n).items():
            assert view == before[name], name
    assert "nothing to change" in c.cli("restore", str(file))[0]
    assert "web goes back to v1=100" in c.cli("rollback", "web", "--dry-run")[0]
    for n in c, d:
        for name, view in views(n).items():
            assert view == before[name], name
    assert [c.ask(host=name).body for name in ("tools", "web")] == [b"v2", b"v3"]
    assert c.ask(target="/admin").status == 403 and ask(c, "small", ("baggage", "user.id=ann")).status == 429

    invited(new, template, name="agent")[0].start()
    thief = invited(new, stolen, name="thief")[0].spawn()
    wait_for("the refusal", lambda: thief.logged("keys.refused"))

    pathlib.Path(mesh.key).write_text(old_key)
    exposed = mesh.node(start=False, gossip={"join": None}).start()
    assert "a key from before a ban" in exposed.cli("restore", str(file), code=1)[1]
    assert not exposed.json("get", "-A")["items"] and not exposed.json("cost", "--since", "40d")["cost"]


def test_a_restore_undoes_a_mistake_and_starts_no_run_again(mesh, tmp_path):
    n = mesh.node([service("tools", v1=mesh.app("v1"), v2=mesh.app("v2"), v3=mesh.app("v3"))])
    mesh.apply(n, DENY)
    n.cli("split", "tools", "v1=100")
    n.cli("rollout", "start", "tools", "--to", "v2", "--no-wait")
    wait_for("its start", lambda: state_of(n, "tools") == "running")
    file = subprocess.check_output([BIN, "backup", "-", "--socket", n.socket], env=environment())
    n.cli("rollout", "abort", "tools")
    release(n, "tools", "v3", "abort")
    n.cli("delete", "authorizationpolicy", "no-admin")
    mesh.apply(n, note("later", "stays"))

    for damaged, why in (
        (file[:-1], "checksum"),
        (file.replace(b"\n", b"\r\n"), "line ends"),
        (b"kind: List", "no file"),
    ):
        (tmp_path / "bad").write_bytes(damaged)
        assert why in n.cli("restore", str(tmp_path / "bad"), code=1)[1]
        assert why in str(n.api("POST", "restore", damaged, status=422))
    assert "is no backup" in n.cli("backup", str(tmp_path / "bad"), code=1)[1]
    assert n.ask(target="/admin").status == 200

    subprocess.run([BIN, "restore", "-", "--socket", n.socket], input=file, check=True, env=environment())
    assert n.ask(target="/admin").status == 403 and state_of(n, "tools") == "rolled-back"
    n.cli("get", "note", "later")


def test_the_first_format_is_restored_under_another_key(mesh):
    n = mesh.node()
    assert "another mesh key (2)" in n.cli("restore", str(SAMPLE))[1]
    assert [r["state"] for r in n.json("rollout", "status")["rollouts"]] == ["rolled-back", "promoted"]
    assert [(i["name"], i["state"]) for i in n.json("invites")["invites"]] == [("stolen", "ended")]
    assert n.json("cost", "--since", "2026-01")["total"]["cost"] == 0.16


def test_an_export_keeps_results_and_precedence(mesh, new_machines):
    old = mesh.app("v1")
    a = mesh.node([service("tools", v1=old, v2=mesh.app("v2"))])
    a.cli("split", "tools", "v1=100")
    release(a, "tools", "v2", "abort")
    for name, pool in ("z-first", "ROUND_ROBIN"), ("a-second", "RANDOM"):
        mesh.apply(
            a, manifest("DestinationRule", name, {"host": "x", "trafficPolicy": {"loadBalancer": {"simple": pool}}})
        )
    export, findings = a.cli("get", "-A", "-o", "yaml")[0], without({"version"}, a.json("analyze"))
    b = new_machines(a).node([service("tools", v1=old)])
    for _ in range(2):
        b.cli("apply", "-f", "-", stdin=export)
        assert state_of(b, "tools") == "rolled-back"
    about_x = [[w for w in doc["warnings"] if "z-first" in str(w)] for doc in (findings, b.json("analyze"))]
    assert about_x[0] and about_x[0] == about_x[1]


def test_more_objects_than_a_transaction_has(mesh, tmp_path):
    a, b = mesh.node(), mesh.node()
    for i in range(1100):
        objects = subsets(f"s{i}", "v1"), routes(f"s{i}", v1=100), note(f"s{i}", "x" * 800)
        (tmp_path / f"s{i}.yaml").write_bytes(documents(*objects))
    sync = "apply", "-f", str(tmp_path), "--applyset", "git", "--prune", "--force", "--timeout", "60s"
    assert "confirmed by 2 of 2" in a.cli(*sync)[0]
    export = b.cli("get", "-A", "-o", "yaml")[0]
    assert export.count("state: ") == 3300 and "pending" not in export
    for i in range(100):
        (tmp_path / f"s{i}.yaml").unlink()
    assert len(b.json(*sync)["deleted"]) == 300
    states = [o["state"] for o in json.loads(a.cli("apply", "-f", "-", "-o", "json", stdin=export)[0])["applied"]]
    assert states.count("unchanged") == 3000
