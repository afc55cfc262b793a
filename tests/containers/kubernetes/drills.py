"""The drills on Kubernetes. Each returns a line about what it observed, or raises `Failure`.

Pauses are reported and have no limit: they depend on the load that three nodes put on one machine.
"""

import shutil
import signal
import subprocess
from datetime import datetime

from .. import ballast
from ..clients import Writer
from ..engine import Failure, program, wait_for
from ..operations import drop_table, expect
from ..restores import lose_volumes, restore_and_check
from .machines import DNS_CACHE_SECONDS, NODES
from .release import NAME
from .security import defaults, network, own_secrets, reinstall, rotation


def placement(cluster, _):
    """Log nodes and computes are on three machines, every process knows its zone, and no container has been restarted."""
    cluster.start()
    cluster.wait_until_healthy()
    for tier in ("log", "compute"):
        expect((found := {pod["spec"]["nodeName"] for pod in cluster.pods(tier).values()}) == set(NODES), f"the tier {tier} is on {found}")
    zones = {node["id"]: node.get("zone") for node in cluster.api("clusters/main/instances/primary")["nodes"]}
    expect(zones == {name: NODES[cluster.pods()[name]["spec"]["nodeName"]] for name in zones}, f"the computes report the zones {zones}")
    restarts = sum(status["restartCount"] for pod in cluster.pods().values() for status in pod["status"]["containerStatuses"])
    expect(not restarts, f"{restarts} containers were restarted, which can make `helm install --wait` fail")
    return f"healthy without a restart; the primary and its standby are in the zones {' and '.join(sorted(zones.values()))}"


def delete(cluster, find_victim):
    """Deletes a pod twice under load: with its grace period, and after SIGKILL as when its machine is lost."""
    cluster.start()
    summaries = []
    for manner in ("deleted", "killed"):
        with Writer(cluster) as writer:
            writer.wait_for_progress()
            name = find_victim()
            victim = cluster.pods()[name]
            if manner == "killed":
                # Stopped first, so that the kubelet cannot restart it before the pod is gone.
                cluster.signal([victim], signal.SIGSTOP)
                cluster.kubectl("delete", "pod", name, "--force", "--grace-period=0")
                cluster.signal([victim], signal.SIGKILL)
            else:
                cluster.kubectl("delete", "pod", name)
            writer.wait_for_progress()
            wait_for(f"a new pod {name}", lambda: cluster.pods().get(name, victim)["metadata"]["uid"] != victim["metadata"]["uid"])
            cluster.wait_until_ready()
            writer.wait_for_progress()
        summaries.append(f"{name} {manner}: {writer.verify()}")
    cluster.wait_until_healthy()
    return "; ".join(summaries)


def delete_primary(cluster, _):
    """Deleting the primary's pod loses no acknowledged insert."""
    return delete(cluster, lambda: cluster.node("primary", "PRIMARY"))


def delete_leader(cluster, _):
    """Deleting the pod of the log's leader loses none."""
    return delete(cluster, cluster.log_leader)


def delete_pages(cluster, _):
    """Deleting each page server's pod loses none, and the new one starts only when cached answers of DNS have expired."""
    summary = delete(cluster, iter([f"{NAME}-pages-0", f"{NAME}-pages-1"]).__next__)
    for name, pod in cluster.pods("pages").items():
        started = pod["status"]["containerStatuses"][0]["state"]["running"]["startedAt"]
        waited = (datetime.fromisoformat(started) - datetime.fromisoformat(pod["status"]["startTime"])).total_seconds()
        expect(waited > DNS_CACHE_SECONDS, f"{name} has started after {waited} s")
    return summary


def drain(cluster, _):
    """Draining the primary's machine loses none, and the disruption budgets then keep a second machine from being drained."""
    cluster.start()
    # The bundled store has one pod, which is no part of this drill.
    evict = ["drain", "--delete-emptydir-data", "--pod-selector=app.kubernetes.io/component in (log,pages,compactor,compute,gateway)"]
    try:
        with Writer(cluster) as writer:
            writer.wait_for_progress()
            first = cluster.pods()[cluster.node("primary", "PRIMARY")]["spec"]["nodeName"]
            cluster.kubectl(*evict, first, "--timeout=5m")
            writer.wait_for_progress()
            second = min(set(NODES) - {first})
            for tier in ("log", "compute"):
                try:
                    cluster.kubectl(*evict[:2], f"--pod-selector=app.kubernetes.io/component={tier}", second, "--timeout=5s")
                except Failure as error:
                    expect("disruption budget" in str(error), str(error))
                else:
                    raise Failure(f"a second pod of the tier {tier} was evicted")
            writer.wait_for_progress()
    finally:
        cluster.kubectl("uncordon", *NODES)
    cluster.wait_until_ready()
    return f"{first} drained and {second} refused; {writer.verify()}"


def read_pool(cluster, _):
    """Reads follow a pool that is scaled by the admin API, and one that an autoscaler grows and shrinks with the load."""
    cluster.start()

    def wait_for_readers(find_names):
        def are_all():
            return {cluster.reader() for _ in range(12)} == set(find_names())

        wait_for("reads to go to their nodes", are_all, seconds=300)

    wait_for_readers(lambda: [cluster.node("primary", "STANDBY")])
    cluster.ctl("instance", "create", "reads", "--nodes=1", "--wait")
    wait_for_readers(lambda: [cluster.node("reads", "REPLICA")])
    cluster.ctl("instance", "delete", "reads", "--wait")

    scaling = {"enabled": "true", "maxReplicas": 2, "cpuPercent": 100, "scaleDownAfterSeconds": 10}
    cluster.install({"readPool.resources.requests.cpu": "150m", **{f"readPool.autoscaling.{name}": value for name, value in scaling.items()}})
    replicas = [f"{NAME}-replica-{number}" for number in range(2)]
    wait_for_readers(lambda: replicas[:1])
    script = cluster.machines.write("load.sql", "SELECT count(md5(n::text)) FROM generate_series(1, 100000) n")
    load = [program("pgbench"), "--no-vacuum", f"--file={script}", "--time=900", f"--host={cluster.hosts['read']}"]
    with subprocess.Popen(load, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as client:
        try:
            wait_for("a second replica", lambda: replicas[1] in cluster.pods(), seconds=300)
            # The load has one session, which would keep other connections from its replica.
            wait_for("reads on the second replica", lambda: cluster.reader() == replicas[1])
            wait_for("control to see it", lambda: replicas[1] in str(cluster.api("clusters/main/health")["processes"]))
        finally:
            client.kill()
    wait_for("the removal of that replica", lambda: list(cluster.pods("replica")) == replicas[:1], seconds=600)
    wait_for_readers(lambda: replicas[:1])
    cluster.install({"readPool.autoscaling.enabled": "false"})
    wait_for_readers(lambda: [cluster.node("primary", "STANDBY")])
    cluster.wait_until_healthy()
    return "reads went to the standby, the instance `reads`, 1, 2 and 1 autoscaled replicas, and the standby; the cluster is healthy"


def identities(cluster):
    return {name: pod["metadata"]["uid"] for name, pod in cluster.pods("log", "pages", "compactor", "compute", "control", "gateway").items()}


def upgrade(cluster, _):
    """A rolling upgrade from --old-binary, one tier at a time, loses no acknowledged insert and restarts no other tier."""
    cluster.start({"image.tag": "old"})
    with Writer(cluster) as writer:
        for tiers in (["log"], ["pages", "compactor"], ["compute"], ["control"], ["gateway"]):
            writer.wait_for_progress()
            before, expected = identities(cluster), set(cluster.pods(*tiers))
            cluster.install({f"{tier}.tag": "new" for tier in tiers})
            cluster.wait_until_ready()
            replaced = {name for name, _ in before.items() - identities(cluster).items()}
            expect(replaced == expected, f"the step {tiers} has replaced {sorted(replaced)}")
        before = identities(cluster)
        cluster.install({"image.tag": "new"})
        cluster.wait_until_ready()
        expect(identities(cluster) == before, "the last step has replaced pods")
        writer.wait_for_progress()
    cluster.wait_until_healthy()
    return writer.verify()


def restart(cluster, _):
    """A change that rolls all tiers and the gateways at once loses no acknowledged insert."""
    cluster.start()
    before = identities(cluster)
    with Writer(cluster) as writer:
        writer.wait_for_progress()
        cluster.install({"settings.ALLUVIUM_LOG_FORMAT": "json"})
        cluster.wait_until_ready()
        writer.wait_for_progress()
    expect(not (left := before.items() & identities(cluster).items()), f"{left} were not replaced")
    cluster.wait_until_healthy()
    return f"{len(before)} pods replaced; {writer.verify()}"


def restored(outcomes):
    took, loss = zip(*outcomes)
    return f"first answer after at most {max(took):.1f} s, at most {max(loss):.1f} s of commits lost"


def restore(cluster, options):
    """With the secrets and every volume but the bucket deleted, `ctl disaster-recovery` brings back a gapless prefix and the branches."""
    cluster.start()
    ballast.fill(cluster, options.size)
    names = [f"kept{number}" for number in range(options.restores)]
    return restored([restore_and_check(cluster, options, lose_volumes(cluster, options, name), name) for name in names])


def backup(cluster, options):
    """The same from a continuous backup, which is verified, with the first bucket deleted too."""
    cluster.start()
    ballast.fill(cluster, options.size)
    second = "s3://second/database"
    cluster.install({"backup.to": second, "backup.continuous": "true"})
    cluster.wait_until_ready()
    wait_for("the first backup", lambda: cluster.api("clusters/main/backups")["backups"], seconds=3600)
    expect("is intact" in (said := cluster.ctl("backup", "verify")), said)
    writer = lose_volumes(cluster, options, "kept")
    shutil.rmtree(cluster.volume(f"data-{NAME}-store-0") / "alluvium")
    cluster.changes |= {"store.url": second, "backup.to": "", "backup.continuous": "false"}
    cluster.is_reusable = False
    return restored([restore_and_check(cluster, options, writer, "kept")])


# `upgrade` and `own_secrets` install the release anew, and the others share one.
ORDER = [upgrade, placement, defaults, network, delete_primary, delete_leader, delete_pages, drain, read_pool, restart, rotation, drop_table]
ORDER += [reinstall, restore, backup, own_secrets]
DRILLS = {drill.__name__.replace("_", "-"): drill for drill in ORDER}
