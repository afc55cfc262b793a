//! CREATE, ALTER and DROP COLLATION.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::collation::{self, Collation, Provider};
use alluvium_catalog::persistence::object::{Object, ObjectKind};
use alluvium_catalog::{FIRST_USER_OID, Oid, class};
use alluvium_syntax::ast::{
    self, CollationName, CollationSource, CreateCollation, Definition, DefinitionValue, ObjectAction,
};
use alluvium_types::collation::{builtin, locale};

use crate::databases::extension_members::Reuse;
use crate::drop::{Target, missing};
use crate::text_search::text_value;
use crate::transaction::{DdlTransaction, QualifiedName, qualified};

const OPTIONS: [&str; 8] =
    ["from", "locale", "lc_collate", "lc_ctype", "provider", "deterministic", "version", "rules"];

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// CREATE COLLATION.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateCollation) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    let schema = work.creation_schema(&name)?;
    let defined = match &statement.source {
        CollationSource::Copy(CollationName(source)) => copy_of(work, source)?,
        CollationSource::Options(options) => from_options(work, options)?,
    };
    work.lock_name(schema, &name.name)?;
    if let Some(existing) = work.catalog.collation_in(schema, &name.name) {
        let encoding = if defined.is_for_utf8() { " for encoding \"UTF8\"" } else { "" };
        let message = format!("collation \"{}\"{encoding} already exists", name.name);
        if !statement.if_not_exists {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        work.refuse_reuse_in_script(existing.oid, Reuse::IfNotExists)?;
        work.notice(SqlState::DUPLICATE_OBJECT, message + ", skipping");
        return Ok(());
    }
    let oid = work.allocate_oid()?;
    let owner = work.context.creator;
    work.put(Object::Collation(Collation { oid, schema, name: name.name, owner, ..defined }))
}

fn copy_of(work: &DdlTransaction<'_>, source: &ast::QualifiedName) -> Result<Collation> {
    work.require_usable_schema(source)?;
    let found = work.catalog.require_collation(source, work.context.search_path)?;
    if found.provider == Provider::Default {
        return Err(invalid("collation \"default\" cannot be copied"));
    }
    Ok(Collation { version: found.actual_version().map(str::to_owned), ..found.clone() })
}

/// Builds a collation from the options of CREATE COLLATION. It has no name yet.
fn from_options(work: &DdlTransaction<'_>, options: &[Definition]) -> Result<Collation> {
    let conflicting = || SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options");
    let mut given: [Option<&Definition>; OPTIONS.len()] = Default::default();
    for option in options {
        let name = &option.name.name;
        let unknown =
            || SqlError::new(SqlState::SYNTAX_ERROR, format!("collation attribute \"{name}\" not recognized"));
        let at =
            OPTIONS.iter().position(|known| known == name).ok_or_else(|| work.place(unknown(), option.name.pos))?;
        if given[at].replace(option).is_some() {
            return Err(work.place(conflicting(), option.name.pos));
        }
    }
    let [from, both, collate, ctype, provider, deterministic, version, rules] = given;
    match from.map(|from| &from.value) {
        Some(_) if options.len() > 1 => {
            return Err(conflicting().with_detail("FROM cannot be specified together with any other options."));
        }
        Some(Some(DefinitionValue::Name(source))) => return copy_of(work, &source.name),
        _ if both.is_some() && collate.or(ctype).is_some() => {
            return Err(conflicting().with_detail("LOCALE cannot be specified together with LC_COLLATE or LC_CTYPE."));
        }
        _ if rules.is_some() => return Err(SqlError::unsupported("RULES of a collation")),
        _ => {}
    }
    let value = |option: Option<&Definition>| option.map(text_value).transpose();
    let required =
        |option, name: &str| value(option)?.ok_or_else(|| invalid(format!("parameter \"{name}\" must be specified")));
    let provider = match value(provider)? {
        Some(name) => {
            Provider::named(&name).ok_or_else(|| invalid(format!("unrecognized collation provider: {name}")))?
        }
        None => Provider::Libc,
    };
    let (locale, ctype) = match provider {
        Provider::Icu => (work.standard_icu_locale(required(both, "locale")?), String::new()),
        Provider::Builtin => (builtin::locale(&required(both, "locale")?)?.to_owned(), String::new()),
        Provider::Libc | Provider::Default => {
            (required(both.or(collate), "lc_collate")?, required(both.or(ctype), "lc_ctype")?)
        }
    };
    let deterministic = match deterministic.filter(|option| option.value.is_some()) {
        None => true,
        Some(option) => alluvium_types::text::parse_bool(&text_value(option)?)
            .map_err(|_| SqlError::new(SqlState::SYNTAX_ERROR, "deterministic requires a Boolean value"))?,
    };
    if provider != Provider::Icu && !deterministic {
        let message = "nondeterministic collations not supported with this provider";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if provider == Provider::Libc
        && let Some(name) =
            [&locale, &ctype].into_iter().find(|name| !locale::is_bytewise(name) && !locale::is_libc_name(name))
    {
        let message = format!("could not create locale \"{name}\": No such file or directory");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let new = Collation {
        oid: 0,
        schema: 0,
        name: String::new(),
        owner: 0,
        provider,
        locale,
        ctype,
        deterministic,
        version: None,
    };
    new.rules(alluvium_types::collation::TextVersion::CURRENT)?;
    Ok(Collation { version: value(version)?.or_else(|| new.actual_version().map(str::to_owned)), ..new })
}

/// RENAME TO, SET SCHEMA, OWNER TO and REFRESH VERSION.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, name: &ast::QualifiedName, action: &ObjectAction) -> Result<()> {
    let found = work.catalog.require_collation(name, work.context.search_path)?;
    if *action == ObjectAction::RefreshVersion && found.version.as_deref() == found.actual_version() {
        work.require_owner(found.owner, "collation", &found.name)?;
        work.notice(SqlState::SUCCESSFUL_COMPLETION, "version has not changed");
        return Ok(());
    }
    let old = work.lock_own_collation(name)?;
    let changed = match action {
        ObjectAction::Rename(to) => Collation { name: to.name.clone(), ..old },
        ObjectAction::SetSchema(to) => {
            let schema =
                work.creation_schema(&QualifiedName { schema: Some(to.name.clone()), name: old.name.clone() })?;
            Collation { schema, ..old }
        }
        ObjectAction::Owner(role) => {
            let owner = work.role(role)?.oid;
            if owner != old.owner {
                work.require_new_owner(owner, old.schema)?;
            }
            Collation { owner, ..old }
        }
        ObjectAction::RefreshVersion => {
            let (Some(from), Some(to)) = (&old.version, old.actual_version()) else {
                return Err(SqlError::internal("invalid collation version change"));
            };
            work.notice(SqlState::SUCCESSFUL_COMPLETION, format!("changing version from {from} to {to}"));
            Collation { version: Some(to.to_owned()), ..old }
        }
        other => return Err(SqlError::internal(format!("unexpected action for a collation: {other:?}"))),
    };
    work.lock_name(changed.schema, &changed.name)?;
    if let Some(other) = work.catalog.collation_in(changed.schema, &changed.name)
        && (other.oid != changed.oid || matches!(action, ObjectAction::Rename(_)))
    {
        let schema = work.catalog.schema_name(changed.schema).unwrap_or_default();
        let encoding = if other.is_for_utf8() { " for encoding \"UTF8\"" } else { "" };
        let message = format!("collation \"{}\"{encoding} already exists in schema \"{schema}\"", changed.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    work.put(Object::Collation(changed))
}

/// The collation that DROP names, locked.
pub(crate) fn find_root(
    work: &mut DdlTransaction<'_>,
    name: &QualifiedName,
    if_exists: bool,
) -> Result<Option<Target>> {
    if let Some(schema) = name.schema.as_ref().filter(|schema| work.catalog.schema_oid(schema).is_none()) {
        return missing(work, if_exists, SqlState::INVALID_SCHEMA_NAME, "schema", schema).map(|()| None);
    }
    work.require_usage(name)?;
    let Some(found) = work.catalog.collation_named(name.schema.as_deref(), &name.name, work.context.search_path) else {
        return match if_exists {
            true => missing(work, true, SqlState::UNDEFINED_OBJECT, "collation", &name.to_string()).map(|()| None),
            false => Err(collation::undefined(&name.to_string())),
        };
    };
    let oid = found.oid;
    let schema_owner = work.catalog.schema(found.schema).map(|schema| schema.owner);
    if schema_owner.is_none_or(|owner| !work.catalog.acts_as(work.context.role, owner)) {
        work.require_owner(found.owner, "collation", &found.name)?;
    }
    if oid < FIRST_USER_OID {
        let message =
            format!("cannot drop {} because it is required by the database system", work.describe_collation(oid));
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
    }
    work.lock(oid, TableLockMode::AccessExclusive)?;
    work.refresh()?;
    Ok(Some(Target::Collation(oid)))
}

impl DdlTransaction<'_> {
    /// Returns the form in which the name of an ICU locale is stored, with a notice if that is not the written form. A
    /// malformed name is returned unchanged, and is refused when its collator is made.
    pub fn standard_icu_locale(&self, written: String) -> String {
        let Some(standard) = locale::standard_form(&written).filter(|standard| *standard != written) else {
            return written;
        };
        let message = format!("using standard form \"{standard}\" for ICU locale \"{written}\"");
        self.notice(SqlState::SUCCESSFUL_COMPLETION, message);
        standard
    }

    /// Looks up a collation owned by the current role, and locks it for modification.
    pub fn lock_own_collation(&mut self, name: &ast::QualifiedName) -> Result<Collation> {
        self.require_named_schema(name)?;
        let found = self.catalog.require_collation(name, self.context.search_path)?;
        self.require_owner(found.owner, "collation", &found.name)?;
        let oid = found.oid;
        if oid < FIRST_USER_OID {
            return Err(SqlError::unsupported(format!("changing the built-in collation \"{}\"", found.name)));
        }
        self.lock(oid, TableLockMode::ShareUpdateExclusive)?;
        self.refresh()?;
        let locked = self.catalog.collation(oid).cloned().ok_or_else(|| collation::undefined(&name.dotted()))?;
        self.require_owner(locked.owner, "collation", &locked.name).map(|()| locked)
    }

    pub fn describe_collation(&self, oid: Oid) -> String {
        format!("collation {}", self.catalog.collation_name(oid, self.context.search_path).unwrap_or_default())
    }

    pub fn drop_collation(&mut self, oid: Oid) -> Result<()> {
        self.delete_comments(class::COLLATION, oid)?;
        self.delete(ObjectKind::Collation, oid)
    }
}
