//! Privileges on named stores. The stores themselves belong to the cluster, and are not in the catalog.
//!
//! SELECT allows reading, and INSERT writing. USAGE is short for both, and is all that versions before 0.6.0 have stored.

use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::functions::system::ingest::StoreEntry;
use serde::{Deserialize, Deserializer, Serialize};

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
    #[serde(deserialize_with = "with_usage_expanded")]
    pub privileges: Vec<Grant>,
}

fn with_usage_expanded<'de, D: Deserializer<'de>>(stored: D) -> Result<Vec<Grant>, D::Error> {
    let mut grants = Vec::<Grant>::deserialize(stored)?;
    for grant in &mut grants {
        if let [(Privilege::Usage, has_option)] = grant.privileges[..] {
            grant.privileges = Securable::Store.all().iter().map(|privilege| (privilege, has_option)).collect();
        }
    }
    Ok(grants)
}

impl Catalog {
    /// Returns the privileges that have been granted on a named store (an object store location for COPY).
    pub fn store_privileges(&self, store: &StoreEntry) -> &[Grant] {
        let found = self.store_acls().find(|acl| acl.name == store.name && acl.id == store.id);
        found.map(|acl| acl.privileges.as_slice()).unwrap_or_default()
    }

    /// Returns whether a role has a privilege on a named store (an object store location for COPY).
    pub fn may_use_store(&self, role: Oid, store: &StoreEntry, privilege: Privilege) -> bool {
        self.allows(role, Securable::Store, BOOTSTRAP_ROLE_OID, self.store_privileges(store), privilege)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_usage_allows_reading_and_writing() {
        let grant = r#"{"grantee":16384,"grantor":10,"privileges":[["Usage",true]]}"#;
        let stored = format!(r#"{{"oid":16385,"name":"lake","id":7,"privileges":[{grant}]}}"#);
        let acl: StoreAcl = serde_json::from_str(&stored).unwrap();
        assert_eq!(acl.privileges[0].privileges, [(Privilege::Insert, true), (Privilege::Select, true)]);
    }
}
