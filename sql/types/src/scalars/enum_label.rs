//! Labels of enums.
//!
//! Each label has a position, which rows and keys store. Positions follow the labels' order and leave gaps. They never
//! change, so adding or renaming a label touches no row.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumLabel {
    /// `pg_enum.oid`
    pub oid: u32,
    /// The label's sort position, which rows and keys store. Positions have gaps between them and never change.
    pub position: u64,
    pub name: String,
}

/// The base-2 logarithm of the gap between labels that were created together. The gap can be halved this many times to
/// insert new labels.
const GAP_BITS: u32 = 40;
/// The room that is left in the sort order before an enum's first label, in multiples of the gap between labels.
const FIRST: u64 = 1 << 22;

impl EnumLabel {
    /// Returns the sort position of the label at the 0-based index `number` in a new enum.
    pub fn first_position(number: usize) -> u64 {
        (FIRST + number as u64 + 1) << GAP_BITS
    }

    /// The position of a new label that is inserted at `at`; `None` where there is no room.
    ///
    /// A series of labels is often added before or after the same one. Halving would use up the gap after `GAP_BITS` of
    /// them, so the nth of a series takes only a share of 1/n.
    pub fn position_at(labels: &[Self], at: usize) -> Option<u64> {
        let (before, after) = labels.split_at(at);
        let (low, high) = match (before.last(), after.first()) {
            (Some(low), Some(high)) => (low, high),
            (Some(low), None) => return low.position.checked_add(1 << GAP_BITS),
            (None, Some(high)) => return high.position.checked_sub(1 << GAP_BITS),
            (None, None) => return Some(Self::first_position(0)),
        };
        let in_series = |label: &&Self| label.oid > low.oid.min(high.oid) && label.position.trailing_zeros() < GAP_BITS;
        let step = |series: usize| ((high.position - low.position) / (series.max(1) as u64 + 1)).max(1);
        let position = match low.oid > high.oid {
            true => low.position + step(before.iter().rev().take_while(in_series).count()),
            false => high.position - step(after.iter().take_while(in_series).count()),
        };
        (low.position < position && position < high.position).then_some(position)
    }

    /// Computes `pg_enum.enumsortorder` for all labels. As in PostgreSQL, labels are placed in order of creation, each
    /// halfway between its neighbours. All labels are renumbered when a `real` can no longer distinguish them.
    pub fn sort_orders(labels: &[Self]) -> Vec<f32> {
        let mut created: Vec<&Self> = labels.iter().collect();
        created.sort_by_key(|label| label.oid);
        let mut orders: Vec<(u64, f32)> = Vec::with_capacity(labels.len());
        for label in created {
            let at = orders.partition_point(|(position, _)| *position < label.position);
            let order = match (orders[..at].last().map(|low| low.1), orders.get(at).map(|high| high.1)) {
                (Some(low), Some(high)) if low < low.midpoint(high) && low.midpoint(high) < high => low.midpoint(high),
                (Some(_), Some(_)) => {
                    orders.iter_mut().enumerate().for_each(|(number, (_, order))| *order = number as f32 + 1.0);
                    at as f32 + 0.5
                }
                (None, Some(high)) => high - 1.0,
                (low, None) => low.unwrap_or(0.0) + 1.0,
            };
            orders.insert(at, (label.position, order));
        }
        orders.into_iter().map(|(_, order)| order).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_finds_room_between_two_others_many_times() {
        let label = |oid: usize, position| EnumLabel { oid: oid as u32, position, name: String::new() };
        let places: [(usize, fn(usize) -> usize); 3] =
            [(500, |_| 1), (500, |count| count - 1), (40, |count| count / 2)];
        for (labels_in_all, place) in places {
            let mut labels = vec![label(0, EnumLabel::first_position(0)), label(1, EnumLabel::first_position(1))];
            for count in 2..labels_in_all {
                let position = EnumLabel::position_at(&labels, place(count)).expect("there is room");
                labels.insert(place(count), label(count, position));
            }
            assert!(labels.is_sorted_by(|a, b| a.position < b.position));
            assert!(EnumLabel::sort_orders(&labels).is_sorted_by(|a, b| a < b));
        }
        assert_eq!(EnumLabel::position_at(&[label(0, 5), label(1, 6)], 1), None);
    }
}
