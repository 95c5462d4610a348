"""Shared providers. tests/sim/node/holders.c and tests/unit/test_holders.c have the logic."""

import json
import pathlib
import re

from lib import http1
from lib.gossamer import cli, manifest
from lib.wait import wait_for
from test_invites import invited
from test_providers import JSON

CHAT = ("POST", "/echo/v1/chat/completions")


def shared_llm(mesh, app):
    headers = mesh.folder / "headers"
    headers.touch(0o600)
    headers.write_text("Authorization: Bearer secret\n")
    target = {"name": "provider", "url": f"http://{app.address}", "headers_file": str(headers)}
    return [{"name": "llm", "shared": True, "targets": [target]}]


def chat(node):
    return node.ask(*CHAT, host="llm", fields=JSON, body=json.dumps({"model": "m"}).encode())


def test_an_invited_node_calls_a_provider_without_its_key(mesh):
    app = mesh.app("provider")
    holder = mesh.node(external=shared_llm(mesh, app))
    guest, _ = invited(mesh, holder.cli("invite", "a4")[0])
    guest.start()
    wait_for("the holder", lambda: chat(guest).status == 200)
    assert app.requests[-1].get("Authorization") == "Bearer secret"
    assert "(holder)" in guest.cli("endpoints", "llm")[0]
    assert "only one live holder" in holder.cli("check")[0]

    limit = {"name": "each", "requests": 1, "reset": "daily", "per": {"caller": True}}
    mesh.apply(holder, manifest("RateLimit", "llm", {"host": "llm", "scope": "mesh", "limits": [limit]}))
    assert [chat(guest).status for _ in range(2)] == [200, 429]
    assert "node/a4" in holder.cli("budgets", "llm")[0]

    holder.kill()
    refused = chat(guest)
    assert refused.status == 503 and b"no holder of llm is alive" in refused.body
    wait_for("the finding", lambda: "llm has no live holder" in guest.cli("check", code=1)[0])


def test_a_node_keeps_its_key_until_there_is_a_holder(mesh):
    llm = shared_llm(mesh, mesh.app("provider"))
    holder, caller = mesh.node(), mesh.node(external=[{**llm[0], "shared": False}])
    del caller.config["external"]
    caller.write()
    caller.retired.append(caller.process)
    caller.spawn("--take-over")
    wait_for("the delay", lambda: caller.logged("takeover.delayed"))
    assert chat(caller).status == 200

    holder.config["external"] = llm
    holder.take_over()
    wait_for("the take-over", lambda: caller.logged("takeover.done"))
    assert chat(caller).status == 200
    assert "(holder)" in caller.cli("endpoints", "llm")[0]


def test_the_recipe_for_an_agent_without_any_key(mesh):
    def call(path, method="POST"):
        with http1.Client((guest.host, 5181)) as client:
            return client.ask(method, path, "llm.default.mesh", fields=JSON, body=b'{"model": "m"}').status

    page = (pathlib.Path(__file__).parents[2] / "docs/security/invites.md").read_text()
    llm = shared_llm(mesh, mesh.app("provider"))
    llm[0]["targets"][0]["url"] += "/echo"
    holder = mesh.node(external=llm)
    holder.cli("apply", "-f", "-", stdin=re.search(r"```yaml\n(.*?)```", page, re.S)[1])
    guest, _ = invited(mesh, holder.cli("invite", "a4", "--runs", "ai/coder")[0])
    guest.config["services"] = [{"name": "coder", "namespace": "ai", "outbound": f"{guest.host}:5181"}]
    guest.write()
    guest.start()
    wait_for("the holder", lambda: call("/v1/chat/completions") == 200)
    assert call("/v1/embeddings") == call("/v1/chat/completions", "GET") == chat(guest).status == 403
    assert "coder.ai" in holder.cli("budgets", "llm")[0]


def test_an_invited_node_cannot_be_a_holder(mesh):
    text = mesh.node().cli("invite", "a4")[0]
    guest, _ = invited(mesh, text, external=shared_llm(mesh, mesh.app("provider")))
    assert "a limited node cannot share a service" in "".join(cli("run", "-c", str(guest.file), code=1))
