"""client.py URL: opens four sessions, and prints which instances each one has reached."""
import asyncio
import sys

from mcp import ClientSession
from mcp.client.sse import sse_client
from mcp.client.streamable_http import streamable_http_client


async def session(url):
    connect = sse_client if url.endswith("/sse") else streamable_http_client
    async with connect(url) as streams, ClientSession(*streams[:2]) as s:
        await s.initialize()
        print(*{(await s.call_tool("instance")).content[0].text for _ in range(10)})


for _ in range(4):
    asyncio.run(session(sys.argv[1]))
