#!/usr/bin/env python3
"""Sends a burst of large requests through a node that has a cgroup's memory limit. Needs root.

The prompts have a budget, so the node reads each one whole. The uploads only pass, to a server that reads late.
Each kind is also sent while the node is paused: before it has accepted the connections, and during the burst.
It fails if a request fails, or if the node's memory, with the buffers of its sockets, reaches the limit."""

import asyncio
import atexit
import collections
import os
import pathlib
import re
import signal
import sys
import threading
import time

import harness

REPLY = b'{"model":"m","usage":{"prompt_tokens":1,"completion_tokens":1}}'
PAUSE_S = 3
PIECE = b"word " * 10_000


class Cgroup:
    """A new memory cgroup below this process's own. Version 1 counts sockets apart, so they are added here."""

    def __init__(self, mib: int):
        own = pathlib.Path("/proc/self/cgroup").read_text()
        old = re.search(r"^\d+:memory:(.*)$", own, re.M)
        self.path = pathlib.Path(f"/sys/fs/cgroup/memory{old[1]}" if old else "/sys/fs/cgroup") / harness.folder.name
        self.path.mkdir()
        atexit.register(self.remove)
        limits = ["limit_in_bytes", "kmem.tcp.limit_in_bytes"] if old else ["max"]
        for name, factor in zip(limits, (1, 16)):
            (self.path / f"memory.{name}").write_text(str(mib * factor << 20))
        self.uses = ["usage_in_bytes", "kmem.tcp.usage_in_bytes"] if old else ["current"]
        self.prefix = ["sh", "-c", f'echo 0 >{self.path}/cgroup.procs && exec "$@"', "sh"]
        self.peak_mib = 0
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self) -> None:
        while self.uses:
            used = sum(int((self.path / f"memory.{name}").read_text()) for name in self.uses)
            self.peak_mib = max(self.peak_mib, used >> 20)
            time.sleep(0.02)

    def remove(self) -> None:
        self.uses = []
        harness.until("an empty cgroup", lambda: not (self.path / "cgroup.procs").read_text())
        self.path.rmdir()


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while head := await reader.readuntil(b"\r\n\r\n"):
            left = int(re.search(rb"content-length: (\d+)", head, re.I)[1])
            await asyncio.sleep(1 if b"/upload" in head else 0)
            while left and (part := await reader.read(left)):
                left -= len(part)
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n")
            writer.write(b"content-length: %d\r\n\r\n%s" % (len(REPLY), REPLY))
    except (asyncio.IncompleteReadError, ConnectionError):
        writer.close()


async def call(host: str, path: str, size: int) -> str:
    """Returns the status, or the name of the error."""
    start, end, pieces = b'{"model":"m","messages":[{"role":"user","content":"', b'"}]}', size // len(PIECE)
    head = f"POST {path} HTTP/1.1\r\nhost: {host}\r\ncontent-type: application/json\r\n"
    head += f"content-length: {len(start) + pieces * len(PIECE) + len(end)}\r\n\r\n"
    try:
        reader, writer = await asyncio.open_connection("127.0.1.1", 4140)
        for part in head.encode() + start, *[PIECE] * pieces, end:
            writer.write(part)
            await writer.drain()
        status = (await reader.readline())[9:12].decode()
        writer.close()
        return status
    except OSError as error:
        return type(error).__name__


async def pause(node: harness.Node, after_s: float) -> None:
    await asyncio.sleep(after_s)
    os.kill(node.pid, signal.SIGSTOP)
    await asyncio.sleep(PAUSE_S)
    os.kill(node.pid, signal.SIGCONT)


async def run(node: harness.Node, cgroup: Cgroup, args) -> bool:
    await asyncio.start_server(serve, "127.0.0.1", 9000, backlog=4096)
    is_good = True
    for host, path in ("llm", "/v1/chat/completions"), ("app", "/upload"):
        for name, after_s in ("", None), (", paused before", 0), (", paused meanwhile", 1):
            cgroup.peak_mib, began = 0, time.time()
            pauses = [] if after_s is None else [asyncio.create_task(pause(node, after_s))]
            results = await asyncio.gather(*(call(host, path, args.bytes) for _ in range(args.requests)))
            await asyncio.gather(*pauses)
            counts = dict(collections.Counter(results))
            print(f"{path + name:40}{counts}, {time.time() - began:.0f} s, at most {cgroup.peak_mib} MiB")
            is_good &= set(results) == {"200"} and cgroup.peak_mib < args.limit and node.running()
    return is_good


def main() -> None:
    args = harness.start(
        __doc__,
        requests=(2000, "requests at once"),
        bytes=(1_000_000, "the size of each"),
        limit=(512, "the cgroup's limit in MiB"),
    )
    # The clients' own buffers would otherwise take gigabytes, and make the kernel shrink all others.
    harness.sysctl("net.ipv4.tcp_notsent_lowat", "65536")
    cgroup = Cgroup(args.limit)
    node = harness.Node(
        "127.0.1.1",
        prefix=cgroup.prefix,
        proxy={"buffer_mb": args.limit // 2},
        services=[harness.service(name, "127.0.0.1:9000", health={"enabled": False}) for name in ("llm", "app")],
    ).run()
    harness.until("the node", lambda: node.request("GET", "/ready")[0] == 200, 60, 0.3)
    limit = {"name": "all", "tokens": 10**12, "reset": "daily"}
    budget = harness.manifest("RateLimit", "llm", host="llm", scope="mesh", limits=[limit])
    node.apply([{**budget, "apiVersion": "gossamer.dev/v1"}], "--force")
    sys.exit(0 if asyncio.run(run(node, cgroup, args)) else 1)


if __name__ == "__main__":
    main()
