#!/usr/bin/python3
"""image.py NAME:TAG SOURCE[=PATH]... [-- COMMAND...] >IMAGE.tar

Makes a container image from files and folders of this machine, without a container engine. A program
that is named as a SOURCE brings its shared libraries. The format is that of `docker save`.
The same files give the same bytes.
"""
import hashlib
import io
import json
import os
import pathlib
import re
import subprocess
import sys
import tarfile

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def libraries(path):
    if not os.path.isfile(path) or not os.access(path, os.X_OK):
        return []
    return re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", path], capture_output=True, text=True).stdout)


def normalize(entry):
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    entry.mode = 0o755 if entry.isdir() or entry.mode & 0o100 else 0o644
    return entry


def make_layer(sources):
    files = {}
    for source, _, path in (text.partition("=") for text in sources):
        files[path or source] = source
        files.update((library, library) for library in libraries(source))
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for folder in sorted({str(p) for path in files for p in pathlib.PurePath(path.strip("/")).parents} - {"."}):
            entry = tarfile.TarInfo(folder)
            entry.type = tarfile.DIRTYPE
            tar.addfile(normalize(entry))
        for path, source in sorted(files.items()):
            tar.add(os.path.realpath(source), path.strip("/") or ".", filter=normalize)
    return data.getvalue()


def write_image(name, layer, command, out):
    digest = hashlib.sha256(layer).hexdigest()
    machine = os.uname().machine
    config = json.dumps({
        "os": "linux",
        "architecture": ARCHITECTURES.get(machine, machine),
        "config": {"Entrypoint": command, "Env": ["PATH=/usr/sbin:/usr/bin:/bin"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }).encode()
    files = {f"{digest}.tar": layer, f"{hashlib.sha256(config).hexdigest()}.json": config}
    layer_name, config_name = files
    files["manifest.json"] = json.dumps([{"Config": config_name, "RepoTags": [name], "Layers": [layer_name]}]).encode()
    with tarfile.open(fileobj=out, mode="w|") as archive:
        for path, content in files.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


def main(args):
    if len(args) < 2 or sys.stdout.isatty():
        sys.exit(__doc__)
    end = args.index("--") if "--" in args else len(args)
    write_image(args[0], make_layer(args[1:end]), args[end + 1:], sys.stdout.buffer)


if __name__ == "__main__":
    main(sys.argv[1:])
