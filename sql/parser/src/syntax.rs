//! Postgres' DDL that the SQL parser does not know: roles, databases, ALTER SEQUENCE, GRANT and some ALTERs.
//!
//! The parser asks [`carrier`] first. A statement that is ours travels on as a `PRAGMA` node with its text
//! inside (no Postgres statement becomes one), and is read here when it is run. `Words` is all the grammar
//! needs: every statement is a head and a list of clauses.

use sqlparser::ast::{DollarQuotedString, Ident, ObjectName, ObjectNamePart, Statement, Value};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, Tokenizer, Word};

use crate::error::{Result, SqlError, SqlState};

/// Name of the carrying node.
const CARRIER: &str = "alluvium_ddl";

/// Kinds of objects that cannot be created yet.
pub const ABSENT_KINDS: &[&str] = &[
    "aggregate",
    "event trigger",
    "foreign data wrapper",
    "foreign table",
    "function",
    "policy",
    "procedure",
    "publication",
    "routine",
    "rule",
    "server",
    "statistics",
    "subscription",
    "trigger",
];

/// Commands whose name is a single word.
const MAINTENANCE: &[&str] = &["vacuum", "analyze", "analyse", "reindex"];

/// The statement of this text, if it is one of ours.
pub fn carrier(text: &str) -> Option<Statement> {
    let first = text.split(|char: char| !char.is_ascii_alphabetic()).next().unwrap_or_default();
    let verbs = ["create", "alter", "drop", "comment", "grant", "revoke", "reassign", "refresh"];
    if !verbs.iter().chain(MAINTENANCE).any(|verb| first.eq_ignore_ascii_case(verb)) {
        return None;
    }
    let words = Words::new(text).ok()?;
    if !is_ours(&words) {
        return None;
    }
    Some(Statement::Pragma {
        name: ObjectName(vec![ObjectNamePart::Identifier(Ident::new(CARRIER))]),
        value: Some(Value::SingleQuotedString(text.to_owned()).into()),
        is_eq: false,
    })
}

/// The text in a carrying node.
pub fn carried(statement: &Statement) -> Option<&str> {
    let Statement::Pragma { name, value: Some(value), .. } = statement else { return None };
    match &value.value {
        Value::SingleQuotedString(text) if name.to_string() == CARRIER => Some(text),
        _ => None,
    }
}

/// The command tag of a carried statement's first words, for read-only refusals and logs.
pub fn head(text: &str) -> String {
    let words: Vec<String> = text.split_whitespace().take(3).map(str::to_uppercase).collect();
    if MAINTENANCE.iter().any(|verb| words.first().is_some_and(|first| first.eq_ignore_ascii_case(verb))) {
        return words[0].clone();
    }
    let length = if words.get(1).is_some_and(|word| word == "MATERIALIZED") { 3 } else { 2 };
    words[..words.len().min(length)].join(" ")
}

fn is_ours(words: &Words) -> bool {
    let kinds = ["role", "user", "group", "database", "sequence", "extension", "type", "domain"];
    let second = |list: &[&str]| list.iter().any(|word| words.is_at(1, word));
    match () {
        () if words.is_at(0, "create") => {
            second(&kinds)
                || second(&["temp", "temporary", "unlogged"]) && words.is_at(2, "sequence")
                || second(&["schema"])
                    && (3..words.tokens.len()).any(|at| words.is_at(at, "create") || words.is_at(at, "grant"))
        }
        () if words.is_at(0, "alter") && second(&["table"]) => {
            words.contains(&["set", "schema"])
                || words.contains(&["drop", "identity"])
                || (2..words.tokens.len()).any(|at| {
                    let column = at + 1 + usize::from(words.is_at(at + 1, "column"));
                    words.is_at(at, "alter") && words.alters_identity_at(column + 1)
                })
                || words.contains(&["sequence", "name"])
                || words.contains(&["set", "statistics"])
                || words.contains(&["set", "storage"])
                || words.contains(&["set", "logged"])
                || words.contains(&["set", "unlogged"])
                || (3..words.tokens.len()).any(|at| words.changes_options_at(at))
                || words.contains(&["add", "generated"])
                || words.contains(&["drop", "expression"])
                || words.contains(&["alter", "constraint"])
                || words.contains(&["using", "index"])
        }
        () if words.is_at(0, "alter") => second(&kinds) || second(&["view", "materialized", "index", "default"]),
        () if words.is_at(0, "drop") => {
            let mut absent = ABSENT_KINDS.iter().map(|kind| kind.split(' ').collect::<Vec<_>>());
            second(&["role", "user", "group", "database", "extension", "type", "domain", "owned"])
                || words.are_at(1, &["index", "concurrently"])
                || absent.any(|kind| words.are_at(1, &kind) && words.are_at(1 + kind.len(), &["if", "exists"]))
        }
        () if words.is_at(0, "comment") => {
            ["constraint", "extension", "type", "domain"].iter().any(|kind| words.is_at(2, kind))
        }
        () if MAINTENANCE.iter().any(|verb| words.is_at(0, verb)) => true,
        () if words.is_at(0, "refresh") => second(&["materialized"]),
        () => words.is_at(0, "grant") || words.is_at(0, "revoke") || second(&["owned"]),
    }
}

/// Cuts a statement's text before each token outside of parentheses that `begins` takes.
pub fn cut(text: &str, begins: impl Fn(&Token) -> bool) -> Result<Vec<&str>> {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location();
    let tokens = tokens.map_err(|error| SqlError::new(SqlState::SYNTAX_ERROR, error.message))?;
    let (mut depth, mut start, mut pieces) = (0usize, 0, Vec::new());
    for token in &tokens {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ if depth == 0 && begins(&token.token) => {
                let at = crate::parser::byte_offset(text, token.span.start);
                pieces.push(&text[start..at]);
                start = at;
            }
            _ => {}
        }
    }
    pieces.push(&text[start..]);
    Ok(pieces)
}

/// Whether a token is one of these keywords.
pub fn is_keyword(token: &Token, words: &[&str]) -> bool {
    matches!(token, Token::Word(Word { value, quote_style: None, .. })
        if words.iter().any(|word| value.eq_ignore_ascii_case(word)))
}

/// The tokens of a statement, read one by one.
pub struct Words {
    tokens: Vec<Token>,
    at: usize,
}

impl Words {
    pub fn new(text: &str) -> Result<Self> {
        let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize();
        let mut tokens = tokens.map_err(|error| SqlError::new(SqlState::SYNTAX_ERROR, error.message))?;
        tokens.retain(|token| !matches!(token, Token::Whitespace(_) | Token::SemiColon));
        Ok(Self { tokens, at: 0 })
    }

    fn is_at(&self, at: usize, word: &str) -> bool {
        matches!(self.tokens.get(at), Some(Token::Word(Word { value, quote_style: None, .. }))
            if value.eq_ignore_ascii_case(word))
    }

    fn are_at(&self, at: usize, words: &[&str]) -> bool {
        words.iter().enumerate().all(|(next, word)| self.is_at(at + next, word))
    }

    fn contains(&self, words: &[&str]) -> bool {
        (0..self.tokens.len()).any(|at| self.are_at(at, words))
    }

    pub fn is_end(&self) -> bool {
        self.at >= self.tokens.len()
    }

    /// Whether a change of an identity column comes next: RESTART, or SET with an option of its sequence.
    pub fn alters_identity(&self) -> bool {
        self.alters_identity_at(self.at)
    }

    fn alters_identity_at(&self, at: usize) -> bool {
        let options = ["generated", "increment", "start", "minvalue", "maxvalue", "no", "cache", "cycle"];
        self.is_at(at, "restart") || self.is_at(at, "set") && options.iter().any(|option| self.is_at(at + 1, option))
    }

    /// Whether `SET (` or `RESET (` stands here, and not a referenced table of that name.
    fn changes_options_at(&self, at: usize) -> bool {
        (self.is_at(at, "set") || self.is_at(at, "reset"))
            && self.tokens.get(at + 1) == Some(&Token::LParen)
            && !self.is_at(at - 1, "references")
            && self.tokens[at - 1] != Token::Period
    }

    /// Takes a final `SET (…)` or `RESET (…)`: the options, and whether they are reset.
    pub fn changed_options(&mut self) -> Result<Option<(Vec<String>, bool)>> {
        if !self.changes_options_at(self.at) {
            return Ok(None);
        }
        let reset = self.take_any(&["set", "reset"]) == Some("reset");
        let options = self.options(reset)?;
        self.expect_end()?;
        Ok(Some((options, reset)))
    }

    /// Whether the next word is this keyword, which stays.
    pub fn peek(&self, word: &str) -> bool {
        self.is_at(self.at, word)
    }

    /// Takes keywords when all of them come next.
    pub fn take(&mut self, words: &[&str]) -> bool {
        let found = self.are_at(self.at, words);
        if found {
            self.at += words.len();
        }
        found
    }

    /// Takes a keyword of GRANT or REVOKE if a name follows it. Otherwise the word is a name itself.
    pub fn take_before_name(&mut self, word: &str) -> bool {
        let next = self.tokens.get(self.at + 1);
        next.is_some_and(|next| matches!(next, Token::Word(_)) && !is_keyword(next, &["to", "from"]))
            && self.take(&[word])
    }

    /// Takes one of several keywords.
    pub fn take_any<'w>(&mut self, words: &[&'w str]) -> Option<&'w str> {
        words.iter().find(|word| self.take(&[word])).copied()
    }

    /// Takes keywords, or 42601.
    pub fn expect(&mut self, words: &[&str]) -> Result<()> {
        words.iter().try_for_each(|word| if self.take(&[word]) { Ok(()) } else { Err(self.error()) })
    }

    pub fn expect_end(&self) -> Result<()> {
        if self.is_end() { Ok(()) } else { Err(self.error()) }
    }

    /// Whether this punctuation mark comes next; it stays.
    pub fn peek_token(&self, token: &Token) -> bool {
        self.tokens.get(self.at) == Some(token)
    }

    /// Takes a punctuation mark.
    pub fn take_token(&mut self, token: &Token) -> bool {
        let found = self.tokens.get(self.at) == Some(token);
        self.at += usize::from(found);
        found
    }

    /// Takes a punctuation mark, or 42601.
    pub fn expect_token(&mut self, token: &Token) -> Result<()> {
        if self.take_token(token) { Ok(()) } else { Err(self.error()) }
    }

    /// The value of an option: a string, a signed number or a word.
    pub fn option_value(&mut self) -> Result<String> {
        let sign = if self.take_token(&Token::Minus) { "-" } else { "" };
        match self.tokens.get(self.at) {
            Some(Token::Number(digits, _)) => {
                self.at += 1;
                Ok(format!("{sign}{digits}"))
            }
            _ if sign.is_empty() => self.string().or_else(|_| self.name()),
            _ => Err(self.error()),
        }
    }

    /// The next name, folded unless quoted.
    pub fn name(&mut self) -> Result<String> {
        match self.tokens.get(self.at) {
            Some(Token::Word(word)) => {
                let mut name = if word.quote_style.is_some() { word.value.clone() } else { word.value.to_lowercase() };
                super::truncate_name(&mut name);
                self.at += 1;
                Ok(name)
            }
            _ => Err(self.error()),
        }
    }

    /// A dotted name.
    pub fn qualified(&mut self) -> Result<ObjectName> {
        let mut parts = Vec::new();
        loop {
            parts.push(ObjectNamePart::Identifier(Ident::with_quote('"', self.name()?)));
            if !self.take_token(&Token::Period) {
                return Ok(ObjectName(parts));
            }
        }
    }

    /// What has not been read, as text.
    pub fn rest(&mut self) -> String {
        // Tokens print without their escapes.
        let text = |token: &Token| match token {
            Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => {
                format!("'{}'", text.replace('\'', "''"))
            }
            Token::Word(Word { value, quote_style: Some(_), .. }) => format!("\"{}\"", value.replace('"', "\"\"")),
            other => other.to_string(),
        };
        let rest: Vec<_> = self.tokens[self.at..].iter().map(text).collect();
        self.at = self.tokens.len();
        rest.join(" ")
    }

    /// Names with commas between.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take_token(&Token::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// The text of each item between parentheses, in lower case; `None`: there are no parentheses.
    pub fn items(&mut self) -> Result<Option<Vec<String>>> {
        if !self.take_token(&Token::LParen) {
            return Ok(None);
        }
        let (mut items, mut depth) = (vec![String::new()], 0usize);
        while let Some(token) = self.tokens.get(self.at) {
            self.at += 1;
            let item = items.last_mut().ok_or_else(|| SqlError::internal("a list begins with an item"))?;
            match token {
                Token::RParen if depth == 0 => {
                    items.retain(|item| !item.is_empty());
                    return Ok(Some(items));
                }
                Token::Comma if depth == 0 => items.push(String::new()),
                token => {
                    depth = depth + usize::from(*token == Token::LParen) - usize::from(*token == Token::RParen);
                    if matches!(token, Token::Word(_)) && !item.is_empty() && !item.ends_with(['.', '(']) {
                        item.push(' ');
                    }
                    item.push_str(&token.to_string().to_lowercase());
                }
            }
        }
        Err(self.error())
    }

    /// A signed integer.
    pub fn integer(&mut self) -> Result<i64> {
        let start = self.at;
        let negative = self.take_token(&Token::Minus);
        if !negative {
            self.take_token(&Token::Plus);
        }
        match self.tokens.get(self.at) {
            Some(Token::Number(text, _)) => {
                let signed = if negative { format!("-{text}") } else { text.clone() };
                self.at += 1;
                signed.parse().map_err(|_| {
                    let message = format!("value \"{signed}\" is out of range for type bigint");
                    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
                })
            }
            _ => {
                self.at = start;
                Err(self.error())
            }
        }
    }

    /// Whether a number comes next.
    pub fn peeks_number(&self) -> bool {
        matches!(self.tokens.get(self.at), Some(Token::Number(..) | Token::Minus | Token::Plus))
    }

    /// A string literal.
    pub fn string(&mut self) -> Result<String> {
        match self.tokens.get(self.at) {
            Some(
                Token::SingleQuotedString(text)
                | Token::EscapedStringLiteral(text)
                | Token::DollarQuotedString(DollarQuotedString { value: text, .. }),
            ) => {
                let text = text.clone();
                self.at += 1;
                Ok(text)
            }
            _ => Err(self.error()),
        }
    }

    /// `(name = value, …)`, each as `name=value`; with `names_only` the names alone.
    pub fn options(&mut self, names_only: bool) -> Result<Vec<String>> {
        if !self.take_token(&Token::LParen) {
            return Err(self.error());
        }
        let options = self.list(|words| {
            let mut name = words.name()?;
            if words.take_token(&Token::Period) {
                name = format!("{name}.{}", words.name()?);
            }
            if names_only {
                return Ok(name);
            }
            let value = if words.take_token(&Token::Eq) { words.option_value()? } else { "true".to_owned() };
            Ok(format!("{name}={value}"))
        })?;
        if self.take_token(&Token::RParen) { Ok(options) } else { Err(self.error()) }
    }

    /// A word, a string or a signed number, as text.
    pub fn value(&mut self) -> Result<String> {
        if !self.peeks_number() {
            return self.string().or_else(|_| self.name());
        }
        let negative = !self.take_token(&Token::Plus) && self.take_token(&Token::Minus);
        let Some(Token::Number(digits, _)) = self.tokens.get(self.at) else { return Err(self.error()) };
        self.at += 1;
        Ok(if negative { format!("-{digits}") } else { digits.clone() })
    }

    /// 42601 at the next token.
    pub fn error(&self) -> SqlError {
        let message = match self.tokens.get(self.at) {
            Some(token) => format!("syntax error at or near \"{token}\""),
            None => "syntax error at end of input".to_owned(),
        };
        SqlError::new(SqlState::SYNTAX_ERROR, message)
    }
}
