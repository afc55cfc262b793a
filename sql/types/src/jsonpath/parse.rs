//! Parser of SQL/JSON paths.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::escapes::unescaped;
use super::{JsonPath, PathExpr, PathMethod, PathOperator, PathStep};
use crate::Numeric;

/// Deepest nesting: paths are walked recursively.
const MAX_DEPTH: u32 = 200;

#[derive(Clone, Debug, PartialEq)]
enum Token {
    /// A bare word; keywords are words too.
    Word(String),
    String(String),
    Number(String),
    Variable(String),
    /// Punctuation and operators.
    Sign(&'static str),
}

const SIGNS: [&str; 28] = [
    "**", "&&", "||", "==", "!=", "<>", "<=", ">=", "<", ">", "!", "$", "@", ".", ",", "(", ")", "[", "]", "{", "}",
    "?", "+", "-", "*", "/", "%", "=",
];

fn syntax(near: &str) -> SqlError {
    let message = match near {
        "" => "syntax error at end of jsonpath input".to_owned(),
        near => format!("syntax error at or near \"{near}\" of jsonpath input"),
    };
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// Parses a path. Fails with 42601 if the text is not a valid path.
pub fn parse(text: &str) -> Result<JsonPath> {
    if text.trim().is_empty() {
        return Err(crate::text::invalid_input("jsonpath", text));
    }
    let tokens = tokens(text)?;
    let mut parser = Parser { tokens, at: 0, depth: 0, operands: 0, in_filter: 0, in_subscript: 0 };
    let strict = parser.take_word("strict");
    if !strict {
        parser.take_word("lax");
    }
    let expr = parser.binary(0)?;
    match parser.tokens.get(parser.at) {
        None => Ok(JsonPath { strict, expr }),
        Some(_) => Err(parser.unexpected()),
    }
}

fn is_word(character: char) -> bool {
    !character.is_whitespace() && !"?%$.[]{}()|&!=<>@#,*:-+/\\\"".contains(character)
}

fn tokens(text: &str) -> Result<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut rest = text;
    loop {
        alluvium_base::supervision::poll()?;
        rest = rest.trim_start();
        let Some(first) = rest.chars().next() else { return Ok(tokens) };
        if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").ok_or_else(|| syntax(""))?.1;
            continue;
        }
        let variable = first == '$' && rest[1..].starts_with(|next| next == '"' || is_word(next));
        let from = if variable { &rest[1..] } else { rest };
        if from.starts_with('"') {
            let (string, after) = quoted(from)?;
            tokens.push(if variable { Token::Variable(string) } else { Token::String(string) });
            rest = after;
            continue;
        }
        if !variable && (first.is_ascii_digit() || first == '.' && rest[1..].starts_with(|c: char| c.is_ascii_digit()))
        {
            // After a name's point digits would be a key, which must be quoted.
            let length = number_length(rest);
            if rest[length..].starts_with(is_word) {
                let message = format!(
                    "trailing junk after numeric literal at or near \"{}\" of jsonpath input",
                    &rest[..rest.ceil_char_boundary(length + 1)]
                );
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            tokens.push(Token::Number(crate::text::parse_number(&rest[..length], Numeric::parse)?.to_string()));
            rest = &rest[length..];
            continue;
        }
        if variable || is_word(first) || first == '\\' {
            let (word, after) = unescaped(from, is_word)?;
            tokens.push(if variable { Token::Variable(word) } else { Token::Word(word) });
            rest = after;
            continue;
        }
        let sign = SIGNS.iter().find(|sign| rest.starts_with(**sign)).ok_or_else(|| syntax(&first.to_string()))?;
        tokens.push(Token::Sign(sign));
        rest = &rest[sign.len()..];
    }
}

/// Returns the length of the digits that a text begins with. Single underscores may stand between them.
fn digits_length(text: &str, radix: u32) -> usize {
    let is_digit = |at: usize| text.as_bytes().get(at).is_some_and(|byte| char::from(*byte).is_digit(radix));
    let mut length = 0;
    while is_digit(length) || length > 0 && text[length..].starts_with('_') && is_digit(length + 1) {
        length += 1;
    }
    length
}

fn number_length(text: &str) -> usize {
    let radix = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => 10,
    };
    if radix != 10
        && let length @ 1.. = digits_length(&text[2..], radix)
    {
        return 2 + length;
    }
    let digits = |text: &str| digits_length(text, 10);
    // A number has no leading zeros.
    let mut length = if text.starts_with('0') { 1 } else { digits(text) };
    if text[length..].starts_with('.') {
        length += 1 + digits(&text[length + 1..]);
    }
    if text[length..].starts_with(['e', 'E']) {
        let sign = usize::from(text[length + 1..].starts_with(['+', '-']));
        let exponent = digits(&text[length + 1 + sign..]);
        if exponent > 0 {
            length += 1 + sign + exponent;
        }
    }
    length
}

/// A string in double quotes, and what follows it.
fn quoted(text: &str) -> Result<(String, &str)> {
    let (string, rest) = unescaped(&text[1..], |character| character != '"')?;
    let unterminated = || SqlError::new(SqlState::SYNTAX_ERROR, "unterminated quoted string at end of jsonpath input");
    Ok((string, rest.strip_prefix('"').ok_or_else(unterminated)?))
}

struct Parser {
    tokens: Vec<Token>,
    at: usize,
    depth: u32,
    /// The operands read so far: an upper bound of the height of the tree.
    operands: usize,
    /// The number of enclosing filters. `@` is allowed only in a filter, just as `last` is allowed only in a subscript.
    in_filter: u32,
    in_subscript: u32,
}

impl Parser {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.at)
    }

    fn next(&mut self) -> Option<Token> {
        self.at += 1;
        self.tokens.get(self.at - 1).cloned()
    }

    fn unexpected(&self) -> SqlError {
        match self.peek() {
            None => syntax(""),
            Some(Token::Word(text) | Token::String(text) | Token::Number(text) | Token::Variable(text)) => syntax(text),
            Some(Token::Sign(sign)) => syntax(sign),
        }
    }

    fn take(&mut self, sign: &str) -> bool {
        let found = matches!(self.peek(), Some(Token::Sign(next)) if *next == sign);
        self.at += usize::from(found);
        found
    }

    fn take_word(&mut self, word: &str) -> bool {
        let found = matches!(self.peek(), Some(Token::Word(next)) if next.eq_ignore_ascii_case(word));
        self.at += usize::from(found);
        found
    }

    fn expect(&mut self, sign: &str) -> Result<()> {
        if self.take(sign) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn operator(&mut self) -> Option<PathOperator> {
        use PathOperator::*;
        match self.peek()? {
            Token::Sign(sign) => Some(match *sign {
                "||" => Or,
                "&&" => And,
                "==" | "=" => Equal,
                "!=" | "<>" => NotEqual,
                "<" => Less,
                "<=" => LessEqual,
                ">" => Greater,
                ">=" => GreaterEqual,
                "+" => Add,
                "-" => Subtract,
                "*" => Multiply,
                "/" => Divide,
                "%" => Modulo,
                _ => return None,
            }),
            Token::Word(word) if word.eq_ignore_ascii_case("starts") => Some(StartsWith),
            _ => None,
        }
    }

    /// Parses left-associative binary operators whose precedence is at least `least`.
    fn binary(&mut self, least: u8) -> Result<PathExpr> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(alluvium_base::stack::exhausted());
        }
        let mut left = self.unary()?;
        loop {
            // Chains nest in each other, so all their operators may lie on one branch of the tree.
            self.operands += 1;
            alluvium_base::stack::room_for(self.operands)?;
            alluvium_base::supervision::poll()?;
            if least <= 2 && self.take_word("like_regex") {
                left = self.like_regex(left)?;
                continue;
            }
            let Some(operator) = self.operator().filter(|operator| operator.priority() >= least) else { break };
            self.at += 1;
            if operator == PathOperator::StartsWith && !self.take_word("with") {
                return Err(self.unexpected());
            }
            let right = self.binary(operator.priority() + 1)?;
            left = PathExpr::Binary(operator, Box::new(left), Box::new(right));
        }
        self.depth -= 1;
        Ok(left)
    }

    fn like_regex(&mut self, expr: PathExpr) -> Result<PathExpr> {
        let Some(Token::String(pattern)) = self.next() else {
            self.at -= 1;
            return Err(self.unexpected());
        };
        let mut flags = String::new();
        if self.take_word("flag") {
            let Some(Token::String(given)) = self.next() else {
                self.at -= 1;
                return Err(self.unexpected());
            };
            for flag in given.chars() {
                if !"ismxq".contains(flag) {
                    let error = SqlError::new(SqlState::SYNTAX_ERROR, "invalid input syntax for type jsonpath");
                    let detail = format!("Unrecognized flag character \"{flag}\" in LIKE_REGEX predicate.");
                    return Err(error.with_detail(detail));
                }
            }
            if given.contains('x') && !given.contains('q') {
                let message = "XQuery \"x\" flag (expanded regular expressions) is not implemented";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            flags = "ismxq".chars().filter(|flag| given.contains(*flag)).collect();
        }
        // Its errors are those of the path.
        crate::functions::path_pattern(&pattern, &flags)?;
        Ok(PathExpr::LikeRegex { expr: Box::new(expr), pattern, flags })
    }

    fn unary(&mut self) -> Result<PathExpr> {
        for (sign, negative) in [("-", true), ("+", false)] {
            if self.take(sign) {
                let inner = self.binary(5)?;
                return Ok(match inner {
                    PathExpr::Number(number) if negative => {
                        literal(&Numeric::parse(number.as_str())?.neg().to_string())
                    }
                    number @ PathExpr::Number(_) => number,
                    inner => PathExpr::Sign(negative, Box::new(inner)),
                });
            }
        }
        if self.take("!") {
            alluvium_base::stack::check()?;
            let inner = self.unary()?;
            return Ok(PathExpr::Not(Box::new(inner)));
        }
        let first = self.primary()?;
        let mut steps = Vec::new();
        while let Some(step) = self.step()? {
            steps.push(step);
        }
        Ok(if steps.is_empty() { first } else { PathExpr::Steps(Box::new(first), steps) })
    }

    fn primary(&mut self) -> Result<PathExpr> {
        let refuse = |message: &str| Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        Ok(match self.next() {
            Some(Token::Sign("$")) => PathExpr::Root,
            Some(Token::Sign("@")) if self.in_filter == 0 => return refuse("@ is not allowed in root expressions"),
            Some(Token::Sign("@")) => PathExpr::Current,
            Some(Token::String(text)) => PathExpr::String(text),
            Some(Token::Variable(name)) => PathExpr::Variable(name),
            Some(Token::Number(digits)) => literal(&digits),
            Some(Token::Word(word)) if word == "null" => PathExpr::Null,
            Some(Token::Word(word)) if word == "true" || word == "false" => PathExpr::Bool(word == "true"),
            Some(Token::Word(word)) if word.eq_ignore_ascii_case("last") => match self.in_subscript {
                0 => return refuse("LAST is allowed only in array subscripts"),
                _ => PathExpr::Last,
            },
            Some(Token::Word(word)) if word.eq_ignore_ascii_case("exists") => {
                self.expect("(")?;
                let inner = self.binary(0)?;
                self.expect(")")?;
                PathExpr::Exists(Box::new(inner))
            }
            Some(Token::Sign("(")) => {
                let inner = self.binary(0)?;
                self.expect(")")?;
                let unknown = self.at;
                if self.take_word("is") {
                    if self.take_word("unknown") {
                        return Ok(PathExpr::IsUnknown(Box::new(inner)));
                    }
                    self.at = unknown;
                }
                inner
            }
            _ => {
                self.at -= 1;
                return Err(self.unexpected());
            }
        })
    }

    /// Parses an integer between the parentheses of an item method.
    fn method_argument(&mut self, is_signed: bool) -> Result<i64> {
        let sign = if is_signed && !self.take("+") && self.take("-") { -1 } else { 1 };
        if let Some(Token::Number(digits)) = self.next()
            && let Ok(number) = digits.parse::<i64>()
        {
            return Ok(sign * number);
        }
        self.at -= 1;
        Err(self.unexpected())
    }

    fn step(&mut self) -> Result<Option<PathStep>> {
        if self.take("[") {
            if self.take("*") {
                self.expect("]")?;
                return Ok(Some(PathStep::AnyElement));
            }
            let mut subscripts = Vec::new();
            self.in_subscript += 1;
            loop {
                let from = self.binary(0)?;
                let to = if self.take_word("to") { Some(self.binary(0)?) } else { None };
                subscripts.push((from, to));
                if !self.take(",") {
                    break;
                }
            }
            self.in_subscript -= 1;
            self.expect("]")?;
            return Ok(Some(PathStep::Elements(subscripts)));
        }
        if self.take("?") {
            self.expect("(")?;
            self.in_filter += 1;
            let condition = self.binary(0)?;
            self.in_filter -= 1;
            self.expect(")")?;
            return Ok(Some(PathStep::Filter(condition)));
        }
        if !self.take(".") {
            return Ok(None);
        }
        if self.take("**") {
            return self.levels().map(Some);
        }
        if self.take("*") {
            return Ok(Some(PathStep::AnyKey));
        }
        match self.next() {
            Some(Token::String(name)) => Ok(Some(PathStep::Key(name))),
            Some(Token::Word(name)) => {
                if !self.take("(") {
                    return Ok(Some(PathStep::Key(name)));
                }
                let Some(method) = PathMethod::of_name(&name) else {
                    self.at -= 1;
                    return Err(self.unexpected());
                };
                if self.take(")") {
                    return Ok(Some(PathStep::Method(method)));
                }
                let step = match method {
                    PathMethod::Decimal => {
                        let precision = self.method_argument(true)?;
                        let scale = self.take(",").then(|| self.method_argument(true)).transpose()?;
                        PathStep::Precision(method, precision, scale)
                    }
                    PathMethod::Time | PathMethod::TimeTz | PathMethod::Timestamp | PathMethod::TimestampTz => {
                        PathStep::Precision(method, self.method_argument(false)?, None)
                    }
                    _ => match (method, self.next()) {
                        (PathMethod::Datetime, Some(Token::String(template))) => PathStep::Template(template),
                        _ => {
                            self.at -= 1;
                            return Err(self.unexpected());
                        }
                    },
                };
                self.expect(")")?;
                Ok(Some(step))
            }
            _ => {
                self.at -= 1;
                Err(self.unexpected())
            }
        }
    }

    /// Parses the levels after `.**`, such as `{2}` or `{1 to last}`.
    fn levels(&mut self) -> Result<PathStep> {
        if !self.take("{") {
            return Ok(PathStep::Any { first: 0, last: u32::MAX });
        }
        let first = self.level()?;
        let last = if self.take_word("to") { self.level()? } else { first };
        self.expect("}")?;
        Ok(PathStep::Any { first, last })
    }

    fn level(&mut self) -> Result<u32> {
        if self.take_word("last") {
            return Ok(u32::MAX);
        }
        match self.next() {
            Some(Token::Number(digits)) if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                digits.parse().map_err(|_| syntax(&digits))
            }
            _ => {
                self.at -= 1;
                Err(self.unexpected())
            }
        }
    }
}

/// Returns the path of a number, given as the text of a finite [`Numeric`].
fn literal(digits: &str) -> PathExpr {
    PathExpr::Number(digits.parse().expect("the text of a finite numeric is a number of JSON"))
}
