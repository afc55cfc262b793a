//! The distinction between statements that have a plan and utility statements. Two forms of data change are utility statements.

use alluvium_base::error::{Result, SqlError};
use alluvium_ddl::WritableColumn;
use alluvium_settings::Definition;
use alluvium_syntax::ast::{Assignment, Dml, Expr, ExprKind, Ident, ParsedStatement, SetAction, Statement, Update};

/// The query or data change of a statement that has a plan. All others are utility statements.
pub(crate) fn plannable(statement: &Statement) -> Option<&Dml> {
    match statement {
        Statement::Dml(dml) if current_of(dml).is_none() && catalog_update(dml).is_none() => Some(dml),
        _ => None,
    }
}

/// Whether a statement has a plan.
pub(crate) fn is_plannable(statement: &Statement) -> bool {
    plannable(statement).is_some()
}

/// Returns the syntax tree to bind, for a statement that must have a plan.
pub fn dml_of(parsed: &ParsedStatement) -> Result<&Dml> {
    plannable(&parsed.ast).ok_or_else(|| SqlError::internal("a utility statement has no plan"))
}

/// The cursor of an UPDATE or DELETE … WHERE CURRENT OF.
pub(crate) fn current_of(dml: &Dml) -> Option<&Ident> {
    let filter = match dml {
        Dml::Update(update) => &update.filter,
        Dml::Delete(delete) => &delete.filter,
        _ => return None,
    };
    match &filter.as_ref()?.kind {
        ExprKind::CurrentOf(cursor) => Some(cursor),
        _ => None,
    }
}

/// An UPDATE or DELETE with another WHERE clause.
pub(crate) fn with_filter(dml: &Dml, filter: Option<Expr>) -> Dml {
    let mut dml = dml.clone();
    match &mut dml {
        Dml::Update(update) => update.filter = filter,
        Dml::Delete(delete) => delete.filter = filter,
        _ => unreachable!("only an UPDATE or DELETE has a current row"),
    }
    dml
}

/// An UPDATE of one [`WritableColumn`] of a system catalog.
pub(crate) struct CatalogUpdate<'a> {
    pub(crate) statement: &'a Update,
    pub(crate) target: &'static WritableColumn,
    pub(crate) value: &'a Expr,
}

/// Recognizes an UPDATE of a writable system catalog column that has no further clause but WHERE.
#[inline]
pub(crate) fn catalog_update(dml: &Dml) -> Option<CatalogUpdate<'_>> {
    let Dml::Update(statement) = dml else { return None };
    let [Assignment::Single(assigned, value)] = statement.assignments.as_slice() else { return None };
    let name = &statement.target.relation.name;
    let target = WritableColumn::find(&name.name, &assigned.column.name)?;
    let has_form = (!name.is_qualified() || name.is_system())
        && assigned.steps.is_empty()
        && statement.with.is_none()
        && statement.from.is_empty()
        && statement.returning.targets.is_empty()
        && current_of(dml).is_none();
    has_form.then_some(CatalogUpdate { statement, target, value })
}

/// Whether a SET changes the modes or the snapshot of the current transaction.
pub(crate) fn changes_transaction(action: &SetAction) -> bool {
    match action {
        SetAction::Transaction(_) | SetAction::Snapshot(_) => true,
        SetAction::Setting { name, .. } => Definition::find(name).is_some_and(|setting| setting.is_transaction_mode()),
        SetAction::SessionCharacteristics(_) => false,
    }
}
