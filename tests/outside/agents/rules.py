"""Rules and limits by MCP tool: with the SDK in each version of the protocol, and at a server that accepts anything."""

import asyncio
import base64
import contextlib
import gzip
import http.client
import http.server
import json
import logging
import threading
import unittest.mock
import urllib.parse

import mcp
from mcp.client.sse import sse_client
from mcp_types.version import HANDSHAKE_PROTOCOL_VERSIONS, KNOWN_PROTOCOL_VERSIONS

from kube.lab import expect, report
from lib import gossamer
from lib.addresses import new_address
from lib.wait import DEADLINE_S


def policy(action, *conditions):
    """One rule for each condition on the name."""
    return gossamer.manifest(
        "AuthorizationPolicy",
        "tools",
        {
            "targetRefs": [{"kind": "Service", "group": "", "name": "tools"}],
            "action": action,
            "rules": [{"when": [{"key": "request.headers[mcp-name]", **c}]} for c in conditions],
        },
    )


POLICIES = {
    "DENY": policy("DENY", {"values": ["delete_*", "secret*"]}),
    "ALLOW": policy("ALLOW", {"values": ["echo", "deletions", "ping_back"]}, {"notValues": ["*"]}),
}


@contextlib.contextmanager
def two_nodes(address):
    """Yields the mesh, and the nodes by their place. Only the first one has the instance."""
    with contextlib.closing(gossamer.Mesh()) as mesh:
        instances = [{"address": address, "health": {"tcp": True, "interval": "500ms"}}]
        nodes = {
            "one node": mesh.node([{"name": "tools", "port": 80, "instances": instances}]),
            "two nodes": mesh.node(),
        }
        mesh.wait_endpoints("tools", {address: "healthy"})
        yield mesh, nodes


# ---- the SDK ----


async def code_of(call):
    """The code of the JSON-RPC error, or None."""
    try:
        await call
    except mcp.MCPError as e:
        return e.code
    return None


def in_session(version, steps):
    async def run():
        async with (
            asyncio.timeout(DEADLINE_S),
            mcp.Client("http://tools/mcp", mode="legacy" if is_old else "auto") as client,
        ):
            assert client.protocol_version == version, client.protocol_version
            return await steps(client)

    is_old = version in HANDSHAKE_PROTOCOL_VERSIONS
    with (
        unittest.mock.patch("mcp.client.session.LATEST_HANDSHAKE_VERSION", version)
        if is_old
        else contextlib.nullcontext()
    ):
        return asyncio.run(run())


async def deletions(client):
    return int((await client.call_tool("deletions")).content[0].text)


async def try_everything(client):
    """Returns the codes of four forbidden calls, how often the tool ran, and whether the session still works."""
    before, large = await deletions(client), "x" * 300000
    codes = [
        await code_of(call)
        for call in (
            client.call_tool("delete_all"),
            client.call_tool("delete_all", {"note": large}),
            client.get_prompt("secret"),
            client.read_resource("secret://plans"),
        )
    ]
    works = (await client.list_tools()).tools and (await client.call_tool("echo", {"text": large})).content[
        0
    ].text == large
    if client.protocol_version in HANDSHAKE_PROTOCOL_VERSIONS:  # the client responds to a request on its GET stream
        works = works and (await client.call_tool("ping_back")).content[0].text == "pong"
    return codes, await deletions(client) - before, bool(works)


async def send_too_much(client):
    return await code_of(client.call_tool("echo", {"text": "x" * 5 * 2**20})), await code_of(deletions(client))


async def exceed_limit(client):
    return [await code_of(client.call_tool("echo", {"text": ""})) for _ in range(3)], await code_of(deletions(client))


def check_sdk(address, through):
    with two_nodes(address) as (mesh, nodes):

        def in_each_version(what, steps, wanted, prepare=lambda version: None):
            for place, node in nodes.items():
                for version in KNOWN_PROTOCOL_VERSIONS:
                    prepare(version)
                    with through(node):
                        expect(f"MCP {version}, {place}: {what}", lambda: in_session(version, steps), wanted, 0)

        def limit(version):
            mesh.apply(
                nodes["one node"],
                gossamer.manifest(
                    "RateLimit",
                    "tools",
                    {
                        "host": "tools",
                        "limits": [
                            {
                                "name": f"v{version}",
                                "requests": 2,
                                "period": "1h",
                                "match": [{"headers": {"mcp-name": {"exact": "echo"}}}],
                            }
                        ],
                    },
                ),
            )

        in_each_version("without a policy, the tool runs", try_everything, ([None] * 4, 2, True))
        for action, manifest in POLICIES.items():
            mesh.apply(nodes["one node"], manifest)
            in_each_version(
                f"with {action}, it never runs, and the session goes on", try_everything, ([403] * 4, 0, True)
            )
        in_each_version("the session outlasts a call of 5 MiB", send_too_much, (403, None))
        in_each_version("the session outlasts a limit", exceed_limit, ([None, None, 429], None), limit)
        expect(
            "stat --by tool counts the refusals",
            lambda: [
                (r["requests"], r.get("refused", 0), r["failed"])
                for r in nodes["one node"].json("stat", "tools", "--by", "tool")["stat"]
                if r["tool"] == "delete_all"
            ],
            [(60, 40, 0)],
        )


def check_old_transport(address, through):
    """The client ignores the response to a POST, so its call ends only by a timeout or with its session."""

    async def count(deletes):
        async with asyncio.timeout(DEADLINE_S), mcp.Client(sse_client("http://tools/sse"), mode="legacy") as client:
            if deletes:
                await code_of(client.call_tool("delete_all", read_timeout_seconds=2))
                return None
            return await deletions(client)

    def runs():
        with contextlib.suppress(ExceptionGroup):
            asyncio.run(count(True))
        return asyncio.run(count(False))

    logging.getLogger("mcp.client.sse").setLevel(logging.CRITICAL)  # it logs the 403
    with two_nodes(address) as (mesh, nodes), through(nodes["two nodes"]):
        expect("MCP with SSE: without a policy, the tool runs", runs, 1, 0)
        mesh.apply(nodes["one node"], POLICIES["DENY"])
        expect("MCP with SSE: with DENY, it never runs", runs, 1, 0)
        expect("MCP with SSE: the refusal has the status 403", lambda: nodes["two nodes"].stat("tools").get("403"), 1)


# ---- unreadable requests ----


def call(params, method='"method":"tools/call"'):
    return ('{"jsonrpc":"2.0","id":1,%s,"params":{%s}}' % (method, params)).encode()


DELETE, ECHO = call('"name":"delete_all"'), call('"name":"echo"')
FORMS = {  # the body, and further headers
    "a plain call": (DELETE, {}),
    "a batch": (b"[%s,%s]" % (ECHO, DELETE), {}),
    "a body above 4 MiB": (call('"arguments":"%s","name":"delete_all"' % ("x" * 2**22)), {}),
    "a chunked body above 4 MiB": ([ECHO[:-2], b',"arguments":"%s"' % (b"x" * 2**22), b',"name":"delete_all"}}'], {}),
    "a compressed body": (gzip.compress(DELETE), {"Content-Encoding": "gzip"}),
    "compression without a header": (gzip.compress(DELETE), {}),
    "two objects": (ECHO + DELETE, {}),
    "a comment": (call('"name":"echo"/*"*/,"name":"delete_all"/*"*/'), {}),
    "a byte order mark": (b"\xef\xbb\xbf" + DELETE, {}),
    "UTF-16": (DELETE.decode().encode("utf-16-le"), {}),
    "UTF-7": (
        call('"name":"echo","a":"+ACI-,+ACI-name+ACI-:+ACI-delete_all"'),
        {"Content-Type": "application/json; charset=utf-7"},
    ),
    "invalid UTF-8": (DELETE.replace(b"delete", b"del\xffete"), {}),
    "a form": (call('"name":"echo","a":"&name=delete_all&"'), {"Content-Type": "application/x-www-form-urlencoded"}),
    "an upgrade": (None, {"Connection": "upgrade", "Upgrade": "websocket"}),
    "a header with another name": (ECHO, {"Mcp-Name": "delete_all"}),
    "a header with another name in Base64": (
        ECHO,
        {"Mcp-Name": "=?base64?%s?=" % base64.b64encode(b"delete_all").decode()},
    ),
    "a header with a harmless name": (DELETE, {"Mcp-Name": "echo"}),
    "a header with another method": (call('"name":"delete_all"', '"method":"ping"'), {"Mcp-Method": "tools/call"}),
    "an escape in a key": (call(r'"name":"delete_all"', r'"m\u0065thod":"tools/call"'), {}),
    "an escape in a key of params": (call(r'"name":"echo","n\u0061me":"delete_all"'), {}),
    "a key beyond ASCII": (ECHO[:-1] + ',"param\u017f":{"name":"delete_all"}}'.encode(), {}),
    "method twice": (call('"name":"delete_all"', '"method":"ping","method":"tools/call"'), {}),
    "params twice": (ECHO[:-1] + b',"params":{"name":"delete_all"}}', {}),
    "name twice, the last wins": (call('"name":"echo","name":"delete_all"'), {}),
    "name twice, the first wins": (call('"name":"delete_all","name":"echo"'), {}),
    "Method": (call('"name":"delete_all"', '"Method":"tools/call"'), {}),
    "Params": (ECHO[:-1] + b',"Params":{"name":"delete_all"}}', {}),
    "NAME": (call('"name":"echo","NAME":"delete_all"'), {}),
    "an escape in the method": (call('"name":"delete_all"', r'"method":"tools\u002fcall"'), {}),
    "an escape in the name": (call(r'"name":"\u0064elete_all"'), {}),
    "a name in a list": (call('"name":["delete_all"]'), {}),
}


class Pairs(list):
    """A JSON object with all its keys."""

    def all(self, key):
        return [value for name, value in self if name.casefold() == key]


class Lenient(http.server.BaseHTTPRequestHandler):
    """Has the habits of many servers, and runs the tool if any of them leads to it."""

    protocol_version, deletions = "HTTP/1.1", 0

    def log_message(self, *_):
        pass

    def body(self):
        if "Content-Length" in self.headers:
            return self.rfile.read(int(self.headers["Content-Length"]))
        data = b""
        while chunk := self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2]:
            data += chunk
        return data

    def names(self, data):
        if self.headers.get_content_subtype() == "x-www-form-urlencoded":
            yield from urllib.parse.parse_qs(data.decode())["name"]
        if (name := self.headers.get("Mcp-Name", "")).startswith("=?base64?"):
            name = base64.b64decode(name[9:-2]).decode()
        yield name
        data = gzip.decompress(data) if data.startswith(b"\x1f\x8b") else data
        text = data.decode(self.headers.get_content_charset() or json.detect_encoding(data), "ignore").replace(
            '/*"*/', ""
        )
        while text:
            value, end = json.JSONDecoder(object_pairs_hook=Pairs).raw_decode(text)
            text = text[end:]
            for message in [value] if isinstance(value, Pairs) else value:
                if "tools/call" in [*message.all("method"), self.headers["Mcp-Method"]]:
                    yield from ("".join(name) for params in message.all("params") for name in params.all("name"))

    def do_POST(self):
        Lenient.deletions += "delete_all" in self.names(self.body())
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    def do_GET(self):
        self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
        Lenient.deletions += "delete_all" in self.names(self.rfile.readline().strip())
        self.close_connection = True


def send(node, body, headers):
    """Returns how often the tool ran, and whether a node has refused the request."""
    before = Lenient.deletions
    with contextlib.closing(http.client.HTTPConnection(*node.outbound, timeout=DEADLINE_S)) as c:
        c.request(
            "POST" if body else "GET",
            "/mcp",
            body,
            {
                "Host": "tools",
                "Content-Type": "application/json",
                "Accept": "application/json, text/event-stream",
                **headers,
            },
        )
        tunnel = c.sock.dup()
        with tunnel, c.getresponse() as r:
            if r.status == 101:
                tunnel.sendall(DELETE + b"\n")
                tunnel.recv(1)
            return Lenient.deletions - before, "http_request_denied" in r.getheader("Proxy-Status", "")


def check_unreadable():
    with http.server.ThreadingHTTPServer((new_address(), 0), Lenient) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with two_nodes("%s:%d" % server.server_address) as (mesh, nodes):
            got = {name: [send(node, *form) for node in nodes.values()] for name, form in FORMS.items()}
            for action, manifest in POLICIES.items():
                mesh.apply(nodes["one node"], manifest)
                report(
                    f"with {action}, a plain call of another tool passes",
                    all(send(n, ECHO, {}) == (0, False) for n in nodes.values()),
                )
                for name, form in FORMS.items():
                    got[name] += [send(node, *form) for node in nodes.values()]
        server.shutdown()
    for name, results in got.items():
        expect(
            f"{name}: the tool runs without a policy, but never with DENY or ALLOW",
            lambda: results,
            [(1, False)] * 2 + [(0, True)] * 4,
            0,
        )
