//! Functions and operators of inet and cidr.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::ScalarFunction;
use super::framework::define::{int4, int8, scalar, unexpected};
use crate::{DataType as T, Datum, Inet};

fn inet(value: &Datum) -> Result<&Inet> {
    match value {
        Datum::Inet(value) => Ok(value),
        other => Err(unexpected(other)),
    }
}

fn datum(value: Inet) -> Result<Datum> {
    Ok(Datum::Inet(Arc::new(value)))
}

/// Returns the address with a prefix that covers all of its bits.
fn whole(value: &Inet) -> Inet {
    Inet { bits: value.width(), ..*value }
}

fn show(value: &Inet, always: bool) -> Datum {
    let mut out = String::new();
    value.format(always, &mut out);
    Datum::text(out)
}

/// Returns whether the network `inner` is contained in `outer`. With `strictly`, it must also be smaller.
fn within(inner: &Datum, outer: &Datum, strictly: bool) -> Result<Datum> {
    let inner = inet(inner)?;
    let outer = inet(outer)?;
    let smaller = if strictly { inner.bits > outer.bits } else { inner.bits >= outer.bits };
    Ok(Datum::Bool(smaller && inner.shares_prefix(outer, outer.bits)))
}

fn combine(args: &[Datum], with: fn(u128, u128) -> u128) -> Result<Datum> {
    let left = inet(&args[0])?;
    let right = inet(&args[1])?;
    if left.width() != right.width() {
        let message = "cannot AND inet values of different sizes";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    datum(Inet { bits: left.bits.max(right.bits), ..left.with_number(with(left.number(), right.number())) })
}

fn add(value: &Inet, offset: i128) -> Result<Datum> {
    let limit = if value.width() == 32 { u32::MAX.into() } else { u128::MAX };
    let moved = value.number().checked_add_signed(offset).filter(|number| *number <= limit);
    let out_of_range = || SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range");
    datum(value.with_number(moved.ok_or_else(out_of_range)?))
}

fn set_length(value: &Inet, length: i32) -> Result<Inet> {
    let bits = if length == -1 { Some(value.width()) } else { u8::try_from(length).ok() };
    match bits.filter(|bits| *bits <= value.width()) {
        Some(bits) => Ok(Inet { bits, ..*value }),
        None => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid mask length: {length}"))),
    }
}

/// Returns the smallest network that contains both networks.
fn merge(left: &Inet, right: &Inet) -> Result<Inet> {
    if left.width() != right.width() {
        let message = "cannot merge addresses from different families";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let common = (0..=left.bits.min(right.bits)).rev().find(|bits| left.shares_prefix(right, *bits));
    Ok(Inet { bits: common.unwrap_or(0), ..*left }.network())
}

/// The signatures of the functions and operators of `inet` and `cidr`.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("<<", &[T::INET, T::INET], T::BOOL, |_, args| within(&args[0], &args[1], true)).infix(),
    scalar("<<=", &[T::INET, T::INET], T::BOOL, |_, args| within(&args[0], &args[1], false)).infix(),
    scalar(">>", &[T::INET, T::INET], T::BOOL, |_, args| within(&args[1], &args[0], true)).infix(),
    scalar(">>=", &[T::INET, T::INET], T::BOOL, |_, args| within(&args[1], &args[0], false)).infix(),
    scalar("&&", &[T::INET, T::INET], T::BOOL, |_, args| {
        let left = inet(&args[0])?;
        let right = inet(&args[1])?;
        Ok(Datum::Bool(left.shares_prefix(right, left.bits.min(right.bits))))
    })
    .infix(),
    scalar("~", &[T::INET], T::INET, |_, args| {
        let value = inet(&args[0])?;
        datum(value.with_number(!value.number() & value.mask(value.width())))
    })
    .infix(),
    scalar("&", &[T::INET, T::INET], T::INET, |_, args| combine(args, |a, b| a & b)).infix(),
    scalar("|", &[T::INET, T::INET], T::INET, |_, args| combine(args, |a, b| a | b)).infix(),
    scalar("+", &[T::INET, T::INT8], T::INET, |_, args| add(inet(&args[0])?, int8(&args[1])?.into())).infix(),
    scalar("+", &[T::INT8, T::INET], T::INET, |_, args| add(inet(&args[1])?, int8(&args[0])?.into())).infix(),
    scalar("-", &[T::INET, T::INT8], T::INET, |_, args| add(inet(&args[0])?, -i128::from(int8(&args[1])?))).infix(),
    scalar("-", &[T::INET, T::INET], T::INT8, |_, args| {
        let left = inet(&args[0])?;
        let right = inet(&args[1])?;
        if left.width() != right.width() {
            let message = "cannot subtract inet values of different sizes";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let out_of_range = || SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range");
        let difference = left.number().wrapping_sub(right.number()) as i128;
        i64::try_from(difference).map(Datum::Int8).map_err(|_| out_of_range())
    })
    .infix(),
    scalar("abbrev", &[T::CIDR], T::TEXT, |_, args| {
        let value = inet(&args[0])?;
        let octets = usize::from(value.bits.div_ceil(8)).max(1);
        Ok(match value.address {
            core::net::IpAddr::V4(address) => {
                let shown: Vec<String> = address.octets()[..octets].iter().map(u8::to_string).collect();
                Datum::text(format!("{}/{}", shown.join("."), value.bits))
            }
            core::net::IpAddr::V6(_) => show(value, true),
        })
    }),
    scalar("abbrev", &[T::INET], T::TEXT, |_, args| Ok(show(inet(&args[0])?, false))),
    scalar("broadcast", &[T::INET], T::INET, |_, args| {
        let value = inet(&args[0])?;
        datum(value.with_number(value.number() | value.mask(value.width()) ^ value.mask(value.bits)))
    }),
    scalar("family", &[T::INET], T::INT4, |_, args| Ok(Datum::Int4(if inet(&args[0])?.width() == 32 { 4 } else { 6 }))),
    scalar("host", &[T::INET], T::TEXT, |_, args| Ok(show(&whole(inet(&args[0])?), false))),
    scalar("hostmask", &[T::INET], T::INET, |_, args| {
        let value = inet(&args[0])?;
        datum(whole(value).with_number(value.mask(value.width()) ^ value.mask(value.bits)))
    }),
    scalar("netmask", &[T::INET], T::INET, |_, args| {
        let value = inet(&args[0])?;
        datum(whole(value).with_number(value.mask(value.bits)))
    }),
    scalar("masklen", &[T::INET], T::INT4, |_, args| Ok(Datum::Int4(inet(&args[0])?.bits.into()))),
    scalar("network", &[T::INET], T::CIDR, |_, args| datum(inet(&args[0])?.network())),
    scalar("set_masklen", &[T::INET, T::INT4], T::INET, |_, args| datum(set_length(inet(&args[0])?, int4(&args[1])?)?)),
    scalar("set_masklen", &[T::CIDR, T::INT4], T::CIDR, |_, args| {
        datum(set_length(inet(&args[0])?, int4(&args[1])?)?.network())
    }),
    scalar("text", &[T::INET], T::TEXT, |_, args| Ok(show(inet(&args[0])?, true))),
    scalar("inet_same_family", &[T::INET, T::INET], T::BOOL, |_, args| {
        Ok(Datum::Bool(inet(&args[0])?.width() == inet(&args[1])?.width()))
    }),
    scalar("inet_merge", &[T::INET, T::INET], T::CIDR, |_, args| datum(merge(inet(&args[0])?, inet(&args[1])?)?)),
];
