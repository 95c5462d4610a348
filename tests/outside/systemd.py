#!/usr/bin/python3
"""Reloads, upgrades or restarts every node of a mesh under systemd, in turn and under load.

The machines must be disposable and have python3: this installs gossamer and replaces its configuration. Each sends 300
POSTs a second, a third of them on new connections, and starts a response of 20 s every second. Nothing is retried.

    reload   `systemctl reload`, and again after installing --other. Each service runs on one machine only.
    restart  `systemctl restart`. All machines have the same service.
"""

import argparse
import asyncio
import collections
import json
import pathlib
import random
import shlex
import subprocess
import sys
import time

RATE, STREAM_S, APP, PROXY = 300, 20, ("127.0.0.1", 8080), ("127.0.0.1", 4140)
STREAM = b"0123456789" * STREAM_S

# ---- on each machine ----


async def serve(reader, writer):
    try:
        while True:
            body = STREAM if b"/stream" in await reader.readuntil(b"\r\n\r\n") else b"0123456789"
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n" % len(body))
            for at in range(0, len(body), 10):
                await asyncio.sleep(1 if body is STREAM else 0)
                writer.write(body[at : at + 10])
    except (OSError, EOFError):
        writer.close()


async def post(host, path, pool):
    """Like common clients, it does not reuse a connection that it sees is closed."""
    outcome = "refused"
    while pool and pool[0][0].at_eof():
        pool.pop(0)[1].close()
    try:
        reader, writer = pool.pop(0) if pool else await asyncio.open_connection(*PROXY)
        outcome = "failed"
        writer.write(f"POST {path} HTTP/1.1\r\nhost: {host}\r\ncontent-length: 0\r\n\r\n".encode())
        head = await reader.readuntil(b"\r\n\r\n")
        if not head.startswith(b"HTTP/1.1 200"):
            raise OSError(head)
        outcome = "cut"
        await reader.readexactly(len(STREAM) if path == "/stream" else 10)
    except (OSError, EOFError) as e:
        print(path, outcome, repr(e), file=sys.stderr)
        return outcome
    if pool is None or len(pool) >= 20 or b"connection: close" in head:
        writer.close()
    else:
        pool.append((reader, writer))
    return "streamed" if path == "/stream" else "ok"


async def work(seconds, hosts):
    """Each line of input starts the next step: the load, and the end."""

    async def timed(*args):
        began = time.monotonic()
        outcome = await post(*args)
        return outcome, time.monotonic() - began if outcome == "ok" else 0

    await asyncio.start_server(serve, *APP, backlog=4096)
    await asyncio.to_thread(input)
    began, pool, tasks = time.monotonic(), [], []
    for i in range(seconds * RATE):
        await asyncio.sleep(began + i / RATE - time.monotonic())
        tasks.append(
            asyncio.create_task(
                timed(random.choice(hosts), "/" if i % RATE else "/stream", None if i % 3 == 1 else pool)
            )
        )
    outcomes, times = zip(*await asyncio.gather(*tasks))
    print(
        json.dumps({"offered": len(tasks), **collections.Counter(outcomes), "slowest_s": round(max(times), 3)}),
        flush=True,
    )
    await asyncio.to_thread(input)


# ---- here ----


def measure(o):
    def shell(host):
        return shlex.split(o.shell.format(host))

    def run(host, command, data=b""):
        subprocess.run([*shell(host), command], input=data, check=True, stdout=subprocess.DEVNULL)

    def install(host, binary):
        run(
            host,
            "cd; cat >gossamer && chmod +x gossamer && ./gossamer install --key key",
            pathlib.Path(binary).read_bytes(),
        )

    def advance():
        for w in workers:
            w.stdin.write(b"\n")

    key = subprocess.check_output([o.binary, "keys", "generate"])
    names = {h: f"web{i if o.action == 'reload' else ''}" for i, h in enumerate(o.hosts)}
    steps = [(h, None) for h in o.hosts] + [(h, o.other) for h in o.hosts if o.other]
    step_s, workers = 8 if o.action == "reload" else 2 * STREAM_S, []
    for h in o.hosts:
        run(h, "systemctl stop gossamer; rm -rf /var/lib/gossamer /etc/gossamer; cd; umask 077; cat >key", key)
        install(h, o.binary)
        config = {
            "gossip": {"join": o.join.split(",")},
            "services": [{"name": names[h], "instances": [{"address": "%s:%d" % APP}]}],
        }
        run(h, "cat >/etc/gossamer/gossamer.yaml && systemctl enable --now gossamer", json.dumps(config).encode())
        run(h, "cat >/root/load.py", pathlib.Path(__file__).read_bytes())
        command = f"ulimit -n 20000; python3 /root/load.py work {step_s * len(steps) + 5} {' '.join(names.values())}"
        workers.append(subprocess.Popen([*shell(h), command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
    for h in o.hosts:
        run(h, "gossamer check --wait 30s")
    advance()
    began = time.monotonic()
    for i, (h, binary) in enumerate(steps):
        time.sleep(max(0, began + 5 + i * step_s - time.monotonic()))
        if binary:
            install(h, binary)
        before = time.monotonic()
        run(h, f"systemctl {o.action} gossamer")
        print(f"{h}: {o.action} took {time.monotonic() - before:.2f} s", flush=True)
    results = [json.loads(w.stdout.readline()) for w in workers]
    advance()
    for h, w, result in zip(o.hosts, workers, results):
        print(h, result)
        w.wait()
    return all(r.get("ok", 0) + r.get("streamed", 0) == r["offered"] for r in results)


def main():
    if sys.argv[1:2] == ["work"]:
        return asyncio.run(work(int(sys.argv[2]), sys.argv[3:]))
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    p.add_argument("action", choices=["reload", "restart"])
    p.add_argument("hosts", nargs="+")
    p.add_argument("--shell", required=True, help="runs a command as root on a machine: 'ssh root@{}'")
    p.add_argument("--join", required=True, help="their addresses, with commas")
    p.add_argument("--binary", default="build-dist/gossamer")
    p.add_argument("--other", help="another build")
    return 0 if measure(p.parse_args()) else 1


sys.exit(main())
