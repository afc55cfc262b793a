//! The functions that write the planner's statistics without ANALYZE. A script of `pg_dump --statistics` calls them.
//!
//! They need the privileges and take the locks of ANALYZE. Statistics that the planner has no place for are accepted and not stored.

mod arguments;
mod column;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::persistence::object::{Object, ObjectKind};
use alluvium_catalog::{ColumnStatistics, Relation, Table, TableStatistics, denied};
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::functions::framework::define::{boolean, string};
use alluvium_types::{DataType, Datum};

use self::arguments::{Arguments, OF_ATTRIBUTE, OF_RELATION, invalid};
use crate::transaction::{DdlTransaction, QualifiedName, system_relation, undefined_relation};
use crate::{DdlContext, in_statement};

/// The unit of `pg_class.relpages`.
const PAGE_BYTES: f64 = 8192.0;

/// Implements `pg_restore_relation_stats`, `pg_restore_attribute_stats`, `pg_clear_relation_stats` and `pg_clear_attribute_stats`.
pub fn change_statistics(function: F, args: &[Datum], context: &DdlContext<'_>) -> Result<Datum> {
    let clears = matches!(function, F::PgClearRelationStats | F::PgClearAttributeStats);
    let is_of_attribute = matches!(function, F::PgRestoreAttributeStats | F::PgClearAttributeStats);
    let signature = if is_of_attribute { OF_ATTRIBUTE } else { OF_RELATION };
    let mut arguments =
        if clears { Arguments::positional(args, signature) } else { Arguments::of_pairs(args, signature)? };
    in_statement(context, |work| {
        let relation = lock(work, &arguments)?;
        match &relation {
            _ if is_of_attribute => change_attribute(work, &relation, &mut arguments, clears)?,
            Relation::Table(table) if !clears => restore_size(work, table, &mut arguments)?,
            Relation::Table(table) if table.statistics.is_some() => work.delete(ObjectKind::Statistics, table.oid)?,
            // There is nothing to clear, or the relation is an index, whose size follows from that of its table.
            _ => {}
        }
        let is_complete = arguments.problems.is_empty();
        arguments.problems.into_iter().for_each(|problem| work.warning(problem));
        Ok(if clears { Datum::text("") } else { Datum::Bool(is_complete) })
    })
}

/// Returns the table whose record holds the statistics of a relation.
fn table_of(relation: &Relation) -> Result<&Table> {
    match relation {
        Relation::Table(table) => Ok(table),
        Relation::Index(index) => Ok(&index.table),
        Relation::System(view) => Err(system_relation(view.name)),
        other => {
            let message = format!("cannot modify statistics for relation \"{}\"", other.name());
            let detail = format!("This operation is not supported for {}s.", other.kind_name());
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(detail))
        }
    }
}

/// Locks the relation that the arguments name, and returns it with its newest statistics.
fn lock(work: &mut DdlTransaction<'_>, arguments: &Arguments<'_>) -> Result<Relation> {
    let schema = Some(string(arguments.required("schemaname")?)?.to_owned());
    let name = QualifiedName { schema, name: string(arguments.required("relname")?)?.to_owned() };
    let found = work.lock_relation_if(&name, TableLockMode::ShareUpdateExclusive, |work, found| {
        let table = table_of(found)?;
        if super::may_maintain(work, table) { Ok(()) } else { Err(denied("table", &table.name)) }
    })?;
    let found = found.ok_or_else(|| undefined_relation(&name))?;
    work.lock_statistics(table_of(&found)?.oid, WaitPolicy::Block)?;
    work.next_step_at_newest()?;
    work.refresh()?;
    work.catalog.relation_by_oid(found.oid()).ok_or_else(|| undefined_relation(&name))
}

/// Returns the statistics of a table. A table that has none gets the store's estimate of its rows.
fn statistics_of(work: &DdlTransaction<'_>, table: &Table) -> Result<TableStatistics> {
    if let Some(statistics) = &table.statistics {
        return Ok(TableStatistics::clone(statistics));
    }
    let rows = super::fingerprint::estimate_rows(table, &work.catalog, &**work.context.transaction)?;
    Ok(TableStatistics { rows, ..TableStatistics::default() })
}

fn restore_size(work: &mut DdlTransaction<'_>, table: &Table, arguments: &mut Arguments<'_>) -> Result<()> {
    let mut statistics = statistics_of(work, table)?;
    match arguments.number("reltuples") {
        Some(..-1.0) => {
            arguments.problems.push("argument \"reltuples\" must not be less than -1.0".to_owned());
            return Ok(());
        }
        // The table had never been analyzed where it was dumped.
        Some(..0.0) => return Ok(()),
        Some(rows) => {
            statistics.rows = rows.round();
            statistics.fingerprint = Default::default();
            statistics.is_truncated = false;
        }
        None => {}
    }
    if let Some(pages) = arguments.number("relpages").filter(|pages| *pages > 0.0 && statistics.rows > 0.0) {
        // The last page counts as half full, so that rounding up gives the same number of pages again.
        statistics.row_bytes = (pages - 0.5) * PAGE_BYTES / statistics.rows;
    }
    work.put(Object::Statistics(table.oid, statistics))
}

fn change_attribute(
    work: &mut DdlTransaction<'_>,
    relation: &Relation,
    arguments: &mut Arguments<'_>,
    clears: bool,
) -> Result<()> {
    let table = table_of(relation)?;
    let (position, data_type) = find_attribute(relation, arguments)?;
    // Only a partitioned table has statistics that cover its descendants, and it has no others.
    if boolean(arguments.required("inherited")?)? != table.is_partitioned() || (clears && table.statistics.is_none()) {
        return Ok(());
    }
    let mut statistics = statistics_of(work, table)?;
    let (columns, at) = match relation {
        Relation::Index(index) => {
            let is_analyzed = work.catalog.analyzed_indexes(table).any(|own| own.oid == index.oid());
            let Some(at) = index.columns()[position].expression().filter(|_| is_analyzed) else { return Ok(()) };
            let entry = statistics.indexes.iter().position(|(oid, _)| *oid == index.oid()).unwrap_or_else(|| {
                statistics.indexes.push((index.oid(), Vec::new()));
                statistics.indexes.len() - 1
            });
            (&mut statistics.indexes[entry].1, at)
        }
        _ => (&mut statistics.columns, position),
    };
    columns.resize_with(columns.len().max(at + 1), ColumnStatistics::default);
    if clears || columns[at].data_type != data_type {
        columns[at] = ColumnStatistics::default();
    }
    if !clears {
        columns[at].data_type = data_type;
        column::restore(&mut columns[at], statistics.rows, arguments, work.context.eval)?;
    }
    work.put(Object::Statistics(table.oid, statistics))
}

/// Returns the position and the type of the column that the argument `attname` or `attnum` means.
fn find_attribute(relation: &Relation, arguments: &Arguments<'_>) -> Result<(usize, DataType)> {
    let attributes: Vec<(usize, (String, DataType))> = match relation {
        Relation::Index(index) => index.columns().iter().map(|column| index.attribute(column)).enumerate().collect(),
        _ => table_of(relation)?
            .live_columns()
            .map(|(at, column)| (at, (column.name.clone(), column.data_type)))
            .collect(),
    };
    let name = arguments.get("attname").map(string).transpose()?;
    let (found, shown) = match (name, arguments.get("attnum").and_then(Datum::as_i64)) {
        (Some(name), None) => (attributes.iter().find(|(_, (own, _))| own == name), format!("\"{name}\"")),
        (None, Some(number)) => (attributes.iter().find(|(at, _)| *at as i64 + 1 == number), number.to_string()),
        (None, None) => return Err(invalid("must specify either \"attname\" or \"attnum\"")),
        (Some(_), Some(_)) => return Err(invalid("cannot specify both \"attname\" and \"attnum\"")),
    };
    found.map(|(at, (_, data_type))| (*at, *data_type)).ok_or_else(|| {
        SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column {shown} of relation \"{}\" does not exist", relation.name()),
        )
    })
}
