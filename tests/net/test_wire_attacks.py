"""Members that lie in their gossip: one has the mesh key, and one has only an invite.

An ack shows that a node has processed a packet. Boots, incarnations and generations never go down, so
they show whether a node has believed it, even after the victim has corrected the lie.
"""

import base64
import collections
import contextlib
import os
import pathlib
import socket

import pytest
from lib import wire
from lib.addresses import new_address
from lib.gossamer import Mesh, note, service
from lib.wait import wait_for
from lib.wire import CLAIMS, FLAGS, RECORDS, Credentials, Peer
from test_invites import invited

REFUSED, MERGES = "gossamer_gossip_refused_packets_total", "gossamer_gossip_merges_total"
DENIED, HINTS = "gossamer_gossip_denied_total", "gossamer_gossip_hints_total"
CASES = [("key", "full"), ("invite", "full"), ("invite", "limited")]  # what the attacker has; who gets its packets
Attack = collections.namedtuple("Attack", "x has_key node victim victim_id")


def with_key(mesh):
    return Credentials.of_key(base64.b64decode(pathlib.Path(mesh.key).read_text()))


def credentials(mesh):
    text = mesh.nodes[0].cli("invite", "evil", "--runs", "default/evil", "--nodes", "9")[0]
    return {"key": with_key(mesh), "invite": Credentials.of_invite(text)}


@contextlib.contextmanager
def joined(has, *nodes, **kw):
    with contextlib.closing(Peer(has, new_address(), **kw)) as x:
        for n in nodes:
            x.join(n.gossip)
        yield x


def lie_about_mesh(mesh, has):
    """Gives each node another mesh id, with an object. Returns the ids in their acks, and the true one."""
    with joined(has, *mesh.nodes) as x:
        true_id, pings = x.mesh, [x.ping(n.gossip) for n in mesh.nodes]
        for n in mesh.nodes:  # so that no node gets the other's id first
            n.freeze()
        for i, n in enumerate(mesh.nodes):
            x.mesh = bytes([7, 7, 7, i])
            unknown = wire.policy(999, b"x%d" % i, 1, x.id, b"x")
            x.send(n.gossip, {FLAGS: wire.READY | wire.POLICY, RECORDS: [unknown], **pings[i]})
        ids = []
        for n, ping in zip(mesh.nodes, pings):
            n.signal("CONT")
            ids.append(x.wait_ack(n.gossip, ping).mesh)
        return ids, true_id


@pytest.fixture(scope="module")
def split():
    """Two nodes without policy, after both attackers have lied about the mesh id."""
    with contextlib.closing(Mesh()) as m:
        m.node(), m.node()
        has = credentials(m)
        yield m, {who: lie_about_mesh(m, has[who]) for who in ("invite", "key")}


@pytest.fixture(scope="module")
def attacks(split, shared):
    """It starts `split` first. That mesh needs some seconds to heal, and the other tests run meanwhile."""
    full, victim = shared.node(), shared.node([service("tools", v1=shared.app("v1"))])
    limited = invited(shared, full.cli("invite", "a4", "--runs", "default/db")[0])[0].start()
    shared.wait_members()
    shared.apply(full, note("sample", "forged"))
    has, nodes = credentials(shared), {"full": full, "limited": limited}
    victim_id = bytes.fromhex(victim.json("node", "identity")["id"])
    with joined(has["key"], *shared.nodes) as key, joined(has["invite"], *shared.nodes) as invite:
        yield {
            (who, to): Attack(key if who == "key" else invite, who == "key", nodes[to], victim, victim_id)
            for who, to in CASES
        }


@pytest.fixture(params=CASES, ids="-to-".join)
def t(request, attacks):
    return attacks[request.param]


def claim_at(t, node):
    return t.x.fetch(node.gossip)[0][t.victim_id]


def record_at(t, node, key, writer=None):
    return next((r for r in t.x.fetch(node.gossip)[1] if r.key == key and writer in (None, r.writer)), None)


def settled(t, mesh):
    """The victim's claim, when all nodes have it, and its records too."""

    def view(node):
        claims, records = t.x.fetch(node.gossip)
        own = [r for r in records if (r.cls, r.writer) == (wire.OWNER, t.victim_id)]
        return claims[t.victim_id], frozenset(r.generation for r in own)

    def agreed():
        (claim, boots), *others = set(map(view, mesh.nodes))
        return not others and claim.state == wire.ALIVE and boots == {claim.boot} and claim

    return wait_for("all nodes to agree that the victim is alive", agreed)


def write_note(t, name, generation):
    """Returns whether the node has stored it."""
    key, denied = b"Note/default/" + name.encode(), t.node.counter(DENIED, kind="policy")
    sample = record_at(t, t.node, b"Note/default/sample")
    t.x.deliver(t.node.gossip, {RECORDS: [wire.policy(sample.kind, key, generation, t.x.id, sample.value)]})
    assert t.node.counter(DENIED, kind="policy") == denied + (not t.has_key)
    return record_at(t, t.node, key) is not None


def texts(mesh, name):
    """The texts that the nodes have for a Note; None if a node has no such Note."""
    responses = [n.request("GET", f"/api/v1/objects/Note/default/{name}") for n in mesh.nodes]
    return {next((w for w in ("forged", "honest") if w.encode() in body), None) for _, body in responses}


def test_only_a_full_member_writes_policy(t, shared):
    name, sample = "n" + os.urandom(4).hex(), record_at(t, t.node, b"Note/default/sample")
    assert write_note(t, name, 1) == t.has_key
    wait_for("the Note", lambda: texts(shared, name) == {"forged" if t.has_key else None})

    # In the name of a full node, and over a stream.
    key = f"Note/default/{name}-relayed".encode()
    with wire.Stream(t.x, t.node.gossip) as s:
        s.send({RECORDS: [wire.policy(sample.kind, key, 1, sample.writer, sample.value)], **t.x.ping(t.node.gossip)})
        assert s.read()[wire.PROBE] == wire.ACK
    assert (record_at(t, t.node, key) is not None) == t.has_key


def test_an_object_at_the_highest_generation_can_be_corrected_and_deleted(t, shared):
    name = "n" + os.urandom(4).hex()
    assert write_note(t, name, wire.ceiling()) == t.has_key
    wait_for("the forged Note", lambda: texts(shared, name) == {"forged" if t.has_key else None})
    shared.apply(shared.nodes[0], note(name, "honest"))
    assert texts(shared, name) == {"honest"}
    t.victim.cli("delete", "Note", name)
    wait_for("the deletion", lambda: texts(shared, name) == {None})


def test_a_member_without_a_required_feature_is_named(mesh):
    n = mesh.node()
    with joined(with_key(mesh), n) as x:
        value = wire.pack({**wire.unpack(x.node_value), 1: b"elder", 3: wire.pack({1: "0.1.0"})})
        boot = wire.now_ms() + 1
        x.deliver(
            n.gossip,
            {
                RECORDS: [wire.record(wire.OWNER, wire.KIND_NODE, b"node", boot, 1, x.id, value)],
                wire.CLAIMS: wire.claim(x.id, wire.ALIVE, boot, 1),
            },
        )
        wait_for("the log", lambda: n.logged("member.incompatible", name="elder"))
        assert "incompatible with this one: elder" in str(n.api("GET", "check"))


def test_a_starting_node_does_not_wait_for_the_rest_of_a_transaction(mesh):
    """The same happens without a lie, when the other object was deleted and its tombstone was dropped."""
    old = mesh.node()
    mesh.apply(old, note("sample", "text"))
    with joined(with_key(mesh), old) as x:
        sample = next(r for r in x.fetch(old.gossip)[1] if r.key == b"Note/default/sample")
        whole = wire.unpack(wire.policy(sample.kind, b"Note/default/half", 1, x.id, sample.value))
        x.deliver(old.gossip, {RECORDS: [wire.pack({**whole, 11: 77, 12: 2})]})  # one of two objects

    def state(node):
        return {o["name"]: o["state"] for o in node.api("GET", "objects")["objects"]}.get("half")

    wait_for("the running node to hold the Note back", lambda: state(old) == "pending")
    new = mesh.node(start=False).start()
    assert state(new) == "active"
    new.take_over()
    assert state(new) == "active"


@pytest.mark.parametrize("key", [b"node", b"default/tools"], ids=["address", "offer"])
def test_only_a_full_member_is_believed_about_the_records_of_another_node(t, shared, key):
    settled(t, shared)
    true = record_at(t, t.node, key, t.victim_id)
    moved = wire.pack({**wire.unpack(true.value), 2: wire.pack_address(t.x.address)}) if key == b"node" else None
    t.x.deliver(t.node.gossip, {RECORDS: [wire.record(*true._replace(generation=true.generation + 1, value=moved))]})
    assert (record_at(t, t.node, key, t.victim_id).generation > true.generation) == t.has_key
    assert (settled(t, shared).boot > true.generation) == t.has_key
    assert record_at(t, t.node, key, t.victim_id).value not in (None, moved)


@pytest.mark.parametrize("state", [wire.SUSPECT, wire.DEAD, wire.LEFT], ids=["suspect", "dead", "left"])
def test_only_a_full_member_is_believed_about_the_state_of_another_node(t, shared, state):
    true = settled(t, shared)
    lie = true.incarnation + 1000
    t.x.deliver(t.node.gossip, {CLAIMS: wire.claim(t.victim_id, state, true.boot, lie, t.x.id)})
    assert (claim_at(t, t.node).incarnation >= lie) == t.has_key
    assert (settled(t, shared).incarnation > lie) == t.has_key


def test_a_node_survives_its_death_at_the_highest_boot_and_incarnation(t, shared):
    for states in [wire.DEAD], [wire.DEAD, wire.LEFT]:  # `gossamer node forget` sends the second
        true = settled(t, shared)
        boot = max(wire.ceiling(), true.boot + 1)
        lies = [wire.claim(t.victim_id, s, boot, wire.INCARNATION_MAX, t.x.id) for s in states]
        t.x.deliver(t.node.gossip, {CLAIMS: b"".join(lies)})
        assert (settled(t, shared).boot > boot) == t.has_key
    wait_for("its service", lambda: t.node.ask().status == 200)


def test_only_the_key_of_a_node_sends_under_its_id(t, shared):
    """Not even the mesh key does. The lie is in the victim's own session, and would close its replay window."""
    to, true = t.node.gossip, settled(t, shared)
    lie = {CLAIMS: wire.claim(t.victim_id, wire.ALIVE, true.boot, true.incarnation + 1000)}
    with joined(t.x.credentials, seed=bytes(t.x.key)) as x:
        x.mesh, x.known, x.sequence = t.x.mesh, t.x.known, 1 << 46
        x.sender, x.session = t.victim_id[:8], t.x.known[t.victim.gossip].session
        refused = t.node.counter(REFUSED, reason="sender")
        x.send(to, {**lie, wire.PUBLIC_KEY: x.public})
        x.udp.sendto(x.encrypt(lie) + wire.NO_PROOF, to)
        t.x.deliver(to, {})
    assert t.node.counter(REFUSED, reason="sender") >= refused + 2
    assert claim_at(t, t.node).incarnation < true.incarnation + 1000

    with joined(t.x.credentials, seed=(t.victim.state / "node.key").read_bytes()) as thief:
        thief.mesh, thief.known, thief.session = x.mesh, x.known, x.session
        thief.sequence = t.x.deliver(t.victim.gossip, {}).sequence + 500  # within the window of the real packets
        thief.send(to, lie)
        t.x.deliver(to, {})
        assert claim_at(t, t.node).incarnation >= true.incarnation + 1000
        thief.send(shared.nodes[0].gossip, lie)  # the victim learns of it only from a full node
    assert settled(t, shared).incarnation >= true.incarnation + 1000


def test_invented_members_do_not_overflow_a_frame(t, shared):
    """A digest exchange has a claim about each member in one frame, so a node must limit its members."""
    to, noise = t.node.gossip, os.urandom(16 * 16360)
    ids = [noise[at : at + 16] for at in range(0, len(noise), 16)]
    counter, labels = (MERGES, {"outcome": "refused"}) if t.has_key else (HINTS, {"result": "dropped"})
    dropped = t.node.counter(counter, **labels)
    bare = wire.pack({1: b"x", 2: wire.pack_address(t.x.address), 3: b""})
    with wire.Stream(t.x, to) as s:
        for state in wire.ALIVE, wire.LEFT:
            s.send({CLAIMS: wire.claim(bytes(16), state, 1, 1)[16:].join(ids + [b""])})
        for at in range(0, len(ids), 1000):
            value = bare if at or t.has_key else t.x.node_value  # without a grant, a record is not even a hint
            template = wire.record(wire.OWNER, wire.KIND_NODE, b"node", 1, 1, t.x.id, value)
            s.send({RECORDS: [template.replace(t.x.id, i, 1) for i in ids[at : at + 1000]]})
        s.send(t.x.ping(to))
        while s.read().get(wire.PROBE) != wire.ACK:
            pass
    assert t.node.counter(counter, **labels) > dropped
    admitted = len(t.x.fetch(to)[0].keys() & ids)
    assert 0 < admitted < 1000 if t.has_key else admitted == 0
    shared.wait_members()


def test_false_mesh_ids_do_not_split_a_mesh(split):
    mesh, lied = split
    ids, true_id = lied["invite"]
    assert ids == [true_id, true_id]
    assert lied["key"] == ([bytes([7, 7, 7, 0]), bytes([7, 7, 7, 1])], true_id)
    wait_for("one mesh id", lambda: all(n.logged("mesh.id")[-1]["mesh"] == true_id.hex() for n in mesh.nodes))
    mesh.wait_members()
    for n in mesh.nodes:  # faster than a stop
        n.kill()


def test_an_invite_cannot_respond_for_a_dead_node(mesh):
    """It takes the address while the witness is frozen, because a closed port would show the death at once."""

    def is_suspected():
        with contextlib.suppress(OSError):
            acks.append(wire.ack_probe(x, listener.accept()[0]))
        return (
            any(acks)
            and {m["name"]: m["state"] for m in witness.api("GET", "members")["members"]}[dead.name] != "alive"
        )

    witness, dead, acks = mesh.node(), mesh.node(), []
    with joined(credentials(mesh)["invite"], witness) as x, socket.socket(type=socket.SOCK_DGRAM) as udp:
        witness.freeze()
        dead.kill()
        udp.bind(dead.gossip)
        with socket.create_server(dead.gossip) as listener:
            listener.settimeout(0.2)
            witness.signal("CONT")
            wait_for("a suspicion", is_suspected)


def test_only_a_full_node_causes_events_about_clones(mesh):
    n = mesh.node()
    for port, who in enumerate(("invite", "key"), 1):
        with joined(credentials(mesh)[who] if who == "invite" else with_key(mesh), n) as x:
            value = {**wire.unpack(x.node_value), 6: wire.clone_proof(x.key, ("192.0.2.1", port), ("192.0.2.1", port))}
            x.deliver(
                n.gossip,
                {
                    RECORDS: [
                        wire.record(wire.OWNER, wire.KIND_NODE, b"node", wire.now_ms() + 1, 2, x.id, wire.pack(value))
                    ]
                },
            )
    assert [e["clone"] for e in wait_for("the event", lambda: n.logged("member.cloned"))] == ["192.0.2.1:2"]


def test_invented_meshes_do_not_fill_the_journal(mesh):
    def is_reported():
        x.send(n.gossip, {FLAGS: wire.READY | wire.POLICY, **x.ping(n.gossip)})
        return x.mesh.hex() in str(n.api("GET", "check"))

    n = mesh.node()
    mesh.apply(n, note("sample", "a"))
    with joined(credentials(mesh)["invite"], n) as x:
        for x.mesh in b"\7\7\7\1", b"\7\7\7\2":
            wait_for("the finding", is_reported)
    assert len(n.logged("mesh.other")) == 1
