"""The two servers, each with the sessions that all cases reuse."""

import contextlib
import re
import tempfile
import urllib.request
from pathlib import Path

import harness

from .session import Session

OPTIONS = "?options=-csearch_path%3Dcrossing,public"
POSTGRES_SETTINGS = {"fsync": "off", "autovacuum": "off", "jit": "off", "deadlock_timeout": "20ms", "max_wal_size": "64MB"}


class Node:
    """A primary or a replica. `tested` runs the statement, `control` pauses it, and `observer` asks whether it waits."""

    def __init__(self, name, url, is_traced):
        self.tested = Session(url + OPTIONS, f"{name} tested", is_traced)
        self.control = Session(url + OPTIONS, f"{name} control", is_traced)
        self.observer = Session(url, f"{name} observer", is_traced=False)


class Server:
    """A primary, with the session `other` for events."""

    def __init__(self, name, url, is_traced):
        self.primary = Node(name, url, is_traced)
        self.other = Session(url + OPTIONS, f"{name} other", is_traced)
        self.primary.observer.run(Path(__file__).with_name("common.sql").read_text())


class Alluvium(Server):
    """A server that also has a read replica."""

    def __init__(self, url, read_url, admin, is_traced):
        super().__init__("alluvium", url, is_traced)
        self.admin = admin
        self.replica = Node("replica", read_url, is_traced)
        self.replica.observer.run("SET alluvium.replica_reads = current")
        assert self.replica.tested.run("SELECT pg_is_in_recovery()") == ("t",)

    def await_replica(self):
        """Waits until the replica has applied all commits."""
        self.replica.observer.run("SELECT")

    def count_forwarded(self):
        """Returns the number of queries whose answers the primary has taken from the replica."""
        with urllib.request.urlopen(f"http://{self.admin}/metrics") as page:
            found = re.search(rb'alluvium_forwarding_attempts_total\{outcome="forwarded"\} (\d+)', page.read())
        # A counter appears at its first increment.
        return int(found[1]) if found else 0


@contextlib.contextmanager
def started(binary, programs, is_traced):
    """Starts Alluvium and PostgreSQL in a temporary directory, and yields them in this order."""
    with tempfile.TemporaryDirectory() as directory:
        with harness.PostgreSQL(directory, programs, "32MB", POSTGRES_SETTINGS, ["--locale=C", "--encoding=UTF8"]) as postgres:
            admin = f"127.0.0.1:{harness.free_port()}"
            reads = f"127.0.0.1:{harness.free_port()}"
            options = ["--replicas", "1", "--read-listen", reads, "--autovacuum", "off"]
            with harness.Alluvium(directory, binary, "1GiB", options, admin=admin) as alluvium:
                replica = harness.Server()
                replica.name = "the replica"
                replica.url = f"postgresql://postgres@{reads}/postgres"
                replica.wait()
                yield Alluvium(alluvium.url, replica.url, admin, is_traced), Server("postgres", postgres.url, is_traced)
