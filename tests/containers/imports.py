"""Drill of an import by the Compose service, as docs/replication/move-in.md describes it."""

import contextlib

from .engine import run, succeeds, wait_for
from .operations import expect

START = """initdb --pgdata=/tmp/data --auth=trust --encoding=UTF8 --no-locale --no-sync &&
    echo 'host all all samenet trust' >> /tmp/data/pg_hba.conf &&
    exec postgres -D /tmp/data -k /tmp -c listen_addresses='*' -c wal_level=logical -c wal_retrieve_retry_interval=100ms"""
SCHEMA = """CREATE ROLE app; CREATE TABLE orders (id serial PRIMARY KEY, note text); ALTER TABLE orders OWNER TO app;
    INSERT INTO orders (note) SELECT md5(n::text) FROM generate_series(1, 10000) n"""
INSERT = "INSERT INTO orders (note) VALUES ('new') RETURNING id"
CHECKSUM = "SELECT count(*), md5(string_agg(orders::text, '' ORDER BY id)) FROM orders"


@contextlib.contextmanager
def postgres(cluster):
    """A PostgreSQL with the host name `old` in the cluster's network. Yields a function that runs a statement there."""
    engine, name = cluster.engine, f"{cluster.engine.project}-old"
    options = ["--detach", f"--name={name}", f"--network={engine.project}_default", "--network-alias=old", "--user=postgres"]
    options += ["--cgroup-parent=."] if engine.name == "podman" else []

    def sql(statement):
        return engine.call("exec", name, "psql", "-XAtq", "--host=127.0.0.1", "--set=ON_ERROR_STOP=1", "--command", statement)

    try:
        engine.call("run", *options, "--entrypoint=sh", cluster.images["postgres"], "-c", START)
        wait_for("PostgreSQL", lambda: sql("SELECT 1"))
        yield sql
    finally:
        succeeds(engine.name, "rm", "--force", name)


def move_in(cluster, _):
    """The service `import` moves a database in from PostgreSQL, and back."""
    cluster.start()

    def command(*arguments):
        return cluster.run_service("import", *arguments, options=["--env=ALLUVIUM_IMPORT_FROM=postgres://postgres@old/postgres"])

    def new(statement):
        return run(*cluster.psql(), "--dbname=app", "--command", statement)

    with postgres(cluster) as old:
        old(SCHEMA)
        command("--check")
        command()
        old(INSERT)
        command("verify")
        command("cutover", "--keep-source-current", "--trust-role", "app")
        expect(new(CHECKSUM) == old(CHECKSUM), "the rows differ after the cutover")
        expect(new(INSERT) == "10002", "the sequence has not moved in")
        command("rollback")
        expect(old(CHECKSUM) == new(CHECKSUM), "the rows differ after the rollback")
        expect(int(old(INSERT)) > 10002, "the sequence has not moved back")
        command("abort")
        rows = old("SELECT count(*) FROM orders")
    cluster.sql("DROP DATABASE IF EXISTS app WITH (FORCE)")
    return f"checked, imported, verified, cut over and rolled back; the source has all {rows} rows"
