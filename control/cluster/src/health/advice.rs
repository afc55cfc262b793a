//! The action that each problem asks of an operator. `docs/operations/troubleshooting.md` has the details.

use crate::health::Problem;

/// By the problem's kind.
const OF_KINDS: &[(&str, &str)] = &[
    ("primary.missing", "Start a compute. `alluvium ctl status` shows the instances and their nodes."),
    ("instance.degraded", "Start another compute for the pool, or lower the instance's number of nodes."),
    ("replica.behind", "Check that compute's CPU usage and its connection to the log service."),
    ("node.missing", "Start it again. If it was removed on purpose, run `alluvium ctl forget`."),
    (
        "archive.late",
        "Check the object store, and the log nodes' credentials and route to it. Keep the log's disks meanwhile.",
    ),
    ("backup.failing", "Check the backup store, then run `alluvium ctl backup create` again."),
    (
        "backup.late",
        "Check the backup store and the route to it. The loss of this region would lose the commits of that time.",
    ),
    ("backup.old", "Run `alluvium ctl backup create`, and check the job that should have done so."),
    ("backup.unverified", "Run `alluvium ctl backup verify`, and read the log of the process that has --backup-to."),
    (
        "backup.verification_failed",
        "Run `alluvium ctl backup create`, which replaces damaged copies, and then `verify`.",
    ),
    (
        "backup.key_missing",
        "Put the earlier key back as a further line of the key, and run `alluvium ctl encryption rotate` with --backup-to.",
    ),
    (
        "standby.behind",
        "Run `alluvium ctl standby` against it, which names the cause. A promotion does not need the standby.",
    ),
    (
        "storage.damaged",
        "Run `alluvium ctl repair`, with --from if the page servers have no backup store. It reports any data loss.",
    ),
    ("shard.unserved", "Start the shard's page server, or read its log. `alluvium ctl shard list` names it."),
    ("shard.stalled", "Read the log of the shard's page server, and check the object store and that server's disk."),
    ("log.no_vote", "Stop no other log node until it votes. `alluvium ctl log status` shows its progress."),
    (
        "clock.ahead",
        "Correct the clock of the primary's machine. Until that time has passed, restore by LSN or restore point.",
    ),
    (
        "clock.differs",
        "Synchronize the clocks of the named machines. If nearly all are named, check the clock of the log's leader.",
    ),
    (
        "retention.ignored",
        "Remove --retention and --retention-time from that page server. `alluvium ctl retention` changes the retention.",
    ),
    (
        "subscription.failed",
        "Read the error in the view alluvium_subscriptions. The source keeps its log until it is resolved.",
    ),
    ("subscription.behind", "Check the primary's CPU usage, and whether the subscription waits for a lock."),
    ("slot.failed", "Drop the slot, and let its consumer begin again with a new copy."),
    ("slot.behind", "Start the slot's consumer, or drop the slot if it is no longer needed."),
    (
        "subscription.stopped",
        "Undo the restore, attach it with ALTER SUBSCRIPTION … ENABLE, or drop it. The source keeps its log meanwhile.",
    ),
    ("slot.stopped", "Start the slot's consumer, or drop the slot if it is no longer needed."),
    ("job.stopped", "Run SELECT cron.adopt_jobs() if no other copy of the database runs the job, or make it inactive."),
    (
        "key.missing",
        "Add that key to the host's key text. If it is an old key, then run `alluvium ctl encryption rotate` with every store.",
    ),
    ("job.failed", "Read the error in cron.job_run_details."),
    ("import.failed", "Read the error with `alluvium ctl import status`, and run the failed command again."),
    ("address.unreachable", "Check the load balancer, and its route to the primary's ports."),
];

/// By a part of the message, for the reasons of a process's status. The first that fits counts.
const OF_REASONS: &[(&str, &str)] = &[
    (
        "the log service",
        "Start a majority of the log nodes, and check their disks. Only if those are lost, run `alluvium ctl disaster-recovery`.",
    ),
    (
        "is not responding",
        "Start that log node, and stop no other meanwhile. `alluvium ctl log remove` removes one for good.",
    ),
    ("has a full disk", "Enlarge that disk. The log is trimmed once the archive and the page servers have caught up."),
    ("archive is late", "Check the object store. Keep the log's disks meanwhile."),
    ("object store", "Check the object store, and the page servers' credentials and route to it."),
    ("has stopped accepting writes", "Restart that compute."),
    ("has not confirmed this primary", "Check the route from the primary to the log nodes."),
    ("writes are throttled", "Give the named component more CPU or bandwidth, or write less."),
    ("has been trimmed", "Restore a backup with `alluvium ctl disaster-recovery --from`."),
    ("page server", "Start the page servers, or read their logs. Add one if they are busy."),
];

impl Problem {
    /// The recommended action, in one or two sentences.
    pub fn advice(&self) -> &'static str {
        let of_kind = OF_KINDS.iter().find(|(kind, _)| *kind == self.kind);
        let of_reason = || OF_REASONS.iter().find(|(part, _)| self.message.contains(part));
        of_kind.or_else(of_reason).map_or("See docs/operations/troubleshooting.md.", |(_, advice)| advice)
    }
}
