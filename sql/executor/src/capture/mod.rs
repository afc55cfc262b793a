//! Capture: the changes of published tables are handed to the transaction, which appends them to the change feed when it commits.
//!
//! Plans know nothing of it. A [`TableCapture`] comes from a catalog that was read with the table locked, and DDL that changes what is
//! published locks out the writers (`sql/ddl/src/replication/capture.rs`). So neither a cached plan nor an old snapshot misses a change.

mod identity;
pub(crate) mod order;
mod postgres;
mod rows;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{FeedDescription, NewChange, Statement};
use alluvium_catalog::changes::{
    Description, FilterResult, MessageSizes, RowAction, RowChangeEncoder, encode_truncate,
};
use alluvium_catalog::reach::{ReachesCatalog, ReachesSession};
use alluvium_catalog::{Catalog, Oid, Published, PublishedActions, Table};
use alluvium_planner::plan::Expr;
use alluvium_planner::stored::bind;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;
use hashbrown::HashMap;
use parking_lot::Mutex;

use self::identity::IdentityErrors;
use self::postgres::PostgresLimits;
use crate::{Context, RowProgram};

/// The initial buffer capacity for an encoded row change. It is enough for most rows.
const CHANGE_BYTES: usize = 192;

/// The state needed to capture the changes of one table. All users of one catalog share it.
pub struct TableCapture {
    database: Oid,
    /// Whether a change is captured even if no publication publishes its action.
    is_unconditional: bool,
    description: Description,
    stored: FeedDescription,
    sizes: MessageSizes,
    /// The positions of the columns of the replica identity.
    identity: Vec<usize>,
    errors: IdentityErrors,
    /// The row filters, each with the actions of its publication.
    filters: Vec<(PublishedActions, RowProgram)>,
    /// The limits that a PostgreSQL subscriber imposes on rows. There is one entry for each publication with the option
    /// `postgres_encoding`.
    limits: Vec<PostgresLimits>,
}

/// The state for recording a table's row changes for logical replication, or `None` if they are not recorded.
pub(crate) type Capture = Option<Arc<TableCapture>>;

/// Fails with 0A000 if a subscriber would get the changes of an extension's script twice: as rows, and by running the script.
#[cold]
fn refuse_rows_of_script(table: &Table, catalog: &Catalog, eval: &EvalContext) -> Result<()> {
    if catalog.publications_of(table.newest()).iter().any(|by| by.publication.ddl)
        && eval.caller()?.setting("alluvium.publish_ddl")? == "on"
    {
        return Err(SqlError::unsupported("publishing an extension script that changes rows")
            .with_detail(format!("A subscriber would apply the changes of table \"{}\" twice.", table.name)));
    }
    Ok(())
}

impl TableCapture {
    /// Prepares to record a table's changes for logical replication. Returns `None` if they are not recorded. The table
    /// must have been locked before `catalog` was read.
    pub fn of(table: &Table, catalog: &Catalog, eval: &EvalContext) -> Result<Option<Arc<Self>>> {
        if !catalog.captures_changes() || table.is_view() || !table.is_publishable() || catalog.is_ddl_table(table) {
            return Ok(None);
        }
        if catalog.publishes_ddl() && eval.scripted_extension().is_some() {
            refuse_rows_of_script(table, catalog, eval)?;
        }
        let cache = catalog.captures.get_or_compute(|| Ok(Mutex::new(HashMap::<Oid, Capture>::new())))?;
        if let Some(known) = cache.lock().get(&table.oid) {
            return Ok(known.clone());
        }
        let is_unconditional = catalog.database(catalog.database_oid()).is_some_and(|own| own.captures_all);
        let published = catalog.publications_of(table.newest());
        let capture = Self::new(table.newest(), &published, is_unconditional, catalog, eval)?.map(Arc::new);
        // CREATE TABLE AS asks for a table that may never exist.
        if catalog.table(table.oid).is_some() {
            cache.lock().insert(table.oid, capture.clone());
        }
        Ok(capture)
    }

    /// Prepares to record the row changes that a DDL statement makes. Only publications with the option `ddl` receive
    /// them.
    pub fn for_ddl(table: &Table, catalog: &Catalog, eval: &EvalContext) -> Result<Option<Arc<Self>>> {
        let mut published = catalog.publications_of(table);
        published.retain(|by| by.publication.ddl);
        Ok(Self::new(table, &published, false, catalog, eval)?.map(Arc::new))
    }

    #[cold]
    fn new(
        table: &Table,
        published: &[Published<'_>],
        is_unconditional: bool,
        catalog: &Catalog,
        eval: &EvalContext,
    ) -> Result<Option<Self>> {
        if published.is_empty() && !is_unconditional {
            return Ok(None);
        }
        let description = Description::new(table, published, catalog, eval)?;
        let identity = description.table.columns.iter().filter(|column| column.is_identity);
        let identity: Vec<usize> = identity.map(|column| usize::from(column.number) - 1).collect();
        let filters = published.iter().filter_map(|by| compile_filter(by, table, eval).transpose());
        let limits = published.iter().filter_map(|by| PostgresLimits::new(by.publication, table, eval).transpose());
        Ok(Some(Self {
            database: catalog.database_oid(),
            is_unconditional,
            stored: description.encode()?,
            sizes: MessageSizes::new(&description, is_unconditional),
            errors: IdentityErrors::new(table, &identity, published),
            filters: filters.collect::<Result<_>>()?,
            limits: limits.collect::<Result<_>>()?,
            description,
            identity,
        }))
    }

    /// 55000 or 42P10 if a publication cannot publish an action on the table.
    #[inline]
    pub(crate) fn require_identity(&self, action: RowAction) -> Result<()> {
        self.errors.check(action)
    }

    /// Captures one TRUNCATE of some tables.
    pub fn truncate(
        tables: &[Arc<Self>],
        cascade: bool,
        restart_identity: bool,
        statement: &Statement,
        eval: &EvalContext,
    ) -> Result<()> {
        let wanted = tables.iter().filter(|table| table.wants(|actions| actions.truncate));
        let descriptions: Vec<&FeedDescription> = wanted.map(|table| &table.stored).collect();
        let Some(first) = tables.first().filter(|_| !descriptions.is_empty()) else { return Ok(()) };
        let xid = eval.session()?.new_row_version()?.origin;
        let bytes = encode_truncate(cascade, restart_identity);
        let message_bytes = tables.iter().map(|table| table.sizes.of_truncate()).sum();
        statement.capture(NewChange {
            database: first.database,
            xid,
            descriptions: &descriptions,
            bytes: &bytes,
            message_bytes,
        })
    }

    fn wants(&self, is_in: impl Fn(PublishedActions) -> bool) -> bool {
        self.is_unconditional || self.description.publications.iter().any(|by| is_in(by.actions))
    }

    /// Returns the results of the row filters. A filter whose publication does not publish this action may need columns
    /// that have not been read.
    fn filter(
        &self,
        action: RowAction,
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
        eval: &EvalContext,
    ) -> Result<Vec<FilterResult>> {
        let test = |(actions, program): &(PublishedActions, RowProgram)| -> Result<FilterResult> {
            let passes = |row: Option<&[Datum]>| match row.filter(|_| action.is_in(*actions)) {
                Some(row) => program.run(eval, |codes, context| codes[0].test(row, context)),
                None => Ok(false),
            };
            Ok(FilterResult { old: passes(old)?, new: passes(new)? })
        };
        self.filters.iter().map(test).collect::<Result<_>>().map_err(|error| {
            error.add_context(format!("row filter of a publication of table \"{}\"", self.description.table.name))
        })
    }

    fn emit(&self, change: &RowChangeEncoder<'_>, statement: &Statement, eval: &EvalContext) -> Result<()> {
        if !self.wants(|actions| change.action.is_in(actions)) {
            return Ok(());
        }
        self.queue(&self.encoded(change, eval)?, statement, eval)
    }

    /// Encodes a row change for logical replication. Fails with 54000 if a replication slot could not decode it.
    fn encoded(&self, change: &RowChangeEncoder<'_>, eval: &EvalContext) -> Result<Vec<u8>> {
        change.require_decodable(&self.description, eval)?;
        let mut bytes = Vec::with_capacity(CHANGE_BYTES);
        change.encode(&self.description, &mut bytes);
        Ok(bytes)
    }

    fn queue(&self, bytes: &[u8], statement: &Statement, eval: &EvalContext) -> Result<()> {
        let xid = eval.session()?.new_row_version()?.origin;
        let message_bytes = self.sizes.of_row(bytes, &self.description)?;
        statement.capture(NewChange {
            database: self.database,
            xid,
            descriptions: &[&self.stored],
            bytes,
            message_bytes,
        })
    }
}

/// Compiles a publication's row filter over a row of `table`. The result must not hold a reference to the catalog,
/// because the catalog caches it.
fn compile_filter(
    by: &Published<'_>,
    table: &Table,
    eval: &EvalContext,
) -> Result<Option<(PublishedActions, RowProgram)>> {
    let Some(filter) = by.filter() else { return Ok(None) };
    let (_, mut expr) = bind(filter, by.root, Some(alluvium_types::DataType::BOOL), eval)?;
    if !move_columns(&mut expr, &by.root.positions_in(table)) {
        return Err(SqlError::internal("a partition lacks a column of its parent"));
    }
    Ok(Some((by.publication.actions, RowProgram::new(&[expr], eval)?)))
}

/// Remaps the column positions of an expression. Returns false if a column has no new position.
fn move_columns(expr: &mut Expr, positions: &[Option<usize>]) -> bool {
    if let Expr::Column { index, .. } = expr {
        let Some(position) = positions.get(*index).copied().flatten() else { return false };
        *index = position;
    }
    let mut is_moved = true;
    expr.for_each_child_mut(&mut |child| is_moved &= move_columns(child, positions));
    is_moved
}

impl Context {
    /// Returns the change capture of a table that the plan has locked (see [`TableCapture::of`]).
    #[inline]
    pub(crate) fn capture_of(&self, table: &Table) -> Result<Capture> {
        let catalog = &self.exec().catalog;
        if !catalog.captures_changes() {
            return Ok(None);
        }
        let capture = match self.last_capture.take() {
            Some((oid, capture)) if oid == table.oid => capture,
            _ => TableCapture::of(table, catalog, self.eval())?,
        };
        self.last_capture.set(Some((table.oid, capture.clone())));
        Ok(capture)
    }
}
