//! Functions and operators of bit and bit varying.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::aggregates::aggregate;
use crate::functions::framework::define::{int4, scalar, unexpected};
use crate::functions::{AggregateFunction, AggregateState, ScalarFunction, ValueContext};
use crate::{BitString, DataType as T, Datum};

fn bits(value: &Datum) -> Result<&BitString> {
    match value {
        Datum::Bits(bits) => Ok(bits),
        other => Err(unexpected(other)),
    }
}

fn datum(value: BitString) -> Result<Datum> {
    Ok(Datum::Bits(Arc::new(value)))
}

fn combine(args: &[Datum], name: &str, with: fn(bool, bool) -> bool) -> Result<Datum> {
    let left = bits(&args[0])?;
    let right = bits(&args[1])?;
    if left.len() != right.len() {
        let message = format!("cannot {name} bit strings of different sizes");
        return Err(SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message));
    }
    datum(BitString::collect(left.bits().zip(right.bits()).map(|(a, b)| with(a, b)))?)
}

/// The bitwise aggregates of bit strings.
pub const AGGREGATES: &[AggregateFunction] = &[
    aggregate("bit_and", &[T::BIT], T::BIT, || {
        Box::new(Combined { so_far: Datum::Null, name: "AND", with: |a, b| a & b })
    }),
    aggregate("bit_or", &[T::BIT], T::BIT, || {
        Box::new(Combined { so_far: Datum::Null, name: "OR", with: |a, b| a | b })
    }),
    aggregate("bit_xor", &[T::BIT], T::BIT, || {
        Box::new(Combined { so_far: Datum::Null, name: "XOR", with: |a, b| a ^ b })
    }),
];

/// The state of a bitwise aggregate.
struct Combined {
    so_far: Datum,
    /// The operation's name in messages.
    name: &'static str,
    with: fn(bool, bool) -> bool,
}

impl AggregateState for Combined {
    fn update(&mut self, _: &ValueContext, args: &[Datum]) -> Result<()> {
        if self.so_far.is_null() {
            self.so_far.clone_from(&args[0]);
        } else if !args[0].is_null() {
            self.so_far = combine(&[self.so_far.clone(), args[0].clone()], self.name, self.with)?;
        }
        Ok(())
    }

    fn finish(&mut self, _: &ValueContext) -> Result<Datum> {
        Ok(self.so_far.clone())
    }

    fn resumable(&self) -> bool {
        true
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + if let Datum::Bits(value) = &self.so_far { value.len() as usize / 8 } else { 0 }
    }
}

/// Moves the bits to the left, or to the right by a negative number; the length stays.
fn shift(value: &BitString, by: i64) -> Result<Datum> {
    let length = i64::from(value.len());
    let bit = |at: i64| (0..length).contains(&(at + by)) && value.get((at + by) as u32);
    datum(BitString::collect((0..length).map(bit))?)
}

/// Returns a substring of a bit string. The start position counts from 1, and positions outside the string are ignored.
fn part(args: &[Datum]) -> Result<Datum> {
    let value = bits(&args[0])?;
    let start = i64::from(int4(&args[1])?);
    let end = match args.get(2) {
        None => i64::from(value.len()),
        Some(length) => match i64::from(int4(length)?) {
            ..0 => return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed")),
            length => start - 1 + length,
        },
    };
    datum(value.part((start - 1).max(0) as u32, end.clamp(0, value.len().into()) as u32))
}

fn place(value: &BitString, at: i32) -> Result<u32> {
    match u32::try_from(at).ok().filter(|at| *at < value.len()) {
        Some(at) => Ok(at),
        None => {
            let message = format!("bit index {at} out of valid range (0..{})", i64::from(value.len()) - 1);
            Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message))
        }
    }
}

fn join(parts: &[&BitString]) -> Result<Datum> {
    datum(BitString::collect(parts.iter().flat_map(|part| part.bits()))?)
}

fn overlay(args: &[Datum]) -> Result<Datum> {
    let value = bits(&args[0])?;
    let new = bits(&args[1])?;
    let start = int4(&args[2])?;
    let length = args.get(3).map_or(Ok(new.len() as i32), int4)?;
    if start <= 0 {
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let after = (i64::from(start) - 1 + i64::from(length)).clamp(0, value.len().into()) as u32;
    join(&[&value.part(0, start as u32 - 1), new, &value.part(after, value.len())])
}

fn position(value: &BitString, wanted: &BitString) -> Result<i32> {
    for at in value.len().checked_sub(wanted.len()).into_iter().flat_map(|last| 0..=last) {
        alluvium_base::supervision::poll()?;
        if wanted.bits().enumerate().all(|(i, bit)| value.get(at + i as u32) == bit) {
            return Ok(at as i32 + 1);
        }
    }
    Ok(0)
}

/// The signatures of the functions and operators of bit strings.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("&", &[T::BIT, T::BIT], T::BIT, |_, args| combine(args, "AND", |a, b| a & b)).infix(),
    scalar("|", &[T::BIT, T::BIT], T::BIT, |_, args| combine(args, "OR", |a, b| a | b)).infix(),
    scalar("#", &[T::BIT, T::BIT], T::BIT, |_, args| combine(args, "XOR", |a, b| a ^ b)).infix(),
    scalar("~", &[T::BIT], T::BIT, |_, args| datum(BitString::collect(bits(&args[0])?.bits().map(|bit| !bit))?))
        .infix(),
    scalar("<<", &[T::BIT, T::INT4], T::BIT, |_, args| shift(bits(&args[0])?, int4(&args[1])?.into())).infix(),
    scalar(">>", &[T::BIT, T::INT4], T::BIT, |_, args| shift(bits(&args[0])?, -i64::from(int4(&args[1])?))).infix(),
    scalar("||", &[T::VARBIT, T::VARBIT], T::VARBIT, |_, args| join(&[bits(&args[0])?, bits(&args[1])?])).infix(),
    scalar("length", &[T::BIT], T::INT4, |_, args| Ok(Datum::Int4(bits(&args[0])?.len() as i32))),
    scalar("bit_length", &[T::BIT], T::INT4, |_, args| Ok(Datum::Int4(bits(&args[0])?.len() as i32))),
    scalar("octet_length", &[T::BIT], T::INT4, |_, args| Ok(Datum::Int4(bits(&args[0])?.bytes().len() as i32))),
    scalar("bit_count", &[T::BIT], T::INT8, |_, args| {
        Ok(Datum::Int8(bits(&args[0])?.bits().filter(|bit| *bit).count() as i64))
    }),
    scalar("substring", &[T::BIT, T::INT4], T::BIT, |_, args| part(args)),
    scalar("substring", &[T::BIT, T::INT4, T::INT4], T::BIT, |_, args| part(args)),
    scalar("overlay", &[T::BIT, T::BIT, T::INT4], T::BIT, |_, args| overlay(args)),
    scalar("overlay", &[T::BIT, T::BIT, T::INT4, T::INT4], T::BIT, |_, args| overlay(args)),
    scalar("position", &[T::BIT, T::BIT], T::INT4, |_, args| {
        // Unlike a text, an empty bit string is found nowhere in an empty one.
        let whole = bits(&args[0])?;
        let part = bits(&args[1])?;
        Ok(Datum::Int4(if whole.is_empty() { 0 } else { position(whole, part)? }))
    }),
    scalar("get_bit", &[T::BIT, T::INT4], T::INT4, |_, args| {
        let value = bits(&args[0])?;
        Ok(Datum::Int4(value.get(place(value, int4(&args[1])?)?).into()))
    }),
    scalar("set_bit", &[T::BIT, T::INT4, T::INT4], T::BIT, |_, args| {
        let value = bits(&args[0])?;
        let new = int4(&args[2])?;
        let at = place(value, int4(&args[1])?)?;
        if !matches!(new, 0 | 1) {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"));
        }
        datum(BitString::collect((0..value.len()).map(|i| if i == at { new == 1 } else { value.get(i) }))?)
    }),
];
