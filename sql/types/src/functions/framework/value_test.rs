//! [`ValueTest`]: the declaration of the set of values that encloses the matches of a built-in predicate.
//!
//! A predicate of two arguments tests its *operand* against its other *argument*. `name LIKE 'ab%'` can be true only for the names
//! from `ab` up to `ac`. Indexes, partitions, catalogs, proofs and estimates all work with such sets, and know nothing of patterns.
//! Text is ordered by its bytes here.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use crate::functions::strings::pattern::{Options, beginnings};
use crate::functions::{Comparison, FunctionRef, Intrinsic, ValueContext};
use crate::{BaseType, DataType, Datum, Inet, Place, SearchEnd, ValueSet, place};

/// The way in which an argument restricts the values of an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ValueTest {
    /// A comparison with the operand on its left side.
    Compare(Comparison),
    /// IS DISTINCT FROM, or its negation.
    Distinct {
        negated: bool,
    },
    Like {
        ignores_case: bool,
    },
    /// A regular expression. SIMILAR TO is bound as one.
    Regex {
        ignores_case: bool,
    },
    StartsWith,
    /// The operand is an element of a range or a multirange of a built-in type.
    InRange,
    /// The operand is an address or a subnet within a network.
    InNetwork,
}

impl FunctionRef {
    /// Returns the test that the function applies to its argument at the position `operand`, if it declares one.
    pub fn value_test(&self, operand: usize) -> Option<ValueTest> {
        use Intrinsic as I;
        let oriented = |own: Comparison| Some(ValueTest::Compare(if operand == 0 { own } else { own.commutator() }));
        if let Some(comparison) = self.comparison() {
            return oriented(comparison);
        }
        let types = Some(self.args()).filter(|types| self.is_builtin() && types.len() == 2)?;
        let own = Some(types[operand]).filter(|own| !own.array)?;
        // The patterns of citext and ltree have the same symbols, but other rules.
        let is_string = matches!(own.base, BaseType::Text | BaseType::Bpchar | BaseType::Name | BaseType::Bytea);
        let is_subject = operand == 0 && is_string;
        let operator = if operand == 0 { self.intrinsic() } else { self.intrinsic().and_then(I::commutator) };
        match (operator, self.name()) {
            (Some(I::Like), _) if is_subject => Some(ValueTest::Like { ignores_case: false }),
            (Some(I::ILike), _) if is_subject => Some(ValueTest::Like { ignores_case: true }),
            (Some(I::RegexMatch), _) if is_subject => Some(ValueTest::Regex { ignores_case: false }),
            (Some(I::RegexIMatch), _) if is_subject => Some(ValueTest::Regex { ignores_case: true }),
            (Some(I::ContainedBy), _) if types[1 - operand].base.range_subtype() == Some(own) => {
                Some(ValueTest::InRange)
            }
            (Some(I::Subnet | I::SubnetOrEqual), _) if own == DataType::INET => Some(ValueTest::InNetwork),
            (_, "^@" | "starts_with") if is_subject => Some(ValueTest::StartsWith),
            (_, "~<~") => oriented(Comparison::Less),
            (_, "~<=~") => oriented(Comparison::LessOrEqual),
            (_, "~>=~") => oriented(Comparison::GreaterOrEqual),
            (_, "~>~") => oriented(Comparison::Greater),
            _ => None,
        }
    }
}

impl ValueTest {
    /// The test of `=`.
    pub const EQUAL: Self = Self::Compare(Comparison::Equal);

    /// Returns whether the argument is a pattern or a prefix of strings.
    pub fn is_pattern(self) -> bool {
        matches!(self, Self::Like { .. } | Self::Regex { .. } | Self::StartsWith)
    }

    /// Returns whether every member of [`ValueTest::values`] passes the test, provided that the types
    /// [fit exactly](crate::SearchFit::Exact).
    pub fn is_exact(self) -> bool {
        matches!(self, Self::Compare(_) | Self::Distinct { .. } | Self::InRange)
    }

    /// Returns an operator that makes the test, for EXPLAIN.
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Compare(comparison) => Intrinsic::Compare(comparison).symbol().expect("a comparison is an operator"),
            Self::Distinct { negated: false } => "IS DISTINCT FROM",
            Self::Distinct { negated: true } => "IS NOT DISTINCT FROM",
            Self::Like { ignores_case: false } => "~~",
            Self::Like { ignores_case: true } => "~~*",
            Self::Regex { ignores_case: false } => "~",
            Self::Regex { ignores_case: true } => "~*",
            Self::StartsWith => "^@",
            Self::InRange => "<@",
            Self::InNetwork => "<<=",
        }
    }

    /// Returns a set with all values of the type `operand` that pass the test. A compared argument, or the bounds of a range, must
    /// be of a type that [`crate::search_fit`] allows. An invalid pattern excludes no value, so that its predicate reports it.
    pub fn values(self, argument: &Datum, operand: DataType, eval: &ValueContext) -> ValueSet {
        let between = |lower, upper| placed(lower, upper, operand, eval);
        match (self, argument) {
            (Self::Distinct { negated: true }, Datum::Null) => ValueSet::point(Datum::Null),
            (Self::Distinct { negated: false }, Datum::Null) => ValueSet::not_null(),
            (_, Datum::Null) => ValueSet::default(),
            (Self::Distinct { negated: true }, _) => Self::EQUAL.values(argument, operand, eval),
            (Self::Distinct { negated: false }, _) => {
                let unequal = Self::Compare(Comparison::NotEqual).values(argument, operand, eval);
                ValueSet::union([unequal, ValueSet::point(Datum::Null)])
            }
            (Self::Compare(comparison), _) => match comparison {
                Comparison::Equal => between(Included(argument), Included(argument)),
                Comparison::NotEqual => {
                    ValueSet::union([between(Unbounded, Excluded(argument)), between(Excluded(argument), Unbounded)])
                }
                Comparison::Less => between(Unbounded, Excluded(argument)),
                Comparison::LessOrEqual => between(Unbounded, Included(argument)),
                Comparison::Greater => between(Excluded(argument), Unbounded),
                Comparison::GreaterOrEqual => between(Included(argument), Unbounded),
            },
            (Self::InRange, Datum::Range(range)) => {
                ValueSet::union(range.spans.iter().map(|span| between(span.lower.as_ref(), span.upper.as_ref())))
            }
            (Self::InNetwork, Datum::Inet(network)) => within_network(network),
            (Self::Like { .. }, Datum::Bytea(pattern)) => match like_beginning(pattern, false) {
                (whole, true) => ValueSet::point(Datum::Bytea(whole.into())),
                (prefix, false) => byte_strings(prefix),
            },
            (Self::Like { ignores_case }, Datum::Text(pattern)) => {
                let (beginning, is_whole) = like_beginning(pattern.as_bytes(), ignores_case);
                texts(&String::from_utf8(beginning).expect("a pattern is cut between characters"), is_whole, operand)
            }
            (Self::Regex { ignores_case }, Datum::Text(pattern)) => {
                match beginnings(pattern, Options { ignore_case: ignores_case, ..Options::default() }) {
                    Ok(found) => ValueSet::union(found.iter().map(|own| texts(&own.text, own.is_whole(), operand))),
                    Err(_) => ValueSet::not_null(),
                }
            }
            (Self::StartsWith, Datum::Text(prefix)) => texts(prefix, false, operand),
            _ => ValueSet::not_null(),
        }
    }
}

/// Returns the values of the type `operand` between two bounds, which may be of another type of its family.
fn placed(lower: Bound<&Datum>, upper: Bound<&Datum>, operand: DataType, eval: &ValueContext) -> ValueSet {
    let convert = |bound: Bound<&Datum>, end: SearchEnd| {
        let (Included(value) | Excluded(value)) = bound else { return Some(Unbounded) };
        // The place of an instant among local times is only approximate.
        let is_loose = matches!(value, Datum::Timestamptz(_)) && operand.base != BaseType::Timestamptz;
        match (place(value, operand, end, eval), end == SearchEnd::Lower) {
            (Place::First, true) | (Place::Last, false) => Some(Unbounded),
            (Place::First | Place::Last, _) => None,
            (Place::At(value), _) if is_loose || matches!(bound, Included(_)) => Some(Included(value)),
            (Place::Below(value), true) | (Place::Above(value), false) => Some(Included(value)),
            (Place::At(value) | Place::Above(value) | Place::Below(value), _) => Some(Excluded(value)),
        }
    };
    let bounds = convert(lower, SearchEnd::Lower).zip(convert(upper, SearchEnd::Upper));
    bounds.map(|(lower, upper)| ValueSet::between(lower, upper)).unwrap_or_default()
}

/// Returns the values from a network itself to its last host.
fn within_network(network: &Inet) -> ValueSet {
    let host_bits = network.mask(network.width()) ^ network.mask(network.bits);
    let last = Inet { bits: network.width(), ..network.with_number(network.number() | host_bits) };
    ValueSet::between(Included(Datum::Inet(Arc::new(network.network()))), Included(Datum::Inet(Arc::new(last))))
}

/// Returns the bytes with which all matches of a pattern of LIKE begin, and whether they are the only match.
fn like_beginning(pattern: &[u8], ignores_case: bool) -> (Vec<u8>, bool) {
    let has_one_form = |byte: &u8| !ignores_case || byte.is_ascii() && !byte.is_ascii_alphabetic();
    let mut beginning = Vec::new();
    let mut rest = pattern.iter().copied();
    while let Some(byte) = rest.next() {
        let literal = match byte {
            b'%' | b'_' => None,
            b'\\' => rest.next(),
            other => Some(other),
        };
        let Some(literal) = literal.filter(has_one_form) else { return (beginning, false) };
        beginning.push(literal);
    }
    (beginning, true)
}

/// Returns the texts that begin with `beginning`, or only that text if it `is_whole`.
fn texts(beginning: &str, is_whole: bool, operand: DataType) -> ValueSet {
    let is_padded = operand.base == BaseType::Bpchar;
    let value = |text: &str| if is_padded { Datum::Bpchar(text.into()) } else { Datum::text(text) };
    if is_whole {
        return ValueSet::point(value(beginning));
    }
    // A pattern sees the blanks at the end of a padded value, but its order does not. So neither bound may end with a blank.
    let prefix = beginning.trim_end_matches(|last| last == char::MAX || is_padded && last <= ' ');
    let mut stem = prefix.chars();
    match stem.next_back().and_then(|last| (last..=char::MAX).nth(1)) {
        Some(next) => ValueSet::between(Included(value(prefix)), Excluded(value(&format!("{}{next}", stem.as_str())))),
        None => ValueSet::not_null(),
    }
}

/// Returns the byte strings that begin with a prefix.
fn byte_strings(prefix: Vec<u8>) -> ValueSet {
    if prefix.is_empty() {
        return ValueSet::not_null();
    }
    let upper = match prefix.iter().rposition(|byte| *byte < u8::MAX) {
        Some(last) => Excluded(Datum::Bytea([&prefix[..last], &[prefix[last] + 1]].concat().into())),
        None => Unbounded,
    };
    ValueSet::between(Included(Datum::Bytea(prefix.into())), upper)
}
