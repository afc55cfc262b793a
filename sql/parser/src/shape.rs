//! Plain statements that differ only in their values: their text with `$1`, `$2` … in place of literals.
//!
//! [`shape`] reads the tokens and says nothing of what a literal means; [`takes_values`] looks at the syntax tree and tells
//! whether each parameter stands where a value is compared with or assigned to something, so that a parameter of the
//! literal's type means exactly what the literal does.

use std::fmt::Write;

use sqlparser::ast::{
    BinaryOperator, Expr, FromTable, LimitClause, SetExpr, Statement, UnaryOperator, Value, ValueWithSpan,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, Tokenizer};

use super::position::Places;

/// A literal taken out of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Literal {
    /// An integer that fits `integer`.
    Int4(i32),
    /// An integer that fits only `bigint`.
    Int8(i64),
    /// A string, its quotes undone: what it is depends on what it stands beside.
    Text(String),
}

/// A statement without its literals.
#[derive(Debug, PartialEq, Eq)]
pub struct Shape {
    /// The statement with `$1` … in their places.
    pub text: String,
    /// What was taken out, in order.
    pub literals: Vec<Literal>,
}

/// A query string up to its last semicolon: what identifies a plain statement.
pub fn without_semicolon(text: &str) -> &str {
    text.trim_end_matches(|character: char| character == ';' || character.is_ascii_whitespace())
}

/// The shape of a single statement; `None` where there is none, nothing to take out, or parameters already.
pub fn shape(text: &str) -> Option<Shape> {
    let text = without_semicolon(text);
    let dialect = PostgreSqlDialect {};
    let tokens = Tokenizer::new(&dialect, text).tokenize_with_location().ok()?;
    let mut shape = Shape { text: String::with_capacity(text.len() + 16), literals: Vec::new() };
    let mut places = Places::new(text);
    let mut copied = 0;
    for token in &tokens {
        let literal = match &token.token {
            Token::Number(digits, false) => match digits.parse::<i64>() {
                // With a minus before it, it is of the narrower type.
                Ok(2_147_483_648) | Err(_) => continue,
                Ok(number) => i32::try_from(number).map_or(Literal::Int8(number), Literal::Int4),
            },
            Token::SingleQuotedString(value) => Literal::Text(value.clone()),
            Token::SemiColon | Token::Placeholder(_) => return None,
            _ => continue,
        };
        shape.literals.push(literal);
        shape.text.push_str(&text[copied..places.offset_of(token.span.start)]);
        write!(shape.text, "${}", shape.literals.len()).expect("writing to a String cannot fail");
        copied = places.offset_of(token.span.end);
    }
    shape.text.push_str(&text[copied..]);
    (!shape.literals.is_empty()).then_some(shape)
}

/// Whether each of the statement's `parameters`, or of as many literals, is a mere value: compared with a column in a
/// conjunct of WHERE, assigned to a column, or a LIMIT.
pub fn takes_values(statement: &Statement, parameters: usize) -> bool {
    let found = match statement {
        Statement::Query(query) => {
            let SetExpr::Select(select) = &*query.body else { return false };
            let limit = match &query.limit_clause {
                Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                    limit.as_ref().map_or(0, parameter) + offset.as_ref().map_or(0, |offset| parameter(&offset.value))
                }
                _ => 0,
            };
            select.selection.as_ref().map_or(0, condition) + limit
        }
        Statement::Insert(insert) => match insert.source.as_deref().map(|source| &*source.body) {
            // Rows beside each other decide each other's types.
            Some(SetExpr::Values(values)) if values.rows.len() == 1 => {
                values.rows.iter().flat_map(|row| row.content.iter()).map(parameter).sum()
            }
            _ => 0,
        },
        Statement::Update(update) => {
            let assigned: usize = update.assignments.iter().map(|assignment| operand(&assignment.value)).sum();
            assigned + update.selection.as_ref().map_or(0, condition)
        }
        Statement::Delete(delete) if matches!(delete.from, FromTable::WithFromKeyword(_)) => {
            delete.selection.as_ref().map_or(0, condition)
        }
        _ => 0,
    };
    found == parameters
}

/// Parameters in the comparisons of a conjunction.
fn condition(expr: &Expr) -> usize {
    use BinaryOperator as Op;
    match expr {
        Expr::Nested(inner) => condition(inner),
        Expr::BinaryOp { left, op: Op::And, right } => condition(left) + condition(right),
        Expr::BinaryOp { left, op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, right } => {
            match (is_column(left), is_column(right)) {
                (true, _) => parameter(right),
                (_, true) => parameter(left),
                _ => 0,
            }
        }
        _ => 0,
    }
}

/// Parameters of what a column is set to: one, or sums of columns and numbers.
fn operand(expr: &Expr) -> usize {
    match expr {
        Expr::BinaryOp { left, op: BinaryOperator::Plus | BinaryOperator::Minus, right } if is_column(left) => {
            parameter(right)
        }
        expr => parameter(expr),
    }
}

/// One for a parameter, or the literal that it stands for, with or without a sign.
fn parameter(expr: &Expr) -> usize {
    let value = if let Expr::UnaryOp { op: UnaryOperator::Minus, expr } = expr { expr } else { expr };
    let Expr::Value(ValueWithSpan { value, .. }) = value else { return 0 };
    usize::from(matches!(value, Value::Placeholder(_) | Value::Number(..) | Value::SingleQuotedString(_)))
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

#[cfg(test)]
mod tests {
    use super::{Literal, shape, takes_values};

    #[test]
    fn values_become_parameters() {
        let cases = [
            ("SELECT a FROM t WHERE b = 5;", "SELECT a FROM t WHERE b = $1", vec![Literal::Int4(5)]),
            (
                "UPDATE t SET a = a + -12\n, c = 'é' WHERE b = 'it''s' -- 'x'",
                "UPDATE t SET a = a + -$1\n, c = $2 WHERE b = $3 -- 'x'",
                vec![Literal::Int4(12), Literal::Text("é".to_owned()), Literal::Text("it's".to_owned())],
            ),
            (
                "INSERT INTO t VALUES (3000000000, 1)",
                "INSERT INTO t VALUES ($1, $2)",
                vec![Literal::Int8(3_000_000_000), Literal::Int4(1)],
            ),
            (
                "SELECT \"a 1\" FROM t1 WHERE b = 1 AND c <= '2' LIMIT 21",
                "SELECT \"a 1\" FROM t1 WHERE b = $1 AND c <= $2 LIMIT $3",
                vec![Literal::Int4(1), Literal::Text("2".to_owned()), Literal::Int4(21)],
            ),
        ];
        for (statement, text, literals) in cases {
            let shape = shape(statement).unwrap_or_else(|| panic!("{statement} has a shape"));
            assert_eq!((shape.text.as_str(), &shape.literals), (text, &literals), "{statement}");
            let parsed = crate::parser::parse(&shape.text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert!(takes_values(&parsed[0].ast, literals.len()), "{statement}");
        }
    }

    #[test]
    fn what_is_more_than_a_value_is_left_alone() {
        for statement in [
            "SELECT a FROM t WHERE b = 1 ORDER BY 1",
            "SELECT a, 1 FROM t WHERE b = 1",
            "SELECT a FROM t WHERE at > interval '1 day'",
            "SELECT a FROM t WHERE b = '5'::int",
            "SELECT a FROM t WHERE b LIKE 'a%'",
            "SELECT a FROM t WHERE b = 1 OR b = 2",
            "SELECT a FROM t WHERE b IN (1, 2)",
            "SELECT a FROM t WHERE f(1) = 1",
            "SELECT a FROM t WHERE 1 = 1",
            "SELECT 1 UNION SELECT 2",
            "INSERT INTO t VALUES (1), (2.5)",
            "INSERT INTO t VALUES (1 + 1)",
            "INSERT INTO t VALUES (1) RETURNING 'x'",
            "CREATE TABLE t (a varchar(5))",
            "SELECT 1; SELECT 2",
            "SELECT $1, 5",
            "SELECT 'open",
            "BEGIN",
        ] {
            let Some(shape) = shape(statement) else { continue };
            let parsed = crate::parser::parse(&shape.text);
            let fit = parsed.is_ok_and(|parsed| takes_values(&parsed[0].ast, shape.literals.len()));
            assert!(!fit, "{statement} became {}", shape.text);
        }
    }
}
