//! Materialized views: tables that hold the rows of a query. REFRESH runs it again.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Column, Materialized, Oid, Relation, Table};
use alluvium_syntax::ast::{CreateTableAs, Persistence, Refresh};

use super::view::{define, name_columns};
use crate::tables::create_table::add_column;
use crate::tables::create_table_as::{check_column_count, source_query};
use crate::transaction::{DdlTransaction, qualified, undefined_relation};

fn unsupported(message: &str) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// CREATE MATERIALIZED VIEW. Returns the number of rows, if the query was run.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateTableAs) -> Result<Option<u64>> {
    if statement.persistence == Persistence::Unlogged {
        return Err(unsupported("materialized views cannot be unlogged"));
    }
    let options = crate::tables::options::table_options(&statement.storage)?;
    let Some((schema, name)) =
        work.claim_table_name(&statement.name, statement.persistence, statement.if_not_exists)?
    else {
        return Ok(None);
    };
    let definition = define(work, source_query(statement)?, "materialized view")?;
    let query = definition.query(&work.catalog)?;
    if work.uses_temporary(&definition) {
        return Err(unsupported("materialized views must not use temporary tables or views"));
    }
    let outputs = work.query_columns(&query)?;
    check_column_count(statement, outputs.len())?;
    let columns = name_columns(&outputs, &statement.columns)?;
    columns.iter().try_for_each(|(_, data_type)| work.require_type_usage(*data_type))?;

    let populated = statement.with_data;
    let creator = work.context.creator;
    let plan = populated.then(|| as_owner(work, creator, |work| work.snapshot_plan(&query, creator))).transpose()?;
    let oid = work.allocate_oid_in(schema)?;
    let mut table = work.new_table(oid, schema, name)?;
    table.owner = work.context.creator;
    table.options = options;
    table.materialized = Some(Materialized { query: definition, populated });
    for (name, data_type) in columns {
        add_column(&mut table, Column::new(name, data_type))?;
    }
    work.lock(table.oid, TableLockMode::AccessExclusive)?;
    work.inherit_collations(&mut table, &query)?;
    work.prepare_storage(&mut table)?;
    let table = Arc::new(table);
    // Restricted as REFRESH is, so that a view which can be created can also be refreshed.
    let rows = plan.map(|plan| as_owner(work, creator, |work| work.fill(&table, plan))).transpose()?;
    work.put_table(Table::clone(&table))?;
    Ok(rows)
}

/// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] name [WITH [NO] DATA]`
pub(crate) fn refresh(work: &mut DdlTransaction<'_>, statement: &Refresh) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    let concurrently = statement.concurrently;
    let no_data = !statement.with_data;
    // Readers of the old rows go on while others are put in their place one by one.
    let mode = if concurrently { TableLockMode::Exclusive } else { TableLockMode::AccessExclusive };
    let table = match work.lock_maintained(&name, mode)? {
        Some(Relation::Table(table)) => table,
        Some(other) => {
            let message = format!("\"{}\" is not a table or materialized view", other.name());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        None => return Err(undefined_relation(&name)),
    };
    let Some(view) = &table.materialized else {
        return Err(unsupported(&format!("\"{}\" is not a materialized view", table.name)));
    };
    if concurrently {
        if !view.populated {
            return Err(unsupported("CONCURRENTLY cannot be used when the materialized view is not populated"));
        }
        if no_data {
            let message = "REFRESH options CONCURRENTLY and WITH NO DATA cannot be used together";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        if !table.indexes.iter().any(|index| index.is_key()) {
            let name = work.catalog.qualified_name(table.schema, &table.name);
            let message = format!("cannot refresh materialized view \"{name}\" concurrently");
            let hint = "Create a unique index with no WHERE clause on one or more columns of the materialized view.";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint));
        }
    }
    // The owner wrote the query: it must not run with the rights of a superuser that refreshes the view.
    as_owner(work, table.owner, |work| replace_rows(work, &table, view, no_data, concurrently))
}

/// Plans or runs the query of a view with the rights of its owner, and with the search path of maintenance operations.
pub(crate) fn as_owner<'a, T>(
    work: &mut DdlTransaction<'a>,
    owner: Oid,
    run: impl FnOnce(&mut DdlTransaction<'a>) -> Result<T>,
) -> Result<T> {
    let session = work.context.eval.session()?.clone();
    let mut run = Some(run);
    let mut result = None;
    let outcome = session.as_owner(owner, &mut || {
        // Inlined functions are bound along this path.
        work.owner_search_path = Some(session.search_path());
        result = run.take().map(|run| run(work)).transpose()?;
        Ok(())
    });
    work.owner_search_path = None;
    outcome.map(|()| result.expect("the session has run the operation"))
}

fn replace_rows(
    work: &mut DdlTransaction<'_>,
    table: &Arc<Table>,
    view: &Materialized,
    no_data: bool,
    concurrently: bool,
) -> Result<()> {
    work.require_unused(table, "REFRESH MATERIALIZED VIEW")?;
    let plan = match no_data {
        true => None,
        false => {
            // The names in the query must not change before it is planned.
            view.query.relations().try_for_each(|oid| work.lock(oid, TableLockMode::AccessShare))?;
            work.refresh()?;
            let query = view.query.query(&work.catalog)?;
            Some(work.snapshot_plan(&query, table.owner)?)
        }
    };
    match plan {
        Some(plan) if concurrently => work.filling(table, |work| work.change_rows(table, plan))?,
        plan => {
            let mut emptied = work.with_new_trees(table)?;
            emptied.rewrites += 1;
            emptied.materialized = Some(Materialized { populated: plan.is_some(), ..view.clone() });
            let emptied = Arc::new(emptied);
            plan.map(|plan| work.fill(&emptied, plan)).transpose()?;
            work.next_step_at_newest()?;
            work.put_table(Table::clone(&emptied))?;
        }
    }
    Ok(())
}
