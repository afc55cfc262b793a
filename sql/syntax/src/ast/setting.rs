//! SET and RESET, as statements and as clauses.
//!
//! The forms with keywords name ordinary settings here: `SET TIME ZONE` is `timezone`, `SET SCHEMA` is `search_path`.

use super::{OptionValue, TransactionModes};

/// `SET [SESSION | LOCAL] …`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Set {
    /// `LOCAL`: until the end of the transaction.
    pub local: bool,
    /// The change.
    pub action: SetAction,
}

/// The change that a SET statement makes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SetAction {
    /// `name TO value`. The parts of the name are joined by dots.
    Setting { name: String, value: SettingValue },
    /// `TRANSACTION modes`.
    Transaction(TransactionModes),
    /// `SESSION CHARACTERISTICS AS TRANSACTION modes`.
    SessionCharacteristics(TransactionModes),
    /// `TRANSACTION SNAPSHOT 'identifier'`.
    Snapshot(String),
}

/// The value that a setting is given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingValue {
    /// `TO DEFAULT`.
    Default,
    /// `FROM CURRENT`.
    Current,
    /// One or more words, strings and numbers.
    List(Vec<OptionValue>),
}

/// The SET or RESET clause of a role, a database or a routine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SettingClause {
    Set { name: String, value: SettingValue },
    Reset(String),
    ResetAll,
}
