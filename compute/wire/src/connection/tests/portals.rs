//! Portals that both the protocol and SQL use. The answers are those of PostgreSQL 18, except for 0A000.

use super::client::{Client, message, start};

async fn bind(client: &mut Client, text: &str) {
    client.prepare(text).await;
    assert_eq!(client.send(&[message(b'B', &[b"p\0s\0", &[0; 6]]), message(b'S', &[])].concat()).await, "");
}

async fn execute(client: &mut Client) -> String {
    client.send(&[message(b'E', &[b"p\0", &[0; 4]]), message(b'S', &[])].concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn execute_gives_the_rows_of_a_binary_cursor_as_text() {
    let (_server, mut client, _temporary) = start().await;
    client.check("BEGIN; DECLARE p BINARY CURSOR FOR SELECT id FROM t ORDER BY id", "DECLARE CURSOR").await;
    assert_eq!(execute(&mut client).await, "1 2 SELECT 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_change_keeps_its_tag_after_a_fetch() {
    let (_server, mut client, _temporary) = start().await;
    client.check("BEGIN", "BEGIN").await;
    bind(&mut client, "UPDATE t SET n = 7 RETURNING n").await;
    client.check("FETCH p", "7 FETCH 1").await;
    assert_eq!(execute(&mut client).await, "7 UPDATE 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bound_portal_is_refused_where_only_cursors_work() {
    for statement in ["DELETE FROM t WHERE CURRENT OF p", "DO $$ DECLARE r refcursor := 'p'; BEGIN MOVE r; END $$"] {
        let (_server, mut client, _temporary) = start().await;
        client.check(statement, "34000").await;
        client.check("BEGIN", "BEGIN").await;
        bind(&mut client, "SELECT id FROM t").await;
        client.check(statement, "0A000").await;
    }
}
