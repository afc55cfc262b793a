//! CREATE VIEW, CREATE INDEX and CREATE SEQUENCE.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    CheckOption, CreateIndex, CreateSequence, CreateView, Cte, Ddl, Dml, Expr, FromItem, Ident, Persistence, Pos,
    QualifiedName, Query, QueryBody, RelationRef, Select, SequenceOption, SequenceOptionKind, Target, With,
};
use crate::keyword::Kw;
use crate::parser::Parser;

/// Builds `WITH RECURSIVE name (columns) AS (query) SELECT columns FROM name`.
fn recursive_query(name: &str, columns: &[Ident], query: Box<Query>) -> Box<Query> {
    let relation = RelationRef { name: QualifiedName::new(None, name), only: false };
    let select = Select {
        targets: columns.iter().map(|column| Target { expr: Expr::column(column.clone()), alias: None }).collect(),
        from: vec![FromItem::Relation { relation, alias: None, sample: None }],
        ..Select::default()
    };
    let name = Ident::new(name);
    let columns = columns.to_vec();
    let body = Dml::Query(query);
    let cte = Cte { name, columns, materialized: None, body, search: None, cycle: None };
    let with = Some(With { recursive: true, ctes: vec![cte], pos: Pos::NONE });
    Box::new(Query { with, ..Query::new(QueryBody::Select(Box::new(select)), Pos::NONE) })
}

impl Parser<'_> {
    /// Parses CREATE VIEW, starting at `[RECURSIVE] VIEW`.
    pub(super) fn create_view(&mut self, or_replace: bool, persistence: Persistence) -> Result<CreateView> {
        let recursive = self.eat(Kw::Recursive);
        self.expect(Kw::View)?;
        let name = self.qualified_name()?;
        let columns = if recursive { self.ident_list()? } else { self.optional_ident_list()? };
        let options = self.with_definitions()?;
        self.expect(Kw::As)?;
        let mut query = self.query()?;
        let pos = self.pos();
        let check_option = self.after(Kw::With, |parser| {
            let option = parser.eat_phrase().unwrap_or(CheckOption::Cascaded);
            parser.expect([Kw::Check, Kw::Option]).map(|()| option)
        })?;
        if recursive {
            if check_option.is_some() {
                let message = "WITH CHECK OPTION not supported on recursive views";
                return Err(self.error(pos, SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            query = recursive_query(&name.name, &columns, query);
        }
        Ok(CreateView { or_replace, persistence, name, columns, options, query, check_option })
    }

    /// Parses CREATE INDEX, starting at `[UNIQUE] INDEX`.
    pub(super) fn create_index(&mut self) -> Result<Ddl> {
        let unique = self.eat(Kw::Unique);
        self.expect(Kw::Index)?;
        let concurrently = self.eat(Kw::Concurrently);
        let if_not_exists = self.eat_if_not_exists()?;
        let name = if if_not_exists || !self.at(Kw::On) { Some(self.ident()?) } else { None };
        self.expect(Kw::On)?;
        Ok(Ddl::CreateIndex(CreateIndex {
            unique,
            concurrently,
            if_not_exists,
            name,
            table: self.relation_ref()?,
            method: self.after(Kw::Using, Self::ident)?,
            keys: self.parenthesized_list(Self::index_element)?,
            include: self
                .after(Kw::Include, |parser| parser.parenthesized_list(Self::index_element))?
                .unwrap_or_default(),
            nulls_not_distinct: self.nulls_not_distinct()?,
            options: self.with_definitions()?,
            tablespace: self.after(Kw::Tablespace, Self::ident)?,
            predicate: self.after(Kw::Where, Self::expr)?,
        }))
    }

    /// Parses CREATE SEQUENCE, starting at SEQUENCE.
    pub(super) fn create_sequence(&mut self, persistence: Persistence) -> Result<CreateSequence> {
        self.expect(Kw::Sequence)?;
        let if_not_exists = self.eat_if_not_exists()?;
        Ok(CreateSequence {
            persistence,
            if_not_exists,
            name: self.qualified_name()?,
            options: self.sequence_options()?,
        })
    }

    fn sequence_options(&mut self) -> Result<Vec<SequenceOption>> {
        let mut options = Vec::new();
        while let Some(option) = self.sequence_option()? {
            options.push(option);
        }
        Ok(options)
    }

    /// Parses one or more sequence options.
    pub(super) fn some_sequence_options(&mut self) -> Result<Vec<SequenceOption>> {
        let options = self.sequence_options()?;
        if options.is_empty() { self.unexpected() } else { Ok(options) }
    }

    pub(super) fn sequence_option(&mut self) -> Result<Option<SequenceOption>> {
        use SequenceOptionKind::*;
        let pos = self.pos();
        let kind = if self.eat(Kw::As) {
            As(self.simple_type_name()?)
        } else if self.eat(Kw::Cache) {
            Cache(self.signed_number()?)
        } else if self.eat(Kw::Cycle) {
            Cycle(true)
        } else if self.eat(Kw::Increment) {
            self.eat(Kw::By);
            Increment(self.signed_number()?)
        } else if let Some(logged) = self.eat_one_of(&[(Kw::Logged, true), (Kw::Unlogged, false)]) {
            Logged(logged)
        } else if self.eat(Kw::Maxvalue) {
            MaxValue(Some(self.signed_number()?))
        } else if self.eat(Kw::Minvalue) {
            MinValue(Some(self.signed_number()?))
        } else if self.eat(Kw::No) {
            match self.expect_one_of(&[(Kw::Cycle, None), (Kw::Maxvalue, Some(true)), (Kw::Minvalue, Some(false))])? {
                None => Cycle(false),
                Some(true) => MaxValue(None),
                Some(false) => MinValue(None),
            }
        } else if self.eat(Kw::Owned) {
            self.expect(Kw::By)?;
            OwnedBy(self.any_name()?)
        } else if self.eat([Kw::Sequence, Kw::Name]) {
            Name(self.any_name()?)
        } else if self.eat(Kw::Start) {
            self.eat(Kw::With);
            Start(self.signed_number()?)
        } else if self.eat(Kw::Restart) {
            Restart(if self.eat(Kw::With) || self.at_number() { Some(self.signed_number()?) } else { None })
        } else {
            return Ok(None);
        };
        Ok(Some(SequenceOption { kind, pos }))
    }
}
