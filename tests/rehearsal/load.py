"""The load: the applications' users, a reader of the read pool, TPC-C, and the maintenance of tables."""

import contextlib
import http.client
import itertools
import json
import secrets
import subprocess
import time

import psycopg2
from containers.engine import Failure, run
from processes import Process
from timeline import Request

CLIENTS = 2
NEXT_ORDERS = "SELECT sum(d_next_o_id) FROM district"


class Client:
    """A user of an application. It sends at most `rate` requests a second, and gives up a round at its first failure."""

    def __init__(self, application, number, rate, ledger, timeline):
        self.application = application
        self.number = number
        self.rate = rate
        self.ledger = ledger
        self.timeline = timeline
        self.due = 0

    def request(self, *request):
        time.sleep(max(self.due - time.time(), 0))
        begun = time.time()
        failure = None
        is_moved = self.application.moved
        self.due = begun + 1 / self.rate
        try:
            return self.application.call(*request)
        except (Failure, OSError, http.client.HTTPException) as error:
            failure = str(error)
            raise Failure(failure) from error
        finally:
            if is_moved:
                self.timeline.requests.append(Request(self.application.name, begun, time.time(), failure))

    def change(self, key, value, *request):
        with self.ledger.change(self.application.name, key, value):
            return self.request(*request)

    def run(self):
        for number in itertools.count():
            if self.timeline.is_over.is_set():
                return
            with contextlib.suppress(Failure):
                self.application.work(self, f"{self.number}-{number}")


def describe(error):
    return f"{error.pgcode or ''} {error}"


def read(cluster, timeline, rate):
    """Reads TPC-C's count of orders from the read pool. A session must never see an older state than it has seen."""
    connection = None
    while not timeline.is_over.wait(1 / rate):
        begun = time.time()
        failure = None
        try:
            if not connection or connection.closed:
                connection = psycopg2.connect(cluster.url("tpcc", gateway="gateway2", port="read"))
                seen = 0
                connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(NEXT_ORDERS)
            if (count := cursor.fetchone()[0]) < seen:
                timeline.problem(f"a session of the read pool has seen {count} orders after {seen}")
            seen = count
        except psycopg2.Error as error:
            timeline.error("read pool", failure := describe(error))
        timeline.requests.append(Request("read pool", begun, time.time(), failure))


class Tpcc:
    """`alluvium bench tpcc` through both gateways. Its rate is set by the number of terminals, which think as the specification says."""

    name = "tpcc"
    table = "orders"

    def __init__(self, cluster, options):
        password = secrets.token_hex(16)
        cluster.query("postgres", f"CREATE ROLE tpcc LOGIN PASSWORD '{password}'")
        cluster.query("postgres", "CREATE DATABASE tpcc OWNER tpcc")
        hosts = ",".join(f"{cluster.addresses[name]}:{cluster.ports['write']}" for name in cluster.tier("gateway"))
        self.command = [options.binary, "bench", "tpcc", "--url", f"postgres://tpcc:{password}@{hosts}/tpcc"]
        self.command += ["--warehouses", options.warehouses, "--percent", options.percent]
        run(*self.command, "--clients", 1, "--time", "1s", timeout=7200)
        self.report = cluster.logs / "tpcc.json"
        self.moved = time.time()
        self.process = None

    def start(self, terminals, seconds):
        options = ["--think", "--clients", terminals, "--time", f"{seconds:.0f}s", "--json", self.report]
        self.begun = time.time()
        self.process = Process([*self.command, *options], {}, self.report.with_suffix(".log"))

    def problems(self):
        """Waits for the end of the run, which checks TPC-C's conditions of consistency."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            if self.process.child.wait(1800) == 0:
                return []
            self.process.copier.join()
        return [f"it has failed or not ended: {self.process.log.read_text()[-300:]}"]

    def result(self):
        return json.loads(self.report.read_text()) if self.report.exists() else None

    def kill(self):
        if self.process:
            self.process.kill()


def maintenance(table, concurrently):
    """The statements of one round, by kind. A round can follow one that has failed at any point."""
    return {
        "migration": [
            f"ALTER TABLE {table} DROP COLUMN IF EXISTS rehearsed",
            f"ALTER TABLE {table} ADD COLUMN rehearsed integer NOT NULL DEFAULT (random() * 1000)::integer",
            f"CREATE INDEX ON {table} (rehearsed)",
            f"ALTER TABLE {table} ALTER COLUMN rehearsed TYPE bigint, ADD CHECK (rehearsed >= 0)",
        ],
        "REINDEX": [f"REINDEX TABLE {concurrently} {table}"],
        "REFRESH": [
            f"CREATE MATERIALIZED VIEW IF NOT EXISTS rehearsed_total AS SELECT 1 AS id, count(*) FROM {table}",
            "CREATE UNIQUE INDEX IF NOT EXISTS rehearsed_total_id ON rehearsed_total (id)",
            f"REFRESH MATERIALIZED VIEW {concurrently} rehearsed_total",
        ],
    }


def maintain(cluster, timeline, databases, pause_seconds, completed, is_over):
    """Migrates, reindexes and refreshes one database after the other, without regard to the faults. `completed` counts the successes."""
    for concurrently in itertools.cycle(["", "CONCURRENTLY"]):
        for database in databases:
            if is_over.wait(pause_seconds):
                return
            for kind, statements in maintenance(database.table, concurrently).items() if database.moved else ():
                try:
                    for statement in statements:
                        cluster.query(database.name, statement)
                    completed[kind] += 1
                except psycopg2.Error as error:
                    timeline.error("maintenance", f"{describe(error)} (in {statement})")
