"""The SDKs of OpenAI, Anthropic and MCP call through a node. llama.cpp is the fallback of a scripted provider."""

import asyncio
import atexit
import collections
import concurrent.futures
import contextlib
import functools
import os
import pathlib
import subprocess
import sys
import time
import types
import unittest.mock

import anthropic
import httpx2
import mcp
import openai

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import counterparts
import provider as scripted
import rules
import sdks
from provider import Provider, error, fails
from kube import lab
from kube.lab import expect, report
from lib import gossamer
from lib.addresses import new_address
from lib.wait import DEADLINE_S, wait_for

PORT = 5180
PROMPT = {"model": "m", "max_tokens": 1, "messages": [{"role": "user", "content": "Say hello."}]}
SDK_ERRORS = openai.APIError, anthropic.APIError, httpx2.TransportError


def spawn(*command, **kw):
    p = subprocess.Popen(command, **kw)
    atexit.register(lambda: (p.kill(), p.wait()))
    return p


@functools.cache
def llama():
    """Starts llama.cpp, and returns its URL."""
    command, host, log = counterparts.llama_server(), new_address(), counterparts.FOLDER / "llama.log"
    with open(log, "wb") as out:
        p = spawn(
            *command,
            "--host",
            host,
            "--port",
            str(PORT),
            "--threads",
            "1",
            "--parallel",
            "1",
            "--ctx-size",
            "256",
            "--temp",
            "0",
            "--alias",
            "m",
            stdout=out,
            stderr=out,
        )

    def is_ready():
        assert p.poll() is None, f"llama.cpp exited: see {log}"
        with contextlib.suppress(httpx2.TransportError):
            return httpx2.get(f"http://{host}:{PORT}/health", trust_env=False).is_success

    wait_for("llama.cpp", is_ready, 0.2)
    return f"http://{host}:{PORT}"


def through(node):
    """Clients that are created in this context use the node."""
    return unittest.mock.patch.dict(os.environ, http_proxy="http://%s:%d" % node.outbound, no_proxy="")


@contextlib.contextmanager
def providers(*urls, nodes=1, **options):
    """Yields a new mesh with the service `llm`, and its nodes."""
    with contextlib.closing(gossamer.Mesh()) as mesh:
        headers = mesh.folder / "headers"
        headers.touch(0o600)
        headers.write_text("Authorization: Bearer key\nX-Api-Key: key\n")
        service = {"name": "llm", "targets": [{"url": url, "headers_file": str(headers)} for url in urls], **options}
        yield mesh, *(mesh.node(external=[service]) for _ in range(nodes))


class OpenAI:
    def __init__(self, node, timeout=DEADLINE_S, max_retries=0):
        with through(node):
            self.client = openai.OpenAI(
                base_url="http://llm/v1", api_key="none", timeout=timeout, max_retries=max_retries
            )

    def call(self, stream=False, **changes):
        """Returns the numbers of input and output tokens."""
        create = functools.partial(self.client.chat.completions.create, **{**PROMPT, **changes})
        usage = (list(create(stream=True, stream_options={"include_usage": True}))[-1] if stream else create()).usage
        return usage.prompt_tokens, usage.completion_tokens


class Responses(OpenAI):
    def call(self, stream=False, max_tokens=1):
        result = self.client.responses.create(
            model="m", input=PROMPT["messages"], max_output_tokens=max_tokens, stream=stream
        )
        usage = (list(result)[-1].response if stream else result).usage
        return usage.input_tokens, usage.output_tokens


class Anthropic:
    def __init__(self, node, timeout=DEADLINE_S, max_retries=0):
        with through(node):
            self.client = anthropic.Anthropic(
                base_url="http://llm", api_key="none", timeout=timeout, max_retries=max_retries
            )

    def call(self, stream=False, **changes):
        if stream:
            with self.client.messages.stream(**{**PROMPT, **changes}) as events:
                usage = events.get_final_message().usage
        else:
            usage = self.client.messages.create(**{**PROMPT, **changes}).usage
        return usage.input_tokens + (usage.cache_read_input_tokens or 0), usage.output_tokens


def failure(call, *args, **kw):
    """The SDK's exception, or None."""
    try:
        call(*args, **kw)
    except SDK_ERRORS as e:
        return e
    return None


def status(exception):
    return getattr(exception, "status_code", None)


def check_failover(what, first, call):
    """After 20 calls, 95 of 100 must succeed. `call` gets the number of the call."""
    early, late = sum(bool(failure(call, i)) for i in range(20)), []
    for i in range(100):
        if e := failure(call, i):
            late.append(e)
        if len(late) > 5:
            return report(what, False, f"6 of {i + 1} failed after the first 20: {e!r}")
    report(
        what,
        first.calls,
        f"{20 - early} of 20, then {100 - len(late)} of 100; the first target got {first.calls}"
        + "".join({f"; {e!r}" for e in late}),
    )


def errors():
    for name, response in scripted.ERRORS.items():
        first = Provider(fails(*response))
        with providers(first.url, llama()) as (_, node):
            sdk = (Anthropic if name.startswith("anthropic") else OpenAI)(node)
            check_failover(name, first, lambda i: sdk.call(stream=i % 2 == 1))
    first = Provider(
        fails(
            400,
            error("Unknown parameter: 'insufficient_quota'.", type="invalid_request_error", code="unknown_parameter"),
        )
    )
    with providers(first.url, llama()) as (_, node):
        sdk = OpenAI(node)
        expect(
            "the caller gets an error about its request",
            lambda: {status(failure(sdk.call)) for _ in range(20)},
            {400},
            0,
        )
    for field, value in (
        ("tools", [{"type": "custom"}]),
        ("messages", [{"content": "no role"}]),
    ):  # llama.cpp responds with 500
        with providers(llama(), first.url) as (_, node):
            sdk = OpenAI(node)
            report(
                f"requests with bad {field} do not eject llama.cpp",
                all(failure(sdk.call, **{field: value}) for _ in range(10)) and not node.logged("endpoint.ejected"),
            )


def silence():
    for kind in OpenAI, Anthropic:
        for behavior in scripted.hangs, scripted.stalls, scripted.stalls_after_a_token:
            first = Provider(behavior)
            with providers(first.url, llama()) as (_, node):
                sdk = kind(node, timeout=1)
                check_failover(
                    f"{kind.__name__}: the target {behavior.__name__.replace('_', ' ')}",
                    first,
                    lambda i: sdk.call(stream=behavior != scripted.hangs or i % 2 == 1),
                )
    for kind in OpenAI, Anthropic:
        with providers(Provider(scripted.stalls).url, llama(), first_token="500ms") as (_, node):
            expect(
                f"{kind.__name__}: first_token saves the first call",
                lambda: failure(kind(node).call, stream=True),
                None,
                0,
            )


def tokens():
    for kind in OpenAI, Responses, Anthropic:
        for stream in False, True:
            with providers(Provider(fails(503, error("Overloaded"))).url, llama()) as (_, node):
                sdk = kind(node)
                usage = [sum(column) for column in zip(*(sdk.call(stream, max_tokens=n) for n in (1, 2, 3, 4)))]
                assert all(usage)
                expect(
                    f"{kind.__name__}, stream={stream}: the node counts llama.cpp's tokens {usage}",
                    lambda: [node.counter("gossamer_llm_tokens_total", type=t) for t in ("input", "output")],
                    usage,
                    5,
                )
    with providers(llama()) as (_, node):
        create = functools.partial(OpenAI(node).client.chat.completions.create, **{**PROMPT, "max_tokens": 8})
        usage = create().usage  # the temperature is 0, so the stream is the same
        report("without include_usage, each event has choices", all(e.choices for e in create(stream=True)))
        expect(
            f"and the node counts llama.cpp's {usage.total_tokens} tokens again",
            lambda: [node.counter("gossamer_llm_tokens_total", type=t) for t in ("input", "output")],
            [2 * usage.prompt_tokens, 2 * usage.completion_tokens],
            5,
        )


def check_json(what, e, wanted):
    body = getattr(e, "body", None)
    message = isinstance(body, dict) and body.get("error", body).get("message")
    report(what, status(e) == wanted and message and message in str(e), repr(e))


def check_no_long_sleep(what, sdk):
    with unittest.mock.patch("time.sleep") as sleep:
        e = failure(sdk.call)
    waits = [call.args[0] for call in sleep.call_args_list]
    report(what, status(e) == 429 and max(waits, default=0) <= 60, f"status {status(e)}, sleeps {waits}")


def replies():
    for kind in OpenAI, Anthropic:
        with providers(f"http://{new_address()}:{PORT}") as (mesh, node):
            sdk, name = kind(node), kind.__name__
            mesh.apply(
                node,
                gossamer.manifest("RateLimit", "daily", {"host": "llm", "limits": [{"requests": 1, "period": "24h"}]}),
            )
            check_json(f"{name}: a refused connection", failure(sdk.call), 503)
            check_json(f"{name}: a rate limit", failure(sdk.call), 429)
            check_no_long_sleep(f"{name}: a daily limit causes no long sleep", kind(node, max_retries=2))
        with providers(f"http://{new_address()}:{PORT}") as (mesh, node):
            mesh.apply(
                node,
                gossamer.manifest(
                    "AuthorizationPolicy", "nobody", {"targetRefs": [{"kind": "Service", "group": "", "name": "llm"}]}
                ),
            )
            check_json(f"{name}: a denial", failure(kind(node).call), 403)


def conversations():
    def follow_up():
        return failure(responses.create, model="m", input="And?", previous_response_id=stored)

    overloaded = fails(503, error("Overloaded"))
    first, second = Provider(overloaded), Provider(scripted.stores)
    with providers(first.url, second.url, nodes=2) as (_, node, other):
        stored = OpenAI(node).client.responses.create(model="m", input="Hi").id
        first.behavior, responses = scripted.stores, OpenAI(other).client.responses
        expect(
            "follow-ups from another node reach the second target",
            lambda: any(follow_up() for _ in range(20)),
            False,
            0,
        )
        expect("a stored response can be retrieved", lambda: failure(responses.retrieve, stored), None, 0)
        report(
            "a new conversation starts at the first target", responses.create(model="m", input="Hi").id in first.stored
        )
    # llama.cpp stores no responses, and refuses every follow-up.
    with providers(llama(), second.url) as (_, node):
        responses = OpenAI(node).client.responses
        expect("a follow-up passes over llama.cpp", follow_up, None, 0)
        expect(
            "a request for a stored response passes over llama.cpp",
            lambda: failure(responses.retrieve, stored),
            None,
            0,
        )
    with providers(second.url, llama()) as (_, node):
        second.behavior, responses = overloaded, OpenAI(node).client.responses
        expect(
            "follow-ups get their target's 503, not llama.cpp's 400",
            lambda: [status(follow_up()) for _ in range(10)],
            [503] * 10,
            0,
        )
        second.behavior = scripted.stores
        expect("the conversation continues when its target recovers", follow_up, None, 0)


def tool_server(*arguments):
    host = new_address()
    spawn(sys.executable, counterparts.HERE / "agents" / "tool.py", host, str(PORT), *arguments)
    return f"{host}:{PORT}"


@contextlib.contextmanager
def tool_service(**versions):
    instances = [
        {"address": a, "labels": {"version": v}, "health": {"tcp": True, "interval": "500ms"}}
        for v, a in versions.items()
    ]
    with contextlib.closing(gossamer.Mesh()) as mesh:
        node = mesh.node([{"name": "tools", "port": 80, "instances": instances}])
        with through(node):
            yield node


def tool_errors(mode, count, tool, **arguments):
    """Calls a tool with a new client. Returns the number of results with `isError`."""

    async def calls():
        async with mcp.Client("http://tools/mcp", mode=mode) as client:
            return sum([(await client.call_tool(tool, arguments)).is_error for _ in range(count)])

    return asyncio.run(calls())


def check_canary(node, mode, wanted):
    node.cli("rollout", "start", "tools", "--to", "v2", "--steps", "25,50", "--step-time", "2s", "--no-wait")
    for _ in range(1000):  # a rollout counts sessions, not calls, and a promotion takes about 300
        try:
            tool_errors(mode, 5, "double", number=1)
        except Exception as e:  # a rollback ends the sessions of the canary
            if (
                "Session not found" not in repr(e)
                or node.json("rollout", "status")["rollouts"][0]["state"] != "rolled-back"
            ):
                raise
        (rollout,) = node.json("rollout", "status")["rollouts"]
        if rollout["state"] in ("promoted", "rolled-back"):
            break
    report(
        f"MCP {mode}: the canary is {wanted}",
        rollout["state"] == wanted and not tool_errors(mode, 20, "double", number=1),
        f"{rollout['state']}: {rollout['reason']}",
    )


def check_bad_arguments(node, mode):
    def by_tool():
        return {r["tool"]: (r["requests"], r["failed"]) for r in node.json("stat", "tools", "--by", "tool")["stat"]}

    failed = tool_errors(mode, 1000, "double", number="many"), tool_errors(mode, 10, "echo", text='"isError":true')
    report(
        f"MCP {mode}: 1,000 calls with bad arguments eject nothing",
        failed == (1000, 0) and not node.counter("gossamer_endpoints_ejected") and not node.logged("endpoint.ejected"),
    )
    expect(f"MCP {mode}: stat --by tool", by_tool, {"double": (1000, 1000), "echo": (10, 0)})


def tools():
    good, other, crashes = map(tool_server, ("good", "good", "crashes"))
    for mode in "auto", "legacy":  # only the older protocol has sessions
        for canary, wanted in (crashes, "rolled-back"), (other, "promoted"):
            with tool_service(v1=good, v2=canary) as node:
                check_canary(node, mode, wanted)
        with reported(f"MCP {mode}"), tool_service(v1=good, v2=other) as node:
            check_bad_arguments(node, mode)


def tool_rules():
    rules.check_sdk(tool_server("good"), through)
    rules.check_old_transport(tool_server("good", "sse"), through)
    rules.check_unreadable()


@contextlib.contextmanager
def reported(what):
    try:
        yield
    except (AssertionError, *SDK_ERRORS) as e:
        report(what, False, repr(e))


def budget():
    """Each agent has an instance and a port on each of five nodes. One loops on all of them at once."""
    allowance, each, usage = 200000, 2000, {"prompt_tokens": 1500, "completion_tokens": 500}
    calls = collections.Counter()

    def generate(h):
        calls[h.body["user"]] += 1
        time.sleep(1)
        h.reply(200, {"id": "1", "model": "m", "choices": [], "usage": usage})

    def agent(name, node):
        with through(types.SimpleNamespace(outbound=(node.host, ports[name]))):
            client = openai.OpenAI(base_url="http://llm/v1", api_key="none")  # with its default retries
        return functools.partial(
            client.chat.completions.create, model="m", user=name, messages=[{"role": "user", "content": "word " * 1100}]
        )

    def loop(call):
        return next((e for _ in range(allowance // each) if (e := failure(call))), None)

    def refused(node):
        return sum(row["refused"] for row in node.api("GET", "limits")["limits"])

    ports, url = {"looper": 5181, "helper": 5182}, Provider(generate).url
    with contextlib.closing(gossamer.Mesh()) as mesh, concurrent.futures.ThreadPoolExecutor(6) as pool:
        for _ in range(5):
            n = mesh.node(start=False, external=[{"name": "llm", "targets": [url]}])
            n.config["services"] = [
                {**gossamer.service(name, v1=mesh.app(name)), "outbound": f"{n.host}:{port}"}
                for name, port in ports.items()
            ]
            n.write()
            n.start()
        mesh.wait_members()
        mesh.apply(
            n,
            gossamer.manifest(
                "RateLimit",
                "llm",
                {
                    "host": "llm",
                    "scope": "mesh",
                    "limits": [
                        {"name": "each-agent", "tokens": allowance, "reset": "monthly", "per": {"caller": True}}
                    ],
                },
            ),
        )
        loopers, helpers = ([agent(name, n) for n in mesh.nodes] for name in ports)
        loops, failed = [pool.submit(loop, call) for call in loopers], []
        while not all(f.done() for f in loops) or calls["helper"] < 25:
            failed += filter(None, [failure(helpers[calls["helper"] % 5])])
        used = calls["looper"] * each
        report(
            "the agent is stopped within 10 % of its budget",
            abs(used - allowance) <= allowance / 10,
            f"{used} of {allowance} tokens",
        )
        report(
            "its exception names the budget",
            all(isinstance(f.result(), openai.RateLimitError) and "each-agent" in str(f.result()) for f in loops),
            repr(loops[0].result()),
        )
        expect("the SDK does not retry", lambda: refused(n), 5, 30)
        report("no call of the other agent fails", not failed, f"{calls['helper']} calls; {failed}")
        for step in gossamer.Node.stop, gossamer.Node.start:
            for n in mesh.nodes:
                step(n)
        expect(
            "after a restart of all nodes, it is still stopped",
            lambda: [status(failure(call)) for call in loopers],
            [429] * 5,
            0,
        )
        expect("and the other agent is not", lambda: failure(helpers[0]), None, 0)


PARTS = {
    "errors": errors,
    "silence": silence,
    "tokens": tokens,
    "replies": replies,
    "conversations": conversations,
    "budget": budget,
    "mcp": tools,
    "tool-rules": tool_rules,
}
PARTS["mcp-sdks"] = functools.partial(sdks.rules, through)
PARTS["mcp-login"] = functools.partial(sdks.login, through)


def main(names):
    if set(names) - set(PARTS):
        print("usage: ./run outside agents", *(f"[{name}]" for name in PARTS), file=sys.stderr)
        return 2
    skipped = False
    for name in names or PARTS:
        try:
            with reported(name):
                PARTS[name]()
        except counterparts.Missing as e:
            print(f"SKIPPED {name}: {e}")
            skipped = True
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return 1 if False in lab.results else 77 if skipped else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
