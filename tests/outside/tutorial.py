#!/usr/bin/python3
"""Follows docs/install/linux.md as printed, on two bare machines with systemd.

A user with sudo types each command that has a prompt on that page. The command must succeed, print
no error, and print what the page shows. The second half makes the mistakes of a newcomer.
"""

import argparse
import contextlib
import os
import pathlib
import pty
import re
import select
import shlex
import subprocess
import sys

from transparent import DEADLINE_S, HERE, attempt, join_at_once, report, results, sh, until, vm

PAGE = (HERE / "../../docs/install/linux.md").read_text()
ADDRESSES = {"a1": "10.0.0.1", "a2": "10.0.0.2"}
CONFIG = "/etc/gossamer/gossamer.yaml"
PROMPT = "Paste the mesh key"
COMPLAINT = re.compile(r"^(E|W): |error|warning|hint:|not ready|\[XX\]|\[!!\]|[×‼]", re.I | re.M)


def prepare(machine, package):
    """Boots an empty machine with the address of the page, and gives its user the package."""
    vm("rm", machine)
    vm("up", machine, f"10.52.0.8{machine[1]}")
    until(machine, "systemctl is-system-running --wait | grep -E 'running|degraded'")
    sh(
        machine,
        f"""ip addr flush dev eth0; ip addr add {ADDRESSES[machine]}/24 dev eth0
                    printf '127.0.0.1 localhost\\n127.0.1.1 {machine}\\n' >/etc/hosts
                    useradd -m user; chmod 700 /home/user
                    echo 'user ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/user
                    cat >/home/user/gossamer-0.deb""",
        package.read_bytes(),
    )


def type_command(machine, command, pasted=""):
    """Runs a command on a terminal, and pastes a text if it asks for the key.

    Returns the exit status, and all that the terminal has shown."""
    ours, theirs = pty.openpty()
    if command.endswith("&"):  # it must outlive this terminal, as it would in the user's own
        command = f"trap '' HUP; exec 2>/dev/null; {command}"
    shell = f"setpriv --reuid user --regid user --init-groups --reset-env bash -c {shlex.quote('cd; ' + command)}"
    shown = ""
    with subprocess.Popen(
        [HERE / "vm", "sh", machine, shell], stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True
    ) as p:
        os.close(theirs)
        with contextlib.suppress(OSError):  # EIO, when the command has ended
            while select.select([ours], [], [], DEADLINE_S)[0]:
                shown += os.read(ours, 65536).decode(errors="replace")
                if pasted and PROMPT in shown:
                    os.write(ours, pasted.encode())
                    pasted = ""
        os.close(ours)
        return p.wait(DEADLINE_S), re.sub(r"\r|\x1b(\[[0-9;?]*[a-zA-Z]|[78])", "", shown)


def is_as_printed(output, printed):
    """On the page, "..." stands for any lines. Blanks, rates and durations may differ."""

    def words(text):
        return " ".join(re.sub(r"(?<=%) +\S+|[\d.]+ m?s\b", " N", text).split())

    return re.fullmatch(".*".join(re.escape(words(part)) for part in printed.split("...")), words(output))


def follow_the_page():
    """Returns the mesh key."""
    steps = re.findall(r"^(a\d)\$ (.*)\n((?:(?!a\d\$|```).*\n)*)", PAGE, re.M)
    key = ""
    for machine, command, printed in steps:
        status, output = type_command(machine, command, key)
        assert status == 0 and is_as_printed(output, printed), f"{machine}$ {command}\n{output}"
        assert not COMPLAINT.search(output), f"{machine}$ {command}\n{output}"
        assert not key or key.strip() not in output, "the terminal shows the pasted key"
        report(f"{machine}$ {command}", True)
        if command.endswith("keys export"):
            key = output
    count = 1 + [command for _, command, _ in steps].index("curl http://web/")
    report("the first call takes at most eight commands", count <= 8, count)
    for machine in ADDRESSES:
        vm("down", machine)
        vm("up", machine)
        sh(machine, f"ip addr flush dev eth0; ip addr add {ADDRESSES[machine]}/24 dev eth0")
    until("a1", "systemd-run -q gossamer demo serve --listen 127.0.0.1:8080")
    until("a2", "curl -fsS http://web/")
    report("the mesh and its names are back after a reboot of both machines", True)
    return key


def expect(what, machine, command, status, text, pasted=""):
    got, output = type_command(machine, command, pasted)
    passed = got == status and text in " ".join(output.split())
    report(what, passed, "" if passed else f"exit status {got}\n{output}")


def reset(machine):
    sh(machine, "apt-get purge -y gossamer; apt-get install -y /home/user/gossamer-0.deb")


def make_mistakes(key):
    install, join = "sudo gossamer install", "sudo gossamer install --join 10.0.0.1 --key -"
    expect("the same command can be repeated", "a2", join, 0, "2 nodes are alive", key)
    before = sh("a2", f"cat {CONFIG}")
    expect("other addresses are refused", "a2", f"{install} --join 10.0.0.9", 1, "never replaces")
    report("and the configuration stays", sh("a2", f"cat {CONFIG}") == before)

    reset("a2")
    expect("--join without a key", "a2", f"{install} --join 10.0.0.1", 2, "add --key -")
    expect("--join with a bad address", "a2", f"{install} --join 10.0.0.256 --key -", 2, "10.0.0.256")
    expect("a key that was pasted in part", "a2", join, 1, "keys export", key[:20] + "\n")
    untouched = "! systemctl is-enabled gossamer && dpkg --verify gossamer | diff - /dev/null"
    report("those have changed nothing", attempt("a2", untouched)[0])
    expect("the key of another mesh", "a2", join, 4, "key of this node", sh("a2", "gossamer keys generate"))
    sh("a2", "mv /etc/gossamer/gossip.key /etc/gossamer/gossip.key.old")
    expect("the right key then joins", "a2", join, 0, "is ready", key)

    reset("a2")
    sh("a2", "systemd-run -qu squatter python3 -m http.server 4143")
    until("a2", "curl -s 127.0.0.1:4143")
    expect("a port that is in use", "a2", f"{install} --start", 1, "4143")
    sh("a2", "systemctl stop squatter")
    expect("a second mesh is created", "a2", f"{install} --start", 0, "1 node is alive")
    expect("and is not discarded by --join", "a2", join, 1, "a mesh of its own", key)

    reset("a2")
    invite = sh("a1", "gossamer invite guest --runs default/web")
    expect("a pasted invite", "a2", join, 0, "node guest is ready", invite)


def start_as_a_script_does():
    """The commands of docs/install/linux.md."""
    for machine in ADDRESSES:
        reset(machine)
    outputs = join_at_once(ADDRESSES, sh("a1", "gossamer keys generate"))
    report("one command for all machines", all("2 nodes are alive" in output for output in outputs))


def start_the_single_binary():
    """The package's binary stands in for the portable one, because the machine has its libraries."""
    key = sh("a1", "gossamer keys export")
    sh("a2", "cp /usr/bin/gossamer /home/user; apt-get purge -y gossamer")
    expect("the single binary joins", "a2", "sudo ./gossamer install --join 10.0.0.1 --key -", 0, "is ready", key)


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--package", type=pathlib.Path, required=True, help="from ./run deb")
    p.add_argument("--keep", action="store_true", help="leave the machines running")
    o = p.parse_args()
    with contextlib.ExitStack() as stack:
        vm("image", "curl", "sudo")
        for machine in ADDRESSES:
            if not o.keep:
                stack.callback(vm, "rm", machine)
            prepare(machine, o.package)
        make_mistakes(follow_the_page())
        start_as_a_script_does()
        start_the_single_binary()
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
