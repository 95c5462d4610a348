"""What all views share: the token, notices, events, and data as text."""

import json
import re
import urllib.parse

from acting import MARKUP, dashboard_of, edit_responses
from test_cost import ask, billing

from lib.gossamer import service
from lib.wait import ROOT


def test_the_page_names_what_a_build_has_left_out(page, mesh):
    """The browser blocks the two libraries, as if the build had not found them."""
    node = mesh.node(
        [service("triage", v1=mesh.app("v1"))],
        external=[{"name": "llm", "targets": [f"http://{billing(mesh).address}"]}],
    )
    assert node.ask(host="triage").status == ask(node, "small").status == 200
    page.call("Network.setBlockedURLs", urls=["*/lib/*"])
    try:
        with dashboard_of(node, page) as dashboard:
            page.open(dashboard.url)
            page.wait(".empty", "has no graph")
            for fragment in "#/service/default/triage", "#/cost":
                page.go(fragment)
                page.wait(".empty", "has no charts")
                page.wait("tbody tr")
    finally:
        page.call("Network.setBlockedURLs", urls=[])
    page.errors[:] = [error for error in page.errors if "/lib/" not in str(error)]


def test_a_node_that_responds_again_gets_a_sentence(page, mesh):
    with dashboard_of(mesh.node(), page) as dashboard:
        page.open(dashboard.url)
        edit_responses(page, "data.events?.push({ ...data.events[0], event: 'member.alive', name: 'n7' })")
        page.go("#/nodes")
        page.wait(".panel", "Node n7 responds again")


def test_markup_is_shown_as_text(page, mesh):
    """Nodes refuse markup in a service's name, so the test puts it into their responses."""
    node = mesh.node([service("renamed", v1=mesh.app("v1"))])
    script = page.call(
        "Page.addScriptToEvaluateOnNewDocument",
        source=f"""
        const markup = {json.dumps(MARKUP)}, realFetch = fetch;
        window.fetch = async (url, options) => {{
            const response = await realFetch(url.replaceAll(encodeURIComponent(markup), 'renamed'), options);
            return new Response((await response.text()).replaceAll('renamed', markup), response);
        }};""",
    )

    def is_text(selector, text=MARKUP):
        page.wait(selector, text)
        assert page.texts("img:not(.brand img), #view script, #view b") == []

    def send():
        node.ask(host="renamed", target="/status/500?<b>bold</b>=&" + MARKUP, fields=[("X-Note", "<b>bold</b>")])

    with dashboard_of(node, page) as dashboard:
        send()
        page.open(dashboard.url)
        is_text(".box .name")
        is_text(".problem")
        page.click(".box.service")
        is_text("h1")
        page.go("#/services")
        is_text("td a")
        page.go("#/requests")
        is_text(".request", "/status/500?<b>bold</b>=")  # a recorded query keeps only its names
        page.go("#/requests/live")
        send()
        page.click(".request", MARKUP)
        is_text(".details pre", "<b>bold</b>")
        page.go("#/graph?ns=" + urllib.parse.quote(MARKUP))
        is_text(".empty")
        page.call("Page.removeScriptToEvaluateOnNewDocument", **script)


def test_an_empty_mesh_and_stale_data_are_explained(page, mesh):
    node = mesh.node()
    with dashboard_of(node, page) as dashboard:
        page.open(dashboard.url.partition("#")[0])
        page.wait(".empty", "needs the token")
        page.open(dashboard.url)
        page.wait(".empty", "no services yet")
        assert "token" not in page.evaluate("location.href")
        node.stop()
        page.wait(".notice", "Stale data")
        node.start()
        page.wait("body:not(.stale) #notices:empty")
    page.errors[:] = [e for e in page.errors if not re.search("status of 50[23]", e)]


def test_a_node_that_stops_gets_a_sentence(page, mesh):
    first, second = mesh.node(), mesh.node()
    second.stop()
    with dashboard_of(first, page) as dashboard:
        page.open(dashboard.url)
        page.go("#/nodes")
        page.wait("[data-key=Events]", "Node n2 stops, restarts or reloads")
        assert "=" not in page.texts("[data-key=Events]")[0]


def test_each_event_that_the_command_describes_has_a_sentence():
    described = set(re.findall(r'\{ "(\w+\.\w+)",', (ROOT / "mesh/cli/events.c").read_text()))
    known = set(re.findall(r"'(\w+\.\w+)'", (ROOT / "mesh/cli/dashboard/page/events.js").read_text()))
    assert "member.left" in described and described - known == set()
