//! Internal items that `tests/replication/import` tests directly.

pub use crate::dump::{Definition, split};
pub use crate::fates::as_hnsw;
pub use crate::progress::{Meter, rows};
pub use crate::versions::adapt;
