//! Join ordering: dynamic programming over sets of leaves while they are few, greedy beyond. Only numbers are handled
//! here; the plan of the order chosen is built by [`super::join`].
//!
//! A loop without an index takes quadratic time if its inputs were underestimated. So the order with the fewest such loops wins, whatever
//! its cost. A loop does not count if one of its inputs is certain to have at most one row.

use hashbrown::HashMap;

use super::cost;
use super::join_graph::{JoinGraph, Leaves};
use super::search::{IndexPath, Searching, is_search_value};
use crate::Planner;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::plan::JoinKind;
use crate::statistics::estimate::unique_keys;

/// Up to so many leaves every order is looked at.
const EXHAUSTIVE: usize = 10;

/// How two inputs are joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    Hash,
    NestedLoop,
    /// Through an index of the right leaf, which is found anew when building.
    Index,
    /// The right leaf is run for each left row, see [`Lookup`].
    Lookup,
}

/// The best way found to join a set of leaves.
#[derive(Clone, Debug)]
pub(crate) struct Choice {
    pub rows: f64,
    pub cost: f64,
    /// Its loops without an index.
    loops: u32,
    /// It is certain to have at most one row.
    is_single: bool,
    /// Left set, right set, method; none for a single leaf.
    pub split: Option<(Leaves, Leaves, Method)>,
}

impl Choice {
    /// The order of preference: less is better.
    pub fn rank(&self) -> (u32, f64) {
        (self.loops, self.cost)
    }
}

/// Two sets that may be joined next.
#[derive(Clone)]
struct Pair {
    left: Leaves,
    right: Leaves,
    /// Whether a condition joins them.
    connected: bool,
    /// Whether their join is a loop without an index.
    is_loop: bool,
    choice: Choice,
}

#[derive(Clone, Debug)]
pub(crate) struct LeafInfo {
    /// It is certain to have at most one row.
    pub is_single: bool,
    /// Rows after its own predicates.
    pub rows: f64,
    /// Cost of its own best plan.
    pub cost: f64,
    /// Rows of the table before predicates, for index lookups.
    pub table_rows: Option<f64>,
    pub lookup: Option<Lookup>,
}

/// A leaf that groups a table by the columns that it is joined on: instead of all groups, the one of each left row may be
/// computed.
#[derive(Clone, Debug)]
pub(crate) struct Lookup {
    /// The leaves whose columns it reads then.
    pub requires: Leaves,
    /// Cost for one left row.
    pub cost: f64,
    /// The leaf with the condition of its join moved in.
    pub rel: Rel,
    /// Whether it reads through indexes. Otherwise it serves only a single left row.
    pub is_indexed: bool,
}

/// Costs of the joins of one graph.
pub(crate) struct Orderer<'p, 'c, 'g, 'r> {
    pub planner: &'p Planner<'c>,
    pub graph: &'g JoinGraph<'r>,
    pub infos: &'g [LeafInfo],
    /// Selectivity of each condition.
    selectivities: Vec<f64>,
}

impl<'p, 'c, 'g, 'r> Orderer<'p, 'c, 'g, 'r> {
    pub fn new(planner: &'p Planner<'c>, graph: &'g JoinGraph<'r>, infos: &'g [LeafInfo]) -> Self {
        let mut orderer = Self { planner, graph, infos, selectivities: Vec::new() };
        orderer.selectivities = orderer.condition_selectivities();
        orderer.bound_by_rows();
        orderer
    }

    /// Conditions that together equate a unique key with another leaf are not independent: the pair gives
    /// one row of the key's table for each row of the other.
    fn condition_selectivities(&self) -> Vec<f64> {
        let conditions = &self.graph.conditions;
        let mut selectivities: Vec<f64> =
            conditions.iter().map(|condition| self.planner.selectivity(&condition.scalar)).collect();
        for (at, leaf) in self.graph.leaves.iter().enumerate() {
            let Some((scan, _)) = leaf.scan() else { continue };
            for other in 0..self.graph.leaves.len() {
                if other == at {
                    continue;
                }
                let pair = 1 << at | 1 << other;
                let equated: Vec<(usize, usize)> = conditions
                    .iter()
                    .enumerate()
                    .filter(|(_, condition)| condition.leaves == pair && condition.sides.is_some())
                    .filter_map(|(index, condition)| {
                        let (left, right) = crate::rewrite::simplify::equality(&condition.scalar)?;
                        [left, right].into_iter().find_map(|side| match side {
                            Scalar::Column { id, .. } if scan.columns().contains(id) => Some((index, id - scan.first)),
                            _ => None,
                        })
                    })
                    .collect();
                if equated.len() < 2 {
                    continue;
                }
                let whole = unique_keys(&scan.table)
                    .find(|key| key.iter().all(|column| equated.iter().any(|(_, position)| position == column)));
                if let Some(key) = whole {
                    let mut first = true;
                    for (index, position) in &equated {
                        if key.contains(position) {
                            selectivities[*index] =
                                if first { 1.0 / self.planner.table_rows(&scan.table) } else { 1.0 };
                            first = false;
                        }
                    }
                }
            }
        }
        selectivities
    }

    /// The equalities between a derived table and another leaf are not independent either. Their columns together cannot have more
    /// distinct values than the larger side has rows.
    fn bound_by_rows(&mut self) {
        let (graph, infos) = (self.graph, self.infos);
        for (first, condition) in graph.conditions.iter().enumerate() {
            if condition.leaves.count_ones() != 2 || condition.sides.is_none() {
                continue;
            }
            let pair = [condition.leaves.trailing_zeros(), condition.leaves.ilog2()].map(|at| &infos[at as usize]);
            let equates =
                |at: &usize| graph.conditions[*at].leaves == condition.leaves && graph.conditions[*at].sides.is_some();
            if pair.iter().all(|info| info.table_rows.is_some()) || (0..first).any(|at| equates(&at)) {
                continue;
            }
            let [a, b] = pair.map(|info| info.table_rows.unwrap_or(info.rows));
            let together: f64 =
                (first..graph.conditions.len()).filter(equates).map(|at| self.selectivities[at]).product();
            if together > 0.0 {
                self.selectivities[first] *= (1.0 / a.max(b) / together).max(1.0);
            }
        }
    }

    /// The best choice for every set reached.
    pub fn solve(&self) -> HashMap<Leaves, Choice> {
        let count = self.graph.leaves.len();
        let mut best: HashMap<Leaves, Choice> = HashMap::new();
        for (at, info) in self.infos.iter().enumerate() {
            let LeafInfo { rows, cost, is_single, .. } = *info;
            best.insert(1 << at, Choice { rows, cost, loops: 0, is_single, split: None });
        }
        if count <= EXHAUSTIVE {
            self.exhaustive(&mut best)
        } else {
            self.greedy(&mut best)
        }
        best
    }

    fn exhaustive(&self, best: &mut HashMap<Leaves, Choice>) {
        let all: Leaves = (1 << self.graph.leaves.len()) - 1;
        for set in 1..=all {
            if set.count_ones() < 2 {
                continue;
            }
            let mut found: Option<Choice> = None;
            for connected in [true, false] {
                let mut left = (set - 1) & set;
                while left != 0 {
                    let right = set & !left;
                    if self.allowed(left, right)
                        && (!connected || self.connected(left, right))
                        && let (Some(l), Some(r)) = (best.get(&left), best.get(&right))
                        && (l.split.is_some() || self.may_start(left))
                    {
                        let choice = self.join(set, left, right, l, r);
                        if found.as_ref().is_none_or(|found| choice.rank() < found.rank()) {
                            found = Some(choice);
                        }
                    }
                    left = (left - 1) & set;
                }
                if found.is_some() {
                    break;
                }
            }
            if let Some(choice) = found {
                best.insert(set, choice);
            }
        }
    }

    /// Joins whatever pair is cheapest next. A pair is weighed once: its numbers stay as long as both of its sets do.
    fn greedy(&self, best: &mut HashMap<Leaves, Choice>) {
        let mut parts: Vec<Leaves> = (0..self.graph.leaves.len()).map(|at| 1 << at).collect();
        let mut pairs: Vec<Pair> = Vec::new();
        for (at, part) in parts.iter().enumerate() {
            self.weigh(*part, &parts[..at], best, &mut pairs);
        }
        while parts.len() > 1 {
            let order = |a: &&Pair, b: &&Pair| {
                let connected = b.connected.cmp(&a.connected).then(a.is_loop.cmp(&b.is_loop));
                connected.then(a.choice.rows.total_cmp(&b.choice.rows)).then(a.choice.cost.total_cmp(&b.choice.cost))
            };
            let Some(Pair { left, right, choice, .. }) = pairs.iter().min_by(order).cloned() else { return };
            best.insert(left | right, choice);
            let joined = |part: Leaves| part == left || part == right;
            pairs.retain(|pair| !joined(pair.left) && !joined(pair.right));
            parts.retain(|part| !joined(*part));
            self.weigh(left | right, &parts, best, &mut pairs);
            parts.push(left | right);
        }
    }

    /// Adds the joins of a set with each of others, in both directions.
    fn weigh(&self, new: Leaves, others: &[Leaves], best: &HashMap<Leaves, Choice>, pairs: &mut Vec<Pair>) {
        for (left, right) in others.iter().flat_map(|other| [(*other, new), (new, *other)]) {
            if self.allowed(left, right) && (left.count_ones() > 1 || self.may_start(left)) {
                let choice = self.join(left | right, left, right, &best[&left], &best[&right]);
                let is_loop = choice.loops > best[&left].loops + best[&right].loops;
                pairs.push(Pair { left, right, connected: self.connected(left, right), is_loop, choice });
            }
        }
    }

    /// Whether a single leaf may be the beginning of a join.
    fn may_start(&self, set: Leaves) -> bool {
        let leaf = &self.graph.leaves[set.trailing_zeros() as usize];
        leaf.kind == JoinKind::Inner && leaf.requires == 0
    }

    /// Whether the right set can be joined to the left one.
    fn allowed(&self, left: Leaves, right: Leaves) -> bool {
        if right.count_ones() == 1 {
            let leaf = &self.graph.leaves[right.trailing_zeros() as usize];
            return leaf.requires & !left == 0;
        }
        // A leaf that depends on others is joined before its set becomes the right side of a join.
        true
    }

    fn connected(&self, left: Leaves, right: Leaves) -> bool {
        if right.count_ones() == 1 {
            let leaf = &self.graph.leaves[right.trailing_zeros() as usize];
            if leaf.kind != JoinKind::Inner || leaf.lateral {
                return true;
            }
        }
        self.graph.conditions.iter().any(|condition| {
            condition.leaves & left != 0 && condition.leaves & right != 0 && condition.leaves & !(left | right) == 0
        })
    }

    /// Rows of a set, whatever the order.
    fn rows(&self, set: Leaves) -> f64 {
        let mut rows = 1.0;
        for (at, leaf) in self.graph.leaves.iter().enumerate() {
            if set & 1 << at != 0 && leaf.kind == JoinKind::Inner {
                rows *= self.infos[at].rows;
            }
        }
        for (condition, selectivity) in self.graph.conditions.iter().zip(&self.selectivities) {
            if condition.leaves & !set == 0 && condition.leaves.count_ones() > 1 {
                rows *= selectivity;
            }
        }
        for (at, leaf) in self.graph.leaves.iter().enumerate() {
            if set & 1 << at == 0 {
                continue;
            }
            let matches = self.infos[at].rows * self.planner.selectivity_of_all(&leaf.on);
            match leaf.kind {
                JoinKind::Left => rows *= matches.max(1.0),
                JoinKind::Semi => rows *= self.semi_share(at),
                JoinKind::Anti => rows *= (1.0 - self.semi_share(at)).max(0.1),
                _ => {}
            }
        }
        rows.max(1.0)
    }

    /// Share of left rows that have a partner in a semi-joined leaf.
    fn semi_share(&self, at: usize) -> f64 {
        let leaf = &self.graph.leaves[at];
        let rows = self.infos[at].rows;
        let mut share: f64 = 1.0;
        for condition in &leaf.on {
            let Some((left, right)) = crate::rewrite::simplify::equality(condition) else {
                share *= 0.5;
                continue;
            };
            let distinct = |scalar: &Scalar| match scalar {
                Scalar::Column { id, .. } => self.planner.distinct(*id),
                _ => cost::UNKNOWN_DISTINCT,
            };
            let (left, right) = (distinct(left), distinct(right));
            let (inner, outer) = if leaf.columns.is_empty() { (right, left) } else { (right.min(rows), left) };
            share *= (inner.min(rows) / outer.max(1.0)).min(1.0);
        }
        share.clamp(0.001, 1.0)
    }

    fn join(&self, set: Leaves, left: Leaves, right: Leaves, l: &Choice, r: &Choice) -> Choice {
        let rows = self.rows(set);
        let output = rows * cost::ROW;
        let mut best = (f64::INFINITY, Method::NestedLoop);
        let single = right.count_ones() == 1;
        let leaf = &self.graph.leaves[right.trailing_zeros() as usize];
        let lateral = single && leaf.lateral;
        let kind = if single { leaf.kind } else { JoinKind::Inner };
        let equality = !lateral && self.has_equality(left, right);
        if equality {
            let hashed = |build: f64, probe: f64| build * cost::HASH_BUILD + probe * cost::HASH_PROBE;
            let mut sides = hashed(r.rows, l.rows);
            if super::join::may_exchange(kind) {
                sides = sides.min(hashed(l.rows, r.rows));
            }
            best = (l.cost + r.cost + sides + output, Method::Hash);
        }
        if single
            && let Some(lookup) = &self.infos[right.trailing_zeros() as usize].lookup
            && lookup.requires & !left == 0
            && (lookup.is_indexed || l.is_single)
        {
            let cost = l.cost + l.rows * lookup.cost + output;
            if cost < best.0 {
                best = (cost, Method::Lookup);
            }
        }
        if single
            && !lateral
            && let Some(table_rows) = self.infos[right.trailing_zeros() as usize].table_rows
            && let Some(path) = self.index_path(left, right.trailing_zeros() as usize)
        {
            let found = path.rows(table_rows);
            let cost = l.cost + l.rows * path.cost(found) + output;
            if cost < best.0 {
                best = (cost, Method::Index);
            }
        }
        if single && !lateral && self.finds_relation(left, right.trailing_zeros() as usize) {
            let cost = l.cost + l.rows * cost::LOOKUP + output;
            if cost < best.0 {
                best = (cost, Method::Index);
            }
        }
        // Where there is an equality, comparing each with each is never better than hashing.
        if !equality {
            let again = if lateral { r.cost } else { r.rows * cost::OPERATOR * 2.0 };
            let once = if lateral { 0.0 } else { r.cost };
            let looped = l.cost + once + l.rows * again + output;
            if looped < best.0 {
                best = (looped, Method::NestedLoop);
            }
        }
        // A lateral leaf has no other method in any order.
        let is_loop = best.1 == Method::NestedLoop && !lateral && !l.is_single && !r.is_single;
        let loops = l.loops + r.loops + u32::from(is_loop);
        let is_single = l.is_single && (r.is_single || matches!(kind, JoinKind::Semi | JoinKind::Anti));
        Choice { rows, cost: best.0, loops, is_single, split: Some((left, right, best.1)) }
    }

    fn has_equality(&self, left: Leaves, right: Leaves) -> bool {
        if right.count_ones() == 1 {
            let leaf = &self.graph.leaves[right.trailing_zeros() as usize];
            if leaf.kind != JoinKind::Inner {
                return leaf.on.iter().any(|condition| self.planner.hash_keys(condition, &leaf.columns).is_some());
            }
        }
        self.graph.conditions.iter().any(|condition| match condition.sides {
            Some((a, b)) => {
                let covers = |inside: Leaves, set: Leaves| inside != 0 && inside & !set == 0;
                covers(a, left) && covers(b, right) || covers(a, right) && covers(b, left)
            }
            None => false,
        })
    }

    /// Whether a leaf is a system view whose rows are found by what a set of leaves tells of their relation.
    fn finds_relation(&self, left: Leaves, right: usize) -> bool {
        let leaf = &self.graph.leaves[right];
        let finds = |column: &Scalar, value: &Scalar| {
            matches!(column, Scalar::Column { id, .. } if leaf.finds_relation(*id))
                && !crate::logical::column_set::ColumnSet::of(value).intersects(&leaf.columns)
        };
        self.lookup_predicates(left, right, &[]).iter().any(|predicate| {
            crate::rewrite::simplify::equality(predicate).is_some_and(|(a, b)| finds(a, b) || finds(b, a))
        })
    }

    /// The best index of a leaf for lookups from a set of leaves.
    pub fn index_path(&self, left: Leaves, right: usize) -> Option<IndexPath> {
        let leaf = &self.graph.leaves[right];
        let (scan, own) = leaf.scan()?;
        let predicates = self.lookup_predicates(left, right, own);
        let outside = |value: &Scalar| is_search_value(value, &leaf.columns);
        let table_rows = self.infos[right].table_rows?;
        let from_left = |path: &IndexPath| path.decided.iter().any(|at| *at >= own.len()) && !path.equal.is_empty();
        self.planner
            .index_paths(Searching { scan, predicates: &predicates, outside: &outside, listed: &[], listed_by: None })
            .into_iter()
            .filter(from_left)
            .min_by(|a, b| a.cost(a.rows(table_rows)).total_cmp(&b.cost(b.rows(table_rows))))
    }

    /// The predicates for a lookup into a leaf: its own, then its join conditions.
    pub fn lookup_predicates(&self, left: Leaves, right: usize, own: &[Scalar]) -> Vec<Scalar> {
        let leaf = &self.graph.leaves[right];
        let mut predicates = own.to_vec();
        if leaf.kind == JoinKind::Inner {
            let both = left | 1 << right;
            let joining = self.graph.conditions.iter().filter(|condition| {
                condition.leaves & 1 << right != 0 && condition.leaves & left != 0 && condition.leaves & !both == 0
            });
            predicates.extend(joining.map(|condition| condition.scalar.clone()));
        } else {
            predicates.extend(leaf.on.iter().cloned());
        }
        predicates
    }
}
