#!/usr/bin/python3
"""Builds the files of a release, serves them on this machine, and follows the page "Install". It needs root and Debian 12.

    ./run outside release [PART...]

Without a PART, it runs all of them, in about half an hour. The others use the files that `build` has left in build-release/.
"""

import contextlib
import filecmp
import gzip
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

import counterparts
from kube import lab
from kube.lab import ROOT, report, run

FILES = ROOT / "build-release"
VM, ENGINE = counterparts.HERE / "vm", counterparts.HERE / "engine"
PAGE = (ROOT / "docs/install/linux.md").read_text()
ANSWER = r"web.*v1"  # of the sample service


def one(pattern):
    (file,) = FILES.glob(pattern)
    return file


def steps(*headings):
    """A script with the commands of these sections. Only the address of the files differs from the page."""
    definitions = re.search(r"^repository=.*\nfiles=.*\nget\(\).*\n", PAGE, re.M)[0]  # each form needs these lines
    sections = [PAGE.replace(definitions, "").split(f"\n## {heading}\n")[1].split("\n## ")[0] for heading in headings]
    commands = "".join(
        block for section in sections for block in re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)
    )
    return f'set -e; unset no_proxy NO_PROXY http_proxy; cd "$(mktemp -d)"\n{definitions}files=http://127.0.0.1:8099\n{commands}'


@contextlib.contextmanager
def serving(pid_file, folder=FILES):
    """Serves the files on the loopback address of a machine's network."""
    enter = "nsenter", "--net", "--target", pid_file.read_text().strip()
    with subprocess.Popen(
        [*enter, sys.executable, "-um", "http.server", "-b", "127.0.0.1", "-d", folder, "8099"],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    ) as server:
        try:
            server.stdout.readline()
            yield
        finally:
            server.terminate()


def expect_answer(what, output):
    report(what, re.search(ANSWER, output.splitlines()[-1]), output.splitlines()[-1])


# ---- the parts ----


def build():
    shutil.rmtree(FILES, ignore_errors=True)
    lab.cluster("install")  # for helm
    subprocess.run([ROOT / "run", "release"], check=True)


def files():
    run(counterparts.conda("actionlint=1.7.12") / "bin/actionlint", *(ROOT / ".github/workflows").iterdir())
    report("the workflows pass actionlint", True)
    names = [line.split()[1] for line in (FILES / "SHA256SUMS").read_text().splitlines()]
    report(
        "each file has an SBOM",
        all(name.endswith(".cdx.json") or f"{name}.cdx.json" in names for name in names),
        len(names) // 2,
    )
    openssl = run("dpkg-query", "-Wf", "${source:Version}", "libssl-dev:amd64")
    for sbom in one("*-linux-amd64.cdx.json"), one("*-image-amd64*.cdx.json"):
        found = json.loads(
            run(
                counterparts.conda("syft=1.44.0") / "bin/syft",
                "-q",
                "convert",
                sbom,
                "-o",
                "json",
                env={**os.environ, "SYFT_CHECK_FOR_APP_UPDATE": "false"},
            )
        )
        report(
            f"syft finds Debian's OpenSSL in {sbom.name}",
            found["distro"]["id"] == "debian"
            and ("deb", "openssl", openssl) in [(a["type"], a["name"], a["version"]) for a in found["artifacts"]],
        )


def machines():
    """The machines have no route out, so their image already has the libraries that apt would add."""
    pid = pathlib.Path(os.environ.get("VM_HOME", "/tmp/gossamer-vms"), "vms/release/pid")
    for form in "The package", "The single binary":
        try:
            run(VM, "up", "release", "10.52.0.76")
            lab.wait(
                "the boot, which empties /tmp",
                lambda: lab.attempt(VM, "sh", "release", "systemctl is-active multi-user.target")[0] == 0,
            )
            run(VM, "sh", "release", "! command -v cc && ! command -v gcc && ! command -v gossamer")
            with tempfile.TemporaryDirectory() as damaged, serving(pid, damaged):
                for file in FILES.iterdir():
                    pathlib.Path(damaged, file.name).write_bytes(file.read_bytes() + b"\n")
                status, output = lab.attempt(VM, "sh", "release", steps(form))
                report(
                    f"{form.lower()} is refused if the download is damaged", status != 0 and "did NOT match" in output
                )
            with serving(pid):
                expect_answer(
                    f"{form.lower()} carries a call", run(VM, "sh", "release", steps(form, "Try one machine"))
                )
        finally:
            lab.attempt(VM, "rm", "release")


def compose():
    with tempfile.TemporaryDirectory() as home:
        os.environ["ENGINE_HOME"] = home
        try:
            run(ENGINE, "up")
            with serving(pathlib.Path(home, "pid")):
                expect_answer(
                    "the image carries a call under Docker Compose", run(ENGINE, "run", "sh", "-c", steps("The image"))
                )
            labels = run(
                ENGINE, "run", "sh", "-c", "docker inspect --format '{{json .Config.Labels}}' $(docker images --quiet)"
            )
            report(
                "it has OCI's labels",
                {key.removeprefix("org.opencontainers.image.") for key in json.loads(labels)}
                >= {"title", "description", "version", "revision", "created", "licenses"},
            )
        finally:
            run(ENGINE, "down")


def helm():
    with lab.running("ptp"), serving(lab.HOME / "0/pid"):
        lab.image.write_bytes(gzip.decompress(one("*-image-amd64.tar.gz").read_bytes()))
        lab.cluster("import", lab.image)
        lab.cluster("node", 0, "sh", "-c", steps("The chart"))
        ns = lab.namespace("shop")
        lab.apply(
            ns,
            lab.STRICT,
            lab.service("web"),
            lab.pod("web", 2),
            lab.client("client", 1),
            lab.client("stranger", 1, labels={lab.LABEL: "disabled"}),
        )
        pods = lab.ready(ns, 3)
        lab.expect(
            "the chart carries a call between two Nodes, which STRICT refuses without the mesh",
            lambda: [pods[name].reaches("http://web/") for name in ("client", "stranger")],
            [True, False],
        )


def tests():
    report(
        "the binary passes the black-box tests and a short soak",
        subprocess.run([ROOT / ".ci/release", "test"]).returncode == 0,
    )


def rebuild():
    with tempfile.TemporaryDirectory() as again:
        subprocess.run(
            [ROOT / ".ci/release", "build", "amd64"],
            check=True,
            env={**os.environ, "RELEASE_DIR": again, "GOSSAMER_PROFILE": one("*.profile.tar.gz")},
        )
        for file in one("*-linux-amd64"), one("*-image-amd64.tar.gz"), one("*.deb"):
            report(
                f"the same profile gives the same {file.name}",
                filecmp.cmp(file, pathlib.Path(again, file.name), shallow=False),
            )


def main():
    parts = {part.__name__: part for part in (build, files, machines, compose, helm, tests, rebuild)}
    if set(sys.argv[1:]) - set(parts):
        sys.exit(f"{__doc__}\nThe parts are: {', '.join(parts)}")
    if os.geteuid() != 0:
        print("skipped: this test needs root")
        return 77
    for name in sys.argv[1:] or parts:
        print(f"---- {name}", flush=True)
        parts[name]()
    print(f"{lab.results.count(True)} passed, {lab.results.count(False)} failed")
    return False in lab.results


if __name__ == "__main__":
    sys.exit(main())
