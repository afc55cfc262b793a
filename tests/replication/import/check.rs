//! The check, the verification, changes of the schema, and the abort.

use super::{BYPASS, Move, START};
use crate::harness::PASSWORD;
use crate::replication::{connection_string, run};

const DATABASES: &str = "SELECT datname FROM pg_database WHERE datname !~ '^(postgres|template.)$'";

#[test]
fn the_check_lists_every_obstacle_and_changes_nothing() {
    let mut import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE TABLE places (id int PRIMARY KEY, spot regcollation); CREATE INDEX spatial ON customers ((id::oid::regcollation));
         CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); SELECT lo_create(0);
         CREATE TABLE derived (a int, b int GENERATED ALWAYS AS (a) STORED PRIMARY KEY);
         CREATE TABLE tagged (id text PRIMARY KEY, tags text[]); CREATE INDEX ON tagged USING gin (tags);
         INSERT INTO tagged VALUES (repeat('x', 2600)); ALTER TABLE orders_0 ENABLE ALWAYS TRIGGER record;
         CREATE TABLE stays (id int PRIMARY KEY, during daterange); CREATE INDEX coarse ON stays USING brin (during);
         CREATE TYPE words AS RANGE (subtype = text); CREATE TABLE volumes (id int PRIMARY KEY, covers words);
         CREATE INDEX by_words ON volumes USING gist (covers);
         SET password_encryption = md5; CREATE ROLE legacy LOGIN PASSWORD 'x' IN ROLE shop;
         CREATE FUNCTION valid(int) RETURNS bool LANGUAGE sql AS 'SELECT true'; ALTER TABLE deferred ADD CHECK (valid(id));
         CREATE DOMAIN amount AS int; ALTER DOMAIN amount ADD CHECK (VALUE > 0) NOT VALID;
         ALTER TABLE customers FORCE ROW LEVEL SECURITY",
    );
    run(import.target, "CREATE ROLE readers SUPERUSER");
    let before = import.source_definitions();
    let findings = [
        r#"error: "public"."audit": has no replica identity"#,
        r#"error: "public"."deferred": has no replica identity"#,
        "error: TRIGGER public.orders_0 record",
        "error: max_replication_slots",
        "error: route to the source",
        "unsupported: TABLE public.places",
        "unsupported: INDEX public.spatial",
        "warning: large objects",
        r#"warning: "public"."recent": is unlogged"#,
        r#"warning: "public"."derived": would have a generated column"#,
        r#"warning: "public"."tagged": has primary keys that may be too long"#,
        "warning: INDEX public.coarse: will not be searched by these operators of range_inclusion_ops: << &< &&",
        "warning: INDEX public.by_words: will not be searched by these operators of range_ops: << &< &&",
        "warning: DOMAIN public.amount",
        "warning: FUNCTION public.valid(integer)",
        "warning: ROLE readers: is a superuser only at the target",
        "warning: PASSWORD of legacy: is an MD5 hash",
    ];
    let text = import.fails(&["--check", "--jobs", "16", "--source-route", "port=1"], &findings);
    assert!(!text.contains("by_customer"), "{text}");
    import.fails(&["status", "--from", &connection_string(import.source)], &["could see the password"]);
    import.role = "legacy";
    let rights = ["error: replication connection", r#""customers": has policies"#, r#""places": must be readable"#];
    import.fails(&START, &rights);
    assert_eq!(import.source_definitions(), before);
    assert_eq!(run(import.target, &format!("{DATABASES}; SELECT to_regrole('shop') IS NULL")), "t");

    import.role = "postgres";
    run(import.target, "CREATE DATABASE app TEMPLATE template0 LOCALE 'en_US.UTF-8'");
    import.fails(&["--check"], &["unsupported: locale", "add --skip 'locale'"]);
    import.role = "legacy";

    run(import.target, "CREATE ROLE intruder; CREATE DATABASE alluvium_import OWNER intruder");
    import.fails(&["status"], &["must belong to a superuser"]);
}

#[test]
fn verify_names_rows_and_abort_leaves_nothing() {
    let import = Move::new("postgres", "app");
    run(import.source, "CREATE TABLE places (spot regcollation); INSERT INTO places VALUES ('ucs_basic')");
    let before = import.source_definitions();
    import.fails(&["--unkeyed", "full", "--skip-unsupported"], &["add --skip 'TABLE public.places'"]);
    import.fails(&["--unkeyed", "full", "--skip", "TABLE public.palaces"], &["no object has this label"]);
    import.ctl(&["--unkeyed", "full", "--skip", "TABLE public.places"]);
    assert!(import.ctl(&["verify"]).contains("All 3005 rows of 5 tables are equal"));
    let state = run(import.target, "\\connect alluvium_import\nTABLE imports");
    assert!(state.contains("|following|") && !state.contains(PASSWORD) && !state.contains("SCRAM"), "{state}");

    import.at_target(&format!(
        r#"{BYPASS} UPDATE customers SET moods = NULL WHERE id = 1234; DELETE FROM customers WHERE id = 77;
           INSERT INTO audit SELECT generate_series(100, 200); INSERT INTO "it's ""odd""" VALUES ('x', 2)"#
    ));
    let rows = [
        r#""customers": row ("id")=(1234) differs"#,
        "=(77) is missing at the target",
        "=(x,2.00) is only at the target",
    ];
    let text = import.fails(&["verify"], &rows);
    assert_eq!((text.matches("\"customers\"").count(), text.matches("\"audit\"").count()), (2, 10), "{text}");
    assert!(import.status()["verified_at"].is_null());

    let elsewhere = format!("postgres://postgres@{}/template1", import.source);
    import.fails(&["abort", "--from", &elsewhere], &["is not the source of this import"]);
    import.ctl(&["abort"]);
    assert_eq!(import.source_definitions(), before);
    assert_eq!(run(import.target, DATABASES), "alluvium_import");
    import.fails(&["status"], &["there is no import"]);
}

#[test]
fn definitions_run_code_only_as_their_owners() {
    let import = Move::new("postgres", "app");
    // The owner `keeper` can create nothing. At the target, the function fails every statement that runs it as another role.
    run(
        import.source,
        "CREATE ROLE keeper; CREATE SCHEMA kept; GRANT USAGE ON SCHEMA kept TO keeper; CREATE SCHEMA closed;
         CREATE FUNCTION kept.guard(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
             IF version() ~ 'Alluvium' AND current_user <> 'keeper' THEN
                 PERFORM nextval('kept.alarms'); RAISE 'runs as %', current_user;
             END IF;
             RETURN kept.yes();
         END $$;
         CREATE FUNCTION kept.yes() RETURNS bool LANGUAGE sql AS 'SELECT true'; CREATE DOMAIN kept.d AS int CHECK (kept.yes());
         ALTER DOMAIN kept.d ADD CHECK (kept.guard(VALUE)); CREATE TYPE kept.c AS (x kept.d);
         CREATE TABLE kept.t (id int PRIMARY KEY, c kept.c DEFAULT '(1)'); INSERT INTO kept.t VALUES (1, NULL);
         CREATE POLICY p ON kept.t USING (c = '(2)'::kept.c); CREATE VIEW kept.v AS SELECT '(3)'::kept.c AS c;
         CREATE SEQUENCE kept.alarms; CREATE STATISTICS kept.s ON (id + ('(4)'::kept.c).x), (kept.guard(id)) FROM kept.t;
         ALTER STATISTICS kept.s OWNER TO keeper;
         CREATE VIEW closed.of_superuser AS SELECT '(5)'::kept.c AS c;
         CREATE TABLE closed.with_default (id int PRIMARY KEY DEFAULT ('(6)'::kept.c).x);
         CREATE TABLE closed.numbered (id serial PRIMARY KEY, customer int REFERENCES customers);
         ALTER TABLE kept.t OWNER TO keeper; ALTER VIEW kept.v OWNER TO keeper; ALTER TABLE closed.numbered OWNER TO keeper;
         ALTER DOMAIN kept.d OWNER TO keeper; ALTER TYPE kept.c OWNER TO keeper; ALTER FUNCTION kept.guard OWNER TO keeper",
    );
    run(import.target, "CREATE ROLE keeper SUPERUSER");
    import.fails(&START, &["error: ROLE keeper: owns objects, and is a superuser only at the target"]);
    run(import.target, "DROP ROLE keeper");
    import.ctl(&START);
    let owners = "SELECT relname, relowner::regrole FROM pg_class
        WHERE relnamespace IN ('kept'::regnamespace, 'closed'::regnamespace) AND relkind <> 'c' ORDER BY relname COLLATE \"C\"";
    assert_eq!(import.at_target(owners), run(import.source, owners));
    let analyzed = "SELECT is_called, (SELECT reltuples FROM pg_class WHERE oid = 'kept.t'::regclass) FROM kept.alarms";
    assert_eq!(import.at_target(analyzed), "f|1");
}

#[test]
fn code_that_rows_would_run_with_the_rights_of_another_role_is_refused() {
    let import = Move::new("postgres", "app");
    // Each role owns the function of its name, and one kind of definition of another role uses it.
    let refused = [
        "by_body",
        "by_cast",
        "by_check",
        "by_domain",
        "by_generated",
        "by_index",
        "by_operator",
        "by_overload",
        "by_policy",
        "by_view",
    ];
    for role in refused.iter().chain(&["by_default", "by_event"]) {
        let function = format!("FUNCTION {role}(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'");
        run(import.source, &format!("CREATE ROLE {role}; CREATE {function}; ALTER FUNCTION {role} OWNER TO {role}"));
    }
    run(
        import.source,
        "CREATE DOMAIN checked AS int CHECK (VALUE > 0); ALTER DOMAIN checked OWNER TO by_domain; CREATE TYPE pair AS (x checked[]);
         CREATE FUNCTION calls(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN public.By_Body($1); END'
             SET search_path = '';
         CREATE FUNCTION general(anyelement) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
         CREATE TYPE label AS ENUM ('a'); CREATE FUNCTION to_text(label) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'cast'; END $$;
         ALTER FUNCTION to_text OWNER TO by_cast; CREATE CAST (label AS text) WITH FUNCTION to_text;
         CREATE TABLE uses (
             id int PRIMARY KEY DEFAULT by_default(1), p pair, l label, g int GENERATED ALWAYS AS (by_generated(id)) STORED,
             CHECK (calls(id) = general(id)));
         INSERT INTO uses (p) VALUES ('({1})'); CREATE INDEX ON uses (by_index(id));
         ALTER FUNCTION by_overload RENAME TO general;
         CREATE TABLE of_shop (id int PRIMARY KEY CHECK (by_check(id) > 0)); ALTER TABLE of_shop OWNER TO shop;
         CREATE VIEW seen AS SELECT 1 AS a; ALTER VIEW seen OWNER TO by_view; CREATE MATERIALIZED VIEW kept AS TABLE seen;
         CREATE TABLE guarded (id int PRIMARY KEY); ALTER TABLE guarded ENABLE ROW LEVEL SECURITY; GRANT SELECT ON guarded TO shop;
         CREATE POLICY positive ON guarded USING (by_policy(id) > 0);
         CREATE MATERIALIZED VIEW of_guarded AS TABLE guarded; ALTER MATERIALIZED VIEW of_guarded OWNER TO shop;
         CREATE FUNCTION alike(varchar, varchar) RETURNS bool RETURN true;
         CREATE OPERATOR ~~ (LEFTARG = varchar, RIGHTARG = varchar, FUNCTION = alike); ALTER OPERATOR ~~ (varchar, varchar) OWNER TO by_operator;
         CREATE TYPE wrapped AS (a int); CREATE TABLE long_keys (id wrapped PRIMARY KEY, terms int[]);
         CREATE INDEX ON long_keys USING gin (terms); INSERT INTO long_keys VALUES ('(1)', '{}');
         CREATE FUNCTION unwrap(wrapped) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'cast'; END $$;
         CREATE CAST (wrapped AS text) WITH FUNCTION unwrap;
         CREATE FUNCTION on_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN ASSERT version() !~ 'Alluvium'; END $$;
         ALTER FUNCTION on_ddl OWNER TO by_event;
         CREATE EVENT TRIGGER on_ddl ON ddl_command_start EXECUTE FUNCTION on_ddl(); ALTER EVENT TRIGGER on_ddl ENABLE ALWAYS",
    );
    let expected = [
        "ROLE by_domain: owns type public.checked, which can run code as postgres",
        "ROLE by_check: owns function public.by_check(integer), which can run code as shop",
    ];
    let printed = import.fails(&START, &expected);
    let errors = printed.lines().filter_map(|line| line.strip_prefix("error: ROLE ")?.split(':').next());
    // A role has one error for each role as which its code can run.
    let mut errors = Vec::from_iter(errors);
    errors.dedup();
    assert_eq!(errors, refused, "{printed}");
    assert_eq!(run(import.target, "SELECT count(*) FROM pg_database WHERE datname = 'app'"), "0");

    let trusted = refused.map(|role| ["--trust-role", role]).concat();
    import.ctl(&[&START[..], &trusted].concat());
    assert_eq!(import.at_target("SELECT id, p, g FROM uses"), "1|({1})|1");
}
