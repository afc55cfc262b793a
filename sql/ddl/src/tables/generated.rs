//! The rules for virtual generated columns, and for generated columns in a hierarchy.
//!
//! A virtual column is computed when its row is written, like a stored one. Its expression is immutable and uses only
//! built-in functions, so reads get the same values as if they computed it. PostgreSQL's restrictions apply all the
//! same, so that PostgreSQL can restore every dump.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::{Definition, Dependency};
use alluvium_catalog::{Column, Table};
use alluvium_planner::plan::Expr;
use alluvium_types::DataType;

fn unsupported(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn is_user_defined(data_type: DataType) -> bool {
    data_type.custom != 0 || data_type.extension().is_some()
}

/// Fails with 0A000 if the type or the expression of a virtual column uses anything that is not built in.
pub(super) fn require_built_in(table: &Table, column: &Column, expression: &Definition) -> Result<()> {
    let name = &column.name;
    if column.data_type.is_domain() {
        return Err(unsupported(format!("virtual generated column \"{name}\" cannot have a domain type")));
    }
    let is_function = |on: &Dependency| {
        matches!(on, Dependency::Function(_) | Dependency::Operator(_) | Dependency::Cast(_) | Dependency::Extension(_))
    };
    let is_type = |on: &Dependency| match on {
        Dependency::OwnColumn(at) => is_user_defined(table.columns[*at].data_type),
        _ => matches!(on, Dependency::Type(_) | Dependency::Values(_)),
    };
    let (message, kinds) = if is_user_defined(column.data_type) {
        (format!("virtual generated column \"{name}\" cannot have a user-defined type"), "types")
    } else if expression.dependencies().iter().any(is_function) {
        ("generation expression uses user-defined function".to_owned(), "functions")
    } else if expression.dependencies().iter().any(is_type) {
        ("generation expression uses user-defined type".to_owned(), "types")
    } else {
        return Ok(());
    };
    let detail = format!("Virtual generated columns that make use of user-defined {kinds} are not yet supported.");
    Err(unsupported(message).with_detail(detail))
}

/// Fails with 42P17 if the expression of a generated column reads that column. The caller has refused references by name, so only a
/// reference to the whole row can do so.
pub(super) fn refuse_whole_row(expression: &Expr, column: usize) -> Result<()> {
    let mut unvisited = vec![expression];
    while let Some(part) = unvisited.pop() {
        if matches!(part, Expr::Column { index, .. } if *index == column) {
            let message = "cannot use whole-row variable in column generation expression";
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
                .with_detail("This would cause the generated column to depend on its own value."));
        }
        part.for_each_child(&mut |child| unvisited.push(child));
    }
    Ok(())
}

/// Fails with 0A000 if an index or a constraint uses a virtual column. `objects` names its kind in the plural.
pub(crate) fn refuse_virtual(table: &Table, objects: &str, uses: &dyn Fn(usize) -> bool) -> Result<()> {
    if table.live_columns().any(|(at, column)| column.is_virtual && uses(at)) {
        return Err(unsupported(format!("{objects} on virtual generated columns are not supported")));
    }
    Ok(())
}

/// Returns the error for an action of ALTER TABLE that a virtual column does not allow. `condition` ends the message.
pub(super) fn unsupported_action(table: &Table, at: usize, action: &str, condition: &str) -> SqlError {
    let column = &table.columns[at].name;
    let detail = format!("Column \"{column}\" of relation \"{}\" is a virtual generated column.", table.name);
    let message = format!("ALTER TABLE / {action} is not supported for virtual generated columns{condition}");
    unsupported(message).with_detail(detail)
}

/// Fails with 42611 unless a new child may have its own generation expression for a column that it inherits.
pub(super) fn require_overridable(inherited: &Column, is_virtual: bool) -> Result<()> {
    if inherited.generated.is_none() {
        let message = format!("child column \"{}\" specifies generation expression", inherited.name);
        return Err(SqlError::new(SqlState::INVALID_COLUMN_DEFINITION, message)
            .with_hint("A child table column cannot be generated unless its parent column is."));
    }
    require_same_kind(inherited, is_virtual, SqlState::INVALID_COLUMN_DEFINITION)
}

/// Fails with 42804 unless an existing column is generated in the same way as the column of its new parent. Their
/// expressions are not compared here.
pub(super) fn require_same_generation(parent: &Column, child: &Column) -> Result<()> {
    if parent.generated.is_some() != child.generated.is_some() {
        let verb = if parent.generated.is_some() { "must" } else { "must not" };
        let message = format!("column \"{}\" in child table {verb} be a generated column", child.name);
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    require_same_kind(parent, child.is_virtual, SqlState::DATATYPE_MISMATCH)
}

fn require_same_kind(parent: &Column, is_virtual: bool, state: SqlState) -> Result<()> {
    let detail = match (parent.is_virtual, is_virtual) {
        (true, false) => "Parent column is VIRTUAL, child column is STORED.",
        (false, true) => "Parent column is STORED, child column is VIRTUAL.",
        _ => return Ok(()),
    };
    let message = format!("column \"{}\" inherits from generated column of different kind", parent.name);
    Err(SqlError::new(state, message).with_detail(detail))
}
