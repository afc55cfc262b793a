//! Privileges on named stores. The stores themselves belong to the cluster, and are not in the catalog.

use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::functions::system::ingest::StoreEntry;
use serde::{Deserialize, Serialize};

use super::acl::Securable;
use crate::{Catalog, Grant, Oid, Privilege};

/// The access control list of a named store (an object store location for COPY), for all databases. The bootstrap role
/// counts as the owner.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoreAcl {
    pub oid: Oid,
    /// The store's name. There is at most one list for each.
    pub name: String,
    /// [`StoreEntry::id`]. The list is void once this store has been removed.
    pub id: u64,
    pub privileges: Vec<Grant>,
}

impl Catalog {
    /// Returns the privileges that have been granted on a named store (an object store location for COPY).
    pub fn store_privileges(&self, store: &StoreEntry) -> &[Grant] {
        let found = self.store_acls().find(|acl| acl.name == store.name && acl.id == store.id);
        found.map(|acl| acl.privileges.as_slice()).unwrap_or_default()
    }

    /// Returns whether a role has USAGE on a named store (an object store location for COPY).
    pub fn may_use_store(&self, role: Oid, store: &StoreEntry) -> bool {
        self.allows(role, Securable::Store, BOOTSTRAP_ROLE_OID, self.store_privileges(store), Privilege::Usage)
    }
}
