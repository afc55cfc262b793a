"""A connection whose statements run in the background, so that one thread can interleave several sessions."""

import select
import time
from collections import Counter, deque
from dataclasses import dataclass

from psycopg import pq

# A statement that neither ends nor waits for another session within this time has hung.
HUNG_SECONDS = 60
FIRST_POLL_SECONDS = 0.004
LAST_POLL_SECONDS = 0.05


class Broken(Exception):
    """A server has hung or ended, or has refused a statement that must work. The run cannot go on."""


@dataclass
class Request:
    """A text for the server, and its result. The text `BIND name` runs a prepared statement through the extended protocol."""

    sql: str
    rows: tuple = ()
    sqlstate: str = ""
    message: str = ""

    def result(self):
        """Returns the SQLSTATE of the error, or else the sorted rows."""
        return self.sqlstate or self.rows


class Session:
    """A connection with a queue of requests."""

    def __init__(self, url, name, is_traced):
        self.name = name
        self.is_traced = is_traced
        # The number of calls of each function that announces them in a notice.
        self.calls = Counter()
        self.queue = deque()
        self._is_sent = False
        self._connection = pq.PGconn.connect(url.encode())
        if self._connection.status != pq.ConnStatus.OK:
            raise Broken(f"{name}: {self._connection.error_message.decode()}")
        self._connection.notice_handler = self._count_call
        self.process = self._connection.backend_pid

    def submit(self, sql):
        """Queues a text. The returned request has its result once it has left the queue."""
        self.queue.append(Request(sql))
        return self.queue[-1]

    def advance(self, is_waiting=lambda _: False):
        """Runs requests until none is left, or until `is_waiting` holds for the session. Returns whether any has ended."""
        length = len(self.queue)
        while self.queue and self._finish(self.queue[0], is_waiting):
            request = self.queue.popleft()
            self._is_sent = False
            self._trace(f"    {request.result()} {request.message}")
        return len(self.queue) < length

    def attempt(self, sql):
        """Runs a text that waits for no other session, and returns its request."""
        request = self.submit(sql)
        self.advance()
        return request

    def run(self, sql):
        """Returns the rows of a text that must succeed."""
        request = self.attempt(sql)
        if request.sqlstate:
            raise Broken(f"{self.name}: {request}")
        return request.rows

    def _finish(self, request, is_waiting):
        connection = self._connection
        if not self._is_sent:
            self._trace(request.sql)
            if request.sql.startswith("BIND "):
                connection.send_query_prepared(request.sql.removeprefix("BIND ").encode(), None)
            else:
                connection.send_query(request.sql.encode())
            self._is_sent = True
        deadline = time.monotonic() + HUNG_SECONDS
        poll_seconds = FIRST_POLL_SECONDS
        while time.monotonic() < deadline:
            if not connection.is_busy():
                result = connection.get_result()
                if result is None:
                    return True
                self._store(request, result)
            elif select.select([connection.socket], [], [], poll_seconds)[0]:
                connection.consume_input()
            elif is_waiting(self):
                return False
            else:
                poll_seconds = min(2 * poll_seconds, LAST_POLL_SECONDS)
        raise Broken(f"{self.name} hangs in: {request.sql}")

    def _store(self, request, result):
        if result.status == pq.ExecStatus.FATAL_ERROR:
            sqlstate = result.error_field(pq.DiagnosticField.SQLSTATE)
            request.message = result.error_message.decode().splitlines()[0]
            # A syntax error in an entry would be the same on both servers, and would hide that the entry tests nothing.
            if sqlstate in (None, b"42601"):
                raise Broken(f"{self.name}: {request}")
            request.sqlstate = sqlstate.decode()
        rows = ([result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples))
        request.rows = tuple(sorted("|".join("NULL" if value is None else value.decode() for value in row) for row in rows))

    def _count_call(self, notice):
        message = notice.error_field(pq.DiagnosticField.MESSAGE_PRIMARY).decode()
        if message.startswith("called "):
            self.calls[message.removeprefix("called ")] += 1

    def _trace(self, text):
        if self.is_traced:
            print(f"{self.name}: {text}")
