//! The settings that change what an application's statements mean, and that must therefore move with its database.

/// The settings that any role may set, and that change the results, the errors or the limits of statements. An import carries their
/// configured values, and compares them before its cutover.
pub const MEANINGFUL: &[&str] = &[
    "DateStyle",
    "IntervalStyle",
    "TimeZone",
    "array_nulls",
    "backslash_quote",
    "bytea_output",
    "check_function_bodies",
    "client_min_messages",
    "createrole_self_grant",
    "default_text_search_config",
    "default_transaction_deferrable",
    "default_transaction_isolation",
    "exit_on_error",
    "extra_float_digits",
    "hnsw.ef_search",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "ivfflat.probes",
    "lc_monetary",
    "lc_numeric",
    "lc_time",
    "lock_timeout",
    "pg_trgm.similarity_threshold",
    "pg_trgm.strict_word_similarity_threshold",
    "pg_trgm.word_similarity_threshold",
    "plpgsql.check_asserts",
    "plpgsql.extra_errors",
    "quote_all_identifiers",
    "restrict_nonsystem_relation_kind",
    "row_security",
    "search_path",
    "standard_conforming_strings",
    "statement_timeout",
    "timezone_abbreviations",
    "transaction_timeout",
    "transform_null_equals",
    "xmlbinary",
    "xmloption",
];

#[cfg(test)]
mod tests {
    use super::MEANINGFUL;
    use crate::{Context, DEFINITIONS, Definition, Effect};

    /// The prefixes of the other settings that any role may set and that have an effect.
    const NOT_CARRIED: &[&str] = &[
        // PostgreSQL does not have these.
        "alluvium.",
        // These belong to one connection or one transaction.
        "application_name",
        "client_encoding",
        "role",
        "session_authorization",
        "tcp_",
        "transaction_deferrable",
        "transaction_isolation",
        "transaction_read_only",
        "wal_sender_timeout",
        // The cutover itself sets this one.
        "default_transaction_read_only",
        // These choose plans and resources, which depend on the server.
        "cursor_tuple_fraction",
        "default_table_access_method",
        "default_tablespace",
        "default_with_oids",
        "enable_",
        "hypopg.enabled",
        "local_preload_libraries",
        "maintenance_work_mem",
        "plan_cache_mode",
        "temp_tablespaces",
        "work_mem",
        // These change only warnings and logs.
        "debug_print_",
        "escape_string_warning",
        "log_parameter_max_length_on_error",
        "md5_password_warnings",
        "plpgsql.extra_warnings",
        "plpgsql.print_strict_params",
        // A weaker value of the source must not weaken the target.
        "password_encryption",
        "scram_iterations",
        "synchronous_commit",
    ];

    #[test]
    fn every_setting_with_an_effect_is_classed() {
        let is_not_carried = |name: &str| NOT_CARRIED.iter().any(|prefix| name.starts_with(prefix));
        let misclassed: Vec<&str> = DEFINITIONS
            .iter()
            .filter(|definition| definition.context == Context::User && definition.effect != Effect::None)
            .map(|definition| definition.name)
            .filter(|name| MEANINGFUL.contains(name) == is_not_carried(name))
            .collect();
        assert_eq!(misclassed, [""; 0], "each setting belongs to exactly one of the two lists");
    }

    #[test]
    fn any_role_may_set_a_meaningful_setting() {
        for name in MEANINGFUL {
            assert_eq!(Definition::find(name).map(|definition| definition.context), Some(Context::User), "{name}");
        }
    }
}
