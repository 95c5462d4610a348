"""agents_tool.py HOST PORT good|crashes: an MCP server with two tools."""
import sys

from mcp.server.mcpserver import MCPServer
from mcp.server.transport_security import TransportSecuritySettings

host, port, behavior = sys.argv[1:]
server = MCPServer("tools", log_level="CRITICAL")


@server.tool()
def double(number: int) -> int:
    if behavior == "crashes":
        raise RuntimeError("a bug")
    return 2 * number


@server.tool()
def echo(text: str) -> str:
    return text


server.run("streamable-http", host=host, port=int(port), transport_security=TransportSecuritySettings(allowed_hosts=["tools"]))
