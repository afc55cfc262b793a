"""Drills that lose a cluster's volumes under load, and restore it from the bucket or from a second store."""

import os
import re
import subprocess
import time

from .cluster import Writer
from .engine import Failure, wait_for
from .operations import expect

# The archive's default limit, and the limit from the command to the first answer.
MAX_LOSS_SECONDS = 10
MAX_RESTORE_SECONDS = 30
# About 1 MiB that does not compress well.
GROW = "INSERT INTO ballast SELECT n, (SELECT string_agg(md5((n * 32 + m + random())::text), '') FROM generate_series(1, 32) m) FROM generate_series(1, {}) n"


def fill(cluster, mebibytes):
    cluster.sql("DROP TABLE IF EXISTS ballast; CREATE TABLE ballast (n int, filler text)")
    for done in range(0, mebibytes, 32):
        cluster.sql(GROW.format(1000 * min(32, mebibytes - done)))
    return cluster.sql("SELECT count(*) FROM ballast")


def command(cluster, *arguments):
    """`alluvium ctl` in a container of its own, as docs/operations.md runs it."""
    return cluster.compose("run", "--rm", "-T", "--no-deps", "control", "ctl", *arguments)


def kill_half_way(cluster, seconds, *arguments):
    """Starts such a command and kills it. Returns whether it still ran."""
    name = f"{cluster.engine.project}-interrupted"
    cluster.compose("run", "--detach", "--name", name, "--no-deps", "control", "ctl", *arguments)
    time.sleep(seconds)
    ran = subprocess.run([cluster.engine.name, "kill", name], capture_output=True).returncode == 0
    cluster.engine.call("rm", "--force", name)
    return ran


def lose_volumes(cluster, writer):
    """Kills everything but the store under load, and deletes every other volume. Returns the time of the last acknowledgement."""
    victims = [name for name, service in cluster.services.items() if name != "store" and service.get("restart") == "unless-stopped"]
    cluster.engine.call("kill", *map(cluster.container, victims))
    writer.stopped.set()
    cluster.compose("down", "--timeout", "0")
    volumes = cluster.engine.call("volume", "ls", "--quiet").split()
    project = cluster.engine.project
    cluster.engine.call("volume", "rm", *(name for name in volumes if name.startswith(f"{project}_") and name != f"{project}_store"))
    return max(writer.acknowledged.values())


def restore_and_check(cluster, writer, lost_at, ballast, branch, *arguments):
    """Returns the seconds from the command to the first answer, and those of commits that were lost."""
    cluster.compose("up", "--detach", "--no-build")
    # The tokens are new. The password is that of the database.
    cluster.token = re.search(r"to operate +(\S+)", cluster.compose("run", "--rm", "-T", "secrets"))[1]
    begun = time.monotonic()
    said = command(cluster, "restore", "--yes", *arguments)
    wait_for("the restored database", lambda: cluster.sql("SELECT pg_is_in_recovery()") == "f")
    took = time.monotonic() - begun
    stored = {int(key) for key in cluster.sql("SELECT key FROM written").split()}
    lost = sorted(set(writer.acknowledged) - stored)
    expect(not lost or lost[0] > max(stored, default=-1), f"there is a gap at key {lost[:1]}: {said}")
    loss = lost_at - writer.acknowledged[lost[0]] if lost else 0.0
    expect(loss <= MAX_LOSS_SECONDS, f"{loss:.1f} s of commits are lost: {said}")
    expect(took <= MAX_RESTORE_SECONDS, f"the first answer came after {took:.1f} s")
    expect(cluster.sql("SELECT count(*) FROM ballast") == ballast, "rows of the ballast are lost")
    expect(not (damage := cluster.sql("SELECT * FROM alluvium_check()")), damage)
    url = f"dbname=postgres options='-c alluvium.branch={branch}'"
    wait_for("the branch", lambda: subprocess.run([*cluster.psql(), url, "-c", "SELECT count(*) FROM ballast"], capture_output=True, text=True).stdout.strip() == ballast)
    cluster.api(f"clusters/main/branches/{branch}", "DELETE")
    return took, loss


def write_for_a_while(cluster, writer, branch):
    cluster.api(f"clusters/main/branches?branchId={branch}", "POST", {})
    writer.wait_for_progress()
    time.sleep(MAX_LOSS_SECONDS + 2)


def summary(outcomes, options):
    took, loss = (max(column) for column in zip(*outcomes))
    return f"{len(outcomes)} restores of {options.size} MiB: first answer after at most {took:.1f} s, at most {loss:.1f} s of commits lost"


def restore(cluster, options):
    """With every volume but the bucket deleted, `ctl restore` brings back a gapless prefix and the branches."""
    cluster.start()
    cluster.is_reusable = False
    ballast, outcomes = fill(cluster, options.size), []
    for number in range(options.restores):
        with Writer(cluster) as writer:
            write_for_a_while(cluster, writer, f"kept{number}")
            lost_at = lose_volumes(cluster, writer)
        outcomes.append(restore_and_check(cluster, writer, lost_at, ballast, f"kept{number}"))
    return summary(outcomes, options)


def backup(cluster, options):
    """The same from a continuous backup in a second bucket; a backup and a restore that are killed complete when repeated."""
    cluster.remove()
    stores = [f"s3://second-{number}/database" for number in range(options.restores + 1)]
    try:
        os.environ.update(ALLUVIUM_BACKUP_TO=stores[0], ALLUVIUM_BACKUP_CONTINUOUS="true")
        cluster.start()
        cluster.is_reusable = False
        ballast, outcomes = fill(cluster, options.size), []
        once = ["--backup-to", "s3://once/database"]
        killed = kill_half_way(cluster, options.kill_after, "backup", "create", *once)
        command(cluster, "backup", "create", *once)
        expect("is sound" in (said := command(cluster, "backup", "verify", *once)), said)
        copy = ["restore", "--yes", "--from", "s3://once/database", "--store", "s3://copy/database"]
        killed += kill_half_way(cluster, options.kill_after, *copy)
        command(cluster, *copy)
        for number in range(options.restores):
            wait_for("the first backup", lambda: cluster.api("clusters/main/backups")["backups"], seconds=3600)
            with Writer(cluster) as writer:
                write_for_a_while(cluster, writer, f"kept{number}")
                lost_at = lose_volumes(cluster, writer)
            os.environ.update(ALLUVIUM_STORE=stores[number], ALLUVIUM_BACKUP_TO=stores[number + 1])
            outcomes.append(restore_and_check(cluster, writer, lost_at, ballast, f"kept{number}"))
    finally:
        for name in ("ALLUVIUM_STORE", "ALLUVIUM_BACKUP_TO", "ALLUVIUM_BACKUP_CONTINUOUS"):
            os.environ.pop(name, None)
    return f"{summary(outcomes, options)}; {killed} of 2 commands were killed before their end"


def survivor(cluster, _):
    """With two of three log disks lost, `ctl restore --survivor` keeps what the third holds."""
    cluster.start()
    cluster.is_reusable = False
    with Writer(cluster) as writer:
        writer.wait_for_progress()
    kept = "log1" if cluster.log_leader() != "log1" else "log2"
    lost = [name for name in ("log1", "log2", "log3") if name != kept]
    cluster.engine.call("kill", *map(cluster.container, lost))
    cluster.compose("rm", "--force", *lost)
    cluster.engine.call("volume", "rm", *(f"{cluster.engine.project}_{name}" for name in lost))
    cluster.compose("stop", kept)
    cluster.compose("run", "--rm", "-T", "--no-deps", kept, "ctl", "restore", "--survivor", "/data", "--yes")
    cluster.compose("up", "--detach", "--no-build")
    try:
        wait_for("the restored database", lambda: cluster.api("clusters/main/archive")["timeline"] and cluster.sql("CREATE TABLE later ()") == "")
    except Failure as error:
        raise Failure(f"after the restore from {kept}: {error}") from error
    return f"from {kept}: {writer.verify()}"
