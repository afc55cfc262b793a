//! Checks as set-returning functions. The consistency check gives a row for each problem, and none for what is sound. The measurement
//! of a vector index gives one row. The check of a routine gives a row for each statement that would fail or cannot be judged.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::system::service::ServiceRequest;
use crate::functions::{EvalContext, FunctionRows, TableFunction};
use crate::{DataType as T, Datum, Row};

const COLUMNS: &[(&str, T)] = &[("database", T::TEXT), ("relation", T::TEXT), ("page", T::INT8), ("problem", T::TEXT)];
const ROUTINE_COLUMNS: &[(&str, T)] = &[
    ("relation", T::REGCLASS),
    ("line", T::INT4),
    ("statement", T::TEXT),
    ("sqlstate", T::TEXT),
    ("message", T::TEXT),
];
const RECALL_COLUMNS: &[(&str, T)] = &[("samples", T::INT8), ("recall", T::FLOAT8)];
/// The maximum number of samples in a recall measurement, and of neighbours per sample. Every sample reads the whole
/// table.
const MAX_RECALL_ROWS: i32 = 1000;

/// The signatures of the set-returning check functions.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction { name: "alluvium_check", args: &[], columns: COLUMNS, open: |context, _| check(context, None) },
    TableFunction {
        name: "alluvium_check",
        args: &[T::REGCLASS],
        columns: COLUMNS,
        open: |context, args| match args {
            [Datum::Oid(oid)] => check(context, Some(*oid)),
            _ => Ok(Box::new(std::iter::empty())),
        },
    },
    TableFunction {
        name: "alluvium_check_routine",
        args: &[T::REGPROCEDURE],
        columns: ROUTINE_COLUMNS,
        open: |context, args| match args {
            [Datum::Oid(oid)] => {
                Ok(Box::new(context.session.clone().check_routine(*oid, context)?.into_iter().map(Ok)))
            }
            _ => Ok(Box::new(std::iter::empty())),
        },
    },
    TableFunction { name: "alluvium_vector_recall", args: &[T::REGCLASS], columns: RECALL_COLUMNS, open: recall },
    TableFunction {
        name: "alluvium_vector_recall",
        args: &[T::REGCLASS, T::INT4, T::INT4],
        columns: RECALL_COLUMNS,
        open: recall,
    },
];

/// Whether a built-in function of this name has a signature, but answers every call with 0A000.
pub fn is_refused(name: &str) -> bool {
    ["lo_export", "lo_import", "pg_create_physical_replication_slot"].contains(&name) || crate::xml::is_mapping(name)
}

/// Measures the recall of a vector index. The arguments are the index and, optionally, the number of samples and the
/// number of neighbours per sample.
fn recall(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    let (index, samples, neighbours) = match args {
        [Datum::Oid(index)] => (*index, 20, 10),
        [Datum::Oid(index), Datum::Int4(samples), Datum::Int4(neighbours)] => (*index, *samples, *neighbours),
        _ => return Ok(Box::new(std::iter::empty())),
    };
    if ![samples, neighbours].iter().all(|count| (1..=MAX_RECALL_ROWS).contains(count)) {
        let message = format!("the numbers of samples and neighbours must be between 1 and {MAX_RECALL_ROWS}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(Box::new(context.ask_service(MeasureRecall { index, samples, neighbours }, &[])?.into_iter().map(Ok)))
}

fn check(context: &EvalContext, relation: Option<u32>) -> Result<FunctionRows> {
    Ok(Box::new(context.session.check(relation, context)?.into_iter().map(Ok)))
}

/// The request for the row of `alluvium_vector_recall`.
pub struct MeasureRecall {
    /// The OID of the index.
    pub index: u32,
    /// The number of rows that serve as query vectors.
    pub samples: i32,
    /// The number of neighbours that each search asks for.
    pub neighbours: i32,
}

impl ServiceRequest for MeasureRecall {
    type Answer = Vec<Row>;

    fn without_service() -> Result<Self::Answer> {
        Err(SqlError::unsupported("measuring an index without its service"))
    }
}
