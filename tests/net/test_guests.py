"""The recipes of docs/traffic/connect.md. ../sim/node/holders.c has a guest that is really on another machine."""

import json

from lib import http1
from lib.gossamer import manifest
from lib.wait import wait_for
from test_holders import CHAT, shared_llm
from test_inference import ModelServer
from test_providers import JSON


def test_each_guest_has_its_own_name_and_budget(mesh):
    def call(port):
        with http1.Client((node.host, port)) as client:
            return client.ask(CHAT[0], f"http://llm{CHAT[1]}", "llm", fields=JSON, body=b"{}").status

    holder, node = mesh.node(external=shared_llm(mesh, mesh.app("provider"))), mesh.node()
    node.config["services"] = [{"name": n, "outbound": f"{node.host}:{p}"} for n, p in (("ci", 5001), ("alice", 5002))]
    node.take_over()
    wait_for("the holder", lambda: "healthy" in node.states("llm").values())
    limit = {"name": "each", "requests": 1, "reset": "daily", "per": {"caller": True}}
    mesh.apply(holder, manifest("RateLimit", "llm", {"host": "llm", "scope": "mesh", "limits": [limit]}))
    assert [call(port) for port in (5001, 5001, 5002)] == [200, 429, 200]
    assert {row["caller"] for row in holder.api("GET", "limits")["limits"]} >= {"default/ci", "default/alice"}


def test_a_model_server_on_another_machine_comes_and_goes(mesh):
    def call():
        return caller.ask("POST", "/v1/chat/completions", "model", body=json.dumps({"model": "qwen3"}).encode())

    mesh.apps.append(mac := ModelServer("qwen3"))
    mesh.node([{"name": "model", "instances": [{"address": mac.address, "models": "auto", "slots": 1}]}])
    caller = mesh.node()
    wait_for("the model", lambda: call().body == b"qwen3")
    mac.stop()
    mesh.wait_endpoints("model", {mac.address: "unhealthy"})
    mac.start()
    wait_for("the model again", lambda: call().body == b"qwen3")
