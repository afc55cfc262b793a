//! DECLARE, FETCH, MOVE and CLOSE.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::ast::{DeclareCursor, Fetch, FetchDirection, Statement};
use crate::keyword::Kw;
use crate::parser::Parser;

impl Parser<'_> {
    /// Parses `DECLARE name [options] CURSOR [{WITH | WITHOUT} HOLD] FOR query`.
    pub(crate) fn declare_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Declare)?;
        let name = self.ident()?;
        let mut binary = false;
        let mut insensitive = None;
        let mut scroll = None;
        while !self.eat(Kw::Cursor) {
            if self.eat(Kw::Binary) {
                binary = true;
            } else if let Some(value) = self.eat_one_of(&[(Kw::Insensitive, true), (Kw::Asensitive, false)]) {
                choose(&mut insensitive, value, "ASENSITIVE and INSENSITIVE")?;
            } else {
                let value = !self.eat(Kw::No);
                self.expect(Kw::Scroll)?;
                choose(&mut scroll, value, "SCROLL and NO SCROLL")?;
            }
        }
        let hold = self.eat_one_of(&[(Kw::With, true), (Kw::Without, false)]);
        if hold.is_some() {
            self.expect(Kw::Hold)?;
        }
        self.expect(Kw::For)?;
        let insensitive = insensitive == Some(true);
        let hold = hold == Some(true);
        let query = self.query()?;
        Ok(Statement::Declare(Box::new(DeclareCursor { name, binary, insensitive, scroll, hold, query })))
    }

    /// Parses `{FETCH | MOVE} [direction] [FROM | IN] cursor`.
    pub(crate) fn fetch_statement(&mut self) -> Result<Statement> {
        let moves = self.expect_one_of(&[(Kw::Fetch, false), (Kw::Move, true)])?;
        // A cursor may be named `next` or `last`.
        let direction =
            if self.is_last_token() && self.at_ident() { FetchDirection::Forward(1) } else { self.fetch_direction()? };
        if !self.eat(Kw::From) {
            self.eat(Kw::In);
        }
        Ok(Statement::Fetch(Fetch { moves, direction, cursor: self.ident()? }))
    }

    fn fetch_direction(&mut self) -> Result<FetchDirection> {
        use FetchDirection::{Absolute, Backward, BackwardAll, Forward, ForwardAll, Relative};
        let words =
            [(Kw::Next, Forward(1)), (Kw::Prior, Backward(1)), (Kw::First, Absolute(1)), (Kw::Last, Absolute(-1))];
        if let Some(direction) = self.eat_one_of(&words) {
            return Ok(direction);
        }
        if self.eat(Kw::Absolute) {
            return self.signed_integer().map(Absolute);
        }
        if self.eat(Kw::Relative) {
            return self.signed_integer().map(Relative);
        }
        let forward = self.eat(Kw::Forward) || !self.eat(Kw::Backward);
        if self.eat(Kw::All) {
            return Ok(if forward { ForwardAll } else { BackwardAll });
        }
        let count = if self.at_number() { self.signed_integer()? } else { 1 };
        Ok(if forward { Forward(count) } else { Backward(count) })
    }

    /// Parses `CLOSE {cursor | ALL}`.
    pub(crate) fn close_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Close)?;
        self.ident_unless(Kw::All).map(Statement::Close)
    }
}

/// Sets one of two options that exclude each other.
fn choose(option: &mut Option<bool>, value: bool, both: &str) -> Result<()> {
    if option.replace(value) == Some(!value) {
        return Err(SqlError::new(SqlState::INVALID_CURSOR_DEFINITION, format!("cannot specify both {both}")));
    }
    Ok(())
}
