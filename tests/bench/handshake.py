#!/usr/bin/python3
"""CPU of a full mutual TLS 1.3 handshake on the server's side, against HAProxy with two kinds of keys.

Each connection ends after the server's first bytes. GOSSAMER_BIN names the binary.
"""

import argparse
import contextlib
import pathlib
import socket
import statistics
import subprocess
import sys

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "net"))

from lib.gossamer import Mesh  # noqa: E402
from lib.issuer import Issuer, secure  # noqa: E402
from lib.wait import wait_for  # noqa: E402

ROUNDS, HANDSHAKES, NAME = 9, 100, "spiffe://cluster.local/node/bench"
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"


def cpu_us(pid):
    return sum(int(f.read_text().split()[0]) for f in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1000


def measure(pid, address, files):
    before = cpu_us(pid)
    for _ in range(HANDSHAKES):
        with secure(socket.create_connection(address, 5), files) as s:
            s.sendall(PREFACE)
            assert s.recv(100)
    return (cpu_us(pid) - before) / HANDSHAKES


def listens(address):
    with socket.socket() as s:
        return s.connect_ex(address) == 0


def haproxy(stack, folder, address, files):
    (folder / "certificate.key").symlink_to(files["key"])
    (folder / "conf").write_text(
        "global\n nbthread 1\nfrontend in\n mode http\n timeout client 5s\n bind %s:%d" % address
        + f" ssl crt {files['certificate']} ca-file {files['bundle']} verify required alpn h2\n"
    )
    p = stack.enter_context(subprocess.Popen(["haproxy", "-q", "-f", folder / "conf"]))
    stack.callback(p.kill)
    wait_for("HAProxy", lambda: listens(address))
    return p.pid, address, files


argparse.ArgumentParser(description=__doc__).parse_args()
with contextlib.closing(Mesh()) as mesh, contextlib.ExitStack() as stack:
    node, ed, ec = mesh.node(proxy={"workers": 1}), mesh.folder / "ed", mesh.folder / "ec"
    ours = Issuer.of_mesh(mesh.key, node.cli("node", "identity", "bundle")[0]).write(
        ed, NAME, key=Ed25519PrivateKey.generate()
    )
    servers = {
        "gossamer": (node.process.pid, node.inbound, ours),
        "HAProxy, Ed25519": haproxy(stack, ed, (node.host, 5443), ours),
        "HAProxy, P-256": haproxy(stack, ec, (node.host, 5444), Issuer().write(ec, NAME)),
    }
    rounds = [{name: measure(*server) for name, server in servers.items()} for _ in range(ROUNDS)]
    for name in servers:
        print(
            f"{name}: {statistics.median(r[name] for r in rounds):.0f} us; gossamer takes "
            f"{statistics.median(r['gossamer'] / r[name] for r in rounds):.2f} of that"
        )
