//! [`ColumnReader`]: reads one column of many rows.

use std::sync::Arc;

use super::{Field, HAS_LONG, HAS_NULLS, HEAD_BYTES, RowLayout, RowReader, Slot, VERSION};

/// A reader of one column. For a column of fixed width, it reads only the head of a row and the column itself. Unlike
/// [`RowReader`], it then does not notice damage in other parts of the row.
#[derive(Debug)]
pub struct ColumnReader {
    layout: Arc<RowLayout>,
    column: usize,
    slot: Slot,
}

impl ColumnReader {
    /// Creates the reader of the column at a position of the layout. Panics beyond the layout.
    pub fn new(layout: Arc<RowLayout>, column: usize) -> Self {
        Self { slot: layout.slots[column], layout, column }
    }

    /// Returns the column of a row, or `None` if the row is malformed.
    #[inline(always)]
    pub fn field<'a>(&'a self, row: &'a [u8]) -> Option<Field<'a>> {
        let Slot::Fixed { offset, width } = self.slot else { return self.variable_field(row) };
        let (head, rest) = row.split_first_chunk::<HEAD_BYTES>()?;
        let columns = usize::from(u16::from_le_bytes([head[1], head[2]]));
        if head[0] >> 4 != VERSION || columns > self.layout.slots.len() {
            return None;
        }
        if self.column >= columns {
            return Some(Field::Absent);
        }
        let has_nulls = head[0] & HAS_NULLS != 0;
        if has_nulls && rest.get(self.column / 8)? >> (self.column % 8) & 1 != 0 {
            return Some(Field::Null);
        }
        let bitmaps = usize::from(has_nulls) + usize::from(head[0] & HAS_LONG != 0);
        let start = bitmaps * columns.div_ceil(8) + offset as usize;
        rest.get(start..start + usize::from(width)).map(Field::Value)
    }

    fn variable_field<'a>(&'a self, row: &'a [u8]) -> Option<Field<'a>> {
        RowReader::new(&self.layout, row).ok()?.field(self.column).ok()
    }
}
