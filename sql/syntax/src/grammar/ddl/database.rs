//! Databases, schemas and extensions.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    AlterDatabase, AlterExtension, CreateDatabase, CreateExtension, CreateSchema, DatabaseAction, DatabaseOption, Ddl,
    DropDatabase, ExtensionAction, Ident, Literal, ObjectKind,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    pub(super) fn create_database(&mut self) -> Result<Ddl> {
        let name = self.ident_after([Kw::Database])?;
        Ok(Ddl::CreateDatabase(CreateDatabase { name, options: self.database_options()? }))
    }

    fn database_options(&mut self) -> Result<Vec<DatabaseOption>> {
        self.eat(Kw::With);
        let mut options = Vec::new();
        while !self.at_statement_end() {
            let pos = self.pos();
            let name = match self.eat([Kw::Connection, Kw::Limit]) {
                true => Ident::at("connection_limit", pos),
                false => self.ident()?,
            };
            self.eat(Tk::Eq);
            let value = match self.keyword() {
                Some(Kw::Default) => self.expect(Kw::Default).map(|()| None)?,
                Some(Kw::True | Kw::False | Kw::On) => Some(Literal::String(self.label()?.name)),
                _ if self.at_number() => Some(self.signed_number()?),
                _ => Some(Literal::String(self.text_or_word()?)),
            };
            options.push(DatabaseOption { name, value });
        }
        Ok(options)
    }

    /// Parses the rest of the statement after `ALTER DATABASE`.
    pub(super) fn alter_database(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let name = self.ident()?;
        if let Some(statement) = self.alter_named_object(kind, &name.clone().into())? {
            return Ok(statement);
        }
        let action = if self.at([Kw::Set, Kw::Tablespace]) && !self.at_offset(2, Kw::To) && !self.at_offset(2, Tk::Eq) {
            DatabaseAction::SetTablespace(self.ident_after([Kw::Set, Kw::Tablespace])?)
        } else if self.at(Kw::Set) || self.at(Kw::Reset) {
            DatabaseAction::Setting(self.setting_clause()?)
        } else if self.eat([Kw::Refresh, Kw::Collation, Kw::Version]) {
            DatabaseAction::RefreshCollationVersion
        } else {
            DatabaseAction::Options(self.database_options()?)
        };
        Ok(Ddl::AlterDatabase(AlterDatabase { name, action }))
    }

    /// Parses DROP DATABASE, starting at DATABASE.
    pub(super) fn drop_database(&mut self) -> Result<DropDatabase> {
        self.expect(Kw::Database)?;
        let if_exists = self.eat_if_exists();
        let name = self.ident()?;
        let force = self.eat(Kw::With) || self.at(Tk::LParen);
        if force {
            self.parenthesized_list(|parser| parser.expect(Kw::Force))?;
        }
        Ok(DropDatabase { if_exists, name, force })
    }

    pub(super) fn create_schema(&mut self) -> Result<Ddl> {
        self.expect(Kw::Schema)?;
        let if_not_exists = self.eat_if_not_exists()?;
        let name = if self.at(Kw::Authorization) { None } else { Some(self.ident()?) };
        let owner = self.after(Kw::Authorization, Self::role_spec)?;
        let start = self.pos();
        let mut elements = Vec::new();
        while self.at(Kw::Create) || self.at(Kw::Grant) {
            elements.push(self.schema_element()?);
        }
        if if_not_exists && !elements.is_empty() {
            let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
            return Err(self.error(start, SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(Ddl::CreateSchema(CreateSchema { if_not_exists, name, owner, elements }))
    }

    fn schema_element(&mut self) -> Result<Ddl> {
        let start = self.pos();
        if self.at([Kw::Create, Kw::Trigger]) || self.at([Kw::Create, Kw::Constraint, Kw::Trigger]) {
            return self.create_trigger().map(Ddl::CreateTrigger);
        }
        let element = if !self.eat(Kw::Create) {
            self.grant_statement()?
        } else if self.at(Kw::Index) || self.at(Kw::Unique) {
            self.create_index()?
        } else {
            self.create_relation()?
        };
        match element {
            Ddl::CreateTableAs(_) | Ddl::GrantRole(_) => {
                Err(self.syntax_error(start, format!("{} is not allowed inside CREATE SCHEMA", element.tag())))
            }
            element => Ok(element),
        }
    }

    pub(super) fn create_extension(&mut self) -> Result<Ddl> {
        self.expect(Kw::Extension)?;
        let if_not_exists = self.eat_if_not_exists()?;
        let name = self.ident()?;
        self.eat(Kw::With);
        let mut schema = None;
        let mut version = None;
        let mut cascade = None;
        loop {
            let start = self.pos();
            if self.eat(Kw::Schema) {
                self.only_once(&mut schema, start, Self::ident)?;
            } else if self.eat(Kw::Version) {
                self.only_once(&mut version, start, Self::text_or_word)?;
            } else if self.eat(Kw::Cascade) {
                self.only_once(&mut cascade, start, |_| Ok(()))?;
            } else if self.at(Kw::From) {
                let message = "CREATE EXTENSION ... FROM is no longer supported";
                return Err(self.error(start, SqlState::FEATURE_NOT_SUPPORTED, message));
            } else {
                let cascade = cascade.is_some();
                return Ok(Ddl::CreateExtension(CreateExtension { if_not_exists, name, schema, version, cascade }));
            }
        }
    }

    /// Parses the rest of the statement after `ALTER EXTENSION`.
    pub(super) fn alter_extension(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let name = self.ident()?;
        if let Some(statement) = self.alter_named_object(kind, &name.clone().into())? {
            return Ok(statement);
        }
        let action = if self.eat(Kw::Update) {
            ExtensionAction::Update(self.after(Kw::To, Self::text_or_word)?)
        } else {
            let remove = self.expect_one_of(&[(Kw::Add, false), (Kw::Drop, true)])?;
            let kind = self.object_kind()?;
            ExtensionAction::Member { remove, kind, object: Box::new(self.object_address(kind)?) }
        };
        Ok(Ddl::AlterExtension(AlterExtension { name, action }))
    }
}
