#!/usr/bin/env python3
"""tidy.py - checks the project rules that a compiler cannot check.

    tests/tidy.py [ROOT]        check the tree; print sizes and assertion density; 1 if a rule fails
    tests/tidy.py --self-test   prove that every rule can fail, on generated trees

A finding reads `file:line: rule: what to do`. Groups, layers and library homes are the tables below.
To move a border, edit the table and give the reason in the commit.
"""

import bisect
import fnmatch
import glob
import os
import re
import sys
import tempfile

# ---- the architecture, as tables ------------------------------------------------------------

# The folders of mesh/, from the lowest up. Each may include only itself and those before it, without
# exception. The layers below divide them further.
GROUPS = ("base", "model", "node", "features", "install", "cli")

# What each layer may include, beside the system. Anything not named here (mesh/ itself, tests,
# examples) may include every layer.
LAYERS = {
    "base": ("base",),
    "gossip": ("base", "gossip"),
    "proxy": ("base", "proxy"),
    "records": ("base", "records"),
    "catalog": ("base", "records", "catalog"),
    "compile": ("base", "records", "catalog", "compile"),
    "admin": ("base", "records", "catalog", "compile", "admin"),
    "config": ("base", "config"),
}
# The folders of mesh/node/ and mesh/features/ from the lowest up: each may include those before it, and
# all of the above. What is not named here (main.c, cli/) starts or uses them.
FEATURES = ("capture", "rollout", "budgets", "cost", "departures", "issuers", "kubernetes", "backup")
MESH_LAYERS = ("fetch", "host", "history", "peers", "identity", "node", "api") + FEATURES
LAYERS.update([(name, tuple(LAYERS) + MESH_LAYERS[: i + 1]) for i, name in enumerate(MESH_LAYERS)])
LAYERS["core"] = LAYERS["api"] + ("core",)
LAYERS["privileged"] = LAYERS["host"] + ("privileged",)  # these processes know nothing of a node
LAYERS["capture"] += ("privileged",)
LAYERS["kubernetes"] += ("privileged",)
# Single headers a layer may include although their layer is not on its list: the proxy sees the
# mesh as one immutable snapshot and nothing else of the model.
EXTRA = {
    "proxy": ("include/gossamer/snapshot.h",),
    "records": ("include/gossamer/model.h",),  # for its types
    "catalog": ("include/gossamer/model.h",),
    "host": ("mesh/build_info.h",),  # made by the build
    "identity": ("mesh/workload.pb-c.h",),  # the same
    "history": ("mesh/otlp.pb-c.h",),
    "node": ("mesh/health.pb-c.h",),
}

FOLDERS = (  # first match wins
    ("mesh/base/os/", "base"),
    ("mesh/base/snapshot/", "base"),
    ("mesh/base/", "base"),
    ("mesh/model/records/", "records"),
    ("mesh/model/catalog/", "catalog"),
    ("mesh/model/compile/", "compile"),
    ("mesh/model/admin/", "admin"),
    ("mesh/model/config/", "config"),
    ("mesh/node/node.c", "core"),  # these start and stop everything but the features
    ("mesh/node/node_", "core"),
    ("mesh/node/takeover/", "core"),
    ("mesh/features/capture/process/", "privileged"),
    ("mesh/features/kubernetes/parent/", "privileged"),
    ("mesh/node/instances/", "node"),
    *((("mesh/features/%s/" if name in FEATURES else "mesh/node/%s/") % name, name) for name in MESH_LAYERS),
    ("mesh/node/", "node"),
    ("gossip/", "gossip"),
    ("proxy/", "proxy"),
    ("mesh/", "mesh"),
)
# A header in include/gossamer belongs to the folder that holds its .c (or _uv.c). These are the
# module interfaces for as long as no such file exists; every other header is vocabulary.
INTERFACES = {
    "gossip.h": "gossip",
    "gossip_loop.h": "gossip",
    "proxy.h": "proxy",
    "route.h": "proxy",
    "observe.h": "proxy",
    "spans.h": "proxy",
    "spending.h": "proxy",
    "h1.h": "proxy",
    "h2.h": "proxy",
    "mux.h": "proxy",
    "conn.h": "proxy",
    "head.h": "proxy",
    "http.h": "proxy",
    "snapshot.h": "records",
    "model.h": "records",
    "policy.h": "records",
}
# The one file that holds both objects.
BOTH_SIDES = ("mesh/node/node.c",)

# proxy/exchange calls only the public parts of this folder, and the steps that steps.def names.
AGENTS = "proxy/agents/"
AGENTS_PUBLIC = ("proxy/agents/agents.h", "proxy/agents/read/")
BALANCE = "proxy/balance/"

# Library, its headers, its homes. libuv's types may also stand in the private headers *_uv.h.
LIBRARIES = (
    ("libuv", r"uv\.h|uv/.*", ("*_uv.c", "*_uv.h")),
    ("OpenSSL", r"openssl/.*", ("mesh/base/tls/*",)),
    ("llhttp", r"llhttp\.h|llhttp/.*", ("proxy/http/h1.c",)),
    ("nghttp2", r"nghttp2/.*", ("proxy/http2/*.c",)),
    ("msgpack-c", r"msgpack\.h|msgpack/.*", ("gossip/wire/wire.c", "mesh/model/records/codec.c")),
    ("libyaml", r"yaml\.h", ("mesh/model/config/yaml.c",)),
    ("jansson", r"jansson\.h", ("mesh/model/config/json.c", "mesh/base/tls/jwt.c")),
    ("cjose", r"cjose/.*", ("mesh/base/tls/jwt.c",)),
    ("SQLite", r"sqlite3\.h", ("mesh/features/cost/journal/database.c", "tests/sim/path/database_sim.c")),
    ("c-ares", r"ares\.h|ares_.*\.h", ("mesh/base/os/resolve_uv.c",)),
    (
        "protobuf-c",
        r"protobuf-c/.*|.*\.pb-c\.h",
        (
            "mesh/node/identity/spiffe.c",
            "mesh/node/identity/delegated.c",
            "mesh/node/instances/health_grpc.c",
            "mesh/node/history/otlp.c",
        ),
    ),
)
# Everything else in angle brackets must come with the C library or the kernel, so that a new
# dependency cannot arrive unnoticed.
SYSTEM = re.compile(
    r"(sys|net|netinet|netpacket|arpa|linux|asm|asm-generic|bits|sanitizer|valgrind)/.*\.h"
    r"|(aio|assert|byteswap|complex|cpuid|ctype|dirent|dlfcn|elf|endian|err|errno|error|execinfo"
    r"|fcntl|features|fenv|float|fnmatch|ftw|getopt|glob|grp|iconv|ifaddrs|immintrin|inttypes"
    r"|iso646|langinfo|libgen|limits|link|locale|malloc|math|mntent|monetary|mqueue|netdb|paths"
    r"|poll|pthread|pty|pwd|regex|resolv|sched|search|semaphore|setjmp|shadow|signal|spawn"
    r"|stdalign|stdarg|stdatomic|stdbool|stddef|stdint|stdio|stdlib|stdnoreturn|string|strings"
    r"|syscall|sysexits|syslog|termios|tgmath|threads|time|uchar|ucontext|unistd|utime|utmp|utmpx"
    r"|wait|wchar|wctype|wordexp|x86intrin|emmintrin|nmmintrin|arm_acle|arm_neon)\.h"
)
TEST_LIBRARIES = re.compile(r"cmocka(_.*)?\.h")

# ---- words, names and sizes ------------------------------------------------------------------

BANNED = {
    "strcpy": "use a gs_buf or memcpy with a known length",
    "strcat": "use a gs_buf",
    "sprintf": "use snprintf or a gs_buf",
    "vsprintf": "use vsnprintf or a gs_buf",
    "gets": "use fgets",
    "atoi": "use gs_slice_to_u64, which reports errors",
    "atol": "use gs_slice_to_u64, which reports errors",
    "atoll": "use gs_slice_to_u64, which reports errors",
    "atof": "use strtod and check its end",
    "strtok": "use gs_slice_cut, which keeps no state",
    "alloca": "use a fixed array or an arena",
    "system": "do not run a shell: a node executes nothing after it starts",
    "popen": "do not run a shell: a node executes nothing after it starts",
}
MEMORY = {
    "malloc": "gs_alloc",
    "calloc": "gs_calloc",
    "realloc": "gs_realloc",
    "reallocarray": "gs_realloc",
    "free": "gs_free",
    "strdup": "gs_strdup",
    "strndup": "gs_alloc and memcpy",
    "asprintf": "a gs_buf",
    "vasprintf": "a gs_buf",
}
MEMORY_HOME = "mesh/base/alloc.c"

NAMELESS = re.compile(r"(utils?|common|helpers?|misc.*)\.(c|h)$")
# An opening comment that starts by pointing to a header: `/* x.c - see x.h. */`.
SEE_HEADER = re.compile(r"\s*/\*[\s*]*(\S+\.c[\s*:-]+)?see[\s*]+\S+\.h\b", re.I)

# All sizes below count lines of code. Comments and empty lines are free, so that nobody has to
# shorten an explanation to stay below a limit.
FILE_MAX = 800
FOLDER_MAX = 35  # .c files in a folder of the product
FUNCTION_LOOK, FUNCTION_MAX = 70, 150
WIDTH_MAX = 100
ASSERTIONS = re.compile(r"\bGS_(DEBUG_)?ASSERT\(")

TOP = ("gossip", "proxy", "mesh", "include", "docs", "examples", "tests")
C_SUFFIXES = (".c", ".h")
SOURCE_SUFFIXES = (".c", ".h", ".def", ".py", ".sh")

# References to other files. A URL, a variable or the middle of a longer path does not start one.
DOCUMENT = re.compile(r"(?<![\w./:*$-])[\w./][\w./-]*\.md\b")
PARENT = re.compile(r"(?<![\w./:*%\\)}-])(?:\.\./)+[A-Za-z][\w-]*(?![\w.-]*\.md\b)[\w.-]*")
HINT = re.compile(r"(?<![\w./-])(?:docs|examples)/[\w./-]*\w")  # in a message of the program
LINK = re.compile(r"\]\(([^)#:\s]*)(?:#([^)\s]*))?\)")  # the file and the anchor
FENCED = re.compile(r"^ *```.*?^ *```", re.M | re.S)
HEADING = re.compile(r"^#{1,6} +(.*)", re.M)
FRONT_PAGE = "docs/README.md"  # of the manual
INSTALLED = "/usr/share/doc/gossamer/"  # the package puts files of the top level there
TEST_TREES = "tests/tidy.py"  # its self-test names files that do not exist

RULES = {
    "group": "mesh/ has only the folders %s, and none includes a later one" % ", ".join(GROUPS),
    "layer": "a layer includes only what lies below it",
    "both-sides": "only mesh/node/node.c uses both gossip and proxy",
    "agents": "an exchange reaches proxy/agents only through agents.h, steps.def and the readers",
    "pure": "proxy/balance includes no other folder of proxy/",
    "home": "a library is used in its home files only",
    "library": "every library has home files",
    "banned": "functions with a better replacement",
    "memory": "memory comes from one place, which aborts if allocation fails",
    "line-comment": "block comments only",
    "pragma-once": "every header has #pragma once",
    "own-header": "a .c includes its own header first, so the header is proved complete",
    "file-name": "files are named after a duty",
    "opening-comment": 'a .c of the product opens with what it does, not with "see x.h"',
    "tab": "spaces, not tabs",
    "trailing-blank": "no blanks at the end of a line",
    "line-width": "at most %d columns" % WIDTH_MAX,
    "final-newline": "a file ends with a newline",
    "file-size": "at most %d lines of code" % FILE_MAX,
    "folder-size": "at most %d .c files in a folder" % FOLDER_MAX,
    "function-size": "fewer than %d lines of code" % FUNCTION_MAX,
    "function-shape": "return type, name and brace each start a line",
    "readme": "every folder has a README that states its purpose",
    "reference": "texts refer only to files of the repository",
    "anchor": "the anchor of a link names a heading of its page",
    "manual": "links lead from the front page of the manual to each of its pages",
}


class Finding:
    def __init__(self, path, line, rule, text):
        assert rule in RULES, rule
        self.path, self.line, self.rule, self.text = path, line, rule, text

    def __str__(self):
        return "%s:%d: %s: %s" % (self.path, self.line, self.rule, self.text)


# ---- reading C well enough -------------------------------------------------------------------

LEXEMES = re.compile(
    r"(?P<line>//(?:\\\n|[^\n])*)|(?P<block>/\*.*?(?:\*/|\Z))"
    r'|(?P<string>"(?:\\.|[^"\\\n])*")|(?P<char>\'(?:\\.|[^\'\\\n])*\')',
    re.S,
)
INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*(<[^>\n]+>|"[^"\n]+")', re.M)


def blanked(text, kinds):
    """The text with every lexeme of these kinds replaced by blanks, line by line."""

    def blank(m):
        if m.lastgroup not in kinds:
            return m.group()
        return "\n".join(" " * len(line) for line in m.group().split("\n"))

    return LEXEMES.sub(blank, text)


def line_of(text, at):
    return text.count("\n", 0, at) + 1


class CFile:
    def __init__(self, path, text):
        self.path, self.text = path, text
        self.code = blanked(text, ("line", "block", "string", "char"))
        directives = blanked(text, ("line", "block"))
        # The numbers of the lines that have more than comments and blanks.
        self.code_lines = [number for number, line in enumerate(directives.split("\n"), 1) if line.strip()]
        self.includes = [(line_of(directives, m.start(1)), m.group(1)) for m in INCLUDE.finditer(directives)]


class Function:
    def __init__(self, name, first, last, shape):
        self.name, self.first, self.last, self.shape = name, first, last, shape


def without_directives(code):
    """Lines of code; preprocessor lines and their continuations are empty."""
    lines, inside = [], False
    for line in code.split("\n"):
        directive = inside or line.lstrip().startswith("#")
        inside = directive and line.endswith("\\")
        lines.append("" if directive else line.rstrip())
    return lines


def functions(code):
    """Function definitions of a file. The house style is `type NEWLINE name(...) NEWLINE {`; the
    other shapes are found too, so that a long function cannot hide behind a wrong one."""
    lines = without_directives(code)
    found, i = [], 0
    while i < len(lines):
        line = lines[i]
        own_line = line == "{"
        same_line = not own_line and re.search(r"\)\s*\{", line)
        if not own_line and not same_line:
            i += 1
            continue
        head = i - 1 if own_line else i
        while head > 0 and (not lines[head] or lines[head][0].isspace()):
            head -= 1
        signature = " ".join(lines[head:i] if own_line else lines[head : i + 1])
        before = signature.split("(")[0]
        if (
            "(" not in signature
            or "=" in before
            or ";" in before
            or "{" in before
            or before.lstrip().startswith(("typedef", "struct {", "}"))
        ):
            i += 1
            continue
        names = re.findall(r"[A-Za-z_]\w*", before)
        if not names:
            i += 1
            continue
        shape = None
        if not own_line:
            shape = "put the opening brace on a line of its own"
        elif len(names) > 1 or "*" in before:
            shape = "put the return type on a line of its own"
        last = i
        if own_line or not line.endswith("}"):
            while last + 1 < len(lines) and not lines[last].startswith("}"):
                last += 1
        found.append(Function(names[-1], head + 1, last + 1, shape))
        i = last + 1
    return found


# ---- the tree --------------------------------------------------------------------------------


class Tree:
    def __init__(self, root):
        self.root = root
        self.paths = []
        for top in TOP:
            for folder, folders, names in os.walk(os.path.join(root, top)):
                folders[:] = sorted(
                    f for f in folders if f not in ("__pycache__", "corpus", "node_modules") and not f.startswith(".")
                )
                for name in sorted(names):
                    path = os.path.relpath(os.path.join(folder, name), root)
                    self.paths.append(path.replace(os.sep, "/"))
        self.paths += [
            p for p in ("run", ".ci/run", "meson.build", "meson_options.txt") if os.path.isfile(os.path.join(root, p))
        ]
        self.all = set(self.paths)
        self.c = {p: CFile(p, self.read(p)) for p in self.paths if p.endswith(C_SUFFIXES)}

    def read(self, path):
        with open(os.path.join(self.root, path), encoding="utf-8", errors="replace", newline="") as f:
            return f.read()

    def project_files(self):
        """The files beside the source folders: top-level documents, CI and the files for GitHub."""
        patterns = ("*.md", "LICENSE", ".ci/**", ".github/**")
        for pattern in patterns:
            for path in glob.glob(os.path.join(glob.escape(self.root), pattern), recursive=True):
                if os.path.isfile(path):
                    yield os.path.relpath(path, self.root)

    def layer(self, path):
        """The layer a file belongs to; '' for those above all layers."""
        if path.startswith("include/gossamer/"):
            return self.owner(path)
        for folder, layer in FOLDERS:
            if path.startswith(folder):
                return layer
        return ""

    def owner(self, path):
        name = path[len("include/gossamer/") :]
        if name.startswith("base/"):
            return "base"
        for folder, layer in FOLDERS:
            for source in (name[:-2] + ".c", name[:-2] + "_uv.c"):
                if name.endswith(".h") and folder + source in self.all:
                    return layer
        return INTERFACES.get(name, "base")

    def resolve(self, path, include):
        """The project file an include names, or None for one of the system or a library."""
        name = include[1:-1]
        if name.startswith("gossamer/"):
            return "include/" + name
        if include[0] == "<":
            return name if name in self.all else None
        beside = os.path.normpath(os.path.join(os.path.dirname(path), name)).replace(os.sep, "/")
        return beside if beside in self.all else os.path.normpath(name).replace(os.sep, "/")

    def reach(self, path, seen=None):
        """The project files that including `path` brings along, itself too. Only headers of mesh/
        are looked into: what the others may include is check_layers' business."""
        seen = set() if seen is None else seen
        if path not in seen:
            seen.add(path)
            if path in self.c and self.layer(path) in MESH_LAYERS + ("mesh",):
                for _, include in self.c[path].includes:
                    target = self.resolve(path, include)
                    if target:
                        self.reach(target, seen)
        return seen


# ---- the rules -------------------------------------------------------------------------------


def group_of(path):
    """The folder of mesh/ that holds a file, or None."""
    parts = path.split("/")
    return parts[1] if parts[0] == "mesh" and len(parts) > 2 else None


def is_upward(path, target):
    low, high = group_of(path), group_of(target)
    return low in GROUPS and high in GROUPS and GROUPS.index(low) < GROUPS.index(high)


def check_groups(tree):
    """Tables are read too, because a .def can include a header as well as a .c can."""
    for path in tree.paths:
        group = group_of(path)
        if group is None or not path.endswith((*C_SUFFIXES, ".def")):
            continue
        if group not in GROUPS:
            yield Finding(path, 1, "group", "move mesh/%s/ into one of: %s" % (group, ", ".join(GROUPS)))
            continue
        for line, include in (tree.c.get(path) or CFile(path, tree.read(path))).includes:
            target = tree.resolve(path, include)
            if target and is_upward(path, target):
                yield Finding(
                    path,
                    line,
                    "group",
                    "mesh/%s/ lies below mesh/%s/, which has %s: move the code up or pass it as data"
                    % (group, group_of(target), include),
                )


def check_layers(tree, f):
    layer = tree.layer(f.path)
    if f.path == "include/gossamer/snapshot.h":
        layer = "base"  # else the proxy would see the model through it
    if layer not in LAYERS:
        return
    for line, include in f.includes:
        target = tree.resolve(f.path, include)
        if not target or target in EXTRA.get(layer, ()):
            continue
        if is_upward(f.path, target):
            continue  # check_groups() reports it
        # A path outside the known folders can only be a file beside this one.
        other = tree.layer(target) if "/" in target else layer
        if other not in LAYERS[layer]:
            yield Finding(
                f.path,
                line,
                "layer",
                "%s may include %s only, and %s belongs to %s: "
                "move the code up or pass it as data"
                % (layer, " and ".join(LAYERS[layer]), include, other or "no known layer"),
            )


def check_both_sides(tree, f):
    if not f.path.startswith("mesh/") or f.path in BOTH_SIDES:
        return
    sides = set()
    for line, include in f.includes:
        target = tree.resolve(f.path, include)
        if not target:
            continue
        for path in tree.reach(target):
            if path.startswith(("include/gossamer/gossip", "gossip/")):
                sides.add("gossip")
            if path.startswith(("include/gossamer/proxy.h", "include/gossamer/observe.h", "proxy/")):
                sides.add("proxy")
        if len(sides) == 2:
            yield Finding(
                f.path,
                line,
                "both-sides",
                "with %s, this file uses both gossip and proxy: connect them in mesh/node/node.c" % include,
            )
            return


def check_agents(tree):
    """agents.h includes the other headers, so a look at the includes alone would not do."""

    def is_private(path):
        return path.startswith(AGENTS) and not path.startswith(AGENTS_PUBLIC)

    private = {fn.name for f in tree.c.values() if is_private(f.path) for fn in functions(f.code)}
    for f in tree.c.values():
        if not f.path.startswith("proxy/exchange/"):
            continue
        for line, include in f.includes:
            if is_private(tree.resolve(f.path, include) or ""):
                yield Finding(f.path, line, "agents", "include proxy/agents/agents.h instead")
        own = {fn.name for fn in functions(f.code)}  # a static function may have the same name
        for line, name in calls(f.code, private - own):
            yield Finding(f.path, line, "agents", "reach %s() through a hook of agents.h" % name)


def check_pure(tree):
    for f in tree.c.values():
        for line, include in f.includes if f.path.startswith(BALANCE) else ():
            path = tree.resolve(f.path, include) or ""
            if path.startswith("proxy/") and not path.startswith(BALANCE):
                yield Finding(f.path, line, "pure", "pass what you need as a fact; see balancer.h")


def check_homes(f):
    tests = f.path.startswith("tests/")
    for line, include in f.includes:
        name = include[1:-1]
        if name.startswith("gossamer/"):
            continue
        for library, headers, homes in LIBRARIES:
            if re.fullmatch(headers, name):
                # Tests may use a library directly, to check our code against it.
                if not tests and not any(fnmatch.fnmatch(f.path, h) for h in homes):
                    yield Finding(f.path, line, "home", "only these files may use %s: %s" % (library, ", ".join(homes)))
                break
        else:
            if include[0] == "<" and not SYSTEM.fullmatch(name) and not (tests and TEST_LIBRARIES.fullmatch(name)):
                yield Finding(
                    f.path,
                    line,
                    "library",
                    "%s belongs to no known library: add it to LIBRARIES in tests/tidy.py, or remove it" % include,
                )


def calls(code, words):
    """Calls of these functions; members of the same name (x->free(x)) are not counted."""
    words = [word for word in words if word in code]  # far quicker than the pattern
    for m in re.finditer(r"(?<![\w.])(?<!->)(%s)\s*\(" % "|".join(words), code) if words else ():
        yield line_of(code, m.start()), m.group(1)


def check_words(f):
    for line, word in calls(f.code, BANNED):
        yield Finding(f.path, line, "banned", "%s: %s" % (word, BANNED[word]))
    if f.path.startswith(("tests/", "examples/")) or f.path == MEMORY_HOME:
        return
    for line, word in calls(f.code, MEMORY):
        yield Finding(f.path, line, "memory", "%s belongs in %s: use %s" % (word, MEMORY_HOME, MEMORY[word]))


def check_form(tree, f):
    for m in LEXEMES.finditer(f.text):
        if m.lastgroup == "line":
            yield Finding(
                f.path, line_of(f.text, m.start()), "line-comment", "write the comment as /* ... */, or delete it"
            )
    name = os.path.basename(f.path)
    if NAMELESS.match(name):
        yield Finding(f.path, 1, "file-name", "name it after what it does")
    if name.endswith(".h"):
        if not re.search(r"^#pragma once$", f.code, re.M):
            yield Finding(f.path, 1, "pragma-once", "add #pragma once below the first comment")
        return
    if SEE_HEADER.match(f.text) and not f.path.startswith(("tests/", "examples/")):
        yield Finding(f.path, 1, "opening-comment", "start with what the file does, not with a pointer to its header")
    stem = f.path[:-2]
    own = [h for h in (stem + ".h",) if h in tree.all]
    public = "include/gossamer/" + name[:-2] + ".h"
    if public in tree.all and tree.layer(f.path) == tree.owner(public):
        own.append(public)
    if own:
        first = tree.resolve(f.path, f.includes[0][1]) if f.includes else None
        if first not in own:
            yield Finding(
                f.path, f.includes[0][0] if f.includes else 1, "own-header", "include %s before anything else" % own[-1]
            )


def check_text(path, text):
    """Rules for all source files, whatever their language."""
    lines = text.split("\n")
    for number, line in enumerate(lines, 1):
        if "\t" in line:
            yield Finding(path, number, "tab", "indent with spaces")
        if line != line.rstrip():
            yield Finding(path, number, "trailing-blank", "remove the trailing whitespace")
        if path.endswith(C_SUFFIXES) and len(line) > WIDTH_MAX:  # a row of a .def stays one row
            yield Finding(path, number, "line-width", "%d columns: break the line" % len(line))
    if text and not text.endswith("\n"):
        yield Finding(path, len(lines), "final-newline", "add a newline at the end")


def check_sizes(f, notes):
    if len(f.code_lines) > FILE_MAX:
        yield Finding(
            f.path, f.code_lines[-1], "file-size", "%d lines of code: split the file by duty" % len(f.code_lines)
        )
    for fn in functions(f.code):
        lines = bisect.bisect_right(f.code_lines, fn.last) - bisect.bisect_left(f.code_lines, fn.first)
        if fn.shape:
            yield Finding(f.path, fn.first, "function-shape", "%s(): %s" % (fn.name, fn.shape))
        if lines >= FUNCTION_MAX:
            yield Finding(f.path, fn.first, "function-size", "%s() has %d lines of code: split it" % (fn.name, lines))
        elif lines > FUNCTION_LOOK:
            notes.append("%s:%d: %s() has %d lines of code: consider splitting it" % (f.path, fn.first, fn.name, lines))


def named(readme, name, globs):
    if re.search(r"(?<![\w.-])%s(?!\w)" % re.escape(name), readme):
        return True
    return globs and any(fnmatch.fnmatchcase(name, pattern) for pattern in re.findall(r"(\w[\w.-]*\*[\w.*-]*)", readme))


def check_folders(tree):
    folders = {}
    for path in tree.paths:
        if path.startswith(tuple(top + "/" for top in TOP)) and path.endswith(SOURCE_SUFFIXES):
            folders.setdefault(os.path.dirname(path), []).append(os.path.basename(path))
    for folder, names in sorted(folders.items()):
        path = folder + "/README.md"
        sources = sum(name.endswith(".c") for name in names)
        if sources > FOLDER_MAX and not folder.startswith("tests"):
            yield Finding(path, 1, "folder-size", "%d .c files: make a folder of those that belong together" % sources)
        if path not in tree.all:
            yield Finding(
                path,
                1,
                "readme",
                "add a README that states the purpose of the folder and lists its files in reading order",
            )
            continue
        readme = tree.read(path)
        for name in names:
            # Tests are named after what they test, so `test_*.c` covers all of them.
            if name.endswith(".c") and not named(readme, name, folder.startswith("tests")):
                yield Finding(path, 1, "readme", "add %s to the reading order" % name)


def references(path, text):
    """(position, name, may it be relative to any folder?) of the files that a text refers to."""
    if path.endswith(C_SUFFIXES):  # only comments and hints: other strings and members are data
        for m in HINT.finditer(text) if not path.startswith("tests/") else ():
            yield m.start(), os.path.relpath(m.group(), os.path.dirname(path)), False
        text = blanked(text, ("string", "char"))
        spans = [m.span() for m in LEXEMES.finditer(text)]
    else:
        spans = [(0, len(text))]
    for start, end in spans:
        for m in DOCUMENT.finditer(text, start, end):
            yield m.start(), m.group(), not m.group().startswith(("../", "/"))
        for m in PARENT.finditer(text, start, end):
            name = m.group().rstrip(".")
            if path.startswith("docs/") and text[m.start() - 2 : m.start()] != "](":
                name = os.path.relpath("examples/any/" + name, os.path.dirname(path))  # where its commands run
            yield m.start(), name, False
    if path.endswith(".md"):
        for m in LINK.finditer(text):
            yield m.start(1), m.group(1) or ".", False


def check_references(tree):
    """A reader has only the repository. So each Markdown file that a text names, each link and
    each path that starts with ../ must lead to something in it."""
    paths = tree.all | set(tree.project_files())
    known = {".", "build"} | paths
    for path in paths:
        while "/" in path:
            path = os.path.dirname(path)
            known.add(path)
    for path in sorted(paths - {TEST_TREES}):
        text, missing = tree.read(path), {}
        for at, name, anywhere in references(path, text):
            if name.startswith(INSTALLED):
                name, anywhere = name[len(INSTALLED) :], True
            if os.path.normpath(os.path.join(os.path.dirname(path), name)) in known:
                continue
            if not (anywhere and any(("/" + p).endswith("/" + name) for p in paths)):
                missing.setdefault(at, name)
        for at, name in sorted(missing.items()):
            yield Finding(
                path,
                line_of(text, at),
                "reference",
                "%s is not in the repository: state the fact here, or refer to a file that is" % name,
            )


def without_fences(text):
    return FENCED.sub(lambda m: "\n" * m.group().count("\n"), text)


def anchors(text):
    """The anchors that GitHub gives to the headings of a page."""
    found = set()
    for heading in HEADING.findall(text):
        words = LINK.sub("", heading).strip().lower()
        anchor = first = re.sub(r"[^\w -]", "", words).replace(" ", "-")
        repeats = 0
        while anchor in found:
            repeats += 1
            anchor = "%s-%d" % (first, repeats)
        found.add(anchor)
    return found


def page_links(pages, path):
    """(line, page, anchor) of the links to pages. A link to a folder leads to its README."""
    for m in LINK.finditer(pages[path]):
        name = m.group(1) or os.path.basename(path)
        target = os.path.join(os.path.dirname(path), name)
        for page in map(os.path.normpath, (target, target + "/README.md")):
            if page in pages:
                yield line_of(pages[path], m.start()), page, m.group(2)


def check_pages(tree):
    """check_references() reports the links to files that do not exist."""
    pages = {
        path: without_fences(tree.read(path))
        for path in sorted(tree.all | set(tree.project_files()))
        if path.endswith(".md")
    }
    for path in pages:
        for line, page, anchor in page_links(pages, path):
            if anchor and anchor not in anchors(pages[page]):
                yield Finding(
                    path, line, "anchor", "%s has no heading for #%s: link to one that it has" % (page, anchor)
                )
    if FRONT_PAGE not in pages:
        yield Finding(FRONT_PAGE, 1, "manual", "the manual has no front page")
    unreached = {path for path in pages if path.startswith("docs/")}
    waiting = [FRONT_PAGE]
    while waiting:
        path = waiting.pop()
        if path in unreached:
            unreached.remove(path)
            waiting += [page for _, page, _ in page_links(pages, path)]
    for path in sorted(unreached):
        yield Finding(
            path,
            1,
            "manual",
            "no reader finds this page: link to it from %s, or from a page of the manual that is linked" % FRONT_PAGE,
        )


def density(tree):
    """(folder, lines of code, assertions) of every folder that ends up in the binary."""
    folders = {}
    for path, f in tree.c.items():
        if not path.startswith(("tests/", "examples/")):
            lines, asserts = folders.get(os.path.dirname(path), (0, 0))
            folders[os.path.dirname(path)] = (lines + len(f.code_lines), asserts + len(ASSERTIONS.findall(f.code)))
    return [(folder, *figures) for folder, figures in sorted(folders.items())]


def check(tree, notes):
    found = []
    for path in tree.paths:
        name = os.path.basename(path)
        if path.endswith(SOURCE_SUFFIXES) or name in ("run", "meson.build", "meson_options.txt"):
            found += check_text(path, tree.read(path))
    for f in tree.c.values():
        found += check_layers(tree, f)
        found += check_both_sides(tree, f)
        found += check_homes(f)
        found += check_words(f)
        found += check_form(tree, f)
        found += check_sizes(f, notes)
    found += check_groups(tree)
    found += check_agents(tree)
    found += check_pure(tree)
    found += check_folders(tree)
    found += check_references(tree)
    found += check_pages(tree)
    return found


def main(root):
    tree, notes = Tree(root), []
    found = check(tree, notes)
    sizes = density(tree)
    total = ("the product", sum(row[1] for row in sizes), sum(row[2] for row in sizes))
    print("lines of code, and assertions per 1,000 of them:")
    for folder, lines, asserts in sizes + [total]:
        print("  %-24s %6d lines %5.1f" % (folder, lines, 1000.0 * asserts / max(lines, 1)))
    for note in notes:
        print("note: " + note)
    for finding in found:
        print(finding)
    print("tidy: %d files, %d findings" % (len(tree.paths), len(found)))
    if not tree.c:  # a wrong ROOT must not pass
        print("tidy: no C file under %s" % root)
    return 1 if found or not tree.c else 0


# ---- self-test: a check that cannot fail is a defect -----------------------------------------

HEADER = "#pragma once\n"
# A correct tree, with many things that only look like violations.
GOOD = {
    "include/gossamer/README.md": "vocabulary\n",
    "include/gossamer/slice.h": "/* slice.h - bytes */\n#pragma once\n#include <stddef.h>\n",
    "include/gossamer/gossip.h": "#pragma once\n#include <gossamer/slice.h>\n",
    "include/gossamer/snapshot.h": "#pragma once\n#include <gossamer/slice.h>\n",
    "include/gossamer/proxy.h": "#pragma once\n#include <gossamer/snapshot.h>\n",
    "include/gossamer/model.h": "#pragma once\n#include <gossamer/snapshot.h>\n",
    "include/gossamer/h1.h": "#pragma once\n#include <gossamer/slice.h>\n",
    "include/gossamer/reasons.def": "REASON(NONE)\n",
    "gossip/README.md": "gossip.c, then wire.c, then gossip_uv.c\n",
    "gossip/gossip.c": '#include <gossamer/gossip.h>\n\n#include <stdint.h>\n\n#include "wire.h"\n',
    "gossip/wire.c": '/* wire.c - encodes packets; see wire.h. */\n#include "gossip/wire.h"\n/* See wire.h. */\n',
    "gossip/wire/README.md": "wire.c\n",
    "gossip/wire/wire.c": "#include <msgpack.h>\n",
    "gossip/wire.h": '#pragma once\n#include "mesh/base/loop_uv.h"\n',
    "gossip/gossip_uv.c": "#include <uv.h>\n",
    "proxy/README.md": "proxy.c pool.c\n",
    "proxy/proxy.c": "#include <gossamer/proxy.h>\n#include <gossamer/snapshot.h>\n",
    "proxy/http/README.md": "h1.c\n",
    "proxy/http/h1.c": "#include <gossamer/h1.h>\n#include <llhttp.h>\n",
    "proxy/agents/README.md": "llm.c\n",
    "proxy/agents/agents.h": '#pragma once\n#include "proxy/agents/call.h"\n',
    "proxy/agents/call.h": "#pragma once\n",
    "proxy/agents/llm.c": "int\nllm_count(void)\n{\n}\n",
    "proxy/exchange/README.md": "begin.c\n",
    "proxy/exchange/begin.c": '#include "proxy/agents/agents.h"\n',
    "proxy/balance/README.md": "pick.c\n",
    "proxy/balance/pick.c": "#include <gossamer/snapshot.h>\n",
    "proxy/pool.h": "#pragma once\n/* %s */\n" % ("─" * (WIDTH_MAX - 6)),
    "proxy/pool.c": '#include "proxy/pool.h"\n'
    '/* strcpy(a, b) in words, http://example.org // and system("x") */\n'
    'static const char *const URL = "http://x/*y*/ // strcpy(1) \\" atoi(";\n'
    "static const char QUOTE = '\"';\n"
    "struct pool_ops {\n    void (*free)(void *p);\n};\n"
    "#define POOL_EACH(x)  \\\n    for (int x = 0; x < 3; x++) {  \\\n    }\n"
    "#define POOL_GETTER(x)  \\\nint x(void) {  \\\n}\n"
    "static int pool_table[] = { 1, 2 };\n"
    "static void *\npool_get(struct pool *p, int sprintf_count)\n{\n"
    '    char *at = strtok_r(p->text, " ", &p->rest);\n'
    "    if (p->ops->free && at) {\n        p->ops->free(p);\n        p->ops.free(p);\n    }\n"
    "    return p > 0 ? pool_free(p) : NULL;\n}\n",
    "mesh/README.md": "# main.c\n",
    "mesh/node/README.md": "node.c\n",
    "mesh/node/node.c": "#include <gossamer/gossip.h>\n#include <gossamer/proxy.h>\n",
    "mesh/main.c": "#include <gossamer/proxy.h>\n#include <gossamer/h1.h>\n",
    "mesh/members.h": "#pragma once\n#include <gossamer/gossip.h>\n",
    "mesh/base/README.md": "`alloc.c`, `slice.c`, `loop_uv.c`\n",
    "mesh/base/alloc.c": "void *\ngs_alloc(size_t n)\n{\n    return malloc(n);\n}\n",
    "mesh/base/slice.c": "#include <gossamer/slice.h>\n",
    "mesh/base/loop_uv.c": '#include "mesh/base/loop_uv.h"\n#include <stdlib.h>\n',
    "mesh/base/loop_uv.h": "#pragma once\n#include <uv.h>\n",
    "mesh/model/records/README.md": "codec.c\n",
    "mesh/model/records/codec.c": "#include <msgpack.h>\n",
    "mesh/model/catalog/README.md": "catalog.c catalog.h\n",
    "mesh/model/catalog/catalog.h": "#pragma once\n",
    "mesh/model/catalog/catalog.c": '#include "mesh/model/catalog/catalog.h"\n#include <gossamer/model.h>\n',
    "mesh/model/config/README.md": "json.c\n",
    "mesh/model/config/json.c": '#include <jansson.h>\nconst char *hint = "see docs/split/more.md.";\n',
    "mesh/cli/README.md": "run.c\n",
    "mesh/cli/run.c": '#include "mesh/install/texts.h"\n#include "mesh/model/catalog/catalog.h"\n',
    "tests/unit/README.md": "`test_*.c`: one for each source file\n",
    "tests/unit/test_h1.c": "/* test_h1.c - see h1.h. */\n"
    "#include <cmocka.h>\n#include <nghttp2/nghttp2.h>\n"
    '#include "proxy/pool.h"\n#include "gossip/wire.h"\n'
    "int\nmain(void)\n{\n    free(malloc(1));\n    return 0;\n}\n",
    "README.md": "[a](mesh/README.md#mainc) [b](proxy/) [c](https://example.org/c.md) `*.md`\n",
    ".github/CONTRIBUTING.md": "[a](../README.md), wire/README.md, ../build/gossamer, ../mesh.\n",
    ".ci/bare": "curl http://web/a/../b; dh_compress -X.md; ls /usr/share/doc/gossamer/README.md\n",
    "tests/unit/paths.h": '#pragma once\n/* See mesh/README.md. */\nint x = f(ctx.md, "../etc/a.md");\n',
    "docs/README.md": "# Manual\n[a](#manual) [b](split/) [c](../README.md)\n"
    "[d](https://example.org/#d) [e](../mesh/main.c#L1)\n",
    "docs/split/README.md": "[a](more.md#what-stat-counts-and-why) [b](more.md#limits-1)\n",
    "docs/split/more.md": "## What `stat` counts, and [why](README.md)?\n## Limits\n## Limits\n"
    "```sh\n# comment\necho [a](#nowhere)\ncd ../web\n```\n",
    "examples/web/web.yaml": "",
    "meson.build": "project('x', 'c')\n",
}


def body(lines):  # counted from the name to the closing brace
    return "static void\nlong_one(void)\n{\n" + "    step();\n" * (lines - 3) + "}\n"


def readmes(*folders):
    return {path: GOOD.get(path, "") for path in ("mesh/%s/README.md" % folder for folder in folders)}


def cases():
    """(rule, files to change, where it must be found: path, line)"""

    def case(rule, path, text, line=None):  # found in the first line of the text appended
        return rule, {path: GOOD[path] + text}, path, line or GOOD[path].count("\n") + 1

    for header in (
        "<gossamer/proxy.h>",
        "<gossamer/snapshot.h>",
        "<gossamer/model.h>",
        "<gossamer/h1.h>",
        '"proxy/pool.h"',
        '"../proxy/pool.h"',
        '"mesh/members.h"',
    ):
        yield case("layer", "gossip/gossip.c", "#include %s\n" % header)
        yield case("layer", "mesh/base/slice.c", "#include %s\n" % header)
        yield case("layer", "include/gossamer/slice.h", "#include %s\n" % header)
    for header in ("<gossamer/gossip.h>", '"gossip/wire.h"', "<gossamer/model.h>", '"mesh/members.h"'):
        yield case("layer", "proxy/proxy.c", "#include %s\n" % header)
        yield case("layer", "include/gossamer/proxy.h", "#include %s\n" % header)
    for header in ("<gossamer/gossip.h>", "<gossamer/proxy.h>", '"gossip/wire.h"', '"proxy/pool.h"', "<gossamer/h1.h>"):
        yield case("layer", "mesh/model/catalog/catalog.c", "#include %s\n" % header)
        yield case("layer", "mesh/model/config/json.c", "#include %s\n" % header)
    yield case("layer", "mesh/model/records/codec.c", '#include "mesh/model/catalog/catalog.h"\n')
    yield case("layer", "include/gossamer/snapshot.h", "#include <gossamer/model.h>\n")
    # The owner of a header follows its .c, wherever that is.
    yield (
        "layer",
        {
            "include/gossamer/tap.h": "#pragma once\n",
            "proxy/tap_uv.c": "",
            "proxy/README.md": GOOD["proxy/README.md"] + "tap_uv.c\n",
            "gossip/gossip.c": GOOD["gossip/gossip.c"] + "#include <gossamer/tap.h>\n",
        },
        "gossip/gossip.c",
        6,
    )

    for i, low in enumerate(GROUPS):
        for high in GROUPS[i + 1 :]:
            for path, include in (("low.h", "mesh/%s/high.h"), ("low.def", "../%s/high.h")):
                path = "mesh/%s/%s" % (low, path)
                files = {path: '#pragma once\n#include "%s"\n' % (include % high), "mesh/%s/high.h" % high: HEADER}
                yield "group", {**readmes(low, high), **files}, path, 2
    yield "group", {**readmes("extra"), "mesh/extra/extra.h": HEADER}, "mesh/extra/extra.h", 1
    yield (
        "layer",
        {**readmes("node/host"), "mesh/node/host/dir.h": HEADER + '#include "mesh/node/api/server.h"\n'},
        "mesh/node/host/dir.h",
        2,
    )

    yield case("agents", "proxy/exchange/begin.c", '#include "proxy/agents/call.h"\n')
    yield case("agents", "proxy/exchange/begin.c", "int x = llm_count();\n")

    yield case("pure", "proxy/balance/pick.c", '#include "proxy/agents/call.h"\n')

    yield case("both-sides", "mesh/main.c", "#include <gossamer/gossip.h>\n")
    yield case("both-sides", "mesh/main.c", "#include <gossamer/gossip_loop.h>\n")
    yield case("both-sides", "mesh/main.c", '#include "members.h"\n')
    yield case("both-sides", "mesh/main.c", '#include "gossip/wire.h"\n')

    for library, header in (
        ("libuv", "uv.h"),
        ("OpenSSL", "openssl/ssl.h"),
        ("llhttp", "llhttp.h"),
        ("nghttp2", "nghttp2/nghttp2.h"),
        ("msgpack-c", "msgpack/pack.h"),
        ("libyaml", "yaml.h"),
        ("jansson", "jansson.h"),
        ("c-ares", "ares.h"),
        ("cjose", "cjose/cjose.h"),
        ("protobuf-c", "protobuf-c/protobuf-c.h"),
        ("protobuf-c", "workload.pb-c.h"),
    ):
        assert any(library == row[0] for row in LIBRARIES), library
        for path in ("mesh/main.c", "proxy/proxy.c", "gossip/wire.h", "include/gossamer/slice.h"):
            yield case("home", path, "#include <%s>\n" % header)
    yield case("home", "mesh/main.c", '#include "yaml.h"\n')
    yield case("library", "mesh/main.c", "#include <curl/curl.h>\n")
    yield case("library", "tests/unit/test_h1.c", "#include <check.h>\n")
    yield case("library", "mesh/main.c", "#include <cmocka.h>\n")

    for word in BANNED:
        yield case("banned", "proxy/pool.c", "int pool_x = %s(1);\n" % word)
        yield case("banned", "tests/unit/test_h1.c", "int x = a > %s (1);\n" % word)
    for word in MEMORY:
        yield case("memory", "mesh/base/slice.c", "int x = %s(1);\n" % word)
        yield case("memory", "mesh/main.c", "int x =\n    %s (1);\n" % word, GOOD["mesh/main.c"].count("\n") + 2)

    yield case("line-comment", "proxy/pool.c", "int x; // note to myself\n")
    yield (
        "pragma-once",
        {"mesh/members.h": "/*\n#pragma once\n*/\n#include <gossamer/gossip.h>\n"},
        "mesh/members.h",
        1,
    )
    yield ("own-header", {"proxy/proxy.c": "#include <stdio.h>\n#include <gossamer/proxy.h>\n"}, "proxy/proxy.c", 1)
    yield "own-header", {"proxy/pool.c": "int x;\n"}, "proxy/pool.c", 1
    yield ("own-header", {"mesh/base/loop_uv.c": '#include <uv.h>\n#include "loop_uv.h"\n'}, "mesh/base/loop_uv.c", 1)
    for name in ("util.c", "utils.c", "common.h", "misc.c", "misc_text.h", "helpers.c"):
        yield (
            "file-name",
            {"proxy/" + name: "#pragma once\n", "proxy/README.md": GOOD["proxy/README.md"] + name + "\n"},
            "proxy/" + name,
            1,
        )
    for text in (
        "pool.c - see pool.h.",
        "See proxy/pool.h",
        "pool.c: see pool.h and list.h.",
        "pool.c -\n * see pool.h.",
        "pool.c - see pool.h. Start reading at pool_get().",
    ):
        yield ("opening-comment", {"proxy/pool.c": "/* %s */\n" % text + GOOD["proxy/pool.c"]}, "proxy/pool.c", 1)

    yield case("tab", "proxy/pool.c", "\tint x;\n")
    yield case("tab", "meson.build", "\tx = 1\n")
    yield case("trailing-blank", "proxy/pool.c", "int x; \n")
    yield case("trailing-blank", "include/gossamer/reasons.def", "REASON(X)\r\n")
    yield case("line-width", "proxy/pool.c", "/* %s */\n" % ("x" * (WIDTH_MAX - 5)))
    yield case("line-width", "proxy/pool.h", "/* %s */\n" % ("─" * (WIDTH_MAX - 5)))
    yield case("final-newline", "proxy/pool.c", "int x;")
    at = GOOD["proxy/pool.c"].count("\n")
    room = FILE_MAX - len(CFile("proxy/pool.c", GOOD["proxy/pool.c"]).code_lines)
    for line in ("int x;\n", "/* a */ int x; /* b */\n", '    "/* a text */"\n', "#define X\n"):
        yield case("file-size", "proxy/pool.c", line * (room + 1), at + room + 1)
    yield case("function-size", "proxy/pool.c", body(FUNCTION_MAX), at + 2)
    yield case(
        "function-size", "proxy/pool.c", body(FUNCTION_MAX - 1).replace("void)", "int a,\n         int b)"), at + 2
    )
    yield case("function-shape", "proxy/pool.c", "static int shape(void)\n{\n}\n")
    yield case("function-shape", "proxy/pool.c", "char *shape(void)\n{\n}\n")
    yield case("function-shape", "proxy/pool.c", "int\nshape(void) {\n}\n", at + 2)
    yield case("function-shape", "proxy/pool.c", "int\nshape(int a,\n      int b) {\n}\n", at + 2)
    yield case("function-shape", "proxy/pool.c", "static int shape(void) { return 1; }\n")

    for text in (
        "plan.md 5",
        "notes/README.md",
        "../../elsewhere/run.py",
        "../elsewhere",
        "/home/me/README.md",
        "../../README.md",
    ):
        yield case("reference", "proxy/pool.c", "/* See %s. */\n" % text)
        for path in ("README.md", "mesh/README.md", ".github/CONTRIBUTING.md", ".ci/bare"):
            yield case("reference", path, "# See %s.\n" % text)
    for text in ("docs/gone.md", "examples/gone"):
        yield case("reference", "proxy/pool.c", 'const char *hint = "see %s";\n' % text)
    yield case("reference", "docs/split/more.md", "    cd ../split\n")
    for link in ("gone.c", "gone.md#a", "wire/README.md", "../mesh/gone.c", "../../LICENSE"):
        yield case("reference", "mesh/README.md", "[a](%s)\n" % link)

    for link in (
        "#gone",
        "#Manual",
        "split/#gone",
        "split/more.md#limits-2",
        "split/more.md#comment",
        "../mesh/README.md#manual",
    ):
        yield case("anchor", "docs/README.md", "[a](%s)\n" % link)
    yield case("anchor", "README.md", "[a](docs/README.md#gone)\n")
    yield case("anchor", "docs/split/more.md", "[a](#gone)\n")
    yield "manual", {path: None for path in GOOD if "docs/" in path + GOOD[path]}, FRONT_PAGE, 1
    lost = {"docs/lost.md": "[a](lost.md) [b](README.md)\n"}
    yield "manual", lost, "docs/lost.md", 1
    for path, text in (
        ("README.md", "[a](docs/lost.md)\n"),
        ("docs/README.md", "`lost.md`\n"),
        ("docs/README.md", "```\n[a](lost.md)\n```\n"),
    ):
        yield "manual", {**lost, path: GOOD[path] + text}, "docs/lost.md", 1

    many = ["many%d.c" % i for i in range(FOLDER_MAX)]
    yield (
        "folder-size",
        {
            "proxy/README.md": GOOD["proxy/README.md"] + " ".join(many) + "\n",
            **{"proxy/" + name: "int x;\n" for name in many},
        },
        "proxy/README.md",
        1,
    )
    yield "readme", {"proxy/README.md": None}, "proxy/README.md", 1
    yield "readme", {"tests/unit/README.md": None}, "tests/unit/README.md", 1
    yield "readme", {"examples/canary/run.sh": ":\n"}, "examples/canary/README.md", 1
    yield "readme", {"proxy/README.md": "proxy.c old_pool.c po*.c\n"}, "proxy/README.md", 1
    yield "readme", {"tests/unit/README.md": "fuzz_*.c\n"}, "tests/unit/README.md", 1


def grow(root, files):
    for path, text in files.items():
        if text is None:
            continue
        target = os.path.join(root, path)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        with open(target, "w", encoding="utf-8", newline="") as f:
            f.write(text)
    notes = []
    tree = Tree(root)
    return tree, check(tree, notes), notes


def self_test():
    faults, shown = [], set()
    count = 0

    def expect(what, holds, detail=""):
        nonlocal count
        count += 1
        if not holds:
            faults.append("%s %s" % (what, detail))

    with tempfile.TemporaryDirectory() as root:
        tree, found, notes = grow(root, GOOD)
        expect("the good tree is clean:", not found, "; ".join(map(str, found)))
        expect("the good tree needs no note:", not notes, str(notes))
    for rule, files, path, line in cases():
        with tempfile.TemporaryDirectory() as root:
            _, found, _ = grow(root, {**GOOD, **files})
        got = [(f.path, f.line, f.rule) for f in found]
        expect(
            "%s at %s:%d for %r" % (rule, path, line, files),
            got == [(path, line, rule)],
            "but found: %s" % "; ".join(map(str, found)),
        )
        shown.update(f.rule for f in found)
    expect("every rule is shown to fail; not so:", shown == set(RULES), str(set(RULES) - shown))

    with tempfile.TemporaryDirectory() as root:
        text = GOOD["proxy/pool.c"] + body(FUNCTION_LOOK + 1)
        text += "void\nheld(void)\n{\n" + "    GS_ASSERT(1);\n" * 5 + "    GS_DEBUG_ASSERT(2);\n}\n"
        tree, found, notes = grow(root, {**GOOD, "proxy/pool.c": text})
        expect("a size worth a look is no failure:", not found, "; ".join(map(str, found)))
        expect("but a note:", len(notes) == 1, str(notes))
        figures = {folder: asserts for folder, _, asserts in density(tree)}
        expect("assertions are counted:", figures.get("proxy") == 6, str(figures))
        expect("in shipped folders only:", not any(f.startswith("tests") for f in figures))
    with tempfile.TemporaryDirectory() as root:
        explanation = "/* One line. */\n\n/* Two\n * lines. */\n" * FILE_MAX
        text = GOOD["mesh/main.c"] + "void\nexplained(void)\n{\n%s}\n" % explanation
        _, found, notes = grow(root, {**GOOD, "mesh/main.c": text})
        expect(
            "comments and empty lines count for no size:", not found and not notes, "; ".join(map(str, found + notes))
        )
    with tempfile.TemporaryDirectory() as root:
        stdout, sys.stdout = sys.stdout, open(os.devnull, "w", encoding="utf-8")
        try:
            empty = main(root)
            grow(root, GOOD)
            clean = main(root)
            grow(root, {**GOOD, "proxy/pool.c": GOOD["proxy/pool.c"] + "\tint x;\n"})
            dirty = main(root)
        finally:
            sys.stdout.close()
            sys.stdout = stdout
        expect("exit status:", (empty, clean, dirty) == (1, 0, 1), str((empty, clean, dirty)))

    for fault in faults:
        print("self-test: " + fault)
    print("tidy self-test: %d checks, %d failed" % (count, len(faults)))
    return 1 if faults else 0


if __name__ == "__main__":
    arguments = sys.argv[1:]
    if arguments == ["--self-test"]:
        sys.exit(self_test())
    if len(arguments) > 1 or (arguments and arguments[0].startswith("-")):
        sys.exit(__doc__)
    sys.exit(main(arguments[0] if arguments else os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
