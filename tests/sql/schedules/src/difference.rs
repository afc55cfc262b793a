//! The first point at which the two servers behave differently in a schedule.

use std::fmt;

use tokio_postgres::error::SqlState;

use crate::schedule::{OBSERVER, Step};
use crate::server::Outcome;

/// The kinds of differences, most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Contents,
    Deadlock,
    Answer,
    MissingDeadlock,
    Wait,
    MissingWait,
    LockedRows,
}

impl fmt::Display for Kind {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(match self {
            Kind::Contents => "other contents at the end",
            Kind::Deadlock => "a deadlock that the reference lacks",
            Kind::Answer => "another answer",
            Kind::MissingDeadlock => "a deadlock that only the reference has",
            Kind::Wait => "a wait that the reference lacks",
            Kind::MissingWait => "a wait that only the reference has",
            Kind::LockedRows => "other locked rows",
        })
    }
}

/// A statement with different outcomes.
#[derive(Clone, Debug)]
pub(crate) struct Difference {
    pub(crate) step: Step,
    /// The outcome on the reference.
    pub(crate) expected: Outcome,
    /// The outcome on the candidate.
    pub(crate) found: Outcome,
    /// The `locktype` in `pg_locks` that the statement waits for on the reference. It is empty if it does not wait.
    pub(crate) awaited_lock_type: String,
    /// The number of rows for which a session on the reference is first in the queue.
    pub(crate) queued_rows: usize,
    /// Whether the reference has a deadlock once its other sessions have rolled back, while this statement and that of the latest
    /// step are both still waiting.
    pub(crate) deadlocks_later: bool,
    /// The steps up to the difference, in the order in which they ran.
    pub(crate) history: Vec<Step>,
}

impl Difference {
    pub(crate) fn kind(&self) -> Kind {
        match (&self.expected, &self.found) {
            (_, found) if found.is_error(&SqlState::T_R_DEADLOCK_DETECTED) => Kind::Deadlock,
            (expected, _) if expected.is_error(&SqlState::T_R_DEADLOCK_DETECTED) => Kind::MissingDeadlock,
            (_, Outcome::Waits) => Kind::Wait,
            (Outcome::Waits, _) => Kind::MissingWait,
            _ if self.step.session != OBSERVER => Kind::Answer,
            _ if self.step.statement.ends_with("SKIP LOCKED") => Kind::LockedRows,
            _ => Kind::Contents,
        }
    }

    /// Whether the statement is that of the latest step, and not one that has waited since an earlier step.
    pub(crate) fn is_of_latest_step(&self) -> bool {
        self.history.last() == Some(&self.step)
    }

    /// Whether the statement runs under REPEATABLE READ, and another session has run a statement that can free a key.
    pub(crate) fn follows_removal_of_key(&self) -> bool {
        let session = self.step.session;
        let Some(begin) = self.history.iter().rposition(|step| step.session == session && step.begins_block()) else {
            return false;
        };
        let may_free_key = |step: &Step| {
            ["DELETE", "SET id =", "SET code =", "SET live ="].iter().any(|words| step.statement.contains(words))
        };
        self.history[begin].statement.ends_with("REPEATABLE READ")
            && self.history.iter().any(|step| step.session != session && may_free_key(step))
    }

    /// Whether this is a probe to which the candidate has returned all rows of the reference, and further ones.
    pub(crate) fn locks_fewer_rows(&self) -> bool {
        let (Outcome::Answer(expected), Outcome::Answer(found)) = (&self.expected, &self.found) else { return false };
        let is_returned = |row| row == "#0" || found.split("; ").any(|other| other == row);
        self.kind() == Kind::LockedRows && expected.split("; ").all(is_returned)
    }

    /// The number of rows that the candidate has returned beyond those of the reference.
    pub(crate) fn further_rows(&self) -> usize {
        let rows = |outcome: &Outcome| outcome.text().split("; ").filter(|row| *row != "#0").count();
        rows(&self.found).saturating_sub(rows(&self.expected))
    }

    /// A short description, which differences of one cause tend to share.
    pub(crate) fn signature(&self) -> String {
        let class = |outcome: &Outcome| match outcome {
            Outcome::Answer(_) => "an answer".to_owned(),
            _ => outcome.text().to_owned(),
        };
        match self.kind() {
            // The victim differs from run to run, but the step that completes the cycle does not.
            Kind::Deadlock | Kind::MissingDeadlock => command(self.history.last().expect("a step has run")),
            Kind::LockedRows => {
                let amount = if self.locks_fewer_rows() { "fewer" } else { "further" };
                format!("{}: {amount} rows are locked", self.step.statement)
            }
            _ => format!("{}: {} instead of {}", command(&self.step), class(&self.found), class(&self.expected)),
        }
    }
}

/// The first word of a statement, with the action of its ON CONFLICT clause.
fn command(step: &Step) -> String {
    let first_word = step.statement.split(' ').next().unwrap_or_default();
    let action = ["DO NOTHING", "DO UPDATE"].into_iter().find(|action| step.statement.contains(action));
    action.map_or(first_word.to_owned(), |action| format!("{first_word} … {action}"))
}
