//! The family `slots`: a role commits large or numerous changes, and a consumer reads them from a replication slot.
//!
//! The server may refuse a change. Once it has committed one, the consumer must get it, because it gets no later change otherwise.

use alluvium_storage::testing::Random;

use super::attack::{Attack, Step};
use super::catalog::Catalog;
use super::types::{MAX_COLUMNS, Sample, list};
use super::values::{any_type, value};
use crate::choices::{dimension, magnitude, one_in, pick};
use crate::quoted;

/// Each plugin with options under which it must decode everything. Format 1 of `wal2json` can do that only in chunks.
const PLUGINS: &[(&str, &str)] = &[
    ("test_decoding", "'include-xids', 'on'"),
    ("wal2json", "'format-version', '2', 'include-default', 'on', 'include-pk', 'on'"),
    ("wal2json", "'format-version', '1', 'write-in-chunks', 'on', 'pretty-print', 'on'"),
    ("pgoutput", "'proto_version', '1', 'publication_names', 'changes', 'messages', 'on'"),
    ("pgoutput", "'proto_version', '2', 'publication_names', 'changes', 'binary', 'on', 'streaming', 'on'"),
];

/// Options whose values a plugin has to parse.
const OPTIONS: &[&str] = &["add-tables", "filter-tables", "actions", "add-msg-prefixes", "publication_names", "origin"];

/// Statements that follow the INSERT. `{rows}` is a number.
const CHANGES: &[&str] = &[
    "UPDATE t SET id = -id",
    "UPDATE t SET c0 = c0",
    "DELETE FROM t",
    "TRUNCATE t",
    "SELECT count(pg_logical_emit_message(true, 'prefix', c0::text)) FROM t",
    "SELECT count(pg_logical_emit_message(false, c0::text, 'content')) FROM t",
    "DO $$ BEGIN FOR i IN 1..least({rows}, 300) LOOP
        EXECUTE format('ALTER TABLE t ALTER id SET DEFAULT %s', i); INSERT INTO t (id) VALUES (-i);
    END LOOP; END $$",
];

/// The attack of one seed.
pub(super) fn attack(random: &mut Random, catalog: &Catalog) -> Attack {
    let columns = dimension(random, MAX_COLUMNS - 1);
    let rows = dimension(random, 100_000 / columns);
    let mut steps = Vec::new();
    let (data_type, value) = if one_in(random, 3) {
        let sample = Sample::generate(random, catalog, 100);
        steps.extend(sample.definitions.into_iter().map(Step::Prepare));
        (sample.name, sample.built)
    } else {
        let data_type = if one_in(random, 2) { any_type(random) } else { *pick(random, &["text", "bytea"]) };
        // The changes of one attack have some hundred megabytes at most.
        let digits = 8_u64.saturating_sub(u64::from((columns * rows).ilog10())).max(1);
        (data_type.to_owned(), value(random, data_type, digits))
    };
    let definitions = list(columns, |at| format!("c{at} {data_type}"));
    let identity = pick(random, &["DEFAULT", "FULL"]);
    let filter = pick(random, &["", " WHERE (id <> 0)"]);
    steps.push(Step::Prepare(format!(
        "CREATE TABLE t (id int PRIMARY KEY, {definitions}); ALTER TABLE t REPLICA IDENTITY {identity}; \
        CREATE PUBLICATION changes FOR TABLE t{filter}"
    )));
    let (plugin, options) = pick(random, PLUGINS);
    steps.push(Step::Consume(format!("SELECT pg_create_logical_replication_slot('slot', '{plugin}')")));
    let values = list(columns, |_| "v".to_owned());
    steps.push(Step::Prepare(format!(
        "INSERT INTO t SELECT id, {values} FROM (SELECT {value} AS v OFFSET 0) AS s, generate_series(1, {rows}) AS id"
    )));
    steps.push(Step::Provoke(pick(random, CHANGES).replace("{rows}", &rows.to_string())));
    let read = |function: &str, options: &str| {
        format!("SELECT count(*) FROM pg_logical_slot_{function}_binary_changes('slot', NULL, NULL, {options})")
    };
    let odd_options = match random.below(3) {
        0 => {
            let item = quoted(pick::<&str>(random, &["changes,", "*.*,", "\\", "\"", "insert,"]));
            format!("{options}, '{}', repeat({item}, {})", pick(random, OPTIONS), magnitude(random, 7))
        }
        // Format 1 of `wal2json` then holds a whole transaction.
        1 => options.replace("'write-in-chunks', 'on'", "'write-in-chunks', 'off'"),
        _ => (*options).to_owned(),
    };
    steps.push(Step::ProvokeConsumer(read("peek", &odd_options)));
    steps.push(Step::Consume(read("get", options)));
    Attack::of(steps)
}
