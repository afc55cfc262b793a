//! Translation of an operator and a value into the terms that a row must have.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_types::functions::extensions::intarray;
use alluvium_types::functions::extensions::trigram::{self, Measure};
use alluvium_types::functions::strings::pattern::required_trigrams;
use alluvium_types::functions::{Comparison, EvalContext, Intrinsic as I, ValueTest};
use alluvium_types::required::Required;
use alluvium_types::scalars::ltree;
use alluvium_types::text_search::{Node, Operator, Query};
use alluvium_types::{BaseType, Category, DataType, Datum, ValueSet};

use super::{
    KEPT_BYTES, KeyOrder, MAX_TERM_BYTES, Term, TermClass, TermRange, distinct, encode_key, interval, json_path,
    key_term, limited, of_trigram, stored_bytes,
};

/// A search of an inverted index: the keys (terms) that a matching row must have.
#[derive(Debug, PartialEq, Eq)]
pub enum TermSearch {
    /// The row must have this term.
    Term(Term),
    /// The row must have a value without terms. Only an index that [lists such values](crate::Index::lists_empty_values) finds it.
    Empty,
    /// The row must have a term in one of these ranges, which are ascending and disjoint.
    Ranges(Vec<TermRange>),
    /// The row must have a term in one of these ranges that contains some byte strings. All entries of the ranges are read.
    Containing(Vec<TermRange>, Required<Vec<u8>>),
    /// The row must match all of these searches. If the list is empty, every row may match.
    All(Vec<TermSearch>),
    /// The row must match at least one of these searches. If the list is empty, no row matches.
    Any(Vec<TermSearch>),
    /// The row must match at least the given number of these searches.
    AtLeast(usize, Vec<TermSearch>),
}

/// Returns whether a search of lexemes finds exactly the rows that match a `tsquery`. That holds for AND and OR of whole words without
/// weights. The search of a prefix may give up, and find all rows.
pub fn is_exact_query(value: &Datum) -> bool {
    let mut open = vec![Query(stored_bytes(value))];
    while let Some(query) = open.pop() {
        match query.node() {
            Node::Operand(operand)
                if !operand.prefix && operand.weights == 0 && operand.lexeme.len() < MAX_TERM_BYTES => {}
            Node::Binary(Operator::And | Operator::Or, left, right) => open.extend([left, right]),
            _ => return false,
        }
    }
    true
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

    pub(super) fn ranges(ranges: Vec<TermRange>) -> Self {
        Self::Ranges(TermRange::union(ranges))
    }

    fn prefix(prefix: &[u8]) -> Self {
        if prefix.is_empty() { Self::EVERYTHING } else { Self::Ranges(vec![TermRange::prefix(prefix)]) }
    }

    fn compared(comparison: Comparison, term: Term) -> Self {
        match comparison {
            Comparison::Equal => Self::Term(term),
            _ => Self::Ranges(TermRange::compared(comparison, &term)),
        }
    }

    /// Returns the search for a set of texts in a column of [`TermClass::Scalar`].
    fn of_texts(texts: &ValueSet) -> Result<Self> {
        if texts.has_all_values() {
            return Ok(Self::EVERYTHING);
        }
        let beside = |bound: &Bound<Datum>, inclusive, exclusive| -> Result<Vec<TermRange>> {
            let (text, comparison) = match bound {
                Bound::Included(text) => (text, inclusive),
                Bound::Excluded(text) => (text, exclusive),
                Bound::Unbounded => return Ok(vec![TermRange::ALL]),
            };
            Ok(TermRange::compared(comparison, &TermClass::Scalar.terms(text, DataType::TEXT)?[0]))
        };
        let mut ranges = Vec::new();
        for span in texts.spans() {
            let above = beside(&span.lower, Comparison::GreaterOrEqual, Comparison::Greater)?;
            let below = beside(&span.upper, Comparison::LessOrEqual, Comparison::Less)?;
            ranges.extend(TermRange::intersection(&above, &below));
        }
        Ok(Self::ranges(ranges))
    }

    /// Combines two searches of a column in which a row has one term. Two bounds then give one range, whose entries alone are read.
    pub(crate) fn and_of_same_term(self, other: Self) -> Self {
        match (self, other) {
            (Self::Ranges(left), Self::Ranges(right)) => Self::Ranges(TermRange::intersection(&left, &right)),
            (Self::Containing(left, contents), Self::Ranges(right))
            | (Self::Ranges(left), Self::Containing(right, contents)) => {
                Self::Containing(TermRange::intersection(&left, &right), contents)
            }
            // The other search finds either all rows of the term or none.
            (term @ Self::Term(_), _) | (_, term @ Self::Term(_)) => term,
            (Self::All(parts), other) | (other, Self::All(parts)) if parts.is_empty() => other,
            (Self::All(mut parts), other) => {
                parts.push(other);
                Self::All(parts)
            }
            (left, right) => Self::All(vec![left, right]),
        }
    }

    /// Returns the index search for the parts that a pattern requires. `term` gives the term of a part.
    fn of_required<T>(required: &Required<T>, term: fn(&T) -> Term) -> Result<Self> {
        alluvium_base::stack::check()?;
        let each =
            |parts: &[Required<T>]| parts.iter().map(|part| Self::of_required(part, term)).collect::<Result<_>>();
        Ok(match required {
            Required::Part(part) => Self::Term(term(part)),
            Required::All(parts) => Self::All(each(parts)?),
            Required::Any(parts) => Self::Any(each(parts)?),
        })
    }

    /// Returns the index search for the paths that match any of some values of `lquery`.
    fn of_path_patterns(patterns: &[Datum]) -> Result<Self> {
        let mut by_prefix = Vec::new();
        let mut tested = Vec::new();
        let mut contents = Vec::new();
        for pattern in patterns {
            // The operator raises the error for a NULL element.
            if pattern.is_null() {
                return Ok(Self::EVERYTHING);
            }
            let outline = ltree::outline(stored_bytes(pattern))?;
            let ranges = outline.prefixes.iter().map(|prefix| TermRange::prefix(prefix));
            if outline.contents.is_no_condition() {
                by_prefix.extend(ranges);
            } else {
                tested.extend(ranges);
                contents.push(outline.contents);
            }
        }
        if by_prefix.contains(&TermRange::ALL) {
            return Ok(Self::EVERYTHING);
        }
        if tested.is_empty() {
            return Ok(Self::ranges(by_prefix));
        }
        let tested = Self::Containing(TermRange::union(tested), Required::any(contents));
        Ok(if by_prefix.is_empty() { tested } else { Self::Any(vec![Self::ranges(by_prefix), tested]) })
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

/// Returns the test of an operator that confines a text to ranges in the order of its bytes.
fn text_test(operator: I) -> Option<ValueTest> {
    match operator {
        I::CompareBytes(comparison) => Some(ValueTest::Compare(comparison)),
        I::StartsWith => Some(ValueTest::StartsWith),
        I::Like | I::ILike => Some(ValueTest::Like { ignores_case: operator == I::ILike }),
        I::RegexMatch | I::RegexIMatch => Some(ValueTest::Regex { ignores_case: operator == I::RegexIMatch }),
        _ => None,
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
            Self::Array => {
                matches!(operator, I::Contains | I::ContainedBy | I::Overlaps | I::EQUAL) && are_alike(column, value)
            }
            Self::Jsonb | Self::JsonbPath if matches!(operator, I::PathExists | I::Matches) => is(BaseType::Jsonpath),
            Self::Jsonb => matches!(operator, I::Contains | I::HasKey | I::HasAnyKey | I::HasAllKeys),
            Self::JsonbPath => operator == I::Contains,
            Self::Operands => matches!(operator, I::Contains | I::ContainedBy),
            Self::Trigrams => {
                value.category() == Category::String
                    && (matches!(operator, I::Like | I::ILike | I::RegexMatch | I::RegexIMatch | I::EQUAL)
                        || Measure::of_operator(operator).is_some())
            }
            Self::Lexemes => operator == I::Matches,
            Self::Range => {
                matches!(operator, I::Overlaps | I::Contains | I::ContainedBy | I::EQUAL | I::Adjacent | I::Position(_))
            }
            Self::Network => {
                matches!(
                    operator,
                    I::Overlaps | I::EQUAL | I::Subnet | I::Supernet | I::SubnetOrEqual | I::SupernetOrEqual
                )
            }
            Self::Extent => crate::access_method::spatial::answers(operator, value),
            Self::Path => match operator {
                I::Contains | I::ContainedBy => is(BaseType::Ltree),
                I::MatchesPattern | I::MatchesAnyPattern | I::MatchesLabels => true,
                _ => is_ordering && is(BaseType::Ltree),
            },
            Self::Scalar if text_test(operator).is_some() => {
                are_alike(column, DataType::TEXT) && are_alike(column, value)
            }
            Self::Scalar => matches!(operator, I::Compare(_)) && are_alike(column, value),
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
            (Self::Array | Self::Operands, I::ContainedBy, _) => {
                TermSearch::Any(terms()?.into_iter().map(TermSearch::Term).chain([TermSearch::Empty]).collect())
            }
            (Self::Array, I::EQUAL, Datum::Array(array)) if array.elements.iter().all(Datum::is_null) => {
                TermSearch::Empty
            }
            (Self::Jsonb | Self::JsonbPath, I::PathExists | I::Matches, path) => {
                let required = json_path::required_terms(self, operator, path.as_str().unwrap_or_default())?;
                TermSearch::of_required(&required, Term::clone)?
            }
            (Self::Jsonb, I::HasKey, Datum::Text(key)) => TermSearch::Term(limited(key_term(key))),
            (Self::Jsonb, I::HasAnyKey | I::HasAllKeys, Datum::Array(keys)) => {
                let terms = distinct(keys.elements.iter().filter_map(Datum::as_str).map(key_term).collect());
                if operator == I::HasAnyKey { TermSearch::any(terms) } else { TermSearch::all(terms) }
            }
            (Self::Trigrams, I::Like | I::ILike, pattern) => TermSearch::all(
                trigram::of_pattern(pattern.as_str().unwrap_or_default(), operator == I::ILike)
                    .iter()
                    .map(of_trigram)
                    .collect(),
            ),
            (Self::Trigrams, I::RegexMatch | I::RegexIMatch, pattern) => {
                let required = required_trigrams(pattern.as_str().unwrap_or_default(), operator == I::RegexIMatch)?;
                TermSearch::of_required(&required, of_trigram)?
            }
            (Self::Trigrams, ..) if let Some(measure) = Measure::of_operator(operator) => {
                match (operator, measure.threshold(eval)?) {
                    // The indexed text is the word, which may resemble any small part of the value.
                    (I::SimilarWordIn | I::StrictlySimilarWordIn, least) if least > 0.0 => TermSearch::any(terms()?),
                    (_, least) => TermSearch::similar(terms()?, least),
                }
            }
            (Self::Lexemes, ..) => TermSearch::of_query(Query(stored_bytes(value)))?,
            (Self::Range | Self::Network, _, _) if operator != I::EQUAL => interval::search(operator, value),
            // The ranges of a window depend on the entries that exist, so only the search itself finds them.
            (Self::Extent, ..) => TermSearch::Ranges(vec![TermRange::ALL]),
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
            (Self::Path, I::MatchesPattern, _) => TermSearch::of_path_patterns(std::slice::from_ref(value))?,
            (Self::Path, I::MatchesAnyPattern, Datum::Array(patterns)) => {
                TermSearch::of_path_patterns(&patterns.elements)?
            }
            (Self::Path, I::MatchesLabels, _) => match ltree::required_labels(stored_bytes(value))? {
                contents if contents.is_no_condition() => TermSearch::EVERYTHING,
                contents => TermSearch::Containing(vec![TermRange::ALL], contents),
            },
            (Self::Scalar, ..) if let Some(test) = text_test(operator) => {
                TermSearch::of_texts(&test.values(value, DataType::TEXT, eval))?
            }
            (_, I::Compare(comparison), _) if self.has_one_term(data_type) => {
                terms()?.pop().map_or(TermSearch::EVERYTHING, |term| TermSearch::compared(comparison, term))
            }
            _ => TermSearch::all(terms()?),
        })
    }
}
