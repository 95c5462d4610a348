"""End users: they call the service "members" with valid and forged tokens, while its issuer changes its keys."""

import asyncio
import itertools

import clients
from ledger import deck, fault, offered, spawn
from lib.gossamer import manifest
from lib.tokens import Key, b64, key_set, tampered
from servers import Server
from wire import ENDED

SERVICE, ISSUER, USERS = "members", "soak", 4
ROTATION_S = 20  # longer than the pause between fetches that forged key ids cause
FORGERIES = ("tampered", "unsigned", "expired", "foreign_key", "unknown_key")
PLANNED = [("user", kind, protocol) for kind in ("valid", *FORGERIES) for protocol in ("http1", "http2")] + [
    ("change", "keys", "mesh")
]
POLICY = [
    manifest(
        "RequestAuthentication",
        SERVICE,
        {
            "targetRefs": [{"kind": "Service", "name": SERVICE}],
            "jwtRules": [
                {
                    "issuer": ISSUER,
                    "jwksUri": "http://login/keys",
                    "outputClaimToHeaders": [{"header": "x-user", "claim": "sub"}],
                }
            ],
        },
    ),
    manifest(
        "AuthorizationPolicy",
        SERVICE,
        {
            "targetRefs": [{"kind": "Service", "name": SERVICE}],
            "rules": [{"from": [{"source": {"requestPrincipals": [f"{ISSUER}/*"]}}]}],
        },
    ),
]


class Login(Server):
    """Publishes each key one turn before its use, as large issuers do. It keeps the key for the life of a slow call."""

    def __init__(self, *args):
        super().__init__(*args)
        self.made = (Key(f"k{i}", "RS256" if i % 4 == 1 else "ES256") for i in itertools.count())
        self.keys = [next(self.made), next(self.made)]

    async def rotate(self, stop):
        while not await is_set_within(stop, ROTATION_S):
            self.keys = [*self.keys[-2 - clients.CALL_S // ROTATION_S :], next(self.made)]
            offered["change", "keys", "mesh"] += 1

    async def respond(self, out, request, protocol):
        out.send_head({":status": "200"})
        await out.send(key_set(*self.keys).encode())
        await out.finish()


class Member(Server):
    """The id of a call names its user, unless the token is forged."""

    async def respond(self, out, request, protocol):
        call = request.get("x-soak-id", "")
        if call.startswith("forged") or request.get("x-user") != call.partition("-")[0] or "authorization" in request:
            fault("tokens", "an instance got a forged call, a token or a wrong user", f"{call} at {self.name}")
        await super().respond(out, request, protocol)


async def is_set_within(event, seconds):
    await asyncio.wait([waiter := asyncio.ensure_future(event.wait())], timeout=seconds)
    waiter.cancel()
    return event.is_set()


def token_for(kind, key, user, stranger):
    valid = key.token(ISSUER, sub=user)
    return {
        "valid": lambda: valid,
        "tampered": lambda: tampered(valid, sub="root"),
        "unsigned": lambda: b64(b'{"alg":"none"}') + f".{valid.split('.')[1]}.",
        "expired": lambda: key.token(ISSUER, -100, sub=user),
        "foreign_key": lambda: stranger.token(ISSUER, header={"kid": key.kid}, sub=user),
        "unknown_key": lambda: stranger.token(ISSUER, sub=user),
    }[kind]()


async def call(c, kind, token, user):
    await c.connect()
    for _ in range(3 if kind == "valid" else 1):  # the later ones find the token in a cache
        message, name = c.message(), f"{user if kind == 'valid' else 'forged'}-{next(clients.numbers)}"
        message.send_head(
            {**c.request(name, 100, "GET"), "authorization": f"Bearer {token}", "x-user": "root"}, end=True
        )
        await c.expect(message, "200" if kind == "valid" else "401")
        while await message.read():
            pass
        offered["user", kind, c.protocol] += 1
        if not c.reusable or c.session and c.session.going_away:
            break


async def use(rng, user, nodes, login, stop):
    stranger = Key("stranger")
    for kind, protocol in deck(rng, itertools.product(["valid"] * 5 + [*FORGERIES], ("http1", "http2"))):
        if await is_set_within(stop, 0.1):
            return
        with clients.Caller("user", rng, rng.choice(nodes), SERVICE, protocol) as c:
            c.entry = "proxy"
            try:
                await asyncio.wait_for(
                    call(c, kind, token_for(kind, login.keys[-2], user, stranger), user), clients.CALL_S
                )
            except clients.Unprocessed:
                pass
            except (*ENDED, TimeoutError) as e:
                fault("tokens", f"a call with a token that is {kind} has ended wrongly", f"{e!r}, {c}")


def start(rng, nodes, login, stop, tasks):
    spawn(login.rotate(stop), tasks)
    for i in range(USERS):
        spawn(use(rng(f"user {i}"), f"user{i}", nodes, login, stop), tasks)
