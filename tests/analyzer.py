#!/usr/bin/env python3
"""analyzer.py BUILD_DIR [FILE...] - runs clang's static analyzer on the product, or on these files.

It takes the include paths and macros of each file from the build, and exits with 1 if it finds
anything. If a finding is on a path that cannot happen, state the reason as an assertion: the
analyzer follows those, and the next reader needs the same fact.
"""

import concurrent.futures
import json
import os
import pathlib
import shlex
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
PRODUCT = ("gossip/", "proxy/", "mesh/")
# The steps that the analyzer takes from each function. Its default of 225,000 takes four times as long. Try that by hand now and then.
STEPS = int(os.environ.get("ANALYZER_STEPS", 25000))


def analyze(entry):
    """Returns the findings, each with the path that leads to it."""
    flags = [
        a
        for a in shlex.split(entry["command"])
        if a.startswith(("-I", "-isystem", "-D", "-std=")) and "FORTIFY" not in a
    ]
    p = subprocess.run(
        [
            "clang",
            "--analyze",
            "--analyzer-output",
            "text",
            "-Xclang",
            "-analyzer-config",
            "-Xclang",
            f"max-nodes={STEPS}",
            "-DGS_DEBUG",
            *flags,
            entry["file"],
        ],
        cwd=entry["directory"],
        stderr=subprocess.PIPE,
        text=True,
    )
    return p.stderr or (f"{entry['file']}: clang has exited with {p.returncode}\n" if p.returncode else "")


def main(build, *chosen):
    entries = {
        os.path.relpath(os.path.join(e["directory"], e["file"]), ROOT): e
        for e in json.loads(pathlib.Path(build, "compile_commands.json").read_text())
    }
    paths = chosen or [path for path in entries if path.startswith(PRODUCT)]
    failed = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for findings in pool.map(analyze, [entries[path] for path in paths]):
            print(findings, end="", flush=True)
            failed += bool(findings)
    print(f"analyzer: {len(paths)} files, {failed} with findings")
    return 1 if failed or not paths else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
