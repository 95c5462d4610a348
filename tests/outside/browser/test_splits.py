"""The sliders of a split, and rollouts."""

import re

import pytest
from acting import dashboard_of, edit_responses

from lib import http1
from lib.dashboard import Dashboard
from lib.gossamer import service, subsets
from lib.wait import wait_for


def with_two_versions(mesh):
    return mesh.node([service("tools", v1=mesh.app("v1"), v2=mesh.app("v2"))])


def kinds(node):
    return {o["kind"] for o in node.api("GET", "objects")["objects"]} - {"Note"}


def slide_to_v2(page):
    page.wait(".weight output", "not set")
    page.press("End", on='input[data-subset="v2"]')
    page.wait(".split button.primary:enabled")


def split(page):
    slide_to_v2(page)
    page.click(".split button", "Apply")
    page.wait(".split", "Applied")
    page.wait(".weight output", "100%")


def undo(page, result):
    page.click(".split button", "Undo")
    page.wait(".split", result)


@pytest.mark.parametrize("has_rule", [False, True])
def test_undo_deletes_all_that_a_first_split_has_made(page, mesh, has_rule):
    node = with_two_versions(mesh)
    if has_rule:
        mesh.apply(node, subsets("tools", "v1", "v2"))
    before = kinds(node)
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/tools")
        split(page)
        assert kinds(node) == {"VirtualService", "DestinationRule"}
        undo(page, "Undone")
        assert kinds(node) == before


def test_undo_spares_the_change_of_another_and_then_disappears(page, mesh):
    """The page sees the other change only after the click."""
    node = with_two_versions(mesh)
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/tools")
        split(page)
        edit_responses(page, "if (data.items && !window.seesAll) data.items = window.first ??= data.items")
        wait_for("a response to repeat", lambda: page.evaluate("Boolean(window.first)"))
        node.cli("split", "tools", "v1=30", "v2=70")
        undo(page, "Not changed")
        page.evaluate("window.seesAll = true")
        page.wait(".split", "has been changed again")
        assert page.texts(".weight output") == ["30%", "70%"] and page.texts(".split button") == []
    page.errors[:] = [e for e in page.errors if "status of 409" not in e]


def test_a_split_at_a_paused_node_has_an_unknown_outcome_at_first(page, mesh):
    node = with_two_versions(mesh)
    mesh.apply(node, subsets("tools", "v1", "v2"))
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/tools")
        slide_to_v2(page)
        node.freeze()
        page.click(".split button", "Apply")
        page.wait(".split", "Outcome unknown: the node does not respond")
        node.signal("CONT")
        page.wait(".split", "Applied, but not confirmed")
        assert {node.ask().body for _ in range(8)} == {b"v2"}
        undo(page, "Undone. Confirmed")
        assert "VirtualService" not in kinds(node)


def test_a_split_that_never_arrived_is_not_in_effect(page, mesh):
    node = with_two_versions(mesh)
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/tools")
        slide_to_v2(page)
        node.stop()
        page.click(".split button", "Apply")
        page.wait(".split", "Outcome unknown")
        node.start()
        page.wait(".split", "Not in effect")
        assert kinds(node) == set() and page.texts(".split button") == []
    page.errors[:] = [e for e in page.errors if not re.search("status of 50[23]", e)]


def test_a_tab_follows_a_dashboard_that_restarts_as_read_only(page, mesh):
    node = with_two_versions(mesh)
    with Dashboard(node) as first:
        page.open(first.url)
        page.go("#/service/default/tools")
        page.wait(".weight input")
    with dashboard_of(node, page, "--read-only", "--listen", "{}:{}".format(*first.address)) as second:
        page.wait(".empty", "needs the token")
        page.call("Page.navigate", url=second.url)  # only the fragment differs, so the browser loads nothing
        scripts = f"{second.url.partition('#')[0]}main.js"
        wait_for("the page to load itself", lambda: page.call("Browser.getVersion") and page.urls.count(scripts) == 2)
        page.click(".box", "tools")
        page.wait(".split", "read-only")
        assert page.texts(".weight input") == []
    page.errors[:] = [e for e in page.errors if not re.search("status of 401|net::ERR_", e)]


def test_the_slider_changes_an_httproute_unless_the_dashboard_is_read_only(page, mesh):
    node = mesh.node([service(name, v1=mesh.app(name)) for name in ("web", "web-v1", "web-v2")])
    backends = [{"name": "web-v1", "port": 80, "weight": 3}, {"name": "web-v2", "port": 80}]
    mesh.apply(
        node,
        {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": "web"},
            "spec": {
                "parentRefs": [{"group": "", "kind": "Service", "name": "web"}],
                "rules": [{"backendRefs": backends}],
            },
        },
    )
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/web")
        page.press("End", on='input[data-subset="web-v2"]')
        page.click(".split button:enabled", "Apply")
        page.wait(".split", "Applied")
        assert {node.ask(host="web").body for _ in range(8)} == {b"web-v2"}
        page.click(".split button", "Undo")
        page.wait(".split", "Undone")
    with dashboard_of(node, page, "--read-only") as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/web")
        page.wait(".split", "read-only")
        assert page.texts(".weight:has(meter)") == ["web-v175%", "web-v225%"] and not page.texts(".weight input")


def test_a_rollout_is_shown_and_the_slider_ends_it(page, mesh):
    old, new = mesh.app("old"), mesh.app("new")
    node = mesh.node([service("web", v1=old, **{"2.0": new})])

    def responders():
        return {node.ask(target="/", host="web").body for _ in range(20)}

    def slide(key):
        page.press(key, on='input[data-subset="2-0"]')
        page.wait(".split button.primary:enabled")

    def click(button, result):
        page.click(".split button", button)
        page.wait(".split", result)

    def start():
        node.cli("rollout", "start", "web", "--to", "2.0", "--steps", "25,50", "--no-wait")
        page.wait(".rollout", "Waiting: not enough traffic")

    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/web")
        slide("End")  # there is no DestinationRule yet
        click("Apply", "Applied")
        assert responders() == {b"new"}
        click("Undo", "Undone")
        assert "VirtualService" not in node.cli("get")[0]

        start()
        assert page.texts(".progress [aria-current]") == ["25%"]
        page.wait(".weight", "2-025%")
        page.wait("summary", "VirtualService")
        slide("End")
        page.wait(".split", "This ends the rollout")
        click("Apply", "The rollout has ended")
        page.wait(".rollout tbody tr", "an operator has changed the weights")
        assert responders() == {b"new"}
        click("Undo", "Undone")
        assert responders() == {b"old"}

        start()
        old.raw, new.raw = (http1.head(f"HTTP/1.1 {status} S", [("Content-Length", 0)]) for status in (200, 500))
        wait_for("the rollback", lambda: node.ask(target="/raw", host="web") and node.logged("rollout.rolled_back"))
        page.wait(".rollout tbody tr", "requests to 2-0 failed")
        page.wait(".panel", "The rollout of web to 2.0 was rolled back")
        assert not any("RolloutDecision" in text for text in page.texts(".panel"))
