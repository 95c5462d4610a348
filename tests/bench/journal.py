"""What the call journal costs: `./run bench models --journal`."""

import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import sqlite3
import statistics
import time

import harness
import provider

RATE, CLIENTS = 1000, 4  # calls a second
CALLS_IN_RUN, USERS = 10, 100
MILLION = 1_000_000


def send_paced(node, call, seconds):
    """Each client sends runs of some calls, for one of some users. Returns µs of CPU for a call, and the rate."""

    def client(_):
        connection = http.client.HTTPConnection(node.address, timeout=120)
        for i in range(count):
            if i % CALLS_IN_RUN == 0:
                run = os.urandom(16)
            time.sleep(max(0, began + i * CLIENTS / RATE - time.monotonic()))
            traceparent = f"00-{run.hex()}-{os.urandom(8).hex()}-01"
            call.send(connection, traceparent=traceparent, baggage=f"user.id=user-{run[0] % USERS}")

    count, before, began = seconds * RATE // CLIENTS, node.cpu_ms(), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(client, range(CLIENTS)))
    rate = count * CLIENTS / (time.monotonic() - began)
    time.sleep(0.2)  # for the last commit
    return 1000 * (node.cpu_ms() - before) / count / CLIENTS, rate


def multiply(file):
    """Copies the calls and their runs, under new ids, until there are a million."""
    with contextlib.closing(sqlite3.connect(file, timeout=60)) as db, db:
        while (calls := db.execute("SELECT max(id) FROM calls").fetchone()[0]) < MILLION:
            runs = db.execute("SELECT max(id) FROM runs").fetchone()[0]
            db.execute("CREATE TEMP TABLE c AS SELECT * FROM calls LIMIT ?", (MILLION - calls,))
            db.execute("CREATE TEMP TABLE r AS SELECT * FROM runs WHERE id IN (SELECT run FROM c)")
            db.execute("UPDATE c SET id = id + ?, run = run + ?", (calls, runs))
            db.execute(
                "UPDATE r SET id = id + ?, last_call = last_call + ?, name = lower(hex(randomblob(16)))", (runs, calls)
            )
            db.executescript("INSERT INTO calls SELECT * FROM c; INSERT INTO runs SELECT * FROM r;")
            db.executescript("DROP TABLE c; DROP TABLE r;")
        return db.execute("SELECT name FROM runs ORDER BY id DESC").fetchone()[0]


def time_question(node, path):
    """Returns the node's CPU time, and the longest wait of /live meanwhile, in ms."""
    before, longest = node.cpu_ms(), 0
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        asked = pool.submit(node.request, "GET", path)
        while not concurrent.futures.wait([asked], 0.02).done:
            began = time.monotonic()
            node.request("GET", "/live")
            longest = max(longest, time.monotonic() - began)
    assert asked.result()[0] == 200, asked.result()
    return node.cpu_ms() - before, 1000 * longest


def measure(call, against):
    nodes = [provider.start_node("127.0.1.1")]
    if against:
        nodes.append(provider.start_node("127.0.1.2", program=pathlib.Path(against).resolve()))
    rounds = [[send_paced(node, call, 2) for node in nodes] for _ in range(7)]
    ours, rate = (statistics.median(r[0][i] for r in rounds) for i in (0, 1))
    print(f"{ours:.0f} µs of CPU for a call, at {rate:.0f} calls a second")
    if against:
        print(f"that is {statistics.median(a[0] / b[0] for a, b in rounds):.2f} of the other build")

    file = harness.folder / nodes[0].name / "calls.db"
    run = multiply(file)
    print(f"a million calls take {file.stat().st_size / 2**20:.0f} MiB")
    for name, path in {
        "why RUN": f"run?id={run}",
        "cost --by run": "cost?by=run",
        "cost --by run --user": "cost?by=run&user=user-1",
        "cost --by run --model": "cost?by=run&model=large-1",
    }.items():
        cpu_ms, wait_ms = time_question(nodes[0], "/api/v1/" + path)
        print(f"{name:24}{cpu_ms:5.0f} ms of CPU; /live waited up to {wait_ms:.0f} ms")
