//! `pg_shdepend`: the objects of all databases that a role owns, has privileges on, or is the target of.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::row_type_oid;

use crate::security::acl::PUBLIC_ROLE;
use crate::system::rows::{Rows, row, system_views};
use crate::system::{SystemContext, derived_oid};
use crate::{Catalog, Grant, Oid, class, is_predefined, text_search_class};

system_views! {
    pg_shdepend,
}

/// Returns whether a role can never be dropped. As in PostgreSQL, dependencies on such a role are not listed.
fn is_pinned(role: Oid) -> bool {
    role == PUBLIC_ROLE || role == BOOTSTRAP_ROLE_OID || is_predefined(role)
}

fn pg_shdepend(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let own = context.catalog;
    // Without a role to depend on, the catalogs of the other databases need not be read.
    if own.roles().all(|role| is_pinned(role.oid)) {
        return Ok(());
    }
    Dependencies { rows, database: 0 }.add_shared_objects(own);
    for database in own.databases().map(|database| database.oid) {
        alluvium_base::supervision::poll()?;
        let other = (database != own.database_oid()).then(|| context.information().catalog_of(database)).transpose()?;
        Dependencies { rows, database }.add_local_objects(other.as_deref().and_then(Catalog::behind).unwrap_or(own));
    }
    Ok(())
}

/// The rows of the objects of one database.
struct Dependencies<'a, 'f> {
    rows: &'a mut Rows<'f>,
    /// The OID of the database, or 0 for the objects that all databases share.
    database: Oid,
}

impl Dependencies<'_, '_> {
    fn add_shared_objects(&mut self, catalog: &Catalog) {
        catalog.databases().for_each(|it| self.add_object(class::DATABASE, it.oid, it.owner, &it.privileges));
        catalog.subscriptions().for_each(|it| self.add_object(class::SUBSCRIPTION, it.oid, it.owner, &[]));
        for membership in catalog.roles().flat_map(|role| &role.member_of) {
            self.add(class::MEMBERSHIP, membership.oid, None, membership.grantor, "a");
        }
        for acl in catalog.parameter_acls() {
            self.add_grants(class::PARAMETER_ACL, acl.oid, BOOTSTRAP_ROLE_OID, &acl.privileges);
        }
    }

    fn add_local_objects(&mut self, catalog: &Catalog) {
        for table in catalog.tables() {
            self.add_object(class::RELATION, table.oid, table.owner, &table.privileges);
            self.add_grants(class::TYPE, row_type_oid(table.oid), table.owner, &table.type_privileges);
            for policy in &table.row_security.policies {
                policy.roles.iter().for_each(|role| self.add(class::POLICY, policy.oid, None, *role, "r"));
            }
        }
        for view in catalog.views() {
            self.add_object(class::RELATION, view.oid, view.owner, &view.privileges);
            self.add_grants(class::TYPE, row_type_oid(view.oid), view.owner, &view.type_privileges);
        }
        catalog.sequences().for_each(|it| self.add_object(class::RELATION, it.oid, it.owner, &it.privileges));
        catalog.schemas().for_each(|it| self.add_object(class::SCHEMA, it.oid, it.owner, &it.privileges));
        catalog.custom_types().for_each(|it| self.add_object(class::TYPE, it.oid, it.owner, &it.privileges));
        catalog.functions().for_each(|it| self.add_object(class::FUNCTION, it.oid, it.owner, &it.privileges));
        catalog.operators().for_each(|it| self.add_object(class::OPERATOR, it.oid, it.owner, &[]));
        catalog.user_collations().for_each(|it| self.add_object(class::COLLATION, it.oid, it.owner, &[]));
        catalog.statistics_objects().for_each(|(_, it)| self.add_object(class::STATISTICS, it.oid, it.owner, &[]));
        catalog.event_triggers().for_each(|it| self.add_object(class::EVENT_TRIGGER, it.oid, it.owner, &[]));
        catalog.publications().for_each(|it| self.add_object(class::PUBLICATION, it.oid, it.owner, &[]));
        catalog.extensions().for_each(|it| self.add_object(class::EXTENSION, it.oid, it.owner, &[]));
        for object in catalog.text_search_objects() {
            self.add_object(text_search_class(object.kind()), object.oid, object.owner, &[]);
        }
        for acl in catalog.built_in_acls() {
            self.add_grants(acl.kind.class(), acl.oid, BOOTSTRAP_ROLE_OID, &acl.privileges);
        }
        for role in catalog.roles() {
            for (number, defaults) in (0..).zip(&role.default_privileges) {
                if defaults.database == self.database {
                    self.add_object(class::DEFAULT_ACL, derived_oid(role.oid, number), role.oid, &defaults.privileges);
                }
            }
        }
    }

    fn add_object(&mut self, class: Oid, object: Oid, owner: Oid, grants: &[Grant]) {
        self.add(class, object, None, owner, "o");
        self.add_grants(class, object, owner, grants);
    }

    /// Adds the grantees and the grantors other than the owner.
    fn add_grants(&mut self, class: Oid, object: Oid, owner: Oid, grants: &[Grant]) {
        let named = grants.iter().flat_map(|grant| [(grant.column, grant.grantee), (grant.column, grant.grantor)]);
        for (column, role) in BTreeSet::from_iter(named.filter(|(_, role)| *role != owner)) {
            self.add(class, object, column, role, "a");
        }
    }

    fn add(&mut self, class: Oid, object: Oid, column: Option<usize>, role: Oid, kind: &str) {
        if !is_pinned(role) {
            row!(self.rows,
                dbid: self.database, classid: class, objid: object, objsubid: column.map_or(0, |at| at as i32 + 1),
                refclassid: class::ROLE, refobjid: role, deptype: kind);
        }
    }
}
