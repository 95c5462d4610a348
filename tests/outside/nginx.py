#!/usr/bin/python3
"""examples/ingress/nginx.conf with a real nginx, in front of the canary example on another node."""

import collections
import contextlib
import http.client
import json
import subprocess
import sys

import counterparts
from lib import gossamer
from lib.addresses import new_address
from lib.wait import BIN, DEADLINE_S, ROOT, wait_for


def spawn(stack, *command):
    stack.callback(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).terminate)


def start(stack, nginx, host):
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    services = {"tools": {"v1": f"{host}:9001", "v2": f"{host}:9002"}, "private": {"secret": f"{host}:9003"}}
    for versions in services.values():
        for version, address in versions.items():
            spawn(stack, BIN, "demo", "serve", "--version", version, "--listen", address)
    mesh.node(
        services=[
            {
                "name": name,
                "port": 80,
                "instances": [{"address": a, "labels": {"version": v}} for v, a in versions.items()],
            }
            for name, versions in services.items()
        ]
    )
    front = mesh.node()
    for name, versions in services.items():
        mesh.wait_endpoints(name, dict.fromkeys(versions.values(), "healthy"))
    front.cli("apply", "-f", str(ROOT / "examples/canary/canary.yaml"))
    site = (ROOT / "examples/ingress/nginx.conf").read_text().replace("127.0.0.1:4140", "%s:%d" % front.outbound)
    folders = "".join(f"{kind}_temp_path tmp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (mesh.folder / "nginx.conf").write_text(
        "daemon off; pid nginx.pid; events {} http { access_log off; %s\n%s }"
        % (folders, site.replace("listen ", f"listen {host}:"))
    )
    spawn(stack, nginx, "-p", mesh.folder, "-c", "nginx.conf", "-e", "stderr")
    wait_for("nginx", (mesh.folder / "nginx.pid").exists)


def main():
    try:
        nginx, host = counterparts.debian("nginx") / "usr/sbin/nginx", new_address()
    except counterparts.Missing as why:
        print(f"skipped: {why}")
        return 77
    client = http.client.HTTPConnection(host, 8080, timeout=DEADLINE_S)

    def version(target="/", **headers):
        client.request("GET", target, headers=headers)
        return json.load(client.getresponse())["version"]

    with contextlib.ExitStack() as stack:
        start(stack, nginx, host)
        counts = collections.Counter(version() for _ in range(200))
        assert counts.keys() == {"v1", "v2"} and 10 <= counts["v2"] <= 30, counts
        print(f"ok     requests follow the split: {dict(counts)}")
        assert "secret" not in (
            version(Host="private"),
            version("http://private/"),
            version(**{"gossamer-service": "private.default:80"}),
        )
        print("ok     a client cannot choose another service")


sys.exit(main())
