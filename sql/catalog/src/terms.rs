//! Terms: the keys of an inverted (GIN) index. A value has many: the elements of an array, the keys and values of a
//! jsonb document, the trigrams of a text.
//!
//! A search by terms may find too many rows, because a term does not say where in the document it stands and long ones
//! are hashed. So the condition is tested again on every row that is found. It never finds too few.

use serde_json::Value;
use sha2::{Digest, Sha256};
use storage::key::{KeyOrder, KeyReader, MalformedKey, put_bytes};

use crate::catalog::{Index, IndexMethod, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::Intrinsic;
use crate::functions::trigram::{self, Trigram};
use crate::types::codec::encode_key;
use crate::types::{BaseType, DataType, Datum};

/// A longer term is kept as its beginning and a hash.
const MAX_TERM_BYTES: usize = 64;

/// A term, as it stands in an index.
pub type Term = Vec<u8>;

/// How the values of an indexed column are taken apart. The names are those of PostgreSQL's operator classes.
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
}

/// Which terms a row must have.
#[derive(Debug, PartialEq, Eq)]
pub enum TermSearch {
    /// No row matches.
    Nothing,
    /// All of these.
    All(Vec<Term>),
    /// One of these.
    Any(Vec<Term>),
    /// Terms do not decide: every row may match.
    Everything,
}

impl TermSearch {
    fn all(terms: Vec<Term>) -> Self {
        if terms.is_empty() { Self::Everything } else { Self::All(terms) }
    }

    fn any(terms: Vec<Term>) -> Self {
        if terms.is_empty() { Self::Nothing } else { Self::Any(terms) }
    }
}

impl TermClass {
    /// The class of an operator class, or the default one of a type.
    pub fn find(class: Option<&str>, data_type: DataType) -> Option<Self> {
        let text = !data_type.array && matches!(data_type.base, BaseType::Text | BaseType::Varchar);
        match class {
            None | Some("array_ops") if data_type.array => Some(Self::Array),
            None | Some("jsonb_ops") if data_type == DataType::JSONB => Some(Self::Jsonb),
            Some("jsonb_path_ops") if data_type == DataType::JSONB => Some(Self::JsonbPath),
            Some("gin_trgm_ops") if text => Some(Self::Trigrams),
            _ => None,
        }
    }

    /// Those of an index's columns; `None`: it is no inverted index.
    pub fn of_index(index: &Index, table: &Table) -> Option<Vec<Self>> {
        let class = |at: usize| {
            let named = index.classes.iter().find(|(of, _)| *of == at).map(|(_, class)| class.as_str());
            Self::find(named, index.data_type(table, &index.columns[at])).unwrap_or(Self::Array)
        };
        (index.method == IndexMethod::Gin).then(|| (0..index.columns.len()).map(class).collect())
    }

    /// Whether a search by an operator, the column on its left, can use the index.
    pub fn answers(self, operator: Intrinsic) -> bool {
        match self {
            Self::Array => matches!(operator, Intrinsic::Contains | Intrinsic::Overlaps | Intrinsic::EQUAL),
            Self::Jsonb => matches!(
                operator,
                Intrinsic::Contains | Intrinsic::HasKey | Intrinsic::HasAnyKey | Intrinsic::HasAllKeys
            ),
            Self::JsonbPath => operator == Intrinsic::Contains,
            Self::Trigrams => matches!(operator, Intrinsic::Like | Intrinsic::ILike | Intrinsic::Similar),
        }
    }

    /// The terms of a value in ascending order, each once.
    pub fn terms(self, value: &Datum) -> Result<Vec<Term>> {
        let mut terms = Vec::new();
        match (self, value) {
            (Self::Array, Datum::Array(array)) => {
                for element in array.elements.iter().filter(|element| !element.is_null()) {
                    let mut term = Term::new();
                    encode_key(element, array.element, KeyOrder::ASCENDING, &mut term)?;
                    terms.push(term);
                }
            }
            (Self::Jsonb, Datum::Jsonb(document)) => add_keys_and_values(document, true, &mut terms),
            (Self::JsonbPath, Datum::Jsonb(document)) => add_paths(document, &mut Vec::new(), &mut terms),
            (Self::Trigrams, Datum::Text(text)) => terms.extend(trigram::trigrams(text).iter().map(of_trigram)),
            _ => {}
        }
        Ok(distinct(terms))
    }

    /// The rows that an operator asks for with `value` on its right.
    pub fn search(self, operator: Intrinsic, value: &Datum) -> Result<TermSearch> {
        Ok(match (self, operator, value) {
            (_, _, Datum::Null) => TermSearch::Nothing,
            // NULL equals no element.
            (Self::Array, Intrinsic::Contains, Datum::Array(array)) if array.elements.iter().any(Datum::is_null) => {
                TermSearch::Nothing
            }
            (Self::Array, Intrinsic::Overlaps, _) => TermSearch::any(self.terms(value)?),
            (Self::Jsonb, Intrinsic::HasKey, Datum::Text(key)) => TermSearch::All(vec![limited(key_term(key))]),
            (Self::Jsonb, Intrinsic::HasAnyKey | Intrinsic::HasAllKeys, Datum::Array(keys)) => {
                let terms = distinct(keys.elements.iter().filter_map(Datum::as_str).map(key_term).collect());
                if operator == Intrinsic::HasAnyKey { TermSearch::any(terms) } else { TermSearch::all(terms) }
            }
            (Self::Trigrams, Intrinsic::Like | Intrinsic::ILike, Datum::Text(pattern)) => {
                TermSearch::all(trigram::of_pattern(pattern).iter().map(of_trigram).collect())
            }
            // Similar texts share some trigrams.
            (Self::Trigrams, _, _) => TermSearch::any(self.terms(value)?),
            _ => TermSearch::all(self.terms(value)?),
        })
    }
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
        term.truncate(MAX_TERM_BYTES - 16);
        term.extend_from_slice(&hash[..16]);
    }
    term
}

const KEY: u8 = b'k';
const VALUE: u8 = b'v';

fn key_term(key: &str) -> Term {
    [&[KEY], key.as_bytes()].concat()
}

/// `in_array`: the value is an element of an array, or the whole document. A text is a key there, because `?` finds it.
fn add_keys_and_values(value: &Value, in_array: bool, terms: &mut Vec<Term>) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                terms.push(key_term(key));
                add_keys_and_values(value, false, terms);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| add_keys_and_values(item, true, terms)),
        Value::String(text) if in_array => terms.push(key_term(text)),
        scalar => {
            let mut term = vec![VALUE];
            crate::types::codec::put_json(scalar, &mut term);
            terms.push(term);
        }
    }
}

/// `path`: the keys that lead to the value. Positions in arrays do not count.
fn add_paths(value: &Value, path: &mut Vec<u8>, terms: &mut Vec<Term>) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                let length = path.len();
                put_bytes(path, key.as_bytes());
                add_paths(value, path, terms);
                path.truncate(length);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| add_paths(item, path, terms)),
        scalar => {
            let mut term = path.clone();
            crate::types::codec::put_json(scalar, &mut term);
            terms.push(term);
        }
    }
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

/// The key of the row that an entry stands for.
pub fn row_key(entry: &[u8]) -> Result<&[u8]> {
    let damaged = |error: MalformedKey| SqlError::new(SqlState::DATA_CORRUPTED, error.to_string());
    let mut reader = KeyReader::new(entry);
    reader.take_u8().map_err(damaged)?;
    reader.take_bytes(&mut Vec::new()).map_err(damaged)?;
    Ok(reader.rest())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::types::json;

    fn jsonb(text: &str) -> Datum {
        Datum::Jsonb(Arc::new(json::parse_jsonb(text).expect("the document is valid")))
    }

    /// Whether a search finds a document by its terms alone.
    fn finds(class: TermClass, operator: Intrinsic, document: &Datum, value: &Datum) -> bool {
        let terms = class.terms(document).expect("documents have terms");
        match class.search(operator, value).expect("values can be searched for") {
            TermSearch::Nothing => false,
            TermSearch::All(wanted) => wanted.iter().all(|term| terms.contains(term)),
            TermSearch::Any(wanted) => wanted.iter().any(|term| terms.contains(term)),
            TermSearch::Everything => true,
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
            let (document, part) = (jsonb(document), jsonb(part));
            for class in [TermClass::Jsonb, TermClass::JsonbPath] {
                assert!(finds(class, Intrinsic::Contains, &document, &part), "{class:?} {document:?} {part:?}");
            }
        }
        // Only the paths tell these apart.
        let (document, part) = (jsonb(r#"{"a": 1, "b": 2}"#), jsonb(r#"{"a": 2}"#));
        assert!(finds(TermClass::Jsonb, Intrinsic::Contains, &document, &part));
        assert!(!finds(TermClass::JsonbPath, Intrinsic::Contains, &document, &part));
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
