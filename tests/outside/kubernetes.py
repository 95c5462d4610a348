#!/usr/bin/python3
"""Tests the DaemonSet on a real Kubernetes cluster, which it starts on this machine.

Without a PART, it runs all parts in all modes. If a cluster is already running in $KUBE_HOME, it uses and keeps that one.
"""

import argparse
import contextlib
import pathlib
import signal
import subprocess
import sys
import time
import traceback

import counterparts
from kube import (
    changes,
    conformance,
    developer,
    holders,
    lab,
    meanings,
    modern,
    operating,
    outages,
    releases,
    scraping,
    sites,
    size,
    stolen,
    tokens,
    traffic,
    viewer,
    week,
)

SKIPPED = 77
BASIC = [traffic.article, traffic.protocols, traffic.strict, traffic.network_policy]
PARTS = {
    part.__name__.replace("_", "-"): part
    for part in [
        traffic.smoke,
        *BASIC,
        traffic.ipv6,
        meanings.capture,
        meanings.services,
        meanings.headless,
        meanings.empty,
        meanings.models,
        meanings.policies,
        meanings.schemas,
        meanings.tenants,
        meanings.egress,
        tokens.tokens,
        operating.commands,
        operating.vm,
        operating.permissions,
        operating.ingress,
        releases.rollouts,
        developer.developer,
        viewer.viewer,
        changes.update_mesh,
        changes.update_pools,
        changes.update_app,
        scraping.prometheus,
        changes.labels,
        changes.api_server,
        changes.mesh_down,
        outages.fail_closed,
        conformance.conformance,
        conformance.backends,
        changes.power,
        week.week,
        operating.uninstall,
        outages.unreached,
        outages.upgrade,
        operating.preflight,
        operating.helm,
        holders.holders,
        stolen.stolen,
        modern.modern_node,
        *sites.PARTS,
        size.descriptors,
        size.memory,
    ]
}  # deleting 2,000 Services takes minutes


def parts_in(mode, parts):
    return [
        part
        for part in parts
        if (part in sites.PARTS) == (mode == "sites") and (part is not modern.modern_node or mode == "ptp")
    ]


def parse_arguments():
    listing = "".join(f"  {name:16}{part.__doc__.splitlines()[0]}\n" for name, part in PARTS.items())
    parser = argparse.ArgumentParser(
        prog="./run outside kubernetes",
        description=__doc__,
        epilog=f"parts:\n{listing}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "parts", nargs="*", metavar="PART", help="`basic` stands for the parts from article to network-policy"
    )
    parser.add_argument(
        "--mode",
        choices=lab.MODES,
        help="ptp: with nftables and 2 nodes; bridge: with iptables and 3 nodes; dual-stack: ptp with IPv4 and IPv6; "
        "sites: two clusters and a VM, for the parts from failover to at-home",
    )
    parser.add_argument("--image", type=pathlib.Path, help="the result of ./run image; by default, the build is packed")
    parser.add_argument(
        "--keep", action="store_true", help="keep the cluster of the first mode, and the pods of the last part"
    )
    parser.add_argument("--no-mesh", action="store_true", help="do not install gossamer, to see the parts fail")
    args = parser.parse_args()
    if unknown := set(args.parts) - {"basic", *PARTS}:
        parser.error(f"no such part: {', '.join(unknown)}")
    args.parts = [part for name in args.parts or PARTS for part in (BASIC if name == "basic" else [PARTS[name]])]
    args.modes = [mode for mode in ([args.mode] if args.mode else lab.MODES) if parts_in(mode, args.parts)]
    if not args.modes:
        parser.error(
            "the parts from failover to at-home need the mode sites, and that mode has no others; "
            "modern-node needs the mode ptp"
        )
    return args


def run_part(part, skipped):
    print(f"---- {part.__name__.replace('_', '-')}", flush=True)
    began = time.monotonic()
    try:
        lab.delete_namespaces()
        part()
    except counterparts.Missing as e:
        skipped.append(f"{part.__name__}: {e}")
    except Exception as e:  # the other parts still run
        line = next(f for f in reversed(traceback.extract_tb(e.__traceback__)) if f.name in (part.__name__, "run_part"))
        lab.report(f"the part ends in line {line.lineno}", False, f"{type(e).__name__}: {e}")
    print(f"       ({time.monotonic() - began:.0f} s)", flush=True)


def run_parts(args, parts, skipped):
    lab.has_mesh = not args.no_mesh
    lab.image = args.image or lab.image
    if not args.image and lab.has_mesh:
        lab.pack()
    if lab.has_mesh:
        lab.install()
    else:
        lab.attempt(lab.HERE / "cluster", "kubectl", "create", "-f", lab.EXAMPLE / "chart/crds.yaml")
    with sites.second_site() if parts[0] in sites.PARTS else contextlib.nullcontext():
        for part in parts:
            failures = lab.results.count(False)
            run_part(part, skipped)
            if lab.results.count(False) > failures and not args.keep:
                print(lab.logs())
    if not args.keep:
        lab.delete_namespaces()


def main():
    args, skipped = parse_arguments(), []
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # removes the cluster
    if status := subprocess.run([lab.HERE / "cluster", "install"]).returncode:
        return status
    try:
        for mode in args.modes[: 1 if args.keep or lab.HOME.exists() else None]:
            with lab.running(mode, args.keep):
                run_parts(args, parts_in(mode, args.parts), skipped)
    except counterparts.Missing as e:
        skipped.append(e)
    print(
        f"{lab.results.count(True)} passed, {lab.results.count(False)} failed",
        *(f"SKIPPED {why}" for why in skipped),
        sep="\n",
    )
    return 1 if False in lab.results else SKIPPED if skipped else 0


if __name__ == "__main__":
    sys.exit(main())
