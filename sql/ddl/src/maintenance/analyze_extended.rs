//! ANALYZE for the objects of CREATE STATISTICS: distinct combinations, functional dependencies and common combinations.

use std::hash::{BuildHasher, Hash, Hasher};

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Table;
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::relations::extended_statistics::{
    Combination, ExtendedStatistics, FunctionalDependency, KeySet, StatisticsKind, StatisticsObject, keys_in,
};
use alluvium_executor::{Evaluator, SimpleExpr};
use alluvium_planner::stored::statistics_expressions;
use alluvium_types::{DataType, Datum};
use foldhash::quality::FixedState;
use hashbrown::HashMap;

use super::analyze::{MAX_KEPT_BYTES, TARGET, distinct, expression_statistics, is_unread, needs_shape};
use super::sample::Sample;
use crate::transaction::DdlTransaction;

/// Computes an extended statistics object from a table's sample and row count. Returns `None` if the object is disabled
/// or the sample is empty.
pub(crate) fn gather(
    work: &DdlTransaction<'_>,
    table: &Table,
    object: &StatisticsObject,
    sample: &Sample,
    rows: f64,
) -> Result<Option<ExtendedStatistics>> {
    if object.target == Some(0) {
        return Ok(None);
    }
    let mut values = None;
    let mut evaluate = || key_values(work, table, object, sample).map(|found| values = Some(found));
    // An expression is code of the table's owner, which must not get the rights of the role that runs ANALYZE.
    match object.expressions.is_empty() {
        true => evaluate()?,
        false => work.context.eval.session()?.as_owner(table.owner, &mut evaluate)?,
    }
    let (types, sample) = values.expect("the keys have been evaluated");
    if sample.rows.is_empty() {
        return Ok(None);
    }
    let mut found = ExtendedStatistics { object: object.oid, ..ExtendedStatistics::default() };
    let computed = object.columns.len()..types.len();
    found.expressions.extend(computed.map(|key| expression_statistics(&types, key, &sample, rows)));
    let codes: Vec<Vec<u32>> = (0..types.len()).map(|key| encode(&sample, key)).collect();
    let has = |kind| object.kinds.contains(&kind);
    for set in key_sets(types.len()) {
        work.statement().interrupt().check()?;
        let groups = groups(&codes, set);
        if has(StatisticsKind::Distinct) && set.count_ones() > 1 {
            found.distinct.push((set, distinct_groups(&sample, &groups, rows)));
        }
        if has(StatisticsKind::Dependencies) {
            let others = codes.iter().enumerate().filter(|(key, _)| set & (1 << key) == 0);
            let dependencies = others.map(|(dependent, values)| FunctionalDependency {
                determinant: set,
                dependent,
                degree: degree(&groups, values),
            });
            found.dependencies.extend(dependencies.filter(|dependency| dependency.degree > 0.0));
        }
        let is_whole = set.count_ones() as usize == types.len();
        if has(StatisticsKind::CommonValues) && is_whole && !types.iter().copied().any(needs_shape) {
            let most = object.target.map_or(TARGET, |target| target as usize);
            found.common = common_combinations(&sample, &codes, &groups, most, rows);
        }
    }
    Ok(Some(ExtendedStatistics { types, ..found }))
}

/// Returns the types and sampled values of the keys of an extended statistics object. It skips rows where a key needs a
/// compressed or out-of-line value.
fn key_values(
    work: &DdlTransaction<'_>,
    table: &Table,
    object: &StatisticsObject,
    sample: &Sample,
) -> Result<(Vec<DataType>, Sample)> {
    let eval = work.context.eval;
    let mut types: Vec<DataType> = object.columns.iter().map(|at| table.columns[*at].data_type).collect();
    let mut expressions = Vec::new();
    for (_, expr) in statistics_expressions(object, table, eval)?.iter() {
        types.push(if expr.data_type().is_unknown() { DataType::TEXT } else { expr.data_type() });
        let simple = SimpleExpr::new(expr, eval)?;
        expressions
            .push(simple.ok_or_else(|| SqlError::unsupported("reading the snapshot in a statistics expression"))?);
    }
    let read: Vec<usize> = (0..table.columns.len()).filter(|at| object.reads(*at)).collect();
    let evaluator = Evaluator::new(eval);
    let statement = work.statement();
    let mut rows = Vec::new();
    for (leaf, row) in &sample.rows {
        statement.interrupt().check()?;
        if !read.iter().any(|at| is_unread(&table.columns[*at], &row[*at])) {
            let columns = object.columns.iter().map(|at| Ok(row[*at].clone()));
            let computed = expressions.iter().map(|expr| evaluator.evaluate(expr, row));
            rows.push((*leaf, columns.chain(computed).collect::<Result<_>>()?));
        }
    }
    Ok((types, Sample { rows, share: sample.share, long_value_bytes: Vec::new() }))
}

/// For each row, a number that equal values of a key share.
fn encode(sample: &Sample, key: usize) -> Vec<u32> {
    let mut codes: HashMap<&Datum, u32> = HashMap::new();
    (0..).zip(&sample.rows).map(|(number, (_, row))| *codes.entry(&row[key]).or_insert(number)).collect()
}

/// Returns all non-empty subsets of `keys` keys. Smaller sets come first, and sets of equal size are ordered by their
/// keys.
fn key_sets(keys: usize) -> Vec<KeySet> {
    let mut sets: Vec<KeySet> = (1..=KeySet::MAX >> (KeySet::BITS as usize - keys)).collect();
    sets.sort_by_key(|set| (set.count_ones(), std::cmp::Reverse(set.reverse_bits())));
    sets
}

/// For each row, the number of the first row that has the same values in a set of keys.
fn groups(codes: &[Vec<u32>], set: KeySet) -> Vec<usize> {
    let mut firsts: HashMap<u64, usize> = HashMap::new();
    let first_of = |row: usize| {
        let mut hasher = FixedState::with_seed(1).build_hasher();
        keys_in(set).for_each(|key| codes[key][row].hash(&mut hasher));
        *firsts.entry(hasher.finish()).or_insert(row)
    };
    (0..codes[0].len()).map(first_of).collect()
}

fn counts<K: Hash + Eq + Copy>(values: &[K]) -> HashMap<K, usize> {
    let mut counts = HashMap::new();
    values.iter().for_each(|value| *counts.entry(*value).or_default() += 1);
    counts
}

/// The estimated number of groups in the whole table.
fn distinct_groups(sample: &Sample, groups: &[usize], rows: f64) -> f64 {
    let counts = counts(groups);
    let (more_distinct, more_once) = sample.clustering(|row| groups[row], &counts);
    let once = counts.values().filter(|count| **count == 1).count() as f64;
    distinct(groups.len() as f64, counts.len() as f64 + more_distinct, once + more_once, rows).round()
}

/// Returns the degree of a functional dependency. This is the fraction of rows whose group has only one distinct value
/// in `values`.
fn degree(groups: &[usize], values: &[u32]) -> f64 {
    let mut is_mixed = vec![false; groups.len()];
    groups.iter().zip(values).for_each(|(first, value)| is_mixed[*first] |= values[*first] != *value);
    groups.iter().filter(|first| !is_mixed[**first]).count() as f64 / groups.len() as f64
}

/// Returns the `most` largest groups. A group that occurs only once in a partial sample gives no information about its
/// frequency.
fn common_combinations(
    sample: &Sample,
    codes: &[Vec<u32>],
    groups: &[usize],
    most: usize,
    rows: f64,
) -> Vec<Combination> {
    let total = groups.len() as f64;
    let values_of = |row: usize| &sample.rows[row].1;
    let is_kept = |(first, count): &(usize, usize)| {
        (*count > 1 || total >= rows)
            && values_of(*first).iter().map(Datum::heap_bytes).sum::<usize>() <= MAX_KEPT_BYTES
    };
    let mut common: Vec<(usize, usize)> = counts(groups).into_iter().filter(is_kept).collect();
    common.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| values_of(a.0).cmp(values_of(b.0))));
    let by_key: Vec<_> = codes.iter().map(|values| (values, counts(values))).collect();
    let combination = |(first, count): (usize, usize)| Combination {
        values: values_of(first).clone(),
        frequency: count as f64 / total,
        base_frequency: by_key.iter().map(|(values, counts)| counts[&values[first]] as f64 / total).product(),
    };
    common.into_iter().take(most).map(combination).collect()
}
