//! Random analytic queries: the row engine, the columnar engine and PostgreSQL 18 give the same answers.
//!
//! `ALLUVIUM_CASES=50000` asks more of them, `ALLUVIUM_SEED=7` others.

use alluvium_storage::testing::Random;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::sizes::size;
use crate::harness::tools::setting;

/// Every type that columns hold, NULLs everywhere, values that come often and seldom.
const SETUP: &str = "
    CREATE TABLE f (id int PRIMARY KEY, a int, b bigint, s smallint, n numeric(12, 2), m numeric(8, 4), t text, c char(6),
        v varchar(12), d date, ts timestamp, ok bool, x float8, dim int);
    INSERT INTO f SELECT i, CASE WHEN i % 13 <> 0 THEN i * 7919 % 1000 - 300 END, CASE WHEN i % 7 <> 0 THEN i * 104729::bigint % 100000 END,
        (i * 31 % 50)::smallint, CASE WHEN i % 11 <> 0 THEN (i * 613 % 200000)::numeric / 100 - 700 END, (i * 17 % 9999)::numeric / 10000,
        CASE WHEN i % 9 <> 0 THEN 'text ' || i * 37 % 23 END, CASE i % 5 WHEN 0 THEN 'ab' WHEN 1 THEN 'ABC' WHEN 2 THEN '' ELSE 'abcdef' END,
        repeat('v', i % 12), CASE WHEN i % 17 <> 0 THEN '1999-12-20'::date + i * 7 % 900 END, '2001-02-03 04:05:06'::timestamp + i * interval '7 hours',
        CASE i % 3 WHEN 0 THEN true WHEN 1 THEN false END, i / 8.0, CASE WHEN i % 19 <> 0 THEN i * 3 % 60 END
        FROM generate_series(1, 3000) i;
    CREATE TABLE g (id int PRIMARY KEY, name text, part int, weight numeric(6, 1));
    INSERT INTO g SELECT i, 'name ' || i % 8, CASE WHEN i % 6 <> 0 THEN i % 4 END, i * 1.5 FROM generate_series(0, 49) i;
    ANALYZE f; ANALYZE g";

struct Generator(Random);

impl Generator {
    fn one<'a>(&mut self, of: &[&'a str]) -> &'a str {
        of[self.0.below(of.len() as u64) as usize]
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.0.below(100) < percent
    }

    /// `int` or `bigint`, or a numeric with two digits or four.
    fn number(&mut self, depth: u32) -> String {
        if depth == 0 || self.chance(40) {
            return self
                .one(&["a", "b", "s", "n", "m", "f.id", "dim", "3", "2.50", "0", "length(t)", "coalesce(a, s)"])
                .to_owned();
        }
        let left = self.number(depth - 1);
        let right = self.number(depth - 1);
        match self.0.below(6) {
            0 => format!("({left} + {right})"),
            1 => format!("({left} - {right})"),
            2 => format!("({left} * {right})"),
            3 => format!("CASE WHEN {} THEN {left} ELSE {right} END", self.condition(depth - 1)),
            4 => format!("CASE WHEN {} THEN {left} END", self.condition(depth - 1)),
            _ => self
                .one(&[
                    "extract(year FROM d)",
                    "extract(month FROM d)",
                    "extract(day FROM ts)",
                    "extract(hour FROM ts)",
                    "extract(minute FROM ts)",
                ])
                .to_owned(),
        }
    }

    fn text(&mut self) -> &'static str {
        self.one(&[
            "t",
            "c",
            "v",
            "substring(t, 1, 6)",
            "left(t, 3)",
            "'text 7'",
            "upper(t)",
            "t || v",
            "to_char(ts, 'Mon YY')",
        ])
    }

    fn condition(&mut self, depth: u32) -> String {
        let compare = self.one(&["=", "<>", "<", "<=", ">", ">="]);
        if depth > 0 && self.chance(40) {
            let left = self.condition(depth - 1);
            let right = self.condition(depth - 1);
            return match self.0.below(3) {
                0 => format!("({left} AND {right})"),
                1 => format!("({left} OR {right})"),
                _ => format!("NOT {left}"),
            };
        }
        match self.0.below(11) {
            0 => format!("{} {compare} {}", self.number(depth), self.number(depth)),
            1 => format!("{} {compare} {}", self.text(), self.one(&["'text 5'", "'ab'", "'ab    '", "'vvv'", "''"])),
            2 => format!("d {compare} '2000-{:02}-15'", self.0.below(12) + 1),
            3 => format!("ts {compare} '2001-{:02}-03 11:05:06'", self.0.below(12) + 1),
            4 => format!("{} IS {}NULL", self.one(&["a", "t", "d", "ok", "n"]), self.one(&["", "NOT "])),
            5 => format!("t {}LIKE '{}'", self.one(&["", "NOT "]), self.one(&["%1", "text 1%", "%e%2%", "text __"])),
            6 => format!("a {}IN (1, 19, 119, {}, 238)", self.one(&["", "NOT "]), self.0.below(700)),
            7 => format!("t IN ('text 1', 'text {}')", self.0.below(23)),
            8 => format!("{} BETWEEN {} AND {}", self.one(&["n", "b", "m"]), self.0.below(300), self.0.below(9000)),
            9 => self
                .one(&[
                    "ok",
                    "ok IS TRUE",
                    "ok IS NOT FALSE",
                    "d >= ts",
                    "x > 100",
                    "sqrt(x) < 11.5",
                    "t ~ '1[0-5]$'",
                    "date_trunc('month', ts) < '2002-01-01'",
                    "a IS DISTINCT FROM s",
                ])
                .to_owned(),
            _ => format!("dim {} (SELECT id FROM g WHERE part = {})", self.one(&["IN", "NOT IN"]), self.0.below(4)),
        }
    }

    fn aggregate(&mut self) -> String {
        let distinct = if self.chance(15) { "DISTINCT " } else { "" };
        match self.0.below(7) {
            0 => "count(*)".to_owned(),
            1 => format!("count({distinct}{})", self.one(&["a", "t", "d", "ok", "n"])),
            2 | 3 => format!("sum({distinct}{})", self.number(2)),
            4 => format!("avg({})", self.number(1)),
            5 => format!("{}({})", self.one(&["min", "max"]), self.number(1)),
            _ => format!("{}({})", self.one(&["min", "max"]), self.one(&["t", "v", "d", "ts"])),
        }
    }

    fn query(&mut self) -> String {
        let (from, joined) = match self.0.below(6) {
            0 | 1 => ("f", false),
            2 => ("f JOIN g ON dim = g.id", true),
            3 => ("f LEFT JOIN g ON dim = g.id AND part > 1", true),
            4 => ("g LEFT JOIN f ON dim = g.id", true),
            _ => ("f, g", true),
        };
        let mut terms: Vec<String> = (0..self.0.below(3)).map(|_| self.condition(2)).collect();
        terms.extend((from == "f, g").then(|| "dim = g.id".to_owned()));
        if self.chance(15) {
            let not = self.one(&["", "NOT "]);
            terms.push(format!(
                "{not}EXISTS (SELECT 1 FROM f AS other WHERE other.dim = f.dim AND other.a > f.a + 600)"
            ));
        }
        let filter = if terms.is_empty() { String::new() } else { format!(" WHERE {}", terms.join(" AND ")) };
        let mut keys: Vec<&str> = vec!["s", "t", "c", "ok", "dim", "extract(year FROM d)", "a"];
        keys.extend_from_slice(if joined { &["name", "part", "weight"] } else { &[] });
        let keys: Vec<&str> = (0..self.0.below(4)).map(|_| self.one(&keys)).collect();
        if self.chance(15) {
            let value = self.number(2);
            let distinct = self.one(&["", "DISTINCT "]);
            return format!("SELECT {distinct}{value}, t, d FROM {from}{filter}");
        }
        let aggregates: Vec<String> = (0..=self.0.below(4)).map(|_| self.aggregate()).collect();
        let outputs = keys.iter().map(|key| (*key).to_owned()).chain(aggregates).collect::<Vec<_>>().join(", ");
        let mut query = format!("SELECT {outputs} FROM {from}{filter}");
        if !keys.is_empty() {
            query += &format!(" GROUP BY {}", keys.join(", "));
            if self.chance(20) {
                query += &format!(" HAVING {} > 5", self.one(&["count(*)", "sum(a)", "max(n)"]));
            }
        }
        query
    }
}

/// The rows in one order, or the SQLSTATE.
async fn answer(client: &Client, query: &str) -> Vec<String> {
    let found = match client.simple_query(query).await {
        Ok(found) => found,
        Err(error) => {
            return vec![error.code().map_or_else(|| panic!("{error}: {query}"), |code| code.code().to_owned())];
        }
    };
    let rows = found.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => {
            Some((0..row.len()).map(|at| row.get(at).unwrap_or("NULL")).collect::<Vec<_>>().join("|"))
        }
        _ => None,
    });
    let mut rows: Vec<String> = rows.collect();
    rows.sort_unstable();
    rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_queries_have_the_same_answers_by_rows_by_columns_and_on_postgresql() {
    let postgres = Postgres::start();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let by_rows = program.connect().await;
    let by_columns = program.connect().await;
    let oracle = crate::harness::connect(&crate::harness::config(postgres.address)).await;
    for client in [&by_rows, &oracle] {
        client.batch_execute(SETUP).await.expect("tables");
    }
    by_rows.batch_execute("SET alluvium.columnar = off").await.expect("a setting");
    by_columns.batch_execute("SET alluvium.columnar = force").await.expect("a setting");
    let mut generator = Generator(Random(setting("ALLUVIUM_SEED", 1)));
    let count = setting("ALLUVIUM_CASES", size(100_u64, 250));
    let mut columnar = 0;
    let mut errors = 0;
    let mut failures = Vec::new();
    for number in 0..count {
        let query = generator.query();
        let (rows, columns, expected) =
            tokio::join!(answer(&by_rows, &query), answer(&by_columns, &query), answer(&oracle, &query));
        errors += u64::from(expected.first().is_some_and(|first| first.len() == 5 && !first.contains('|')));
        if rows != expected || columns != expected {
            let differs = |found: &[String]| {
                let at = (0..).find(|at| found.get(*at) != expected.get(*at)).unwrap_or_default();
                format!("{} rows, {:?}", found.len(), found.get(at))
            };
            let at = (0..).find(|at| rows.get(*at) != expected.get(*at) || columns.get(*at) != expected.get(*at));
            let wanted = format!("{} rows, {:?}", expected.len(), at.and_then(|at| expected.get(at)));
            let of = |name: &str, found: &[String]| {
                if found == expected { String::new() } else { format!("\n  {name}: {}", differs(found)) }
            };
            failures.push(format!("{query}\n  PostgreSQL: {wanted}{}{}", of("rows", &rows), of("columns", &columns)));
        }
        if number % 10 == 0 {
            let plan = answer(&by_columns, &format!("EXPLAIN {query}")).await.join("\n");
            columnar += u32::from(plan.contains("Columnar"));
        }
        if failures.len() == 20 {
            break;
        }
    }
    println!("{count} queries, {errors} of them errors; of every tenth, {columnar} by columns");
    assert!(failures.is_empty(), "{} answers differ:\n{}", failures.len(), failures.join("\n"));
    assert!(u64::from(columnar) * 20 >= count, "{columnar} of {} queries used columns", count / 10);
    program.stop();
}
