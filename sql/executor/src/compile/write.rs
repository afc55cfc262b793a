//! Compilation of INSERT, UPDATE, DELETE and MERGE.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::Definition;
use alluvium_planner::plan::{self, Expr, Plan, Recheck, RecheckStep, ResultRelation};
use alluvium_types::functions::Volatility;

use super::Compiler;
use super::lookups::is_single;
use crate::hierarchy::{Members, PartitionLevel};
use crate::operators::{
    Command, ConflictAction, ConflictUpdateCode, DeleteCode, Factory, InsertCode, MergeActionCode, MergeClauseCode,
    MergeCode, ModifyCode, UpdateCode,
};
use crate::row_writer::{Assignments, EarlyValues, WriteForecast};
use crate::table::{Exclusion, TableAccess, UniqueKey};
use crate::{CompiledExpr, RowWriter};

/// The maximum number of VALUES rows that are inserted one at a time. A longer list is inserted in key order, like the
/// rows of a query.
const MAX_VALUES_ONE_BY_ONE: usize = 16;

/// The expressions of the rows that a statement writes: see [`WriteForecast`].
#[derive(Default)]
struct NewRows<'a> {
    update: Option<&'a [(usize, Expr)]>,
    insert: Option<&'a [Expr]>,
    arbiters: Vec<UniqueKey>,
    on_conflict: Option<&'a [(usize, Expr)]>,
    exclusions: Option<Arc<[Exclusion]>>,
}

impl Compiler {
    pub(super) fn writer(&mut self, relation: &ResultRelation) -> Result<RowWriter> {
        self.side_effects += 1;
        self.shape.writers += 1;
        self.shape.may_change_settings |=
            !relation.triggers.is_empty() || relation.members.as_ref().is_some_and(|members| members.have_triggers);
        let table = &relation.table;
        self.shape.has_hidden_routines |= relation.members.as_ref().is_some_and(|members| members.checks_call_routines);
        table.columns.iter().for_each(|column| self.note_type(column.data_type));
        let generated = table.columns.iter().flat_map(|column| &column.generated);
        if table.indexes.iter().flat_map(|index| index.definitions()).chain(generated).any(Definition::calls_routines) {
            self.shape.routines = self.shape.routines.max(Some(Volatility::Immutable));
        }
        let checks = relation.checks.iter().map(|(kind, condition)| Ok((kind.clone(), self.expr(condition)?)));
        let checks = checks.collect::<Result<_>>()?;
        let conditions = relation.triggers.iter().map(|trigger| self.optional(trigger.condition.as_ref()));
        let conditions = conditions.collect::<Result<_>>()?;
        let level = |level: &plan::PartitionLevel| {
            Ok(PartitionLevel {
                key: self.exprs(&level.key)?,
                partitions: level.partitions.clone(),
                partition: level.partition,
            })
        };
        let bounds = relation.bounds.iter().map(level).collect::<Result<_>>()?;
        let members = relation
            .members
            .as_ref()
            .map(|members| Members::new(&relation.table, members, TableLockMode::RowExclusive));
        Ok(RowWriter::new(relation, self.access(&relation.table), checks, conditions, &self.eval)?
            .in_hierarchy(bounds, members))
    }

    pub(super) fn insert(&mut self, insert: &plan::Insert, main: bool) -> Result<Arc<dyn Factory>> {
        let access = self.access(&insert.target.table);
        let command = InsertCode {
            values: self.exprs(&insert.values)?,
            conflict: insert.on_conflict.as_ref().map(|action| self.conflict(&access, action)).transpose()?,
            many: !matches!(&insert.input.node, plan::Node::Values { rows } if rows.len() <= MAX_VALUES_ONE_BY_ONE),
        };
        let updating = command.conflict.as_ref().filter(|conflict| conflict.update.is_some());
        let arbiters = updating.map(|conflict| conflict.arbiters.clone()).unwrap_or_default();
        let exclusions = command.conflict.as_ref().map(|conflict| Arc::clone(&conflict.exclusions));
        let on_conflict = insert.on_conflict.as_ref().and_then(|action| Some(&action.update.as_ref()?.assignments[..]));
        let rows = NewRows { update: None, insert: Some(&insert.values), arbiters, on_conflict, exclusions };
        self.modify(command, rows, &insert.target, &insert.input, insert.returning.as_deref(), main)
    }

    pub(super) fn update(&mut self, update: &plan::Update, main: bool) -> Result<Arc<dyn Factory>> {
        let access = self.access(&update.target.table);
        let command = UpdateCode {
            assignments: self.assignments(&access, &update.assignments)?,
            recheck: self.recheck(&update.recheck)?,
            decoders: access.codec().all_decoders(&update.unread),
        };
        let rows = NewRows { update: Some(&update.assignments), ..NewRows::default() };
        self.modify(command, rows, &update.target, &update.input, update.returning.as_deref(), main)
    }

    pub(super) fn delete(&mut self, delete: &plan::Delete, main: bool) -> Result<Arc<dyn Factory>> {
        let command = DeleteCode {
            recheck: self.recheck(&delete.recheck)?,
            decoders: self.access(&delete.target.table).codec().decoders(&delete.columns, &[]),
        };
        self.modify(command, NewRows::default(), &delete.target, &delete.input, delete.returning.as_deref(), main)
    }

    pub(super) fn merge(&mut self, merge: &plan::Merge, main: bool) -> Result<Arc<dyn Factory>> {
        let access = self.access(&merge.target.table);
        let command = MergeCode {
            recheck: self.recheck(&merge.recheck)?,
            decoders: access.codec().all_decoders(&[]),
            by_source: merge.by_source,
            clauses: merge.clauses.iter().map(|clause| self.merge_clause(&access, clause)).collect::<Result<_>>()?,
        };
        let mut rows = NewRows::default();
        for clause in merge.clauses.iter().rev() {
            match &clause.action {
                plan::MergeAction::Update(assignments) => rows.update = Some(assignments),
                plan::MergeAction::Insert(values) => rows.insert = Some(values),
                plan::MergeAction::Nothing | plan::MergeAction::Delete => {}
            }
        }
        // An empty list tells the matched rows from the others.
        rows.update = rows.update.or(Some(&[]));
        self.modify(command, rows, &merge.target, &merge.input, merge.returning.as_deref(), main)
    }

    pub(super) fn recheck(&mut self, recheck: &Recheck<Expr>) -> Result<Recheck<CompiledExpr>> {
        let mut steps = Vec::with_capacity(recheck.steps.len());
        for step in &recheck.steps {
            steps.push(match step {
                RecheckStep::Filter(condition) => RecheckStep::Filter(self.expr(condition)?),
                RecheckStep::UnionFilter(condition) => RecheckStep::UnionFilter(self.expr(condition)?),
                RecheckStep::Compute(column, value) => RecheckStep::Compute(*column, self.expr(value)?),
                RecheckStep::BeginNullable => RecheckStep::BeginNullable,
                RecheckStep::EndNullable { columns, matched } => {
                    RecheckStep::EndNullable { columns: columns.clone(), matched: *matched }
                }
            });
        }
        Ok(Recheck { steps })
    }

    fn modify(
        &mut self,
        command: impl Command,
        rows: NewRows<'_>,
        target: &ResultRelation,
        input: &Plan,
        returning: Option<&[Expr]>,
        main: bool,
    ) -> Result<Arc<dyn Factory>> {
        let returning = returning.map(|exprs| self.exprs(exprs)).transpose()?;
        let writer = self.writer(target)?;
        let returned_locator = target.returned_locator;
        self.shape.returns_locators |= returned_locator.is_some();
        let (mut code, is_pure) = self.pure(|inner| inner.boxed(input))?;
        if is_pure {
            let assigned = rows.update.into_iter().flatten().map(|(_, value)| value);
            code = self.look_ahead_for_values(code, input, assigned.chain(rows.insert.into_iter().flatten()))?;
        }
        let sets_key =
            |list: &[(usize, Expr)]| writer.update_reads_keys(|column| list.iter().any(|(set, _)| *set == column));
        let reads_keys = || rows.insert.is_some() || rows.update.is_some_and(sets_key);
        let forecast = match is_pure && !is_single(input) && !target.table.is_view() && reads_keys() {
            true => {
                Some(self.forecast(NewRows { on_conflict: rows.on_conflict.filter(|list| sets_key(list)), ..rows })?)
            }
            false => None,
        };
        self.shape.reads_written_rows_ahead |= forecast.is_some();
        Ok(Arc::new(ModifyCode { command, writer, input: code, forecast, returning, returned_locator, main }))
    }

    fn forecast(&mut self, rows: NewRows<'_>) -> Result<WriteForecast> {
        let mut assigned =
            |list: &[(usize, Expr)]| self.early_values(list.iter().map(|(column, value)| (*column, value)));
        let update = rows.update.map(&mut assigned);
        let on_conflict = rows.on_conflict.map(&mut assigned);
        let insert = rows.insert.map(|values| self.early_values(values.iter().enumerate()));
        Ok(WriteForecast {
            update: update.transpose()?,
            insert: insert.transpose()?,
            arbiters: rows.arbiters,
            on_conflict: on_conflict.transpose()?,
            exclusions: rows.exclusions,
        })
    }

    fn early_values<'e>(&mut self, values: impl Iterator<Item = (usize, &'e Expr)>) -> Result<EarlyValues> {
        let early = |(column, value): (usize, &Expr)| {
            let mut has_subquery = false;
            value.for_each_subplan(&mut |_| has_subquery = true);
            if has_subquery {
                return Ok((column, None));
            }
            let (code, is_repeatable) = self.repeatable(|inner| inner.expr(value))?;
            Ok((column, is_repeatable.then_some(code)))
        };
        values.map(early).collect()
    }

    fn assignments(&mut self, access: &TableAccess, assignments: &[(usize, Expr)]) -> Result<Assignments> {
        let values = assignments.iter().map(|(column, expr)| Ok((*column, self.expr(expr)?)));
        Ok(Assignments::new(access, values.collect::<Result<_>>()?))
    }

    fn merge_clause(&mut self, access: &TableAccess, clause: &plan::MergeClause) -> Result<MergeClauseCode> {
        Ok(MergeClauseCode {
            matched: clause.matched,
            condition: self.optional(clause.condition.as_ref())?,
            action: match &clause.action {
                plan::MergeAction::Nothing => MergeActionCode::Nothing,
                plan::MergeAction::Delete => MergeActionCode::Delete,
                plan::MergeAction::Insert(values) => MergeActionCode::Insert(self.exprs(values)?),
                plan::MergeAction::Update(list) => MergeActionCode::Update(self.assignments(access, list)?),
            },
        })
    }

    fn conflict(&mut self, access: &TableAccess, action: &plan::OnConflict) -> Result<ConflictAction> {
        let table = access.table();
        let primary = table.primary_key.as_ref().map(|key| key.oid);
        let oid_of = |arbiter: &plan::Arbiter| {
            let oid = arbiter.as_ref().map_or(primary, |index| table.index(index.oid).map(|own| own.oid));
            oid.ok_or_else(|| SqlError::internal("ON CONFLICT names another table's index"))
        };
        let named: Option<Vec<_>> = action.arbiters.as_ref().map(|all| all.iter().map(oid_of).collect()).transpose()?;
        let is_arbiter = |oid| named.as_ref().is_none_or(|named| named.contains(&oid));
        let arbiters = access.unique_keys().filter(|key| match key {
            UniqueKey::Primary => primary.is_some_and(is_arbiter),
            UniqueKey::Index(at) => is_arbiter(access.indexes()[*at].index().oid),
        });
        let arbiters = arbiters.collect();
        let update = match &action.update {
            None => None,
            Some(update) => Some(ConflictUpdateCode {
                assignments: self.assignments(access, &update.assignments)?,
                filter: self.optional(update.filter.as_ref())?,
                reads_locator: update.reads_locator,
            }),
        };
        let exclusions = table.indexes.iter().filter(|index| index.is_exclusion() && is_arbiter(index.oid));
        let exclusions = exclusions.map(|index| Exclusion::new(table, index, &self.eval)).collect::<Result<_>>()?;
        Ok(ConflictAction { arbiters, exclusions, named, update })
    }
}
