//! The shell commands of the README and of the manual's recipes, run as they are printed.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use crate::harness::postgres::Postgres;
use crate::harness::tools::{POSTGRES_PROGRAMS, psql, psql_text, repository, succeeded};
use crate::harness::{Program, binary};

/// Returns the shell blocks of a page, from the heading `from` up to the heading `until`.
fn commands(page: &str, from: &str, until: &str) -> String {
    let text = std::fs::read_to_string(repository().join(page)).expect(page);
    let (_, text) = text.split_once(from).expect(from);
    let (text, _) = text.split_once(until).expect(until);
    text.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect()
}

/// A reader's terminal in a checkout, beside a running `alluvium dev` that has other ports than the pages name.
struct Reader {
    checkout: tempfile::TempDir,
    server: Program,
}

impl Reader {
    fn new() -> Reader {
        let checkout = tempfile::tempdir().expect("a temporary directory");
        let programs = checkout.path().join("target/release");
        std::fs::create_dir_all(&programs).expect("the directory is ours");
        symlink(binary(), programs.join("alluvium")).expect("the directory is ours");
        symlink(repository().join("tests"), checkout.path().join("tests")).expect("the directory is ours");
        Reader { server: Program::start(&checkout.path().join("alluvium-data")), checkout }
    }

    /// Runs a script until its first error, with only the system's programs in `PATH`.
    fn run(&self, script: &str) -> Output {
        let script = script.replace("127.0.0.1:5432", &self.server.address.to_string());
        Command::new("bash")
            .args(["-euo", "pipefail", "-c", &script])
            .current_dir(self.checkout.path())
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("HOME", self.checkout.path())
            .env("PGPORT", self.server.address.port().to_string())
            .env("ALLUVIUM_API", format!("http://{}", self.server.address_of("watch")))
            .stdin(Stdio::null())
            .output()
            .expect("bash starts")
    }

    /// Runs a script as a reader who has installed the programs.
    fn run_installed(&self, script: &str) -> Output {
        assert!(Path::new(POSTGRES_PROGRAMS).exists(), "run tests/setup");
        self.run(&format!("PATH={POSTGRES_PROGRAMS}:$PWD/target/release:$PATH\n{script}"))
    }

    fn query(&self, database: &str, sql: &str) -> String {
        psql_text(self.server.address, &["-qAt", "-d", database], sql)
    }
}

/// Removes the lines that the test runner has already carried out. The page must have each of them.
fn without(script: &str, done: &[&str]) -> String {
    let command = |line: &str| line.split('#').next().unwrap_or_default().trim().to_owned();
    let (left_out, kept): (Vec<_>, Vec<_>) = script.lines().map(command).partition(|line| done.contains(&&**line));
    assert_eq!(left_out, done);
    kept.join("\n")
}

#[test]
fn the_readme_and_getting_started_lead_to_a_query_on_a_branch() {
    const START: &str = "cargo run --release -p alluvium -- dev";
    let reader = Reader::new();

    let readme = without(&commands("README.md", "# Alluvium", "\n## "), &[START, "tests/run"]);
    let printed = succeeded("the README", reader.run(&readme));
    assert!(printed.contains("DELETE 497\n") && printed.contains(" 3\n(1 row)"), "{printed}");
    assert_eq!(reader.query("postgres", "SELECT count(*) FROM items"), "500\n");

    let page = commands("docs/getting-started.md", "# Getting started", "\n## Next");
    let printed = succeeded("Getting started", reader.run(&without(&page, &["alluvium dev", START])));
    assert!(printed.contains("DELETE 1000\n") && printed.contains(" 1000\n(1 row)"), "{printed}");
    reader.server.stop();
}

#[test]
fn a_dump_carries_the_settings_and_privileges_of_its_database() {
    const SOURCE: &str = r"
        CREATE ROLE staff;
        CREATE ROLE clerk LOGIN IN ROLE staff;
        CREATE ROLE outsider LOGIN;
        ALTER ROLE postgres PASSWORD 'of the old server';
        CREATE DATABASE app OWNER staff;
        ALTER DATABASE app SET default_transaction_isolation = serializable;
        ALTER DATABASE app SET timezone = 'Europe/Berlin';
        ALTER ROLE clerk IN DATABASE app SET statement_timeout = '1min';
        REVOKE CONNECT ON DATABASE app FROM PUBLIC;
        \c app
        CREATE TABLE sale AS SELECT timestamptz '2026-01-01 23:30+00' AS at;
        GRANT SELECT ON sale TO PUBLIC;";
    const BEHAVIOUR: &str = r"
        SELECT has_database_privilege('outsider', 'app', 'CONNECT');
        \c app clerk
        SELECT at::date, current_setting('transaction_isolation'), current_setting('statement_timeout') FROM sale;";
    const OWN_PASSWORD: &str = "SELECT rolpassword FROM pg_authid WHERE rolname = 'postgres'";
    let reader = Reader::new();
    let old = Postgres::start();
    psql_text(old.address, &["-q"], SOURCE);
    let password = reader.query("postgres", OWN_PASSWORD);
    let procedure = commands("docs/applications/migrating.md", "## Move with a dump", "\n- ");
    let procedure =
        format!("OLD=postgresql://postgres@{} NEW=postgresql://postgres@127.0.0.1:5432\n{procedure}", old.address);

    succeeded("the procedure", reader.run_installed(&procedure));
    assert_eq!(reader.query("app", BEHAVIOUR), "f\n2026-01-02|serializable|1min\n");
    assert_eq!(reader.query("postgres", OWN_PASSWORD), password);

    // An object that cannot be restored ends the procedure.
    psql_text(old.address, &["-q", "-d", "app"], "CREATE RULE keep AS ON DELETE TO sale DO INSTEAD NOTHING");
    reader.query("postgres", "DROP DATABASE app WITH (FORCE); DROP ROLE clerk, outsider, staff");
    let refused = reader.run_installed(&procedure);
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("RULE"), "{refused:?}");
    reader.server.stop();
}

#[test]
fn a_dropped_table_returns_with_its_partitions_and_names_its_dependents() {
    const SCHEMA: &str = r"
        CREATE DATABASE shop;
        \c shop
        CREATE TABLE orders (id int PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE first_orders PARTITION OF orders FOR VALUES FROM (0) TO (100);
        INSERT INTO orders VALUES (1), (2);
        CREATE TABLE lines (order_id int CONSTRAINT of_an_order REFERENCES orders);
        CREATE VIEW recent AS TABLE orders;
        SELECT pg_current_wal_lsn();
        DROP TABLE orders CASCADE;";
    let reader = Reader::new();
    let before = reader.query("postgres", SCHEMA);
    let recipe = commands("docs/recovery/restore-to-a-time.md", "## Get a dropped table back", "\n## ");
    let recipe = recipe.replace("--ago 5min", &format!("--at {}", before.trim()));

    let printed = succeeded("the recipe", reader.run_installed(&recipe));
    assert_eq!(reader.query("shop", "SELECT count(*) FROM orders"), "2\n");
    for dependent in ["added constraint of_an_order of public.lines", "added view public.recent"] {
        assert!(printed.contains(dependent), "{printed}");
    }
    reader.server.stop();
}

/// Users of other services try these statements first.
#[test]
fn errors_name_the_substitute_for_a_missing_feature() {
    let reader = Reader::new();
    reader.query("postgres", "CREATE TABLE t (n int)");
    for (statement, hint) in [
        ("COPY t FROM 's3://bucket/t.csv'", "alluvium ctl store add"),
        ("CREATE EXTENSION dblink", "A subscription can copy"),
        ("CREATE EXTENSION aws_s3", "store://NAME/PATH"),
        ("CREATE EXTENSION pg_repack", "VACUUM FULL"),
        ("CREATE EXTENSION pgmq", "alluvium_store_extension_file"),
    ] {
        let error = String::from_utf8_lossy(&psql(reader.server.address, &[], statement).stderr).into_owned();
        assert!(error.contains(hint), "{statement}: {error}");
    }
    reader.server.stop();
}
