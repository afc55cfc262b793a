//! Subscriptions, slots, jobs and imports in the admin API, metrics and health.

use super::{connection_string, run, wait_for_rows};
use crate::harness::{Program, wait_for};

const IMPORTS: &str = include_str!("../../control/import/src/sql/state.sql");

#[test]
fn failures_are_shown_without_secrets_and_end_with_their_objects() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [source, target] = ["source", "target"].map(|name| Program::start(&directory.path().join(name)));
    run(source.address, "CREATE TABLE t (n text); CREATE PUBLICATION p FOR TABLE t");
    let from = connection_string(source.address);
    run(target.address, &format!("CREATE TABLE t (n int); CREATE SUBSCRIPTION s CONNECTION '{from}' PUBLICATION p"));
    wait_for_rows(target.address, "SELECT state FROM alluvium_subscriptions", "streaming");
    run(source.address, "INSERT INTO t VALUES ('private')");
    run(target.address, "CREATE EXTENSION pg_cron; SELECT cron.schedule('1 second', $$SELECT 'private'::int$$)");
    let import = "INSERT INTO imports (database, name, source, step, estimated_rows, error, plan)
        VALUES ('shop', 'moving', 'private', 'copying', 0, 'private', '')";
    run(target.address, &format!("CREATE DATABASE alluvium_import;\n\\c alluvium_import\n{IMPORTS}; {import}"));

    let health = || target.admin_get("/v1/clusters/dev/health");
    for kind in ["subscription.failed", "job.failed", "import.failed"] {
        wait_for(kind, || health().contains(kind));
    }
    let flows = target.admin_get("/v1/clusters/dev/branches/main/replication");
    assert!(flows.contains("SQLSTATE 22P02 in table public.t at "), "{flows}");
    let failed = r#"alluvium_replication_failed{branch="main",kind="subscription",database="postgres",name="s"} 1"#;
    wait_for("the metric of the subscription", || target.admin_get("/metrics").contains(failed));
    wait_for("the metric of the slot", || {
        source.admin_get("/metrics").contains("alluvium_replication_retained_bytes{")
    });
    for text in [flows, health(), target.admin_get("/metrics")] {
        assert!(!text.contains("private") && !text.contains(&from), "{text}");
    }

    run(target.address, "DROP SUBSCRIPTION s; DROP DATABASE alluvium_import");
    // The statement can deadlock with the recording of a run, which locks the table of runs before its sequence.
    let drop_jobs = || crate::harness::tools::psql(target.address, &[], "DROP EXTENSION pg_cron");
    wait_for("the removal of pg_cron", || drop_jobs().status.success());
    wait_for("the end of the series", || !target.admin_get("/metrics").contains("alluvium_replication_"));
    wait_for("the end of the problems", || !health().contains(".failed"));
}
