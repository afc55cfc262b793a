//! `alluvium dev --temporary` and `alluvium run`: their isolation, their end, and the failover and the replica of a branch.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use tempfile::tempdir;
use tokio_postgres::{Client, Config, NoTls};

use crate::harness::api::Api;
use crate::harness::{binary, connect, state, tools, wait_for};

const CLUSTER: &str = "/v1/clusters/dev";

/// A process that has printed the line of a temporary server.
struct Server {
    child: Child,
    line: Value,
}

fn alluvium(place: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.args(arguments).env("TMPDIR", place);
    command
}

impl Server {
    fn start(place: &Path) -> Server {
        Server::of(&mut alluvium(place, &["dev", "--temporary"]))
    }

    fn of(command: &mut Command) -> Server {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let mut line = String::new();
        BufReader::new(child.stdout.take().expect("it is piped")).read_line(&mut line).expect("it is text");
        Server { child, line: serde_json::from_str(&line).expect("the first line is JSON") }
    }

    fn text(&self, key: &str) -> &str {
        self.line[key].as_str().expect("the line has the key")
    }

    fn directory(&self) -> &Path {
        Path::new(self.text("directory"))
    }

    fn api(&self) -> Api<'_> {
        let address = self.text("admin").trim_start_matches("http://").parse().expect("an address");
        Api { address, token: self.text("token") }
    }

    fn change(&self, method: &str, path: &str) {
        let (status, body) = self.api().call(method, &format!("{CLUSTER}/{path}"), "");
        assert_eq!(status, 200, "{path}: {body}");
    }

    async fn connect(&self, key: &str, branch: &str) -> Client {
        connect(self.text(key).parse::<Config>().expect("a URL").options(format!("-c alluvium.branch={branch}"))).await
    }

    /// Sends a signal while the standard input stays open, and returns the exit code.
    fn end_by(&mut self, signal: i32) -> Option<i32> {
        // SAFETY: the call takes no pointers, and the process is ours.
        assert_eq!(unsafe { libc::kill(self.child.id().cast_signed(), signal) }, 0);
        wait_for("the end of the process", || self.child.try_wait().expect("it is ours").is_some());
        self.child.try_wait().expect("it is ours").and_then(|status| status.code())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // This closes the standard input first.
        let _ = self.child.wait();
    }
}

async fn value(client: &Client, expression: &str) -> String {
    client.query_one(&format!("SELECT ({expression})::text"), &[]).await.expect("it succeeds").get(0)
}

fn entries(place: &Path) -> usize {
    std::fs::read_dir(place).expect("it exists").count()
}

/// Whether a process has ended. In a container, an orphan may never be reaped.
fn has_ended(process: &str) -> bool {
    !std::fs::read_to_string(format!("/proc/{process}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[tokio::test]
async fn it_is_private_and_reaches_no_bucket() {
    let place = tempdir().unwrap();
    let bucket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", bucket.local_addr().unwrap());
    let server = Server::of(alluvium(place.path(), &["dev", "--temporary"]).envs([
        ("ALLUVIUM_STORE", "s3://real/data"),
        ("ALLUVIUM_BACKUP_TO", "s3://real/backups"),
        ("ALLUVIUM_ENCRYPTION_KEY_COMMAND", "false"),
        ("ALLUVIUM_MEMORY", "invalid"),
        ("ALLUVIUM_LOG_FORMAT", "invalid"),
        ("AWS_ENDPOINT", endpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
    ]));
    let client = server.connect("url", "main").await;
    assert_eq!(value(&client, "current_setting('fsync')").await, "off");
    let segments = std::fs::read_dir(server.directory().join("log")).unwrap();
    let used_bytes: u64 =
        segments.filter_map(|entry| entry.unwrap().metadata().ok()).map(|file| file.blocks() * 512).sum();
    assert!(used_bytes < 1 << 20, "the log takes {used_bytes} bytes");

    assert_eq!(server.directory().metadata().unwrap().mode() & 0o777, 0o700);
    let mut stranger: Config = server.text("url").parse().unwrap();
    assert_eq!(state(stranger.password("guess").connect(NoTls).await.map(drop)), "28P01");
    let stranger = Api { token: "guess", ..server.api() };
    assert_eq!(stranger.call("POST", &format!("{CLUSTER}/branches/main:restart"), "").0, 401);
    let reads: Config = server.text("read_url").parse().unwrap();
    std::net::TcpListener::bind(("127.0.0.1", reads.get_ports()[0])).expect_err("the idle read port is reserved");

    client.batch_execute("COPY (SELECT 1) TO 's3://real/file.csv'").await.unwrap_err();
    let amazon = "[default]\naws_access_key_id = test\naws_secret_access_key = test";
    for (url, credentials) in [("s3://real", amazon), ("az://real", "AccountName=a;AccountKey=AA==")] {
        let store = json!({"url": url, "endpoint": endpoint, "credentials": credentials}).to_string();
        let (_, answer) = server.api().call("PUT", &format!("{CLUSTER}/stores/real"), &store);
        assert!(answer.to_string().contains("a temporary server cannot use buckets"), "{answer}");
    }
    bucket.set_nonblocking(true).unwrap();
    bucket.accept().expect_err("the server has not connected");
    drop(server);
    assert_eq!(entries(place.path()), 0);
}

#[test]
fn a_refused_start_leaves_nothing() {
    let place = tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let check = |option: &str, reason: &str| {
        let output = alluvium(place.path(), &["run", "-o", option, "--", "true"]).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(reason), "{option}: {errors}");
        assert_eq!(entries(place.path()), 0);
    };
    for name in ["data-dir", "store", "archive", "backup-to", "encryption-key-command", "hba-file"] {
        check(&format!("{name}=x"), "cannot be used with");
    }
    check("replicas=2", "at most 1 read replica");
    check(&format!("listen={}", taken.local_addr().unwrap()), "is in use");
}

#[test]
fn a_start_removes_only_abandoned_directories() {
    let place = tempdir().unwrap();
    let named = |digit: &str| place.path().join(format!("alluvium-temporary-{}", digit.repeat(32)));
    let mut living = Server::start(place.path());
    let mut killed = Server::start(place.path());
    killed.end_by(libc::SIGKILL);
    let precious = place.path().join("alluvium-temporary-notes");
    std::fs::create_dir_all(precious.join("inner")).unwrap();
    std::os::unix::fs::symlink(&precious, named("a")).unwrap();
    std::os::unix::fs::symlink(&precious, killed.directory().join("link")).unwrap();
    std::fs::create_dir(named("b")).unwrap();
    // Only root can give a directory away. For other users it stands for a server that was killed before it took its lock.
    let is_foreign = std::os::unix::fs::chown(named("b"), Some(54321), None).is_ok();

    let mut next = Server::start(place.path());
    assert!(!killed.directory().exists());
    assert!(living.directory().join("log").exists() && named("a").join("inner").exists());
    assert_eq!(named("b").exists(), is_foreign);
    for (server, signal) in [(&mut living, libc::SIGTERM), (&mut next, libc::SIGINT)] {
        assert_eq!(server.end_by(signal), Some(0));
        assert!(!server.directory().exists());
    }
}

#[test]
fn it_ends_with_its_parent_although_its_input_stays_open() {
    let place = tempdir().unwrap();
    let script = r#""$0" dev --temporary; exit"#;
    let mut shell = Server::of(Command::new("sh").args(["-c", script, &binary()]).env("TMPDIR", place.path()));
    shell.end_by(libc::SIGKILL);
    wait_for("the end of the server", || has_ended(&shell.line["pid"].to_string()));
    assert_eq!(entries(place.path()), 0);
}

#[test]
fn run_connects_its_command_and_returns_its_status() {
    let place = tempdir().unwrap();
    let script = r#""$0" -XAtc 'CREATE TABLE t AS SELECT 42' && "$0" -XAtc 'TABLE t' "$DATABASE_URL"; exit 7"#;
    let mut command = alluvium(place.path(), &["run", "--", "sh", "-c", script]);
    let output = command.arg(tools::program("psql")).env("PGSERVICE", "production").output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "SELECT 1\n42\n", "{output:?}");
    assert_eq!(output.status.code(), Some(7));
    assert_eq!(alluvium(place.path(), &["run", "--", "/no/such/program"]).status().unwrap().code(), Some(127));
    assert_eq!(entries(place.path()), 0);
}

#[test]
fn a_signal_to_run_ends_the_command_and_the_server() {
    let script = r#"echo "{\"command\": $$, \"server\": $ALLUVIUM_TEMPORARY_SERVER}"; exec cat"#;
    for (signal, code) in [(libc::SIGTERM, Some(143)), (libc::SIGKILL, None)] {
        let place = tempdir().unwrap();
        let mut run = Server::of(&mut alluvium(place.path(), &["run", "--", "sh", "-c", script]));
        assert_eq!(run.end_by(signal), code);
        for process in [&run.line["command"], &run.line["server"]["pid"]] {
            wait_for("the end of both children", || has_ended(&process.as_u64().unwrap().to_string()));
        }
        assert_eq!(entries(place.path()), 0);
    }
}

#[tokio::test]
async fn a_branch_has_its_own_failover_and_replica() {
    let place = tempdir().unwrap();
    let server = Server::start(place.path());
    let main = server.connect("url", "main").await;
    main.batch_execute("CREATE TABLE t AS SELECT 1 AS n").await.unwrap();
    server.change("POST", "branches?branchId=copy");
    server.change("POST", "branches?branchId=other");
    let pool = format!("{CLUSTER}/instances/read-pool");
    server.api().operate("PATCH", &pool, r#"{"readPoolConfig": {"nodeCount": 1}}"#);
    let replica = server.connect("read_url", "copy").await;
    assert_eq!(value(&replica, "pg_is_in_recovery()").await, "true");
    assert_eq!(state(replica.batch_execute("DELETE FROM t").await), "25006");

    let other = server.connect("url", "other").await;
    for (restarted, sum) in [("copy", "11"), ("main", "21")] {
        let copy = server.connect("url", "copy").await;
        copy.batch_execute("INSERT INTO t VALUES (10)").await.unwrap();
        copy.batch_execute("BEGIN; INSERT INTO t VALUES (100)").await.unwrap();
        server.change("POST", &format!("branches/{restarted}:restart"));
        copy.batch_execute("COMMIT").await.unwrap_err();
        for bystander in [&main, &other] {
            assert_eq!(bystander.batch_execute("SELECT").await.is_ok(), restarted == "copy");
        }
        assert_eq!(value(&server.connect("url", "copy").await, "SELECT sum(n) FROM t").await, sum);
        let caught_up = async { while value(&replica, "SELECT sum(n) FROM t").await != sum {} };
        tokio::time::timeout(std::time::Duration::from_secs(60), caught_up).await.unwrap();
    }
    assert_eq!(value(&server.connect("read_url", "main").await, "SELECT sum(n) FROM t").await, "1");

    server.change("DELETE", "branches/copy");
    assert_eq!(server.api().call("POST", &format!("{CLUSTER}/branches/copy:restart"), "").0, 404);
    assert_eq!(server.api().get(&format!("{CLUSTER}/retention"))["keepDeleted"], "0s");
}
