//! The state that `alluvium ctl import` keeps in a table. It is read without a session, which would hold up DROP DATABASE.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange, StatementMode, TransactionOptions};
use alluvium_catalog::{POSTGRES_DATABASE_OID, Table};
use alluvium_executor::table::RowCodec;
use alluvium_session::Server;
use alluvium_types::Row;

/// The import into one database.
#[derive(Clone, Debug)]
pub struct ImportStatus {
    pub database: String,
    /// The name of the import's subscription.
    pub name: String,
    pub step: String,
    /// Whether the import's last command failed.
    pub has_failed: bool,
    /// Whether the import's last verification found no difference.
    pub is_verified: bool,
}

/// The imports of the branch. It reads pages, so it may block.
pub fn import_statuses(server: &Server) -> Result<Vec<ImportStatus>> {
    let Some(table) = table_of_imports(server)? else { return Ok(Vec::new()) };
    let transaction = server.store.begin(TransactionOptions::default(), Arc::default())?;
    let statement = transaction.begin(StatementMode::Query)?;
    let mut imports = Vec::new();
    // No lock is held, so the snapshot has the tree only if the catalogs before and after it do.
    if table_of_imports(server)?.is_none_or(|again| again.tree != table.tree) {
        return Ok(imports);
    }
    let codec = RowCodec::new(&table);
    let mut cursor = statement.scan(table.tree, KeyRange::ALL, Direction::Forward)?;
    let names = ["database", "name", "step", "error", "verified_at"];
    let decoders = codec.decoders(&Vec::from_iter(names.iter().filter_map(|name| table.column(name))), &[]);
    while cursor.advance()? {
        let reader = codec.reader(cursor.value())?;
        let row = decoders.iter().map(|decoder| decoder.read(&reader, &statement)).collect::<Result<Row>>()?;
        if let [database, name, step, error, verified] = &row[..] {
            let [database, name, step] =
                [database, name, step].map(|text| text.as_str().unwrap_or_default().to_owned());
            imports.push(ImportStatus {
                database,
                name,
                step,
                has_failed: !error.is_null(),
                is_verified: !verified.is_null(),
            });
        }
    }
    Ok(imports)
}

fn table_of_imports(server: &Server) -> Result<Option<Arc<Table>>> {
    let shared = server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    let Some(database) = shared.databases().find(|found| found.name == "alluvium_import") else { return Ok(None) };
    let catalog = server.catalogs.committed(database.oid)?;
    let table = catalog.relation(Some("public"), "imports", &[]).and_then(|found| catalog.table(found.oid()));
    Ok(table.filter(|table| catalog.is_superuser(table.owner)).cloned())
}
