//! Reservations: uncommitted values that other transactions can search, for constraints that are not about equal keys.
//!
//! Those of one transaction are an [`Overlay`] of their own, so they spill and roll back as writes do. A value is compared with
//! the others and entered in one step, so of two conflicting requests exactly one waits. It waits for a row lock that the other
//! has taken before its reservation, and releases after it.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Reservation, SavepointId, StatementId};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use parking_lot::Mutex;

use super::Overlay;
use crate::dependency::Observed;
use crate::lock::OwnerId;
use crate::positions::Positions;
use crate::private::spilling::Spilling;
use crate::sync::striped::LocalArc;
use crate::writes::Write;

/// The number of mutexes over which the trees are striped.
const STRIPES: usize = 32;

/// For each tree, the transactions that have reserved uncommitted values for constraint checks. Its mutexes are locked
/// before a holder's values.
#[derive(Default)]
pub(crate) struct ReservationTable([Mutex<Vec<(TreeId, Arc<Holder>)>>; STRIPES]);

impl ReservationTable {
    fn stripe(&self, tree: TreeId) -> &Mutex<Vec<(TreeId, Arc<Holder>)>> {
        &self.0[tree.0.0 as usize % STRIPES]
    }
}

struct Holder {
    owner: OwnerId,
    values: Mutex<Overlay>,
}

impl Holder {
    /// Returns a value that this holder has reserved and that conflicts with a request.
    fn rival(&self, request: &Reservation<'_>) -> Result<Option<Bytes>> {
        // Held throughout: the owner would copy a map that a cursor still shares.
        let values = self.values.lock();
        let Some(writes) = values.tree(StatementId(u64::MAX), request.tree) else { return Ok(None) };
        for range in request.rivals {
            let [lower, upper]: [Bound<&[u8]>; 2] =
                [&range.lower, &range.upper].map(|end| end.as_ref().map(|key| &key[..]));
            let mut cursor = writes.cursor(lower, upper, true)?;
            while let Some((_, Write::Put(value))) = cursor.pop()? {
                if (request.conflicts)(&value)? {
                    return Ok(Some(value));
                }
            }
        }
        Ok(None)
    }
}

/// The uncommitted values that one transaction exposes to the constraint checks of others. They are released on drop.
pub(crate) struct Reservations {
    table: Arc<ReservationTable>,
    holder: Arc<Holder>,
    trees: Vec<TreeId>,
}

impl Reservations {
    pub(crate) fn new(table: Arc<ReservationTable>, owner: OwnerId, spilling: LocalArc<Spilling>) -> Self {
        Self {
            table,
            holder: Arc::new(Holder { owner, values: Mutex::new(Overlay::new(spilling)) }),
            trees: Vec::new(),
        }
    }

    /// The key of the row lock that guards a reservation.
    pub(crate) fn lock_key(owner: OwnerId, value: &[u8]) -> Vec<u8> {
        [&owner.0.to_be_bytes()[..], value].concat()
    }

    /// Enters a value, or returns the [key](Reservations::lock_key) of a conflicting reservation.
    pub(crate) fn try_add(
        &mut self,
        request: &Reservation<'_>,
        positions: &Positions,
    ) -> Result<Observed<Option<Vec<u8>>>> {
        let mut holders = self.table.stripe(request.tree).lock();
        for (_, other) in
            holders.iter().filter(|(tree, other)| *tree == request.tree && other.owner != self.holder.owner)
        {
            if let Some(value) = other.rival(request)? {
                return Ok(Observed::read(Some(Self::lock_key(other.owner, &value)), Lsn::ZERO));
            }
        }
        if !self.trees.contains(&request.tree) {
            self.trees.push(request.tree);
            holders.push((request.tree, self.holder.clone()));
        }
        let mut values = self.holder.values.lock();
        let value = Bytes::copy_from_slice(request.value);
        let written =
            values.write_all(request.tree, request.keys.iter().map(|key| (&key[..], Write::Put(value.clone()))));
        // Each savepoint begins a layer.
        values.merge_layers();
        // A reservation leaves no trace when it ends, so any commit may have held a conflicting one.
        written.map(|()| Observed::read(None, positions.applied()))
    }

    pub(crate) fn savepoint(&self) -> SavepointId {
        self.holder.values.lock().savepoint()
    }

    /// Forgets a savepoint and those after it.
    pub(crate) fn release(&self, savepoint: SavepointId) {
        self.holder.values.lock().release(savepoint);
    }

    pub(crate) fn rollback_to(&self, savepoint: SavepointId) {
        self.holder.values.lock().rollback_to(savepoint.0);
    }
}

impl Drop for Reservations {
    fn drop(&mut self) {
        for tree in &self.trees {
            self.table.stripe(*tree).lock().retain(|(_, holder)| !Arc::ptr_eq(holder, &self.holder));
        }
    }
}
