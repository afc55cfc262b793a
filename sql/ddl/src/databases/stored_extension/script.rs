//! The preparation of one script of a stored extension: its role, its search path and its text.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::extension::control::Control;
use alluvium_catalog::{Extension, Oid, PG_CATALOG_OID};
use alluvium_executor::ExtensionScript;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::text::quote_identifier;

use super::planted::refuse_planted_objects;
use super::substitution::Substitutions;
use crate::databases::extension::find;
use crate::transaction::DdlTransaction;

/// Returns the role that runs a script, or fails with 42501. `verb` names the action in the message.
pub(super) fn role_for(work: &DdlTransaction<'_>, name: &str, control: &Control, verb: &str) -> Result<Oid> {
    let caller = work.context.role;
    if !control.superuser || work.catalog.is_superuser(caller) {
        return Ok(caller);
    }
    if control.trusted && work.require_create_in_database(caller).is_ok() {
        return Ok(BOOTSTRAP_ROLE_OID);
    }
    let need = if control.trusted { "have CREATE privilege on current database" } else { "be superuser" };
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied to {verb} extension \"{name}\""))
        .with_hint(format!("Must {need} to {verb} this extension.")))
}

/// Runs a script as `role`. The required extensions must exist, with their names locked.
pub(super) fn run(
    work: &mut DdlTransaction<'_>,
    extension: &Extension,
    control: &Control,
    file: &str,
    role: Oid,
) -> Result<()> {
    let is_elevated = role != work.context.role;
    let mut substitutions = Substitutions::new(control.module_pathname.as_deref(), is_elevated);
    substitutions.add_name("@extowner@", &work.current_role()?.name, "extension owner");
    let own_schema = lock_schema(work, extension.schema)?;
    if !control.relocatable {
        substitutions.add_name("@extschema@", &own_schema, &format!("extension \"{}\" schema", extension.name));
    }
    let mut schemas = vec![extension.schema];
    let mut search_path = quote_identifier(&own_schema);
    for required in &control.requires {
        let schema = find(work, required)?.schema;
        let name = lock_schema(work, schema)?;
        substitutions.add_name(&format!("@extschema:{required}@"), &name, &format!("extension \"{required}\" schema"));
        // `pg_catalog` is searched first only if the path does not name it.
        if schema != PG_CATALOG_OID {
            schemas.push(schema);
            search_path += &format!(", {}", quote_identifier(&name));
        }
    }
    // The caller's temporary objects would otherwise be searched first.
    search_path += ", pg_temp";
    work.next_step_at_newest()?;
    let text = substitutions.apply(file, &work.catalog.read_extension_file(file, &work.statement())?)?;
    if is_elevated {
        refuse_planted_objects(work, &extension.name, &schemas, &text)?;
    }
    let runner = work.context.runner.ok_or_else(|| SqlError::internal("the script of an extension needs a session"))?;
    let script =
        ExtensionScript { extension: extension.oid, file, text: &text, search_path: &search_path, role, is_elevated };
    let nesting = work.context.nesting;
    work.between_steps(|| nesting.admitting_ddl(|| runner.clone().run_extension_script(&script)))
}

/// Locks a schema and returns its name. The script refers to the schema by name, so no other schema must take that name.
fn lock_schema(work: &mut DdlTransaction<'_>, schema: Oid) -> Result<String> {
    work.lock(schema, TableLockMode::AccessShare)?;
    work.refresh()?;
    match work.catalog.schema_name(schema) {
        None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, "referenced schema was concurrently dropped")),
        // In a search path, `$user` means another schema even if it is quoted.
        Some(name) if name == "$user" || work.is_temporary(schema) => {
            Err(SqlError::unsupported(format!("an extension in schema \"{name}\"")))
        }
        Some(name) => Ok(name.to_owned()),
    }
}
