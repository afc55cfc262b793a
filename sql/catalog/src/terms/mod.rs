//! Terms: the keys of an inverted index, which GIN and GiST both are. A value may have many: the elements of an array, the keys
//! and values of a jsonb document, the trigrams of a text, the lexemes of a document.
//!
//! A search by terms may find too many rows, because a term does not say where in the document it stands and long ones
//! are hashed. So the condition is tested again on every row that is found, unless [`is_exact_query`] holds. A search never finds too few.

mod interval;
mod json_path;
mod range;
mod search;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::KeyRange;
use alluvium_storage::key::{KeyOrder, KeyReader, put_bytes};
use alluvium_types::codec::{decode_key, encode_key};
use alluvium_types::functions::extensions::trigram::{self, Trigram};
use alluvium_types::json::{Json, JsonRef};
use alluvium_types::text_search::{Query, Vector};
use alluvium_types::{DataType, Datum};
pub use range::TermRange;
pub use search::{TermSearch, is_exact_query};
use sha2::{Digest, Sha256};

/// The maximum length of a term. A longer term is stored as a prefix and a hash.
pub(crate) const MAX_TERM_BYTES: usize = 64;

/// The length of the prefix that is kept of a term longer than `MAX_TERM_BYTES`.
const KEPT_BYTES: usize = 48;

/// The room that a new term has for a value of a document. Numbers and short strings fit into it.
const USUAL_VALUE_BYTES: usize = 16;

/// A key of an inverted index, in its stored form.
pub type Term = Vec<u8>;

/// How the values of an indexed column are split into terms, the keys of an inverted index. Each
/// [`crate::OperatorClass`] has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermClass {
    /// `array_ops`: elements that are not NULL.
    Array,
    /// `jsonb_ops`: keys, and values apart from them.
    Jsonb,
    /// `jsonb_path_ops`: values with the keys that lead to them.
    JsonbPath,
    /// `gin_trgm_ops`: trigrams of a text.
    Trigrams,
    /// The lexemes of a `tsvector`.
    Lexemes,
    /// The lexemes of a `tsquery`.
    Operands,
    /// One term for the extent of a range or multirange.
    Range,
    /// One term for the addresses of a network.
    Network,
    /// One term for the bounding box of a shape or a cube.
    Extent,
    /// An `ltree` as it is stored, or each in an array.
    Path,
    /// `btree_gin` and `btree_gist`: the value as a key. Integers of all sizes have the same terms.
    Scalar,
}

impl TermClass {
    /// Returns the inverted index keys (terms) of a value in ascending order, each once.
    pub fn terms(self, value: &Datum, data_type: DataType) -> Result<Vec<Term>> {
        let mut terms = Vec::new();
        match (self, value) {
            (Self::Array, Datum::Array(array)) => {
                for element in array.elements.iter().filter(|element| !element.is_null()) {
                    let mut term = Term::new();
                    encode_key(element, array.element, KeyOrder::ASCENDING, &mut term)?;
                    terms.push(term);
                }
            }
            (Self::Jsonb, Datum::Jsonb(document)) => add_keys_and_values(document.root(), true, &mut terms)?,
            (Self::JsonbPath, Datum::Jsonb(document)) => add_paths(document.root(), &mut Vec::new(), &mut terms)?,
            (_, Datum::Null) | (Self::Array | Self::Jsonb | Self::JsonbPath, _) => {}
            (Self::Trigrams, text) => {
                terms.extend(trigram::trigrams(text.as_str().unwrap_or_default())?.iter().map(of_trigram))
            }
            (Self::Lexemes, _) => terms.extend(Vector::new(stored_bytes(value)).lexemes().map(Vec::from)),
            (Self::Operands, _) => {
                terms.extend(Query(stored_bytes(value)).operands().map(|operand| operand.lexeme.into()))
            }
            (Self::Range | Self::Network, _) => {
                terms.push(
                    interval::Interval::of(value).map_or_else(|| interval::EMPTY.into(), interval::Interval::term),
                );
            }
            (Self::Extent, _) => terms.push(crate::access_method::spatial::term(value)?),
            (Self::Path, Datum::Array(paths)) => {
                terms.extend(paths.elements.iter().map(|path| stored_bytes(path).into()))
            }
            (Self::Path, _) => terms.push(stored_bytes(value).into()),
            (Self::Scalar, _) => {
                let mut term = Term::new();
                match *value {
                    Datum::Int2(number) => {
                        encode_key(&Datum::Int8(number.into()), DataType::INT8, KeyOrder::ASCENDING, &mut term)
                    }
                    Datum::Int4(number) => {
                        encode_key(&Datum::Int8(number.into()), DataType::INT8, KeyOrder::ASCENDING, &mut term)
                    }
                    _ => encode_key(value, data_type, KeyOrder::ASCENDING, &mut term),
                }?;
                terms.push(term);
            }
        }
        Ok(distinct(terms))
    }

    /// Returns whether the class has searches that must find the values without terms, such as empty arrays.
    pub fn searches_empty_values(self) -> bool {
        matches!(self, Self::Array | Self::Operands)
    }

    /// Returns whether a value of the type `column` has at most one term.
    pub(crate) fn has_one_term(self, column: DataType) -> bool {
        !column.array && matches!(self, Self::Range | Self::Network | Self::Path | Self::Scalar)
    }

    /// Returns the array element or lexeme of type `element` that a term stands for. Returns `None` if it cannot be
    /// recovered, as with a hashed term.
    pub(crate) fn element_of(self, term: &[u8], element: DataType) -> Option<Datum> {
        match self {
            _ if term.len() >= MAX_TERM_BYTES => None,
            Self::Array => decode_key(&mut KeyReader::new(term), element, KeyOrder::ASCENDING).ok(),
            Self::Lexemes => std::str::from_utf8(term).ok().map(Datum::text),
            _ => None,
        }
    }
}

/// The stored form of a value of an extension type; empty for NULL.
fn stored_bytes(value: &Datum) -> &[u8] {
    if let Datum::Extension(value) = value { &value.bytes } else { &[] }
}

fn of_trigram(trigram: &Trigram) -> Term {
    trigram.iter().collect::<String>().into_bytes()
}

fn distinct(terms: Vec<Term>) -> Vec<Term> {
    let mut terms: Vec<Term> = terms.into_iter().map(limited).collect();
    terms.sort_unstable();
    terms.dedup();
    terms
}

fn limited(mut term: Term) -> Term {
    if term.len() > MAX_TERM_BYTES {
        let hash = Sha256::digest(&term);
        term.truncate(KEPT_BYTES);
        term.extend_from_slice(&hash[..MAX_TERM_BYTES - KEPT_BYTES]);
    }
    term
}

const KEY: u8 = b'k';
const VALUE: u8 = b'v';

fn key_term(key: &str) -> Term {
    [&[KEY], key.as_bytes()].concat()
}

/// Adds the terms for the keys and values of a document. `in_array` means that the value is an array element or the
/// whole document. A string then counts as a key, because `?` finds it.
fn add_keys_and_values(value: JsonRef<'_>, in_array: bool, terms: &mut Vec<Term>) -> Result<()> {
    alluvium_base::supervision::poll()?;
    match value.read()? {
        Json::Object(map) => {
            for (key, value) in map.iter() {
                terms.push(key_term(key));
                add_keys_and_values(value, false, terms)?;
            }
        }
        Json::Array(items) => items.iter().try_for_each(|item| add_keys_and_values(item, true, terms))?,
        Json::String(text) if in_array => terms.push(key_term(text)),
        _ => {
            let mut term = vec![VALUE];
            alluvium_types::codec::put_json(value, &mut term)?;
            terms.push(term);
        }
    }
    Ok(())
}

/// Adds a term for each value in a document, combined with its path. `path` holds the keys that lead to `value`. Array
/// positions are ignored.
fn add_paths(value: JsonRef<'_>, path: &mut Vec<u8>, terms: &mut Vec<Term>) -> Result<()> {
    alluvium_base::supervision::poll()?;
    match value.read()? {
        Json::Object(map) => {
            for (key, value) in map.iter() {
                let length = path.len();
                put_bytes(path, key.as_bytes());
                add_paths(value, path, terms)?;
                path.truncate(length);
            }
        }
        Json::Array(items) => items.iter().try_for_each(|item| add_paths(item, path, terms))?,
        _ => {
            let mut term = Term::with_capacity(path.len() + USUAL_VALUE_BYTES);
            term.extend_from_slice(path);
            alluvium_types::codec::put_json(value, &mut term)?;
            terms.push(term);
        }
    }
    Ok(())
}

/// Appends what the entries of a term begin with; the row's key follows.
///
/// ```text
/// number of the index column u8 · term, escaped as text in keys is
/// ```
pub fn put_term(column: usize, term: &[u8], out: &mut Vec<u8>) {
    out.push(column as u8);
    put_bytes(out, term);
}

/// Returns the key range of the index entries from the term `from` to the last term that begins with `to`.
pub fn entries_between(column: usize, from: &[u8], to: &[u8]) -> KeyRange {
    let [from, to] = [from, to].map(|bound| {
        let mut beginning = Vec::new();
        put_term(column, bound, &mut beginning);
        // Without the terminator.
        beginning.truncate(beginning.len() - 2);
        KeyRange::prefix(beginning.into())
    });
    KeyRange { lower: from.lower, upper: to.upper }
}

/// Returns the key of the row that an inverted index entry stands for.
pub fn row_key(entry: &[u8]) -> Result<&[u8]> {
    // A zero byte within the term is followed by FF.
    let end = entry.windows(2).skip(1).position(|pair| matches!(pair, [0, 0]));
    let end = end.ok_or_else(|| SqlError::new(SqlState::DATA_CORRUPTED, "the term of an index entry has no end"))?;
    Ok(&entry[end + 3..])
}

#[cfg(test)]
mod tests {
    use alluvium_types::functions::{EvalContext, Intrinsic};
    use alluvium_types::json;

    use super::*;

    fn jsonb(text: &str) -> Datum {
        Datum::Jsonb(json::parse_jsonb(text).expect("the document is valid"))
    }

    /// Whether a search finds a document by its terms alone.
    fn finds(class: TermClass, operator: Intrinsic, document: &Datum, value: &Datum) -> bool {
        let terms = class.terms(document, DataType::JSONB).expect("documents have terms");
        let search = class.search(operator, value, DataType::JSONB, &EvalContext::detached());
        passes(&search.expect("values can be searched for"), &terms)
    }

    fn passes(search: &TermSearch, terms: &[Term]) -> bool {
        match search {
            TermSearch::Term(term) => terms.contains(term),
            TermSearch::Empty => terms.is_empty(),
            TermSearch::Ranges(ranges) | TermSearch::Containing(ranges, _) => {
                terms.iter().any(|term| ranges.iter().any(|range| range.contains(term)))
            }
            TermSearch::All(parts) => parts.iter().all(|part| passes(part, terms)),
            TermSearch::Any(parts) => parts.iter().any(|part| passes(part, terms)),
            TermSearch::AtLeast(count, parts) => parts.iter().filter(|part| passes(part, terms)).count() >= *count,
        }
    }

    #[test]
    fn documents_are_found_by_what_they_contain() {
        let long = format!(r#"{{"a": "{}"}}"#, "x".repeat(500));
        let cases = [
            (r#"{"a": {"b": [1, "x"]}, "c": null}"#, r#"{"a": {"b": ["x"]}}"#),
            (r#"{"a": 1.0}"#, r#"{"a": 1}"#),
            (r#"["x", 2]"#, r#""x""#),
            (r#"[[1, 2]]"#, r#"[[2]]"#),
            (r#"{"a": {}}"#, r#"{"a": {}}"#),
            (long.as_str(), long.as_str()),
        ];
        for (document, part) in cases {
            let document = jsonb(document);
            let part = jsonb(part);
            for class in [TermClass::Jsonb, TermClass::JsonbPath] {
                assert!(finds(class, Intrinsic::Contains, &document, &part), "{class:?} {document:?} {part:?}");
            }
        }
        // Only the paths tell these apart.
        let document = jsonb(r#"{"a": 1, "b": 2}"#);
        let part = jsonb(r#"{"a": 2}"#);
        assert!(finds(TermClass::Jsonb, Intrinsic::Contains, &document, &part));
        assert!(!finds(TermClass::JsonbPath, Intrinsic::Contains, &document, &part));
    }

    #[test]
    fn a_similar_text_must_share_enough_trigrams() {
        let terms = |text: &str| TermClass::Trigrams.terms(&Datum::text(text), DataType::TEXT).unwrap();
        for (text, threshold, is_found) in
            [("abc", 0.3, true), ("ab", 0.3, false), ("abc", 0.31, false), ("", 0.0, true)]
        {
            let search = TermSearch::similar(terms("abcdefghi"), threshold);
            assert_eq!(passes(&search, &terms(text)), is_found, "{text} at {threshold}");
        }
    }

    #[test]
    fn keys_and_texts_in_arrays_are_found_by_the_key_operators() {
        for document in [r#"{"x": 1}"#, r#"["x"]"#, r#""x""#] {
            assert!(finds(TermClass::Jsonb, Intrinsic::HasKey, &jsonb(document), &Datum::text("x")), "{document}");
            assert!(!finds(TermClass::Jsonb, Intrinsic::HasKey, &jsonb(document), &Datum::text("y")), "{document}");
        }
        assert!(!finds(TermClass::Jsonb, Intrinsic::HasKey, &jsonb(r#"{"a": "x"}"#), &Datum::text("x")));
    }
}
