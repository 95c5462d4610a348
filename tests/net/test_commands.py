"""Commands that need no node: help, version, keys, configuration, manual, completion."""

import base64
import json
import os
import pathlib
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess
import time

import pytest

from lib.gossamer import cli, documents, routes, subsets
from lib.wait import BIN, DEADLINE_S, environment

NEEDS_NODE = [
    "get",
    "services",
    "endpoints",
    "stat",
    "members",
    "events",
    "node leave",
    "analyze",
    "explain GET http://tools/",
    "split tools v1=1",
    "drain tools",
    "undrain tools",
    "weight tools/n1 1",
    "rollback vs tools",
    "delete vs tools",
    "debug log",
    "debug blocks",
    "edges",
    "edges --watch",
    "tap",
    "reload",
]


def commands():
    return re.findall(r"^  (\w+) ", cli("--help")[0], re.M)


def test_every_command_has_help():
    assert len(commands()) > 20
    for name in commands():
        out, err = cli(name, "--help")
        assert f"gossamer {name}" in out and err == ""
    assert cli("help", "keys", "rotate") == cli("keys", "rotate", "--help")


def leaves(*words):
    """Yields the name and the help of each command that can be run."""
    out = cli(*words, "--help")[0]
    if " COMMAND " not in out.splitlines()[0]:
        yield " ".join(words), out
        return
    for name in re.findall(r"^  (\w[\w-]*) ", out.partition("COMMAND --help")[0], re.M):
        yield from leaves(*words, name)


def test_every_command_has_an_example_that_it_accepts():
    unlisted = "version", "deregister", "undrain", "invites", "budgets reset", "authz suggest", "demo serve"
    for name, out in [*leaves(), *(leaf for each in unlisted for leaf in leaves(*each.split()))]:
        examples = re.search(r"^Examples?:\n((?:    .*\n)+)", out, re.M)
        assert examples and f"gossamer {name}" in examples[1], name
        for line in examples[1].splitlines():
            words = shlex.split(re.sub(r" (>|--) .*", "", line.partition("gossamer ")[2]), comments=True)
            cli(*words, "--help")  # the options are parsed in their order, and nothing runs


def test_short_names_work():
    for group, name in ("keys", "ban"), ("node", "leave"), ("node", "forget"):
        assert cli(name, "--help") == cli(group, name, "--help")
    assert cli("version") == cli("--version")


def test_help_groups_the_commands_by_task():
    assert len(commands()) <= 41
    groups = re.findall(r"^\w.*:\n((?:  \w.*\n)+)", cli("--help")[0], re.M)
    assert sum(g.count("\n") for g in groups) == len(commands())
    assert max(g.count("\n") for g in groups) <= 10


@pytest.mark.parametrize(
    "args, hint",
    [
        (["chekc"], "check"),
        (["check", "--confg", "x"], "--config"),
        (["version", "x"], "x"),
        ([], "gossamer"),
        (["restart"], "gossamer reload"),
    ],
)
def test_wrong_usage_exits_with_2(args, hint):
    out, err = cli(*args, code=2)
    assert out == "" and hint in err


@pytest.mark.parametrize(
    "line",
    [
        "delete vs x --allow-unsupported",
        "split x v1=1 --no-wait --timeout 1s",
        "analyze -n x",
        "analyze --allow-unsupported",
        "get vs x --history --version 1",
        "check --all --quiet",
        "version --licenses -o json",
        "demo --json -o yaml",
        "demo --auto --keep",
        "delete vs x -n a -n b",
        "keys rotate --without=",
    ],
)
def test_an_option_that_would_have_no_effect_is_refused(line, tmp_path):
    cli(*line.split(), code=2, env=environment(GOSSAMER_SOCKET=str(tmp_path / "none")))


def test_no_file_of_a_folder_is_passed_over(tmp_path):
    (tmp_path / "more").mkdir()
    (tmp_path / "0.yaml").write_bytes(documents(subsets("tools", "v1")))
    assert "more is not read" in cli("analyze", str(tmp_path))[1]
    for i in range(65536):
        (tmp_path / f"{i + 1}.yaml").touch()
    assert "more than 65536 files" in cli("analyze", str(tmp_path), code=1)[1]


def test_a_command_without_its_node_exits_with_3(tmp_path):
    for command in NEEDS_NODE:
        out, err = cli(*command.split(), "--socket", str(tmp_path / "none"), code=3)
        assert out == "" and str(tmp_path / "none") in err


def test_version():
    doc = json.loads(cli("version", "-o", "json")[0])
    assert re.fullmatch(r"\d+\.\d+\.\d+", doc["version"]) and doc["commit"]
    assert cli("--version")[0].startswith(f"gossamer {doc['version']}\n")


def test_output_that_cannot_be_written_is_an_error():
    with open("/dev/full", "w") as full:
        p = subprocess.run([BIN, "version"], stdout=full, stderr=subprocess.DEVNULL, env=environment())
    assert p.returncode == 1


def test_colour_is_for_terminals(mesh):
    node = mesh.node()
    assert "\x1b" not in node.cli("members")[0]
    assert "\x1b" in node.cli("members", env=environment(CLICOLOR_FORCE="1"))[0]
    assert "\x1b" not in node.cli("members", env=environment(CLICOLOR_FORCE="1", NO_COLOR="1"))[0]


def test_keys_generate():
    keys = {cli("keys", "generate")[0] for _ in range(3)}
    assert len(keys) == 3 and all(len(base64.b64decode(k)) == 32 for k in keys)


# ---- configuration ----

CONFIG = """\
node: a1
zone: from-file
identity: { mode: off }
timeouts: { drain: 5s }
services:
- name: tools
  instances:
  - { address: 127.0.0.1:9001, labels: { version: v1 } }
"""


@pytest.fixture
def config(tmp_path):
    path = tmp_path / "gossamer.yaml"
    path.write_text(CONFIG)
    return path


def test_flags_override_the_environment_and_that_the_file(config):
    out, _ = cli(
        "config",
        "show",
        "-c",
        str(config),
        "--set",
        "log.level=debug",
        "--node",
        "b2",
        "-o",
        "json",
        env=environment(GOSSAMER_ZONE="z", GOSSAMER_LOG_LEVEL="warn"),
    )
    rows = {r["key"]: (r["value"], r["origin"]) for r in json.loads(out)["config"]}
    assert rows["timeouts.drain"] == ("5s", f"{config}:4")
    assert rows["zone"] == ("z", "GOSSAMER_ZONE")
    assert rows["log.level"] == ("debug", "--set")
    assert rows["node"] == ("b2", "--node")
    assert rows["timeouts.head"] == ("10s", "default")


def test_config_show_prints_a_configuration(config, tmp_path):
    out, _ = cli("config", "show", "-c", str(config))
    (tmp_path / "again.yaml").write_text(out)
    assert cli("config", "show", "-c", str(tmp_path / "again.yaml"))[0] == out


def test_config_help_lists_every_key():
    out, _ = cli("config", "--help")
    for key in ("gossip.bind", "services[].instances[].health.http", "timeouts.idle"):
        assert f"\n{key}: " in out


def test_a_wrong_file_is_reported_with_all_places(config):
    config.write_text("node: A\nzone: [x]\nlog: { level: loud }\nunknown: 1\n")
    doc = json.loads(cli("check", "-c", str(config), "-o", "json", code=1)[0])
    assert [(e["file"], e["line"]) for e in doc["errors"]] == [(str(config), i) for i in (1, 2, 3, 4)]
    assert f"{config}:3:15: error GS" in cli("run", "-c", str(config), code=1)[1]


# ---- manifests ----


def test_analyze_files(tmp_path):
    path = tmp_path / "tools.yaml"
    path.write_bytes(documents(subsets("tools", "v1"), routes("tools", v1=1)))
    cli("analyze", str(path))
    path.write_bytes(documents(subsets("tools", "v1"), routes("tools", v3=1)))
    assert "GS0107" in cli("analyze", str(path))[0]  # a warning
    path.write_text(path.read_text().replace('"weight"', '"weigth"'))
    doc = json.loads(cli("analyze", str(path), "-o", "json", code=1)[0])
    assert [(e["code"], e["field"]) for e in doc["errors"]] == [("GS0102", "spec.http[0].route[0].weigth")]


@pytest.mark.parametrize("field", ["delegate", "fault", "rewrite"])
def test_what_has_no_effect_is_refused_by_name(tmp_path, field):
    vs = routes("tools", v1=1)
    vs["spec"]["http"][0][field] = {}
    (tmp_path / "x.yaml").write_bytes(documents(subsets("tools", "v1"), vs))
    doc = json.loads(cli("analyze", str(tmp_path / "x.yaml"), "-o", "json", code=1)[0])
    assert [e["field"] for e in doc["errors"]] == [f"spec.http[0].{field}"]


def test_a_setting_that_has_no_effect_is_refused(config):
    out, _ = cli("check", "-c", str(config), "--set", "identity.key=/a", "-o", "json", code=1)
    assert [e["field"] for e in json.loads(out)["errors"]] == ["identity.key"]


# ---- shells and manual ----


def press_tab(shell, setup, line, folder):
    """What an interactive shell makes of a line when Tab is pressed."""
    if not shutil.which(shell[0]):
        pytest.skip(f"{shell[0]} is not installed: its completion was not tested")
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(folder)
        os.execvpe(shell[0], shell, environment(PATH=f"{folder}:{os.environ['PATH']}", TERM="dumb"))
    os.write(terminal, f"{setup}; echo rea''dy\n".encode())
    screen, typed, end = "", False, time.monotonic() + DEADLINE_S
    try:
        while time.monotonic() < end:
            if select.select([terminal], [], [], 0.1)[0]:
                screen += os.read(terminal, 65536).decode(errors="replace")
            if not typed and "ready" in screen:
                typed, screen = True, ""
                os.write(terminal, (line + "\t").encode())
            elif typed and (done := re.search(re.escape(line) + r"(\S+) ", screen)):
                return done[1]
        raise AssertionError(f"nothing was completed: {screen!r}")
    finally:
        os.kill(pid, signal.SIGKILL)
        os.close(terminal)
        os.waitpid(pid, 0)


@pytest.fixture
def folder(tmp_path):
    """A folder in which the program is called gossamer."""
    (tmp_path / "gossamer").symlink_to(BIN)
    return tmp_path


COMPLETED = [("gossamer undr", "ain"), ("gossamer members --out", "put")]
FILES = pathlib.Path(BIN).parent  # the build writes them beside the program
QUOTED = shlex.quote(str(FILES))


@pytest.mark.parametrize("line, rest", COMPLETED)
def test_bash_completion(folder, line, rest):
    shell = ["bash", "--norc", "--noprofile", "-i"]
    assert press_tab(shell, f"source {QUOTED}/gossamer.bash", line, folder) == rest


@pytest.mark.parametrize("line, rest", COMPLETED)
def test_zsh_completion(folder, line, rest):
    setup = f"fpath+=({QUOTED}); autoload -U compinit; compinit -D -u"
    assert press_tab(["zsh", "-f", "-i"], setup, line, folder) == rest


@pytest.mark.parametrize("line, rest", COMPLETED)
def test_fish_completion(folder, line, rest):
    if not shutil.which("fish"):
        pytest.skip("fish is not installed: its completion was not tested")
    p = subprocess.run(
        ["fish", "--no-config", "-c", f"source {QUOTED}/gossamer.fish; complete -C '{line}'"],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        env=environment(PATH=f"{folder}:{os.environ['PATH']}", HOME=str(folder)),
    )
    assert (p.stdout.split()[0], p.stderr) == ((line + rest).split()[-1], "")


def test_manual():
    for name, word in (("gossamer.1", "undrain"), ("gossamer.yaml.5", "timeouts.drain")):
        page = (FILES / name).read_text()
        assert word in page.replace("\\-", "-")
        if shutil.which("groff"):
            p = subprocess.run(["groff", "-man", "-Tutf8", "-ww"], input=page, text=True, capture_output=True)
            assert p.returncode == 0 and p.stderr == ""
