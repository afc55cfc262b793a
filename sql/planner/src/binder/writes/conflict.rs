//! ON CONFLICT.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::relations::updatable::Write;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Index, Table};
use alluvium_syntax::ast::{self, ConflictAction, ConflictKey, ConflictTarget, Expr};
use alluvium_types::{BaseType, DataType, Datum};

use super::write_target::WriteTarget;
use crate::binder::Binder;
use crate::binder::names::{Clause, Item, Level, Namespace, Scope};
use crate::conditions::normal_form;
use crate::logical::rel::{ArbiterChoice, OnConflict, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::Arbiter;
use crate::proofs::implication::implies;
use crate::proofs::keys::{is_arbiter, primary_arbiter};

/// The `xmin` of rows that a replica writes.
const FROZEN_XID: u32 = 2;

impl Binder<'_> {
    pub(crate) fn on_conflict(
        &mut self,
        clause: &ast::OnConflict,
        target: &WriteTarget,
        existing: &Scan,
        row: &Namespace,
        excluded_first: ColumnId,
        parent: Option<&Scope<'_>>,
    ) -> Result<OnConflict> {
        let table = &target.table;
        let excluded = Scan {
            table: table.clone(),
            first: excluded_first,
            alias: "excluded".into(),
            inherit: false,
            sample: None,
        };
        let mut seen = self.seen(target, &excluded, "excluded", true)?;
        self.record_target(clause.pos, target.oid(), &mut seen.item)?;
        if let Some(ConflictTarget::Keys { keys, predicate }) =
            clause.target.as_ref().filter(|_| self.recorder.is_some())
        {
            // The arbiter is chosen by another binder, which records nothing.
            let level = Level::default();
            let scope = Scope { namespace: row, parent, level: &level, clause: Clause::Where };
            for expr in keys.iter().map(|key| &key.expr).chain(predicate) {
                self.expr(expr, &scope)?;
            }
        }
        let opened = self.open_target(target, &seen, &excluded, &[]);
        let mut choice = None;
        let arbiters = match &clause.target {
            None => None,
            Some(wanted) => match self.arbiters(wanted, target, &existing.alias, &mut choice) {
                // A definition does not store inferred arbiters, and a dump creates routines before keys.
                Err(error) if self.recorder.is_some() && error.state() == SqlState::INVALID_COLUMN_REFERENCE => {
                    Some(Vec::new())
                }
                found => Some(found?),
            },
        };
        if let (Some(ConflictTarget::Constraint(_)), Some([index])) = (&clause.target, arbiters.as_deref()) {
            self.record_constraint(clause.pos, table.newest(), index.as_deref());
        }
        let undecided = choice.iter().flat_map(|choice| &choice.candidates).map(|(index, _)| index);
        let named: Vec<&Arc<Index>> = arbiters.iter().flatten().flatten().chain(undecided).collect();
        if named.iter().any(|index| index.is_exclusion()) && !matches!(clause.action, ConflictAction::Nothing) {
            let message = "ON CONFLICT DO UPDATE not supported with exclusion constraints";
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let implicit = table.indexes.iter().filter(|_| arbiters.is_none());
        if named.iter().copied().chain(implicit).any(|index| index.deferral.is_deferrable()) {
            return Err(deferrable_arbiter());
        }
        // Whether there is a conflict tells something of the keys' columns.
        let names_primary_key = arbiters.iter().flatten().any(Option::is_none);
        let primary_key = table.primary_key.iter().filter(|_| names_primary_key);
        let mut columns: Vec<usize> = primary_key.flat_map(|key| key.columns.iter().copied()).collect();
        for index in named {
            columns.extend(index.columns.iter().filter(|key| key.expression().is_none()).map(|key| key.column));
            columns.extend(index.definitions().flat_map(|definition| definition.columns()));
        }
        columns.into_iter().for_each(|column| self.accesses.read_column(excluded_first + column));
        let update = match &clause.action {
            ConflictAction::Nothing => None,
            ConflictAction::Update { assignments, filter } => {
                if arbiters.is_none() {
                    return Err(SqlError::new(
                        SqlState::SYNTAX_ERROR,
                        "ON CONFLICT DO UPDATE requires inference specification or constraint name",
                    )
                    .with_hint("For example, ON CONFLICT (column_name)."));
                }
                let mut namespace = row.clone();
                namespace.items.push(Item { oid: None, ..seen.item });
                let level = Level::default();
                let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Update };
                let assignments = self.assignments(assignments, target, existing, &scope)?;
                let assigned: Vec<usize> = assignments.iter().map(|(position, _)| *position).collect();
                self.write_columns(target, opened, Write::Update, &assigned);
                let filter = match filter {
                    Some(condition) => Some(self.condition(condition, &scope.in_clause(Clause::Where), "WHERE")?),
                    None => None,
                };
                Some((assignments, filter))
            }
        };
        self.needs_values |= choice.is_some();
        Ok(OnConflict { arbiters, choice, update, updated: self.columns.add(DataType::BOOL, "updated") })
    }

    /// `xmax` of a row that INSERT returns: 0 for a new row, and the transaction's number for one that DO UPDATE has locked.
    pub(crate) fn inserted_xmax(&mut self, table: &Table, conflict: Option<&OnConflict>) -> Result<Scalar> {
        let zero = Scalar::Literal { value: Datum::Oid(0), data_type: DataType::XID };
        let Some(conflict) = conflict.filter(|conflict| conflict.update.is_some()) else { return Ok(zero) };
        let locker = if is_temporary_oid(table.oid) {
            // A transaction on a replica has no number.
            let number = self.named("pg_current_xact_id_if_assigned", Vec::new())?;
            let frozen = Scalar::Literal { value: Datum::Oid(FROZEN_XID), data_type: DataType::XID };
            Scalar::Coalesce { args: vec![self.named("xid", vec![number])?, frozen], data_type: DataType::XID }
        } else {
            let number = self.named("pg_current_xact_id", Vec::new())?;
            self.named("xid", vec![number])?
        };
        let branches = vec![(self.columns.scalar(conflict.updated), locker)];
        Ok(Scalar::Case { branches, otherwise: Some(Box::new(zero)), data_type: DataType::XID })
    }

    /// Finds all keys that an ON CONFLICT target refers to. Sets `choice` if further indexes depend on parameter values.
    fn arbiters(
        &mut self,
        wanted: &ConflictTarget,
        target: &WriteTarget,
        alias: &str,
        choice: &mut Option<ArbiterChoice>,
    ) -> Result<Vec<Arbiter>> {
        let table = target.table.newest();
        match wanted {
            ConflictTarget::Constraint(name) => {
                let name = name.name.as_str();
                if table.primary_key.as_ref().is_some_and(|key| key.name == name) {
                    return Ok(vec![None]);
                }
                let index = table.indexes.iter().find(|index| index.constraint && index.name == name);
                index.map(|index| vec![Some(index.clone())]).ok_or_else(|| {
                    SqlError::new(
                        SqlState::UNDEFINED_OBJECT,
                        format!("constraint \"{name}\" for table \"{}\" does not exist", table.name),
                    )
                })
            }
            ConflictTarget::Keys { keys, predicate } => {
                let is_plain = |key: &&ConflictKey| key.collation.is_none() && key.class.is_none();
                let names: Vec<_> = keys.iter().filter(is_plain).filter_map(|key| key.expr.as_name()).collect();
                if names.len() < keys.len() || predicate.is_some() {
                    return self.inferred(keys, predicate.as_ref(), table, alias, choice);
                }
                let mut wanted = Vec::with_capacity(names.len());
                for ident in names {
                    let name = &ident.name;
                    wanted.push(target.column(name).ok_or_else(|| {
                        let error =
                            SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
                        self.place(error, ident.pos)
                    })??);
                }
                wanted.sort_unstable();
                wanted.dedup();
                let catalog = &self.context.catalog;
                let matches = |columns: &mut dyn Iterator<Item = usize>| {
                    let mut columns: Vec<usize> = columns.collect();
                    columns.sort_unstable();
                    columns == wanted
                };
                let primary = primary_arbiter(catalog, table).filter(|key| matches(&mut key.iter().copied()));
                let unique = table.indexes.iter().filter(|index| index.is_plain() && is_arbiter(catalog, table, index));
                let matching = unique.filter(|index| matches(&mut index.columns.iter().map(|key| key.column)));
                let found: Vec<Arbiter> =
                    primary.map(|_| None).into_iter().chain(matching.cloned().map(Some)).collect();
                if found.is_empty() { Err(no_arbiter()) } else { Ok(found) }
            }
        }
    }

    /// Infers the unique indexes for a conflict target. Each must have the given columns and expressions, in any
    /// order. Its predicate must follow from the given predicate.
    fn inferred(
        &mut self,
        keys: &[ConflictKey],
        predicate: Option<&Expr>,
        table: &Table,
        alias: &str,
        choice: &mut Option<ArbiterChoice>,
    ) -> Result<Vec<Arbiter>> {
        let wanted: Vec<Scalar> =
            keys.iter().map(|key| self.over_row(&key.expr, table, alias)).collect::<Result<_>>()?;
        let condition =
            predicate.map(|predicate| self.over_row_with_parameters(predicate, table, alias)).transpose()?;
        // All deterministic collations, and all operator classes that accept a key's type, agree on which values are equal.
        let mut collated = Vec::new();
        for (key, bound) in keys.iter().zip(&wanted) {
            if let Some(name) = &key.collation {
                collated.push((bound, self.context.catalog.collation_rules(self.collation_named(name)?)?));
            }
            if key.class.as_ref().is_some_and(|class| !class_accepts(&class.name, bound.data_type())) {
                return Err(no_arbiter());
            }
        }
        let matches = |keys: &[Scalar]| {
            keys.iter().all(|key| wanted.iter().any(|wanted| wanted.same(key)))
                && wanted.iter().all(|wanted| keys.iter().any(|key| key.same(wanted)))
        };
        let column = |at: usize| Scalar::Column { id: at, data_type: table.columns[at].data_type };
        let mut found = Vec::new();
        if let Some(key) = primary_arbiter(&self.context.catalog, table)
            && collated.iter().all(|(_, rules)| rules.nondeterministic().is_none())
            && matches(&key.iter().map(|at| column(*at)).collect::<Vec<_>>())
        {
            found.push(None);
        }
        let mut candidates = Vec::new();
        for index in table.indexes.iter().filter(|index| is_arbiter(&self.context.catalog, table, index)) {
            let bound = crate::stored::BoundIndex::of(index, table, &self.context.eval)?;
            let keys = index.columns.iter().map(|key| match key.expression() {
                Some(number) => bound.expressions[number].clone(),
                None => column(key.column),
            });
            let keys: Vec<Scalar> = keys.collect();
            let compares_alike = |(at, key): (usize, &Scalar)| {
                let own = index.collator(at).filter(|collator| !collator.is_deterministic());
                collated.iter().all(|(bound, rules)| !bound.same(key) || rules.nondeterministic() == own)
            };
            if !matches(&keys) || !keys.iter().enumerate().all(compares_alike) {
                continue;
            }
            match bound.predicate.as_ref().filter(|predicate| !is_implied(condition.as_ref(), predicate)) {
                None => found.push(Some(index.clone())),
                Some(predicate) => candidates.push((index.clone(), predicate.clone())),
            }
        }
        let has_parameter = |condition: &Scalar| condition.any(&|part| matches!(part, Scalar::Parameter { .. }));
        let undecided = condition.filter(|condition| !candidates.is_empty() && has_parameter(condition));
        *choice = undecided.map(|condition| ArbiterChoice { condition, candidates });
        if found.is_empty() && choice.is_none() { Err(no_arbiter()) } else { Ok(found) }
    }
}

impl ArbiterChoice {
    /// Adds the chosen indexes to the arbiters, once the parameters of the condition have been replaced by their values.
    pub(crate) fn decide(self, arbiters: &mut Vec<Arbiter>) -> Result<()> {
        let chosen = self.candidates.into_iter().filter(|(_, predicate)| is_implied(Some(&self.condition), predicate));
        arbiters.extend(chosen.map(|(index, _)| Some(index)));
        if arbiters.is_empty() { Err(no_arbiter()) } else { Ok(()) }
    }
}

/// Whether the condition of a conflict target implies the predicate of an index.
fn is_implied(condition: Option<&Scalar>, predicate: &Scalar) -> bool {
    implies(condition.cloned().map(normal_form).as_slice(), &normal_form(predicate.clone()))
}

/// Whether a B-tree index on a value of this type can have the operator class.
fn class_accepts(class: &str, data_type: DataType) -> bool {
    match class.strip_suffix("_pattern_ops").or_else(|| class.strip_suffix("_ops")) {
        Some("array") => data_type.array,
        Some("enum") => data_type.is_enum(),
        Some("text" | "varchar") => !data_type.array && matches!(data_type.base, BaseType::Text | BaseType::Varchar),
        name => name == Some(&data_type.beneath().builtin_internal_name()),
    }
}

fn no_arbiter() -> SqlError {
    let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
    SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
}

/// 55000 for ON CONFLICT on a table or partition whose arbiter is deferrable.
pub fn deferrable_arbiter() -> SqlError {
    let message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
