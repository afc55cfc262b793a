//! DROP OWNED and REASSIGN OWNED for the temporary objects of other sessions on the same compute.
//!
//! The commit of such a statement changes the [`Ownership`] of each object. Its session then makes a [`Repair`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::{Repair, Row, TemporaryRegistry};
use crate::{CatalogChanges, Oid};

/// The owner of a temporary object, after any changes by other sessions. Row versions that name the same owner share
/// this value.
pub(super) struct Ownership {
    /// The current owner, or `None` if the object has been dropped.
    owner: Mutex<Option<Oid>>,
    /// The flag that makes the object's session check for needed repairs.
    has_changed: Arc<AtomicBool>,
}

impl Ownership {
    pub(super) fn new(owner: Oid, has_changed: &Arc<AtomicBool>) -> Arc<Self> {
        Arc::new(Self { owner: Mutex::new(Some(owner)), has_changed: has_changed.clone() })
    }
}

/// An uncommitted change of an [`Ownership`].
pub(super) struct Transfer {
    /// The [`CatalogChanges::mark`] before the ownership change.
    pub(super) mark: usize,
    ownership: Arc<Ownership>,
    heir: Option<Oid>,
}

impl Transfer {
    pub(super) fn commit(self) {
        *self.ownership.owner.lock() = self.heir;
        self.ownership.has_changed.store(true, Ordering::Release);
    }
}

impl Row {
    pub(super) fn repair_of_owner(&self) -> Option<Repair> {
        let heir = *self.ownership.owner.lock();
        (heir != Some(self.charge.owner)).then_some(Repair::Disown { object: self.key.oid, heir })
    }
}

impl CatalogChanges {
    /// Returns the catalog rows of other sessions' temporary objects that a role owns, as this transaction sees it.
    fn rows_of_role(&mut self, role: Oid, own_schema: &str, registry: &TemporaryRegistry) -> Vec<Arc<Row>> {
        let transfers = &self.temporary().transfers;
        let mut rows = registry.rows_outside(own_schema);
        rows.retain(|row| {
            let own = transfers.iter().rfind(|transfer| Arc::ptr_eq(&transfer.ownership, &row.ownership));
            own.map_or_else(|| *row.ownership.owner.lock(), |transfer| transfer.heir) == Some(role)
        });
        rows
    }

    /// The temporary objects of other sessions that a role owns, as messages name them.
    pub fn owned_elsewhere(&mut self, role: Oid, own_schema: &str, registry: &TemporaryRegistry) -> BTreeSet<String> {
        self.rows_of_role(role, own_schema, registry).iter().map(|row| row.description.clone()).collect()
    }

    /// Reassigns the temporary objects that a role owns in other sessions of a database to `heir`, or drops them if
    /// `heir` is `None`. This takes effect if the transaction commits.
    pub fn disown_elsewhere(
        &mut self,
        role: Oid,
        database: Oid,
        heir: Option<Oid>,
        own_schema: &str,
        registry: &TemporaryRegistry,
    ) {
        for row in self.rows_of_role(role, own_schema, registry).iter().filter(|row| row.key.database == database) {
            let transfer = Transfer { mark: self.mark(), ownership: row.ownership.clone(), heir };
            self.temporary().transfers.push(transfer);
        }
    }
}
