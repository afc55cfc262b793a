//! References in stored expressions: the columns and sequences that a default or a condition names.

use sqlparser::ast::{DataType as TypeName, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value};

use super::{Column, Oid};
use crate::error::Result;
use crate::parser::{TreeVisitor, identifier, visit};

/// Whether an expression kept as text reads the column of this name.
pub fn mentions_column(text: &str, column: &Column) -> Result<bool> {
    let mut found = Mentions { name: &column.name, found: false };
    let mut expr = crate::parser::parse_expression(text)?;
    visit(&mut expr, &mut found)?;
    Ok(found.found)
}

/// OIDs of the sequences that a default draws from.
pub fn sequences_of(text: &str) -> Vec<Oid> {
    let Ok(mut expr) = crate::parser::parse_expression(text) else { return Vec::new() };
    let mut found = Sequences(Vec::new());
    visit(&mut expr, &mut found).expect("the visitor never fails");
    found.0
}

/// The sequence argument of `nextval`, `currval` or `setval`.
pub fn sequence_argument(expr: &mut Expr) -> Option<&mut Expr> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr else { return None };
    let function = name.0.last()?.as_ident()?.value.to_lowercase();
    if !matches!(function.as_str(), "nextval" | "currval" | "setval") {
        return None;
    }
    match list.args.first_mut()? {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) => Some(argument),
        _ => None,
    }
}

/// The text of a literal, also under a cast to regclass or text.
pub fn literal_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        Expr::Cast { expr, data_type: TypeName::Regclass | TypeName::Text, .. } => literal_text(expr),
        Expr::Nested(expr) => literal_text(expr),
        _ => None,
    }
}

/// The column that an expression over one table's row names: `a`, `t.a` or `s.t.a`.
pub fn column_name(expr: &mut Expr) -> Option<&mut sqlparser::ast::Ident> {
    match expr {
        Expr::Identifier(ident) => Some(ident),
        Expr::CompoundIdentifier(parts) => parts.last_mut(),
        _ => None,
    }
}

struct Sequences(Vec<Oid>);

impl TreeVisitor for Sequences {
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

impl TreeVisitor for Mentions<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        self.found |= column_name(expr).is_some_and(|ident| identifier(ident) == self.name);
        Ok(())
    }
}
