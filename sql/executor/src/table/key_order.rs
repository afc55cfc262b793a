//! Scans of a table in the order of its primary key, which may be [abbreviated](super::long_key).

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyRange, PeekVisitor, Statement};
use alluvium_storage::btree::LeafRows;
use alluvium_types::functions::EvalContext;

use super::TableAccess;
use super::long_key::{PREFIX_BYTES, Run, RunContext, Runs, full_primary_key, stored_key};
use crate::Context;

/// Opens a scan of a range of full keys. The cursor returns keys as they are stored.
#[inline]
pub(crate) fn scan_in_key_order(
    access: &Arc<TableAccess>,
    range: KeyRange,
    direction: Direction,
    cx: &Context,
) -> Result<Box<dyn Cursor>> {
    if !access.table().may_have_long_keys() {
        return cx.statement().scan(access.tree(), range, direction);
    }
    Ok(Box::new(KeyOrderCursor {
        runs: Runs::open(cx.statement(), access.tree(), range, direction)?,
        key_ahead: Vec::new(),
        access: access.clone(),
        statement: cx.statement().clone(),
        eval: cx.exec().eval.clone(),
        work_mem_bytes: cx.exec().work_mem_bytes,
        spill_space: cx.spill_space().clone(),
    }))
}

struct KeyOrderCursor {
    runs: Runs,
    /// A buffer for the keys of the rows ahead.
    key_ahead: Vec<u8>,
    access: Arc<TableAccess>,
    statement: Statement,
    eval: Arc<EvalContext>,
    work_mem_bytes: usize,
    spill_space: Arc<alluvium_storage::spill::SpillSpace>,
}

impl Cursor for KeyOrderCursor {
    fn advance(&mut self) -> Result<bool> {
        let Self { runs, access, statement, eval, work_mem_bytes, spill_space, .. } = self;
        let table = &**access.table();
        let work_mem_bytes = *work_mem_bytes;
        let context = RunContext { statement, table, eval, work_mem_bytes, spill_space, on_entry: &|| Ok(()) };
        let found = runs.advance(&context, &|_, row| full_primary_key(table, row, statement))?;
        if let Some(Run { key, .. }) = runs.run.as_deref_mut() {
            *key = stored_key(key).into_owned();
        }
        Ok(found)
    }

    fn key(&self) -> &[u8] {
        self.runs.entry().0
    }

    fn value(&self) -> &[u8] {
        self.runs.value()
    }

    fn rows_ahead(&mut self, most: usize) -> Option<LeafRows<'_>> {
        let rows = self.runs.outside_run()?.rows_ahead(most)?;
        // A long key may begin a run, whose rows are not stored in their order.
        let short = (0..rows.count()).take_while(|row| {
            rows.read_key(*row, &mut self.key_ahead);
            self.key_ahead.len() < PREFIX_BYTES
        });
        Some(rows.take(short.count()))
    }

    fn step_in_leaf(&mut self, rows: usize, with_key: bool) -> (&[u8], &[u8]) {
        self.runs.outside_run().expect("a run lends no rows").step_in_leaf(rows, with_key)
    }

    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.runs.peek(visit)
    }
}
