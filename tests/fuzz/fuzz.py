#!/usr/bin/env python3
"""fuzz.py - runs the fuzz targets, and keeps the inputs that they find. See README.md.

./run fuzz builds the targets, and then calls one of the first three:

    fuzz.py run BUILD SECONDS NAME...    fuzz each target
    fuzz.py save BUILD NAME...           minimize what was found, and put it into saved/NAME.tar.xz
    fuzz.py release BUILD NAME...        fuzz and save as a release requires; resumes after a stop
    fuzz.py replay NAME PROGRAM [ARG]    the test of a target: feed it its seeds and saved inputs
    fuzz.py check                        lint: the table is complete, and the corpus is small enough
    fuzz.py self-test                    test this script with a fake target

FUZZ_JOBS is the number of targets that run at the same time. The default is one for each core.
"""

import concurrent.futures
import contextlib
import hashlib
import io
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
RELEASE_SECONDS = {"network": 600, "local": 120}  # of CPU time
CAMPAIGN_HEAD = """\
# What `./run fuzz release` has done; see README.md. The seconds are CPU time. The edges are those of the
# code that the seeds and the saved inputs reach. The decoder is a hash of the files that decoders.txt
# names, as they were then. To run a target again although those have not changed, delete its line.
#
"""
CAMPAIGN_COLUMNS = ["# target", "decoder", "seconds", "runs", "edges before", "edges after", "saved inputs"]
CAMPAIGN_LOCK = threading.Lock()
CORPUS_BYTES_MAX = 5_000_000  # the seeds and the archives together, as they are in the repository
LIMITS = ["-timeout=20", "-rss_limit_mb=2048"]
# A slow target runs so much code for each input that libFuzzer's default schedule would take almost half
# of the time. It also keeps only inputs that reach a new edge, because each one takes long to load.
SLOW = ["-entropic=0", "-use_counters=0"]
# A string such as "*/*" must not be taken for the start of a comment.
LITERAL_OR_COMMENT = re.compile(r"""("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')|/\*.*?\*/""", re.S)
LOG_LINES = 120  # are shown of a target that has failed


class Failure(Exception):
    pass


def say(text):
    print(f"fuzz: {text}", flush=True)


def read_rows(file):
    """Returns {first word: the other words} for each line that is no comment."""
    path = HERE / file
    lines = path.read_text().splitlines() if path.exists() else []
    return {name: rest for name, *rest in (line.split() for line in lines if line and not line.startswith("#"))}


def read_table():
    """Returns {name: (source, dictionaries, is_slow)} from targets.txt."""
    return {
        name: (source, [word for word in words if word != "slow"], "slow" in words)
        for name, (source, *words) in read_rows("targets.txt").items()
    }


def hash_of_decoder(name):
    """Comments and layout are left out, so that a better explanation does not cost ten minutes."""
    files = sorted(path for pattern in read_rows("decoders.txt")[name] for path in HERE.parents[1].glob(pattern))
    code = "\n".join(path.read_text() for path in files)
    code = LITERAL_OR_COMMENT.sub(lambda match: match[1] or " ", code)
    return hashlib.sha1(" ".join(code.split()).encode()).hexdigest()[:8]


# ---- archives ----


def archive_of(name):
    return HERE / "saved" / f"{name}.tar.xz"


def read_archive(path):
    if not path.exists():
        return set()
    with tarfile.open(path) as tar:
        return {tar.extractfile(member).read() for member in tar}


def by_name(inputs):
    """Names each input after its hash, as libFuzzer does."""
    return sorted((hashlib.sha1(data).hexdigest(), data) for data in inputs)


def write_archive(path, inputs):
    """The same inputs give the same file, because it has no times and no owners."""
    if inputs == read_archive(path):
        return
    path.parent.mkdir(exist_ok=True)
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:xz", format=tarfile.USTAR_FORMAT) as tar:
        for name, data in by_name(inputs):
            member = tarfile.TarInfo(name)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    path.with_suffix(".new").write_bytes(packed.getvalue())
    path.with_suffix(".new").replace(path)


def read_folder(folder):
    return {path.read_bytes() for path in folder.iterdir()}


@contextlib.contextmanager
def folder_with(inputs):
    with tempfile.TemporaryDirectory(prefix="gossamer-fuzz-") as folder:
        for name, data in by_name(inputs):
            pathlib.Path(folder, name).write_bytes(data)
        yield pathlib.Path(folder)


# ---- one target ----


def cpu_seconds(pid):
    user, system = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


class Target:
    def __init__(self, build, name):
        self.name, self.build = name, pathlib.Path(build)
        self.source, self.dictionaries, self.is_slow = read_table()[name]
        self.seeds, self.archive = HERE / "corpus" / name, archive_of(name)
        self.found, self.log = self.build / "found" / name, self.build / "fuzz-logs" / f"{name}.log"
        self.stop_file = self.log.with_suffix(".stop")
        for folder in self.found, self.log.parent, self.build / "crashes":
            folder.mkdir(parents=True, exist_ok=True)
        self.log.write_text("")

    def call(self, *args, cpu_limit=None):
        """Runs libFuzzer, and returns its output. It is asked to stop after cpu_limit seconds of CPU time."""
        self.stop_file.unlink(missing_ok=True)
        program = self.build / "tests" / "fuzz" / f"fuzz_{self.name}"
        command = [
            program,
            *LIMITS,
            *(SLOW if self.is_slow else []),
            f"-artifact_prefix={self.build}/crashes/{self.name}-",
            *args,
        ]
        with open(self.log, "a+", errors="replace") as log:
            start = log.tell()
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            while cpu_limit and process.poll() is None:
                if cpu_seconds(process.pid) >= cpu_limit:
                    self.stop_file.write_text("stop")
                time.sleep(0.2)
            status = process.wait()
            log.seek(start)
            output = log.read()
        if status != 0:
            after_progress = re.split(r"^#\d+\t.*\n", output, flags=re.M)[-1]
            raise Failure("\n".join(after_progress.splitlines()[:LOG_LINES]))
        return output

    def coverage(self):
        """Returns the number of edges that the inputs in the repository reach."""
        with folder_with(read_archive(self.archive)) as saved:
            return int(re.search(r"INITED cov: (\d+)", self.call("-runs=0", saved, self.seeds))[1])

    def fuzz(self, seconds, is_cpu_time=False):
        """Returns the edges at the start and at the end, and the number of runs. libFuzzer draws a new
        seed each time, and writes new inputs only to the first folder. Its own limit follows the wall
        clock, so that a busy machine would fuzz less; is_cpu_time gives every machine the same work."""
        words = "".join((HERE / "dictionaries" / f"{name}.dict").read_text() for name in self.dictionaries)
        self.log.with_suffix(".dict").write_text(words)
        limit = f"-stop_file={self.stop_file}" if is_cpu_time else f"-max_total_time={seconds}"
        options = [limit, *([f"-dict={self.log.with_suffix('.dict')}"] if words else [])]
        inputs = list(read_archive(self.archive))
        if self.is_slow:  # libFuzzer loads all inputs first, however long that takes
            inputs = random.sample(inputs, min(len(inputs), int(seconds)))
        with folder_with(inputs) as saved:
            output = self.call(*options, self.found, saved, self.seeds, cpu_limit=seconds if is_cpu_time else None)
        runs, end = re.search(r"#(\d+)\s+DONE +cov: (\d+)", output).groups()
        return int(re.search(r"INITED cov: (\d+)", output)[1]), int(end), int(runs)

    def minimize(self, *options):
        """Returns few inputs that reach, together with the seeds, all that the known inputs reach."""
        seeds = read_folder(self.seeds)
        with folder_with(seeds) as out, folder_with(read_archive(self.archive)) as saved:
            self.call("-set_cover_merge=1", *options, out, saved, self.found)
            return read_folder(out) - seeds

    def save(self):
        """The archive gets only inputs that reach a new edge, because each test run replays it. The build
        folder also keeps those that run a loop more often, which help the fuzzer to get further."""
        write_archive(self.archive, self.minimize("-use_counters=0"))
        useful = {name for name, _ in by_name(self.minimize())}
        for path in self.found.iterdir():
            if path.name not in useful:
                path.unlink()


# ---- commands ----


def for_each(build, names, work):
    """Calls work(target) for each name, and prints what it returns. Returns the number of failures."""

    def attempt(name):
        target = Target(build, name)
        try:
            say(f"{name}: {work(target)}")
        except Failure as output:
            say(
                f"{name} FAILED: its whole output is in {target.log}\n{output}\n"
                f"fuzz: turn the input {build}/crashes/{name}-* into a unit test and a seed"
            )
            return 1
        return 0

    pool = concurrent.futures.ThreadPoolExecutor(int(os.environ.get("FUZZ_JOBS") or len(os.sched_getaffinity(0))))
    try:
        failed = sum(pool.map(attempt, names))
    finally:
        pool.shutdown(cancel_futures=True)  # after Ctrl-C, start no further target
    say(f"{len(names)} targets, {failed} failed")
    return failed


def run(build, seconds, *names):
    return for_each(build, names, lambda t: "from %d to %d edges, in %d runs" % t.fuzz(seconds))


def save(build, *names):
    def work(target):
        before = target.coverage()  # fails if a saved input crashes, whereas merging would drop it
        target.save()
        return f"the saved inputs reached {before} edges, and now reach {target.coverage()}"

    return for_each(build, names, work) + check()


def read_campaign():
    """Returns {name: [decoder, seconds, ...]}, in the order of CAMPAIGN_COLUMNS."""
    return read_rows("campaign.txt")


def add_to_campaign(name, *row):
    line = "{:15} {:>8} {:>8} {:>12} {:>13} {:>12} {:>13}\n".format
    with CAMPAIGN_LOCK:
        rows = read_campaign() | {name: row}
        table = "".join(line(name, *rows[name]) for name in sorted(rows))
        (HERE / "campaign.txt").write_text(CAMPAIGN_HEAD + line(*CAMPAIGN_COLUMNS) + table)


def release(build, *names):
    """Each target that has passed gets a line in campaign.txt, and is skipped until its decoder changes.
    That file is committed, so the hours of a campaign can be spread over several machines."""
    decoders = {name: hash_of_decoder(name) for name in names}  # now, as the targets have just been built

    def work(target):
        seconds, before = RELEASE_SECONDS[target.source], target.coverage()
        runs = target.fuzz(seconds, is_cpu_time=True)[2]
        target.save()
        after = target.coverage()
        saved = len(read_archive(target.archive))
        add_to_campaign(target.name, decoders[target.name], seconds, runs, before, after, saved)
        return f"from {before} to {after} edges, in {runs} runs"

    done = {name for name, row in read_campaign().items() if row[0] == decoders.get(name)}
    left = [name for name in names if name not in done]
    minutes = sum(RELEASE_SECONDS[read_table()[name][0]] for name in left) // 60
    say(f"{len(left)} of {len(names)} targets are left, which need {minutes} minutes of one core")
    failed = for_each(build, left, work)
    say("the results are in tests/fuzz/campaign.txt. Commit that, and tests/fuzz/saved")
    return failed + check()


def replay(name, *command):
    with folder_with(read_archive(archive_of(name))) as saved:
        status = subprocess.run([*command, HERE / "corpus" / name, saved]).returncode
    if status != 0 and archive_of(name).exists():
        say(f"to get the saved inputs as files, run: tar -xf {archive_of(name)}")
    return status


def problems():
    table = read_table()
    for name in sorted({path.stem.removeprefix("fuzz_") for path in HERE.glob("fuzz_*.c")} ^ set(table)):
        yield f"{name} needs both a file fuzz_{name}.c and a line in targets.txt"
    for name, (source, dictionaries, _) in table.items():
        if source not in RELEASE_SECONDS:
            yield f"targets.txt: the source of {name} must be network or local"
        if not any(HERE.glob(f"corpus/{name}/*")):
            yield f"{name} needs a seed in corpus/{name}/"
        for missing in (d for d in dictionaries if not (HERE / "dictionaries" / f"{d}.dict").exists()):
            yield f"targets.txt: dictionaries/{missing}.dict does not exist"
    decoders = read_rows("decoders.txt")
    for name in table:
        if not decoders.get(name):
            yield f"{name} needs a line in decoders.txt, with the source files that it tests"
        for missing in (pattern for pattern in decoders.get(name, []) if not any(HERE.parents[1].glob(pattern))):
            yield f"decoders.txt: {missing} does not exist; name the file that has the decoder of {name} now"
    for path in HERE.glob("saved/*"):
        if path not in map(archive_of, table):
            yield f"saved/{path.name} belongs to no target: delete it"
    sizes = sorted((p.stat().st_size, p) for p in [*HERE.glob("saved/*"), *HERE.glob("corpus/*/*")])
    if (total := sum(size for size, _ in sizes)) > CORPUS_BYTES_MAX:
        yield f"the corpus has {total} bytes, of at most {CORPUS_BYTES_MAX}: start with its largest file, {sizes[-1][1]}"


def check():
    found = list(problems())
    for problem in found:
        say(problem)
    return len(found)


# ---- the test of this script ----

# Each input is one edge. Fuzzing finds the input "new", unless the file "crash" exists. With a stop file, it
# first idles, as on a busy machine, then works until that file appears, and notes its CPU time in ticks.
FAKE_TARGET = """#!/bin/sh
for folder in "$@"; do [ -d "$folder" ] && break; done
case $* in
*-max_total_time*) printf new >"$folder/n" ;;
*-stop_file*)
    [ ! -e "$0.crash" ] || exit 1
    for word in "$@"; do case $word in -stop_file=*) stop=${word#*=} ;; esac; done
    sleep 0.5
    until [ -s "$stop" ]; do :; done
    awk '{ print $14 + $15 }' /proc/$$/stat >>"$0.ticks"
    printf new >"$folder/n" ;;
*_merge=1*) for from in "$@"; do [ ! -d "$from" ] || [ "$from" = "$folder" ] || cp -r "$from/." "$folder"; done ;;
esac
edges=$(for from in "$@"; do [ ! -d "$from" ] || ls "$from"; done | wc -l)
echo "#1 INITED cov: $edges #9 DONE cov: $edges"
"""


def self_test():
    global HERE
    with tempfile.TemporaryDirectory() as root, contextlib.redirect_stdout(io.StringIO()) as output:
        HERE = pathlib.Path(root, "tests", "fuzz")
        for name in "a", "b":
            (HERE / "corpus" / name).mkdir(parents=True)
            (HERE / "corpus" / name / "seed").write_text("seed")
            (HERE / f"fuzz_{name}.c").touch()
            (HERE / f"fuzz_{name}").write_text(FAKE_TARGET)
            (HERE / f"fuzz_{name}").chmod(0o755)
            pathlib.Path(root, f"{name}.c").write_text('f("/*", 1); /* old */')
        (HERE / "targets.txt").write_text("a network\nb local\n")
        (HERE / "decoders.txt").write_text("a a.c\nb b*.c\n")

        def fuzzed(name):
            return [int(n) / os.sysconf("SC_CLK_TCK") for n in (HERE / f"fuzz_{name}.ticks").read_text().split()]

        RELEASE_SECONDS.update(network=0.4, local=0.1)
        (HERE / "fuzz_b.crash").touch()
        assert release(root, "a", "b") == 1 and not archive_of("b").exists()
        (HERE / "fuzz_b.crash").unlink()
        assert release(root, "a", "b") == 0 and len(fuzzed("a")) == len(fuzzed("b")) == 1
        assert fuzzed("a")[0] >= 0.4 and fuzzed("b")[0] >= 0.1
        assert [row[1:] for row in read_campaign().values()] == ["0.4 9 1 2 1".split(), "0.1 9 1 2 1".split()]
        pathlib.Path(root, "a.c").write_text('/* new */\nf("/*",  1);')
        pathlib.Path(root, "b.c").write_text('f("/*", 2); /* old */')
        assert release(root, "a", "b") == 0 and len(fuzzed("a")) == 1 and len(fuzzed("b")) == 2
        assert read_archive(archive_of("a")) == {b"new"}
        assert archive_of("a").read_bytes() == archive_of("b").read_bytes()
        shutil.rmtree(pathlib.Path(root, "found"))
        assert Target(root, "a").fuzz(1)[0] == 3  # the seed, the saved input, and what the fake has just found
        assert replay("a", "sh", "-c", 'grep -qr new "$2"', "sh") == 0 and replay("a", "false") != 0
        (HERE / "corpus" / "a" / "large").write_bytes(bytes(CORPUS_BYTES_MAX))
        (HERE / "targets.txt").write_text("a remote json\n")
        pathlib.Path(root, "a.c").unlink()
        assert check() == 6, output.getvalue()
    return 0


if __name__ == "__main__":
    commands = {"run": run, "save": save, "release": release, "replay": replay, "check": check, "self-test": self_test}
    if len(sys.argv) < 2 or sys.argv[1] not in commands:
        sys.exit(__doc__)
    sys.exit(1 if commands[sys.argv[1]](*sys.argv[2:]) else 0)
