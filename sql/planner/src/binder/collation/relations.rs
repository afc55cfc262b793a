//! The collation pass over relational operators.
//!
//! An operator that removes duplicates under a nondeterministic collation works on sort keys in columns of their own. A projection
//! above it turns them back into text, under the ids that the rest of the query reads.

use alluvium_base::error::{SqlError, SqlState};
use alluvium_catalog::Oid;
use alluvium_types::collation::key_type;
use alluvium_types::functions::Intrinsic;
use alluvium_types::functions::strings::collated_search::TABLE_FUNCTIONS;
use alluvium_types::{BaseType, DataType};

use super::derivation::{Derivation, Strength};
use super::may_hold_text;
use super::scalars::{Need, Pass, key_value};
use crate::logical::rel::{Cte, Rel, WindowFunction};
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar};
use crate::plan::SetOperation;

/// Computed columns with their expressions.
type Computed = Vec<(ColumnId, Scalar)>;

fn add_columns(rel: &mut Rel, exprs: Computed) {
    *rel = std::mem::replace(rel, Rel::unit()).mapped(exprs);
}

fn returning(rel: &mut Rel) -> Option<&mut Option<Computed>> {
    match rel {
        Rel::Insert(insert) => Some(&mut insert.returning),
        Rel::Update(update) => Some(&mut update.returning),
        Rel::Delete(delete) => Some(&mut delete.returning),
        Rel::Merge(merge) => Some(&mut merge.returning),
        _ => None,
    }
}

impl Pass<'_> {
    /// Applies the collations in a tree, and notes those of the columns that it computes.
    pub(super) fn relation(&mut self, rel: &mut Rel) {
        if !self.may_descend() {
            return;
        }
        if let Rel::With { ctes, input } = rel {
            ctes.iter_mut().for_each(|cte| self.cte(cte));
            return self.relation(input);
        }
        rel.for_each_input_mut(&mut |input| self.relation(input));
        // The texts of the sort keys that the operator puts out.
        let mut values = Computed::new();
        match rel {
            Rel::System { columns, .. } => {
                // A name has the collation of its type.
                let is_text = |of: DataType| may_hold_text(of) && of.base != BaseType::Name;
                let texts = columns.iter().filter(|id| is_text(self.columns.infos[**id].data_type));
                self.computed.extend(texts.map(|id| (*id, Derivation::SYSTEM)));
            }
            Rel::Values { rows, columns } => {
                let mut derived = vec![Derivation::None; columns.len()];
                for (at, value) in rows.iter_mut().flat_map(|row| row.iter_mut().enumerate()) {
                    let own = self.scalar(value).weakened(Strength::Passed);
                    if let Some(so_far) = derived.get_mut(at) {
                        *so_far = self.merge(std::mem::take(so_far), own);
                    }
                }
                self.computed.extend(columns.iter().copied().zip(derived));
            }
            Rel::Function { function, args, ordinality, columns, .. } => {
                let input = self.scalars(args.iter_mut());
                if !self.collated_search(function, TABLE_FUNCTIONS, args, &input) {
                    self.operands(function, args.iter_mut().collect(), &input);
                }
                if columns.len() == 1 + usize::from(*ordinality) && !self.columns.collations.contains_key(&columns[0]) {
                    self.define(columns[0], input.weakened(Strength::Implicit));
                }
            }
            Rel::ProjectSet { sets, .. } => {
                for set in sets {
                    let input = self.scalars(set.args.iter_mut());
                    if !self.collated_search(&mut set.function, TABLE_FUNCTIONS, &mut set.args, &input) {
                        self.operands(&mut set.function, set.args.iter_mut().collect(), &input);
                    }
                    self.define(set.column, input);
                }
            }
            Rel::Cte { id, columns, .. } => {
                for (column, (derived, is_key)) in
                    columns.iter_mut().zip(self.ctes.get(&*id).cloned().unwrap_or_default())
                {
                    self.computed.insert(*column, derived);
                    values.extend(is_key.then(|| self.key_column(column)));
                }
            }
            Rel::Map { exprs, .. } => self.compute(exprs),
            Rel::Aggregate { keys, aggregates, .. } => {
                for (id, aggregate) in aggregates {
                    let input = self.aggregate(aggregate);
                    self.define(*id, input);
                }
                for (id, key) in keys {
                    let derived = self.scalar(key);
                    let is_key = self.ordering_key(key, &derived, Need::Equality);
                    self.computed.insert(*id, derived);
                    values.extend(is_key.then(|| self.key_column(id)));
                }
            }
            Rel::Window { calls, .. } => {
                for (id, call) in calls {
                    self.group_keys(&mut call.partition_by);
                    self.sort_keys(&mut call.order_by);
                    call.frame.exprs_mut().for_each(|offset| _ = self.scalar(offset));
                    let mut input = self.scalars(call.args.iter_mut());
                    if let WindowFunction::Aggregate(aggregate) = &mut call.function {
                        input = self.aggregate(aggregate);
                    }
                    self.define(*id, input);
                }
            }
            Rel::Distinct { on: Some(on), .. } => self.group_keys(on),
            Rel::Distinct { input, columns, on: None } => {
                let mut keys = Computed::new();
                for id in columns.clone() {
                    let derived = self.column(id);
                    let mut key = self.columns.scalar(id);
                    if columns.contains(&id) && self.ordering_key(&mut key, &derived, Need::Equality) {
                        let mut new = id;
                        values.push(self.key_column(&mut new));
                        keys.push((new, key));
                        columns.iter_mut().filter(|column| **column == id).for_each(|column| *column = new);
                    }
                }
                add_columns(input, keys);
            }
            Rel::Sort { keys, .. } => self.sort_keys(keys),
            Rel::Limit { limit, offset, ties, .. } => {
                self.scalars(limit.iter_mut().chain(offset));
                self.sort_keys(ties);
            }
            Rel::SetOp { operation, all, left, left_columns, right, right_columns, columns } => {
                let mut left_keys = Computed::new();
                let mut right_keys = Computed::new();
                for ((id, from_left), from_right) in columns.iter_mut().zip(left_columns).zip(right_columns) {
                    let sides = (self.written(*from_left, left), self.written(*from_right, right));
                    let derived = self.merge(sides.0, sides.1);
                    let compares = !*all || *operation != SetOperation::Union;
                    self.computed.insert(*id, derived.clone().weakened(Strength::Passed));
                    if compares && self.input_key(from_left, &derived, &mut left_keys) {
                        self.input_key(from_right, &derived, &mut right_keys);
                        values.push(self.key_column(id));
                    }
                }
                add_columns(left, left_keys);
                add_columns(right, right_keys);
            }
            _ => {
                let mut returned = returning(rel).and_then(Option::take);
                rel.for_each_scalar_mut(&mut |scalar| _ = self.scalar(scalar));
                returned.iter_mut().for_each(|exprs| self.compute(exprs));
                returning(rel).into_iter().for_each(|place| *place = returned.take());
            }
        }
        add_columns(rel, values);
    }

    /// Returns the collation derivation of an output column of one input of a set operation. A COLLATE clause in that
    /// input's select list still counts as explicit.
    fn written(&mut self, id: ColumnId, mut side: &Rel) -> Derivation {
        while let Rel::Distinct { input, .. } | Rel::Sort { input, .. } | Rel::Limit { input, .. } = side {
            side = input;
        }
        // The set operation's conversion to the common type stands above the select list.
        if let Rel::Map { input, exprs } = side
            && let Some((_, Scalar::Cast { expr, explicit: false, .. })) = exprs.iter().find(|(own, _)| *own == id)
            && let Scalar::Column { id, data_type } = **expr
            && may_hold_text(data_type)
        {
            return self.written(id, input);
        }
        let is_own = matches!(side, Rel::Map { exprs, .. } if exprs.iter().any(|(own, _)| *own == id));
        match self.column(id) {
            Derivation::Known(oid, Strength::Implicit | Strength::Default) if self.explicit.contains(&id) => {
                Derivation::Known(oid, if is_own { Strength::Explicit } else { Strength::Passed })
            }
            derived => derived.weakened(Strength::Passed),
        }
    }

    /// Visits a select list. To the query around it, the collations of its columns are implicit.
    fn compute(&mut self, exprs: &mut Computed) {
        for (id, expr) in exprs {
            let derived = self.scalar(expr);
            if matches!(derived, Derivation::Known(_, Strength::Passed | Strength::Explicit)) {
                self.explicit.insert(*id);
            }
            self.computed.insert(*id, derived.weakened(Strength::Implicit));
        }
    }

    /// Records the collation of the computed column `id`. `input` is the collation derived from its operands.
    fn define(&mut self, id: ColumnId, input: Derivation) {
        let derived = self.result(input, self.columns.infos[id].data_type);
        self.computed.insert(id, derived);
    }

    /// Replaces an output column by a new column that holds its collation sort key. Returns the old column with the
    /// expression that now computes it.
    fn key_column(&mut self, id: &mut ColumnId) -> (ColumnId, Scalar) {
        let old = *id;
        let data_type = self.columns.infos[*id].data_type;
        *id = self.columns.add(key_type(data_type), &self.columns.name(old));
        (old, key_value(self.columns.scalar(*id), data_type))
    }

    /// Replaces an input column by a new column that holds its collation sort key, if equality under its collation
    /// requires sort keys.
    fn input_key(&mut self, id: &mut ColumnId, derived: &Derivation, keys: &mut Computed) -> bool {
        let mut key = self.columns.scalar(*id);
        let is_key = self.ordering_key(&mut key, derived, Need::Equality);
        if is_key {
            self.key_column(id);
            keys.push((*id, key));
        }
        is_key
    }

    /// Applies [`Pass::key`] to a sort or grouping key. For such a key, a collation conflict is an immediate error.
    fn ordering_key(&mut self, key: &mut Scalar, derived: &Derivation, need: Need) -> bool {
        let Some(conflict) = derived.conflict() else { return self.key(key, derived, need) };
        self.fail_conflict(conflict);
        false
    }

    fn fail_conflict(&mut self, conflict: (Oid, Oid)) {
        let (left, right) = conflict;
        let left = self.name(left);
        let right = self.name(right);
        let message = format!("collation mismatch between implicit collations \"{left}\" and \"{right}\"");
        let hint = "You can choose the collation by applying the COLLATE clause to one or both expressions.";
        self.fail(SqlError::new(SqlState::COLLATION_MISMATCH, message).with_hint(hint));
    }

    fn sort_keys(&mut self, keys: &mut [Order]) {
        for Order { expr, .. } in keys {
            let derived = self.scalar(expr);
            self.ordering_key(expr, &derived, Need::Order);
        }
    }

    fn group_keys(&mut self, keys: &mut [Scalar]) {
        for key in keys {
            let derived = self.scalar(key);
            self.ordering_key(key, &derived, Need::Equality);
        }
    }

    /// Visits an aggregate call, and returns the derivation of its arguments. The executor turns sort keys back into text.
    fn aggregate(&mut self, call: &mut Aggregate) -> Derivation {
        self.scalars(call.filter.iter_mut());
        self.sort_keys(&mut call.order_by);
        let intrinsic = call.function.intrinsic();
        // DISTINCT sorts the input, which shows in the aggregates that collect it.
        let lists = call.order_by.is_empty() && (intrinsic == Some(Intrinsic::Collect) || !call.function.is_builtin());
        let mut input = Derivation::None;
        for arg in &mut call.args {
            let derived = self.scalar(arg);
            match intrinsic {
                _ if arg.is_stable_constant() => {}
                Some(Intrinsic::Min | Intrinsic::Max) => _ = self.key(arg, &derived, Need::Order),
                Some(Intrinsic::OrderedSet) => _ = self.ordering_key(arg, &derived, Need::Equality),
                _ if call.distinct => {
                    _ = self.ordering_key(arg, &derived, if lists { Need::Order } else { Need::Equality })
                }
                _ => {}
            }
            input = self.merge(input, derived);
        }
        self.support_functions(&mut call.function, &input);
        input
    }

    fn cte(&mut self, cte: &mut Cte) {
        self.relation(&mut cte.query);
        let is_distinct = cte.recursive.as_ref().is_some_and(|(.., all)| !all);
        let written: Vec<Derivation> = cte.output.iter().map(|id| self.written(*id, &cte.query)).collect();
        let mut columns = Vec::new();
        let mut keys = Computed::new();
        for id in &mut cte.output {
            let derived = self.column(*id).weakened(Strength::Implicit);
            let is_key = is_distinct && self.input_key(id, &derived, &mut keys);
            columns.push((derived, is_key));
        }
        add_columns(&mut cte.query, keys);
        self.ctes.insert(cte.id, columns.clone());
        let Some((term, output, _)) = &mut cte.recursive else { return };
        self.relation(term);
        let mut keys = Computed::new();
        for (at, (id, (first, is_key))) in output.iter_mut().zip(columns).enumerate() {
            let second = self.written(*id, term);
            let overall = self.merge(written[at].clone(), second);
            if let Derivation::Known(own, _) = first {
                self.require_same_collation(&cte.name, at, own, &overall, is_distinct);
            }
            if is_key {
                self.input_key(id, &first, &mut keys);
            }
        }
        add_columns(term, keys);
    }

    /// Reports 42P21 unless the overall collation of a recursive query's column equals its collation in the
    /// non-recursive term.
    fn require_same_collation(&mut self, query: &str, at: usize, own: Oid, overall: &Derivation, is_distinct: bool) {
        let other = match (overall.conflict(), overall.chosen()) {
            (Some(conflict), _) if is_distinct => return self.fail_conflict(conflict),
            (Some(_), _) => "(null)",
            (None, Some(other)) if other != own => self.name(other),
            _ => return,
        };
        let message = format!(
            "recursive query \"{query}\" column {} has collation \"{}\" in non-recursive term but collation \"{other}\" overall",
            at + 1,
            self.name(own)
        );
        let hint = "Use the COLLATE clause to set the collation of the non-recursive term.";
        self.fail(SqlError::new(SqlState::COLLATION_MISMATCH, message).with_hint(hint));
    }
}
