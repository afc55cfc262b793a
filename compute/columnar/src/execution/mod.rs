//! Execution of a subplan: admission, memory, cancellation and its result.

pub(crate) mod admission;
pub(crate) mod operator_memory;
pub(crate) mod part;
pub(crate) mod pool;
pub(crate) mod result;
pub(crate) mod spill;
pub(crate) mod supervised;
pub(crate) mod yielding;
