"""Drills that lose a cluster's volumes under load, and restore it from the bucket or from a second store."""

import os
import random
import re
import secrets
import time

from . import ballast
from .clients import Writer
from .cluster import LOG_NODES
from .engine import Failure, succeeds, wait_for
from .operations import expect, psql

# The archive's default limit, and the limit from the command to the first answer.
MAX_LOSS_SECONDS = 10
MAX_RESTORE_SECONDS = 30


def lose_volumes(cluster, options, branch):
    """Makes a branch, kills everything but the store under load, and deletes every other volume. Returns the writer."""
    with Writer(cluster) as writer, ballast.churn(cluster, options.size, rate=1) as load:
        cluster.api(f"clusters/main/branches?branchId={branch}", "POST", {})
        writer.wait_for_progress()
        # The loss falls anywhere between two recovery points.
        time.sleep(MAX_LOSS_SECONDS + random.uniform(0, MAX_LOSS_SECONDS / 3))
        expect(load.poll() is None and not writer.errors, f"the load has failed before the loss: {writer.errors[:3]}")
        cluster.crash()
    cluster.remove_volumes()
    return writer


def restore_and_check(cluster, options, writer, branch):
    """Returns the seconds from the command to the first answer, and those of commits that were lost."""
    cluster.start_empty()
    begun = time.monotonic()
    said = cluster.ctl_alone("disaster-recovery", "--yes")
    command = time.monotonic() - begun
    wait_for("the restored database", lambda: cluster.sql("SELECT pg_is_in_recovery(), max(n) IS NULL FROM ballast") == "f|f", seconds=600)
    took = time.monotonic() - begun
    stored = {int(key) for key in cluster.sql("SELECT key FROM written").split()}
    lost = sorted(set(writer.acknowledged) - stored)
    expect(not lost or lost[0] > max(stored, default=-1), f"there is a gap at key {lost[:1]}: {said}")
    loss = max(writer.acknowledged.values()) - writer.acknowledged[lost[0]] if lost else 0.0
    print(f"        first answer after {took:.1f} s, {command:.1f} s of them in the command; the last {len(lost)} of {len(writer.acknowledged)} inserts lost, {loss:.1f} s")
    expect(loss <= MAX_LOSS_SECONDS, f"{loss:.1f} s of commits are lost: {said}")
    expect((found := cluster.sql(ballast.MEASURE, timeout=3600)) == ballast.measured(options.size), f"the ballast has {found} rows and bytes")
    expect(not (damage := cluster.sql("SELECT * FROM alluvium_check()", timeout=3600)), damage)
    uri = cluster.api(f"clusters/main/branches/{branch}")["connectionString"]
    found = psql(uri, "SELECT current_setting('alluvium.branch'), max(n) + 1 FROM ballast")
    expect(found == f"{branch}|{options.size * ballast.ROWS_PER_MIB}", f"the branch answers {found}")
    cluster.api(f"clusters/main/branches/{branch}", "DELETE")
    wait_for("a healthy cluster", lambda: cluster.api("clusters/main/health")["state"] == "OK")
    return took, loss


def summary(cluster, outcomes, options):
    took, loss = zip(*outcomes)
    size = cluster.sql("SELECT pg_size_pretty(pg_total_relation_size('ballast'))")
    said = (
        f"{len(outcomes)} restores of {options.size} MiB of rows ({size} of pages): first answer after {min(took):.1f} to {max(took):.1f} s, "
        f"at most {max(loss):.1f} s of commits lost"
    )
    # Only now: a busy machine must not keep the data from being checked.
    expect(max(took) <= MAX_RESTORE_SECONDS, f"too slow, with the data intact: {said}")
    return said


def from_dev(cluster, options):
    """The directory of `alluvium dev` becomes a cluster. For the drills that follow, this is the quickest way to a large database."""
    cluster.remove()
    cluster.write_override(None)
    engine, name = cluster.engine, f"{cluster.engine.project}-dev"
    os.environ["PGPASSWORD"] = secrets.token_hex()
    container = [f"--name={name}", f"--volume={name}:/data", "--network=host", f"--env=ALLUVIUM_INITIAL_PASSWORD={os.environ['PGPASSWORD']}"]
    container += ["--no-healthcheck", *(["--cgroup-parent=."] if engine.name == "podman" else [])]
    addresses = [f"--listen=127.0.0.1:{cluster.ports['write']}", "--admin-listen=127.0.0.1:0", "--read-listen=127.0.0.1:0"]
    try:
        engine.call("run", "--detach", *container, cluster.images["alluvium"], "dev", "--data-dir=/data", *addresses)
        wait_for("dev", lambda: cluster.sql("SELECT 1"))
        ballast.fill(cluster, options.size)
        engine.call("stop", "--time=120", name)
        cluster.compose("up", "--detach", "--no-build", "store", "bucket")
        # That job creates the account of the next command.
        expect(engine.call("wait", cluster.container("bucket")).strip() == "0", "the store has not been prepared")
        said = cluster.ctl_alone("disaster-recovery", "--yes", "--from-dev", "/data", "--from-unencrypted", options=[f"--volume={name}:/data"])
    finally:
        succeeds(engine.name, "rm", "--force", name)
        succeeds(engine.name, "volume", "rm", name)
    cluster.compose("up", "--detach", "--no-build")
    cluster.read_token()
    cluster.is_reusable = True
    cluster.start()
    rows = cluster.sql("SELECT max(n) + 1 FROM ballast")
    expect(rows == str(options.size * ballast.ROWS_PER_MIB), f"the ballast ends at row {rows}")
    return f"{rows} rows; {re.search(r'.* are copied', said)[0]}"


def restore(cluster, options):
    """With every volume but the bucket deleted, `ctl disaster-recovery` brings back a gapless prefix and the branches."""
    cluster.start()
    ballast.fill(cluster, options.size)
    outcomes = []
    for number in range(options.restores):
        writer = lose_volumes(cluster, options, f"kept{number}")
        outcomes.append(restore_and_check(cluster, options, writer, f"kept{number}"))
    return summary(cluster, outcomes, options)


def second_store(cluster, options):
    """The same from a continuous backup, with the first bucket deleted too."""
    cluster.start()
    cluster.is_reusable = False
    ballast.fill(cluster, options.size)
    buckets, outcomes = ["alluvium", *(f"second-{number}" for number in range(options.restores))], []
    try:
        for number, (first, second) in enumerate(zip(buckets, buckets[1:])):
            os.environ.update(ALLUVIUM_BACKUP_TO=f"s3://{second}/database", ALLUVIUM_BACKUP_CONTINUOUS="true")
            cluster.compose("up", "--detach", "--no-build", "--no-deps", "--timeout", "0", "control")
            wait_for("the first backup", lambda: cluster.api("clusters/main/backups")["backups"], seconds=3600)
            writer = lose_volumes(cluster, options, f"kept{number}")
            cluster.on_volume("store", f"rm -r /volume/{first}")
            os.environ.update(ALLUVIUM_STORE=os.environ.pop("ALLUVIUM_BACKUP_TO"), ALLUVIUM_BACKUP_CONTINUOUS="false")
            outcomes.append(restore_and_check(cluster, options, writer, f"kept{number}"))
    finally:
        for name in ("ALLUVIUM_STORE", "ALLUVIUM_BACKUP_TO", "ALLUVIUM_BACKUP_CONTINUOUS"):
            os.environ.pop(name, None)
    return summary(cluster, outcomes, options)


def survivor(cluster, _):
    """With two of three log disks lost, `ctl disaster-recovery --survivor` keeps what the third holds."""
    cluster.start()
    cluster.is_reusable = False
    with Writer(cluster) as writer:
        writer.wait_for_progress()
    kept = "log1" if cluster.log_leader() != "log1" else "log2"
    lost = [name for name in LOG_NODES if name != kept]
    cluster.engine.call("kill", *map(cluster.container, lost))
    cluster.compose("rm", "--force", *lost)
    cluster.engine.call("volume", "rm", *(f"{cluster.engine.project}_{name}" for name in lost))
    cluster.compose("stop", kept)
    cluster.ctl_alone("disaster-recovery", "--survivor", "/data", "--yes", options=[f"--volume={cluster.engine.project}_{kept}:/data"])
    cluster.compose("up", "--detach", "--no-build")
    try:
        wait_for("the restored database", lambda: cluster.api("clusters/main/archive")["timeline"] and cluster.sql("CREATE TABLE later ()") == "")
    except Failure as error:
        raise Failure(f"after the restore from {kept}: {error}") from error
    return f"from {kept}: {writer.verify()}"
