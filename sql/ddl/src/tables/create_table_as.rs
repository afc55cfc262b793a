//! CREATE TABLE AS: a table of a query's rows, loaded bottom-up.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{StatementMode, TableLockMode};
use alluvium_base::usage::{AccessPath, Counter, Counters};
use alluvium_catalog::snapshot::older_snapshot::Reader;
use alluvium_catalog::{Column, Oid, Table};
use alluvium_planner::plan::Plan;
use alluvium_planner::{PlanContext, PlannedStatement};
use alluvium_syntax::ast::{CreateTableAs, Dml, Persistence, Query, RowSource};
use alluvium_types::{DataType, Row};

use super::create_table::add_column;
use super::options::table_options;
use crate::indexes::build::RowOrder;
use crate::transaction::DdlTransaction;

/// The plan of a query whose rows are stored in a table or a materialized view.
pub(crate) struct SourcePlan {
    pub plan: Arc<Plan>,
    orders_by_ctid: bool,
}

impl SourcePlan {
    /// Fails with 0A000 if the order of `ctid` may have chosen the row that the plan has returned. A query without rows may thus run.
    pub fn admit_row(&self) -> Result<()> {
        if self.orders_by_ctid { Err(alluvium_planner::write_in_ctid_order()) } else { Ok(()) }
    }
}

/// The query of CREATE TABLE AS or CREATE MATERIALIZED VIEW.
pub(crate) fn source_query(statement: &CreateTableAs) -> Result<&Query> {
    match &statement.source {
        RowSource::Query(query) => Ok(query),
        RowSource::Execute(_) => Err(SqlError::unsupported("CREATE TABLE AS EXECUTE")),
    }
}

/// 42601 if the statement names more columns than its query has.
pub(crate) fn check_column_count(statement: &CreateTableAs, outputs: usize) -> Result<()> {
    match statement.columns.len() > outputs {
        true => Err(SqlError::new(SqlState::SYNTAX_ERROR, "too many column names were specified")),
        false => Ok(()),
    }
}

/// CREATE TABLE AS. Returns the number of rows, if the query was run.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateTableAs) -> Result<Option<u64>> {
    let query = source_query(statement)?;
    let Some((schema, name)) =
        work.claim_table_name(&statement.name, statement.persistence, statement.if_not_exists)?
    else {
        return Ok(None);
    };
    let source = work.snapshot_plan(query, work.context.creator)?;
    let oid = work.allocate_oid_in(schema)?;
    let mut table = work.new_table(oid, schema, name)?;
    table.owner = work.context.creator;
    table.marks.is_unlogged = statement.persistence == Persistence::Unlogged;
    table.options = table_options(&statement.storage)?;
    work.keep_on_commit(&table, statement.storage.on_commit)?;
    check_column_count(statement, source.plan.columns.len())?;
    for (at, output) in source.plan.columns.iter().enumerate() {
        let name = statement.columns.get(at).map_or(&output.name, |column| &column.name);
        let data_type = if output.data_type.is_unknown() { DataType::TEXT } else { output.data_type };
        work.require_type_usage(data_type)?;
        add_column(&mut table, Column::new(name, data_type))?;
    }
    work.lock(table.oid, TableLockMode::AccessExclusive)?;
    work.inherit_collations(&mut table, query)?;
    work.prepare_storage(&mut table)?;
    let table = Arc::new(table);
    work.capture_definition(&table, statement)?;
    let rows = statement.with_data.then(|| work.fill(&table, source)).transpose()?;
    work.put_table(Table::clone(&table))?;
    Ok(rows)
}

impl DdlTransaction<'_> {
    /// Plans a query with the privileges of `role`. It locks the objects that the query reads until the transaction
    /// ends, and advances to the newest snapshot.
    fn locked_plan(&mut self, query: &Query, role: Oid) -> Result<SourcePlan> {
        let statement = Dml::Query(Box::new(query.clone()));
        let planned = self.plan_query(&statement)?;
        self.catalog.require_access(role, &planned.access)?;
        for (oid, mode) in &planned.tables {
            self.lock(*oid, *mode)?;
            self.requests.query_tables.push(*oid);
            if self.is_on_replica() {
                // This keeps the catalog in force until the next step has its snapshot.
                let key = self.catalog.lock_key(*oid);
                self.context.transaction.lock_table(key, *mode, alluvium_base::store::WaitPolicy::Block)?;
            }
        }
        self.refresh()?;
        self.next_step_at_newest()?;
        self.plan_to_run(|context| alluvium_planner::plan(&statement, &context))
    }

    /// Plans a query and locks what it reads, like `locked_plan`. Under REPEATABLE READ, the current step reads at the
    /// transaction's snapshot.
    pub fn snapshot_plan(&mut self, query: &Query, role: Oid) -> Result<SourcePlan> {
        let plan = self.locked_plan(query, role)?;
        let transaction = &**self.context.transaction;
        if transaction.options().isolation.is_by_statement() {
            return Ok(plan);
        }
        self.next_step(StatementMode::Write)?;
        let statement = Dml::Query(Box::new(query.clone()));
        let planned = self.plan_query(&statement)?;
        let adapted = planned.adapt_to_snapshot(
            self.context.manager,
            &self.catalog,
            Reader::NewStatement(transaction),
            self.context.changes,
        )?;
        let Some(adapted) = adapted else { return Ok(plan) };
        self.plan_to_run(|context| alluvium_planner::plan_adapted(&statement, adapted, context))
    }

    /// Plans a query as the session would plan it on its own, for either engine.
    fn plan_to_run(&self, plan: impl FnOnce(PlanContext<'_>) -> Result<PlannedStatement>) -> Result<SourcePlan> {
        let planned = match self.context.runner {
            Some(runner) => Arc::clone(runner).plan_as_query(self.plan_context(), Box::new(plan)),
            None => plan(self.plan_context()),
        };
        planned.map(|planned| SourcePlan { plan: planned.plan, orders_by_ctid: planned.orders_by_ctid })
    }

    /// Writes a plan's rows into a table whose trees this transaction created. Returns the number of rows.
    pub fn fill(&mut self, table: &Arc<Table>, source: SourcePlan) -> Result<u64> {
        self.filling(table, |work| work.write_rows(table, source))
    }

    fn write_rows(&self, table: &Arc<Table>, source: SourcePlan) -> Result<u64> {
        let capture = self.capture_of_new(table)?;
        let mut rows = 0u64;
        self.rewrite(table, RowOrder::Unknown, |visit| {
            let mut execution = self.execute(source.plan.clone())?;
            let mut row = Row::new();
            while execution.next(&mut row)? {
                source.admit_row()?;
                rows += 1;
                visit(&rows.to_be_bytes(), &row, None)?;
                if let Some(capture) = &capture {
                    capture.insert(&row, &self.statement(), self.context.eval)?;
                }
            }
            // The query may have a data change in its WITH.
            execution.run_after_statement()
        })?;
        let usage = &self.context.transaction.interrupt().usage;
        usage.add(AccessPath::of_table(table.oid), &Counters::of([(Counter::Inserted, rows)]));
        Ok(rows)
    }
}
