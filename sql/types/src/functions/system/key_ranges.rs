//! The signature of `alluvium_key_ranges`, which divides a table among parallel readers. A service computes the ranges.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::system::service::ServiceRequest;
use crate::functions::{EvalContext, FunctionRows, TableFunction};
use crate::{BaseType, DataType as T, Datum, Row};

/// The maximum number of ranges. The size of the sample grows with their number.
const MAX_PARTS: usize = 1024;

/// The signature of `alluvium_key_ranges`.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[TableFunction {
    name: "alluvium_key_ranges",
    args: &[T::REGCLASS, T::INT4],
    columns: &[
        ("part", T::INT4),
        ("lower_bound", T::array_of(BaseType::Text)),
        ("upper_bound", T::array_of(BaseType::Text)),
        ("predicate", T::TEXT),
    ],
    open: key_ranges,
}];

fn key_ranges(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    let [Datum::Oid(table), Datum::Int4(parts)] = args else { return Ok(Box::new(std::iter::empty())) };
    let Ok(parts @ 1..=MAX_PARTS) = usize::try_from(*parts) else {
        let message = format!("the number of parts must be between 1 and {MAX_PARTS}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    Ok(Box::new(context.ask_service(DivideTable { table: *table, parts }, &[])?.into_iter().map(Ok)))
}

/// The request for the rows of `alluvium_key_ranges`.
pub struct DivideTable {
    /// The OID of the table.
    pub table: u32,
    /// The number of ranges that the caller wants, which is at least 1.
    pub parts: usize,
}

impl ServiceRequest for DivideTable {
    type Answer = Vec<Row>;

    fn without_service() -> Result<Self::Answer> {
        Err(SqlError::unsupported("dividing a table into key ranges without its service"))
    }
}
