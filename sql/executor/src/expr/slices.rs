//! The functions that need only a part of a long value, which they read through its [`Reference`].

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::{FunctionRef, Intrinsic};
use alluvium_types::{DataType, Datum};

use crate::Context;
use crate::table::Reference;

/// Returns whether a function is `substring` with a length, or `left`.
pub(crate) fn is_slice(function: &FunctionRef) -> bool {
    matches!(
        (function.intrinsic(), function.args()),
        (Some(Intrinsic::Substring), [DataType::TEXT | DataType::BYTEA, DataType::INT4, DataType::INT4])
            | (Some(Intrinsic::Left), [DataType::TEXT, DataType::INT4])
    )
}

/// Calls a function that [`is_slice`] on a long value. `bounds` are its other arguments, none of which is NULL.
pub(super) fn slice_of(function: &FunctionRef, value: Reference<'_>, bounds: &[Datum], cx: &Context) -> Result<Datum> {
    let call = |value: Datum| function.call(cx.eval(), &[&[value], bounds].concat(), &[]);
    let (start, length) = match *bounds {
        [Datum::Int4(from), Datum::Int4(length @ 0..)] => (i64::from(from) - 1, length),
        [Datum::Int4(length @ 0..)] => (0, length),
        _ => return call(value.read(cx)?),
    };
    let [start, end] = [start, start + i64::from(length)].map(|position| position.max(0) as usize);
    if function.args()[0] == DataType::BYTEA {
        return Ok(Datum::Bytea(value.read_part(start..end, cx)?.into()));
    }
    // The place of a character is unknown until those before it have been counted.
    let beginning = value.read_part(0..end * char::MAX_LEN_UTF8, cx)?;
    match std::str::from_utf8(&beginning) {
        Ok(text) => call(Datum::text(text)),
        Err(error) if error.error_len().is_none() => {
            call(Datum::text(String::from_utf8_lossy(&beginning[..error.valid_up_to()])))
        }
        Err(_) => Err(SqlError::new(SqlState::DATA_CORRUPTED, "an out-of-line text is not UTF-8")),
    }
}
