#!/usr/bin/env python3
"""What the large bodies of agents cost, beside HAProxy, which only forwards them. Each proxy has one worker.

Model calls go to an `external` provider with TLS, a second target, a price, a budget and a rule by model.
MCP calls go to a local instance with a rule by tool. So the node reads every body.
The proxies take turns, and CPU time includes the kernel's share. The last line is the geometric mean of the rows' ratios."""

import argparse
import base64
import http.client
import inspect
import json
import os
import random
import re
import statistics
import time

import harness
import provider

USAGE = {"prompt_tokens": 500, "completion_tokens": 1, "total_tokens": 501}
CODE, CHINESE = inspect.getsource(argparse), "订单七的包裹正在运输途中，预计明天下午到达。" * 8 + "\n"
ROWS = {"rows": [{"id": i, "city": "Lund", "total": 12.5 * i, "paid": True} for i in range(8000)]}
rng = random.Random()


def compact(value, escaped=False):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=escaped).encode()


def prompt(size, text=CODE, images=0, escaped=False):
    """A conversation in which tools have returned `text`, and then images of 2 MB each."""
    schema = {
        "type": "object",
        "properties": {k: {"type": "string", "description": "What to look for. " * 3} for k in "abc"},
    }
    tools = [{"type": "function", "function": {"name": f"tool{i}", "parameters": schema}} for i in range(20)]
    messages, size = [{"role": "user", "content": "Fix it."}], size - len(compact(tools))
    while size > 0:
        at, name = rng.randrange(len(text)), f"call_{size}"
        call = {"id": name, "type": "function", "function": {"name": "tool1", "arguments": '{"a": "src/main.py"}'}}
        messages += [
            {"role": "assistant", "tool_calls": [call]},
            {"role": "tool", "tool_call_id": name, "content": (text * (2 + 3000 // len(text)))[at : at + 3000]},
        ]
        size -= len(compact(messages[-2:], escaped))
    for _ in range(images):
        url = "data:image/png;base64," + base64.b64encode(rng.randbytes(1_500_000)).decode()
        messages.append({"role": "user", "content": [{"type": "image_url", "image_url": {"url": url}}]})
    head = {"id": "c1", "object": "chat.completion.chunk", "created": 1, "model": "large-1"}
    events = [
        compact({**head, "choices": [{"index": 0, "delta": {"content": "Done"}, "finish_reason": "stop"}]}),
        compact({**head, "choices": [], "usage": USAGE}),
        b"[DONE]",
    ]
    return provider.Call(
        "llm",
        provider.CHAT,
        compact({"messages": messages, "model": "large-1", "tools": tools, "stream": True}, escaped),
        "text/event-stream",
        b"".join(b"data: %s\n\n" % event for event in events),
    )


def embeddings(vector, **style):
    rows = [{"object": "embedding", "index": i, "embedding": vector()} for i in range(100)]
    return provider.Call(
        "llm",
        "/v1/embeddings",
        compact({"model": "large-1", "input": ["text"] * 100}),
        "application/json",
        json.dumps({"object": "list", "data": rows, "model": "large-1", "usage": USAGE}, **style).encode(),
    )


def tool(text, **more):
    request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "search"}}
    result = {
        "jsonrpc": "2.0",
        "id": 1,
        "result": {"content": [{"type": "text", "text": text}], **more, "isError": False},
    }
    return provider.Call(
        "tools", "/mcp", compact(request), "text/event-stream", b"event: message\ndata: %s\n\n" % compact(result)
    )


def floats():
    return [round(rng.gauss(0, 0.03), 9) for _ in range(1536)]


CASES = {
    "prompt, 100 kB": lambda: prompt(100_000),
    "prompt, 1 MB": lambda: prompt(1_000_000),
    "prompt, Chinese": lambda: prompt(1_000_000, CHINESE),
    "prompt, Chinese escaped": lambda: prompt(1_000_000, CHINESE, escaped=True),
    "prompt, images": lambda: prompt(100_000, images=4),
    "embeddings, base64": lambda: embeddings(lambda: base64.b64encode(rng.randbytes(6144)).decode()),
    "embeddings, numbers": lambda: embeddings(floats, separators=(",", ":")),
    "embeddings, indented": lambda: embeddings(floats, indent=2),
    "tool, text": lambda: tool(CODE * 10),
    "tool, rows": lambda: tool(json.dumps(ROWS), structuredContent=ROWS),
}


def visit(proxy, call, args):
    """Returns the CPU time in ms, or the instructions, of one call. A call before that opens the connections."""
    connection, count = http.client.HTTPConnection(proxy.address, timeout=120), max(1, 3_000_000 // call.size)
    call.send(connection)
    before = proxy.profile() if args.callgrind else proxy.cpu_ms()
    for _ in range(count):
        call.send(connection)
    if not args.callgrind:
        return (proxy.cpu_ms() - before) / count
    profile = proxy.profile()
    profile.print_top(args.top if isinstance(proxy, harness.Node) else 0, count)
    return profile.instructions / count


def main():
    args = harness.start(
        __doc__,
        rounds=(15, "turns of each proxy for each row"),
        cases=(".", "a regular expression that selects rows"),
        callgrind=(False, "count instructions instead of CPU time"),
        top=(0, "with --callgrind, list this many functions"),
    )
    prefix = harness.callgrind() if args.callgrind else ()
    if args.callgrind:  # it counts each byte of `rep movsb` as an instruction
        os.environ["GLIBC_TUNABLES"] = "glibc.cpu.x86_rep_movsb_threshold=1000000000"
    provider.serve()
    others = {
        "llm": harness.HAProxy(
            "127.0.2.1:4140", "127.0.0.1:9443", prefix, 1, server=f"ssl ca-file {harness.certificate()[1]}"
        ).run(),
        "tools": harness.HAProxy("127.0.2.2:4140", "127.0.0.1:9000", prefix, 1).run(),
    }
    node = provider.start_node("127.0.1.1", prefix)
    for other in others.values():
        harness.until("HAProxy", lambda: not http.client.HTTPConnection(other.address).connect(), 180)
    ratios, idle = [], node.mib()
    for name in filter(re.compile(args.cases).search, CASES):
        rng.seed(1)
        call = CASES[name]()
        proxies = node, others[call.host]
        rounds = [
            {p: visit(p, call, args) for p in rng.sample(proxies, 2)}
            for _ in range(1 if args.callgrind else args.rounds)
        ]
        ours, theirs = (statistics.median(r[p] for r in rounds) / (call.size if args.callgrind else 1) for p in proxies)
        ratios.append(statistics.median(r[node] / r[others[call.host]] for r in rounds))
        print(
            f"{name:24}{call.size / 1e6:4.1f} MB: {ours:6.2f}, HAProxy {theirs:6.2f}",
            "instructions a byte" if args.callgrind else "ms of CPU",
            f"({ratios[-1]:.2f})",
        )
    if not args.callgrind:
        time.sleep(2)
        print(f"memory: {idle} MiB before, {node.mib('VmHWM')} at most, {node.mib()} after 2 s without calls")
    print(f"as a multiple of HAProxy: {statistics.geometric_mean(ratios):.2f}")


if __name__ == "__main__":
    main()
