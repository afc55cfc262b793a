//! Installation of `earthdistance`, `hypopg`, `lo` and `postgis`, whose domains, views and functions are ordinary ones that a script creates.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::Securable;
use alluvium_catalog::{Extension, ExtensionMember, Grant, Oid};
use alluvium_syntax::ast::Statement;
use alluvium_types::BaseType;
use alluvium_types::functions::extensions::cube;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::text::quote_identifier;
use parking_lot::Mutex;

use super::extension::{find, run_in_script};
use crate::DdlContext;
use crate::drop::Target;
use crate::transaction::DdlTransaction;

fn quoted(work: &DdlTransaction<'_>, schema: Oid) -> Result<String> {
    let name = work.catalog.schema_name(schema);
    name.map(quote_identifier).ok_or_else(|| SqlError::internal("an extension has no schema"))
}

pub(super) fn install_earthdistance(work: &mut DdlTransaction<'_>, schema: Oid) -> Result<Vec<ExtensionMember>> {
    let own = quoted(work, schema)?;
    let cube = quoted(work, find(work, cube::EXTENSION.name)?.schema)?;
    install(work, schema, &format!(include_str!("earthdistance.sql"), own = own, cube = cube))
}

pub(super) fn install_hypopg(work: &mut DdlTransaction<'_>, extension: &Extension) -> Result<Vec<ExtensionMember>> {
    // The functions that the views call exist only with the extension's row.
    work.put(Object::Extension(extension.clone()))?;
    let own = quoted(work, extension.schema)?;
    install(work, extension.schema, &format!(include_str!("hypopg.sql"), own = own))
}

pub(super) fn install_lo(work: &mut DdlTransaction<'_>, schema: Oid) -> Result<Vec<ExtensionMember>> {
    let own = quoted(work, schema)?;
    install(work, schema, &format!(include_str!("lo.sql"), own = own))
}

pub(super) fn install_postgis(work: &mut DdlTransaction<'_>, extension: &Extension) -> Result<Vec<ExtensionMember>> {
    // The types and functions that the script uses exist only with the extension's row.
    work.put(Object::Extension(extension.clone()))?;
    let own = quoted(work, extension.schema)?;
    let geometry = BaseType::Geometry as Oid;
    let geography = BaseType::Geography as Oid;
    let script = format!(include_str!("postgis.sql"), own = own, geometry = geometry, geography = geography);
    install(work, extension.schema, &script)
}

/// Returns the owner of the objects of a new built-in extension. It is always a superuser: an ordinary owner could add its own code to a
/// domain, a function or a view, and every user of the extension would run that code.
pub(super) fn member_owner(work: &DdlTransaction<'_>) -> Oid {
    if work.catalog.is_superuser(work.context.role) { work.context.role } else { BOOTSTRAP_ROLE_OID }
}

/// Fails with 42501 if a script names a routine of which an ordinary role owns an overload. A call might be bound to that overload.
fn refuse_planted_overloads(work: &DdlTransaction<'_>, script: &str) -> Result<()> {
    for routine in work.catalog.functions().filter(|routine| !work.catalog.is_superuser(routine.owner)) {
        let Some(schema) = work.catalog.schema_name(routine.schema) else { continue };
        if script.contains(&format!("{}.{}(", quote_identifier(schema), routine.name)) {
            let planted = work.describe(Target::Function(routine.oid));
            let message = "permission denied to run the script of the extension";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_detail(format!("The script might use {planted}, which no superuser owns.")));
        }
    }
    Ok(())
}

/// Runs a script for a schema, and returns the objects that it has created, in the order of their creation.
fn install(work: &mut DdlTransaction<'_>, schema: Oid, script: &str) -> Result<Vec<ExtensionMember>> {
    let role = member_owner(work);
    if role != work.context.role {
        refuse_planted_overloads(work, script)?;
    }
    let before = work.catalog.clone();
    // No object of a schema that others can write is found without its name.
    let search_path = ["pg_catalog".to_owned()];
    let notices = Mutex::default();
    let spill_space = work.context.spill_space.clone();
    let context = DdlContext { role, notices: &notices, search_path: &search_path, spill_space, ..*work.context };
    for parsed in &alluvium_syntax::parse(script)? {
        let Statement::Ddl(statement) = &parsed.ast else { return Err(SqlError::internal("the script has only DDL")) };
        run_in_script(work, &context, statement)?;
    }
    work.refresh()?;
    let member = |kind, oid, privileges: &[Grant]| ExtensionMember {
        kind,
        oid,
        initial_privileges: privileges.to_vec(),
        is_dumped: false,
    };
    let functions =
        work.catalog.functions().filter(|found| found.schema == schema && before.function(found.oid).is_none());
    let mut members: Vec<_> =
        functions.map(|found| member(Securable::Function, found.oid, &found.privileges)).collect();
    let types =
        work.catalog.custom_types().filter(|found| found.schema == schema && before.custom_type(found.oid).is_none());
    members.extend(types.map(|found| member(Securable::Type, found.oid, &found.privileges)));
    let views = work.catalog.views().filter(|found| found.schema == schema && before.view(found.oid).is_none());
    members.extend(views.map(|found| member(Securable::Relation, found.oid, &found.privileges)));
    members.sort_by_key(|member| member.oid);
    Ok(members)
}
