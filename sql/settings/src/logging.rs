//! Settings of the statement log.

/// The decoded settings of the statement log.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogSettings {
    /// Statements up to this class are logged when they start.
    pub statements: Option<StatementClass>,
    pub min_duration_ms: Option<u64>,
    pub durations: bool,
    pub errors: bool,
    pub lock_waits: bool,
    pub login: LoginSteps,
}

/// The steps of a login that `log_connections` names.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoginSteps {
    pub receipt: bool,
    pub authentication: bool,
    pub authorization: bool,
}

/// The classes of `log_statement`. Each level includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatementClass {
    Definition,
    Modification,
    Other,
}
