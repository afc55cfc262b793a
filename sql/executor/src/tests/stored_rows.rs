//! Filters on stored rows agree with the evaluation of decoded rows, and a scanned row needs no allocation.

use std::sync::Arc;

use alluvium_base::store::IsolationLevel;
use alluvium_catalog::testing::superuser_context;
use alluvium_catalog::{Column, Table};
use alluvium_planner::plan::{Expr, Node};
use alluvium_types::functions::FunctionRef;
use alluvium_types::functions::framework::registry::operators;
use alluvium_types::{DataType, Datum, Interval, Numeric, Row, text};

use super::allocations::allocations_of;
use super::bed::*;
use crate::{Execution, Prepared};

const NUMERICS: &str = "0|1.5|1.50|-1.28|-300|9223372036854775807|-9223372036854775809|1e-25|1e-300|NaN";
const FLOATS: &str = "0|-0|1.5|-2|1e308|1e-300|Infinity|NaN";
const TEXTS: &str = "|a|ab|ba|é|a%|%a|%é%|%|a_|a\\%|a string that is too long to be inline";

/// Parses values that are separated by `|`, and adds NULL.
fn samples(data_type: DataType, list: &str) -> Vec<Datum> {
    let eval = superuser_context(None);
    list.split('|').map(|value| text::parse(value, data_type, &eval).unwrap()).chain([Datum::Null]).collect()
}

fn operator(symbol: &str, of: DataType) -> FunctionRef {
    operators(symbol).iter().find(|function| function.args() == [of, of]).unwrap().clone()
}

fn apply(symbol: &str, left: &Expr, right: &Expr) -> Expr {
    let data_type = if "+-*/%".contains(symbol) { left.data_type() } else { DataType::BOOL };
    Expr::Call { function: operator(symbol, left.data_type()), args: vec![left.clone(), right.clone()], data_type }
}

/// Creates a table with a key and every pair of the values. Returns the table and its rows.
fn pairs(bed: &Bed, of: DataType, values: &[Datum]) -> (Arc<Table>, Vec<Row>) {
    let table = bed.typed_table("t", &[DataType::INT4, of, of], &[0], &[]);
    let pairs = values.iter().flat_map(|a| values.iter().map(move |b| (a.clone(), b.clone())));
    let rows: Vec<_> = pairs.zip(0..).map(|((a, b), key)| vec![Datum::Int4(key), a, b]).collect();
    bed.fill(&table, &rows);
    (table, rows)
}

/// Asserts that a filter gives the same rows or the same error in a scan as above the decoded rows.
fn check(bed: &Bed, table: &Arc<Table>, rows: &[Row], predicate: Expr) {
    let outcome = |plan| bed.run(plan).map(|(rows, _)| rows).map_err(|error| error.state());
    let plain = Node::Filter { input: Box::new(values(rows)), predicate: predicate.clone() };
    let expected = outcome(plan(plain, table.columns.len()));
    assert_eq!(outcome(seq_scan(table, Some(predicate.clone()))), expected, "{predicate:?}");
}

#[test]
fn conditions_agree_with_decoded_rows() {
    let bed = Bed::new();
    for (data_type, list) in [
        (DataType::BOOL, "t|f"),
        (DataType::INT2, "-32768|0|7"),
        (DataType::INT4, "-1|0|2147483647"),
        (DataType::INT8, "-9223372036854775808|0|256"),
        (DataType::FLOAT4, "0|-0|0.1|NaN"),
        (DataType::FLOAT8, FLOATS),
        (DataType::NUMERIC, NUMERICS),
        (DataType::TEXT, TEXTS),
        (DataType::BPCHAR, " |a|a  |a\t"),
        (DataType::DATE, "1999-01-01|2020-02-02|infinity"),
        (DataType::TIME, "00:00|12:30"),
        (DataType::TIMESTAMP, "-infinity|2020-02-02 10:00"),
        (DataType::TIMESTAMPTZ, "1999-01-01 00:00+00|infinity"),
        (DataType::UUID, "ff000000000000000000000000000001|010000000000000000000000000000ff"),
    ] {
        let samples = samples(data_type, list);
        let (table, rows) = pairs(&bed, data_type, &samples);
        let check = |predicate| check(&bed, &table, &rows, predicate);
        let [a, b] = [1, 2].map(|index| Expr::Column { index, data_type });
        let constants: Vec<_> = samples.into_iter().map(|value| Expr::Literal { value, data_type }).collect();
        for constant in &constants {
            check(apply("=", &a, constant));
            check(Expr::And(vec![apply("<>", &a, constant), apply("<=", constant, &b)]));
            if data_type == DataType::TEXT {
                check(Expr::And(vec![apply("~~", &a, constant), apply("!~~", &b, constant)]));
            }
        }
        let terms = vec![apply("<", &a, &constants[1]), apply(">=", &b, &constants[1])];
        check(Expr::Not(Box::new(Expr::Or(terms.clone()))));
        check(Expr::Not(Box::new(Expr::And(terms.clone()))));
        // The longer list has more steps than are allowed.
        [1, 6].into_iter().for_each(|count| check(Expr::Or(vec![terms.clone(); count].concat())));
        for negated in [false, true] {
            let expr = || Box::new(a.clone());
            check(Expr::IsNull { expr: expr(), negated });
            check(Expr::Distinct { left: expr(), right: Box::new(b.clone()), negated });
            check(Expr::BooleanTest { expr: Box::new(terms[0].clone()), value: false, negated });
            let hashed = vec![constants[1].clone(); 9];
            for list in [constants[..1].to_vec(), constants[1..].to_vec(), hashed, vec![b.clone()]] {
                check(Expr::InList { expr: expr(), list, negated });
            }
        }
    }
}

#[test]
fn steps_agree_with_their_functions() {
    let eval = Arc::new(superuser_context(None));
    let cases = [
        (DataType::NUMERIC, NUMERICS, "+ - *"),
        (DataType::FLOAT8, FLOATS, "+ - * /"),
        (DataType::TEXT, TEXTS, "~~ !~~"),
    ];
    for (data_type, list, symbols) in cases {
        let mut samples = samples(data_type, list);
        samples.retain(|value| !value.is_null());
        let [a, b] = [0, 1].map(|index| Expr::Column { index, data_type });
        for symbol in symbols.split(' ') {
            let compiled = crate::RowExpr::new(&apply(symbol, &a, &b), Arc::clone(&eval)).unwrap();
            for row in samples.iter().flat_map(|a| samples.iter().map(move |b| [a.clone(), b.clone()])) {
                let expected = operator(symbol, data_type).call(&eval, &row, &[]).ok();
                let found = compiled.run(|evaluate| evaluate(&row)).ok();
                assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{symbol} of {row:?}");
            }
        }
    }
}

#[test]
fn an_error_is_raised_only_at_its_row() {
    let bed = Bed::new();
    let table = bed.table("t", 2, &[0], &[]);
    bed.fill(&table, &(0..100).map(|key| ints(&[key, 50 - key])).collect::<Vec<_>>());
    let quotient = less(int(-2), call(&DIVIDE, int(1), col(1)));
    let guard = less(int(0), col(1));
    let first = |count, filter| {
        let input = Box::new(seq_scan(&table, Some(filter)));
        let limit = Node::Limit { input, limit: Some(int(count)), offset: None, ties: Vec::new() };
        bed.run(plan(limit, 2)).ok().map(|(rows, _)| rows.len())
    };
    assert_eq!(first(50, quotient.clone()), Some(50));
    assert_eq!(first(51, quotient.clone()), None);
    assert_eq!(first(51, Expr::And(vec![guard.clone(), quotient.clone()])), Some(50));
    assert_eq!(first(51, Expr::And(vec![quotient, guard])), None);
}

#[test]
fn conditions_read_added_columns_and_values_too_long_to_borrow() {
    let bed = Bed::new();
    let data_type = DataType::TEXT;
    let (stored, mut rows) = pairs(&bed, data_type, &samples(data_type, &format!("a|b|{}", "a".repeat(20_000))));
    let mut table = Table::clone(&stored);
    for missing in [Datum::Int4(7), Datum::Null] {
        rows.iter_mut().for_each(|row| row.push(missing.clone()));
        table.columns.push(Column { missing, ..Column::new("added".to_owned(), DataType::INT4) });
    }
    let table = Arc::new(table);
    let [a, b] = [1, 2].map(|index| Expr::Column { index, data_type });
    let is_null = |index| Expr::IsNull { expr: Box::new(col(index)), negated: false };
    for predicate in [apply("<", &a, &b), eq(col(3), int(7)), eq(col(4), int(0)), is_null(3), is_null(4)] {
        check(&bed, &table, &rows, predicate);
    }
}

#[test]
fn a_scanned_row_needs_no_allocation() {
    use DataType as T;
    let bed = Bed::new();
    let types = [T::INT4, T::TEXT, T::UUID, T::NUMERIC, T::INTERVAL];
    let table = bed.typed_table("t", &types, &[0], &[]);
    let row = |key: i32| {
        let text = Datum::text("é".repeat(key as usize * 7 % 40));
        let numeric = Datum::Numeric(Numeric::new(key.into(), 2));
        vec![Datum::Int4(key), text, Datum::Uuid([1; 16]), numeric, Datum::Interval(Interval::default())]
    };
    bed.fill(&table, &(0..1500).map(row).collect::<Vec<_>>());
    let columns: Vec<_> =
        types.into_iter().enumerate().map(|(index, data_type)| Expr::Column { index, data_type }).collect();
    let filter = apply("~~", &columns[1], &Expr::Literal { value: Datum::text("é%"), data_type: T::TEXT });
    for scan in [seq_scan(&table, Some(filter)), index_scan(&table, None, range(Vec::new()), true)] {
        let exprs = vec![columns[1].clone(), apply("*", &columns[3], &columns[3])];
        let project = Arc::new(plan(Node::Project { input: Box::new(scan), exprs }, 2));
        let prepared = Arc::new(Prepared::new(project, &eval_context()).unwrap());
        let transaction = bed.begin(IsolationLevel::ReadCommitted);
        let statement = transaction.begin_statement().unwrap();
        let mut execution = Execution::open(&prepared, bed.context(statement.handle(), &[])).unwrap();
        let mut row = Row::new();
        let mut read = |rows| allocations_of(|| (0..rows).for_each(|_| assert!(execution.next(&mut row).unwrap())));
        assert!(read(400) > 0, "the first rows allocate their buffers");
        // The read-ahead of leaves may allocate.
        let allocations = read(1000);
        assert!(allocations < 20, "{allocations} allocations for 1,000 rows");
    }
}

#[test]
fn an_overwritten_value_equals_a_clone_and_frees_the_old_one() {
    use DataType as T;
    let lists = [(T::TEXT, TEXTS), (T::NUMERIC, NUMERICS), (T::FLOAT8, FLOATS), (T::INT4, "1"), (T::INT8, "2")];
    let mut values: Vec<_> = lists.into_iter().flat_map(|(data_type, list)| samples(data_type, list)).collect();
    let shared = Arc::new(alluvium_types::Inet::parse("10.0.0.1", false).unwrap());
    values.extend([Datum::Inet(Arc::clone(&shared)), Datum::Date(3), Datum::Timestamp(4), Datum::Timestamptz(5)]);
    for old in &values {
        for new in &values {
            let mut place = old.clone();
            place.assign(new);
            assert_eq!(format!("{place:?}"), format!("{new:?}"));
        }
    }
    assert_eq!(Arc::strong_count(&shared), 2);
}

#[test]
fn any_and_all_agree_with_or_and_and() {
    let bed = Bed::new();
    for (data_type, list) in [(DataType::TEXT, TEXTS), (DataType::NUMERIC, NUMERICS), (DataType::FLOAT8, FLOATS)] {
        let samples = samples(data_type, list);
        let (table, _) = pairs(&bed, data_type, &samples);
        let run =
            |expr| bed.rows(plan(Node::Project { input: Box::new(seq_scan(&table, None)), exprs: vec![expr] }, 1));
        let [a, b] = [1, 2].map(|index| Expr::Column { index, data_type });
        let elements = vec![b, Expr::Literal { value: samples[1].clone(), data_type }];
        for (symbol, all) in [("=", false), ("=", true), ("<>", true), ("<", false)] {
            let terms = elements.iter().map(|element| apply(symbol, &a, element)).collect();
            let array =
                Expr::ArrayLiteral { elements: elements.clone(), data_type: DataType { array: true, ..data_type } };
            let operator = operator(symbol, data_type);
            let found = run(Expr::Quantified { expr: Box::new(a.clone()), operator, array: Box::new(array), all });
            assert_eq!(found, run(if all { Expr::And(terms) } else { Expr::Or(terms) }), "{symbol}");
        }
    }
}

/// Returns the text that keys lead to in the documents of column 1.
fn json_text(keys: &[&str]) -> Expr {
    use DataType as T;
    keys.iter().enumerate().fold(Expr::Column { index: 1, data_type: T::JSONB }, |document, (at, key)| {
        let (symbol, data_type) = if at + 1 == keys.len() { ("->>", T::TEXT) } else { ("->", T::JSONB) };
        let function =
            operators(symbol).iter().find(|function| function.args() == [T::JSONB, T::TEXT]).unwrap().clone();
        let key = Expr::Literal { value: Datum::text(*key), data_type: T::TEXT };
        Expr::Call { function, args: vec![document, key], data_type }
    })
}

#[test]
fn members_of_stored_documents_agree_with_decoded_rows() {
    let bed = Bed::new();
    let long = format!("{:?}", "x".repeat(20_000));
    let members = ["null", "true", "false", "1.50", r#""é""#, "[1]", r#"{"b": "é"}"#, &long];
    let list = members.map(|member| format!(r#"{member}|{{"a": {member}}}"#)).join("|");
    let documents = samples(DataType::JSONB, &list).into_iter().zip(0..);
    let rows: Vec<_> = documents.map(|(document, key)| vec![Datum::Int4(key), document]).collect();
    let table = bed.typed_table("t", &[DataType::INT4, DataType::JSONB], &[0], &[]);
    bed.fill(&table, &rows);
    for member in [&["a"][..], &["0"], &["a", "b"]].map(json_text) {
        for value in samples(DataType::TEXT, "null|true|false|1.50|é|[1]") {
            check(&bed, &table, &rows, apply("=", &member, &Expr::Literal { value, data_type: DataType::TEXT }));
        }
        check(&bed, &table, &rows, Expr::IsNull { expr: Box::new(member), negated: false });
    }
}

#[test]
fn a_rejected_document_needs_no_allocation() {
    let bed = Bed::new();
    let table = bed.typed_table("t", &[DataType::INT4, DataType::JSONB], &[0], &[]);
    let document = samples(DataType::JSONB, r#"{"a": {"b": 1}}"#).remove(0);
    bed.fill(&table, &(0..2000).map(|key| vec![Datum::Int4(key), document.clone()]).collect::<Vec<_>>());
    let filter = Expr::IsNull { expr: Box::new(json_text(&["a", "b"])), negated: false };
    let allocations = allocations_of(|| assert!(bed.rows(seq_scan(&table, Some(filter))).is_empty()));
    assert!(allocations < 1000, "{allocations} allocations for 2,000 rows");
}
