//! CREATE, ALTER and DROP EXTENSION. The objects of a built-in extension are compiled in, and its row in the catalog makes them exist.
//! A [`Script`] adds those that are stored in the catalog. Any other extension is passed on to [`stored_extension`].

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{StatementMode, TableLockMode};
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Catalog, Extension, Oid, PG_CATALOG_OID, Privilege, class};
use alluvium_settings::TRUSTED_EXTENSIONS;
use alluvium_syntax::ast::{AlterExtension, CreateExtension, Ddl, ExtensionAction};
use alluvium_types::collation::TextSemantics;
use alluvium_types::functions::extensions::{AvailableExtension, Script};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::text::split_identifiers;
use alluvium_types::text_search::objects::TextSearchObject;

use super::extension_schema::{move_members, not_relocatable};
use super::script::member_owner;
use super::stored_extension;
use crate::DdlContext;
use crate::drop::Target;
use crate::routines::routine::{duplicate_routine, has_built_in_signature};
use crate::transaction::{DdlTransaction, QualifiedName};

/// Name space of extensions for name locks: no schema has this OID.
pub(crate) const EXTENSION_SPACE: Oid = 2;

/// An extension by name, or 42704.
pub(crate) fn find(work: &DdlTransaction<'_>, name: &str) -> Result<Arc<Extension>> {
    let found = work.catalog.extension_named(name).cloned();
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")))
}

/// The creation of one extension: the one that a statement names, or one that CASCADE adds.
pub(super) struct Creation<'a> {
    pub name: &'a str,
    pub statement: &'a CreateExtension,
    /// The creation that waits for this one.
    required_by: Option<&'a Creation<'a>>,
}

/// CREATE EXTENSION.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateExtension) -> Result<()> {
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
    refuse_nested(work, "CREATE")?;
    install(work, &Creation { name: &name, statement, required_by: None }, statement.version.as_deref())
}

/// Fails with 0A000 in the script of an extension, because a new object can be a member of only one extension.
fn refuse_nested(work: &DdlTransaction<'_>, verb: &str) -> Result<()> {
    let message = format!("nested {verb} EXTENSION is not supported");
    work.scripted_extension().map_or(Ok(()), |_| Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)))
}

/// Returns the error for a version that cannot be installed.
pub(super) fn no_installation_path(name: &str, version: &str) -> SqlError {
    let message = format!("extension \"{name}\" has no installation script nor update path for version \"{version}\"");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Fails with 0A000 if an extension would know other letters than in PostgreSQL. The keys of `citext` always fold those of Unicode.
pub(super) fn require_letters(name: &str, semantics: TextSemantics) -> Result<()> {
    if name == "citext" && semantics.has_ascii_letters() {
        return Err(SqlError::unsupported("the extension citext in a database with LC_CTYPE C")
            .with_hint("Create the database with the locale C.UTF-8."));
    }
    Ok(())
}

/// Returns the error for a version that no update leads to.
pub(super) fn no_update_path(extension: &Extension, wanted: &str) -> SqlError {
    let Extension { name, version, .. } = extension;
    let message = format!("extension \"{name}\" has no update path from version \"{version}\" to version \"{wanted}\"");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Locks the name of a required extension, and creates the extension if it is missing and the statement has CASCADE.
/// `required_by` is `None` in ALTER EXTENSION.
pub(super) fn provide_required(
    work: &mut DdlTransaction<'_>,
    name: &str,
    required_by: Option<&Creation<'_>>,
) -> Result<()> {
    alluvium_base::stack::check()?;
    work.lock_name(EXTENSION_SPACE, name)?;
    if find(work, name).is_ok() {
        return Ok(());
    }
    let missing = SqlError::new(SqlState::UNDEFINED_OBJECT, format!("required extension \"{name}\" is not installed"));
    let Some(parent) = required_by else { return Err(missing) };
    if !parent.statement.cascade {
        return Err(missing.with_hint("Use CREATE EXTENSION ... CASCADE to install required extensions too."));
    }
    if std::iter::successors(required_by, |waiting| waiting.required_by).any(|waiting| waiting.name == name) {
        let message = format!("cyclic dependency detected between extensions \"{name}\" and \"{}\"", parent.name);
        return Err(SqlError::new(SqlState::INVALID_RECURSION, message));
    }
    work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("installing required extension \"{name}\""));
    install(work, &Creation { name, statement: parent.statement, required_by }, None)
}

/// Creates an extension that does not exist and whose name is locked. With CASCADE, those that it requires come first.
fn install(work: &mut DdlTransaction<'_>, creation: &Creation<'_>, version: Option<&str>) -> Result<()> {
    let Some(available) = AvailableExtension::named(creation.name) else {
        return stored_extension::install(work, creation, version);
    };
    let name = available.name.to_owned();
    if let Some(version) = version.filter(|version| *version != available.version) {
        return Err(no_installation_path(&name, version));
    }
    require_letters(&name, work.catalog.text_semantics())?;
    available.requires.iter().try_for_each(|required| provide_required(work, required.name, Some(creation)))?;
    let database = work.catalog.database(work.context.database);
    let may_create =
        database.is_some_and(|found| work.catalog.has_database_privilege(work.context.role, found, Privilege::Create));
    let refusal = format!("permission denied to create extension \"{name}\"");
    let is_trusted = available.trusted || (!work.current_role()?.superuser && is_named_as_trusted(work, available)?);
    work.require_superuser_or(|_| may_create && is_trusted, &refusal)?;
    let schema = match &creation.statement.schema {
        Some(schema) => work.schema(&schema.name)?,
        None if !available.relocatable => PG_CATALOG_OID,
        None => work.creation_schema(&QualifiedName { schema: None, name: name.clone() })?,
    };
    claim_type_names(work, available, schema, "")?;
    let before = work.catalog.clone();
    let oid = work.allocate_oid()?;
    let owner = work.context.role;
    let version = available.version.to_owned();
    let mut extension = Extension { oid, name, owner, schema, version, members: Vec::new(), stored: None };
    match available.script {
        Some(Script::Jobs) => extension.members = super::pg_cron::install(work)?,
        Some(Script::UnaccentDictionary) => crate::text_search::create_unaccent(work, &extension, member_owner(work))?,
        Some(Script::Earth) => extension.members = super::script::install_earthdistance(work, schema)?,
        Some(Script::LargeObject) => extension.members = super::script::install_lo(work, schema)?,
        Some(Script::HypotheticalViews) => extension.members = super::script::install_hypopg(work, &extension)?,
        Some(Script::Spatial) => extension.members = super::script::install_postgis(work, &extension)?,
        None => {}
    }
    work.put(Object::Comment { class: class::EXTENSION, object: oid, sub: 0, text: available.comment.to_owned() })?;
    work.put(Object::Extension(extension))?;
    require_no_hidden_routine(&before, &work.catalog, schema)
}

/// Returns whether `alluvium.trusted_extensions` names an extension. The creator gains no privilege by that: built-in
/// functions belong to the bootstrap role, and so do the objects of a script.
fn is_named_as_trusted(work: &DdlTransaction<'_>, available: &AvailableExtension) -> Result<bool> {
    let list = work.context.eval.caller()?.setting(TRUSTED_EXTENSIONS)?;
    let names = split_identifiers(&list, ',').unwrap_or_default();
    Ok(names.iter().any(|name| name.eq_ignore_ascii_case(available.name)))
}

/// Runs one statement of an extension's script as a separate storage-level statement.
pub(super) fn run_in_script(work: &mut DdlTransaction<'_>, context: &DdlContext<'_>, statement: &Ddl) -> Result<()> {
    // An evaluation context keeps the first catalog that it has read.
    let eval = Arc::new(context.eval.with_newest_types());
    // A script may define what only a superuser may own.
    let own = DdlContext { eval: &eval, creator: context.role, spill_space: context.spill_space.clone(), ..*context };
    crate::dispatch(statement, &mut DdlTransaction::new(&own, work.step)?)?;
    work.next_step(StatementMode::Write)
}

/// Locks the names of an extension's types in a schema. 42710 if one is taken; `place` ends that message.
fn claim_type_names(
    work: &mut DdlTransaction<'_>,
    available: &AvailableExtension,
    schema: Oid,
    place: &str,
) -> Result<()> {
    for name in available.types.iter().map(|base| base.info().name) {
        work.lock_name(schema, name)?;
        let taken = |error: SqlError| SqlError::new(error.state(), format!("{}{place}", error.message()));
        work.require_new_type_name(schema, name).map_err(taken)?;
    }
    Ok(())
}

/// Fails with 42723 if an extension has brought a function into a schema that had a routine of the same signature.
fn require_no_hidden_routine(before: &Catalog, after: &Catalog, schema: Oid) -> Result<()> {
    let mut routines = before.functions().filter(|routine| routine.schema == schema);
    let hidden =
        routines.find(|routine| has_built_in_signature(after, routine) && !has_built_in_signature(before, routine));
    hidden.map_or(Ok(()), |routine| Err(duplicate_routine(&routine.name)))
}

/// Looks up and locks an extension, which the current role must own.
fn lock_own(work: &mut DdlTransaction<'_>, name: &str) -> Result<Arc<Extension>> {
    work.lock_name(EXTENSION_SPACE, name)?;
    let found = find(work, name)?;
    work.require_owner(found.owner, "extension", name)?;
    // This waits for the transactions that add or remove members.
    work.lock(found.oid, TableLockMode::AccessExclusive)?;
    work.refresh()?;
    find(work, name)
}

/// ALTER EXTENSION … UPDATE, ADD or DROP.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterExtension) -> Result<()> {
    let name = &statement.name.name;
    match &statement.action {
        ExtensionAction::Update(wanted) => update(work, name, wanted.as_deref()),
        ExtensionAction::Member { remove, kind, object } => {
            super::extension_members::alter(work, name, *kind, object, *remove)
        }
    }
}

/// ALTER EXTENSION … UPDATE. A built-in extension has one version.
fn update(work: &mut DdlTransaction<'_>, name: &str, wanted: Option<&str>) -> Result<()> {
    refuse_nested(work, "ALTER")?;
    let found = lock_own(work, name)?;
    let version = &found.version;
    if found.stored.is_some() {
        let wanted = stored_extension::wanted_version(work, name, wanted)?;
        if wanted != *version {
            return stored_extension::update(work, &found, &wanted);
        }
    } else if let Some(wanted) = wanted.filter(|wanted| wanted != version) {
        return Err(no_update_path(&found, wanted));
    }
    work.notice(
        SqlState::SUCCESSFUL_COMPLETION,
        format!("version \"{version}\" of extension \"{name}\" is already installed"),
    );
    Ok(())
}

/// ALTER EXTENSION … SET SCHEMA.
pub(crate) fn set_schema(work: &mut DdlTransaction<'_>, name: &str, target: &str) -> Result<()> {
    let found = lock_own(work, name)?;
    if !found.is_relocatable() || !found.members.is_empty() {
        return Err(not_relocatable(name));
    }
    let schema = work.creation_schema(&QualifiedName { schema: Some(target.to_owned()), name: name.to_owned() })?;
    if schema != found.schema {
        move_members(work, &found, target)?;
        if let Some(available) = found.definition() {
            work.require_owner(BOOTSTRAP_ROLE_OID, "the objects of extension", name)?;
            claim_type_names(work, available, schema, &format!(" in schema \"{target}\""))?;
        }
    }
    let moves = |object: &&Arc<TextSearchObject>| object.extension == Some(found.oid) && object.schema != schema;
    for member in work.catalog.text_search_objects().filter(moves).cloned().collect::<Vec<_>>() {
        work.put_under_new_name(TextSearchObject { schema, ..TextSearchObject::clone(&member) })?;
    }
    let before = work.catalog.clone();
    work.put(Object::Extension(Extension { schema, ..Extension::clone(&found) }))?;
    require_no_hidden_routine(&before, &work.catalog, schema)
}

/// The extension that DROP EXTENSION names, locked.
pub(crate) fn find_root(work: &mut DdlTransaction<'_>, name: &str, if_exists: bool) -> Result<Option<Target>> {
    work.lock_name(EXTENSION_SPACE, name)?;
    let Ok(found) = find(work, name) else {
        return crate::drop::missing(work, if_exists, SqlState::UNDEFINED_OBJECT, "extension", name).map(|()| None);
    };
    if found.is_permanent() {
        return Err(SqlError::unsupported(format!("dropping the built-in extension \"{name}\"")));
    }
    Ok(Some(Target::Extension(lock_own(work, name)?.oid)))
}
