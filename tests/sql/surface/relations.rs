//! The description of the system relations agrees with PostgreSQL, and the server agrees with the description.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tokio_postgres::Client;

use super::description::{self, Content, Relation};
use crate::harness::postgres::Postgres;
use crate::harness::{Program, config, connect};

/// Objects that give rows to most relations.
const OBJECTS: &str = "
    CREATE ROLE reader; CREATE TYPE mood AS ENUM ('calm'); CREATE TYPE pair AS (a int); CREATE DOMAIN small AS int CHECK (VALUE < 9);
    CREATE TABLE t (id serial PRIMARY KEY, m mood, s small, tags text[], next int GENERATED ALWAYS AS (id + 1) STORED);
    CREATE TABLE whole (id int REFERENCES t) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF whole DEFAULT;
    CREATE VIEW v AS SELECT id FROM t; CREATE MATERIALIZED VIEW kept AS TABLE v; CREATE STATISTICS together ON id, (s + 1) FROM t;
    CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER changed BEFORE UPDATE OF s ON t FOR EACH ROW EXECUTE FUNCTION f();
    CREATE POLICY everything ON t TO reader USING (true); GRANT SELECT (id) ON t TO reader; CREATE PUBLICATION sent FOR TABLE t;
    INSERT INTO t (s) VALUES (1), (1), (2); ANALYZE t; SELECT lo_from_bytea(0, 'data')";

fn in_catalog_crate(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../sql/catalog").join(path)
}

/// Returns the definition of each system relation of a server.
async fn definitions(client: &Client) -> Vec<String> {
    let rows = client.query(include_str!("relations.sql"), &[]).await.expect("the catalogs can be read");
    rows.iter().map(|row| row.get(0)).collect()
}

/// Returns the text that [`definitions`] must have for a relation. It names no key, because `pg_constraint` lists no
/// constraints of system relations here.
fn definition(relation: &Relation) -> String {
    let Relation { schema, name, oid, readers, .. } = relation;
    let kind = if relation.is_table { "table" } else { "view" };
    let mut text = format!("{kind} {schema}.{name} {oid} {readers}{}", if relation.is_shared { " shared" } else { "" });
    for column in &relation.columns {
        text +=
            &format!("\n    {} {}{}", column.name, column.type_name, if column.not_null { " not null" } else { "" });
    }
    text
}

#[track_caller]
fn assert_same(described: impl Iterator<Item = String>, found: Vec<String>) {
    let described = BTreeSet::from_iter(described);
    let found = BTreeSet::from_iter(found);
    let missing = described.difference(&found).map(|text| format!("only in the description: {text}"));
    let wrong: Vec<_> =
        missing.chain(found.difference(&described).map(|text| format!("only in the server: {text}"))).collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[tokio::test]
async fn the_description_has_the_relations_of_postgres() {
    let postgres = Postgres::start();
    let client = connect(&config(postgres.address)).await;
    let extension = "CREATE EXTENSION pg_stat_statements; ALTER EXTENSION pg_stat_statements SET SCHEMA pg_catalog";
    client.batch_execute(extension).await.expect("PostgreSQL has the extension");
    let found = definitions(&client).await;
    let path = in_catalog_crate("relations/postgresql.txt");
    let text = std::fs::read_to_string(&path).expect("the description can be read");
    let (header, described) = text.trim_end().split_once("\n\n").expect("the description has a header");
    if std::env::var_os("BLESS").is_none() {
        assert_same(described.split("\n\n").map(str::to_owned), found);
    } else if described != found.join("\n\n") {
        // Writing the same text would still rebuild the server.
        std::fs::write(&path, format!("{header}\n\n{}\n", found.join("\n\n"))).expect("the description can be written");
    }
}

#[tokio::test]
async fn the_server_has_the_described_relations_and_values() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    let relations = description::read();
    assert_same(relations.iter().map(definition), definitions(&client).await);

    client.batch_execute(OBJECTS).await.expect("the objects can be created");
    let mut wrong = Vec::new();
    for Relation { schema, name, columns, .. } in &relations {
        let violations = columns.iter().filter_map(|column| {
            let condition = match column.content {
                Content::Null => format!("r.{} IS NOT NULL", column.name),
                Content::Zero => format!("(r.{}::text IN ('0', '-', 'false')) IS NOT TRUE", column.name),
                Content::Computed if column.not_null => format!("r.{} IS NULL", column.name),
                Content::Computed => return None,
            };
            Some(format!(", CASE WHEN {condition} THEN '{}' END", column.name))
        });
        let query =
            format!("SELECT concat_ws(' ', NULL::text{}), * FROM {schema}.{name} r", String::from_iter(violations));
        match client.query(&query, &[]).await {
            Ok(rows) => {
                let violated = rows.iter().map(|row| row.get::<_, &str>(0)).find(|names| !names.is_empty());
                wrong.extend(violated.map(|names| format!("{name}: these columns are not as described: {names}")));
            }
            Err(error) => wrong.push(format!("{name}: {error:?}")),
        }
        let key: Vec<&str> = columns.iter().filter(|column| column.is_key).map(|column| column.name).collect();
        if !key.is_empty() {
            let query = format!("SELECT FROM {schema}.{name} GROUP BY {} HAVING count(*) > 1", key.join(", "));
            if !client.query(&query, &[]).await.expect("the relation can be grouped").is_empty() {
                wrong.push(format!("{name}: the primary key is not unique"));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
