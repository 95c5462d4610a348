#!/usr/bin/python3
"""Runs examples/compose with the real `docker compose`, against Docker's engine and podman. It needs root.

    ./run outside compose [docker|podman]

It needs no registry. The agents' image is built from the example's Containerfile on a bootstrapped Debian, and the node's
image holds build/gossamer with its libraries. The engine has a network namespace of its own, so its bridges and its packet
filter never touch this machine. Images are kept for the next run.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading

import counterparts
from lib import wait
from lib.wait import BIN, ROOT, wait_for

COMPOSE = "docker-compose=5.5.1"
EXAMPLE, WORK = ROOT / "examples/compose", counterparts.FOLDER / "compose"
PROJECT = WORK / "project"  # a copy of the example, which the checks edit
PAGE = ROOT / "docs/install/docker.md"
ENGINE = counterparts.HERE / "engine"
PODMAN = [
    "podman",
    "--root",
    WORK / "storage",
    "--runroot",
    WORK / "run",
    "--tmpdir",
    WORK / "tmp",
    "--network-config-dir",
    WORK / "networks",
    "--runtime",
    "runc",
    "--cgroup-manager",
    "cgroupfs",
    "--events-backend",
    "file",
]
# By default podman raises the limits, which fails if this machine is itself a container.
SETTINGS = """
containers = { default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"], http_proxy = false }
engine = { exit_command_delay = 1 }
network = { network_backend = "netavark" }
"""
wait.DEADLINE_S = 300  # five Python programs start at once

# Prints the status of a GET, or the error. It runs in a container, and follows that container's http_proxy unless told not to.
GET = """
import sys, urllib.request as u
opener = u.build_opener(*[u.ProxyHandler({})] * (sys.argv[2] == "direct"))
try:
    print(opener.open(sys.argv[1], timeout=5).status)
except OSError as e:
    print(getattr(e, "code", "unreachable"))
"""


def run(*command, check=True, **kw):
    p = subprocess.run(command, capture_output=True, text=True, timeout=1800, **kw)
    assert not check or p.returncode == 0, f"{' '.join(map(str, command))}: {p.stdout[-2000:]}{p.stderr[-2000:]}"
    return p.stdout


def ok(text):
    print(f"ok     {text}", flush=True)


# ---- images ----


def import_image(engine, folder, name, *changes):
    run("tar", "-cf", WORK / "image.tar", "-C", folder, ".")
    run(*engine, "import", *(f"--change={c}" for c in changes), WORK / "image.tar", name)
    (WORK / "image.tar").unlink()


def build_base():
    """A Debian 12 with Python, which uses this machine's mirrors. It stands in for python:3.15-slim."""
    mirrors = run(
        "apt-get",
        "indextargets",
        "--format",
        "$(REPO_URI)",
        "Created-By: Packages",
        "Component: main",
        "Origin: Debian",
    ).split()
    with tempfile.TemporaryDirectory() as folder:
        run(
            "debootstrap",
            "--variant=minbase",
            "--include=python3-venv,ca-certificates",
            "bookworm",
            folder,
            next(m for m in mirrors if "security" not in m),
        )
        run(sys.executable, "-m", "venv", WORK / "venv")
        settings = dict(
            re.findall(
                r"^(?:global|:env:)\.(cert|index-url|proxy)='(.*)'$", run(WORK / "venv/bin/pip", "config", "list"), re.M
            )
        )
        if "cert" in settings:
            shutil.copy(settings["cert"], f"{folder}/etc/pip.pem")
            settings["cert"] = "/etc/pip.pem"
        pathlib.Path(folder, "etc/pip.conf").write_text(
            "[global]\n" + "".join(f"{k} = {v}\n" for k, v in settings.items())
        )
        import_image(PODMAN, folder, "base")


def import_gossamer(engine):
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        run("cp", "--parents", "--dereference", *re.findall(r"(/\S+) \(0x", run("ldd", BIN)), folder)
        run("install", "-D", BIN, f"{folder}/usr/bin/gossamer")
        run("install", "-d", "-o", "61140", "-g", "61140", f"{folder}/run/gossamer", f"{folder}/var/lib/gossamer")
        import_image(engine, folder, "docker.io/library/gossamer:dev", 'ENTRYPOINT ["gossamer"]', "ENV PATH=/usr/bin")


# ---- the engine ----


class Project:
    """A subclass sets three commands: `program` is Compose, `engine` the engine's client, and `inside` enters the engine's network."""

    def up(self, *services, **kw):
        self.compose("up", "--detach", "--no-build", "--pull", "never", *services, **kw)

    def down(self):
        run(
            *self.engine, "rm", "--force", "shop-load", check=False
        )  # `down` does not remove the containers of `compose run`
        self.compose("--profile", "customer", "down", "--volumes", "--timeout", "0")

    def compose(self, *args, **kw):
        return run(*self.program, *args, cwd=PROJECT, stdin=subprocess.DEVNULL, **kw)

    def gossamer(self, *args):
        return self.compose("exec", "-T", "gossamer", "gossamer", *args)

    def healthy(self, service):
        return [
            e["address"]
            for e in json.loads(self.gossamer("endpoints", "-o", "json"))["endpoints"]
            if e["service"] == service and e["state"] == "healthy"
        ]

    def wait_healthy(self, service, count):
        wait_for(f"{count} instances of {service}", lambda: len(self.healthy(service)) == count, pause_s=1)

    def ask(self, question, *args):
        return self.compose("run", "--rm", "--use-aliases", "-T", "customer", question, *args, check=False)

    def get(self, container, url, way="proxy"):
        return self.compose("exec", "-T", container, "python3", "-c", GET, url, way).strip()

    def scale(self, count):
        self.compose(
            "up", "--detach", "--no-build", "--no-deps", "--no-recreate", "--scale", f"billing={count}", "billing"
        )
        self.wait_healthy("billing", count)


class Docker(Project):
    engine, program = [ENGINE, "docker"], [ENGINE, "docker", "compose"]

    def __init__(self, stack):
        os.environ["ENGINE_HOME"] = str(WORK / "docker")
        stack.callback(run, ENGINE, "down")
        run(ENGINE, "up")
        self.inside = ["nsenter", "--net", "--target", (WORK / "docker/pid").read_text().strip()]
        if not run(*self.engine, "images", "--quiet", "python"):
            run(ENGINE, "bases")
        run(ENGINE, "online", "docker", "compose", "build", "model", cwd=EXAMPLE)


class Podman(Project):
    def __init__(self, stack):
        self.program = [next(counterparts.conda(COMPOSE).rglob("docker-compose"))]
        (WORK / "containers.conf").write_text(SETTINGS)
        os.environ["CONTAINERS_CONF"] = str(WORK / "containers.conf")
        stack.callback(run, "umount", "--quiet", WORK / "storage/overlay", check=False)
        if "localhost/base" not in run(*PODMAN, "images"):
            build_base()
        run(
            *PODMAN,
            "build",
            "--network",
            "host",
            "--build-arg",
            "BASE=base",
            "-t",
            "docker.io/library/shop-agents:dev",
            "-f",
            EXAMPLE / "Containerfile",
            ROOT / "examples/agents",
        )
        socket = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()), "podman.sock")
        engine = stack.enter_context(
            subprocess.Popen(
                ["unshare", "--net", *PODMAN, "system", "service", "--time=0", f"unix://{socket}"],
                stderr=subprocess.DEVNULL,
            )
        )
        stack.callback(engine.terminate)
        wait_for("podman's socket", socket.exists)
        self.inside = ["nsenter", f"--net=/proc/{engine.pid}/ns/net"]
        run(*self.inside, "ip", "link", "set", "lo", "up")
        os.environ["DOCKER_HOST"] = f"unix://{socket}"
        self.engine = [*self.inside, *PODMAN]

    def up(self, *services, **kw):
        # Podman leaves health checks to systemd, which this machine may not have.
        done = threading.Event()
        checker = threading.Thread(target=self.check_health, args=[done])
        checker.start()
        try:
            super().up(*services, **kw)
        finally:
            done.set()
            checker.join()
        self.pin_bridges()

    def pin_bridges(self):
        """This podman gives its bridges no hardware address, so each uses the lowest one of its ports. A new container
        can thus change it, and the others then lose the DNS until their ARP entries expire."""
        for bridge in json.loads(run(*self.inside, "ip", "-json", "link", "show", "type", "bridge")):
            run(*self.inside, "ip", "link", "set", bridge["ifname"], "address", bridge["address"])

    def check_health(self, done):
        while not done.wait(1):
            run(*self.inside, *PODMAN, "healthcheck", "run", "shop-gossamer-1", check=False)


# ---- checks ----


def it_starts(p):
    p.up()
    for service in "triage", "billing", "shipping", "tools":
        p.wait_healthy(service, 1)
    assert "completed: The parcel of order 7 is in Oslo." in (said := p.ask("Where is the parcel of order 7?")), said
    edges = set(re.findall(r"^(\w+) +(\w+) ", p.gossamer("edges"), re.M))
    assert edges >= {("customer", "triage"), ("triage", "shipping"), ("shipping", "tools"), ("shipping", "llm")}, edges
    ok("a question is answered, and the graph names each container's service")
    url, token = re.search(r"(http://127.0.0.1:4192/)#token=(\w+)", p.compose("logs", "dashboard")).groups()
    assert "compose" in run(
        *p.inside, "curl", "-sf", "--noproxy", "*", "-H", f"Authorization: Bearer {token}", f"{url}api/v1/members"
    )
    ok("the dashboard works at the URL that it prints")
    assert "the sandbox is active: seccomp and Landlock" in (said := p.gossamer("check", "-o", "json")), said
    ok("both layers of the sandbox are active")


def only_triage_calls_the_specialists(p):
    card = "http://billing/.well-known/agent-card.json"
    assert [p.get(name, card) for name in ("triage", "shipping", "tools", "model")] == ["200", "403", "403", "403"]
    assert "completed" not in p.compose("run", "--rm", "-T", "customer", "Where is the parcel of order 7?", check=False)
    ok("only triage can call a specialist, and a container without a declared name can call nobody")
    address = p.healthy("billing")[0]
    assert p.get("shipping", f"http://{address}/healthz", "direct") == "unreachable"
    assert p.get("shipping", f"http://{address}/healthz") == p.get("shipping", "http://model:8080/") == "403"
    ok("a container reaches no instance directly, and no address through the node")
    assert p.get("triage", "http://llm/models", "direct") == "501"  # model.py has no GET
    assert p.get("tools", "http://llm/models") == "403"
    ok("the alias llm works without http_proxy, and only agents can call it")


@contextlib.contextmanager
def under_load(p):
    """Yields a function that waits for further answers, and returns all so far. None may be a failure."""
    question = ["Explain the invoice of order 7.", "--times", "9999"]
    p.compose("run", "--detach", "--use-aliases", "--name", "shop-load", "customer", *question)

    def answers():
        return run(*p.engine, "logs", "shop-load").splitlines()

    def wait_more(count):
        wanted = len(answers()) + count
        wait_for("more answers", lambda: len(answers()) >= wanted, pause_s=1)
        return answers()

    wait_more(3)
    yield wait_more
    said = wait_more(3)
    assert run(*p.engine, "inspect", "--format={{.State.Running}}", "shop-load").strip() == "true"
    run(*p.engine, "kill", "shop-load")
    run(*p.engine, "rm", "shop-load")
    assert not (failed := [line for line in said if not line.startswith("completed: ")]), failed


def scaling_fails_no_request(p):
    with under_load(p) as wait_more:
        p.scale(3)
        wait_more(20)
        p.scale(1)
        said = wait_more(10)
    assert p.compose("logs", "gossamer").count("/healthz: status 503") >= 2
    ok(
        f"billing was scaled from 1 to 3 and back: 0 of {len(said)} questions failed, and the two that ended failed their health check first"
    )


def edit(name, old, new):
    """Replaces the file, as editors and git do."""
    text = (PROJECT / name).read_text()
    assert text.count(old) == 1, old
    (PROJECT / "edited").write_text(text.replace(old, new))
    (PROJECT / "edited").replace(PROJECT / name)


def from_page(beginning):
    (line,) = [line.strip() for line in PAGE.read_text().splitlines() if line.strip().startswith(beginning)]
    return line


def add_container(p, name):
    edit("compose.yaml", "\n  customer:    #", f"  {from_page(name + ': ')}\n\n  customer:    #")
    p.up()


def a_service_a_canary_and_a_key_are_added_under_load(p):
    def started():
        return run(*p.engine, "inspect", "--format={{.State.StartedAt}}", "shop-gossamer-1")

    before = started()
    with under_load(p) as wait_more:
        edit(
            "gossamer.yaml",
            "- name: tools",
            "- { name: returns, instances: [{ address: returns:8080 }] }\n- name: tools",
        )
        p.gossamer("reload")
        add_container(p, "returns")
        p.wait_healthy("returns", 1)
        assert p.get("triage", "http://returns/healthz") == p.get("returns", "http://triage/healthz") == "200"
        assert p.get("returns", "http://llm/models") == "403"
        edit("policy.yaml", '"*/sa/shipping"', '"*/sa/shipping", "*/sa/returns"')
        p.compose("run", "--rm", "-T", "policy")
        assert p.get("returns", "http://llm/models") == "501"

        p.gossamer("split", "billing", "v1=100")
        edit("gossamer.yaml", "- name: shipping", f"  {from_page('- { address: billing-v2')}\n- name: shipping")
        p.gossamer("reload")
        add_container(p, "billing-v2")
        p.wait_healthy("billing", 2)
        p.gossamer("split", "billing", "v1=50", "v2=50")
        wait_more(10)
        assert re.search(r"\bv2\b", p.gossamer("compare", "billing"))

        # The scripted model stands in for the provider.
        command = from_page('echo "Authorization').replace("sudo ", "")
        run("sh", "-c", command, cwd=PROJECT, env={**os.environ, "OPENAI_API_KEY": "sk-test"})
        target = from_page("- { name: llm").replace("https://api.openai.com", "http://model:8080")
        edit("gossamer.yaml", "- { name: llm, targets: [http://model:8080/v1] }", target)
        p.gossamer("reload")
        assert "keys=external" in p.compose("logs", "gossamer")
        said = wait_more(3)
    assert started() == before
    ok(f"a service, a policy, a canary and a key were added as on the page: 0 of {len(said)} questions failed")
    p.gossamer("split", "billing", "v1=100")
    p.compose("rm", "--stop", "--force", "returns", "billing-v2")
    shutil.copy(EXAMPLE / "compose.yaml", PROJECT)


def it_survives_restarts(p):
    if not isinstance(p, Docker):
        return  # podman has no daemon to restart, and leaves health checks to systemd
    for what, restart in (
        ("docker compose restart", lambda: p.compose("restart")),
        ("a restart of the engine", lambda: run(ENGINE, "restart")),
    ):
        restart()
        wait_for("an answer", lambda: "completed: " in p.ask("Explain the invoice of order 7."), pause_s=1)
        wait_for(
            "the dashboard",
            lambda: run(*p.inside, "curl", "-sf", "--noproxy", "*", "http://127.0.0.1:4192/", check=False),
            pause_s=1,
        )
        p.wait_healthy("shipping", 1)
        assert p.get("tools", "http://llm/models") == "403"
        ok(f"after {what}, a question is answered, the policy holds, and the dashboard runs")


def a_budget_stops_one_container(p):
    assert "budget used up" in (said := p.ask("Watch the parcel of order 7 until it arrives.")), said
    assert "completed: " in p.ask("Explain the invoice of order 7.")
    ok("the budget stops shipping, and billing goes on")


def another_machine_joins(p):
    """The other machine is a network namespace, whose node is a plain process."""
    p.down()
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        (key := pathlib.Path(folder, "key")).touch(0o600)
        key.write_text(run(BIN, "keys", "generate"))
        settings = {
            "node": "other",
            "state_dir": f"{folder}/state",
            "admin.socket": f"{folder}/socket",
            "gossip.key_file": key,
            "gossip.join": "192.0.2.1",
        }
        machine = stack.enter_context(
            subprocess.Popen(
                ["unshare", "--net", "sh", "-c", "echo; read _"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
            )
        )
        machine.stdout.readline()
        there = ["nsenter", f"--net=/proc/{machine.pid}/ns/net"]
        run(*p.inside, "ip", "link", "add", "wire", "type", "veth", "peer", "wire", "netns", str(machine.pid))
        for side, address in (p.inside, "192.0.2.1"), (there, "192.0.2.2"):
            run(
                *side,
                "ip",
                "-batch",
                "-",
                input=f"address add {address}/24 dev wire\nlink set wire up\nlink set lo up\n",
            )
        run("install", "-o", "61140", "-m", "400", key, f"{folder}/mesh.key")
        p.up(
            "triage",
            "billing",
            env={
                **os.environ,
                "COMPOSE_FILE": "compose.yaml:machines.yaml",
                "NODE": "one",
                "ADDRESS": "192.0.2.1",
                "KEY_FILE": f"{folder}/mesh.key",
            },
        )
        node = stack.enter_context(
            subprocess.Popen(
                [*there, BIN, "run", *(f"--set={k}={v}" for k, v in settings.items())], stderr=subprocess.DEVNULL
            )
        )
        stack.callback(node.terminate)
        app = stack.enter_context(
            subprocess.Popen(
                [*there, BIN, "demo", "serve", "--version", "v1", "--listen", "127.0.0.1:9000"],
                stdout=subprocess.DEVNULL,
            )
        )
        stack.callback(app.terminate)

        def status(service):
            return run(
                *there,
                "curl",
                "-so",
                os.devnull,
                "-w",
                "%{http_code}",
                "--noproxy",
                "",
                "-x",
                "127.0.0.1:4140",
                f"http://{service}/healthz",
                check=False,
            )

        wait_for(
            "the containers to be reached", lambda: (status("triage"), status("billing")) == ("200", "403"), pause_s=1
        )
        run(BIN, "register", "shipping", "127.0.0.1:9000", "--socket", settings["admin.socket"])
        assert [p.get(name, "http://shipping/") for name in ("triage", "billing")] == ["200", "403"]
    ok("with machines.yaml, another machine joins; calls pass both ways, and a container keeps its identity there")


def test(kind):
    with contextlib.ExitStack() as stack:
        shutil.rmtree(PROJECT, ignore_errors=True)
        shutil.copytree(EXAMPLE, PROJECT)
        p = kind(stack)
        stack.callback(p.down)
        import_gossamer(p.engine)
        try:
            for check in (
                it_starts,
                only_triage_calls_the_specialists,
                scaling_fails_no_request,
                a_service_a_canary_and_a_key_are_added_under_load,
                it_survives_restarts,
                a_budget_stops_one_container,
                another_machine_joins,
            ):
                check(p)
        except BaseException:
            print(p.compose("logs", "--tail", "30"))
            raise


def main():
    if os.geteuid() != 0:
        print("skipped: this test needs root")
        return 77
    engines = {"docker": Docker, "podman": Podman}
    if set(sys.argv[1:]) - set(engines):
        sys.exit(__doc__)
    (WORK / "networks").mkdir(parents=True, exist_ok=True)
    try:
        for name in sys.argv[1:] or engines:
            print(f"---- {name}", flush=True)
            test(engines[name])
    except counterparts.Missing as why:
        print(f"skipped: {why}")
        return 77
    return 0


if __name__ == "__main__":
    sys.exit(main())
