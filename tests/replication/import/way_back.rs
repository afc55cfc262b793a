//! Writes after the cutover that the source could not hold or apply.

use super::Move;
use crate::replication::run;

/// Index entries on both sides of the limit, with and without compression. The messages have their sizes.
const LONG_ENTRIES: &str = "SET client_encoding = UTF8;
    SELECT outcome(format(statement, noise(length, period))) FROM
        unnest(ARRAY[2688, 2689, 3500, 8000]) length, unnest(ARRAY[5, 70, 80, 1000]) period, unnest(ARRAY[
            'INSERT INTO maße VALUES (1, %L)',
            'INSERT INTO maße VALUES (1); UPDATE maße SET tags = ARRAY[%L, ''four''] WHERE id = 1',
            'INSERT INTO maße (id, tags) VALUES (-1, ARRAY[%L, ''four''])']) statement
    ORDER BY length, period, length(statement)";

#[test]
fn a_write_is_refused_or_reaches_the_source() {
    let import = Move::new("postgres", "app");
    run(import.source, include_str!("way_back.sql"));
    let from = format!("postgres://postgres@{}/old", import.source);
    let ctl = |arguments: &[&str]| import.ctl(&[arguments, &["--from", from.as_str()]].concat());
    let at_source = |script: &str| run(import.source, &format!("\\connect old\nSET client_encoding = UTF8; {script}"));
    let outcomes = at_source(LONG_ENTRIES);
    assert!(outcomes.contains("accepted") && outcomes.contains("index row size 2712"), "{outcomes}");
    ctl(&["--unkeyed", "full"]);
    ctl(&["cutover", "--keep-source-current"]);

    assert_eq!(import.at_target(LONG_ENTRIES), outcomes);
    for (statement, expected) in [
        ("INSERT INTO maße VALUES (1, '5 €')", "has no equivalent"),
        ("INSERT INTO maße (id, tags) VALUES (1, '{€}')", "has no equivalent"),
        (r#"UPDATE events SET body = '"€"'"#, "has no equivalent"),
        ("UPDATE maße SET art = 'groß'", "value for domain code"),
    ] {
        let outcome = import.at_target(&format!("SELECT outcome($${statement}$$)"));
        assert!(outcome.contains(expected), "{statement}: {outcome}");
    }
    // The first row stops the source's subscription, although it no longer exists.
    import.at_target("INSERT INTO odd VALUES (-1); UPDATE odd SET id = 1; UPDATE events SET body = '2'");
    import.at_target("INSERT INTO maße VALUES (1, 'Öl', 'groß')");
    ctl(&["unstream", "odd"]);
    assert_eq!(at_source("SELECT größe, art FROM maße WHERE id = 1"), "Öl|groß");
    ctl(&["rollback"]);
    assert_eq!(at_source("SELECT * FROM odd, events"), "1|2");
    assert_eq!(import.at_target("SELECT count(*) FROM pg_publication"), "0");
}

#[test]
fn the_subscription_ignores_the_role_that_is_stored_with_the_database() {
    let import = Move::new("postgres", "app");
    import.ctl(&super::START);
    import.ctl(&super::CUTOVER);
    run(import.source, "SET default_transaction_read_only = off; ALTER DATABASE postgres SET role = shop");
    // A worker begins with the settings of a new session of the subscription's owner.
    assert_eq!(run(import.source, "SELECT current_user"), "postgres");
}

#[test]
fn a_stored_session_user_has_no_effect_on_either_side() {
    let import = Move::new("postgres", "app");
    run(import.source, "ALTER DATABASE postgres SET session_authorization = shop");
    import.ctl(&super::START);
    import.ctl(&super::CUTOVER);
    assert_eq!(import.at_target("SELECT session_user"), "postgres");
}

#[test]
fn the_way_back_does_not_replace_the_stored_role_of_the_importing_role() {
    let import = Move::new("postgres", "app");
    import.ctl(&super::START);
    run(import.source, "ALTER ROLE postgres IN DATABASE postgres SET role = shop");
    import.fails(&super::CUTOVER, &["has a stored value of `role`"]);
    assert_eq!(run(import.source, "SELECT current_user"), "shop");
}
