//! Utility statements as nested statements.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::binder::VariableValues;
use alluvium_settings::Scope;
use alluvium_syntax::ast::{Ddl, DiscardTarget, Execute, ParsedStatement, RowSource, Set, SetAction, Statement};
use alluvium_types::{Datum, Row};

use super::{Nested, NestedRows, Rows, Snapshot, not_volatile};
use crate::context::frames::FrameKind;
use crate::context::identity::restricted;
use crate::features::cursors::Fetching;
use crate::format::isolation_name;
use crate::plans::kinds::{catalog_update, changes_transaction, current_of};
use crate::plans::nested_statement::{NestedStatement, Parameters};
use crate::plans::prepared::NamedStatement;
use crate::runner::explain::{explained_execute, result_columns};

impl Nested<'_> {
    /// Runs a statement without a plan.
    pub(super) fn run_utility(&mut self, statement: &NestedStatement, values: &Arc<[Datum]>) -> Result<NestedRows> {
        let parsed = &statement.parsed;
        let parameters = statement.parameters(values);
        if matches!(self.snapshot, Snapshot::Caller(_)) {
            return Err(not_volatile(&command_name(parsed)));
        }
        match &parsed.ast {
            Statement::Set(set) if self.may_commit && changes_transaction(&set.action) => {
                return self.run_in_session(parsed, parameters);
            }
            Statement::Reset(Some(name)) if self.may_commit && is_transaction_mode(name) => {
                return self.run_in_session(parsed, parameters);
            }
            _ => self.note_started()?,
        }
        let runner = self.runner.clone();
        let context = &runner.context;
        if context.statement.frames.is_confined() && !is_allowed_when_restricted(&parsed.ast) {
            return Err(restricted(&format!("execute {}", command_name(parsed))));
        }
        match &parsed.ast {
            Statement::Transaction(_) => {
                return Err(SqlError::unsupported(format!("{} as a statement of a routine", command_name(parsed))));
            }
            Statement::Do(code) => {
                let _frame = context.enter(FrameKind::Routine(None));
                self.inner(true).run_do(code, &parsed.source)?;
            }
            Statement::Call(_) => return self.call(statement, values.clone()).map(|(_, rows)| rows),
            Statement::Prepare(prepare) if self.session.is_none() => runner.prepare_by_sql(prepare, parsed)?,
            Statement::Deallocate(None) if self.session.is_none() => {
                context.connection.named_statements.lock().retain(|named| !named.from_sql)
            }
            Statement::Deallocate(Some(name)) if self.session.is_none() => {
                context.sql_statement(&name.name)?;
                context.connection.named_statements.lock().remove(&name.name);
            }
            Statement::Execute(execute) => {
                let (named, values) = self.executed(execute, parsed)?;
                let plan = runner.locked_plan(&named.prepared, &values)?;
                named.runs.note(&plan);
                self.refresh();
                return Ok(NestedRows::new(named.prepared.columns.clone(), self.start(&plan, values)?));
            }
            Statement::Ddl(ddl)
                if let Ddl::CreateTableAs(create) = &**ddl
                    && let RowSource::Execute(execute) = &create.source =>
            {
                let (named, values) = self.executed(execute, parsed)?;
                let tag = runner.create_table_as_execute(create, &named.prepared, &values)?;
                return Ok(NestedRows::done(row_count(&tag)));
            }
            Statement::Ddl(ddl) => {
                let tag = runner.with_service_steps(ddl, true, || self.run_ddl(ddl, parsed, parameters))?;
                return Ok(NestedRows::done(row_count(&tag)));
            }
            Statement::Lock(_)
            | Statement::SetConstraints { .. }
            | Statement::Listen(_)
            | Statement::Unlisten(_)
            | Statement::Notify { .. } => drop(runner.run_command(parsed)?),
            Statement::Set(Set { local, action: SetAction::Setting { name, value } }) => {
                let scope = if *local { Scope::Local } else { Scope::Session };
                context.set_setting(name, context.setting_text(name, value)?.as_deref(), scope)?;
                context.settings_changed();
            }
            Statement::Set(Set { action: SetAction::Transaction(modes), .. }) => {
                let switch = |on: bool| if on { "on" } else { "off" };
                let settings = [
                    ("transaction_isolation", modes.isolation.map(isolation_name)),
                    ("transaction_read_only", modes.read_only.map(switch)),
                    ("transaction_deferrable", modes.deferrable.map(switch)),
                ];
                for (name, value) in settings.into_iter().filter(|(_, value)| value.is_some()) {
                    context.set_setting(name, value, Scope::Local)?;
                }
            }
            Statement::Reset(name) => {
                match name {
                    None => context.reset_all_settings(),
                    Some(name) => context.set_setting(name, None, Scope::Session)?,
                }
                context.settings_changed();
            }
            Statement::Show(name) => {
                return Ok(NestedRows::listed(result_columns(parsed)?, context.show(name.as_deref(), false)?));
            }
            Statement::Explain(explain) => {
                let executed = explained_execute(explain).map(|execute| self.executed(execute, parsed)).transpose()?;
                let executed = executed.map(|(named, values)| (named.prepared.clone(), values));
                let rows = runner.explain(explain, parsed, parameters, executed, false)?;
                return Ok(NestedRows::listed(result_columns(parsed)?, rows));
            }
            Statement::Declare(declare) => runner.declare_cursor(declare, parsed, parameters)?,
            Statement::Fetch(fetch) => {
                let cursor = context.connection.portals.require_cursor(&fetch.cursor.name)?;
                let mut fetching = Fetching::of(&cursor, fetch.direction, fetch.moves, &self.eval)?;
                if !fetch.moves {
                    return Ok(NestedRows::new(Some(cursor.columns.clone()), Rows::Fetch(fetching)));
                }
                let mut count = 0;
                let mut row = Row::new();
                while fetching.next(&mut row)? {
                    count += 1;
                }
                return Ok(NestedRows::done(Some(count)));
            }
            Statement::Close(Some(name)) => context.connection.portals.close_cursor(&name.name)?,
            Statement::Close(None) => context.connection.portals.retain_cursors(|cursor| cursor.is_pinned()),
            Statement::Dml(dml) if let Some(update) = catalog_update(dml) => {
                return Ok(NestedRows::done(Some(runner.update_catalog(update, parsed, parameters)?)));
            }
            Statement::Dml(dml) if let Some(cursor) = current_of(dml) => {
                let prepared = runner.prepare_current_of(&cursor.name, dml, parsed, parameters)?;
                let plan = runner.locked_plan(&prepared, values)?;
                return Ok(NestedRows::new(prepared.columns.clone(), self.start(&plan, values.clone())?));
            }
            Statement::Discard(DiscardTarget::All) => {
                let message = "DISCARD ALL cannot be executed from a function";
                return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
            }
            Statement::Unsupported(statement) => return Err(statement.error()),
            _ => return self.run_in_session(parsed, parameters),
        }
        Ok(NestedRows::done(None))
    }

    /// Returns the prepared statement that an EXECUTE names, and the parameter values. A function can find only
    /// statements that PREPARE has created.
    pub(super) fn executed(
        &self,
        execute: &Execute,
        parsed: &ParsedStatement,
    ) -> Result<(Arc<NamedStatement>, Arc<[Datum]>)> {
        let named = match &self.session {
            Some(session) => session.named_statement(&execute.name.name)?,
            None => self.runner.context.sql_statement(&execute.name.name)?,
        };
        let values = self.runner.execute_values(&named.prepared, execute, parsed)?;
        Ok((named, values))
    }

    fn run_ddl(&self, statement: &Ddl, parsed: &ParsedStatement, parameters: Parameters<'_>) -> Result<String> {
        if let Some(command) = alluvium_ddl::forbidden_in_block(statement) {
            let message = format!("{command} cannot be executed from a function");
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        let Parameters { values, types, variables } = parameters;
        let variables = variables.map(|variables| VariableValues { variables, types, values, source: &parsed.source });
        self.runner.execute_ddl(statement, &parsed.source, variables)
    }

    /// Runs a statement that needs the session's prepared statements or its transaction block.
    fn run_in_session(&mut self, parsed: &ParsedStatement, parameters: Parameters<'_>) -> Result<NestedRows> {
        let Some(session) = &mut self.session else {
            return Err(needs_session(parsed));
        };
        let parsed = ParsedStatement { in_implicit_block: true, ..parsed.clone() };
        session.run_for_routine(&parsed, parameters)
    }
}

/// Whether a utility statement may run in a security-restricted operation. Every other kind, also a new one, is refused.
fn is_allowed_when_restricted(statement: &Statement) -> bool {
    match statement {
        // They change only the database, with the rights of the restricted role. DDL refuses temporary objects.
        Statement::Dml(_) | Statement::Ddl(_) | Statement::Lock(_) | Statement::Notify { .. } => true,
        // The statements that they run are checked in turn.
        Statement::Do(_) | Statement::Call(_) | Statement::Execute(_) | Statement::Explain(_) => true,
        // The end of the frame restores the settings, and closes the cursors.
        Statement::Set(_) | Statement::Reset(_) | Statement::Show(_) => true,
        Statement::Declare(_) | Statement::Fetch(_) => true,
        _ => false,
    }
}

/// The error for a statement that only the client, or a DO or CALL of the client, can run.
pub(super) fn needs_session(parsed: &ParsedStatement) -> SqlError {
    SqlError::unsupported(format!("this form of {} in a function", command_name(parsed)))
}

fn is_transaction_mode(setting: &str) -> bool {
    alluvium_settings::Definition::find(setting).is_some_and(|definition| definition.is_transaction_mode())
}

/// The number at the end of a command tag.
pub(crate) fn row_count(tag: &str) -> Option<u64> {
    tag.rsplit(' ').next()?.parse().ok()
}

/// The name of a statement's command, for messages.
pub(super) fn command_name(parsed: &ParsedStatement) -> String {
    match &parsed.ast {
        Statement::Ddl(statement) => statement.tag().to_string(),
        _ => parsed.text.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default().to_ascii_uppercase(),
    }
}
