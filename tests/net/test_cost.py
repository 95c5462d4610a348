"""Prices, budgets of money, and what was spent. `./run outside agents bill` compares the amounts with genai-prices."""
import json

from lib.gossamer import manifest
from lib.wait import wait_for
from test_providers import JSON, response
from test_usage import external, provider

USAGE = {"prompt_tokens": 1000, "completion_tokens": 100, "prompt_tokens_details": {"cached_tokens": 800, "cache_write_tokens": 100}}
SMALL = {"names": ["small*"], "input": 10, "cachedInput": 1, "cacheWrite": 12, "output": 20}  # so USAGE costs 0.005
LARGE = {"names": ["large"], "input": 100, "output": 200}  # 0.12


def billing(mesh):
    """Like OpenAI, it responds with a longer name than the caller has used."""
    return provider(mesh, lambda call: response({"model": call["model"].replace("small", "small-2026"), "usage": USAGE}))


def pricing(*models):
    return manifest("Pricing", "prices", {"models": models})


def budgets(*limits, host="llm"):
    return manifest("RateLimit", host, {"host": host, "scope": "mesh", "limits": [{"reset": "monthly", **limit} for limit in limits]})


def ask(node, model, *fields, host="llm"):
    return node.ask("POST", "/v1/chat/completions", host=host, fields=[*JSON, *fields], body=json.dumps({"model": model}).encode())


def used(node):
    return [row["used"] for row in node.api("GET", "limits")["limits"]]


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

    assert round(n.counter("gossamer_llm_cost_total"), 9) == 0.131 and n.counter("gossamer_llm_unpriced_tokens_total") == 1100
    assert "0.131 + ?" in n.cli("stat")[0] and "0.131 + ?" in n.cli("edges")[0]


def test_a_target_has_its_own_price_for_its_own_name(mesh):
    """The response names no model, so the request decides."""
    app = provider(mesh, lambda _: response({"usage": USAGE}))
    n = mesh.node(external=[{"name": "llm", "targets": [{"url": f"http://{app.address}", "name": "second", "models": {"*": "small"}}]}],
                  access_log={"format": "json"})
    mesh.apply(n, pricing({**LARGE, "names": ["*"]}, {**SMALL, "target": "second"}))
    assert ask(n, "large").status == 200
    wait_for("the line", lambda: '"output_tokens":100,"cost":0.005' in n.log_file.read_text())
