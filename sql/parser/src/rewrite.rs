//! Postgres syntax that sqlparser does not know, brought into a form that it does.
//!
//! Removed or replaced in the token stream: `ONLY` before a table (there is no inheritance, so it changes
//! nothing), `ABORT`, boolean words of COPY options, `RESET TIME ZONE` and `RESET SESSION AUTHORIZATION`, roles as
//! strings. Put into fields of the tree that Postgres' own syntax
//! never fills: `OVERRIDING … VALUE` ([`overriding`]),
//! `CREATE UNLOGGED` ([`is_unlogged`]).

use sqlparser::ast::{
    CopyOption, CreateTable, Expr, Ident, Insert, SetExpr, Setting, Statement, UnaryOperator, Value, ValueWithSpan,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

use crate::error::{Result, SqlError, SqlState};

/// INSERT … OVERRIDING { SYSTEM | USER } VALUE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Overriding {
    System,
    User,
}

const OVERRIDING: &str = "overriding";

/// The OVERRIDING clause of an INSERT.
pub fn overriding(insert: &Insert) -> Option<Overriding> {
    let setting = insert.settings.as_ref()?.iter().find(|setting| setting.key.value == OVERRIDING)?;
    match &setting.value {
        sqlparser::ast::Expr::Value(ValueWithSpan { value: Value::Boolean(true), .. }) => Some(Overriding::System),
        _ => Some(Overriding::User),
    }
}

/// The clause as [`overriding`] finds it.
pub(super) fn overriding_clause(overriding: Overriding) -> Vec<Setting> {
    let value = Expr::Value(Value::Boolean(overriding == Overriding::System).into());
    vec![Setting { key: Ident::new(OVERRIDING), value }]
}

/// The lower bound of a BETWEEN SYMMETRIC without its mark; `None` for a plain BETWEEN. The mark is the prefix operator
/// `!!`, which Postgres no longer has, at the bound's left edge.
pub fn symmetric(low: &Expr) -> Option<Expr> {
    match low {
        Expr::UnaryOp { op: UnaryOperator::PGPrefixFactorial, expr } => Some(Expr::clone(expr)),
        Expr::BinaryOp { left, op, right } => {
            let left = Box::new(symmetric(left)?);
            Some(Expr::BinaryOp { left, op: op.clone(), right: right.clone() })
        }
        Expr::Cast { kind, expr, data_type, array, format } => Some(Expr::Cast {
            kind: kind.clone(),
            expr: Box::new(symmetric(expr)?),
            data_type: data_type.clone(),
            array: *array,
            format: format.clone(),
        }),
        _ => None,
    }
}

/// Whether a CREATE TABLE was written as CREATE UNLOGGED TABLE.
pub fn is_unlogged(create: &CreateTable) -> bool {
    create.transient
}

/// Whether a CREATE TABLE AS was written WITH NO DATA. It stands in a field that only external tables have.
pub fn is_without_data(create: &CreateTable) -> bool {
    create.location.is_some()
}

/// Whether COPY's FORCE_QUOTE was given as `*`.
pub fn copy_forces_all_quotes(option: &CopyOption) -> bool {
    matches!(option, CopyOption::ForceQuote(columns) if columns.len() == 1 && columns[0].value == "*")
}

/// Whether an option stands for `match` behind COPY's HEADER: it is carried as a FORCE_NULL without columns, which nobody can
/// write.
pub fn copy_matches_header(option: &CopyOption) -> bool {
    matches!(option, CopyOption::ForceNull(columns) if columns.is_empty())
}

/// What a rewrite took out of the tokens and has to go into the tree.
#[derive(Default)]
pub(super) struct Notes {
    moves: bool,
    unlogged: bool,
    no_data: bool,
    /// COPY … HEADER match
    matches_header: bool,
    view: super::view_clauses::Ending,
}

impl Notes {
    pub(super) fn apply(&self, statement: &mut Statement) {
        if self.moves {
            super::cursor::mark_move(statement);
        }
        if let Statement::CreateTable(create) = statement {
            create.transient = self.unlogged;
            create.location = self.no_data.then(String::new);
        }
        if let Statement::CreateView(view) = statement {
            self.view.apply(view);
        }
        if let (true, Statement::Copy { options, .. }) = (self.matches_header, statement) {
            options.push(CopyOption::ForceNull(Vec::new()));
        }
    }
}

pub(super) fn keyword(token: Option<&TokenWithSpan>) -> Keyword {
    match token.map(|token| &token.token) {
        Some(Token::Word(word)) if word.quote_style.is_none() => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

pub(super) fn is_word(token: Option<&TokenWithSpan>, text: &str) -> bool {
    matches!(token.map(|token| &token.token),
        Some(Token::Word(word)) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(text))
}

/// Whether it is this name, quoted or not.
fn is_name(token: Option<&TokenWithSpan>, name: &str) -> bool {
    matches!(token.map(|token| &token.token), Some(Token::Word(word)) if word.value.eq_ignore_ascii_case(name))
}

pub(super) fn word(text: &str, keyword: Keyword) -> Token {
    Token::Word(Word { value: text.to_owned(), quote_style: None, keyword })
}

/// `SET [LOCAL | SESSION] SCHEMA 'name'` is `SET search_path TO 'name'`.
fn set_schema(tokens: &mut Vec<TokenWithSpan>) {
    if let [_, schema, name] | [_, _, schema, name] = tokens.as_mut_slice()
        && is_word(Some(&*schema), "schema")
        && matches!(name.token, Token::SingleQuotedString(_))
    {
        schema.token = word("search_path", Keyword::NoKeyword);
        let to = TokenWithSpan { token: word("TO", Keyword::TO), span: schema.span };
        tokens.insert(tokens.len() - 1, to);
    }
}

/// Rewrites tokens in place.
pub(super) fn rewrite(tokens: &mut Vec<TokenWithSpan>) -> Notes {
    let mut notes = Notes { moves: super::cursor::write_out(tokens), ..Notes::default() };
    let first = keyword(tokens.first());
    if matches!(first, Keyword::UPDATE | Keyword::DELETE) {
        super::cursor::mark_current_of(tokens);
    }
    if is_word(tokens.first(), "abort") {
        tokens[0].token = word("ROLLBACK", Keyword::ROLLBACK);
    }
    if first == Keyword::RESET && is_word(tokens.get(1), "time") && is_word(tokens.get(2), "zone") {
        tokens.remove(2);
        tokens[1].token = word("timezone", Keyword::TIMEZONE);
    }
    if first == Keyword::RESET && is_word(tokens.get(1), "session") && is_word(tokens.get(2), "authorization") {
        tokens.remove(2);
        tokens[1].token = word("session_authorization", Keyword::NoKeyword);
    }
    if first == Keyword::SET {
        if keyword(tokens.get(1)) == Keyword::LOCAL && keyword(tokens.get(2)) == Keyword::SESSION {
            // `SET LOCAL SESSION AUTHORIZATION name`
            tokens.remove(2);
        }
        name_role(tokens);
        set_schema(tokens);
    }
    if first == Keyword::CREATE && is_word(tokens.get(1), "unlogged") && is_word(tokens.get(2), "table") {
        notes.unlogged = true;
        tokens.remove(1);
    }
    let modifier = |token: &TokenWithSpan| {
        matches!(keyword(Some(token)), Keyword::TEMP | Keyword::TEMPORARY | Keyword::LOCAL | Keyword::GLOBAL)
    };
    let kind = tokens.iter().skip(1).find(|token| !modifier(token));
    if first == Keyword::CREATE && keyword(kind) == Keyword::TABLE {
        if let [.., without, oids] = tokens.as_slice()
            && is_word(Some(without), "without")
            && is_word(Some(oids), "oids")
        {
            tokens.truncate(tokens.len() - 2);
        }
        super::table_elements::rewrite(tokens);
        notes.no_data =
            ["data", "no", "with"].iter().zip(tokens.iter().rev()).all(|(word, token)| is_word(Some(token), word));
        name_columns_of_query(tokens);
    }
    if matches!(first, Keyword::CREATE | Keyword::ALTER) && (1..4).any(|at| keyword(tokens.get(at)) == Keyword::TABLE) {
        super::table_elements::carry_included(tokens);
    }
    if first == Keyword::CREATE {
        notes.view = super::view_clauses::take(tokens);
    }
    match first {
        Keyword::COMMENT => plain_string(tokens.last_mut()),
        Keyword::BEGIN | Keyword::START | Keyword::SET => drop_deferrable(tokens),
        _ => {}
    }
    let mut at = 0;
    while at < tokens.len() {
        match keyword(tokens.get(at)) {
            Keyword::ON if super::conflict_target::begins(tokens, at) => super::conflict_target::carry(tokens, at + 2),
            Keyword::NATIONAL if matches!(keyword(tokens.get(at + 1)), Keyword::CHARACTER | Keyword::CHAR) => {
                tokens.remove(at);
            }
            Keyword::COLLATE if first == Keyword::ALTER && super::new_collation::begins(tokens, at) => {
                super::new_collation::carry(tokens, at);
            }
            // The only one that there is.
            Keyword::TABLESPACE if first == Keyword::CREATE && is_name(tokens.get(at + 1), "pg_default") => {
                let using_index =
                    keyword(tokens.get(at - 1)) == Keyword::INDEX && keyword(tokens.get(at - 2)) == Keyword::USING;
                let from = if using_index { at - 2 } else { at };
                tokens.drain(from..at + 2);
                at = from;
                continue;
            }
            Keyword::NCHAR if continues_type(&tokens[at + 1..]) => {
                tokens[at].token = word("character", Keyword::CHARACTER)
            }
            Keyword::ARRAY if ends_type(&tokens[..at]) || is_suffix(tokens, at) => brackets_for_array(tokens, at),
            Keyword::FROM | Keyword::JOIN | Keyword::UPDATE | Keyword::TABLE | Keyword::ON
                if keyword(tokens.get(at + 1)) == Keyword::ONLY
                    && matches!(tokens.get(at + 2).map(|token| &token.token), Some(Token::Word(_))) =>
            {
                tokens.remove(at + 1);
            }
            Keyword::FREEZE | Keyword::HEADER if first == Keyword::COPY => {
                if let Some(next) = tokens.get_mut(at + 1) {
                    let truth = match &next.token {
                        Token::Word(word) if word.value.eq_ignore_ascii_case("on") => Some(true),
                        Token::Word(word) if word.value.eq_ignore_ascii_case("off") => Some(false),
                        Token::Word(word) if word.value.eq_ignore_ascii_case("match") => {
                            notes.matches_header = true;
                            Some(true)
                        }
                        Token::Number(number, _) => Some(number != "0"),
                        _ => None,
                    };
                    match truth {
                        Some(true) => next.token = word("TRUE", Keyword::TRUE),
                        Some(false) => next.token = word("FALSE", Keyword::FALSE),
                        None => {}
                    }
                }
            }
            Keyword::FORCE_QUOTE if matches!(tokens.get(at + 1).map(|token| &token.token), Some(Token::Mul)) => {
                let span = tokens[at + 1].span;
                let star = Token::Word(Word { value: "*".into(), quote_style: Some('"'), keyword: Keyword::NoKeyword });
                let parts = [Token::LParen, star, Token::RParen].map(|token| TokenWithSpan { token, span });
                tokens.splice(at + 1..at + 2, parts);
            }
            _ => {}
        }
        at += 1;
    }
    notes
}

/// Whether these tokens can only follow a type's name: VARYING, a length or a literal.
fn continues_type(rest: &[TokenWithSpan]) -> bool {
    let token = |at: usize| rest.get(at).map(|token| &token.token);
    keyword(rest.first()) == Keyword::VARYING
        || matches!(
            (token(0), token(1)),
            (Some(Token::SingleQuotedString(_)), _) | (Some(Token::LParen), Some(Token::Number(..)))
        )
}

/// Any string as a plain one.
fn plain_string(token: Option<&mut TokenWithSpan>) {
    let Some(token) = token else { return };
    let text = match &token.token {
        Token::DollarQuotedString(text) => text.value.clone(),
        Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text) => text.clone(),
        _ => return,
    };
    token.token = Token::SingleQuotedString(text);
}

/// `[NOT] DEFERRABLE` of a transaction: it says when a serializable one may begin, and there are none.
fn drop_deferrable(tokens: &mut Vec<TokenWithSpan>) {
    let Some(at) = tokens.iter().position(|token| keyword(Some(token)) == Keyword::DEFERRABLE) else { return };
    let mut from = at;
    if keyword(tokens.get(from - 1)) == Keyword::NOT {
        from -= 1;
    }
    if tokens[from - 1].token == Token::Comma {
        from -= 1;
    } else if tokens.get(at + 1).is_some_and(|next| next.token == Token::Comma) {
        tokens.remove(at + 1);
    }
    tokens.drain(from..=at);
}

/// Whether ARRAY stands alone behind a name, which then is that of a type that users have made: it never does in an expression.
fn is_suffix(tokens: &[TokenWithSpan], at: usize) -> bool {
    let begins_array = matches!(tokens.get(at + 1).map(|token| &token.token), Some(Token::LBracket | Token::LParen));
    let before = at.checked_sub(1).and_then(|before| tokens.get(before));
    let is_name = matches!(before.map(|token| &token.token), Some(Token::Word(_))) && keyword(before) != Keyword::AS;
    is_name && !begins_array
}

/// Whether a type's name ends here, so that ARRAY makes an array type of it.
fn ends_type(before: &[TokenWithSpan]) -> bool {
    let mut last = before.len();
    if before.last().is_some_and(|token| token.token == Token::RParen) {
        // Its length or precision.
        last = match before.iter().rposition(|token| token.token == Token::LParen) {
            Some(open) => open,
            None => return false,
        };
    }
    last > 0
        && matches!(
            keyword(before.get(last - 1)),
            Keyword::TEXT
                | Keyword::INT
                | Keyword::INTEGER
                | Keyword::INT2
                | Keyword::INT4
                | Keyword::INT8
                | Keyword::BIGINT
                | Keyword::SMALLINT
                | Keyword::NUMERIC
                | Keyword::DECIMAL
                | Keyword::REAL
                | Keyword::PRECISION
                | Keyword::FLOAT
                | Keyword::FLOAT4
                | Keyword::FLOAT8
                | Keyword::VARCHAR
                | Keyword::CHAR
                | Keyword::CHARACTER
                | Keyword::VARYING
                | Keyword::BOOLEAN
                | Keyword::BOOL
                | Keyword::BYTEA
                | Keyword::DATE
                | Keyword::TIME
                | Keyword::TIMESTAMP
                | Keyword::TIMESTAMPTZ
                | Keyword::ZONE
                | Keyword::INTERVAL
                | Keyword::UUID
                | Keyword::JSON
                | Keyword::JSONB
        )
}

/// `ARRAY` and `ARRAY[3]` behind a type are `[]`.
fn brackets_for_array(tokens: &mut Vec<TokenWithSpan>, at: usize) {
    let sized = matches!(tokens.get(at + 1).map(|token| &token.token), Some(Token::LBracket));
    let end = if sized { at + 4 } else { at + 1 };
    let span = tokens[at].span;
    let brackets = [Token::LBracket, Token::RBracket].map(|token| TokenWithSpan { token, span });
    tokens.splice(at..end.min(tokens.len()), brackets);
}

/// `SET ROLE 'name'` and `SET SESSION AUTHORIZATION 'name'`: the name as an identifier.
fn name_role(tokens: &mut [TokenWithSpan]) {
    let before_name = (1..tokens.len().min(4)).find(|at| {
        let token = tokens.get(*at);
        is_word(token, "role") || is_word(token, "authorization")
    });
    if let Some(next) = before_name.and_then(|at| tokens.get_mut(at + 1))
        && let Token::SingleQuotedString(name) = &next.token
    {
        let name = Word { value: name.clone(), quote_style: Some('"'), keyword: Keyword::NoKeyword };
        next.token = Token::Word(name);
    }
}

/// `CREATE TABLE t (a, b) AS query` is `CREATE TABLE t AS SELECT * FROM (query) AS t (a, b)`, and `WITH NO DATA` is
/// `LIMIT 0` of it.
fn name_columns_of_query(tokens: &mut Vec<TokenWithSpan>) {
    let Some(first) = tokens.iter().position(|token| keyword(Some(token)) == Keyword::AS) else { return };
    let span = tokens[first].span;
    let spanned = |token: Token| TokenWithSpan { token, span };
    let last = |words: &[&str], tokens: &[TokenWithSpan]| {
        tokens.len() > words.len()
            && tokens[tokens.len() - words.len()..].iter().zip(words).all(|(token, word)| is_word(Some(token), word))
    };
    let no_data = last(&["with", "no", "data"], tokens);
    if no_data {
        tokens.truncate(tokens.len() - 3);
    } else if last(&["with", "data"], tokens) {
        tokens.truncate(tokens.len() - 2);
    }
    // A list of names only: with types behind them it is no CREATE TABLE AS. ON COMMIT may stand behind the list.
    let open = tokens[..first].iter().position(|token| token.token == Token::LParen);
    let close = open.and_then(|open| tokens[open..first].iter().position(|token| token.token == Token::RParen));
    let list = open.zip(close).map(|(open, length)| open..open + length + 1);
    let names = list.filter(|list| {
        list.len() > 2
            && tokens[list.start + 1..list.end - 1].iter().enumerate().all(|(at, token)| match &token.token {
                Token::Word(_) => at % 2 == 0,
                Token::Comma => at % 2 == 1,
                _ => false,
            })
    });
    if names.is_none() && !no_data {
        return;
    }
    let list: Vec<TokenWithSpan> = names.map_or(Vec::new(), |list| tokens.drain(list).collect());
    let query_at = first - list.len() + 1;
    let head = [word("SELECT", Keyword::SELECT), Token::Mul, word("FROM", Keyword::FROM), Token::LParen];
    tokens.splice(query_at..query_at, head.map(spanned));
    tokens.extend([Token::RParen, word("AS", Keyword::AS), word("query", Keyword::NoKeyword)].map(spanned));
    tokens.extend(list);
    if no_data {
        tokens.extend([word("LIMIT", Keyword::LIMIT), Token::Number("0".to_owned(), false)].map(spanned));
    }
}

/// `SELECT … INTO t` is `CREATE TABLE t AS SELECT …`.
pub(super) fn select_into(mut statement: Statement) -> Result<Statement> {
    let Statement::Query(query) = &mut statement else { return Ok(statement) };
    let mut first = query.body.as_mut();
    let select = loop {
        match first {
            SetExpr::Select(select) => break select,
            SetExpr::SetOperation { left, .. } => first = left.as_mut(),
            SetExpr::Query(inner) => first = inner.body.as_mut(),
            _ => return Ok(statement),
        }
    };
    let Some(into) = select.into.take() else { return Ok(statement) };
    let temporary = if into.temporary { "TEMPORARY " } else { "" };
    let text = format!("CREATE {temporary}TABLE {} AS SELECT 1", into.name);
    let created = super::parse(&text)?.pop().map(|parsed| parsed.ast);
    match (created, statement) {
        (Some(Statement::CreateTable(mut table)), Statement::Query(query)) => {
            table.query = Some(query);
            Ok(Statement::CreateTable(table))
        }
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in SELECT INTO")),
    }
}
