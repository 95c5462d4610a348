"""Runs examples/agents on three nodes with OpenTelemetry's automatic instrumentation, as docs/agents/runs.md says.

Each run's cost must equal the provider's own account, and `why RUN` must show each agent's calls below the call to it.
The provider ignores all headers: it tells the runs apart by the number of the order in the prompt.

The example copies `traceparent` by itself. So only one instance of each agent is unchanged. The other one
copies nothing, like most agents, and its runs stay together only through the instrumentation.
"""

import asyncio
import collections
import contextlib
import http.client
import http.server
import itertools
import json
import pathlib
import re
import secrets
import shlex
import sys
import threading

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import counterparts
from kube import lab
from kube.lab import expect, report
from system import CUSTOMERS, Customer, System, outcomes
from witness import EXAMPLE

from lib import gossamer

PAGE = (counterparts.HERE.parents[1] / "docs/agents/runs.md").read_text()
INPUT_PRICE, OUTPUT_PRICE = 1000, 4000  # for a million tokens
COPIES_NOTHING = """import common, runpy, sys
common.PASSED_ON = ()
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""
NODE_AGENT = """import http from "node:http";
import OpenAI from "openai";

const client = new OpenAI({ baseURL: "http://llm/v1", apiKey: "none" });
http.createServer(async (request, response) => {
  const messages = [{ role: "user", content: request.url }];
  if (request.method === "POST")
    for (let i = 0; i < 2; i++) await client.chat.completions.create({ model: "gpt-4o-mini", messages });
  response.end();
}).listen(Number(process.argv[2]), "127.0.0.1");
process.on("SIGTERM", () => process.exit());
"""
# The paths from the first call to each other one, with the number of calls. LangChain calls `refund` once until it
# asks for a confirmation, and repeats that call in the second turn, before it confirms.
TREES = {
    "invoice": {"triage": 1, "triage llm": 1, "triage billing": 1, "triage billing llm": 2, "triage billing tools": 1},
    "refund": {"triage": 2, "triage llm": 1, "triage billing": 2, "triage billing llm": 2, "triage billing tools": 3},
    "parcel": {
        "triage": 1,
        "triage llm": 1,
        "triage shipping": 1,
        "triage shipping llm": 2,
        "triage shipping tools": 1,
    },
}
orders = itertools.count(1)
accounts = collections.defaultdict(list)  # the usage of each call, by order


def from_page(word):
    """The variables of the page's commands that have this word."""
    (block,) = (b for b in re.findall(r"^```sh\n(.*?)^```", PAGE, re.M | re.S) if word in b)
    return dict(w.split("=", 1) for w in shlex.split(block, comments=True) if re.match(r"[A-Z_]+=", w))


class Provider(http.server.BaseHTTPRequestHandler):
    model = None

    def do_POST(self):
        request = self.rfile.read(int(self.headers["content-length"]))
        with contextlib.closing(http.client.HTTPConnection(self.model)) as model:
            model.request("POST", self.path, request)
            body = model.getresponse().read()
        question = next(m["content"] for m in json.loads(request)["messages"] if m["role"] == "user")
        accounts[int(re.search(r"\d+", str(question))[0])].append(json.loads(body)["usage"])
        self.wfile.write(
            b"HTTP/1.0 200 OK\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%s" % (len(body), body)
        )

    def log_message(self, *_):
        pass


class Instrumented(System):
    def __init__(self, stack):
        self.started = set()
        super().__init__(stack)

    def start(self, name, node):
        is_second = name in self.started and name != "tools"
        self.started.add(name)
        command = [
            pathlib.Path(sys.executable).with_name("opentelemetry-instrument"),
            sys.executable,
            *(["-c", COPIES_NOTHING] if is_second else []),
            EXAMPLE / f"{name}.py",
        ]
        variables = {
            "PYTHONPATH": str(EXAMPLE),
            "PYTHONDONTWRITEBYTECODE": "1",
            **from_page("opentelemetry-instrument"),
        }
        return super().start(name, node, "copies-nothing" if is_second else "unchanged", command, **variables)


def new_run(order):
    run = secrets.token_hex(16)
    return run, {"traceparent": f"00-{run}-{secrets.token_hex(8)}-01", "baggage": f"user.id=user-{order}"}


def billed(order):
    read, written = (sum(usage[key] for usage in accounts[order]) for key in ("prompt_tokens", "completion_tokens"))
    return len(accounts[order]), read, written, round((read * INPUT_PRICE + written * OUTPUT_PRICE) / 1e6, 6)


def figures(row):
    return row["calls"], row["input_tokens"], row["output_tokens"], round(row["cost"] or 0, 6)


def check_costs(system, runs):
    """`runs` has the order of each run."""

    def wrong(node):
        def listed(by):
            return {row[by]: figures(row) for row in node.json("cost", "--by", by, "--since", "yesterday")["cost"]}

        by_run, by_user = listed("run"), listed("user")
        views = {
            order: {
                by_run.get(run),
                by_user.get(f"user-{order}"),
                figures(node.api("GET", f"run?id={run}")["total"]),
            }
            for run, order in runs.items()
        }
        return [(order, billed(order), seen) for order, seen in views.items() if seen != {billed(order)}]

    for node in system.nodes:
        expect(
            f"on {node.name}, {len(runs)} runs, their trees and their users cost what the provider bills: "
            f"{sum(billed(order)[3] for order in runs.values()):.3f}",
            lambda: wrong(node),
            [],
        )


def paths(calls):
    """How many calls each path has. A call whose caller is not the service above it gets a path of its own."""
    counts, path = collections.Counter(), []
    for call in calls:
        caller, service = (call[key].removeprefix("default/") for key in ("caller", "service"))
        del path[call["depth"] :]
        path.append(service if not path or path[-1] == caller else f"{service} (from {caller})")
        counts[" ".join(path)] += call["count"]
    return dict(counts)


async def agents(system):
    """Four customers at once ask each kind of question on each node."""
    runs, kinds = {}, {}

    async def converse(customer, node, kind):
        order = next(orders)
        run, headers = new_run(order)
        runs[run], kinds[run] = order, kind
        result = await customer.send(node, "triage", f"{kind} {order}", headers=headers)
        if kind == "refund":
            result = await customer.send(node + 1, "triage", "yes", task=result.task, headers=headers)
        return result, "completed"

    async with contextlib.AsyncExitStack() as stack:
        customers = [Customer(system, name, stack) for name in CUSTOMERS]
        results = await asyncio.gather(
            *(converse(c, i + j, kind) for i, c in enumerate(customers) for j, kind in enumerate(TREES))
        )
    outcomes("each task is completed", results)
    check_costs(system, runs)

    def trees():
        return {run: system.nodes[1].json("why", run)["run"]["calls"] for run in runs}

    expect(
        "`why` shows each agent's calls below the call to it",
        lambda: [(kinds[run], paths(calls)) for run, calls in trees().items() if paths(calls) != TREES[kinds[run]]],
        [],
    )
    calls = [call for tree in trees().values() for call in tree]
    callers = {(c["caller"], c["caller_version"]) for c in calls if c["kind"] == "model"}
    report("all six instances have called the model", len(callers) == 6, sorted(callers))
    return {c["node"] for c in calls if c["kind"] == "model"}


def script(system):
    order, node = next(orders), system.nodes[2]
    message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"text": f"parcel {order}"}]}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "SendMessage", "params": {"message": message}})
    curl = "curl", "-fsS", "-H", "A2A-Version: 1.0", "-H", f"baggage: user.id=user-{order}", "--json", body
    gossamer.cli("exec", "--socket", node.socket, "--as", "script", "--", *curl, *["http://triage/"] * 2)
    rows = node.json("cost", "--by", "run", "--since", "yesterday")["cost"]
    runs = {row["run"]: order for row in rows if row["caller"] == "default/script"}
    report("its two questions are one run", len(runs) == 1 and len(accounts[order]) == 6)
    check_costs(system, runs)


def node_js(system):
    folder, node = counterparts.npm(*counterparts.OTEL_NPM_PACKAGES), system.nodes[1]
    (folder / "agent.mjs").write_text(NODE_AGENT)
    command = ["env", "-C", folder, counterparts.node(), "agent.mjs"]
    variables = from_page("NODE_OPTIONS")
    assert variables["OTEL_NODE_RESOURCE_DETECTORS"] == "none", "the detectors would call clouds' metadata servers"
    system.wait(System.start(system, "helper", node, command=command, **variables))
    runs = {}
    for order in itertools.islice(orders, 3):
        run, headers = new_run(order)
        runs[run] = order
        assert node.ask("POST", f"/{order}", host="helper", fields=list(headers.items()), body=b"{}").status == 200
    report("each request causes two calls", all(len(accounts[order]) == 2 for order in runs.values()))
    check_costs(system, runs)


def main():
    with contextlib.ExitStack() as stack:
        system = Instrumented(stack)
        holder, *others = system.nodes
        Provider.model = holder.config["external"][0]["targets"][0].removeprefix("http://")
        server = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Provider))
        server.socket.listen(128)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        llm = {"name": "llm", "targets": [f"http://127.0.0.1:{server.server_port}"]}
        prices = {"models": [{"names": ["gpt-*"], "input": INPUT_PRICE, "output": OUTPUT_PRICE}]}
        system.mesh.apply(holder, gossamer.manifest("Pricing", "prices", prices))

        print("# each node has the provider", flush=True)
        for node in system.nodes:
            node.config["external"] = [llm]
            node.take_over()
        nodes = asyncio.run(agents(system))
        report("all nodes have recorded calls to the model", len(nodes) == 3, sorted(nodes))

        print("# only a holder has it", flush=True)
        for node in system.nodes:
            node.config["external"] = [{**llm, "shared": True}] if node is holder else []
            node.take_over()
        for node in others:
            lab.wait("the holder", lambda: "(holder)" in node.cli("endpoints", "llm")[0])
        nodes = asyncio.run(agents(system))
        report("only the holder has recorded them", nodes == {holder.name}, sorted(nodes))

        print("# a command that sends no traceparent", flush=True)
        script(system)

        print("# an agent with OpenAI's SDK for Node.js", flush=True)
        is_skipped = False
        try:
            node_js(system)
        except counterparts.Missing as e:
            print(f"SKIPPED Node.js: {e}")
            is_skipped = True
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return 1 if False in lab.results else 77 if is_skipped else 0


if __name__ == "__main__":
    sys.exit(main())
