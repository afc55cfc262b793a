//! The output of common types needs no allocation.

use alluvium_planner::plan::OutputColumn;
use alluvium_types::functions::FunctionRef;
use alluvium_types::functions::framework::registry::all_scalars;
use alluvium_types::{DataType, cast, text};

use super::allocations::allocations_of;
use super::bed::eval_context;
use crate::copy::{CopyOptions, CopyOut};

#[test]
fn output_allocates_only_for_a_long_result() {
    let eval = eval_context();
    let to_json = FunctionRef::builtin(all_scalars().find(|function| function.name == "to_json").unwrap());
    for (data_type, shown) in [
        (DataType::BOOL, "t"),
        (DataType::INT8, "-9223372036854775808"),
        (DataType::FLOAT4, "0.001"),
        (DataType::FLOAT8, "9.999999999999999e+22"),
        (DataType::NUMERIC, "-12345678901234567890123.450"),
        (DataType::TEXT, "a-é"),
        (DataType::UUID, "ff000000-0000-0000-0000-000000000001"),
        (DataType::DATE, "0044-03-15 BC"),
        (DataType::TIME, "04:05:06.007"),
        (DataType::TIMESTAMPTZ, "12020-02-02 10:00:00.5+00"),
        (DataType::BYTEA, "\\x00ff"),
        (DataType::JSONB, r#"{"a": [1, "b"]}"#),
    ] {
        let row = [text::parse(shown, data_type, &eval).unwrap()];
        let mut options = CopyOptions::of(&[], false).unwrap();
        options.delimiter = b'-';
        let mut copy = CopyOut::new(&[OutputColumn::new("c", data_type)], options).unwrap();
        let mut out = Vec::with_capacity(256);
        eval.scratch.lend(|text| text.reserve(256));
        let allocations = allocations_of(|| {
            text::encode(&row[0], data_type, eval.encoding, &eval, &mut out).unwrap();
            copy.row(&row, &eval, &mut out).unwrap();
        });
        let escaped = shown.replace('\\', "\\\\").replace('-', "\\-");
        assert_eq!((String::from_utf8(out).unwrap(), allocations), (format!("{shown}{escaped}\n"), 0));

        let convert = || {
            cast::cast(&row[0], data_type, DataType::TEXT, true, &eval).unwrap();
            to_json.call(&eval, &row, &[data_type]).unwrap();
        };
        convert();
        // A long result is not inline, and the text of a bytea is escaped from a second string.
        let allowed = if shown.len() > 24 { 2 } else { usize::from(data_type == DataType::BYTEA) };
        assert!(allocations_of(convert) <= allowed, "{shown}");
    }
}
