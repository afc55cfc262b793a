//! The access control lists of named stores.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Grant, Oid, StoreAcl};
use alluvium_types::functions::system::ingest::StoreEntry;

use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    fn named_stores(&self) -> Result<Vec<StoreEntry>> {
        self.context.eval.session()?.named_stores()
    }

    /// Locks and returns the access control list of a store. It replaces the list of a removed store with the same
    /// name. Fails with 42704 if the store does not exist.
    pub(super) fn lock_store_acl(&mut self, name: &str) -> Result<StoreAcl> {
        self.lock_name(0, &format!("store://{name}"))?;
        let found = self.named_stores()?.into_iter().find(|store| store.name == name);
        let store = found
            .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("store \"{name}\" does not exist")))?;
        let oid = match self.catalog.store_acls().find(|acl| acl.name == name) {
            Some(acl) => acl.oid,
            None => self.allocate_oid()?,
        };
        let privileges = self.catalog.store_privileges(&store).to_vec();
        Ok(StoreAcl { oid, name: store.name, id: store.id, privileges })
    }

    /// The names of the stores on which one of these roles has a privilege.
    pub(super) fn stores_granted_to(&self, roles: &[Oid]) -> Result<Vec<String>> {
        let is_granted = |grants: &[Grant]| grants.iter().any(|grant| roles.contains(&grant.grantee));
        if !self.catalog.store_acls().any(|acl| is_granted(&acl.privileges)) {
            return Ok(Vec::new());
        }
        let stores = self.named_stores()?.into_iter().filter(|store| is_granted(self.catalog.store_privileges(store)));
        Ok(stores.map(|store| store.name).collect())
    }

    /// Revokes the roles' privileges on stores, for DROP OWNED.
    pub(super) fn revoke_stores(&mut self, roles: &[Oid]) -> Result<()> {
        for name in self.stores_granted_to(roles)? {
            let mut acl = self.lock_store_acl(&name)?;
            acl.privileges.retain(|grant| !roles.contains(&grant.grantee) && !roles.contains(&grant.grantor));
            self.put(Object::StoreAcl(acl))?;
        }
        Ok(())
    }
}
