//! The views of `information_schema` that relate user-defined routines to roles, and to the objects that they use or that use them.

use alluvium_base::error::Result;

use crate::security::acl::{Acl, PUBLIC_ROLE, Securable};
use crate::stored::Dependency;
use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};
use crate::{Dependent, Function, Oid, Privilege, Relation};

system_views! {
    check_constraint_routine_usage,
    routine_column_usage,
    routine_privileges,
    role_routine_grants,
    routine_routine_usage,
    routine_sequence_usage,
    routine_table_usage,
    view_routine_usage,
}

fn specific_name(function: &Function) -> String {
    format!("{}_{}", function.name, function.oid)
}

/// Whether the current role has the rights of an owner.
pub(super) fn is_enabled(context: &SystemContext<'_>, owner: Oid) -> bool {
    context.catalog.acts_as(context.information().current_role(), owner)
}

/// Each routine with each object that it depends on.
fn dependencies<'a>(context: &SystemContext<'a>) -> Vec<(&'a Function, Dependency)> {
    let of = |function: &'a Function| {
        let mut found: Vec<Dependency> = function.edges().into_iter().map(|(_, dependency)| dependency).collect();
        found.sort_unstable();
        found.dedup();
        found.into_iter().map(move |dependency| (function, dependency))
    };
    context.catalog.functions().flat_map(|function| of(function)).collect()
}

/// Adds a row for a routine and a relation that the current role owns. `columns` name the relation in the view.
fn add_relation(
    context: &SystemContext<'_>,
    rows: &mut Rows<'_>,
    function: &Function,
    relation: &Relation,
    columns: [&str; 3],
) -> bool {
    if !is_enabled(context, relation.owner()) {
        return false;
    }
    let database = context.database_name();
    let schema = context.catalog.schema_name(function.schema);
    row!(rows,
        specific_catalog: database, specific_schema: schema, specific_name: specific_name(function), routine_catalog: database,
        routine_schema: schema, routine_name: &function.name);
    let names = [database, context.catalog.schema_name(relation.schema()).unwrap_or_default(), relation.name()];
    columns.into_iter().zip(names).for_each(|(column, name)| rows.amend(column, alluvium_types::Datum::text(name)));
    true
}

const TABLE: [&str; 3] = ["table_catalog", "table_schema", "table_name"];

fn routine_table_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (function, dependency) in dependencies(context) {
        if let Dependency::Relation(oid) = dependency
            && let Some(relation @ (Relation::Table(_) | Relation::View(_))) = context.catalog.relation_by_oid(oid)
        {
            add_relation(context, rows, function, &relation, TABLE);
        }
    }
    Ok(())
}

fn routine_column_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (function, dependency) in dependencies(context) {
        if let Dependency::Column(oid, at) = dependency
            && let Some((relation, name)) =
                context.catalog.relation_by_oid(oid).zip(context.catalog.attribute_name(oid, at))
            && add_relation(context, rows, function, &relation, TABLE)
        {
            rows.amend("column_name", alluvium_types::Datum::text(name));
        }
    }
    Ok(())
}

fn routine_sequence_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for (function, dependency) in dependencies(context) {
        if let Some(sequence @ Relation::Sequence(_)) =
            dependency.object().and_then(|oid| context.catalog.relation_by_oid(oid))
        {
            add_relation(context, rows, function, &sequence, ["sequence_catalog", "sequence_schema", "sequence_name"]);
        }
    }
    Ok(())
}

/// The routine of a dependency, if the current role owns it.
fn used_function<'a>(context: &SystemContext<'a>, dependency: &Dependency) -> Option<&'a Function> {
    let Dependency::Function(oid) = dependency else { return None };
    context.catalog.function(*oid).map(|function| &**function).filter(|function| is_enabled(context, function.owner))
}

fn routine_routine_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    let database = context.database_name();
    for (function, dependency) in dependencies(context).into_iter().filter(|(function, _)| function.aggregate.is_none())
    {
        let Some(used) = used_function(context, &dependency) else { continue };
        row!(rows,
            specific_catalog: database, specific_schema: catalog.schema_name(function.schema),
            specific_name: specific_name(function), routine_catalog: database, routine_schema: catalog.schema_name(used.schema),
            routine_name: specific_name(used));
    }
    Ok(())
}

fn view_routine_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    let database = context.database_name();
    for view in catalog.views() {
        for used in view.query.dependencies().iter().filter_map(|dependency| used_function(context, dependency)) {
            row!(rows,
                table_catalog: database, table_schema: catalog.schema_name(view.schema), table_name: &view.name,
                specific_catalog: database, specific_schema: catalog.schema_name(used.schema), specific_name: specific_name(used));
        }
    }
    Ok(())
}

fn check_constraint_routine_usage(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    let database = context.database_name();
    for (dependent, dependency) in context.edges() {
        let found = match dependent {
            Dependent::Check(table, check) => catalog.table(table).map(|table| (table.schema, &table.checks, check)),
            Dependent::DomainCheck(domain, check) => {
                catalog.custom_type(domain).and_then(|found| Some((found.schema, &found.domain()?.checks, check)))
            }
            _ => None,
        };
        let Some(((schema, checks, oid), used)) = found.zip(used_function(context, &dependency)) else { continue };
        row!(rows,
            constraint_catalog: database, constraint_schema: catalog.schema_name(schema),
            constraint_name: checks.iter().find(|check| check.oid == oid).map(|check| &check.name), specific_catalog: database,
            specific_schema: catalog.schema_name(used.schema), specific_name: specific_name(used));
    }
    Ok(())
}

/// Adds the grants by or to roles whose privileges the current role has. With `with_public`, also adds the grants to
/// PUBLIC.
fn add_grants(context: &SystemContext<'_>, rows: &mut Rows<'_>, with_public: bool) {
    let database = context.database_name();
    for function in context.catalog.functions() {
        let schema = context.catalog.schema_name(function.schema);
        for entry in Acl::of(Securable::Function, function.owner, &function.privileges, None).entries() {
            let is_public = entry.grantee == PUBLIC_ROLE;
            if !(is_enabled(context, entry.grantor)
                || if is_public { with_public } else { is_enabled(context, entry.grantee) })
            {
                continue;
            }
            let grantee = if is_public { "PUBLIC".to_owned() } else { context.role_name(entry.grantee) };
            row!(rows,
                grantor: context.role_name(entry.grantor), grantee: grantee, specific_catalog: database, specific_schema: schema,
                specific_name: specific_name(function), routine_catalog: database, routine_schema: schema,
                routine_name: &function.name, privilege_type: "EXECUTE",
                is_grantable: super::yes_or_no(entry.may_grant(Privilege::Execute, function.owner)));
        }
    }
}

fn routine_privileges(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_grants(context, rows, true);
    Ok(())
}

fn role_routine_grants(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    add_grants(context, rows, false);
    Ok(())
}
