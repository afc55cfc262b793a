//! Messages and diagnostics of PL/pgSQL: RAISE, ASSERT and GET DIAGNOSTICS.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{PlParser, check_condition};
use crate::ast::{PlDiagnostic, PlKind, PlRaise, RaiseLevel};
use crate::keyword::Kw;
use crate::token::Tk;

const LEVELS: [(&str, RaiseLevel); 6] = [
    ("debug", RaiseLevel::Debug),
    ("log", RaiseLevel::Log),
    ("info", RaiseLevel::Info),
    ("notice", RaiseLevel::Notice),
    ("warning", RaiseLevel::Warning),
    ("exception", RaiseLevel::Exception),
];

const OPTIONS: [&str; 9] =
    ["ERRCODE", "MESSAGE", "DETAIL", "HINT", "COLUMN", "CONSTRAINT", "DATATYPE", "TABLE", "SCHEMA"];

/// The items of GET DIAGNOSTICS, each with a flag for whether it belongs to the STACKED form. The flag is `None` if
/// both forms accept the item.
const DIAGNOSTICS: [(&str, PlDiagnostic, Option<bool>); 13] = [
    ("ROW_COUNT", PlDiagnostic::RowCount, Some(false)),
    ("PG_ROUTINE_OID", PlDiagnostic::RoutineOid, Some(false)),
    ("PG_CONTEXT", PlDiagnostic::Context, None),
    ("RETURNED_SQLSTATE", PlDiagnostic::State, Some(true)),
    ("MESSAGE_TEXT", PlDiagnostic::Message, Some(true)),
    ("PG_EXCEPTION_DETAIL", PlDiagnostic::Detail, Some(true)),
    ("PG_EXCEPTION_HINT", PlDiagnostic::Hint, Some(true)),
    ("PG_EXCEPTION_CONTEXT", PlDiagnostic::ExceptionContext, Some(true)),
    ("COLUMN_NAME", PlDiagnostic::Column, Some(true)),
    ("CONSTRAINT_NAME", PlDiagnostic::Constraint, Some(true)),
    ("PG_DATATYPE_NAME", PlDiagnostic::DataType, Some(true)),
    ("TABLE_NAME", PlDiagnostic::Table, Some(true)),
    ("SCHEMA_NAME", PlDiagnostic::Schema, Some(true)),
];

impl PlParser<'_> {
    pub(super) fn raise(&mut self) -> Result<PlKind> {
        self.sql.advance();
        if self.sql.at(Tk::Semicolon) {
            return Ok(PlKind::Reraise);
        }
        let level = LEVELS.into_iter().find(|(word, _)| self.sql.eat_word(word));
        let level = level.map_or(RaiseLevel::Exception, |(_, level)| level);
        let mut raise = PlRaise { level, condition: None, format: None, values: Vec::new(), options: Vec::new() };
        if self.sql.at(Tk::String) {
            let format = self.sql.string()?;
            if self.sql.eat(Tk::Comma) {
                raise.values = self.expressions(&[";", ",", "using"])?;
            }
            let wanted = format.replace("%%", "").matches('%').count();
            if wanted != raise.values.len() {
                let amount = if wanted < raise.values.len() { "many" } else { "few" };
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("too {amount} parameters specified for RAISE"),
                ));
            }
            raise.format = Some(format);
        } else if self.sql.eat_word("sqlstate") {
            raise.condition = Some(self.sqlstate()?);
        } else if !self.sql.at(Kw::Using) {
            let name = self.name()?.name;
            check_condition(&name)?;
            raise.condition = Some(name);
        }
        let mut more = self.sql.eat(Kw::Using);
        while more {
            let Some(option) = OPTIONS.into_iter().find(|option| self.sql.eat_word(option)) else {
                return Err(self.sql.error_near("unrecognized RAISE statement option"));
            };
            if !self.sql.eat(Tk::Eq) && !self.sql.eat(Tk::Assign) {
                return Err(self.sql.error_near("syntax error, expected \"=\""));
            }
            raise.options.push((option, self.expression(&[";", ","])?));
            more = self.sql.eat(Tk::Comma);
        }
        Ok(PlKind::Raise(Box::new(raise)))
    }

    pub(super) fn assertion(&mut self) -> Result<PlKind> {
        self.sql.advance();
        let condition = self.expression(&[";", ","])?;
        let message = self.sql.eat(Tk::Comma).then(|| self.expression(&[";"])).transpose()?;
        Ok(PlKind::Assert { condition, message })
    }

    /// Parses `GET [CURRENT | STACKED] DIAGNOSTICS target = item, …`.
    pub(super) fn diagnostics(&mut self) -> Result<PlKind> {
        let pos = self.sql.pos();
        self.sql.advance();
        let stacked = !self.sql.eat_word("current") && self.sql.eat_word("stacked");
        self.expect_word("diagnostics")?;
        let mut items = Vec::new();
        while items.is_empty() || self.sql.eat(Tk::Comma) {
            let target = self.target()?;
            if !self.sql.eat(Tk::Assign) {
                self.sql.expect(Tk::Eq)?;
            }
            let Some((name, item, form)) = DIAGNOSTICS.into_iter().find(|(name, ..)| self.sql.eat_word(name)) else {
                return Err(self.sql.error_near("unrecognized GET DIAGNOSTICS item"));
            };
            if form.is_some_and(|form| form != stacked) {
                let area = if stacked { "STACKED" } else { "CURRENT" };
                let message = format!("diagnostics item {name} is not allowed in GET {area} DIAGNOSTICS");
                return Err(self.sql.syntax_error(pos, message));
            }
            items.push((target, item));
        }
        Ok(PlKind::Diagnostics { stacked, items })
    }
}
