//! `IN` over a list that is the same for all rows, as a hash set.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::value::hash::{RowSet, row_bytes};

use super::CompiledExpr;
use crate::Context;

/// The source of the list of a [`CompiledExpr::InOnce`].
pub(crate) enum ListSource {
    Items(Box<[CompiledExpr]>),
    Array(Box<CompiledExpr>),
}

impl ListSource {
    /// The list; `None`: the array is NULL.
    pub(super) fn read(&self, cx: &Context) -> Result<Option<ConstantList>> {
        let values = match self {
            ListSource::Items(items) => items.iter().map(|item| item.eval(&[], cx)).collect::<Result<Vec<_>>>()?,
            ListSource::Array(array) => match array.eval(&[], cx)? {
                Datum::Array(array) => array.elements.clone(),
                _ => return Ok(None),
            },
        };
        cx.charge(row_bytes(&values) * 2);
        Ok(Some(ConstantList::new(values)))
    }
}

/// The constants of an `IN` list.
pub(crate) struct ConstantList {
    values: RowSet,
    has_null: bool,
}

impl ConstantList {
    pub(crate) fn new(values: impl IntoIterator<Item = Datum>) -> Self {
        let mut list = Self { values: RowSet::default(), has_null: false };
        for value in values {
            if value.is_null() {
                list.has_null = true;
            } else {
                list.values.insert(&[value]);
            }
        }
        list
    }

    /// Returns whether a value is in the list, or `None` if a NULL makes the result unknown.
    pub(crate) fn contains(&self, value: Datum) -> Option<bool> {
        if self.values.is_empty() && !self.has_null {
            return Some(false);
        }
        if value.is_null() {
            return None;
        }
        if self.values.find(&[value]).is_some() {
            return Some(true);
        }
        if self.has_null { None } else { Some(false) }
    }
}
