//! The forwarding of queries to the read pool. Each check also says whether a replica must have run the query.

mod failures;
mod fixed;
mod sessions;

use std::time::Duration;

use tokio_postgres::{Client, SimpleQueryMessage};

/// The metric that counts the queries which replicas have answered.
pub(crate) const FORWARDED: &str = "alluvium_forwarding_attempts_total{outcome=\"forwarded\"}";

/// A routine that runs until its session ends.
const SPIN: &str = "CREATE FUNCTION spin() RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN
    LOOP BEGIN LOOP END LOOP; EXCEPTION WHEN query_canceled THEN NULL; END; END LOOP; END $$";

/// Returns the rows of a query string, with `|` between values and `,` between rows, or else its SQLSTATE.
async fn answer(client: &Client, sql: &str) -> String {
    let messages = match client.simple_query(sql).await {
        Ok(messages) => messages,
        Err(error) => return error.code().map_or("closed", |state| state.code()).to_owned(),
    };
    let rows = messages.iter().filter_map(|message| {
        let SimpleQueryMessage::Row(row) = message else { return None };
        Some((0..row.len()).map(|at| row.get(at).unwrap_or("NULL")).collect::<Vec<_>>().join("|"))
    });
    rows.collect::<Vec<_>>().join(",")
}

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

/// Waits until the answer to a query satisfies a condition.
async fn until(client: &Client, sql: &str, holds: impl Fn(&str) -> bool) {
    for _ in 0..3000 {
        if holds(&answer(client, sql).await) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("{sql} still gives {}", answer(client, sql).await);
}

/// Forces a session to forward its queries, and waits until a replica takes them.
async fn force(client: &Client) {
    run(client, "SET alluvium.forward = force").await;
    until(client, "EXPLAIN SELECT", |plan| plan.contains("Forwarding") && !plan.contains("the primary")).await;
}
