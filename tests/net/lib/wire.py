"""A member that speaks gossip, and sends whatever a test wants.

    x = Peer(Credentials.of_key(mesh_key), ip)    a full member; of_invite(text): a limited one
    x.join(node.gossip)                           proves its session, and presents its grant
    x.send(node.gossip, {RECORDS: [...]})         a datagram; deliver() also waits for the ack
    x.fetch(node.gossip)                          all claims and records of the node, over a stream

It shares no code with the program. See gossip/wire/envelope.h, wire.def and include/gossamer/grant.h.
"""

import base64
import collections
import functools
import hashlib
import io
import os
import socket
import struct
import time

import nacl.hash
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from nacl.bindings import crypto_scalarmult
from nacl.encoding import RawEncoder
from nacl.signing import SigningKey, VerifyKey

from .wait import DEADLINE_S

CHALLENGE, ECHO, PROBE, SEQUENCE, TARGET, FLAGS, CLAIMS, RECORDS = 1, 2, 3, 4, 5, 7, 9, 10  # fields of a packet
PULL, BUCKETS, ENTRIES, PAD, LEVEL, PUBLIC_KEY = 12, 13, (15, 16), 17, 18, 22
PING, ACK = 1, 2
READY, POLICY, DONE, BUSY = 1, 2, 4, 8
ALIVE, SUSPECT, DEAD, LEFT = 1, 2, 3, 4
OPERATOR, OWNER = 1, 2
KIND_NODE = 2
KIND_KEY_LIST = 63
INCARNATION_MAX = (1 << 31) - 1
NO_PROOF = bytes(16)
CLAIM = struct.Struct(">16sBQI16s")

Claim = collections.namedtuple("Claim", "id state boot incarnation accuser")
Record = collections.namedtuple("Record", "cls kind key generation hlc writer value")
Packet = collections.namedtuple("Packet", "mesh sender session sequence body")

# ---- the part of canonical msgpack that packets use ----

# The first byte, and how many values it holds.
SHORT = {int: (0x00, 128), dict: (0x80, 16), list: (0x90, 16), str: (0xA0, 32), bytes: (0, 0)}
LONG = {
    0xCC: (int, 1),
    0xCD: (int, 2),
    0xCE: (int, 4),
    0xCF: (int, 8),
    0xC4: (bytes, 1),
    0xC5: (bytes, 2),
    0xC6: (bytes, 4),
    0xDC: (list, 2),
    0xDD: (list, 4),
    0xDE: (dict, 2),
}  # the type, and bytes of its length


@functools.cache
def pack_head(kind, n):
    first, limit = SHORT[kind]
    return (
        bytes([first + n])
        if n < limit
        else next(
            bytes([b]) + n.to_bytes(width, "big") for b, (t, width) in LONG.items() if t is kind and n < 256**width
        )
    )


def pack(v):
    kind = type(v)
    head = pack_head(kind, v if kind is int else len(v))
    if kind is str:
        return head + v.encode("ascii")
    if kind is dict:
        return head + b"".join(pack(k) + pack(v[k]) for k in sorted(v))
    return head + (b"".join(map(pack, v)) if kind is list else v if kind is bytes else b"")


def unpack(data):
    source = io.BytesIO(data)

    def read():
        b = source.read(1)[0]
        if b in LONG:
            kind, n = LONG[b][0], int.from_bytes(source.read(LONG[b][1]), "big")
        else:
            kind, n = next((t, b - first) for t, (first, limit) in SHORT.items() if first <= b < first + limit)
        if kind is dict:
            return dict((read(), read()) for _ in range(n))
        return [read() for _ in range(n)] if kind is list else n if kind is int else source.read(n)

    return read()


# ---- claims and records ----


def now_ms():
    return time.time_ns() // 1_000_000


def ceiling():
    """The highest generation or boot that nodes accept now, less a margin for their cached clock."""
    return now_ms() + (1 << 46) - 200


def claim(node, state, boot, incarnation, accuser=bytes(16)):
    return CLAIM.pack(node, state, boot, incarnation, accuser if state in (SUSPECT, DEAD) else bytes(16))


def record(cls, kind, key, generation, hlc, writer, value):
    """value: None for a deletion."""
    fields = {1: cls, 2: kind, 3: key, 4: generation, 5: hlc, 6: writer, 7: value, 8: hlc if cls == OPERATOR else None}
    return pack({k: v for k, v in fields.items() if v is not None})


def policy(kind, key, generation, writer, value):
    return record(OPERATOR, kind, key, generation, now_ms() << 16, writer, value)


def key_list(owner, boot, sequence, keys):
    """The record that deletes all older records of the owner, apart from those with these keys."""
    hashes = sorted(digest(bytes([OWNER]) + owner + key)[:8] for key in keys)
    return record(OWNER, KIND_KEY_LIST, b"keys", boot, sequence, owner, b"".join(hashes))


def pack_address(address):
    return socket.inet_aton(address[0]) + struct.pack(">H", address[1])


# ---- keys ----


@functools.lru_cache(8192)
def pair_key(key, public):
    """The secret of the nodes with this private key and this public key."""
    shared = crypto_scalarmult(
        bytes(key.to_curve25519_private_key()), bytes(VerifyKey(public).to_curve25519_public_key())
    )
    return derive(shared, b"gossamer pair 1\0" + b"".join(sorted([bytes(key.verify_key), public])))[:16]


def digest(data):
    return hashlib.sha256(data).digest()[:16]


def derive(key, info):
    return HKDF(hashes.SHA256(), 32, None, info).derive(key)


class Credentials(collections.namedtuple("Credentials", "key_id gossip_key grant name mesh_key")):
    """grant(public key) returns the grant of a node, and name(id) its name."""

    @classmethod
    def of_key(cls, key):
        ca, key_id = SigningKey(derive(key, b"gossamer ca 1")), digest(key)[:4]

        def grant(public):
            return b"\1" + key_id + ca.sign(b"gossamer grant 1\0\1" + public + digest(b"")).signature

        return cls(key_id, derive(key, b"gossamer credentials 1"), grant, lambda id: b"x-" + id[:4].hex().encode(), key)

    @classmethod
    def of_invite(cls, text):
        data = base64.urlsafe_b64decode(text.split("gossamer-invite-1:")[1].split()[0] + "==")[:-4]
        key, signature, terms = SigningKey(data[160:192]), data[192:256], data[256:]
        name, nodes = terms.split()[:2]

        def grant(public):
            signed = key.sign(b"gossamer invited node 1\0" + public).signature
            return b"\2" + data[:4] + signature + bytes(key.verify_key) + signed + terms

        return cls(
            data[:4],
            data[32:64],
            grant,
            lambda id: name + b"-" + id[:4].hex().encode() if int(nodes) > 1 else name,
            None,
        )


# ---- a member ----


class Peer:
    """It responds to nothing, and makes no claim about itself. So no node waits for it."""

    def __init__(self, credentials, ip, seed=None):
        """seed: the content of a node.key."""
        self.credentials, self.key = credentials, SigningKey(seed or os.urandom(32))
        self.public = bytes(self.key.verify_key)
        self.id = digest(self.public)
        self.mesh, self.sender, self.session, self.sequence = bytes(4), self.id[:8], os.urandom(8), 0  # for headers
        self.known = {}  # by address: the first packet of that node
        self.udp = socket.socket(type=socket.SOCK_DGRAM)
        self.udp.bind((ip, 0))
        self.udp.settimeout(DEADLINE_S)
        self.address = self.udp.getsockname()
        self.node_value = pack(
            {
                1: credentials.name(self.id),
                2: pack_address(self.address),
                3: b"",
                5: self.public,
                7: credentials.grant(self.public),
            }
        )
        self.record = record(OWNER, KIND_NODE, b"node", now_ms(), 1, self.id, self.node_value)

    def close(self):
        self.udp.close()

    def cipher(self, header):
        return AESGCM(derive(self.credentials.gossip_key, b"gossamer packet 3" + header[9:25]))

    def encrypt(self, body):
        """A packet without its proof. Receivers do not check the hash in the nonce, so it is random."""
        self.sequence += 1
        sequence, salt = self.sequence.to_bytes(6, "big"), os.urandom(6)
        header = b"\xc3" + self.credentials.key_id + self.mesh + self.sender + self.session + sequence + salt
        return header + self.cipher(header).encrypt(salt + sequence, pack(body), header)

    def decrypt(self, data):
        plain = self.cipher(data).decrypt(data[31:37] + data[25:31], data[37:-16], data[:37])
        return Packet(data[5:9], data[9:17], data[17:25], int.from_bytes(data[25:31], "big"), unpack(plain))

    def proof(self, public, packet, chain=None):
        """For or from the node with this key. chain: the previous proof in the same direction of a stream."""
        head = b"\0" + NO_PROOF if chain is None else b"\1" + chain
        return nacl.hash.siphashx24(head + packet, pair_key(self.key, public), RawEncoder)

    def send(self, to, body):
        packet = self.encrypt(body)
        packet += self.proof(self.known[to].body[PUBLIC_KEY], packet) if to in self.known else NO_PROOF
        self.udp.sendto(packet, to)

    def receive(self, to, field, value):
        """The next datagram from this node that has this value in a field. Its proof must be valid."""
        end = time.monotonic() + DEADLINE_S
        while True:
            assert time.monotonic() < end, f"still waiting for a response from {to}"
            data, source = self.udp.recvfrom(2048)
            if source == to and (p := self.decrypt(data)).body.get(field) == value:
                assert data[-16:] == self.proof(self.known.get(to, p).body[PUBLIC_KEY], data[:-16])
                return p

    def ping(self, to):
        return {PROBE: PING, SEQUENCE: int.from_bytes(os.urandom(4), "big"), TARGET: self.known[to].sender}

    def wait_ack(self, to, ping):
        """A node acks after it has processed the rest of a packet. If it drops the packet, it adds a challenge."""
        p = self.receive(to, SEQUENCE, ping[SEQUENCE])
        assert p.body[PROBE] == ACK and CHALLENGE not in p.body, p
        return p

    def deliver(self, to, body):
        ping = self.ping(to)
        self.send(to, {**body, **ping})
        return self.wait_ack(to, ping)

    def join(self, to):
        challenge = os.urandom(8)
        self.send(to, {CHALLENGE: challenge, PUBLIC_KEY: self.public, PAD: bytes(64)})  # a response is never longer
        first = self.known[to] = self.receive(to, ECHO, challenge)
        self.mesh = first.mesh
        self.deliver(to, {ECHO: first.body[CHALLENGE], RECORDS: [self.record]})

    def fetch(self, to):
        """({id: Claim}, [Record]) of a node, by a digest exchange. A node refuses that to a stranger."""
        with Stream(self, to) as s:
            s.send({BUCKETS: bytes(8 * 64 * 3), LEVEL: 1})
            p = s.read()
            assert not p.get(FLAGS, 0) & BUSY, p
            claims = {c[0]: Claim(*c) for c in CLAIM.iter_unpack(p[CLAIMS])}
            entries, records = b"".join(p.get(field, b"") for field in ENTRIES), []
            s.send({PULL: b"".join(entries[at : at + 12] for at in range(0, len(entries), 16)), FLAGS: DONE})
            while not p.get(FLAGS, 0) & DONE:
                p = s.read()
                records += [Record(*map(unpack(r).get, range(1, 8))) for r in p.get(RECORDS, [])]
            return claims, records


class Stream:
    """Frames to and from a node that the peer has joined."""

    def __init__(self, peer, to):
        self.peer, self.public = peer, None
        self.sent = self.received = NO_PROOF
        self.socket = socket.create_connection(to, DEADLINE_S, (peer.address[0], 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file, self.echo = self.socket.makefile("rb"), {}
        self.send({CHALLENGE: os.urandom(8), PUBLIC_KEY: peer.public})
        self.echo = {ECHO: self.read()[CHALLENGE]}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def send(self, body):
        packet = self.peer.encrypt({**body, **self.echo})
        if self.public:
            self.sent = self.peer.proof(self.public, packet, self.sent)
        self.socket.sendall(struct.pack(">I", len(packet) + 16) + packet + self.sent)

    def read(self):
        data = self.file.read(int.from_bytes(self.file.read(4), "big"))
        assert data, "the node closed the stream"
        body = self.peer.decrypt(data).body
        self.public = self.public or body[PUBLIC_KEY]
        self.received = self.peer.proof(self.public, data[:-16], self.received)
        assert data[-16:] == self.received
        return body


def ack_probe(peer, connection):
    """Responds to the probe on a connection from a node, whoever it was meant for. Returns whether it was a probe."""

    def read():
        return peer.decrypt(file.read(int.from_bytes(file.read(4), "big"))).body

    def send(body, chain):
        packet = peer.encrypt(body)
        proof = peer.proof(hello[PUBLIC_KEY], packet, chain)
        connection.sendall(struct.pack(">I", len(packet) + 16) + packet + proof)
        return proof

    with connection, connection.makefile("rb") as file:
        if not file.peek(1):
            return False
        hello = read()
        chain = send({ECHO: hello[CHALLENGE], CHALLENGE: os.urandom(8), PUBLIC_KEY: peer.public}, NO_PROOF)
        return bool(file.peek(1) and read().get(PROBE) == PING and send({PROBE: ACK, SEQUENCE: 0, FLAGS: DONE}, chain))


def clone_proof(key, *addresses):
    """Field 6 of a node's record. It states that two processes at these addresses have the key, and have seen each other."""
    both = (
        b"".join(os.urandom(24) + b"\4" + socket.inet_aton(ip) + struct.pack(">12xH", port) for ip, port in addresses)
        + b"\1"
    )
    return key.sign(b"gossamer process 1\0" + both).signature + both
