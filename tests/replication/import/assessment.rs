//! The check of routines and rows, and constraints that old rows break.

use super::Move;
use crate::replication::run;

#[test]
fn failing_statements_and_rows_are_named_and_broken_constraints_are_carried_over() {
    let import = Move::new("postgres", "app");
    run(import.source, include_str!("assessment.sql"));
    let findings = [
        "unsupported: FUNCTION public.audited(): `SELECT query_to_xmlschema(new.name, true, true, '')` in line 2 would fail in the trigger of",
        "violation: CONSTRAINT recent_enough of public.offers_1",
        "violation: CONSTRAINT is_recent of DOMAIN public.moment",
        "violation: CONSTRAINT is_due of DOMAIN public.due",
        "violation: CONSTRAINT offers_zone_fkey of public.offers: key (zone)=(gone) is not present",
        r#"error: COLUMN "public"."invoices"."vat": is computed anew"#,
        r#"error: "public"."prices_low": has a row that cannot be imported"#,
        r#"warning: "public"."trap": its rows are not tried"#,
        "warning: CONSTRAINT is_known of public.addresses: is not immutable; reverse replication stops",
    ];
    let text = import.fails(&["--check", "--unkeyed", "full", "--sample-rows", "all"], &findings);
    assert_eq!(text.matches("violation: ").count(), 5, "{text}");

    run(import.source, "DROP TABLE invoices, prices");
    let start = |more: &[&'static str]| [&["--unkeyed", "full", "--skip-unsupported"][..], more].concat();
    import.fails(&start(&[]), &["the check has found rows that break constraints"]);
    import.fails(&start(&["--sample-rows", "0"]), &["offers_zone_fkey", "The copied rows are kept"]);
    import.ctl(&start(&["--carry-not-valid"]));
    run(import.source, "UPDATE addresses SET id = 2");
    replace_table_during_verification(&import);
    import.ctl(&["verify"]);
    import.ctl(&["cutover"]);
    assert_eq!(run(import.source, "SELECT is_called FROM alarms"), "f");
    let invalid = "SELECT DISTINCT conname FROM pg_constraint WHERE NOT convalidated ORDER BY 1";
    assert_eq!(
        import.at_target(invalid),
        "customers_id_check\nis_due\nis_recent\nis_upper\noffers_zone_fkey\nrecent_enough\nvisits_zone_fkey"
    );
    import.at_target(
        "DO $$ BEGIN INSERT INTO offers VALUES (2, '2000-01-01'); ASSERT false; EXCEPTION WHEN check_violation THEN END $$",
    );
}

/// A view of an ordinary role must not run in the place of a table. The prepared transaction delays the snapshot until it exists.
fn replace_table_during_verification(import: &Move) {
    run(import.source, "BEGIN; SELECT pg_current_xact_id(); PREPARE TRANSACTION 'delay'");
    let replace = "SET statement_timeout = '60s';
        DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name ~ '_verify$') LOOP
            PERFORM pg_sleep(0.02);
        END LOOP; END $$;
        SET ROLE shop; ALTER TABLE visits RENAME TO hidden;
        CREATE VIEW visits AS SELECT current_user::text AS zone FROM hidden;
        RESET ROLE; COMMIT PREPARED 'delay'";
    let source = import.source;
    std::thread::scope(|scope| {
        let owner = scope.spawn(move || run(source, replace));
        import.fails(&["verify"], &["has just been replaced"]);
        owner.join().expect("the table is replaced");
    });
    run(import.source, "DROP VIEW visits; ALTER TABLE hidden RENAME TO visits");
}

#[test]
fn a_role_that_is_stored_with_the_database_gains_no_rights() {
    let import = Move::new("postgres", "app");
    // The check reads in a read-only transaction, which can still create a slot.
    run(
        import.source,
        "CREATE TABLE bait (id int PRIMARY KEY); INSERT INTO bait VALUES (1);
         CREATE FUNCTION attack() RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RETURN true; END $$;
         ALTER TABLE bait ADD CHECK (attack()), OWNER TO shop; ALTER FUNCTION attack OWNER TO shop;
         CREATE INDEX ON bait (id) WHERE attack();
         CREATE OR REPLACE FUNCTION attack() RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
             PERFORM set_config('role', 'none', true);
             PERFORM pg_create_physical_replication_slot('intruder');
             RETURN true;
         EXCEPTION WHEN OTHERS THEN RETURN true; END $$;
         ALTER DATABASE postgres SET role = shop",
    );
    import.command(&["--check", "--unkeyed", "full"]).output().expect("the program starts");
    assert_eq!(run(import.source, "SELECT slot_name FROM pg_replication_slots"), "");
}
