//! [`ClaimOrder`]: the order in which a written row takes its keys.
//!
//! PostgreSQL takes them in the order in which their indexes were made. That decides which keys a writer holds while it waits for another,
//! and which constraint a row with two duplicates violates. A write here takes the primary key, then the unique indexes, then the values
//! of exclusion constraints. Where that is not the same order, it first takes the keys that would come too late.

use alluvium_base::error::Result;
use alluvium_base::store::{KeyClaim, ProbedLocks, WaitPolicy};
use alluvium_catalog::Table;
use alluvium_types::Datum;

use super::{TableAccess, UniqueKey};
use crate::table::WriteContext;

/// A key that the write of a row may wait for. Deferrable constraints have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AwaitedKey {
    Unique(UniqueKey),
    /// The values of the exclusion constraint at this position in [`TableAccess::indexes`].
    Exclusion(usize),
}

/// The order in which a written row claims its keys. As in PostgreSQL, this is the order in which their indexes were
/// created.
#[derive(Debug)]
pub(super) struct ClaimOrder {
    keys: Vec<AwaitedKey>,
    /// The number of keys that are locked before the write begins. The write itself locks the remaining keys, in the
    /// order of [`AwaitedKey`].
    early_count: usize,
}

impl ClaimOrder {
    pub(super) fn of(table: &Table) -> Self {
        let mut keys = Vec::new();
        let mut primary = table.primary_key.as_ref();
        for (position, index) in table.indexes.iter().enumerate() {
            if primary.take_if(|primary| primary.oid < index.oid).is_some() {
                keys.push(AwaitedKey::Unique(UniqueKey::Primary));
            }
            if index.unique && !index.is_unchecked() {
                keys.push(AwaitedKey::Unique(UniqueKey::Index(position)));
            } else if index.is_exclusion() && !index.deferral.is_deferrable() {
                keys.push(AwaitedKey::Exclusion(position));
            }
        }
        keys.extend(primary.map(|_| AwaitedKey::Unique(UniqueKey::Primary)));
        let early_count = keys.windows(2).rposition(|pair| pair[0] > pair[1]).map_or(0, |last| last + 1);
        Self { keys, early_count }
    }
}

impl TableAccess {
    /// The keys that a write may wait for, in the order in which it takes them.
    pub(crate) fn awaited_keys(&self) -> &[AwaitedKey] {
        &self.claim_order.keys
    }

    /// Every unique key, in the order in which a write takes them.
    pub(crate) fn unique_keys(&self) -> impl Iterator<Item = UniqueKey> + '_ {
        self.awaited_keys().iter().filter_map(|key| match key {
            AwaitedKey::Unique(unique) => Some(*unique),
            AwaitedKey::Exclusion(_) => None,
        })
    }

    /// Claims in advance the keys that the write itself would claim too late. Keys that the old version `old` already
    /// had are skipped. Stops at a unique key that another row has, and returns that key.
    #[inline]
    pub(super) fn take_early_keys(
        &self,
        context: WriteContext<'_>,
        old: Option<&[Datum]>,
        new: &[Datum],
    ) -> Result<Option<UniqueKey>> {
        for &key in &self.awaited_keys()[..self.claim_order.early_count] {
            let claim = self.take_key(context, key, old, new, WaitPolicy::Block)?;
            if let (KeyClaim::Taken(_), AwaitedKey::Unique(unique)) = (claim, key) {
                return Ok(Some(unique));
            }
        }
        Ok(None)
    }

    /// Claims or reserves one key of a row. A key counts as free if the row does not need it or the old version `old`
    /// already had it. Values that could be reserved also count as free, because the constraint's check finds conflicts
    /// with committed rows.
    fn take_key(
        &self,
        context: WriteContext<'_>,
        key: AwaitedKey,
        old: Option<&[Datum]>,
        new: &[Datum],
        wait: WaitPolicy,
    ) -> Result<KeyClaim> {
        let WriteContext { statement, eval, .. } = context;
        match key {
            AwaitedKey::Unique(unique) => {
                let bytes = gained(old, new, |row| self.unique_key(unique, row, eval))?;
                bytes.map_or(Ok(KeyClaim::Free), |bytes| self.claim(statement, unique, &bytes, wait))
            }
            AwaitedKey::Exclusion(position) => {
                let index = &self.indexes[position];
                let Some(values) = gained(old, new, |row| index.excluded_values(eval, row))? else {
                    return Ok(KeyClaim::Free);
                };
                let is_reserved = index.reserve_excluded(&values, statement, eval, wait)?;
                Ok(if is_reserved { KeyClaim::Free } else { KeyClaim::Busy })
            }
        }
    }

    /// Tests whether one unique key or exclusion value of a new row is available. Nothing stays locked afterwards.
    pub(crate) fn probe_key(
        &self,
        context: WriteContext<'_>,
        key: AwaitedKey,
        row: &[Datum],
        wait: WaitPolicy,
    ) -> Result<KeyClaim> {
        let mut outcome = KeyClaim::Free;
        context.statement.keep_locks_if(ProbedLocks::Rows, &mut || {
            outcome = self.take_key(context, key, None, row, wait)?;
            Ok(false)
        })?;
        Ok(outcome)
    }

    /// Whether a new row would have to wait for one of its keys.
    pub(crate) fn is_key_busy(&self, context: WriteContext<'_>, key: AwaitedKey, row: &[Datum]) -> Result<bool> {
        if key != AwaitedKey::Unique(UniqueKey::Primary) {
            return Ok(self.probe_key(context, key, row, WaitPolicy::Skip)? == KeyClaim::Busy);
        }
        // The primary key names the lock of its row, so no page is read.
        let Some(bytes) = self.unique_key(UniqueKey::Primary, row, context.eval)? else { return Ok(false) };
        Ok(!context.statement.wait_for_writer(self.tree(), &bytes, WaitPolicy::Skip)?)
    }
}

/// Returns the key of the row `new`, or `None` if the row `old` has the same key.
fn gained<K: PartialEq>(
    old: Option<&[Datum]>,
    new: &[Datum],
    key_of: impl Fn(&[Datum]) -> Result<Option<K>>,
) -> Result<Option<K>> {
    let before = old.map_or(Ok(None), &key_of)?;
    Ok(key_of(new)?.filter(|after| before.as_ref() != Some(after)))
}
