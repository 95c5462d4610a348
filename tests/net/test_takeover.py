"""A new process takes over, and sockets come from a service manager. The logic is in the simulator."""

import ctypes
import json
import os
import pathlib
import re
import resource
import select
import signal
import socket
import subprocess

import pytest

from lib.gossamer import CHECK, cli, service
from lib.http1 import Client, request
from lib.wait import BIN, DEADLINE_S, environment, wait_for

# Some builds of Python lack os.pidfd_open(), for example that of conda-forge. So we make the system calls ourselves.
SYS_PIDFD_SEND_SIGNAL, SYS_PIDFD_OPEN = 424, 434


def syscall(*arguments):
    result = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    assert result >= 0, os.strerror(ctypes.get_errno())
    return result


def test_streams_and_connections_survive(mesh):
    a = mesh.app("a")
    n, peer = mesh.node([service("tools", port=81, v1=a)]), mesh.node()
    with n.client() as local, peer.client() as remote, n.client() as tunnel:
        idle = [n.client() for _ in range(400)]  # more than the socket between the processes holds
        for c in (local, remote):
            c.send(request(target="/half", host="tools:81")).response_head()
        assert tunnel.send(request("CONNECT", "tools:81", "tools:81")).response_head().status == 200
        n.take_over()
        n.take_over()
        n.wait_counter(1, "gossamer_old_processes")
        a.release()
        assert local.take(10) == remote.take(10) == b"0123456789"
        assert [old.wait(DEADLINE_S) for old in n.retired] == [0, 0]
        for c in (local, remote, *idle):
            with c:
                assert c.ask(host="tools:81").body == b"a"
        assert tunnel.ask(host="tools").body == b"a"  # the port is that of the CONNECT
    assert f"pid {n.process.pid}" in cli("run", "-c", str(n.file), code=1)[1]


def test_events_go_on(mesh):
    n, peer = mesh.node(), mesh.node()
    with subprocess.Popen([BIN, "events", "-f", "-o", "json", "--socket", n.socket], stdout=subprocess.PIPE) as follow:
        try:
            events = (json.loads(line)["event"] for line in follow.stdout)
            assert "member.up" in events
            n.take_over()
            assert "takeover.done" in events
            peer.stop()
            assert next(e for e in events if e.startswith("member.")) == "member.restarting"
        finally:
            follow.kill()


def test_any_setting_can_change(mesh):
    n = mesh.node([service("tools", v1=mesh.app("a"))], proxy={"workers": 3})
    n.config["proxy"]["workers"] = 1
    n.take_over()
    assert {n.ask().body for _ in range(30)} == {b"a"}  # the kernel still uses three sockets
    former_socket, former_outbound = n.socket, n.outbound
    n.socket = n.config["admin"]["socket"] = former_socket + "2"
    n.outbound = (n.host, 5150)
    n.config["proxy"].update(workers=2, outbound="%s:%d" % n.outbound)
    n.take_over()
    assert n.ask().body == b"a" and n.retired[-1].wait(DEADLINE_S) == 0
    assert not os.path.exists(former_socket)
    with pytest.raises(ConnectionRefusedError):
        Client(former_outbound)


def test_a_replaced_instance_serves_until_the_new_one_is_checked(mesh):
    a, b = mesh.app("a"), mesh.app("b")
    n, peer = mesh.node([service("tools", v1=a)]), mesh.node()
    n.config["services"] = [service("tools", {**CHECK, "rise": 2}, v1=b)]
    n.take_over()
    assert wait_for("another response", lambda: (body := peer.ask().body) != b"a" and body) == b"b"


def test_a_caller_keeps_its_identity_while_its_instance_restarts(mesh):
    a = mesh.app("a")
    n = mesh.node([service("web", {**CHECK, "fall": 100}, v1=a)])
    mesh.node([service("tools", v1=mesh.app("b"))])
    a.stop()
    n.take_over()
    assert b"/sa/web" in n.ask(target="/echo").body


@pytest.mark.parametrize(
    "setting, why",
    [
        ("proxy.outbound={}", "change proxy.outbound"),
        ("state_dir=/nowhere", "state_dir is"),
        ("log.level=loud", "log.level"),
    ],
)
def test_the_old_process_reports_a_failure(mesh, setting, why):
    n = mesh.node([service("tools", v1=mesh.app("a"))])
    assert (
        why
        in cli(
            "run",
            "--take-over",
            "--detach",
            "-c",
            str(n.file),
            "--set",
            setting.format(mesh.app("b").address),
            env=environment(STATE_DIRECTORY=str(n.state)),
            code=1,
        )[1]
    )
    assert why in wait_for("its report", lambda: n.logged("takeover.failed"))[0]["why"]
    assert n.ask().body == b"a"


@pytest.mark.skipif(os.geteuid() != 0, reason="it needs a second user")
def test_another_user_gets_no_sockets(mesh):
    n = mesh.node()
    for path in (mesh.folder, n.folder, n.folder / "run", n.socket):
        os.chmod(path, 0o777)
    with socket.socket(socket.AF_UNIX) as s:
        os.seteuid(65534)
        try:
            s.connect(n.socket)
        finally:
            os.seteuid(0)
        s.sendall(request("POST", "/api/v1/takeover", body=b""))
        data, fds, _, _ = socket.recv_fds(s, 4096, 16)
        assert b"only root" in data and not fds and s.recv(1) == b""


@pytest.mark.skipif(os.geteuid() != 0, reason="it needs a second user")
def test_another_user_cannot_pose_as_the_running_process(mesh):
    """The stranger passes on what the real process sends."""
    n, path = mesh.node(), str(mesh.folder / "stranger")
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as real:
        listener.bind(path)
        listener.settimeout(DEADLINE_S)
        os.seteuid(65534)
        try:
            listener.listen()
        finally:
            os.seteuid(0)
        real.connect(n.socket)
        with subprocess.Popen(
            [BIN, "run", "--take-over", "-c", n.file, f"--set=admin.socket={path}"],
            stderr=subprocess.PIPE,
            text=True,
            env=environment(),
        ) as new:
            with listener.accept()[0] as s:
                real.sendall(s.recv(4096))
                data, fds, _, _ = socket.recv_fds(real, 4096, 1)
                socket.send_fds(s, [data], fds)
                os.close(fds[0])
            assert "another user listens" in new.communicate(timeout=DEADLINE_S)[1]


class Manager(socket.socket):
    """The part of systemd that a node talks to."""

    def __init__(self, path):
        super().__init__(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.bind(str(path))
        self.settimeout(DEADLINE_S)
        self.env = {"NOTIFY_SOCKET": str(path), "INVOCATION_ID": "1", "FDSTORE": "9", "WATCHDOG_USEC": "600000000"}
        self.stored = []

    def wait(self, name):
        while True:
            text, fds, _, _ = socket.recv_fds(self, 4096, 1)
            self.stored += [socket.socket(fileno=fd) for fd in fds]
            if value := dict(line.split("=", 1) for line in text.decode().split("\n")).get(name):
                return value


def test_a_reload_under_systemd(mesh):
    with Manager(mesh.folder / "notify") as manager:
        n = mesh.node(env=manager.env, proxy={"workers": 1})
        manager.wait("WATCHDOG")
        assert "systemctl reload" in cli("run", "--take-over", "-c", str(n.file), code=1)[1]
        old, n.env = n.process, {"INVOCATION_ID": "1", "WATCHDOG_PID": "1"}
        n.retired.append(old)
        n.spawn("--take-over", "--detach").wait()
        new = syscall(SYS_PIDFD_OPEN, int(manager.wait("MAINPID")), 0)
        try:
            manager.wait("WATCHDOG")
            assert old.wait(DEADLINE_S) == 0 and n.request("GET", "/ready")[0] == 200
        finally:
            syscall(SYS_PIDFD_SEND_SIGNAL, new, signal.SIGTERM, 0, 0)
        manager.wait("STOPPING")
        assert select.select([new], [], [], DEADLINE_S)[0]


def test_the_watchdog_needs_no_free_descriptor(mesh):
    release = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
    with Manager(mesh.folder / "notify") as manager:
        n = mesh.node(env={**manager.env, "FDSTORE": "0", "WATCHDOG_USEC": "2000000"})
        if "libtsan" in pathlib.Path(f"/proc/{n.process.pid}/maps").read_text() or release < (5, 9):
            pytest.skip("here the watchdog has no descriptors of its own")
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.prlimit(n.process.pid, resource.RLIMIT_NOFILE, (4, most))
        while select.select([manager], [], [], 0)[0]:
            manager.recv(4096)
        for _ in range(2):  # the first one may have had its socket already
            manager.wait("WATCHDOG")
        resource.prlimit(n.process.pid, resource.RLIMIT_NOFILE, (most, most))


def test_check_reports_why_the_node_died(mesh):
    """Also: a supervised node ends if it is stopped, and a crash leaves no core dump."""

    def findings():
        return sorted(x["message"] for x in n.api("GET", "check")["check"] if x["name"] == "crashes")

    n = mesh.node()
    n.take_over()
    n.stop()
    assert not n.start().retired[0].wait(DEADLINE_S) and not findings()
    for _ in range(2):
        n.kill()
        n.start()
    n.kill()
    with Manager(mesh.folder / "notify") as manager:
        n.env = {**manager.env, "WATCHDOG_USEC": "2000000"}
        most = resource.getrlimit(resource.RLIMIT_CORE)[1]
        n.spawn(cwd=mesh.folder, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CORE, (most, most)))
        wait_for("the start", n.is_ready)
        manager.wait("WATCHDOG")
        n.signal("STOP")
        end = wait_for("its end", lambda: os.waitid(os.P_PID, n.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
    for kept in manager.stored:
        kept.close()
    assert (end.si_code, end.si_status) == (os.CLD_KILLED, signal.SIGABRT)  # not CLD_DUMPED
    n.wait(-signal.SIGABRT)
    n.env = {}
    hang, kills = n.start() and findings()
    assert "1 time " in hang and "hang: the whole process" in hang and "3 times" in kills and "kill: " in kills


def test_connections_wait_during_a_restart(mesh):
    with Manager(mesh.folder / "notify") as manager:
        n = mesh.node([service("tools", v1=mesh.app("a"))], env=manager.env, proxy={"workers": 1})
        manager.wait("READY")
        (stored,) = manager.stored
        assert stored.getsockname() == n.outbound
        n.stop()
        manager.wait("STOPPING")
        with n.client() as c:
            c.send(request())
            n.spawn(
                wrapper=["bash", "-c", f'LISTEN_PID=$$ LISTEN_FDS=1 exec "$0" "$@" 3<&{stored.fileno()}'],
                pass_fds=[stored.fileno()],
            )
            assert c.response().body == b"a"


def test_limits_and_cool_downs_survive(mesh):
    a, b, tools = mesh.app("a"), mesh.app("b"), mesh.app("tools")
    n = mesh.node(
        [service("tools", v1=tools)], external=[{"name": "llm", "targets": [f"http://{x.address}" for x in (a, b)]}]
    )
    mesh.apply(
        n,
        {
            "apiVersion": "gossamer.dev/v1",
            "kind": "RateLimit",
            "metadata": {"name": "r"},
            "spec": {"host": "tools", "limits": [{"requests": 2, "period": "3h", "per": {"header": "x-user"}}]},
        },
    )
    a.raw = b"HTTP/1.1 429 S\r\nRetry-After: 300\r\nContent-Length: 0\r\n\r\n"
    n.ask(target="/raw", host="llm")
    for status in (200, 200, 429):
        assert n.ask(fields=[("x-user", "u")]).status == status
        n.take_over()
        assert n.retired[-1].wait(DEADLINE_S) == 0  # what it counts now is not passed on
        assert n.ask(host="llm").body == b"b"


def test_the_old_process_passes_on_its_counts(mesh):
    a = mesh.app("a")
    n = mesh.node([service("tools", v1=a)])
    with n.client() as c:
        c.send(request(target="/half", host="tools")).response_head()
        n.take_over()
        a.release()
        c.take(10)
    n.wait_counter(1, "gossamer_responses_total", direction="outbound", status_code="200")
