"""Records that crash a node. Some nodes run the program with the bugs of record_bugs.c."""

import contextlib
import http.client
import pathlib
import re
import shlex
import signal

import pytest

from lib.gossamer import documents, manifest, routes, service
from lib.kube import ApiServer
from lib.wait import BIN, wait_for

BUGGY = pathlib.Path(BIN).parent / "tests" / "gossamer_with_a_bug"


@pytest.fixture
def program(monkeypatch):
    """Chooses the program of the nodes that start next. Request it before `mesh`, which it must outlive."""
    if not BUGGY.exists():
        pytest.skip(f"{BUGGY} is not built")
    monkeypatch.setattr("lib.gossamer.COMPLAINT", re.compile(r"\w+Sanitizer|runtime error:"))
    return lambda path: monkeypatch.setattr("lib.gossamer.BIN", str(path))


def quarantined(node):
    return [x for x in node.api("GET", "check")["check"] if x["name"] == "quarantine"]


def crashes_until_back(node):
    """Starts the node again whenever it has died, as systemd does."""

    def is_back():
        if not node.runs():
            node.wait(-signal.SIGABRT)
            crashes.append(node.spawn())
        with contextlib.suppress(OSError, http.client.HTTPException):
            return quarantined(node) and node.request("GET", "/ready")[0] == 200

    crashes = []
    wait_for(f"{node.name} to be back", is_back)
    return len(crashes)


def responds(status, name):
    return routes("web", {"name": name, "directResponse": {"status": status}})


def test_nodes_come_back_without_the_route_that_crashes_them(program, mesh):
    sound = mesh.node([service("web", v1=mesh.app("web"))])
    program(BUGGY)
    near, far = mesh.node(egress="deny"), mesh.node([service("tools", v1=mesh.app("tools"))])
    mesh.apply(near, responds(201, "good"))  # so that it is on the disk of `near`
    sound.api("POST", "apply?wait=0s", documents(responds(202, "crash")))
    assert [crashes_until_back(n) for n in (near, far)] == [2, 2]
    assert "compiling the record VirtualService/default/web" in near.log_file.read_text()
    wait_for("another service", lambda: near.ask(host="tools").body == b"tools")
    # The previous version is lost if the node has saved the new one before it crashed.
    assert sound.ask(host="web").status == 202 and near.ask(host="web").status != 202
    report = near.cli("check", code=1)[0]
    assert "VirtualService default/web is quarantined" in report
    assert "on the record VirtualService/default/web" in report
    assert (
        "quarantined"
        in near.api("POST", "apply", documents(responds(202, "crash")), status=422)["errors"][0]["message"]
    )

    near.take_over()
    assert quarantined(near)
    program(BIN)
    far.take_over()  # a new version of the program gets its chance
    assert not quarantined(far) and far.ask(host="web").status == 202

    sound.stop()
    far.stop()
    new = mesh.node(start=False, gossip={"join": ["%s:%d" % near.gossip]})
    assert new.start().ask(host="web").status == 202  # only `near` can have passed it on

    near.cli(*shlex.split(quarantined(near)[0]["hint"].partition(",")[0])[1:], "--no-wait")
    wait_for("the rollback", lambda: near.ask(host="web").status == 201)
    assert not quarantined(near)


def test_a_take_over_that_crashes_quarantines_nothing(program, mesh):
    node = mesh.node()
    mesh.apply(node, responds(202, "crash"))
    old = node.process
    program(BUGGY)
    for failed in range(3):
        node.spawn("--take-over").wait(-signal.SIGABRT)
        wait_for("the old process to resume", lambda: len(node.logged("takeover.failed")) > failed)
    node.process, node.exit_code = old, 0
    assert "compiling the record VirtualService/default/web" in node.log_file.read_text()
    assert node.ask(host="web").status == 202


def test_a_node_comes_back_without_the_record_of_another_node(program, mesh):
    app = mesh.app("web")
    other = mesh.node([service("web", crash=app)])
    program(BUGGY)
    node = mesh.node(start=False).spawn()
    assert crashes_until_back(node) == 2
    assert f"default/web of node {other.name}" in quarantined(node)[0]["message"]
    other.config["services"] = [service("web", v1=app)]
    other.write()
    other.signal("HUP")
    wait_for("the new version", lambda: node.states("web") == {app.address: "healthy"})
    assert not quarantined(node)


def test_a_policy_of_kubernetes_that_crashes_the_node_closes_its_namespace(program, mesh):
    program(BUGGY)
    api = ApiServer(mesh.folder)
    try:
        node = mesh.node(
            [service("web", v1=mesh.app("web")), service("db", namespace="shop", v1=mesh.app("db"))],
            kubernetes=api.config(),
        )
        policy = manifest("AuthorizationPolicy", "a", {"selector": {"matchLabels": {"a": "crash"}}})
        api.put(policy)
        assert crashes_until_back(node) == 2
        assert quarantined(node)[0]["hint"].startswith("kubectl edit AuthorizationPolicy a -n default")
        wait_for("the denial", lambda: node.ask(host="web").status == 403)
        wait_for("another namespace", lambda: node.ask(host="db.shop").status == 200)
        api.delete(policy)
        wait_for("the deletion", lambda: node.ask(host="web").status == 200)
    finally:
        api.stop()
