//! The checks of a database whose writers have left. They resolve every unknown outcome, and then allow only one state.

use alluvium_base::error::Result;
use alluvium_directory::record::MAIN_NAME;
use alluvium_storage::BranchId;

use super::ledger::{Ddl, Snapshot};
use super::network::{Port, Session, number};
use super::reader::read_snapshot;
use super::{Run, SUBSCRIBER};

/// The only failure that a run of the job may have: its primary was lost between its two transactions.
const PARTLY_COMMITTED: &str = "server restarted after a part of the command had committed";

/// A client of the primary of one branch. It connects again after an error, since the last failover may not be over.
pub struct Auditor<'a> {
    run: &'a Run,
    branch_name: &'static str,
    pub branch: BranchId,
    session: Option<Session>,
}

impl<'a> Auditor<'a> {
    pub fn new(run: &'a Run, branch_name: &'static str, branch: BranchId) -> Self {
        Auditor { run, branch_name, branch, session: None }
    }

    /// Repeats `attempt` until it gives a value.
    fn until<T>(&mut self, goal: &str, mut attempt: impl FnMut(&mut Session) -> Result<Option<T>>) -> T {
        let run = self.run;
        run.wait_for(goal, || {
            let port = run.primary(self.branch_name).filter(|port| port.branch == self.branch)?;
            let session = self.session.take().filter(|session| session.port.branch == self.branch);
            let mut session = session.or_else(|| Session::open(run, port, &[]).ok())?;
            let value = attempt(&mut session).ok()?;
            self.session = Some(session);
            value
        })
    }

    /// Runs statements that may be repeated, and returns their rows.
    pub fn text(&mut self, sql: &str) -> String {
        self.until(sql, |session| session.text(sql).map(Some))
    }

    /// Checks the rows of a query.
    pub fn expect(&mut self, sql: &str, expected: &str) {
        assert_eq!(self.text(sql), expected, "on {}: {sql}", self.branch_name);
    }

    /// Waits until a query has these rows.
    pub fn await_rows(&mut self, sql: &str, expected: &str) {
        self.until(&format!("{expected:?} from {sql}"), |session| Ok((session.text(sql)? == expected).then_some(())));
    }

    pub fn snapshot(&mut self) -> Snapshot {
        self.until("a snapshot", |session| read_snapshot(session).map(Some))
    }

    /// Checks the rows and the schema of `main`, and returns its rows. No writer may have a session.
    pub fn settle(&mut self) -> Snapshot {
        // An abandoned transaction holds locks until its commit is in the log's order, and this commit comes after it.
        self.text("SELECT FROM account FOR UPDATE; UPDATE widening SET audits = audits + 1");
        let snapshot = self.snapshot();
        let run = self.run;
        run.ledger.lock().settle(self.branch, &snapshot);
        self.until("the schema", |session| check_schema(run, session, &snapshot).map(Some));
        snapshot
    }

    /// Checks the trees and the indexes.
    pub fn check_structure(&mut self) {
        self.expect("SELECT * FROM alluvium_check()", "");
    }

    /// Checks that the job goes on, and that each of its runs has committed exactly once.
    pub fn check_job(&mut self) {
        let last = self.text("SELECT coalesce(max(run), 0) FROM job_effect");
        self.await_rows(&format!("SELECT max(run) > {last} FROM job_effect"), "t");
        let query = "SELECT runid, count(run), coalesce(max(attempt), 0), status, return_message \
            FROM cron.job_run_details FULL JOIN job_effect ON run = runid GROUP BY runid, status, return_message";
        for row in self.until(query, |session| session.query(query).map(Some)) {
            let commits = number(&row, 1);
            let is_right = match row.0[3].as_deref() {
                Some("succeeded") => commits == 1,
                Some("running") => commits <= 1,
                _ => commits == 1 && row.0[4].as_deref() == Some(PARTLY_COMMITTED),
            };
            assert!(is_right, "a run of the job has committed {commits} times: {row:?}");
            self.run.events().job_runs += commits.cast_unsigned();
            self.run.events().job_retries += u64::from(number(&row, 2) > 1);
        }
        self.expect("SELECT due FROM job_effect GROUP BY due HAVING count(*) > 1", "");
    }
}

/// Checks that exactly the DDL of a snapshot's transfers has taken effect.
fn check_schema(run: &Run, session: &mut Session, snapshot: &Snapshot) -> Result<()> {
    let objects = run.ledger.lock().objects_after(&snapshot.transfers);
    let transfers = run.ledger.lock().transfers.clone();
    let columns = session.text("SELECT * FROM widening")?;
    for (number, transfer) in transfers.iter().enumerate() {
        let exists = match transfer.ddl {
            None | Some(Ddl::DropTable(_)) => continue,
            Some(Ddl::AddColumn) => columns.split('|').skip(1).any(|value| value == number.to_string()),
            Some(Ddl::CreateTable) if objects.contains(&number) => {
                session.text(&format!("TABLE made_{number}"))? == number.to_string()
            }
            Some(_) => !session.text(&format!("SELECT to_regclass('made_{number}')"))?.is_empty(),
        };
        assert_eq!(exists, objects.contains(&number), "the existence of made_{number}: {transfer:?}");
    }
    Ok(())
}

/// Waits until each replica of `main` has the rows of its settled primary, and checks its schema and its index.
pub fn check_replicas(run: &Run, branch: BranchId, settled: &Snapshot) {
    let agrees = |port| -> Result<bool> {
        let mut session = Session::open(run, port, &[])?;
        if session.port.branch != branch || read_snapshot(&mut session)? != *settled {
            return Ok(false);
        }
        let indexed =
            "SET enable_seqscan = off; SELECT count(*), sum(balance) FROM account WHERE balance > -1000000000";
        assert_eq!(session.text(indexed)?, format!("{}|0", settled.accounts.len()));
        check_schema(run, &mut session, settled).map(|()| true)
    };
    run.wait_for("the replicas to catch up", || {
        let mut replicas = run.ports(MAIN_NAME);
        replicas.retain(|port| port.epoch.is_none());
        let nodes = run.nodes.lock().values().filter(|node| node.branch_name == MAIN_NAME).count();
        (replicas.len() == nodes - 1 && replicas.into_iter().all(|port| agrees(port) == Ok(true))).then_some(())
    });
}

/// Waits until the consumer and the subscriber have exactly the transfers of the settled primary.
pub fn check_flows(run: &Run, subscriber: &mut Auditor<'_>, settled: &Snapshot) {
    assert_eq!(subscriber.branch_name, SUBSCRIBER);
    run.wait_for("the consumer to catch up", || (run.ledger.lock().streamed == settled.transfers).then_some(()));
    subscriber.until("the subscriber to catch up", |session| Ok((read_snapshot(session)? == *settled).then_some(())));
}

/// Waits until the slots of the consumer and of the subscriber have confirmed the last transfer, which both must have received.
///
/// The node that serves a slot shows a position before it has stored it, so a second node must show the position too.
pub fn check_slots(run: &Run) {
    let last = run.ledger.lock().last_streamed.expect("a transfer has committed after the last fault");
    for slot in ["consumer", "bank"] {
        let sql =
            format!("SELECT confirmed_flush_lsn >= '{last}' FROM pg_replication_slots WHERE slot_name = '{slot}'");
        let has_advanced = |port: Port| {
            Session::open(run, port, &[]).and_then(|mut session| session.text(&sql)).is_ok_and(|rows| rows == "t")
        };
        run.wait_for(&format!("the slot {slot} to advance to {last}"), || {
            let ports = run.ports(MAIN_NAME);
            (ports.len() >= 2 && ports.into_iter().all(has_advanced)).then_some(())
        });
        run.events().slots_advanced += 1;
    }
}
