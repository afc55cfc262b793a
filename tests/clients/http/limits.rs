//! Requests that are malformed, or beyond a limit of size or number.

use serde_json::json;

use super::client::{head, request, single};
use super::websocket::log_in_and_run;
use super::{APP, Reply, Server};
use crate::harness::tools::{forget_peak, peak_bytes};
use crate::harness::wait_for;

const LIMIT_BYTES: usize = 64 << 20;

#[test]
fn malformed_requests_are_refused() {
    let server = Server::start("");
    let mut client = server.client();
    let nested = format!(r#"{{"other": {}"#, "[".repeat(100_000));
    for body in [
        "",
        "{",
        "{}",
        r#"{"query": "SELECT 1\u0000"}"#,
        r#"{"query": "", "params": [{}]}"#,
        r#"{"query": "", "queries": []}"#,
        &nested,
    ] {
        assert_eq!(client.post("", body).outcome(), "400 08P01", "{body:.50}");
    }
    for (header, outcome) in [
        ("Neon-Batch-Isolation-Level: Serializable; DROP TABLE t", "400 08P01"),
        ("Neon-Batch-Read-Only: yes", "400 08P01"),
        ("Neon-Connection-String: postgresql://postgres@host", "400 08P01"),
        ("Authorization: Bearer token", "400 0A000"),
    ] {
        assert_eq!(client.batch(&format!("{header}\r\n"), &["SELECT 1"]).outcome(), outcome, "{header}");
    }
    let valid = request(APP, "", &single("SELECT 1"));
    for (from, to, outcome) in [
        ("Mode: true", "Mode: false", "400 0A000"),
        ("Neon-Raw", "Other", "400 0A000"),
        ("POST", "GET", "404 08P01"),
        ("POST /sql", "GET /v2", "400 08P01"),
    ] {
        assert_eq!(client.send(valid.replace(from, to)).reply().outcome(), outcome, "{to}");
    }
    assert_eq!(client.send(format!("POST /sql HTTP/1.1\r\nLong: {}", "x".repeat(64 << 10))).reply().status, 431);
}

#[test]
fn queries_and_parameters_are_counted() {
    let server = Server::start("");
    let mut client = server.client();
    assert_eq!(client.batch("", &vec![""; 1_000]).json["results"].as_array().unwrap().len(), 1_000);
    assert_eq!(client.batch("", &vec![""; 1_001]).outcome(), "400 08P01");
    for (count, message) in [(65_535, "supplies 65535 parameters"), (65_536, "more than 65535 parameters")] {
        let reply = client.post("", &json!({ "query": "SELECT 1", "params": vec![""; count] }).to_string());
        assert!(reply.json["message"].as_str().unwrap().contains(message), "{reply:?}");
    }
    // The session reports a long error while the parameter is still being sent to it.
    let long = "x".repeat(300_000);
    let reply = client.post("", &json!({ "query": format!("SELECT '{long}'::int, $1"), "params": [long] }).to_string());
    assert_eq!(reply.outcome(), "400 22P02");
    assert!(reply.json["message"].as_str().unwrap().len() <= 64 << 10);
}

#[test]
fn a_large_request_is_refused_and_takes_no_memory_without_a_login() {
    let server = Server::start("--memory 1GiB");
    let body = " ".repeat(LIMIT_BYTES + 1);
    forget_peak(server.program.id());
    let before = peak_bytes(server.program.id());
    let stranger = request(&APP.replace("right", "wrong"), "", &body[1..]);
    assert_eq!(server.client().send(stranger).reply().outcome(), "400 28P01");
    assert!(peak_bytes(server.program.id()) < before + LIMIT_BYTES as u64 / 2);

    assert_eq!(server.client().post("", &body).outcome(), "413 54000");
    let chunked = format!("{}{:x}\r\n{body}\r\n0\r\n\r\n", head(APP, "Transfer-Encoding: chunked\r\n"), body.len());
    assert_eq!(server.client().send(chunked).reply().outcome(), "413 54000");
}

#[test]
fn a_large_answer_rolls_its_transaction_back() {
    let server = Server::start("--memory 1GiB");
    let mut client = server.client();
    // Only the last row exceeds the limit, so the statement itself succeeds.
    let rows = "INSERT INTO t SELECT generate_series(1, 2048) RETURNING repeat(repeat('x', 128), 256)";
    assert_eq!(client.run(APP, rows), "507 54000");
    let value = "SELECT repeat(repeat('x', 65536), 1025)";
    assert_eq!(client.batch("", &["INSERT INTO t VALUES (0)", value]).outcome(), "507 54000");
    assert_eq!(client.run(APP, "SELECT count(*) FROM t"), "0");
}

#[test]
fn a_request_counts_against_the_memory_limit() {
    let server = Server::start("--memory 128MiB");
    assert_eq!(server.client().post("", &"x".repeat(LIMIT_BYTES)).outcome(), "400 53200");
    assert_eq!(server.client().run(APP, "SELECT 1"), "1");
}

#[test]
fn connections_are_bounded_before_and_after_the_login() {
    let server = Server::start("--max-connections 10");
    let mut known = server.client();
    assert_eq!(known.run(APP, "SELECT 1"), "1");
    let silent: Vec<_> = (0..520).map(|_| server.client()).collect();
    assert_eq!(server.client().run(APP, "SELECT 1"), "1");
    let connections = || server.program.metric("alluvium_http_connections");
    wait_for("the oldest silent connections to be closed", || connections() == 500.0);
    assert_eq!(known.run(APP, "SELECT 1"), "1");
    drop((known, silent));
    wait_for("the end of all connections", || connections() == 0.0);

    let mut kept: Vec<_> = (0..81).map(|_| server.client()).collect();
    let replies: Vec<Reply> = kept.iter_mut().map(|client| client.post("", &single(""))).collect();
    assert!(replies.iter().all(|reply| reply.status == 200));
    assert_eq!(replies.iter().position(|reply| reply.head.contains("connection: close")), Some(80));

    // Three of the ten sessions are reserved for superusers.
    let mut sockets: Vec<_> = (0..7).map(|_| server.client().upgrade("/v2")).collect();
    sockets.iter_mut().for_each(|socket| assert_eq!(log_in_and_run(socket, APP, "SELECT 1"), "1"));
    assert_eq!(server.program.metric("alluvium_http_websockets"), 7.0);
    assert_eq!(server.client().run(APP, "SELECT 1"), "400 53300");
}
