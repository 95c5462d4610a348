#!/usr/bin/env python3
"""requirements.py - `./run` names what a system lacks before it installs anything, and its lowest versions
are those of meson.build and of the page for packagers.

Scripts stand in for apt and the other tools, so that the result does not depend on this machine."""

import pathlib
import re
import shutil
import subprocess
import tempfile

TOP = pathlib.Path(__file__).resolve().parents[2]
PACKAGES = "mesh/install/packages.sh"
RUN = (TOP / PACKAGES).read_text()
BASICS = "sh cat sed sort tr grep dirname mktemp rm date env".split()
CONTAINER = "docker run --rm"
# As in Debian testing, libmsgpack-dev is only an alias.
APT_CACHE = """
[ "$*" != 'showpkg libmsgpack-dev' ] || printf 'Reverse Provides: \\nlibmsgpack-c-dev 7.0.2-1 (= 7.0.2-1)\\n'
[ "$1" = policy ] || exit 0
shift
for package; do
    case $package in {candidates} node-* | libmsgpack-dev) version='(none)' ;; *) version=1:99.0~rc-1 ;; esac
    printf '%s:\\n  Candidate: %s\\n' "$package" "$version"
done
"""


def setup(**programs):
    """Runs `./run setup` with only these scripts and the basic tools. Returns its status and its messages."""
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        for program in BASICS:
            (folder / program).symlink_to(shutil.which(program))
        for program, text in programs.items():
            path = folder / program.replace("_", "-")
            path.write_text(f"#!/bin/sh\n{text}\n")
            path.chmod(0o755)
        # This copy sees none of the files that the real one has found or unpacked on this machine.
        shutil.copy(TOP / "run", folder)
        (folder / PACKAGES).parent.mkdir(parents=True)
        (folder / PACKAGES).write_text(RUN.replace("/usr/share/", "/nonexistent/").replace("/usr/bin/python3", "true"))
        done = subprocess.run(["sh", folder / "run", "setup"], env={"PATH": name}, capture_output=True, text=True)
        calls = folder / "calls"
        return done.returncode, done.stderr + (calls.read_text() if calls.exists() else "")


def lacks(text):
    return re.findall(r"^  the (.*)", text, re.M)


def with_apt(candidates="", uid=0):
    """No package is installed. `candidates` has cases for the packages that apt lacks or has in another version."""
    return setup(
        id=f"echo {uid}",
        dpkg="echo amd64",
        dpkg_query="exit 1",
        apt_get='echo "apt-get $*" >>"${0%/*}/calls"',
        apt_cache=APT_CACHE.format(candidates=candidates),
    )


def check_without_apt():
    tools = dict.fromkeys("cc ninja protoc_gen_c openssl ip nft".split(), "") | {"meson": "echo 1.10.0"}
    status, text = setup(**tools, pkg_config="echo 99.0")
    assert status == 0 and "the dashboard will lack" in text, text
    status, text = setup(**tools, pkg_config="case $2 in libuv) echo 1.9.0 ;; cjose) exit 1 ;; *) echo 99 ;; esac")
    assert status == 77 and CONTAINER in text, text
    assert lacks(text) == [
        "library libuv 1.44 or later: this system has 1.9.0",
        "library cjose 0.6.2 or later: not found",
    ]


def check_with_apt():
    status, text = with_apt()
    assert status == 0 and " install --no-install-recommends gcc " in text, text
    assert " python3-pytest " in text, text  # PATH has no newer Python here
    status, text = with_apt("libjs-chart.js) version=none ;;")
    assert status == 0 and "libjs-chart.js" not in text, text
    status, text = with_apt("meson) version=0.61.2-1 ;; libllhttp-dev) version=none ;;")
    assert status == 77 and CONTAINER in text and " install " not in text, text
    assert lacks(text) == [
        "program meson 1.0.0 or later: this system has 0.61.2-1",
        "library libllhttp 9.2.1 or later: not found",
    ]
    status, text = with_apt(uid=1000)
    assert status == 77 and CONTAINER in text and "Missing: gcc " in text, text


def check_versions():
    table = RUN.replace("$llhttp_version", re.search(r"^llhttp_version=(\S+)", RUN, re.M)[1])
    ours = dict(re.findall(r'^\S+ +(?:library|program) +([^ ,\n]+)\S* +([\d.]+)"?$', table, re.M))
    meson = "".join((TOP / folder / "meson.build").read_text() for folder in (".", "proxy", "tests/unit"))
    built = dict(re.findall(r"dependency\((?:portable \? \S+ : )?'(.*?)'.*version: '>=(.*?)'", meson))
    built["meson"] = re.search(r"meson_version: '>=(.*?)'", meson)[1]
    assert built.pop("libcrypto") == built["libssl"]
    page = (TOP / "docs/reference/packaging.md").read_text()
    rows = re.findall(r"^\| (\S+) \| (?:`(.*?)`.*?)? ?\| ([\d.]+) \|", page, re.M)
    assert ours == built == {module or name: version for name, module, version in rows}, (ours, built, rows)
    for option in re.findall(r"^option\('(\w+)'", (TOP / "meson_options.txt").read_text(), re.M):
        assert f"`{option}`" in page, option


check_without_apt()
check_with_apt()
check_versions()
