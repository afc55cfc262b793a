//! Comparison of text under a collation.
//!
//! [`Datum::compare`] and the trees order text by its bytes. Where another collation applies, the binder replaces each operand by
//! a [`Collated`] value: a sort key that carries its text. Sorts, hash tables and comparisons then need no knowledge of collations.
//! Where a key would be compared only once, the executor calls [`Collator::compare`] on the texts instead.

mod ascii;
pub mod builtin;
pub mod case;
mod collator;
mod libc;
pub mod like;
pub mod locale;
mod semantics;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::supervision::Polled;
use bytes::Bytes;
pub use collator::{Collator, UNICODE_VERSION, VERSION};
pub use semantics::{TextSemantics, TextVersion};

use crate::{Array, BaseType, DataType, Datum, Record};

/// A text that compares and hashes by its sort key. It exists only while a statement runs, and its declared type is `bytea`.
#[derive(Debug)]
pub struct Collated {
    /// The text's sort key, as computed by [`Collator::key`].
    pub key: Bytes,
    /// The text.
    pub value: Datum,
    /// The collation rule. It is set only in a constant made by [`Rule::constant`].
    pub rule: Option<Rule>,
}

/// The collators of the texts in a value. The rule of an array is that of its elements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rule {
    /// One collator for all texts in the value.
    Text(Collator),
    /// The collation rule for each field of a row. A field with `None` is compared without a collator.
    Row(Vec<Option<Rule>>),
}

impl Rule {
    /// Encodes the collation rule as a constant argument of a function call. `name` is the collation that EXPLAIN
    /// shows.
    pub fn constant(self, name: Option<&str>) -> Datum {
        let key = format!("{self:?}").into();
        let value = name.map(Datum::text).unwrap_or_default();
        Datum::Collated(Arc::new(Collated { key, value, rule: Some(self) }))
    }

    /// Extracts the rule from a constant made by [`Rule::constant`].
    pub fn of(constant: &Datum) -> Option<&Self> {
        match constant {
            Datum::Collated(collated) => collated.rule.as_ref(),
            _ => None,
        }
    }

    /// The value with each of its texts replaced by a [`Collated`].
    pub fn apply(&self, value: &Datum) -> Result<Datum> {
        match (self, value) {
            (Self::Text(collator), _) => collator.apply(value),
            (_, Datum::Array(array)) => make_elements(array, |element| self.apply(element)),
            (Self::Row(rules), Datum::Record(record)) => {
                let fields = record.values.iter().enumerate().map(|(at, field)| match rules.get(at) {
                    Some(Some(rule)) => rule.apply(field),
                    _ => Ok(field.clone()),
                });
                Ok(Record::unchecked(&record.row_type, fields.collect::<Result<_>>()?))
            }
            _ => Ok(value.clone()),
        }
    }
}

impl Collator {
    /// The value with each of its texts replaced by a [`Collated`]. Fields of type `name` keep their byte order. Errors as for
    /// [`Collator::key`].
    pub fn apply(&self, value: &Datum) -> Result<Datum> {
        match value {
            Datum::Array(array) => make_elements(array, |element| self.apply(element)),
            Datum::Record(record) => {
                let is_text = |of: DataType| !matches!(of.base, BaseType::Name | BaseType::InternalChar);
                let apply = |(field, of)| if is_text(of) { self.apply(field) } else { Ok(Datum::clone(field)) };
                Ok(Record::unchecked(&record.row_type, record.fields().map(apply).collect::<Result<_>>()?))
            }
            value => Ok(match self.key(value)? {
                Some(key) => Datum::Collated(Arc::new(Collated { key, value: value.clone(), rule: None })),
                None => value.clone(),
            }),
        }
    }

    /// A text or an array of texts as an index stores it: a value of [`key_type`]. Errors as for [`Collator::key`].
    pub fn index_key(&self, value: &Datum) -> Result<Datum> {
        match value {
            Datum::Array(array) => make_elements(array, |element| self.index_key(element)),
            value => Ok(self.key(value)?.map_or(Datum::Null, Datum::Bytea)),
        }
    }
}

/// Builds an array by applying `make` to each element. The size limit of values is not enforced, because the keys of
/// partition bounds are built in code that must not fail.
fn make_elements(array: &Array, make: impl Fn(&Datum) -> Result<Datum>) -> Result<Datum> {
    let elements = array.elements.iter().map_polled(make).map(Result::flatten).collect::<Result<_>>()?;
    Ok(Array::unchecked(array.element, array.dimensions.clone(), elements))
}

/// The declared type of the sort keys of a type's values.
pub fn key_type(data_type: DataType) -> DataType {
    DataType { array: data_type.array, ..DataType::BYTEA }
}

/// Whether the value of an index's column can be read from its key.
pub fn key_holds_value(data_type: DataType, collator: Option<&Collator>) -> bool {
    let is_text = !data_type.array && matches!(data_type.base, BaseType::Text | BaseType::Varchar | BaseType::Name);
    collator.map_or_else(|| crate::codec::key_is_exact(data_type), |collator| collator.is_deterministic() && is_text)
}

/// Replaces each collated text in a value with the plain text. This reverses [`Rule::apply`].
pub fn plain(value: &Datum) -> Datum {
    match value {
        Datum::Collated(collated) => collated.value.clone(),
        Datum::Array(array) => map_elements(array, plain),
        Datum::Record(record) => Record::unchecked(&record.row_type, record.values.iter().map(plain).collect()),
        value => value.clone(),
    }
}

pub(crate) fn map_elements(array: &Array, map: impl Fn(&Datum) -> Datum) -> Datum {
    let elements = array.elements.iter().map(map).collect();
    Array::unchecked(array.element, array.dimensions.clone(), elements)
}
