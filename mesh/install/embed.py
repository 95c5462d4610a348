#!/usr/bin/env python3
"""embed.py OUTPUT FILE... - writes a C file that defines the texts of texts.h, one for each FILE."""

import pathlib
import re
import sys

code = '#include "mesh/install/texts.h"\n'
for path in map(pathlib.Path, sys.argv[2:]):
    name = re.sub(r"^gossamer[.-]", "", path.name).replace(".", "_").lower()
    lines = ("".join(f"\\{byte:o}" for byte in line) for line in path.read_bytes().splitlines(True))
    code += f"const char install_{name}[] =\n" + "".join(f'"{line}"\n' for line in lines) + ";\n"
pathlib.Path(sys.argv[1]).write_text(code)
