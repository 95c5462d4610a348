#!/usr/bin/env python3
"""A model, not a measurement: which instance should get a call to a self-hosted language model?

A server reads prompts one at a time, at 20,000 tokens a second. It skips the blocks at their beginning that are in
its cache (LRU, 512 tokens each). It then writes a token every 20 ms, or more slowly in a large batch.
The model leaves out that running requests use up the cache, and that reading a prompt slows down other streams.
Its queues are first come, first served, and a request that loses the race for a slot is not placed again.

workloads
  chat     Mooncake's public trace of conversations, three times as fast; each request enters at any node
  agents   96 agents whose prompt grows with each turn; each stays on one node, and waits for its response
  tenants  150 system prompts of 6,000 tokens, each followed by a new question of 1,200
  slots    nothing to cache; a server takes one request at a time, and is busy for 70 % of the time

policies (those of other projects are sketches of their ideas, not their code)
  today    the ordinary balancer: of two instances, the one to which this node has fewer requests
  header   consistentHash, if every application sends a perfect key: its session, or its tenant
  load     the fewest requests of all callers
  bounded  a hash of that key, but at most 1.25 times the mean load of all callers (the idea of KubeAI)
  picker   one process that sees all requests stays with a warm instance until it is 14 s behind (the idea of llm-d)
  pickers  that rule in each calling node, without shared state
  bids     the rule of proxy/agents/inference/bid.c, with the measurements of load.c
  free     the same, but only a free slot may win; if none is free, the shortest queue wins"""

import collections
import heapq
import json
import lzma
import math
import random
import sys

import harness

BLOCK, READ_RATE, TOKEN_S = 512, 20000, 0.02
TRACE_CACHE = 3000000  # tokens that each server caches in the workload chat
TRACE_HELP = (
    "the path of conversation_trace.jsonl, plain or as .xz; it is published in FAST25-release/traces "
    "of https://github.com/kvcache-ai/Mooncake"
)
UNSEEN_S = 0.005  # a bid does not yet show what other nodes have sent this recently

# These follow bid.c, load.c and prefix.c in proxy/agents/inference, which explain them.
NEW_BLOCK_WEIGHT, ANY_BLOCK_WEIGHT, WAIT_WEIGHT, CALL_TO_PROMPT = 2, 0.25, 1 / 3, 8
CALL_STEP, BLOCK_STEP, MEASURED_BLOCKS_MIN, SEEN_BLOCKS_MAX = 1 / 16, 0.125, 4, 16384
HASHED_BLOCKS = [*range(1, 33), *(n << doublings for doublings in range(6) for n in range(34, 65, 2))]

Sent = collections.namedtuple("Sent", "at node start first end new_blocks picker_new")


class Request:
    """`blocks` has a number for each block, which stands for the whole prompt up to that block's end."""

    def __init__(self, node, key, blocks, tokens, output):
        self.node, self.key, self.blocks, self.tokens, self.output = node, key, blocks, tokens, output
        # What a node sends to the bidders, as pairs: the blocks that a hash covers, and the hash.
        self.hashes = [(n, mixed(blocks[n - 1])) for n in HASHED_BLOCKS if n <= tokens // BLOCK]
        self.hashed_blocks = self.hashes[-1][0] if self.hashes else 0


def mixed(value):
    return hash((hash(value) * 0x9E3779B97F4A7C15 >> 40, 0))


# ---- an instance, and its node ----


class Blocks(collections.OrderedDict):
    """A cache that drops the least recently used block."""

    def __init__(self, size=SEEN_BLOCKS_MAX):
        super().__init__()
        self.size = size

    def missing(self, r):
        """The tokens after the longest known prefix."""
        known = next((i for i, block in enumerate(r.blocks) if block not in self), len(r.blocks))
        return max(r.tokens - known * BLOCK, 1)

    def add(self, r):
        for block in reversed(r.blocks):  # so that a prompt's end is dropped first
            self[block] = None
            self.move_to_end(block)
        while len(self) > self.size:
            self.popitem(last=False)


class Server:
    def __init__(self, cache, slots=256):
        self.cache, self.free_at, self.reads_until = Blocks(cache // BLOCK), [0.0] * slots, 0.0

    def serve(self, now, r):
        """Returns the tokens that it must read, and three times: r gets a slot, its first token, and its last."""
        new, start = self.cache.missing(r), max(now, self.free_at[0])
        first = self.reads_until = max(start, self.reads_until) + new / READ_RATE
        end = first + r.output * TOKEN_S * (1 + sum(t > first for t in self.free_at) / 64)
        heapq.heapreplace(self.free_at, end)
        self.cache.add(r)
        return new, start, first, end


class Instance:
    """A server, and what its node and the pickers have recorded about it."""

    def __init__(self, number, cache, slots, args):
        self.number, self.server, self.slots = number, Server(cache, slots), slots
        self.streams, self.weight = not args.no_stream, args.weight
        self.sent, self.unread = [], collections.deque()  # requests that have not ended; that have no response yet
        self.seen, self.clock, self.call_s, self.block_s, self.used_at = {}, 0, 0, 0, -math.inf
        self.picked = collections.defaultdict(Blocks)  # by calling node; None is the central picker

    def advance(self, now):
        """Measures the calls that have progressed, like load_on_response() and load_leave()."""
        while self.unread and self.unread[0].first <= now:
            s = self.unread.popleft()
            if self.streams and s.new_blocks >= MEASURED_BLOCKS_MIN:
                took, known = (s.first - s.start) / (s.new_blocks + 1), self.block_s
                self.block_s = known + BLOCK_STEP * min(took - known, known) if 0 < known <= took else took
        for s in sorted((s for s in self.sent if s.end <= now), key=lambda s: s.end):
            self.call_s += (CALL_STEP if self.call_s else 1) * (s.end - s.start - self.call_s)
            self.used_at = s.end
            self.sent.remove(s)

    def new_blocks(self, r):
        """The blocks after the last hash that the node has seen, like count_seen()."""
        for blocks, value in reversed(r.hashes):
            entry, clock = self.seen.get(value % SEEN_BLOCKS_MAX, (None, 0))
            if entry == value and self.clock - clock < SEEN_BLOCKS_MAX:
                return r.hashed_blocks - blocks
        return r.hashed_blocks

    def bid(self, now, r):
        """Returns the place that r would get in the queue, or 0, and the result of bid_cost()."""
        known = [s for s in self.sent if s.node == r.node or s.at < now - UNSEEN_S]
        unread = sum(s.new_blocks for s in known if s.first > now or not self.streams)
        position, beside = max(len(known) + 1 - self.slots, 0), min(len(known), self.slots - 1)
        call_blocks = math.ceil(self.call_s / self.block_s) if self.block_s else 0
        wait = WAIT_WEIGHT * (call_blocks or CALL_TO_PROMPT * (r.hashed_blocks + 1)) * position / self.slots
        reading = self.weight * self.new_blocks(r) + ANY_BLOCK_WEIGHT * r.hashed_blocks
        return position, (reading + unread + wait + 1) * (beside + 1) / self.slots

    def serve(self, now, r, picker_id):
        new, start, first, end = self.server.serve(now, r)
        s = Sent(now, r.node, start, first, end, self.new_blocks(r), self.picked[picker_id].missing(r))
        self.sent.append(s)
        self.unread.append(s)
        self.clock, self.used_at = self.clock + s.new_blocks, now
        self.seen.update((value % SEEN_BLOCKS_MAX, (value, self.clock)) for _, value in r.hashes)
        self.picked[picker_id].add(r)
        return new, first, end


# ---- policies; each gets the instances in a random order, which breaks the remaining ties ----


def today(pool, now, r):
    return min(pool[:2], key=lambda i: sum(s.node == r.node for s in i.sent))


def by_key(pool, r):
    return sorted(pool, key=lambda i: mixed((r.key, i.number)))


def header(pool, now, r):
    return by_key(pool, r)[0]


def load(pool, now, r):
    return min(pool, key=lambda i: len(i.sent))


def bounded(pool, now, r):
    most = math.ceil(1.25 * (sum(len(i.sent) for i in pool) + 1) / len(pool))
    return next(i for i in by_key(pool, r) if len(i.sent) < most)


def picker(pool, now, r, node=None):
    new = {i: i.picked[node].missing(r) for i in pool}
    waiting = {i: sum(s.picker_new for s in i.sent if node in (None, s.node) and s.first > now) for i in pool}
    warm = [i for i in pool if new[i] <= 0.2 * r.tokens]
    if warm and min(waiting[i] for i in warm) - min(waiting.values()) <= 14 * READ_RATE:
        pool = warm
    return min(pool, key=lambda i: waiting[i] + new[i])


def pickers(pool, now, r):
    return picker(pool, now, r, r.node)


def bids(pool, now, r):
    return min(pool, key=lambda i: (i.bid(now, r)[1], i.used_at))


def free(pool, now, r):
    return min(pool, key=lambda i: (*i.bid(now, r), i.used_at))


POLICIES = {f.__name__: f for f in (today, header, load, bounded, picker, pickers, bids, free)}

# ---- workloads; a source yields (time, request), and is sent the time at which that request ends ----


def chat(rng, args):
    if not args.trace:
        sys.exit(f"--trace is needed: {TRACE_HELP}")
    with (lzma.open if args.trace.endswith(".xz") else open)(args.trace, "rb") as file:
        # The trace has a resolution of 3 s, so we spread its requests over that time.
        rows = [(row["timestamp"] / 1000 + 3 * rng.random(), row) for row in map(json.loads, file)]
    for at, row in sorted(rows, key=lambda pair: pair[0]):
        ids = row["hash_ids"]
        key = ids[:2][-1]  # the first block is a common system prompt, so the second names a conversation
        yield (
            at / 3 / args.load,
            Request(rng.randrange(args.nodes), key, ids, row["input_length"], row["output_length"]),
        )


def agent(rng, args, number):
    at = 60 * rng.random()
    while at < 900:
        key, tokens = rng.getrandbits(40) << 12, 14000
        for _ in range(rng.randint(10, 60)):
            # The first 24 blocks are one of four system prompts.
            blocks = [((number % 4 + 1) << 6 if n < 24 else key) + n for n in range(tokens // BLOCK)]
            output = min(int(rng.lognormvariate(math.log(317), 1.0)), 4000)
            end = yield at, Request(number % args.nodes, key, blocks, tokens, output)
            at = end + min(rng.lognormvariate(math.log(2), 1.5), 120)
            tokens += int(rng.lognormvariate(math.log(632), 1.2))
            if at >= 900:
                return


def tenants(rng, args):
    at = 0
    for n in range(6000):
        at, key = at + rng.expovariate(3 * args.load * args.instances), rng.randrange(150)
        blocks = [key * 16 + b for b in range(12)] + [-2 * n - 2, -2 * n - 3]
        yield at, Request(rng.randrange(args.nodes), key, blocks, 7200, 300)


def slots(rng, args):
    at = 0
    for n in range(6000):
        at += rng.expovariate(0.7 * args.load * args.instances / (200 * TOKEN_S))
        yield at, Request(rng.randrange(args.nodes), n, [], 100, rng.expovariate(1 / 200))


def sources_of(workload, args):
    rng = random.Random(args.seed)
    if workload == "agents":
        return [agent(random.Random(rng.random()), args, n) for n in range(int(12 * args.instances * args.load))]
    return [{"chat": chat, "tenants": tenants, "slots": slots}[workload](rng, args)]


# ---- runs ----


def percentiles(waits):
    """p50, p90 and p99 of waits in the order of their requests. The first tenth is left out as the cold start."""
    waits = sorted(waits[len(waits) // 10 :])
    return [waits[len(waits) * q // 100] for q in (50, 90, 99)]


def run(workload, policy, args):
    """Prints one row. Returns the cached share in %, and the 90th percentile of the time to the first token."""
    cache = args.cache or {"chat": TRACE_CACHE, "agents": 600000}.get(workload, 300000)
    slot_count = 1 if workload == "slots" else args.slots
    pool = [Instance(n, cache, slot_count, args) for n in range(args.instances)]
    sources, order = sources_of(workload, args), random.Random(args.seed + 1)
    due = sorted((at, n, r) for n, (at, r) in enumerate(map(next, sources)))
    waits, new_tokens, tokens, busy = [], 0, 0, 0
    while due:
        now, n, r = heapq.heappop(due)
        for instance in pool:
            instance.advance(now)
        order.shuffle(pool)
        new, first, end = policy(pool, now, r).serve(now, r, r.node if policy is pickers else None)
        waits.append(first - now)
        new_tokens, tokens, busy = new_tokens + new, tokens + r.tokens, busy + end - now
        try:
            at, r = sources[n].send(end)
            heapq.heappush(due, (at, n, r))
        except StopIteration:
            pass
    cached, (p50, p90, p99) = 100 * (1 - new_tokens / tokens), percentiles(waits)
    print(
        f"{workload:9}{policy.__name__:8}{slot_count:5}{args.load:6.2f}{len(waits):9}{cached:9.1f}"
        f"{p50:9.2f}{p90:9.2f}{p99:9.2f}{busy / len(waits):9.1f}"
    )
    return cached, p90


def check(args):
    """Bids must wait for a warm instance often enough to use its cache, but not so often that calls get slow."""
    args.slots, args.load = 8, 1
    cached, ratios = run("agents", bids, args)[0], []
    for args.slots, args.load in (1, 0.09), (1, 0.12), (2, 0.2), (2, 0.25), (4, 0.42), (4, 0.5):
        ratios.append(run("agents", bids, args)[1] / run("agents", free, args)[1])
    print(f"cached with 8 slots: {cached:.1f} % (at least 85 is required)")
    print(f"p90 of bids against free: {', '.join(f'{ratio:.2f}' for ratio in ratios)} (at most 2 is required)")
    return cached >= 85 and max(ratios) <= 2


def main():
    args = harness.parse(
        __doc__,
        trace=("", TRACE_HELP),
        workloads=("", "a list with commas (default: all; chat only with --trace)"),
        policies=(",".join(POLICIES), "a list with commas"),
        instances=(8, "model servers"),
        nodes=(8, "that call"),
        slots=(256, "of each instance"),
        load=(1.0, "a factor for the rate of requests, or the number of agents"),
        cache=(0, "tokens for each instance (default: chat 3,000,000, agents 600,000, otherwise 300,000)"),
        weight=(float(NEW_BLOCK_WEIGHT), "of a request's own new blocks in the cost of a bid"),
        no_stream=(False, "responses are not streamed, so a node cannot see the first token"),
        seed=(1, "of the workloads"),
        check=(False, "run the agents with 1, 2, 4 and 8 slots, and fail if bids cache too little or wait too long"),
    )
    print(
        f"{'seconds to the first token':>73}{'whole':>9}\n"
        f"workload policy  slots  load requests cached %{'p50':>9}{'p90':>9}{'p99':>9}{'mean':>9}"
    )
    if args.check:
        sys.exit(0 if check(args) else 1)
    for workload in (args.workloads or ("chat," if args.trace else "") + "agents,tenants,slots").split(","):
        for name in args.policies.split(","):
            run(workload, POLICIES[name], args)


if __name__ == "__main__":
    main()
