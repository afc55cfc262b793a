//! CREATE and ALTER STATISTICS.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::ast::{AlterObject, CreateStatistics, Ddl, ObjectAction, ObjectKind};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses CREATE STATISTICS, starting after CREATE.
    pub(super) fn create_statistics(&mut self) -> Result<Ddl> {
        self.expect(Kw::Statistics)?;
        let if_not_exists = self.eat_if_not_exists()?;
        let has_name = if_not_exists || !self.at(Kw::On) && !self.at(Tk::LParen);
        let name = if has_name { Some(self.any_name()?) } else { None };
        let kinds = if self.at(Tk::LParen) { self.parenthesized_list(Self::ident)? } else { Vec::new() };
        self.expect(Kw::On)?;
        let keys = self.list(Self::key_expression)?;
        self.expect(Kw::From)?;
        let table = self.qualified_name()?;
        if self.at(Tk::Comma) || self.at(Kw::Join) {
            let message = "only a single relation is allowed in CREATE STATISTICS";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(Ddl::CreateStatistics(CreateStatistics { if_not_exists, name, kinds, keys, table }))
    }

    /// Parses the rest of the statement after `ALTER STATISTICS`.
    pub(super) fn alter_statistics(&mut self, kind: ObjectKind) -> Result<Ddl> {
        if self.ends_in_object_action(kind) {
            return self.alter_object(kind);
        }
        let if_exists = self.eat_if_exists();
        let object = self.object_address(kind)?;
        self.expect([Kw::Set, Kw::Statistics])?;
        let action = ObjectAction::SetStatistics(self.statistics_target()?);
        Ok(Ddl::AlterObject(AlterObject { kind, if_exists, object, action }))
    }
}
