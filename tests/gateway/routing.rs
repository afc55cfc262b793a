//! The choice of a compute: by the address, by an option, and by the server name of TLS.

use super::stranger;
use crate::harness::conversation::Conversation;
use crate::harness::gateway::{Site, knock};
use crate::harness::tools::client_program;
use crate::harness::wait_for;

const TRIAL: &str = "user\0pg_branch.trial.postgres\0";

#[test]
fn a_session_follows_its_branch_to_an_instance() {
    let site = Site::start(2, "");
    site.ctl("instance scale primary 1 --wait");
    let mut main = site.connect();
    main.text("CREATE TABLE t (a int)");
    let refusal = stranger(knock(site.writes, TRIAL)).reply();
    assert!(refusal.is_closed && refusal.error.as_ref().is_some_and(|error| error.contains("trial")), "{refusal:?}");
    site.ctl("branch create trial");
    let mut trial = Conversation::begin(knock(site.writes, TRIAL));
    trial.text("INSERT INTO t VALUES (1)");
    site.ctl("instance create trial --type primary --branch trial --wait");
    trial.text("INSERT INTO t VALUES (2)");
    assert_eq!(trial.text("SELECT sum(a), current_setting('alluvium.branch') FROM t"), "3|trial");
    assert_eq!(main.text("SELECT count(*) FROM t"), "0");
}

#[test]
fn the_read_address_leads_to_a_replica() {
    let site = Site::start(2, "");
    site.await_standby();
    site.connect().text("CREATE TABLE t AS SELECT 1 AS a");
    let mut reader = Conversation::begin(knock(site.reads, "user\0postgres\0"));
    wait_for("the table", || reader.run("TABLE t").rows == ["1"]);
    assert_eq!(reader.run("INSERT INTO t VALUES (2)").state(), Some("25006"));
    site.switch_over();
    assert_eq!(reader.text("SELECT a, pg_is_in_recovery() FROM t"), "1|t");
}

#[test]
fn reads_stay_current_when_their_session_moves() {
    let site = Site::start(2, "--park-after 0");
    site.await_standby();
    let mut writer = site.connect();
    writer.text("CREATE TABLE t AS SELECT 0 AS n");
    let mut reader = Conversation::begin(knock(site.reads, "user\0postgres\0"));
    reader.text("SET alluvium.replica_reads = current; SET alluvium.max_lag = '40s'");
    for round in 0..40 {
        if round == 20 {
            site.switch_over();
        }
        let written = writer.text("UPDATE t SET n = n + 1 RETURNING n");
        assert_eq!(reader.text("SELECT n FROM t WHERE pg_is_in_recovery()"), written);
    }
}

#[test]
fn tls_binds_the_channel_and_names_the_branch() {
    let site = Site::start(1, "--park-after 0");
    let root = site.directory.path().display();
    site.connect().text("CREATE ROLE guarded LOGIN PASSWORD 'right'");
    site.ctl("branch create trial --user guarded");
    site.ctl(&format!("certificates {root}/tls main.db.test trial.db.test"));
    let (_gateway, address) = site.another_gateway(&format!(
        "--gateway-token-file {root}/token --domain db.test
        --tls-certificate {root}/tls/certificate.pem --tls-key {root}/tls/key.pem"
    ));
    let secure = format!(
        "hostaddr=127.0.0.1 user=guarded password=right channel_binding=require sslmode=verify-full \
        sslrootcert={root}/tls/authority.pem"
    );
    let sql = "SELECT current_setting('alluvium.branch'), ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    for (connection, expected) in [
        ("host=localhost", "main|t\nmain|t"),
        ("host=main.db.test sslnegotiation=direct", "main|t\nmain|t"),
        ("host=trial.db.test", "trial|t\ntrial|t"),
        ("host=localhost options=-calluvium.branch=trial", "trial|t\ntrial|t"),
        ("host=localhost user=pg_branch.trial.guarded", "trial|t\ntrial|t"),
        ("host=trial.db.test options=-calluvium.branch=main", "FATAL"),
        ("host=trial.db.test sslsni=0", "no TLS server name"),
        ("host=localhost sslsni=0 user=pg_branch.main.guarded", "main|t\nmain|t"),
        ("host=main.db.test user=pg_branch.trial.guarded", "but the server name selects branch \"main\""),
        ("host=missing.db.test sslmode=prefer sslrootcert=none channel_binding=prefer", "must connect with TLS"),
        ("host=localhost password=wrong", "password authentication failed"),
    ] {
        let mut psql = client_program("psql", address);
        let output = psql.args(["-XAtw", "-c", sql, "-c", sql, &format!("{secure} {connection}")]).output().unwrap();
        let told = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(told.contains(expected), "{connection}: {told}");
    }
}

#[test]
fn branches_leave_the_connections_of_a_gateway_to_main() {
    let site = Site::start(1, "");
    site.ctl("branch create trial --connections 1");
    let token = site.directory.path().join("token");
    let (gateway, address) =
        site.another_gateway(&format!("--max-connections 12 --gateway-token-file {}", token.display()));
    // The sessions take turns in the branch's one slot.
    let mut pool: Vec<_> = (0..3).map(|_| Conversation::begin(knock(address, TRIAL))).collect();
    for session in &mut pool {
        assert_eq!(session.text("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'"), "3");
    }
    assert_eq!(crate::harness::cluster::metric(&gateway, "alluvium_gateway_resumes_total"), 3.0);
    for _ in 0..30 {
        let refusal = stranger(knock(address, TRIAL)).reply();
        assert!(refusal.error.as_ref().is_some_and(|error| error.contains("too many")), "{refusal:?}");
    }
    assert_eq!(Conversation::begin(knock(address, "user\0postgres\0")).text("SELECT 1"), "1");
}

#[test]
fn a_masked_branch_keeps_its_terms_in_an_instance() {
    let site = Site::start(2, "");
    site.ctl("instance scale primary 1 --wait");
    let mut main = site.connect();
    main.text("CREATE TABLE t AS SELECT 'secret' AS a");
    let past = format!("SET alluvium.as_of = '{}'", main.text("SELECT now()"));
    let script = site.directory.path().join("script");
    std::fs::write(&script, "UPDATE t SET a = 'masked'").unwrap();
    let password = site.directory.path().join("password");
    std::fs::write(&password, crate::harness::PASSWORD).unwrap();
    site.ctl(&format!(
        "branch create trial --size 1KiB --script {} --password-file {}",
        script.display(),
        password.display()
    ));
    let mut trial = Conversation::begin(knock(site.writes, TRIAL));
    site.ctl("instance create trial --type primary --branch trial --wait");
    assert_eq!(trial.text("TABLE t"), "masked");
    assert_eq!(trial.text("SELECT count(rolpassword) FROM pg_authid"), "0", "the initial password is that of main");
    assert!(trial.run(&past).error.is_some_and(|error| error.contains("before the history")));
    assert!(trial.run("INSERT INTO t TABLE t").error.is_some_and(|error| error.contains("size limit")));
}
