//! DO: blocks of PL/pgSQL as migrations write them: SQL statements, IF, PERFORM, EXECUTE, RAISE, and EXCEPTION. Variables and
//! loops are 0A000.

use std::sync::Arc;

use syntax::ast::{Do, ParsedStatement, PlBlock, PlHandler, PlStatement, RaiseLevel};

use super::Severity;
use super::nested::{Nested, NestedStatement};
use crate::error::{Result, SqlError, SqlState};
use crate::types::{DataType, Datum, Row, text};

/// The first value of the first row, as text.
#[derive(Default)]
struct FirstValue {
    rows: u64,
    value: Option<String>,
}

impl Nested<'_> {
    /// Runs a DO statement of the query string `source`.
    pub fn run_do(&mut self, code: &Do, source: &str) -> Result<()> {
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
        self.run_block(&block)
            .map_err(|error| error.add_context("PL/pgSQL function inline_code_block").without_position())
    }

    fn run_block(&mut self, block: &PlBlock) -> Result<()> {
        if block.handlers.is_empty() {
            return self.run_steps(&block.statements);
        }
        let error = match self.run_subtransaction(&block.statements) {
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
                Some(text) => syntax::parse(&text)?.into_iter().try_for_each(|parsed| self.run_inner(parsed).map(drop)),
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
                self.runner.context.notify(severity, SqlError::new(state, message));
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
        Ok(matches!(text::parse(&value, DataType::BOOL, &self.runner.context.eval_context())?, Datum::Bool(true)))
    }

    fn value_of(&mut self, expression: &ParsedStatement) -> Result<Option<String>> {
        let found = self.run_inner(expression.clone())?;
        if found.rows > 1 {
            return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row"));
        }
        Ok(found.value)
    }

    /// Runs one SQL statement in a frame of its own.
    fn run_inner(&mut self, parsed: ParsedStatement) -> Result<FirstValue> {
        let statement = NestedStatement::new(parsed, Vec::new(), Arc::default());
        self.first_value(&statement)
            .map_err(|error| error.add_context(format!("SQL statement \"{}\"", statement.parsed.text)))
    }

    fn first_value(&mut self, statement: &NestedStatement) -> Result<FirstValue> {
        let (mut rows, mut row, mut found) = (self.run(statement, Arc::from([]))?, Row::new(), FirstValue::default());
        while rows.next(&mut row)? {
            if let (0, Some(value), Some([column, ..])) = (found.rows, row.first(), rows.columns.as_deref())
                && !value.is_null()
            {
                found.value = Some(text::to_string(value, column.data_type, &self.eval)?);
            }
            found.rows += 1;
        }
        Ok(found)
    }

    /// Runs the body of a block with exception handlers. If it fails, its work is undone and the transaction goes on.
    fn run_subtransaction(&mut self, steps: &[PlStatement]) -> Result<()> {
        self.begin_subtransaction();
        let result = self.run_steps(steps);
        self.end_subtransaction(result.is_ok());
        result
    }
}
