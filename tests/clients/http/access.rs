//! The admission of web clients: passwords, access rules, origins, and the connection string.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use alluvium_http::AllowedOrigin;
use alluvium_protocol::proxy::proxy_header;

use super::client::{handshake, request, single};
use super::websocket::log_in_and_run;
use super::{APP, Client, Server, secured};
use crate::harness::binary;

const WRONG: &str = "postgresql://app:wrong@host/postgres";

#[test]
fn a_password_is_always_needed_and_remembered_only_while_it_is_valid() {
    let server = Server::start("");
    let mut client = server.client();
    for url in [
        "postgresql://postgres@host/postgres",
        "postgresql://postgres:any@host/postgres",
        "postgresql://nobody:right@host/postgres",
    ] {
        assert_eq!(client.run(url, "SELECT 1"), "400 28P01", "{url}");
        assert_eq!(log_in_and_run(&mut server.client().upgrade("/v2"), url, "SELECT 1"), "28P01", "{url}");
    }
    let derivations = || server.program.metric("alluvium_password_derivations_total");
    let before = derivations();
    for _ in 0..3 {
        assert_eq!(client.run(APP, "SELECT system_user"), "password:app");
    }
    assert_eq!(derivations(), before + 1.0);
    assert_eq!(client.run(WRONG, "SELECT 1"), "400 28P01");
    for (change, outcome) in [
        ("NOLOGIN", "400 28P01"),
        ("LOGIN", "1"),
        ("VALID UNTIL '2001-01-01'", "400 28P01"),
        ("VALID UNTIL 'infinity'", "1"),
        ("PASSWORD 'p@ss/é'", "400 28P01"),
    ] {
        server.admin(&format!("ALTER ROLE app {change}"));
        assert_eq!(client.run(APP, "SELECT 1"), outcome, "{change}");
    }
    assert_eq!(client.run("postgres://app:p%40ss%2F%C3%A9@host/postgres", "SELECT 1"), "1");
    server.admin("DROP TABLE t; DROP ROLE app; CREATE USER app");
    assert_eq!(client.run("postgres://app:p%40ss%2F%C3%A9@host/postgres", "SELECT 1"), "400 28P01");
}

#[test]
fn the_rules_the_login_limit_and_the_audit_log_apply() {
    let files = tempfile::tempdir().unwrap();
    let rules = "host all all 203.0.113.0/24 reject
                 host all postgres all trust
                 hostssl all app all trust
                 hostssl all ann,Alluvium all cert
                 hostssl all old all md5
                 host all old all scram-sha-256";
    let root = files.path().display();
    let server = Server::start(&format!(
        "{} --tls-client-authority {root}/tls/authority.pem --audit-dir {root}/audit --max-failed-logins 1 --trusted-proxies 127.0.0.1",
        secured(files.path(), rules)
    ));
    let hash = server.admin("SELECT md5('rightold')");
    server.admin(&format!("CREATE USER ann PASSWORD 'right'; CREATE USER old PASSWORD 'md5{hash}'"));
    let connect_tls = || Client::connect_tls(server.http, files.path());
    let is_encrypted = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    for (user, with_tls, without_tls) in
        [("app", "t", "400 28000"), ("ann", "400 28000", "400 28000"), ("old", "t", "400 28P01")]
    {
        let url = APP.replace("app", user);
        assert_eq!(connect_tls().run(&url, is_encrypted), with_tls, "{user}");
        assert_eq!(server.client().run(&url, is_encrypted), without_tls, "{user}");
    }
    assert_eq!(log_in_and_run(&mut connect_tls().upgrade("/v2"), APP, is_encrypted), "t");

    server.admin(r#"CREATE USER "Alluvium" PASSWORD 'right'"#);
    for (login, outcome) in [("Alluvium:right", "t"), ("Alluvium", "400 28P01"), ("ann:right", "400 28P01")] {
        let url = APP.replace("app:right", login);
        assert_eq!(Client::connect_certified(server.http, files.path()).run(&url, is_encrypted), outcome, "{login}");
    }

    for (address, branch, outcome) in [
        ([203, 0, 113, 7], "main", "400 28000"),
        ([192, 0, 2, 7], "main", "400 28P01"),
        ([192, 0, 2, 7], "other", "400 57P03"),
    ] {
        let header = proxy_header(SocketAddr::from((address, 1)), branch, true);
        assert_eq!(server.client().send(header).run("postgresql://postgres@host/postgres", "SELECT 1"), outcome);
    }

    assert_eq!(connect_tls().run(WRONG, "SELECT 1"), "400 28P01");
    let counts = || {
        ["alluvium_logins_limited_total", "alluvium_password_derivations_total"].map(|name| server.program.metric(name))
    };
    let before = counts();
    assert_eq!(connect_tls().run(APP, "SELECT 1"), "1");
    assert_eq!(counts(), before.map(|count| count + 1.0), "a right guess takes the same way as a wrong one");

    let audit = ["audit/audit.log", "audit/refused.log"]
        .map(|name| std::fs::read_to_string(files.path().join(name)).unwrap())
        .concat();
    let has = |parts: [&str; 2]| audit.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(has([r#""method":"password""#, r#""tls":true"#]) && has(["28P01", "192.0.2.7"]), "{audit}");
    assert!(!audit.contains("right") && !audit.contains("wrong"), "{audit}");
}

#[test]
fn a_public_address_needs_a_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let arguments = ["dev", "--listen", "127.0.0.1:0", "--http-listen", "192.0.2.1:0", "--data-dir"];
    let output = Command::new(binary()).args(arguments).arg(directory.path()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("--tls-certificate"), "{output:?}");
}

#[test]
fn only_listed_pages_are_served() {
    for wrong in [
        "*",
        "null",
        "https://*.example.com",
        "example.com",
        "https://example.com/app",
        "file:///page",
        "https://a@example.com",
    ] {
        assert!(wrong.parse::<AllowedOrigin>().is_err(), "{wrong}");
    }
    let server = Server::start("--http-origins https://App.example.com:443,http://localhost:3000");
    let requests = |headers: &str| {
        [
            request(APP, headers, &single("SELECT 1")),
            format!("OPTIONS /sql HTTP/1.1\r\n{headers}\r\n"),
            handshake("/v2", headers),
        ]
    };
    let logins = server.program.metric("alluvium_logins_total");
    for headers in [
        "Origin: null\r\n",
        "Origin: http://app.example.com\r\n",
        "Origin: https://app.example.com.example.org\r\n",
        "Origin: https://app.example.com\r\nOrigin: https://example.org\r\n",
        // After DNS rebinding, the browser takes the server for the page's own host.
        "Origin: http://example.org\r\nHost: example.org\r\n",
    ] {
        for request in requests(headers) {
            let reply = server.client().send(&request).reply();
            assert!(reply.status == 403 && !reply.head.contains("access-control"), "{request}: {reply:?}");
        }
    }
    assert_eq!(server.program.metric("alluvium_logins_total"), logins);
    for (request, status) in requests("Origin: https://app.example.com\r\n").iter().zip([200, 204, 101]) {
        let reply = server.client().send(request).reply();
        assert_eq!(reply.status, status);
        assert!(reply.head.contains("access-control-allow-origin: https://app.example.com\r\n"), "{reply:?}");
    }
}

#[test]
fn a_connection_string_gives_no_privilege_and_names_no_host() {
    let server = Server::start("");
    server.admin("ALTER ROLE app REPLICATION");
    let bait = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = bait.local_addr().unwrap();
    let url =
        format!("postgresql://app:right@{address}/postgres?host=127.0.0.1&port={}&sslkey=/missing", address.port());
    assert_eq!(server.client().run(&url, "SELECT 1"), "1");
    assert_eq!(log_in_and_run(&mut server.client().upgrade(&format!("/v2?address={address}")), APP, "SELECT 1"), "1");
    bait.set_nonblocking(true).unwrap();
    assert_eq!(bait.accept().unwrap_err().kind(), ErrorKind::WouldBlock);

    for (parameters, sql, outcome) in [
        ("options=-c%20search_path%3Dshop", "SHOW search_path", "shop"),
        ("application_name=edge", "SHOW application_name", "edge"),
        ("statement_timeout=1", "SELECT pg_sleep(600)", "400 57014"),
        ("options=-cclient_encoding=LATIN1", "SELECT length('é') || 'é'", "1é"),
        ("options=-crole=postgres", "SELECT 1", "400 42501"),
        ("options=-csession_replication_role=replica", "SELECT 1", "400 42501"),
        ("options=-cuser=postgres", "SELECT 1", "400 42704"),
        ("user=postgres", "SELECT 1", "400 28P01"),
        ("application_name=a%00user%00postgres", "SELECT 1", "400 08P01"),
        ("replication=database", "SELECT 1", "400 0A000"),
    ] {
        assert_eq!(server.client().run(&format!("{APP}?{parameters}"), sql), outcome, "{parameters}");
    }
    let reply = server.client().send(request("postgresql://app:hunter2/postgres", "", "{}")).reply();
    assert!(reply.outcome() == "400 08P01" && !reply.json.to_string().contains("hunter2"), "{reply:?}");
}
