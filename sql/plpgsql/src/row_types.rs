//! Row types that change while a call runs.
//!
//! A variable keeps the attributes that its type had when the call began, and no lock keeps another session from changing them.
//! But SQL is planned with the newest attributes, and finds a field by its position. Where the two would be confused, the fields are
//! matched or the statement fails with 40001. An attribute that is added or renamed moves no field, and is no obstacle.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::{DataType, Datum, Record, RowType};

use crate::convert::{NULL, fields_of};
use crate::interpreter::Typed;

/// Fails with 40001 if values of these types, which have the attributes of `then`, would be misread by a plan of `now`.
pub fn require_same_fields(types: &[DataType], then: &Catalog, now: &Catalog) -> Result<()> {
    if are_kept(types, then, now) { Ok(()) } else { Err(changed()) }
}

/// Returns whether a plan of `now` finds the fields of all values that have these `types`, and the same nested types as `values`.
pub fn has_same_fields(types: &[DataType], values: &[Datum], then: &Catalog, now: &Catalog) -> bool {
    // The type `record` does not name the rows that are nested in its value, so the values are searched for them.
    let mut types = types.to_vec();
    values.iter().for_each(|value| add_nested_types(value, &mut types));
    are_kept(&types, then, now)
}

/// Fails with 40001 if a plan of `now` would misread one of `values`, which have the `types` in the same order. A row of a changed type
/// is accepted if it has been made after the change.
pub fn require_readable(types: &[DataType], values: &[Datum], then: &Catalog, now: &Catalog) -> Result<()> {
    if has_same_fields(types, values, then, now) {
        return Ok(());
    }
    let mut typed = values.iter().zip(types);
    let are_readable = typed.all(|(value, data_type)| is_readable(value, *data_type, then, now));
    if are_readable && types.len() == values.len() { Ok(()) } else { Err(changed()) }
}

/// Returns whether the fields of all rows in these types, at any depth, have kept their positions and types.
fn are_kept(types: &[DataType], then: &Catalog, now: &Catalog) -> bool {
    then.objects_in(types.iter().copied()).iter().all(|object| is_kept(*object, then, now))
}

fn is_kept(object: Oid, then: &Catalog, now: &Catalog) -> bool {
    attribute_pairs(object, then, now).all(|(old, new)| old.0 == new.0 && old.2.same_type(new.2))
}

/// Returns whether a plan of `now` is certain to find the fields of every row in a value.
fn is_readable(value: &Datum, data_type: DataType, then: &Catalog, now: &Catalog) -> bool {
    if !data_type.is_pseudo_record() && (data_type.custom == 0 || are_kept(&[data_type], then, now)) {
        return true;
    }
    match value {
        Datum::Null => true,
        Datum::Array(array) => array.elements.iter().all(|element| is_readable(element, array.element, then, now)),
        Datum::Record(row) => {
            let mut fields = row.values.iter().zip(&row.row_type.columns);
            (data_type.is_pseudo_record() || has_newest_attributes(&row.row_type, data_type, then, now))
                && fields.all(|(field, (_, field_type))| is_readable(field, *field_type, then, now))
        }
        // A range of rows is not searched.
        _ => false,
    }
}

/// Returns whether a row of a named type is certain to have the attributes of `now`.
fn has_newest_attributes(row_type: &RowType, data_type: DataType, then: &Catalog, now: &Catalog) -> bool {
    let Some(object) = row_type.relation else { return false };
    let fits = |catalog: &Catalog| {
        catalog.row_type(data_type).is_some_and(|own| own.relation == Some(object) && own.columns == row_type.columns)
    };
    // After an attribute has been dropped and added again, an old row looks like a new one.
    is_kept(object, then, now) || fits(now) && !fits(then)
}

/// Adds to `types` the user-defined types of a row's fields, and of the fields of the anonymous rows inside it at any depth.
fn add_nested_types(value: &Datum, types: &mut Vec<DataType>) {
    match value {
        Datum::Record(row) => {
            for ((_, data_type), field) in row.row_type.columns.iter().zip(&row.values) {
                if data_type.is_pseudo_record() {
                    add_nested_types(field, types);
                } else if data_type.custom != 0 && !types.contains(data_type) {
                    types.push(*data_type);
                }
            }
        }
        Datum::Array(array) if array.element.is_pseudo_record() => {
            array.elements.iter().for_each(|element| add_nested_types(element, types));
        }
        _ => {}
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
