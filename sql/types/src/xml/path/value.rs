//! The four types of XPath's values, their conversions (sections 4.2 to 4.4), and their comparison (section 3.4).

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};
use hashbrown::HashSet;
use xpath_eval::{EqualityOp, RelationalOp};

use super::super::tree::Tree;
use super::nodes::Node;

/// The value of an XPath expression.
pub(in crate::xml) enum Value {
    /// A node-set, in document order and without duplicates.
    NodeSet(Vec<Node>),
    Boolean(bool),
    Number(f64),
    String(String),
}

pub(super) fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\n')
}

/// The number that a text spells: digits with an optional point, minus sign and exponent. Any other text is NaN.
/// XPath 1.0 has no exponents, but PostgreSQL reads them, and takes one without digits for zero.
pub(super) fn number_of(text: &str) -> Result<f64> {
    let text = text.trim_ascii();
    if text.starts_with('+') {
        return Ok(f64::NAN);
    }
    for piece in memory::pieces(text.as_bytes()) {
        if !piece?.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-')) {
            return Ok(f64::NAN);
        }
    }
    let text = match text.split_once(['e', 'E']) {
        Some((mantissa, "" | "+" | "-")) => mantissa,
        _ => text,
    };
    Ok(text.parse().unwrap_or(f64::NAN))
}

/// The string of a finite number as PostgreSQL gives it: about 15 digits, with an exponent if it is very large or very small.
fn string_of(number: f64) -> String {
    let size = number.abs();
    if number.fract() == 0.0 && number > f64::from(i32::MIN) && number < f64::from(i32::MAX) {
        return (number as i32).to_string();
    }
    let trimmed = |digits: &str| digits.trim_end_matches('0').trim_end_matches('.').to_owned();
    if (1e-5..=1e9).contains(&size) {
        let magnitude = size.log10() as i32;
        let places = (15 - magnitude - i32::from(magnitude > 0)) as usize;
        return trimmed(&format!("{number:.places$}"));
    }
    let scientific = format!("{number:.14e}");
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let (sign, digits) = exponent.strip_prefix('-').map_or(('+', exponent), |digits| ('-', digits));
    format!("{}e{sign}{digits:0>2}", trimmed(mantissa))
}

/// The string-value of each node, made one at a time.
pub(super) fn strings<'a>(tree: &'a Tree, nodes: &'a [Node]) -> impl Iterator<Item = Result<String>> + 'a {
    nodes.iter().map(|node| supervision::poll().and_then(|()| tree.string_value(node.entry())))
}

impl Value {
    pub fn is_true(&self) -> bool {
        match self {
            Self::NodeSet(nodes) => !nodes.is_empty(),
            Self::Boolean(truth) => *truth,
            Self::Number(number) => *number != 0.0 && !number.is_nan(),
            Self::String(text) => !text.is_empty(),
        }
    }

    pub fn into_number(self, tree: &Tree) -> Result<f64> {
        match self {
            Self::Boolean(truth) => Ok(u8::from(truth).into()),
            Self::Number(number) => Ok(number),
            text => number_of(&text.into_string(tree)?),
        }
    }

    pub fn into_string(self, tree: &Tree) -> Result<String> {
        Ok(match self {
            Self::NodeSet(nodes) => strings(tree, &nodes).next().transpose()?.unwrap_or_default(),
            Self::Boolean(truth) => truth.to_string(),
            Self::Number(f64::INFINITY) => "Infinity".to_owned(),
            Self::Number(f64::NEG_INFINITY) => "-Infinity".to_owned(),
            Self::Number(number) if number.is_nan() => "NaN".to_owned(),
            Self::Number(number) => string_of(number),
            Self::String(text) => text,
        })
    }
}

/// Whether any of the items passes a test.
fn any(items: impl Iterator<Item = Result<String>>, mut test: impl FnMut(String) -> Result<bool>) -> Result<bool> {
    for item in items {
        if test(item?)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Implements `=` or `!=`. Two node-sets are compared in a time that is linear in their string-values.
pub(super) fn equate(tree: &Tree, left: Value, operator: EqualityOp, right: Value) -> Result<bool> {
    let wanted = operator == EqualityOp::Eq;
    match (left, right) {
        (Value::Boolean(truth), other) | (other, Value::Boolean(truth)) => Ok((truth == other.is_true()) == wanted),
        (Value::NodeSet(left), Value::NodeSet(right)) => {
            let mut known = HashSet::new();
            for text in strings(tree, &left) {
                let is_full = known.len() == known.capacity();
                let _reserved = memory::reserve(if is_full { 3 * known.len() * size_of::<String>() } else { 0 })?;
                known.insert(text?);
            }
            // A text differs from some known one unless it is the only known one.
            let passes = |is_known: bool| if wanted { is_known } else { known.len() > usize::from(is_known) };
            any(strings(tree, &right), |text| Ok(passes(known.contains(&text))))
        }
        (Value::NodeSet(nodes), Value::Number(number)) | (Value::Number(number), Value::NodeSet(nodes)) => {
            any(strings(tree, &nodes), |text| Ok((number_of(&text)? == number) == wanted))
        }
        (Value::NodeSet(nodes), Value::String(other)) | (Value::String(other), Value::NodeSet(nodes)) => {
            any(strings(tree, &nodes), |text| Ok((text == other) == wanted))
        }
        (Value::String(left), Value::String(right)) => Ok((left == right) == wanted),
        (left, right) => Ok((left.into_number(tree)? == right.into_number(tree)?) == wanted),
    }
}

/// Implements `<`, `<=`, `>` or `>=`. Some pair of nodes passes if the least number of one set and the greatest of the
/// other do.
pub(super) fn order(tree: &Tree, left: Value, operator: RelationalOp, right: Value) -> Result<bool> {
    let (lower, upper) = match operator {
        RelationalOp::Lt | RelationalOp::Le => (left, right),
        RelationalOp::Gt | RelationalOp::Ge => (right, left),
    };
    let has_boolean = matches!(lower, Value::Boolean(_)) || matches!(upper, Value::Boolean(_));
    let extreme = |value: Value, choose: fn(f64, f64) -> f64| match value {
        Value::NodeSet(nodes) if has_boolean => Ok(f64::from(u8::from(!nodes.is_empty()))),
        Value::NodeSet(nodes) => {
            strings(tree, &nodes).try_fold(f64::NAN, |best, text| Ok(choose(best, number_of(&text?)?)))
        }
        scalar => scalar.into_number(tree),
    };
    let least = extreme(lower, f64::min)?;
    let greatest = extreme(upper, f64::max)?;
    Ok(if matches!(operator, RelationalOp::Lt | RelationalOp::Gt) { least < greatest } else { least <= greatest })
}
