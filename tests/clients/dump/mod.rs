//! pg_dump and pg_restore, unmodified: a schema with data goes from each server to each, and comes back as it was.
//! PostgreSQL 18 is the other server.

use std::net::SocketAddr;
use std::path::Path;

use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::tools::{client_program, psql_text, repository, succeeded};

/// Runs a PostgreSQL program, and returns its output.
fn run(program: &str, address: SocketAddr, arguments: &[&str]) -> String {
    let output = client_program(program, address).args(arguments).output().expect("the program starts");
    succeeded(&format!("{program} {}", arguments.join(" ")), output)
}

/// A dump without what differs between any two: comments, which name versions, and the keys of `\restrict`.
fn dump(address: SocketAddr, database: &str) -> String {
    let text = run("pg_dump", address, &["-d", database]);
    let kept = text.lines().filter(|line| !line.starts_with("--") && !line.starts_with('\\') || *line == "\\.");
    kept.filter(|line| !line.is_empty()).map(|line| line.to_owned() + "\n").collect()
}

fn create(address: SocketAddr, database: &str) {
    psql_text(address, &["-q"], &format!("CREATE DATABASE {database}"));
}

fn load(address: SocketAddr, database: &str, script: &str) {
    create(address, database);
    psql_text(address, &["-q", "-d", database], script);
}

#[track_caller]
fn assert_same(what: &str, found: &str, expected: &str) {
    let differs = found.lines().zip(expected.lines()).find(|(found, expected)| found != expected);
    assert!(found == expected, "{what}: first difference (found, expected) {differs:?}\n{found}");
}

#[test]
fn a_schema_travels_between_servers_and_comes_back_the_same() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(&temporary.path().join("data"));
    let postgres = Postgres::start();
    let servers = [("alluvium", program.address), ("postgresql", postgres.address)];
    let schema = std::fs::read_to_string(repository().join("tests/clients/dump/schema.sql")).expect("it is there");
    for (_, address) in &servers {
        psql_text(*address, &["-q"], "CREATE ROLE dump_readers; CREATE ROLE dump_clerk LOGIN IN ROLE dump_readers");
        load(*address, "origin", &schema);
    }
    for (from, source) in &servers {
        let original = dump(*source, "origin");
        assert!(original.contains("COPY app.customer"), "{original}");
        for (to, target) in &servers {
            let database = format!("from_{from}");
            load(*target, &database, &original);
            let copy = dump(*target, &database);
            if from == to {
                assert_same(&format!("{from} dumps its copy"), &copy, &original);
                continue;
            }
            let back = format!("back_from_{to}");
            load(*source, &back, &copy);
            let returned = dump(*source, &back);
            if *from == "postgresql" {
                assert_same("postgresql after alluvium", &returned, &original);
                continue;
            }
            // PostgreSQL writes expressions in its own way, which stays as it is once it has done so.
            let again = format!("again_from_{from}");
            load(*target, &again, &returned);
            assert_same("postgresql after alluvium, twice", &dump(*target, &again), &copy);
        }
    }
    every_call(program.address, temporary.path());
    program.stop();
}

#[test]
fn publications_subscriptions_and_event_triggers_are_shown_as_by_postgres() {
    const SCHEMA: &str = "
        SET client_min_messages = error;
        CREATE SCHEMA s;
        CREATE TABLE t (id int PRIMARY KEY, a int, b int);
        CREATE PUBLICATION listed FOR TABLE t (id, b) WHERE (id > 1) WITH (publish = 'insert');
        CREATE PUBLICATION by_schema FOR TABLES IN SCHEMA s;
        CREATE PUBLICATION whole FOR ALL TABLES WITH (publish_via_partition_root);
        COMMENT ON PUBLICATION whole IS 'everything';
        CREATE SUBSCRIPTION sub CONNECTION 'host=h' PUBLICATION p, q WITH (connect = false, disable_on_error);
        CREATE FUNCTION f() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
        CREATE EVENT TRIGGER e ON sql_drop WHEN TAG IN ('drop table', 'drop view') EXECUTE FUNCTION f();
        ALTER EVENT TRIGGER e ENABLE ALWAYS;";
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(&temporary.path().join("data"));
    let postgres = Postgres::start();
    let [found, expected] = [program.address, postgres.address].map(|address| {
        load(address, "origin", SCHEMA);
        dump(address, "origin") + &psql_text(address, &["-d", "origin"], "\\d t\n\\dRp+\n\\dRs+\n\\dy\n")
    });
    assert_same("the dump and the descriptions", &found, &expected);
    program.stop();
}

/// The other forms of the tools.
fn every_call(address: SocketAddr, directory: &Path) {
    let whole = dump(address, "origin");
    let data = run("pg_dump", address, &["-d", "origin", "-a"]);
    assert!(data.contains("COPY app.customer") && !data.contains("CREATE TABLE"), "{data}");
    let only_schema = run("pg_dump", address, &["-d", "origin", "-s"]);
    assert!(only_schema.contains("CREATE TABLE app.customer") && !only_schema.contains("COPY"), "{only_schema}");
    let table = run("pg_dump", address, &["-d", "origin", "-t", "app.orders"]);
    assert!(table.contains("CREATE TABLE app.orders") && !table.contains("CREATE TABLE app.line"), "{table}");
    let schema = run("pg_dump", address, &["-d", "origin", "-n", "app"]);
    assert!(schema.contains("CREATE SCHEMA app") && !schema.contains("CREATE TABLE public.plain"), "{schema}");
    let inserts = run("pg_dump", address, &["-d", "origin", "--inserts"]);
    assert!(inserts.contains("INSERT INTO public.plain VALUES (2, NULL);"), "{inserts}");

    let file = directory.join("custom").to_string_lossy().into_owned();
    run("pg_dump", address, &["-d", "origin", "-Fc", "-f", &file]);
    create(address, "custom");
    run("pg_restore", address, &["-d", "custom", &file]);
    assert_same("a custom archive", &dump(address, "custom"), &whole);
    let file = directory.join("tar").to_string_lossy().into_owned();
    run("pg_dump", address, &["-d", "origin", "-Ft", "--statistics", "-f", &file]);
    create(address, "tar");
    run("pg_restore", address, &["-d", "tar", &file]);
    assert_same("a tar archive with statistics", &dump(address, "tar"), &whole);
    // Two workers read the snapshot that a third session exports.
    let folder = directory.join("parallel").to_string_lossy().into_owned();
    run("pg_dump", address, &["-d", "origin", "-Fd", "-j2", "-f", &folder]);
    create(address, "parallel");
    run("pg_restore", address, &["-d", "parallel", "-j2", &folder]);
    assert_same("a directory of two workers", &dump(address, "parallel"), &whole);

    let roles = run("pg_dumpall", address, &["-g"]);
    assert!(roles.contains("GRANT dump_readers TO dump_clerk"), "{roles}");
    let all = run("pg_dumpall", address, &[]);
    assert!(all.contains("CREATE DATABASE origin") && all.contains("COPY app.customer"), "{all}");
}

#[test]
fn a_stored_extension_is_dumped_as_its_name_and_its_configuration() {
    const SCHEMA: &str = "
        SELECT alluvium_store_extension_file('kit.control', 'default_version = 1');
        SELECT alluvium_store_extension_file('kit--1.sql', $$
            CREATE TABLE setting (id int PRIMARY KEY); INSERT INTO setting VALUES (1); GRANT SELECT ON setting TO PUBLIC;
            SELECT pg_extension_config_dump('setting', 'WHERE id > 1') $$);
        CREATE EXTENSION kit; INSERT INTO setting VALUES (2); GRANT INSERT ON setting TO pg_monitor";
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(temporary.path());
    load(program.address, "origin", SCHEMA);
    let dumped = dump(program.address, "origin");
    assert!(!dumped.contains("CREATE TABLE") && !dumped.contains("GRANT SELECT"), "{dumped}");
    assert!(dumped.contains("GRANT INSERT"), "{dumped}");
    load(program.address, "restored", &dumped);
    assert_same("the restored database", &dump(program.address, "restored"), &dumped);
    assert_eq!(psql_text(program.address, &["-qAt", "-d", "restored"], "SELECT sum(id) FROM setting").trim(), "3");
    program.stop();
}

#[test]
fn shapes_and_their_indexes_come_back_the_same() {
    const MEANING: &str = "SELECT id FROM near ORDER BY id; SELECT * FROM alluvium_check()";
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(temporary.path());
    load(program.address, "origin", include_str!("shapes.sql"));
    let dumped = dump(program.address, "origin");
    assert!(dumped.contains("spot public.geometry(PointZ,4326)"), "{dumped}");
    assert!(!dumped.contains("spatial_ref_sys"), "{dumped}");
    load(program.address, "restored", &dumped);
    assert_same("the restored database", &dump(program.address, "restored"), &dumped);
    assert_eq!(psql_text(program.address, &["-qAt", "-d", "restored"], MEANING), "1\n2\n");
    program.stop();
}

#[test]
fn rights_and_constraints_of_newer_versions_keep_their_meaning() {
    const SCHEMA: &str = "
        CREATE ROLE admins; CREATE ROLE bob; CREATE ROLE carol; CREATE ROLE zed;
        GRANT zed TO bob WITH SET FALSE; GRANT admins TO carol WITH INHERIT FALSE, ADMIN TRUE; GRANT admins TO zed;
        GRANT admins TO zed GRANTED BY carol;
        GRANT SET ON PARAMETER log_statement TO bob WITH GRANT OPTION; GRANT ALL ON PARAMETER app.mode TO zed;
        CREATE EXTENSION btree_gist;
        CREATE TABLE p (id int GENERATED ALWAYS AS IDENTITY, during int4range, span interval DEFAULT 'infinity',
            PRIMARY KEY (id, during WITHOUT OVERLAPS)) PARTITION BY LIST (id);
        CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p1 (during) VALUES ('[1,9)');
        CREATE TABLE c (id int, during int4range, FOREIGN KEY (id, PERIOD during) REFERENCES p); INSERT INTO c VALUES (1, '[2,3)');
        GRANT ALL ON c TO zed; GRANT MAINTAIN ON c TO carol WITH GRANT OPTION; SET ROLE carol; GRANT MAINTAIN ON c TO bob";
    const MEANING: &str = "
        SELECT roleid::regrole::text, member::regrole::text, admin_option, inherit_option, set_option, grantor::regrole::text
            FROM pg_auth_members ORDER BY 1, 2, 6;
        SELECT parname, paracl FROM pg_parameter_acl ORDER BY 1;
        SELECT unnest(relacl)::text FROM pg_class WHERE relname = 'c' ORDER BY 1;
        SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid IN ('p1'::regclass, 'c'::regclass) ORDER BY 1;
        INSERT INTO p1 (during) VALUES ('[1,2)') RETURNING id, span";
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let [source, target] = ["source", "target"].map(|name| Program::start(&temporary.path().join(name)));
    psql_text(source.address, &["-q"], SCHEMA);
    let dumped = run("pg_dumpall", source.address, &[]).replace("CREATE ROLE postgres;", "");
    psql_text(target.address, &["-q"], &dumped);
    let meaning = psql_text(target.address, &["-qAt"], MEANING);
    assert_same("the restored server", &meaning, &psql_text(source.address, &["-qAt"], MEANING));
    for line in [
        "zed|bob|f|t|f",
        "admins|zed|f|t|t|carol",
        "bob=m/carol",
        "bob=s*/postgres",
        "PRIMARY KEY (id, during WITHOUT OVERLAPS)",
        "2|infinity",
    ] {
        assert!(meaning.contains(line), "{line} is not in {meaning}");
    }
    source.stop();
    target.stop();
}

#[test]
fn options_that_postgres_lacks_survive_a_stay_in_postgres() {
    const SCHEMA: &str = "SET client_min_messages = error;
        CREATE TEXT SEARCH DICTIONARY same (TEMPLATE = synonym, SYNONYM_LIST = E'Car auto\\nit''s it', CASESENSITIVE = true);
        CREATE TEXT SEARCH DICTIONARY stops (TEMPLATE = simple, STOPWORD_LIST = 'acme');
        CREATE PUBLICATION p FOR ALL TABLES WITH (ddl, postgres_encoding = 'LATIN1'); COMMENT ON PUBLICATION p IS 'words';
        CREATE PUBLICATION q WITH (publish_generated_columns = stored);
        CREATE SUBSCRIPTION s CONNECTION 'host=h' PUBLICATION p
            WITH (connect = false, ddl_role = postgres, copy_jobs = 5, origin = none, failover, run_as_owner, password_required = false)";
    const MEANING: &str = "SELECT ts_lexize('same', 'Car'), ts_lexize('same', 'car'), ts_lexize('stops', 'acme');
        SELECT ddl, postgres_encoding, obj_description(pubid) FROM alluvium_publications WHERE pubname = 'p';
        SELECT ddl_role, copy_jobs, origin FROM alluvium_subscriptions";
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(temporary.path());
    let postgres = Postgres::start();
    load(program.address, "first", SCHEMA);
    load(postgres.address, "stay", &dump(program.address, "first"));
    load(program.address, "back", &dump(postgres.address, "stay"));
    let meaning = psql_text(program.address, &["-qAt", "-d", "back"], MEANING);
    assert_eq!(meaning, "{auto}||{}\nt|LATIN1|words\npostgres|5|none\n");
    assert_same("the restored database", &dump(program.address, "back"), &dump(program.address, "first"));
    program.stop();
}
