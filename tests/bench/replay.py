#!/usr/bin/env python3
"""Replays Mooncake's public trace of conversations against real nodes, with and without bids.

Each node has one simulated server, which works as in inference.py and caches 3 million tokens. Each request enters at a
random node. A token is 4 bytes, so a block of the trace (512 tokens) is one block of a node (2 KiB).
A server sends its response headers with the first token, and all further tokens in one event at the end.

The load is that of the workload `chat` in inference.py, which lasts 20 minutes. --speed shortens all times by a factor,
and the results are multiplied by it again. That also magnifies the time which the nodes and this script take.
So if the script's lag comes near the times to the first token, use a lower speed."""

import asyncio
import random
import re
import sys
import time

import harness
import inference

TOKEN_BYTES = 4
BLOCK_BYTES = inference.BLOCK * TOKEN_BYTES
# A node hashes the values of "model" and "messages", so their punctuation counts as part of the prompt.
MODEL, OPENING, CLOSING = b'"m"', b'[{"role":"user","content":"', b'"}]'
TOKEN = b'data: {"choices":[{"index":0,"delta":{"content":"x"}}]}\n\n'
MODES = {"today": {}, "bids": {"models": ["m"]}}


def body_of(r):
    text = b"".join(b"%07d " % block * (BLOCK_BYTES // 8) for block in r.blocks)
    text = text[len(MODEL + OPENING) : r.tokens * TOKEN_BYTES - len(CLOSING)]
    return b'{"model":%s,"stream":true,"max_tokens":%d,"messages":%s%s%s}' % (MODEL, r.output, OPENING, text, CLOSING)


def request_of(body):
    """The server gets nothing but the bytes, so it finds the blocks again by hashing them."""
    prompt = MODEL + body[body.index(OPENING) : -1]
    blocks = [hash(prompt[at : at + BLOCK_BYTES]) for at in range(0, len(prompt), BLOCK_BYTES)]
    return inference.Request(
        None, None, blocks, len(prompt) // TOKEN_BYTES, int(re.search(rb'"max_tokens":(\d+)', body)[1])
    )


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


class Replay:
    """One run. Its times are those of the model: real seconds, multiplied by the speed."""

    def __init__(self, speed):
        self.speed, self.tokens, self.new_tokens, self.lags = speed, 0, 0, []

    def now(self):
        return time.monotonic() * self.speed

    async def sleep_until(self, at):
        await asyncio.sleep((at - self.now()) / self.speed)

    async def listen(self, ip):
        server = inference.Server(inference.TRACE_CACHE)

        async def connection(reader, writer):
            try:
                while True:
                    length = re.search(rb"(?i)\ncontent-length: *(\d+)", await reader.readuntil(b"\r\n\r\n"))
                    r = request_of(await reader.readexactly(int(length[1])))
                    new, _, first, end = server.serve(self.now(), r)
                    self.tokens, self.new_tokens = self.tokens + r.tokens, self.new_tokens + new
                    await self.sleep_until(first)
                    writer.write(
                        b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n"
                        b"transfer-encoding: chunked\r\n\r\n" + chunk(TOKEN)
                    )
                    await self.sleep_until(end)
                    writer.write(chunk(TOKEN + b"data: [DONE]\n\n") + chunk(b""))
            except (asyncio.IncompleteReadError, asyncio.CancelledError, OSError):
                writer.close()

        return await asyncio.start_server(connection, ip, 9000, limit=1 << 20)

    async def call(self, ip, r, due):
        """Returns the time to the first token, or None if the call fails."""
        body, began = body_of(r), self.now()
        self.lags.append(began - due)
        reader, writer = await asyncio.open_connection(ip, 4140)
        writer.write(
            b"POST /v1/chat/completions HTTP/1.1\r\nhost: app\r\nconnection: close\r\n"
            b"content-type: application/json\r\ncontent-length: %d\r\n\r\n%s" % (len(body), body)
        )
        try:
            await reader.readuntil(b"data:")
            wait = self.now() - began
            return wait if b"[DONE]" in await reader.read() else None
        except (asyncio.IncompleteReadError, OSError):
            return None
        finally:
            writer.close()

    async def run(self, mode, ips, plan):
        """Prints the results. Returns the cached share in %, and p50 and p90 of the time to the first token."""
        listeners = [await self.listen(ip) for ip in ips]
        nodes = await asyncio.to_thread(harness.mesh, ips, **MODES[mode])
        began, calls = self.now(), []
        for at, r in plan:
            await self.sleep_until(began + at)
            calls.append(asyncio.create_task(self.call(ips[r.node], r, began + at)))
        waits = await asyncio.gather(*calls)
        if None in waits:
            sys.exit(f"{mode}: {waits.count(None)} of {len(waits)} requests have failed; --keep saves the logs")
        cached, (p50, p90, p99) = 100 * (1 - self.new_tokens / self.tokens), inference.percentiles(waits)
        print(f"{mode}: {cached:.1f} % cached; first token after p50 {p50:.2f} s, p90 {p90:.2f}, p99 {p99:.2f}")
        print(
            "  the script's lag, on the same scale: p50 {:.2f} s, p90 {:.2f}, p99 {:.2f}".format(
                *inference.percentiles(self.lags)
            )
        )
        asked, missed = (
            sum(sum(node.metrics(f"bids.*{kind}").values()) for node in nodes) for kind in ("asked", "missed")
        )
        print(
            f"  {len(waits)} requests in {(self.now() - began) / self.speed:.0f} real seconds; "
            f"{missed:.0f} of {asked:.0f} bids were late or lost"
        )
        for node in nodes:
            node.kill()
        for listener in listeners:
            listener.close()
        return cached, p50, p90


def main():
    args = harness.start(
        __doc__,
        trace=("", inference.TRACE_HELP),
        speed=(10.0, "the factor by which time runs faster"),
        nodes=(8, "each with one server"),
        load=(1.0, "a factor for the rate of requests"),
        count=(0, "replay only this many requests"),
        seed=(1, "of the arrivals and their nodes"),
    )
    ips = [f"127.0.1.{i + 1}" for i in range(args.nodes)]
    plan = list(inference.chat(random.Random(args.seed), args))[: args.count or None]
    today, bids = (asyncio.run(Replay(args.speed).run(mode, ips, plan)) for mode in MODES)
    print(
        "bids against today: {:.2f} times the cached share; first token: {:.2f} of p50, {:.2f} of p90".format(
            *(a / b for a, b in zip(bids, today))
        )
    )


if __name__ == "__main__":
    main()
