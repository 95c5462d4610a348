"""AuthorizationPolicy, callers and places, with real users and sockets."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import socket
import struct
import subprocess
import sys

import pytest

from lib import http1
from lib.addresses import new_address
from lib.gossamer import documents, manifest, note, service
from lib.tokens import Key, bearer, key_set
from lib.wait import BIN, DEADLINE_S, environment, wait_for

MESH = {"identity": {"mode": "mesh", "trust_domain": "example.org"}}
CERT = "X-Forwarded-Client-Cert"


def test_analyze_warns_of_a_principal_that_nobody_has(mesh):
    known = [
        "cluster.local/ns/default/sa/web",
        "cluster.local/ns/shop/sa/till",
        "cluster.local/node/n2",
        "cluster.local/ns/shop/*",
        "partner.example/ns/theirs/sa/any",
    ]
    unknown = [
        "cluster.local/ns/shop/sa/checkout",
        "cluster.local/ns/default/sa/till",
        "cluster.local/node/n3",
        "cluster.local/shop/till",
        "example.org/ns/shop/sa/tlil",
    ]
    node = mesh.node([service("web", v1=mesh.app("web"))])
    mesh.node(
        [service("checkout", v1=mesh.app("checkout"), namespace="shop") | {"identity": {"service_account": "till"}}]
    )
    sources = [
        {"principals": known},
        {"serviceAccounts": ["web", "shop/till"]},
        {"serviceAccounts": ["till"]},
        {"notPrincipals": unknown[:1]},
        *({"principals": [p]} for p in unknown),
    ]
    policy = documents(
        manifest("AuthorizationPolicy", "callers", {"rules": [{"from": [{"source": s} for s in sources]}]})
    ).decode()
    for out in node.cli("apply", "-f", "-", stdin=policy)[1], "".join(node.cli("analyze")):
        assert re.findall(r"GS0232.*from\[(\d)\]", out) == [str(i) for i in range(2, len(sources))], out
    # A caller without an instance may only be idle, so this is no lasting alarm.
    assert "GS0232" not in node.cli("apply", "-f", "-", stdin=policy)[1]
    assert "no known workload" not in str(node.api("GET", "check"))


def test_two_layers_of_allow_get_a_warning(mesh, tmp_path):
    """In Istio's ambient mode both must hold, while here they add up."""

    def policy(name, **spec):
        return manifest(
            "AuthorizationPolicy", name, {"rules": [{"to": [{"operation": {"paths": [f"/{name}"]}}]}], **spec}
        )

    def warnings(*policies):
        return node.cli("apply", "-f", "-", stdin=documents(*policies).decode())[1].count("ambient mode")

    def without_a_node(*policies):
        (file := tmp_path / "policy.yaml").write_bytes(documents(*policies))
        return subprocess.run([BIN, "analyze", file], capture_output=True, text=True, env=environment()).stdout

    node = mesh.node([service("web", v1=mesh.app("web")), service("other", v2=mesh.app("other"))])
    outer = policy("outer", targetRefs=[{"kind": "Service", "name": "web"}])
    inner = policy("inner", selector={"matchLabels": {"version": "v1"}})
    harmless = [
        policy("nothing", rules=[]),
        policy("deny", action="DENY"),
        policy("other", selector={"matchLabels": {"version": "v2"}}),
    ]
    assert warnings(outer, *harmless) == 0 and "ambient mode" not in without_a_node(outer, *harmless)
    assert warnings(outer, policy("synced", selector=inner["spec"]["selector"])) == 1
    node.cli("delete", "AuthorizationPolicy", "synced")
    assert warnings(inner) == 1
    assert warnings({**outer, "spec": {**outer["spec"], "rules": []}}, inner) == 1
    assert "ambient mode" not in str(node.api("GET", "check"))
    for selected in ({}, {"selector": {"matchLabels": {"app": "web"}}}):
        assert "ambient mode" in without_a_node(outer, policy("inner", **selected))


def test_policy_decides_by_caller(mesh):
    """This user is "agent" on b. On a it is no service, not even on the port of one."""
    app, port = mesh.app("a"), (new_address(), 5141)
    a = mesh.node(
        [{**service("tools", v1=app), "identity": {"uid": os.getuid() + 1}, "outbound": "%s:%d" % port}], **MESH
    )
    b = mesh.node([service("agent", v1=mesh.app("b"))], **MESH)
    forged = [(CERT, "URI=spiffe://x"), ("x_forwarded_client_cert", "spiffe://x"), ("gossamer-client", "10.0.0.1")]
    with http1.Client(port) as c:
        for client, caller in ((c, "node/n1"), (b, "ns/default/sa/agent")):
            assert client.ask(fields=forged).status == 200
            assert [v for _, v in app.requests[-1].fields if "spiffe" in v] == [
                f"By=spiffe://example.org/node/n1;URI=spiffe://example.org/{caller}"
            ]

    rule = {
        "from": [{"source": {"principals": ["cluster.local/ns/default/sa/agent"]}}],
        "to": [{"operation": {"notPaths": ["/admin"]}}],
    }
    policy = manifest("AuthorizationPolicy", "p", {"rules": [rule]})
    mesh.apply(b, policy)
    assert b.ask(target="/x/..//a").status == 200 and app.targets()[-1] == "/x/..//a"
    denied = b.ask(target="/x/../%61dmin")
    assert b"the path is ambiguous" in denied.body
    assert denied.status == a.ask().status == a.ask(target=f"http://{app.address}/").status == 403
    why = b.cli("why", denied.get("x-request-id"))[0]
    assert "default/p" in why and "the service sent" not in why and a.logged("authz.denied")
    assert {(r["rule"], r["result"], r["requests"]) for r in b.json("authz", "tools")["authz"]} == {
        ("rules[0]", "allowed", 1),
        ("default", "denied", 2),
    }
    assert a.counter("gossamer_authz_total", policy="default/p") == 1
    for as_node in (), ("--from", f"node/{b.name}"):
        explained = b.cli("explain", "GET", "http://tools/", *as_node)[0]
        assert "403" in explained and f"example.org/node/{b.name}" in explained
    assert "allowed by" in b.cli("explain", "GET", "http://tools/", "--from", "agent")[0]

    policy["spec"]["selector"] = {"matchLabels": {"app": "typo"}}
    assert "no instance" in b.cli("apply", "-", stdin=documents(policy).decode())[1]
    rule["when"] = [{"key": "connection.sni", "values": ["a"]}]
    b.cli("apply", "--allow-unsupported", "-", stdin=documents(policy).decode(), code=1)


def test_a_suggestion_and_its_preview(mesh):
    """This user is "agent" on b, and no service on a."""
    a = mesh.node([{**service("tools", v1=mesh.app("a")), "identity": {"uid": os.getuid() + 1}}], **MESH)
    b = mesh.node([service("agent", v1=mesh.app("b"))], **MESH)
    mesh.wait_endpoints("tools", a.states("tools"))
    assert b.ask().status == b.ask().status == 200
    policy, notes = b.cli("authz", "suggest", "tools")
    assert (
        "example.org/ns/default/sa/agent" in policy
        and notes.startswith("# This allows the calls from ")
        and policy.startswith(notes)
    )
    both = subprocess.check_output([BIN, "authz", "suggest", "--socket", b.socket], stderr=subprocess.STDOUT, text=True)
    assert both.count("# This allows") == 2 and both.rindex("# This allows") > both.rindex("apiVersion")
    b.cli("apply", "-f", "-", stdin=policy)
    assert a.ask().status == 200
    assert [r["client"] for r in b.json("authz")["authz"] if r["result"] == "would_deny"] == [f"node/{a.name}"]

    enforced = policy.replace('dry-run: "true"', 'dry-run: "false"')
    out, warnings = b.cli("apply", "--dry-run", "-f", "-", stdin=enforced)
    assert (
        "tested against 3 calls" in out and f"would have denied 1 call of node/{a.name} to default/tools:80" in warnings
    )
    assert "allow the principal" in warnings
    # An ALLOW would not help against a DENY, so that gets other advice.
    deny = json.dumps(manifest("AuthorizationPolicy", "nobody", {"action": "DENY", "rules": [{}]}))
    assert "exempt the principal" in b.cli("apply", "--dry-run", "-f", "-", stdin=deny)[1]
    preview = b.json("apply", "--dry-run", "-f", "-", stdin=enforced)["preview"]
    assert (preview["result"], preview["denied"], preview["missing"]) == ("denied", {"calls": 1, "open": 0}, [])
    b.cli("apply", "-f", "-", stdin=enforced)
    assert (b.ask().status, a.ask().status) == (200, 403)
    b.cli("authz", "suggest", "tolos", code=1)


def test_a_suggestion_names_no_machine_and_closes_new_services(mesh):
    def unnamed(name):
        return {**service(name, v1=mesh.app(name)), "identity": {"uid": os.getuid() + 1}}

    a = mesh.node([unnamed("tools")], **MESH)
    assert a.ask().status == 200
    policy = a.cli("authz", "suggest")[0]
    rules = re.sub(r"#.*", "", policy)
    assert '"example.org/node/*"' in rules and f"node/{a.name}" not in rules and policy.endswith("spec: {}\n")
    a.cli("apply", "-f", "-", stdin=policy.replace('dry-run: "true"', 'dry-run: "false"'))
    b = mesh.node([unnamed("new")], **MESH)
    mesh.wait_endpoints("tools", a.states("tools"))
    assert (b.ask().status, b.ask(host="new").status) == (200, 403)


def test_a_suggestion_names_the_commands_that_have_run_for_longer(mesh):
    """The node is restarted without its history, so only `old` has started before the records begin."""

    def call_as(name):
        script = "import sys, urllib.request as r\nfor _ in sys.stdin: print(r.urlopen('http://tools/').status)"
        command = [BIN, "exec", "--socket", n.socket, "--as", name, "--", sys.executable, "-uc", script]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment())

    def call(p):
        print(file=p.stdin, flush=True)
        assert p.stdout.readline() == "200\n"

    n = mesh.node([{**service("tools", v1=mesh.app("a")), "identity": {"uid": os.getuid() + 1}}], **MESH)
    with call_as("old") as old:
        call(old)
        n.stop()
        shutil.rmtree(n.state / "history")
        n.start()
        with call_as("new") as new:
            call(old), call(new)
            notes = n.cli("authz", "suggest")[1].replace("\n#  ", "")
    assert "longer than the records reach, so restart them during the dry run: default/old." in notes, notes
    assert "default/new" not in notes


def test_a_preview_has_the_calls_of_a_node_that_has_left(mesh):
    a = mesh.node([{**service("tools", v1=mesh.app("a")), "identity": {"uid": os.getuid() + 1}}], **MESH)
    b = mesh.node([service("agent", v1=mesh.app("b"))], **MESH)
    mesh.wait_endpoints("tools", a.states("tools"))
    assert b.ask().status == 200
    a.cli("leave")
    a.wait()
    wait_for("edges to name the node", lambda: f"node {a.name} has left" in b.cli("edges")[1])
    closed = json.dumps(manifest("AuthorizationPolicy", "closed", {}))
    preview = b.json("apply", "--dry-run", "-f", "-", stdin=closed)["preview"]
    assert (preview["result"], preview["denied"]["calls"], preview["missing"]) == ("denied", 1, [])
    assert "count only since" not in b.cli("authz")[1]
    trial = manifest("AuthorizationPolicy", "trial", {})
    mesh.apply(b, trial | {"metadata": trial["metadata"] | {"annotations": {"istio.io/dry-run": "true"}}})
    remarks = b.cli("authz")[1]
    assert "count only since" in remarks and f"node {a.name} has left" in remarks


def test_a_caller_cannot_hide_its_user(mesh):
    b = mesh.node([service("agent", v1=mesh.app("b"))], **MESH)
    mesh.apply(
        b,
        manifest(
            "AuthorizationPolicy",
            "p",
            {"action": "DENY", "rules": [{"from": [{"source": {"namespaces": ["default"]}}]}]},
        ),
    )
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        s.settimeout(http1.DEADLINE_S)
        s.connect(b.outbound)
        s.sendall(b"GET / HTTP/1.1\r\nHost: agent\r\n\r\n")
        assert b"caller example.org/ns/default/sa/agent" in s.recv(4096)


def test_a_caller_that_leaves_avoids_no_limit(mesh):
    """The node finds no user for a socket that is closed."""
    app = mesh.app("tools")
    a, b = mesh.node([service("tools", v1=app)], **MESH), mesh.node([service("agent", v1=mesh.app("b"))], **MESH)
    for i, limit in enumerate(
        (
            {"caller": "agent", "per": {"caller": True}},
            {"match": [{"sourceLabels": {"version": "v1"}}]},
            {"per": {"caller": True}, "reset": "monthly"},
        )
    ):
        mesh.apply(
            a,
            manifest(
                "RateLimit",
                "tools",
                {
                    "host": "tools",
                    "scope": "mesh" if "reset" in limit else "node",
                    "limits": [
                        {"name": f"l{i}", "requests": 1, **({} if "reset" in limit else {"period": "1h"}), **limit}
                    ],
                },
            ),
        )
        assert b.ask().status == 200
        with socket.create_connection(b.outbound) as s:
            s.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # the request goes out with the FIN
            s.sendall(b"GET / HTTP/1.1\r\nHost: tools\r\n\r\n")
        wait_for("the refusal", lambda: b.stat("tools").get("403") == i + 1)
    assert len(app.requests) == 3


def test_silent_clients_do_not_block_the_admin_api(mesh):
    n = mesh.node()
    with contextlib.ExitStack() as stack:
        for family, address in 70 * [(socket.AF_INET, n.admin), (socket.AF_UNIX, n.socket)]:
            stack.enter_context(socket.socket(family)).connect(address)
        assert n.request("GET", "/live", tcp=True)[0] == n.request("GET", "/live")[0] == 200
    chunked = {"Transfer-Encoding": "chunked"}
    assert n.request("POST", "/api/v1/apply", b"z\r\n", chunked)[0] == 400


def test_questions_of_others_do_not_block_confirmations(mesh):
    """Connections from a member's address ask for 1,500 confirmations that never come, and stay."""
    a, b = mesh.node(identity={"mode": "off"}), mesh.node(identity={"mode": "off"})
    path = b"/api/v1/confirm?wait=600000&list=bm9ib2R5AAAAAAABAAAAAAAAAAAAAAA"
    head = b"\x82\x86\x01\x01x\x04%c%s" % (len(path), path)  # HPACK: GET http://x/PATH
    frames = b"".join(struct.pack(">xHBBI", len(head), 1, 5, i) + head for i in range(1, 500, 2))
    with contextlib.ExitStack() as stack:
        for _ in range(6):
            stack.enter_context(socket.create_connection(b.inbound)).sendall(
                b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0" + frames
            )
        wait_for("refusals", lambda: b.counter("gossamer_mesh_api_requests_refused_total") > 1100)
        assert mesh.apply(a, note("a", "b"))["confirmed"] == 2


def test_no_other_name_leads_to_a_protected_instance(mesh):
    """Not over a connection that was pooled before, and not through an open tunnel."""
    app = mesh.app("a")
    n = mesh.node([service("tools", v1=app)])
    mesh.apply(
        n,
        manifest(
            "ServiceEntry",
            "alias",
            {
                "hosts": ["alias.test"],
                "resolution": "STATIC",
                "endpoints": [{"address": app.host}],
                "ports": [{"name": "a", "number": 80, "protocol": "HTTP", "targetPort": app.port}],
            },
        ),
    )
    ways = [{"target": f"http://{app.address}/"}, {"host": "alias.test"}]
    assert [n.ask(**way).status for way in ways] == [200, 200]
    with n.client() as tunnel:
        tunnel.send(http1.request("CONNECT", app.address, host=app.address))
        assert tunnel.sock.recv(1000).startswith(b"HTTP/1.1 200")
        mesh.apply(n, manifest("AuthorizationPolicy", "p", {}))
        assert [n.ask(**way).status for way in ways] == [403, 403]
        with contextlib.suppress(ConnectionResetError):
            assert tunnel.sock.recv(1) == b""
    assert len(app.requests) == 2


def test_rules_and_limits_by_mcp_tool(mesh):
    def policy(action, name, **target):
        return manifest(
            "AuthorizationPolicy",
            "tools",
            {**target, "action": action, "rules": [{"when": [{"key": "request.headers[mcp-name]", "values": [name]}]}]},
        )

    def by_tool():
        return {r["tool"]: (r["requests"], r["refused"]) for r in near.json("stat", "tools", "--by", "tool")["stat"]}

    app = mesh.app("a")
    far, near = mesh.node([service("tools", v1=app)]), mesh.node()
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    app.raw = b"HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n"
    for action, warning in ("ALLOW", "cannot start a session"), ("DENY", "also denies uploads"):
        mesh.apply(near, policy(action, "delete_*"))
        assert warning in "".join(near.cli("analyze"))
    mesh.apply(
        near,
        policy("DENY", "delete_*", targetRefs=[{"kind": "Service", "name": "tools"}]),
        manifest(
            "RateLimit",
            "tools",
            {"host": "tools", "limits": [{"requests": 1, "period": "1h", "per": {"header": "mcp-name"}}]},
        ),
    )
    assert "GS0229" not in "".join(near.cli("analyze"))
    assert near.call_tool("search").status == 202
    for node, tool, code in (near, "search", 429), (near, "delete_all", 403), (far, "delete_all", 403):
        r = node.call_tool(tool, {"text": "hush"})
        got = json.loads(r.body)
        assert (r.status, got["id"], got["error"]["code"]) == (200, 1, code) and not r.get("gossamer-jsonrpc")
        assert got["error"]["message"].endswith(f"MCP tools/call {tool}") and ("data" in got["error"]) == (code == 429)
    assert len(app.requests) == 1
    wait_for("the counts", lambda: by_tool() == {"search": (2, 1), "delete_all": (2, 2)})
    assert [r["success_rate"] for r in near.json("stat", "tools", "--by", "tool")["stat"]] == [0, 0.5]
    assert {(r["tool"], r["status"]) for r in near.json("why")["why"]} == {("search", 429), ("delete_all", 403)}
    out = near.cli("explain", "POST", "http://tools/mcp", "-H", "mcp-name: delete_all")[0]
    assert "assuming tools/call delete_all" in out and "denied by AuthorizationPolicy default/tools" in out


# CI lets glibc overwrite all memory that is freed. That would make pages resident again which the node has just returned.
UNTOUCHED_HEAP = {"MALLOC_PERTURB_": "0"}


def watch_peak(node):
    """Returns a function for how many MiB the node's memory has grown at most since now. The node needs UNTOUCHED_HEAP."""

    def peak_mb():
        return int(re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())[1]) / 1024

    process = pathlib.Path(f"/proc/{node.process.pid}")
    if re.search(rb"__[at]san_init", (process / "exe").read_bytes()):
        pytest.skip("a sanitizer keeps freed memory")
    (process / "clear_refs").write_text("5")  # resets the peak
    before = peak_mb()
    return lambda: peak_mb() - before


def unread_bytes(node):
    """The bytes in the kernel's queues, at both ends of the connections to the node's proxy port."""
    ip, port = node.outbound
    address = "%08X:%04X" % (*struct.unpack("=I", socket.inet_aton(ip)), port)
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines() if address in line]
    return sum(int(queue, 16) for row in rows for queue in row[4].split(":"))


DENY_DELETING = manifest(
    "AuthorizationPolicy",
    "p",
    {"action": "DENY", "rules": [{"when": [{"key": "request.headers[mcp-name]", "values": ["delete_*"]}]}]},
)


def test_a_filtered_list_is_not_copied_more_than_once(mesh):
    """Only one copy counts against proxy.buffer_mb."""
    app = mesh.app("a")
    n = mesh.node([service("tools", v1=app)], env=UNTOUCHED_HEAP)
    mesh.apply(n, DENY_DELETING)
    app.raw = (
        b'HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: {"result":{"tools":[{"name":"s","title":"%b"}]}}\n\n'
        % (b"x" * 4_000_000)
    )
    growth_mb = watch_peak(n)
    assert (
        len(
            n.ask("POST", "/raw", body=b'{"id":1,"method":"tools/list"}', fields=[("Accept", "text/event-stream")]).body
        )
        > 4_000_000
    )
    assert growth_mb() < 2.5 * 4


def test_held_bodies_leave_no_old_copies_behind(mesh):
    """The bodies need 30 MiB. Every second one grows and moves, and the gaps between the others add up to 10 MiB."""
    n = mesh.node([service("tools", v1=mesh.app("a"))], proxy={"workers": 1, "buffer_mb": 100}, env=UNTOUCHED_HEAP)
    mesh.apply(n, DENY_DELETING)
    growth_mb = watch_peak(n)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(n.client()) for _ in range(160)]
        for c in clients:
            c.send(http1.head("POST / HTTP/1.1", [("Host", "tools"), ("Content-Length", 10**6)]))
        for c in clients + clients[::2]:  # one after the other, so that they lie in the heap in this order
            c.send(b" " * 127 * 1024)
            wait_for("that the node has read everything", lambda: unread_bytes(n) == 0, 0.001)
        assert growth_mb() < 35


def test_a_list_has_only_what_its_caller_may_use(mesh):
    """The policy depends on a token. `remote` is the same server, as a target outside the mesh."""

    def listed(node, scope, host="tools"):
        r = node.ask(
            "POST",
            "/raw",
            host,
            body=b'{"id":1,"method":"tools/list"}',
            fields=[
                ("Accept", "application/json, text/event-stream"),
                ("Accept-Encoding", "gzip"),
                ("Mcp-Method", "tools/list"),
                *bearer(key.token("me", scope=scope)),
            ],
        )
        assert r.status == 200 and not r.get("etag") and "private" in r.all("cache-control")
        return json.loads(r.body)

    def serve(description, more=b""):
        body = json.dumps(
            {
                "id": 1,
                "result": {
                    "cacheScope": "public",
                    "tools": [{"name": name, "description": description} for name in ("delete_all", "search")],
                },
            }
        ).encode()
        app.raw = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nETag: 1\r\n%sContent-Length: %d\r\n\r\n%s" % (
            more,
            len(body),
            body,
        )

    app, outside, key = mesh.app("a"), mesh.app("b"), Key("k")
    far = mesh.node([service("tools", v1=app)])
    near = mesh.node(external=[{"name": "remote", "targets": [f"http://{outside.address}"]}])
    mesh.apply(
        near,
        manifest("RequestAuthentication", "l", {"jwtRules": [{"issuer": "me", "jwks": key_set(key)}]}),
        manifest(
            "AuthorizationPolicy",
            "p",
            {
                "action": "DENY",
                "rules": [
                    {
                        "when": [
                            {"key": "request.headers[mcp-name]", "values": ["delete_*"]},
                            {"key": "request.auth.claims[scope]", "notValues": ["write"]},
                        ]
                    }
                ],
            },
        ),
    )
    serve("x" * 1_500_000)
    outside.raw = app.raw
    for node, host in (far, "tools"), (near, "tools"), (near, "remote"):
        for scope, names in ("read", ["search"]), ("write", ["delete_all", "search"]):
            result = listed(node, scope, host)["result"]
            assert ([tool["name"] for tool in result["tools"]], result["cacheScope"]) == (names, "private")
    assert app.requests[-1].get("accept-encoding") == "identity"
    serve("", b"Content-Encoding: gzip\r\n")
    assert listed(near, "read")["error"]["message"].endswith("it is compressed")
    far.wait_counter(1, "gossamer_mcp_lists_unreadable_total")
    far.wait_counter(2, "gossamer_mcp_items_hidden_total")
    wait_for("the example", lambda: "cannot be filtered" in near.cli("why", "-o", "json")[0])
    wait_for("the caller's failure", lambda: near.stat("tools").get("TE") == 1)
    assert (
        "only what this caller may use"
        in near.cli("explain", "POST", "http://tools/", "-H", "mcp-method: tools/list")[0]
    )


def test_held_bodies_eject_no_instance(mesh):
    """The instance's node runs out of memory while it waits for the last bytes."""
    far, near = mesh.node([service("tools", v1=[mesh.app("a"), mesh.app("b")])], proxy={"buffer_mb": 16}), mesh.node()
    mesh.apply(
        near,
        manifest(
            "AuthorizationPolicy",
            "tools",
            {"action": "DENY", "rules": [{"when": [{"key": "request.headers[mcp-name]", "values": ["delete"]}]}]},
        ),
    )
    with contextlib.ExitStack() as clients:
        for _ in range(20):
            with contextlib.suppress(OSError):
                clients.enter_context(near.client()).send(http1.request("POST", body=b" " * 4_000_000)[:-1])
        wait_for("the resets", lambda: near.stat("tools").get("503", 0) >= 12)
    assert far.logged("proxy.buffers_full") and not near.logged("endpoint.ejected")


def print_suggestion(mesh, objects, note):
    """Runs `authz suggest` against a scripted node that sends this note. Returns its stdout and stderr."""
    body = json.dumps({"suggestion": "", "objects": objects, "notes": [note]})
    with socket.create_server(str(mesh.folder / "admin"), family=socket.AF_UNIX) as server:
        server.settimeout(DEADLINE_S)
        command = [BIN, "authz", "suggest", "--socket", server.getsockname()]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment()) as p:
            with server.accept()[0] as c:
                c.recv(65536)
                head = f"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {len(body)}\r\n\r\n"
                c.sendall((head + body).encode())
            return [output.decode() for output in p.communicate(timeout=DEADLINE_S)]


@pytest.mark.parametrize("line_end", ["\n", "\r", "\x85", "\u2028", "\u2029"])
def test_a_note_of_a_suggestion_stays_a_comment(mesh, line_end):
    """A note can quote a limited node, and the operator applies the output."""
    lines = print_suggestion(mesh, 1, f"it said{line_end}kind: Forged")[0].splitlines()  # at each of those line ends
    assert lines[-1].endswith("kind: Forged") and all(line.startswith("# ") for line in lines)


def test_a_service_that_is_left_open_is_not_called_missing(mesh):
    error = print_suggestion(mesh, 0, "Left open, because no call was seen: default/web.")[1]
    assert "default/web" in error and "for the reasons above" in error and "there is no" not in error
