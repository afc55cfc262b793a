//! Grouping of lateral items that stand side by side: they read the same rows, but not each other.
//!
//! ```text
//! b, f(b.x), g(b.y) WHERE f.n = g.n      b, LATERAL (SELECT * FROM f(b.x) JOIN g(b.y) ON f.n = g.n)
//! ```
//!
//! A lateral item runs again for each row to its left, so `g` would run for each row of `f`. Inside the group both read only an outer
//! row. They run once for it, and can be joined by any method. If the first member was left-joined, the group starts from one empty row.
//!
//! A group is a single input of the join around it. It is therefore made only if it saves calls that a user can observe, or if a
//! condition joins its members.
//!
//! Other items can still repeat the rows that a volatile item reads. The join then keeps the runs of that item by the identity of
//! those rows (`sql/planner/src/paths/join/volatile.rs`). This pass numbers the rows that have no identity of their own.

use std::ops::Range;

use alluvium_types::DataType;

use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, WindowCall};
use crate::logical::scalar::Scalar;
use crate::paths::join::MAX_JOINS;
use crate::plan::JoinKind;

/// An input of a join tree, with the join that attaches it to the inputs before it. `on` is empty for an inner join.
struct Member<'r> {
    rel: &'r Rel,
    kind: JoinKind,
    on: &'r [Scalar],
}

/// One input of a join tree, or a group of them.
struct Item<'r> {
    members: Vec<Member<'r>>,
    columns: ColumnSet,
    /// The columns of other items that the members read. The item is lateral if there are any.
    reads: ColumnSet,
    /// The columns of other items that the members or their ON clauses read.
    needs: ColumnSet,
    /// Whether a user can observe how often a lateral item runs.
    has_effects: bool,
    /// Whether a lateral item is certain to have at most one row in each run.
    is_single: bool,
}

/// A join tree as a list, in which each item follows those that it needs.
struct JoinList<'r> {
    items: Vec<Item<'r>>,
    /// The conditions of inner joins and of filters.
    conditions: Vec<&'r Scalar>,
}

impl Planner<'_> {
    /// Groups the lateral items of all join trees in a query.
    pub(super) fn group_laterals(&mut self, rel: &mut Rel) {
        if !is_join_tree(rel) {
            return rel.for_each_input_mut(&mut |input| self.group_laterals(input));
        }
        if let Some(grouped) = self.with_groups(rel) {
            *rel = grouped;
        }
        let needed = self.needed_by_volatile_items(rel);
        for_each_member(rel, &mut |member| {
            self.group_laterals(member);
            if !needed.is_empty() && ColumnSet::output(member).intersects(&needed) {
                self.number_rows(member, &needed);
            }
        });
    }

    /// Returns the columns of the items that a volatile lateral item needs, unless it reads all other items.
    fn needed_by_volatile_items(&self, rel: &Rel) -> ColumnSet {
        let mut found = ColumnSet::default();
        if !rel.is_volatile() {
            return found;
        }
        let list = self.join_list(rel);
        for item in list.items.iter().filter(|item| !item.reads.is_empty() && item.members[0].rel.is_volatile()) {
            let mut read = item.reads.clone();
            for other in list.items.iter().rev() {
                if other.columns.intersects(&read) {
                    read.union_with(&other.reads);
                }
            }
            if list.items.iter().filter(|other| !other.columns.intersects(&read)).count() > 1 {
                found.union_with(&list.with_needed(&item.reads));
            }
        }
        found
    }

    /// Adds row numbers to an input of a join that has no other identity. A join could not search tables below the numbers by their
    /// indexes, so an input that it might search is left as it is. `needed` includes the columns that a lateral input reads.
    fn number_rows(&mut self, rel: &mut Rel, needed: &ColumnSet) {
        let is_lateral = ColumnSet::free(rel).intersects(needed);
        let is_searchable = reads_table(rel) && !is_lateral && !rel.is_volatile() && !rel.locks_rows();
        if !is_searchable && self.row_identity(rel).is_none() {
            let calls = vec![(self.columns.add(DataType::INT8, "row_number"), WindowCall::row_number())];
            *rel = Rel::Window { input: Box::new(rel.take()), calls };
        }
    }

    /// Lists the inputs of a join tree, each as an item of its own.
    fn join_list<'r>(&self, rel: &'r Rel) -> JoinList<'r> {
        let mut members = Vec::new();
        let mut conditions = Vec::new();
        flatten(rel, &mut members, &mut conditions);
        let joined = ColumnSet::output(rel);
        JoinList { items: members.into_iter().map(|member| self.item(member, &joined)).collect(), conditions }
    }

    /// Returns a copy of a join tree with its groups, or `None` if it has none.
    fn with_groups(&self, rel: &Rel) -> Option<Rel> {
        let mut members = Vec::new();
        flatten(rel, &mut members, &mut Vec::new());
        // The copy has its conditions at the top, so all of its joins must be ordered together.
        let count = members.len();
        if !(3..=MAX_JOINS).contains(&count) {
            return None;
        }
        let mut list = self.join_list(rel);
        while let Some((first, second)) = self.next_pair(&list) {
            list.merge(first, second);
        }
        (list.items.len() < count).then(|| list.into_tree())
    }

    fn item<'r>(&self, member: Member<'r>, joined: &ColumnSet) -> Item<'r> {
        let columns = ColumnSet::output(member.rel);
        let of_others =
            |set: ColumnSet| -> ColumnSet { set.minus(&columns).iter().filter(|id| joined.contains(*id)).collect() };
        let reads = of_others(ColumnSet::free(member.rel));
        let mut needs = reads.clone();
        member.on.iter().for_each(|condition| needs.union_with(&of_others(ColumnSet::of(condition))));
        let has_effects = !reads.is_empty() && (member.rel.is_volatile() || member.rel.calls_routine());
        let is_single = !reads.is_empty() && (self.is_single_row(member.rel) || self.is_single_call(member.rel));
        Item { members: vec![member], columns, reads, needs, has_effects, is_single }
    }

    /// Whether an item is the call of a routine that returns no set.
    fn is_single_call(&self, rel: &Rel) -> bool {
        match rel {
            Rel::Filter { input, .. } | Rel::Map { input, .. } => self.is_single_call(input),
            Rel::Function { function, .. } => {
                let defined = function.as_routine().and_then(|call| self.context.catalog.function(call.oid));
                defined.is_some_and(|defined| !defined.returns_set)
            }
            _ => false,
        }
    }

    /// Returns the positions of two items that belong in one group.
    fn next_pair(&self, list: &JoinList<'_>) -> Option<(usize, usize)> {
        let laterals = |range: Range<usize>| range.filter(move |at| list.items[*at].may_be_grouped());
        let mut pairs =
            laterals(0..list.items.len()).flat_map(|second| laterals(0..second).map(move |first| (first, second)));
        pairs.find(|(first, second)| {
            self.belong_together(list, &list.items[*first], &list.items[*second])
                && !list.items[*second].needs.intersects(&list.dependents(*first, *second))
        })
    }

    fn belong_together(&self, list: &JoinList<'_>, first: &Item<'_>, second: &Item<'_>) -> bool {
        let first_keeps_runs = || self.keeps_runs(list, first, second);
        let second_keeps_runs = || self.keeps_runs(list, second, first);
        if second.reads.intersects(&first.columns) {
            // Outside the group, an item that reads one member would also run for each row of the others.
            return first.members.len() > 1 && second.has_effects && first_keeps_runs();
        }
        let joins_both = |read: ColumnSet| read.intersects(&first.columns) && read.intersects(&second.columns);
        let is_linked = second.needs.intersects(&first.columns)
            || list.conditions.iter().any(|condition| joins_both(ColumnSet::of(condition)));
        let saves_calls = first.has_effects && !second.is_single || second.has_effects && !first.is_single;
        // An item with a single row can come first, where its conditions may spare the other one some runs.
        let is_order_enough = !is_linked && (first.is_single || second.is_single);
        if saves_calls && !is_order_enough {
            (!first.has_effects || first_keeps_runs()) && (!second.has_effects || second_keeps_runs())
        } else {
            is_linked && !first.is_single && !second.is_single && (first_keeps_runs() || second_keeps_runs())
        }
    }

    /// Whether `item` runs no more often in a group with `other` than it must alone. Each further input that `other` needs has to
    /// match at most one row.
    fn keeps_runs(&self, list: &JoinList<'_>, item: &Item<'_>, other: &Item<'_>) -> bool {
        let mut known = list.with_needed(&item.needs);
        let needed = list.with_needed(&other.needs.minus(&item.columns)).minus(&known);
        list.items.iter().filter(|further| further.columns.intersects(&needed)).all(|further| {
            known.union_with(&further.columns);
            let [member] = further.members.as_slice() else { return false };
            let conditions = list.conditions.iter().copied().filter(|condition| list.reads_only(condition, &known));
            let conditions: Vec<Scalar> = conditions.chain(member.on).cloned().collect();
            self.has_single_match(member.rel, &conditions)
        })
    }
}

impl Item<'_> {
    fn may_be_grouped(&self) -> bool {
        !self.reads.is_empty() && matches!(self.members[0].kind, JoinKind::Inner | JoinKind::Left)
    }
}

impl JoinList<'_> {
    /// Returns all columns of the items that `columns` belong to, and of the items that those need.
    fn with_needed(&self, columns: &ColumnSet) -> ColumnSet {
        let mut found = columns.clone();
        for item in self.items.iter().rev() {
            if item.columns.intersects(&found) {
                found.union_with(&item.columns);
                found.union_with(&item.needs);
            }
        }
        found
    }

    /// Returns the columns of the items between two positions that need the item at `first`, directly or through each other.
    fn dependents(&self, first: usize, second: usize) -> ColumnSet {
        let mut found = self.items[first].columns.clone();
        for item in &self.items[first + 1..second] {
            if item.needs.intersects(&found) {
                found.union_with(&item.columns);
            }
        }
        found.minus(&self.items[first].columns)
    }

    /// Whether a condition reads no column of the list outside `columns`.
    fn reads_only(&self, condition: &Scalar, columns: &ColumnSet) -> bool {
        let others = ColumnSet::of(condition).minus(columns);
        !self.items.iter().any(|item| item.columns.intersects(&others))
    }

    /// Makes one group of two items. The items between them move behind it if they need the first.
    fn merge(&mut self, first: usize, second: usize) {
        let mut moved = self.dependents(first, second);
        let added = self.items.remove(second);
        assert!(!added.needs.intersects(&moved), "item {second} needs an item that follows its group");
        let group = &mut self.items[first];
        moved.union_with(&group.columns);
        group.members.extend(added.members);
        group.reads.union_with(&added.reads.minus(&group.columns));
        group.needs.union_with(&added.needs.minus(&group.columns));
        group.columns.union_with(&added.columns);
        group.has_effects |= added.has_effects;
        group.is_single &= added.is_single;
        let between = &mut self.items[first + 1..second];
        between.sort_by_key(|item| item.needs.intersects(&moved));
        let independent = between.partition_point(|item| !item.needs.intersects(&moved));
        self.items[first..=first + independent].rotate_left(1);
    }

    fn into_tree(self) -> Rel {
        let mut conditions: Vec<Scalar> = self.conditions.iter().copied().cloned().collect();
        let mut tree = None;
        for item in &self.items {
            if let [member] = item.members.as_slice() {
                tree = Some(member.joined_to(tree));
                continue;
            }
            let mut available = self.with_needed(&item.needs);
            available.union_with(&item.columns);
            let is_inside = |condition: &mut Scalar| {
                ColumnSet::of(condition).intersects(&item.columns) && self.reads_only(condition, &available)
            };
            let inside = conditions.extract_if(.., is_inside).collect();
            let group = item.members.iter().fold(None, |left, member| Some(member.joined_to(left)));
            let right = Box::new(group.expect("a group has members").filtered(inside).fenced());
            let left = Box::new(tree.expect("a group follows the items that it reads"));
            tree = Some(Rel::Join { kind: JoinKind::Inner, left, right, on: Vec::new() });
        }
        tree.expect("a join has inputs").filtered(conditions)
    }
}

impl Member<'_> {
    /// Joins the input to those before it, if there are any.
    fn joined_to(&self, left: Option<Rel>) -> Rel {
        if left.is_none() && self.kind == JoinKind::Inner {
            return self.rel.clone();
        }
        let left = Box::new(left.unwrap_or_else(Rel::unit));
        Rel::Join { kind: self.kind, left, right: Box::new(self.rel.clone()), on: self.on.to_vec() }
    }
}

/// Whether an operator is a join that can be reordered, or a filter above one that may move with it.
fn is_join_tree(rel: &Rel) -> bool {
    match rel {
        Rel::Join { kind, .. } => !matches!(kind, JoinKind::Full | JoinKind::Right),
        Rel::Filter { input, predicates } => is_join_tree(input) && !predicates.iter().any(Scalar::is_volatile),
        _ => false,
    }
}

fn reads_table(rel: &Rel) -> bool {
    let mut found = matches!(rel, Rel::Scan(_) | Rel::System { .. });
    rel.for_each_input(&mut |input| found = found || reads_table(input));
    found
}

/// Visits the inputs of a join tree, which are those that [`flatten`] lists.
fn for_each_member(rel: &mut Rel, visit: &mut dyn FnMut(&mut Rel)) {
    let is_joined = is_join_tree(rel);
    match rel {
        Rel::Filter { input, .. } if is_joined => for_each_member(input, visit),
        Rel::Join { kind, left, right, .. } if is_joined => {
            for_each_member(left, visit);
            if *kind == JoinKind::Inner { for_each_member(right, visit) } else { visit(right) }
        }
        other => visit(other),
    }
}

/// Lists the inputs of a join tree from left to right, and the conditions that belong to no outer join.
fn flatten<'r>(rel: &'r Rel, members: &mut Vec<Member<'r>>, conditions: &mut Vec<&'r Scalar>) {
    match rel {
        Rel::Join { kind: JoinKind::Inner, left, right, on } => {
            flatten(left, members, conditions);
            flatten(right, members, conditions);
            conditions.extend(on);
        }
        Rel::Join { kind, left, right, on } if is_join_tree(rel) => {
            flatten(left, members, conditions);
            members.push(Member { rel: right, kind: *kind, on });
        }
        Rel::Filter { input, predicates } if is_join_tree(rel) => {
            flatten(input, members, conditions);
            conditions.extend(predicates);
        }
        _ => members.push(Member { rel, kind: JoinKind::Inner, on: &[] }),
    }
}
