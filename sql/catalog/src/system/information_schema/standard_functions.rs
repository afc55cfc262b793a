//! The helper functions of `information_schema`. Tools call them in their own versions of its views.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::{DataType, Datum};

use super::sizes;

/// Calls a helper function of `information_schema`. Returns `None` for any other function.
pub(crate) fn call(function: F, args: &[Datum]) -> Result<Option<Datum>> {
    Ok(match (function, args) {
        (F::PgTruetypid, [column, of]) => Some(beneath_domain(column, "atttypid", of, "typbasetype")?),
        (F::PgTruetypmod, [column, of]) => Some(beneath_domain(column, "atttypmod", of, "typtypmod")?),
        (_, [Datum::Oid(oid), Datum::Int4(modifier)]) => {
            let sizes = DataType::from_oid(*oid).map(|found| sizes(found.with_modifier(*modifier))).unwrap_or_default();
            let size = match function {
                F::PgCharMaxLength => sizes.characters,
                F::PgCharOctetLength => sizes.octets,
                F::PgDatetimePrecision => sizes.digits,
                F::PgNumericPrecision => sizes.precision,
                F::PgNumericPrecisionRadix => sizes.radix,
                F::PgNumericScale => sizes.scale,
                _ => return Ok(None),
            };
            Some(size.map_or(Datum::Null, Datum::Int4))
        }
        _ => None,
    })
}

/// A field of a row of `pg_attribute` or, if the column's type is a domain, the corresponding one of its row of `pg_type`.
fn beneath_domain(column: &Datum, own: &str, of: &Datum, of_domain: &str) -> Result<Datum> {
    let is_domain = matches!(field(of, "typtype")?, Datum::Text(kind) if &*kind == "d");
    if is_domain { field(of, of_domain) } else { field(column, own) }
}

fn field(row: &Datum, name: &str) -> Result<Datum> {
    if let Datum::Record(row) = row
        && let Some(at) = row.row_type.columns.iter().position(|(column, _)| column == name)
    {
        return Ok(row.values[at].clone());
    }
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, "the arguments must be rows of pg_attribute and pg_type"))
}
