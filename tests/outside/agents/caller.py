"""Runs a client under `gossamer exec`, with an empty environment and a budget of its own at the service `llm`."""

import contextlib
import os
import signal
import subprocess

from kube.lab import expect, report
from lib import gossamer
from lib.wait import BIN

TIMEOUT_S = 400


@contextlib.contextmanager
def started(command, home, settings, **popen):
    """A process that inherits only PATH, and finds no settings in its home. Its children end with it."""
    home.mkdir(exist_ok=True)
    with subprocess.Popen(
        command,
        cwd=home,
        env={"PATH": os.environ["PATH"], "HOME": home, **settings},
        stdin=subprocess.DEVNULL,
        stderr=subprocess.STDOUT,
        start_new_session=True,
        **popen,
    ) as process:
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


class Caller:
    def __init__(self, mesh, name, settings, payer=None):
        """`payer` is the service that calls the model, if the client does not do so itself."""
        self.mesh, self.node, self.name, self.settings, self.payer = mesh, mesh.nodes[0], name, settings, payer or name
        self.tokens_before = self.tokens_in_cost()

    def start(self, command, *options, **popen):
        return started(
            [BIN, "exec", "--socket", self.node.socket, "--as", self.name, *options, "--", *command],
            self.mesh.folder / self.name,
            self.settings,
            **popen,
        )

    def run(self, command):
        """The exit status and the output. The status is None if the command did not end."""
        with self.start(command, stdout=subprocess.PIPE) as process:
            try:
                output = process.communicate(timeout=TIMEOUT_S)[0]
            except subprocess.TimeoutExpired as e:
                output = (e.output or b"") + b"\n(timed out)"
            return process.returncode, output.decode(errors="replace")

    def set_budget(self, tokens):
        """The budget names its caller, so it counts nothing for a program that has lost its name."""
        limit = {"name": self.name, "caller": self.payer, "tokens": tokens, "reset": "monthly"}
        self.mesh.apply(
            self.node, gossamer.manifest("RateLimit", "llm", {"host": "llm", "scope": "mesh", "limits": [limit]})
        )

    def tokens_in_cost(self):
        total = self.node.json("cost", "--since", "2d")["total"]
        return total["input_tokens"] + total["output_tokens"]

    def check_bill(self, tokens):
        def counted():
            budgets = [
                (r["used"], r["estimated"]) for r in self.node.api("GET", "limits")["limits"] if r["limit"] == self.name
            ]
            return budgets, self.tokens_in_cost() - self.tokens_before

        expect(
            f"{self.name}: its budget and `cost` equal the bill of {tokens} tokens", counted, ([(tokens, 0)], tokens)
        )

    def check_stopped(self, command, calls):
        status, output = self.run(command)
        is_good = status is not None and output.count(f"default/llm {self.name}:") >= calls
        report(f"{self.name} is stopped, and shows the name of the budget", is_good, "" if is_good else output[-1400:])
