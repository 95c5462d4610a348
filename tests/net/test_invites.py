"""Limited nodes. tests/unit/test_roles.c and tests/sim/node/limited.c have the logic."""

import contextlib
import json
import os
import shutil
import socket
import ssl

import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519
from lib.addresses import new_address
from lib.gossamer import cli, manifest, note, service, subsets
from lib.http1 import Client
from lib.issuer import Issuer, secure
from lib.wait import DEADLINE_S, wait_for


def invited(mesh, text, services=(), name="a4", **kw):
    """A node that is not started. Its invite sets its name."""
    path = mesh.folder / f"{name}.key"
    path.touch(0o600)
    path.write_text(text)
    n = mesh.node(services, start=False, name=name, gossip={"key_file": str(path)}, **kw)
    del n.config["node"]
    n.write()
    return n, path


def send_a_new_key(sender, receiver):
    """What a ban sends to the key service, with random content."""
    key = ed25519.Ed25519PrivateKey.from_private_bytes((sender.state / "node.key").read_bytes())
    files = Issuer(key).write(sender.folder / "keydist", "spiffe://cluster.local/node/x", key=key)
    with secure(socket.create_connection(receiver.inbound, 10), files, alpn="gossamer-key/1") as tls:
        tls.sendall(os.urandom(200))
        while tls.recv(4096):
            pass
        tls.unwrap()


def test_an_invited_node_joins_gets_a_further_service_and_is_banned(mesh):
    a = mesh.node([service("db", v1=mesh.app("db"))])
    assert "not the exact name" in a.cli("invite", "a4", "--runs", "shop/*", code=1)[1]
    assert "is a full node" in a.cli("invite", "n1", code=1)[1]
    text = a.cli("invite", "a4", "--runs", "default/tools")[0]
    b, path = invited(mesh, text, [service("tools", v1=mesh.app("v1"))])
    b.start()
    wait_for("its service", lambda: a.ask().status == 200)
    assert b.ask(host="db").status == 200
    assert any(e["event"] == "record.arrived" and e.get("invite") == "a4" for e in a.json("events")["events"])
    assert "invite        a4\nruns          default/tools" in b.cli("node", "identity")[0]
    for command in ("keys", "export"), ("keys", "rotate"), ("keys", "ban", "n1"), ("invite", "a5"):
        assert "is a limited node" in b.cli(*command, code=1)[1]

    twin, _ = invited(mesh, text, name="twin")
    twin.spawn()
    wait_for("the refusal", lambda: a.logged("invite.denied", what="a4") and twin.logged("invite.full"))
    output = twin.cli("check", code=1)[0]
    assert "has all the nodes that it allows" in output and "node open" not in output
    twin.kill()

    b.config["services"].append(service("cache", v1=mesh.app("cache")))
    b.write()
    assert "invite a4 --runs default/tools,default/cache" in "".join(cli("check", "--pre", "-c", str(b.file), code=1))
    path.write_text(cli("invite", "a4", "--runs", "default/tools,default/cache", "--key", mesh.key)[0])
    b.take_over()
    wait_for("the further service", lambda: a.ask(host="cache").status == 200)

    assert "The invite a4 runs default/tools,default/cache." in a.cli("keys", "rotate")[0]
    assert b.json("node", "identity")["key_number"] == 1 and b.ask(host="db").status == 200

    assert not a.logged("peer.denied")
    send_a_new_key(b, a)
    wait_for("a line in the log", lambda: a.logged("peer.denied", invite="a4"))

    a.cli("keys", "ban", "a4")
    wait_for("the ban", lambda: b.ask(host="db").status == 503)
    assert "may run" not in a.cli("members")[0]
    b.kill()
    b.spawn()
    wait_for("the refusal", lambda: b.logged("keys.refused"))
    wait_for("the finding", lambda: b.api("GET", "check")["check"][0]["name"] == "banned")
    assert "firewall" not in findings(b)


def send_an_alert(listener):
    """Returns after the client has closed. False: it was no request for the key service."""
    with listener.accept()[0] as c:
        if b"gossamer-key/1" not in c.recv(4096):
            return False
        with contextlib.suppress(ConnectionError):
            c.sendall(bytes([21, 3, 3, 0, 2, 2, 40]))  # handshake_failure
            while c.recv(4096):
                pass
    return True


def test_an_alert_of_another_tls_server_is_no_ban(mesh):
    a, b = mesh.node(), mesh.node()
    a.stop()
    b.kill()
    with socket.create_server(b.inbound) as stranger:
        stranger.settimeout(DEADLINE_S)
        a.spawn()
        wait_for("a session with the key service", lambda: send_an_alert(stranger))
    wait_for("its start", a.is_ready)
    assert "cannot reach n2" in findings(a) and not a.logged("keys.refused")


def test_a_limited_node_chooses_no_host_past_a_policy(mesh):
    app, ip = mesh.app("db"), new_address()
    a = mesh.node([service("db", v1=app)])
    mesh.apply(a, manifest("AuthorizationPolicy", "hosts", {"rules": [{"to": [{"operation": {"hosts": ["db"]}}]}]}))
    b, _ = invited(mesh, a.cli("invite", "a4")[0], proxy={"forward": [{"listen": f"{ip}:5181", "to": "db:80"}]})
    b.start()
    wait_for("the service", lambda: b.ask(host="db").status == 200)
    with Client((ip, 5181)) as c:
        assert c.ask(host="localhost").status == 200 and app.requests[-1].get("host") == "db"


def test_a_limited_node_cannot_lock_a_full_one_out(mesh):
    """It listens at the address of the other full node, which is down, and refuses the session there."""
    a, b = mesh.node(), mesh.node()
    c, _ = invited(mesh, a.cli("invite", "a4")[0])
    c.start()
    a.cli("keys", "rotate")  # so that a4 is listed on the disk
    key = ed25519.Ed25519PrivateKey.from_private_bytes((c.state / "node.key").read_bytes())
    files = Issuer(key).write(c.folder / "keydist", "spiffe://cluster.local/node/x", key=key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files["certificate"], files["key"])
    context.set_alpn_protocols(["gossamer-key/1"])
    context.verify_mode = ssl.CERT_REQUIRED
    a.stop()
    b.kill()
    c.kill()
    with socket.create_server(b.inbound) as listener:
        listener.settimeout(DEADLINE_S)
        a.spawn()
        with listener.accept()[0] as session:
            with pytest.raises(ssl.SSLCertVerificationError):
                context.wrap_socket(session.dup(), server_side=True)
            session.settimeout(DEADLINE_S)
            with contextlib.suppress(ConnectionError):
                while session.recv(4096):
                    pass
    wait_for("its start", a.is_ready)
    assert "cannot reach n2" in findings(a) and not a.logged("keys.refused")


def test_a_template_survives_the_ban_of_another_invite(mesh):
    a = mesh.node([service("db", v1=mesh.app("db"))])
    template = a.cli("invite", "agents", "--nodes", "9")[0]
    stolen = a.cli("invite", "a4", "--expires", "2d")[0]
    assert "--key" in "".join(cli("invite", "a5", "--key", mesh.key, "--expires", "2d", code=2))
    listed = {i["name"]: i for i in a.json("invites")["invites"]}
    assert listed["agents"]["expires"] is None and listed["a4"]["expires"] - listed["a4"]["created"] == 2 * 86400

    assert "These invites end: a4." in a.cli("keys", "ban", "a4")[0]
    assert [line.split()[:2] for line in a.cli("invites")[0].splitlines()[1:]] == [["a4", "ended"], ["agents", "open"]]
    new, thief = (invited(mesh, text, name=name)[0] for text, name in ((template, "new"), (stolen, "thief")))
    new.start()
    wait_for("a service of the mesh", lambda: new.ask(host="db").status == 200)
    thief.spawn()
    wait_for("the refusal", lambda: thief.logged("keys.refused"))
    assert not thief.is_ready()


def test_a_renewed_invite_is_listed_apart_and_an_empty_group_is_not_forgotten(mesh):
    a, gone = mesh.node(), mesh.node()
    assert "7d, or never" in a.cli("invite", "a4", "--expires", "0", code=1)[1]
    a.cli("invite", "a4")
    a.cli("keys", "ban", "a4")
    invited(mesh, a.cli("invite", "a4")[0])[0].start()
    wait_for(
        "the counts",
        lambda: [(i["state"], i["alive"]) for i in a.json("invites")["invites"]] == [("ended", 0), ("open", 1)],
    )

    a.cli("invite", "batch", "--nodes", "5", "--runs", "ai/a,ai/b")
    last = invited(mesh, a.cli("invite", "scaled", "--nodes", "3", "--runs", "ai/c")[0], name="scaled")[0]
    last.config["gossip"]["leave_on_stop"] = True
    last.write()
    last.start()
    wait_for("the group's node", lambda: len(a.json("members")["members"]) == 4)
    last.stop()
    wait_for("its leave", lambda: any(m["state"] == "left" for m in a.json("members")["members"]))
    gone.kill()
    wait_for("its death", lambda: any(m["state"] == "dead" for m in a.json("members")["members"]))
    a.cli("node", "forget", gone.name)
    wait_for("the warning", lambda: any(x["name"] == "group-rotation" for x in a.api("GET", "check")["check"]))
    out = a.cli("keys", "rotate")[0]
    assert (
        "gossamer invite batch --nodes 5 --runs ai/a,ai/b" in out
        and "gossamer invite scaled --nodes 3 --runs ai/c" in out
    )


def test_a_group_is_banned_as_a_whole_or_by_node(mesh):
    a = mesh.node()
    text = a.cli("invite", "agents", "--runs", "ai/coder", "--nodes", "9")[0]
    group = [invited(mesh, text, name=name)[0] for name in "xy"]
    for n in group:
        n.start()
    first, second = (n.json("node", "identity")["node"] for n in group)
    assert first == "agents-" + group[0].json("node", "identity")["id"][:8]
    group[0].config["services"] = [service("other")]
    group[0].write()
    assert "invite agents --nodes 9 --runs" in cli("check", "--pre", "-c", str(group[0].file), code=1)[0]
    assert "need a node to ban" in a.request("POST", "/api/v1/keys/rotate?group=true")[1].decode()
    assert "add --group" in a.cli("keys", "ban", first, code=1)[1]
    assert "gossamer invite agents --nodes 9 --runs ai/coder" in a.cli("keys", "ban", first, "--only")[0]
    assert {k["node"]: k["new_key"] for k in a.json("keys", "ban", second, "--group")["keys"]} == {
        "n1": "yes",
        first: "banned",
        second: "banned",
    }


def test_the_commands_of_a_limited_node_explain_its_limits(mesh):
    a = mesh.node()
    runs = ",".join(f"default/service-with-a-long-name-{i}" for i in range(8))
    assert "only full nodes" in a.cli("check", "-o", "json")[0] and "invite" not in a.cli("members")[0]
    b, _ = invited(mesh, a.cli("invite", "a4", "--runs", runs)[0])
    b.start()
    wait_for("the member", lambda: "a4 may run default/service-with" in a.cli("members")[0])
    table = b.cli("members")[0]
    assert "name-7" in table and max(map(len, table.split("\n\n")[0].splitlines())) <= 100  # a terminal wraps the rest
    for command in ("split", "tools", "v1=100"), ("drain", "n1"), ("node", "forget", "n1"):
        assert "run the command on a full node" in b.cli(*command, code=1)[1]
    assert "make a new invite" in b.cli("register", "billing", "127.0.0.1:1", code=1)[1]
    for command in ["stat"], ["why"], ["events", "--all-nodes"]:
        assert "shows only itself" in b.cli(*command)[1]


def findings(node):
    return json.dumps(node.api("GET", "check"))


def test_check_reports_that_all_full_nodes_have_lost_their_policy(mesh):
    a = mesh.node()
    a.cli("apply", "-f", "-", stdin=json.dumps(note("kept", "1")))
    b, _ = invited(mesh, a.cli("invite", "a4")[0])
    b.start()
    a.kill()
    shutil.rmtree(a.state)
    a.start()
    wait_for("the finding", lambda: "node open --from NODE" in findings(a))
    mesh.node(start=False).start()
    wait_for("another full node", lambda: a.logged("member.up", name="n3"))
    assert "is a full node, and --from needs a limited one" in a.cli("node", "open", "--from", "n3", code=1)[1]
    a.cli("node", "open", "--from", "a4")
    assert "kept" in a.cli("get", "-A")[0] and "--from" not in findings(a)
    assert "this node has policy" in a.cli("node", "open", "--from", "a4", code=5)[1]


def test_check_reports_why_an_invited_node_is_not_ready(mesh):
    b, _ = invited(mesh, cli("invite", "a4", "--key", mesh.key)[0])
    b.spawn()
    wait_for("its start", lambda: b.logged("node.started"))
    found = {f["name"]: f for f in b.api("GET", "check")["check"]}
    assert "gossip.join is empty" in found["no-join"]["message"] and "a full node" in found["ready"]["hint"]
    assert "full-nodes" not in found  # the node has no list of members to count

    a = mesh.node(start=False, gossip={"join": None}).start()
    b.kill()
    b.config["gossip"]["join"] = ["%s:%d" % a.gossip]
    b.write()
    b.start()
    assert "full-nodes" in findings(b) and "no-join" not in findings(b)


def test_a_port_beyond_the_quota_of_an_invite_is_reported(mesh):
    a, app = mesh.node(), mesh.app("v1")
    rule = subsets("tools", "v1", "v2")
    rule["spec"]["subsets"][1]["trafficPolicy"] = {
        "loadBalancer": {"consistentHash": {"useSourceIp": True, "maglev": {"tableSize": 65537}}}
    }
    ports = [service("tools", {"enabled": False}, port, v1=app) for port in range(1000, 1060)]
    invited(mesh, a.cli("invite", "a4", "--runs", "default/tools")[0], ports)[0].start()
    wait_for("the last port", lambda: a.ask(host="tools:1059").status == 200)
    assert "ports-left-out" not in findings(a)
    mesh.apply(a, rule)
    refused = a.ask(host="tools:1059")
    assert refused.status == 503 and b"too many ports for the size of its policy" in refused.body
    assert a.ask(host="tools:1000").status == 200
    assert a.logged("port.left_out") and "ports-left-out" in findings(a)


def test_no_error_repeats_a_secret_that_was_given_as_a_path(mesh):
    file = mesh.folder / "gossamer.yaml"
    for secret in cli("invite", "a4", "--key", mesh.key)[0].split()[-1], cli("keys", "generate")[0].split()[-1]:
        file.write_text(json.dumps({"gossip": {"key_file": secret}}))
        for command in ("check", "--pre", "-c", str(file)), ("invite", "a4", "--key", secret):
            output = "".join(cli(*command, code=1))
            assert "a key or an invite" in output and secret[20:40] not in output
