"""What is not billed like text at the standard tier, and calls whose response lacks the model or the usage."""

import json

from test_cost import budgets, pricing, used
from test_providers import JSON, response
from test_usage import COMPLETED, CREATED, echoing_model, external, frame, model_socket, provider, read_frame, turn

from lib.wait import wait_for

TEXT = {"names": ["m"], "input": 1, "output": 10}
MILLION = 10**6


def post(node, body, path="/v1/chat/completions", fields=()):
    return node.ask("POST", path, host="llm", fields=[*JSON, *fields], body=json.dumps({"model": "m", **body}).encode())


def bill(node, calls):
    """The result of `cost`, once it has so many calls."""
    return wait_for(
        "the calls", lambda: (c := node.json("cost", "--since", "2d", "--by", "model"))["total"]["calls"] == calls and c
    )


def as_asked(call):
    audio = {"completion_tokens_details": {"audio_tokens": MILLION}} if "audio" in call.get("modalities", []) else {}
    usage = {"prompt_tokens": MILLION, "completion_tokens": MILLION, **audio}
    return response({"model": call["model"], "service_tier": call.get("service_tier", "default"), "usage": usage})


def test_a_budget_of_money_refuses_what_has_no_rate(mesh):
    n = external(mesh, provider(mesh, as_asked))
    mesh.apply(n, pricing(TEXT), budgets({"name": "all", "cost": 1000}))
    for body, missing in [
        ({"modalities": ["text", "audio"]}, "audio.output"),
        ({"modalities": ["image"]}, "images.output"),
        ({"messages": [{"content": [{"type": "input_audio"}]}]}, "audio.input"),
        ({"service_tier": "priority"}, "the tier priority"),
    ]:
        r = post(n, body)
        assert r.status == 403 and f"add {missing} to the prices" in r.body.decode()
    assert post(n, {}, fields=[("X-Amzn-Bedrock-Service-Tier", "priority")]).status == 403
    assert post(n, {"service_tier": "flex"}).status == 200
    assert post(n, {"model": "unpriced", "service_tier": "priority"}).status == 200
    wait_for("the standard prices", lambda: used(n) == [22])
    mesh.apply(n, budgets({"name": "all", "cost": 1000, "allowUncounted": ["audio"]}))
    assert post(n, {"modalities": ["audio"]}).status == 200
    assert {t["tier"] for t in bill(n, 3)["tiers"]} == {"flex", "audio"}
    mesh.apply(n, budgets({"name": "all", "tokens": 10**9}))
    assert post(n, {"service_tier": "priority"}).status == 200


def test_tiers_and_audio_cost_their_rates(mesh):
    n = external(mesh, provider(mesh, as_asked))
    rates = {"audio": {"output": 100}, "tiers": [{"name": "priority", "input": 2, "output": 20}]}
    mesh.apply(n, pricing(TEXT | rates), budgets({"name": "all", "cost": 1000}))
    assert post(n, {"modalities": ["audio"]}).status == post(n, {"service_tier": "priority"}).status == 200
    cost = bill(n, 2)
    assert (cost["total"]["cost"], cost["tiers"], used(n)) == (123, [], [123])


def test_a_socket_needs_a_rate_for_audio(mesh):
    n = external(mesh, echoing_model(mesh))
    mesh.apply(n, pricing({**TEXT, "names": ["*"]}), budgets({"name": "all", "cost": 1000}))
    with model_socket(n, "/v1/realtime?model=m") as c:
        assert turn(c, CREATED, COMPLETED) == [CREATED, COMPLETED]
        c.send(frame({"type": "input_audio_buffer.append"}, is_masked=True))
        assert "add audio.input to the prices" in str(read_frame(c))


def test_a_response_without_a_model_takes_that_of_the_request(mesh):
    app = mesh.app("images")
    app.raw = response({"data": [], "usage": {"input_tokens": 0, "output_tokens": MILLION}})
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}/raw"]}])
    mesh.apply(n, pricing({**TEXT, "images": {"output": 30}}, {**TEXT, "names": ["plain"]}))
    form = b'--b\r\nContent-Disposition: form-data; name="model"\r\n\r\nplain\r\n--b--\r\n'
    fields = [("Content-Type", "multipart/form-data; boundary=b")]
    assert post(n, {}, "/v1/images/generations").status == 200
    assert n.ask("POST", "/v1/images/edits", host="llm", fields=fields, body=form).status == 200
    cost = bill(n, 2)
    assert ({row["model"]: row["cost"] for row in cost["cost"]}, cost["tiers"]) == ({"m": 30, "plain": 10}, [])
