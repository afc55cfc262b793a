//! The seam for a second engine: it takes over parts of plans that read much, from copies of the tables in another form. The row
//! engine can run every plan, and does so whenever the other one cannot answer.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use storage::Lsn;

use crate::error::Result;
use crate::executor::ExecContext;
use crate::functions::EvalContext;
use crate::interrupt::Interrupt;
use crate::plan::{OutputColumn, Plan};
use crate::types::{Datum, Row};

/// An engine that reads whole columns. Its answers are exact at the snapshot of the transaction that asks.
pub trait Engine: Send + Sync {
    /// Takes over a part of a plan, which reads no rows but those of its tables; or says, for people, what it cannot do.
    fn accept(&self, plan: &Arc<Plan>) -> Result<Arc<dyn Part>, String>;

    /// The tables that it knows, for the views `alluvium_columnar_tables`, `_columns` and `_segments`.
    fn tables(&self) -> Vec<EngineTable>;

    /// Takes a share of a query that runs on another compute of the branch, whose engine has written `request`. `open` begins to read a
    /// database, by its OID, as of an LSN.
    fn share(&self, request: &[u8], open: &dyn Fn(u32, Lsn) -> Result<ExecContext>) -> Result<ShareBatches>;

    /// Begins an object in the server's object store, for COPY TO.
    fn export(&self, name: &str, interrupt: &Arc<Interrupt>) -> Result<Box<dyn ExportFile>>;

    /// Begins a Parquet file with rows of these columns, as of an LSN.
    fn parquet(&self, columns: &[OutputColumn], lsn: Lsn) -> Result<Box<dyn ParquetFile>>;
}

/// What a share of a query gives: batches for the engine that has asked.
pub type ShareBatches = Box<dyn Iterator<Item = Result<Bytes>> + Send>;

/// A file or object that COPY TO writes.
pub trait ExportFile: Send {
    /// Appends bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<()>;

    /// Makes it complete; called once.
    fn finish(&mut self) -> Result<()>;
}

/// A Parquet file that is being written. What is finished of it is appended to `out`.
pub trait ParquetFile: Send {
    /// Adds a row.
    fn row(&mut self, row: &[Datum], eval: &EvalContext, out: &mut Vec<u8>) -> Result<()>;

    /// Ends the file; called once.
    fn end(&mut self, out: &mut Vec<u8>) -> Result<()>;
}

/// A table of which an engine has a copy, or was to have one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineTable {
    /// `pg_class.oid`
    pub oid: u32,
    /// Its name when a query last read it.
    pub name: String,
    /// Columns that queries have asked for: their positions in the table, and their sizes in bytes.
    pub columns: Vec<(usize, usize)>,
    /// The copy's segments in the order of the rows, then its patches: live rows and bytes of each.
    pub segments: Vec<(usize, usize)>,
    /// Rows of the copy.
    pub rows: usize,
    /// Size of the copy.
    pub bytes: usize,
    /// How much of that is in memory; the rest is on local disk.
    pub memory_bytes: usize,
    /// The state that the copy shows; none while there is no copy.
    pub lsn: Option<Lsn>,
    /// Rows that have changed since, as far as a query has asked.
    pub changed_rows: usize,
    /// As of when the copy is in the object store; none: it is not there.
    pub stored_lsn: Option<Lsn>,
    /// Bytes that came from there when the copy was asked for first; 0: it was made of rows.
    pub loaded_bytes: usize,
    /// Why there is no copy.
    pub refusal: Option<String>,
}

/// A part of a plan that an engine has taken over.
pub trait Part: Debug + Send + Sync {
    /// What it answers, as the row engine would.
    fn plan(&self) -> &Arc<Plan>;

    /// Computes the whole result. After any error but an interrupt the row engine takes over, as no row has been delivered.
    /// Errors that a client sees are therefore the row engine's.
    fn run(&self, context: &ExecContext, options: PartOptions) -> Result<Box<dyn Rows>>;

    /// The cost, in the planner's units, of filters that it has to compute row by row over whole tables.
    fn cost_by_rows(&self) -> f64;

    /// Whether everything that it reads is there, so that it would answer now.
    fn is_ready(&self) -> bool;

    /// The outcome of its last execution, for EXPLAIN. It never holds a value of a row.
    fn outcome(&self) -> String;
}

/// How a part is run.
#[derive(Clone, Copy, Debug)]
pub struct PartOptions {
    /// Missing copies of tables are built now. Otherwise they are built in the background, and the row engine answers.
    pub waits: bool,
    /// The query may read only the first rows. A large result is then left to the row engine, which can stop early.
    pub is_limited: bool,
}

/// The result of a part.
pub trait Rows: Send {
    /// Replaces `row` by the next one; false at the end.
    fn next(&mut self, row: &mut Row) -> Result<bool>;
}

/// Which statements another engine may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineUse {
    /// None.
    Off,
    /// Those that read much, once the tables' columns are in memory.
    On,
    /// All that it can, also if the columns have to be read first. For tests and comparisons.
    Force,
}
