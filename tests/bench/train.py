#!/usr/bin/env python3
"""The traffic from which the compiler's profile of a release is made. `./run train` runs it with an instrumented build.

The compiler makes fast what happens often here, so the mix should look like that of users: small and large bodies, HTTP/2,
streams of tokens, and the calls of agents. Each kind goes through one node and through two with mutual TLS, first without
policies and then with them. Any failed request ends the run, because the profile would then favor the code for errors."""

import concurrent.futures
import contextlib
import http.client
import http.server
import json
import subprocess
import sys
import threading
import time

import bodies
import harness
import provider
from harness import Node, manifest, service

NEAR, FAR = "127.0.1.1", "127.0.1.2"
WEB, AGENTS = "127.0.0.1:9002", "127.0.0.1:9001"
TOKENS = 120
TEXT = 'The parcel of order 7 is "in transit".\nWhere is it now, and when does it reach Malmö? '
SDK_HEADERS = {
    "accept": "application/json, text/event-stream",
    "accept-encoding": "gzip, deflate",
    "content-type": "application/json",
    "user-agent": "OpenAI/Python 3.76.1",
    "authorization": "Bearer unused",
    **{f"x-stainless-{name}": "unknown" for name in "lang package-version os arch runtime async retry-count".split()},
}
TRACE = {"traceparent": "00-4d2baf73066ebb0951440de37f0ad2be-00f067aa0ba902b7-00"}


def compact(value):
    return json.dumps(value, separators=(",", ":"))


# ---- a model, a tool and an agent ----

COMPLETION = {
    "id": "chatcmpl-B9MHDbslfkBeAs8l4bebGdFOJ6PeG",
    "object": "chat.completion.chunk",
    "created": 1798300000,
    "model": "small",
    "service_tier": "default",
    "system_fingerprint": "fp_44709d6fcb",
}
USAGE = {"prompt_tokens": 500, "completion_tokens": TOKENS}
RESULTS = {
    "tools/call": {"content": [{"type": "text", "text": TEXT * 4}], "isError": False},
    "message/send": {"kind": "task", "id": "t1", "contextId": "c1", "status": {"state": "completed"}},
}


def openai_events():
    def chunk(delta, reason):
        return {
            **COMPLETION,
            "choices": [{"index": 0, "delta": delta, "logprobs": None, "finish_reason": reason}],
            "usage": None,
        }

    chunks = [chunk({"content": " parcel"}, None)] * TOKENS + [
        chunk({}, "stop"),
        {**COMPLETION, "choices": [], "usage": USAGE},
    ]
    return [f"data: {data}\n\n" for data in (*map(compact, chunks), "[DONE]")]


def anthropic_events():
    events = [
        {"type": "message_start", "message": {"model": "small", "usage": {"input_tokens": 500, "output_tokens": 1}}},
        *[{"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": " parcel"}}] * TOKENS,
        {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": TOKENS}},
        {"type": "message_stop"},
    ]
    return [f"event: {event['type']}\ndata: {compact(event)}\n\n" for event in events]


class Agents(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def log_message(self, *_):
        pass

    def do_POST(self):
        call = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if call.get("stream"):
            self.stream(anthropic_events() if self.path.endswith("messages") else openai_events())
        elif "jsonrpc" in call:
            self.reply({"jsonrpc": "2.0", "id": call["id"], "result": RESULTS[call["method"]]})
        else:
            self.reply(
                {**COMPLETION, "choices": [{"message": {"content": TEXT * 8}, "finish_reason": "stop"}], "usage": USAGE}
            )

    def reply(self, value):
        body = compact(value).encode()
        self.wfile.write(
            b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%s" % (len(body), body)
        )

    def stream(self, events):
        self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n")
        for event in events:
            self.wfile.write(b"%x\r\n%s\r\n" % (len(event), event.encode()))
            time.sleep(0.002)  # so that each event arrives by itself, as a model's do
        self.wfile.write(b"0\r\n\r\n")


# ---- clients ----


def load(node, host, path, count, *options, headers=None, body=None):
    """Sends the same request `count` times. The options are those of h2load."""
    command = ["h2load", f"-n{count}", *options, f"http://{node.address}{path}"]
    command += [f"-H{name}: {value}" for name, value in {":authority": host, **(headers or {})}.items()]
    if body:
        (harness.folder / "body").write_text(compact(body))
        command += ["-d", harness.folder / "body"]
    output = subprocess.run(command, capture_output=True, text=True, timeout=600).stdout
    if f"status codes: {count} 2xx" not in output or f" {count} succeeded" not in output:
        sys.exit(f"requests to http://{host}{path} have failed:\n{output}")


def get_once(node):
    with contextlib.closing(http.client.HTTPConnection(node.address, timeout=30)) as connection:
        connection.request("GET", "http://web/orders?page=2", headers={"Connection": "close"})
        response = connection.getresponse()
        if not response.read() or response.status != 200:
            sys.exit(f"a request on a new connection got {response.status}")


def call_services(node, count):
    load(node, "web", "/orders/7", count, "--h1", "-c16")
    load(node, "web", "/1k", count // 8, "--h1", "-c1", headers=TRACE)
    load(node, "web", "/1k", count // 2, "--h1", "-c16", headers=SDK_HEADERS, body=TEXT * 20)
    load(node, "web", "/64k", count // 20, "--h1", "-c4", body=TEXT * 500)
    load(node, "web", "/1m", count // 200, "--h1", "-c4")
    load(node, "rpc", "/orders/7", count, "-c4", "-m16")
    load(node, "web", "/1k", count // 8, "-c2", "-m4", headers=SDK_HEADERS, body=TEXT)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(get_once, [node] * (count // 20)))


def call_agents(node):
    def post(host, path, count, body):
        load(node, host, path, count, "--h1", "-c8", headers=SDK_HEADERS, body=body)

    prompt = {"model": "small", "max_tokens": 200, "messages": [{"role": "user", "content": TEXT * 6}] * 5}
    for host in "llm", "agents":  # a provider, and a model that the mesh hosts
        post(host, "/v1/chat/completions", 800, prompt)
        post(host, "/v1/chat/completions", 64, {**prompt, "stream": True})
        post(host, "/v1/messages", 24, {**prompt, "stream": True})
    message = {"role": "user", "messageId": "m1", "parts": [{"kind": "text", "text": TEXT}]}
    for path, method, params in (
        ("/mcp", "tools/call", {"name": "search", "arguments": {"query": TEXT}}),
        ("/", "message/send", {"message": message}),
    ):
        post("agents", path, 1200, {"jsonrpc": "2.0", "id": 1, "method": method, "params": params})


def call_with_large_bodies(node: Node) -> None:
    """Prompts, embeddings and results of tools, on a node with prices, a budget and a provider that needs TLS."""
    rows = {"rows": bodies.ROWS["rows"][:2000]}
    calls = [
        *(bodies.prompt(size) for size in (20_000, 200_000, 600_000)),
        *(bodies.prompt(300_000, bodies.CHINESE, escaped=escaped) for escaped in (False, True)),
        bodies.prompt(20_000, images=1),
        bodies.embeddings(lambda: bodies.floats()[:256]),
        bodies.tool(TEXT * 4000),
        bodies.tool(compact(rows), structuredContent=rows),
    ]
    with contextlib.closing(http.client.HTTPConnection(node.address, timeout=30)) as connection:
        for call in calls:
            for _ in range(10_000_000 // call.size):
                call.send(connection)


def policies():
    def deny(name, rule):
        return {
            **manifest(
                "AuthorizationPolicy", name, targetRefs=[{"kind": "Service", "name": name}], action="DENY", rules=[rule]
            ),
            "apiVersion": "security.istio.io/v1",
        }

    def limit(name, scope, **amount):
        return {
            **manifest(
                "RateLimit", name, host=name, scope=scope, limits=[{"name": "each", "per": {"caller": True}, **amount}]
            ),
            "apiVersion": "gossamer.dev/v1",
        }

    to = [{"destination": {"host": "web"}}]
    return [
        manifest(
            "VirtualService",
            "web",
            hosts=["web"],
            http=[
                {
                    "match": [{"headers": {"x-canary": {"exact": "1"}}}, {"uri": {"regex": "/orders/[0-9]+"}}],
                    "route": to,
                },
                {"route": to, "timeout": "60s", "retries": {"attempts": 2}},
            ],
        ),
        deny("web", {"to": [{"operation": {"paths": ["/admin/*"]}}]}),
        deny("agents", {"when": [{"key": "request.headers[mcp-name]", "values": ["delete_*"]}]}),
        limit("web", "node", requests=1000000),
        limit("llm", "mesh", tokens=1000000000, reset="daily"),
    ]


def main():
    harness.start(__doc__)
    harness.Process("backend", [harness.tool("backend.c"), "9002"]).run()
    http.server.ThreadingHTTPServer.request_queue_size = 128
    threading.Thread(
        target=http.server.ThreadingHTTPServer(("127.0.0.1", 9001), Agents).serve_forever, daemon=True
    ).start()
    common = {"workers": 1, "external": [{"name": "llm", "targets": [f"http://{AGENTS}"]}]}
    services = [service("web", WEB), {**service("rpc", WEB), "protocol": "http2"}, service("agents", AGENTS)]
    nodes = [Node(FAR, services=services, **common).run(), Node(NEAR, [FAR], **common).run()]
    harness.until("healthy instances", lambda: all(node.healthy(s["name"]) for node in nodes for s in services))
    for manifests, count in ([], 40000), (policies(), 10000):
        nodes[0].apply(manifests)
        for node in nodes:
            call_services(node, count)
            call_agents(node)
    provider.serve()
    nodes.append(provider.start_node("127.0.1.3"))
    call_with_large_bodies(nodes[-1])
    for node in nodes:  # a process writes its counters when it exits normally
        node.process.terminate()
        if node.process.wait(120) != 0:
            sys.exit(f"{node.name} did not stop cleanly")


if __name__ == "__main__":
    main()
