//! A regional standby, its promotion and the switchover, with processes. `benches/replication/standby` measures them.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use alluvium_backup::{BackupKind, BackupStore, BackupWriter, Progress, Stores};
use alluvium_cluster::write_stop::WriteStop;
use alluvium_logstore::grpc::{RemoteConfig, RemoteLog};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::testing::master_key_text;

use super::{error_of, run, wait_for_rows};
use crate::harness::cluster::{Cluster, admin_get, metric, signal};
use crate::harness::log_nodes::LogNodes;
use crate::harness::s3::{Fault, Honesty, S3Server};
use crate::harness::tier::Tier;
use crate::harness::{self, PASSWORD, Program, binary, wait_for};

const PORTS: &str = "--listen 127.0.0.1:0 --admin-listen 127.0.0.1:0";
const COUNT: &str = "SELECT count(*) FROM t";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Whether a command line of the program has succeeded, and all that it printed.
fn attempt(line: &str) -> (bool, String) {
    let output = Command::new("timeout").args(["120", &binary()]).args(words(line)).stdin(Stdio::null()).output();
    let output = output.expect("it starts");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn assert_says(line: &str, expected: &str) {
    let (succeeded, said) = attempt(line);
    assert!(succeeded && said.contains(expected), "{line} does not say {expected:?}: {said}");
}

#[track_caller]
fn assert_refused(line: &str, reason: &str) {
    let (succeeded, said) = attempt(line);
    assert!(!succeeded && said.contains(reason), "{line} does not say {reason:?}: {said}");
}

fn standby_line(directory: &Path, options: &str) -> String {
    format!("standby {PORTS} --memory 128MiB --temp-dir {}/standby {options}", directory.display())
}

fn start_standby(directory: &Path, options: &str) -> Tier {
    Tier::start(&words(&standby_line(directory, options)))
}

fn wait_for_state(standby: &Tier, state: &str) {
    wait_for(state, || admin_get(standby, "/v1/status").contains(&format!(r#""state":"{state}""#)));
}

fn create_table(address: SocketAddr) {
    run(address, &format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'; CREATE TABLE t (n serial PRIMARY KEY, v text);"));
}

fn insert(address: SocketAddr, rows: u64) {
    run(address, &format!("INSERT INTO t (v) SELECT md5(n::text) FROM generate_series(1, {rows}) n"));
}

/// The stores `objects` and `backups` in a directory, whose continuous backups the test makes itself.
struct Backups {
    source: Stores,
    store: BackupStore,
}

impl Backups {
    fn new(directory: &Path) -> Backups {
        let open = |name| ObjectStore::open(&format!("file://{}/{name}", directory.display()), RetryPolicy::none());
        let [objects, backups] = ["objects", "backups"].map(|name| open(name).expect("a directory"));
        Backups { source: Stores::single(objects), store: BackupStore::new(backups, 1) }
    }

    /// Makes one with the newest layers, as the first backup of a process has them.
    async fn make(&self) {
        let mut writer = BackupWriter::new(self.source.clone(), self.store.clone());
        writer.run(BackupKind::Continuous, WallTime::default(), &Progress::default()).await.expect("a backup");
    }

    /// Makes one that has all commits of a running cluster.
    async fn make_of(&self, log: &RemoteLog) {
        alluvium_backup::wait_until_archived(log, log).await.expect("the log is archived");
        self.make().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_outlast_a_flush_and_a_gap_or_another_lineage_ends_them() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let store = format!("--store file://{root}/objects");
    let backups = Backups::new(path);
    // `dev` puts all its log into layers when it stops, so a restore needs none of it.
    let write = |data: &str, work: &dyn Fn(SocketAddr)| {
        let program = Program::start_with(&path.join(data), &words(&store));
        work(program.address);
        program.stop();
    };
    write("first", &create_table);
    backups.make().await;
    let from = format!("--from file://{root}/backups");
    assert_refused(&standby_line(path, &format!("{from} --branch none")), "has no branch \"none\"");
    let standby = start_standby(path, &from);
    let address = standby.address("psql");
    assert_eq!(run(address, "SELECT pg_is_in_recovery(), pg_last_xact_replay_timestamp() < now()"), "t|t");
    assert!(error_of(address, "INSERT INTO t VALUES (1)").contains("25006"));
    assert!(error_of(address, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").contains("0A000"));
    assert!(error_of(address, "SET alluvium.max_lag = 1;\nSELECT count(*) FROM t;").contains("behind the primary"));
    assert!(error_of(address, "SET alluvium.replica_reads = current;\nSELECT count(*) FROM t;").contains("0A000"));
    let session = harness::connect(&harness::config(address)).await;

    write("first", &|address| insert(address, 1000));
    backups.make().await;
    wait_for_rows(address, COUNT, "1000");
    assert_eq!(session.query_one(COUNT, &[]).await.expect("the session goes on").get::<_, i64>(0), 1000);

    signal(standby.id(), libc::SIGSTOP);
    for _ in 0..2 {
        write("first", &|address| insert(address, 1000));
        backups.make().await;
    }
    // That deletes every object that the newest backup does not need.
    backups.store.purge(backups.store.list().await.expect("a catalog")[0].id).await.expect("it is deleted");
    signal(standby.id(), libc::SIGCONT);
    wait_for_rows(address, COUNT, "3000");
    assert!(session.query_one(COUNT, &[]).await.is_err(), "the replica has not started again");

    // The layers reach the backup's end, so its pieces are for the standby alone.
    for key in backups.store.objects().list("log").await.expect("a listing") {
        if alluvium_logstore::archive::parse_piece_key(&key).is_some() {
            backups.store.objects().put(&key, "damaged".into()).await.expect("it is ours");
        }
    }
    assert_says(&format!("ctl disaster-recovery --store file://{root}/backups --verify --dry-run"), "match their");

    assert_says(&format!("ctl disaster-recovery {store} --force --yes"), "is restored");
    write("second", &|address| insert(address, 1));
    backups.make().await;
    standby.wait_for_failure();
    let standby = start_standby(path, &from);
    assert_eq!(run(standby.address("psql"), COUNT), "3001");

    // A promotion copies what the old store has beyond the backups.
    write("second", &|address| insert(address, 1));
    let promote = format!("ctl promote {from} --old-store file://{root}/objects --old-store-timeout 60s");
    assert_refused(&promote, "confirm with --yes");
    assert_refused(
        &format!("ctl promote {from} --old-store file://{root}/backups --yes"),
        "does not hold the database",
    );
    assert_says(&format!("{promote} --yes"), "The old store is fenced");
    assert_refused(&format!("dev {PORTS} --data-dir {root}/second {store}"), "is fenced");
    let promoted = Program::start_with(&path.join("third"), &["--store", &format!("file://{root}/backups")]);
    assert_says(&format!("{promote} --yes"), "promoted before");
    insert(promoted.address, 1);
    assert_eq!((run(promoted.address, COUNT), promoted.check()), ("3003".to_owned(), String::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_encrypted_bucket_is_only_read_and_outlives_the_first_region() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let is_away = Arc::new(AtomicBool::new(false));
    let writes = Arc::new(AtomicU64::new(0));
    let away = is_away.clone();
    let written = writes.clone();
    let server = S3Server::start(Honesty::Honest, move |_, request| {
        let is_standby = request.headers.get("authorization").is_some_and(|value| value.contains("=reader/"));
        written.fetch_add(u64::from(is_standby && !["GET", "HEAD"].contains(&&*request.method)), Ordering::Relaxed);
        if is_standby && away.load(Ordering::Relaxed) { Fault::Status(403) } else { Fault::None }
    })
    .await;
    let set = |name: &str, text: String| {
        std::fs::write(path.join("staged"), text).expect("it is ours");
        std::fs::rename(path.join("staged"), path.join(name)).expect("it is ours");
    };
    for account in ["reader", "writer"] {
        set(account, format!("[default]\naws_access_key_id = {account}\naws_secret_access_key = secret\n"));
    }
    set("key", master_key_text(&[1]));
    let bucket = "s3://backups/database";
    let key = format!("--encryption-key-file {root}/key");
    let reach = format!("--store-region us-east-1 --store-endpoint {} --store-credentials {root}", server.endpoint());
    let writer = format!("{reach}/writer {key}");
    let reader = format!("--from {bucket} {reach}/reader");
    let options = format!("--backup-to {bucket} --backup-continuous --archive-within 300ms {writer}");
    let first = Program::start_with(&path.join("first"), &words(&options));
    create_table(first.address);
    let standby = start_standby(path, &format!("{reader} {key}"));
    let address = standby.address("psql");
    insert(first.address, 1000);
    wait_for_rows(address, COUNT, "1000");

    is_away.store(true, Ordering::Relaxed);
    wait_for_state(&standby, "stalled");
    insert(first.address, 1000);
    assert_eq!(run(address, COUNT), "1000");
    is_away.store(false, Ordering::Relaxed);
    wait_for_rows(address, COUNT, "2000");

    set("key", master_key_text(&[2, 1]));
    assert_says(
        &format!("ctl encryption rotate --backup-to {bucket} --data-dir {root}/first {writer}"),
        "only the first",
    );
    // A new process encrypts with the new data key at once.
    first.stop();
    let first = Program::start_with(&path.join("first"), &words(&options));
    insert(first.address, 1000);
    wait_for_rows(address, COUNT, "3000");
    assert_says(&format!("ctl standby --api http://{}", standby.address("watch")), "commits up to  2");
    assert!(metric(&standby, "alluvium_standby_failures_total") > 0.0);
    wait_for("a lag", || metric(&standby, "alluvium_standby_lag_seconds") > 0.0);

    first.kill();
    std::fs::rename(path.join("first"), path.join("away")).expect("it is ours");
    standby.stop();
    assert_refused(&standby_line(path, &reader), "it is encrypted");
    let standby = start_standby(path, &format!("{reader} {key}"));
    assert_eq!(run(standby.address("psql"), COUNT), "3000");
    let promote = format!(
        "ctl promote --from {bucket} --old-store file://{root}/first/objects --old-store-timeout 60s --yes {writer}"
    );
    assert_refused(&promote, "use --force");
    assert_says(&format!("{promote} --force"), "NOT fenced");
    assert_refused(&promote, "cannot be fenced");
    let returned = Program::start_with(&path.join("away"), &words(&options));
    wait_for("a warning", || returned.admin_get("/v1/status").contains("the backup store has been promoted"));
    returned.kill();
    assert_says(&promote.replace("/first/objects", "/away/objects"), "The old store is fenced");
    wait_for_state(&standby, "promoted");
    assert_eq!(run(standby.address("psql"), "SELECT count(DISTINCT v) FROM t"), "1000");
    standby.stop();
    assert_refused(&standby_line(path, &format!("{reader} {key}")), "has been promoted");
    assert_eq!(writes.load(Ordering::Relaxed), 0, "the standby has written to the store");
    let second = Program::start_with(&path.join("second"), &words(&format!("--store {bucket} {writer}")));
    insert(second.address, 1);
    assert_eq!(run(second.address, COUNT), "3001");
}

/// A cluster of two shards with the table, its first backup, and a client of its log.
async fn first_region(path: &Path) -> (Cluster<'_>, Backups, RemoteLog) {
    let store = format!("file://{}/objects", path.display());
    let log = LogNodes::start_with(path, 1, &["--store", &store, "--archive-within", "300ms"]);
    let mut cluster = Cluster::of_log(path, log).await;
    cluster.page_options = vec!["--shards".to_owned(), "2".to_owned()];
    cluster.start_pages("a");
    cluster.start_compute();
    create_table(cluster.address());
    let backups = Backups::new(path);
    let log = RemoteLog::open(RemoteConfig::new(cluster.log.addresses())).expect("a log");
    backups.make_of(&log).await;
    (cluster, backups, log)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_follows_its_branch_through_a_split_and_a_restore_in_place() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let (cluster, backups, log) = first_region(path).await;
    assert_says(&format!("ctl certificates {root}/tls"), "");
    let tls = format!("--tls-certificate {root}/tls/certificate.pem --tls-key {root}/tls/key.pem --require-tls");
    let standby = start_standby(path, &format!("--from file://{root}/backups {tls}"));
    let address = standby.address("psql");
    let count_as_reader = |mode: &str| {
        let target = format!(
            "user=reader host=localhost hostaddr=127.0.0.1 sslmode={mode} sslrootcert={root}/tls/authority.pem"
        );
        let output = harness::tools::psql(address, &["-At", "-d", &target], COUNT);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    run(cluster.address(), &format!("CREATE ROLE reader LOGIN PASSWORD '{PASSWORD}'; GRANT SELECT ON t TO reader;"));
    insert(cluster.address(), 20_000);
    let lsn = run(cluster.address(), "SELECT pg_current_wal_lsn()");
    cluster.ctl(&["branch", "create", "trial"]);
    cluster.ctl(&["shard", "split"]);
    insert(cluster.address(), 1);
    backups.make_of(&log).await;
    wait_for_rows(address, COUNT, "20001");

    assert_eq!(count_as_reader("verify-full"), "20001\n");
    assert!(count_as_reader("disable").contains("FATAL"));
    let other = harness::tools::psql(address, &["-d", "options='-c alluvium.branch=trial'"], COUNT);
    assert!(String::from_utf8_lossy(&other.stderr).contains("branch"), "{other:?}");
    let trial = start_standby(&path.join("trial"), &format!("--from file://{root}/backups --branch trial"));
    assert_eq!(run(trial.address("psql"), COUNT), "20000");

    cluster.ctl(&["branch", "restore", "main", "--at", &lsn, "--yes"]);
    wait_for_rows(cluster.address(), COUNT, "20000");
    run(cluster.address(), "REVOKE SELECT ON t FROM reader");
    insert(cluster.address(), 2);
    backups.make_of(&log).await;
    wait_for_rows(address, COUNT, "20002");
    assert!(count_as_reader("verify-full").contains("permission denied"));
    assert_eq!(run(address, "SELECT * FROM alluvium_check()"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_loses_nothing_and_leaves_one_region_writable() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let (mut cluster, _, log) = first_region(path).await;
    let stores = format!("--from file://{root}/backups --old-store file://{root}/objects");
    let old = cluster.address();
    let switchover = format!("ctl switchover {stores} --old-log {} --yes", cluster.log.address(1));
    let is_writable = || wait_for_rows(old, "UPDATE t SET v = v; SELECT 1;", "1");

    // A failure, and the stop that a killed command leaves behind.
    assert_refused(&format!("{switchover} --max-pause 0s"), "accepts writes again");
    is_writable();
    WriteStop::begin(&log).await.expect("the log runs");
    let compute = cluster.compute.as_ref().expect("it runs");
    wait_for("the primary to stop", || !admin_get(compute, "/primary").contains("200 OK"));
    let create_branch = format!("ctl branch create late --log {}", cluster.log.address(1));
    assert_refused(&create_branch, "has stopped writes");
    let without_backups = format!("{} --abort", switchover.replace("/backups", "/away"));
    assert_refused(&without_backups, "may have been promoted");
    assert_says(&format!("{without_backups} --force"), "accepts writes again");
    is_writable();

    run(old, "CREATE EXTENSION pg_cron; SELECT cron.schedule('0 0 1 1 *', 'SELECT')");
    run(old, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    let identity = "SELECT system_identifier, timeline_id FROM pg_control_system(), pg_control_checkpoint()";
    let identity_before = run(old, identity);
    let count_before: u64 = run(old, COUNT).parse().expect("a number");
    cluster.compute_options = ["--standby", "--takeover-after", "10min"].map(str::to_owned).into();
    let successor = cluster.another_compute("127.0.0.1:0", "successor");
    let client = harness::connect(&harness::config(old)).await;
    let acknowledged = Arc::new(AtomicU64::new(0));
    let counted = acknowledged.clone();
    let writing = tokio::spawn(async move {
        while client.batch_execute("INSERT INTO t (v) VALUES ('')").await.is_ok() {
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    wait_for("commits", || acknowledged.load(Ordering::Relaxed) > 10);
    // A directory in the place of a manifest fails the promotion after the store was closed.
    let obstacle = path.join("backups/branches/1/shards/0/manifest");
    std::fs::create_dir_all(obstacle.join("inner")).expect("it is ours");
    assert_refused(&switchover, "the last commit is backed up");
    std::fs::remove_dir_all(obstacle).expect("it is ours");
    assert_says(&switchover, "is promoted");
    writing.await.expect("the session ends");
    assert!(!admin_get(&successor, "/primary").contains("200 OK"));
    assert!(!attempt(&format!("{switchover} --abort")).0, "the first region was opened again");
    assert_says(&switchover, "promoted before");

    let second = Program::start_with(&path.join("second"), &["--store", &format!("file://{root}/backups")]);
    let kept: u64 = run(second.address, COUNT).parse().expect("a number");
    assert!(kept >= acknowledged.load(Ordering::Relaxed), "{kept} rows of {acknowledged:?}");
    // The flows go on, although the command that completed the promotion found the old store fenced.
    assert_eq!(run(second.address, identity), identity_before);
    assert_eq!(run(second.address, "SELECT detached FROM cron.job_status"), "f");
    let inserts =
        "SELECT count(*) FROM pg_logical_slot_peek_changes('s', NULL, NULL) WHERE data LIKE 'table public.t: INSERT%'";
    assert_eq!(run(second.address, inserts), (kept - count_before).to_string());
    assert_eq!(second.check(), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switchover_neither_reopens_a_replaced_region_nor_promotes_a_short_backup() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let (cluster, _, log) = first_region(path).await;
    insert(cluster.address(), 1);
    alluvium_backup::wait_until_archived(&log, &log).await.expect("the log is archived");
    let from = format!("--from file://{root}/backups --yes");
    let old = format!("--old-store file://{root}/objects");
    let switchover = format!("ctl switchover {from} {old} --old-log {}", cluster.log.address(1));
    // A switchover is killed, and a promotion fails after it has closed the store without the last commit.
    WriteStop::begin(&log).await.expect("the log runs");
    let obstacle = path.join("backups/branches/1/shards/0/manifest");
    std::fs::create_dir_all(obstacle.join("inner")).expect("it is ours");
    assert_refused(&format!("ctl promote {from} --force"), "NOT fenced");
    assert_refused(&format!("{switchover} --abort --force"), "cannot be aborted any more");
    assert_refused(&format!("ctl promote {from} {old} --old-store-timeout 60s"), "The old store is fenced");
    std::fs::remove_dir_all(obstacle).expect("it is ours");
    assert_refused(&switchover, "lacks commits of the old store");
    assert_says(&format!("ctl promote {from} {old} --old-store-timeout 60s"), "is promoted");
}
