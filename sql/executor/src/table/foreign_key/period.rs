//! Foreign keys with PERIOD: the referenced rows that have a row's other values must cover its period together.
//!
//! No single row is referenced, so the key lock is named by those other values alone. A writer that removes one period therefore
//! waits for the writers of references to any period with the same values.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::StatementMode;
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::range::Ranges;
use alluvium_types::{Datum, Row};
use sha2::{Digest, Sha256};

use super::{ForeignKeyAccess, concurrent_update};
use crate::table::{Exclusion, RunContext};

/// The length of the part of a key that names its lock.
pub(super) const LOCK_NAME_BYTES: usize = 32;

/// The values of a reference, with the table or partition that has the rows for them, if there is one.
pub struct PeriodReference<'a> {
    root: &'a ForeignKeyAccess,
    part: Option<Arc<ForeignKeyAccess>>,
    /// In the order of the referenced index.
    values: Row,
    period: Arc<Ranges>,
}

impl ForeignKeyAccess {
    /// Values of the referenced columns, in the order of the referenced index. The period stays last.
    fn in_index_order(&self, key: &Exclusion, values: &[Datum]) -> Row {
        let value = |column: usize| {
            let at = self.constraint.parent_columns.iter().position(|own| *own == column);
            values[at.expect("a foreign key refers to all columns of its key")].clone()
        };
        key.index().columns().iter().map(|key| value(key.column)).collect()
    }

    /// [`ForeignKeyAccess::key_of_values`]: the name of the lock, then all values. No tree has such a key.
    pub(super) fn period_key(&self, key: &Exclusion, values: &[Datum]) -> Result<Option<Vec<u8>>> {
        if values.iter().any(Datum::is_null) {
            return Ok(None);
        }
        let values = self.in_index_order(key, values);
        let name = Sha256::digest(key.index().excluded_key(&values[..values.len() - 1])?);
        Ok(Some([&name[..], &key.index().excluded_key(&values)?].concat()))
    }

    /// A reference with these values of the referenced columns, none of them NULL. `open` is as in [`ForeignKeyAccess::place`].
    pub fn period_reference(
        &self,
        values: &[Datum],
        open: impl Fn(Oid) -> Result<Arc<Catalog>>,
        context: &RunContext<'_>,
    ) -> Result<PeriodReference<'_>> {
        let (Some(key), Some(Datum::Range(period))) = (&self.period, values.last()) else {
            return Err(SqlError::internal("a reference has no period"));
        };
        let part = if self.parent().is_partitioned() { self.storing_part(values, open, context.eval)? } else { None };
        Ok(PeriodReference { root: self, part, values: self.in_index_order(key, values), period: period.clone() })
    }
}

impl PeriodReference<'_> {
    /// The parts of the period that no referenced row covers at the snapshot of `context`, whose table is not used.
    fn gaps(&self, context: &RunContext<'_>) -> Result<Ranges> {
        let access = self.part.as_deref().unwrap_or(self.root);
        match access.period.as_ref().filter(|_| !access.parent().is_partitioned()) {
            Some(key) => {
                let context = RunContext { table: access.parent(), ..*context };
                Ok(self.period.difference(&Ranges::new(self.period.subtype, key.overlapping(&context, &self.values)?)))
            }
            None => Ok(Ranges::clone(&self.period)),
        }
    }

    /// The gaps after every commit so far. The key lock is held, so they cannot grow.
    pub fn newest_gaps(&self, context: &RunContext<'_>) -> Result<Ranges> {
        let newest = context.statement.transaction().begin(StatementMode::at_newest_of(self.root.parent().tree))?;
        let gaps = self.gaps(&RunContext { statement: &newest, ..*context })?;
        newest.finish();
        Ok(gaps)
    }

    /// Whether the period is covered at the snapshot of `context`. An empty one never is.
    pub fn is_covered_at(&self, context: &RunContext<'_>) -> Result<bool> {
        Ok(!self.period.spans.is_empty() && self.gaps(context)?.spans.is_empty())
    }

    /// Whether the period is covered now, and at the snapshot of a REPEATABLE READ transaction. 40001 if only there.
    pub fn is_covered(&self, context: &RunContext<'_>) -> Result<bool> {
        let is_now = !self.period.spans.is_empty() && self.newest_gaps(context)?.spans.is_empty();
        if context.statement.options().isolation.is_by_statement() {
            return Ok(is_now);
        }
        let snapshot = context.statement.transaction().begin(StatementMode::Write)?;
        let was = self.is_covered_at(&RunContext { statement: &snapshot, ..*context })?;
        snapshot.finish();
        if was && !is_now { Err(concurrent_update()) } else { Ok(was) }
    }
}
