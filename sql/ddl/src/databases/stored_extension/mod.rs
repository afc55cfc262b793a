//! CREATE EXTENSION and ALTER EXTENSION … UPDATE for *stored extensions*, whose files a superuser has stored in the database.
//!
//! ```text
//! choose the path of versions ─► for each version: check the role ─► provide the required extensions
//!                                                  ─► write the extension's row ─► have the session run the script
//! ```
//!
//! The statements of a script are ordinary nested statements. The objects that they create become members when their catalog rows are
//! written (`sql/ddl/src/databases/extension_members.rs`).

pub(crate) mod files;
mod planted;
mod script;
mod substitution;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::extension::StoredExtension;
use alluvium_catalog::extension::control::Control;
use alluvium_catalog::extension::versions::Versions;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Extension, Oid, class};
use alluvium_syntax::ast::{CreateExtension, CreateSchema, Ident};
use alluvium_types::text::MAX_NAME_BYTES;

use super::extension::{Creation, find, no_installation_path, no_update_path, provide_required};
use crate::transaction::DdlTransaction;

/// Returns the version that a statement asks for, or else the default version.
pub(super) fn wanted_version(work: &DdlTransaction<'_>, name: &str, written: Option<&str>) -> Result<String> {
    let version = written.map(str::to_owned).or(work.catalog.extension_control(name)?.default_version);
    version.ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "version to install must be specified"))
}

/// Creates a stored extension that does not exist and whose name is locked.
pub(super) fn install(work: &mut DdlTransaction<'_>, creation: &Creation<'_>, version: Option<&str>) -> Result<()> {
    let name = creation.name;
    let version = wanted_version(work, name, version)?;
    let versions = Versions::of(&work.catalog, name);
    let paths = versions.installation_paths();
    let path = paths.get(version.as_str()).ok_or_else(|| no_installation_path(name, &version))?;
    let first = path[0];
    let control = work.catalog.version_control(name, first)?;
    let role = script::role_for(work, name, &control, "create")?;
    let schema = provide_schema(work, name, &control, creation.statement)?;
    control.requires.iter().try_for_each(|required| provide_required(work, required, Some(creation)))?;
    let extension = Extension {
        oid: work.allocate_oid()?,
        name: name.to_owned(),
        owner: work.context.role,
        schema,
        version: first.to_owned(),
        members: Vec::new(),
        stored: Some(StoredExtension::of(&control)),
    };
    work.put(Object::Extension(extension.clone()))?;
    if let Some(text) = control.comment.clone().filter(|text| !text.is_empty()) {
        work.put(Object::Comment { class: class::EXTENSION, object: extension.oid, sub: 0, text })?;
    }
    script::run(work, &extension, &control, &format!("{name}--{first}.sql"), role)?;
    follow_path(work, name, path, Some(creation))
}

/// Updates a locked stored extension to another version.
pub(super) fn update(work: &mut DdlTransaction<'_>, extension: &Extension, version: &str) -> Result<()> {
    let versions = Versions::of(&work.catalog, &extension.name);
    let paths = versions.paths_from(&extension.version);
    let path = paths.get(version).ok_or_else(|| no_update_path(extension, version))?;
    follow_path(work, &extension.name, path, None)
}

/// Runs the update scripts along a path that begins with the installed version.
fn follow_path(
    work: &mut DdlTransaction<'_>,
    name: &str,
    path: &[&str],
    creation: Option<&Creation<'_>>,
) -> Result<()> {
    for (old, new) in path.iter().zip(&path[1..]) {
        let control = work.catalog.version_control(name, new)?;
        let role = script::role_for(work, name, &control, "update")?;
        control.requires.iter().try_for_each(|required| provide_required(work, required, creation))?;
        let mut extension = Extension::clone(&*find(work, name)?);
        extension.version = (*new).to_owned();
        extension.stored = Some(StoredExtension::of(&control));
        work.put(Object::Extension(extension.clone()))?;
        script::run(work, &extension, &control, &format!("{name}--{old}--{new}.sql"), role)?;
    }
    Ok(())
}

/// Chooses the schema of a new extension. A schema that the control file names is created if necessary. It does not
/// become a member.
fn provide_schema(
    work: &mut DdlTransaction<'_>,
    name: &str,
    control: &Control,
    statement: &CreateExtension,
) -> Result<Oid> {
    let written = statement.schema.as_ref().map(|schema| work.schema(&schema.name)).transpose()?;
    let Some(fixed) = &control.schema else {
        let mut searched = work.context.search_path.iter().filter_map(|schema| work.catalog.schema_oid(schema));
        let chosen = written.or_else(|| searched.find(|schema| !work.is_temporary(*schema)));
        let message = "no schema has been selected to create in";
        return chosen.ok_or_else(|| SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
    };
    if !(1..=MAX_NAME_BYTES).contains(&fixed.len()) {
        return Err(SqlError::new(SqlState::INVALID_NAME, format!("invalid schema name \"{fixed}\"")));
    }
    let existing = work.catalog.schema_oid(fixed);
    // With CASCADE, the statement's schema is meant for the extensions that can choose one.
    if written.is_some() && written != existing && !statement.cascade {
        let message = format!("extension \"{name}\" must be installed in schema \"{fixed}\"");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if existing.is_none() {
        let name = Some(Ident::new(fixed.as_str()));
        super::schema::create(work, &CreateSchema { if_not_exists: false, name, owner: None, elements: Vec::new() })?;
    }
    work.schema(fixed)
}
