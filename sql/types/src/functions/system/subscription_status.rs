//! The state of subscriptions, for system views, metrics and the console. Times are microseconds since 2000-01-01 UTC.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::Lsn;

use crate::functions::system::service::ServiceRequest;

/// The status of one subscription. It does not contain the connection string.
#[derive(Clone, Debug)]
pub struct SubscriptionStatus {
    pub oid: u32,
    pub database: u32,
    pub name: String,
    pub state: SubscriptionState,
    /// The position at the source below which every commit has been applied durably.
    pub applied_lsn: Option<Lsn>,
    /// The age of the oldest source transaction that has arrived and is not applied; `None` if it is unknown.
    pub lag_us: Option<i64>,
    pub worker: WorkerStatistics,
    pub tables: Vec<SubscribedTable>,
}

/// The activity of a subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SubscriptionState {
    /// Disabled by a statement, or by `disable_on_error`.
    Disabled,
    /// The subscription belongs to another branch, or to the database as it was before a restore.
    Detached,
    /// The subscription is enabled, but this server is a replica.
    Standby,
    #[default]
    Connecting,
    Copying,
    Streaming,
    /// Stopped by `alluvium_hold`.
    Held,
    /// Stopped by an error, and retrying.
    Failed,
}

impl SubscriptionState {
    /// The word that views show.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Detached => "detached",
            Self::Standby => "standby",
            Self::Connecting => "connecting",
            Self::Copying => "copying",
            Self::Streaming => "streaming",
            Self::Held => "held",
            Self::Failed => "failed",
        }
    }
}

/// The statistics of a subscription worker, which exist only in the primary's memory.
#[derive(Clone, Debug, Default)]
pub struct WorkerStatistics {
    /// The session that applies changes.
    pub process: Option<u32>,
    /// The last commit or keepalive from the source.
    pub received: Option<Receipt>,
    /// The LSN of the last local commit.
    pub local_lsn: Lsn,
    /// Applied source transactions.
    pub transactions: u64,
    /// Updates and deletions that found no row.
    pub missing_rows: u64,
    /// The number of errors outside the initial copy. A transient error counts only if it has already aborted the same
    /// transaction once.
    pub apply_errors: u64,
    /// Errors of the initial copy, without transient ones.
    pub copy_errors: u64,
    /// The subscription's unresolved error, and the time at which it occurred.
    pub last_error: Option<(SubscriptionError, i64)>,
}

/// A record of the arrival of a message from the publisher.
#[derive(Clone, Copy, Debug)]
pub struct Receipt {
    pub lsn: Lsn,
    /// The time at which the message was sent, by the source's clock.
    pub sent_us: i64,
    pub received_us: i64,
}

/// An error of a subscription worker, and where it occurred. It may quote rows, so only superusers may see it.
#[derive(Clone, Debug)]
pub struct SubscriptionError {
    pub error: SqlError,
    /// The qualified name of the table.
    pub table: Option<String>,
    /// The replica identity of the row, such as `(id)=(7)`.
    pub key: Option<String>,
    /// The commit LSN of the source transaction, for ALTER SUBSCRIPTION … SKIP.
    pub lsn: Option<Lsn>,
}

impl From<SqlError> for SubscriptionError {
    fn from(error: SqlError) -> Self {
        Self { error, table: None, key: None, lsn: None }
    }
}

/// The maximum length of each text of a retained error. The publisher chooses these texts, and every reader of the status
/// copies them.
const MAX_ERROR_TEXT_BYTES: usize = 4 << 10;

fn abridge(text: &str) -> String {
    let end = text.floor_char_boundary(MAX_ERROR_TEXT_BYTES);
    format!("{}{}", &text[..end], if end < text.len() { "..." } else { "" })
}

impl SubscriptionError {
    /// Returns a copy of bounded size, with the fields that the status of a subscription shows.
    #[must_use]
    pub fn abridged(&self) -> Self {
        let fields = self.error.fields();
        let mut error = SqlError::new(fields.state, abridge(&fields.message));
        if let Some(detail) = &fields.detail {
            error = error.with_detail(abridge(detail));
        }
        if let Some(hint) = &fields.hint {
            error = error.with_hint(abridge(hint));
        }
        if let Some(context) = &fields.context {
            error = error.with_context(abridge(context));
        }
        Self { error, table: self.table.as_deref().map(abridge), key: self.key.as_deref().map(abridge), lsn: self.lsn }
    }

    /// Whether a retry is likely to succeed by itself: after a lost connection, a restart or a deadlock.
    pub fn is_transient(&self) -> bool {
        let state = self.error.state();
        let classes = ["08", "40", "57"];
        [SqlState::OBJECT_IN_USE, SqlState::TOO_MANY_CONNECTIONS].contains(&state)
            || (state != SqlState::PROTOCOL_VIOLATION && classes.iter().any(|class| state.as_str().starts_with(class)))
    }
}

/// A table of a subscription.
#[derive(Clone, Debug)]
pub struct SubscribedTable {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub state: TableState,
    /// Rows of the initial copy so far.
    pub copied_rows: u64,
    /// The size of the rows copied so far, in the text format of COPY.
    pub copied_bytes: u64,
}

/// The stage of a table's initial copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableState {
    Waiting,
    /// The table is being copied by this session.
    Copying(u32),
    /// The initial copy is complete. It holds the commits below this position, which is zero for a table that was not
    /// to be copied.
    Ready(Lsn),
}

/// The request for the committed subscriptions of all databases.
pub struct ListSubscriptions;

impl ServiceRequest for ListSubscriptions {
    type Answer = Vec<SubscriptionStatus>;

    fn without_service() -> Result<Self::Answer> {
        Ok(Vec::new())
    }
}

/// A service request that asks whether a subscription belongs to another branch or store.
pub struct IsDetached {
    /// The OID of the subscription.
    pub subscription: u32,
}

impl ServiceRequest for IsDetached {
    type Answer = bool;

    fn without_service() -> Result<Self::Answer> {
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_of_a_retained_error_is_bounded() {
        let failure = |text: &str| SubscriptionError {
            error: SqlError::new(SqlState::RAISE_EXCEPTION, text).with_detail(text).with_hint(text).with_context(text),
            table: Some(text.to_owned()),
            key: Some(text.to_owned()),
            lsn: None,
        };
        let longest = "a".repeat(MAX_ERROR_TEXT_BYTES);
        let start = &longest[1..];
        for (given, kept) in [(longest.clone(), longest.clone()), (format!("{start}é"), format!("{start}..."))] {
            let found = failure(&given).abridged();
            let expected = failure(&kept);
            assert_eq!((found.error, found.table, found.key), (expected.error, expected.table, expected.key));
        }
    }
}
