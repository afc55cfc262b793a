//! `ltxtquery`: a Boolean expression over words, each of which may match any label of a path.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::stack;
use alluvium_base::supervision::{Polled, poll};

use super::pattern::Word;
use super::{Scanner, is_label_character, labels};
use crate::required::Required;

/// Callbacks that compute a result from the parts of an `ltxtquery`. The parser calls them directly, and builds no
/// tree.
trait Fold {
    type Value;
    fn word(&self, word: Word<'_>) -> Result<Self::Value>;
    fn not(&self, operand: Self::Value) -> Self::Value;
    fn join(&self, operator: char, left: Self::Value, right: Self::Value) -> Self::Value;
}

fn syntax_error(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn eat(scanner: &mut Scanner<'_>, symbol: char) -> bool {
    scanner.take_while(char::is_whitespace);
    scanner.eat(symbol)
}

/// Parses operands that are joined by `|`, or by `&`, which binds more tightly.
fn chain<F: Fold>(scanner: &mut Scanner<'_>, fold: &F, operator: char) -> Result<F::Value> {
    let part =
        |scanner: &mut Scanner<'_>| if operator == '|' { chain(scanner, fold, '&') } else { operand(scanner, fold) };
    let mut value = part(scanner)?;
    while eat(scanner, operator) {
        value = fold.join(operator, value, part(scanner)?);
        poll()?;
    }
    Ok(value)
}

fn operand<F: Fold>(scanner: &mut Scanner<'_>, fold: &F) -> Result<F::Value> {
    stack::check()?;
    if eat(scanner, '!') {
        let inner = operand(scanner, fold)?;
        return poll().map(|()| fold.not(inner));
    }
    if eat(scanner, '(') {
        let value = chain(scanner, fold, '|')?;
        return if eat(scanner, ')') { Ok(value) } else { Err(syntax_error("syntax error")) };
    }
    if !scanner.rest.starts_with(is_label_character) {
        return Err(syntax_error("operand syntax error"));
    }
    let word = Word::read(scanner)?;
    if scanner.rest.starts_with(is_label_character) {
        Err(syntax_error("modifiers syntax error"))
    } else {
        fold.word(word)
    }
}

fn whole<F: Fold>(text: &str, fold: &F) -> Result<F::Value> {
    let mut scanner = Scanner::new("ltxtquery", text);
    let value = chain(&mut scanner, fold, '|')?;
    if scanner.rest.is_empty() { Ok(value) } else { Err(syntax_error("syntax error")) }
}

/// A fold that computes the canonical text of an expression, and its outermost operator.
struct Canonical;

impl Fold for Canonical {
    type Value = (String, Option<char>);

    fn word(&self, word: Word<'_>) -> Result<Self::Value> {
        Ok((word.to_string(), None))
    }

    fn not(&self, operand: Self::Value) -> Self::Value {
        let (text, operator) = operand;
        (if operator.is_some() { format!("!( {text} )") } else { format!("!{text}") }, Some('!'))
    }

    fn join(&self, operator: char, left: Self::Value, right: Self::Value) -> Self::Value {
        let [left, right] =
            [left, right].map(|(text, own)| if own == Some('|') { format!("( {text} )") } else { text });
        (left + &format!(" {operator} {right}"), Some(operator))
    }
}

/// A fold that evaluates an `ltxtquery` against a stored path.
struct Truth<'a>(&'a [u8]);

impl Fold for Truth<'_> {
    type Value = bool;

    fn word(&self, word: Word<'_>) -> Result<bool> {
        labels(self.0).any_polled(|label| word.matches(label))
    }

    fn not(&self, operand: bool) -> bool {
        !operand
    }

    fn join(&self, operator: char, left: bool, right: bool) -> bool {
        if operator == '|' { left || right } else { left && right }
    }
}

/// A fold that computes the result of [`required_labels`].
struct Contents;

impl Fold for Contents {
    type Value = Required<Vec<u8>>;

    fn word(&self, word: Word<'_>) -> Result<Self::Value> {
        Ok(word.required())
    }

    fn not(&self, _: Self::Value) -> Self::Value {
        Required::NO_CONDITION
    }

    fn join(&self, operator: char, left: Self::Value, right: Self::Value) -> Self::Value {
        if operator == '|' { Required::any([left, right]) } else { Required::all([left, right]) }
    }
}

/// Returns the byte strings that a stored path contains if it satisfies a stored query. None of them is empty.
pub fn required_labels(query: &[u8]) -> Result<Required<Vec<u8>>> {
    whole(&String::from_utf8_lossy(query), &Contents)
}

/// Parses an `ltxtquery` from text into its stored form.
pub(crate) fn parse(text: &str) -> Result<Vec<u8>> {
    Ok(whole(text, &Canonical)?.0.into_bytes())
}

/// Whether a stored path satisfies a stored query.
pub(super) fn matches(path: &[u8], query: &[u8]) -> Result<bool> {
    whole(&String::from_utf8_lossy(query), &Truth(path))
}
