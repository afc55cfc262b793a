//! The files of stored extensions. They take the place of PostgreSQL's directory `share/extension`, so all databases share them.
//!
//! Each file has a catalog row. The text of a script is in the counters tree instead, because every catalog holds its rows in memory.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Statement;
use alluvium_types::text::MAX_NAME_BYTES;
use serde::{Deserialize, Serialize};

use super::control::Control;
use crate::{Catalog, Oid};

/// A stored control file or script.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtensionFile {
    /// The OID of the catalog row.
    pub oid: Oid,
    /// The name of the file, without a directory.
    pub name: String,
    /// The length of the text.
    pub size_bytes: usize,
    /// The text of a control file, or `None` for a script.
    pub control: Option<String>,
}

/// The meaning of the name of an extension's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileName<'a> {
    /// The extension that the file belongs to.
    pub extension: &'a str,
    /// The purpose of the file.
    pub kind: FileKind<'a>,
}

/// The purpose of an extension's file, with the versions in its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind<'a> {
    /// `NAME.control`
    PrimaryControl,
    /// `NAME--VERSION.control`
    SecondaryControl,
    /// `NAME--VERSION.sql`
    Installation(&'a str),
    /// `NAME--OLD--NEW.sql`
    Update(&'a str, &'a str),
}

/// Returns whether a text can be the name of a stored extension or of a version.
pub(super) fn is_valid_part(part: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&part.len())
        && !part.starts_with('-')
        && !part.ends_with('-')
        && part.chars().all(|c| c.is_alphanumeric() || "_-.+@~".contains(c))
}

impl<'a> FileName<'a> {
    /// Parses the name of a file. Returns `None` if it has none of the forms of [`FileKind`].
    pub fn parse(name: &'a str) -> Option<Self> {
        let (stem, suffix) = name.rsplit_once('.')?;
        let parts: Vec<&str> = stem.splitn(4, "--").collect();
        let kind = match (suffix, &parts[1..]) {
            ("control", []) => FileKind::PrimaryControl,
            ("control", [_]) => FileKind::SecondaryControl,
            ("sql", &[version]) => FileKind::Installation(version),
            ("sql", &[old, new]) => FileKind::Update(old, new),
            _ => return None,
        };
        parts.iter().all(|part| is_valid_part(part)).then_some(Self { extension: parts[0], kind })
    }
}

impl ExtensionFile {
    /// Returns the key of a script's text in the counters tree.
    pub fn script_key(&self) -> Vec<u8> {
        [&b"extension"[..], &self.oid.to_be_bytes()].concat()
    }
}

impl Catalog {
    /// Looks up a file of a stored extension.
    pub fn extension_file_named(&self, name: &str) -> Option<&Arc<ExtensionFile>> {
        self.extension_files().find(|file| file.name == name)
    }

    /// Returns the parsed names of the files of all stored extensions.
    pub fn extension_file_names(&self) -> impl Iterator<Item = FileName<'_>> {
        self.extension_files().filter_map(|file| FileName::parse(&file.name))
    }

    /// Returns the text of a stored file. Fails with 58P01 if the catalog or the statement's snapshot lacks the file.
    pub fn read_extension_file(&self, name: &str, statement: &Statement) -> Result<String> {
        let missing = || SqlError::new(SqlState::UNDEFINED_FILE, format!("extension file \"{name}\" does not exist"));
        let file = self.extension_file_named(name).ok_or_else(missing)?;
        if let Some(text) = &file.control {
            return Ok(text.clone());
        }
        let bytes = statement.get(self.counters(), &file.script_key())?.ok_or_else(missing)?;
        String::from_utf8(bytes.to_vec())
            .map_err(|_| SqlError::new(SqlState::DATA_CORRUPTED, format!("extension file \"{name}\" is damaged")))
    }

    fn control_text(&self, file: &str) -> Option<&str> {
        self.extension_file_named(file)?.control.as_deref()
    }

    /// Returns the parameters in the primary control file of an extension. Fails with 0A000 if none is stored.
    pub fn extension_control(&self, extension: &str) -> Result<Control> {
        let file = format!("{extension}.control");
        let Some(text) = self.control_text(&file).filter(|_| !extension.contains("--")) else {
            let message = format!("extension \"{extension}\" is not available");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(hint_for_missing(extension)));
        };
        Control::parse(&file, text)
    }

    /// Returns the parameters of one version of a stored extension.
    pub fn version_control(&self, extension: &str, version: &str) -> Result<Control> {
        let primary = self.extension_control(extension)?;
        let file = format!("{extension}--{version}.control");
        match self.control_text(&file) {
            Some(text) => primary.with_secondary(&file, text),
            None => Ok(primary),
        }
    }
}

/// Returns the hint for an extension that is neither built in nor stored.
fn hint_for_missing(extension: &str) -> String {
    let substitute = match extension {
        "dblink" | "postgres_fdw" => "A subscription can copy the tables of another database.",
        "aws_s3" | "file_fdw" => "COPY can read and write a named store, as store://NAME/PATH.",
        "pg_repack" | "pg_squeeze" => "VACUUM FULL frees space without blocking readers or writers.",
        _ => {
            return "See pg_available_extensions. A superuser can add an extension that is written in SQL with \
                    alluvium_store_extension_file()."
                .to_owned();
        }
    };
    format!("This extension is written in C, and cannot be added. {substitute}")
}
