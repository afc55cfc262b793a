//! Result rows as DataRow messages, written straight into the output buffer.

use alluvium_base::error::Result;
use alluvium_planner::plan::OutputColumn;
use alluvium_protocol::frame;
use alluvium_session::{Format, RowSink};
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
use bytes::BufMut;

use super::limits;

/// Writes rows into the output buffer; asks for a pause when it is full.
pub struct Rows<'a> {
    output: &'a mut Vec<u8>,
    awaits_locks: bool,
}

impl<'a> Rows<'a> {
    /// Appends to `output`.
    pub fn new(output: &'a mut Vec<u8>) -> Self {
        Self { output, awaits_locks: false }
    }

    /// Sets the answer of [`RowSink::awaits_locks`].
    pub fn awaiting_locks(self, awaits_locks: bool) -> Self {
        Self { awaits_locks, ..self }
    }
}

impl RowSink for Rows<'_> {
    fn pauses_before_bulk(&self) -> bool {
        true
    }

    fn awaits_locks(&self) -> bool {
        self.awaits_locks
    }

    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], formats: &[Format], eval: &EvalContext) -> Result<bool> {
        debug_assert_eq!(row.len(), columns.len(), "a row must match its row description");
        let out = &mut *self.output;
        out.put_u8(b'D');
        let start = out.len();
        out.put_u32(0);
        out.put_u16(u16::try_from(columns.len()).expect("the binder bounds result columns"));
        for (position, (value, column)) in row.iter().zip(columns).enumerate() {
            if value.is_null() {
                out.put_i32(-1);
                continue;
            }
            let length_at = out.len();
            out.put_u32(0);
            let written = match Format::of_column(formats, position) {
                Format::Text => alluvium_types::text::encode(value, column.data_type, eval.encoding, eval, out),
                Format::Binary => alluvium_types::binary::encode(value, column.data_type, eval, out),
            };
            if let Err(error) = written.and_then(|()| alluvium_base::memory::check_output_row(out.len() - start)) {
                out.truncate(start - 1);
                return Err(error);
            }
            let length = out.len() - length_at - 4;
            out[length_at..length_at + 4].copy_from_slice(&(length as u32).to_be_bytes());
        }
        frame::finish(out, start);
        Ok(out.len() < limits::OUTPUT_FLUSH_BYTES)
    }
}
