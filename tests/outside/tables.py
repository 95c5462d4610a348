"""Lists the paths and error codes that the vendors' newest SDKs have, and that apis.def and blame.def lack.

The SDKs are read as files, and none of their code runs. tables_known.txt has the paths that are left out on purpose.
The exit status is 1 if anything else is missing, or if a reader no longer understands its SDK.
"""

import argparse
import ast
import fnmatch
import gzip
import json
import pathlib
import re
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
TABLES = HERE.parents[1] / "proxy" / "agents" / "read"
PACKAGES = ["openai", "anthropic", "google-genai", "botocore", "ollama"]


def texts(folder, *patterns):
    return (f.read_text() for pattern in patterns for f in folder.glob(pattern))


def literals(sources, names):
    """The strings in the Literal types of the fields or aliases with these names."""
    for source in sources:
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.AnnAssign) and getattr(node.target, "id", None) in names:
                parts = [n for part in (node.annotation, node.value) if part for n in ast.walk(part)]
                for part in parts:
                    if isinstance(part, ast.Subscript) and getattr(part.value, "id", None) == "Literal":
                        yield from (n.value for n in ast.walk(part.slice) if isinstance(n, ast.Constant))


def matches(sources, pattern):
    return [found for source in sources for found in re.findall(pattern, source)]


def posts(package):
    return matches(texts(package, "resources/**/*.py"), r'self\._post\(\s*(?:path_template\(\s*)?f?"(/[^"]+)"')


def openai(site):
    errors = texts(site / "openai/types", "responses/response_error.py", "beta/beta_response_error.py")
    return ["/v1" + path for path in posts(site / "openai")], literals(errors, ["code"])


def anthropic(site):
    """The errors in the other folders are those of the APIs for administrators, which never fail over."""
    errors = texts(site / "anthropic/types", "*_error.py", "shared/*_error.py", "shared/error_type.py")
    return posts(site / "anthropic"), literals(errors, ["error_code", "ErrorType"])


def google(site):
    package = site / "google/genai"
    generated = matches(texts(package, "_gaos/*.py"), r'method="POST",\s*path="([^"]+)"')
    verbs = matches(texts(package, "*.py"), r"path = '([^' ]*:\w+)[^']*'")
    return [p.replace("{api_version}", "v1beta") for p in generated] + ["/v1beta/" + p for p in verbs], None


def bedrock(site):
    model = json.loads(
        gzip.decompress(max(site.glob("botocore/data/bedrock-runtime/*/service-2.json.gz")).read_bytes())
    )
    shapes = model["shapes"]
    paths = [o["http"]["requestUri"] for o in model["operations"].values() if o["http"]["method"] == "POST"]
    members = (member for s in shapes.values() if s.get("eventstream") for member in s["members"].items())
    return paths, (name for name, member in members if shapes[member["shape"]].get("exception"))


def ollama(site):
    return matches(texts(site / "ollama", "_client.py"), r"'POST',\s*f?'(/api/[^'{]+)'"), None


def path_test():
    """Returns a function that tells whether apis.def describes a path, or tables_known.txt excuses it."""
    table = (TABLES / "apis.def").read_text()
    rows = re.findall(r'^PATH\(\w+, "([^"]+)"(.*)', table, re.MULTILINE)
    endings = tuple(end for end, rest in rows if "API_WHOLE" not in rest)
    collections = set(" ".join(re.findall(r'^WORDS\(COLLECTION, "(.*)"', table, re.MULTILINE)).split())
    lines = (HERE / "tables_known.txt").read_text().splitlines()
    excused = [line for line in lines if line and not line.startswith("#")]

    def is_known(path):
        if path.endswith(endings) or collections.intersection(re.split("[/:]", path)):
            return True
        return any(fnmatch.fnmatchcase(path, pattern) for pattern in excused)

    return is_known


def missing(site):
    is_known = path_test()
    rows = re.findall(r'^X\(\w+, \d+, "([^"]+)"', (TABLES / "blame.def").read_text(), re.MULTILINE)
    known_codes = set(" ".join(rows).split())
    for read in (openai, anthropic, google, bedrock, ollama):
        paths, codes = read(site)
        paths = {re.sub(r"\{[^}]*\}", "ID", path).partition("?")[0] for path in paths}
        has_codes, codes = codes is not None, set(codes or ())
        print(f"{read.__name__}: {len(paths)} paths, {len(codes)} error codes")
        if not paths or (has_codes and not codes):
            yield f"{read.__name__}: the layout of the SDK has changed, so this script cannot read it"
        yield from (f"{read.__name__}: apis.def lacks POST {path}" for path in sorted(paths) if not is_known(path))
        yield from (f"{read.__name__}: blame.def lacks {code}" for code in sorted(codes - known_codes))


def main():
    parser = argparse.ArgumentParser(prog="./run outside tables", description=__doc__)
    parser.add_argument("--site", type=pathlib.Path, help="read the SDKs in this site-packages instead of the newest")
    site = parser.parse_args().site
    with tempfile.TemporaryDirectory() as folder:
        if not site:
            site = pathlib.Path(folder)
            options = ["--quiet", "--no-deps", "--no-compile", "--only-binary=:all:", "--target", folder]
            subprocess.run([sys.executable, "-m", "pip", "install", *options, *PACKAGES], check=True)
        print(*sorted(p.name.removesuffix(".dist-info") for p in site.glob("*.dist-info")))
        found = list(missing(site))
    print("\n".join(found) or "the tables lack nothing")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
