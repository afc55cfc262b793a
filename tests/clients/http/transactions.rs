//! A request is one transaction of a session of its own.

use super::client::{request, single};
use super::{APP, Server, wait_for_sleepers};

#[test]
fn a_request_is_atomic_and_leaves_nothing_behind() {
    let server = Server::start("");
    // Each session must have ended before its answer leaves.
    server.admin("ALTER ROLE app CONNECTION LIMIT 1");
    server.admin("CREATE TABLE child (n int REFERENCES t DEFERRABLE INITIALLY DEFERRED); GRANT ALL ON child TO app");
    let mut client = server.client();
    for (sql, outcome) in [
        ("INSERT INTO t VALUES (1) RETURNING n", "1"),
        ("INSERT INTO child VALUES (9) RETURNING n", "400 23503"),
        ("DELETE FROM t; SELECT 1", "400 42601"),
        ("BEGIN", "400 0A000"),
        ("COPY t FROM STDIN", "400 0A000"),
        ("COPY (DELETE FROM t RETURNING n) TO STDOUT", "400 0A000"),
        ("SET application_name = 'left'", "ok"),
        ("SHOW application_name", ""),
        ("CREATE TEMP TABLE own ()", "ok"),
        ("TABLE own", "400 42P01"),
        ("VACUUM t", "ok"),
        ("", "ok"),
        ("SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(600)", "400 57P01"),
    ] {
        assert_eq!(client.run(APP, sql), outcome, "{sql}");
    }
    for (queries, outcome) in [
        (&["DELETE FROM t", "SELECT 1 / 0"][..], "400 22012"),
        (&["DELETE FROM t", "INSERT INTO child VALUES (9)"], "400 23503"),
        (&["DELETE FROM t", "COPY t FROM STDIN"], "400 0A000"),
        (&["ROLLBACK", "DELETE FROM t"], "400 2D000"),
        (&["SET client_encoding = 'LATIN1'", "DELETE FROM t"], "400 0A000"),
        (&["SAVEPOINT s", "DELETE FROM t", "ROLLBACK TO s", "INSERT INTO t VALUES (2)"], "ok"),
        (&["BEGIN", "INSERT INTO t VALUES (3)", "COMMIT"], "ok"),
        (&[], "ok"),
    ] {
        assert_eq!(client.batch("", queries).outcome(), outcome, "{queries:?}");
    }
    assert_eq!(client.batch("Neon-Batch-Read-Only: true\r\n", &["DELETE FROM t"]).outcome(), "400 25006");
    assert_eq!(server.admin("SELECT array_agg(n ORDER BY n) FROM t"), "{1,2,3}");
}

#[test]
fn a_client_that_leaves_cancels_its_statement() {
    let server = Server::start("");
    // The HTTP server does not read on while a further request waits in its buffer.
    for pipelined in ["", "POST /sql"] {
        let mut client = server.client();
        client.send(request(APP, "", &single("INSERT INTO t VALUES (1) RETURNING pg_sleep(600)")) + pipelined);
        wait_for_sleepers(server.program.address, 1);
        drop(client);
        wait_for_sleepers(server.program.address, 0);
    }
    assert_eq!(server.admin("SELECT count(*) FROM t"), "0");
}
