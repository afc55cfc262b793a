//! The HTTP ports of a gateway: lost computes, routes, access rules and memory.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use alluvium_protocol::proxy::proxy_header;
use serde_json::json;
use tungstenite::Message;

use super::client::{head, request, single};
use super::websocket::{log_in_and_run, run};
use super::{APP, Client, SETUP, wait_for_sleepers};
use crate::harness::cluster::{metric, signal};
use crate::harness::gateway::Site;
use crate::harness::tier::Tier;
use crate::harness::wait_for;

const TRIAL: &str = "postgresql://pg_branch.trial.app:right@host/postgres";
/// The function `stall`, which sleeps on the present primary, but not on its successors. So does the commit of a row in `late`.
const STALLS: &str = "CREATE TABLE born AS SELECT pg_postmaster_start_time() AS at; CREATE TABLE late (n int);
    CREATE FUNCTION stall() RETURNS int LANGUAGE sql AS
        'SELECT pg_sleep(600) FROM born WHERE at = pg_postmaster_start_time(); SELECT 0';
    CREATE FUNCTION stall_commit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM stall(); RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER stalls AFTER INSERT ON late INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION stall_commit();
    CREATE SEQUENCE s; GRANT ALL ON born, late, s TO app";

/// Runs [`SETUP`], and starts a gateway with both HTTP ports. Returns it with its address for primaries.
fn web_gateway(site: &Site, options: &str) -> (Tier, SocketAddr) {
    site.connect().text(SETUP);
    let (gateway, _) = site.another_gateway(&format!(
        "--http-listen 127.0.0.1:0 --http-read-listen 127.0.0.1:0 --gateway-token-file {}/token {options}",
        site.directory.path().display()
    ));
    let address = gateway.address("http");
    (gateway, address)
}

#[test]
fn a_lost_query_is_repeated_and_a_lost_batch_gets_40001() {
    let mut site = Site::start(1, "");
    let (gateway, address) = web_gateway(&site, "");
    let mut admin = site.connect();
    admin.text(STALLS);
    admin.text("ALTER ROLE app REPLICATION");
    admin.text("SELECT pg_create_logical_replication_slot('polled', 'test_decoding')");
    admin.text("SELECT pg_logical_emit_message(true, 'prefix', 'change')");
    let changes = "pg_logical_slot_get_changes('polled', NULL, NULL) WHERE data LIKE 'message%'";
    let batch = |last: &str| json!({ "queries": [{ "query": "INSERT INTO t VALUES (-1)" }, { "query": last }] });
    let chained = ["INSERT INTO t VALUES (20)", "COMMIT AND CHAIN", "SELECT stall()"];
    let chained = json!({ "queries": chained.map(|query| json!({ "query": query })) });
    let cases = [
        (single("INSERT INTO t VALUES (1 + stall()) RETURNING n"), &["1"][..]),
        (single("INSERT INTO late VALUES (2) RETURNING n"), &["2"]),
        // The rows of the first run have reached the gateway, but not the client. So the slot must still have its change.
        (single(&format!("INSERT INTO late SELECT 10 + count(*) FROM {changes} RETURNING n")), &["11"]),
        // The effect outside the transaction must not be repeated.
        (single("INSERT INTO late VALUES (setval('s', 3))"), &["400 57P01", "400 08007"]),
        (batch("SELECT stall()").to_string(), &["400 40001"]),
        (chained.to_string(), &["400 08007"]),
        (batch("INSERT INTO late VALUES (4)").to_string().replace("-1", "-2"), &["400 40001"]),
    ];
    let clients = cases.each_ref().map(|(body, _)| {
        let mut client = Client::connect(address);
        client.send(request(APP, "", body));
        client
    });
    let mut socket = Client::connect(address).upgrade("/v2");
    assert_eq!(log_in_and_run(&mut socket, APP, "SELECT set_config('work_mem', '7MB', false)"), "7MB");
    assert_eq!(run(&mut socket, "BEGIN; INSERT INTO t VALUES (5) RETURNING n"), "5");
    let mut observer = site.connect_directly();
    let sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    wait_for("all requests to stall", || observer.text(sleepers) == cases.len().to_string());

    site.crash();
    for (mut client, (body, expected)) in clients.into_iter().zip(cases) {
        let reply = client.reply();
        assert!(expected.contains(&&*reply.outcome()), "{body}: {reply:?}");
        assert!(reply.status != 200 || reply.json["rowCount"] == 1, "{body}: {reply:?}");
        assert_eq!(client.run(APP, "SELECT 1"), "1", "the connection stays");
    }
    assert_eq!(run(&mut socket, "COMMIT"), "40001");
    assert_eq!(run(&mut socket, "SHOW work_mem"), "7MB");
    assert_eq!(site.connect().run("TABLE t UNION ALL TABLE late ORDER BY 1").rows, ["1", "2", "11", "20"]);
    assert_eq!(metric(&gateway, "alluvium_http_repeated_queries_total"), 2.0);
}

#[test]
fn a_login_whose_compute_is_lost_is_repeated() {
    let mut site = Site::start(1, "--max-failed-logins 1");
    let (_gateway, address) = web_gateway(&site, "");
    // Beyond the limit on failed logins, the compute makes each login wait after it has read the password.
    let mut guessers = Vec::from_iter((0..6).map(|_| Client::connect(address)));
    for guesser in &mut guessers {
        guesser.send(request(&APP.replace("right", "wrong"), "", &single("SELECT 1")));
    }
    wait_for("a login that waits", || metric(site.primary(), "alluvium_logins_limited_total") > 3.0);
    site.crash();
    for mut guesser in guessers {
        assert_eq!(guesser.reply().outcome(), "400 28P01");
    }
}

#[test]
fn rows_are_written_once_through_crashes_and_a_switchover() {
    let mut site = Site::start(2, "");
    let (_gateway, address) = web_gateway(&site, "");
    site.connect().text("CREATE TABLE written (n int); GRANT ALL ON written TO app");
    let is_ending = AtomicBool::new(false);
    let steps = [(); 3].map(|()| AtomicUsize::new(0));
    let write = |form: usize| {
        let mut client = Client::connect(address);
        let mut socket = Client::connect(address).upgrade("/v2");
        assert_eq!(log_in_and_run(&mut socket, APP, "SELECT 1"), "1");
        let mut acknowledged = Vec::new();
        while !is_ending.load(Relaxed) {
            let number = (steps.len() * steps[form].fetch_add(1, Relaxed) + form).to_string();
            let insert = format!("INSERT INTO written VALUES ({number}) RETURNING n");
            match form {
                0 => assert_eq!(client.run(APP, &insert), number),
                1 => assert_eq!(run(&mut socket, &insert), number),
                _ => match &*client.batch("", &[&insert, "SELECT 1"]).outcome() {
                    "400 40001" => continue,
                    outcome => assert_eq!(outcome, "ok"),
                },
            }
            acknowledged.push(number);
        }
        acknowledged
    };
    let acknowledged: BTreeSet<String> = std::thread::scope(|scope| {
        let writers = [0, 1, 2].map(|form| scope.spawn(move || write(form)));
        let faults: [fn(&mut Site); 4] = [|_| {}, Site::crash, |site| site.switch_over(), Site::crash];
        // The scope waits for the writers, so they must end after a panic too.
        let injected = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for fault in faults {
                fault(&mut site);
                for (writer, steps) in writers.iter().zip(&steps) {
                    let goal = steps.load(Relaxed) + 3;
                    wait_for("each writer to go on", || writer.is_finished() || steps.load(Relaxed) >= goal);
                }
            }
        }));
        is_ending.store(true, Relaxed);
        injected.expect("the cluster recovers");
        writers.into_iter().flat_map(|writer| writer.join().expect("its checks hold")).collect()
    });
    let rows = site.connect().run("TABLE written").rows;
    assert_eq!(rows.len(), acknowledged.len());
    assert_eq!(BTreeSet::from_iter(rows), acknowledged);
}

#[test]
fn sessions_park_and_reach_branches_and_replicas() {
    let site = Site::start(2, "--park-after 0");
    let (gateway, address) = web_gateway(&site, "");
    site.await_standby();
    let place = "SELECT current_setting('alluvium.branch') || ' ' || pg_is_in_recovery()";
    let reads = || Client::connect(gateway.address("http-reads"));
    wait_for("the role on the standby", || reads().run(APP, place) == "main true");
    assert_eq!(log_in_and_run(&mut reads().upgrade("/v2"), APP, place), "main true");
    assert_eq!(Client::connect(address).run(APP, place), "main false");
    assert_eq!(Client::connect(address).run(TRIAL, place), "400 3D000");

    site.ctl("instance scale primary 1 --wait");
    site.ctl("branch create trial");
    assert_eq!(Client::connect(address).run(TRIAL, place), "400 28000");
    site.ctl("branch allow trial --user app");
    assert_eq!(Client::connect(address).run(TRIAL, place), "trial false");
    let mut socket = Client::connect(address).upgrade("/v2");
    assert_eq!(log_in_and_run(&mut socket, TRIAL, "SELECT set_config('work_mem', '7MB', false)"), "7MB");
    wait_for("the parking", || metric(&gateway, "alluvium_gateway_sessions{state=\"parked\"}") == 1.0);
    site.ctl("instance create trial --type primary --branch trial --wait");
    assert_eq!(run(&mut socket, "SHOW work_mem"), "7MB");
    assert_eq!(run(&mut socket, place), "trial false");
    assert_eq!(Client::connect(address).run(TRIAL, place), "trial false");
}

#[test]
fn rules_and_the_audit_log_see_the_client_and_not_the_gateway() {
    let files = tempfile::tempdir().unwrap();
    let root = files.path().display();
    super::ctl(&format!("certificates {root}/tls"));
    // The connection from the gateway has TLS and comes from loopback, whatever the client's is like.
    let tls = format!(
        "--tls-certificate {root}/tls/certificate.pem --tls-key {root}/tls/key.pem --tls-client-authority {root}/tls/authority.pem"
    );
    let site = Site::start(1, &format!("{tls} --audit-dir {root}/audit --max-failed-logins 1"));
    let (_gateway, address) = web_gateway(&site, &format!("{tls} --trusted-proxies 127.0.0.1"));
    site.connect().text(r#"CREATE USER "Alluvium" PASSWORD 'right'"#);
    let rules = "host all all 203.0.113.0/24 reject
                 host all postgres all trust
                 hostssl all app all trust
                 hostssl all Alluvium all cert";
    std::fs::write(site.directory.path().join("rules.new"), rules).unwrap();
    std::fs::rename(site.directory.path().join("rules.new"), site.directory.path().join("rules")).unwrap();
    site.connect().text("SELECT pg_reload_conf()");

    let facts = "SELECT concat_ws(' ', ssl, system_user) FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let secure = || Client::connect_tls(address, files.path());
    assert_eq!(Client::connect(address).run(APP, facts), "400 28000");
    assert_eq!(secure().run(APP, facts), "t password:app");
    assert_eq!(log_in_and_run(&mut Client::connect(address).upgrade("/v2"), APP, facts), "28000");
    assert_eq!(log_in_and_run(&mut secure().upgrade("/v2"), APP, facts), "t password:app");
    assert_eq!(log_in_and_run(&mut secure().upgrade("/v2"), &format!("{APP}?replication=database"), facts), "0A000");
    // Neither loopback nor a certificate replaces the password.
    let superuser = "postgresql://postgres@host/postgres";
    assert_eq!(Client::connect(address).run(superuser, facts), "400 28P01");
    for (login, outcome) in [("Alluvium:right", "t password:Alluvium"), ("Alluvium", "400 28P01")] {
        let url = APP.replace("app:right", login);
        assert_eq!(Client::connect_certified(address, files.path()).run(&url, facts), outcome);
    }
    assert_eq!(secure().run(&APP.replace("app", "Alluvium"), facts), "400 28000");

    // Failed logins count for the client's address, so the one above does not delay the first from another address.
    let header = |client: [u8; 4]| proxy_header(SocketAddr::from((client, 1)), "main", true);
    let limited = || metric(site.primary(), "alluvium_logins_limited_total");
    let before = limited();
    assert_eq!(Client::connect(address).send(header([203, 0, 113, 7])).run(superuser, facts), "400 28000");
    for more in [0.0, 1.0] {
        assert_eq!(Client::connect(address).send(header([192, 0, 2, 7])).run(superuser, facts), "400 28P01");
        assert_eq!(limited(), before + more);
    }
    let mut socket = Client::connect(address).upgrade("/v2");
    socket.send(Message::binary(header([127, 0, 0, 1]))).unwrap();
    assert_eq!(log_in_and_run(&mut socket, superuser, facts), "08P01", "a header inside HTTP names no client");

    let logs = ["audit", "refused"].map(|name| std::fs::read_to_string(format!("{root}/audit/{name}.log")).unwrap());
    let audit = logs.concat();
    let has = |parts: [&str; 2]| audit.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(has([r#""method":"password""#, r#""tls":true"#]) && has(["28P01", "192.0.2.7"]), "{audit}");
}

#[test]
fn the_host_of_a_connection_string_selects_a_branch_below_the_domain() {
    let site = Site::start(1, "");
    let root = site.directory.path().display();
    site.ctl(&format!("certificates {root}/tls"));
    let tls = format!("--tls-certificate {root}/tls/certificate.pem --tls-key {root}/tls/key.pem");
    let (_gateway, address) = web_gateway(&site, &format!("{tls} --domain example.com"));
    site.ctl("branch create db --user app");
    let secure = || Client::connect_tls(address, site.directory.path());
    let branch = "SHOW alluvium.branch";
    assert_eq!(secure().run(APP, branch), "db");
    assert_eq!(secure().run(&APP.replace("db.", "DB."), branch), "db");
    assert_eq!(secure().run(&APP.replace("db.", ""), branch), "main");
    assert_eq!(secure().run(&APP.replace("app", "pg_branch.main.app"), branch), "400 08004");
    assert_eq!(log_in_and_run(&mut secure().upgrade("/v2?address=db.example.com:5432"), APP, branch), "db");
    assert_eq!(Client::connect(address).run(APP, branch), "400 28000");
}

#[test]
fn requests_are_bounded_and_end_with_their_clients() {
    let site = Site::start(1, "");
    let (gateway, address) = web_gateway(&site, "--http-memory 4MiB --max-connections 2");
    let used_bytes = || metric(&gateway, "alluvium_http_memory_bytes");
    let mut client = Client::connect(address);
    let large = |bytes: usize| format!("INSERT INTO t VALUES (1) RETURNING repeat('x', {bytes})");
    assert_eq!(client.run(APP, &large(5 << 20)), "400 53200");
    assert_eq!(client.run(APP, &format!("SELECT 1 -- {}", "x".repeat(2 << 20))), "400 53200");

    // A body that has not ended keeps its memory, and its connection.
    let mut hoarder = Client::connect(address);
    hoarder.send(head(APP, "Content-Length: 9000000\r\n")).send(vec![b' '; 1_500_000]);
    wait_for("the body", || used_bytes() > 1_400_000.0);
    assert_eq!(client.run(APP, &large(1 << 20)), "400 53200");
    assert_eq!(client.run(APP, "SELECT count(*) FROM t"), "0");
    let mut sleeper = Client::connect(address);
    sleeper.send(request(APP, "", &single("SELECT pg_sleep(600)")));
    wait_for_sleepers(site.primary().address("psql"), 1);
    assert_eq!(client.run(APP, "SELECT 1"), "400 53300");
    drop((hoarder, sleeper));
    wait_for_sleepers(site.primary().address("psql"), 0);
    wait_for("the memory", || used_bytes() == 0.0);
    assert_eq!(client.run(APP, &large(1 << 20)).len(), 1 << 20);

    // The session has ended when its answer arrives, and a stop waits for a running request.
    for _ in 0..20 {
        assert_eq!(client.run(APP, "SELECT pg_try_advisory_lock(1)"), "t");
    }
    let mut holder = site.connect();
    holder.text("SELECT pg_advisory_lock(2)");
    client.send(request(APP, "", &single("SELECT 7 FROM pg_advisory_lock(2)")));
    wait_for("the request", || holder.text("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1");
    signal(gateway.id(), libc::SIGTERM);
    wait_for("the port to close", || std::net::TcpStream::connect(address).is_err());
    drop(holder);
    assert_eq!(client.reply().outcome(), "7");
}
