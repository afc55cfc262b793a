//! `--follow-ddl`: schema changes on the way in and on the way back.

use super::{BYPASS, CUTOVER, Move, run};

#[test]
fn schema_changes_follow_the_writes_there_and_back() {
    let moving = Move::new("postgres", "moved");
    let before = moving.source_definitions();
    // This makes every version apply rows as the subscription's owner.
    run(moving.source, "CREATE TABLE forced (id int PRIMARY KEY)");
    run(moving.source, "ALTER TABLE forced ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY");
    moving.fails(
        &["--follow-ddl", "--unkeyed", "copy"],
        &["--follow-ddl publishes all tables", "run code as a superuser"],
    );
    run(moving.source, "DROP TABLE forced");
    moving.ctl(&["--follow-ddl", "--unkeyed", "full"]);
    run(
        moving.source,
        "CREATE TABLE there (id serial PRIMARY KEY); INSERT INTO there DEFAULT VALUES; ALTER TABLE there ADD a int DEFAULT 7",
    );
    run(
        moving.source,
        "CREATE TABLE loose (id int); CREATE TABLE keyed (id int); ALTER TABLE keyed ADD PRIMARY KEY (id)",
    );
    let identities = "SELECT relreplident FROM pg_class WHERE relname IN ('keyed', 'loose') ORDER BY relname";
    assert_eq!(run(moving.source, identities), "d\nf");
    // This makes every version apply rows as the subscription's owner.
    run(moving.source, "ALTER TABLE keyed ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY");
    moving.ctl(&["verify"]);
    run(moving.source, "INSERT INTO recent VALUES (-1)");
    run(moving.target, "CREATE ROLE clerk CREATEROLE");
    moving.fails(&CUTOVER[..2], &["--trust-role shop", "--trust-role clerk"]);
    run(moving.target, "DROP ROLE clerk");
    moving.ctl(&CUTOVER);
    moving.at_target("SET ROLE shop; CREATE SCHEMA brief; DROP SCHEMA brief");
    moving.at_target(
        "ALTER TABLE there ADD b text; INSERT INTO there (b) VALUES ('new'); CREATE TABLE back AS TABLE there",
    );
    // The way back stops here until the source has the role.
    moving.at_target("CREATE ROLE late; CREATE TABLE owned (id int PRIMARY KEY); ALTER TABLE owned OWNER TO late");
    moving.at_target("UPDATE recent SET id = -2 WHERE id = -1");
    moving.ctl(&["rollback"]);
    assert_eq!(run(moving.source, "SELECT id FROM recent WHERE id < 0"), "-2", "an unlogged table is copied back");
    run(moving.source, "DROP TABLE owned; DROP ROLE late");
    assert_eq!(run(moving.source, "SELECT count(*) FROM pg_roles WHERE rolsuper AND rolname ~ '^alluvium'"), "0");
    moving.ctl(&["abort"]);
    assert_eq!(run(moving.source, &format!("{identities}; DROP TABLE loose, keyed")), "d\nd");
    assert_eq!(run(moving.source, "TABLE back ORDER BY id; DROP TABLE there, back"), "1|7|\n2|7|new");
    assert_eq!(moving.source_definitions(), before);
}

#[test]
fn the_cutover_refuses_owners_and_privileges_that_the_stream_has_not_carried() {
    let moving = Move::new("postgres", "moved");
    run(
        moving.source,
        "CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE heir; CREATE VIEW public.wages AS SELECT 1 AS n; GRANT SELECT ON public.wages TO ann;
         CREATE FUNCTION public.pay() RETURNS int SECURITY DEFINER RETURN 1; ALTER FUNCTION public.pay OWNER TO bob;
         CREATE COLLATION public.plain FROM \"C\"; ALTER COLLATION public.plain OWNER TO bob;
         ALTER DEFAULT PRIVILEGES FOR ROLE heir GRANT SELECT ON TABLES TO ann",
    );
    moving.ctl(&["--follow-ddl", "--unkeyed", "full"]);
    run(moving.source, "REASSIGN OWNED BY bob TO heir; DROP ROLE bob; ALTER ROLE ann RENAME TO bob; CREATE ROLE ann");
    moving.fails(
        &["cutover"],
        &[
            "ROUTINE pay() belongs to bob only at the target",
            "VIEW wages grants SELECT to ann only at the target",
            "COLLATION plain belongs to bob only at the target",
            "each future TABLE of heir grants SELECT to ann only at the target",
        ],
    );
    moving.at_target(&format!(
        "{BYPASS} REASSIGN OWNED BY bob TO heir; REVOKE ALL ON public.wages FROM ann; GRANT SELECT ON public.wages TO bob;
         ALTER DEFAULT PRIVILEGES FOR ROLE heir REVOKE SELECT ON TABLES FROM ann;
         ALTER DEFAULT PRIVILEGES FOR ROLE heir GRANT SELECT ON TABLES TO bob"
    ));
    moving.ctl(&["verify"]);
    moving.ctl(&["cutover"]);
}

#[test]
fn default_privileges_do_not_reach_the_objects_that_capture_ddl() {
    let moving = Move::new("postgres", "moved");
    run(
        moving.source,
        "CREATE ROLE web; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO web; ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO web",
    );
    moving.ctl(&["--follow-ddl", "--unkeyed", "full"]);
    let rights = "SELECT has_table_privilege('web', 'alluvium.ddl', 'TRIGGER'), has_schema_privilege('web', 'alluvium', 'CREATE')";
    assert_eq!(run(moving.source, rights), "f|f");
}

#[test]
fn a_schema_change_before_the_default_privileges_exist_is_reported() {
    let moving = Move::new("postgres", "moved");
    run(moving.source, "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC");
    // At the target, the index takes long enough for the statement below.
    run(
        moving.source,
        "CREATE FUNCTION public.slow(a int) RETURNS int IMMUTABLE RETURN a + length(pg_sleep(8 * (current_database() = 'moved')::int)::text);
         CREATE TABLE public.one (id int PRIMARY KEY); CREATE INDEX ON public.one (public.slow(id)); INSERT INTO public.one VALUES (1)",
    );
    let mut command = moving.run_until(&["--follow-ddl", "--unkeyed", "full"], "building indexes");
    run(moving.source, "CREATE FUNCTION public.danger() RETURNS int SECURITY DEFINER RETURN 1");
    assert!(!command.wait().expect("it ends").success());
    moving.fails(&["--follow-ddl", "--unkeyed", "full"], &["created: ACL public.FUNCTION danger()"]);
}
