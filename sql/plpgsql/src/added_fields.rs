//! [`AddedFields`]: the attributes of row types that were added after a statement had begun.
//!
//! The statement's own rows lack these attributes, and rows with different numbers of fields are never equal. A function's result
//! therefore gets the shortest form that loses nothing: the added attributes at its end are omitted as long as they have the values
//! that older rows show in them. Equal rows then have equal forms, whenever they were made. The omitted fields are restored when a row
//! is assigned to a variable, and when it is printed by a transaction that has changed the catalog.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::{Datum, Parts, Record, RowType};

use crate::row_type_history::Attribute;
use crate::row_types::{is_kept, missing_values, replaced_parts, row_type_of};

/// The catalogs between which attributes may have been added.
pub struct AddedFields<'a> {
    /// The catalog with which the statement has begun.
    pub caller: &'a Catalog,
    /// The session's present catalog.
    pub now: &'a Catalog,
}

impl AddedFields<'_> {
    /// Gives all rows in a function's result their shortest forms.
    pub fn omit_from(&self, result: Datum) -> Result<Datum> {
        let changed = self.caller.changed_row_types(self.now);
        if changed.is_empty() { Ok(result) } else { Ok(self.narrowed(&result, &changed)?.unwrap_or(result)) }
    }

    /// Gives a row the present attributes of its type. The rows inside it stay as they are. Returns `None` if the type has not changed,
    /// or has changed in another way than by added or renamed attributes.
    pub fn restored(&self, row: &Record) -> Result<Option<Datum>> {
        let Some(object) = row.row_type.relation else { return Ok(None) };
        let Some(new) = self.now.attributes(object) else { return Ok(None) };
        let old = self.caller.attributes(object).filter(|old| *old != new && is_kept(old, &new));
        // A row can be older than the statement that prints it, as those of a cursor are. Only its names then show its version.
        let is_older = match old {
            Some(old) => is_between(&row.row_type, old.len(), &new),
            None => row.values.len() < new.len() && is_between(&row.row_type, 0, &new),
        };
        if !is_older {
            return Ok(None);
        }
        let missing = missing_values(self.now, object, &new[row.values.len()..]);
        Parts::concat([&row.values[..], &missing[..]])?.into_record(&Arc::new(row_type_of(object, &new))).map(Some)
    }

    /// Returns the present attributes of an object, unless one of those that the caller knows has been dropped or has another type.
    fn kept_attributes(&self, object: Oid) -> Option<Vec<Attribute<'_>>> {
        let old = self.caller.attributes(object)?;
        self.now.attributes(object).filter(|new| is_kept(&old, new))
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
                let fields = replaced_parts(&row.values, |_, field| self.narrowed(field, changed))?;
                let copy = fields.map(rebuilt).transpose()?;
                let row = if let Some(Datum::Record(copy)) = &copy { copy } else { row };
                let Some(object) = row.row_type.relation.filter(|object| changed.contains(object)) else {
                    return Ok(copy);
                };
                match self.caller.attributes(object).zip(self.kept_attributes(object)) {
                    Some((old, new)) => Ok(self.shortened(row, &row_type_of(object, &old), &new)?.or(copy)),
                    None => Ok(copy),
                }
            }
            _ => Ok(None),
        }
    }

    /// Returns the shortest form of a row that has at least the `known` fields. Returns `None` if the row does not belong to a version
    /// of its type between `known` and the attributes `new`.
    fn shortened(&self, row: &Record, known: &RowType, new: &[Attribute<'_>]) -> Result<Option<Datum>> {
        let known_count = known.columns.len();
        let Some(object) = known.relation.filter(|_| is_between(&row.row_type, known_count, new)) else {
            return Ok(None);
        };
        let missing = missing_values(self.now, object, new);
        let is_needed = |at: &usize| !row.values[*at].is_identical(&missing[*at]);
        let length = (known_count..row.values.len()).rfind(is_needed).map_or(known_count, |last| last + 1);
        let columns = [&known.columns[..], &row.row_type.columns[known_count..length]].concat();
        Parts::of(row.values[..length].to_vec())?.into_record(&Arc::new(RowType::new(Some(object), columns))).map(Some)
    }
}

/// Returns whether a row type consists of the first `known_count` of the attributes `new`, and possibly of some that follow them.
fn is_between(row_type: &RowType, known_count: usize, new: &[Attribute<'_>]) -> bool {
    // An added field with another name may belong to a column that has since been dropped or rolled back.
    let mut added = row_type.columns.iter().zip(new).skip(known_count);
    row_type.columns.len() >= known_count
        && has_first_types(row_type, new)
        && added.all(|((name, _), (_, present_name, _))| name == present_name)
}

/// Returns whether the fields of a row type have the types of the first `attributes`.
fn has_first_types(row_type: &RowType, attributes: &[Attribute<'_>]) -> bool {
    let mut pairs = row_type.columns.iter().zip(attributes);
    row_type.columns.len() <= attributes.len() && pairs.all(|((_, given), (.., present))| given.same_type(*present))
}
