//! `alluvium_check` finds the rows that violate valid constraints. The other tests of schema changes rely on that.

use super::Scene;

const PROBLEMS: &str = "SELECT relation, problem FROM alluvium_check() WHERE problem ~ 'constraint' ORDER BY 1, 2";

/// Defines a function that fails unless it runs as the owner of the tables.
fn define_sign(result: &str) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION signed(int) RETURNS int IMMUTABLE LANGUAGE plpgsql
            AS $$BEGIN ASSERT current_user = 'app'; RETURN {result}; END$$"
    )
}

#[test]
fn each_kind_of_constraint_is_verified_without_policies_and_as_the_owner() {
    let mut scene = Scene::start(&[]);
    let Scene { writer: owner, other: superuser, .. } = &mut scene;
    owner.text("CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app; SET ROLE app");
    owner.text(&define_sign("$1"));
    owner.text(
        "CREATE DOMAIN positive AS int CHECK (signed(VALUE) > 0); CREATE TYPE pair AS (a text, b positive);
        CREATE TABLE checked (n int PRIMARY KEY CHECK (signed(n) > 0), plain positive, list positive[], nested pair[],
            writer name DEFAULT current_user CHECK (writer = current_user));
        INSERT INTO checked VALUES (1, 1, '{1}', ARRAY[('a', 1)::pair]);
        ALTER TABLE checked ADD CHECK (n < 0) NOT VALID, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        CREATE TABLE parted (n int REFERENCES checked INITIALLY DEFERRED) PARTITION BY RANGE (signed(n));
        CREATE TABLE part PARTITION OF parted FOR VALUES FROM (0) TO (9); INSERT INTO parted VALUES (1);
        CREATE TABLE keyed (n int, EXCLUDE USING gist (int4range(signed(n), n + 1) WITH &&)); INSERT INTO keyed VALUES (1), (2)",
    );
    assert_eq!(superuser.text(&format!("BEGIN; DELETE FROM checked; {PROBLEMS}; ROLLBACK")), "");

    owner.text(&define_sign("-$1"));
    superuser.text("SET session_replication_role = replica; SET ROLE app; INSERT INTO parted VALUES (-2); RESET ROLE");
    let expected = [
        r#"checked|check constraint "checked_n_check""#,
        r#"checked|domain constraint "positive_check" on column "list""#,
        r#"checked|domain constraint "positive_check" on column "nested""#,
        r#"checked|domain constraint "positive_check" on column "plain""#,
        r#"keyed|exclusion constraint "keyed_int4range_excl""#,
        r#"part|foreign key constraint "parted_n_fkey""#,
        "part|partition constraint",
    ];
    assert_eq!(superuser.run(PROBLEMS).rows, expected.map(|rule| format!("{rule} is violated by some row")));

    // The message of this error would show a value.
    owner.text(&define_sign("('secret ' || $1)::int"));
    let problems = superuser.text("SELECT max(problem) FROM alluvium_check('parted')");
    assert_eq!(problems, "partition constraint fails for some row with SQLSTATE 22P02");
}
