//! PostgreSQL's subscriber and `pg_recvlogical`, while primaries are killed under load. `ALLUVIUM_CASES` sets the number of kills.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::cluster::Cluster;
use crate::harness::ports::free_port;
use crate::harness::tools::{client_program, setting, succeeded};
use crate::harness::{PASSWORD, wait_for};
use crate::replication::{run, start_peer, wait_for_rows, wait_until_equal};

const TABLE: &str = "CREATE TABLE t (id serial PRIMARY KEY);";
const WRITER: &str = "DO $$ BEGIN LOOP INSERT INTO t DEFAULT VALUES; PERFORM pg_sleep(0.002); COMMIT; END LOOP; END $$";

fn receiver(address: SocketAddr, file: &Path) -> Command {
    let mut command = client_program("pg_recvlogical", address);
    command.args(["--dbname=postgres", "--slot=lines", "--no-loop", "--fsync-interval=1", "--file"]).arg(file);
    command
}

fn received(file: &Path) -> BTreeSet<String> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.lines()
        .filter_map(|line| line.strip_prefix("table public.t: INSERT: id[integer]:"))
        .map(String::from)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_lose_nothing_in_failovers() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(directory.path(), &["a"]).await;
    let peer = start_peer();
    let mut address = cluster.address();
    let mut spare = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let file = directory.path().join("changes");
    run(address, &format!("{TABLE} CREATE PUBLICATION p FOR TABLE t"));
    succeeded("pg_recvlogical", receiver(address, &file).arg("--create-slot").output().expect("it starts"));
    run(address, "INSERT INTO t SELECT -generate_series(1, 100)");
    let password = PASSWORD.replace(' ', "%20");
    let source = format!("postgres://postgres:{password}@{address},{spare}/postgres?target_session_attrs=primary");
    run(peer.address, &format!("{TABLE} CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p WITH (streaming)"));

    cluster.compute_options = vec!["--standby".to_owned()];
    for round in 0..setting("ALLUVIUM_CASES", 2) {
        let standby = cluster.another_compute(&spare.to_string(), &format!("standby-{round}"));
        let wanted = run(address, "SELECT count(*) + 100 FROM t").parse::<usize>().expect("a number");
        let writer = client_program("psql", address).args(["-Xc", WRITER]).stderr(Stdio::null()).spawn();
        let reader = receiver(address, &file).arg("--start").spawn();
        wait_for("new lines", || received(&file).len() >= wanted);
        wait_for_rows(peer.address, &format!("SELECT count(*) >= {wanted} FROM t"), "t");
        cluster.compute.replace(standby).expect("a primary runs").kill();
        for child in [writer, reader] {
            child.expect("it starts").wait().expect("it ends with its connection");
        }
        std::mem::swap(&mut address, &mut spare);
        wait_for_rows(address, "SELECT pg_is_in_recovery()", "f");
    }

    let end = run(address, "INSERT INTO t DEFAULT VALUES; SELECT pg_current_wal_lsn()");
    succeeded(
        "pg_recvlogical",
        receiver(address, &file).args(["--start", "--endpos", &end]).output().expect("it starts"),
    );
    assert_eq!(received(&file), run(address, "SELECT id FROM t").lines().map(String::from).collect::<BTreeSet<_>>());
    wait_until_equal(address, peer.address, &["t"]);
    run(peer.address, "DROP SUBSCRIPTION s");
    assert_eq!(run(address, "SELECT slot_name FROM pg_replication_slots"), "lines");
}
