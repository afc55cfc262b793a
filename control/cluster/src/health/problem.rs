//! [`Problem`]: a condition that an operator should look at. Its kind and its subject identify it. Its message is only for people.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::health::events::Severity;

/// Declares [`ProblemKind`]. Each kind has a code, under which it is stored and sent to other processes, and which must not change.
macro_rules! kinds {
    (cluster { $($kind:ident = $code:literal,)* } process { $($own:ident = $own_code:literal,)* }) => {
        /// The class of a [`Problem`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs)]
        pub enum ProblemKind { $($kind,)* $($own,)* }

        impl ProblemKind {
            const ALL: &[ProblemKind] = &[$(Self::$kind,)* $(Self::$own,)*];

            fn code(self) -> &'static str {
                match self { $(Self::$kind => $code,)* $(Self::$own => $own_code,)* }
            }

            /// Whether the status of a single process shows such a problem. The others need an inspection of the cluster.
            pub fn is_of_process(self) -> bool {
                matches!(self, $(Self::$own)|*)
            }
        }
    };
}

kinds! {
    cluster {
        AddressUnreachable = "address.unreachable",
        ArchiveLate = "archive.late",
        BackupFailing = "backup.failing",
        BackupKeyMissing = "backup.key_missing",
        BackupLate = "backup.late",
        BackupOld = "backup.old",
        BackupUnverified = "backup.unverified",
        BackupVerificationFailed = "backup.verification_failed",
        ClockAhead = "clock.ahead",
        ClockDiffers = "clock.differs",
        ImportFailed = "import.failed",
        InstanceDegraded = "instance.degraded",
        JobFailed = "job.failed",
        JobStopped = "job.stopped",
        KeyMissing = "key.missing",
        LogNoVote = "log.no_vote",
        MetadataFilling = "metadata.filling",
        NodeMissing = "node.missing",
        PrimaryMissing = "primary.missing",
        ReplicaBehind = "replica.behind",
        RetentionIgnored = "retention.ignored",
        ShardStalled = "shard.stalled",
        ShardUnserved = "shard.unserved",
        SlotBehind = "slot.behind",
        SlotFailed = "slot.failed",
        SlotStopped = "slot.stopped",
        StandbyBehind = "standby.behind",
        StorageDamaged = "storage.damaged",
        SubscriptionBehind = "subscription.behind",
        SubscriptionFailed = "subscription.failed",
        SubscriptionStopped = "subscription.stopped",
    }
    process {
        ArchiveOverdue = "archive_overdue",
        CacheTooSmall = "cache_too_small",
        ComputeFailed = "compute_failed",
        FlushLag = "flush_lag",
        IngestLag = "ingest_lag",
        LogFull = "log_full",
        LogNodeFull = "log_node_full",
        LogNodeSilent = "log_node_silent",
        LogUnreachable = "log_unreachable",
        PagesUnreachable = "pages_unreachable",
        PrimaryInDoubt = "primary_in_doubt",
        ShardLost = "shard_lost",
        ShardStranded = "shard_stranded",
        StoreFailing = "store_failing",
        WritesThrottled = "writes_throttled",
        Other = "other",
    }
}

impl ProblemKind {
    /// Returns the kind's name in the admin API, in events and in metrics. The problems of a process's status share one name.
    pub fn name(self) -> &'static str {
        if self.is_of_process() { "storage.problem" } else { self.code() }
    }
}

impl Serialize for ProblemKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.code())
    }
}

impl<'de> Deserialize<'de> for ProblemKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ProblemKind, D::Error> {
        let code = String::deserialize(deserializer)?;
        // During an upgrade, another version may have written a code that this one lacks. That must not stop the monitor.
        Ok(Self::ALL.iter().copied().find(|kind| kind.code() == code).unwrap_or(Self::Other))
    }
}

/// A condition that an operator should look at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// `Error` if clients are not served, otherwise `Warning`.
    pub severity: Severity,
    /// The class of the problem.
    pub kind: ProblemKind,
    /// The name of the thing that has the problem, such as a branch or the address of a node.
    pub subject: String,
    /// One sentence. It may change while the problem lasts.
    pub message: String,
}

impl Problem {
    /// A problem of this severity.
    pub fn new(severity: Severity, kind: ProblemKind, subject: &str, message: String) -> Problem {
        Problem { severity, kind, subject: subject.to_owned(), message }
    }

    /// Returns the problem of a log service that does not answer. Several checks find it, and it is shown once.
    pub fn log_unreachable(message: String) -> Problem {
        Problem::new(Severity::Error, ProblemKind::LogUnreachable, "log", message)
    }

    /// Whether both are observations of one problem.
    pub fn is_same(&self, other: &Problem) -> bool {
        self.kind == other.kind && self.subject == other.subject
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_problem_keeps_its_identity_when_its_message_changes() {
        let of = |kind, subject, message: &str| Problem::new(Severity::Warning, kind, subject, message.to_owned());
        let behind = of(ProblemKind::IngestLag, "pages", "300 bytes");
        assert!(behind.is_same(&of(ProblemKind::IngestLag, "pages", "4000 bytes")));
        assert!(!behind.is_same(&of(ProblemKind::FlushLag, "pages", "300 bytes")));
        let silent = |address| of(ProblemKind::LogNodeSilent, address, "");
        assert!(!silent("10.0.0.1:6300").is_same(&silent("10.0.0.2:6300")));
    }

    #[test]
    fn stored_kinds_of_every_version_are_read() {
        for kind in ProblemKind::ALL {
            assert_eq!(from_value::<ProblemKind>(json!(kind)).unwrap(), *kind);
        }
        for earlier in ["primary.missing", "storage.problem"] {
            assert_eq!(from_value::<ProblemKind>(json!(earlier)).unwrap().name(), earlier);
        }
    }
}
