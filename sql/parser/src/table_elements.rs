//! Elements of CREATE TABLE that sqlparser does not read: `LIKE source INCLUDING …` among the columns, and options of identity
//! columns in any order.
//!
//! A LIKE travels as a column whose name no column can have: a NUL character, the source's name, another NUL and the options.

use sqlparser::ast::{Ident, ObjectName, ObjectNamePart};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

use super::rewrite::{is_word, keyword, word};

const MARK: char = '\0';

const LIKE_OPTIONS: &[&str] = &[
    "all",
    "comments",
    "compression",
    "constraints",
    "defaults",
    "generated",
    "identity",
    "indexes",
    "statistics",
    "storage",
];

/// `LIKE source { INCLUDING | EXCLUDING } option …`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableLike {
    /// What it is like.
    pub source: ObjectName,
    /// Options in lower case, each with whether it is included.
    pub options: Vec<(String, bool)>,
}

impl TableLike {
    /// Whether an option holds: the last one that names it or ALL decides.
    pub fn includes(&self, option: &str) -> bool {
        let found = self.options.iter().rev().find(|(name, _)| name == option || name == "all");
        found.is_some_and(|(_, included)| *included)
    }
}

/// The LIKE that a column's name carries.
pub fn table_like(column: &Ident) -> Option<TableLike> {
    let mut parts = column.value.strip_prefix(MARK)?.split(MARK);
    let options = parts.next_back()?;
    let source = parts.map(|part| ObjectNamePart::Identifier(Ident::with_quote('"', part))).collect();
    let options = options.split_whitespace().filter_map(|option| {
        Some(match option.strip_prefix('-') {
            Some(name) => (name.to_owned(), false),
            None => (option.strip_prefix('+')?.to_owned(), true),
        })
    });
    Some(TableLike { source: ObjectName(source), options: options.collect() })
}

/// The name of a column that a constraint's index only includes, from how `carry_included` writes it.
pub fn included_column(name: &str) -> Option<&str> {
    name.strip_prefix(MARK)
}

/// `UNIQUE (a) INCLUDE (b)`, also of a PRIMARY KEY: the included columns travel behind the key's, marked by a NUL character.
pub(super) fn carry_included(tokens: &mut Vec<TokenWithSpan>) {
    let mut at = 1;
    while at + 1 < tokens.len() {
        let is_clause = tokens[at - 1].token == Token::RParen
            && is_word(tokens.get(at), "include")
            && tokens[at + 1].token == Token::LParen;
        if !is_clause {
            at += 1;
            continue;
        }
        for token in &mut tokens[at + 2..] {
            match &mut token.token {
                Token::Word(word) => {
                    let name = if word.quote_style.is_some() { word.value.clone() } else { word.value.to_lowercase() };
                    *word =
                        Word { value: format!("{MARK}{name}"), quote_style: Some('"'), keyword: Keyword::NoKeyword };
                }
                Token::RParen => break,
                _ => {}
            }
        }
        tokens.drain(at..=at + 1);
        tokens[at - 1].token = Token::Comma;
    }
}

/// Rewrites the elements of a CREATE TABLE.
pub(super) fn rewrite(tokens: &mut Vec<TokenWithSpan>) {
    let (mut at, mut depth) = (0, 0usize);
    while at < tokens.len() {
        match &tokens[at].token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            // What follows is a query.
            Token::Word(_) if depth == 0 && keyword(tokens.get(at)) == Keyword::AS => return,
            Token::Word(_)
                if depth == 1
                    && keyword(tokens.get(at)) == Keyword::LIKE
                    && matches!(tokens[at - 1].token, Token::LParen | Token::Comma) =>
            {
                carry_like(tokens, at);
            }
            Token::Word(_)
                if depth == 1
                    && is_word(tokens.get(at), "identity")
                    && matches!(tokens.get(at + 1).map(|token| &token.token), Some(Token::LParen)) =>
            {
                order_identity_options(tokens, at + 2);
            }
            _ => {}
        }
        at += 1;
    }
}

fn carry_like(tokens: &mut Vec<TokenWithSpan>, like: usize) {
    let (mut at, mut name) = (like + 1, String::new());
    while let Some(Token::Word(part)) = tokens.get(at).map(|token| &token.token) {
        name.push(MARK);
        name.push_str(&if part.quote_style.is_some() { part.value.clone() } else { part.value.to_lowercase() });
        at += 1;
        if !matches!(tokens.get(at).map(|token| &token.token), Some(Token::Period)) {
            break;
        }
        at += 1;
    }
    name.push(MARK);
    while let Some(sign) = match () {
        () if is_word(tokens.get(at), "including") => Some('+'),
        () if is_word(tokens.get(at), "excluding") => Some('-'),
        () => None,
    } {
        let Some(Token::Word(option)) = tokens.get(at + 1).map(|token| &token.token) else { return };
        if !LIKE_OPTIONS.iter().any(|known| is_word(tokens.get(at + 1), known)) {
            break;
        }
        name.push_str(&format!(" {sign}{}", option.value.to_lowercase()));
        at += 2;
    }
    let span = tokens[like].span;
    let name = Word { value: name, quote_style: Some('"'), keyword: Keyword::NoKeyword };
    let column = [Token::Word(name), word("text", Keyword::TEXT)];
    tokens.splice(like..at, column.map(|token| TokenWithSpan { token, span }));
}

/// Brings sequence options into the order in which sqlparser reads them; `start` is behind the parenthesis.
fn order_identity_options(tokens: &mut [TokenWithSpan], start: usize) {
    let length = tokens[start..].iter().position(|token| token.token == Token::RParen).unwrap_or(0);
    let options = &mut tokens[start..start + length];
    let words = ["increment", "minvalue", "maxvalue", "start", "cache", "cycle"];
    let rank = |at: usize| words.iter().position(|word| is_word(options.get(at), word));
    let mut clauses: Vec<(usize, Vec<TokenWithSpan>)> = Vec::new();
    for (at, token) in options.iter().enumerate() {
        let begins = if is_word(Some(token), "no") { rank(at + 1) } else { rank(at) };
        let after_no = at > 0 && is_word(options.get(at - 1), "no");
        match (begins, clauses.last_mut()) {
            (Some(rank), _) if !after_no => clauses.push((rank, vec![token.clone()])),
            (_, Some((_, clause))) => clause.push(token.clone()),
            // Something else: sqlparser says what is wrong with it.
            (_, None) => return,
        }
    }
    clauses.sort_by_key(|(rank, _)| *rank);
    for (place, token) in options.iter_mut().zip(clauses.into_iter().flat_map(|(_, clause)| clause)) {
        *place = token;
    }
}
