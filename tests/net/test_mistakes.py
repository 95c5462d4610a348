"""`apply` refuses what cannot be meant, but only in objects that an operator has just written."""

import json

from lib.gossamer import manifest, service


def policy(method, **metadata):
    rules = [{"to": [{"operation": {"methods": [method], "paths": ["/a%2Ab", "/x;y", "/caf\u00e9"]}}]}]
    made = manifest("AuthorizationPolicy", "closed", {"action": "DENY", "rules": rules})
    made["apiVersion"] = "security.istio.io/v1"
    made["metadata"].update(metadata)
    return json.dumps(made)


def test_a_value_that_never_matches_is_refused_unless_it_is_restored(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    wrong = "\u201cPOST\u201d"

    def apply(text, code=0):
        return "".join(n.cli("apply", "--force", "-", stdin=text, code=code)[:2])

    assert "error GS0142: spec.rules[0].to[0].operation.methods[0]" in apply(policy(wrong), code=1)
    assert "error GS0142" in "".join(n.cli("analyze", "-", stdin=policy(wrong), code=1)[:2])
    assert "warning GS0142" in apply(policy(wrong, resourceVersion="1"))  # as from a backup
    assert "warning GS0142" in apply(policy(wrong))  # it is stored
    assert "GS0142" not in apply(policy("post"))
    edited = n.cli("get", "AuthorizationPolicy", "closed", "-o", "yaml")[0].replace("post", "POST PUT")
    assert "error GS0142" in apply(edited, code=1)
    assert "warning GS0142" in "".join(n.cli("rollback", "AuthorizationPolicy", "closed")[:2])
    n.cli("delete", "-f", "-", stdin=policy("POST PUT"))


def test_a_route_without_a_backend_needs_force(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    for rules in ({}, {"rules": [{"matches": [{"path": {"value": "/"}}]}]}):
        spec = {"parentRefs": [{"group": "", "kind": "Service", "name": "tools"}], **rules}
        route = json.dumps({**manifest("HTTPRoute", "tools", spec), "apiVersion": "gateway.networking.k8s.io/v1"})
        refusal = "".join(n.cli("apply", "-", stdin=route, code=1)[:2])
        assert "error GS0143" in refusal and "backendRefs" in refusal
        assert n.ask().status == 200
    n.cli("apply", "--force", "-", stdin=route)
    assert n.ask().status == 500
