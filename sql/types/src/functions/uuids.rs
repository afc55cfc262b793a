//! UUIDs of versions 4 and 7 (RFC 9562).

use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};

use super::datetime::UNIX_EPOCH_SHIFT_US;
use super::framework::define::{interval, scalar, unexpected};
use super::{ScalarFunction, ValueContext};
use crate::datetime::{SECOND_US, add_interval_in_zone};
use crate::{DataType as T, Datum};

/// The signatures of the UUID functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("gen_random_uuid", &[], T::UUID, |_, _| Ok(Datum::Uuid(version_4()))).volatile(),
    scalar("uuidv4", &[], T::UUID, |_, _| Ok(Datum::Uuid(version_4()))).volatile(),
    scalar("uuidv7", &[], T::UUID, version_7).volatile(),
    scalar("uuidv7", &[T::INTERVAL], T::UUID, version_7).volatile(),
    scalar("uuid_extract_version", &[T::UUID], T::INT2, |_, args| {
        Ok(versioned(&args[0])?.map_or(Datum::Null, |(version, _)| Datum::Int2(version.into())))
    }),
    scalar("uuid_extract_timestamp", &[T::UUID], T::TIMESTAMPTZ, |_, args| {
        Ok(match versioned(&args[0])? {
            Some((1, high)) => {
                let ticks = (high & 0xFFF) << 48 | (high >> 16 & 0xFFFF) << 32 | high >> 32;
                Datum::Timestamptz(ticks as i64 / 10 - GREGORIAN_TO_UNIX_US - UNIX_EPOCH_SHIFT_US)
            }
            Some((7, high)) => Datum::Timestamptz((high >> 16) as i64 * 1000 - UNIX_EPOCH_SHIFT_US),
            _ => Datum::Null,
        })
    }),
];

/// Microseconds from 1582-10-15, where the clock of version 1 begins, to 1970.
const GREGORIAN_TO_UNIX_US: i64 = 12_219_292_800 * SECOND_US;

/// The steps that the twelve bits after the version divide a millisecond into.
const STEPS_PER_MS: i64 = 4096;

#[expect(clippy::disallowed_methods, reason = "these UUIDs are random by definition")]
fn version_4() -> [u8; 16] {
    uuid::Uuid::new_v4().into_bytes()
}

/// Returns the version and the first eight bytes of a UUID. Returns `None` for a variant that has no version.
fn versioned(value: &Datum) -> Result<Option<(u8, u64)>> {
    let Datum::Uuid(bytes) = value else { return Err(unexpected(value)) };
    Ok((bytes[8] >> 6 == 2).then(|| (bytes[6] >> 4, (u128::from_be_bytes(*bytes) >> 64) as u64)))
}

/// Generates a version 7 UUID. The UUIDs of one process increase, even if the clock stands still or goes back.
fn version_7(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    static LAST_STEP: AtomicI64 = AtomicI64::new(0);
    let steps = |us: i64| (i128::from(us) * i128::from(STEPS_PER_MS)).div_euclid(1000);
    let now_us = (context.clock)();
    let now = steps(now_us + UNIX_EPOCH_SHIFT_US) as i64;
    LAST_STEP.fetch_max(now, Ordering::Relaxed);
    let mut step = i128::from(LAST_STEP.fetch_add(1, Ordering::Relaxed));
    if let Some(shift) = args.first() {
        step += steps(add_interval_in_zone(now_us, interval(shift)?, &context.time_zone())?) - steps(now_us);
    }
    let Some(step) = u64::try_from(step).ok().filter(|step| step >> 60 == 0) else {
        return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range for UUID version 7"));
    };
    let mut bytes = version_4();
    bytes[..8].copy_from_slice(&(step >> 12 << 16 | 0x7000 | step & 0xFFF).to_be_bytes());
    Ok(Datum::Uuid(bytes))
}
