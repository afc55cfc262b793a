//! CREATE TRIGGER.

use std::mem::discriminant;

use alluvium_base::error::Result;

use crate::ast::{ConstraintTrigger, CreateTrigger, Transition, TriggerEvent, TriggerTiming};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses `CREATE [OR REPLACE] [CONSTRAINT] TRIGGER …`.
    pub(crate) fn create_trigger(&mut self) -> Result<CreateTrigger> {
        self.expect(Kw::Create)?;
        let or_replace = self.eat([Kw::Or, Kw::Replace]);
        let is_constraint = self.eat(Kw::Constraint);
        self.expect(Kw::Trigger)?;
        let name = self.ident()?;
        let timing = self.trigger_timing(is_constraint)?;
        let events = self.trigger_events()?;
        self.expect(Kw::On)?;
        let table = self.qualified_name()?;
        let (constraint, transitions, for_each_row) = match is_constraint {
            true => (Some(self.constraint_trigger()?), Vec::new(), true),
            false => (None, self.trigger_transitions()?, self.trigger_is_for_rows()?),
        };
        let condition = self.after(Kw::When, |parser| parser.parenthesized(Self::expr))?;
        self.expect(Kw::Execute)?;
        if !self.eat(Kw::Procedure) {
            self.expect(Kw::Function)?;
        }
        let function = self.function_name()?;
        let arguments = match self.eat([Tk::LParen, Tk::RParen]) {
            true => Vec::new(),
            false => self.parenthesized_list(Self::trigger_argument)?,
        };
        Ok(CreateTrigger {
            or_replace,
            constraint,
            name,
            timing,
            events,
            table,
            transitions,
            for_each_row,
            condition,
            function,
            arguments,
        })
    }

    fn trigger_timing(&mut self, is_constraint: bool) -> Result<TriggerTiming> {
        if !is_constraint && self.eat(Kw::Before) {
            Ok(TriggerTiming::Before)
        } else if !is_constraint && self.eat(Kw::Instead) {
            self.expect(Kw::Of).map(|()| TriggerTiming::InsteadOf)
        } else {
            self.expect(Kw::After).map(|()| TriggerTiming::After)
        }
    }

    fn trigger_events(&mut self) -> Result<Vec<TriggerEvent>> {
        let mut events: Vec<TriggerEvent> = Vec::new();
        while events.is_empty() || self.eat(Kw::Or) {
            let event = if self.eat(Kw::Update) {
                TriggerEvent::Update(self.after(Kw::Of, |parser| parser.list(Self::ident))?.unwrap_or_default())
            } else if self.eat(Kw::Insert) {
                TriggerEvent::Insert
            } else if self.eat(Kw::Delete) {
                TriggerEvent::Delete
            } else {
                self.expect(Kw::Truncate).map(|()| TriggerEvent::Truncate)?
            };
            if events.iter().any(|earlier| discriminant(earlier) == discriminant(&event)) {
                return Err(self.error_near("duplicate trigger events specified"));
            }
            events.push(event);
        }
        Ok(events)
    }

    /// Parses `[FROM table] [deferral] FOR EACH ROW`.
    fn constraint_trigger(&mut self) -> Result<ConstraintTrigger> {
        let referenced = self.after(Kw::From, Self::qualified_name)?;
        let mut deferrable = None;
        let mut deferred = None;
        while !self.eat(Kw::For) {
            let pos = self.pos();
            let (property, value) = if self.eat(Kw::Initially) {
                (&mut deferred, self.expect_one_of(&[(Kw::Deferred, true), (Kw::Immediate, false)])?)
            } else {
                let value = !self.eat(Kw::Not);
                self.expect(Kw::Deferrable)?;
                (&mut deferrable, value)
            };
            if property.replace(value) == Some(!value) {
                return Err(self.syntax_error(pos, "conflicting constraint properties"));
            }
            if (deferrable, deferred) == (Some(false), Some(true)) {
                return Err(self.syntax_error(pos, "constraint declared INITIALLY DEFERRED must be DEFERRABLE"));
            }
        }
        self.expect([Kw::Each, Kw::Row])?;
        let initially_deferred = deferred == Some(true);
        Ok(ConstraintTrigger { referenced, deferrable: deferrable.unwrap_or(initially_deferred), initially_deferred })
    }

    /// Parses `[REFERENCING {OLD | NEW} {TABLE | ROW} [AS] name …]`.
    fn trigger_transitions(&mut self) -> Result<Vec<Transition>> {
        let mut transitions = Vec::new();
        let mut more = self.eat(Kw::Referencing);
        while more {
            let new = self.expect_one_of(&[(Kw::New, true), (Kw::Old, false)])?;
            let table = self.expect_one_of(&[(Kw::Table, true), (Kw::Row, false)])?;
            self.eat(Kw::As);
            transitions.push(Transition { new, table, name: self.ident()? });
            more = self.at(Kw::New) || self.at(Kw::Old);
        }
        Ok(transitions)
    }

    /// Parses `[FOR [EACH] {ROW | STATEMENT}]`.
    fn trigger_is_for_rows(&mut self) -> Result<bool> {
        if !self.eat(Kw::For) {
            return Ok(false);
        }
        self.eat(Kw::Each);
        self.expect_one_of(&[(Kw::Row, true), (Kw::Statement, false)])
    }

    fn trigger_argument(&mut self) -> Result<String> {
        match self.peek() {
            Tk::Integer | Tk::Decimal | Tk::String => Ok(self.scalar_option_value()?.text()),
            _ => Ok(self.label()?.name),
        }
    }
}
