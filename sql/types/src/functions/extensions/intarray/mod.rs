//! The extension `intarray`: arrays of integers without NULLs, as lists and as sets.
//!
//! Its `@>`, `<@` and `&&` are those of all arrays, which give the same answers. So every index on an array serves them.

pub mod query;

use alluvium_base::error::{Result, SqlError, SqlState};

use self::query::{QUERY_INT, TYPE as Q};
use super::{AvailableExtension, ClassDefinition, ClassEntries, Oids};
use crate::functions::ScalarFunction;
use crate::functions::framework::define::{array, int4, scalar, string};
use crate::{BaseType, DataType as T, Datum, Parts};

const A: T = T::array_of(BaseType::Int4);
const I: T = T::INT4;

/// The extension `intarray`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    types: &[BaseType::QueryInt],
    functions: &[OPERATORS, FUNCTIONS],
    operator_classes: &[
        ClassDefinition::new("gist", "gist__int_ops", A, ClassEntries::Elements),
        ClassDefinition::new("gist", "gist__intbig_ops", A, ClassEntries::Elements).optional(),
        ClassDefinition::new("gin", "gin__int_ops", A, ClassEntries::Elements).optional(),
    ],
    oids: Oids {
        functions: "
            _int_contained 15640(_int4,_int4)
            _int_contains 15641(_int4,_int4)
            _int_different 15642(_int4,_int4)
            _int_overlap 15643(_int4,_int4)
            _int_same 15644(_int4,_int4)
            intset 15645(int4)
            sort 15646(_int4) 15647(_int4,text)
            sort_asc 15648(_int4)
            sort_desc 15649(_int4)
            subarray 15650(_int4,int4) 15651(_int4,int4,int4)
            uniq 15652(_int4)",
        operators: "
            # 15653/15654:icount(_int4) 15655/15656:idx(_int4,int4)
            & 15657/15658:_int_inter(_int4,_int4)
            + 15659/15660:intarray_push_elem(_int4,int4) 15661/15662:intarray_push_array(_int4,_int4)
            - 15663/15664:intarray_del_elem(_int4,int4) 15665/15666:intset_subtract(_int4,_int4)
            @@ 15667/15668:boolop(_int4,query_int)
            | 15669/15670:intset_union_elem(_int4,int4) 15671/15672:_int_union(_int4,_int4)
            ~~ 15673/15674:rboolop(query_int,_int4)",
        types: "query_int bqarr_in 15675 15676 0 0",
    },
    ..AvailableExtension::new("intarray", "1.5", "functions, operators, and index support for 1-D arrays of integers")
};

static OPERATORS: &[ScalarFunction] = &[
    scalar("#", &[A], I, |_, args| Ok(Datum::Int4(array(&args[0])?.elements.len() as i32))).infix(),
    scalar("#", &[A, I], I, |_, args| {
        let list = integers(&args[0])?;
        let wanted = int4(&args[1])?;
        Ok(Datum::Int4(list.iter().position(|value| *value == wanted).map_or(0, |at| at as i32 + 1)))
    })
    .infix(),
    scalar("+", &[A, I], A, |_, args| joined(args).and_then(list)).infix(),
    scalar("+", &[A, A], A, |_, args| joined(args).and_then(list)).infix(),
    scalar("|", &[A, I], A, |_, args| joined(args).map(set).and_then(list)).infix(),
    scalar("|", &[A, A], A, |_, args| joined(args).map(set).and_then(list)).infix(),
    scalar("-", &[A, I], A, |_, args| {
        let unwanted = int4(&args[1])?;
        list(integers(&args[0])?.into_iter().filter(|value| *value != unwanted))
    })
    .infix(),
    scalar("-", &[A, A], A, |_, args| members(&args[0], &args[1], false).and_then(list)).infix(),
    scalar("&", &[A, A], A, |_, args| members(&args[0], &args[1], true).and_then(list)).infix(),
    scalar("@@", &[A, Q], T::BOOL, |_, args| matches(&args[0], &args[1])).infix(),
    scalar("~~", &[Q, A], T::BOOL, |_, args| matches(&args[1], &args[0])).infix(),
];

static FUNCTIONS: &[ScalarFunction] = &[
    scalar("_int_contained", &[A, A], T::BOOL, |_, args| {
        Ok(Datum::Bool(members(&args[0], &args[1], false)?.is_empty()))
    }),
    scalar("_int_contains", &[A, A], T::BOOL, |_, args| {
        Ok(Datum::Bool(members(&args[1], &args[0], false)?.is_empty()))
    }),
    scalar("_int_overlap", &[A, A], T::BOOL, |_, args| Ok(Datum::Bool(!members(&args[0], &args[1], true)?.is_empty()))),
    scalar("_int_same", &[A, A], T::BOOL, |_, args| Ok(Datum::Bool(sorted(&args[0])? == sorted(&args[1])?))),
    scalar("_int_different", &[A, A], T::BOOL, |_, args| Ok(Datum::Bool(sorted(&args[0])? != sorted(&args[1])?))),
    scalar("intset", &[I], A, |_, args| list([int4(&args[0])?])),
    scalar("sort", &[A], A, |_, args| sort(&args[0], false)),
    scalar("sort", &[A, T::TEXT], A, |_, args| match string(&args[1])?.to_ascii_lowercase().as_str() {
        "asc" => sort(&args[0], false),
        "desc" => sort(&args[0], true),
        _ => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "second parameter must be \"ASC\" or \"DESC\"")),
    }),
    scalar("sort_asc", &[A], A, |_, args| sort(&args[0], false)),
    scalar("sort_desc", &[A], A, |_, args| sort(&args[0], true)),
    scalar("subarray", &[A, I], A, |_, args| subarray(&args[0], int4(&args[1])?, 0)),
    scalar("subarray", &[A, I, I], A, |_, args| subarray(&args[0], int4(&args[1])?, int4(&args[2])?)),
    scalar("uniq", &[A], A, |_, args| list(integers(&args[0])?.chunk_by(i32::eq).map(|run| run[0]))),
];

/// Returns the elements in storage order, or the one integer. Fails with 22004 for a NULL.
fn integers(value: &Datum) -> Result<Vec<i32>> {
    let Datum::Array(array) = value else { return Ok(vec![int4(value)?]) };
    if array.elements.iter().any(Datum::is_null) {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"));
    }
    array.elements.iter().map(int4).collect()
}

fn sorted(value: &Datum) -> Result<Vec<i32>> {
    let mut values = integers(value)?;
    values.sort_unstable();
    Ok(values)
}

fn set(mut values: Vec<i32>) -> Vec<i32> {
    values.sort_unstable();
    values.dedup();
    values
}

fn list(values: impl IntoIterator<Item = i32>) -> Result<Datum> {
    Ok(Parts::collect(values.into_iter().map(Datum::Int4).map(Ok))?.into_list(I))
}

/// The integers of both operands.
fn joined(args: &[Datum]) -> Result<Vec<i32>> {
    let values = [integers(&args[0])?, integers(&args[1])?].concat();
    alluvium_base::memory::check_value_bytes(size_of_val(&values[..]))?;
    let _reserved = alluvium_base::memory::reserve(values.len() * size_of::<Datum>())?;
    Ok(values)
}

/// Returns the set of elements of `of` that are also in `other` or, if `are_shared` is false, that are not.
fn members(of: &Datum, other: &Datum, are_shared: bool) -> Result<Vec<i32>> {
    let mut values = set(integers(of)?);
    let other = sorted(other)?;
    values.retain(|value| other.binary_search(value).is_ok() == are_shared);
    Ok(values)
}

/// The array with its elements in order, and its dimensions unchanged.
fn sort(value: &Datum, is_descending: bool) -> Result<Datum> {
    let mut elements: Vec<_> = sorted(value)?.into_iter().map(Datum::Int4).collect();
    if is_descending {
        elements.reverse();
    }
    Parts::of(elements)?.into_array(I, array(value)?.dimensions.clone())
}

/// Returns `length` elements from position `start`, which counts from the end if negative. If `length` is not positive,
/// returns all remaining elements except the last `-length`.
fn subarray(value: &Datum, start: i32, length: i32) -> Result<Datum> {
    let values = integers(value)?;
    let start = i64::from(start);
    let length = i64::from(length);
    let count = values.len() as i64;
    let first = if start < 0 { count + start } else { (start - 1).max(0) };
    let end = if length > 0 { first + length } else { count + length };
    let [first, end] = [first, end].map(|at| at.clamp(0, count) as usize);
    list(values[first..end.max(first)].iter().copied())
}

fn matches(array: &Datum, query: &Datum) -> Result<Datum> {
    let values = sorted(array)?;
    let has = |value| Ok(values.binary_search(&value).is_ok());
    query::fold(QUERY_INT.bytes(query)?, has, |truth| !truth, |is_or, a, b| if is_or { a || b } else { a && b })
        .map(Datum::Bool)
}
