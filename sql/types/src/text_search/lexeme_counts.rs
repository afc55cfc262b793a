//! [`LexemeCounts`]: the counts of `ts_stat`, in bounded memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::spill::{Sorted, Sorter, SpillError, SpillSpace};

use crate::functions::FunctionRows;
use crate::{Datum, Row};

/// The memory that a lexeme's counts take besides the lexeme, in the map and then in the sorter.
const ENTRY_BYTES: usize = 128;

/// The number of documents that contain a lexeme, and the number of its occurrences.
type Counts = [i32; 2];

/// The counts of `ts_stat` for each lexeme. Beyond the memory limit they are written as sorted runs, whose partial
/// counts are added at the end.
pub(super) struct LexemeCounts {
    recent: BTreeMap<Vec<u8>, Counts>,
    recent_bytes: usize,
    limit_bytes: usize,
    sorter: Sorter,
}

impl LexemeCounts {
    pub(super) fn new(limit_bytes: usize, space: Arc<SpillSpace>) -> Self {
        Self { recent: BTreeMap::new(), recent_bytes: 0, limit_bytes, sorter: Sorter::new(usize::MAX, space) }
    }

    /// Counts one document in which a lexeme occurs `occurrences` times.
    pub(super) fn add_document(&mut self, lexeme: &[u8], occurrences: i32) -> Result<()> {
        if let Some(counts) = self.recent.get_mut(lexeme) {
            *counts = sum(*counts, [1, occurrences]);
            return Ok(());
        }
        if self.recent_bytes > self.limit_bytes {
            self.move_to_sorter().and_then(|()| self.sorter.spill()).map_err(SqlError::of_spill)?;
        }
        self.recent_bytes += 2 * lexeme.len() + ENTRY_BYTES;
        self.recent.insert(lexeme.to_vec(), [1, occurrences]);
        Ok(())
    }

    /// Moves the in-memory counts to the sorter. Keys are zero-terminated and complemented, so that lexemes sort in
    /// descending order. No lexeme contains a zero byte.
    fn move_to_sorter(&mut self) -> std::result::Result<(), SpillError> {
        self.recent_bytes = 0;
        for (mut key, counts) in std::mem::take(&mut self.recent) {
            key.push(0);
            key.iter_mut().for_each(|byte| *byte = !*byte);
            self.sorter.push(&key, counts.map(i32::to_le_bytes).as_flattened())?;
        }
        Ok(())
    }

    /// The rows of `ts_stat`, by descending lexeme.
    pub(super) fn into_rows(mut self) -> Result<FunctionRows> {
        self.move_to_sorter().map_err(SqlError::of_spill)?;
        let mut totals = Totals { sorted: self.sorter.finish().map_err(SqlError::of_spill)?, current: None };
        Ok(Box::new(std::iter::from_fn(move || totals.next_row().map_err(SqlError::of_spill).transpose())))
    }
}

/// The sorted partial counts, added up by lexeme.
struct Totals {
    sorted: Sorted,
    /// The last key that was read, and its counts so far.
    current: Option<(Vec<u8>, Counts)>,
}

impl Totals {
    fn next_row(&mut self) -> std::result::Result<Option<Row>, SpillError> {
        while let Some((key, value)) = self.sorted.next()? {
            let (&[documents, occurrences], []) = value.as_chunks::<4>() else { return Err(SpillError::Damaged) };
            let counts = [documents, occurrences].map(i32::from_le_bytes);
            if let Some((_, total)) = self.current.as_mut().filter(|(current, _)| current.as_slice() == key) {
                *total = sum(*total, counts);
            } else if let Some(complete) = self.current.replace((key.to_vec(), counts)) {
                return Ok(Some(row(complete)));
            }
        }
        Ok(self.current.take().map(row))
    }
}

fn sum(a: Counts, b: Counts) -> Counts {
    [a[0].saturating_add(b[0]), a[1].saturating_add(b[1])]
}

fn row(entry: (Vec<u8>, Counts)) -> Row {
    let (mut key, [documents, occurrences]) = entry;
    key.pop();
    key.iter_mut().for_each(|byte| *byte = !*byte);
    vec![Datum::text(String::from_utf8_lossy(&key)), Datum::Int4(documents), Datum::Int4(occurrences)]
}
