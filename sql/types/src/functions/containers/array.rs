//! Array functions.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;

use crate::functions::framework::define::{array, int4, scalar, string, typed};
use crate::functions::strings::text_parts::Needle;
use crate::functions::{
    FunctionRef, FunctionRows, ScalarFunction, TableBody, TableFunction, ValueContext, concatenate_arrays, with_element,
};
use crate::{Array, BaseType, DataType as T, Datum, Parts, text};

const ANY: T = T::new(BaseType::AnyArray);
const ARRAY: T = T::new(BaseType::AnyCompatibleArray);
const ELEMENT: T = T::new(BaseType::AnyCompatible);
const TEXTS: T = T::array_of(BaseType::Text);
const INTEGERS: T = T::array_of(BaseType::Int4);

/// The signatures of the array functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("array_length", &[ANY, T::INT4], T::INT4, |_, args| {
        Ok(dimension(args)?.map_or(Datum::Null, |(length, _)| Datum::Int4(length as i32)))
    }),
    scalar("array_lower", &[ANY, T::INT4], T::INT4, |_, args| {
        Ok(dimension(args)?.map_or(Datum::Null, |(_, lower)| Datum::Int4(lower)))
    }),
    scalar("array_upper", &[ANY, T::INT4], T::INT4, |_, args| {
        Ok(dimension(args)?.map_or(Datum::Null, |(length, lower)| Datum::Int4(lower + length as i32 - 1)))
    }),
    scalar("array_ndims", &[ANY], T::INT4, |_, args| match array(&args[0])?.dimensions.len() {
        0 => Ok(Datum::Null),
        count => Ok(Datum::Int4(count as i32)),
    }),
    scalar("array_dims", &[ANY], T::TEXT, |_, args| {
        let dimensions = &array(&args[0])?.dimensions;
        let shown = dimensions.iter().map(|(length, lower)| format!("[{lower}:{}]", lower + *length as i32 - 1));
        Ok(if dimensions.is_empty() { Datum::Null } else { Datum::text(shown.collect::<String>()) })
    }),
    scalar("cardinality", &[ANY], T::INT4, |_, args| Ok(Datum::Int4(array(&args[0])?.elements.len() as i32))),
    typed("array_append", &[ARRAY, ELEMENT], ARRAY, append).nullable(),
    typed("array_prepend", &[ELEMENT, ARRAY], ARRAY, prepend).nullable(),
    scalar("array_cat", &[ARRAY, ARRAY], ARRAY, |_, args| match (&args[0], &args[1]) {
        (Datum::Null, other) | (other, Datum::Null) => Ok(other.clone()),
        (Datum::Array(left), Datum::Array(right)) => concatenate_arrays(left, right),
        _ => Err(crate::functions::framework::define::unexpected(&args[0])),
    })
    .nullable(),
    scalar("array_position", &[ARRAY, ELEMENT], T::INT4, |_, args| position(args)).nullable(),
    scalar("array_position", &[ARRAY, ELEMENT, T::INT4], T::INT4, |_, args| position(args)).nullable(),
    scalar("array_positions", &[ARRAY, ELEMENT], T::array_of(BaseType::Int4), |_, args| {
        if args[0].is_null() {
            return Ok(Datum::Null);
        }
        let from = searched_for(&args[0], &args[1])?;
        let lower = one_dimension(from)?;
        let position = |(index, item)| same(item, &args[1]).then(|| Datum::Int4(lower + index as i32));
        let found = from.elements.iter().enumerate().map_polled(position).filter_map(Result::transpose);
        Ok(Parts::collect(found)?.into_list(T::INT4))
    })
    .nullable(),
    scalar("array_remove", &[ARRAY, ELEMENT], ARRAY, |_, args| {
        if args[0].is_null() {
            return Ok(Datum::Null);
        }
        let from = searched(&args[0])?;
        if from.dimensions.len() > 1 {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "removing elements from multidimensional arrays is not supported",
            ));
        }
        let kept = from.elements.iter().map_polled(|item| (!same(item, &args[1])).then(|| item.clone()));
        let kept = Parts::collect(kept.filter_map(Result::transpose))?;
        let lower = from.dimensions.first().map_or(1, |dimension| dimension.1);
        let dimensions = if kept.is_empty() { Vec::new() } else { vec![(kept.len() as u32, lower)] };
        kept.into_array(from.element, dimensions)
    })
    .nullable(),
    scalar("array_replace", &[ARRAY, ELEMENT, ELEMENT], ARRAY, |_, args| {
        if args[0].is_null() {
            return Ok(Datum::Null);
        }
        let from = searched(&args[0])?;
        let change = |item: &Datum| if same(item, &args[1]) { args[2].clone() } else { item.clone() };
        let elements = Parts::collect(from.elements.iter().map(change).map(Ok))?;
        elements.into_array(from.element, from.dimensions.clone())
    })
    .nullable(),
    scalar("trim_array", &[ANY, T::INT4], ANY, |_, args| {
        let from = array(&args[0])?;
        let count = int4(&args[1])?;
        let length = from.dimensions.first().map_or(0, |dimension| dimension.0);
        let Some(kept) = u32::try_from(count).ok().and_then(|count| length.checked_sub(count)) else {
            let message = format!("number of elements to trim must be between 0 and {length}");
            return Err(SqlError::new(SqlState::ARRAY_ELEMENT_ERROR, message));
        };
        let row = from.elements.len() / (length.max(1) as usize);
        let mut dimensions = if kept == 0 { Vec::new() } else { from.dimensions.clone() };
        if let Some(first) = dimensions.first_mut() {
            *first = (kept, 1);
        }
        let elements = Parts::concat([&from.elements[..kept as usize * row]])?;
        elements.into_array(from.element, dimensions)
    }),
    typed("array_fill", &[T::new(BaseType::AnyElement), INTEGERS], ANY, fill).nullable(),
    typed("array_fill", &[T::new(BaseType::AnyElement), INTEGERS, INTEGERS], ANY, fill).nullable(),
    scalar("array_to_string", &[ANY, T::TEXT], T::TEXT, join).nullable().stable(),
    scalar("array_to_string", &[ANY, T::TEXT, T::TEXT], T::TEXT, join).nullable().stable(),
    scalar("string_to_array", &[T::TEXT, T::TEXT], TEXTS, |_, args| cut(args)).nullable(),
    scalar("string_to_array", &[T::TEXT, T::TEXT, T::TEXT], TEXTS, |_, args| cut(args)).nullable(),
];

/// The set-returning array functions.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "unnest",
        args: &[ANY],
        columns: &[("unnest", T::new(BaseType::AnyElement))],
        body: TableBody::Plain(|_, args| match &args[0] {
            Datum::Array(from) => {
                let from = from.clone();
                Ok(Box::new((0..from.elements.len()).map(move |index| Ok(vec![from.elements[index].clone()]))))
            }
            _ => Ok(Box::new(std::iter::empty())),
        }),
    },
    TableFunction {
        name: "generate_subscripts",
        args: &[ANY, T::INT4],
        columns: &[("generate_subscripts", T::INT4)],
        body: TableBody::Plain(subscripts),
    },
    TableFunction {
        name: "generate_subscripts",
        args: &[ANY, T::INT4, T::BOOL],
        columns: &[("generate_subscripts", T::INT4)],
        body: TableBody::Plain(subscripts),
    },
    TableFunction {
        name: "string_to_table",
        args: &[T::TEXT, T::TEXT],
        columns: &[("string_to_table", T::TEXT)],
        body: TableBody::Plain(cut_to_table),
    },
    TableFunction {
        name: "string_to_table",
        args: &[T::TEXT, T::TEXT, T::TEXT],
        columns: &[("string_to_table", T::TEXT)],
        body: TableBody::Plain(cut_to_table),
    },
];

/// Returns the subscripts of a dimension, in descending order if the third argument is true.
fn subscripts(_: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    if args.iter().any(Datum::is_null) {
        return Ok(Box::new(std::iter::empty()));
    }
    let (length, lower) = dimension(args)?.unwrap_or((0, 1));
    let length = length as i32;
    let is_reversed = matches!(args.get(2), Some(Datum::Bool(true)));
    let offsets = (0..length).map(move |index| if is_reversed { length - 1 - index } else { index });
    Ok(Box::new(offsets.map(move |offset| Ok(vec![Datum::Int4(lower + offset)]))))
}

/// array_fill: an array of one value, with its lengths and perhaps its lower bounds.
fn fill(_: &ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    let numbers = |argument: &Datum, what: &str| -> Result<Vec<i32>> {
        let null = || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "dimension values cannot be null");
        if argument.is_null() {
            let message = "dimension array or low bound array cannot be null";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let given = array(argument)?;
        if given.dimensions.len() > 1 {
            let error = SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts");
            return Err(error.with_detail(format!("{what} array must be one dimensional.")));
        }
        given.elements.iter().map(|item| if item.is_null() { Err(null()) } else { int4(item) }).collect()
    };
    let lengths = numbers(&args[1], "Dimension")?;
    let bounds = args.get(2).map_or_else(|| Ok(vec![1; lengths.len()]), |bounds| numbers(bounds, "Low bound"))?;
    if bounds.len() != lengths.len() {
        let error = SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts");
        return Err(error.with_detail("Low bound array has different size than dimensions array."));
    }
    let dimensions: Vec<(u32, i32)> = lengths.iter().map(|length| (*length).max(0) as u32).zip(bounds).collect();
    let total = dimensions.iter().fold(1u64, |total, (length, _)| total.saturating_mul((*length).into()));
    if total > 1 << 27 || dimensions.len() > 6 {
        let message = "array size exceeds the maximum allowed (134217727)";
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let dimensions = if total == 0 { Vec::new() } else { dimensions };
    let total = if dimensions.is_empty() { 0 } else { total };
    let elements = Parts::collect(std::iter::repeat_n(args[0].clone(), total as usize).map(Ok))?;
    elements.into_array(types[0].bare(), dimensions)
}

fn cut_to_table(_: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    let parts = match cut(args)? {
        Datum::Array(parts) => parts.elements.clone(),
        _ => Vec::new(),
    };
    Ok(Box::new(parts.into_iter().map(|part| Ok(vec![part]))))
}

/// Length and lower bound of the dimension that the second argument names.
fn dimension(args: &[Datum]) -> Result<Option<(u32, i32)>> {
    let from = array(&args[0])?;
    let wanted = int4(&args[1])?;
    Ok(usize::try_from(wanted).ok().and_then(|wanted| from.dimensions.get(wanted.checked_sub(1)?).copied()))
}

/// Returns whether two values are equal, treating NULL as equal to NULL.
fn same(a: &Datum, b: &Datum) -> bool {
    a.compare(b).is_eq()
}

fn add(to: &Datum, element: &Datum, data_type: T, at_end: bool) -> Result<Datum> {
    match to {
        Datum::Null => Ok(Parts::of(vec![element.clone()])?.into_list(data_type.bare())),
        to => with_element(array(to)?, element.clone(), at_end),
    }
}

/// Implements `array || element`. A NULL array counts as empty.
pub(crate) fn append(_: &crate::functions::ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    add(&args[0], &args[1], types[1], true)
}

/// Implements `element || array`. A NULL array counts as empty.
pub(crate) fn prepend(_: &crate::functions::ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    add(&args[1], &args[0], types[0], false)
}

/// The lower bound of an array that must have one dimension.
fn one_dimension(from: &Array) -> Result<i32> {
    match from.dimensions.as_slice() {
        [] => Ok(1),
        [(_, lower)] => Ok(*lower),
        _ => Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "searching for elements in multidimensional arrays is not supported",
        )),
    }
}

fn position(args: &[Datum]) -> Result<Datum> {
    if args[0].is_null() {
        return Ok(Datum::Null);
    }
    let from = searched_for(&args[0], &args[1])?;
    let lower = one_dimension(from)?;
    let start = match args.get(2) {
        None => lower,
        Some(Datum::Null) => {
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "initial position must not be null"));
        }
        Some(start) => int4(start)?,
    };
    let skipped = (i64::from(start) - i64::from(lower)).max(0) as usize;
    for (index, item) in from.elements.iter().enumerate().skip(skipped) {
        alluvium_base::supervision::poll()?;
        if same(item, &args[1]) {
            return Ok(Datum::Int4(lower + index as i32));
        }
    }
    Ok(Datum::Null)
}

fn join(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    if args[0].is_null() || args[1].is_null() {
        return Ok(Datum::Null);
    }
    let from = array(&args[0])?;
    let separator = string(&args[1])?;
    let null = match args.get(2) {
        None | Some(Datum::Null) => None,
        Some(text) => Some(string(text)?),
    };
    let mut out = String::new();
    for (at, item) in from.elements.iter().filter(|item| null.is_some() || !item.is_null()).enumerate() {
        crate::functions::strings::string::append(&mut out, if at > 0 { separator } else { "" })?;
        match item {
            Datum::Null => out.push_str(null.unwrap_or_default()),
            item => text::format(item, from.element, context, &mut out)?,
        }
    }
    Ok(Datum::text(out))
}

fn cut(args: &[Datum]) -> Result<Datum> {
    if args[0].is_null() {
        return Ok(Datum::Null);
    }
    let from = string(&args[0])?;
    let null = match args.get(2) {
        None | Some(Datum::Null) => None,
        Some(text) => Some(string(text)?),
    };
    let part = |part: &str| if null == Some(part) { Datum::Null } else { Datum::text(part) };
    let parts = match &args[1] {
        Datum::Null => Parts::collect(from.split_inclusive(|_| true).map(part).map(Ok))?,
        separator => Parts::collect(Needle::new(string(separator)?).fields(from).map(part).map(Ok))?,
    };
    Ok(parts.into_list(T::TEXT))
}

/// The function for `a[1:2]`. Its arguments are the array and then, for each bound, its value and whether it was given.
static SLICE: ScalarFunction = scalar("array slice", &[ANY, T::INT4], ANY, |_, args| slice(args)).variadic().nullable();

/// The internal function for an array slice; not callable by name.
pub fn slice_function() -> FunctionRef {
    FunctionRef::builtin(&SLICE)
}

fn slice(args: &[Datum]) -> Result<Datum> {
    let Datum::Array(array) = &args[0] else { return Ok(Datum::Null) };
    let bounds = args[1..].as_chunks::<4>().0.iter();
    let wanted = bounds.len();
    // First and last position in each dimension, from 0.
    let mut ranges: Vec<(usize, usize)> = Vec::with_capacity(array.dimensions.len());
    let mut nothing = wanted > array.dimensions.len() || array.dimensions.is_empty();
    for (at, bounds) in bounds.enumerate() {
        let value = |bound: usize| match (&bounds[bound], &bounds[bound + 1]) {
            (_, Datum::Int4(0)) => Ok(None),
            (Datum::Int4(value), _) => Ok(Some(i64::from(*value))),
            _ => Err(()),
        };
        let (Ok(lower), Ok(upper)) = (value(0), value(2)) else { return Ok(Datum::Null) };
        let Some((length, first)) = array.dimensions.get(at) else { continue };
        let first = i64::from(*first);
        let last = first + i64::from(*length) - 1;
        let lower = lower.unwrap_or(first).max(first);
        let upper = upper.unwrap_or(last).min(last);
        nothing |= lower > upper;
        ranges.push(((lower - first).max(0) as usize, (upper - first).max(0) as usize));
    }
    if nothing {
        return Ok(Parts::default().into_list(array.element));
    }
    ranges.extend(array.dimensions[wanted..].iter().map(|(length, _)| (0, *length as usize - 1)));
    let inside = |number: usize| {
        let mut rest = number;
        array.dimensions.iter().zip(&ranges).rev().all(|((length, _), (first, last))| {
            let place = rest % *length as usize;
            rest /= *length as usize;
            (*first..=*last).contains(&place)
        })
    };
    let elements = array.elements.iter().enumerate().filter(|(number, _)| inside(*number));
    let elements = Parts::collect(elements.map(|(_, element)| Ok(element.clone())))?;
    let dimensions = ranges.iter().map(|(first, last)| ((last - first + 1) as u32, 1)).collect();
    elements.into_array(array.element, dimensions)
}

/// Returns the array in which to search for an element. Fails with 42883 if it has elements whose type has no equality
/// operator.
fn searched(value: &Datum) -> Result<&Array> {
    let found = array(value)?;
    if found.elements.is_empty() { Ok(found) } else { found.require_equality().map(|()| found) }
}

/// Returns the array in which to find the position of `wanted`, like [`searched`]. No equality operator is needed to
/// determine that NULL is absent. CHECK constraints rely on this.
fn searched_for<'a>(value: &'a Datum, wanted: &Datum) -> Result<&'a Array> {
    let found = array(value)?;
    if wanted.is_null() && !found.elements.iter().any(Datum::is_null) { Ok(found) } else { searched(value) }
}
