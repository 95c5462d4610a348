"""The viewers' socket: it serves the routes that change nothing, and no other."""

import base64
import contextlib
import json
import os
import pathlib
import re
import stat
import subprocess

import pytest

from lib.dashboard import Dashboard
from lib.gossamer import UnixConnection, cli, documents, note, routes, service, subsets
from lib.wait import DEADLINE_S, ROOT, wait_for

ROUTES = re.findall(r'^X\("(\w+)", "(.*?)", \w+, (\w+)\)', (ROOT / "mesh/node/api/routes.def").read_text(), re.M)
# If you add a route to this list, make sure that it changes nothing and reveals no key.
FOR_VIEWERS = """version members events services endpoints unhealthy load stat edges history objects objects/ preview
    rollouts limits cost run analyze explain why authz authz/suggest check refused problems split""".split()
PROVIDER_KEY = "sk-not-for-viewers"


class Viewer:
    def __init__(self, node):
        self.socket = str(pathlib.Path(node.socket).parent / "viewer" / "admin.sock")

    def open(self, method, path, body=None):
        connection = UnixConnection(self.socket, timeout=DEADLINE_S)
        connection.request(method, path, body, {"Host": "localhost"})
        return connection

    def request(self, *args):
        with contextlib.closing(self.open(*args)) as connection:
            response = connection.getresponse()
            return response.status, response.read()

    def cli(self, *args, **kw):
        return cli(*args, "--socket", self.socket, **kw)


@pytest.fixture(scope="module")
def node(shared):
    headers = shared.folder / "headers"
    headers.write_text(f"Authorization: Bearer {PROVIDER_KEY}\n")
    headers.chmod(0o600)
    n = shared.node(
        [service("tools", v1=shared.app("v1"), v2=shared.app("v2"))],
        external=[
            {"name": "llm", "targets": [{"url": f"http://{shared.app('llm').address}", "headers_file": str(headers)}]}
        ],
    )
    shared.apply(n, subsets("tools", "v1", "v2"), routes("tools", v1=1, v2=0))
    assert n.ask(host="llm").status == n.ask().status == 200
    return n


def test_every_route_is_either_for_viewers_or_refused(node):
    def policy():
        return node.api("GET", "objects?manifests=true")

    before, key = policy(), node.cli("keys", "export")[0].split()[-1]
    secrets = [text.encode() for text in (PROVIDER_KEY, key, base64.b64decode(key).hex())]
    served = []
    for method, path, access in ROUTES:
        target = path + "Note/default/settled" * path.endswith("/")
        status, body = Viewer(node).request(method, target, documents(note("new", "x")) if method == "POST" else None)
        assert not any(secret in body for secret in secrets), path
        if status == 403:
            assert b"those of a viewer" in body, path
        elif access != "OPEN":
            served.append(path.removeprefix("/api/v1/"))
    assert sorted(served) == sorted(FOR_VIEWERS), served
    assert policy() == before and node.is_ready()


def test_commands_that_only_look_work(node):
    viewer, change = Viewer(node), documents(routes("tools", v1=0, v2=1)).decode()
    for command in ("stat", "edges", "why", "cost", "budgets", "get", "endpoints", "rollout status", "authz suggest"):
        viewer.cli(*command.split())
    assert "v1" in viewer.cli("explain", "GET", "http://tools/")[0]
    assert "a viewer cannot check" in viewer.cli("check", "--all")[0]
    assert "would be changed" in viewer.cli("apply", "--dry-run", "-f", "-", stdin=change)[0]
    assert viewer.request("POST", "/api/v1/preview?dry_run=false&force=true", change)[0] == 200
    assert "the group gossamer" in viewer.cli("apply", "-f", "-", stdin=change, code=1)[1]
    assert node.ask().body == b"v1"
    with Dashboard(viewer) as board:
        assert json.load(board.open("/dashboard.json")) == {"read_only": True, "viewer": True}
        assert board.status("/api/v1/stat") == 200
        assert board.status("/api/v1/split", "POST", json.dumps({"service": "tools"})) == 403


def test_viewers_take_nothing_from_the_operator(node):
    path = "/api/v1/events?follow=1"
    with contextlib.ExitStack() as stack:

        def follow(who):
            return stack.enter_context(contextlib.closing(who.open("GET", path))).getresponse()

        responses = [follow(Viewer(node)) for _ in range(40)]
        assert {r.status for r in responses} == {200, 503}
        assert Viewer(node).request("GET", "/api/v1/members")[0] == 200
        operator = Viewer(node)
        operator.socket = node.socket
        assert follow(operator).status == 200


def test_the_socket_outlasts_a_take_over_and_a_restart(mesh):
    node = mesh.node()
    viewer = Viewer(node)
    folder = pathlib.Path(viewer.socket).parent
    first = folder.stat()
    assert stat.S_IMODE(first.st_mode) == 0o750
    node.take_over()
    wait_for("the old process's end", lambda: node.retired[0].poll() is not None)
    viewer.cli("members")
    node.stop()
    node.start()
    viewer.cli("members")
    assert folder.stat().st_ino == first.st_ino and [p.name for p in folder.iterdir()] == ["admin.sock"]


def test_a_folder_that_is_open_to_all_gets_no_socket(mesh):
    node = mesh.node(start=False)
    folder = pathlib.Path(Viewer(node).socket).parent
    folder.mkdir(parents=True)
    folder.chmod(0o755)
    node.start()
    assert "open to all" in node.logged("viewers.off")[0]["why"] and not list(folder.iterdir())


def many_routes(count, rules, prefix="r"):
    """A small file in which each of many routes has these rules."""
    item = "- {apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: {name: %s}, spec: {hosts: [%s.example], http: %s}}"
    items = (item % (f"{prefix}{i}", f"{prefix}{i}", "*h" if i else f"&h [{', '.join(rules)}]") for i in range(count))
    return "\n".join(["apiVersion: v1", "kind: List", "items:", *items])


def test_a_preview_has_limits_on_memory_and_work(node, tmp_path):
    def preview(*texts, code=1):
        for i, text in enumerate(texts):
            (tmp_path / f"{i}.yaml").write_text(text)
        return "".join(Viewer(node).cli("apply", "--dry-run", "-f", str(tmp_path), code=code))

    def rule(match):
        return "{match: [{headers: {x: {%s}}}], route: [{destination: {host: tools}}]}" % match

    def body(size):
        return ["{directResponse: {status: 200, body: {string: %s}}}" % ("a" * size)]

    # A regex is charged for its worst case. These fail at the first byte, so that they use up the limit quickly.
    costly = [rule("regex: '[bc](.*a){200}b%d'" % i) for i in range(4)] + [
        rule(f"exact: {'a' * 999}{i}") for i in range(50)
    ]
    large = [f"&r {body(50_000)[0]}"] + ["*r"] * 19
    assert "too many matches to compare" in preview(many_routes(2, costly), code=0)
    assert "with aliases expanded" in preview(many_routes(250, body(60_000)))
    assert "need more than 64 MiB" in preview(*(many_routes(10, large, f"f{i}-") for i in range(9)))


KUBECTL = """#!/bin/sh
case $* in
config*) echo shop ;;
*" get pods "*) printf '%s\\n' 'starting/n0 False' 'viewer-1/n1 True' 'viewer-2/n2 True' ;;
*" exec $BROKEN "*) exit 3 ;;
*) echo "$*" | sed 's/.* -- gossamer //' ;;
esac
"""


def run_plugin(typed, folder, broken="none"):
    """Its output is the command that the viewer has got."""
    (folder / "kubectl").write_text(KUBECTL)
    (folder / "kubectl").chmod(0o755)
    plugin = [ROOT / "examples/kubernetes/kubectl-gossamer", *typed.split()]
    env = {"PATH": f"{folder}:{os.environ['PATH']}", "BROKEN": broken}
    return subprocess.run(plugin, env=env, text=True, timeout=DEADLINE_S, capture_output=True, check=True)


@pytest.mark.parametrize(
    "typed, run",
    [
        ("stat", "stat --namespace shop"),
        ("explain GET http://web/", "explain GET http://web/ --from shop/default"),
        ("explain --from billing GET http://web/", "explain GET http://web/ --from shop/billing"),
        ("explain GET http://web/ --from=ai/coder", "explain GET http://web/ --from ai/coder"),
        ("explain -A GET http://web/ --from coder", "explain GET http://web/ --from coder"),
        ("analyze", "analyze"),
        ("why --open", "why --open --namespace shop"),
        ("why 8df1f354", "why 8df1f354"),
        ("why -o json 8df1f354", "why -o json 8df1f354"),
        ("why --since 20m", "why --since 20m --namespace shop"),
    ],
)
def test_the_plugin_of_kubectl_adds_the_namespace_where_it_belongs(typed, run, tmp_path):
    assert run_plugin(typed, tmp_path).stdout.strip() == run


@pytest.mark.parametrize("typed", ["events", "events -A", "events --all-nodes"])
def test_the_plugin_asks_all_nodes_for_events(typed, tmp_path):
    done = run_plugin(typed, tmp_path)
    assert (done.stdout, done.stderr) == ("events --all-nodes\n", "")


@pytest.mark.parametrize("typed", ["endpoints", "endpoints -A", "explain GET http://web/", "check", "events -f"])
def test_the_plugin_names_the_node_whose_view_it_shows(typed, tmp_path):
    done = run_plugin(typed, tmp_path)
    assert "the Node n1" in done.stderr and "events" in done.stderr and "--all-nodes" not in done.stdout


def test_the_plugin_passes_over_a_viewer_that_does_not_respond(tmp_path):
    done = run_plugin("check", tmp_path, broken="viewer-1")
    assert done.stdout == "check\n" and "the Node n2" in done.stderr
