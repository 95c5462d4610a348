"""Two real Ollamas with their default settings, each at its own node, and Ollama's command and Python client.
An Ollama keeps no account, so the bill is the sum of the counts that its clients print."""

import contextlib
import http.server
import json
import pathlib
import re
import subprocess
import threading

import counterparts
from caller import Caller, started
from kube import lab
from kube.lab import expect, report
from lib import gossamer

OLLAMA, LAYERS = "ollama=0.24.0=cpu*", 1
SETTINGS = {"OLLAMA_HOST": "http://llm"}


class Ollama:
    def __init__(self, program, folder, port):
        self.program, self.home, self.address = program, folder / f"ollama-{port}", f"127.0.0.1:{port}"

    def start(self):
        return started([*self.program, "serve"], self.home, {"OLLAMA_HOST": self.address}, stdout=subprocess.DEVNULL)

    def ask(self, *args):
        """Runs the command directly against this server."""
        return lab.attempt(*self.program, *args, cwd=self.home, env={"HOME": self.home, "OLLAMA_HOST": self.address})

    def create(self, *models):
        """The small model writes nonsense without end, so each answer is cut short."""
        lab.wait("Ollama to start", lambda: self.ask("list")[0] == 0)
        (self.home / "Modelfile").write_text(
            f"FROM {counterparts.small_model(LAYERS)}\nPARAMETER num_predict 4\nPARAMETER num_thread 1\n"
        )
        for args in ("create", models[0]), *(("cp", models[0], model) for model in models[1:]):
            status, output = self.ask(*args)
            assert status == 0, output


class Registry(http.server.SimpleHTTPRequestHandler):
    """Offers the model `both` of the folder `server.models` for a pull, under any name."""

    def translate_path(self, path):
        *_, kind, name = path.split("/")
        return str(
            next(
                self.server.models.glob(
                    f"blobs/{name.replace(':', '-')}" if kind == "blobs" else "manifests/*/library/both/latest"
                )
            )
        )

    def log_message(self, *_):
        pass


def outputs(caller, command, pattern, status=0):
    got, output = caller.run(command)
    is_good = got == status and re.search(pattern, output, re.S)
    report(
        f"{caller.name}: {' '.join(pathlib.Path(word).name for word in command[1:])}",
        is_good,
        "" if is_good else output[-700:],
    )


def check_budget(caller, command, calls):
    caller.set_budget(10**6)
    status, output = caller.run(command)
    counts = [int(n) for n in re.findall(r"eval count: +(\d+)", output)]
    is_good = status == 0 and len(counts) == 2 * calls
    report(f"{caller.name} gets its answers", is_good, "" if is_good else output[-1400:])
    if is_good:
        caller.check_bill(sum(counts))
        caller.set_budget(sum(counts))
        caller.check_stopped(command, calls)


def check_commands(caller, ollama, servers):
    outputs(caller, [*ollama, "list"], "(?=.*first)(?=.*second)(?=.*both)")
    for model in "first", "second":  # only one server has each
        outputs(caller, [*ollama, "show", model], "architecture +llama")
        outputs(caller, [*ollama, "run", "--verbose", model, "Hi"], "eval count")
    outputs(caller, [*ollama, "ps"], "first|second")  # it shows only one server
    outputs(caller, [*ollama, "stop", "second"], "")
    expect("the model is unloaded", lambda: "second" in servers[1].ask("ps")[1], False)
    outputs(caller, [*ollama, "create", "new", "-f", servers[0].home / "Modelfile"], "gossamer: .*instance", 1)
    outputs(caller, [*ollama, "cp", "both", "new"], "gossamer: .*instance", 1)


def check_pull(caller, ollama, servers):
    """Each command follows the last one at once, long before the nodes would read the lists of models again."""
    registry = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Registry)
    registry.models = servers[0].home / ".ollama" / "models"
    threading.Thread(target=registry.serve_forever, daemon=True).start()
    model = "%s:%d/library/pulled" % registry.server_address
    outputs(caller, [*ollama, "pull", "--insecure", model], "success")
    outputs(caller, [*ollama, "run", "--verbose", model, "Hi"], "eval count")
    outputs(caller, [*ollama, "rm", model], "deleted")
    report("no server has the model now", not any("pulled" in server.ask("list")[1] for server in servers))
    outputs(caller, [*ollama, "show", model], "not found|unknown model", 1)


def check_bad_schemas(node):
    body = json.dumps({"model": "both", "prompt": "Hi", "format": {"type": "bogus"}}).encode()
    errors = {
        bytes(
            node.ask("POST", "/api/generate", host="llm", fields=[("Content-Type", "application/json")], body=body).body
        )
        for _ in range(14)
    }
    report(
        "bad schemas get Ollama's error, and eject no instance",
        all(b"schema" in e for e in errors) and not node.logged("endpoint.ejected"),
        errors,
    )


def check(commands):
    ollama, example = commands["server"], commands.get("example")
    example_models = re.findall(r"model=['\"](.+?)['\"]", pathlib.Path(example[-1]).read_text()) if example else []
    with contextlib.closing(gossamer.Mesh()) as mesh, contextlib.ExitStack() as stack:
        servers = [Ollama(ollama, mesh.folder, port) for port in (11434, 11435)]
        for server, model in zip(servers, ["first", "second"]):
            stack.enter_context(server.start())
            server.create("both", model, *example_models)
            mesh.node(
                [
                    {
                        "name": "llm",
                        "instances": [
                            {"address": server.address, "models": "auto", "slots": 1, "health": {"http": "/"}}
                        ],
                    }
                ]
            )
        expect(
            "the nodes read both lists of models",
            lambda: mesh.nodes[0].cli("endpoints", "llm")[0],
            "(?s)(?=.*first)(?=.*second)",
        )
        check_budget(Caller(mesh, "ollama-python", SETTINGS), commands["program"], 4)
        check_budget(Caller(mesh, "ollama-run", SETTINGS), [*ollama, "run", "--verbose", "both", "Hi"], 1)
        caller = Caller(mesh, "ollama", SETTINGS)
        caller.set_budget(10**6)  # a budget refuses what it cannot count, but it must admit these commands
        check_commands(caller, ollama, servers)
        check_pull(caller, ollama, servers)
        check_bad_schemas(mesh.nodes[0])
        if example:
            caller = Caller(mesh, "ollama-readme", SETTINGS)
            caller.set_budget(10**6)
            outputs(caller, example, ".")
