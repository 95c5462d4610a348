#!/usr/bin/env python3
"""outdated.py - `./run release` stops before it builds, unless it knows that its libraries are current.

Scripts stand in for apt, so that the result does not depend on the state of this machine."""

import os
import pathlib
import subprocess
import tempfile

TOP = pathlib.Path(__file__).resolve().parents[2]
SECURITY = " release v=12,o=Debian,a=stable-security,l=Debian-Security,c=main"
# Only `update` may fail. The machine may lack a package that the release installs before its check.
APT_GET = """#!/bin/sh
case "$*" in
*' update') exit {update_status} ;;
esac
"""
APT_CACHE = """#!/bin/sh
case $2 in
'') echo '{sources}' ;;
libssl-dev) echo '  Candidate: 99.0-1' ;;
*) echo '  Candidate: 0' ;;
esac
"""


def refusal(update_status=0, sources=SECURITY):
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        for program, text in (
            ("apt-get", APT_GET.format(update_status=update_status)),
            ("apt-cache", APT_CACHE.format(sources=sources)),
        ):
            (folder / program).write_text(text)
            (folder / program).chmod(0o755)
        env = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}", "RELEASE_DIR": str(folder / "out")}
        done = subprocess.run([TOP / "run", "release"], env=env, capture_output=True, text=True, timeout=60)
        assert done.returncode == 1 and not list((folder / "out").iterdir()), done
        return done.stderr


text = refusal()
assert "but Debian has 99.0-1" in text and text.endswith("sudo apt-get install --only-upgrade libssl-dev\n"), text
assert "sudo apt-get update" in refusal(update_status=100)
assert "security updates" in refusal(sources="")
