//! COPY, with its options in parentheses or in the older syntax without them.

use alluvium_base::error::Result;

use crate::ast::{CopyEndpoint, CopyRelation, CopyStatement, Ident, OptionValue, Statement, UtilityOption};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses `COPY …`.
    pub(crate) fn copy_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Copy)?;
        let mut options = Vec::new();
        let (relation, from) = if self.at(Tk::LParen) {
            let query = self.parenthesized(Self::dml)?;
            self.expect(Kw::To)?;
            (CopyRelation::Query(query), false)
        } else {
            if self.at(Kw::Binary) {
                options.extend(self.older_copy_option()?);
            }
            let table = CopyRelation::Table { name: self.qualified_name()?, columns: self.optional_ident_list()? };
            (table, self.expect_one_of(&[(Kw::From, true), (Kw::To, false)])?)
        };
        let is_table = matches!(relation, CopyRelation::Table { .. });
        let endpoint = self.copy_endpoint()?;
        if is_table && (self.eat(Kw::Using) || self.at(Kw::Delimiters)) {
            let name = Ident::at("delimiter", self.pos());
            self.expect(Kw::Delimiters)?;
            options.push(UtilityOption { name, value: Some(OptionValue::Text(self.string()?)) });
        }
        self.eat(Kw::With);
        if self.at(Tk::LParen) {
            options.extend(self.parenthesized_list(Self::copy_option)?);
        } else {
            while let Some(option) = self.older_copy_option()? {
                options.push(option);
            }
        }
        let pos = self.pos();
        let filter = if is_table { self.after(Kw::Where, Self::expr)? } else { None };
        if filter.is_some() && !from {
            return Err(self.syntax_error(pos, "WHERE clause not allowed with COPY TO"));
        }
        Ok(Statement::Copy(Box::new(CopyStatement { relation, from, endpoint, options, filter })))
    }

    fn copy_endpoint(&mut self) -> Result<CopyEndpoint> {
        let is_program = self.eat(Kw::Program);
        let pos = self.pos();
        match (is_program, self.eat(Kw::Stdin) || self.eat(Kw::Stdout)) {
            (false, true) => Ok(CopyEndpoint::Client),
            (false, false) => self.string().map(CopyEndpoint::File),
            (true, false) => self.string().map(CopyEndpoint::Program),
            (true, true) => Err(self.syntax_error(pos, "STDIN/STDOUT not allowed with PROGRAM")),
        }
    }

    fn copy_option(&mut self) -> Result<UtilityOption> {
        let name = self.label()?;
        let value = match self.peek() {
            Tk::Comma | Tk::RParen => None,
            Tk::LParen => Some(OptionValue::List(self.parenthesized_list(Self::boolean_or_string)?)),
            _ if self.eat(Tk::Star) => Some(OptionValue::Star),
            _ if self.eat(Kw::Default) => Some(OptionValue::Text("default".to_owned())),
            _ => Some(self.scalar_option_value()?),
        };
        Ok(UtilityOption { name, value })
    }

    /// Parses an option of the syntax without parentheses, if one comes next.
    fn older_copy_option(&mut self) -> Result<Option<UtilityOption>> {
        let pos = self.pos();
        let Some(keyword) = self.keyword() else { return Ok(None) };
        let (name, value) = match keyword {
            Kw::Binary | Kw::Csv => ("format", Some(OptionValue::Text(self.label()?.name))),
            Kw::Freeze | Kw::Header => {
                self.advance();
                (keyword.as_str(), None)
            }
            Kw::Delimiter | Kw::Null | Kw::Quote | Kw::Escape | Kw::Encoding => {
                self.advance();
                if keyword != Kw::Encoding {
                    self.eat(Kw::As);
                }
                (keyword.as_str(), Some(OptionValue::Text(self.string()?)))
            }
            Kw::Force => {
                self.advance();
                let name = match self.eat(Kw::Not) {
                    true => self.expect(Kw::Null).map(|()| "force_not_null")?,
                    false => self.expect_one_of(&[(Kw::Quote, "force_quote"), (Kw::Null, "force_null")])?,
                };
                let columns = match self.eat(Tk::Star) {
                    true => OptionValue::Star,
                    false => OptionValue::List(self.list(|parser| Ok(parser.ident()?.name))?),
                };
                (name, Some(columns))
            }
            _ => return Ok(None),
        };
        Ok(Some(UtilityOption { name: Ident::at(name, pos), value }))
    }
}
