//! The sorts of bulk loads and index builds share the server's memory with all other statements.

use super::{connect, query, server};

#[test]
fn loads_and_builds_spill_when_others_have_taken_the_memory() {
    let server = server();
    let mut session = connect(&server);
    let memory = &server.operator_memory;
    let fill = "INSERT INTO t SELECT -n, repeat('x', 400) FROM generate_series(1, 2000) n";
    for load in [
        format!("CREATE TABLE t (a int PRIMARY KEY, b text); {fill}"),
        format!("CREATE TABLE t (a int, b text); CREATE INDEX ON t (b); {fill}"),
        format!("CREATE TABLE t (a int, b text); {fill}; CREATE INDEX ON t (b)"),
    ] {
        for (limit_bytes, files, outcome) in [(1 << 30, 0, "2000 SELECT 1"), (0, 0, "53400"), (0, -1, "2000 SELECT 1")]
        {
            memory.set_limit(limit_bytes);
            let text = format!("BEGIN; SET temp_file_limit = {files}; {load}; SELECT count(*) FROM t");
            assert_eq!(query(&mut session, &text), outcome, "{text}");
            query(&mut session, "ROLLBACK");
            assert_eq!(memory.taken_bytes(), 0);
        }
    }
}
