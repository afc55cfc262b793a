//! Golden file of everything that SQL keeps in trees: catalog rows, rows and keys of every type, index entries, counters,
//! password verifiers. Today's code writes it byte by byte as it stands, reads it, and refuses catalog rows that
//! are cut short or newer.
//!
//! When this test fails, a format has changed: databases that exist might not be read any more. `BLESS=1` writes the file if it
//! is missing; it never replaces one.

mod dump;

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Interrupt, Store, TransactionOptions};
use alluvium_catalog::{Catalog, CatalogManager, POSTGRES_DATABASE_OID};
use alluvium_compute::testing::empty_store;
use alluvium_session::testing::{Lines, connect};
use alluvium_session::{Fetched, Server, Session};
use bytes::Bytes;

use self::dump::{Dump, Row};
use crate::servers::open_server;

/// Of the password `pencil` with the salt of RFC 7677's example; an independent implementation gave it.
const VERIFIER: &str = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:\
                        wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";

/// The current format.
const NEWEST: &str = "database";
/// The rows of the same script in version 0.4.0. They have other transaction IDs, because DDL took none.
const RELEASED: &str = "database-0.4.0";
/// The rows of version 0.5.0, whose databases have the first text version.
const FIRST_TEXT_VERSION: &str = "database-0.5.0";

/// Every type, as primary key, indexed both ways, NULL and not; every kind of object.
fn script() -> Vec<String> {
    let mut script: Vec<String> = [
        "CREATE TABLE types (id int PRIMARY KEY, b bool, i2 int2, i4 int4, i8 int8, f4 float4, f8 float8, n numeric,
             n2 numeric(10, 3), t text, v varchar(20), c char(5), by bytea, d date, ti time, ts timestamp,
             tz timestamptz, iv interval, u uuid, j json, jb jsonb, a int[], ta text[])",
        "INSERT INTO types VALUES (1, true, -5, 70000, -9000000000, 1.5, -2.25e100, 123456789.000123, 12.345, 'täxt',
             'varchar', 'ab', '\\x00ff10', '2026-11-20', '13:14:15.161718', '1999-12-31 23:59:59.999999',
             '2026-11-20 13:00:00+02', '1 year 2 months 3 days 04:05:06.7', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11',
             '{\"a\": [1, null]}', '{\"b\": 2, \"a\": 1.50}', '{1,NULL,3}', '{\"x y\",z}')",
        "INSERT INTO types (id) VALUES (-2)",
        "INSERT INTO types (id, f8, n, d, ts, t) VALUES (3, 'NaN', 'NaN', '-infinity', 'infinity', '')",
    ]
    .map(str::to_owned)
    .to_vec();
    for column in ["b", "i2", "i4", "i8", "f4", "f8", "n", "n2", "t", "v", "c", "by", "d", "ti", "ts", "tz", "iv", "u"]
    {
        script.push(format!("CREATE INDEX types_{column} ON types ({column}, id DESC)"));
    }
    let more = [
        "CREATE INDEX types_down ON types (n DESC NULLS LAST, t NULLS FIRST)",
        "CREATE UNIQUE INDEX types_unique ON types (i8)",
        "ALTER TABLE types ADD COLUMN later text DEFAULT 'before'",
        "ALTER TABLE types DROP COLUMN i2",
        "INSERT INTO types (id, later) VALUES (4, 'after')",
        "CREATE TABLE heap (a text NOT NULL CHECK (a <> ''), b serial, c int GENERATED ALWAYS AS IDENTITY)",
        "INSERT INTO heap (a) VALUES ('one'), ('two')",
        "CREATE SCHEMA other",
        "CREATE SEQUENCE other.counter START 100 INCREMENT -5 MINVALUE -1000 MAXVALUE 1000 CYCLE",
        "SELECT nextval('other.counter')",
        "CREATE VIEW other.seen AS SELECT id, t FROM types WHERE id > 0",
        "COMMENT ON TABLE heap IS 'a heap'",
        "COMMENT ON COLUMN heap.a IS 'its text'",
        "CREATE ROLE reader LOGIN CONNECTION LIMIT 5",
        "GRANT SELECT ON types TO reader",
        "CREATE DATABASE second",
        "ANALYZE heap",
    ];
    script.extend(more.map(str::to_owned));
    script.push(format!("CREATE ROLE secret LOGIN PASSWORD '{VERIFIER}'"));
    script
}

fn open(store: &Arc<dyn Store>) -> Arc<Server> {
    let directory = tempfile::tempdir().expect("a temporary directory").keep();
    Arc::new(open_server(store.clone(), directory, Arc::new(|| 0)).expect("the catalog opens"))
}

fn query(session: &mut Session, text: &str) -> Vec<String> {
    try_query(session, text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn try_query(session: &mut Session, text: &str) -> Result<Vec<String>> {
    let mut lines = Lines::default();
    let mut run = || -> Result<()> {
        for statement in session.parse_script(text)? {
            session.run_statement(statement)?;
            while !matches!(session.fetch_simple(&mut lines)?, Fetched::Complete(_)) {}
            session.close_simple();
        }
        session.end_statement_group()
    };
    run().map(|()| lines.0)
}

fn stored(name: &str) -> String {
    let path = path(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/formats").join(format!("{name}.txt"))
}

/// Replaces the digits of each table's random secret, and corrects the length of its catalog row.
fn with_fixed_secrets(mut dump: Dump) -> Dump {
    const FIELD: &str = "\"key_secret\":[";
    let catalog_tree = dump.catalog_tree();
    for row in dump.rows.iter_mut().filter(|row| row.tree == catalog_tree) {
        let body = String::from_utf8_lossy(&row.value[5..]);
        let Some((before, rest)) = body.split_once(FIELD) else { continue };
        let (secret, after) = rest.split_once(']').expect("the list ends");
        let fixed = vec!["7"; secret.split(',').count()].join(",");
        let body = format!("{before}{FIELD}{fixed}]{after}");
        row.value = [&row.value[..1], &(body.len() as u32).to_be_bytes(), body.as_bytes()].concat();
    }
    dump
}

/// The newest golden file, which is what is written today.
fn golden(written: &Dump) -> Dump {
    if std::env::var_os("BLESS").is_some() && !path(NEWEST).exists() {
        std::fs::write(path(NEWEST), written.to_text()).expect("the file can be written");
    }
    let stored = stored(NEWEST);
    let golden = Dump::parse(&stored);
    let written = written.with_trees(&golden.trees()).to_text();
    for (line, (written, stored)) in written.lines().zip(stored.lines()).enumerate() {
        let same = written.bytes().zip(stored.bytes()).take_while(|(written, stored)| written == stored).count();
        assert!(written == stored, "{NEWEST}: line {} differs from byte {same} on", line + 1);
    }
    assert_eq!(written.len(), stored.len(), "{NEWEST} is as long as what is written");
    golden
}

#[test]
fn a_database_of_every_type_and_object() {
    let store = empty_store();
    let mut session = connect(&open(&store));
    script().iter().for_each(|statement| drop(query(&mut session, statement)));
    read(NEWEST, &golden(&with_fixed_secrets(Dump::of(&*store))), &mut session);
    for name in [RELEASED, FIRST_TEXT_VERSION] {
        read(name, &Dump::parse(&stored(name)), &mut session);
    }
}

/// A new server on golden rows finds what `session`, which made such rows just now, finds.
fn read(name: &str, golden: &Dump, session: &mut Session) {
    let server = open(&golden.restore());
    let mut reader = connect(&server);
    for question in [
        "TABLE types",
        "SELECT * FROM heap ORDER BY a",
        "TABLE other.seen",
        "SELECT id FROM types WHERE n > 0 AND n < 1e9",
        "SELECT id FROM types ORDER BY n DESC NULLS LAST, t NULLS FIRST",
        "SELECT relname, relkind FROM pg_class WHERE oid >= 16384 ORDER BY relname",
        "SELECT rolname, rolconnlimit, rolpassword FROM pg_authid ORDER BY rolname",
        "SELECT datname FROM pg_database ORDER BY datname",
        "SELECT description FROM pg_description ORDER BY description",
        "SELECT attname, stanullfrac FROM pg_statistic JOIN pg_attribute ON attrelid = starelid AND attnum = staattnum",
    ] {
        assert_eq!(query(&mut reader, question), query(session, question), "{name}: {question}");
    }
    assert_eq!(query(&mut reader, "SELECT * FROM alluvium_check()"), Vec::<String>::new(), "{name}");
    // Sequences go on behind what was taken.
    assert_eq!(query(&mut reader, "SELECT nextval('other.counter') < 100"), ["t"], "{name}");
    assert_eq!(server.verifier("secret").expect("readable").as_deref(), Some(VERIFIER), "{name}");
}

#[test]
fn catalog_rows_that_are_cut_or_newer_are_refused() {
    let store = empty_store();
    let mut session = connect(&open(&store));
    script().iter().for_each(|statement| drop(query(&mut session, statement)));
    let golden = golden(&with_fixed_secrets(Dump::of(&*store)));
    let catalog_tree = golden.catalog_tree();
    let rows = golden.rows;
    let scratch = empty_store();
    let load = |changed: usize, value: &[u8]| -> Result<Arc<Catalog>> {
        // The transaction never commits, so each load finds only its own row.
        let transaction = scratch.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
        let writer = transaction.begin_statement()?;
        writer
            .put(scratch.catalog_tree(), &rows[changed].key, Bytes::copy_from_slice(value))
            .expect("the row is written");
        writer.finish();
        let statement = transaction.begin_statement()?;
        Catalog::load(&statement, &*scratch, POSTGRES_DATABASE_OID)
    };
    let mut refused = 0;
    for (number, Row { tree, key, value }) in rows.iter().enumerate() {
        // Rows of another database are not looked at.
        let database = || u32::from_be_bytes(key[1..5].try_into().expect("four bytes"));
        if *tree != catalog_tree || ![0, POSTGRES_DATABASE_OID].contains(&database()) {
            continue;
        }
        load(number, value).unwrap_or_else(|error| panic!("row {number} as it is: {error}"));
        for length in 0..value.len() {
            assert!(load(number, &value[..length]).is_err(), "row {number} cut to {length} bytes");
        }
        let newer = [&[value[0] + 1], &value[1..]].concat();
        let error = load(number, &newer).expect_err("a newer version").to_string();
        assert!(error.contains("version"), "row {number}: {error}");
        refused += 1;
    }
    assert!(refused > 15, "{refused} catalog rows were tried");
    drop(CatalogManager::open(store).expect("the store itself is sound"));
}

#[test]
fn an_older_catalog_is_refused_untouched() {
    let mut older = Dump::parse(&stored(FIRST_TEXT_VERSION));
    let catalog_tree = older.catalog_tree();
    older.rows.iter_mut().filter(|row| row.tree == catalog_tree).for_each(|row| row.value[0] -= 1);
    let store = older.restore();
    let before = store.durable_lsn();
    let directory = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(directory.path().join("foreign"), "").expect("a file");
    let error = open_server(store.clone(), directory.path().to_owned(), Arc::new(|| 0)).err().expect("refused");
    assert!(error.to_string().contains("dump it"), "{error}");
    assert_eq!(before, store.durable_lsn(), "the store has changed");
    assert!(directory.path().join("foreign").exists(), "the spill directory was emptied");
}
