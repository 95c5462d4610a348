"""tool.py HOST PORT good|crashes [TRANSPORT]: an MCP server."""

import sys

from mcp.server.mcpserver import Context, MCPServer
from mcp.server.transport_security import TransportSecuritySettings

host, port, behavior, transport = [*sys.argv[1:], "streamable-http"][:4]
server = MCPServer("tools", log_level="CRITICAL")
deleted = []


@server.tool()
def double(number: int) -> int:
    if behavior == "crashes":
        raise RuntimeError("a bug")
    return 2 * number


@server.tool()
def echo(text: str) -> str:
    return text


@server.tool()
def delete_all(note: str = "") -> None:
    deleted.append(True)


@server.tool()
def deletions() -> int:
    return len(deleted)


@server.tool()
async def ping_back(ctx: Context) -> str:
    await ctx.session.send_ping()
    return "pong"


@server.prompt()
def secret() -> str:
    return "a prompt"


@server.resource("secret://plans")
def plans() -> str:
    return "a resource"


server.run(transport, host=host, port=int(port), transport_security=TransportSecuritySettings(allowed_hosts=["tools"]))
