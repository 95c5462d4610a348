"""Real clients call a provider that keeps its own account. The node's budget must equal that account, and must stop each client.
The money must equal what genai-prices makes of the same responses.

Each client has its defaults, apart from a base URL and a placeholder key. With the argument `holder`, the clients'
node has no key, and calls through a holder."""

import asyncio
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import uuid

import anthropic
import openai
from agents import Agent, Runner
from google import genai
from langchain_openai import ChatOpenAI
from pydantic_ai import Agent as PydanticAgent

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import counterparts
import account
from account import MODELS, bill, money, start_provider
from kube import lab
from kube.lab import expect, report
from lib import gossamer
from lib.addresses import new_address
from lib.wait import BIN

CODEX = "@openai/codex@0.182.0"
MODEL, MESSAGES = "m", [{"role": "user", "content": "Say hello."}]


# ---- the clients: each returns the model's text, or raises an error ----


def over_socket(connect, ask, last):
    text = ""
    with connect as ws:
        ask(ws)
        for event in ws:
            if event.type == "error":
                raise RuntimeError(event.error.message)
            text += getattr(event, "delta", "")
            if event.type == last:
                return text


def anthropic_stream():
    with anthropic.Anthropic().messages.stream(model=MODEL, max_tokens=9, messages=MESSAGES) as stream:
        return stream.get_final_text()


def google(is_stream):
    with genai.Client() as client:
        call = (
            client.models.generate_content_stream if is_stream else lambda **kw: [client.models.generate_content(**kw)]
        )
        return "".join(r.text for r in call(model=MODEL, contents="Say hello."))


async def agents_sdk():
    result = Runner.run_streamed(Agent("a", model=MODEL), "Say hello.")
    async for _ in result.stream_events():
        pass
    return result.final_output


async def pydantic_ai():
    async with PydanticAgent(f"openai-chat:{MODEL}").run_stream("Say hello.") as result:
        return await result.get_output()


def codex():
    folder = counterparts.npm(CODEX)
    done = subprocess.run(
        [
            folder / "node_modules/.bin/codex",
            "exec",
            "--skip-git-repo-check",
            "-c",
            f"openai_base_url={json.dumps(os.environ['OPENAI_BASE_URL'])}",
            "Say hello.",
        ],
        cwd=folder,
        timeout=120,
        env={
            **os.environ,
            "CODEX_HOME": folder,
            "CODEX_API_KEY": "none",
            **dict.fromkeys(["https_proxy", "HTTPS_PROXY"], "http://127.0.0.1:9"),
        },  # no telemetry
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )
    if done.returncode != 0:
        raise RuntimeError(done.stderr[-500:])
    return done.stdout.strip()


def clients(run):
    return {
        "Codex": codex,
        "OpenAI": lambda: (
            openai.OpenAI().chat.completions.create(model=MODEL, messages=MESSAGES).choices[0].message.content
        ),
        # As in the SDK's README, which fails on an event without choices.
        "OpenAI, stream": lambda: "".join(
            c.choices[0].delta.content or ""
            for c in openai.OpenAI().chat.completions.create(model=MODEL, messages=MESSAGES, stream=True)
        ),
        "OpenAI, Responses": lambda: openai.OpenAI().responses.create(model=MODEL, input="Say hello.").output_text,
        "OpenAI, Responses on a socket": lambda: over_socket(
            openai.OpenAI().responses.connect(),
            lambda ws: ws.response.create(model=MODEL, input="Say hello."),
            "response.completed",
        ),
        "OpenAI, Realtime": lambda: over_socket(
            openai.OpenAI().realtime.connect(model=MODEL), lambda ws: ws.response.create(), "response.done"
        ),
        "LangChain, stream": lambda: "".join(c.text for c in ChatOpenAI(model=MODEL).stream("Say hello.")),
        "pydantic-ai, stream": lambda: run(pydantic_ai()),
        "Agents SDK, stream": lambda: run(agents_sdk()),
        "Anthropic": lambda: (
            anthropic.Anthropic().messages.create(model=MODEL, max_tokens=9, messages=MESSAGES).content[0].text
        ),
        "Anthropic, stream": anthropic_stream,
        "Google": lambda: google(False),
        "Google, stream": lambda: google(True),
    }


def outcome(call):
    try:
        return call()
    except counterparts.Missing:
        raise
    except Exception as e:  # each client has errors of its own
        return f"{type(e).__name__}: {e}"


def check_money(node, name):
    def amounts():
        (budget,) = (r["used"] for r in node.api("GET", "limits")["limits"] if r["limit"] == "money")
        return abs(budget - float(sum(money))) < 1e-6, node.json("cost", "--since", "2d")["total"]["cost"]

    expect(
        f"{name}: the budget of money and `cost` equal the {sum(money):f} of genai-prices",
        amounts,
        (True, float(sum(money))),
        5,
    )


def apply_budgets(mesh, node, limit):
    mesh.apply(
        node,
        gossamer.manifest(
            "RateLimit",
            "llm",
            {
                "host": "llm",
                "scope": "mesh",
                "limits": [{"reset": "monthly", **limit}, {"name": "money", "cost": 1000, "reset": "monthly"}],
            },
        ),
    )


def check_by_model(mesh, node):
    """A limit by model cannot read Codex's socket."""
    apply_budgets(mesh, node, {"name": "by-model", "cost": 2, "per": {"header": "x-gateway-model-name"}})
    report("Codex falls back to HTTP", (text := outcome(codex)) == "Hello", text)
    account.more_input = 300000
    report("a long context gets its answer", (text := outcome(anthropic_stream)) == "Hello", text)
    check_money(node, "a long context")
    error, account.more_input = [outcome(anthropic_stream) for _ in range(2)][-1], 0
    report("a budget of money stops it", "a cost of 2 a month, per x-gateway-model-name m" in error, error[-160:])


def check(mesh, node, name, call, limit):
    """The budget has room for two calls."""

    def used():
        return [(r["used"], r["estimated"]) for r in node.api("GET", "limits")["limits"] if r["limit"] == limit]

    apply_budgets(mesh, node, {"name": limit, "tokens": 16000})
    before, counted = len(bill), sum(node.counter("gossamer_llm_tokens_total", type=t) for t in ("input", "output"))
    texts = [outcome(call) for _ in range(2)]
    report(f"{name} gets its answers", texts == ["Hello"] * 2, "" if texts == ["Hello"] * 2 else texts)
    billed = sum(bill[before:])
    expect(
        f"{name}: the budget and the metrics equal the bill of {billed}",
        lambda: (used(), sum(node.counter("gossamer_llm_tokens_total", type=t) for t in ("input", "output")) - counted),
        ([(billed, 0)], billed),
        5,
    )
    check_money(node, name)
    error = outcome(call)
    report(
        f"{name} is stopped, and its error names the budget",
        len(bill) == before + 2 and f"default/llm {limit}:" in error,
        error[-160:],
    )


def check_tutorial(node):
    """The SDK settings of the manual work under `gossamer exec`, which sends each client through the proxy port."""
    table = (counterparts.HERE.parents[1] / "docs/reference/model-apis.md").read_text().split("## ")[1]
    settings = dict(reversed(re.findall(r"`([A-Z_]+)=(\S+)`", table)))  # the first rows are for these clients
    done = subprocess.run(
        [BIN, "exec", "--socket", node.socket, "--as", "agent", "--", sys.executable, "-B", __file__, "call-all"],
        env={**os.environ, **settings},
        stdout=subprocess.PIPE,
    )
    for name, text in json.loads(done.stdout.splitlines()[-1]).items():
        report(f"{name} works with the tutorial's settings", text == "Hello", "" if text == "Hello" else text)


def call_all():
    with asyncio.Runner() as runner:
        print(json.dumps({name: outcome(call) for name, call in clients(runner.run).items()}))


def check_litellm(mesh, node, provider):
    """As in the manual: LiteLLM translates OpenAI's API to Anthropic's."""
    host, model = new_address(), "claude-sonnet-4-5"
    program = pathlib.Path(counterparts.litellm_python()).with_name("litellm")
    key, headers = f"sk-{uuid.uuid4().hex}{uuid.uuid4().hex}", mesh.folder / "litellm.headers"
    headers.touch(0o600)
    headers.write_text(f"Authorization: Bearer {key}\n")
    node.config["external"][0]["targets"] = [
        {"url": f"http://{host}:4000", "serves": ["claude-*"], "headers_file": str(headers)}
    ]
    node.take_over()
    apply_budgets(mesh, node, {"name": "litellm", "tokens": 10**6})
    with subprocess.Popen(
        [program, "--model", f"anthropic/{model}", "--host", host, "--port", "4000"],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env={
            **os.environ,
            "ANTHROPIC_API_BASE": provider,
            "LITELLM_MASTER_KEY": key,
            "LITELLM_LOCAL_MODEL_COST_MAP": "True",
        },
    ) as p:
        try:
            expect("LiteLLM starts", lambda: node.ask("GET", "/health/liveliness", host="llm").status, 200, 180)
            create = openai.OpenAI().chat.completions.create
            texts = [
                outcome(lambda: create(model=model, messages=MESSAGES).choices[0].message.content),
                outcome(
                    lambda: "".join(
                        c.choices[0].delta.content or "" for c in create(model=model, messages=MESSAGES, stream=True)
                    )
                ),
            ]
            report("LiteLLM translates", texts == ["Hello"] * 2, texts)
            check_money(node, "LiteLLM")
        finally:
            p.terminate()


def start_nodes(mesh, llm, proxy, is_shared):
    """Returns the node that has the key, and the one that the clients call."""
    if not is_shared:
        return [mesh.node(external=[llm], proxy=proxy)] * 2
    nodes = mesh.node(external=[{**llm, "shared": True}]), mesh.node(proxy=proxy)
    lab.wait("the holder", lambda: "healthy" in nodes[1].states("llm").values())
    return nodes


def main(is_shared):
    with contextlib.closing(gossamer.Mesh()) as mesh, asyncio.Runner() as runner:
        provider, headers, url = start_provider(), mesh.folder / "headers", f"http://{new_address()}:5150"
        headers.touch(0o600)
        headers.write_text("Authorization: Bearer key\nX-Api-Key: key\nX-Goog-Api-Key: key\n")
        node, near = start_nodes(
            mesh,
            {"name": "llm", "targets": [{"url": provider, "headers_file": str(headers)}]},
            {"forward": [{"listen": url.removeprefix("http://"), "to": "llm:80"}]},
            is_shared,
        )
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]
        os.environ.update(
            OPENAI_BASE_URL=f"{url}/v1",
            ANTHROPIC_BASE_URL=url,
            GOOGLE_GEMINI_BASE_URL=url,
            OPENAI_API_KEY="none",
            ANTHROPIC_API_KEY="none",
            GEMINI_API_KEY="none",
            OPENAI_AGENTS_DISABLE_TRACING="1",
        )
        script = counterparts.HERE.parents[1] / "examples" / "cost" / "prices.py"
        prices = json.loads(subprocess.check_output([sys.executable, script, *MODELS]))
        mesh.apply(node, prices)
        of_audio = [item for item in prices["spec"]["models"] if re.match("gpt-.*audio", item["names"][0])]
        report("each of OpenAI's models for audio has its rates", of_audio and all("audio" in m for m in of_audio))
        is_skipped = False
        for i, (name, call) in enumerate(clients(runner.run).items()):
            try:
                check(mesh, node, name, call, f"client-{i}")
            except counterparts.Missing as e:
                print(f"SKIPPED {name}: {e}")
                is_skipped = True
        if not is_skipped:
            apply_budgets(mesh, node, {"name": "tutorial", "tokens": 10**6})
            check_tutorial(near)
            check_by_model(mesh, node)
            check_litellm(mesh, node, provider)
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return 1 if False in lab.results else 77 if is_skipped else 0


if __name__ == "__main__":
    sys.exit(call_all() if sys.argv[1:] == ["call-all"] else main(sys.argv[1:] == ["holder"]))
