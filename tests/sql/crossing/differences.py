"""The comparison of two outcomes, and the differences that are accepted.

An accepted difference never leaves an outcome unchecked. It names other steps, and demands the outcome that PostgreSQL has after those.
"""

from dataclasses import fields, replace

from .lists.entry import Trait
from .play import Outcome, Play

STATEMENT_FIRST = "begin statement commit event"
EVENT_FIRST = "event begin statement commit"


class Comparison:
    """The outcomes of one case on both servers."""

    def __init__(self, alluvium, postgres, case):
        self.postgres = postgres
        self.case = case
        self.theirs = Play(postgres, case).run()
        self.ours = Play(alluvium, case).run()
        # The names of the parts that differ.
        self.parts = [part.name for part in fields(Outcome) if part.compare and getattr(self.ours, part.name) != getattr(self.theirs, part.name)]
        self.accepted = next((rule.__name__ for rule in ACCEPTED if self.parts and rule(self)), None)
        self.is_finding = bool(self.parts) and self.accepted is None

    def describe(self):
        """Yields lines that show the difference."""
        for part in [*self.parts, "messages"]:
            ours = getattr(self.ours, part)
            theirs = getattr(self.theirs, part)
            if part in ("rows", "probes") and set(ours) != set(theirs):
                shared = set(ours) & set(theirs)
                ours = [row for row in ours if row not in shared]
                theirs = [row for row in theirs if row not in shared]
            if ours or theirs:
                yield f"{part} of Alluvium:   {ours}"
                yield f"{part} of PostgreSQL: {theirs}"

    def equals(self, steps, **changes):
        """Returns whether Alluvium's outcome, with some parts changed, is that of PostgreSQL after other steps."""
        return replace(self.ours, **changes) == Play(self.postgres, self.case, steps).run()

    def serial_outcomes(self):
        """Returns PostgreSQL's outcomes without an overlap. The event cannot come first if the transaction had its snapshot before."""
        orders = [STATEMENT_FIRST, EVENT_FIRST] if self.case.has(Trait.IN_STATEMENT) else [STATEMENT_FIRST]
        return [Play(self.postgres, self.case, steps).run() for steps in orders]

    def has_only_failed(self, sqlstate):
        """Returns whether the tested transaction has failed with this error, has shown no other rows than in PostgreSQL, and has left no trace."""
        if self.ours.error != sqlstate or self.ours.answer != self.theirs.answer[: len(self.ours.answer)]:
            return False
        steps = "begin commit" if self.case.has(Trait.OWN_EVENT) else "event"
        return self.equals(steps, answer=(), error="")

    def has_older_snapshot(self):
        """Returns whether the statement may read at a snapshot from before the event."""
        return self.case.has(Trait.IN_STATEMENT) or self.case.has(Trait.IN_TRANSACTION) and self.case.has(Trait.KEEPS_SNAPSHOT)


def refused_after_rewrite(seen):
    """A transaction with one snapshot gets 40001 for a table that was rewritten since. PostgreSQL's rewrites are not MVCC-safe: it reads
    such a table as empty. After a change of the primary key, only writes and row locks may fail."""
    case = seen.case
    is_affected = case.has(Trait.REWRITES) or case.has(Trait.CHANGES_KEY) and case.has(Trait.STATEMENT_WRITES)
    return is_affected and case.has(Trait.KEEPS_SNAPSHOT) and seen.has_older_snapshot() and seen.has_only_failed("40001")


def refused_reuse_of_key(seen):
    """A transaction with one snapshot gets 40001 for a key that was freed since. PostgreSQL lets it see two rows with that key."""
    is_affected = all(seen.case.has(trait) for trait in (Trait.FREES_KEY, Trait.REUSES_KEY, Trait.KEEPS_SNAPSHOT))
    return is_affected and seen.has_older_snapshot() and seen.has_only_failed("40001")


def refused_own_rebuild(seen):
    """A transaction may fail if it rebuilds a table under one of its own running queries. PostgreSQL refuses that only once the query has
    opened the table, and refuses REINDEX only once it has opened the index."""
    rebuilds = seen.case.has(Trait.REWRITES | Trait.CHANGES_KEY) or seen.case.entry("event").sql.startswith("REINDEX")
    is_affected = seen.case.timing == "own-in-caller" and rebuilds
    return is_affected and (seen.has_only_failed("55006") or seen.has_only_failed("40001"))


def rows_survive_rewrite(seen):
    """A routine reads the rows of its snapshot in a table that was rewritten since, as if the statement had come first. PostgreSQL reads
    that table as empty. If it tries to inline the routine, it instead takes the snapshot after the event."""
    case = seen.case
    if not case.has(Trait.REWRITES) or not case.has(Trait.IN_STATEMENT) or case.has(Trait.KEEPS_SNAPSHOT):
        return False
    if case.has(Trait.LOCKS_EARLY) and case.has(Trait.AWAITS_EVENT):
        return seen.equals(STATEMENT_FIRST)
    return seen.equals(STATEMENT_FIRST) and seen.theirs not in seen.serial_outcomes()


def snapshot_follows_wait(seen):
    """The first statement of a transaction takes its snapshot when it has its locks, and so sees a rewrite for which it has waited.
    PostgreSQL takes the snapshot first, and reads the table as empty."""
    is_affected = all(map(seen.case.has, (Trait.REWRITES, Trait.AWAITS_EVENT, Trait.KEEPS_SNAPSHOT)))
    return is_affected and seen.equals(EVENT_FIRST) and seen.theirs not in seen.serial_outcomes()


def replica_takes_no_locks(seen):
    """A query on a replica does not delay DDL, and may use the definitions of its snapshot. The statement and the event can therefore take
    effect in another order than on PostgreSQL's primary."""
    if seen.case.node == "primary" or not seen.has_older_snapshot():
        return False
    # Privileges are never those of the snapshot.
    if seen.case.has(Trait.REVOKES) and not seen.case.has(Trait.IN_STATEMENT):
        return False
    # After DDL, the primary may run a forwarded query again, and its routines then use the new definitions.
    is_repeated = seen.case.node == "forwarded" and seen.case.has(Trait.IN_STATEMENT) and "were answered by forwarding" not in seen.ours.evidence
    if is_repeated or "delayed the event" in seen.theirs.evidence - seen.ours.evidence:
        return seen.ours in seen.serial_outcomes()
    is_answered_there = seen.case.node == "replica" or "were answered by forwarding" in seen.ours.evidence
    return is_answered_there and seen.equals(STATEMENT_FIRST)


def refused_after_forwarding(seen):
    """The tables of a forwarded routine are locked only afterwards. A transaction with one snapshot gets 40001 if one has gone by then."""
    case = seen.case
    is_affected = case.node == "forwarded" and all(map(case.has, (Trait.IN_STATEMENT, Trait.KEEPS_SNAPSHOT, Trait.REMOVES_NAME)))
    return is_affected and seen.has_only_failed("40001")


def ddl_beside_pending_checks(seen):
    """PostgreSQL refuses DDL on a table with pending checks (55006). Alluvium may allow it, if the checks still take place."""
    return seen.case.timing == "own-after" and seen.theirs.error == "55006" and seen.equals("begin statement check own_event commit")


def refused_for_checks_of_partition(seen):
    """The pending checks of a partition refuse every ALTER TABLE of its parent. PostgreSQL looks at the partitions only for some actions."""
    case = seen.case
    is_affected = case.timing == "own-after" and case.has(Trait.PARTITIONED) and case.has(Trait.STATEMENT_WRITES)
    return is_affected and case.entry("event").sql.startswith("ALTER TABLE") and seen.has_only_failed("55006")


def refused_under_query_of_parent(seen):
    """A transaction's own open query on a partitioned table refuses every ALTER TABLE of that table. In PostgreSQL, the query keeps only
    the partitions open, and some actions do not look at them."""
    case = seen.case
    is_affected = case.timing == "own-in-caller" and case.has(Trait.PARTITIONED)
    return is_affected and case.entry("event").sql.startswith("ALTER TABLE") and seen.has_only_failed("55006")


def refused_drop_of_unread_index(seen):
    """A transaction's own open query on a table refuses DROP INDEX for every index of that table. PostgreSQL refuses it only for the
    indexes that the query has opened."""
    is_affected = seen.case.timing == "own-in-caller" and seen.case.entry("event").sql.startswith("DROP INDEX")
    return is_affected and seen.has_only_failed("55006")


def deadlock_in_postgres(seen):
    """PostgreSQL has a deadlock, whose victim depends on timers. Alluvium may choose either victim, or may avoid the deadlock."""
    if "40P01" not in (seen.theirs.error, seen.theirs.event_error):
        return False
    if seen.ours.event_error == "40P01":
        return seen.equals("begin statement commit", event_error="")
    if seen.ours.error == "40P01":
        return seen.has_only_failed("40P01")
    return seen.equals(STATEMENT_FIRST) or seen.equals(EVENT_FIRST)


ACCEPTED = [
    refused_after_rewrite,
    refused_reuse_of_key,
    refused_own_rebuild,
    rows_survive_rewrite,
    snapshot_follows_wait,
    replica_takes_no_locks,
    refused_after_forwarding,
    ddl_beside_pending_checks,
    refused_for_checks_of_partition,
    refused_under_query_of_parent,
    refused_drop_of_unread_index,
    deadlock_in_postgres,
]
