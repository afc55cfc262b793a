"""Memory, open files and storage over time, and the test of whether they are level."""

import collections
import contextlib
import os
import time

import harness

MEMORY = "memory"
FILES = "files"
STORAGE = "storage"
# The second half of the quiet part may exceed the first by a fifth and by this much.
ALLOWANCES = {MEMORY: 32, FILES: 16}
TOLERANCE = 1.2


class Measurements:
    """Series of (time, value), by kind and name. Memory and storage are in MiB."""

    def __init__(self, cluster, timeline):
        self.cluster = cluster
        self.timeline = timeline
        self.series = {kind: collections.defaultdict(list) for kind in (MEMORY, FILES, STORAGE)}

    def run(self, interval_seconds):
        cluster = self.cluster
        places = {"database's bucket": "store/alluvium", "backups": "store/backups"}
        places |= {f"disk of {name}": name for name in ["log1", *cluster.tier("pages")]}
        while not self.timeline.is_over.wait(interval_seconds):
            now = time.time()
            for name, process in list(cluster.running.items()):
                if process.has_ended_by_itself():
                    # Compose would restart it too.
                    self.timeline.problem(f"{name} has ended by itself, with status {process.child.returncode}")
                    cluster.start(name)
                # A process that is being killed has no figures.
                with contextlib.suppress(OSError, AttributeError):
                    if name != "store":
                        self.series[MEMORY][name].append((now, harness.resident_mib(process.child)))
                        self.series[FILES][name].append((now, len(os.listdir(f"/proc/{process.child.pid}/fd"))))
            for name, place in places.items():
                self.series[STORAGE][name].append((now, harness.stored_mib(cluster.directory / place)))

    def growth(self, begun, ended):
        """The series whose peak in the second half of a period is too far above that in the first."""
        middle = (begun + ended) / 2
        problems = []
        for kind, allowance in ALLOWANCES.items():
            for name, points in self.series[kind].items():
                first = max((value for moment, value in points if begun <= moment < middle), default=0)
                second = max((value for moment, value in points if middle <= moment <= ended), default=None)
                if second is None or second > first * TOLERANCE + allowance:
                    problems.append(f"{name}: {kind} went from {first} to {second}")
        return problems
