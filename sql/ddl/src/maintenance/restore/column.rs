//! The conversion of a row of `pg_stats` into the statistics of a column, within the bounds that ANALYZE keeps.

use alluvium_base::error::Result;
use alluvium_catalog::ColumnStatistics;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::framework::define::{array, float8, string};
use alluvium_types::text::parse;
use alluvium_types::{BaseType, DataType, Datum};

use super::arguments::{Arguments, invalid};
use crate::maintenance::analyze::{MAX_KEPT_BYTES, TARGET, needs_shape};

/// Replaces the parts of a column's statistics for which there are arguments. `rows` is the size of its table.
pub(super) fn restore(
    column: &mut ColumnStatistics,
    rows: f64,
    arguments: &mut Arguments<'_>,
    eval: &EvalContext,
) -> Result<()> {
    if let Some(share) = arguments.number("null_frac") {
        column.null_fraction = share.clamp(0.0, 1.0);
    }
    if let Some(bytes) = arguments.number("avg_width") {
        column.width_bytes = Some(bytes as u32);
    }
    if let Some(distinct) = arguments.number("n_distinct") {
        // A negative number is a share of the rows.
        column.distinct = if distinct < 0.0 { (-distinct.max(-1.0) * rows).round() } else { distinct };
    }
    if let Some(correlation) = arguments.number("correlation") {
        column.correlation = Some(correlation.clamp(-1.0, 1.0) as f32);
    }
    if needs_shape(column.data_type) {
        return Ok(());
    }
    for outcome in [restore_common(column, arguments, eval), restore_histogram(column, arguments, eval)] {
        match outcome {
            // A value is not valid for the column's type. Other errors, such as a cancellation, end the statement.
            Err(error) if matches!(&error.code()[..2], "0A" | "22" | "3F" | "42") => {
                arguments.problems.push(error.message().to_owned())
            }
            other => other?,
        }
    }
    Ok(())
}

fn restore_common(column: &mut ColumnStatistics, arguments: &Arguments<'_>, eval: &EvalContext) -> Result<()> {
    const VALUES: &str = "most_common_vals";
    const SHARES: &str = "most_common_freqs";
    let unpaired = |missing: &str, given: &str| {
        invalid(format!("argument \"{missing}\" must be specified when argument \"{given}\" is specified"))
    };
    let (list, shares) = match (arguments.get(VALUES), arguments.get(SHARES)) {
        (None, None) => return Ok(()),
        (Some(_), None) => return Err(unpaired(SHARES, VALUES)),
        (None, Some(_)) => return Err(unpaired(VALUES, SHARES)),
        (Some(list), Some(shares)) => (elements(list, VALUES, eval)?, &array(shares)?.elements),
    };
    let texts = &array(&list)?.elements;
    if texts.len() != shares.len() {
        return Err(invalid(format!("\"{VALUES}\" and \"{SHARES}\" differ in length")));
    }
    let mut common = Vec::new();
    for (text, share) in texts.iter().zip(shares).take(TARGET) {
        let share = float8(share)?.clamp(0.0, 1.0);
        common.extend(kept_value(text, column.data_type, eval)?.map(|value| (value, share)));
    }
    common.sort_by(|left, right| right.1.total_cmp(&left.1));
    column.common = common;
    Ok(())
}

fn restore_histogram(column: &mut ColumnStatistics, arguments: &Arguments<'_>, eval: &EvalContext) -> Result<()> {
    let Some(list) = arguments.get("histogram_bounds") else { return Ok(()) };
    let list = elements(list, "histogram_bounds", eval)?;
    let texts = &array(&list)?.elements;
    let kept = texts.len().min(TARGET + 1);
    let mut bounds = Vec::new();
    for at in 0..kept {
        bounds.extend(kept_value(&texts[at * (texts.len() - 1) / (kept - 1).max(1)], column.data_type, eval)?);
    }
    // PostgreSQL orders the bounds by the column's collation, and the planner needs them in byte order.
    bounds.sort();
    column.histogram = if bounds.first() == bounds.last() { Vec::new() } else { bounds };
    Ok(())
}

/// Splits the text of an array into an array of the texts of its elements.
fn elements(list: &Datum, name: &str, eval: &EvalContext) -> Result<Datum> {
    let texts = parse(string(list)?, DataType::array_of(BaseType::Text), eval)?;
    if array(&texts)?.elements.iter().any(Datum::is_null) {
        return Err(invalid(format!("\"{name}\" array must not contain null values")));
    }
    Ok(texts)
}

/// Parses a value, and returns it unless it is too wide. The constraints of a domain are not run, because another role may own them.
fn kept_value(text: &Datum, data_type: DataType, eval: &EvalContext) -> Result<Option<Datum>> {
    let value = parse(string(text)?, data_type.beneath(), &eval.without_code())?;
    Ok((value.heap_bytes() <= MAX_KEPT_BYTES).then_some(value))
}
