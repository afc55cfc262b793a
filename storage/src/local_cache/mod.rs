//! The parts of the caches on local disk: their files, their order of eviction, and their share of the disk.
//!
//! Nothing is synced, and no lock is held during I/O. Every read verifies a checksum, so damage and a lost write are misses.

mod disk;
mod files;
mod headroom;
mod policy;

pub use disk::{Disk, LocalFile};
pub use files::FileCache;
pub use headroom::Headroom;
pub use policy::Replacement;
