"""Drills of planned operations: the procedures of the manual for branches, upgrades and tokens."""

import itertools
import re
import time

from .clients import Writer
from .cluster import GATEWAYS, LOG_NODES
from .engine import Failure, program, run, succeeds, wait_for


def expect(condition, message):
    if not condition:
        raise Failure(message)


def psql(uri, statement):
    return run(program("psql"), "-XAtq", "--set=ON_ERROR_STOP=1", "--command", statement, uri)


def drop_table(cluster, _):
    """A dropped table comes back from a branch through the published port, and by a restore in place."""
    cluster.start()
    cluster.sql("DROP TABLE IF EXISTS orders; CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
    moment = cluster.sql("SELECT now()")
    cluster.sql("DROP TABLE orders")
    count, begun = "SELECT count(*) FROM orders", time.monotonic()
    rescue = cluster.ctl("branch", "create", "rescue", "--time", moment, "--expires-in", "1d")
    run("sh", "-c", '"$0" --table orders "$1" | "$2" -Xq --port "$3"', program("pg_dump"), rescue, program("psql"), cluster.ports["write"])
    expect(cluster.sql(count) == "1000", "the table is not back")
    copied = time.monotonic() - begun
    expect(copied < 60, f"the table took {copied:.0f} s")
    psql(rescue, "DELETE FROM orders")
    expect(cluster.sql(count) == "1000", "a write to the branch has reached main")
    cluster.ctl("branch", "delete", "rescue", "--yes")

    cluster.sql("DELETE FROM orders WHERE id > 10")
    begun = time.monotonic()
    cluster.ctl("branch", "restore", "main", "--time", moment, "--save-as", "former", "--yes")
    first = wait_for("the write address", lambda: cluster.sql(count))
    restored = time.monotonic() - begun
    expect(first == "1000", f"the write address shows {first} rows after the restore")
    wait_for("the read address", lambda: cluster.sql(count, "read") == "1000")
    expect(psql(cluster.ctl("branch", "connection-string", "former"), count) == "10", "the former state is not kept")
    expect(cluster.api("status")["healthy"], "the status is not healthy")
    return f"copied back from a branch in {copied:.1f} s; restored in place in {restored:.1f} s"


def verify(writer, options, remark=""):
    summary = writer.verify() + remark
    expect(writer.longest_pause() <= options.max_upgrade_pause, summary)
    return summary


def rotation(cluster, options):
    """All tokens are replaced under load without an error, and the old ones stop working."""
    cluster.start()
    with Writer(cluster) as writer:
        writer.wait_for_progress()
        printed = cluster.compose("run", "--rm", "-T", "secrets", "ctl", "rotate-tokens", "/all-secrets")
        writer.wait_for_progress()
    expect(not writer.errors, f"clients have seen errors: {writer.errors[:3]}")
    try:
        cluster.api("clusters")
    except Failure as error:
        expect("UNAUTHENTICATED" in str(error), str(error))
    else:
        raise Failure("the old API token still works")
    cluster.read_token()
    tokens = {tuple(process["tokens"]) for process in cluster.api("clusters/main/processes")["processes"]}
    expect(len(tokens) == 1 and len(tokens.pop()) == 1, "the processes accept more than one token")
    expect(not succeeds(cluster.engine.name, "cp", f"{cluster.container('pages1')}:/secrets/api/tokens", "-"), "pages1 has the API's tokens")
    return f"{re.search(r'all [0-9]+ processes', printed)[0]} have the new token; {verify(writer, options)}"


def replace(cluster, service):
    """Replaces a container of the old image with one of the new image."""
    cluster.old_services.remove(service)
    cluster.write_override(None)
    cluster.compose("up", "--detach", "--no-build", "--no-deps", "--force-recreate", service)


def upgrade(cluster, options):
    """A rolling upgrade from --old-binary, in the documented order, causes no error and pauses writes only briefly."""
    ours = [name for name, service in cluster.services.items() if service["image"] == cluster.images["alluvium"]]
    order = [name for tier in ("log", "pages", "compactor", "cache", "compute", "control") for name in sorted(ours) if name.startswith(tier)]
    cluster.is_reusable, cluster.old_services = False, {*order, *GATEWAYS}
    try:
        cluster.start()
        with Writer(cluster) as writer:
            # The primary goes last of the computes, so that it changes only once.
            primary = cluster.node("primary", "PRIMARY")
            order.remove(primary)
            order.insert(order.index("control"), primary)
            steps = {}
            for service in order:
                writer.wait_for_progress()
                steps[time.monotonic()] = service
                replace(cluster, service)
                if service != "control":
                    route = "/readyz" if service in LOG_NODES or service.startswith("compute") else "/healthz"
                    wait_for(f"{service} to be ready", lambda: cluster.health(service, route))
            writer.wait_for_progress()
        expect(not writer.errors, f"the client has seen errors: {writer.errors[:3]}")
        # Sessions do not survive their gateway, so the writer has stopped by now.
        for service, port in GATEWAYS.items():
            replace(cluster, service)
            wait_for(f"{service} to be ready", lambda: cluster.ctl("health", "/readyz", "--api", f"http://{service}:8432"))
            cluster.sql("SELECT 1", port)
    finally:
        cluster.old_services = set()

    def all_report():
        return sum(bool(process["version"]) for process in cluster.api("clusters/main/processes")["processes"]) == len(order)

    wait_for("all processes to report their version", all_report)
    _, resumed = max(itertools.pairwise(writer.acknowledged.values()), key=lambda pair: pair[1] - pair[0])
    slowest = [service for begun, service in steps.items() if begun < resumed] or ["none"]
    return f"{len(order) + len(GATEWAYS)} processes replaced; {verify(writer, options, f' (at {slowest[-1]})')}"
