//! Byte strings: trimming and overlaying bytea, checksums, binary digits, and bytewise comparison of text.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::framework::define::{bytea, int4, int8, scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

const B: T = T::BYTEA;

macro_rules! signatures {
    (comparisons { $($symbol:literal $holds:ident)* } $($others:expr,)*) => {
        /// The signatures of the byte string functions.
        pub static FUNCTIONS: &[ScalarFunction] = &[
            $(
                scalar($symbol, &[T::TEXT; 2], T::BOOL, |_, args| Ok(Datum::Bool(args[0].compare(&args[1]).$holds()))).infix(),
                scalar($symbol, &[T::BPCHAR; 2], T::BOOL, |_, args| Ok(Datum::Bool(args[0].compare(&args[1]).$holds()))).infix(),
            )*
            $($others,)*
        ];
    };
}

signatures! {
    comparisons { "~<~" is_lt "~<=~" is_le "~>=~" is_ge "~>~" is_gt }
    scalar("btrim", &[B, B], B, |_, args| trim(args, true, true)),
    scalar("ltrim", &[B, B], B, |_, args| trim(args, true, false)),
    scalar("rtrim", &[B, B], B, |_, args| trim(args, false, true)),
    scalar("overlay", &[B, B, T::INT4], B, overlay),
    scalar("overlay", &[B, B, T::INT4, T::INT4], B, overlay),
    scalar("reverse", &[B], B, |_, args| Ok(Datum::Bytea(bytea(&args[0])?.iter().rev().copied().collect()))),
    scalar("set_bit", &[B, T::INT8, T::INT4], B, set_bit),
    scalar("bit_count", &[B], T::INT8, |_, args| {
        Ok(Datum::Int8(bytea(&args[0])?.iter().map(|byte| i64::from(byte.count_ones())).sum()))
    }),
    scalar("crc32", &[B], T::INT8, |_, args| Ok(Datum::Int8(i64::from(crc32fast::hash(bytea(&args[0])?))))),
    scalar("crc32c", &[B], T::INT8, |_, args| Ok(crc32c(bytea(&args[0])?))),
    scalar("to_bin", &[T::INT4], T::TEXT, |_, args| Ok(Datum::text(format!("{:b}", int4(&args[0])?)))),
    scalar("to_bin", &[T::INT8], T::TEXT, |_, args| Ok(Datum::text(format!("{:b}", int8(&args[0])?)))),
    scalar("to_oct", &[T::INT4], T::TEXT, |_, args| Ok(Datum::text(format!("{:o}", int4(&args[0])?)))),
    scalar("to_oct", &[T::INT8], T::TEXT, |_, args| Ok(Datum::text(format!("{:o}", int8(&args[0])?)))),
    scalar("convert", &[B, T::NAME, T::NAME], B, |_, args| {
        let text = super::binary_string::convert_from(bytea(&args[0])?, string(&args[1])?)?;
        super::binary_string::convert_to(string(&text)?, string(&args[2])?)
    }).stable(),
}

fn trim(args: &[Datum], start: bool, end: bool) -> Result<Datum> {
    let bytes = bytea(&args[0])?;
    let removed = bytea(&args[1])?;
    let first = if start { bytes.iter().take_while(|byte| removed.contains(byte)).count() } else { 0 };
    let behind = if end { bytes[first..].iter().rev().take_while(|byte| removed.contains(byte)).count() } else { 0 };
    Ok(Datum::Bytea(bytes.slice(first..bytes.len() - behind)))
}

fn overlay(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let bytes = bytea(&args[0])?;
    let placed = bytea(&args[1])?;
    let start = int8(&args[2])? - 1;
    if start < 0 {
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let length = args.get(3).map_or(Ok(placed.len() as i64), int8)?;
    let within = |at: i64| at.clamp(0, bytes.len() as i64) as usize;
    Ok(Datum::Bytea([&bytes[..within(start)], &placed[..], &bytes[within(start + length)..]].concat().into()))
}

fn set_bit(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let mut bytes = bytea(&args[0])?.to_vec();
    let index = int8(&args[1])?;
    let bit = int4(&args[2])?;
    let Some(at) = usize::try_from(index).ok().filter(|at| at / 8 < bytes.len()) else {
        return Err(super::binary_string::index_error(index, bytes.len() * 8));
    };
    if !matches!(bit, 0 | 1) {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"));
    }
    bytes[at / 8] = bytes[at / 8] & !(1 << (at % 8)) | (bit as u8) << (at % 8);
    Ok(Datum::Bytea(bytes.into()))
}

/// The reflected 32-bit cyclic redundancy check with Castagnoli's polynomial.
fn crc32c(bytes: &[u8]) -> Datum {
    const POLYNOMIAL: u32 = 0x82F6_3B78;
    let step = |sum: u32, _| sum >> 1 ^ POLYNOMIAL & (sum & 1).wrapping_neg();
    Datum::Int8(i64::from(!bytes.iter().fold(u32::MAX, |sum, byte| (0..8).fold(sum ^ u32::from(*byte), step))))
}
