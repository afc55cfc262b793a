//! Databases: CREATE, ALTER and DROP DATABASE.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::collation::{ProvidedLocale, Provider};
use alluvium_catalog::persistence::object::{Object, ObjectKind, decode_row};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::{Database, Locale, Schema, class};
use alluvium_syntax::ast::{
    AlterDatabase, CreateDatabase, DatabaseAction, DatabaseOption, DropDatabase, Literal, ObjectAction,
};
use alluvium_types::collation::{TextVersion, builtin, locale};

use crate::drop::missing;
use crate::security::role::{connection_limit, note_option};
use crate::transaction::DdlTransaction;

/// Applies the options of CREATE or ALTER DATABASE. TEMPLATE is left to the caller.
fn options(work: &DdlTransaction<'_>, options: &[DatabaseOption], database: &mut Database) -> Result<()> {
    const ALTERABLE: &[&str] = &["allow_connections", "connection_limit", "is_template"];
    const AT_CREATION: &[&str] = &[
        "owner",
        "template",
        "encoding",
        "locale",
        "lc_collate",
        "lc_ctype",
        "locale_provider",
        "icu_locale",
        "icu_rules",
        "builtin_locale",
        "tablespace",
        "strategy",
        "collation_version",
        "oid",
    ];
    let is_new = work.catalog.database(database.oid).is_none();
    let text = |name: &str| {
        options.iter().find(|option| option.name.name == name)?.value.as_ref().map(crate::tables::options::literal_text)
    };
    let invalid = |message: String| SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message);
    let provider = match text("locale_provider") {
        Some(name) => Provider::named(&name).ok_or_else(|| invalid(format!("unrecognized locale provider: {name}")))?,
        None => database.locale.provider(),
    };
    let mut given = Vec::new();
    for option in options {
        let name = &option.name.name;
        let mut known = ALTERABLE.iter().chain(AT_CREATION.iter().filter(|_| is_new)).copied();
        let Some(word) = known.find(|word| *word == name) else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("option \"{name}\" not recognized")));
        };
        note_option(&mut given, word)?;
        let Some(value) = &option.value else {
            match word {
                "allow_connections" => database.allow_connections = true,
                "connection_limit" => database.connection_limit = -1,
                "is_template" => database.template = false,
                _ => {}
            }
            continue;
        };
        if word == "connection_limit" {
            let Literal::Integer(limit) = value else {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "connection_limit requires an integer value"));
            };
            database.connection_limit = connection_limit(*limit)?;
            continue;
        }
        let value = crate::tables::options::literal_text(value);
        let truth = || match value.to_lowercase().as_str() {
            "true" | "on" | "yes" | "1" => Ok(true),
            "false" | "off" | "no" | "0" => Ok(false),
            _ => {
                let message = format!("{word} requires a Boolean value");
                Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
            }
        };
        let plain = value.to_lowercase().replace('-', "");
        match word {
            "owner" => database.owner = work.role_named(&value)?.oid,
            "allow_connections" => database.allow_connections = truth()?,
            "is_template" => database.template = truth()?,
            "template" => {}
            "encoding" if matches!(plain.as_str(), "utf8" | "unicode" | "6") => {}
            "tablespace" if value == "pg_default" => {}
            "tablespace" => return Err(crate::tables::options::undefined_tablespace(&value)),
            "icu_locale" if provider != Provider::Icu => {
                return Err(invalid("ICU locale cannot be specified unless locale provider is ICU".to_owned()));
            }
            "builtin_locale" if provider != Provider::Builtin => {
                return Err(invalid("BUILTIN_LOCALE cannot be specified unless locale provider is builtin".to_owned()));
            }
            "locale_provider" | "icu_locale" | "builtin_locale" => {}
            // An index records the version of its own keys.
            "collation_version" => {}
            // Both strategies give the same database.
            "strategy" if matches!(plain.as_str(), "wal_log" | "file_copy") => {}
            // It names the provider's locale, which the C library need not have.
            "locale" if provider != Provider::Libc && !locale::is_libc_name(&value) && !locale::is_bytewise(&value) => {
            }
            "locale" | "lc_collate" | "lc_ctype" => {
                // Under another provider the name decides nothing, so no difference needs a warning.
                let is_unused = provider != Provider::Libc && locale::is_bytewise(&value);
                let name = if is_unused { value } else { locale(work, word, value)? };
                let is_given = |other: &str| other != word && options.iter().any(|option| option.name.name == other);
                if word != "lc_ctype" && !is_given("lc_collate") {
                    database.locale.collate.clone_from(&name);
                }
                if word != "lc_collate" && !is_given("lc_ctype") {
                    database.locale.ctype = name;
                }
            }
            _ => return Err(SqlError::unsupported(format!("{} \"{value}\"", word.replace('_', " ")))),
        }
    }
    let inherited = (database.locale.provider() == provider).then(|| database.locale.name().to_owned());
    let required = |option: &str| {
        let message = format!("LOCALE or {} must be specified", option.to_uppercase());
        text(option)
            .or_else(|| text("locale"))
            .or(inherited)
            .ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
    };
    database.locale.provided = match provider {
        Provider::Icu => Some(ProvidedLocale::Icu(work.standard_icu_locale(required("icu_locale")?))),
        Provider::Builtin => Some(ProvidedLocale::Builtin(builtin::locale(&required("builtin_locale")?)?.to_owned())),
        Provider::Libc | Provider::Default => None,
    };
    database.locale.rules().map(|_| ())
}

/// Returns the locale that a database gets for the requested name. Any difference is reported with a WARNING. Fails
/// with 42809 if the name is not a locale name.
fn locale(work: &DdlTransaction<'_>, option: &str, name: String) -> Result<String> {
    let option = option.to_uppercase();
    let warn = |difference: &str| {
        work.warning_of(SqlState::FEATURE_NOT_SUPPORTED, format!("{option} \"{name}\" {difference}"))
    };
    match name.to_lowercase().replace('-', "").as_str() {
        "c" | "posix" | "c.utf8" => {}
        _ if locale::is_libc_name(&name) => {}
        // Another encoding, as in `English_United States.1252` from Windows.
        _ if name.contains(['_', '-']) || name.is_empty() => {
            warn("is not supported: the database uses C.UTF-8 and orders text by bytes");
            return Ok(Locale::default().collate);
        }
        _ => return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("invalid locale name: \"{name}\""))),
    }
    Ok(name)
}

/// The database that a new one is a copy of, locked; `None` for `template0`, which stands for an empty one.
fn template(work: &mut DdlTransaction<'_>, options: &[DatabaseOption]) -> Result<Option<Database>> {
    let named = options.iter().find(|option| option.name.name == "template").and_then(|option| option.value.as_ref());
    let oid = match named.map(crate::tables::options::literal_text) {
        // By name, because it may have been created again with another locale.
        None => match work.catalog.database_by_name("template1") {
            Some(found) => found.oid,
            None => return Ok(None),
        },
        Some(name) => match work.catalog.database_by_name(&name) {
            Some(found) => found.oid,
            None if name == "template0" => return Ok(None),
            None => {
                let message = format!("template database \"{name}\" does not exist");
                return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message));
            }
        },
    };
    work.lock(oid, TableLockMode::Share)?;
    work.refresh()?;
    let dropped = || SqlError::new(SqlState::INVALID_CATALOG_NAME, "the template database was concurrently dropped");
    let found = work.catalog.database(oid).ok_or_else(dropped)?;
    if !found.template && !work.catalog.acts_as(work.context.role, found.owner) {
        let message = format!("permission denied to copy database \"{}\"", found.name);
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    Ok(Some(Database::clone(found)))
}

/// 55006 unless the sessions in a database end within a few seconds. `force` terminates them.
pub(super) fn require_unused(work: &DdlTransaction<'_>, database: &Database, force: bool) -> Result<()> {
    let sessions = match work.context.eval.session()?.vacate_database(database.oid, force)? {
        0 => return Ok(()),
        1 => "is 1 other session".to_owned(),
        others => format!("are {others} other sessions"),
    };
    let message = format!("database \"{}\" is being accessed by other users", database.name);
    Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_detail(format!("There {sessions} using the database.")))
}

/// CREATE DATABASE.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateDatabase) -> Result<()> {
    let name = statement.name.name.clone();
    work.require_superuser_or(|role| role.create_db, "permission denied to create database")?;
    work.lock_name(0, &format!("database {name}"))?;
    if work.catalog.database_by_name(&name).is_some() {
        return Err(duplicate(&name));
    }
    let mut database = Database::new(work.allocate_unique_oid()?, name, work.context.role);
    let template = template(work, &statement.options)?;
    if let Some(template) = &template {
        database.locale = template.locale.converted();
    }
    options(work, &statement.options, &mut database)?;
    work.require_new_owner(database.owner, 0)?;
    if let Some(template) = &template {
        follow_template(work, template, &mut database.locale)?;
    }
    match template {
        Some(template) => {
            database.shares_oids = super::template::copy(work, &template, database.oid)?;
            database.has_login_triggers = template.has_login_triggers;
        }
        None => work.put_in(database.oid, Object::Schema(Schema::public()))?,
    }
    work.put(Object::Database(database))
}

/// Gives a new database the text version of a template with tables or types, because these depend on it. Fails with 22023 if
/// the database would compare text differently from such a template.
fn follow_template(work: &DdlTransaction<'_>, template: &Database, new: &mut Locale) -> Result<()> {
    let inside = work.context.manager.committed(template.oid)?;
    inside.extensions().try_for_each(|found| super::extension::require_letters(&found.name, new.text_semantics()))?;
    if inside.tables().next().is_none() && inside.custom_types().next().is_none() {
        return Ok(());
    }
    let own = template.locale.converted();
    if new.rules()? == own.rules()? && new.text_semantics() == own.text_semantics() {
        new.text_version = template.locale.text_version;
        if new.text_version != TextVersion::CURRENT {
            let message = format!("the database has the text version {} of its template", new.text_version as u8);
            work.notice(SqlState::SUCCESSFUL_COMPLETION, message);
        }
        return Ok(());
    }
    let new = new.name();
    let old = template.locale.name();
    let message = format!("new collation ({new}) is incompatible with the collation of the template database ({old})");
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_hint("Use the same collation as in the template database, or use template0 as template."))
}

fn duplicate(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_DATABASE, format!("database \"{name}\" already exists"))
}

/// Locks a database that the current role owns, and returns its newest version.
pub(crate) fn lock(work: &mut DdlTransaction<'_>, name: &str) -> Result<Option<Database>> {
    let Some(oid) = work.catalog.database_by_name(name).map(|database| database.oid) else { return Ok(None) };
    work.lock(oid, TableLockMode::AccessExclusive)?;
    work.refresh()?;
    let found = work.catalog.database(oid).map(|database| Database::clone(database));
    if let Some(database) = &found {
        work.require_owner(database.owner, "database", name)?;
    }
    Ok(found)
}

/// Returns the error for a database that does not exist (3D000).
pub(crate) fn undefined(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// ALTER DATABASE … RENAME TO and OWNER TO.
pub(crate) fn alter_object(work: &mut DdlTransaction<'_>, name: &str, action: &ObjectAction) -> Result<()> {
    let database = lock(work, name)?.ok_or_else(|| undefined(name))?;
    match action {
        ObjectAction::Rename(to) => {
            work.require_superuser_or(|role| role.create_db, "permission denied to rename database")?;
            if database.oid == work.context.database {
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "current database cannot be renamed"));
            }
            work.lock_name(0, &format!("database {}", to.name))?;
            if work.catalog.database_by_name(&to.name).is_some() {
                return Err(duplicate(&to.name));
            }
            require_unused(work, &database, false)?;
            work.put(Object::Database(Database { name: to.name.clone(), ..database }))
        }
        ObjectAction::Owner(role) => {
            let owner = work.role(role)?.oid;
            work.require_new_owner(owner, 0)?;
            work.require_superuser_or(|role| role.create_db, "permission denied to change owner of database")?;
            work.give_database(&database, owner)
        }
        other => Err(SqlError::internal(format!("unexpected action for a database: {other:?}"))),
    }
}

/// Runs the forms of ALTER DATABASE other than RENAME TO and OWNER TO.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterDatabase) -> Result<()> {
    let name = &statement.name.name;
    let mut database = lock(work, name)?.ok_or_else(|| undefined(name))?;
    match &statement.action {
        DatabaseAction::SetTablespace(_) => return Err(SqlError::unsupported("ALTER DATABASE … SET TABLESPACE")),
        DatabaseAction::Setting(clause) => super::stored_settings::change(work, &mut database.settings, clause)?,
        DatabaseAction::RefreshCollationVersion => {
            work.notice(SqlState::SUCCESSFUL_COMPLETION, "version has not changed")
        }
        DatabaseAction::Options(given)
            if let [option] = &given[..]
                && option.name.name == "text_version" =>
        {
            return super::text_version::convert(work, database, option.value.as_ref());
        }
        DatabaseAction::Options(given) => {
            options(work, given, &mut database)?;
            if !database.allow_connections && database.oid == work.context.database {
                let message = "cannot disallow connections for current database";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        }
    }
    work.put(Object::Database(database))
}

/// DROP DATABASE with everything in it.
pub(crate) fn drop(work: &mut DdlTransaction<'_>, statement: &DropDatabase) -> Result<()> {
    let name = &statement.name.name;
    let Some(database) = lock(work, name)? else {
        return missing(work, statement.if_exists, SqlState::INVALID_CATALOG_NAME, "database", name);
    };
    if database.oid == work.context.database {
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, "cannot drop the currently open database"));
    }
    if database.template {
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
    }
    require_no_subscriptions(work, &database)?;
    crate::security::role_settings::forget_database(work, database.oid)?;
    require_unused(work, &database, statement.force)?;
    // A session that has ended meanwhile may have created one.
    work.refresh()?;
    require_no_subscriptions(work, &database)?;
    work.forget_defaults_where(|defaults| defaults.database == database.oid)?;
    work.next_step_at_newest()?;
    // The committed catalog would lack the objects of a database that this transaction has created.
    for (key, value) in super::template::catalog_rows(work, database.oid)? {
        if matches!(key.kind, ObjectKind::Table | ObjectKind::LargeObjects | ObjectKind::Sequence) {
            drop_contents(work, &decode_row(key, &value)?)?;
        }
        work.delete_key(key)?;
    }
    work.delete_comments(class::DATABASE, database.oid)?;
    work.delete(ObjectKind::Database, database.oid)?;
    Ok(())
}

/// Drops the data that an object keeps outside the catalog.
fn drop_contents(work: &DdlTransaction<'_>, object: &Object) -> Result<()> {
    let transaction = work.context.transaction;
    match object {
        Object::Table(table) => table.trees().chain(table.ledger).try_for_each(|tree| transaction.drop_tree(tree)),
        Object::LargeObjects(tree) => transaction.drop_tree(*tree),
        Object::Sequence(sequence) => {
            work.statement().delete(work.catalog.counters(), &alluvium_catalog::relations::sequence::key(sequence))
        }
        _ => Ok(()),
    }
}

fn require_no_subscriptions(work: &DdlTransaction<'_>, database: &Database) -> Result<()> {
    let detail = match work.catalog.subscriptions().filter(|found| found.database == database.oid).count() {
        0 => return Ok(()),
        1 => "There is 1 subscription.".to_owned(),
        count => format!("There are {count} subscriptions."),
    };
    let message = format!("database \"{}\" is being used by logical replication subscription", database.name);
    Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_detail(detail))
}
