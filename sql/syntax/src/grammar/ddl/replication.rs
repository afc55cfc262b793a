//! CREATE and ALTER of publications and subscriptions.

use alluvium_base::error::Result;

use crate::ast::{
    AlterPublication, AlterSubscription, CreatePublication, CreateSubscription, Ddl, ObjectKind, PublicationAction,
    PublicationObject, PublicationTable, SubscriptionAction,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses CREATE PUBLICATION, starting after CREATE.
    pub(super) fn create_publication(&mut self) -> Result<Ddl> {
        self.expect(Kw::Publication)?;
        let name = self.ident()?;
        let all_tables = self.after([Kw::For, Kw::All], |parser| parser.expect(Kw::Tables))?.is_some();
        let objects = if !all_tables && self.eat(Kw::For) { self.publication_objects()? } else { Vec::new() };
        Ok(Ddl::CreatePublication(CreatePublication { name, all_tables, objects, options: self.with_definitions()? }))
    }

    /// Parses the rest of the statement after ALTER PUBLICATION.
    pub(super) fn alter_publication(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let name = self.ident()?;
        if let Some(statement) = self.alter_named_object(kind, &name.clone().into())? {
            return Ok(statement);
        }
        let action = if self.at((Kw::Set, Tk::LParen)) {
            self.advance();
            PublicationAction::Options(self.definitions()?)
        } else {
            PublicationAction::Objects(self.expect_phrase()?, self.publication_objects()?)
        };
        Ok(Ddl::AlterPublication(AlterPublication { name, action }))
    }

    /// Parses the object list of a publication. An entry without TABLE or TABLES IN SCHEMA has the same kind as the
    /// preceding entry.
    fn publication_objects(&mut self) -> Result<Vec<PublicationObject>> {
        if !self.at(Kw::Table) && !self.at([Kw::Tables, Kw::In]) {
            let detail = "One of TABLE or TABLES IN SCHEMA must be specified before a standalone table or schema name.";
            return Err(self.syntax_error(self.pos(), "invalid publication object list").with_detail(detail));
        }
        let mut is_schema = false;
        self.list(|parser| {
            if parser.eat([Kw::Tables, Kw::In]) {
                parser.expect(Kw::Schema)?;
                is_schema = true;
            } else if parser.eat(Kw::Table) {
                is_schema = false;
            }
            if is_schema { parser.publication_schema() } else { parser.publication_table() }
        })
    }

    fn publication_schema(&mut self) -> Result<PublicationObject> {
        let start = self.pos();
        let name = if self.eat(Kw::CurrentSchema) { None } else { Some(self.ident()?) };
        let message = match self.peek() {
            Tk::Keyword(Kw::Where) => "WHERE clause not allowed for schema",
            Tk::LParen => "column specification not allowed for schema",
            Tk::Dot => "invalid schema name",
            _ => return Ok(PublicationObject::Schema(name)),
        };
        Err(self.syntax_error(start, message))
    }

    fn publication_table(&mut self) -> Result<PublicationObject> {
        let relation = self.relation_ref()?;
        let columns = self.optional_ident_list()?;
        let filter = self.after(Kw::Where, |parser| parser.parenthesized(Self::expr))?.map(Box::new);
        Ok(PublicationObject::Table(PublicationTable { relation, columns, filter }))
    }

    /// Parses CREATE SUBSCRIPTION, starting after CREATE.
    pub(super) fn create_subscription(&mut self) -> Result<Ddl> {
        self.expect(Kw::Subscription)?;
        let name = self.ident()?;
        self.expect(Kw::Connection)?;
        let connection = self.string()?;
        self.expect(Kw::Publication)?;
        let publications = self.list(Self::ident)?;
        let options = self.with_definitions()?;
        Ok(Ddl::CreateSubscription(CreateSubscription { name, connection, publications, options }))
    }

    /// Parses the rest of the statement after ALTER SUBSCRIPTION.
    pub(super) fn alter_subscription(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let name = self.ident()?;
        if let Some(statement) = self.alter_named_object(kind, &name.clone().into())? {
            return Ok(statement);
        }
        let action = if self.eat(Kw::Connection) {
            SubscriptionAction::Connection(self.string()?)
        } else if self.eat([Kw::Refresh, Kw::Sequences]) {
            SubscriptionAction::RefreshSequences
        } else if self.eat(Kw::Refresh) {
            self.expect(Kw::Publication)?;
            SubscriptionAction::RefreshPublication(self.with_definitions()?)
        } else if let Some(enabled) = self.eat_one_of(&[(Kw::Enable, true), (Kw::Disable, false)]) {
            SubscriptionAction::Enable(enabled)
        } else if self.eat(Kw::Skip) {
            SubscriptionAction::Skip(self.definitions()?)
        } else if self.at((Kw::Set, Tk::LParen)) {
            self.advance();
            SubscriptionAction::Options(self.definitions()?)
        } else {
            let change = self.expect_phrase()?;
            self.expect(Kw::Publication)?;
            SubscriptionAction::Publications {
                change,
                names: self.list(Self::ident)?,
                options: self.with_definitions()?,
            }
        };
        Ok(Ddl::AlterSubscription(AlterSubscription { name, action }))
    }
}
