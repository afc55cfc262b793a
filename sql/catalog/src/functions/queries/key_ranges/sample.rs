//! A sample of a table's keys, whose size depends on the number of ranges and not on the table.
//!
//! TABLESAMPLE SYSTEM reads the inner pages and a random share of the leaves. That share grows until the sample has enough rows. Rows
//! are counted instead of leaves, because leaves may be almost empty and policies may hide their rows.

use alluvium_base::error::Result;
use alluvium_types::functions::FunctionRows;
use alluvium_types::{DataType, Row, RowType};

/// The number of rows that the sample needs for each range. A leaf has at most a few hundred rows, so they come from about 50 leaves
/// or more. A range with twice the mean of rows is then five standard deviations away.
const ROWS_PER_PART: usize = 16_384;
/// The maximum number of keys that are kept in memory for each range.
const KEPT_PER_PART: usize = 64;
/// The largest factor by which the share grows in one step.
const MAX_GROWTH: f64 = 256.0;
/// The share of the first attempt, from which two steps lead to the whole table.
const FIRST_SHARE: f64 = 1.0 / (MAX_GROWTH * MAX_GROWTH);

/// Keys at equal distances in the sorted rows of a sample.
pub(super) struct Sample {
    /// The types of the key's columns.
    pub types: Vec<DataType>,
    keys: Vec<Row>,
    /// The number of all rows that were read.
    rows: usize,
}

impl Sample {
    /// Draws a sample for `parts` ranges. `open` returns the keys of a percentage of the table, in ascending order.
    pub fn draw(parts: usize, open: impl Fn(f64) -> Result<(RowType, FunctionRows)>) -> Result<Sample> {
        let wanted_rows = parts * ROWS_PER_PART;
        let mut share = FIRST_SHARE;
        loop {
            let (row_type, rows) = open(100.0 * share)?;
            let sample = Sample::thin_out(&row_type, rows, parts * KEPT_PER_PART)?;
            if sample.rows >= wanted_rows || share >= 1.0 {
                return Ok(sample);
            }
            // The margin makes it likely that the next attempt is the last.
            let growth = 1.5 * wanted_rows as f64 / sample.rows.max(1) as f64;
            share = (share * growth.min(MAX_GROWTH)).min(1.0);
        }
    }

    /// Keeps every row at first. Whenever `capacity` keys are kept, it drops every second key and doubles the distance.
    fn thin_out(row_type: &RowType, rows: FunctionRows, capacity: usize) -> Result<Sample> {
        let types = row_type.columns.iter().map(|column| column.1).collect();
        let mut sample = Sample { types, keys: Vec::new(), rows: 0 };
        let mut distance = 1;
        for row in rows {
            let row = row?;
            if sample.rows.is_multiple_of(distance) {
                sample.keys.push(row);
            }
            sample.rows += 1;
            if sample.keys.len() == capacity {
                sample.keys = sample.keys.into_iter().step_by(2).collect();
                distance *= 2;
            }
        }
        Ok(sample)
    }

    /// Returns the first key of each range but the first. There are no more ranges than keys.
    pub fn quantiles(&self, parts: usize) -> impl Iterator<Item = &Row> {
        let parts = parts.min(self.keys.len());
        (1..parts).map(move |part| &self.keys[part * self.keys.len() / parts])
    }
}
