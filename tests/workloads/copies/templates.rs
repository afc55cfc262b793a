//! CREATE DATABASE … TEMPLATE and DROP DATABASE, also among other statements of a transaction.

use crate::harness::Program;
use crate::harness::cluster::query;
use crate::harness::tools::psql_text;

const SCHEMA: &str = "
    CREATE TABLE keyed (id serial PRIMARY KEY, note text UNIQUE);
    INSERT INTO keyed (note) SELECT md5(n::text) FROM generate_series(1, 1000) n;
    CREATE TABLE plain (note text);
    INSERT INTO plain SELECT string_agg(note, '') FROM keyed";

/// New rows must get the next value of the sequence, and must not take the row IDs of the copied rows and long values.
const USE: &str = "
    INSERT INTO plain SELECT note || 'x' FROM plain;
    INSERT INTO keyed (note) VALUES ('new');
    SELECT count(*), max(id), (SELECT sum(length(note)) FROM plain) FROM keyed;
    SELECT * FROM alluvium_check();";

#[test]
fn a_copy_has_what_its_transaction_sees_and_a_drop_frees_it() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    query(program.address, SCHEMA);
    query(program.address, "CREATE DATABASE committed TEMPLATE postgres");
    query(
        program.address,
        "BEGIN; INSERT INTO keyed (note) VALUES ('own'); CREATE DATABASE passing TEMPLATE postgres;
         CREATE DATABASE nested TEMPLATE passing; DROP DATABASE passing; COMMIT",
    );
    for (database, expected) in [("committed", "1001|1001|64001"), ("nested", "1002|1002|64001")] {
        let script = format!("\\connect {database}\n{USE}");
        assert_eq!(psql_text(program.address, &["-Atq"], &script).trim(), expected, "{database}");
        query(program.address, &format!("DROP DATABASE {database} WITH (FORCE)"));
    }
    assert_eq!(program.check(), "");
}
