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
    /// A read-only serializable transaction waits for a snapshot at which it cannot fail.
    SafeSnapshot,
    /// The budget of the role or the branch delays the statement.
    Budget,
    /// The statement waits for the replica to which it has been forwarded.
    ReadPool,
    /// A replica catches up with the log before a current read.
    CurrentRead,
}

impl Wait {
    const ALL: [Wait; 10] = [
        Wait::Lock,
        Wait::PageRead,
        Wait::Log,
        Wait::Backpressure,
        Wait::Client,
        Wait::Sleep,
        Wait::SafeSnapshot,
        Wait::Budget,
        Wait::ReadPool,
        Wait::CurrentRead,
    ];

    /// The inverse of `as u8`; `None` for 0.
    pub(crate) fn of_code(code: u8) -> Option<Wait> {
        Wait::ALL.into_iter().find(|wait| *wait as u8 == code)
    }

    /// Returns the type, the name and a description of every event that `pg_stat_activity` can show.
    pub fn all_events() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
        // These events are derived from the lock table and from the session's state.
        let derived = [
            ("Lock", "relation", "The statement needs a lock on a relation or another object"),
            ("Lock", "advisory", "The statement needs an advisory lock"),
            ("Client", "ClientRead", "The session is idle until the client's next message"),
        ];
        Wait::ALL.into_iter().map(|wait| (wait.event().0, wait.event().1, wait.description())).chain(derived)
    }

    fn description(self) -> &'static str {
        match self {
            Wait::Lock => "The statement needs a row that another transaction has locked",
            Wait::PageRead => "The statement needs a page that is not in memory",
            Wait::Log => "The log service has not confirmed a commit or the primary yet",
            Wait::Backpressure => "Writes are delayed because a consumer of the log is behind",
            Wait::Client => "The client has not read the rows that were sent",
            Wait::Budget => "The budget of the role or the branch delays the statement",
            Wait::Sleep => "The statement sleeps in pg_sleep",
            Wait::CurrentRead => "The replica has not confirmed yet that it has every acknowledged commit",
            Wait::SafeSnapshot => "A read-only serializable transaction needs a snapshot at which it cannot fail",
            Wait::ReadPool => "A read replica runs the forwarded query",
        }
    }

    /// `wait_event_type` and `wait_event` of the closest event of PostgreSQL.
    pub fn event(self) -> (&'static str, &'static str) {
        match self {
            Wait::Lock => ("Lock", "transactionid"),
            Wait::PageRead => ("IO", "DataFileRead"),
            Wait::Log => ("IO", "WalSync"),
            Wait::Backpressure => ("IO", "WalWrite"),
            Wait::Client => ("Client", "ClientWrite"),
            Wait::Budget => ("Timeout", "Budget"),
            Wait::Sleep => ("Timeout", "PgSleep"),
            Wait::SafeSnapshot => ("IPC", "SafeSnapshot"),
            Wait::ReadPool => ("IPC", "ReadPool"),
            Wait::CurrentRead => ("IPC", "CurrentRead"),
        }
    }
}
