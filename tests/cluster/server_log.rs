//! The server log and the banner: a server works as usual without them, and routine events are no errors.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::harness::api::Api;
use crate::harness::cluster::{query, wait_for_answer};
use crate::harness::ports::{free_port, wait_for_listener};
use crate::harness::tier::Tier;
use crate::harness::{config, connect};

const HANGS_AFTER: Duration = Duration::from_secs(60);

fn closed_pipe() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

fn full_disk() -> Stdio {
    std::fs::File::options().write(true).open("/dev/full").expect("Linux has it").into()
}

#[tokio::test]
async fn output_that_cannot_be_written_fails_no_statement() {
    for output in [closed_pipe, full_disk] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let [listen, admin] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
        let mut command = Command::new(crate::harness::binary());
        command.args(["dev", "--listen", &listen, "--admin-listen", &admin, "--data-dir"]).arg(directory.path());
        command.env("ALLUVIUM_LOG", "debug").stdout(output()).stderr(output());
        let server = Tier::watched_at(command.spawn().expect("the program starts"), &admin);
        wait_for_listener(&admin).await;
        wait_for_answer(&server, "/healthz", "200 OK").await;
        let address = listen.parse().expect("an address");
        query(address, "CREATE TABLE t AS SELECT n FROM generate_series(1, 100) AS n");
        // Building columns is logged.
        assert!(query(address, "SET alluvium.columnar = force; SELECT sum(n) FROM t").ends_with("5050"));
        server.stop();
    }
}

#[tokio::test]
async fn a_log_that_is_not_read_blocks_neither_statements_nor_the_stop() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let listen = format!("127.0.0.1:{}", free_port());
    let mut command = Command::new(crate::harness::binary());
    command.args(["dev", "--listen", &listen, "--admin-listen", "127.0.0.1:0", "--data-dir"]).arg(directory.path());
    command.env("ALLUVIUM_LOG", "warn,statements=info").stdout(Stdio::piped()).stderr(writer);
    let server = Tier::of(command.spawn().expect("the program starts"), "dev");
    drop(command);
    let client = connect(&config(listen.parse().expect("an address"))).await;
    client.batch_execute("SET log_statement = 'all'").await.expect("a setting");
    let statement = client.prepare(&format!("SELECT /* {} */ 1", "x".repeat(8000))).await.expect("a statement");
    let log_statements = async |count: usize| {
        for _ in 0..count {
            timeout(HANGS_AFTER, client.execute(&statement, &[])).await.expect("it is not blocked").expect("it runs");
        }
    };
    // More than the pipe, the writer and the queue hold together.
    log_statements(1100).await;
    let lines = BufReader::new(reader.try_clone().expect("a descriptor")).lines();
    let reading = spawn_blocking(|| lines.map_while(Result::ok).any(|line| line.contains("log lines were dropped")));
    assert!(timeout(HANGS_AFTER, reading).await.expect("the loss is reported").expect("no panic"));
    // The pipe is full again.
    log_statements(20).await;
    server.stop();
}

#[tokio::test]
async fn deleting_a_branch_logs_no_error() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let log = tempfile::NamedTempFile::new().expect("a temporary file");
    let mut command = Command::new(crate::harness::binary());
    command
        .args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir"])
        .arg(directory.path());
    command.env("ALLUVIUM_LOG", "info").stdout(Stdio::piped()).stderr(log.reopen().expect("a descriptor"));
    let server = Tier::of(command.spawn().expect("the program starts"), "dev");
    let api = Api { address: server.address("watch"), token: "" };
    assert_eq!(api.call("POST", "/v1/clusters/dev/branches?branchId=trial", "").0, 200);
    let client = connect(config(server.address("psql")).options("-c alluvium.branch=trial")).await;
    assert_eq!(api.call("DELETE", "/v1/clusters/dev/branches/trial", "").0, 200);
    assert!(client.batch_execute("CREATE TABLE t ()").await.is_err());
    server.stop();
    let logged = std::fs::read_to_string(log.path()).expect("the log is text");
    assert!(logged.contains("stopped serving a database branch") && !logged.contains("ERROR"), "{logged}");
}

#[tokio::test]
async fn a_signal_before_the_banner_stops_dev_in_good_order() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [listen, admin] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    let mut command = Command::new(crate::harness::binary());
    command.args(["dev", "--listen", &listen, "--admin-listen", &admin, "--data-dir"]).arg(directory.path());
    // Replicas start between the first answer and the banner.
    command.args(["--replicas", "2", "--read-listen", "127.0.0.1:0"]).env("ALLUVIUM_LOG", "warn").stdout(Stdio::null());
    let server = Tier::watched_at(command.spawn().expect("the program starts"), &admin);
    wait_for_listener(&listen).await;
    let _client = connect(&config(listen.parse().expect("an address"))).await;
    server.stop();
}

#[test]
fn ctl_ends_silently_when_its_reader_has() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(crate::harness::binary());
    let output =
        command.args(["ctl", "secrets"]).arg(directory.path()).stdout(closed_pipe()).output().expect("it starts");
    assert_eq!((output.status.signal(), &*String::from_utf8_lossy(&output.stderr)), (Some(libc::SIGPIPE), ""));
}
