"""Reports to keepers that are well-formed, but have hostile contents.

proxy/agents/budgets/spending_records.c describes the format for users, and mesh/features/cost/block.h that for cost.
"""

import calendar
import struct
import time

USER, MODEL = "reported-user", "reported-model"  # the operator looks for these names
BUDGET = b"default/bad-llm users cost 0 baggage user.id"  # its hash is the id of a budget in nodes.py
SHARE_MAX, MASK = 2**46 - 1, 2**64 - 1
PRINTABLE = (b"", b"=", b'"\\,%s%n', b"(others)", b"x" * 60)
NAMES = (*PRINTABLE, b"\x1b[2J\n\0", b"\xff\xfe", b"x" * 300)


def gs_hash(data):
    """The product's gs_hash() with the seed 0. That is SipHash-1-3, which libsodium lacks."""

    def mix():
        for a, b, bits, swaps in (0, 1, 13, True), (2, 3, 16, False), (0, 3, 21, False), (2, 1, 17, True):
            v[a] = (v[a] + v[b]) & MASK
            v[b] = rotate(v[b], bits) ^ v[a]
            if swaps:
                v[a] = rotate(v[a], 32)

    def rotate(n, bits):
        return (n << bits | n >> (64 - bits)) & MASK

    v = [
        n ^ key
        for n, key in zip(struct.unpack(">4Q", b"somepseudorandomlygeneratedbytes"), (0, 0x0808080808080808) * 2)
    ]
    for (word,) in struct.iter_unpack("<Q", data + bytes(7 - len(data) % 8) + bytes([len(data) % 256])):
        v[3] ^= word
        mix()
        v[0] ^= word
    v[2] ^= 0xFF
    for _ in range(3):
        mix()
    return v[0] ^ v[1] ^ v[2] ^ v[3]


def users(rng, invite, service):
    """The first share is valid. The others may have an odd window, a foreign caller or source, or extreme counts."""

    def share(window, name, source, charged, estimated, refused):
        key = struct.pack(">QIH", budget, *window) + name
        numbers = b"".join(n.to_bytes(6, "big") for n in (charged, 0, 0, estimated, refused))
        return struct.pack(">H", len(key)) + key + struct.pack(">Q", source) + numbers

    year, month = time.gmtime()[:2]
    this_month = calendar.timegm((year, month, 1, 0, 0, 0)) // 3600, 24 * calendar.monthrange(year, month)[1]
    budget, own = gs_hash(BUDGET), ((gs_hash(invite.encode()) | 2**31) << 32 & MASK) | rng.getrandbits(31) << 1
    body = struct.pack(">Q", own) + share(this_month, f"={USER}".encode(), own, SHARE_MAX, 0, 0)
    for i in range(rng.choice((5, 50, 500))):
        window = rng.choice((this_month, this_month, (0, 0), (2**32 - 1, 24), (this_month[0], 1)))
        name = f"{rng.choice(('', '', service, 'a/b'))}={i}".encode() + rng.choice(PRINTABLE)
        body += share(
            window,
            name,
            rng.choice((own, own, own ^ 2, own | 1, 0, 2)),
            *rng.choices((0, 1, SHARE_MAX - 1, SHARE_MAX), k=3),
        )
    return body


def leb128(*numbers):
    return bytes(
        n >> shift & 127 | 128 * (n >> shift > 127) for n in numbers for shift in range(0, n.bit_length() or 1, 7)
    )


def sized(*parts):
    return b"".join(leb128(len(part)) + part for part in parts)


def cost(rng, service):
    """The first block is valid. The others may have a wrong day, a foreign caller, odd names or sums that overflow."""

    def block(day, nonce, rows):
        mark = rng.choice((b"", sized(b"n1") + b"\2\xff"))  # it claims to be an open block of a full node
        data = leb128(day, 0, rng.getrandbits(64), nonce, rng.choice((0, 1, MASK))) + rows + mark
        return sized(data) + leb128(gs_hash(data) % 2**32)

    def odd_row():
        numbers = rng.choices((0, 1, 2**63, MASK), k=rng.choice((0, 9, 9, 20)))
        return sized(rng.choice((service, service, "node/n1", "")).encode(), *rng.choices(NAMES, k=3), leb128(*numbers))

    today = int(time.time() // 86400)
    body = block(
        today, 0, sized(service.encode(), b"default/bad-llm", MODEL.encode(), USER.encode(), leb128(*[2**40] * 9))
    )
    for nonce in range(1, 5):  # new nonces in each report would soon use up the invite's room
        day = rng.choice((today, today, today - 1, today + 1, 0, 65535))
        body += block(day, nonce, b"".join(odd_row() for _ in range(rng.choice((1, 30)))))
    return body
