"""The comparison of the programs' reports with the stored rows."""

import collections
import itertools
from typing import NamedTuple

from .applications import SCENARIOS, Report
from .proxies import Exchange

# No constraint hides a row that is written twice. The row with the ID 0 makes the duplicate key.
SCHEMA = """CREATE TABLE entries (id serial PRIMARY KEY, key int, item int); INSERT INTO entries VALUES (0, 0, 0)"""


class Run(NamedTuple):
    """One scenario that a program has run. `label` names the case."""

    driver: str
    label: str
    scenario: str
    key: int
    report: Report
    exchange: Exchange

    @property
    def outcome(self):
        """The word `committed` or `unknown`, or the SQLSTATE of a definite failure."""
        if self.report.state is None:
            return "committed"
        # Drivers have no common code for a lost connection, so the proxy tells whether there was one.
        if self.report.state == "08007" or (self.exchange.connections_lost and self.report.state != "40001"):
            return "unknown"
        return self.report.state

    def allowed_items(self):
        match self.outcome:
            case "committed":
                return [self.report.items]
            case "unknown":
                return [(), *SCENARIOS[self.scenario]]
        return [()]

    def lines(self):
        return [*self.exchange.lines(), f"== {self.report.text}"]


class Oracle:
    """All runs, and the findings among them."""

    def __init__(self, is_traced):
        self.is_traced = is_traced
        self.keys = itertools.count(1)
        # The runs on each connection, oldest first. A finding shows a run with those that have led to it.
        self.histories = []
        # The keys of the runs whose driver has reported success without sending COMMIT, as it also does without a gateway.
        self.missing_commits = set()
        # The labels of the cases of each kind of finding, with the exchange of the first one.
        self.findings = {}

    async def run(self, application, label, scenario, cuts=(), earlier=()):
        """Runs a scenario with a new key. `earlier` has the runs that belong to the same case."""
        key = next(self.keys)
        exchange = application.line.begin(cuts)
        run = Run(application.driver, label, scenario, key, await application.ask(scenario, key), exchange)
        self.histories.append([*earlier, run])
        if self.is_traced:
            print(f"{run.driver} {label}", *run.lines(), sep="\n    ")
        return run

    def find(self, driver, problem, label, lines):
        labels, _ = self.findings.setdefault((driver, problem), ([], lines))
        labels.append(label)

    def find_in(self, history, problem):
        self.find(history[-1].driver, problem, history[-1].label, [line for run in history for line in run.lines()])

    def audit(self, server):
        """Compares all reports with the rows. That is done at the end, so that it also sees a commit that follows its report."""
        stored = collections.defaultdict(tuple)
        for row in server.psql("SELECT key, item FROM entries WHERE id <> 0 ORDER BY key, item").splitlines():
            key, item = map(int, row.split("|"))
            stored[key] += (item,)
        for history in self.histories:
            run = history[-1]
            if stored[run.key] not in ([()] if run.key in self.missing_commits else run.allowed_items()):
                claim = f"has committed the items {list(run.report.items)}" if run.outcome == "committed" else f"has the outcome {run.outcome}"
                self.find_in(history, f"WRONG ROWS: {run.scenario} {claim}, but {list(stored[run.key])} are stored")

    def report(self):
        """Prints the findings, and returns whether there is none."""
        for (driver, problem), (labels, lines) in sorted(self.findings.items()):
            print(f"\nFAILED: {driver}: {problem}\n  in {len(labels)} cases: {', '.join(labels[:12])}\n  the first one:", *lines, sep="\n    ")
        print(f"\n{sum(len(labels) for labels, _ in self.findings.values())} findings of {len(self.findings)} kinds")
        return not self.findings


def tally(words):
    return ", ".join(f"{count} {word}" for word, count in collections.Counter(words).most_common())
