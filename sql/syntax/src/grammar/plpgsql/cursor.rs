//! Cursor statements of PL/pgSQL: OPEN, FETCH, MOVE and CLOSE.

use alluvium_base::error::{Result, SqlState};

use super::PlParser;
use super::scope::lookup;
use crate::ast::{FetchDirection, PlDirection, PlKind, PlQueryId, PlVariableId};
use crate::keyword::Kw;
use crate::token::Tk;

/// The FETCH direction keywords that select a single row.
const SINGLE_ROWS: [(&str, FetchDirection); 4] = [
    ("next", FetchDirection::Forward(1)),
    ("prior", FetchDirection::Backward(1)),
    ("first", FetchDirection::Absolute(1)),
    ("last", FetchDirection::Absolute(-1)),
];

impl PlParser<'_> {
    pub(super) fn cursor_variable(&mut self) -> Result<PlVariableId> {
        let names = self.dotted_names()?;
        match self.variable_of(&names)? {
            (variable, []) if !self.sql.at(Tk::LBracket) => Ok(variable),
            _ => Err(self.sql.error(
                names[0].pos,
                SqlState::DATATYPE_MISMATCH,
                "cursor variable must be a simple variable",
            )),
        }
    }

    pub(super) fn open(&mut self) -> Result<PlKind> {
        self.sql.advance();
        let cursor = self.cursor_variable()?;
        if self.variables[cursor].cursor.is_some() {
            return Ok(PlKind::OpenBound { cursor, arguments: self.cursor_arguments(cursor)? });
        }
        let scroll = self.scroll();
        if !self.sql.eat(Kw::For) {
            return Err(self.sql.error_near("syntax error, expected \"FOR\""));
        }
        Ok(PlKind::Open { cursor, scroll, rows: self.rows(";")? })
    }

    /// Parses the values of a bound cursor's arguments, by position or by name, in the order of the declaration.
    pub(super) fn cursor_arguments(&mut self, cursor: PlVariableId) -> Result<Vec<PlQueryId>> {
        let declared = &self.variables[cursor];
        let name = declared.name.clone();
        let arguments = declared.cursor.iter().flat_map(|bound| &bound.arguments);
        let wanted: Vec<String> = arguments.map(|argument| self.variables[*argument].name.clone()).collect();
        match (wanted.is_empty(), self.sql.at(Tk::LParen)) {
            (true, false) => return Ok(Vec::new()),
            (true, true) => {
                return Err(self.sql.syntax_error(self.sql.pos(), format!("cursor \"{name}\" has no arguments")));
            }
            (false, false) => {
                return Err(self.sql.syntax_error(self.sql.pos(), format!("cursor \"{name}\" has arguments")));
            }
            (false, true) => self.sql.skip(1),
        }
        let mut values = vec![None; wanted.len()];
        for written in 0..wanted.len() {
            let pos = self.sql.pos();
            let mut at = written;
            if matches!(self.sql.peek_at(1), Tk::Assign | Tk::Arrow) {
                let argument = self.sql.label()?.name;
                self.sql.advance();
                let unknown = || format!("cursor \"{name}\" has no argument named \"{argument}\"");
                at = wanted
                    .iter()
                    .position(|known| *known == argument)
                    .ok_or_else(|| self.sql.syntax_error(pos, unknown()))?;
            }
            if values[at].is_some() {
                let message =
                    format!("value for parameter \"{}\" of cursor \"{name}\" specified more than once", wanted[at]);
                return Err(self.sql.syntax_error(pos, message));
            }
            values[at] = Some(self.expression(&[")", ","])?);
            let is_last = written + 1 == wanted.len();
            if self.sql.at(Tk::RParen) != is_last {
                let amount = if is_last { "too many" } else { "not enough" };
                return Err(self.sql.syntax_error(self.sql.pos(), format!("{amount} arguments for cursor \"{name}\"")));
            }
            self.sql.advance();
        }
        Ok(values.into_iter().flatten().collect())
    }

    /// Parses FETCH and MOVE.
    pub(super) fn fetch(&mut self) -> Result<PlKind> {
        let pos = self.sql.pos();
        let moves = self.sql.at(Kw::Move);
        self.sql.advance();
        let (direction, is_single) = self.direction()?;
        let cursor = self.cursor_variable()?;
        if moves {
            return Ok(PlKind::Fetch { cursor, direction, targets: Vec::new() });
        }
        self.sql.expect(Kw::Into)?;
        let targets = self.targets()?;
        if !is_single {
            return Err(self.sql.error(
                pos,
                SqlState::FEATURE_NOT_SUPPORTED,
                "FETCH statement cannot return multiple rows",
            ));
        }
        Ok(PlKind::Fetch { cursor, direction, targets })
    }

    /// Parses `[direction {FROM | IN}]`. Also returns whether the direction selects at most one row.
    fn direction(&mut self) -> Result<(PlDirection, bool)> {
        let next = (PlDirection::Fixed(FetchDirection::Forward(1)), true);
        let is_name = self.sql.at(Tk::Parameter)
            || self.sql.peek_at(1) == Tk::Dot
            || self.sql.label_at(0).is_some_and(|name| lookup(&self.scopes, &[name]).is_some());
        let is_last = matches!(self.sql.peek_at(1), Tk::Semicolon | Tk::Keyword(Kw::Into));
        if is_last || is_name && !matches!(self.sql.peek_at(1), Tk::Keyword(Kw::From | Kw::In)) {
            return Ok(next);
        }
        let found = if let Some((_, direction)) = SINGLE_ROWS.into_iter().find(|(word, _)| self.sql.eat_word(word)) {
            (PlDirection::Fixed(direction), true)
        } else if self.sql.eat_word("absolute") {
            (PlDirection::Counted(FetchDirection::Absolute, self.expression(&["from", "in"])?), true)
        } else if self.sql.eat_word("relative") {
            (PlDirection::Counted(FetchDirection::Relative, self.expression(&["from", "in"])?), true)
        } else {
            let backward = !self.sql.eat_word("forward") && self.sql.eat_word("backward");
            let counted = if backward { FetchDirection::Backward } else { FetchDirection::Forward };
            if self.sql.at(Kw::From) || self.sql.at(Kw::In) {
                (PlDirection::Fixed(counted(1)), true)
            } else if self.sql.eat(Kw::All) {
                (
                    PlDirection::Fixed(if backward { FetchDirection::BackwardAll } else { FetchDirection::ForwardAll }),
                    false,
                )
            } else {
                (PlDirection::Counted(counted, self.expression(&["from", "in"])?), false)
            }
        };
        if !self.sql.eat(Kw::From) && !self.sql.eat(Kw::In) {
            return Err(self.sql.error_near("expected FROM or IN"));
        }
        Ok(found)
    }

    pub(super) fn close(&mut self) -> Result<PlKind> {
        self.sql.advance();
        self.cursor_variable().map(PlKind::Close)
    }
}
