//! The built-in functions that need the session and return one record. Its fields are NULL if an argument is NULL.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Privilege;
use alluvium_catalog::functions::address::Address;
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, Parts, Row};

use super::sequences::{position_of, require_on_sequence, sequence};
use crate::context::SessionContext;

/// Implements `pg_get_sequence_data`.
pub(super) fn sequence_data(context: &SessionContext, args: &[Datum]) -> Result<Row> {
    let nulls = vec![Datum::Null; 2];
    let [Datum::Oid(oid)] = args else { return Ok(nulls) };
    let catalog = context.catalog()?;
    // pg_dump calls this function for all sequences, including those that it may not read and does not dump.
    let readable = catalog.sequence(*oid).filter(|_| catalog.has_privilege(context.role(), *oid, Privilege::Select));
    let position = readable.map(|sequence| position_of(context, sequence)).transpose()?;
    Ok(position.map_or(nulls, |position| vec![Datum::Int8(position.last_value), Datum::Bool(position.is_called)]))
}

/// Implements `pg_sequence_parameters`.
pub(super) fn sequence_parameters(context: &SessionContext, args: &[Datum]) -> Result<Row> {
    let [Datum::Oid(oid)] = args else { return Ok(vec![Datum::Null; 7]) };
    let found = sequence(context, *oid)?;
    require_on_sequence(context, *oid, &[Privilege::Select, Privilege::Update, Privilege::Usage])?;
    let mut row = [found.start, found.min, found.max, found.increment].map(Datum::Int8).to_vec();
    row.extend([Datum::Bool(found.cycle), Datum::Int8(found.cache), Datum::Oid(found.data_type.oid())]);
    Ok(row)
}

/// Implements `pg_identify_object`.
pub(super) fn identity(context: &SessionContext, args: &[Datum], eval: &EvalContext) -> Result<Row> {
    let nulls = vec![Datum::Null; 4];
    let &[Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column)] = args else { return Ok(nulls) };
    let catalog = context.catalog()?;
    Ok(Address { catalog: &catalog, eval, class, oid, column }.identity_columns()?.unwrap_or(nulls))
}

/// Implements `pg_identify_object_as_address`.
pub(super) fn identity_as_address(context: &SessionContext, args: &[Datum], eval: &EvalContext) -> Result<Row> {
    let nulls = vec![Datum::Null; 3];
    let &[Datum::Oid(class), Datum::Oid(oid), Datum::Int4(column)] = args else { return Ok(nulls) };
    let catalog = context.catalog()?;
    let address = Address { catalog: &catalog, eval, class, oid, column };
    let Some(found) = address.identity()? else { return Ok(nulls) };
    if found.names.is_empty() {
        let feature = format!("pg_identify_object_as_address of the {} {}", found.kind, found.text);
        return Err(SqlError::unsupported(feature));
    }
    let list = |names: Vec<String>| {
        Parts::of(names.into_iter().map(Datum::text).collect()).map(|parts| parts.into_list(DataType::TEXT))
    };
    Ok(vec![Datum::text(found.kind), list(found.names)?, list(found.arguments)?])
}
