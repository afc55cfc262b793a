//! The limits of the log service that its clients must respect.

/// Branches that one log cluster serves at a time. Bounds a checkpoint's size.
pub const MAX_BRANCHES: usize = 16_384;
/// The maximum total size of the keys and values in the metadata map.
pub const MAX_METADATA_BYTES: usize = 4 << 20;
/// Longest key of the metadata map.
pub const MAX_KEY_BYTES: usize = 1024;
/// Longest value of the metadata map.
pub const MAX_VALUE_BYTES: usize = 256 << 10;
