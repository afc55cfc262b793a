//! Statements that define the objects of full-text search.

use super::{Definition, ObjectKind};
use crate::ast::{Ident, QualifiedName};

/// `CREATE TEXT SEARCH { CONFIGURATION | DICTIONARY } name (options)`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTextSearch {
    pub kind: ObjectKind,
    pub name: QualifiedName,
    pub options: Vec<Definition>,
}

/// `ALTER TEXT SEARCH { CONFIGURATION | DICTIONARY } name action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterTextSearch {
    pub kind: ObjectKind,
    pub name: QualifiedName,
    pub action: TextSearchAction,
}

/// A change of a dictionary's options, or of a configuration's mappings.
#[derive(Clone, Debug, PartialEq)]
pub enum TextSearchAction {
    /// `(options)`. An option without a value is removed.
    Options(Vec<Definition>),
    /// `{ ADD | ALTER } MAPPING FOR tokens WITH dictionaries`.
    Map { alters: bool, tokens: Vec<Ident>, dictionaries: Vec<QualifiedName> },
    /// `ALTER MAPPING [FOR tokens] REPLACE old WITH new`.
    Replace { tokens: Vec<Ident>, old: QualifiedName, new: QualifiedName },
    /// `DROP MAPPING [IF EXISTS] FOR tokens`.
    Unmap { if_exists: bool, tokens: Vec<Ident> },
}
