//! The check of a nested statement: the error that a run would have, as far as it does not depend on values.
//!
//! Later statements need the tables and views that a body creates, and the search path that it sets. So these statements do run,
//! without rows. The caller rolls them back (`sql/session/src/routines/check.rs`).

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::OutputColumn;
use alluvium_plpgsql::undecided;
use alluvium_syntax::ast::{
    CreateTableAs, Ddl, Dml, Expr, ExprKind, FunctionName, Literal, ParsedStatement, RowSource, Set, SetAction,
    Statement, TableOrigin,
};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::check::is_refused;

use super::utility::{command_name, needs_session};
use super::{Nested, Snapshot};
use crate::context::SessionContext;
use crate::plans::kinds::is_plannable;
use crate::plans::nested_statement::NestedStatement;
use crate::runner::Runner;
use crate::runner::explain::{explains_generic_plan, result_columns};

type Columns = Option<Arc<[OutputColumn]>>;

impl NestedStatement {
    /// Another statement with the same text and variables, and without plans.
    pub fn with_tree(&self, ast: Statement) -> Self {
        Self::new(ParsedStatement { ast, ..self.parsed.clone() }, self.types.clone(), Arc::clone(&self.variables))
    }
}

impl Nested<'static> {
    /// Creates the environment in which a routine is checked. A procedure is assumed to be called directly by the
    /// client, and so to have access to the session.
    pub fn for_check(runner: Runner, caller: &EvalContext, is_procedure: bool) -> Self {
        Self { may_commit: is_procedure, ..Self::new(runner, caller, Snapshot::PerStatement) }
    }
}

impl Nested<'_> {
    /// Binds a statement, and returns its columns if it has any.
    pub fn check_statement(&mut self, statement: &NestedStatement) -> Result<Columns> {
        let parsed = &statement.parsed;
        match &parsed.ast {
            Statement::Dml(dml) if is_plannable(&parsed.ast) => {
                let plan = self.generic_plan(statement)?;
                dml.walk(&mut Calls(&self.runner.context))?;
                Ok(plan.columns())
            }
            Statement::Call(_) => {
                statement.arguments.as_deref().map_or(Ok(None), |query| self.check_statement(query).map(|_| None))
            }
            Statement::Declare(declare) => {
                let query = Statement::Dml(Dml::Query(declare.query.clone()));
                self.check_statement(&statement.with_tree(query)).map(|_| None)
            }
            Statement::Explain(explain) => {
                let columns = result_columns(parsed)?;
                if matches!(explain.statement, Statement::Ddl(_)) || explains_generic_plan(&parsed.ast) {
                    return Err(only_parsed(parsed));
                }
                self.check_statement(&statement.with_tree(explain.statement.clone())).map(|_| columns)
            }
            Statement::Ddl(ddl) => self.check_ddl(ddl, statement),
            Statement::Set(Set { action: SetAction::Setting { name, .. }, .. })
                if name.eq_ignore_ascii_case("search_path") =>
            {
                self.rehearse(statement)
            }
            Statement::Set(Set { action: SetAction::Setting { name, .. }, .. })
            | Statement::Reset(Some(name))
            | Statement::Show(Some(name)) => {
                require_setting(&self.runner.context, name).and_then(|()| result_columns(parsed))
            }
            Statement::Unsupported(unsupported) => Err(unsupported.error()),
            Statement::Set(Set { action: SetAction::SessionCharacteristics(_) | SetAction::Snapshot(_), .. })
            | Statement::Copy(_)
            | Statement::Discard(_)
            | Statement::Checkpoint => Err(if self.may_commit { only_parsed(parsed) } else { needs_session(parsed) }),
            Statement::Dml(_) | Statement::Do(_) | Statement::Prepare(_) | Statement::Transaction(_) => {
                Err(only_parsed(parsed))
            }
            // Every form of these that the grammar accepts is supported.
            Statement::Set(Set { action: SetAction::Transaction(_), .. })
            | Statement::Reset(None)
            | Statement::Show(None)
            | Statement::SetConstraints { .. }
            | Statement::Fetch(_)
            | Statement::Close(_)
            | Statement::Execute(_)
            | Statement::Deallocate(_)
            | Statement::Listen(_)
            | Statement::Unlisten(_)
            | Statement::Notify { .. }
            | Statement::Lock(_) => result_columns(parsed),
        }
    }

    fn check_ddl(&mut self, ddl: &Ddl, statement: &NestedStatement) -> Result<Columns> {
        match ddl {
            // The bound of a partition is evaluated, and may call a routine.
            Ddl::CreateTable(create) if !matches!(create.origin, Some(TableOrigin::Partition { .. })) => {
                self.rehearse(statement)
            }
            Ddl::CreateView(_) | Ddl::CreateSequence(_) => self.rehearse(statement),
            Ddl::CreateTableAs(create) if let RowSource::Query(query) = &create.source => {
                let empty = Ddl::CreateTableAs(CreateTableAs { with_data: false, ..create.clone() });
                self.rehearse(&statement.with_tree(Statement::Ddl(Box::new(empty))))?;
                self.check_statement(&statement.with_tree(Statement::Dml(Dml::Query(query.clone())))).map(|_| None)
            }
            Ddl::Truncate(_) => Ok(None),
            _ => Err(only_parsed(&statement.parsed)),
        }
    }

    /// Runs a statement that evaluates no expression. After an error it has no effect.
    fn rehearse(&mut self, statement: &NestedStatement) -> Result<Columns> {
        self.begin_subtransaction();
        let outcome = self.run_untimed(statement, vec![Datum::Null; statement.types.len()].into()).map(|_| None);
        self.end_subtransaction(outcome.is_ok());
        outcome
    }
}

fn only_parsed(parsed: &ParsedStatement) -> SqlError {
    undecided(format!("only the syntax of this {} is checked", command_name(parsed)))
}

/// Fails with 42704 for an unknown setting. An application may define any setting whose name contains a dot.
fn require_setting(context: &SessionContext, name: &str) -> Result<()> {
    if name.contains('.') { Ok(()) } else { context.settings().show(name).map(drop) }
}

/// A visitor that finds calls of built-in functions that can be planned, but fail whenever they run.
struct Calls<'a>(&'a SessionContext);

/// The name of a function, unless it is qualified by a schema of the user.
fn built_in(name: &FunctionName) -> Option<&str> {
    (!name.0.is_qualified() || name.0.is_system()).then_some(name.0.name.as_str())
}

impl Visitor for Calls<'_> {
    fn function(&mut self, name: &FunctionName) -> Result<()> {
        match built_in(name) {
            Some(name) if is_refused(name) => Err(SqlError::unsupported(format!("{name}()"))),
            _ => Ok(()),
        }
    }

    fn expr(&mut self, expr: &Expr) -> Result<()> {
        if let ExprKind::Call(call) = &expr.kind
            && let (Some("current_setting"), [setting]) | (Some("set_config"), [setting, _, _]) =
                (built_in(&call.name), &call.args[..])
            && let ExprKind::Literal(Literal::String(name)) = &setting.value.kind
        {
            return require_setting(self.0, name);
        }
        Ok(())
    }
}
