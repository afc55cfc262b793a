//! Slow steps, with a clock that the tests advance.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_session::Server;
use alluvium_session::testing::{connect, rows_and_tag};

use super::background::QUICK_TIMEOUT_US;
use super::step_session::{IndexAddress, MAX_SESSIONS, STEP_TIMEOUT_US, StepSession};
use crate::tests::server_with_clock;
use crate::{Lane, MaintenanceService, StepRound, VectorStepper};

/// The function catches every cancellation, and ends at once only for a writer or a negative number. Its lock shows that it runs.
const SETUP: &str = "CREATE EXTENSION vector; CREATE ROLE keeper;
    CREATE FUNCTION stall(n int, v vector) RETURNS vector IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
        WHILE n > 0 AND current_setting('search_path') = 'pg_catalog, pg_temp' LOOP
            PERFORM pg_advisory_xact_lock_shared(1);
            BEGIN PERFORM pg_sleep(0.001); EXCEPTION WHEN query_canceled OR OTHERS THEN NULL; END;
        END LOOP;
        RETURN v;
    END $$";

struct World {
    now_us: Arc<AtomicI64>,
    server: Arc<Server>,
    stepper: VectorStepper,
}

impl World {
    /// A server with tables of the role `keeper`, each with a row whose step never ends.
    fn new(stalling: &[&str]) -> Self {
        let now_us = Arc::new(AtomicI64::new(1));
        let read = now_us.clone();
        let server = server_with_clock(Arc::new(move || read.load(Ordering::Relaxed)));
        let world = Self { now_us, stepper: VectorStepper::new(server.clone()), server };
        world.run(SETUP);
        stalling.iter().for_each(|table| world.create(table, "keeper", 1));
        world
    }

    fn create(&self, table: &str, owner: &str, number: i32) {
        self.run(&format!(
            "CREATE TABLE {table} (n int, v vector(2)); ALTER TABLE {table} OWNER TO {owner};
             CREATE INDEX {table}_index ON {table} USING hnsw ((stall(n, v)::vector(2)) vector_l2_ops)"
        ));
        self.run(&format!("INSERT INTO {table} VALUES ({number}, '[1,2]')"));
    }

    fn run(&self, text: &str) -> String {
        rows_and_tag(&mut connect(&self.server), text).unwrap().0.concat()
    }

    fn pass(&self, time_us: i64) {
        self.now_us.fetch_add(time_us, Ordering::Relaxed);
        self.stepper.supervise();
    }

    /// Runs a round, and calls `meanwhile` as soon as a step stalls.
    fn stalled_round(&self, lane: Lane, meanwhile: impl FnOnce()) -> StepRound {
        struct StopOnPanic<'a>(&'a VectorStepper);
        impl Drop for StopOnPanic<'_> {
            fn drop(&mut self) {
                if std::thread::panicking() {
                    self.0.stop();
                }
            }
        }
        scope(|scope| {
            let round = scope.spawn(|| self.stepper.run_round(lane));
            let _stop = StopOnPanic(&self.stepper);
            while self.run("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'") == "0" {
                assert!(!round.is_finished(), "no step has stalled");
                sleep(Duration::from_millis(1));
            }
            meanwhile();
            round.join().unwrap()
        })
    }

    fn is_cancelled(&self) -> bool {
        MaintenanceService::of(&self.server)
            .step_sessions
            .activities()
            .iter()
            .all(|session| session.interrupt.ends_session())
    }
}

#[test]
fn a_slow_index_moves_to_its_own_lane_where_it_times_out_and_backs_off() {
    let world = World::new(&["slow"]);
    assert_eq!(world.stalled_round(Lane::Quick, || world.pass(QUICK_TIMEOUT_US + 1)), StepRound::default());
    let round = world.stalled_round(Lane::Slow, || {
        world.create("quick", "keeper", -1);
        assert_eq!(world.stepper.run_round(Lane::Quick).placed, 1);
        world.pass(STEP_TIMEOUT_US);
        assert!(!world.is_cancelled());
        world.pass(1);
    });
    assert_eq!(round.failed, 1);
    world.run("UPDATE slow SET n = -1");
    assert_eq!(world.stepper.run_round(Lane::Slow), StepRound::default());
    world.pass(1_000_000);
    assert_eq!(world.stepper.run_round(Lane::Slow).placed, 1);
    world.run("INSERT INTO slow VALUES (-2, '[3,4]')");
    assert_eq!([Lane::Slow, Lane::Quick].map(|lane| world.stepper.run_round(lane).placed), [0, 1]);
}

#[test]
fn the_slow_indexes_of_one_owner_take_one_timeout_in_a_round() {
    let world = World::new(&["a", "b", "c"]);
    world.create("other", "postgres", -1);
    let rounds = [(); 3].map(|()| world.stalled_round(Lane::Quick, || world.pass(QUICK_TIMEOUT_US + 1)));
    assert_eq!(rounds.map(|round| (round.placed, round.has_more)), [(1, true), (0, true), (0, false)]);
}

#[test]
fn a_step_gives_way_to_a_transaction_that_waits_for_it() {
    let world = World::new(&["slow"]);
    let round = world.stalled_round(Lane::Quick, || {
        world.pass(QUICK_TIMEOUT_US / 2);
        assert!(!world.is_cancelled());
        scope(|scope| {
            let dropping = scope.spawn(|| world.run("DROP TABLE slow"));
            while !dropping.is_finished() {
                world.stepper.supervise();
                sleep(Duration::from_millis(1));
            }
        });
    });
    assert_eq!(round, StepRound::default());
}

#[test]
fn a_step_is_shown_and_can_be_terminated() {
    let world = World::new(&["slow"]);
    let steps = "FROM pg_stat_activity WHERE backend_type = 'vector index worker'";
    let round = world.stalled_round(Lane::Quick, || {
        let shown = world.run(&format!("SELECT concat_ws(', ', pid > 0, usename, state, query) {steps}"));
        assert_eq!(shown, "t, keeper, active, steps of vector index public.slow_index");
        assert!(!world.server.activity.connections().0, "suspension depends on it");
        assert_eq!(world.run(&format!("SELECT pg_terminate_backend(pid) {steps}")), "t");
    });
    assert_eq!((round.failed, world.run(&format!("SELECT count(*) {steps}")).as_str()), (1, "0"));
}

#[test]
fn steps_wait_while_too_many_sessions_are_open() {
    let world = World::new(&[]);
    world.create("quick", "keeper", -1);
    let catalog = world.server.catalogs.committed(POSTGRES_DATABASE_OID).unwrap();
    let index = catalog.tables().find_map(|table| table.stepped_indexes().next()).unwrap();
    let target = IndexAddress { database: POSTGRES_DATABASE_OID, table: index.table, index: index.oid };
    let open = || StepSession::open(&world.server, target, &Arc::default(), STEP_TIMEOUT_US).unwrap();
    let mut sessions: Vec<_> = std::iter::from_fn(open).take(MAX_SESSIONS as usize + 1).collect();
    assert_eq!(sessions.len(), 256);
    assert_eq!(world.stepper.run_round(Lane::Quick), StepRound::default());
    sessions.pop();
    assert_eq!(world.stepper.run_round(Lane::Quick).placed, 1);
}
