//! The planner's inputs and its result.

use std::sync::Arc;

use alluvium_base::plan_options::{OperatorMethods, ScanMethods};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Access, Catalog, Oid, Table};
use alluvium_types::DataType;

use super::physical::columnar::OtherEngine;
use crate::PlanEval;
use crate::binder::VariableScope;
use crate::plan::Plan;

/// Answers how many rows a table has; none: not known.
pub type RowEstimate<'a> = dyn Fn(&Table) -> Option<f64> + 'a;

pub struct PlanContext<'a> {
    /// The catalog as the statement sees it.
    pub catalog: Arc<Catalog>,
    /// Schemas that unqualified names are looked up in, in order; `pg_catalog` is implied.
    pub search_path: &'a [String],
    /// For constant folding and for reading literals.
    pub eval: PlanEval,
    /// Parameter types that the client has declared; a missing or `None` one is inferred.
    pub parameter_hints: &'a [Option<DataType>],
    /// The variables of the routine that the statement belongs to.
    pub variables: VariableScope<'a>,
    /// The query string, which positions in errors refer to. Empty: no positions.
    pub source: &'a str,
    /// The current number of rows of a table, where the store knows it better than ANALYZE.
    pub row_estimate: Option<&'a RowEstimate<'a>>,
    /// The pages that fit into memory; `None`: all tables do.
    pub cache_pages: Option<usize>,
    /// An engine that may run parts of queries that read much.
    pub other_engine: Option<OtherEngine<'a>>,
    /// The access methods that the session has enabled.
    pub scans: ScanMethods,
    /// The operators that the session has enabled.
    pub operators: OperatorMethods,
}

/// The kind of statement, for the command tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
    Merge,
}

/// A plan with what the session must know to run it.
#[derive(Clone, Debug)]
pub struct PlannedStatement {
    /// The plan. Its columns are the result's; none for DML without RETURNING.
    pub plan: Arc<Plan>,
    /// Types of `$1`, `$2`, …
    pub parameters: Vec<DataType>,
    /// Tables to be locked before execution (by OID), each with the strongest mode needed.
    pub tables: Vec<(Oid, TableLockMode)>,
    /// Partitions that are locked only if the values of the parameters choose them.
    pub partitions: Vec<(Arc<crate::plan::Pruning>, TableLockMode)>,
    /// Views that were expanded, and system views read: with `tables`, all that the plan depends on.
    pub relations: Vec<Oid>,
    /// The required privileges, which [`Catalog::require_access`] checks at every execution.
    pub access: Arc<[Access]>,
    /// For the command tag.
    pub kind: StatementKind,
    /// Whether it may write (DML, also inside WITH, and row locks): refused in read-only transactions.
    pub writes: bool,
    /// Why the columnar engine has not taken parts of a query that reads much, for EXPLAIN.
    pub columnar_refusals: Vec<String>,
    /// Present in the generic plan of a statement with parameters.
    pub classifier: Option<Arc<crate::ValueClassifier>>,
}
