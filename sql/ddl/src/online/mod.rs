//! The work that a schema change does on existing rows, and the way in which it runs beside readers and writers.
//!
//! The actions of a statement read no rows themselves. They submit their work (`submit.rs`) to a plan, which has one *pass* for each
//! table (`plan.rs`). A *follower* runs a pass on the rows of one snapshot, and can then apply later changes (`follower.rs`).
//!
//! ```text
//!   rehearse   run the statement without its strong locks, and undo it. This yields the plan and the list of locks
//!   load       run the passes at a snapshot, into provisional trees that no descriptor names
//!   catch up   apply the rows that have changed since, in rounds, until few are left
//!   switch     take all locks, and apply the rest
//!   adopt      run the statement again. If it makes the same plan, its descriptors get the provisional trees
//! ```
//!
//! Every decision of a statement is thus made under its full locks, and an action needs no knowledge of online changes. A blocking
//! statement runs only once, and its followers only load. `statement.rs` chooses between the two ways.

pub(crate) mod catch_up;
pub(crate) mod describe;
mod differences;
mod follower;
mod index_changes;
mod key_follower;
pub(crate) mod locking;
mod obstacles;
pub(crate) mod plan;
mod policy;
pub(crate) mod premises;
mod rehearsal;
mod row_function;
mod separate;
mod statement;
pub(crate) mod submit;
