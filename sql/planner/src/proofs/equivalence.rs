//! Equivalence classes: sets of columns that equalities make equal. With `a.x = b.x`, the condition `a.x = $1` also holds of
//! `b.x`, and can search an index there. The original equalities stay.
//!
//! An equality counts only within a family of types: see [`super::equality`].

use alluvium_types::DataType;
use hashbrown::HashMap;

use super::equality::{equated, is_one_family};
use crate::Planner;
use crate::binder::calls::resolve::{builtin_operator, is_relabelling};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;

/// Disjoint sets of equal columns, each with two or more members.
#[derive(Clone, Debug, Default)]
pub(crate) struct EquivalenceClasses {
    classes: Vec<Vec<ColumnId>>,
    /// The position of each member's class.
    positions: HashMap<ColumnId, usize>,
}

impl EquivalenceClasses {
    /// The classes of the rows that meet all the conditions.
    pub fn of<'a>(conditions: impl IntoIterator<Item = &'a Scalar>) -> Self {
        let pairs: Vec<(ColumnId, ColumnId)> = conditions.into_iter().filter_map(equated_columns).collect();
        let mut neighbours: HashMap<ColumnId, Vec<ColumnId>> = HashMap::new();
        for &(a, b) in &pairs {
            neighbours.entry(a).or_default().push(b);
            neighbours.entry(b).or_default().push(a);
        }
        let mut found = Self::default();
        for (first, _) in pairs {
            let mut members = Vec::new();
            let mut open = vec![first];
            while let Some(id) = open.pop() {
                if let Some(equal) = neighbours.remove(&id) {
                    found.positions.insert(id, found.classes.len());
                    members.push(id);
                    open.extend(equal);
                }
            }
            if !members.is_empty() {
                members.sort_unstable();
                found.classes.push(members);
            }
        }
        found
    }

    /// The position of a column's class in [`EquivalenceClasses::classes`].
    pub fn class_of(&self, id: ColumnId) -> Option<usize> {
        self.positions.get(&id).copied()
    }

    /// The members of each class, in ascending order.
    pub fn classes(&self) -> &[Vec<ColumnId>] {
        &self.classes
    }

    /// Returns the smallest column id in this column's equivalence class.
    fn representative(&self, id: ColumnId) -> ColumnId {
        self.class_of(id).map_or(id, |class| self.classes()[class][0])
    }
}

/// The two different columns of a strict equality that is transitive, and under which both sort alike. An operand may have a cast
/// that keeps its value.
pub(crate) fn equated_columns(condition: &Scalar) -> Option<(ColumnId, ColumnId)> {
    let mut sides = equated(condition);
    let a = sides.next()?.0;
    let b = sides.next()?.0;
    (a != b).then_some((a, b))
}

/// `left = right`, if a built-in operator takes both as they are.
pub(super) fn equality_of(left: Scalar, right: Scalar) -> Option<Scalar> {
    let a = left.data_type().bare();
    let b = right.data_type().bare();
    let resolved = builtin_operator("=", Some(a), b).ok()?;
    let fits = is_one_family(a, b) && is_relabelling(a, resolved.args[0]) && is_relabelling(b, resolved.args[1]);
    fits.then(|| Scalar::Call { function: resolved.function, args: vec![left, right], data_type: DataType::BOOL })
}

/// The columns that are constant during one execution of a set of subtrees, with their values.
struct Constants<'a> {
    classes: EquivalenceClasses,
    /// The constant value of each equivalence class, keyed by the class's representative.
    values: HashMap<ColumnId, &'a Scalar>,
    /// The columns that a condition of their own equates with a value.
    restricted: ColumnSet,
}

impl<'a> Constants<'a> {
    /// Finds the columns that are constant in the join of `inputs` under `conditions`.
    fn of(inputs: &[&'a Rel], mut conditions: Vec<&'a Scalar>) -> Self {
        let mut own = ColumnSet::default();
        for &input in inputs {
            own.union_with(&ColumnSet::defined(input));
            add_conditions(input, &mut conditions);
        }
        let classes = EquivalenceClasses::of(conditions.iter().copied());
        let mut values = HashMap::new();
        let mut restricted = ColumnSet::default();
        for (id, value) in conditions.into_iter().flat_map(equated) {
            let varies = |part: &Scalar| match part {
                Scalar::Column { id, .. } => own.contains(*id),
                other => matches!(other, Scalar::Subquery(_)),
            };
            if own.contains(id) && !value.any(&varies) && !value.is_volatile() {
                values.entry(classes.representative(id)).or_insert(value);
                restricted.insert(id);
            }
        }
        Self { classes, values, restricted }
    }

    fn value(&self, id: ColumnId) -> Option<&'a Scalar> {
        self.values.get(&self.classes.representative(id)).copied()
    }
}

/// Adds the conditions that all rows of a tree have met.
fn add_conditions<'a>(rel: &'a Rel, conditions: &mut Vec<&'a Scalar>) {
    for_each_source(rel, &mut |source| {
        if let Rel::Filter { predicates, .. } | Rel::Join { kind: JoinKind::Inner, on: predicates, .. } = source {
            conditions.extend(predicates);
        }
    });
}

/// Visits an operator and its sources. A source is a lower operator that contributes the values of one of its rows to
/// each output row.
pub(super) fn for_each_source<'a>(rel: &'a Rel, visit: &mut dyn FnMut(&'a Rel)) {
    visit(rel);
    match rel {
        Rel::Filter { .. } | Rel::Join { kind: JoinKind::Inner, .. } => {
            rel.for_each_input(&mut |input| for_each_source(input, visit));
        }
        // The text of a group has the id of an input column, but not its value in each row.
        Rel::Map { input, exprs } if !exprs.iter().any(|(_, expr)| expr.is_group_value()) => {
            for_each_source(input, visit);
        }
        // Without keys there is a row even if none meets the conditions.
        Rel::Aggregate { input, keys, sets: None, .. } if !keys.is_empty() => for_each_source(input, visit),
        Rel::Join { kind: JoinKind::Left | JoinKind::Semi | JoinKind::Anti, left: input, .. }
        | Rel::Join { kind: JoinKind::Right, right: input, .. }
        | Rel::Barrier { input, .. }
        | Rel::ProjectSet { input, .. }
        | Rel::Window { input, .. }
        | Rel::Distinct { input, .. }
        | Rel::Sort { input, .. }
        | Rel::Limit { input, .. }
        | Rel::With { input, .. } => for_each_source(input, visit),
        _ => {}
    }
}

impl Planner<'_> {
    /// The equality of two columns of one class.
    pub(crate) fn column_equality(&self, a: ColumnId, b: ColumnId) -> Option<Scalar> {
        equality_of(self.columns.scalar(a), self.columns.scalar(b))
    }

    /// The output columns that have equal values in all rows of one run: each is equated with an expression of literals, parameters
    /// and outer columns, or with another such column.
    pub(crate) fn constant_columns(&self, rel: &Rel) -> ColumnSet {
        let constants = Constants::of(&[rel], Vec::new());
        let mut found = ColumnSet::default();
        rel.for_each_output(&mut |id| {
            if constants.value(id).is_some() {
                found.insert(id);
            }
        });
        found
    }

    /// Derives new `column = value` conditions for the columns that the equalities in `links` connect, and returns each
    /// with its column. They hold for the joined rows of `inputs` that satisfy `links` and `others`.
    pub(crate) fn implied_constants(
        &self,
        inputs: &[&Rel],
        links: &[Scalar],
        others: &[&[Scalar]],
    ) -> Vec<(ColumnId, Scalar)> {
        let mut implied = Vec::new();
        let linked: Vec<ColumnId> = links.iter().filter_map(equated_columns).flat_map(|(a, b)| [a, b]).collect();
        if linked.is_empty() {
            return implied;
        }
        let mut constants = Constants::of(inputs, others.iter().copied().flatten().chain(links).collect());
        for id in linked {
            if !constants.restricted.contains(id)
                && let Some(value) = constants.value(id)
                && value.size() <= Scalar::MAX_COPIED_SIZE
                && inputs.iter().any(|input| ColumnSet::output(input).contains(id))
                && let Some(condition) = equality_of(self.columns.scalar(id), value.clone())
            {
                constants.restricted.insert(id);
                implied.push((id, condition));
            }
        }
        implied
    }
}
