"""Instances that declare models or slots. What depends on time is in ../sim/node/slots.c and models.c."""

import contextlib
import json

from lib import http1, metrics
from lib.app import App
from lib.collector import Collector
from lib.gossamer import manifest
from lib.wait import wait_for


class ModelServer(App):
    """It lists one model, which is its name, and responds to every call with that name."""

    def _do_v1(self, stream, m, argument):
        listed = json.dumps({"object": "list", "data": [{"id": self.name}]})
        self._send(stream, stream.body(m), 200, (listed if argument == "models" else self.name).encode())


def register(mesh, node, app, *options):
    node.cli("register", "llm", app.address, *options)
    mesh.wait_endpoints("llm", {app.address: "healthy"})


def endpoints(node, *keys):
    return {row["address"]: tuple(map(row.get, keys)) for row in node.json("endpoints", "llm")["endpoints"]}


def test_a_call_goes_to_the_instance_with_its_model(mesh):
    def call(node, model):
        return node.ask("POST", "/v1/chat/completions", "llm", body=json.dumps({"model": model}).encode())

    a, b = (mesh.node(proxy={"workers": 2}) for _ in range(2))
    mesh.apps += (qwen := ModelServer("qwen3")), (gemma := ModelServer("gemma"))
    register(mesh, b, gemma, "--models", "auto")
    wait_for("the models", lambda: endpoints(a, "models") == {gemma.address: (["gemma"],)})
    register(mesh, a, qwen, "--models", "qwen3,phi")
    for node in a, b:
        assert [call(node, model).body for model in ("qwen3", "gemma", "phi") * 4] == [b"qwen3", b"gemma", b"qwen3"] * 4
        listed = json.loads(node.ask("GET", "/v1/models", "llm").body)["data"]
        assert sorted(model["id"] for model in listed) == ["gemma", "phi", "qwen3"]
        refusal = call(node, "llama")
        assert refusal.status == 404 and json.loads(refusal.body)["error"]["code"] == "model_not_found"
        assert b"qwen3" in refusal.body and b"gemma" in refusal.body


def test_a_call_moves_on_if_its_instance_has_lost_the_model(mesh):
    def statuses(node, model):
        """Calls until the instance that has lost its models is asked."""

        def call():
            seen.add(
                node.ask(
                    "POST",
                    "/v1/chat/completions",
                    "llm",
                    body=json.dumps({"model": model, "pad": "x" * 100000}).encode(),
                ).status
            )
            return lost.requests

        seen = set()
        lost.requests.clear()
        wait_for("a call to that instance", call)
        return seen

    a, b, lost = mesh.node(), mesh.node(), mesh.app("lost")
    lost._do_v1 = lambda stream, m, _: lost._send(stream, stream.body(m), status, json.dumps({"error": error}).encode())
    mesh.apps.append(good := ModelServer("good"))
    register(mesh, a, lost, "--models", "qwen3,phi")
    register(mesh, a, good, "--models", "qwen3")
    mesh.apply(
        a,
        manifest(
            "DestinationRule", "llm", {"host": "llm", "trafficPolicy": {"loadBalancer": {"simple": "ROUND_ROBIN"}}}
        ),
    )
    for node in a, b:
        for status, error in (
            (404, "model 'qwen3' not found"),
            (404, 'model "qwen3" not found, try pulling it first'),
            (404, {"message": "The model `qwen3` does not exist."}),
            (400, {"code": 400, "message": "model not found"}),
        ):
            assert statuses(node, "qwen3") == {200} and statuses(node, "phi") == {status}
        status, error = 404, "file not found"
        assert 404 in statuses(node, "qwen3")


def test_a_model_is_removed_only_if_one_instance_has_it(mesh):
    n = mesh.node()
    register(mesh, n, mesh.app("a"), "--models", "qwen3,phi")
    register(mesh, n, mesh.app("b"), "--models", "qwen3")
    one, both = (
        n.ask("DELETE", "/api/delete", "llm", body=json.dumps({"model": "", "name": name}).encode())
        for name in ("phi", "qwen3")
    )
    assert one.body == b"a" and both.status == 403 and b"address of each" in both.body


class LocalOnly(App):
    """Like Ollama on loopback, it refuses any Host but its own address."""

    def _respond(self, stream, m):
        status = 403 if m.get("Host") != self.address else 307 if m.target == "/old" else 200
        return self._send(stream, stream.body(m), status, b"", [("Location", f"http://{self.address}/new")])


def test_a_model_server_on_loopback_gets_its_address_as_host(mesh):
    owner, caller = mesh.node(), mesh.node()
    mesh.apps.append(app := LocalOnly("a"))
    register(mesh, owner, app, "--models", "qwen3", "--health", "/healthz")
    mesh.apply(
        owner,
        manifest(
            "AuthorizationPolicy",
            "llm",
            dict(rules=[{"to": [{"operation": {"hosts": ["llm", "llm.mesh", "*.example"]}}]}]),
        ),
    )
    for node in owner, caller:
        assert [node.ask("GET", "/", host).status for host in ("llm", "llm.mesh", "llm.default")] == [200, 200, 403]
        assert node.ask("GET", "/old", "llm").get("Location") == "http://llm/new"
    mesh.apply(
        owner,
        manifest(
            "VirtualService",
            "llm",
            dict(
                hosts=["llm"],
                http=[{"rewrite": {"authority": "evil.example"}, "route": [{"destination": {"host": "llm"}}]}],
            ),
        ),
    )
    assert caller.ask("GET", "/", "llm").status == 403 and app.requests[-1].get("Host") == "evil.example"


def test_requests_wait_for_a_slot_and_operators_see_it(mesh):
    collector, app, log = Collector(), mesh.app("a"), mesh.folder / "access"
    owner = mesh.node(proxy={"workers": 3})
    caller = mesh.node(
        proxy={"workers": 2},
        access_log={"format": "json", "file": str(log)},
        tracing={"endpoint": f"http://{collector.address}", "sample": 1},
    )
    register(mesh, owner, app, "--slots", "2")

    with contextlib.ExitStack() as stack:

        def send(node):
            return stack.enter_context(node.client()).send(http1.request("GET", "/hold", "llm"))

        clients = [send(caller), send(caller)]
        wait_for("two requests", lambda: len(app.requests) == 2)
        clients += [send(caller), send(owner), send(owner)]
        owner.wait_counter(3, "gossamer_instance_waiting_requests", service="llm", endpoint=app.address)
        assert endpoints(caller, "slots", "in_flight", "waiting") == {app.address: (2, 2, 3)}
        titles, row = caller.cli("endpoints", "llm")[0].splitlines()[-2:]
        assert [row[titles.index(title) :].split()[0] for title in ("IN FLIGHT", "SLOTS", "WAITING")] == ["2", "2", "3"]
        assert len(app.requests) == 2
        app.release()
        assert [c.response().status for c in clients] == [200] * 5

    wait_for("free slots", lambda: endpoints(caller, "in_flight", "waiting") == {app.address: (0, 0)})
    caller.stop()  # it writes the rest of its log, and sends the rest of its spans
    assert sorted("queued_ms" in json.loads(line) for line in log.read_text().splitlines()) == [False, False, True]
    assert sorted("gossamer.slot.wait_ms" in s.attributes for s in collector.spans) == [False, False, True]


def test_an_instance_of_two_ports_is_exported_once(mesh):
    node, app = mesh.node(), mesh.app("a")
    for port in "80", "8000":
        node.cli("register", "llm", app.address, "--port", port, "--slots", "2")
    assert metrics.total(metrics.parse(node.request("GET", "/metrics")[1].decode())["gossamer_instance_slots"]) == 2


class Failing(App):
    """It responds with 500, and with the request's body as the error. But only the runner of "a" crashes."""

    def _do_api(self, stream, m, argument):
        body = stream.body(m)
        works = b"terminated" in m.body and self.name != "a"
        self._send(stream, body, 200 if works else 500, b"{}" if works else m.body)


def test_a_bad_request_counts_against_no_instance(mesh):
    nodes = a, _ = mesh.node(), mesh.node()
    for node, name in zip(nodes, "ab"):
        mesh.apps.append(app := Failing(name))
        register(mesh, node, app, "--models", "qwen3")

    def counts(path, error):
        body = json.dumps({"error": error}).encode()
        assert body in {a.ask("POST", path, "llm", body=body).body for _ in range(60)}
        return any("FAILING" in node.cli("endpoints", "llm")[0] for node in nodes)

    assert not counts("/api/chat", "invalid JSON schema in format") and not counts("/api/pull", "file does not exist")
    assert counts("/api/chat", "llama runner process has terminated")
