"""pages.py PAGE...: types the commands of pages of the manual into a shell, and compares the output with the page.

A command is a line that begins with "$ " in a fenced block, and the lines below it are its output. Each of those lines must
appear in the real output, although with other numbers and ids. A lone 0 must stay 0, because it often means "nothing has failed".
A command must exit with 0, unless its comment is "# exits with 1".

The pages use the default ports on 127.0.0.1, so main.py runs this script under tests/net/private.py. The shell's user is not root.
"""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))

import counterparts  # noqa: F401 (it adds tests/net to the path)
from kube import lab
from kube.lab import report
from lib.wait import BIN, ROOT

COMMAND_S = 600
# The copy of the repository gets the program under test and this Python instead.
INSTALLS = r"\./run build|python3 -m venv|\S*pip install"
OCCUPIES_TERMINAL = "./run.sh"  # the reader goes on in a second terminal
BEGINS_WITH = {
    "agents/a2a": ("quickstart", "## 3."),
    "agents/runs": ("quickstart", "## 3."),
    "traffic/experiment": ("quickstart", "## 3."),  # another page, up to this heading
    "agents/budgets": ("agents/providers", "Call the model,"),
    "agents/cost": ("agents/providers", "Call the model,"),
}
# Other pages run in the example of their name.
FOLDERS = {"quickstart": ".", "traffic/rate-limits": "examples/limits", "traffic/routing": "examples/canary"}


def steps(page, until=None):
    """The page's commands, each with the lines of output that it shows."""
    text = (ROOT / "docs" / f"{page}.md").read_text()
    blocks = re.findall(r"^```\w*\n(.*?)^```", text[: text.index(until)] if until else text, re.M | re.S)
    assert any(re.search(r"^\$ ", block, re.M) for block in blocks), f"{page} has no commands"
    for block in blocks:
        for step in re.split(r"^\$ ", block, flags=re.M)[1:]:
            command, *shown = step.splitlines()
            yield command, [line for line in shown if line.strip() not in ("", "...")]


def shape(line):
    # The unit of a time or of a rate depends on its size.
    line = re.sub(r"(?<=\d)[ /](ms|s|min)\b", "", " ".join(line.split()))
    return re.sub(r"\b[0-9a-f]{8,}\b|(?<![\w.])(?!0(?!\S))\d[\w.:%-]*", "#", line)


def missing(shown, output):
    shapes = set(map(shape, output.splitlines()))
    return [line for line in shown if shape(line) not in shapes]


class Terminal:
    def __init__(self, stack, clone, folder):
        self.clone, self.screen = clone, stack.enter_context(tempfile.NamedTemporaryFile("a"))
        path = f"{clone}/build:{os.path.dirname(sys.executable)}:" * (folder != ".") + "/usr/bin:/bin"
        self.shell = subprocess.Popen(
            ["unshare", "--map-user=1000", "--map-group=1000", "bash"],
            cwd=clone / folder,
            text=True,
            stdin=subprocess.PIPE,
            stdout=self.screen,
            stderr=self.screen,
            start_new_session=True,
            env={"PATH": path, "HOME": clone, "LANG": "C.UTF-8", "GOSSAMER_ABORT": "1"},
        )
        stack.callback(self.close)

    def close(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()

    def type(self, command, shown):
        """Returns the exit status and the output. The status is None if the command still runs."""
        start = os.path.getsize(self.screen.name)

        def read():
            text = pathlib.Path(self.screen.name).read_bytes()[start:].decode().replace(f"{self.clone}/tmp/", "/tmp/")
            end = re.search(r"\0(\d+)\0", text)
            return end and int(end[1]), re.sub(r"\0\d+\0", "", text)

        line = command.replace("/tmp/", f"{self.clone}/tmp/")
        print(f"{{ {line}\n}} </dev/null; printf '\\0%s\\0' $?", file=self.shell.stdin, flush=True)
        if command != OCCUPIES_TERMINAL:
            lab.poll(read, lambda result: result[0] is not None, COMMAND_S)
        runs_on = command == OCCUPIES_TERMINAL or re.search(r"&( \w+=\$!)?$", command)
        return lab.poll(read, lambda result: result[0] or not missing(shown, result[1]), 120 if runs_on else 0)


def make_clone(stack):
    clone = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    shutil.copytree(ROOT / "examples", clone / "examples", ignore=shutil.ignore_patterns(".venv"))
    for path in clone.glob("examples/*/gossamer.yaml"):
        path.write_text(path.read_text().replace("/tmp/", f"{clone}/tmp/"))
    (clone / "tmp").mkdir()
    (clone / "build").mkdir()
    (clone / "build/gossamer").symlink_to(BIN)
    (clone / "examples/agents/.venv/bin").mkdir(parents=True)
    (clone / "examples/agents/.venv/bin/activate").write_text(f'PATH="{os.path.dirname(sys.executable)}:$PATH"\n')
    return clone


def follow(page):
    """Yields each command with the output on the page, and with its real exit status and output."""
    first, until = BEGINS_WITH.get(page, (page, None))
    folder = FOLDERS.get(first, f"examples/{os.path.basename(first)}")
    with contextlib.ExitStack() as stack:
        clone = make_clone(stack)
        terminal = Terminal(stack, clone, folder)
        for command, shown in [*steps(first, until), *(steps(page) if until else ())]:
            if not re.match(INSTALLS, command):
                yield command, shown, *terminal.type(command, shown)
            if command == OCCUPIES_TERMINAL:
                terminal = Terminal(stack, clone, folder)


def main(pages):
    assert pages, "name at least one page"
    if reason := os.environ.get("GOSSAMER_NOT_PRIVATE"):
        print(f"SKIPPED the pages need a network of their own: {reason}")
        return 77
    for page in pages:
        print(f"# docs/{page}.md", flush=True)
        with contextlib.closing(follow(page)) as results:
            for command, shown, status, output in results:
                wanted = None if command == OCCUPIES_TERMINAL else int("# exits with 1" in command)
                lacks = missing(shown, output)
                passed = status == wanted and not lacks
                report(command, passed, "" if passed else f"exit status {status}; lacks {lacks} in:\n{output}")
                if not passed:
                    break  # the next steps build on this one
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return 1 if False in lab.results else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
