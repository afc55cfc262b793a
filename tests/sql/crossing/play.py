"""The run of one case on one server.

No step depends on the clock. After each one, every session has either ended its requests or is known to wait for another session.
"""

import re
from dataclasses import dataclass, field

from psycopg.sql import quote

from .lists import LISTS
from .lists.entry import Trait
from .lists.schemas import OBJECTS, PROBES, RELATIONS
from .servers import Alluvium
from .session import Broken

AS_VALUE = """WITH q AS ({}) SELECT coalesce(string_agg(q::text, ' ' ORDER BY q::text), 'no rows') FROM q"""
PROBE_VALUES = ", ".join(f"({quote(column)}, {quote(value)})" for column, values in PROBES.items() for value in values)
PROBE = f"SET CONSTRAINTS ALL IMMEDIATE; SELECT probe(c, v) FROM (VALUES {PROBE_VALUES}) p (c, v)"


@dataclass
class Outcome:
    """The results of a case that both servers should share, and two facts about the run itself."""

    # The rows of the place's requests before the first error.
    answer: tuple
    # The SQLSTATE that has ended the tested transaction, if any.
    error: str
    # The counted calls. A failed statement has none, because it may fail at any row.
    calls: tuple
    # The SQLSTATE of an event that has run in the other session, if it has failed.
    event_error: str
    rows: tuple
    probes: tuple
    # The rows of `alluvium_check()`, and all internal errors.
    problems: tuple
    messages: tuple = field(compare=False)
    # The things that were seen to happen, such as a pause.
    evidence: frozenset = field(compare=False)


class Play:
    """The state of a run. `steps` replaces the steps of the case's timing. The public methods after `run` are those steps."""

    def __init__(self, server, case, steps=None):
        self.server = server
        self.case = case
        self.steps = (steps or case.entry("timing").sql).split()
        self.is_alluvium = isinstance(server, Alluvium)
        self.is_forwarded = self.is_alluvium and case.node == "forwarded"
        self.node = server.replica if self.is_alluvium and case.node == "replica" else server.primary
        self.tested = self.node.tested
        self.event_sql = case.entry("event").sql
        self.is_held = False
        self.has_committed = False
        self.forwarded_before = 0
        self.evidence = set()
        # The requests of the tested transaction, those among them that give the answer, and those of the other session.
        self.requests = []
        self.answers = []
        self.events = []

    def run(self):
        """Creates the objects, takes the steps, and returns the outcome."""
        relations = self._set_up()
        for step in self.steps:
            getattr(self, step)()
            self._settle()
        if self.tested.queue or self.server.other.queue:
            raise Broken("a session still waits at the end of the case")
        return self._examine(relations)

    def rehearse(self):
        """Runs the statement and undoes it, which leaves its plans in the caches."""
        for sql in ["BEGIN", *self._lines(), "SET CONSTRAINTS ALL IMMEDIATE", "ROLLBACK"]:
            self.tested.attempt(sql)

    def begin(self):
        """Begins the tested transaction."""
        self._submit(self.case.entry("isolation").sql)

    def snapshot(self):
        """Takes the transaction's snapshot, without a lock."""
        self._submit("SELECT")

    def statement(self):
        """Starts the statement in its place."""
        self.tested.calls.clear()
        if self.is_forwarded:
            self.forwarded_before = self.server.count_forwarded()
        self.answers = [self._submit(sql) for sql in self._lines()]
        # A deferred statement runs only now, and the steps that follow are meant to find it running.
        if self.case.has(Trait.DEFERRED) and (self.is_held or "open_event" in self.steps):
            self.commit()

    def check(self):
        """Runs the deferred checks now."""
        self._submit("SET CONSTRAINTS ALL IMMEDIATE")

    def commit(self):
        """Ends the tested transaction."""
        if not self.has_committed:
            self._submit("COMMIT")
        self.has_committed = True

    def event(self):
        """Starts the event in the other session."""
        self.events.append(self.server.other.submit(self.event_sql))

    def open_event(self):
        """Runs the event in the other session, which keeps its locks."""
        self.server.other.run("BEGIN")
        self.event()

    def commit_event(self):
        """Commits after `open_event`."""
        if self.tested.queue:
            self.evidence.add("waited for the event")
        self.events.append(self.server.other.submit("COMMIT"))

    def own_event(self):
        """Runs the event in the tested transaction."""
        self._submit(self.event_sql)

    def undone_event(self):
        """Runs the event in a savepoint, and rolls that back. Whether the event has failed must then make no difference."""
        for sql in ["SAVEPOINT s", self.event_sql, "ROLLBACK TO s"]:
            self.tested.submit(sql)

    def event_in_caller(self):
        """Makes the caller run the event at its mark."""
        self.tested.run(f"SET crossing.event = {quote(self.event_sql)}")

    def pause_caller(self):
        """Makes the caller wait at its mark until `resume`."""
        self._hold()

    def pause_statement(self):
        """Makes the statement wait at its mark until `resume`."""
        self._hold()

    def resume(self):
        """Ends the pause."""
        if self.tested.queue and not self.server.other.queue and not first_error(self.events):
            self.evidence.add("had a commit in the middle")
        if self.server.other.queue:
            self.evidence.add("delayed the event")
        self.node.control.run("REVOKE paused FROM tester" if self.is_forwarded else "SELECT pg_advisory_unlock(1)")
        self.is_held = False

    def _hold(self):
        self.node.control.run("GRANT paused TO tester" if self.is_forwarded else "SELECT pg_advisory_lock(1)")
        self.is_held = True

    def _submit(self, sql):
        self.requests.append(self.tested.submit(sql))
        return self.requests[-1]

    def _lines(self):
        return [self._expand(line) for line in self.case.entry("place").sql.splitlines()]

    def _expand(self, text):
        """Puts the statement into a text of its place. A pause is a subquery, so that PostgreSQL's planner does not evaluate it."""
        function = "run_event" if "event_in_caller" in self.steps else "await_role" if self.is_forwarded else "await_lock"

        def marked(sql, *steps):
            return re.sub(r"@(\d+)", rf"(SELECT {function}(\1))" if set(steps) & set(self.steps) else r"\1", sql)

        rows = marked(self.case.entry("statement").sql, "pause_statement")
        return marked(text, "pause_caller", "event_in_caller").format(rows=rows, value=AS_VALUE.format(rows))

    def _set_up(self):
        """Creates the objects and resets the sessions. Returns the relations whose rows are compared."""
        case = self.case
        words = {word for kind in LISTS for word in re.findall(r"\w+", f"{case.entry(kind).setup} {case.entry(kind).sql}")}
        setup = ["DROP SCHEMA IF EXISTS crossing CASCADE", "CREATE SCHEMA crossing AUTHORIZATION tester", "SET LOCAL ROLE tester"]
        setup += ["SET CONSTRAINTS ALL IMMEDIATE", case.entry("schema").setup, *(sql for name, sql in OBJECTS.items() if name in words)]
        setup += [case.entry("statement").setup, case.entry("event").setup, self._expand(case.entry("place").setup)]
        self.server.primary.control.run(";\n".join(filter(None, setup)))
        self._settle()
        for session in (self.tested, self.server.other):
            session.run("DISCARD ALL")
            session.run(f"SET ROLE tester; {case.entry('method').sql if self.is_alluvium else ''}")
        self.tested.run(f"{case.entry('plans').sql}; {case.entry('node').sql if self.is_alluvium else ''}")
        if case.node == "forwarded":
            # A notice would bring the query back to the primary, so its calls cannot be counted.
            self.tested.run("SET client_min_messages = warning")
        self.tested.calls.clear()
        if "prepared" in words:
            self.tested.run(self._expand("PREPARE prepared AS {rows}"))
        return [name for name in RELATIONS if name in words]

    def _settle(self):
        sessions = (self.tested, self.server.other)
        while any([session.advance(self._is_waiting) for session in sessions]):
            pass
        if self.is_alluvium and self.case.node != "primary":
            self.server.await_replica()

    def _is_waiting(self, session):
        """Returns whether a session can go on only after a later step. The members of a deadlock need no such step."""
        if session is self.tested and self.is_forwarded and self.is_held:
            # The snapshot and the locks of the query are settled once the replica has begun it.
            return bool(self.server.replica.observer.run("SELECT FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid()"))
        blockers = self._blockers(session)
        return any(session not in self._blockers(blocker) for blocker in blockers) and blockers == self._blockers(session)

    def _blockers(self, session):
        if not session.queue:
            return []
        node = self.node if session is self.tested else self.server.primary
        sessions = [node.tested, node.control] + ([self.server.other] if node is self.server.primary else [])
        processes = node.observer.run(f"SELECT unnest(pg_blocking_pids({session.process}))")
        return [other for other in sessions if str(other.process) in processes]

    def _examine(self, relations):
        control = self.server.primary.control
        error = first_error(self.requests)
        failed = [request for request in self.requests + self.events if request.sqlstate]
        problems = tuple(request.message for request in failed if request.sqlstate.startswith("XX"))
        if self.is_alluvium:
            check = control.attempt("SELECT * FROM alluvium_check()")
            problems += (check.message,) if check.sqlstate else check.rows
        if self.is_forwarded and self.server.count_forwarded() > self.forwarded_before:
            self.evidence.add("were answered by forwarding")
        if self.tested.calls and not error:
            self.evidence.add("had counted calls")
        rows = []
        for name in relations:
            request = control.attempt(f"TABLE {name}")
            rows += [f"{name}: {row}" for row in ([request.sqlstate] if request.sqlstate else request.rows)]
        return Outcome(
            answer=tuple(row for request in self.answers for row in request.rows),
            error=error,
            calls=() if error else tuple(sorted(self.tested.calls.items())),
            event_error=first_error(self.events),
            rows=tuple(rows),
            probes=control.run(PROBE),
            problems=problems,
            messages=tuple(request.message for request in failed if request.sqlstate != "25P02"),
            evidence=frozenset(self.evidence),
        )


def first_error(requests):
    """Returns the SQLSTATE of the first request that has failed, or the empty string."""
    return next((request.sqlstate for request in requests if request.sqlstate), "")
