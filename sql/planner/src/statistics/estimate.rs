//! Row estimates: selectivities from statistics where there are any, else Postgres' defaults.

use alluvium_catalog::{ColumnStatistics, Table};
use alluvium_types::collation::Collator;
use alluvium_types::functions::{Comparison, Intrinsic, Volatility};
use alluvium_types::{DataType, Datum, Place, SearchEnd, cast, place, search_fit};

use super::histogram::part_of_bucket;
use crate::Planner;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::cost;
use crate::rewrite::simplify::{column, comparisons, key_comparisons};

/// Selectivity of an equality nothing is known about.
const EQUAL: f64 = 0.005;
const INEQUALITY: f64 = 1.0 / 3.0;
/// Of a pattern.
const MATCH: f64 = 0.05;
/// Share of rows whose array or document contains something.
const CONTAINS: f64 = 0.005;
/// Of anything else.
const OTHER: f64 = 0.25;

impl Planner<'_> {
    pub(crate) fn table_rows(&self, table: &Table) -> f64 {
        self.counted_rows(table).unwrap_or(cost::UNKNOWN_ROWS).max(1.0)
    }

    fn counted_rows(&self, table: &Table) -> Option<f64> {
        if table.is_partitioned() {
            return self.partitioned_rows(table);
        }
        let counted = self.context.row_estimate.and_then(|estimate| estimate(table));
        counted.or_else(|| table.statistics.as_ref().map(|statistics| statistics.rows))
    }

    pub(crate) fn table_pages(&self, table: &Table) -> f64 {
        let width = match &table.statistics {
            Some(statistics) if statistics.row_bytes > 0.0 => statistics.row_bytes,
            _ => 16.0 * table.columns.len() as f64,
        };
        (self.table_rows(table) * width / cost::PAGE_BYTES).ceil().max(1.0)
    }

    /// The share of a table's pages that cannot be in memory.
    fn miss_rate(&self, table: &Table) -> f64 {
        self.context.cache_pages.map_or(0.0, |cached| (1.0 - cached as f64 / self.table_pages(table)).max(0.0))
    }

    /// The cost of finding one key in a table.
    pub(crate) fn lookup_cost(&self, table: &Table) -> f64 {
        cost::LOOKUP + self.miss_rate(table) * cost::RANDOM_MISS
    }

    /// The cost of reading all pages of a table.
    pub(crate) fn pages_cost(&self, table: &Table) -> f64 {
        self.table_pages(table) * (cost::PAGE + self.miss_rate(table) * cost::SEQUENTIAL_MISS)
    }

    fn statistics(&self, id: ColumnId) -> Option<&ColumnStatistics> {
        let (table, position) = self.source_column(id)?;
        table.statistics.as_ref()?.columns.get(position)
    }

    /// Whether ANALYZE has counted the values of a column.
    pub(crate) fn has_statistics(&self, id: ColumnId) -> bool {
        self.statistics(id).is_some()
    }

    /// Distinct values of a column in the table that it comes from.
    pub(crate) fn distinct(&self, id: ColumnId) -> f64 {
        let Some((table, position)) = self.columns.table_column(id) else { return self.derived_distinct(id) };
        let rows = self.table_rows(table);
        if is_unique(table, position) {
            return rows;
        }
        match self.statistics(id) {
            Some(statistics) if statistics.distinct > 0.0 => statistics.distinct.min(rows),
            _ => {
                let leads = table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&position));
                if leads { (rows / 4.0).max(1.0) } else { cost::UNKNOWN_DISTINCT.min(rows) }
            }
        }
    }

    /// The value of a scalar, if it is known at plan time. The plan may not rest on it: the value of a stable function
    /// may be another when it runs.
    pub(crate) fn known_value(&self, scalar: &Scalar) -> Option<Datum> {
        match scalar {
            Scalar::Literal { value, .. } => Some(value.clone()),
            Scalar::Cast { expr, to, explicit } => {
                let value = self.known_value(expr)?;
                if value.is_null() {
                    return Some(value);
                }
                cast::cast(&value, expr.data_type(), *to, *explicit, &self.context.eval).ok()
            }
            Scalar::Call { function, args, .. }
                if function.is_builtin() && !function.is_session() && function.volatility() != Volatility::Volatile =>
            {
                let values = args.iter().map(|arg| self.known_value(arg)).collect::<Option<Vec<Datum>>>()?;
                if function.is_strict() && values.iter().any(Datum::is_null) {
                    return Some(Datum::Null);
                }
                let types: Vec<DataType> = args.iter().map(Scalar::data_type).collect();
                function.call(&self.context.eval, &values, &types).ok()
            }
            _ => None,
        }
    }

    /// About how many elements an array has.
    pub(crate) fn array_length(&self, array: &Scalar) -> f64 {
        match array {
            Scalar::ArrayLiteral { elements, .. } => elements.len() as f64,
            Scalar::Cast { expr, .. } if expr.data_type().array => self.array_length(expr),
            array => match self.known_value(array) {
                Some(Datum::Array(array)) => array.elements.len() as f64,
                _ => 10.0,
            },
        }
    }

    /// The place of a value of a type among those of a column.
    fn among_column(&self, id: ColumnId, value: &Datum, from: DataType, end: SearchEnd) -> Option<Place> {
        let column = self.columns.infos[id].data_type;
        if value.is_null() {
            return Some(Place::Last);
        }
        search_fit(column, from)?;
        Some(place(value, column, end, &self.context.eval))
    }

    fn is_not_null(&self, id: ColumnId) -> bool {
        self.columns.table_column(id).is_some_and(|(table, position)| table.columns[position].not_null)
    }

    /// Share of rows that meet all predicates.
    pub(crate) fn selectivity_of_all(&self, predicates: &[Scalar]) -> f64 {
        let mut total = self.correlation(predicates.iter());
        // Both ends of a range on one column are not independent.
        let mut used = vec![false; predicates.len()];
        for (at, predicate) in predicates.iter().enumerate() {
            if used[at] {
                continue;
            }
            if let Some((operator, id, _)) = inequality(predicate) {
                let upper = operator.is_upper_bound();
                let partner = predicates.iter().enumerate().skip(at + 1).find(|(other, predicate)| {
                    !used[*other]
                        && inequality(predicate).is_some_and(|(op, c, _)| c == id && op.is_upper_bound() != upper)
                });
                if let Some((other, partner)) = partner {
                    used[other] = true;
                    let (a, b) = (self.selectivity(predicate), self.selectivity(partner));
                    let guessed = (a - INEQUALITY).abs() < 1e-9 || (b - INEQUALITY).abs() < 1e-9;
                    total *= if guessed { EQUAL } else { (a + b - 1.0).max(0.0005) };
                    continue;
                }
            }
            total *= self.selectivity(predicate);
        }
        total
    }

    /// Share of rows that meet a predicate.
    pub(crate) fn selectivity(&self, predicate: &Scalar) -> f64 {
        match predicate {
            Scalar::Literal { value: Datum::Bool(true), .. } => 1.0,
            Scalar::Literal { .. } => 0.0,
            Scalar::And(terms) => self.selectivity_of_all(terms),
            Scalar::Or(terms) => 1.0 - terms.iter().map(|term| 1.0 - self.selectivity(term)).product::<f64>(),
            Scalar::Not(inner) => 1.0 - self.selectivity(inner),
            Scalar::IsNull { expr, negated } => {
                let nulls = match expr.as_ref() {
                    Scalar::Column { id, .. } if self.is_not_null(*id) => 0.0,
                    Scalar::Column { id, .. } => self.statistics(*id).map_or(EQUAL, |s| s.null_fraction),
                    _ => EQUAL,
                };
                if *negated { 1.0 - nulls } else { nulls }
            }
            Scalar::InList { expr, list, negated } => {
                let each: f64 = match column(expr.ordered_by().0) {
                    Some((id, _)) => list.iter().map(|value| self.equal_to(id, value)).sum(),
                    None => EQUAL * list.len() as f64,
                };
                let hit = each.min(1.0);
                if *negated { 1.0 - hit } else { hit }
            }
            Scalar::Quantified { expr, operator, array, all: false } if operator.is_equality() => match column(expr) {
                Some((id, _)) => (self.array_length(array) / self.distinct(id)).min(1.0),
                None => OTHER,
            },
            Scalar::BooleanTest { expr, value: true, negated } => {
                let holds = self.selectivity(expr);
                if *negated { 1.0 - holds } else { holds }
            }
            Scalar::Column { .. } => 0.5,
            Scalar::Call { function, args, .. } => {
                function.intrinsic().map_or(OTHER, |operator| self.operator_selectivity(predicate, operator, args))
            }
            Scalar::Distinct { negated: true, .. } => EQUAL,
            _ => OTHER,
        }
    }

    /// Whether a predicate compares another column than `id` with a value that is not known before it runs.
    pub(crate) fn is_unknown_range(&self, predicate: &Scalar, id: ColumnId) -> bool {
        inequality(predicate).is_some_and(|(_, column, value)| column != id && self.known_value(value).is_none())
    }

    fn operator_selectivity(&self, predicate: &Scalar, operator: Intrinsic, args: &[Scalar]) -> f64 {
        match operator {
            Intrinsic::EQUAL => match (column(args[0].ordered_by().0), column(args[1].ordered_by().0)) {
                (Some((a, _)), Some((b, _))) => 1.0 / self.distinct(a).max(self.distinct(b)).max(1.0),
                (Some((id, _)), None) => self.equal_to(id, &args[1]),
                (None, Some((id, _))) => self.equal_to(id, &args[0]),
                (None, None) => EQUAL,
            },
            Intrinsic::NOT_EQUAL => 1.0 - EQUAL,
            Intrinsic::Compare(_) => match inequality(predicate) {
                Some((operator, id, value)) => {
                    let below = self.known_value(value).and_then(|known| match key_comparisons(predicate).next() {
                        Some((.., collator, _)) => self.share_below_key(id, &known, collator),
                        None => self.share_below(id, &known, value.data_type()),
                    });
                    match below {
                        Some(below) if operator.is_upper_bound() => below,
                        Some(below) => 1.0 - below,
                        None => INEQUALITY,
                    }
                }
                None => INEQUALITY,
            },
            Intrinsic::Contains
            | Intrinsic::ContainedBy
            | Intrinsic::Overlaps
            | Intrinsic::SubnetOrEqual
            | Intrinsic::SupernetOrEqual
            | Intrinsic::HasKey
            | Intrinsic::HasAnyKey
            | Intrinsic::HasAllKeys => CONTAINS,
            Intrinsic::Like
            | Intrinsic::ILike
            | Intrinsic::RegexMatch
            | Intrinsic::RegexIMatch
            | Intrinsic::Matches
            | Intrinsic::SimilarWordIn
            | Intrinsic::HasSimilarWord
            | Intrinsic::StrictlySimilarWordIn
            | Intrinsic::HasStrictlySimilarWord
            | Intrinsic::Similar => MATCH,
            Intrinsic::NotLike | Intrinsic::NotILike | Intrinsic::NotRegexMatch | Intrinsic::NotRegexIMatch => {
                1.0 - MATCH
            }
            _ => OTHER,
        }
    }

    /// Share of rows whose column has a value.
    fn equal_to(&self, id: ColumnId, value: &Scalar) -> f64 {
        let Some((table, position)) = self.source_column(id) else { return 1.0 / self.distinct(id).max(1.0) };
        if is_unique(table, position) {
            return 1.0 / self.table_rows(table);
        }
        let Some(statistics) = self.statistics(id) else {
            return if self.counted_rows(table).is_some() { 1.0 / self.distinct(id).max(1.0) } else { EQUAL };
        };
        let Some(known) = self.known_value(value) else {
            // It may be any of them, the common ones too.
            return ((1.0 - statistics.null_fraction) / self.distinct(id).max(1.0)).clamp(1e-9, 1.0);
        };
        let value = match self.among_column(id, &known, value.data_type(), SearchEnd::Equal) {
            Some(Place::At(value)) => value,
            Some(_) => return 1e-9,
            None => known,
        };
        if let Some((_, share)) = statistics.common.iter().find(|(common, _)| common.compare(&value).is_eq()) {
            return *share;
        }
        let common: f64 = statistics.common.iter().map(|(_, share)| share).sum();
        let others = (statistics.distinct - statistics.common.len() as f64).max(1.0);
        let rest = (1.0 - common - statistics.null_fraction).max(0.0);
        (rest / others).clamp(1e-9, 1.0)
    }

    /// Share of rows below a sort key. The histogram is in byte order, so its bounds serve as a sample of the values.
    fn share_below_key(&self, id: ColumnId, key: &Datum, collator: &Collator) -> Option<f64> {
        let statistics = self.statistics(id).filter(|own| !own.histogram.is_empty() || !own.common.is_empty())?;
        let rest = 1.0 - statistics.null_fraction - statistics.common.iter().map(|(_, share)| share).sum::<f64>();
        let bounds =
            statistics.histogram.iter().map(|bound| (bound, rest.max(0.0) / statistics.histogram.len() as f64));
        let sample = statistics.common.iter().map(|(value, share)| (value, *share)).chain(bounds);
        let below: f64 = sample.filter(|(value, _)| collator.apply(value) < *key).map(|(_, share)| share).sum();
        Some(below.clamp(0.0001, 1.0))
    }

    /// Share of rows below a value, from common values and the histogram.
    fn share_below(&self, id: ColumnId, value: &Datum, from: DataType) -> Option<f64> {
        let statistics = self.statistics(id)?;
        let value = &match self.among_column(id, value, from, SearchEnd::Equal)? {
            Place::First => return Some(0.0001),
            Place::Last => return Some(1.0),
            Place::At(value) | Place::Above(value) | Place::Below(value) => value,
        };
        if statistics.histogram.len() < 2 && statistics.common.is_empty() {
            return None;
        }
        let common: f64 = statistics.common.iter().map(|(_, share)| share).sum();
        let common_below: f64 =
            statistics.common.iter().filter(|(common, _)| common.compare(value).is_lt()).map(|(_, share)| share).sum();
        let rest = (1.0 - common - statistics.null_fraction).max(0.0);
        let buckets = statistics.histogram.len().saturating_sub(1);
        if buckets == 0 {
            return Some(common_below);
        }
        let position = statistics.histogram.partition_point(|bound| bound.compare(value).is_lt());
        let within = match position {
            0 => 0.0,
            p if p > buckets => 1.0,
            p => {
                let inside = part_of_bucket(&statistics.histogram[p - 1], &statistics.histogram[p], value);
                (p as f64 - 1.0 + inside) / buckets as f64
            }
        };
        Some((common_below + rest * within).clamp(0.0001, 1.0))
    }
}

/// A column compared with something by `<`, `<=`, `>` or `>=`.
fn inequality(predicate: &Scalar) -> Option<(Comparison, ColumnId, &Scalar)> {
    let keyed =
        key_comparisons(predicate).filter_map(|(operator, own, _, value)| Some((operator, column(own)?.0, value)));
    comparisons(predicate).chain(keyed).find(|(operator, ..)| *operator != Comparison::Equal)
}

/// Whether a column alone is unique in its table.
pub(crate) fn is_unique(table: &Table, position: usize) -> bool {
    table.primary_key.as_ref().is_some_and(|key| key.columns == [position])
        || table
            .indexes
            .iter()
            .any(|index| index.is_key() && index.columns.len() == 1 && index.columns[0].column == position)
}

/// Sets of positions that are unique in a table.
pub(crate) fn unique_keys(table: &Table) -> impl Iterator<Item = Vec<usize>> + '_ {
    let primary = table.primary_key.iter().map(|key| key.columns.clone());
    let unique = table.indexes.iter().filter(|index| index.is_key());
    primary.chain(unique.map(|index| index.columns.iter().map(|column| column.column).collect()))
}
