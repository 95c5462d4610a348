"""How the clients of each language are installed and started. Each class installs its pinned packages, and then offers:

command(source)   the command that runs this text as a program
readme()          the README that came with the first package
fences            the names of the language in a README's code blocks
"""

import functools
import pathlib
import re
import sys

import counterparts


def saved(source, suffix, folder=counterparts.FOLDER):
    path = folder / (counterparts._cached("source", source).name + suffix)
    path.write_text(source)
    return path


def first_example(language, call):
    """The first code block of the README that has the pattern `call`. The blocks before it only import or configure something."""
    blocks = re.findall(rf"^```(?:{language.fences})\n(.*?)^```", language.readme(), re.M | re.S)
    for block in blocks:
        if re.search(call, block):
            return block
    raise counterparts.Missing(f"its README no longer has an example with {call}")


class Python:
    fences, newest = "python|py", staticmethod(counterparts.newest_python)
    base = sys.executable

    def __init__(self, pins):
        self.name = re.match(r"[\w-]+", pins[0])[0].replace("-", "_")
        self.python = pathlib.Path(counterparts.python(pins, ["--no-compile", "--prefer-binary"], self.base))

    def command(self, source):
        return [self.python, saved(source, ".py")]

    def readme(self):
        return next(self.python.parents[1].glob(f"lib/*/site-packages/{self.name}-*/METADATA")).read_text()


class SystemPython(Python):
    """For a client that has no release for the Python of .python-version yet."""

    base = counterparts.SYSTEM_PYTHON
    newest = staticmethod(functools.partial(counterparts.newest_python, base=base))


class TypeScript:
    fences, newest = "ts|typescript|js|javascript", staticmethod(counterparts.newest_npm)

    def __init__(self, pins):
        self.node, self.folder = counterparts.node(), counterparts.npm(*pins)
        self.name = pins[0].rpartition("@")[0]

    def command(self, source):
        return [self.node, saved(source, ".mts", self.folder)]

    def readme(self):
        return (self.folder / "node_modules" / self.name / "README.md").read_text()


class Shell(TypeScript):
    """For a command from npm."""

    fences = "bash|sh|shell"

    def command(self, source):
        return ["env", f"PATH={self.node.parent}:{self.folder}/node_modules/.bin:/usr/bin:/bin", "sh", "-ec", source]


class Go:
    fences, newest = "go", staticmethod(counterparts.newest_go)

    def __init__(self, pins):
        (self.pin,) = pins

    def command(self, source):
        return [counterparts.go_program(self.pin, source)]

    def readme(self):
        return (
            counterparts.go_source(counterparts.go_module(self.pin), self.pin.partition("@")[0]) / "README.md"
        ).read_text()


class Java:
    """Maven's packages have no README."""

    newest = staticmethod(counterparts.newest_maven)

    def __init__(self, pins):
        self.java = counterparts.java(counterparts.maven_project(*pins))

    def command(self, source):
        return [*self.java, saved(source, ".java")]
