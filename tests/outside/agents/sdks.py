"""The manual's recipes for MCP, as its files have them, with the SDKs for Python, TypeScript and Go.

sdks.py HOST PORT TRANSPORT is the server in Python. ../node and ../go/mcp have the others.
"""

import asyncio
import contextlib
import functools
import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import threading
import urllib.parse

import httpx2
import mcp
from mcp.client.oauth import BrowserAuth, ServerSettings
from mcp.client.sse import sse_client
from mcp.server.mcpserver import MCPServer
from mcp.server.transport_security import TransportSecuritySettings
from starlette.responses import PlainTextResponse

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import counterparts
from rules import code_of, policy
from kube.lab import expect
from lib import gossamer
from lib.addresses import new_address
from lib.tokens import Key, key_set
from lib.wait import DEADLINE_S, ROOT

PORT, FORWARDED = 5180, 5182
RULES = ROOT / "examples" / "tool-rules"


def serve(host, port, transport):
    server, deleted = MCPServer("tools", log_level="CRITICAL"), []
    server.add_tool(lambda: "found", "search")
    server.add_tool(lambda: deleted.append(True) or str(len(deleted)), "delete_all")
    server.prompt("secret")(lambda: "a prompt")
    server.resource("secret://plans", name="plans")(lambda: "a resource")
    server.custom_route("/deletions", ["GET"])(lambda request: PlainTextResponse(str(len(deleted))))
    names = ["tools", os.environ["FORWARDED_ADDRESS"]]  # a forwarded port passes on the Host of its client
    server.run(transport, host=host, port=int(port), transport_security=TransportSecuritySettings(allowed_hosts=names))


@functools.cache
def node_folder():
    """Has the packages of node/package.json, and the programs that use them."""
    source = counterparts.HERE / "node"
    folder = counterparts._cached("node", (source / "package-lock.json").read_text())
    shutil.copytree(source, folder, dirs_exist_ok=True)
    if not (folder / "complete").exists():
        counterparts._run("npm", "ci", "--ignore-scripts", cwd=folder)
        (folder / "complete").touch()
    return folder


@functools.cache
def go_server():
    program = counterparts.FOLDER / "mcp-go"
    counterparts._run("go", "build", "-buildvcs=false", "-o", program, ".", cwd=counterparts.HERE / "go" / "mcp")
    return program


SERVERS = {  # the command, and its last argument
    "Python": lambda: (sys.executable, __file__, "streamable-http"),
    "Python with SSE": lambda: (sys.executable, __file__, "sse"),
    "TypeScript 1": lambda: ("node", node_folder() / "server.js", "1"),
    "TypeScript 2": lambda: ("node", node_folder() / "server.js", "2"),
    "Go": lambda: (go_server(), "sessions"),
    "Go without sessions": lambda: (go_server(), "stateless"),
}


@contextlib.contextmanager
def served(name):
    """Yields a mesh, its node without the instance, and a function that counts the runs of delete_all."""
    *command, last = SERVERS[name]()
    host = new_address()
    address = f"{host}:{PORT}"
    with contextlib.closing(gossamer.Mesh()) as mesh:
        instance = {"address": address, "health": {"tcp": True, "interval": "200ms"}}
        mesh.node(
            [{"name": "tools", "port": 80, "instances": [instance]}], start=False
        ).start()  # its server comes later
        near = mesh.node(start=False)
        forwarded = f"{near.host}:{FORWARDED}"
        near.config["proxy"]["forward"] = [{"listen": forwarded, "to": "tools:80"}]
        with subprocess.Popen(
            [*command, host, str(PORT), last], env={**os.environ, "FORWARDED_ADDRESS": forwarded}
        ) as server:
            try:
                near.write()
                near.start()
                mesh.wait_members()
                mesh.wait_endpoints("tools", {address: "healthy"})
                yield mesh, near, lambda: int(httpx2.get(f"http://{address}/deletions", trust_env=False).text)
            finally:
                server.kill()


def apply(node, text):
    """Returns the warnings as lines of text, with N for each number of calls."""
    done = node.api("POST", "apply?wait=60s", text.encode())
    assert done["confirmed"] == done["asked"], done
    return [re.sub(r"\d+ calls? of \S+ to \S+", "N calls", w["message"]) for w in done["warnings"]]


def in_session(steps, url="http://tools/mcp", **options):
    async def run():
        async with (
            asyncio.timeout(DEADLINE_S),
            mcp.Client(sse_client(url) if url.endswith("/sse") else url, **options) as client,
        ):
            return await steps(client)

    return asyncio.run(run())


async def offered(client):
    return sorted(tool.name for tool in (await client.list_tools()).tools)


# ---- a denied tool is neither listed nor run ----


async def use_tools(client):
    return (
        await offered(client),
        await code_of(client.call_tool("search")),
        await code_of(client.call_tool("delete_all")),
    )


async def others(client):
    return len((await client.list_prompts()).prompts), len((await client.list_resources()).resources)


def try_other_paths(node):
    """Sends the call without a session, which the servers without sessions accept."""
    call = json.dumps(
        {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "delete_all", "arguments": {}}}
    )
    for path in "/MCP", "/mcp/", "/other", "/.well-known/oauth-protected-resource":
        node.ask(
            "POST",
            path,
            fields=[("Accept", "application/json, text/event-stream"), ("Content-Type", "application/json")],
            body=call.encode(),
        )


def check_rules(name, through):
    with served(name) as (mesh, near, deletions), through(near):

        def in_each_mode(what, steps, wanted):
            for mode in "legacy", "auto":
                expect(f"{name}, {mode}: {what}", lambda: in_session(steps, mode=mode), wanted, 0)

        in_each_mode("without a policy, the tool is listed and runs", use_tools, (["delete_all", "search"], None, None))
        in_each_mode("so are a prompt and a resource", others, (1, 1))
        try_other_paths(near)
        before = deletions()
        denied = "this change would have denied N calls (MCP tools: delete_all): "
        unknown = "cannot tell whether this change denies N calls (MCP tools: search): the history has no paths"
        for file, policy_name, preview in (
            ("deny.yaml", "no-deletes", [denied + "AuthorizationPolicy default/no-deletes rules[0]"]),
            ("allow.yaml", "only-search", [denied + "no ALLOW rule matches", unknown]),
        ):
            expect(f"{name}: the preview of {file}", lambda: apply(near, (RULES / file).read_text()), preview, 0)
            in_each_mode(f"with {file}, the tool is neither listed nor called", use_tools, (["search"], None, 403))
            try_other_paths(near)
            expect(f"{name}: with {file}, it has run at no path", deletions, before, 0)
            if file == "deny.yaml":
                near.cli("delete", "ap", policy_name)
        in_each_mode("allow.yaml also hides the prompt and the resource", others, (0, 0))
        expect(f"{name}: it closes the other endpoints", lambda: near.ask(target="/deletions").status, 403, 0)


def check_old_transport(through):
    """The list arrives on the stream of a GET. The rules name the paths of both kinds of request."""
    with served("Python with SSE") as (mesh, near, _), through(near):
        allow = policy("ALLOW", {"values": ["search"]}, {"notValues": ["*"]})
        for rule in allow["spec"]["rules"]:
            rule["to"] = [{"operation": {"paths": ["/messages/"]}}]
        allow["spec"]["rules"].append({"to": [{"operation": {"paths": ["/sse"]}}]})
        for what, text in ("ALLOW", json.dumps(allow)), ("deny.yaml", (RULES / "deny.yaml").read_text()):
            apply(near, text)
            expect(
                f"HTTP with SSE: {what} hides the tool",
                lambda: in_session(offered, "http://tools/sse", mode="legacy"),
                ["search"],
                0,
            )
            if what == "ALLOW":
                near.cli("delete", "ap", "tools")


def rules(through):
    for name in SERVERS:
        if name == "Python with SSE":
            check_old_transport(through)
        else:
            check_rules(name, through)


# ---- logging in ----


class Issuer(http.server.ThreadingHTTPServer):
    """Grants codes without asking. At each client's first login, its user declines all scopes."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), IssuerHandler)  # the TypeScript SDK wants HTTPS for any other address
        self.url, self.key, self.logins = "http://%s:%d" % self.server_address, Key("k"), []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class IssuerHandler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def reply(self, status, document, **headers):
        self.send_response(status)
        for name, value in {"Content-Type": "application/json", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def do_GET(self):
        url, (path, _, query) = self.server.url, self.path.partition("?")
        if path == "/authorize":
            asked = dict(urllib.parse.parse_qsl(query))
            self.server.logins.append(asked)
            answer = urllib.parse.urlencode({"code": "c", **{k: v for k, v in asked.items() if k == "state"}})
            return self.reply(302, {}, Location=f"{asked['redirect_uri']}?{answer}")
        return self.reply(
            200 if path == "/.well-known/oauth-authorization-server" else 404,
            {
                "issuer": url,
                "authorization_endpoint": f"{url}/authorize",
                "token_endpoint": f"{url}/token",
                "registration_endpoint": f"{url}/register",
                "response_types_supported": ["code"],
                "code_challenge_methods_supported": ["S256"],
            },
        )

    def do_POST(self):
        body, issuer = self.rfile.read(int(self.headers["Content-Length"])), self.server
        if self.path == "/register":
            return self.reply(201, {**json.loads(body), "client_id": "client"})
        scope = issuer.logins[-1].get("scope", "") if len(issuer.logins) > 1 else "none"
        token = issuer.key.token(issuer.url, aud=issuer.logins[-1]["resource"], scope=scope)
        return self.reply(200, {"access_token": token, "token_type": "Bearer", "expires_in": 3600, "scope": scope})


def python_client(url, **settings):
    async def browse(to):
        threading.Thread(target=lambda: httpx2.get(to, follow_redirects=True, trust_env=False), daemon=True).start()

    async def steps(client):
        return [
            await offered(client),
            [(await client.call_tool(tool)).content[0].text for tool in ("search", "delete_all")],
        ]

    return in_session(
        steps, url, auth=BrowserAuth("test", open_url=browse, server_settings={url: ServerSettings(**settings)})
    )


def typescript_client(major, url):
    p = subprocess.run(
        ["node", node_folder() / "client.js", url, major, "search", "delete_all"],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
    )
    return json.loads(p.stdout) if p.returncode == 0 else p.stderr


def login(through):
    """No server knows of the issuer. Node.js ignores http_proxy, so its clients call a forwarded port."""
    with Issuer() as issuer:
        for name in "Python", "TypeScript 2", "Go":
            with served(name) as (mesh, near, deletions):
                forwarded = f"http://{near.host}:{FORWARDED}/mcp"
                # For a server that is not on loopback, the Python SDK accepts an issuer on loopback only if it is configured.
                by_name = functools.partial(python_client, allow_insecure_http=True, issuer=issuer.url)
                for what, client, url in (
                    ("Python", python_client, forwarded),
                    ("Python with http_proxy", by_name, "http://tools/mcp"),
                    *(
                        (f"TypeScript {major}", functools.partial(typescript_client, major), forwarded)
                        for major in "12"
                    ),
                ):
                    recipe = (
                        (ROOT / "examples" / "jwt" / "mcp.yaml")
                        .read_text()
                        .replace("http://tools/mcp", url)
                        .replace("https://login.example.org", f"{issuer.url}\n    jwks: '{key_set(issuer.key)}'")
                    )
                    # There are no calls to preview before the first client, and the last recipe changes nothing.
                    unknown = (
                        "cannot tell whether this change denies N calls (MCP tools: delete_all, search): "
                        "the history has no tokens"
                    )
                    wanted = [unknown] if what in ("Python with http_proxy", "TypeScript 1") else []
                    expect("the preview of mcp.yaml", lambda: apply(near, recipe), wanted, 0)
                    issuer.logins.clear()
                    with through(near) if url != forwarded else contextlib.nullcontext():
                        expect(
                            f"{what} logs in at a server in {name}, and again for a scope",
                            lambda: (client(url), len(issuer.logins)),
                            ([["search"], ["found", str(deletions() + 1)]], 2),
                            0,
                        )
        issuer.shutdown()


if __name__ == "__main__":
    serve(*sys.argv[1:])
