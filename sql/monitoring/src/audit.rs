//! The records of the audit log: logins, DDL with its changes of privileges, and the ends of the transactions that ran it.
//!
//! A statement is recorded after it has run and before it can commit, and fails if the log refuses the record. Its text is printed
//! from the syntax tree, and its values are left out. No setting of a session affects any of this.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::{Disclosure, StatementText};
use serde::Serialize;

use crate::activity::SessionActivity;

/// The maximum length of an audited statement, without its values. A longer statement is refused, because truncation
/// could hide the part that matters.
const MAX_TEXT_BYTES: usize = 1 << 20;

/// The destination of a server's audit records.
pub trait AuditLog: Send + Sync {
    /// Appends a record, and may block. An error means that the recorded action must not take effect.
    fn write(&self, record: &AuditRecord<'_>) -> Result<()>;
}

/// A line of the audit log, apart from its time.
#[derive(Debug, Serialize)]
pub struct AuditRecord<'a> {
    #[serde(flatten)]
    pub event: AuditEvent<'a>,
    /// The session identifier: the start of the session in microseconds and its process number, both hexadecimal. A
    /// refused login has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
    /// The role that has logged in, or has tried to.
    pub user: &'a str,
    pub database: &'a str,
    /// The client's `address:port`. It is empty for jobs and subscriptions.
    pub client: &'a str,
}

/// The kinds of audit records.
#[derive(Debug, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum AuditEvent<'a> {
    /// A login. `certificate` is the subject of the client's certificate.
    Login {
        method: &'a str,
        tls: bool,
        replication: bool,
        certificate: Option<&'a str>,
    },
    LoginRefused {
        sqlstate: &'a str,
        reason: &'a str,
        requested_branch: Option<&'a str>,
    },
    /// A statement that has run as `role`. Its `number` counts the session's audited statements from 1.
    Ddl {
        number: u64,
        role: &'a str,
        command: &'a str,
        text: &'a str,
    },
    DdlFailed {
        sqlstate: &'a str,
        role: &'a str,
        command: &'a str,
        text: &'a str,
    },
    /// The commit of the statements `first` to `last`, except for those that an earlier record has rolled back.
    Commit {
        first: u64,
        last: u64,
    },
    /// The rollback of a range of audited statements, with their transaction or to a savepoint.
    Rollback {
        first: u64,
        last: u64,
    },
}

/// The writer of one session's audit records, with the numbers of its audited statements.
pub struct SessionAudit {
    log: Option<Arc<dyn AuditLog>>,
    activity: Arc<SessionActivity>,
    last: AtomicU64,
    /// The statement number up to which every commit or rollback has been recorded.
    ended: AtomicU64,
    /// The number of the last audited statement that is still in effect in the running transaction; at most `ended` if
    /// there is none.
    live: AtomicU64,
}

impl SessionAudit {
    /// Creates the writer for a session. Without a log, the writer records nothing.
    pub fn new(log: Option<Arc<dyn AuditLog>>, activity: Arc<SessionActivity>) -> Self {
        Self { log, activity, last: AtomicU64::new(0), ended: AtomicU64::new(0), live: AtomicU64::new(0) }
    }

    /// Returns the audit position that a rollback to a savepoint returns to.
    #[inline]
    pub fn mark(&self) -> u64 {
        self.live.load(Ordering::Relaxed)
    }

    /// Records an event of this session, if the server has an audit log.
    pub fn record(&self, event: AuditEvent<'_>) -> Result<()> {
        let Some(log) = &self.log else { return Ok(()) };
        let own = &self.activity;
        let session = Some(format!("{:x}.{:x}", own.started_us, own.process));
        log.write(&AuditRecord { event, session, user: &own.user, database: &own.database, client: &own.client })
    }

    /// Runs a statement with `run`, and records it in the audit log. `describe` gives its command and its text.
    pub fn record_statement<T>(
        &self,
        role_name: impl FnOnce() -> Result<String>,
        describe: impl FnOnce() -> (String, String),
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        if self.log.is_none() {
            return run();
        }
        let (command, text) = describe();
        let command = command.as_str();
        let text = StatementText::new(text).show(Disclosure::WithoutValues).into_owned();
        let role = &role_name()?;
        let too_long = || {
            let message = format!("statement is too long for the audit log: the limit is {MAX_TEXT_BYTES} bytes");
            Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
        };
        let (result, text) = if text.len() <= MAX_TEXT_BYTES { (run(), text.as_str()) } else { (too_long(), "") };
        match &result {
            // The log reports its own failure, and the statement fails anyway.
            Err(error) => drop(self.record(AuditEvent::DdlFailed { sqlstate: error.code(), role, command, text })),
            Ok(_) => {
                let number = self.last.load(Ordering::Relaxed) + 1;
                self.record(AuditEvent::Ddl { number, role, command, text })?;
                self.last.store(number, Ordering::Relaxed);
                self.live.store(number, Ordering::Relaxed);
            }
        }
        result
    }

    /// Records in the audit log the commit or rollback of the transaction's statements after `mark`. A `mark` of 0
    /// means all statements.
    #[inline]
    pub fn record_end(&self, mark: u64, is_committed: bool) {
        let Self { last, ended, live, .. } = self;
        let kept = mark.max(ended.load(Ordering::Relaxed));
        let newest = live.load(Ordering::Relaxed);
        if newest > kept {
            let first = kept + 1;
            let last = newest;
            // The transaction has ended either way. The log reports its own failure.
            let _ = self.record(match is_committed {
                true => AuditEvent::Commit { first, last },
                false => AuditEvent::Rollback { first, last },
            });
            live.store(kept, Ordering::Relaxed);
        }
        if mark == 0 {
            ended.store(last.load(Ordering::Relaxed), Ordering::Relaxed);
            live.store(0, Ordering::Relaxed);
        }
    }
}
