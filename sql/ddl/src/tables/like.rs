//! `LIKE source INCLUDING …` in CREATE TABLE.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Column, Index, IndexColumn, Oid, Privilege, Relation, Table, class};
use alluvium_syntax::ast::{LikeOption, TableLike};

use crate::constraints::constraint::{ConstraintKind, NewConstraint, NewKey, constraint_oid};
use crate::constraints::not_null::NewNotNull;
use crate::sequence::{OwningColumn, SequenceSpec};
use crate::transaction::{DdlTransaction, qualified, undefined_relation};

/// LIKE clauses to apply once the new table has all its columns.
#[derive(Default)]
pub(crate) struct LikeClauses(Vec<(TableLike, Arc<Table>)>);

impl LikeClauses {
    /// Adds the columns of a source, with the properties that are asked for. Their NOT NULL constraints are always
    /// copied, and are appended to `not_nulls`.
    pub fn add_columns(
        &mut self,
        work: &mut DdlTransaction<'_>,
        table: &mut Table,
        like: TableLike,
        not_nulls: &mut Vec<NewNotNull>,
    ) -> Result<()> {
        let name = qualified(&like.source, work)?;
        if work.find_type(&name).is_some_and(|found| found.composite().is_some()) {
            return work.type_of_table(&like.source)?.1.into_iter().try_for_each(|own| {
                work.add_own_column(table, Column { collation: own.collation, ..Column::new(own.name, own.data_type) })
            });
        }
        let may_read = |work: &DdlTransaction<'_>, found: &Relation| {
            work.catalog.require_privilege(work.context.role, found.oid(), Privilege::Select)
        };
        let found = work.lock_relation_if(&name, TableLockMode::AccessShare, may_read)?;
        let source = match found.ok_or_else(|| undefined_relation(&name))? {
            Relation::Table(source) => source,
            Relation::View(source) => {
                return source.columns.iter().enumerate().try_for_each(|(at, (name, data_type))| {
                    let collation = source.collations.iter().find(|(of, _)| *of == at).map(|(_, oid)| *oid);
                    work.add_own_column(table, Column { collation, ..Column::new(name, *data_type) })
                });
            }
            other => {
                let message = format!("relation \"{}\" is invalid in LIKE clause", other.name());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        };
        for (_, column) in source.live_columns() {
            not_nulls.extend(column.not_null.iter().map(|original| NewNotNull {
                column: column.name.clone(),
                name: Some(original.name.clone()),
                no_inherit: original.no_inherit,
            }));
            let generated = column.generated.as_ref().filter(|_| like.includes(LikeOption::Generated));
            let generated = generated.map(|generated| generated.expression(Some(&source))).transpose()?;
            let mut copy = Column {
                default: column.default.clone().filter(|_| like.includes(LikeOption::Defaults)),
                generated: generated.as_ref().map(Definition::pending).transpose()?,
                is_virtual: column.is_virtual && generated.is_some(),
                collation: column.collation,
                tuning: alluvium_catalog::ColumnTuning {
                    storage: column.tuning.storage.filter(|_| like.includes(LikeOption::Storage)),
                    compression: column.tuning.compression.filter(|_| like.includes(LikeOption::Compression)),
                    ..Default::default()
                },
                ..Column::new(&column.name, column.data_type)
            };
            if let Some(identity) =
                work.catalog.column_identity(&source, column).filter(|_| like.includes(LikeOption::Identity))
                && let Some(sequence) = work.catalog.sequence(identity.sequence).cloned()
            {
                let spec = SequenceSpec {
                    start: Some(sequence.start),
                    increment: Some(sequence.increment),
                    min: Some(Some(sequence.min)),
                    max: Some(Some(sequence.max)),
                    cache: Some(sequence.cache),
                    cycle: Some(sequence.cycle),
                    ..SequenceSpec::default()
                };
                let position = table.column(&column.name).unwrap_or(table.columns.len());
                let owner = OwningColumn { name: &column.name, position };
                copy.identity = Some(work.new_identity(table, owner, column.data_type, identity.always, &spec)?);
                // A partition can have a default that the identity hides.
                copy.default = None;
            }
            copy.default.iter().try_for_each(|default| work.require_usable_types(default))?;
            work.add_own_column(table, copy)?;
        }
        self.0.push((like, source));
        Ok(())
    }

    /// Copies the comments on NOT NULL constraints, once the new table has these constraints.
    pub fn copy_not_null_comments(&self, work: &mut DdlTransaction<'_>, table: &Table) -> Result<()> {
        for (_, source) in self.0.iter().filter(|(like, _)| like.includes(LikeOption::Comments)) {
            for (_, original) in source.not_nulls() {
                let copy = constraint_oid(table, &original.name).expect("LIKE keeps the names of NOT NULL constraints");
                work.copy_comment(true, (class::CONSTRAINT, original.oid, 0), copy, 0)?;
            }
        }
        Ok(())
    }

    /// Adds CHECK constraints, indexes, statistics objects and comments.
    pub fn finish(&self, work: &mut DdlTransaction<'_>, table: &mut Table) -> Result<()> {
        for (like, source) in &self.0 {
            let comments = like.includes(LikeOption::Comments);
            if like.includes(LikeOption::Constraints) {
                for check in &source.checks {
                    let expr = Box::new(check.expression.expression(Some(source))?);
                    let is_private = source.inheritance.private_checks.contains(&check.oid);
                    let kind =
                        if is_private { ConstraintKind::PrivateCheck(expr) } else { ConstraintKind::Check(expr) };
                    work.attach_constraint(
                        table,
                        NewConstraint { name: Some(check.name.clone()), kind: kind.lapsed(check.not_enforced) },
                    )?;
                    let copied = table.checks.last().map_or(0, |check| check.oid);
                    work.copy_comment(comments, (class::CONSTRAINT, check.oid, 0), copied, 0)?;
                }
            }
            if like.includes(LikeOption::Indexes) {
                work.copy_indexes(table, source, comments)?;
            }
            for object in source.statistics_objects.iter().filter(|_| like.includes(LikeOption::Statistics)) {
                let copied = work.copied_statistics_object(table, source, object)?;
                work.copy_comment(comments, (class::STATISTICS, object.oid, 0), copied.oid, 0)?;
                table.statistics_objects.push(copied);
            }
            for (at, column) in source.live_columns() {
                let Some(copied) = table.column(&column.name) else { continue };
                let sub = |at: usize| at as i32 + 1;
                work.copy_comment(comments, (class::RELATION, source.oid, sub(at)), table.oid, sub(copied))?;
            }
        }
        Ok(())
    }
}

impl DdlTransaction<'_> {
    fn copy_comment(&mut self, wanted: bool, from: (Oid, Oid, i32), object: Oid, sub: i32) -> Result<()> {
        let text = self.catalog.comment(from.0, from.1, from.2).filter(|_| wanted).map(str::to_owned);
        text.map_or(Ok(()), |text| self.put(Object::Comment { class: from.0, object, sub, text }))
    }

    fn copy_indexes(&mut self, table: &mut Table, source: &Table, comments: bool) -> Result<()> {
        for oid in crate::indexes::order::oldest_first(source) {
            let Some(index) = source.index(oid) else {
                self.copy_primary_key(table, source)?;
                if let Some(copied) = table.primary_key.as_ref().map(|key| key.oid) {
                    self.copy_comment(comments, (class::RELATION, oid, 0), copied, 0)?;
                }
                continue;
            };
            if index.primary {
                crate::constraints::constraint::refuse_second_primary_key(table)?;
            }
            let copied =
                Index { tree: self.create_tree_in(table.oid)?.0.0, ..self.copied_index(table, source, index)? };
            self.copy_comment(comments, (class::RELATION, index.oid, 0), copied.oid, 0)?;
            table.indexes.push(Arc::new(copied));
        }
        self.store_by_primary_key(table)
    }

    fn copy_primary_key(&mut self, table: &mut Table, source: &Table) -> Result<()> {
        let key = source.primary_key.as_ref().expect("only the primary key has no index of its own");
        let names = |columns: &[usize]| columns.iter().map(|at| source.columns[*at].name.clone()).collect();
        let kind = ConstraintKind::PrimaryKey(NewKey {
            columns: names(&key.columns),
            include: names(&key.include),
            options: key.options.clone(),
            ..NewKey::default()
        });
        self.attach_constraint(table, NewConstraint { name: None, kind })
    }

    /// An index of `source` for a table with the same columns, under a new name. It has no tree of its own yet.
    pub fn copied_index(&mut self, table: &Table, source: &Table, index: &Index) -> Result<Index> {
        // Every column of the source is there, under its name.
        let position = |at: usize| table.column(&source.columns[at].name).unwrap_or(at);
        let column = |column: &IndexColumn| match column.expression() {
            Some(_) => *column,
            None => IndexColumn { column: position(column.column), ..*column },
        };
        let columns: Vec<IndexColumn> = index.columns.iter().map(column).collect();
        let include = index.include.iter().map(|at| position(*at)).collect();
        let names = crate::indexes::index::column_names(source, index);
        let suffix = if index.primary {
            "pkey"
        } else if index.is_exclusion() && !index.without_overlaps {
            "excl"
        } else if index.constraint {
            "key"
        } else {
            "idx"
        };
        let mut copied = Index {
            name: self.index_name(table, None, if index.primary { &[] } else { &names }, suffix)?,
            oid: self.allocate_oid_in(table.oid)?,
            constraint_oid: if index.constraint { self.allocate_oid_in(table.oid)? } else { 0 },
            table: table.oid,
            columns,
            include,
            valid: true,
            stage: Default::default(),
            ..Index::clone(index)
        };
        for definition in copied.expressions.iter_mut().map(|key| &mut key.definition) {
            *definition = self.define_over(&definition.expression(Some(source))?, table, None)?;
        }
        if let Some(predicate) = &mut copied.predicate {
            *predicate = self.define_condition(&predicate.expression(Some(source))?, table, "WHERE")?;
        }
        copied.expressions.iter_mut().for_each(|key| key.statistics_target = None);
        self.collate_index(table, &mut copied)?;
        Ok(copied)
    }
}
