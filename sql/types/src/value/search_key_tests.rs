//! Tests of cross-type search keys: a search finds the same values as a comparison with each.

use super::{Place, SearchEnd, SearchFit, place, search_fit};
use crate::datetime::{When, parse_zone};
use crate::functions::{EvalContext, Overloads};
use crate::{DataType, Datum, text};

/// Whether a search for `column operator value` finds a row with `stored`.
fn finds(stored: &Datum, operator: &str, value: &Datum, column: DataType, eval: &EvalContext) -> bool {
    let end = match operator {
        "=" => SearchEnd::Equal,
        ">" | ">=" => SearchEnd::Lower,
        _ => SearchEnd::Upper,
    };
    let included = operator.ends_with('=');
    match place(value, column, end, eval) {
        Place::First => end == SearchEnd::Lower,
        Place::Last => end == SearchEnd::Upper,
        Place::At(at) => match end {
            SearchEnd::Equal => *stored == at,
            SearchEnd::Lower => *stored > at || included && *stored == at,
            SearchEnd::Upper => *stored < at || included && *stored == at,
        },
        Place::Above(at) => match end {
            SearchEnd::Equal => false,
            SearchEnd::Lower => *stored > at,
            SearchEnd::Upper => *stored <= at,
        },
        Place::Below(at) => match end {
            SearchEnd::Equal => false,
            SearchEnd::Lower => *stored >= at,
            SearchEnd::Upper => *stored < at,
        },
    }
}

#[test]
fn a_search_by_another_type_finds_what_the_comparison_is_true_for() {
    let whole = &["-9223372036854775808", "-2147483649", "-32769", "-1", "0", "1", "32767", "32768", "2147483648"];
    let broken = &["-1e30", "-32768.5", "-0.5", "0.0", "0.1", "1", "1.5", "32767.5", "1e30", "NaN", "infinity"];
    let days = &["-infinity", "2024-03-10", "2024-03-11", "2024-11-03", "infinity"];
    let moments =
        &["-infinity", "2024-03-10 00:00", "2024-03-10 02:30", "2024-03-10 03:30", "2024-11-03 01:30", "infinity"];
    let instants = &["2024-03-10 05:00+00", "2024-03-10 07:30+00", "2024-11-03 05:30+00", "2024-11-03 06:30+00"];
    let samples = |data_type: DataType| match data_type {
        DataType::INT2 | DataType::INT4 | DataType::INT8 => whole.as_slice(),
        DataType::DATE => days,
        DataType::TIMESTAMP => moments,
        DataType::TIMESTAMPTZ => instants,
        _ => broken,
    };
    let eval = EvalContext::detached().with_formats(crate::functions::Formats {
        time_zone: parse_zone("America/New_York", When::Utc(0)).unwrap(),
        ..Default::default()
    });
    let read = |data_type: DataType| {
        samples(data_type).iter().filter_map(|value| text::parse(value, data_type, &eval).ok()).collect::<Vec<_>>()
    };
    use DataType as T;
    let numbers = [T::INT2, T::INT4, T::INT8, T::FLOAT4, T::FLOAT8, T::NUMERIC];
    let clocks = [T::DATE, T::TIMESTAMP, T::TIMESTAMPTZ];
    let pairs = numbers.iter().flat_map(|a| numbers.iter().map(move |b| (*a, *b)));
    let mut checked = 0;
    for (column, other) in pairs.chain(clocks.iter().flat_map(|a| clocks.iter().map(move |b| (*a, *b)))) {
        let Some(fit) = search_fit(column, other) else { continue };
        for operator in ["=", "<", "<=", ">", ">="] {
            if fit == SearchFit::Loose && operator == "=" {
                continue;
            }
            let resolved = Overloads::builtin(operator).operator(Some(column), other).unwrap();
            let brought =
                |value: &Datum, from: DataType, to: DataType| crate::cast::cast(value, from, to, false, &eval).unwrap();
            for stored in read(column) {
                for value in read(other) {
                    let args = [brought(&stored, column, resolved.args[0]), brought(&value, other, resolved.args[1])];
                    let holds = matches!(resolved.function.call(&eval, &args, &resolved.args), Ok(Datum::Bool(true)));
                    let found = finds(&stored, operator, &value, column, &eval);
                    let right = if fit == SearchFit::Exact { found == holds } else { found || !holds };
                    assert!(right, "{stored:?} {operator} {value:?}: {holds}, found: {found}");
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 1_000, "{checked}");
}
