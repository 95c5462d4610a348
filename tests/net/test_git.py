"""Policy from git: trees of folders, the difference of a dry run, pruning, and files that are applied again."""

import json

import pytest

from lib.gossamer import manifest, note, route, routes, service, subsets
from lib.wait import wait_for


class Tree:
    """A checkout, and the node to which it is synced."""

    def __init__(self, mesh, node):
        self.path, self.node = mesh.folder / "policy", node
        self.path.mkdir()

    def put(self, name, *objects):
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).write_text("\n---\n".join(map(json.dumps, objects)))

    def remove(self, name):
        (self.path / name).unlink()

    def sync(self, *options, name="git", code=0):
        return "".join(
            self.node.cli("apply", "-R", "-f", str(self.path), "--applyset", name, "--prune", *options, code=code)
        )


def names(node, kind):
    return {o["name"] for o in node.api("GET", f"objects?kind={kind}")["objects"]}


def responders(node):
    with node.client() as c:
        return {c.ask(host="tools").body for _ in range(20)}


def promote(node, version):
    wait_for(
        "the start",
        lambda: (
            (r := node.json("rollout", "status", "tools")["rollouts"][0])["state"] == "running"
            and r["canary"] == version
        ),
    )
    node.cli("rollout", "promote", "tools")


def test_pruning_deletes_only_what_has_left_its_set(mesh):
    n = mesh.node()
    tree = Tree(mesh, n)
    mesh.apply(n, note("by-hand", "x"))
    tree.put("other.yaml", note("other", "x"))
    tree.sync(name="team")
    assert "belongs to the set team" in tree.sync(code=1)
    tree.remove("other.yaml")
    tree.put("a.yaml", note("changed", "old"), note("same", "x"), manifest("Note", "far", {"text": "x"}, "far"))
    tree.put("deep/er/b.json", note("gone", "x"))
    tree.put(".github/workflow.yaml", {"on": "push"})
    tree.sync()
    assert "add -R" in n.cli("apply", "-f", str(tree.path), "--applyset", "git", "--prune", code=1)[1]
    assert "needs --applyset" in n.cli("apply", "-R", "-f", str(tree.path), "--prune", code=2)[1]
    before = names(n, "note")

    tree.put("a.yaml", note("changed", "new"), note("same", "x"), note("added", "more"))
    tree.remove("deep/er/b.json")
    out = tree.sync("--dry-run")
    assert "  spec:\n-   text: old\n+   text: new\n" in out.replace('"', ""), out
    assert (
        "+   name: added" in out.replace('"', "")
        and "Note default/gone: would be pruned" in out
        and "name: same" not in out.replace('"', "")
    )
    for name, text in ("broken.yaml", "kind: ["), ("wrong.yaml", json.dumps(manifest("Note", "x", {"txt": "x"}))):
        (tree.path / name).write_text(text)
        assert name in tree.sync(code=1)
        tree.remove(name)
    for target, error in ("nowhere", "cannot open"), (".", "folders deep"):
        (tree.path / "link").symlink_to(target)
        assert error in tree.sync(code=1)
        tree.remove("link")
    assert names(n, "note") == before

    assert "Note default/gone: pruned" in tree.sync("-n", "default")
    assert names(n, "note") == before - {"gone"} | {"added"}
    tree.sync()
    assert "far" not in names(n, "note") and {"by-hand", "other"} < names(n, "note")

    before = names(n, "note")
    tree.put("a.yaml", {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}})
    assert "would delete the whole set" in tree.sync("--force", code=1)
    tree.remove("a.yaml")
    assert "there is no .yaml" in tree.sync("--force", code=1)
    assert names(n, "note") == before


def test_a_pruning_that_opens_a_service_needs_force(mesh):
    def authorization(name, action, path, **more):
        return manifest(
            "AuthorizationPolicy",
            name,
            {"action": action, "rules": [{"to": [{"operation": {"paths": [path]}}]}], **more},
        )

    def peer(name, mode, namespace="default", **more):
        return manifest("PeerAuthentication", name, {"mtls": {"mode": mode}, **more}, namespace)

    def jwt(name, namespace="default", **more):
        rule = {"issuer": "me", "jwksUri": "http://127.0.0.1:1/", **more}
        return manifest("RequestAuthentication", name, {"jwtRules": [rule]}, namespace)

    def rate(name, requests):
        return manifest("RateLimit", name, {"host": "tools", "limits": [{"requests": requests}]})

    def budget(name, host="llm"):
        limit = {"name": "all", "tokens": 100, "reset": "monthly"}
        return manifest("RateLimit", name, {"host": host, "scope": "mesh", "limits": [limit]})

    def closed(name, path, **more):
        refusal = {"match": [{"uri": {"prefix": path}}], "directResponse": {"status": 403}}
        return manifest("VirtualService", name, {"hosts": ["tools"], "http": [refusal, plain | more]})

    def encrypting(name, **spec):
        return manifest("DestinationRule", name, {"host": "api.test", **spec})

    def leading(name, **destination):
        rule = {"route": [{"destination": {"host": "tools", **destination}}]}
        return manifest("VirtualService", name, {"hosts": ["tools"], "http": [rule]})

    def child(name, backend):
        parent = {"group": "", "kind": "Service", "name": "tools"}
        rule = {"backendRefs": [{"name": backend, "port": 80}]}
        spec = {"parentRefs": [parent], "rules": [rule]}
        return manifest("HTTPRoute", name, spec) | {"apiVersion": "gateway.networking.k8s.io/v1"}

    def in_dry_run(o):
        return o | {"metadata": o["metadata"] | {"annotations": {"istio.io/dry-run": "true"}}}

    n = mesh.node([service("tools", v1=mesh.app("one"), v2=mesh.app("two"))])
    tree = Tree(mesh, n)
    v1, v9 = ({"selector": {"matchLabels": {"version": v}}} for v in ("v1", "v9"))
    allow, deny, strict = (
        authorization("allow", "ALLOW", "/a"),
        authorization("deny", "DENY", "/b"),
        peer("strict", "STRICT"),
    )
    tokens, login = jwt("tokens"), jwt("login", presence="REQUIRED", audiences=["a", "b"])
    user = jwt("user", outputClaimToHeaders=[{"header": "x-user", "claim": "sub"}])
    staff = jwt("staff", "istio-system", issuer="staff")
    entry = manifest(
        "ServiceEntry",
        "api",
        {"hosts": ["api.test"], "ports": [{"number": 80, "name": "http", "protocol": "HTTP"}], "resolution": "NONE"},
    )
    api, llm, tools = ({"targetRefs": [{"kind": "Service", "name": name}]} for name in ("api.test", "llm", "tools"))
    plain = {"route": [{"destination": {"host": "tools"}}]}
    tls = {"tls": {"mode": "SIMPLE"}}
    on_80, on_81 = ({"portLevelSettings": [{"port": {"number": port}, **tls}]} for port in (80, 81))
    in_subset = [{"name": "a", "trafficPolicy": tls}]
    seen, unseen = "opens the service tools.default: ", "scaled to zero: "
    for pruned, left, error in (
        (allow, [], seen + "it is the last ALLOW"),
        (allow, [authorization("other", "ALLOW", "/c")], None),
        (allow, [authorization("other", "ALLOW", "/c", **v1)], seen + "it is the last ALLOW"),
        (allow, [authorization("other", "ALLOW", "/c", **tools)], unseen + "it is the last ALLOW"),
        (allow, [in_dry_run(authorization("other", "ALLOW", "/c"))], seen + "it is the last ALLOW"),
        (manifest("AuthorizationPolicy", "anybody", {"rules": [{}]}), [], None),
        (authorization("retired", "ALLOW", "/a", **v9), [], unseen + "it is the last ALLOW"),
        (authorization("provider", "ALLOW", "/a", **llm), [], unseen + "it is the last ALLOW"),
        (authorization("provider", "ALLOW", "/a", **llm), [allow], None),
        (authorization("host", "ALLOW", "/a", **api), [allow], unseen + "it is the last ALLOW"),
        (in_dry_run(deny), [], None),
        (deny, [authorization("other", "DENY", "/c")], seen + "the requests that it denies"),
        (deny, [authorization("renamed", "DENY", "/b")], None),
        (authorization("narrow", "DENY", "/b", **tools), [deny], None),
        (strict, [], seen + "mutual TLS"),
        (strict, [peer("mesh", "STRICT", "istio-system"), peer("old", "PERMISSIVE", **v1)], None),
        (peer("v1", "STRICT", **v1), [peer("mesh", "STRICT", "istio-system"), peer("old", "PERMISSIVE")], seen),
        (peer("v9", "STRICT", **v9), [strict, peer("old", "PERMISSIVE", selector={"matchLabels": {"a": "b"}})], unseen),
        (peer("v9", "STRICT", **v9), [strict, peer("old", "PERMISSIVE", **v1)], None),
        (peer("port", "UNSET", portLevelMtls={"9": {"mode": "STRICT"}}, **v1), [], unseen + "mutual TLS"),
        (tokens, [], seen + "tokens are then no longer verified"),
        (tokens, [staff], None),
        (jwt("cookie", fromCookies=["token"]), [staff], seen + "tokens are then no longer verified"),
        (user, [staff], seen + "clients can then forge"),
        (login, [staff], seen + "its login"),
        (login, [jwt("renamed", presence="REQUIRED")], seen + "its login"),
        (login, [jwt("renamed", presence="REQUIRED", audiences=["b"])], None),
        (budget("month"), [], "its budget then no longer applies"),
        (budget("month"), [budget("renamed")], "under a new name it starts at 0"),
        (rate("rate", 5), [rate("renamed", 50)], "its limits then no longer apply"),
        (rate("rate", 5), [rate("renamed", 5)], None),
        (closed("route", "/admin"), [closed("renamed", "/other")], "its directResponse refuses"),
        (closed("route", "/admin"), [closed("renamed", "/admin", timeout="5s")], None),
        (routes("tools", plain), [], None),
        (leading("port", port={"number": 80}), [], None),
        (leading("host", host="tools-v2"), [], "the last route of its host"),
        (leading("host", host="tools-v2"), [leading("renamed", host="tools-v2")], None),
        (child("child", "tools-v2"), [], "the last route of its host"),
        (child("child", "tools-v2"), [child("renamed", "tools-v2")], None),
        (child("child", "tools"), [], None),
        (entry, [budget("host", "api.test")], "opens the service api.test"),
        (entry, [], None),
        (encrypting("tls", trafficPolicy=tls), [], "without TLS"),
        (encrypting("tls", trafficPolicy=tls), [encrypting("renamed", trafficPolicy=on_80)], "without TLS"),
        (encrypting("tls", trafficPolicy=on_80), [encrypting("renamed", trafficPolicy=on_81)], "without TLS"),
        (encrypting("tls", trafficPolicy=on_80), [encrypting("renamed", trafficPolicy=tls)], None),
        (encrypting("tls", subsets=in_subset), [], "without TLS"),
        (encrypting("tls", subsets=in_subset), [encrypting("renamed", subsets=in_subset)], None),
        (encrypting("tls", trafficPolicy={"tls": {"mode": "DISABLE"}}), [], None),
        (entry, [encrypting("tls", trafficPolicy=on_80)], "without TLS"),
    ):
        tree.put("a.yaml", note("kept", "x"), pruned, *(left if pruned is entry else []))
        tree.sync("--force")
        tree.put("a.yaml", note("kept", "x"), *left)
        out = tree.sync(code=1 if error else 0)
        assert error is None or error in out, out
        assert (pruned["metadata"]["name"] in names(n, pruned["kind"])) == bool(error)

    ports = [{"number": port, "name": f"http-{port}", "protocol": "HTTP"} for port in (80, 443)]
    to_443 = {"route": [{"destination": {"host": "api.test", "port": {"number": 443}}}]}
    for kept, pruned in (
        (subsets("tools", "v1", "v2"), leading("subset", subset="v1")),
        (entry | {"spec": entry["spec"] | {"ports": ports}}, routes("api.test", to_443)),
    ):
        tree.put("a.yaml", kept, pruned)
        tree.sync("--force")
        tree.put("a.yaml", kept)
        assert "the last route of its host" in tree.sync(code=1)

    guard = authorization("guard", "ALLOW", "/a", **api)
    tree.put("a.yaml", guard, entry)
    tree.sync("--force")
    tree.put("a.yaml", guard, entry | {"metadata": {"name": "renamed"}})
    tree.sync()
    for left in [], [entry | {"spec": entry["spec"] | {"ports": [{"number": 81, "name": "a", "protocol": "HTTP"}]}}]:
        tree.put("a.yaml", guard, *left)
        assert "opens the service api.test" in tree.sync(code=1)


@pytest.mark.parametrize("weights", [{"v1": 100}, {"v1": 90, "v2": 10}])
def test_an_unchanged_file_undoes_no_promotion(mesh, weights):
    """The files are applied without a set."""

    def apply(*options, code=0):
        return n.cli("apply", "-f", str(tree.path), *options, code=code)

    apps = {v: mesh.app(v) for v in ("v1", "v2", "v3")}
    n = mesh.node([service("tools", v2=apps["v2"], v3=apps["v3"])])
    old = mesh.node([service("tools", v1=apps["v1"])])
    tree = Tree(mesh, n)
    tree.put("subsets.yaml", subsets("tools", *apps))
    tree.put("route.yaml", routes("tools", **weights))
    apply()
    n.cli("split", "tools", "v1=100")  # as the manual's pipeline does
    tree.put("rollout.yaml", manifest("Rollout", "tools", {"host": "tools", "to": "v2"}))
    n.cli("apply", "-f", str(tree.path / "rollout.yaml"))
    wait_for("the start", lambda: n.logged("rollout.started"))
    if "v2" not in weights:  # the rollout has added v2 to the route
        apply()
    promote(n, "v2")
    apply()
    assert responders(n) == responders(old) == {b"v2"}

    n.cli("rollout", "start", "tools", "--to", "v3", "--no-wait")
    promote(n, "v3")
    old.cli("leave")
    old.wait()
    wait_for("v1 to be gone", lambda: apps["v1"].address not in n.cli("endpoints", "tools")[0])
    out, warnings = apply()
    assert out.count(": unchanged") == 3 and not warnings, out + warnings
    assert responders(n) == {b"v3"}
    assert "would fail" in n.cli("delete", "override", "tools", code=1)[1]

    tree.put("route.yaml", routes("tools", v1=0, v2=100, v3=0))
    out, warnings = apply()
    assert "WeightOverride default/tools: deleted" in out and "v2 gets requests again" in warnings
    assert responders(n) == {b"v2"}


def test_a_split_lasts_until_the_weights_of_its_rule_change(mesh):
    def put(api, rest, **more):
        tree.put(
            "route.yaml",
            subsets("tools", "v1", "v2"),
            routes(
                "tools",
                {"match": [{"uri": {"prefix": "/api"}}], **route("tools", **api)},
                {**route("tools", **rest), **more},
            ),
        )
        return tree.sync()

    def versions():
        return [n.ask(host="tools", target=target).body for target in ("/api", "/")]

    n = mesh.node([service("tools", v1=mesh.app("v1"), v2=mesh.app("v2"))])
    tree, first, second = Tree(mesh, n), {"v1": 100, "v2": 0}, {"v1": 0, "v2": 100}
    put(first, first)
    n.cli("split", "tools", "v2=100")
    put(first, first, timeout="5s")
    assert versions() == [b"v2", b"v2"]
    assert "requests again" not in put(first, second)
    put(first, first)  # the rule for /api has kept the override, so both have it again
    assert versions() == [b"v2", b"v2"]
    out = put(second, second)
    assert "v1 (version=v1) gets 0 % and v2 (version=v2) 100 %" in out and "requests again" not in out
    assert "v2 (version=v2) 100 %" in wait_for("the event", lambda: n.logged("override.ended"))[0]["now"]
    put(first, first)
    assert versions() == [b"v1", b"v1"]
    n.cli("split", "tools", "v2=100")

    exported = tree.path / "exported.yaml"
    exported.write_text(n.cli("get", "override", "tools", "-o", "yaml")[0])
    assert "nodes write this kind" in tree.sync(code=1)
    exported.unlink()
    tree.put("route.yaml", subsets("tools", "v1", "v2"))
    assert "the last route of its host" in tree.sync(code=1)
    assert "returns within ten minutes" in tree.sync("--force")
    assert not names(n, "vs")
    put(first, first)
    assert versions() == [b"v2", b"v2"]


def test_a_split_outlasts_a_file_that_is_in_no_set(mesh):
    def apply(**weights):
        rule = {"backendRefs": [{"name": k, "port": 80, "weight": w} for k, w in weights.items()]}
        spec = {"parentRefs": [{"group": "", "kind": "Service", "name": "tools"}], "rules": [rule]}
        tree.put("route.yaml", manifest("HTTPRoute", "r", spec) | {"apiVersion": "gateway.networking.k8s.io/v1"})
        return "".join(n.cli("apply", "-f", str(tree.path)))

    n = mesh.node([service(name, v1=mesh.app(name)) for name in ("tools", "old", "new")])
    tree = Tree(mesh, n)
    apply(old=0, new=1)
    n.cli("split", "tools", "old=100")
    n.cli("rollback", "httproute", "r")
    assert responders(n) == {b"new"}
    n.cli("split", "tools", "old=100")
    assert "override r.httproute -n default" in apply(new=1, old=0)
    assert responders(n) == {b"old"}
    n.cli("delete", "override", "r.httproute")
    assert responders(n) == {b"new"}


def test_weights_are_not_restored_for_other_labels(mesh):
    """Outside a set, `split` edits the route. So `rollback` would give the next canary all requests."""

    def release(stable, canary):
        named = [{"name": n, "labels": {"version": v}} for n, v in (("stable", stable), ("canary", canary))]
        rule = manifest("DestinationRule", "tools", {"host": "tools", "subsets": named})
        mesh.apply(n, rule, routes("tools", stable=100, canary=0))

    n = mesh.node([service("tools", **{v: mesh.app(v) for v in ("v1", "v2", "v3")})])
    release("v1", "v2")
    n.cli("split", "tools", "canary=100")
    release("v2", "v3")
    assert "canary (version=v3) 100 %" in n.cli("rollback", "vs", "tools", code=1)[1]
    assert responders(n) == {b"v2"}


def test_an_override_follows_the_name_of_its_route_and_ends_with_a_backend(mesh):
    def sync(name, **weights):
        rule = {"backendRefs": [{"name": k, "port": 80, "weight": w} for k, w in weights.items()]}
        spec = {"parentRefs": [{"group": "", "kind": "Service", "name": "tools"}], "rules": [rule]}
        tree.put("route.yaml", manifest("HTTPRoute", name, spec) | {"apiVersion": "gateway.networking.k8s.io/v1"})
        return tree.sync()

    n = mesh.node([service(name, v1=mesh.app(name)) for name in ("tools", "old", "new")])
    tree = Tree(mesh, n)
    sync("first", old=9, new=1)
    n.cli("split", "tools", "new=100")
    sync("second", old=9, new=1)
    n.cli("split", "tools", "old=1", "new=1")
    assert names(n, "override") == {"second.httproute"}
    assert "old.default gets 100 %" in sync("second", old=1) and not names(n, "override")
