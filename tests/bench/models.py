#!/usr/bin/env python3
"""What a small model call costs with the list of prices that the manual makes, against one price, in instructions.

The node has a rule by model and a budget of money, and calls a provider with TLS.
With --litellm, it compares CPU time and memory with LiteLLM's proxy instead, on the same calls. LiteLLM gets the easier
job: it has one worker and a master key, but no database, and so no budgets. The first run installs packages with pip.
With --holder, it compares a call through a holder with one from the holder's own node, in CPU time and latency.
With --against, it compares the instructions of a small call with those of another build.
With --journal, it measures CPU time at 1,000 calls a second, also --against another build, and then asks about runs
among a million calls."""

import http.client
import json
import os
import pathlib
import queue
import statistics
import subprocess
import sys
import time

import bodies
import harness
import journal
import provider

sys.path.insert(0, str(harness.HERE.parent / "outside"))

import counterparts  # noqa: E402

KEY = "sk-" + "0123456789abcdef" * 4


def python(args):
    return counterparts.litellm_python() if args.litellm else counterparts.python(counterparts.PRICE_PACKAGES)


def small_call(model):
    choice = {"index": 0, "message": {"role": "assistant", "content": "Done"}, "finish_reason": "stop"}
    response = {
        "id": "c1",
        "object": "chat.completion",
        "created": 1,
        "model": model,
        "choices": [choice],
        "usage": bodies.USAGE,
    }
    return provider.Call(
        "llm",
        provider.CHAT,
        bodies.compact({"model": model, "messages": [{"role": "user", "content": "Fix it."}]}),
        "application/json",
        bodies.compact(response),
    )


def instructions(node, call, count):
    """What the node executes in the same time without calls is subtracted."""
    connection = http.client.HTTPConnection(node.address, timeout=120)
    for _ in range(20):
        call.send(connection)
    node.profile()
    began = time.monotonic()
    for _ in range(count):
        call.send(connection)
    seconds, busy = time.monotonic() - began, node.profile()
    time.sleep(seconds)
    return (busy.instructions - node.profile().instructions) / count


def compare_prices(args):
    script = harness.HERE.parents[1] / "examples" / "cost" / "prices.py"
    listed = json.loads(
        subprocess.check_output([python(args), script, "openai", "anthropic", "google"], stderr=subprocess.DEVNULL)
    )["spec"]["models"]
    print(f"the list has {sum(len(item['names']) for item in listed)} names")
    one = provider.start_node("127.0.1.1", harness.callgrind(), [{**provider.OWN_PRICE, "names": ["*"]}])
    many, ratios = provider.start_node("127.0.1.2", harness.callgrind(), listed), []
    for model in "gpt-4o-2024-08-06", "claude-sonnet-4-5", "gemini-2.5-pro", "without-a-price":
        base, cost = (instructions(node, small_call(model), args.calls) for node in (one, many))
        ratios.append(cost / base)
        print(f"{model:20}{cost:8.0f} instructions, against {base:.0f} with one price")
    print(f"the highest ratio: {max(ratios):.2f}")


def start_litellm(args):
    base = {
        "model": "openai/large-1",
        "api_key": "placeholder",
        "input_cost_per_token": 2.5e-6,
        "output_cost_per_token": 1e-5,
    }
    file = harness.folder / "litellm.yaml"
    file.write_text(
        json.dumps(
            {
                "model_list": [
                    {"model_name": "large-1", "litellm_params": {**base, "api_base": f"https://localhost:{port}/v1"}}
                    for port in provider.PORTS
                ]
            }
        )
    )
    os.environ.update(
        LITELLM_MASTER_KEY=KEY, LITELLM_LOCAL_MODEL_COST_MAP="True", SSL_CERT_FILE=str(harness.certificate()[1])
    )
    proxy = harness.Process(
        "litellm",
        [pathlib.Path(python(args)).with_name("litellm"), "--config", file, "--host", "127.0.2.1", "--port", "4000"],
    )
    proxy.address = "127.0.2.1:4000"
    proxy.run()
    harness.until("LiteLLM", lambda: not http.client.HTTPConnection(proxy.address).connect(), 180, 0.5)
    return proxy


def cpu_ms(proxy, call, count):
    connection = http.client.HTTPConnection(proxy.address, timeout=120)
    call.send(connection, Authorization=f"Bearer {KEY}")
    time.sleep(0.1)  # LiteLLM does its accounting after the response
    before = proxy.cpu_ms()
    for _ in range(count):
        call.send(connection, Authorization=f"Bearer {KEY}")
    time.sleep(0.1)
    return (proxy.cpu_ms() - before) / count


def compare_litellm(args):
    node, other = provider.start_node("127.0.1.1"), start_litellm(args)
    bodies.rng.seed(1)
    calls = {
        "a small call": small_call("large-1"),
        "a stream, 100 kB of prompt": bodies.prompt(100_000),
        "a stream, 1 MB of prompt": bodies.prompt(1_000_000),
    }
    for name, call in calls.items():
        rounds = [[cpu_ms(proxy, call, 20) for proxy in (node, other)] for _ in range(5)]
        ours, theirs = (statistics.median(column) for column in zip(*rounds))
        print(f"{name:28}{ours:6.2f} ms of CPU, LiteLLM {theirs:6.2f} ({theirs / ours:.0f} times as much)")
    print(f"peak memory: {node.mib('VmHWM')} MiB, LiteLLM {other.mib('VmHWM')} MiB")


class Tokens(provider.Call):
    """A stream whose server sends each token once the client has the one before, so that no two share a packet."""

    COUNT = 500

    def __init__(self):
        super().__init__(**vars(bodies.prompt(0)))
        self.received, self.delays = queue.SimpleQueue(), []

    def first_chunks(self):
        for _ in range(self.COUNT):
            began = time.perf_counter()
            yield self.response.partition(b"\n\n")[0].replace(b'"stop"', b"null") + b"\n\n"
            self.delays.append(self.received.get(timeout=60) - began)

    def read(self, response):
        for _ in range(self.COUNT):
            response.readline()
            response.readline()
            self.received.put(time.perf_counter())
        return response.read()


def cpu_and_latency(nodes, call, count):
    """Calls at the first node. Returns the median latency and the CPU time of each node in µs, for a call or a token."""
    connection, delays = http.client.HTTPConnection(nodes[0].address, timeout=120), []
    call.send(connection)
    before = [node.cpu_ms() for node in nodes]
    for _ in range(count):
        began = time.perf_counter()
        call.send(connection)
        delays.append(time.perf_counter() - began)
    if isinstance(call, Tokens):
        delays, call.delays = call.delays[call.COUNT :], []
    return 1e6 * statistics.median(delays), *(1e3 * (n.cpu_ms() - ms) / len(delays) for n, ms in zip(nodes, before))


def compare_holder(args):
    holder = provider.start_node("127.0.1.1", shared=True)
    caller = harness.Node("127.0.1.2", [holder.ip], workers=1, timeouts={"idle": "1h"}).run()
    harness.until("the holder", lambda: caller.healthy("llm"))
    for name, call, count in ("a small call", small_call("large-1"), args.calls), ("a streamed token", Tokens(), 2):
        rounds = [
            cpu_and_latency([holder], call, count) + cpu_and_latency([caller, holder], call, count) for _ in range(7)
        ]
        direct, alone, through, near, far = (statistics.median(column) for column in zip(*rounds))
        print(
            f"{name:18}{near:4.0f} + {far:.0f} µs of CPU at the caller's node and the holder, against {alone:.0f} at one "
            f"node; {through - direct:.0f} µs more latency"
        )


def compare_builds(args):
    ours = provider.start_node("127.0.1.1", harness.callgrind())
    theirs = provider.start_node("127.0.1.2", harness.callgrind(), program=os.path.abspath(args.against))
    cost, base = (instructions(node, small_call("large-1"), args.calls) for node in (ours, theirs))
    print(f"{cost:.0f} instructions, against {base:.0f} of the other build: {cost / base:.4f}")


def main():
    args = harness.start(
        __doc__,
        lambda args: args.holder or args.journal or args.against or python(args),
        calls=(300, "measured calls for each model"),
        litellm=(False, "compare with LiteLLM's proxy"),
        holder=(False, "measure calls through a holder"),
        journal=(False, "measure the call journal"),
        against=("", "the program of another build"),
    )
    provider.serve()
    if args.holder:
        compare_holder(args)
    elif args.journal:
        journal.measure(small_call("large-1"), args.against)
    elif args.against:
        compare_builds(args)
    else:
        (compare_litellm if args.litellm else compare_prices)(args)


if __name__ == "__main__":
    main()
