#!/usr/bin/python3
"""A node that hangs is replaced within 15 s. One that is throttled, or waits for its disk, is not.

The program has no code for this test. ptrace makes one of its threads wait for a lock, or jump to itself.
"""

import argparse
import contextlib
import ctypes
import os
import pathlib
import platform
import signal
import socket
import subprocess
import sys
import threading
import time

import counterparts  # noqa: F401 (it adds lib to the path)
from lib import gossamer
from lib.wait import BIN, wait_for
from transparent import SKIPPED, attempt, report, results, sh, until, vm

MACHINE, LIMIT_S, WATCHDOG_S = "hangs", 15, 10
CONFIG = b"""proxy: { workers: 2 }
services: [{ name: web, instances: [{ address: 127.0.0.1:8080 }] },
           { name: bytes, protocol: tcp, instances: [{ address: 127.0.0.1:8080 }] }]
"""
CALL = "curl -sf -m 1 -x 127.0.0.1:4140 http://web/ >/dev/null"
HOLD = """import socket, time
s = socket.create_connection(('127.0.0.1', 4140))
s.sendall(b'CONNECT bytes:80 HTTP/1.1\\r\\nHost: bytes\\r\\n\\r\\n')
print(s.recv(99), flush=True)
s.recv(1)"""

# ---- making a thread hang; x86-64 ----

GETREGS, SETREGS, DETACH, SEIZE, INTERRUPT, WAIT_ALL = 12, 13, 17, 0x4206, 0x4207, 0x40000000
R10, RAX, RDX, RSI, RDI, ORIG_RAX, RIP = 7, 10, 12, 13, 14, 15, 16
libc = ctypes.CDLL(None, use_errno=True)


def ptrace(request, tid, data=None):
    assert libc.ptrace(request, tid, None, data) == 0, os.strerror(ctypes.get_errno())


def find_code(tid, code):
    """The address of these bytes in the C library."""
    maps = pathlib.Path(f"/proc/{tid}/maps").read_text().splitlines()
    start, end = (int(x, 16) for x in next(m for m in maps if "r-xp" in m and "libc.so" in m).split()[0].split("-"))
    with open(f"/proc/{tid}/mem", "rb", buffering=0) as memory:
        return start + os.pread(memory.fileno(), end - start, start).index(code)


def inject(tid, how):
    registers = (ctypes.c_uint64 * 27)()
    ptrace(SEIZE, tid)
    ptrace(INTERRUPT, tid)
    os.waitpid(tid, WAIT_ALL)
    if how == "stop":
        threading.Thread(target=os.waitpid, args=(tid, WAIT_ALL), daemon=True).start()
        return
    ptrace(GETREGS, tid, registers)
    registers[ORIG_RAX] = 2**64 - 1  # no system call is restarted
    registers[RIP] = find_code(tid, b"\xeb\xfe" if how == "spin" else b"\x0f\x05")  # jmp . or syscall
    if how == "block":  # futex(a word that is 0, FUTEX_WAIT_PRIVATE, 0, NULL)
        registers[RAX], registers[RSI], registers[RDX], registers[R10] = 202, 128, 0, 0
        registers[RDI] = find_code(tid, bytes(7)) + 3 & ~3
    ptrace(SETREGS, tid, registers)
    ptrace(DETACH, tid)


def thread_of(pid, name):
    tasks = pathlib.Path(f"/proc/{pid}/task")
    return (
        pid
        if name == "control"
        else next(int(t.name) for t in tasks.iterdir() if (t / "comm").read_text() == name + "\n")
    )


# ---- under systemd ----


def processes():
    """Of the unit, as this host numbers them."""
    root = subprocess.check_output(["findmnt", "-nft", "cgroup2", "-o", "TARGET"], text=True).strip()
    with contextlib.suppress(OSError):
        return set(
            map(
                int, pathlib.Path(root, f"gvm-{MACHINE}/system.slice/gossamer.service/cgroup.procs").read_text().split()
            )
        )
    return set()


def expect_end(what, pid, cause):
    start = time.monotonic()
    wait_for("its end", lambda: pid not in processes(), 0.1)
    until(MACHINE, CALL)
    seconds = time.monotonic() - start
    finding = next((x for x in attempt(MACHINE, "gossamer check")[1].splitlines() if "died" in x and cause in x), "")
    report(what, seconds < LIMIT_S and bool(finding), f"{seconds:.1f} s; {finding or 'check does not report it'}")
    sh(MACHINE, "for f in /var/lib/gossamer/run.*; do flock -n $f rm $f || true; done")


def retire():
    """Returns an old process that a TCP connection keeps alive."""
    (old,) = processes()
    sh(MACHINE, "cat >/tmp/hold.py; rm -f /tmp/held; python3 /tmp/hold.py >/tmp/held 2>&1 </dev/null &", HOLD.encode())
    until(MACHINE, "grep 200 /tmp/held")
    sh(MACHINE, "systemctl reload gossamer")
    return old


def replace(stack):
    vm("image", "curl")
    stack.callback(vm, "rm", MACHINE)
    vm("up", MACHINE, "10.52.0.77")
    until(MACHINE, "systemctl is-system-running --wait | grep -E 'running|degraded'")
    sh(MACHINE, "cat >gossamer; chmod +x gossamer; ./gossamer install", pathlib.Path(BIN).read_bytes())
    sh(
        MACHINE,
        "cat >/etc/gossamer/gossamer.yaml; systemd-run -q python3 -m http.server 8080; systemctl start gossamer",
        CONFIG,
    )
    until(MACHINE, CALL)
    for name in "worker1", "gossip", "control", "log", "pool":
        # An idle thread of the pool may wait for ever, so that one is stopped instead.
        for how in "stop" if name == "pool" else "block", "spin":
            (pid,) = processes()
            inject(thread_of(pid, name), how)
            if name == "log":
                sh(MACHINE, "systemctl kill -s HUP gossamer")  # so that it has a line to write
            expect_end(f"{how} {name}", pid, f"hang: thread {name} was {'spinning' if how == 'spin' else 'blocked'}")
    (pid,) = processes()
    owner = os.stat(f"/proc/{pid}")  # root may lack CAP_SYS_RESOURCE
    subprocess.run(["prlimit", f"--pid={pid}", "--nofile=8"], user=owner.st_uid, group=owner.st_gid, check=True)
    inject(thread_of(pid, "worker1"), "block")
    expect_end("block worker1 without a free descriptor", pid, "hang: thread worker1 was blocked")
    (pid,) = processes()
    os.kill(pid, signal.SIGSTOP)
    expect_end("SIGSTOP", pid, "hang: the whole process")
    old = retire()
    os.kill(old, signal.SIGSTOP)
    expect_end("SIGSTOP of an old process", old, "hang: the whole process")
    old = retire()
    inject(thread_of(old, "control"), "spin")
    expect_end("spin control of an old process", old, "hang: thread control")
    old = retire()
    (pid,) = processes() - {old}
    os.kill(pid, signal.SIGSTOP)
    expect_end("SIGSTOP beside an old process", pid, "hang: the whole process")


# ---- not replaced ----


@contextlib.contextmanager
def supervised(what, mesh, **sections):
    """A node whose watchdog this script plays. It must outlive the block, and never miss the limit."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(path := str(mesh.folder / f"notify{len(mesh.nodes)}"))
        pings = []

        def listen():
            while text := manager.recv(4096):
                pings.extend([time.monotonic()] * (text == b"WATCHDOG=1"))

        threading.Thread(target=listen, daemon=True).start()
        node = mesh.node(
            [gossamer.service("tools", v1=mesh.app("a"))],
            env={"NOTIFY_SOCKET": path, "WATCHDOG_USEC": f"{WATCHDOG_S}000000"},
            **sections,
        )
        yield node
        gap = max(b - a for a, b in zip(pings, [*pings[1:], time.monotonic()]))
        report(what, node.runs() and gap < WATCHDOG_S, f"at most {gap:.1f} s between two pings")
        node.stop()


def throttle(stack, minutes):
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    v1 = os.path.exists("/sys/fs/cgroup/cpu/cpu.cfs_quota_us")
    group = pathlib.Path("/sys/fs/cgroup", "cpu" * v1, f"gossamer-hangs-{os.getpid()}")
    group.mkdir()
    stack.callback(group.rmdir)
    (group / ("cpu.cfs_quota_us" if v1 else "cpu.max")).write_text("10000")  # of 100 ms
    with supervised(f"{minutes} minutes at a tenth of a processor", mesh, proxy={"workers": 4}) as node:
        (group / "cgroup.procs").write_text(str(node.process.pid))
        # The node responds itself, so that the load is not limited by an application.
        mesh.apply(node, gossamer.routes("tools", {"directResponse": {"status": 200}}))
        load = subprocess.Popen(
            ["h2load", "--h1", "-c200", f"-D{minutes * 60}", "-H:authority: tools", "http://%s:%d/" % node.outbound],
            stdout=subprocess.PIPE,
            text=True,
        )
        stack.callback(load.kill)
        while load.poll() is None and node.runs():  # work for the other threads
            mesh.apply(node, *(gossamer.note(f"n{i}", str(time.time())) for i in range(100)))
            node.api("GET", "check")
            time.sleep(1)
        print(*(x for x in load.communicate()[0].splitlines() if x.startswith(("finished", "requests"))), sep="\n")
        stat = dict(x.split() for x in (group / "cpu.stat").read_text().splitlines())
        periods = max(int(stat["nr_periods"]), minutes * 600)  # a load that ends early does not pass
        report(
            "it was throttled",
            int(stat["nr_throttled"]) > periods * 0.9,
            f"{stat['nr_throttled']} of {periods} periods",
        )


def disk(stack):
    mesh = stack.enter_context(contextlib.closing(gossamer.Mesh()))
    image, folder = mesh.folder / "image", mesh.folder / "disk"
    subprocess.run(
        f"truncate -s 64M {image}; mkfs.ext4 -q {image}; mkdir {folder}; mount {image} {folder}", shell=True, check=True
    )
    stack.callback(subprocess.run, ["umount", "-l", folder])
    with (
        supervised("30 s without a disk", mesh, state_dir=str(folder / "state")) as node,
        contextlib.ExitStack() as frozen,
    ):
        (folder / "state/run.dead").touch()  # `check` writes its cause, on the control thread
        subprocess.run(["fsfreeze", "-f", folder], check=True)
        frozen.callback(subprocess.run, ["fsfreeze", "-u", folder])
        for command, text in (["apply", "-f", "-"], gossamer.documents(gossamer.note("a", "b"))), (["check"], b""):
            subprocess.run(["timeout", "2", BIN, *command, "--socket", node.socket], input=text, capture_output=True)
        time.sleep(30)
        states = [
            pathlib.Path(f"/proc/{t}/stat").read_text().split()[2] for t in os.listdir(f"/proc/{node.process.pid}/task")
        ]
        report("the control thread and the pool wait for it", states[0] == "D" and "D" in states[1:], " ".join(states))
        report("calls work meanwhile", node.ask().status == 200)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help="replace, disk or throttle; by default all")
    parser.add_argument("--minutes", type=int, default=10, help="of throttle")
    args = parser.parse_args()
    parts = {"replace": replace, "disk": disk, "throttle": lambda stack: throttle(stack, args.minutes)}
    if unknown := set(args.parts) - set(parts):
        parser.error(f"no such part: {', '.join(unknown)}")
    if os.geteuid() != 0 or platform.machine() != "x86_64":
        print("SKIPPED this test needs root and x86-64")
        return SKIPPED
    for name in args.parts or parts:
        with contextlib.ExitStack() as stack:
            parts[name](stack)
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return int(False in results)


if __name__ == "__main__":
    sys.exit(main())
