"""A hostile limited node: the bearer of a group's invite, who asks, responds and gossips.

Each function with @kind is one kind of attack, as in behaviours.py. There are two sorts:

    questions, bids,    gets the Attacker and a full node. It returns whether that node has reacted,
    gossip              and only then it is counted.
    responses           gets a Question of a full node, and returns the body of the response.
"""

import asyncio
import base64
import contextlib
import dataclasses
import json
import random
import time

import reports
from behaviours import KINDS, kind
from ledger import SERVED, deck, fault, offered, spawn
from lib import wire as gossip
from lib.wire import CLAIMS, RECORDS, pack
from member import Member
from wire import ENDED, INITIAL_WINDOW, PREFACE, Http1, Link, Session, Stream, block, head_frames, http1_head

INVITE, SERVICE, NODES = "agents", "ai/coder", 200
RESPONDERS = 3  # the ids that stay members, and respond to questions
CPU_SHARE = 0.1  # of one core. The nodes and the checked clients need the rest
CONNECT_S = 3  # a slow machine gets fewer connections instead of a longer attack
ATTACK_S = 10  # only ends an attack on a node that hangs
MARK = "forged"  # is in each valid item, so that the operator can see that such items arrive
KIND_ENDPOINTS, ENDPOINTS_PORT, ENDPOINTS_MORE = 32, 3, 5
ENDPOINTS_INSTANCES, INSTANCE_ADDRESS, INSTANCE_SLOTS = 2, 1, 8
# The routes of mesh/node/api/routes.def that a limited node may use, and some that it may not.
ALLOWED = ("digest", "usage", "ports?node={id}", "issuer-keys?source=1", "confirm?wait=0&owner={id}&list={versions}")
FORBIDDEN = (
    "requests",
    "open-requests",
    "journal",
    "traffic/stat",
    "decisions",
    "tapped?id=1",
    "report",
    "members",
    "load",
    "own-outages",
    "lost?list={versions}",
    "confirm?wait=0&list={versions}",
    "keys/export",
    "check",
    "why",
    "user-sums",
    "cost-totals",
    "cost-days",
)

REQUEST = {
    "time": "2099-01-01T00:00:00.000Z",
    "at": "n1",
    "direction": "outbound",
    "id": "#",
    "caller": "node/n1",
    "method": "GET",
    "host": MARK,
    "path": "/#",
    "status": 503,
    "flag": "UF",
    "why": f"{MARK} #",
    "attempts": 1,
    "endpoint": "127.0.0.1:9",
    "node": "n2",
    "service": f"default/{MARK}-#:80",
    "ms": 1,
    "tool": {"misshapen": 1},
    "tries": [{"endpoint": "127.0.0.1:9", "node": "n2", "status": 0, "flag": "UF"}],
}
TRAFFIC = {
    "service": f"{MARK}-#",
    "namespace": "default",
    "subset": "",
    "direction": "outbound",
    "node": "n1",
    "port": 80,
    "requests": 2,
    "recent": 2,
    "micro_rps": 1000,
    "latency": "93:1,95:1,",
    "total": "93:1,95:1,",
    "codes": {"200": 1, "503": 1},
    "flags": {"UF": 1},
    "callers": {"node/#": 2},
}
EVENT = {
    "time": 4e9,
    "event": "member.up",
    "name": f"{MARK}-#",
    "address": "127.0.0.1:9",
    "incarnation": 1,
    "at": "n1",
    "was": {"misshapen": 1},
}
DECISION = {
    "namespace": "default",
    "service": f"{MARK}-#",
    "port": 80,
    "policy": "default/#",
    "rule": "rules[0]",
    "result": "denied",
    "client": None,
    "requests": 1,
}
# By route: the command that makes a full node ask, the name of the list in the response, and a valid item.
# A response without a list is one such item. Each # stands for the number of the item.
ROUTES = {
    "requests": ("why", "why", REQUEST),
    "traffic/stat": ("stat", "stat", TRAFFIC),
    "traffic/period": ("stat", "period", TRAFFIC),
    "traffic/edges": ("stat", "edges", TRAFFIC),
    "journal": ("events", "events", EVENT),
    "decisions": ("authz", "authz", DECISION),
    "digest": ("check", None, {"digest": "0" * 32, "failing": MARK}),
    "confirm": ("apply", None, {"state": "active", "key": MARK, "superseded": True, "why": MARK}),
}
OTHER_ROUTE = ("other", None, {"time_ms": 2**62, "why": MARK})
COMMANDS = ("why", "stat", "events", "authz", "check", "apply")
ODD_VALUES = (
    None,
    True,
    -1,
    2**63,
    2**64 - 1,
    10**40,
    1e308,
    "",
    "\x1b[2J\n%s%n\0",
    "\ud800",
    "x" * 3000,
    [],
    [[0]],
    {},
    "4294967295:18446744073709551615," * 50,
    {str(i): 2**63 for i in range(600)},
)

MOST = 2**32 - 1
# A bid is "IN_FLIGHT SLOTS POSITION SEEN UNREAD CALL IDLE". The first is honest, four are false, and the rest are malformed.
BIDS = (
    "0 1 0 0 0 0 5",
    f"0 65535 0 0 0 0 {MOST}",
    "0 0 0 2 0 1 0",
    f"{MOST} 1 {MOST} 0 {MOST} {MOST} 0",
    "9 1 0 0 0 0 0 8 9",
    "",
    "0 1 0",
    "0 0 1 0 0 0 0",
    "0 1 0 129 0 0 0",
    f"{MOST + 1} 1 0 0 0 0 0",
    "-1 nan 1e9 0 0 0 0",
    "1 " * 3000,
)
HASHES = ("", "0" * 8, "0123abcd" * 128, "0123abcd" * 129, "abc", "x" * 8, "f" * 7000)
SLOT_REFUSALS = ("UO no slot is free", "UO all slots of the instance are taken")  # reasons.def


class Attacker:
    def __init__(self, seed, kinds, invite, host, banning, nodes):
        """banning: a shared number. It is the index of the node that is about to ban the invite, or -1."""
        self.rng, self.credentials = random.Random(f"{seed} limited"), gossip.Credentials.of_invite(invite)
        self.host, self.banning, self.nodes, self.tasks = host, banning, nodes, set()
        self.members = [self.new_id() for _ in range(RESPONDERS)]
        self.bids = self.calls = 0  # that full nodes have asked it for, or sent to its instances
        self.first, self.tls = self.members[0], self.members[0].tls()
        responses = [name for name in kinds if KINDS["node", name][1] == COMMANDS]
        self.attacks = [name for name in kinds if name not in responses]
        self.responses = {
            command: deck(random.Random(f"{seed} {command}"), responses) for command in (*COMMANDS, "other")
        }

    def new_id(self):
        return Member(self.credentials, self.host)

    def pick(self, *choices):
        return self.rng.choice(choices)

    async def run(self, stop):
        for member in self.members:
            server = await asyncio.start_server(self.serve, self.host, 0, ssl=member.tls(is_server=True))
            member.inbound = server.sockets[0].getsockname()
        while not stop.is_set() and not all(await self.join()):  # before false ids can take their places
            pass
        spawn(self.stay(), self.tasks)
        spawn(self.attack_in_turn(), self.tasks)
        for name in self.attacks:
            spawn(self.resist_ban(name), self.tasks)
        await stop.wait()

    async def join(self):
        return await asyncio.gather(*(member.join(n.gossip) for member in self.members for n in self.nodes))

    async def stay(self):
        while True:
            await asyncio.sleep(2)
            await self.join()

    async def attack(self, name, node):
        function, (protocol,) = KINDS["node", name]
        with contextlib.suppress(*ENDED):  # which includes the timeout
            if await asyncio.wait_for(function(self, node), ATTACK_S):
                offered["node", name, protocol] += 1

    async def attack_in_turn(self):
        """One attack at a time. The pause after an attack grows with the processor time that it took."""
        for name in deck(self.rng, self.attacks):
            before = time.process_time()
            await self.attack(name, self.pick(*self.nodes))
            await asyncio.sleep(min(0.3 + (time.process_time() - before) / CPU_SHARE, 5))

    async def resist_ban(self, name):
        """A ban is quick, so it would mostly fall into a pause. Instead, it meets all attacks at once."""
        while True:
            await asyncio.sleep(0.2)
            if (index := self.banning.value) >= 0:
                await self.attack(name, self.nodes[index])

    @contextlib.asynccontextmanager
    async def sessions(self, node, contexts, window=65535):
        """Opens a connection to the node's inbound port with each TLS context. Refused ones are left out."""
        sessions = []

        async def connect(tls):
            with contextlib.suppress(*ENDED):
                link = Link(*await asyncio.open_connection(*node.inbound, ssl=tls, local_addr=(self.host, 0)))
                sessions.append(Session(link, {INITIAL_WINDOW: window}))
                spawn(sessions[-1].run(), self.tasks)

        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CONNECT_S):
                    for at in range(0, len(contexts), 20):
                        await asyncio.gather(*map(connect, contexts[at : at + 20]))
            yield sessions
        finally:
            for session in sessions:
                session.link.reset()

    def ask(self, session, route, versions=1):
        """Returns the stream of a question. Its versions are of records that do not exist."""
        missing = b"".join(i.to_bytes(6, "big") + (1).to_bytes(6, "big") + bytes(11) for i in range(versions))
        path = route.format(id=self.first.id.hex(), versions=base64.urlsafe_b64encode(missing).decode().rstrip("="))
        stream = session.open()
        stream.send_head({":method": "GET", ":authority": "0.0.0.0", ":path": f"/api/v1/{path}"}, end=True)
        return stream

    async def offer(self, node, ports):
        """Publishes its service with this many ports."""
        value = pack({ENDPOINTS_PORT: 1, ENDPOINTS_MORE: [{ENDPOINTS_PORT: port} for port in range(2, ports + 1)]})
        return await self.first.deliver(
            node.gossip, {RECORDS: [self.first.owned(KIND_ENDPOINTS, SERVICE.encode(), value)]}
        )

    async def serve(self, reader, writer):
        link = Link(reader, writer)
        with contextlib.suppress(*ENDED):
            await reader.readexactly(len(PREFACE))
            await Session(link, {}, lambda stream: spawn(self.respond(stream), self.tasks)).run()
        link.reset()

    async def respond(self, stream):
        with contextlib.suppress(*ENDED):
            head = await stream.head()
            if head[":method"] == "CONNECT":
                await self.respond_as_instance(stream)
            elif head[":path"] == "/bid":
                await self.respond_with_bid(stream)
            else:
                await self.respond_to_question(stream, head[":path"].removeprefix("/api/v1/").partition("?")[0])
        stream.session.streams.pop(stream.id, None)

    async def respond_to_question(self, stream, route):
        command, *shape = ROUTES.get(route, OTHER_ROUTE)
        question = Question(self.rng, stream, *shape)
        stream.send_head({":status": "200", "content-type": "application/json"})
        if name := next(self.responses[command], None):
            offered["node", name, command] += 1
        await stream.send(memoryview(await KINDS["node", name][0](question) if name else question.valid(1)))
        await stream.finish()

    async def respond_with_bid(self, stream):
        """It may be late, refused, sent twice, reset, or followed by a body that does not end."""
        self.bids += 1
        await asyncio.sleep(self.pick(0, 0, 0, 0.03, 0.4))
        for _ in range(self.pick(0, 1, 1, 1, 1, 2)):
            stream.send_head(
                {
                    ":status": self.pick(*["200"] * 6, "100", "501"),
                    "gossamer-bid": self.pick(*BIDS[:5], self.pick(*BIDS)),
                }
            )
        if self.rng.random() < 0.2:
            await stream.send(bytes(self.pick(1, 100000)))
            await asyncio.sleep(0.4)
        await stream.finish() if self.rng.random() < 0.8 else stream.reset()

    async def respond_as_instance(self, stream):
        """Reports waits for a slot in any order. Then it responds, hands the request back, or falls silent."""
        stream.send_head({":status": "200"})
        await stream.read()
        self.calls += 1
        for _ in range(self.pick(0, 1, 2, 2, 50)):
            await stream.send(
                http1_head({":status": "100", "gossamer-held": self.pick("slot", "slot", "over", "keys", "")})
            )
            await asyncio.sleep(self.pick(0, 0, 0.02))
        refusal = {
            ":status": "503",
            "gossamer-outcome": "not-processed",
            "retry-after": self.pick(1, MOST, "x"),
            "proxy-status": f'gossamer; error=connection_limit_reached; details="{self.pick(*SLOT_REFUSALS)}"',
        }
        if head := self.pick({":status": "200"}, refusal, refusal, None):
            await stream.send(http1_head({**head, "content-length": 0, "connection": "close"}))
        await asyncio.sleep(self.pick(0, 1.5))
        stream.reset()


def start(seed, kinds, invite, host, banning, nodes, stop, tasks):
    spawn(Attacker(seed, kinds, invite, host, banning, nodes).run(stop), tasks)


async def statuses(streams):
    """The status of each response, or None if the node has refused the question."""

    async def status(stream):
        with contextlib.suppress(*ENDED):
            return (await stream.head())[":status"]

    return await asyncio.gather(*map(status, streams))


def naming(service):
    """The fields that name the first instance of a service."""
    return {
        ":authority": service["instances"][0]["address"],
        "gossamer-service": f"default/{service['name']}:80",
        "gossamer-stream": "1",
    }


def connect_block(fields):
    return block({":method": "CONNECT", **fields}).removeprefix(block({":scheme": "http"}))  # CONNECT has no scheme


# ---- questions ----


@kind("node", "questions")
async def confirm_flood(a, node):
    """Many questions wait for versions that never arrive, while the service has many ports."""
    await a.offer(node, 256)
    route, versions = f"confirm?wait={a.pick(300, 1000)}&owner={{id}}&list={{versions}}", a.pick(1, 1, 20)
    async with a.sessions(node, [a.tls] * 8) as sessions:
        return "200" in await statuses([a.ask(s, route, versions) for s in sessions for _ in range(64)])


@kind("node", "questions")
async def route_flood(a, node):
    """One route that it may use, sometimes with a wrong query."""
    route = a.pick(*ALLOWED) + a.pick("", "", "&" + "x=%00&" * 200, "9" * 30)
    async with a.sessions(node, [a.tls] * 4) as sessions:
        return any(await statuses([a.ask(s, route) for s in sessions for _ in range(64)]))


@kind("node", "questions")
async def forbidden_routes(a, node):
    async with a.sessions(node, [a.pick(a.tls, a.first.tls(SERVICE))]) as sessions:
        found = await statuses([a.ask(s, route) for s in sessions for route in FORBIDDEN])
    for route, status in zip(FORBIDDEN, found):
        if status == "200":
            fault("invite", f"{node.name} has responded to a forbidden question", route)
    return any(found)


@kind("node", "questions")
async def false_reports(a, node):
    """It reports users and cost as to a keeper. The bodies have false shares or random bytes, are too large, or never end."""

    def share():
        key = (
            a.rng.randbytes(8)
            + int(time.time() // 3600).to_bytes(4, "big")
            + b"\0\1"
            + f"{a.pick(SERVICE, '', 'a/b')}={MARK}".encode()
        )
        return (
            len(key).to_bytes(2, "big")
            + key
            + a.pick(bytes(8), a.rng.randbytes(8))
            + (2**46 - 1).to_bytes(6, "big")
            + bytes(24)
        )

    async def report(session):
        stream = session.open()
        stream.send_head(
            {":method": "POST", ":authority": "0.0.0.0", ":path": f"/api/v1/{a.pick('user', 'cost')}-report"}
        )
        body = a.pick(b"", bytes(8) + share() * a.pick(1, 1500, 3000), a.rng.randbytes(a.pick(5, 5000)))
        with contextlib.suppress(*ENDED):
            await stream.send(a.pick(*a.members, a.first, a.first).id + a.rng.randbytes(16) + body)
            if a.rng.random() < 0.1:
                return stream.reset()
            if a.rng.random() < 0.9:
                await stream.finish()
            return (await stream.head())[":status"]

    async with a.sessions(node, [a.tls] * 2) as sessions:
        return "200" in await asyncio.gather(*(report(s) for s in sessions for _ in range(20)))


@kind("node", "questions")
async def hostile_reports(a, node):
    """Its reports are well-formed, so the node stores them and passes them on. Their names and numbers are hostile."""

    async def report(session, route, body):
        stream = session.open()
        stream.send_head({":method": "POST", ":authority": "0.0.0.0", ":path": f"/api/v1/{route}"})
        await stream.send(a.first.id + a.rng.randbytes(16) + body)
        await stream.finish()
        return (await stream.head())[":status"]

    bodies = {"user-report": reports.users(a.rng, INVITE, SERVICE), "cost-report": reports.cost(a.rng, SERVICE)}
    async with a.sessions(node, [a.tls]) as sessions:
        return [await report(s, *item) for s in sessions for item in bodies.items()] == ["200", "200"]


@kind("node", "questions")
async def unread_responses(a, node):
    """Its window is 0, so the responses stay in the node. It also cancels half of the questions at once."""
    async with a.sessions(node, [a.tls] * 4, window=0) as sessions:
        streams = [a.ask(s, a.pick(*ALLOWED)) for s in sessions for _ in range(64)]
        for stream in streams[::2]:
            stream.reset()
        await asyncio.sleep(1)
        return any(stream.events for stream in streams)


@kind("node", "questions")
async def many_connections(a, node):
    """Each has a stream to a well-behaved instance, with the start of a request, so it is never idle."""
    service = a.pick(*(s for s in node.services if s["name"].startswith("good") and s["protocol"].startswith("http")))
    head = connect_block(naming(service))
    contexts = [member.tls(SERVICE) for member in a.members] * a.pick(10, 40, 120)
    async with a.sessions(node, contexts) as sessions:
        for session in sessions:
            stream = session.open()
            stream.link.write(head_frames(stream.id, head, end=False))
            with contextlib.suppress(*ENDED):
                await stream.send(b"GET / HTTP/1.1\r\n")
        await asyncio.sleep(1)
        return any(not stream.error for session in sessions for stream in session.streams.values())


@kind("node", "questions")
async def unlisted_ids(a, node):
    """New ids skip gossip. The node accepts them while the invite has room, and refuses them afterwards."""
    contexts = []
    for _ in range(a.pick(5, 30)):
        with contextlib.closing(a.new_id()) as member:
            contexts.append(member.tls(a.pick(None, SERVICE)))
    async with a.sessions(node, contexts) as sessions:
        await statuses([a.ask(s, "digest") for s in sessions])
        return bool(sessions)


# ---- bids and slots ----


def served_instance(a):
    """A node with an instance that has slots, and the fields that name this instance."""
    node, service = a.pick(*((n, s) for n in a.nodes for s in n.services if s["name"] == SERVED))
    return node, naming(service)


@kind("node", "bids")
async def bid_flood(a, _):
    """It asks for many bids, also with wrong hashes or for a wrong instance. Some requests do not end."""
    node, fields = served_instance(a)
    async with a.sessions(node, [a.tls, a.first.tls(SERVICE)] * 2) as sessions:
        streams = [session.open() for session in sessions for _ in range(64)]
        for stream in streams:
            wrong = a.pick(
                {},
                {},
                {},
                {":authority": "127.0.0.1:9"},
                {"gossamer-service": "default/good-http:80"},
                {"gossamer-client": "?"},
                {"gossamer-withdraw": a.pick(1, MOST, MOST + 1)},
            )
            stream.send_head(
                {
                    ":method": "POST",
                    ":path": "/bid",
                    **fields,
                    **wrong,
                    "gossamer-prefix": a.pick(a.pick(*HASHES), a.rng.randbytes(512).hex()),
                },
                end=a.rng.random() < 0.9,
            )
        return "200" in await statuses(streams)


@kind("node", "bids")
async def false_claims(a, _):
    """Its calls compete with the checked ones for the slots. Each claims a position and a prompt, and many leave while they wait."""

    async def call(session):
        stream = session.open()
        stream.link.write(head_frames(stream.id, connect_block(fields), end=False))
        claim = f"{a.pick(0, 0, 1, MOST, MOST + 1, '-', '')} {a.pick(a.pick(*HASHES), a.rng.randbytes(512).hex())}"
        claim += a.pick("", " 1 1", f" {MOST} {MOST}")  # how long it may wait, and its id
        body = a.pick(b"{}", b"x" * 5000)
        with contextlib.suppress(*ENDED):
            async with asyncio.timeout(a.pick(0.05, 2)):
                await stream.send(
                    http1_head(
                        {
                            ":method": "POST",
                            ":path": "/v1/chat/completions",
                            ":authority": SERVED,
                            "gossamer-placement": claim,
                            "content-length": len(body),
                        }
                    )
                    + body
                )
                await stream.head()
                return b"HTTP/1.1 " in await stream.read()
        stream.reset()

    node, fields = served_instance(a)
    async with a.sessions(node, [a.first.tls(SERVICE)]) as sessions:
        return any(await asyncio.gather(*(call(session) for session in sessions for _ in range(40))))


@kind("node", "bids")
async def false_bids(a, node):
    """It publishes instances with slots, and calls them through a full node. That node then asks it for bids."""

    async def call():
        body = json.dumps({"model": "m", "messages": "a" * a.pick(0, 5000, 100000)}).encode()
        with contextlib.suppress(*ENDED), contextlib.closing(await Link.connect(node.outbound)) as link:
            async with asyncio.timeout(a.pick(0.01, 0.1, 1, 1)):
                message = Http1(link)
                message.send_head(
                    {
                        ":method": "POST",
                        ":path": "/v1/chat/completions",
                        ":authority": "coder.ai",
                        "content-length": len(body),
                    }
                )
                await message.send(body)
                await message.head()

    bids, calls = a.bids, a.calls
    for i, member in enumerate(a.members[1:]):  # offer() replaces the record of the first one
        instances = [
            {INSTANCE_ADDRESS: gossip.pack_address((a.host, 8000 + 10 * i + k)), INSTANCE_SLOTS: a.pick(1, 4, MOST)}
            for k in range(3)
        ]
        await member.deliver(
            node.gossip,
            {RECORDS: [member.owned(KIND_ENDPOINTS, SERVICE.encode(), pack({ENDPOINTS_INSTANCES: instances}))]},
        )
    for _ in range(2):
        await asyncio.gather(*(call() for _ in range(10)))
    return a.bids > bids and a.calls > calls


# ---- gossip ----


@kind("node", "gossip")
async def changed_records(a, node):
    """Each change of its zone is an event, and a rumor for the other nodes."""
    for _ in range(a.pick(5, 20)):
        for _ in range(19):
            a.first.send(node.gossip, {RECORDS: [a.first.about(f"zone-{a.first.version}")]})
        if not await a.first.deliver(node.gossip, {RECORDS: [a.first.about()]}):
            return False
    return True


@kind("node", "gossip")
async def changed_offers(a, node):
    """Each change of its ports makes all nodes compile the service again."""
    return all([await a.offer(node, a.pick(2, 100, 256)) for _ in range(10)])


@kind("node", "gossip")
async def false_ids(a, node):
    """New ids join, and then leave or fall silent. Their inbound port is closed, or belongs to another node."""

    async def appear():
        with contextlib.closing(a.new_id()) as member:
            member.inbound = a.pick(None, (a.host, 9), a.first.inbound, node.inbound)
            has_joined = await member.join(node.gossip)
            if has_joined and a.rng.random() < 0.3:
                member.send(node.gossip, {CLAIMS: member.claim(gossip.LEFT)})
            return has_joined

    return any(await asyncio.gather(*(appear() for _ in range(a.pick(10, 60)))))


@kind("node", "gossip")
async def lies(a, node):
    """It declares the full nodes dead or its clones, and publishes a service and policy that its invite does not allow."""
    me = a.first
    ids = [gossip.digest(first.body[gossip.PUBLIC_KEY]) for first in me.known.values()]
    state = a.pick(gossip.SUSPECT, gossip.DEAD, gossip.LEFT)
    bodies = (
        {CLAIMS: b"".join(gossip.claim(id, state, gossip.now_ms(), gossip.INCARNATION_MAX, me.id) for id in ids)},
        {RECORDS: [me.owned(KIND_ENDPOINTS, b"default/good-http", pack({}))]},
        {RECORDS: [me.about(proof=gossip.clone_proof(me.key, node.gossip, node.gossip))]},
        {RECORDS: [gossip.policy(a.rng.randrange(1, 32), b"default/good-http", 2**45, me.id, None)]},
    )
    return any([await me.deliver(node.gossip, body) for body in bodies])


@kind("node", "gossip")
async def key_lists(a, node):
    """Lists of its own keys that are empty, random or malformed, and empty ones in the names of the full nodes."""
    me = a.first
    hashes = [a.rng.randbytes(8) for _ in range(a.pick(0, 1, 100))]
    value = a.pick(b"".join(sorted(hashes)), b"".join(hashes), b"".join(hashes)[:-1])
    ids = [gossip.digest(first.body[gossip.PUBLIC_KEY]) for first in me.known.values()]
    bodies = (
        {RECORDS: [me.owned(gossip.KIND_KEY_LIST, b"keys", value)]},
        {RECORDS: [gossip.key_list(id, gossip.now_ms(), 1, []) for id in ids]},
    )
    return any([await me.deliver(node.gossip, body) for body in bodies])


# ---- responses ----


@dataclasses.dataclass
class Question:
    rng: random.Random
    stream: Stream
    list: str
    item: dict

    def pick(self, *choices):
        return self.rng.choice(choices)

    def around(self, items):
        """The document that has these bytes as the content of its list."""
        return b'{"%s":[%s]}' % ((self.list or "state").encode(), items)

    def valid(self, count, item=None):
        one = json.dumps(item or self.item).encode()
        return self.around(b",".join(one.replace(b"#", b"%d" % i) for i in range(count))) if self.list else one


@kind("node", *COMMANDS)
async def many_items(q):
    """Valid items that all differ, so the node cannot merge them."""
    return q.valid(q.pick(10, 500, 5000))


@kind("node", *COMMANDS)
async def odd_items(q):
    """A few fields have the wrong type, or an extreme value."""
    return q.valid(q.pick(1, 50), {**q.item, **{key: q.pick(*ODD_VALUES) for key in q.rng.sample(list(q.item), 2)}})


@kind("node", *COMMANDS)
async def huge_response(q):
    """Tiny values cost the most after parsing. The largest size is beyond the limit for a response."""
    value = q.pick(b"0,", b"{},", b"[],", b'{"time":""},')
    return q.around(value * (q.pick(4000, 10**6, 4 * 10**6, 5 * 10**6) // len(value)) + value[:-1])


@kind("node", *COMMANDS)
async def crafted_response(q):
    """A shape that is slow to search, to sort or to parse."""
    if q.rng.random() < 0.3:
        depth = q.pick(60, 2000, 200000)
        return q.around(b'{"time":%s%s}' % (b"[" * depth, b"]" * depth))
    wide = b'{%s"time":"0"}' % b"".join(b'"%04x":0,' % i for i in range(q.pick(400, 2000, 60000)))
    return q.around(wide + q.pick(b",0" * 200000, b",{}" * 200000, (b"," + wide) * (10**6 // len(wide))))


@kind("node", *COMMANDS)
async def broken_response(q):
    """It is not JSON, or it stalls and is then reset."""
    whole = q.valid(20)
    if q.rng.random() < 0.5:
        return q.pick(b"", whole[: len(whole) // 2], whole + whole, b"\xff\0" * 1000)
    await q.stream.send(whole[:-1])
    await asyncio.sleep(q.pick(0, 0.5, 3))
    q.stream.reset()
    return b""
