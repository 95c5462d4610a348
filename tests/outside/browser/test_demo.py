"""The dashboard of `gossamer demo`. The tests share its five nodes, and run in this order."""

import json
import os
import re
import signal
import time

import pytest
from acting import overlapping_texts
from chromium import Demo

from lib import http1
from lib.gossamer import cli
from lib.wait import wait_for

UNITS = {"": 1, "k": 1000, "ms": 1, "s": 1000, "%": 0.01}


@pytest.fixture(scope="module")
def demo():
    with Demo() as d:
        yield d


def ask_demo(demo, *args):
    return json.loads(cli(*args, "--socket", demo.nodes[0]["socket"], "-o", "json")[0])


def edges_of(page):
    return set(page.each(".edge", "e.dataset.key"))


def shows(text, value):
    """True if a figure such as "12.3 ms" is the value, rounded to the digits that it has."""
    number, unit = re.match(r"([\d,.]+) ?(k|ms|s\b|%|)", text).groups()
    digits = len(number.partition(".")[2])
    return abs(float(number.replace(",", "")) - value / UNITS[unit]) <= 0.5001 * 10**-digits


def test_a_broken_instance_comes_before_the_callers_that_it_fails(page):
    """It has a demo of its own, because an ejection would outlast it."""
    with Demo() as own:
        broken = next(s for s in own.services if (s["service"], s["version"]) == ("specialist", "v1"))
        page.open(own.url)
        page.wait(".calm", "No problems")
        os.kill(broken["pid"], signal.SIGUSR1)
        page.wait(".problem", "triage")
        page.wait(".problem", "ejected")
        assert page.texts(".problem strong") == ["specialist", "triage"]
        page.go("#/services")
        assert page.texts("tbody a")[:2] == ["specialist", "triage"]
        page.click("tbody a", "triage")
        page.click(".cause", "specialist")
        page.wait(".endpoints tr.failing", "ejected by")
        assert broken["address"] in page.texts(".endpoints tbody tr")[0]
        page.leave()


def test_the_graph_has_exactly_the_edges_of_the_demo(page, demo):
    """It runs before the other tests of the demo, whose own requests add an edge."""
    calls = {
        "node/n1 > default/triage",
        "default/triage > default/specialist",
        "default/specialist > default/search",
        "default/specialist > default/store",
        "default/specialist > default/model",
    }
    providers = {f"default/model > default/model/{name}" for name in ("acme-ai", "globex-ai")}
    page.open(demo.url)
    wait_for("the edges", lambda: edges_of(page) == calls | providers, 0.1)
    assert calls == {"{caller} > {namespace}/{service}".format(**e) for e in ask_demo(demo, "edges")["edges"]}
    assert page.each(".version", "e.dataset.version") == ["v1", "v2"]
    assert overlapping_texts(page) == []
    assert page.texts("#footer code") == ["gossamer edges"]


def test_the_slider_changes_real_traffic_and_undo_restores_it(page, demo):
    host, port = demo.nodes[0]["outbound"].split(":")

    def versions():
        with http1.Client((host, int(port))) as client:
            return {json.loads(client.ask(host="specialist").body)["version"] for _ in range(20)}

    def policy():
        return ask_demo(demo, "get", "VirtualService", "specialist")["spec"]

    before = policy()
    page.open(demo.url)
    page.press("Enter", on='.box[data-key="default/specialist"]')
    page.press("End", on='input[data-subset="v2"]')
    page.wait(".split button.primary:enabled")
    assert page.texts(".difference li") == ["v1 90% → 0%", "v2 10% → 100%"]
    assert policy() == before
    page.click(".split button", "Apply")
    page.wait(".split", "Applied. Confirmed by 5 of 5 nodes")
    assert versions() == {"v2"}
    page.click(".split button", "Undo")
    page.wait(".split", "Undone. Confirmed by 5 of 5 nodes")
    assert policy() == before and "v1" in versions()
    page.wait(".panel", "VirtualService default/specialist was changed")


def test_a_failing_version_appears_and_nothing_moves(page, demo):
    page.open(demo.url)
    page.wait(".box.provider")
    places = page.each(".box", "e.getAttribute('transform')")
    broken = demo.set_failing("specialist", "v2")
    page.wait('.version.failing[data-version="v2"]', "failed")
    page.wait(".problem.failing", "specialist")
    assert page.each(".box", "e.getAttribute('transform')") == places and overlapping_texts(page) == []
    page.click(".problem", "specialist")
    page.wait(".causes tbody tr", "500")
    assert page.texts(".causes tbody td")[0] in [s["address"] for s in broken]
    page.click(".causes tbody a")
    page.click(".request")
    page.wait(".details tbody tr", "v2")
    demo.set_failing("specialist", "v2", False)


def test_a_provider_that_responds_with_429_appears(page, demo):
    page.open(demo.url)
    demo.set_failing("model", "primary-llm")
    page.wait(".edge .label", "got 429")
    page.click(".problem", "acme-ai")
    page.wait(".causes tbody tr", "429")
    page.wait("figcaption", "time to first token")
    page.wait(".panel td", "backup-llm")
    demo.set_failing("model", "primary-llm", False)


def test_the_numbers_are_those_of_stat(page, demo):
    until = int(time.time()) // 10 * 10 + 10
    period = ["--since", str(until - 300), "--until", str(until)]
    query = f"?since={until - 300}&until={until}"

    def graph_differences():
        labels = dict(page.each(".edge", "[e.dataset.key, [...e.querySelectorAll('text')].map((t) => t.textContent)]"))
        for e in ask_demo(demo, "edges", *period)["edges"]:
            rate, result = labels["{caller} > {namespace}/{service}".format(**e)]
            pairs = [(rate, e["rps"])]
            if not result.endswith("retried"):
                pairs += zip(result.split(" · "), (1 - (e["failed"] + e["cancelled"]) / e["requests"], e["p95_ms"]))
            yield from (pair for pair in pairs if not shows(*pair))

    def service_differences():
        shown = dict(page.each(".figures div", "[e.dataset.key, e.lastChild.textContent]"))
        (row,) = [r for r in ask_demo(demo, "stat", "triage", *period)["stat"] if r["direction"] == "outbound"]
        names = {
            "Rate": "rps",
            "Total": "requests",
            "Failed": "failed",
            "p50 latency": "p50_ms",
            "p95 latency": "p95_ms",
            "p99 latency": "p99_ms",
        }
        assert row["requests"] > 0
        return [(shown[k], row[name]) for k, name in names.items() if not shows(shown[k], row[name])]

    page.open(demo.url)
    wait_for("the end of the period", lambda: time.time() > until)
    # Requests that end just before `until` may reach the history a moment later.
    page.go("#/graph" + query)
    wait_for("the graph to equal edges", lambda: not list(graph_differences()), 0.2)
    page.go("#/service/default/triage" + query)
    wait_for("the service to equal stat", lambda: not service_differences(), 0.2)
    # The command at the bottom of the page selects the same period.
    command = page.texts("#footer code")[0].split()[1:]
    assert [r["requests"] for r in ask_demo(demo, *command)["stat"]] == [
        r["requests"] for r in ask_demo(demo, "stat", "triage", *period)["stat"]
    ]


def test_the_demo_has_prices_and_users(page, demo):
    page.open(demo.url)
    page.go("#/cost?days=30d")
    page.wait("[data-key=Users] tbody tr", "alice")
    page.wait("[data-key=Cost] dd", "USD")
    assert "no price" not in page.texts("#view")[0] and page.texts(".notice") == []


def test_a_killed_node_appears(page, demo):
    page.open(demo.url)
    page.wait("#header", "5 of 5 nodes alive")
    os.kill(demo.nodes[4]["pid"], signal.SIGKILL)
    page.wait("#header", "4 of 5 nodes alive")
    page.wait(".notice", "Node n5 is dead")
    page.click(".notice a")
    page.wait(".members tr.failing", "n5")
    page.wait(".findings", "nodes are dead: n5")
    page.wait(".panel", "Node n5 is dead")
