//! Estimates from extended statistics: conjunctions of equalities, and groups, over correlated columns and expressions.

use alluvium_catalog::relations::extended_statistics::{
    ExtendedStatistics, KeySet, MAX_STATISTICS_KEYS, StatisticsObject, keys_in,
};
use alluvium_catalog::{ColumnStatistics, Table};
use alluvium_types::{Datum, Place, SearchEnd, place, search_fit};

use crate::Planner;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::proofs::casts::estimated_column;
use crate::rewrite::simplify::equality;

/// The least selectivity, which keeps quotients finite.
const LEAST: f64 = 1e-9;

/// A statistics object of one occurrence of a table in the statement.
struct Analyzed<'a> {
    table: &'a Table,
    /// The id of the table's first column.
    first: ColumnId,
    object: &'a StatisticsObject,
    found: &'a ExtendedStatistics,
    /// The object's expressions, over the ids of this occurrence.
    expressions: Vec<Scalar>,
}

impl Analyzed<'_> {
    /// Returns the number of the statistics key that an expression matches.
    fn key_of(&self, scalar: &Scalar) -> Option<usize> {
        let scalar = scalar.ordered_by().0;
        let columns = &self.object.columns;
        let plain = estimated_column(scalar).and_then(|(id, _)| columns.iter().position(|at| self.first + at == id));
        plain.or_else(|| Some(columns.len() + self.expressions.iter().position(|own| own.same(scalar))?))
    }

    /// The statistics of a key that is an expression.
    fn of_expression(&self, key: usize) -> Option<&ColumnStatistics> {
        self.found.expressions.get(key.checked_sub(self.object.columns.len())?)
    }

    fn reads_table(&self, scalar: &Scalar) -> bool {
        let mut reads = false;
        scalar.for_each_column(&mut |id| reads |= (self.first..self.first + self.table.columns.len()).contains(&id));
        reads
    }

    /// The key that a predicate restricts to a list of values, and that list. It is empty for IS NULL.
    fn restricted<'s>(&self, predicate: &'s Scalar) -> Option<(usize, &'s [Scalar])> {
        let of = |key: &Scalar, values: &'s [Scalar]| {
            self.key_of(key).filter(|_| !values.iter().any(|value| self.reads_table(value))).map(|key| (key, values))
        };
        match predicate {
            Scalar::IsNull { expr, negated: false } => of(expr, &[]),
            Scalar::InList { expr, list, negated: false } => of(expr, list),
            _ => {
                let (left, right) = equality(predicate)?;
                of(left, std::slice::from_ref(right)).or_else(|| of(right, std::slice::from_ref(left)))
            }
        }
    }

    /// Returns whether this extended statistics object has more information about `keys` than the per-column
    /// statistics.
    fn helps_filter(&self, keys: KeySet) -> bool {
        let is_inside = |set: KeySet| set & !keys == 0;
        keys_in(keys).any(|key| self.of_expression(key).is_some())
            || keys.count_ones() > 1 && !self.found.common.is_empty()
            || self.found.dependencies.iter().any(|own| is_inside(own.determinant | 1 << own.dependent))
    }

    /// The number of distinct combinations of a set of keys.
    fn distinct(&self, keys: KeySet) -> Option<f64> {
        if keys.count_ones() == 1 {
            return self.of_expression(keys.trailing_zeros() as usize).map(|found| found.distinct.max(1.0));
        }
        self.found.distinct.iter().find(|(set, _)| *set == keys).map(|(_, count)| *count)
    }

    /// Combines the selectivities of individual keys using functional dependencies. Dependent keys are removed one at a
    /// time, strongest dependency first. In the fraction `degree` of the rows, a dependent key restricts no further
    /// than its determinant.
    fn dependent_selectivity(&self, keys: KeySet, mut shares: [f64; MAX_STATISTICS_KEYS]) -> f64 {
        let mut left = keys;
        let mut chosen = Vec::new();
        while let Some(strongest) =
            (self.found.dependencies.iter()).filter(|own| (own.determinant | 1 << own.dependent) & !left == 0).max_by(
                |a, b| a.degree.total_cmp(&b.degree).then(a.determinant.count_ones().cmp(&b.determinant.count_ones())),
            )
        {
            left &= !(1 << strongest.dependent);
            chosen.push(strongest);
        }
        for dependency in chosen.into_iter().rev() {
            let determinant: f64 = keys_in(dependency.determinant).map(|key| shares[key]).product();
            let own = shares[dependency.dependent];
            shares[dependency.dependent] =
                dependency.degree * (own / determinant).min(1.0) + (1.0 - dependency.degree) * own;
        }
        keys_in(keys).map(|key| shares[key]).product()
    }
}

/// A predicate that restricts one key of an extended statistics object to a list of values.
struct Restriction<'s> {
    predicate: &'s Scalar,
    key: usize,
    values: &'s [Scalar],
}

fn key_set(keys: impl Iterator<Item = usize>) -> KeySet {
    keys.fold(0, |set, key| set | 1 << key)
}

impl Planner<'_> {
    /// Returns the analyzed extended statistics objects of the tables that the expressions read. Statistics gathered
    /// before a type change are omitted.
    fn analyzed<'s>(&self, scalars: impl Iterator<Item = &'s Scalar>) -> Vec<Analyzed<'_>> {
        let mut all: Vec<Analyzed<'_>> = Vec::new();
        if self.columns.tables.iter().all(|(table, _)| table.statistics_objects.is_empty()) {
            return all;
        }
        let mut ids = Vec::new();
        scalars.for_each(|scalar| scalar.for_each_column(&mut |id| ids.push(id)));
        for id in ids {
            let Some((table, position)) = self.columns.table_column(id) else { continue };
            let Some(first) = id.checked_sub(position) else { continue };
            if all.iter().all(|known| known.first != first) {
                all.extend(table.statistics_objects.iter().filter_map(|object| self.analyzed_at(table, object, first)));
            }
        }
        all
    }

    fn analyzed_at<'a>(&self, table: &'a Table, object: &'a StatisticsObject, first: ColumnId) -> Option<Analyzed<'a>> {
        let found = table.extended_statistics(object)?;
        let bound = crate::stored::statistics_expressions(object, table, &self.context.eval).ok()?;
        let mut expressions: Vec<Scalar> = bound.iter().map(|(scalar, _)| scalar.clone()).collect();
        for expression in &mut expressions {
            expression.rewrite(&mut |part| {
                if let Scalar::Column { id, .. } = part {
                    *id += first;
                }
            });
        }
        let types = object.columns.iter().map(|at| table.columns[*at].data_type);
        let types = types.chain(expressions.iter().map(Scalar::data_type));
        let is_current = types.zip(&found.types).all(|(now, then)| now.same_type(*then));
        is_current.then_some(Analyzed { table, first, object, found, expressions })
    }

    /// The factor by which extended statistics change the product of the selectivities of some predicates.
    pub(crate) fn correlation<'s>(&self, predicates: impl Iterator<Item = &'s Scalar> + Clone) -> f64 {
        let objects = self.analyzed(predicates.clone());
        if objects.is_empty() {
            return 1.0;
        }
        let mut open: Vec<&Scalar> = predicates.collect();
        let mut factor: f64 = 1.0;
        loop {
            let candidates = objects.iter().map(|object| (object, Self::restrictions(object, &open)));
            let useful = candidates.filter(|(object, own)| object.helps_filter(key_set(own.iter().map(|own| own.key))));
            let Some((object, restrictions)) = useful.max_by_key(|(_, own)| own.len()) else { return factor };
            let independent: f64 = restrictions.iter().map(|own| self.selectivity(own.predicate).max(LEAST)).product();
            factor *= self.joint_selectivity(object, &restrictions) / independent;
            open.retain(|predicate| !restrictions.iter().any(|own| std::ptr::eq(own.predicate, *predicate)));
        }
    }

    /// Returns the first predicate that restricts each key of an extended statistics object.
    fn restrictions<'s>(object: &Analyzed<'_>, predicates: &[&'s Scalar]) -> Vec<Restriction<'s>> {
        let mut all: Vec<Restriction<'s>> = Vec::new();
        for predicate in predicates {
            if let Some((key, values)) = object.restricted(predicate)
                && all.iter().all(|known| known.key != key)
            {
                all.push(Restriction { predicate, key, values });
            }
        }
        all
    }

    fn joint_selectivity(&self, object: &Analyzed<'_>, restrictions: &[Restriction<'_>]) -> f64 {
        let known: Vec<Option<Vec<Datum>>> = restrictions.iter().map(|own| self.key_values(object, own)).collect();
        let mut shares = [1.0; MAX_STATISTICS_KEYS];
        for (own, known) in restrictions.iter().zip(&known) {
            let share = match object.of_expression(own.key) {
                Some(found) => share_of_values(found, own.values.len(), known.as_deref()),
                None => self.selectivity(own.predicate),
            };
            shares[own.key] = share.clamp(LEAST, 1.0);
        }
        let keys = key_set(restrictions.iter().map(|own| own.key));
        let common = &object.found.common;
        let dependent = object.dependent_selectivity(keys, shares);
        let known: Option<Vec<Vec<Datum>>> = known.into_iter().collect();
        let Some(known) = known.filter(|_| !common.is_empty() && restrictions.len() > 1) else { return dependent };
        let mut listed = 0.0;
        let mut matched = 0.0;
        let mut base = 0.0;
        for combination in common {
            listed += combination.frequency;
            let has_one = |(own, values): (&Restriction<'_>, &Vec<Datum>)| {
                combination.values.get(own.key).is_some_and(|value| values.contains(value))
            };
            if restrictions.iter().zip(&known).all(has_one) {
                matched += combination.frequency;
                base += combination.base_frequency;
            }
        }
        let is_one_combination =
            known.len() == object.found.types.len() && known.iter().all(|values| values.len() == 1);
        let unlisted = match matched > 0.0 {
            true if is_one_combination => 0.0,
            true => keys_in(keys).map(|key| shares[key]).product::<f64>() - base,
            false => dependent,
        };
        (matched + unlisted.min(1.0 - listed).max(0.0)).clamp(LEAST, 1.0)
    }

    /// The values of a restriction in the type of its key, if all are known now.
    fn key_values(&self, object: &Analyzed<'_>, restriction: &Restriction<'_>) -> Option<Vec<Datum>> {
        if restriction.values.is_empty() {
            return Some(vec![Datum::Null]);
        }
        let data_type = *object.found.types.get(restriction.key)?;
        let mut values = Vec::new();
        for scalar in restriction.values {
            search_fit(data_type, scalar.data_type())?;
            let value = self.known_value(scalar)?;
            if !value.is_null()
                && let Place::At(value) = place(&value, data_type, SearchEnd::Equal, &self.context.eval)
            {
                values.push(value);
            }
        }
        Some(values)
    }

    /// The number of groups of those keys that extended statistics cover, and the other keys.
    pub(crate) fn correlated_groups<'s>(&self, keys: &'s [Scalar]) -> (f64, Vec<&'s Scalar>) {
        let objects = self.analyzed(keys.iter());
        let mut open = Vec::from_iter(keys);
        let mut groups = 1.0;
        loop {
            let covered = objects.iter().flat_map(|object| {
                let set = key_set(open.iter().filter_map(|key| object.key_of(key)));
                let sets = std::iter::once(set).chain(keys_in(set).map(|key| 1 << key));
                sets.filter_map(move |set| Some((object, set, object.distinct(set)?)))
            });
            let Some((object, set, count)) = covered.max_by_key(|(_, set, _)| set.count_ones()) else {
                return (groups, open);
            };
            groups *= count.min(self.table_rows(object.table));
            open.retain(|key| object.key_of(key).is_none_or(|key| set & (1 << key) == 0));
        }
    }
}

/// The share of the rows in which an expression has one of `count` values, which may be `known`.
fn share_of_values(found: &ColumnStatistics, count: usize, known: Option<&[Datum]>) -> f64 {
    let not_null = 1.0 - found.null_fraction;
    let Some(known) = known else { return count as f64 * not_null / found.distinct.max(1.0) };
    let other = found.rare_share();
    let share = |value: &Datum| match found.common.iter().find(|(common, _)| common == value) {
        _ if value.is_null() => found.null_fraction,
        Some((_, share)) => *share,
        None => other,
    };
    known.iter().map(share).sum()
}
