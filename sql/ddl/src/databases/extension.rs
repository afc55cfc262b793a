//! CREATE, ALTER and DROP EXTENSION. The objects of an extension are compiled in, and its row in the catalog makes them exist.
//! A [`Script`] adds those that are stored in the catalog.

use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::StatementMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::security::acl::Securable;
use alluvium_catalog::{Extension, Oid, PG_CATALOG_OID, Privilege, class};
use alluvium_syntax::ast::{AlterExtension, CreateExtension, Ddl, ExtensionAction};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::extensions::{AvailableExtension, EXTENSIONS, Script};
use alluvium_types::text_search::objects::TextSearchObject;

use crate::DdlContext;
use crate::drop::Target;
use crate::transaction::{DdlTransaction, QualifiedName};

/// Name space of extensions for name locks: no schema has this OID.
pub(crate) const EXTENSION_SPACE: Oid = 2;

/// An extension by name, or 42704.
pub(crate) fn find(work: &DdlTransaction<'_>, name: &str) -> Result<Arc<Extension>> {
    let found = work.catalog.extension_named(name).cloned();
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")))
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
    let Some(available) = AvailableExtension::named(&name) else {
        let names: Vec<_> = EXTENSIONS.iter().map(|available| available.name).collect();
        let message = format!("extension \"{name}\" is not available");
        let hint = format!("The available extensions are {}; others cannot be added.", names.join(", "));
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint));
    };
    if let Some(version) = statement.version.as_deref().filter(|version| *version != available.version) {
        let message =
            format!("extension \"{name}\" has no installation script nor update path for version \"{version}\"");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    install(work, available, statement)
}

/// Creates an extension that does not exist and whose name is locked. With CASCADE, those that it requires come first.
fn install(work: &mut DdlTransaction<'_>, available: &AvailableExtension, statement: &CreateExtension) -> Result<()> {
    let name = available.name.to_owned();
    for required in available.requires {
        work.lock_name(EXTENSION_SPACE, required.name)?;
        if find(work, required.name).is_ok() {
            continue;
        }
        if !statement.cascade {
            let message = format!("required extension \"{}\" is not installed", required.name);
            let hint = "Use CREATE EXTENSION ... CASCADE to install required extensions too.";
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_hint(hint));
        }
        work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("installing required extension \"{}\"", required.name));
        install(work, required, statement)?;
    }
    let database = work.catalog.database(work.context.database);
    let may_create =
        database.is_some_and(|found| work.catalog.has_database_privilege(work.context.role, found, Privilege::Create));
    let refusal = format!("permission denied to create extension \"{name}\"");
    work.require_superuser_or(|_| may_create && available.trusted, &refusal)?;
    let schema = match &statement.schema {
        Some(schema) => work.schema(&schema.name)?,
        None if !available.relocatable => PG_CATALOG_OID,
        None => work.creation_schema(&QualifiedName { schema: None, name: name.clone() })?,
    };
    claim_type_names(work, available, schema, "")?;
    let oid = work.allocate_oid()?;
    let owner = work.context.role;
    let version = available.version.to_owned();
    let mut extension = Extension { oid, name, owner, schema, version, members: Vec::new() };
    match available.script {
        Some(Script::Jobs) => extension.members = super::pg_cron::install(work)?,
        Some(Script::UnaccentDictionary) => crate::text_search::create_unaccent(work, &extension)?,
        Some(Script::Earth) => extension.members = super::script::install_earthdistance(work, schema)?,
        Some(Script::LargeObject) => extension.members = super::script::install_lo(work, schema)?,
        Some(Script::HypotheticalViews) => extension.members = super::hypopg::install(work, &extension)?,
        None => {}
    }
    work.put(Object::Comment { class: class::EXTENSION, object: oid, sub: 0, text: available.comment.to_owned() })?;
    work.put(Object::Extension(extension))
}

/// Runs one statement of an extension's script as a separate storage-level statement.
pub(super) fn run_in_script(work: &mut DdlTransaction<'_>, context: &DdlContext<'_>, statement: &Ddl) -> Result<()> {
    // An evaluation context keeps the first catalog that it has read.
    let eval = Arc::new(EvalContext { known_catalog: OnceLock::new(), ..EvalContext::clone(context.eval) });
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

/// Looks up and locks an extension, which the current role must own.
fn lock_own(work: &mut DdlTransaction<'_>, name: &str) -> Result<Arc<Extension>> {
    work.lock_name(EXTENSION_SPACE, name)?;
    let found = find(work, name)?;
    work.require_owner(found.owner, "extension", name)?;
    Ok(found)
}

/// ALTER EXTENSION … UPDATE. Each extension has one version.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterExtension) -> Result<()> {
    let ExtensionAction::Update(wanted) = &statement.action else {
        return Err(SqlError::unsupported("changing the members of an extension"));
    };
    let found = lock_own(work, &statement.name.name)?;
    let Extension { name, version, .. } = &*found;
    if let Some(wanted) = wanted.as_ref().filter(|wanted| *wanted != version) {
        let message =
            format!("extension \"{name}\" has no update path from version \"{version}\" to version \"{wanted}\"");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    work.notice(
        SqlState::SUCCESSFUL_COMPLETION,
        format!("version \"{version}\" of extension \"{name}\" is already installed"),
    );
    Ok(())
}

/// ALTER EXTENSION … SET SCHEMA.
pub(crate) fn set_schema(work: &mut DdlTransaction<'_>, name: &str, schema: &str) -> Result<()> {
    let found = lock_own(work, name)?;
    let Some(available) = found.definition().filter(|available| available.relocatable && found.members.is_empty())
    else {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("extension \"{name}\" does not support SET SCHEMA"),
        ));
    };
    let place = format!(" in schema \"{schema}\"");
    let schema = work.creation_schema(&QualifiedName { schema: Some(schema.to_owned()), name: name.to_owned() })?;
    if schema != found.schema {
        claim_type_names(work, available, schema, &place)?;
    }
    let moves = |object: &&Arc<TextSearchObject>| object.extension == Some(found.oid) && object.schema != schema;
    for member in work.catalog.text_search_objects().filter(moves).cloned().collect::<Vec<_>>() {
        work.put_under_new_name(TextSearchObject { schema, ..TextSearchObject::clone(&member) })?;
    }
    work.put(Object::Extension(Extension { schema, ..Extension::clone(&found) }))
}

impl DdlTransaction<'_> {
    /// The objects that the script of an extension has created.
    pub fn extension_members(&self, extension: &Extension) -> Vec<Target> {
        let members = extension.members.iter().filter_map(|member| match member.kind {
            Securable::Schema => Some(Target::Schema(member.oid)),
            Securable::Function => Some(Target::Function(member.oid)),
            Securable::Type => Some(Target::Type(member.oid)),
            _ => Target::of(&self.catalog.relation_by_oid(member.oid)?),
        });
        members.collect()
    }

    /// Fails with 2BP01 if a DROP would remove an object that an extension's script created, without dropping the
    /// extension.
    pub fn protect_extension_members(&self, is_dropped: impl Fn(Target) -> bool) -> Result<()> {
        for extension in self.catalog.extensions().filter(|extension| !is_dropped(Target::Extension(extension.oid))) {
            if let Some(member) = self.extension_members(extension).into_iter().find(|member| is_dropped(*member)) {
                let message =
                    format!("cannot drop {} because extension {} requires it", self.describe(member), extension.name);
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop extension {} instead.", extension.name)));
            }
        }
        Ok(())
    }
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
    work.require_owner(found.owner, "extension", name)?;
    Ok(Some(Target::Extension(found.oid)))
}
