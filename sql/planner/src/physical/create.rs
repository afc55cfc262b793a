//! The operator of each [`Step`] of a path.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};

use super::Physical;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Cte, Precheck, Rel, SetCall, WindowCall, WindowFunction};
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::paths::hierarchy::RuntimePruning;
use crate::paths::locked_columns;
use crate::paths::path::{Grouping, Path, PathRef, Step};
use crate::plan::{self, Node, Plan, ProjectSetItem};

/// An operator and its output columns.
pub(super) type Operator = (Node, Vec<ColumnId>);

/// A description of how the parent operator reads a path's rows, used to choose between the row engine and the columnar
/// engine.
#[derive(Clone, Copy)]
pub(super) struct Consumer {
    /// The estimated fraction of the rows that the parent reads, if the parent may stop early.
    pub share: Option<f64>,
    /// Whether the parent relies on the path's order.
    pub needs_order: bool,
}

impl Consumer {
    /// All rows in any order.
    pub const ALL: Self = Self { share: None, needs_order: false };

    pub fn with_order(self, needs_order: bool) -> Self {
        Self { needs_order, ..self }
    }

    /// Returns how an operator consumes its input, for an operator that streams a sorted input and reads an unsorted
    /// input completely.
    fn if_sorted(self, is_sorted: bool) -> Self {
        if is_sorted { self.with_order(true) } else { Self::ALL }
    }
}

impl Planner<'_> {
    /// Converts a path to a physical plan.
    pub(super) fn create_plan(&mut self, path: &Path<'_>, consumer: Consumer) -> Result<Physical> {
        alluvium_base::supervision::descend()?;
        let consumer = consumer.with_order(consumer.needs_order && path.sorted_keys > 0);
        let (node, layout) = match &path.step {
            Step::Subtree { rel, demand, input } => {
                return self.choose_engine(rel, &demand.borrowed(), input, consumer);
            }
            Step::Rewritten { rel, demand } => return self.plan_cheapest(rel, &demand.borrowed()),
            Step::Write(planned) => return Ok(Physical::clone(planned)),
            Step::Scan { target, access } => {
                return self.create_scan_plan(access, &target.scan, &target.predicates, &target.columns);
            }
            Step::Join { kind, left, right, method, filter } => {
                return self.create_join(*kind, [left, right], method, filter, path.estimate, consumer);
            }
            Step::Sort { input, keys, presorted, .. } if *presorted == keys.len() => {
                return self.create_plan(input, consumer.with_order(true));
            }
            Step::Sort { input, keys, presorted, top } => {
                self.create_sort(input, keys, *presorted, top.as_ref(), consumer)
            }
            Step::Source { rel, predicates, read } => self.create_source(rel, predicates, read),
            Step::Empty { columns } => Ok((Node::Values { rows: Vec::new() }, columns.clone())),
            Step::Member { input, exprs } => self.create_member(input, exprs),
            Step::Filter { input, predicates } => self.create_filter(input, predicates, consumer),
            Step::OneTimeFilter { input, conditions } => {
                self.create_plan(input, consumer).and_then(|input| self.create_one_time_filter(input, conditions))
            }
            Step::Precheck { input, precheck } => self.create_precheck(input, precheck, consumer),
            Step::Project { input, exprs, columns } => self.create_project(input, exprs, columns, consumer),
            Step::ProjectSet { input, sets, passed } => self.create_project_set(input, sets, passed, consumer),
            Step::Memoize { input, keys, is_volatile } => self.create_memoize(input, keys, *is_volatile),
            Step::Limit { input, share, limit, offset, ties } => {
                let share = limit.map(|_| *share).or(consumer.share);
                self.create_limit(input, [*limit, *offset], ties, Consumer { share, ..consumer })
            }
            Step::Aggregate { input, grouping, presorted } => {
                self.create_aggregate(input, grouping, *presorted, consumer)
            }
            Step::Window { input, calls, is_presorted, run_condition } => {
                self.create_window(input, calls, *is_presorted, run_condition.as_ref(), consumer)
            }
            Step::HashDistinct { input, columns } => self
                .create_arranged(input, columns, consumer)
                .map(|input| (Node::Distinct { input: Box::new(input), on: None }, columns.clone())),
            Step::DistinctOn { input, keys } => self.create_distinct_on(input, keys, consumer),
            Step::Append { inputs, columns, merged_by, pruning } => {
                self.create_append(inputs, columns, merged_by, pruning.as_deref(), consumer)
            }
            Step::SetOperation { rel, left, right } => self.create_set_operation(rel, left, right, consumer),
            Step::With { ctes, input } => self.create_with(ctes, input, consumer),
            Step::Lock { rel, input, read } => self.create_lock(rel, input, read, consumer),
        }?;
        Ok(self.estimated(node, layout, path.estimate))
    }

    /// The plan of an input, and its columns.
    pub(super) fn create_input(&mut self, path: &Path<'_>, consumer: Consumer) -> Result<(Box<Plan>, Vec<ColumnId>)> {
        self.create_plan(path, consumer).map(|input| (Box::new(input.plan), input.layout))
    }

    fn create_arranged(&mut self, path: &Path<'_>, columns: &[ColumnId], consumer: Consumer) -> Result<Plan> {
        let input = self.create_plan(path, consumer)?;
        self.arrange(input, columns)
    }

    fn create_source(&mut self, rel: &Rel, predicates: &[Scalar], read: &ColumnSet) -> Result<Operator> {
        Ok(match rel {
            Rel::Values { rows, columns } => {
                let rows = rows.iter().map(|row| self.lower_all(row, &[])).collect::<Result<_>>()?;
                (Node::Values { rows }, columns.clone())
            }
            Rel::System { view, columns, .. } => {
                let (positions, layout): (Vec<usize>, Vec<ColumnId>) =
                    columns.iter().copied().enumerate().filter(|(_, id)| read.contains(*id)).unzip();
                (
                    Node::SystemScan { view, columns: positions, filter: self.lower_conjunction(predicates, &layout)? },
                    layout,
                )
            }
            Rel::Function { function, args, ordinality, columns, .. } => {
                let args = self.lower_all(args, &[])?;
                (Node::FunctionScan { function: function.clone(), args, ordinality: *ordinality }, columns.clone())
            }
            Rel::Cte { id, columns, .. } => (Node::CteScan { id: *id }, columns.clone()),
            _ => return Err(SqlError::internal("not a relation without inputs")),
        })
    }

    fn create_member(&mut self, input: &Path<'_>, exprs: &[(ColumnId, Scalar)]) -> Result<Operator> {
        let (input, layout) = self.create_input(input, Consumer::ALL)?;
        let (columns, exprs): (Vec<ColumnId>, Vec<Scalar>) = exprs.iter().cloned().unzip();
        let is_column = |(expr, own): (&Scalar, &ColumnId)| matches!(expr, Scalar::Column { id, .. } if id == own);
        if exprs.len() == layout.len() && exprs.iter().zip(&layout).all(is_column) {
            return Ok((input.node, columns));
        }
        let exprs = self.without_shared_values(|planner| planner.lower_all(&exprs, &layout))?;
        Ok((Node::Project { input, exprs }, columns))
    }

    fn create_filter(&mut self, input: &Path<'_>, predicates: &[Scalar], consumer: Consumer) -> Result<Operator> {
        let (input, layout) = self.create_input(input, consumer)?;
        let predicate = self.lower_conjunction(predicates, &layout)?;
        let predicate = predicate.ok_or_else(|| SqlError::internal("a filter without predicates"))?;
        Ok((Node::Filter { input, predicate }, layout))
    }

    /// Puts a one-time filter above a plan.
    pub(super) fn create_one_time_filter(&mut self, input: Physical, conditions: &[Scalar]) -> Result<Operator> {
        let conditions = self.lower_all(conditions, &[])?;
        Ok((Node::OneTimeFilter { input: Box::new(input.plan), conditions }, input.layout))
    }

    fn create_precheck(&mut self, input: &Path<'_>, precheck: &Precheck, consumer: Consumer) -> Result<Operator> {
        let operands = self.lower_all(&precheck.operands, &[])?;
        self.outer.push(precheck.columns.clone());
        let input = self.create_input(input, consumer);
        let probe = precheck.probe.as_deref().map(|probe| self.by_rows(|planner| planner.any_output(probe)));
        self.outer.pop();
        let (input, layout) = input?;
        Ok((Node::Precheck { input, operands, probe: probe.transpose()?.map(Arc::new) }, layout))
    }

    fn create_project(
        &mut self,
        input: &Path<'_>,
        exprs: &[(ColumnId, Scalar)],
        columns: &[ColumnId],
        consumer: Consumer,
    ) -> Result<Operator> {
        let (input, layout) = self.create_input(input, consumer)?;
        let mut output = Vec::with_capacity(columns.len());
        let mut lowered = Vec::with_capacity(columns.len());
        for id in columns {
            lowered.push(match exprs.iter().find(|(column, _)| column == id) {
                Some((_, expr)) => self.without_shared_values(|planner| planner.lower(expr, &layout))?,
                None if layout.contains(id) => self.lower(&self.columns.scalar(*id), &layout)?,
                None => continue,
            });
            output.push(*id);
        }
        Ok((Node::Project { input, exprs: lowered }, output))
    }

    fn create_project_set(
        &mut self,
        input: &Path<'_>,
        sets: &[SetCall],
        passed: &[ColumnId],
        consumer: Consumer,
    ) -> Result<Operator> {
        let (input, layout) = self.create_input(input, consumer)?;
        let mut exprs = Vec::with_capacity(passed.len() + sets.len());
        for id in passed {
            exprs.push(ProjectSetItem::Scalar(self.lower(&self.columns.scalar(*id), &layout)?));
        }
        for set in sets {
            let args = self.without_shared_values(|planner| planner.lower_all(&set.args, &layout))?;
            exprs.push(ProjectSetItem::Set { function: set.function.clone(), args, row_type: set.row_type.clone() });
        }
        Ok((
            Node::ProjectSet { input, exprs },
            passed.iter().copied().chain(sets.iter().map(|set| set.column)).collect(),
        ))
    }

    fn create_memoize(&mut self, input: &Path<'_>, keys: &ColumnSet, is_volatile: bool) -> Result<Operator> {
        let (input, layout) = self.create_input(input, Consumer::ALL)?;
        let keys = self.outer.iter().flatten().filter(|id| keys.contains(**id));
        let keys: Vec<Scalar> = keys.map(|id| self.columns.scalar(*id)).collect();
        Ok((Node::Memoize { input, keys: self.lower_all(&keys, &[])?, is_volatile }, layout))
    }

    fn create_sort(
        &mut self,
        input: &Path<'_>,
        keys: &[Order],
        presorted: usize,
        top: Option<&Scalar>,
        consumer: Consumer,
    ) -> Result<Operator> {
        let (input, layout) = self.create_input(input, consumer.if_sorted(presorted > 0))?;
        let keys = self.lower_order(keys, &layout)?;
        let limit = top.map(|top| self.lower(top, &[])).transpose()?;
        match presorted {
            0 => Ok((Node::Sort { input, keys, limit }, layout)),
            _ => Ok((Node::IncrementalSort { input, keys, presorted, limit }, layout)),
        }
    }

    fn create_limit(
        &mut self,
        input: &Path<'_>,
        bounds: [Option<&Scalar>; 2],
        ties: &[Order],
        consumer: Consumer,
    ) -> Result<Operator> {
        let (input, layout) = self.create_input(input, consumer)?;
        let [limit, offset] = bounds.map(|bound| bound.map(|bound| self.lower(bound, &[])).transpose());
        Ok((Node::Limit { input, limit: limit?, offset: offset?, ties: self.lower_order(ties, &layout)? }, layout))
    }

    fn create_aggregate(
        &mut self,
        input: &Path<'_>,
        grouping: &Grouping<'_>,
        presorted: usize,
        consumer: Consumer,
    ) -> Result<Operator> {
        let (input, layout) = self.create_input(input, consumer.if_sorted(presorted > 0))?;
        let keys = grouping.keys.iter().map(|(_, key)| self.lower(key, &layout)).collect::<Result<_>>()?;
        let aggregates = grouping.aggregates.iter().map(|(_, call)| self.lower_aggregate(call, &layout));
        let aggregates = aggregates.collect::<Result<_>>()?;
        let output = grouping.keys.iter().map(|(id, _)| *id).chain(grouping.aggregates.iter().map(|(id, _)| *id));
        let node = match presorted {
            0 => Node::Aggregate { input, keys, aggregates, sets: grouping.sets.map(<[_]>::to_vec) },
            _ => Node::GroupAggregate { input, keys, aggregates, presorted },
        };
        Ok((node, output.collect()))
    }

    fn create_window(
        &mut self,
        input: &Path<'_>,
        calls: &[(ColumnId, WindowCall)],
        is_presorted: bool,
        run_condition: Option<&Scalar>,
        consumer: Consumer,
    ) -> Result<Operator> {
        let (input, mut layout) = self.create_input(input, consumer.if_sorted(is_presorted))?;
        let mut lowered = Vec::with_capacity(calls.len());
        for (_, call) in calls {
            lowered.push(plan::WindowCall {
                function: match &call.function {
                    WindowFunction::Plain(plain) => plain.clone(),
                    WindowFunction::Aggregate(aggregate) => {
                        plan::WindowFunction::Aggregate(self.lower_aggregate(aggregate, &layout)?)
                    }
                },
                args: self.lower_all(&call.args, &layout)?,
                partition_by: self.lower_all(&call.partition_by, &layout)?,
                order_by: self.lower_order(&call.order_by, &layout)?,
                frame: call.frame.try_map(&mut |scalar| self.lower(scalar, &layout))?,
                data_type: call.data_type,
            });
        }
        layout.extend(calls.iter().map(|(id, _)| *id));
        let run_condition = run_condition.map(|condition| self.lower(condition, &layout)).transpose()?;
        match is_presorted {
            true => Ok((Node::SortedWindow { input, calls: lowered, run_condition }, layout)),
            false => Ok((Node::Window { input, calls: lowered }, layout)),
        }
    }

    fn create_distinct_on(&mut self, input: &Path<'_>, keys: &[Scalar], consumer: Consumer) -> Result<Operator> {
        // The input ends in its own ORDER BY, which every plan of it keeps.
        let (input, layout) = self.create_input(input, consumer.with_order(false))?;
        Ok((Node::Distinct { input, on: Some(self.lower_all(keys, &layout)?) }, layout))
    }

    fn create_append(
        &mut self,
        inputs: &[(PathRef<'_>, Vec<ColumnId>)],
        columns: &[ColumnId],
        merged_by: &[Order],
        pruning: Option<&RuntimePruning>,
        consumer: Consumer,
    ) -> Result<Operator> {
        let inputs =
            inputs.iter().map(|(input, own)| self.create_arranged(input, own, consumer)).collect::<Result<_>>()?;
        let pruning = pruning.map(|pruning| self.lower_pruning(pruning)).transpose()?;
        Ok((Node::Append { inputs, pruning, order: self.lower_order(merged_by, columns)? }, columns.to_vec()))
    }

    fn create_set_operation(
        &mut self,
        rel: &Rel,
        left: &Path<'_>,
        right: &Path<'_>,
        consumer: Consumer,
    ) -> Result<Operator> {
        let Rel::SetOp { operation, all, left_columns, right_columns, columns, .. } = rel else {
            return Err(SqlError::internal("not a set operation"));
        };
        let left = Box::new(self.create_arranged(left, left_columns, consumer)?);
        let right = Box::new(self.create_arranged(right, right_columns, Consumer::ALL)?);
        Ok((Node::SetOp { operation: *operation, all: *all, left, right }, columns.clone()))
    }

    fn create_with(
        &mut self,
        ctes: &[(&Cte, PathRef<'_>, Option<PathRef<'_>>)],
        input: &Path<'_>,
        consumer: Consumer,
    ) -> Result<Operator> {
        let mut planned = Vec::with_capacity(ctes.len());
        for (cte, query, term) in ctes {
            let plan = self.create_arranged(query, &cte.output, Consumer::ALL)?;
            let mut recursive = None;
            if let (Some(term), Some((_, output, all))) = (term, &cte.recursive) {
                recursive = Some((self.by_rows(|planner| planner.create_arranged(term, output, Consumer::ALL))?, *all));
            }
            planned.push(plan::Cte { id: cte.id, name: cte.name.clone(), plan, recursive });
        }
        let (input, layout) = self.create_input(input, consumer)?;
        Ok((Node::With { ctes: planned, input }, layout))
    }

    fn create_lock(&mut self, rel: &Rel, path: &Path<'_>, read: &[ColumnId], consumer: Consumer) -> Result<Operator> {
        let Rel::Lock { input, targets, recheck, wait } = rel else { return Err(SqlError::internal("not a lock")) };
        let mut locked = Vec::with_capacity(targets.len());
        let mut columns_at = 0;
        for target in targets {
            let table = target.scan.table.clone();
            let mode = target.mode;
            let key_at = columns_at + table.live_columns().count();
            let unread = self.mark_unread(&target.scan, input, read);
            let members = self.members(&table, target.scan.inherit, &[], &[]);
            locked.push(plan::LockTarget { members, table, columns_at, key_at, mode, unread });
            columns_at = key_at + 1;
        }
        let output = locked_columns(targets, read);
        let input = Box::new(self.create_arranged(path, &output, consumer)?);
        let recheck = self.lower_recheck(recheck, &output)?;
        Ok((Node::LockRows { input, targets: locked, recheck, wait: *wait }, output))
    }
}
