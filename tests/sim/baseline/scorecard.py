#!/usr/bin/env python3
"""scorecard.py - compares the balancer of this tree with that of another revision.

Both get the same workloads: the everyday kinds in which a server has trouble, the finds of earlier
searches, and shapes that are drawn anew. The exit status is 1 if this tree misses a row. Choose a
seed with which nobody has tuned. It takes about five minutes, after the other revision is built.
"""

import argparse
import functools
import math
import os
import re
import statistics
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SIMULATOR = "tests/sim/baseline/sim_baseline"
MEASURES = ("failed", "p50", "p90", "p99")
KIND_SEEDS, FIND_SEEDS, FRESH_SEEDS, DECIDING_SEEDS = 3, 3, 2, 20
FRESH_SHAPES = 100
GAIN_KEPT_PERCENT = 95
FINDS_POINTS, FRESH_POINTS, ONE_FIND_POINTS = 0.5, 0.3, 10
SUSPECT_POINTS = 7  # a find that is so much worse gets DECIDING_SEEDS
DEVIATIONS = 4  # as in judge.c


@dataclass(frozen=True)
class Result:
    """One workload. `pairs` has the calls that are worse and better with the mesh, by measure."""

    calls: int
    mesh: int
    control: int
    is_broken: bool
    pairs: tuple[int, ...] = ()


@dataclass(frozen=True)
class Row:
    title: str
    control: str
    old: str
    new: str
    holds: bool | None = None


@functools.cache
def simulate(simulator: Path, workload: str, seed: int) -> Result:
    # With --trace, a kind that looks worse gets no further seeds.
    what = ["--shape", workload] if "=" in workload else ["--kind", workload, "--trace"]
    command = [str(simulator), *what, "--seed", str(seed)]
    out = subprocess.run(command, capture_output=True, errors="replace", check=False).stdout
    is_broken = "\nFAILED: --" in "\n" + out
    if found := re.search(r"of (\d+) calls, (\d+) failed with the mesh and (\d+) without", out):
        return Result(int(found[1]), int(found[2]), int(found[3]), is_broken)
    if found := re.search(rf"^{re.escape(workload)} +(\d.*)", out, re.MULTILINE):
        calls, mesh, _, control, *pairs = map(int, re.findall(r"\d+", found[1]))
        return Result(calls, mesh, control, is_broken, tuple(pairs))
    sys.exit(f"scorecard: no result from {command}")


@dataclass(frozen=True)
class Rivals:
    old: Path
    new: Path
    seed: int

    def run(self, workloads: list[str], seeds: int) -> tuple[list[Result], list[Result]]:
        jobs = [(s, w, self.seed + i) for s in (self.old, self.new) for w in workloads for i in range(seeds)]
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            results = list(pool.map(lambda job: simulate(*job), jobs))
        return results[: len(jobs) // 2], results[len(jobs) // 2 :]

    def points(self, shapes: list[str], seeds: int) -> list[float]:
        """Returns for each workload how many points more of its calls fail in this tree."""
        return [100 * (new.mesh - old.mesh) / old.calls for old, new in zip(*self.run(shapes, seeds), strict=True)]


def pair(results: list[Result], measure: int) -> tuple[int, int]:
    return sum(r.pairs[2 * measure] for r in results), sum(r.pairs[2 * measure + 1] for r in results)


def is_worse(results: list[Result]) -> bool:
    pairs = (pair(results, m) for m in range(len(MEASURES)))
    return any(worse - better > DEVIATIONS * math.sqrt(worse + better) for worse, better in pairs)


def score_kinds(rivals: Rivals, kinds: list[str]) -> Iterator[Row]:
    old, new = rivals.run(kinds, KIND_SEEDS)
    control, before, after = sum(r.control for r in old), sum(r.mesh for r in old), sum(r.mesh for r in new)
    kept = 100 * (control - after) / (control - before)
    yield Row(f"{len(kinds)} kinds: failed of {sum(r.calls for r in old)}", str(control), str(before), str(after))
    yield Row("  gain kept, %", "0", "100", f"{kept:.1f}", kept >= GAIN_KEPT_PERCENT)
    for m in range(1, len(MEASURES)):
        yield Row(
            f"  over {MEASURES[m]}, worse:better", "", "{}:{}".format(*pair(old, m)), "{}:{}".format(*pair(new, m))
        )
    suspects = {k: rivals.run([k], DECIDING_SEEDS) for k in kinds if any(map(is_worse, rivals.run([k], KIND_SEEDS)))}
    worse = [[k for k, both in suspects.items() if is_worse(both[side])] for side in (0, 1)]
    yield Row("  kinds worse than no mesh", "", str(len(worse[0])), str(len(worse[1])), len(worse[1]) <= len(worse[0]))
    for kind in worse[1]:
        yield Row(f"    {kind}", "", "", "")


def score_shapes(rivals: Rivals, title: str, shapes: list[str], seeds: int, margin: float) -> Row:
    old, new = rivals.run(shapes, seeds)
    points = rivals.points(shapes, seeds)
    mean, error = statistics.mean(points), statistics.stdev(points) / math.sqrt(len(points))
    return Row(
        f"{len(shapes)} {title}: % failed",
        f"{100 * statistics.mean(r.control / r.calls for r in old):.2f}",
        f"{100 * statistics.mean(r.mesh / r.calls for r in old):.2f}",
        f"{100 * statistics.mean(r.mesh / r.calls for r in new):.2f} ({mean:+.2f} ± {error:.2f})",
        mean <= margin,
    )


def score_worst(rivals: Rivals, finds: list[str]) -> Iterator[Row]:
    losses = {f: statistics.mean(rivals.points([f], FIND_SEEDS)) for f in finds}
    losses |= {f: statistics.mean(rivals.points([f], DECIDING_SEEDS)) for f in finds if losses[f] > SUSPECT_POINTS}
    worst = max(losses, key=lambda f: losses[f])
    yield Row("  worst find, points", "", "", f"{losses[worst]:+.1f}", losses[worst] <= ONE_FIND_POINTS)
    yield Row(f"    {worst}", "", "", "")


def score(rivals: Rivals) -> Iterator[Row]:
    command = [str(rivals.new), "--list", str(FRESH_SHAPES), "--seed", str(rivals.seed)]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    kinds, finds, fresh = (
        [line.removeprefix(word) for line in lines if line.startswith(word)] for word in ("kind ", "find ", "fresh ")
    )
    yield Row("", "no mesh", "other", "this tree")
    yield from score_kinds(rivals, kinds)
    yield score_shapes(rivals, "finds", finds, FIND_SEEDS, FINDS_POINTS)
    yield from score_worst(rivals, finds)
    yield score_shapes(rivals, "fresh shapes", fresh, FRESH_SEEDS, FRESH_POINTS)
    everything = [rivals.run(*group) for group in ((kinds, KIND_SEEDS), (finds, FIND_SEEDS), (fresh, FRESH_SEEDS))]
    before, after = (sum(r.is_broken for both in everything for r in both[side]) for side in (0, 1))
    yield Row("workloads that break a rule", "", str(before), str(after), after <= before)


def build_revision(revision: str, build: Path) -> Path:
    found = subprocess.run(
        ["git", "-C", ROOT, "rev-parse", "--verify", "--quiet", revision + "^{commit}"],
        capture_output=True,
        text=True,
        check=False,
    )
    if found.returncode != 0:
        sys.exit(f"scorecard: '{revision}' is neither a revision nor a program")
    source = build / "scorecard" / found.stdout.strip()
    if not (source / "build" / SIMULATOR).exists():
        source.mkdir(parents=True, exist_ok=True)
        files = subprocess.run(["git", "-C", ROOT, "archive", source.name], stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["tar", "-x", "-C", source], input=files, check=True)
        environment = os.environ | {"BUILD_DIR": "build"}
        subprocess.run([source / "run", "baseline", "--help"], env=environment, stdout=subprocess.DEVNULL, check=True)
    return source / "build" / SIMULATOR


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run baseline --scorecard", description=__doc__)
    parser.add_argument("--build", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("other", nargs="?", default="HEAD", help="a revision (HEAD), or the path of its simulator")
    parser.add_argument("--seed", type=int, default=101, help="the first one; it also draws the shapes")
    options = parser.parse_args()
    other = Path(options.other)
    old = other.resolve() if other.is_file() else build_revision(options.other, options.build)
    status = 0
    for row in score(Rivals(old, options.build / SIMULATOR, options.seed)):
        verdict = {None: "", True: "ok", False: "MISSED"}[row.holds]
        print(f"{row.title:34} {row.control:>8} {row.old:>11} {row.new:>22}  {verdict}".rstrip(), flush=True)
        status |= row.holds is False
    return status


if __name__ == "__main__":
    sys.exit(main())
