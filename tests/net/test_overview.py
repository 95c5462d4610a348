"""Any node answers for the whole mesh. The order of problems is tested in tests/unit/test_problems.c."""

import json
import re
import subprocess

from test_budgets import budget, call
from test_providers import JSON, USAGE, response
from test_viewers import Viewer

from lib import http1
from lib.gossamer import cli, service
from lib.wait import BIN, DEADLINE_S, environment, wait_for


def provider(mesh, file, key, *apps):
    headers = mesh.folder / f"{file}.headers"
    headers.touch(0o600)
    headers.write_text(f"Authorization: Bearer {key}\n")
    targets = [{"name": a.name, "url": f"http://{a.address}/raw", "headers_file": str(headers)} for a in apps]
    return [{"name": "llm", "targets": targets}]


def error(status, code):
    body = json.dumps({"error": {"message": "no", "code": code}}).encode()
    return http1.head(f"HTTP/1.1 {status} S", [*JSON, ("Content-Length", len(body))]) + body


def test_a_node_without_the_provider_shows_its_keys_errors_and_budgets(mesh):
    first, second = mesh.app("first"), mesh.app("second")
    first.raw, second.raw = error(401, "invalid_api_key"), response(USAGE)
    keys = {"n1": "new", "n2": "old", "n3": "new"}
    _, old, _ = (mesh.node(external=provider(mesh, name, key, first, second)) for name, key in keys.items())
    other = mesh.node()
    mesh.apply(other, budget(tokens=130, per={"baggage": "user.id"}))
    fields = [*JSON, ("baggage", "user.id=bob")]
    assert old.ask("POST", "/v1/chat/completions", host="llm", fields=fields, body=b'{"model":"m"}').status == 200

    table = re.findall(r"^llm +first +([0-9a-f]{6}) +(.+?)  +(.+)$", other.cli("endpoints", "llm")[0], re.MULTILINE)
    assert [row[1:] for row in table] == [("healthy", "n1, n3"), ("key refused", "n2")] and table[0][0] != table[1][0]
    assert table[0][0] not in Viewer(other).cli("endpoints", "llm")[0]
    assert other.json("services")["services"][0]["only_on"] == "n1, n2, n3"
    assert re.search(r"llm +first +n2 .*\(invalid_api_key\)", other.cli("why", "llm")[0])
    assert "invalid_api_key" in other.cli("why", "default/llm")[0]
    assert "llm at first (the provider refused this node's key) on n2" in other.cli("check")[0]
    assert "llm at first refuses the key" in other.cli("check", "-o", "json")[0]
    wait_for("the user's budget", lambda: "each of llm for (all), user bob (92 %)" in other.cli("check")[0])
    assert old.counter("gossamer_budget_used", limit="each") == 120 and b"bob" not in old.request("GET", "/metrics")[1]


def test_check_names_what_is_wrong_with_another_node(mesh):
    a, _ = mesh.node(), mesh.node(access_log={"file": str(mesh.folder / "log")})
    assert "on node n2: access_log.file is set, but nothing is logged" in a.cli("check")[0]


def test_status_and_a_watch_follow_a_mesh_through_a_restart(mesh):
    app, chat, broken = mesh.app("a"), mesh.app("chat"), mesh.app("broken")
    app.raw, broken.status, chat.status = response(USAGE), 500, 503
    a = mesh.node([service("tools", v1=mesh.app("old"), v2=broken)], external=provider(mesh, "key", "k", app))
    b = mesh.node()
    hook = mesh.folder / "hook"
    hook.write_bytes(f"\ufeff http://{chat.address}/secret\r\n".encode())

    def posted(text):
        return [r for r in chat.requests[refused:] if text in json.loads(r.body)["text"]]

    options = ["--watch", "--webhook-file", hook, "--interval", "200ms", "--socket", Viewer(a).socket]
    with subprocess.Popen([BIN, "check", *options], env=environment(), stderr=subprocess.PIPE, text=True) as watch:
        try:
            mesh.apply(a, budget(tokens=100))
            assert call(a).status == 200
            wait_for("a post that fails", lambda: chat.requests)
            chat.status, refused = 200, len(chat.requests)
            wait_for("the budget", lambda: posted("budgets are used up"))
            a.cli("rollout", "start", "tools", "--to", "v2", "--steps", "50", "--no-wait")
            assert re.search(
                r"Nodes +2 of 2 alive\nServices +2, .*\n.* 1 model call.*\nRollouts +tools to v2", status(b)
            )
            wait_for("what it waits for", lambda: "not enough traffic" in status(b))
            assert "not enough traffic" in b.cli("rollout", "status")[0]
            wait_for("the rollback", lambda: [a.ask() for _ in range(50)] and posted("v2 of default/tools was rolled"))
            assert re.search(r"Rollouts +none\nProblems +tools: .*calls failed", status(b))
            a.take_over()
            b.kill()
            wait_for("the dead node", lambda: posted("nodes are dead: n2"))
            a.cli("node", "forget", "n2")
            wait_for("its end", lambda: posted("node n2 is dead"))
            assert len(posted("was rolled back")) == 1 and not posted("budget each of llm for (all) is used up")
        finally:
            watch.terminate()
        assert "secret" not in watch.communicate(timeout=DEADLINE_S)[1] and watch.returncode == 0


def status(node):
    return node.cli("status")[0]


def test_a_file_without_a_url_is_refused_at_once(tmp_path):
    for content, cause in (b"secret", "only a URL"), ("https://secret/".encode("utf-16"), "UTF-16"):
        (tmp_path / "hook").write_bytes(content)
        message = cli("check", "--watch", "--webhook-file", str(tmp_path / "hook"), code=1)[1]
        assert cause in message and "secret" not in message
