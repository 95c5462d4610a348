"""Fixtures: nodes and applications for one test, or for all tests of a file."""

import contextlib
import os
import pathlib
import sys

import pytest

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))

from lib.gossamer import Mesh  # noqa: E402


@pytest.fixture
def mesh():
    with contextlib.closing(Mesh()) as m:
        yield m


@pytest.fixture(scope="module")
def shared():
    """For the whole file. A test leaves it as it was."""
    with contextlib.closing(Mesh()) as m:
        yield m


@pytest.fixture
def cgroup():
    """A new cgroup v2 that is a slice; removed with all below it."""
    roots = [
        r
        for r in map(pathlib.Path, ("/sys/fs/cgroup", "/sys/fs/cgroup/unified"))
        if (r / "cgroup.controllers").exists()
    ]
    if not roots or os.geteuid() != 0 or not os.access(roots[0] / "cgroup.procs", os.W_OK):
        pytest.skip("this user cannot create cgroups: what depends on them was not tested")
    top = roots[0] / f"gossamer{os.getpid()}.slice"
    top.mkdir()
    yield top
    for folder, _, _ in os.walk(top, topdown=False):
        os.rmdir(folder)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """A failure shows the last lines of each node's log."""
    report = (yield).get_result()
    if report.failed and report.when == "call":
        for m in filter(None, map(item.funcargs.get, ("mesh", "shared"))):
            report.sections += [(f"log of {n.name}", n.tail()) for n in m.nodes if n.process]
