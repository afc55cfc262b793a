//! SQL inside PL/pgSQL: expressions, statements, assignments, PERFORM, EXECUTE and CALL.
//!
//! A piece of SQL ends at a token that the enclosing statement names, such as `THEN`. Its tokens are then parsed on their own.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::PlParser;
use super::scope::{References, lookup};
use crate::Walk;
use crate::ast::{
    Ddl, Dml, Expr, ExprKind, Ident, ParsedStatement, PlDynamic, PlInto, PlKind, PlQuery, PlQueryId, PlRows, PlStep,
    PlTarget, Pos, Query, RowSource, Statement,
};
use crate::keyword::Kw;
use crate::token::{Tk, Token};

const STATEMENT: &str = "SQL statement";
const EXPRESSION: &str = "SQL expression";

impl PlParser<'_> {
    /// The number of tokens before one of `ends` outside brackets and CASE. `noun` names the text in errors.
    pub(super) fn length_until(&mut self, ends: &[&str], noun: &str) -> Result<usize> {
        let mut length = 0;
        let mut brackets = 0_usize;
        let mut cases = 0_usize;
        let problem = loop {
            let token = self.sql.token_at(length);
            let is_field = length > 0 && self.sql.peek_at(length - 1) == Tk::Dot;
            let text = token.text(&self.source);
            let is_end = !is_field && ends.iter().any(|end| end.eq_ignore_ascii_case(text));
            match token.kind {
                _ if is_end && brackets == 0 && (cases == 0 || token.kind == Tk::Semicolon) => return Ok(length),
                Tk::Error => break None,
                Tk::Semicolon | Tk::End if brackets == 0 => break Some(token),
                Tk::Semicolon | Tk::End => break None,
                Tk::RParen | Tk::RBracket if brackets == 0 => break None,
                Tk::LParen | Tk::LBracket => brackets += 1,
                Tk::RParen | Tk::RBracket => brackets -= 1,
                Tk::Keyword(Kw::Case) if !is_field => cases += 1,
                Tk::Keyword(Kw::End) if !is_field => cases = cases.saturating_sub(1),
                _ => {}
            }
            length += 1;
        };
        self.sql.skip(length);
        Err(match problem {
            None => self.sql.error_near("mismatched parentheses"),
            Some(token) => {
                let message = format!("missing \"{}\" at end of {noun}", ends[0].to_ascii_uppercase());
                self.sql.syntax_error(Pos::new(token.start), message)
            }
        })
    }

    fn tokens_until(&mut self, ends: &[&str], noun: &str) -> Result<Vec<Token>> {
        match self.length_until(ends, noun)? {
            0 => Err(self.sql.error_near(if noun == EXPRESSION {
                "missing expression"
            } else {
                "missing SQL statement"
            })),
            length => Ok((0..length).map(|_| self.sql.advance()).collect()),
        }
    }

    /// Parses the tokens up to one of `ends` as a query, as if `SELECT` preceded them.
    pub(super) fn select_until(&mut self, ends: &[&str]) -> Result<Box<Query>> {
        let tokens = self.tokens_until(ends, EXPRESSION)?;
        let mut inner = self.sql.part(Some(Kw::Select), tokens);
        let mut query = inner.query()?;
        inner.expect(Tk::End)?;
        match query.take_into() {
            Some(into) => Err(self.sql.syntax_error(into.name.pos, "SELECT ... INTO is not allowed here")),
            None => Ok(query),
        }
    }

    /// Parses an expression, which ends before one of `ends`.
    pub(super) fn expression(&mut self, ends: &[&str]) -> Result<PlQueryId> {
        let start = self.sql.pos();
        let query = self.select_until(ends)?;
        self.add_expression(query, start)
    }

    /// Adds an expression that was read since `start`.
    pub(super) fn add_expression(&mut self, query: Box<Query>, start: Pos) -> Result<PlQueryId> {
        self.add_query(Statement::Dml(Dml::Query(query)), self.sql.text_since(start).to_owned(), start, EXPRESSION)
    }

    /// Parses an SQL statement without INTO, which ends before one of `ends`.
    pub(super) fn query(&mut self, ends: &[&str]) -> Result<PlQueryId> {
        let start = self.sql.pos();
        let tokens = self.tokens_until(ends, STATEMENT)?;
        let ast = self.statement_of(tokens)?;
        self.add_query(ast, self.sql.text_since(start).to_owned(), start, STATEMENT)
    }

    fn statement_of(&self, tokens: Vec<Token>) -> Result<Statement> {
        let mut inner = self.sql.part(None, tokens);
        let statement = inner.statement()?;
        inner.expect(Tk::End).map(|()| statement)
    }

    fn add_query(&mut self, ast: Statement, text: String, start: Pos, noun: &'static str) -> Result<PlQueryId> {
        let mut references = References { scopes: &self.scopes, found: Vec::new() };
        note_references(&ast, &mut references)?;
        let parsed = ParsedStatement { ast, text, source: self.source.clone(), in_implicit_block: true };
        self.queries.push(PlQuery { parsed, start, noun, references: references.found });
        Ok(self.queries.len() - 1)
    }

    /// Parses `variable[.field][subscript]… := value`.
    pub(super) fn assignment(&mut self) -> Result<PlKind> {
        let start = self.sql.pos();
        let first_query = self.queries.len();
        let names = self.dotted_names()?;
        let (variable, fields) = self.variable_of(&names)?;
        self.check_assignable(variable, start)?;
        let mut steps: Vec<_> = fields.iter().map(|field| PlStep::Field(field.name.clone())).collect();
        loop {
            if self.sql.eat(Tk::Dot) {
                steps.push(PlStep::Field(self.sql.label()?.name));
            } else if self.sql.eat(Tk::LBracket) {
                steps.push(self.subscript()?);
                self.sql.expect(Tk::RBracket)?;
            } else {
                break;
            }
        }
        if !self.sql.eat(Tk::Assign) {
            self.sql.expect(Tk::Eq)?;
        }
        let value = self.expression(&[";"])?;
        let text = self.sql.text_since(start);
        for query in &mut self.queries[first_query..] {
            query.parsed.text = text.to_owned();
            query.start = start;
            query.noun = "PL/pgSQL assignment";
        }
        Ok(PlKind::Assign { variable, steps, value })
    }

    fn subscript(&mut self) -> Result<PlStep> {
        let lower = (!self.sql.at(Tk::Colon)).then(|| self.expression(&["]", ":"])).transpose()?;
        match lower {
            Some(index) if !self.sql.at(Tk::Colon) => Ok(PlStep::Index(index)),
            _ => {
                self.sql.expect(Tk::Colon)?;
                Ok(PlStep::Slice(lower, (!self.sql.at(Tk::RBracket)).then(|| self.expression(&["]"])).transpose()?))
            }
        }
    }

    pub(super) fn perform(&mut self) -> Result<PlKind> {
        // Errors show SELECT in the place of PERFORM, which is one letter longer.
        let keyword = self.sql.advance();
        let query = self.select_until(&[";"])?;
        let text = format!("SELECT{}", self.sql.text_since(Pos::new(keyword.end)));
        self.add_query(Statement::Dml(Dml::Query(query)), text, Pos::new(keyword.start + 1), STATEMENT)
            .map(PlKind::Perform)
    }

    /// Parses `INTO [STRICT] targets`, after INTO.
    fn destination(&mut self) -> Result<PlInto> {
        let strict = self.sql.eat(Kw::Strict);
        Ok(PlInto { targets: self.targets()?, strict })
    }

    /// Parses any SQL statement. Its INTO clause, wherever it stands, names variables.
    pub(super) fn sql_statement(&mut self) -> Result<PlKind> {
        let start = self.sql.pos();
        let routine_at = if self.sql.at([Kw::Create, Kw::Or]) { 3 } else { 1 };
        let creates_routine =
            self.sql.at(Kw::Create) && matches!(self.sql.keyword_at(routine_at), Some(Kw::Function | Kw::Procedure));
        let mut tokens = Vec::<Token>::new();
        let mut into = None;
        let mut blank = 0..0;
        let mut parentheses = 0_usize;
        let mut blocks = 0_usize;
        loop {
            let previous = tokens.last().map(|token| token.kind);
            match self.sql.peek() {
                Tk::Semicolon if parentheses == 0 && blocks == 0 => break,
                Tk::End | Tk::Error => return Err(self.sql.error_near("unexpected end of function definition")),
                Tk::LParen => parentheses += 1,
                Tk::RParen => parentheses = parentheses.saturating_sub(1),
                Tk::Keyword(Kw::Begin | Kw::Case) if creates_routine && parentheses == 0 => blocks += 1,
                Tk::Keyword(Kw::End) if creates_routine && parentheses == 0 => blocks = blocks.saturating_sub(1),
                Tk::Keyword(Kw::Into) if !matches!(previous, Some(Tk::Keyword(Kw::Insert | Kw::Merge) | Tk::Dot)) => {
                    if into.is_some() {
                        return Err(self.sql.error_near("INTO specified more than once"));
                    }
                    let from = self.sql.advance().start as usize;
                    into = Some(self.destination()?);
                    blank = from..self.sql.token_at(0).start as usize;
                    continue;
                }
                _ => {}
            }
            tokens.push(self.sql.advance());
        }
        let first = start.offset().unwrap_or_default();
        let end = self.sql.token_at(0).start as usize;
        let text = match into {
            None => self.sql.text_since(start).to_owned(),
            Some(_) => {
                let spaces = " ".repeat(self.source[blank.clone()].chars().count());
                [&self.source[first..blank.start], &spaces, &self.source[blank.end..end]].concat().trim_end().to_owned()
            }
        };
        let ast = self.statement_of(tokens)?;
        Ok(PlKind::Sql { statement: self.add_query(ast, text, start, STATEMENT)?, into })
    }

    /// Parses `EXECUTE text [INTO targets] [USING values]`, with the clauses in either order.
    pub(super) fn execute(&mut self) -> Result<PlKind> {
        self.sql.advance();
        let text = self.expression(&[";", "into", "using"])?;
        let mut using = Vec::new();
        let mut into = None;
        loop {
            if into.is_none() && self.sql.eat(Kw::Into) {
                into = Some(self.destination()?);
            } else if using.is_empty() && self.sql.eat(Kw::Using) {
                using = self.expressions(&[";", ",", "into"])?;
            } else {
                return Ok(PlKind::Execute { statement: PlDynamic { text, using }, into });
            }
        }
    }

    /// Parses `expression, …`. `ends` must include the comma.
    pub(super) fn expressions(&mut self, ends: &[&str]) -> Result<Vec<PlQueryId>> {
        let mut expressions = vec![self.expression(ends)?];
        while self.sql.eat(Tk::Comma) {
            expressions.push(self.expression(ends)?);
        }
        Ok(expressions)
    }

    /// Parses a query, or `EXECUTE text [USING values]`, before `end`.
    pub(super) fn rows(&mut self, end: &str) -> Result<PlRows> {
        if !self.sql.eat(Kw::Execute) {
            return self.query(&[end]).map(PlRows::Static);
        }
        let text = self.expression(&[end, "using"])?;
        let using = if self.sql.eat(Kw::Using) { self.expressions(&[end, ","])? } else { Vec::new() };
        Ok(PlRows::Dynamic(PlDynamic { text, using }))
    }

    /// Parses CALL and DO.
    pub(super) fn call(&mut self) -> Result<PlKind> {
        let statement = self.query(&[";"])?;
        let targets = match &self.queries[statement].parsed.ast {
            Statement::Call(call) => call.args.iter().map(|argument| self.named_variable(&argument.value)).collect(),
            _ => Vec::new(),
        };
        Ok(PlKind::Call { statement, targets })
    }

    /// The variable or field that an expression consists of.
    fn named_variable(&self, expr: &Expr) -> Option<PlTarget> {
        let names = match &expr.kind {
            ExprKind::Column(column) if !column.star => column.parts.clone(),
            ExprKind::Parameter(number) => vec![Ident::new(format!("${number}"))],
            _ => return None,
        };
        let (variable, used) = lookup(&self.scopes, &names).filter(|(_, used)| used + 1 >= names.len())?;
        Some(PlTarget { variable, field: names.get(used).map(|field| field.name.clone()) })
    }

    /// Creates a datatype mismatch error (42804) at the next token.
    pub(super) fn mismatch(&self, message: &str) -> SqlError {
        self.sql.error(self.sql.pos(), SqlState::DATATYPE_MISMATCH, message)
    }
}

/// Walks the part of a statement in which variables are visible.
fn note_references(statement: &Statement, references: &mut References<'_>) -> Result<()> {
    match statement {
        Statement::Dml(dml) => dml.walk(references),
        Statement::Call(call) => call.walk(references),
        Statement::Declare(declare) => declare.query.walk(references),
        Statement::Explain(explain) => note_references(&explain.statement, references),
        Statement::Ddl(ddl) => match &**ddl {
            Ddl::CreateTableAs(create) if let RowSource::Query(query) = &create.source => query.walk(references),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}
