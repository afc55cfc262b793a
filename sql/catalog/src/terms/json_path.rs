//! The terms that a document must have to satisfy an SQL/JSON path.
//!
//! A path narrows a search where it compares items of the document with a constant for equality. In `jsonb_ops` it also does so where it
//! only asks whether a key exists. Terms ignore array positions, so the lax and the strict mode have the same search.

use alluvium_base::error::Result;
use alluvium_storage::key::put_bytes;
use alluvium_types::codec::put_json;
use alluvium_types::functions::Intrinsic;
use alluvium_types::json::parse_jsonb;
use alluvium_types::jsonpath::{self, PathExpr, PathOperator, PathStep};
use alluvium_types::required::Required;

use super::{Term, TermClass, VALUE, key_term, limited};

/// The most keys of a [`Location`]. Each comparison copies them, so further keys count as wildcards.
const MAX_KEYS: usize = 16;
/// The longest key of a [`Location`]. A longer one counts as a wildcard.
const MAX_KEY_BYTES: usize = 1024;

/// The place of some items in the document.
#[derive(Clone, Default)]
struct Location<'p> {
    /// The keys that lead to the items.
    keys: Vec<&'p str>,
    /// Whether unknown keys lead to the items as well.
    has_wildcard: bool,
}

/// The items that an expression selects.
struct Selection<'p> {
    /// `None` if the items are computed, and so need not be in the document.
    location: Option<Location<'p>>,
    /// The conditions of the filters that the items have passed.
    filters: Vec<Required<Term>>,
}

/// Returns the terms that a document needs for `@?` or `@@` with a path.
pub(super) fn required_terms(class: TermClass, operator: Intrinsic, path: &str) -> Result<Required<Term>> {
    let path = jsonpath::parse(path)?;
    let scope = Scope { class, current: &Location::default() };
    if operator == Intrinsic::PathExists { scope.exists(&path.expr) } else { scope.is_true(&path.expr) }
}

/// The whole path or one of its filters.
#[derive(Clone, Copy)]
struct Scope<'s, 'p> {
    class: TermClass,
    /// The location of `@`.
    current: &'s Location<'p>,
}

impl<'p> Scope<'_, 'p> {
    fn is_true(self, predicate: &'p PathExpr) -> Result<Required<Term>> {
        alluvium_base::supervision::descend()?;
        Ok(match predicate {
            PathExpr::Binary(PathOperator::And, left, right) => {
                Required::all([self.is_true(left)?, self.is_true(right)?])
            }
            PathExpr::Binary(PathOperator::Or, left, right) => {
                Required::any([self.is_true(left)?, self.is_true(right)?])
            }
            PathExpr::Binary(PathOperator::Equal, left, right) => {
                Required::all([self.equals(left, right)?, self.equals(right, left)?])
            }
            PathExpr::Not(inner) => self.is_false(inner)?,
            PathExpr::Exists(inner) => self.exists(inner)?,
            // `@@` also accepts a path that selects a Boolean item.
            PathExpr::Steps(..) => self.equals(predicate, &PathExpr::Bool(true))?,
            _ => Required::NO_CONDITION,
        })
    }

    fn is_false(self, predicate: &'p PathExpr) -> Result<Required<Term>> {
        alluvium_base::supervision::descend()?;
        Ok(match predicate {
            PathExpr::Binary(PathOperator::And, left, right) => {
                Required::any([self.is_false(left)?, self.is_false(right)?])
            }
            PathExpr::Binary(PathOperator::Or, left, right) => {
                Required::all([self.is_false(left)?, self.is_false(right)?])
            }
            PathExpr::Not(inner) => self.is_true(inner)?,
            // Even `!=` is false for a document that lacks the item.
            _ => Required::NO_CONDITION,
        })
    }

    fn exists(self, expr: &'p PathExpr) -> Result<Required<Term>> {
        let Selection { location, filters } = self.select(expr)?;
        Ok(match location {
            // Most documents have the keys that a filter tests, so these keys would cost more than a scan of the table.
            Some(location) if filters.is_empty() && self.class == TermClass::Jsonb => has_keys(&location),
            _ => Required::all(filters),
        })
    }

    /// Returns the condition under which an item of `expr` equals `other`, which may be a constant.
    fn equals(self, expr: &'p PathExpr, other: &PathExpr) -> Result<Required<Term>> {
        let Selection { location, mut filters } = self.select(expr)?;
        if let Some(location) = location {
            filters.push(self.has_value(&location, other)?);
        }
        Ok(Required::all(filters))
    }

    fn has_value(self, location: &Location<'_>, constant: &PathExpr) -> Result<Required<Term>> {
        let value = parse_jsonb(&match constant {
            PathExpr::Null => "null".to_owned(),
            PathExpr::Bool(value) => value.to_string(),
            PathExpr::Number(number) => number.to_string(),
            PathExpr::String(text) => serde_json::Value::from(text.as_str()).to_string(),
            _ => return Ok(Required::NO_CONDITION),
        })?;
        let with_value = |mut term: Term| put_json(value.root(), &mut term).map(|()| Required::Part(limited(term)));
        if self.class == TermClass::Jsonb {
            let mut forms = vec![with_value(vec![VALUE])?];
            // A string in an array is indexed as a key.
            if let PathExpr::String(text) = constant {
                forms.push(Required::Part(limited(key_term(text))));
            }
            return Ok(Required::all([Required::any(forms), has_keys(location)]));
        }
        if location.has_wildcard {
            return Ok(Required::NO_CONDITION);
        }
        let mut path = Term::new();
        location.keys.iter().for_each(|key| put_bytes(&mut path, key.as_bytes()));
        with_value(path)
    }

    fn select(self, expr: &'p PathExpr) -> Result<Selection<'p>> {
        alluvium_base::supervision::descend()?;
        let PathExpr::Steps(first, steps) = expr else {
            let location = match expr {
                PathExpr::Root => Some(Location::default()),
                PathExpr::Current => Some(self.current.clone()),
                _ => None,
            };
            return Ok(Selection { location, filters: Vec::new() });
        };
        let mut selection = self.select(first)?;
        for step in steps {
            let Some(location) = &mut selection.location else { break };
            match step {
                PathStep::Key(key) if location.keys.len() < MAX_KEYS && key.len() <= MAX_KEY_BYTES => {
                    location.keys.push(key)
                }
                PathStep::Key(_) | PathStep::AnyKey | PathStep::Any { .. } => location.has_wildcard = true,
                PathStep::AnyElement | PathStep::Elements(_) => {}
                PathStep::Filter(predicate) => {
                    selection.filters.push(Scope { class: self.class, current: location }.is_true(predicate)?);
                }
                PathStep::Method(_) | PathStep::Precision(..) | PathStep::Template(_) => selection.location = None,
            }
        }
        Ok(selection)
    }
}

/// Returns the terms that `jsonb_ops` has for the keys of a location.
fn has_keys(location: &Location<'_>) -> Required<Term> {
    Required::all(location.keys.iter().map(|key| Required::Part(limited(key_term(key)))))
}
