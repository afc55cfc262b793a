//! Default privileges, privileges on parameters, and the rights that the catalogs of PostgreSQL 15 have no place for.
//! Dumps keep the last as security labels.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::text::quote_identifier;

use crate::security::acl::{Acl, AclEntry, PUBLIC_ROLE, Privileges, Securable};
use crate::security::predefined::is_predefined;
use crate::system::SystemContext;
use crate::system::rows::{Rows, acl_items, row, system_views};
use crate::{Catalog, Grant, Oid, Relation};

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
                oid: crate::system::relations::derived_oid(role.oid, number as u32), defaclrole: role.oid,
                defaclnamespace: defaults.schema, defaclobjtype: letter, defaclacl: acl_items(acl));
        }
    }
    Ok(())
}

fn pg_parameter_acl(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for acl in context.catalog.parameter_acls() {
        let items = context.bootstrap_acl(Securable::Parameter, &acl.privileges, None);
        row!(rows, oid: acl.oid, parname: &acl.name, paracl: items);
    }
    Ok(())
}

fn alluvium_memberships(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for member in context.catalog.roles() {
        for found in &member.member_of {
            row!(rows,
                roleid: found.role, member: member.oid, grantor: found.grantor, admin_option: found.admin_option,
                inherit_option: found.is_inherited_by(member), set_option: !found.forbids_set);
        }
    }
    Ok(())
}

/// Adds a security label for each role membership with an INHERIT or SET option, so that dumps keep it. The label holds
/// the words of the GRANT.
fn pg_shseclabel(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    const PG_AUTHID: u32 = 1260;
    let catalog = context.catalog;
    for member in catalog.roles() {
        for found in member.member_of.iter().filter(|found| found.inherit_option.is_some() || found.forbids_set) {
            let (Some(role), grantor) = (catalog.role(found.role), catalog.role(found.grantor)) else { continue };
            let inherit = found.inherit_option.map_or_else(String::new, |value| format!(", INHERIT {value}"));
            let granted_by =
                grantor.map_or_else(String::new, |by| format!(" GRANTED BY {}", quote_identifier(&by.name)));
            let label = format!(
                "{} TO {} WITH ADMIN {}{inherit}, SET {}{granted_by}",
                quote_identifier(&role.name),
                quote_identifier(&member.name),
                found.admin_option,
                !found.forbids_set
            );
            // `pg_dumpall` creates roles in the order of their names, each with its labels.
            let created = [member, role].into_iter().chain(grantor).filter(|role| !is_predefined(role.oid));
            let last = created.max_by_key(|role| &role.name).unwrap_or(member);
            row!(rows, objoid: last.oid, classoid: PG_AUTHID, provider: "alluvium_membership", label: label);
        }
    }
    Ok(())
}

/// The grants of MAINTAIN. Each follows the one that gives its grantor the option, so that a restore can repeat them.
fn maintainers(catalog: &Catalog) -> Vec<(Relation, AclEntry)> {
    let tables = catalog.tables().cloned().map(Relation::Table);
    let mut found = Vec::new();
    for relation in tables.chain(catalog.views().cloned().map(Relation::View)) {
        let acl = Acl::of(Securable::Relation, relation.owner(), relation.privileges(), None);
        let mut open: Vec<_> = acl.maintainers().copied().collect();
        let mut grantors = vec![relation.owner()];
        while !open.is_empty() {
            let entry = open.remove(open.iter().position(|entry| grantors.contains(&entry.grantor)).unwrap_or(0));
            grantors.extend(entry.options.contains(Privileges::MAINTAIN).then_some(entry.grantee));
            found.push((relation.clone(), entry));
        }
    }
    found
}

fn alluvium_maintainers(context: &SystemContext<'_>, rows: &mut Rows) -> Result<()> {
    for (relation, entry) in maintainers(context.catalog) {
        row!(rows,
            relid: relation.oid(), grantee: entry.grantee, grantor: entry.grantor,
            is_grantable: entry.options.contains(Privileges::MAINTAIN));
    }
    Ok(())
}

/// Returns a security label for each grant of MAINTAIN: the words of its GRANT after TO.
pub(crate) fn maintain_labels(catalog: &Catalog) -> impl Iterator<Item = (Relation, String)> + '_ {
    maintainers(catalog).into_iter().filter_map(|(relation, entry)| {
        let name = |oid| catalog.role(oid).map(|role| quote_identifier(&role.name));
        let mut label = if entry.grantee == PUBLIC_ROLE { "PUBLIC".to_owned() } else { name(entry.grantee)? };
        if entry.options.contains(Privileges::MAINTAIN) {
            label += " WITH GRANT OPTION";
        }
        if entry.grantor != relation.owner() {
            label = format!("{label} GRANTED BY {}", name(entry.grantor)?);
        }
        Some((relation, label))
    })
}
