//! Plans beside PostgreSQL's: conditions of every shape, with values of every type that a column can be compared with,
//! written as literals, sent as parameters and read by subqueries. Where PostgreSQL finds the rows of the large table by an
//! index, so must we; and both must find the same rows.
//!
//! The usual run takes some of all combinations; `ALLUVIUM_PLAN_ORACLE=all` takes every one.

use std::collections::BTreeMap;
use std::error::Error;

use bytes::BytesMut;
use serde_json::Value;
use tokio_postgres::types::{Format, FromSql, IsNull, ToSql, Type};
use tokio_postgres::{Client, Config, SimpleQueryMessage};

use crate::harness::postgres::Postgres;
use crate::harness::{Program, connect};

/// Rows of the large table.
const ROWS: i32 = 10_000;

/// Of all combinations, the usual run takes one in so many.
const USUAL_SHARE: usize = 7;

/// Types whose values compare with each other, and how the value of a number is written.
struct Family {
    types: &'static [(&'static str, Type)],
    text: fn(i32) -> String,
    /// The same in SQL, from column `g`.
    expression: &'static str,
}

const FAMILIES: &[Family] = &[
    Family {
        types: &[
            ("int4", Type::INT4),
            ("int8", Type::INT8),
            ("int2", Type::INT2),
            ("numeric", Type::NUMERIC),
            ("float8", Type::FLOAT8),
            ("float4", Type::FLOAT4),
        ],
        text: |number| number.to_string(),
        expression: "g",
    },
    Family {
        types: &[("text", Type::TEXT), ("varchar", Type::VARCHAR), ("bpchar", Type::BPCHAR), ("name", Type::NAME)],
        text: |number| format!("k{number:05}"),
        expression: "'k' || lpad(g::text, 5, '0')",
    },
    Family {
        types: &[("date", Type::DATE), ("timestamp", Type::TIMESTAMP), ("timestamptz", Type::TIMESTAMPTZ)],
        text: |number| format!("{}-{:02}-{:02}", 1900 + number / 336, number / 28 % 12 + 1, number % 28 + 1),
        expression: "make_date(1900 + g / 336, g / 28 % 12 + 1, g % 28 + 1)",
    },
];

/// Conditions: `{c}` is a column, `{v}` and `{w}` are two values that lie close together, `{h}` is one close to the last.
const CONDITIONS: &[&str] = &[
    "{c} = {v}",
    "{v} = {c}",
    "{c} IN ({v}, {w})",
    "{c} = ANY (ARRAY[{v}, {w}])",
    "{c} BETWEEN {v} AND {w}",
    "{c} >= {v} AND {c} < {w} AND kind < 40",
    "{c} > {h}",
    "{c} = {v} OR {c} = {h}",
    "{c} = {v} OR id = 77",
    "({c} = {v} AND kind = 5) OR (id = 77 AND kind < 60) OR {c} > {h}",
    "({c}, id) IN (({v}, 500), ({w}, 503))",
    "({c}, id) > ({h}, 9) ORDER BY {c}, id LIMIT 3",
    "{c} < {w} ORDER BY {c} DESC LIMIT 2",
    "{c} = {v} AND EXISTS (SELECT FROM few WHERE few.k = item.kind)",
    "kind = 5 AND {c} > {h}",
];

/// Statements without values: `{c}` is a column, `{f}` one of the small table with a value of another type.
const STATEMENTS: &[&str] = &[
    "SELECT item.id FROM few JOIN item ON item.{c} = few.{f}",
    "SELECT item.id FROM item JOIN few ON item.{c} = few.{f} WHERE few.k = 1",
    "SELECT id FROM item WHERE {c} IN (SELECT {f} FROM few)",
    "SELECT id FROM item WHERE {c} = ANY (ARRAY(SELECT {f} FROM few))",
    "SELECT id FROM item WHERE {c} = (SELECT max({f}) FROM few)",
];

/// Conditions that stay different when their values come from subqueries: the parser refuses a list of them, and a range that
/// only a subquery ends is taken for a third of the table, of which the whole is read faster unless an index holds all
/// that is asked for.
const DIFFERENT_WITH_SUBQUERIES: &[&str] = &[
    "{c} IN ({v}, {w})",
    "({c} = {v} AND kind = 5) OR (id = 77 AND kind < 60) OR {c} > {h}",
    "kind = 5 AND {c} > {h}",
];

/// How values reach the statement.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    Literal,
    Parameter,
    Subquery,
}

/// A parameter in text, whatever its type.
#[derive(Debug)]
pub(super) struct Text(pub(super) String);

impl ToSql for Text {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }
    fn accepts(_: &Type) -> bool {
        true
    }
    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }
    tokio_postgres::types::to_sql_checked!();
}

/// A text, or JSON as a text.
struct Shown(String);

impl<'a> FromSql<'a> for Shown {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Shown(std::str::from_utf8(raw)?.to_owned()))
    }
    fn accepts(_: &Type) -> bool {
        true
    }
}

struct Case {
    sql: String,
    parameters: Vec<(Type, String)>,
}

fn column(data_type: &str) -> String {
    format!("c_{data_type}")
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for family in FAMILIES {
        for (own, _) in family.types {
            for (other, value_type) in family.types {
                for statement in STATEMENTS {
                    let sql = statement.replace("{c}", &column(own)).replace("{f}", &column(other));
                    cases.push(Case { sql, parameters: Vec::new() });
                }
                for condition in CONDITIONS {
                    for form in [Form::Literal, Form::Parameter, Form::Subquery] {
                        if form == Form::Subquery && DIFFERENT_WITH_SUBQUERIES.contains(condition) {
                            continue;
                        }
                        cases.push(case(family, own, other, value_type, condition, form));
                    }
                }
            }
        }
    }
    cases
}

fn case(family: &Family, own: &str, other: &str, value_type: &Type, condition: &str, form: Form) -> Case {
    let mut sql = format!("SELECT id FROM item WHERE {}", condition.replace("{c}", &column(own)));
    let mut parameters = Vec::new();
    for (place, number) in [("{v}", 500), ("{w}", 503), ("{h}", ROWS - 3)] {
        while let Some(at) = sql.find(place) {
            let text = (family.text)(number);
            let value = match form {
                Form::Literal => format!("'{text}'::{other}"),
                Form::Parameter => {
                    parameters.push((value_type.clone(), text));
                    format!("${}", parameters.len())
                }
                Form::Subquery => format!("(SELECT {} FROM few WHERE k = {number})", column(other)),
            };
            sql.replace_range(at..at + place.len(), &value);
        }
    }
    Case { sql, parameters }
}

async fn fill(client: &Client) {
    let types: Vec<(&str, &str)> =
        FAMILIES.iter().flat_map(|family| family.types.iter().map(|(name, _)| (*name, family.expression))).collect();
    let columns: Vec<String> = types.iter().map(|(name, _)| format!("{} {name}", column(name))).collect();
    let values: Vec<String> = types.iter().map(|(name, expression)| format!("({expression})::{name}")).collect();
    let columns = columns.join(", ");
    let values = values.join(", ");
    let mut script = format!(
        "SET timezone = 'UTC';
         CREATE TABLE item (id int PRIMARY KEY, kind int NOT NULL, note text, {columns});
         INSERT INTO item SELECT g, g % 50, repeat('x', 100), {values} FROM generate_series(1, {ROWS}) g;
         CREATE TABLE few (k int, {columns});
         INSERT INTO few SELECT g, {values} FROM unnest(ARRAY[1, 500, 503, {}]) g;",
        ROWS - 3
    );
    for (name, _) in &types {
        script += &format!("CREATE INDEX ON item ({}, id);", column(name));
    }
    script += "ANALYZE item; ANALYZE few;";
    client.batch_execute(&script).await.expect("the tables can be made");
}

/// How often a plan reads the whole large table.
fn whole_reads(plan: &Value) -> usize {
    let own = plan["Node Type"] == "Seq Scan" && plan["Relation Name"] == "item";
    let inner = plan["Plans"].as_array().into_iter().flatten().map(whole_reads);
    usize::from(own) + inner.sum::<usize>()
}

/// Whether the whole large table is read, and the rows found.
async fn run(client: &Client, case: &Case) -> Result<(bool, Vec<i32>), String> {
    let told = |error: tokio_postgres::Error| match error.as_db_error() {
        Some(error) => format!("{} {}", error.code().code(), error.message()),
        None => error.to_string(),
    };
    let explain = format!("EXPLAIN (FORMAT JSON) {}", case.sql);
    let (plan, mut rows): (String, Vec<i32>) = if case.parameters.is_empty() {
        let text = |messages: Vec<SimpleQueryMessage>| {
            let rows = messages.into_iter().filter_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
                _ => None,
            });
            rows.collect::<Vec<_>>()
        };
        let plan = text(client.simple_query(&explain).await.map_err(told)?).join("\n");
        let rows = text(client.simple_query(&case.sql).await.map_err(told)?);
        (plan, rows.iter().map(|id| id.parse().expect("an integer")).collect())
    } else {
        let types: Vec<Type> = case.parameters.iter().map(|(data_type, _)| data_type.clone()).collect();
        let values: Vec<Text> = case.parameters.iter().map(|(_, value)| Text(value.clone())).collect();
        let values: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| value as &(dyn ToSql + Sync)).collect();
        let explain = client.prepare_typed(&explain, &types).await.map_err(told)?;
        let plan = client.query(&explain, &values).await.map_err(told)?;
        let plan = plan.iter().map(|row| row.get::<_, Shown>(0).0).collect::<Vec<_>>().join("\n");
        let statement = client.prepare_typed(&case.sql, &types).await.map_err(told)?;
        let rows = client.query(&statement, &values).await.map_err(told)?;
        (plan, rows.iter().map(|row| row.get(0)).collect())
    };
    if !case.sql.contains("ORDER BY") {
        rows.sort_unstable();
    }
    let plan: Value = serde_json::from_str(&plan).map_err(|error| format!("{error} in {plan}"))?;
    Ok((whole_reads(&plan[0]["Plan"]) > 0, rows))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_postgresql_finds_by_an_index_are_found_by_an_index() {
    let postgres = Postgres::start();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let mut config = Config::new();
    config.host(postgres.address.ip().to_string()).port(postgres.address.port()).user("postgres").dbname("postgres");
    let ours = program.connect().await;
    let theirs = connect(&config).await;
    fill(&ours).await;
    fill(&theirs).await;

    let all = std::env::var("ALLUVIUM_PLAN_ORACLE").is_ok_and(|value| value == "all");
    let mut tried = 0;
    let mut by_index = 0;
    let mut wrong: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for case in cases().iter().step_by(if all { 1 } else { USUAL_SHARE }) {
        tried += 1;
        let types: Vec<String> = case.parameters.iter().map(|(data_type, _)| data_type.to_string()).collect();
        let shown = format!("{} {}", case.sql, types.join(" "));
        match (run(&ours, case).await, run(&theirs, case).await) {
            (Ok((our_whole, our_rows)), Ok((their_whole, their_rows))) => {
                by_index += usize::from(!their_whole);
                if our_rows != their_rows {
                    wrong.entry("other rows").or_default().push(format!("{shown}\n  {our_rows:?}\n  {their_rows:?}"));
                } else if our_whole && !their_whole {
                    wrong.entry("reads the whole table").or_default().push(shown);
                }
            }
            (Err(error), Ok(_)) => wrong.entry("an error").or_default().push(format!("{shown}\n  {error}")),
            // What PostgreSQL refuses is compared elsewhere.
            (_, Err(_)) => {}
        }
    }
    let mut told = String::new();
    for (fault, cases) in &wrong {
        told += &format!("\n== {fault}: {} of {tried}\n{}\n", cases.len(), cases.join("\n"));
    }
    assert!(told.is_empty(), "{told}");
    assert!(by_index > tried / 2, "PostgreSQL itself uses an index for {by_index} of {tried} only");
    program.stop();
}
