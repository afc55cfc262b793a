//! The index for approximate nearest neighbours of vectors: small cells of 1-bit codes in one ordinary tree.
//!
//! ```text
//! writers ── put ──▶ pending entries ── step ──▶ cells of postings ◀── Builder
//!                          └─────────── Search ───────┘
//! ```
//!
//! A *cell* has a centre, and a *posting* for each row near it: the row's key and the signs of `vector − centre`. Inner cells have
//! postings of their children's centres. Each *prefix*, the value of an index's leading columns, has its own root.
//! The crate knows no SQL types and reads rows through [`Rows`], so the simulator can run it. `docs/internals/vector-index.md` has the design.
//!
//! # Invariants
//!
//! - In every snapshot, a row has a pending entry with its present value, or its place and postings are those of that value.
//!   Snapshots, savepoints, replicas and branches therefore need no code here. [`VectorIndex::check`] verifies it.
//! - A writer puts one new key, locks nothing and reads no cell. Only a [step](VectorIndex::step) changes cells, under one lock.
//!   So writers never wait for the index, and never conflict in it.
//! - An empty tree is an empty index. The last key of any other has 8 bytes, and is not below any pending key that was committed.
//! - A [`Search`] without a bound returns every row. With one, only the choice of rows is approximate.
//! - All arithmetic gives the same bits on every CPU, and all randomness has a fixed seed.

mod build;
mod cells;
mod check;
mod format;
mod index;
mod math;
mod rows;
mod search;
mod step;
pub mod testing;
mod writer;

pub use self::build::Builder;
pub use self::index::{MAX_DIMENSIONS, Metric, Sizes, VectorIndex};
pub use self::rows::{Row, Rows, Value, signs};
pub use self::search::{Figures, KeySet, Query, Search};
pub use self::step::{MAX_PENDING_ROWS, STEP_ROWS, Step};

#[cfg(test)]
mod tests;
