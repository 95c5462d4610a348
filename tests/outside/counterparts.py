"""Gets the programs of other projects. Each is built once, into the folder `outside` of the build."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "net"))

from lib.wait import BIN  # noqa: E402

FOLDER = pathlib.Path(os.environ.get("GOSSAMER_OUTSIDE") or pathlib.Path(BIN).parent / "outside")
PRIVATE = sys.executable, "-B", HERE.parent / "net" / "private.py", "--pids"  # runs a command without a route out
SYSTEM_PYTHON = "/usr/bin/python3"  # for counterparts that cannot be installed for Python 3.15 yet
PYTHON_PACKAGES = ["grpcio==1.86.1", "grpcio-health-checking==1.86.1", "grpcio-reflection==1.86.1"]
GUEST_PACKAGES = [*PYTHON_PACKAGES, "aiohttp==3.14.5", "httpx==0.29.0", "openai==3.80.0"]
SYSTEM_PACKAGES = (HERE.parents[1] / "examples" / "agents" / "requirements.txt").read_text().split()
PRICE_PACKAGES = ["genai-prices==0.4.3"]
BILL_PACKAGES = [*SYSTEM_PACKAGES, "anthropic==2.25.0", "google-genai==3.12.0", *PRICE_PACKAGES]
OTEL_PACKAGES = [
    *(package for package in SYSTEM_PACKAGES if not package.startswith("fastmcp=")),
    "fastmcp==4.2.0",  # later ones need a newer opentelemetry-api than the instrumentation for Starlette allows
    *(f"opentelemetry-{name}==0.66b1" for name in ("distro", "instrumentation-httpx", "instrumentation-starlette")),
]
OTEL_NPM_PACKAGES = ["openai@7.83.0", "@opentelemetry/api@1.10.0", "@opentelemetry/auto-instrumentations-node@0.85.0"]
LITELLM_PACKAGES = ["litellm[proxy]==1.108.22"]
A2A_03_PACKAGES = ["a2a-sdk[http-server]==0.3.26", "uvicorn==0.59.1"]
POOL_PACKAGES = ["psycopg[binary]==3.3.11", "psycopg-pool==3.3.4"]
ROUTER_PACKAGES = ["sglang-router==0.3.2"]
SPIRE_VERSION = "v1.13.3"
AGENT_PACKAGES = ["openai==3.80.0", "anthropic==2.25.0", "mcp==2.4.1", "gguf==0.19.0", "huggingface_hub==2.10.0"]


class Missing(Exception):
    """A counterpart cannot be had. Its tests are skipped with this reason."""


def _cached(name, source):
    """A path that changes with the text that pins the version."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    return FOLDER / f"{name}-{hashlib.sha256(source.encode()).hexdigest()[:12]}"


def _run(*args, **kw):
    if not shutil.which(args[0]):
        raise Missing(f"{args[0]} is not installed")
    p = subprocess.run(args, capture_output=True, text=True, **kw)
    if p.returncode:
        raise Missing(f"{args[0]} {args[1]} failed: {' '.join((p.stdout + p.stderr).split())[-300:]}")
    return p.stdout


def go(module, package, command=("build",), **environment):
    """The program of a package. go/MODULE has the versions."""
    source = HERE / "go" / module
    program = _cached(package.rpartition("/")[2], (source / "go.sum").read_text())
    if not program.exists():
        _run("go", *command, "-buildvcs=false", "-o", program, package, cwd=source, env={**os.environ, **environment})
    return str(program)


def go_source(module, dependency):
    """The folder with the files of a Go module that go/MODULE requires. `module` can also be a folder from go_module()."""
    _run("go", "mod", "download", dependency, cwd=HERE / "go" / module)
    return pathlib.Path(
        subprocess.check_output(
            ["go", "list", "-m", "-f", "{{.Dir}}", dependency], cwd=HERE / "go" / module, text=True
        ).strip()
    )


def go_module(requirement):
    """The folder of an empty module that requires MODULE@VERSION."""
    folder = _cached("module", requirement)
    if not (folder / "go.sum").exists():
        folder.mkdir(exist_ok=True)
        (folder / "go.mod").write_text("module client\n")
        _run("go", "get", requirement, cwd=folder)
    return folder


def go_program(requirement, source):
    """Builds the text `source`. The required module is not optimized, because that takes minutes for a generated SDK."""
    folder, program = go_module(requirement), _cached("program", requirement + source)
    if not program.exists():
        (folder / "main.go").write_text(source)
        _run(
            "go",
            "build",
            "-mod=mod",
            "-buildvcs=false",
            f"-gcflags={requirement.partition('@')[0]}/...=-N -l -dwarf=false",
            "-ldflags=-s",
            "-o",
            program,
            cwd=folder,
        )
    return program


def spire():
    """The folder with spire-server and spire-agent."""
    folder = _cached("spire", SPIRE_VERSION)
    if not (folder / "spire-server").exists():
        folder.mkdir(exist_ok=True)
        (folder / "go.mod").write_text("module spire\n")
        for program in "spire-agent", "spire-server":
            package = f"github.com/spiffe/spire/cmd/{program}"
            _run("go", "get", "-tool", f"{package}@{SPIRE_VERSION}", cwd=folder)
            _run("go", "build", "-buildvcs=false", "-o", program, package, cwd=folder)
    return folder


def conda(package):
    """The folder of a package from conda-forge."""
    folder = _cached(package.partition("=")[0], package)
    if not (folder / "complete").exists():
        _run("micromamba", "create", "-qy", "-p", folder, "-c", "conda-forge", package)
        (folder / "complete").touch()
    return folder


def maven_project(artifact):
    """A pom.xml that depends on GROUP:ARTIFACT:VERSION."""
    names, pom = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>", _cached("pom", artifact)
    pom.write_text(
        f"<project><modelVersion>4.0.0</modelVersion>{names.format('gossamer', 'client', 1)}"
        f"<dependencies><dependency>{names.format(*artifact.split(':'))}</dependency></dependencies></project>"
    )
    return pom


def java(pom=HERE / "java" / "pom.xml"):
    """The command that runs Java with the dependencies of a project. By default, those are gRPC's interoperability tests."""
    classpath = _cached("classpath", pom.read_text())
    if not classpath.exists():
        _run("mvn", "-q", "-B", "-f", pom, "dependency:build-classpath", f"-Dmdep.outputFile={classpath}")
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classpath.read_text()]


def python(packages=PYTHON_PACKAGES, pip_options=(), base=sys.executable):
    """A Python that has these packages. It has the version of `base`."""
    venv = _cached("venv", " ".join([os.path.realpath(base), *packages]))
    if not (venv / "complete").exists():
        _run(base, "-m", "venv", venv)
        _run(str(venv / "bin" / "pip"), "install", "-q", *pip_options, *packages)
        (venv / "complete").touch()
    return str(venv / "bin" / "python")


def litellm_python():
    """A Python that has LiteLLM. Its dependency fastapi-sso has no build for Python 3.15 yet."""
    return python(LITELLM_PACKAGES, base=SYSTEM_PYTHON)


def node():
    """The Node.js of PATH, if it is as new as node/package.json demands."""
    lowest = int(json.loads((HERE / "node" / "package.json").read_text())["engines"]["node"].removeprefix(">="))
    if int(_run("node", "-p", "parseInt(process.versions.node)")) < lowest:
        raise Missing(f"node is older than version {lowest}")
    return pathlib.Path(_run("node", "-p", "process.execPath").strip())


def npm(*packages):
    """A folder whose node_modules has these packages."""
    folder = _cached("npm", " ".join(packages))
    if not (folder / "complete").exists():
        _run("npm", "install", "--ignore-scripts", "--prefix", folder, *packages)
        (folder / "complete").touch()
    return folder


def small_model(layers=0):
    """A file in llama.cpp's format. `layers` cuts the model to that many."""
    name, converter = "HuggingFaceTB/SmolLM2-135M-Instruct", HERE / "agents" / "model.py"
    model = _cached("model", f"{name} {layers} {converter.read_text()}")
    if not model.exists():
        _run(python(AGENT_PACKAGES), converter, name, model.with_suffix(".part"), str(layers))
        model.with_suffix(".part").rename(model)
    return model


def llama_server(layers=0):
    """The command that runs llama.cpp's server with the small model."""
    return [conda("llama.cpp=9222=cpu*") / "bin" / "llama-server", "--model", small_model(layers)]


def sglang_router():
    """The command that runs SGLang's router for model servers. Its dependency orjson has no build for Python 3.15 yet."""
    return [pathlib.Path(python(ROUTER_PACKAGES, base=SYSTEM_PYTHON)).with_name("sglang-router"), "launch"]


def guest_files():
    """A folder with the programs in guest/ and all that they need, for machines with Debian 12."""
    folder = _cached("guest", " ".join(GUEST_PACKAGES))
    if not (folder / "complete").exists():
        _run(
            str(pathlib.Path(python()).with_name("pip")),
            "install",
            "-q",
            "--upgrade",
            "--target",
            folder / "python",
            "--python-version",
            "3.11",
            "--only-binary",
            ":all:",
            *GUEST_PACKAGES,
        )
        (folder / "complete").touch()
    shutil.copytree(HERE / "guest", folder, dirs_exist_ok=True)
    shutil.copy(go("grpcurl", "github.com/fullstorydev/grpcurl/cmd/grpcurl"), folder / "grpcurl")
    _run("go", "build", "-o", "get-go", "get.go", cwd=folder, env={**os.environ, "CGO_ENABLED": "0"})
    _run("musl-gcc", "-static", "-o", "get-musl", "get.c", cwd=folder)
    return folder


def debian(*packages):
    """A folder with the files of Debian packages, and of their missing dependencies. Installing would start servers."""
    folder = _cached(packages[0], " ".join(packages))
    if not (folder / "complete").exists():
        folder.mkdir(exist_ok=True)
        simulate = "apt-get", "install", "-s", "--no-install-recommends", *packages
        _run(*simulate)
        missing = re.findall(r"^Inst (\S+) \(", subprocess.check_output(simulate, text=True), re.M)
        _run("apt-get", "download", *{*packages, *missing}, cwd=folder)
        for archive in folder.glob("*.deb"):
            _run("dpkg-deb", "-x", archive, folder)
            archive.unlink()
        (folder / "complete").touch()
    return folder


# ---- each of these takes a pinned package, and returns it with the newest version of its registry ----


def newest_python(pin, base=sys.executable):
    """The version that `pip install` would choose. A newer one may need a dependency that is not published yet."""
    name = pin.partition("==")[0]
    plan = _run(
        python(["pip"], base=base),
        "-m",
        "pip",
        "install",
        "-q",
        "--dry-run",
        "--ignore-installed",
        "--prefer-binary",
        "--report",
        "-",
        name,
    )
    return (
        name
        + "=="
        + next(package["metadata"]["version"] for package in json.loads(plan)["install"] if package["requested"])
    )


def newest_npm(pin):
    name = pin.rpartition("@")[0]
    return name + "@" + _run("npm", "view", name, "version").strip()


def newest_go(pin):
    """Stays within the major version, because that is a part of a module's name."""
    return "@".join(_run("go", "list", "-m", pin.partition("@")[0] + "@latest", cwd="/").split())


def newest_maven(pin):
    name = pin.rpartition(":")[0]
    dependencies = _run("mvn", "-B", "-U", "-f", maven_project(f"{name}:RELEASE"), "dependency:list")
    return name + ":" + re.search(rf"{name}:jar:(\d[^:]*)", dependencies)[1]


def newest_conda(pin):
    name, _, build = pin.split("=")
    found = json.loads(_run("micromamba", "search", "--json", "-c", "conda-forge", f"{name}=*={build}"))["result"][
        "pkgs"
    ]
    version = max((package["version"] for package in found), key=lambda v: [int(n) for n in re.findall(r"\d+", v)])
    return f"{name}={version}={build}"
