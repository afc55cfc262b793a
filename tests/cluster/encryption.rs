//! TLS everywhere: between the processes of a cluster, for Postgres clients and on the admin API.

use std::process::Command;

use alluvium_transport::tls::Tls;

use crate::harness::binary;
use crate::harness::cluster::Cluster;
use crate::harness::log_nodes::LogNodes;
use crate::harness::tier::Tier;
use crate::harness::tools::{self, succeeded};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_encrypts_what_its_processes_say() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let file = |name: &str| path.join("certificates").join(name).display().to_string();
    let make = ["ctl", "certificates", &path.join("certificates").display().to_string()];
    succeeded("ctl certificates", Command::new(binary()).args(make).output().expect("it starts"));
    let again = Command::new(binary()).args(make).output().expect("it starts");
    assert!(!again.status.success(), "certificates that are there stay as they are");

    let authority = file("authority.pem");
    let certificate = file("certificate.pem");
    let key = file("key.pem");
    let tiers =
        ["--cluster-tls-authority", &authority, "--cluster-tls-certificate", &certificate, "--cluster-tls-key", &key];
    let clients = ["--tls-certificate", &certificate, "--tls-key", &key];
    let owned = |options: &[&str]| options.iter().map(|option| (*option).to_owned()).collect::<Vec<_>>();
    let read = |path: &str| std::fs::read(path).expect("it was made");
    let mut log = LogNodes::new(path, 3);
    log.options = owned(&tiers);
    log.tls = Some(Tls::new(&read(&authority), &read(&certificate), &read(&key)).expect("they fit together"));
    log.start_all();
    let mut cluster = Cluster::of_log(path, log).await;
    cluster.page_options = owned(&tiers);
    cluster.compute_options = owned(&[&tiers[..], &clients, &["--require-tls"]].concat());
    cluster.start_pages("a");
    cluster.start_compute();

    let ask = |mode: &str, sql: &str| {
        let mut psql = Command::new(tools::program("psql"));
        let at =
            format!("host=localhost hostaddr=127.0.0.1 port={} user=postgres sslmode={mode}", cluster.address().port());
        psql.env("PGPASSWORD", crate::harness::PASSWORD).args([
            "-At",
            "-c",
            sql,
            &format!("{at} sslrootcert={authority}"),
        ]);
        psql.output().expect("psql is installed")
    };
    succeeded(
        "a large write",
        ask("verify-full", "CREATE TABLE t AS SELECT g, repeat('x', 500) FROM generate_series(1, 20000) g"),
    );
    assert_eq!(succeeded("a read", ask("verify-full", "SELECT sum(g) FROM t")).trim(), "200010000");
    assert!(!ask("disable", "SELECT 1").status.success(), "--require-tls");

    // A client without a certificate is refused.
    let nodes = cluster.log.addresses().join(",");
    let status = |options: &[&str]| {
        let log = ["ctl", "log", "--log", &nodes];
        Command::new(binary()).args(log).args(options).arg("status").output().expect("it starts")
    };
    assert!(succeeded("with certificates", status(&tiers)).contains("leader"));
    assert!(!status(&[]).status.success(), "without certificates");
    // The nodes close the connection while `ctl` still writes to it.
    let foreign = path.join("foreign").display().to_string();
    succeeded(
        "ctl certificates",
        Command::new(binary()).args(["ctl", "certificates", &foreign]).output().expect("it starts"),
    );
    let shown = format!("{foreign}/certificate.pem");
    let shown_key = format!("{foreign}/key.pem");
    let mut refused = Command::new(binary());
    refused.args(["ctl", "status", "--log", &nodes, "--cluster-tls-authority", &authority]);
    refused.args(["--cluster-tls-certificate", &shown, "--cluster-tls-key", &shown_key]);
    assert_eq!(refused.output().expect("it starts").status.code(), Some(1), "a certificate of another authority");

    let tokens = path.join("tokens").display().to_string();
    std::fs::write(&tokens, format!("read {} test\n", "0".repeat(64))).expect("the directory can be written");
    let fixed = ["control", "--log", &nodes, "--listen", "127.0.0.1:0", "--tokens", &tokens];
    let control = Tier::start(&[&fixed[..], &tiers, &clients].concat());
    let address = format!("localhost:{}", control.address("watch").port());
    let health = |scheme: &str, options: &[&str]| {
        Command::new(binary())
            .args(["ctl", "health", "--api", &format!("{scheme}://{address}")])
            .args(options)
            .output()
            .expect("it starts")
    };
    assert!(succeeded("HTTPS", health("https", &["--authority", &authority])).starts_with("ok"));
    assert!(!health("https", &[]).status.success(), "an unknown authority");
    assert!(health("http", &[]).status.success() && !health("http", &["/metrics"]).status.success(), "HTTP");
    control.stop();
}
