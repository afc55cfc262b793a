//! Storing and removing the files of extensions.
//!
//! The author of a trusted extension's script can run anything as a superuser. So only a superuser changes files, and no GRANT passes
//! that right on.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::extension::control::Control;
use alluvium_catalog::extension::files::{ExtensionFile, FileKind, FileName};
use alluvium_catalog::persistence::object::{Object, ObjectKey, ObjectKind};
use alluvium_types::functions::extensions::AvailableExtension;

use crate::transaction::DdlTransaction;
use crate::{DdlContext, in_statement};

/// The maximum length of a script, both as it is stored and after its substitutions.
pub(super) const MAX_SCRIPT_BYTES: usize = 16 << 20;
/// The maximum length of a control file, which the catalog of every database holds in memory.
const MAX_CONTROL_BYTES: usize = 16 << 10;
/// The maximum number of files of one extension. It bounds the search for update paths.
const MAX_FILES: usize = 500;

/// Stores or replaces a file of an extension. A directory in `path` is ignored.
pub fn store_extension_file(path: &str, text: &str, context: &DdlContext<'_>) -> Result<()> {
    in_statement(context, |work| {
        lock_files(work)?;
        let name = path.rsplit(['/', '\\']).next().unwrap_or(path);
        let FileName { extension, kind } = parse_name(name)?;
        let is_control = matches!(kind, FileKind::PrimaryControl | FileKind::SecondaryControl);
        require_size(name, text.len(), if is_control { MAX_CONTROL_BYTES } else { MAX_SCRIPT_BYTES })?;
        let oid = match work.catalog.extension_file_named(name) {
            Some(old) => old.oid,
            None => require_room(work, extension).and_then(|()| work.allocate_oid())?,
        };
        let control = is_control.then(|| text.to_owned());
        let file = ExtensionFile { oid, name: name.to_owned(), size_bytes: text.len(), control };
        if !is_control {
            work.statement().put(work.catalog.counters(), &file.script_key(), text.as_bytes().to_vec().into())?;
        }
        work.put(Object::ExtensionFile(file))?;
        if is_control { check_control_files(work, extension) } else { Ok(()) }
    })
}

/// Removes a file of an extension, and returns whether it existed. Extensions that have been created stay as they are.
pub fn remove_extension_file(name: &str, context: &DdlContext<'_>) -> Result<bool> {
    in_statement(context, |work| {
        lock_files(work)?;
        let Some(file) = work.catalog.extension_file_named(name).cloned() else { return Ok(false) };
        if file.control.is_none() {
            work.statement().delete(work.catalog.counters(), &file.script_key())?;
        }
        work.delete_key(ObjectKey::new(ObjectKind::ExtensionFile, 0, file.oid))?;
        Ok(true)
    })
}

/// Checks the role, and waits for other transactions that change files, in any database.
fn lock_files(work: &mut DdlTransaction<'_>) -> Result<()> {
    work.require_superuser_or(|_| false, "must be superuser to change the files of extensions")?;
    // No role or database has a zero byte in its name.
    work.lock_name(0, "\0extension files")?;
    work.next_step_at_newest()
}

fn parse_name(name: &str) -> Result<FileName<'_>> {
    let parsed = FileName::parse(name).ok_or_else(|| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid extension file name: \"{name}\""))
            .with_hint("The forms are NAME.control, NAME--VERSION.control, NAME--VERSION.sql and NAME--OLD--NEW.sql.")
    })?;
    if AvailableExtension::named(parsed.extension).is_some() {
        return Err(SqlError::new(SqlState::RESERVED_NAME, format!("extension \"{}\" is built in", parsed.extension)));
    }
    Ok(parsed)
}

/// Fails with 54000 if a file is longer than its limit.
pub(super) fn require_size(name: &str, size_bytes: usize, limit_bytes: usize) -> Result<()> {
    if size_bytes <= limit_bytes {
        return Ok(());
    }
    let message = format!("extension file \"{name}\" exceeds the limit of {limit_bytes} bytes");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

fn require_room(work: &DdlTransaction<'_>, extension: &str) -> Result<()> {
    if work.catalog.extension_file_names().filter(|file| file.extension == extension).count() < MAX_FILES {
        return Ok(());
    }
    let message = format!("extension \"{extension}\" cannot have more than {MAX_FILES} files");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

/// Parses all control files of an extension, because an invalid one would break the views of available extensions for
/// all roles. The primary file may be stored last.
fn check_control_files(work: &DdlTransaction<'_>, extension: &str) -> Result<()> {
    let name = format!("{extension}.control");
    let text = work.catalog.extension_file_named(&name).and_then(|file| file.control.as_deref());
    let primary = Control::parse(&name, text.unwrap_or_default())?;
    let secondary = Some(FileName { extension, kind: FileKind::SecondaryControl });
    for file in work.catalog.extension_files().filter(|file| FileName::parse(&file.name) == secondary) {
        primary.clone().with_secondary(&file.name, file.control.as_deref().unwrap_or_default())?;
    }
    Ok(())
}
