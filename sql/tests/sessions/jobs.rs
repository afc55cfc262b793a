//! The scheduler with a clock that the test moves. A failover is a new scheduler after an attempt without its finish.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_compute::testing::empty_store;
use alluvium_jobs::{JobRun, MAX_RUNS, MAX_RUNS_OF_ROLE, Scheduler, job_statuses};
use alluvium_session::Session;
use alluvium_session::testing::{self, connect, query, rows_and_tag};
use alluvium_types::datetime::SECOND_US;

use crate::assembly::{ServiceOptions, with_services};

const HISTORY: &str = "SELECT runid, status, return_message FROM cron.job_run_details";
const INSERT: &str = "INSERT INTO t VALUES (1)";

struct Bed {
    now_us: Arc<AtomicI64>,
    session: Session,
    scheduler: Scheduler,
}

impl Bed {
    /// With job 1, which runs every minute.
    fn new(command: &str) -> Bed {
        let now_us = Arc::new(AtomicI64::new(0));
        let clock = now_us.clone();
        let server =
            testing::open(empty_store(), &std::env::temp_dir(), Arc::new(move || clock.load(Ordering::Relaxed)));
        let server = Arc::new(with_services(server, ServiceOptions::default()));
        let mut bed = Bed { now_us, session: connect(&server), scheduler: Scheduler::new(server) };
        bed.run(
            "CREATE ROLE clerk LOGIN; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO clerk; CREATE TABLE t (n int)",
        );
        bed.run(&format!("CREATE EXTENSION pg_cron; SELECT cron.schedule('first', '* * * * *', $job${command}$job$)"));
        bed
    }

    fn run(&mut self, statements: &str) -> Vec<String> {
        rows_and_tag(&mut self.session, statements).expect(statements).0
    }

    fn error(&mut self, statement: &str) -> String {
        query(&mut self.session, statement)
    }

    fn due_after(&self, seconds: i64) -> Vec<JobRun> {
        self.now_us.fetch_add(seconds * SECOND_US, Ordering::Relaxed);
        self.scheduler.tick()
    }

    /// Returns the number of runs.
    fn pass(&self, seconds: i64) -> usize {
        let due = self.due_after(seconds);
        let count = due.len();
        due.into_iter().for_each(JobRun::run);
        count
    }

    fn fail_over_after(&mut self, seconds: i64) {
        assert!(self.due_after(seconds)[0].attempt().expect("the run is recorded").is_some());
        self.scheduler = Scheduler::new(self.session.context().server.clone());
    }
}

#[test]
fn jobs_that_have_not_been_read_prevent_suspension() {
    let mut bed = Bed::new(INSERT);
    assert!(bed.scheduler.has_work());
    bed.run("ALTER SCHEMA cron RENAME TO hidden");
    assert_eq!((bed.pass(60), bed.scheduler.has_work()), (0, true));
    bed.run("ALTER SCHEMA hidden RENAME TO cron; SELECT cron.unschedule(1)");
    assert_eq!((bed.pass(60), bed.scheduler.has_work()), (0, false));
}

#[test]
fn a_job_runs_when_it_is_due_and_once_for_all_missed_times() {
    let mut bed = Bed::new(INSERT);
    assert_eq!([59, 1, 0, 600, 1].map(|seconds| bed.pass(seconds)), [0, 1, 0, 1, 0]);
    assert_eq!(bed.run(HISTORY), ["1|succeeded|INSERT 0 1", "2|succeeded|INSERT 0 1"]);
    assert!(bed.scheduler.has_work());
    bed.run("SELECT cron.alter_job(1, active => false)");
    assert_eq!((bed.pass(600), bed.scheduler.has_work()), (0, false));
    bed.run("SELECT cron.alter_job(1, '5 seconds', 'SELECT 1 / 0', active => true)");
    assert_eq!([4, 1, 0].map(|seconds| bed.pass(seconds)), [0, 1, 0]);
    let job = job_statuses(&bed.session.context().server)[0].clone();
    assert_eq!((job.succeeded, job.failed, job.last_error.as_deref()), (2, 1, Some("ERROR:  division by zero")));
}

#[test]
fn a_job_waits_after_a_small_step_back_of_the_clock_and_goes_on_after_a_large_one() {
    let mut bed = Bed::new(INSERT);
    let runs = [86_400, -3_600, 3_600, 60, -86_400, 60].map(|seconds| {
        bed.pass(seconds);
        bed.run("SELECT count(*) FROM t").concat()
    });
    assert_eq!(runs, ["1", "1", "1", "2", "2", "3"]);
}

#[test]
fn a_monthly_job_is_not_repeated_after_a_clock_was_briefly_behind() {
    let mut bed = Bed::new(INSERT);
    bed.run("SELECT cron.alter_job(1, '0 0 1 * *')");
    let runs = [35, -20, 20, 30].map(|days| {
        bed.pass(days * 86_400);
        bed.run("SELECT count(*) FROM t").concat()
    });
    assert_eq!(runs, ["1", "1", "1", "2"]);
}

#[test]
fn a_sleep_ends_although_the_wall_clock_stands_still() {
    let mut bed = Bed::new("SELECT pg_sleep(0.001)");
    bed.pass(60);
    assert_eq!(bed.run("SELECT status FROM cron.job_run_details"), ["succeeded"]);
}

#[test]
fn a_run_keeps_its_scheduled_time_under_a_primary_with_another_clock() {
    let mut bed = Bed::new("INSERT INTO later SELECT started_until FROM cron.job_state");
    bed.fail_over_after(86_400);
    let scheduled = bed.run("SELECT started_until FROM cron.job_state");
    bed.run("CREATE TABLE later (due timestamptz)");
    bed.pass(-86_400);
    assert_eq!(bed.run("TABLE later"), scheduled);
    bed.pass(1);
    bed.pass(60);
    assert_eq!(bed.run("SELECT count(*) FROM later"), ["2"]);
}

#[test]
fn no_part_of_a_run_commits_twice() {
    for (command, status) in [
        (INSERT.to_owned(), "succeeded"),
        (format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {INSERT}; COMMIT"), "succeeded"),
        (format!("{INSERT}; SET TRANSACTION READ ONLY"), "succeeded"),
        (format!("{INSERT}; TABLE later"), "succeeded"),
        (format!("DO 'BEGIN {INSERT}; COMMIT; PERFORM FROM later; END'"), "failed"),
    ] {
        let mut bed = Bed::new(&command);
        bed.fail_over_after(60);
        bed.run("CREATE TABLE later ()");
        assert_eq!([bed.pass(1), bed.pass(1)], [1, 0]);
        assert_eq!(bed.run("SELECT status FROM cron.job_run_details, t"), [status], "{command}");
    }
}

#[test]
fn attempts_history_jobs_and_concurrent_runs_are_bounded() {
    let mut bed = Bed::new("SELECT 1 / 0");
    for seconds in [60, 0, 0, 0, 0] {
        bed.fail_over_after(seconds);
    }
    bed.run(
        "INSERT INTO cron.job_run_details (jobid, runid) SELECT 1, generate_series(-1100, 0) UNION SELECT 2, -100000",
    );
    bed.pass(0);
    assert_eq!(bed.run("SELECT count(*), max(return_message) FROM cron.job_run_details"), ["1000|server restarted"]);

    bed.run("SELECT cron.schedule('* * * * *', 'SELECT') FROM generate_series(1, 17)");
    let mut due = bed.due_after(60);
    assert_eq!((due.len(), bed.pass(0)), (MAX_RUNS_OF_ROLE, 0));
    bed.run(
        "CREATE ROLE third LOGIN; SELECT cron.schedule_in_database(NULL, '1 second', '', current_database()::text, name)
         FROM unnest(ARRAY['clerk', 'third']) name, generate_series(1, 5)",
    );
    due.extend(bed.due_after(1));
    assert_eq!((due.len(), bed.pass(0)), (MAX_RUNS, 0));
    due.into_iter().for_each(JobRun::run);
    assert_eq!([bed.pass(0), bed.pass(0)], [MAX_RUNS_OF_ROLE + 2, 2]);
    bed.run("INSERT INTO cron.job (schedule, command) SELECT '1 second', '' FROM generate_series(19, 1000)");
    assert_eq!(bed.error("SELECT cron.schedule('1 second', '')"), "54000");
}

#[test]
fn a_role_has_only_its_own_jobs_and_rights() {
    let mut bed = Bed::new("VACUUM t");
    bed.run("GRANT pg_write_all_data TO clerk");
    bed.run("GRANT USAGE ON SCHEMA cron TO clerk; GRANT EXECUTE ON FUNCTION cron.alter_job TO clerk; SET ROLE clerk");
    bed.run("SELECT cron.schedule('first', '* * * * *', 'RESET SESSION AUTHORIZATION; TABLE pg_authid')");
    for (statement, code) in [
        ("UPDATE cron.job SET command = ''", "42501"),
        ("SELECT setval('cron.runid_seq', 1)", "42501"),
        ("DO 'BEGIN LOCK cron.job_run_details; END'", "42501"),
        ("SELECT cron.unschedule(1)", "42704"),
        ("SELECT cron.alter_job(1, command => '')", "42704"),
        ("SELECT cron.alter_job(2, username => 'postgres')", "42501"),
        ("SELECT cron.schedule_in_database('a', '1 second', '', 'postgres')", "42501"),
        ("SELECT cron.schedule('often', '')", "22023"),
    ] {
        assert_eq!(bed.error(statement), code, "{statement}");
    }
    assert_eq!(bed.pass(60), 2);
    assert_eq!(bed.run(HISTORY), ["2|failed|ERROR:  permission denied for table pg_authid"]);
    assert_eq!(bed.run("SELECT jobid FROM cron.job_status"), ["2"]);
    bed.run("SELECT cron.unschedule('first'); RESET ROLE");
    assert_eq!(bed.run("SELECT jobid, succeeded FROM cron.job_status"), ["1|1"]);
}

#[test]
fn the_objects_are_dropped_only_with_the_extension() {
    let mut bed = Bed::new(INSERT);
    for statement in ["DROP TABLE cron.job_run_details", "DROP SCHEMA cron CASCADE"] {
        assert_eq!(bed.error(statement), "2BP01");
    }
    assert_eq!(bed.pass(60), 1);
    assert_eq!(bed.run("DROP EXTENSION pg_cron; SELECT to_regnamespace('cron')"), ["NULL"]);
    assert_eq!(bed.pass(60), 0);
}

#[test]
fn a_job_does_not_pass_to_a_later_role_of_the_same_name() {
    let mut bed = Bed::new(INSERT);
    bed.run("SELECT cron.alter_job(1, username => 'clerk')");
    assert_eq!(bed.pass(60), 1);
    bed.run("ALTER ROLE clerk RENAME TO former; CREATE ROLE clerk LOGIN SUPERUSER");
    assert_eq!(bed.pass(60), 0);
    bed.run("SELECT cron.adopt_jobs()");
    assert_eq!(bed.pass(60), 1);
}

#[test]
fn long_messages_are_cut_between_characters() {
    let mut bed = Bed::new("DO $$BEGIN RAISE '%', repeat('€', 5000); END$$");
    assert_eq!([bed.pass(60), bed.pass(0)], [1, 0]);
    assert_eq!(bed.run("SELECT octet_length(return_message) FROM cron.job_run_details"), ["4094"]);
    assert_eq!(job_statuses(&bed.session.context().server)[0].last_error.as_ref().unwrap().chars().count(), 256);
}
