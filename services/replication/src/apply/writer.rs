//! [`TableWriter`]: applies the row changes of one table with prepared statements, so that they take every step of a row write.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_decoding::protocol::Value;
use alluvium_executor::Source;
use alluvium_session::{CachedPlan, Prepared, Runner};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row, text};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;

use super::target::{Shape, Target, concurrent_rename};
use super::violation;

/// The change of a row. Each list has a value for every field.
#[derive(Clone, Copy)]
pub(super) enum RowChange<'a> {
    Insert { new: &'a [Value<'a>] },
    Update { old: &'a [Value<'a>], new: &'a [Value<'a>] },
    Delete { old: &'a [Value<'a>] },
}

impl<'a> RowChange<'a> {
    /// The values that identify the row, and those that it gets. A change that has only one list returns it twice.
    pub fn rows(self) -> [&'a [Value<'a>]; 2] {
        match self {
            Self::Insert { new: only } | Self::Delete { old: only } => [only, only],
            Self::Update { old, new } => [old, new],
        }
    }
}

struct KnownStatement {
    prepared: Prepared,
    /// The statement's plan, and the epoch in which the plan was validated and its tables were locked.
    locked: Option<(u64, Arc<CachedPlan>)>,
}

/// Applies the row changes of one table. It uses prepared statements, so the changes go through every step of an
/// ordinary row write.
pub(super) struct TableWriter {
    pub target: Target,
    /// The epoch in which the table was last locked. An epoch ends with the local transaction, or at a change of the catalog.
    pub epoch: u64,
    statements: HashMap<Shape, KnownStatement>,
}

impl TableWriter {
    pub fn new(target: Target, epoch: u64) -> Self {
        Self { target, epoch, statements: HashMap::new() }
    }

    pub fn statement_count(&self) -> usize {
        self.statements.len()
    }

    /// Applies a change. False if no row was updated or deleted.
    pub fn write(&mut self, runner: &Runner, change: RowChange<'_>) -> Result<bool> {
        let eval = runner.context.eval_context();
        let mut values = match change {
            RowChange::Insert { .. } => Row::new(),
            RowChange::Update { old, .. } | RowChange::Delete { old } => {
                let Some(locator) = self.locate(runner, old, &eval)? else { return Ok(false) };
                locator
            }
        };
        let shape = match change {
            RowChange::Insert { new } => {
                if let Some(field) = new.iter().position(|value| *value == Value::Unchanged) {
                    return Err(unsent_value(&self.target.column(field).name));
                }
                self.parse(new, 0..new.len(), &eval, &mut values)?;
                Shape::Insert
            }
            RowChange::Update { new, .. } => {
                let is_unchanged = |field: &usize| new[*field] == Value::Unchanged;
                let unchanged: Vec<usize> = (0..new.len()).filter(is_unchanged).collect();
                if unchanged.len() == new.len() {
                    return Ok(true);
                }
                self.parse(new, (0..new.len()).filter(|field| !is_unchanged(field)), &eval, &mut values)?;
                Shape::Update { unchanged }
            }
            RowChange::Delete { .. } => Shape::Delete,
        };
        let written = self.start(runner, shape, values, eval)?.rows_affected();
        Ok(written != Some(0) || matches!(change, RowChange::Insert { .. }))
    }

    /// Returns the values that locate the local row matching `old`, or `None` if a search found no such row.
    fn locate(&mut self, runner: &Runner, old: &[Value<'_>], eval: &Arc<EvalContext>) -> Result<Option<Row>> {
        let target = &self.target;
        let mut key = Row::new();
        if target.key.is_empty() && !old.is_empty() {
            return Err(violation("a row of a table without a replica identity was changed"));
        }
        self.parse(old, target.key.iter().copied(), eval, &mut key)?;
        if target.is_unique {
            return Ok(Some(key));
        }
        let nulls =
            target.key.iter().copied().filter(|field| old[*field] == Value::Null && target.has_condition(*field));
        let shape = Shape::Search { nulls: nulls.collect() };
        let mut locator = Row::new();
        let is_found = self.start(runner, shape, key, eval.clone())?.next(&mut locator)?;
        Ok(is_found.then_some(locator))
    }

    fn parse(
        &self,
        row: &[Value<'_>],
        fields: impl Iterator<Item = usize>,
        eval: &EvalContext,
        out: &mut Row,
    ) -> Result<()> {
        for field in fields {
            out.push(match row[field] {
                Value::Null => Datum::Null,
                Value::Text(bytes) => {
                    let value = str::from_utf8(bytes).ok().filter(|value| !value.contains('\0'));
                    let value = value.ok_or_else(|| violation("a value is not valid text in UTF-8"))?;
                    text::parse(value, self.target.column(field).data_type, eval)?
                }
                Value::Unchanged => return Err(violation("a required value was not sent")),
                Value::Binary(_) => return Err(violation("a value is in the binary format")),
            });
        }
        Ok(())
    }

    fn start(&mut self, runner: &Runner, shape: Shape, values: Row, eval: Arc<EvalContext>) -> Result<Source> {
        let known = match self.statements.entry(shape) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let (text, types) = self.target.statement(entry.key());
                entry.insert(KnownStatement { prepared: runner.prepare_private(&text, &types)?, locked: None })
            }
        };
        if let Some((epoch, plan)) = &known.locked
            && *epoch == self.epoch
        {
            return runner.start(plan, values.into(), eval);
        }
        let plan = runner.locked_plan_on(&[self.target.table.oid], &known.prepared, &values)?;
        let plan = plan.ok_or_else(|| concurrent_rename(&self.target.name))?;
        // The values decide which partitions are locked.
        known.locked = (!self.target.table.is_partitioned()).then(|| (self.epoch, plan.clone()));
        runner.start(&plan, values.into(), eval)
    }
}

/// Returns the error for an update that has made a row match a row filter. PostgreSQL sends such an update as an
/// insertion without the unchanged TOAST values.
fn unsent_value(column: &str) -> SqlError {
    let message = format!("the publisher did not send column \"{column}\" of a row that has entered its row filter");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail("The table needs REPLICA IDENTITY FULL at the publisher. Set it, and copy the table again.")
}
