"""One id of an invite, played without the program: its gossip, and its certificates for the inbound port."""

import asyncio
import base64
import contextlib
import os
import ssl
import tempfile

from cryptography.exceptions import InvalidTag

from lib import wire as gossip
from lib.wire import CHALLENGE, CLAIMS, ECHO, PAD, PROBE, PUBLIC_KEY, RECORDS, SEQUENCE, pack

GRANT_OID = "2.25.62381574371711140930325006142202074000"
ABOUT_VERSION, ABOUT_ZONE, ABOUT_INBOUND, ABOUT_IDENTITY = 1, 2, 3, 5  # mesh/model/records/codec_numbers.h
RESPONSE_S = 2

# ---- certificates. They are written by hand, because cryptography 38 cannot handle the long OID of a grant ----

INTEGER, BITS, OCTETS, OID, UTF8, TIME, SEQ, SET, URI, VERSION, EXTENSIONS = (
    2,
    3,
    4,
    6,
    12,
    24,
    48,
    49,
    0x86,
    0xA0,
    0xA3,
)


def der(tag, *parts):
    data = b"".join(parts)
    size = len(data).to_bytes(1 + (len(data) > 255), "big")
    return bytes([tag] + [0x80 + len(size)] * (len(data) > 127)) + size + data


def oid(text):
    first, second, *rest = map(int, text.split("."))
    return der(
        OID,
        bytes(
            n >> shift & 127 | 128 * (shift > 0)
            for n in (40 * first + second, *rest)
            for shift in reversed(range(0, n.bit_length() or 1, 7))
        ),
    )


def pem(label, data):
    return f"-----BEGIN {label}-----\n{base64.encodebytes(data).decode()}-----END {label}-----\n"


def certificate(key, uri, grant):
    """A self-signed certificate with a grant, followed by its private key."""
    ed25519 = der(SEQ, oid("1.3.101.112"))
    name = der(SEQ, der(SET, der(SEQ, oid("2.5.4.3"), der(UTF8, b"soak"))))
    extensions = {
        "2.5.29.17": der(SEQ, der(URI, uri.encode())),  # the alternative name
        "2.5.29.19": der(SEQ),  # it is no authority
        "2.5.29.15": der(BITS, b"\x07\x80"),  # it may sign
        "2.5.29.37": der(SEQ, oid("1.3.6.1.5.5.7.3.1"), oid("1.3.6.1.5.5.7.3.2")),  # for servers and clients
        GRANT_OID: grant,
    }
    signed = der(
        SEQ,
        der(VERSION, der(INTEGER, b"\2")),
        der(INTEGER, b"\1"),
        ed25519,
        name,
        der(SEQ, der(TIME, b"20000101000000Z"), der(TIME, b"22000101000000Z")),
        name,
        der(SEQ, ed25519, der(BITS, b"\0", bytes(key.verify_key))),
        der(EXTENSIONS, der(SEQ, *(der(SEQ, oid(k), der(OCTETS, v)) for k, v in extensions.items()))),
    )
    return pem("CERTIFICATE", der(SEQ, signed, ed25519, der(BITS, b"\0", key.sign(signed).signature))) + pem(
        "PRIVATE KEY", der(SEQ, der(INTEGER, b"\0"), ed25519, der(OCTETS, der(OCTETS, bytes(key))))
    )


class Member(gossip.Peer):
    """Unlike a Peer, it claims to be alive, and acks probes until it is closed. It never blocks the event loop."""

    def __init__(self, credentials, host):
        super().__init__(credentials, host)
        self.name, self.inbound = credentials.name(self.id).decode(), None
        self.boot, self.version, self.incarnation, self.waiting = gossip.now_ms(), 1, 0, {}
        self.udp.setblocking(False)
        asyncio.get_running_loop().add_reader(self.udp, self.on_datagram)

    def close(self):
        asyncio.get_running_loop().remove_reader(self.udp)
        super().close()

    def tls(self, service=None, is_server=False):
        """With the identity of this node, or that of a service such as "ai/coder"."""
        path = "ns/%s/sa/%s" % tuple(service.split("/")) if service else f"node/{self.name}"
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(["h2"])
        with tempfile.TemporaryFile("w") as file:  # ssl reads certificates only from files
            file.write(certificate(self.key, f"spiffe://cluster.local/{path}", self.credentials.grant(self.public)))
            file.flush()
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
        return context

    # ---- what it publishes ----

    def owned(self, kind, key, value):
        """The next version of one of its own records."""
        self.version += 1
        return gossip.record(gossip.OWNER, kind, key, self.boot, self.version, self.id, value)

    def about(self, zone=None, proof=None):
        """The next version of its node record."""
        meta = {
            ABOUT_VERSION: text("0.3.0"),
            ABOUT_ZONE: zone and text(zone),
            ABOUT_INBOUND: self.inbound and text("%s:%d" % self.inbound),
            ABOUT_IDENTITY: pack(1),
        }
        fields = [pack(number) + value for number, value in meta.items() if value]
        value = {**gossip.unpack(self.node_value), 3: gossip.pack_head(dict, len(fields)) + b"".join(fields)}
        return self.owned(gossip.KIND_NODE, b"node", pack(value | ({6: proof} if proof else {})))

    def claim(self, state=gossip.ALIVE):
        """Each claim has a new incarnation, so it refutes any suspicion."""
        self.incarnation += 1
        return gossip.claim(self.id, state, self.boot, self.incarnation)

    # ---- packets ----

    def on_datagram(self):
        try:
            data, source = self.udp.recvfrom(2048)
            packet = self.decrypt(data)
        except (OSError, InvalidTag):  # after the ban, the nodes have another key
            return
        body, self.mesh = packet.body, packet.mesh
        if PUBLIC_KEY in body:
            self.known[source] = packet
        response = {ECHO: body[CHALLENGE], PUBLIC_KEY: self.public} if CHALLENGE in body else {}
        if body.get(PROBE) == gossip.PING:
            response |= {PROBE: gossip.ACK, SEQUENCE: body[SEQUENCE]}
        if response:
            self.send(source, response)
        if event := self.waiting.get(body.get(SEQUENCE) if body.get(PROBE) == gossip.ACK else body.get(ECHO)):
            event.set()

    async def request(self, to, body, token):
        """Returns whether the node has responded with this sequence number or echo."""
        event = self.waiting[token] = asyncio.Event()
        self.send(to, body)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(event.wait(), RESPONSE_S)
        return self.waiting.pop(token).is_set()

    async def deliver(self, to, body):
        """Returns whether the node has acked the packet. The first packet to a node is preceded by a challenge."""
        if to not in self.known:
            challenge = os.urandom(8)
            if not await self.request(to, {CHALLENGE: challenge, PUBLIC_KEY: self.public, PAD: bytes(64)}, challenge):
                return False
        ping = self.ping(to)
        return await self.request(to, {**body, **ping}, ping[SEQUENCE])

    async def join(self, to):
        return await self.deliver(to, {RECORDS: [self.about()], CLAIMS: self.claim()})


def text(value):
    """A string of msgpack, of up to 31 bytes. Packets have none, so pack() cannot write one."""
    return bytes([0xA0 + len(value)]) + value.encode()
