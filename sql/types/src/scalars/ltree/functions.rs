//! The functions and operators of the extension `ltree`.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{MAX_LEVELS, labels, path, pattern, too_many, word_query};
use crate::extension::ltree::LTREE;
use crate::functions::framework::define::{int4, int8, scalar, string, unexpected};
use crate::functions::hash::hash;
use crate::functions::{ScalarFunction, ValueContext};
use crate::{BaseType, DataType as T, Datum};

const L: T = T::new(BaseType::Ltree);
const LS: T = T::array_of(BaseType::Ltree);
const Q: T = T::new(BaseType::Lquery);
const QS: T = T::array_of(BaseType::Lquery);
const W: T = T::new(BaseType::Ltxtquery);

/// A test of a stored path against a stored path or pattern.
type Test = fn(&[u8], &[u8]) -> Result<bool>;

const ANCESTOR: Test = |path, other| Ok(other.starts_with(path));
const DESCENDANT: Test = |path, other| Ok(path.starts_with(other));

/// Defines each operator and its commutator. Also defines their variants with a leading `^`, for which PostgreSQL uses
/// no index.
macro_rules! predicates {
    ($($symbol:literal $commutator:literal [$left:expr, $right:expr] $test:expr;)*) => {
        &[$(
            scalar($symbol, &[$left, $right], T::BOOL, |_, args| holds($test, &args[0], &args[1])).infix(),
            scalar(concat!("^", $symbol), &[$left, $right], T::BOOL, |_, args| holds($test, &args[0], &args[1])).infix(),
            scalar($commutator, &[$right, $left], T::BOOL, |_, args| holds($test, &args[1], &args[0])).infix(),
            scalar(concat!("^", $commutator), &[$right, $left], T::BOOL, |_, args| holds($test, &args[1], &args[0])).infix(),
        )*]
    };
}

/// The operators that test paths. An array passes if one of its elements does.
pub(crate) const PREDICATES: &[ScalarFunction] = predicates! {
    "@>" "<@" [L, L] ANCESTOR;
    "@>" "<@" [LS, L] ANCESTOR;
    "<@" "@>" [LS, L] DESCENDANT;
    "~" "~" [L, Q] pattern::matches;
    "~" "~" [LS, Q] pattern::matches;
    "?" "?" [L, QS] pattern::matches;
    "?" "?" [LS, QS] pattern::matches;
    "@" "@" [L, W] word_query::matches;
    "@" "@" [LS, W] word_query::matches;
};

/// The functions of `ltree`, and the operators that are not in `PREDICATES`.
pub(crate) const FUNCTIONS: &[ScalarFunction] = &[
    scalar("?@>", &[LS, L], L, |_, args| first(ANCESTOR, &args[0], &args[1])).infix(),
    scalar("?<@", &[LS, L], L, |_, args| first(DESCENDANT, &args[0], &args[1])).infix(),
    scalar("?~", &[LS, Q], L, |_, args| first(pattern::matches, &args[0], &args[1])).infix(),
    scalar("?@", &[LS, W], L, |_, args| first(word_query::matches, &args[0], &args[1])).infix(),
    scalar("||", &[L, L], L, |_, args| concatenate(bytes(&args[0])?, bytes(&args[1])?)).infix(),
    scalar("||", &[L, T::TEXT], L, |_, args| concatenate(bytes(&args[0])?, &super::parse(string(&args[1])?)?)).infix(),
    scalar("||", &[T::TEXT, L], L, |_, args| concatenate(&super::parse(string(&args[0])?)?, bytes(&args[1])?)).infix(),
    scalar("hash_ltree", &[L], T::INT4, |_, args| Ok(Datum::Int4(hash_path(bytes(&args[0])?, 0) as i32))),
    scalar("hash_ltree_extended", &[L, T::INT8], T::INT8, |_, args| {
        Ok(Datum::Int8(hash_path(bytes(&args[0])?, int8(&args[1])?.cast_unsigned()).cast_signed()))
    }),
    scalar("nlevel", &[L], T::INT4, |_, args| Ok(Datum::Int4(labels(bytes(&args[0])?).count() as i32))),
    scalar("text2ltree", &[T::TEXT], L, |_, args| Ok(LTREE.datum(super::parse(string(&args[0])?)?))),
    scalar("ltree2text", &[L], T::TEXT, |_, args| Ok(Datum::text(super::format(bytes(&args[0])?)))),
    scalar("subltree", &[L, T::INT4, T::INT4], L, |_, args| {
        part(bytes(&args[0])?, int4(&args[1])?.into(), int4(&args[2])?.into())
    }),
    scalar("subpath", &[L, T::INT4], L, subpath),
    scalar("subpath", &[L, T::INT4, T::INT4], L, subpath),
    scalar("index", &[L, L], T::INT4, index),
    scalar("index", &[L, L, T::INT4], T::INT4, index),
    scalar("lca", &[LS], L, |_, args| common_ancestor(elements(&args[0])?)),
    scalar("lca", &[L, L, L], L, |_, args| common_ancestor(args)).variadic(),
];

fn bytes(value: &Datum) -> Result<&[u8]> {
    if let Datum::Extension(value) = value { Ok(&value.bytes) } else { Err(unexpected(value)) }
}

/// The elements of an array, or the value itself.
fn elements(value: &Datum) -> Result<&[Datum]> {
    match value {
        Datum::Array(array) if array.dimensions.len() > 1 => {
            Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array must be one-dimensional"))
        }
        Datum::Array(array) if array.elements.iter().any(Datum::is_null) => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"))
        }
        Datum::Array(array) => Ok(&array.elements),
        single => Ok(std::slice::from_ref(single)),
    }
}

/// The first path that passes the test against one of the others, or NULL.
fn first(test: Test, paths: &Datum, others: &Datum) -> Result<Datum> {
    let others = elements(others)?;
    for path in elements(paths)? {
        for other in others {
            alluvium_base::supervision::poll()?;
            if test(bytes(path)?, bytes(other)?)? {
                return Ok(path.clone());
            }
        }
    }
    Ok(Datum::Null)
}

fn holds(test: Test, paths: &Datum, others: &Datum) -> Result<Datum> {
    Ok(Datum::Bool(!first(test, paths, others)?.is_null()))
}

fn concatenate(first: &[u8], second: &[u8]) -> Result<Datum> {
    let joined = [first, second].concat();
    let count = labels(&joined).count();
    if count > MAX_LEVELS { Err(too_many("ltree levels", count)) } else { Ok(LTREE.datum(joined)) }
}

/// The labels from `start` to before `end`, counted from 0.
fn part(whole: &[u8], start: i64, end: i64) -> Result<Datum> {
    if !(0..labels(whole).count() as i64).contains(&start) || end < start {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid positions"));
    }
    Ok(LTREE.datum(path(labels(whole).take(end as usize).skip(start as usize))))
}

/// Implements `subpath`. A negative offset or length counts from the end.
fn subpath(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let whole = bytes(&args[0])?;
    let count = labels(whole).count() as i64;
    let offset = i64::from(int4(&args[1])?);
    let start = if offset < 0 { count + offset } else { offset };
    let length = args.get(2).map(int4).transpose()?.map_or(count, i64::from);
    part(whole, start, if length < 0 { count + length } else { start + length })
}

/// The position of the first occurrence of a path in another from an offset on, or -1.
fn index(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let whole = bytes(&args[0])?;
    let wanted = bytes(&args[1])?;
    let offset = args.get(2).map_or(Ok(0), int4)?;
    let start = if offset < 0 { offset + labels(whole).count() as i32 } else { offset };
    let mut places = (0..).zip(super::ancestors(whole));
    let found = places.find(|(at, before)| *at >= start && whole[before.len()..].starts_with(wanted));
    Ok(Datum::Int4(found.filter(|_| !wanted.is_empty()).map_or(-1, |(at, _)| at)))
}

/// The longest path that is a proper ancestor of all; NULL if there is none.
fn common_ancestor(paths: &[Datum]) -> Result<Datum> {
    let paths = paths.iter().map(bytes).collect::<Result<Vec<_>>>()?;
    let Some(first) = paths.first() else { return Ok(Datum::Null) };
    // An ancestor is shorter than each path. `None`: one is empty.
    let shared = |path: &&[u8]| {
        let same = path.iter().zip(*first).take_while(|(own, other)| own == other).count();
        path.len().checked_sub(1).map(|longest| longest.min(same))
    };
    let found = paths.iter().map(shared).min().flatten().and_then(|length| super::ancestors(&first[..length]).last());
    Ok(found.map_or(Datum::Null, |ancestor| LTREE.datum(ancestor)))
}

/// Returns PostgreSQL's hash of a stored path, which is that of the array of its labels unless the path is empty.
fn hash_path(path: &[u8], seed: u64) -> u64 {
    if path.is_empty() {
        return seed.wrapping_add(1);
    }
    labels(path).fold(1, |all: u64, label| all.wrapping_mul(31).wrapping_add(hash(label.as_bytes(), seed)))
}
