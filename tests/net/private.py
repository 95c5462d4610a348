#!/usr/bin/python3
"""private.py [--pids] COMMAND... - runs a command with a network and an /etc of its own.

With --pids, it also sees only its own processes.

If that is not possible here, the command runs all the same, and GOSSAMER_NOT_PRIVATE has the reason.
"""

import ctypes
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWPID, CLONE_NEWNET = 0x20000, 0x10000000, 0x20000000, 0x40000000
MS_RDONLY, MS_REMOUNT, MS_BIND, MS_REC, MS_PRIVATE = 0x1, 0x20, 0x1000, 0x4000, 0x40000
PR_SET_PDEATHSIG = 1
MARK = pathlib.Path("/etc/gossamer-private")  # exists only in the private /etc
FEATURES = """table inet probe { flags owner; chain c { type filter hook prerouting priority 0
    meta l4proto tcp tproxy ip to 127.0.0.1:1
    fib daddr type local reject with tcp reset
}; }"""


def call(name, *args):
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*args) != 0:
        raise OSError(f"{name}: {os.strerror(ctypes.get_errno())}")


def mount(source, target, kind, flags):
    call("mount", os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None)


def run(*command, stdin=""):
    if not shutil.which(command[0]):
        raise OSError(f"{command[0]} is not installed")
    p = subprocess.run(command, input=stdin, capture_output=True, text=True)
    if p.returncode:
        raise OSError(f"{command[0]}: {p.stderr.partition(chr(10))[0]}")


def enter(folder):
    uid, gid = os.getuid(), os.getgid()
    call("unshare", CLONE_NEWNS | CLONE_NEWNET | (CLONE_NEWUSER if uid else 0))
    for name, text in [("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1")] if uid else []:
        pathlib.Path("/proc/self", name).write_text(text)
    mount("none", "/", None, MS_REC | MS_PRIVATE)
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "probe", "type", "veth")
    run("ip", "link", "delete", "probe")
    run("nft", "-f", "-", stdin=FEATURES)
    mount("private", folder, b"tmpfs", 0)
    real, etc = folder / "real", folder / "etc"
    real.mkdir()
    etc.mkdir()
    os.environ["TMPDIR"] = str(folder)  # pytest's folder in /tmp may be that of the real root
    mount("/etc", real, None, MS_BIND | MS_REC)
    own = {
        "hosts": "127.0.0.1 localhost\n",
        "resolv.conf": "nameserver 127.0.0.1\n",
        "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
        MARK.name: "",
    }
    for name in set(os.listdir(real)) - {*own, "ssh", "nftables.conf"}:
        (etc / name).symlink_to(real / name)
    for name, text in own.items():
        (etc / name).write_text(text)
    mount(etc, "/etc", None, MS_BIND)
    for daemon in "/run/nscd", "/run/systemd/resolve":  # they serve the names of the machine
        if os.path.isdir(daemon):
            mount("private", daemon, b"tmpfs", 0)


def hide_processes(writer):
    """Returns as process 1 of a new namespace. All processes in there end with it."""
    call("unshare", CLONE_NEWPID)
    if os.fork() > 0:
        os.close(writer)
        os._exit(min(abs(os.waitstatus_to_exitcode(os.wait()[1])), 255))
    call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL)
    mount("proc", "/proc", b"proc", 0)


def main():
    pids = sys.argv[1] == "--pids" and sys.argv.pop(1)
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    with tempfile.TemporaryDirectory(prefix="gossamer-") as folder:
        reader, writer = os.pipe()
        if os.fork() == 0:
            try:
                enter(pathlib.Path(folder))
                if pids:
                    hide_processes(writer)
                os.execvp(sys.argv[1], sys.argv[1:])
            except OSError as e:
                os.write(writer, str(e).encode())
            finally:
                os._exit(1)
        os.close(writer)
        reason, status = os.read(reader, 1000).decode(), os.wait()[1]
    if not reason:
        return os.waitstatus_to_exitcode(status)
    return subprocess.call(sys.argv[1:], env={**os.environ, "GOSSAMER_NOT_PRIVATE": reason})


if __name__ == "__main__":
    sys.exit(main())
