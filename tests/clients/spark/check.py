"""Follows docs/applications/spark.md: two executors of Spark join pgbench's tables from two replicas, while pgbench writes."""

import contextlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from urllib.parse import quote, urlsplit

from pyspark.sql import SparkSession, functions

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "benches"))
import harness

DRIVER = "/usr/share/java/postgresql.jar"
LOGIN = {"driver": "org.postgresql.Driver", "user": "analyst"}
SCALE = 2
PARTS = 16
# The table is large enough that its ranges come from a sample.
UUID_ROWS = 600_000
WAIT_SECONDS = 120
# The replicas of `alluvium dev` share one address, and differ in the time of their start.
REPLICA = "pg_postmaster_start_time()::text"
SUMS = """SELECT bid, accounts, abalance, tbalance, bbalance FROM pgbench_branches
    JOIN (SELECT bid, count(*) AS accounts, sum(abalance) AS abalance FROM pgbench_accounts GROUP BY bid) a USING (bid)
    JOIN (SELECT bid, sum(tbalance) AS tbalance FROM pgbench_tellers GROUP BY bid) t USING (bid) ORDER BY bid"""


def check(holds, claim, evidence):
    print(f"{'ok' if holds else 'FAILED'}: {claim}: {evidence}", flush=True)
    if not holds:
        sys.exit(1)


def wait_until(holds, event):
    deadline = time.monotonic() + WAIT_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            sys.exit(f"timed out while waiting until {event}")
        time.sleep(0.1)


def client_of(url):
    server = harness.Server()
    server.name = url
    server.url = url
    return server


def jdbc_url(server):
    return f"jdbc:postgresql://127.0.0.1:{urlsplit(server.url).port}/postgres"


def load(primary):
    subprocess.run(["pgbench", "--initialize", "--quiet", f"--scale={SCALE}", primary.url], check=True)
    primary.psql("CREATE TABLE document (id uuid PRIMARY KEY)")
    primary.psql(f"INSERT INTO document SELECT gen_random_uuid() FROM generate_series(1, {UUID_ROWS})")
    primary.psql("CREATE ROLE analyst LOGIN IN ROLE pg_read_history; GRANT SELECT ON ALL TABLES IN SCHEMA public TO analyst")


def find_replicas(read_pool):
    """Returns the names of both replicas, once each has answered and knows the role."""
    found = set()

    def have_answered():
        found.update(read_pool.psql(f"SELECT {REPLICA} FROM pg_roles WHERE rolname = 'analyst' AND pg_is_in_recovery()").splitlines())
        return len(found) == 2

    read_pool.wait()
    wait_until(have_answered, "two replicas answer")
    return found


@contextlib.contextmanager
def writing(primary):
    """Runs pgbench for the duration of the block. Its rate leaves the processor to Spark."""
    command = ["pgbench", "--no-vacuum", "--client=2", "--rate=100", "--time=3600", primary.url]
    with subprocess.Popen(command) as pgbench:
        try:
            wait_until(lambda: count_transactions(primary) >= 100, "pgbench writes")
            yield
            check(pgbench.poll() is None, "pgbench is still running", f"{count_transactions(primary)} transactions")
        finally:
            pgbench.terminate()


def count_transactions(server):
    return int(server.psql("SELECT count(*) FROM pgbench_history"))


@contextlib.contextmanager
def start_spark(directory):
    """Starts a driver and two executors, each a process that listens only on loopback."""
    os.environ |= {"SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_DIRS": directory, "PYSPARK_PYTHON": sys.executable}
    settings = {
        "spark.driver.host": "127.0.0.1",
        "spark.driver.extraClassPath": DRIVER,
        "spark.executor.extraClassPath": DRIVER,
        "spark.executor.memory": "768m",
        # The first query waits for both executors.
        "spark.scheduler.minRegisteredResourcesRatio": "1",
        "spark.scheduler.maxRegisteredResourcesWaitingTime": f"{WAIT_SECONDS}s",
        "spark.cores.max": "2",
        # A repeated task would hide an error.
        "spark.task.maxFailures": "1",
        "spark.sql.shuffle.partitions": "2",
        "spark.sql.warehouse.dir": directory,
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
    }
    spark = SparkSession.builder.master("local-cluster[2,1,768]").config(map=settings).getOrCreate()
    try:
        yield spark
    finally:
        spark.stop()


def tasks_of_executors(spark):
    executors = spark.sparkContext._jsc.sc().statusStore().executorList(True)
    summaries = [executors.apply(at) for at in range(executors.size())]
    return [summary.totalTasks() for summary in summaries if summary.id() != "driver"]


class Reader:
    """The connections of Spark to one address, with start-up options."""

    def __init__(self, spark, server, options):
        self.spark = spark
        self.url = jdbc_url(server)
        self.properties = LOGIN | {"options": f"{options} -c enable_seqscan=off".strip(), "fetchsize": "10000"}

    def values(self, query):
        return [row[0] for row in self.spark.read.jdbc(self.url, f"({query}) AS answer", properties=self.properties).collect()]

    def table(self, name, parts):
        """Returns a table with one partition for each range. The column `replica` tells where a row was read."""
        predicates = self.values(f"SELECT predicate FROM alluvium_key_ranges('{name}', {parts})")
        source = f"(SELECT *, {REPLICA} AS replica FROM {name}) AS marked"
        return self.spark.read.jdbc(self.url, source, predicates=predicates, properties=self.properties)

    def join(self):
        """Returns the rows of `SUMS` as Spark computes them, and the replicas that have served the accounts."""
        accounts = self.table("pgbench_accounts", 2 * PARTS).groupBy("bid")
        accounts = accounts.agg(
            functions.count("*").alias("accounts"),
            functions.sum("abalance").alias("abalance"),
            functions.collect_set("replica").alias("replicas"),
        )
        tellers = self.table("pgbench_tellers", 4).groupBy("bid").agg(functions.sum("tbalance").alias("tbalance"))
        rows = self.table("pgbench_branches", SCALE).join(accounts, "bid").join(tellers, "bid").collect()
        sums = sorted((row.bid, row.accounts, row.abalance, row.tbalance, row.bbalance) for row in rows)
        return sums, {replica for row in rows for replica in row.replicas}


def totals(sums):
    """The balances of all accounts, tellers and branches. Each transaction of pgbench changes the three alike."""
    return [sum(column) for column in zip(*sums)][2:]


def check_join(spark, primary, read_pool, replicas):
    [lsn] = Reader(spark, primary, "").values("SELECT pg_current_wal_flush_lsn()::text")
    snapshot = f"-c alluvium.as_of={lsn}"
    sums, served = Reader(spark, read_pool, snapshot).join()
    past = client_of(f"{primary.url}?options={quote(snapshot, safe='')}")
    expected = [tuple(map(int, line.split("|"))) for line in past.psql(SUMS).splitlines()]
    later = count_transactions(primary) - count_transactions(past)
    check(later > 0, "pgbench has written since the snapshot", f"{later} transactions")
    check(len(sums) == SCALE and sums == expected, f"Spark and SQL agree at {lsn}", f"{sums} and {expected}")
    check(len(set(totals(sums))) == 1, "the balances agree", totals(sums))
    check(served == replicas, "both replicas have served", served)
    tasks = tasks_of_executors(spark)
    check(len(tasks) == 2 and all(tasks), "both executors have run tasks", tasks)

    drifting, _ = Reader(spark, read_pool, "").join()
    check(len(set(totals(drifting))) > 1, "without the snapshot the balances disagree", totals(drifting))


def check_evenness(spark, read_pool):
    ranges = Reader(spark, read_pool, "").table("document", PARTS).groupBy(functions.spark_partition_id()).count()
    counts = [row["count"] for row in ranges.collect()]
    check(len(counts) == PARTS and sum(counts) == UUID_ROWS, "the ranges of UUIDs hold all rows", counts)
    check(max(counts) * PARTS <= 2 * UUID_ROWS, "no range has more than twice the mean", f"{max(counts) * PARTS / UUID_ROWS:.2f} times")


def main():
    options = harness.arguments(__doc__).parse_args()
    os.environ["PATH"] = options.postgres + os.pathsep + os.environ["PATH"]
    address = f"127.0.0.1:{harness.free_port()}"
    read_pool = client_of(f"postgresql://postgres@{address}/postgres")
    with (
        tempfile.TemporaryDirectory() as directory,
        harness.Alluvium(directory, options.binary, "1GiB", ["--replicas", "2", "--read-listen", address]) as primary,
    ):
        load(primary)
        replicas = find_replicas(read_pool)
        with start_spark(directory) as spark:
            check_evenness(spark, read_pool)
            with writing(primary):
                check_join(spark, primary, read_pool, replicas)


if __name__ == "__main__":
    main()
