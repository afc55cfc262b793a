//! Access paths of a table: scan of all, of its primary key or of an index by equality and range, in key order forward or
//! backward, lists of keys looked up one by one, and several searches one after another for an OR.

use alluvium_base::error::Result;
use alluvium_catalog::IndexColumn;
use alluvium_types::collation::key_holds_value;

use super::cost;
use super::inverted::InvertedSearch;
use super::key_list::ListSearch;
use super::search::{IndexPath, PathEnd, Searching, is_search_value};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::physical::{Demand, Physical};
use crate::plan::{IndexRange, Node, RangeEnd, ScanOutput};
use crate::rewrite::leakproof::is_leakproof;
use crate::rewrite::simplify::conjuncts;

/// An OR of more branches than this is not answered by a search for each.
const MAX_SEARCHES: usize = 16;

/// Bytes that a column takes in an index, as a guess.
const ENTRY_BYTES: f64 = 16.0;

/// A way to read a table.
enum Access {
    Sequential,
    Index {
        path: IndexPath,
        backward: bool,
    },
    List(ListSearch),
    Inverted(InvertedSearch),
    /// Planned in full.
    Searches(Physical),
}

impl Planner<'_> {
    /// Plans a table with its predicates.
    pub(crate) fn scan(&mut self, scan: &Scan, predicates: &[Scalar], demand: &Demand<'_>) -> Result<Physical> {
        if scan.inherit {
            return self.scan_hierarchy(scan, predicates, demand);
        }
        self.scan_table(scan, predicates, demand, true)
    }

    /// `split`: an OR may become several searches.
    fn scan_table(&mut self, scan: &Scan, predicates: &[Scalar], demand: &Demand<'_>, split: bool) -> Result<Physical> {
        let own = ColumnSet::output_of_scan(scan);
        let outside = |value: &Scalar| is_search_value(value, &own);
        let searching = Searching { scan, predicates, outside: &outside, listed: &[], listed_by: None };
        let rows = self.table_rows(&scan.table);
        let total = (rows * self.selectivity_of_all(predicates)).max(1.0);
        let mut paths = self.index_paths(searching);
        paths
            .iter_mut()
            .for_each(|path| path.covered = self.scans.index_only && covers(scan, path, predicates, demand));
        // A unique key given in full needs no comparison with anything else.
        if let Some(path) = paths.iter().find(|path| path.unique_key()) {
            return self.index_scan(scan, path.clone(), predicates, demand, false, total.min(1.0), rows);
        }
        let wanted = demand.fetched(total);
        let sequential = self.pages_cost(&scan.table) + rows * (cost::ROW + cost::OPERATOR * predicates.len() as f64);
        let sort = if demand.order.is_empty() { 0.0 } else { cost::sort(total, demand.limit) };
        let (mut least, mut best) = match self.key_order(scan, None, demand.order) {
            Some(false) => (sequential * wanted / total.max(1.0), Access::Sequential),
            _ => (sequential + sort, Access::Sequential),
        };
        if !self.scans.sequential {
            least = f64::INFINITY;
        }
        for path in paths {
            let found = path.rows(rows);
            let left = (predicates.len() - path.decided.len()) as f64;
            // The rows of a primary key range lie side by side: its pages are read, too.
            let pages = if path.covered {
                found * ENTRY_BYTES * path.columns.len() as f64 / cost::PAGE_BYTES
            } else if path.index.is_none() && !path.unique_key() {
                self.pages_cost(&scan.table) * path.selectivity
            } else {
                0.0
            };
            let all = path.cost(found) + found * left * cost::OPERATOR + pages;
            let (cost, backward) = match self.key_order(scan, Some(&path), demand.order) {
                Some(backward) if !demand.order.is_empty() => {
                    (cost::LOOKUP + (all - cost::LOOKUP) * (wanted / total.max(1.0)).min(1.0), backward)
                }
                _ if path.is_bounded() || path.covered => (all + sort, false),
                _ => continue,
            };
            if cost < least {
                (least, best) = (cost, Access::Index { path, backward });
            }
        }
        if let Some(search) = self.list_search(searching, rows)
            && search.cost + sort < least
        {
            (least, best) = (search.cost + sort, Access::List(search));
        }
        if let Some(search) = self.inverted_search(searching, rows)
            && search.cost + sort < least
        {
            (least, best) = (search.cost + sort, Access::Inverted(search));
        }
        if split
            && self.scans.bitmap
            && let Some(searches) = self.searches(searching, demand, least - sort)?
        {
            best = Access::Searches(searches);
        }
        match best {
            Access::Sequential => self.sequential_scan(scan, predicates, demand, total, sequential),
            Access::Index { path, backward } => self.index_scan(scan, path, predicates, demand, backward, total, rows),
            Access::List(search) => self.plan_list_search(search, scan, predicates, demand, rows),
            Access::Inverted(search) => self.inverted_scan(search, scan, predicates, demand, total),
            Access::Searches(searches) => Ok(searches),
        }
    }

    /// `a = 1 OR b = 2` as one search after another, if all of them together cost less than `limit`. A later one leaves out
    /// what those before it have found, so that no row comes twice.
    fn searches(&mut self, searching: Searching<'_>, demand: &Demand<'_>, limit: f64) -> Result<Option<Physical>> {
        let Searching { scan, predicates, .. } = searching;
        if predicates.iter().any(Scalar::is_volatile) {
            return Ok(None);
        }
        for (at, predicate) in predicates.iter().enumerate() {
            let Scalar::Or(branches) = predicate else { continue };
            alluvium_base::supervision::poll()?;
            if branches.len() > MAX_SEARCHES {
                continue;
            }
            let mut searched: Vec<Vec<Scalar>> = Vec::with_capacity(branches.len());
            for (number, branch) in branches.iter().enumerate() {
                let mut terms = Vec::new();
                conjuncts(branch.clone(), &mut terms);
                // Terms that can fail stay behind the predicates that may guard them.
                let (mut terms, guarded): (Vec<_>, Vec<_>) =
                    terms.into_iter().partition(|term| is_leakproof(term, &ColumnSet::default()));
                terms.extend_from_slice(&predicates[..at]);
                terms.extend(guarded);
                terms.extend_from_slice(&predicates[at + 1..]);
                terms.extend(branches[..number].iter().map(|found| Scalar::BooleanTest {
                    expr: Box::new(found.clone()),
                    value: true,
                    negated: true,
                }));
                searched.push(terms);
            }
            // Asked before anything is planned: an OR with a branch that no index answers is common.
            let rows = self.table_rows(&scan.table);
            let answered = |planner: &mut Self, terms: &Vec<Scalar>| {
                let searching = Searching { predicates: terms, ..searching };
                planner.index_paths(searching).iter().any(IndexPath::is_bounded)
                    || planner.list_search(searching, rows).is_some()
                    || planner.inverted_search(searching, rows).is_some()
            };
            if !searched.iter().all(|terms| answered(self, terms)) {
                continue;
            }
            let mut output: Vec<ColumnId> = demand.columns.to_vec();
            output.retain(|id| (scan.first..=scan.key()).contains(id));
            output.sort_unstable();
            output.dedup();
            let (mut inputs, mut cost, mut found) = (Vec::with_capacity(searched.len()), 0.0, 0.0);
            for terms in &searched {
                let planned = self.scan_table(scan, terms, &Demand::all(&output), false)?;
                let plan = self.arrange(planned, &output)?;
                cost += plan.total_cost;
                found += plan.rows;
                inputs.push(plan);
                if cost >= limit {
                    break;
                }
            }
            if cost < limit {
                return Ok(Some(self.physical(Node::append(inputs), output, found, 0.0, cost)));
            }
        }
        Ok(None)
    }

    fn sequential_scan(
        &mut self,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
        rows: f64,
        cost: f64,
    ) -> Result<Physical> {
        let (layout, output) = self.scan_output(scan, predicates.iter(), demand);
        let filter = self.lower_conjunction(predicates, &layout)?;
        let sorted = self.key_order(scan, None, demand.order) == Some(false);
        let node = Node::SeqScan { table: scan.table.clone(), output, filter };
        Ok(self.physical(node, layout, rows, 0.0, cost).with_order(sorted, demand))
    }

    #[allow(clippy::too_many_arguments)]
    fn index_scan(
        &mut self,
        scan: &Scan,
        path: IndexPath,
        predicates: &[Scalar],
        demand: &Demand<'_>,
        backward: bool,
        rows: f64,
        table_rows: f64,
    ) -> Result<Physical> {
        let sorted = self.key_order(scan, Some(&path), demand.order) == Some(backward);
        let rest: Vec<Scalar> = predicates
            .iter()
            .enumerate()
            .filter(|(at, _)| !path.decided.contains(at))
            .map(|(_, predicate)| predicate.clone())
            .collect();
        let (layout, output) = self.scan_output(scan, rest.iter(), demand);
        let filter = self.lower_conjunction(&rest, &layout)?;
        let found = path.rows(table_rows);
        let total = path.cost(found) + found * cost::OPERATOR * rest.len() as f64;
        let range = self.range(&path, &[])?;
        let (table, covered) = (scan.table.clone(), path.covered);
        let node = Node::IndexScan { table, index: path.index, range, backward, covered, output, filter };
        Ok(self.physical(node, layout, rows, cost::LOOKUP, total).with_order(sorted, demand))
    }

    /// The search of a path, whose keys read rows of `layout`.
    pub(crate) fn range(&mut self, path: &IndexPath, layout: &[ColumnId]) -> Result<IndexRange> {
        let mut end = |end: &Option<PathEnd>| -> Result<Option<RangeEnd>> {
            let Some(end) = end else { return Ok(None) };
            Ok(Some(RangeEnd { values: self.lower_all(&end.values, layout)?, included: end.included }))
        };
        let (lower, upper) = (end(&path.lower)?, end(&path.upper)?);
        Ok(IndexRange { equal: self.lower_all(&path.equal, layout)?, nulls: path.nulls.clone(), lower, upper })
    }

    /// Columns that a scan puts out: those asked for, in that order, then those its filter reads.
    pub(crate) fn scan_output<'s>(
        &self,
        scan: &Scan,
        filters: impl Iterator<Item = &'s Scalar>,
        demand: &Demand<'_>,
    ) -> (Vec<ColumnId>, ScanOutput) {
        let own = scan.columns();
        let mut columns: Vec<usize> = Vec::new();
        let mut with_key = demand.columns.contains(&scan.key());
        let mut add = |id: ColumnId| {
            with_key |= id == scan.key();
            if own.contains(&id) && !columns.contains(&(id - scan.first)) {
                columns.push(id - scan.first);
            }
        };
        demand.columns.iter().for_each(|id| add(*id));
        filters.for_each(|filter| filter.for_each_column(&mut add));
        let mut layout: Vec<ColumnId> = columns.iter().map(|position| scan.first + position).collect();
        if with_key {
            layout.push(scan.key());
        }
        let alias = self.columns.alias(scan.first).unwrap_or(&scan.table.name);
        let unread = columns.iter().copied().filter(|position| self.unread.contains(scan.first + position)).collect();
        (layout, ScanOutput { columns, with_key, unread, alias: std::sync::Arc::from(alias) })
    }

    /// Whether an index (or the table itself) delivers the order, and then whether backward.
    fn key_order(&self, scan: &Scan, path: Option<&IndexPath>, order: &[Order]) -> Option<bool> {
        if order.is_empty() {
            return Some(false);
        }
        if !self.scans.index {
            return None;
        }
        let primary;
        let (columns, fixed, unique): (&[IndexColumn], usize, bool) = match path {
            Some(path) => (&path.columns, path.equal.len(), path.unique),
            None => {
                let key = scan.table.primary_key.as_ref()?;
                primary = key
                    .columns
                    .iter()
                    .map(|column| IndexColumn { column: *column, descending: false, nulls_first: false })
                    .collect::<Vec<_>>();
                (&primary, 0, true)
            }
        };
        let mut backward: Option<bool> = None;
        let mut at = fixed;
        let collator = |at: usize| path.and_then(|path| path.collator(at));
        for key in order {
            let (Scalar::Column { id, .. }, by) = key.expr.ordered_by() else { return None };
            let is_single = |at: usize| collator(at).is_none_or(|own| own.is_deterministic() || by == Some(own));
            if (0..fixed).any(|at| scan.first + columns[at].column == *id && is_single(at)) {
                continue;
            }
            let Some(column) = columns.get(at) else {
                // Keys after a whole unique key decide nothing, except among rows that have a NULL in it.
                let without_nulls = path.is_none_or(|path| path.nulls.is_empty())
                    && columns[fixed..].iter().all(|column| scan.table.columns[column.column].not_null);
                return (unique && without_nulls).then_some(backward.unwrap_or(false));
            };
            if scan.first + column.column != *id || collator(at) != by {
                return None;
            }
            let flipped = key.descending != column.descending;
            let nulls_matter = !scan.table.columns[column.column].not_null;
            if nulls_matter && (key.nulls_first != column.nulls_first) != flipped {
                return None;
            }
            if *backward.get_or_insert(flipped) != flipped {
                return None;
            }
            at += 1;
        }
        Some(backward.unwrap_or(false))
    }
}

/// Whether an index holds all columns that a search by it still has to read, as they are in the row.
fn covers(scan: &Scan, path: &IndexPath, predicates: &[Scalar], demand: &Demand<'_>) -> bool {
    let holds = |id: ColumnId| {
        !scan.columns().contains(&id)
            || path.columns.iter().enumerate().any(|(at, column)| {
                scan.first + column.column == id
                    && key_holds_value(scan.table.columns[column.column].data_type, path.collator(at))
            })
    };
    // A change of the row needs to know whether it has long values, which only the row tells.
    let locates = scan.table.out_of_line.is_some() && demand.columns.contains(&scan.key());
    let mut covered =
        path.index.is_some() && !path.is_hashed() && !locates && demand.columns.iter().all(|id| holds(*id));
    for (at, predicate) in predicates.iter().enumerate() {
        if !path.decided.contains(&at) {
            predicate.for_each_column(&mut |id| covered = covered && holds(id));
        }
    }
    covered
}
