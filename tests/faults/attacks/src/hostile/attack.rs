//! The input that one seed of the hostile generator gives.

use std::fmt;

use crate::abridged;

/// The name of an attack's file in the server's own store.
pub(super) const FILE: &str = "input";

/// One statement of an attack.
pub(super) enum Step {
    /// A statement of the hostile role that gets time to finish. If it fails, the attack ends.
    Prepare(String),
    /// A statement of the hostile role that is soon stopped. It may fail.
    Provoke(String),
    /// A statement of the role that reads slots. It gets time to finish, and must not fail.
    Consume(String),
    /// A statement of the role that reads slots, which is soon stopped. It may fail.
    ProvokeConsumer(String),
}

impl Step {
    pub(super) fn sql(&self) -> &str {
        match self {
            Step::Prepare(sql) | Step::Provoke(sql) | Step::Consume(sql) | Step::ProvokeConsumer(sql) => sql,
        }
    }
}

/// A file that is put into the store before the first statement.
pub(super) struct File {
    pub(super) bytes: Vec<u8>,
    /// Its contents, for the reader of a finding.
    pub(super) description: String,
}

/// Statements, and the file that they read.
pub(super) struct Attack {
    pub(super) file: Option<File>,
    pub(super) steps: Vec<Step>,
}

impl Attack {
    /// An attack without a file.
    pub(super) fn of(steps: Vec<Step>) -> Attack {
        Attack { file: None, steps }
    }
}

impl fmt::Display for Attack {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        if let Some(file) = &self.file {
            writeln!(
                formatter,
                "    -- store://{FILE} has {} bytes: {}",
                file.bytes.len(),
                abridged(&file.description)
            )?;
        }
        self.steps.iter().try_for_each(|step| writeln!(formatter, "    {};", abridged(step.sql())))
    }
}
