"""client.py URL [TOOL]: opens four sessions, calls a tool ten times in each, and prints the different results of each session."""

import asyncio
import sys

from mcp import ClientSession
from mcp.client.sse import sse_client
from mcp.client.streamable_http import streamable_http_client


async def session(url, tool="instance"):
    connect = sse_client if url.endswith("/sse") else streamable_http_client
    async with connect(url) as streams, ClientSession(*streams[:2]) as s:
        await s.initialize()
        print(*{(await s.call_tool(tool)).content[0].text for _ in range(10)})


for _ in range(4):
    asyncio.run(session(*sys.argv[1:]))
