"""An MCP server with a harmless tool and a dangerous one."""

from mcp.server.mcpserver import MCPServer
from mcp.server.transport_security import TransportSecuritySettings

server = MCPServer("tools", log_level="WARNING")


@server.tool()
def search() -> str:
    return "found"


@server.tool()
def delete_all() -> str:
    return "deleted"


server.run(
    "streamable-http",
    host="127.0.0.1",
    port=9001,
    transport_security=TransportSecuritySettings(allowed_hosts=["tools"]),
)
