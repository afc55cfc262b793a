//! [`Element`]: an element of an array variable, or of an array in a field of a row variable, that is assigned without a copy of the array.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::functions::containers::assign::MAX_ELEMENTS;
use alluvium_types::{Array, BaseType, DataType, Datum};

use crate::assign::Step;

/// The place of an element that exists, or that follows the last one of an array with one dimension.
pub(crate) struct Element {
    /// The positions of the fields that lead to the array.
    fields: Vec<usize>,
    position: usize,
}

/// An element on the path of an assignment.
pub(crate) struct Found<'v, 's> {
    pub place: Element,
    pub value: &'v Datum,
    pub data_type: DataType,
    /// The steps that lead from the element to the assigned part.
    pub rest: &'s [Step<'s>],
}

/// Returns whether an array with one dimension may get so many further elements at its end.
pub(crate) fn has_room(array: &Array, count: usize) -> bool {
    let [(length, lower)] = array.dimensions[..] else { return false };
    let length = i64::from(length) + count as i64;
    length <= MAX_ELEMENTS && i64::from(lower) + length <= i64::from(i32::MAX)
}

/// Appends elements for which the array [has room](has_room).
pub(crate) fn append(array: &mut Arc<Array>, elements: &[Datum]) -> Result<()> {
    let Some(largest) = elements.iter().max_by_key(|element| element.heap_bytes()) else { return Ok(()) };
    array.check_room_for(largest)?;
    let array = Arc::make_mut(array);
    array.elements.extend_from_slice(elements);
    array.dimensions[0].0 += elements.len() as u32;
    Ok(())
}

fn subscript(step: &Step<'_>) -> Option<i64> {
    let Step::Index((index, of)) = step else { return None };
    index.as_i64().filter(|_| matches!(of.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8))
}

impl Element {
    /// Finds the first element on a path. Returns `None` if a value around it must change its shape or pass the checks of a domain, or if
    /// the path is invalid.
    pub fn find<'v, 's>(
        mut whole: &'v Datum,
        mut data_type: DataType,
        mut steps: &'s [Step<'s>],
    ) -> Option<Found<'v, 's>> {
        let mut fields = Vec::new();
        while let ([Step::Field(name), rest @ ..], Datum::Record(row)) = (steps, whole)
            && !data_type.is_domain()
        {
            let at = row.row_type.columns.iter().position(|(own, _)| own == name)?;
            fields.push(at);
            whole = row.values.get(at)?;
            data_type = row.row_type.columns[at].1;
            steps = rest;
        }
        let Datum::Array(array) = whole else { return None };
        // A row knows the depth of the rows in it, which an anonymous row in an array can change.
        if !data_type.array || data_type.is_domain() || array.element.is_pseudo_record() {
            return None;
        }
        let count = steps.iter().take_while(|step| !matches!(step, Step::Field(_))).count();
        if count == 0 || count != array.dimensions.len() {
            return None;
        }
        let mut position = 0;
        for (step, (length, lower)) in steps.iter().zip(&array.dimensions) {
            let offset = u32::try_from(subscript(step)?.checked_sub(i64::from(*lower))?).ok()?;
            if offset > *length || offset == *length && !has_room(array, 1) {
                return None;
            }
            position = position * *length as usize + offset as usize;
        }
        let value = array.elements.get(position).unwrap_or(&Datum::Null);
        Some(Found { place: Self { fields, position }, value, data_type: data_type.element()?, rest: &steps[count..] })
    }

    /// Stores a value in the variable in which the element was found. After an error, the variable is as it was.
    pub fn set(&self, mut whole: &mut Datum, value: Datum) -> Result<()> {
        for at in &self.fields {
            let Datum::Record(row) = whole else { unreachable!("the element was found in a row") };
            whole = &mut Arc::make_mut(row).values[*at];
        }
        let Datum::Array(array) = whole else { unreachable!("the element was found in an array") };
        if self.position == array.elements.len() {
            return append(array, &[value]);
        }
        array.check_room_for(&value)?;
        Arc::make_mut(array).elements[self.position] = value;
        Ok(())
    }
}
