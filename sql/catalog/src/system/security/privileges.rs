//! Default privileges, and privileges on parameters.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;

use crate::security::acl::Securable;
use crate::system::SystemContext;
use crate::system::rows::{Rows, acl_items, row, system_views};
use crate::{Grant, Oid};

system_views! {
    pg_default_acl,
    pg_parameter_acl,
}

impl SystemContext<'_> {
    /// The privileges on a built-in object, as an array of `aclitem`; NULL for the defaults of its kind.
    pub(in crate::system) fn built_in_acl(&self, kind: Securable, oid: Oid) -> Datum {
        self.bootstrap_acl(kind, self.catalog.built_in_privileges(kind, oid), None)
    }

    /// Returns the privileges on an object that the bootstrap role owns, or on one of its columns, as an array of
    /// `aclitem`. Default privileges are shown as NULL.
    pub(in crate::system) fn bootstrap_acl(&self, kind: Securable, stored: &[Grant], column: Option<usize>) -> Datum {
        acl_items(self.catalog.acl_items(kind, BOOTSTRAP_ROLE_OID, stored, column))
    }
}

fn pg_default_acl(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.catalog.database_oid();
    for role in context.catalog.roles() {
        for (number, defaults) in role.default_privileges.iter().enumerate().filter(|(_, it)| it.database == database) {
            let letter = match defaults.kind {
                Securable::Sequence => "S",
                Securable::Schema => "n",
                Securable::Function => "f",
                Securable::Type => "T",
                Securable::LargeObject => "L",
                _ => "r",
            };
            // A schema's list holds additions only: it has no owner's entry.
            let kind = if defaults.schema == 0 { defaults.kind } else { Securable::Column };
            let acl = context.catalog.acl_items(kind, role.oid, &defaults.privileges, None);
            row!(rows,
                oid: crate::system::relations::derived_oid(role.oid, number as u32), defaclrole: role.oid,
                defaclnamespace: defaults.schema, defaclobjtype: letter, defaclacl: acl_items(acl));
        }
    }
    Ok(())
}

fn pg_parameter_acl(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for acl in context.catalog.parameter_acls() {
        let items = context.bootstrap_acl(Securable::Parameter, &acl.privileges, None);
        row!(rows, oid: acl.oid, parname: &acl.name, paracl: items);
    }
    Ok(())
}
