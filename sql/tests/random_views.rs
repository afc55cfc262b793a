//! Random views keep their rows under random renames, added columns, search paths and settings. After each change the
//! definition that `pg_get_viewdef` shows is run too, and must give the same rows.
//!
//! All names come from small pools, so that a name that is resolved again finds another object.

use std::sync::Arc;

use sql::error::Result;
use sql::functions::EvalContext;
use sql::plan::OutputColumn;
use sql::session::{ConnectionRequest, Fetched, Format, RowSink, Server, Session};
use sql::testing::MemoryStore;
use sql::types::{Datum, text};

const COLUMNS: &[&str] = &["a", "b", "c", "d", "e", "t", "u"];
const RELATIONS: &[&str] = &["t", "u", "w", "q", "t_1"];

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn pick<'a>(&mut self, items: &[&'a str]) -> &'a str {
        items[self.below(items.len())]
    }
}

/// Rows as text.
struct Rows(Vec<String>);

impl RowSink for Rows {
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], _: &[Format], eval: &EvalContext) -> Result<bool> {
        let values = row.iter().zip(columns).map(|(value, column)| text::to_string(value, column.data_type, eval));
        self.0.push(values.collect::<Result<Vec<_>>>()?.join("|"));
        Ok(true)
    }
}

/// The sorted rows of a statement.
fn run(session: &mut Session, text: &str) -> Result<Vec<String>> {
    let mut rows = Rows(Vec::new());
    let mut run = || {
        for statement in session.parse_script(text)? {
            session.run_statement(statement)?;
            while !matches!(session.fetch_simple(&mut rows)?, Fetched::Complete(_)) {}
            session.close_simple();
        }
        session.end_statement_group()
    };
    let result = run();
    rows.0.sort();
    result.inspect_err(|_| session.statement_failed()).map(|()| rows.0)
}

/// A query of two integer columns. Its names are guesses, so that it may be invalid.
fn query(random: &mut Random, depth: usize) -> String {
    let mut value = || match random.below(8) {
        0 => format!("{}.{}", random.pick(&RELATIONS[..3]), random.pick(&COLUMNS[..3])),
        1 => format!("(SELECT max({}) FROM {})", random.pick(&COLUMNS[..4]), random.pick(&RELATIONS[..3])),
        _ => random.pick(&COLUMNS[..4]).to_owned(),
    };
    let (first, second, third) = (value(), value(), value());
    let entry = |random: &mut Random| match random.below(if depth > 0 { 7 } else { 5 }) {
        0 => format!("{} {} (d, a)", random.pick(&RELATIONS[..3]), random.pick(RELATIONS)),
        1 => format!("generate_series(1, 2) {}", random.pick(COLUMNS)),
        5 | 6 => format!("(SELECT * FROM ({}) s) {}", query(random, depth - 1), random.pick(RELATIONS)),
        _ => random.pick(&RELATIONS[..3]).to_owned(),
    };
    let (left, right, kind) = (entry(random), entry(random), random.pick(&["", "LEFT", "RIGHT", "FULL"]));
    let from = match random.below(5) {
        0 => left,
        1 => format!("{left}, {right}"),
        2 => format!("{left} NATURAL {kind} JOIN {right}"),
        3 => format!("{left} {kind} JOIN {right} USING (a)"),
        _ => format!("({left} NATURAL {kind} JOIN {right}) {}", random.pick(RELATIONS)),
    };
    let filter = match random.below(6) {
        0 => format!("EXISTS (SELECT FROM {} WHERE a = {third})", random.pick(&RELATIONS[..3])),
        1 => format!("to_timestamp({third} * 3600) > '1970-01-01 11:00'"),
        2 => format!("date '2020-02-01' + {third} > '03/02/2020'"),
        3 => format!("(ARRAY['low', 'high']::level[])[{third}] = 'high'"),
        _ => "true".to_owned(),
    };
    let (x, y) = (random.pick(&COLUMNS[..2]), random.pick(&COLUMNS[2..4]));
    let select = format!("SELECT {first} AS {x}, {second} AS {y} FROM {from} WHERE {filter}");
    match random.below(if depth > 0 { 6 } else { 4 }) {
        0 => format!("{select} ORDER BY {y} DESC, {x} LIMIT 2"),
        1 => format!("SELECT {first} AS e, count({second})::int AS {y} FROM {from} GROUP BY e"),
        4 => format!("WITH {} AS ({}) {select}", random.pick(&RELATIONS[..3]), query(random, depth - 1)),
        5 => format!("{select} UNION ({})", query(random, depth - 1)),
        _ => select,
    }
}

/// A change that must leave every view's rows alone. It may be invalid.
fn change(random: &mut Random) -> String {
    let schemas = ["public", "other", "third"];
    let table = format!("{}.{}", random.pick(&schemas), random.pick(RELATIONS));
    let labels = ["low", "high", "middle"];
    match random.below(12) {
        0 | 1 => format!("ALTER TABLE {table} RENAME TO {}", random.pick(RELATIONS)),
        2..=4 => format!("ALTER TABLE {table} RENAME {} TO {}", random.pick(COLUMNS), random.pick(COLUMNS)),
        5 | 6 => format!("ALTER TABLE {table} ADD {} int DEFAULT 2", random.pick(COLUMNS)),
        7 => format!("ALTER TABLE {table} SET SCHEMA {}", random.pick(&schemas)),
        8 => format!("ALTER SCHEMA {} RENAME TO {}", random.pick(&schemas), random.pick(&schemas)),
        9 => format!("SET search_path = {}, {}", random.pick(&schemas), random.pick(&schemas)),
        10 => format!("ALTER TYPE level RENAME VALUE '{}' TO '{}'", random.pick(&labels), random.pick(&labels)),
        _ => {
            let (zone, style) =
                (random.pick(&["UTC", "America/Lima"]), random.pick(&["ISO, MDY", "ISO, YMD", "German"]));
            format!("SET timezone = '{zone}'; SET datestyle = '{style}'")
        }
    }
}

const SETUP: &str = "
    CREATE SCHEMA views; CREATE SCHEMA other; CREATE TYPE level AS ENUM ('low', 'high');
    CREATE TABLE t (a int, b int); INSERT INTO t VALUES (1, 2), (2, 3), (3, NULL);
    CREATE TABLE u (a int, c int); INSERT INTO u VALUES (2, 1), (3, 3), (4, 2);
    CREATE TABLE base (b int, d int); INSERT INTO base VALUES (2, 2), (5, 1); CREATE VIEW w AS TABLE base;
    CREATE TABLE other.t AS SELECT 7 a, 7 b, 7 c; CREATE TABLE other.w AS SELECT 8 b, 8 d;
    SET timezone = 'Asia/Tokyo'; SET datestyle = 'ISO, DMY'";

#[test]
fn random_views_keep_their_rows() {
    let mut with_rows = 0;
    for seed in 0..12 {
        let (mut random, temporary) = (Random(seed), tempfile::tempdir().expect("a temporary directory"));
        let server = Server::open(Arc::new(MemoryStore::default()), temporary.path().to_owned(), Arc::new(|| 0));
        let request =
            ConnectionRequest { user: "postgres".into(), database: "postgres".into(), ..ConnectionRequest::default() };
        let session =
            &mut Arc::new(server.expect("an empty store opens")).connect(request).expect("postgres may connect");
        run(session, SETUP).expect("the setup is valid");
        let mut views = Vec::new();
        while views.len() < 12 {
            let query = query(&mut random, 1);
            let Ok(rows) = run(session, &query) else { continue };
            let name = format!("views.v{}", views.len());
            let create = format!("CREATE VIEW {name} AS {query}");
            run(session, &create).unwrap_or_else(|error| panic!("seed {seed}: {create}: {error}"));
            with_rows += usize::from(!rows.is_empty());
            views.push((name, query, rows));
        }
        let mut changes = Vec::new();
        while changes.len() < 24 {
            let change = change(&mut random);
            if run(session, &change).is_err() {
                continue;
            }
            changes.push(change);
            for (name, query, rows) in views.iter().filter(|_| changes.len() % 4 == 0) {
                let shown = run(session, &format!("SELECT pg_get_viewdef('{name}', {})", changes.len() % 8 == 0));
                for text in [format!("TABLE {name}"), shown.expect("it has a definition").remove(0)] {
                    let found = run(session, &text).map_err(|error| error.to_string());
                    assert_eq!(found.as_ref(), Ok(rows), "seed {seed}: {query}\nafter {changes:#?}\nread as {text}");
                }
            }
        }
    }
    assert!(with_rows > 80, "{with_rows} views had rows");
}
