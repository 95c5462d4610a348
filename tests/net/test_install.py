"""install, reload and uninstall, in a temporary root whose systemctl only takes notes."""

import json
import os
import pathlib
import subprocess

import pytest

from lib.wait import BIN, DEADLINE_S, wait_for

UNSHARE = ["unshare", "--mount", "--net", *(["--map-root-user"] if os.getuid() else [])]
PROGRAMS = {
    "systemctl": 'echo "$*" >>/calls; case $1 in is-active) [ -e /active ];; reload) [ ! -e /broken ];; esac',
    "systemd-sysusers": "echo gossamer:x:0:0::/:/bin/false >/etc/passwd; echo gossamer-viewer:x:9: >/etc/group",
    "userdel": ": >/etc/passwd",
    "groupdel": ": >/etc/group",
}


class Root:
    """The machine's own programs and libraries are in it only read-only, and under other names."""

    def __init__(self, path):
        self.path, self.mounts = path, {"/usr": "host", "/opt": "opt", pathlib.Path(BIN).parent: "build"}
        for folder in "etc", "fake", "proc", "run/systemd/system", "usr/bin", "usr/lib", "var/lib", "var/log":
            (path / folder).mkdir(parents=True)
        for name in "bin", "lib", "lib64":
            (path / name).symlink_to(f"host/{name}")
        for name, script in PROGRAMS.items():
            (path / "fake" / name).write_text(f"#!/bin/sh\n{script}\n")
            (path / "fake" / name).chmod(0o755)

    def use(self, node):
        """Makes this node the one that systemd runs."""
        self.mounts[pathlib.Path(node.socket).parent] = "node"
        config = {"admin": {"socket": f"/node/{pathlib.Path(node.socket).name}"}}
        (self.path / "etc/gossamer/gossamer.yaml").write_text(json.dumps(config))
        (self.path / "active").touch()

    def cli(self, *args, code=0):
        script = "mount --rbind /proc proc"
        for source, target in self.mounts.items():
            if pathlib.Path(source).is_dir():
                script += f" && mkdir -p {target} && mount --bind -o ro '{source}' {target}"
        script += ' && exec chroot . /bin/env PATH=/fake:/bin "$@"'
        (self.path / "calls").write_text("")
        command = [*UNSHARE, "sh", "-c", script, "sh", f"/build/{pathlib.Path(BIN).name}", *args]
        p = subprocess.run(command, cwd=self.path, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
        assert p.returncode == code, p.stdout + p.stderr
        return p.stdout + p.stderr

    def calls(self):
        return (self.path / "calls").read_text().replace("--quiet ", "").splitlines()

    def files(self):
        found = (f for top in ("etc", "usr", "var") for f in (self.path / top).rglob("*"))
        return {str(f.relative_to(self.path)) for f in found if f.is_file() and f.stat().st_size}


@pytest.fixture
def root(tmp_path):
    if subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("this needs a mount namespace")
    root = Root(tmp_path / "root")
    root.cli("install")
    (root.path / "var/lib/gossamer").mkdir()
    (root.path / "var/lib/gossamer/state").write_text("a")
    return root


def test_uninstall_leaves_the_mesh_and_deletes_state_only_when_asked(root, mesh):
    stays, leaves = mesh.node(), mesh.node()
    root.use(leaves)
    assert f"{leaves.name} has left the mesh" in root.cli("uninstall")
    leaves.wait()
    wait_for("the other node", lambda: [m["state"] for m in stays.api("GET", "members")["members"]].count("alive") == 1)
    assert [c for c in root.calls() if c.startswith("stop")] == [
        "stop gossamer-watch.service",
        "stop gossamer.socket",
        "stop gossamer-capture.service",
        "stop gossamer.service",
    ]
    assert "disable gossamer.service" in root.calls() and root.calls()[-1] == "daemon-reload"
    assert root.files() == {"etc/gossamer/gossamer.yaml", "etc/passwd", "etc/group", "var/lib/gossamer/state"}
    (root.path / "active").unlink()
    root.cli("uninstall", "--purge")
    assert root.files() == set()


def test_uninstall_removes_nothing_that_is_still_needed(root, mesh):
    before = root.files()
    (root.path / "active").touch()  # but the node does not respond
    assert "--force" in root.cli("uninstall", "--purge", code=1)
    node = mesh.node()
    root.use(node)
    (root.path / "active").unlink()
    assert "systemd has not started" in root.cli("uninstall", "--purge", code=1)
    (root.path / "usr/share/doc/gossamer").mkdir(parents=True)
    (root.path / "usr/share/doc/gossamer/copyright").touch()
    assert "apt purge" in root.cli("uninstall", "--purge", code=1)
    assert root.files() == before


def test_systemd_reloads_its_own_node(root, mesh):
    root.use(mesh.node())
    assert "taken over" in root.cli("reload") and root.calls()[-1] == "reload gossamer.service"
    (root.path / "broken").touch()
    with (root.path / "etc/gossamer/gossamer.yaml").open("r+") as f:
        config = json.load(f)
        f.seek(0)
        json.dump({**config, "servcies": []}, f)
    assert "servcies" in root.cli("reload", code=1)
