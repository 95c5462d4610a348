"""`check` as a probe, and the files of examples/monitoring."""

import json
import os
import re
import shutil

from lib import metrics
from lib.gossamer import manifest, routes, service, subsets
from lib.http1 import StallingClient, request
from lib.issuer import Issuer
from lib.wait import BIN, ROOT, shifted_clock, wait_for

FOLDER = ROOT / "examples" / "monitoring"


def test_check_is_a_probe(mesh):
    a, b = mesh.node([service("tools", v1=mesh.app("v1"))]), mesh.node([service("only-calls")])
    mesh.wait_endpoints("tools", {mesh.apps[0].address: "healthy"})
    out = wait_for("no problem", lambda: re.fullmatch(r"ok: .*\n", b.cli("check")[0]))[0]
    assert out == "ok: node n2 is ready, 2 nodes are alive\n" and not a.logged("tls.refused")
    assert "no nodes are limited; a compromised full node" in b.cli("check", "--all")[0]
    mesh.apps[0].raw = b"HTTP/1.1 500 S\r\nContent-Length: 0\r\n\r\n"
    assert [b.ask("GET", "/raw").status for _ in range(3)] == [500] * 3
    b.wait_counter(3, "gossamer_requests_failed_total")
    doc = b.json("check", code=1)
    assert doc["result"] == "error" and "3 of 3 to default/tools" in doc["summary"]
    assert re.fullmatch(r"1 error.*3 of 3 to default/tools \(from n2\).*\n", a.cli("check", "-q", code=1)[0])
    b.freeze()
    b.cli("check", "--timeout", "20ms", code=3)
    b.kill()


def test_check_says_why_the_access_log_stays_empty(mesh):
    def message(node):
        return next(x["message"] for x in node.api("GET", "check")["check"] if x["name"] == "access-log")

    link, target = mesh.folder / "logs" / "access", mesh.folder / "disk" / "access"
    assert "without a format" in message(mesh.node(access_log={"file": str(link)}))
    link.parent.mkdir(exist_ok=True)
    link.symlink_to(target)
    assert f"{target.parent}" in message(mesh.node(access_log={"format": "json", "file": str(link)}))


def test_check_reports_files_that_are_not_in_effect(mesh, monkeypatch):
    def warnings():
        return {x["name"] for x in n.api("GET", "check")["check"] if x["result"] == "warning"}

    program, log = shutil.copy(BIN, mesh.folder), mesh.folder / "logs" / "access"
    monkeypatch.setattr("lib.gossamer.BIN", program)
    log.parent.mkdir()
    n = mesh.node(access_log={"format": "json", "file": str(log)})
    moved = log.parent.rename(mesh.folder / "moved")
    assert warnings() == {"access-log"}
    moved.rename(log.parent)
    n.config["access_log"]["percent"] = 50
    n.write()
    assert warnings() == {"file-changed"} and not log.exists()
    assert "hint: repeat its gossamer run with --take-over" in n.cli("check")[0]  # systemd does not run it
    n.signal("HUP")
    assert wait_for("the reload", lambda: n.logged("config.reloaded"))[0]["keys"] == "access_log.percent"
    os.unlink(program)
    assert warnings() == {"binary-changed"}


def test_a_node_with_an_expired_certificate_is_not_ready(mesh):
    issuer, folder = Issuer(), mesh.folder / "a"
    later = shifted_clock(600_000)
    n = mesh.node(start=False, env=later, identity=issuer.write(folder, "spiffe://x/a", life_s=60)).spawn()
    wait_for("the start", lambda: n.logged("node.ready"))
    assert not n.is_ready() and "has expired" in n.cli("check", code=1)[0]
    issuer.write(folder, "spiffe://x/a")
    wait_for("the new certificate", n.is_ready)


KIALI_LABELS = {
    "reporter",
    "request_protocol",
    "response_code",
    "grpc_response_status",
    "response_flags",
    "connection_security_policy",
    "destination_service",
    "destination_service_name",
    "destination_service_namespace",
    *(
        f"{side}_{name}"
        for side in ("source", "destination")
        for name in (
            "cluster",
            "workload",
            "workload_namespace",
            "canonical_service",
            "canonical_revision",
            "principal",
        )
    ),
}


def test_istio_metrics_name_workloads_and_responses(mesh):
    tools = service("tools", v1=mesh.app("a"))
    tools["instances"][0]["labels"]["service.istio.io/workload-name"] = "tools-primary"
    far, near = mesh.node([tools]), mesh.node([service("empty")])
    mesh.wait_endpoints("tools", {mesh.apps[0].address: "healthy"})
    near.ask(), near.ask("POST", "/status/500", body=b"abc"), near.ask(host="empty")
    near.ask("POST", "/", "empty", [("Content-Type", "application/grpc")], b"")
    mesh.apply(near, subsets("tools", "v1"), routes("tools", v1=1))
    near.ask()

    def read(node):
        return metrics.parse(node.request("GET", "/metrics/istio", tcp=True)[1].decode())

    for node, reporter, security in (near, "source", "unknown"), (far, "destination", "mutual_tls"):
        edge = {
            "reporter": reporter,
            "source_workload": "n2",
            "destination_workload": "tools-primary",
            "destination_workload_namespace": "default",
            "destination_canonical_revision": "v1",
            "destination_service": "tools.default.svc.cluster.local",
            "connection_security_policy": security,
        }
        wait_for(
            "the counters",
            lambda: metrics.total(read(node)["istio_request_duration_milliseconds"], le="+Inf", **edge) == 3,
        )
        requests = read(node)["istio_requests_total"]
        assert all(s.labels.keys() >= KIALI_LABELS for s in requests)
        assert [metrics.total(requests, response_code=code, response_flags="-", **edge) for code in ("200", "500")] == [
            2,
            1,
        ]
        assert sum(s.value for s in read(node)["istio_request_bytes"] if s.name.endswith("_sum")) == 3
    assert {
        (s.labels["request_protocol"], s.labels["grpc_response_status"])
        for s in read(near)["istio_requests_total"]
        if s.labels["response_flags"] == "UH"
    } == {("http", ""), ("grpc", "14")}
    far.ask("POST", "/reset", body=b"")  # a crash is a failure, also for a caller on the same node
    wait_for(
        "the counter",
        lambda: (
            metrics.total(
                read(far)["istio_requests_total"], reporter="destination", response_code="503", response_flags="UC"
            )
            == 1
        ),
    )


def test_metrics_are_streamed_and_small(mesh):
    """Their size needs many parts. A reader that stops delays no other."""
    names, app = [f"service-{i}" for i in range(300)], mesh.app("a")
    n = mesh.node(external=[{"name": name, "targets": [f"http://{app.address}"]} for name in names])
    with n.client() as c:
        assert all(c.ask(host=name).status == 200 for name in names)
    n.wait_counter(len(names), "gossamer_requests_total", direction="outbound")
    with StallingClient(n.admin) as stalled:
        stalled.send(request(target="/metrics/istio", host="localhost"))
        text = n.request("GET", "/metrics", tcp=True)[1].decode()
        requests = metrics.parse(stalled.response().body.decode())["istio_requests_total"]
    assert metrics.total(requests) == len(names)
    assert sum(len(line) + 1 for line in text.splitlines() if 'direction="outbound"' in line) <= 5000 * len(names)


def queries():
    """Each with its legend or annotations."""
    yield from re.findall(r"expr:(.*?)description:", (FOLDER / "alerts.yml").read_text(), re.S)
    dashboard = json.loads((FOLDER / "dashboard.json").read_text())
    yield from (v["query"] for v in dashboard["templating"]["list"] if v["type"] == "query")
    for panel in dashboard["panels"]:
        yield from (t["expr"] + " " + t["legendFormat"] for t in panel.get("targets", ()))


def test_rules_and_dashboard_use_metrics_that_exist(mesh):
    app, issuer = mesh.app("llm"), Issuer()
    mesh.node([service("tools", v1=app)], identity=issuer.write(mesh.folder / "a", "spiffe://x/a"))
    n = mesh.node(identity=issuer.write(mesh.folder / "b", "spiffe://x/b"))
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    mesh.apply(
        n,
        subsets("tools", "v1"),
        routes("tools", v1=1),
        manifest(
            "RateLimit",
            "tools",
            {"host": "tools", "scope": "mesh", "limits": [{"name": "all", "requests": 99, "reset": "monthly"}]},
        ),
    )
    app.raw = (
        b"HTTP/1.1 200 S\r\nContent-Type: text/event-stream\r\n\r\n"
        b'data: {"model": "m", "choices": [{"delta": {"content": "a"}}]}\n\n'
    )
    assert n.ask("POST", "/raw", body=b"{}").status == 200
    app.raw = b"not HTTP\r\n\r\n"
    assert n.ask("POST", "/raw", body=b"{}").status == 502
    n.wait_counter(1, "gossamer_request_errors_total", flag="UPE")  # the other node has detected it
    n.wait_counter(2, "gossamer_requests_total")
    with n.client() as c:
        c.send(request(target="/hold", host="tools"))
        wait_for("the request", lambda: "/hold" in app.targets())
    n.wait_counter(1, "gossamer_requests_cancelled_total")
    mesh.apply(
        n,
        manifest(
            "AuthorizationPolicy",
            "tools",
            {"action": "DENY", "rules": [{"to": [{"operation": {"paths": ["/admin"]}}]}]},
        ),
    )
    assert n.ask(target="/admin").status == 403
    n.wait_counter(1, "gossamer_requests_refused_total")
    mesh.node([service("next", v1=app, v2=mesh.app("v2"))], identity=issuer.write(mesh.folder / "c", "spiffe://x/c"))
    mesh.apply(n, manifest("Rollout", "next", {"host": "next", "to": "v2"}))
    wait_for("the rollout", lambda: n.logged("rollout.started"))
    n.cli("rollout", "abort", "next")
    samples = sum(metrics.parse(n.request("GET", "/metrics")[1].decode()).values(), [metrics.Sample("up", {}, 1)])
    families = re.findall(r"^# TYPE (gossamer_\w+)", n.request("GET", "/metrics")[1].decode(), re.M)
    assert families and not set(families) - set(re.findall(r"\w+", (ROOT / "docs/reference/metrics.md").read_text()))
    for query in queries():
        used = re.findall(r"\b(up|(?:gossamer|process)_\w+)\b(?:\{(.*?)\})?", query.partition("summary:")[0])
        grouped = re.findall(r"by \(.*?\)|\$labels\.\w+|\{\{\w+\}\}|, \w+\)$", query)
        labels = set(re.findall(r"\w+", " ".join(grouped))) - {"by", "labels"}
        assert used, query
        for name, selector in used:
            have = {("job", "gossamer" if "summary:" in query else "kubernetes-pods"), ("instance", "n2")}
            assert any(s.name == name for s in samples), query
            have.update(*(s.labels.items() for s in samples if s.name == name))
            assert labels.union(re.findall(r"(\w+)=~", selector)) <= {k for k, _ in have}, query
            assert set(re.findall(r'(\w+)!?="(.*?)"', selector)) <= have, query
