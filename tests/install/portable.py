#!/usr/bin/env python3
"""portable.py BINARY [GLIBC-FOLDER] - the binary needs only glibc, finds each distribution's CA bundle,
and ignores the host's OpenSSL configuration. Needs root."""

import http.client
import http.server
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import threading

BUNDLES = {
    "etc/ssl/certs/ca-certificates.crt": True,
    "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem": True,
    "etc/pki/tls/certs/ca-bundle.crt": True,
    "etc/ssl/ca-bundle.pem": True,
    "etc/elsewhere.pem": False,
}
# An OpenSSL that reads this has no algorithms.
OPENSSL_CNF = "openssl_conf = a\n[a]\nproviders = b\n[b]\nnull = c\n[c]\nactivate = 1\n"
CONFIG = """node: a
gossip: { bind: "127.0.0.1:0" }
proxy: { outbound: "127.0.0.1:0", inbound: "127.0.0.1:0" }
admin: { listen: "127.0.0.1:0" }
external: [{ name: api, port: 80, targets: ["https://127.0.0.1:%d"] }]
"""


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(204)
        self.end_headers()


def put(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    path.chmod(0o755)


def serve(root):
    subprocess.run(
        "openssl req -x509 -newkey ed25519 -noenc -subj /CN=api -keyout key -out certificate "
        "-addext subjectAltName=IP:127.0.0.1".split(),
        cwd=root,
        check=True,
        capture_output=True,
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(root / "certificate", root / "key")
    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def call(root):
    node = subprocess.Popen(
        [shutil.which("chroot"), root, "/gossamer", "run"],
        stderr=subprocess.PIPE,
        text=True,
        env={"LD_LIBRARY_PATH": "/glibc"},
    )
    try:
        log = ""
        while "node.ready" not in log:
            line = node.stderr.readline()
            assert line, log
            log += line
        connection = http.client.HTTPConnection(re.search(r"outbound=(\S+)", log)[1], timeout=30)
        connection.request("GET", "http://api/")
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        node.kill()
        node.wait()


def main(root, binary, glibc=None):
    put(root / "gossamer", pathlib.Path(binary).read_bytes())
    libraries = subprocess.check_output(["ldd", binary], text=True)
    for folder, name in re.findall(r"/(\S+)/(ld-linux\S+|lib[cm]\.so\.6)", libraries):
        put(
            root / (folder if name.startswith("ld-") else "glibc") / name,
            pathlib.Path(glibc or "/" + folder, name).read_bytes(),
        )
    put(root / "usr/lib/ssl/openssl.cnf", OPENSSL_CNF.encode())
    put(root / "etc/gossamer/gossamer.yaml", (CONFIG % serve(root)).encode())
    for bundle, trusted in BUNDLES.items():
        put(root / bundle, (root / "certificate").read_bytes())
        status, body = call(root)
        print(bundle, status, body)
        assert status == 204 if trusted else b"certificate" in body
        os.remove(root / bundle)


with tempfile.TemporaryDirectory() as temporary:
    main(pathlib.Path(temporary), *sys.argv[1:])
