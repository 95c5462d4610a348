#!/usr/bin/env python3
"""Three conversations, and three real llama.cpp servers with one slot each. How much do they find in their caches?

Each conversation has its own system prompt of about 1,000 tokens. The turns come one at a time, in random order, and
each enters at a random node. The control runs first: each conversation has its own server, which is the ideal.
Each mode then gets fresh servers.

modes
  gossamer  three nodes with one instance each
  hash      the same, with consistentHash on a session header
  router    one central sglang-router with --policy cache_aware
  routers   three of them, as three nodes would be

The first run downloads llama.cpp with micromamba, sglang-router with pip, and SmolLM2-135M from huggingface.co.
The model is cut to one layer, because that makes a run fast, and does not change what a server caches."""

import concurrent.futures
import http.client
import random
import sys
import time

import harness

sys.path.insert(0, str(harness.HERE.parent / "outside"))

import counterparts  # noqa: E402

IPS = [f"127.0.1.{i + 1}" for i in range(3)]
WORDS = (
    "time year people way day man thing woman life child world school state family student group country problem hand "
    "part place case week company system program question work number night point home water room mother area"
).split()
STICKY = harness.manifest(
    "DestinationRule",
    "app",
    host="app",
    trafficPolicy={"loadBalancer": {"consistentHash": {"httpHeaderName": "x-conversation"}}},
)


def llama_command(args):
    if args.llama and args.model:
        return [args.llama, "--model", args.model]
    program, flag, model = counterparts.llama_server(layers=1)
    return [args.llama or program, flag, args.model or model]


def router_command(args):
    return args.router.split() or counterparts.sglang_router()


def download(args):
    if unknown := set(args.mode.split(",")) - {"gossamer", "hash", "router", "routers"}:
        sys.exit(f"unknown mode '{unknown.pop()}'")
    try:
        if not args.cost:
            llama_command(args)
        if "router" in args.mode:
            router_command(args)
    except counterparts.Missing as e:
        print(f"SKIPPED {e}")
        sys.exit(77)


def call(address, path, body=None, headers=None):
    status, reply = harness.call(address, path, body, headers)
    if status != 200:
        raise http.client.HTTPException(status, reply)
    return reply


def program(name, ip, port, *command):
    process = harness.Process(f"{name}-{ip}", [*map(str, command), "--host", ip, "--port", str(port)])
    process.address = f"{ip}:{port}"
    return process.run()


def start_proxies(mode, args):
    if mode.startswith("router"):
        routers = [
            program(
                mode,
                ip,
                4140,
                *router_command(args),
                "--policy",
                "cache_aware",
                "--log-level",
                "error",
                "--prometheus-port",
                9100 + i,
                "--worker-urls",
                *(f"http://{server}:9000" for server in IPS),
            )
            for i, ip in enumerate(IPS if mode == "routers" else IPS[:1])
        ]
        harness.until(
            "the routers", lambda: all(call(r.address, "/readiness")["healthy_workers"] == 3 for r in routers), 120
        )
        return routers
    nodes = harness.mesh(IPS, args.workers, **({"models": "auto", "slots": 1} if args.slots else {}))
    if mode == "hash":
        nodes[0].apply([STICKY])
        harness.until("the policy", lambda: all("app" in node.cli("get", "destinationrule").stdout for node in nodes))
    return nodes


def converse(mode, args):
    """Prints the results of one mode, and returns its cached tokens."""
    servers = [
        program(
            f"llama-{mode}",
            ip,
            9000,
            *llama_command(args),
            "--alias",
            "m",
            "--parallel",
            1,
            "--threads",
            1,
            "--ctx-size",
            2048,
            "--cache-ram",
            args.host_cache,
            "--no-warmup",
        )
        for ip in IPS
    ]
    harness.until("llama.cpp", lambda: all(call(server.address, "/health") for server in servers))
    proxies = [] if mode == "control" else start_proxies(mode, args)
    rng, usage = random.Random(args.seed), []

    def text(count):
        return " ".join(rng.choices(WORDS, k=count))

    def speak(turns):
        for who, node, question in turns:
            key, messages = talks[who]
            messages.append({"role": "user", "content": question})
            to = proxies[node % len(proxies)] if proxies else servers[who]
            body = {"model": "m", "messages": messages, "max_tokens": 4, "temperature": 0}
            reply = call(to.address, "/v1/chat/completions", body, {"x-conversation": key} if mode == "hash" else {})
            messages.append({"role": "assistant", "content": reply["choices"][0]["message"]["content"]})
            usage.append((reply["usage"]["prompt_tokens_details"]["cached_tokens"], reply["usage"]["prompt_tokens"]))
            time.sleep(random.random() if args.together else 0)

    talks = [(text(3), [{"role": "system", "content": text(1000)}]) for _ in IPS]
    plan = [(who, rng.randrange(3), text(60)) for who in rng.sample([0, 1, 2] * args.turns, 3 * args.turns)]
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(
            pool.map(
                speak, [[turn for turn in plan if turn[0] == who] for who in range(3)] if args.together else [plan]
            )
        )
    for process in servers + proxies:
        process.kill()
    cached, total = map(sum, zip(*usage))
    misses = sum(hit < 500 for hit, _ in usage) - len(talks)
    served = [(harness.folder / f"{server.name}.log").read_text().count("prompt eval time") for server in servers]
    print(
        f"{mode}: {cached} tokens cached, {total - cached} computed; "
        f"{misses} later turns lost their system prompt; turns by server {served}"
    )
    return cached


def scripted(ip):
    reply = {"id": ip, "data": [{"id": "m"}], "choices": [{"message": {"content": "x"}}]}
    harness.serve_json(ip, 9000, lambda _: (200, reply))


def cost(mode, args):
    """Prints the results of one mode, and returns the CPU time of all its proxies for one large prompt, in ms."""
    proxies, rng, count = start_proxies(mode, args), random.Random(args.seed), 200
    print(f"{mode}: {proxies[0].mib()} MiB at first")
    talks = [" ".join(rng.choices(WORDS, k=80000)) for _ in range(20)]
    for size in 100, 400000:
        before, served = [proxy.cpu_ms() for proxy in proxies], dict.fromkeys(IPS, 0)
        for i in range(count):
            message = {"role": "user", "content": f"{talks[i % len(talks)][:size]} {i}"}
            served[call(proxies[0].address, "/v1/chat/completions", {"model": "m", "messages": [message]})["id"]] += 1
        first, *others = ((proxy.cpu_ms() - b) / count for proxy, b in zip(proxies, before))
        print(
            f"  {size} bytes: {first:.2f} ms, and {sum(others):.2f} in the other nodes; then {proxies[0].mib()} MiB; "
            f"requests by server {list(served.values())}"
        )
    for proxy in proxies:
        proxy.kill()
    return first + sum(others)


def main():
    args = harness.start(
        __doc__,
        download,
        mode=("gossamer", "a list with commas"),
        slots=(False, "add `models: auto` and `slots: 1` to the instances, so that the nodes use bids"),
        together=(
            False,
            "run the conversations at the same time, with pauses of up to 1 s; the figures then depend on timing",
        ),
        cost=(False, "use scripted servers, and show each proxy's memory, and its CPU for a prompt of 400 KB"),
        host_cache=(
            0,
            "MiB in which a server keeps earlier prompts; llama.cpp's default is 8192, and 0 keeps only the last",
        ),
        turns=(8, "of each conversation"),
        seed=(1, "of the prompts and their order"),
        workers=(1, "of each node"),
        llama=("", "another llama-server"),
        model=("", "another model, as a GGUF file"),
        router=("", "the command of another router that has the same flags"),
    )
    modes = args.mode.split(",")
    if args.cost:
        for ip in IPS:
            scripted(ip)
        costs = [cost(mode, args) for mode in modes]
        for mode, ms in zip(modes[:-1], costs):
            print(f"CPU for 400 KB, {mode} as a share of {modes[-1]}: {ms / costs[-1]:.2f}")
    else:
        control = converse("control", args)
        shares = [f"{mode} {100 * converse(mode, args) / control:.0f} %" for mode in modes]
        print(f"cached tokens as a share of the control's: {', '.join(shares)}")


if __name__ == "__main__":
    main()
