//! Columns with and without odd values.

use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType as Sql, text};

use super::*;
use crate::columns::values::datum;

#[test]
fn a_column_has_the_narrowest_form_that_gives_its_values_back() {
    let money = Sql::NUMERIC.with_modifier(Numeric::modifier(12, 2));
    let huge = "9".repeat(60);
    let time = usual_form(Sql::TIMESTAMP);
    for (of, texts, form) in [
        (Sql::NUMERIC, &["1.50", "-0.25", "0.00"][..], DataType::Decimal128(18, 2)),
        (Sql::NUMERIC, &["1.50", "1.5", "0", "-128", "128", "-1e-300"], BYTES),
        (Sql::NUMERIC, &["-309485009821345068724781056", "309485009821345068724781056", &huge, "-Infinity"], BYTES),
        (money, &["1.50"], DataType::Decimal128(12, 2)),
        (money, &["1.50", "NaN", "2.00"], BYTES),
        (Sql::DATE, &["infinity", "-infinity", "5874897-12-31", "4713-01-01 BC"], DataType::Date32),
        (Sql::TIMESTAMP, &["infinity", "-infinity", "290000-01-01"], time),
        (Sql::TIMESTAMP, &["infinity", "294276-12-31"], BYTES),
        (Sql::UUID, &["ffffffff-0000-0000-0000-000000000001"], DataType::Decimal128(38, 0)),
        (Sql::BPCHAR, &["a  ", "a"], BYTES),
        (Sql::array_of(BaseType::Bytea), &["{}", "{NULL}", "[0:1]={a,b}"], BYTES),
        (Sql::NUMRANGE, &["empty", "[1.0,2)"], BYTES),
    ] {
        let parse = |value: &&str| text::parse(value, of, &EvalContext::detached()).unwrap();
        let values: Vec<Datum> = [Datum::Null].into_iter().chain(texts.iter().map(parse)).collect();
        let mut builder = ColumnBuilder::new(of);
        values.iter().for_each(|value| _ = builder.push(value).unwrap());
        let array = builder.finish();
        assert_eq!(*array.data_type(), form, "{texts:?}");
        let bytes = converted(&array, of, &BYTES).unwrap();
        for (row, value) in values.iter().enumerate() {
            assert!(
                [&array, &bytes].iter().all(|array| datum(array, row, of).unwrap().is_identical(value)),
                "{value:?}"
            );
        }
        assert_eq!(&narrowed(bytes, of), &array);
    }
}
