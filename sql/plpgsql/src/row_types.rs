//! Row types that change while a call runs.
//!
//! A row keeps the attributes that its type had when the row was made, and no lock keeps another session from changing them. But SQL is
//! planned with the newest attributes, and finds a field by its position. If attributes have only been added or renamed, the row is
//! upgraded before SQL reads it. After any other change, the fields are matched or the statement fails with 40001.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid};
use alluvium_types::{BaseType, DataType, Datum, Parts, Record, RowType};

use crate::convert::{NULL, fields_of};
use crate::interpreter::Typed;
use crate::row_type_history::{Attribute, CallHistory, Version, history_overflow};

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
pub(crate) fn is_kept(old: &[Attribute<'_>], new: &[Attribute<'_>]) -> bool {
    old.len() <= new.len() && old.iter().zip(new).all(|(old, new)| old.0 == new.0 && old.2.same_type(new.2))
}

/// The versions of the row types that the values of a call can have.
pub struct RowVersions<'a> {
    /// The earlier versions. They include those whose changes were rolled back.
    pub history: &'a CallHistory,
    /// The catalog with which SQL is planned.
    pub now: Arc<Catalog>,
}

/// The way in which a plan can read the rows of one version of a type.
#[derive(Clone)]
enum Reading {
    /// The rows need no change.
    AsIs,
    /// The rows take this row type, and these values for the attributes that they lack.
    Upgraded(Arc<RowType>, Arc<[Datum]>),
    /// A plan might take one field for another.
    Refused,
    /// The history had no room for the versions of the type.
    Unknown,
}

/// The readings that have been found for pairs of a row type and an object, so that the elements of an array are not judged one by one.
type Readings = Vec<(Arc<RowType>, Oid, Reading)>;

impl RowVersions<'_> {
    /// Returns whether all row types that can occur in a value are unchanged. The answer holds for every value with the same fields.
    pub(crate) fn is_unchanged(&self, value: &Datum, data_type: DataType) -> bool {
        // The type `record` does not name the type of its value, so the value itself is asked. Its shape does not show what the anonymous
        // rows inside it hold, so these count as changed.
        let is_unchanged = |data_type: DataType| !data_type.is_pseudo_record() && self.is_type_unchanged(data_type);
        match value {
            _ if !data_type.is_pseudo_record() => self.is_type_unchanged(data_type),
            Datum::Array(array) => is_unchanged(array.element),
            Datum::Record(row) => {
                row.row_type.relation.is_none_or(|object| self.is_object_unchanged(object))
                    && row.row_type.columns.iter().all(|(_, data_type)| is_unchanged(*data_type))
            }
            _ => true,
        }
    }

    /// Gives every row in a value the present attributes of its type. Returns `None` if the value needs no change. Fails with 40001 if a
    /// plan could misread the value, and with 54000 if the history is too incomplete to tell.
    pub fn upgraded(&self, value: &Datum, data_type: DataType) -> Result<Option<Datum>> {
        self.upgraded_with(value, data_type, &mut Vec::new())
    }

    /// Like [`Self::upgraded`], for a reader that uses the row's own attributes, and therefore can take any row.
    pub fn upgraded_if_possible(&self, value: Datum, data_type: DataType) -> Result<Datum> {
        let refusals = [SqlState::SERIALIZATION_FAILURE, SqlState::PROGRAM_LIMIT_EXCEEDED];
        match self.upgraded(&value, data_type) {
            Ok(upgraded) => Ok(upgraded.unwrap_or(value)),
            Err(error) if refusals.contains(&error.state()) => Ok(value),
            Err(error) => Err(error),
        }
    }

    /// Returns whether `longer` is the named row type `shorter` with added attributes.
    pub(crate) fn is_extension(&self, longer: &RowType, shorter: &RowType) -> bool {
        let is_longer = longer.relation == shorter.relation && longer.columns.len() > shorter.columns.len();
        shorter.relation.filter(|_| is_longer).is_some_and(|object| {
            [longer, shorter]
                .iter()
                .all(|row_type| matches!(self.reading(row_type, object), Reading::AsIs | Reading::Upgraded(..)))
        })
    }

    fn is_object_unchanged(&self, object: Oid) -> bool {
        // No plan reads the rows of a dropped object by position.
        self.now.attributes(object).is_none_or(|new| {
            self.history.versions(object).is_some_and(|versions| versions.iter().all(|old| old.attributes() == new))
        })
    }

    fn is_type_unchanged(&self, data_type: DataType) -> bool {
        data_type.custom == 0
            || !may_hold_rows(data_type)
            || self.now.objects_in([data_type]).iter().all(|own| self.is_object_unchanged(*own))
    }

    fn upgraded_with(&self, value: &Datum, data_type: DataType, readings: &mut Readings) -> Result<Option<Datum>> {
        if value.is_null() || !data_type.is_pseudo_record() && self.is_type_unchanged(data_type) {
            return Ok(None);
        }
        match value {
            Datum::Array(array) => {
                let elements =
                    replaced_parts(&array.elements, |_, element| self.upgraded_part(element, array.element, readings))?;
                let rebuilt = |elements| Parts::of(elements)?.into_array(array.element, array.dimensions.clone());
                elements.map(rebuilt).transpose()
            }
            Datum::Record(row) => self.upgraded_row(row, data_type, readings),
            // The rows in a range are not upgraded, because a new attribute can change their order.
            _ => Err(changed()),
        }
    }

    /// Upgrades an element of an array or a field of a row.
    fn upgraded_part(&self, part: &Datum, data_type: DataType, readings: &mut Readings) -> Result<Option<Datum>> {
        match part {
            // For each element of an array, this is cheaper than a search for changes of its type.
            Datum::Record(row) => self.upgraded_row(row, data_type, readings),
            _ => self.upgraded_with(part, data_type, readings),
        }
    }

    fn upgraded_row(&self, row: &Record, data_type: DataType, readings: &mut Readings) -> Result<Option<Datum>> {
        let row_type = &row.row_type;
        let reading = match row_type.relation.or_else(|| self.now.row_type(data_type)?.relation) {
            None => Reading::AsIs,
            Some(object) => match readings.iter().find(|known| known.1 == object && known.0 == *row_type) {
                Some((.., reading)) => reading.clone(),
                None => {
                    let reading = self.reading(row_type, object);
                    readings.push((row_type.clone(), object, reading.clone()));
                    reading
                }
            },
        };
        let fields =
            replaced_parts(&row.values, |at, field| self.upgraded_part(field, row_type.columns[at].1, readings))?;
        match reading {
            Reading::AsIs => fields.map(|fields| Parts::of(fields)?.into_record(row_type)).transpose(),
            Reading::Upgraded(row_type, missing) => {
                let fields = fields.as_deref().unwrap_or(&row.values);
                Parts::concat([fields, &missing[..]])?.into_record(&row_type).map(Some)
            }
            Reading::Refused => Err(changed()),
            Reading::Unknown => Err(history_overflow()),
        }
    }

    /// Decides how a plan can read rows that have these fields and belong to an object.
    fn reading(&self, row_type: &RowType, object: Oid) -> Reading {
        let Some(new) = self.now.attributes(object) else { return Reading::AsIs };
        let Some(versions) = self.history.versions(object) else { return Reading::Unknown };
        let is_like_row = |version: &[Attribute<'_>]| {
            let mut pairs = version.iter().zip(&row_type.columns);
            version.len() == row_type.columns.len()
                && pairs.all(|((_, name, data_type), field)| *name == field.0 && data_type.same_type(field.1))
        };
        // A row shows only the names and types of its fields, so it may belong to every version that has them.
        let possible = Vec::from_iter(versions.iter().map(Version::attributes).filter(|old| is_like_row(old)));
        if !possible.iter().all(|old| is_kept(old, &new)) {
            return Reading::Refused;
        }
        if is_like_row(&new) || self.is_object_unchanged(object) {
            return Reading::AsIs;
        }
        let length = row_type.columns.len();
        if possible.is_empty() && !new.get(..length).is_some_and(is_like_row) {
            // The row is of an unknown version. No column of a view ever moves, but an alias may rename it.
            return if self.now.view(object).is_some() { Reading::AsIs } else { Reading::Refused };
        }
        Reading::Upgraded(Arc::new(row_type_of(object, &new)), missing_values(&self.now, object, &new[length..]))
    }
}

/// Returns a copy of the elements of an array or the fields of a row, with the replacements that `replace` gives for their positions and
/// values. Returns `None` if it gives none.
pub(crate) fn replaced_parts(
    parts: &[Datum],
    mut replace: impl FnMut(usize, &Datum) -> Result<Option<Datum>>,
) -> Result<Option<Vec<Datum>>> {
    let mut copy: Option<Vec<Datum>> = None;
    for (at, part) in parts.iter().enumerate() {
        if let Some(replacement) = replace(at, part)? {
            copy.get_or_insert_with(|| parts.to_vec())[at] = replacement;
        }
    }
    Ok(copy)
}

/// Returns the values that an older row gets for `added` attributes. As in PostgreSQL, these are the values that the older rows of a table
/// show in its added columns.
pub(crate) fn missing_values(catalog: &Catalog, object: Oid, added: &[Attribute<'_>]) -> Arc<[Datum]> {
    let table = catalog.table(object);
    let missing = |number: usize| table.as_ref().map_or(Datum::Null, |table| table.columns[number].missing.clone());
    added.iter().map(|(number, ..)| missing(*number)).collect()
}

pub(crate) fn row_type_of(object: Oid, attributes: &[Attribute<'_>]) -> RowType {
    let columns = attributes.iter().map(|(_, name, data_type)| ((*name).to_owned(), *data_type));
    RowType::new(Some(object), columns.collect())
}

/// Returns whether a value of this type can be a row or contain one.
pub fn may_hold_rows(data_type: DataType) -> bool {
    data_type.base == BaseType::Record || data_type.base.is_custom_range()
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

pub(crate) fn changed() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent schema change")
        .with_detail("An attribute of a row type was dropped or changed while a value of that type was in use.")
}
