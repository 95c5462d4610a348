"""Nodes that form a mesh: who is there, who may join, and what all of them know.

n1 ◀──gossip──▶ n2, n3         n1 and n2 have tools, n3 has none
"""

import json
import os
import re
import shutil
import socket
import subprocess

import pytest

from lib.gossamer import cli, documents, note, service, write_key
from lib.wait import BIN, environment, shifted_clock, wait_for


@pytest.fixture(scope="module")
def three(shared):
    """Nodes that a test may cut off from each other. It joins them again."""
    shared.node([service("tools", v1=shared.app("a"))], args=["--allow-faults"], zone="eu-1a")
    shared.node([service("tools", v2=shared.app("b"))], args=["--allow-faults"], zone="eu-1b")
    shared.node(args=["--allow-faults"])
    return shared


def text(n, name):
    status, body = n.request("GET", f"/api/v1/objects/Note/default/{name}")
    return json.loads(body)["spec"]["text"] if status == 200 else None


def write(n, name, content):
    """Without waiting for other nodes."""
    return n.api("POST", "apply?wait=0", documents(note(name, content)))["applied"][0]["version"]


# ---- what all of them know ----


def test_members(three):
    for n in three.nodes:
        rows = {m["name"]: m for m in n.json("members")["members"]}
        assert {k: (m["state"], m["services"], m["self"]) for k, m in rows.items()} == {
            "n1": ("alive", 1, n.name == "n1"),
            "n2": ("alive", 1, n.name == "n2"),
            "n3": ("alive", 0, n.name == "n3"),
        }
        assert rows["n1"]["zone"] == "eu-1a" and rows["n1"]["address"] == "%s:%d" % three.nodes[0].gossip
    assert "n3" in three.nodes[0].cli("members")[0]
    assert len({m["commit"] for m in rows.values()}) == 1 and "COMMIT" in n.cli("members", "-o", "wide")[0]


def test_round_trips(three):
    n = three.nodes[0]
    wait_for(
        "both to be measured", lambda: {m["name"] for m in n.json("members")["members"] if m["rtt_ms"]} == {"n2", "n3"}
    )


def test_endpoints_of_all_nodes(three):
    rows = three.nodes[2].json("endpoints", "tools")["endpoints"]
    assert {(r["node"], r["zone"], r["labels"]["version"], r["state"]) for r in rows} == {
        ("n1", "eu-1a", "v1", "healthy"),
        ("n2", "eu-1b", "v2", "healthy"),
    }


def test_a_change_is_confirmed_by_all(three, tmp_path):
    """When the command returns it is in effect everywhere."""
    for n in three.nodes:
        (tmp_path / "x.yaml").write_bytes(documents(note("hello", f"from {n.name}")))
        doc = n.json("apply", "-f", str(tmp_path / "x.yaml"))
        assert (doc["asked"], doc["confirmed"], doc["unconfirmed"]) == (3, 3, [])
        assert {text(x, "hello") for x in three.nodes} == {f"from {n.name}"}
    assert "3 of 3 nodes" in three.nodes[0].cli("delete", "Note", "hello")[0]
    assert {text(x, "hello") for x in three.nodes} == {None}


def test_history_is_the_same_everywhere(three):
    for n in three.nodes:
        three.apply(n, note("past", n.name))
    rows = three.nodes[1].json("get", "Note", "past", "--history")["history"]
    assert [r["writer"] for r in rows] == ["n3", "n2", "n1"]
    three.nodes[1].cli("rollback", "Note", "past", "--to", rows[2]["version"])
    assert {text(x, "past") for x in three.nodes} == {"n1"}


def test_a_node_that_does_not_confirm_is_named(three, tmp_path):
    n1, _, n3 = three.nodes
    (tmp_path / "x.yaml").write_bytes(documents(note("late", "x")))
    n3.freeze()
    out, _ = n1.cli("apply", "-f", str(tmp_path / "x.yaml"), "--timeout", "100ms", "-o", "json", code=4)
    n3.signal("CONT")
    doc = json.loads(out)
    assert doc["confirmed"] < doc["asked"] == 3 and "n3" in [x["node"] for x in doc["unconfirmed"]]
    wait_for("n3 to have it", lambda: text(n3, "late") == "x")
    three.wait_members()


def test_events(three):
    """The last ones, and new ones as they happen."""
    n1, n2, _ = three.nodes
    assert {"n2", "n3"} <= {e.get("name") for e in n1.json("events")["events"]}
    follow = subprocess.Popen(
        [BIN, "events", "-f", "-o", "json", "--socket", n1.socket], stdout=subprocess.PIPE, env=environment()
    )
    try:
        three.apply(n2, note("news", "\x1b[31mred"))
        while (event := json.loads(follow.stdout.readline())).get("name") != "news":
            pass
        assert (event["event"], event["text"], event["origin"]) == ("note.arrived", "\x1b[31mred", "n2")
    finally:
        follow.kill()
        follow.communicate()
    assert "\x1b" not in n1.cli("events")[0]


def test_gossip_is_counted(three):
    n = three.nodes[0]
    assert n.counter("gossamer_gossip_members", state="alive") == 2
    assert n.counter("gossamer_gossip_packets_total", direction="received") > 0


# ---- cut in two ----


def block(three, command):
    """n3 on one side, n1 and n2 on the other."""
    n1, n2, n3 = three.nodes
    for n, others in ((n1, ["n3"]), (n2, ["n3"]), (n3, ["n1", "n2"])):
        n.cli("debug", command, *others)


def test_both_sides_of_a_partition_go_on(three):
    """Of two edits of one object one wins everywhere. The other is kept, and listed until settled."""
    n1, n2, n3 = three.nodes
    block(three, "block")
    assert n3.ask().status == 503 and {n1.ask().status for _ in range(5)} == {200}
    assert [b["node"] for b in n1.json("debug", "blocks")["blocks"]] == ["n3"]
    versions = {write(n1, "both", "one"), write(n3, "both", "other")}
    write(n2, "left", "x"), write(n3, "right", "x")
    assert (text(n3, "left"), text(n1, "right")) == (None, None)
    block(three, "unblock")
    wait_for(
        "one history",
        lambda: all(
            text(n, "left") == text(n, "right") == "x" and lost(n) and lost(n) == lost(n1) for n in three.nodes
        ),
    )
    assert len({text(n, "both") for n in three.nodes}) == 1 and set(lost(n1)) < versions
    three.wait_members()
    assert all("GS0210" in n.cli("analyze")[0] for n in three.nodes)
    n2.cli("rollback", "Note", "both", "--to", lost(n1)[0])
    assert not lost(n3) and "GS0210" not in n3.cli("analyze")[0]
    wait_for("n3 to be served", lambda: n3.ask().status == 200)


def test_the_later_edit_of_a_security_policy_wins_and_is_reported(three):
    n1, _, n3 = three.nodes
    policy = ("AuthorizationPolicy", "closed")

    def deny(node, path):
        node.api(
            "POST",
            "apply?wait=10ms",
            documents(
                {
                    "apiVersion": "security.istio.io/v1",
                    "kind": policy[0],
                    "metadata": {"name": policy[1]},
                    "spec": {"action": "DENY", "rules": [{"to": [{"operation": {"paths": [path]}}]}]},
                }
            ),
        )

    block(three, "block")
    deny(n3, "/a"), deny(n3, "/b"), deny(n1, "/admin")
    block(three, "unblock")
    wait_for("the conflict", lambda: all(n.counter("gossamer_policy_security_conflicts") == 1 for n in three.nodes))
    three.wait_members()
    assert n1.ask("GET", "/admin").status == 403
    assert [e["code"] for e in n1.api("GET", "analyze")["errors"]] == ["GS0210"]
    current = n1.cli("get", *policy, "--history")[0].splitlines()[1].split()[0]
    assert len(current) == 8 and "/admin" in n1.cli("get", *policy, "--version", current, "-o", "yaml")[0]
    n1.cli("rollback", *policy, "--to", current)
    assert n3.counter("gossamer_policy_security_conflicts") == 0
    n1.cli("delete", *policy)
    wait_for("n3 to be served", lambda: n3.ask().status == 200)


def lost(n):
    """Versions of the note "both" that lost against another one."""
    rows = n.api("GET", "objects/Note/default/both?history=1")["history"]
    return [r["version"] for r in rows if r["conflict"]]


def test_only_nodes_for_tests_can_be_cut_off(mesh):
    n = mesh.node()
    assert "--allow-faults" in n.cli("debug", "block", "n2", code=1)[1]


# ---- ends and returns ----


def test_a_killed_node_is_dead_and_returns(mesh):
    for _ in range(3):
        n = mesh.node()
    n.kill()
    mesh.wait_members(n3="dead")
    assert mesh.nodes[0].logged("member.down", name="n3")
    assert "n3" in cli("check", "-c", str(mesh.nodes[0].file))[0]
    n.start()
    mesh.wait_members()


def test_a_stopped_node_is_restarting(mesh):
    n1, n2 = mesh.node(), mesh.node()
    n2.stop()
    wait_for("n1 to know", lambda: n1.logged("member.restarting", name="n2"))
    write(n1, "missed", "x")
    n2.start()
    mesh.wait_members()
    wait_for("n2 to have what it missed", lambda: text(n2, "missed") == "x")


def test_leave(mesh):
    mesh.node()
    n2 = mesh.node()
    assert n2.json("node", "leave")["left"] is True
    n2.wait()
    mesh.wait_members(n2="left")
    n2.start()
    mesh.wait_members()


def test_all_killed_at_once_lose_nothing(mesh):
    for _ in range(3):
        n = mesh.node()
    mesh.apply(n, note("kept", "x"))
    for n in mesh.nodes:
        n.kill()
    for n in mesh.nodes:
        n.spawn()
    for n in mesh.nodes:
        wait_for(f"{n.name} to be ready", n.is_ready)
    wait_for("all to have it", lambda: {text(n, "kept") for n in mesh.nodes} == {"x"})


def test_peers_replace_a_lost_state(mesh):
    n1, n2 = mesh.node(), mesh.node()
    mesh.apply(n1, note("kept", "x"))
    n2.stop()
    (n2.state / "mesh.state").write_bytes(b"")
    n2.start()
    assert text(n2, "kept") == "x"


# ---- who may join ----


def test_a_mesh_is_created_and_joined_with_its_key(mesh):
    """The first node makes the key. The second one gets a copy, the third one has none."""
    n1 = mesh.node(gossip={"key_file": None})
    assert (n1.state / "gossip.key").stat().st_mode & 0o777 == 0o600
    mesh.node(gossip={"key_file": str(n1.state / "gossip.key")})
    n3 = mesh.node(start=False, gossip={"key_file": None}).spawn()
    n3.wait(1)
    assert "gossip.key" in n3.tail()


def test_another_key_stays_outside(mesh):
    """And the node that has it is not ready: it does not know the policy of the mesh."""
    n1 = mesh.node()
    stranger = mesh.node(start=False, gossip={"key_file": write_key(mesh.folder / "other", None)})
    stranger.spawn()
    wait_for("its packets", lambda: n1.counter("gossamer_gossip_refused_packets_total", reason="key"))
    assert stranger.request("GET", "/ready")[0] == 503
    stranger.api("POST", "apply", note("a", "b"), 503)
    assert len(n1.api("GET", "members")["members"]) == 1
    out = cli("check", "-c", str(stranger.file), code=1)[0]
    assert "gossamer install --key" in out and "gossamer node open" not in out


def test_a_key_is_changed_node_by_node(mesh):
    old, new = (cli("keys", "generate")[0].strip() for _ in range(2))
    for keys in ((old,), (old, new), (new, old)):
        mesh.node(
            gossip={
                "key_file": write_key(mesh.folder / f"{len(mesh.nodes)}", *keys),
                "join": ["%s:%d" % n.gossip for n in mesh.nodes[-1:]],
            },
            start=False,
        ).start()
    n1, _, n3 = mesh.nodes
    wait_for("n3 to know n1", lambda: len(n3.api("GET", "members")["members"]) == 3)
    assert n1.runs()


def test_a_node_waits_for_the_mesh_it_is_to_join(mesh):
    n1 = mesh.node()
    n1.stop()
    n2 = mesh.node(start=False).spawn()
    wait_for("n2 to run", lambda: n2.logged("node.started"))
    assert n2.request("GET", "/ready")[0] == 503
    n1.start()
    wait_for("n2 to be ready", n2.is_ready)


def test_open_and_forget(mesh):
    n1 = mesh.node(start=False, gossip={"join": ["localhost:1"]}).spawn()
    wait_for("n1 to run", lambda: n1.logged("node.started"))
    assert "gossamer node open" in n1.cli("check", code=1)[0]
    n1.cli("node", "open")
    assert n1.is_ready()
    n2 = mesh.node()
    assert "is not dead" in n1.cli("node", "forget", "n2", code=1)[1]
    n2.kill()
    mesh.wait_members(n2="dead")
    n1.cli("node", "forget", "n2")
    assert [m["name"] for m in n1.json("members")["members"]] == ["n1"]


def test_copies_of_a_state_directory(mesh):
    """A clone gets a new id. After `node new-mesh`, a copy keeps the policy and stays outside."""
    n1 = mesh.node()
    mesh.apply(n1, note("a", "b"))
    clone, copy = mesh.node(start=False), mesh.node(start=False)
    n1.stop()
    for n in (clone, copy):
        shutil.copytree(n1.state, n.state)
    n1.start()
    clone.spawn()
    wait_for("its second start", lambda: len(clone.logged("node.started")) == 2)
    mesh.wait_members()
    assert n1.logged("member.cloned", address="%s:%d" % n1.gossip, clone="%s:%d" % clone.gossip)
    assert "used by another" in cli("node", "new-mesh", str(n1.state), code=1)[1]
    cli("node", "new-mesh", str(copy.state))
    copy.spawn()
    for n in (n1, copy):
        wait_for("the error", lambda: n.logged("mesh.other"))
        assert "another mesh" in n.cli("check", code=1)[0]
        n.cli("get", "Note", "a")
    assert len(n1.json("members")["members"]) == 2


def test_equal_names_are_reported(mesh):
    n1 = mesh.node(name="same")
    mesh.node(name="other")
    n3 = mesh.node(start=False)
    n3.config["node"] = "same"
    n3.write()
    n3.start()
    wait_for("the warning", lambda: "same name: same" in cli("check", "--socket", n1.socket)[0])
    rows = [m for m in n1.json("members")["members"] if m["name"] == "same"]
    assert [m["twin"] for m in rows] == [True, True]
    assert "2 nodes have the name" in n1.cli("drain", "same", code=1)[1]
    n1.cli("drain", rows[0]["id"])
    assert [m["id"] for m in n1.json("members")["members"] if m["maintenance"]] == [rows[0]["id"]]


def test_an_id_never_means_the_node_that_has_it_as_its_name(mesh):
    def ids(key, value=True):
        return [m["id"] for m in n1.json("members")["members"] if m[key] and value in (True, m[key])]

    n1, victim = mesh.node(args=["--allow-faults"]), mesh.node()
    (meant,) = ids("name", victim.name)
    thief = mesh.node(name=meant)
    (other,) = ids("name", meant)
    for operand in meant, other:
        n1.cli("drain", operand)
        assert ids("maintenance") == [operand]
        n1.cli("undrain", operand)
    assert victim.name in n1.cli("debug", "block", meant)[0]
    n1.cli("debug", "unblock", meant)
    assert f"{victim.name}:banned" in {
        f"{r['node']}:{r['new_key']}" for r in n1.json("keys", "rotate", "--dry-run", "--without", meant)["keys"]
    }
    thief.cli("node", "leave")
    thief.wait()
    mesh.wait_members(**{meant: "left"})
    assert "is not dead" in n1.cli("node", "forget", meant, code=1)[1]


def test_a_wrong_clock_is_reported(mesh):
    """An hour ahead. Later edits by others win all the same."""
    n1 = mesh.node()
    n2 = mesh.node(env=shifted_clock(3_600_000))
    mesh.apply(n2, note("a", "early"))
    wait_for("the warning", lambda: n1.logged("clock.ahead", origin="n2"))
    mesh.apply(n1, note("a", "late"))
    assert text(n2, "a") == "late"


# ---- strangers ----


def test_junk_is_counted_and_dropped(mesh):
    n = mesh.node()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        for i in range(20):
            s.sendto(os.urandom(60 * i), n.gossip)
        n.wait_counter(20, "gossamer_gossip_refused_packets_total")
        s.setblocking(False)
        with pytest.raises(BlockingIOError):
            s.recv(1)  # no response


def test_machines_of_a_group_come_and_go(mesh):
    n1, polite, *others = mesh.node(), mesh.node(gossip={"leave_on_stop": True}), mesh.node(), mesh.node()
    polite.stop()
    for n in others:
        n.kill()
    mesh.wait_members(n2="left", n3="dead", n4="dead")
    assert len(re.findall(r"\bn3\b", n1.cli("check")[0])) == 2  # a random path may contain it too
    n1.cli("node", "forget", "--dead")
    assert "dead" not in [m["state"] for m in n1.json("members")["members"]]


def test_a_drain_survives_a_new_name(mesh):
    app = mesh.app("a")
    n1, n2 = mesh.node(), mesh.node([service("tools", v1=app)])
    n1.cli("drain", "n2")
    n2.stop()
    n2.args += ["--node", "renamed"]
    n2.start()
    wait_for("the new name", lambda: [e["node"] for e in n1.json("endpoints")["endpoints"]] == ["renamed"])
    assert [m["name"] for m in n1.json("members")["members"] if m["drained_since"]] == ["renamed"]
    n1.cli("undrain", "renamed")
    mesh.wait_endpoints("tools", {app.address: "healthy"})
