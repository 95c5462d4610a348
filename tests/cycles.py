#!/usr/bin/env python3
"""cycles.py - finds the call cycles between the source files of the program.

    tests/cycles.py BUILD_DIR           print the largest cycle of each folder; 1 if one is too large
    tests/cycles.py BUILD_DIR FOLDER    also print the symbols that hold that folder's cycle together
    tests/cycles.py --self-test         prove that the check can fail

A file depends on another if its object file uses a symbol that the other defines. A cycle is a set of
files that all depend on each other, directly or not. None of them can be read or tested alone.
"""

import json
import os
import subprocess
import sys
import tempfile

# The files in the largest cycle of each folder. Other folders have none. Lower a limit when its cycle
# shrinks. To stay below one, move the shared code down into a file that calls none of its users.
LIMITS = {
    "gossip": 8,
    "proxy": 23,  # an exchange and its features; proxy/exchange/README.md says why
    "mesh/...": 4,
    "mesh/base": 2,
    "mesh/base/tls": 3,
    "mesh/cli/demo": 2,
    "mesh/model/admin": 5,
    "mesh/model/catalog": 5,
    "mesh/model/compile": 5,
    "mesh/model/records": 5,
    "mesh/node": 2,
    "mesh/node/...": 8,
    "mesh/node/identity": 3,
}
PRODUCT = ("gossip/", "proxy/", "mesh/")


def objects(build, root):
    """{source: object file} of the program, without the copies that tests compile."""
    with open(os.path.join(build, "compile_commands.json"), encoding="utf-8") as f:
        commands = json.load(f)
    found = {}
    for c in commands:
        source = os.path.relpath(os.path.realpath(os.path.join(build, c["file"])), root)
        if source.startswith(PRODUCT) and not c["output"].startswith("tests/"):
            found[source] = os.path.join(build, c["output"])
    return found


def dependencies(files):
    """{source: {source that it depends on: [symbols]}}"""
    homes, uses = {}, {source: [] for source in files}
    sources = {path: source for source, path in files.items()}
    table = subprocess.run(["nm", "-A", "-P", "-g", *sources], check=True, stdout=subprocess.PIPE, text=True)
    for line in table.stdout.splitlines():
        path, _, symbol = line.rpartition(": ")
        name, kind = symbol.split()[:2]
        if kind == "U":
            uses[sources[path]].append(name)
        elif kind in "BDRT":
            homes[name] = sources[path]
    graph = {source: {} for source in files}
    for source, names in uses.items():
        for name in filter(homes.__contains__, names):
            graph[source].setdefault(homes[name], []).append(name)
    return graph


def cycles(graph):
    """The strongly connected components with more than one file."""
    reach = {}
    for start in graph:
        seen, todo = set(), [start]
        while todo:
            new = graph[todo.pop()].keys() - seen
            seen |= new
            todo += new
        reach[start] = seen
    return {tuple(sorted(b for b in reach[a] if a in reach[b])) for a in graph if a in reach[a]}


def folder_of(cycle):
    """gossip, proxy or a folder in mesh/; FOLDER/... for a cycle through several folders in it."""
    folder = os.path.commonpath(cycle)
    if not (folder + "/").startswith("mesh/"):
        return folder.split("/")[0] or "."
    return folder if all(os.path.dirname(source) == folder for source in cycle) else folder + "/..."


def check(build, root, limits, explain=None, write=print):
    files = objects(build, root)
    missing = [source for source, path in files.items() if not os.path.exists(path)]
    if missing or not files:
        write("cycles: %s is not compiled; run ./run build" % (missing or ["the program"])[0])
        return 1
    graph = dependencies(files)
    largest = dict.fromkeys(limits, ())
    for cycle in sorted(cycles(graph), key=lambda c: (len(c), c)):
        largest[folder_of(cycle)] = cycle
    failed = 0
    for folder, cycle in sorted(largest.items()):
        limit = limits.get(folder, 0)
        write(
            "%-18s %2d files, at most %2d: %s"
            % (folder, len(cycle), limit, " ".join(os.path.relpath(f, folder.removesuffix("/...")) for f in cycle))
        )
        if len(cycle) > limit:
            failed += 1
            write("FAILED: the call cycle in %s has grown; see: tests/cycles.py %s %s" % (folder, build, folder))
        elif len(cycle) < limit:
            write("note: lower the limit of %s in tests/cycles.py" % folder)
        for a in cycle if folder == explain else ():
            for b in sorted(graph[a].keys() & set(cycle)):
                write("    %s -> %s: %s" % (a, b, " ".join(graph[a][b])))
    write("cycles: %d files, %d cycles too large" % (len(files), failed))
    return 1 if failed else 0


# ---- self-test -------------------------------------------------------------------------------


def compile_tree(root, calls):
    """calls: {source: the sources that it calls}. Each defines one function, named like the file."""
    commands = []
    for source, callees in calls.items():
        name, *others = (os.path.basename(path)[:-2] for path in (source, *callees))
        text = "".join("void %s(void);" % other for other in others)
        text += "void %s(void) { %s }" % (name, "".join("%s();" % other for other in others))
        subprocess.run(["cc", "-xc", "-c", "-o", name + ".o", "-"], input=text, text=True, cwd=root, check=True)
        commands.append({"file": source, "output": name + ".o"})
    with open(os.path.join(root, "compile_commands.json"), "w", encoding="utf-8") as f:
        json.dump(commands, f)


def self_test():
    a, b, c, x, y = "proxy/a.c", "proxy/route/b.c", "proxy/c.c", "mesh/node/api/x.c", "mesh/node/y.c"
    faults = 0
    for calls, limits, status, text in (
        ({a: [b, c], b: [c], c: []}, {}, 0, "3 files, 0 cycles"),
        ({a: [b], b: [a], c: [a]}, {"proxy": 2}, 0, "2 files, at most  2: a.c route/b.c"),
        ({a: [b], b: [c], c: [a]}, {"proxy": 2}, 1, "cycle in proxy has grown"),
        ({a: [b], b: [a]}, {"gossip": 2}, 1, "cycle in proxy has grown"),
        ({x: [y], y: [x]}, {"mesh/node/api": 2, "mesh/node": 2}, 1, "cycle in mesh/node/... has grown"),
        ({x: [y], y: [x]}, {"mesh/node/...": 2}, 0, "2 files, at most  2: api/x.c y.c"),
        ({a: [b], b: []}, {"proxy": 2}, 0, "lower the limit of proxy"),
        ({}, {}, 1, "not compiled"),
    ):
        with tempfile.TemporaryDirectory() as root:
            compile_tree(root, calls)
            lines = []
            got = check(root, os.path.realpath(root), limits, write=lines.append)
        if got != status or text not in "\n".join(lines):
            faults += 1
            print("self-test: %r: exit %d, %r; not exit %d, %r" % (calls, got, lines, status, text))
    print("cycles self-test: %d failed" % faults)
    return 1 if faults else 0


if __name__ == "__main__":
    if sys.argv[1:] == ["--self-test"]:
        sys.exit(self_test())
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    sys.exit(check(sys.argv[1], os.path.dirname(os.path.dirname(os.path.realpath(__file__))), LIMITS, *sys.argv[2:]))
