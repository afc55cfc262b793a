//! Auto-parameterisation of simple-protocol statements: their text with `$1`, `$2` … in place of literals.
//!
//! [`shape`] reads the tokens and says nothing of what a literal means; [`takes_values`] looks at the syntax tree and tells
//! whether each parameter stands where a value is compared with or assigned to something, so that a parameter of the
//! literal's type means exactly what the literal does.

use std::fmt::Write;

use alluvium_base::error::Result;

use crate::ast::{Assignment, Dml, Expr, ExprKind, Literal, OperatorName, QueryBody};
use crate::lexer::Lexer;
use crate::parser::MAX_STATEMENT_BYTES;
use crate::precedence::Level;
use crate::token::Tk;
use crate::unquote;
use crate::visit::{Visitor, Walk};

/// A literal taken out of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShapeValue {
    /// An integer that fits `integer`.
    Int4(i32),
    /// An integer that fits only `bigint`.
    Int8(i64),
    /// A string with its quoting removed. Its type depends on the context.
    Text(String),
}

/// An auto-parameterised statement, in which parameters have replaced the literals.
#[derive(Debug, PartialEq, Eq)]
pub struct Shape {
    /// The statement text with `$1` … in place of the literals.
    pub text: String,
    /// The extracted literals, in order.
    pub literals: Vec<ShapeValue>,
}

/// Returns a query string without its trailing semicolons and white space. This text identifies a plain statement.
pub fn without_semicolon(text: &str) -> &str {
    text.trim_end_matches(|character: char| character == ';' || character.is_ascii_whitespace())
}

/// Replaces the literals of a statement with parameters. Returns `None` if the text is not a single, lexically valid
/// statement, has no literals to extract, or already has parameters.
pub fn shape(text: &str) -> Option<Shape> {
    let text = without_semicolon(text);
    if text.len() > MAX_STATEMENT_BYTES {
        return None;
    }
    let mut shape = Shape { text: String::with_capacity(text.len() + 16), literals: Vec::new() };
    let mut lexer = Lexer::new(text, 0);
    let mut copied = 0;
    loop {
        alluvium_base::supervision::poll().ok()?;
        let token = lexer.raw_token();
        let literal = match token.kind {
            Tk::Integer => match token.text(text).parse::<i64>() {
                // With a minus before it, it is of the narrower type.
                Ok(2_147_483_648) | Err(_) => continue,
                Ok(number) => i32::try_from(number).map_or(ShapeValue::Int8(number), ShapeValue::Int4),
            },
            Tk::String if token.text(text).starts_with('\'') => ShapeValue::Text(unquote::string(token, text).ok()?),
            Tk::Semicolon | Tk::Parameter | Tk::Error => return None,
            Tk::End => break,
            _ => continue,
        };
        shape.literals.push(literal);
        shape.text.push_str(&text[copied..token.start as usize]);
        write!(shape.text, "${}", shape.literals.len()).expect("writing to a String cannot fail");
        copied = token.end as usize;
    }
    shape.text.push_str(&text[copied..]);
    (!shape.literals.is_empty()).then_some(shape)
}

/// Returns whether each of the statement's `parameters` parameters, or as many literals, is used as a plain value. A
/// plain value is compared with a column in a conjunct of WHERE, assigned to a column, or used as a LIMIT.
pub fn takes_values(statement: &Dml, parameters: usize) -> bool {
    let Ok(has_parameters) = has_parameters(statement) else { return false };
    // Beside parameters, a literal is one that was not taken out, and must not make up for a parameter in another place.
    let is_value: IsValue = match has_parameters {
        true => |expr| matches!(expr.kind, ExprKind::Parameter(_)),
        false => |expr| matches!(expr.as_literal(), Some(Literal::Integer(_) | Literal::String(_))),
    };
    let condition = |expr| condition(expr, is_value);
    let found = match statement {
        Dml::Query(query) => {
            let QueryBody::Select(select) = &query.body else { return false };
            let limits: usize = query.limit.iter().chain(&query.offset).map(|limit| parameter(limit, is_value)).sum();
            select.filter.as_ref().map_or(0, condition) + limits
        }
        Dml::Insert(insert) => match insert.source.as_deref().map(|source| &source.body) {
            // Rows beside each other decide each other's types.
            Some(QueryBody::Values(rows)) if rows.len() == 1 => {
                rows[0].iter().map(|value| parameter(value, is_value)).sum()
            }
            _ => 0,
        },
        Dml::Update(update) => {
            update.assignments.iter().map(|assignment| assigned(assignment, is_value)).sum::<usize>()
                + update.filter.as_ref().map_or(0, condition)
        }
        Dml::Delete(delete) => delete.filter.as_ref().map_or(0, condition),
        Dml::Merge(_) => 0,
    };
    found == parameters
}

/// Whether an expression is a parameter, or a literal that would become one.
type IsValue = fn(&Expr) -> bool;

/// Whether a tree contains a parameter such as `$1`.
pub fn has_parameters(tree: &dyn Walk) -> Result<bool> {
    let mut found = HasParameters(false);
    tree.walk(&mut found)?;
    Ok(found.0)
}

struct HasParameters(bool);

impl Visitor for HasParameters {
    fn expr(&mut self, expr: &Expr) -> Result<()> {
        self.0 |= matches!(expr.kind, ExprKind::Parameter(_));
        Ok(())
    }
}

/// Counts the parameters in the comparisons of a conjunction.
fn condition(expr: &Expr, is_value: IsValue) -> usize {
    match &expr.kind {
        ExprKind::And(terms) => terms.iter().map(|term| condition(term, is_value)).sum(),
        ExprKind::Binary { left, op, right } if Level::of(op) == Level::Comparison => {
            match (is_column(left), is_column(right)) {
                (true, _) => parameter(right, is_value),
                (_, true) => parameter(left, is_value),
                _ => 0,
            }
        }
        _ => 0,
    }
}

/// Counts the parameters in an assignment's value. A parameter counts if it is the whole value, or is added to or
/// subtracted from a column.
fn assigned(assignment: &Assignment, is_value: IsValue) -> usize {
    let Assignment::Single(_, value) = assignment else { return 0 };
    match &value.kind {
        ExprKind::Binary { left, op, right } if Level::of(op) == Level::Addition && is_column(left) => {
            parameter(right, is_value)
        }
        _ => parameter(value, is_value),
    }
}

/// Returns 1 if the expression is a parameter or a literal that would become one, with or without a sign. Returns 0
/// otherwise.
fn parameter(expr: &Expr, is_value: IsValue) -> usize {
    let value = match &expr.kind {
        ExprKind::Unary { op: OperatorName(op), operand } if op.name == "-" && op.qualifiers.is_empty() => operand,
        _ => expr,
    };
    usize::from(is_value(value))
}

fn is_column(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Column(column) if !column.star)
}

#[cfg(test)]
mod tests {
    use super::{Shape, ShapeValue, shape, takes_values};
    use crate::parser::Parser;

    fn fits(shape: &Shape) -> bool {
        let statement = Parser::new(&shape.text).unwrap().dml();
        statement.is_ok_and(|statement| takes_values(&statement, shape.literals.len()))
    }

    #[test]
    fn values_become_parameters() {
        let cases = [
            ("SELECT a FROM t WHERE b = 5;", "SELECT a FROM t WHERE b = $1", vec![ShapeValue::Int4(5)]),
            (
                "UPDATE t SET a = a + -12\n, c = 'é' WHERE b = 'it''s' -- 'x'",
                "UPDATE t SET a = a + -$1\n, c = $2 WHERE b = $3 -- 'x'",
                vec![ShapeValue::Int4(12), ShapeValue::Text("é".to_owned()), ShapeValue::Text("it's".to_owned())],
            ),
            (
                "INSERT INTO t VALUES (3000000000, 1)",
                "INSERT INTO t VALUES ($1, $2)",
                vec![ShapeValue::Int8(3_000_000_000), ShapeValue::Int4(1)],
            ),
            (
                "SELECT \"a 1\" FROM t1 WHERE b = 1 AND c <= '2' LIMIT 21",
                "SELECT \"a 1\" FROM t1 WHERE b = $1 AND c <= $2 LIMIT $3",
                vec![ShapeValue::Int4(1), ShapeValue::Text("2".to_owned()), ShapeValue::Int4(21)],
            ),
        ];
        for (statement, text, literals) in cases {
            let shape = shape(statement).unwrap_or_else(|| panic!("{statement} has a shape"));
            assert_eq!((shape.text.as_str(), &shape.literals), (text, &literals), "{statement}");
            assert!(fits(&shape), "{statement}");
        }
    }

    #[test]
    fn what_is_more_than_a_value_is_left_alone() {
        for statement in [
            "SELECT a FROM t WHERE b = 1 ORDER BY 1",
            "SELECT a FROM t WHERE b = E'x' ORDER BY 1",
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
            assert!(!fits(&shape), "{statement} became {}", shape.text);
        }
    }
}
