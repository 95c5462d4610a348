"""clients.py [--newest] [NAME...]: real clients with their defaults, under `gossamer exec`. ../clients/README.md explains the checks.

Installing needs the registries, but several clients upload telemetry by default. So this script first installs them,
and then starts itself again in a network without a route out, with their commands as its argument."""

import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import re
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import counterparts
import ollama_checks
from account import MODELS, bill, money, start_provider
from caller import Caller
from languages import Go, Java, Python, Shell, SystemPython, TypeScript, first_example
from kube import lab
from kube.lab import expect, report
from lib import gossamer
from lib.wait import ROOT

PROGRAMS = counterparts.HERE / "clients"
OPENAI = {"OPENAI_BASE_URL": "http://llm/v1", "OPENAI_API_KEY": "none"}
ANTHROPIC = {"ANTHROPIC_BASE_URL": "http://llm", "ANTHROPIC_API_KEY": "none"}
GEMINI = {"GOOGLE_GEMINI_BASE_URL": "http://llm", "GEMINI_API_KEY": "none"}
VERCEL = {**OPENAI, **ANTHROPIC, "ANTHROPIC_BASE_URL": "http://llm/v1", "GOOGLE_GENERATIVE_AI_API_KEY": "none"}
A2A, ADK = "@a2a-js/sdk@1.3.0 express@5.3.0", "google-adk[a2a]==2.17.1"

# Gemini CLI asks for these two choices at its first interactive start. With a base URL, it does not run without them.
GEMINI_SETUP = """mkdir -p ~/.gemini
echo '{"security": {"auth": {"selectedType": "gemini-api-key"}}}' >~/.gemini/settings.json
export GEMINI_CLI_TRUST_WORKSPACE=true
"""


@dataclasses.dataclass
class Example:
    """How to find the first example of a README, and what it lacks to call a model and print the answer."""

    call: str  # a pattern
    before: str = ""
    after: str = ""


@dataclasses.dataclass
class Client:
    language: type
    pins: str
    settings: dict
    program: str = None  # in clients/
    answers: int = 1  # how many the program prints
    example: Example = None
    setup: str = ""  # code that runs before the program, and before the example
    calls_agent: bool = False  # it calls the A2A agent `greeter`, which calls the model


CLIENTS = {
    # The README names its model by a string, which means Vercel's own gateway unless a default provider is set.
    "vercel": Client(
        TypeScript,
        "ai@7.1.27 @ai-sdk/openai@4.0.145 @ai-sdk/anthropic@4.0.129 @ai-sdk/google@4.0.150",
        VERCEL,
        "vercel.mts",
        8,
        Example(
            "await ",
            before="globalThis.AI_SDK_DEFAULT_PROVIDER = (await import('@ai-sdk/openai')).openai;",
            after="console.log(text);",
        ),
    ),
    "agents-ts": Client(TypeScript, "@openai/agents@0.20.0", OPENAI, "agents.mts", 2, Example("await ")),
    "a2a-ts": Client(TypeScript, A2A, {}, "a2a.mts", 2, calls_agent=True),
    "google-genai": Client(Python, "google-genai==3.12.0", GEMINI, "genai.py", 4, Example("model=")),
    "adk": Client(
        Python,
        ADK,
        GEMINI,
        "adk.py",
        1,
        Example(
            "root_agent",
            before="import asyncio, google.adk.runners",
            after="asyncio.run(google.adk.runners.InMemoryRunner(root_agent).run_debug('Hi'))",
        ),
    ),
    "adk-a2a": Client(Python, ADK, {}, "adk_a2a.py", calls_agent=True),
    "gemini-cli": Client(
        Shell, "@google/gemini-cli@0.72.0", GEMINI, "gemini.sh", 1, Example("gemini -p"), setup=GEMINI_SETUP
    ),
    "crewai": Client(
        SystemPython,
        "crewai==1.15.44",
        OPENAI,
        "crew.py",
        1,
        Example("kickoff", after="AdvancedAnalysisFlow().kickoff()"),
    ),
    "openai-go": Client(Go, "github.com/openai/openai-go/v3@v3.111.0", OPENAI, "openai.go", 2, Example("func main")),
    "openai-java": Client(Java, "com.openai:openai-java:4.111.0", OPENAI, "OpenAI.java", 2),
    "ollama": Client(Python, "ollama==0.6.5", {}, "ollama_calls.py", example=Example("model=")),
    # The part `bill` tests the pinned versions of these two, so they run only with --newest.
    "openai": Client(Python, "openai", OPENAI, example=Example("model=")),
    "anthropic": Client(Python, "anthropic", ANTHROPIC, example=Example("model=")),
}


@functools.cache
def updated(pin, newest):
    found = newest(pin)
    print(f"the newest version is {found}" + ("" if found == pin else f", for {pin}"), flush=True)
    return found


def install(name, is_newest):
    """The client's commands: for its `program`, its README's `example`, and the `server` that it calls."""

    def versions(pins, newest):
        return [updated(pin, newest) if is_newest else pin for pin in pins.split()]

    client, commands = CLIENTS[name], {}
    language = client.language(versions(client.pins, client.language.newest))
    if client.program:
        commands["program"] = language.command(client.setup + (PROGRAMS / client.program).read_text())
    if is_newest and (example := client.example):
        commands["example"] = language.command(
            "\n".join([client.setup, example.before, first_example(language, example.call), example.after])
        )
    if client.calls_agent:
        commands["server"] = TypeScript(versions(A2A, TypeScript.newest)).command(
            (PROGRAMS / "greeter.mts").read_text()
        )
    if name == "ollama":
        commands["server"] = [
            counterparts.conda(*versions(ollama_checks.OLLAMA, counterparts.newest_conda)) / "bin" / "ollama"
        ]
        counterparts.small_model(ollama_checks.LAYERS)
    return commands


def check(caller, command, answers=None):
    """`answers` is None for the example of a README, which may print its answer in any way."""

    def total():
        return caller.node.json("cost", "--since", "2d")["total"]["cost"] or 0

    calls, spent = len(bill), total()
    caller.set_budget(10**6)
    status, output = caller.run(command)
    is_good = (
        status == 0
        and len(bill) > calls
        and (len(re.findall(r"\bHello$", output, re.M)) == answers if answers else "Hello" in output)
    )
    report(f"{caller.name} gets its answers", is_good, "" if is_good else output[-1400:])
    if not is_good:
        return
    caller.check_bill(sum(bill[calls:]))
    amount = float(sum(money[calls:]))
    expect(
        f"{caller.name}: `cost` grows by the {amount:f} of genai-prices",
        lambda: round(total() - spent - amount, 6),
        0,
        5,
    )
    if answers:
        caller.set_budget(sum(bill[calls:]))
        calls = len(bill)
        caller.check_stopped(command, answers)
        report(f"{caller.name} has cost nothing more", len(bill) == calls)


def check_with_provider(installed):
    with contextlib.closing(gossamer.Mesh()) as mesh, contextlib.ExitStack() as servers:
        headers = mesh.folder / "headers"
        headers.touch(0o600)
        headers.write_text("Authorization: Bearer key\nX-Api-Key: key\nX-Goog-Api-Key: key\n")
        node = mesh.node(
            external=[{"name": "llm", "targets": [{"url": start_provider(), "headers_file": str(headers)}]}]
        )
        mesh.apply(
            node,
            json.loads(subprocess.check_output([sys.executable, ROOT / "examples" / "cost" / "prices.py", *MODELS])),
        )
        for name, commands in installed.items():
            client = CLIENTS[name]
            if client.calls_agent and not node.states("greeter"):  # one agent must serve all clients
                servers.enter_context(Caller(mesh, "greeter", {}).start(commands["server"], "--port", "9000"))
                mesh.wait_endpoints("greeter", {"127.0.0.1:9000": "healthy"})
            if "program" in commands:
                check(
                    Caller(mesh, name, client.settings, "greeter" if client.calls_agent else name),
                    commands["program"],
                    client.answers,
                )
            if "example" in commands:
                check(Caller(mesh, f"{name}-readme", client.settings), commands["example"])


def check_all(installed):
    if reason := os.environ.get("GOSSAMER_NOT_PRIVATE"):
        print(f"SKIPPED the clients need a network of their own: {reason}")
        return 77
    ollama = installed.pop("ollama", None)
    if installed:
        check_with_provider(installed)
    if ollama:
        ollama_checks.check(ollama)
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return int(False in lab.results)


def main(args):
    is_newest, names, installed = "--newest" in args, [arg for arg in args if arg != "--newest"], {}
    known = [name for name, client in CLIENTS.items() if client.program or is_newest]
    if set(names) - set(known):
        return f"The clients are: {', '.join(known)}"
    status = 0
    for name in names or known:
        try:
            installed[name] = install(name, is_newest)
        except counterparts.Missing as e:
            print(f"SKIPPED {name}: {e}", flush=True)
            status = 77
    return (
        subprocess.call(
            [*counterparts.PRIVATE, sys.executable, "-B", __file__, "check-all", json.dumps(installed, default=str)]
        )
        or status
    )


if __name__ == "__main__":
    sys.exit(check_all(json.loads(sys.argv[2])) if sys.argv[1:2] == ["check-all"] else main(sys.argv[1:]))
