//! Explicit `Send` and `Sync` for [`Server`], which shorten the compilation of the crates above.
//!
//! The catalog and the plan cache reach every type of the syntax tree and of plans. The compiler derives an auto trait
//! by visiting all of them, and does so again for each obligation of each asynchronous method that holds a server.

use super::server::Server;

// SAFETY: every field is `Send`, as the check below proves.
unsafe impl Send for Server {}
// SAFETY: every field is `Sync`, as the check below proves.
unsafe impl Sync for Server {}

/// Generates a function that compiles only if the list of fields is complete and each field is `Send` and `Sync`.
macro_rules! check_fields {
    ($($field:ident),*) => {
        |server| {
            fn shareable<T: Send + Sync>(_: &T) {}
            let Server { $($field),* } = server;
            $(shareable($field);)*
        }
    };
}

const _: fn(&Server) = check_fields!(
    store,
    catalogs,
    row_ids,
    activity,
    roster_writer,
    clock,
    operator_memory,
    temporary_directory,
    started_us,
    plans,
    statements,
    usage,
    exported_snapshots,
    copies,
    tid_aliases,
    channels,
    engine,
    host,
    defaults,
    services
);
