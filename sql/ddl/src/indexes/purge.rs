//! One step of the purge of a GIN index's tombstones and of its compression, in a transaction of its own.

use alluvium_base::error::Result;
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::Oid;
use alluvium_catalog::access_method::posting_lists::{self, Compression};

use crate::{DdlContext, in_statement};

/// The maximum number of tombstones that one step purges, and of posting lists that it extends. DDL on the table waits
/// for the duration of a step.
const MAX_TOMBSTONES: usize = 1024;

/// The outcome of [`purge_index`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purged {
    /// The GIN index has no tombstones and few uncompressed entries left, or it has been dropped.
    All,
    /// Another step is needed.
    Partly,
    /// The table is locked, or writers are in the way of the compression.
    Skipped,
}

/// Purges some tombstones of a GIN index. After the last, it compresses some single entries.
///
/// It waits for no lock. Writers wait only while a compression, whose pages have been read, is written.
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
        let tree = index.tree();
        if posting_lists::purge(&work.statement(), tree, limit)? {
            return Ok(Purged::Partly);
        }
        work.next_step_at_newest()?;
        let Some(compression) = Compression::prepare(&work.statement(), tree, limit)? else { return Ok(Purged::All) };
        if !lock(work.catalog.lock_key(table), TableLockMode::Share)? {
            return Ok(Purged::Skipped);
        }
        work.next_step_at_newest()?;
        let is_written = compression.write(&work.statement())?;
        Ok(if is_written { Purged::Partly } else { Purged::Skipped })
    })
}
