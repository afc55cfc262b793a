//! The access control lists of row types. Each is stored with its table or view, and is protected by that relation's lock.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::{Acl, Securable};
use alluvium_catalog::{Grant, Oid, Relation, Table, View};

use super::owned::relations;
use crate::transaction::DdlTransaction;

fn acl_of(relation: &Relation) -> Acl {
    Acl::of(Securable::Type, relation.owner(), relation.type_privileges(), None)
}

/// Whether one of the roles, other than the owner, has received or granted a privilege on a relation's row type.
pub(super) fn names_any(relation: &Relation, roles: &[Oid]) -> bool {
    acl_of(relation).entry_naming(roles).is_some()
}

impl DdlTransaction<'_> {
    /// Locks the privileges on a relation's row type, and returns the newest definition of the relation unless it was dropped.
    pub(super) fn lock_row_type(&mut self, relation: Oid) -> Result<Option<Relation>> {
        self.lock(relation, TableLockMode::ShareUpdateExclusive)?;
        self.refresh()?;
        Ok(self.catalog.relation_by_oid(relation))
    }

    /// Writes a table or view with other privileges on its row type.
    pub(super) fn put_row_type_acl(&mut self, relation: &Relation, type_privileges: Vec<Grant>) -> Result<()> {
        match relation {
            Relation::Table(table) => self.put_table(Table { type_privileges, ..Table::clone(table) }),
            Relation::View(view) => self.put(Object::View(View { type_privileges, ..View::clone(view) })),
            _ => Err(SqlError::internal("only tables and views store the privileges on a row type")),
        }
    }

    /// Revokes the roles' privileges on row types, for DROP OWNED.
    pub(super) fn revoke_row_types(&mut self, roles: &[Oid]) -> Result<()> {
        for relation in relations(&self.catalog).filter(|relation| names_any(relation, roles)).collect::<Vec<_>>() {
            let Some(relation) = self.lock_row_type(relation.oid())? else { continue };
            let mut acl = acl_of(&relation);
            acl.revoke_roles(roles, &|role, other| self.catalog.acts_as(role, other))?;
            self.put_row_type_acl(&relation, acl.grants(None))?;
        }
        Ok(())
    }
}
