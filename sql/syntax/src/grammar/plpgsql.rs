//! PL/pgSQL: blocks, SQL statements, IF, PERFORM, EXECUTE and RAISE. Its other statements are 0A000.
//!
//! The words of PL/pgSQL are no keywords of SQL. An expression ends at a token that the enclosing statement names, such as
//! `THEN`, and is parsed as a SELECT up to there.

use std::sync::Arc;

use base::error::{Result, SqlError, SqlState};

use crate::ast::{Dml, ParsedStatement, PlBlock, PlCondition, PlHandler, PlStatement, Query, RaiseLevel, Statement};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

/// The words that end a list of statements.
const TERMINATORS: &[&str] = &["end", "exception", "when", "elsif", "elseif", "else"];

/// The first words of the statements that are not supported.
const UNSUPPORTED: &[&str] = &[
    "declare", "for", "foreach", "while", "loop", "case", "return", "open", "fetch", "move", "close", "get", "exit",
    "continue", "assert", "commit", "rollback", "call",
];

const LEVELS: [(&str, RaiseLevel); 6] = [
    ("debug", RaiseLevel::Debug),
    ("log", RaiseLevel::Log),
    ("info", RaiseLevel::Info),
    ("notice", RaiseLevel::Notice),
    ("warning", RaiseLevel::Warning),
    ("exception", RaiseLevel::Exception),
];

/// Parses the body of a DO statement. Positions in the tree and in errors refer to `body`.
pub fn parse_plpgsql(body: &str) -> Result<PlBlock> {
    let mut parser = PlParser { sql: Parser::new(body)?, source: Arc::from(body) };
    parser.refuse_unsupported()?;
    let block = parser.block()?;
    parser.sql.eat(Tk::Semicolon);
    parser.sql.expect(Tk::End)?;
    Ok(block)
}

struct PlParser<'s> {
    sql: Parser<'s>,
    /// The body, shared by the SQL statements in it.
    source: Arc<str>,
}

impl PlParser<'_> {
    fn block(&mut self) -> Result<PlBlock> {
        self.sql.expect(Kw::Begin)?;
        let statements = self.statements()?;
        let mut handlers = Vec::new();
        if self.sql.eat_word("exception") {
            while handlers.is_empty() || self.sql.at(Kw::When) {
                handlers.push(self.handler()?);
            }
        }
        self.sql.expect(Kw::End)?;
        Ok(PlBlock { statements, handlers })
    }

    fn handler(&mut self) -> Result<PlHandler> {
        self.sql.expect(Kw::When)?;
        let mut conditions = vec![self.condition()?];
        while self.sql.eat(Kw::Or) {
            conditions.push(self.condition()?);
        }
        self.sql.expect(Kw::Then)?;
        Ok(PlHandler { conditions, statements: self.statements()? })
    }

    fn condition(&mut self) -> Result<PlCondition> {
        match self.sql.ident()?.name.as_str() {
            "others" => Ok(PlCondition::Others),
            "sqlstate" => self.sql.string().map(PlCondition::State),
            name => match SqlState::of_condition(name) {
                Some(state) => Ok(PlCondition::State(state.0.to_owned())),
                None => {
                    let message = format!("unrecognized exception condition \"{name}\"");
                    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
                }
            },
        }
    }

    fn statements(&mut self) -> Result<Vec<PlStatement>> {
        base::stack::check()?;
        let mut statements = Vec::new();
        while !TERMINATORS.iter().any(|word| self.sql.at_word(word)) {
            statements.push(self.statement()?);
            self.sql.expect(Tk::Semicolon)?;
        }
        Ok(statements)
    }

    fn refuse_unsupported(&self) -> Result<()> {
        let what = match UNSUPPORTED.iter().find(|word| self.sql.at_word(word)) {
            Some(word) => word.to_uppercase(),
            None if self.sql.at_offset(1, Tk::Assign) => "an assignment".to_owned(),
            None if self.sql.text() == "<<" => "a label".to_owned(),
            None => return Ok(()),
        };
        Err(unsupported(&what))
    }

    fn statement(&mut self) -> Result<PlStatement> {
        self.refuse_unsupported()?;
        if self.sql.at(Kw::Begin) {
            self.block().map(PlStatement::Block)
        } else if self.sql.eat(Kw::Null) {
            Ok(PlStatement::Null)
        } else if self.sql.eat_word("perform") {
            self.expression(&[]).map(PlStatement::Perform)
        } else if self.sql.eat(Kw::Execute) {
            let text = self.expression(&[Tk::Keyword(Kw::Into), Tk::Keyword(Kw::Using)])?;
            match self.sql.eat_one_of(&[(Kw::Into, "EXECUTE … INTO"), (Kw::Using, "EXECUTE … USING")]) {
                Some(form) => Err(unsupported(form)),
                None => Ok(PlStatement::Execute(text)),
            }
        } else if self.sql.eat_word("raise") {
            self.raise()
        } else if self.sql.eat(Kw::If) {
            self.conditional()
        } else {
            self.sql_statement().map(PlStatement::Sql)
        }
    }

    fn sql_statement(&mut self) -> Result<ParsedStatement> {
        let start = self.sql.pos();
        let ast = match self.sql.at_dml() {
            true => match self.sql.dml()? {
                Dml::Query(query) => without_into(query)?,
                change => Statement::Dml(change),
            },
            false => self.sql.statement()?,
        };
        Ok(self.parsed(ast, self.sql.text_since(start).to_owned()))
    }

    fn conditional(&mut self) -> Result<PlStatement> {
        let mut branches = Vec::new();
        while branches.is_empty() || self.sql.eat_word("elsif") || self.sql.eat_word("elseif") {
            let condition = self.expression(&[Tk::Keyword(Kw::Then)])?;
            self.sql.expect(Kw::Then)?;
            branches.push((condition, self.statements()?));
        }
        let otherwise = if self.sql.eat(Kw::Else) { self.statements()? } else { Vec::new() };
        self.sql.expect([Kw::End, Kw::If])?;
        Ok(PlStatement::If { branches, otherwise })
    }

    fn raise(&mut self) -> Result<PlStatement> {
        let level = LEVELS.into_iter().find(|(word, _)| self.sql.eat_word(word));
        if !self.sql.at(Tk::String) {
            return Err(unsupported("this form of RAISE"));
        }
        let (format, mut values) = (self.sql.string()?, Vec::new());
        while self.sql.eat(Tk::Comma) {
            values.push(self.expression(&[Tk::Comma, Tk::Keyword(Kw::Using)])?);
        }
        if self.sql.at(Kw::Using) {
            return Err(unsupported("RAISE … USING"));
        }
        Ok(PlStatement::Raise { level: level.map_or(RaiseLevel::Exception, |(_, level)| level), format, values })
    }

    /// The query that the tokens up to a semicolon, or up to one of `ends` outside brackets and CASE, make after `SELECT`.
    fn expression(&mut self, ends: &[Tk]) -> Result<ParsedStatement> {
        let (mut length, mut depth) = (0, 0_usize);
        loop {
            match self.sql.peek_at(length) {
                Tk::Semicolon | Tk::End | Tk::Error => break,
                kind if depth == 0 && ends.contains(&kind) => break,
                Tk::LParen | Tk::LBracket | Tk::Keyword(Kw::Case) => depth += 1,
                Tk::RParen | Tk::RBracket | Tk::Keyword(Kw::End) => depth = depth.saturating_sub(1),
                _ => {}
            }
            length += 1;
        }
        if length == 0 {
            return Err(self.sql.error_near("missing expression"));
        }
        let start = self.sql.pos();
        let mut inner = self.sql.split_off(Kw::Select, length)?;
        let query = inner.query()?;
        inner.expect(Tk::End)?;
        Ok(self.parsed(without_into(query)?, format!("SELECT {}", self.sql.text_since(start))))
    }

    fn parsed(&self, ast: Statement, text: String) -> ParsedStatement {
        ParsedStatement { ast, text, source: self.source.clone(), in_implicit_block: true }
    }
}

/// The query as a statement. In PL/pgSQL, INTO names a variable and not a new table.
fn without_into(mut query: Box<Query>) -> Result<Statement> {
    match query.take_into() {
        Some(into) => {
            Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("\"{}\" is not a known variable", into.name.dotted())))
        }
        None => Ok(Statement::Dml(Dml::Query(query))),
    }
}

fn unsupported(what: &str) -> SqlError {
    SqlError::unsupported(format!("{what} in a DO block"))
}
