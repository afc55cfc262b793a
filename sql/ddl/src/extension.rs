//! CREATE EXTENSION and DROP EXTENSION. The functions of an extension are built in, so only a record is stored, for
//! tools and dumps.

use std::sync::Arc;

use syntax::ast::CreateExtension;

use super::drop::Target;
use super::transaction::{DdlTransaction, QualifiedName};

use crate::catalog::object::Object;
use crate::catalog::{Extension, Oid, PG_CATALOG_OID, Privilege};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::extensions::EXTENSIONS;

/// Name space of extensions for name locks: no schema has this OID.
const EXTENSION_SPACE: Oid = 2;

/// An extension by name, or 42704.
pub(super) fn find(work: &DdlTransaction<'_>, name: &str) -> Result<Arc<Extension>> {
    let found = work.catalog.extensions().find(|extension| extension.name == name).cloned();
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")))
}

/// CREATE EXTENSION. No extension requires another, so CASCADE has nothing to add.
pub(super) fn create(work: &mut DdlTransaction<'_>, statement: &CreateExtension) -> Result<()> {
    let name = statement.name.name.clone();
    work.lock_name(EXTENSION_SPACE, &name)?;
    if find(work, &name).is_ok() {
        let message = format!("extension \"{name}\" already exists");
        if statement.if_not_exists {
            work.notice(SqlState::DUPLICATE_OBJECT, message + ", skipping");
            return Ok(());
        }
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let Some(available) = EXTENSIONS.iter().find(|available| available.name == name) else {
        let names: Vec<_> = EXTENSIONS.iter().map(|available| available.name).collect();
        let message = format!("extension \"{name}\" is not available");
        let hint = format!("There are {}; others cannot be added.", names.join(", "));
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint));
    };
    if let Some(version) = statement.version.as_deref().filter(|version| *version != available.version) {
        let message =
            format!("extension \"{name}\" has no installation script nor update path for version \"{version}\"");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let database = work.catalog.database(work.context.database);
    let may_create =
        database.is_some_and(|found| work.catalog.has_database_privilege(work.context.role, found, Privilege::Create));
    let refusal = format!("permission denied to create extension \"{name}\"");
    work.require_superuser_or(|_| may_create && available.is_trusted(), &refusal)?;
    let schema = match &statement.schema {
        Some(schema) => work.schema(&schema.name)?,
        None if name == "plpgsql" => PG_CATALOG_OID,
        None => work.creation_schema(&QualifiedName { schema: None, name: name.clone() })?,
    };
    let (oid, owner, version) = (work.allocate_oid()?, work.context.role, available.version.to_owned());
    let extension = Extension { oid, name, owner, schema, version };
    if extension.name == "unaccent" {
        super::text_search::create_unaccent(work, &extension)?;
    }
    work.put(Object::Extension(extension))
}

/// The extension that DROP EXTENSION names, locked.
pub(super) fn find_root(work: &mut DdlTransaction<'_>, name: &str, if_exists: bool) -> Result<Option<Target>> {
    work.lock_name(EXTENSION_SPACE, name)?;
    let Ok(found) = find(work, name) else {
        return super::drop::missing(work, if_exists, SqlState::UNDEFINED_OBJECT, "extension", name).map(|()| None);
    };
    if name == "plpgsql" {
        return Err(SqlError::unsupported("dropping the built-in extension \"plpgsql\""));
    }
    work.require_owner(found.owner, "extension", name)?;
    Ok(Some(Target::Extension(found.oid)))
}
