//! `ON_ERROR ignore`: the rows that COPY FROM skips because a type refuses one of their values.

use alluvium_base::error::{SqlError, SqlState};
use alluvium_types::functions::EvalContext;

use super::{BadRow, IgnoreErrors, LogVerbosity};

const REASON: &str = "due to data type incompatibility";

/// The count of one statement's skipped rows, in all its files.
pub(super) struct SkippedRows {
    options: IgnoreErrors,
    count: u64,
}

impl SkippedRows {
    pub(super) fn new(options: IgnoreErrors) -> Self {
        Self { options, count: 0 }
    }

    /// Counts a bad row if it can be skipped. Otherwise returns it as the statement's error. Exceeding REJECT_LIMIT
    /// fails with 22P02.
    pub(super) fn skip(&mut self, bad: BadRow, line: u64, eval: &EvalContext) -> Result<(), BadRow> {
        let Some((name, value)) = bad.column.as_ref().filter(|_| is_refused_value(&bad.error)) else { return Err(bad) };
        self.count += 1;
        if self.options.verbosity == LogVerbosity::Verbose {
            notice(format!("skipping row {REASON} at line {line} for column \"{name}\"{value}"), eval);
        }
        let Some(limit) = self.options.limit.filter(|limit| self.count > *limit) else { return Ok(()) };
        let message = format!("skipped more than REJECT_LIMIT ({limit}) rows {REASON}");
        Err(BadRow { error: SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message), ..bad })
    }

    /// Reports the number of skipped rows to the client.
    pub(super) fn report(&self, eval: &EvalContext) {
        if self.count > 0 && self.options.verbosity != LogVerbosity::Silent {
            let rows = if self.count == 1 { "row was" } else { "rows were" };
            notice(format!("{} {rows} skipped {REASON}", self.count), eval);
        }
    }
}

fn notice(message: String, eval: &EvalContext) {
    eval.notice(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
}

/// Whether an error in reading a field says only that its type or domain has no such value.
fn is_refused_value(error: &SqlError) -> bool {
    let is_of_value = ["22", "23", "42", "3F"].iter().any(|class| error.code().starts_with(class));
    // The file's encoding, a division in a domain's check, and a schema that the role may not use.
    let is_other = matches!(error.code(), "22021" | "22P05" | "22012" | "42501");
    // A routine that has failed may have written rows, and only the statement's failure undoes them.
    let is_of_routine = error.fields().context.as_deref().is_some_and(|context| context.contains(" function "));
    is_of_value && !is_other && !is_of_routine
}
