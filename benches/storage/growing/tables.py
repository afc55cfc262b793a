"""Two tables whose rows do not compress, the work on them, and the contents that they must then have.

Row n of `events` has the key n, so that table is loaded in key order. Row n of `documents` has the key md5(n), and two more indexes.
"""

import collections
import hashlib
import subprocess
import sys

import numpy
import psycopg

BODY_BYTES = 480
CLIENTS = 8
ROWS_PER_CHUNK = 4000
EVENTS_PER_COPY = 700_000
SCHEMA = """
CREATE TABLE events (id bigint PRIMARY KEY, account int, amount int, body bytea);
CREATE TABLE documents (id uuid PRIMARY KEY, account int, amount int, token bigint, body bytea);
CREATE INDEX ON documents (account);
CREATE INDEX ON documents (token);
"""
# The columns in the binary format of COPY.
COLUMNS = {
    "events": {"id": ">i8", "account": ">i4", "amount": ">i4", "body": f"V{BODY_BYTES}"},
    "documents": {"id": "V16", "account": ">i4", "amount": ">i4", "token": ">i8", "body": f"V{BODY_BYTES}"},
}
COPY_HEADER, COPY_TRAILER = b"PGCOPY\n\xff\r\n\0" + bytes(8), b"\xff\xff"
# With \gset, pgbench fails unless there is exactly one row.
POINT_READ = r"""
\set event random(0, :events - 1)
SELECT amount FROM events WHERE id = :event \gset
"""
TWO_UPDATES = r"""
\set event random(0, :events - 1)
\set document random(0, :documents - 1)
\set token random(0, 4000000000000000000)
BEGIN;
UPDATE documents SET token = :token, amount = amount + 1 WHERE id = md5(:document::text)::uuid;
UPDATE events SET amount = amount + 1 WHERE id = :event;
COMMIT;
"""


class Tables:
    def __init__(self, server):
        self.server = server
        # The expected number of rows of each table, and the expected sum of its column `amount`.
        self.rows, self.amounts = collections.Counter(), collections.Counter()
        self.random = numpy.random.default_rng(1)
        with self.connect() as connection:
            connection.execute(SCHEMA)

    def connect(self):
        return psycopg.connect(self.server.url, autocommit=True, connect_timeout=30)

    def generate(self, table, numbers):
        """Returns the rows with a range of numbers, in the binary format of COPY."""
        columns, count = COLUMNS[table], len(numbers)
        fields = [field for name, kind in columns.items() for field in ((f"{name} length", ">i4"), (name, kind))]
        rows = numpy.empty(count, [("columns", ">i2"), *fields])
        rows["columns"] = len(columns)
        for name, kind in columns.items():
            rows[f"{name} length"] = numpy.dtype(kind).itemsize
        if table == "events":
            rows["id"] = numpy.arange(numbers.start, numbers.stop)
        else:
            rows["id"] = numpy.frombuffer(b"".join(hashlib.md5(b"%d" % number).digest() for number in numbers), columns["id"])
            rows["token"] = self.random.integers(2**62, size=count)
        rows["account"] = self.random.integers(100_000, size=count)
        rows["amount"] = self.random.integers(1000, size=count)
        rows["body"] = self.random.bit_generator.random_raw(count * BODY_BYTES // 8).view(columns["body"])
        self.amounts[table] += int(rows["amount"].sum())
        return rows.tobytes()

    def load(self, table, total_rows):
        """Grows a table to a number of rows. Returns how many it has added."""
        added = total_rows - self.rows[table]
        with self.connect() as connection:
            while (first := self.rows[table]) < total_rows:
                end = min(first + EVENTS_PER_COPY, total_rows) if table == "events" else total_rows
                with connection.cursor().copy(f"COPY {table} FROM STDIN (FORMAT binary)") as copy:
                    copy.write(COPY_HEADER)
                    for start in range(first, end, ROWS_PER_CHUNK):
                        copy.write(self.generate(table, range(start, min(start + ROWS_PER_CHUNK, end))))
                    copy.write(COPY_TRAILER)
                self.rows[table] = end
        return added

    def pgbench(self, script, count):
        """Runs a script about `count` times. Returns the exact number."""
        each = max(count // CLIENTS, 1)
        command = ["pgbench", "-n", "-M", "prepared", "-c", str(CLIENTS), "-t", str(each), "-f", "-"]
        command += [f"--define={table}={rows}" for table, rows in self.rows.items()]
        run = subprocess.run([*command, self.server.url], input=script, capture_output=True, text=True)
        if run.returncode != 0 or f"actually processed: {each * CLIENTS}/" not in run.stdout:
            sys.exit(f"{self.server.title}: transactions have failed\n{run.stdout}{run.stderr}")
        return each * CLIENTS

    def read(self, count):
        return self.pgbench(POINT_READ, count)

    def update(self, count):
        done = self.pgbench(TWO_UPDATES, count)
        self.amounts.update(events=done, documents=done)
        return done

    def verify(self, table, unknown_outcomes=0):
        """Reads a table with the row engine. Returns a message if it is wrong. Each update of unknown outcome may have added one to the sum."""
        with self.connect() as connection:
            # PostgreSQL accepts any setting whose name has a dot.
            connection.execute("SET alluvium.columnar = off")
            rows, amount = connection.execute(f"SELECT count(*), coalesce(sum(amount), 0) FROM {table}").fetchone()
        if rows == self.rows[table] and 0 <= amount - self.amounts[table] <= unknown_outcomes:
            return None
        return f"{self.server.title}: {table} has {rows} rows with the sum {amount}, instead of {self.rows[table]} with {self.amounts[table]}"

    def scan(self, table):
        """Exits if a table is wrong. Returns the number of its rows."""
        if problem := self.verify(table):
            sys.exit(problem)
        return self.rows[table]
