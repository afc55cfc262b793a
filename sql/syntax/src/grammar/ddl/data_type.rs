//! CREATE and ALTER of types and domains, and CREATE COLLATION.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    AlterDomain, AlterType, AttributeAction, CollationSource, CreateCollation, CreateDomain, CreateType, Ddl,
    DomainAction, ObjectKind, TypeAction, TypeDefinition,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    pub(super) fn create_type(&mut self) -> Result<Ddl> {
        self.expect(Kw::Type)?;
        let name = self.any_name()?;
        let definition = if self.at(Tk::LParen) {
            TypeDefinition::Base(self.definitions()?)
        } else if !self.eat(Kw::As) {
            TypeDefinition::Shell
        } else if self.eat(Kw::Enum) {
            TypeDefinition::Enum(self.possibly_empty_list(Self::string)?)
        } else if self.eat(Kw::Range) {
            TypeDefinition::Range(self.definitions()?)
        } else {
            TypeDefinition::Composite(self.possibly_empty_list(Self::typed_column)?)
        };
        Ok(Ddl::CreateType(CreateType { name, definition }))
    }

    fn possibly_empty_list<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if self.eat([Tk::LParen, Tk::RParen]) { Ok(Vec::new()) } else { self.parenthesized_list(item) }
    }

    pub(super) fn create_domain(&mut self) -> Result<Ddl> {
        self.expect(Kw::Domain)?;
        let name = self.any_name()?;
        self.eat(Kw::As);
        Ok(Ddl::CreateDomain(CreateDomain { name, data_type: self.type_name()?, qualifiers: self.qualifiers(true)? }))
    }

    pub(super) fn create_collation(&mut self) -> Result<Ddl> {
        self.expect(Kw::Collation)?;
        let if_not_exists = self.eat_if_not_exists()?;
        let name = self.any_name()?;
        let source = match self.after(Kw::From, Self::collation_name)? {
            Some(collation) => CollationSource::Copy(collation),
            None => CollationSource::Options(self.definitions()?),
        };
        Ok(Ddl::CreateCollation(CreateCollation { if_not_exists, name, source }))
    }

    /// Parses the rest of the statement after `ALTER TYPE` or `ALTER DOMAIN`.
    pub(super) fn alter_type_or_domain(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let name = self.any_name()?;
        Ok(match self.alter_named_object(kind, &name)? {
            Some(statement) => statement,
            None if kind == ObjectKind::Type => Ddl::AlterType(AlterType { name, action: self.type_action()? }),
            None => Ddl::AlterDomain(AlterDomain { name, action: self.domain_action()? }),
        })
    }

    fn type_action(&mut self) -> Result<TypeAction> {
        let pos = self.pos();
        Ok(if self.eat([Kw::Add, Kw::Value]) {
            let if_not_exists = self.eat_if_not_exists()?;
            let label = self.string()?;
            let neighbour = match self.eat_phrase() {
                Some(side) => Some((side, self.string()?)),
                None => None,
            };
            TypeAction::AddValue { if_not_exists, label, neighbour }
        } else if self.eat([Kw::Rename, Kw::Value]) {
            let from = self.string()?;
            self.expect(Kw::To)?;
            TypeAction::RenameValue { from, to: self.string()? }
        } else if self.eat([Kw::Drop, Kw::Value]) {
            self.string()?;
            return Err(self.error(pos, SqlState::FEATURE_NOT_SUPPORTED, "dropping an enum value is not implemented"));
        } else if self.eat(Kw::Rename) {
            self.expect(Kw::Attribute)?;
            let (from, to) = self.old_and_new_name()?;
            TypeAction::RenameAttribute { from, to, cascade: self.drop_behavior() }
        } else if self.eat(Kw::Set) {
            TypeAction::Set(self.definitions()?)
        } else {
            TypeAction::Attributes(self.list(|parser| Ok((parser.attribute_action()?, parser.drop_behavior())))?)
        })
    }

    fn attribute_action(&mut self) -> Result<AttributeAction> {
        let verb = self.expect_one_of(&[Kw::Add, Kw::Drop, Kw::Alter].map(|verb| (verb, verb)))?;
        self.expect(Kw::Attribute)?;
        Ok(match verb {
            Kw::Add => AttributeAction::Add(self.typed_column()?),
            Kw::Drop => AttributeAction::Drop { if_exists: self.eat_if_exists(), name: self.ident()? },
            _ => {
                let name = self.ident()?;
                self.eat([Kw::Set, Kw::Data]);
                self.expect(Kw::Type)?;
                let data_type = self.type_name()?;
                AttributeAction::SetType { name, data_type, collation: self.after(Kw::Collate, Self::collation_name)? }
            }
        })
    }

    fn domain_action(&mut self) -> Result<DomainAction> {
        Ok(if self.eat(Kw::Add) {
            DomainAction::AddConstraint(Box::new(self.table_constraint(true)?))
        } else if self.eat(Kw::Validate) {
            DomainAction::ValidateConstraint(self.ident_after([Kw::Constraint])?)
        } else if self.eat(Kw::Rename) {
            self.expect(Kw::Constraint)?;
            self.old_and_new_name().map(|(from, to)| DomainAction::RenameConstraint { from, to })?
        } else if self.eat([Kw::Drop, Kw::Constraint]) {
            let if_exists = self.eat_if_exists();
            let name = self.ident()?;
            DomainAction::DropConstraint { if_exists, name, cascade: self.drop_behavior() }
        } else {
            let sets = self.expect_one_of(&[(Kw::Set, true), (Kw::Drop, false)])?;
            match self.eat(Kw::Default) {
                true => DomainAction::SetDefault(if sets { Some(self.expr()?) } else { None }),
                false => self.expect([Kw::Not, Kw::Null]).map(|()| DomainAction::SetNotNull(sets))?,
            }
        })
    }
}
