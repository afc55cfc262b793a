//! No statement may stop the server, whatever its shape and size: statements from a grammar, of one to ten thousand parts, are
//! sent to the real program. Each is answered or refused, never with an internal error; and another session is served
//! meanwhile.
//!
//! `ALLUVIUM_CASES` sets how many (60), `ALLUVIUM_SEED` with which seed they begin, `ALLUVIUM_STATEMENT_DIGITS=4` allows ten
//! thousand parts instead of one thousand.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use alluvium_storage::testing::Random;

use crate::harness::Program;
use crate::harness::tools::setting;

/// Another session's longest wait for `SELECT 1`. Far above what it should be, so that a busy machine does not fail the test.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_statement_is_answered_or_refused() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    let setup = "CREATE TABLE t (id int PRIMARY KEY, name text, at timestamptz, price numeric, tags text[], doc jsonb);
        INSERT INTO t SELECT n, 'name ' || n, '2024-01-01', n / 7.0, ARRAY['a', 'b'], '{\"a\": [1, 2]}' FROM generate_series(1, 50) n;
        CREATE TABLE u (id int, other int);
        INSERT INTO u SELECT n, n % 5 FROM generate_series(1, 20) n;
        SET statement_timeout = '2s'";
    client.batch_execute(setup).await.expect("the tables are made");

    let done = Arc::new(AtomicBool::new(false));
    let other = program.connect().await;
    let probe = tokio::spawn({
        let done = done.clone();
        async move {
            let mut longest = Duration::ZERO;
            while !done.load(Ordering::Relaxed) {
                let begun = Instant::now();
                other.simple_query("SELECT 1").await.expect("the other session is served");
                longest = longest.max(begun.elapsed());
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            longest
        }
    });

    let count: u64 = setting("ALLUVIUM_CASES", 60);
    let first: u64 = setting("ALLUVIUM_SEED", 1);
    let mut answered = 0;
    let mut refused = 0;
    for seed in first..first + count {
        let statement = Statement { random: Random(seed) }.any();
        let shown: String = statement.chars().take(300).collect();
        match client.simple_query(&statement).await {
            Ok(_) => answered += 1,
            Err(error) => {
                let state =
                    error.code().unwrap_or_else(|| panic!("seed {seed} ended the connection: {error}: {shown}"));
                assert_ne!(state.code(), "XX000", "seed {seed}: {error:?}: {shown}");
                refused += 1;
            }
        }
        client.simple_query("ROLLBACK").await.expect("the session goes on");
    }
    done.store(true, Ordering::Relaxed);
    let longest = probe.await.expect("the other session ran to its end");
    eprintln!("{answered} answered, {refused} refused; another session waited {longest:?} at most");
    assert!(longest < LONGEST_WAIT, "another session waited {longest:?}");
    assert!(answered > 0, "no statement is valid");
    program.stop();
}

/// Writes one statement.
struct Statement {
    random: Random,
}

impl Statement {
    fn any(mut self) -> String {
        // Few parts as often as many: the number of digits is what is drawn.
        let digits: u64 = setting("ALLUVIUM_STATEMENT_DIGITS", 3);
        let size = 10_u64.pow(self.below(digits + 1) as u32);
        let size = (1 + self.below(size)) as usize;
        match self.below(3) {
            0 => self.long(size),
            1 => self.deep(size),
            _ => {
                let size = size.min(400);
                let list = self.value(size / 2);
                let filter = self.condition(size / 2);
                let tail = self.pick(&["", " ORDER BY 1", " LIMIT 3", " ORDER BY id DESC OFFSET 2", " FOR UPDATE"]);
                format!("SELECT {list} FROM t WHERE {filter}{tail}")
            }
        }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.random.below(limit)
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len() as u64) as usize]
    }

    /// A list of so many parts.
    fn long(&mut self, size: usize) -> String {
        let joined =
            |between: &str, part: &dyn Fn(usize) -> String| (0..size).map(part).collect::<Vec<_>>().join(between);
        match self.below(16) {
            0 => format!("SELECT count(*) FROM t WHERE {}", joined(" AND ", &|n| format!("id <> {}", n + 100))),
            1 => format!("SELECT count(*) FROM t WHERE {}", joined(" OR ", &|n| format!("id = {n}"))),
            2 => format!("SELECT length({})", joined(" || ", &|n| format!("'{n}'"))),
            3 => format!("SELECT {}", joined(" + ", &|n| n.to_string())),
            4 => joined(" UNION ALL ", &|n| format!("SELECT {n}")),
            5 => joined(" UNION ", &|n| format!("SELECT {}", n % 7)),
            6 => joined(" EXCEPT ", &|n| format!("SELECT id FROM u WHERE id = {n}")),
            7 => format!("SELECT {}", joined(", ", &|n| format!("{n} AS c{n}"))),
            8 => format!("VALUES {}", joined(", ", &|n| format!("({n}, 'x')"))),
            9 => format!("SELECT count(*) FROM t WHERE id IN ({})", joined(", ", &|n| n.to_string())),
            10 => format!("SELECT CASE id {} END FROM t", joined(" ", &|n| format!("WHEN {n} THEN 'w{n}'"))),
            11 => format!("SELECT count(*) FROM {}", joined(", ", &|n| format!("(SELECT {n}) AS f{n}"))),
            12 => {
                let size = size.min(300);
                let joins: String = (1..size).map(|n| format!(" JOIN u u{n} ON u{n}.id = u0.id")).collect();
                format!("SELECT count(*) FROM u u0{joins}")
            }
            13 => {
                let size = size.min(1_000);
                let parts: String =
                    (1..size).map(|n| format!(", w{n} AS (SELECT i + 1 AS i FROM w{})", n - 1)).collect();
                format!("WITH w0 AS (SELECT 1 AS i){parts} SELECT * FROM w{}", size - 1)
            }
            14 => format!("SELECT ARRAY[{}]", joined(", ", &|n| n.to_string())),
            _ => format!("SELECT id FROM t ORDER BY {}", joined(", ", &|n| format!("id % {}", n + 2))),
        }
    }

    /// One within the other, so many times.
    fn deep(&mut self, size: usize) -> String {
        let (open, close, inner) = self.pick(&[
            ("(", ")", "1"),
            ("abs(", ")", "-1"),
            ("replace(", ", 'a', 'b')", "'abc'"),
            ("coalesce(NULL, ", ")", "1"),
            ("CAST(", " AS int)", "1"),
            ("CASE WHEN true THEN ", " END", "1"),
            ("NOT ", "", "true"),
            ("- ", "", "1"),
            ("(SELECT ", ")", "1"),
            ("(1, ", ")", "2"),
            ("ARRAY[", "]", "1"),
            ("(1 + ", ")", "1"),
            ("", "::text", "1"),
            ("row_to_json(row(", "))", "1"),
            ("EXISTS (SELECT WHERE ", ")", "true"),
            ("1 + (2 * ", ")", "3"),
        ]);
        let nested = format!("{}{inner}{}", open.repeat(size), close.repeat(size));
        match self.below(4) {
            0 => {
                let size = size.min(1_000);
                let from: String = (0..size).map(|_| "(SELECT * FROM ").collect();
                let aliases: String = (0..size).map(|n| format!(") AS s{n}")).collect();
                format!("SELECT count(*) FROM {from}u{aliases}")
            }
            1 => format!("SELECT {nested} FROM u WHERE ({nested}) IS NOT NULL"),
            _ => format!("SELECT {nested}"),
        }
    }

    /// A value with about so many parts.
    fn value(&mut self, size: usize) -> String {
        if size <= 1 {
            let leaf = self.pick(&[
                "id",
                "name",
                "price",
                "at",
                "doc",
                "tags",
                "1",
                "'a'",
                "NULL",
                "2.5",
                "true",
                "current_date",
                "'{}'",
                "-7",
                "DATE '2024-02-29'",
                "INTERVAL '1 day'",
                "tags[1]",
                "doc -> 'a'",
                "t",
            ]);
            return leaf.to_owned();
        }
        let left = 1 + self.below(size as u64 - 1) as usize;
        let a = self.value(left);
        let b = self.value(size - left);
        match self.below(18) {
            0..=3 => format!("{a} {} {b}", self.pick(&["+", "-", "*", "/", "||", "%", "^"])),
            4 => format!("({a})"),
            5 => format!("coalesce({a}, {b})"),
            6 => format!("CASE WHEN {} THEN {a} ELSE {b} END", self.condition(2)),
            7 => format!("({a})::{}", self.pick(&["text", "int", "numeric", "jsonb", "text[]", "date", "bool"])),
            8 => format!(
                "{}({a})",
                self.pick(&["lower", "abs", "length", "to_jsonb", "md5", "count", "max", "array_agg"])
            ),
            9 => format!("ARRAY[{a}, {b}]"),
            10 => format!("(SELECT {a} FROM u LIMIT 1)"),
            11 => format!("substring({a} FROM 1 FOR 3)"),
            12 => format!("extract(year FROM {a})"),
            13 => format!("greatest({a}, {b})"),
            14 => format!("row({a}, {b})"),
            15 => format!("sum({a}) OVER (PARTITION BY {b})"),
            16 => format!("{a} AT TIME ZONE 'UTC'"),
            _ => format!("concat({a}, {b})"),
        }
    }

    /// A condition with about so many parts.
    fn condition(&mut self, size: usize) -> String {
        if size <= 1 {
            return self
                .pick(&["id = 3", "name LIKE 'n%'", "price > 2", "tags @> '{a}'", "true", "at IS NULL"])
                .to_owned();
        }
        let left = 1 + self.below(size as u64 - 1) as usize;
        match self.below(10) {
            0..=3 => format!("{} AND {}", self.condition(left), self.condition(size - left)),
            4 | 5 => format!("({} OR {})", self.condition(left), self.condition(size - left)),
            6 => format!("NOT {}", self.condition(size - 1)),
            7 => format!("EXISTS (SELECT FROM u WHERE u.id = t.id AND {})", self.condition(size - 1)),
            8 => format!("id IN (SELECT other FROM u WHERE {})", self.condition(size - 1)),
            _ => format!(
                "{} {} {}",
                self.value(left),
                self.pick(&["=", "<", "IS DISTINCT FROM", ">="]),
                self.value(size - left)
            ),
        }
    }
}
