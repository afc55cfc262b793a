//! SET, RESET and SHOW.
//!
//! Most keywords of these statements can also name a setting. `TO`, `=`, `FROM` or a dot after the word shows that it does.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{IntervalField, OptionValue, Set, SetAction, SettingClause, SettingValue, Statement};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses any statement that begins with SET.
    pub(crate) fn set_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Set)?;
        if self.eat_setting_keyword(Kw::Constraints) {
            let names = if self.eat(Kw::All) { Vec::new() } else { self.list(Self::qualified_name)? };
            let deferred = self.expect_one_of(&[(Kw::Deferred, true), (Kw::Immediate, false)])?;
            return Ok(Statement::SetConstraints { names, deferred });
        }
        let characteristics = [Kw::Session, Kw::Characteristics, Kw::As];
        let local = self.eat_setting_keyword(Kw::Local);
        if !local && !self.at([Kw::Session, Kw::Authorization]) && !self.at(characteristics) {
            self.eat_setting_keyword(Kw::Session);
        }
        let action = if self.eat(characteristics) {
            self.expect(Kw::Transaction)?;
            SetAction::SessionCharacteristics(self.transaction_modes()?)
        } else if self.eat([Kw::Transaction, Kw::Snapshot]) {
            SetAction::Snapshot(self.string()?)
        } else if self.eat_setting_keyword(Kw::Transaction) {
            SetAction::Transaction(self.transaction_modes()?)
        } else {
            let (name, value) = self.setting_assignment()?;
            SetAction::Setting { name, value }
        };
        Ok(Statement::Set(Set { local, action }))
    }

    /// Parses `SET …` or `RESET …` inside another statement.
    pub(crate) fn setting_clause(&mut self) -> Result<SettingClause> {
        if !self.eat(Kw::Set) {
            return Ok(self.reset_target()?.map_or(SettingClause::ResetAll, SettingClause::Reset));
        }
        let (name, value) = self.setting_assignment()?;
        Ok(SettingClause::Set { name, value })
    }

    /// Parses `RESET name`, and returns the name. Returns `None` for `RESET ALL`.
    pub(crate) fn reset_target(&mut self) -> Result<Option<String>> {
        self.expect(Kw::Reset)?;
        self.setting_or_all()
    }

    /// Parses `SHOW {name | ALL}`.
    pub(crate) fn show_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Show)?;
        self.setting_or_all().map(Statement::Show)
    }

    fn setting_or_all(&mut self) -> Result<Option<String>> {
        let name = if self.eat(Kw::All) {
            return Ok(None);
        } else if self.eat([Kw::Time, Kw::Zone]) {
            "timezone"
        } else if self.eat([Kw::Session, Kw::Authorization]) {
            "session_authorization"
        } else if self.eat([Kw::Transaction, Kw::Isolation]) {
            self.expect(Kw::Level)?;
            "transaction_isolation"
        } else {
            return self.setting_name().map(Some);
        };
        Ok(Some(name.to_owned()))
    }

    /// Consumes the keyword, unless it is the name of a setting here.
    fn eat_setting_keyword(&mut self, keyword: Kw) -> bool {
        !matches!(self.peek_at(1), Tk::Keyword(Kw::To | Kw::From) | Tk::Eq | Tk::Dot) && self.eat(keyword)
    }

    fn setting_name(&mut self) -> Result<String> {
        let mut name = self.ident()?.name;
        while self.eat(Tk::Dot) {
            name.push('.');
            name.push_str(&self.ident()?.name);
        }
        Ok(name)
    }

    /// Parses `name {TO | =} value`, `name FROM CURRENT`, or one of the forms with keywords.
    fn setting_assignment(&mut self) -> Result<(String, SettingValue)> {
        if let Some((name, value)) = self.keyword_assignment()? {
            let value = value.map_or(SettingValue::Default, |value| SettingValue::List(vec![value]));
            return Ok((name.to_owned(), value));
        }
        let name = self.setting_name()?;
        if self.eat(Kw::From) {
            self.expect(Kw::Current)?;
            return Ok((name, SettingValue::Current));
        }
        if !self.eat(Tk::Eq) {
            self.expect(Kw::To)?;
        }
        if self.eat(Kw::Default) {
            return Ok((name, SettingValue::Default));
        }
        Ok((name, SettingValue::List(self.list(Self::scalar_option_value)?)))
    }

    /// Parses a form of SET that has its own keywords. Returns the setting and its value, which is `None` for the
    /// default.
    fn keyword_assignment(&mut self) -> Result<Option<(&'static str, Option<OptionValue>)>> {
        let (name, value) = if self.eat([Kw::Time, Kw::Zone]) {
            return Ok(Some(("timezone", self.time_zone_value()?)));
        } else if self.eat([Kw::Session, Kw::Authorization]) {
            ("session_authorization", if self.eat(Kw::Default) { None } else { Some(self.name_or_string()?) })
        } else if self.eat_setting_keyword(Kw::Role) {
            ("role", Some(self.name_or_string()?))
        } else if self.eat_setting_keyword(Kw::Schema) {
            ("search_path", Some(self.string()?))
        } else if self.eat_setting_keyword(Kw::Names) {
            let is_default = self.eat(Kw::Default) || self.at_statement_end();
            ("client_encoding", if is_default { None } else { Some(self.string()?) })
        } else if self.eat([Kw::Xml, Kw::Option]) {
            let value = self.expect_one_of(&[(Kw::Document, "document"), (Kw::Content, "content")])?;
            ("xmloption", Some(value.to_owned()))
        } else if self.at((Kw::Catalog, Tk::String)) {
            self.advance();
            return Err(self.error(self.pos(), SqlState::FEATURE_NOT_SUPPORTED, "current database cannot be changed"));
        } else {
            return Ok(None);
        };
        Ok(Some((name, value.map(OptionValue::Text))))
    }

    /// Parses the value of `SET TIME ZONE`. An interval becomes the text `INTERVAL '…'`.
    fn time_zone_value(&mut self) -> Result<Option<OptionValue>> {
        if self.eat(Kw::Default) || self.eat(Kw::Local) {
            return Ok(None);
        }
        if !self.eat(Kw::Interval) {
            return self.scalar_option_value().map(Some);
        }
        if self.at(Tk::LParen) {
            self.parenthesized(Self::unsigned_integer)?;
        }
        let mut offset = self.string()?;
        let pos = self.pos();
        match self.interval_fields()? {
            None | Some((IntervalField::Hour, IntervalField::Minute)) => {}
            Some((IntervalField::Hour, IntervalField::Hour)) => {
                let hours = offset.split([':', '.']).next().unwrap_or_default();
                offset = format!("{hours}:00");
            }
            Some(_) => return Err(self.syntax_error(pos, "time zone interval must be HOUR or HOUR TO MINUTE")),
        }
        Ok(Some(OptionValue::Text(format!("INTERVAL '{offset}'"))))
    }
}
