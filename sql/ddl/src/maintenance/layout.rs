//! The statistics of how a column is stored: the width of its values, and the agreement of their order with that of the rows.
//!
//! The planner uses neither. They are in `pg_stats` for people and tools, so they follow PostgreSQL's definitions.

use alluvium_types::codec::encode_value;
use alluvium_types::{BaseType, DataType};

use super::sorted_values::SampledValue;

/// The longest value whose length PostgreSQL stores in one byte.
const MAX_SHORT_BYTES: usize = 126;
/// The size of PostgreSQL's length header for a value too long for the one-byte header.
const LENGTH_BYTES: usize = 4;

/// Returns the mean width of a column's values, rounded down and including length headers. Besides `values`, the sample
/// has `long` unread compressed or out-of-line values, which take `long_bytes` in the row on average.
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

/// Computes the correlation between the sort order of the values and the order of their rows. `groups` lists the groups
/// of equal values in ascending order, each in row order. As in PostgreSQL, very wide values are ignored.
pub(super) fn correlation(data_type: DataType, groups: &[&[SampledValue<'_>]]) -> Option<f32> {
    if !data_type.has_equality() || matches!(data_type.base, BaseType::Xid | BaseType::Cid | BaseType::Aclitem) {
        return None;
    }
    let kept = groups.iter().copied().flatten().filter(|sampled| sampled.may_be_kept);
    // The rank of each row's value.
    let mut ranks: Vec<Option<u32>> = vec![None; kept.clone().map(|sampled| sampled.row).max()? as usize + 1];
    kept.zip(0..).for_each(|(sampled, rank)| ranks[sampled.row as usize] = Some(rank));
    let ranks: Vec<u32> = ranks.into_iter().flatten().collect();
    if ranks.len() < 2 {
        return None;
    }
    // Both ranks are permutations, so Spearman's formula gives Pearson's coefficient.
    let differences = ranks.iter().enumerate().map(|(by_row, by_value)| by_row as f64 - f64::from(*by_value));
    let squares: f64 = differences.map(|difference| difference * difference).sum();
    let count = ranks.len() as f64;
    Some((1.0 - 6.0 * squares / (count * (count * count - 1.0))) as f32)
}
