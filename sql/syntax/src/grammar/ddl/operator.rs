//! CREATE of aggregates, operators and casts, after the word CREATE.

use alluvium_base::error::Result;

use crate::ast::{
    AlterOperator, CastMethod, CreateAggregate, CreateCast, CreateOperator, Ddl, ObjectKind, RoutineSignature,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    pub(super) fn create_aggregate(&mut self) -> Result<Ddl> {
        let or_replace = self.eat([Kw::Or, Kw::Replace]);
        self.expect(Kw::Aggregate)?;
        // The old syntax has only one list, which begins with `name =`.
        let list = (0..=5).find(|places| self.peek_at(*places) == Tk::LParen);
        let signature = match list.is_some_and(|list| self.peek_at(list + 2) == Tk::Eq) {
            true => RoutineSignature { name: self.function_name()?, parameters: None, ordered: Vec::new() },
            false => self.routine_signature()?,
        };
        Ok(Ddl::CreateAggregate(CreateAggregate { or_replace, signature, attributes: self.definitions()? }))
    }

    pub(super) fn create_operator(&mut self) -> Result<Ddl> {
        self.expect(Kw::Operator)?;
        Ok(Ddl::CreateOperator(CreateOperator { name: self.bare_operator_name()?, attributes: self.definitions()? }))
    }

    /// Parses the rest of the statement after `ALTER OPERATOR`.
    pub(super) fn alter_operator(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let operator = self.object_address(kind)?;
        self.expect(Kw::Set)?;
        Ok(Ddl::AlterOperator(AlterOperator { operator, attributes: self.definitions()? }))
    }

    pub(super) fn create_cast(&mut self) -> Result<Ddl> {
        self.expect((Kw::Cast, Tk::LParen))?;
        let from = self.type_name()?;
        self.expect(Kw::As)?;
        let to = self.type_name()?;
        self.expect(Tk::RParen)?;
        let method = if self.eat([Kw::Without, Kw::Function]) {
            CastMethod::Binary
        } else if self.eat([Kw::With, Kw::Inout]) {
            CastMethod::Text
        } else {
            self.expect([Kw::With, Kw::Function])?;
            CastMethod::Function(self.routine_signature()?)
        };
        let implicit =
            self.after(Kw::As, |parser| parser.expect_one_of(&[(Kw::Implicit, true), (Kw::Assignment, false)]))?;
        Ok(Ddl::CreateCast(CreateCast { from, to, method, implicit }))
    }
}
