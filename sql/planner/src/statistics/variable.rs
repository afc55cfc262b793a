//! [`Variable`]: a column or an indexed expression with its statistics, and the selectivity of equalities on it.

use std::sync::Arc;

use alluvium_catalog::{ColumnStatistics, TableStatistics};
use alluvium_types::functions::{EvalContext, Intrinsic, ValueTest};
use alluvium_types::{DataType, Datum, Place, SearchEnd, place, search_fit};
use hashbrown::HashMap;

use super::histogram::may_rise;
use super::known_values::KnownValues;
use super::range::{NEW_ROWS_MATCHED, RangeEnd};
use super::selectivity::EQUAL;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::proofs::casts::estimated_column;
use crate::proofs::keys::is_unique_column;
use crate::stored::BoundIndex;

/// The share of a value that cannot occur. It keeps quotients finite.
pub(super) const NEVER: f64 = 1e-9;
/// The maximum number of list values that are looked up in the statistics. The remaining values are assumed to be
/// similar.
const MAX_LISTED: usize = 100;
/// The largest share of the rows that a list is taken to match in a column without statistics. The number of such a column's
/// values is a guess, and a long list is a sign that it has more. A larger share would make a scan look cheaper than any search.
const MAX_GUESSED_LIST_SHARE: f64 = 1.0 / 3.0;

/// The location of a column or indexed expression in its table's statistics.
#[derive(Clone, Copy, Debug)]
enum Slot {
    Column(usize),
    /// The positions in [`TableStatistics::indexes`], and among that index's expressions.
    Expression(usize, usize),
}

/// A column or indexed expression with the statistics needed for selectivity estimates. It borrows nothing, so it can
/// be kept with a plan.
#[derive(Clone, Debug)]
pub(super) struct Variable {
    source: Option<(Arc<TableStatistics>, Slot)>,
    pub data_type: DataType,
    /// The number of rows in the variable's table.
    pub rows: f64,
    /// The number of distinct values, which is at least 1.
    pub distinct: f64,
    /// The fraction of the non-NULL rows that are expected to equal an unknown value.
    mean_share: f64,
    /// Whether the values come from a table through a CTE, a grouping or the like, which may change their frequencies.
    is_derived: bool,
    /// Whether a security barrier hides rows of the variable's table.
    is_protected: bool,
}

impl Planner<'_> {
    /// Returns the column or analyzed index expression that an expression matches.
    pub(super) fn variable(&self, scalar: &Scalar) -> Option<Variable> {
        let scalar = scalar.ordered_by().0;
        estimated_column(scalar).map(|(id, _)| self.column_variable(id)).or_else(|| self.expression_variable(scalar))
    }

    /// Returns the variable for an expression like [`Planner::variable`], unless the expression is constant during a
    /// scan.
    pub(super) fn own_variable(&self, scalar: &Scalar) -> Option<Variable> {
        if ColumnSet::of(scalar).is_subset(&self.outer_columns) { None } else { self.variable(scalar) }
    }

    fn column_variable(&self, id: ColumnId) -> Variable {
        let data_type = self.columns.infos[id].data_type;
        let distinct = self.distinct(id).max(1.0);
        let is_derived = self.columns.table_column(id).is_none();
        let mut variable = Variable {
            source: None,
            data_type,
            rows: distinct,
            distinct,
            mean_share: 1.0 / distinct,
            is_derived,
            is_protected: false,
        };
        if let Some((table, position)) = self.source_column(id) {
            variable.is_protected = self.derived.protected_tables.contains(&table.oid);
            // The statistics of an empty table tell nothing of the rows that have come since.
            let statistics = table.statistics.clone().filter(|statistics| statistics.rows > 0.0);
            variable.source = statistics.map(|statistics| (statistics, Slot::Column(position)));
            match self.counted_rows(table) {
                Some(rows) => variable.rows = rows.max(1.0),
                None if is_unique_column(&self.context.catalog, table, position) => {}
                None => variable.mean_share = EQUAL,
            }
        }
        variable
    }

    fn expression_variable(&self, scalar: &Scalar) -> Option<Variable> {
        let id = ColumnSet::of(scalar).first()?;
        let (table, position) = self.columns.table_column(id)?;
        let statistics = table.statistics.as_ref().filter(|found| !found.indexes.is_empty())?;
        let first = id.checked_sub(position)?;
        let mut over_row = scalar.clone();
        over_row.rewrite(&mut |part| {
            if let Scalar::Column { id, .. } = part {
                *id -= first;
            }
        });
        statistics.indexes.iter().enumerate().find_map(|(index, (oid, expressions))| {
            let bound = BoundIndex::of(table.index(*oid)?, table, &self.context.eval).ok()?;
            let at = bound.expressions.iter().position(|expression| expression.same(&over_row))?;
            let found = expressions.get(at).filter(|found| found.distinct > 0.0 || found.null_fraction > 0.0)?;
            let rows = self.table_rows(table);
            let data_type = scalar.data_type();
            let distinct = found.distinct.clamp(1.0, rows);
            let source = Some((statistics.clone(), Slot::Expression(index, at)));
            let is_protected = self.derived.protected_tables.contains(&table.oid);
            Some(Variable {
                source,
                data_type,
                rows,
                distinct,
                mean_share: 1.0 / distinct,
                is_derived: false,
                is_protected,
            })
        })
    }
}

impl Variable {
    pub fn statistics(&self) -> Option<&ColumnStatistics> {
        let (table, slot) = self.source.as_ref()?;
        match *slot {
            Slot::Column(position) => table.columns.get(position).filter(|found| found.is_known()),
            Slot::Expression(index, at) => table.indexes[index].1.get(at),
        }
    }

    /// Returns the fraction of rows in which the variable is not NULL.
    pub fn not_null(&self) -> f64 {
        1.0 - self.statistics().map_or(0.0, |statistics| statistics.null_fraction)
    }

    /// The statistics, if the share of an equality depends on the value.
    pub fn with_common_values(&self) -> Option<&ColumnStatistics> {
        self.statistics().filter(|statistics| !statistics.common.is_empty())
    }

    /// The share of the rows that meet a predicate whose operand number `side` is this variable. `None`: a default applies.
    pub fn selectivity(&self, predicate: &Scalar, side: usize, known: KnownValues<'_>) -> Option<f64> {
        let negated_if = |is_negated: bool, share: f64| {
            if is_negated { (self.not_null() - share).max(NEVER) } else { share.min(self.not_null()) }
        };
        match predicate {
            Scalar::InList { list, negated, .. } => {
                Some(negated_if(*negated, self.list_share(sum_of(list, |value| self.equal_to(value, known)))))
            }
            Scalar::Quantified { expr, operator, array, all } => {
                let is_list = operator.intrinsic()? == if *all { Intrinsic::NOT_EQUAL } else { Intrinsic::EQUAL };
                let share = match side {
                    0 if !is_list && operator.comparison().is_some() => return self.enclosed_share(predicate, known),
                    _ if !is_list => return None,
                    0 => self.list_share(self.among(array, known)),
                    _ if self.is_protected => return None,
                    _ => self.with_element(expr, known)?,
                };
                Some(negated_if(*all, share))
            }
            Scalar::Call { function, .. }
                if function.comparison().is_none()
                    && function
                        .value_test(side)
                        .is_some_and(|test| test.is_exact() || test == ValueTest::StartsWith) =>
            {
                self.enclosed_share(predicate, known)
            }
            Scalar::Call { function, args, .. } => match function.intrinsic()? {
                Intrinsic::EQUAL => Some(self.equal_to(&args[1 - side], known)),
                Intrinsic::NOT_EQUAL => Some(negated_if(true, self.equal_to(&args[1 - side], known))),
                Intrinsic::Compare(_) => self.within(&[RangeEnd::of(predicate, side)?], known),
                // The estimates of patterns would spell out hidden values.
                _ if self.is_protected => None,
                _ => self.matching(function, args, side, known),
            },
            _ => None,
        }
    }

    /// Returns the selectivity of an equality with an unknown value. The value may be any of the variable's values,
    /// including the most common ones.
    pub fn equal_to_unknown(&self) -> f64 {
        (self.not_null() * self.mean_share).max(NEVER)
    }

    pub fn equal_to(&self, value: &Scalar, known: KnownValues<'_>) -> f64 {
        let found = self
            .with_common_values()
            .and_then(|statistics| Some(self.share_of(statistics, &known.of(value)?, value.data_type(), known.eval)));
        found.unwrap_or_else(|| self.equal_to_unknown())
    }

    /// Returns the share of the rows that match a list, given the sum of the shares of its values.
    fn list_share(&self, sum: f64) -> f64 {
        let is_guess = !self.is_derived && self.statistics().is_none() && self.distinct < self.rows;
        if is_guess { sum.min(MAX_GUESSED_LIST_SHARE) } else { sum }
    }

    fn among(&self, array: &Scalar, known: KnownValues<'_>) -> f64 {
        if let Some(statistics) = self.with_common_values()
            && let Some(Datum::Array(array)) = known.of(array)
        {
            return sum_of(&array.elements, |value| self.share_of(statistics, value, array.element, known.eval));
        }
        known.array_length(array) * self.equal_to_unknown()
    }

    pub fn share_of(&self, statistics: &ColumnStatistics, value: &Datum, from: DataType, eval: &EvalContext) -> f64 {
        if value.is_null() {
            return NEVER;
        }
        let value = match self.place(value, from, eval) {
            Some(Place::At(value)) => value,
            Some(_) => return NEVER,
            None => value.clone(),
        };
        if let Some((_, share)) = statistics.common.iter().find(|(common, _)| *common == value) {
            return *share;
        }
        // Today's date, in a column that has few.
        let is_new = statistics.histogram.is_empty()
            && may_rise(&value)
            && statistics.common.iter().all(|(common, _)| *common < value);
        statistics.rare_share().max(if is_new { self.mean_share.min(NEW_ROWS_MATCHED) } else { NEVER })
    }

    /// Locates a non-NULL value among the values of the variable's type, if the two types are comparable.
    pub fn place(&self, value: &Datum, from: DataType, eval: &EvalContext) -> Option<Place> {
        search_fit(self.data_type, from).map(|_| place(value, self.data_type, SearchEnd::Equal, eval))
    }

    /// Returns whether a join estimate may compare this variable's most common values with those of the other side.
    pub fn joins_by_values(&self) -> bool {
        !self.is_derived && self.with_common_values().is_some()
    }

    /// The share of the pairs of rows in which two variables are equal.
    pub fn joined_with(&self, other: &Variable) -> f64 {
        let uniform = (self.not_null() * other.not_null() / self.distinct.max(other.distinct)).max(f64::MIN_POSITIVE);
        let (Some(left), Some(right)) = (self.with_common_values(), other.with_common_values()) else { return uniform };
        let hash_alike = match (&left.common[0].0, &right.common[0].0) {
            (Datum::Text(_), Datum::Text(_)) => true,
            (a, b) => left.data_type.same_type(right.data_type) || a.as_i64().and(b.as_i64()).is_some(),
        };
        if self.is_derived || other.is_derived || !hash_alike {
            return uniform;
        }
        let shares: HashMap<&Datum, f64> = right.common.iter().map(|(value, share)| (value, *share)).collect();
        let mut pairs = 0.0;
        let mut values = 0.0;
        let mut left_rest = self.not_null();
        let mut right_rest = other.not_null();
        for (value, left_share) in &left.common {
            if let Some(right_share) = shares.get(&value) {
                pairs += left_share * right_share;
                values += 1.0;
                left_rest -= left_share;
                right_rest -= right_share;
            }
        }
        // The remaining values match as if they were uniform, except that two common ones are known to differ.
        let differing = (left_rest - left.other_share()) * (right_rest - right.other_share());
        let remaining = f64::max(self.distinct.max(other.distinct) - values, 1.0);
        // The two tables were not sampled at the same time, so they may share values that the statistics do not.
        f64::max(pairs + (left_rest * right_rest - differing) / remaining, uniform * NEW_ROWS_MATCHED)
    }
}

/// Sums the shares of the items of a list. Only the first ones of a long list are estimated.
pub(super) fn sum_of<T>(list: &[T], share: impl Fn(&T) -> f64) -> f64 {
    let looked_up = list.len().clamp(1, MAX_LISTED);
    list.iter().take(looked_up).map(share).sum::<f64>() * list.len() as f64 / looked_up as f64
}
