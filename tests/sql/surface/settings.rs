//! The settings of PostgreSQL itself. Those of extensions have a dot in their names, and are not compared.

use alluvium_base::name_groups::NameGroups;

use super::{Servers, check_differences, only_in};

const ABSENT: NameGroups = NameGroups(include_str!("../../../sql/settings/src/postgres/absent.txt"));

/// The settings that a session can change and that have another default here, grouped by the reason.
const OTHER_DEFAULTS: NameGroups = NameGroups(
    "PostgreSQL replaces its built-in default when it is installed or started.
    TimeZone client_encoding default_text_search_config max_stack_depth timezone_abbreviations

The default suits this engine.
    deadlock_timeout work_mem

The log has no statements or values unless they are asked for.
    log_error_verbosity log_min_error_statement log_parameter_max_length

The feature does not exist.
    jit update_process_title",
);

/// The settings that have a narrower range here, grouped by the reason.
const OTHER_RANGES: NameGroups = NameGroups(
    "Linux refuses greater values.
    tcp_keepalives_count tcp_keepalives_idle tcp_keepalives_interval

The engine has its own bounds on memory.
    maintenance_work_mem work_mem",
);

fn sorted(list: NameGroups) -> Vec<&'static str> {
    let mut names: Vec<_> = list.entries().map(|(name, _)| name).collect();
    names.sort_unstable();
    names
}

fn query(columns: &str, condition: &str) -> String {
    format!("SELECT name, ROW({columns})::text FROM pg_settings WHERE name NOT LIKE '%.%' AND {condition}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_setting_exists_or_has_a_reason() {
    let servers = Servers::start().await;
    let all = query("vartype, unit, context, category, enumvals, pg_settings_get_flags(name)", "true");
    let facts = servers.facts(&all).await;
    check_differences(&facts, &[]);
    let [ours, theirs] = &facts;
    assert_eq!(only_in(ours, theirs), [""; 0]);
    assert_eq!(only_in(theirs, ours), sorted(ABSENT));
    for (name, reason) in ABSENT.entries() {
        servers.check_refusal(&format!("SHOW {name}"), reason).await;
    }
    check_differences(&servers.facts(&query("min_val, max_val", "true")).await, &sorted(OTHER_RANGES));
    check_differences(&servers.facts(&query("boot_val", "context ~ 'user'")).await, &sorted(OTHER_DEFAULTS));

    let port = servers.ours.query_one("SHOW port", &[]).await.expect("the setting exists");
    assert_eq!(port.get::<_, &str>(0), servers.program.address.port().to_string());

    for client in [&servers.ours, &servers.theirs] {
        client.batch_execute("CREATE ROLE plain; SET ROLE plain").await.expect("a new role");
    }
    let [our_visible, their_visible] = servers.facts(&all).await;
    let mut hidden = only_in(theirs, &their_visible);
    hidden.retain(|name| ours.contains_key(*name));
    assert_eq!(only_in(ours, &our_visible), hidden);
}
