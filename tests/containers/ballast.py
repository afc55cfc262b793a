"""A table of random bytes that gives the database its size, and a load that keeps changing it."""

import contextlib
import os
import struct
import subprocess

from .engine import Failure, program

ROW_BYTES = 1024
ROWS_PER_MIB = (1 << 20) // ROW_BYTES
ROWS_PER_COPY = 32 * ROWS_PER_MIB
MEASURE = "SELECT count(*), sum(length(filler)) FROM ballast"


def measured(mebibytes):
    """The answer to MEASURE."""
    return f"{mebibytes * ROWS_PER_MIB}|{mebibytes << 20}"


def fill(cluster, mebibytes):
    """Loads the table, unless an earlier drill has. The bytes do not compress."""
    if cluster.sql("SELECT to_regclass('ballast')"):
        return
    cluster.sql("CREATE TABLE ballast (n int PRIMARY KEY, filler bytea)")
    rows = mebibytes * ROWS_PER_MIB
    for first in range(0, rows, ROWS_PER_COPY):
        data = [struct.pack("!hiii", 2, 4, n, ROW_BYTES) + os.urandom(ROW_BYTES) for n in range(first, min(rows, first + ROWS_PER_COPY))]
        data = b"".join([b"PGCOPY\n\xff\r\n\0", bytes(8), *data, b"\xff\xff"])
        done = subprocess.run([*cluster.psql(), "--command", "COPY ballast FROM STDIN (FORMAT binary)"], input=data, capture_output=True)
        if done.returncode != 0:
            raise Failure(f"loading row {first}: {done.stderr.decode()}")


@contextlib.contextmanager
def churn(cluster, mebibytes, rate):
    """Rewrites `rate` MiB of rows a second, in transactions that span the shards. The answer to MEASURE stays the same."""
    script, rows = cluster.directory / "churn.sql", 128
    script.write_text(
        f"\\set n random(0, {mebibytes * ROWS_PER_MIB - rows})\n"
        f"UPDATE ballast SET filler = substring(filler FROM 2) || substring(filler FOR 1) WHERE n >= :n AND n < :n + {rows};\n"
    )
    options = ["--no-vacuum", f"--file={script}", f"--rate={rate * ROWS_PER_MIB / rows}", "--time=86400", f"--port={cluster.ports['write']}"]
    with subprocess.Popen([program("pgbench"), *options], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            yield load
        finally:
            load.kill()
