//! The one rule for commits that are applied and not yet durable.
//!
//! A commit releases its locks as soon as it is applied, so that a hot row does not wait for one round trip to the log for each
//! update. Snapshots do not show such a commit. Code that looks beyond its snapshot can see it all the same: the grant of a lock,
//! the check of a key, the newest version of a locked row. The rule is that **the reader depends on what it saw**:
//!
//! 1. Its later snapshots include that commit, also those of its session's later transactions.
//! 2. Nothing reaches its client before that commit is visible, which for a synchronous commit means durable.
//! 3. The next holders of its locks depend on that commit too.
//!
//! The second point has one exception. A transaction that holds a lock which the commit has released may return rows and command
//! tags at once. Errors and notices still wait. The exception ends when the transaction gives that lock back, at its end at
//! the latest. Only the lock of a deleted row that SKIP LOCKED has passed counts as held, because its deleter would have caused the
//! same answer while it was running.
//!
//! ```text
//!   lock table ─┐                      ┌─► Dependencies::accept ──► the transaction's snapshots and its Handover
//!   sequencer  ─┼─► Observed<value> ───┤                       └──► the session's snapshots and its socket
//!   moved rows ─┘                      └─► Observed::wait_until_visible, for a reader without a transaction
//! ```
//!
//! The types keep the rule. Every function that reads beyond a snapshot returns an [`Observed`] value, and only this module can
//! open one. Every function that releases a lock takes a [`Handover`], and only this module can make one. The socket's part is in
//! `compute/wire/src/held_answers.rs`.
//!
//! Early release with commit dependencies is described by Graefe and others in "Controlled Lock Violation" (SIGMOD 2013).

mod observed;
mod of_transaction;

pub(crate) use observed::{Observed, Visibility};
pub(crate) use of_transaction::{Dependencies, Handover};
