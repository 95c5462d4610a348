#!/usr/bin/env python3
"""Many long requests through two nodes, beside the healthy traffic of another service.

Cases:
  sse       model responses with an event every --every seconds
  ws        WebSockets with a message every --every seconds
  prompt    POSTs that wait 10 s for the first byte of the response
  unread    the same, but the application reads the body only after 10 s
  external  like prompt, but from one node to a provider with TLS
  failover  like external, but the first of two providers responds with 500 after 1 s
  slow      downloads of 1.5 MB that are read at 1 Mbit/s
  stall     downloads that are not read; only the healthy traffic counts"""

import sys
import time

import harness
from harness import result, traffic


def start_providers(first_status, workers):
    pem, ca = harness.certificate()
    traffic(kind="serve", addr="127.0.0.1:9001", pem=pem, status=first_status, pause="1s")
    traffic(kind="serve", addr="127.0.0.1:9002", pem=pem)
    urls = ["https://127.0.0.1:9001", "https://127.0.0.1:9002"]
    external = [
        {"name": name, "targets": targets, "ca_file": str(ca)} for name, targets in (("app", urls), ("other", urls[1:]))
    ]
    node = harness.Node("127.0.1.1", workers=workers, external=external).run()
    harness.until("a response from the provider", lambda: harness.responds(node.address))
    return [node]


def client_flags(args):
    chat, messages = "/v1/chat/completions", int((args.ramp + 10) / args.every)
    prompt = dict(path=f"{chat}?wait=10000", body=args.body or 200000)
    return {
        "sse": dict(path=f"{chat}?events={messages}&every={args.every}000", body=args.body or 500),
        "ws": dict(kind="ws", count=messages, pause=f"{args.every}s"),
        "prompt": prompt,
        "external": prompt,
        "failover": prompt,
        "unread": {**prompt, "path": f"{chat}?unread=10000"},
        "slow": dict(path="/?bytes=1500000", mbit=1),
        "stall": dict(kind="stall", path="/?bytes=1000000000", pause=f"{args.ramp + 8}s"),
    }.get(args.case)


def start_healthy_traffic(address, seconds):
    repeat = dict(addr=address, host="other", count=1000, limit=f"{seconds}s")
    return {
        "small": traffic(clients=4, pause="100ms", path="/?bytes=100", **repeat),
        "1 MB down": traffic(pause="300ms", path="/?bytes=1000000", **repeat),
        "200 kB up": traffic(pause="300ms", body=200000, **repeat),
        "streams": traffic(addr=address, host="other", clients=20, path=f"/?events={int(seconds * 2)}&every=500"),
    }


def bytes_in_socket_queues():
    sockets = map(str.split, harness.sh("ss -Htn state established").splitlines())
    return sum(
        int(received) + int(unsent)
        for received, unsent, local, peer in sockets
        if local.endswith((":4140", ":4143")) or peer.endswith((":4143", ":9000"))
    )


def main():
    args = harness.start(
        __doc__,
        case=("sse", "see above"),
        clients=(1000, "concurrent requests"),
        body=(0, "bytes of each POST (default: 500 for sse, otherwise 200000)"),
        ramp=(5.0, "seconds in which the clients start"),
        every=(2, "seconds between events"),
        haproxy=("", "use two HAProxies with this protocol: http/1.1 or h2"),
        workers=(2, "threads of each proxy"),
    )
    flags, has_providers = client_flags(args), args.case in ("external", "failover")
    if not flags or (has_providers and args.haproxy):
        sys.exit(f"cannot run the case '{args.case}' with these proxies; see --help")
    if args.case in ("stall", "slow") and args.clients > 50:
        # A stalled reader holds megabytes in the kernel, and all namespaces share net.ipv4.tcp_mem.
        harness.sysctl("net.ipv4.tcp_wmem", "4096 16384 131072")
        harness.sysctl("net.ipv4.tcp_rmem", "4096 131072 131072")
    if has_providers:
        proxies = start_providers(500 if args.case == "failover" else 200, args.workers)
    else:
        traffic(kind="serve", addr="127.0.1.2:9000")
        proxies = harness.pair(args.haproxy, workers=args.workers)

    idle = [proxy.mib() for proxy in proxies]
    healthy = start_healthy_traffic(proxies[0].address, args.ramp + 8)
    clients = traffic(addr=proxies[0].address, clients=args.clients, ramp=f"{args.ramp}s", **flags)
    time.sleep(args.ramp + 4)
    queued = bytes_in_socket_queues()
    results = {name: result(client) for name, client in {args.case: clients, **healthy}.items()}
    for name, r in results.items():
        print(f"{name}: {r['results']}, p50 {r['p50']} ms, p99 {r['p99']} ms")
    time.sleep(2)
    for proxy, before in zip(proxies, idle):
        each = (proxy.mib("VmHWM") - before) * 1024 / max(1, results[args.case]["results"]["ok"])
        print(
            f"{proxy.name}: {before} MiB, peak {proxy.mib('VmHWM')}, then {proxy.mib()}; "
            f"{each:.1f} KiB per success; CPU {proxy.cpu_ms():.0f} ms",
            "" if args.haproxy else proxy.metrics("shed|^retries|mesh_connects|ejections"),
        )
    print(f"in the socket queues of the proxies: {queued >> 20} MiB")
    print(f"failed requests: {sum(r['failed'] for r in results.values())}")


if __name__ == "__main__":
    main()
