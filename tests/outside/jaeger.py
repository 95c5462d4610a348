#!/usr/bin/python3
"""Three Python services call each other through the mesh, and one attempt fails. Jaeger must return one trace."""

import http.server
import json
import subprocess
import sys
import threading
import urllib.request

import counterparts
from lib import gossamer
from lib.addresses import new_address
from lib.wait import wait_for

EXPECTED = """node/n1 client 200
  shop server 200
    shop client 200
      cart server 200
        cart internal 200
          cart client 503
            stock server 503
          cart client 200 resend 1
            stock server 200
"""


def get(url, proxy=None, **headers):
    request = urllib.request.Request(url, headers=headers)
    if proxy:
        request.set_proxy("%s:%d" % proxy, "http")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as r:
        return r.read()


class Service(http.server.BaseHTTPRequestHandler):
    """It has no SDK of OpenTelemetry, and only passes traceparent on."""

    def do_GET(self):
        s, body = self.server, self.headers["traceparent"].encode()
        if s.calls:
            body = get(f"http://{s.calls}/", s.node.outbound, traceparent=self.headers["traceparent"])
        self.send_response(s.statuses.pop(0))
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        pass


def start_jaeger(program, host, folder):
    (folder / "jaeger.yaml").write_text(
        json.dumps(
            {
                "service": {
                    "extensions": ["jaeger_storage", "jaeger_query"],
                    "telemetry": {"metrics": {"level": "none"}},
                    "pipelines": {"traces": {"receivers": ["otlp"], "exporters": ["jaeger_storage_exporter"]}},
                },
                "extensions": {
                    "jaeger_storage": {"backends": {"m": {"memory": {"max_traces": 1000}}}},
                    "jaeger_query": {
                        "storage": {"traces": "m"},
                        "http": {"endpoint": f"{host}:16686"},
                        "grpc": {"endpoint": f"{host}:16685"},
                    },
                },
                "receivers": {"otlp": {"protocols": {"http": {"endpoint": f"{host}:4318"}}}},
                "exporters": {"jaeger_storage_exporter": {"trace_storage": "m"}},
            }
        )
    )
    return subprocess.Popen([program, "--config", folder / "jaeger.yaml"], stderr=subprocess.DEVNULL)


def tree(trace, parent=None, depth=0):
    for s in sorted(trace["spans"], key=lambda s: s["startTime"]):
        if next((r["spanID"] for r in s["references"]), None) == parent:
            tags = {t["key"]: t["value"] for t in s["tags"]}
            resend = f" resend {tags['http.request.resend_count']}" if "http.request.resend_count" in tags else ""
            assert tags.get("error", False) == (tags["http.response.status_code"] >= 500), s
            yield (
                f"{'  ' * depth}{trace['processes'][s['processID']]['serviceName']} {tags.get('span.kind', 'internal')} "
                f"{tags['http.response.status_code']}{resend}\n"
            )
            yield from tree(trace, s["spanID"], depth + 1)


def complete(url):
    try:
        trace = json.loads(get(url))["data"][0]
    except OSError:
        return None
    return trace if len(trace["spans"]) >= EXPECTED.count("\n") else None


def main():
    try:
        program = counterparts.go("jaeger", "github.com/jaegertracing/jaeger/cmd/jaeger")
    except counterparts.Missing as why:
        print("jaeger: SKIPPED,", why)
        return 77
    mesh, host = gossamer.Mesh(), new_address()
    jaeger = start_jaeger(program, host, mesh.folder)
    try:
        tracing = {"endpoint": f"http://{host}:4318", "sample": "100%"}
        client = mesh.node(tracing=tracing)
        for name, calls, statuses in ("stock", None, [503, 200]), ("cart", "stock", [200]), ("shop", "cart", [200]):
            s = http.server.ThreadingHTTPServer((new_address(), 5180), Service)
            s.address, s.calls, s.statuses = "%s:%d" % s.server_address, calls, statuses
            threading.Thread(target=s.serve_forever, daemon=True).start()
            s.node = mesh.node([gossamer.service(name, health={"interval": "100ms"}, v1=s)], tracing=tracing)
        mesh.apply(
            client,
            gossamer.routes(
                "stock", {"retries": {"attempts": 1, "retryOn": "5xx"}, "route": [{"destination": {"host": "stock"}}]}
            ),
        )
        trace_id = get("http://shop/", client.outbound).decode().split("-")[1]
        got = "".join(tree(wait_for("the trace", lambda: complete(f"http://{host}:16686/api/traces/{trace_id}"), 0.2)))
    finally:
        jaeger.kill()
        jaeger.wait()
        mesh.close()
    print(got + ("jaeger: passed" if got == EXPECTED else "jaeger: FAILED, expected:\n" + EXPECTED))
    return got != EXPECTED


if __name__ == "__main__":
    sys.exit(main())
