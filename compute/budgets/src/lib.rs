//! Budgets: groups of sessions, and what each group may take from the others.
//!
//! ```text
//! process ─┬─ its own branch (100) ─┬─ sessions without a budget (100, never slowed)
//!          │                        └─ role analyst (10)
//!          └─ hosted branch (25) ───┬─ sessions without a budget (100)
//!                                   └─ role analyst (10)
//! ```
//!
//! The leaves are the *groups*. In each *round*, the [`Scheduler`] divides the cores among the branches, and then among the groups of
//! each branch (`shares.rs`). A group that comes near its share is *slowed*: its sessions take turns, and sleep while it has used more
//! than its share (`cpu.rs`). The operating system would otherwise divide the cores by the number of threads.
//!
//! A branch can also have the other limits of a budget. A statement must then keep those of its role and those of its branch.
//!
//! [`alluvium_base::budget`] lists the places at which a statement meets its budget.
//!
//! # Invariants
//!
//! - A session's group follows from its login role and the committed catalog, and from nothing else.
//! - A session of the process's own branch is never delayed unless its role or that branch has a limit.
//!   Its statements lock no mutex of this crate.
//! - While no session has a budget, nothing is measured.
//! - A session that blocks another group's session does not queue, and runs on that group's share if its weight is
//!   no lower (`inheritance.rs`). So a role gains nothing by waiting for itself.
//! - Turns and slots are taken back from a session that waits for a lock or for its client, so budgets cause no deadlock.
//! - The decisions take the time as an argument. Only `clocks.rs` reads a clock.

mod branch;
mod clocks;
mod cpu;
mod governor;
mod groups;
mod inheritance;
mod memory;
mod meter;
mod publisher;
mod scheduler;
mod seat;
mod service;
mod shares;
mod status;
#[cfg(test)]
mod tests;
mod timeout;

pub use groups::DEFAULT_BRANCH_WEIGHT;
pub use scheduler::Scheduler;
pub use service::{set_branch_limits, snapshot};
pub use status::{BudgetStatus, Totals};
