//! The estimated size of an index that has not been built.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::access_method::KeyColumn;
use alluvium_catalog::terms::TermClass;
use alluvium_catalog::{ColumnStatistics, Index, IndexMethod, Table};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_types::{DataType, Datum};

use crate::binder::Columns;
use crate::stored::BoundIndex;
use crate::{PlanContext, Planner};

/// The bytes of an entry besides its values.
const ENTRY_HEADER_BYTES: f64 = 6.0;
/// The bytes of a stem besides its values. A stem is a beginning of adjacent keys, which their page stores once.
const STEM_HEADER_BYTES: f64 = 2.0;
/// The bytes of a row id, and of a hash.
const WORD_BYTES: f64 = 8.0;
/// The bytes of one row in a posting list.
const POSTING_BYTES: f64 = 3.0;
/// The bytes of a value of variable length without statistics.
const UNKNOWN_BYTES: f64 = 24.0;
/// The assumed number of index terms in a value without statistics.
const UNKNOWN_TERMS: f64 = 8.0;
/// The share of a page that a build fills.
const FILL: f64 = 0.9;

/// The size of an index of one table.
#[derive(Clone, Copy, Debug)]
pub struct IndexSize {
    /// The size in bytes, in whole pages. It is 0 for a partitioned table.
    pub bytes: u64,
    /// The entries that the insertion of a row writes.
    pub entries_per_row: f64,
}

/// The size of `index`. The statistics of columns are used only if `reads_statistics`: a size would disclose them.
pub fn estimate_size(
    table: &Arc<Table>,
    index: &Index,
    reads_statistics: bool,
    context: &PlanContext<'_>,
) -> Result<IndexSize> {
    let mut columns = Columns::default();
    // The first table of a statement has the ids of a bound index.
    columns.add_table(table, &table.name);
    let planner = Planner::new(context, columns, Vec::new());
    let statistics = |column: usize| table.statistics.as_ref().filter(|_| reads_statistics)?.columns.get(column);
    let width = |column: usize| value_bytes(table.columns[column].data_type, statistics(column));
    let key_width = |key: &KeyColumn| value_bytes(key.data_type, statistics(key.column));
    let terms = |key: &KeyColumn| match (key.class.map(|class| class.terms), statistics(key.column)) {
        (Some(TermClass::Trigrams), _) => key_width(key),
        (Some(TermClass::Scalar | TermClass::Extent | TermClass::Range | TermClass::Network), _) => 1.0,
        (_, Some(ColumnStatistics { elements: Some(elements), .. })) => {
            1.0 + elements.common.iter().map(|(_, share)| share).sum::<f64>()
        }
        _ => UNKNOWN_TERMS,
    };
    let keys = table.key_columns(Some(index));
    let row_key = table.primary_key.as_ref().map_or(WORD_BYTES, |key| key.columns.iter().copied().map(width).sum());
    let entries_per_row = if index.is_by_value() { 1.0 } else { keys.iter().map(terms).sum() };
    let bound = BoundIndex::of(index, table, &context.eval)?;
    let share = bound.predicate.as_ref().filter(|_| reads_statistics).map_or(1.0, |own| planner.selectivity(own));
    let rows = planner.table_rows(table) * share;
    let entry_bytes = match index.method {
        IndexMethod::Gin => POSTING_BYTES,
        IndexMethod::BTree | IndexMethod::Brin => {
            let values = keys.iter().map(key_width).chain(index.include.iter().copied().map(width));
            let analyzed = keys.iter().map_while(|key| Some((key_width(key), statistics(key.column)?.distinct)));
            ENTRY_HEADER_BYTES + row_key + values.sum::<f64>() - saved_by_stems(analyzed, rows)
        }
        _ => ENTRY_HEADER_BYTES + row_key + WORD_BYTES,
    };
    let pages = rows * entries_per_row * entry_bytes / FILL / PAGE_SIZE_BYTES as f64;
    let pages = if table.is_partitioned() { 0 } else { pages.ceil().max(1.0) as u64 };
    Ok(IndexSize { bytes: pages.saturating_mul(PAGE_SIZE_BYTES as u64), entries_per_row })
}

/// Returns the mean number of bytes that an entry saves by sharing its first columns with adjacent entries. `columns` has
/// the width and the number of distinct values of each leading column.
fn saved_by_stems(columns: impl Iterator<Item = (f64, f64)>, rows: f64) -> f64 {
    let mut stem_bytes = 0.0;
    let mut stems = 1.0;
    let mut saved_bytes = 0.0_f64;
    for (width, distinct) in columns.take_while(|(_, distinct)| *distinct >= 1.0) {
        stem_bytes += width;
        stems *= distinct;
        saved_bytes = saved_bytes.max(stem_bytes - (stem_bytes + STEM_HEADER_BYTES) * stems / rows.max(1.0));
    }
    saved_bytes
}

/// The mean length of the values of a column.
fn value_bytes(data_type: DataType, statistics: Option<&ColumnStatistics>) -> f64 {
    if data_type.length() > 0 {
        return f64::from(data_type.length());
    }
    let sampled =
        statistics.iter().flat_map(|found| found.common.iter().map(|(value, _)| value).chain(&found.histogram));
    let lengths: Vec<usize> = sampled.filter_map(Datum::as_str).map(|text| text.len() + 1).collect();
    if lengths.is_empty() { UNKNOWN_BYTES } else { lengths.iter().sum::<usize>() as f64 / lengths.len() as f64 }
}
