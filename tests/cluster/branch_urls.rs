//! The printed URL of a branch reaches that branch or fails, whichever of its optional parts a client drops or replaces.

use std::net::SocketAddr;

use super::branches::{Ctl, at, try_at};
use crate::harness::Program;
use crate::harness::api::Api;
use crate::harness::tools::{client_program, psql_text, succeeded};

const WHERE: &str = "SELECT current_setting('alluvium.branch'), session_user, current_database()";

/// The parts of a URL that every client uses. A printed URL has no password.
struct Parts {
    user: String,
    address: SocketAddr,
    database: String,
}

impl Parts {
    #[track_caller]
    fn of(url: &str) -> Parts {
        let (user, rest) = url.strip_prefix("postgresql://").and_then(|rest| rest.split_once('@')).expect("a URL");
        assert!(!url.contains('%'), "{url} has a percent sign");
        let rest = rest.split_once('?').map_or(rest, |(rest, _)| rest);
        let (address, database) = rest.split_once('/').expect("a database");
        let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
        assert!(user.bytes().chain(database.bytes()).all(is_unreserved), "{url} needs escapes");
        Parts { user: user.to_owned(), address: address.parse().expect("an address"), database: database.to_owned() }
    }

    /// Returns libpq's keywords for these parts. Those in `replaced` take precedence.
    fn with(&self, replaced: &str) -> String {
        let Parts { user, address, database } = self;
        format!("host={} port={} user={user} dbname={database} {replaced}", address.ip(), address.port())
    }
}

#[track_caller]
fn refused(connection: &str, reason: &str) {
    let outcome = try_at(connection, WHERE);
    assert!(outcome.as_ref().is_err_and(|error| error.contains(reason)), "{connection}: {outcome:?}");
}

#[test]
fn a_printed_url_never_reaches_main() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    let api = Api { address: program.address_of("watch"), token: "" };
    let main = ctl.run("branch connection-string main");
    // The long names differ only after the 63 bytes of an identifier.
    let long = "main".repeat(63);
    for name in ["trial", "main.postgres", "main é@%2E~2E?\\", &format!("{long}-1"), &format!("{long}-2")] {
        let url = ctl.run_with("branch create", name);
        assert_eq!(ctl.run_with("branch connection-string", name), url);
        let listed = api.get("/v1/clusters/dev/branches");
        let listed = listed["branches"].as_array().unwrap();
        assert!(listed.iter().any(|branch| branch["connectionString"] == url.as_str()), "{listed:?}");
        let parts = Parts::of(&url);
        for (replaced, database) in [
            ("", "postgres"),
            ("options=-cstatement_timeout=9s", "postgres"),
            ("replication=database", "postgres"),
            ("dbname=template1", "template1"),
        ] {
            assert_eq!(at(&parts.with(replaced), WHERE), format!("{name}|postgres|{database}"), "{replaced}");
        }
        assert_eq!(at(&format!("{url}&user=postgres"), WHERE), format!("{name}|postgres|postgres"));
        refused(&parts.with("options=-calluvium.branch=main"), "but alluvium.branch selects branch \"main\"");
        if let Some(cut) = parts.user.get(..63) {
            refused(&parts.with(&format!("user={cut}")), "invalid user name");
        }
        ctl.run_with("branch delete --yes", name);
        refused(&url, "does not exist");
    }
    // The number of `main` is no name.
    refused(&Parts::of(&main).with("user=pg_branch.1.postgres"), "branch \"1\" does not exist");
}

#[test]
fn a_failed_command_prints_a_url_that_cannot_connect() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    ctl.run("branch create trial");
    for line in [
        "branch create trial",
        "branch create other --expires-in soon",
        "branch create other --user missing",
        "branch create other --token-file /missing",
        "branch connection-string other",
    ] {
        let output = ctl.output(line, None);
        assert!(!output.status.success(), "{line}");
        let url = String::from_utf8(output.stdout).unwrap();
        let psql = client_program("psql", program.address).args(["-Xc", WHERE, url.trim()]).output().unwrap();
        assert!(String::from_utf8_lossy(&psql.stderr).contains("invalid port number"), "{line}: {psql:?}");
    }
    assert_eq!(ctl.output("branch create trial --json", None).stdout, b"");
}

#[test]
fn tools_that_connect_again_stay_in_the_branch() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    let main = ctl.run("branch connection-string main");
    psql_text(program.address, &[], "CREATE DATABASE shop;\n\\c shop\nCREATE TABLE orders AS SELECT 1 AS id");
    let parts = Parts::of(&ctl.run("branch create trial"));
    let run = |tool: &str, arguments: &[&str]| {
        let output = client_program(tool, parts.address).env("PGUSER", &parts.user).args(arguments).output();
        succeeded(tool, output.expect("it starts"))
    };
    let dump = directory.path().join("dump").display().to_string();
    run("psql", &["-X", "-c", "\\c shop", "-c", "UPDATE orders SET id = 2"]);
    run("pg_dump", &["--format=custom", "--file", &dump, "shop"]);
    run("dropdb", &["shop"]);
    run("pg_restore", &["--create", "--dbname=template1", &dump]);
    run("createdb", &["test_shop"]);
    assert_eq!(at(&parts.with("dbname=shop"), "TABLE orders"), "2");
    assert_eq!(at(&ctl.run("branch connection-string trial --database shop"), "TABLE orders"), "2");
    at(&main, "CREATE DATABASE \"a/b?\"");
    assert_eq!(at(&ctl.run("branch create second --database a/b?"), WHERE), "second|postgres|a/b?");
    assert_eq!(at(&parts.with("dbname=test_shop"), WHERE), "trial|postgres|test_shop");
    assert_eq!(at(&format!("{main}?dbname=shop"), "TABLE orders"), "1");
    refused(&format!("{main}?dbname=test_shop"), "database \"test_shop\" does not exist");

    // No role can take the place of a selector, and the names of roles may look like one.
    let reserved = try_at(&main, &format!("CREATE USER \"{}\"", parts.user));
    assert!(reserved.is_err_and(|error| error.contains("is reserved")));
    at(&main, "CREATE USER \"trial.postgres\"");
    assert_eq!(at(&format!("{main}?user=trial.postgres"), WHERE), "main|trial.postgres|postgres");
}
