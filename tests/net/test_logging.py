"""No destination of a log, and no signal of a log rotation, harms a node."""

import contextlib
import os
import resource
import socket

import pytest

from lib.gossamer import note, service
from lib.wait import wait_for

LOST, FAILED = "gossamer_access_log_lost_total", "gossamer_access_log_failures_total"


def start(mesh, file=None, **popen):
    n = mesh.node([service("tools", v1=mesh.app("v1"))], start=False, access_log={"format": "json", "file": file})
    n.spawn(**popen)
    wait_for("the node", n.is_ready)
    wait_for("the instance", lambda: n.ask().status == 200)
    return n


def log_until(n, counter):
    """Send requests with long log lines, until this counter rises."""
    with n.client() as c:
        wait_for(
            counter,
            lambda: (
                {c.ask(target="/" + "\\" * 500, host="unknown").status for _ in range(200)} and n.counter(counter) > 0
            ),
        )


def expect_unharmed(mesh, n):
    mesh.apply(n, note("a", "b"))  # which is logged, and needs the thread pool
    assert n.ask().status == 200
    n.stop()


@pytest.mark.parametrize("kind", ["pipe", "non-blocking pipe", "socket"])
def test_nobody_reads_standard_error(mesh, kind):
    if kind == "socket":  # like the journal
        reader, writer = (s.detach() for s in socket.socketpair())
    else:
        reader, writer = os.pipe()
        os.set_blocking(writer, kind == "pipe")
    with open(reader, "rb"), open(writer, "wb") as stderr:
        n = start(mesh, stderr=stderr)
        log_until(n, LOST)
        expect_unharmed(mesh, n)


@pytest.mark.parametrize("kind", ["closed pipe", "full disk"])
def test_standard_error_fails(mesh, kind):
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe, open("/dev/full", "wb") as full:
        n = start(mesh, stderr=pipe if kind == "closed pipe" else full)
    log_until(n, "gossamer_log_lost_total")
    expect_unharmed(mesh, n)


@pytest.mark.parametrize("has_reader", [False, True])
def test_the_access_log_is_a_fifo(mesh, has_reader):
    fifo = mesh.folder / "fifo"
    os.mkfifo(fifo)
    with open(os.open(fifo, os.O_RDONLY | os.O_NONBLOCK), "rb") if has_reader else contextlib.nullcontext():
        n = start(mesh, str(fifo))
        log_until(n, LOST if has_reader else FAILED)
        expect_unharmed(mesh, n)


def test_the_access_log_reaches_the_file_size_limit(mesh):
    n = start(mesh, str(mesh.folder / "access"))
    resource.prlimit(n.process.pid, resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))
    log_until(n, FAILED)
    expect_unharmed(mesh, n)


def test_logrotate_may_send_any_usual_signal(mesh):
    file = mesh.folder / "access"
    n = start(mesh, str(file))
    for name in ("USR1", "USR2", "HUP", "PIPE", "WINCH"):
        wait_for("the log", file.exists)
        file.rename(mesh.folder / "access.1")
        n.signal(name)
        assert n.ask(target="/" + name).status == 200
    n.stop()
    assert "/WINCH" in file.read_text()


def test_standard_output_is_a_socket(mesh):
    """Like the journal's, it cannot be opened by its path."""
    reader, writer = socket.socketpair()
    with reader, writer, reader.makefile() as lines:
        reader.settimeout(20)
        n = start(mesh, "/dev/stdout", stdout=writer)
        assert any("tools" in line for line in lines)
        n.stop()
