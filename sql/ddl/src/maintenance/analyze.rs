//! ANALYZE: statistics of a table from a sample of its rows.

use std::cmp::Reverse;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockedRow, RowLockMode, TableLockMode, WaitPolicy};
use alluvium_catalog::persistence::object::{Object, ObjectKey, ObjectKind};
use alluvium_catalog::relations::analyses::WrittenRows;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Catalog, Column, ColumnStatistics, Oid, Table, TableStatistics};
use alluvium_executor::{Evaluator, SimpleExpr};
use alluvium_storage::Lsn;
use alluvium_storage::page::prefetch::prefetch;
use alluvium_types::functions::system::progress::{Phase, SchemaChangeEntry};
use alluvium_types::{BaseType, DataType, Datum};

use super::analyze_elements::element_statistics;
use super::layout::{correlation, mean_width_bytes};
use super::sample::{Sample, SampleLimits, sample_table};
use super::sorted_values::{SampledValue, group};
use crate::transaction::DdlTransaction;

/// The number of histogram buckets, and of most common values that are kept.
pub(crate) const TARGET: usize = 100;
/// The maximum width of a value stored in statistics. ANALYZE only counts wider values.
pub(crate) const MAX_KEPT_BYTES: usize = 1024;
/// The distance in rows at which the values of a column are prefetched. Each sampled row is an allocation of its own.
const PREFETCH_ROWS: usize = 12;

/// Analyzes a table, or skips it with a WARNING if the role may not or `wait` does not get the lock.
pub(crate) fn analyze(work: &mut DdlTransaction<'_>, table: &Table, wait: WaitPolicy) -> Result<()> {
    if !super::may_maintain(work, table) {
        work.warning(format!("permission denied to analyze \"{}\", skipping it", table.name));
        return Ok(());
    }
    work.note_target(table.oid);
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
    if table.is_partitioned() {
        work.lock_descendants(table.oid, TableLockMode::AccessShare)?;
    }
    work.lock_statistics(table.oid, WaitPolicy::Block)?;
    let manager = work.context.manager;
    let written = WrittenRows::of(&table, &work.catalog, &**manager.store());
    work.next_step_at_newest()?;
    let progress = work.report_change("ANALYZE", SchemaChangeEntry::SAMPLING, std::slice::from_ref(&table), 0)?;
    let statistics = gather(work, &table, SampleLimits::MANUAL)?;
    drop(progress);
    work.put(Object::Statistics(table.oid, statistics))?;
    let mut changes = work.context.changes.lock();
    let analyses = if work.is_temporary(table.schema) { &changes.temporary().analyses } else { manager.analyses() };
    analyses.record(&work.catalog, table.oid, written, false, (work.context.eval.clock)());
    Ok(())
}

impl DdlTransaction<'_> {
    /// Locks the statistics of a table against automatic ANALYZE, which does not lock the table. False only with
    /// [`WaitPolicy::Skip`].
    pub(crate) fn lock_statistics(&self, table: Oid, wait: WaitPolicy) -> Result<bool> {
        if alluvium_catalog::temporary::is_temporary_oid(table) {
            return Ok(true);
        }
        // No row has this key, so a change after the snapshot is no serialization failure.
        let mut key = vec![u8::MAX];
        key.extend_from_slice(&ObjectKey::new(ObjectKind::Statistics, self.context.database, table).encode());
        let store = self.context.manager.store();
        if self.statement().lock_row(store.catalog_tree(), &key, RowLockMode::Exclusive, wait)? == LockedRow::Skipped {
            return Ok(false);
        }
        // Catalogs get the statistics of the lock's last holder only when these are durable.
        store.block_until_durable(Lsn(store.catalog_version()))?;
        Ok(true)
    }
}

/// Removes the old values of a rewritten column from the statistics of its locked table. The rewrite may have been meant to hide them.
pub(crate) fn forget_values(work: &mut DdlTransaction<'_>, table: Oid, column: usize) -> Result<()> {
    work.lock_statistics(table, WaitPolicy::Block)?;
    work.refresh()?;
    let Some(table) = work.catalog.table(table).cloned() else { return Ok(()) };
    let Some(mut statistics) = table.statistics.as_deref().cloned() else { return Ok(()) };
    if let Some(found) = statistics.columns.get_mut(column) {
        found.forget_values();
    }
    for object in table.statistics_objects.iter().filter(|object| object.reads(column)) {
        statistics.extended.retain(|found| found.object != object.oid);
    }
    statistics.indexes.retain(|(index, _)| {
        table.index(*index).is_some_and(|index| !index.definitions().any(|definition| definition.reads(column)))
    });
    statistics.fingerprint = Default::default();
    work.put(Object::Statistics(table.oid, statistics))
}

/// Notes in the statistics of a locked table that it has been truncated. Those of its columns stay, as in PostgreSQL.
pub(crate) fn note_truncation(work: &mut DdlTransaction<'_>, table: Oid) -> Result<()> {
    let unmarked =
        |catalog: &Catalog| catalog.table(table)?.statistics.clone().filter(|statistics| !statistics.is_truncated);
    if unmarked(&work.catalog).is_none() {
        return Ok(());
    }
    work.lock_statistics(table, WaitPolicy::Block)?;
    work.refresh()?;
    let Some(statistics) = unmarked(&work.catalog) else { return Ok(()) };
    work.put(Object::Statistics(table, TableStatistics { is_truncated: true, ..TableStatistics::clone(&statistics) }))
}

/// Computes the statistics of a table at the current snapshot.
pub(super) fn gather(work: &DdlTransaction<'_>, table: &Table, limits: SampleLimits) -> Result<TableStatistics> {
    let (sample, mut statistics) = sample_table(work, table, limits)?;
    let rows = statistics.rows;
    work.report_phase(Phase::ComputingStatistics);
    for (at, column) in table.columns.iter().enumerate() {
        work.statement().interrupt().check()?;
        let unique = alluvium_planner::is_unique_column(&work.catalog, table, at);
        statistics.columns.push(column_statistics(column, unique, at, &sample, rows));
    }
    for index in work.catalog.analyzed_indexes(table) {
        let mut expressions = Vec::new();
        work.for_index(table, index, &mut || {
            for expression in &index.expressions {
                let values = evaluate(work, table, &expression.definition, expression.data_type, &sample)?;
                expressions.push(expression_statistics(&[expression.data_type], 0, &values, rows));
            }
            Ok(())
        })?;
        statistics.indexes.push((index.oid, expressions));
    }
    for object in &table.statistics_objects {
        work.report_phase(Phase::ComputingExtendedStatistics);
        work.report_steps(|steps| steps.statistics_total = table.statistics_objects.len() as u64);
        statistics.extended.extend(super::analyze_extended::gather(work, table, object, &sample, rows)?);
        work.report_steps(|steps| steps.statistics_done += 1);
    }
    Ok(statistics)
}

/// Evaluates an index expression on the sampled rows. It skips rows where the expression needs a compressed or
/// out-of-line value.
fn evaluate(
    work: &DdlTransaction<'_>,
    table: &Table,
    definition: &Definition,
    data_type: DataType,
    sample: &Sample,
) -> Result<Sample> {
    let eval = work.context.eval;
    let (_, expr) = alluvium_planner::stored::bind(definition, table, Some(data_type.beneath()), eval)?;
    let expr = SimpleExpr::new(&expr, eval)?
        .ok_or_else(|| SqlError::internal("an index expression requires a statement context"))?;
    let read: Vec<usize> = (0..table.columns.len()).filter(|at| definition.reads(*at)).collect();
    let evaluator = Evaluator::new(eval);
    let statement = work.statement();
    let mut rows = Vec::new();
    for (leaf, row) in &sample.rows {
        statement.interrupt().check()?;
        if !read.iter().any(|at| is_unread(&table.columns[*at], &row[*at])) {
            rows.push((*leaf, vec![evaluator.evaluate(&expr, row)?]));
        }
    }
    Ok(Sample { rows, share: sample.share, long_value_bytes: Vec::new() })
}

/// Computes the statistics of the expression at position `at` in a sample of expression results with the given `types`.
pub(super) fn expression_statistics(types: &[DataType], at: usize, sample: &Sample, rows: f64) -> ColumnStatistics {
    let mut found = column_statistics(&Column::new("", types[at]), false, at, sample, rows);
    if needs_shape(types[at]) {
        found.forget_values();
    }
    found
}

/// Whether stored values of a type cannot be read without a column's descriptor.
pub(super) fn needs_shape(data_type: DataType) -> bool {
    data_type.base == BaseType::Record || data_type.base.is_custom_range()
}

/// Returns whether a sampled value is the placeholder for a compressed or out-of-line value that was not read (see
/// `table::out_of_line`).
pub(crate) fn is_unread(column: &Column, value: &Datum) -> bool {
    matches!(value, Datum::Bool(_)) && column.may_be_long()
}

/// The statistics of the column at a position of the sample's rows. `unique`: the column is a key by itself.
fn column_statistics(column: &Column, unique: bool, at: usize, sampled: &Sample, rows: f64) -> ColumnStatistics {
    let sample = &sampled.rows;
    let mut found = ColumnStatistics { data_type: column.data_type, ..ColumnStatistics::default() };
    if column.dropped || sample.is_empty() {
        return found;
    }
    // Long values are taken to differ from all others.
    let mut values = Vec::with_capacity(sample.len());
    let mut long = 0_usize;
    for (number, (_, row)) in (0_u32..).zip(sample) {
        if let Some((_, later)) = sample.get(number as usize + PREFETCH_ROWS) {
            prefetch(&later[at]);
        }
        match &row[at] {
            Datum::Null => {}
            value if is_unread(column, value) => long += 1,
            value => values.push(SampledValue::new(number, value)),
        }
    }
    let total = sample.len() as f64;
    let read = values.len() + long;
    found.null_fraction = (sample.len() - read) as f64 / total;
    let long_bytes = sampled.long_value_bytes.get(at).copied().unwrap_or(0.0);
    found.width_bytes = Some(mean_width_bytes(column.data_type, &values, long, long_bytes));
    if read == 0 {
        return found;
    }
    let unsorted: Vec<&Datum> = values.iter().map(|own| own.value).collect();
    let mut groups = group(&mut values);
    found.correlation = correlation(column.data_type, &groups);
    let non_null_rows = rows * (1.0 - found.null_fraction);
    let once = (groups.iter().filter(|equal| equal.len() == 1).count() + long) as f64;
    let leaf = |value: &SampledValue<'_>| sample[value.row as usize].0;
    let clustered = groups.iter().filter(|equal| equal.len() > 1 && leaf(&equal[0]) == leaf(&equal[equal.len() - 1]));
    let (more_distinct, more_once) = sampled.correction(clustered.map(|equal| equal.len()));
    let different = (groups.len() + long) as f64 + more_distinct;
    let estimate =
        if unique { non_null_rows } else { distinct(read as f64, different, once + more_once, non_null_rows) };
    found.distinct = column.tuning.distinct(rows).unwrap_or(estimate);
    // Such values cannot be read without their column's descriptor.
    if column.shape.is_some() {
        return found;
    }
    found.elements = element_statistics(column.data_type, &unsorted);
    // All values when they are few; else those clearly more frequent than the average.
    let few = long == 0 && groups.len() <= TARGET && unsorted.len() >= 2 * groups.len();
    let threshold = if few { 1.0 } else { 1.25 * unsorted.len() as f64 / groups.len() as f64 };
    let is_common = |number: &usize| groups[*number].len() as f64 > threshold && groups[*number][0].may_be_kept;
    let mut common: Vec<usize> = (0..groups.len()).filter(is_common).collect();
    common.sort_by_key(|number| Reverse(groups[*number].len()));
    for number in common.into_iter().take(TARGET) {
        let equal = std::mem::take(&mut groups[number]);
        found.common.push((equal[0].value.clone(), equal.len() as f64 / total));
    }
    let values: Vec<&Datum> = groups.into_iter().flatten().filter(|own| own.may_be_kept).map(|own| own.value).collect();
    if values.len() >= 2 && values.first() != values.last() {
        let buckets = TARGET.min(values.len() - 1);
        found.histogram = (0..=buckets).map(|at| values[at * (values.len() - 1) / buckets].clone()).collect();
    }
    found
}

/// Distinct values of all rows from those of a sample: the estimator of Haas and Stokes that Postgres uses.
pub(crate) fn distinct(sampled: f64, found: f64, once: f64, rows: f64) -> f64 {
    if sampled >= rows {
        return found;
    }
    let estimate = sampled * found / (sampled - once + once * sampled / rows);
    estimate.clamp(found, rows)
}
