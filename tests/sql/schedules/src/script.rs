//! The record of a schedule's run on the reference, in the form of the scripts in `tests/sql/interleavings`.

use std::collections::BTreeSet;

use crate::difference::Difference;
use crate::schedule::{OBSERVER, SESSION_NAMES, Schedule, Step};
use crate::schema::DROP_TABLES;
use crate::server::{Outcome, Outcomes, PLAN_SETTINGS};

/// The steps that have run, with the reference's outcomes.
#[derive(Default)]
pub(crate) struct Script {
    lines: Vec<String>,
    sessions: BTreeSet<usize>,
}

impl Script {
    /// Adds a step, and the answers of the waiting statements that it has ended.
    pub(crate) fn record(&mut self, step: &Step, outcomes: &Outcomes) {
        self.sessions.insert(step.session);
        let line = format!("{}: {}", SESSION_NAMES[step.session], step.statement);
        let is_query = ["SELECT", "INSERT", "UPDATE", "DELETE", "MERGE", "WITH"]
            .iter()
            .any(|command| step.statement.starts_with(command));
        self.lines.push(match &outcomes[&step.session] {
            Outcome::Answer(_) if !is_query => line,
            outcome => format!("{line} => {}", outcome.text()),
        });
        for (session, outcome) in outcomes {
            if *session != step.session && !matches!(outcome, Outcome::Waits) {
                self.lines.push(format!("{}: => {}", SESSION_NAMES[*session], outcome.text()));
            }
        }
    }

    /// Adds a comment with the candidate's outcome of the latest step.
    pub(crate) fn mark(&mut self, difference: &Difference) {
        let name = SESSION_NAMES[difference.step.session];
        if !difference.is_of_latest_step() && matches!(difference.expected, Outcome::Waits) {
            self.lines.push(format!("{name}: => waits"));
        }
        self.lines.push(format!("# The candidate's outcome for {name}: {}", difference.found));
    }

    /// The whole script, which creates its tables and drops them.
    pub(crate) fn text(&self, schedule: &Schedule) -> String {
        let observer = SESSION_NAMES[OBSERVER];
        let mut lines = vec![format!("{observer}: {}", schedule.layout.create_tables())];
        let setup = schedule.definitions.iter().chain(&schedule.rows);
        lines.extend(setup.map(|statement| format!("{observer}: {statement}")));
        lines.extend(self.sessions.iter().map(|session| format!("{}: {PLAN_SETTINGS}", SESSION_NAMES[*session])));
        lines.extend(self.lines.iter().cloned());
        lines.push(format!("{observer}: {DROP_TABLES}\n"));
        lines.join("\n")
    }
}
