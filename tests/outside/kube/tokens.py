"""End users' tokens. The steps are those that tests/net runs with `apply`."""

import json
import sys
import types

from kube import lab
from kube.lab import APP, STRICT, apply, client, expect, namespace, pod, policy, probe, ready, report, service, settle

sys.path.append(str(lab.ROOT / "tests/net"))

from lib import token_tasks  # noqa: E402
from lib.token_tasks import AUTHN, AUTHZ, ISSUER, WEB  # noqa: E402
from lib.tokens import Key, bearer, key_set  # noqa: E402


def tokens():
    """Istio's tasks for JWT, calls to a pod's address, a new key, and a RequestAuthentication that is refused"""

    def call(path, fields, caller="far", host="web"):
        options = [word for name, value in fields for word in ("-H", f"{name}: {value}")]
        body, _, status = (
            p[caller].run("curl", "-sm9", "-w", r"\n%{http_code}", *options, f"http://{host}{path}").rpartition("\n")
        )
        return int(status) if status.isdigit() else status, json.loads(body)["headers"] if body.startswith("{") else {}

    def publish(*keys):
        p["login"].run("curl", "-sm9", "--data-binary", key_set(*keys), "http://127.0.0.1:8080/")

    ns, key, new = namespace("tokens"), Key("first", "RS256"), Key("second")
    serves = {"command": [*APP, "tokens", "8080"], "startupProbe": probe(tcpSocket={"port": 8080})}
    apply(
        ns,
        STRICT,
        pod("web", 2, **serves),
        service("web"),
        pod("login", 1, **serves),
        service("login"),
        client("far", 1),
        client("near", 2),
    )
    p = ready(ns, 4)
    settle(ns, web=1, login=1)
    publish(key)
    url = f"http://login.{ns}.svc.cluster.local/keys"
    token_tasks.run(
        types.SimpleNamespace(
            key=key,
            url=url,
            call=call,
            expect=expect,
            put=lambda kind, name, **spec: apply(ns, policy(kind, name, **spec)),
            delete=lambda kind, name: lab.kubectl("-n", ns, "delete", kind.lower(), name),
        )
    )

    good = bearer(key.token(ISSUER))
    apply(
        ns,
        policy(AUTHN, "login", **WEB, jwtRules=[{"issuer": ISSUER, "jwksUri": url}]),
        policy(AUTHZ, "require", **WEB, rules=[{"from": [{"source": {"requestPrincipals": ["*"]}}]}]),
    )
    for caller in ("far", "near"):
        for way, host in (("name", "web"), ("address", f"{p['web'].ip}:8080")):
            expect(
                f"a {caller} caller needs a valid token, by {way}",
                lambda: [call("/", fields, caller, host)[0] for fields in (good, [], bearer("bad"))],
                [200, 403, 401],
            )
    publish(key, new)
    expect("the first token of a new key passes", lambda: call("/", bearer(new.token(ISSUER)))[0], 200, 0)
    checked = lab.gossamer("check", node=2)
    report("check has no complaint about the keys", "no keys of" not in checked and "cannot refresh" not in checked)

    apply(
        ns,
        policy(
            AUTHN,
            "secret",
            **WEB,
            jwtRules=[{"issuer": "other", "jwks": '{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}'}],
        ),
    )
    expect("an object that cannot be enforced closes", lambda: call("/", good)[0], 403)
    expect(
        "an Event names its field", lambda: lab.kubectl("-n", ns, "events"), r"(?i)requestauthentication/secret.*jwks"
    )
    lab.kubectl("-n", ns, "delete", "requestauthentication", "secret")
    expect("deleting it opens again", lambda: call("/", good)[0], 200)
