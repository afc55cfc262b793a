//! Replaces [references](Reference) by the long values that they stand for. The operator has no node in the plan.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::KeyBatch;
use alluvium_types::value::hash::row_bytes;
use alluvium_types::{Datum, Row};

use super::{Factory, Need, Node, Operator, Sink, drain_singly};
use crate::Context;
use crate::read_ahead::{LookAheadBuffer, Window};
use crate::table::Reference;

/// The compiled operator.
pub(crate) struct ReadDeferredCode {
    pub(crate) input: Node,
    /// The positions of the columns whose references are replaced, each with whether its consumer takes slices. A reference to a value
    /// in blocks then stays.
    pub(crate) columns: Vec<(usize, bool)>,
    /// Whether taking rows from the input ahead of time has no side effects.
    pub(crate) may_read_ahead: bool,
    /// The consumer may stop early.
    pub(crate) is_limited: bool,
}

impl ReadDeferredCode {
    fn references<'r>(&self, row: &'r [Datum]) -> impl Iterator<Item = Reference<'r>> {
        self.columns.iter().filter_map(|(at, _)| Reference::of(&row[*at]))
    }

    /// Replaces the references in a row.
    fn read(&self, row: &mut [Datum], cx: &Context) -> Result<()> {
        for (at, is_sliced) in &self.columns {
            if let Some(reference) =
                Reference::of(&row[*at]).filter(|reference| !(*is_sliced && reference.has_blocks()))
            {
                cx.poll()?;
                row[*at] = reference.read(cx)?;
            }
        }
        Ok(())
    }

    /// Passes rows to `sink` with their long values, which are loaded in batches.
    fn pass_on(&self, mut rows: Vec<Row>, cx: &Context, sink: &mut Sink<'_>) -> Result<()> {
        while !rows.is_empty() {
            let loaded = if rows.len() > 1 { self.load(&rows, cx)? } else { 1 };
            for mut row in rows.drain(..loaded.max(1)) {
                self.read(&mut row, cx)?;
                sink(&row)?;
            }
        }
        Ok(())
    }

    /// Loads the pages of the long values of as many rows as fit into one batch. Returns the number of these rows.
    fn load(&self, rows: &[Row], cx: &Context) -> Result<usize> {
        let mut keys = KeyBatch::default();
        let mut pages = 0;
        let mut covered = 0;
        while covered < rows.len() && pages < cx.exec().store.batch_pages() {
            self.references(&rows[covered]).for_each(|reference| pages += reference.add_keys(cx, &mut keys));
            covered += 1;
        }
        cx.statement().load(&keys).map(|()| covered)
    }
}

struct ReadDeferred {
    code: Arc<ReadDeferredCode>,
    input: Box<dyn Operator>,
    /// The rows that were taken ahead of time. Most inputs have no long value, so the first reference creates the buffer.
    ahead: Option<Box<LookAheadBuffer>>,
}

impl Factory for ReadDeferredCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(ReadDeferred { input: self.input.open(cx), code: self, ahead: None })
    }
}

impl Operator for ReadDeferred {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    #[inline]
    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let code = &*self.code;
        let has_row = match (&mut self.ahead, need) {
            (Some(ahead), _) => ahead.next(cx, out, |row| self.input.next(cx, row), |rows| code.load(rows, cx))?,
            (None, Need::Row) => self.input.next(cx, out)?,
            // The input cannot compare a reference with the cutoff.
            (None, Need::UpTo(at, _) | Need::Within(at, _)) if code.columns.iter().any(|(own, _)| *own == at) => {
                self.input.next(cx, out)?
            }
            (None, _) => self.input.next_for(need, cx, out)?,
        };
        if has_row && !matches!(need, Need::Nothing) && code.references(out).next().is_some() {
            if code.may_read_ahead && cx.allows_read_ahead {
                self.ahead.get_or_insert_with(|| Box::new(LookAheadBuffer::new(code.is_limited)));
            }
            code.read(out, cx)?;
        }
        Ok(has_row)
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        if self.ahead.is_some() {
            return drain_singly(&mut |row| self.next(cx, row), row, sink);
        }
        let code = &*self.code;
        let store = &*cx.exec().store;
        let mut window = Window::new(false);
        // After a miss, rows are held back until `wanted` of them can be loaded together.
        let mut held: Vec<Row> = Vec::new();
        let mut held_bytes = 0;
        let mut wanted = 0;
        let outcome = self.input.drain(cx, row, &mut |row| {
            if held.is_empty() {
                if code.references(row).next().is_none() {
                    return sink(row);
                }
                wanted = window.check(store).filter(|_| code.may_read_ahead && cx.allows_read_ahead).unwrap_or(1);
                held_bytes = 0;
            }
            held.push(row.to_vec());
            held_bytes += row_bytes(row);
            if held.len() < wanted && held_bytes < cx.exec().work_mem_bytes {
                return Ok(());
            }
            code.pass_on(std::mem::take(&mut held), cx, sink)
        });
        // An error of the input is raised after the rows before it.
        code.pass_on(held, cx, sink).and(outcome)
    }

    fn rewind(&mut self) -> bool {
        self.code.input.rewind(&mut self.input);
        self.ahead = None;
        true
    }
}
