//! Positions, names, and references to relations, functions, operators, types, collations and columns.
//!
//! Each kind of reference is a node type of its own, so that a visitor can find and replace it.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::qualifiers::{NameKind, schema_among};

use super::{Expr, Identity};

/// Byte offset of a node in the query string. All positions are equal, so trees compare by their contents.
#[derive(Clone, Copy, Debug, Eq)]
pub struct Pos(u32);

impl Pos {
    /// The position of a node that was not read from text.
    pub const NONE: Pos = Pos(u32::MAX);

    /// The position of the expressions of a definition that was loaded from the catalog.
    pub const STORED: Pos = Pos(u32::MAX - 1);

    /// Whether the node was loaded from the catalog.
    #[inline]
    pub fn is_stored(self) -> bool {
        self.0 == Self::STORED.0
    }

    /// The position at a byte offset.
    pub fn new(offset: u32) -> Self {
        Self(offset)
    }

    /// The earlier of two positions.
    pub(crate) fn min(self, other: Self) -> Self {
        Self(self.0.min(other.0))
    }

    /// The byte offset, unless this is [`Pos::NONE`] or the node was loaded from the catalog.
    pub fn offset(self) -> Option<usize> {
        (self.0 < Self::STORED.0).then_some(self.0 as usize)
    }

    /// The 1-based character position in `source`, as an ErrorResponse has it.
    pub fn character(self, source: &str) -> Option<u32> {
        Some(source.get(..self.offset()?)?.chars().count() as u32 + 1)
    }

    /// Gives the error this position in `source`, unless it has one.
    #[cold]
    pub fn mark(self, error: SqlError, source: &str) -> SqlError {
        if error.fields().position.is_some() {
            return error;
        }
        match self.character(source) {
            Some(position) => error.at(position),
            None => error,
        }
    }
}

impl PartialEq for Pos {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

impl Default for Pos {
    fn default() -> Self {
        Self::NONE
    }
}

/// An identifier: unquoted or folded to lower case, and cut to 63 bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ident {
    /// The name as the catalog has it.
    pub name: String,
    /// The position of the identifier.
    pub pos: Pos,
    /// The catalog object that the name was resolved to. It is set only in definitions that the catalog stores, such as
    /// views.
    pub identity: Option<Box<Identity>>,
}

impl Ident {
    /// An identifier without a position.
    pub fn new(name: impl Into<String>) -> Self {
        Self::at(name, Pos::NONE)
    }

    /// An identifier at a position.
    pub fn at(name: impl Into<String>, pos: Pos) -> Self {
        Self { name: name.into(), pos, identity: None }
    }

    /// Creates an identifier that refers directly to a resolved object and has no name.
    pub fn of(identity: Identity) -> Self {
        Self { identity: Some(Box::new(identity)), ..Self::default() }
    }
}

/// `[[database.]schema.]name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QualifiedName {
    /// The parts before the name: none, the schema, or the database and the schema.
    pub qualifiers: Vec<String>,
    /// The last part.
    pub name: String,
    /// Position of the first part.
    pub pos: Pos,
    /// The catalog object that the name was resolved to. It is set only in definitions that the catalog stores, such as
    /// views.
    pub identity: Option<Box<Identity>>,
}

impl QualifiedName {
    /// A name without a position.
    pub fn new(schema: Option<&str>, name: impl Into<String>) -> Self {
        Self::at(schema.into_iter().map(str::to_owned).collect(), name.into(), Pos::NONE)
    }

    /// A name with these qualifiers at a position.
    pub fn at(qualifiers: Vec<String>, name: String, pos: Pos) -> Self {
        Self { qualifiers, name, pos, identity: None }
    }

    /// Returns the OID of the object, if the name has been resolved to an OID.
    pub fn oid(&self) -> Option<u32> {
        match self.identity.as_deref() {
            Some(Identity::Object(oid)) => Some(*oid),
            _ => None,
        }
    }

    /// Returns the name of the object's extension, if the name has been resolved to an object of an extension.
    pub fn extension(&self) -> Option<&str> {
        match self.identity.as_deref() {
            Some(Identity::Extension(extension)) => Some(extension),
            _ => None,
        }
    }

    /// Creates the qualified name `pg_catalog.name`.
    pub fn system(name: &str, pos: Pos) -> Self {
        Self { pos, ..Self::new(Some("pg_catalog"), name) }
    }

    /// Returns the schema, if one is written. Fails with 0A000 if the name is in another database than `current_database`, which is
    /// called only for a name that has a database. No other function gives the schema, so that no lookup can skip this check.
    pub fn schema_in<'d>(&self, current_database: impl FnOnce() -> Option<&'d str>) -> Result<Option<&str>> {
        schema_among(&self.qualifiers, &self.name, NameKind::Other, current_database)
    }

    /// Whether a schema is written.
    pub fn is_qualified(&self) -> bool {
        !self.qualifiers.is_empty()
    }

    /// Whether the name is qualified by `pg_catalog` alone.
    pub fn is_system(&self) -> bool {
        self.qualifiers == ["pg_catalog"]
    }

    /// All parts joined by dots, without quotes, as error messages show them.
    pub fn dotted(&self) -> String {
        self.qualifiers.iter().flat_map(|part| [part.as_str(), "."]).chain([self.name.as_str()]).collect()
    }
}

impl From<Ident> for QualifiedName {
    fn from(ident: Ident) -> Self {
        Self { qualifiers: Vec::new(), name: ident.name, pos: ident.pos, identity: ident.identity }
    }
}

/// A reference to a table, view or sequence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationRef {
    pub name: QualifiedName,
    /// Whether `ONLY` is written, which excludes the tables that inherit from the relation.
    pub only: bool,
}

/// A reference to a function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FunctionName(pub QualifiedName);

/// A reference to an operator: a symbol, or `OPERATOR(schema.symbol)`. `!=` is read as `<>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorName(pub QualifiedName);

/// A reference to a collation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollationName(pub QualifiedName);

/// `column`, `table.column`, `schema.table.column`, `*` or `table.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnRef {
    /// The names. Empty only for a bare `*`.
    pub parts: Vec<Ident>,
    /// Whether `*` follows the names.
    pub star: bool,
}

/// A reference to a type. The types that SQL spells with keywords have their catalog names: `double precision` is
/// `pg_catalog.float8`, and `char` is `pg_catalog.bpchar(1)`.
#[derive(Clone, Debug, PartialEq)]
pub struct TypeName {
    pub name: QualifiedName,
    /// The modifiers in parentheses. For an interval, the precision of its seconds.
    pub modifiers: Vec<Expr>,
    /// The first and the last field of an interval. They are the same in `INTERVAL DAY`.
    pub fields: Option<(IntervalField, IntervalField)>,
    /// One entry for each `[]` or `[n]`.
    pub array_bounds: Vec<Option<u32>>,
}

impl TypeName {
    /// A type without modifiers.
    pub fn new(name: QualifiedName) -> Self {
        Self { name, modifiers: Vec::new(), fields: None, array_bounds: Vec::new() }
    }
}

/// A field of an interval type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum IntervalField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

/// Valid syntax for a feature that Alluvium does not support. Using it raises 0A000.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsupported {
    /// The feature, as the error names it.
    pub feature: String,
    /// The source text, which is printed as it is.
    pub text: String,
    /// The position of the unsupported syntax.
    pub pos: Pos,
}

impl Unsupported {
    /// The [`Unsupported::feature`] of the one refused statement that ends a transaction block.
    pub const PREPARE_TRANSACTION: &str = "PREPARE TRANSACTION";

    /// Returns the "feature not supported" error (0A000) that names the feature.
    pub fn error(&self) -> SqlError {
        SqlError::unsupported(&self.feature)
    }
}
