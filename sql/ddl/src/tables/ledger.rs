//! Creation of a table's ledger of files.

use alluvium_base::error::Result;
use alluvium_catalog::Table;
use alluvium_storage::TreeId;

use crate::{DdlContext, in_statement};

/// Creates a table's empty ledger, which lists the files loaded into it. The caller must have read the descriptor under
/// a SHARE UPDATE EXCLUSIVE lock.
pub fn create_ledger(table: &Table, context: &DdlContext<'_>) -> Result<TreeId> {
    in_statement(context, |work| {
        let tree = context.transaction.create_tree()?;
        work.put_table(Table { ledger: Some(tree), ..table.clone() })?;
        Ok(tree)
    })
}
