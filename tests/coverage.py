#!/usr/bin/env python3
"""coverage.py BUILD_DIR - reports which lines and branches of the product the tests have reached.

`./run coverage` calls it after the tests, whose processes have left their counters in BUILD_DIR/counters.
It prints a table by folder, and writes BUILD_DIR/unreached.txt and the pages in BUILD_DIR/html.
"""

import collections
import os
import pathlib
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
PRODUCT = [ROOT / folder for folder in ("include", "gossip", "proxy", "mesh")]


def llvm_cov(build, command, *options):
    """The two programs contain all code of the product. Their counts include those of the test programs."""
    plugin = [f"-object={p}" for p in [build / "gossamer-cni"] if p.exists()]
    return subprocess.run(
        [
            "llvm-cov",
            command,
            build / "gossamer",
            *plugin,
            f"-instr-profile={build / 'all.profdata'}",
            *options,
            *PRODUCT,
        ],
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    ).stdout


def read_counts(lcov):
    """Returns {path: {"lines" or "branches": {place: is_reached}}}. A header can appear several times."""
    files = collections.defaultdict(lambda: {"lines": {}, "branches": {}})
    for kind, _, value in (line.partition(":") for line in lcov.splitlines()):
        if kind == "SF":
            counts = files[os.path.relpath(value, ROOT)]
        elif kind in ("DA", "BRDA"):
            place, _, count = value.rpartition(",")
            reached = counts["lines" if kind == "DA" else "branches"]
            reached[place] = reached.get(place, False) or count not in ("0", "-")
    return {
        path: counts for path, counts in files.items() if ROOT / path.partition("/")[0] in PRODUCT
    }  # not llhttp or generated code


def print_table(files):
    def share(reached):
        return f"{100 * sum(reached) / max(len(reached), 1):5.1f} % of {len(reached):6}"

    rows = collections.defaultdict(lambda: {"lines": [], "branches": []})
    for path, counts in files.items():
        for row in os.path.dirname(path), "the product":
            for kind, reached in counts.items():
                rows[row][kind] += reached.values()
    print(f"{'FOLDER':26}{'LINES':21}BRANCHES")
    for name, row in sorted(rows.items()):
        print(f"{name:26}{share(row['lines']):21}{share(row['branches'])}")


def write_unreached(files, to):
    with open(to, "w") as out:
        for path, counts in sorted(files.items()):
            source = (ROOT / path).read_text().split("\n")
            for number in sorted(int(place) for place, is_reached in counts["lines"].items() if not is_reached):
                print(f"{path}:{number}: {source[number - 1]}", file=out)


def main(build):
    # A process that is killed while it creates its file leaves a damaged one, which is skipped.
    subprocess.run(
        ["llvm-profdata", "merge", "--sparse", "--failure-mode=all", "-o", build / "all.profdata", build / "counters"],
        check=True,
    )
    shutil.rmtree(build / "counters")  # several GB
    files = read_counts(llvm_cov(build, "export", "-format=lcov", "-skip-functions"))
    print_table(files)
    write_unreached(files, build / "unreached.txt")
    llvm_cov(
        build,
        "show",
        "-format=html",
        "-show-branches=count",
        "-show-instantiations=false",
        f"-output-dir={build / 'html'}",
    )
    print(f"\nThe lines that no test reaches are in {os.path.relpath(build)}/unreached.txt.")
    print(f"To see them in their files, open {os.path.relpath(build)}/html/index.html.")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]).resolve())
