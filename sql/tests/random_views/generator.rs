//! Random views, and changes of the catalog and the session that must leave their rows alone.
//!
//! All names come from small pools, so that a name that is resolved again finds another object.

const COLUMNS: &[&str] = &["a", "b", "c", "d", "e", "t", "u"];
const RELATIONS: &[&str] = &["t", "u", "w", "q", "t_1"];

/// A linear congruential generator.
pub struct Random(pub u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn pick<'a>(&mut self, items: &[&'a str]) -> &'a str {
        items[self.below(items.len())]
    }
}

/// A query of two integer columns. Its names are guesses, so that it may be invalid.
pub fn query(random: &mut Random, depth: usize) -> String {
    let mut value = || match random.below(8) {
        0 => format!("{}.{}", random.pick(&RELATIONS[..3]), random.pick(&COLUMNS[..3])),
        1 => format!("(SELECT max({}) FROM {})", random.pick(&COLUMNS[..4]), random.pick(&RELATIONS[..3])),
        _ => random.pick(&COLUMNS[..4]).to_owned(),
    };
    let first = value();
    let second = value();
    let third = value();
    let entry = |random: &mut Random| match random.below(if depth > 0 { 7 } else { 5 }) {
        0 => format!("{} {} (d, a)", random.pick(&RELATIONS[..3]), random.pick(RELATIONS)),
        1 => format!("generate_series(1, 2) {}", random.pick(COLUMNS)),
        5 | 6 => format!("(SELECT * FROM ({}) s) {}", query(random, depth - 1), random.pick(RELATIONS)),
        _ => random.pick(&RELATIONS[..3]).to_owned(),
    };
    let left = entry(random);
    let right = entry(random);
    let kind = random.pick(&["", "LEFT", "RIGHT", "FULL"]);
    let from = match random.below(5) {
        0 => left,
        1 => format!("{left}, {right}"),
        2 => format!("{left} NATURAL {kind} JOIN {right}"),
        3 => format!("{left} {kind} JOIN {right} USING (a)"),
        _ => format!("({left} NATURAL {kind} JOIN {right}) {}", random.pick(RELATIONS)),
    };
    let filter = match random.below(8) {
        0 => format!("EXISTS (SELECT FROM {} WHERE a = {third})", random.pick(&RELATIONS[..3])),
        1 => format!("to_timestamp({third} * 3600) > '1970-01-01 11:00'"),
        2 => format!("date '2020-02-01' + {third} > '03/02/2020'"),
        3 => format!("(ARRAY['low', 'high']::level[])[{third}] = 'high'"),
        4 => format!("{third}::varchar IN ('1', '2') OR {third} BETWEEN 2.5 AND 3"),
        5 => format!("CASE WHEN {third} > 1.5 THEN {third}::varchar END LIKE '_'"),
        _ => "true".to_owned(),
    };
    let x = random.pick(&COLUMNS[..2]);
    let y = random.pick(&COLUMNS[2..4]);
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
pub fn change(random: &mut Random) -> String {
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
            let zone = random.pick(&["UTC", "America/Lima"]);
            let style = random.pick(&["ISO, MDY", "ISO, YMD", "German"]);
            format!("SET timezone = '{zone}'; SET datestyle = '{style}'")
        }
    }
}

/// The relations that the queries read, and the settings in which they are written.
pub const SETUP: &str = "
    CREATE SCHEMA views; CREATE SCHEMA other; CREATE TYPE level AS ENUM ('low', 'high');
    CREATE TABLE t (a int, b int); INSERT INTO t VALUES (1, 2), (2, 3), (3, NULL);
    CREATE TABLE u (a int, c int); INSERT INTO u VALUES (2, 1), (3, 3), (4, 2);
    CREATE TABLE base (b int, d int); INSERT INTO base VALUES (2, 2), (5, 1); CREATE VIEW w AS TABLE base;
    CREATE TABLE other.t AS SELECT 7 a, 7 b, 7 c; CREATE TABLE other.w AS SELECT 8 b, 8 d;
    SET timezone = 'Asia/Tokyo'; SET datestyle = 'ISO, DMY'";
