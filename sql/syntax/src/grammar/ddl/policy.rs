//! CREATE POLICY and ALTER POLICY.

use alluvium_base::error::Result;

use crate::ast::{AlterPolicy, CreatePolicy, Ident, PolicyClauses, PolicyCommand, QualifiedName};
use crate::keyword::Kw;
use crate::parser::Parser;

impl Parser<'_> {
    /// Parses `CREATE POLICY …`.
    pub(crate) fn create_policy(&mut self) -> Result<CreatePolicy> {
        let (name, table) = self.policy_head(Kw::Create)?;
        let restrictive = self.after(Kw::As, Self::policy_is_restrictive)?.unwrap_or(false);
        let commands = [
            (Kw::All, PolicyCommand::All),
            (Kw::Select, PolicyCommand::Select),
            (Kw::Insert, PolicyCommand::Insert),
            (Kw::Update, PolicyCommand::Update),
            (Kw::Delete, PolicyCommand::Delete),
        ];
        let command = self.after(Kw::For, |parser| parser.expect_one_of(&commands))?.unwrap_or(PolicyCommand::All);
        Ok(CreatePolicy { name, table, restrictive, command, clauses: self.policy_clauses()? })
    }

    /// Parses `ALTER POLICY …`, other than RENAME.
    pub(crate) fn alter_policy(&mut self) -> Result<AlterPolicy> {
        let (name, table) = self.policy_head(Kw::Alter)?;
        Ok(AlterPolicy { name, table, clauses: self.policy_clauses()? })
    }

    fn policy_head(&mut self, verb: Kw) -> Result<(Ident, QualifiedName)> {
        self.expect([verb, Kw::Policy])?;
        let name = self.ident()?;
        self.expect(Kw::On)?;
        Ok((name, self.qualified_name()?))
    }

    fn policy_is_restrictive(&mut self) -> Result<bool> {
        let word = self.ident()?;
        match word.name.as_str() {
            "permissive" => Ok(false),
            "restrictive" => Ok(true),
            other => Err(self
                .syntax_error(word.pos, format!("unrecognized row security option \"{other}\""))
                .with_hint("Only PERMISSIVE or RESTRICTIVE policies are supported currently.")),
        }
    }

    fn policy_clauses(&mut self) -> Result<PolicyClauses> {
        let roles = self.after(Kw::To, |parser| parser.list(Self::role_spec))?.unwrap_or_default();
        let using = self.after(Kw::Using, |parser| parser.parenthesized(Self::expr))?;
        let check = self.after(Kw::With, |parser| {
            parser.expect(Kw::Check)?;
            parser.parenthesized(Self::expr)
        })?;
        Ok(PolicyClauses { roles, using, check })
    }
}
