#!/usr/bin/env python3
"""How fast the dashboard shows a failure and a large mesh, in headless Chromium against real nodes.
It exits with 1 if a figure is above 3 s."""

import argparse
import contextlib
import itertools
import pathlib
import random
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "outside"))

from chromium import Browser  # noqa: E402
from lib import http1  # noqa: E402
from lib.addresses import new_address  # noqa: E402
from lib.dashboard import Dashboard  # noqa: E402
from lib.gossamer import Mesh  # noqa: E402
from lib.wait import wait_for  # noqa: E402

LIMIT_S = 3
NODES = 4
TIERS = [
    "gateway",
    "planner router intake",
    "billing catalog ranker writer review memory",
    "search ledger vectors fetch render mailer audit cache files queue",
]
NAMES = [tier.split() for tier in TIERS]
PER_NAMESPACE = sum(map(len, NAMES))


class LargeMesh:
    """Namespaces of 20 services. Each service is called from the tier above, some also from another namespace.
    With `flat`, they are all in one namespace, so the graph is laid out in one piece."""

    def __init__(self, mesh, count, flat):
        rng, app = random.Random(1), mesh.app("app")
        app._judge = lambda request: app.requests.clear()
        spaces = [f"team-{i + 1}" for i in range(count // PER_NAMESPACE)]
        self.calls = [
            ((ns, rng.choice(above)), (ns, name))
            for ns in spaces
            for above, tier in zip(NAMES, NAMES[1:])
            for name in tier
        ]
        self.calls += [((ns, rng.choice(NAMES[1])), (ns, rng.choice(NAMES[2]))) for ns in spaces * 3]
        self.calls += [
            ((rng.choice(spaces[:i]), rng.choice(NAMES[2])), (spaces[i], "gateway")) for i in range(1, len(spaces))
        ]
        everyone = list(itertools.product(spaces, itertools.chain(*NAMES)))
        if flat:
            moved = {(ns, name): ("default", f"{name}-{ns[5:]}") for ns, name in everyone}
            everyone, self.calls = moved.values(), [(moved[a], moved[b]) for a, b in self.calls]
        self.proxies = {caller: (new_address(), 5141) for caller, _ in self.calls}
        services = [
            {
                "name": name,
                "namespace": ns,
                "instances": [{"address": app.address, "health": {"interval": "60s"}}],
                **({"outbound": "%s:%d" % self.proxies[ns, name]} if (ns, name) in self.proxies else {}),
            }
            for ns, name in everyone
        ]
        for i in range(NODES):
            mesh.node(services[i::NODES], start=False).start()
        wait_for(
            "all services",
            lambda: all(sum(s["healthy"] for s in n.api("GET", "services")["services"]) == count for n in mesh.nodes),
            0.5,
        )
        self.failing, self.ending = set(), threading.Event()
        for call in self.calls:
            self.send(*call)
        self.load = threading.Thread(target=self.keep_sending)
        self.load.start()

    def send(self, caller, callee):
        with http1.Client(self.proxies[caller]) as client:
            client.ask(host="%s.%s" % callee[::-1], target="/status/500" if callee in self.failing else "/")

    def keep_sending(self):
        for call in itertools.cycle(self.calls):
            if self.ending.wait(0.015):
                return
            self.send(*call)

    def fail(self, index):
        """Makes a service fail, and sends one request to it. Returns its id."""
        caller, callee = self.calls[index]
        self.failing.add(callee)
        self.send(caller, callee)
        return "/".join(callee)

    def close(self):
        self.ending.set()
        self.load.join()


@contextlib.contextmanager
def large_mesh(count, flat=False):
    with contextlib.closing(Mesh()) as mesh, contextlib.closing(LargeMesh(mesh, count, flat)) as large:
        with Dashboard(mesh.nodes[0]) as dashboard, Browser() as page:
            yield large, dashboard.url, page


def seconds_until(page, selector, action):
    """From the action until the element is drawn. The action's result replaces {} in the selector."""
    start = time.monotonic()
    page.wait(selector.format(action()))
    page.next_frame()
    return time.monotonic() - start


def failure_times(large, page, rounds):
    for i in range(rounds):
        time.sleep(random.random())  # any moment between two polls
        yield seconds_until(page, '.box:is(.failing, .degraded)[data-key="{}"]', lambda: large.fail(4 + 3 * i))


def measure(rounds):
    with large_mesh(200) as (large, url, page):
        yield (
            "200 services: the graph appears",
            [seconds_until(page, ".edge", lambda: page.open(url)) for _ in range(rounds)],
        )
        assert len(page.texts(".box.service")) == 200
        yield "200 services: a failure appears", list(failure_times(large, page, rounds))
    with large_mesh(200, flat=True) as (large, url, page):
        yield (
            "200 services in one namespace: the graph appears",
            [seconds_until(page, ".edge", lambda: page.open(url)) for _ in range(rounds)],
        )
    with large_mesh(2000) as (large, url, page):
        yield (
            "2,000 services: the namespaces appear",
            [seconds_until(page, ".tile", lambda: page.open(url)) for _ in range(rounds)],
        )
        yield (
            "2,000 services: the graph of a namespace appears",
            [
                seconds_until(
                    page,
                    f'.box[data-key="team-{i}/queue"]',
                    lambda: page.evaluate(f"location.hash = '#/graph?ns=team-{i}'"),
                )
                for i in range(rounds, 0, -1)
            ],
        )
        yield "2,000 services: a failure appears there", list(failure_times(large, page, rounds))
        assert not page.errors, page.errors


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, choices=range(1, 6))
    worst = 0
    for name, times in measure(parser.parse_args().rounds):
        print(f"{name:50} median {sorted(times)[len(times) // 2]:.1f} s, worst {max(times):.1f} s", flush=True)
        worst = max(worst, *times)
    return int(worst > LIMIT_S)


if __name__ == "__main__":
    sys.exit(main())
