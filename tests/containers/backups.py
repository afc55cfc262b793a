"""The drill of backups that are interrupted or damaged."""

import os
import re
import time

from . import ballast
from .engine import Failure, succeeds, wait_for
from .operations import expect

BACKUPS = ["--backup-to", "s3://once/database"]
# Bytes of layers that page servers and compactors have written, other than by flushes.
REWRITTEN = re.compile(r'^alluvium_pageserver_written_bytes_total\{.*work="(?:merge|image)".*\} (\S+)', re.MULTILINE)


def layers(cluster, bucket):
    """The directories in which MinIO keeps the complete layers of a bucket."""
    found = cluster.on_volume("store", f"find /volume/{bucket} -path '*/branches/*' -name xl.meta -printf '%h\\n' 2> /dev/null || true")
    return {path for path in found.split() if "manifest" not in path and "/columns" not in path}


def kill_half_way(cluster, bucket, *arguments):
    """Kills a command as soon as it has copied a layer to `bucket`. Returns the number of layers there."""
    name = f"{cluster.engine.project}-interrupted"
    cluster.compose("run", "--detach", "--name", name, "--no-deps", "control", "ctl", *arguments)
    try:
        cluster.on_volume("store", f"until find /volume/{bucket} -path '*/branches/*' -name xl.meta 2> /dev/null | grep -q .; do sleep 0.02; done")
        expect(succeeds(cluster.engine.name, "kill", name), f"ctl {arguments[0]} ended before it was killed: raise --size")
    finally:
        cluster.engine.call("rm", "--force", name)
    return len(layers(cluster, bucket))


def rewritten_bytes(cluster):
    return sum(float(value) for name in ("pages1", "pages2", "compactor") for value in REWRITTEN.findall(cluster.health(name, "/metrics")))


def refusal(cluster, *arguments, **options):
    """The error of a command that must fail."""
    try:
        said = cluster.ctl_alone(*arguments, **options)
    except Failure as error:
        return str(error)
    raise Failure(f"ctl {' '.join(arguments)} has succeeded: {said}")


def damage(cluster):
    """Flips a bit of one layer and deletes another, in a backup in a directory."""
    volume, store = "compute4", ["--backup-to", "file:///data/backups"]
    options = {"options": [f"--volume={cluster.engine.project}_{volume}:/data"]}
    cluster.ctl_alone("backup", "create", *store, **options)
    flipped, missing, *_ = cluster.on_volume(volume, "find /volume/backups/branches -type f -size +64k -printf 'branches/%P\\n'").split()
    flip = f"""file=/volume/backups/{flipped}; byte=$(od -An -tu1 -j50000 -N1 $file)
        printf "\\\\$(printf %o $((byte ^ 1)))" | dd of=$file bs=1 seek=50000 conv=notrunc status=none"""
    cluster.on_volume(volume, f"{flip}; rm /volume/backups/{missing}")
    said = refusal(cluster, "backup", "verify", *store, **options)
    expect(flipped in said and missing in said, f"verify does not name {flipped} and {missing}: {said}")
    print(f"        {said.splitlines()[-1]}")
    said = refusal(cluster, "disaster-recovery", "--yes", "--from", store[1], "--store", "s3://damaged/database", **options)
    expect(missing in said and not layers(cluster, "damaged"), f"a restore from the damaged backup says: {said}")
    # The documented repair.
    cluster.on_volume(volume, f"rm /volume/backups/{flipped}")
    cluster.ctl_alone("backup", "create", *store, **options)
    expect("is intact" in (said := cluster.ctl_alone("backup", "verify", *store, **options)), said)


def backup(cluster, options):
    """A backup and a restore that are killed beside compaction complete when repeated; `verify` names damaged objects."""
    cluster.start()
    cluster.is_reusable = False
    ballast.fill(cluster, options.size)
    cluster.ctl("branch", "retention", "main", "--bytes", "16MiB", "--time", "1s", "--yes")
    copy = ["disaster-recovery", "--yes", "--from", BACKUPS[1], "--store", "s3://copy/database"]
    with ballast.churn(cluster, options.size, rate=8) as load:
        seen = set()

        def is_collecting():
            seen.update(present := layers(cluster, "alluvium"))
            time.sleep(3)
            return rewritten_bytes(cluster) and seen - present

        wait_for("compaction and garbage collection", is_collecting, seconds=900)
        begun, before, rewritten = time.monotonic(), layers(cluster, "alluvium"), rewritten_bytes(cluster)
        backed_up = kill_half_way(cluster, "once", "backup", "create", *BACKUPS)
        expect("on demand" not in cluster.ctl_alone("backup", "list", *BACKUPS), "the backup was complete when it was killed")
        print(f"        {cluster.ctl_alone('backup', 'create', *BACKUPS)}")
        restored = kill_half_way(cluster, "copy", *copy)
        expect("completed before" not in cluster.ctl_alone(*copy), "the restore was complete when it was killed")
        expect(load.poll() is None, "the load has failed")
        seconds, deleted, rewritten = time.monotonic() - begun, before - layers(cluster, "alluvium"), rewritten_bytes(cluster) - rewritten
    expect("is intact" in (said := cluster.ctl_alone("backup", "verify", *BACKUPS)), said)
    total = len(layers(cluster, "copy"))
    damage(cluster)

    # A new cluster on the copy.
    cluster.remove_volumes()
    try:
        os.environ["ALLUVIUM_STORE"] = copy[-1]
        cluster.compose("up", "--detach", "--no-build")
    finally:
        del os.environ["ALLUVIUM_STORE"]
    found = wait_for("the restored database", lambda: cluster.sql(ballast.MEASURE))
    expect(found == ballast.measured(options.size), f"the ballast has {found} rows and bytes")
    expect(not (problems := cluster.sql("SELECT * FROM alluvium_check()", timeout=3600)), problems)
    return (
        f"backup killed after {backed_up} and restore after {restored} of {total} layers, both completed; in these {seconds:.0f} s compaction wrote "
        f"{rewritten / (1 << 20):.0f} MiB and {len(deleted)} layers were deleted; verify named a flipped bit and a missing object"
    )
