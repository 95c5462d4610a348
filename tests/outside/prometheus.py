#!/usr/bin/python3
"""A real Prometheus scrapes /metrics/istio of two nodes. Queries as Flagger sends them must return what the clients saw."""

import json
import pathlib
import shutil
import string
import subprocess
import sys
import time
import urllib.parse
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "net"))

from lib import gossamer  # noqa: E402
from lib.addresses import new_address  # noqa: E402
from lib.app import App  # noqa: E402
from lib.wait import ROOT, wait_for  # noqa: E402

SELECT = 'reporter="destination",destination_workload_namespace="shop",destination_workload=~"%(target)s"'
SUCCESS = (
    f'sum(rate(istio_requests_total{{{SELECT},response_code!~"5.*"}}[%(window)s]))'
    f"/sum(rate(istio_requests_total{{{SELECT}}}[%(window)s]))*100"
)
DURATION = (
    f"histogram_quantile(0.99,sum(rate(istio_request_duration_milliseconds_bucket{{{SELECT}}}[%(window)s]))by(le))"
)


class Slow(App):
    """It takes 300 ms, and fails every fourth request."""

    def _respond(self, stream, m):
        time.sleep(0.3 if m.target == "/" else 0)
        self.status = 500 if len(self.requests) % 4 == 0 else 200
        return super()._respond(stream, m)


def query(host, expression):
    url = f"http://{host}:9090/api/v1/query?" + urllib.parse.urlencode({"query": expression})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as r:
            return [float(row["value"][1]) for row in json.load(r)["data"]["result"]]
    except OSError:
        return []


def dashboard_queries(nodes):
    """As Grafana sends them if all variables are set to All. Those about models and errors find nothing here."""
    values = {
        "instance": "|".join("%s:%d" % n.admin for n in nodes),
        "namespace": ".*",
        "service": ".*",
        "__rate_interval": "1m",
    }
    panels = json.loads((ROOT / "examples/monitoring/dashboard.json").read_text())["panels"]
    return [string.Template(t["expr"]).substitute(values) for panel in panels for t in panel.get("targets", ())]


def measure(mesh, host):
    """The names are those of a canary: `web` is the new Deployment, and `web-primary` the old one."""
    web = gossamer.service("web", namespace="shop", v1=mesh.app("primary"), v2=Slow("canary"))
    web["instances"][0]["labels"]["service.istio.io/workload-name"] = "web-primary"
    nodes = mesh.node([web]), mesh.node(namespace="shop")
    rules = [
        {**o, "metadata": {"name": "web", "namespace": "shop"}}
        for o in (
            gossamer.subsets("web", "v1", "v2"),
            gossamer.routes(
                "web",
                {"match": [{"headers": {"canary": {"exact": "1"}}}], **gossamer.route("web", v2=1)},
                gossamer.route("web", v1=1),
            ),
        )
    ]
    mesh.apply(nodes[1], *rules)
    (mesh.folder / "prometheus.yml").write_text(
        json.dumps(
            {
                "global": {"scrape_interval": "500ms"},
                "rule_files": [str(ROOT / "examples/monitoring/alerts.yml")],
                "scrape_configs": [
                    {
                        "job_name": job,
                        "metrics_path": path,
                        "static_configs": [{"targets": ["%s:%d" % n.admin for n in nodes]}],
                    }
                    for job, path in (("kubernetes-pods", "/metrics"), ("istio", "/metrics/istio"))
                ],
            }
        )
    )
    with subprocess.Popen(
        [
            "prometheus",
            f"--config.file={mesh.folder}/prometheus.yml",
            f"--storage.tsdb.path={mesh.folder}/tsdb",
            f"--web.listen-address={host}:9090",
        ],
        stderr=subprocess.DEVNULL,
    ) as prometheus:
        try:
            wait_for("the first scrapes", lambda: query(host, "sum(up)") == [4], 0.2)
            for total in 8, 48:  # a rate needs an earlier sample of each series
                while len(mesh.apps[0].requests) < total // 2:
                    nodes[1].ask(host="web"), nodes[1].ask(host="web", fields=[("canary", "1")])
                wait_for(
                    "the scrape",
                    lambda: query(host, 'sum(istio_requests_total{reporter="destination"})') == [total],
                    0.2,
                )
                time.sleep(2)
                if total == 8:
                    begun = time.time() - 1
            window = f"{int((time.time() - begun) * 1000)}ms"
            found = {
                (name, target): query(host, q % {"target": target, "window": window})
                for name, q in (("success", SUCCESS), ("p99 ms", DURATION))
                for target in ("web", "web-primary")
            }
            found["failed scrapes", "all"] = [abs(n) for n in query(host, "min(min_over_time(up[1m])) - 1")]
            found["nodes", "the dashboard"] = query(host, "count(gossamer_build_info)")
            found["queries with data", "the dashboard"] = [sum(bool(query(host, q)) for q in dashboard_queries(nodes))]
            for n in nodes:
                subprocess.run(["promtool", "check", "metrics"], input=n.request("GET", "/metrics")[1], check=True)
            return found
        finally:
            prometheus.kill()


def main():
    if not shutil.which("prometheus"):
        print("prometheus: SKIPPED, it is not installed (apt-get install prometheus)")
        return 77
    expected = {
        ("success", "web"): (74.9, 75.1),
        ("success", "web-primary"): (100, 100),
        ("p99 ms", "web"): (300, 500),
        ("p99 ms", "web-primary"): (0, 250),
        ("failed scrapes", "all"): (0, 0),
        ("nodes", "the dashboard"): (2, 2),
        ("queries with data", "the dashboard"): (24, 29),
    }
    mesh = gossamer.Mesh()
    try:
        found = measure(mesh, new_address())
    finally:
        mesh.close()
    good = {key: len(found[key]) == 1 and low <= found[key][0] <= high for key, (low, high) in expected.items()}
    for key, bounds in expected.items():
        print("ok    " if good[key] else "FAILED", "%s of %s:" % key, *found[key], "expected %g to %g" % bounds)
    return not all(good.values())


if __name__ == "__main__":
    sys.exit(main())
