//! Addresses of objects of any kind; DROP, COMMENT, and the forms of ALTER that all kinds share.

use alluvium_base::error::Result;

use crate::ast::{
    AlterObject, Comment, Ddl, DropObjects, Ident, ObjectAction, ObjectAddress, ObjectKind, ParameterMode,
    QualifiedName, RoutineParameter, RoutineSignature, TypeName,
};
use crate::keyword::{Category, Kw};
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Returns the object kind that begins `places` tokens ahead, and its number of words.
    pub(super) fn object_kind_at(&self, places: usize) -> Option<(ObjectKind, usize)> {
        if self.at_offset(places, [Kw::Procedural, Kw::Language]) {
            return Some((ObjectKind::Language, 2));
        }
        self.phrase_at(places)
    }

    /// Parses the words that name a kind of object.
    pub(crate) fn object_kind(&mut self) -> Result<ObjectKind> {
        if self.eat([Kw::Procedural, Kw::Language]) {
            return Ok(ObjectKind::Language);
        }
        // Only GRANT and REVOKE name these.
        if matches!(self.phrase_at(0), Some((ObjectKind::Parameter | ObjectKind::Store, _))) {
            self.unexpected()
        } else {
            self.expect_phrase()
        }
    }

    /// Parses the words that identify an object, after its kind.
    pub(crate) fn object_address(&mut self, kind: ObjectKind) -> Result<ObjectAddress> {
        use ObjectKind::*;
        Ok(match kind {
            AccessMethod | Database | EventTrigger | Extension | ForeignDataWrapper | Language | Publication | Role
            | Schema | Server | Store | Subscription | Tablespace => ObjectAddress::Name(self.ident()?.into()),
            Table
            | Index
            | Sequence
            | View
            | MaterializedView
            | ForeignTable
            | Column
            | Collation
            | Conversion
            | Parameter
            | Statistics
            | TextSearchConfiguration
            | TextSearchDictionary
            | TextSearchParser
            | TextSearchTemplate => ObjectAddress::Name(self.any_name()?),
            Type | Domain => ObjectAddress::Type(self.type_name()?),
            Aggregate | Function | Procedure | Routine => ObjectAddress::Routine(self.routine_signature()?),
            Operator => self.operator_address()?,
            LargeObject => ObjectAddress::Number(self.signed_number()?),
            Cast => self.parenthesized(|parser| {
                let from = parser.type_name()?;
                parser.expect(Kw::As)?;
                Ok(ObjectAddress::Cast { from, to: parser.type_name()? })
            })?,
            Transform => {
                self.expect(Kw::For)?;
                let data_type = self.type_name()?;
                self.expect(Kw::Language)?;
                ObjectAddress::Transform { data_type, language: self.ident()? }
            }
            OperatorClass | OperatorFamily => {
                let name = self.any_name()?;
                self.expect(Kw::Using)?;
                ObjectAddress::OfMethod { name, method: self.ident()? }
            }
            Constraint | Policy | Rule | Trigger => {
                let name = self.ident()?;
                self.expect(Kw::On)?;
                if kind == Constraint && self.at_kind_before_name(Kw::Domain) {
                    self.advance();
                    return Ok(ObjectAddress::OnDomain { name, domain: self.any_name()? });
                }
                ObjectAddress::OnRelation { name, relation: self.any_name()? }
            }
        })
    }

    /// Whether this unreserved keyword comes next and a name follows it. Otherwise it is a name itself.
    pub(super) fn at_kind_before_name(&self, keyword: Kw) -> bool {
        self.at(keyword) && self.is_name_at(1, Category::names_column)
    }

    fn operator_address(&mut self) -> Result<ObjectAddress> {
        let name = self.bare_operator_name()?;
        let operand = |parser: &mut Self| if parser.eat(Kw::NoneKw) { Ok(None) } else { parser.type_name().map(Some) };
        self.expect(Tk::LParen)?;
        let left = operand(self)?;
        if self.at(Tk::RParen) {
            let hint = "Use NONE to denote the missing argument of a unary operator.";
            return Err(self.syntax_error(self.pos(), "missing argument").with_hint(hint));
        }
        self.expect(Tk::Comma)?;
        let right = operand(self)?;
        self.expect(Tk::RParen)?;
        Ok(ObjectAddress::Operator { name, left, right })
    }

    /// Parses `name [(parameters)]`, with the forms that only aggregates have.
    pub(crate) fn routine_signature(&mut self) -> Result<RoutineSignature> {
        let name = self.function_name()?;
        if !self.eat(Tk::LParen) {
            return Ok(RoutineSignature { name, parameters: None, ordered: Vec::new() });
        }
        let has_none = self.eat(Tk::Star) || self.at(Tk::RParen) || self.at(Kw::Order);
        let parameters = if has_none { Vec::new() } else { self.list(Self::routine_parameter)? };
        let ordered = self.after([Kw::Order, Kw::By], |parser| parser.list(Self::routine_parameter))?;
        self.expect(Tk::RParen)?;
        Ok(RoutineSignature { name, parameters: Some(parameters), ordered: ordered.unwrap_or_default() })
    }

    /// Parses `[mode] [name] type` or `name mode type`.
    pub(crate) fn routine_parameter(&mut self) -> Result<RoutineParameter> {
        let mut mode = self.parameter_mode();
        let name = if self.at_parameter_name() { Some(self.type_function_name()?) } else { None };
        if mode.is_none() {
            mode = self.parameter_mode();
        }
        let (data_type, of_column) = self.type_or_column_type()?;
        Ok(RoutineParameter { mode, name, data_type, of_column })
    }

    /// Parses a type name or `table.column%TYPE`. The returned flag is true for `%TYPE`.
    pub(crate) fn type_or_column_type(&mut self) -> Result<(TypeName, bool)> {
        let data_type = self.type_name()?;
        Ok((data_type, self.eat((Tk::Percent, Kw::Type))))
    }

    fn parameter_mode(&mut self) -> Option<ParameterMode> {
        if self.eat([Kw::In, Kw::Out]) { Some(ParameterMode::InOut) } else { self.eat_phrase() }
    }

    /// Whether the next word is followed by a mode or a type, and so is not the type itself.
    fn at_parameter_name(&self) -> bool {
        self.is_name_at(0, |category| matches!(category, Category::Unreserved | Category::TypeOrFunctionName))
            && !self.at([Kw::Double, Kw::Precision])
            && (self.is_name_at(1, |category| category != Category::Reserved)
                || matches!(self.keyword_at(1), Some(Kw::In | Kw::Variadic)))
    }

    pub(super) fn drop_statement(&mut self) -> Result<Ddl> {
        self.expect(Kw::Drop)?;
        match self.keyword() {
            Some(Kw::Role | Kw::User | Kw::Group) => return self.drop_role().map(Ddl::DropRole),
            Some(Kw::Database) => return self.drop_database().map(Ddl::DropDatabase),
            Some(Kw::Owned) => return self.drop_owned().map(Ddl::DropOwned),
            Some(Kw::Column | Kw::Constraint | Kw::Large) => return self.unexpected(),
            _ => {}
        }
        let kind = self.object_kind()?;
        let concurrently = kind == ObjectKind::Index && self.eat(Kw::Concurrently);
        let if_exists = self.eat_if_exists();
        let objects = {
            use ObjectKind::*;
            match kind {
                Cast | Transform | OperatorClass | OperatorFamily | Policy | Rule | Trigger | Subscription
                | Tablespace => vec![self.object_address(kind)?],
                _ => self.list(|parser| parser.object_address(kind))?,
            }
        };
        Ok(Ddl::Drop(DropObjects { kind, concurrently, if_exists, objects, cascade: self.drop_behavior() }))
    }

    pub(super) fn comment_statement(&mut self) -> Result<Comment> {
        self.expect([Kw::Comment, Kw::On])?;
        let kind = self.object_kind()?;
        let object = self.object_address(kind)?;
        self.expect(Kw::Is)?;
        Ok(Comment { kind, object, text: if self.eat(Kw::Null) { None } else { Some(self.string()?) } })
    }

    /// Whether the statement ends in an [`ObjectAction`] that objects of this kind have.
    pub(super) fn ends_in_object_action(&self, kind: ObjectKind) -> bool {
        use ObjectKind::*;
        if matches!(kind, AccessMethod | Cast | Column | Constraint | Parameter | Store | Transform) {
            return false;
        }
        let is_end = |places: &usize| matches!(self.peek_at(*places), Tk::Semicolon | Tk::End | Tk::Error);
        let last = (1..).find(is_end).unwrap_or(1) - 1;
        let follows = |words: &[Kw]| {
            last > words.len()
                && words.iter().rev().enumerate().all(|(back, word)| self.at_offset(last - 1 - back, *word))
        };
        !self.at_offset(last, Tk::String)
            && (follows(&[Kw::Rename, Kw::To])
                || follows(&[Kw::Owner, Kw::To])
                || follows(&[Kw::Set, Kw::Schema])
                || follows(&[Kw::Depends, Kw::On, Kw::Extension]))
    }

    /// Parses the rest of the statement after `ALTER kind`.
    pub(super) fn alter_object(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let if_exists = kind == ObjectKind::Policy && self.eat_if_exists();
        let object = self.object_address(kind)?;
        let action = match self.object_action(kind)? {
            Some(action) => action,
            None if kind == ObjectKind::Collation && self.eat([Kw::Refresh, Kw::Version]) => {
                ObjectAction::RefreshVersion
            }
            None => return self.unexpected(),
        };
        Ok(Ddl::AlterObject(AlterObject { kind, if_exists, object, action }))
    }

    /// Parses the rest of an ALTER statement if an [`ObjectAction`] follows the object's name. This is for kinds of
    /// objects that also have other actions.
    pub(super) fn alter_named_object(&mut self, kind: ObjectKind, name: &QualifiedName) -> Result<Option<Ddl>> {
        let Some(action) = self.object_action(kind)? else { return Ok(None) };
        let object = ObjectAddress::Name(name.clone());
        Ok(Some(Ddl::AlterObject(AlterObject { kind, if_exists: false, object, action })))
    }

    fn object_action(&mut self, kind: ObjectKind) -> Result<Option<ObjectAction>> {
        use ObjectKind::*;
        let has_schema = !matches!(kind, Database | EventTrigger | Publication | Schema | Subscription);
        Ok(Some(if kind != Extension && self.eat([Kw::Rename, Kw::To]) {
            ObjectAction::Rename(self.ident()?)
        } else if kind != Extension && self.eat([Kw::Owner, Kw::To]) {
            ObjectAction::Owner(self.role_spec()?)
        } else if has_schema && self.eat([Kw::Set, Kw::Schema]) {
            ObjectAction::SetSchema(self.ident()?)
        } else if matches!(kind, Function | Procedure | Routine | Trigger)
            && let Some((extension, remove)) = self.depends_on_extension()?
        {
            ObjectAction::Depends { extension, remove }
        } else {
            return Ok(None);
        }))
    }

    /// Parses `[NO] DEPENDS ON EXTENSION name`. Returns the name and whether NO is written.
    pub(super) fn depends_on_extension(&mut self) -> Result<Option<(Ident, bool)>> {
        let remove = self.eat([Kw::No, Kw::Depends]);
        if !remove && !self.eat(Kw::Depends) {
            return Ok(None);
        }
        self.expect([Kw::On, Kw::Extension])?;
        Ok(Some((self.ident()?, remove)))
    }
}
