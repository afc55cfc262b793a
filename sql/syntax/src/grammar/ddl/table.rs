//! CREATE TABLE, CREATE TABLE AS and CREATE MATERIALIZED VIEW.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    ColumnDefinition, CreateTable, CreateTableAs, Ddl, ForeignOption, Ident, PartitionBound, PartitionBy, Persistence,
    QualifiedName, RowSource, TableElement, TableLike, TableOrigin, TableStorage,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses CREATE TABLE, starting at TABLE.
    pub(super) fn create_table(&mut self, persistence: Persistence) -> Result<Ddl> {
        self.expect(Kw::Table)?;
        let if_not_exists = self.eat_if_not_exists()?;
        let name = self.qualified_name()?;
        let lists_names = self.is_name_at(1, |_| true) && matches!(self.peek_at(2), Tk::Comma | Tk::RParen);
        let (origin, elements) = if self.eat(Kw::Of) {
            (Some(TableOrigin::Type(self.any_name()?)), self.derived_table_elements()?)
        } else if self.eat([Kw::Partition, Kw::Of]) {
            let parent = self.qualified_name()?;
            let elements = self.derived_table_elements()?;
            (Some(TableOrigin::Partition { parent, bound: self.partition_bound()? }), elements)
        } else if self.at(Tk::LParen) && !lists_names {
            (None, self.table_elements()?)
        } else {
            return self.table_of_query(persistence, false, if_not_exists, name).map(Ddl::CreateTableAs);
        };
        let inherits = match origin.is_none() && self.eat(Kw::Inherits) {
            true => self.parenthesized_list(Self::qualified_name)?,
            false => Vec::new(),
        };
        let partition_by = self.after([Kw::Partition, Kw::By], Self::partition_by)?;
        let storage = self.table_storage(false)?;
        let create =
            CreateTable { persistence, if_not_exists, name, origin, elements, inherits, partition_by, storage };
        Ok(Ddl::CreateTable(create))
    }

    /// Parses CREATE MATERIALIZED VIEW, starting at MATERIALIZED.
    pub(super) fn create_materialized_view(&mut self, persistence: Persistence) -> Result<CreateTableAs> {
        self.expect([Kw::Materialized, Kw::View])?;
        let if_not_exists = self.eat_if_not_exists()?;
        let name = self.qualified_name()?;
        self.table_of_query(persistence, true, if_not_exists, name)
    }

    fn table_of_query(
        &mut self,
        persistence: Persistence,
        materialized: bool,
        if_not_exists: bool,
        name: QualifiedName,
    ) -> Result<CreateTableAs> {
        let columns = self.optional_ident_list()?;
        let storage = self.table_storage(materialized)?;
        self.expect(Kw::As)?;
        let source = match self.at(Kw::Execute) && !materialized {
            true => RowSource::Execute(self.execute()?),
            false => RowSource::Query(self.query()?),
        };
        let with_data = self.with_data()?;
        Ok(CreateTableAs { persistence, materialized, if_not_exists, name, columns, storage, source, with_data })
    }

    /// Parses `[WITH [NO] DATA]`, and returns whether the relation is to be populated.
    pub(super) fn with_data(&mut self) -> Result<bool> {
        if !self.eat(Kw::With) {
            return Ok(true);
        }
        let no = self.eat(Kw::No);
        self.expect(Kw::Data).map(|()| !no)
    }

    fn table_storage(&mut self, of_view: bool) -> Result<TableStorage> {
        let access_method = self.after(Kw::Using, Self::ident)?;
        let options = if !of_view && self.eat(Kw::Without) {
            self.expect(Kw::Oids)?;
            Vec::new()
        } else {
            self.after(Kw::With, Self::definitions)?.unwrap_or_default()
        };
        let on_commit = if of_view { None } else { self.after([Kw::On, Kw::Commit], Self::expect_phrase)? };
        Ok(TableStorage { access_method, options, on_commit, tablespace: self.after(Kw::Tablespace, Self::ident)? })
    }

    /// Parses `(element, …)`, which may be empty.
    pub(crate) fn table_elements(&mut self) -> Result<Vec<TableElement>> {
        if self.eat([Tk::LParen, Tk::RParen]) {
            return Ok(Vec::new());
        }
        self.parenthesized_list(|parser| {
            if parser.eat(Kw::Like) {
                parser.table_like().map(TableElement::Like)
            } else if parser.at_table_constraint() {
                parser.table_constraint(false).map(TableElement::Constraint)
            } else {
                parser.column_definition().map(TableElement::Column)
            }
        })
    }

    /// Parses the optional elements of a typed table or a partition.
    fn derived_table_elements(&mut self) -> Result<Vec<TableElement>> {
        if !self.at(Tk::LParen) {
            return Ok(Vec::new());
        }
        self.parenthesized_list(|parser| {
            if parser.at_table_constraint() {
                return parser.table_constraint(false).map(TableElement::Constraint);
            }
            let name = parser.ident()?;
            parser.eat([Kw::With, Kw::Options]);
            Ok(TableElement::ColumnOptions(name, parser.qualifiers(false)?))
        })
    }

    fn table_like(&mut self) -> Result<TableLike> {
        let mut like = TableLike { source: self.qualified_name()?, options: Vec::new() };
        while let Some(included) = self.eat_one_of(&[(Kw::Including, true), (Kw::Excluding, false)]) {
            like.options.push((self.expect_phrase()?, included));
        }
        Ok(like)
    }

    /// Parses a column with its type and constraints.
    pub(crate) fn column_definition(&mut self) -> Result<ColumnDefinition> {
        Ok(ColumnDefinition {
            name: self.ident()?,
            data_type: self.type_name()?,
            storage: self.after(Kw::Storage, Self::ident_or_default)?,
            compression: self.after(Kw::Compression, Self::ident_or_default)?,
            foreign_options: self.after(Kw::Options, Self::foreign_options)?.unwrap_or_default(),
            qualifiers: self.qualifiers(false)?,
        })
    }

    /// Parses a name, or `DEFAULT` as the name `default`.
    pub(super) fn ident_or_default(&mut self) -> Result<Ident> {
        if self.at(Kw::Default) { self.label() } else { self.ident() }
    }

    /// Parses the parenthesized list after OPTIONS.
    pub(super) fn foreign_options(&mut self) -> Result<Vec<ForeignOption>> {
        self.parenthesized_list(|parser| {
            let verbs = [(Kw::Add, Kw::Add), (Kw::Set, Kw::Set), (Kw::Drop, Kw::Drop)];
            let verb = if parser.at_offset(1, Tk::String) { None } else { parser.eat_one_of(&verbs) };
            let name = parser.label()?;
            let value = if verb == Some(Kw::Drop) { None } else { Some(parser.string()?) };
            Ok(ForeignOption { replace: verb == Some(Kw::Set), name, value })
        })
    }

    fn partition_by(&mut self) -> Result<PartitionBy> {
        let Some(strategy) = self.eat_phrase() else {
            let Ident { name, pos, .. } = self.ident()?;
            let message = format!("unrecognized partitioning strategy \"{name}\"");
            return Err(self.error(pos, SqlState::INVALID_PARAMETER_VALUE, message));
        };
        Ok(PartitionBy { strategy, keys: self.parenthesized_list(Self::partition_key)? })
    }

    pub(super) fn partition_bound(&mut self) -> Result<PartitionBound> {
        if self.eat(Kw::Default) {
            return Ok(PartitionBound::Default);
        }
        self.expect([Kw::For, Kw::Values])?;
        if self.eat(Kw::In) {
            return self.parenthesized_list(Self::expr).map(PartitionBound::List);
        }
        if self.eat(Kw::With) {
            return self.hash_bound();
        }
        self.expect(Kw::From)?;
        let from = self.parenthesized_list(Self::expr)?;
        self.expect(Kw::To)?;
        Ok(PartitionBound::Range { from, to: self.parenthesized_list(Self::expr)? })
    }

    fn hash_bound(&mut self) -> Result<PartitionBound> {
        let start = self.pos();
        let given = self.parenthesized_list(|parser| Ok((parser.non_reserved_word()?, parser.unsigned_integer()?)))?;
        let mut modulus = None;
        let mut remainder = None;
        for (Ident { name, pos, .. }, value) in given {
            let slot = match name.as_str() {
                "modulus" => &mut modulus,
                "remainder" => &mut remainder,
                _ => {
                    let message = format!("unrecognized hash partition bound specification \"{name}\"");
                    return Err(self.syntax_error(pos, message));
                }
            };
            if slot.replace(value).is_some() {
                let message = format!("{name} for hash partition provided more than once");
                return Err(self.error(pos, SqlState::DUPLICATE_OBJECT, message));
            }
        }
        let missing = |name: &str| self.syntax_error(start, format!("{name} for hash partition must be specified"));
        let modulus = modulus.ok_or_else(|| missing("modulus"))?;
        Ok(PartitionBound::Hash { modulus, remainder: remainder.ok_or_else(|| missing("remainder"))? })
    }
}
