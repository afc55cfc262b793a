//! The order in which the actions of one ALTER TABLE run.
//!
//! As in PostgreSQL, they run in passes and not as they are written, and every USING expression reads the row as it was
//! before the statement. A rewrite computes one column after the other, so a column changes only after its readers have run.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{ColumnAction, ColumnRef, ConstraintKind, TableAction};
use alluvium_syntax::{Visitor, Walk};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pass {
    Drop,
    AlterType,
    /// The pass that drops the columns that a USING expression reads.
    LateDrop,
    AddColumn,
    NotNull,
    AddKey,
    Other,
}

fn pass_of(action: &TableAction) -> Pass {
    use ColumnAction as C;
    match action {
        TableAction::DropColumn { .. } | TableAction::DropConstraint { .. } => Pass::Drop,
        TableAction::AlterColumn { action, .. } => match action {
            C::SetDefault(None) | C::SetNotNull(false) | C::DropExpression { .. } | C::DropIdentity { .. } => {
                Pass::Drop
            }
            C::SetType { .. } => Pass::AlterType,
            C::SetNotNull(true) => Pass::NotNull,
            _ => Pass::Other,
        },
        TableAction::AddColumn { .. } => Pass::AddColumn,
        TableAction::AddConstraint(constraint) => match constraint.kind {
            ConstraintKind::NotNull(_) => Pass::NotNull,
            ConstraintKind::Key(_) | ConstraintKind::UsingIndex { .. } | ConstraintKind::Exclusion(_) => Pass::AddKey,
            _ => Pass::Other,
        },
        _ => Pass::Other,
    }
}

/// The names in the column references of an expression.
#[derive(Default)]
struct Reads<'t> {
    table: &'t str,
    names: Vec<String>,
    whole_row: bool,
}

impl Visitor for Reads<'_> {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        self.whole_row |= matches!(&column.parts[..], [.., last] if last.name == self.table);
        self.names.extend(column.parts.iter().map(|part| part.name.clone()));
        Ok(())
    }
}

impl Reads<'_> {
    fn has(&self, column: &str) -> bool {
        self.whole_row || self.names.iter().any(|name| name == column)
    }
}

/// Sorts the actions of an ALTER TABLE into execution order. Fails with 0A000 if USING expressions read each other's
/// columns.
pub(super) fn in_order<'a>(table: &str, actions: &'a [TableAction]) -> Result<Vec<&'a TableAction>> {
    let mut retyped: Vec<(&TableAction, &str, Reads<'_>)> = Vec::new();
    for action in actions {
        if let TableAction::AlterColumn { name, action: ColumnAction::SetType { using, .. } } = action {
            if retyped.iter().any(|(_, other, _)| *other == name.name) {
                let message = format!("cannot alter type of column \"{}\" twice", name.name);
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            let mut reads = Reads { table, ..Reads::default() };
            using.iter().try_for_each(|using| using.walk(&mut reads))?;
            retyped.push((action, name.name.as_str(), reads));
        }
    }
    let pass = |action: &'a TableAction| match action {
        TableAction::DropColumn { name, .. } if retyped.iter().any(|(.., reads)| reads.has(&name.name)) => {
            Pass::LateDrop
        }
        _ => pass_of(action),
    };
    let mut ordered: Vec<_> = actions.iter().map(|action| (pass(action), action)).collect();
    ordered.sort_by_key(|(pass, _)| *pass);
    for (_, place) in ordered.iter_mut().filter(|(pass, _)| *pass == Pass::AlterType) {
        alluvium_base::supervision::poll()?;
        let is_read = |column: &str| retyped.iter().any(|(_, other, reads)| *other != column && reads.has(column));
        let next = retyped.iter().position(|(_, column, _)| !is_read(column)).ok_or_else(|| {
            SqlError::unsupported("changing the types of columns whose USING expressions read each other")
                .with_hint("Copy one of the columns to a new column first.")
        })?;
        *place = retyped.remove(next).0;
    }
    Ok(ordered.into_iter().map(|(_, action)| action).collect())
}
