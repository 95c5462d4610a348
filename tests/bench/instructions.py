#!/usr/bin/env python3
"""Instructions in user space and system calls for one request, compared with HAProxy, under callgrind.

Each proxy has one worker. What it executes in the same time without requests is subtracted.
With --jwt, it compares a request with a cached token to the same request without a RequestAuthentication."""

import sys
import time

import harness
from harness import result, traffic


def start_proxies(name, near, far, pair):
    traffic(kind="serve", addr=f"{far}:9000")
    prefix = harness.callgrind()
    if pair:
        return harness.pair("h2" if name == "HAProxy" else "", near, far, (prefix, prefix), workers=1)
    if name == "HAProxy":
        proxy = harness.HAProxy(f"{near}:4140", f"{far}:9000", prefix, workers=1)
    else:
        proxy = harness.Node(near, prefix=prefix, workers=1, services=[harness.service("app", f"{far}:9000")])
    proxy.run()
    harness.until(f"a response from {name}", lambda: harness.responds(proxy.address), 180, 1)
    return [proxy]


def send(address, requests, args):
    r = result(
        traffic(
            addr=address,
            header=args.header,
            path=args.path,
            body=args.body,
            clients=args.clients,
            count=max(1, requests // args.clients),
        )
    )
    if r["failed"]:
        sys.exit(f"requests failed: {r['results']}")
    return r["results"]["ok"]


def measure(name, proxies, args):
    """Returns the instructions per request of all the proxies together."""
    send(proxies[0].address, args.requests // 4, args)
    for proxy in proxies:
        proxy.profile()
    begin = time.monotonic()
    count = send(proxies[0].address, args.requests, args)
    seconds = time.monotonic() - begin
    busy = [proxy.profile() for proxy in proxies]
    time.sleep(seconds)
    idle = [proxy.profile() for proxy in proxies]
    instructions = [(b.instructions - i.instructions) / count for b, i in zip(busy, idle)]
    calls = sum(b.system_calls - i.system_calls for b, i in zip(busy, idle)) / count
    print(
        f"{name}: {' + '.join(f'{n:.0f}' for n in instructions)} instructions, {calls:.2f} system calls and clock reads"
    )
    for proxy, profile in zip(proxies, busy):
        proxy.kill()
        if name != "HAProxy":
            profile.print_top(args.top, count)
    return sum(instructions)


def compare_tokens(args):
    """An RS256 token of a usual size. The policy also checks its user and a list, and passes the user on."""
    sys.path.append(str(harness.HERE.parent / "net"))
    from lib.tokens import Key, key_set

    key, issuer = Key("2f1b0c6e9d8a4b7c", "RS256"), "https://login.example.org/realms/shop"
    args.header = "Authorization: Bearer " + key.token(
        issuer,
        sub="0b5f3c1e-7a52-4a3e-9d0c-5c7e2f6a8b41",
        aud=["account", "app"],
        azp="web",
        iat=1,
        email="ann@example.org",
        scope="openid email profile",
        groups=["staff", "admin"],
        sid="6a1d7c0e-3b9f-4e58-8c27-d4f0b2a95e13",
    )
    rule = {"issuer": issuer, "audiences": ["app"], "jwks": key_set(key)}
    allow = {
        "from": [{"source": {"requestPrincipals": [f"{issuer}/*"]}}],
        "when": [{"key": "request.auth.claims[groups]", "values": ["admin"]}],
    }
    cases = {
        "no RequestAuthentication": {},
        "a cached token": {"RequestAuthentication": {"jwtRules": [rule]}},
        "with a policy and a header": {
            "RequestAuthentication": {
                "jwtRules": [{**rule, "outputClaimToHeaders": [{"header": "x-user", "claim": "sub"}]}]
            },
            "AuthorizationPolicy": {"rules": [allow]},
        },
    }
    counts = []
    for i, (name, specs) in enumerate(cases.items(), 1):
        proxies = start_proxies(name, f"127.0.{i}.1", f"127.0.{i}.2", args.pair)
        proxies[-1].apply(
            [
                {**harness.manifest(kind, "login", **spec), "apiVersion": "security.istio.io/v1"}
                for kind, spec in specs.items()
            ]
        )
        counts.append(measure(name, proxies, args))
    print(f"as a share of the first: {counts[1] / counts[0]:.3f} and {counts[2] / counts[0]:.3f}")


def main():
    args = harness.start(
        __doc__,
        requests=(2000, "measured requests"),
        clients=(1, "connections"),
        path=("/?bytes=100", "sets the size of the response"),
        body=(0, "bytes of a POST"),
        pair=(False, "measure two proxies with mutual TLS"),
        header=("", "of each request"),
        jwt=(False, "measure end users' tokens instead of HAProxy"),
        top=(0, "list this many of gossamer's most expensive functions"),
    )
    if args.jwt:
        return compare_tokens(args)
    ours, theirs = (
        measure(name, start_proxies(name, f"127.0.{i}.1", f"127.0.{i}.2", args.pair), args)
        for i, name in enumerate(("gossamer", "HAProxy"), 1)
    )
    print(f"gossamer's instructions as a share of HAProxy's: {ours / theirs:.3f}")


if __name__ == "__main__":
    main()
