"""docs/reference/protocol.md is exact, and its warnings are true.

compute() follows that page, and shares no code with the program. tests/unit/test_vectors.c checks the
program against the same vectors.
"""

import base64
import datetime
import hashlib
import re
import socket
import ssl

import nacl.hash
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.bindings import crypto_scalarmult
from nacl.encoding import RawEncoder
from nacl.signing import SigningKey

from lib.issuer import Issuer, secure
from lib.wait import DEADLINE_S, ROOT, wait_for
from lib.wire import derive, digest

INPUTS = "mesh_key a_node_key b_node_key mesh session body invite_key next_key time".split()
TERMS = b"a4 1 shop/web"


def read_vectors():
    """A vector is `name = hex`, and may go on in indented lines."""
    page = (ROOT / "docs/reference/protocol.md").read_text()
    blocks = "".join(re.findall(r"^```text\n(.*?)^```", page, re.M | re.S))
    return {name: bytes.fromhex(text) for name, text in re.findall(r"^(\w+) +=((?: +[0-9a-f]+\n)+)", blocks, re.M)}


def u64(n):
    return n.to_bytes(8, "big")


def sized(data):
    return u64(len(data)) + data


def mac(key, data):
    return nacl.hash.siphashx24(data, key[:16], RawEncoder)


def public(seed):
    return bytes(SigningKey(seed).verify_key)


def sign(seed, data):
    return SigningKey(seed).sign(data).signature


def pair_secret(node_key, theirs):
    prime, y = 2**255 - 19, int.from_bytes(theirs, "little") % 2**255
    point = (1 + y) * pow(1 - y, -1, prime) % prime
    shared = crypto_scalarmult(hashlib.sha512(node_key).digest()[:32], point.to_bytes(32, "little"))
    return derive(shared, b"gossamer pair 1\0" + b"".join(sorted([public(node_key), theirs])))


class MeshKey:
    def __init__(self, key):
        self.fingerprint, self.id = digest(key), digest(key)[:4]
        self.gossip_key, self.ca_seed = derive(key, b"gossamer credentials 1"), derive(key, b"gossamer ca 1")
        self.ca, self.name = public(self.ca_seed), derive(key, b"gossamer key record 1")[:16]
        self.share = self.fingerprint + digest(self.name) + self.gossip_key + self.ca + self.root().signature

    def root(self):
        key = ed25519.Ed25519PrivateKey.from_private_bytes(self.ca_seed)
        parts = (x509.OID_ORGANIZATION_NAME, "gossamer"), (x509.OID_COMMON_NAME, f"mesh CA {self.fingerprint.hex()}")
        name = x509.Name([x509.NameAttribute(*part) for part in parts])
        valid = datetime.datetime(1970, 1, 1), datetime.datetime(9999, 12, 31, 23, 59, 59)
        return (
            x509.CertificateBuilder(name, name, key.public_key(), 1, *valid)
            .add_extension(x509.BasicConstraints(True, 0), True)
            .add_extension(x509.KeyUsage(*[False] * 5, True, *[False] * 3), True)
            .add_extension(x509.SubjectKeyIdentifier(hashlib.sha1(self.ca).digest()), False)
            .sign(key, None)
        )

    def certify(self, kind, key, terms):
        return sign(self.ca_seed, b"gossamer grant 1\0" + bytes([kind]) + key + digest(terms))


def compute(mesh_key, a_node_key, b_node_key, mesh, session, body, invite_key, next_key, time):
    key, new = MeshKey(mesh_key), MeshKey(next_key)
    a, b = public(a_node_key), public(b_node_key)
    proof = derive(mesh_key, b"gossamer holder 1\0" + digest(a))
    v = {
        "a_public": a,
        "a_id": digest(a),
        "b_public": b,
        "fingerprint": key.fingerprint,
        "gossip_key": key.gossip_key,
        "ca_seed": key.ca_seed,
        "ca": key.ca,
        "key_name": key.name,
        "masked_name": digest(key.name),
        "key_proof": bytes([proof[0] | 0x80]) + proof[1:8],
        "pair_secret": pair_secret(a_node_key, b),
        "packet_key": derive(key.gossip_key, b"gossamer packet 3" + digest(a)[:8] + session),
    }

    def packet(number, chain):
        sequence = number.to_bytes(6, "big")
        start = b"\xc3" + key.id + mesh + digest(a)[:8] + session + sequence
        salt = mac(derive(key.gossip_key, b"gossamer nonce 1"), start + body)[:6]
        data = start + salt + AESGCM(v["packet_key"]).encrypt(salt + sequence, body, start + salt)
        return data + mac(v["pair_secret"], chain + data)

    v["datagram"] = packet(1, bytes(17))
    v["first_frame"] = packet(2, b"\1" + bytes(16))
    v["second_frame"] = packet(3, b"\1" + v["first_frame"][-16:])

    invited = key.certify(2, public(invite_key), TERMS)
    admitted = sign(invite_key, b"gossamer invited node 1\0" + b)
    v["full_grant"] = b"\1" + key.id + key.certify(1, a, b"")
    v["invited_grant"] = b"\2" + key.id + invited + public(invite_key) + admitted + TERMS
    v["renewed_grant"] = b"\3" + key.id + key.certify(3, b, TERMS) + TERMS
    fields = key.share + invite_key + invited + TERMS
    v["root_signature"] = key.root().signature
    v["invite"] = fields + digest(fields)[:4]

    process = u64(1) + session + u64(1) + b"\4" + socket.inet_aton("10.0.0.1") + bytes(12) + (4190).to_bytes(2, "big")
    v["process_proof"] = sign(a_node_key, b"gossamer process 1\0" + process + bytes(44)) + process

    def record(label, name, writer, ancestor):
        lists = ancestor, digest(a), b"", digest(b) + digest(TERMS)
        return label + u64(1) + time + name + writer + bytes(16) + b"".join(map(sized, lists))

    fields = record(b"gossamer key record 1", new.name, a, key.name)
    v["key_record"] = fields + sign(a_node_key, fields)
    v["masked_record"] = record(b"gossamer key masked 1", digest(new.name), digest(a), digest(key.name))
    link = key.ca + sign(key.ca_seed, b"gossamer next authority 1\0" + new.ca)
    entry = public(invite_key) + key.ca + b"\0" + time + u64(0) + u64(0) + sized(TERMS) + sized(b"")
    v["invite_table"] = b"\0" + sized(link) + u64(1) + entry + u64(1) + b"\0"
    appendix = b"gossamer invites 1" + digest(new.name) + new.certify(1, a, b"") + sized(v["invite_table"])
    v["bundle_hash"] = digest(u64(1) + sized(v["key_record"]) + next_key + appendix)
    v["limited_bundle_hash"] = digest(
        u64(1) + sized(v["masked_record"]) + new.share + new.certify(3, b, TERMS) + appendix
    )
    return v


def test_the_vectors_follow_from_the_page():
    vectors = read_vectors()
    inputs = {name: vectors.pop(name) for name in INPUTS}
    assert compute(**inputs) == vectors


def fetch_key(node, node_key, folder):
    """Returns the mesh key that the key service gives to the owner of this node key, or None."""
    key = ed25519.Ed25519PrivateKey.from_private_bytes(node_key)
    files = Issuer(key).write(folder / "thief", "spiffe://cluster.local/node/x", key=key)
    try:
        with secure(socket.create_connection(node.inbound, DEADLINE_S), files, alpn="gossamer-key/1") as tls:
            bundle = b"".join(iter(lambda: tls.recv(4096), b""))
    except (ssl.SSLError, ConnectionError):
        return None
    at = 16 + int.from_bytes(bundle[8:16], "big")
    return base64.b64encode(bundle[at : at + 32]).decode() + "\n" if bundle else None


def test_a_leaked_node_key_needs_a_ban_and_a_new_node_key(mesh):
    """The steps of "After a leak" in docs/security/mtls.md, and why a rotation is not enough."""

    def current():
        return a.cli("keys", "export")[0]

    a, b = mesh.node(), mesh.node()
    leaked = (b.state / "node.key").read_bytes()
    a.cli("keys", "rotate", "--end-invites")
    wait_for("the thief to get the new key", lambda: fetch_key(a, leaked, mesh.folder) == current())

    a.cli("keys", "ban", b.name)
    assert fetch_key(a, leaked, mesh.folder) is None

    b.stop()
    (b.state / "node.key").unlink()
    path = mesh.folder / "new.key"
    path.touch(0o600)
    path.write_text(current())
    b.config["gossip"]["key_file"] = str(path)
    b.write()
    b.start()
    wait_for("the machine to return", lambda: fetch_key(a, (b.state / "node.key").read_bytes(), mesh.folder))
    assert fetch_key(a, leaked, mesh.folder) is None
