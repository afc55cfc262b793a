//! The statements of routines and the queries of cursors, which keep their plans between executions.

use std::sync::{Arc, OnceLock};

use alluvium_base::store::CursorMark;
use alluvium_catalog::Oid;
use alluvium_monitoring::statement_statistics::Shaped;
use alluvium_planner::WantedRows;
use alluvium_planner::binder::{CURSOR_LOCATOR, Variables, procedure_query};
use alluvium_syntax::ast::ParsedStatement;
use alluvium_types::{DataType, Datum};
use parking_lot::Mutex;

use super::prepared::Prepared;

/// A statement of a routine's body, with its plans.
pub(crate) struct NestedStatement {
    pub parsed: ParsedStatement,
    pub(crate) types: Vec<DataType>,
    pub(crate) variables: Arc<Variables>,
    /// The rows that the routine reads, if it has said so before the statement was prepared.
    pub(crate) wanted: OnceLock<WantedRows>,
    pub(crate) prepared: Mutex<Option<Arc<Prepared>>>,
    /// The query that evaluates the arguments of a CALL.
    pub(crate) arguments: Option<Box<NestedStatement>>,
    /// The statement, prepared as the query of a cursor.
    pub(crate) cursor: Mutex<Option<Arc<CursorQuery>>>,
    pub(crate) shaped: OnceLock<Shaped>,
}

impl NestedStatement {
    /// Returns whether a parameter can be a row or contain one.
    pub(crate) fn takes_rows(&self) -> bool {
        self.types.iter().copied().any(alluvium_plpgsql::may_hold_rows)
    }

    /// Creates a statement that is planned when it is first used. `types` holds the types of the parameters that
    /// `variables` names.
    pub fn new(parsed: ParsedStatement, types: Vec<DataType>, variables: Arc<Variables>) -> Self {
        let arguments = match &parsed.ast {
            alluvium_syntax::ast::Statement::Call(call) => {
                Some(Box::new(Self::new(parsed.part(procedure_query(call)), types.clone(), Arc::clone(&variables))))
            }
            _ => None,
        };
        Self {
            parsed,
            types,
            variables,
            wanted: OnceLock::new(),
            prepared: Mutex::default(),
            cursor: Mutex::default(),
            shaped: OnceLock::new(),
            arguments,
        }
    }

    /// Returns a copy of the statement, without its plans, if a parameter of the type `record` has other fields than the planner has
    /// been told. That happens when the row has been upgraded after a change of its type. The copy serves one execution,
    /// because other calls share the statement and may see other attributes.
    pub fn rebound(&self, values: &[Datum]) -> Option<Self> {
        if !self.types.contains(&DataType::RECORD) {
            return None;
        }
        let mut variables: Option<Variables> = None;
        for (position, variable) in self.variables.entries.iter().enumerate() {
            if let (Ok(parameter), Some(described)) = (&variable.parameter, &variable.row_type)
                && self.types[*parameter] == DataType::RECORD
                && let Some(Datum::Record(row)) = values.get(*parameter)
                && row.row_type != *described
            {
                let copy = variables.get_or_insert_with(|| Variables::clone(&self.variables));
                copy.entries[position].row_type = Some(Arc::clone(&row.row_type));
            }
        }
        let variables = Arc::new(variables?);
        Some(Self { wanted: self.wanted.clone(), ..Self::new(self.parsed.clone(), self.types.clone(), variables) })
    }

    /// Returns the statement's parameters with these values.
    pub fn parameters<'a>(&'a self, values: &'a Arc<[Datum]>) -> Parameters<'a> {
        Parameters { values, types: &self.types, variables: Some(&self.variables) }
    }
}

/// The parameters of a utility statement, for the query inside it.
#[derive(Clone, Copy)]
pub(crate) struct Parameters<'a> {
    pub values: &'a Arc<[Datum]>,
    pub types: &'a [DataType],
    /// The names of the parameters, or `None` in a client's statement.
    pub variables: Option<&'a Arc<Variables>>,
}

/// The planned statement of a cursor.
pub(crate) struct CursorQuery {
    pub prepared: Arc<Prepared>,
    /// The table whose key columns are appended to the query's result columns, for WHERE CURRENT OF.
    pub table: Option<CursorTable>,
    /// Whether the query has a locking clause such as FOR UPDATE.
    pub locks_rows: bool,
}

/// The table whose rows a cursor gives.
#[derive(Clone)]
pub(crate) struct CursorTable {
    pub oid: Oid,
    /// The positions of the table's key columns. Their values follow the columns that the cursor's query asks for.
    pub key: Vec<usize>,
    /// The moment at which the cursor read its keys. It is set when the query starts.
    pub mark: CursorMark,
}

/// The columns that identify a row in a table without a primary key.
pub(crate) const LOCATOR: [(&str, DataType); 2] =
    [(CURSOR_LOCATOR[0], DataType::TID), (CURSOR_LOCATOR[1], DataType::OID)];

impl CursorTable {
    /// Returns the number of extra columns that the cursor reads to identify a row.
    pub fn key_columns(&self) -> usize {
        if self.key.is_empty() { LOCATOR.len() } else { self.key.len() }
    }
}
