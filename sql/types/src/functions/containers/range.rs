//! Functions and operators of ranges and multiranges. Both are lists of spans (`crate::range`), so most serve both.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::framework::define::{scalar, string, unexpected};
use crate::functions::{ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::range::{Ranges, Span};
use crate::{DataType as T, Datum};

fn ranges(value: &Datum) -> Result<&Ranges> {
    match value {
        Datum::Range(ranges) => Ok(ranges),
        other => Err(unexpected(other)),
    }
}

fn datum(value: Ranges) -> Result<Datum> {
    Ok(Datum::Range(Arc::new(value)))
}

/// Implements a range constructor such as `int4range(1, 5, '[]')`. A NULL bound means unbounded.
fn construct(range: T, subtype: T, args: &[Datum]) -> Result<Datum> {
    let flags = match args.get(2) {
        None => "[)",
        Some(Datum::Null) => {
            let message = "range constructor flags argument must not be null";
            return Err(SqlError::new(SqlState::new("22000"), message));
        }
        Some(flags) => string(flags)?,
    };
    let (lower_included, upper_included) = match flags {
        "[)" => (true, false),
        "[]" => (true, true),
        "(]" => (false, true),
        "()" => (false, false),
        _ => {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid range bound flags")
                .with_hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\"."));
        }
    };
    let bound = |value: &Datum, included: bool| match value {
        Datum::Null => Bound::Unbounded,
        value if included => Bound::Included(value.clone()),
        value => Bound::Excluded(value.clone()),
    };
    let span = Span::of_type(range.base, bound(&args[0], lower_included), bound(&args[1], upper_included))?;
    datum(Ranges { subtype, spans: span.into_iter().collect() })
}

/// Builds a multirange from ranges.
fn collect(subtype: T, args: &[Datum]) -> Result<Datum> {
    let mut spans = Vec::new();
    for arg in args {
        spans.extend(ranges(arg)?.spans.iter().cloned());
    }
    datum(Ranges::new(subtype, spans))
}

/// The constructor of a user-defined range or multirange type.
pub fn construct_range(result: T, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    let subtype = context.range_subtype(result)?;
    match args {
        _ if !result.base.is_multirange() => construct(result, subtype, args),
        [Datum::Array(members)] if members.dimensions.len() > 1 => {
            let message = "multiranges cannot be constructed from multidimensional arrays";
            Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message))
        }
        [Datum::Array(members)] if members.elements.iter().any(Datum::is_null) => {
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "multirange values cannot contain null members"))
        }
        [Datum::Array(members)] => collect(subtype, &members.elements),
        _ => collect(subtype, args),
    }
}

/// Returns the result of a range operation as a single range. Fails if the result has a gap.
fn contiguous(value: Ranges, what: &str) -> Result<Datum> {
    if value.spans.len() > 1 {
        let message = format!("result of range {what} would not be contiguous");
        return Err(SqlError::new(SqlState::new("22000"), message));
    }
    datum(value)
}

macro_rules! relations {
    ($($name:ident = |$left:ident, $right:ident| $test:expr;)*) => {
        $(fn $name(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
            let $left = ranges(&args[0])?;
            let $right = ranges(&args[1])?;
            Ok(Datum::Bool($test))
        })*
    };
}

relations! {
    overlaps = |a, b| a.overlaps(b);
    contains = |a, b| a.contains(b);
    is_contained = |a, b| b.contains(a);
    is_before = |a, b| a.is_before(b);
    is_behind = |a, b| b.is_before(a);
    ends_no_later = |a, b| a.ends_no_later(b);
    begins_no_earlier = |a, b| a.begins_no_earlier(b);
    is_adjacent = |a, b| a.is_adjacent(b);
}

/// Returns the outermost bounds of a range or multirange, if there are any.
fn extent(args: &[Datum]) -> Result<Option<Span>> {
    Ok(ranges(&args[0])?.extent())
}

fn value(bound: Option<Bound<Datum>>) -> Result<Datum> {
    Ok(match bound {
        Some(Bound::Included(value) | Bound::Excluded(value)) => value,
        Some(Bound::Unbounded) | None => Datum::Null,
    })
}

fn lower(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    value(extent(args)?.map(|span| span.lower))
}

fn upper(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    value(extent(args)?.map(|span| span.upper))
}

fn is_empty(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(ranges(&args[0])?.spans.is_empty()))
}

fn lower_included(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(extent(args)?.is_some_and(|span| matches!(span.lower, Bound::Included(_)))))
}

fn upper_included(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(extent(args)?.is_some_and(|span| matches!(span.upper, Bound::Included(_)))))
}

fn lower_unbounded(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(extent(args)?.is_some_and(|span| matches!(span.lower, Bound::Unbounded))))
}

fn upper_unbounded(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(extent(args)?.is_some_and(|span| matches!(span.upper, Bound::Unbounded))))
}

fn contains_value(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(ranges(&args[0])?.contains_value(&args[1])))
}

fn value_is_contained(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    Ok(Datum::Bool(ranges(&args[1])?.contains_value(&args[0])))
}

/// Returns the smallest range that contains both arguments, including any gap between them.
fn merge(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let all = args.iter().skip(1).try_fold(ranges(&args[0])?.clone(), |all, arg| Ok(all.union(ranges(arg)?)))?;
    datum(Ranges { subtype: all.subtype, spans: all.extent().into_iter().collect() })
}

fn union(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    datum(ranges(&args[0])?.union(ranges(&args[1])?))
}

fn intersection(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    datum(ranges(&args[0])?.intersection(ranges(&args[1])?))
}

fn difference(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    datum(ranges(&args[0])?.difference(ranges(&args[1])?))
}

/// The set-returning function among the range and multirange functions.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "unnest",
    args: &[T::ANYMULTIRANGE],
    columns: &[("unnest", T::ANYRANGE)],
    body: TableBody::Plain(|_, args| {
        let Datum::Range(all) = &args[0] else { return Ok(Box::new(std::iter::empty())) };
        let subtype = all.subtype;
        let row = move |span| datum(Ranges { subtype, spans: vec![span] }).map(|range| vec![range]);
        Ok(Box::new(all.spans.clone().into_iter().map(row)))
    }),
}];

/// Generates the signatures for each range type, given its multirange type and its subtype. User-defined types share
/// polymorphic signatures, and have their constructors in the catalog.
macro_rules! range_types {
    ($($functions:ident $range:ident $multirange:ident $subtype:ident $($name:literal $multirange_name:literal)?;)*) => {
        $(pub static $functions: &[ScalarFunction] = &[
            $(scalar($name, &[T::$subtype, T::$subtype], T::$range, |_, args| construct(T::$range, T::$subtype, args)).nullable(),
            scalar($name, &[T::$subtype, T::$subtype, T::TEXT], T::$range, |_, args| construct(T::$range, T::$subtype, args))
                .nullable(),
            scalar($multirange_name, &[], T::$multirange, |_, args| collect(T::$subtype, args)),
            scalar($multirange_name, &[T::$range], T::$multirange, |_, args| collect(T::$subtype, args)).variadic(),)?
            scalar("multirange", &[T::$range], T::$multirange, |_, args| Ok(args[0].clone())),
            scalar("@>", &[T::$range, T::$subtype], T::BOOL, contains_value).infix(),
            scalar("@>", &[T::$multirange, T::$subtype], T::BOOL, contains_value).infix(),
            scalar("<@", &[T::$subtype, T::$range], T::BOOL, value_is_contained).infix(),
            scalar("<@", &[T::$subtype, T::$multirange], T::BOOL, value_is_contained).infix(),
            scalar("&&", &[T::$range, T::$range], T::BOOL, overlaps).infix(),
            scalar("&&", &[T::$range, T::$multirange], T::BOOL, overlaps).infix(),
            scalar("&&", &[T::$multirange, T::$range], T::BOOL, overlaps).infix(),
            scalar("&&", &[T::$multirange, T::$multirange], T::BOOL, overlaps).infix(),
            scalar("@>", &[T::$range, T::$range], T::BOOL, contains).infix(),
            scalar("@>", &[T::$range, T::$multirange], T::BOOL, contains).infix(),
            scalar("@>", &[T::$multirange, T::$range], T::BOOL, contains).infix(),
            scalar("@>", &[T::$multirange, T::$multirange], T::BOOL, contains).infix(),
            scalar("<@", &[T::$range, T::$range], T::BOOL, is_contained).infix(),
            scalar("<@", &[T::$range, T::$multirange], T::BOOL, is_contained).infix(),
            scalar("<@", &[T::$multirange, T::$range], T::BOOL, is_contained).infix(),
            scalar("<@", &[T::$multirange, T::$multirange], T::BOOL, is_contained).infix(),
            scalar("<<", &[T::$range, T::$range], T::BOOL, is_before).infix(),
            scalar("<<", &[T::$range, T::$multirange], T::BOOL, is_before).infix(),
            scalar("<<", &[T::$multirange, T::$range], T::BOOL, is_before).infix(),
            scalar("<<", &[T::$multirange, T::$multirange], T::BOOL, is_before).infix(),
            scalar(">>", &[T::$range, T::$range], T::BOOL, is_behind).infix(),
            scalar(">>", &[T::$range, T::$multirange], T::BOOL, is_behind).infix(),
            scalar(">>", &[T::$multirange, T::$range], T::BOOL, is_behind).infix(),
            scalar(">>", &[T::$multirange, T::$multirange], T::BOOL, is_behind).infix(),
            scalar("&<", &[T::$range, T::$range], T::BOOL, ends_no_later).infix(),
            scalar("&<", &[T::$range, T::$multirange], T::BOOL, ends_no_later).infix(),
            scalar("&<", &[T::$multirange, T::$range], T::BOOL, ends_no_later).infix(),
            scalar("&<", &[T::$multirange, T::$multirange], T::BOOL, ends_no_later).infix(),
            scalar("&>", &[T::$range, T::$range], T::BOOL, begins_no_earlier).infix(),
            scalar("&>", &[T::$range, T::$multirange], T::BOOL, begins_no_earlier).infix(),
            scalar("&>", &[T::$multirange, T::$range], T::BOOL, begins_no_earlier).infix(),
            scalar("&>", &[T::$multirange, T::$multirange], T::BOOL, begins_no_earlier).infix(),
            scalar("-|-", &[T::$range, T::$range], T::BOOL, is_adjacent).infix(),
            scalar("-|-", &[T::$range, T::$multirange], T::BOOL, is_adjacent).infix(),
            scalar("-|-", &[T::$multirange, T::$range], T::BOOL, is_adjacent).infix(),
            scalar("-|-", &[T::$multirange, T::$multirange], T::BOOL, is_adjacent).infix(),
            scalar("+", &[T::$range, T::$range], T::$range, |_, args| {
                contiguous(ranges(&args[0])?.union(ranges(&args[1])?), "union")
            })
            .infix(),
            scalar("-", &[T::$range, T::$range], T::$range, |_, args| {
                contiguous(ranges(&args[0])?.difference(ranges(&args[1])?), "difference")
            })
            .infix(),
            scalar("*", &[T::$range, T::$range], T::$range, intersection).infix(),
            scalar("+", &[T::$multirange, T::$multirange], T::$multirange, union).infix(),
            scalar("-", &[T::$multirange, T::$multirange], T::$multirange, difference).infix(),
            scalar("*", &[T::$multirange, T::$multirange], T::$multirange, intersection).infix(),
            scalar("range_merge", &[T::$range, T::$range], T::$range, merge),
            scalar("range_merge", &[T::$multirange], T::$range, merge),
            scalar("lower", &[T::$range], T::$subtype, lower),
            scalar("lower", &[T::$multirange], T::$subtype, lower),
            scalar("upper", &[T::$range], T::$subtype, upper),
            scalar("upper", &[T::$multirange], T::$subtype, upper),
            scalar("isempty", &[T::$range], T::BOOL, is_empty),
            scalar("isempty", &[T::$multirange], T::BOOL, is_empty),
            scalar("lower_inc", &[T::$range], T::BOOL, lower_included),
            scalar("lower_inc", &[T::$multirange], T::BOOL, lower_included),
            scalar("upper_inc", &[T::$range], T::BOOL, upper_included),
            scalar("upper_inc", &[T::$multirange], T::BOOL, upper_included),
            scalar("lower_inf", &[T::$range], T::BOOL, lower_unbounded),
            scalar("lower_inf", &[T::$multirange], T::BOOL, lower_unbounded),
            scalar("upper_inf", &[T::$range], T::BOOL, upper_unbounded),
            scalar("upper_inf", &[T::$multirange], T::BOOL, upper_unbounded),
        ];)*
    };
}

range_types! {
    INT4 INT4RANGE INT4MULTIRANGE INT4 "int4range" "int4multirange";
    INT8 INT8RANGE INT8MULTIRANGE INT8 "int8range" "int8multirange";
    NUMERIC NUMRANGE NUMMULTIRANGE NUMERIC "numrange" "nummultirange";
    DATE DATERANGE DATEMULTIRANGE DATE "daterange" "datemultirange";
    TIMESTAMP TSRANGE TSMULTIRANGE TIMESTAMP "tsrange" "tsmultirange";
    TIMESTAMPTZ TSTZRANGE TSTZMULTIRANGE TIMESTAMPTZ "tstzrange" "tstzmultirange";
    USER_DEFINED ANYRANGE ANYMULTIRANGE ANYELEMENT;
}
