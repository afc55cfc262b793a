//! Branches for everyday use, in `alluvium dev` and in a cluster: connection strings, restore points, expiry and restore in place.

use std::net::SocketAddr;
use std::process::{Command, Output};
use std::time::Duration;

use tokio_postgres::{Config, NoTls};

use crate::harness::api::Api;
use crate::harness::cluster::query;
use crate::harness::tier::{TestLog, Tier};
use crate::harness::tools::{client_program, succeeded};
use crate::harness::{PASSWORD, Program, binary, connect, shapes, state, wait_for};

/// `alluvium ctl`, with the option that names the database.
pub(super) struct Ctl([String; 2]);

impl Ctl {
    pub(super) fn of_dev(program: &Program) -> Ctl {
        Ctl(["--api".to_owned(), format!("http://{}", program.address_of("watch"))])
    }

    /// The words of `line` are separated by spaces, but for `last`.
    pub(super) fn output(&self, line: &str, last: Option<&str>) -> Output {
        let (command, rest) = line.split_once(' ').unwrap_or((line, ""));
        let mut ctl = Command::new(binary());
        ctl.args(["ctl", command]).args(&self.0).args(rest.split_whitespace()).args(last).output().expect("it starts")
    }

    pub(super) fn run(&self, line: &str) -> String {
        succeeded(line, self.output(line, None)).trim().to_owned()
    }

    pub(super) fn run_with(&self, line: &str, last: &str) -> String {
        succeeded(line, self.output(line, Some(last))).trim().to_owned()
    }

    #[track_caller]
    pub(super) fn refuses(&self, line: &str, reason: &str) {
        let output = self.output(line, None);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains(reason), "{line}: {errors}");
    }
}

/// The result of a statement at a connection string, or the error.
pub(super) fn try_at(uri: &str, sql: &str) -> Result<String, String> {
    // The connection string overrides this address.
    let mut psql = client_program("psql", SocketAddr::from(([127, 0, 0, 1], 1)));
    let output = psql.args(["-XAtq", "-c", sql, uri]).output().expect("psql starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[track_caller]
pub(super) fn at(uri: &str, sql: &str) -> String {
    try_at(uri, sql).unwrap_or_else(|error| panic!("{sql} at {uri}: {error}"))
}

pub(super) fn config(uri: &str) -> Config {
    let mut config: Config = uri.parse().expect("a connection string");
    config.password(PASSWORD);
    config
}

/// A cancel request names no branch, and must find its session all the same.
async fn cancels(uri: &str) {
    let client = connect(&config(uri)).await;
    let token = client.cancel_token();
    let cancelling = async {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            token.cancel_query(NoTls).await.expect("the request is sent");
        }
    };
    tokio::select! {
        slept = client.batch_execute("SELECT pg_sleep(30)") => assert_eq!(state(slept), "57014"),
        () = cancelling => {}
    }
}

/// The recipe of the manual: a dropped table is copied back from a branch of the time before.
fn bring_back_a_table(ctl: &Ctl, main: SocketAddr) -> String {
    query(main, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id");
    // No pause on either side: a time is exact to the commit.
    let time = query(main, "SELECT now()");
    query(main, "DROP TABLE orders");
    let rescue = ctl.run_with("branch create rescue --expires-in 1d --time", &time);
    let dump = client_program("pg_dump", main).args(["--table", "orders", &rescue]).output();
    crate::harness::tools::psql_text(main, &[], &succeeded("pg_dump", dump.expect("it starts")));
    assert_eq!(query(main, "SELECT count(*) FROM orders"), "1000");
    // The branch repeats no row version of its history.
    at(&rescue, "UPDATE orders SET id = id WHERE id = 1");
    let newer = "SELECT id FROM orders WHERE xmin::text::bigint > (SELECT xmin::text::bigint FROM orders WHERE id = 2)";
    assert_eq!(at(&rescue, newer), "1");
    at(&rescue, "DELETE FROM orders WHERE id > 10");
    assert_eq!(at(&rescue, "SELECT count(*), current_setting('alluvium.branch') FROM orders"), "10|rescue");
    assert_eq!(query(main, "SELECT count(*), current_setting('alluvium.branch') FROM orders"), "1000|main");
    rescue
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_has_branches_at_its_one_address() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--branch-computes", "2"]);
    let ctl = Ctl::of_dev(&program);
    query(program.address, shapes::CREATE);
    let rescue = bring_back_a_table(&ctl, program.address);
    assert_eq!(at(&rescue, shapes::SEARCH), "t");
    cancels(&rescue).await;
    // A branch reads the exports of main.
    query(program.address, "COPY orders TO 'store://orders'");
    at(&rescue, "CREATE TABLE loaded (id int); COPY loaded FROM 'store://orders'");
    assert_eq!(at(&rescue, "SELECT count(*) FROM loaded"), "1000");
    ctl.refuses("branch create rescue", "already");
    ctl.refuses("branch create old --time 2001-01-01T00:00:00Z", "not kept");
    ctl.refuses("branch delete main --yes", "cannot be deleted");
    ctl.refuses("branch expire-in main 1h", "cannot expire");
    let missing = try_at(&rescue.replace("rescue", "nothing"), "SELECT 1").expect_err("no such branch");
    assert!(missing.contains("branch \"nothing\" does not exist"), "{missing}");
    assert!(try_at(&rescue, "SET alluvium.branch = main").is_err());

    // Retention and leases need no `--log`. The lease of a restore point is not the caller's to change.
    let api = crate::harness::api::Api { address: program.address_of("watch"), token: "" };
    let retention = || api.get("/v1/clusters/dev/branches/rescue")["retention"].clone();
    ctl.run("branch retention rescue --bytes 2GiB --time 1h --yes");
    assert_eq!(retention(), serde_json::json!({ "bytes": 2_u64 << 30, "time": "3600s" }));
    ctl.run("branch retention rescue --yes");
    assert!(retention().is_null());
    ctl.refuses("retention --time 0s", "the history of branch main from");
    assert!(ctl.run("retention").contains("History is kept for 7 days."));
    ctl.run("retention --time 30d --keep-deleted 2d");
    let lsn = query(program.address, "SELECT pg_current_wal_lsn()");
    ctl.run(&format!("branch lease export {lsn} --for 2h"));
    assert!(ctl.run("branch leases").lines().any(|line| line.starts_with("export") && line.contains(&lsn)));
    ctl.refuses(&format!("branch lease export {lsn} --for 2d"), "hours at most");
    ctl.refuses("branch release point:clean", "reserved");
    ctl.run("branch release export");
    ctl.refuses("branch release export", "no lease");

    // Roles are the branch's own.
    query(program.address, "CREATE ROLE later LOGIN");
    assert!(try_at(&rescue.replace("postgres@", "later@"), "SELECT 1").is_err());

    // Two computes: an unused one makes room, one with a session does not.
    let odd = ctl.run_with("branch create --parent rescue", "a b\\c:é");
    let short = ctl.run("branch create short");
    let held = (connect(&config(&rescue)).await, connect(&config(&short)).await);
    assert!(try_at(&odd, "SELECT 1").expect_err("both are in use").contains("too many branches"));
    drop(held.0);
    wait_for("room", || try_at(&odd, "SELECT count(*) FROM orders").as_deref() == Ok("10"));

    // An expired branch ends its sessions and frees its name. One with a descendant stays.
    held.1.batch_execute("DELETE FROM orders WHERE id > 7").await.expect("it is written");
    ctl.run("branch expire-in rescue 1s");
    ctl.run("branch expire-in short 1s");
    wait_for("the expiry", || held.1.is_closed());
    assert!(try_at(&short, "SELECT 1").expect_err("it is gone").contains("does not exist"));
    assert_eq!(at(&ctl.run("branch create short"), "SELECT count(*) FROM orders"), "1000");

    program.kill();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    assert!(ctl.run("retention").contains("History is kept for 30 days"));
    assert!(ctl.run("branch deleted").contains("short"));
    ctl.refuses("branch undelete short", "already exists");
    ctl.run("branch undelete short --as expired");
    assert_eq!(at(&ctl.run("branch connection-string expired"), "SELECT count(*) FROM orders"), "7");
    ctl.run("branch protect expired");
    ctl.refuses("branch delete expired --purge", "is protected");
    let events = ctl.run("events");
    assert!(!events.contains("0 of 0 nodes"), "{events}");
    let names = |kind: &str, actor: &str| events.lines().any(|line| line.contains(kind) && line.contains(actor));
    assert!(
        names("branch.expired", "dev (expiry)") && names("branch.undeleted", "127.0.0.1 without a token"),
        "{events}"
    );
    let rescue = ctl.run("branch connection-string rescue");
    assert_eq!(at(&rescue, "SELECT count(*) FROM orders"), "10");
    assert_eq!(at(&rescue, "SELECT * FROM alluvium_check()"), "");
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_is_opened_only_with_the_present_passwords_of_main() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let password_file = directory.path().join("password").display().to_string();
    std::fs::write(&password_file, PASSWORD).expect("the directory can be written");
    let options = ["--require-password", "--initial-password-file", &password_file];
    let program = Program::start_with(&directory.path().join("data"), &options);
    let ctl = Ctl::of_dev(&program);
    let main = program.address;
    for role in ["rotated", "dropped", "locked", "demoted SUPERUSER", "revoked IN ROLE postgres"] {
        query(main, &format!("CREATE ROLE {role} LOGIN PASSWORD 'old'"));
    }
    let trial = ctl.run("branch create trial --all-roles");
    let unused = "/v1/clusters/dev/branches/unused/tables";
    ctl.run("branch create unused");
    query(main, "ALTER ROLE rotated PASSWORD 'new'; DROP ROLE dropped; ALTER ROLE locked NOLOGIN");
    query(main, "ALTER ROLE demoted NOSUPERUSER; CREATE ROLE later LOGIN PASSWORD 'new'");
    query(main, "REVOKE postgres FROM revoked");
    let login = async |uri: &str, role: &str, password: &str| {
        config(&uri.replace("postgres@", &format!("{role}@"))).password(password).connect(NoTls).await.map(drop)
    };
    for role in ["rotated", "dropped", "locked"] {
        assert_eq!(state(login(&trial, role, "old").await), "28P01", "{role}");
    }
    // Without a password, a client learns no name and starts no compute.
    assert_eq!(state(login(&trial.replace("trial", "nothing"), "postgres", "wrong").await), "28P01");
    assert!(program.admin_get("/metrics").contains("\nalluvium_branch_computes 0"));
    login(&trial, "rotated", "new").await.expect("the present password opens the branch");
    assert_eq!(state(login(&trial, "demoted", "old").await), "28000");
    assert_eq!(state(login(&trial, "revoked", "old").await), "28000");
    assert_eq!(state(login(&trial, "later", "new").await), "28000");
    // The console needs no password for the names of tables.
    assert_eq!(Api { address: program.address_of("watch"), token: "" }.get(unused)["tableCount"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_in_place_keeps_the_address_and_the_former_state() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let ctl = Ctl::of_dev(&program);
    let main = program.address;
    let reads = program.address_of("reads");
    query(main, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0)");
    query(main, "SELECT pg_create_restore_point('clean')");
    ctl.refuses("restore-point create clean", "already");
    ctl.refuses("branch restore main --restore-point clean", "--yes");
    ctl.refuses("branch restore main --yes", "needs time");

    // Each commit that is acknowledged before the end of its session is in the saved branch.
    let writer = program.connect().await;
    writer.batch_execute("INSERT INTO t VALUES (1)").await.expect("it is written");
    let writing = tokio::spawn(async move {
        let mut acknowledged = 1;
        while writer.batch_execute(&format!("INSERT INTO t VALUES ({})", acknowledged + 1)).await.is_ok() {
            acknowledged += 1;
        }
        acknowledged
    });
    ctl.run("branch restore main --restore-point clean --save-as damaged --yes");
    assert_eq!(query(main, "SELECT count(*) FROM t"), "1");
    let acknowledged = writing.await.expect("it ends");
    let damaged = ctl.run("branch connection-string damaged");
    let all_there = format!("SELECT count(*) = {acknowledged} FROM t WHERE id BETWEEN 1 AND {acknowledged}");
    assert_eq!(at(&damaged, &all_there), "t");
    query(main, "INSERT INTO t VALUES (-1)");
    let replica = format!("postgresql://postgres@{reads}/postgres");
    wait_for("the replica", || try_at(&replica, "SELECT sum(id) FROM t").as_deref() == Ok("-1"));
    ctl.refuses("branch delete main --yes", "cannot be deleted");
    assert!(ctl.run("restore-point list").contains("damaged"));

    // Another branch is reset to main, and then the first restore is undone.
    let other = ctl.run("branch create other --restore-point clean");
    assert_eq!(at(&other, "SELECT count(*) FROM t"), "1");
    ctl.run("branch restore other --from main --yes");
    assert_eq!(at(&other, "SELECT count(*) FROM t"), "2");
    program.kill();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    assert_eq!(query(program.address, "SELECT sum(id) FROM t"), "-1");
    ctl.run("branch restore main --from damaged --yes");
    assert_eq!(query(program.address, &all_there), "t");
    // A branch that has returned is saved under a new default name each time.
    let lsn = query(program.address, "SELECT pg_current_wal_lsn()");
    for _ in 0..2 {
        let restored = ctl.run(&format!("branch restore main --at {lsn} --yes --json"));
        let restored: serde_json::Value = serde_json::from_str(&restored).expect("JSON");
        let saved = restored["saved"]["name"].as_str().and_then(|name| name.rsplit('/').next()).expect("a name");
        ctl.run(&format!("branch restore main --from {saved} --yes"));
    }
    ctl.run("restore-point delete clean");
    ctl.refuses("branch create late --restore-point clean", "no restore point");

    // A restore to a time says which commit it has reached. The former states can go, although main comes from them.
    query(program.address, "INSERT INTO t VALUES (-2)");
    let time = query(program.address, "SELECT clock_timestamp()");
    query(program.address, "DROP TABLE t");
    let restored = ctl.output("branch restore main --save-as dropped --yes --time", Some(&time));
    assert!(String::from_utf8_lossy(&restored.stderr).contains("(committed at 2"), "{restored:?}");
    ctl.run("branch delete damaged --purge --yes");
    ctl.run("branch delete dropped --yes");
    ctl.run("branch purge dropped --yes");
    wait_for("the deletion", || !ctl.run("branch list").contains("damaged"));
    assert_eq!(query(program.address, "SELECT min(id) FROM t"), "-2");
    assert_eq!(program.check(), "");
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_has_the_same_branches() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path().display().to_string();
    let log = TestLog::start(&directory.path().join("log")).await;
    let common = format!("--log {} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 64MiB", log.address);
    let start = |line: String| Tier::start(&format!("{line} {common}").split(' ').collect::<Vec<_>>());
    let _pages = start(format!("pageserver --shards 2 --store file://{root}/objects --data-dir {root}/pages"));
    let compute = |name: &str| start(format!("compute --pool --takeover-after 2s --temp-dir {root}/{name}"));
    let mut computes = Vec::from(["a", "b", "c"].map(compute));
    let ctl = Ctl(["--log".to_owned(), log.address.to_string()]);
    let primary = || {
        wait_for("a primary", || ctl.output("branch connection-string main", None).status.success());
        let uri = ctl.run("branch connection-string main");
        uri.split(['@', '/']).nth(3).expect("an address").parse::<SocketAddr>().expect("an address")
    };
    let rescue = bring_back_a_table(&ctl, primary());

    // Without a gateway, a branch that gets an instance of its own has the address of that instance.
    ctl.run("instance create rescue --type primary --branch rescue --wait");
    assert!(try_at(&rescue, "SELECT 1").is_err_and(|error| error.contains("is served by its own instance")));
    let rescue = ctl.run("branch connection-string rescue");
    assert_ne!(at(&rescue, "SELECT inet_server_port()"), primary().port().to_string());
    assert_eq!(at(&rescue, "SELECT count(*) FROM orders"), "10");
    cancels(&rescue).await;
    ctl.run("branch restore rescue --from main --yes");
    wait_for("its instance", || try_at(&rescue, "SELECT count(*) FROM orders").as_deref() == Ok("1000"));
    ctl.run("instance delete rescue --wait");

    // The primary and its standby follow a restore, and the restored branch survives a failover.
    let time = query(primary(), "SELECT now()");
    query(primary(), "TRUNCATE orders");
    let saved = "branch connection-string emptied";
    ctl.run_with("branch restore main --save-as emptied --yes --time", &time);
    let count = |line: &str| {
        let uri = String::from_utf8_lossy(&ctl.output(line, None).stdout).trim().to_owned();
        try_at(&uri, "SELECT count(*) FROM orders")
    };
    wait_for("the restored branch", || count("branch connection-string main").is_ok_and(|rows| rows == "1000"));
    assert_eq!(count(saved).as_deref(), Ok("0"));
    let first = primary();
    query(first, "INSERT INTO orders VALUES (0)");
    computes.retain(|compute| compute.address("psql") != first);
    wait_for("the failover", || count("branch connection-string main").is_ok_and(|rows| rows == "1001"));
    assert_eq!(count(saved).as_deref(), Ok("0"));
    drop(computes);
    log.store.shutdown();
}
