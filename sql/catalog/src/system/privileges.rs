//! `pg_default_acl`: the privileges set by ALTER DEFAULT PRIVILEGES.

use alluvium_base::error::Result;

use super::SystemContext;
use super::rows::{Rows, acl_items, row, system_views};
use crate::security::acl::Securable;

system_views! { "pg_catalog"
    826 pg_default_acl = pg_default_acl {
        oid: OID, defaclrole: OID, defaclnamespace: OID, defaclobjtype: INTERNAL_CHAR, defaclacl: TEXT_ARRAY
    }
}

fn pg_default_acl(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    let database = context.catalog.database_oid();
    for role in context.catalog.roles() {
        for (number, defaults) in role.default_privileges.iter().enumerate().filter(|(_, it)| it.database == database) {
            let letter = match defaults.kind {
                Securable::Sequence => "S",
                Securable::Schema => "n",
                Securable::Function => "f",
                Securable::Type => "T",
                _ => "r",
            };
            // A schema's list holds additions only: it has no owner's entry.
            let kind = if defaults.schema == 0 { defaults.kind } else { Securable::Column };
            let acl = context.catalog.acl_items(kind, role.oid, &defaults.privileges, None);
            row!(rows,
                oid: super::relations::derived_oid(role.oid, number as u32), defaclrole: role.oid,
                defaclnamespace: defaults.schema, defaclobjtype: letter, defaclacl: acl_items(acl));
        }
    }
    Ok(())
}
