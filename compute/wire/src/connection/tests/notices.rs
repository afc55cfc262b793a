//! Notices of statements that are still running. The clock stands still, so only an interrupt ends a sleep.

use std::time::Duration;

use alluvium_base::interrupt::Wait;
use alluvium_base::store::InterruptReason;
use tokio::io::{AsyncWriteExt, DuplexStream};

use super::{connect, next_message, query};

const TALK: &str = "CREATE FUNCTION talk(times int, bytes int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    FOR i IN 1 .. times LOOP RAISE NOTICE '%', repeat('x', bytes); END LOOP; PERFORM pg_sleep(1); END $$";

/// The types of the messages up to the first that has `text`.
async fn kinds_until(client: &mut DuplexStream, text: &str) -> String {
    let mut kinds = String::new();
    loop {
        let next = tokio::time::timeout(Duration::from_secs(60), next_message(client)).await;
        let (kind, body) = next.expect("a message while the statement runs").expect("an open connection");
        kinds.push(kind);
        if body.contains(text) {
            return kinds;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notice_follows_the_earlier_answers_while_its_function_waits() {
    let (mut client, context, _temporary) = connect().await;
    client.write_all(&query(&format!("{TALK}; SELECT 1; SELECT talk(1, 5)"))).await.expect("it is sent");
    let kinds = kinds_until(&mut client, "xxxxx").await;
    context.interrupt.raise(InterruptReason::UserCancel);
    assert_eq!(kinds, "CTDCN");
    assert_eq!(kinds_until(&mut client, "57014").await, "TE");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_notices_of_a_commit_follow_the_rows_of_its_statement() {
    let (mut client, _context, _temporary) = connect().await;
    let definitions = "CREATE TABLE t (n int);
        CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE 'late'; RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER tell AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION tell()";
    client.write_all(&query(definitions)).await.expect("it is sent");
    kinds_until(&mut client, "CREATE TRIGGER").await;
    client.write_all(&query("INSERT INTO t VALUES (1), (2) RETURNING n")).await.expect("it is sent");
    assert_eq!(kinds_until(&mut client, "INSERT 0 2").await, "ZTDDNNC");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_notices_for_a_client_that_does_not_read_are_bounded() {
    let (mut client, context, _temporary) = connect().await;
    client.write_all(&query(&format!("{TALK}; SELECT talk(40, 1 << 20)"))).await.expect("it is sent");
    while context.interrupt.wait() != Some(Wait::Sleep) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let kinds = kinds_until(&mut client, "too many notices").await;
    context.interrupt.raise(InterruptReason::UserCancel);
    // One is in the socket, 32 MiB have waited, and then comes the warning.
    assert_eq!(kinds, format!("C{}", "N".repeat(34)));
}
