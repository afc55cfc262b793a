//! The built-in functions that need the session and return one record.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Privilege;
use alluvium_catalog::functions::address::Address;
use alluvium_types::functions::{EvalContext, SessionFunction as F};
use alluvium_types::{DataType, Datum, Parts, Row};

use super::sequences::{position_of, require_on_sequence, sequence};
use crate::context::SessionContext;

/// Calls a function that returns one record. `None` stands for a record of NULLs.
pub(crate) fn call(context: &SessionContext, function: F, args: &[Datum], eval: &EvalContext) -> Result<Option<Row>> {
    let catalog = context.catalog()?;
    match (function, args) {
        // pg_dump calls this function for all sequences, including those that it may not read and does not dump.
        (F::PgGetSequenceData, [Datum::Oid(oid)]) => {
            let readable =
                catalog.sequence(*oid).filter(|_| catalog.has_privilege(context.role(), *oid, Privilege::Select));
            let position = readable.map(|sequence| position_of(context, sequence)).transpose()?;
            Ok(position.map(|position| vec![Datum::Int8(position.last_value), Datum::Bool(position.is_called)]))
        }
        (F::PgSequenceParameters, [Datum::Oid(oid)]) => {
            let found = sequence(context, *oid)?;
            require_on_sequence(context, *oid, &[Privilege::Select, Privilege::Update, Privilege::Usage])?;
            let mut row = [found.start, found.min, found.max, found.increment].map(Datum::Int8).to_vec();
            row.extend([Datum::Bool(found.cycle), Datum::Int8(found.cache), Datum::Oid(found.data_type.oid())]);
            Ok(Some(row))
        }
        (F::PgIdentifyObjectAsAddress, [Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column)]) => {
            let address = Address { catalog: &catalog, eval, class: *class, oid: *oid, column: *column };
            let Some(found) = address.identity()? else { return Ok(None) };
            if found.names.is_empty() {
                return Err(SqlError::unsupported(format!("{function} of the {} {}", found.kind, found.text)));
            }
            let list = |names: Vec<String>| {
                Parts::of(names.into_iter().map(Datum::text).collect()).map(|parts| parts.into_list(DataType::TEXT))
            };
            Ok(Some(vec![Datum::text(found.kind), list(found.names)?, list(found.arguments)?]))
        }
        _ => Err(SqlError::internal(format!("{function} returns no record for {args:?}"))),
    }
}
