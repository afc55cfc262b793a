//! The parts of an import that need no server: the division of a dump, and the lines about progress.

use std::time::{Duration, Instant};

use alluvium_import::testing::{Meter, rows, split};

#[test]
fn a_script_is_divided_only_outside_quotes() {
    let header = "-- Name: it's; Type: FUNCTION; Schema: s; Owner: o\n";
    for quote in ["'", "\"", "$$", "$_X$"] {
        let quoted = header.replace('\'', "");
        let sql = format!("SELECT $1, 'é''', {quote}$_$\n\n{quoted}\\x{quote};\n");
        let script = format!("SET a = 1;\n{header}--\n{sql}SET default_tablespace = '';\n{header}\\unrestrict k\n");
        let found = split(&script).unwrap();
        let found: Vec<_> = found.iter().map(|found| (found.label.as_str(), found.sql.as_str())).collect();
        assert_eq!(found, [("FUNCTION s.it's", sql.as_str()), ("(2) FUNCTION s.it's", "")]);
        assert!(split(&format!("{header}SELECT {quote}\n")).is_none());
    }
}

#[test]
fn a_name_cannot_pass_for_an_owner() {
    let owner =
        |rest: &str| split(&format!("-- Name: t; Type: TABLE; {rest}\n")).map(|mut found| found.remove(0).owner);
    assert_eq!(owner("Schema: s; Owner: o "), Some(Some("o ".to_owned())));
    assert_eq!(owner("Schema: -; Owner: -"), Some(None));
    assert_eq!(owner("Schema: s; Owner: o; Type: T; Schema: s; Owner: postgres"), None);
}

#[test]
fn the_rate_counts_from_the_first_sample() {
    let mut meter = Meter::new(rows);
    let begun = Instant::now();
    let mut at = |seconds, done| meter.sample(done, 1000, begun + Duration::from_secs(seconds)).unwrap_or_default();
    assert_eq!(at(0, 100), "");
    assert_eq!(at(2, 100), "100 rows of 1000 rows, 0 rows/s");
    assert_eq!(at(3, 110), "");
    assert_eq!(at(10, 200), "200 rows of 1000 rows, 10 rows/s, about 1m 20s left");
    assert_eq!(at(20, 1100), "1100 rows of 1100 rows, 50 rows/s");
}
