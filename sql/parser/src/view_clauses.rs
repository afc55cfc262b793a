//! Clauses of CREATE VIEW that sqlparser does not read: WITH CHECK OPTION and WITH [NO] DATA behind the query, RECURSIVE, and
//! a materialized view's access method and tablespace.

use sqlparser::ast::{CreateTableOptions, CreateView, Expr, Ident, SqlOption, Value};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::rewrite::{is_word, keyword, word};

/// What stood behind the query of a CREATE VIEW.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ending {
    no_data: bool,
    /// `local` or `cascaded`.
    check_option: Option<&'static str>,
}

/// Whether a CREATE MATERIALIZED VIEW was written WITH NO DATA. It stands in a field that only Redshift's views have.
pub fn has_no_data(create: &CreateView) -> bool {
    create.with_no_schema_binding
}

impl Ending {
    /// Puts it into the tree: the check option is one of the view's options.
    pub fn apply(self, view: &mut CreateView) {
        view.with_no_schema_binding = self.no_data;
        let Some(check) = self.check_option else { return };
        let value = Expr::Value(Value::SingleQuotedString(check.to_owned()).into());
        let option = SqlOption::KeyValue { key: Ident::new("check_option"), value };
        match &mut view.options {
            CreateTableOptions::With(options) => options.push(option),
            options => *options = CreateTableOptions::With(vec![option]),
        }
    }
}

/// Takes the clauses out of the tokens of a CREATE VIEW; other statements stay as they are.
pub(super) fn take(tokens: &mut Vec<TokenWithSpan>) -> Ending {
    let modifiers = ["or", "replace", "temp", "temporary", "recursive", "materialized"];
    let modifies = |at: &usize| modifiers.iter().any(|modifier| is_word(tokens.get(*at), modifier));
    let view = (1..tokens.len()).find(|at| !modifies(at)).unwrap_or(0);
    if keyword(tokens.get(view)) != Keyword::VIEW {
        return Ending::default();
    }
    if let Some(recursive) = (1..view).find(|at| is_word(tokens.get(*at), "recursive")) {
        tokens.remove(recursive);
        write_out_recursion(tokens, view - 1);
    }
    write_out_options(tokens, view);
    let mut ending = Ending::default();
    if (1..view).any(|at| is_word(tokens.get(at), "materialized")) {
        drop_storage_clauses(tokens);
        ending.no_data = take_last(tokens, &["with", "no", "data"]);
        take_last(tokens, &["with", "data"]);
    } else if take_last(tokens, &["with", "local", "check", "option"]) {
        ending.check_option = Some("local");
    } else if take_last(tokens, &["with", "cascaded", "check", "option"])
        || take_last(tokens, &["with", "check", "option"])
    {
        ending.check_option = Some("cascaded");
    }
    ending
}

/// An option without a value is true.
fn write_out_options(tokens: &mut Vec<TokenWithSpan>, view: usize) {
    let query = (view..tokens.len()).find(|at| keyword(tokens.get(*at)) == Keyword::AS).unwrap_or(view);
    let Some(with) = (view..query).find(|at| keyword(tokens.get(*at)) == Keyword::WITH) else { return };
    for at in (with + 1..query).rev() {
        let is = |at: usize, marks: &[Token]| tokens.get(at).is_some_and(|token| marks.contains(&token.token));
        if is(at - 1, &[Token::LParen, Token::Comma]) && is(at + 1, &[Token::Comma, Token::RParen]) {
            let span = tokens[at].span;
            let value = [Token::Eq, word("true", Keyword::TRUE)].map(|token| TokenWithSpan { token, span });
            tokens.splice(at + 1..at + 1, value);
        }
    }
}

fn take_last(tokens: &mut Vec<TokenWithSpan>, words: &[&str]) -> bool {
    let Some(start) = tokens.len().checked_sub(words.len()) else { return false };
    let found = words.iter().enumerate().all(|(at, word)| is_word(tokens.get(start + at), word));
    if found {
        tokens.truncate(start);
    }
    found
}

/// There is one access method and one tablespace.
fn drop_storage_clauses(tokens: &mut Vec<TokenWithSpan>) {
    for clause in [["using", "heap"], ["tablespace", "pg_default"]] {
        let query = tokens.iter().position(|token| keyword(Some(token)) == Keyword::AS).unwrap_or(0);
        let found = (0..query).find(|at| (0..2).all(|word| is_word(tokens.get(at + word), clause[word])));
        found.into_iter().for_each(|at| _ = tokens.drain(at..at + 2));
    }
}

/// `VIEW name (columns) AS query` of a recursive view is `VIEW name AS WITH RECURSIVE name (columns) AS (query) SELECT columns
/// FROM name`.
fn write_out_recursion(tokens: &mut Vec<TokenWithSpan>, view: usize) {
    let open = tokens.iter().position(|token| token.token == Token::LParen);
    let close = tokens.iter().position(|token| token.token == Token::RParen);
    let (Some(open), Some(close)) = (open, close) else { return };
    if open < view + 2 || close < open || keyword(tokens.get(close + 1)) != Keyword::AS {
        return;
    }
    let at = |token: Token| TokenWithSpan { token, span: tokens[view].span };
    let (name, columns) = (tokens[open - 1].clone(), tokens[open + 1..close].to_vec());
    let mut written = vec![at(word("AS", Keyword::AS)), at(word("WITH", Keyword::WITH))];
    written.push(at(word("RECURSIVE", Keyword::RECURSIVE)));
    written.push(name.clone());
    written.extend_from_slice(&tokens[open..=close + 1]);
    written.push(at(Token::LParen));
    written.extend_from_slice(&tokens[close + 2..]);
    written.extend([at(Token::RParen), at(word("SELECT", Keyword::SELECT))]);
    written.extend(columns);
    written.extend([at(word("FROM", Keyword::FROM)), name]);
    tokens.truncate(open);
    tokens.extend(written);
}
