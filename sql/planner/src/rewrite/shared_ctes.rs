//! Pushdown into CTEs with several readers: such a CTE computes only the rows and the columns that some reader needs.
//!
//! The readers keep their filters. A CTE that is MATERIALIZED or recursive, or that has side effects, stays as it is.

use hashbrown::{HashMap, HashSet};

use super::column_pruning::add_listed;
use super::ctes::runs_as_written;
use super::leakproof::{is_leakproof, leaky_columns};
use super::simplify::{conjuncts, implied_by_or, substitute};
use crate::Planner;
use crate::binder::expressions::constant;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Cte, Rel};
use crate::logical::scalar::{ColumnId, Scalar, SubqueryKind};
use crate::proofs::casts::is_lossless;
use crate::proofs::equal_values::tells_equal_values_apart;

/// The longest chain of CTEs through which unread columns are followed. Each link takes a pass over the statement.
const MAX_CHAIN: usize = 8;

impl Planner<'_> {
    /// Restricts each CTE to the rows and columns that its readers need. `output` lists the statement's output columns.
    /// Predicate pushdown must have run already.
    pub(super) fn narrow_ctes(&mut self, rel: &mut Rel, output: &[ColumnId]) {
        let open = open_ctes(rel);
        if open.is_empty() {
            return;
        }
        rel.for_each_rel_mut(&mut |rel| {
            let Rel::With { ctes, input } = rel else { return };
            // A CTE is read only by those that follow it.
            let mut readers = Readers::new();
            add_readers(input, &mut readers);
            for cte in ctes.iter_mut().rev() {
                if let Some(own) = readers.remove(&cte.id).filter(|_| open.contains(&cte.id)) {
                    self.filter_cte(cte, own);
                }
                add_readers(&mut cte.query, &mut readers);
                cte.recursive.iter_mut().for_each(|(term, ..)| add_readers(term, &mut readers));
            }
        });
        for _ in 0..MAX_CHAIN {
            if !drop_unread_columns(rel, output, &open) {
                break;
            }
            self.prune_columns(rel, output);
        }
    }

    /// Pushes the OR of the readers' filters into a CTE.
    fn filter_cte(&mut self, cte: &mut Cte, readers: Vec<Reader>) {
        let leaky = leaky_columns(&cte.query);
        let mut branches: Vec<Scalar> = Vec::new();
        for Reader { columns, mut predicates } in readers {
            let renames: Vec<_> =
                columns.into_iter().zip(cte.output.iter().map(|id| self.columns.scalar(*id))).collect();
            predicates.iter_mut().for_each(|predicate| substitute(predicate, &renames));
            // They will meet rows that the CTE's own conditions reject, and values that it merges with equal ones.
            predicates
                .retain(|predicate| is_leakproof(predicate, &leaky) && !tells_equal_values_apart(predicate, &|_| true));
            if predicates.is_empty() {
                return;
            }
            branches.push(constant::and(predicates));
        }
        let any = constant::or(branches);
        if any.size() <= Scalar::MAX_COPIED_SIZE {
            let filters = by_column(any);
            cte.query = self.push(cte.query.take(), filters.clone());
            self.cte_filters.insert(cte.id, filters);
        }
    }
}

/// A scan of a CTE, with the predicates directly above it that could be evaluated anywhere.
struct Reader {
    columns: Vec<ColumnId>,
    predicates: Vec<Scalar>,
}

/// The readers of each CTE, by its id.
type Readers = HashMap<usize, Vec<Reader>>;

fn add_readers(rel: &mut Rel, readers: &mut Readers) {
    rel.for_each_scalar_mut(&mut |scalar| scalar.for_each_subquery_mut(&mut |query| add_readers(query, readers)));
    let (source, predicates) = match &*rel {
        Rel::Filter { input, predicates } => (input.as_ref(), predicates.as_slice()),
        other => (other, &[][..]),
    };
    if let Rel::Cte { id, columns, .. } = source {
        let is_fixed = |part: &Scalar| match part {
            Scalar::Column { id, .. } => !columns.contains(id),
            Scalar::Literal { .. } | Scalar::Parameter { .. } => false,
            Scalar::Cast { expr, to, .. } if is_lossless(expr.data_type(), *to) => false,
            // It counts as leakproof but may fail, and this reader may never run.
            other if other.is_stable_constant() => true,
            Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => !function.is_builtin(),
            other => matches!(other, Scalar::Subquery(_)),
        };
        let is_movable = |predicate: &&Scalar| !predicate.any(&is_fixed) && !predicate.is_stable_constant();
        let predicates = predicates.iter().filter(is_movable).cloned().collect();
        readers.entry(*id).or_default().push(Reader { columns: columns.clone(), predicates });
    } else {
        rel.for_each_input_mut(&mut |input| add_readers(input, readers));
    }
}

/// Conditions that follow from a predicate, each on one column where that is possible: those pass aggregations and joins.
fn by_column(predicate: Scalar) -> Vec<Scalar> {
    let mut terms = Vec::new();
    let mut conditions = Vec::new();
    conjuncts(predicate, &mut terms);
    for term in terms {
        let read = ColumnSet::of(&term);
        let before = conditions.len();
        conditions.extend(read.iter().filter_map(|id| implied_by_or(&term, &ColumnSet::from_iter([id]))));
        if conditions.len() == before {
            conditions.push(term);
        }
    }
    conditions
}

/// The ids of the CTEs that may be changed. Copies of a CTE share its id and must stay alike, so they are left out.
fn open_ctes(rel: &mut Rel) -> HashSet<usize> {
    let mut seen = HashSet::new();
    let mut open = HashSet::new();
    rel.for_each_rel_mut(&mut |rel| {
        let Rel::With { ctes, .. } = &*rel else { return };
        for cte in ctes {
            if seen.insert(cte.id) && !runs_as_written(cte) {
                open.insert(cte.id);
            } else {
                open.remove(&cte.id);
            }
        }
    });
    open
}

/// Removes the columns that no reader uses from the `open` CTEs and from their readers. Returns whether there were any.
fn drop_unread_columns(rel: &mut Rel, output: &[ColumnId], open: &HashSet<usize>) -> bool {
    let mut read: ColumnSet = output.iter().copied().collect();
    rel.for_each_rel_mut(&mut |rel| {
        add_listed(rel, &mut read);
        rel.for_each_scalar(&mut |scalar| add_read(scalar, &mut read));
    });
    let mut positions: HashMap<usize, ColumnSet> = HashMap::new();
    rel.for_each_rel_mut(&mut |rel| {
        if let Rel::Cte { id, columns, .. } = &*rel
            && open.contains(id)
        {
            let used = positions.entry(*id).or_default();
            (0..columns.len()).filter(|at| read.contains(columns[*at])).for_each(|at| used.insert(at));
        }
    });
    let mut has_dropped = false;
    let mut narrow = |id: usize, columns: &mut Vec<ColumnId>| {
        let Some(used) = positions.get(&id) else { return };
        let width = columns.len();
        if used.is_empty() {
            // A subquery is identified by the columns that it defines.
            columns.truncate(1);
        } else {
            *columns = used.iter().map(|at| columns[at]).collect();
        }
        has_dropped |= columns.len() < width;
    };
    rel.for_each_rel_mut(&mut |rel| match rel {
        Rel::Cte { id, columns, .. } => narrow(*id, columns),
        Rel::With { ctes, .. } => ctes.iter_mut().for_each(|cte| narrow(cte.id, &mut cte.output)),
        _ => {}
    });
    has_dropped
}

/// Adds the columns that a scalar names, and those that it takes from its subqueries.
fn add_read(scalar: &Scalar, read: &mut ColumnSet) {
    match scalar {
        Scalar::Column { id, .. } => read.insert(*id),
        Scalar::Subquery(subquery) if !matches!(subquery.kind, SubqueryKind::Exists { .. }) => {
            subquery.output.iter().for_each(|id| read.insert(*id));
        }
        _ => {}
    }
    scalar.for_each_child(&mut |child| add_read(child, read));
}
