//! `alluvium.ddl_owner`: a superuser's DDL on behalf of another role.

use super::{connect, connect_as, query, rows_and_tag, server_with_clock};
use crate::Session;

#[track_caller]
fn run(session: &mut Session, text: &str) {
    rows_and_tag(session, text).unwrap_or_else(|error| panic!("{text}: {error}"));
}

/// A session that runs DDL for `app`, which has no privileges. The function `probe()` runs the statement in the setting `app.probe`.
fn restoring() -> Session {
    let mut session = connect(&server_with_clock(std::sync::Arc::new(|| 0)));
    let setup = "CREATE ROLE app LOGIN; CREATE TABLE existing (a int); INSERT INTO existing VALUES (1);
        CREATE FUNCTION probe() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN EXECUTE current_setting('app.probe'); RETURN true; END $$;
        SET alluvium.ddl_owner = app";
    run(&mut session, setup);
    session
}

#[test]
fn new_objects_belong_to_the_owner() {
    let session = &mut restoring();
    let objects = "CREATE SCHEMA s; CREATE TABLE s.t (id serial PRIMARY KEY, a int); CREATE VIEW s.v AS TABLE s.t;
        CREATE MATERIALIZED VIEW s.m AS TABLE s.v; CREATE TABLE s.copied AS TABLE s.t; CREATE SEQUENCE s.q;
        CREATE TYPE s.e AS ENUM ('a'); CREATE TYPE s.c AS (a int); CREATE DOMAIN s.d AS int; CREATE TYPE s.r AS RANGE (subtype = int);
        CREATE FUNCTION s.f(int, int) RETURNS int RETURN 1; CREATE OPERATOR s.+ (function = s.f, leftarg = int, rightarg = int);
        CREATE AGGREGATE s.g(int) (sfunc = s.f, stype = int); CREATE STATISTICS s.x ON id, a FROM s.t;
        CREATE COLLATION s.l FROM \"C\"; CREATE TEXT SEARCH CONFIGURATION s.n (COPY = simple)";
    run(session, objects);
    // The constructors of a range type belong to the first superuser, as in PostgreSQL.
    let owners = "SELECT DISTINCT owner::regrole FROM (
        SELECT oid, nspowner FROM pg_namespace UNION SELECT relnamespace, relowner FROM pg_class
        UNION SELECT typnamespace, typowner FROM pg_type UNION SELECT pronamespace, proowner FROM pg_proc WHERE proname !~ '^r'
        UNION SELECT oprnamespace, oprowner FROM pg_operator UNION SELECT stxnamespace, stxowner FROM pg_statistic_ext
        UNION SELECT collnamespace, collowner FROM pg_collation UNION SELECT cfgnamespace, cfgowner FROM pg_ts_config
        ) objects (schema, owner) WHERE schema = 's'::regnamespace";
    assert_eq!(query(session, owners), "app SELECT 1");
}

#[test]
fn functions_get_only_the_rights_of_the_owner() {
    let session = &mut restoring();
    let mut probe = |caller: &str, statement: &str| {
        run(session, &format!("SET app.probe = $${statement}$$"));
        let outcome = rows_and_tag(session, &format!("BEGIN; {caller}"));
        run(session, "ROLLBACK");
        outcome.map(drop).map_err(|error| error.code().to_owned())
    };
    let check = "ALTER TABLE existing ADD CHECK (probe())";
    let fill = "CREATE TABLE probed AS SELECT probe()";
    for caller in [check, fill] {
        assert_eq!(probe(caller, "SELECT 1 / (current_user = 'app')::int"), Ok(()), "{caller}");
        for escape in ["RESET ROLE", "SET SESSION AUTHORIZATION postgres", "RESET alluvium.ddl_owner"] {
            assert_eq!(probe(caller, escape).unwrap_err(), "42501", "{caller}: {escape}");
        }
    }
    // The function of a check can run no DDL at all.
    for escape in ["ALTER ROLE app SUPERUSER", "CREATE TABLE public.planted ()", "CREATE TEMP TABLE planted ()"] {
        assert_eq!(probe(check, escape).unwrap_err(), "0A000", "{escape}");
        assert_eq!(probe(fill, escape).unwrap_err(), "42501", "{escape}");
    }
}

#[test]
fn a_domain_is_not_checked_with_more_rights_than_its_owner_has() {
    let session = &mut restoring();
    let setup = "CREATE DOMAIN d AS int CHECK (probe()); CREATE TYPE c AS (x d); CREATE TYPE r AS RANGE (subtype = d);
        RESET alluvium.ddl_owner; CREATE ROLE other; CREATE DOMAIN above AS d; CREATE TYPE outside AS (x above);
        CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE trusted AS (x positive);
        CREATE FUNCTION first(d, int) RETURNS d RETURN $1; CREATE FUNCTION made() RETURNS d LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
        SET app.probe = 'SELECT 1 / 0'";
    run(session, setup);
    let mut outcome = |owner: &str, statement: &str| {
        let outcome = rows_and_tag(session, &format!("BEGIN; SET alluvium.ddl_owner = {owner}; {statement}"));
        run(session, "ROLLBACK");
        outcome.map(drop).map_err(|error| error.code().to_owned())
    };
    for statement in [
        "CREATE VIEW v AS SELECT '(1)'::c",
        "CREATE VIEW v AS SELECT '(1)'::outside",
        "CREATE VIEW v AS SELECT '[1,2)'::r",
        "CREATE TABLE t (a c DEFAULT '(1)')",
        "CREATE POLICY p ON existing USING (('(1)'::c).x = a)",
        "CREATE FUNCTION f(c DEFAULT '(1)') RETURNS int RETURN 1",
        "CREATE FUNCTION f() RETURNS c BEGIN ATOMIC SELECT '(1)'::c; END",
        "CREATE AGGREGATE g(int) (sfunc = first, stype = d, initcond = '1')",
        "ALTER TABLE existing ADD CHECK (a::d > 0)",
    ] {
        assert_eq!(outcome("postgres", statement), Ok(()), "{statement}");
        assert_eq!(outcome("other", statement), Ok(()), "{statement}");
        assert_eq!(outcome("app", statement).unwrap_err(), "22012", "{statement}");
    }
    assert_eq!(outcome("app", "CREATE VIEW v AS SELECT '(0)'::trusted").unwrap_err(), "23514");
    let in_routine = outcome("other", "ALTER TABLE existing ADD CHECK (made() > 0)");
    assert_eq!(in_routine.unwrap_err(), "22012", "a routine must not get past a domain");
}

#[test]
fn only_a_superuser_acts_for_an_owner() {
    let session = &mut restoring();
    let ordinary = &mut connect_as(&session.context.server, "app");
    assert_eq!(query(ordinary, "SET alluvium.ddl_owner = postgres"), "42501");
    assert_eq!(query(session, "SET alluvium.ddl_owner = nobody; CREATE TABLE t ()"), "42704");
    run(session, "GRANT CREATE ON SCHEMA public TO app; SET alluvium.ddl_owner = postgres; SET ROLE app");
    let owner = "CREATE TABLE t (); SELECT relowner::regrole FROM pg_class WHERE relname = 't'";
    assert_eq!(query(session, owner), "app SELECT 1");
}
