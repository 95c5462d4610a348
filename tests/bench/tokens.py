#!/usr/bin/env python3
"""CPU for each streamed token, with the kernel's share, compared with HAProxy at the same time.

Each response has 50 events a second, in OpenAI's shape. Each proxy has one worker."""

import statistics
import sys

import harness
from harness import result, traffic

EVENTS = 150


def start_proxies(name, near, far, args):
    traffic(kind="serve", addr=f"{far}:9000")
    prefix = harness.callgrind() if args.callgrind else ()
    if args.pair:
        return harness.pair("http/1.1" if name == "HAProxy" else "", near, far, (prefix, prefix), workers=1)
    if name == "HAProxy":
        proxy = harness.HAProxy(f"{near}:4140", f"{far}:9000", prefix, workers=1)
    else:
        proxy = harness.Node(
            near, prefix=prefix, workers=1, external=[{"name": "app", "targets": [f"http://{far}:9000"]}]
        )
    proxy.run()
    harness.until(f"a response from {name}", lambda: harness.responds(proxy.address), 180, 1)
    return [proxy]


def stream(sides, clients):
    runs = [
        traffic(
            addr=side[0].address,
            clients=clients,
            ramp="200ms",
            body=2000,
            prompt=str("--prompt" in sys.argv).lower(),
            path=f"/v1/chat/completions?events={EVENTS}&every=20&full&usage",
        )
        for side in sides
    ]
    if any(result(run)["failed"] for run in runs):
        sys.exit("requests have failed")
    return EVENTS * clients


def microseconds(sides, clients):
    before = [sum(p.cpu_ms() for p in side) for side in sides]
    events = stream(sides, clients)
    return [(sum(p.cpu_ms() for p in side) - b) * 1000 / events for side, b in zip(sides, before)]


def instructions(side):
    for proxy in side:
        proxy.profile()
    events = stream([side], 4)
    return sum(proxy.profile().instructions for proxy in side) / events


def main():
    args = harness.start(
        __doc__,
        clients=(40, "streams through each proxy"),
        rounds=(7, "of 3 seconds each"),
        pair=(False, "measure two proxies with mutual TLS"),
        prompt=(False, "send a real prompt without include_usage, so the node asks for the usage and hides it"),
        callgrind=(False, "count the instructions of 4 streams instead"),
    )
    harness.HAProxy.options = "option http-no-delay"  # otherwise it holds events back
    sides = [
        start_proxies(name, f"127.0.{i}.1", f"127.0.{i}.2", args) for i, name in enumerate(("gossamer", "HAProxy"), 1)
    ]
    rounds = (
        [list(map(instructions, sides))]
        if args.callgrind
        else [microseconds(sides, args.clients) for _ in range(args.rounds)]
    )
    if args.prompt and not args.pair and not sides[0][0].metrics("llm_tokens_total"):
        sys.exit("the node has not asked for the usage")
    ours, theirs = map(statistics.median, zip(*rounds))
    print(f"{'instructions' if args.callgrind else 'µs'} for each event: gossamer {ours:.1f}, HAProxy {theirs:.1f}")
    print(f"gossamer's cost as a share of HAProxy's: {statistics.median(a / b for a, b in rounds):.2f}")


if __name__ == "__main__":
    main()
