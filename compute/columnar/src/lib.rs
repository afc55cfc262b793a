//! The columnar engine: runs the scan-heavy parts of queries on columnar copies of tables.
//!
//! ```text
//!  Plan ──accept──► Part (the same plan, found to be within what both engines mean alike)
//!                     │ run, at a snapshot
//!                     ▼
//!  tables: copy by column ─┬─► scan: segments less changed rows, and patches with these at the snapshot
//!  changed rows ───────────┘     │    (of the keys that commits wrote; on a replica, of the pages that changed)
//!                                ▼
//!              translate: DataFusion's operators, in our planner's order ──► rows for the row engine
//! ```
//!
//! - Answers are exact at any snapshot, with the transaction's own writes. Where anything is in the way, the row engine answers. A part
//!   is computed to its end before its first row goes out (`execution::result`), so that this is always possible.
//! - Columns that do not fit in memory go to local disk (`copies::cache`).
//! - Operators over arrays run only what means the same in both engines (`expressions::function`, `operators::aggregates`,
//!   `operators::window`). All other expressions over columns are computed by the row engine, once for each distinct
//!   value where there are few (`expressions::memo`). Floating-point numbers are added in any
//!   order, as in PostgreSQL's parallel plans.
//! - Sorts and groups spill. A part whose joins do not fit in memory runs again with merge joins, which spill too.
//! - A part's memory counts against the limit of statements (`execution::supervised`).
//! - Operators run on threads of a lower priority, so that transactions go first.
//!
//! COPY in Parquet is written (`files::parquet`) and read (`files::import`) here, too, because Arrow is.
//!
//! Copies are kept in the object store, too (`copies::stored`), so that the first queries after a start need not wait for them.
//!
//! **Absent:** SQL text, DataFusion's planner, durable local state.
//!
//! # Invariants
//!
//! - A part of a plan is accepted only if its translation over empty tables succeeds, so one piece of code decides what
//!   is supported and implements it.
//! - After any error or panic of a part, the row engine's plan runs. Errors of expressions therefore come only from the
//!   row engine, and a part never fails its statement.
//! - A copy shows a whole table at one LSN: immutable segments with masks over changed rows, and patches that hold
//!   those rows. Each row is live in exactly one of them (`compute/columnar/src/copies/copy/mod.rs`).
//! - A copy is moved to any snapshot by looking up the keys that commits wrote (`compute/engine/src/sequencer/changed_keys.rs`). Where
//!   these are unknown, as on a replica, the changed leaves are read again (`compute/columnar/src/copies/changed.rs`).
//! - Copies are built from committed definitions only. A transaction's own writes are one more patch; such a copy is
//!   never kept.
//! - Each segment holds a column in the narrowest form that fits, and otherwise as bytes (`columns::forms`). Rows with irregular
//!   values take a separate branch of the plan (`operators::scan::odd`, `translate::branches`).
//! - Values are compared, hashed and sorted only through their keys (`columns::keys`), whose equality and order are those of
//!   SQL.
//! - An expression gives decimals only if all its results have one scale; otherwise the row engine's arithmetic
//!   computes it. Sums of decimals have 128 bits and are checked.
//! - An aggregate is an expression over primitive ones whose state is their result (`operators::aggregates::primitive`), so
//!   groups, grouping sets and window frames share them.
//! - A hash join sends its build keys to the scans below its other side, which test them before reading other columns.
//! - UPDATE, DELETE and MERGE lock and recheck their input, which therefore stays with the row engine.
//! - COPY FROM the object store converts on other threads, and inserts on the session's thread in the order of the
//!   files. Its errors are those of a serial COPY.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod columns;
mod copies;
mod execution;
mod expressions;
mod files;
mod operators;
#[cfg(test)]
mod tests;
mod translate;

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_base::error::SqlError;
use alluvium_base::store::Interrupt;
use alluvium_executor::OperatorMemory;
use alluvium_executor::copy::{Compression, CopyIn};
use alluvium_executor::engine::{Engine, ExportFile, Listing, ParquetFile, StorePath};
use alluvium_objects::ObjectStore;
use alluvium_planner::plan::{OutputColumn, PartPlanner, Plan, PlannedPart};
use alluvium_storage::Lsn;
use alluvium_storage::local_cache::Headroom;
use alluvium_types::functions::system::information::EngineTable;
use copies::cache::{ColumnCache, ColumnDisk};
use copies::tables::{Storing, Tables};
use execution::part::ColumnarPart;

/// Resource limits of the engine.
pub struct Limits {
    /// Memory for the columns of tables.
    pub memory_bytes: usize,
    /// The local disk space for columns that do not fit in memory. The result of a subplan may take as much again.
    pub disk_bytes: usize,
    /// The directory for the columns that spill to disk.
    pub directory: PathBuf,
    /// The free space that those columns leave to other files, if `disk_bytes` follows the size of the disk.
    pub headroom: Option<Headroom>,
    /// Memory for joins and groups, shared with the row engine.
    pub operator_memory: Arc<OperatorMemory>,
}

/// The columnar engine, which runs the scan-heavy parts of queries on columnar copies of tables.
#[derive(Clone)]
pub struct Columnar {
    tables: Arc<Tables>,
    workers: Arc<execution::part::Workers>,
    /// The part of the server's own store that COPY uses.
    exports: Option<ObjectStore>,
}

impl Columnar {
    /// Starts the engine's threads. If `objects` is given, columnar copies are also saved there under
    /// [`alluvium_objects::stored_columns::prefix`], for restarts and for the branch's other compute nodes.
    pub fn new(limits: Limits, objects: Option<(ObjectStore, String)>) -> std::io::Result<Columnar> {
        let workers = Arc::new(execution::part::Workers::new(&limits)?);
        let Limits { memory_bytes, disk_bytes, directory, headroom, .. } = limits;
        // The other half is for copies under construction and for replaced ones that queries still read.
        let copies_bytes = memory_bytes.max(disk_bytes) / 2;
        let cache = ColumnCache::new(memory_bytes, ColumnDisk { directory, limit_bytes: disk_bytes, headroom });
        let storing =
            objects.clone().map(|(objects, prefix)| Storing::new(objects, prefix, copies_bytes, workers.pool.clone()));
        let tables = Arc::new(Tables::new(cache, copies_bytes, storing));
        workers.keep_up(Arc::downgrade(&tables));
        Ok(Columnar { tables, workers, exports: objects.map(|(objects, _)| objects.below(files::export::DIRECTORY)) })
    }

    /// Makes COPY write to a `directory` below the exports of the server's own store. It still reads the exports outside of it.
    pub fn with_separate_exports(self, directory: &str) -> Columnar {
        let separate = |shared: ObjectStore| {
            directory.split('/').fold(shared.clone(), |store, part| store.below(part)).over(shared)
        };
        Columnar { exports: self.exports.map(separate), ..self }
    }

    /// Returns the object store of a path. If there is none, fails with 0A000, naming `command`.
    fn objects_for(&self, command: &str, path: StorePath<'_>) -> alluvium_base::error::Result<ObjectStore> {
        path.store.map(ObjectStore::from_handle).or_else(|| self.exports.clone()).ok_or_else(|| {
            SqlError::unsupported(format!("{command} the object store on a compute without one"))
                .with_hint("Start it with --store.")
        })
    }
}

impl PartPlanner for Columnar {
    fn accept(&self, plan: &Arc<Plan>) -> Result<Arc<dyn PlannedPart>, SqlError> {
        ColumnarPart::new(plan.clone(), self.clone()).map(alluvium_executor::engine::planned)
    }
}

impl Engine for Columnar {
    fn tables(&self) -> Vec<EngineTable> {
        self.tables.list()
    }

    fn export(
        &self,
        to: StorePath<'_>,
        compression: Compression,
        interrupt: &Arc<Interrupt>,
    ) -> alluvium_base::error::Result<Box<dyn ExportFile>> {
        let objects = self.objects_for("COPY to", to)?;
        Ok(Box::new(files::export::ExportedObject::begin(
            &objects,
            to.path,
            compression,
            self.workers.pool.clone(),
            interrupt.clone(),
        )?))
    }

    fn import(
        &self,
        from: StorePath<'_>,
        copy: &mut CopyIn,
        interrupt: &Arc<Interrupt>,
    ) -> alluvium_base::error::Result<()> {
        files::import::run(&self.objects_for("COPY from", from)?, &self.workers, from.path, copy, interrupt)
    }

    fn list(&self, from: StorePath<'_>, interrupt: &Arc<Interrupt>) -> alluvium_base::error::Result<Box<dyn Listing>> {
        let objects = self.objects_for("COPY from", from)?;
        Ok(Box::new(files::import::Matches::begin(objects, self.workers.clone(), from.path, interrupt.clone())?))
    }

    fn parquet(&self, columns: &[OutputColumn], lsn: Lsn) -> alluvium_base::error::Result<Box<dyn ParquetFile>> {
        Ok(Box::new(files::parquet::File::new(columns, lsn)?))
    }
}
