//! Settings of PostgreSQL of which only some values are implemented. The other valid values are refused with 0A000.

use super::setting::{Definition, Effect, Kind, LOG_LEVELS, Unit, integer, superuser};

/// Defines a setting of which only the `supported` values are implemented. The first of them is the default.
const fn limited(
    name: &'static str,
    kind: Kind,
    supported: &'static [&'static str],
    description: &'static str,
) -> Definition {
    Definition::new(name, kind, supported[0], Effect::Limited(supported), description)
}

const C_LOCALES: &[&str] = &["C", "POSIX", "C.UTF-8", "C.utf8"];
const ENGLISH_LOCALES: &[&str] = &["", "C", "POSIX", "C.UTF-8", "C.utf8", "en_US", "en_US.UTF-8", "en_US.utf8"];
const NO_USAGE: &str = "Resource usage is not logged.";

/// The settings of which only some values are implemented, sorted by name.
pub const LIMITED: &[Definition] = &[
    limited("array_nulls", Kind::Bool, &["on"], "An unquoted NULL in array input is a null value."),
    limited(
        "backslash_quote",
        Kind::Enum(&["safe_encoding", "on", "off"]),
        &["safe_encoding", "on"],
        "A backslash escapes a quote in E'…'.",
    ),
    limited("debug_print_plan", Kind::Bool, &["off"], "Plans are not logged; use EXPLAIN."),
    limited("default_table_access_method", Kind::Text, &["heap"], "There is one table access method."),
    limited("default_tablespace", Kind::Text, &["", "pg_default"], "There are no other tablespaces."),
    limited("default_with_oids", Kind::Bool, &["off"], "Rows have no OIDs."),
    superuser(limited("lc_messages", Kind::Text, ENGLISH_LOCALES, "Messages are in English.")),
    limited("lc_monetary", Kind::Text, C_LOCALES, "Amounts of money are formatted as in the C locale."),
    limited("lc_numeric", Kind::Text, C_LOCALES, "Numbers are formatted as in the C locale."),
    limited("lc_time", Kind::Text, C_LOCALES, "Dates and times are formatted as in the C locale."),
    superuser(limited(
        "log_error_verbosity",
        Kind::Enum(&["terse", "default", "verbose"]),
        &["terse", "default"],
        "With default, errors are logged with their detail, hint and context.",
    )),
    superuser(limited("log_executor_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited("log_lock_waits", Kind::Bool, &["off"], "Lock waits are not logged; see pg_locks.")),
    superuser(limited(
        "log_min_messages",
        LOG_LEVELS,
        &["warning", "fatal"],
        "The server log is filtered by ALLUVIUM_LOG. With fatal, no statements are logged.",
    )),
    superuser(limited("log_parser_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited("log_planner_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited("log_statement_stats", Kind::Bool, &["off"], NO_USAGE)),
    superuser(limited(
        "log_temp_files",
        integer(-1, 2_147_483_647, Unit::Kilobytes),
        &["-1"],
        "Temporary files are not logged.",
    )),
    superuser(limited("pg_stat_statements.track_planning", Kind::Bool, &["off"], "Planning is not timed separately.")),
    superuser(limited("pg_stat_statements.track_utility", Kind::Bool, &["on"], "Utility statements are counted.")),
    limited("quote_all_identifiers", Kind::Bool, &["off"], "Identifiers are quoted only where necessary."),
    limited(
        "synchronous_commit",
        Kind::Enum(&["local", "remote_write", "remote_apply", "on", "off"]),
        &["on", "remote_write", "local", "off"],
        "Unless off, a commit waits for a majority of log nodes. It never waits for replicas (see alluvium.read_after).",
    ),
    limited("timezone_abbreviations", Kind::Text, &["Default"], "There is one set of time zone abbreviations."),
    superuser(limited("track_activities", Kind::Bool, &["on"], "Running statements are shown in pg_stat_activity.")),
    superuser(limited("track_counts", Kind::Bool, &["on"], "The use of tables, indexes and databases is counted.")),
    superuser(limited(
        "track_functions",
        Kind::Enum(&["none", "pl", "all"]),
        &["none"],
        "Function calls are not counted.",
    )),
    superuser(limited("track_io_timing", Kind::Bool, &["off"], "I/O is not timed by statement.")),
    limited("transform_null_equals", Kind::Bool, &["off"], "A comparison with NULL yields NULL."),
];
