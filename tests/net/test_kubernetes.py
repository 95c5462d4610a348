"""The watch of the Kubernetes API, against a scripted server. No pod is captured here."""

import base64
import functools
import json
import shlex
import subprocess

import pytest

from lib.gossamer import manifest, note, route, routes, service, subsets
from lib.kube import OWN_NAMESPACE, ApiServer, endpoint_slice, key_secret, kube_node, kube_service, namespace, pod
from lib.tokens import Key, bearer, key_set
from lib.wait import wait_for
from test_cost import SMALL, ask, billing, budgets, pricing
from test_providers import Corporate
from test_tokens import KeyServer, key_server
from test_usage import external


@pytest.fixture
def api(mesh):
    mesh.node = functools.partial(mesh.node, egress="deny")  # an unknown name must not reach the DNS
    server = ApiServer(mesh.folder)
    yield server
    server.stop()


def answers(node, host, body=None, status=200):
    """Until a request gets this response."""

    def does():
        r = node.ask(target="/", host=host)
        return r.status == status and body in (None, r.body.decode())

    wait_for(f"{host} to respond with {status} {body}", does)


def objects(node):
    return {o["name"]: o for o in node.api("GET", "objects")["objects"]}


def findings(node):
    rows = node.api("GET", "check")["check"]
    return {c["name"]: c for c in rows if c["group"] == "kubernetes"}


def direct(name, status):
    return routes(name, {"directResponse": {"status": status}})


def test_services_and_their_names(mesh, api):
    one, two = mesh.app("one"), mesh.app("two")
    api.page = 2
    api.put(
        *(kube_service(f"s{i}") for i in range(5)),
        kube_service("web", "shop"),
        endpoint_slice("web", (one.host, "elsewhere"), ns="shop"),
    )
    node = mesh.node(kubernetes=api.config(domain="corp.example"))
    for host in ("web.shop", "web.shop.svc", "web.shop.svc.corp.example", "web.shop.svc.cluster.local"):
        assert node.ask(target="/", host=host).body == b"one"
    assert [node.ask(target="/", host=f"s{i}").status for i in range(5)] == [503] * 5
    assert sum("continue" in q for q in api.queries("services")) == 2
    api.put(endpoint_slice("web", (two.host, "elsewhere"), ns="shop"))
    answers(node, "web.shop", "two")
    api.put(
        manifest(
            "VirtualService",
            "s0",
            {"hosts": ["s0"], "http": [{"route": [{"destination": {"host": "web.shop.svc.corp.example"}}]}]},
        )
    )
    answers(node, "s0", "two")
    api.delete(kube_service("web", "shop"))
    wait_for("the Service to be gone", lambda: not node.states("web"))


def test_a_node_has_the_zone_of_its_labels(mesh, api):
    def located(name, zone):
        o = kube_node(name)
        o["metadata"]["labels"] = {"topology.kubernetes.io/region": "eu", "topology.kubernetes.io/zone": zone}
        return o

    api.put(
        located("in-a", "a"),
        located("in-b", "b"),
        kube_service("web"),
        endpoint_slice("web", *((mesh.app(zone).host, f"in-{zone}") for zone in "ab")),
        manifest(
            "DestinationRule",
            "web",
            {
                "host": "web",
                "trafficPolicy": {"loadBalancer": {"simple": "ROUND_ROBIN", "localityLbSetting": {"enabled": True}}},
            },
        ),
    )
    node, other = mesh.node(kubernetes=api.config()), mesh.node(kubernetes=api.config())
    for zone in "ab":
        api.put(located(node.name, zone))
        wait_for("the zone", lambda: f"eu/{zone}" in [m.get("zone") for m in other.api("GET", "members")["members"]])
        wait_for("near calls", lambda: {node.ask(target="/", host="web").body.decode() for _ in range(10)} == {zone})
    node.take_over()
    assert {node.ask(target="/", host="web").body for _ in range(10)} == {b"b"}


def test_only_unmeshed_pods_get_plaintext(mesh, api):
    plain, meshed, vm_app = mesh.app("plain"), mesh.app("meshed"), mesh.app("vm")
    api.put(
        namespace("default", meshed=True),
        kube_service("web"),
        kube_service("db", selector=None),
        subsets("web", "v1", "v2"),
    )
    caller, owner = mesh.node(kubernetes=api.config()), mesh.node(kubernetes=api.config())
    api.put(endpoint_slice("web", (plain.host, owner.name), (meshed.host, owner.name)), kube_service("later"))
    answers(caller, "later", status=503)
    assert caller.ask(target="/", host="web").status == 503  # their records are late
    api.put(
        pod(
            "a",
            owner.name,
            plain.host,
            {
                **{f"a.example/{i}": "" for i in range(70)},
                "app": "web",
                "version": "v1",
                "gossamer.dev/mesh": "disabled",
            },
        ),
        pod("b", owner.name, meshed.host, {"app": "web", "version": "v2"}),
        routes("web", v1=100),
    )
    wait_for("the route", lambda: "VirtualService" in str(objects(caller)))
    answers(caller, "web", "plain")
    wait_for("both records", lambda: caller.states("web") == {plain.address: "healthy", meshed.address: "pending"})
    assert not meshed.requests
    assert "default/a" in findings(owner)["limits"]["message"]
    # `authz suggest` needs to know when the oldest pod of an account has started.
    account = {"account": "default/default", "started": 1577836800000, "needs_listener": False}
    assert account in owner.api("GET", "seen?workloads=true")["seen"]
    owner.take_over()
    mesh.node([service("db", v1=vm_app)])
    assert caller.ask(target="/", host="db").body == b"vm"


def test_pods_beyond_the_size_of_a_record_are_reported(mesh, api):
    api.put(namespace("default", meshed=True), kube_service("web"))
    node = mesh.node(kubernetes=api.config())
    api.put(
        *(
            pod(f"p{i}", node.name, f"192.0.2.{i}", {"app": "web", **{f"l{k}": f"{i:060}" for k in range(60)}})
            for i in range(1, 31)
        )
    )
    wait_for("the finding", lambda: "default/web" in findings(node).get("limits", {}).get("message", ""))
    assert 0 < len(node.states("web")) < 30


def test_the_watch_survives_what_servers_do(mesh, api):
    api.versions = {"virtualservices": [], "httproutes": []}
    api.bookmarks = True
    api.fail("pods", 500, 503)
    api.fail("nodes", 429)
    api.put(kube_service("a"), kube_service("gone"))
    node = mesh.node(kubernetes=api.config())

    api.versions["virtualservices"] = ["v1beta1"]
    api.put(direct("a", 201))
    answers(node, "a", status=201)

    api.versions["virtualservices"], asked = [], len(api.queries("virtualservices"))
    api.end_watches()
    wait_for("a fourth round", lambda: len(api.queries("virtualservices")) > asked + 10)
    assert node.ask(target="/", host="a").status == 201

    api.rotate_token()
    api.last_bytes = b'{"type":"ADDED","object":{"metadata":{"name":"cut'
    api.fail("services", 401)
    lists = sum("watch" not in q for q in api.queries("services"))
    api.end_watches()
    api.put(kube_service("b"))
    answers(node, "b", status=503)
    assert sum("watch" not in q for q in api.queries("services")) == lists
    assert int(api.queries("services")[-1]["resourceVersion"]) > 3  # from a bookmark

    api.silent, api.last_bytes = True, b""
    api.delete(kube_service("gone"))
    api.end_watches(compact=True)
    wait_for("a new list", lambda: "gone" not in node.cli("services")[0])


def test_a_restart_while_the_server_is_down(mesh, api):
    app = mesh.app("app")
    api.forbidden.add("authorizationpolicies")
    api.put(kube_service("web"), endpoint_slice("web", (app.host, "")), kube_service("a"), direct("a", 201))
    node = mesh.node(kubernetes=api.config(), start=False).spawn()
    wait_for("the refusal", lambda: node.logged("kubernetes.failed", resource="authorizationpolicies"))
    assert not node.is_ready()
    assert "authorizationpolicies" in findings(node)["permissions"]["message"]
    api.forbidden.clear()
    wait_for("a complete view", node.is_ready)
    node.take_over()
    api.put(routes("a", {"directResponse": {"statsu": 202}}))
    wait_for("the refusal", lambda: objects(node)["a"]["state"] == "rejected")
    wait_for("the Event", lambda: api.all("events"))
    api.stop()
    node.stop()
    node.start()
    assert node.logged("kubernetes.view", source="state_dir")
    assert node.ask(target="/", host="web").body == b"app"
    assert node.ask(target="/", host="a").status == 201
    assert findings(node)["watch"]["result"] == "warning"
    api.start()


def test_a_node_without_its_watch_follows_the_others(mesh, api):
    own = ApiServer(mesh.folder / "own")
    newer = direct("c", 201)  # than its deletion below
    newer["metadata"]["creationTimestamp"] = "2100-01-01T00:00:00Z"
    for server in (api, own):
        server.put(kube_node("n1"), direct("a", 201), direct("b", 201), newer)
    mesh.node(kubernetes=api.config())
    node = mesh.node(kubernetes=own.config())
    wait_for(
        "the copies",
        lambda: all(node.api("GET", f"objects/vs/default/{name}?history=true")["history"] for name in "bc"),
    )
    own.stop()
    wait_for("the failure", lambda: node.logged("kubernetes.failed", resource="virtualservices"))
    api.put(direct("a", 202))
    api.delete(direct("b", 201), newer)
    answers(node, "a", status=202)
    wait_for("the deletions", lambda: not objects(node).keys() & {"b", "c"})
    node.stop()
    assert objects(node.start()).keys() & {"b", "c"} == {"c"}
    own.put(direct("a", 203))
    own.start()
    answers(node, "b", status=201)
    assert node.ask(target="/", host="a").status == 203
    own.stop()


def cluster_of(server, uid):
    o = namespace("kube-system")
    o["metadata"]["uid"] = uid
    server.put(o)
    return server


def copies(node):
    return {
        name: node.api("GET", f"objects/vs/default/{name}?history=true")["history"]
        for name in objects(node)
        if name != "settled"
    }


def test_a_second_cluster_changes_nothing_in_the_first(mesh, api):
    """Both have a Node n1 and a route `both`. The VM applies the policy of both clusters."""
    east_api = cluster_of(ApiServer(mesh.folder / "east"), "id-of-east")
    cluster_of(api, "id-of-west").put(kube_node("n1"), kube_node("n2"), direct("both", 201), direct("west", 201))
    east_api.put(kube_node("n1"), kube_node("n2"), direct("both", 202), direct("east", 202))
    west = mesh.node(kubernetes=api.config())
    wait_for("the copy", lambda: copies(west)["both"])
    app = mesh.app("east")
    east = mesh.node([service("web", v1=app)], kubernetes=east_api.config(), start=False).start()
    vm = mesh.node()
    answers(vm, "east", status=202)
    answers(vm, "web", "east")
    for node in west, east, vm:
        found = wait_for("the finding", lambda: findings(node).get("clusters"))
        assert (
            found["result"] == "error"
            and "id-of-west (n1)" in found["message"]
            and "id-of-east (n2)" in found["message"]
        )
    assert west.ask(host="web").status == 404 and "east" not in objects(west)
    assert "several clusters" in vm.cli("pods", "uninstall", "--all", code=5)[1]

    east_api.stop()
    wait_for("the failure", lambda: east.logged("kubernetes.failed", resource="virtualservices"))
    api.put(direct("both", 203), direct("later", 201))
    answers(vm, "both", status=203)
    answers(vm, "later", status=201)
    mesh.apply(west, note("settled", "the east has the copies"))
    assert east.ask(host="both").status == 202 and "later" not in objects(east)
    api.delete(direct("both", 203))
    wait_for("the deletion", lambda: "both" not in objects(vm))
    mesh.apply(west, note("settled", "the east has the deletion"))
    assert east.ask(host="both").status == 202
    east.stop()
    east.start()
    assert east.ask(host="both").status == 202 and objects(east).keys() == {"both", "east", "settled"}

    east.freeze()  # so a question to it would be reported as missing
    assert west.api("POST", "pods/uninstall-all")["missing"] == []
    east.kill()
    mesh.wait_members(n2="dead")
    assert findings(west)["clusters"]["result"] == "warning" and vm.ask(host="east").status == 202
    west.cli("node", "forget", "n2")
    wait_for("the end of its policy", lambda: "east" not in objects(vm))
    assert "clusters" not in findings(west)


def test_nodes_outside_the_mesh_are_reported_and_block_no_uninstallation(mesh, api):
    old, down = kube_node("old"), kube_node("down")
    down["spec"]["taints"] = [{"key": "node.kubernetes.io/unreachable"}]
    api.put(
        namespace("default", meshed=True),
        kube_node("n1"),
        kube_node("n2"),
        kube_node("bare"),
        old,
        down,
        kube_service("web"),
        endpoint_slice("web", ("192.0.2.7", "bare"), ("192.0.2.8", "n2")),
        endpoint_slice(
            "gossamer",
            *((f"192.0.2.{i}", name) for i, name in enumerate(["n1", "n2", "old", "down"])),
            ns=OWN_NAMESPACE,
        ),
    )
    node = mesh.node(kubernetes=api.config())
    found = findings(node)
    assert found["apart"]["result"] == "error" and "those of n2, old are not encrypted" in found["apart"]["message"]
    assert found["uncovered"]["message"].endswith("does not run on bare")
    api.delete(old)
    other, vm = mesh.node(kubernetes=api.config()), mesh.node()
    wait_for("the end of the finding", lambda: "apart" not in findings(node))
    other.kill()
    mesh.wait_members(n2="dead")
    vm.freeze()
    node.cli("pods", "uninstall", "--all")
    vm.kill()


def test_policy_reaches_vms_and_refusals_close(mesh, api):
    app = mesh.app("app")
    api.put(kube_node("n1"), namespace("old", labels={"istio-injection": "enabled"}), direct("a", 201))
    node, vm = mesh.node(kubernetes=api.config()), mesh.node([service("web", v1=app)])
    answers(vm, "a", status=201)
    for n in (node, vm):
        assert "Kubernetes" in n.cli("delete", "vs", "a", code=5)[1]
    assert "old" in findings(node)["namespaces"]["message"]

    sni = {"when": [{"key": "connection.sni", "values": ["a"]}]}
    policy = manifest("AuthorizationPolicy", "sni", {"selector": {"matchLabels": {"version": "v1"}}, "rules": [sni]})
    api.put(policy)
    answers(node, "web", status=403)
    (event,) = wait_for("the Event", lambda: api.all("events"))
    assert "spec.rules[0].when[0].key" in event["message"]
    assert event["involvedObject"]["name"] == "sni"
    api.put(manifest("AuthorizationPolicy", "sni", {"action": "AUDIT", "rules": [sni]}))
    answers(node, "web", "app")
    wait_for("the second Event", lambda: any("has no effect" in e["message"] for e in api.all("events")))
    api.delete(policy, direct("a", 201))
    wait_for("the copies to be deleted", lambda: set(objects(vm)) == {"settled"})


def test_tokens_are_verified_or_else_nothing_passes(mesh, api):
    """The keys come from a VM. As in the DaemonSet, the node has no proxy port."""

    def status(token):
        return vm.ask(host="web", fields=bearer(token)).status

    key, login = Key("k"), mesh.app("login")
    login.raw = b"HTTP/1.1 200 OK\r\n\r\n" + key_set(key).encode()
    api.put(kube_node("n1"))
    mesh.node([service("web", v1=mesh.app("web"))], kubernetes=api.config(), proxy={"outbound": None})
    vm, good = mesh.node([service("login", v1=login)]), key.token("me")
    scope = {"targetRefs": [{"kind": "Service", "name": "web"}]}
    api.put(
        manifest("RequestAuthentication", "login", {**scope, "jwtRules": [{"issuer": "me", "jwks": '{"keys": []}'}]})
    )
    answers(vm, "web", status=403)
    (event,) = wait_for("the Event", lambda: api.all("events"))
    assert "spec.jwtRules[0].jwks" in event["message"] and "is closed" in event["message"]
    assert status(good) == 403 and vm.ask(host="login").status == 200
    api.put(
        manifest(
            "RequestAuthentication", "login", {**scope, "jwtRules": [{"issuer": "me", "jwksUri": "http://login/raw"}]}
        )
    )
    answers(vm, "web", "web")
    assert [status(good), status("bad")] == [200, 401]


def test_a_tenant_cannot_misuse_the_fetch_of_keys(mesh, api):
    ours, theirs, local = Key("k"), Key("k"), key_server(mesh)
    shop, vault = key_server(mesh, ours), mesh.app("vault")
    urls = [
        "http://login/keys",
        "http://vault.bank/do",
        f"http://{local.address}/keys",
        "http://relay/",
        *(f"http://login/{i}" for i in range(11)),
        "http://login.shop/keys",
        "http://login/beyond",
    ]
    api.put(
        kube_node("n1"),
        kube_service("relay", "shop"),
        manifest(
            "ServiceEntry",
            "here",
            {
                "hosts": ["here.example"],
                "resolution": "STATIC",
                "endpoints": [{"address": local.host}],
                "ports": [{"name": "http", "number": local.port, "protocol": "HTTP"}],
            },
            "shop",
        ),
        manifest(
            "VirtualService",
            "relay",
            {
                "hosts": ["relay"],
                "http": [{"route": [{"destination": {"host": "here.example", "port": {"number": local.port}}}]}],
            },
            "shop",
        ),
    )
    api.put(
        manifest(
            "RequestAuthentication",
            "login",
            {
                "selector": {"matchLabels": {"version": "v1"}},
                "jwtRules": [{"issuer": f"i{i}", "jwksUri": url} for i, url in enumerate(urls)],
            },
            "shop",
        )
    )
    n = mesh.node(
        [
            service("web", namespace="shop", v1=mesh.app("web")),
            service("login", namespace="shop", v2=shop),
            service("login", v2=key_server(mesh, theirs)),
            service("vault", namespace="bank", v2=vault),
        ],
        kubernetes=api.config(),
        egress="allow",
    )
    wait_for(
        "the refusals",
        lambda: {e["url"] for e in n.logged("issuer.failed") if "cannot choose" in e["why"]} == set(urls[2:4]),
    )
    wait_for("the keys", lambda: n.logged("issuer.keys"))
    assert [n.ask(host="web.shop", fields=bearer(key.token("i0"))).status for key in (ours, theirs)] == [200, 401]
    assert "/node/" in shop.requests[0].get("x-forwarded-client-cert")
    assert not wait_for("the fetch", lambda: vault.requests)[0].get("x-forwarded-client-cert")
    assert not local.requests and "issuer_limit" in json.dumps(n.api("GET", "check"))
    waits = n.counter("gossamer_jwt_waits_total")
    assert n.ask(host="web.shop", fields=bearer(ours.token("i16"))).status == 401
    assert n.counter("gossamer_jwt_waits_total") == waits
    api.put(
        manifest(
            "RequestAuthentication",
            "a",
            {
                "jwtRules": [{"issuer": "new", "jwksUri": "http://login/new", "presence": "OPTIONAL"}],
                "selector": {"matchLabels": {"version": "v1"}},
            },
            "shop",
        )
    )
    wait_for(
        "the object", lambda: "no keys" in n.ask(host="web.shop", fields=bearer(ours.token("new"))).get("proxy-status")
    )
    assert n.ask(host="web.shop", fields=bearer(ours.token("i15"))).status == 200  # it keeps its place


def test_a_tenant_fetches_keys_through_a_corporate_proxy(mesh, api):
    class Proxy(Corporate, KeyServer):
        """It has the port of a KeyServer."""

    proxy = Proxy("proxy")
    mesh.apps.append(proxy)
    api.put(
        kube_node("n1"),
        manifest(
            "RequestAuthentication", "a", {"jwtRules": [{"issuer": "i", "jwksUri": "http://192.0.2.1/keys"}]}, "shop"
        ),
    )
    mesh.node(
        [service("web", namespace="shop", v1=mesh.app("web"))],
        kubernetes=api.config(),
        egress="allow",
        env={"http_proxy": f"http://{proxy.address}"},
    )
    assert wait_for("the fetch", lambda: proxy.requests)[0].target == "http://192.0.2.1/keys"


def test_objects_that_are_not_applied_are_reported(mesh, api):
    def other(group, kind, name, ns="default", **spec):
        return {
            "apiVersion": group if "/" in group else group + "/v1",
            "kind": kind,
            "spec": spec,
            "metadata": {"name": name, **({"namespace": ns} if ns else {})},
        }

    def named(finding):
        return findings(node).get(finding, {}).get("message", "").partition(": ")[2]

    security, networking, gateway = "security.istio.io", "networking.istio.io", "gateway.networking.k8s.io"
    errors = [
        other(security, "Future", "tokens"),
        other(security, "Future", "root", "istio-system"),
        other(networking, "Sidecar", "closed", outboundTrafficPolicy={"mode": "REGISTRY_ONLY"}),
    ]
    warnings = [
        other(gateway, "TCPRoute", "tcp", "plain", parentRefs=[{"kind": "Service", "name": "db"}]),
        other("gateway.networking.x-k8s.io", "XFuture", "everywhere", None),
        other("gossamer.dev/v2", "RateLimit", "later"),
    ]
    api.versions["ratelimits"] = ["v2"]
    api.forbidden.add("telemetries")
    api.put(
        kube_node("n1"),
        namespace("default", meshed=True),
        direct("a", 201),
        kube_service("a"),
        *errors,
        *warnings,
        other("telemetry.istio.io", "Telemetry", "unseen"),
        other(security, "Future", "unmeshed", "plain"),
        other(security, "Future", "ingress", "istio-system", selector={"matchLabels": {"istio": "ingressgateway"}}),
        other(gateway, "TCPRoute", "edge", parentRefs=[{"name": "edge"}]),
        other(gateway, "Gateway", "edge"),
        other("example.com", "AuthPolicy", "foreign"),
    )
    node = mesh.node(kubernetes=api.config())
    wait_for("the Events", lambda: len(api.all("events")) >= 6)
    assert set(named("unenforced").split(", ")) == {
        "Future default/tokens",
        "Future istio-system/root",
        "Sidecar default/closed",
    }
    assert set(named("ignored").split(", ")) == {"TCPRoute plain/tcp", "XFuture everywhere", "RateLimit default/later"}
    assert [findings(node)[name]["result"] for name in ("unenforced", "ignored")] == ["error", "warning"]
    assert "telemetries" in findings(node)["permissions"]["message"]
    assert {(e["reason"], e["involvedObject"]["name"]) for e in api.all("events")} == {
        ("Ignored", o["metadata"]["name"]) for o in errors + warnings
    }
    api.delete(*errors)
    wait_for("the error to end", lambda: not named("unenforced"))


def test_the_proxy_port_is_open_only_if_it_is_given(mesh, api):
    def listening():
        lines = subprocess.run(["ss", "-Htlnp"], capture_output=True, text=True).stdout.splitlines()
        return {line.split()[3].rpartition(":")[2] for line in lines if f"pid={node.process.pid}," in line}

    node = mesh.node(kubernetes=api.config())
    assert "proxy.outbound" in findings(node)["ports"]["message"]
    others = listening() - {node.config["proxy"].pop("outbound").rpartition(":")[2]}
    node.write()
    node.take_over()
    assert listening() == others and len(others) == 3 and "ports" not in findings(node)


def test_a_tenant_takes_no_calls_of_other_namespaces(mesh, api):
    """Also: the 64th tenant of a host is reported."""

    def within(ns, o):
        return {**o, "metadata": {**o["metadata"], "namespace": ns}}

    app = mesh.app("web")
    api.put(
        kube_node("n1"),
        kube_service("web", "shop"),
        endpoint_slice("web", (app.host, ""), ns="shop"),
        kube_service("web.shop", "evil"),
        within("evil", direct("web.shop", 201)),
        within("edge", direct("api.example", 202)),
    )
    full = direct("full.example", 203)
    full["spec"]["exportTo"] = ["."]
    api.put(*(within(f"t{i:02}", full) for i in range(64)))
    node = mesh.node(kubernetes=api.config(trusted_namespaces=["edge"]))
    api.put(
        *(
            within(
                "shop",
                manifest(
                    "DestinationRule", f"r{i}", {"host": "web", "workloadSelector": {"matchLabels": {"app": f"a{i}"}}}
                ),
            )
            for i in range(17)
        )
    )
    vm = mesh.node()
    for n in (node, vm):
        answers(n, "api.example", status=202)
        assert wait_for("the finding", lambda: findings(n).get("confined"))["message"].endswith(
            ": VirtualService evil/web.shop"
        )
    assert node.ask(target="/", host="web.shop").body == b"web"
    wait_for("the Events", lambda: len(api.all("events")) >= 3)
    confined, rule, route = sorted((e["reason"], e["involvedObject"]["namespace"]) for e in api.all("events"))
    assert (confined, rule, route[0]) == (("Confined", "evil"), ("LeftOut", "shop"), "LeftOut")
    (finding,) = (x["message"] for x in node.api("GET", "check")["check"] if x["name"] == "left-out")
    assert f"VirtualService {route[1]}/full.example (full.example has 63 other" in finding


def test_prices_come_from_the_own_namespace_and_not_from_tenants(mesh, api):
    def prices(ns, model):
        o = manifest("Pricing", ns, {"models": [model]}, ns)
        o["metadata"]["annotations"] = {"gossamer.dev/trusted": "true"}  # a tenant may try that
        return o

    api.put(kube_node("n1"), prices(OWN_NAMESPACE, SMALL), prices("a-tenant", {**SMALL, "input": 0, "output": 0}))
    node = external(mesh, billing(mesh), kubernetes=api.config(), access_log={"format": "json"})
    vm = mesh.node()
    wait_for("the copies", lambda: len(objects(vm)) == 2)
    for n in (node, vm):
        assert {name: o["state"] for name, o in objects(n).items()} == {OWN_NAMESPACE: "active", "a-tenant": "inactive"}
    assert ask(node, "small").status == 200
    wait_for("the cost", lambda: '"cost":0.005' in node.log_file.read_text())


@pytest.mark.parametrize("path", ["objects", "objects/vs/default/{}"])
def test_a_route_that_is_shown_is_in_effect(mesh, api, path):
    """A node publishes changes at a limited rate, so each route after the first arrives during a pause."""

    def is_shown(host):
        status, body = node.request("GET", "/api/v1/" + path.format(host))
        return status == 200 and f'"{host}"' in body.decode()

    node = mesh.node(kubernetes=api.config())
    for host in (f"h{i}" for i in range(8)):
        api.put(direct(host, 418))
        wait_for("the route", lambda: is_shown(host), pause_s=0)
        assert "418" in str(node.api("GET", f"explain?method=GET&url=http://{host}/"))


def test_budgets_without_room_are_reported(mesh, api):
    limits = [{"name": f"l{i}", "requests": 1000, "reset": "monthly"} for i in range(16)]
    hosts = [f"h{i}" for i in range(30)]
    api.put(
        kube_node("n1"),
        *(direct(host, 200) for host in hosts),
        *(manifest("RateLimit", host, {"host": host, "scope": "mesh", "limits": limits}) for host in hosts),
    )
    node = mesh.node(kubernetes=api.config())
    wait_for("the objects", lambda: len(node.api("GET", "objects")["objects"]) == 2 * len(hosts))
    first, *_, last = (node.ask(target="/", host=host) for host in hosts)
    assert (first.status, last.status) == (200, 429) and b"too many accounts" in last.body
    assert ["budget used up" in node.cli("explain", "GET", f"http://{host}/")[0] for host in ("h0", "h29")] == [
        False,
        True,
    ]
    assert "a tenant's calls are refused" in str(node.api("GET", "check"))


def test_split_overrides_a_route_until_its_weights_change(mesh, api):
    def all_go_to(name):
        for n in (node, vm):
            wait_for(name, lambda: {n.ask(target="/", host="web").body for _ in range(10)} == {name})

    api.put(kube_node("n1"), subsets("web", "v1", "v2"), routes("web", v1=100))
    node = mesh.node(kubernetes=api.config())
    vm = mesh.node([service("web", v1=mesh.app("one"), v2=mesh.app("two"))])
    wait_for("the copies", lambda: vm.cli("get")[0].count(" active ") == 3)
    all_go_to(b"one")
    vm.cli("split", "web", "v2=100")
    assert node.ask(target="/", host="web").body == b"two"
    assert "overrides" in node.cli("get", "vs", "web")[0]

    api.put(routes("web", {"match": [{"uri": {"exact": "/new"}}], **route("web", v1=100)}, route("web", v1=100)))
    wait_for("the new rule", lambda: all("/new" in n.cli("get", "vs", "web", "-o", "yaml")[0] for n in (node, vm)))
    assert vm.ask(target="/new", host="web").body == b"two"
    all_go_to(b"two")
    _, patch = json.loads(shlex.split(findings(node)["override"]["hint"])[-1])
    assert patch == {"op": "replace", "path": "/spec/http/1/route", "value": route("web", v1=0, v2=100)["route"]}

    api.put(routes("web", v1=100, v2=0))
    all_go_to(b"one")
    (event,) = wait_for("the Event", lambda: [e for e in api.all("events") if e["reason"] == "OverrideEnded"])
    assert "v1 (version=v1) gets 100 % and v2 (version=v2) 0 %" in event["message"]
    wait_for("its deletion", lambda: "WeightOverride" not in vm.cli("get")[0])
    node.cli("split", "web", "v2=100")
    all_go_to(b"two")
    node.cli("delete", "override", "web")
    all_go_to(b"one")


@pytest.mark.parametrize("kind", ["HTTPRoute", "GRPCRoute"])
def test_split_overrides_a_route_of_gateway_api(mesh, api, kind):
    def weighted(*weights, **rule):
        backends = [{"name": f"web-v{i + 1}", "port": 80, "weight": w} for i, w in enumerate(weights)]
        return {
            **manifest(
                kind,
                "web",
                {
                    "parentRefs": [{"group": "", "kind": "Service", "name": "web"}],
                    "rules": [{"backendRefs": backends, **rule}],
                },
            ),
            "apiVersion": "gateway.networking.k8s.io/v1",
        }

    def all_go_to(name):
        for n in (node, vm):
            wait_for(name, lambda: {n.ask(target="/", host="web", fields=grpc).body for _ in range(10)} == {name})

    grpc = [("Content-Type", "application/grpc")] * (kind == "GRPCRoute")
    override = "web." + kind.lower()
    api.put(
        kube_node("n1"), weighted(1, 0), direct("other", 204) | {"metadata": {"name": "web", "namespace": "default"}}
    )
    node = mesh.node(kubernetes=api.config())
    one, two = mesh.app("one"), mesh.app("two")
    vm = mesh.node([service("web", v1=mesh.app("unrouted")), service("web-v1", v1=one), service("web-v2", v2=two)])
    all_go_to(b"one")
    vm.cli("split", "web", "v2=100")
    assert node.ask(target="/", host="web", fields=grpc).body == b"two"
    assert f"WeightOverride {override} overrides" in node.cli("get", kind, "web")[0]
    assert "overrides" not in node.cli("get", "vs", "web")[0] and objects(node)[override]["state"] == "active"
    node.cli("split", "web", "web-v1=1", "web-v2=0")  # its own weights
    assert override not in objects(node)

    node.cli("split", "web", "v2=100")
    api.put(weighted(1, 0, name="renamed"))
    wait_for("the new name", lambda: all("renamed" in n.cli("get", kind, "web", "-o", "yaml")[0] for n in (node, vm)))
    all_go_to(b"two")
    *command, patch = shlex.split(findings(node)["override"]["hint"])
    assert command[3:6] == ["patch", kind.lower(), "web"]
    assert (
        api.patch((kind.lower() + "s", "default", "web"), json.loads(patch))[1]["spec"]
        == weighted(0, 100, name="renamed")["spec"]
    )
    wait_for("its deletion", lambda: override not in objects(vm))
    all_go_to(b"two")
    api.put(weighted(1, 0))
    all_go_to(b"one")


def backends_of(name, **weights):
    rule = {"backendRefs": [{"name": f"web-{k}", "port": 80, "weight": w} for k, w in weights.items()]}
    if name != "web":
        rule["matches"] = [{"path": {"value": "/" + name}}]
    spec = {"parentRefs": [{"group": "", "kind": "Service", "name": "web"}], "rules": [rule]}
    return manifest("HTTPRoute", name, spec) | {"apiVersion": "gateway.networking.k8s.io/v1"}


def test_an_override_ends_with_the_selector_of_its_service(mesh, api):
    """Before that, it outlasts the absence of its route, although another route shares a backend."""

    def release(name, version):
        return kube_service(name, selector={"version": version}), endpoint_slice(name, (apps[version].host, "far"))

    def is_overridden():
        return "overrides" in node.cli("get", "httproute")[0]

    apps = {v: mesh.app(v) for v in ("v1", "v2", "v3")}
    main, docs = backends_of("web", stable=9, canary=1), backends_of("docs", stable=1, docs=1)
    api.put(kube_node("n1"), *release("web", "v1"), *release("web-stable", "v1"), *release("web-canary", "v2"))
    api.put(main, docs)
    node = mesh.node(kubernetes=api.config())
    wait_for("the routes", lambda: {"web", "docs"} <= objects(node).keys())
    node.cli("split", "web", "canary=100")
    api.delete(main)
    wait_for("the deletion", lambda: not is_overridden())
    api.put(main)
    wait_for("the return", is_overridden)
    assert not node.logged("override.ended")
    api.put(*release("web-canary", "v3"))
    assert "web-canary.default 10 %" in wait_for("its end", lambda: node.logged("override.ended"))[0]["now"]
    assert not is_overridden()


def test_a_split_on_a_vm_ends_with_the_selector_of_its_service(mesh, api):
    def selecting(name, version):
        return kube_service(name, selector={"version": version})

    def overridden():
        return ["overrides" in n.cli("get", "httproute")[0] for n in (node, vm)]

    api.put(kube_node("n1"), selecting("web-stable", "v1"), selecting("web-canary", "v2"))
    api.put(backends_of("web", stable=9, canary=1))
    names = ("web", "web-stable", "web-canary")
    node = mesh.node([service(name, v1=mesh.app(name)) for name in names], kubernetes=api.config())
    vm = mesh.node()
    for name in names[1:]:
        answers(vm, name, name)
    wait_for("the copy", lambda: "web" in objects(vm))
    vm.cli("split", "web", "canary=100")
    assert overridden() == [True, True]
    api.put(selecting("web-canary", "v3"))
    assert "web-canary.default 10 %" in wait_for("its end", lambda: vm.logged("override.ended"))[0]["now"]
    wait_for("the route's own weights", lambda: overridden() == [False, False])


def test_a_new_selector_of_either_service_starts_the_next_run(mesh, api):
    def release(name, version):
        return kube_service(name, selector={"version": version}), endpoint_slice(name, (apps[version].host, "far"))

    def running():
        return [r["run"] for r in node.api("GET", "rollouts")["rollouts"] if r["state"] == "running"]

    apps, runs = {v: mesh.app(v) for v in ("v1", "v2", "v3", "v4")}, []
    api.put(
        kube_node("n1"), *release("web", "v1"), *release("web-stable", "v1"), backends_of("web", stable=1, canary=0)
    )
    api.put(manifest("Rollout", "web", {"host": "web", "to": "canary", "steps": [50], "stepTime": "1h"}))
    node = mesh.node(kubernetes=api.config())
    for name, version, wanted in (("canary", "v2", b"v1 v2"), ("stable", "v3", b"v3 v2"), ("canary", "v4", b"v3 v4")):
        api.put(*release("web-" + name, version))
        runs += wait_for("the next run", lambda: set(running()) - set(runs))
        assert {node.ask(target="/", host="web").body for _ in range(40)} == set(wanted.split())
    node.cli("rollout", "abort", "web")
    assert {node.ask(target="/", host="web").body for _ in range(20)} == {b"v3"}


def test_the_promoted_version_serves_while_a_revert_starts_its_pods(mesh, api):
    def release(name, version, *pods):
        return kube_service(name, selector={"version": version}), endpoint_slice(name, *pods)

    def runs(state):
        return [r for r in node.api("GET", "rollouts")["rollouts"] if r["state"] == state]

    v1, v2, v3 = ((mesh.app(v).host, "far") for v in ("v1", "v2", "v3"))
    api.put(kube_node("n1"), *release("web", "v1", v1), backends_of("web", stable=9, canary=1))
    api.put(*release("web-stable", "v1", v1), *release("web-canary", "v2", v2))
    api.put(manifest("Rollout", "web", {"host": "web", "to": "canary", "steps": [50], "stepTime": "1h"}))
    node = mesh.node(kubernetes=api.config())
    wait_for("the run", lambda: runs("running"))
    node.cli("rollout", "promote", "web")
    api.put(*release("web-stable", "v2", v2), *release("web-canary", "v3", v3))
    wait_for("the next run", lambda: runs("running"))
    wait_for("the end of the promotion", lambda: "WeightOverride" not in node.cli("get")[0])
    node.cli("rollout", "abort", "web")
    api.put(*release("web-canary", "v2", v2), *release("web-stable", "v1"))
    wait_for("the revert", lambda: node.ask(target="/", host="web-stable").status == 503 and runs("pending"))
    wait_for("only v2", lambda: {node.ask(target="/", host="web").body for _ in range(40)} == {b"v2"})


def test_a_split_waits_for_the_labels_that_kubectl_has_written(mesh, api):
    def release(stable, canary):
        named = [{"name": n, "labels": {"version": v}} for n, v in (("stable", stable), ("canary", canary))]
        return manifest("DestinationRule", "web", {"host": "web", "subsets": named})

    api.put(kube_node("n1"), release("v1", "v2"), routes("web", stable=9, canary=1))
    node = mesh.node([service("web", **{v: mesh.app(v) for v in ("v1", "v2", "v3")})], kubernetes=api.config())
    wait_for("the objects", lambda: all("web" in node.cli("get", kind)[0] for kind in ("vs", "dr")))
    assert "only kubectl" in node.cli("apply", "--dry-run", "-f", "-", stdin=json.dumps(release("v2", "v3")))[1]
    node.cli("split", "web", "canary=100")
    api.put(release("v2", "v3"))
    wait_for("its arrival", lambda: node.logged("policy.pending"))
    node.cli("split", "web", "stable=100")
    assert {node.ask(host="web").body for _ in range(20)} == {b"v2"}


def test_explain_finds_a_caller_on_another_node(mesh, api):
    def explain(caller):
        return viewer.cli("explain", "GET", "http://web/", "--from", caller)[0]

    rule = {"from": [{"source": {"principals": ["*/ns/default/sa/robots"]}}]}
    by_label = {"match": [{"sourceLabels": {"version": "v7"}}], "directResponse": {"status": 418}}
    bot = {**service("bot", v7=mesh.app("bot")), "identity": {"service_account": "robots"}}
    api.put(manifest("AuthorizationPolicy", "web", {"rules": [rule]}))
    viewer = mesh.node([service("web", v1=mesh.app("web"))], kubernetes=api.config())
    mesh.node([bot])
    wait_for("the caller", lambda: viewer.states("bot"))
    assert "allowed by" in explain("bot") and "403" not in explain("bot")
    assert "assumes the service account default/nobody" in explain("nobody") and "403" in explain("nobody")
    api.put(routes("web", by_label))
    wait_for("the rule for its labels", lambda: "100.0 %  418" in explain("bot"))


def test_a_dry_run_shows_only_what_kubectl_would_change(mesh, api):
    def policy(method, **annotations):
        o = manifest("AuthorizationPolicy", "web", {"rules": [{"to": [{"operation": {"methods": [method]}}]}]})
        o["metadata"] |= {"labels": {"team": "a"}, "annotations": {"owner": "ann", **annotations}}
        return o

    api.put(kube_node("n1"), policy("GET"))
    node = mesh.node(kubernetes=api.config())
    wait_for("the policy", lambda: "web" in objects(node))
    text = node.cli("apply", "--dry-run", "-f", "-", stdin=json.dumps(policy("PUT", **{"istio.io/dry-run": "true"})))[0]
    assert "PUT" in text and "istio.io/dry-run" in text
    assert not [word for word in ("gossamer.dev/source", "team", "owner") if word in text]


def test_a_dry_run_of_unchanged_files_passes_during_a_rollout(mesh, api):
    def files():
        return (
            subsets("web", "v1", "v2"),
            routes("web", v1=100),
            manifest("Rollout", "web", {"host": "web", "to": "v2"}),
        )

    api.put(kube_node("n1"), *files())
    node = mesh.node([service("web", v1=mesh.app("one"), v2=mesh.app("two"))], kubernetes=api.config())
    wait_for("the start", lambda: node.logged("rollout.started"))
    text = node.cli("apply", "--dry-run", "-f", "-", stdin="\n---\n".join(map(json.dumps, files())))[0]
    assert text.count("unchanged") == 3 and "would be" not in text, text


def test_a_dry_run_accepts_the_next_release_before_its_pods(mesh, api):
    def labels(stable, canary):
        both = [{"name": "stable", "labels": {"version": stable}}, {"name": "canary", "labels": {"version": canary}}]
        return manifest("DestinationRule", "web", {"host": "web", "subsets": both})

    def dry_run(*files, code=0):
        text = "\n---\n".join(map(json.dumps, files))
        return " ".join("".join(node.cli("apply", "--dry-run", "-f", "-", stdin=text, code=code)).split())

    rollout, split = manifest("Rollout", "web", {"host": "web", "to": "canary"}), routes("web", stable=90, canary=10)
    api.put(kube_node("n1"), labels("v1", "v2"))
    node = mesh.node([service("web", v1=mesh.app("one"), v2=mesh.app("two"))], kubernetes=api.config())
    assert "stays pending" in dry_run(rollout) and "stays pending" not in dry_run(rollout, split)
    api.put(split)
    wait_for("the route", lambda: "VirtualService" in str(node.api("GET", "objects")))
    assert "stays pending" not in dry_run(rollout)
    assert "GS0131" in dry_run(labels("v2", "v3"), code=1)  # nothing stands in without a Rollout
    api.put(rollout)
    wait_for("the start", lambda: node.logged("rollout.started"))
    assert "its Rollout waits" in dry_run(labels("v2", "v3"))
    assert "503" not in dry_run(labels("v2", "v3"), split, rollout)
    assert "GS0131" in dry_run(labels("v9", "v3"), code=1)
    assert "GS0131" in dry_run(labels("v9", "v1"), code=1)
    assert "GS0131" in dry_run(labels("v2", "v3"), routes("web", stable=0, canary=100), code=1)


def test_a_rollout_needs_no_permission_at_the_start_and_reports_events(mesh, api):
    def message(reason):
        return wait_for(reason, lambda: [e["message"] for e in api.all("events") if e["reason"] == reason])[-1]

    api.forbidden.add("rollouts")
    api.put(
        kube_node("n1"),
        subsets("web", "v1", "v2"),
        routes("web", v1=100),
        manifest("Rollout", "web", {"host": "web", "to": "v2"}),
    )
    node = mesh.node(kubernetes=api.config())
    assert "rollouts" in findings(node)["permissions"]["message"]
    api.forbidden.clear()
    assert "The rollout starts when" in message("Pending")
    mesh.node([service("web", v1=mesh.app("one"), v2=mesh.app("two"))])
    wait_for("the start", lambda: node.logged("rollout.started"))
    node.cli("rollout", "abort", "web")
    assert "an operator has aborted it" in message("RolledBack")

    node.cli("rollout", "start", "web", "--to", "v2", "--no-wait")
    wait_for("the second start", lambda: node.json("rollout", "status", "web")["rollouts"][0]["state"] == "running")
    node.cli("rollout", "promote", "web")
    node.cli("split", "web", "v2=100")  # as a pipeline pins the stable version
    assert node.ask(host="web").body == b"two" and "override" not in findings(node)
    node.cli("split", "web", "v1=50", "v2=50")
    assert "override" in findings(node)


def test_a_rollout_has_a_status_and_follows_its_annotations(mesh, api):
    def status(phase):
        def current():
            found = api.all("rollouts")[0].get("status", {})
            return found.get("phase") == phase and found

        return wait_for(phase, current)

    rollout = manifest("Rollout", "web", {"host": "web", "to": "v2", "steps": [25]})
    api.put(kube_node("n1"), subsets("web", "v1", "v2"), routes("web", v1=100), rollout)
    node = mesh.node(kubernetes=api.config())
    status("Pending")
    mesh.node([service("web", v1=mesh.app("one"), v2=mesh.app("two"))])
    running = status("Running")
    assert running["weights"] == "v1=75 v2=25"
    assert "takes the name of the service" in node.cli("rollout", "status", "release", code=1)[1]
    rollout["metadata"]["annotations"] = {"gossamer.dev/promote": running["run"]}
    api.put(rollout)
    conditions = {c["type"]: c["status"] for c in status("Promoted")["conditions"]}
    assert conditions == {"Ready": "True", "Reconciling": "False", "Stalled": "False"}
    answers(node, "web", "two")


def test_commands_name_a_service_whose_calls_are_refused(mesh, api):
    def output(*args):
        return " ".join("".join(node.cli(*args)).split())

    api.put(kube_service("web"), endpoint_slice("web", (mesh.app("one").host, "elsewhere")))
    node = mesh.node(kubernetes=api.config())
    answers(node, "web", "one")
    wait_for("the count", lambda: "100.00%" in output("stat"))
    assert "not counted" not in output("stat")
    api.put(endpoint_slice("web"))
    wait_for("the outage", lambda: "not counted" in output("stat"))
    for args in (["stat", "web.default"], ["edges", "web"], ["why"], ["explain", "GET", "http://web/"]):
        assert "not counted" in output(*args), args
    assert "100.00%" not in output("stat") + output("edges")
    assert "not counted" not in output("stat", "-n", "shop")
    (found,) = (c for c in node.api("GET", "check")["check"] if c["name"] == "unserved")
    assert found["result"] == "ok" and "not counted: web.default" in node.cli("check", code=1)[0]

    api.put(namespace("default", meshed=True), pod("a", node.name, "10.244.0.9", {"app": "web"}, ready=False))
    wait_for("the pod", lambda: node.states("web"))
    assert "no instance is ready" in node.cli("authz", "suggest", code=1)[1]


def test_an_empty_result_names_its_namespace(mesh, api):
    node = mesh.node(kubernetes=api.config())
    for command in ("stat", "edges", "why", "budgets"):
        assert "only the services in the namespace shop" in node.cli(command, "-n", "shop")[1]
        assert "-A" not in node.cli(command)[1]


def test_check_names_a_failing_service_once(mesh, api):
    node = mesh.node(
        [service("web", port=port, v1=mesh.app("web"), health={"http": "/status/500"}) for port in (80, 81)],
        kubernetes=api.config(),
        start=False,
    ).start()
    (found,) = (c for c in node.api("GET", "check")["check"] if c["name"] == "services")
    assert found["message"].count("has no healthy instance") == 1
    assert "systemctl" not in node.cli("capture", "show")[0]


def test_a_used_up_budget_and_a_tenants_prices_get_events(mesh, api):
    api.put(kube_node("n1"), direct("web", 200), budgets({"name": "all", "requests": 1}, host="web"), pricing(SMALL))
    node = mesh.node(kubernetes=api.config())
    answers(node, "web", status=429)

    def reported():
        return {(e["reason"], e["involvedObject"]["kind"]) for e in api.all("events")}

    wait_for("the Events", lambda: reported() >= {("BudgetUsedUp", "RateLimit"), ("Inactive", "Pricing")})


def test_a_policy_for_a_pod_on_a_later_page_is_not_inactive(mesh, api):
    selector = {"selector": {"matchLabels": {"app": "job"}}}
    api.put(kube_node("n1"), namespace("default", meshed=True), pod("job", "n2", "10.8.1.2", {"app": "job"}))
    api.put(manifest("AuthorizationPolicy", "job", selector))
    mesh.node(kubernetes=api.config())
    wait_for("the next page", lambda: any({"labelSelector", "continue"} <= q.keys() for q in api.queries("pods")))
    assert "Inactive" not in {e["reason"] for e in api.all("events")}


def test_only_a_refusal_by_rbac_is_a_missing_permission(mesh, api):
    def is_reported_after(count):
        wait_for("the Event", lambda: sum(r[1] == "events" for r in api.requests) >= count)
        api.put(kube_service(f"later{count}"))  # the refusal arrives before this
        answers(node, f"later{count}", status=503)
        return "create events" in findings(node).get("permissions", {}).get("message", "")

    api.forbidden, api.details = {"events"}, {"name": "gossamer.1"}  # as for a quota
    api.put(kube_node("n1"), routes("a", {"wrong": 1}))
    node = mesh.node(kubernetes=api.config())
    assert not is_reported_after(1)
    api.details = {}
    api.put(routes("b", {"wrong": 1}))
    wait_for("the finding", lambda: is_reported_after(2))


def test_the_key_and_deleted_nodes(mesh, api):
    def key():
        return base64.b64decode(api.all("secrets")[0].get("data", {}).get("mesh.key", "")).decode()

    api.put(key_secret(), kube_node("n1"), kube_node("n2"))
    nodes = [
        mesh.node(kubernetes=api.config(key_secret="gossamer-key"), gossip={"key_file": None}, start=False)
        for _ in range(2)
    ]
    for n in nodes:
        n.spawn()
    wait_for("both nodes", lambda: all(n.is_ready() for n in nodes))
    mesh.wait_members()
    first = key()
    assert nodes[1].cli("keys", "export")[0] == first
    assert api.all("secrets")[0]["metadata"]["labels"] == {"owner": "helm"}
    api.put(key_secret())
    wait_for("the same key", lambda: key() == first)
    nodes[0].cli("keys", "rotate", "--yes")
    wait_for("the new key", lambda: key() != first)
    assert nodes[0].cli("keys", "export")[0] == key()

    api.delete(kube_node("n2"))
    nodes[1].kill()
    wait_for("n2 to be forgotten", lambda: [m["name"] for m in nodes[0].api("GET", "members")["members"]] == ["n1"])


def test_check_reports_the_limits_of_the_mesh(mesh, api):
    def slices(first, end):
        for n in range(first, end):
            s = endpoint_slice("big", *((f"10.7.{n}.{i + 1}", "elsewhere") for i in range(100)))
            s["metadata"]["name"] += str(n)
            yield s

    def limits():
        return {
            c["name"]: c["result"] for c in node.api("GET", "check")["check"] if c["name"] in ("limits", "endpoints")
        }

    api.put(kube_service("big"), *slices(0, 32))
    node = mesh.node(kubernetes=api.config())
    assert limits() == {}
    api.put(*slices(32, 33))
    wait_for("the warning at 80 %", lambda: limits() == {"limits": "warning"})
    api.put(*slices(33, 42))
    wait_for("the error", lambda: limits() == {"limits": "warning", "endpoints": "error"})


def test_session_affinity_survives_new_endpoints_and_reloads(mesh, api):
    apps, web = [mesh.app(f"app{i}") for i in range(8)], kube_service("web")
    web["spec"]["sessionAffinity"] = "ClientIP"
    api.put(web)
    node = mesh.node(kubernetes=api.config())

    def use(chosen):
        api.put(endpoint_slice("web", *((app.host, "elsewhere") for app in chosen)))
        wait_for("the endpoints", lambda: set(node.states("web")) == {app.address for app in chosen})
        mesh.apply(node, note("settled", str([app.name for app in chosen])))  # the workers use them

    for first in apps[:2]:  # a hash alone would choose the same one of all endpoints each time
        use([first])
        answers(node, "web", first.name)
        use(apps)
        assert {node.ask(target="/", host="web").body.decode() for _ in range(10)} == {first.name}
        node.take_over()
        assert {node.ask(target="/", host="web").body.decode() for _ in range(10)} == {first.name}
