//! ALTER TYPE … RENAME VALUE: what the catalog keeps as text follows. Only binding tells whether a literal there is a label of
//! the type: it is if any other text in its place is refused as one.

use std::sync::Arc;

use syntax::ast::{Expr, ExprKind, Literal};
use syntax::{VisitorMut, Walk, parse_expression, parse_query};

use super::work::Work;
use crate::catalog::object::Object;
use crate::catalog::{CustomType, Index, Table, View};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::store::TableLockMode;
use crate::types::DataType;

/// Longer than any label.
const NO_LABEL: &str =
    "no label of an enum is ever as long as this text, which is put in place of one to see what it is";

/// Puts another text in the place of the literal of this number, of those that equal a text.
struct Replace<'a> {
    literal: &'a str,
    number: usize,
    with: &'a str,
    met: usize,
}

impl VisitorMut for Replace<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let ExprKind::Literal(Literal::String(text)) = &mut expr.kind
            && text == self.literal
        {
            if self.met == self.number {
                self.with.clone_into(text);
            }
            self.met += 1;
        }
        Ok(())
    }
}

/// A text of the catalog with a label renamed. `change` puts a literal in it, `bind` tells whether it can be used.
fn renamed(
    text: &str,
    custom: &CustomType,
    (from, to): (&str, &str),
    change: impl Fn(&str, &mut Replace<'_>) -> Result<String>,
    bind: impl Fn(&str) -> Result<()>,
    eval: &EvalContext,
) -> Result<String> {
    let mut text = text.to_owned();
    if !text.contains(&from.replace('\'', "''")) {
        return Ok(text);
    }
    let refusal = format!("invalid input value for enum {}:", custom.data_type().name(eval));
    let is_label = |error: &SqlError| {
        error.state() == SqlState::INVALID_TEXT_REPRESENTATION && error.message().starts_with(&refusal)
    };
    let mut number = 0;
    loop {
        let mut probe = Replace { literal: from, number, with: NO_LABEL, met: 0 };
        let probed = change(&text, &mut probe)?;
        if probe.met <= number {
            return Ok(text);
        }
        match bind(&probed) {
            Err(error) if is_label(&error) => {
                text = change(&text, &mut Replace { literal: from, number, with: to, met: 0 })?;
            }
            _ => number += 1,
        }
    }
}

fn in_expression(text: &str, replace: &mut Replace<'_>) -> Result<String> {
    let mut expr = parse_expression(text)?;
    expr.walk_mut(replace)?;
    Ok(expr.to_string())
}

fn in_default(text: &str, replace: &mut Replace<'_>) -> Result<String> {
    let mut expr = parse_expression(text)?;
    expr.walk_mut(replace)?;
    Ok(super::expression::print_default(&expr))
}

fn in_query(text: &str, replace: &mut Replace<'_>) -> Result<String> {
    let mut query = parse_query(text)?;
    query.walk_mut(replace)?;
    Ok(query.to_string())
}

/// The tables and views whose texts have a label, locked, with its new name. The catalog must still have the old one.
pub(super) fn lock_texts_with_label(
    work: &mut Work<'_>,
    custom: &CustomType,
    from: &str,
    to: &str,
) -> Result<Vec<Object>> {
    for object in texts_with_label(work, custom, from, to)? {
        work.lock(object.key(0).oid, TableLockMode::AccessExclusive)?;
    }
    work.refresh()?;
    texts_with_label(work, custom, from, to)
}

fn texts_with_label(work: &Work<'_>, custom: &CustomType, from: &str, to: &str) -> Result<Vec<Object>> {
    let mut changed = Vec::new();
    let bind_query = |text: &str| parse_query(text).and_then(|query| work.query_columns(&query)).map(drop);
    for table in work.catalog.tables_using_type(custom.oid) {
        let (mut new, mut changes) = (Table::clone(table), false);
        let mut follow = |text: &mut String, table: Option<&Table>, target: Option<DataType>| -> Result<()> {
            let bind = |text: &str| work.bind(text, table, target).map(drop);
            let change = if table.is_none() { in_default } else { in_expression };
            let new = renamed(text, custom, (from, to), change, bind, work.context.eval)?;
            changes |= new != *text;
            *text = new;
            Ok(())
        };
        for column in &mut new.columns {
            let target = Some(column.data_type);
            column.default.iter_mut().try_for_each(|text| follow(text, None, target))?;
            column.generated.iter_mut().try_for_each(|text| follow(text, Some(table), target))?;
        }
        new.checks.iter_mut().try_for_each(|check| follow(&mut check.expression, Some(table), None))?;
        for index in new.indexes.iter_mut().filter(|index| !index.is_plain()) {
            let mut copy = Index::clone(index);
            let expressions = copy.expressions.iter_mut().map(|expression| &mut expression.text);
            expressions.chain(&mut copy.predicate).try_for_each(|text| follow(text, Some(table), None))?;
            *index = Arc::new(copy);
        }
        if let Some(view) = &mut new.materialized {
            let query = renamed(&view.query, custom, (from, to), in_query, bind_query, work.context.eval)?;
            changes |= query != view.query;
            view.query = query;
        }
        if changes {
            changed.push(Object::Table(new));
        }
    }
    for view in work.catalog.views() {
        let query = renamed(&view.query, custom, (from, to), in_query, bind_query, work.context.eval)?;
        if query != view.query {
            changed.push(Object::View(View { query, ..View::clone(view) }));
        }
    }
    Ok(changed)
}
