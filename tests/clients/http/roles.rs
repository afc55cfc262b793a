//! The HTTP port while its compute changes: other branches, a restore, a promotion and a suspension.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::client::{request, single};
use super::websocket::log_in_and_run;
use super::{APP, Client, SETUP, Server, ctl, secured, wait_for_sleepers};
use crate::harness::cluster::{metric, query};
use crate::harness::tier::{TestLog, Tier};
use crate::harness::wait_for;

const TRIAL: &str = "postgresql://pg_branch.trial.app:right@host/postgres";

/// Whether a compute answers a query so. While its role changes, it may refuse or close the connection.
fn answers(compute: &Tier, sql: &str, expected: &str) -> bool {
    let mut response = String::new();
    let exchanged = TcpStream::connect(compute.address("http")).and_then(|mut socket| {
        socket.write_all(request(APP, "Connection: close\r\n", &single(sql)).as_bytes())?;
        socket.read_to_string(&mut response)
    });
    exchanged.is_ok() && response.contains(&format!(r#""rows":[["{expected}"]]"#))
}

#[test]
fn dev_serves_its_branches_and_goes_on_after_a_restore() {
    let server = Server::start("");
    server.ctl("branch create trial --user app");
    assert_eq!(server.client().run(TRIAL, "INSERT INTO t VALUES (1)"), "ok");
    assert_eq!(log_in_and_run(&mut server.client().upgrade("/v2"), TRIAL, "SELECT count(*) FROM t"), "1");
    assert_eq!(server.client().run(&TRIAL.replace("app:right", "postgres"), "SELECT 1"), "400 28P01");
    server.ctl("branch limit trial --connections 0");
    wait_for("the branch's limit", || server.client().run(TRIAL, "SELECT 1").ends_with("53300"));
    let mut client = server.client();
    assert_eq!(client.run(APP, "SELECT count(*) FROM t"), "0");

    client.send(request(APP, "", &single("SELECT pg_sleep(600)")));
    wait_for_sleepers(server.program.address, 1);
    server.ctl("branch restore main --from trial --yes");
    assert_eq!(client.reply().outcome(), "400 57P01");
    assert!(client.rest().is_empty());
    assert_eq!(server.client().run(APP, "SELECT count(*) FROM t"), "1");
    server.program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_promotes_refuses_and_wakes() {
    let files = tempfile::tempdir().unwrap();
    let options = secured(files.path(), "host all all all trust");
    let root = files.path().display();
    let log = TestLog::start(&files.path().join("log")).await;
    let common = format!("--log {} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 64MiB", log.address);
    let start = |line: String| Tier::start(&format!("{line} {common}").split(' ').collect::<Vec<_>>());
    let compute = |name: &str| {
        start(format!(
            "compute --pool --http-listen 127.0.0.1:0 --takeover-after 3s \
             --temp-dir {root}/{name} {options}"
        ))
    };
    let ctl = |line: &str| ctl(&format!("{line} --log {}", log.address));
    let _pages = start(format!("pageserver --shards 1 --store file://{root}/objects --data-dir {root}/pages"));
    let first = compute("a");
    ctl("instance scale primary 1 --wait");
    query(first.address("psql"), SETUP);

    let main = compute("b");
    ctl("instance scale primary 2 --wait");
    wait_for("the standby", || answers(&main, "SELECT pg_is_in_recovery()", "t"));
    let current = format!("{APP}?options=-calluvium.replica_reads%3Dcurrent");
    assert_eq!(Client::connect(first.address("http")).run(APP, "INSERT INTO t VALUES (7)"), "ok");
    assert_eq!(Client::connect(main.address("http")).run(&current, "SELECT n FROM t"), "7");
    wait_for("the count of current reads", || metric(&main, "alluvium_replica_current_reads_total") > 0.0);
    first.stop();
    wait_for("the promotion", || answers(&main, "SELECT pg_is_in_recovery()", "f"));

    ctl("instance scale primary 1 --wait");
    ctl("branch create trial --user app");
    let other = compute("c");
    ctl("instance create trial --type primary --branch trial --wait");
    let secure = || Client::connect_tls(other.address("http"), files.path());
    let place = "SELECT current_setting('port') || ' ' || ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let port = other.address("psql").port();
    wait_for("the instance", || secure().run(TRIAL, place) == format!("{port} true"));
    assert_eq!(Client::connect(main.address("http")).run(TRIAL, place), "400 57P03");
    assert_eq!(log_in_and_run(&mut Client::connect(main.address("http")).upgrade("/v2"), TRIAL, place), "57P03");

    let mut leaving = secure();
    leaving.send(request(TRIAL, "", &single("SELECT pg_sleep(600)")));
    wait_for_sleepers(other.address("psql"), 1);
    drop(leaving);
    wait_for_sleepers(other.address("psql"), 0);

    ctl("instance suspend-after trial 1s --wait");
    wait_for("the suspension", || ctl("instance list").to_lowercase().contains("suspended"));
    wait_for("a request to wake the instance", || answers(&other, "SHOW alluvium.branch", "trial"));
    drop((main, other));
    log.store.shutdown();
}
