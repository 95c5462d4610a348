"""The sliders of a split, and rollouts."""

from acting import dashboard_of

from lib import http1
from lib.gossamer import service, subsets
from lib.wait import wait_for


def test_undo_deletes_a_new_route_but_spares_the_change_of_another(page, mesh):
    node = mesh.node([service("tools", v1=mesh.app("v1"), v2=mesh.app("v2"))])
    mesh.apply(node, subsets("tools", "v1", "v2"))

    def kinds():
        return {o["kind"] for o in node.api("GET", "objects")["objects"]}

    def split():
        page.wait(".weight output", "not set")
        page.press("End", on='input[data-subset="v2"]')
        page.click(".split button:enabled", "Apply")
        page.wait(".split", "Applied")
        page.wait(".weight output", "100%")

    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/service/default/tools")
        split()
        page.click(".split button", "Undo")
        page.wait(".split", "Undone")
        assert "VirtualService" not in kinds()
        split()
        node.cli("split", "tools", "v1=30", "v2=70")
        page.click(".split button", "Undo")
        page.wait(".split", "Not changed")
        assert "VirtualService" in kinds()
    page.errors[:] = [e for e in page.errors if "status of 409" not in e]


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
