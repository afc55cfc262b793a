//! Statistics of derived columns: those of CTEs, subqueries, groups, set operations and VALUES, traced to the columns of tables.

use std::sync::Arc;

use alluvium_catalog::{Oid, SystemView, Table};

use crate::Planner;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::cost;
use crate::plan::SetOperation;
use crate::proofs::casts::estimated_column;

/// The maximum number of derivations that are followed for one column. A column of a grouping set may be derived from
/// itself.
const MAX_STEPS: usize = 64;

/// The source of a column's values.
#[derive(Clone, Copy)]
enum Derivation {
    /// Another column, or some of its values.
    Column(ColumnId),
    /// A column of a CTE, by the CTE's id and its position.
    Cte(usize, usize),
    /// The values of both columns.
    Union(ColumnId, ColumnId),
    /// A list with this number of values.
    Listed(usize),
    /// A column of a system view, by its position.
    System(&'static SystemView, usize),
}

/// The source of each derived column of a statement, for finding its statistics, and the facts proved about the
/// statement's CTEs.
#[derive(Default)]
pub(crate) struct DerivedColumns {
    columns: hashbrown::HashMap<ColumnId, Derivation>,
    /// The output columns of each CTE that is not recursive.
    ctes: hashbrown::HashMap<usize, Vec<ColumnId>>,
    /// The CTEs that are certain to have at most one row, as far as they have been planned.
    pub single_ctes: hashbrown::HashSet<usize>,
    /// The tables that are read below a barrier. Their statistics have values of hidden rows.
    pub protected_tables: hashbrown::HashSet<Oid>,
}

impl DerivedColumns {
    /// Traces the derived columns of a statement and its subqueries to their sources.
    pub fn of(rel: &mut Rel) -> Self {
        let mut derived = Self::default();
        rel.for_each_rel_mut(&mut |rel| {
            derived.note(rel);
            if let Rel::Barrier { input, .. } = rel {
                derived.protect(input);
            }
        });
        derived
    }

    fn protect(&mut self, rel: &mut Rel) {
        rel.for_each_rel_mut(&mut |rel| {
            if let Rel::Scan(scan) = rel {
                self.protected_tables.insert(scan.table.oid);
            }
        });
    }

    fn note(&mut self, rel: &Rel) {
        match rel {
            Rel::Map { exprs, .. } | Rel::Aggregate { keys: exprs, .. } => {
                let sources =
                    exprs.iter().filter_map(|(id, expr)| Some((*id, source(expr).filter(|from| from != id)?)));
                self.columns.extend(sources.map(|(id, from)| (id, Derivation::Column(from))));
            }
            Rel::Cte { id, columns, .. } => {
                self.columns.extend(columns.iter().enumerate().map(|(at, own)| (*own, Derivation::Cte(*id, at))));
            }
            Rel::System { view, columns, .. } => {
                self.columns.extend(columns.iter().enumerate().map(|(at, own)| (*own, Derivation::System(view, at))));
            }
            Rel::With { ctes, .. } => {
                self.ctes
                    .extend(ctes.iter().filter(|cte| cte.recursive.is_none()).map(|cte| (cte.id, cte.output.clone())));
            }
            Rel::SetOp { operation, left_columns, right_columns, columns, .. } => {
                for ((id, left), right) in columns.iter().zip(left_columns).zip(right_columns) {
                    let derivation = match operation {
                        _ if id == left || id == right => continue,
                        SetOperation::Union => Derivation::Union(*left, *right),
                        SetOperation::Intersect | SetOperation::Except => Derivation::Column(*left),
                    };
                    self.columns.insert(*id, derivation);
                }
            }
            Rel::Values { rows, columns } if rows.len() > 1 => {
                self.columns.extend(columns.iter().map(|id| (*id, Derivation::Listed(rows.len()))));
            }
            _ => {}
        }
    }

    fn cte_column(&self, cte: usize, position: usize) -> Option<ColumnId> {
        self.ctes.get(&cte)?.get(position).copied()
    }
}

/// Returns the column that supplies most of an expression's values, if there is one.
fn source(expr: &Scalar) -> Option<ColumnId> {
    match expr.ordered_by().0 {
        Scalar::Coalesce { args, .. } => source(args.first()?),
        expr => estimated_column(expr).map(|(id, _)| id),
    }
}

impl Planner<'_> {
    /// The table column whose statistics describe a column. Both have the same type.
    pub(crate) fn source_column(&self, mut id: ColumnId) -> Option<(&Arc<Table>, usize)> {
        let data_type = self.columns.infos[id].data_type;
        for _ in 0..MAX_STEPS {
            if let Some(found) = self.columns.table_column(id) {
                return Some(found);
            }
            id = match *self.derived.columns.get(&id)? {
                Derivation::Column(from) => from,
                Derivation::Cte(cte, position) => self.derived.cte_column(cte, position)?,
                Derivation::Union(..) | Derivation::Listed(_) | Derivation::System(..) => return None,
            };
            if !self.columns.infos[id].data_type.same_type(data_type) {
                return None;
            }
        }
        None
    }

    /// Distinct values of a column that is not a table's.
    pub(crate) fn derived_distinct(&self, id: ColumnId) -> f64 {
        let mut steps = MAX_STEPS;
        self.traced_distinct(id, &mut steps)
    }

    fn traced_distinct(&self, id: ColumnId, steps: &mut usize) -> f64 {
        if self.columns.table_column(id).is_some() {
            return self.distinct(id);
        }
        let Some(derivation) = self.derived.columns.get(&id).filter(|_| *steps > 0) else {
            return cost::UNKNOWN_DISTINCT;
        };
        *steps -= 1;
        match *derivation {
            Derivation::Column(from) => self.traced_distinct(from, steps),
            Derivation::Cte(cte, position) => match self.derived.cte_column(cte, position) {
                Some(from) => self.traced_distinct(from, steps),
                None => cost::UNKNOWN_DISTINCT,
            },
            // The branches of a union mostly draw on the same values.
            Derivation::Union(left, right) => self.traced_distinct(left, steps).max(self.traced_distinct(right, steps)),
            Derivation::Listed(count) => count as f64,
            Derivation::System(view, at) => view.distinct(at, &self.context.catalog).unwrap_or(cost::UNKNOWN_DISTINCT),
        }
    }
}
