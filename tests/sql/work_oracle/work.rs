//! The answer of one server to a query, and the work that EXPLAIN ANALYZE reports for it.

use serde_json::Value;
use tokio_postgres::{Client, SimpleQueryMessage};

/// The ratio of rows read, or of calls, from which a query is a finding.
pub const FACTOR: u64 = 10;
/// PostgreSQL counts as having read at least these rows, and made as many calls. A ratio to none or one says nothing about a plan.
const MIN_ROWS: u64 = 10;

/// The number of pairs that a nested loop of the columnar engine tests for the cost of one row.
const PAIRS_PER_ROW: f64 = 20.0;

/// The type of the plan node that the columnar engine runs.
pub const COLUMNAR_PART: &str = "Custom Scan (Columnar)";

/// A query that has succeeded.
pub struct Work {
    pub rows: Vec<String>,
    pub rows_read: u64,
    /// The calls of the functions that count themselves. Only the schema of [`super::cliffs`] has such functions.
    pub calls: u64,
    /// Types of the plan nodes that ran.
    pub nodes: Vec<String>,
}

/// An error is its SQLSTATE, followed by its message.
pub type Outcome = Result<Work, String>;

/// The result of comparing two outcomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Passed,
    /// PostgreSQL met a row outside the domain of a partial function, or ran out of time.
    NotCompared,
    /// PostgreSQL raised any other error: a fault of the generator.
    InvalidQuery,
    ExtraError,
    OtherAnswer,
    TooManyRowsRead,
    TooManyCalls,
}

impl Verdict {
    /// Whether the answer is right, but has taken too much work.
    pub fn is_about_work(self) -> bool {
        matches!(self, Verdict::TooManyRowsRead | Verdict::TooManyCalls)
    }
}

/// The rows of a statement, each as one text.
pub async fn lines(client: &Client, sql: &str) -> Result<Vec<String>, String> {
    let messages = client.simple_query(sql).await.map_err(|error| match error.as_db_error() {
        Some(error) => format!("{} {}", error.code().code(), error.message()),
        None => error.to_string(),
    })?;
    let rows = messages.iter().filter_map(|message| {
        let SimpleQueryMessage::Row(row) = message else { return None };
        Some((0..row.len()).map(|at| row.get(at).unwrap_or("NULL")).collect::<Vec<_>>().join("|"))
    });
    Ok(rows.collect())
}

/// Runs a query twice. The second run counts the rows, so that no cache miss makes it read ahead.
pub async fn run(client: &Client, sql: &str, is_ordered: bool) -> Outcome {
    let mut work = Work { rows: lines(client, sql).await?, rows_read: 0, calls: 0, nodes: Vec::new() };
    if !is_ordered {
        work.rows.sort_unstable();
    }
    let plan = lines(client, &format!("EXPLAIN (ANALYZE, TIMING off, FORMAT JSON) {sql}")).await?.concat();
    work.add(&serde_json::from_str::<Value>(&plan).expect("a plan in JSON")[0]["Plan"]);
    Ok(work)
}

/// Prints the plans of both servers for a query that has failed.
pub async fn print_plans(ours: &Client, theirs: &Client, sql: &str, verdict: Verdict) {
    let explain =
        if verdict.is_about_work() { "EXPLAIN (ANALYZE, TIMING off, BUFFERS off, SUMMARY off)" } else { "EXPLAIN" };
    for (name, client) in [("Alluvium", ours), ("PostgreSQL", theirs)] {
        let plan = lines(client, &format!("{explain} {sql}")).await.unwrap_or_else(|error| vec![error]);
        println!("  {name}:\n    {}", plan.join("\n    "));
    }
}

/// The pairs of rows that the nested loops of a columnar part test. Its operators have only estimates.
fn pairs(node: &Value) -> f64 {
    let inputs = || node["Plans"].as_array().into_iter().flatten();
    let rows = |input: &Value| input["Plan Rows"].as_f64().expect("an estimate");
    let is_loop = node["Node Type"].as_str().is_some_and(|kind| kind.starts_with("Nested Loop"));
    let sides = inputs().filter(|input| input.get("Subplan Name").is_none());
    let own = if is_loop { sides.map(rows).product() } else { 0.0 };
    own + inputs().map(pairs).sum::<f64>()
}

impl Work {
    fn add(&mut self, node: &Value) {
        let number = |name: &str| node.get(name).map_or(0.0, |value| value.as_f64().expect("a count"));
        let kind = node["Node Type"].as_str().expect("a node has a type");
        let loops = number("Actual Loops");
        if ["Seq Scan", "Index ", "Bitmap Heap Scan", "Tid "].iter().any(|scan| kind.starts_with(scan)) {
            let counts = ["Actual Rows", "Rows Removed by Filter", "Rows Removed by Index Recheck"].map(number);
            // The counts are averages over the loops. A search that finds nothing counts as one row.
            self.rows_read += (counts.iter().sum::<f64>().max(1.0) * loops).round() as u64;
        }
        if let Some(outcome) = node["Columnar"].as_str().filter(|_| kind == COLUMNAR_PART && loops > 0.0) {
            let computed = outcome.split("; ").find_map(|count| count.strip_suffix(" values computed row by row"));
            self.rows_read += computed.map_or(0, |count| count.parse().expect("a count"));
            self.rows_read += (pairs(node) / PAIRS_PER_ROW) as u64;
        }
        if loops > 0.0 {
            let is_merge_join = node.get("Merge Cond").is_some();
            self.nodes.push(if is_merge_join { "Merge Join" } else { kind }.to_owned());
        }
        node["Plans"].as_array().into_iter().flatten().for_each(|input| self.add(input));
    }
}

/// The verdict on Alluvium's outcome, with its reason.
pub fn compare(ours: &Outcome, theirs: &Outcome) -> (Verdict, String) {
    let is_partial = |error: &str| error.starts_with("22012") || error.starts_with("22P02");
    match (ours, theirs) {
        (_, Err(error)) if !is_partial(error) && !error.starts_with("57014") => (Verdict::InvalidQuery, error.clone()),
        (Err(error), Ok(_)) => (Verdict::ExtraError, error.clone()),
        (Err(error), Err(other)) if !is_partial(error) && error != other => (Verdict::ExtraError, error.clone()),
        (_, Err(error)) => (Verdict::NotCompared, error.clone()),
        (Ok(Work { rows: ours, .. }), Ok(Work { rows: theirs, .. })) if ours != theirs => {
            let at = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
            let show = |rows: &[String]| format!("{:?} of {} rows", rows.get(at), rows.len());
            (Verdict::OtherAnswer, format!("row {at} is {}, in PostgreSQL {}", show(ours), show(theirs)))
        }
        (Ok(Work { calls: ours, .. }), Ok(Work { calls: theirs, .. })) if *ours >= FACTOR * MIN_ROWS.max(*theirs) => {
            (Verdict::TooManyCalls, format!("{ours} calls, in PostgreSQL {theirs}"))
        }
        (Ok(Work { rows_read: ours, .. }), Ok(Work { rows_read: theirs, .. })) => {
            let verdict =
                if *ours < FACTOR * MIN_ROWS.max(*theirs) { Verdict::Passed } else { Verdict::TooManyRowsRead };
            (verdict, format!("{ours} rows read, in PostgreSQL {theirs}"))
        }
    }
}

#[test]
fn each_kind_of_difference_is_found() {
    let done = |rows: &str, rows_read: u64| -> Outcome {
        Ok(Work { rows: rows.split(' ').map(str::to_owned).collect(), rows_read, calls: 0, nodes: Vec::new() })
    };
    let called = |calls: u64| done("1", 1).map(|work| Work { calls, ..work });
    let failed = |state: &str| -> Outcome { Err(state.to_owned()) };
    for (ours, theirs, expected) in [
        (done("1 2", 199), done("1 2", 20), Verdict::Passed),
        (done("1 2", 200), done("1 2", 20), Verdict::TooManyRowsRead),
        (done("1", 99), done("1", 0), Verdict::Passed),
        (called(199), called(20), Verdict::Passed),
        (called(200), called(20), Verdict::TooManyCalls),
        (done("2 1", 2), done("1 2", 2), Verdict::OtherAnswer),
        (failed("22012"), done("1", 1), Verdict::ExtraError),
        (failed("XX000"), failed("22012"), Verdict::ExtraError),
        (done("1", 1), failed("22012"), Verdict::NotCompared),
        (failed("42601"), failed("42601"), Verdict::InvalidQuery),
    ] {
        let (verdict, reason) = compare(&ours, &theirs);
        assert_eq!(verdict, expected, "{reason}");
    }
}
