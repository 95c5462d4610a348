"""Mutual TLS, the mesh key, and certificates of other issuers. tests/sim/node/trust.c has the logic."""

import base64
import hashlib
import os
import pty
import socket
import ssl
import subprocess

import pytest

from lib.gossamer import cli, service, write_key
from lib.issuer import BOTH, Agent, Issuer, secure
from lib.wait import BIN, DEADLINE_S, wait_for

WEB = "spiffe://cluster.local/ns/default/sa/web"


@pytest.fixture(scope="module")
def node(shared):
    write_key(shared.folder / "key", base64.b64encode(bytes(range(32))).decode())
    return shared.node([service("tools", v1=shared.app("v1"))])


def bundle(node):
    return node.cli("node", "identity", "bundle")[0]


def connect(node, files=None, alpn="h2"):
    """(the node's certificate, its first bytes); these are empty if it refuses us."""
    roots = bundle(node) if alpn == "h2" else None
    with secure(socket.create_connection(node.inbound, DEADLINE_S), files, roots, alpn) as s:
        certificate = s.getpeercert()
        try:
            return certificate, s.recv(100)
        except (ssl.SSLError, ConnectionError):
            return certificate, b""


def names(node):
    return {c["use"]: c["name"] for c in node.api("GET", "identity")["identity"]}


def test_the_default_is_mutual_tls_with_a_fixed_root(shared, node, tmp_path):
    assert hashlib.sha256(bundle(node).encode()).hexdigest()[:32] == "a45421787296ad8c6c948442671109b5"
    certificate, data = connect(node, Issuer.of_mesh(shared.key, bundle(node)).write(tmp_path, WEB))
    assert data and certificate["subjectAltName"] == (("URI", "spiffe://cluster.local/node/n1"),)
    assert "spiffe://cluster.local/ns/default/sa/tools" in node.cli("node", "identity")[0]


def test_each_refusal_has_its_counter_and_one_log_line(shared, node, tmp_path):
    ours = Issuer.of_mesh(shared.key, bundle(node))

    def plaintext():
        with socket.create_connection(node.inbound, DEADLINE_S) as s:
            s.sendall(b"P")
            return None, s.recv(100)

    attempts = {
        "plaintext": plaintext,
        "no_certificate": lambda: connect(node),
        "unknown_ca": lambda: connect(node, Issuer().write(tmp_path, WEB)),
        "expired": lambda: connect(node, ours.write(tmp_path, WEB, life_s=-60)),
        "uri_count": lambda: connect(node, ours.write(tmp_path, WEB, WEB + "2")),
        "usage": lambda: connect(node, ours.write(tmp_path, WEB, usages=BOTH[:1])),
        "domain": lambda: connect(node, ours.write(tmp_path, WEB.replace("local", "local.evil"))),
        "name": lambda: connect(node, ours.write(tmp_path, WEB + "/ns/admin")),
        "not_member": lambda: connect(node, ours.write(tmp_path, WEB), "gossamer-key/1"),
    }
    for reason, attempt in attempts.items():
        assert (attempt()[1], attempt()[1]) == (b"", b""), reason
        node.wait_counter(2, "gossamer_requests_unrouted_total", reason="tls_" + reason)
        assert len(node.logged("tls.refused", reason="tls_" + reason)) == 1


def test_edges_shows_who_uses_plaintext(mesh):
    old = mesh.node(identity={"mode": "off"})
    mesh.node([service("tools", v1=mesh.app("v1"))])
    new = mesh.node()
    assert (old.ask().status, new.ask().status) == (200, 200)
    assert {e["caller"]: e["secured"] for e in new.json("edges")["edges"]} == {"node/n1": False, "node/n3": True}
    assert "SECURED" in new.cli("edges")[0] and "still accepted from n1" in new.cli("check")[0]


def test_rotate_export_and_ban(mesh):
    a, b, c = mesh.node([service("tools", v1=mesh.app("v1"))]), mesh.node(), mesh.node()
    key = mesh.folder / "next"
    assert "NEW KEY" in b.cli("keys", "rotate", "--to", write_key(key, None))[0]
    wait_for("the key", lambda: all(n.cli("keys", "export")[0] == key.read_text() for n in (a, c)))
    assert [
        (c["result"], "keys export" in c["message"]) for c in b.json("check")["check"] if c["name"].startswith("key")
    ][-1:] == [("ok", True)]
    assert "already used" in a.cli("keys", "rotate", "--to", mesh.key, code=1)[1]
    assert "cannot ban itself" in a.cli("keys", "ban", "n1", code=1)[1]
    assert c.ask().status == 200
    assert {k["node"]: k["new_key"] for k in a.json("keys", "ban", "n3")["keys"]} == {
        "n1": "yes",
        "n2": "yes",
        "n3": "banned",
    }
    wait_for("the ban", lambda: c.ask().status == 503 and b.logged("member.banned", name="n3"))
    c.kill()
    b.stop()
    b.start()
    assert b.ask().status == 200 and len(b.logged("keys.file_retired")) == 1


def test_a_ban_fails_if_a_node_joins_while_the_operator_reads(mesh):
    a, _ = mesh.node(), mesh.node()
    key = a.cli("keys", "export")
    terminal, other_end = pty.openpty()
    with subprocess.Popen(
        [BIN, "keys", "ban", "n2", "--socket", a.socket],
        stdin=other_end,
        stdout=other_end,
        stderr=subprocess.PIPE,
        text=True,
    ) as command:
        os.close(other_end)
        shown = b""
        while b"[y/N]" not in shown:
            shown += os.read(terminal, 4096)
        try:
            mesh.node()
            wait_for(
                "its listing",
                lambda: [k["new_key"] for k in a.json("keys", "rotate", "--dry-run")["keys"]] == ["yes"] * 3,
            )
        finally:
            os.write(terminal, b"y\n")
        assert "has changed" in command.communicate()[1] and command.returncode == 5
    os.close(terminal)
    assert a.cli("keys", "export") == key


def test_check_reads_the_files_before_a_start(mesh):
    files = Issuer().write(mesh.folder / "a", "spiffe://x/a")
    n = mesh.node(start=False, identity=files)
    assert "a node can start here" in cli("check", "--pre", "-c", str(n.file))[0]
    (mesh.folder / "a" / "certificate").write_text("damaged")
    assert f"identity.certificate {files['certificate']}" in cli("check", "--pre", "-c", str(n.file), code=1)[0]


def test_the_workload_api_needs_an_address(mesh):
    for address in "unix:relative", "tcp://no-address":
        n = mesh.node(start=False, identity={"mode": "spiffe"})
        p = subprocess.run(
            [BIN, "run", "-c", n.file],
            env={"SPIFFE_ENDPOINT_SOCKET": address},
            text=True,
            capture_output=True,
            timeout=DEADLINE_S,
        )
        assert p.returncode == 1 and "needs the address of the Workload API" in p.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket to another user")
def test_no_other_user_can_pose_as_the_agent(mesh):
    path = mesh.folder / "shared/agent"
    path.parent.mkdir()
    path.parent.chmod(0o1777)
    with Agent(path) as agent:
        os.chown(path, 65534, -1)
        (link := mesh.folder / "link").symlink_to("shared/agent")
        n = mesh.node(start=False, identity={"mode": "spiffe", "socket": f"unix://{link}"}).spawn()
        wait_for("the refusal", lambda: "any user could" in str(n.logged("identity.not_loaded")))
        path.parent.chmod(0o755)
        with agent.next_call():
            agent.push(Issuer().response("spiffe://x/n"))
            wait_for("its certificate", n.is_ready)


def test_files_and_the_workload_api_in_one_mesh(mesh):
    issuer, path = Issuer(), mesh.folder / "agent"
    a = mesh.node([service("tools", v1=mesh.app("v1"))], identity=issuer.write(mesh.folder / "a", "spiffe://x/a"))
    b = mesh.node(start=False, identity={"mode": "spiffe"}, env={"SPIFFE_ENDPOINT_SOCKET": f"unix://{path}"}).spawn()
    wait_for("a warning", lambda: b.logged("identity.not_loaded") and b.logged("mesh.ready"))
    assert not b.is_ready() and "has no certificate" in b.cli("check", code=1)[0]
    with Agent(path) as agent:
        with agent.next_call():
            agent.frame(1, 5, 1, b"\0\x0cgrpc-message\x12no identity issued")  # trailers
            wait_for("the agent's reason", lambda: "no identity issued" in b.cli("check", code=1)[0])
        with agent.next_call():
            agent.push(b"\xff")
            wait_for("the flaw", lambda: "the response is malformed" in b.cli("check", code=1)[0])
        for name in "spiffe://x/b", "spiffe://x/c":  # the second one after a restart of the agent
            with agent.next_call():
                agent.push(issuer.response("spiffe://x/ns/default/sa/web", name))
                wait_for(name, lambda: b.is_ready() and names(b)["node"] == name)
    mesh.wait_endpoints("tools", {mesh.apps[0].address: "healthy"})
    assert b.ask().status == 200
    expiry = a.counter("gossamer_identity_expiry_timestamp_seconds", certificate="svid")
    issuer.write(mesh.folder / "a", "spiffe://x/a", life_s=7200)
    wait_for(
        "the new files", lambda: a.counter("gossamer_identity_expiry_timestamp_seconds", certificate="svid") > expiry
    )
