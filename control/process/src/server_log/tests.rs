//! The lines of the log in PostgreSQL's format.

use super::postgres::{DEFAULT_PREFIX, Entry, Fields, Format};

fn lines(prefix: &str, message: &str, fields: &[(&'static str, &str)]) -> String {
    assert!(Format::new(prefix).is_ok(), "{prefix}");
    let session = Fields(fields.iter().map(|(name, value)| (*name, (*value).to_owned())).collect());
    Entry { session, ..Entry::new("ERROR", message) }.lines(prefix, 1_002_000)
}

#[test]
fn a_prefix_has_the_escapes_of_postgres() {
    let session = [("pid", "26"), ("user", "app"), ("client", "[::1]:5"), ("started_us", "0"), ("sqlstate", "22012")];
    for (prefix, expected) in [
        (DEFAULT_PREFIX, "2000-01-01 00:00:01.002 UTC [26] app@[unknown] "),
        ("%t %s %n ", "2000-01-01 00:00:01 UTC 2000-01-01 00:00:00 UTC 946684801.002 "),
        ("%h %r %c %e %% ", "::1 ::1(5) 386d4380.1a 22012 % "),
    ] {
        assert_eq!(lines(prefix, "no", &session), format!("{expected}ERROR:  no\n"));
    }
    assert_eq!(lines("[%p] %q%u@%d ", "no", &[]), "[0] ERROR:  no\n");
    assert!(["%", "%z", "%-10u"].iter().all(|prefix| Format::new(prefix).is_err()));
}

#[test]
fn a_client_cannot_forge_a_line() {
    let fields = [("text", "a\r\nb"), ("user", "x LOG:\n"), ("application", "a b,db=c"), ("hint", "\r\x1b\u{2028}")];
    assert_eq!(
        lines("%u %a ", "one\ntwo", &fields),
        "x_LOG__ a b_db_c ERROR:  one\n\ttwo\n\
         x_LOG__ a b_db_c HINT:  \\r\\u{1b}\\u{2028}\n\
         x_LOG__ a b_db_c STATEMENT:  a\n\tb\n"
    );
}
