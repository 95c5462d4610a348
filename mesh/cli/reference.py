#!/usr/bin/env python3
"""reference.py PROGRAM VERSION FOLDER [EMULATOR] - writes the manual pages and the shell completions.

Everything comes from `gossamer --help` and the help of each command, so from the tables that parse
the options. The build runs this."""

import pathlib
import re
import subprocess
import sys

program, version, folder = sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3])
emulator = sys.argv[4:]  # of a cross build


def help_of(*words):
    return subprocess.run([*emulator, program, *words, "--help"], check=True, capture_output=True, text=True).stdout


class Command:
    """name: "config show"; "" is the program itself. Either commands or options follow it."""

    def __init__(self, name, summary):
        text = help_of(*name.split())
        self.name, self.summary = name, summary
        self.usage, rest = re.match(r"usage: ([^\n]*)\n\n(.*)", text, re.S).groups()
        self.text = re.split(r"^  (?:-\w, |    )--", rest, flags=re.M)[0].strip() + "\n"
        self.options = re.findall(r"^  (?:-(\w), |    )--([\w-]+)(?: (\S+))? +(.*)", text, re.M)
        self.commands = []
        if " COMMAND" in self.usage:
            rows = re.findall(r"^  (\w[\w-]*) +(.*)", rest.partition("COMMAND --help")[0], re.M)
            rows += (
                []
                if name
                else [
                    ("deregister", "remove an instance"),
                    ("undrain", "reverse a drain"),
                    ("version", "print the version"),
                ]
            )
            self.commands = [Command(f"{name} {row[0]}".strip(), row[1]) for row in rows]
        if name == "budgets":  # it has both
            self.commands = [Command("budgets reset", "clear the usage of a budget on all nodes")]

    def all(self):
        return [self] + [c for command in self.commands for c in command.all()]

    def words(self):
        """What can follow it, each with a description."""
        return [(c.name.split()[-1], c.summary) for c in self.commands] or [
            ("--" + name, text) for _, name, _, text in self.options
        ]


def values(text):
    """The words of "table, wide, json or yaml"; else none."""
    found = re.fullmatch(r"((?:\w+, )+)(\w+) or (\w+)", text)
    return found[1].replace(",", "").split() + [found[2], found[3]] if found else []


# ---- manual pages ----


def roff(text):
    return re.sub(r"^([.'])", r"\\&\1", text.replace("\\", "\\e").replace("-", "\\-"), flags=re.M)


def item(name, argument, text):
    return f".TP\n\\fB{roff(name)}\\fR \\fI{roff(argument)}\\fR\n{roff(text)}\n"


def page(name, section, summary, body):
    head = f'.TH {name.upper()} {section} "" "gossamer {version}"\n'
    text = f"{head}.SH NAME\n{name} \\- {summary}\n{body}"
    (folder / f"{name}.{section}").write_text(text)


def manual(top):
    body = ".SH SYNOPSIS\n.B gossamer\nCOMMAND [OPTION...] [OPERAND...]\n.SH DESCRIPTION\n"
    body += "Each machine runs a node (\\fBgossamer run\\fR).\n"
    body += "Most other commands ask the node on this machine, through its admin socket.\n.SH COMMANDS\n"
    for c in top.all():
        if c.options:
            body += f".SS {roff(c.usage)}\n.nf\n{roff(c.text)}.fi\n"
            body += "".join(
                item(f"-{letter}, --{name}" if letter else f"--{name}", argument, text)
                for letter, name, argument, text in c.options
                if name != "help"
            )
    body += ".SH EXIT STATUS\n" + "".join(
        item(number, "", text)
        for number, text in (
            ("0", "success"),
            ("1", "the request was refused, or a check failed"),
            ("2", "wrong usage"),
            ("3", "the node cannot be reached"),
            ("4", "timeout"),
            ("5", "conflict: the object has another version than the expected one"),
        )
    )
    body += ".SH ENVIRONMENT\n" + item("GOSSAMER_SOCKET", "", "admin socket of the node to ask")
    body += item(
        "GOSSAMER_ABORT",
        "",
        "for tests: with 1, a node aborts on any failed assertion, also on one about a single connection, and on any "
        "system call that its sandbox refuses; with assertions, only on the former",
    )
    body += item("NO_COLOR", "", "no colors")
    page("gossamer", 1, "a service mesh in a single binary", f"{body}.SH SEE ALSO\ngossamer.yaml(5)\n")


def configuration():
    body = ".SH DESCRIPTION\nThe configuration file of a node.\n.SH KEYS\n"
    for key, kind, text in re.findall(r"^([\w.\[\]]+): (.*)\n((?:    .*\n)+)", help_of("config"), re.M):
        body += item(key, kind, text.replace("    ", "").replace("\n", ".\n").strip())
    page("gossamer.yaml", 5, "configuration of gossamer", f"{body}.SH SEE ALSO\ngossamer(1)\n")


# ---- completions ----

# Both shells walk over the words so far, as long as they name a command.
BASH = """\
_gossamer_words() {
    case $1 in
%s    esac
}
_gossamer() {
    local command= next i
    for ((i = 1; i < COMP_CWORD; i++)); do
        next="${command:+$command }${COMP_WORDS[i]}"
        [[ -n $(_gossamer_words "$next") ]] && command=$next
    done
    [[ $3 == -o || $3 == --output ]] && command=--output
    COMPREPLY=($(compgen -W "$(_gossamer_words "$command")" -- "$2"))
}
complete -o default -F _gossamer gossamer
"""
ZSH = """\
#compdef gossamer
_gossamer_words() {
    case $1 in
%s    esac
}
_gossamer() {
    local command= next i
    local -a reply
    for ((i = 2; i < CURRENT; i++)); do
        next="${command:+$command }${words[i]}"
        _gossamer_words "$next"
        (( ${#reply} )) && command=$next
        reply=()
    done
    [[ $words[CURRENT-1] == (-o|--output) ]] && command=--output
    _gossamer_words "$command"
    _describe gossamer reply || _files
}
_gossamer "$@"
"""


def completions(top):
    formats = next(values(o[3]) for c in top.all() for o in c.options if o[1] == "output")
    rows = [(c.name, c.words()) for c in top.all()] + [("--output", [(f, "") for f in formats])]

    def quoted(text):
        return "'" + text.replace("'", "'\\''") + "'"

    def cases(line):
        return "".join(f"    {quoted(name)}) {line(words)} ;;\n" for name, words in rows)

    (folder / "gossamer.bash").write_text(BASH % cases(lambda words: "echo " + quoted(" ".join(w for w, _ in words))))
    (folder / "_gossamer").write_text(
        ZSH
        % cases(
            lambda words: "reply=(" + " ".join(quoted(w + ":" + text.replace(":", "\\:")) for w, text in words) + ")"
        )
    )
    fish = "complete -c gossamer -f -n __fish_use_subcommand\n"
    for c in top.all():
        under = c.name.split()
        when = "; and ".join(f"__fish_seen_subcommand_from {w}" for w in under)
        for word, text in c.words():
            fish += f"complete -c gossamer -n {quoted(when or '__fish_use_subcommand')} "
            fish += f"-l {word[2:]}" if word.startswith("--") else f"-f -a {word}"
            fish += f" -d {quoted(text)}\n"
    fish += f"complete -c gossamer -s o -l output -x -a {quoted(' '.join(formats))}\n"
    (folder / "gossamer.fish").write_text(fish)


everything = Command("", "")
manual(everything)
configuration()
completions(everything)
