//! Index conditions: matches predicates to an index, by equality on its leading columns and a range on the next.
//!
//! The other side of a comparison may be of another type of the column's family ([`alluvium_types::search_fit`]), and any
//! value that stays the same during the search: a parameter, a stable function, a subquery that is run once.

use std::sync::Arc;

use alluvium_catalog::{Index, IndexColumn, IndexMethod, Table};
use alluvium_types::collation::Collator;
use alluvium_types::functions::{Comparison, Intrinsic, Volatility};
use alluvium_types::{BaseType, Datum, SearchFit, search_fit};

use super::cost;
use crate::Planner;
use crate::binder::is_key_of;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::rewrite::simplify::{column, comparisons, key_comparisons};

/// An index, the primary key included, with what it is searched by.
#[derive(Clone, Debug)]
pub(crate) struct IndexPath {
    /// None is the primary key.
    pub index: Option<Arc<Index>>,
    pub columns: Vec<IndexColumn>,
    pub unique: bool,
    /// Keys for the leading columns.
    pub equal: Vec<Scalar>,
    /// Which of `equal` are `IS NULL`.
    pub nulls: Vec<usize>,
    pub lower: Option<PathEnd>,
    pub upper: Option<PathEnd>,
    /// Positions of the predicates that the search decides entirely.
    pub decided: Vec<usize>,
    /// Share of the table's rows that it finds.
    pub selectivity: f64,
    /// The index holds every column that is read.
    pub covered: bool,
    /// The cost of finding one row of the table by its key.
    pub lookup_cost: f64,
}

/// One end of a range, see [`crate::plan::RangeEnd`].
#[derive(Clone, Debug)]
pub(crate) struct PathEnd {
    pub values: Vec<Scalar>,
    pub included: bool,
}

impl IndexPath {
    /// Rows found of a table with `rows`.
    pub fn rows(&self, rows: f64) -> f64 {
        if self.unique_key() { 1.0 } else { (rows * self.selectivity).max(1.0) }
    }

    /// Cost of one search that finds `found` rows.
    pub fn cost(&self, found: f64) -> f64 {
        let looked_up = self.index.is_some() && !self.covered;
        let each = if looked_up { cost::ROW + self.lookup_cost } else { cost::ROW };
        // A secondary index is much smaller than its table, and is taken to be in memory.
        let descent = if self.index.is_some() { cost::LOOKUP } else { self.lookup_cost };
        descent + found * each
    }

    /// Whether it is a hash index, which has neither the values nor their order.
    pub fn is_hashed(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.method == IndexMethod::Hash)
    }

    /// The collator by which one of its columns is ordered; `None`: by bytes.
    pub fn collator(&self, at: usize) -> Option<&Collator> {
        self.index.as_ref()?.collator(at)
    }

    /// Whether a unique key is given in full.
    pub fn unique_key(&self) -> bool {
        self.unique && self.equal.len() == self.columns.len() && self.nulls.is_empty()
    }

    /// Whether it is narrowed at all; a partial index always is.
    pub fn is_bounded(&self) -> bool {
        let partial = self.index.as_ref().is_some_and(|index| index.predicate.is_some());
        partial || !self.equal.is_empty() || self.lower.is_some() || self.upper.is_some()
    }
}

/// The indexes of a table on plain columns that may be read, the primary key first.
pub(crate) fn indexes(table: &Table) -> Vec<(Option<Arc<Index>>, Vec<IndexColumn>, bool)> {
    let mut found = Vec::with_capacity(1 + table.indexes.len());
    if let Some(key) = &table.primary_key {
        let column = |&column: &usize| IndexColumn { column, descending: false, nulls_first: false };
        found.push((None, key.columns.iter().map(column).collect(), true));
    }
    for index in table.indexes.iter().filter(|index| is_searchable(index) && index.is_plain()) {
        found.push((Some(index.clone()), index.columns.clone(), index.unique));
    }
    found
}

/// Whether an index may be searched by value.
pub(crate) fn is_searchable(index: &Index) -> bool {
    index.valid && index.is_by_value() && !index.has_stale_keys()
}

/// The collator of a column, if equality in the index differs from that of bytes.
fn nondeterministic(collator: Option<&Collator>) -> Option<&Collator> {
    collator.filter(|collator| !collator.is_deterministic())
}

/// Whether a scalar reads none of `own` and gives one value as long as a search with it runs.
pub(crate) fn is_search_value(value: &Scalar, own: &ColumnSet) -> bool {
    !ColumnSet::of(value).intersects(own)
        && !value.any(&|part| match part {
            Scalar::Call { function, .. } => function.volatility() == Volatility::Volatile,
            // One that depends on nothing around it is run once, whatever it does.
            Scalar::Subquery(subquery) => !ColumnSet::free(&subquery.query).is_empty() && part.is_volatile(),
            _ => false,
        })
}

/// The context of an index search.
#[derive(Clone, Copy)]
pub(crate) struct Searching<'a> {
    pub scan: &'a Scan,
    pub predicates: &'a [Scalar],
    /// Whether a scalar may stand on the other side: it reads only queries around the table, and for an index join the
    /// left row.
    pub outside: &'a dyn Fn(&Scalar) -> bool,
    /// Keys from a list that is looked up one by one: column position and key.
    pub listed: &'a [(usize, Scalar)],
    /// The nondeterministic collator whose sort keys are listed.
    pub listed_by: Option<&'a Collator>,
}

impl<'a> Searching<'a> {
    /// The value that a predicate compares a column with, and how well a search answers it. `collator` orders the column in the index.
    fn compared(
        &self,
        predicate: &'a Scalar,
        position: usize,
        collator: Option<&Collator>,
    ) -> Option<(Comparison, &'a Scalar, SearchFit)> {
        let id = self.scan.first + position;
        let data_type = self.scan.table.columns[position].data_type;
        let plain =
            comparisons(predicate).filter(|(_, column, value)| *column == id && (self.outside)(value)).find_map(
                |(operator, _, value)| search_fit(data_type, value.data_type()).map(|fit| (operator, value, fit)),
            );
        let Some(collator) = collator else { return plain };
        let keyed = key_comparisons(predicate).find(|(_, operand, by, value)| {
            *by == collator && column(operand).is_some_and(|(own, _)| own == id) && (self.outside)(value)
        });
        let equal = plain.filter(|(operator, ..)| *operator == Comparison::Equal && collator.is_deterministic());
        keyed.map(|(operator, .., value)| (operator, value, SearchFit::Exact)).or(equal)
    }

    /// The one value that a predicate demands of a column, and whether that is NULL.
    fn equal(&self, predicate: &'a Scalar, position: usize, collator: Option<&Collator>) -> Option<(Scalar, bool)> {
        let id = self.scan.first + position;
        let data_type = self.scan.table.columns[position].data_type;
        let is_column = |scalar: &Scalar| matches!(scalar, Scalar::Column { id: column, .. } if *column == id);
        match predicate {
            Scalar::Column { .. } if is_column(predicate) => Some((Scalar::bool(true), false)),
            Scalar::Not(inner) if is_column(inner) => Some((Scalar::bool(false), false)),
            Scalar::IsNull { expr, negated: false } if is_column(expr) => Some((Scalar::null(data_type), true)),
            Scalar::InList { expr, list, negated: false } if nondeterministic(collator).is_none() => {
                match list.as_slice() {
                    [value]
                        if column(expr).is_some_and(|(column, _)| column == id)
                            && (self.outside)(value)
                            && search_fit(data_type, value.data_type()) == Some(SearchFit::Exact) =>
                    {
                        Some((value.clone(), false))
                    }
                    _ => None,
                }
            }
            predicate => match self.compared(predicate, position, collator)? {
                (Comparison::Equal, value, SearchFit::Exact) => Some((value.clone(), false)),
                _ => None,
            },
        }
    }

    /// `(a, b) > (1, 2)`, which is bound as `a > 1 OR (a = 1 AND b > 2)`: whether it is a lower end, its values for as
    /// many columns of the index from `at` on as it covers, and whether those say all.
    fn row_end(&self, predicate: &'a Scalar, path: &IndexPath, at: usize) -> Option<(bool, PathEnd, bool)> {
        let ((next, rest), collator) = (path.columns[at..].split_first()?, path.collator(at));
        if let Scalar::Or(branches) = predicate
            && let [first, Scalar::And(second)] = branches.as_slice()
            && let [equal, within] = second.as_slice()
        {
            let (operator, value, SearchFit::Exact) = self.compared(first, next.column, collator)? else { return None };
            let lower = match operator {
                Comparison::Greater => true,
                Comparison::Less => false,
                _ => return None,
            };
            let (Comparison::Equal, same, _) = self.compared(equal, next.column, collator)? else { return None };
            if !is_key_of(value, same) {
                return None;
            }
            let mut values = vec![value.clone()];
            return Some(match self.row_end(within, path, at + 1) {
                Some((within_lower, end, complete))
                    if within_lower == lower && rest[0].descending == next.descending =>
                {
                    values.extend(end.values);
                    // A NULL beside an equal column leaves the comparison open, but has a place in the index.
                    let complete = complete && self.scan.table.columns[rest[0].column].not_null;
                    (lower, PathEnd { values, included: end.included }, complete)
                }
                // The index ends here, or goes another way: its rows with the same first column are all tested.
                _ => (lower, PathEnd { values, included: true }, false),
            });
        }
        let (operator, value, fit) = self.compared(predicate, next.column, collator)?;
        let lower = match operator {
            Comparison::Greater | Comparison::GreaterOrEqual => true,
            Comparison::Less | Comparison::LessOrEqual => false,
            _ => return None,
        };
        let end = PathEnd { values: vec![value.clone()], included: operator.is_inclusive() };
        Some((lower, end, fit == SearchFit::Exact))
    }
}

impl Planner<'_> {
    /// The paths that predicates open, one for each index.
    pub(crate) fn index_paths(&self, searching: Searching<'_>) -> Vec<IndexPath> {
        if !self.scans.index {
            return Vec::new();
        }
        let indexes = indexes(&searching.scan.table).into_iter();
        let plain = indexes.map(|(index, columns, unique)| self.index_path(searching, index, columns, unique));
        let paths = plain.chain(self.special_index_paths(searching));
        paths.filter(|path| !path.is_hashed() || path.equal.len() == path.columns.len()).collect()
    }

    pub(crate) fn index_path(
        &self,
        searching: Searching<'_>,
        index: Option<Arc<Index>>,
        columns: Vec<IndexColumn>,
        unique: bool,
    ) -> IndexPath {
        let mut path = IndexPath {
            index,
            columns,
            unique,
            equal: Vec::new(),
            nulls: Vec::new(),
            lower: None,
            upper: None,
            decided: Vec::new(),
            selectivity: 1.0,
            covered: false,
            lookup_cost: self.lookup_cost(&searching.scan.table),
        };
        for at in 0..path.columns.len() {
            let position = path.columns[at].column;
            let (predicates, collator) = (searching.predicates.iter().enumerate(), path.collator(at));
            let takes_list = nondeterministic(collator) == searching.listed_by;
            let equal = predicates.filter(|(at, _)| !path.decided.contains(at)).find_map(|(at, predicate)| {
                searching.equal(predicate, position, collator).map(|(key, null)| (at, key, null))
            });
            if let Some((predicate, key, null)) = equal {
                path.selectivity *= self.selectivity(&searching.predicates[predicate]);
                path.decided.push(predicate);
                if null {
                    path.nulls.push(at);
                }
                path.equal.push(key);
                continue;
            }
            if let Some((_, key)) = searching.listed.iter().find(|(column, _)| *column == position && takes_list) {
                path.selectivity /= self.distinct(searching.scan.first + position).max(1.0);
                path.equal.push(key.clone());
                continue;
            }
            self.bound_range(searching, at, &mut path);
            break;
        }
        let equalities = path.decided.iter().take(path.equal.len());
        path.selectivity *= self.correlation(equalities.map(|at| &searching.predicates[*at]));
        path
    }

    fn bound_range(&self, searching: Searching<'_>, at: usize, path: &mut IndexPath) {
        let (first, position, collator) = (at, path.columns[at].column, path.collator(at));
        let id = searching.scan.first + position;
        // Each end with the predicate that it decides.
        let (mut lower, mut upper): (Option<(PathEnd, Option<usize>)>, Option<(PathEnd, Option<usize>)>) = (None, None);
        let mut used = Vec::new();
        for (at, predicate) in searching.predicates.iter().enumerate() {
            if let Some((low, high)) = prefix_range(predicate, id).filter(|_| collator.is_none())
                && lower.is_none()
                && upper.is_none()
            {
                // The pattern itself is still to be tested.
                lower = Some((PathEnd { values: vec![low], included: true }, None));
                upper = high.map(|high| (PathEnd { values: vec![high], included: false }, None));
                used.push(at);
                continue;
            }
            if let Some((Comparison::Equal, value, SearchFit::Loose)) =
                searching.compared(predicate, position, collator)
                && lower.is_none()
                && upper.is_none()
            {
                let end = PathEnd { values: vec![value.clone()], included: true };
                (lower, upper) = (Some((end.clone(), None)), Some((end, None)));
                used.push(at);
                continue;
            }
            let Some((is_lower, end, complete)) = searching.row_end(predicate, path, first) else { continue };
            let place = if is_lower { &mut lower } else { &mut upper };
            // A row says more than its first column.
            if place.as_ref().is_some_and(|(present, _)| present.values.len() >= end.values.len()) {
                continue;
            }
            *place = Some((end, complete.then_some(at)));
            used.push(at);
        }
        if lower.is_none() && upper.is_none() {
            // A range without values finds all but NULLs.
            let present = searching.predicates.iter().position(|predicate| {
                matches!(predicate, Scalar::IsNull { expr, negated: true }
                    if matches!(expr.as_ref(), Scalar::Column { id: column, .. } if *column == id))
            });
            if let Some(at) = present {
                lower = Some((PathEnd { values: Vec::new(), included: true }, Some(at)));
                used.push(at);
            }
        }
        let bounding: Vec<Scalar> = used.iter().map(|at| searching.predicates[*at].clone()).collect();
        path.selectivity *= self.selectivity_of_all(&bounding);
        for (end, place) in [(lower, &mut path.lower), (upper, &mut path.upper)] {
            let Some((end, decided)) = end else { continue };
            *place = Some(end);
            path.decided.extend(decided);
        }
    }
}

/// `column LIKE 'abc%'`: from `abc`, below `abd`.
fn prefix_range(predicate: &Scalar, id: ColumnId) -> Option<(Scalar, Option<Scalar>)> {
    let Scalar::Call { function, args, .. } = predicate else { return None };
    if function.intrinsic() != Some(Intrinsic::Like) {
        return None;
    }
    let (Scalar::Column { id: column, data_type }, Scalar::Literal { value: Datum::Text(pattern), .. }) =
        (&args[0], &args[1])
    else {
        return None;
    };
    if *column != id || matches!(data_type.base, BaseType::Bpchar | BaseType::Citext) {
        return None;
    }
    let prefix = &pattern[..pattern.find(['%', '_', '\\']).unwrap_or(pattern.len())];
    if prefix.is_empty() {
        return None;
    }
    let text = |value: &str| Scalar::Literal { value: Datum::text(value), data_type: *data_type };
    let mut above: Vec<char> = prefix.chars().collect();
    let mut high = None;
    while let Some(last) = above.pop() {
        if let Some(next) = char::from_u32(last as u32 + 1) {
            above.push(next);
            high = Some(text(&above.iter().collect::<String>()));
            break;
        }
    }
    Some((text(prefix), high))
}
