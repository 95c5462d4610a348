"""server.py HOST PORT TRANSPORT: an MCP server with a tool that names its instance, and one that always fails."""

import sys

from mcp.server.mcpserver import MCPServer
from mcp.server.mcpserver.exceptions import ToolError
from mcp.server.transport_security import TransportSecuritySettings

host, port, transport = sys.argv[1:]
server = MCPServer("tools", log_level="WARNING")


@server.tool()
def instance() -> str:
    return port


@server.tool()
def broken() -> str:
    raise ToolError("the database is down")


# The Host header has the name of the service. The SDK responds with 421 to names that are not listed.
names = TransportSecuritySettings(allowed_hosts=["tools", "tools:*", "tools-sse", "tools-sse:*"])
server.run(transport, host=host, port=int(port), transport_security=names)
