#!/usr/bin/python3
"""Installs the SDKs, and runs the other scripts of this folder with them. All parts together take about 25 minutes.

    tutorial          the commands of docs/quickstart.md print what that page shows
    how-tos           the same for the how-tos about providers, budgets, cost, runs, MCP, A2A, limits, authorization and least privilege
    system            the agents of examples/agents on three nodes: `stat` shows what their callers saw
    system:SCENARIO   one scenario of that part; `system:help` lists them
    runs              the same agents with OpenTelemetry's instrumentation, also through a holder: each run costs what the provider bills
    bill              Codex, three frameworks and three SDKs: a budget equals the provider's account, and stops each; LiteLLM as a target; needs npm
    bill:holder       the same through a holder
    clients           the same for frameworks in four languages under `gossamer exec`, and for two Ollamas; see ../clients/README.md
    clients:NAME      one client of that part; `clients:help` lists them
    --newest          runs `clients`, or those that you name, in their newest versions, and also the first example of each README
    errors, silence   the first target fails, hangs or stalls; after 20 calls, 95 of 100 must succeed
    tokens            the node's counts equal those of llama.cpp
    conversations     follow-ups with previous_response_id
    replies           the node's own errors, and a long Retry-After
    budget            an agent loops on five nodes, and its budget stops it
    mcp               a canary whose tool crashes, bad arguments, and `stat --by tool`
    tool-rules        policies and limits by tool in each version of MCP, and requests that are unreadable.
    mcp-sdks          the manual's rules by tool, at servers in Python, TypeScript and Go; needs npm and Go
    mcp-login         the SDKs for Python and TypeScript log in by the manual's recipe; needs the same

The parts errors, silence, tokens and conversations need micromamba for llama.cpp. Their first run downloads SmolLM2-135M from huggingface.co.
"""

import contextlib
import pathlib
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import counterparts

PAGES = {
    "tutorial": ["quickstart"],
    "how-tos": [
        "agents/providers",
        "agents/budgets",
        "agents/cost",
        "agents/runs",
        "agents/mcp",
        "traffic/experiment",
        "agents/a2a",
        "traffic/rate-limits",
        "traffic/routing",
        "security/authorization",
    ],
}


def run(packages, script, args, wrapper=()):
    try:
        return subprocess.call(
            [*wrapper, counterparts.python(packages), "-B", counterparts.HERE / "agents" / script, *args]
        )
    except counterparts.Missing as e:
        print(f"SKIPPED {e}")
        return 77


parts, statuses = sys.argv[1:], []
system = [part for part in parts if part.partition(":")[0] == "system"]
clients = [part for part in parts if part.partition(":")[0] in ("clients", "--newest")]
others = [part for part in parts if part not in (*system, *clients, *PAGES, "bill", "bill:holder", "runs")]
if others or not parts:
    statuses.append(run(counterparts.AGENT_PACKAGES, "scenarios.py", others))
for part in "bill", "bill:holder":
    if part in parts or not parts:
        statuses.append(run(counterparts.BILL_PACKAGES, "bill.py", part.split(":")[1:]))
if clients or not parts:
    statuses.append(
        run(
            counterparts.BILL_PACKAGES,
            "clients.py",
            [part.removeprefix("clients:") for part in clients if part != "clients"],
        )
    )
for part, packages in ("tutorial", counterparts.SYSTEM_PACKAGES), ("how-tos", counterparts.BILL_PACKAGES):
    if part in parts or not parts:
        statuses.append(run(packages, "pages.py", PAGES[part], counterparts.PRIVATE))
if system or not parts:
    scenarios = [] if "system" in system else [part.partition(":")[2] for part in system]
    statuses.append(run(counterparts.SYSTEM_PACKAGES, "system.py", scenarios))
if "runs" in parts or not parts:
    with contextlib.suppress(counterparts.Missing):  # runs.py reports that, but cannot download anything
        counterparts.npm(*counterparts.OTEL_NPM_PACKAGES)
    statuses.append(run(counterparts.OTEL_PACKAGES, "runs.py", [], counterparts.PRIVATE))
sys.exit(min(filter(None, statuses), default=0))  # a failure wins over a skipped part
