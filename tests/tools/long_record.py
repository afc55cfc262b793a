"""The record of the long suites, which has one line for each run of a suite, and the rules that follow from it."""

import math
import subprocess
import sys
from typing import NamedTuple

# A suite is overdue when more commits than this have followed the one on which it last passed.
MAX_AGE_COMMITS = 150
# A change of one of these files replaces the compiler or a library, so no earlier run counts.
BUILD_INPUTS = ("rust-toolchain.toml", "Cargo.lock")
# New seeds follow the clock, so that two clones do not search the same ones. No suite tries this many in a second.
SEEDS_PER_SECOND = 1_000_000
# The first second of 2027.
SEED_EPOCH = 1_798_761_600


class Run(NamedTuple):
    """One line of the record. A suite without seeds has 0 for `first_seed` and `seeds`."""

    date: str
    suite: str
    commit: str
    first_seed: int
    seeds: int
    seconds: int
    result: str


class Record:
    """The file `tests/long-record.tsv` of a checkout."""

    def __init__(self, checkout):
        self.checkout = checkout
        self.path = checkout / "tests/long-record.tsv"
        self.runs = []
        for number, line in enumerate(self.path.read_text().splitlines()[1:], start=2):
            try:
                date, suite, commit, first_seed, seeds, seconds, result = line.split("\t")
                self.runs.append(Run(date, suite, commit, int(first_seed), int(seeds), int(seconds), result))
            except ValueError:
                sys.exit(f"{self.path}:{number}: expected the fields {', '.join(Run._fields)}")

    def append(self, run):
        self.runs.append(run)
        with self.path.open("a") as file:
            print(*run, sep="\t", file=file)

    def latest(self, suite):
        """Returns the run that decides a suite's state, or None: a failure whose seeds have not passed since, or else the last run."""
        last = None
        failures = []
        for last in (run for run in self.runs if run.suite == suite):
            failures = [failure for failure in failures if failure.first_seed != last.first_seed or failure.seeds > last.seeds]
            if last.result != "passed":
                failures.append(last)
        return failures[0] if failures else last

    def git(self, *arguments):
        return subprocess.run(["git", "-C", self.checkout, *arguments], capture_output=True, text=True)

    def objection(self, suite):
        """Returns the reason why a suite has no run that counts for HEAD, or None."""
        run = self.latest(suite)
        if run is None:
            return "has never run"
        if run.result != "passed":
            return f"FAILED at {run.commit}"
        if self.git("merge-base", "--is-ancestor", run.commit, "HEAD").returncode:
            return f"passed at {run.commit}, which is not in this history"
        if changed := [name for name in BUILD_INPUTS if self.git("diff", "--quiet", run.commit, "HEAD", "--", name).returncode]:
            return f"passed at {run.commit}, with another {' and '.join(changed)}"
        return None

    def age(self, suite):
        """Returns the number of commits since a suite's last run, or infinity if that run does not count."""
        if self.objection(suite):
            return math.inf
        return int(self.git("rev-list", "--count", f"{self.latest(suite).commit}..HEAD").stdout)

    def longest_waiting_first(self, suites):
        """Sorts the names of suites by their age, and those of equal age by the position of their last run."""
        positions = {run.suite: position for position, run in enumerate(self.runs)}
        return sorted(suites, key=lambda suite: (-self.age(suite), positions.get(suite, -1)))

    def next_seeds(self, suite, count, now):
        """Returns the range of seeds for a run at the Unix time `now`. After a failure, the same seeds must pass before others count."""
        run = self.latest(suite)
        if run and run.result != "passed":
            return range(run.first_seed, run.first_seed + max(run.seeds, count))
        if count == 0:
            return range(0)
        # The other two bounds matter if the clock is behind. The gate's seeds are far below the second one.
        used = [run.first_seed + run.seeds for run in self.runs]
        first = max((int(now) - SEED_EPOCH) * SEEDS_PER_SECOND, 1_000_000_000, *used)
        return range(first, first + count)
