//! The functions named `pg_…`, and the OIDs of all functions and operators.

use std::collections::BTreeSet;

use alluvium_base::name_groups::NameGroups;

use super::{Servers, check_differences, only_in};

const ABSENT: NameGroups = NameGroups(include_str!("../../../sql/types/src/functions/framework/absent.txt"));

/// The functions that the binder replaces with a system view. They have no row in `pg_proc`.
const VIEW_FUNCTIONS: &[&str] = &[
    "pg_available_extension_versions",
    "pg_available_extensions",
    "pg_cursor",
    "pg_get_wait_events",
    "pg_hba_file_rules",
    "pg_ident_file_mappings",
    "pg_lock_status",
    "pg_prepared_statement",
    "pg_show_all_file_settings",
    "pg_show_all_settings",
    "pg_show_replication_origin_status",
    "pg_stat_get_archiver",
    "pg_stat_get_io",
    "pg_stat_get_recovery_prefetch",
    "pg_stat_get_slru",
    "pg_stat_get_wal",
    "pg_timezone_names",
];

const SIGNATURE: &str = "proname || ' ' || proargtypes::text";

fn names(signatures: Vec<&str>) -> BTreeSet<&str> {
    signatures.into_iter().map(|signature| signature.split_once(' ').expect("a name and its arguments").0).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_function_exists_or_has_a_reason() {
    let servers = Servers::start().await;
    let query =
        format!("SELECT {SIGNATURE}, (prorettype, proretset, proacl)::text FROM pg_proc WHERE proname ~ '^pg_'");
    let facts = servers.facts(&query).await;
    // Access control lists are arrays of text.
    check_differences(&facts, &["pg_get_acl 26 26 23"]);
    let [ours, theirs] = &facts;
    // PostgreSQL has this function in an extension.
    assert_eq!(names(only_in(ours, theirs)), BTreeSet::from(["pg_stat_statements_reset"]));
    let missing = names(only_in(theirs, ours));
    let listed: BTreeSet<_> = ABSENT.entries().map(|(name, _)| name).chain(VIEW_FUNCTIONS.iter().copied()).collect();
    assert!(missing == listed, "not listed, or listed needlessly: {:?}", &missing ^ &listed);
    for (name, reason) in ABSENT.entries() {
        servers.check_refusal(&format!("SELECT pg_catalog.{name}()"), reason).await;
    }
    for name in VIEW_FUNCTIONS {
        servers.ours.prepare(&format!("SELECT * FROM {name}()")).await.expect(name);
    }
    // Some of these functions name the column of a view, which is not looked up before the call.
    let counters = "SELECT proname::text FROM pg_proc WHERE proname ~ '^pg_stat_get_' AND pronargs = 1";
    for row in servers.ours.query(counters, &[]).await.expect(counters) {
        let name: &str = row.get(0);
        servers.ours.batch_execute(&format!("SELECT * FROM {name}('0')")).await.expect(name);
    }

    // The higher OIDs are assigned by initdb, and depend on the platform.
    let by_signature = format!("SELECT {SIGNATURE}, oid::text FROM pg_proc WHERE oid < 10000");
    check_differences(&servers.facts(&by_signature).await, &[]);
    let operators = "SELECT (oprname, oprleft, oprright)::text, (oid, oprcode::oid)::text FROM pg_operator";
    check_differences(&servers.facts(operators).await, &[]);
}
