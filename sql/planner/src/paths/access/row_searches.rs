//! Searches that give sets of row keys: by the operators of an access method, by `ctid`, and the unions and intersections of
//! any searches. They stand where PostgreSQL has bitmap scans.

use alluvium_base::error::Result;
use alluvium_catalog::access_method::IndexCondition;
use alluvium_catalog::terms::{TermClass, TermSearch};
use alluvium_types::BaseType;
use alluvium_types::functions::{Intrinsic, MEMBER_LOCATOR, MEMBER_POSITION, ROW_POSITION};

use super::indexes::IndexInfo;
use super::matcher::{Matcher, terms};
use super::ranges::RangeSearch;
use super::{ENTRY, work_cost};
use crate::Planner;
use crate::conditions::Operand;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::cost;
use crate::plan::{IndexRange, KeyBound, KeyLimit, KeyMatch, RowSearch};

/// The maximum number of OR branches for which index searches are tried, over all ORs of a scan.
const MAX_BRANCHES: usize = 64;

/// The cost of sorting the key of a row.
const SORTED_KEY: f64 = 2.0 * cost::ROW;

/// The minimum number of rows for which another index is intersected. Fewer rows are fetched directly.
const MIN_INTERSECTED_ROWS: f64 = 32.0;

/// The factor by which the inequalities on an index column may select more rows than the best column, and still be searched.
const MAX_RANGE_EXCESS: f64 = 20.0;

/// A search that yields row keys, with its estimates. The costs cover finding the keys, but not fetching the rows.
#[derive(Clone)]
pub(super) struct KeySet {
    pub search: RowSearch<Scalar>,
    pub found: f64,
    pub startup_cost: f64,
    pub total_cost: f64,
    /// The positions of the predicates that every row of the search meets.
    pub decided: Vec<usize>,
    /// The positions of the predicates that restrict the search.
    pub used: Vec<usize>,
}

impl KeySet {
    /// Returns the position of the set's predicate, if the set is one search of an index of lexemes.
    pub(super) fn text_search(&self) -> Option<usize> {
        let RowSearch::Conditions { conditions, .. } = &self.search else { return None };
        let ([condition], [predicate]) = (&conditions[..], &self.used[..]) else { return None };
        let is_query = condition.value_type.base == alluvium_types::BaseType::Tsquery && !condition.value_type.array;
        (condition.operator == Intrinsic::Matches && is_query).then_some(*predicate)
    }

    pub fn of_range(index: &IndexInfo, search: &RangeSearch) -> Self {
        let range = search.range.clone();
        // Entries with the same values are in the order of their rows.
        let is_sorted = range.is_single() && !range.has_ends() && range.leading.len() == index.width;
        let total_cost = search.cost + search.found * if is_sorted { ENTRY } else { ENTRY + SORTED_KEY };
        Self {
            search: RowSearch::Range { index: index.index.clone(), range },
            found: search.found,
            startup_cost: if is_sorted { search.cost } else { total_cost },
            total_cost,
            decided: Vec::new(),
            used: search.used.clone(),
        }
    }

    /// Compares two key sets by cost, including a cost of `fetch` for each row.
    fn compare(&self, other: &Self, fetch: f64) -> std::cmp::Ordering {
        (self.total_cost + self.found * fetch).total_cmp(&(other.total_cost + other.found * fetch))
    }
}

impl Planner<'_> {
    /// Returns the key sets that are worth turning into paths. `ranges` holds the range searches of each index, which
    /// are used here only in combinations.
    pub(super) fn key_sets(
        &self,
        matcher: Matcher<'_>,
        indexes: &[IndexInfo],
        ranges: &[Vec<RangeSearch>],
    ) -> Result<Vec<KeySet>> {
        let mut sets = Vec::new();
        if self.scans.bitmap {
            sets.extend(indexes.iter().filter_map(|index| self.by_operators(matcher, index)));
            for index in indexes {
                sets.extend((0..matcher.predicates.len()).filter_map(|at| self.by_list(matcher, index, at)));
            }
            let mut branches_left = MAX_BRANCHES;
            for (at, predicate) in matcher.predicates.iter().enumerate() {
                if let Scalar::Or(branches) = predicate
                    && branches.len() <= branches_left
                {
                    branches_left -= branches.len();
                    sets.extend(self.union_of_branches(matcher, indexes, at, branches)?);
                }
            }
            if matcher.predicates.len() > 1 {
                let mut parts = sets.clone();
                // The entries of the primary key are the rows themselves.
                for (index, searches) in indexes.iter().zip(ranges).filter(|(index, _)| index.index.is_some()) {
                    let narrowed = searches.iter().filter(|search| !search.used.is_empty());
                    parts.extend(narrowed.map(|search| KeySet::of_range(index, search)));
                }
                sets.extend(self.intersection_of(matcher, parts));
            }
        }
        sets.extend(self.by_tid(matcher));
        Ok(sets)
    }

    /// Builds a search from all predicates that an index's access method supports.
    fn by_operators(&self, matcher: Matcher<'_>, index: &IndexInfo) -> Option<KeySet> {
        let keys = &index.keys[..index.width];
        let method = index.method;
        let answered = matcher.predicates.iter().enumerate().filter_map(|(at, predicate)| {
            Some((at, matcher.operation(predicate, keys, |key, operator, value| method.answers(key, operator, value))?))
        });
        let mut answered: Vec<_> = answered.filter(|(_, condition)| self.may_narrow(index, condition)).collect();
        if answered.is_empty() || !index.has_rows_of(matcher.predicates) {
            return None;
        }
        let share = self.keep_useful_conditions(matcher, index.width, &mut answered);
        let (used, conditions): (Vec<usize>, Vec<_>) = answered.into_iter().unzip();
        let found = (matcher.table_rows * share).max(1.0);
        let work = method.search_work(found);
        let startup_cost = work.descents * cost::LOOKUP;
        let total_cost = work_cost(work);
        let search = RowSearch::Conditions { index: index.index.clone()?, conditions };
        Some(KeySet { search, found, startup_cost, total_cost, decided: Vec::new(), used })
    }

    /// Returns false for a known pattern from which an index of whole texts or of documents gets no terms. Its search would scan the
    /// table, and might be chosen instead of an index that does help.
    fn may_narrow(&self, index: &IndexInfo, condition: &IndexCondition<Scalar>) -> bool {
        let IndexCondition { column, operator, value, value_type } = condition;
        let Some(class) = index.keys[*column].column.class.map(|class| class.terms) else { return true };
        let is_pattern = match class {
            TermClass::Scalar => !matches!(operator, Intrinsic::Compare(_)),
            _ => value_type.base == BaseType::Jsonpath,
        };
        !is_pattern
            || self.known_value(value).is_none_or(|known| {
                class.search(*operator, &known, *value_type, &self.context.eval).ok() != Some(TermSearch::EVERYTHING)
            })
    }

    /// Removes the wide inequalities from the conditions on an index of `width` columns, because a search reads and sorts all of their
    /// entries. Each condition comes with the position of its predicate. Returns the selectivity of the rest.
    fn keep_useful_conditions(
        &self,
        matcher: Matcher<'_>,
        width: usize,
        conditions: &mut Vec<(usize, IndexCondition<Scalar>)>,
    ) -> f64 {
        let share_of = |column: usize| {
            let own = conditions.iter().filter(|(_, condition)| condition.column == column);
            let own: Vec<&Scalar> = own.map(|(at, _)| &matcher.predicates[*at]).collect();
            match own[..] {
                [] => 1.0,
                [only] => self.selectivity(only),
                // Two bounds are not independent.
                _ => self.selectivity_of_all(&own.into_iter().cloned().collect::<Vec<_>>()),
            }
        };
        let shares: Vec<f64> = (0..width).map(share_of).collect();
        let widest = MAX_RANGE_EXCESS * shares.iter().copied().fold(1.0, f64::min);
        conditions.retain(|(_, condition)| match condition.operator {
            Intrinsic::EQUAL => true,
            Intrinsic::Compare(_) | Intrinsic::Position(_) => shares[condition.column] <= widest,
            _ => true,
        });
        let searched = (0..width).filter(|column| conditions.iter().any(|(_, own)| own.column == *column));
        searched.map(|column| shares[column]).product()
    }

    /// Builds a search for each listed value of the predicate at position `at`, if the index's access method supports
    /// the operator.
    fn by_list(&self, matcher: Matcher<'_>, index: &IndexInfo, at: usize) -> Option<KeySet> {
        let predicate = &matcher.predicates[at];
        let keys = &index.keys[..index.width];
        let method = index.method;
        let condition = matcher
            .listed_operation(predicate, keys, |key, operator, value| method.answers(key, operator, value))
            .filter(|_| index.has_rows_of(matcher.predicates))?;
        let count = match &condition.value {
            KeyMatch::List(list) => list.len() as f64,
            KeyMatch::Array(array) => self.array_length(array).max(1.0),
            _ => 1.0,
        };
        let found = (matcher.table_rows * self.selectivity(predicate)).max(1.0);
        let total_cost = count * work_cost(method.search_work(found / count)) + found * SORTED_KEY;
        let search = RowSearch::Listed { index: index.index.clone()?, condition };
        Some(KeySet { search, found, startup_cost: total_cost, total_cost, decided: Vec::new(), used: vec![at] })
    }

    /// The table's `ctid`, if a predicate reads it and it may be searched.
    fn searched_ctid<'a>(&self, matcher: Matcher<'a>) -> Option<Operand<'a>> {
        if !self.scans.index || !self.scans.tid {
            return None;
        }
        matcher.predicates.iter().find_map(|own| find_ctid(own, matcher.scan.key())).map(Operand::of)
    }

    /// Builds a search from the bounds that the predicates place on `ctid`. The predicates must still be tested on each
    /// row.
    pub(super) fn tid_range(&self, matcher: Matcher<'_>) -> Option<RowSearch<Scalar>> {
        let ctid = self.searched_ctid(matcher)?;
        let limits = [matcher.end(ctid, true).map(KeyLimit::Lower), matcher.end(ctid, false).map(KeyLimit::Upper)];
        let bounds = limits.into_iter().flatten().map(|limit| KeyBound { column: 0, limit }).collect();
        let range = IndexRange { leading: Vec::new(), bounds };
        range.has_ends().then_some(RowSearch::TidRange(range))
    }

    fn by_tid(&self, matcher: Matcher<'_>) -> Option<KeySet> {
        let ctid = self.searched_ctid(matcher)?;
        let (predicate, tids, found, is_complete) = match matcher.single(ctid) {
            Some((predicate, tid)) => (predicate, tid, 1.0, true),
            None => {
                let mut list = self.key_list(matcher, &[ctid])?;
                (list.predicate, list.values.pop()?, list.count, list.is_complete)
            }
        };
        let used = vec![predicate];
        let decided = if is_complete { vec![predicate] } else { Vec::new() };
        let total_cost = found * SORTED_KEY;
        Some(KeySet { search: RowSearch::Tids(tids), found, startup_cost: total_cost, total_cost, decided, used })
    }

    /// Finds the best index search for each branch of the OR predicate at position `at`, and returns their union. The
    /// other predicates also narrow these searches.
    fn union_of_branches(
        &self,
        matcher: Matcher<'_>,
        indexes: &[IndexInfo],
        at: usize,
        branches: &[Scalar],
    ) -> Result<Option<KeySet>> {
        let fetch = self.fetch_cost(&matcher.scan.table, 1.0);
        let mut parts = Vec::with_capacity(branches.len());
        let mut used = vec![at];
        for branch in branches {
            alluvium_base::supervision::poll()?;
            let own = terms(branch);
            // A placeholder for the OR keeps the positions of the others.
            let before = &matcher.predicates[..at];
            let after = &matcher.predicates[at + 1..];
            let predicates = [own, before, &[Scalar::bool(true)][..], after].concat();
            let within = Matcher { predicates: &predicates, ..matcher };
            let mut sets: Vec<KeySet> = self.by_tid(within).into_iter().collect();
            for index in indexes {
                let first = sets.len();
                sets.extend(self.range_searches(within, index).iter().map(|search| KeySet::of_range(index, search)));
                sets.extend(self.by_operators(within, index));
                sets.extend((0..own.len()).filter_map(|term| self.by_list(within, index, term)));
                // A partial index that only this branch can use narrows the search even without a condition on its keys.
                if sets.len() > first && !index.has_rows_of(matcher.predicates) {
                    sets[first..].iter_mut().for_each(|set| set.used.push(0));
                }
            }
            let by_branch = sets.into_iter().filter(|set| set.used.iter().any(|term| *term < own.len()));
            let Some(best) = by_branch.min_by(|a, b| a.compare(b, fetch)) else { return Ok(None) };
            used.extend(best.used.iter().filter_map(|term| term.checked_sub(own.len())));
            parts.push(best);
        }
        let sum = |of: fn(&KeySet) -> f64| parts.iter().map(of).sum::<f64>();
        let found = sum(|part| part.found).min(matcher.table_rows);
        let startup_cost = sum(|part| part.startup_cost);
        let total_cost = sum(|part| part.total_cost) + found * parts.len() as f64 * cost::OPERATOR;
        let search = RowSearch::Any(parts.into_iter().map(|part| part.search).collect());
        Ok(Some(KeySet { search, found, startup_cost, total_cost, decided: Vec::new(), used }))
    }

    /// Intersects the best key set with other sets. A set is added if it uses other predicates and costs less than the
    /// rows that it removes.
    fn intersection_of(&self, matcher: Matcher<'_>, mut sets: Vec<KeySet>) -> Option<KeySet> {
        let fetch = self.fetch_cost(&matcher.scan.table, 1.0);
        sets.sort_by(|a, b| a.compare(b, fetch));
        let mut sets = sets.into_iter();
        let KeySet { search, mut found, mut startup_cost, mut total_cost, mut used, .. } = sets.next()?;
        // Sorting so many keys costs twice as much as all rows of the first part.
        let most_keys = (2.0 * found * fetch / SORTED_KEY) as usize;
        let mut parts = vec![search];
        for set in sets {
            let left = (found * set.found / matcher.table_rows).max(1.0);
            let is_independent = !set.used.iter().any(|at| used.contains(at));
            if is_independent && found >= MIN_INTERSECTED_ROWS && set.total_cost < (found - left) * fetch {
                found = left;
                startup_cost += set.startup_cost;
                total_cost += set.total_cost;
                used.extend(set.used);
                parts.push(set.search);
            }
        }
        let search = (parts.len() > 1).then_some(RowSearch::All { parts, most_keys })?;
        Some(KeySet { search, found, startup_cost, total_cost, decided: Vec::new(), used })
    }
}

/// Finds the `ctid` of the table with the row key column `key` within an expression. A partition's `ctid` is computed
/// from a row locator that also identifies the partition.
fn find_ctid(scalar: &Scalar, key: ColumnId) -> Option<&Scalar> {
    let is_of_key = |args: &[Scalar]| matches!(args.first(), Some(Scalar::Column { id, .. }) if *id == key);
    let is_ctid = match scalar {
        Scalar::Call { function, args, .. } if function.is(&MEMBER_POSITION) => {
            matches!(args.first(), Some(Scalar::Call { function, args, .. }) if function.is(&MEMBER_LOCATOR) && is_of_key(args))
        }
        Scalar::Call { function, args, .. } => function.is(&ROW_POSITION) && is_of_key(args),
        _ => false,
    };
    let mut found = is_ctid.then_some(scalar);
    scalar.for_each_child(&mut |child| found = found.or_else(|| find_ctid(child, key)));
    found
}
