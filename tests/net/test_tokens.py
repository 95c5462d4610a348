"""End users' tokens: what PyJWT signs, the known attacks, and an issuer that changes its keys or is down."""

import hashlib
import hmac
import ipaddress
import json
import ssl
import types

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

from lib import http1, token_tasks
from lib.app import App
from lib.gossamer import manifest, service
from lib.issuer import PEM, Issuer, name
from lib.tcp import Echo
from lib.tokens import Key, b64, bearer, key_set, tampered
from lib.wait import DEADLINE_S, wait_for

METADATA = "/.well-known/oauth-protected-resource"
REQUIRED = manifest(
    "AuthorizationPolicy",
    "required",
    {
        "targetRefs": [{"kind": "Service", "name": "tools"}],
        "rules": [{"from": [{"source": {"requestPrincipals": ["*"]}}]}],
    },
)


def login(**rule):
    return manifest(
        "RequestAuthentication", "login", {"targetRefs": [{"kind": "Service", "name": "tools"}], "jwtRules": [rule]}
    )


class KeyServer(App):
    """Serves .keys, and a discovery document that leads to them through a redirect."""

    def start(self):
        self.port = 5181  # a node refuses calls to the port of a protected instance, at any local address
        super().start()

    def _respond(self, stream, m):
        if m.target == "/.well-known/openid-configuration":
            return self._send(stream, m, 200, json.dumps({"jwks_uri": f"https://{self.address}/moved"}).encode())
        if m.target == "/moved":
            return self._send(stream, m, 302, b"", [("Location", "/keys")])
        return self._send(stream, m, 200, self.keys.encode()) if m.target == "/keys" else super()._respond(stream, m)


def key_server(mesh, *keys):
    mesh.apps.append(KeyServer("keys"))
    mesh.apps[-1].keys = key_set(*keys)
    return mesh.apps[-1]


def test_each_algorithm_passes_and_no_attack(mesh):
    app, rsa, theirs = mesh.app("tools"), Key("rsa", "RS256"), Key("theirs")
    curves = [Key(algorithm, algorithm) for algorithm in ("ES256", "ES384", "ES512")]
    evil = key_server(mesh, theirs)
    a, b = mesh.node([service("tools", v1=app)]), mesh.node()
    keys = key_set(
        rsa,
        *curves,
        rsa.jwk(kid="enc", use="enc"),
        rsa.jwk(kid="only-ps", alg="PS256"),
        rsa.jwk(kid="wraps", key_ops=["wrapKey"]),
        {"kty": "oct", "kid": "oct", "k": b64(b"secret")},
    )
    mesh.apply(a, login(issuer="me", audiences=["web"], jwks=keys), REQUIRED)
    claims = {"iss": "me", "sub": "ann", "aud": "web"}
    good = [rsa.token(algorithm=kind + bits, **claims) for kind in ("RS", "PS") for bits in ("256", "384", "512")]
    good += [key.token(**claims) for key in curves]

    def with_secret(secret, kid):  # PyJWT refuses to use a public key as a secret
        text = f"{b64(json.dumps({'alg': 'HS256', 'kid': kid}).encode())}.{good[0].split('.')[1]}"
        return f"{text}.{b64(hmac.digest(secret, text.encode(), hashlib.sha256))}"

    def with_wrong_hash(key):  # a newer PyJWT refuses to use a key of P-256 for ES384
        text = f"{b64(json.dumps({'alg': 'ES384', 'kid': key.kid}).encode())}.{good[0].split('.')[1]}"
        numbers = decode_dss_signature(key.secret.sign(text.encode(), ec.ECDSA(hashes.SHA384())))
        return f"{text}.{b64(b''.join(n.to_bytes(32, 'big') for n in numbers))}"

    public = rsa.secret.public_key().public_bytes(PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    unsigned = jwt.encode(claims, None, "none")
    attacks = {
        "algorithm": [
            unsigned,
            unsigned + good[0].split(".")[2],
            with_secret(public, "rsa"),
            with_secret(b"secret", "oct"),
            with_secret(json.dumps(rsa.jwk()).encode(), "rsa"),
        ],
        "critical": [rsa.token(header={"crit": ["x"], "x": 1}, **claims)],
        "unknown_key": [
            *(
                theirs.token(header=header, **claims)
                for header in (
                    {},
                    {"jku": f"http://{evil.address}/keys"},
                    {"x5u": f"http://{evil.address}/keys"},
                    {"jwk": theirs.jwk()},
                    {"kid": "/dev/null"},
                )
            ),
            *(rsa.token(header={"kid": kid}, **claims) for kid in ("enc", "wraps")),
        ],
        "signature": [
            *(tampered(token, sub="root") for token in good),
            theirs.token(header={"kid": "ES256"}, **claims),
            rsa.token(header={"kid": "only-ps"}, **claims),
            with_wrong_hash(curves[0]),
            good[6].rpartition(".")[0] + "." + b64(bytes(64)),
        ],
        "expired": [rsa.token(life_s=-90, **claims)],
        "issuer": [rsa.token(**{**claims, "iss": "you"})],
    }
    for node in a, b:
        assert [node.ask(fields=bearer(token)).status for token in good] == [200] * len(good)
        for token in (token for tokens in attacks.values() for token in tokens):
            r = node.ask(fields=bearer(token))
            assert r.status == 401 and 'error="invalid_token"' in r.get("www-authenticate"), token
        assert node.ask(fields=bearer(rsa.token(**{**claims, "aud": "db"}))).status == node.ask().status == 403
    assert len(app.requests) == 2 * len(good) and not evil.requests
    assert {r["rule"]: r["requests"] for r in b.json("authz", "tools")["authz"] if r["result"] == "token_refused"} == {
        "audience": 2,
        **{cause: 2 * len(tokens) for cause, tokens in attacks.items()},
    }

    expired = attacks["expired"][0]
    why = b.cli("why", b.ask(target=f"/?access_token={expired}").get("x-request-id"))[0]
    assert "has expired; RequestAuthentication default/login" in why and expired not in why + a.tail() + b.tail()
    for node, token, wanted in (
        (a, good[0], "allowed by"),
        (a, attacks["signature"][0], "signature is wrong"),
        (b, good[0], "if its signature is right"),
        (b, expired, "401"),
    ):
        assert wanted in node.cli("explain", "GET", "http://tools/", "-H", f"Authorization: Bearer {token}")[0]
    assert "GS0238" not in "".join(a.cli("analyze"))
    a.cli("delete", "ap", "required")
    assert "requests without a token pass" in "".join(a.cli("analyze"))
    mesh.apply(a, login(issuer="me", jwks=keys, presence="REQUIRED"))
    assert b.ask().get("www-authenticate") == 'Bearer realm="gossamer", resource_metadata="http://tools%s"' % METADATA


def test_a_client_is_led_to_its_login(mesh):
    """It calls a forwarded port, so only its own node knows the URL. tests/outside has the real SDKs."""
    key, app = Key("k"), mesh.app("tools")
    a, b = (mesh.node(services, start=False) for services in ([service("tools", v1=app)], []))
    for node in a, b:
        node.config["proxy"]["forward"] = [{"listen": f"{node.host}:5182", "to": "tools:80"}]
        node.write()
        node.start()
    mesh.wait_members()
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    mesh.apply(
        a,
        login(issuer="https://me", jwks=key_set(key), presence="REQUIRED"),
        manifest(
            "AuthorizationPolicy",
            "p",
            {
                "rules": [
                    {
                        "when": [
                            {"key": "request.auth.claims[scope]", "values": ["write"]},
                            {"key": "request.headers[mcp-name]", "values": ["save"]},
                        ]
                    },
                    {
                        "when": [
                            {"key": "request.auth.claims[scope]", "values": ["read"]},
                            {"key": "request.headers[mcp-name]", "notValues": ["save"]},
                        ]
                    },
                ]
            },
        ),
    )
    reader = bearer(key.token("https://me", scope="read"))
    for node in a, b:

        def ask(method, target, *fields):
            with http1.Client((node.host, 5182)) as c:
                return c.ask(method, target, host="here:5182", fields=fields)

        assert f'resource_metadata="https://here:5182{METADATA}/mcp"' in ask(
            "POST", "/mcp?a", ("X-Forwarded-Proto", "https")
        ).get("www-authenticate")
        assert ask("POST", '/a"b').get("www-authenticate") == 'Bearer realm="gossamer"'
        app.status = 200
        assert ask("GET", METADATA + "/mcp").body == b"tools"
        app.status = 404
        assert json.loads(ask("GET", METADATA + "/mcp").body) == {
            "resource": "http://here:5182/mcp",
            "authorization_servers": ["https://me"],
            "scopes_supported": ["write", "read"],
        }
        assert ask("HEAD", METADATA).status == 200
        r = ask("GET", "/.well-known/agent-card.json")
        assert r.status == 404 and not r.get("gossamer-metadata")
        r = node.call_tool("save", fields=reader)
        assert r.status == 403 and 'error="insufficient_scope", scope="write read", resource_metadata=' in r.get(
            "www-authenticate"
        )
    wait_for(
        "the counts",
        lambda: (
            [
                (r["requests"], r["challenged"], r["refused"], r["success_rate"])
                for r in b.api("GET", "history")["history"]
            ]
            == [(14, 4, 2, 0.8)]
        ),
    )
    assert "does not log in" not in json.dumps(b.api("GET", "check"))
    assert "needs no token" in b.cli("explain", "GET", f"http://tools{METADATA}")[0]
    assert (
        "with the scopes: write read"
        in a.cli("explain", "POST", "http://tools/", "-H", "mcp-name: save", "-H", ": ".join(reader[0]))[0]
    )


def test_a_forged_claim_header_decides_nothing(mesh):
    """The caller's node has no instance, and `front` is only the host of a route."""
    key, tools, other = Key("k"), mesh.app("tools"), mesh.app("other")
    a, b = mesh.node([service("tools", v1=tools), service("other", v1=other)]), mesh.node()
    vip = {"match": [{"headers": {"x-user": {"exact": "root"}}}]}

    def route(host, first, second):
        return manifest(
            "VirtualService",
            host,
            {
                "hosts": [host],
                "http": [
                    {**vip, "route": [{"destination": {"host": first}}]},
                    {"route": [{"destination": {"host": second}}]},
                ],
            },
        )

    mesh.apply(
        a,
        route("front", "tools", "other"),
        manifest(
            "RateLimit",
            "tools",
            {"host": "tools", "limits": [{"requests": 1, "period": "1h", "per": {"header": "x-user"}}]},
        ),
    )
    assert b.ask(host="front", fields=[("X-User", "root")]).body == b"tools"
    mesh.apply(a, login(issuer="me", jwks=key_set(key), outputClaimToHeaders=[{"header": "x-user", "claim": "sub"}]))
    assert b.ask(host="front", fields=[("X-User", "root")]).body == b"other"
    assert [b.ask(fields=[field]).status for field in (("x-user", "a"), ("x-user", "b"), ("X_User", "c"))] == [
        200,
        429,
        429,
    ]
    assert "makes from claims" in b.cli("explain", "GET", "http://front/", "-H", "x-user: root")[0]


def https_issuer(mesh, key):
    """Returns a key server with HTTPS, its name as an issuer, and the environment of a node that trusts it."""
    ca, secret = Issuer(), ec.generate_private_key(ec.SECP256R1())
    server = key_server(mesh, key)
    leaf = ca.sign(
        name("keys"), secret, 3600, x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(server.host))])
    )
    (mesh.folder / "ca.pem").write_bytes(ca.root.public_bytes(PEM))
    (mesh.folder / "leaf.pem").write_bytes(
        leaf.public_bytes(PEM)
        + secret.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.tls.load_cert_chain(mesh.folder / "leaf.pem")
    return server, f"https://{server.address}/", {"SSL_CERT_FILE": str(mesh.folder / "ca.pem")}


def test_keys_outlast_their_issuer(mesh):
    """The issuer has HTTPS and discovery. It changes its keys twice without notice, and then goes down."""
    keys = [Key(f"k{i}") for i in range(3)]
    server, issuer, env = https_issuer(mesh, keys[0])
    a = mesh.node([service("tools", v1=mesh.app("a"))], env=env)
    mesh.apply(a, login(issuer=issuer), REQUIRED)
    for key in keys:
        server.keys = key_set(key)
        assert a.ask(fields=bearer(key.token(issuer))).status == 200
    wait_for(
        "the file", lambda: (a.state / "issuers.state").exists() and b'"k2"' in (a.state / "issuers.state").read_bytes()
    )

    def finding(node, wanted):
        return wait_for(
            wanted,
            lambda: [c for c in node.api("GET", "check")["check"] if c["name"] == wanted and c["result"] != "ok"],
        )[0]

    server.stop()
    token = bearer(keys[2].token(issuer))
    a.take_over()
    assert a.ask(fields=token).status == 200
    a.kill()
    assert a.start().ask(fields=token).status == 200
    assert server.address in finding(a, "issuer_unreachable")["message"]
    b = mesh.node([service("tools", v2=mesh.app("b"))], env=env)
    a.cli("drain", a.name)
    with http1.Client(b.outbound) as c:
        assert c.ask(fields=token).body == b"b" and b.logged("issuer.keys_from_peer")
    silent = key_server(mesh)
    mesh.apply(a, login(issuer=issuer, jwksUri=f"http://{silent.address}/silent", timeout="0.1s"))
    assert finding(b, "issuer_keys")["result"] == "error"
    wait_for("the fetches to be given up", lambda: len(silent.abandoned) >= 2)


def test_a_replaced_process_still_gets_a_new_key(mesh):
    """Half of each request has arrived at the reload, so the old process keeps it and needs the key."""
    old, new = Key("old"), Key("new")
    server, issuer, env = https_issuer(mesh, old)
    n = mesh.node([service("tools", v1=mesh.app("a"))], env=env, proxy={"workers": 3})
    mesh.apply(n, login(issuer=issuer), REQUIRED)
    request = http1.request(fields=bearer(new.token(issuer)))
    clients = [n.client().send(request[:50]) for _ in range(4)]
    assert n.ask(fields=bearer(old.token(issuer))).status == 200
    n.take_over()
    server.keys = key_set(new)
    for client in clients:
        with client:
            assert client.send(request[50:]).response_head().status == 200
    assert n.retired[0].wait(DEADLINE_S) == 0


def test_a_download_that_a_stop_ends_is_no_failure(mesh):
    server = key_server(mesh)
    n = mesh.node([service("tools", v1=mesh.app("a"))], proxy={"workers": 3})
    mesh.apply(n, login(issuer="i", jwksUri=f"http://{server.address}/silent", timeout="60s"))
    wait_for("the download", server.targets)
    n.stop()
    assert not n.logged("issuer.failed") and not n.logged("drain.cut")


def test_no_claim_is_forged_beside_the_headers(mesh):
    app = mesh.app("tools")
    far, near = mesh.node([{**service("tools", v1=app), "protocol": "auto"}]), mesh.node()
    mesh.apply(
        far, login(issuer="me", jwks=key_set(Key("k")), outputClaimToHeaders=[{"header": "x-user", "claim": "sub"}])
    )
    for node in far, near:
        with node.client() as c:
            c.send(
                http1.head("POST / HTTP/1.1", [("Host", "tools"), ("Transfer-Encoding", "chunked")])
                + http1.chunked(b"a", [("X_User", "root"), ("Authorization", "Bearer forged"), ("sum", "1")])
            )
            assert c.response().status == 200 and app.requests[-1].trailers == [("sum", "1")]
        with node.client() as c:
            assert c.send(http1.request("CONNECT", "tools:80")).response_head().status == 200
            c.send(b"GET /c\r\nx-user: root\r\n\r\n")
            with pytest.raises(http1.Cut, match="reset"):
                c.take(1)
    wait_for("the reason", lambda: "tokens cannot be verified" in far.cli("why")[0])


def test_no_claim_is_forged_after_a_line_that_only_the_server_takes_for_http(mesh):
    server = Echo(b"HTTP/1.1 200 S\r\nContent-Length: 11\r\n\r\n", first=False)
    n = mesh.node([{"name": "tools", "protocol": "auto", "instances": [{"address": server.address}]}])
    mesh.apply(
        n, login(issuer="me", jwks=key_set(Key("k")), outputClaimToHeaders=[{"header": "x-user", "claim": "sub"}])
    )
    with n.client() as c:
        assert c.send(http1.request("CONNECT", "tools:80")).response_head().status == 200
        assert c.send(b"ODD x y\r\n\r\n").response().status == 200
        c.send(b"GET /c HTTP/1.1\r\nx-user: root\r\n\r\n")
        with pytest.raises(http1.Cut, match="reset"):
            c.take(1)


def test_claims_that_do_not_fit_into_the_headers(mesh):
    key, app = Key("k"), mesh.app("tools")
    n = mesh.node([service("tools", v1=app)])
    mesh.apply(
        n,
        login(
            issuer="me", jwks=key_set(key), outputClaimToHeaders=[{"header": f"x-{i}", "claim": "a"} for i in range(12)]
        ),
    )
    r = n.ask(fields=bearer(key.token("me", a="a" * 5600)))
    assert r.status == 431 and b"with the claims of its token" in r.body and not app.requests


def test_the_tasks_of_istios_manual(mesh):
    """The keys come from a service on the caller's node."""

    def call(path, fields):
        before = len(app.requests)
        status = near.ask(target=path, host="web", fields=fields).status
        return status, {k.lower(): v for r in app.requests[before:] for k, v in r.fields}

    def expect(what, probe, wanted):
        assert probe() == wanted, what

    app, key = mesh.app("web"), Key("k", "RS256")
    web = service("web", v1=app)
    web["instances"][0]["labels"]["app"] = "web"
    mesh.node([web], egress="deny")
    near = mesh.node([service("login", v1=key_server(mesh, key))])
    token_tasks.run(
        types.SimpleNamespace(
            key=key,
            url="http://login.default.svc.cluster.local/keys",
            call=call,
            expect=expect,
            put=lambda kind, name, **spec: mesh.apply(near, manifest(kind, name, spec)),
            delete=lambda kind, name: near.cli("delete", kind, name),
        )
    )


def test_a_url_with_nothing_but_its_token(mesh):
    app, key = mesh.app("tools"), Key("k")
    n = mesh.node([service("tools", v1=app)])
    mesh.apply(n, login(issuer="me", jwks=key_set(key)))
    assert n.ask(target=f"http://tools?access_token={key.token('me')}").status == 200 and app.requests[-1].target == "/"
