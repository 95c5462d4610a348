"""What the documentation shows works: examples as they are written, the README, the demo."""

import contextlib
import io
import json
import os
import pathlib
import pty
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import textwrap
import urllib.error
import urllib.request

import pytest

from lib.addresses import new_address
from lib.gossamer import cli, on_terminal, service, write_key
from lib.http1 import Client
from lib.tcp import Echo, connect
from lib.wait import BIN, DEADLINE_S, ROOT, environment, wait_for

DOCS, EXAMPLES = ROOT / "docs", ROOT / "examples"


@contextlib.contextmanager
def running(*args):
    """The program in the background. SIGTERM at the end, exit 0 demanded."""
    p = subprocess.Popen(
        [BIN, *args], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment()
    )
    try:
        yield p
        p.terminate()
        assert p.wait(DEADLINE_S) == 0, args
    finally:
        p.kill()
        p.wait()


@pytest.fixture
def copy(tmp_path):
    """Copies an example, with an IP address and a folder of its own in the place of the real ones."""

    def make(name):
        host, folder = new_address(), tmp_path / name
        shutil.copytree(EXAMPLES / name, folder)
        write_key(tmp_path / "gossip.key", None)
        for path in folder.iterdir():
            text = re.sub(r"127\.0\.0\.1|10\.0\.0\.1", host, path.read_text())
            path.write_text(text.replace("/etc/gossamer", str(tmp_path)))
        return folder, host

    return make


def test_the_readme_has_at_most_800_words():
    assert len((ROOT / "README.md").read_text().split()) <= 800


def test_the_figures_of_the_readme_were_measured():
    section = (ROOT / "README.md").read_text().split("## Performance")[1].split("\n## ")[0]
    pages = (DOCS / "operate/performance.md", ROOT / "tests/bench/README.md")
    measured = " ".join(word for page in pages for word in page.read_text().split())
    figures = re.findall(r"([\d.]+) (µs|ms) \|", section)
    assert len(figures) == 6
    assert [(n, unit) for n, unit in figures if not re.search(rf"(?<![\d.]){re.escape(n)} {unit}", measured)] == []


def test_the_security_policy_has_at_most_900_words():
    text = (ROOT / ".github/SECURITY.md").read_text()
    assert sum(any(map(str.isalpha, word)) for word in text.split()) <= 900


def test_each_promise_of_security_names_a_test_that_exists():
    promises = re.findall(r"^(\d+)\. ", (ROOT / ".github/SECURITY.md").read_text(), re.M)
    rows = re.findall(r"^\| (\d+) \| `(.*?)` \|(.*?)\|", (ROOT / "tests/promises.md").read_text(), re.M)
    assert promises == [str(number + 1) for number in range(len(promises))]
    assert {promise for promise, _, test in rows if test.strip()} == set(promises)
    for _, path, test in rows:
        source, function = (ROOT / "tests" / path).read_text(), test.strip(" `")
        assert not function or re.search(rf"^(def )?{function}\(", source, re.M), (path, function)


def test_the_readme_puts_an_agent_on_the_mesh_and_releases_a_canary(tmp_path):
    """Its commands and the first ones for rollouts, without root and on the default ports. Only the provider's URL
    differs."""
    if not shutil.which("curl"):
        pytest.skip("curl is not installed: the README's commands were not tested")
    page = (ROOT / "README.md").read_text()
    block = re.compile(r"^```sh\n(.*?)^```", re.M | re.S)
    commands = "".join(block.findall(page)) + block.search((DOCS / "traffic/rollouts.md").read_text())[1]
    commands = commands.replace("https://api.openai.com", "http://127.0.0.1:9000")
    # The reader lets each program start.
    commands = re.sub(
        r"(?m)^gossamer run .*&$", r"\g<0>\nuntil gossamer endpoints llm; do sleep 0.05; done &>/dev/null", commands
    )
    commands = re.sub(
        r"(?m)^ *gossamer exec .*--port (\d+) .*&$",
        r"\g<0>\nuntil gossamer endpoints | grep ':\1 .* healthy'; do sleep 0.05; done >/dev/null",
        commands,
    )
    script = f"""python3 agent.py 9000 &
until curl -s -d x 127.0.0.1:9000; do sleep 0.05; done >/dev/null
{commands}
[ "$OPENAI_API_KEY" = real ]  # the reader may enter the commands again
until gossamer explain GET http://triage/ | grep ' 5.0 %.* v2'; do sleep 0.05; done
until curl -sS --proxy 127.0.0.1:4140 http://triage/ | grep 9002; do :; done
{re.search(r"`(kill [^`]*)`", page)[1]}
wait"""
    shutil.copy(ROOT / "tests/net/readme_agent.py", tmp_path / "agent.py")
    (tmp_path / "gossamer").symlink_to(BIN)
    private = [sys.executable, "-B", ROOT / "tests/net/private.py", "--pids"]
    user = ["unshare", "--map-user=1000", "--map-group=1000"]
    if subprocess.run([*private, *user, "sh", "-c", '[ -z "$GOSSAMER_NOT_PRIVATE" ]'], capture_output=True).returncode:
        pytest.skip("there are no namespaces here: the README's commands were not tested")
    with tempfile.TemporaryDirectory() as home:  # tmp_path is too long for the node's socket
        p = subprocess.run(
            [*private, "timeout", "--foreground", str(DEADLINE_S), *user, "bash", "-ec", script],
            cwd=tmp_path,
            capture_output=True,
            text=True,
            env={"PATH": f"{tmp_path}:/usr/bin:/bin", "HOME": home, "OPENAI_API_KEY": "real", "GOSSAMER_ABORT": "1"},
        )
    assert p.returncode == 0 and not re.search(r"(?i)error|warn", p.stderr), p.stdout + p.stderr
    assert re.findall(r'"port": (\d+), "answer": "Bearer real"', p.stdout) == ["9001", "9002"], p.stdout
    assert "Follow it with: gossamer rollout status triage" in p.stdout
    assert re.search(r"^triage +1 +7 ", p.stdout, re.M), p.stdout  # its calls and input tokens


def test_the_canary_example(copy, tmp_path):
    """run.sh does what its page shows, in steps of 200 requests."""
    if not shutil.which("curl"):
        pytest.skip("curl is not installed: examples/canary/run.sh was not tested")
    folder, _ = copy("canary")
    (tmp_path / "tmp").mkdir()
    p = subprocess.run(
        ["sh", str(folder / "run.sh"), BIN],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        env=environment(TMPDIR=str(tmp_path / "tmp")),
    )
    assert p.returncode == 0, p.stdout + p.stderr
    counts = re.findall(r"^ *(\d+) \"version\":\"(v\d)\"", p.stdout, re.M)
    assert [v for _, v in counts] == ["v1", "v2", "v1", "v2", "v1", "v2"]
    assert counts[4:] == [("200", "v1"), ("200", "v2")]
    assert list((tmp_path / "tmp").iterdir()) == []


def test_the_git_example(mesh, tmp_path):
    """The commands of its page, with the difference that it shows."""
    page = (DOCS / "operate/gitops.md").read_text()
    folder = shutil.copytree(EXAMPLES / "git" / "policy", tmp_path / "policy")
    command, shown = re.search(r"^\$ gossamer (.*)\n((?s:.*?))```", page, re.M).groups()
    *sync, dry_run = [str(folder) if word == "policy" else word for word in command.split()]
    n = mesh.node([service("tools", v1=mesh.app("v1"), v2=mesh.app("v2"))])
    n.cli(*sync)
    assert n.ask(target="/admin").status == 403
    route = folder / "routes" / "tools.yaml"
    route.write_text(route.read_text().replace("30s", "45s"))
    assert re.sub(r"version \w+", "", n.cli(*sync, dry_run)[0]) == re.sub(r"version \w+", "", shown)


def test_three_releases_from_git(tmp_path):
    """Each comment after a `count` in run.sh has the shares that it must show."""
    if not shutil.which("curl"):
        pytest.skip("curl is not installed: the releases of examples/git were not tested")
    host = new_address()
    for name in "git/gossamer.yaml", "git/run.sh", "kubernetes/article.yaml":
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text((EXAMPLES / name).read_text().replace("127.0.0.1", host))
    script = tmp_path / "git/run.sh"
    p = subprocess.run(
        ["timeout", str(DEADLINE_S), "sh", script],
        capture_output=True,
        text=True,
        env=environment(PATH=f"{os.path.dirname(BIN)}:{os.environ['PATH']}"),
    )
    assert p.returncode == 0 and "requests again" not in p.stderr, p.stdout + p.stderr
    assert "stable (version=v1.1.0) gets 90 % and canary (version=v1.2.0) 10 %" in " ".join(p.stdout.split())
    promised = [
        dict(re.findall(r"(v[\d.]+): (\d+)", line)) for line in re.findall(r"(?m)^count #.*", script.read_text())
    ]
    counted = [{v: n for n, v in re.findall(r'(\d+) "version":"(.*)"', out)} for out in p.stdout.split("====")[1:]]
    assert len(promised) == 6 and [c.keys() for c in counted] == [c.keys() for c in promised], p.stdout
    assert all(abs(int(c[v]) - int(want[v])) <= 5 for c, want in zip(counted, promised) for v in want), p.stdout


@pytest.mark.parametrize(
    "event, survivor, codes",
    [
        ("rollout promote tools", "v2", [0, 1]),  # and then the job runs again
        ("rollout abort tools", "v1", [1]),
        ("split tools v2=100", "v1", [1]),
        ("split tools v1=90 v2=10", "v1", [1]),
        ("timeout", "v1", [1]),
        ("v1 is lost", "v2", [1]),
    ],
)
def test_the_pipeline_of_a_rollout_removes_no_version_with_requests(mesh, event, survivor, codes):
    """The script of that section. It gets the event while it waits for the rollout."""
    apps = {version: mesh.app(version) for version in ("v1", "v2")}
    n = mesh.node()
    n.cli("register", "tools", apps["v1"].address, "--label", "version=v1")
    mesh.wait_endpoints("tools", {apps["v1"].address: "healthy"})
    script = re.search(r"## In a pipeline.*?```sh\n(.*?)```", (DOCS / "traffic/rollouts.md").read_text(), re.S)[1]
    during = {"timeout": "kill $!", "v1 is lost": "remove v1; kill $!"}.get(event, f"gossamer {event}")
    commands = f"""
        v1={apps["v1"].address} v2={apps["v2"].address}
        remove() {{ gossamer deregister tools ${{!1}}; }}
        deploy() {{
            gossamer register tools ${{!1}} --label version=$1
            until gossamer endpoints tools | grep -F ${{!1}} | grep -q ' healthy'; do sleep 0.1; done
        }}
        timeout() {{
            "${{@:2}}" &
            while kill -0 $! && ! gossamer rollout status tools -o json | grep -q '"state": *"running"'; do sleep 0.1; done
            {during}
            wait $!
        }}
    """
    for code in codes:
        p = subprocess.run(
            ["timeout", str(DEADLINE_S), "bash", "-c", commands + script],
            capture_output=True,
            text=True,
            env=environment(PATH=f"{os.path.dirname(BIN)}:{os.environ['PATH']}", GOSSAMER_SOCKET=str(n.socket)),
        )
        assert p.returncode == code, p.stdout + p.stderr
        assert {n.ask(host="tools").body for _ in range(50)} == {survivor.encode()}, p.stdout + p.stderr
        assert [version for version, app in apps.items() if app.address in n.cli("endpoints")[0]] == [survivor]


def test_the_grpc_example(copy, tmp_path):
    """GOSSAMER_PYVENV: a Python that has grpcio."""
    python = os.environ.get("GOSSAMER_PYVENV") or sys.executable
    if subprocess.run([python, "-c", "import grpc, grpc_health"], capture_output=True).returncode:
        pytest.skip("grpcio is not installed: examples/grpc was not tested")
    folder, _ = copy("grpc")
    path = ":".join([os.path.dirname(BIN), os.path.dirname(python), os.environ["PATH"]])
    p = subprocess.run(
        ["sh", folder / "run.sh"], capture_output=True, text=True, env=environment(PATH=path, no_proxy="")
    )
    assert p.returncode == 0, p.stdout + p.stderr
    outputs = [step.split("\n", 1) for step in re.split(r"^\$ ", p.stdout, flags=re.M)[1:]]
    calls = [{k: int(n) for n, k in map(str.split, text.splitlines())} for line, text in outputs if " call " in line]
    assert calls[0].keys() == {"v1", "v2"} and calls[1]["UNAVAILABLE"] in (20, 21), calls
    assert calls[2].keys() == {"v1", "v2"} and abs(calls[2]["v2"] - 20) <= 2, calls
    assert abs(calls[3]["v2"] - 100) <= 2 and calls[4] == {"v2": 200}, calls
    assert re.search(r"greeter.* 9[45]\.\d+ ?%", dict(outputs)["gossamer stat"]), outputs
    assert re.search(r"greeter +Greeter/Flaky +200 +2[01] ", dict(outputs)["gossamer stat greeter --by route"]), outputs
    assert "unavailable:" in dict(outputs)["gossamer stat greeter -o wide"]


def test_the_experiment_example(copy, tmp_path):
    """GOSSAMER_PYVENV: a Python that has openai."""
    python = os.environ.get("GOSSAMER_PYVENV") or sys.executable
    if subprocess.run(
        [python, "-c", "import importlib.util as u; assert u.find_spec('openai')"], capture_output=True
    ).returncode:
        pytest.skip("openai is not installed: examples/experiment was not tested")
    folder, _ = copy("experiment")
    for path in folder.iterdir():
        path.write_text(path.read_text().replace("/tmp/gossamer-experiment", str(tmp_path / "s")))
    path = ":".join([os.path.dirname(BIN), os.path.dirname(python), os.environ["PATH"]])
    p = subprocess.run(
        ["timeout", str(2 * DEADLINE_S), "sh", folder / "run.sh"],
        capture_output=True,
        text=True,
        env=environment(PATH=path, no_proxy=""),
    )
    for row in r"input tokens per request .* worse", r"score .* better":
        assert re.search(row, p.stdout), p.stdout + p.stderr


def test_the_least_privilege_example(copy):
    if not shutil.which("curl"):
        pytest.skip("curl is not installed: examples/least-privilege was not tested")
    copy("authorization")
    folder, _ = copy("least-privilege")
    p = subprocess.run(
        ["timeout", str(DEADLINE_S), "sh", folder / "run.sh"],
        capture_output=True,
        text=True,
        env=environment(PATH=f"{os.path.dirname(BIN)}:{os.environ['PATH']}", no_proxy=""),
    )
    assert p.returncode == 0, p.stdout + p.stderr
    results = [
        r"tested against 2 calls .* none would be denied",
        r'sa/reports"\s+to:\s+- operation:\s+ports: \["80"\]\s+methods: \[GET\]',
        r"would_deny +1 +audit",
        r"GS0240: this change would have denied 1 call of default/audit to default/billing:80",
        r"denied: no rule of AuthorizationPolicy default/allow-billing, default/default-deny allows it; caller \S+/sa/audit ",
    ]
    assert re.search("(?s:.*)".join(results), p.stdout), p.stdout


def test_the_systemd_example(copy, tmp_path):
    """On the first of its machines. Alone, it cannot find the others, so the operator opens it."""
    folder, host = copy("systemd")
    sock = str(tmp_path / "s")
    run = ["run", "-c", str(folder / "gossamer.yaml")]
    for key, value in {
        "state_dir": tmp_path / "state",
        "admin.socket": sock,
        "gossip.join": f"{host}:4190",
        "gossip.bind": f"{host}:4190",
        "proxy.inbound": f"{host}:4143",
    }.items():
        run += ["--set", f"{key}={value}"]
    with running("demo", "serve", "--name", "web", "--listen", f"{host}:8080"), running(*run):
        wait_for("the socket", lambda: os.path.exists(sock))
        cli("node", "open", "--socket", sock)
        wait_for("web to be healthy", lambda: "healthy" in cli("endpoints", "--socket", sock)[0])
        with Client((host, 4140)) as c:
            assert c.ask(host="web").status == 200


def test_the_databases_example(copy, tmp_path):
    """With servers that echo. `./run outside databases` has real ones."""
    folder, host = copy("databases")
    sock = str(tmp_path / "s")
    run = ["run", "-c", str(folder / "gossamer.yaml")]
    for key, value in {
        "state_dir": tmp_path / "state",
        "admin.socket": sock,
        "admin.listen": f"{host}:5191",
        "gossip.bind": f"{host}:5190",
        "gossip.key_file": tmp_path / "gossip.key",
        "proxy.inbound": f"{host}:5143",
        "proxy.outbound": f"{host}:5140",
    }.items():
        run += ["--set", f"{key}={value}"]
    Echo(b"pg", address=(host, 5432)), Echo(b"redis", address=(host, 6379))
    with running(*run):
        wait_for("the socket", lambda: os.path.exists(sock))
        wait_for("both to be healthy", lambda: cli("endpoints", "--socket", sock)[0].count(" healthy") == 2)
        with connect(host, 15432) as db, connect(host, 16379) as cache:
            assert db.recv(9) == b"pg" and cache.recv(9) == b"redis"
            assert "db.default" in cli("explain", "CONNECT", "tcp://db:5432", "--socket", sock)[0]
            cli("apply", "-f", str(folder / "policy.yaml"), "--socket", sock)
            with pytest.raises(ConnectionResetError):
                db.recv(1)
            assert "allowed by" in cli("explain", "CONNECT", "tcp://db:5432", "--from", "agent", "--socket", sock)[0]


@pytest.mark.parametrize("name, threshold", [("gossamer.service", 20), ("gossamer-capture.service", 30)])
def test_the_systemd_unit(tmp_path, name, threshold):
    if not shutil.which("systemd-analyze"):
        pytest.skip("systemd-analyze is not installed: the unit was not tested")
    text = (ROOT / "mesh" / "install" / name).read_text()
    unit = tmp_path / name
    unit.write_text(text.replace("/usr/bin/gossamer", BIN))
    for command in (["verify", "--man=no"], ["security", "--offline=yes", f"--threshold={threshold}", "--no-pager"]):
        p = subprocess.run(["systemd-analyze", *command, str(unit)], capture_output=True, text=True)
        assert p.returncode == 0 or "unrecognized option" in p.stderr, p.stdout + p.stderr


def test_the_example_manifests():
    assert (
        " 0 warnings"
        in cli(
            "analyze",
            str(EXAMPLES / "manifests"),
            str(EXAMPLES / "limits" / "limits.yaml"),
            str(EXAMPLES / "authorization" / "policy.yaml"),
            str(EXAMPLES / "authorization" / "strict.yaml"),
            str(EXAMPLES / "rollout"),
            str(EXAMPLES / "grpc" / "canary.yaml"),
        )[0]
    )


# ---- guides ----


def guides():
    """Without commands.md, whose lines are usage texts, and not commands."""
    pages = [page for page in DOCS.glob("**/*.md") if page != DOCS / "reference/commands.md"]
    readmes = list(EXAMPLES.glob("*/README.md"))
    assert pages and readmes
    return [ROOT / "README.md", *pages, *readmes]


def test_guides_use_commands_that_exist():
    """Every command line in a code block, by its command and its long options."""
    commands = [
        "".join(found)
        for found in re.findall(r"^  (\w+) |; (\w+) reverses it|; see also (\w+)", cli("--help")[0], re.M)
    ]
    for path in guides():
        for line in re.findall(r"^(?:\w*\$ |    )(?:\(.*; )?gossamer (.*)", path.read_text(), re.M):
            words = (
                line.partition("#")[0].partition(" | ")[0].partition(" -- ")[0].split()
            )  # the rest is another command
            assert words[0] in commands, (path, line)
            command = (
                words[:2]
                if words[0] in ("capture", "config", "debug", "demo", "keys", "rollout")
                or words[:2] in (["budgets", "reset"], ["authz", "suggest"])
                else words[:1]
            )
            options = {w for w in words if w.startswith("--")} - {"--help"}
            if options:
                text = cli(*command, "--help")[0]
                assert all(f" {o} " in text for o in options), (path, line)


def test_install_names_this_version():
    assert re.search(r"version=(\S+)", (DOCS / "install/linux.md").read_text())[1] in cli("version")[0].split()


def test_guides_link_to_files_that_exist():
    for path in guides():
        for link in re.findall(r"\]\(([^)#:]+)[^):]*\)", path.read_text()):
            assert (path.parent / link).exists(), (path, link)


def test_each_example_has_a_short_readme_that_leads_to_the_manual():
    folders = [path for path in EXAMPLES.iterdir() if path.is_dir()]
    assert folders
    for folder in folders:
        readme = (folder / "README.md").read_text()
        assert len(readme.split()) <= 150 and "](../../docs/" in readme, folder
        assert f"`{folder.name}/`" in (EXAMPLES / "README.md").read_text()


PAGES_WITH_YAML = [
    "agents/mcp.md",
    "agents/providers.md",
    "agents/self-hosted.md",
    "agents/shared-keys.md",
    "install/docker.md",
    "migrate/consul.md",
    "migrate/linkerd.md",
    "migrate/litellm.md",
    "operate/troubleshooting.md",
    "quickstart.md",
    "security/authorization.md",
    "security/invites.md",
    "security/jwt.md",
    "security/mtls.md",
    "traffic/connect.md",
    "traffic/grpc-tcp.md",
    "traffic/ingress-egress.md",
    "traffic/multi-cluster.md",
    "traffic/rate-limits.md",
    "traffic/routing.md",
    "traffic/services.md",
    "traffic/timeouts-retries.md",
]


@pytest.mark.parametrize("page", PAGES_WITH_YAML)
def test_the_yaml_in_a_page_is_valid(page, tmp_path):
    found = re.findall(r"^( *)```yaml\n(.*?)^\1```", (DOCS / page).read_text(), re.M | re.S)
    blocks = [textwrap.dedent(block) for _, block in found]
    assert blocks
    for name in "a.headers", "b.headers":
        (tmp_path / name).write_text("Authorization: Bearer KEY\n")
        (tmp_path / name).chmod(0o600)
    path = tmp_path / "block.yaml"
    for block in blocks:
        path.write_text(block.replace("/etc/gossamer", str(tmp_path)))
        if block.startswith("apiVersion:"):
            assert " 0 errors" in cli("analyze", str(path))[0]
        else:
            cli("config", "show", "-c", str(path))


# ---- ./run ----


def run_without_tools(tmp_path, *args):
    """./run finds neither apt nor a compiler, so a command that would build exits with 77."""
    for tool in {"cat", "dirname"} - set(os.listdir(tmp_path)):
        (tmp_path / tool).symlink_to(shutil.which(tool))
    return subprocess.run([ROOT / "run", *args], env={"PATH": str(tmp_path)}, capture_output=True, text=True)


def test_the_help_of_run_fits_one_screen_and_names_each_command(tmp_path):
    text = run_without_tools(tmp_path, "help").stdout
    assert len(text.splitlines()) <= 24 and max(map(len, text.splitlines())) <= 100
    listed = {name for names in re.findall(r"^  (\w+(?:, \w+)*)", text, re.M) for name in names.split(", ")}
    assert listed == {"bench", "outside", *re.findall(r"^cmd_(\w+)\(", (ROOT / "run").read_text(), re.M)}


@pytest.mark.parametrize("command", ["bench", "outside"])
def test_run_knows_each_name_in_the_help_of(command, tmp_path):
    names = re.findall(r"^  (\S+)", run_without_tools(tmp_path, command, "help").stdout, re.M)
    assert len(names) > 20
    for name in names:
        assert run_without_tools(tmp_path, command, name).returncode == 77, name
    p = run_without_tools(tmp_path, command, "nonsense")
    assert p.returncode == 2 and "'nonsense'" in p.stderr


def test_the_jobs_on_github_cover_all_stages_of_ci():
    stages = set(re.findall(r"^stage_(\w+)\(", (ROOT / ".ci/run").read_text(), re.M))
    _, after_a_merge = re.findall(r"'(\[.*?\])'", (ROOT / ".github/workflows/ci.yml").read_text(), re.S)
    weekly = set(re.findall(r"run: \.ci/run (\w+)", (ROOT / ".github/workflows/distributions.yml").read_text()))
    merged = set(" ".join(json.loads(after_a_merge)).split())
    assert merged | weekly == {"test", *stages} - {"asan_build", "fuzz_build", "tsan_build"}
    assert not merged & weekly, "other distributions must not decide a merge"


# ---- other machines ----


@pytest.mark.parametrize("command", ["demo", "test", "dist", "deb", "image"])
def test_without_apt_run_prints_the_container_commands_of_the_guides(command, tmp_path):
    p = run_without_tools(tmp_path, command)
    printed = re.findall(r"^  (docker .*)", p.stderr, re.M)
    assert p.returncode == 77 and len(printed) == 2, p.stderr
    for guide in (ROOT / "README.md", DOCS / "install/docker.md"):
        assert re.findall(r"^    (docker (?:build|run) .*)", guide.read_text(), re.M) == printed


def test_an_image_has_its_architecture_and_a_tmp_for_all_users():
    data = subprocess.check_output([ROOT / "mesh/install/image.py", "--arch=arm64", "a:1", f"{ROOT}/LICENSE=/LICENSE"])
    with tarfile.open(fileobj=io.BytesIO(data)) as image:
        (manifest,) = json.load(image.extractfile("manifest.json"))
        assert json.load(image.extractfile(manifest["Config"]))["architecture"] == "arm64"
        with tarfile.open(fileobj=image.extractfile(manifest["Layers"][0])) as layer:
            assert layer.getmember("tmp").mode == 0o1777


# ---- the demo ----


@pytest.fixture
def demo(tmp_path):
    """Starts the demo. At its end none of its processes and files may be left."""

    def processes():
        mark, found = f"TMPDIR={tmp_path}\0".encode(), []
        for p in pathlib.Path("/proc").glob("[0-9]*/environ"):
            with contextlib.suppress(OSError):
                if mark in p.read_bytes():
                    found.append(p.parent.name)
        return found

    def start(*args, **variables):
        return subprocess.Popen(
            [BIN, "demo", *args],
            stdin=subprocess.DEVNULL,
            text=True,
            stdout=subprocess.PIPE,
            env=environment(TMPDIR=str(tmp_path), **variables),
        )

    yield start
    wait_for("its processes to end", lambda: not processes())
    assert list(tmp_path.iterdir()) == []


def broken_promises(steps):
    """Judged here, not by the demo. A kind of promise that is not listed is an error."""
    holds = {
        "is": lambda got, p: abs(got - p["is"]) <= p.get("within", 0),
        "at_most": lambda got, p: got <= p["at_most"],
        "at_least": lambda got, p: got >= p["at_least"],
    }
    return {
        (step["step"], name): (step["measured"][name], promise, step.get("why"))
        for step in steps
        for name, promise in step["promised"].items()
        if not holds[next(iter(promise))](step["measured"][name], promise)
    }


def test_the_demo_keeps_its_promises(demo):
    p = demo("--auto", "--json")
    steps = json.loads(p.communicate()[0])["demo"]
    assert len(steps) == 16 and all(step["promised"] for step in steps)
    assert not broken_promises(steps)
    assert all(step["held"] for step in steps)
    assert p.returncode == 0


def test_the_demo_shows_who_calls_whom_in_tables_that_fit(demo):
    p = demo("--no-tour", "--json", "--nodes", "3")
    socket = json.loads(p.stdout.readline())["nodes"][0]["socket"]

    def edges():
        rows = json.loads(cli("edges", "-o", "json", "--socket", socket)[0])["edges"]
        return {(e["caller"], e["service"]) for e in rows if e["requests"] > 0}

    expected = {
        ("node/n1", "triage"),
        ("default/triage", "specialist"),
        *(("default/specialist", tool) for tool in ("search", "store", "model")),
    }
    try:
        wait_for("all edges", lambda: edges() >= expected)
        assert edges() == expected
        cost = json.loads(cli("cost", "--by", "user", "--since", "2d", "-o", "json", "--socket", socket)[0])
        assert cost["total"]["cost"] > 0 and cost["total"]["unpriced_tokens"] == 0
        assert all(row["user"] for row in cost["cost"])
        assert "acme-ai" in cli("endpoints", "model", "--socket", socket)[0]
        for command in (
            "services",
            "endpoints",
            "members",
            "stat",
            "edges",
            "edges --watch",
            "get",
            "authz",
            "compare specialist",
            "keys rotate --dry-run",
            "get vs specialist --history",
        ):
            lines = cli(*command.split(), "--socket", socket)[0].splitlines()
            if command.startswith("compare"):  # notes may follow the table
                lines = lines[: (lines + [""]).index("")]
            assert all(len(line) <= 100 for line in lines), lines
            assert lines or command == "authz", command  # the demo has no AuthorizationPolicy
        # Sentences depend on what has happened so far, and they wrap only on a terminal.
        for command in ("check", "events", "why", "compare specialist"):
            lines = on_terminal(*command.split(), "--socket", socket).splitlines()
            assert lines and all(len(line) <= 100 for line in lines), lines
    finally:
        p.terminate()
        p.communicate()
    assert p.returncode == 0


def test_the_demo_serves_its_dashboard_at_the_given_address(demo):
    host = new_address()
    p = demo("--no-tour", "--json", "--nodes", "3", "--dashboard", f"{host}:4192")
    try:
        page, token = json.loads(p.stdout.readline())["dashboard"].split("#token=")
        assert page == f"http://{host}:4192/"
        get = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
        members = page + "api/v1/members"
        get(urllib.request.Request(members, headers={"Authorization": f"Bearer {token}"})).close()
        with pytest.raises(urllib.error.HTTPError, match="401"):
            get(members)
    finally:
        p.terminate()
        p.communicate()
    assert p.returncode == 0


def test_the_demo_ends_cleanly(demo):
    p = demo("--auto", "--nodes", "3")
    assert p.stdout.readline().startswith("http://127.")
    assert any("[2/16]" in line for line in p.stdout)
    p.send_signal(signal.SIGINT)
    p.communicate()
    assert p.returncode == 1


@pytest.mark.parametrize("terminal", [False, True])
def test_run_shows_the_progress_of_a_build(terminal, tmp_path):
    """The functions of ./run, with a ninja that fails and a clock that moves 10 s at each look."""
    functions = re.search(r"^show_progress\(\).*?^compile\(\).*?^}", (ROOT / "run").read_text(), re.M | re.S)[0]
    script = f"""set -eu; build=b; {functions}
        date() {{ echo >>clock; echo $((10 * $(wc -l <clock))); }}
        ninja() {{
            echo "ninja: Entering directory $2"
            for step in 1 2 3 4; do echo "${{NINJA_STATUS%%%*}}$step of 9:Compiling a.c"; done
            printf '%s\\n' 'a.c:1: error: \\n %s'; return 3
        }}
        compile gossamer"""
    ours, theirs = pty.openpty() if terminal else os.pipe()
    done = subprocess.run(
        ["sh", "-c", script], cwd=tmp_path, env=environment(TERM="xterm"), stdout=subprocess.PIPE, stderr=theirs
    )
    os.close(theirs)
    shown = b""
    with open(ours, "rb", 0) as output, contextlib.suppress(OSError):  # EIO at the end of a terminal
        while data := output.read(4096):
            shown += data
    steps, erase = [f"run: compiling, step {i} of 9" for i in (1, 2, 3, 4)], "\r\033[K"
    assert (done.returncode, done.stdout) == (3, b"")
    assert shown.decode() == (
        erase.join(["", *steps, "a.c:1: error: \\n %s\r\n", ""])
        if terminal
        else f"{steps[1]}\n{steps[3]}\na.c:1: error: \\n %s\n"
    )
