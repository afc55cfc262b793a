//! OVERLAPS of periods that are given by a length or by times of day, arithmetic in a named zone, and AT LOCAL.

use alluvium_base::error::Result;

use super::{moment, overlaps};
use crate::cast::cast;
use crate::datetime::{
    When, add_interval, add_interval_in_zone, add_interval_to_time, calendar_zone, check_timestamp,
    require_one_meaning, timestamp_from_parts,
};
use crate::functions::framework::define::{interval, scalar, string, unexpected};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum, Interval};

macro_rules! signatures {
    (periods { $($start:ident),* } $($others:expr,)*) => {
        /// The signatures for OVERLAPS, for arithmetic in a named time zone, and for AT LOCAL.
        pub static FUNCTIONS: &[ScalarFunction] = &[
            $(
                scalar("overlaps", &[T::$start, T::INTERVAL, T::$start, T::INTERVAL], T::BOOL, with_lengths).nullable().in_zone(),
                scalar("overlaps", &[T::$start, T::$start, T::$start, T::INTERVAL], T::BOOL, with_lengths).nullable().in_zone(),
                scalar("overlaps", &[T::$start, T::INTERVAL, T::$start, T::$start], T::BOOL, with_lengths).nullable().in_zone(),
            )*
            $($others,)*
        ];
    };
}

signatures! {
    periods { TIME, TIMESTAMP, TIMESTAMPTZ }
    scalar("overlaps", &[T::TIME; 4], T::BOOL, |_, args| overlaps(args)).nullable(),
    scalar("overlaps", &[T::TIMETZ; 4], T::BOOL, |_, args| overlaps(args)).nullable(),
    scalar("date_add", &[T::TIMESTAMPTZ, T::INTERVAL, T::TEXT], T::TIMESTAMPTZ, |context, args| {
        shift(context, args, interval(&args[1])?)
    }),
    scalar("date_subtract", &[T::TIMESTAMPTZ, T::INTERVAL, T::TEXT], T::TIMESTAMPTZ, |context, args| {
        shift(context, args, &interval(&args[1])?.negated()?)
    }),
    scalar("date_subtract", &[T::TIMESTAMPTZ, T::INTERVAL], T::TIMESTAMPTZ, |context, args| {
        shift(context, args, &interval(&args[1])?.negated()?)
    }).stable(),
    scalar("timezone", &[T::TIMESTAMPTZ], T::TIMESTAMP, |context, args| {
        cast(&args[0], T::TIMESTAMPTZ, T::TIMESTAMP, true, context)
    }).stable(),
    scalar("timezone", &[T::TIMESTAMP], T::TIMESTAMPTZ, |context, args| {
        cast(&args[0], T::TIMESTAMP, T::TIMESTAMPTZ, true, context)
    }).stable(),
    scalar("timezone", &[T::TIMETZ], T::TIMETZ, |context, args| {
        let east = crate::datetime::offset_at(&context.time_zone(), context.transaction_timestamp_us);
        super::in_zone(&args[0], -i64::from(east))
    }).stable(),
    scalar("timestamptz", &[T::DATE, T::TIME], T::TIMESTAMPTZ, at_time).stable(),
    scalar("timestamptz", &[T::DATE, T::TIMETZ], T::TIMESTAMPTZ, at_time),
}

fn with_lengths(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let end = |start: &Datum, end: &Datum| -> Result<Datum> {
        let Datum::Interval(length) = end else { return Ok(end.clone()) };
        Ok(match start {
            Datum::Time(us) => Datum::Time(add_interval_to_time(*us, length)?),
            Datum::Timestamp(us) => Datum::Timestamp(add_interval(*us, length)?),
            Datum::Timestamptz(us) => Datum::Timestamptz(add_interval_in_zone(*us, length, &context.time_zone())?),
            _ => Datum::Null,
        })
    };
    overlaps(&[args[0].clone(), end(&args[0], &args[1])?, args[2].clone(), end(&args[2], &args[3])?])
}

/// Adds an interval in the zone that the third argument names, or else in the session's.
fn shift(context: &ValueContext, args: &[Datum], by: &Interval) -> Result<Datum> {
    let utc = moment(&args[0])?;
    let name = args.get(2).map(string).transpose()?;
    if let Some(name) = name {
        require_one_meaning(name, When::Utc(utc), context)?;
    }
    let named = name.map(calendar_zone).transpose()?;
    add_interval_in_zone(utc, by, named.as_ref().unwrap_or(&context.time_zone())).map(Datum::Timestamptz)
}

/// Combines a date with a time of day.
fn at_time(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    match (&args[0], &args[1]) {
        (Datum::Date(i32::MIN | i32::MAX), _) => moment(&args[0]).map(Datum::Timestamptz),
        (Datum::Date(days), Datum::Time(us)) => {
            let local = Datum::Timestamp(check_timestamp(timestamp_from_parts((*days).into(), *us))?);
            cast(&local, T::TIMESTAMP, T::TIMESTAMPTZ, true, context)
        }
        (Datum::Date(days), time @ Datum::Timetz(..)) => {
            check_timestamp(timestamp_from_parts((*days).into(), time.timetz_key().0)).map(Datum::Timestamptz)
        }
        (other, _) => Err(unexpected(other)),
    }
}
