"""Paths, and the one way in which tests wait.

Tests wait for events: a line of the log, a state in `-o json`, a counter, a request that arrived.
DEADLINE_S only ends a test that would hang. No test measures time.
"""
import os
import pathlib
import time

ROOT = pathlib.Path(__file__).resolve().parents[3]
BIN = str((ROOT / os.environ.get("GOSSAMER_BIN", "build/gossamer")).absolute())
CLOCK_SHIFT = os.environ.get("CLOCK_SHIFT_LIB") or str(
    pathlib.Path(BIN).parent / "tests" / "libclock_shift.so")
DEADLINE_S = 60


def wait_for(what, condition, pause_s=0.01):
    """Poll until condition() returns something true, and return that."""
    end = time.monotonic() + DEADLINE_S
    while True:
        value = condition()
        if value:
            return value
        assert time.monotonic() < end, f"still waiting for: {what}"
        time.sleep(pause_s)


def environment(**more):
    """The environment for a program under test, without the GOSSAMER_* variables of the test run.
    A node aborts on every failed assertion."""
    return {**{k: v for k, v in os.environ.items() if not k.startswith("GOSSAMER_")}, "GOSSAMER_ABORT": "1", **more}
