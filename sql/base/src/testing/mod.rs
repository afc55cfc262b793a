//! An in-memory storage engine, for tests of everything above [`crate::store`]: the same contract as `compute`'s,
//! without pages and log, and the oracle that `compute` is compared with.

mod cursor;
mod locks;
mod memory_store;
mod sequential;
mod transaction;

pub use memory_store::MemoryStore;
pub use sequential::Sequential;

#[cfg(test)]
mod tests;
