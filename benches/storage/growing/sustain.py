"""Uniform updates of `events` beside one reader, with a failover in the middle."""

import collections
import dataclasses
import math
import os
import random
import sys
import threading
import time

import harness
import psycopg

from . import figure, print_table, progress
from .tables import BODY_BYTES

SAMPLE_SECONDS = 2
PROGRESS_SECONDS = 30
READ_PAUSE_SECONDS = 0.01
LONGEST_READ_SECONDS, LONGEST_PAUSE_SECONDS, LARGEST_ARCHIVE_LAG_SECONDS = 1, 1, 10
# An increment alone logs so little that half an hour would cause hardly any merges.
UPDATE = "UPDATE events SET amount = amount + 1, body = %b WHERE id = %s"
READ = "SELECT amount FROM events WHERE id = %s"


@dataclasses.dataclass
class Client:
    """A connection that is opened again after it breaks. Only one thread changes a client."""

    connect: object
    connection: object = None
    answers: int = 0
    missing_rows: int = 0
    errors: collections.Counter = dataclasses.field(default_factory=collections.Counter)
    unknown_outcomes: int = 0

    def execute(self, statement, values):
        """Runs a statement that must find one row. Returns whether it has succeeded."""
        is_sent = False
        try:
            if not self.connection or self.connection.closed:
                self.connection = self.connect()
            is_sent = True
            self.missing_rows += self.connection.execute(statement, values, prepare=True).rowcount != 1
            self.answers += 1
            return True
        except psycopg.Error as error:
            self.errors[error.sqlstate or "lost connection"] += 1
            # The gateway answers 40001 only for a request that has not committed.
            self.unknown_outcomes += is_sent and error.sqlstate != "40001"
            time.sleep(0.02)
            return False


class Run:
    def __init__(self, cluster, data, options):
        self.cluster, self.data, self.options = cluster, data, options
        self.writers = [Client(data.connect) for _ in range(options.writers)]
        self.reader = Client(data.connect)
        self.finished = threading.Event()
        # The start and the end of each read, including its repetitions after errors.
        self.reads = []
        # The failover lasts from the kill until the first answer to an update that was sent after it.
        self.killed_at = self.resumed_at = math.inf
        self.samples = self.unhealthy_samples = self.flushes = self.archive_lag_seconds = 0
        self.problems, self.flushed_lsns = collections.Counter(), {}
        # The results that `run` leaves.
        self.seconds, self.counters, self.peaks = 0, {}, {}

    @property
    def updates(self):
        return sum(writer.answers for writer in self.writers)

    @property
    def unknown_outcomes(self):
        return sum(writer.unknown_outcomes for writer in self.writers)

    def random_row(self):
        return random.randrange(self.data.rows["events"])

    def write(self, client):
        interval = len(self.writers) / self.options.rate if self.options.rate else 0
        due = time.monotonic() + random.random() * interval
        while not self.finished.wait(max(due - time.monotonic(), 0)):
            begun = time.monotonic()
            if client.execute(UPDATE, [os.urandom(BODY_BYTES), self.random_row()]) and begun > self.killed_at:
                self.resumed_at = min(self.resumed_at, time.monotonic())
            # A writer that has fallen behind makes up for one second at most.
            due = max(due + interval, time.monotonic() - 1)

    def read(self):
        while not self.finished.wait(READ_PAUSE_SECONDS):
            begun, row = time.monotonic(), self.random_row()
            while not self.reader.execute(READ, [row]) and not self.finished.is_set():
                pass
            self.reads.append((begun, time.monotonic()))

    def run(self):
        for client in (*self.writers, self.reader):
            client.connection = client.connect()
        threads = [threading.Thread(target=self.write, args=(writer,), daemon=True) for writer in self.writers]
        threads.append(threading.Thread(target=self.read, daemon=True))
        self.cluster.take_peaks()
        before, begun = self.read_counters(), time.monotonic()
        for thread in threads:
            thread.start()
        try:
            self.watch(until=begun + 30 * self.options.sustain)
            self.fail_over()
            self.watch(until=begun + 60 * self.options.sustain)
        finally:
            self.finished.set()
        self.seconds = time.monotonic() - begun
        for thread in threads:
            thread.join(120)
            if thread.is_alive():
                sys.exit("a statement has had no answer for two minutes")
        self.counters = {name: value - before[name] for name, value in self.read_counters().items()}
        self.peaks = self.cluster.take_peaks()
        self.data.amounts["events"] += self.updates
        progress("the updates have ended, and the table is being checked")

    def read_counters(self):
        self.cluster.scrape()
        written = {work: self.cluster.total("pageserver_written_bytes_total", f'work="{work}"') for work in ("flush", "merge", "image")}
        return written | {"log": self.cluster.log_bytes(), "throttled_us": self.cluster.total("backpressure_delayed_us_total")}

    def watch(self, until):
        next_progress = 0
        while (now := time.monotonic()) < until:
            problems = self.sample()
            if now >= next_progress:
                next_progress = now + PROGRESS_SECONDS
                longest = max((end - start for start, end in self.reads), default=0)
                worst = f"longest read {longest:.2f} s, largest archive lag {self.archive_lag_seconds:.1f} s"
                progress(f"{self.updates:,} updates, {worst}, health problems: {', '.join(sorted(problems)) or 'none'}")
            time.sleep(max(min(now + SAMPLE_SECONDS, until) - time.monotonic(), 0))

    def sample(self):
        self.cluster.scrape()
        problems = self.cluster.problems()
        self.samples += 1
        self.unhealthy_samples += bool(problems)
        self.problems.update(problems)
        self.archive_lag_seconds = max([self.archive_lag_seconds, *(lag for _, lag in self.cluster.series("log_archive_lag_seconds"))])
        # No metric counts flushes, but each advances the durable LSN of its shard. Two between two samples count as one.
        for shard, lsn in self.cluster.series("pageserver_durable_lsn"):
            if "secondary" not in shard:
                self.flushes += lsn > self.flushed_lsns.get(shard, lsn)
                self.flushed_lsns[shard] = lsn
        return problems

    def fail_over(self):
        self.cluster.wait_for("/replica")
        primary = self.cluster.wait_for("/primary")
        self.cluster.scrape()
        process = self.cluster.running.pop(primary)
        process.kill()
        self.killed_at = time.monotonic()
        process.wait()
        progress(f"{primary} was killed, and {self.cluster.wait_for('/primary')} has taken over")
        self.cluster.start_compute(primary)

    def longest_read(self, during_failover):
        overlaps = lambda start, end: end >= self.killed_at and start <= self.resumed_at
        return max((end - start for start, end in self.reads if overlaps(start, end) == during_failover), default=0)

    def report(self, is_sum_right):
        errors = sum((client.errors for client in (*self.writers, self.reader)), collections.Counter())
        log_bytes = max(self.counters["log"], 1)
        figures = {
            "updates a second": self.updates / self.seconds,
            "longest read apart from the failover, s": self.longest_read(during_failover=False),
            "longest read during the failover, s": self.longest_read(during_failover=True),
            "pause of writes at the failover, s": self.resumed_at - self.killed_at,
            "largest lag of the archive, s": self.archive_lag_seconds,
            "log, MiB": log_bytes / 2**20,
            "bytes written by flushes for a byte of log": self.counters["flush"] / log_bytes,
            "bytes written by merges for a byte of log": self.counters["merge"] / log_bytes,
            "bytes written as images for a byte of log": self.counters["image"] / log_bytes,
            "time for which writers were throttled, %": self.counters["throttled_us"] / 1e4 / self.seconds / len(self.writers),
        }
        counts = {
            "flushes of all shards, at least": self.flushes,
            "reads": len(self.reads),
            "acknowledged updates": self.updates,
            "updates of unknown outcome": self.unknown_outcomes,
            **{f"errors: {code}": count for code, count in sorted(errors.items())},
            "samples": self.samples,
            "samples with a health problem": self.unhealthy_samples,
            **{f"samples with `{kind}`": self.problems[kind] for kind in sorted({"shard.stalled", "archive.late", *self.problems})},
        }
        harness.record("sustained updates", gib=self.options.gib[-1], **figures, **counts, peaks_mib=self.peaks)
        rows = [[name, figure(value)] for name, value in figures.items()] + [[name, f"{count:,}"] for name, count in counts.items()]
        rows.append(["the table has exactly the acknowledged updates, besides those of unknown outcome", "yes" if is_sum_right else "no"])
        print_table([f"{self.options.sustain:g} minutes of updates on {self.options.gib[-1]:g} GiB, by {len(self.writers)} writers", "result"], rows)
        rows = [[name, str(self.cluster.memory_mib(name) or ""), *map(str, self.peaks[name])] for name in self.cluster.commands]
        print_table(["memory during the updates, MiB", "`--memory`", "peak anonymous", "peak resident, with the program's file"], rows)

    def missed_targets(self):
        missed = []
        if missing := sum(client.missing_rows for client in (*self.writers, self.reader)):
            sys.exit(f"{missing} statements have not found their row")
        if stalled := self.problems["shard.stalled"]:
            missed.append(f"a shard was stalled in {stalled} samples")
        if (longest := max(self.longest_read(False), self.longest_read(True))) > LONGEST_READ_SECONDS:
            missed.append(f"a read took {longest:.2f} s")
        if self.archive_lag_seconds > LARGEST_ARCHIVE_LAG_SECONDS:
            missed.append(f"the archive was {self.archive_lag_seconds:.1f} s behind")
        if (pause := self.resumed_at - self.killed_at) >= LONGEST_PAUSE_SECONDS:
            missed.append(f"writes paused for {pause:.2f} s at the failover")
        for name in self.cluster.commands:
            if (memory_mib := self.cluster.memory_mib(name)) and self.peaks[name].anonymous_mib > memory_mib:
                missed.append(f"{name} used {self.peaks[name].anonymous_mib} MiB, with a --memory of {memory_mib} MiB")
        return missed
