//! The FunctionCall message, and large objects of concurrent transactions.

use super::client::{Client, start};

const LO_CREATE: u32 = 715;
const LO_OPEN: u32 = 952;
const LOREAD: u32 = 954;
const LOWRITE: u32 = 955;
const INV_WRITE: u32 = 0x2_0000;

#[tokio::test(flavor = "multi_thread")]
async fn functions_are_called_by_their_oids() {
    let (_server, mut client, _temporary) = start().await;
    let [object, zero, mode] = [65, 0, INV_WRITE].map(u32::to_be_bytes);
    assert_eq!(client.call(LO_CREATE, &[&object]).await, "\0\0\0A");
    // Outside a block each call is a transaction.
    assert_eq!(client.call(LO_OPEN, &[&object, &mode]).await, "\0\0\0\0");
    assert_eq!(client.call(LOWRITE, &[&zero, b"text"]).await, "42704");
    client.check("BEGIN", "BEGIN").await;
    client.call(LO_OPEN, &[&object, &mode]).await;
    assert_eq!(client.call(LOWRITE, &[&zero, b"text"]).await, "\0\0\0\x04");
    client.check("SELECT lo_lseek(0, 1, 0)", "1 SELECT 1").await;
    assert_eq!(client.call(LOREAD, &[&zero, &object]).await, "ext");
    assert_eq!(client.call(LOREAD, &[&zero]).await, "08P01");
    assert_eq!(client.call(LOREAD, &[&zero, &zero]).await, "25P02");
    client.check("ROLLBACK", "ROLLBACK").await;
    client.check("SELECT length(lo_get(65))", "0 SELECT 1").await;
    // An unknown function, and `generate_series`.
    assert_eq!(client.call(1, &[]).await, "42883");
    assert_eq!(client.call(1067, &[&zero, &zero]).await, "0A000");

    let define = "CREATE FUNCTION twice(text) RETURNS text RETURN $1 || $1; SELECT 'twice'::regproc::oid";
    let oid = client.run(define).await.split(' ').next().and_then(|oid| oid.parse().ok()).expect("an OID");
    assert_eq!(client.call(oid, &[b"ab"]).await, "abab");
    client.check("REVOKE ALL ON FUNCTION twice FROM PUBLIC; SET ROLE pg_monitor", "SET").await;
    assert_eq!(client.call(oid, &[b"ab"]).await, "42501");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_descriptor_for_reading_keeps_its_snapshot() {
    let (server, mut first, _temporary) = start().await;
    let mut second = Client::connect(&server).await;
    // The snapshot is older than the tree, and the creation of the tree holds up no other transaction.
    first.check("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t", "2 SELECT 1").await;
    second.check("BEGIN; SELECT lo_from_bytea(1, 'old')", "1 SELECT 1").await;
    first.check("SELECT lo_from_bytea(2, 'own')", "2 SELECT 1").await;
    second.check("COMMIT", "COMMIT").await;
    first.check("SELECT oid FROM pg_largeobject_metadata", "2 SELECT 1").await;
    first.check("COMMIT", "COMMIT").await;
    let read = |descriptor: u8| format!("SELECT encode(loread({descriptor}, 9), 'escape')");
    for (level, seen) in [("READ COMMITTED", "new"), ("REPEATABLE READ", "old")] {
        second.run("SELECT lo_put(1, 0, 'old')").await;
        let open = format!("BEGIN ISOLATION LEVEL {level}; SELECT lo_open(1, 262144); SELECT lo_open(1, 131072)");
        first.check(&open, "0 1 SELECT 1").await;
        second.run("SELECT lo_put(1, 0, 'new')").await;
        first.check(&read(0), "old SELECT 1").await;
        first.check(&read(1), "new SELECT 1").await;
        first.check("SELECT encode(lo_get(1), 'escape')", &format!("{seen} SELECT 1")).await;
        first.check("SELECT lowrite(1, 'er'); COMMIT", "2 COMMIT").await;
        second.check("SELECT encode(lo_get(1), 'escape')", "newer SELECT 1").await;
        second.check("SELECT lo_truncate(lo_open(1, 131072), 0)", "0 SELECT 1").await;
    }
    first.check("SELECT count(*) FROM alluvium_check()", "0 SELECT 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_of_an_object_and_drop_role_wait() {
    let (server, mut first, _temporary) = start().await;
    let mut second = Client::connect(&server).await;
    second.check("CREATE ROLE owner; SELECT lo_create(1); SET lock_timeout = 1", "1 SET").await;
    first.run("BEGIN; SELECT lo_put(1, 0, 'a'); SET ROLE owner; SELECT lo_create(2)").await;
    for waiting in ["SELECT lo_put(1, 1, 'b')", "SELECT lo_unlink(1)", "SELECT lo_create(2)", "DROP ROLE owner"] {
        second.send_only(waiting).await;
        assert_eq!(second.answer().await, "55P03", "{waiting}");
    }
    second.check("ALTER ROLE owner LOGIN; SELECT length(lo_get(1))", "0 SELECT 1").await;
    first.check("COMMIT", "COMMIT").await;
    second.check("DROP ROLE owner", "2BP01").await;
}
