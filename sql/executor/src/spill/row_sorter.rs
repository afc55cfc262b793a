//! [`RowSorter`]: a stable sort of any number of rows. A few are sorted as they are. More become entries with normalized keys, which take
//! less memory, compare faster and can spill.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::codec::{decode_row, encode_row};
use super::entry_sorter::{EntrySorter, SortedEntries};
use super::sort_key::put_key;
use crate::memory::owned_bytes;
use crate::operators::SortOrder;
use crate::{Context, Reservation};

/// The most rows that are sorted without being encoded.
const MAX_PLAIN_ROWS: usize = 1 << 15;

/// Sorts rows that have been extended by [`SortOrder::extend`], within `work_mem`.
pub(crate) struct RowSorter {
    order: Arc<SortOrder>,
    /// The number of columns that the sorter returns.
    width: usize,
    rows: Vec<Row>,
    memory: Reservation,
    encoded: Option<Box<Encoded>>,
}

struct Encoded {
    entries: EntrySorter,
    /// Scratch: a key, then its row.
    bytes: Vec<u8>,
}

impl Encoded {
    fn push(&mut self, row: &Row, order: &SortOrder, width: usize) -> Result<()> {
        self.bytes.clear();
        for (column, direction) in order.keys() {
            put_key(&row[*column], *direction, &mut self.bytes)?;
        }
        let key_bytes = self.bytes.len();
        encode_row(&row[..width.min(row.len())], &mut self.bytes);
        let (key, value) = self.bytes.split_at(key_bytes);
        self.entries.push(key, value)
    }
}

impl RowSorter {
    /// A sorter that gives back the first `width` columns of its rows.
    pub(crate) fn new(order: &Arc<SortOrder>, width: usize, cx: &Context) -> Self {
        Self { order: Arc::clone(order), width, rows: Vec::new(), memory: cx.work_memory(), encoded: None }
    }

    /// Adds a row, and may leave `row` empty.
    pub(crate) fn push(&mut self, row: &mut Row, cx: &Context) -> Result<()> {
        if let Some(encoded) = &mut self.encoded {
            return encoded.push(row, &self.order, self.width);
        }
        if self.rows.len() < MAX_PLAIN_ROWS && self.memory.try_grow(owned_bytes(row)) {
            self.rows.push(std::mem::take(row));
            return Ok(());
        }
        // The entries inherit the memory of the rows, which are freed one by one.
        let mut memory = std::mem::replace(&mut self.memory, Reservation::private(0));
        memory.reuse();
        let entries = EntrySorter::within(memory, cx.spill_space());
        let encoded = self.encoded.insert(Box::new(Encoded { entries, bytes: Vec::new() }));
        for earlier in std::mem::take(&mut self.rows) {
            encoded.push(&earlier, &self.order, self.width)?;
        }
        encoded.push(row, &self.order, self.width)
    }

    pub(crate) fn finish(mut self, cx: &Context) -> Result<SortedRows> {
        if let Some(encoded) = self.encoded {
            return Ok(SortedRows::Encoded(Box::new(encoded.entries.sorted_unless(cx.statement().interrupt())?)));
        }
        self.rows.sort_by(|a, b| self.order.compare(a, b));
        Ok(SortedRows::plain(self.rows, self.width, self.memory))
    }
}

/// Rows in order.
pub(crate) enum SortedRows {
    Plain { rows: std::vec::IntoIter<Row>, width: usize, _memory: Reservation },
    Encoded(Box<SortedEntries>),
}

impl SortedRows {
    /// The first `width` columns of rows that are in order already.
    pub(crate) fn plain(rows: Vec<Row>, width: usize, memory: Reservation) -> Self {
        Self::Plain { rows: rows.into_iter(), width, _memory: memory }
    }

    /// Replaces `out` by the next row; false at the end.
    #[inline]
    pub(crate) fn next(&mut self, out: &mut Row) -> Result<bool> {
        match self {
            Self::Plain { rows, width, .. } => {
                let Some(row) = rows.next() else { return Ok(false) };
                *out = row;
                out.truncate(*width);
            }
            Self::Encoded(entries) => {
                let Some((_, row)) = entries.next_entry()? else { return Ok(false) };
                decode_row(row, out)?;
            }
        }
        Ok(true)
    }
}
