//! Settings of PostgreSQL of which only some values are implemented. The other valid values are refused with 0A000.

use super::setting::{Definition, Effect, Kind, LOG_LEVELS, MAX_INTEGER, Unit, integer, real, superuser};

/// Defines a setting of which only the `supported` values are implemented. The first of them is the default.
const fn limited(
    name: &'static str,
    kind: Kind,
    supported: &'static [&'static str],
    description: &'static str,
) -> Definition {
    Definition::new(name, kind, supported[0], Effect::Limited(supported), description)
}

const FORMAT_LOCALES: &[&str] = &["C", "POSIX", "C.UTF-8", "C.utf8", "en_US", "en_US.UTF-8", "en_US.utf8"];
const ENGLISH_LOCALES: &[&str] = &["", "C", "POSIX", "C.UTF-8", "C.utf8", "en_US", "en_US.UTF-8", "en_US.utf8"];
const NO_USAGE: &str = "Resource usage is not logged.";

/// The settings of which only some values are implemented, sorted by name.
pub const LIMITED: &[Definition] = &[
    superuser(limited("allow_in_place_tablespaces", Kind::Bool, &["off"], "There are no other tablespaces.")),
    superuser(limited(
        "allow_system_table_mods",
        Kind::Bool,
        &["off"],
        "System catalogs are computed, and cannot be altered.",
    )),
    limited("array_nulls", Kind::Bool, &["on"], "An unquoted NULL in array input is a null value."),
    limited(
        "backslash_quote",
        Kind::Enum(&["safe_encoding", "on", "off"]),
        &["safe_encoding", "on"],
        "A backslash escapes a quote in E'…'.",
    ),
    superuser(limited(
        "compute_query_id",
        Kind::Enum(&["auto", "regress", "on", "off"]),
        &["auto", "regress"],
        "Statements get an identifier only in pg_stat_statements.",
    )),
    limited("debug_print_parse", Kind::Bool, &["off"], "Syntax trees are not logged."),
    limited("debug_print_plan", Kind::Bool, &["off"], "Plans are not logged; use EXPLAIN."),
    limited("debug_print_rewritten", Kind::Bool, &["off"], "Syntax trees are not logged."),
    limited("default_table_access_method", Kind::Text, &["heap"], "There is one table access method."),
    limited("default_tablespace", Kind::Text, &["", "pg_default"], "There are no other tablespaces."),
    limited("default_with_oids", Kind::Bool, &["off"], "Rows have no OIDs."),
    limited("exit_on_error", Kind::Bool, &["off"], "An error does not end the session."),
    superuser(limited("ignore_checksum_failure", Kind::Bool, &["off"], "A read of a damaged page fails.")),
    superuser(limited("lc_messages", Kind::Text, ENGLISH_LOCALES, "Messages are in English.")),
    limited("lc_monetary", Kind::Text, FORMAT_LOCALES, "Amounts of money are formatted as in the locale C or en_US."),
    limited("lc_numeric", Kind::Text, FORMAT_LOCALES, "Numbers are formatted as in the locales C and en_US."),
    limited("lc_time", Kind::Text, FORMAT_LOCALES, "Dates and times are formatted as in the locales C and en_US."),
    limited("local_preload_libraries", Kind::Text, &[""], "No libraries are loaded."),
    superuser(limited(
        "log_error_verbosity",
        Kind::Enum(&["terse", "default", "verbose"]),
        &["terse", "default"],
        "With default, errors are logged with their detail, hint and context.",
    )),
    superuser(limited("log_executor_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited("log_lock_failures", Kind::Bool, &["off"], "A failure of NOWAIT is logged only as an error.")),
    superuser(limited(
        "log_min_duration_sample",
        integer(-1, MAX_INTEGER, Unit::Milliseconds),
        &["-1"],
        "Statements are not sampled for the log.",
    )),
    superuser(limited(
        "log_min_messages",
        LOG_LEVELS,
        &["warning", "fatal"],
        "The server log is filtered by ALLUVIUM_LOG. With fatal, no statements are logged.",
    )),
    superuser(limited(
        "log_parameter_max_length",
        integer(-1, 1_073_741_823, Unit::Bytes),
        &["0"],
        "The values of parameters are not logged.",
    )),
    limited(
        "log_parameter_max_length_on_error",
        integer(-1, 1_073_741_823, Unit::Bytes),
        &["0"],
        "Errors do not show the values of parameters.",
    ),
    superuser(limited("log_parser_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited("log_planner_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited("log_replication_commands", Kind::Bool, &["off"], "Replication commands are not logged.")),
    superuser(limited(
        "log_statement_sample_rate",
        real(0.0, 1.0, Unit::None),
        &["1"],
        "Statements are not sampled for the log.",
    )),
    superuser(limited("log_statement_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited(
        "log_temp_files",
        integer(-1, 2_147_483_647, Unit::Kilobytes),
        &["-1"],
        "Temporary files are not logged.",
    )),
    superuser(limited(
        "log_transaction_sample_rate",
        real(0.0, 1.0, Unit::None),
        &["0"],
        "Transactions are not sampled for the log.",
    )),
    superuser(limited("pg_stat_statements.track_planning", Kind::Bool, &["off"], "Planning is not timed separately.")),
    superuser(limited("pg_stat_statements.track_utility", Kind::Bool, &["on"], "Utility statements are counted.")),
    limited("quote_all_identifiers", Kind::Bool, &["off"], "Identifiers are quoted only where necessary."),
    superuser(limited("session_preload_libraries", Kind::Text, &[""], "No libraries are loaded.")),
    limited(
        "synchronous_commit",
        Kind::Enum(&["local", "remote_write", "remote_apply", "on", "off"]),
        &["on", "remote_write", "local", "off"],
        "Unless off, a commit waits for a majority of log nodes. It never waits for replicas (see alluvium.read_after).",
    ),
    limited("temp_tablespaces", Kind::Text, &["", "pg_default"], "There are no other tablespaces."),
    limited("timezone_abbreviations", Kind::Text, &["Default"], "There is one set of time zone abbreviations."),
    superuser(limited("track_activities", Kind::Bool, &["on"], "Running statements are shown in pg_stat_activity.")),
    superuser(limited("track_cost_delay_timing", Kind::Bool, &["off"], "There are no delays of VACUUM to time.")),
    superuser(limited("track_counts", Kind::Bool, &["on"], "The use of tables, indexes and databases is counted.")),
    superuser(limited(
        "track_functions",
        Kind::Enum(&["none", "pl", "all"]),
        &["none"],
        "Function calls are not counted.",
    )),
    superuser(limited("track_io_timing", Kind::Bool, &["off"], "I/O is not timed by statement.")),
    superuser(limited("track_wal_io_timing", Kind::Bool, &["off"], "Writes of the log are not timed by session.")),
    limited("transform_null_equals", Kind::Bool, &["off"], "A comparison with NULL yields NULL."),
    superuser(limited("update_process_title", Kind::Bool, &["off"], "A session has no process of its own.")),
    superuser(limited("zero_damaged_pages", Kind::Bool, &["off"], "A read of a damaged page fails.")),
];
