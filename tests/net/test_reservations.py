"""What a call reserves in a budget of money, and what ends its wait."""

import contextlib
import json
import subprocess
import sys
import threading

import pytest
from test_cost import budgets, pricing, used
from test_providers import JSON, response

from lib import http1
from lib.gossamer import manifest, service
from lib.wait import BIN, DEADLINE_S, environment, wait_for

PRICES = pricing(
    {"names": ["m"], "input": 0, "output": 100, "tiers": [{"name": "priority", "input": 0, "output": 200}]},
    {"names": ["small-1"], "input": 0, "output": 10},
    {"names": ["small-2"], "input": 0, "output": 20},
    {"names": ["dearest"], "input": 0, "output": 1000},
    {"names": ["*"], "target": "own", "input": 0, "output": 1},
)


@pytest.fixture
def slow(mesh):
    """A provider that responds to one call for each .turns.release(), as the model .model and with no tokens."""

    def do(stream, m, _):
        app.calls.append(stream.body(m))
        app.turns.acquire(timeout=DEADLINE_S)
        with contextlib.suppress(OSError):
            stream.sock.sendall(response({"model": app.model, "usage": {"prompt_tokens": 1, "completion_tokens": 0}}))
        return False

    app = mesh.app("provider")
    app.calls, app.turns, app.model, app._do_v1 = [], threading.Semaphore(0), "m", do
    app.url = f"http://{app.address}"
    with contextlib.ExitStack() as app.clients:
        yield app
        app.turns.release(100)


def start(mesh, slow, *more, cost=1, targets=None):
    n = mesh.node(external=[{"name": "llm", "targets": targets or [slow.url]}])
    mesh.apply(n, PRICES, budgets({"name": "all", "cost": cost}), *more)
    return n


def send(n, slow, model, **more):
    """Its 10,000 tokens cost a hundredth of the model's price."""
    body = json.dumps({"model": model, "max_tokens": 10000, **more}).encode()
    slow.clients.enter_context(n.client()).send(
        http1.request("POST", "/v1/chat/completions", host="llm", fields=JSON, body=body)
    )


def wait_reserved(n, slow, calls, amount):
    wait_for(f"{calls} calls that reserve {amount}", lambda: len(slow.calls) == calls and used(n) == [amount])


@pytest.mark.parametrize(
    ("serves", "amount"), [({"serves": ["llama*"]}, 2), ({}, 2), ({"models": {"m": "dearest"}}, 10)]
)
def test_a_call_reserves_at_the_dearest_target_that_may_serve_it(mesh, slow, serves, amount):
    first = {"name": "other" if "models" in serves else "own", "url": slow.url, **serves}
    excluded = {"name": "third", "url": slow.url + "/3", "serves": ["x"], "models": {"*": "dearest"}}
    n = start(mesh, slow, cost=100, targets=[first, {"name": "vendor", "url": slow.url + "/v1"}, excluded])
    send(n, slow, "m", **({} if "models" in serves else {"service_tier": "priority"}))
    wait_reserved(n, slow, 1, amount)


def test_a_model_without_a_price_reserves_like_its_family(mesh, slow):
    n = start(mesh, slow, cost=100)
    send(n, slow, "small-3")
    wait_reserved(n, slow, 1, 0.2)
    send(n, slow, "unknown")
    wait_reserved(n, slow, 2, 10.2)


def wait_waiting(n, calls):
    wait_for(
        f"{calls} waiting calls",
        lambda: json.dumps(n.api("GET", "open-requests")).count("to leave room in a budget") == calls,
    )


def test_an_alias_reserves_like_the_dearest_model_that_has_responded_to_it(mesh, slow):
    n = start(mesh, slow)
    for _ in range(4):
        send(n, slow, "alias")
    wait_waiting(n, 3)
    slow.model = "small-2"
    slow.turns.release()
    wait_reserved(n, slow, 4, 0.6)
    slow.model = "small-1"
    slow.turns.release(3)
    wait_reserved(n, slow, 4, 0)
    send(n, slow, "alias")
    wait_reserved(n, slow, 5, 0.2)


def test_a_form_reserves_for_its_model(mesh, slow):
    n = start(mesh, slow)
    body = b'--b\r\nContent-Disposition: form-data; name="model"\r\n\r\nsmall-1\r\n--b--\r\n'
    fields = [("Content-Type", "multipart/form-data; boundary=b")]
    for _ in range(2):
        slow.clients.enter_context(n.client()).send(
            http1.request("POST", "/v1/images/edits", host="llm", fields=fields, body=body)
        )
    wait_reserved(n, slow, 2, 2 * 0.16384)


def test_a_call_through_a_gateway_does_not_wait_for_itself(mesh, slow):
    def pass_on(stream, m, _):
        script = (
            "import sys, urllib.request as r\n"
            "fields = {'content-type': 'application/json', 'x-gateway': '1'}\n"
            "r.urlopen(r.Request('http://llm/v1/chat/completions', sys.stdin.buffer.read(), fields))"
        )
        command = [BIN, "exec", "--socket", n.socket, "--as", "gateway", "--", sys.executable, "-c", script]
        done = subprocess.run(
            command, check=False, input=bytes(stream.body(m).body), env=environment(), timeout=DEADLINE_S
        )
        stream.sock.sendall(response({"model": "m", "exit": done.returncode}))
        return False

    gateway = mesh.app("gateway")
    gateway._do_v1 = pass_on
    n = mesh.node([service("gateway", v1=gateway)], external=[{"name": "llm", "targets": [slow.url]}])
    rules = [
        {"match": [{"headers": {"x-gateway": {"exact": "1"}}}], "route": [{"destination": {"host": "llm"}}]},
        {"route": [{"destination": {"host": "gateway"}}]},
    ]
    routes = manifest("VirtualService", "llm", {"hosts": ["llm"], "http": rules})
    mesh.apply(n, PRICES, budgets({"name": "all", "cost": 1}), routes)
    slow.turns.release()
    body = json.dumps({"model": "m", "max_tokens": 10000}).encode()
    assert json.loads(n.ask("POST", "/v1/chat/completions", host="llm", fields=JSON, body=body).body)["exit"] == 0


@pytest.mark.parametrize("change", ["raise", "delete"])
def test_waiting_calls_follow_their_budget(mesh, slow, change):
    n = start(mesh, slow)
    for _ in range(3):
        send(n, slow, "m")
    wait_waiting(n, 2)
    if change == "raise":
        mesh.apply(n, budgets({"name": "all", "cost": 3}))
    else:
        n.cli("delete", "ratelimit", "llm")
    wait_for("all calls", lambda: len(slow.calls) == 3)


def test_the_reservations_of_a_draining_process_end_with_it(mesh, slow):
    n = start(mesh, slow)
    send(n, slow, "m")
    wait_reserved(n, slow, 1, 1)
    n.take_over()
    wait_reserved(n, slow, 1, 1)
    n.retired[-1].kill()
    n.retired.pop().wait()
    wait_for("the end of its reservation", lambda: used(n) == [0])
