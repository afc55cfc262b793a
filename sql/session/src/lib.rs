//! Sessions: the state of a connection between client messages. Statements, transaction blocks, prepared statements,
//! portals, cursors, settings; no sockets. The crate `wire` drives it:
//!
//! ```text
//! Query:    parse_script → for each: run_statement → fetch … → end_statement_group
//! Extended: prepare → bind → start_portal → describe → fetch … → Sync: end_statement_group
//! ```
//!
//! **Transaction blocks.** Statements outside a block run in an implicit transaction that lasts until
//! [`Session::end_statement_group`] (the end of a Query message, or Sync). A commit leaves its LSN in
//! [`Session::take_commit_lsn`]: the caller awaits its durability before the client hears of it.
//!
//! Statements are planned and run by the runner (`runner`), which statements can call again.
//!
//! Calls block (locks, page misses, long statements): see [`Session::scheduling_class`].
//!
//! # Modules
//!
//! The modules are listed lowest first, and each imports only from those before it. `tests/repository/imports.rs` checks this.
//!
//! | module | contents |
//! |---|---|
//! | `format` | the small enumerations of the protocol |
//! | `plans` | prepared statements, their plans and the plan cache |
//! | `features` | the types that hold a session's state: settings, portals, cursors, notices, advisory locks and exported snapshots |
//! | `context` | [`Server`], [`Service`], and [`SessionContext`], which holds the features by lifetime |
//! | `runner` | [`Runner`], which plans and runs statements, checks constraints and fires triggers |
//! | `routines` | the calls of routines, and the statements in their bodies |
//! | `client` | [`Session`]: transaction blocks, portals, utility statements and COPY |
//! | `functions` | the built-in functions that need a session |
//! | `callbacks` | the implementations of the traits through which lower layers call higher ones |
//!
//! Sessions report their activity and statistics to [`alluvium_monitoring`], and exchange notifications through
//! [`alluvium_notifications`].
//!
//! Replication, the index advisor and other background work are in the crates of `services/`. Each is a [`Service`], and works through
//! [`Server::background_session`] and the public methods of [`Session`], [`SessionContext`] and [`Runner`].
//!
//! # Invariants
//!
//! - The current role, the restriction in force and the running triggers are one stack of frames
//!   (`sql/session/src/context/frames.rs`). Only a guard's drop pops a frame, so an error or a panic cannot leave one behind.
//! - A security-restricted operation runs only the listed kinds of statements (`sql/session/src/routines/nested/utility.rs`). It
//!   defers no check, creates no temporary object, and sees no cursor of its caller. Its own cursors and settings end
//!   with it.
//! - A transaction under `alluvium.as_of` has one time, the catalog of that time and the rights of today
//!   (`sql/session/src/context/history.rs`, `sql/catalog/src/snapshot/past.rs`). Its plans are valid for that one catalog.
//! - The statements of a VOLATILE routine each have a snapshot; those of any other borrow the caller's statement and
//!   cannot write (`sql/session/src/routines/nested/mod.rs`). Only a DO or CALL of the client has the session, so only there can a
//!   transaction end. The cursors of its loops then keep their remaining rows.
//! - Every routine runs in a frame with its role and settings (`sql/session/src/routines/frame.rs`), and announces
//!   long work. A STABLE or IMMUTABLE one reads through its caller's statement. CALL evaluates its arguments in a
//!   query that ends before the procedure begins (`sql/session/src/routines/nested/call.rs`).
//! - A query runs only as far as rows are fetched, and keeps its statement until its portal closes. DDL on a table that
//!   an open query of the same session reads gets 55006.
//! - Sessions share one plan cache. An entry is used only while its text, parameter types, role, search path, settings
//!   and the version of each relation are unchanged (`sql/session/src/plans/cache.rs`).
//! - A session keeps a decision about a statement only for one epoch, which any DDL, change of role or SET of a built-in setting ends
//!   (`sql/session/src/context/environment.rs`). Privileges are checked and tables are locked for each execution.
//! - A plan records the catalog lookups that made it (`sql/planner/src/dependencies.rs`), including statistics and
//!   names that were not found. It is checked against the catalog of the session that uses it, so uncommitted DDL,
//!   rollback and replicas need no invalidation messages.
//! - Deferred checks and triggers share one log, and run in its order. A check reads the tables as they are when it runs. ROLLBACK TO
//!   SAVEPOINT cuts back the log, and the record of which events have run (`sql/session/src/runner/constraints/deferred.rs`).
//! - Each part of a session's state either moves with it to another compute, pins it, or is declared transient. Each commit that a
//!   gateway's client can see carries a receipt (`sql/session/src/context/mobility/mod.rs`).
//! - A forwarded query reaches only as far as the snapshot, and any use of the session voids its answer
//!   (`sql/types/src/functions/framework/context/values.rs`). The primary then runs the query itself
//!   (`sql/session/src/runner/forwarding/mod.rs`).
//! - Notifications are delivered in commit order, after their commit is durable (`sql/notifications/src/lib.rs`).
//!   They stay in the memory and the temporary files of one primary. A listener that falls too far behind is
//!   terminated; no commit fails because of it.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod callbacks;
mod client;
mod context;
mod features;
mod format;
mod functions;
mod plans;
mod routines;
mod runner;
pub mod testing;
#[cfg(test)]
mod tests;

pub use client::connect::ConnectionRequest;
pub use client::portal::{Fetched, RowSink, SchedulingClass};
pub use client::resume::Resumption;
pub use client::statement_log::Request;
pub use client::{PipelineEffect, Session};
pub use context::SessionContext;
pub use context::budget::Workload;
pub use context::checked_trees::CheckedTrees;
pub use context::connection::ConnectionState;
pub use context::frames::{FrameGuard, FrameKind, FrameRole};
// Clippy finds this path of `clippy.toml` only if it has a statement of its own.
pub use context::host::History;
pub use context::host::{AccessFile, NamedStores, PoolCall, PrimaryLink, ReadPool};
pub use context::lifecycle::Savepoint;
pub use context::mobility::effects::Effect;
pub use context::mobility::{CommitKind, MAX_STATE_BYTES, ReceiptWriter, Repetition, StateChanges};
pub use context::prospect::CommitProspect;
pub use context::server::Server;
pub use context::service::{
    DdlCall, EarlyExecution, Registry, Service, ServiceCall, ServiceWorker, SessionExtension, TransactionExtension,
};
pub use features::exported_snapshots::SnapshotExports;
pub use features::notices::Notice;
pub use features::portal::Columns;
pub use features::settings::{OptionalFeature, SessionSettings, SettingsGuard};
pub use format::{Format, Severity, TransactionStatus};
pub use functions::sequences::setval;
pub use plans::kinds::dml_of;
pub use plans::prepared::{CachedPlan, Described, Prepared, hinted_types};
pub use runner::Runner;
pub use runner::forwarding::messages::MAX_FORWARDED_REQUEST_BYTES;
