//! Assignment to parts of a value: `SET a[1] = …`, `SET a[2:3] = …`, `SET document['key'] = …`.
//!
//! The binder makes calls of these; none can be reached by name.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::framework::define::{array, scalar, typed, unexpected};
use crate::functions::{FunctionRef, ScalarFunction};
use crate::geometry::subscript;
use crate::json::Draft;
use crate::{Array, BaseType, DataType as T, Datum, Parts};

const ANY: T = T::new(BaseType::Any);
pub const MAX_ELEMENTS: i64 = 134_217_727;

/// The function that assigns to an array element. Its arguments are the array, the value, and the lower and upper bound
/// of each subscript. Each bound comes with a flag for whether it was given.
static ELEMENT: ScalarFunction =
    typed("array assignment", &[ANY, ANY, T::INT4], ANY, |_, args, types| set_element(args, types[0]))
        .variadic()
        .nullable();
static SLICE: ScalarFunction =
    typed("array slice assignment", &[ANY, ANY, T::INT4], ANY, |_, args, types| set_slice(args, types[0]))
        .variadic()
        .nullable();
/// The function that assigns to a member of a jsonb. Its arguments are the document, the path and the value.
static MEMBER: ScalarFunction =
    scalar("jsonb assignment", &[T::JSONB, T::array_of(BaseType::Text), T::JSONB], T::JSONB, |_, args| {
        set_member(args)
    })
    .nullable();

/// The internal function for assigning to an array element or, with `slice`, a slice.
pub fn array_assignment(slice: bool) -> FunctionRef {
    FunctionRef::builtin(if slice { &SLICE } else { &ELEMENT })
}

/// The internal function for assigning to a member of a jsonb.
pub fn member_assignment() -> FunctionRef {
    FunctionRef::builtin(&MEMBER)
}

fn wrong_subscripts() -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts")
}

fn out_of_range() -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array subscript out of range")
}

/// For each subscript its bounds, as far as they were given.
fn bounds(args: &[Datum]) -> Result<Vec<(Option<i64>, Option<i64>)>> {
    let one = |value: &Datum, given: &Datum| match (value, given) {
        (_, Datum::Int4(0)) => Ok(None),
        (Datum::Int4(value), _) => Ok(Some(i64::from(*value))),
        _ => {
            let message = "array subscript in assignment must not be null";
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
        }
    };
    args.as_chunks::<4>().0.iter().map(|part| Ok((one(&part[0], &part[1])?, one(&part[2], &part[3])?))).collect()
}

/// A copy of the array that is assigned to. NULL counts as an empty one.
fn original(value: &Datum, data_type: T) -> Result<Array> {
    if value.is_null() {
        let empty = Parts::default().into_list(data_type.element().unwrap_or(T::TEXT).bare());
        return array(&empty).cloned();
    }
    let _reserved = alluvium_base::memory::reserve(value.shallow_bytes())?;
    array(value).cloned()
}

/// Converts the modified copy of an array back to a value.
fn changed(copy: Array) -> Result<Datum> {
    Parts::of(copy.elements)?.into_array(copy.element, copy.dimensions)
}

/// Makes room for the positions from `first` to `last` in an array of one dimension; new ones are NULL.
fn extend(array: &mut Array, first: i64, last: i64) -> Result<()> {
    let (length, lower) = array.dimensions[0];
    let lower = i64::from(lower);
    let upper = lower + i64::from(length) - 1;
    let new_lower = lower.min(first);
    let new_upper = upper.max(last);
    if new_upper - new_lower >= MAX_ELEMENTS {
        let message = format!("array size exceeds the maximum allowed ({MAX_ELEMENTS})");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let _reserved = crate::value::limit::reserve_elements((new_upper - new_lower + 1) as usize)?;
    let before = std::iter::repeat_n(Datum::Null, (lower - new_lower) as usize);
    array.elements.splice(0..0, before);
    array.elements.resize((new_upper - new_lower + 1) as usize, Datum::Null);
    array.dimensions[0] = ((new_upper - new_lower + 1) as u32, new_lower as i32);
    Ok(())
}

fn set_element(args: &[Datum], data_type: T) -> Result<Datum> {
    let places: Vec<i64> = bounds(&args[2..])?.iter().filter_map(|bounds| bounds.1).collect();
    if subscript::part_type(data_type).is_some() {
        return subscript::with_part(&args[0], &places, &args[1]);
    }
    let mut array = original(&args[0], data_type)?;
    if array.dimensions.is_empty() {
        array.dimensions = places.iter().map(|place| (1, *place as i32)).collect();
        array.elements = vec![args[1].clone()];
        return changed(array);
    }
    if places.len() != array.dimensions.len() {
        return Err(wrong_subscripts());
    }
    if let [place] = places.as_slice() {
        extend(&mut array, *place, *place)?;
    }
    let mut at = 0;
    for (place, (length, lower)) in places.iter().zip(&array.dimensions) {
        let offset = place - i64::from(*lower);
        if !(0..i64::from(*length)).contains(&offset) {
            return Err(out_of_range());
        }
        at = at * i64::from(*length) + offset;
    }
    array.elements[at as usize] = args[1].clone();
    changed(array)
}

fn set_slice(args: &[Datum], data_type: T) -> Result<Datum> {
    if subscript::part_type(data_type).is_some() {
        return Err(subscript::no_slices());
    }
    let mut target = original(&args[0], data_type)?;
    let Datum::Array(source) = &args[1] else { return Ok(args[0].clone()) };
    let mut bounds = bounds(&args[2..])?;
    let too_small = || SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "source array too small");
    if target.dimensions.is_empty() {
        let mut total = 1i64;
        for (lower, upper) in bounds {
            let (Some(lower), Some(upper)) = (lower, upper) else {
                let message = "array slice subscript must provide both boundaries";
                return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message).with_detail(
                    "When assigning to a slice of an empty array value, slice boundaries must be fully specified.",
                ));
            };
            if upper < lower {
                let message = "upper bound cannot be less than lower bound";
                return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
            }
            total = total.saturating_mul(upper - lower + 1);
            target.dimensions.push(((upper - lower + 1) as u32, lower as i32));
        }
        if total > source.elements.len() as i64 {
            return Err(too_small());
        }
        target.elements = source.elements[..total as usize].to_vec();
        return changed(target);
    }
    if bounds.len() > target.dimensions.len() {
        return Err(wrong_subscripts());
    }
    bounds.resize(target.dimensions.len(), (None, None));
    if let [(lower, upper)] = bounds.as_slice() {
        let (length, first) = target.dimensions[0];
        let lower = lower.unwrap_or(first.into());
        let upper = upper.unwrap_or(i64::from(first) + i64::from(length) - 1);
        if lower > upper {
            return changed(target);
        }
        extend(&mut target, lower, upper)?;
    }
    let mut ranges = Vec::with_capacity(bounds.len());
    for ((lower, upper), (length, first)) in bounds.iter().zip(&target.dimensions) {
        let first = i64::from(*first);
        let last = first + i64::from(*length) - 1;
        let lower = lower.unwrap_or(first);
        let upper = upper.unwrap_or(last);
        if lower < first || upper > last {
            return Err(out_of_range());
        }
        ranges.push(lower - first..=upper - first);
    }
    let mut next = source.elements.iter();
    for at in 0..target.elements.len() {
        let mut rest = at as i64;
        let inside = target.dimensions.iter().zip(&ranges).rev().all(|((length, _), range)| {
            let place = rest % i64::from(*length);
            rest /= i64::from(*length);
            range.contains(&place)
        });
        if inside {
            target.elements[at] = next.next().ok_or_else(too_small)?.clone();
        }
    }
    changed(target)
}

fn set_member(args: &[Datum]) -> Result<Datum> {
    let mut path = Vec::new();
    for step in &array(&args[1])?.elements {
        let missing =
            || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "jsonb subscript in assignment must not be null");
        path.push(step.as_str().ok_or_else(missing)?);
    }
    if path.len() > crate::json::MAX_DEPTH {
        return Err(crate::json::too_deep());
    }
    let new = match &args[2] {
        Datum::Null => Draft::Null,
        Datum::Jsonb(value) => Draft::Stored(value.root()),
        other => return Err(unexpected(other)),
    };
    let mut document = match &args[0] {
        Datum::Null => container(path.first().copied()),
        Datum::Jsonb(value) => Draft::Stored(value.root()),
        other => return Err(unexpected(other)),
    };
    put(&mut document, &path, new)?;
    document.into_datum()
}

/// The container for a missing path step: an array for a number, an object for a name.
fn container(step: Option<&str>) -> Draft<'static> {
    if step.is_some_and(|step| step.parse::<i32>().is_ok()) {
        Draft::Array(Vec::new())
    } else {
        Draft::Object(Vec::new())
    }
}

fn put<'a>(into: &mut Draft<'a>, path: &[&'a str], new: Draft<'a>) -> Result<()> {
    let Some((&step, rest)) = path.split_first() else {
        *into = new;
        return Ok(());
    };
    into.open()?;
    let place = match into {
        Draft::Object(members) => {
            let at = members.iter().position(|(key, _)| key == step).unwrap_or(members.len());
            if at == members.len() {
                members.push((step.into(), container_or_null(rest)));
            }
            &mut members[at].1
        }
        Draft::Array(items) => {
            let Ok(index) = step.parse::<i64>() else {
                let message = format!("path element at position 1 is not an integer: \"{step}\"");
                return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
            };
            let index = if index < 0 { index + items.len() as i64 } else { index };
            let Ok(index) = usize::try_from(index) else {
                let message = format!("path element at position 1 is out of range: {step}");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            };
            if items.len() <= index {
                let bytes = index.saturating_mul(size_of::<Draft<'_>>());
                alluvium_base::memory::check_value_bytes(bytes)?;
                let _reserved = alluvium_base::memory::reserve(bytes)?;
                items.resize(index + 1, Draft::Null);
                alluvium_base::supervision::poll()?;
            }
            let item = &mut items[index];
            if matches!(item, Draft::Null) || matches!(item, Draft::Stored(value) if value.is_null()) {
                *item = container_or_null(rest);
            }
            item
        }
        _ => {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "cannot replace existing key")
                .with_detail("The path assumes key is a composite object, but it is a scalar value."));
        }
    };
    put(place, rest, new)
}

fn container_or_null(rest: &[&str]) -> Draft<'static> {
    if rest.is_empty() { Draft::Null } else { container(rest.first().copied()) }
}
