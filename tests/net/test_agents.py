"""A2A: failures inside a 200, follow-ups, and agent cards. `./run outside agents` uses the real SDKs."""

import contextlib
import gzip
import json

from lib import http1
from lib.gossamer import manifest, service
from lib.wait import wait_for
from test_providers import JSON, response

A2A = [*JSON, ("A2A-Version", "1.0")]
NOT_FOUND = http1.head("HTTP/1.1 404 S", [("Content-Length", 0), ("Connection", "close")])


def task(state):
    return {
        "id": "t1",
        "contextId": "c1",
        "status": {"state": "TASK_STATE_" + state, "message": {"parts": [{"text": "hush"}]}},
    }


def test_another_node_finds_a_task_and_counts_its_failure_once(mesh):
    owner, other = mesh.app("owner"), mesh.app("other")
    owner.raw, other.raw = response(task("FAILED")), NOT_FOUND
    far, near = mesh.node([service("billing", v1=owner, v2=other)]), mesh.node()
    mesh.wait_endpoints("billing", {owner.address: "healthy", other.address: "healthy"})
    for _ in range(10):
        assert json.loads(near.ask(target="/raw/tasks/t1", host="billing", fields=A2A).body) == task("FAILED")
    wait_for("the counts", lambda: near.stat("billing") == {"200": 10, "TE": 1})
    failures = [r for r in far.json("why")["why"] if r["flag"] == "TE"]
    assert {r["why"] for r in failures} == {"the A2A call GetTask reported that its task has failed"}
    assert "hush" not in json.dumps(failures)


def test_a_stream_that_ends_while_its_task_is_working_fails(mesh):
    """So does a stream of the A2A SDK when uvicorn gets SIGTERM."""
    app = mesh.app("a")
    n = mesh.node([service("billing", v1=app)])
    for last in ("COMPLETED", "WORKING"):
        results = [{"task": task("SUBMITTED")}, {"statusUpdate": task(last)}]
        events = "".join(f"data: {json.dumps({'jsonrpc': '2.0', 'id': 1, 'result': r})}\n\n" for r in results).encode()
        app.raw = (
            http1.head("HTTP/1.1 200 S", [("Content-Type", "text/event-stream"), ("Content-Length", len(events))])
            + events
        )
        assert (
            n.ask("POST", "/raw", host="billing", fields=A2A, body=b'{"method": "SendStreamingMessage"}').body == events
        )
    wait_for("the counts", lambda: n.stat("billing") == {"200": 2, "TE": 1})
    assert "ended while its task was working" in n.cli("why")[0]


def test_a_second_turn_of_version_0_3_finds_its_task_even_with_a_large_file(mesh):
    """Its SDK reports an unknown task with a 404, or by cutting the stream. The search is no failure."""
    owner, cuts, refuses = apps = [mesh.app(name) for name in ("owner", "cuts", "refuses")]
    owner.raw, refuses.raw = response({"task": task("INPUT_REQUIRED")}), NOT_FOUND
    cuts.raw = http1.head("HTTP/1.1 200 S", [("Content-Type", "text/event-stream"), ("Transfer-Encoding", "chunked")])
    far, near = mesh.node([service("billing", v1=apps)]), mesh.node()
    mesh.wait_endpoints("billing", {app.address: "healthy" for app in apps})

    def turn(task_id, size=0):
        body = json.dumps({"message": {"taskId": task_id, "content": "x" * size}}).encode()
        return (
            b"INPUT_REQUIRED" in near.ask("POST", "/raw/v1/message:stream", host="billing", fields=JSON, body=body).body
        )

    def asked_both():
        assert turn(f"unknown{len(owner.requests)}")
        return cuts.requests and refuses.requests

    wait_for("a search at each instance", asked_both)
    assert all(turn("t1", 5000000) for _ in range(6))
    assert far.json("why")["why"] == []


def test_a_search_waits_for_the_body(mesh):
    """The SDK for A2A 0.3 sends the body of a cancellation after its head, and its server does not wait for that."""
    apps = [mesh.app("a"), mesh.app("b")]
    for app in apps:
        app._do_tasks = lambda stream, *_: stream.sock.sendall(NOT_FOUND) or False
    n = mesh.node([service("billing", v1=apps)])
    mesh.wait_endpoints("billing", {app.address: "healthy" for app in apps})
    with n.client() as c:
        c.send(
            http1.head(
                "POST /tasks/t1:cancel HTTP/1.1",
                [("Host", "billing"), ("Content-Length", 2), ("Expect", "100-continue"), *A2A],
            )
        )
        assert c.line().startswith(b"HTTP/1.1 100") and c.fields() == []
        assert c.send(b"{}").response_head().status == 404
    assert [len(app.requests) for app in apps] == [1, 1]


def test_an_early_response_to_a_large_follow_up_is_passed_on(mesh):
    """The instance responds and closes without reading the body, of which the node still has a part."""
    apps = [mesh.app("a"), mesh.app("b")]
    n = mesh.node([service("billing", v1=apps)])
    mesh.wait_endpoints("billing", {app.address: "healthy" for app in apps})
    body = json.dumps(
        {"method": "SendMessage", "params": {"message": {"taskId": "t1", "text": "x" * 4000000}}}
    ).encode()
    for _ in range(4):
        with contextlib.suppress(OSError, http1.Cut):
            n.ask("POST", "/cut", host="billing", fields=A2A, body=body)
    assert n.ask(host="billing").status == 200


def test_only_a_reply_of_a2a_changes_how_a_service_is_called(mesh):
    app = mesh.app("a")
    n = mesh.node([service("billing", v1=app)])
    mesh.wait_endpoints("billing", {app.address: "healthy"})
    failed = json.dumps({"result": task("FAILED")}).encode()
    packed = gzip.compress(failed)

    def post(method):
        n.ask(
            "POST",
            "/raw",
            host="billing",
            fields=[*JSON, ("Accept-Encoding", "gzip")],
            body=json.dumps(method).encode(),
        )
        return app.requests[-1].get("Accept-Encoding")

    app.raw = response({"id": "t1"})
    n.ask(target="/raw/tasks/t1", host="billing", fields=A2A)
    app.raw = response({"id": "t1", "messageId": "m1"})
    n.ask(target="/raw/v1/tasks/t1", host="billing")
    assert post({}) == "gzip"
    # Version 0.3 has no header, so its first call is recognized too late.
    app.raw = (
        http1.head(
            "HTTP/1.1 200 S", [("Content-Encoding", "gzip"), ("Content-Length", len(packed)), ("Connection", "close")]
        )
        + packed
    )
    assert [post({"method": name}) for name in ("message/send", "eth_call", "eth_call", "message/send")] == [
        "gzip",
        "identity",
        "gzip",
        "gzip",
    ]
    post({"method": "agent/getAuthenticatedExtendedCard"})  # a client may begin each job with this
    app.raw = response(json.loads(failed))
    assert [post({"method": "message/send"}), post({}), post({})] == ["identity"] * 3
    wait_for("the failure", lambda: n.stat("billing").get("TE") == 1)


def test_a_task_is_remembered_where_a_search_has_found_it(mesh):
    """It moves from the first instance to another one. An error about one of its parts does not make the node forget it."""
    first, *others = apps = [mesh.app(name) for name in "abcd"]
    n = mesh.node([service("billing", v1=apps)])
    mesh.wait_endpoints("billing", {app.address: "healthy" for app in apps})
    for app in apps:
        app.raw = response(task("WORKING")) if app is first else NOT_FOUND

    def attempts(path=""):
        before = sum(len(app.requests) for app in apps)
        n.ask(target="/raw/tasks/t1" + path, host="billing", fields=A2A)
        return sum(len(app.requests) for app in apps) - before

    attempts()
    for _ in range(8):
        first.raw = NOT_FOUND
        attempts("/pushNotificationConfigs/none")
        first.raw = response(task("WORKING"))
        assert attempts() == 1
    others[0].raw = first.raw
    first.stop()
    mesh.wait_endpoints("billing", {first.address: "unhealthy"})
    wait_for("a search", lambda: attempts() > 1)
    assert [attempts() for _ in range(12)] == [1] * 12
    for _ in range(8):  # nor does a wrong path
        others[0].raw = NOT_FOUND
        attempts()
        others[0].raw = first.raw
        assert attempts() == 1


def test_successes_of_other_tools_protect_an_instance(mesh):
    apps = {name: mesh.app(name) for name in "ab"}
    n = mesh.node([service("tools", v1=list(apps.values()))], proxy={"workers": 1})
    mesh.wait_endpoints("tools", {app.address: "healthy" for app in apps.values()})
    mesh.apply(
        n,
        manifest(
            "DestinationRule", "tools", {"host": "tools", "trafficPolicy": {"loadBalancer": {"simple": "ROUND_ROBIN"}}}
        ),
    )

    def call(tool, fails=False):
        before = len(apps["a"].requests)
        apps["a"].raw = apps["b"].raw = response({"result": {"content": [], "isError": fails}})
        n.ask(
            "POST",
            "/raw",
            fields=[("Accept", "text/event-stream")],
            body=json.dumps({"method": "tools/call", "params": {"name": tool}}).encode(),
        )
        return "a" if len(apps["a"].requests) > before else "b"

    for i, to in enumerate("bbbaaaaaba"):  # the caller sends its bad arguments only to a
        assert {call("other") for _ in range(6)} == {"a", "b"}
        filler = ("broken", True) if i == 9 else ("other",)  # at last, a tool that fails everywhere
        for _ in range(8):
            call(*filler)
        wait_for("the turn of the other instance", lambda: call(*filler) != to)
        call("aimed", to == "a")
    assert {call("other") for _ in range(6)} == {"a", "b"}


def cut_stream(*events):
    """How the SDK for A2A 0.3 reports an exception: the stream lacks its last chunk."""
    chunks = [b"data: %s\n\n" % json.dumps(e).encode() for e in events]
    return http1.head(
        "HTTP/1.1 200 S", [("Content-Type", "text/event-stream"), ("Transfer-Encoding", "chunked")]
    ) + b"".join(b"%x\r\n%s\r\n" % (len(c), c) for c in chunks)


def ask_for_cut(node, target, body):
    with contextlib.suppress(OSError, http1.Cut):
        node.ask("POST", target, host="billing", fields=JSON, body=json.dumps(body).encode())


def test_a_cut_stream_is_a_failure_where_its_task_is(mesh):
    """At another instance, the same cut would mean that a search has to go on."""
    app = mesh.app("a")
    far, near = mesh.node([service("billing", v1=app)]), mesh.node()
    mesh.wait_endpoints("billing", {app.address: "healthy"})
    app.raw = response({"task": task("INPUT_REQUIRED")})
    near.ask("POST", "/raw/v1/message:send", host="billing", fields=JSON, body=b'{"message":{}}')
    app.raw = cut_stream()
    ask_for_cut(near, "/raw/v1/message:stream", {"message": {"taskId": "t1"}})
    wait_for("the failure on the instance's node", lambda: far.stat("billing", "inbound").get("UC") == 1)


def test_a_cut_subscription_does_not_move_a_task(mesh):
    """The instances share their store, so each one can begin a subscription. Only one runs the task."""
    apps = [mesh.app(name) for name in "ab"]
    far, near = mesh.node([service("billing", v1=apps)]), mesh.node()
    mesh.wait_endpoints("billing", {app.address: "healthy" for app in apps})

    def served_by(raw, send):
        before = len(apps[0].requests)
        apps[0].raw = apps[1].raw = raw
        send()
        return apps[0] if len(apps[0].requests) > before else apps[1]

    def subscribes_elsewhere():
        name = f"t{sum(len(app.requests) for app in apps)}"
        working, cuts = {"task": {**task("WORKING"), "id": name}}, far.stat("billing", "inbound").get("UC", 0)
        home = served_by(
            response(working), lambda: far.ask("POST", "/raw/message:send", host="billing", fields=A2A, body=b"{}")
        )
        other = served_by(cut_stream(working), lambda: ask_for_cut(near, f"/raw/tasks/{name}:subscribe", {}))
        wait_for("the cut", lambda: far.stat("billing", "inbound").get("UC", 0) > cuts)
        assert (
            served_by(response(working), lambda: far.ask(target=f"/raw/tasks/{name}", host="billing", fields=A2A))
            is home
        )
        return other is not home

    wait_for("a subscription at the other instance", subscribes_elsewhere)


def test_deregister_ends_a_listening_stream_without_revealing_a_tool(mesh):
    """The node holds an incomplete event at that moment, and must still filter it."""

    def listen(stream, *_):
        event = b'data: {"id":1,"result":{"tools":[{"name":"delete_all"},{"name":"search"}]}}\n'
        stream.sock.sendall(
            http1.head("HTTP/1.1 200 S", [("Content-Type", "text/event-stream"), ("Connection", "close")]) + event
        )
        stream.more()
        return False

    app = mesh.app("a")
    app._do_mcp = listen
    n = mesh.node()
    n.cli("register", "tools", app.address)
    mesh.wait_endpoints("tools", {app.address: "healthy"})
    mesh.apply(
        n,
        manifest(
            "AuthorizationPolicy",
            "p",
            {"action": "DENY", "rules": [{"when": [{"key": "request.headers[mcp-name]", "values": ["delete_*"]}]}]},
        ),
    )
    with n.client() as c:
        c.send(
            http1.head(
                "GET /mcp HTTP/1.1",
                [("Host", "tools"), ("Accept", "text/event-stream"), ("MCP-Protocol-Version", "2025-11-25")],
            )
        )
        head = c.response_head()
        n.cli("deregister", "tools", app.address)
        body = c.body(head).body
    assert b"search" in body and b"delete_all" not in body


def test_name_dot_localhost_is_the_service_only_for_clients_of_the_proxy(mesh):
    app, db = mesh.app("a"), mesh.app("db")
    n = mesh.node([service("billing", v1=app), {**service("db", v1=db), "protocol": "tcp"}])
    mesh.apply(
        n,
        manifest(
            "VirtualService",
            "billing",
            {
                "hosts": ["billing"],
                "http": [
                    {
                        "match": [{"authority": {"exact": "billing"}, "uri": {"exact": "/tea"}}],
                        "directResponse": {"status": 418},
                    },
                    {"route": [{"destination": {"host": "billing"}}]},
                ],
            },
        ),
    )
    assert n.ask("GET", "http://Billing.LocalHost./tea", "x").status == 418
    assert "418" in n.cli("explain", "GET", "http://billing.localhost/tea")[0]
    for method, target, host in (
        ("GET", "/", "billing.localhost"),
        ("GET", "/", "billing.localhost:4140"),
        ("OPTIONS", "*", "billing.localhost"),
    ):
        assert n.ask(method, target, host).status != 200 and not app.requests
    for host, name in ("billing.localhost", b"a"), ("db.localhost", b"db"):
        with n.client() as c:
            assert c.send(http1.request("CONNECT", host + ":80", host + ":80")).response_head().status == 200
            assert c.ask("GET", "/", host=host).body == name
    assert app.requests[-1].get("Host") == "billing:80"


def test_a_card_from_name_dot_localhost_has_that_origin(mesh):
    app = mesh.app("a")
    far, near = mesh.node([service("billing", v1=app), service("other", v1=mesh.app("b"))]), mesh.node()
    mesh.wait_endpoints("billing", {app.address: "healthy"})

    def card(short, long, **more):
        urls = [
            f"http://{long}/a2a?x",
            "http://other/",
            "https://billing/",
            "http://billing:81/",
            "http://billing@evil/",
            "billing:80",
            "",
        ]
        return {
            "url": f"http://{short}",
            "supportedInterfaces": [{"url": url} for url in urls],
            "provider": {"url": "http://billing/"},
            **more,
        }

    def fetch(node, host, text):
        app.raw = (
            http1.head("HTTP/1.1 200 S", [*JSON, ("Content-Length", len(text)), ("Connection", "close")])
            + text.encode()
        )
        return node.ask("GET", f"http://{host}/raw/.well-known/agent-card.json", host).body.decode()

    plain, signed = (
        json.dumps(card("billing", "billing.default.mesh:80", signatures=s)) for s in ([], [{"signature": "x"}])
    )
    for node in far, near:
        assert fetch(node, "billing", plain) == plain
        for text in plain, plain.replace("/", "\\/"):
            assert json.loads(fetch(node, "billing.localhost", text)) == card(
                "billing.localhost", "billing.localhost", signatures=[]
            )
        for text in signed, plain[:-9], "", "<html>", plain + " " * (4 << 20):
            assert fetch(node, "billing.localhost", text) == text


def test_check_reports_a_card_that_leads_past_the_mesh(mesh):
    app = mesh.app("a")
    far, near = mesh.node([service("billing", v1=app)]), mesh.node()
    mesh.wait_endpoints("billing", {app.address: "healthy"})
    for card, stray in (
        (
            {"supportedInterfaces": [{"url": "http://billing/"}, {"url": "http://me:pw@localhost:9999/"}]},
            "localhost:9999",
        ),
        ({"url": "http://billing.default.svc/a2a", "provider": {"url": "https://example.com"}}, None),
        ({"url": "https://billing/"}, "billing"),
    ):
        app.raw = response(card)
        near.ask(target="/raw/.well-known/agent-card.json", host="billing")
        for n in (near, far):
            found = [
                line["message"].split(": ")[-1]
                for line in n.api("GET", "check")["check"]
                if line["name"] == "agent-card"
            ]
            assert found == ([f"billing names {stray}"] if stray else [])
