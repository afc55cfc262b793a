//! Row types that change while a call runs.
//!
//! A variable keeps the attributes that its type had when the call began, and no lock keeps another session from changing them.
//! But SQL is planned with the newest attributes, and finds a field by its position. Where the two would be confused, the fields are
//! matched or the statement fails with 40001. An attribute that is added or renamed moves no field, and is no obstacle.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::{BaseType, DataType, Datum, Record, RowType};

use crate::convert::{NULL, fields_of};
use crate::interpreter::Typed;

/// Fails with 40001 if values of these types, which have the attributes of `then`, would be misread by a plan of `now`.
pub fn require_same_fields(types: &[DataType], then: &Catalog, now: &Catalog) -> Result<()> {
    if are_kept(types, then, now) { Ok(()) } else { Err(changed()) }
}

/// Returns whether the fields of all rows in these types, at any depth, have kept their positions and types.
fn are_kept(types: &[DataType], then: &Catalog, now: &Catalog) -> bool {
    let objects = then.objects_in(types.iter().copied());
    let mut versions = objects.iter().filter_map(|object| then.attributes(*object).zip(now.attributes(*object)));
    versions.all(|(old, new)| is_kept(&old, &new))
}

/// Returns whether each `old` attribute still has its position and its type.
fn is_kept(old: &[Attribute<'_>], new: &[Attribute<'_>]) -> bool {
    old.len() <= new.len() && old.iter().zip(new).all(|(old, new)| old.0 == new.0 && old.2.same_type(new.2))
}

/// The versions of the row types that the values of a call can have.
pub struct RowVersions<'a> {
    /// The catalogs that the call has seen before the present one. They include those whose changes were rolled back.
    pub earlier: Vec<&'a Catalog>,
    /// Whether `earlier` lacks no catalog. It lacks those that the call has forgotten, and those that only a routine below it has seen.
    pub is_complete: bool,
    /// The catalog with which SQL is planned.
    pub now: Arc<Catalog>,
}

impl RowVersions<'_> {
    /// Returns whether no row type has changed that these `types` name, or that a value with the shape of one of `values` can hold.
    pub fn are_unchanged(&self, types: &[DataType], values: &[Datum]) -> bool {
        types.iter().all(|data_type| self.is_type_unchanged(*data_type))
            && values.iter().all(|value| self.is_shape_unchanged(value))
    }

    /// Fails with 40001 if a plan would misread one of `values`, which have the `types` in the same order.
    pub fn require_readable(&self, types: &[DataType], values: &[Datum]) -> Result<()> {
        let mut accepted = Vec::new();
        let mut typed = values.iter().zip(types);
        if typed.all(|(value, data_type)| self.is_readable(value, *data_type, &mut accepted)) {
            Ok(())
        } else {
            Err(changed())
        }
    }

    fn is_object_unchanged(&self, object: Oid) -> bool {
        // No plan reads the rows of a dropped object by position.
        let is_same = |new: Vec<Attribute<'_>>| self.earlier_versions(object).all(|old| old == new);
        self.is_complete && self.now.attributes(object).is_none_or(is_same)
    }

    fn earlier_versions(&self, object: Oid) -> impl Iterator<Item = Vec<Attribute<'_>>> {
        self.earlier.iter().filter_map(move |catalog| catalog.attributes(object))
    }

    fn is_type_unchanged(&self, data_type: DataType) -> bool {
        let may_hold_rows =
            data_type.custom != 0 && (data_type.base == BaseType::Record || data_type.base.is_custom_range());
        !may_hold_rows
            || self.is_complete && self.now.objects_in([data_type]).iter().all(|own| self.is_object_unchanged(*own))
    }

    /// The type `record` does not name the type of its value, so the value itself is asked. Its shape does not show what the anonymous
    /// rows inside it hold, so these count as changed.
    fn is_shape_unchanged(&self, value: &Datum) -> bool {
        let is_unchanged = |data_type: DataType| !data_type.is_pseudo_record() && self.is_type_unchanged(data_type);
        match value {
            Datum::Array(array) => is_unchanged(array.element),
            Datum::Record(row) => {
                row.row_type.relation.is_none_or(|object| self.is_object_unchanged(object))
                    && row.row_type.columns.iter().all(|(_, data_type)| is_unchanged(*data_type))
            }
            _ => true,
        }
    }

    /// Returns whether a plan is certain to find the fields of every row in a value. `accepted` collects the row types that have passed,
    /// so that the elements of a large array are not compared one by one.
    fn is_readable(&self, value: &Datum, data_type: DataType, accepted: &mut Vec<Arc<RowType>>) -> bool {
        if !data_type.is_pseudo_record() && self.is_type_unchanged(data_type) {
            return true;
        }
        match value {
            Datum::Null => true,
            Datum::Array(array) => {
                array.elements.iter().all(|element| self.is_readable(element, array.element, accepted))
            }
            Datum::Record(row) => {
                let row_type = &row.row_type;
                let named = || self.now.row_type(data_type)?.relation;
                if !accepted.contains(row_type) {
                    if row_type.relation.or_else(named).is_some_and(|object| !self.has_positions_of(row_type, object)) {
                        return false;
                    }
                    // A row without a relation has been judged only for this declared type.
                    accepted.extend(row_type.relation.map(|_| row_type.clone()));
                }
                let mut fields = row.values.iter().zip(&row_type.columns);
                fields.all(|(field, (_, field_type))| self.is_readable(field, *field_type, accepted))
            }
            // A range of rows is not searched.
            _ => self.earlier.iter().all(|then| are_kept(&[data_type], then, &self.now)),
        }
    }

    /// Returns whether each field of a row is certain to be the attribute that an object now has in that position.
    fn has_positions_of(&self, row_type: &RowType, object: Oid) -> bool {
        let Some(new) = self.now.attributes(object) else { return true };
        let is_like_row = |version: &[Attribute<'_>]| {
            let mut pairs = version.iter().zip(&row_type.columns);
            version.len() == row_type.columns.len()
                && pairs.all(|((_, name, data_type), field)| *name == field.0 && data_type.same_type(field.1))
        };
        // A row shows only the names and types of its fields, so it may belong to every version that has them.
        let mut possible = self.earlier_versions(object).filter(|old| is_like_row(old)).peekable();
        if possible.peek().is_some() {
            return possible.all(|old| is_kept(&old, &new));
        }
        // The row has the present attributes, or an unknown version. No column of a view ever moves, but an alias may rename it.
        new.get(..row_type.columns.len()).is_some_and(is_like_row)
            || self.now.view(object).is_some()
            || self.is_object_unchanged(object)
    }
}

/// Fails with 40001 if an argument has the fields of another version of its parameter's type in other positions. The caller may have
/// been planned long before this call.
pub(crate) fn require_same_positions(argument: &RowType, parameter: &RowType) -> Result<()> {
    if argument.relation != parameter.relation {
        return Ok(());
    }
    let has_moved = |(given, wanted): (&str, &str)| given != wanted && names(argument).any(|name| name == wanted);
    if names(argument).zip(names(parameter)).any(has_moved) { Err(changed()) } else { Ok(()) }
}

/// Arranges the fields of a row for a variable whose type has the attributes of `then`. Returns `None` if they are to be assigned by
/// position. Fails with 40001 if attributes have moved, and the row has neither their old nor their new names.
pub(crate) fn rearranged(
    row: &Record,
    variable: &RowType,
    then: &Arc<Catalog>,
    now: &Arc<Catalog>,
) -> Result<Option<Vec<Typed>>> {
    let Some(object) = variable.relation.filter(|_| !Arc::ptr_eq(then, now)) else { return Ok(None) };
    if names(&row.row_type).eq(names(variable)) || attribute_pairs(object, then, now).all(|(old, new)| old.0 == new.0) {
        return Ok(None);
    }
    let (old, new) = then.attributes(object).zip(now.attributes(object)).expect("both have an attribute that differs");
    if !names(&row.row_type).eq(new.iter().map(|(_, name, _)| *name)) {
        return Err(changed());
    }
    let fields: Vec<Typed> = fields_of(row).collect();
    let field = |at: usize| new.iter().position(|(own, ..)| *own == at).map_or(NULL, |found| fields[found].clone());
    Ok(Some(old.iter().map(|(at, ..)| field(*at)).collect()))
}

/// The number, the name and the type of an attribute. The number stays when other attributes are dropped.
type Attribute<'a> = (usize, &'a str, DataType);

/// Returns the old and the new attribute of each field that the rows of an object have in both catalogs.
fn attribute_pairs<'a>(
    object: Oid,
    then: &'a Catalog,
    now: &'a Catalog,
) -> impl Iterator<Item = (Attribute<'a>, Attribute<'a>)> {
    then.attributes(object).into_iter().flatten().zip(now.attributes(object).into_iter().flatten())
}

fn names(row_type: &RowType) -> impl Iterator<Item = &str> {
    row_type.columns.iter().map(|(name, _)| name.as_str())
}

fn changed() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent schema change")
        .with_detail("An attribute of a row type was dropped or changed while a value of that type was in use.")
}
