//! CREATE and ALTER of types, domains and collations.

use crate::ast::{
    CollationName, Constraint, Definition, Expr, Ident, QualifiedName, Qualifiers, TypeName, TypedColumn,
};

/// `CREATE TYPE name [definition]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateType {
    pub name: QualifiedName,
    pub definition: TypeDefinition,
}

/// The kind of a new type.
#[derive(Clone, Debug, PartialEq)]
pub enum TypeDefinition {
    /// A shell type, which has only a name.
    Shell,
    /// `(INPUT = …, …)`.
    Base(Vec<Definition>),
    /// `AS (name type, …)`.
    Composite(Vec<TypedColumn>),
    /// `AS ENUM ('label', …)`.
    Enum(Vec<String>),
    /// `AS RANGE (SUBTYPE = …, …)`.
    Range(Vec<Definition>),
}

/// `ALTER TYPE name action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterType {
    pub name: QualifiedName,
    pub action: TypeAction,
}

/// A change of a type's definition.
#[derive(Clone, Debug, PartialEq)]
pub enum TypeAction {
    /// `ADD VALUE [IF NOT EXISTS] 'label' [{ BEFORE | AFTER } 'neighbour']`.
    AddValue {
        if_not_exists: bool,
        label: String,
        neighbour: Option<(Side, String)>,
    },
    RenameValue {
        from: String,
        to: String,
    },
    RenameAttribute {
        from: Ident,
        to: Ident,
        cascade: bool,
    },
    /// The changes to the attributes of a composite type. The flag is true if a change has CASCADE.
    Attributes(Vec<(AttributeAction, bool)>),
    /// `SET (…)` of a base type.
    Set(Vec<Definition>),
}

phrases! {
    /// Whether a new enum label goes BEFORE or AFTER an existing one.
    Side {
        Before = "BEFORE",
        After = "AFTER",
    }
}

/// `{ ADD | DROP | ALTER } ATTRIBUTE …`.
#[derive(Clone, Debug, PartialEq)]
pub enum AttributeAction {
    Add(TypedColumn),
    Drop { if_exists: bool, name: Ident },
    SetType { name: Ident, data_type: TypeName, collation: Option<CollationName> },
}

/// `CREATE DOMAIN name [AS] type qualifiers`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateDomain {
    pub name: QualifiedName,
    pub data_type: TypeName,
    pub qualifiers: Qualifiers,
}

/// `ALTER DOMAIN name action`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterDomain {
    pub name: QualifiedName,
    pub action: DomainAction,
}

/// A change of a domain's rules.
#[derive(Clone, Debug, PartialEq)]
pub enum DomainAction {
    /// `SET DEFAULT expr`, or `DROP DEFAULT` for `None`.
    SetDefault(Option<Expr>),
    /// `{ SET | DROP } NOT NULL`.
    SetNotNull(bool),
    AddConstraint(Box<Constraint>),
    DropConstraint {
        if_exists: bool,
        name: Ident,
        cascade: bool,
    },
    ValidateConstraint(Ident),
    RenameConstraint {
        from: Ident,
        to: Ident,
    },
}

/// `CREATE COLLATION [IF NOT EXISTS] name { (options) | FROM collation }`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateCollation {
    pub if_not_exists: bool,
    pub name: QualifiedName,
    pub source: CollationSource,
}

/// The origin of a new collation's rules.
#[derive(Clone, Debug, PartialEq)]
pub enum CollationSource {
    Options(Vec<Definition>),
    Copy(CollationName),
}
