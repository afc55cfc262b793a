//! The rows that a window keeps of its partition.

use super::{connect, query, server};

#[test]
fn a_window_keeps_only_the_rows_that_its_calls_can_read() {
    let mut session = connect(&server());
    let setup = "CREATE TABLE t (g int, n int, PRIMARY KEY (g, n));
        INSERT INTO t SELECT n / 3, n FROM generate_series(1, 12000) n; ANALYZE t; SET work_mem = '64kB'";
    assert_eq!(query(&mut session, setup), "SET");
    for (call, frame, fits) in [
        ("rank()", "", true),
        ("lag(n, 5)", "", true),
        ("lead(n, -2)", "", true),
        ("sum(n)", "", true),
        ("last_value(n)", "ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING", true),
        ("sum(n)", "ROWS BETWEEN 3 PRECEDING AND 2 FOLLOWING EXCLUDE TIES", true),
        ("first_value(n)", "GROUPS BETWEEN 4 PRECEDING AND 2 PRECEDING", true),
        ("min(n)", "RANGE 2 PRECEDING", true),
        ("lag(n, 2000)", "", false),
        ("lag(n, n - 1)", "", false),
    ] {
        let mut checksum = |other: &str, limit: i32| {
            let rows = format!("SELECT n, {call} OVER w v, {other} one FROM t WINDOW w AS (ORDER BY g {frame})");
            query(&mut session, &format!("SET temp_file_limit = {limit}; SELECT sum(n * v * one) FROM ({rows}) s"))
        };
        // With ntile the whole partition is kept.
        let expected = checksum("ntile(1) OVER w", -1);
        assert!(expected.ends_with("SELECT 1"), "{call} {frame}: {expected}");
        assert_eq!(checksum("1", if fits { 0 } else { -1 }), expected, "{call} {frame}");
    }
}
