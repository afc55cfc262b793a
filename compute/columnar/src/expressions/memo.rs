//! Memoization of expressions that the row engine computes: most columns that they read have few distinct values.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::compute::{concat, take};
use arrow::datatypes::{Field, Schema};
use datafusion_common::Result;
use datafusion_physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion_physical_plan::aggregates::order::GroupClustering;
use foldhash::fast::FixedState;
use parking_lot::Mutex;

/// The minimum batch size for a search for repeated views.
const LEAST_ROWS: usize = 64;
/// The number of views that such a search remembers, and the number of rows after which it stops if most of them were new.
const VIEW_SLOTS: usize = 1 << 12;
const TRIAL_ROWS: usize = 1024;
/// The number of entries beyond which a memo table is discarded. `MAX_BYTES` limits its size likewise.
const MAX_ENTRIES: usize = 1 << 15;
const MAX_BYTES: usize = 4 << 20;

/// Arguments that have been seen, and the result for each.
struct Table {
    arguments: Box<dyn GroupValues>,
    results: Option<ArrayRef>,
    /// The number of rows that the table has served.
    rows: usize,
}

/// A cache of one expression's results. Each thread that evaluates the expression concurrently has its own hash table.
#[derive(Default)]
pub(crate) struct Memo {
    idle: Mutex<Vec<Table>>,
    /// Whether memoization is disabled, because a table has filled up with few repeated arguments.
    is_futile: AtomicBool,
}

impl Memo {
    /// Returns the result of `compute` for each row of `arguments`. `compute` is called only for rows that have not
    /// been seen before.
    pub(crate) fn results(
        &self,
        arguments: &[ArrayRef],
        compute: impl FnOnce(&[ArrayRef]) -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        by_distinct_views(arguments, |arguments| self.by_values(arguments, compute))
    }

    fn by_values(
        &self,
        arguments: &[ArrayRef],
        compute: impl FnOnce(&[ArrayRef]) -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        // Hash tables take 0 and -0 for one value.
        let is_plain = |array: &ArrayRef| !array.data_type().is_floating() && !array.data_type().is_nested();
        let rows = arguments[0].len();
        if rows == 0 || self.is_futile.load(Ordering::Relaxed) || !arguments.iter().all(is_plain) {
            return compute(arguments);
        }
        let idle = self.idle.lock().pop();
        let mut table = idle.map_or_else(|| Table::new(arguments), Ok)?;
        let known = table.arguments.len();
        let mut entries = Vec::with_capacity(rows);
        table.arguments.intern(arguments, &mut entries)?;
        let mut new_rows = vec![0; table.arguments.len() - known];
        for (row, entry) in entries.iter().enumerate().filter(|(_, entry)| **entry >= known) {
            new_rows[entry - known] = row as u32;
        }
        let results = match table.results.take() {
            Some(results) if new_rows.is_empty() => results,
            old => {
                let new_rows = UInt32Array::from(new_rows);
                let new = arguments.iter().map(|array| Ok(take(array, &new_rows, None)?));
                let new = compute(&new.collect::<Result<Vec<_>>>()?)?;
                old.map_or(Ok(new.clone()), |old| concat(&[&*old, &*new]))?
            }
        };
        let found = take(&results, &UInt32Array::from_iter_values(entries.iter().map(|entry| *entry as u32)), None)?;
        table.rows += rows;
        if results.len() <= MAX_ENTRIES && table.arguments.size() + results.get_array_memory_size() <= MAX_BYTES {
            self.idle.lock().push(Table { results: Some(results), ..table });
        } else if table.rows < 2 * results.len() {
            self.is_futile.store(true, Ordering::Relaxed);
        }
        Ok(found)
    }
}

impl Table {
    fn new(arguments: &[ArrayRef]) -> Result<Table> {
        let fields = arguments.iter().map(|array| Field::new("", array.data_type().clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        Ok(Table { arguments: new_group_values(schema, &GroupClustering::None)?, results: None, rows: 0 })
    }
}

/// Returns the result of `compute` for each row. If the only argument is a text or has bytes, `compute` gets most of its repetitions
/// once. The values from a column's dictionary have identical views, so their bytes need not be read to find the repetitions.
pub(crate) fn by_distinct_views(
    arguments: &[ArrayRef],
    compute: impl FnOnce(&[ArrayRef]) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    let distinct = match arguments {
        [only] if only.len() >= LEAST_ROWS => distinct_views(only),
        _ => None,
    };
    let Some((firsts, positions)) = distinct else { return compute(arguments) };
    let results = compute(&[take(&arguments[0], &firsts, None)?])?;
    Ok(take(&results, &positions, None)?)
}

/// Returns some rows that have all values of an array, and for each row the position of its value among these.
fn distinct_views(array: &ArrayRef) -> Option<(UInt32Array, UInt32Array)> {
    let views =
        array.as_string_view_opt().map(|texts| texts.views()).or_else(|| Some(array.as_binary_view_opt()?.views()))?;
    // No valid view has this length.
    let view_at = |row: usize| if array.is_valid(row) { views[row] } else { u128::MAX };
    let has_nulls = array.null_count() > 0;
    let mut slots = [0u32; VIEW_SLOTS];
    let mut distinct = Vec::new();
    let mut firsts = Vec::new();
    let mut positions = Vec::with_capacity(views.len());
    for row in 0..views.len() {
        if row == TRIAL_ROWS && firsts.len() > TRIAL_ROWS * 3 / 4 {
            return None;
        }
        let view = if has_nulls { view_at(row) } else { views[row] };
        let slot = &mut slots[FixedState::default().hash_one(view) as usize % VIEW_SLOTS];
        if distinct.get(*slot as usize) != Some(&view) {
            *slot = distinct.len() as u32;
            distinct.push(view);
            firsts.push(row as u32);
        }
        positions.push(*slot);
    }
    Some((firsts.into(), positions.into()))
}
