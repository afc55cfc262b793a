//! The views of `information_schema` that relate columns and types to the objects and roles that use them.
//!
//! A use by an object is shown to the owner of the used column or type. System relations are not listed as users.

use alluvium_base::error::Result;
use alluvium_types::DataType;

use super::routine_usage::is_enabled;
use super::{home_schema, schema, udt, yes_or_no};
use crate::Privilege;
use crate::security::acl::{Acl, PUBLIC_ROLE, Securable};
use crate::stored::Dependency;
use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};

system_views! {
    column_column_usage,
    column_udt_usage,
    domain_udt_usage,
    role_udt_grants,
    udt_privileges,
    view_column_usage,
}

/// Adds a row for each column that a generated column is computed from.
fn column_column_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.tables().filter(|table| is_enabled(context, table.owner)) {
        for (_, column) in table.live_columns() {
            for at in column.generated.iter().flat_map(|expression| expression.columns()) {
                row!(rows,
                    table_catalog: context.database_name(), table_schema: schema(context, table.schema),
                    table_name: &table.name, column_name: &table.columns[at].name, dependent_column: &column.name);
            }
        }
    }
    Ok(())
}

fn view_column_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for view in context.views() {
        for dependency in view.query.dependencies() {
            if let Dependency::Column(oid, at) = *dependency
                && let Some(used) = context.catalog.relation_by_oid(oid)
                && is_enabled(context, used.owner())
            {
                row!(rows,
                    view_catalog: database, view_schema: schema(context, view.schema), view_name: &view.name,
                    table_catalog: database, table_schema: schema(context, used.schema()), table_name: used.name(),
                    column_name: context.catalog.attribute_name(oid, at));
            }
        }
    }
    Ok(())
}

fn owns_type(context: &SystemContext<'_>, data_type: DataType) -> bool {
    is_enabled(context, context.catalog.type_acl(data_type).0)
}

fn column_udt_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    let views: Vec<_> = context.views().map(|view| view.as_table()).collect();
    for table in context.tables().filter(|table| table.materialized.is_none()).map(|table| &**table).chain(&views) {
        for (_, column) in table.live_columns() {
            let used = udt(context, column.data_type);
            if owns_type(context, used) {
                row!(rows,
                    udt_catalog: database, udt_schema: home_schema(context, used), udt_name: used.internal_name(context.eval),
                    table_catalog: database, table_schema: schema(context, table.schema), table_name: &table.name,
                    column_name: &column.name);
            }
        }
    }
    Ok(())
}

fn domain_udt_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for found in context.custom_types() {
        if let Some(used) = found.domain().map(|domain| domain.data_type).filter(|used| owns_type(context, *used)) {
            row!(rows,
                udt_catalog: database, udt_schema: home_schema(context, used), udt_name: used.internal_name(context.eval),
                domain_catalog: database, domain_schema: schema(context, found.schema), domain_name: &found.name);
        }
    }
    Ok(())
}

/// Adds the grants on composite types and row types by or to roles whose privileges the current role has. With
/// `with_public`, also adds the grants to PUBLIC.
fn add_grants(context: &SystemContext<'_>, rows: &mut Rows<'_>, with_public: bool) {
    let composites = context.custom_types().filter(|found| found.composite().is_some());
    let composites = composites.map(|found| (found.data_type(), found.schema, &found.name));
    let tables = context.tables().map(|table| (DataType::row_of(table.oid), table.schema, &table.name));
    let views = context.views().map(|view| (DataType::row_of(view.oid), view.schema, &view.name));
    for (data_type, home, name) in composites.chain(tables).chain(views) {
        let (owner, grants) = context.catalog.type_acl(data_type);
        for entry in Acl::of(Securable::Type, owner, grants, None).entries() {
            let is_public = entry.grantee == PUBLIC_ROLE;
            let is_grantee = if is_public { with_public } else { is_enabled(context, entry.grantee) };
            if is_grantee || is_enabled(context, entry.grantor) {
                row!(rows,
                    grantor: context.role_name(entry.grantor),
                    grantee: if is_public { "PUBLIC".to_owned() } else { context.role_name(entry.grantee) },
                    udt_catalog: context.database_name(), udt_schema: schema(context, home), udt_name: name,
                    privilege_type: "TYPE USAGE", is_grantable: yes_or_no(entry.may_grant(Privilege::Usage, owner)));
            }
        }
    }
}

fn udt_privileges(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_grants(context, rows, true);
    Ok(())
}

fn role_udt_grants(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_grants(context, rows, false);
    Ok(())
}
