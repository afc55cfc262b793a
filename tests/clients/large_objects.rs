//! Large objects through libpq's functions: psql, and dumps in both directions. Copies of a database and replicas have them, too.

use std::net::SocketAddr;

use crate::harness::postgres::Postgres;
use crate::harness::tools::{client_program, psql_text, succeeded};
use crate::harness::{Program, wait_for};

const STATE: &str = "SELECT oid, lomowner::regrole, lomacl, obj_description(oid, 'pg_largeobject'), md5(lo_get(oid))
    FROM pg_largeobject_metadata ORDER BY 1; SELECT indexdef FROM pg_indexes WHERE tablename = 'image'";

fn run(address: SocketAddr, database: &str, script: &str) -> String {
    psql_text(address, &["-qAt", "-d", database], script)
}

/// Dumps the database `origin`, and restores it as a new one.
fn transfer(from: SocketAddr, to: SocketAddr, database: &str, file: &str) {
    let dump = client_program("pg_dump", from).args(["-Fc", "-d", "origin", "-f", file]).output();
    succeeded("pg_dump", dump.expect("pg_dump starts"));
    run(to, "postgres", &format!("CREATE DATABASE {database}"));
    let restore = client_program("pg_restore", to).args(["--exit-on-error", "-d", database, file]).output();
    succeeded("pg_restore", restore.expect("pg_restore starts"));
}

#[test]
fn large_objects_are_imported_dumped_and_copied() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let [source, exported, dump] =
        ["source", "exported", "dump"].map(|name| temporary.path().join(name).display().to_string());
    let program =
        Program::start_with(&temporary.path().join("data"), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let here = program.address;
    let postgres = Postgres::start();
    let contents: Vec<u8> = (0..100_000u32).map(|number| (number % 251) as u8).collect();
    std::fs::write(&source, &contents).expect("a file");
    run(postgres.address, "postgres", "CREATE ROLE reader");
    run(here, "postgres", "CREATE ROLE reader; CREATE DATABASE origin");
    let script = format!(
        "\\lo_import {source} 'a picture'
        \\lo_export :LASTOID {exported}
        GRANT SELECT ON LARGE OBJECT :LASTOID TO reader;
        SELECT lo_create(7), lo_put(7, 5000, 'end'); ALTER LARGE OBJECT 7 OWNER TO reader;
        CREATE EXTENSION lo; CREATE EXTENSION bloom; CREATE TABLE image (title text, raster lo);
        CREATE INDEX ON image USING bloom (title) WITH (length = 32);
        CREATE TRIGGER raster BEFORE DELETE ON image FOR EACH ROW EXECUTE FUNCTION lo_manage(raster);
        \\lo_list"
    );
    assert!(run(here, "origin", &script).contains("|postgres|a picture"));
    assert!(std::fs::read(&exported).expect("the exported file") == contents);
    let expected = run(here, "origin", STATE);
    assert_eq!(expected.lines().count(), 3, "{expected}");

    transfer(here, postgres.address, "origin", &dump);
    assert_eq!(run(postgres.address, "origin", STATE), expected);
    transfer(postgres.address, here, "restored", &dump);
    run(here, "postgres", "CREATE DATABASE copied TEMPLATE restored; DROP DATABASE restored");
    assert_eq!(run(here, "copied", STATE), expected);

    run(here, "postgres", "SELECT lo_from_bytea(8, 'last')");
    let replica = program.address_of("reads");
    wait_for("the replica", || run(replica, "postgres", "SELECT oid FROM pg_largeobject_metadata").trim() == "8");
    assert_eq!(run(replica, "copied", STATE), expected);
    assert_eq!(run(replica, "postgres", "SELECT loread(lo_open(8, 262144), 2)").trim(), "\\x6c61");
    assert_eq!(program.check(), "");
    program.stop();
}
