//! Searches of one index by ranges.
//!
//! The keys are taken from the first on. One that has a single value always narrows the search. A list, a set or a skipped key
//! multiplies the descents, so the search that stops before it is offered as well.

use alluvium_catalog::access_method::Ranges;

use super::bounds::Bounds;
use super::indexes::{IndexInfo, IndexKey};
use super::matcher::{Matcher, terms};
use crate::Planner;
use crate::conditions::Operand;
use crate::logical::scalar::Scalar;
use crate::paths::cost;
use crate::plan::{IndexRange, KeyBound, KeyLimit, KeyMatch, Restriction};
use crate::proofs::casts::estimated_column;
use crate::proofs::implication::implies;
use crate::rewrite::simplify::equality;

/// The minimum number of table rows per resulting range for a skip scan over a key.
const ROWS_PER_SKIP: f64 = 64.0;

/// The factor on the guessed size of a range whose only end comes from another relation, as in `id > watermark.id`. If the range is
/// wide, the search costs a few scans of the table. If it is narrow, a scan costs thousands of searches. So the search is favoured.
const OPEN_JOIN_FACTOR: f64 = 0.25;

/// A range search of one index, with its estimates.
pub(super) struct RangeSearch {
    pub range: IndexRange<Scalar>,
    /// The positions of the predicates that restrict the search.
    pub used: Vec<usize>,
    /// The positions of the used predicates that every row of the search meets.
    pub decided: Vec<usize>,
    /// Whether the search reads only some of the table's rows.
    pub is_narrowed: bool,
    /// Whether each range of the search is a complete unique key.
    pub is_unique: bool,
    /// The estimated number of entries that the search reads.
    pub found: f64,
    /// The cost of the search's tree descents. For the primary key, it includes the cost of the pages read.
    pub cost: f64,
}

/// The values that one predicate allows for one index key, or for several consecutive keys.
pub(super) struct KeyList {
    pub predicate: usize,
    /// The allowed values for each key.
    pub values: Vec<KeyMatch<Scalar>>,
    pub count: f64,
    /// Whether the values express the whole predicate.
    pub is_complete: bool,
    selectivity: f64,
}

/// An index range search under construction, whose leading keys have been matched with predicates.
#[derive(Clone)]
struct Draft {
    range: IndexRange<Scalar>,
    /// The used predicates other than lists. Each is flagged if the search fully enforces it.
    used: Vec<(usize, bool)>,
    /// The used list predicates. Each is flagged if the search fully enforces it.
    lists: Vec<(usize, bool)>,
    list_selectivity: f64,
    ranges: f64,
    /// The number of B-tree descents that a skip scan needs to find the values of the skipped keys.
    probes: f64,
}

impl Draft {
    /// Adds bounds on the key after the leading ones, and returns the entries that they add to `used`.
    fn bound_next_key(&mut self, all: Vec<Bounds>) -> &[(usize, bool)] {
        let column = self.range.leading.len();
        let first = self.used.len();
        for bounds in all {
            self.used.push((bounds.predicate, bounds.is_exact));
            self.range.bounds.extend(bounds.limits.into_iter().map(|limit| KeyBound { column, limit }));
        }
        &self.used[first..]
    }

    /// Adds the further bounds on the keys that have a value or a list, as in `a IN (1, 2) AND (a, b) > (2, 7)`. Returns the
    /// position of a row comparison that reaches beyond these keys.
    fn bound_leading_keys(&mut self, matcher: Matcher<'_>, keys: &[IndexKey]) -> Option<usize> {
        let is_outer = |part: &Scalar| matches!(part, Scalar::Column { id, .. } if !matcher.own.contains(*id));
        let mut row_comparison = None;
        for (at, predicate) in matcher.predicates.iter().enumerate() {
            if self.used.iter().chain(&self.lists).any(|(used, _)| *used == at) {
                continue;
            }
            let mut columns = 0..self.range.leading.len();
            let found = columns.find_map(|column| Some((column, matcher.bounds_of(at, &keys[column..])?)));
            let Some((column, bounds)) = found else { continue };
            // A join would build the set again for each lookup, whereas a filter keeps its hash table.
            if bounds.has_set() && matcher.predicates.iter().any(|own| own.any(&is_outer)) {
                continue;
            }
            // A further test of a single value passes all entries or none. It must not make a join look like a search.
            let is_single = matches!(self.range.leading[column], KeyMatch::Equal(_) | KeyMatch::Null);
            let is_row = matches!(&bounds.limits[..], [KeyLimit::Lower(end) | KeyLimit::Upper(end)] if column + end.values.len() > self.range.leading.len());
            if is_row && is_single {
                row_comparison = Some(at);
            }
            if !is_single || is_row || !predicate.any(&is_outer) {
                self.used.push((at, bounds.is_exact));
                self.range.bounds.extend(bounds.limits.into_iter().map(|limit| KeyBound { column, limit }));
            }
        }
        row_comparison
    }
}

impl Planner<'_> {
    /// Returns the possible range searches of an index. The search that uses the most keys comes last. A full index
    /// scan may be included.
    pub(super) fn range_searches(&self, matcher: Matcher<'_>, index: &IndexInfo) -> Vec<RangeSearch> {
        let mut searches = Vec::new();
        if !self.scans.index || index.method.ranges() == Ranges::Unsupported || !index.has_rows_of(matcher.predicates) {
            return searches;
        }
        let range = IndexRange { leading: Vec::new(), bounds: Vec::new() };
        let used = Vec::new();
        let lists = Vec::new();
        let mut draft = Draft { range, used, lists, list_selectivity: 1.0, ranges: 1.0, probes: 0.0 };
        // The leading keys up to the last one that narrows the search.
        let mut narrowing = 0;
        loop {
            let at = draft.range.leading.len();
            let keys = &index.searchable_keys()[at..];
            let Some(key) = keys.first() else {
                searches.extend(self.end_search(matcher, index, draft, Vec::new(), narrowing));
                return searches;
            };
            if let Some((predicate, value)) = matcher.single(key.operand()) {
                draft.range.leading.push(value);
                if !key.is_repeat {
                    draft.used.push((predicate, true));
                    narrowing = at + 1;
                }
                continue;
            }
            let bounds = if index.is_ordered() { matcher.bounds(keys) } else { Vec::new() };
            if at > 0 && bounds.iter().any(Bounds::has_set) {
                let ends = bounds.iter().filter(|own| !own.has_set()).cloned().collect();
                searches.extend(self.end_search(matcher, index, draft.clone(), ends, narrowing));
            }
            searches.extend(self.end_search(matcher, index, draft.clone(), bounds, narrowing));
            let operands: Vec<_> = keys.iter().take_while(|key| !key.is_repeat).map(IndexKey::operand).collect();
            if let Some(list) = self.key_list(matcher, &operands) {
                draft.range.leading.extend(list.values);
                draft.lists.push((list.predicate, list.is_complete));
                draft.list_selectivity *= self.share_within_all(matcher, key).unwrap_or(1.0).min(list.selectivity);
                draft.ranges *= list.count;
                narrowing = draft.range.leading.len();
            } else if at + 1 >= index.width || !self.skip_key(matcher, keys, &mut draft) {
                return searches;
            }
        }
    }

    /// Returns the share of the rows that meet all predicates on a key, if it has several and their arguments are known.
    fn share_within_all(&self, matcher: Matcher<'_>, key: &IndexKey) -> Option<f64> {
        if matcher.predicates.len() < 2 {
            return None;
        }
        let restricts = |predicate: &&Scalar| {
            predicate.size() <= Scalar::MAX_COPIED_SIZE
                && key
                    .operand()
                    .restriction(predicate, &Scalar::is_stable_constant)
                    .is_some_and(|own| own.is_selective())
        };
        let on_key: Vec<_> = matcher.predicates.iter().filter(restricts).collect();
        if on_key.len() < 2 { None } else { self.enclosed_share(&Scalar::And(on_key.into_iter().cloned().collect())) }
    }

    /// Returns about how many intervals the set of a restriction has.
    fn interval_count(&self, restriction: &Restriction<Scalar>) -> f64 {
        match restriction {
            Restriction::Any(parts) => parts.iter().map(|part| self.interval_count(part)).sum(),
            Restriction::All(parts) => parts.iter().map(|part| self.interval_count(part)).fold(1.0, f64::max),
            Restriction::Test(test) if test.quantifier.is_some() => self.array_length(&test.argument),
            _ => 1.0,
        }
    }

    /// Returns the share of the rows that pass a row comparison among those that tie in its first field.
    fn share_of_ties(&self, comparison: &Scalar) -> f64 {
        let Scalar::Or(branches) = comparison else { return 1.0 };
        let tie = branches.iter().filter(|branch| matches!(branch, Scalar::And(_))).flat_map(terms);
        tie.filter(|term| equality(term).is_none()).map(|term| self.selectivity(term)).product()
    }

    /// Returns the shortest list of values that a predicate allows for the first of `keys`.
    pub(super) fn key_list(&self, matcher: Matcher<'_>, keys: &[Operand<'_>]) -> Option<KeyList> {
        let key = *keys.first()?;
        let lists = matcher.predicates.iter().enumerate().filter_map(|(at, predicate)| {
            if let Scalar::Or(branches) = predicate {
                return self.list_of_branches(matcher, at, branches, keys);
            }
            let listed = matcher.listed(predicate, key);
            let is_complete = listed.is_some();
            let values = listed.or_else(|| matcher.spelled_out(predicate, key))?;
            let count = match &values {
                KeyMatch::Array(array) => self.array_length(array),
                KeyMatch::List(list) => list.len() as f64,
                _ => 1.0,
            };
            let selectivity = match predicate {
                // As so many equalities with unknown values, for a key whose array has no estimate of its own.
                Scalar::Quantified { expr, .. } if estimated_column(expr).is_none() => {
                    self.selectivity(predicate).min(count / cost::UNKNOWN_DISTINCT)
                }
                _ => self.selectivity(predicate),
            };
            Some(KeyList { predicate: at, values: vec![values], count: count.max(1.0), is_complete, selectivity })
        });
        lists.min_by(|a, b| a.count.total_cmp(&b.count))
    }

    /// Derives value lists from an OR such as `(a = 1 AND b = 2) OR (a = 3 AND b = 4)`. The lists cover as many keys as
    /// have a value in every branch.
    fn list_of_branches(
        &self,
        matcher: Matcher<'_>,
        predicate: usize,
        branches: &[Scalar],
        keys: &[Operand<'_>],
    ) -> Option<KeyList> {
        let (taken, lists): (Vec<_>, Vec<_>) = keys.iter().map_while(|key| matcher.in_branches(branches, *key)).unzip();
        let mut lists = lists.into_iter();
        let values = std::iter::once(KeyMatch::List(lists.next()?)).chain(lists.map(KeyMatch::Paired)).collect();
        let mut is_complete = true;
        let mut selectivity = 0.0_f64;
        for (number, branch) in branches.iter().enumerate() {
            let own = terms(branch);
            is_complete &= (0..own.len()).all(|at| taken.iter().any(|of_key| of_key[number] == at));
            selectivity += taken.iter().map(|of_key| self.selectivity(&own[of_key[number]])).product::<f64>();
        }
        let count = branches.len() as f64;
        Some(KeyList { predicate, values, count, is_complete, selectivity: selectivity.min(1.0) })
    }

    /// Makes the search a skip scan over the first of `keys`, if that key is known to have few distinct values.
    fn skip_key(&self, matcher: Matcher<'_>, keys: &[IndexKey], draft: &mut Draft) -> bool {
        let key = &keys[0];
        let distinct = match &key.expr {
            _ if matcher.predicates.is_empty() => return false,
            _ if key.column.data_type.same_type(alluvium_types::DataType::BOOL) => 2.0,
            Scalar::Column { id, .. } if self.has_statistics(*id) => self.distinct(*id),
            _ => return false,
        };
        let share = self.selectivity_of_used(matcher, draft.bound_next_key(matcher.bounds(keys)));
        draft.ranges *= (distinct * share).max(1.0);
        draft.probes += draft.ranges;
        draft.range.leading.push(KeyMatch::Skip);
        draft.ranges * ROWS_PER_SKIP <= matcher.table_rows
    }

    /// Completes a draft search with the bounds on its next key. Returns `None` if the index cannot run the search, or
    /// if the search skips a key without benefit.
    fn end_search(
        &self,
        matcher: Matcher<'_>,
        index: &IndexInfo,
        mut draft: Draft,
        bounds: Vec<Bounds>,
        narrowing: usize,
    ) -> Option<RangeSearch> {
        let Matcher { scan, predicates, table_rows, .. } = matcher;
        let rest = &index.searchable_keys()[draft.range.leading.len()..];
        if !index.is_ordered() && !rest.is_empty() {
            return None;
        }
        let intervals = bounds.iter().flat_map(|own| &own.limits).map(|limit| match limit {
            KeyLimit::Within(set) => self.interval_count(set),
            KeyLimit::Lower(_) | KeyLimit::Upper(_) => 1.0,
        });
        draft.ranges *= intervals.fold(1.0, f64::max);
        let is_unbounded = draft.bound_next_key(bounds).is_empty();
        if is_unbounded && draft.range.leading.drain(narrowing..).any(|idle| matches!(idle, KeyMatch::Skip)) {
            return None;
        }
        if let Some(condition) = &index.condition {
            let is_listed = |at: usize| draft.lists.iter().any(|(list, _)| *list == at);
            let is_implied = |at: &usize| !is_listed(*at) && implies(std::slice::from_ref(condition), &predicates[*at]);
            draft.used.extend((0..predicates.len()).filter(is_implied).map(|at| (at, true)));
        }
        let is_unique = draft.range.names_unique_keys(&scan.table, index.index.as_deref());
        let mut found = draft.ranges;
        let mut pages = 0.0;
        if !is_unique {
            let indexed = index.condition.as_ref().map_or(1.0, |condition| self.selectivity(condition));
            let share = (self.selectivity_of_used(matcher, &draft.used) * draft.list_selectivity).min(indexed);
            let is_open_join = index.index.is_some()
                && matches!(&draft.range.bounds[..], [KeyBound { column: 0, limit: KeyLimit::Lower(end) | KeyLimit::Upper(end) }]
                    if end.values.iter().any(|value| value.any(&|part| matches!(part, Scalar::Column { .. }))));
            found = (table_rows * share * if is_open_join { OPEN_JOIN_FACTOR } else { 1.0 }).max(1.0);
            pages = if index.index.is_none() { self.pages_cost(&scan.table) * share } else { 0.0 };
        }
        let descent = if index.index.is_some() { cost::LOOKUP } else { self.lookup_cost(&scan.table) };
        let descents = draft.ranges * index.method.search_work(found / draft.ranges).descents + draft.probes;
        // Most of these bounds overlap with the values of their keys, and are left out of the estimate.
        if index.is_ordered()
            && !(is_unique && draft.range.is_single())
            && let Some(row_comparison) = draft.bound_leading_keys(matcher, index.searchable_keys())
        {
            let share = self.share_of_ties(&predicates[row_comparison]);
            found = (found * share).max(1.0);
            pages *= share;
        }
        let mut range = draft.range;
        range.bounds.sort_by_key(|bound| (bound.column, matches!(bound.limit, KeyLimit::Upper(_))));
        let all = || draft.used.iter().chain(&draft.lists);
        Some(RangeSearch {
            is_narrowed: index.condition.is_some() || !range.leading.is_empty() || range.has_ends(),
            range,
            used: all().map(|(at, _)| *at).collect(),
            decided: all().filter(|(_, is_decided)| *is_decided).map(|(at, _)| *at).collect(),
            is_unique,
            found,
            cost: descents * descent + pages,
        })
    }

    /// Returns the share of the entries that a search by some predicates reads.
    fn selectivity_of_used(&self, matcher: Matcher<'_>, used: &[(usize, bool)]) -> f64 {
        let mut predicates = Vec::new();
        let mut surplus = 1.0;
        for (at, predicate) in matcher.predicates.iter().enumerate() {
            let Some((_, is_decided)) = used.iter().find(|(own, _)| *own == at) else { continue };
            // The range of a pattern such as `a%z` holds many entries that do not match.
            if !is_decided && let Some(enclosed) = self.enclosed_share(predicate) {
                surplus *= (enclosed / self.selectivity(predicate)).max(1.0);
            }
            predicates.push(predicate.clone());
        }
        (self.selectivity_of_all(&predicates) * surplus).min(1.0)
    }
}
