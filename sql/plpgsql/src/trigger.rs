//! The variables of trigger functions.

use alluvium_base::error::{Result, SqlError};
use alluvium_executor::{SystemColumn, TriggerCall};
use alluvium_syntax::ast::{PlTarget, PlVariableId};
use alluvium_types::{BaseType, DataType, Datum, Parts, Record};

use crate::program::RoutineKind;
use crate::{Host, Instance, Program};

/// The variables of a trigger function after NEW and OLD.
pub(crate) const TRIGGER_VARIABLES: [(&str, DataType); 10] = [
    ("tg_name", DataType::NAME),
    ("tg_when", DataType::TEXT),
    ("tg_level", DataType::TEXT),
    ("tg_op", DataType::TEXT),
    ("tg_relid", DataType::OID),
    ("tg_relname", DataType::NAME),
    ("tg_table_name", DataType::NAME),
    ("tg_table_schema", DataType::NAME),
    ("tg_nargs", DataType::INT4),
    ("tg_argv", DataType::array_of(BaseType::Text)),
];

/// Returns the unnamed slots that follow the trigger variables. They hold the system columns of NEW (flagged true), and
/// then those of OLD.
pub(crate) fn system_slots() -> impl Iterator<Item = (bool, (SystemColumn, &'static str, DataType))> {
    [true, false].into_iter().flat_map(|of_new| SystemColumn::ALL.map(|column| (of_new, column)))
}

impl Program {
    /// Returns the variable that holds a system column of NEW or OLD. A view's column of the same name hides the system
    /// column.
    pub(crate) fn system_slot(&self, target: &PlTarget) -> Option<PlVariableId> {
        let new = self.found() + 1;
        let is_meant = |of_new: bool, name: &str| {
            target.variable == new + usize::from(!of_new) && target.field.as_deref() == Some(name)
        };
        let at = system_slots().position(|(of_new, (_, name, _))| is_meant(of_new, name))?;
        (self.declaration.kind == RoutineKind::Trigger).then_some(new + 2 + TRIGGER_VARIABLES.len() + at)
    }
}

impl Instance {
    /// Initializes NEW, OLD and the other trigger variables. Variables that the body does not read stay NULL.
    pub(crate) fn set_trigger_variables(
        &self,
        call: &TriggerCall<'_>,
        values: &mut [Datum],
        host: &dyn Host,
    ) -> Result<()> {
        let first = self.program.found() + 1;
        let row_type =
            self.slots[first].row_type.as_ref().filter(|known| known.columns.len() == call.row_type.columns.len());
        let row_type = row_type.ok_or_else(|| SqlError::internal("the row of a trigger is not of its table's type"))?;
        let row = |values: Option<&[Datum]>| {
            values.map_or(Datum::Null, |values| Record::unchecked(row_type, values.to_vec()))
        };
        values[0] = row(call.new);
        values[1] = row(call.old);
        for (at, (name, _)) in (2..).zip(TRIGGER_VARIABLES) {
            if self.program.is_read[first + at] {
                values[at] = variable(name, call, host)?;
            }
        }
        for (at, (of_new, (column, ..))) in (2 + TRIGGER_VARIABLES.len()..).zip(system_slots()) {
            if self.program.is_read[first + at] {
                values[at] = call.system_column(column, of_new)?;
            }
        }
        Ok(())
    }
}

fn variable(name: &str, call: &TriggerCall<'_>, host: &dyn Host) -> Result<Datum> {
    let TriggerCall { trigger, table, .. } = call;
    Ok(match name {
        "tg_name" => Datum::text(&trigger.name),
        "tg_when" => Datum::text(trigger.timing.sql()),
        "tg_level" => Datum::text(if trigger.for_each_row { "ROW" } else { "STATEMENT" }),
        "tg_op" => Datum::text(call.event.sql()),
        "tg_relid" => Datum::Oid(table.oid),
        "tg_relname" | "tg_table_name" => Datum::text(&table.name),
        "tg_table_schema" => host.catalog()?.schema_name(table.schema).map_or(Datum::Null, Datum::text),
        "tg_nargs" => Datum::Int4(trigger.arguments.len() as i32),
        _ if trigger.arguments.is_empty() => Datum::Null,
        _ => Parts::collect(trigger.arguments.iter().map(Datum::text).map(Ok))?.into_vector(DataType::TEXT),
    })
}
