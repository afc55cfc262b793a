//! [`ColumnSet`]: a set of column ids as bits.

use smallvec::SmallVec;

use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ColumnSet(SmallVec<u64, 4>);

impl ColumnSet {
    pub fn insert(&mut self, id: ColumnId) {
        let word = id / 64;
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (id % 64);
    }

    pub fn contains(&self, id: ColumnId) -> bool {
        self.0.get(id / 64).is_some_and(|word| word & (1 << (id % 64)) != 0)
    }

    pub fn intersects(&self, other: &ColumnSet) -> bool {
        self.0.iter().zip(&other.0).any(|(a, b)| a & b != 0)
    }

    pub fn union_with(&mut self, other: &ColumnSet) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        self.0.iter_mut().zip(&other.0).for_each(|(a, b)| *a |= b);
    }

    /// Returns the smallest column id in the set.
    pub fn first(&self) -> Option<ColumnId> {
        let word = self.0.iter().position(|word| *word != 0)?;
        Some(word * 64 + self.0[word].trailing_zeros() as usize)
    }

    /// The columns in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = ColumnId> {
        self.0.iter().enumerate().flat_map(|(at, word)| {
            let rests = std::iter::successors(Some(*word), |rest| Some(rest & rest.wrapping_sub(1)));
            rests.take_while(|rest| *rest != 0).map(move |rest| at * 64 + rest.trailing_zeros() as usize)
        })
    }

    /// Returns the columns of this set that are not in `other`.
    pub fn minus(&self, other: &ColumnSet) -> ColumnSet {
        let word = |(at, word): (usize, &u64)| word & !other.0.get(at).copied().unwrap_or(0);
        ColumnSet(self.0.iter().enumerate().map(word).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    pub fn is_subset(&self, other: &ColumnSet) -> bool {
        self.minus(other).is_empty()
    }

    /// All columns that a scalar names.
    pub fn of(scalar: &Scalar) -> ColumnSet {
        let mut set = ColumnSet::default();
        set.add(scalar);
        set
    }

    pub fn add(&mut self, scalar: &Scalar) {
        scalar.for_each_column(&mut |id| self.insert(id));
    }

    /// Adds the columns that a write or lock operator provides to its own expressions. These are the columns of the
    /// new, old and excluded rows, and of a recheck.
    pub fn add_written_rows(&mut self, rel: &Rel) {
        if let Some(recheck) = rel.recheck() {
            recheck.own_columns().for_each(|id| self.insert(id));
        }
        match rel {
            Rel::Insert(insert) => {
                let width = insert.table.columns.len();
                (insert.row_first..=insert.row_first + width).for_each(|id| self.insert(id));
                (insert.excluded_first..=insert.excluded_first + width).for_each(|id| self.insert(id));
                insert.on_conflict.iter().for_each(|conflict| self.insert(conflict.updated));
            }
            Rel::Update(update) => (update.target.first..=update.target.key()).for_each(|id| self.insert(id)),
            Rel::Delete(delete) => (delete.target.first..=delete.target.key()).for_each(|id| self.insert(id)),
            Rel::Merge(merge) => {
                (merge.target.first..=merge.target.key()).chain([merge.action]).for_each(|id| self.insert(id))
            }
            _ => {}
        }
        let old = match rel {
            Rel::Insert(insert) => insert.old_first.zip(Some(&insert.table)),
            Rel::Update(update) => update.old_first.zip(Some(&update.target.table)),
            Rel::Merge(merge) => merge.old_first.zip(Some(&merge.target.table)),
            _ => None,
        };
        old.into_iter().flat_map(|(first, table)| first..first + table.columns.len()).for_each(|id| self.insert(id));
    }

    /// The output columns of an operator.
    pub fn output(rel: &Rel) -> ColumnSet {
        let mut set = ColumnSet::default();
        rel.for_each_output(&mut |id| set.insert(id));
        set
    }

    /// A table's columns and key.
    pub fn output_of_scan(scan: &Scan) -> ColumnSet {
        (scan.first..=scan.key()).collect()
    }

    /// Every column that the tree defines anywhere, inside subqueries too.
    pub fn defined(rel: &Rel) -> ColumnSet {
        let mut set = ColumnSet::default();
        define(rel, &mut set);
        set
    }

    /// Columns that the tree reads from outside.
    pub fn free(rel: &Rel) -> ColumnSet {
        let mut read = ColumnSet::default();
        rel.for_each_scalar_deep(&mut |scalar| read.add(scalar));
        if read.is_empty() { read } else { read.minus(&ColumnSet::defined(rel)) }
    }
}

impl FromIterator<ColumnId> for ColumnSet {
    fn from_iter<I: IntoIterator<Item = ColumnId>>(ids: I) -> Self {
        let mut set = ColumnSet::default();
        ids.into_iter().for_each(|id| set.insert(id));
        set
    }
}

fn define(rel: &Rel, set: &mut ColumnSet) {
    // Columns that are only passed on are left to the inputs, so that the walk is linear.
    match rel {
        Rel::Map { exprs, .. } => exprs.iter().for_each(|(id, _)| set.insert(*id)),
        Rel::ProjectSet { sets, .. } => sets.iter().for_each(|call| set.insert(call.column)),
        Rel::Window { calls, .. } => calls.iter().for_each(|(id, _)| set.insert(*id)),
        Rel::Barrier { precheck, .. } => precheck.columns.iter().for_each(|id| set.insert(*id)),
        Rel::Join { .. }
        | Rel::Filter { .. }
        | Rel::Distinct { .. }
        | Rel::Sort { .. }
        | Rel::Limit { .. }
        | Rel::With { .. }
        | Rel::Lock { .. } => {}
        other => other.for_each_output(&mut |id| set.insert(id)),
    }
    set.add_written_rows(rel);
    rel.for_each_input(&mut |input| define(input, set));
    rel.for_each_scalar(&mut |scalar| define_in(scalar, set));
}

fn define_in(scalar: &Scalar, set: &mut ColumnSet) {
    if let Scalar::Subquery(subquery) = scalar {
        define(&subquery.query, set);
    }
    scalar.for_each_child(&mut |child| define_in(child, set));
}
