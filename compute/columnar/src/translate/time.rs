//! Functions, arithmetic and casts of dates and timestamps.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::Expr;
use alluvium_types::datetime::{
    DAY_US, HOUR_US, MINUTE_US, SECOND_US, When, is_always_utc, local_from_utc, parse_zone, utc_from_local,
};
use alluvium_types::functions::{EvalContext, FunctionRef, Intrinsic, unit_name};
use alluvium_types::{BaseType, Datum, Interval};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::CaseExpr;

use super::expression::{exprs_of, joined};
use super::forms::Operand;
use super::{Output, Physical, Translator, untranslated};
use crate::expressions::function::number;
use crate::expressions::function::time::{self, DayCache, EPOCH_US, Shift, TIMESTAMP, in_range};

/// Units whose fields and truncations depend only on the day.
const DAY_UNITS: [&str; 8] = ["day", "week", "month", "quarter", "year", "decade", "century", "millennium"];
/// The fields besides `DAY_UNITS` that depend only on the day.
const DAY_FIELDS: [&str; 4] = ["dow", "isodow", "doy", "isoyear"];

/// The conversions between UTC and local time for one time zone.
struct Zone {
    /// A name that distinguishes the zone from the other zones of a query.
    name: String,
    to_local: Shift,
    to_utc: Shift,
}

impl Zone {
    fn utc() -> Zone {
        Zone { name: "UTC".to_owned(), to_local: Shift::none(), to_utc: Shift::none() }
    }

    fn of_session(eval: &EvalContext) -> Zone {
        if is_always_utc(&eval.time_zone()) {
            return Zone::utc();
        }
        let zone = eval.time_zone().into_owned();
        let again = eval.time_zone().into_owned();
        Zone {
            name: "the session's zone".to_owned(),
            to_local: Shift::new(move |us| Some(local_from_utc(&zone, us))),
            to_utc: Shift::new(move |us| Some(utc_from_local(&again, us))),
        }
    }

    /// Returns the conversions of a named time zone. The name is looked up for each day, because the meaning of an
    /// abbreviation changes over time.
    fn named(name: &str) -> Zone {
        let zone = name.to_owned();
        let again = name.to_owned();
        Zone {
            name: format!("zone {name}"),
            to_local: Shift::new(move |us| Some(local_from_utc(&parse_zone(&zone, When::Utc(us)).ok()?, us))),
            to_utc: Shift::new(move |us| Some(utc_from_local(&parse_zone(&again, When::Local(us)).ok()?, us))),
        }
    }

    fn local(self, timestamp: Physical) -> Physical {
        time::mapped(format!("to {}", self.name), timestamp, move |us| self.to_local.apply(us))
    }

    fn universal(self, timestamp: Physical) -> Physical {
        time::mapped(format!("from {}", self.name), timestamp, move |us| self.to_utc.apply(us))
    }
}

/// Returns a function that calls the row engine's `extract`, `date_part` or `date_trunc` on a local time, caching the
/// result by day. A truncated time is returned as its day number.
fn by_days(function: &FunctionRef, unit: &str) -> impl Fn(i64) -> Option<i32> + Send + Sync + use<> {
    let function = function.clone();
    let unit = Datum::text(unit);
    let days = DayCache::default();
    let eval = EvalContext::detached();
    move |us| {
        days.get(us, |midnight| {
            let args = [unit.clone(), Datum::Timestamp(midnight), Datum::text("UTC")];
            match function.call(&eval, &args[..function.args().len()], &[]).ok()? {
                Datum::Numeric(field) => field.to_i64()?.try_into().ok(),
                Datum::Float8(field) => Some(field as i32),
                Datum::Timestamp(us) | Datum::Timestamptz(us) => (us / DAY_US).try_into().ok(),
                _ => None,
            }
        })
    }
}

fn truncated(function: &FunctionRef, unit: &str, timestamp: Physical, zone: Zone) -> Option<Physical> {
    let name = format!("{unit} in {}", zone.name);
    let size = match unit {
        "hour" => HOUR_US,
        "minute" => MINUTE_US,
        "second" => SECOND_US,
        _ if DAY_UNITS.contains(&unit) => {
            let first_day = by_days(function, unit);
            let first = move |us| zone.to_utc.apply(i64::from(first_day(zone.to_local.apply(us)?)?) * DAY_US);
            return Some(time::mapped(name, timestamp, first));
        }
        _ => return None,
    };
    // Below a day the offset stays, so that a repeated hour stays itself.
    Some(time::mapped(name, timestamp, move |us| Some(us - zone.to_local.apply(us)?.rem_euclid(size))))
}

/// The length of an interval without months, in microseconds.
fn length(interval: &Interval) -> Option<i64> {
    let days = i64::from(interval.days).checked_mul(DAY_US).filter(|_| interval.months == 0)?;
    days.checked_add(interval.microseconds)
}

/// Whether an expression calls `extract` or `date_part`.
pub(super) fn has_field(expr: &Expr) -> bool {
    let mut found = matches!(expr, Expr::Call { function, .. }
        if matches!(function.intrinsic(), Some(Intrinsic::Extract | Intrinsic::DatePart)));
    expr.for_each_child(&mut |child| found = found || has_field(child));
    found
}

impl Translator<'_> {
    /// Returns the time zone in which the fields of a value are interpreted.
    fn zone_of(&self, value: &Operand) -> Zone {
        if value.of.base == BaseType::Timestamptz { Zone::of_session(&self.eval()) } else { Zone::utc() }
    }

    fn known_text(&self, expr: &Expr) -> Option<String> {
        self.known(expr)?.as_str().map(str::to_owned)
    }

    /// A function of a timestamp whose other arguments are constant, if there is a kernel for it. The timestamp comes second in all.
    pub(super) fn time_function(
        &self,
        function: &FunctionRef,
        args: &[Expr],
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Option<Physical>> {
        let (Some(intrinsic), [first, value, ..]) = (function.intrinsic(), args) else { return Ok(None) };
        let unit = self.known_text(first).map(|unit| unit_name(&unit)).unwrap_or_default();
        if !matches!(intrinsic, Intrinsic::Extract | Intrinsic::DatePart) {
            let value = self.operand(value, outputs, schema)?;
            return Ok((value.form == TIMESTAMP).then(|| self.mapped_time(function, &unit, value, args)).flatten());
        }
        let (times, field) = match value {
            Expr::Call { function: inner, args: both, .. }
                if unit == "epoch"
                    && inner.intrinsic() == Some(Intrinsic::Subtract)
                    && both
                        .iter()
                        .all(|arg| matches!(arg.data_type().base, BaseType::Timestamp | BaseType::Timestamptz)) =>
            {
                let both = self.operands(both, outputs, schema)?;
                let times = exprs_of(&both);
                (times.clone(), both.iter().all(|time| time.form == TIMESTAMP).then(|| time::seconds_between(times)))
            }
            _ => {
                let value = self.operand(value, outputs, schema)?;
                (vec![value.expr.clone()], self.field(function, &unit, value))
            }
        };
        let Some(field) = field else { return Ok(None) };
        let (field, data_type) = match intrinsic {
            Intrinsic::DatePart => (number::to_float(field), alluvium_types::DataType::FLOAT8),
            _ if self.reads_odd_times => (number::to_bytes(field), alluvium_types::DataType::NUMERIC),
            _ => return Ok(Some(field)),
        };
        if !self.reads_odd_times {
            return Ok(Some(field));
        }
        // The row engine computes the odd rows only. Their fields may be infinite.
        let call = Expr::Call { function: function.clone(), args: args.to_vec(), data_type };
        let is_odd = joined(times.into_iter().map(time::is_odd).collect(), Operator::Or)?;
        let branches = vec![(is_odd, self.by_rows(&call, outputs, schema)?)];
        Ok(Some(Arc::new(CaseExpr::try_new(None, branches, Some(field)).map_err(untranslated)?)))
    }

    /// `date_trunc`, `date_bin` or AT TIME ZONE.
    fn mapped_time(&self, function: &FunctionRef, unit: &str, value: Operand, args: &[Expr]) -> Option<Physical> {
        match (function.intrinsic()?, args) {
            (Intrinsic::DateTruncate, [_, _]) => truncated(function, unit, value.expr.clone(), self.zone_of(&value)),
            (Intrinsic::DateTruncate, [_, _, zone]) => {
                // Abbreviations do not mean here what they mean to AT TIME ZONE: the row engine computes them.
                let name = self.known_text(zone)?;
                parse_zone(&name, When::Utc(0)).ok()?.iana_name()?;
                truncated(function, unit, value.expr, Zone::named(&name))
            }
            (Intrinsic::AtTimeZone, [zone, _]) => {
                let name = self.known_text(zone).filter(|name| parse_zone(name, When::Utc(0)).is_ok())?;
                Some(match value.of.base {
                    BaseType::Timestamptz => Zone::named(&name).local(value.expr),
                    _ => Zone::named(&name).universal(value.expr),
                })
            }
            (Intrinsic::DateBin, [stride, _, origin]) => {
                let (Datum::Interval(stride), Datum::Timestamp(origin) | Datum::Timestamptz(origin)) =
                    (self.known(stride)?, self.known(origin)?)
                else {
                    return None;
                };
                let size = length(&stride).filter(|size| *size > 0)?;
                let origin = in_range(origin)?;
                let start = move |us: i64| us.checked_sub((us - origin).rem_euclid(size));
                Some(time::mapped(format!("bins of {size} from {origin}"), value.expr, start))
            }
            _ => None,
        }
    }

    /// Builds an expression that extracts the date or time field `unit` as a `numeric`.
    fn field(&self, function: &FunctionRef, unit: &str, value: Operand) -> Option<Physical> {
        let zone = self.zone_of(&value);
        let name = format!("field {unit} in {}", zone.name);
        let timestamp = match value.form {
            DataType::Date32 => time::midnight(value.expr),
            _ if value.form == TIMESTAMP => value.expr,
            _ => return None,
        };
        let local = move |us| zone.to_local.apply(us);
        Some(match unit {
            _ if DAY_UNITS.contains(&unit) || DAY_FIELDS.contains(&unit) => {
                let of_day = by_days(function, unit);
                time::field(name, timestamp, move |us| of_day(local(us)?))
            }
            _ if value.of.base == BaseType::Date => return None,
            "hour" => time::field(name, timestamp, move |us| Some((local(us)?.rem_euclid(DAY_US) / HOUR_US) as i32)),
            "minute" => {
                time::field(name, timestamp, move |us| Some((local(us)?.rem_euclid(HOUR_US) / MINUTE_US) as i32))
            }
            "epoch" => time::seconds("epoch", timestamp, |us| us + EPOCH_US),
            _ => return None,
        })
    }

    /// `+` or `-` of a date and days, of two dates, or of a timestamp and a constant interval, which is `second`.
    pub(super) fn time_arithmetic(
        &self,
        operator: Intrinsic,
        [left, right]: [&Operand; 2],
        second: &Expr,
    ) -> Option<Physical> {
        let sign = match operator {
            Intrinsic::Add => 1,
            Intrinsic::Subtract => -1,
            _ => return None,
        };
        let both = vec![left.expr.clone(), right.expr.clone()];
        match (&left.form, &right.form) {
            (DataType::Date32, DataType::Int32) if right.is_integer() => Some(time::add_days(both, sign)),
            (DataType::Date32, DataType::Date32) if sign < 0 => Some(time::days_between(both)),
            (DataType::Timestamp(..), _) => {
                let Datum::Interval(interval) = self.known(second)? else { return None };
                let days = length(&Interval { microseconds: 0, ..interval })?.checked_mul(sign)?;
                let rest = interval.microseconds.checked_mul(sign)?;
                let zone = self.zone_of(left);
                // Days are added to the local time.
                Some(time::mapped(format!("plus {days} and {rest} in {}", zone.name), left.expr.clone(), move |us| {
                    let us = match days {
                        0 => us,
                        _ => in_range(zone.to_utc.apply(in_range(zone.to_local.apply(us)?.checked_add(days)?)?)?)?,
                    };
                    us.checked_add(rest)
                }))
            }
            _ => None,
        }
    }

    pub(super) fn time_cast(&self, value: Operand, to: BaseType) -> Option<Physical> {
        let zone = || Zone::of_session(&self.eval());
        let local = match value.of.base {
            BaseType::Date if value.form == DataType::Date32 && to != BaseType::Date => time::midnight(value.expr),
            BaseType::Timestamp if value.form == TIMESTAMP => value.expr,
            BaseType::Timestamptz if value.form == TIMESTAMP && to != BaseType::Timestamptz => zone().local(value.expr),
            _ => return None,
        };
        match to {
            BaseType::Date => Some(time::date_of(local)),
            BaseType::Timestamp => Some(local),
            BaseType::Timestamptz => Some(zone().universal(local)),
            _ => None,
        }
    }
}
