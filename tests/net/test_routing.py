"""Routing policy on one node: the commands that change it, and what requests make of it.

apply, split, delete, rollback ─▶ n1 ─▶ tools v1, v2       the applications answer with their name
"""

import json

import pytest

from lib.addresses import new_address
from lib.gossamer import cli, documents, manifest, note, route, routes, service, subsets
from lib.http1 import Client, request
from lib.wait import wait_for

RULE = subsets("tools", "v1", "v2")
EXPERIMENT = {
    "match": [{"headers": {"x-experiment": {"exact": "promptv2"}}}],
    **route("tools", v2=100),
    "name": "experiment",
}
EVERYBODY = {**route("tools", v1=100, v2=0), "name": "everybody"}


@pytest.fixture(scope="module")
def one(shared):
    shared.node([service("tools", v1=shared.app("v1"), v2=shared.app("v2"))])
    return shared


@pytest.fixture
def node(one):
    """A node without policy."""
    n = one.nodes[0]
    for o in n.api("GET", "objects")["objects"]:
        n.api("DELETE", f"objects/{o['kind']}/{o['namespace']}/{o['name']}?force=true")
    return n


@pytest.fixture
def routed(node, one):
    """With an experiment for some, and v1 for everybody else."""
    one.apply(node, RULE, routes("tools", EXPERIMENT, EVERYBODY))
    return node


def versions(n, count=20, **kw):
    """The versions that answer."""
    return {n.ask(**kw).body.decode() for _ in range(count)}


def write(path, *objects):
    path.write_bytes(documents(*objects))
    return str(path)


# ---- what requests make of it ----


def test_a_header_decides(routed):
    assert versions(routed) == {"v1"}
    assert versions(routed, fields=[("X-Experiment", "promptv2")]) == {"v2"}
    assert versions(routed, fields=[("x-experiment", "other")]) == {"v1"}


def test_a_path_decides(node, one):
    def rule(match, version):
        return {"match": [{"uri": match}], **route("tools", **{version: 1})}

    one.apply(
        node,
        RULE,
        routes(
            "tools", rule({"exact": "/only"}, "v1"), rule({"prefix": "/a/"}, "v2"), rule({"regex": "/r/[0-9]+"}, "v2")
        ),
    )
    assert [node.ask(target=t).body for t in ("/only?q=1", "/a/b", "/r/12")] == [b"v1", b"v2", b"v2"]
    m = node.ask(target="/r/x")
    assert m.status == 404 and "NR" in m.get("Proxy-Status")


def test_a_canary(node, one):
    """Weights are spread evenly: both versions answer, and `explain` shows the exact shares."""
    one.apply(node, RULE, routes("tools", v1=90, v2=10))
    assert versions(node, 100) == {"v1", "v2"}
    rule = node.json("explain", "GET", "http://tools/")["route"]["rule"]
    assert [(b["subset"], b["percent"]) for b in rule["backends"]] == [("v1", 90), ("v2", 10)]


def test_split(node, one):
    one.apply(node, RULE)
    node.cli("split", "tools", "v1=0", "v2=100")
    assert versions(node) == {"v2"}
    node.cli("split", "tools", "v1=1", "v2=1")
    assert versions(node) == {"v1", "v2"}
    assert "v3" in node.cli("split", "tools", "v3=1", code=1)[1]
    node.cli("split", "tools", "v1", code=2)


def test_split_changes_only_the_weighted_rule(routed):
    routed.cli("split", "tools", "v1=0", "v2=100")
    rules = routed.json("get", "vs", "tools")["spec"]["http"]
    assert [r["name"] for r in rules] == ["experiment", "everybody"]
    assert versions(routed) == {"v2"}


def test_an_undefined_subset_needs_force_and_gets_503(node, one):
    one.apply(node, RULE, routes("tools", v1=1))
    typo = json.dumps(routes("tools", v3=1))
    assert "GS0107" in node.cli("apply", "-f", "-", stdin=typo, code=1)[1]
    assert versions(node) == {"v1"}
    assert "so its requests get 503" in node.cli("apply", "-f", "-", "--force", stdin=typo)[0]
    assert node.ask().status == 503
    assert [f["result"] for f in node.json("check", code=1)["check"] if f["name"] == "GS0107"] == ["error"]
    rule = subsets("tools", "v1")
    rule["spec"]["subsets"].append({"name": "v3", "labels": {"version": "v2"}})
    one.apply(node, rule)
    assert versions(node) == {"v2"}


# ---- commands ----


def test_apply_files(node, tmp_path):
    """A folder with YAML and JSON is one change; kinds of Kubernetes are skipped."""
    write(tmp_path / "1.json", {"apiVersion": "v1", "kind": "List", "items": [RULE]})
    write(
        tmp_path / "2.yaml",
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "tools"}},
        routes("tools", v2=1),
    )
    doc = node.json("apply", "-f", str(tmp_path))
    assert {(o["kind"], o["state"]) for o in doc["applied"]} == {
        ("DestinationRule", "active"),
        ("VirtualService", "active"),
    }
    assert len({o["version"].partition(".")[2] for o in doc["applied"]}) == 1
    assert [o["kind"] for o in doc["skipped"]] == ["Service"]
    assert (doc["asked"], doc["confirmed"], doc["unconfirmed"]) == (1, 1, [])
    assert versions(node) == {"v2"}
    doc = node.json("apply", "-f", str(tmp_path))
    assert {o["state"] for o in doc["applied"]} == {"unchanged"}


def test_a_mistake_changes_nothing(node):
    text = documents(RULE, routes("tools", v1=1)).decode()
    out, err = node.cli("apply", "-f", "-", code=1, stdin=text.replace('"weight"', '"wieght"'))
    line = 1 + text[: text.index('"weight"')].count("\n")
    assert out == "" and f"<stdin>:{line}:" in err and "GS0102" in err and '"weight"' in err
    assert node.api("GET", "objects")["objects"] == []


def test_dry_run(node, tmp_path):
    path = write(tmp_path / "x.yaml", RULE)
    assert node.json("apply", "-f", path, "--dry-run")["dry_run"] is True
    assert node.api("GET", "objects")["objects"] == []


def test_if_version(routed, tmp_path):
    path = write(tmp_path / "x.yaml", routes("tools", v2=1))
    version = routed.json("get", "vs", "tools")["metadata"]["resourceVersion"]
    routed.cli("apply", "-f", path, "--if-version", "0", code=5)
    routed.cli("apply", "-f", path, "--if-version", version)
    routed.cli("delete", "vs", "tools", "--if-version", version, code=5)


@pytest.mark.parametrize("form", ["yaml", "json"])
def test_what_get_prints_can_be_applied(routed, tmp_path, form):
    (tmp_path / "x.yaml").write_text(routed.cli("get", "-o", form)[0])
    doc = routed.json("apply", "-f", str(tmp_path / "x.yaml"))
    assert [o["state"] for o in doc["applied"]] == ["unchanged"] * 2


def test_get_by_namespace(node):
    node.api("POST", "apply?namespace=ai", documents({**note("x", "y"), "metadata": {"name": "x"}}))
    assert "ai" in node.cli("get", "-A")[0]
    assert node.json("get", "Note", "x", "-n", "ai")["spec"] == {"text": "y"}
    node.cli("get", "Note", "x", code=1)


def test_a_command_changes_nothing_outside_the_namespace_that_it_names(routed, tmp_path):
    file = tmp_path / "x.yaml"
    file.write_bytes(documents(routes("tools", v2=100)))
    before = routed.json("get", "-A")
    for line in (
        f"apply -f {file}",
        f"delete -f {file}",
        f"analyze -f {file}",
        "split tools.default v2=100",
        "drain tools.default/n1 --force",
        "weight tools.default/n1 50",
        "drain n1 --force",
    ):
        assert "leave out -n" in "".join(routed.cli(*line.split(), "-n", "staging", code=1)), line
    assert routed.json("get", "-A") == before
    routed.cli("apply", "-f", str(file), "-n", "default")


def test_the_api_passes_over_no_parameter_of_a_change(node):
    for path in (
        "leave?node=n2",
        "leave?dry_run=true",
        "open?node=n2",
        "forget?node=a&node=b",
        "apply?dry_run=false&dry_run=true",
    ):
        assert "parameter" in node.api("POST", path, documents(note("a", "b")), status=400)["errors"][0]["message"]


def test_delete(routed, tmp_path):
    """What another object needs is kept, unless forced: then its requests are answered 503."""
    assert "GS0116" in routed.cli("delete", "dr", "tools", code=1)[1]
    routed.cli("delete", "dr", "tools", "--force")
    assert routed.ask().status == 503
    routed.cli("delete", "vs", "tools")
    assert routed.ask().status == 200
    assert "GS0118" in routed.cli("delete", "vs", "tools", code=1)[1]


def test_delete_by_file(routed, tmp_path):
    path = write(tmp_path / "x.yaml", RULE, routes("tools", v1=1))
    assert len(routed.json("delete", "-f", path)["deleted"]) == 2
    assert routed.api("GET", "objects")["objects"] == []


def test_history_and_rollback(routed):
    routed.cli("split", "tools", "v1=0", "v2=100")
    routed.cli("rollback", "vs", "tools")
    assert versions(routed) == {"v1"}
    rows = routed.json("get", "vs", "tools", "--history")["history"]
    assert [r["state"] for r in rows[:3]] == ["current", "former", "former"]
    routed.cli("rollback", "vs", "tools", "--to", rows[1]["version"])
    assert versions(routed) == {"v2"}
    routed.cli("delete", "vs", "tools")
    routed.cli("rollback", "vs", "tools")  # brings it back
    assert versions(routed) == {"v2"}


def test_explain(routed):
    doc = routed.json("explain", "GET", "http://tools/x", "-H", "x-experiment: promptv2")
    assert doc["route"]["rule"]["name"] == "experiment"
    assert doc["answers"] == [{"percent": 100, "status": None}]
    assert len(routed.json("explain", "GET", "http://tools/")["explain"]) == 3  # host and two rules
    doc = routed.json("explain", "GET", "http://toolz/")
    assert (doc["answers"][0]["status"], doc["answers"][0]["flag"]) == (404, "NR")
    out, _ = routed.cli("explain", "GET", "http://tools/")
    assert "VirtualService default/tools" in out and "100.0 %" in out


def test_lists(routed):
    (row,) = routed.json("services")["services"]
    assert (row["service"], row["port"], row["healthy"], row["subsets"]) == ("tools", 80, 2, ["v1", "v2"])
    rows = routed.json("endpoints", "tools")["endpoints"]
    assert [(r["node"], r["state"], r["active"]) for r in rows] == [("n1", "healthy", 0)] * 2
    assert "tools" in routed.cli("services")[0] and "healthy" in routed.cli("endpoints")[0]
    assert "tools" in routed.cli("endpoints", "tols", code=1)[1]  # the nearest name


def test_limits(node):
    """16,384 objects in one change, 64 KiB an object."""
    too_many = documents(*[note(f"n{i}", "x") for i in range(16385)])
    assert "16384" in json.dumps(node.api("POST", "apply", too_many, 422))
    node.api("POST", "apply", documents(*[note(f"n{i}", "x") for i in range(257)]))
    fat = subsets("tools", *[f"v{i}" for i in range(100)])
    for s in fat["spec"]["subsets"]:
        s["labels"] = {f"l{k}": "x" * 60 for k in range(20)}
    assert "65536" in json.dumps(node.api("POST", "apply", documents(fat), 422))


def test_mirror_and_grpc_fault(node, one):
    abort = {
        "match": [{"uri": {"exact": "/abort"}}],
        **route("tools", v1=100),
        "fault": {"abort": {"grpcStatus": "UNAVAILABLE", "percentage": {"value": 100}}},
    }
    one.apply(node, RULE, routes("tools", abort, {**EVERYBODY, "mirror": {"host": "tools", "subset": "v2"}}))
    assert versions(node, 1, target="/mirrored") == {"v1"}
    wait_for("the copy", lambda: "/mirrored" in one.apps[1].targets())
    assert "mirrors 100 %" in node.cli("explain", "GET", "http://tools/")[0]
    assert node.ask("POST", "/abort").get("grpc-status") == "14"


def test_http_route(routed, one):
    rules = [
        {"matches": [{"path": {"value": path}}], "backendRefs": [{"name": name, "port": 80}]}
        for path, name in (("/a", "tools"), ("/a/b", "nowhere"))
    ]
    one.apply(
        routed,
        {
            "apiVersion": "gateway.networking.k8s.io/v1beta1",
            "kind": "HTTPRoute",
            "metadata": {"name": "r"},
            "spec": {"parentRefs": [{"group": "", "kind": "Service", "name": "tools"}], "rules": rules},
        },
    )
    assert [routed.ask("GET", path).status for path in ("/a", "/a/b", "/ab")] == [200, 500, 404]
    doc = routed.json("explain", "GET", "http://tools/a/b")
    assert (doc["route"]["rule"]["origin"], doc["answers"][0]["status"]) == ("default/r rules[1]", 500)
    assert {w["code"] for w in routed.json("analyze")["warnings"]} == {"GS0108", "GS0202"}
    assert "HTTPRoute default/r" in routed.cli("split", "tools", "v2=100", code=1)[1]
    assert "unchanged" in routed.cli("apply", "-", stdin=routed.cli("get", "httproute", "r", "-o", "yaml")[0])[0]
    routed.cli("delete", "httproute", "r")
    assert versions(routed) == {"v1"}
    routed.cli("rollback", "httproute", "r")
    assert routed.ask().status == 404


def test_rate_limit(node, one):
    one.apply(
        node,
        {
            "apiVersion": "gossamer.dev/v1",
            "kind": "RateLimit",
            "metadata": {"name": "r"},
            "spec": {"host": "tools", "limits": [{"requests": 3, "period": "3h"}]},
        },
    )
    responses = [node.ask() for _ in range(8)]  # a connection each, so on any worker
    assert [r.status for r in responses] == [200] * 3 + [429] * 5
    assert 0 < int(responses[-1].get("retry-after")) <= 3600
    assert "RateLimit default/r" in node.cli("why", responses[-1].get("x-request-id"))[0]
    assert "3 requests in 3h" in node.cli("explain", "GET", "http://tools/")[0]


def test_allow_unsupported(node):
    vs = routes("tools", EVERYBODY)
    vs["metadata"]["generateName"] = "tools-"
    delegating = {**vs, "metadata": {"name": "db"}, "spec": {"hosts": ["db"], "http": [{"delegate": {"name": "a"}}]}}
    text = documents(RULE, vs, delegating, {**vs, "kind": "Sidecar"}).decode()
    assert "spec.http[0].delegate" in node.cli("apply", "-", stdin=text, code=1)[1]
    warnings = node.cli("apply", "--allow-unsupported", "-", stdin=text)[1]
    assert all(f"warning {code}" in warnings for code in ("GS0103", "GS0109", "GS0222"))
    assert versions(node) == {"v1"} and len(node.api("GET", "objects")["objects"]) == 2
    for refused in (
        {**vs, "apiVersion": "security.istio.io/v1", "kind": "AuthorizationPolicy"},
        subsets("tools", "v1", "v2", trafficPolicy={"tls": {"mode": "SIMPLE", "credentialName": "a"}}),
        {**vs, "metadata": {"name": "n" * 400, "namespace": "n" * 400}},
    ):
        node.cli("apply", "--allow-unsupported", "-", stdin=documents(refused).decode(), code=1)


def test_a_folder_with_other_files(node, tmp_path):
    others = {
        "values": "proxy: { replicas: 3 }",
        "Chart": "{ apiVersion: v2, name: tools }",
        "patch": "[{ op: remove, path: /spec }]",
        "template": "{{- if .Values.x }}\nkind: Job",
        "kustomization": "patches: [{ target: { kind: VirtualService } }]",
        "pod": "kind: Pod\n{{- x }}\nsidecar.istio.io/inject: a",
        "stack": "AWS::EC2::InternetGateway: !Ref X",
        "mkdocs": "VirtualService: !x OpenTelemetry",
        "tasks": "{ // c\n kind: build }",
        "lock": "a: b\n" * 300000,
        "istio": "{ apiVersion: install.istio.io/v1alpha1, kind: IstioOperator }",
    }
    for name, text in others.items():
        (tmp_path / f"{name}.yaml").write_text(text)
    (tmp_path / "rule.yaml").write_bytes(documents(RULE))
    node.cli("analyze", str(tmp_path), code=1)
    assert "11 skipped" in node.cli("analyze", "--allow-unsupported", str(tmp_path))[0]
    assert node.cli("apply", "--allow-unsupported", str(tmp_path))[0].count(": skipped") == 11
    for text in (
        "kind: AuthorizationPolicy",
        "apiVersion: security.istio.io/v1",
        "[{ kind: PeerAuthentication }]",
        "{ apiVersion: security.istio.io/v1, kind: RequestAuthentication }",
        "{ apiVersion: networking.istio.io/v1, kind: VirtualServce }",
        "{ kind: VirtualServce, spec: {} }",
        "{ apiVersion: security.isto.io/v1, kind: RequestAuthentication }",
        "{ apiVersion: v1, kind: VirtualServce }",
        "{ apiVersion: gosamer.dev/v1, kind: RateLimit }",
        "{ ApiVersion: v1, Kind: AuthorizationPolicy }",
        "kind: AuthorizationPolicy\n  spec: {",
    ):
        node.cli("analyze", "--allow-unsupported", "-", stdin=text, code=1)


def test_findings_as_json_without_a_node(tmp_path):
    file = tmp_path / "a b.yaml"
    file.write_text("apiVersion: gossamer.dev/v1\nkind: Note\nmetadata: { name: a }\nspec: { text: a, txet: b }\n")
    (error,) = json.loads(cli("analyze", "-o", "json", str(file), code=1)[0])["errors"]
    assert [error[key] for key in ("code", "file", "line", "column")] == ["GS0102", str(file), 4, 18]


def test_explain_for_a_caller(node, one):
    one.apply(
        node,
        subsets("tools", "v1", "v2", trafficPolicy={"loadBalancer": {"simple": "ROUND_ROBIN"}}),
        routes("tools", {**EXPERIMENT, "match": [{"sourceNamespace": "shop"}]}, EVERYBODY),
    )
    assert "other callers" in node.cli("explain", "GET", "http://tools/", "--from", "tools")[0]
    out, _ = node.cli("explain", "GET", "http://tools.default/", "--from", "shop/cart")
    assert '"experiment" matches' in out and "round robin" in out


def test_explain_predicts_each_kind_of_request(mesh):
    app, other = mesh.app("v1"), mesh.app("outside")
    n = mesh.node([service("tools", v1=app), service("closed", v1=mesh.app("closed"))])
    to = [{"destination": {"host": "tools"}}]

    def on(path, **rule):
        return {"match": [{"uri": {"prefix": path}}], **rule}

    mesh.apply(
        n,
        subsets("tools", "v1", "v2"),
        routes(
            "tools",
            on("/ok", route=to),
            on("/moved", redirect={"uri": "/ok"}),
            on("/direct", directResponse={"status": 418}),
            on("/fault", route=to, fault={"abort": {"httpStatus": 502, "percentage": {"value": 100}}}),
            on("/cors", route=to, corsPolicy={"allowOrigins": [{"exact": "http://a"}]}),
            on("/rewritten", route=to, rewrite={"uri": "/ok/admin"}),
            on("/closed", route=[{"destination": {"host": "closed"}}]),
            on("/unknown", route=[{"destination": {"host": "unknown"}}]),
        ),
        manifest(
            "AuthorizationPolicy",
            "a",
            {"action": "DENY", "rules": [{"to": [{"operation": {"paths": ["/ok/admin", "/closed"]}}]}]},
        ),
    )
    preflight = [("Origin", "http://a"), ("Access-Control-Request-Method", "PUT")]
    seen = set()
    for method, url, fields in [
        *[
            ("GET", "http://tools" + path, [])
            for path in (
                "/ok",
                "/%6fk",
                "/x/../ok",
                "/ok/../x",
                "/moved",
                "/direct",
                "/fault",
                "/cors",
                "/ok/admin",
                "/rewritten",
                "/closed",
                "/unknown",
                "/no-rule",
            )
        ],
        *[
            ("GET", f"http://{host}/ok", [])
            for host in (
                "TOOLS.default.svc.cluster.local",
                f"tools:{n.outbound[1]}",
                "tools:81",
                "x.mesh",
                "tools.default:81",
                other.address,
                app.address,
            )
        ],
        ("OPTIONS", "http://tools/cors", preflight),
        ("GET", "http://tools/ok", [("x-gossamer-hops", "99")]),
        ("CONNECT", "tools:80", []),
        ("CONNECT", "tools:81", []),
    ]:
        [predicted] = n.json("explain", method, url, *[a for k, v in fields for a in ("-H", f"{k}: {v}")])["answers"]
        before = len(app.requests + other.requests)
        with n.client() as c:
            c.send(request(method, url, fields=fields))
            r = c.response_head("HEAD")
        reached = len(app.requests + other.requests) > before
        flag = (r.get("Proxy-Status") or "").partition('details="')[2].partition(" ")[0]
        assert (predicted["status"], predicted.get("flag", "")) == (None if reached else r.status, flag), (method, url)
        seen.add(predicted["status"])
    assert seen == {None, 200, 301, 403, 404, 418, 502, 503, 508}


def test_features_work_together(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n = mesh.node([service("tools", v1=a, v2=b)])
    split = [{"destination": {"host": "tools", "subset": v}, "weight": 50} for v in ("v1", "v2")]
    cors = {
        "corsPolicy": {"allowOrigins": [{"exact": "https://a.test"}]},
        "headers": {"response": {"set": {"x-copy": "%REQ(x-user)%"}}},
    }
    mesh.apply(
        n,
        manifest(
            "DestinationRule",
            "tools",
            {
                "host": "tools",
                "subsets": [{"name": v, "labels": {"version": v}} for v in ("v1", "v2")],
                "trafficPolicy": {"loadBalancer": {"consistentHash": {"httpCookie": {"name": "c", "ttl": "1h"}}}},
            },
        ),
        routes(
            "tools",
            {"match": [{"uri": {"exact": "/secure"}}], "redirect": {"scheme": "https"}},
            {"match": [{"uri": {"exact": "/old"}}], "redirect": {"uri": "/new"}},
            {"route": split, **cors},
        ),
        {
            "apiVersion": "gossamer.dev/v1",
            "kind": "RateLimit",
            "metadata": {"name": "r"},
            "spec": {
                "host": "tools",
                "limits": [{"requests": 1, "period": "3h", "match": [{"uri": {"exact": "/once"}}]}],
            },
        },
    )
    for first in [n.ask() for _ in range(6)]:
        cookie = [("Cookie", first.get("Set-Cookie").split(";")[0])]
        assert {n.ask(fields=cookie).body for _ in range(4)} == {first.body}
        assert first.all("Vary") == ["x-user", "Origin"]
    for target, status in (("/once", 200), ("/once", 429), ("/reset", 503)):
        r = n.ask("POST", target, fields=[("Origin", "https://a.test")], body=b"x")
        assert (r.status, r.get("Access-Control-Allow-Origin")) == (status, "https://a.test")
    own = f"tools:{n.outbound[1]}"
    assert [n.ask(target=t, host=own).get("Location") for t in ("/secure", "/old")] == [
        "https://tools/secure",
        f"http://{own}/new",
    ]
    assert "v1=50 v2=50" in n.cli("get", "vs", "tools", "--history")[0]


@pytest.mark.parametrize(
    "rule, code, text",
    [
        ({"match": [{"uri": {"prefix": "api"}}]}, 0, "every path begins"),
        ({"match": [{"uri": {"exact": "/a?b=1"}}]}, 0, "use queryParams"),
        ({"match": [{"method": {"exact": "get"}}]}, 0, "capitals"),
        ({"match": [{"scheme": {"exact": "https"}}]}, 0, "scheme http"),
        ({"match": [{"headers": {"a": {"exact": "1"}}, "withoutHeaders": {"a": {}}}]}, 0, "excludes"),
        ({"match": [{"port": 81}]}, 0, "no host has port 81"),
        ({"rewrite": {"authority": "a"}, "headers": {"request": {"set": {"Host": "b"}}}}, 1, "only one of the two"),
    ],
)
def test_rules_that_cannot_work(node, rule, code, text):
    vs = documents(routes("tools", {**rule, "route": [{"destination": {"host": "tools"}}]})).decode()
    assert text in "".join(node.cli("apply", "--dry-run", "-", stdin=vs, code=code))


def test_redirects_keep_a_forwarded_port(mesh):
    app, port = mesh.app("a"), (new_address(), 5181)
    n = mesh.node([service("tools", v1=app)], proxy={"forward": [{"listen": "%s:%d" % port, "to": "tools:80"}]})
    mesh.apply(
        n,
        routes(
            "tools",
            {"match": [{"uri": {"exact": "/old"}}], "redirect": {"uri": "/new"}},
            {"route": [{"destination": {"host": "tools"}}]},
        ),
    )
    app.raw = b"HTTP/1.1 307 S\r\nLocation: http://tools/new\r\nContent-Length: 0\r\n\r\n"
    with Client(port) as c:
        assert [c.ask(target=t, host="here:5181").get("Location") for t in ("/old", "/raw")] == [
            "http://here:5181/new"
        ] * 2


def test_an_instance_gets_the_host_of_a_forwarded_ports_client(mesh):
    def hosts_seen(host, port=5181):
        seen, app = set(), alone if port == 5181 else shared
        for ip in addresses:
            with Client((ip, port)) as c:
                assert c.ask(host=host, fields=[("gossamer-host", "forged")]).status == 200 and not app.requests[
                    -1
                ].get("gossamer-host")
            seen.add(app.requests[-1].get("Host"))
        return seen

    def policy(action, host, key="hosts"):
        return manifest(
            "AuthorizationPolicy", action.lower(), {"action": action, "rules": [{"to": [{"operation": {key: [host]}}]}]}
        )

    alone, shared, addresses = mesh.app("a"), mesh.app("b"), (new_address(), new_address())
    on_one_server = [
        service("pub", v1=shared),
        service("admin", port=9000, v1=shared),
        service("ops", namespace="other", v1=shared),
    ]
    for ip, services in zip(addresses, ([service("tools", v1=alone), *on_one_server], [])):
        n = mesh.node(
            services,
            external=[{"name": "out", "preserve_host": True, "targets": [f"http://{shared.address}"]}],
            proxy={
                "forward": [
                    {"listen": f"{ip}:{port}", "to": f"{to}:80"}
                    for port, to in enumerate(("tools", "out", "pub"), 5181)
                ]
            },
        )
    mesh.wait_endpoints("tools", {alone.address: "healthy"})
    mesh.wait_endpoints("pub", {shared.address: "healthy"})
    assert hosts_seen("s3.example:5181") == {"s3.example:5181"}
    for host in ("admin:9000", "admin", "ADMIN:1", "admin.default.svc.cluster.local", "ops.other:1"):
        assert hosts_seen(host) == {"tools"}  # one server may listen on both services' addresses
    for host in ("admin:9000", "admin", "admin:1", "ops", "alias.example"):
        assert hosts_seen(host, 5183) == {"pub"}
    for host in ("127.0.0.1:5183", "localhost:5183", "pub.default:5183"):
        assert hosts_seen(host, 5183) == {host}
    assert hosts_seen("s3.example", 5182) == {"out"}
    mesh.apply(n, policy("ALLOW", "tools"), policy("DENY", "localhost*"))
    assert [hosts_seen(h) for h in ("127.0.0.1:5181", "[::1]:5181", "s3.example", "localhost")] == [
        {"127.0.0.1:5181"},
        {"[::1]:5181"},
        {"tools"},
        {"tools"},
    ]
    mesh.apply(n, policy("ALLOW", "127.0.0.2*", "notHosts"))
    assert [hosts_seen(h) for h in ("127.0.0.1:5181", "127.0.0.2:5181")] == [{"127.0.0.1:5181"}, {"tools"}]
    mesh.apply(n, routes("tools", {"rewrite": {"authority": "tools"}, "route": [{"destination": {"host": "tools"}}]}))
    assert hosts_seen("127.0.0.1:5181") == {"tools"}


def test_no_spelling_avoids_a_rule_or_a_limit(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    mesh.apply(
        n,
        routes(
            "tools",
            {"match": [{"queryParams": {"debug": {"exact": "all"}}}], "directResponse": {"status": 403}},
            {"route": [{"destination": {"host": "tools"}}]},
        ),
        manifest(
            "RateLimit",
            "r",
            {
                "host": "tools",
                "limits": [
                    {
                        "requests": 1,
                        "period": "3h",
                        "match": [
                            {"queryParams": {"mode": {"exact": "slow"}}},
                            {"headers": {"x-mode": {"exact": "slow"}}},
                        ],
                    }
                ],
            },
        ),
    )
    assert [
        n.ask(target=f"/?{q}").status
        for q in ("d%65bug=all", "debug=%61ll", "debug=%61l", "mode=slow", "m%6Fde=sl%6fw")
    ] == [403, 403, 200, 200, 429]
    assert n.ask(fields=[("X_Mode", "slow")]).status == 429
