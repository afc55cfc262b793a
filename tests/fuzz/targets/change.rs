//! The fuzz target for the changes of the change feed. The header of an input names the type of a table's only column.

use std::sync::Arc;

use alluvium_catalog::changes::{Change, Description, RowAction, RowChangeEncoder};
use alluvium_catalog::{Catalog, Column, ReplicaIdentity, Table};
use alluvium_types::DataType;
use alluvium_types::functions::EvalContext;

use super::values::{from_text, typed};
use super::{SEPARATOR, header_and_body};

/// A stored change. Damage must be reported as such.
pub fn change(input: &[u8]) -> bool {
    let Some((data_type, body)) = typed(input) else { return false };
    let decoded = Change::decode(&body.to_vec().into(), vec![Arc::new(description(data_type))]);
    decoded.inspect_err(|error| assert_ne!(error.code(), "XX000", "{error}")).is_ok()
}

/// Turns a valid input of [`super::text_input`] into an update of that value.
pub fn change_form(input: &[u8]) -> Option<Vec<u8>> {
    let (value, data_type) = from_text(input)?;
    let mut converted = [header_and_body(input)?.0.as_bytes(), &[SEPARATOR]].concat();
    let row = Some(std::slice::from_ref(&value));
    let update = RowChangeEncoder { action: RowAction::Update, old: row, new: row, unchanged: &[], filters: &[] };
    update.encode(&description(data_type), &mut converted);
    Some(converted)
}

fn description(data_type: DataType) -> Description {
    let mut table = Table::new(16_384, 2200, "t", vec![Column::new("c", data_type)], Default::default());
    table.marks.replica_identity = ReplicaIdentity::Full;
    Description::new(&table, &[], &Catalog::default(), &EvalContext::detached()).expect("it has no default")
}
