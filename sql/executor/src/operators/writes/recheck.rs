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
        return Err(lost_union());
    }
    Ok(empty_levels == 0)
}

/// 40001 for a row that another row of a UNION ALL might match. Skipping it could lose a write that PostgreSQL makes.
#[cold]
fn lost_union() -> SqlError {
    concurrent_update()
        .with_detail("The new version of a row no longer matches the row of a UNION ALL that it was joined to.")
        .with_hint("Repeat the transaction, or lock the rows before the statement.")
}

/// 40001, which takes the place of a recheck under REPEATABLE READ.
#[cold]
pub(super) fn concurrent_update() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}
