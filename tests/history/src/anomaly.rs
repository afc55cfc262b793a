//! The kinds of anomalies in a history.

use std::fmt;

/// Names of what is wrong. Those with a G are Adya's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Anomaly {
    /// G0: transactions overwrite each other in a circle.
    DirtyWrite,
    /// G1a: what a transaction that was given up appended, or took back, was read.
    AbortedRead,
    /// G1b: a part of what a transaction appended was read.
    IntermediateRead,
    /// G1c: transactions depend on each other in a circle.
    CircularInformationFlow,
    /// Two transactions read the same list and both wrote behind it.
    LostUpdate,
    /// The holder of an advisory lock did not see the commit of an earlier holder.
    UnseenLockHolder,
    /// A READ COMMITTED statement did not see a commit that an earlier check of its transaction had found.
    UnseenCheck,
    /// A list that a transaction read twice had changed meanwhile, or a statement's snapshot was older than the one before.
    NonRepeatableRead,
    /// G-single: what a transaction read is not of one snapshot.
    ReadSkew,
    /// The same with several transactions whose snapshots do not fit together.
    NonadjacentCycle,
    /// G2-item: the dependencies among committed serializable transactions form a cycle.
    WriteSkew,
    /// An acknowledged append is missing.
    LostAppend,
    /// A failover has kept a part of a transaction.
    PartialCommit,
    /// A lost commit was read by a transaction that must not see it, or must not have committed then.
    LostDependency,
    /// A client was told an error that rests on a lost commit.
    ErrorFromLostCommit,
    /// A client was told a result that rests on a lost commit, although its transaction held no lock.
    ResultFromLostCommit,
    /// A value stands in a list twice.
    DuplicateAppend,
    /// A value that no transaction appended there.
    UnknownValue,
    /// No order of appends explains what was read of a key.
    IncompatibleOrder,
    /// A transaction does not find what it has appended itself, as it has.
    OwnAppendsMissing,
    /// A read missed an append that was acknowledged earlier.
    StaleRead,
    /// Something was read before its commit was asked for.
    EarlyRead,
    /// The order of commits is not the one in which they were asked for and told.
    TimeReversal,
}

impl Anomaly {
    fn name(self) -> &'static str {
        match self {
            Anomaly::DirtyWrite => "G0 (dirty write)",
            Anomaly::AbortedRead => "G1a (aborted read)",
            Anomaly::IntermediateRead => "G1b (intermediate read)",
            Anomaly::CircularInformationFlow => "G1c (circular information flow)",
            Anomaly::LostUpdate => "lost update",
            Anomaly::UnseenLockHolder => "lost update under an advisory lock",
            Anomaly::UnseenCheck => "snapshot older than a check",
            Anomaly::NonRepeatableRead => "non-repeatable read",
            Anomaly::ReadSkew => "G-single (read skew)",
            Anomaly::NonadjacentCycle => "G-nonadjacent",
            Anomaly::WriteSkew => "G2-item (write skew)",
            Anomaly::LostAppend => "lost append",
            Anomaly::PartialCommit => "partial commit",
            Anomaly::LostDependency => "dependency on a lost commit",
            Anomaly::ErrorFromLostCommit => "error from a lost commit",
            Anomaly::ResultFromLostCommit => "result from a lost commit",
            Anomaly::DuplicateAppend => "duplicate append",
            Anomaly::UnknownValue => "unknown value",
            Anomaly::IncompatibleOrder => "incompatible order",
            Anomaly::OwnAppendsMissing => "own appends missing",
            Anomaly::StaleRead => "stale read",
            Anomaly::EarlyRead => "early read",
            Anomaly::TimeReversal => "time reversal",
        }
    }
}

/// Something wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub anomaly: Anomaly,
    /// Those concerned, by their place in the history.
    pub transactions: Vec<usize>,
    /// For people.
    pub text: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, transactions {:?}: {}", self.anomaly.name(), self.transactions, self.text)
    }
}
