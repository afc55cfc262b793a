//! NOT NULL, CHECK and FOREIGN KEY constraints.

use serde::{Deserialize, Serialize};

use super::{Deferral, ForeignKeyAction, is_default};
use crate::Oid;
use crate::stored::Definition;

/// The NOT NULL constraint of a column or a domain. The flags are always false for a domain.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NotNull {
    /// `pg_constraint.oid`
    pub oid: Oid,
    /// Constraint name.
    pub name: String,
    /// NOT VALID: rows that were there before may contain NULL.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_valid: bool,
    /// NO INHERIT: the table's children do not get the constraint.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_inherit: bool,
    /// Whether the table has the constraint only because a parent has it. This is the opposite of `conislocal`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_inherited: bool,
}

impl NotNull {
    /// Creates a constraint that is valid, local and inheritable.
    pub fn new(oid: Oid, name: String) -> Self {
        Self { oid, name, not_valid: false, no_inherit: false, is_inherited: false }
    }
}

/// A CHECK constraint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Check {
    /// `pg_constraint.oid`
    pub oid: Oid,
    /// Constraint name.
    pub name: String,
    /// The condition.
    pub expression: Definition,
    /// NOT VALID: rows that were there before have not been checked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_valid: bool,
    /// NOT ENFORCED: no row is checked. Implies `not_valid`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_enforced: bool,
}

/// A FOREIGN KEY constraint: every row's columns are NULL or the key of a row of another table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// `pg_constraint.oid`
    pub oid: Oid,
    /// Constraint name.
    pub name: String,
    /// Positions in [`Table::columns`](super::Table::columns) of the referencing table.
    pub columns: Vec<usize>,
    /// The referenced table; may be the same.
    pub parent: Oid,
    /// Positions in the referenced table, in the order of `columns`.
    pub parent_columns: Vec<usize>,
    /// The primary key's or unique index' OID that makes the referenced columns a key.
    pub parent_index: Oid,
    /// PERIOD: the last column is a range, which the referenced rows that agree in the other columns must cover together.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_period: bool,
    /// MATCH FULL: some columns may be NULL only if all are.
    pub match_full: bool,
    pub on_delete: ForeignKeyAction,
    /// The columns that ON DELETE SET NULL or SET DEFAULT sets; empty: all of `columns`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub set_columns: Vec<usize>,
    pub on_update: ForeignKeyAction,
    /// When the constraint is checked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deferral: Deferral,
    /// NOT VALID: rows that were there before have not been checked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_valid: bool,
    /// NOT ENFORCED: no row is checked. Implies `not_valid`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_enforced: bool,
}
