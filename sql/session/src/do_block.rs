//! DO: blocks of PL/pgSQL as migrations write them: SQL statements, IF, PERFORM, EXECUTE, RAISE, and EXCEPTION. Variables and
//! loops are 0A000.

use std::sync::Arc;

use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use super::portal::Portal;
use super::{Fetched, Format, RowSink, Session, Severity};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::parser::byte_offset;
use crate::plan::OutputColumn;
use crate::store::StatementOutcome;
use crate::types::{Datum, text};

/// `BEGIN … EXCEPTION … END`
struct Block {
    steps: Vec<Step>,
    /// What each WHEN names, and what is done then.
    handlers: Vec<(Vec<Condition>, Vec<Step>)>,
}

enum Step {
    /// `NULL;`
    Nothing,
    /// A statement; whether its rows are to be dropped (PERFORM).
    Sql(String, bool),
    /// EXECUTE: an expression that gives a statement.
    Execute(String),
    /// RAISE: the severity, the text, and an expression for each `%` in it.
    Raise(Severity, String, Vec<String>),
    /// Conditions with what is done under the first one that is true, and ELSE.
    If(Vec<(String, Vec<Step>)>, Vec<Step>),
    Block(Block),
}

/// What an exception handler takes.
enum Condition {
    Others,
    State(String),
}

impl Condition {
    /// `others` leaves out what the user has asked for; a code ending in 000 is a whole class.
    fn takes(&self, state: SqlState) -> bool {
        match self {
            Condition::Others => state != SqlState::QUERY_CANCELED,
            Condition::State(code) => match code.strip_suffix("000") {
                Some(class) => state.0.starts_with(class),
                None => state.0 == code,
            },
        }
    }
}

/// What ends a list of steps.
const ENDS: &[&str] = &["end", "exception", "when", "elsif", "elseif", "else"];

/// What PL/pgSQL has beyond this.
const OTHERS: &[&str] = &[
    "declare", "for", "foreach", "while", "loop", "case", "return", "open", "fetch", "move", "close", "get", "exit",
    "continue", "assert", "commit", "rollback", "call",
];

struct Reader<'a> {
    text: &'a str,
    tokens: Vec<TokenWithSpan>,
    at: usize,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str) -> Result<Self> {
        let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location();
        let mut tokens = tokens.map_err(|error| SqlError::new(SqlState::SYNTAX_ERROR, error.message))?;
        tokens.retain(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF));
        Ok(Self { text, tokens, at: 0 })
    }

    fn token(&self) -> Option<&Token> {
        self.tokens.get(self.at).map(|token| &token.token)
    }

    /// The next word, folded; empty where none comes.
    fn word(&self) -> String {
        match self.token() {
            Some(Token::Word(word)) if word.quote_style.is_none() => word.value.to_lowercase(),
            _ => String::new(),
        }
    }

    fn take(&mut self, word: &str) -> bool {
        let found = self.word() == word;
        self.at += usize::from(found);
        found
    }

    fn expect(&mut self, word: &str) -> Result<()> {
        if self.take(word) { Ok(()) } else { Err(self.error()) }
    }

    fn semicolon(&mut self) -> Result<()> {
        if self.token() != Some(&Token::SemiColon) {
            return Err(self.error());
        }
        self.at += 1;
        Ok(())
    }

    fn error(&self) -> SqlError {
        let message = match self.token() {
            Some(token) => format!("syntax error at or near \"{token}\""),
            None => "syntax error at end of input".to_owned(),
        };
        SqlError::new(SqlState::SYNTAX_ERROR, message)
    }

    /// The text up to one of some tokens outside of parentheses and CASE, which stays.
    fn until(&mut self, ends: impl Fn(&Token) -> bool) -> Result<String> {
        let (start, mut depth) = (self.at, 0i32);
        while let Some(token) = self.token() {
            if depth == 0 && ends(token) {
                break;
            }
            depth += match token {
                Token::LParen => 1,
                Token::RParen => -1,
                _ => match self.word().as_str() {
                    "case" => 1,
                    "end" => -1,
                    _ => 0,
                },
            };
            self.at += 1;
        }
        if self.token().is_none() || self.at == start {
            return Err(self.error());
        }
        let (first, last) = (&self.tokens[start].span, &self.tokens[self.at - 1].span);
        Ok(self.text[byte_offset(self.text, first.start)..byte_offset(self.text, last.end)].to_owned())
    }

    fn until_word(&mut self, word: &str) -> Result<String> {
        let text = self.until(|token| matches!(token, Token::Word(found) if found.value.eq_ignore_ascii_case(word)))?;
        self.expect(word)?;
        Ok(text)
    }

    fn until_semicolon(&mut self) -> Result<String> {
        let text = self.until(|token| *token == Token::SemiColon)?;
        self.semicolon()?;
        Ok(text)
    }

    /// What follows BEGIN, up to the word behind its END.
    fn block(&mut self) -> Result<Block> {
        crate::stack::check()?;
        let steps = self.steps()?;
        let mut handlers = Vec::new();
        if self.take("exception") {
            while self.take("when") {
                let mut conditions = vec![self.condition()?];
                while self.take("or") {
                    conditions.push(self.condition()?);
                }
                self.expect("then")?;
                handlers.push((conditions, self.steps()?));
            }
        }
        self.expect("end")?;
        Ok(Block { steps, handlers })
    }

    fn condition(&mut self) -> Result<Condition> {
        let name = self.word();
        self.at += 1;
        if name == "sqlstate"
            && let Some(Token::SingleQuotedString(code)) = self.token()
        {
            let code = code.clone();
            self.at += 1;
            return Ok(Condition::State(code));
        }
        if name == "others" {
            return Ok(Condition::Others);
        }
        let state = SqlState::of_condition(&name).ok_or_else(|| {
            let message = format!("unrecognized exception condition \"{name}\"");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })?;
        Ok(Condition::State(state.0.to_owned()))
    }

    fn steps(&mut self) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        while !ENDS.contains(&self.word().as_str()) {
            steps.push(self.step()?);
        }
        Ok(steps)
    }

    fn step(&mut self) -> Result<Step> {
        let word = self.word();
        let assigns = self.tokens.get(self.at + 1).is_some_and(|token| token.token == Token::Assignment);
        if OTHERS.contains(&word.as_str()) || assigns {
            let what = if assigns { "an assignment".to_owned() } else { word.to_uppercase() };
            return Err(SqlError::unsupported(format!("{what} in a DO block")));
        }
        match word.as_str() {
            "begin" => {
                self.at += 1;
                let block = self.block()?;
                self.semicolon()?;
                Ok(Step::Block(block))
            }
            "null" => {
                self.at += 1;
                self.semicolon()?;
                Ok(Step::Nothing)
            }
            "perform" => {
                self.at += 1;
                Ok(Step::Sql(format!("SELECT {}", self.until_semicolon()?), true))
            }
            "execute" => {
                self.at += 1;
                Ok(Step::Execute(self.until_semicolon()?))
            }
            "raise" => {
                self.at += 1;
                self.raise()
            }
            "if" => {
                self.at += 1;
                self.conditional()
            }
            _ => Ok(Step::Sql(self.until_semicolon()?, false)),
        }
    }

    fn conditional(&mut self) -> Result<Step> {
        let mut branches = vec![(self.until_word("then")?, self.steps()?)];
        while self.take("elsif") || self.take("elseif") {
            branches.push((self.until_word("then")?, self.steps()?));
        }
        let otherwise = if self.take("else") { self.steps()? } else { Vec::new() };
        self.expect("end")?;
        self.expect("if")?;
        self.semicolon()?;
        Ok(Step::If(branches, otherwise))
    }

    fn raise(&mut self) -> Result<Step> {
        let severity = match self.word().as_str() {
            "debug" | "log" | "info" | "notice" => Severity::Notice,
            "warning" => Severity::Warning,
            _ => Severity::Error,
        };
        if matches!(self.token(), Some(Token::Word(_))) {
            self.at += 1;
        }
        let Some(Token::SingleQuotedString(format)) = self.token() else {
            return Err(SqlError::unsupported("this form of RAISE in a DO block"));
        };
        let format = format.clone();
        self.at += 1;
        let mut values = Vec::new();
        while self.token() == Some(&Token::Comma) {
            self.at += 1;
            values.push(self.until(|token| matches!(token, Token::Comma | Token::SemiColon))?);
        }
        if self.word() == "using" {
            return Err(SqlError::unsupported("RAISE … USING in a DO block"));
        }
        self.semicolon()?;
        Ok(Step::Raise(severity, format, values))
    }
}

/// Keeps the first value of the first row, as text.
#[derive(Default)]
struct FirstValue {
    rows: u64,
    value: Option<String>,
}

impl RowSink for FirstValue {
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], _: &[Format], eval: &EvalContext) -> Result<bool> {
        if self.rows == 0
            && let (Some(value), Some(column)) = (row.first().filter(|value| !value.is_null()), columns.first())
        {
            self.value = Some(text::to_string(value, column.data_type, eval)?);
        }
        self.rows += 1;
        Ok(true)
    }
}

impl Session {
    /// Runs the body of a DO statement.
    pub(super) fn run_do(&mut self, body: &str) -> Result<()> {
        let mut reader = Reader::new(body)?;
        if reader.word() == "declare" {
            return Err(SqlError::unsupported("DECLARE in a DO block"));
        }
        reader.expect("begin")?;
        let block = reader.block()?;
        if reader.token() == Some(&Token::SemiColon) {
            reader.at += 1;
        }
        match reader.token() {
            None => self.run_block(&block),
            Some(_) => Err(reader.error()),
        }
    }

    fn run_block(&mut self, block: &Block) -> Result<()> {
        if block.handlers.is_empty() {
            return self.run_steps(&block.steps);
        }
        let error = match self.undoable(|session| session.run_steps(&block.steps)) {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        let takes = |conditions: &[Condition]| conditions.iter().any(|condition| condition.takes(error.state()));
        match block.handlers.iter().find(|(conditions, _)| takes(conditions)) {
            Some((_, steps)) => self.run_steps(steps),
            None => Err(error),
        }
    }

    fn run_steps(&mut self, steps: &[Step]) -> Result<()> {
        steps.iter().try_for_each(|step| self.run_step(step))
    }

    fn run_step(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Nothing => Ok(()),
            Step::Sql(text, drops_rows) => {
                let found = self.run_inner(text)?;
                if found.rows > 0 && !drops_rows {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, "query has no destination for result data")
                        .with_hint("If you want to discard the results of a SELECT, use PERFORM instead."));
                }
                Ok(())
            }
            Step::Execute(expression) => match self.value_of(expression)? {
                Some(text) => self.run_inner(&text).map(drop),
                None => {
                    let message = "query string argument of EXECUTE is null";
                    Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
                }
            },
            Step::Raise(severity, format, values) => {
                let mut message = String::new();
                let mut values = values.iter();
                let mut parts = format.split('%');
                message.push_str(parts.next().unwrap_or_default());
                for part in parts {
                    let value = values.next().map(|value| self.value_of(value)).transpose()?;
                    message.push_str(&value.flatten().unwrap_or_else(|| "<NULL>".to_owned()));
                    message.push_str(part);
                }
                match severity {
                    Severity::Error | Severity::Fatal => Err(SqlError::new(SqlState::RAISE_EXCEPTION, message)),
                    severity => {
                        let state = match severity {
                            Severity::Warning => SqlState::WARNING,
                            _ => SqlState::SUCCESSFUL_COMPLETION,
                        };
                        self.notify(*severity, SqlError::new(state, message));
                        Ok(())
                    }
                }
            }
            Step::If(branches, otherwise) => {
                for (condition, steps) in branches {
                    if self.value_of(&format!("({condition})::boolean"))?.as_deref() == Some("t") {
                        return self.run_steps(steps);
                    }
                }
                self.run_steps(otherwise)
            }
            Step::Block(block) => self.run_block(block),
        }
    }

    fn value_of(&mut self, expression: &str) -> Result<Option<String>> {
        self.run_inner(&format!("SELECT {expression}")).map(|found| found.value)
    }

    /// Runs statements inside of another one.
    fn run_inner(&mut self, text: &str) -> Result<FirstValue> {
        let mut found = FirstValue::default();
        for mut parsed in self.parse_script(text)? {
            parsed.in_implicit_block = true;
            let prepared = Arc::new(self.prepare_parsed(Some(parsed), &[])?);
            // A DO inside of a DO has a portal of its own.
            let name = format!("\0inner {}", self.portals.len());
            self.portals.insert(name.clone(), Portal::new(prepared, Arc::from([]), Vec::new()));
            let ended = loop {
                match self.fetch(&name, &mut u64::MAX.clone(), &mut found) {
                    Ok(Fetched::Paused) => {}
                    Ok(Fetched::Complete(_) | Fetched::Empty | Fetched::Suspended) => break Ok(()),
                    Ok(Fetched::CopyIn { .. } | Fetched::CopyOut { .. }) => {
                        break Err(SqlError::unsupported("COPY to or from the client in a DO block"));
                    }
                    Err(error) => break Err(error),
                }
            };
            self.portals.remove(&name);
            ended?;
        }
        Ok(found)
    }

    /// Runs a part of a statement. What it has done is taken back if it fails, and the transaction goes on.
    fn undoable(&mut self, run: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let transaction = self.transaction()?;
        let settings = self.context.settings.lock().clone();
        let (catalog_mark, constraints_mark) = (self.context.catalog_mark(), self.deferred.mark());
        let savepoint = transaction.savepoint();
        let result = run(self);
        if result.is_err() {
            transaction.end_statement(StatementOutcome::Discard);
            transaction.rollback_to(savepoint);
            self.context.settings.lock().rollback_to(&settings);
            self.context.rollback_catalog_to(catalog_mark);
            self.deferred.rollback_to(constraints_mark);
        }
        transaction.release(savepoint);
        result
    }
}
