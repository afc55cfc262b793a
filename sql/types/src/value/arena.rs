//! [`RowArena`]: rows of one width, packed into chunks.

/// The maximum number of items in a chunk of several rows. It bounds the unused memory of an arena.
const CHUNK_ITEMS: usize = 1024;

/// Rows that are numbered from 0 in insertion order. The first row determines the width of all rows.
///
/// One growing vector would need up to three times the memory of its rows, which operators could not account for. So only
/// the first chunk grows, and the others are allocated at their full size.
pub struct RowArena<T> {
    chunks: Vec<Vec<T>>,
    rows: usize,
    width: usize,
    /// The binary logarithm of the number of rows in a chunk.
    shift: u32,
}

impl<T> Default for RowArena<T> {
    fn default() -> Self {
        Self { chunks: Vec::new(), rows: 0, width: 0, shift: 0 }
    }
}

impl<T> RowArena<T> {
    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Returns whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Adds a row, and returns its number.
    #[inline]
    pub fn push(&mut self, row: impl ExactSizeIterator<Item = T>) -> usize {
        if self.rows == 0 {
            self.width = row.len();
            self.shift = (CHUNK_ITEMS / self.width.max(1)).max(1).ilog2();
        }
        assert_eq!(row.len(), self.width, "the rows of an arena have one width");
        let chunk = self.rows >> self.shift;
        if chunk == self.chunks.len() {
            self.chunks.push(Vec::with_capacity(if chunk == 0 { self.width } else { self.width << self.shift }));
        }
        self.chunks[chunk].extend(row);
        self.rows += 1;
        self.rows - 1
    }

    /// Returns a row by its number.
    #[inline]
    pub fn row(&self, number: usize) -> &[T] {
        &self.chunks[number >> self.shift][self.start_of(number)..][..self.width]
    }

    /// Returns a row by its number, to be changed.
    #[inline]
    pub fn row_mut(&mut self, number: usize) -> &mut [T] {
        let start = self.start_of(number);
        &mut self.chunks[number >> self.shift][start..][..self.width]
    }

    #[inline]
    fn start_of(&self, number: usize) -> usize {
        (number & ((1 << self.shift) - 1)) * self.width
    }

    /// Moves the items of a row out, and leaves default values in their place.
    pub fn take(&mut self, number: usize) -> impl Iterator<Item = T>
    where
        T: Default,
    {
        self.row_mut(number).iter_mut().map(std::mem::take)
    }
}
