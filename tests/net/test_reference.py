"""The reference shows what a running node does: the responses in api.md, and the labels in metrics.md.

The responses come from responses.json. If a response has changed, or a route is new, add it to examples() and record it:

    GOSSAMER_RECORD=1 "$(./run python)" -B -m pytest -p no:cacheprovider tests/net/test_reference.py && ./run reference

That rewrites only the responses that no longer fit."""

import base64
import json
import os
import re

from lib import metrics
from lib.addresses import new_address
from lib.gossamer import manifest, note, routes, service, subsets
from lib.issuer import Issuer
from lib.tcp import Echo, connect
from lib.wait import ROOT, wait_for

RESPONSES = ROOT / "tests/net/responses.json"
IS_RECORDING = bool(os.environ.get("GOSSAMER_RECORD"))
RUN = "4bf92f3577b34da6a3ce929d0e0e4736"
NOTES = {
    "POST /api/v1/takeover": "There is no HTTP response: the connection then carries the protocol between the two processes.",
    "POST /api/v1/capture": "There is no HTTP response: the connection then carries the messages between the two processes.",
    "POST /api/v1/takeover/failed": "The response is 200, without a body.",
    "GET /api/v1/backup": "The response is binary.",
    "POST /api/v1/restore": "The request is binary. The response is that of `apply`, and `backup` describes the file.",
    "GET /api/v1/shares": "The response is binary.",
    "GET /api/v1/cost-totals": "The response is binary.",
    "GET /api/v1/cost-journal": "The response is binary.",
    "GET /api/v1/cost-days": "The response is binary.",
    "POST /api/v1/background-usage": "The response is 200, with an empty object.",
    "POST /api/v1/cost-copy": "The response is 200, without a body.",
    "POST /api/v1/cost-report": "The request and the response are binary.",
    "POST /api/v1/departure-report": "The request and the response are binary.",
    "POST /api/v1/reservations": "The request and the response are binary.",
    "POST /api/v1/user-report": "The request and the response are binary.",
    "GET /api/v1/user-sums": "The response is binary.",
}


def stream(model, usage):
    events = [{"model": model, "choices": [{"delta": {"content": word}}]} for word in ("a", "b")]
    events += [{"model": model, "choices": [], "usage": {"prompt_tokens": 1000, "completion_tokens": 100}}] * usage
    return (
        b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
        + "".join(f"data: {json.dumps(event)}\n\n" for event in events).encode()
        + b"data: [DONE]\n\n"
    )


def send_traffic(a, provider):
    for model, usage in ("small", True), ("small", False), ("new", True):
        provider.raw = stream(model, usage)
        assert (
            a.ask(
                "POST",
                "/raw",
                "llm",
                fields=[("traceparent", f"00-{RUN}-00f067aa0ba902b7-01")],
                body=json.dumps(
                    {"model": model, "stream": True, "messages": [{"role": "user", "content": "Say two words."}]}
                ).encode(),
            ).status
            == 200
        )
    assert [a.ask(host="web", target=target).status for target in ("/", "/status/503", "/admin")] == [200, 503, 403]
    with connect(a.host, 5182) as s:
        s.sendall(b"ping")
        assert s.recv(4) == b"ping"
    a.wait_counter(1, "gossamer_tcp_connections_closed_total", direction="outbound")


def start_mesh(mesh, certificates):
    """Node a1 calls a provider, and the services of node a2. Most routes and metrics then have something to show."""

    def identity(name):
        return (
            {"identity": issuer.write(mesh.folder / f"{name}-certificates", f"spiffe://example.org/{name}")}
            if certificates
            else {}
        )

    issuer, provider, db = Issuer(), mesh.app("llm"), Echo()
    a = mesh.node(
        [service("agent", v1=mesh.app("agent"))],
        name="a1",
        start=False,
        args=["--allow-faults"],
        **identity("a1"),
        external=[{"name": "llm", "targets": [{"url": f"http://{provider.address}", "name": "openai"}]}],
    )
    a.config["proxy"]["forward"] = [{"listen": f"{a.host}:5182", "to": "db:80"}]
    a.write()
    a.start()
    qwen = service("qwen", v1=mesh.app("qwen"))
    qwen["instances"][0].update(models=["qwen3"], slots=4)
    b = mesh.node(
        [
            service("web", v1=mesh.app("v1"), v2=mesh.app("v2")),
            {**service("db", {"interval": "100ms"}, v1=db), "protocol": "tcp"},
            qwen,
        ],
        name="a2",
        **identity("a2"),
    )
    mesh.apply(
        a,
        subsets("web", "v1", "v2"),
        routes(
            "web",
            {"route": [{"destination": {"host": "web", "subset": "v1"}}], "retries": {"attempts": 1, "retryOn": "503"}},
        ),
        manifest("Pricing", "prices", {"models": [{"names": ["small"], "input": 1, "output": 4}]}),
        manifest(
            "RateLimit",
            "llm",
            {
                "host": "llm",
                "scope": "mesh",
                "limits": [{"name": "each-agent", "requests": 1000, "reset": "monthly", "per": {"caller": True}}],
            },
        ),
        manifest(
            "AuthorizationPolicy",
            "web",
            {
                "action": "DENY",
                "targetRefs": [{"kind": "Service", "name": "web"}],
                "rules": [{"to": [{"operation": {"paths": ["/admin"]}}]}],
            },
        ),
    )
    send_traffic(a, provider)
    db.stop()
    mesh.wait_endpoints("db", {db.address: "unhealthy"})
    mesh.apply(a, manifest("Rollout", "web", {"host": "web", "to": "v2"}))
    wait_for("the rollout", lambda: all(n.api("GET", "rollouts")["rollouts"][0]["state"] == "running" for n in (a, b)))
    return a, b


# ---- responses ----


def examples(mesh):
    """Yields (node, request, body) for each route, in an order in which each has something to show."""
    a, b = start_mesh(mesh, certificates=False)
    versions = base64.urlsafe_b64encode(bytes(11) + b"\1" + bytes(11)).decode().rstrip("=")  # one that no node has
    instance = {"name": "shop", "instances": [{"address": mesh.app("shop").address, "labels": {"version": "v1"}}]}

    def get(node, paths):
        return [(node, f"GET {'' if path[0] == '/' else '/api/v1/'}{path}", None) for path in paths.split()]

    def post(path, body=None, node=a):
        return node, f"POST /api/v1/{path}", body

    for path in "tap?id=1", "tapped?id=2":
        a.api("GET", path)
    assert a.ask(host="agent").status == 200  # not web, whose rollout picks a version at random
    yield from get(
        a,
        "tap?id=1 tapped?id=2 /live /ready /healthz/ready /metrics /metrics/istio version config identity keys/export "
        "members events journal capture refused services endpoints?service=web unhealthy load problems stat?service=web edges?service=web "
        "history?service=web&by=subset traffic/stat?service=web objects objects/DestinationRule/default/web rollouts "
        "limits usage cost analyze explain?method=GET&url=http://web/ why requests open-requests authz authz/suggest?service=agent "
        f"run?id={RUN} issuer-keys?source=1 check digest debug/log confirm?wait=0&list={versions} lost?list={versions}",
    )
    yield from get(b, "report?service=web own-outages decisions seen caller?from=web")
    yield (
        a,
        "GET /api/v1/ports?node=" + next(m["id"] for m in a.api("GET", "members")["members"] if m["name"] == "a2"),
        None,
    )
    yield post("rollout-counts")
    yield post("cleared?budget=1&reset=1")
    yield post("rollouts/abort?wait=60s", {"service": "web"})
    yield post(
        "split?wait=60s",
        {"service": "web", "weights": [{"subset": "v1", "weight": 90}, {"subset": "v2", "weight": 10}]},
    )
    yield from get(a, "split?service=web")
    yield post("limits/reset?service=llm&limit=each-agent")
    yield post("preview", note("plan", "The database moves on Friday."))
    yield post("apply?wait=60s", note("plan", "The database moves on Friday."))
    yield post("delete?wait=60s", note("plan", "The database moves on Friday."))
    yield a, "DELETE /api/v1/objects/Pricing/default/prices?wait=60s", None
    yield post("weight?wait=60s", {"target": "web/a2", "weight": 50})
    yield post("drain?wait=60s", {"target": "web/a2", "reason": "new disk"})
    yield post("undrain?wait=60s", {"target": "web/a2"})
    yield post("register?wait=60s", instance)
    yield post("deregister?wait=60s", instance)
    yield post("debug/log?level=warn&for=10m")
    yield post("pods/uninstall-all")
    yield post("pods/uninstall")
    yield post("reload")
    yield post("open")
    yield post("keys/rotate")
    yield post("keys/invite?name=laptop&runs=default/coder&nodes=1")
    yield from get(a, "invites")
    yield post("leave", node=b)
    b.wait()
    mesh.wait_members(a2="left")
    yield post("debug/block?node=a2")
    yield from get(a, "debug/blocks")
    yield post("debug/unblock?node=a2")
    yield post("forget?node=a2")


def key_paths(value, path=""):
    """Such as {".members", ".members[].name"}."""
    if isinstance(value, list):
        return set().union(*(key_paths(item, path + "[]") for item in value))
    return (
        set().union(*({f"{path}.{k}"} | key_paths(v, f"{path}.{k}") for k, v in value.items()))
        if isinstance(value, dict)
        else set()
    )


def fits(shown, got):
    """The example has all keys of the top level, and below that none that the response lacks."""
    if (shown.get("status"), "json" in shown) != (got["status"], "json" in got):
        return False
    if "text" in got:
        return shown["text"].split("\n")[0] == got["text"].split("\n")[0]
    return shown["json"].keys() == got["json"].keys() and key_paths(shown["json"]) <= key_paths(got["json"])


def shortened(value, key=""):
    if isinstance(value, dict):
        return {
            k: shortened(v, k) for k, v in value.items() if k not in ("recent", "recent_failed", "micro_rps")
        }  # these fade
    if isinstance(value, list):
        return [shortened(item) for item in value[: 1 if value and isinstance(value[0], dict) else None]]
    if not isinstance(value, str):
        return value
    kept = value[:8] if key == "key" and value.endswith("=") else value.partition("\n")[0][:70]  # so no secret is whole
    return kept + "…" * (kept != value)


def for_the_page(mesh, example):
    """With the addresses and paths of a usual installation."""
    if "text" in example:
        example["text"] = "\n".join(shortened(line) for line in example["text"].splitlines()[:3])
    text = json.dumps(example).replace(str(mesh.folder), "/tmp")
    for i, node in enumerate(mesh.nodes):
        text = re.sub(rf"{re.escape(node.host)}\b", f"10.0.0.{i + 1}", text)
    example = json.loads(re.sub(r"\b127\.\d+\.\d+\.\d+", "127.0.0.1", text))
    return {k: shortened(v) if k == "json" else v for k, v in example.items()}


def test_each_route_responds_as_shown(mesh):
    shown, seen = json.loads(RESPONSES.read_text()), {route: {"note": text} for route, text in NOTES.items()}
    table = [
        " ".join(row)
        for row in re.findall(r'^X\("(\w+)", "(\S+)"', (ROOT / "mesh/node/api/routes.def").read_text(), re.M)
    ]
    for node, request, body in examples(mesh):
        route = max(
            (r for r in table if request.partition("?")[0] == r or r.endswith("/") and request.startswith(r)), key=len
        )

        def ask():
            status, data = node.request(*request.split(), body and json.dumps(body))
            assert status == 200, (request, data)
            return {
                "request": request,
                **({"body": body} if body else {}),
                "status": status,
                **({"json": json.loads(data)} if data.startswith(b"{") else {"text": data.decode()}),
            }

        got = ask()
        if IS_RECORDING and not fits(shown.get(route, {}), got):
            shown[route] = for_the_page(mesh, got)
        if request.startswith("GET") and not fits(
            shown[route], got
        ):  # a worker publishes its counts after the response
            wait_for(f"{request} to fit {RESPONSES.name}; it was {got}", lambda: fits(shown[route], ask()))
        else:
            assert fits(shown[route], got), f"{RESPONSES.name} does not fit: {got}"
        seen[route] = shown[route]
    assert seen.keys() == set(table)
    if IS_RECORDING:
        RESPONSES.write_text(
            "{\n" + ",\n".join(f'"{r}": {json.dumps(seen[r], ensure_ascii=False)}' for r in table) + "\n}\n"
        )


# ---- labels ----

# Their series need an event that this mesh does not have. They are written by the same code as others that it does have.
WITHOUT_SERIES = {
    "gossamer_requests_cancelled_total",
    "gossamer_service_retries_denied_total",
    "gossamer_llm_relayed_tokens_total",
}
WITHOUT_SERIES |= {"gossamer_requests_challenged_total"}
WITHOUT_SERIES |= {"gossamer_response_score", "gossamer_response_scores_invalid_total"}  # test_rollouts.py has them


def documented_labels():
    """{metric: (labels of its own with their values, labels of the sets that it links to)}"""
    page = (ROOT / "docs/reference/metrics.md").read_text()
    sets = {
        title: set(re.findall(r"`(\w+)`", " ".join(re.findall(r"^\| (.*?) \|", rows, re.M))))
        for title, rows in re.findall(r"^## (\w+ labels)\n(.*?)(?=^## |\Z)", page, re.M | re.S)
    }
    return {
        name: (
            dict(re.findall(r"`(\w+)`(?: \((.*?)\))?", cell)),
            set().union(*map(sets.get, re.findall(r"\[(.*?)\]", cell))),
        )
        for name, cell in re.findall(r"^\| `(\w+)` \| (?:counter|gauge|histogram|summary) \| (.*?) \|", page, re.M)
    }


def test_each_metric_has_the_labels_that_are_shown(mesh):
    def scrape():
        found = {}
        for node, path in ((node, path) for node in mesh.nodes for path in ("/metrics", "/metrics/istio")):
            for name, samples in metrics.parse(node.request("GET", path)[1].decode()).items():
                found.setdefault(name, []).extend(samples)
        lacking[:] = {name for name, samples in found.items() if not samples} - WITHOUT_SERIES
        return not lacking and found

    (a, _), lacking = start_mesh(mesh, certificates=True), []
    mesh.apply(
        a,
        manifest(
            "RequestAuthentication", "web", {"jwtRules": [{"issuer": "me", "jwksUri": f"http://{new_address()}:1/"}]}
        ),
    )
    found, documented = wait_for(("a series of", lacking), scrape), documented_labels()
    assert found.keys() == documented.keys()
    for name, (own, shared) in documented.items():
        for sample in found[name]:
            assert own.keys() <= sample.labels.keys() <= own.keys() | shared | {"le"}, sample
            assert all(sample.labels[label] in values.split(", ") for label, values in own.items() if values), sample
    used = {label for samples in found.values() for sample in samples for label in sample.labels}
    assert set().union(*(shared for _, shared in documented.values())) - used == {
        "workload",
        "remote_site",
        "gossamer_remote_site",
    }
