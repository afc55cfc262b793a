//! Evaluation of stored definitions: defaults of new columns, checks over existing rows, USING.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Table;
use alluvium_catalog::stored::Definition;
use alluvium_executor::{ExecContext, Execution, Prepared, Resources};
use alluvium_planner::binder::{ScalarColumns, VariableScope, bind_scalar};
use alluvium_planner::plan::{Expr, Node, OutputColumn, Plan, ScanOutput};
use alluvium_planner::{PlanContext, PlannedStatement};
use alluvium_syntax::ast::{self, Dml};
use alluvium_types::functions::Volatility;
use alluvium_types::{DataType, Datum, Row};

use crate::online::plan::Test;
use crate::transaction::DdlTransaction;

/// Columns of a table as an expression over its rows may name them; dropped ones have no name.
pub(crate) fn scope(table: &Table) -> Vec<(String, DataType)> {
    let name = |column: &alluvium_catalog::Column| if column.dropped { String::new() } else { column.name.clone() };
    table.columns.iter().map(|column| (name(column), column.data_type)).collect()
}

/// A plan without estimates.
fn node_plan(node: Node, types: impl Iterator<Item = DataType>) -> Arc<Plan> {
    let columns = types.map(|data_type| OutputColumn::new("", data_type));
    Arc::new(Plan { node, columns: columns.collect(), rows: 0.0, startup_cost: 0.0, total_cost: 0.0 })
}

/// A scan of all columns of the rows that satisfy a condition.
fn scan(table: &Arc<Table>, condition: Expr) -> Arc<Plan> {
    let alias = Arc::from(table.name.as_str());
    let output = ScanOutput { columns: (0..table.columns.len()).collect(), with_key: false, unread: Vec::new(), alias };
    let types = table.columns.iter().map(|column| column.data_type);
    node_plan(Node::SeqScan { table: Arc::clone(table), output, filter: Some(condition) }, types)
}

impl DdlTransaction<'_> {
    /// Binds an expression over a table's rows, or over none.
    pub fn bind(&self, written: &ast::Expr, table: Option<&Table>, target: Option<DataType>) -> Result<Expr> {
        let columns = table.map(scope).unwrap_or_default();
        let relation = table.map_or("", |table| &table.name);
        let collations: Vec<_> = table.iter().flat_map(|table| &table.columns).map(|column| column.collation).collect();
        let columns = ScalarColumns { relation, columns: &columns };
        self.watching_clock(|| bind_scalar(written, columns, &collations, target, &self.plan_context()))
    }

    /// Refuses a default that does not fit its column: 42804.
    pub fn check_default(&self, default: &Definition, column: &str, data_type: DataType) -> Result<Expr> {
        let expr = default.expression(None)?;
        self.bind(&expr, None, Some(data_type)).map_err(|error| self.default_error(error, &expr, column, data_type))
    }

    /// The error of a default that does not bind, in PostgreSQL's words.
    pub fn default_error(&self, error: SqlError, expr: &ast::Expr, column: &str, data_type: DataType) -> SqlError {
        if error.state() == SqlState::UNDEFINED_COLUMN {
            let message = "cannot use column reference in DEFAULT expression";
            let refused = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            return error.fields().position.into_iter().fold(refused, SqlError::at);
        }
        if error.state() != SqlState::DATATYPE_MISMATCH {
            return error;
        }
        let found = self
            .bind(expr, None, None)
            .map_or_else(|_| "unknown".into(), |expr| expr.data_type().name(self.context.eval));
        let message = format!(
            "column \"{column}\" is of type {} but default expression is of type {found}",
            data_type.name(self.context.eval)
        );
        SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            .with_hint("You will need to rewrite or cast the expression.")
    }

    /// Binds a stored expression over a table's rows.
    pub fn bind_stored(&self, definition: &Definition, table: &Table, target: Option<DataType>) -> Result<Expr> {
        self.bind(&definition.expression(Some(table))?, Some(table), target)
    }

    /// Refuses a CHECK condition that is not boolean.
    pub fn check_condition(&self, condition: &Definition, table: &Table) -> Result<()> {
        self.bind_condition(condition, table, "CHECK").map(drop)
    }

    /// Binds a condition over a table's rows; 42804 when it is not boolean. `clause` is what messages call it.
    pub fn bind_condition(&self, condition: &Definition, table: &Table, clause: &str) -> Result<Expr> {
        let expr = condition.expression(Some(table))?;
        self.bind(&expr, Some(table), Some(DataType::BOOL)).map_err(|error| {
            self.condition_error(error, &expr, ScalarColumns { relation: &table.name, columns: &scope(table) }, clause)
        })
    }

    /// The error of a condition that does not bind, in PostgreSQL's words.
    pub(super) fn condition_error(
        &self,
        error: SqlError,
        expr: &ast::Expr,
        columns: ScalarColumns<'_>,
        clause: &str,
    ) -> SqlError {
        if error.state() != SqlState::DATATYPE_MISMATCH {
            return error;
        }
        // If it does not bind without the conversion either, the mismatch is inside of it.
        let Ok(found) = bind_scalar(expr, columns, &[], None, &self.plan_context()) else { return error };
        let found = found.data_type().name(self.context.eval);
        SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!("argument of {clause} must be type boolean, not type {found}"),
        )
    }

    /// Plans a query on the catalog as changed so far.
    pub fn plan_query(&self, statement: &Dml) -> Result<PlannedStatement> {
        let planned = alluvium_planner::plan(statement, &self.plan_context())?;
        if !planned.parameters.is_empty() {
            return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
        }
        Ok(planned)
    }

    /// Plans a statement only to learn whether it is valid, and its columns. No policy applies.
    pub fn describe_query(&self, statement: &Dml) -> Result<PlannedStatement> {
        let context = self.plan_context();
        let bound = alluvium_planner::bind_without_policies(statement, &context)?;
        if !bound.parameters.is_empty() {
            return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
        }
        alluvium_planner::plan_bound(bound, &context)
    }

    pub fn plan_context(&self) -> PlanContext<'_> {
        PlanContext {
            catalog: Arc::clone(&self.catalog),
            search_path: self.owner_search_path.as_deref().unwrap_or(self.context.search_path),
            eval: Arc::clone(self.context.eval).into(),
            parameter_hints: &[],
            variables: self.variables.map_or(VariableScope::None, VariableScope::Constants),
            source: self.variables.map_or("", |variables| variables.source),
            row_estimate: None,
            cache_pages: None,
            other_engine: None,
            scans: Default::default(),
            operators: Default::default(),
        }
    }

    /// Starts executing a plan at the DDL statement's current snapshot.
    pub fn execute(&self, plan: Arc<Plan>) -> Result<Execution> {
        let context = ExecContext {
            statement: self.statement(),
            runner: self.context.runner.cloned(),
            resources: Arc::new(Resources {
                store: Arc::clone(self.context.manager.store()),
                row_ids: Arc::clone(self.context.row_ids),
                operator_memory: Arc::clone(self.context.operator_memory),
            }),
            catalog: Arc::clone(&self.catalog).into(),
            params: Arc::from([]),
            eval: Arc::clone(self.context.eval),
            work_mem_bytes: self.context.work_mem_bytes,
            spill_space: Arc::clone(&self.context.spill_space),
        };
        Execution::open(&Prepared::new(plan, self.context.eval)?, context)
    }

    /// The value of an expression that reads no row.
    pub fn evaluate(&self, expr: Expr) -> Result<Datum> {
        self.prepare_evaluation(&expr)?;
        let data_type = expr.data_type();
        let mut execution =
            self.execute(node_plan(Node::Values { rows: vec![vec![expr]] }, [data_type].into_iter()))?;
        let mut row = Row::new();
        execution.next(&mut row)?;
        Ok(row.into_iter().next().unwrap_or(Datum::Null))
    }

    /// Makes the statement fail with 23514 if an existing row violates a CHECK condition.
    pub fn validate_check(&self, table: &Arc<Table>, name: &str, condition: &Definition) -> Result<()> {
        let message = format!("check constraint \"{name}\" of relation \"{}\" is violated by some row", table.name);
        let error = SqlError::new(SqlState::CHECK_VIOLATION, message).of_table(table.schema, &table.name);
        let test = Test::Check(self.bind_condition(condition, table, "CHECK")?);
        self.submit_condition(table, test, error.with_constraint(name))
    }

    /// Returns whether any row of a table satisfies a condition. The caller must have advanced to the newest snapshot.
    pub fn has_row(&self, table: &Arc<Table>, condition: Expr) -> Result<bool> {
        self.admit_blocking(table)?;
        self.execute(scan(table, condition))?.next(&mut Row::new())
    }

    /// Makes the statement fail with 23502 if a column contains a NULL.
    pub fn validate_not_null(&self, table: &Arc<Table>, column: usize) -> Result<()> {
        for check in table.checks.iter().filter(|check| !check.not_valid && check.expression.reads(column)) {
            if excludes_null(&self.bind_condition(&check.expression, table, "CHECK")?, column) {
                return Ok(());
            }
        }
        let data_type = table.columns[column].data_type;
        let read = Expr::Column { index: column, data_type };
        let test = Test::Check(Expr::IsNull { expr: Box::new(read), negated: true });
        self.submit_condition(
            table,
            test,
            crate::constraints::not_null::contains_nulls(table, &table.columns[column].name),
        )
    }
}

/// Whether a condition is false wherever a column is NULL.
fn excludes_null(condition: &Expr, column: usize) -> bool {
    let is_column = |expr: &Expr| matches!(expr, Expr::Column { index, .. } if *index == column);
    match condition {
        Expr::And(conditions) => conditions.iter().any(|condition| excludes_null(condition, column)),
        Expr::IsNull { expr, negated: true } => is_column(expr),
        Expr::Not(negated) => matches!(&**negated, Expr::IsNull { expr, negated: false } if is_column(expr)),
        _ => false,
    }
}

/// Whether an expression gives another value for each row although it reads none: nextval, random.
pub(crate) fn is_volatile(expr: &Expr) -> bool {
    let volatile = |exprs: &[Expr]| exprs.iter().any(is_volatile);
    match expr {
        Expr::Call { function, args, .. } => function.volatility() == Volatility::Volatile || volatile(args),
        Expr::Cast { expr, .. } | Expr::Not(expr) | Expr::IsNull { expr, .. } | Expr::BooleanTest { expr, .. } => {
            is_volatile(expr)
        }
        Expr::And(args)
        | Expr::Or(args)
        | Expr::Coalesce { args, .. }
        | Expr::Extremum { args, .. }
        | Expr::ArrayLiteral { elements: args, .. }
        | Expr::Record { fields: args, .. } => volatile(args),
        Expr::Distinct { left, right, .. } => is_volatile(left) || is_volatile(right),
        Expr::Case { branches, otherwise, .. } => {
            branches.iter().any(|(when, then)| is_volatile(when) || is_volatile(then))
                || otherwise.as_ref().is_some_and(|expr| is_volatile(expr))
        }
        Expr::InList { expr, list, .. } => is_volatile(expr) || volatile(list),
        Expr::Quantified { expr, operator, array, .. } => {
            operator.volatility() == Volatility::Volatile || is_volatile(expr) || is_volatile(array)
        }
        Expr::Subscript { array, indexes, .. } => is_volatile(array) || volatile(indexes),
        Expr::Literal { .. } | Expr::Column { .. } | Expr::Outer { .. } | Expr::Parameter { .. } => false,
        Expr::Subquery(_) => true,
    }
}
