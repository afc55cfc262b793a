//! [`Budget`]: the memory that the library may take to decode one piece of a row group.
//!
//! The library decodes a piece in one call, which neither polls nor has a bound. But it asks for each page first. So the most that the
//! rows of the piece can expand to in that page is charged then, and the call fails before it has decoded too much.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory::{self, Reserved};
use alluvium_base::supervision;

use super::beyond_limit;
use super::expansion::Expansion;

/// The memory limit for a piece of several rows. A single row may take up to the maximum size of a value.
pub(super) const MAX_PIECE_BYTES: usize = 16 << 20;

/// The memory that the Parquet library may use to decode one piece of a row group. All column chunks of the row group
/// share it.
pub(super) struct Budget {
    piece_rows: usize,
    chunks: Vec<OpenPage>,
    /// The memory charged so far for decoding the current batch of rows.
    spent_bytes: usize,
    reserved: Option<Reserved>,
    /// The first error of a reader of pages.
    pub(super) failure: Option<SqlError>,
}

/// The page of a column chunk that the library is decoding.
#[derive(Clone, Copy, Default)]
struct OpenPage {
    /// The memory that is charged for each piece that has rows in this page.
    piece_bytes: usize,
    /// The number of the row group's rows that begin in this page or before it.
    end_row: u64,
}

impl Budget {
    /// Creates a budget for pieces of `piece_rows` rows, which must be a power of two.
    pub(super) fn new(piece_rows: usize) -> Budget {
        assert!(piece_rows.is_power_of_two(), "pieces of {piece_rows} rows");
        Budget { piece_rows, chunks: Vec::new(), spent_bytes: 0, reserved: None, failure: None }
    }

    /// Registers a column chunk, and returns its number.
    pub(super) fn add_chunk(&mut self) -> usize {
        self.chunks.push(OpenPage::default());
        self.chunks.len() - 1
    }

    /// Starts a batch of rows at `first_row` of the row group, and charges the memory of the open pages that extend
    /// into it.
    pub(super) fn begin_piece(&mut self, first_row: u64) -> Result<()> {
        let open = self.chunks.iter().filter(|page| page.end_row > first_row);
        let bytes = open.map(|page| page.piece_bytes).fold(0, usize::saturating_add);
        self.spent_bytes = 0;
        self.spend(bytes)
    }

    /// Releases the memory reservation for a batch of rows. The allocator has accounted for the batch's arrays by now.
    pub(super) fn end_piece(&mut self) {
        self.reserved = None;
    }

    /// Charges the memory for decoding the next page of a column chunk. Fails with 54000 if the batch of rows becomes
    /// too large, and with 53200 if memory is exhausted.
    pub(super) fn admit(&mut self, chunk: usize, page: &Expansion) -> Result<()> {
        let piece_bytes = page.bytes_of(self.piece_rows);
        self.chunks[chunk] = OpenPage { piece_bytes, end_row: self.chunks[chunk].end_row + page.rows as u64 };
        self.spend(piece_bytes)
    }

    fn spend(&mut self, bytes: usize) -> Result<()> {
        supervision::poll()?;
        self.spent_bytes = self.spent_bytes.saturating_add(bytes);
        if self.fewer_rows().is_some() || self.spent_bytes > memory::max_value_bytes() {
            return Err(row_too_large());
        }
        // The earlier reservation ends first, because the new one includes it. The library's buffers double as they grow.
        self.reserved = None;
        self.reserved = Some(memory::reserve(2 * self.spent_bytes)?);
        Ok(())
    }

    /// Returns a smaller number of rows per piece for rereading the row group, if the current piece has failed for
    /// having too many rows. The number is again a power of two, so the rows already read end at a piece boundary.
    pub(super) fn fewer_rows(&self) -> Option<usize> {
        let is_too_large = self.piece_rows > 1 && self.spent_bytes > MAX_PIECE_BYTES;
        is_too_large.then(|| 1 << (self.piece_rows * (MAX_PIECE_BYTES / 4) / self.spent_bytes).max(1).ilog2())
    }
}

pub(super) fn row_too_large() -> SqlError {
    beyond_limit(format!("a row of a Parquet file may decode to more than {} bytes", memory::max_value_bytes()))
}
