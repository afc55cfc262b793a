//! Generated transactions give PostgreSQL's output in all plugins, apart from positions, numbers, times and empty transactions.
//! Each seed is one transaction.

use std::collections::HashMap;
use std::net::SocketAddr;

use alluvium_decoding::protocol::{Message, Relation};
use alluvium_storage::testing::Random;

use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::seeds::Seeds;
use crate::harness::tools::{OLDER_POSTGRES_PROGRAMS, POSTGRES_PROGRAMS};
use crate::replication::{connection_string, run, start_peer, wait_for_rows};

/// Slots with options, as `name=value` between semicolons.
const READINGS: [(&str, &str); 9] = [
    ("pgoutput", "proto_version=1;messages=true;publication_names=plain"),
    ("pgoutput", "proto_version=3;messages=true;binary=true;publication_names=filtered, \"Inserts\""),
    ("test_decoding", "include-xids=0"),
    ("wal2json", "write-in-chunks=1"),
    ("wal2json", "write-in-chunks=1;pretty-print=1;include-pk=1;include-typmod=0;include-not-null=1"),
    ("wal2json", "add-tables=*.indexed, public.long;include-type-oids=1;include-schemas=0;add-msg-prefixes=note"),
    ("wal2json", "format-version=2"),
    ("wal2json", "format-version=2;include-pk=1;include-type-oids=1;filter-tables=*.Odd\\ Types;actions=update,delete"),
    ("wal2json", "format-version=2;include-transaction=0;include-types=0;include-default=1;include-not-null=1"),
];

/// The transactions for one pair of servers. Their dropped columns count against the limit of a table.
const BATCH: usize = 1000;

/// The prefix of the messages around the changes of a statement whose rows have no specified order.
const FENCE: &str = "unordered";

fn transaction(seed: u64) -> String {
    let templates: Vec<&str> = include_str!("statements.txt").lines().skip(1).collect();
    let mut random = Random(seed);
    let mut script = "BEGIN; SAVEPOINT s;\n".to_owned();
    let fence = format!("SELECT pg_logical_emit_message(true, '{FENCE}', '');\n");
    for _ in 0..=random.below(8) {
        let [a, b] = [(); 2].map(|()| random.below(10).to_string());
        let template = templates[random.below(templates.len() as u64) as usize];
        let statement = template.replace("@a", &a).replace("@b", &b).replace("\\n", "\n");
        let fence = if statement.starts_with('~') { fence.as_str() } else { "" };
        script.extend([fence, statement.trim_start_matches('~'), "\n", fence]);
    }
    script + if random.below(10) == 0 { "ROLLBACK;\n" } else { "COMMIT;\n" }
}

fn records(address: SocketAddr, slot: &str, options: &str) -> Vec<Vec<u8>> {
    let options = options.replace(['=', ';'], "', '");
    let query = format!(
        "SELECT encode(data, 'hex') FROM pg_logical_slot_peek_binary_changes('{slot}', NULL, NULL, '{options}')"
    );
    let bytes = |line: &str| -> Vec<u8> {
        (0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).expect("hexadecimal")).collect()
    };
    run(address, &query).lines().map(bytes).collect()
}

/// The messages of pgoutput, each with the definition that its table then has. PostgreSQL also repeats unchanged definitions.
fn messages(records: &[Vec<u8>]) -> Vec<String> {
    let mut begun = None;
    let mut defined = HashMap::<u32, String>::new();
    let mut lines = Vec::new();
    for record in records {
        match Message::decode(record).expect("a message") {
            Message::Type { oid, schema, name } => _ = defined.insert(oid, format!("{schema}.{name}")),
            Message::Relation(Relation { oid, schema, name, identity, columns }) => {
                let columns = columns.iter().map(|column| {
                    let data_type = defined.get(&column.type_oid).cloned().unwrap_or(column.type_oid.to_string());
                    (column.name, column.is_key, data_type, column.type_modifier)
                });
                let definition = format!("{schema}.{name} {identity:?} {:?}", columns.collect::<Vec<_>>());
                defined.insert(oid, definition);
            }
            Message::Insert { relation, .. } | Message::Update { relation, .. } | Message::Delete { relation, .. } => {
                lines.push(format!("{} {} {}", char::from(record[0]), defined[&relation], record[5..].escape_ascii()));
            }
            Message::Truncate { relations, cascade, restart_identity } => {
                let tables: Vec<&String> = relations.iter().map(|oid| &defined[oid]).collect();
                lines.push(format!("T {tables:?} {cascade} {restart_identity}"));
            }
            Message::Logical { transactional, prefix, content, .. } => {
                lines.push(format!("M {transactional} {prefix} {}", content.escape_ascii()));
            }
            Message::Begin { commit_lsn, time_us, .. } => {
                begun = Some((commit_lsn, time_us));
                lines.push("B".to_owned());
            }
            Message::Commit { commit_lsn, end_lsn, time_us } => {
                assert!(begun.take() == Some((commit_lsn, time_us)) && commit_lsn < end_lsn, "commit at {commit_lsn}");
                lines.push("C".to_owned());
            }
            Message::Origin { name, .. } => lines.push(format!("O {name}")),
        }
    }
    lines
}

/// The records of a textual plugin, without empty transactions.
fn texts(records: &[Vec<u8>]) -> Vec<String> {
    const EMPTY: [&str; 4] =
        ["BEGINCOMMIT", r#"{"action":"B"}{"action":"C"}"#, r#"{"change":[]}"#, "{\n\t\"change\": [\t]\n}"];
    let mut lines: Vec<String> = Vec::new();
    for record in records {
        let line = String::from_utf8(record.clone()).expect("UTF-8");
        if lines.pop_if(|last| EMPTY.contains(&format!("{last}{line}").as_str())).is_none()
            && !EMPTY.contains(&line.as_str())
        {
            lines.push(line);
        }
    }
    lines
}

fn output(address: SocketAddr, slot: &str, options: &str) -> Vec<String> {
    let records = records(address, slot, options);
    let mut lines = if slot == "pgoutput" { messages(&records) } else { texts(&records) };
    lines.split_mut(|line| line.contains(FENCE)).skip(1).step_by(2).for_each(sort_rows);
    lines
}

/// Sorts the changes of one statement. Those of its triggers and cascades keep their places among the others.
fn sort_rows(lines: &mut [String]) {
    let table = |line: &String| ["child", "audit"].iter().position(|name| line.contains(*name));
    for wanted in [None, Some(0), Some(1)] {
        let places: Vec<usize> = (0..lines.len()).filter(|at| table(&lines[*at]) == wanted).collect();
        let mut sorted: Vec<String> = places.iter().map(|at| lines[*at].clone()).collect();
        sorted.sort();
        places.into_iter().zip(sorted).for_each(|(at, line)| lines[at] = line);
    }
}

#[test]
fn generated_transactions_give_postgresqls_messages() {
    let seeds = Seeds::from_environment(200);
    let mut remaining = seeds.iter().peekable();
    while remaining.peek().is_some() {
        compare(&Vec::from_iter(remaining.by_ref().take(BATCH)));
    }
}

fn compare(seeds: &[u64]) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let postgres = Postgres::start_with(std::path::Path::new(POSTGRES_PROGRAMS), &["wal_level=logical"]);
    let with_wal2json = Postgres::start_with(std::path::Path::new(OLDER_POSTGRES_PROGRAMS), &["wal_level=logical"]);
    let transactions: String = seeds.iter().copied().map(transaction).collect();
    // The last commit makes PostgreSQL flush the messages outside transactions.
    let script = format!("{}{transactions}INSERT INTO keyless VALUES (0);", include_str!("schema.sql"));
    run(program.address, &script);
    run(postgres.address, &script.replace(",wal2json}", "}"));
    run(with_wal2json.address, &script);
    for (slot, options) in READINGS {
        let oracle = if slot == "wal2json" { &with_wal2json } else { &postgres };
        let [found, expected] = [program.address, oracle.address].map(|address| output(address, slot, options));
        assert!(seeds.len() < 200 || expected.len() > 20, "{slot} with {options} shows too little");
        for (at, (found, expected)) in found.iter().zip(&expected).enumerate() {
            // wal2json 2.5 may put a comma before a message outside a transaction, which is not JSON.
            let expected = expected.replace("[,{", "[{").replace("[\n\t\t,{", "[\n\t\t{");
            assert_eq!(*found, expected, "record {at} of {slot} with {options}, from seed {}", seeds[0]);
        }
        assert_eq!(found.len(), expected.len(), "{slot} with {options}");
    }
}

#[test]
fn an_applied_transaction_has_an_origin_and_definitions_are_sent_when_they_change() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let peer = start_peer();
    let schema = "CREATE DOMAIN d AS int; CREATE TABLE t (a d); CREATE PUBLICATION p FOR TABLE t;";
    run(peer.address, schema);
    let source = connection_string(peer.address);
    run(program.address, &format!("{schema} SELECT pg_create_logical_replication_slot('s', 'pgoutput')"));
    run(
        program.address,
        &format!("CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p WITH (copy_data = false)"),
    );
    run(peer.address, "INSERT INTO t VALUES (1)");
    wait_for_rows(program.address, "SELECT a FROM t", "1");
    run(program.address, "INSERT INTO t VALUES (2); ALTER TABLE t ADD b int; INSERT INTO t VALUES (3)");
    for (origin, expected) in [("any", "BOYRIC BIC BYRIC"), ("none", "BYRIC BYRIC")] {
        let found = records(program.address, "s", &format!("proto_version=4;publication_names=p;origin={origin}"));
        assert_eq!(found.iter().map(|record| char::from(record[0])).collect::<String>(), expected.replace(' ', ""));
    }
}
