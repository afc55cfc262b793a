//! Read-only settings that describe the server. Programs read them to size their pools and to check their requirements.

use super::setting::{Context, Definition, Effect, Kind, Unit, integer};

const fn fact(name: &'static str, kind: Kind, value: &'static str, description: &'static str) -> Definition {
    Definition { context: Context::Internal, ..Definition::new(name, kind, value, Effect::Full, description) }
}

const COUNT: Kind = integer(0, i32::MAX as i64, Unit::None);

/// The read-only settings that describe the server, sorted by name. The listener overwrites the settings that describe
/// it when a session begins.
pub const SERVER: &[Definition] = &[
    fact("block_size", COUNT, "8192", "Size of a page, bytes."),
    fact("data_directory_mode", Kind::Text, "0700", "Permissions that pg_recvlogical gives its files."),
    fact("fsync", Kind::Bool, "on", "A commit is synced to the log's disks before it is acknowledged."),
    fact("max_connections", COUNT, "0", "Maximum number of connections, set by --max-connections."),
    fact("max_replication_slots", COUNT, "0", "Maximum number of replication slots, set by --max-replication-slots."),
    fact(
        "max_slot_wal_keep_size",
        integer(0, i32::MAX as i64, Unit::Megabytes),
        "0",
        "Size of the changes that a replication slot may retain, set by --max-slot-wal-keep-size.",
    ),
    fact("max_wal_senders", COUNT, "0", "Equals max_connections, which counts replication connections, too."),
    fact("shared_preload_libraries", Kind::Text, "", "No libraries are loaded."),
    fact("ssl", Kind::Bool, "off", "Whether this listener offers TLS."),
    fact("superuser_reserved_connections", COUNT, "0", "Connection slots reserved for superusers."),
    fact("track_commit_timestamp", Kind::Bool, "off", "Commit timestamps of rows are not recorded."),
    fact("wal_level", Kind::Text, "logical", "Changes are captured as publications and slots need them."),
    fact(
        "wal_segment_size",
        integer(1 << 20, 1 << 30, Unit::Bytes),
        "16777216",
        "The range of positions that replication clients keep in one file. The log has no such segments.",
    ),
];
