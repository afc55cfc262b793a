//! The nodes that the binder adds to a tree: identities, constant values and annotations.
//!
//! The grammar never makes one of them, so the text of a client cannot name an object by its identity or supply the bytes of a
//! value. They print in braces, which no statement can contain.

use super::{Ident, TypeName};

/// The object that a name was resolved to. The search path and later renames do not change it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// A relation, type, function, operator or collation, by its OID.
    Object(u32),
    /// A built-in function, operator or type that belongs to the extension of this name. The name of the node selects it.
    Extension(String),
    /// A FROM item that takes its name from its relation. It is identified by a number that is unique in the syntax
    /// tree.
    Entry(usize),
    /// The name refers to a column of a relation, or an attribute of a composite type.
    Column {
        /// The OID of the relation or the type. It is 0 for the table that the definition belongs to.
        relation: u32,
        /// The position from 0. Dropped columns count.
        position: usize,
    },
    /// The field of an anonymous row at this position from 0.
    Field(usize),
    /// A constraint that has an index.
    Constraint {
        /// The OID of the constraint's table.
        table: u32,
        /// The OID of the constraint.
        oid: u32,
    },
}

/// A constant that the binder has parsed and validated as a value of its type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedValue {
    /// The OID of the constant's type.
    pub type_oid: u32,
    /// The value, as a row of a table would store it.
    pub bytes: Box<[u8]>,
}

/// Information that the binder attaches to an expression and that has no SQL syntax.
#[derive(Clone, Debug, PartialEq)]
pub enum Annotation {
    /// The binder converts the expression to this type.
    ImplicitCast(TypeName),
    /// The expression is `ROW(…)` or a function in FROM. Its fields are the attributes of the type or relation with this OID.
    AttributesOf(u32),
    /// The expression has the equalities of a join that was written with USING or NATURAL. The list has the name of each
    /// equality's column, or is empty if the join must be shown with ON.
    Using(Vec<Ident>),
    /// The OIDs of the user-defined operators that the expression itself applies without naming them, as CASE and NULLIF do.
    Operators(Vec<u32>),
    /// The expression is the call of a procedure by CALL.
    ProcedureCall,
    /// The expression is the root of a loaded definition that applies the user-defined casts with these OIDs. See [`Origin`].
    Casts(Vec<u32>),
    /// The expression is a NULL in `ROW(…)` for an attribute that was added later. The attribute's type is the domain
    /// with this OID, whose constraints are not checked.
    AddedAttribute(u32),
}

/// The source of a statement. It decides what the binder may find for the operators and conversions that the statement implies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// The statement was written by a client, or is a part of another statement and has the origin of that one.
    #[default]
    Written,
    /// The statement was loaded from the catalog. Objects that were created after it must not become a part of it.
    Stored {
        /// The OIDs of the user-defined casts that the statement applies. No other user-defined cast is visible to the
        /// statement.
        casts: Vec<u32>,
    },
}
