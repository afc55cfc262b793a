//! One step of the purge of a GIN index's tombstones, in a transaction of its own.

use alluvium_base::error::Result;
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::Oid;
use alluvium_catalog::access_method::posting_lists;

use crate::{DdlContext, in_statement};

/// Tombstones in one step. DDL on the table waits for that long.
const MAX_TOMBSTONES: usize = 1024;

/// The outcome of [`purge_index`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purged {
    /// No tombstone is left, or the index has been dropped.
    All,
    /// Another step is needed.
    Partly,
    /// The table is locked.
    Skipped,
}

/// Purges some tombstones of a GIN index. It waits for no lock, and holds up neither readers nor writers.
pub fn purge_index(context: &DdlContext<'_>, table: Oid, index: Oid) -> Result<Purged> {
    in_statement(context, |work| {
        let lock = |key, mode| context.transaction.lock_table(key, mode, WaitPolicy::Skip);
        if !lock(u64::from(context.database), TableLockMode::AccessShare)?
            || !lock(work.catalog.lock_key(table), TableLockMode::ShareUpdateExclusive)?
        {
            return Ok(Purged::Skipped);
        }
        work.refresh()?;
        work.next_step_at_newest()?;
        let index = work.catalog.table(table).and_then(|table| table.index(index));
        let Some(index) = index.filter(|index| index.has_posting_lists()) else { return Ok(Purged::All) };
        let limit = context.manager.store().batch_pages().min(MAX_TOMBSTONES);
        let has_more = posting_lists::purge(&work.statement(), index.tree(), limit)?;
        Ok(if has_more { Purged::Partly } else { Purged::All })
    })
}
