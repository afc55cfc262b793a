//! DO: blocks of PL/pgSQL as migrations write them: SQL statements, IF, PERFORM, EXECUTE, RAISE, and EXCEPTION. Variables and
//! loops are 0A000.

use std::sync::Arc;

use syntax::ast::{Do, ParsedStatement, PlBlock, PlHandler, PlStatement, RaiseLevel};

use super::portal::Portal;
use super::{Fetched, Format, RowSink, Session, Severity};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::plan::OutputColumn;
use crate::types::{DataType, Datum, text};

/// Keeps the first value of the first row, as text.
#[derive(Default)]
struct FirstValue {
    rows: u64,
    value: Option<String>,
}

impl RowSink for FirstValue {
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], _: &[Format], eval: &EvalContext) -> Result<bool> {
        if self.rows == 0
            && let (Some(value), Some(column)) = (row.first().filter(|value| !value.is_null()), columns.first())
        {
            self.value = Some(text::to_string(value, column.data_type, eval)?);
        }
        self.rows += 1;
        Ok(true)
    }
}

impl Session {
    /// Runs a DO statement of the query string `source`.
    pub(super) fn run_do(&mut self, code: &Do, source: &str) -> Result<()> {
        if code.language.as_deref().is_some_and(|language| language != "plpgsql") {
            return Err(SqlError::unsupported("A DO block in this language"));
        }
        // Positions in the body mean something to the client only if the query string has the body without escapes.
        let block = syntax::parse_plpgsql(&code.body).map_err(|error| {
            match (error.fields().position, source.find(&code.body)) {
                (Some(position), Some(start)) => error.at(source[..start].chars().count() as u32 + position),
                _ => error.without_position(),
            }
        })?;
        self.run_block(&block).map_err(SqlError::without_position)
    }

    fn run_block(&mut self, block: &PlBlock) -> Result<()> {
        if block.handlers.is_empty() {
            return self.run_steps(&block.statements);
        }
        let error = match self.undoable(|session| session.run_steps(&block.statements)) {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        let catches = |handler: &&PlHandler| handler.conditions.iter().any(|set| set.matches(error.state()));
        match block.handlers.iter().find(catches) {
            Some(handler) => self.run_steps(&handler.statements),
            None => Err(error),
        }
    }

    fn run_steps(&mut self, steps: &[PlStatement]) -> Result<()> {
        crate::stack::check()?;
        steps.iter().try_for_each(|step| self.run_step(step))
    }

    fn run_step(&mut self, step: &PlStatement) -> Result<()> {
        match step {
            PlStatement::Null => Ok(()),
            PlStatement::Perform(query) => self.run_inner(query.clone()).map(drop),
            PlStatement::Sql(statement) => {
                if self.run_inner(statement.clone())?.rows > 0 {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, "query has no destination for result data")
                        .with_hint("If you want to discard the results of a SELECT, use PERFORM instead."));
                }
                Ok(())
            }
            PlStatement::Execute(expression) => match self.value_of(expression)? {
                Some(text) => {
                    self.parse_script(&text)?.into_iter().try_for_each(|parsed| self.run_inner(parsed).map(drop))
                }
                None => {
                    let message = "query string argument of EXECUTE is null";
                    Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
                }
            },
            PlStatement::Raise { level, format, values } => {
                let mut message = String::new();
                let mut values = values.iter();
                let mut parts = format.split('%');
                message.push_str(parts.next().unwrap_or_default());
                for part in parts {
                    let value = values.next().map(|value| self.value_of(value)).transpose()?;
                    message.push_str(&value.flatten().unwrap_or_else(|| "<NULL>".to_owned()));
                    message.push_str(part);
                }
                let (severity, state) = match level {
                    RaiseLevel::Exception => return Err(SqlError::new(SqlState::RAISE_EXCEPTION, message)),
                    RaiseLevel::Warning => (Severity::Warning, SqlState::WARNING),
                    _ => (Severity::Notice, SqlState::SUCCESSFUL_COMPLETION),
                };
                self.notify(severity, SqlError::new(state, message));
                Ok(())
            }
            PlStatement::If { branches, otherwise } => {
                for (condition, steps) in branches {
                    if self.holds(condition)? {
                        return self.run_steps(steps);
                    }
                }
                self.run_steps(otherwise)
            }
            PlStatement::Block(block) => self.run_block(block),
        }
    }

    /// Whether a condition is true. A value of another type is converted through its text.
    fn holds(&mut self, condition: &ParsedStatement) -> Result<bool> {
        let Some(value) = self.value_of(condition)? else { return Ok(false) };
        Ok(matches!(text::parse(&value, DataType::BOOL, &self.context.eval_context())?, Datum::Bool(true)))
    }

    fn value_of(&mut self, expression: &ParsedStatement) -> Result<Option<String>> {
        let found = self.run_inner(expression.clone())?;
        if found.rows > 1 {
            return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row"));
        }
        Ok(found.value)
    }

    /// Runs a statement inside of another one.
    fn run_inner(&mut self, mut parsed: ParsedStatement) -> Result<FirstValue> {
        let mut found = FirstValue::default();
        parsed.in_implicit_block = true;
        let prepared = Arc::new(self.prepare_parsed(Some(parsed), &[])?);
        // A DO inside of a DO has a portal of its own.
        let name = format!("\0inner {}", self.portals.len());
        self.portals.insert(name.clone(), Portal::new(prepared, Arc::from([]), Vec::new()));
        let ended = loop {
            match self.fetch(&name, &mut u64::MAX.clone(), &mut found) {
                Ok(Fetched::Paused) => {}
                Ok(Fetched::Complete(_) | Fetched::Empty | Fetched::Suspended) => break Ok(()),
                Ok(Fetched::CopyIn { .. } | Fetched::CopyOut { .. }) => {
                    break Err(SqlError::unsupported("COPY to or from the client in a DO block"));
                }
                Err(error) => break Err(error),
            }
        };
        self.portals.remove(&name);
        ended.map(|()| found)
    }

    /// Runs a part of a statement. What it has done is taken back if it fails, and the transaction goes on.
    fn undoable(&mut self, run: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let transaction = self.transaction()?;
        let settings = self.context.settings.lock().clone();
        let (catalog_mark, constraints_mark) = (self.context.catalog_mark(), self.deferred.mark());
        let savepoint = transaction.savepoint();
        let portals: Vec<String> = self.portals.keys().cloned().collect();
        let result = run(self);
        if result.is_err() {
            self.portals.retain(|name, _| portals.contains(name));
            transaction.rollback_to(savepoint);
            self.context.settings.lock().rollback_to(&settings);
            self.context.rollback_catalog_to(catalog_mark);
            self.deferred.rollback_to(constraints_mark);
        }
        transaction.release(savepoint);
        result
    }
}
