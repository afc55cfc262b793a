//! A view of a server from outside any session, for the console: sessions, locks and the sizes of tables.
//!
//! It shows names and numbers, and never a value of a row: the admin API gives statements without their values.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::store::{Transaction, TransactionOptions};
use alluvium_catalog::{Catalog, IndexColumn, POSTGRES_DATABASE_OID, Table};
use alluvium_monitoring::activity::ActivityState;
use alluvium_monitoring::locks::lock_entry;
use alluvium_session::Server;
use alluvium_storage::TreeId;
use alluvium_syntax::StatementText;
use alluvium_types::functions::EvalContext;
use alluvium_types::text::quote_identifier;

/// A session that is running a statement.
pub struct RunningStatement {
    /// The session's database.
    pub database: String,
    /// The role that has logged in.
    pub role: String,
    /// The session's `application_name`.
    pub application: Arc<str>,
    /// `address:port` of the client; empty for a job.
    pub client: String,
    /// The beginning of the statement.
    pub text: StatementText,
    /// The session's wait event, or `None` if it is not waiting.
    pub wait: Option<Wait>,
}

/// A lock that is held or awaited.
pub struct NamedLock {
    /// Process number of the session.
    pub process: u32,
    /// `relation`, `tuple`, `object` or `advisory`.
    pub kind: String,
    /// Name of the relation, or the key of an advisory lock; empty for other objects.
    pub object: String,
    /// The lock mode, as in `pg_locks`.
    pub mode: String,
    /// False while the session waits.
    pub granted: bool,
    /// The processes that the session waits for.
    pub blocked_by: Vec<u32>,
}

/// The size of a table, estimated from the upper levels of its trees.
pub struct TableSize {
    pub oid: u32,
    /// The name of the table's schema.
    pub schema: String,
    pub name: String,
    /// The name of the table's owner.
    pub owner: String,
    /// Number of rows.
    pub rows: u64,
    /// Bytes of the rows and long values. The primary key is the table itself.
    pub table_bytes: u64,
    /// The size of the indexes other than the primary key.
    pub index_bytes: u64,
    /// All indexes, the primary key first.
    pub indexes: Vec<IndexSize>,
}

/// An index of a [`TableSize`].
pub struct IndexSize {
    pub oid: u32,
    pub name: String,
    /// The size of the index. A primary key is the table itself, so only its order index counts.
    pub bytes: u64,
    /// Whether the index is unique or enforces an exclusion constraint.
    pub is_constraint: bool,
}

/// The parts of a table, without the constants of their definitions.
pub struct TableStructure {
    /// The name and type of each column, and whether it is NOT NULL.
    pub columns: Vec<(String, String, bool)>,
    /// The OID of each index, and a summary such as `UNIQUE btree (a, b DESC)`.
    pub keys: Vec<(u32, String)>,
}

/// The statements that are running now. Cheap enough for sampling: reads neither the lock table nor a page.
pub fn running_statements(server: &Server) -> Vec<RunningStatement> {
    let running = server.activity.sessions().into_iter().filter_map(|session| {
        let (text, application, wait) = {
            let now = session.now.lock();
            (now.state == ActivityState::Active)
                .then(|| (now.query.clone(), now.application_name.clone(), session.interrupt.wait()))?
        };
        let database = session.database.clone();
        let role = session.user.clone();
        let client = session.client.clone();
        Some(RunningStatement { database, role, application, client, text, wait })
    });
    running.collect()
}

/// OID and name of each database that accepts connections. May wait for pages.
pub fn database_names(server: &Server) -> Result<Vec<(u32, String)>> {
    let catalog = server.catalogs.committed(POSTGRES_DATABASE_OID)?;
    let open = catalog.databases().filter(|database| database.allow_connections);
    Ok(open.map(|database| (database.oid, database.name.clone())).collect())
}

/// All locks. May wait for pages of the catalog.
pub fn named_locks(server: &Server) -> Result<Vec<NamedLock>> {
    let mut databases: Vec<u32> = server.activity.sessions().iter().map(|session| session.database_oid).collect();
    databases.push(POSTGRES_DATABASE_OID);
    databases.sort_unstable();
    databases.dedup();
    let catalogs = databases.iter().map(|oid| server.catalogs.committed(*oid)).collect::<Result<Vec<_>>>()?;
    let named = server.store.locks(None).into_iter().map(|lock| {
        let entry = lock_entry(&lock, &catalogs);
        let catalog = catalogs.iter().find(|catalog| Some(catalog.database_oid()) == entry.database);
        let object = match (catalog.zip(entry.relation), entry.object) {
            (Some((catalog, oid)), _) => catalog.relation_name(oid, &[]).unwrap_or_default(),
            (None, Some((high, low, _))) if entry.kind == "advisory" => {
                (u64::from(high) << 32 | u64::from(low)).cast_signed().to_string()
            }
            _ => String::new(),
        };
        let process = lock.process;
        let granted = lock.granted;
        let blocked_by = lock.blocked_by;
        NamedLock { process, kind: entry.kind, object, mode: entry.mode, granted, blocked_by }
    });
    Ok(named.collect())
}

/// The trees of all tables and indexes of all databases, with names such as `table postgres.public.orders`.
pub fn relation_trees(server: &Server) -> Result<Vec<(TreeId, String)>> {
    let mut trees = Vec::new();
    for (oid, database) in database_names(server)? {
        let catalog = server.catalogs.committed(oid)?;
        trees.extend(catalog.large_objects().map(|tree| (tree, format!("the large objects of {database}"))));
        for table in catalog.tables().filter(|table| !table.is_partitioned()) {
            let schema = catalog.schema_name(table.schema).unwrap_or_default();
            let name = |kind: &str, name: &str| format!("{kind} {database}.{schema}.{name}");
            let own = std::iter::once(table.tree).chain(table.out_of_line).chain(table.ledger);
            trees.extend(own.map(|tree| (tree, name("table", &table.name))));
            trees.extend(table.indexes.iter().map(|index| (index.tree(), name("index", &index.name))));
        }
    }
    trees.push((server.catalogs.committed(POSTGRES_DATABASE_OID)?.counters(), "the sequences".to_owned()));
    Ok(trees)
}

/// The permanent tables of a database that hold rows. Takes no locks, and reads a few pages of each tree. 3D000 for an unknown
/// database.
///
/// Only those are measured for whose schema and name `is_wanted` holds.
pub fn table_sizes(server: &Server, database: &str, is_wanted: impl Fn(&str, &str) -> bool) -> Result<Vec<TableSize>> {
    let catalog = server.catalogs.committed(server.database_oid(database)?)?;
    let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
    let transaction = server.store.begin(options, Arc::default())?;
    let tables = catalog.tables().filter(|table| {
        !table.is_partitioned() && is_wanted(catalog.schema_name(table.schema).unwrap_or_default(), &table.name)
    });
    let sizes = tables.map(|table| table_size(&catalog, table, &*transaction)).collect();
    transaction.rollback();
    sizes
}

/// The columns and index keys of a table; `None` if it does not exist. 3D000 for an unknown database.
pub fn table_structure(server: &Server, database: &str, table: u32) -> Result<Option<TableStructure>> {
    let catalog = server.catalogs.committed(server.database_oid(database)?)?;
    let Some(table) = catalog.table(table) else { return Ok(None) };
    let eval = EvalContext::detached_with(Some(catalog.clone()));
    let live = table.columns.iter().filter(|column| !column.dropped);
    let columns =
        live.map(|column| (column.name.clone(), column.data_type.full_name(&eval), column.not_null.is_some()));
    let primary = table.primary_key.iter().map(|key| {
        let names: Vec<_> = key.columns.iter().map(|at| quote_identifier(&table.columns[*at].name)).collect();
        (key.oid, format!("PRIMARY KEY ({})", names.join(", ")))
    });
    let others = table.declared_indexes().map(|index| {
        let key = |key: &IndexColumn| {
            let name = alluvium_syntax::without_literals(&index.column_name(table, key, &eval));
            if key.descending { name + " DESC" } else { name }
        };
        let keys = index.columns.iter().map(key).collect::<Vec<_>>().join(", ");
        if index.primary {
            return (index.oid, format!("PRIMARY KEY ({keys})"));
        }
        let unique = if index.unique { "UNIQUE " } else { "" };
        let method = index.method.name();
        let partial = if index.predicate.is_some() { " WHERE …" } else { "" };
        (index.oid, format!("{unique}{method} ({keys}){partial}"))
    });
    Ok(Some(TableStructure { columns: columns.collect(), keys: primary.chain(others).collect() }))
}

fn table_size(catalog: &Catalog, table: &Table, transaction: &dyn Transaction) -> Result<TableSize> {
    let bytes = |tree| -> Result<u64> {
        Ok((transaction.estimated_pages(tree)?.unwrap_or(0.0) * alluvium_storage::page::PAGE_SIZE_BYTES as f64) as u64)
    };
    let order_bytes = table.order_indexes().map(|index| bytes(index.tree())).sum::<Result<u64>>()?;
    let primary = table.primary_key.iter();
    let mut indexes: Vec<_> = primary
        .map(|key| IndexSize { oid: key.oid, name: key.name.clone(), bytes: order_bytes, is_constraint: true })
        .collect();
    for index in table.declared_indexes() {
        let is_constraint = index.unique || index.is_exclusion();
        indexes.push(IndexSize {
            oid: index.oid,
            name: index.name.clone(),
            bytes: bytes(index.tree())?,
            is_constraint,
        });
    }
    Ok(TableSize {
        oid: table.oid,
        schema: catalog.schema_name(table.schema).unwrap_or_default().to_owned(),
        name: table.name.clone(),
        owner: catalog.role(table.owner).map_or_else(String::new, |role| role.name.clone()),
        rows: transaction.estimated_rows(table.tree)?.unwrap_or(0.0) as u64,
        table_bytes: bytes(table.tree)? + table.out_of_line.map_or(Ok(0), bytes)?,
        index_bytes: indexes.iter().map(|index| index.bytes).sum(),
        indexes,
    })
}
