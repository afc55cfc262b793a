//! [`Recheck`]: the input of a lock or a write, as it runs again for one row.

/// The steps that repeat an operator's input under READ COMMITTED, when a locked row has changed since the snapshot. They work in
/// place on the input row, which has the new versions of the locked rows and the rows that the other relations contributed.
///
/// Columns are ids in a logical tree, and positions in a plan.
#[derive(Clone, Debug)]
pub struct Recheck<E> {
    /// The steps, in evaluation order.
    pub steps: Vec<RecheckStep<E>>,
}

/// A step of a [`Recheck`].
#[derive(Clone, Debug)]
pub enum RecheckStep<E> {
    /// Tests a condition. If it is not true, the innermost nullable side of an outer join has no row. Outside any
    /// nullable side, the row is rejected.
    Filter(E),
    /// Tests a condition like [`RecheckStep::Filter`]. It reads the row of a UNION ALL, where PostgreSQL would try all rows of
    /// the union, so the client is warned if it is not true.
    UnionFilter(E),
    /// Recomputes a column from an expression.
    Compute(usize, E),
    /// The start of a nullable side of an outer join.
    BeginNullable,
    /// The end of the innermost nullable side.
    EndNullable {
        /// The columns that become NULL if the side has no row.
        columns: Vec<usize>,
        /// A boolean column that tells later steps whether the side has a row. Such columns follow the input row, in
        /// the order of their steps.
        matched: usize,
    },
}

impl<E> Default for Recheck<E> {
    fn default() -> Self {
        Self { steps: Vec::new() }
    }
}

impl<E> Recheck<E> {
    /// The expressions.
    pub fn iter(&self) -> impl Iterator<Item = &E> {
        self.steps.iter().filter_map(|step| match step {
            RecheckStep::Filter(expr) | RecheckStep::UnionFilter(expr) | RecheckStep::Compute(_, expr) => Some(expr),
            RecheckStep::BeginNullable | RecheckStep::EndNullable { .. } => None,
        })
    }

    /// The expressions, mutably.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut E> {
        self.steps.iter_mut().filter_map(|step| match step {
            RecheckStep::Filter(expr) | RecheckStep::UnionFilter(expr) | RecheckStep::Compute(_, expr) => Some(expr),
            RecheckStep::BeginNullable | RecheckStep::EndNullable { .. } => None,
        })
    }

    /// Returns the columns that the recheck adds to the input row while it runs.
    pub(crate) fn own_columns(&self) -> impl Iterator<Item = usize> {
        self.steps.iter().filter_map(|step| match step {
            RecheckStep::EndNullable { matched, .. } => Some(*matched),
            _ => None,
        })
    }
}
