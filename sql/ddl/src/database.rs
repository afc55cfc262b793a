//! Databases: CREATE, ALTER and DROP DATABASE.

use syntax::ast::{AlterDatabase, CreateDatabase, DatabaseAction, DatabaseOption, DropDatabase, Literal, ObjectAction};

use super::drop::missing;
use super::role::{connection_limit, note_option};
use super::transaction::DdlTransaction;
use crate::catalog::object::{Object, ObjectKey, ObjectKind};
use crate::catalog::{Database, Extension, FIRST_USER_OID, Oid, Schema, TEMPLATE_DATABASE_OID, class};
use crate::error::{Result, SqlError, SqlState};
use crate::store::TableLockMode;

/// Applies the options of CREATE or ALTER DATABASE. Returns whether the template is `template0`.
fn options(work: &DdlTransaction<'_>, options: &[DatabaseOption], database: &mut Database) -> Result<bool> {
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
        "tablespace",
        "strategy",
        "collation_version",
        "oid",
    ];
    let is_new = work.catalog.database(database.oid).is_none();
    let (mut given, mut is_empty) = (Vec::new(), false);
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
        let value = super::options::literal_text(value);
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
            "template" if matches!(value.as_str(), "template0" | "template1") => is_empty = value == "template0",
            "template" => return Err(SqlError::unsupported(format!("template database \"{value}\""))),
            "encoding" if matches!(plain.as_str(), "utf8" | "unicode" | "6") => {}
            "tablespace" if value == "pg_default" => {}
            "tablespace" => return Err(super::options::undefined_tablespace(&value)),
            "locale_provider" if plain == "libc" => {}
            // Both strategies give the same database.
            "strategy" if matches!(plain.as_str(), "wal_log" | "file_copy") => {}
            "lc_collate" if matches!(plain.as_str(), "c" | "posix") => {}
            "locale" | "lc_collate" | "lc_ctype" if plain == "c.utf8" => {}
            "locale" | "lc_collate" | "lc_ctype" => work.warning_of(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!(
                    "{} \"{value}\" is not supported: the database uses C.UTF-8 and orders text by bytes",
                    word.to_uppercase()
                ),
            ),
            _ => return Err(SqlError::unsupported(format!("{} \"{value}\"", word.replace('_', " ")))),
        }
    }
    Ok(is_empty)
}

/// Copies the schemas of `template1`, with their privileges, and its extensions. 0A000 if it holds anything else.
fn copy_template(work: &mut DdlTransaction<'_>, database: Oid) -> Result<()> {
    let template = work.context.manager.committed(TEMPLATE_DATABASE_OID)?;
    let relations = template.tables().map(|table| table.schema).chain(template.views().map(|view| view.schema));
    let relations = relations.chain(template.sequences().map(|sequence| sequence.schema));
    let mut objects = relations.chain(template.custom_types().map(|custom| custom.schema));
    let mut defaults = template.roles().flat_map(|role| &role.default_privileges);
    if objects.any(|schema| !template.is_temporary(schema))
        || defaults.any(|found| found.database == TEMPLATE_DATABASE_OID)
    {
        let error = SqlError::unsupported("copying the relations, types or default privileges of \"template1\"");
        return Err(error.with_hint("Use TEMPLATE template0 for an empty database."));
    }
    for schema in template.schemas().filter(|schema| !template.is_temporary(schema.oid)) {
        work.put_in(database, Object::Schema(Schema::clone(schema)))?;
    }
    for extension in template.extensions().filter(|extension| extension.oid >= FIRST_USER_OID) {
        work.put_in(database, Object::Extension(Extension::clone(extension)))?;
    }
    Ok(())
}

/// 55006 unless the sessions in a database end within a few seconds. `force` terminates them.
fn require_unused(work: &DdlTransaction<'_>, database: &Database, force: bool) -> Result<()> {
    let sessions = match work.context.eval.session.vacate_database(database.oid, force)? {
        0 => return Ok(()),
        1 => "is 1 other session".to_owned(),
        others => format!("are {others} other sessions"),
    };
    let message = format!("database \"{}\" is being accessed by other users", database.name);
    Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_detail(format!("There {sessions} using the database.")))
}

/// CREATE DATABASE.
pub(super) fn create(work: &mut DdlTransaction<'_>, statement: &CreateDatabase) -> Result<()> {
    let name = statement.name.name.clone();
    work.require_superuser_or(|role| role.create_db, "permission denied to create database")?;
    work.lock_name(0, &format!("database {name}"))?;
    if work.catalog.database_by_name(&name).is_some() {
        return Err(duplicate(&name));
    }
    let mut database = Database::new(work.allocate_oid()?, name, work.context.role);
    let is_empty = options(work, &statement.options, &mut database)?;
    work.require_new_owner(database.owner, 0)?;
    let oid = database.oid;
    work.put(Object::Database(database))?;
    if is_empty || work.catalog.database(TEMPLATE_DATABASE_OID).is_none() {
        work.put_in(oid, Object::Schema(Schema::public()))?;
    } else {
        copy_template(work, oid)?;
    }
    Ok(())
}

fn duplicate(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_DATABASE, format!("database \"{name}\" already exists"))
}

fn lock(work: &mut DdlTransaction<'_>, name: &str) -> Result<Option<Database>> {
    let Some(oid) = work.catalog.database_by_name(name).map(|database| database.oid) else { return Ok(None) };
    work.lock(oid, TableLockMode::AccessExclusive)?;
    work.refresh()?;
    let found = work.catalog.database(oid).map(|database| Database::clone(database));
    if let Some(database) = &found {
        work.require_owner(database.owner, "database", name)?;
    }
    Ok(found)
}

fn undefined(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// ALTER DATABASE … RENAME TO and OWNER TO.
pub(super) fn alter_object(work: &mut DdlTransaction<'_>, name: &str, action: &ObjectAction) -> Result<()> {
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
        other => Err(SqlError::internal(format!("a database has no action {other:?}"))),
    }
}

/// The other forms of ALTER DATABASE.
pub(super) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterDatabase) -> Result<()> {
    let name = &statement.name.name;
    let mut database = lock(work, name)?.ok_or_else(|| undefined(name))?;
    match &statement.action {
        DatabaseAction::SetTablespace(_) => return Err(SqlError::unsupported("ALTER DATABASE … SET TABLESPACE")),
        DatabaseAction::Setting(clause) => super::stored_settings::change(work, &mut database.settings, clause)?,
        DatabaseAction::RefreshCollationVersion => {
            work.notice(SqlState::SUCCESSFUL_COMPLETION, "version has not changed")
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
pub(super) fn drop(work: &mut DdlTransaction<'_>, statement: &DropDatabase) -> Result<()> {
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
    require_unused(work, &database, statement.force)?;
    let inside = work.context.manager.committed(database.oid)?;
    let transaction = work.context.transaction;
    let mut keys: Vec<(ObjectKind, Oid)> = Vec::new();
    for table in inside.tables() {
        table.trees().try_for_each(|tree| transaction.drop_tree(tree))?;
        keys.extend([(ObjectKind::Table, table.oid), (ObjectKind::Statistics, table.oid)]);
    }
    for sequence in inside.sequences() {
        work.statement().delete(inside.counters(), &crate::catalog::sequence::key(sequence))?;
        keys.push((ObjectKind::Sequence, sequence.oid));
    }
    keys.extend(inside.views().map(|view| (ObjectKind::View, view.oid)));
    keys.extend(inside.schemas().map(|schema| (ObjectKind::Schema, schema.oid)));
    keys.extend(inside.extensions().map(|extension| (ObjectKind::Extension, extension.oid)));
    keys.extend(inside.text_search_objects().map(|object| (ObjectKind::TextSearch, object.oid)));
    keys.extend(inside.custom_types().map(|custom| (ObjectKind::Type, custom.oid)));
    work.forget_defaults_where(|defaults| defaults.database == database.oid)?;
    for (kind, oid) in keys {
        work.delete_key(ObjectKey::new(kind, database.oid, oid))?;
    }
    for (class, object, sub, _) in inside.comments() {
        let key = crate::catalog::object::comment_key(database.oid, class, object, sub);
        if key.database != 0 {
            work.delete_key(key)?;
        }
    }
    work.delete_comments(class::DATABASE, database.oid)?;
    work.delete(ObjectKind::Database, database.oid)?;
    Ok(())
}
