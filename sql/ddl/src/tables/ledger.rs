//! Creation of a table's ledger of files.

use alluvium_base::error::Result;
use alluvium_catalog::Table;
use alluvium_catalog::persistence::ledger::LEDGER_MARK;
use alluvium_storage::TreeId;

use crate::{DdlContext, in_statement};

/// Gives a table an empty ledger. The caller has read the descriptor under a SHARE UPDATE EXCLUSIVE lock.
pub fn create_ledger(table: &Table, context: &DdlContext<'_>) -> Result<TreeId> {
    in_statement(context, |work| {
        let tree = context.transaction.create_tree()?;
        let mut options = table.options.clone();
        if !table.is_partitioned() && !options.iter().any(|option| option.starts_with("user_catalog_table")) {
            options.push(LEDGER_MARK.to_owned());
        }
        work.put_table(Table { ledger: Some(tree), options, ..table.clone() }).map(|()| tree)
    })
}
