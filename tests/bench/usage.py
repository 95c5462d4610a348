#!/usr/bin/env python3
"""What a budget for each user costs on the network.

Each sender makes four calls a second, for 130 users. One call is 2.5 % of an allowance. The result is what all nodes
together receive for one call, on any port and with the provider's response. It should not grow with the senders."""

import sys
import time

import faultlab
from faultlab import Machine

USERS, ROUNDS, ROUNDS_PER_SECOND = 130, 80, 4


def chat(machine, user):
    status = machine.chat(headers={"baggage": f"user.id=user-{user % USERS}@example.com"}).status
    if status not in (200, 429):
        sys.exit(f"a call has failed: {status}")


def received_kb():
    return sum(machine.received_bytes() for machine in faultlab.machines) / 1000


def main():
    args = faultlab.start(__doc__, senders=(3, "nodes that make calls; one more node makes none"))
    *senders, idle = machines = [Machine() for _ in range(args.senders + 1)]
    faultlab.run(*machines)
    idle.apply_budget({"name": "each-user", "cost": 40, "per": {"baggage": "user.id"}})
    for user in range(USERS):
        for sender in senders:
            chat(sender, user)
    time.sleep(3)
    before, began = received_kb(), time.monotonic()
    for i in range(ROUNDS):
        for k, sender in enumerate(senders):
            chat(sender, i * len(senders) + k)
        time.sleep(max(0, began + (i + 1) / ROUNDS_PER_SECOND - time.monotonic()))
    kb = received_kb() - before
    print(f"{kb / (time.monotonic() - began) / len(machines):.0f} kB/s on each node")
    print(f"{kb / ROUNDS / len(senders):.1f} kB for each call")


if __name__ == "__main__":
    main()
