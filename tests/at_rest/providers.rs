//! The drill of a provider's object store: failover, backup, a regional standby, both kinds of restore, and a promotion.
//!
//! It runs on our own server in Google's dialect, with encryption. `tests/emulators` runs it on other stores, through
//! `ALLUVIUM_TEST_BUCKET` (a URL) and `ALLUVIUM_TEST_BUCKET_OPTIONS` (its endpoint, its credentials, and perhaps a key).

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::{assert_refused, key_file, run, words};
use crate::harness::cluster::{Cluster, query};
use crate::harness::log_nodes::LogNodes;
use crate::harness::s3::{Fault, Honesty, S3Server};
use crate::harness::tier::Tier;
use crate::harness::{Program, binary, tools, wait_for};

/// 8 MB that do not compress, so that a layer is uploaded in parts.
const TABLE: &str = "CREATE TABLE t AS SELECT n, (SELECT string_agg(sha512((n * 100 + k)::text::bytea), '') FROM generate_series(1, 25) k) AS v
                     FROM generate_series(1, 5000) n";
const SUM: &str = "SELECT count(*), sum(length(v)) FROM t";

/// The options that reach `server` as Google's service, with a token that no other service is asked for.
fn google(directory: &Path, server: &S3Server) -> String {
    let path = directory.join("account.json");
    let account = r#"{"disable_oauth": true, "client_email": "", "private_key": "", "private_key_id": ""}"#;
    std::fs::write(&path, account).expect("the directory can be written");
    format!("--store-endpoint {} --store-credentials {}", server.endpoint(), path.display())
}

async fn drill(directory: &Path, bucket: &str, options: &str) {
    let root = directory.display();
    let store = format!("--store {bucket}/database {options}");
    run(&format!("ctl prepare-store {store} --wait 0s"));
    let nodes = LogNodes::start_with(directory, 1, &words(&format!("{store} --archive-within 1s")));
    let mut cluster = Cluster::of_log(directory, nodes).await;
    let log = format!("--log {}", cluster.log.address(1));
    let page_server = |name: &str| {
        let own = format!("--listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --id {name} --data-dir {root}/{name}");
        Tier::start(&words(&format!("pageserver {own} --shards 1 --memory 512MiB {log} {store}")))
    };
    let first = page_server("first");
    cluster.compute_options = words(&store).into_iter().map(str::to_owned).collect();
    cluster.start_compute();
    cluster.query(TABLE);

    // Another page server takes the manifest over, and a standby the writes.
    first.stop();
    let second = page_server("second");
    cluster.compute_options.push("--standby".to_owned());
    let standby = cluster.another_compute("127.0.0.1:0", "standby");
    cluster.kill_compute();
    let address = standby.address("psql");
    let insert = "INSERT INTO t SELECT 0, 'x' WHERE NOT EXISTS (SELECT FROM t WHERE n = 0)";
    wait_for("the promotion", || tools::psql(address, &["-c", insert], "").status.success());
    assert_eq!(query(address, SUM), "5001|8000001");

    let backups = format!("--backup-to {bucket}/backups");
    let back_up = || run(&format!("ctl backup create {store} {backups} {log}"));
    back_up();
    let own = format!("--listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 128MiB --temp-dir {root}/regional");
    let regional = Tier::start(&words(&format!("standby {own} --from {bucket}/backups {options}")));
    query(address, "UPDATE t SET v = 'xy' WHERE n = 0");
    back_up();
    // A single backup leaves out the log that its layers cover. The standby then restarts, and refuses connections for a moment.
    let regional_sum = || tools::psql(regional.address("psql"), &["-At", "-c", SUM], "").stdout;
    wait_for("the regional standby", || regional_sum() == b"5001|8000002\n");
    run(&format!("ctl backup delete 1 --purge --yes {options} {backups}"));
    run(&format!("ctl backup verify {options} {backups}"));
    drop((regional, standby, second, cluster));

    let copy = format!("--store {bucket}/copy {options}");
    run(&format!("ctl disaster-recovery {store} --force --yes"));
    run(&format!("ctl disaster-recovery {copy} --from {bucket}/backups --yes"));
    run(&format!("ctl promote --from {bucket}/backups {options} --force --yes"));
    let promoted = format!("--store {bucket}/backups {options}");
    for (data, store) in [("in-place", store), ("copy", copy), ("promoted", promoted)] {
        let program = Program::start_with(&directory.join(data), &words(&store));
        assert_eq!((query(program.address, SUM).as_str(), program.check().as_str()), ("5001|8000002", ""));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_carries_failover_backups_and_restores() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    if let Ok(bucket) = std::env::var("ALLUVIUM_TEST_BUCKET") {
        let options = std::env::var("ALLUVIUM_TEST_BUCKET_OPTIONS").expect("the bucket has options");
        assert!(options.contains("--store-endpoint") && options.contains("--store-credentials"), "{options}");
        return drill(directory.path(), &bucket, &options).await;
    }
    let has_parts = Arc::new(AtomicBool::new(false));
    let noted = has_parts.clone();
    let server = S3Server::start(Honesty::Honest, move |_, request| {
        noted.fetch_or(request.query.contains_key("partNumber"), Ordering::Relaxed);
        Fault::None
    });
    let server = server.await;
    let key = key_file(directory.path(), "key", &[1]);
    let options = format!("{} --encryption-key-file {key}", google(directory.path(), &server));
    drill(directory.path(), "gs://alluvium", &options).await;
    assert!(has_parts.load(Ordering::Relaxed), "no object was uploaded in parts");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_ignores_generations_is_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for honesty in [Honesty::IgnoresConditions, Honesty::IgnoresMatch] {
        let server = S3Server::start(honesty, |_, _| Fault::None).await;
        let options = google(directory.path(), &server);
        assert_refused(
            &format!("ctl prepare-store --store gs://alluvium {options} --wait 0s"),
            "conditional PUT is not honoured",
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_upload_asks_for_server_side_encryption() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let noted = seen.clone();
    let server = S3Server::start(Honesty::Honest, move |_, request| {
        let header = |name: &str| request.headers.get(name).map(String::as_str);
        let kind = match request.method.as_str() {
            "POST" if request.query.contains_key("uploads") => "in parts",
            // A part has the encryption of its upload.
            "PUT" if request.query.contains_key("partNumber") => return Fault::None,
            "PUT" if header("if-none-match").is_some() => "create",
            "PUT" if header("if-match").is_some() => "replace",
            "PUT" => "whole",
            _ => return Fault::None,
        };
        let asked = ["", "-aws-kms-key-id"].map(|end| header(&format!("x-amz-server-side-encryption{end}")));
        noted.lock().insert((kind, asked == [Some("aws:kms"), Some("own-key")]));
        Fault::None
    });
    let server = server.await;
    let root = directory.path().display();
    let credentials = "[default]\naws_access_key_id = tester\naws_secret_access_key = secret\n";
    std::fs::write(directory.path().join("credentials"), credentials).expect("the directory can be written");
    let line = format!(
        "dev --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 2GiB --data-dir {root}/data --store s3://alluvium/database \
         --store-endpoint {} --store-region us-east-1 --store-credentials {root}/credentials",
        server.endpoint()
    );
    let mut dev = Command::new(binary());
    dev.args(words(&line)).env("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms").env("AWS_SSE_KMS_KEY_ID", "own-key");
    let dev = Tier::of(dev.stdout(Stdio::piped()).spawn().expect("it starts"), "dev");
    // The size of a layer depends on the time of its flush, but this export always exceeds one part.
    query(dev.address("psql"), "COPY (SELECT repeat('x', 1 << 20) FROM generate_series(1, 13)) TO 'store://large.txt'");
    query(dev.address("psql"), "CREATE TABLE t AS SELECT 1");
    dev.stop();
    assert_eq!(*seen.lock(), BTreeSet::from(["create", "in parts", "replace", "whole"].map(|kind| (kind, true))));
}
