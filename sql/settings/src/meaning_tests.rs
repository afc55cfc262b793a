//! Each setting is either carried by an import, or known not to change what statements mean.

use alluvium_base::meaningful_settings::MEANINGFUL;

use crate::{Context, DEFINITIONS, Definition, Effect};

/// The prefixes of the other settings that any role may set and that have an effect.
const NOT_CARRIED: &[&str] = &[
    // PostgreSQL does not have these.
    "alluvium.",
    // These belong to one connection or one transaction.
    "application_name",
    "client_connection_check_interval",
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
