//! Translation of an operator and a value into the terms that a row must have.

use alluvium_base::error::Result;
use alluvium_types::functions::extensions::intarray;
use alluvium_types::functions::extensions::trigram::{self, Measure};
use alluvium_types::functions::{Comparison, EvalContext, Intrinsic as I};
use alluvium_types::scalars::ltree;
use alluvium_types::text_search::{Node, Operator, Query};
use alluvium_types::{BaseType, Category, DataType, Datum};

use super::interval::{EMPTY, Interval};
use super::{KEPT_BYTES, KeyOrder, Term, TermClass, distinct, encode_key, key_term, limited, of_trigram, stored_bytes};

/// A search of an inverted index: the keys (terms) that a matching row must have.
#[derive(Debug, PartialEq, Eq)]
pub enum TermSearch {
    /// The row must have this term.
    Term(Term),
    /// The row must have a term that is at least the first bound, and that is less than the second bound or begins with
    /// it.
    Range(Vec<u8>, Vec<u8>),
    /// The row must match all of these searches. If the list is empty, every row may match.
    All(Vec<TermSearch>),
    /// The row must match at least one of these searches. If the list is empty, no row matches.
    Any(Vec<TermSearch>),
    /// The row must match at least the given number of these searches.
    AtLeast(usize, Vec<TermSearch>),
}

impl TermSearch {
    /// Every row may match.
    pub const EVERYTHING: Self = Self::All(Vec::new());
    /// No row matches.
    pub const NOTHING: Self = Self::Any(Vec::new());

    fn all(terms: Vec<Term>) -> Self {
        Self::All(terms.into_iter().map(Self::Term).collect())
    }

    fn any(terms: Vec<Term>) -> Self {
        Self::Any(terms.into_iter().map(Self::Term).collect())
    }

    /// Returns the index search for the texts that share enough of `trigrams` to reach the similarity `threshold`.
    pub(super) fn similar(trigrams: Vec<Term>, threshold: f64) -> Self {
        let count = trigrams.len();
        let needed = (0..=count).find(|shared| f64::from(trigram::greatest_similarity(*shared, count)) >= threshold);
        needed.map_or(Self::NOTHING, |needed| Self::AtLeast(needed, trigrams.into_iter().map(Self::Term).collect()))
    }

    /// Creates a search for a range of terms. The bounds are truncated, because long terms preserve their order only in
    /// their first bytes.
    fn range(from: &[u8], to: &[u8]) -> Self {
        let [from, to] = [from, to].map(|bound| bound[..bound.len().min(KEPT_BYTES)].to_vec());
        Self::Range(from, to)
    }

    fn prefix(prefix: &[u8]) -> Self {
        if prefix.is_empty() { Self::EVERYTHING } else { Self::range(prefix, prefix) }
    }

    fn compared(comparison: Comparison, term: Term) -> Self {
        match comparison {
            Comparison::Equal => Self::Term(term),
            Comparison::NotEqual => Self::EVERYTHING,
            Comparison::Less | Comparison::LessOrEqual => Self::range(&[], &term),
            Comparison::Greater | Comparison::GreaterOrEqual => Self::range(&term, &[]),
        }
    }

    /// Returns the index search for the elements that a `query_int` needs. Negations are left to the recheck.
    fn of_integer_query(stored: &[u8]) -> Result<Self> {
        let leaf = |integer| {
            let mut term = Term::new();
            encode_key(&Datum::Int4(integer), DataType::INT4, KeyOrder::ASCENDING, &mut term)?;
            Ok(Self::Term(term))
        };
        let join = |is_or, left, right| {
            let mut parts = match (is_or, left) {
                (true, Self::Any(parts)) | (false, Self::All(parts)) => parts,
                (_, left) => vec![left],
            };
            parts.push(right);
            if is_or { Self::Any(parts) } else { Self::All(parts) }
        };
        intarray::query::fold(stored, leaf, |_| Self::EVERYTHING, join)
    }

    /// Returns the index search for the lexemes that a query needs. Negations, weights and distances are left to the
    /// recheck.
    fn of_query(query: Query<'_>) -> Result<Self> {
        alluvium_base::stack::check()?;
        let is_union = match query.node() {
            Node::Empty => return Ok(Self::NOTHING),
            Node::Not(_) => return Ok(Self::EVERYTHING),
            Node::Operand(operand) if operand.prefix => return Ok(Self::prefix(operand.lexeme)),
            Node::Operand(operand) => return Ok(Self::Term(limited(operand.lexeme.to_vec()))),
            Node::Binary(operator, ..) => operator == Operator::Or,
        };
        let mut parts = Vec::new();
        let mut open = vec![query];
        while let Some(next) = open.pop() {
            match next.node() {
                Node::Binary(operator, left, right) if (operator == Operator::Or) == is_union => {
                    open.extend([right, left]);
                }
                _ => parts.push(Self::of_query(next)?),
            }
        }
        Ok(if is_union { Self::Any(parts) } else { Self::All(parts) })
    }
}

/// Returns whether equal values of two types have equal keys in an inverted index.
fn are_alike(a: DataType, b: DataType) -> bool {
    use BaseType::{Cidr, Inet, Int2, Int4, Int8, Text, Varchar};
    let among = |group: &[BaseType]| a.array == b.array && group.contains(&a.base) && group.contains(&b.base);
    a.same_type(b) || among(&[Text, Varchar]) || !a.array && (among(&[Int2, Int4, Int8]) || among(&[Inet, Cidr]))
}

impl TermClass {
    /// Returns whether an index on a column of type `column` supports an operator whose right operand has the type
    /// `value`.
    pub fn answers(self, operator: I, column: DataType, value: DataType) -> bool {
        let is = |base: BaseType| value.base == base && !value.array;
        let is_ordering = matches!(operator, I::Compare(_)) && operator != I::NOT_EQUAL;
        match self {
            Self::Array if operator == I::Matches => is(BaseType::QueryInt) && column.base == BaseType::Int4,
            Self::Array => matches!(operator, I::Contains | I::Overlaps | I::EQUAL) && are_alike(column, value),
            Self::Jsonb => matches!(operator, I::Contains | I::HasKey | I::HasAnyKey | I::HasAllKeys),
            Self::JsonbPath | Self::Operands => operator == I::Contains,
            Self::Trigrams => {
                value.category() == Category::String
                    && (matches!(operator, I::Like | I::ILike | I::RegexMatch | I::RegexIMatch | I::EQUAL)
                        || Measure::of_operator(operator).is_some())
            }
            Self::Lexemes => operator == I::Matches,
            Self::Range => matches!(operator, I::Overlaps | I::Contains | I::ContainedBy | I::EQUAL),
            Self::Network => {
                matches!(
                    operator,
                    I::Overlaps | I::EQUAL | I::Subnet | I::Supernet | I::SubnetOrEqual | I::SupernetOrEqual
                )
            }
            Self::Extent => crate::access_method::spatial::answers(operator, value),
            Self::Path => match operator {
                I::Contains | I::ContainedBy => is(BaseType::Ltree),
                I::RegexMatch => is(BaseType::Lquery),
                _ => is_ordering && is(BaseType::Ltree),
            },
            Self::Scalar => is_ordering && are_alike(column, value),
        }
    }

    /// Translates an operator with `value` as its right operand into a term search. The class must
    /// [support](Self::answers) the operator.
    pub fn search(self, operator: I, value: &Datum, data_type: DataType, eval: &EvalContext) -> Result<TermSearch> {
        let terms = || self.terms(value, data_type);
        Ok(match (self, operator, value) {
            (_, _, Datum::Null) => TermSearch::NOTHING,
            // NULL equals no element.
            (Self::Array, I::Contains, Datum::Array(array)) if array.elements.iter().any(Datum::is_null) => {
                TermSearch::NOTHING
            }
            (Self::Array, I::Matches, _) => TermSearch::of_integer_query(stored_bytes(value))?,
            (Self::Array, I::Overlaps, _) => TermSearch::any(terms()?),
            (Self::Jsonb, I::HasKey, Datum::Text(key)) => TermSearch::Term(limited(key_term(key))),
            (Self::Jsonb, I::HasAnyKey | I::HasAllKeys, Datum::Array(keys)) => {
                let terms = distinct(keys.elements.iter().filter_map(Datum::as_str).map(key_term).collect());
                if operator == I::HasAnyKey { TermSearch::any(terms) } else { TermSearch::all(terms) }
            }
            (Self::Trigrams, I::Like | I::ILike, pattern) => TermSearch::all(
                trigram::of_pattern(pattern.as_str().unwrap_or_default()).iter().map(of_trigram).collect(),
            ),
            (Self::Trigrams, I::RegexMatch | I::RegexIMatch, expression) => TermSearch::all(
                trigram::of_regular_expression(
                    alluvium_types::functions::strings::collation::unmarked(expression).as_str().unwrap_or_default(),
                )
                .iter()
                .map(of_trigram)
                .collect(),
            ),
            (Self::Trigrams, ..) if let Some(measure) = Measure::of_operator(operator) => {
                match (operator, measure.threshold(eval)?) {
                    // The indexed text is the word, which may resemble any small part of the value.
                    (I::SimilarWordIn | I::StrictlySimilarWordIn, least) if least > 0.0 => TermSearch::any(terms()?),
                    (_, least) => TermSearch::similar(terms()?, least),
                }
            }
            (Self::Lexemes, ..) => TermSearch::of_query(Query(stored_bytes(value)))?,
            (Self::Range | Self::Network, _, _) if operator != I::EQUAL => {
                let empty = (operator == I::ContainedBy).then(|| TermSearch::Term(EMPTY.to_vec()));
                match Interval::of(value) {
                    None if operator == I::Contains => TermSearch::EVERYTHING,
                    interval => TermSearch::Any(interval.map(Interval::overlapping).into_iter().chain(empty).collect()),
                }
            }
            // The ranges of a window depend on the entries that exist, so only the search itself finds them.
            (Self::Extent, ..) => TermSearch::range(&[], &[]),
            (Self::Path, I::Contains, _) => {
                // Those of a long path would take quadratic space.
                let path = stored_bytes(value);
                let mut found = Vec::new();
                let short = ltree::ancestors(path).take_while(|ancestor| ancestor.len() < KEPT_BYTES);
                found.extend(short.map(|ancestor| TermSearch::Term(ancestor.to_vec())));
                found.extend((path.len() >= KEPT_BYTES).then(|| TermSearch::prefix(path)));
                TermSearch::Any(found)
            }
            (Self::Path, I::ContainedBy, _) => TermSearch::prefix(stored_bytes(value)),
            (Self::Path, I::RegexMatch, _) => TermSearch::prefix(&ltree::literal_prefix(stored_bytes(value))),
            (Self::Path | Self::Scalar, I::Compare(comparison), _) => {
                TermSearch::All(terms()?.into_iter().map(|term| TermSearch::compared(comparison, term)).collect())
            }
            _ => TermSearch::all(terms()?),
        })
    }
}
