//! `alluvium ctl export`: Alluvium is the source, and the peer is the target.

use serde_json::json;

use super::load::Load;
use super::{Move, signal};
use crate::harness::api::Api;
use crate::replication::{error_of, run};

const START: [&str; 4] = ["--unkeyed", "full", "--trust-role", "shop"];
const LEFTOVERS: &str = "SELECT slot_name FROM pg_replication_slots; SELECT pubname FROM pg_publication;
    SELECT subname FROM pg_subscription; SELECT rolname FROM pg_roles WHERE rolname ~ '^alluvium_import'";

#[test]
fn an_application_moves_out_under_load() {
    let export = Move::in_direction("export", "postgres", "app");
    run(
        export.source,
        "DELETE FROM customers WHERE id > 5; CREATE SEQUENCE restarted;
         REFRESH MATERIALIZED VIEW total; REFRESH MATERIALIZED VIEW doubled;
         CREATE TABLE prices (id int PRIMARY KEY, price bigint); INSERT INTO prices VALUES (1, 2)",
    );
    let load = Load::start(&export);
    export.fails(&START[..2], &["--trust-role shop"]);
    signal(export.run_until(&START, "creating the subscription"), libc::SIGKILL);
    export.ctl(&START);
    load.add_writer(export.target, "app");
    export.ctl(&["verify"]);

    run(
        export.source,
        "ALTER TABLE prices ALTER price TYPE bigint USING price * 100; ALTER SEQUENCE restarted RESTART WITH 51",
    );
    export.fails(&["cutover"], &["prices", "rewritten"]);
    export.ctl(&["copy", "prices", "audit"]);
    assert_eq!(export.status()["problems"], json!([]));
    export.ctl(&["cutover"]);
    load.wait_for_writes(export.target);
    export.ctl(&["finish"]);
    load.check(|query| export.at_target(query));
    assert_eq!(export.at_target("SELECT price, nextval('restarted') FROM prices"), "200|51");
    let definitions =
        "SELECT obj_description('by_customer'::regclass, 'pg_class'), count FROM doubled; SHOW search_path;
        SELECT tableowner FROM pg_tables WHERE tablename = 'orders'; SET ROLE readers; SELECT count(*) FROM customers";
    assert_eq!(export.at_target(definitions), run(export.source, definitions));
    assert!(error_of(export.source, "BEGIN READ WRITE; DELETE FROM prices").contains("25006"));
    assert_eq!(run(export.source, LEFTOVERS) + &export.at_target(LEFTOVERS), "");
}

#[test]
fn the_subscription_of_an_export_reads_the_branch_of_its_user_name() {
    let export = Move::in_direction("export", "pg_branch.trial.postgres", "app");
    let api = Api { address: export._servers.1.address_of("watch"), token: "" };
    assert_eq!(api.call("POST", "/v1/clusters/dev/branches?branchId=trial", "").0, 200);
    run(export.source, "DELETE FROM customers WHERE id > 5; ALTER ROLE postgres PASSWORD 'reader'");
    // The export's own role exists only in the branch, so PostgreSQL logs in with a role and a password of `main`.
    export.ctl(&[&START[..], &["--source-route", "user=pg_branch.trial.postgres password=reader"]].concat());
    export.ctl(&["verify"]);
    assert_eq!(run(export.source, LEFTOVERS), "");
}

#[test]
fn an_aborted_export_leaves_nothing() {
    let export = Move::in_direction("export", "postgres", "app");
    let before = export.source_definitions();
    run(
        export.source,
        "CREATE DATABASE words;
         \\connect words
         CREATE TABLE people (name text PRIMARY KEY); INSERT INTO people VALUES ('Émile');
         CREATE TEXT SEARCH DICTIONARY short (TEMPLATE = simple, STOPWORD_LIST = 'a')",
    );
    let password = crate::harness::PASSWORD.replace(' ', "%20");
    let from = |database: &str| format!("postgres://postgres:{password}@{}/{database}", export.source);
    let output = |database: &str, arguments: &[&str]| {
        let output = export.command(arguments).env("ALLUVIUM_EXPORT_FROM", from(database)).output().expect("it starts");
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let (has_passed, text) = output("words", &["--check"]);
    assert!(!has_passed && text.contains("unsupported: TEXT SEARCH DICTIONARY public.short"), "{text}");
    let (has_begun, text) = output("words", &["--skip-unsupported"]);
    assert!(has_begun, "{text}");
    assert_eq!(export.at_target("SELECT count(*) FROM people WHERE name ILIKE 'émile'"), "1");
    assert!(output("words", &["abort"]).0);
    run(export.source, "DROP DATABASE words");

    export.fails(&[&START[..], &["--source-route", "port=1"]].concat(), &["could not connect"]);
    let elsewhere = format!("postgres://postgres@{}/template1", export.target);
    export.fails(&["abort", "--to", &elsewhere], &["is not the target of this export"]);
    export.ctl(&["abort"]);
    run(export.source, "DROP DATABASE alluvium_import");
    assert_eq!(export.source_definitions(), before);
    assert_eq!(run(export.target, "SELECT count(*) FROM pg_database WHERE datname = 'app'"), "0");
}

#[test]
fn a_target_that_would_misread_arrays_is_refused() {
    let export = Move::in_direction("export", "postgres", "app");
    run(export.target, "ALTER ROLE postgres SET array_nulls = off");
    export.fails(&START, &["set array_nulls = on"]);
}
