#!/usr/bin/env python3
"""Transfers over a link with delay: directly, and through two nodes.

The link delays IP packets, so TCP sees the round trip. It needs /dev/net/tun."""

import fcntl
import os
import struct
import time

import harness
from harness import result, traffic

NEAR, FAR = "10.77.0.1", "10.77.0.2"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def open_tun(name):
    fd = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return fd


def start_link(args):
    """Returns the network at the far end."""

    def setup(device, own, peer):
        return [
            f"addr add {own} dev {device}",
            f"link set {device} mtu 9000 txqlen 9000 up",
            f"route add {peer} dev {device}" + (f" congctl {args.congestion}" if args.congestion else ""),
        ]

    far, near_end, far_end = harness.Network(), open_tun("near"), open_tun("far")
    harness.sh("ip -batch -", "\n".join([f"link set far netns {far.pid}", *setup("near", NEAR, FAR)]))
    far.ip(*setup("far", FAR, NEAR))
    traffic(kind="link", stdin=near_end, stdout=far_end, pause=f"{args.rtt / 2}ms", mbit=args.mbit)
    return far


def measure(name, address, megabytes):
    """Returns the Mbit/s of the fastest download, or 0 if one failed."""
    small = dict(addr=address, host="other", clients=4, count=1000, pause="20ms")
    alone = result(traffic(limit="1s", **small))
    for what, body in ("small", 0), ("200 kB up", 200000), ("2 MB up", 2000000):
        time.sleep(2)
        r = result(traffic(addr=address, count=6, limit="5s", body=body))
        print(f"{name}, {what}: first {r['first']} ms, best {r['min']} ms, failed {r['failed']}")
    client = traffic(addr=address, path=f"/?bytes={megabytes}000000", count=100, limit="7s")
    time.sleep(2)
    beside, download = result(traffic(limit="4s", **small)), result(client)
    rate = 0 if download["failed"] else megabytes * 8000 / download["min"]
    print(
        f"{name}: {rate:.1f} Mbit/s; small requests p50 {alone['p50']} ms alone, {beside['p50']} ms beside "
        f"the download (p99 {beside['p99']}), failed {beside['failed'] + download['failed']}"
    )
    return rate


def main():
    args = harness.start(
        __doc__,
        rtt=(80, "round trip in ms"),
        mbit=(1000, "rate of the link"),
        mb=(60, "size of the download"),
        waiting=(0, "POSTs that wait for a response meanwhile"),
        body=(40000, "bytes of each waiting POST"),
        congestion=("", "TCP's algorithm, such as cubic"),
        haproxy=("", "use two HAProxies with this protocol: http/1.1 or h2"),
        workers=(2, "threads of each proxy"),
    )
    far = start_link(args)
    traffic(far.prefix, kind="serve", addr=f"{FAR}:9000")
    proxy, _ = harness.pair(args.haproxy, NEAR, FAR, ((), far.prefix), args.workers)
    direct = measure("direct", f"{FAR}:9000", args.mb)
    if args.waiting:
        traffic(addr=proxy.address, clients=args.waiting, path="/?wait=110000", body=args.body, ramp="10s")
        time.sleep(12)
    print(f"share of the direct rate: {measure('pair', proxy.address, args.mb) / direct:.3f}")


if __name__ == "__main__":
    main()
