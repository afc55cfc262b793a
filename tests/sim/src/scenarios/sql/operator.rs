//! The course of a seed: the set-up, faults, perhaps a restore and its undoing, and the last audit.

use std::sync::Arc;

use alluvium_cluster::{InstanceType, Role, RoleKind, Source, Storage};
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::MAIN_NAME;
use alluvium_failover::RoleSource;
use alluvium_storage::BranchId;

use super::audit::{Auditor, check_flows, check_replicas, check_slots};
use super::faults::{self, JOB_MARK};
use super::ledger::ACCOUNTS;
use super::{BEGINNING_US, Run, SUBSCRIBER, consumer, reader, writer};
use crate::pages::log::SimLog;
use crate::threads::block_on;
use crate::world::MAIN;

/// The nodes of the primary instance of `main`.
const PRIMARY_NODES: [u64; 2] = [201, 202];
/// The node of the read replica of `main`.
pub const REPLICA_NODE: u64 = 203;
const SUBSCRIBER_NODES: [u64; 2] = [211, 212];
const WRITERS: usize = 3;

/// `transfer` and `job_effect` have no unique key, so that a repeated transaction shows as a second row.
const SCHEMA: &str = "
    CREATE TABLE account (id int PRIMARY KEY, balance int, version int);
    CREATE INDEX ON account (balance);
    CREATE TABLE transfer (id int, ticket serial, mark text);
    CREATE TABLE widening AS SELECT 0 AS audits;
    CREATE TABLE job_effect (run bigint, attempt int, due timestamptz, mark text);
    CREATE PUBLICATION bank FOR TABLE account, transfer;
    CREATE EXTENSION pg_cron";
const JOB_COMMITS: &str = "SELECT count(*) FROM job_effect";
const IS_JOB_DETACHED: &str = "SELECT detached FROM cron.job_status";
const IDENTITY: &str = "SELECT system_identifier, timeline_id FROM pg_control_system(), pg_control_checkpoint()";

struct Operator<'a> {
    run: &'a Run,
    storage: Storage,
    main: Auditor<'a>,
    subscriber: Auditor<'a>,
}

/// Runs a seed to its end. The last digit of its number chooses the restore, so that any ten seeds in a row have each kind.
pub fn operate(run: &Arc<Run>, seed: u64) {
    let mut operator = Operator::set_up(run);
    let identity = operator.main.text(IDENTITY);
    let inherited_commits = operator.subscriber.text(JOB_COMMITS);
    operator.inject_faults(1);
    match seed % 10 {
        digit @ 0..=2 => operator.restore_main(digit != 0),
        3 => operator.restore_subscriber(),
        _ => operator.inject_faults(run.between(1, 3)),
    }
    run.wait_for("a primary", || run.primary(MAIN_NAME));
    let acknowledged = run.events().acknowledged;
    run.wait_for("a commit after the last fault", || (run.events().acknowledged > acknowledged).then_some(()));
    faults::correct_clocks(run);

    let _no_writers = run.writing.write();
    let Operator { mut main, mut subscriber, .. } = operator;
    let settled = main.settle();
    run.ledger.lock().must_confirm = true;
    main.check_job();
    main.check_structure();
    check_replicas(run, main.branch, &settled);
    if main.branch == MAIN {
        main.expect(IDENTITY, &identity);
        check_flows(run, &mut subscriber, &settled);
        check_slots(run);
    } else {
        assert_ne!(main.text(IDENTITY), identity, "a restore must change the timeline");
        subscriber.await_rows("SELECT state, error_code FROM alluvium_subscriptions", "failed|55000");
    }
    // The subscriber began as a branch of `main`, so it has a copy of the job, which must not have run.
    subscriber.expect(JOB_COMMITS, &inherited_commits);
}

/// Waits for the branch `main`, and starts its primary and its standby. Returns the administration of branches.
pub fn start_primary_instance(run: &Arc<Run>) -> Storage {
    let log = SimLog::new(run.clients.clone());
    let sim = run.sim.clone();
    let storage = Storage::new(log.clone(), log, run.plane.pages.clone(), move || BEGINNING_US + sim.now() * 1_000);
    run.wait_for("the first branch", || block_on(storage.branch(MAIN_NAME)).ok());
    for id in PRIMARY_NODES {
        run.start_node(id, MAIN_NAME, RoleSource::Pool { takes: vec![InstanceType::Primary], primary_nodes: 2 });
    }
    storage
}

/// Returns a role that a node keeps.
pub fn fixed(kind: RoleKind, branch_name: &str) -> RoleSource {
    RoleSource::Fixed(Role::fixed(kind, branch_name.to_owned()))
}

/// Returns the newest state of a branch as the source of another.
pub fn present_state(branch_name: &str) -> Source {
    Source::Branch(branch_name.to_owned(), BranchPoint::Now)
}

impl<'a> Operator<'a> {
    /// Starts the nodes and the clients. The subscription has only begun to copy its tables when this returns.
    fn set_up(run: &'a Arc<Run>) -> Self {
        let storage = start_primary_instance(run);
        let mut main = Auditor::new(run, MAIN_NAME, MAIN);
        main.text(SCHEMA);
        main.text(&format!("INSERT INTO account SELECT generate_series(0, {ACCOUNTS} - 1), 0, 0"));
        main.text("SELECT pg_create_logical_replication_slot('consumer', 'test_decoding')");
        let command =
            format!("INSERT INTO job_effect SELECT runid, attempts, started_until, '{JOB_MARK}' FROM cron.job_state");
        // Without a second transaction, a fault would hardly ever fall between the commit of a run and the record of its end.
        let rest = if run.percent(50) { "; COMMIT; SELECT pg_sleep(0.5)" } else { "" };
        main.text(&format!("SELECT cron.schedule('1 second', $${command}{rest}$$)"));
        if run.percent(30) {
            run.start_node(REPLICA_NODE, MAIN_NAME, fixed(RoleKind::Replica, MAIN_NAME));
        }

        let made = block_on(storage.create(SUBSCRIBER, &present_state(MAIN_NAME), None)).expect("no fault has begun");
        if run.percent(30) {
            for id in SUBSCRIBER_NODES {
                run.start_node(id, SUBSCRIBER, fixed(RoleKind::Standby, SUBSCRIBER));
            }
        } else {
            run.start_node(SUBSCRIBER_NODES[0], SUBSCRIBER, fixed(RoleKind::Primary, SUBSCRIBER));
        }
        let mut subscriber = Auditor::new(run, SUBSCRIBER, BranchId(made.number));
        subscriber.expect("DELETE FROM account; SELECT slot_name FROM pg_replication_slots", "");
        for _ in 0..WRITERS {
            run.start_client("writer", writer::write);
        }
        run.start_client("reader", reader::read_main);
        run.start_client("reader", reader::read_subscriber);
        run.start_client("consumer", consumer::consume);
        let [first, second] = PRIMARY_NODES;
        let source = format!("host={first},{second} target_session_attrs=primary connect_timeout=1");
        subscriber.text(&format!("CREATE SUBSCRIPTION bank CONNECTION '{source}' PUBLICATION bank"));
        Operator { run, storage, main, subscriber }
    }

    fn inject_faults(&self, count: u64) {
        for _ in 0..count {
            faults::inject(self.run);
        }
    }

    /// Restores a branch in place while its clients work, and returns its new number.
    fn restore(&self, branch_name: &str, source: &Source, saved_as: &str) -> BranchId {
        tracing::warn!(now = self.run.sim.now(), branch_name, ?source, "a restore begins");
        let restored = block_on(self.storage.restore(branch_name, source, Some(saved_as)));
        BranchId(restored.expect("the log and the page server answer").0.number)
    }

    /// Restores `main` to a point before a fault. Then it either undoes the restore or adopts the job.
    fn restore_main(&mut self, is_undone: bool) {
        let run = self.run;
        let no_writers = run.writing.write();
        self.main.settle();
        let point = self.storage.create_restore_point("point", MAIN_NAME, BranchPoint::Now, None);
        block_on(point).expect("the log and the page server answer");
        run.ledger.lock().note_restore_point(MAIN);
        drop(no_writers);
        self.inject_faults(1);

        self.main.branch = self.restore(MAIN_NAME, &Source::RestorePoint("point".to_owned()), "saved");
        run.events().restores += 1;
        self.main.expect("SELECT DISTINCT wal_status FROM pg_replication_slots", "lost");
        self.main.expect(IS_JOB_DETACHED, "t");
        let restored_commits = self.main.text(JOB_COMMITS);
        self.inject_faults(1);
        self.main.expect(JOB_COMMITS, &restored_commits);
        if !is_undone {
            self.main.text("SELECT cron.adopt_jobs()");
            return;
        }
        let no_writers = run.writing.write();
        self.main.settle();
        drop(no_writers);
        self.main.branch = self.restore(MAIN_NAME, &present_state("saved"), "undone");
        assert_eq!(self.main.branch, MAIN, "the saved branch itself returns");
        run.events().restores_undone += 1;
    }

    /// Restores the subscriber, whose subscription must then stand still, and undoes that.
    fn restore_subscriber(&mut self) {
        self.subscriber.branch = self.restore(SUBSCRIBER, &present_state(SUBSCRIBER), "saved");
        self.subscriber.expect("SELECT state FROM alluvium_subscriptions", "detached");
        let restored = self.subscriber.snapshot();
        self.inject_faults(1);
        assert_eq!(self.subscriber.snapshot(), restored, "a detached subscription has applied changes");
        self.subscriber.branch = self.restore(SUBSCRIBER, &present_state("saved"), "undone");
        self.run.events().subscriber_restores += 1;
    }
}
