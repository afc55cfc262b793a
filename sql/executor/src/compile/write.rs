//! Compilation of INSERT, UPDATE, DELETE and MERGE.

use std::sync::Arc;

use super::Compiler;
use crate::catalog::stored::Definition;
use crate::error::{Result, SqlError};
use crate::executor::RowWriter;
use crate::executor::hierarchy::{Members, PartitionLevel};
use crate::executor::operators::{
    Command, ConflictAction, ConflictUpdateCode, DeleteCode, Factory, InsertCode, MergeActionCode, MergeClauseCode,
    MergeCode, ModifyCode, UpdateCode,
};
use crate::executor::row_writer::Assignments;
use crate::functions::Volatility;
use crate::plan::{self, Expr, Plan, ResultRelation};
use crate::store::TableLockMode;
use crate::table::{TableAccess, UniqueKey};

impl Compiler {
    pub(super) fn writer(&mut self, relation: &ResultRelation) -> Result<RowWriter> {
        let table = &relation.table;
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
            many: !matches!(insert.input.node, plan::Node::Values { .. }),
        };
        self.modify(command, &insert.target, &insert.input, insert.returning.as_deref(), main)
    }

    pub(super) fn update(&mut self, update: &plan::Update, main: bool) -> Result<Arc<dyn Factory>> {
        let access = self.access(&update.target.table);
        let command = UpdateCode {
            assignments: self.assignments(&access, &update.assignments)?,
            recheck: self.optional(update.recheck.as_ref())?,
            decoders: access.codec().all_decoders(&update.unread),
        };
        self.modify(command, &update.target, &update.input, update.returning.as_deref(), main)
    }

    pub(super) fn delete(&mut self, delete: &plan::Delete, main: bool) -> Result<Arc<dyn Factory>> {
        let command = DeleteCode {
            recheck: self.optional(delete.recheck.as_ref())?,
            decoders: self.access(&delete.target.table).codec().decoders(&delete.columns, &[]),
        };
        self.modify(command, &delete.target, &delete.input, delete.returning.as_deref(), main)
    }

    pub(super) fn merge(&mut self, merge: &plan::Merge, main: bool) -> Result<Arc<dyn Factory>> {
        let access = self.access(&merge.target.table);
        let command = MergeCode {
            recheck: self.optional(merge.recheck.as_ref())?,
            decoders: access.codec().all_decoders(&[]),
            by_source: merge.by_source,
            clauses: merge.clauses.iter().map(|clause| self.merge_clause(&access, clause)).collect::<Result<_>>()?,
        };
        self.modify(command, &merge.target, &merge.input, merge.returning.as_deref(), main)
    }

    fn modify(
        &mut self,
        command: impl Command,
        target: &ResultRelation,
        input: &Plan,
        returning: Option<&[Expr]>,
        main: bool,
    ) -> Result<Arc<dyn Factory>> {
        let returning = returning.map(|exprs| self.exprs(exprs)).transpose()?;
        Ok(Arc::new(ModifyCode { command, writer: self.writer(target)?, input: self.boxed(input)?, returning, main }))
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
        let arbiters = match &action.arbiter {
            None => access.unique_keys().collect(),
            Some(None) => vec![UniqueKey::Primary],
            Some(Some(index)) if index.is_exclusion() => Vec::new(),
            Some(Some(index)) => {
                let position = access.indexes().iter().position(|known| known.index().oid == index.oid);
                let position = position.ok_or_else(|| SqlError::internal("ON CONFLICT names another table's index"))?;
                vec![UniqueKey::Index(position)]
            }
        };
        let update = match &action.update {
            None => None,
            Some(update) => Some(ConflictUpdateCode {
                assignments: self.assignments(access, &update.assignments)?,
                filter: self.optional(update.filter.as_ref())?,
            }),
        };
        let is_arbiter =
            |oid| action.arbiter.as_ref().is_none_or(|named| named.as_ref().is_some_and(|index| index.oid == oid));
        let exclusions = access.table().indexes.iter().filter(|index| index.is_exclusion() && is_arbiter(index.oid));
        let exclusions = exclusions.map(|index| crate::table::Exclusion::new(access.table(), index, &self.eval));
        let primary = access.table().primary_key.as_ref().map(|key| key.oid);
        let index = action.arbiter.as_ref().and_then(|index| index.as_ref().map_or(primary, |index| Some(index.oid)));
        Ok(ConflictAction { arbiters, exclusions: exclusions.collect::<Result<_>>()?, index, update })
    }
}
