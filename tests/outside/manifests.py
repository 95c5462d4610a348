#!/usr/bin/env python3
"""Compares `gossamer analyze` with Kubernetes and Istio, on the manifests of public repositories.

Exit: 0 if at least 49 of the 50 drawn documents get the same verdict, and no valid one is refused
for its use of tokens. 1 if not, 77 if it cannot run.
"""

import argparse
import collections
import json
import pathlib
import random
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap

SEED, VALID, INVALID, NEEDED = 16, 35, 15, 49
ROUTING = (
    "VirtualService|DestinationRule|ServiceEntry|HTTPRoute|GRPCRoute",
    r"^apiVersion: *[\"']?(networking\.istio\.io|gateway\.networking\.k8s\.io)/",
)
TOKENS = (
    "RequestAuthentication|AuthorizationPolicy",
    r"^kind: *[\"']?RequestAuthentication|[rR]equestPrincipals:|request\.auth\.",
)
CRDS = (
    "manifests/charts/base/files/crd-all.gen.yaml",
    "config/crd/standard/gateway.networking.k8s.io_httproutes.yaml",
    "config/crd/standard/gateway.networking.k8s.io_grpcroutes.yaml",
)
SAME, UNSUPPORTED = "same verdict", "valid; unsupported"
STRICTER, LAXER, ELSEWHERE = "valid; refused", "invalid; accepted", "invalid; refused for another field"


def skip(why):
    print("manifests: SKIPPED,", why)
    sys.exit(77)


def git(checkout, *args):
    return subprocess.run(["git", "-C", checkout, *args], capture_output=True, text=True, errors="replace").stdout


def find_documents(checkouts, kinds, needed):
    """Distinct documents of YAML files, Markdown and Go strings, without templates: {text: file}."""
    found, kind = {}, f"kind: *[\"']?({kinds})"
    for checkout in checkouts:
        for name in git(checkout, "grep", "-lE", kind, "HEAD", "--", "*.yaml", "*.yml", "*.md", "*.go").splitlines():
            borders = r"^ *---.*$|^ *```.*$" + ("|`" if name.endswith(".go") else "")
            for part in re.split(borders, git(checkout, "show", name), flags=re.M):
                text = textwrap.dedent(part).strip() + "\n"
                if (
                    re.search(f"^{kind}\\b", text, re.M)
                    and re.search(needed, text, re.M)
                    and not re.search(r"\{\{|%[sdvq]\b", text)
                ):
                    found.setdefault(text, name.removeprefix("HEAD:"))
    return dict(sorted(found.items()))


def reference_errors(texts, checkouts, program, folder):
    crds = [folder / f"crd{i}.yaml" for i in range(len(CRDS))]
    for path, file in zip(CRDS, crds):
        file.write_text(max(git(c, "show", f"HEAD:{path}") for c in checkouts) or skip(f"no checkout has {path}"))
    if not program:
        source = shutil.copytree(pathlib.Path(__file__).with_name("verdict"), folder / "verdict")
        program = source / "verdict"
        if not shutil.which("go") or subprocess.run(["go", "build", "-mod=mod"], cwd=source).returncode:
            skip("the reference needs Go and its module proxy")
    out = subprocess.check_output([program, *crds], input=json.dumps(texts), text=True)
    return json.loads(out.splitlines()[-1])  # Istio logs before it


def own_errors(gossamer, text):
    out = subprocess.run([gossamer, "analyze", "-o", "json", "-"], input=text, capture_output=True, text=True)
    assert out.returncode in (0, 1), text + out.stderr
    return json.loads(out.stdout)["errors"]


def is_same_place(reference, errors):
    """Is an error at, in or just around a field that the reference names? Istio's own checks name
    none; for those, --verbose prints both messages."""
    named = re.findall(r"\b(?:spec|metadata)(?:\.[\w-]+|\[\d+\])+", reference)
    fields = [e["field"] for e in errors if "." in e.get("field", "")]
    return all(e.get("line") for e in errors) and (
        not named or any(f.startswith(n) or n.startswith(f) for f in fields for n in named)
    )


def compare(reference, errors):
    if not errors:
        return LAXER if reference else SAME
    if reference:
        return SAME if is_same_place(reference, errors) else ELSEWHERE
    if any(e["code"] != "GS0103" for e in errors):
        return STRICTER
    return UNSUPPORTED


def is_refused_for_tokens(row):
    """Some documents also use what gossamer lacks, such as a Gateway as the target."""
    return (
        row.errors
        and not row.reference
        and not any(
            e["code"] == "GS0103"
            and not re.search(r"jwtRules|Principals|request\.auth", e.get("field", "") + e["message"])
            for e in row.errors
        )
    )


def report(title, rows, is_shown):
    counts = collections.Counter(row.result for row in rows)
    print(f"{title}: {len(rows)} documents, {sum(bool(row.reference) for row in rows)} invalid")
    for result, count in counts.most_common():
        print(f"{count:6}  {result}")
    for row in filter(is_shown, rows):
        ours = "; ".join(f"{e.get('field', '')}: {e['message']}" for e in row.errors)
        print(f"{row.result}\t{row.file}\ttheirs: {' '.join(row.reference.split())}\tours: {ours}")
    return counts[SAME]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gossamer", default="build/gossamer")
    parser.add_argument("--verdict", help="the program of verdict/, if it is built already")
    parser.add_argument("--verbose", action="store_true", help="print the messages of both sides")
    parser.add_argument("checkouts", nargs="*", help="git repositories; they are only read")
    args = parser.parse_args()
    files = find_documents(args.checkouts, *ROUTING) or skip("name the checkouts: see tests/outside/README.md")
    routing = len(files)
    files.update(find_documents(args.checkouts, *TOKENS))
    with tempfile.TemporaryDirectory() as folder:
        references = reference_errors(list(files), args.checkouts, args.verdict, pathlib.Path(folder))
    Row = collections.namedtuple("Row", "file reference errors result")
    rows = []
    for (text, file), reference in zip(files.items(), references):
        errors = own_errors(args.gossamer, text)
        rows.append(Row(file, reference, errors, compare(reference, errors)))
    rows, tokens = rows[:routing], rows[routing:]
    draw = random.Random(SEED)
    drawn = draw.sample([r for r in rows if not r.reference], VALID) + draw.sample(
        [r for r in rows if r.reference], INVALID
    )
    report("all", rows, lambda r: args.verbose and r.result != SAME)
    good = report("drawn", drawn, lambda r: r.result != SAME or (args.verbose and r.reference))
    report("tokens", tokens, lambda r: is_refused_for_tokens(r) or (args.verbose and r.result != SAME))
    return good < NEEDED or any(map(is_refused_for_tokens, tokens))


if __name__ == "__main__":
    sys.exit(main())
