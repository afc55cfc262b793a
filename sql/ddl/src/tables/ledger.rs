//! Creation of a table's ledger of files.

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::Table;
use alluvium_catalog::persistence::ledger::LEDGER_MARK;
use alluvium_storage::TreeId;

use crate::{DdlContext, in_statement};

/// Gives a table an empty ledger. The caller has read the descriptor under a SHARE UPDATE EXCLUSIVE lock.
pub fn create_ledger(table: &Table, context: &DdlContext<'_>) -> Result<TreeId> {
    in_statement(context, |work| {
        let tree = context.transaction.create_tree()?;
        work.put_table(Table { ledger: Some(tree), ..marked(table) })?;
        if table.is_partitioned() {
            let partitions = Vec::from_iter(work.catalog.descendants(table.oid).into_iter().map(|part| part.oid));
            for oid in partitions {
                work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
                work.refresh()?;
                let Some(part) = work.catalog.table(oid).cloned() else { continue };
                work.put_table(marked(&part))?;
            }
        }
        Ok(tree)
    })
}

/// A table with [`LEDGER_MARK`], if it can have that parameter.
fn marked(table: &Table) -> Table {
    let mut table = table.clone();
    if !table.is_partitioned() && !table.options.iter().any(|option| option.starts_with("user_catalog_table")) {
        table.options.push(LEDGER_MARK.to_owned());
    }
    table
}
