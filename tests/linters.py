#!/usr/bin/env python3
"""linters.py - runs clang-tidy, ruff's strict rules, mypy and Biome on the files that are not exempt.

    linters.py BUILD_DIR [FILE...]   check these files, or all; 1 if a tool finds something or is missing
    linters.py --tools [FILE...]     print the tools that these files need, which ./run lint installs
    linters.py --follow              record in the list which exempt files git has seen moved or deleted
    linters.py --self-test           prove that each tool can fail, and that exempt files stay exempt

.ci/lint/ has the rules, and the list of exempt files. A check reads only that list, and not git, so it
gives the same result in a shallow clone and in an archive.
"""

import concurrent.futures
import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
RULES = ROOT / ".ci/lint"
EXEMPT = ".ci/lint/exempt.txt"
EXEMPT_SHA256 = "959d61bc417f18405897a92a9b0b551ac26df4bb8ccb0654e978d0a58e523e85"  # of its first column
NOT_EXEMPT = "-"
PROGRAMS = {
    "clang-tidy": "clang-tidy-22",
    "ruff": ROOT / "build-tools/format/bin/ruff",
    "mypy": ROOT / "build-tools/mypy/bin/mypy",
    "biome": ROOT / "build-tools/biome/node_modules/.bin/biome",
}
ANALYZER_STEPS = 25000  # as in analyzer.py
DIAGNOSTIC = re.compile(r"^(?=\S.*:\d+:\d+: (?:error|warning): )", re.M)

# ---- which files ----


def tools_for(path):
    suffix = Path(path).suffix
    if suffix in (".c", ".h"):
        return ["clang-tidy"]
    if suffix == ".py":
        return ["ruff"] if path.startswith("tests/") else ["ruff", "mypy"]
    return ["biome"] if suffix in (".js", ".mjs", ".cjs") else []


def sources(root):
    """Without build directories and what else the tools and tests leave behind."""
    for directory, subdirectories, names in os.walk(root):
        subdirectories[:] = [
            name
            for name in subdirectories
            if name not in (".git", ".venv", "node_modules", "corpus")
            and not (directory == str(root) and name.startswith("build"))
            and not Path(directory, name, "build.ninja").exists()
        ]
        yield from filter(tools_for, (str(Path(directory, name).relative_to(root)) for name in names))


def read_exempt(root):
    """Maps the first path of each old file to its present path, or to NOT_EXEMPT."""
    rows = [line.split() for line in (root / EXEMPT).read_text().splitlines() if line and line[0] != "#"]
    return {row[0]: row[-1] for row in rows}


def checksum(exempt):
    return hashlib.sha256("\n".join(exempt).encode()).hexdigest()


def list_problems(root, exempt, sha256):
    if checksum(exempt) != sha256:
        yield f"{EXEMPT}: its first column has changed: restore it, because no other file can become exempt"
    for first, path in exempt.items():
        if path != NOT_EXEMPT and not (root / path).is_file():
            yield (
                f"{EXEMPT}: {path} is gone: stage the change and run ./run format, "
                f"or write `{first} NEW_PATH` or `{first} {NOT_EXEMPT}`"
            )


def plan(root, named=()):
    """Maps each tool to the files that it checks."""
    files = {}
    for path in sorted(set(named or sources(root)) - set(read_exempt(root).values())):
        for tool in tools_for(path):
            files.setdefault(tool, []).append(path)
    return files


def follow(root):
    def git(*arguments):
        return subprocess.run(["git", *arguments], cwd=root, capture_output=True, text=True, check=False).stdout

    def whereabouts(path):
        """Looks at the staged changes, and then at all changes since the commit that removed the path."""
        for base in "HEAD", git("log", "-1", "--format=%H", "--", path).strip() + "^":
            for line in git("diff", "--cached", "--name-status", "--find-renames", base, "--").splitlines():
                status, old, *new = line.split("\t")
                if old == path and status[0] in "RD":
                    return new[0] if new else NOT_EXEMPT
        return path

    text = before = (root / EXEMPT).read_text()
    for first, path in read_exempt(root).items():
        if path != NOT_EXEMPT and not (root / path).is_file() and (now := whereabouts(path)) != path:
            text = re.sub(rf"^{re.escape(first)}( .*)?$", f"{first} {now}", text, flags=re.M)
    if text != before:
        (root / EXEMPT).write_text(text)


# ---- the tools; each returns its findings, or "" ----


def run(root, tool, *arguments):
    p = subprocess.run(
        [PROGRAMS[tool], *arguments], cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    return (p.stdout or f"{tool} has exited with {p.returncode}\n") if p.returncode else ""


def compiler_flags(root, build, path):
    """A header, or a file that this build leaves out, gets the flags of the nearest file that is built."""
    entries = json.loads((build / "compile_commands.json").read_text())
    entry = max(entries, key=lambda e: len(os.path.commonpath([os.path.normpath(build / e["file"]), root / path])))
    flags = [a for a in shlex.split(entry["command"]) if a.startswith(("-I", "-isystem", "-D", "-std="))]
    return [f"-I{build / a[2:]}" if a.startswith("-I") else a for a in flags if "FORTIFY" not in a]


def clang_tidy(root, build, path):
    options = [f"--config-file={RULES / 'clang-tidy.yaml'}", "--quiet", "--header-filter=^$"]
    if path.startswith("tests/"):  # the analyzer does not know that a failed assertion of cmocka ends the test
        options.append("--checks=-clang-analyzer-*")
    flags = [*compiler_flags(root, build, path), "-xc", "-w", "-DGS_DEBUG"]
    flags += ["-Xclang", "-analyzer-config", "-Xclang", f"max-nodes={ANALYZER_STEPS}"]
    output = run(root, "clang-tidy", *options, root / path, "--", *flags)
    _, *findings = DIAGNOSTIC.split(output)
    if not findings or "[clang-diagnostic-error]" in output:
        return output
    # The header filter lets a finding pass if one of its notes is in our file.
    old = {root / path for path in read_exempt(root).values()}
    places = [(root / finding.partition(":")[0]).resolve() for finding in findings]
    return "".join(f for f, place in zip(findings, places) if place.is_relative_to(root) and place not in old)


def ruff(root, _build, path):
    return run(root, "ruff", "check", "--quiet", "--no-cache", "--config", RULES / "ruff.toml", path)


def mypy(root, build, path):
    """The packages that examples import are not installed, and the errors of imported files are their own."""
    options = ["--strict", "--python-version=3.11", "--ignore-missing-imports", "--follow-imports=silent"]
    return run(root, "mypy", *options, f"--cache-dir={build / 'mypy' / path}", path)


def biome(root, _build, path):
    return run(root, "biome", "lint", "--error-on-warnings", "--colors=off", f"--config-path={RULES}", path)


CHECKS = {"clang-tidy": clang_tidy, "ruff": ruff, "mypy": mypy, "biome": biome}


def check(root, build, named=(), sha256=EXEMPT_SHA256):
    """Returns the findings, each with its tool and file."""
    found = [("exempt", EXEMPT, text + "\n") for text in list_problems(root, read_exempt(root), sha256)]
    jobs = []
    for tool, paths in plan(root, named).items():
        if shutil.which(PROGRAMS[tool]):
            jobs += [(tool, path) for path in paths]
        else:
            found.append((tool, paths[0], f"{PROGRAMS[tool]} is not installed: run ./run lint --install\n"))
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        results = pool.map(lambda job: CHECKS[job[0]](root, build, job[1]), jobs)
        return found + [(*job, text) for job, text in zip(jobs, results) if text]


# ---- self-test ----

BAD_C = "int\ntwice(int x)\n{\n    if (x > 0);\n    return 2 * x;\n}\n"
BAD_HEADER = "#pragma once\nstatic inline int\nload(const int *p)\n{\n    if (!p);\n    return *p;\n}\n"
BAD_PYTHON = "def pairs() -> object:\n    return dict(a=1)\n"
UNTYPED_PYTHON = "def twice(x):\n    return 2 * x\n"
BAD_JS = "export const same = (a, b) => a == b;\n"
OLD = {"old.c": BAD_C, "old.h": BAD_HEADER, "old.js": BAD_JS, "old.py": BAD_PYTHON + "\n\n" + UNTYPED_PYTHON}
GOOD = {
    "good.c": '#include "old.h"\nint\nnothing(void)\n{\n    return load(0);\n}\n',
    "good.h": "#pragma once\nint nothing(void);\n",
    "good.js": "export const same = (a, b) => a === b;\n",
    "good.py": "import old\n\nPAIRS: object = old.pairs()\n",
    "tests/untyped.py": UNTYPED_PYTHON,
}
BAD = {  # file: its text, the tool that must fail, and the rule that it must name
    "a.c": (BAD_C, "clang-tidy", "bugprone-suspicious-semicolon"),
    "a.h": (BAD_HEADER, "clang-tidy", "bugprone-suspicious-semicolon"),
    "null.c": ("int\nf(void)\n{\n    int *p = 0;\n    return *p;\n}\n", "clang-tidy", "core.NullDereference"),
    "broken.c": ('#include "gone.h"\n', "clang-tidy", "clang-diagnostic-error"),
    "tests/a.c": (BAD_C, "clang-tidy", "bugprone-suspicious-semicolon"),
    "a.py": (BAD_PYTHON, "ruff", "dict()"),
    "tests/a.py": (BAD_PYTHON, "ruff", "dict()"),
    ".ci/untyped.py": (UNTYPED_PYTHON, "mypy", "no-untyped-def"),
    "a.js": (BAD_JS, "biome", "noDoubleEquals"),
    "tests/a.mjs": (BAD_JS, "biome", "noDoubleEquals"),
}


def self_test_cases(root):
    """Yields what each case proves, the findings, and the tools and files that they must name."""
    sha256 = checksum(OLD)

    def write(files):
        for path, text in files.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(text)

    def findings(*named):
        return check(root, root / "build", named, sha256)

    def git(*arguments):
        subprocess.run(["git", "-c", "user.name=a", "-c", "user.email=a@b", *arguments], cwd=root, check=True)

    listed = "".join(f"{path}\n" for path in OLD)
    commands = [{"directory": str(root / "build"), "file": str(root / "old.c"), "command": "cc -std=gnu2x -I.."}]
    write({**OLD, **GOOD, EXEMPT: listed, "build/compile_commands.json": json.dumps(commands), "build/a.c": BAD_C})
    yield "old files and good ones pass", findings(), []

    write({path: text for path, (text, _, _) in BAD.items()})
    found = [(tool, path, text) for tool, path, text in findings() if path not in BAD or BAD[path][2] in text]
    yield "each tool can fail", found, [(tool, path) for path, (_, tool, _) in BAD.items()]
    yield "only named files are checked", findings("a.js", "old.c", "good.h"), [("biome", "a.js")]
    for path in [*BAD, *GOOD]:
        (root / path).unlink()

    write({"a.js": BAD_JS, EXEMPT: listed + "a.js\n"})
    yield "no file can join the list", findings(), [("exempt", EXEMPT)]
    write({"a.js": GOOD["good.js"], EXEMPT: listed})
    installed, PROGRAMS["biome"] = PROGRAMS["biome"], root / "gone"
    yield "a missing tool fails", findings(), [("biome", "a.js")]
    PROGRAMS["biome"] = installed

    git("init", "--quiet")
    git("add", *OLD)
    git("commit", "--quiet", "--no-gpg-sign", "--message=old")
    git("mv", "old.c", "tests/moved.c")
    git("commit", "--quiet", "--no-gpg-sign", "--message=moved")
    git("mv", "old.py", "renamed.py")
    git("rm", "--quiet", "old.js")
    yield "stale entries fail", findings("a.js"), [("exempt", EXEMPT)] * 3
    follow(root)
    shutil.rmtree(root / ".git")
    yield "moved files stay exempt, without git", findings(), []
    write({"old.c": BAD_C, "old.js": BAD_JS})
    yield "a new file at an old path is checked", findings(), [("clang-tidy", "old.c"), ("biome", "old.js")]


def self_test():
    if missing := [str(program) for program in ("git", *PROGRAMS.values()) if not shutil.which(program)]:
        print(f"SKIPPED, not installed: {', '.join(missing)}; run ./run lint --install")
        return 77
    count = failed = 0
    with tempfile.TemporaryDirectory() as root:
        for what, found, wanted in self_test_cases(Path(root).resolve()):
            count += 1
            if sorted(finding[:2] for finding in found) != sorted(wanted):
                failed += 1
                print(f"self-test: {what}: wanted {wanted}, but found:", *found, sep="\n")
    print(f"linters self-test: {count} checks, {failed} failed")
    return 1 if failed else 0


def main(first, *names):
    if first == "--self-test":
        return self_test()
    if first == "--follow":
        return follow(ROOT)
    named = [os.path.relpath(Path(name).resolve(), ROOT) for name in names]
    for name, path in zip(names, named):
        if path.startswith("../") or not (ROOT / path).is_file():
            return f"linters: {name} is not a file of the repository"
    files = plan(ROOT, named)
    if first == "--tools":
        return print(*files)
    found = check(ROOT, Path(first).resolve(), named)
    print("".join(text for _, _, text in found), end="")
    counts = ", ".join(f"{tool} {len(paths)}" for tool, paths in files.items())
    print(f"linters: files checked: {counts or 'none is new'}; {len(found)} with findings")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
