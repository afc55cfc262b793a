//! Short utility statements: PREPARE, EXECUTE, DEALLOCATE, EXPLAIN, LISTEN, NOTIFY, LOCK, DISCARD, CALL and DO.

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;

use crate::ast::{
    Ddl, DiscardTarget, Do, Execute, Explain, Ident, LockTable, ObjectKind, Pos, Prepare, Statement, UtilityOption,
};
use crate::keyword::Kw;
use crate::parser::{Parser, Pattern};
use crate::token::Tk;

impl Parser<'_> {
    /// Whether the statement ends after the next token.
    pub(crate) fn is_last_token(&self) -> bool {
        matches!(self.peek_at(1), Tk::Semicolon | Tk::End)
    }

    /// Parses an identifier. Returns `None` if the pattern `all`, which stands for all objects, comes instead.
    pub(crate) fn ident_unless(&mut self, all: impl Pattern) -> Result<Option<Ident>> {
        if self.eat(all) { Ok(None) } else { self.ident().map(Some) }
    }

    /// Parses `PREPARE name [(types)] AS statement`.
    pub(crate) fn prepare_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Prepare)?;
        let name = self.ident()?;
        let types = if self.at(Tk::LParen) { self.parenthesized_list(Self::type_name)? } else { Vec::new() };
        self.expect(Kw::As)?;
        Ok(Statement::Prepare(Box::new(Prepare { name, types, body: self.dml()? })))
    }

    /// Parses `EXECUTE name [(arguments)]`.
    pub(crate) fn execute(&mut self) -> Result<Execute> {
        self.expect(Kw::Execute)?;
        let name = self.ident()?;
        let arguments = if self.at(Tk::LParen) { self.parenthesized_list(Self::expr)? } else { Vec::new() };
        Ok(Execute { name, arguments })
    }

    /// Parses `DEALLOCATE [PREPARE] {name | ALL}`.
    pub(crate) fn deallocate_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Deallocate)?;
        if !self.is_last_token() {
            self.eat(Kw::Prepare);
        }
        self.ident_unless(Kw::All).map(Statement::Deallocate)
    }

    /// Parses `EXPLAIN {(options) | [ANALYZE] [VERBOSE]} statement`.
    pub(crate) fn explain_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Explain)?;
        let mut options = Vec::new();
        if self.at(Tk::LParen) && !self.at_query() {
            options = self.utility_options()?;
        } else {
            options.extend(self.analyze_option());
            if self.at(Kw::Verbose) {
                options.push(UtilityOption { name: self.label()?, value: None });
            }
        }
        let is_definition = matches!(self.keyword(), Some(Kw::Alter | Kw::Cluster | Kw::Create | Kw::Reindex));
        if !is_definition && !self.at_dml() && !matches!(self.keyword(), Some(Kw::Declare | Kw::Execute | Kw::Refresh))
        {
            return self.unexpected();
        }
        // The token at which PostgreSQL's grammar fails, if the statement cannot be explained.
        let refused = self.token_at(usize::from(self.at(Kw::Create)));
        let statement = self.statement()?;
        let is_explainable = |ddl: &Ddl| match ddl {
            Ddl::AlterTable(alter) => alter.kind == ObjectKind::Table,
            _ => matches!(ddl, Ddl::CreateTableAs(_) | Ddl::CreateIndex(_) | Ddl::Reindex(_) | Ddl::Cluster(_)),
        };
        if is_definition && !matches!(&statement, Statement::Ddl(ddl) if is_explainable(ddl)) {
            let message = format!("syntax error at or near \"{}\"", refused.text(self.source()));
            return Err(self.syntax_error(Pos::new(refused.start), message));
        }
        Ok(Statement::Explain(Box::new(Explain { options, statement })))
    }

    /// Parses `LISTEN channel`, `UNLISTEN {channel | *}` or `NOTIFY channel [, 'payload']`.
    pub(crate) fn notification_statement(&mut self) -> Result<Statement> {
        if self.eat(Kw::Listen) {
            return self.ident().map(Statement::Listen);
        }
        if self.eat(Kw::Unlisten) {
            return self.ident_unless(Tk::Star).map(Statement::Unlisten);
        }
        self.expect(Kw::Notify)?;
        let channel = self.ident()?;
        Ok(Statement::Notify { channel, payload: self.after(Tk::Comma, Self::string)?.unwrap_or_default() })
    }

    /// Parses `LOCK [TABLE] tables [IN mode MODE] [NOWAIT]`.
    pub(crate) fn lock_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Lock)?;
        self.eat(Kw::Table);
        let tables = self.list(Self::relation_ref)?;
        let mode = self.after(Kw::In, Self::table_lock_mode)?.unwrap_or(TableLockMode::AccessExclusive);
        Ok(Statement::Lock(LockTable { tables, mode, nowait: self.eat(Kw::Nowait) }))
    }

    fn table_lock_mode(&mut self) -> Result<TableLockMode> {
        use TableLockMode as Mode;
        let mode = if self.eat(Kw::Access) {
            self.expect_one_of(&[(Kw::Share, Mode::AccessShare), (Kw::Exclusive, Mode::AccessExclusive)])?
        } else if self.eat(Kw::Row) {
            self.expect_one_of(&[(Kw::Share, Mode::RowShare), (Kw::Exclusive, Mode::RowExclusive)])?
        } else if self.eat([Kw::Share, Kw::Update]) {
            self.expect(Kw::Exclusive).map(|()| Mode::ShareUpdateExclusive)?
        } else if self.eat([Kw::Share, Kw::Row]) {
            self.expect(Kw::Exclusive).map(|()| Mode::ShareRowExclusive)?
        } else {
            self.expect_one_of(&[(Kw::Share, Mode::Share), (Kw::Exclusive, Mode::Exclusive)])?
        };
        self.expect(Kw::Mode)?;
        Ok(mode)
    }

    /// Parses `DISCARD {ALL | PLANS | SEQUENCES | TEMP}`.
    pub(crate) fn discard_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Discard)?;
        let target = self.expect_one_of(&[
            (Kw::All, DiscardTarget::All),
            (Kw::Plans, DiscardTarget::Plans),
            (Kw::Sequences, DiscardTarget::Sequences),
            (Kw::Temp, DiscardTarget::Temporary),
            (Kw::Temporary, DiscardTarget::Temporary),
        ])?;
        Ok(Statement::Discard(target))
    }

    /// Parses `CALL procedure(arguments)`.
    pub(crate) fn procedure_call(&mut self) -> Result<Statement> {
        self.expect(Kw::Call)?;
        let name = self.function_name()?;
        Ok(Statement::Call(Box::new(self.call_after_name(name.0)?)))
    }

    /// Parses `DO 'body'`, with `LANGUAGE name` before or after the body.
    pub(crate) fn do_statement(&mut self) -> Result<Statement> {
        self.expect(Kw::Do)?;
        let before = self.after(Kw::Language, Self::name_or_string)?;
        let body = self.string()?;
        let language = if before.is_some() { before } else { self.after(Kw::Language, Self::name_or_string)? };
        Ok(Statement::Do(Do { language, body }))
    }
}
