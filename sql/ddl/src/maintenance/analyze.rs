//! ANALYZE: statistics of a table from a sample of its rows.

use std::hash::{BuildHasher, Hash};
use std::ops::Bound;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{Direction, KeyBatch, KeyRange, TableLockMode, WaitPolicy};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Column, ColumnStatistics, Oid, Table, TableStatistics};
use alluvium_executor::table::{RowCodec, decode_columns};
use alluvium_types::{Datum, Row};
use foldhash::quality::FixedState;
use hashbrown::HashMap;

use crate::transaction::DdlTransaction;

/// Rows sampled: Postgres' 300 for each of 100 buckets.
const SAMPLE_ROWS: usize = 30_000;
/// Leaves read for each unit of the statistics target, as in PostgreSQL.
const LEAVES_PER_TARGET: f64 = 300.0;
/// Buckets of a histogram, and most common values kept.
pub(crate) const TARGET: usize = 100;
/// The values of the upper half of a hash.
const HALF_HASHES: f64 = (1u64 << 32) as f64;
/// A value wider than this is counted but not kept.
pub(crate) const MAX_KEPT_BYTES: usize = 1024;

/// Analyzes a table, or skips it with a WARNING if the role may not or `wait` does not get the lock.
pub(crate) fn analyze(work: &mut DdlTransaction<'_>, table: &Table, wait: WaitPolicy) -> Result<()> {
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

/// Removes the old values of a rewritten column from the statistics of its locked table. The rewrite may have been meant to hide them.
pub(crate) fn forget_values(work: &mut DdlTransaction<'_>, table: Oid, column: usize) -> Result<()> {
    let Some(table) = work.catalog.table(table).cloned() else { return Ok(()) };
    let Some(mut statistics) = table.statistics.as_deref().cloned() else { return Ok(()) };
    if let Some(found) = statistics.columns.get_mut(column) {
        found.common.clear();
        found.histogram.clear();
    }
    for object in table.statistics_objects.iter().filter(|object| object.reads(column)) {
        statistics.extended.retain(|found| found.object != object.oid);
    }
    work.put(Object::Statistics(table.oid, statistics))
}

/// Rows of a table, and the number of the chosen leaf that each came from.
pub(crate) struct Sample {
    pub rows: Vec<(u64, Row)>,
    /// The share of the leaves that was read.
    pub share: f64,
}

/// The share of the leaves of some tables to be read.
fn share_of_leaves(work: &DdlTransaction<'_>, table: &Table, sources: &[&Table]) -> Result<f64> {
    let targets = table.live_columns().map(|(_, column)| column.tuning.statistics_target.filter(|target| *target >= 0));
    let targets = targets.chain(table.statistics_objects.iter().filter_map(|object| object.target).map(Some));
    let target = targets.map(|target| target.map_or(TARGET as f64, f64::from)).fold(1.0, f64::max);
    let mut pages = 0.0;
    for source in sources {
        pages += work.context.transaction.estimated_pages(source.tree)?.unwrap_or(0.0);
    }
    // The estimate may be off by a factor of two, and reading all leaves gives exact counts.
    let share = target * LEAVES_PER_TARGET / f64::max(pages, 1.0);
    Ok(if share < 0.5 { share } else { 1.0 })
}

/// Samples in two stages: leaves of a large table, then rows, keeping every row while they are few and one in n when they are many.
/// A hash of the number chooses, so the sample is the same for the same rows. Taking every n-th would miss values that repeat in
/// neighbouring rows or with a period.
fn sample(work: &DdlTransaction<'_>, table: &Table, partitions: &[Oid]) -> Result<TableStatistics> {
    let statement = work.statement();
    let partitions = partitions.iter().filter_map(|oid| work.catalog.table(*oid)).map(|partition| &**partition);
    let sources: Vec<&Table> = partitions.chain([table]).collect();
    let share = share_of_leaves(work, table, &sources)?;
    let (mut seen, mut bytes, mut step, mut leaf) = (0u64, 0u64, 1u64, 0u64);
    let (mut rows, mut kept) = (0.0, Vec::<(u64, (u64, Row))>::new());
    for source in sources {
        let (codec, positions) = (RowCodec::new(source), table.positions_in(source));
        let long: Vec<usize> = (0..source.columns.len()).filter(|at| source.columns[*at].may_be_long()).collect();
        let decoders = codec.all_decoders(&long);
        let chosen = if share < 1.0 { statement.sample_leaves(source.tree, share)? } else { None };
        let (ranges, scale) = match chosen.filter(|chosen| !chosen.ranges.is_empty()) {
            Some(chosen) => {
                let scale = chosen.leaves as f64 / chosen.ranges.len() as f64;
                (chosen.ranges, Some(scale))
            }
            None => (vec![KeyRange::ALL], None),
        };
        let seen_before = seen;
        for ranges in ranges.chunks(work.context.manager.store().batch_pages()) {
            let mut leaves = KeyBatch::default();
            for range in ranges {
                if let Bound::Included(first) = &range.lower {
                    leaves.push(source.tree, first);
                }
            }
            statement.load(&leaves)?;
            for range in ranges {
                leaf += 1;
                let mut cursor = statement.scan(source.tree, range.clone(), Direction::Forward)?;
                while cursor.advance()? {
                    statement.interrupt().check()?;
                    bytes += cursor.value().len() as u64;
                    let hash = FixedState::with_seed(1).hash_one(seen);
                    seen += 1;
                    // A partition that is read whole must not outweigh the sampled ones.
                    let is_whole = scale.is_none();
                    if !hash.is_multiple_of(step)
                        || is_whole && share < 1.0 && (hash >> 32) as f64 >= share * HALF_HASHES
                    {
                        continue;
                    }
                    let mut row = Row::with_capacity(table.columns.len());
                    decode_columns(&codec.reader(cursor.value())?, &decoders, &statement, &mut row)?;
                    let row = positions.iter().map(|at| at.map_or(Datum::Null, |at| std::mem::take(&mut row[at])));
                    // Its rows are chosen one by one, as if each had a leaf of its own.
                    leaf += u64::from(is_whole);
                    kept.push((hash, (leaf, row.collect())));
                    if kept.len() > 2 * SAMPLE_ROWS {
                        step *= 2;
                        kept.retain(|(hash, _)| hash.is_multiple_of(step));
                    }
                }
            }
        }
        rows += ((seen - seen_before) as f64 * scale.unwrap_or(1.0)).round();
    }
    let sample = Sample { rows: kept.into_iter().map(|(_, row)| row).collect(), share };
    let columns = (0..table.columns.len()).map(|at| column_statistics(table, at, &sample, rows));
    let row_bytes = if seen == 0 { 0.0 } else { bytes as f64 / seen as f64 };
    let mut extended = Vec::new();
    for object in &table.statistics_objects {
        extended.extend(super::analyze_extended::gather(work, table, object, &sample, rows)?);
    }
    Ok(TableStatistics { rows, row_bytes, columns: columns.collect(), extended })
}

/// Whether a sampled value stands for a long one, which has not been read (`table::out_of_line`).
pub(crate) fn is_unread(column: &Column, value: &Datum) -> bool {
    column.may_be_long() && matches!(value, Datum::Bool(_))
}

impl Sample {
    /// A correction for sampling by leaf: how many more distinct values, and values that occur once, a sample of single rows would
    /// have. A value that repeats within one leaf only stands for `1 / share` such values, each of whose rows would be chosen with
    /// the probability `share`. `value_of` takes the number of a row.
    pub fn clustering<K: Hash + Eq>(&self, value_of: impl Fn(usize) -> K, counts: &HashMap<K, usize>) -> (f64, f64) {
        let (mut distinct, mut once, passed_over) = (0.0, 0.0, 1.0 - self.share);
        let (mut numbers, mut within) = (0.., HashMap::<K, usize>::new());
        for leaf in self.rows.chunk_by(|a, b| a.0 == b.0) {
            within.clear();
            numbers.by_ref().take(leaf.len()).for_each(|row| *within.entry(value_of(row)).or_default() += 1);
            for (_, rows) in within.iter().filter(|(value, rows)| **rows > 1 && counts.get(*value) == Some(*rows)) {
                let rows = *rows as f64;
                distinct += (1.0 - passed_over.powf(rows)) / self.share - 1.0;
                once += rows * passed_over.powf(rows - 1.0);
            }
        }
        (distinct, once)
    }
}

pub(crate) fn column_statistics(table: &Table, at: usize, sampled: &Sample, rows: f64) -> ColumnStatistics {
    let sample = &sampled.rows;
    let column = &table.columns[at];
    let mut found = ColumnStatistics { data_type: column.data_type, ..ColumnStatistics::default() };
    let unique = table.primary_key.as_ref().is_some_and(|key| key.columns == [at])
        || table.indexes.iter().any(|index| index.is_key() && index.columns.iter().all(|column| column.column == at));
    let mut values: Vec<&Datum> = sample.iter().map(|(_, row)| &row[at]).filter(|value| !value.is_null()).collect();
    if column.dropped || sample.is_empty() {
        return found;
    }
    let total = sample.len() as f64;
    found.null_fraction = (sample.len() - values.len()) as f64 / total;
    if values.is_empty() {
        return found;
    }
    // Long values are taken to differ from all others.
    let read = values.len();
    values.retain(|value| !is_unread(column, value));
    let long = read - values.len();
    let mut counts: HashMap<&Datum, usize> = HashMap::new();
    values.iter().for_each(|value| *counts.entry(value).or_default() += 1);
    let non_null_rows = rows * (1.0 - found.null_fraction);
    let once = (counts.values().filter(|count| **count == 1).count() + long) as f64;
    let (more_distinct, more_once) = sampled.clustering(|row| &sample[row].1[at], &counts);
    let different = (counts.len() + long) as f64 + more_distinct;
    let estimate =
        if unique { non_null_rows } else { distinct(read as f64, different, once + more_once, non_null_rows) };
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
pub(crate) fn distinct(sampled: f64, found: f64, once: f64, rows: f64) -> f64 {
    if sampled >= rows {
        return found;
    }
    let estimate = sampled * found / (sampled - once + once * sampled / rows);
    estimate.clamp(found, rows)
}
