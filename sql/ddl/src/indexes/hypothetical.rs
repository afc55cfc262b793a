//! Hypothetical indexes: the descriptors that CREATE INDEX would make. Nothing is built or stored, and the table is not locked.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision::poll;
use alluvium_catalog::{Catalog, Index, Oid, Table, TableIndex};
use alluvium_syntax::ast::CreateIndex;

use super::index::column_names;
use crate::DdlContext;

/// Returns the descriptor of a hypothetical index on `table`, followed by one for each partition in `catalog`. All have
/// the OID `oid` and a name that starts with it. The caller checks privileges. Fails as CREATE INDEX would, and with
/// 0A000 for a vector index.
pub fn define_hypothetical_index(
    statement: &CreateIndex,
    table: &Arc<Table>,
    catalog: &Catalog,
    oid: Oid,
    context: &DdlContext<'_>,
) -> Result<Vec<TableIndex>> {
    crate::in_statement(context, |work| {
        let (method, options) = work.index_options(statement)?;
        if method.is_vector() {
            return Err(SqlError::unsupported("a hypothetical vector index"));
        }
        let has_parts = table.is_partitioned() && !statement.table.only;
        let partitions = if has_parts { catalog.descendants(table.oid) } else { Vec::new() };
        let define = |own: &Arc<Table>| {
            poll()?;
            let index = work.described_index(statement, own, method, options.clone())?;
            let name = format!("<{oid}>{}_{}_{}", method.name(), own.name, column_names(own, &index).join("_"));
            Ok(TableIndex { table: own.clone(), index: Some(Arc::new(Index { oid, name, ..index })) })
        };
        std::iter::once(table).chain(partitions).map(define).collect()
    })
}
