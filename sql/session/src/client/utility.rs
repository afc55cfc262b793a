//! Utility statements: everything without a plan.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::binder::{VariableValues, Variables};
use alluvium_planner::plan::OutputColumn;
use alluvium_settings::{Definition, Scope, assignment};
use alluvium_syntax::ast::{
    Ddl, DiscardTarget, Execute, ParsedStatement, RowSource, Set, SetAction, Statement, TransactionControl,
    TransactionModes, Unsupported,
};
use alluvium_types::{DataType, Datum, Row};

use super::Session;
use super::portal::Fetched;
use crate::features::portal::{Columns, State};
use crate::format::{Severity, TransactionStatus, isolation_name};
use crate::plans::kinds::{catalog_update, changes_transaction, current_of};
use crate::plans::nested_statement::{NestedStatement, Parameters};
use crate::plans::prepared::Prepared;
use crate::routines::nested::Nested;
use crate::routines::nested::procedural::in_source;
use crate::runner::explain::{explained_execute, result_columns};

/// The result of a utility statement.
pub(crate) enum Utility {
    /// The statement returns no rows.
    Fetched(Fetched),
    Rows {
        rows: Vec<Row>,
        tag: String,
    },
    /// A plan that runs in the portal.
    Running(State),
}

pub(crate) fn done(tag: &str) -> Result<Utility> {
    Ok(Utility::Fetched(Fetched::Complete(tag.to_owned())))
}

impl Session {
    /// Result columns of a utility statement, for Describe.
    pub(crate) fn utility_columns(&self, parsed: &ParsedStatement) -> Result<Option<Arc<[OutputColumn]>>> {
        Ok(match &parsed.ast {
            Statement::Fetch(fetch) if !fetch.moves => self.cursor_columns(&fetch.cursor.name)?,
            Statement::Execute(execute) => self.statement(&execute.name.name)?.columns.clone(),
            _ => result_columns(parsed)?,
        })
    }

    /// Returns the columns that a FETCH or an EXECUTE would give now, or `None` for any other statement. They belong to a cursor or to
    /// another statement, which the client may have replaced since the Parse message.
    #[inline]
    pub(crate) fn borrowed_columns(&self, prepared: &Prepared) -> Option<Columns> {
        let parsed = prepared
            .parsed
            .as_ref()
            .filter(|parsed| matches!(parsed.ast, Statement::Fetch(_) | Statement::Execute(_)))?;
        // If the cursor or the statement is missing, the execution reports that.
        Some(self.utility_columns(parsed).unwrap_or_else(|_| prepared.columns.clone()))
    }

    /// Runs a utility statement.
    pub(crate) fn run_utility(
        &mut self,
        parsed: &ParsedStatement,
        parameters: &Arc<[Datum]>,
        types: &[DataType],
    ) -> Result<Utility> {
        self.check_acceptable(Some(&parsed.ast))?;
        let given = Parameters { values: parameters, types, variables: None };
        match &parsed.ast {
            Statement::Transaction(control) => done(self.control_transaction(control)?),
            Statement::Set(set) => self.set(set, parsed),
            Statement::Reset(name) => {
                match name {
                    None => self.context.settings().reset_all(),
                    Some(name) => self.assign(name, None, Scope::Session)?,
                }
                self.context.settings_changed();
                done("RESET")
            }
            Statement::Show(name) => Ok(Utility::Rows {
                rows: self.context.show(name.as_deref(), self.block.is_idle())?,
                tag: "SHOW".to_owned(),
            }),
            Statement::SetConstraints { .. } => {
                if !self.is_in_block(parsed) {
                    let message = "SET CONSTRAINTS can only be used in transaction blocks";
                    self.notify(Severity::Warning, SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
                }
                done(&self.runner_without_snapshot()?.run_command(parsed)?)
            }
            Statement::Prepare(prepare) => {
                self.runner()?.prepare_by_sql(prepare, parsed).and_then(|()| done("PREPARE"))
            }
            Statement::Deallocate(None) => {
                self.close_statements();
                done("DEALLOCATE ALL")
            }
            Statement::Deallocate(Some(name)) => {
                self.statement(&name.name)?;
                self.close_statement(&name.name);
                done("DEALLOCATE")
            }
            Statement::Declare(declare) => self.declare_cursor(declare, parsed, given),
            Statement::Fetch(fetch) => self.fetch_cursor(&fetch.cursor.name, fetch.direction, fetch.moves),
            Statement::Close(cursor) => {
                self.close_cursor(cursor.as_ref())?;
                done(if cursor.is_none() { "CLOSE CURSOR ALL" } else { "CLOSE CURSOR" })
            }
            Statement::Dml(dml) if let Some(update) = catalog_update(dml) => {
                done(&format!("UPDATE {}", self.runner()?.update_catalog(update, parsed, given)?))
            }
            Statement::Dml(dml) => match current_of(dml) {
                Some(cursor) => {
                    let prepared = self.runner()?.prepare_current_of(&cursor.name, dml, parsed, given)?;
                    Ok(Utility::Running(State::Running(self.start_plan(&prepared, parameters.clone())?)))
                }
                None => Err(SqlError::internal("a planned statement was run as a utility statement")),
            },
            Statement::Discard(target) => self.discard(*target, parsed),
            Statement::Lock(_) if !self.is_in_block(parsed) => Err(SqlError::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "LOCK TABLE can only be used in transaction blocks",
            )),
            Statement::Lock(_) => done(&self.runner_without_snapshot()?.run_command(parsed)?),
            Statement::Listen(_) | Statement::Unlisten(_) | Statement::Notify { .. } => {
                done(&self.runner_without_snapshot()?.run_command(parsed)?)
            }
            Statement::Explain(explain) => {
                let executed = explained_execute(explain).map(|execute| self.executed(execute, parsed)).transpose()?;
                let rows = self.runner()?.explain(explain, parsed, given, executed, true)?;
                Ok(Utility::Rows { rows, tag: "EXPLAIN".to_owned() })
            }
            Statement::Copy(copy) => self.start_copy(copy, parsed),
            Statement::Checkpoint => self.checkpoint(),
            Statement::Ddl(statement)
                if let Ddl::CreateTableAs(create) = &**statement
                    && let RowSource::Execute(execute) = &create.source =>
            {
                let (prepared, values) = self.executed(execute, parsed)?;
                done(&self.runner()?.create_table_as_execute(create, &prepared, &values)?)
            }
            Statement::Ddl(statement) => {
                let is_in_block = self.is_in_block(parsed);
                // These statements work in other transactions, which would not see the earlier statements of a message.
                let must_be_alone = matches!(**statement, Ddl::CreateIndex(_) | Ddl::Reindex(_) | Ddl::Drop(_));
                if (self.in_pipeline
                    || self.transaction_status() == TransactionStatus::InTransaction
                    || is_in_block && must_be_alone)
                    && let Some(command) = alluvium_ddl::forbidden_in_block(statement)
                {
                    let message = format!("{command} cannot run inside a transaction block");
                    return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
                }
                // It must be able to undo `default_transaction_read_only`.
                if matches!(**statement, Ddl::AlterSystem(_)) && !is_in_block && !self.context.server.store.is_standby()
                {
                    self.begin_implicit()?;
                    self.set_transaction_modes(TransactionModes { read_only: Some(false), ..Default::default() })?;
                }
                let runner = self.runner()?;
                let source = &parsed.source;
                let names = Variables::of_arguments("", &vec![None; types.len()]);
                let values = VariableValues { variables: &names, types, values: parameters, source };
                let values = (!types.is_empty()).then_some(values);
                let execute =
                    || runner.execute_ddl(statement, source, values).map_err(|error| in_source(error, &parsed.source));
                done(&runner.with_service_steps(statement, is_in_block, execute)?)
            }
            Statement::Call(_) | Statement::Do(_) | Statement::Execute(_) => {
                Err(SqlError::internal("CALL, DO and EXECUTE must run in a portal"))
            }
            // Whatever its outcome, it ends the transaction block.
            Statement::Unsupported(statement) if statement.feature == Unsupported::PREPARE_TRANSACTION => {
                self.abort_transaction();
                Err(self.error_of_lost_block().unwrap_or_else(|| statement.error()))
            }
            Statement::Unsupported(statement) => Err(statement.error()),
        }
    }

    /// Runs a CALL. Its prepared statement keeps the plan of the arguments.
    pub(crate) fn run_call(
        &mut self,
        prepared: &Prepared,
        parsed: &ParsedStatement,
        values: Arc<[Datum]>,
    ) -> Result<Utility> {
        self.check_not_failed()?;
        let statement = prepared.call.get_or_init(|| {
            let variables = Variables::of_arguments("", &vec![None; prepared.parameters.len()]);
            Box::new(NestedStatement::new(parsed.clone(), prepared.parameters.clone(), Arc::new(variables)))
        });
        let mut rows = Nested::in_session(self, parsed)?.call(statement, values)?.1;
        let mut row = Row::new();
        let types = |columns: &Columns| {
            columns.iter().flat_map(|all| all.iter().map(|column| column.data_type)).collect::<Vec<_>>()
        };
        if types(&rows.columns) != types(&prepared.columns) {
            return Err(SqlError::result_type_changed());
        }
        match rows.next(&mut row)? {
            true => Ok(Utility::Rows { rows: vec![row], tag: "CALL".to_owned() }),
            false => done("CALL"),
        }
    }

    /// Runs a transaction control statement, and returns its command tag.
    fn control_transaction(&mut self, control: &TransactionControl) -> Result<&'static str> {
        match control {
            TransactionControl::Begin { modes, start } => {
                self.begin(*modes).map(|()| if *start { "START TRANSACTION" } else { "BEGIN" })
            }
            TransactionControl::Commit { chain } => self.commit(*chain),
            TransactionControl::Rollback { chain } => self.rollback(*chain).map(|()| "ROLLBACK"),
            TransactionControl::Savepoint(name) => self.savepoint(&name.name).map(|()| "SAVEPOINT"),
            TransactionControl::Release(name) => self.release_savepoint(&name.name).map(|()| "RELEASE"),
            TransactionControl::RollbackTo(name) => self.rollback_to_savepoint(&name.name).map(|()| "ROLLBACK"),
        }
    }

    /// The statement that an EXECUTE names, and the values that it gives.
    fn executed(&mut self, execute: &Execute, parsed: &ParsedStatement) -> Result<(Arc<Prepared>, Arc<[Datum]>)> {
        let prepared = self.statement(&execute.name.name)?;
        let values = self.runner()?.execute_values(&prepared, execute, parsed)?;
        Ok((prepared, values))
    }

    /// Executes SET.
    fn set(&mut self, set: &Set, parsed: &ParsedStatement) -> Result<Utility> {
        let scope = if set.local { Scope::Local } else { Scope::Session };
        if (parsed.in_implicit_block || self.in_pipeline) && changes_transaction(&set.action) {
            self.begin_implicit()?;
        } else if self.block.is_idle()
            && changes_transaction(&set.action)
            && !matches!(set.action, SetAction::Snapshot(_))
        {
            // The statement may be the first of a pipeline. As in PostgreSQL, its modes last until the Sync despite the warning.
            if matches!(set.action, SetAction::Transaction(_)) {
                let message = "SET TRANSACTION can only be used in transaction blocks";
                self.notify(Severity::Warning, SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
            }
            self.begin_implicit()?;
        }
        if set.local && !self.is_in_block(parsed) {
            let message = "SET LOCAL can only be used in transaction blocks";
            self.notify(Severity::Warning, SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        match &set.action {
            SetAction::Setting { name, value } => {
                let value = self.context.setting_text(name, value)?;
                self.assign(name, value.as_deref(), scope)?;
            }
            SetAction::Transaction(modes) => self.set_transaction_modes(*modes)?,
            SetAction::SessionCharacteristics(modes) => {
                let switch = |on: bool| if on { "on" } else { "off" };
                let defaults = [
                    ("default_transaction_isolation", modes.isolation.map(isolation_name)),
                    ("default_transaction_read_only", modes.read_only.map(switch)),
                    ("default_transaction_deferrable", modes.deferrable.map(switch)),
                ];
                for (name, value) in defaults {
                    if let Some(value) = value {
                        self.context.settings().set(name, value, scope)?;
                    }
                }
            }
            SetAction::Snapshot(identifier) => self.import_snapshot(identifier)?,
        }
        self.context.settings_changed();
        // No later poll would examine the memory of the new value. A timeout is ignored, so that SET can lift a very short one.
        if let Err(error) = self.context.interrupt.check()
            && error.state() == SqlState::OUT_OF_MEMORY
        {
            return Err(error);
        }
        done("SET")
    }

    /// Changes a setting, or resets it for `None`.
    fn assign(&mut self, name: &str, value: Option<&str>, scope: Scope) -> Result<()> {
        let Some(mode) = Definition::find(name).filter(|definition| definition.is_transaction_mode()) else {
            return self.context.set_setting(name, value, scope);
        };
        let Some(value) = value else {
            let message = format!("parameter \"{}\" cannot be reset", mode.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        let value = assignment::normalise(mode, value)?;
        self.set_transaction_modes(match mode.name {
            "transaction_isolation" => TransactionModes {
                isolation: Some(alluvium_settings::isolation(&value)),
                ..TransactionModes::default()
            },
            "transaction_read_only" => {
                TransactionModes { read_only: Some(value == "on"), ..TransactionModes::default() }
            }
            _ => TransactionModes { deferrable: Some(value == "on"), ..TransactionModes::default() },
        })
    }

    fn discard(&mut self, target: DiscardTarget, parsed: &ParsedStatement) -> Result<Utility> {
        match target {
            DiscardTarget::All => {
                if self.is_in_block(parsed) {
                    return Err(SqlError::new(
                        SqlState::ACTIVE_SQL_TRANSACTION,
                        "DISCARD ALL cannot run inside a transaction block",
                    ));
                }
                self.close_cursor(None)?;
                self.context.discard_all()?;
                self.discard_temporary_objects()?;
            }
            DiscardTarget::Sequences => self.context.connection.sequences.lock().discard(),
            DiscardTarget::Temporary => self.discard_temporary_objects()?,
            // Other plans are made anew when they must be.
            DiscardTarget::Plans => self.context.caches.instances.clear(),
        }
        done(target.command())
    }

    /// Executes CHECKPOINT, which only checks the privilege and reports to the client that there is nothing to write.
    pub(crate) fn checkpoint(&mut self) -> Result<Utility> {
        if !self.context.catalog()?.acts_as(self.context.role(), alluvium_catalog::CHECKPOINT_OID) {
            let detail = "Only roles with privileges of the \"pg_checkpoint\" role may execute this command.";
            return Err(alluvium_catalog::denied_action("execute CHECKPOINT command", detail));
        }
        let server = &self.context.server;
        server.services.iter().try_for_each(|service| service.checkpoint(server))?;
        let message = "CHECKPOINT has no pages to write: a restart replays nothing";
        let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
            .with_detail("Commits are durable in the WAL; page servers apply it in the background.");
        self.notify(Severity::Notice, notice);
        done("CHECKPOINT")
    }
}
