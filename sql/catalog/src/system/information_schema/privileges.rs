//! `information_schema`: the grants on tables, views, columns and sequences.

use alluvium_base::error::Result;

use super::{schema, yes_or_no};
use crate::security::acl::{Acl, Privileges, Securable};
use crate::system::SystemContext;
use crate::system::rows::{Rows, row};
use crate::{Grant, Oid, Privilege};

/// The grantee that stands for all roles.
const PUBLIC: Oid = 0;

/// A table or a view, as far as its grants are concerned.
struct Granted<'a> {
    schema: &'a str,
    name: &'a str,
    owner: Oid,
    grants: &'a [Grant],
    /// The position and the name of each column.
    columns: Vec<(usize, &'a str)>,
}

fn relations<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = Granted<'a>> {
    let tables = context.tables().filter(|table| table.materialized.is_none()).map(|table| Granted {
        schema: schema(context, table.schema),
        name: &table.name,
        owner: table.owner,
        grants: &table.privileges,
        columns: table.live_columns().map(|(at, column)| (at, column.name.as_str())).collect(),
    });
    tables.chain(context.views().map(|view| Granted {
        schema: schema(context, view.schema),
        name: &view.name,
        owner: view.owner,
        grants: &view.privileges,
        columns: view.columns.iter().map(|(name, _)| name.as_str()).enumerate().collect(),
    }))
}

/// Returns the name of a grantee, if the current role may see the grant. The views named `role_…_grants` leave out what it sees only
/// as a member of PUBLIC.
fn shown_grantee(context: &SystemContext<'_>, grantor: Oid, grantee: Oid, with_public: bool) -> Option<String> {
    let is_enabled = |role| context.catalog.acts_as(context.information().current_role(), role);
    match grantee {
        PUBLIC => (with_public || is_enabled(grantor)).then(|| "PUBLIC".to_owned()),
        _ => (is_enabled(grantor) || is_enabled(grantee)).then(|| context.role_name(grantee)),
    }
}

/// Returns the value of `is_grantable`. A role with the rights of the owner may always grant.
fn is_grantable(context: &SystemContext<'_>, grantee: Oid, owner: Oid, has_option: bool) -> &'static str {
    yes_or_no(has_option || grantee != PUBLIC && context.catalog.acts_as(grantee, owner))
}

pub(super) fn of_tables<const WITH_PUBLIC: bool>(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for relation in relations(context) {
        for entry in Acl::of(Securable::Relation, relation.owner, relation.grants, None).entries() {
            let Some(grantee) = shown_grantee(context, entry.grantor, entry.grantee, WITH_PUBLIC) else { continue };
            // MAINTAIN is not a privilege of the SQL standard.
            for privilege in entry.held.iter().filter(|privilege| *privilege != Privilege::Maintain) {
                let has_option = entry.may_grant(privilege, relation.owner);
                row!(rows,
                    grantor: context.role_name(entry.grantor), grantee: &grantee, table_catalog: context.database_name(),
                    table_schema: relation.schema, table_name: relation.name, privilege_type: privilege.word(),
                    is_grantable: is_grantable(context, entry.grantee, relation.owner, has_option),
                    with_hierarchy: yes_or_no(privilege == Privilege::Select));
            }
        }
    }
    Ok(())
}

pub(super) fn of_columns<const WITH_PUBLIC: bool>(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for relation in relations(context) {
        let whole = Acl::of(Securable::Relation, relation.owner, relation.grants, None);
        for &(position, column) in &relation.columns {
            let own = Acl::of(Securable::Column, relation.owner, relation.grants, Some(position));
            for entry in whole.entries().chain(own.entries()) {
                let Some(grantee) = shown_grantee(context, entry.grantor, entry.grantee, WITH_PUBLIC) else { continue };
                for privilege in entry.held.intersection(Securable::Column.all()).iter() {
                    let has_option = entry.may_grant(privilege, relation.owner);
                    row!(rows,
                        grantor: context.role_name(entry.grantor), grantee: &grantee,
                        table_catalog: context.database_name(), table_schema: relation.schema,
                        table_name: relation.name, column_name: column, privilege_type: privilege.word(),
                        is_grantable: is_grantable(context, entry.grantee, relation.owner, has_option));
                }
            }
        }
    }
    Ok(())
}

/// Adds a row for each grant of USAGE on a sequence.
pub(super) fn of_usage<const WITH_PUBLIC: bool>(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for sequence in context.catalog.sequences() {
        let acl = Acl::of(Securable::Sequence, sequence.owner, &sequence.privileges, None);
        for entry in acl.entries().filter(|entry| entry.held.contains(Privileges::of(&[Privilege::Usage]))) {
            let Some(grantee) = shown_grantee(context, entry.grantor, entry.grantee, WITH_PUBLIC) else { continue };
            let has_option = entry.may_grant(Privilege::Usage, sequence.owner);
            row!(rows,
                grantor: context.role_name(entry.grantor), grantee: &grantee,
                object_catalog: context.database_name(), object_schema: schema(context, sequence.schema),
                object_name: &sequence.name, object_type: "SEQUENCE", privilege_type: "USAGE",
                is_grantable: is_grantable(context, entry.grantee, sequence.owner, has_option));
        }
    }
    Ok(())
}
