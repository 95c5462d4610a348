#!/usr/bin/python3
"""image.py [--arch=ARCH] [--user=UID] [--LABEL=VALUE]... NAME:TAG SOURCE[=PATH]... [-- COMMAND...] >IMAGE.tar

Makes a container image from files and folders of this machine, without a container engine. A program
that is named as a SOURCE brings its shared libraries. The format is that of `docker save`.
The same files give the same bytes. With --arch=arm64 on another machine, it needs qemu-user.
A LABEL is the last word of one of OCI's, such as `version`. An empty value leaves it out.
With --user, the image has the node's folders, and that user owns them. A new volume gets its owner
from the image, so a node can then run without root.
"""

import hashlib
import io
import itertools
import json
import os
import pathlib
import re
import subprocess
import sys
import tarfile

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
NATIVE = ARCHITECTURES.get(os.uname().machine, os.uname().machine)
FOREIGN_LDD = {"arm64": ["qemu-aarch64", "/lib/ld-linux-aarch64.so.1", "--list"]}
OWN_FOLDERS = {"run/gossamer": 0o755, "var/lib/gossamer": 0o700}


def libraries(path, arch):
    if not os.path.isfile(path) or not os.access(path, os.X_OK):
        return []
    ldd = ["ldd"] if arch == NATIVE else FOREIGN_LDD[arch]
    listing = subprocess.run([*ldd, os.path.abspath(path)], capture_output=True, text=True).stdout
    return re.findall(r"(/\S+) \(0x", listing)


def normalize(entry):
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    entry.mode = 0o755 if entry.isdir() or entry.mode & 0o100 else 0o644
    return entry


def make_layer(sources, arch, user):
    files = {}
    for source, _, path in (text.partition("=") for text in sources):
        files[path or source] = source
        files.update((library, library) for library in libraries(source, arch))
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        paths = [*files, *(OWN_FOLDERS if user else ())]
        folders = {str(p) for path in paths for p in pathlib.PurePath(path.strip("/")).parents}
        for folder in sorted(folders - {"."} | {"tmp"}):
            entry = tarfile.TarInfo(folder)
            entry.type = tarfile.DIRTYPE
            entry.mode = 0o1777 if folder == "tmp" else 0o755
            tar.addfile(entry)
        for folder, mode in OWN_FOLDERS.items() if user else ():
            entry = tarfile.TarInfo(folder)
            entry.type, entry.mode, entry.uid, entry.gid = tarfile.DIRTYPE, mode, user, user
            tar.addfile(entry)
        for path, source in sorted(files.items()):
            tar.add(os.path.realpath(source), path.strip("/") or ".", filter=normalize)
    return data.getvalue()


def write_image(name, arch, labels, layer, command, out):
    digest = hashlib.sha256(layer).hexdigest()
    config = json.dumps(
        {
            "os": "linux",
            "architecture": arch,
            "config": {
                "Entrypoint": command,
                "Env": ["PATH=/usr/sbin:/usr/bin:/bin"],
                "Labels": {f"org.opencontainers.image.{key}": value for key, value in labels.items() if value},
            },
            "created": labels.get("created", "1970-01-01T00:00:00Z"),
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
    ).encode()
    files = {f"{digest}.tar": layer, f"{hashlib.sha256(config).hexdigest()}.json": config}
    layer_name, config_name = files
    files["manifest.json"] = json.dumps([{"Config": config_name, "RepoTags": [name], "Layers": [layer_name]}]).encode()
    with tarfile.open(fileobj=out, mode="w|") as archive:
        for path, content in files.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))


def main(args):
    options = dict(option[2:].split("=", 1) for option in itertools.takewhile(re.compile(r"--\w+=").match, args))
    args = args[len(options) :]
    arch, user = options.pop("arch", NATIVE), int(options.pop("user", 0))
    if len(args) < 2 or sys.stdout.isatty():
        sys.exit(__doc__)
    end = args.index("--") if "--" in args else len(args)
    write_image(args[0], arch, options, make_layer(args[1:end], arch, user), args[end + 1 :], sys.stdout.buffer)


if __name__ == "__main__":
    main(sys.argv[1:])
