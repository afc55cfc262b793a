//! CREATE and ALTER EVENT TRIGGER.

use alluvium_base::error::Result;

use crate::ast::{AlterEventTrigger, CreateEventTrigger, Ddl, ObjectKind};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses CREATE EVENT TRIGGER, starting after CREATE.
    pub(super) fn create_event_trigger(&mut self) -> Result<Ddl> {
        self.expect([Kw::Event, Kw::Trigger])?;
        let name = self.ident()?;
        self.expect(Kw::On)?;
        let event = self.label()?;
        let mut filters = Vec::new();
        while self.eat(if filters.is_empty() { Kw::When } else { Kw::And }) {
            let variable = self.ident()?;
            self.expect(Kw::In)?;
            filters.push((variable, self.parenthesized_list(Self::string)?));
        }
        self.expect(Kw::Execute)?;
        self.expect_one_of(&[(Kw::Function, ()), (Kw::Procedure, ())])?;
        let function = self.function_name()?;
        self.expect([Tk::LParen, Tk::RParen])?;
        Ok(Ddl::CreateEventTrigger(CreateEventTrigger { name, event, filters, function }))
    }

    /// Parses the rest of the statement after ALTER EVENT TRIGGER.
    pub(super) fn alter_event_trigger(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let name = self.ident()?;
        if let Some(statement) = self.alter_named_object(kind, &name.clone().into())? {
            return Ok(statement);
        }
        Ok(Ddl::AlterEventTrigger(AlterEventTrigger { name, mode: self.expect_phrase()? }))
    }
}
