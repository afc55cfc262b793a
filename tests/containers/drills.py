"""The drills. Each returns a line about what it observed, or raises `Failure`."""

import contextlib
import json
import re
import subprocess
import tarfile
import time

from .backups import backup
from .clients import Writer
from .cluster import LOG_NODES
from .engine import Failure, program, run, succeeds, wait_for
from .imports import move_in
from .operations import drop_table, expect, rotation, upgrade
from .restores import from_dev, restore, second_store, survivor
from .security import accounts, eavesdropper

COMPUTES = ["compute1", "compute2", "compute3", "compute4"]
PAGE_SERVERS = ["pages1", "pages2"]


def image(cluster, _):
    """Every mount point exists in the image and belongs to its user."""
    # A running cluster does not show this: podman changes the owner of a new volume, and Docker does not.
    engine, name = cluster.engine, cluster.images["alluvium"]
    user = engine.call("image", "inspect", "--format={{.Config.User}}", name)
    expect(re.fullmatch(r"[1-9]\d*:\d+", user), f"the image runs as {user or 'root'}")
    archive, container = engine.directory / "image.tar", engine.call("create", "--network=none", name)
    try:
        engine.call("export", "--output", archive, container)
    finally:
        engine.call("rm", container)
    with tarfile.open(archive) as files:
        owners = {f"/{entry.name}": f"{entry.uid}:{entry.gid}" for entry in files if entry.isdir()}
    archive.unlink()
    ours = [service for service in cluster.services.values() if service["image"] == name]
    found = {volume["target"]: owners.get(volume["target"]) for service in ours for volume in service["volumes"]}
    expect(set(found.values()) == {user}, f"the user is {user}, but the owners of the mount points are {found}")
    return f"{' and '.join(sorted(found))} belong to {user}"


def admin_ports(cluster, _):
    """Every process is healthy; statements and topology need a token and show no password."""
    cluster.start()
    cluster.sql("SELECT pg_stat_statements_reset(); CREATE ROLE drill PASSWORD E'sesame'; DROP ROLE drill")
    wait_for("the masked statement in the console", lambda: "CREATE ROLE drill PASSWORD $1" in json.dumps(cluster.api("status")))
    services = [*LOG_NODES, *PAGE_SERVERS, "compactor", *COMPUTES]
    for service in services:
        wait_for(f"{service} to be healthy", lambda: cluster.health(service, "/healthz"))
        shown = {key for key, value in json.loads(cluster.health(service, "/v1/status")).items() if value}
        expect(shown <= {"version", "healthy"}, f"{service} shows {shown} without a token")
    return f"{len(services)} processes are healthy, and their status shows nothing else without a token"


def branch(cluster, options):
    """Writes and reads stay on main beside a restored branch, which the same addresses serve on request."""
    cluster.start()
    cluster.sql("DROP TABLE IF EXISTS orders; CREATE TABLE orders (id int); CREATE TABLE dropped AS SELECT 1 AS id")
    moment = cluster.sql("SELECT to_json(now()) #>> '{}'")
    cluster.sql("DROP TABLE dropped")
    cluster.api("clusters/main/branches?branchId=restored", "POST", {"time": moment})
    cluster.operate("instances?instanceId=restored", "POST", {"instanceType": "PRIMARY", "branch": "restored", "availabilityType": "ZONAL"})
    # This pool has the name that the read address looks for, but the wrong branch.
    pool = {"instanceType": "READ_POOL", "readPoolConfig": {"nodeCount": 1}}
    cluster.operate("instances?instanceId=reads", "POST", {**pool, "branch": "restored"})
    wait_for("the branch's primary", lambda: cluster.health(cluster.node("restored", "PRIMARY"), "/primary?branch=restored"))

    count, total = "SELECT count(*) FROM orders", options.inserts
    for number in range(total):
        cluster.sql(f"INSERT INTO orders VALUES ({number})")
    expect((found := cluster.sql(count)) == str(total), f"the write address shows {found} of {total} inserts")
    wait_for("the standby to show the inserts", lambda: cluster.sql(count, "read") == str(total))
    reads = sum(cluster.sql(count, "read") == str(total) for _ in range(total))
    expect(reads == total, f"{reads} of {total} reads were answered from main")

    for port in ("write", "read"):
        restored = run(*cluster.psql(port), "--command", f"SELECT ({count}), count(*) FROM dropped", "options=-calluvium.branch=restored")
        expect(restored == "0|1", f"the {port} address of the branch has {restored} orders and restored rows")

    cluster.operate("instances/reads", "DELETE")
    cluster.operate("instances?instanceId=reads", "POST", pool)
    replica = cluster.node("reads", "REPLICA")
    wait_for("reads to go to the pool alone", lambda: all(cluster.reader() == replica for _ in range(6)))
    for instance in ("reads", "restored"):
        cluster.operate(f"instances/{instance}", "DELETE")
    cluster.api("clusters/main/branches/restored", "DELETE")
    return f"{found} of {total} inserts and {reads} of {total} reads on main; both addresses also serve the branch"


def kill(cluster, find_victim):
    cluster.start()
    with Writer(cluster) as writer:
        writer.wait_for_progress()
        victim = find_victim()
        # SIGKILL by way of the engine also suspends the restart policy, so another process has to take over.
        cluster.engine.call("kill", cluster.container(victim))
        writer.wait_for_progress()
    successor = find_victim()
    expect(successor != victim, f"{victim} still has its role")
    expect(not writer.errors, f"the client has seen errors: {writer.errors[:3]}")
    summary = writer.verify()
    cluster.engine.call("start", cluster.container(victim))
    wait_for(f"{victim} to be ready again", lambda: cluster.health(victim, "/readyz"))
    return f"{successor} took over from {victim}; {summary}"


def kill_primary(cluster, _):
    """SIGKILL of the primary loses no acknowledged insert and no connection."""
    return kill(cluster, lambda: cluster.node("primary", "PRIMARY"))


def kill_leader(cluster, _):
    """SIGKILL of the log's leader loses no acknowledged insert."""
    return kill(cluster, cluster.log_leader)


def load(cluster, options):
    """Every `pgbench -i` through the gateway completes on a busy machine."""
    cluster.start()
    failures = []
    with contextlib.ExitStack() as loops:
        for _ in range(options.busy_loops):
            loops.callback(loops.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"])).kill)
        for _ in range(options.loads):
            try:
                run(program("pgbench"), "--initialize", "--quiet", f"--scale={options.scale}", f"--port={cluster.ports['write']}")
                rows = int(cluster.sql("SELECT count(*) FROM pgbench_accounts"))
                expect(rows == options.scale * 100_000, f"{rows} rows were loaded")
            except Failure as error:
                failures.append(str(error))
                cluster.start()
    summary = f"{options.loads - len(failures)} of {options.loads} loads of scale {options.scale} beside {options.busy_loops} busy loops"
    expect(not failures, "\n".join([summary, *failures]))
    return summary


def lost_log(cluster, _):
    """An empty log on a used bucket is refused, with the reason, and acknowledges nothing."""
    cluster.start()
    cluster.sql("CREATE TABLE before_loss AS SELECT generate_series(1, 1000) AS id")
    cluster.is_reusable = False
    # Page servers flush when they stop, which needs the log.
    cluster.compose("stop", *COMPUTES)
    cluster.compose("stop", *PAGE_SERVERS)
    cluster.compose("down", "--timeout", "0")
    cluster.engine.call("volume", "rm", *(f"{cluster.engine.project}_{name}" for name in LOG_NODES + PAGE_SERVERS))
    cluster.compose("up", "--detach", "--no-build")
    refusal = wait_for("the refusal", lambda: re.search(r"(the object store holds a database.*)", cluster.logs(*LOG_NODES)), seconds=60)[1]
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        expect(not succeeds(*cluster.psql(), "--command", "CREATE TABLE after_loss (id int)"), "the empty log acknowledged a write")
        time.sleep(0.5)
    expect(not cluster.api("status")["healthy"], "the status is healthy")
    return f"no write accepted, status unhealthy: {refusal}"


def full_disk(cluster, options):
    """A log leader with a full disk hands over within --max-pause, reports it, and recovers."""
    cluster.start(log_disk_mib=256)
    cluster.sql("CREATE TABLE ballast (filler text)")
    # About 1 MiB that does not compress well. Segments are preallocated, so the log must grow before it needs the disk.
    grow = "INSERT INTO ballast SELECT (SELECT string_agg(md5(n::text), '') FROM generate_series(1, 32) n) FROM generate_series(1, 1000)"
    with Writer(cluster) as writer:
        writer.wait_for_progress()
        leader = cluster.log_leader()
        filled = cluster.on_volume(leader, "cat /dev/zero 2>&1 > /volume/filler || true")
        expect("No space left" in filled, f"the disk was not filled: {filled}")
        # More than the current segment and a spare one.
        for _ in range(80):
            cluster.sql(grow)
        writer.wait_for_progress()
    successor, problem, summary = cluster.log_leader(), cluster.problem(leader), writer.verify()
    expect(successor != leader, f"{leader} still leads; {summary}")
    expect(problem and "disk" in problem, f"/healthz of {leader} does not report its disk: {problem}")
    expect(writer.longest_pause() <= options.max_pause and not writer.errors, f"{summary} {writer.errors[:3]}")
    cluster.on_volume(leader, "rm /volume/filler")
    wait_for(f"{leader} to recover", lambda: cluster.health(leader, "/healthz") and cluster.health(leader, "/readyz"))
    return f"{successor} took over from {leader}; {summary}"


# Those that spoil the cluster come last, so that the others share one.
ORDER = [image, admin_ports, accounts, eavesdropper, branch, move_in, kill_primary, kill_leader, load, upgrade, rotation, drop_table, lost_log, restore, second_store, from_dev, survivor, backup, full_disk]
DRILLS = {drill.__name__.replace("_", "-"): drill for drill in ORDER}
