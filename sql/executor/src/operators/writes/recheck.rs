//! The recheck of an input row whose locked rows have changed since the snapshot.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::plan::{Recheck, RecheckStep};
use alluvium_types::{Datum, Row};

use crate::operators::passes;
use crate::{CompiledExpr, Context};

/// Re-evaluates the statement's input for the concurrently updated row versions in `row`, and returns whether they
/// still qualify. If so, `row` is replaced by the result.
pub(super) fn passes_recheck(recheck: &Recheck<CompiledExpr>, row: &mut Row, cx: &Context) -> Result<bool> {
    let width = row.len();
    // The open levels that have no row: the one whose condition has failed, and the nullable sides begun since.
    let mut empty_levels = 0_usize;
    let mut has_lost_union = false;
    for step in &recheck.steps {
        match step {
            RecheckStep::Filter(_) | RecheckStep::UnionFilter(_) | RecheckStep::Compute(..) if empty_levels > 0 => {}
            RecheckStep::Filter(condition) => empty_levels = usize::from(!passes(Some(condition), row, cx)?),
            RecheckStep::UnionFilter(condition) => {
                empty_levels = usize::from(!passes(Some(condition), row, cx)?);
                has_lost_union |= empty_levels > 0;
            }
            RecheckStep::Compute(column, value) => row[*column] = value.eval(row, cx)?,
            RecheckStep::BeginNullable => empty_levels += usize::from(empty_levels > 0),
            RecheckStep::EndNullable { columns, matched } => {
                assert_eq!(row.len(), *matched, "the columns of a recheck follow the input row");
                row.push(Datum::Bool(empty_levels == 0));
                if empty_levels > 0 {
                    columns.iter().for_each(|column| row[*column] = Datum::Null);
                    empty_levels -= 1;
                }
            }
        }
    }
    row.truncate(width);
    if has_lost_union {
        warn_of_union(cx);
    }
    Ok(empty_levels == 0)
}

/// Tells the client that PostgreSQL might have found a match for the row. An error would be wrong, because the usual case is a
/// row that matches nothing in either system, as after a failed comparison of versions.
#[cold]
fn warn_of_union(cx: &Context) {
    let Some(runner) = &cx.exec().runner else { return };
    let warning = SqlError::new(SqlState::WARNING, "a concurrently updated row was not joined to a UNION ALL again")
        .with_detail("Its new version was compared only with the row of the union that it had matched before.")
        .with_hint("Run the statement again, or lock the rows before it.");
    runner.warn(warning);
}

/// 40001, which takes the place of a recheck under REPEATABLE READ.
#[cold]
pub(super) fn concurrent_update() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}
