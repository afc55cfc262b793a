//! The part of ALTER EXTENSION … SET SCHEMA that moves the members.
//!
//! Each member is moved by its own ALTER statement, so that the locks, privileges and name conflicts are those of that statement.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::functions::address::Address;
use alluvium_catalog::{Extension, class};
use alluvium_syntax::ast::Statement;
use alluvium_types::text::quote_identifier;

use super::extension::run_in_script;
use crate::transaction::DdlTransaction;

/// Returns the error for an extension that cannot be moved.
pub(super) fn not_relocatable(name: &str) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" does not support SET SCHEMA"))
}

/// Moves the members of a locked extension to another schema.
pub(super) fn move_members(work: &mut DdlTransaction<'_>, extension: &Extension, schema: &str) -> Result<()> {
    require_movable(work, extension, schema)?;
    let context = work.context;
    for object in movable_members(work, extension)? {
        for parsed in alluvium_syntax::parse(&format!("ALTER {object} SET SCHEMA {}", quote_identifier(schema)))? {
            let Statement::Ddl(statement) = &parsed.ast else { return Err(SqlError::internal("ALTER is DDL")) };
            run_in_script(work, context, statement)?;
        }
    }
    work.refresh()
}

fn require_movable(work: &DdlTransaction<'_>, extension: &Extension, schema: &str) -> Result<()> {
    let name = &extension.name;
    if work.catalog.extension_of(work.schema(schema)?).is_some_and(|of| of.oid == extension.oid) {
        let message = format!(
            "cannot move extension \"{name}\" into schema \"{schema}\" because the extension contains the schema"
        );
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    for other in work.catalog.extensions().filter(|other| other.requires(extension)) {
        if other.stored.as_ref().is_some_and(|stored| stored.no_relocate.contains(name)) {
            let message = format!("cannot SET SCHEMA of extension \"{name}\" because other extensions prevent it");
            let detail = format!("Extension \"{}\" requests no relocation of extension \"{name}\".", other.name);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
    }
    Ok(())
}

/// Returns the kind and the qualified name of each member that has a schema, as ALTER names it.
fn movable_members(work: &DdlTransaction<'_>, extension: &Extension) -> Result<Vec<String>> {
    let catalog = &*work.catalog;
    let home = catalog.schema_name(extension.schema).unwrap_or_default();
    let mut members: Vec<_> = catalog.memberships_in(extension.oid).collect();
    // The names of routines and operators contain the names of types, so the types move last.
    members.sort_by_key(|member| matches!(member.class, class::TYPE | class::RELATION));
    let mut objects = Vec::new();
    for member in members {
        let kind = match member.class {
            class::SCHEMA | class::CAST | class::EVENT_TRIGGER => continue,
            // The sequence of a column moves with its table.
            _ if catalog.sequence(member.object).is_some_and(|sequence| sequence.owned_by.is_some()) => continue,
            class::RELATION => "TABLE",
            class::TYPE => "TYPE",
            class::FUNCTION => "ROUTINE",
            class::OPERATOR => "OPERATOR",
            class::COLLATION => "COLLATION",
            class::TEXT_SEARCH_CONFIGURATION => "TEXT SEARCH CONFIGURATION",
            class::TEXT_SEARCH_DICTIONARY => "TEXT SEARCH DICTIONARY",
            other => return Err(SqlError::internal(format!("an extension has a member in the catalog {other}"))),
        };
        let address = Address { catalog, eval: work.context.eval, class: member.class, oid: member.object, column: 0 };
        let identity = address.identity()?.ok_or_else(|| SqlError::internal("an extension's member does not exist"))?;
        if identity.schema.as_deref() != Some(home) {
            let shown = address.description(work.context.search_path)?.unwrap_or_default();
            let detail = format!("{shown} is not in the extension's schema \"{home}\"");
            return Err(not_relocatable(&extension.name).with_detail(detail));
        }
        objects.push(format!("{kind} {}", identity.text));
    }
    Ok(objects)
}
