//! [`AddedFields`]: the attributes of a function's result that were added after its caller was planned.
//!
//! The caller's own rows lack these attributes, and rows with different numbers of fields are never equal. The result therefore loses
//! the attributes that another session has added. A calling routine restores them by an upgrade, so for such a caller they are removed
//! only if the upgrade gives the same values. The attributes that the session itself has added are never removed.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::{Datum, Parts, Record, RowType};

use crate::row_types::{is_kept, missing_values, replaced_parts, row_type_of};

/// The catalogs between which attributes may have been added.
pub struct AddedFields<'a> {
    /// The catalog of the calling statement.
    pub caller: &'a Catalog,
    /// The catalog of the function's statements.
    pub now: &'a Catalog,
    /// Returns the newest catalog without the changes of the session itself. It is called only if a row type has changed.
    pub committed: &'a dyn Fn() -> Result<Arc<Catalog>>,
    /// Whether the calling statement belongs to a routine.
    pub is_called_by_routine: bool,
}

impl AddedFields<'_> {
    /// Removes the added attributes from all rows in a result. `expected` is the row type with which the call was planned, if it has one.
    pub fn remove_from(&self, result: Datum, expected: Option<&Arc<RowType>>) -> Result<Datum> {
        let mut changed = Vec::new();
        for object in self.caller.changed_row_types(self.now) {
            if !self.is_changed_by_session(object)? {
                changed.push(object);
            }
        }
        let result = if changed.is_empty() { result } else { self.narrowed(&result, &changed)?.unwrap_or(result) };
        // The plan can be older than the catalog that the calling statement has read.
        match (&result, expected) {
            (Datum::Record(row), Some(expected)) => Ok(self.shortened(row, expected)?.unwrap_or(result)),
            _ => Ok(result),
        }
    }

    /// Returns whether the attributes of an object have an uncommitted change, which can only be the session's own.
    fn is_changed_by_session(&self, object: Oid) -> Result<bool> {
        Ok((self.committed)()?.attributes(object) != self.now.attributes(object))
    }

    /// Shortens the rows of the `changed` objects in a value. Returns `None` if the value stays as it is.
    fn narrowed(&self, value: &Datum, changed: &[Oid]) -> Result<Option<Datum>> {
        match value {
            Datum::Array(array) => {
                let rebuilt = |elements| Parts::of(elements)?.into_array(array.element, array.dimensions.clone());
                replaced_parts(&array.elements, |_, element| self.narrowed(element, changed))?.map(rebuilt).transpose()
            }
            Datum::Record(row) => {
                let rebuilt = |fields| Parts::of(fields)?.into_record(&row.row_type);
                let copy =
                    replaced_parts(&row.values, |_, field| self.narrowed(field, changed))?.map(rebuilt).transpose()?;
                let row = if let Some(Datum::Record(copy)) = &copy { copy } else { row };
                let Some(object) = row.row_type.relation.filter(|object| changed.contains(object)) else {
                    return Ok(copy);
                };
                match self.caller.attributes(object).zip(self.now.attributes(object)) {
                    Some((old, new)) if is_kept(&old, &new) => {
                        Ok(self.shortened(row, &row_type_of(object, &old))?.or(copy))
                    }
                    _ => Ok(copy),
                }
            }
            _ => Ok(None),
        }
    }

    /// Gives a row the type `old`, if that is a shorter version of its type. Returns `None` if the row stays as it is.
    fn shortened(&self, row: &Record, old: &Arc<RowType>) -> Result<Option<Datum>> {
        let length = old.columns.len();
        let is_longer = row.values.len() > length && row.row_type.relation == old.relation;
        let Some(object) = old.relation.filter(|_| is_longer) else { return Ok(None) };
        if self.is_changed_by_session(object)? {
            return Ok(None);
        }
        let new = self.now.attributes(object).unwrap_or_default();
        let mut fields = row.row_type.columns.iter();
        let mut known_types =
            old.columns.iter().map(|(_, data_type)| *data_type).chain(new.iter().skip(length).map(|added| added.2));
        if !fields.all(|(_, data_type)| known_types.next().is_some_and(|known| known.same_type(*data_type))) {
            return Ok(None);
        }
        let (kept, added) = row.values.split_at(length);
        if self.is_called_by_routine && !missing_values(self.now, object, &new[length..]).starts_with(added) {
            return Ok(None);
        }
        Parts::of(kept.to_vec())?.into_record(old).map(Some)
    }
}
