//! Foreign keys with PERIOD: the referenced rows that have a row's other values must cover its period together.
//!
//! A check locks every referenced row that overlaps the period. The rows of one key never overlap each other, so the transaction
//! that removes a row can tell by itself which part of that row's period is no longer covered.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{RowLockMode, StatementMode, WaitPolicy};
use alluvium_catalog::{Catalog, Oid};
use alluvium_storage::TreeId;
use alluvium_types::range::Ranges;
use alluvium_types::{Datum, Row};
use hashbrown::HashSet;

use super::{ForeignKeyAccess, concurrent_update};
use crate::table::{Exclusion, RunContext};

/// The values that a row references through a foreign key with PERIOD, and the table or partition to search for them,
/// if any.
pub struct PeriodReference<'a> {
    root: &'a ForeignKeyAccess,
    part: Option<Arc<ForeignKeyAccess>>,
    /// The referenced values, in the column order of the referenced index.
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

    /// Encodes all referenced values as one key, as [`ForeignKeyAccess::key_of_values`] does for a foreign key with
    /// PERIOD. No tree stores such a key.
    pub(super) fn period_key(&self, key: &Exclusion, values: &[Datum]) -> Result<Option<Vec<u8>>> {
        if values.iter().any(Datum::is_null) {
            return Ok(None);
        }
        key.index().excluded_key(&self.in_index_order(key, values)).map(Some)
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
    /// `on_row` is given the tree and the key of each row that covers a part.
    fn gaps(&self, context: &RunContext<'_>, on_row: &mut dyn FnMut(TreeId, &[u8]) -> Result<()>) -> Result<Ranges> {
        let access = self.part.as_deref().unwrap_or(self.root);
        let Some(key) = access.period.as_ref().filter(|_| !access.parent().is_partitioned()) else {
            return Ok(Ranges::clone(&self.period));
        };
        let context = RunContext { table: access.parent(), ..*context };
        let mut covered = Vec::new();
        key.for_each_overlapping(&context, &self.values, &mut |row_key, spans| {
            covered.extend_from_slice(spans);
            on_row(context.table.tree, row_key)
        })?;
        Ok(self.period.difference(&Ranges::new(self.period.subtype, covered)))
    }

    /// Returns the parts of the period that no referenced row covers at the newest snapshot. The rows that cover the
    /// rest are locked, so the gaps cannot grow.
    pub fn newest_gaps(&self, context: &RunContext<'_>) -> Result<Ranges> {
        // A row may have changed before its lock was granted, so the search is repeated until it finds only rows that were locked before
        // it began. Each further round needs a commit that adds a row.
        let mut locked = HashSet::new();
        loop {
            context.statement.interrupt().check()?;
            let locked_before = locked.len();
            let newest = context.statement.transaction().begin(StatementMode::at_newest_of(self.root.parent().tree))?;
            let gaps = self.gaps(&RunContext { statement: &newest, ..*context }, &mut |tree, row_key| {
                if locked.insert(row_key.to_vec()) {
                    newest.lock_name(tree, row_key, RowLockMode::KeyShare, WaitPolicy::Block)?;
                }
                Ok(())
            })?;
            newest.finish();
            if locked.len() == locked_before {
                return Ok(gaps);
            }
        }
    }

    /// Whether the period is covered at the snapshot of `context`. An empty one never is.
    pub fn is_covered_at(&self, context: &RunContext<'_>) -> Result<bool> {
        Ok(!self.period.spans.is_empty() && self.gaps(context, &mut |_, _| Ok(()))?.spans.is_empty())
    }

    /// Returns whether the period is covered both now and in the snapshot of a REPEATABLE READ transaction. Fails with
    /// 40001 if it is covered only in the snapshot.
    pub fn is_covered(&self, context: &RunContext<'_>) -> Result<bool> {
        let is_now = !self.period.spans.is_empty() && self.newest_gaps(context)?.spans.is_empty();
        if context.statement.options().isolation.is_by_statement() {
            return Ok(is_now);
        }
        let snapshot = context.statement.transaction().begin(StatementMode::Write)?;
        let was = match &self.part.as_deref().unwrap_or(self.root).period {
            // As for other foreign keys, only the newest state decides if the referenced index is younger than the snapshot.
            Some(key) if snapshot.predates(key.index().tree())? => is_now,
            _ => self.is_covered_at(&RunContext { statement: &snapshot, ..*context })?,
        };
        snapshot.finish();
        if was && !is_now { Err(concurrent_update()) } else { Ok(was) }
    }
}
