//! The two steps of automatic ANALYZE, each in a transaction of its own. Neither locks the table or waits for a lock.
//!
//! The sample is read at a snapshot, which stays readable whatever DDL does meanwhile. The result is stored only if the table
//! still has the definition that was sampled. Statements that delete or edit statistics lock them for that reason.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory::limit_bytes;
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::relations::analyses::WrittenRows;
use alluvium_catalog::{Catalog, Charge, Oid, Table, TableStatistics, catalog_bytes};

use super::analyze::gather;
use super::fingerprint::estimate_rows;
use super::sample::SampleLimits;
use crate::{DdlContext, in_statement};

/// The sample limits of automatic ANALYZE. It reads a tenth as many pages as the ANALYZE statement, because they evict
/// pages that queries need.
const LIMITS: SampleLimits = SampleLimits { leaves_per_target: 30.0, rows: 30_000, bytes: 64 << 20 };

/// The limits of a preliminary sample, which gives a large table its first statistics for a tenth of the work.
const PRELIMINARY_LIMITS: SampleLimits = SampleLimits { leaves_per_target: 3.0, rows: 3_000, ..LIMITS };

/// Returns whether the planner knows nothing about a table's values: the table was never analyzed, or was empty then.
pub fn lacks_statistics(table: &Table) -> bool {
    table.statistics.as_ref().is_none_or(|statistics| statistics.rows == 0.0)
}

/// Statistics that have not been stored yet.
pub struct Gathered {
    /// The table's OID.
    pub table: Oid,
    /// The result.
    pub statistics: TableStatistics,
    /// Whether the result comes from a small sample, so that the table is still due for a full one.
    pub is_preliminary: bool,
    /// The writes that the sample reflects.
    pub written: WrittenRows,
    /// The catalog with the definition that was sampled.
    pub catalog: Arc<Catalog>,
    /// The charge that counts these statistics against catalog memory until they are stored.
    _charge: Arc<Charge>,
}

/// Samples a table. `None` if it has just been altered or dropped. A large table that [lacks statistics](lacks_statistics) gets
/// a preliminary sample.
pub fn gather_statistics(context: &DdlContext<'_>, oid: Oid) -> Result<Option<Gathered>> {
    in_statement(context, |work| {
        let catalog = work.catalog.clone();
        let Some(table) = catalog.table(oid).cloned() else { return Ok(None) };
        // DDL is refused when the catalogs take a quarter of the memory.
        if table.statistics.is_none() && catalog_bytes() > limit_bytes() / 8 {
            let message = "out of memory for the statistics of further tables";
            return Err(SqlError::new(SqlState::OUT_OF_MEMORY, message));
        }
        let written = WrittenRows::of(&table, &catalog, &**context.manager.store());
        work.next_step_at_newest()?;
        // The snapshot lies between the two catalogs, so it has the definitions on which they agree.
        let later = context.manager.committed(context.database)?;
        if !catalog.sampled_tables(&table).iter().all(|sampled| catalog.has_same_definition(&later, sampled.oid)) {
            return Ok(None);
        }
        let is_urgent =
            lacks_statistics(&table) && estimate_rows(&table, &catalog, &**context.transaction)? > LIMITS.rows as f64;
        let limits = if is_urgent { PRELIMINARY_LIMITS } else { LIMITS };
        let mut statistics =
            gather(work, &table, SampleLimits { bytes: limits.bytes.min(limit_bytes() / 32), ..limits })?;
        // A sample without rows is final, because the next one would be preliminary again.
        let is_preliminary = is_urgent && statistics.rows > 0.0;
        if is_preliminary {
            // Without a fingerprint all rows count as changed, so that a new primary also finds the table due.
            statistics.fingerprint = Default::default();
        }
        // The limits apply here, to the owner and to this table alone: a superuser stores the results of many tables at once.
        let object = Object::Statistics(oid, statistics.clone());
        let charge = catalog.admit(table.owner, object.key(context.database), &object, &object.encode()?)?;
        Ok(Some(Gathered { table: oid, statistics, is_preliminary, written, catalog, _charge: charge }))
    })
}

/// Stores statistics. False if another transaction has changed the table's definition or statistics, or is about to.
pub fn store_statistics(context: &DdlContext<'_>, gathered: &Gathered) -> Result<bool> {
    in_statement(context, |work| {
        let database = u64::from(context.database);
        let table = gathered.table;
        if !context.transaction.lock_table(database, TableLockMode::AccessShare, WaitPolicy::Skip)?
            || !work.lock_statistics(table, WaitPolicy::Skip)?
        {
            return Ok(false);
        }
        work.refresh()?;
        let stored = |catalog: &Catalog| catalog.table(table)?.statistics.as_ref().map(Arc::as_ptr);
        if !work.catalog.has_same_definition(&gathered.catalog, table)
            || stored(&work.catalog) != stored(&gathered.catalog)
        {
            return Ok(false);
        }
        work.put(Object::Statistics(table, gathered.statistics.clone()))?;
        Ok(true)
    })
}
