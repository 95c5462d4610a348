"""Spans and their headers. `./run outside jaeger` has a real collector."""

import subprocess

from lib import http1
from lib.collector import Collector
from lib.gossamer import route, routes, service, subsets
from lib.wait import BIN, environment, wait_for
from test_cost import ask, billing
from test_usage import external

CALLER = "00f067aa0ba902b7"


def parent(trace, flags="01"):
    return [("traceparent", f"00-{trace * 32}-{CALLER}-{flags}")]


def spans(collector, trace, count):
    wait_for(f"{count} spans", lambda: len(collector.of(trace)) >= count)
    assert len(collector.of(trace)) == count
    return collector.of(trace)


def test_a_retry_between_nodes_is_one_trace(mesh):
    collector, app = Collector(), mesh.app("a")
    tracing = {"endpoint": f"http://{collector.address}", "sample": 0}
    far = mesh.node([service("tools", v1=app)], tracing=tracing)
    near = mesh.node(tracing=tracing)
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    delay = {"delay": {"fixedDelay": "5ms", "percentage": {"value": 100}}}
    mesh.apply(
        near,
        subsets("tools", "v1"),
        routes("tools", {"retries": {"attempts": 1, "retryOn": "5xx"}, "fault": delay, **route("tools", v1=1)}),
    )
    near.ask()
    near.ask(fields=parent("2", "00"))
    assert [r.get("traceparent") for r in app.requests] == [None, parent("2", "00")[0][1]]
    near.ask("GET", "/status/502?q=hush", fields=[*parent("1"), ("tracestate", "a=b"), ("Authorization", "hush")])
    by_id = {s.id: s for s in spans(collector, "1" * 32, 5)}
    for request, resent in zip(app.requests[2:], (None, 1), strict=True):
        server = by_id[request.get("traceparent").split("-")[2]]
        client = by_id[server.parent]
        assert (server.kind, server.service, server.resource["service.version"]) == ("server", "tools", "v1")
        assert (client.kind, client.service, client.failed) == ("client", "node/n2", True)
        assert client.attributes.get("http.request.resend_count") == resent
        assert client.attributes["url.full"] == "http://tools/status/502"
        assert by_id[client.parent].parent == CALLER and request.get("tracestate") == "a=b"
        assert "gossamer.wait.delay_ms" in by_id[client.parent].attributes

    # B3 stays B3. An instance on the caller's node has a server span, too.
    far.ask(fields=[("X-B3-TraceId", "3" * 16), ("X-B3-SpanId", CALLER), ("X-B3-Sampled", "1")])
    client, server = spans(collector, "0" * 16 + "3" * 16, 2)
    assert (client.parent, server.parent, app.requests[-1].get("X-B3-SpanId")) == (CALLER, client.id, server.id)
    assert not app.requests[-1].get("traceparent")

    near.ask("GET", "/a;token=hush", "nobody", fields=parent("4"))
    near.stop()  # it sends what is left
    assert spans(collector, "4" * 32, 1)[0].failed
    assert len(collector.spans) == 8 and b"hush" not in collector.bodies


def test_agents_tools_and_models_have_their_conventions(tmp_path):
    """The demo, configured by the variables of OpenTelemetry."""
    collector = Collector()
    variables = {
        "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{collector.address}/",
        "OTEL_TRACES_SAMPLER": "always_on",
        "OTEL_EXPORTER_OTLP_HEADERS": "api-key=a%20b",
        "OTEL_RESOURCE_ATTRIBUTES": "team=ai",
    }
    demo = subprocess.Popen(
        [BIN, "demo", "--no-tour", "--nodes", "3"],
        stdout=subprocess.DEVNULL,
        env=environment(TMPDIR=str(tmp_path), **variables),
    )
    try:
        model = wait_for(
            "a model call", lambda: next((s for s in list(collector.spans) if s.name == "chat primary-llm"), None)
        )
        wait_for("its trace", lambda: len(collector.of(model.trace)) >= 7)
    finally:
        demo.terminate()
        demo.wait()
    trace = collector.of(model.trace)
    assert [s.service for s in trace if s.parent not in {s.id for s in trace}] == ["node/n1"]
    assert model.service == "specialist" and model.attributes["gen_ai.usage.output_tokens"] == 7
    rpc = {"rpc.system.name": "grpc", "rpc.method": "demo.Search/Find", "rpc.status_code": "OK"}
    assert {
        s.service: {k: v for k, v in s.attributes.items() if k.startswith("rpc.")}
        for s in trace
        if s.name == "demo.Search/Find"
    } == {"specialist": rpc, "search": rpc}
    assert model.resource["team"] == "ai" and collector.requests[0].get("api-key") == "a b"
    assert b"refund" not in collector.bodies


def test_a_span_has_the_cached_tokens(mesh):
    collector = Collector()
    n = external(mesh, billing(mesh), tracing={"endpoint": f"http://{collector.address}", "sample": 0})
    assert ask(n, "large", *parent("1")).status == 200
    attributes = spans(collector, "1" * 32, 1)[0].attributes
    assert [attributes[f"gen_ai.usage.{part}input_tokens"] for part in ("", "cache_read.", "cache_write.")] == [
        1000,
        800,
        100,
    ]


def test_a_span_names_the_status_of_grpc(mesh):
    collector, app = Collector(), mesh.app("a")
    n = mesh.node([service("tools", v1=app)], tracing={"endpoint": f"http://{collector.address}", "sample": 0})
    grpc = ("Content-Type", "application/grpc")
    app.raw = http1.head("HTTP/1.1 200 S", [grpc, ("grpc-status", 15), ("Content-Length", 0)])
    n.ask("POST", "/raw/Find", fields=[grpc, *parent("1")])
    for span in spans(collector, "1" * 32, 2):
        assert span.attributes["rpc.status_code"] == span.attributes["error.type"] == "DATA_LOSS"


def test_a_partial_success_rejects_spans(mesh):
    collector = Collector()
    collector.response = b"\x0a\x09\x08\x7f\x12\x05quota"  # 127 spans, which is more than were sent
    n = mesh.node([service("tools", v1=mesh.app("a"))], tracing={"endpoint": f"http://{collector.address}"})
    n.ask(fields=[("traceparent", f"00-{'1' * 32}-{'2' * 16}-01")])
    wait_for("the finding", lambda: "it rejects spans: quota" in n.cli("check")[0])
    assert n.counter("gossamer_spans_rejected_total") == len(collector.spans)
    assert n.counter("gossamer_spans_exported_total") == 0


def test_a_failing_collector_costs_only_spans(mesh):
    collector = Collector()
    collector.status = 503
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    n.config["tracing"] = {"endpoint": f"http://{collector.address}", "sample": "100%"}
    n.write()
    n.signal("HUP")
    wait_for("the reload", lambda: n.logged("config.reloaded"))
    mesh.wait_endpoints("tools", {})
    with n.client() as c:
        while n.counter("gossamer_spans_dropped_total") == 0:
            assert all(c.ask("GET", "/" + "x" * 300).status == 200 for _ in range(200))
    wait_for("the finding", lambda: "status 503" in n.cli("check")[0])
    collector.status = 200
    n.wait_counter(n.counter("gossamer_spans_total"), "gossamer_spans_exported_total")
    assert len({s.id for s in collector.spans}) == n.counter("gossamer_spans_total")
