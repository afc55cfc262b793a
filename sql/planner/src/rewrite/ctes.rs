//! CTE inlining. A CTE that is read once, has no side effects and is not declared MATERIALIZED is merged into the query
//! that reads it, as in PostgreSQL since version 12, so that predicates can be pushed into it.

use super::fallible::tree_may_fail;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Cte, Rel};
use crate::logical::scalar::{ColumnId, Scalar};

/// Inlines each CTE that is read once, has no side effects and is not declared MATERIALIZED.
pub(crate) fn merge(rel: &mut Rel, output: &mut [ColumnId]) {
    loop {
        let mut counts: Vec<usize> = Vec::new();
        count_readers(rel, &mut counts);
        let mut taken: Option<(usize, Rel, Vec<ColumnId>)> = None;
        rel.for_each_rel_mut(&mut |rel| {
            let Rel::With { ctes, .. } = rel else { return };
            if taken.is_none()
                && let Some(at) = ctes.iter().position(|cte| {
                    cte.recursive.is_none() && counts.get(cte.id).copied() == Some(1) && !runs_as_written(cte)
                })
            {
                let cte = ctes.remove(at);
                taken = Some((cte.id, cte.query, cte.output));
            }
            // A SELECT without a reader need not run.
            ctes.retain(|cte| counts.get(cte.id).copied().unwrap_or(0) > 0 || has_effects(&cte.query));
        });
        let Some((id, query, columns)) = taken else { break };
        let mut query = Some(query);
        let mut renames: Vec<(ColumnId, ColumnId)> = Vec::new();
        rel.for_each_rel_mut(&mut |rel| {
            if let Rel::Cte { id: read, columns: named, .. } = rel
                && *read == id
                && let Some(query) = query.take()
            {
                renames = named.iter().copied().zip(columns.iter().copied()).collect();
                *rel = query;
            }
        });
        rename(rel, &renames);
        for column in output.iter_mut() {
            *column = renamed(*column, &renames);
        }
    }
    rel.for_each_rel_mut(&mut |rel| {
        if let Rel::With { ctes, input } = rel
            && ctes.is_empty()
            && !needs_fence(input)
        {
            *rel = input.take();
        }
    });
}

/// Returns whether a query must stay behind an optimization fence ([`Rel::fenced`]) after its CTEs have been inlined.
/// If converted to a join, it could lock or fail on rows that no outer row needs.
fn needs_fence(query: &Rel) -> bool {
    !ColumnSet::free(query).is_empty() && (tree_may_fail(query) || locks_at_any_level(query))
}

fn renamed(id: ColumnId, renames: &[(ColumnId, ColumnId)]) -> ColumnId {
    renames.iter().find(|(from, _)| *from == id).map_or(id, |(_, to)| *to)
}

/// Renames column references everywhere, lists of columns included.
fn rename(rel: &mut Rel, renames: &[(ColumnId, ColumnId)]) {
    let in_scalar = |scalar: &mut Scalar| {
        if let Scalar::Column { id, .. } = scalar {
            *id = renamed(*id, renames);
        }
        if let Scalar::Subquery(subquery) = scalar {
            subquery.output.iter_mut().for_each(|id| *id = renamed(*id, renames));
        }
    };
    rel.for_each_rel_mut(&mut |rel| {
        rel.for_each_scalar_mut(&mut |scalar| {
            rename_scalar(scalar, &in_scalar);
        });
        match rel {
            Rel::Distinct { columns, .. } | Rel::Cte { columns, .. } => {
                columns.iter_mut().for_each(|id| *id = renamed(*id, renames))
            }
            Rel::SetOp { left_columns, right_columns, columns, .. } => {
                left_columns.iter_mut().chain(right_columns).chain(columns).for_each(|id| *id = renamed(*id, renames));
            }
            Rel::Aggregate { keys, .. } => {
                // A plain key goes by its column's own id.
                for (id, key) in keys {
                    if let Scalar::Column { id: read, .. } = key
                        && renamed(*id, renames) == *read
                    {
                        *id = *read;
                    }
                }
            }
            Rel::With { ctes, .. } => {
                for cte in ctes {
                    cte.output.iter_mut().for_each(|id| *id = renamed(*id, renames));
                    if let Some((_, output, _)) = &mut cte.recursive {
                        output.iter_mut().for_each(|id| *id = renamed(*id, renames));
                    }
                }
            }
            _ => {}
        }
    });
}

/// Renames the columns of one expression. The queries of its subqueries are visited separately, with their operators.
fn rename_scalar(scalar: &mut Scalar, rename: &dyn Fn(&mut Scalar)) {
    scalar.for_each_child_mut(&mut |child| rename_scalar(child, rename));
    rename(scalar);
}

/// Adds the scans of each CTE in a tree to `counts`, by the CTE's id.
pub(crate) fn count_readers(rel: &Rel, counts: &mut Vec<usize>) {
    if let Rel::Cte { id, .. } = rel {
        if counts.len() <= *id {
            counts.resize(id + 1, 0);
        }
        counts[*id] += 1;
    }
    rel.for_each_input(&mut |input| count_readers(input, counts));
    rel.for_each_scalar(&mut |scalar| count_in(scalar, counts));
}

fn count_in(scalar: &Scalar, counts: &mut Vec<usize>) {
    if let Scalar::Subquery(subquery) = scalar {
        count_readers(&subquery.query, counts);
    }
    scalar.for_each_child(&mut |child| count_in(child, counts));
}

/// Returns whether a CTE must be neither inlined nor reduced by pushdown. For example, an inlined copy that runs again
/// in a READ COMMITTED recheck could take extra jobs from a queue table.
pub(super) fn runs_as_written(cte: &Cte) -> bool {
    cte.materialized || has_effects(&cte.query) || cte.query.is_volatile() || locks_at_any_level(&cte.query)
}

/// Whether a query or one of its subqueries has a locking clause.
pub(crate) fn locks_at_any_level(query: &Rel) -> bool {
    let locks = |part: &Scalar| matches!(part, Scalar::Subquery(inner) if locks_at_any_level(&inner.query));
    let mut found = query.locks_rows();
    query.for_each_scalar_deep(&mut |scalar| found = found || scalar.any(&locks));
    found
}

/// Returns whether a tree writes, locks rows or calls a volatile function.
pub(crate) fn has_effects(rel: &Rel) -> bool {
    if matches!(rel, Rel::Insert(_) | Rel::Update(_) | Rel::Delete(_) | Rel::Merge(_) | Rel::Lock { .. }) {
        return true;
    }
    let mut found = false;
    rel.for_each_scalar(&mut |scalar| found = found || scalar.is_volatile());
    rel.for_each_input(&mut |input| found = found || has_effects(input));
    found
}
