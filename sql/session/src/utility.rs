//! Utility statements: everything without a plan.

use std::sync::Arc;

use parking_lot::Mutex;
use rand::RngCore;
use sqlparser::ast::{
    self, CloseCursor, ContextModifier, DiscardObject, Reset, Set, Statement, TransactionAccessMode,
    TransactionIsolationLevel, TransactionMode,
};

use super::block::Modes;
use super::prepared::{fold, is_plannable, oids, text_column};
use super::settings::assignment;
use super::{Definition, Fetched, Prepared, Scope, Session, Severity};
use crate::catalog::{Privilege, Relation};
use crate::error::{Result, SqlError, SqlState};
use crate::executor;
use crate::parser::ParsedStatement;
use crate::plan::OutputColumn;
use crate::planner::{ExplainFormat, ExplainOptions};
use crate::store::{IsolationLevel, StatementOutcome, TableLockMode, WaitPolicy};
use crate::types::cast::{CastContext, can_cast, cast};
use crate::types::{DataType, Datum, Row};
use ddl::{self, DdlContext};

/// What a utility statement gives.
pub(super) enum Utility {
    /// No rows.
    Fetched(Fetched),
    /// Rows.
    Rows { rows: Vec<Row>, tag: String },
    /// A plan that runs in the portal (EXECUTE).
    Running(super::portal::State),
}

pub(super) fn done(tag: &str) -> Result<Utility> {
    Ok(Utility::Fetched(Fetched::Complete(tag.to_owned())))
}

impl Session {
    /// Result columns of a utility statement, for Describe.
    pub(super) fn utility_columns(&mut self, parsed: &ParsedStatement) -> Result<Option<Arc<[OutputColumn]>>> {
        Ok(match &parsed.ast {
            Statement::Explain { .. } => {
                let is_json = ExplainOptions::of(&parsed.ast)?.format == ExplainFormat::Json;
                let data_type = if is_json { DataType::JSON } else { DataType::TEXT };
                Some(Arc::from([OutputColumn { name: "QUERY PLAN".to_owned(), data_type, origin: None }]))
            }
            Statement::ShowVariable { variable } => match setting_name(variable).as_str() {
                "all" => Some(show_all_columns()),
                name => Some(text_column(&shown_name(name))),
            },
            Statement::Fetch { .. } if crate::parser::is_move(&parsed.ast) => None,
            Statement::Fetch { name, .. } => self.cursor_columns(&fold(name))?,
            Statement::Execute { name: Some(name), .. } => self.statement(&object_name(name))?.columns.clone(),
            _ => None,
        })
    }

    /// Runs a utility statement.
    pub(super) fn run_utility(
        &mut self,
        parsed: &ParsedStatement,
        parameters: &Arc<[Datum]>,
        types: &[DataType],
    ) -> Result<Utility> {
        self.check_acceptable(Some(&parsed.ast))?;
        match &parsed.ast {
            Statement::StartTransaction { modes, begin, statements, .. } => {
                if !statements.is_empty() {
                    return Err(SqlError::unsupported("BEGIN … END with statements"));
                }
                self.begin(modes_of(modes, &parsed.text)?)?;
                done(if *begin { "BEGIN" } else { "START TRANSACTION" })
            }
            Statement::Commit { chain, .. } => {
                let tag = self.commit(*chain)?;
                done(tag)
            }
            Statement::Rollback { chain, savepoint: None } => {
                self.rollback(*chain)?;
                done("ROLLBACK")
            }
            Statement::Rollback { savepoint: Some(name), .. } => {
                self.rollback_to_savepoint(&fold(name))?;
                done("ROLLBACK")
            }
            Statement::Savepoint { name } => {
                self.savepoint(&fold(name))?;
                done("SAVEPOINT")
            }
            Statement::ReleaseSavepoint { name } => {
                self.release_savepoint(&fold(name))?;
                done("RELEASE")
            }
            Statement::Set(set) => self.set(set, parsed),
            Statement::Reset(reset) => {
                match &reset.reset {
                    Reset::ALL => self.context.settings.lock().reset_all(),
                    Reset::ConfigurationParameter(name) => {
                        self.assign(&dotted_name(name), None, Scope::Session)?;
                    }
                }
                self.context.settings_changed();
                done("RESET")
            }
            Statement::ShowVariable { variable } => self.show(variable),
            Statement::Prepare { name, data_types, statement } => {
                if !is_plannable(statement) {
                    return Err(SqlError::unsupported("PREPARE of a utility statement"));
                }
                let (eval, path) = (self.context.eval_context(), self.context.search_path());
                let types = data_types.iter().map(|name| crate::binder::data_type_of(name, &eval, &path));
                let types = types.collect::<Result<Vec<_>>>()?;
                let inner = ParsedStatement { ast: (**statement).clone(), ..parsed.clone() };
                self.prepare_sql(&fold(name), inner, &types)?;
                done("PREPARE")
            }
            Statement::Execute { name: Some(name), parameters, .. } => self.execute_sql(&object_name(name), parameters),
            Statement::Deallocate { name, .. } => {
                if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("all") {
                    self.close_statements();
                    return done("DEALLOCATE ALL");
                }
                let name = fold(name);
                self.statement(&name)?;
                self.close_statement(&name);
                done("DEALLOCATE")
            }
            Statement::Declare { stmts } => match stmts.as_slice() {
                [declare] => self.declare_cursor(declare, parsed, parameters, types),
                _ => Err(SqlError::unsupported("DECLARE of several names")),
            },
            Statement::Fetch { name, direction, .. } => {
                self.fetch_cursor(&fold(name), direction, crate::parser::is_move(&parsed.ast))
            }
            Statement::Close { cursor } => {
                self.close_cursor(cursor)?;
                done(if matches!(cursor, CloseCursor::All) { "CLOSE CURSOR ALL" } else { "CLOSE CURSOR" })
            }
            statement if let Some(cursor) = crate::parser::current_of(statement) => {
                self.run_current_of(cursor, parsed, parameters, types)
            }
            Statement::Discard { object_type } => self.discard(object_type),
            Statement::LISTEN { channel } => {
                self.context.refuse_during_recovery("LISTEN")?;
                self.transaction()?;
                self.context.listen(fold(channel));
                done("LISTEN")
            }
            Statement::UNLISTEN { channel } => {
                self.transaction()?;
                let all = channel.quote_style.is_none() && channel.value == "*";
                self.context.unlisten((!all).then(|| fold(channel)));
                done("UNLISTEN")
            }
            Statement::NOTIFY { channel, payload } => {
                self.transaction()?;
                self.context.announce(&fold(channel), payload.as_deref().unwrap_or_default())?;
                done("NOTIFY")
            }
            Statement::Lock(lock) => self.lock_tables(lock, parsed),
            Statement::Explain { .. } => self.explain(parsed, parameters, types),
            Statement::Copy { .. } => self.start_copy(parsed),
            statement if ddl::is_ddl(statement) => {
                if self.transaction_status() == super::TransactionStatus::InTransaction
                    && let Some(command) = ddl::forbidden_in_block(statement)
                {
                    let message = format!("{command} cannot run inside a transaction block");
                    return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
                }
                let tag = self.run_ddl(statement)?;
                done(&tag)
            }
            other => match crate::parser::command(other) {
                Some(command) => self.run_command(command, parsed),
                None => Err(SqlError::unsupported(format!("statement {}", first_words(&other.to_string())))),
            },
        }
    }

    pub(super) fn run_ddl(&mut self, statement: &Statement) -> Result<String> {
        self.with_ddl(|context| ddl::execute(statement, context)).map(|tag| tag.0)
    }

    /// Runs DDL in the session's transaction, and passes on its notices.
    #[expect(clippy::disallowed_methods, reason = "salts of passwords must not repeat, also not in tests")]
    pub(super) fn with_ddl<T>(&mut self, run: impl FnOnce(&DdlContext<'_>) -> Result<T>) -> Result<T> {
        (self.heavy, self.holds_locks) = (true, true);
        self.park_portals("")?;
        let transaction = self.transaction()?;
        let eval = self.context.eval_context();
        let notices = Mutex::new(Vec::new());
        let search_path = self.context.search_path();
        let context = DdlContext {
            transaction: &transaction,
            manager: &self.context.server.catalogs,
            changes: &self.context.changes,
            database: self.context.database,
            role: self.context.role(),
            session_role: self.context.session_role(),
            search_path: &search_path,
            temporary: &self.context.temporary,
            eval: &eval,
            work_mem_bytes: self.context.settings.lock().typed().work_mem_bytes,
            row_ids: &self.context.server.row_ids,
            hash_memory: &self.context.server.hash_memory,
            temporary_directory: self.context.server.temporary_directory.clone(),
            notices: &notices,
            random: &|bytes| rand::rng().fill_bytes(bytes),
        };
        let result = run(&context);
        for notice in notices.into_inner() {
            self.notify(if notice.warning { Severity::Warning } else { Severity::Notice }, notice.error);
        }
        result
    }

    /// SQL's EXECUTE.
    fn execute_sql(&mut self, name: &str, arguments: &[ast::Expr]) -> Result<Utility> {
        let (prepared, values) = self.executed(name, arguments)?;
        let plan = self.locked_plan(&prepared, &values)?;
        self.named_statement(name)?.runs.note(&plan);
        Ok(Utility::Running(self.start_locked_plan(&plan, values)?))
    }

    /// The statement that an EXECUTE names, and the values that it gives.
    fn executed(&mut self, name: &str, arguments: &[ast::Expr]) -> Result<(Arc<Prepared>, Arc<[Datum]>)> {
        let prepared = self.statement(name)?.clone();
        let (given, wanted) = (arguments.len(), prepared.parameters.len());
        if given != wanted {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("wrong number of parameters for prepared statement \"{name}\""),
            )
            .with_detail(format!("Expected {wanted} parameters but got {given}.")));
        }
        self.park_portals("")?;
        let values = self.execute_arguments(arguments, &prepared.parameters)?;
        prepared.check_domains(&values, &self.context.eval_context())?;
        Ok((prepared, values))
    }

    /// Values of EXECUTE's arguments, coerced to the parameters' types as in an assignment.
    fn execute_arguments(&mut self, arguments: &[ast::Expr], types: &[DataType]) -> Result<Arc<[Datum]>> {
        if arguments.is_empty() {
            return Ok(Arc::from([]));
        }
        // A string or NULL is of whatever type is wanted.
        let unknown = |argument: &ast::Expr| match argument {
            ast::Expr::Value(value) => match &value.value {
                ast::Value::SingleQuotedString(text) => Some(Datum::text(text)),
                ast::Value::Null => Some(Datum::Null),
                _ => None,
            },
            _ => None,
        };
        let list: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let (prepared, eval) = self.prepare_internal(&format!("SELECT {}", list.join(", ")))?;
        let plan = self.locked_plan(&prepared, &[])?;
        let transaction = self.transaction()?;
        transaction.begin_statement()?;
        let context = self.exec_context(transaction.clone(), Arc::from([]), eval.clone())?;
        let mut row = Row::new();
        executor::Execution::open(plan.compiled.clone(), context)?.next(&mut row)?;
        transaction.end_statement(StatementOutcome::Keep);
        let columns = &plan.planned.plan.columns;
        let coerce = |(position, to): (usize, &DataType)| {
            let (value, column, argument) = (&row[position], &columns[position], &arguments[position]);
            match unknown(argument) {
                Some(Datum::Text(text)) => return crate::types::text::parse(&text, *to, &eval),
                Some(_) => return Ok(Datum::Null),
                None => {}
            }
            if !can_cast(column.data_type, *to, CastContext::Assignment) {
                let (to, from) = (to.name(), column.data_type.name());
                let message =
                    format!("parameter ${} of type {from} cannot be coerced to the expected type {to}", position + 1);
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("You will need to rewrite or cast the expression."));
            }
            cast(value, column.data_type, *to, false, &eval)
        };
        types.iter().enumerate().map(coerce).collect()
    }

    /// SET.
    fn set(&mut self, set: &Set, parsed: &ParsedStatement) -> Result<Utility> {
        let local = matches!(
            set,
            Set::SingleAssignment { scope: Some(ContextModifier::Local), .. } | Set::SetTimeZone { local: true, .. }
        );
        if parsed.in_implicit_block && changes_transaction(set) {
            self.begin_implicit()?;
        }
        if local && !self.is_in_block(parsed) {
            let message = "SET LOCAL can only be used in transaction blocks";
            self.notify(Severity::Warning, SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        match set {
            Set::SingleAssignment { scope, variable, values, .. } => {
                let scope = scope_of(scope.as_ref());
                let name = dotted_name(variable);
                if matches!(values.as_slice(), [value] if is_keyword(value, "default")) {
                    self.assign(&name, None, scope)?;
                } else {
                    let arguments = values.iter().map(value_text).collect::<Result<Vec<_>>>()?;
                    self.assign(&name, Some(&assignment::join_arguments(&name, &arguments)?), scope)?;
                }
            }
            Set::SetTimeZone { local, value } => {
                let scope = if *local { Scope::Local } else { Scope::Session };
                let resets = is_keyword(value, "local") || is_keyword(value, "default");
                let value = if resets { None } else { Some(value_text(value)?) };
                self.assign("TimeZone", value.as_deref(), scope)?;
            }
            Set::SetNames { collation_name: None, charset_name } => {
                self.assign("client_encoding", Some(&charset_name.value), Scope::Session)?
            }
            Set::SetNamesDefault {} => self.assign("client_encoding", None, Scope::Session)?,
            Set::SetTransaction { modes, snapshot: None, session } => {
                let modes = modes_of(modes, &parsed.text)?;
                if *session {
                    let mut settings = self.context.settings.lock();
                    if let Some(isolation) = modes.isolation {
                        let name = super::block::isolation_name(isolation);
                        settings.set("default_transaction_isolation", name, Scope::Session)?;
                    }
                    if let Some(read_only) = modes.read_only {
                        let value = if read_only { "on" } else { "off" };
                        settings.set("default_transaction_read_only", value, Scope::Session)?;
                    }
                    if let Some(deferrable) = modes.deferrable {
                        let value = if deferrable { "on" } else { "off" };
                        settings.set("default_transaction_deferrable", value, Scope::Session)?;
                    }
                } else {
                    self.set_transaction_modes(modes)?;
                }
            }
            Set::SetTransaction { snapshot: Some(snapshot), session: false, .. } => {
                let ast::Value::SingleQuotedString(name) = &snapshot.value else {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, "a snapshot identifier must be a string"));
                };
                self.import_snapshot(name)?;
            }
            Set::SetRole { role_name, context_modifier } => {
                let wanted = role_name.as_ref().map_or("none".to_owned(), fold);
                self.assign("role", Some(&wanted), scope_of(context_modifier.as_ref()))?;
            }
            Set::SetSessionAuthorization(ast::SetSessionAuthorizationParam { scope, kind }) => match kind {
                ast::SetSessionAuthorizationParamKind::Default => {
                    self.assign("session_authorization", None, scope_of(Some(scope)))?;
                }
                ast::SetSessionAuthorizationParamKind::User(name) => {
                    self.assign("session_authorization", Some(&fold(name)), scope_of(Some(scope)))?;
                }
            },
            other => return Err(SqlError::unsupported(format!("SET {other}"))),
        }
        self.context.settings_changed();
        done("SET")
    }

    /// Changes a setting, or resets it for `None`.
    fn assign(&mut self, name: &str, value: Option<&str>, scope: Scope) -> Result<()> {
        let Some(mode) = Definition::find(name).filter(|definition| definition.is_transaction_mode()) else {
            return self.context.set_setting(name, value, scope);
        };
        let value = assignment::normalise(mode, value.unwrap_or(mode.default))?;
        self.set_transaction_modes(match mode.name {
            "transaction_isolation" => {
                Modes { isolation: Some(super::settings::isolation(&value)), ..Modes::default() }
            }
            "transaction_read_only" => Modes { read_only: Some(value == "on"), ..Modes::default() },
            _ => Modes { deferrable: Some(value == "on"), ..Modes::default() },
        })
    }

    fn show(&mut self, variable: &[ast::Ident]) -> Result<Utility> {
        let settings = self.context.settings.lock();
        let name = setting_name(variable);
        let rows = if name == "all" {
            settings
                .all()
                .map(|(definition, value)| {
                    vec![Datum::text(definition.name), Datum::text(value), Datum::text(definition.description)]
                })
                .collect()
        } else {
            // Outside a transaction they are those of the next one.
            let name = match name.as_str() {
                "transaction_isolation" if self.block.is_idle() => "default_transaction_isolation",
                "transaction_read_only" if self.block.is_idle() && !self.context.server.store.is_standby() => {
                    "default_transaction_read_only"
                }
                "transaction_deferrable" if self.block.is_idle() => "default_transaction_deferrable",
                name => name,
            };
            vec![vec![Datum::text(settings.show(name)?)]]
        };
        Ok(Utility::Rows { rows, tag: "SHOW".to_owned() })
    }

    fn discard(&mut self, object: &DiscardObject) -> Result<Utility> {
        match object {
            DiscardObject::ALL => {
                if self.transaction_status() != super::TransactionStatus::Idle {
                    return Err(SqlError::new(
                        SqlState::ACTIVE_SQL_TRANSACTION,
                        "DISCARD ALL cannot run inside a transaction block",
                    ));
                }
                self.close_statements();
                self.portals.retain(|_, portal| portal.is_simple());
                self.context.settings.lock().reset("session_authorization", Scope::Session)?;
                self.context.settings.lock().reset_all();
                self.context.unlock_all();
                self.context.stop_listening_to_all();
                self.context.sequences.lock().discard();
                self.context.settings_changed();
                self.discard_temporary_objects()?;
            }
            DiscardObject::SEQUENCES => self.context.sequences.lock().discard(),
            DiscardObject::TEMP => self.discard_temporary_objects()?,
            // Plans are made anew when they must be.
            DiscardObject::PLANS => {}
        }
        done(&format!("DISCARD {object}"))
    }

    fn lock_tables(&mut self, lock: &ast::Lock, parsed: &ParsedStatement) -> Result<Utility> {
        if !self.is_in_block(parsed) {
            return Err(SqlError::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "LOCK TABLE can only be used in transaction blocks",
            ));
        }
        let transaction = self.transaction()?;
        let mode = lock.lock_mode.as_ref().map_or(TableLockMode::AccessExclusive, table_lock_mode);
        if mode > TableLockMode::RowExclusive {
            self.context.refuse_during_recovery("LOCK TABLE")?;
        }
        // A replica cannot hold up the primary's DDL: the snapshot keeps the table readable instead.
        self.context.pin_catalog(&*transaction)?;
        let wait = if lock.nowait { WaitPolicy::Error } else { WaitPolicy::Block };
        let catalog = self.context.catalog()?;
        let search_path = self.context.search_path();
        for table in &lock.tables {
            let parts: Vec<String> = table.name.0.iter().filter_map(|part| part.as_ident()).map(fold).collect();
            let (schema, name) = match parts.as_slice() {
                [name] => (None, name),
                [schema, name] => (Some(schema.as_str()), name),
                _ => return Err(SqlError::unsupported("LOCK TABLE of another database")),
            };
            if let Some(schema) = schema.and_then(|schema| catalog.schema_oid(schema)) {
                catalog.require_schema_privilege(self.context.role(), schema, Privilege::Usage)?;
            }
            // A view's relations are locked with it, with the rights of its owner.
            let mut found = vec![(catalog.require_relation(schema, name, &search_path)?, self.context.role())];
            let named = found[0].0.clone();
            if !is_lockable(&named) {
                let message = format!("cannot lock relation \"{}\"", named.name());
                let detail = format!("This operation is not supported for {}.", kinds_name(&named));
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(detail));
            }
            while let Some((relation, role)) = found.pop() {
                let enough: &[Privilege] = match mode {
                    TableLockMode::AccessShare => &[Privilege::Select],
                    TableLockMode::RowExclusive => {
                        &[Privilege::Insert, Privilege::Update, Privilege::Delete, Privilege::Truncate]
                    }
                    _ => &[Privilege::Update, Privilege::Delete, Privilege::Truncate],
                };
                catalog.require_one_of(role, relation.oid(), enough)?;
                if !self.context.server.store.is_standby() {
                    transaction.lock_table(u64::from(relation.oid()), mode, wait)?;
                }
                if let Relation::View(view) = &relation {
                    let role = if view.has_option("security_invoker") { role } else { view.owner };
                    let read = view.dependencies.iter().filter_map(|oid| catalog.relation_by_oid(*oid));
                    found.extend(read.filter(is_lockable).map(|relation| (relation, role)));
                }
            }
        }
        done("LOCK TABLE")
    }

    fn explain(&mut self, parsed: &ParsedStatement, parameters: &Arc<[Datum]>, types: &[DataType]) -> Result<Utility> {
        let options = ExplainOptions::of(&parsed.ast)?;
        let Statement::Explain { statement, .. } = &parsed.ast else { unreachable!("called for EXPLAIN") };
        self.park_portals("")?;
        let transaction = self.transaction()?;
        let eval = self.context.eval_context();
        // Only the query is planned of a statement that keeps its result.
        let kept = match &**statement {
            Statement::CreateTable(table) => table.query.clone(),
            Statement::CreateView(view) if view.materialized => Some(view.query.clone()),
            _ => None,
        };
        if kept.is_some() && options.analyze {
            return Err(SqlError::unsupported("EXPLAIN ANALYZE of a statement that makes a relation"));
        }
        let kept = kept.map(Statement::Query);
        let (prepared, parameters) = match kept.as_ref().unwrap_or(statement) {
            Statement::Execute { name: Some(name), parameters: arguments, .. } => {
                self.executed(&object_name(name), arguments)?
            }
            inner if is_plannable(inner) => {
                let inner = ParsedStatement { ast: inner.clone(), ..parsed.clone() };
                (Arc::new(self.prepare_parsed(Some(inner), &oids(types))?), parameters.clone())
            }
            inner => {
                return Err(SqlError::unsupported(format!("EXPLAIN of {}", first_words(&inner.to_string()))));
            }
        };
        let plan = self.locked_plan(&prepared, &parameters)?;
        let started_us = (self.context.server.clock)();
        let actuals = if options.analyze {
            transaction.begin_statement()?;
            let context = self.exec_context(transaction.clone(), parameters.clone(), eval)?;
            let (actuals, taken) = crate::executor::run_instrumented(plan.compiled.clone(), context)?;
            transaction.end_statement(crate::store::StatementOutcome::Keep);
            if let Some(taken) = taken {
                self.run_referential_actions(taken)?;
            }
            Some(actuals)
        } else {
            // On a replica, a planned statement holds up changes of the catalog until it ends.
            transaction.end_statement(StatementOutcome::Keep);
            None
        };
        let execution_us = (self.context.server.clock)() - started_us;
        let lines = crate::planner::explain(&plan.planned, &options, actuals.as_ref(), execution_us);
        let value = if options.format == ExplainFormat::Json { Datum::Json } else { Datum::Text };
        let rows = lines.into_iter().map(|line| vec![value(line.into())]).collect();
        Ok(Utility::Rows { rows, tag: "EXPLAIN".to_owned() })
    }
}

fn scope_of(modifier: Option<&ContextModifier>) -> Scope {
    if matches!(modifier, Some(ContextModifier::Local)) { Scope::Local } else { Scope::Session }
}

fn is_keyword(value: &ast::Expr, keyword: &str) -> bool {
    matches!(value, ast::Expr::Identifier(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(keyword))
}

/// The tree has no place for `[NOT] DEFERRABLE`: it is read from the statement's text.
fn modes_of(modes: &[TransactionMode], text: &str) -> Result<Modes> {
    let text = text.to_ascii_lowercase();
    let deferrable = text.rfind("deferrable").map(|at| !text[..at].trim_end().ends_with("not"));
    let mut result = Modes { deferrable, ..Modes::default() };
    for mode in modes {
        match mode {
            TransactionMode::AccessMode(access) => {
                result.read_only = Some(matches!(access, TransactionAccessMode::ReadOnly));
            }
            TransactionMode::IsolationLevel(level) => {
                result.isolation = Some(match level {
                    TransactionIsolationLevel::ReadUncommitted => IsolationLevel::ReadUncommitted,
                    TransactionIsolationLevel::ReadCommitted => IsolationLevel::ReadCommitted,
                    TransactionIsolationLevel::RepeatableRead => IsolationLevel::RepeatableRead,
                    TransactionIsolationLevel::Serializable => IsolationLevel::Serializable,
                    TransactionIsolationLevel::Snapshot => {
                        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"SNAPSHOT\""));
                    }
                });
            }
        }
    }
    Ok(result)
}

/// A value of SET as text: words, strings and numbers stand for themselves.
fn value_text(value: &ast::Expr) -> Result<String> {
    Ok(match value {
        ast::Expr::Identifier(word) => fold(word),
        ast::Expr::Value(value) => value.value.clone().into_string().unwrap_or_else(|| value.to_string()),
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => format!("-{}", value_text(expr)?),
        ast::Expr::UnaryOp { op: ast::UnaryOperator::Plus, expr } => value_text(expr)?,
        ast::Expr::Interval(interval) => format!("INTERVAL '{}'", value_text(&interval.value)?),
        other => {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\"")));
        }
    })
}

pub(super) fn object_name(name: &ast::ObjectName) -> String {
    name.0.iter().filter_map(|part| part.as_ident()).map(fold).collect::<Vec<_>>().join(".")
}

fn dotted_name(name: &ast::ObjectName) -> String {
    let parts: Vec<_> = name.0.iter().filter_map(|part| part.as_ident()).map(|ident| ident.value.clone()).collect();
    parts.join(".")
}

/// Whether a SET changes the modes or the snapshot of the current transaction.
fn changes_transaction(set: &Set) -> bool {
    match set {
        Set::SetTransaction { session, .. } => !session,
        Set::SingleAssignment { variable, .. } => {
            Definition::find(&dotted_name(variable)).is_some_and(|definition| definition.is_transaction_mode())
        }
        _ => false,
    }
}

/// The name that SHOW was given: SHOW TIME ZONE and SHOW TRANSACTION ISOLATION LEVEL are several words.
fn setting_name(variable: &[ast::Ident]) -> String {
    let words: Vec<_> = variable.iter().map(|ident| ident.value.to_ascii_lowercase()).collect();
    match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["time", "zone"] => "TimeZone".to_owned(),
        ["transaction", "isolation", "level"] => "transaction_isolation".to_owned(),
        ["session", "authorization"] => "session_authorization".to_owned(),
        words => words.join("."),
    }
}

fn shown_name(name: &str) -> String {
    Definition::find(name).map_or_else(|| name.to_owned(), |definition| definition.name.to_owned())
}

fn show_all_columns() -> Arc<[OutputColumn]> {
    ["name", "setting", "description"]
        .map(|name| OutputColumn { name: name.to_owned(), data_type: DataType::TEXT, origin: None })
        .into_iter()
        .collect()
}

fn table_lock_mode(mode: &ast::LockTableMode) -> TableLockMode {
    match mode {
        ast::LockTableMode::AccessShare => TableLockMode::AccessShare,
        ast::LockTableMode::RowShare => TableLockMode::RowShare,
        ast::LockTableMode::RowExclusive => TableLockMode::RowExclusive,
        ast::LockTableMode::ShareUpdateExclusive => TableLockMode::ShareUpdateExclusive,
        ast::LockTableMode::Share => TableLockMode::Share,
        ast::LockTableMode::ShareRowExclusive => TableLockMode::ShareRowExclusive,
        ast::LockTableMode::Exclusive => TableLockMode::Exclusive,
        ast::LockTableMode::AccessExclusive => TableLockMode::AccessExclusive,
    }
}

fn first_words(text: &str) -> String {
    text.split_whitespace().take(2).collect::<Vec<_>>().join(" ")
}

fn is_lockable(relation: &Relation) -> bool {
    match relation {
        Relation::Table(table) => table.materialized.is_none(),
        other => matches!(other, Relation::View(_)),
    }
}

fn kinds_name(relation: &Relation) -> &'static str {
    match relation {
        Relation::Table(_) => "materialized views",
        Relation::Sequence(_) => "sequences",
        Relation::Index(_) => "indexes",
        Relation::View(_) | Relation::System(_) => "system catalogs",
    }
}
