//! Scheduled jobs in copies of a database, and the ways in which a run is cut short.

use crate::harness::Program;
use crate::harness::cluster::Cluster;
use crate::harness::tools::{client_program, succeeded};
use crate::replication::{run, wait_for_rows};

#[tokio::test(flavor = "multi_thread")]
async fn jobs_of_a_branch_or_a_dump_run_only_once_they_are_adopted() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::start(directory.path(), &["a"]).await;
    let main = cluster.address();
    run(
        main,
        "CREATE EXTENSION pg_cron; CREATE TABLE t (n int); SELECT cron.schedule('1 second', 'INSERT INTO t VALUES (1)')",
    );
    wait_for_rows(main, "SELECT succeeded > 0 FROM cron.job_status", "t");

    let published = "CREATE PUBLICATION p FOR ALL TABLES; SELECT tablename FROM pg_publication_tables ORDER BY 1; DROP PUBLICATION p";
    assert_eq!(run(main, published), "job\njob_run_details\nt");

    cluster.ctl(&["branch", "create", "trial"]);
    let branch = cluster.compute_of("trial", "127.0.0.1:0", "trial");
    let dump = succeeded("pg_dump", client_program("pg_dump", main).output().expect("it starts"));
    assert!(dump.contains("COPY cron.job ") && !dump.contains("job_state"), "{dump}");
    let restored = Program::start(&directory.path().join("restored"));
    run(restored.address, &dump);

    for copy in [branch.address("psql"), restored.address] {
        run(copy, "TRUNCATE t; SELECT cron.schedule('own', '1 second', 'SELECT')");
        wait_for_rows(copy, "SELECT succeeded > 1 FROM cron.job_status WHERE jobname = 'own'", "t");
        assert_eq!(run(copy, "SELECT count(*) FROM t; SELECT cron.adopt_jobs()"), "0\n1");
        wait_for_rows(copy, "SELECT count(*) > 0 FROM t", "t");
    }
}

#[test]
fn a_timeout_or_the_removal_of_its_job_ends_a_run() {
    let directory = tempfile::tempdir().expect("a directory");
    let program = Program::start(directory.path());
    run(
        program.address,
        "CREATE EXTENSION pg_cron; CREATE DATABASE other; ALTER DATABASE other SET statement_timeout = 50;
         SELECT cron.schedule_in_database('slow', '1 second', 'SELECT pg_sleep(600)', 'other');
         SELECT cron.schedule('endless', '1 second', 'SELECT pg_sleep(600)')",
    );
    wait_for_rows(
        program.address,
        "SELECT jobname FROM cron.job_status WHERE last_error LIKE '%statement timeout%'",
        "slow",
    );
    let status = "SELECT status FROM cron.job_run_details WHERE jobid = 2";
    wait_for_rows(program.address, status, "running");
    run(program.address, "SELECT cron.unschedule('endless')");
    wait_for_rows(program.address, status, "failed");
}
