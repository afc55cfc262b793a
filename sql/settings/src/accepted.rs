//! Settings of PostgreSQL that tune machinery which does not exist here. They are stored and shown, and have no effect.
//!
//! A setting that concerns security, integrity or locking, or that changes a result, does not belong in this list.

use super::setting::{Definition, Effect, Kind, Unit, integer, of_server};

pub(super) const fn accepted(name: &'static str, kind: Kind, default: &'static str) -> Definition {
    Definition::new(name, kind, default, Effect::None, "Accepted, no effect.")
}

const REAL: Kind = Kind::Real;

/// The PostgreSQL settings that are accepted but have no effect, sorted by name.
pub const ACCEPTED: &[Definition] = &[
    of_server(accepted("autovacuum_vacuum_scale_factor", REAL, "0.2")),
    of_server(accepted("autovacuum_vacuum_threshold", integer(0, 2_147_483_647, Unit::None), "50")),
    accepted("client_connection_check_interval", integer(0, 2_147_483_647, Unit::Milliseconds), "0"),
    accepted("constraint_exclusion", Kind::Enum(&["partition", "on", "off"]), "partition"),
    accepted("cpu_index_tuple_cost", REAL, "0.005"),
    accepted("cpu_operator_cost", REAL, "0.0025"),
    accepted("cpu_tuple_cost", REAL, "0.01"),
    accepted("cursor_tuple_fraction", REAL, "0.1"),
    accepted("default_statistics_target", integer(1, 10_000, Unit::None), "100"),
    accepted("debug_parallel_query", Kind::Enum(&["off", "on", "regress"]), "off"),
    accepted("default_toast_compression", Kind::Enum(&["pglz", "lz4"]), "pglz"),
    accepted("effective_cache_size", integer(1, 2_147_483_647, Unit::Pages), "524288"),
    accepted("effective_io_concurrency", integer(0, 1_000, Unit::None), "1"),
    accepted("enable_async_append", Kind::Bool, "on"),
    accepted("enable_gathermerge", Kind::Bool, "on"),
    accepted("enable_parallel_append", Kind::Bool, "on"),
    accepted("enable_parallel_hash", Kind::Bool, "on"),
    accepted("enable_partitionwise_aggregate", Kind::Bool, "off"),
    accepted("enable_partitionwise_join", Kind::Bool, "off"),
    accepted("force_parallel_mode", Kind::Enum(&["off", "on", "regress"]), "off"),
    accepted("from_collapse_limit", integer(1, 2_147_483_647, Unit::None), "8"),
    accepted("geqo", Kind::Bool, "on"),
    accepted("geqo_effort", integer(1, 10, Unit::None), "5"),
    accepted("geqo_generations", integer(0, 2_147_483_647, Unit::None), "0"),
    accepted("geqo_pool_size", integer(0, 2_147_483_647, Unit::None), "0"),
    accepted("geqo_selection_bias", REAL, "2"),
    accepted("geqo_threshold", integer(2, 2_147_483_647, Unit::None), "12"),
    accepted("gin_fuzzy_search_limit", integer(0, 2_147_483_647, Unit::None), "0"),
    accepted("hash_mem_multiplier", REAL, "2"),
    accepted("jit", Kind::Bool, "off"),
    accepted("jit_above_cost", REAL, "100000"),
    accepted("jit_inline_above_cost", REAL, "500000"),
    accepted("jit_optimize_above_cost", REAL, "500000"),
    accepted("join_collapse_limit", integer(1, 2_147_483_647, Unit::None), "8"),
    accepted("logical_decoding_work_mem", integer(64, 2_147_483_647, Unit::Kilobytes), "65536"),
    accepted("maintenance_io_concurrency", integer(0, 1_000, Unit::None), "10"),
    accepted("max_parallel_maintenance_workers", integer(0, 1_024, Unit::None), "2"),
    accepted("max_parallel_workers", integer(0, 1_024, Unit::None), "8"),
    accepted("max_parallel_workers_per_gather", integer(0, 1_024, Unit::None), "2"),
    accepted("min_parallel_index_scan_size", integer(0, 715_827_882, Unit::Pages), "64"),
    accepted("min_parallel_table_scan_size", integer(0, 715_827_882, Unit::Pages), "1024"),
    accepted("parallel_leader_participation", Kind::Bool, "on"),
    accepted("parallel_setup_cost", REAL, "1000"),
    accepted("parallel_tuple_cost", REAL, "0.1"),
    accepted("random_page_cost", REAL, "4"),
    accepted("recursive_worktable_factor", REAL, "10"),
    accepted("seq_page_cost", REAL, "1"),
    accepted("stats_fetch_consistency", Kind::Enum(&["none", "cache", "snapshot"]), "cache"),
    accepted("synchronize_seqscans", Kind::Bool, "on"),
    accepted("temp_buffers", integer(100, 1_073_741_823, Unit::Pages), "1024"),
    accepted("vacuum_cost_delay", integer(0, 100, Unit::Milliseconds), "0"),
    accepted("vacuum_cost_limit", integer(1, 10_000, Unit::None), "200"),
    accepted("vacuum_freeze_min_age", integer(0, 1_000_000_000, Unit::None), "50000000"),
    accepted("vacuum_freeze_table_age", integer(0, 2_000_000_000, Unit::None), "150000000"),
];
