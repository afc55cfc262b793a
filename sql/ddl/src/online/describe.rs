//! The description of a schema change for EXPLAIN. It comes from a rehearsal, and so from the code that would make the change.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::TableLockMode;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_syntax::ast::Ddl;

use super::policy::Policy;
use super::statement::Subject;
use crate::DdlContext;
use crate::transaction::DdlTransaction;

/// The way in which a schema change would run.
pub struct SchemaChange {
    /// The work on each table. It is empty if only the catalog changes.
    pub passes: Vec<PassSummary>,
    /// The names of the existing relations that stay locked until the transaction ends, with the modes.
    pub locks: Vec<(String, TableLockMode)>,
    /// A sentence that says why the work would run under these locks.
    pub blocking: Option<String>,
}

/// The work of a schema change on one table.
pub struct PassSummary {
    /// The name of the table.
    pub table: String,
    /// One of `rewrite`, `index build` and `check`.
    pub method: &'static str,
    /// The estimated number of rows.
    pub rows: u64,
    /// The estimated size of the rows, without indexes and long values.
    pub bytes: u64,
}

/// Describes ALTER TABLE, CREATE INDEX, REINDEX or CLUSTER without changing anything. Fails with the errors that the statement would
/// raise before it reads a row, and with 0A000 for a statement that has no plan.
pub fn describe_change(statement: &Ddl, source: &str, context: &DdlContext<'_>) -> Result<SchemaChange> {
    let Some(subject) = Subject::of(statement) else {
        return Err(SqlError::unsupported(format!("EXPLAIN of this form of {}", statement.tag())));
    };
    let transaction = context.transaction;
    if transaction.options().read_only {
        return Err(crate::read_only_error(statement));
    }
    crate::in_statement(context, |outer| {
        let mut work = DdlTransaction { source, ..DdlTransaction::new(outer.context, outer.step)? };
        let rehearsal =
            work.rehearse(&|work| crate::dispatch(statement, work).map(drop), TableLockMode::AccessShare)?;
        let Some(rehearsal) = rehearsal else {
            let error = SqlError::unsupported("EXPLAIN of a schema change that has to call a function");
            return Err(error.with_detail(work.requests.obstacle.take().unwrap_or_default()));
        };
        let mut passes = Vec::new();
        for pass in rehearsal.plan.passes.iter().filter(|pass| !pass.source.is_partitioned()) {
            let Some(method) = pass.method() else { continue };
            work.lock(pass.source.oid, TableLockMode::AccessShare)?;
            let rows = transaction.estimated_rows(pass.source.tree)?.unwrap_or(0.0) as u64;
            let bytes = transaction.estimated_pages(pass.source.tree)?.unwrap_or(0.0) as u64 * PAGE_SIZE_BYTES as u64;
            passes.push(PassSummary { table: pass.source.name.clone(), method, rows, bytes });
        }
        let blocking = if passes.is_empty() || rehearsal.strong_locks().is_empty() {
            rehearsal.obstacle
        } else if work.policy()? == Policy::Off {
            Some("The setting alluvium.online_ddl is off.".to_owned())
        } else if !work.has_large(&subject.tables(&work))? {
            Some(
                "The table is private to the transaction or session, or is below alluvium.online_ddl_min_rows."
                    .to_owned(),
            )
        } else {
            rehearsal.obstacle
        };
        let named = |(oid, mode)| Some((work.catalog.relation_by_oid(oid)?.name().to_owned(), mode));
        Ok(SchemaChange { passes, locks: rehearsal.locks.into_iter().filter_map(named).collect(), blocking })
    })
}
