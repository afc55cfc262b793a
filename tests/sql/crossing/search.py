"""The findings and the totals of a run."""

from collections import Counter

from .differences import ACCEPTED, Comparison
from .lists import LISTS

SIMPLEST = {kind: next(iter(entries)) for kind, entries in LISTS.items()}
# Each fact must have been seen once its node has had this many cases from the whole lists.
EXPECTED_EVIDENCE = [
    ("primary", "had a commit in the middle", 200),
    ("primary", "waited for the event", 500),
    ("primary", "had counted calls", 30),
    ("replica", "had a commit in the middle", 100),
    ("replica", "had counted calls", 30),
    ("forwarded", "had a commit in the middle", 100),
    ("forwarded", "were answered by forwarding", 10),
]


class Search:
    """Compares cases on two servers. `command` followed by a case replays that case."""

    def __init__(self, servers, command, reduces):
        self.servers = servers
        self.command = command
        self.reduces = reduces
        self.cases = 0
        self.accepted = Counter()
        self.evidence = Counter()
        # The entries that have been in a case in which PostgreSQL has run the statement, and has accepted the event.
        self.effective = set()
        # The number of cases for each finding, which is known by the entries that it needs.
        self.findings = Counter()

    def try_case(self, case):
        """Compares a case, and prints a new finding."""
        seen = self._compare(case)
        self.cases += 1
        self.evidence.update((case.node, fact) for fact in {"were compared", *seen.ours.evidence})
        if not seen.theirs.event_error and (not seen.theirs.error or seen.theirs.error.startswith("23")):
            self.effective.update(zip(LISTS, case))
        if seen.accepted:
            self.accepted[seen.accepted] += 1
        if not seen.is_finding:
            return
        known = next((needed for needed in self.findings if needed <= needed_entries(case)), None)
        if known is None:
            seen = self._reduce(seen) if self.reduces else seen
            known = needed_entries(seen.case)
            print(f"FINDING in case {self.cases}: {self.command} {seen.case}", *seen.describe(), sep="\n    ")
        self.findings[known] += 1

    def report(self):
        """Prints the totals."""
        for (node, fact), count in sorted(self.evidence.items()):
            print(f"{node}: {count} cases {fact}")
        for rule in ACCEPTED:
            print(f"accepted as {rule.__name__}: {self.accepted[rule.__name__]}")
        print(f"{self.cases} cases, {len(self.findings)} findings in {self.findings.total()} of them")

    def omissions(self, choices, has_whole_lists, has_all_pairs):
        """Yields the reasons why the run proves less than it seems to."""
        if not self.cases:
            yield "no case was compared"
        for node, fact, enough in EXPECTED_EVIDENCE:
            if has_whole_lists and self.evidence[node, "were compared"] >= enough and not self.evidence[node, fact]:
                yield f"{node}: no cases {fact}"
        if has_whole_lists and has_all_pairs:
            for kind, names in choices.items():
                yield from (f"{kind}={name} always fails in PostgreSQL" for name in names if (kind, name) not in self.effective)

    def _compare(self, case):
        try:
            return Comparison(*self.servers, case)
        except Exception as error:
            error.add_note(f"replay: {self.command} {case}")
            raise

    def _reduce(self, seen):
        """Replaces each entry with the simplest of its list, if a difference remains."""
        for kind, name in SIMPLEST.items():
            case = seen.case._replace(**{kind: name})
            if case != seen.case and case.is_possible():
                simpler = self._compare(case)
                seen = simpler if simpler.is_finding else seen
        return seen


def needed_entries(case):
    """Returns the entries of a case that are not the simplest of their lists."""
    return frozenset(zip(LISTS, case)) - frozenset(SIMPLEST.items())
