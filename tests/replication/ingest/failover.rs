//! Scheduled loads across failovers. `ALLUVIUM_FILES=1000 ALLUVIUM_CASES=20` is the full size.

use super::{LOAD, add_command, producer};
use crate::harness::cluster::Cluster;
use crate::harness::ports::free_port;
use crate::harness::s3::S3Server;
use crate::harness::tools::setting;
use crate::replication::{run, wait_for_rows};

#[tokio::test(flavor = "multi_thread")]
async fn each_file_and_each_run_commits_once_in_failovers() {
    let files: usize = setting("ALLUVIUM_FILES", 40);
    let failovers: usize = setting("ALLUVIUM_CASES", 2);
    let directory = tempfile::tempdir().expect("a directory");
    let server = S3Server::honest().await;
    let mut cluster = Cluster::start(directory.path(), &["a"]).await;
    let objects = producer(&server);
    cluster.ctl(&add_command("landing", &server, directory.path()).split(' ').collect::<Vec<_>>());
    let mut address = cluster.address();
    let command = format!("{LOAD}; INSERT INTO runs SELECT current_runid FROM cron.job_status; SELECT pg_sleep(0.5)");
    run(address, "CREATE EXTENSION pg_cron; CREATE TABLE t (file int, line int); CREATE TABLE runs (runid bigint)");
    run(address, &format!("SELECT cron.schedule('1 second', $${command}$$)"));

    cluster.compute_options = vec!["--standby".to_owned()];
    for round in 0..failovers {
        let standby = cluster.another_compute(&format!("127.0.0.1:{}", free_port()), &format!("standby-{round}"));
        // The names of a round lie between those of earlier ones.
        for file in (round..files).step_by(failovers) {
            objects.put(&format!("{file}.csv"), format!("{file},1\n{file},2\n").into()).await.expect("a file");
        }
        // The primary dies just before a commit, or just after one.
        let before = run(address, "SELECT count(*) FROM runs");
        let moment = match round % 2 {
            0 => "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'PgSleep'".to_owned(),
            _ => format!("SELECT count(*) > {before} FROM runs"),
        };
        wait_for_rows(address, &moment, "t");
        address = standby.address("psql");
        cluster.compute.replace(standby).expect("a primary runs").kill();
        wait_for_rows(address, "SELECT pg_is_in_recovery()", "f");
    }

    wait_for_rows(address, "SELECT count(*) FROM alluvium_loaded_files('t')", &files.to_string());
    // A job that is deactivated would not complete an interrupted run.
    let before = run(address, "SELECT succeeded FROM cron.job_status");
    wait_for_rows(address, &format!("SELECT succeeded > {before} FROM cron.job_status"), "t");
    run(address, "SELECT cron.alter_job(1, active => false)");
    assert_eq!(run(address, "SELECT count(*), count(DISTINCT t) FROM t"), format!("{0}|{0}", 2 * files));
    let other = "SELECT * FROM cron.job_run_details d
                 WHERE status <> 'succeeded' OR (SELECT count(*) FROM runs WHERE runid = d.runid) <> 1";
    wait_for_rows(address, other, "");
}
