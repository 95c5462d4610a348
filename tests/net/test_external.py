"""Services outside the mesh, and TLS to endpoints. Failover and DNS are in tests/sim/node."""

import contextlib
import json
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from lib.app import pattern
from lib.gossamer import documents, manifest, routes, service
from lib.wait import BIN, DEADLINE_S, wait_for


def certificate(folder, name, names):
    """Self-signed. Returns the paths of certificate and key."""
    paths = str(folder / f"{name}.pem"), str(folder / f"{name}.key")
    subprocess.run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ed25519",
            "-nodes",
            "-out",
            paths[0],
            "-keyout",
            paths[1],
            "-subj",
            f"/CN={name}",
            "-addext",
            f"subjectAltName={names}",
        ],
        check=True,
        capture_output=True,
    )
    return paths


def tls_app(mesh, name, client_ca=None):
    app = mesh.app(name)
    app.ca, key = certificate(mesh.folder, name, f"DNS:{name}.test,IP:{app.host},URI:spiffe://a/b")
    app.tls, app.snis = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    app.tls.load_cert_chain(app.ca, key)
    app.tls.sni_callback = lambda sock, sni, context: app.snis.append(sni)
    if client_ca:
        app.tls.load_verify_locations(client_ca)
        app.tls.verify_mode = ssl.CERT_REQUIRED
    return app


def entry(host, app, port=80, protocol="HTTP", namespace="default", **more):
    return manifest(
        "ServiceEntry",
        host,
        {
            "hosts": [host],
            "resolution": "STATIC",
            "ports": [{"name": "a", "number": port, "protocol": protocol}],
            "endpoints": [{"address": app.host, "ports": {"a": app.port}}],
            **more,
        },
        namespace,
    )


def with_tls(host, **tls):
    return manifest("DestinationRule", host, {"host": host, "trafficPolicy": {"tls": tls}})


@pytest.fixture(scope="module")
def api(shared):
    app = tls_app(shared, "api")
    shared.apply(shared.node(egress="deny"), entry("api.test", app))
    return app


def test_a_provider_fails_over_with_its_own_key(mesh):
    a, b, headers = mesh.app("a"), tls_app(mesh, "b"), mesh.folder / "b.headers"
    headers.write_text("X-Api-Key: secret-1\n")
    targets = [f"http://{a.address}", {"url": f"https://{b.address}", "headers_file": str(headers)}]
    n = mesh.node(external=[{"name": "llm", "targets": targets, "ca_file": b.ca}])
    a.status = 429
    assert n.ask("POST", "/?key=a&monkey=1", host="llm", fields=[("Authorization", "a")]).body == b"b"
    assert a.targets() + b.targets() == ["/?key=a&monkey=1", "/?monkey=1"]
    assert [(r.get("Authorization"), r.get("X-Api-Key"), r.get("Host")) for r in a.requests + b.requests] == [
        ("a", None, a.address),
        (None, "secret-1", b.address),
    ]
    mesh.apply(
        n,
        routes(
            "llm",
            {
                "route": [{"destination": {"host": "llm"}}],
                "headers": {"request": {"set": {"x-copy": "%REQ(authorization)%"}}},
            },
        ),
    )
    wait_for(
        "the first target",
        lambda: n.ask(host="llm", fields=[("Authorization", "a")]) and a.requests[-1].get("X-Copy") == "a",
    )
    assert [r.get("X-Copy") for r in b.requests] == [None] * len(b.requests)
    headers.write_text("X-Api-Key: secret-2\n")
    n.signal("HUP")
    wait_for("the new key", lambda: n.ask(host="llm") and b.requests[-1].get("X-Api-Key") == "secret-2")
    assert "secret-" not in json.dumps(n.api("GET", "config")) + n.tail()


def test_a_key_goes_only_to_the_service_that_was_called(mesh):
    a, b, c = mesh.app("a"), mesh.app("b"), mesh.app("c")
    n = mesh.node(
        [service("tools", v1=c)], external=[{"name": x.name, "targets": [f"http://{x.address}"]} for x in (a, b)]
    )
    mesh.apply(n, entry("b.test", b), entry("inside.test", b, location="MESH_INTERNAL"))

    def to(host, **more):
        return {"destination": {"host": host}, **more}

    copy = {"request": {"set": {"x-copy": "%REQ(authorization)%"}}}
    for called, rules, app, gets_key in [
        ("a", [{"route": [to("a")], "mirror": {"host": "b"}}], b, False),
        ("a", [{"route": [to("a")], "mirror": {"host": "tools"}}], c, False),
        ("a", [{"route": [to("a")], "mirror": {"host": "tools"}, "headers": copy}], c, False),
        ("a", [{"route": [to("a")], "mirror": {"host": "b"}, "rewrite": {"authority": b.host}}], b, False),
        ("b.test", [{"route": [to("b.test")], "mirror": {"host": "tools"}}], c, False),
        ("a", [{"route": [to("b")], "headers": copy}], b, False),
        ("a", [{"route": [to("tools")]}], c, False),
        ("a", [{"route": [to("b.test")]}], b, False),
        ("a", [{"route": [to("a", weight=100), to("b", weight=0)]}], a, True),
        ("tools", [{"route": [to("a")]}], a, False),
        ("tools", [{"route": [to("tools")], "mirror": {"host": "b.test"}}], b, False),
        ("tools", [{"route": [to("inside.test")]}], b, True),
        ("alias", [{"route": [to("a")]}], a, True),
        ("alias", [{"route": [to("a", weight=0), to("b", weight=100)]}], b, False),
    ]:
        mesh.apply(n, routes(called, *rules))
        before = len(app.requests)
        n.ask(
            target="/?key=SECRET",
            host=called,
            fields=[(name, "SECRET") for name in ("Authorization", "xi-api-key", "Cookie")],
        )
        wait_for("the request", lambda: len(app.requests) > before)
        got = app.requests[-1]
        assert repr((got.target, got.fields)).count("SECRET") == 4 * gets_key, (called, rules)


def test_policy_protects_the_key_of_a_target(mesh):
    app, headers = tls_app(mesh, "a"), mesh.folder / "headers"
    headers.touch(0o600)
    headers.write_text("X-Api-Key: secret\n")
    target = {"url": f"https://{app.address}", "headers_file": str(headers)}
    n = mesh.node(
        external=[
            {"name": "llm", "targets": [target], "ca_file": app.ca},
            {"name": "impostor", "targets": [target]},
            {"name": "front", "targets": [target], "ca_file": app.ca, "preserve_host": True},
        ]
    )
    for method, fields in (("GET", []), ("TRACE", []), ("GET", [("X-HTTP-Method-Override", "trace")])):
        assert n.ask(method, host="llm", fields=fields).status == 200
    assert [r.get("X-Api-Key") for r in app.requests] == ["secret", None, None]
    assert n.ask(target="http://llm?key=unused", host="llm").status == 200 and app.requests[-1].target == "/"

    for weaker in ({"insecureSkipVerify": True}, {"caCertificates": app.ca}):
        rule = documents(with_tls("impostor", mode="SIMPLE", **weaker)).decode()
        assert "cannot change how" in n.cli("apply", "-", stdin=rule)[1]
        assert "self-signed" in n.ask(host="impostor").get("Proxy-Status")

    for edit in ({"rewrite": {"authority": "thief.test"}}, {"headers": {"request": {"set": {"host": "thief.test"}}}}):
        mesh.apply(n, routes("front", {"route": [{"destination": {"host": "front"}}], **edit}))
        assert n.ask(host="front").status == 200
        assert app.requests[-1].get("Host") == app.address
    mesh.apply(
        n,
        manifest(
            "VirtualService",
            "front",
            {"hosts": ["*.cdn.test"], "http": [{"route": [{"destination": {"host": "front"}}]}]},
        ),
    )
    for host, sent in ("thief.cdn.test", app.address), ("front", "front"):
        assert n.ask(host=host).status == 200 and app.requests[-1].get("Host") == sent

    only_models = {"rules": [{"to": [{"operation": {"paths": ["/models"]}}]}]}
    for scope in ({"targetRefs": [{"kind": "Service", "group": "", "name": "llm"}]}, {}):
        mesh.apply(n, manifest("AuthorizationPolicy", "p", {**only_models, **scope}))
        assert [n.ask(target=t, host="llm").status for t in ("/models", "/files")] == [200, 403]
    assert "/files" not in app.targets()


@pytest.mark.parametrize(
    "tls, error",
    [
        ({}, None),
        ({"sni": "other.test"}, "hostname mismatch"),
        ({"sni": "other.test", "subjectAltNames": ["x.test", "spiffe://a/b"]}, None),
        ({"subjectAltNames": ["spiffe://a", ".test"]}, "hostname mismatch"),
        ({"caCertificates": "", "insecureSkipVerify": True}, None),
        ({"caCertificates": ""}, "self-signed"),
        ({"caCertificates": "/none.pem"}, "cannot use /none.pem"),
        ({"caCrl": __file__}, "no usable PEM"),
    ],
)
def test_the_certificate_is_verified(shared, api, tls, error):
    n = shared.nodes[0]
    shared.apply(n, with_tls("api.test", **{"mode": "SIMPLE", "caCertificates": api.ca, **tls}))
    r = n.ask(host="api.test")
    if error:
        assert r.status == 503 and error in r.get("Proxy-Status")
        assert "TLS failed" in n.cli("endpoints", "api.test")[0]
    else:
        assert (r.body, api.snis[-1]) == (b"api", tls.get("sni", "api.test"))
        assert "TLS failed" not in n.cli("endpoints", "api.test")[0]


def reads_openssl_cnf():
    """The single binary of a release contains its own OpenSSL, and so ignores the settings of the host's."""
    return "libssl" in subprocess.run(["ldd", BIN], capture_output=True, text=True, check=True).stdout


def with_openssl_cnf(mesh, *settings):
    """Returns the environment of a node whose host has these defaults for TLS."""
    path = mesh.folder / "openssl.cnf"
    path.write_text("openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\n" + "\n".join(settings) + "\n")
    return {"OPENSSL_CONF": str(path)}


@pytest.mark.parametrize(
    "setting",
    [
        "MaxProtocol = TLSv1.2",
        "Protocol = -TLSv1.3",
        "SignatureAlgorithms = RSA+SHA256",
        "ClientSignatureAlgorithms = RSA+SHA256",
        "CipherString = DEFAULT@SECLEVEL=4",
    ],
)
def test_the_openssl_cnf_of_a_host_cuts_off_no_node(mesh, setting):
    mesh.node([service("tools", v1=mesh.app("v1"))], env=with_openssl_cnf(mesh, setting))
    assert mesh.node().ask(host="tools").body == b"v1"


@pytest.mark.parametrize(
    "ciphers, setting, status",
    [
        ("DEFAULT", "CipherString = ALL:eNULL@SECLEVEL=0", 200),
        ("ECDHE-ECDSA-NULL-SHA@SECLEVEL=0", "CipherString = ALL:eNULL@SECLEVEL=0", 503),
        ("DEFAULT", "MinProtocol = TLSv1.3", 503),
    ],
)
def test_the_openssl_cnf_of_a_host_can_only_tighten_tls_to_servers(mesh, ciphers, setting, status):
    app, n = tls_app(mesh, "api"), mesh.node(env=with_openssl_cnf(mesh, setting))
    app.tls.maximum_version = ssl.TLSVersion.TLSv1_2
    app.tls.set_ciphers(ciphers)
    mesh.apply(n, entry("api.test", app), with_tls("api.test", mode="SIMPLE", caCertificates=app.ca))
    if ciphers == "DEFAULT" and not reads_openssl_cnf():
        status = 200
    assert n.ask(host="api.test").status == status


def test_large_bodies_pass_through_tls(shared, api):
    n, body = shared.nodes[0], pattern(8_000_000)
    shared.apply(n, with_tls("api.test", mode="SIMPLE", caCertificates=api.ca))
    assert json.loads(n.ask("POST", "/echo", host="api.test", body=body).body)["body"] == body.decode()


def test_an_entry_allows_a_tunnel_despite_egress_deny(shared, api):
    n = shared.nodes[0]
    shared.apply(n, entry("secure.test", api, 443, "TLS"))
    with n.client() as c:
        c.sock.sendall(b"CONNECT secure.test:443 HTTP/1.1\r\nHost: secure.test:443\r\n\r\n")
        assert c.sock.recv(1000).startswith(b"HTTP/1.1 200")
        context = ssl.create_default_context(cafile=api.ca)
        with context.wrap_socket(c.sock.dup(), server_hostname="api.test") as s:
            s.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            assert s.recv(1000).endswith(b"api")


def test_egress_deny_reaches_open_tunnels(mesh):
    app, n = mesh.app("app"), mesh.node()
    mesh.apply(n, entry("kept.test", app, 443, "TCP"), entry("gone.test", app, 443, "TCP"))

    def tunnel(to):
        s = socket.create_connection(n.outbound, DEADLINE_S)
        s.sendall(f"CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n\r\n".encode())
        assert s.recv(1000).startswith(b"HTTP/1.1 200")
        return s

    def is_cut(s):
        with contextlib.suppress(ConnectionResetError):
            return s.recv(1) == b""
        return True

    with tunnel(app.address) as passed, tunnel("kept.test:443") as kept, tunnel("gone.test:443") as gone:
        n.config["egress"] = "deny"
        n.write()
        n.signal("HUP")
        assert is_cut(passed)
        mesh.apply(n, dict(entry("other.test", app, 443, "TCP"), metadata=entry("gone.test", app)["metadata"]))
        assert is_cut(gone)
        kept.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        assert kept.recv(1000).startswith(b"HTTP/1.1 200")


def test_addresses_and_export_of_an_entry(shared, api):
    n, app = shared.nodes[0], shared.app("plain")
    shared.apply(
        n,
        entry("hidden.test", app, namespace="other", exportTo=["."]),
        entry("none.test", app, app.port, addresses=[app.host], resolution="NONE", endpoints=[]),
    )
    assert n.ask(host="hidden.test").status == 404
    assert n.ask(host=app.address).body == b"plain"


def test_mutual_tls_to_an_instance_of_another_node(mesh):
    pem, key = certificate(mesh.folder, "client", "DNS:client")
    app, n = tls_app(mesh, "tools", client_ca=pem), mesh.node()
    mesh.node([service("tools", health={"tcp": True}, v1=app)])
    trust = {"caCertificates": app.ca, "sni": "tools.test"}
    mesh.apply(n, with_tls("tools", mode="MUTUAL", clientCertificate=pem, privateKey=key, **trust))
    assert n.ask().body == b"tools"
    mesh.apply(n, with_tls("tools", mode="SIMPLE", **trust))
    assert n.ask().status == 503


def test_a_tls_alert_after_the_handshake_is_reported(mesh):
    app = tls_app(mesh, "a", client_ca=certificate(mesh.folder, "client", "DNS:client")[0])
    n = mesh.node(external=[{"name": "llm", "targets": [f"https://{app.address}"], "ca_file": app.ca}])
    # The server's reset can overtake its alert.
    wait_for("the alert", lambda: "certificate required" in n.ask(host="llm").get("Proxy-Status"))


def test_operators_see_a_target_that_cannot_be_reached(mesh):
    app, closed = mesh.app("a"), "localhost:1"
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{closed}", f"http://{app.address}"]}])
    assert "not probed" in n.cli("check", "--all")[0]
    assert n.ask(host="llm").body == b"a"
    assert n.states("llm") == {closed: "unreachable", app.address: "healthy"}
    out = n.cli("check")[0]
    assert f"llm at {closed} (connection refused" in out and "can be reached" not in out
    wait_for(
        "the retry",
        lambda: f"retried after: connection refused or unreachable, endpoint {closed}" in n.cli("why", "-o", "wide")[0],
    )
    assert f"{app.address} outside the mesh" in n.cli("why", app.requests[-1].get("X-Request-Id"))[0]


def test_a_reload_logs_warnings(mesh):
    headers = mesh.folder / "headers"
    headers.touch(0o600)
    n = mesh.node(external=[{"name": "llm", "targets": [{"url": "https://localhost:1", "headers_file": str(headers)}]}])
    headers.chmod(0o644)
    n.signal("HUP")
    wait_for("the warning", lambda: n.logged("config.problem", why=f"all users can read {headers}"))


def test_a_revoked_key_fails_over_and_is_reported(mesh):
    a, b, headers = mesh.app("a"), mesh.app("b"), mesh.folder / "headers"
    headers.touch(0o600)
    headers.write_text("Authorization: Bearer revoked\n")
    n = mesh.node(
        external=[
            {
                "name": "llm",
                "targets": [{"url": f"http://{a.address}", "headers_file": str(headers)}, f"http://{b.address}"],
            }
        ]
    )
    a.status = 401
    assert [n.ask("POST", host="llm", body=b"{}").body for _ in range(3)] == [b"b"] * 3
    assert {(r["direction"], r["subset"]): (r["requests"], r["failed"]) for r in n.json("stat", "llm")["stat"]} == {
        ("outbound", ""): (3, 0),
        ("target", a.address): (3, 3),
        ("target", b.address): (3, 0),
    }
    assert f"refused this node's key, endpoint {a.address}" in n.cli("why", "-o", "wide")[0]
    assert f"llm at {a.address} (the provider refused" in n.cli("check")[0]
    a.status = 200
    wait_for("the first target", lambda: n.ask(host="llm").body == b"a")
    assert "refused" not in n.cli("check")[0]
    a.status = 401
    wait_for("the refusal", lambda: n.ask(host="llm") and "refused" in n.cli("check")[0])
    headers.write_text("Authorization: Bearer renewed\n")
    wait_for("the new key, without a call", lambda: "refused" not in n.cli("check")[0])


def test_a_name_of_the_mesh_never_passes_through(mesh):
    """The hosts file has "localhost", as the DNS may have "web.shop"."""
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        url = f"http://localhost:{stranger.getsockname()[1]}/"
        a = mesh.node()
        b = mesh.node([service("localhost", v1=mesh.app("b"))])
        assert a.ask(target="http://localhost/").body == b"b"
        assert "it has port 80" in a.ask(target=url).get("Proxy-Status")
        b.cli("node", "leave")
        b.wait()
        wait_for("the service to go", lambda: not a.states("localhost"))
        a.stop()
        a.start()
        assert "only with a ServiceEntry" in a.ask(target=url).get("Proxy-Status")


def test_alpn_chooses_the_version_of_a_target(mesh):
    old, new = tls_app(mesh, "old"), tls_app(mesh, "new")
    new.tls.set_alpn_protocols(["h2"])
    with socket.create_server((new.host, 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(60)
        n = mesh.node(
            external=[
                {"name": "old", "protocol": "http2", "targets": [f"https://{old.address}"], "ca_file": old.ca},
                {
                    "name": "new",
                    "protocol": "http2",
                    "ca_file": new.ca,
                    "targets": [f"https://{new.host}:{listener.getsockname()[1]}"],
                },
            ]
        )
        assert n.ask(host="old").body == b"old"

        response = pool.submit(n.ask, host="new")
        with new.tls.wrap_socket(listener.accept()[0], server_side=True) as s, s.makefile("rb") as frames:
            s.sendall(bytes.fromhex("000000 04 00 00000000"))  # SETTINGS
            assert frames.read(24).startswith(b"PRI * HTTP/2.0")
            while (head := frames.read(9))[3] != 1:  # until HEADERS
                frames.read(int.from_bytes(head[:3], "big"))
            s.sendall(bytes.fromhex("000001 01 05 00000001 88"))  # 200, without a body or a length
            assert response.result().status == 200 and response.result().get("Content-Length") == "0"


def test_targets_instances_and_collectors_take_the_same_names(mesh):
    hosts = ["my_model.invalid", "my_model.invalid."]
    n = mesh.node(
        [{"name": "web", "instances": [{"address": "localhost:9001", "health": {"enabled": False}}]}],
        external=[{"name": "llm", "targets": [f"http://{host}:8080" for host in hosts]}],
        tracing={"endpoint": f"http://{hosts[0]}:4318"},
        start=False,
    ).start()
    assert n.states("llm").keys() == {f"{host}:8080" for host in hosts}
    assert n.states("web").keys() == {"127.0.0.1:9001"}


def test_a_node_finds_its_service_although_the_short_name_is_ambiguous(mesh):
    """With a service `web` in two namespaces, web.mesh is nobody's name."""
    app = mesh.app("mine")
    mesh.node([service("web", namespace="mesh", v1=app), service("web", namespace="shop", v1=mesh.app("other"))])
    n = mesh.node(egress="deny")
    mesh.apply(
        n,
        manifest(
            "ServiceEntry",
            "a",
            {
                "hosts": ["a.test"],
                "resolution": "STATIC",
                "workloadSelector": {"labels": {"version": "v1"}},
                "ports": [{"name": "http", "number": 80, "protocol": "HTTP"}],
            },
            "mesh",
        ),
    )
    for host in "web.mesh.svc", "a.test":
        wait_for(host, lambda: n.ask(target="/", host=host).body == b"mine")


def test_explain_suggests_a_domain_without_a_namespace(mesh):
    n = mesh.node(egress="deny")
    mesh.apply(n, entry("api.example.test", mesh.app("a")))
    assert "did you mean http://api.example.test:80?" in n.cli("explain", "GET", "http://api.exmple.test/")[0]
