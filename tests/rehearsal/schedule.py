"""The faults and operations of a run, each at its share of the run's time. A step that is late delays the later ones."""

import secrets
import time

import applications
import psycopg2
from cluster import BACKUPS
from containers.engine import Failure

# No process is stopped in the last part of a run, because a restart would hide a leak.
QUIET_SHARE = 0.35


class Schedule:
    """The steps. `programs` are the applications, and `source` is the PostgreSQL on which they begin."""

    def __init__(self, cluster, timeline, ledger, programs, source, options):
        self.cluster = cluster
        self.timeline = timeline
        self.ledger = ledger
        self.programs = programs
        self.source = source
        self.binary = options.binary
        self.seconds = options.minutes * 60
        # The length of the ledger at each restore point.
        self.lengths = {}
        # The time for which a killed process stays away.
        self.absence_seconds = min(self.seconds / 150, 20)

    def run(self):
        """Runs all steps. Returns the time at which the quiet part began."""
        cluster = self.cluster
        begun = time.time()
        primary = lambda: cluster.node("primary", "PRIMARY")
        steps = [
            (0.06, self.upgrade),
            (0.12, lambda: self.branch("before-upgrade")),
            (0.14, lambda: self.move(self.programs[-1])),
            (0.18, lambda: self.kill("the primary", primary())),
            (0.21, lambda: self.kill("the log's leader", cluster.log_leader())),
            (0.24, lambda: self.kill("a page server", "pages1")),
            (0.27, lambda: self.kill("the replica", self.replica())),
            (0.30, lambda: self.kill("the standby", cluster.node("primary", "STANDBY"))),
            (0.33, self.branch),
            (0.36, lambda: self.kill("a gateway", "gateway1")),
            (0.39, self.rotate_key),
            (0.42, lambda: self.kill("the compactor", "compactor")),
            (0.44, lambda: self.kill("the admin API", "control")),
            (0.46, lambda: self.kill("a page server", "pages2")),
            (0.49, lambda: self.kill("a gateway", "gateway2")),
            (0.52, lambda: self.kill("the store", "store", min(self.seconds / 20, 180))),
            (0.59, lambda: self.kill("the primary", primary())),
            (0.62, self.branch),
        ]
        for share, step in steps:
            time.sleep(max(begun + share * self.seconds - time.time(), 0))
            try:
                step()
            except (Failure, psycopg2.Error) as error:
                self.timeline.problem(str(error))
        time.sleep(max(begun + (1 - QUIET_SHARE) * self.seconds - time.time(), 0))
        quiet = time.time()
        self.timeline.say("the quiet part")
        time.sleep(QUIET_SHARE * self.seconds)
        return quiet

    def replica(self):
        return self.cluster.api("clusters/main/instances/reads")["nodes"][0]["id"]

    def move(self, application):
        with self.timeline.event(f"import {application.name}"):
            application.move(f"{self.source.url.rpartition('/')[0]}/{application.name}", self.cluster)

    def kill(self, role, name, seconds=None):
        with self.timeline.event(f"kill {role} ({name})", name.rstrip("0123456789")):
            self.cluster.running[name].kill()
            time.sleep(seconds or self.absence_seconds)
            self.cluster.start(name)
            self.cluster.wait_until_ready(name)
            self.cluster.wait_until_healthy()

    def upgrade(self):
        """Follows docs/deployment/upgrade.md."""
        cluster = self.cluster

        def replace(names):
            for name in names:
                cluster.running[name].stop()
                cluster.binaries[name] = self.binary
                cluster.start(name)
                cluster.wait_until_ready(name)

        self.lengths["before-upgrade"] = self.ledger.length
        cluster.ctl("restore-point", "create", "before-upgrade", "--expires-in", "7d")
        cluster.binaries |= dict.fromkeys(["secrets", "make-secrets", "bucket"], self.binary)
        cluster.run_service("make-secrets")
        with self.timeline.event("upgrade the storage"):
            replace([*cluster.tier("log"), *cluster.tier("pages"), "compactor"])
        with self.timeline.event("upgrade the computes", "compute"):
            primary = cluster.node("primary", "PRIMARY")
            replace([*sorted(cluster.tier("compute"), key=lambda name: name == primary), "control"])
        with self.timeline.event("upgrade the gateways", "gateway"):
            replace(cluster.tier("gateway"))
            cluster.wait_until_healthy()

    def rotate_key(self):
        """Replaces the master key as docs/deployment/encryption.md says. The later restarts and the restore have only the new one."""
        cluster = self.cluster
        key = secrets.token_hex(32)

        def distribute(keys):
            (cluster.volume("own") / "encryption-key").write_text("\n".join(keys) + "\n")
            cluster.run_service("make-secrets", "--import", cluster.volume("own"))

        with self.timeline.event("rotate the master key"):
            distribute([key, cluster.secret("encryption-key")])
            cluster.ctl("encryption", "rotate", "--backup-to", BACKUPS)
            distribute([key])

    def branch(self, restore_point=None):
        """Compares a new branch with the ledger, and then deletes rows in it. The final comparison would find them missing in `main`."""
        cluster = self.cluster
        name = f"trial-{secrets.token_hex(2)}"
        length = self.lengths.get(restore_point, self.ledger.length)
        moved = [each for each in self.programs if each.moved]
        user = f"pg_branch.{name}.postgres"
        with self.timeline.event(f"branch from {restore_point or 'now'}"):
            cluster.ctl("branch", "create", name, *(["--restore-point", restore_point] if restore_point else []))
            for problem in applications.differences(cluster, self.ledger, moved, length, user=user)[:10]:
                self.timeline.problem(f"in a branch, {problem}")
            for application in moved:
                cluster.query(application.name, f"DELETE FROM {application.table}", user=user)
            cluster.ctl("branch", "delete", name, "--yes")
