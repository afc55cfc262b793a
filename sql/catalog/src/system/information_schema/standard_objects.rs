//! `information_schema` beyond tables and columns: element types of arrays, privileges, roles, collations.

use alluvium_base::error::Result;

use super::{owned_tables, privileges, schema, type_name, type_schema, visible_tables, yes_or_no};
use crate::system::SystemContext;
use crate::system::relations::indexes_of;
use crate::system::rows::{Rows, row, system_views};

system_views! {
    administrable_role_authorizations = administrable_roles,
    applicable_roles,
    character_sets,
    collations,
    column_privileges = privileges::of_columns::<true>,
    constraint_table_usage,
    data_type_privileges,
    element_types,
    role_column_grants = privileges::of_columns::<false>,
    role_usage_grants = privileges::of_usage::<false>,
    usage_privileges = privileges::of_usage::<true>,
    collation_character_set_applicability,
}

/// Adds a row with the element type of each array column. `collection_type_identifier` matches the column's
/// `dtd_identifier` in `columns`.
fn element_types(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for table in visible_tables(context) {
        for (at, column) in table.live_columns() {
            let Some(element) = column.data_type.element() else { continue };
            row!(rows,
                object_catalog: database, object_schema: schema(context, table.schema), object_name: &table.name,
                object_type: "TABLE", collection_type_identifier: (at + 1).to_string(),
                data_type: type_name(element.bare()),
                udt_catalog: database, udt_schema: type_schema(context, element), udt_name: element.internal_name(context.eval),
                dtd_identifier: format!("a{}", at + 1));
        }
    }
    Ok(())
}

fn data_type_privileges(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in visible_tables(context) {
        for (at, _) in table.live_columns() {
            row!(rows,
                object_catalog: context.database_name(), object_schema: schema(context, table.schema),
                object_name: &table.name, object_type: "TABLE", dtd_identifier: (at + 1).to_string());
        }
    }
    Ok(())
}

fn constraint_table_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in owned_tables(context) {
        let keys = indexes_of(table).filter(|index| index.constraint_oid().is_some() && !index.is_exclusion());
        let keys = keys.map(|index| (index.name().to_owned(), table.schema));
        // A foreign key uses the table that it refers to.
        let foreign = context.catalog.references_to(table.oid);
        let foreign = foreign.into_iter().map(|(child, key)| (key.name.clone(), child.schema));
        for (name, constraint_schema) in keys.chain(foreign) {
            row!(rows,
                table_catalog: context.database_name(), table_schema: schema(context, table.schema),
                table_name: &table.name, constraint_catalog: context.database_name(),
                constraint_schema: schema(context, constraint_schema), constraint_name: name);
        }
    }
    Ok(())
}

/// Adds the memberships of the roles that the current role is a member of. With `only_grantable`, adds only memberships
/// that may be granted to others.
fn add_roles(context: &SystemContext<'_>, rows: &mut Rows<'_>, only_grantable: bool) {
    let reader = context.information().current_role();
    for member in context.catalog.roles().filter(|role| context.catalog.is_member(reader, role.oid)) {
        let listed = member.member_of.iter().filter(|found| found.admin_option || !only_grantable);
        let database = context.catalog.database(context.catalog.database_oid());
        if !only_grantable && database.is_some_and(|database| database.owner == member.oid) {
            row!(rows, grantee: &member.name, role_name: "pg_database_owner", is_grantable: "NO");
        }
        // Several grantors may have granted the same role.
        for (role, is_admin) in
            std::collections::BTreeSet::from_iter(listed.map(|found| (found.role, found.admin_option)))
        {
            row!(rows, grantee: &member.name, role_name: context.role_name(role), is_grantable: yes_or_no(is_admin));
        }
    }
}

fn applicable_roles(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_roles(context, rows, false);
    Ok(())
}

fn administrable_roles(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_roles(context, rows, true);
    Ok(())
}

fn character_sets(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    row!(rows,
        character_set_name: "UTF8", character_repertoire: "UCS", form_of_use: "UTF8",
        default_collate_catalog: context.database_name(), default_collate_schema: "pg_catalog",
        default_collate_name: "C");
    Ok(())
}

fn collations(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for collation in context.catalog.all_collations() {
        row!(rows,
            collation_catalog: context.database_name(), collation_schema: context.catalog.schema_name(collation.schema),
            collation_name: &collation.name, pad_attribute: "NO PAD");
    }
    Ok(())
}

fn collation_character_set_applicability(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for collation in context.catalog.all_collations() {
        row!(rows,
            collation_catalog: context.database_name(), collation_schema: context.catalog.schema_name(collation.schema),
            collation_name: &collation.name, character_set_name: "UTF8");
    }
    Ok(())
}
