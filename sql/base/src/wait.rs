//! Wait events: what a running statement waits for, for `pg_stat_activity` and query insights.

/// The reason why a statement does not run at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Wait {
    /// The statement waits for a lock of another session.
    Lock = 1,
    /// The statement waits for a page that is not in memory.
    PageRead,
    /// The statement waits for the log's confirmation of a commit or of the primary.
    Log,
    /// The statement waits for consumers of the log that are behind.
    Backpressure,
    /// The statement waits for a client that reads rows slowly.
    Client,
    /// The statement sleeps in `pg_sleep`.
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
