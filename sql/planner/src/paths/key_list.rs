//! Lists of keys that are looked up one by one: `IN (…)`, `= ANY (array)`, `a = 1 OR a = 2`, `(a, b) IN (…)`.
//!
//! The distinct keys become a relation, and the table is joined to it by index.

use alluvium_base::error::Result;
use alluvium_types::functions::Comparison;
use alluvium_types::value::hash::RowSet;
use alluvium_types::{BaseType, DataType, Datum, SearchFit, search_fit};

use super::cost;
use super::search::{IndexPath, Searching};
use crate::Planner;
use crate::logical::rel::Scan;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::physical::{Demand, Physical};
use crate::plan::{JoinKind, Node};
use crate::rewrite::simplify::{column, comparisons};

/// Keys for columns of a table, of which its rows must have one.
struct KeyList {
    /// Position of the predicate that says so.
    predicate: usize,
    /// Columns of the table, and those that will hold the keys.
    columns: Vec<(usize, ColumnId)>,
    keys: Keys,
    count: f64,
    /// The predicate says nothing more.
    complete: bool,
}

enum Keys {
    /// Rows of one value for each column.
    Rows(Vec<Vec<Scalar>>),
    Array(Scalar),
}

/// An index search for each key of a list.
pub(crate) struct ListSearch {
    list: KeyList,
    path: IndexPath,
    /// Which columns of the list the search reads.
    used: Vec<usize>,
    pub cost: f64,
}

impl Planner<'_> {
    /// The cheapest index search by a list of keys.
    pub(crate) fn list_search(&mut self, searching: Searching<'_>, rows: f64) -> Option<ListSearch> {
        if !self.scans.index {
            return None;
        }
        let mut best: Option<ListSearch> = None;
        for at in 0..searching.predicates.len() {
            let Some(list) = self.key_list(searching, at) else { continue };
            let listed: Vec<(usize, Scalar)> =
                list.columns.iter().map(|(position, id)| (*position, self.columns.scalar(*id))).collect();
            let listed_by = match &searching.predicates[at] {
                Scalar::InList { expr, .. } | Scalar::Quantified { expr, .. } => expr.ordered_by().1,
                _ => None,
            };
            let mut found: Option<(f64, IndexPath, Vec<usize>)> = None;
            for path in self.index_paths(Searching { listed: &listed, listed_by, ..searching }) {
                let reads = |(_, key): &(usize, Scalar)| path.equal.iter().any(|equal| equal.same(key));
                let used: Vec<usize> = (0..listed.len()).filter(|at| reads(&listed[*at])).collect();
                let cost = list.count * (path.cost(path.rows(rows)) + cost::HASH_BUILD);
                if !used.is_empty() && found.as_ref().is_none_or(|(least, ..)| cost < *least) {
                    found = Some((cost, path, used));
                }
            }
            let Some((cost, path, used)) = found else { continue };
            if best.as_ref().is_none_or(|best| cost < best.cost) {
                best = Some(ListSearch { list, path, used, cost });
            }
        }
        best
    }

    /// The keys that a predicate allows.
    fn key_list(&mut self, searching: Searching<'_>, at: usize) -> Option<KeyList> {
        let scan = searching.scan;
        let fits = |expr: &Scalar, value: DataType| {
            let (operand, collator) = expr.ordered_by();
            let (id, data_type) = column(operand)?;
            let position = id.checked_sub(scan.first).filter(|position| *position < scan.table.columns.len())?;
            (collator.is_some() || search_fit(data_type, value) == Some(SearchFit::Exact)).then_some(position)
        };
        let (columns, keys, count, complete) = match &searching.predicates[at] {
            Scalar::InList { expr, list, negated: false } => {
                let data_type = list.first()?.data_type();
                let position = fits(expr, data_type)?;
                if !list.iter().all(|value| hash_alike(value.data_type(), data_type) && (searching.outside)(value)) {
                    return None;
                }
                let rows = list.iter().map(|value| vec![value.clone()]).collect();
                (vec![(position, data_type)], Keys::Rows(rows), list.len() as f64, true)
            }
            Scalar::Quantified { expr, operator, array, all: false } if operator.is_equality() => {
                let data_type = array.data_type().element()?;
                let position = fits(expr, data_type)?;
                if !(searching.outside)(array) {
                    return None;
                }
                let count = self.array_length(array).max(1.0);
                (vec![(position, data_type)], Keys::Array(array.as_ref().clone()), count, true)
            }
            Scalar::Or(branches) => {
                let (columns, rows, complete) = rows_of_branches(searching, branches)?;
                let count = rows.len() as f64;
                (columns, Keys::Rows(rows), count, complete)
            }
            _ => return None,
        };
        let columns =
            columns.into_iter().map(|(position, data_type)| (position, self.columns.add(data_type, "key"))).collect();
        Some(KeyList { predicate: at, columns, keys, count, complete })
    }

    /// Plans a search for each key.
    pub(crate) fn plan_list_search(
        &mut self,
        search: ListSearch,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
        rows: f64,
    ) -> Result<Physical> {
        let ListSearch { list, path, used, cost } = search;
        let complete = list.complete && used.len() == list.columns.len();
        let decided = |at: usize| path.decided.contains(&at) || complete && at == list.predicate;
        let rest: Vec<Scalar> =
            (0..predicates.len()).filter(|at| !decided(*at)).map(|at| predicates[at].clone()).collect();
        let keys: Vec<ColumnId> = used.iter().map(|at| list.columns[*at].1).collect();
        let input = self.plan_keys_once(list.keys, &used, keys, list.count)?;
        let (own, output) = self.scan_output(scan, rest.iter(), demand);
        let mut layout = input.layout.clone();
        let range = self.range(&path, &layout)?;
        layout.extend(own);
        let filter = self.lower_conjunction(&rest, &layout)?;
        let total = (list.count * path.rows(rows) * self.selectivity_of_all(&rest)).max(1.0);
        let node = Node::IndexJoin {
            kind: JoinKind::Inner,
            left: Box::new(input.plan),
            table: scan.table.clone(),
            index: path.index,
            range,
            output,
            filter,
        };
        Ok(self.physical(node, layout, total, cost::LOOKUP, cost))
    }

    /// Each key once: a list may name one twice, and its rows must still come once.
    fn plan_keys_once(&mut self, keys: Keys, used: &[usize], columns: Vec<ColumnId>, count: f64) -> Result<Physical> {
        let plan = match keys {
            Keys::Rows(rows) => {
                let rows = rows.into_iter().map(|row| used.iter().map(|at| row[*at].clone()).collect::<Vec<_>>());
                let (rows, distinct) = distinct_literals(rows.collect());
                let mut lowered = Vec::with_capacity(rows.len());
                for row in &rows {
                    lowered.push(self.lower_all(row, &[])?);
                }
                let count = rows.len() as f64;
                let values = self.physical(Node::Values { rows: lowered }, columns, count, 0.0, count * cost::ROW);
                if distinct {
                    return Ok(values);
                }
                values
            }
            Keys::Array(array) => {
                let resolved = crate::binder::unnest(array.data_type())?;
                let args = vec![self.lower(&array, &[])?];
                let node = Node::FunctionScan { function: resolved, args, ordinality: false };
                self.physical(node, columns, count, 0.0, count * cost::ROW)
            }
        };
        let total = plan.plan.total_cost + count * cost::HASH_BUILD;
        let node = Node::Distinct { input: Box::new(plan.plan), on: None };
        Ok(self.physical(node, plan.layout, count, 0.0, total))
    }
}

/// Rows of literals without doubles and NULLs, which find nothing; and whether all are literals.
fn distinct_literals(rows: Vec<Vec<Scalar>>) -> (Vec<Vec<Scalar>>, bool) {
    let literal = |value: &Scalar| match value {
        Scalar::Literal { value, .. } => Some(value.clone()),
        _ => None,
    };
    let known: Option<Vec<Vec<Datum>>> = rows.iter().map(|row| row.iter().map(literal).collect()).collect();
    let Some(known) = known else { return (rows, false) };
    let mut seen = RowSet::default();
    let kept = rows.into_iter().zip(known).filter(|(_, row)| !row.iter().any(Datum::is_null) && seen.insert(row).1);
    (kept.map(|(row, _)| row).collect(), true)
}

/// Whether equal values of both types have equal hashes.
fn hash_alike(a: DataType, b: DataType) -> bool {
    let integer = |base| matches!(base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8);
    let text = |base| matches!(base, BaseType::Text | BaseType::Varchar | BaseType::Name);
    a.same_type(b) || !a.array && !b.array && (integer(a.base) && integer(b.base) || text(a.base) && text(b.base))
}

type KeyRows = (Vec<(usize, DataType)>, Vec<Vec<Scalar>>, bool);

/// `(a = 1 AND b = 2) OR (a = 3 AND b = 4)`: the columns that every branch gives a value, those values, and whether the
/// branches say nothing else.
fn rows_of_branches(searching: Searching<'_>, branches: &[Scalar]) -> Option<KeyRows> {
    let scan = searching.scan;
    let mut shared: Vec<(usize, DataType)> = Vec::new();
    let mut found: Vec<Vec<(usize, &Scalar)>> = Vec::with_capacity(branches.len());
    let mut complete = true;
    for (number, branch) in branches.iter().enumerate() {
        let terms = match branch {
            Scalar::And(terms) => terms.as_slice(),
            term => std::slice::from_ref(term),
        };
        let mut equal: Vec<(usize, &Scalar)> = Vec::with_capacity(terms.len());
        for term in terms {
            let key = comparisons(term).find_map(|(operator, id, value)| {
                let position = id.checked_sub(scan.first).filter(|position| *position < scan.table.columns.len())?;
                let data_type = scan.table.columns[position].data_type;
                let usable = operator == Comparison::Equal
                    && (searching.outside)(value)
                    && search_fit(data_type, value.data_type()) == Some(SearchFit::Exact)
                    && equal.iter().all(|(known, _)| *known != position);
                usable.then_some((position, value))
            });
            equal.extend(key);
        }
        complete &= equal.len() == terms.len();
        if number == 0 {
            shared = equal.iter().map(|(position, value)| (*position, value.data_type())).collect();
        } else {
            shared.retain(|(position, data_type)| {
                equal.iter().any(|(other, value)| other == position && hash_alike(*data_type, value.data_type()))
            });
        }
        if shared.is_empty() {
            return None;
        }
        found.push(equal);
    }
    complete &= found.iter().all(|equal| equal.len() == shared.len());
    let value = |equal: &[(usize, &Scalar)], position: usize| {
        equal.iter().find(|(column, _)| *column == position).map(|(_, value)| (*value).clone())
    };
    let rows = found.iter().map(|equal| shared.iter().map(|(position, _)| value(equal, *position)).collect());
    let rows = rows.collect::<Option<Vec<Vec<Scalar>>>>()?;
    Some((shared, rows, complete))
}
