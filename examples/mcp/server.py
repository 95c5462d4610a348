"""server.py HOST PORT TRANSPORT: an MCP server whose only tool names its instance."""
import sys

from mcp.server.mcpserver import MCPServer
from mcp.server.transport_security import TransportSecuritySettings

host, port, transport = sys.argv[1:]
server = MCPServer("tools")


@server.tool()
def instance() -> str:
    return port


# The Host header has the name of the service. The SDK responds with 421 to names that are not listed.
names = TransportSecuritySettings(allowed_hosts=["tools", "tools:*", "tools-sse", "tools-sse:*"])
server.run(transport, host=host, port=int(port), transport_security=names)
