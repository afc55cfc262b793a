//! PL/pgSQL: programs, blocks and the choice of a statement's production.
//!
//! The words of PL/pgSQL are no keywords of SQL, and most of them may name variables.

mod control;
mod cursor;
mod declare;
mod message;
mod scope;
mod sql;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use scope::{Scope, ScopeKind};

use crate::ast::{
    Ident, PlBlock, PlCondition, PlHandler, PlKind, PlPlace, PlProgram, PlQuery, PlRoutine, PlStatement, PlType,
    PlVariable,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

/// The words that never name a variable.
const RESERVED: &[&str] = &[
    "all", "begin", "by", "case", "declare", "else", "end", "for", "foreach", "from", "if", "in", "into", "loop",
    "not", "null", "or", "then", "to", "using", "when", "while",
];

/// The words that end a list of statements.
const TERMINATORS: &[&str] = &["end", "exception", "when", "elsif", "elseif", "else"];

/// Parses the body of a routine or of a DO statement. Positions in the tree and in errors refer to `body`.
pub fn parse_plpgsql(body: &str, routine: &PlRoutine) -> Result<PlProgram> {
    let mut parser = PlParser {
        sql: Parser::new(body)?,
        routine,
        source: Arc::from(body),
        variables: Vec::new(),
        queries: Vec::new(),
        places: Vec::new(),
        scopes: vec![Scope::new(Some(routine.name.clone()), ScopeKind::Other)],
        shadowing: Vec::new(),
        line: (0, 1),
    };
    for names in &routine.variables {
        let variable = parser.add_variable(names.last().map_or("", String::as_str), PlType::Given);
        names.iter().for_each(|name| parser.bind_name(name, variable));
    }
    let parsed = parser.options().and_then(|options| {
        let label = parser.label()?;
        let body = parser.block(label)?;
        parser.sql.eat(Tk::Semicolon);
        parser.sql.expect(Tk::End).map(|()| (options, body))
    });
    let ((conflict, print_strict_params), body) = parsed.map_err(|error| match error.fields().position {
        Some(_) => error,
        None => {
            let line = parser.current_line();
            error.add_context(format!("compilation of PL/pgSQL function \"{}\" near line {line}", routine.name))
        }
    })?;
    let PlParser { variables, queries, places, shadowing, source, .. } = parser;
    Ok(PlProgram { variables, queries, places, body, conflict, print_strict_params, shadowing, source })
}

struct PlParser<'s> {
    sql: Parser<'s>,
    routine: &'s PlRoutine,
    /// The body, shared by the SQL statements in it.
    source: Arc<str>,
    variables: Vec<PlVariable>,
    queries: Vec<PlQuery>,
    places: Vec<(u32, &'static str)>,
    /// The open scopes, with the innermost last.
    scopes: Vec<Scope>,
    shadowing: Vec<Ident>,
    /// A byte offset that the parser has already passed, and the line number at that offset.
    line: (usize, u32),
}

impl PlParser<'_> {
    fn current_line(&mut self) -> u32 {
        let offset = self.sql.token_at(0).start as usize;
        let breaks = self.source.as_bytes()[self.line.0..offset].iter().filter(|byte| **byte == b'\n').count();
        self.line = (offset, self.line.1 + breaks as u32);
        self.line.1
    }

    /// Records the line of the next token with a statement name, for the context of errors. Returns the index of the
    /// record.
    fn place(&mut self, name: &'static str) -> PlPlace {
        let line = self.current_line();
        self.places.push((line, name));
        self.places.len() - 1
    }

    fn expect_word(&mut self, word: &str) -> Result<()> {
        if self.sql.eat_word(word) { Ok(()) } else { self.sql.unexpected() }
    }

    fn at_name(&self) -> bool {
        self.sql.is_name_at(0, |_| true) && !RESERVED.iter().any(|word| self.sql.at_word(word))
    }

    /// Parses the name of a variable or a label.
    fn name(&mut self) -> Result<Ident> {
        if self.at_name() { self.sql.label() } else { self.sql.unexpected() }
    }

    /// Parses `#variable_conflict …` and `#print_strict_params …`.
    fn options(&mut self) -> Result<(Option<&'static str>, Option<bool>)> {
        let mut conflict = None;
        let mut print_strict_params = None;
        while self.sql.text() == "#" {
            self.sql.advance();
            if self.sql.eat_word("variable_conflict") {
                conflict = ["error", "use_variable", "use_column"].into_iter().find(|word| self.sql.eat_word(word));
                conflict.map_or_else(|| self.sql.unexpected(), |_| Ok(()))?;
            } else if self.sql.eat_word("print_strict_params") {
                print_strict_params = Some(match self.sql.label()?.name.as_str() {
                    "on" => true,
                    "off" => false,
                    other => {
                        return Err(SqlError::internal(format!("unrecognized print_strict_params option {other}")));
                    }
                });
            } else if self.sql.at_word("option") {
                return Err(SqlError::unsupported("#option dump"));
            } else {
                return self.sql.unexpected();
            }
        }
        Ok((conflict, print_strict_params))
    }

    /// Parses `[<<label>>]`.
    fn label(&mut self) -> Result<Option<String>> {
        if self.sql.text() != "<<" {
            return Ok(None);
        }
        self.sql.advance();
        let label = self.name()?;
        if self.sql.text() != ">>" {
            return self.sql.unexpected();
        }
        self.sql.advance();
        Ok(Some(label.name))
    }

    /// Closes the innermost scope. A label after END must match the label of that scope.
    fn end_scope(&mut self) -> Result<()> {
        let label = self.scopes.pop().and_then(|scope| scope.label);
        if !self.at_name() {
            return Ok(());
        }
        let Ident { name, pos, .. } = self.name()?;
        let message = match label {
            Some(label) if label == name => return Ok(()),
            Some(label) => format!("end label \"{name}\" differs from block's label \"{label}\""),
            None => format!("end label \"{name}\" specified for unlabeled block"),
        };
        Err(self.sql.syntax_error(pos, message))
    }

    fn block(&mut self, label: Option<String>) -> Result<PlStatement> {
        let place = self.place("statement block");
        self.scopes.push(Scope::new(label, ScopeKind::Block(place)));
        let variables = self.declarations()?;
        self.places[place].0 = self.current_line();
        self.sql.expect(Kw::Begin)?;
        let statements = self.statements()?;
        let mut handlers = Vec::new();
        let sqlstate = self.variables.len();
        if self.sql.eat_word("exception") {
            for name in ["sqlstate", "sqlerrm"] {
                let variable = self.declare_implicit(name, "text");
                self.variables[variable].constant = true;
            }
            while handlers.is_empty() || self.sql.at(Kw::When) {
                handlers.push(self.handler()?);
            }
        }
        self.sql.expect(Kw::End)?;
        self.end_scope()?;
        Ok(PlStatement { place, kind: PlKind::Block(PlBlock { variables, statements, handlers, sqlstate }) })
    }

    fn handler(&mut self) -> Result<PlHandler> {
        self.sql.expect(Kw::When)?;
        let mut conditions = Vec::new();
        while conditions.is_empty() || self.sql.eat(Kw::Or) {
            match self.name()?.name.as_str() {
                "others" => conditions.push(PlCondition::Others),
                "sqlstate" => conditions.push(PlCondition::State(self.sqlstate()?)),
                name => {
                    check_condition(name)?;
                    conditions.extend(
                        SqlState::of_condition(name).map(|state| PlCondition::State(state.as_str().to_owned())),
                    );
                }
            }
        }
        self.sql.expect(Kw::Then)?;
        Ok(PlHandler { conditions, statements: self.statements()? })
    }

    /// Parses the string after SQLSTATE.
    fn sqlstate(&mut self) -> Result<String> {
        let pos = self.sql.pos();
        let written = self.sql.text();
        let code = self.sql.string()?;
        if !SqlState::is_code(&code) {
            return Err(self.sql.syntax_error(pos, format!("invalid SQLSTATE code at or near \"{written}\"")));
        }
        Ok(code)
    }

    fn statements(&mut self) -> Result<Vec<PlStatement>> {
        alluvium_base::supervision::descend()?;
        let mut statements = Vec::new();
        while self.at_assignment() || !TERMINATORS.iter().any(|word| self.sql.at_word(word)) {
            statements.push(self.statement()?);
            self.sql.expect(Tk::Semicolon)?;
        }
        Ok(statements)
    }

    fn at_assignment(&self) -> bool {
        (self.at_name() || self.sql.at(Tk::Parameter))
            && matches!(self.sql.peek_at(1), Tk::Assign | Tk::Eq | Tk::LBracket | Tk::Dot)
    }

    fn statement(&mut self) -> Result<PlStatement> {
        let label = self.label()?;
        if self.sql.at(Kw::Begin) || self.sql.at(Kw::Declare) {
            return self.block(label);
        }
        if ["loop", "while", "for", "foreach"].iter().any(|word| self.sql.at_word(word)) && !self.at_assignment() {
            return self.any_loop(label);
        }
        if label.is_some() || !(self.sql.is_name_at(0, |_| true) || self.at_assignment()) {
            return self.sql.unexpected();
        }
        let word = if self.at_assignment() { ":=".to_owned() } else { self.sql.text().to_ascii_lowercase() };
        let (name, production): (_, fn(&mut Self) -> Result<PlKind>) = match word.as_str() {
            ":=" => ("assignment", Self::assignment),
            "null" => ("NULL", |parser| parser.sql.expect(Kw::Null).map(|()| PlKind::Null)),
            "if" => ("IF", Self::conditional),
            "case" => ("CASE", Self::case),
            "exit" => ("EXIT", Self::exit),
            "continue" => ("CONTINUE", Self::exit),
            "return" => ("RETURN", Self::any_return),
            "raise" => ("RAISE", Self::raise),
            "assert" => ("ASSERT", Self::assertion),
            "get" => ("GET DIAGNOSTICS", Self::diagnostics),
            "perform" => ("PERFORM", Self::perform),
            "execute" => ("EXECUTE", Self::execute),
            "call" => ("CALL", Self::call),
            "do" => ("DO", Self::call),
            "open" => ("OPEN", Self::open),
            "fetch" => ("FETCH", Self::fetch),
            "move" => ("MOVE", Self::fetch),
            "close" => ("CLOSE", Self::close),
            "commit" => ("COMMIT", Self::end_transaction),
            "rollback" => ("ROLLBACK", Self::end_transaction),
            _ => ("SQL statement", Self::sql_statement),
        };
        let place = self.place(name);
        let kind = production(self)?;
        self.places[place].1 = match kind {
            PlKind::ReturnNext(_) => "RETURN NEXT",
            PlKind::ReturnQuery(_) => "RETURN QUERY",
            PlKind::Diagnostics { stacked: true, .. } => "GET STACKED DIAGNOSTICS",
            _ => name,
        };
        Ok(PlStatement { place, kind })
    }

    fn end_transaction(&mut self) -> Result<PlKind> {
        let commit = self.sql.at(Kw::Commit);
        self.sql.advance();
        let mut chain = false;
        if self.sql.eat(Kw::And) {
            chain = !self.sql.eat(Kw::No);
            self.expect_word("chain")?;
        }
        Ok(PlKind::EndTransaction { commit, chain })
    }
}

/// Fails with 42704 unless `name` is a known condition name.
fn check_condition(name: &str) -> Result<()> {
    let unknown = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""));
    SqlState::of_condition(name).next().map(drop).ok_or_else(unknown)
}
