//! The action that each problem asks of an operator. `docs/operations/troubleshooting.md` has the details.

use crate::health::ProblemKind;

impl ProblemKind {
    /// The recommended action, in one or two sentences.
    pub fn advice(self) -> &'static str {
        match self {
            Self::PrimaryMissing => "Start a compute. `alluvium ctl status` shows the instances and their nodes.",
            Self::InstanceDegraded => "Start another compute for the pool, or lower the instance's number of nodes.",
            Self::ReplicaBehind => "Check that compute's CPU usage and its connection to the log service.",
            Self::NodeMissing => "Start it again. If it was removed on purpose, run `alluvium ctl forget`.",
            Self::ArchiveLate => {
                "Check the object store, and the log nodes' credentials and route to it. Keep the log's disks meanwhile."
            }
            Self::BackupFailing => "Check the backup store, then run `alluvium ctl backup create` again.",
            Self::BackupLate => {
                "Check the backup store and the route to it. The loss of this region would lose the commits of that time."
            }
            Self::BackupOld => "Run `alluvium ctl backup create`, and check the job that should have done so.",
            Self::BackupUnverified => {
                "Run `alluvium ctl backup verify`, and read the log of the process that has --backup-to."
            }
            Self::BackupVerificationFailed => {
                "Run `alluvium ctl backup create`, which replaces damaged copies, and then `verify`."
            }
            Self::BackupKeyMissing => {
                "Put the earlier key back as a further line of the key, and run `alluvium ctl encryption rotate` with --backup-to."
            }
            Self::StandbyBehind => {
                "Run `alluvium ctl standby` against it, which names the cause. A promotion does not need the standby."
            }
            Self::StorageDamaged => {
                "Run `alluvium ctl repair`, with --from if the page servers have no backup store. It reports any data loss."
            }
            Self::ShardUnserved => {
                "Start the shard's page server, or read its log. `alluvium ctl shard list` names it."
            }
            Self::ShardStalled => {
                "Read the log of the shard's page server, and check the object store and that server's disk."
            }
            Self::LogNoVote => "Stop no other log node until it votes. `alluvium ctl log status` shows its progress.",
            Self::MetadataFilling => {
                "Purge deleted branches, and remove the branches, leases and restore points that are no longer needed."
            }
            Self::ClockAhead => {
                "Correct the clock of the primary's machine. Until that time has passed, restore by LSN or restore point."
            }
            Self::ClockDiffers => {
                "Synchronize the clocks of the named machines. If nearly all are named, check the clock of the log's leader."
            }
            Self::RetentionIgnored => {
                "Remove --retention and --retention-time from that page server. `alluvium ctl retention` changes the retention."
            }
            Self::SubscriptionFailed => {
                "Read the error in the view alluvium_subscriptions. The source keeps its log until it is resolved."
            }
            Self::SubscriptionBehind => "Check the primary's CPU usage, and whether the subscription waits for a lock.",
            Self::SlotFailed => "Drop the slot, and let its consumer begin again with a new copy.",
            Self::SlotBehind => "Start the slot's consumer, or drop the slot if it is no longer needed.",
            Self::SubscriptionStopped => {
                "Undo the restore, attach it with ALTER SUBSCRIPTION … ENABLE, or drop it. The source keeps its log meanwhile."
            }
            Self::SlotStopped => "Start the slot's consumer, or drop the slot if it is no longer needed.",
            Self::JobStopped => {
                "Run SELECT cron.adopt_jobs() if no other copy of the database runs the job, or make it inactive."
            }
            Self::KeyMissing => {
                "Add that key to the host's key text. If it is an old key, then run `alluvium ctl encryption rotate` with every store."
            }
            Self::JobFailed => "Read the error in cron.job_run_details.",
            Self::ImportFailed => "Read the error with `alluvium ctl import status`, and run the failed command again.",
            Self::AddressUnreachable => "Check the load balancer, and its route to the primary's ports.",
            Self::LogUnreachable => {
                "Start a majority of the log nodes, and check their disks. Only if those are lost, run `alluvium ctl disaster-recovery`."
            }
            Self::LogNodeSilent => {
                "Start that log node, and stop no other meanwhile. `alluvium ctl log remove` removes one permanently."
            }
            Self::LogFull | Self::LogNodeFull => {
                "Enlarge that disk. The log is trimmed once the archive and the page servers have caught up."
            }
            Self::ArchiveOverdue => "Check the object store. Keep the log's disks meanwhile.",
            Self::StoreFailing | Self::FlushLag => {
                "Check the object store, and the page servers' credentials and route to it."
            }
            Self::CacheTooSmall => "Give the page servers larger disks or a larger --cache, or add a page server.",
            Self::ComputeFailed => "Restart that compute.",
            Self::PrimaryInDoubt => "Check the route from the primary to the log nodes.",
            Self::WritesThrottled => "Give the named component more CPU or bandwidth, or write less.",
            Self::ShardStranded => "Restore a backup with `alluvium ctl disaster-recovery --from`.",
            Self::PagesUnreachable | Self::IngestLag | Self::ShardLost => {
                "Start the page servers, or read their logs. Add one if they are busy."
            }
            Self::Other => "See docs/operations/troubleshooting.md.",
        }
    }
}
