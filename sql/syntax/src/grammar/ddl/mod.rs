//! The data definition language: dispatch by a statement's first words, and the clauses that many statements share.

mod alter_table;
mod constraint;
mod data_type;
mod database;
mod event_trigger;
mod grant;
mod maintenance;
mod object;
mod operator;
pub(crate) mod policy;
mod relation;
mod replication;
mod role;
pub(crate) mod routine;
mod statistics;
mod table;
mod text_search;
pub(crate) mod trigger;

use alluvium_base::error::{Result, SqlError};

use crate::ast::{Ddl, Definition, DefinitionValue, Literal, ObjectKind, Persistence, Phrase, Pos};
use crate::keyword::{Category, Kw};
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses a [`Ddl`] statement. Returns `None` without consuming any token if another kind of statement comes next.
    pub(crate) fn ddl(&mut self) -> Result<Option<Ddl>> {
        Ok(Some(match self.keyword() {
            Some(Kw::Create) => return self.create_statement(),
            Some(Kw::Alter) => return self.alter_statement(),
            Some(Kw::Drop) if self.at_user_mapping() => return Ok(None),
            Some(Kw::Drop) => self.drop_statement()?,
            Some(Kw::Grant | Kw::Revoke) => self.grant_statement()?,
            Some(Kw::Comment) => Ddl::Comment(self.comment_statement()?),
            Some(Kw::Reassign) => Ddl::ReassignOwned(self.reassign_owned()?),
            Some(Kw::Truncate) => Ddl::Truncate(self.truncate()?),
            Some(Kw::Refresh) => Ddl::Refresh(self.refresh()?),
            Some(Kw::Vacuum | Kw::Analyze | Kw::Analyse) => Ddl::Vacuum(self.vacuum()?),
            Some(Kw::Reindex) => Ddl::Reindex(self.reindex()?),
            Some(Kw::Cluster) => Ddl::Cluster(self.cluster()?),
            _ => return Ok(None),
        }))
    }

    /// Whether `USER MAPPING` follows the verb, and not a role of that name.
    fn at_user_mapping(&self) -> bool {
        self.at_offset(1, [Kw::User, Kw::Mapping]) && matches!(self.keyword_at(3), Some(Kw::For | Kw::If))
    }

    fn create_statement(&mut self) -> Result<Option<Ddl>> {
        let production: fn(&mut Self) -> Result<Ddl> = match self.keyword_at(1) {
            Some(Kw::Index | Kw::Unique) => Self::create_index,
            Some(Kw::Schema) => Self::create_schema,
            Some(Kw::Database) => Self::create_database,
            Some(Kw::Role | Kw::User | Kw::Group) if !self.at_user_mapping() => Self::create_role,
            Some(Kw::Type) => Self::create_type,
            Some(Kw::Domain) => Self::create_domain,
            Some(Kw::Extension) => Self::create_extension,
            Some(Kw::Aggregate) => Self::create_aggregate,
            Some(Kw::Or) if self.at_offset(2, [Kw::Replace, Kw::Aggregate]) => Self::create_aggregate,
            Some(Kw::Operator) if !matches!(self.keyword_at(2), Some(Kw::Class | Kw::Family)) => Self::create_operator,
            Some(Kw::Cast) => Self::create_cast,
            Some(Kw::Collation) => Self::create_collation,
            Some(Kw::Statistics) => Self::create_statistics,
            Some(Kw::Publication) => Self::create_publication,
            Some(Kw::Subscription) => Self::create_subscription,
            Some(Kw::Event) => Self::create_event_trigger,
            Some(Kw::Text) if self.at_text_search() => Self::create_text_search,
            _ if self.at_create_relation() => Self::create_relation,
            _ => return Ok(None),
        };
        self.advance();
        production(self).map(Some)
    }

    fn at_create_relation(&self) -> bool {
        let replaces = self.at_offset(1, [Kw::Or, Kw::Replace]);
        let modifiers = [Kw::Temp, Kw::Temporary, Kw::Local, Kw::Global, Kw::Unlogged, Kw::Recursive, Kw::Materialized];
        self.keyword_at(if replaces { 3 } else { 1 })
            .is_some_and(|word| matches!(word, Kw::Table | Kw::View | Kw::Sequence) || modifiers.contains(&word))
    }

    /// Parses a table, view, materialized view or sequence, after CREATE.
    fn create_relation(&mut self) -> Result<Ddl> {
        let or_replace = self.eat([Kw::Or, Kw::Replace]);
        let persistence = self.persistence();
        // LOCAL and GLOBAL need TEMPORARY after them.
        if persistence == Persistence::Permanent && (self.eat(Kw::Local) || self.eat(Kw::Global)) {
            return self.unexpected();
        }
        match self.keyword() {
            Some(Kw::Recursive | Kw::View) => self.create_view(or_replace, persistence).map(Ddl::CreateView),
            _ if or_replace => self.unexpected(),
            Some(Kw::Table) => self.create_table(persistence),
            Some(Kw::Sequence) => self.create_sequence(persistence).map(Ddl::CreateSequence),
            Some(Kw::Materialized) if persistence != Persistence::Temporary => {
                self.create_materialized_view(persistence).map(Ddl::CreateTableAs)
            }
            _ => self.unexpected(),
        }
    }

    fn alter_statement(&mut self) -> Result<Option<Ddl>> {
        if self.eat([Kw::Alter, Kw::Default]) {
            return Ok(Some(Ddl::AlterDefaultPrivileges(self.alter_default_privileges()?)));
        }
        if self.eat([Kw::Alter, Kw::System]) {
            return Ok(Some(Ddl::AlterSystem(self.setting_clause()?)));
        }
        if matches!(self.keyword_at(1), Some(Kw::Role | Kw::User | Kw::Group)) && !self.at_user_mapping() {
            self.advance();
            return self.alter_role().map(Some);
        }
        let Some((kind, length)) = self.object_kind_at(1) else { return Ok(None) };
        let production: fn(&mut Self, ObjectKind) -> Result<Ddl> = match kind {
            _ if kind.is_relation() => Self::alter_relation,
            ObjectKind::Type | ObjectKind::Domain => Self::alter_type_or_domain,
            ObjectKind::Database => Self::alter_database,
            ObjectKind::Extension => Self::alter_extension,
            ObjectKind::TextSearchConfiguration | ObjectKind::TextSearchDictionary => Self::alter_text_search,
            ObjectKind::Statistics => Self::alter_statistics,
            ObjectKind::Publication => Self::alter_publication,
            ObjectKind::Subscription => Self::alter_subscription,
            ObjectKind::EventTrigger => Self::alter_event_trigger,
            ObjectKind::Schema | ObjectKind::Collation => Self::alter_object,
            _ if self.ends_in_object_action(kind) => Self::alter_object,
            ObjectKind::Operator => Self::alter_operator,
            _ => return Ok(None),
        };
        self.skip(1 + length);
        production(self, kind).map(Some)
    }

    /// Returns the longest phrase that begins `places` tokens ahead, and its number of words.
    fn phrase_at<P: Phrase>(&self, places: usize) -> Option<(P, usize)> {
        let stands = |sql: &str| sql.split(' ').enumerate().all(|(index, word)| self.is_word_at(places + index, word));
        let found = P::ALL.iter().filter(|(_, sql)| stands(sql));
        found.map(|(phrase, sql)| (*phrase, sql.split(' ').count())).max_by_key(|(_, length)| *length)
    }

    fn is_word_at(&self, places: usize, word: &str) -> bool {
        self.token_at(places).text(self.source()).eq_ignore_ascii_case(word)
    }

    fn eat_phrase<P: Phrase>(&mut self) -> Option<P> {
        let (phrase, length) = self.phrase_at(0)?;
        self.skip(length);
        Some(phrase)
    }

    /// Parses a phrase. Fails at the first word that does not continue any phrase.
    fn expect_phrase<P: Phrase>(&mut self) -> Result<P> {
        if let Some(phrase) = self.eat_phrase() {
            return Ok(phrase);
        }
        let matching =
            |sql: &str| sql.split(' ').enumerate().take_while(|(at, word)| self.is_word_at(*at, word)).count();
        let furthest = P::ALL.iter().map(|(_, sql)| matching(sql)).max().unwrap_or(0);
        self.skip(furthest);
        self.unexpected()
    }

    fn eat_if_exists(&mut self) -> bool {
        self.eat([Kw::If, Kw::Exists])
    }

    fn eat_if_not_exists(&mut self) -> Result<bool> {
        Ok(self.after([Kw::If, Kw::Not], |parser| parser.expect(Kw::Exists))?.is_some())
    }

    /// Parses `[CASCADE | RESTRICT]`, and returns true for CASCADE.
    pub(crate) fn drop_behavior(&mut self) -> bool {
        self.eat_one_of(&[(Kw::Cascade, true), (Kw::Restrict, false)]).unwrap_or(false)
    }

    /// Parses `(name [= value], …)`.
    pub(crate) fn definitions(&mut self) -> Result<Vec<Definition>> {
        self.parenthesized_list(|parser| {
            let first = parser.label()?;
            let (namespace, name) = match parser.after(Tk::Dot, Self::label)? {
                Some(name) => (Some(first), name),
                None => (None, first),
            };
            Ok(Definition { namespace, name, value: parser.after(Tk::Eq, Self::definition_value)? })
        })
    }

    /// Parses `[WITH (name [= value], …)]`.
    fn with_definitions(&mut self) -> Result<Vec<Definition>> {
        if !self.at((Kw::With, Tk::LParen)) {
            return Ok(Vec::new());
        }
        self.advance();
        self.definitions()
    }

    fn definition_value(&mut self) -> Result<DefinitionValue> {
        let sign = usize::from(matches!(self.peek(), Tk::Plus | Tk::Minus));
        if matches!(self.peek_at(sign), Tk::Integer | Tk::Decimal) {
            return self.signed_number().map(DefinitionValue::Literal);
        }
        let text = match self.peek() {
            Tk::String => self.string()?,
            Tk::Keyword(keyword) if keyword == Kw::NoneKw || keyword.category() == Category::Reserved => {
                self.label()?.name
            }
            _ if self.at_operator() || self.at((Kw::Operator, Tk::LParen)) => {
                return self.operator_name().map(DefinitionValue::Operator);
            }
            _ => return self.type_name().map(DefinitionValue::Name),
        };
        Ok(DefinitionValue::Literal(Literal::String(text)))
    }

    /// Parses a word that is not reserved, or a string.
    fn text_or_word(&mut self) -> Result<String> {
        if self.at(Tk::String) { self.string() } else { Ok(self.non_reserved_word()?.name) }
    }

    /// Reads a clause that may be given once. `start` is the position of its first word.
    fn only_once<T>(
        &mut self,
        slot: &mut Option<T>,
        start: Pos,
        item: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<()> {
        match slot.replace(item(self)?) {
            Some(_) => Err(self.conflicting_options(start)),
            None => Ok(()),
        }
    }

    fn conflicting_options(&self, pos: Pos) -> SqlError {
        self.syntax_error(pos, "conflicting or redundant options")
    }
}
