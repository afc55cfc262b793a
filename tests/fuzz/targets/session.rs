//! Sessions for the targets that reach their code through SQL.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::OutputColumn;
use alluvium_session::{ConnectionRequest, Format, RowSink, Server, Session};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, text};

use super::accepted;

/// A session of the superuser.
pub(super) fn connect(server: &Arc<Server>) -> Session {
    let request =
        ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
    server.connect(request).expect("postgres may connect")
}

/// The values of statements that run in one transaction, or `None` after an error that blames the input.
#[track_caller]
pub(super) fn attempt(session: &mut Session, script: &str) -> Option<Vec<Option<String>>> {
    let values = accepted(run(session, script));
    if values.is_none() {
        session.statement_failed();
    }
    session.end_statement_group().expect("the session goes on");
    values.map(|values| values.0)
}

/// Asserts that a condition of SQL is true.
#[track_caller]
pub(super) fn assert_true(session: &mut Session, condition: &str) {
    assert_eq!(attempt(session, &format!("SELECT {condition}")), Some(vec![Some("t".to_owned())]), "{condition}");
}

/// A constant of the type `text`.
pub(super) fn text_constant(text: &str) -> String {
    format!("'{}'::text", text.replace('\'', "''"))
}

/// Runs statements. After an error, the caller must tell the session that the statement has failed.
pub(super) fn run(session: &mut Session, script: &str) -> Result<Values> {
    let mut values = Values::default();
    for statement in session.parse_script(script)? {
        session.run_statement(statement)?;
        session.fetch_simple(&mut values)?;
    }
    Ok(values)
}

/// The values of all rows, as text.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Values(pub(super) Vec<Option<String>>);

impl RowSink for Values {
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], _: &[Format], eval: &EvalContext) -> Result<bool> {
        for (value, column) in row.iter().zip(columns) {
            self.0.push((!value.is_null()).then(|| text::to_string(value, column.data_type, eval)).transpose()?);
        }
        Ok(true)
    }
}
