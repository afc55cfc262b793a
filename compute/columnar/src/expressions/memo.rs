//! Memoization of expressions that the row engine computes: most columns that they read have few distinct values.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::compute::{concat, take};
use arrow::datatypes::{Field, Schema};
use datafusion_common::Result;
use datafusion_physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion_physical_plan::aggregates::order::GroupClustering;
use parking_lot::Mutex;

/// The minimum batch size for memoization. Smaller batches are computed directly.
const LEAST_ROWS: usize = 64;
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
        // Hash tables take 0 and -0 for one value.
        let is_plain = |array: &ArrayRef| !array.data_type().is_floating() && !array.data_type().is_nested();
        let rows = arguments[0].len();
        if rows < LEAST_ROWS || self.is_futile.load(Ordering::Relaxed) || !arguments.iter().all(is_plain) {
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
