//! Checks as set-returning functions. The consistency check gives a row for each problem, and none for what is sound. The measurement
//! of a vector index gives one row. The check of a routine gives a row for each statement that would fail or cannot be judged.

use alluvium_base::error::{Result, SqlError};

use crate::functions::system::service::ServiceRequest;
use crate::functions::{SessionTable, TableBody, TableFunction};
use crate::{DataType as T, Row};

const COLUMNS: &[(&str, T)] = &[("database", T::TEXT), ("relation", T::TEXT), ("page", T::INT8), ("problem", T::TEXT)];
const ROUTINE_COLUMNS: &[(&str, T)] = &[
    ("relation", T::REGCLASS),
    ("line", T::INT4),
    ("statement", T::TEXT),
    ("sqlstate", T::TEXT),
    ("message", T::TEXT),
];
const RECALL_COLUMNS: &[(&str, T)] = &[("samples", T::INT8), ("recall", T::FLOAT8)];

/// The signatures of the set-returning check functions.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "alluvium_check",
        args: &[],
        columns: COLUMNS,
        body: TableBody::Session(SessionTable::AlluviumCheck),
    },
    TableFunction {
        name: "alluvium_check",
        args: &[T::REGCLASS],
        columns: COLUMNS,
        body: TableBody::Session(SessionTable::AlluviumCheck),
    },
    TableFunction {
        name: "alluvium_check_routine",
        args: &[T::REGPROCEDURE],
        columns: ROUTINE_COLUMNS,
        body: TableBody::Session(SessionTable::AlluviumCheckRoutine),
    },
    TableFunction {
        name: "alluvium_vector_recall",
        args: &[T::REGCLASS],
        columns: RECALL_COLUMNS,
        body: TableBody::Session(SessionTable::AlluviumVectorRecall),
    },
    TableFunction {
        name: "alluvium_vector_recall",
        args: &[T::REGCLASS, T::INT4, T::INT4],
        columns: RECALL_COLUMNS,
        body: TableBody::Session(SessionTable::AlluviumVectorRecall),
    },
];

/// Whether a built-in function of this name has a signature, but answers every call with 0A000.
pub fn is_refused(name: &str) -> bool {
    ["lo_export", "lo_import", "pg_create_physical_replication_slot"].contains(&name) || crate::xml::is_mapping(name)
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
