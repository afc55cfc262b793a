//! A step of a run: one statement on one connection, with the rules for comparing its outcomes.

use std::fmt;

/// Role of each connection.
pub const CONNECTIONS: &[&str] = &["postgres", "postgres", "alice"];

/// Protocol of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Way {
    /// One Query message.
    #[default]
    Simple,
    /// Parse once for each text, then Bind and Execute, with binary results.
    Extended,
    /// A Query message that may wait for a lock. The run continues once the statement has ended or waits.
    Start,
    /// No message: collects the outcome of the connection's [`Way::Start`].
    Finish,
}

/// One request of a client.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Step {
    /// Position in [`CONNECTIONS`].
    pub connection: usize,
    pub way: Way,
    pub text: String,
    /// Types that the client gives for parameters; 0 leaves one to the server.
    pub types: Vec<u32>,
    /// Their values as text.
    pub parameters: Vec<Option<String>>,
    /// The order of the rows is compared, too.
    pub is_ordered: bool,
    /// The step has no lasting effect, so the run can continue after a difference.
    pub is_probe: bool,
    /// The statement has constants that may not fit their column. PostgreSQL converts them while it plans. Alluvium does so for the
    /// first row, after it has checked privileges.
    pub has_unchecked_constants: bool,
    /// SQLSTATEs that Alluvium may raise whatever PostgreSQL answers.
    pub alluvium_may_raise: Vec<String>,
    /// SQLSTATEs that PostgreSQL may raise whatever Alluvium answers.
    pub postgres_may_raise: Vec<String>,
}

/// The answer of one server to a step.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// Success, with the number of rows that were returned or changed.
    Done { columns: String, count: u64, rows: Vec<String> },
    /// An error. Its message is shown but not compared.
    Failed { state: String, message: String },
    /// The statement waits for a lock of another connection of the run.
    Blocked,
    /// The connection was lost, or the server did not answer.
    Lost(String),
}

/// The result of comparing two outcomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Same,
    /// Different in a way that the step allows.
    Tolerated,
    Different,
}

impl Step {
    /// A statement by the simple protocol, with no difference allowed.
    pub fn simple(connection: usize, text: &str) -> Step {
        Step { connection, text: text.to_owned(), ..Step::default() }
    }

    /// Compares the outcomes of this step.
    pub fn verdict(&self, alluvium: &Outcome, postgres: &Outcome) -> Verdict {
        use Outcome::{Blocked, Done, Failed, Lost};
        let raises = |outcome: &Outcome, states: &[String]| states.iter().any(|state| outcome.state() == Some(state));
        // Of two constants that do not fit, either may be reported.
        let stored_no_row = matches!(alluvium, Done { count: 0, .. })
            || matches!(alluvium.state(), Some("22001" | "22003"))
            || alluvium.state() == Some("42501") && CONNECTIONS[self.connection] != "postgres";
        match (alluvium, postgres) {
            (Blocked | Lost(_), _) | (_, Blocked | Lost(_)) => Verdict::Different,
            (Failed { state, .. }, _) if state.starts_with("XX") => Verdict::Different,
            (Failed { state: ours, .. }, Failed { state, .. }) if ours == state => Verdict::Same,
            (Done { columns, count, rows }, Done { columns: their_columns, count: their_count, rows: their_rows })
                if (columns, count, rows) == (their_columns, their_count, their_rows) =>
            {
                Verdict::Same
            }
            (_, Failed { state, .. }) if self.has_unchecked_constants && stored_no_row && state.starts_with("22") => {
                Verdict::Tolerated
            }
            _ if raises(alluvium, &self.alluvium_may_raise) || raises(postgres, &self.postgres_may_raise) => {
                Verdict::Tolerated
            }
            _ => Verdict::Different,
        }
    }
}

impl Outcome {
    /// Success without rows.
    pub const EMPTY: Outcome = Outcome::Done { columns: String::new(), count: 0, rows: Vec::new() };

    /// The SQLSTATE of an error.
    pub fn state(&self) -> Option<&str> {
        match self {
            Outcome::Failed { state, .. } => Some(state),
            _ => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "/* {} {} */ {};", self.connection, CONNECTIONS[self.connection], self.text)?;
        match self.way {
            Way::Simple => Ok(()),
            Way::Extended => write!(out, " -- prepared, types {:?} parameters {:?}", self.types, self.parameters),
            Way::Start => write!(out, " -- may wait"),
            Way::Finish => write!(out, " -- the answer to the statement that may have waited"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Done { columns, count, rows } => write!(out, "({columns}) {count}: {:.2000}", rows.join("; ")),
            Outcome::Failed { state, message } => write!(out, "error {state}: {message}"),
            Outcome::Blocked => write!(out, "waits for a lock"),
            Outcome::Lost(reason) => write!(out, "no answer: {reason}"),
        }
    }
}

#[test]
fn a_missing_privilege_is_not_the_same_as_another_error() {
    let failed = |state: &str| Outcome::Failed { state: state.to_owned(), message: String::new() };
    for (connection, alluvium, postgres, expected) in [
        (2, "42501", "42501", Verdict::Same),
        (2, "42501", "22001", Verdict::Tolerated),
        (0, "42501", "22001", Verdict::Different),
        (0, "22001", "22003", Verdict::Tolerated),
        (0, "22001", "23505", Verdict::Different),
        (2, "42501", "23505", Verdict::Different),
        (2, "23505", "42501", Verdict::Different),
        (2, "22P02", "42501", Verdict::Different),
        (2, "XX000", "42501", Verdict::Different),
    ] {
        let step = Step { has_unchecked_constants: true, ..Step::simple(connection, "") };
        assert_eq!(step.verdict(&failed(alluvium), &failed(postgres)), expected, "{alluvium} beside {postgres}");
    }
}
