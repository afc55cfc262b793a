//! Types shared with the wire protocol: value formats, severities, transaction status.

use alluvium_base::store::IsolationLevel;

/// Format of a parameter or result column on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(i16)]
pub enum Format {
    /// The text representation, as `psql` prints it.
    #[default]
    Text = 0,
    /// The type's binary representation.
    Binary = 1,
}

impl Format {
    /// Returns the format of the column at `position`. An empty list means text for all columns, and a single format
    /// applies to all.
    pub fn of_column(formats: &[Format], position: usize) -> Format {
        match formats {
            [] => Format::Text,
            [all] => *all,
            each => each.get(position).copied().unwrap_or_default(),
        }
    }
}

/// Severity of a message to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Severity {
    Debug,
    Log,
    /// Sent whatever `client_min_messages` says.
    Info,
    Notice,
    Warning,
    Error,
    /// The session ends.
    Fatal,
}

impl Severity {
    /// Returns the name of the severity in the wire protocol.
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Debug => "DEBUG",
            Severity::Log => "LOG",
            Severity::Info => "INFO",
            Severity::Notice => "NOTICE",
            Severity::Warning => "WARNING",
            Severity::Error => "ERROR",
            Severity::Fatal => "FATAL",
        }
    }
}

/// Transaction status of ReadyForQuery; discriminants are the bytes on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum TransactionStatus {
    /// Outside a transaction block.
    Idle = b'I',
    /// In a transaction block.
    InTransaction = b'T',
    /// In a failed transaction block. Only statements that end the block are accepted.
    Failed = b'E',
}

/// The name that `transaction_isolation` shows.
pub(crate) fn isolation_name(isolation: IsolationLevel) -> &'static str {
    match isolation {
        IsolationLevel::ReadCommitted => "read committed",
        IsolationLevel::ReadUncommitted => "read uncommitted",
        IsolationLevel::RepeatableRead => "repeatable read",
        IsolationLevel::Serializable => "serializable",
    }
}
