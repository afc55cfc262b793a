//! Every operator that PostgreSQL's `pg_amop` lists for an accepted operator class uses its index, or `import --check` names it.
//!
//! Each class indexes a table of the values in `values.txt`. Each operator must give the answer that it gives on a copy without the
//! index, and must read few rows beyond that answer. The gate takes a sample of the classes that only compare values.

use std::path::Path;

use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, SimpleQueryMessage};

use crate::harness::postgres::Postgres;
use crate::harness::sizes::size;
use crate::harness::{Program, connect};

/// The number of ordinary rows in a table.
const ROWS: usize = 200;
/// The most rows that a search may read beyond its answer.
const MAX_EXTRA_ROWS: usize = ROWS / 4;

/// A line of `values.txt`.
struct Values<'a> {
    /// The name of the type in `pg_type`.
    input: &'a str,
    column_type: &'a str,
    /// An expression in which `#` stands for the number of a row.
    ordinary: &'a str,
    /// Literals that are stored and searched for as well. Their searches may read any number of rows.
    unusual: Vec<&'a str>,
}

impl<'a> Values<'a> {
    fn parse(line: &'a str) -> Self {
        let fields: Vec<&str> = line.split(" ; ").collect();
        Self { input: fields[0], column_type: fields[1], ordinary: fields[2], unusual: fields[3..].to_vec() }
    }

    fn typed(&self, expression: &str) -> String {
        format!("(({expression})::{})", self.column_type)
    }

    fn numbered(&self, number: &str) -> String {
        self.typed(&self.ordinary.replace('#', number))
    }
}

/// An operator of a class.
struct Operator<'a> {
    symbol: &'a str,
    is_ordering: bool,
    operand: &'a Values<'a>,
}

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).expect(path)
}

async fn try_rows(client: &Client, sql: &str) -> Result<Vec<Vec<String>>, tokio_postgres::Error> {
    let rows = client.simple_query(sql).await?.into_iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|at| row.get(at).unwrap_or("").to_owned()).collect()),
        _ => None,
    });
    Ok(rows.collect())
}

async fn rows(client: &Client, sql: &str) -> Vec<Vec<String>> {
    try_rows(client, sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"))
}

impl Operator<'_> {
    /// Compares the answers with and without the index. Returns whether the search read few rows.
    async fn search(&self, client: &Client, operand: &str) -> Result<bool, String> {
        const READ: &str = "SELECT pg_stat_get_xact_tuples_returned('indexed'::regclass),
            pg_stat_get_xact_tuples_fetched('indexed'::regclass) + pg_stat_get_xact_tuples_fetched('tried'::regclass)";
        let call = format!("value {} {operand}", self.symbol);
        let [plain, indexed] = ["plain", "indexed"].map(|table| match self.is_ordering {
            true => format!("SELECT {call} FROM {table} ORDER BY 1 LIMIT 5"),
            false => format!("SELECT number FROM {table} WHERE {call} ORDER BY 1"),
        });
        let failed = |error| format!("{call}: {error:?}");
        let expected = match try_rows(client, &plain).await {
            // The import must name an operator that does not exist, too.
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_FUNCTION) => return Ok(false),
            other => other.map_err(failed)?,
        };
        let found = try_rows(client, &format!("{READ}; {indexed}; {READ}")).await.map_err(failed)?;
        let [before, answer @ .., after] = &found[..] else { panic!("the counters are missing") };
        if answer != expected {
            return Err(format!("{call}: {answer:?} instead of {expected:?}"));
        }
        let count = |text: &str| text.parse::<usize>().expect("a counter is a number");
        let [scanned, fetched] = [0, 1].map(|at| count(&after[at]) - count(&before[at]));
        Ok(scanned == 0 && (answer.len()..=answer.len() + MAX_EXTRA_ROWS).contains(&fetched))
    }

    /// Checks all answers of the operator. Returns whether its searches for ordinary values read few rows.
    async fn is_served(&self, client: &Client) -> Result<bool, String> {
        let mut is_served = true;
        for number in [2, ROWS - 2] {
            // The operand of `~>` is the number of a coordinate.
            let number = if self.symbol == "~>" { 1 } else { number };
            is_served &= self.search(client, &self.operand.numbered(&number.to_string())).await?;
        }
        // The distance between two infinite values may be an error.
        for literal in self.operand.unusual.iter().filter(|_| !self.is_ordering) {
            self.search(client, &self.operand.typed(literal)).await?;
        }
        Ok(is_served)
    }
}

/// Creates the tables on both servers, and fills ours. Returns false if we do not accept the index.
async fn create(ours: &Client, theirs: &Client, values: &Values<'_>, index: &str) -> bool {
    let tables = format!(
        "DROP TABLE IF EXISTS plain, indexed; CREATE TEMP TABLE plain (number int, value {});
         CREATE TABLE indexed (LIKE plain); CREATE INDEX tried ON indexed USING {index}",
        values.column_type
    );
    rows(theirs, &tables).await;
    if let Err(error) = ours.batch_execute(&tables).await {
        assert!(
            matches!(error.code(), Some(&SqlState::UNDEFINED_OBJECT | &SqlState::FEATURE_NOT_SUPPORTED)),
            "{tables}: {error:?}"
        );
        return false;
    }
    let mut script = format!("INSERT INTO plain SELECT n, {} FROM generate_series(1, {ROWS}) n;", values.numbered("n"));
    for (number, literal) in (ROWS + 1..).zip(values.unusual.iter().chain(&["NULL"])) {
        script += &format!("INSERT INTO plain VALUES ({number}, {});", values.typed(literal));
    }
    rows(ours, &(script + "INSERT INTO indexed TABLE plain")).await;
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_operator_of_an_accepted_class_uses_its_index_or_is_named_by_the_import() {
    let postgres = Postgres::start();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let mut config = Config::new();
    config.host(postgres.address.ip().to_string()).port(postgres.address.port()).user("postgres").dbname("postgres");
    let ours = program.connect().await;
    let theirs = connect(&config).await;
    for client in [&ours, &theirs] {
        rows(client, &read("tests/sql/operator_classes/setup.sql")).await;
    }
    let lines = read("tests/sql/operator_classes/values.txt");
    let all: Vec<Values<'_>> = lines.lines().filter(|line| !line.starts_with("--")).map(Values::parse).collect();
    let first_of =
        |input: &str| all.iter().find(|own| own.input == input).unwrap_or_else(|| panic!("no values of {input}"));
    let unserved = read("control/import/src/sql/unserved_operators.sql");
    let members = rows(&theirs, &read("tests/sql/operator_classes/members.sql")).await;
    let mut faults = Vec::new();
    let mut refused = Vec::new();
    let mut served = 0;
    for (at, class) in members.chunk_by(|a, b| a[0] == b[0]).enumerate() {
        let [name, index, input, only_compares, ..] = &class[0][..] else { panic!("a column is missing") };
        if only_compares == "t" && !at.is_multiple_of(size(9, 1)) {
            continue;
        }
        let input = first_of(input).input;
        for values in all.iter().filter(|own| own.input == input) {
            if !create(&ours, &theirs, values, index).await {
                refused.push(name);
                continue;
            }
            let named = rows(&theirs, &unserved).await;
            for member in class {
                let [.., symbol, purpose, right] = &member[..] else { panic!("a column is missing") };
                let operand = if right == input { values } else { first_of(right) };
                let is_named = named.iter().any(|row| row[2].split(' ').any(|own| own == symbol));
                let outcome = Operator { symbol, is_ordering: purpose == "o", operand }.is_served(&ours).await;
                served += usize::from(outcome == Ok(true));
                let fault = match outcome {
                    Ok(true) if is_named => "uses its index, but the import names it".to_owned(),
                    Ok(false) if !is_named => "reads too many rows".to_owned(),
                    Ok(_) => continue,
                    Err(fault) => fault,
                };
                faults.push(format!("{name}, {} {symbol} {right}: {fault}", values.column_type));
            }
        }
    }
    println!("{served} operators use their indexes. These classes are refused: {refused:?}");
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert!(served > size(300, 1200), "only {served} operators use their indexes");
    program.stop();
}
