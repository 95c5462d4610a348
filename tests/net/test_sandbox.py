"""The sandbox of a node: what it forbids, and that it never keeps a node from working."""

import contextlib
import ctypes
import errno
import os
import pathlib
import platform
import re
import shutil
import signal
import struct

import pytest
from lib.gossamer import service
from lib.wait import BIN, CLOCK_SHIFT, preload, wait_for

ESCAPE = pathlib.Path(BIN).parent / "tests" / "libescape.so"
PROCESS = ["exec", "fork", "unshare", "mprotect", "kill", "socket"]
FILES = ["create", "write", "truncate", "delete", "mkdir"]
SECCOMP, LANDLOCK_CREATE, LANDLOCK_ADD_RULE = 317, 444, 445  # the numbers of these system calls
KILL, FAIL = 0x80000000, 0x00050000  # what a filter can return; FAIL takes an errno
BOTH = "the sandbox is active: seccomp and Landlock"
libc = ctypes.CDLL(None)


@pytest.fixture(autouse=True)
def has_both_layers():
    if platform.machine() != "x86_64" or libc.syscall(LANDLOCK_CREATE, None, 0, 1) < 1:
        pytest.skip("this machine has no Landlock, or is not amd64: the sandbox was not tested")
    if re.search(rb"__[at]san_init", pathlib.Path(BIN).read_bytes()):
        pytest.skip("a build with sanitizers has no sandbox")


def findings(node):
    return {x["name"]: x for x in node.api("GET", "check")["check"]}


def attacked(mesh, abort="assertions", **config):
    """A node whose worker will try to escape at its first connection."""
    folder = mesh.folder / "outside"
    folder.mkdir()
    for name in "written", "emptied", "deleted":
        (folder / name).write_text("text")
    (folder / "program").touch(0o755)
    env = {**preload(ESCAPE), "ESCAPE_FOLDER": str(folder), "GOSSAMER_ABORT": abort}
    return mesh.node([service("tools", v1=mesh.app("a"))], env=env, **config)


def escapes(node):
    """What the worker was able to do. The node must serve the request all the same."""
    assert node.ask().status == 200
    results = dict(re.findall(r"^escape: (\w+): (\w+)$", node.log_file.read_text(), re.M))
    assert results.pop("done") and sorted(results) == sorted(PROCESS + FILES)
    return sorted(name for name, result in results.items() if result == "ok")


def outer_filter(*calls, action):
    """For preexec_fn: a filter like that of a container or a unit, which allows all other calls."""
    code = [(0x20, 0, 0, 0)]  # load the number of the call
    for call in calls:
        code += [(0x15, 0, 1, call), (0x06, 0, 0, action)]  # if it is equal, return the action
    code += [(0x06, 0, 0, 0x7FFF0000)]
    instructions = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *x) for x in code))

    def install():
        program = struct.pack("HP", len(code), ctypes.addressof(instructions))
        assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, program, 0, 0) == 0  # no_new_privs, seccomp

    return install


def test_a_worker_cannot_get_out(mesh):
    n = attacked(mesh)
    assert escapes(n) == []
    assert findings(n)["sandbox"]["message"] == BOTH
    threads = list(pathlib.Path(f"/proc/{n.process.pid}/task").iterdir())
    assert len(threads) > 3 and all("Seccomp:\t2" in (t / "status").read_text() for t in threads)


def test_the_setting_turns_both_layers_off(mesh):
    """This also shows that each attempt to escape can succeed."""
    n = attacked(mesh, sandbox=False)
    assert escapes(n) == sorted(PROCESS + FILES)
    assert findings(n)["sandbox"]["message"] == "the sandbox is off: the configuration has sandbox: false"


def test_valgrind_gets_no_sandbox(mesh):
    """valgrind preloads a library of this name. Any library will do, so the test needs no valgrind."""
    (library := mesh.folder / "vgpreload_core.so").symlink_to(CLOCK_SHIFT)
    n = mesh.node(env={"LD_PRELOAD": str(library), "CLOCK_SHIFT_MS": "0"})
    assert findings(n)["sandbox"]["message"] == "the sandbox is off: the node runs under valgrind"


def test_the_process_of_a_take_over_has_the_sandbox_too(mesh):
    n = attacked(mesh)
    n.take_over()
    n.retired[0].wait(20)
    assert escapes(n) == []


def test_a_refused_call_can_be_fatal(mesh):
    n = attacked(mesh, abort="1")
    with contextlib.suppress(ConnectionResetError), n.client():  # the node can die before connect() returns
        pass
    n.wait(-signal.SIGSYS)
    assert "the sandbox refused system call 272" in n.tail()  # unshare()


@pytest.mark.parametrize(
    "calls, action, message, can",
    [
        (
            [SECCOMP],
            FAIL | errno.ENOSYS,
            "has Landlock, but not seccomp: the kernel or the container lacks",
            PROCESS[1:],
        ),
        ([LANDLOCK_CREATE], FAIL | errno.EOPNOTSUPP, "has seccomp, but not Landlock: the kernel was started", FILES),
        ([SECCOMP, LANDLOCK_CREATE], KILL, "is off: the node's unit or container forbids it", PROCESS + FILES),
        # The call seems to succeed, but the rule has no effect, as on some file systems.
        ([LANDLOCK_ADD_RULE], FAIL | 0, "has seccomp, but not Landlock: it does not work on the file system", FILES),
    ],
    ids=["no seccomp", "no landlock", "both kill", "rules are lost"],
)
def test_a_node_runs_without_the_layers_that_do_not_work(mesh, calls, action, message, can):
    n = attacked(mesh, start=False)
    n.spawn(preexec_fn=outer_filter(*calls, action=action))
    wait_for("the node", n.is_ready)
    mesh.wait_endpoints("tools", {mesh.apps[0].address: "healthy"})
    # Which layer stops that one depends on the version of Linux.
    assert set(escapes(n)) - {"truncate"} == set(can) - {"truncate"}
    assert message in findings(n)["sandbox"]["message"] and n.logged("sandbox.inactive")
    assert not list(mesh.folder.rglob(".gossamer-trial-*"))


def test_the_access_log_may_be_a_link_into_another_folder(mesh):
    link, target = mesh.folder / "logs" / "access", mesh.folder / "disk" / "access"
    link.parent.mkdir()
    target.parent.mkdir()
    link.symlink_to(target)
    n = attacked(mesh, access_log={"format": "text", "file": str(link)})
    assert escapes(n) == []
    wait_for("the log", lambda: target.exists() and "tools" in target.read_text())


def test_a_link_into_a_missing_folder_leaves_the_sandbox_on(mesh):
    link = mesh.folder / "logs" / "access"
    link.parent.mkdir()
    link.symlink_to(mesh.folder / "unmounted" / "access")
    n = attacked(mesh, access_log={"format": "text", "file": str(link)})
    assert escapes(n) == [] and "folder-replaced" not in findings(n)
    (mesh.folder / "unmounted").mkdir()
    assert findings(n)["folder-replaced"]["message"].startswith(f"{mesh.folder}/unmounted was created after")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a link of another user")
@pytest.mark.parametrize("target", ["../outside/access", "/dev/null"])
@pytest.mark.parametrize("log", ["access", "our-link"])
def test_the_link_of_another_user_opens_no_folder(mesh, target, log):
    """That user could also switch between these two targets, while the node looks at the link."""
    link = mesh.folder / "logs" / "access"
    link.parent.mkdir()
    link.symlink_to(target)
    os.lchown(link, 12345, 12345)
    link.with_name("our-link").symlink_to(link)
    n = attacked(mesh, access_log={"format": "text", "file": str(link.with_name(log))})
    assert escapes(n) == [] and n.logged("sandbox.link_refused")


@pytest.fixture
def theirs(mesh):
    """Another user's folder in one like /tmp. Its path begins with a link of our own, like /var/run."""
    if os.geteuid() != 0:
        pytest.skip("only root can make a folder of another user")
    folder = mesh.folder / "shared" / "theirs"
    folder.mkdir(parents=True)
    folder.parent.chmod(0o1777)
    os.chown(folder, 12345, 12345)
    (mesh.folder / "var").symlink_to("shared")
    return mesh.folder / "var" / "theirs"


@pytest.mark.parametrize("is_link", [False, True])
def test_the_folder_of_another_user_may_hold_the_log_but_no_link(mesh, theirs, is_link):
    folder = theirs / "logs"
    log = folder / "new" / "access"
    folder.symlink_to(mesh.folder / "outside") if is_link else folder.mkdir()
    no_openat2 = outer_filter(437, action=0x50000 | errno.ENOSYS)  # as with RestrictSUIDSGID in the unit
    n = attacked(mesh, access_log={"format": "text", "file": str(log)}, start=False)
    n.spawn(preexec_fn=no_openat2)
    wait_for("the node", n.is_ready)
    assert escapes(n) == []
    assert bool(n.logged("sandbox.link_refused")) == is_link
    assert log.parent.exists() != is_link
    if not is_link:
        wait_for("the log", log.exists)


def test_a_node_starts_with_its_socket_behind_a_link_that_it_cannot_trust(mesh, theirs):
    (theirs / "v1").mkdir()
    (theirs / "now").symlink_to("v1")
    n = mesh.node(admin={"socket": str(theirs / "now" / "admin.sock")}, start=False)
    n.socket = n.config["admin"]["socket"]
    n.start()
    assert "another user could change a link" in findings(n)["sandbox"]["message"]


def test_a_replaced_folder_is_reported_and_works_after_a_take_over(mesh):
    file = mesh.folder / "new" / "logs" / "access"
    n = mesh.node([service("tools", v1=mesh.app("a"))], access_log={"format": "text", "file": str(file)})
    assert n.ask().status == 200
    wait_for("the log", file.exists)
    assert "folder-replaced" not in findings(n)
    shutil.rmtree(file.parent)
    file.parent.mkdir()
    assert n.ask().status == 200
    assert findings(n)["folder-replaced"]["message"].startswith(f"{file.parent} was created after")
    n.take_over()
    assert n.ask().status == 200 and "folder-replaced" not in findings(n)
    wait_for("the log", file.exists)


def test_check_names_a_node_that_runs_as_root(mesh):
    n = mesh.node()
    first_namespaces = [os.stat(f"/proc/self/ns/{kind}").st_ino for kind in ("pid", "user")] == [0xEFFFFFFC, 0xEFFFFFFD]
    assert ("root" in findings(n)) == (os.geteuid() == 0 and first_namespaces)
