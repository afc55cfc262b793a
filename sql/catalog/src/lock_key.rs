//! Keys of the locks on objects. A database that was copied from a template has the template's OIDs, and must not share its locks.

use super::{Catalog, Database, Oid};

impl Database {
    /// Returns the upper half of the lock keys of the database's objects. The lower half is the object's OID.
    pub fn lock_space(&self) -> u64 {
        if self.shares_oids { u64::from(self.oid) << Oid::BITS } else { 0 }
    }
}

impl Catalog {
    /// The key for `ObjectLocks::lock_table` of a role, a database, or an object of this database.
    pub fn lock_key(&self, oid: Oid) -> u64 {
        match self.database(self.database_oid()).map_or(0, |database| database.lock_space()) {
            space if space != 0 && self.role(oid).is_none() && self.database(oid).is_none() => space | u64::from(oid),
            _ => u64::from(oid),
        }
    }
}
