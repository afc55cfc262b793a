//! Claims of unique keys. `sql/base/src/store/row_locks.rs` has their rules.
//!
//! A claim is a mode of the key's lock. It is granted before the key is read, so the read decides: no other transaction can put
//! something at a key that was found free. The claim of a key that is taken is given back before the caller hears of it.
//!
//! A large statement reads its keys long after it has claimed them. A key that is taken then was taken when it was claimed.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{KeyClaim, RowLockMode, SnapshotControl, TreeLifecycle, UniqueKeys, WaitPolicy};
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::EngineTransaction;
use super::row_locks::{RowWait, concurrent};
use crate::lock::{Acquired, LockModes, LockName};
use crate::transaction::read;

/// The number of unique keys that are claimed before the claims are recorded in the transaction.
const CLAIMS_AT_A_TIME: usize = 1024;

impl EngineTransaction {
    /// Locks a unique key for insertion unless a row already has it ([`UniqueKeys::claim_key`]). With `row_mode`, an
    /// existing row is locked in that mode instead ([`UniqueKeys::lock_or_claim`]).
    pub(super) fn claim(
        &self,
        tree: TreeId,
        key: &[u8],
        row_mode: Option<RowLockMode>,
        wait: WaitPolicy,
    ) -> Result<KeyClaim> {
        let outcome = |value: Option<Bytes>| value.map_or(KeyClaim::Free, KeyClaim::Taken);
        if self.is_own_tree(tree) {
            return self.get_latest(tree, key).map(outcome);
        }
        let name = LockName::row(tree, key);
        let of_row = row_mode.map_or(LockModes::NONE, LockModes::of_row);
        let requested = of_row.union(LockModes::CLAIM);
        let under_earlier_locks = self.dependencies.under_locks();
        let acquired = self.request_lock(name, requested, wait)?;
        if acquired == Acquired::Skipped {
            return Ok(KeyClaim::Busy);
        }
        let found = self.get_latest(tree, key);
        let Some(before) = acquired.modes_before() else { return found.map(outcome) };
        let kept = match &found {
            Ok(None) => LockModes::CLAIM,
            Ok(Some(_)) => of_row,
            Err(_) => LockModes::NONE,
        };
        if kept == LockModes::NONE {
            self.end_exception_since(under_earlier_locks);
        }
        let unneeded = requested.minus(kept).minus(before);
        if unneeded != LockModes::NONE {
            self.engine.locks.unlock_modes(self.owner, name, unneeded, self.handover());
        }
        if !before.contains(kept) {
            self.keep_locks(&[(name, acquired)], kept)?;
        }
        found.map(outcome)
    }

    /// Locks many unique keys for insertion without waiting, and returns whether all were free. Implements
    /// [`UniqueKeys::claim_absent`].
    pub(super) fn claim_all(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        let Some(first) = keys.first() else { return Ok(true) };
        if !self.is_own_tree(tree) && !self.request_claims(tree, keys)? {
            return Ok(false);
        }
        {
            let state = self.shared.state.lock();
            let ends_before = state.overlay.ends_before(tree, first);
            if let Some(own) = state.trees.own(tree) {
                if own.loaded.is_none() && ends_before && !tree.is_temporary() {
                    return Ok(true);
                }
                drop(state);
                return self.none_latest(tree, keys);
            }
            if !ends_before {
                for key in keys {
                    // Deleted here, and to be inserted again: the tree below has it still.
                    if state.overlay.latest(tree, key)?.is_some() {
                        drop(state);
                        return self.none_latest(tree, keys);
                    }
                }
            }
        }
        Ok(self.dependencies.accept(self.engine.sequencer.none_stands(tree, keys)?))
    }

    /// Implements [`UniqueKeys::claim_unread`].
    pub(super) fn claim_without_reading(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        if self.is_own_tree(tree) {
            return Ok(false);
        }
        {
            let state = self.shared.state.lock();
            if keys.first().is_some_and(|first| !state.overlay.ends_before(tree, first)) {
                for key in keys {
                    // The key is a duplicate or has been deleted here, so its committed state does not decide.
                    if state.overlay.latest(tree, key)?.is_some() {
                        return Ok(false);
                    }
                }
            }
        }
        self.request_claims(tree, keys)
    }

    /// Implements [`UniqueKeys::first_committed`].
    pub(super) fn find_committed(&self, tree: TreeId, keys: &[&[u8]]) -> Result<Option<(usize, Bytes)>> {
        let sequencer = &self.engine.sequencer;
        let mut found = None;
        if !self.dependencies.accept(sequencer.none_stands(tree, keys)?) {
            // A commit may delete the key that was seen, so this search can still find nothing.
            for (position, key) in keys.iter().enumerate() {
                if let Some(value) = self.dependencies.accept(sequencer.get_newest(tree, key)?) {
                    self.serializable
                        .as_ref()
                        .map_or(Ok(()), |participant| self.note_existing(participant, tree, key))?;
                    found = Some((position, value));
                    break;
                }
            }
        }
        if let Some(snapshot) = self.transaction_snapshot()?.filter(|at| !sequencer.attached_after(tree, *at)) {
            for key in &keys[..found.as_ref().map_or(keys.len(), |(position, _)| *position)] {
                if read::get_at(&self.engine.cache, tree, key, snapshot)?.is_some() {
                    return Err(self.reused_key());
                }
            }
        }
        Ok(found)
    }

    /// Returns the error for a key that is free now, but is taken in the transaction's snapshot.
    #[cold]
    pub(super) fn reused_key(&self) -> SqlError {
        let error = concurrent("delete");
        self.note_lock_failure(&error);
        error.with_detail("The transaction's snapshot has another row with the same unique key.")
    }

    /// Takes the claims of keys without reading them. It stops and returns false at a key that has another writer.
    fn request_claims(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        for keys in keys.chunks(CLAIMS_AT_A_TIME) {
            let names: Vec<LockName> = keys.iter().map(|key| LockName::row(tree, key)).collect();
            let mut taken = Vec::with_capacity(names.len());
            let are_granted = self.engine.locks.try_lock_rows(self.owner, &names, LockModes::CLAIM, &mut taken);
            let are_granted = self.dependencies.accept(are_granted);
            self.keep_locks(&taken, LockModes::CLAIM)?;
            if !are_granted? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether none of the keys has a row, checking them one by one.
    fn none_latest(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        for key in keys {
            if self.get_latest(tree, key)?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits until a key's lock could be granted in one mode, and takes nothing. False if the request was skipped.
    pub(super) fn wait_until_free(&self, tree: TreeId, key: &[u8], mode: LockModes, wait: RowWait<'_>) -> Result<bool> {
        let name = LockName::row(tree, key);
        let interrupt = &self.shared.interrupt;
        let is_free =
            self.engine.locks.wait_until_free(self.owner, name, mode, wait.policy, interrupt, wait.recheck())?;
        Ok(self.dependencies.accept(is_free))
    }
}
