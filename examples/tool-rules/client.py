"""client.py [TOOL...]: calls the tools in one session, or lists them. In the legacy mode, the SDK sends no Mcp-Name header."""

import asyncio
import sys

import mcp


async def main():
    async with mcp.Client("http://tools/mcp", mode="legacy") as client:
        if not sys.argv[1:]:
            print(*(tool.name for tool in (await client.list_tools()).tools))
        for tool in sys.argv[1:]:
            try:
                print((await client.call_tool(tool)).content[0].text)
            except mcp.MCPError as e:
                print(e.code, e.message)


asyncio.run(main())
