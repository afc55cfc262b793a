//! Wait events: what a running statement waits for, for `pg_stat_activity` and query insights.

/// The reason why a statement does not run at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Wait {
    /// A lock of another session.
    Lock = 1,
    /// A page that is not in memory.
    PageRead,
    /// The log's confirmation of a commit or of the primary.
    Log,
    /// Consumers of the log that are behind.
    Backpressure,
    /// A client that reads rows slowly.
    Client,
    /// `pg_sleep`.
    Sleep,
}

impl Wait {
    /// The inverse of `as u8`; `None` for 0.
    pub(crate) fn of_code(code: u8) -> Option<Wait> {
        let all = [Wait::Lock, Wait::PageRead, Wait::Log, Wait::Backpressure, Wait::Client, Wait::Sleep];
        all.into_iter().find(|wait| *wait as u8 == code)
    }

    /// `wait_event_type` and `wait_event` of the closest event of PostgreSQL.
    pub fn event(self) -> (&'static str, &'static str) {
        match self {
            Wait::Lock => ("Lock", "transactionid"),
            Wait::PageRead => ("IO", "DataFileRead"),
            Wait::Log => ("IO", "WALSync"),
            Wait::Backpressure => ("IO", "WALWrite"),
            Wait::Client => ("Client", "ClientWrite"),
            Wait::Sleep => ("Timeout", "PgSleep"),
        }
    }
}
