//! DO: blocks of PL/pgSQL as migrations write them: SQL statements, IF, PERFORM, EXECUTE, RAISE, and EXCEPTION. Variables and
//! loops are 0A000.
//!
//! The runner executes the statements. Those that use cursors or prepared statements go back to the session.

use std::sync::Arc;

use syntax::ast::{Do, ParsedStatement, PlBlock, PlHandler, PlStatement, RaiseLevel, Set, SetAction, Statement};

use super::portal::Portal;
use super::prepared::is_plannable;
use super::runner::{Frame, Runner};
use super::{Fetched, Format, RowSink, Scope, Session, Severity};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::plan::OutputColumn;
use crate::types::{DataType, Datum, Row, text};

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

impl Runner {
    /// Runs a DO statement of the query string `source`.
    pub fn run_do(&self, code: &Do, source: &str, session: &mut Session) -> Result<()> {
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
        let frame = Frame { role: None, context: &|| "PL/pgSQL function inline_code_block".to_owned() };
        self.in_frame(frame, || Interpreter { runner: self, session }.run_block(&block))
            .map_err(SqlError::without_position)
    }
}

/// One running DO statement.
struct Interpreter<'a> {
    runner: &'a Runner,
    session: &'a mut Session,
}

impl Interpreter<'_> {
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
        let (runner, text, mut found) = (self.runner, parsed.text.clone(), FirstValue::default());
        let frame = Frame { role: None, context: &|| format!("SQL statement \"{text}\"") };
        runner.in_frame(frame, || self.run_sql(parsed, &mut found))?;
        Ok(found)
    }

    fn run_sql(&mut self, parsed: ParsedStatement, found: &mut FirstValue) -> Result<()> {
        let (runner, context) = (self.runner, &self.runner.context);
        match &parsed.ast {
            statement if is_plannable(statement) => self.run_plan(parsed, found),
            Statement::Transaction(_) => Err(SqlError::unsupported("transaction control in a DO block")),
            Statement::Do(code) => runner.run_do(code, &parsed.source, self.session),
            Statement::Ddl(statement) if let Some(command) = ddl::forbidden_in_block(statement) => {
                let message = format!("{command} cannot be executed from a function");
                Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
            }
            Statement::Ddl(_)
            | Statement::Lock(_)
            | Statement::SetConstraints { .. }
            | Statement::Listen(_)
            | Statement::Unlisten(_)
            | Statement::Notify { .. } => runner.run_command(&parsed.ast).map(drop),
            Statement::Set(Set { local, action: SetAction::Setting { name, value } }) => {
                let scope = if *local { Scope::Local } else { Scope::Session };
                context.set_setting(name, context.setting_text(name, value)?.as_deref(), scope)?;
                context.settings_changed();
                Ok(())
            }
            _ => self.run_in_portal(parsed, found),
        }
    }

    /// Runs a query or a data change.
    fn run_plan(&mut self, parsed: ParsedStatement, found: &mut FirstValue) -> Result<()> {
        let prepared = self.runner.prepare(parsed, &[])?;
        let plan = self.runner.locked_plan(&prepared, &[])?;
        if plan.lists_session {
            self.session.list_for_views();
        }
        let (eval, mut row) = (self.runner.context.eval_context(), Row::new());
        let mut rows = self.runner.start(&plan, Arc::from([]), eval.clone(), u32::MAX)?;
        while rows.next(&mut row)? {
            found.row(&row, &plan.planned.plan.columns, &[], &eval)?;
        }
        Ok(())
    }

    /// Runs a statement that may need the session's cursors or prepared statements.
    fn run_in_portal(&mut self, mut parsed: ParsedStatement, found: &mut FirstValue) -> Result<()> {
        /// No client can name it, and the statements that run in it do not nest.
        const PORTAL: &str = "\0inner";
        parsed.in_implicit_block = true;
        let session = &mut *self.session;
        let prepared = Arc::new(session.prepare_parsed(Some(parsed), &[])?);
        session.portals.insert(PORTAL.to_owned(), Portal::new(prepared, Arc::from([]), Vec::new()));
        let fetched = session.fetch(PORTAL, &mut u64::MAX.clone(), found);
        session.portals.remove(PORTAL);
        if matches!(fetched?, Fetched::CopyIn { .. } | Fetched::CopyOut { .. }) {
            session.copy_in = None;
            return Err(SqlError::unsupported("COPY to or from the client in a DO block"));
        }
        Ok(())
    }

    /// Runs the body of a block with exception handlers. If it fails, its work is undone and the transaction goes on.
    fn run_subtransaction(&mut self, steps: &[PlStatement]) -> Result<()> {
        let savepoint = self.runner.savepoint();
        self.session.enter_subtransaction();
        let result = self.run_steps(steps);
        self.session.leave_subtransaction(result.is_ok());
        if result.is_err() {
            self.runner.rollback_to(&savepoint);
        }
        self.runner.release(&savepoint);
        result
    }
}
