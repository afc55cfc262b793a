//! The sample of ANALYZE, in two stages: leaves of a large table, then rows.
//!
//! Every row is kept while they are few, and one in n when they are many. A hash of the row's number chooses, so the sample is the
//! same for the same rows. Taking every n-th would miss values that repeat in neighbouring rows or with a period.

use std::hash::{BuildHasher, Hash};
use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::memory::limit_bytes;
use alluvium_base::store::{Direction, KeyBatch, KeyRange, LeafChoice, LeafSample, Statement};
use alluvium_catalog::{Table, TableStatistics};
use alluvium_executor::table::{RowCodec, decode_columns};
use alluvium_storage::TreeId;
use alluvium_types::functions::system::progress::Phase;
use alluvium_types::{Datum, Row};
use foldhash::quality::FixedState;
use hashbrown::HashMap;

use super::analyze::TARGET;
use super::fingerprint::{FingerprintBuilder, estimate_rows};
use super::kept_rows::KeptRows;
use crate::transaction::DdlTransaction;

/// The number of distinct values that the upper 32 bits of a hash can take.
const HALF_HASHES: f64 = (1u64 << 32) as f64;
/// The most bytes of sampled rows that wait to be decoded, and the largest part (1/n) of the memory limit that they may take.
const MAX_STORED_BYTES: usize = 7 << 20;
const STORED_SHARE: usize = 128;

/// The number of chosen leaves for each inner page above them that is read. A huge table has far more such pages than a sample has
/// leaves, so only some of them are read.
const LEAVES_PER_PARENT: f64 = 3.0;
/// The number of those inner pages that are read in any case. They also yield the estimate of the number of leaves.
const MIN_PARENTS: u64 = 64;

/// The bounds of a sample.
#[derive(Clone, Copy)]
pub(crate) struct SampleLimits {
    /// Leaves read for each unit of the statistics target.
    pub leaves_per_target: f64,
    /// The maximum number of rows that are kept. Above this limit, half of the rows are discarded.
    pub rows: usize,
    /// The maximum memory of the rows that are kept. Above this limit, half of the rows are discarded.
    pub bytes: usize,
}

impl SampleLimits {
    /// The limits of the ANALYZE statement. It reads as many pages as PostgreSQL, and keeps at least PostgreSQL's
    /// 30,000 rows. The memory limit for statements applies.
    pub const MANUAL: Self = Self { leaves_per_target: 300.0, rows: 60_000, bytes: usize::MAX };
}

/// Rows of a table, and the number of the chosen leaf that each came from.
pub(crate) struct Sample {
    pub rows: Vec<(u64, Row)>,
    /// The share of the leaves that was read.
    pub share: f64,
    /// For each table column, the mean in-row size of its compressed or out-of-line values. A sample of expression
    /// results has no such values.
    pub long_value_bytes: Vec<f64>,
}

impl Sample {
    /// Corrects for sampling whole leaf pages. Returns how many more distinct values, and how many more values seen
    /// once, a row-level sample would contain. `clustered` gives the row count of each value that repeats within a
    /// single leaf only. Each represents `1 / share` such values, whose rows would each be sampled with probability
    /// `share`.
    pub fn correction(&self, clustered: impl Iterator<Item = usize>) -> (f64, f64) {
        let mut distinct = 0.0;
        let mut once = 0.0;
        let passed_over = 1.0 - self.share;
        for rows in clustered.map(|rows| rows as f64) {
            distinct += (1.0 - passed_over.powf(rows)) / self.share - 1.0;
            once += rows * passed_over.powf(rows - 1.0);
        }
        (distinct, once)
    }

    /// Computes the correction for sampling whole leaf pages ([`Sample::correction`]) from the counts of all values.
    /// `value_of` maps a row number to its value.
    pub fn clustering<K: Hash + Eq>(&self, value_of: impl Fn(usize) -> K, counts: &HashMap<K, usize>) -> (f64, f64) {
        let mut numbers = 0..;
        let mut within = HashMap::<K, usize>::new();
        let mut clustered = Vec::new();
        for leaf in self.rows.chunk_by(|a, b| a.0 == b.0) {
            numbers.by_ref().take(leaf.len()).for_each(|row| *within.entry(value_of(row)).or_default() += 1);
            let only_here = within.drain().filter(|(value, rows)| *rows > 1 && counts.get(value) == Some(rows));
            clustered.extend(only_here.map(|(_, rows)| rows));
        }
        self.correction(clustered.into_iter())
    }
}

/// Samples a table at the current snapshot. The returned statistics contain only table-level figures.
pub(super) fn sample_table(
    work: &DdlTransaction<'_>,
    table: &Table,
    limits: SampleLimits,
) -> Result<(Sample, TableStatistics)> {
    let statement = work.statement();
    let sources = work.catalog.sampled_tables(table);
    let share = share_of_leaves(work, table, &sources, limits)?;
    let estimated_rows = estimate_rows(table, &work.catalog, &**work.context.transaction)?;
    let mut seen = 0u64;
    let mut bytes = 0u64;
    let mut leaf = 0u64;
    let mut rows = 0.0;
    let mut kept = KeptRows::new(limits, MAX_STORED_BYTES.min(limit_bytes() / STORED_SHARE));
    let mut fingerprint = FingerprintBuilder::default();
    // For each column, the number of its long values and their bytes in the rows.
    let mut long_values = vec![(0u64, 0u64); table.columns.len()];
    let is_inherited = sources.iter().any(|source| source.oid != table.oid);
    work.report_steps(|steps| steps.children_total = if is_inherited { sources.len() as u64 } else { 0 });
    work.report_phase(Phase::Scanning);
    for source in sources {
        let codec = RowCodec::new(source);
        let positions = table.positions_in(source);
        let long: Vec<usize> = (0..source.columns.len()).filter(|at| source.columns[*at].may_be_long()).collect();
        let decoders = codec.all_decoders(&long);
        let has_same_columns = positions.iter().copied().eq((0..decoders.len()).map(Some));
        let mut decode = |stored_row: &[u8]| -> Result<Row> {
            statement.interrupt().check()?;
            let mut row = Row::with_capacity(decoders.len());
            let reader = codec.reader(stored_row)?;
            decode_columns(&reader, &decoders, &statement, &mut row)?;
            for (field, stored) in reader.long_fields() {
                // A dropped column of a partition has no position in its parent.
                if let Some(at) = positions.iter().position(|own| *own == Some(field)) {
                    long_values[at].0 += 1;
                    long_values[at].1 += stored.len() as u64;
                }
            }
            if has_same_columns {
                return Ok(row);
            }
            Ok(positions.iter().map(|at| at.map_or(Datum::Null, |at| std::mem::take(&mut row[at]))).collect())
        };
        let chosen = choose_leaves(&statement, source.tree, share)?;
        // A tree that is read whole is one range, whose leaves are not counted.
        let estimated_pages =
            || work.context.transaction.estimated_pages(source.tree).map(|pages| pages.unwrap_or(0.0));
        let range_pages = if chosen.share >= 1.0 { estimated_pages()? as u64 } else { 1 };
        work.report_steps(|steps| {
            steps.pages_total = chosen.ranges.len() as u64 * range_pages;
            steps.pages_done = 0;
            steps.current_child = if is_inherited { source.oid } else { 0 };
        });
        let seen_before = seen;
        for ranges in chosen.ranges.chunks(work.context.manager.store().batch_pages()) {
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
                    // A partition of which more is read must not outweigh the others.
                    if !kept.wants(hash) || (hash >> 32) as f64 * chosen.share >= share * HALF_HASHES {
                        continue;
                    }
                    if !table.is_partitioned() {
                        fingerprint.offer(hash, cursor.key(), cursor.value());
                    }
                    // The rows of a whole tree are chosen one by one, as if each had a leaf of its own.
                    leaf += u64::from(chosen.share >= 1.0);
                    kept.push(hash, leaf, cursor.value(), &mut decode)?;
                }
            }
            work.report_steps(|steps| steps.pages_done += ranges.len() as u64 * range_pages);
        }
        kept.decode_all(&mut decode)?;
        work.report_steps(|steps| steps.children_done += u64::from(is_inherited));
        rows += ((seen - seen_before) as f64 * chosen.scale).round();
    }
    let long_value_bytes = long_values.iter().map(|(count, bytes)| *bytes as f64 / (*count).max(1) as f64).collect();
    let sample = Sample { rows: kept.finish(), share, long_value_bytes };
    let row_bytes = bytes as f64 / seen.max(1) as f64;
    let fingerprint = fingerprint.finish(estimated_rows);
    Ok((sample, TableStatistics { rows, row_bytes, fingerprint, ..TableStatistics::default() }))
}

/// The share of the leaves of some tables to be read.
fn share_of_leaves(work: &DdlTransaction<'_>, table: &Table, sources: &[&Table], limits: SampleLimits) -> Result<f64> {
    let targets = table.live_columns().map(|(_, column)| column.tuning.statistics_target.filter(|target| *target >= 0));
    let targets = targets.chain(table.statistics_objects.iter().filter_map(|object| object.target).map(Some));
    let keys = table.indexes.iter().flat_map(|index| &index.expressions);
    let targets = targets.chain(keys.filter_map(|key| key.statistics_target).map(Some));
    let target = targets.map(|target| target.map_or(TARGET as f64, f64::from)).fold(1.0, f64::max);
    let mut pages = 0.0;
    for source in sources {
        pages += work.context.transaction.estimated_pages(source.tree)?.unwrap_or(0.0);
    }
    // The estimate may be off by a factor of two, and reading all leaves gives exact counts.
    let share = target * limits.leaves_per_target / f64::max(pages, 1.0);
    Ok(if share < 0.5 { share } else { 1.0 })
}

/// The leaf pages of a B+tree that ANALYZE samples.
struct ChosenLeaves {
    ranges: Vec<KeyRange>,
    /// The probability with which each leaf was chosen.
    share: f64,
    /// The ratio of all leaves in the tree to the chosen leaves.
    scale: f64,
}

/// Chooses a share of a tree's leaves, or a larger share if that would be none.
fn choose_leaves(statement: &Statement, tree: TreeId, mut share: f64) -> Result<ChosenLeaves> {
    while share < 0.5
        && !statement.transaction().has_written_to(tree)
        && let Some(chosen) = draw_leaves(statement, tree, share)?
    {
        if !chosen.ranges.is_empty() {
            let scale = chosen.leaves as f64 / chosen.ranges.len() as f64;
            return Ok(ChosenLeaves { ranges: chosen.ranges, share, scale });
        }
        share = f64::max(share, 1.0 / chosen.leaves as f64) * 4.0;
    }
    Ok(ChosenLeaves { ranges: vec![KeyRange::ALL], share: 1.0, scale: 1.0 })
}

/// Chooses about `share` of a tree's leaves. The fewer parents are read, the more of their leaves are taken.
fn draw_leaves(statement: &Statement, tree: TreeId, share: f64) -> Result<Option<LeafSample>> {
    let pages = statement.estimated_pages(tree)?.unwrap_or(0.0);
    let most_parents = MIN_PARENTS.max((share * pages / LEAVES_PER_PARENT) as u64);
    let chooses = |leaf: u64, share_of_parents: f64| {
        FixedState::with_seed(2).hash_one(leaf) <= (share / share_of_parents * u64::MAX as f64) as u64
    };
    statement.sample_leaves(tree, LeafChoice { most_parents, chooses: &chooses })
}
