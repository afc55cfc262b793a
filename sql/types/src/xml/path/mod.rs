//! XPath 1.0 over a [`Tree`]. `xpath-eval` parses an expression, after a check of its size.
//!
//! An expression can take exponential time, and its strings and node-sets can be far larger than the document. The evaluator of
//! that library can neither stop nor ask for memory, so the evaluation is done here. It polls at each node and each subexpression,
//! and no string or node-set exceeds the size limit of values.

mod evaluate;
mod functions;
mod nodes;
mod value;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::stack;
use hashbrown::HashMap;
use xpath_eval::Expr;

use self::evaluate::Context;
pub(super) use self::nodes::Node;
pub(super) use self::value::Value;
use super::tree::Tree;

/// The maximum length of an XPath expression. The library parses it without checking for interrupts.
pub(super) const MAX_BYTES: usize = 1 << 20;
/// The deepest nesting of parentheses and brackets in an expression.
pub(super) const MAX_NESTING: usize = 100;
/// The maximum number of non-alphanumeric characters outside literals in an expression. Each operator contains such a
/// character, and adds a level of recursion in the XPath parser.
pub(super) const MAX_SEPARATORS: usize = 5000;

const INVALID_EXPRESSION: SqlState = SqlState::new("10608");

/// The namespace of each prefix that an expression may use.
pub(super) type Prefixes<'a> = HashMap<&'a str, &'a str>;

/// A parsed XPath expression.
pub(super) struct Path(Expr);

impl Path {
    /// Parses an XPath expression. Fails with 10608 if it is malformed, and 54001 if it is too complex.
    pub fn parse(text: &str) -> Result<Self> {
        check_size(text)?;
        let expr = xpath_eval::parse(text).map_err(|error| {
            SqlError::new(INVALID_EXPRESSION, "invalid XPath expression").with_detail(error.to_string())
        })?;
        Ok(Self(expr))
    }

    /// Evaluates the XPath expression with `node` as the context node.
    pub fn evaluate(&self, tree: &Tree, node: Node, prefixes: &Prefixes<'_>) -> Result<Value> {
        Context { tree, prefixes, node, position: 1, size: 1 }.value(&self.0)
    }
}

/// Bounds the recursion of the library's parser.
fn check_size(text: &str) -> Result<()> {
    let too_complex = || SqlError::new(SqlState::new("54001"), "XPath expression is too complex");
    if text.len() > MAX_BYTES {
        return Err(too_complex());
    }
    let mut quote = None;
    let mut separators = 0;
    let mut nesting = 0usize;
    let mut deepest = 0;
    for c in text.chars() {
        match (quote, c) {
            (Some(open), _) => quote = quote.filter(|_| c != open),
            (None, '\'' | '"') => quote = Some(c),
            (None, '(' | '[') => nesting += 1,
            (None, ')' | ']') => nesting = nesting.saturating_sub(1),
            _ => {}
        }
        separators += usize::from(quote.is_none() && !c.is_alphanumeric());
        deepest = deepest.max(nesting);
    }
    if deepest > MAX_NESTING || separators > MAX_SEPARATORS {
        return Err(too_complex());
    }
    stack::room_for(4 * deepest + separators)
}
