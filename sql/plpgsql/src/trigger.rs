//! The variables of trigger functions.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_executor::TriggerCall;
use alluvium_syntax::ast::{PlProgram, PlReference, PlTarget, PlVariableId};
use alluvium_types::{Array, BaseType, DataType, Datum, Record};

use crate::{Host, Instance};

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

/// Makes `NEW.tableoid` and `OLD.tableoid` mean TG_RELID. `new` is the slot of NEW.
pub(crate) fn resolve_table_oid(tree: &mut PlProgram, new: PlVariableId) {
    let relid = TRIGGER_VARIABLES.iter().position(|(name, _)| *name == "tg_relid").expect("it is listed");
    for PlReference { target, .. } in tree.queries.iter_mut().flat_map(|query| &mut query.references) {
        if (new..new + 2).contains(&target.variable) && target.field.as_deref() == Some("tableoid") {
            *target = PlTarget { variable: new + 2 + relid, field: None };
        }
    }
}

impl Instance {
    /// Fills the slots from NEW on. Variables that the body does not read stay NULL.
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
        let row =
            |values: Option<&[Datum]>| values.map_or(Datum::Null, |values| Record::datum(row_type, values.to_vec()));
        (values[0], values[1]) = (row(call.new), row(call.old));
        for (at, (name, _)) in (2..).zip(TRIGGER_VARIABLES) {
            if self.program.is_read[first + at] {
                values[at] = variable(name, call, host)?;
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
        _ => {
            let elements: Vec<_> = trigger.arguments.iter().map(Datum::text).collect();
            let dimensions = vec![(elements.len() as u32, 0)];
            Datum::Array(Arc::new(Array { element: DataType::TEXT, dimensions, elements }))
        }
    })
}
