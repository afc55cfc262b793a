//! The console in headless Chromium, its API in `dev` and in a cluster, and the log of logins and slow statements.

mod daily;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::faults::damage::largest_file;
use crate::harness::api::Api;
use crate::harness::ports::free_port;
use crate::harness::tier::Tier;
use crate::harness::tools::{repository, succeeded};
use crate::harness::{PASSWORD, Program, binary, config, connect, state, wait_for};

const MARKUP: &str = "<img src=x onerror=alert(1)>";

/// Makes the secrets of a cluster, and returns the tokens that operate and read.
fn tokens(directory: &Path) -> [String; 2] {
    succeeded(
        "ctl secrets",
        Command::new(binary()).args(["ctl", "secrets"]).arg(directory).output().expect("it starts"),
    );
    ["operator-token", "reader-token"].map(|name| std::fs::read_to_string(directory.join(name)).expect("a token"))
}

/// Asks until the answer, as text, holds `text`.
fn answer_with(api: Api<'_>, path: &str, text: &str) -> Value {
    let begun = Instant::now();
    loop {
        let (_, found) = api.call("GET", path, "");
        if found.to_string().contains(text) {
            return found;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "no {text:?} in {path}: {found}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn raw_request(address: SocketAddr, head: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the port is open");
    write!(stream, "{head}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_walks_through_the_console() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [operator, _] = tokens(directory.path());
    let tokens = directory.path().join("tokens").display().to_string();
    let program = Program::start_with(&directory.path().join("data"), &["--tokens", &tokens]);
    let holder = program.connect().await;
    let waiter = program.connect().await;
    let setup = format!("CREATE ROLE app LOGIN PASSWORD 'sesame'; CREATE TABLE \"{MARKUP}\" AS SELECT 0 AS n");
    holder.batch_execute(&setup).await.unwrap();
    let subscription =
        format!("CREATE SUBSCRIPTION \"{MARKUP}\" CONNECTION 'host=h' PUBLICATION p WITH (connect = false)");
    holder.batch_execute(&subscription).await.unwrap();
    holder.batch_execute(&format!("GRANT pg_read_history TO app; GRANT SELECT ON \"{MARKUP}\" TO app")).await.unwrap();
    let visits = "CREATE TABLE visits AS SELECT generate_series(1, 2000) AS page; ANALYZE visits";
    holder.batch_execute(&format!("{visits}; SELECT * FROM visits WHERE page = 7")).await.unwrap();
    let update = format!("UPDATE \"{MARKUP}\" SET n = 1");
    holder.batch_execute(&format!("BEGIN; {update}")).await.unwrap();
    let waiting = tokio::spawn(async move { waiter.batch_execute(&update).await });

    let url = format!("http://{}/", program.address_of("watch"));
    let mut walk = Command::new("python3");
    walk.arg("-B").arg(repository().join("tests/clients/console/walk.py")).args([
        &url,
        &operator,
        &free_port().to_string(),
    ]);
    succeeded("the walk in Chromium", tokio::task::block_in_place(|| walk.output()).expect("python3 starts"));
    assert_eq!(state(waiting.await.unwrap()), "57014");
}

#[test]
fn sql_runs_with_limits_and_only_for_this_machines_pages() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let api = Api { address: program.address_of("watch"), token: "" };
    let path = "/v1/clusters/dev/branches/main/sql";
    let run = |sql: &str, explain: Option<&str>| {
        api.call("POST", path, &json!({ "user": "postgres", "sql": sql, "explain": explain }).to_string()).1
    };
    let many = run("CREATE TABLE t AS SELECT generate_series(1, 1500) AS n; TABLE t", None);
    assert_eq!(
        (many["results"][1]["rows"].as_array().map(Vec::len), &many["results"][1]["rowCount"]),
        (Some(1000), &json!(1500))
    );
    let wide = &run("SELECT repeat('x', 100000) FROM t LIMIT 420", None)["results"][0];
    assert_eq!((wide["rows"].as_array().map(Vec::len), &wide["rowCount"]), (Some(41), &json!(420)), "4 of 40 MiB");
    assert!(run("BEGIN; DELETE FROM t", None)["notices"].to_string().contains("rolled back"));
    assert_eq!(run("DELETE FROM t", Some("ANALYZE"))["plan"][0]["Plan"]["Relation Name"], "t");
    assert_eq!(run("SELECT 1; COMMIT; DELETE FROM t", Some("PLAN"))["failure"]["sqlstate"], "42601");
    assert_eq!(run("SELECT nothing", Some("PLAN"))["failure"]["position"], 8);
    let body = json!({ "user": "postgres", "sql": "DELETE FROM t" }).to_string();
    for foreign in
        ["Host: localhost\r\nOrigin: http://example.com", "Host: localhost\r\nOrigin: null", "Host: example.com"]
    {
        assert!(
            raw_request(api.address, &format!("POST {path} HTTP/1.1\r\n{foreign}"), &body).starts_with("HTTP/1.1 403")
        );
    }
    let count = run("SELECT count(*) FROM t", None);
    assert_eq!((&count["results"][0]["rows"], &count["notices"]), (&json!([["1500"]]), &json!([])));
    // Unescaped in the start-up option, each of these names would select main.
    for name in ["main%20", "ma%5Cin"] {
        assert_eq!(api.call("POST", &format!("/v1/clusters/dev/branches?branchId={name}"), "").0, 200);
        let answer = api.call("POST", &format!("/v1/clusters/dev/branches/{name}/sql"), &body).1;
        assert_eq!(answer["results"][0]["rowCount"], 1500, "{answer}");
        assert_eq!(run("SELECT count(*) FROM t", None)["results"][0]["rows"], json!([["1500"]]));
    }
    assert!(raw_request(api.address, "GET / HTTP/1.1\r\nHost: localhost", "").contains("frame-ancestors 'none'"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_reports_failovers_and_missing_processes() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path().display();
    let [operator, reader] = tokens(directory.path());
    let start = |line: String| {
        let line = format!("{line} --cluster-token-file {root}/cluster-token");
        Tier::start(&line.split(' ').collect::<Vec<_>>())
    };
    let log = format!("127.0.0.1:{}", free_port());
    let common = format!("--log {log} --listen 127.0.0.1:0 --memory 64MiB --admin-listen 127.0.0.1:0");
    let _log = start(format!("logstore --node-id 1 --cluster-id test --peers 1={log} --data-dir {root}/log"));
    let start_pages =
        || start(format!("pageserver --id pages --store file://{root}/objects --data-dir {root}/pages {common}"));
    let pages = start_pages();
    let compute = |name: &str| {
        start(format!("compute --pool --takeover-after 3s --node-name {name} --temp-dir {root}/{name} {common}"))
    };
    let mut computes = BTreeMap::from(["a", "b", "c"].map(|name| (name, compute(name))));
    let control = start(format!("control --log {log} --listen 127.0.0.1:0 --tokens {root}/tokens"));
    let api = Api { address: control.address("watch"), token: &operator };
    let [health, events, main] = ["health", "events", "branches/main"].map(|path| format!("/v1/clusters/main/{path}"));
    let found = answer_with(api, &health, r#""state":"OK""#);
    let [primary, standby, spare, ..] = ["PRIMARY", "STANDBY", "IDLE", "READY", "LEADER"].map(|state| {
        let process = found["processes"].as_array().unwrap().iter().find(|process| process["state"] == state);
        process.and_then(|process| process["id"].as_str()).unwrap_or_else(|| panic!("no {state}: {found}"))
    });
    let first = computes.remove(primary).unwrap();
    let missing = format!("compute {primary} is missing");

    // A token is no password, and a reader's token interrupts nothing.
    let sql = |api: Api<'_>, password: Option<&str>| {
        api.call(
            "POST",
            &format!("{main}/sql"),
            &json!({ "user": "postgres", "password": password, "sql": "SELECT 7" }).to_string(),
        )
    };
    assert_eq!(sql(api, Some(PASSWORD)).1["results"][0]["rows"], json!([["7"]]));
    assert!([None, Some("wrong")].into_iter().all(|password| sql(api, password).1["failure"]["sqlstate"] == "28P01"));
    let looking = Api { token: &reader, ..api };
    assert_eq!(sql(looking, Some(PASSWORD)).0, 403);
    let client = connect(&config(first.address("psql"))).await;
    let sleeping =
        tokio::spawn(async move { client.batch_execute("SELECT 'private', /* private */ pg_sleep(600)").await });
    let found = answer_with(looking, &format!("{main}/sessions"), "Sleep");
    let session = found["sessions"].as_array().unwrap().iter().find(|session| session["wait"] == "Sleep").unwrap();
    assert_eq!(session["statement"], "SELECT $1, pg_sleep($2)");
    let cancel = format!("{main}/sessions:cancel");
    let target = json!({ "pid": session["pid"] }).to_string();
    assert_eq!(looking.call("POST", &cancel, &target).0, 403);
    let order = json!({ "Signal": { "branch": "main", "session": { "pid": session["pid"] }, "terminate": true } });
    assert_eq!(Api { address: first.address("watch"), ..api }.call("POST", "/node", &order.to_string()).0, 401);
    answer_with(looking, &format!("{main}/insights"), "pg_sleep");
    assert_eq!(api.call("POST", &cancel, &target).0, 200);
    assert_eq!(state(sleeping.await.unwrap()), "57014");

    // Damage is a problem until it is repaired, also after the page server that found it has gone.
    let ctl = |command: &str, rest: &str| {
        let line = format!("ctl {command} --log {log} --cluster-token-file {root}/cluster-token {rest}");
        Command::new(binary()).args(line.split_whitespace()).output().expect("it starts")
    };
    let scrub = || ctl("shard", "scrub").status.success();
    pages.stop();
    std::fs::remove_dir_all(directory.path().join("pages")).expect("its copies are a cache");
    let layer = largest_file(&directory.path().join("objects/branches")).1;
    let hidden = directory.path().join("hidden");
    std::fs::rename(&layer, &hidden).expect("the store is ours");
    let pages = start_pages();
    answer_with(api, &health, "of branch main is damaged");
    assert!(!scrub(), "{}", layer.display());
    pages.stop();
    let _pages = start_pages();
    assert!(succeeded("ctl status", ctl("status", "")).contains("of branch main is damaged"));
    std::fs::rename(&hidden, &layer).expect("the store is ours");
    wait_for("a repair", || ctl("repair", "").status.success());
    assert!(scrub());
    answer_with(api, &health, r#""state":"OK""#);

    // A write address must lead to a compute.
    let checking = |address: String| {
        start(format!(
            "control --log {log} --listen 127.0.0.1:0 --tokens {root}/tokens --check-write-address {address}"
        ))
    };
    let sound = checking(first.address("psql").to_string());
    let broken = checking(format!("127.0.0.1:{}", free_port()));
    answer_with(Api { address: broken.address("watch"), ..api }, &health, "Check the load balancer");
    answer_with(Api { address: sound.address("watch"), ..api }, &health, r#""state":"OK""#);
    drop((sound, broken));

    // The spare takes the place of the primary, so every instance is complete, and a process is missing all the same.
    first.kill();
    answer_with(api, &events, "automatic failover: ");
    answer_with(api, &events, &missing);
    answer_with(api, &health, r#""state":"WARNING""#);
    answer_with(api, "/v1/status", &missing);
    assert!(api.get(&format!("{main}/insights")).to_string().contains("pg_sleep"), "the history outlives its compute");
    assert_eq!(api.call("DELETE", &format!("{health}/compute/{standby}"), "").0, 400);
    assert_eq!(api.call("DELETE", &format!("{health}/compute/{primary}"), "").0, 200);
    answer_with(api, &health, r#""state":"OK""#);
    // A process that leaves in good order removes its record, and is still expected.
    computes.remove(spare).unwrap().stop();
    answer_with(api, &health, &format!("compute {spare} is missing"));
}

#[test]
fn the_log_names_the_client_behind_a_trusted_proxy() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(binary());
    command.args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--read-listen", "127.0.0.1:0"]);
    command
        .args(["--trusted-proxies", "127.0.0.1", "--log-slow-statements", "200ms", "--data-dir"])
        .arg(directory.path());
    command
        .env("ALLUVIUM_LOG", "info")
        .env("ALLUVIUM_LOG_FORMAT", "json")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    let log = BufReader::new(child.stderr.take().expect("it is piped"));
    let program = Tier::of(child, "dev");

    let mut stream = TcpStream::connect(program.address("psql")).expect("it listens");
    let header = alluvium_protocol::proxy::proxy_header(SocketAddr::from(([203, 0, 113, 7], 4711)), "main", true);
    // A start-up packet, and a message that is no password.
    stream.write_all(&[&header[..], b"\0\0\0\x12\0\x03\0\0user\0a\nb\0\0Q\0\0\0\x04"].concat()).expect("it reads");
    stream.read_to_end(&mut Vec::new()).expect("it closes");
    for sql in ["SELECT 'quick'", "SELECT pg_sleep(0.25)"] {
        crate::harness::cluster::query(program.address("psql"), sql);
    }
    let api = Api { address: program.address("watch"), token: "" };
    let metrics = raw_request(api.address, "GET /metrics HTTP/1.1\r\nHost: localhost", "");
    for name in
        ["alluvium_logins_total{outcome=\"refused\"} 1", "alluvium_store_requests_total{", "alluvium_sql_sessions{"]
    {
        assert!(metrics.contains(name), "{name}");
    }
    program.stop();

    let lines: Vec<Value> =
        log.lines().map(|line| serde_json::from_str(&line.unwrap()).expect("each line is JSON")).collect();
    let failed = lines.iter().find(|line| line["message"] == "login failed").expect("the login is logged");
    assert_eq!((&failed["client"], &failed["user"]), (&json!("203.0.113.7:4711"), &json!("a\nb")));
    let slow = lines.iter().find(|line| line["text"] == "SELECT pg_sleep(0.25)").expect("the statement is logged");
    assert!(slow["client"].as_str().is_some_and(|client| client.starts_with("127.0.0.1:")), "{slow}");
}
