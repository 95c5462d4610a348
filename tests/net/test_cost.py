"""Prices, budgets of money, and what was spent. `./run outside agents bill` compares the amounts with genai-prices."""

import csv
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from lib.gossamer import manifest, service, write_key
from lib.wait import DEADLINE_S, wait_for
from test_external import entry
from test_providers import JSON, response
from test_usage import external, provider

USAGE = {
    "prompt_tokens": 1000,
    "completion_tokens": 100,
    "prompt_tokens_details": {"cached_tokens": 800, "cache_write_tokens": 100},
}
SMALL = {"names": ["small*"], "input": 10, "cachedInput": 1, "cacheWrite": 12, "output": 20}  # so USAGE costs 0.005
LARGE = {"names": ["large"], "input": 100, "output": 200}  # 0.12


def billing(mesh):
    """Like OpenAI, it responds with a longer name than the caller has used. Gemini may add "models/"."""
    return provider(
        mesh, lambda call: response({"model": call["model"].replace("small", "models/small-2026"), "usage": USAGE})
    )


def pricing(*models):
    return manifest("Pricing", "prices", {"models": models})


def in_currency(code, prices):
    return {**prices, "spec": {**prices["spec"], "currency": code}}


def budgets(*limits, host="llm"):
    return manifest(
        "RateLimit",
        host,
        {"host": host, "scope": "mesh", "limits": [{"reset": "monthly", **limit} for limit in limits]},
    )


def ask(node, model, *fields, host="llm"):
    return node.ask(
        "POST", "/v1/chat/completions", host=host, fields=[*JSON, *fields], body=json.dumps({"model": model}).encode()
    )


def used(node):
    return [row["used"] for row in node.api("GET", "limits")["limits"]]


def test_a_free_call_needs_no_prices(mesh):
    targets = [f"http://{billing(mesh).address}"]
    n = mesh.node([service("web", v1=mesh.app("one"))], external=[{"name": "llm", "targets": targets}])
    mesh.apply(n, *(budgets({"name": "all", "cost": 1}, host=host) for host in ("web", "llm")))
    wait_for("a response", lambda: n.ask(target="/", host="web").status != 503)
    assert n.ask(target="/", host="web").status == 200
    counts_tokens = {"target": "/v1/messages/count_tokens", "fields": JSON, "body": b'{"model":"small"}'}
    assert [n.ask("POST", host=host, **counts_tokens).status for host in ("llm", "web")] == [200, 403]


def test_a_call_that_the_egress_policy_cuts_is_billed(mesh):
    """The provider has the prompt already, so this 403 is no free refusal."""
    ended = threading.Event()
    app = provider(mesh, lambda _: ended.wait(DEADLINE_S) and b"")
    n = mesh.node(egress="deny")
    mesh.apply(n, entry("api.test", app))
    with ThreadPoolExecutor() as pool:
        call = pool.submit(ask, n, "small", host="api.test")
        wait_for("the prompt", lambda: app.calls)
        n.cli("delete", "serviceentry", "api.test")
        assert call.result().status == 403
    ended.set()
    wait_for("the bill", lambda: [row["calls"] for row in n.json("cost", "--since", "2d")["cost"]] == [1])


def test_a_budget_of_money_stops_a_caller(mesh):
    n = external(mesh, billing(mesh))
    mesh.apply(n, budgets({"name": "all", "cost": 0.2}))
    assert b"apply a Pricing object" in ask(n, "small").body and "there are no prices" in n.cli("analyze")[0]
    mesh.apply(n, pricing(SMALL, LARGE))
    assert ask(n, "small").status == 200
    wait_for("its cost", lambda: used(n) == [0.005])
    mesh.apply(n, pricing({**SMALL, "output": 30}, LARGE))
    assert [ask(n, model).status for model in ("small", "new", "large")] == [200] * 3
    wait_for("the new price, and the highest one", lambda: used(n) == [0.251])
    assert b"budget used up: RateLimit default/llm all: a cost of 0.2 a month" in ask(n, "small").body

    assert (
        round(n.counter("gossamer_llm_cost_total"), 9) == 0.131
        and n.counter("gossamer_llm_unpriced_tokens_total") == 1100
    )
    assert "so budgets assume a high one: new" in str(n.api("GET", "check"))

    mesh.apply(n, in_currency("USD", pricing(SMALL, LARGE)))
    for command in ["stat"], ["edges"], ["cost", "--since", "2d"]:
        table = n.cli(*command)[0]
        assert "  0.13 USD" in table and "\nCOST leaves out the models that have no price.\n" in table
    assert "0.25 USD  0.20 USD" in n.cli("budgets")[0]
    mesh.apply(n, {**in_currency("EUR", pricing(SMALL)), "metadata": {"name": "other"}})
    assert "name different currencies" in str(n.api("GET", "check")) and "currency" not in n.json("budgets")


@pytest.mark.parametrize(
    "details",
    [
        {"cache_creation": {"ephemeral_1h_input_tokens": 1000}},
        {
            "prompt_tokens": 3000,
            "prompt_tokens_details": {"cache_creation_token_details": {"ephemeral_1h_input_tokens": 1000}},
        },
        {"cacheDetails": [{"inputTokens": 1000, "ttl": "1h"}, {"inputTokens": 2000, "ttl": "5m"}]},
    ],
)
def test_a_new_model_of_a_family_writes_to_the_cache_of_one_hour(mesh, details):
    usage = {"input_tokens": 0, "cache_creation_input_tokens": 3000, **details}
    n = external(mesh, provider(mesh, lambda _: response({"model": "a-3", "usage": usage})))
    mesh.apply(
        n,
        budgets({"name": "all", "cost": 9}),
        pricing({**SMALL, "names": ["a-1"]}, {**SMALL, "names": ["a-2"], "input": 1}, LARGE),
    )
    assert ask(n, "alias").status == 200
    wait_for("2,000 tokens at 12, and 1,000 at 20", lambda: used(n) == [0.044])


def test_a_target_has_its_own_price_for_its_own_name(mesh):
    """The response names no model, so the request decides."""
    app = provider(mesh, lambda _: response({"usage": USAGE}))
    n = mesh.node(
        external=[
            {"name": "llm", "targets": [{"url": f"http://{app.address}", "name": "second", "models": {"*": "small"}}]}
        ],
        access_log={"format": "json"},
    )
    mesh.apply(n, pricing({**LARGE, "names": ["*"]}, {**SMALL, "target": "second"}))
    assert ask(n, "large").status == 200
    wait_for("the line", lambda: '"output_tokens":100,"cost":0.005' in n.log_file.read_text())


def test_each_user_has_an_allowance(mesh):
    app = billing(mesh)
    n = external(mesh, app, access_log={"format": "json"})
    mesh.apply(n, budgets({"name": "user", "tokens": 2000, "per": {"baggage": "user.id"}}))
    statuses = [ask(n, "small", ("baggage", f"user.id={user}")).status for user in ("ann", "ann", "ann", "bob")]
    assert statuses == [200, 200, 429, 200]
    assert not any(head.get("baggage") for head in app.heads)
    wait_for("the lines", lambda: n.log_file.read_text().count('"account":"ann"') == 3)
    assert "ann" in n.cli("budgets")[0] and "ann" not in n.cli("budgets", "--value", "bob")[0]
    assert b'"ann' not in n.request("GET", "/metrics")[1] and b"=ann" not in n.request("GET", "/metrics")[1]
    assert "for ann: cleared 2200 tokens" in n.cli("budgets", "reset", "llm", "user", "ann")[0]
    assert ask(n, "small", ("baggage", "user.id=ann")).status == 200

    users = [("baggage", f"user.id={i}") for i in range(25)]  # more than `budgets` lists
    assert [[ask(n, "small", user).status for _ in range(3)] for user in users] == [[200, 200, 429]] * 25
    n.cli("budgets", "reset", "llm", "user")
    assert {ask(n, "small", user).status for user in users} == {200}


def test_what_was_spent_on_all_nodes(mesh):
    app = billing(mesh)
    first, second = external(mesh, app), external(mesh, app)
    wait_for("both nodes", lambda: [m["state"] for m in first.api("GET", "members")["members"]] == ["alive"] * 2)
    mesh.apply(first, pricing(SMALL, LARGE))
    for node, model, user in ((first, "small", "ann"), (second, "small", "ann"), (second, "large", "=1%2C2")):
        assert ask(node, model, ("baggage", f"user.id={user}")).status == 200
    wait_for("the calls", lambda: first.json("cost", "--since", "2d")["total"]["cost"] == 0.13)
    rows = list(csv.DictReader(first.cli("cost", "--since", "2d", "--by", "user,model", "-o", "csv")[0].splitlines()))
    assert [(r["model"], r["user"], r["cached_tokens"], r["cost"]) for r in rows] == [
        ("large", "'=1,2", "800", "0.12"),
        ("small-2026", "ann", "1600", "0.01"),
    ]
    assert first.cli("cost", "--since", "2d")[0].splitlines()[-1].split() == [
        "total",
        "3",
        "3000",
        "2400",
        "300",
        "0.13",
    ]
    for args, cost in (
        (["llm"], 0.13),
        (["llm.default"], 0.13),
        (["-n", "default"], 0.13),
        (["-n", "a"], 0),
        (["web"], 0),
    ):
        assert first.json("cost", "--since", "25h", *args)["total"]["cost"] == cost
    assert "a month such as 2026-01" in first.cli("cost", "--since", "2026-02-30", code=1)[1]


def test_a_ban_sets_cost_apart(mesh):
    app = billing(mesh)
    full = external(mesh, app)
    limited = external(
        mesh,
        app,
        gossip={"key_file": write_key(mesh.folder / "invite", full.cli("invite", "n2", "--runs", "default/agent")[0])},
    )
    mesh.apply(full, pricing(SMALL, LARGE))
    assert ask(full, "small").status == ask(limited, "large").status == 200
    wait_for("the calls", lambda: full.json("cost", "--since", "2d")["total"]["cost"] == 0.125)
    full.cli("keys", "ban", "n2")
    table, remark = full.cli("cost", "--since", "2d")[:2]
    assert [line.split()[:2] for line in table.splitlines()[3:]] == [
        ["total", "1"],
        [],
        ["BANNED", "INVITE"],
        ["n2", "1"],
    ]
    assert "--with-banned n2" in remark and "--with-banned n2" in full.cli("cost", "--since", "2d", "-o", "csv")[1]
    assert full.json("cost", "--since", "2d", "--with-banned", "n2")["total"]["cost"] == 0.125


def test_a_target_has_one_name(mesh):
    """Both targets have the same address, as two keys at one provider do."""
    app = mesh.app("provider")
    app.status = 400
    n = mesh.node(
        external=[
            {
                "name": "llm",
                "targets": [{"url": f"http://{app.address}/{name}", "name": name} for name in ("one", "two")],
            }
        ]
    )
    n.cli("drain", "llm/one")
    assert {e["name"]: e["state"] for e in n.json("endpoints", "llm")["endpoints"]} == {
        "one": "draining",
        "two": "healthy",
    }
    assert ask(n, "small").status == 400
    wait_for("the failure", lambda: [r["endpoint"] for r in n.json("why")["why"]] == ["two"])
    n.cli("undrain", "llm/one")
    assert "it has one, two" in n.cli("drain", "llm/three", code=1)[1]


def test_cost_names_calls_at_another_tier(mesh):
    """OpenAI reports the tier beside the model, and Anthropic in the usage."""
    app = provider(
        mesh,
        lambda call: response(
            {"model": "large", "usage": {**USAGE, "service_tier": "batch"}}
            if call["model"] == "batch"
            else {"model": "large", "service_tier": call["model"], "usage": USAGE}
        ),
    )
    n = external(mesh, app)
    mesh.apply(n, pricing(LARGE))
    assert [ask(n, tier).status for tier in ("default", "priority", "priority", "batch")] == [200] * 4
    wait_for("the calls", lambda: n.json("cost", "--since", "2d")["total"]["calls"] == 4)
    assert {
        (t["model"], t["tier"], t["calls"]) for t in n.json("cost", "--since", "2d", "--model", "large")["tiers"]
    } == {("large", "priority", 2), ("large", "batch", 1)}
    assert "at another tier: large, priority (2)" in n.cli("cost", "--since", "2d")[1]


def test_cost_names_calls_with_a_surcharge(mesh):
    usage = {**USAGE, "speed": "fast", "server_tool_use": {"web_search_requests": 3}}
    n = external(mesh, provider(mesh, lambda call: response({"model": "large", "usage": usage})))
    mesh.apply(n, pricing(LARGE))
    assert ask(n, "large").status == 200
    wait_for("the call", lambda: n.json("cost", "--since", "2d")["total"]["calls"] == 1)
    remarks = n.cli("cost", "--since", "2d")[1]
    assert "large, fast (1)" in remarks and "large, tools (1)" in remarks


def test_leaving_fails_while_no_other_node_has_the_totals(mesh):
    n, other = external(mesh, billing(mesh)), mesh.node()
    other.kill()
    assert ask(n, "small").status == 200
    assert "stays a member" in n.cli("node", "leave", code=1)[0]
    n.wait()


def test_the_last_node_is_told_where_its_totals_are(mesh):
    n = external(mesh, billing(mesh))
    assert ask(n, "small").status == 200
    assert "was the last node of its mesh" in n.cli("node", "leave")[0]
    wait_for("the log", lambda: n.logged("node.not_left", why="it was the last node of its mesh"))
    n.wait()
