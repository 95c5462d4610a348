#!/usr/bin/env python3
"""embed.py OUTPUT FILE... - writes a C file that defines the table of files.h.

NAME.min.js is a library, served as /lib/NAME.js. Any other file is served as /NAME."""

import pathlib
import sys

TYPES = {".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}

code, rows = '#include "mesh/cli/dashboard/files.h"\n', ""
for i, path in enumerate(map(pathlib.Path, sys.argv[2:])):
    url = "/lib/" + path.name.replace(".min.", ".") if ".min." in path.name else "/" + path.name
    data = path.read_bytes()
    lines = ("".join(f"\\{byte:o}" for byte in data[at : at + 64]) for at in range(0, len(data), 64))
    code += f'static const char file{i}[] = ""\n' + "".join(f'"{line}"\n' for line in lines) + ";\n"
    rows += f'{{ "{url}", "{TYPES[path.suffix]}; charset=utf-8", {{ file{i}, {len(data)} }} }},\n'
code += f"const struct dashboard_file dashboard_files[] = {{\n{rows}{{ 0 }} }};\n"
pathlib.Path(sys.argv[1]).write_text(code)
