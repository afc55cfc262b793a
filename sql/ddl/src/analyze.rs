//! ANALYZE: statistics of a table from a sample of its rows.

use std::hash::BuildHasher;

use foldhash::quality::FixedState;
use hashbrown::HashMap;

use super::transaction::DdlTransaction;
use crate::catalog::object::Object;
use crate::catalog::{ColumnStatistics, Oid, Table, TableStatistics};
use crate::error::{Result, SqlState};
use crate::store::{Direction, KeyRange, TableLockMode, WaitPolicy};
use crate::table::{RowCodec, decode_columns};
use crate::types::{Datum, Row};

/// Rows sampled: Postgres' 300 for each of 100 buckets.
const SAMPLE_ROWS: usize = 30_000;
/// Buckets of a histogram, and most common values kept.
const TARGET: usize = 100;
/// A value wider than this is counted but not kept.
const MAX_KEPT_BYTES: usize = 1024;

/// Analyzes a table, or skips it with a WARNING if the role may not or `wait` does not get the lock.
pub(super) fn analyze(work: &mut DdlTransaction<'_>, table: &Table, wait: WaitPolicy) -> Result<()> {
    let database_owner = work.catalog.database(work.context.database).map(|database| database.owner);
    let may = |owner: Oid| work.catalog.acts_as(work.context.role, owner);
    if !may(table.owner) && !database_owner.is_some_and(may) {
        work.warning(format!("skipping \"{}\" --- only table or database owner can analyze it", table.name));
        return Ok(());
    }
    if !work.context.transaction.lock_table(
        work.catalog.lock_key(table.oid),
        TableLockMode::ShareUpdateExclusive,
        wait,
    )? {
        let message = format!("skipping analyze of \"{}\" --- lock not available", table.name);
        work.warning_of(SqlState::LOCK_NOT_AVAILABLE, message);
        return Ok(());
    }
    work.refresh()?;
    let Some(table) = work.catalog.table(table.oid).cloned() else { return Ok(()) };
    let partitions =
        if table.is_partitioned() { work.lock_descendants(table.oid, TableLockMode::AccessShare)? } else { Vec::new() };
    work.next_step_at_newest()?;
    let statistics = sample(work, &table, &partitions)?;
    work.put(Object::Statistics(table.oid, statistics))
}

/// Reads the table once, keeping every row while they are few and one in n when they are many. A hash of the row's number chooses, so the
/// sample is the same for the same rows. Taking every n-th would miss values that repeat in neighbouring rows or with a period.
fn sample(work: &DdlTransaction<'_>, table: &Table, partitions: &[Oid]) -> Result<TableStatistics> {
    let statement = work.statement();

    let (mut rows, mut bytes, mut step) = (0u64, 0u64, 1u64);
    let mut kept: Vec<(u64, Row)> = Vec::new();
    for source in
        partitions.iter().filter_map(|oid| work.catalog.table(*oid)).map(|partition| &**partition).chain([table])
    {
        let (codec, positions) = (RowCodec::new(source), table.positions_in(source));
        let long: Vec<usize> = (0..source.columns.len()).filter(|at| source.columns[*at].may_be_long()).collect();
        let decoders = codec.all_decoders(&long);
        let mut cursor = statement.scan(source.tree, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            bytes += cursor.value().len() as u64;
            let hash = FixedState::with_seed(1).hash_one(rows);
            if hash.is_multiple_of(step) {
                let mut row = Row::with_capacity(table.columns.len());
                decode_columns(&codec.reader(cursor.value())?, &decoders, &statement, &mut row)?;
                kept.push((
                    hash,
                    positions.iter().map(|at| at.map_or(Datum::Null, |at| std::mem::take(&mut row[at]))).collect(),
                ));
                if kept.len() > 2 * SAMPLE_ROWS {
                    step *= 2;
                    kept.retain(|(hash, _)| hash.is_multiple_of(step));
                }
            }
            rows += 1;
        }
    }
    let kept: Vec<Row> = kept.into_iter().map(|(_, row)| row).collect();
    let columns = (0..table.columns.len()).map(|at| column_statistics(table, at, &kept, rows as f64));
    let row_bytes = if rows == 0 { 0.0 } else { bytes as f64 / rows as f64 };
    Ok(TableStatistics { rows: rows as f64, row_bytes, columns: columns.collect() })
}

fn column_statistics(table: &Table, at: usize, sample: &[Row], rows: f64) -> ColumnStatistics {
    let column = &table.columns[at];
    let mut found = ColumnStatistics { data_type: column.data_type, ..ColumnStatistics::default() };
    let unique = table.primary_key.as_ref().is_some_and(|key| key.columns == [at])
        || table.indexes.iter().any(|index| index.is_key() && index.columns.iter().all(|column| column.column == at));
    let mut values: Vec<&Datum> = sample.iter().map(|row| &row[at]).filter(|value| !value.is_null()).collect();
    if column.dropped || sample.is_empty() {
        return found;
    }
    let total = sample.len() as f64;
    found.null_fraction = (sample.len() - values.len()) as f64 / total;
    if values.is_empty() {
        return found;
    }
    // Long values have not been read (`table::long_value`): they are taken to differ from all others.
    let read = values.len();
    values.retain(|value| !(column.may_be_long() && matches!(value, Datum::Bool(_))));
    let long = read - values.len();
    let mut counts: HashMap<&Datum, usize> = HashMap::new();
    values.iter().for_each(|value| *counts.entry(value).or_default() += 1);
    let non_null_rows = rows * (1.0 - found.null_fraction);
    let once = (counts.values().filter(|count| **count == 1).count() + long) as f64;
    let estimate =
        if unique { non_null_rows } else { distinct(read as f64, (counts.len() + long) as f64, once, non_null_rows) };
    found.distinct = column.tuning.distinct(rows).unwrap_or(estimate);
    // Such values cannot be read without their column's descriptor.
    if column.shape.is_some() {
        return found;
    }
    let mut common: Vec<(&Datum, usize)> = counts.iter().map(|(value, count)| (*value, *count)).collect();
    common.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(b.0)));
    // All values when they are few; else those clearly more frequent than the average.
    let few = long == 0 && common.len() <= TARGET && values.len() as f64 >= 2.0 * common.len() as f64;
    let threshold = 1.25 * values.len() as f64 / common.len() as f64;
    common.retain(|(value, count)| {
        *count > 1 && (few || *count as f64 > threshold) && value.heap_bytes() <= MAX_KEPT_BYTES
    });
    common.truncate(TARGET);
    let is_common: std::collections::HashSet<&Datum> = common.iter().map(|(value, _)| *value).collect();
    values.retain(|value| !is_common.contains(value) && value.heap_bytes() <= MAX_KEPT_BYTES);
    values.sort();
    if values.len() >= 2 && values.first() != values.last() {
        let buckets = TARGET.min(values.len() - 1);
        found.histogram = (0..=buckets).map(|at| values[at * (values.len() - 1) / buckets].clone()).collect();
    }
    found.common = common.into_iter().map(|(value, count)| (value.clone(), count as f64 / total)).collect();
    found
}

/// Distinct values of all rows from those of a sample: the estimator of Haas and Stokes that Postgres uses.
fn distinct(sampled: f64, found: f64, once: f64, rows: f64) -> f64 {
    if sampled >= rows {
        return found;
    }
    let estimate = sampled * found / (sampled - once + once * sampled / rows);
    estimate.clamp(found, rows)
}
