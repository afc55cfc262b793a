//! Random views are dumped after random renames and added columns. The dump restores here and in PostgreSQL 18, and each view has
//! the rows that it had when it was created.

#[path = "../../sql/tests/random_views/generator.rs"]
mod generator;

use std::net::SocketAddr;

use generator::{Random, SETUP, change, query};

use crate::harness::Program;
use crate::harness::postgres::Postgres;
use crate::harness::tools::{client_program, psql_text, succeeded};

const SEEDS: u64 = 4;
/// Statements of each kind for a seed. Most are invalid, and are skipped.
const ATTEMPTS: usize = 120;

/// Runs statements in one session, and goes on after errors.
fn attempt(address: SocketAddr, database: &str, statements: impl Iterator<Item = String>) {
    let script: String = statements.map(|statement| statement + ";\n").collect();
    psql_text(address, &["-q", "-v", "ON_ERROR_STOP=0", "-d", database], &script);
}

/// The name of each view, followed by its sorted rows. It has none if it fails, as with a subquery of several rows.
fn rows(address: SocketAddr, database: &str) -> String {
    let script =
        "SELECT format('SELECT %L', viewname), format('SELECT whole::text FROM views.%I whole ORDER BY 1', viewname)
        FROM pg_views WHERE schemaname = 'views' ORDER BY substr(viewname, 2)::int \\gexec";
    psql_text(address, &["-qAt", "-v", "ON_ERROR_STOP=0", "-d", database], script)
}

#[test]
fn dumps_of_random_views_restore_with_their_rows() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(&temporary.path().join("data"));
    let postgres = Postgres::start();
    for seed in 0..SEEDS {
        let mut random = Random(seed);
        let origin = format!("origin_{seed}");
        let copy = format!("copy_{seed}");
        psql_text(program.address, &["-q"], &format!("CREATE DATABASE {origin}"));
        let views = (0..ATTEMPTS).map(|at| format!("CREATE VIEW views.v{at} AS {}", query(&mut random, 1)));
        attempt(program.address, &origin, [SETUP.to_owned()].into_iter().chain(views));
        let expected = rows(program.address, &origin);
        assert!(expected.matches('v').count() >= 5 && expected.contains('('), "seed {seed}: too few views\n{expected}");

        attempt(program.address, &origin, (0..ATTEMPTS).map(|_| change(&mut random)));
        assert_eq!(rows(program.address, &origin), expected, "seed {seed}: after the changes");
        let dump = client_program("pg_dump", program.address).args(["-d", &origin]).output().expect("pg_dump starts");
        let dump = succeeded("pg_dump", dump);
        for (server, address) in [("alluvium", program.address), ("postgresql", postgres.address)] {
            psql_text(address, &["-q"], &format!("CREATE DATABASE {copy}"));
            psql_text(address, &["-q", "-d", &copy], &dump);
            assert_eq!(rows(address, &copy), expected, "seed {seed}: restored in {server}\n{dump}");
        }
    }
    program.stop();
}
