//! Plans of access paths: scans, and index joins.

use alluvium_base::error::{Result, SqlError};

use super::{AccessPath, Method, undecided};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::physical::Physical;
use crate::plan::{JoinKind, Node, ScanOutput};

impl Planner<'_> {
    /// The scan of a path. The other arguments are those from which the path was made.
    pub(crate) fn create_scan_plan(
        &mut self,
        path: &AccessPath,
        scan: &Scan,
        predicates: &[Scalar],
        columns: &[ColumnId],
    ) -> Result<Physical> {
        let tested: Vec<Scalar> = undecided(predicates, &path.decided).cloned().collect();
        let measured = if let Method::Nearest { distance, .. } = &path.method { Some(distance) } else { None };
        let (layout, output) = self.scan_output(scan, tested.iter().chain(measured), columns);
        let table = scan.table.clone();
        let filter = self.lower_conjunction(&tested, &layout)?;
        let node = match &path.method {
            Method::Sequential => Node::SeqScan { table, output, filter },
            Method::Range { index, range, backward, held } => {
                let range = range.try_map(&mut |_, value| self.lower(value, &[]))?;
                let covered = is_covered(held.as_ref(), &layout);
                Node::IndexScan { table, index: index.clone(), range, backward: *backward, covered, output, filter }
            }
            Method::Keys(search) => {
                let terms = || self.conjunction_order(&tested).into_iter();
                let text_recheck = path.text_search.and_then(|at| terms().position(|term| term.same(&predicates[at])));
                let search = search.try_map(&mut |_, value| self.lower(value, &[]))?;
                Node::KeyScan { table, search, output, filter, text_recheck }
            }
            Method::Nearest { index, ordering, distance } => {
                let ordering = Box::new(ordering.try_map(|value| self.lower(value, &[]))?);
                let distance = self.lower(distance, &layout)?;
                Node::NearestScan { table, index: index.clone(), ordering, distance, output, filter }
            }
            Method::Vector { index, search } => {
                let search = Box::new(search.try_map(&mut |_, value| self.lower(value, &[]))?);
                Node::VectorScan { table, index: index.clone(), search, output, filter }
            }
        };
        Ok(self.physical(node, layout, path.rows, path.startup_cost, path.total_cost))
    }

    /// A join that runs a path for each row of `left`, and keeps their order. `extra` are further conditions of the join, which are
    /// tested after the predicates.
    #[allow(clippy::too_many_arguments)]
    pub(crate) fn create_index_join(
        &mut self,
        path: &AccessPath,
        scan: &Scan,
        predicates: &[Scalar],
        columns: &[ColumnId],
        kind: JoinKind,
        left: Physical,
        extra: &[Scalar],
    ) -> Result<Physical> {
        let Method::Range { index, range, backward: false, held } = &path.method else {
            return Err(SqlError::internal("an index join needs a forward search by ranges"));
        };
        let tested: Vec<Scalar> = undecided(predicates, &path.decided).chain(extra).cloned().collect();
        let is_filtering = matches!(kind, JoinKind::Semi | JoinKind::Anti);
        let (own, output) = self.scan_output(scan, tested.iter(), if is_filtering { &[] } else { columns });
        let range = range.try_map(&mut |_, value| self.lower(value, &left.layout))?;
        let layout = [&left.layout[..], &own[..]].concat();
        let filter = self.with_lookup_columns(&left.layout, |planner| planner.lower_conjunction(&tested, &layout))?;
        let rows = left.plan.rows * path.rows;
        let startup = left.plan.startup_cost + path.startup_cost;
        let total = left.plan.total_cost + left.plan.rows * path.total_cost;
        let table = scan.table.clone();
        let index = index.clone();
        let covered = is_covered(held.as_ref(), &own);
        let node = Node::IndexJoin { kind, left: Box::new(left.plan), table, index, range, covered, output, filter };
        Ok(self.physical(node, if is_filtering { left.layout } else { layout }, rows, startup, total))
    }

    /// Returns the output columns of a scan. The requested columns come first, in order, followed by the columns that
    /// the filter reads.
    fn scan_output<'s>(
        &self,
        scan: &Scan,
        filters: impl Iterator<Item = &'s Scalar>,
        wanted: &[ColumnId],
    ) -> (Vec<ColumnId>, ScanOutput) {
        let own = scan.columns();
        let mut columns: Vec<usize> = Vec::new();
        let mut with_key = false;
        let mut add = |id: ColumnId| {
            with_key |= id == scan.key();
            if own.contains(&id) && !columns.contains(&(id - scan.first)) {
                columns.push(id - scan.first);
            }
        };
        wanted.iter().for_each(|id| add(*id));
        filters.for_each(|filter| filter.for_each_column(&mut add));
        let mut layout: Vec<ColumnId> = columns.iter().map(|position| scan.first + position).collect();
        if with_key {
            layout.push(scan.key());
        }
        let alias = self.columns.alias(scan.first).unwrap_or(&scan.table.name);
        let unread = columns.iter().copied().filter(|position| self.unread.contains(scan.first + position)).collect();
        (layout, ScanOutput { columns, with_key, unread, alias: std::sync::Arc::from(alias) })
    }
}

fn is_covered(held: Option<&ColumnSet>, layout: &[ColumnId]) -> bool {
    held.is_some_and(|held| layout.iter().all(|id| held.contains(*id)))
}
