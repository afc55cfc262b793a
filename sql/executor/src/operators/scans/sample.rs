//! TABLESAMPLE SYSTEM: the key ranges of randomly chosen blocks of a table.
//!
//! A block is a leaf, so only the inner pages and the chosen leaves are read. The rows of a temporary table, and those that the
//! transaction has written, are not in leaves. If they matter, a block is a run of [`BLOCK_ROWS`] rows, and all keys are read.
//!
//! The choice depends on the seed, the table's secret and the position of the block. It does not depend on the values in a key,
//! which the role may not be allowed to read.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange, LeafChoice};
use alluvium_catalog::Table;
use alluvium_planner::plan::{Sample, is_in_sample, null_sample_seed, sample_share};
use bytes::Bytes;

use crate::{CompiledExpr, Context};

/// The number of rows in a block that is not a leaf.
const BLOCK_ROWS: u64 = 64;

/// Returns the ranges of a sample in ascending order.
pub(super) fn sampled_ranges(sample: &Sample<CompiledExpr>, table: &Table, cx: &Context) -> Result<Vec<KeyRange>> {
    let share = sample_share(&sample.percent.eval(&[], cx)?)?;
    // The addition turns a negative zero into zero.
    let seed = (sample.seed.eval(&[], cx)?.as_f64().ok_or_else(null_sample_seed)? + 0.0).to_bits();
    if share >= 1.0 {
        return Ok(vec![KeyRange::ALL]);
    }
    let seed = table.sample_secret().derive("blocks").hash(&[&seed.to_be_bytes()]);
    let chooses = |block: u64| is_in_sample(split_mix(seed, block), share);
    let choice = LeafChoice { most_parents: u64::MAX, chooses: &|block, _| chooses(block) };
    match cx.statement().sample_leaves(table.tree, choice)? {
        Some(leaves) => Ok(leaves.ranges),
        None => sample_runs(table, &chooses, cx),
    }
}

/// Returns the ranges of the runs of rows whose positions `chooses` accepts.
fn sample_runs(table: &Table, chooses: &dyn Fn(u64) -> bool, cx: &Context) -> Result<Vec<KeyRange>> {
    let mut cursor = cx.statement().scan(table.tree, KeyRange::ALL, Direction::Forward)?;
    let mut ranges: Vec<KeyRange> = Vec::new();
    let mut is_chosen = false;
    let mut rows = 0u64;
    while cursor.advance()? {
        cx.poll()?;
        if rows.is_multiple_of(BLOCK_ROWS) && chooses(rows / BLOCK_ROWS) != is_chosen {
            let key = Bytes::copy_from_slice(cursor.key());
            match ranges.last_mut().filter(|_| is_chosen) {
                Some(open) => open.upper = Bound::Excluded(key),
                None => ranges.push(KeyRange { lower: Bound::Included(key), upper: Bound::Unbounded }),
            }
            is_chosen = !is_chosen;
        }
        rows += 1;
    }
    Ok(ranges)
}

/// Returns the number at `position` in the sequence of the generator SplitMix64. Unlike the hash of a library, it is the same in
/// every release, which REPEATABLE needs.
fn split_mix(seed: u64, position: u64) -> u64 {
    let mut bits = seed.wrapping_add(position.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
