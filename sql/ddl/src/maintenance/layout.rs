//! The statistics of how a column is stored: the width of its values, and the agreement of their order with that of the rows.
//!
//! The planner uses neither. They are in `pg_stats` for people and tools, so they follow PostgreSQL's definitions.

use alluvium_types::codec::encode_value;
use alluvium_types::{BaseType, DataType};

use super::sorted_values::SampledValue;

/// The longest value whose length PostgreSQL stores in one byte.
const MAX_SHORT_BYTES: usize = 126;
/// The bytes of the length of any other value.
const LENGTH_BYTES: usize = 4;

/// The mean width of a column's values, rounded down. A value of variable width counts with its length. Besides the `values`, the
/// sample has `long` ones that were not read, of which a row keeps `long_bytes` on average.
pub(super) fn mean_width_bytes(data_type: DataType, values: &[SampledValue<'_>], long: usize, long_bytes: f64) -> u32 {
    if let Ok(fixed) = u32::try_from(data_type.length()) {
        return fixed;
    }
    let mut total = long as f64 * (long_bytes + LENGTH_BYTES as f64);
    let mut encoded = Vec::new();
    for sampled in values {
        encoded.clear();
        encode_value(sampled.value, &mut encoded);
        let length_bytes = if encoded.len() <= MAX_SHORT_BYTES { 1 } else { LENGTH_BYTES };
        total += (encoded.len() + length_bytes) as f64;
    }
    (total / (values.len() + long).max(1) as f64) as u32
}

/// The correlation between the ranks of values by their order and by that of their rows. `groups` has the equal values in ascending
/// order, each group in the order of its rows. As in PostgreSQL, very wide values are left out.
pub(super) fn correlation(data_type: DataType, groups: &[&[SampledValue<'_>]]) -> Option<f32> {
    if !data_type.has_equality() || matches!(data_type.base, BaseType::Xid | BaseType::Cid) {
        return None;
    }
    let kept = groups.iter().copied().flatten().filter(|sampled| sampled.may_be_kept);
    // The number of each value's row, with the value's rank.
    let mut ranks: Vec<(u32, u32)> = kept.map(|sampled| sampled.row).zip(0..).collect();
    if ranks.len() < 2 {
        return None;
    }
    ranks.sort_unstable();
    // Both ranks are permutations, so Spearman's formula gives Pearson's coefficient.
    let difference = |(by_row, (_, by_value)): (usize, &(u32, u32))| by_row as f64 - f64::from(*by_value);
    let squares: f64 = ranks.iter().enumerate().map(difference).map(|difference| difference * difference).sum();
    let count = ranks.len() as f64;
    Some((1.0 - 6.0 * squares / (count * (count * count - 1.0))) as f32)
}
