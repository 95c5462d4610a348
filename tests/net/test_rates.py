"""What is not billed like text at the standard tier, and calls whose response lacks the model or the usage."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from test_cost import budgets, pricing, used
from test_instances import command
from test_providers import JSON, response
from test_usage import (
    COMPLETED,
    CREATED,
    STREAM,
    echoing_model,
    external,
    frame,
    model_socket,
    provider,
    read_frame,
    turn,
)

from lib import http1
from lib.wait import DEADLINE_S, wait_for

TEXT = {"names": ["m"], "input": 1, "output": 10}
MILLION = 10**6
RUN = "5" * 32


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


def scripted(mesh):
    """A provider whose app.answer(request) returns each response."""

    def serve(stream, m, _):
        stream.body(m)
        stream.sock.sendall(app.answer(m))
        return False

    app = mesh.app("provider")
    app._do_v1 = serve
    return app


def stored(status, output=None, name="resp_1"):
    usage = output and {"input_tokens": MILLION, "output_tokens": output}
    return {"id": name, "model": "m", "status": status, "background": True, "usage": usage}


@pytest.mark.parametrize(
    ("how", "output"), [("here", 100_000), ("elsewhere", 100_000), ("stream", 900_000), ("cancel", 100_000)]
)
def test_a_background_response_is_corrected_once(mesh, how, output):
    def poll(document, host="llm"):
        app.answer = lambda _: response(document)
        if how == "stream":
            event = f"data: {json.dumps({'type': 'response.completed', 'response': document})}\n\n".encode()
            app.answer = lambda _: http1.head("HTTP/1.1 200 S", [*STREAM, ("Content-Length", len(event))]) + event
        request = ("POST", "/v1/responses/resp_1/cancel") if how == "cancel" else ("GET", "/v1/responses/resp_1")
        fields = [("Accept-Encoding", "gzip")]
        assert (a if how == "here" else b).ask(*request, host=host, fields=fields).status == 200
        assert app.requests[-1].get("accept-encoding") != "gzip"

    def charged(*nodes):
        rows = [row for n in nodes for row in n.api("GET", "limits")["limits"] if row["used"]]
        totals = [n.json("cost", "--since", "2d")["total"] for n in nodes]
        return {(round(row["used"], 3), round(row["estimated"], 3)) for row in rows} | {
            (round(t["cost"] + t["estimated_cost"], 3), round(t["estimated_cost"], 3)) for t in totals
        }

    app = scripted(mesh)
    targets = [{"name": name, "targets": [f"http://{app.address}"]} for name in ("llm", "other")]
    a, b = mesh.node(external=targets), mesh.node(external=targets)
    by_user = {"name": "users", "cost": 50, "per": {"header": "x-user"}}
    mesh.apply(a, pricing(TEXT), budgets({"name": "all", "cost": 50}, by_user))
    app.answer = lambda _: response(stored("queued"))
    call = {"background": True, "max_output_tokens": 500_000}
    assert post(a, call, "/v1/responses", [("x-user", "ann"), ("traceparent", f"00-{RUN}-{RUN[:16]}-01")]).status == 200
    wait_for("the reservation", lambda: charged(a) == {(5, 5)})
    poll(stored("in_progress", 1))
    poll(stored("completed", 1), host="other")
    poll(stored("completed", output))
    real = 1 + output / 100_000
    wait_for("the correction", lambda: charged(a, b) == {(real, 0)})
    poll(stored("completed", output))
    app.answer = lambda _: response(stored("completed", 100_000, "resp_2"))
    assert post(a, {}, "/v1/responses", [("x-user", "ann")]).status == 200
    wait_for("one further call", lambda: charged(a, b) == {(real + 2, 0)})
    assert (bill(b, 2)["unknown"], bill(b, 2)["total"]["output_tokens"]) == ([], output + 100_000)
    (run,) = b.json("cost", "--since", "2d", "--by", "run")["cost"]
    assert (run["calls"], run["cost"], run["estimated_cost"]) == (1, real, 0)


@pytest.mark.parametrize("how", ["take_over", "kill"])
def test_the_next_process_corrects_a_background_response_once(mesh, how):
    def replace():
        assert n.json("cost", "--by", "run")["missing"] == []  # a question follows a commit
        n.take_over() if how == "take_over" else (n.kill(), n.start())

    def charged():
        total = n.json("cost", "--since", "2d")["total"]
        return round(total["cost"] + total["estimated_cost"], 3), round(max(used(n)), 3)

    app = scripted(mesh)
    n = mesh.node(external=[{"name": "llm", "targets": [f"http://{app.address}"]}])
    mesh.apply(n, pricing(TEXT), budgets({"name": "all", "cost": 10}))
    for name in "resp_1", "resp_2":
        app.answer = lambda _, name=name: response(stored("queued", name=name))
        assert post(n, {"background": True, "max_output_tokens": 500_000}, "/v1/responses").status == 200
    refused = post(n, {"background": True}, "/v1/responses")
    assert refused.status == 429 and b"used up" not in refused.body
    failed = {**stored("failed", name="resp_2"), "error": {"code": "server_error", "message": "Sorry."}}
    for _ in range(2):
        replace()
        for document in stored("completed", 100_000), failed:
            app.answer = lambda _, document=document: response(document)
            assert n.ask("GET", f"/v1/responses/{document['id']}", host="llm").status == 200
        wait_for("the corrections", lambda: charged() == (2, 2))
    replace()
    wait_for("the last process", lambda: charged() == (2, 2))


def test_a_holder_corrects_what_another_holder_has_charged(mesh):
    app = scripted(mesh)
    shared = [{"name": "llm", "shared": True, "targets": [f"http://{app.address}"]}]
    first, caller = mesh.node(external=shared), mesh.node()
    mesh.apply(first, pricing(TEXT), budgets({"name": "each", "cost": 50, "per": {"caller": True}}))
    app.answer = lambda _: response(stored("queued"))
    wait_for("the holder", lambda: post(caller, {"background": True}, "/v1/responses").status == 200)
    second = mesh.node(external=shared)
    wait_for("the estimate", lambda: second.json("cost", "--since", "2d")["total"]["estimated_cost"] > 0)
    app.answer = lambda _: response(stored("completed", 100_000))
    assert second.ask("GET", "/v1/responses/resp_1", host="llm").status == 200
    wait_for("the correction", lambda: (bill(caller, 1)["total"]["cost"], max(used(caller))) == (2, 2))


def test_a_budget_admits_one_unknown_call_at_a_time(mesh):
    def answer(_):
        arrived.append(True)
        assert may_end.wait(DEADLINE_S)
        return response({"usage": {"input_tokens": 100, "output_tokens": 20}})

    def waiting():
        return n.cli("why", "--open", "-o", "wide")[0].count("earlier call to an unknown path")

    app, arrived, may_end = scripted(mesh), [], threading.Event()
    app.answer = answer
    n = external(mesh, app)
    mesh.apply(n, budgets({"name": "all", "tokens": MILLION}))
    with ThreadPoolExecutor() as pool:
        calls = [pool.submit(post, n, {}, "/v1/think") for _ in range(4)]
        try:
            wait_for("three to wait", lambda: waiting() == 3 and arrived == [True])
        finally:
            may_end.set()
        assert [call.result().status for call in calls] == [200] * 4
    wait_for("their usage", lambda: used(n) == [480])
    assert [post(n, {}, path).status for path in ("/v1/videos", "/v1/batches/", "/v1/images/variations")] == [403] * 3

    app.answer = lambda _: http1.head("HTTP/1.1 404 S", [("Content-Length", 0)])
    assert post(n, {}, "/v1/typo").status == 404
    app.answer = lambda _: response({"id": "job"})
    assert post(n, {"max_tokens": 5000}, "/v1/dream").status == 200
    wait_for("its reservation", lambda: 5480 <= used(n)[0] < 5500)
    refused = post(n, {}, "/v1/think")
    assert refused.status == 403 and "has reported no usage" in refused.body.decode()
    with command(n, "second") as other, http1.Client(other.proxy) as c:
        assert c.ask("POST", "/v1/think", host="llm", fields=JSON, body=b"{}").status == 200
    assert post(n, {}).status == 200
