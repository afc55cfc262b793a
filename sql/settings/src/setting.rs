//! The definition of one setting: its values, who may change it, and its effect.

/// The value type of a setting.
#[derive(Clone, Copy, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum Kind {
    Bool,
    /// A whole number, stored in `unit`.
    Integer {
        min: i64,
        max: i64,
        unit: Unit,
    },
    /// A number that may have a fraction, stored in `unit`.
    Real {
        min: f64,
        max: f64,
        unit: Unit,
    },
    /// One of these words.
    Enum(&'static [&'static str]),
    Text,
    /// A position in the log, or nothing.
    Lsn,
    /// The name of an encoding, which is checked and normalised in `values.rs`.
    Encoding,
    TimeZone,
    DateStyle,
    SearchPath,
    /// Any number of these words, separated by commas.
    Words(&'static [&'static str]),
}

/// Units of whole numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Unit {
    None,
    Milliseconds,
    Bytes,
    Kilobytes,
    Megabytes,
    Seconds,
    /// Pages of 8 kB.
    Pages,
}

impl Unit {
    /// Returns the unit as `pg_settings.unit` shows it.
    pub fn as_str(self) -> Option<&'static str> {
        match self {
            Unit::None => None,
            Unit::Milliseconds => Some("ms"),
            Unit::Bytes => Some("B"),
            Unit::Kilobytes => Some("kB"),
            Unit::Megabytes => Some("MB"),
            Unit::Seconds => Some("s"),
            Unit::Pages => Some("8kB"),
        }
    }
}

/// The context required to change a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// The setting describes the server, and cannot be changed by SET.
    Internal,
    /// The setting cannot be changed by SET. PostgreSQL reads it when the server starts.
    Postmaster,
    /// The setting cannot be changed by SET. PostgreSQL reads it from its configuration file.
    Sighup,
    /// Superusers may choose the value with which a session begins.
    SuperuserBackend,
    /// The setting is part of a budget. Only ALTER ROLE sets it, and a session merely shows it.
    Role,
    /// Superusers only.
    Superuser,
    /// Any session.
    User,
}

impl Context {
    /// Returns the context as `pg_settings.context` shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Context::Internal => "internal",
            Context::Postmaster => "postmaster",
            Context::SuperuserBackend => "superuser-backend",
            Context::Sighup | Context::Role => "sighup",
            Context::Superuser => "superuser",
            Context::User => "user",
        }
    }
}

/// The effect of a setting. Every setting declares one, and the reference page is grouped by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Every value does what the description says.
    Full,
    /// The value describes the server, and no statement can change it.
    Fixed,
    /// Only these values are implemented; other valid ones are refused with 0A000.
    Limited(&'static [&'static str]),
    /// A tuning hint that is accepted and has no effect. Never for security, integrity or locking.
    None,
}

/// The definition of one setting (GUC).
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// Name, as `SHOW` prints it.
    pub name: &'static str,
    /// The kind of values that the setting accepts.
    pub kind: Kind,
    /// The setting's value at the start of a session.
    pub default: &'static str,
    pub context: Context,
    pub effect: Effect,
    /// Whether the setting is reported to the client by ParameterStatus.
    pub report: bool,
    /// A one-sentence description of the setting.
    pub description: &'static str,
}

impl Definition {
    /// Defines a setting that any session may change, and that is not reported to the client.
    pub(super) const fn new(
        name: &'static str,
        kind: Kind,
        default: &'static str,
        effect: Effect,
        description: &'static str,
    ) -> Self {
        Self { name, kind, default, context: Context::User, effect, report: false, description }
    }

    /// Returns whether the setting is a mode of the current transaction rather than session state.
    pub fn is_transaction_mode(&self) -> bool {
        matches!(self.name, "transaction_isolation" | "transaction_read_only" | "transaction_deferrable")
    }
}

pub(super) const fn superuser(definition: Definition) -> Definition {
    Definition { context: Context::Superuser, ..definition }
}

pub(super) const fn of_server(definition: Definition) -> Definition {
    Definition { context: Context::Sighup, ..definition }
}

pub(super) const fn at_start(definition: Definition) -> Definition {
    Definition { context: Context::Postmaster, ..definition }
}

pub(super) const fn at_login(definition: Definition) -> Definition {
    Definition { context: Context::SuperuserBackend, ..definition }
}

pub(super) const MAX_INTEGER: i64 = i32::MAX as i64;

pub(super) const fn real(min: f64, max: f64, unit: Unit) -> Kind {
    Kind::Real { min, max, unit }
}

pub(super) const fn integer(min: i64, max: i64, unit: Unit) -> Kind {
    Kind::Integer { min, max, unit }
}

pub(super) const fn reported(definition: Definition) -> Definition {
    Definition { report: true, ..definition }
}

pub(super) const LOG_LEVELS: Kind = Kind::Enum(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "info", "notice", "warning", "error", "log", "fatal", "panic",
]);
