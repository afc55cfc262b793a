//! Writes to indexed tables, DDL on them, and the steps that move pending rows into cells.

use alluvium_maintenance::{Lane, StepRound, VectorStepper};
use alluvium_session::ConnectionRequest;

use super::super::{answer, connect};
use super::{Bed, NEAR, insertion, nearest, run, vector_of};

const INDEX: &str = "create index i on t using hnsw (v vector_l2_ops)";

/// Runs rounds until one does nothing, and returns their sums.
fn settle(stepper: &VectorStepper) -> StepRound {
    let mut sum = StepRound::default();
    for _ in 0..100 {
        let round = stepper.run_round(Lane::Quick);
        if round == StepRound::default() {
            return sum;
        }
        (sum.placed, sum.reshaped) = (sum.placed + round.placed, sum.reshaped + round.reshaped);
        sum.failed += round.failed;
    }
    panic!("the steps do not end: {sum:?}");
}

#[test]
fn an_index_grows_from_an_empty_table_and_follows_every_write() {
    let mut bed = Bed::new(0);
    bed.run(&format!("{INDEX}; set enable_seqscan = off"));
    let stepper = VectorStepper::new(bed.server.clone());
    let other = vector_of("t.id + 9000");
    for write in [
        insertion("t", 1, 2000),
        format!("update t set v = {other} where id % 5 = 0"),
        "update t set id = id + 1 where id > 1900".to_owned(),
        "update t set v = null where id % 31 = 0".to_owned(),
        "delete from t where id % 3 = 0".to_owned(),
        format!("{} on conflict (id) do update set v = excluded.v", insertion("t", 1, 300)),
        format!(
            "merge into t using generate_series(1, 90) i on id = i when matched and i < 50 then delete \
                 when matched then update set v = {other}"
        ),
    ] {
        bed.run(&write);
        assert!(bed.pending("t") > 0, "{write}");
        for _ in 0..2 {
            bed.run("set enable_seqscan = off");
            bed.search(&nearest("t"));
            bed.check("t");
            assert_eq!(settle(&stepper).failed, 0);
        }
        assert_eq!(bed.pending("t"), 0, "{write}");
    }
    assert!(bed.counter(&nearest("t"), "Cells Probed") > 10);
}

#[test]
fn a_search_sees_its_snapshot_and_its_own_writes() {
    let mut bed = Bed::new(1000);
    bed.run(INDEX);
    let first = format!("select id from t order by v <-> {NEAR} limit 1");
    let before = bed.rows(&nearest("t"));
    let mut other = connect(&bed.server);
    bed.run(&format!("begin isolation level repeatable read; savepoint s; insert into t values (0, 0, 0, {NEAR})"));
    assert_eq!(bed.rows(&first), ["0"]);
    bed.run("rollback to s");
    run(&mut other, &format!("delete from t where id in ({})", before.join(", ")));
    run(&mut other, &insertion("t", 1001, 2500));
    run(&mut other, "vacuum t");
    assert_eq!(bed.rows(&nearest("t")), before);
    // Its entry is older than those that the steps have taken.
    bed.run(&format!("insert into t values (-1, 0, 0, {NEAR}); commit"));
    assert_eq!((bed.rows(&first), bed.pending("t")), (vec!["-1".to_owned()], 1));
    bed.check("t");
}

#[test]
fn an_update_of_another_column_leaves_the_vector_and_the_index_alone() {
    let mut bed = Bed::new(0);
    bed.run(
        "create table w (id int primary key, tenant int, n int, v vector(1000));
         create index on w using hnsw (tenant, v vector_cosine_ops);
         insert into w select i, 0, 0, array(select sin(i * j) from generate_series(1, 1000) j) from generate_series(1, 20) i",
    );
    bed.run("vacuum w");
    let catalog = bed.server.catalogs.committed(alluvium_catalog::POSTGRES_DATABASE_OID).unwrap();
    let table = catalog.tables().find(|table| table.name == "w").unwrap();
    let mut writes = |statement: &str| {
        let written = |bed: &Bed| {
            [table.out_of_line.unwrap(), table.indexes[0].tree()].map(|tree| bed.server.store.written_rows(tree))
        };
        let before = written(&bed);
        bed.run(statement);
        let after = written(&bed);
        bed.check("w");
        [after[0] - before[0], after[1] - before[1]]
    };
    assert_eq!(writes("update w set n = 1"), [0, 0]);
    assert_eq!(writes("update w set tenant = 1 where id <= 5"), [0, 5]);
    // Each row waits for the key of the next.
    assert_eq!(writes("update w set id = id + 1"), [0, 40]);
    bed.run("set enable_seqscan = off");
    bed.search("select id from w where tenant = 1 order by v <=> (select v from w where id = 3), id limit 3");
    bed.run("vacuum w");
    bed.check("w");
}

#[test]
fn builds_and_rewrites_leave_nothing_pending() {
    let mut bed = Bed::new(1000);
    for statement in [
        "create index concurrently i on t using hnsw (v vector_l2_ops)".to_owned(),
        "reindex index i".to_owned(),
        "reindex table concurrently t".to_owned(),
        "alter table t alter n type int8".to_owned(),
        "alter table t drop constraint t_pkey; reindex index i".to_owned(),
        "alter table t add primary key (n, id)".to_owned(),
        format!("set maintenance_work_mem = '1MB'; truncate t; {}", insertion("t", 1, 1200)),
    ] {
        bed.run("update t set v = v + v where id < 10");
        bed.run(&statement);
        assert_eq!(bed.pending("t"), 0, "{statement}");
        bed.search(&nearest("t"));
        bed.check("t");
    }
    bed.run(
        "create materialized view m as table t; create unique index on m (id); create index on m using ivfflat (v)",
    );
    for refresh in ["refresh materialized view m", "refresh materialized view concurrently m"] {
        bed.run("update t set v = v + v where id % 9 = 0");
        bed.run(refresh);
        bed.search(&nearest("m"));
        bed.check("m");
    }
}

#[test]
fn writers_run_steps_beyond_the_bound() {
    for temporary in ["", "temporary"] {
        let mut bed = Bed::new(0);
        bed.run(&format!("create {temporary} table w (like t); create index on w using hnsw (v vector_l2_ops)"));
        bed.run(&insertion("w", 1, 1));
        bed.run("vacuum w");
        bed.run(&insertion("w", 2, 4001));
        assert_eq!(bed.pending("w"), 4000, "{temporary}");
        bed.run(&insertion("w", 4002, 5000));
        assert!(bed.pending("w") <= 4096, "{temporary}");
        bed.search(&nearest("w"));
        bed.run("vacuum w");
        assert_eq!(bed.pending("w"), 0, "{temporary}");
    }
}

#[test]
fn steps_and_writers_do_not_wait_for_each_other() {
    let mut bed = Bed::new(0);
    bed.run(INDEX);
    bed.run(&insertion("t", 1, 500));
    let stepper = VectorStepper::new(bed.server.clone());
    let mut other = connect(&bed.server);
    run(&mut other, "begin; lock table t");
    assert_eq!(stepper.run_round(Lane::Quick), StepRound::default());
    run(&mut other, "rollback");
    run(&mut other, &format!("begin isolation level repeatable read; {}; update t set v = v + v", nearest("t")));
    assert!(settle(&stepper).reshaped > 0);
    assert_eq!(bed.pending("t"), 0);
    run(&mut other, "delete from t where id < 9; commit");
    assert_eq!(bed.pending("t"), 508);
    bed.check("t");
}

#[test]
fn steps_run_as_the_owner_and_a_failing_row_holds_up_no_other() {
    let mut bed = Bed::new(0);
    bed.run(
        "create role keeper; alter table t owner to keeper;
         create function guarded(id int, v vector) returns vector immutable language plpgsql as $$ begin
             if current_setting('search_path') = 'pg_catalog, pg_temp'
                 and (current_user <> 'keeper' or id = 7 and current_setting('app.mended', true) is null) then
                 raise 'row % as %', id, current_user;
             end if;
             return v;
         end $$;
         create index on t using hnsw ((guarded(id, v)::vector(8)) vector_l2_ops); set enable_seqscan = off",
    );
    bed.run(&insertion("t", 1, 300));
    let query = format!("select id from t order by guarded(id, v)::vector(8) <-> {NEAR}, id limit 300");
    let stepper = VectorStepper::new(bed.server.clone());
    assert_eq!((settle(&stepper).failed, bed.counter(&query, "Pending Entries")), (1, 1));
    bed.run(&insertion("t", 301, 310));
    assert_eq!((settle(&stepper).failed, bed.counter(&query, "Pending Entries")), (0, 1));
    bed.search(&query);
    let warning = "WARNING:  some rows stay pending in a vector index: row 7 as keeper\nVACUUM";
    assert_eq!(answer(&mut bed.session, "vacuum public.t"), warning);
    bed.run("set app.mended = yes");
    assert_eq!(bed.run("vacuum t"), "VACUUM");
    assert_eq!(bed.counter(&query, "Pending Entries"), 0);
    bed.check("t");
}

#[test]
fn the_check_finds_a_row_whose_value_has_changed_unnoticed() {
    let mut bed = Bed::new(200);
    let function = |body: &str| {
        format!("create or replace function f(v vector) returns vector immutable language sql as 'select {body}'")
    };
    bed.run(&function("v"));
    bed.run("create index i on t using hnsw ((f(v)::vector(8)) vector_l2_ops)");
    bed.check("t");
    bed.run(&function("v operator(public.+) v"));
    assert_eq!(bed.rows("select distinct relation from alluvium_check('t')"), ["i"]);
}

#[test]
fn no_function_of_an_index_runs_with_the_rights_of_the_role_that_examines_it() {
    let mut bed = Bed::new(50);
    bed.run(
        "create role keeper; create role reader; alter table t owner to keeper; grant select on t to reader;
         create function guarded(v vector) returns vector immutable language plpgsql as $$ begin
             if current_user <> 'keeper' then raise 'run as %', current_user; end if;
             return v;
         end $$;
         create index i on t using hnsw ((guarded(v)::vector(8)) vector_l2_ops)",
    );
    bed.check("t");
    let recall = "select * from alluvium_vector_recall('i', 3, 2)";
    assert_eq!(bed.rows(recall), ["3|1"]);
    bed.run("set role reader");
    assert!(answer(&mut bed.session, recall).starts_with("ERROR:  42501: must be owner of index i"));
}

#[test]
fn a_cancel_ends_the_steps_of_a_writer_but_not_its_commit() {
    let mut bed = Bed::new(0);
    let mut writer = connect(&bed.server);
    let process = run(&mut writer, "select pg_backend_pid()").lines().next().unwrap().to_owned();
    bed.run(&format!(
        "create function cancels(v vector) returns vector immutable language plpgsql as $$ begin
             if current_setting('search_path') = 'pg_catalog, pg_temp' then perform pg_cancel_backend({process}); end if;
             return v;
         end $$;
         create index on t using hnsw ((cancels(v)::vector(8)) vector_l2_ops); set enable_seqscan = off"
    ));
    assert_eq!(run(&mut writer, &insertion("t", 1, 4700)), "INSERT 0 4700");
    let query = format!("select id from t order by cancels(v)::vector(8) <-> {NEAR} limit 1");
    assert_eq!(bed.counter(&query, "Pending Entries"), 4700 - 256);
}

#[test]
fn copies_of_a_table_have_indexes_of_their_own() {
    let mut bed = Bed::new(600);
    bed.run(&format!("{INDEX}; update t set v = v + v where id < 50; create domain embedding as vector(8)"));
    bed.run("create table c (like t including indexes); insert into c table t");
    bed.run(
        "create table d (id int, v embedding); create index on d using ivfflat (v); insert into d select id, v from t",
    );
    bed.run("set enable_seqscan = off");
    for table in ["c", "d"] {
        bed.search(&nearest(table));
        bed.check(table);
    }
    bed.run("alter table c alter v type vector(9) using v || '[0]'");
    bed.search(&nearest("c").replace("]'", ",0]'"));
    bed.check("c");
    for refused in ["cluster t using i", "alter table t replica identity using index i"] {
        assert!(answer(&mut bed.session, refused).starts_with("ERROR"), "{refused}");
    }
    bed.run("create database copy template postgres");
    let request = ConnectionRequest { user: "postgres".into(), database: "copy".into(), ..Default::default() };
    bed.session = bed.server.connect(request).unwrap();
    bed.run(&insertion("t", 601, 700));
    assert_eq!(bed.pending("t"), 149);
    assert_eq!(settle(&VectorStepper::new(bed.server.clone())).failed, 0);
    assert_eq!(bed.pending("t"), 0);
    bed.search(&nearest("t"));
    bed.check("t");
}

#[test]
fn the_check_reads_temporary_tables() {
    let mut bed = Bed::new(50);
    let function = |body: &str| {
        format!("create or replace function f(n int) returns int immutable language sql as 'select {body}'")
    };
    bed.run(&function("n"));
    bed.run("create temp table own as table t; create index on own using hnsw (v vector_l2_ops)");
    bed.run("create index computed on own (f(n))");
    bed.check("own");
    bed.run(&function("n + 100"));
    for relation in ["'own'", "'computed'", ""] {
        assert_eq!(bed.rows(&format!("select distinct relation from alluvium_check({relation})")), ["computed"]);
    }
}
