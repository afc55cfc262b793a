//! The binder's part in triggers: WHEN conditions, transition tables, and the rows of a view that has INSTEAD OF triggers.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::stored::{Definition, condition_query, has_subquery};
use alluvium_catalog::{Table, Trigger, TriggerEvent, TriggerTiming};
use alluvium_syntax::ast::{ColumnRef, Expr, QualifiedName};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::functions::{SessionTable, TableBody, TableFunction, TableFunctionRef};
use alluvium_types::{DataType, Datum};

use crate::PlanContext;
use crate::binder::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use crate::binder::{Binder, Definer};
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};

/// The names of the two rows that a WHEN condition reads.
const ROWS: [&str; 2] = ["old", "new"];

/// The scan of a transition table. Its columns are those of the trigger's table.
static TRANSITION_ROWS: TableFunction = TableFunction {
    name: "transition_table",
    args: &[DataType::OID, DataType::BOOL],
    columns: &[],
    body: TableBody::Session(SessionTable::TransitionRows),
};

/// Binds a stored WHEN condition. Also returns the ids of the old row's columns, followed by those of the new row's.
pub(crate) fn bind_trigger_condition(
    stored: &Definition,
    table: &Arc<Table>,
    context: &PlanContext<'_>,
) -> Result<(Scalar, Vec<ColumnId>)> {
    let mut binder = Binder::new(context);
    binder.has_source = false;
    let (mut condition, rows) = binder.trigger_condition(&stored.condition(&context.catalog)?.expr, table)?;
    binder.apply_collations_in(&mut condition)?;
    Ok((condition, rows.iter().flat_map(Scan::columns).collect()))
}

/// Refuses `new.tableoid`, which is bound as a constant.
struct NoNewTableOid;

impl Visitor for NoNewTableOid {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        if matches!(column.parts.as_slice(), [row, name] if row.name == "new" && name.name == "tableoid") {
            let message = "BEFORE trigger's WHEN condition cannot reference NEW system columns";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(())
    }
}

impl Definer {
    /// Binds the WHEN condition of a trigger.
    pub fn trigger(
        self,
        expr: &Expr,
        trigger: &Trigger,
        table: &Arc<Table>,
        context: &PlanContext<'_>,
    ) -> Result<Definition> {
        if has_subquery(expr)? {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot use subquery in trigger WHEN condition",
            ));
        }
        let mut binder = Binder::new(context);
        let (condition, [old, new]) = binder.trigger_condition(expr, table)?;
        binder.require_noted_calls()?;
        if trigger.timing == TriggerTiming::Before {
            expr.walk(&mut NoNewTableOid)?;
        }
        let mut read = Vec::new();
        condition.for_each_column(&mut |id| read.push(id));
        for id in read {
            let invalid = |message: &str| SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message);
            let is_new = id >= new.first;
            let column = table.columns.get(id - if is_new { new.first } else { old.first });
            return Err(match column {
                _ if !trigger.for_each_row => {
                    invalid("statement trigger's WHEN condition cannot reference column values")
                }
                _ if !is_new && trigger.events.contains(&TriggerEvent::Insert) => {
                    invalid("INSERT trigger's WHEN condition cannot reference OLD values")
                }
                _ if is_new && trigger.events.contains(&TriggerEvent::Delete) => {
                    invalid("DELETE trigger's WHEN condition cannot reference NEW values")
                }
                None => SqlError::unsupported("a system column in a trigger's WHEN condition"),
                Some(column) if is_new && column.generated.is_some() && trigger.timing == TriggerTiming::Before => {
                    invalid("BEFORE trigger's WHEN condition cannot reference NEW generated columns")
                        .with_detail(format!("Column \"{}\" is a generated column.", column.name))
                }
                Some(_) => continue,
            });
        }
        let relation = QualifiedName::new(context.catalog.schema_name(table.schema), &table.name);
        self.query(&condition_query(expr, &relation, &ROWS), context)
    }
}

impl Binder<'_> {
    fn trigger_condition(&mut self, expr: &Expr, table: &Arc<Table>) -> Result<(Scalar, [Scan; 2])> {
        let rows = ROWS.map(|name| Scan {
            inherit: false,
            table: table.clone(),
            first: self.columns.add_table(table, name),
            alias: name.to_owned(),
            sample: None,
        });
        let item = |row: &Scan| Item::new(row.alias.clone(), None, ItemColumns::Table(row.clone()), Some(table.oid));
        let namespace = Namespace { items: rows.iter().map(item).collect(), merged: None };
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Trigger };
        Ok((self.condition(expr, &scope, "WHEN")?, rows))
    }

    /// The transition table of this name, if the statement is one of a trigger function that has it.
    pub(crate) fn transition_table(&mut self, name: &str) -> Option<(Rel, Vec<(String, Scalar)>)> {
        // A stored definition outlives the trigger's call, and an inlined function is not the trigger function.
        // Without a session, no trigger is running.
        let session = self.context.eval.caller().ok()?;
        let found =
            session.transition_table(name).filter(|_| self.recorder.is_none() && !self.inlining.is_in_body())?;
        let table = self.context.catalog.table(found.table)?.clone();
        self.depends_on(table.oid);
        let mut ids = Vec::new();
        let mut columns = Vec::new();
        for (_, column) in table.live_columns() {
            let id = self.columns.add(column.data_type, &column.name);
            self.declare_collation(id, column.collation);
            ids.push(id);
            columns.push((column.name.clone(), self.columns.scalar(id)));
        }
        let trigger = Scalar::Literal { value: Datum::Oid(found.trigger), data_type: DataType::OID };
        let function = TableFunctionRef::builtin(&TRANSITION_ROWS);
        let args = vec![trigger, Scalar::bool(found.new)];
        Some((Rel::Function { function, args, ordinality: false, columns: ids, alias: name.to_owned() }, columns))
    }

    /// 0A000 if the target of a statement is a transition table.
    pub(crate) fn refuse_transition_target(&self, name: &QualifiedName) -> Result<()> {
        let session = self.context.eval.caller()?;
        if name.is_qualified() || session.transition_table(&name.name).is_none() {
            return Ok(());
        }
        let message = format!("relation \"{}\" cannot be the target of a modifying statement", name.name);
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    /// Replaces the placeholder scan of a target view by the view's query. View rows have no row key, so all of them
    /// get the constant `key`.
    pub(crate) fn expand_target_view(&mut self, rows: &mut Rel, scan: &Scan, key: Datum) -> Result<()> {
        let Some(view) = self.context.catalog.view(scan.table.oid).cloned() else { return Ok(()) };
        let (rel, columns) = self.view_rows(&view)?;
        let values = columns
            .into_iter()
            .map(|(_, value)| value)
            .chain([Scalar::Literal { value: key, data_type: DataType::BYTEA }]);
        let mut expanded = Some(rel.mapped((scan.first..).zip(values).collect()));
        rows.for_each_rel_mut(&mut |rel| {
            if matches!(rel, Rel::Scan(found) if found.first == scan.first)
                && let Some(expanded) = expanded.take()
            {
                *rel = expanded;
            }
        });
        Ok(())
    }
}
