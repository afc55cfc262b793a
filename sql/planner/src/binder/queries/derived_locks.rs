//! FOR UPDATE and FOR SHARE through views and subqueries: the rows of the tables below them are locked.
//!
//! A row that changed while its lock was awaited is read again. The conditions and computed columns between the table and the
//! locking clause must then be evaluated again, so they are repeated above the lock.

use alluvium_base::error::{Result, SqlError};

use crate::binder::names::Namespace;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;
use crate::rewrite::condition_order::order_from;

/// The tables that a FROM item reads. As in PostgreSQL, those of WITH queries and of subqueries in expressions do not count.
pub(crate) fn tables_below(rel: &Rel) -> Vec<Scan> {
    let (mut tables, mut open) = (Vec::new(), vec![rel]);
    while let Some(rel) = open.pop() {
        match rel {
            Rel::Scan(scan) => tables.push(scan.clone()),
            Rel::With { input, .. } => open.push(input),
            other => other.for_each_input(&mut |input| open.push(input)),
        }
    }
    tables
}

/// Notes the tables below the FROM item of a view, a subquery or a join with an alias.
pub(crate) fn derived(rel: Rel, mut names: Namespace) -> (Rel, Namespace) {
    names.items[0].tables_below = tables_below(&rel);
    (rel, names)
}

/// The expressions between locked tables and their locking clause.
#[derive(Default)]
pub(crate) struct Recheck {
    pub conditions: Vec<Scalar>,
    /// Computed columns, in terms of the tables' columns.
    definitions: Vec<(ColumnId, Scalar)>,
    reached: Vec<ColumnId>,
    /// The number of leading conditions whose order is final.
    ordered: usize,
}

impl Recheck {
    /// Collects them for tables given by their first columns. 0A000 unless each result row stems from one row of each table.
    pub fn of(rel: &Rel, tables: &[ColumnId]) -> Result<Self> {
        let mut recheck = Self::default();
        recheck.collect(rel, tables)?;
        recheck.fix_order();
        if tables.iter().all(|table| recheck.reached.contains(table)) {
            // The planner does not reorder a single predicate: a row that a view now hides must not meet the reader's conditions.
            if recheck.conditions.len() > 1 {
                recheck.conditions = vec![Scalar::And(recheck.conditions)];
            }
            return Ok(recheck);
        }
        let detail = "It has WITH, grouping, DISTINCT, a set operation, a window or set-returning function, \
                      or the nullable side of an outer join.";
        Err(SqlError::unsupported("locking rows through this view or subquery").with_detail(detail))
    }

    /// Replaces computed columns by their definitions.
    pub fn expand(&self, scalar: &mut Scalar) {
        scalar.rewrite(&mut |part| {
            if let Scalar::Column { id, .. } = part
                && let Some((_, definition)) = self.definitions.iter().find(|(column, _)| column == id)
            {
                *part = definition.clone();
            }
        });
    }

    /// Orders the conditions so far. Later ones will follow them.
    fn fix_order(&mut self) {
        order_from(&mut self.conditions, self.ordered);
        self.ordered = self.conditions.len();
    }

    fn collect(&mut self, rel: &Rel, tables: &[ColumnId]) -> Result<()> {
        alluvium_base::stack::check()?;
        let reached_before = self.reached.len();
        match rel {
            Rel::Scan(scan) if tables.contains(&scan.first) => self.reached.push(scan.first),
            Rel::Join { kind: JoinKind::Inner, left, right, .. } => {
                self.collect(left, tables)?;
                self.collect(right, tables)?;
            }
            Rel::Join { kind: JoinKind::Left, left: input, .. }
            | Rel::Join { kind: JoinKind::Right, right: input, .. }
            | Rel::Filter { input, .. }
            | Rel::Barrier { input, .. }
            | Rel::Map { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::Lock { input, .. } => self.collect(input, tables)?,
            _ => {}
        }
        match rel {
            _ if self.reached.len() == reached_before => {}
            Rel::Barrier { .. } | Rel::Limit { .. } | Rel::Lock { .. } => self.fix_order(),
            Rel::Filter { predicates, .. } | Rel::Join { kind: JoinKind::Inner, on: predicates, .. } => {
                for mut condition in predicates.iter().cloned() {
                    self.expand(&mut condition);
                    self.conditions.push(condition);
                }
            }
            Rel::Map { exprs, .. } => {
                for (id, mut definition) in exprs.iter().filter(|(_, scalar)| !scalar.is_volatile()).cloned() {
                    self.expand(&mut definition);
                    self.definitions.push((id, definition));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
