//! Builds the plan of a join tree in the order that [`super::join_order`] has chosen.

use alluvium_base::error::{Result, SqlError};
use hashbrown::HashMap;

use super::cost;
use super::join_graph::{JoinGraph, Leaves};
use super::join_order::{Choice, LeafInfo, Lookup, Method, Orderer};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::physical::{Demand, Physical, want};
use crate::plan::{JoinKind, Node, Plan};

/// Keys of an equality: left side, right side, NULLs equal.
type HashKeys<'s> = (&'s Scalar, &'s Scalar, bool);

/// Whether a hash join of this kind may be made with its sides exchanged.
pub(crate) fn may_exchange(kind: JoinKind) -> bool {
    matches!(kind, JoinKind::Inner | JoinKind::Left | JoinKind::Full)
}

/// Whether a plan finds its rows through indexes. It may scan small tables, such as the empty parent of a hierarchy.
fn is_indexed(plan: &Plan) -> bool {
    let mut scans = false;
    plan.for_each_node(&mut |node| match node.node {
        Node::SeqScan { .. } => scans |= node.total_cost > cost::SMALL_SCAN,
        Node::CteScan { .. } => scans = true,
        _ => {}
    });
    !scans
}

impl Planner<'_> {
    /// Plans a join tree with predicates over it.
    pub(crate) fn plan_join(&mut self, rel: &Rel, predicates: &[Scalar], demand: &Demand<'_>) -> Result<Physical> {
        if let Rel::Join { kind: JoinKind::Full, left, right, on } = rel {
            let joined = self.full_join(left, right, on, predicates, demand)?;
            return self.filtered(joined, predicates);
        }
        let mut graph = self.join_graph(rel, predicates);
        let mut wanted: Vec<ColumnId> = Vec::new();
        for id in demand.columns {
            match graph.maps.iter().find(|(column, _)| column == id) {
                Some((_, expr)) => want(expr, &mut wanted),
                None => want(&self.columns.scalar(*id), &mut wanted),
            }
        }
        graph.conditions.iter().for_each(|condition| want(&condition.scalar, &mut wanted));
        graph.leaves.iter().flat_map(|leaf| &leaf.on).for_each(|condition| want(condition, &mut wanted));
        // What lateral leaves read of others.
        for leaf in graph.leaves.iter().filter(|leaf| leaf.lateral) {
            graph.lateral(leaf.rel).for_each_scalar_deep(&mut |scalar| want(scalar, &mut wanted));
        }

        let mut infos = Vec::with_capacity(graph.leaves.len());
        let mut plans: Vec<Option<Physical>> = Vec::with_capacity(graph.leaves.len());
        for leaf in &graph.leaves {
            let table_rows = leaf.scan().map(|(scan, _)| self.table_rows(&scan.table));
            let is_single = self.is_single_row(leaf.rel);
            if leaf.lateral {
                infos.push(LeafInfo {
                    is_single,
                    rows: if is_single { 1.0 } else { cost::FUNCTION_ROWS },
                    cost: cost::FUNCTION_ROWS * cost::ROW,
                    table_rows: None,
                    lookup: None,
                });
                plans.push(None);
                continue;
            }
            let own: Vec<ColumnId> = wanted.iter().copied().filter(|id| leaf.columns.contains(*id)).collect();
            let plan = self.plan_rel(leaf.rel, &Demand::all(&own))?;
            let (rows, cost) = (plan.plan.rows.max(1.0), plan.plan.total_cost);
            infos.push(LeafInfo { is_single, rows, cost, table_rows, lookup: None });
            plans.push(Some(plan));
        }
        for (at, info) in infos.iter_mut().enumerate() {
            info.lookup = self.lookup(&graph, at, info.cost, &wanted)?;
        }
        let all: Leaves = if graph.leaves.len() == 64 { !0 } else { (1 << graph.leaves.len()) - 1 };
        let mut choices = Orderer::new(self, &graph, &infos).solve();
        for at in 0..graph.leaves.len() {
            let Some((other, keys)) = self.with_distinct(&graph, at) else { continue };
            let mut other_infos = infos.clone();
            let scalars: Vec<Scalar> = keys.iter().map(|id| self.columns.scalar(*id)).collect();
            let info = &mut other_infos[at];
            info.cost += info.rows * cost::HASH_BUILD;
            // Where nothing is known of the keys they may all differ.
            if keys.iter().all(|id| self.has_statistics(*id)) {
                info.rows = self.group_count(&scalars, info.rows);
            }
            // A search for each left row would bypass the removal of duplicates.
            (info.table_rows, info.lookup) = (None, None);
            // The distinct rows may drive a search in a barrier view, or in a table with policies.
            for (place, (leaf, info)) in other.leaves.iter().zip(&mut other_infos).enumerate() {
                let rel = if let Rel::Filter { input, .. } = leaf.rel { &**input } else { leaf.rel };
                if matches!(rel, Rel::Barrier { .. }) && !leaf.distinct && info.lookup.is_none() {
                    info.lookup = self.lookup(&other, place, info.cost, &wanted)?;
                }
            }
            let other_choices = Orderer::new(self, &other, &other_infos).solve();
            let cost_of = |choices: &HashMap<Leaves, Choice>| choices.get(&all).map_or((u32::MAX, 0.0), Choice::rank);
            if cost_of(&other_choices) >= cost_of(&choices) {
                continue;
            }
            let plan = plans[at].take().ok_or_else(|| SqlError::internal("a semi join without a plan"))?;
            let plan = self.arrange(plan, &keys)?;
            let node = Node::Distinct { input: Box::new(plan), on: None };
            let (rows, cost) = (other_infos[at].rows, other_infos[at].cost);
            plans[at] = Some(self.physical(node, keys, rows, cost, cost));
            (graph, infos, choices) = (other, other_infos, other_choices);
        }
        let joined = self.build(all, &graph, &infos, &choices, &mut plans, &wanted)?;
        // Predicates that read no leaf at all (of queries around, or constant).
        let outer: Vec<Scalar> = graph.conditions.iter().filter(|c| c.leaves == 0).map(|c| c.scalar.clone()).collect();
        let joined = self.filtered(joined, &outer)?;
        if graph.maps.iter().any(|(id, _)| demand.columns.contains(id)) {
            return self.computed(joined, &graph.maps, demand);
        }
        Ok(joined)
    }

    /// Adds computed columns to a plan.
    fn computed(&mut self, input: Physical, maps: &[(ColumnId, Scalar)], demand: &Demand<'_>) -> Result<Physical> {
        let mut layout = Vec::new();
        let mut exprs = Vec::new();
        for id in demand.columns {
            if layout.contains(id) {
                continue;
            }
            let expr = match maps.iter().find(|(column, _)| column == id) {
                Some((_, expr)) => expr.clone(),
                None if input.layout.contains(id) => self.columns.scalar(*id),
                None => continue,
            };
            exprs.push(self.lower(&expr, &input.layout)?);
            layout.push(*id);
        }
        let (rows, startup) = (input.plan.rows, input.plan.startup_cost);
        let total = input.plan.total_cost + rows * cost::OPERATOR * exprs.len() as f64;
        let node = Node::Project { input: Box::new(input.plan), exprs };
        Ok(self.physical(node, layout, rows, startup, total))
    }

    fn build(
        &mut self,
        set: Leaves,
        graph: &JoinGraph<'_>,
        infos: &[LeafInfo],
        choices: &HashMap<Leaves, Choice>,
        plans: &mut [Option<Physical>],
        wanted: &[ColumnId],
    ) -> Result<Physical> {
        let choice =
            choices.get(&set).ok_or_else(|| SqlError::internal(format!("no join order for relations {set:b}")))?;
        let Some((left_set, right_set, method)) = choice.split else {
            let plan = plans[set.trailing_zeros() as usize].take();
            return plan.ok_or_else(|| SqlError::internal("an input relation of a join is used twice"));
        };
        let left = self.build(left_set, graph, infos, choices, plans, wanted)?;
        let at = right_set.trailing_zeros() as usize;
        let single = right_set.count_ones() == 1;
        let (kind, lateral) =
            if single { (graph.leaves[at].kind, graph.leaves[at].lateral) } else { (JoinKind::Inner, false) };
        // Conditions that can be decided here for the first time.
        let here: Vec<Scalar> = graph
            .conditions
            .iter()
            .filter(|c| {
                c.leaves != 0 && c.leaves & !set == 0 && c.leaves & !left_set != 0 && c.leaves & !right_set != 0
            })
            .map(|c| c.scalar.clone())
            .collect();
        // Of one leaf alone, and not pushed to it (volatile, or on the nullable side of an outer join).
        let alone = |bits: Leaves| -> Vec<Scalar> {
            if bits.count_ones() != 1 {
                return Vec::new();
            }
            graph.conditions.iter().filter(|c| c.leaves == bits).map(|c| c.scalar.clone()).collect()
        };
        let (mut on, mut after) = match kind {
            JoinKind::Inner => (here, Vec::new()),
            _ => (graph.leaves[at].on.clone(), here),
        };
        let left = self.filtered(left, &alone(left_set))?;
        after.extend(alone(right_set));
        if kind == JoinKind::Inner {
            on.append(&mut after);
        }
        let estimate = (choice.rows, choice.cost);
        let joined = if lateral {
            let rel = graph.lateral(graph.leaves[at].rel);
            self.lateral_join(kind, left, &rel, &graph.leaves[at].columns, &on, wanted, estimate)?
        } else if method == Method::Index && graph.leaves[at].scan().is_none() {
            // A system view computes the rows of one relation after the other.
            let conditions = Orderer::new(self, graph, infos).lookup_predicates(left_set, at, &[]);
            let rel = graph.leaves[at].rel.clone().filtered(conditions);
            plans[at] = None;
            self.lateral_join(kind, left, &rel, &graph.leaves[at].columns, &on, wanted, estimate)?
        } else if method == Method::Index {
            let path = Orderer::new(self, graph, infos)
                .index_path(left_set, at)
                .ok_or_else(|| SqlError::internal("the index of a join no longer exists"))?;
            let predicates = Orderer::new(self, graph, infos).lookup_predicates(
                left_set,
                at,
                graph.leaves[at].scan().map_or(&[][..], |(_, own)| own),
            );
            plans[at] = None;
            self.index_join(kind, left, graph, at, path, predicates, on, wanted, estimate)?
        } else if let (Method::Lookup, Some(lookup)) = (method, &infos[at].lookup) {
            plans[at] = None;
            self.lateral_join(kind, left, &lookup.rel, &graph.leaves[at].columns, &on, wanted, estimate)?
        } else {
            let right = self.build(right_set, graph, infos, choices, plans, wanted)?;
            let joined = self.join_plans(kind, left, right, on, estimate)?;
            self.join_as_part(joined)
        };
        self.filtered(joined, &after)
    }

    /// A plan for the matches of one left row, in a barrier view, a hierarchy or a leaf that groups by the columns of its join condition.
    fn lookup(&mut self, graph: &JoinGraph<'_>, at: usize, whole: f64, wanted: &[ColumnId]) -> Result<Option<Lookup>> {
        let leaf = &graph.leaves[at];
        let mut grouped = leaf.rel;
        while let Rel::Map { input, .. } | Rel::Filter { input, .. } = grouped {
            grouped = input;
        }
        let keys: ColumnSet = match grouped {
            Rel::Aggregate { keys, sets: None, .. } => keys.iter().map(|(id, _)| *id).collect(),
            Rel::Barrier { input } => ColumnSet::output(input),
            Rel::Scan(scan) if scan.inherit => ColumnSet::output_of_scan(scan),
            _ => return Ok(None),
        };
        if leaf.lateral
            || graph.leaves.len() < 2
            || self.lookups_left == 0
            || !self.scans.index
            || leaf.rel.is_volatile()
        {
            return Ok(None);
        }
        let conditions = graph.conditions.iter().map(|condition| &condition.scalar).chain(&leaf.on);
        let on_key = |condition: &&Scalar| {
            self.hash_keys(condition, &leaf.columns).is_some_and(|(_, own, null_safe)| {
                !null_safe && matches!(own, Scalar::Column { id, .. } if keys.contains(*id))
            })
        };
        let conditions: Vec<Scalar> = conditions.filter(on_key).cloned().collect();
        let mut read = ColumnSet::default();
        conditions.iter().for_each(|condition| read.add(condition));
        let read = read.minus(&leaf.columns);
        let requires = graph.owner(&read);
        if conditions.is_empty() || requires == 0 {
            return Ok(None);
        }
        self.lookups_left -= 1;
        let rel = self.push(leaf.rel.clone(), conditions);
        let own: Vec<ColumnId> = wanted.iter().copied().filter(|id| leaf.columns.contains(*id)).collect();
        self.outer.push((0..self.columns.infos.len()).filter(|id| read.contains(*id)).collect());
        let planned = self.plan_rel(&rel, &Demand::all(&own));
        self.outer.pop();
        let plan = planned?.plan;
        let cost = plan.total_cost;
        Ok((cost < whole).then(|| Lookup { requires, cost, rel, is_indexed: is_indexed(&plan) }))
    }

    /// The keys of an equality between other columns and those of `right`: other side first.
    pub(crate) fn hash_keys<'s>(&self, condition: &'s Scalar, right: &ColumnSet) -> Option<HashKeys<'s>> {
        let (a, b) = self.equi_sides(condition)?;
        let null_safe = matches!(condition, Scalar::Distinct { .. });
        let (in_a, in_b) = (ColumnSet::of(a), ColumnSet::of(b));
        if in_b.is_subset(right) && !in_b.is_empty() && !in_a.intersects(right) {
            Some((a, b, null_safe))
        } else if in_a.is_subset(right) && !in_a.is_empty() && !in_b.intersects(right) {
            Some((b, a, null_safe))
        } else {
            None
        }
    }

    /// A hash join where there is an equality, else a nested loop.
    fn join_plans(
        &mut self,
        kind: JoinKind,
        left: Physical,
        right: Physical,
        on: Vec<Scalar>,
        (rows, total): (f64, f64),
    ) -> Result<Physical> {
        let hashed = on.iter().any(|condition| {
            let right_columns: ColumnSet = right.layout.iter().copied().collect();
            self.hash_keys(condition, &right_columns).is_some()
        });
        // The right side becomes the hash table: the smaller one, whatever the order in FROM.
        let (kind, left, right) = if hashed && may_exchange(kind) && left.plan.rows < right.plan.rows {
            (if kind == JoinKind::Left { JoinKind::Right } else { kind }, right, left)
        } else {
            (kind, left, right)
        };
        let right_columns: ColumnSet = right.layout.iter().copied().collect();
        let left_columns: ColumnSet = left.layout.iter().copied().collect();
        let mut keys: Vec<(Scalar, Scalar, bool)> = Vec::new();
        let mut rest = Vec::new();
        for condition in on {
            match self.hash_keys(&condition, &right_columns) {
                Some((l, r, null_safe)) if ColumnSet::of(l).intersects(&left_columns) => {
                    keys.push((l.clone(), r.clone(), null_safe));
                }
                _ => rest.push(condition),
            }
        }
        let mut layout = left.layout.clone();
        layout.extend(&right.layout);
        let output = if matches!(kind, JoinKind::Semi | JoinKind::Anti) { left.layout.clone() } else { layout.clone() };
        if keys.is_empty() {
            let on = self.lower_conjunction(&rest, &layout)?;
            let startup = left.plan.startup_cost + right.plan.startup_cost;
            let node = Node::NestedLoopJoin {
                kind,
                left: Box::new(left.plan),
                right: Box::new(right.plan),
                on,
                lateral: false,
            };
            return Ok(self.physical(node, output, rows, startup, total));
        }
        let mut left_keys = Vec::with_capacity(keys.len());
        let mut right_keys = Vec::with_capacity(keys.len());
        for (l, r, _) in &keys {
            left_keys.push(self.lower(l, &left.layout)?);
            right_keys.push(self.lower(r, &right.layout)?);
        }
        let filter = self.lower_conjunction(&rest, &layout)?;
        let startup = right.plan.total_cost + right.plan.rows * cost::HASH_BUILD;
        let node = Node::HashJoin {
            kind,
            left: Box::new(left.plan),
            right: Box::new(right.plan),
            left_keys,
            right_keys,
            null_safe: keys.iter().map(|(_, _, null_safe)| *null_safe).collect(),
            filter,
        };
        Ok(self.physical(node, output, rows, startup, total))
    }

    #[allow(clippy::too_many_arguments)]
    fn index_join(
        &mut self,
        kind: JoinKind,
        left: Physical,
        graph: &JoinGraph<'_>,
        at: usize,
        path: super::search::IndexPath,
        predicates: Vec<Scalar>,
        on: Vec<Scalar>,
        wanted: &[ColumnId],
        (rows, total): (f64, f64),
    ) -> Result<Physical> {
        let leaf = &graph.leaves[at];
        let (scan, _) = leaf.scan().ok_or_else(|| SqlError::internal("an index join needs a table"))?;
        let mut filters: Vec<Scalar> = predicates
            .into_iter()
            .enumerate()
            .filter(|(position, _)| !path.decided.contains(position))
            .map(|(_, predicate)| predicate)
            .collect();
        let decided = |condition: &Scalar| graph.conditions.iter().any(|c| c.scalar.same(condition));
        // Conditions that the lookup did not get to see (not joining these two alone).
        for condition in on {
            let seen = leaf.kind != JoinKind::Inner
                || decided(&condition) && {
                    let used = ColumnSet::of(&condition);
                    used.intersects(&leaf.columns) && !used.is_subset(&leaf.columns)
                };
            if !seen {
                filters.push(condition);
            }
        }
        let own: Vec<ColumnId> = wanted.iter().copied().filter(|id| leaf.columns.contains(*id)).collect();
        let (mut right_layout, mut output) = self.scan_output(scan, filters.iter(), &Demand::all(&own));
        if matches!(kind, JoinKind::Semi | JoinKind::Anti) {
            // Only the filter reads the right row.
            (right_layout, output) = self.scan_output(scan, filters.iter(), &Demand::all(&[]));
        }
        let range = self.range(&path, &left.layout)?;
        let mut layout = left.layout.clone();
        layout.extend(right_layout);
        let filter = self.lower_conjunction(&filters, &layout)?;
        let visible = if matches!(kind, JoinKind::Semi | JoinKind::Anti) { left.layout } else { layout };
        let startup = left.plan.startup_cost;
        let node = Node::IndexJoin {
            kind,
            left: Box::new(left.plan),
            table: scan.table.clone(),
            index: path.index,
            range,
            output,
            filter,
        };
        Ok(self.physical(node, visible, rows, startup, total))
    }

    #[allow(clippy::too_many_arguments)]
    fn lateral_join(
        &mut self,
        kind: JoinKind,
        left: Physical,
        rel: &Rel,
        columns: &ColumnSet,
        on: &[Scalar],
        wanted: &[ColumnId],
        (rows, total): (f64, f64),
    ) -> Result<Physical> {
        let own: Vec<ColumnId> = wanted.iter().copied().filter(|id| columns.contains(*id)).collect();
        self.outer.push(left.layout.clone());
        let right = self.plan_rel(rel, &Demand::all(&own));
        self.outer.pop();
        let right = right?;
        let mut layout = left.layout.clone();
        layout.extend(&right.layout);
        let output = if matches!(kind, JoinKind::Semi | JoinKind::Anti) { left.layout } else { layout.clone() };
        let on = self.lower_conjunction(on, &layout)?;
        let startup = left.plan.startup_cost;
        let node =
            Node::NestedLoopJoin { kind, left: Box::new(left.plan), right: Box::new(right.plan), on, lateral: true };
        Ok(self.physical(node, output, rows, startup, total))
    }

    fn full_join(
        &mut self,
        left: &Rel,
        right: &Rel,
        on: &[Scalar],
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Physical> {
        let mut wanted = demand.columns.to_vec();
        on.iter().chain(predicates).for_each(|scalar| want(scalar, &mut wanted));
        let (mut from_left, mut from_right) = (wanted.clone(), wanted);
        self.keep_available(left, &mut from_left);
        self.keep_available(right, &mut from_right);
        let left = self.plan_rel(left, &Demand::all(&from_left))?;
        let right = self.plan_rel(right, &Demand::all(&from_right))?;
        let rows = left.plan.rows + right.plan.rows;
        let total = left.plan.total_cost + right.plan.total_cost + rows * cost::HASH_BUILD;
        self.join_plans(JoinKind::Full, left, right, on.to_vec(), (rows, total))
    }
}
