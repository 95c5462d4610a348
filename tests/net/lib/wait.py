"""Paths, and the one way in which tests wait.

Tests wait for events: a line of the log, a state in `-o json`, a counter, a request that arrived.
DEADLINE_S only ends a test that would hang. No test measures time.
"""

import os
import pathlib
import time

ROOT = pathlib.Path(__file__).resolve().parents[3]
BIN = str((ROOT / os.environ.get("GOSSAMER_BIN", "build/gossamer")).absolute())
CLOCK_SHIFT = os.environ.get("CLOCK_SHIFT_LIB") or str(pathlib.Path(BIN).parent / "tests" / "libclock_shift.so")
DEADLINE_S = 60


def wait_for(what, condition, pause_s=0.01):
    """Poll until condition() returns something true, and return that. A long wait polls less often,
    because a poll may start a process, and other tests need the processor."""
    start = time.monotonic()
    while True:
        value = condition()
        if value:
            return value
        waited_s = time.monotonic() - start
        assert waited_s < DEADLINE_S, f"still waiting for: {what}"
        time.sleep(max(pause_s, min(waited_s / 10, 0.1)))


def environment(**more):
    """The environment for a program under test, without the GOSSAMER_* variables of the test run.
    A node aborts on every failed assertion. In CI, it also aborts on a system call that its sandbox refuses."""
    inherited = {k: v for k, v in os.environ.items() if not k.startswith("GOSSAMER_")}
    return {**inherited, "GOSSAMER_ABORT": "1" if os.environ.get("GOSSAMER_THOROUGH") else "assertions", **more}


def preload(library):
    """The variables that load a library into a program. LD_PRELOAD splits at blanks and has no quoting, so it
    gets only the file's name."""
    folder, name = os.path.split(os.path.abspath(library))
    return {"LD_PRELOAD": name, "LD_LIBRARY_PATH": folder}


def shifted_clock(ms):
    """The variables for a node whose wall clock is that far ahead."""
    asan = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    return {**preload(CLOCK_SHIFT), "CLOCK_SHIFT_MS": str(ms), "ASAN_OPTIONS": asan}
