"""tools.py PORT: the shop's orders, as an MCP server. The orders have the numbers 1 to 99."""

import os
import sys
from typing import Annotated

from mcp.server.mcpserver import Elicit, MCPServer, Resolve
from mcp.server.mcpserver.exceptions import ToolError
from mcp.server.transport_security import TransportSecuritySettings
from pydantic import BaseModel

server = MCPServer("tools", log_level="WARNING")


class Confirmation(BaseModel):
    confirmed: bool


def look_up(order):
    if not 1 <= order <= 99:
        raise ToolError(f"there is no order {order}")
    return {"price": f"${order * 3}.50", "city": ("Lisbon", "Oslo", "Prague")[order % 3]}


def confirm(order: int):
    return Elicit(f"Refund {look_up(order)['price']} for order {order}? (yes or no)", Confirmation)


@server.tool()
def invoice(order: int) -> str:
    """Returns what an order has cost."""
    return f"Order {order} cost {look_up(order)['price']}."


@server.tool()
def parcel(order: int) -> str:
    """Returns where the parcel of an order is."""
    return f"The parcel of order {order} is in {look_up(order)['city']}."


@server.tool()
def refund(order: int, customer: Annotated[Confirmation, Resolve(confirm)]) -> str:
    """Refunds an order, after the customer has confirmed that."""
    return f"Order {order} is refunded." if customer.confirmed else f"Order {order} stays as it is."


# The Host header has the name of the service. The SDK responds with 421 to names that are not listed.
server.run(
    "streamable-http",
    host=os.environ.get("LISTEN", "127.0.0.1"),
    port=int(sys.argv[1]),
    transport_security=TransportSecuritySettings(allowed_hosts=["tools"]),
)
