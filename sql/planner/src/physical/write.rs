//! INSERT, UPDATE, DELETE: input rows in the shape that the executor's write operators expect.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{ForeignKey, Table, TriggerEvent};

use super::triggers::{changes_updated_rows, plan_triggers};
use super::{Physical, want};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Delete, Insert, Merge, MergeAction, Rel, Scan, Update};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::Demand;
use crate::paths::cost::{self, Estimate};
use crate::plan::{self, Expr, ForeignKeyLink, Node, RowCheck};
use crate::stored::needed_for_changes;

/// The kind of a DML statement, with the positions of the columns that its SET list assigns.
#[derive(Clone, Copy)]
pub(crate) enum Writes<'a> {
    Insert(&'a [usize]),
    Update(&'a [usize]),
    Delete,
    Merge(&'a [TriggerEvent], &'a [usize]),
}

impl<'a> Writes<'a> {
    /// The kinds of changes, and the columns that updates assign.
    fn events(self) -> (&'a [TriggerEvent], &'a [usize]) {
        match self {
            Writes::Insert([]) => (&[TriggerEvent::Insert], &[]),
            Writes::Insert(assigned) => (&[TriggerEvent::Insert, TriggerEvent::Update], assigned),
            Writes::Update(assigned) => (&[TriggerEvent::Update], assigned),
            Writes::Delete => (&[TriggerEvent::Delete], &[]),
            Writes::Merge(events, assigned) => (events, assigned),
        }
    }
}

impl Planner<'_> {
    pub(crate) fn plan_insert(&mut self, insert: &Insert) -> Result<Physical> {
        let mut wanted = Vec::new();
        insert.values.iter().for_each(|scalar| want(scalar, &mut wanted));
        self.keep_available(&insert.input, &mut wanted);
        let input = self.plan_rel(&insert.input, &Demand::all(&wanted))?;
        let values = self.lower_all(&insert.values, &input.layout)?;
        let width = insert.table.columns.len();
        let mut row: Vec<ColumnId> = (insert.row_first..insert.row_first + width).collect();
        let locator = insert.row_first + width;
        let on_conflict = match &insert.on_conflict {
            None => None,
            Some(conflict) => {
                let mut both = row.clone();
                both.extend(insert.excluded_first..insert.excluded_first + width);
                both.push(locator);
                let update = match &conflict.update {
                    None => None,
                    Some((assignments, filter)) => Some(plan::ConflictUpdate {
                        assignments: self.lower_assignments(assignments, &both)?,
                        filter: filter.as_ref().map(|filter| self.lower(filter, &both)).transpose()?,
                        reads_locator: assignments.iter().map(|(_, value)| value).chain(filter).any(|scalar| {
                            scalar.any(&|part| matches!(part, Scalar::Column { id, .. } if *id == locator))
                                || scalar.has_subquery()
                        }),
                    }),
                };
                Some(plan::OnConflict { arbiters: conflict.arbiters.clone(), update })
            }
        };
        let assigned = insert.on_conflict.iter().flat_map(|conflict| &conflict.update);
        let assigned: Vec<usize> =
            assigned.flat_map(|(assignments, _)| assignments.iter().map(|(at, _)| *at)).collect();
        let mut target = self.result_relation(&insert.table, false, &insert.checks, &row, Writes::Insert(&assigned))?;
        row.extend(insert.on_conflict.as_ref().map(|conflict| conflict.updated));
        row.push(insert.row_first + width);
        target.returned_locator = returned_locator(insert.returning.as_deref(), &row, insert.row_first + width);
        row.extend(old_row(insert.old_first, &insert.table));
        let (returning, layout) = self.lower_returning(insert.returning.as_deref(), &row)?;
        let estimate = Estimate::of(&input.plan);
        let node = Node::Insert(Box::new(plan::Insert { target, input: input.plan, values, on_conflict, returning }));
        Ok(self.written(node, layout, estimate))
    }

    pub(crate) fn plan_update(&mut self, update: &Update) -> Result<Physical> {
        let mut others = Vec::new();
        update.recheck.iter().for_each(|scalar| want(scalar, &mut others));
        update.assignments.iter().for_each(|(_, scalar)| want(scalar, &mut others));
        update.returning.iter().flatten().for_each(|(_, scalar)| want(scalar, &mut others));
        self.keep_available(&update.input, &mut others);
        let mut read = others.clone();
        update.checks.iter().for_each(|(_, scalar)| want(scalar, &mut read));
        if update.old_first.is_some() {
            read.extend(update.target.columns());
        }
        let unread = self.mark_unread(&update.target, &update.input, &read);
        let output = target_layout(&update.target, 0..update.target.table.columns.len(), others);
        let input = self.arranged(&update.input, &output)?;
        let recheck = self.lower_recheck(&update.recheck, &output)?;
        let assignments = self.lower_assignments(&update.assignments, &output)?;
        let row: Vec<ColumnId> = update.target.columns().collect();
        let assigned: Vec<usize> = assignments.iter().map(|(position, _)| *position).collect();
        let mut target = self.result_relation(
            &update.target.table,
            update.target.inherit,
            &update.checks,
            &row,
            Writes::Update(&assigned),
        )?;
        target.returned_locator = returned_locator(update.returning.as_deref(), &output, update.target.key());
        let returned: Vec<_> = output.into_iter().chain(old_row(update.old_first, &update.target.table)).collect();
        let (returning, layout) = self.lower_returning(update.returning.as_deref(), &returned)?;
        let estimate = Estimate::of(&input);
        let node = Node::Update(Box::new(plan::Update { target, input, recheck, unread, assignments, returning }));
        Ok(self.written(node, layout, estimate))
    }

    pub(crate) fn plan_delete(&mut self, delete: &Delete) -> Result<Physical> {
        let mut others = Vec::new();
        delete.recheck.iter().for_each(|scalar| want(scalar, &mut others));
        delete.returning.iter().flatten().for_each(|(_, scalar)| want(scalar, &mut others));
        self.keep_available(&delete.input, &mut others);
        let table = delete.target.table.clone();
        let needed = |position: &usize| {
            needed_for_changes(&table, *position, &self.context.eval)
                || others.contains(&(delete.target.first + position))
        };
        let columns: Vec<usize> = (0..table.columns.len()).filter(needed).collect();
        let output = target_layout(&delete.target, columns.iter().copied(), others);
        let input = self.arranged(&delete.input, &output)?;
        let recheck = self.lower_recheck(&delete.recheck, &output)?;
        let (returning, layout) = self.lower_returning(delete.returning.as_deref(), &output)?;
        let estimate = Estimate::of(&input);
        let target = self.result_relation(&table, delete.target.inherit, &[], &[], Writes::Delete)?;
        let node = Node::Delete(Box::new(plan::Delete { target, columns, input, recheck, returning }));
        Ok(self.written(node, layout, estimate))
    }

    pub(crate) fn plan_merge(&mut self, merge: &Merge) -> Result<Physical> {
        let mut others = Vec::new();
        merge.recheck.iter().for_each(|scalar| want(scalar, &mut others));
        for clause in &merge.clauses {
            clause.condition.iter().for_each(|scalar| want(scalar, &mut others));
            match &clause.action {
                MergeAction::Nothing | MergeAction::Delete => {}
                MergeAction::Update(list) => list.iter().for_each(|(_, scalar)| want(scalar, &mut others)),
                MergeAction::Insert(values) => values.iter().for_each(|scalar| want(scalar, &mut others)),
            }
        }
        merge.returning.iter().flatten().for_each(|(_, scalar)| want(scalar, &mut others));
        self.keep_available(&merge.input, &mut others);
        let table = merge.target.table.clone();
        let output = target_layout(&merge.target, 0..table.columns.len(), others);
        let input = self.arranged(&merge.input, &output)?;
        let mut clauses = Vec::with_capacity(merge.clauses.len());
        for clause in &merge.clauses {
            clauses.push(plan::MergeClause {
                matched: clause.matched,
                condition: clause.condition.as_ref().map(|scalar| self.lower(scalar, &output)).transpose()?,
                action: match &clause.action {
                    MergeAction::Nothing => plan::MergeAction::Nothing,
                    MergeAction::Delete => plan::MergeAction::Delete,
                    MergeAction::Update(list) => plan::MergeAction::Update(self.lower_assignments(list, &output)?),
                    MergeAction::Insert(values) => plan::MergeAction::Insert(self.lower_all(values, &output)?),
                },
            });
        }
        let (events, assigned) = merge_events(merge);
        let row: Vec<ColumnId> = merge.target.columns().collect();
        let estimate = Estimate::of(&input);
        let returned: Vec<_> =
            output.iter().copied().chain([merge.action]).chain(old_row(merge.old_first, &table)).collect();
        let (returning, layout) = self.lower_returning(merge.returning.as_deref(), &returned)?;
        let writes = Writes::Merge(&events, &assigned);
        let mut target = self.result_relation(&table, merge.target.inherit, &merge.checks, &row, writes)?;
        target.returned_locator = returned_locator(merge.returning.as_deref(), &output, merge.target.key());
        let node = Node::Merge(Box::new(plan::Merge {
            alias: Arc::from(merge.target.alias.as_str()),
            input,
            recheck: self.lower_recheck(&merge.recheck, &output)?,
            clauses,
            by_source: merge.by_source,
            returning,
            target,
        }));
        Ok(self.written(node, layout, estimate))
    }

    /// Plans the constraints and triggers of the table that a statement writes. Descendants are covered if the table is
    /// partitioned or `inherit` is set.
    fn result_relation(
        &mut self,
        table: &Arc<Table>,
        inherit: bool,
        checks: &[(RowCheck, Scalar)],
        row: &[ColumnId],
        writes: Writes<'_>,
    ) -> Result<plan::ResultRelation> {
        let (events, assigned) = writes.events();
        Ok(plan::ResultRelation {
            members: self.members(table, inherit, events, assigned),
            ..self.own_relation(table, checks, row, writes)?
        })
    }

    /// Plans the constraints and triggers of a single table. `checks` read the columns `row`.
    pub(crate) fn own_relation(
        &mut self,
        table: &Arc<Table>,
        checks: &[(RowCheck, Scalar)],
        row: &[ColumnId],
        writes: Writes<'_>,
    ) -> Result<plan::ResultRelation> {
        // Columns that get values and columns that lose them; `None` is all.
        let (written, removed) = match writes {
            Writes::Insert(assigned) => (None, Some(assigned)),
            Writes::Update(assigned) => (Some(assigned), Some(assigned)),
            Writes::Delete => (Some(&[][..]), None),
            Writes::Merge(..) => (None, None),
        };
        let (events, assigned) = writes.events();
        let triggers = plan_triggers(table, events, assigned, self.context)?;
        let (written, removed) = if changes_updated_rows(table, &triggers) { (None, None) } else { (written, removed) };
        let mut references = self.references(table, written)?;
        let mut referenced = self.referenced(table, removed)?;
        for links in [&mut references, &mut referenced] {
            let session = self.context.eval.caller()?;
            links.retain(|link| table.enforces_key(&link.constraint, session.is_replica_session()));
        }
        let checks = checks.iter().map(|(kind, check)| Ok((kind.clone(), self.lower(check, row)?)));
        Ok(plan::ResultRelation {
            checks: checks.collect::<Result<_>>()?,
            references,
            referenced,
            triggers,
            bounds: crate::partition_levels(table, self.context)?,
            members: None,
            returned_locator: None,
            table: Arc::clone(table),
        })
    }

    /// Finds the unread columns of a table whose rows are changed or locked. A column is unread if it is not in
    /// `others`, and neither `input` nor an index reads it. Scans do not fetch the long values of these columns.
    pub(crate) fn mark_unread(&mut self, target: &Scan, input: &Rel, others: &[ColumnId]) -> Vec<usize> {
        let table = &target.table;
        if table.out_of_line.is_none() || target.inherit {
            return Vec::new();
        }
        let mut read: ColumnSet = others.iter().copied().collect();
        input.for_each_scalar_deep(&mut |scalar| read.add(scalar));
        let unread: Vec<usize> = table
            .live_columns()
            .filter(|(position, column)| column.may_be_long() && !read.contains(target.first + position))
            .map(|(position, _)| position)
            .filter(|position| !needed_for_changes(table, *position, &self.context.eval))
            .collect();
        unread.iter().for_each(|position| self.unread.insert(target.first + position));
        unread
    }

    /// Returns the foreign keys of a table. If `assigned` is given, only the foreign keys on those columns are
    /// returned.
    fn references(&self, table: &Arc<Table>, assigned: Option<&[usize]>) -> Result<Vec<ForeignKeyLink>> {
        let keys = table.foreign_keys.iter().filter(|key| may_change(table, assigned, &key.columns));
        keys.map(|key| {
            let parent = self.context.catalog.table(key.parent).ok_or_else(|| no_parent(key))?;
            Ok(ForeignKeyLink::new(key, table, parent))
        })
        .collect()
    }

    /// Returns the foreign keys that reference a table. If `assigned` is given, only the foreign keys that reference
    /// those columns are returned.
    pub(crate) fn referenced(&self, table: &Arc<Table>, assigned: Option<&[usize]>) -> Result<Vec<ForeignKeyLink>> {
        let mut links = Vec::new();
        for (child, key) in self.context.catalog.references_into(table) {
            if key.parent != table.oid {
                let parent = self.context.catalog.table(key.parent).ok_or_else(|| no_parent(key))?;
                links
                    .push(ForeignKeyLink { partition: Some(table.clone()), ..ForeignKeyLink::new(key, child, parent) });
            } else if may_change(table, assigned, &key.parent_columns) {
                links.push(ForeignKeyLink::new(key, child, table));
            }
        }
        Ok(links)
    }

    fn written(&self, node: Node, layout: Vec<ColumnId>, input: Estimate) -> Physical {
        let rows = if layout.is_empty() { 0.0 } else { input.rows };
        self.physical(node, layout, rows, input.startup, input.total + input.rows * cost::ROW)
    }

    fn lower_assignments(
        &mut self,
        assignments: &[(usize, Scalar)],
        layout: &[ColumnId],
    ) -> Result<Vec<(usize, Expr)>> {
        assignments.iter().map(|(position, value)| Ok((*position, self.lower(value, layout)?))).collect()
    }

    /// RETURNING expressions, and the ids of what they give.
    fn lower_returning(
        &mut self,
        returning: Option<&[(ColumnId, Scalar)]>,
        layout: &[ColumnId],
    ) -> Result<(Option<Vec<Expr>>, Vec<ColumnId>)> {
        let Some(returning) = returning else { return Ok((None, Vec::new())) };
        let exprs = returning.iter().map(|(_, expr)| self.lower(expr, layout)).collect::<Result<_>>()?;
        Ok((Some(exprs), returning.iter().map(|(id, _)| *id).collect()))
    }
}

/// The place of the column `key` in `layout`, if RETURNING reads it.
fn returned_locator(returning: Option<&[(ColumnId, Scalar)]>, layout: &[ColumnId], key: ColumnId) -> Option<usize> {
    let mut read = Vec::new();
    returning?.iter().for_each(|(_, scalar)| want(scalar, &mut read));
    layout.iter().position(|id| *id == key).filter(|_| read.contains(&key))
}

/// The columns of the old row, which the executor puts behind all else that RETURNING reads.
fn old_row(first: Option<ColumnId>, table: &Table) -> std::ops::Range<ColumnId> {
    first.map_or(0..0, |first| first..first + table.columns.len())
}

/// The kinds of changes that a MERGE may make, and the columns that its updates assign.
fn merge_events(merge: &Merge) -> (Vec<TriggerEvent>, Vec<usize>) {
    let mut found = Vec::new();
    let mut assigned = Vec::new();
    for clause in &merge.clauses {
        match &clause.action {
            MergeAction::Nothing => {}
            MergeAction::Insert(_) => found.push(TriggerEvent::Insert),
            MergeAction::Delete => found.push(TriggerEvent::Delete),
            MergeAction::Update(list) => {
                found.push(TriggerEvent::Update);
                assigned.extend(list.iter().map(|(position, _)| *position));
            }
        }
    }
    let events = [TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete];
    (events.into_iter().filter(|event| found.contains(event)).collect(), assigned)
}

/// Returns whether assigning the columns `assigned` may change one of `columns`. `None` means that all columns are
/// written.
fn may_change(table: &Table, assigned: Option<&[usize]>, columns: &[usize]) -> bool {
    let is_generated = |at: &usize| table.columns[*at].generated.is_some();
    assigned.is_none_or(|list| !list.is_empty() && columns.iter().any(|at| list.contains(at) || is_generated(at)))
}

fn no_parent(key: &ForeignKey) -> SqlError {
    SqlError::internal(format!("foreign key {} refers to table {}, which does not exist", key.name, key.parent))
}

/// Columns of the target by position, its key, then the others.
fn target_layout(target: &Scan, columns: impl Iterator<Item = usize>, others: Vec<ColumnId>) -> Vec<ColumnId> {
    let mut output: Vec<ColumnId> = columns.map(|position| target.first + position).collect();
    output.push(target.key());
    for id in others {
        if !output.contains(&id) {
            output.push(id);
        }
    }
    output
}
