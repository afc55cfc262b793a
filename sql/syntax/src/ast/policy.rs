//! Row-level security policies.

use super::{Expr, Ident, QualifiedName, RoleSpec};

/// `CREATE POLICY name ON table [AS RESTRICTIVE] [FOR command] clauses`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatePolicy {
    pub name: Ident,
    pub table: QualifiedName,
    /// `AS RESTRICTIVE` rather than `AS PERMISSIVE`, which is the default.
    pub restrictive: bool,
    /// The statements that the policy applies to.
    pub command: PolicyCommand,
    /// The roles and conditions.
    pub clauses: PolicyClauses,
}

/// `ALTER POLICY name ON table clauses`.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterPolicy {
    pub name: Ident,
    pub table: QualifiedName,
    /// The roles and conditions that change.
    pub clauses: PolicyClauses,
}

/// `[TO roles] [USING (using)] [WITH CHECK (check)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyClauses {
    /// The roles; empty without `TO`.
    pub roles: Vec<RoleSpec>,
    /// The condition on existing rows.
    pub using: Option<Expr>,
    /// The condition on new rows.
    pub check: Option<Expr>,
}

/// The statements that a policy applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}
