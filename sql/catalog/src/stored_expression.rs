//! References in stored expressions: the columns and sequences that a default or a condition names.

use syntax::ast::{ColumnRef, Expr, ExprKind, Literal};
use syntax::{Printer, Visitor, VisitorMut, Walk, parse_expression};

use super::{Column, Oid};
use crate::error::Result;

/// Whether an expression kept as text reads the column of this name.
pub fn mentions_column(text: &str, column: &Column) -> Result<bool> {
    let mut found = Mentions { name: &column.name, found: false };
    parse_expression(text)?.walk(&mut found)?;
    Ok(found.found)
}

/// OIDs of the sequences that a default draws from.
pub fn sequences_of(text: &str) -> Vec<Oid> {
    let mut found = Sequences(Vec::new());
    parse_expression(text).and_then(|mut expr| expr.walk_mut(&mut found)).map_or(Vec::new(), |()| found.0)
}

/// The sequence argument of `nextval`, `currval` or `setval`.
pub fn sequence_argument(expr: &mut Expr) -> Option<&mut Expr> {
    let ExprKind::Call(call) = &mut expr.kind else { return None };
    if !matches!(call.name.0.name.as_str(), "nextval" | "currval" | "setval") {
        return None;
    }
    call.args.first_mut().map(|argument| &mut argument.value)
}

/// The text of a literal, also under a cast to regclass or text.
pub fn literal_text(mut expr: &Expr) -> Option<&str> {
    loop {
        match &expr.kind {
            ExprKind::Literal(Literal::String(text)) => return Some(text),
            ExprKind::Cast { operand, to } if matches!(to.name.name.as_str(), "regclass" | "text") => expr = operand,
            _ => return None,
        }
    }
}

/// An expression as a key of an index: in parentheses unless it is a call.
pub(crate) fn as_index_key(text: &str) -> String {
    let Ok(expr) = parse_expression(text) else { return format!("({text})") };
    let mut out = Printer::default();
    out.index_key(&expr);
    out.finish()
}

/// The name of the function, if an expression is a call.
pub(crate) fn called_function(text: &str) -> Option<String> {
    match parse_expression(text).ok()?.kind {
        ExprKind::Call(call) => Some(call.name.0.name),
        ExprKind::Special { form, .. } => Some(form.name().to_owned()),
        _ => None,
    }
}

struct Sequences(Vec<Oid>);

impl VisitorMut for Sequences {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(argument) = sequence_argument(expr)
            && let Some(oid) = literal_text(argument).and_then(|text| text.parse().ok())
        {
            self.0.push(oid);
        }
        Ok(())
    }
}

struct Mentions<'a> {
    name: &'a str,
    found: bool,
}

impl Visitor for Mentions<'_> {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        self.found |= !column.star && column.parts.last().is_some_and(|last| last.name == self.name);
        Ok(())
    }
}
