//! Session activity: the source of `pg_stat_activity`, and the target of cancel and terminate.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use alluvium_base::connection::Encryption;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::store::LockStatus;
use alluvium_base::usage::SessionTimes;
use alluvium_catalog::{Database, Role};
use alluvium_storage::Lsn;
use alluvium_syntax::{Disclosure, StatementText};
use alluvium_types::Inet;
use alluvium_types::functions::system::information;
use alluvium_types::functions::system::replication::{SenderProgress, SenderState};
use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};

use crate::locks::wait_event;
use crate::roster::{Roster, Summary, Ticket};

/// The greatest process number of a client. Drivers read the numbers as signed, and the workers of services have the next ones.
pub const LAST_CLIENT_PROCESS: u32 = 0x7FFF_0000;
/// The greatest process number that a compute assigns by counting. The sessions of gateways have greater ones, drawn at
/// random, so that they can keep them on another compute.
const LAST_COUNTED_PROCESS: u32 = 0x1000_0000;

/// A session's `pg_stat_activity.state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ActivityState {
    Active,
    Idle,
    IdleInTransaction,
    IdleInTransactionAborted,
}

impl ActivityState {
    /// Returns the value of `pg_stat_activity.state`.
    pub fn as_str(self) -> &'static str {
        match self {
            ActivityState::Active => "active",
            ActivityState::Idle => "idle",
            ActivityState::IdleInTransaction => "idle in transaction",
            ActivityState::IdleInTransactionAborted => "idle in transaction (aborted)",
        }
    }
}

/// One connected session as others see it.
pub struct SessionActivity {
    /// The process number that is reported to the client.
    pub process: u32,
    /// Secret that a cancel request must bring.
    pub secret: Vec<u8>,
    /// Role name.
    pub user: String,
    /// The OID of the role named by `user`.
    pub role_oid: u32,
    /// Database name.
    pub database: String,
    /// OID of the database.
    pub database_oid: u32,
    /// `address:port` of the client.
    pub client: String,
    /// `address:port` of the server that the client has reached.
    pub server: String,
    /// The TLS session, if the connection has one.
    pub encryption: Option<Encryption>,
    /// The value of `system_user`, as `method:identity`. It is `None` if the client has not proved an identity.
    pub system_user: Option<String>,
    /// The connection time, in microseconds since 2000-01-01 UTC.
    pub started_us: i64,
    /// The interrupt that is raised to cancel the session's statement or to terminate the session.
    pub interrupt: Arc<Interrupt>,
    pub now: Mutex<Now>,
}

impl SessionActivity {
    /// Changes the state, and counts the time spent in the previous one. Only the session itself may call this. Returns
    /// the locked activity for further changes.
    #[inline]
    pub fn enter_state(&self, state: ActivityState, now_us: i64) -> MutexGuard<'_, Now> {
        let mut now = self.now.lock();
        let mut times = SessionTimes::default();
        let spent_us = match now.state {
            ActivityState::Active => &mut times.active_us,
            ActivityState::Idle => &mut times.idle_us,
            ActivityState::IdleInTransaction | ActivityState::IdleInTransactionAborted => {
                &mut times.idle_in_transaction_us
            }
        };
        *spent_us = now_us.saturating_sub(now.state_changed_us).max(0).cast_unsigned();
        self.interrupt.usage.add_times(times);
        now.state = state;
        now.state_changed_us = now_us;
        now
    }

    /// Returns the address and the port of the session's client.
    pub fn client_address(&self) -> (Option<Arc<Inet>>, Option<i32>) {
        Inet::with_port(&self.client)
    }

    /// Returns the session's row of `pg_stat_activity`. `worker` is the `backend_type` of a background session, and
    /// `locks` has the locks of all sessions. `visible` is the LSN up to which new snapshots see commits.
    pub fn entry(&self, worker: Option<&'static str>, locks: &[LockStatus], visible: Lsn) -> information::Activity {
        let mut now = self.now.lock().clone();
        let oldest = now.open_transactions(visible).next();
        // The session's own state is ahead of what its client has been told.
        if now.has_commit_after(visible) {
            now.state = ActivityState::Active;
        }
        let (address, port) = self.client_address();
        information::Activity {
            pid: self.process as i32,
            database: self.database_oid,
            role: self.role_oid,
            application_name: now.application_name.to_string(),
            client_address: address,
            client_port: port,
            encryption: self.encryption.clone(),
            backend_start_us: self.started_us,
            xid: oldest.and_then(|open| open.number).map(|number| number as u32),
            transaction_start_us: oldest.map(|open| open.started_us),
            query_start_us: Some(now.query_started_us),
            state_change_us: Some(now.state_changed_us.max(now.query_started_us)),
            state: now.state.as_str().to_owned(),
            wait_event: match locks.iter().find(|lock| !lock.granted && lock.process == self.process) {
                Some(lock) => Some(wait_event(lock)),
                None if now.state == ActivityState::Active => {
                    let event = self.interrupt.wait().map(alluvium_base::interrupt::Wait::event);
                    event.map(|(kind, name)| (kind.to_owned(), name.to_owned()))
                }
                None => Some(("Client".to_owned(), "ClientRead".to_owned())),
            },
            sender: now.sender,
            worker,
            has_gateway: now.has_gateway,
            pin: now.pin,
            query: now.query.show(Disclosure::WithoutPasswords).into_owned(),
        }
    }
}

/// The changing part of [`SessionActivity`].
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Now {
    pub state: ActivityState,
    pub state_changed_us: i64,
    pub query: StatementText,
    pub query_started_us: i64,
    pub transaction_started_us: Option<i64>,
    /// The ID of the running transaction, if it has been assigned one.
    pub transaction_number: Option<u64>,
    /// Whether the running transaction has been rolled back, and only waits for its client to end the block.
    pub is_aborted: bool,
    /// Whether a transaction has ended since the query began.
    pub has_ended_transaction: bool,
    /// The transactions whose commits may not be visible yet, oldest first, with the LSNs of these commits. There are several in a
    /// pipeline. The limit on unconfirmed log bounds their number.
    pub committing: VecDeque<(Lsn, OpenTransaction)>,
    pub application_name: Arc<str>,
    pub transactions: TransactionCounts,
    /// The progress of a replication connection. It is `None` for other sessions.
    pub sender: Option<SenderProgress>,
    /// Whether the client is connected through a gateway.
    pub has_gateway: bool,
    /// The reason why the session of a gateway cannot move to another compute.
    pub pin: Option<&'static str>,
}

/// A transaction that has not ended for other sessions.
#[derive(Clone, Copy, Debug)]
pub struct OpenTransaction {
    /// The start, in microseconds since 2000-01-01 UTC.
    pub started_us: i64,
    /// The transaction ID, if one has been assigned.
    pub number: Option<u64>,
    /// The position among the session's transactions, from 1.
    pub ordinal: u64,
}

impl Now {
    /// Returns the state of a session that has run nothing.
    pub fn idle(application_name: Arc<str>, now_us: i64) -> Now {
        Now {
            state: ActivityState::Idle,
            state_changed_us: now_us,
            query: Default::default(),
            query_started_us: now_us,
            transaction_started_us: None,
            transaction_number: None,
            is_aborted: false,
            has_ended_transaction: false,
            committing: Default::default(),
            application_name,
            transactions: TransactionCounts::default(),
            sender: None,
            has_gateway: false,
            pin: None,
        }
    }

    /// Begins a transaction. As in PostgreSQL, the query that begins it has the same start. A query that has already ended a
    /// transaction, as a procedure can, keeps its start.
    pub fn begin_transaction(&mut self, now_us: i64) {
        self.transaction_started_us = Some(now_us);
        if self.state == ActivityState::Active && !self.has_ended_transaction {
            self.query_started_us = now_us;
        }
    }

    /// Ends the running transaction for other sessions after its rollback. [`Now::end_transaction`] must follow.
    pub fn abort_transaction(&mut self) {
        self.is_aborted = true;
        self.transaction_number = None;
    }

    fn running(&self) -> Option<OpenTransaction> {
        if self.is_aborted {
            return None;
        }
        let ordinal = self.transactions.committed + self.transactions.rolled_back + 1;
        Some(OpenTransaction { started_us: self.transaction_started_us?, number: self.transaction_number, ordinal })
    }

    /// Ends the running transaction. `commit` is the LSN of its commit, which is 0 if it wrote nothing, or `None` after a rollback.
    /// Other sessions see the transaction as open until the `visible` LSN reaches that commit.
    pub fn end_transaction(&mut self, commit: Option<Lsn>, visible: Lsn) {
        while self.committing.front().is_some_and(|(lsn, _)| *lsn <= visible) {
            self.committing.pop_front();
        }
        self.committing.extend(commit.filter(|lsn| *lsn > visible).zip(self.running()));
        self.transaction_started_us = None;
        self.transaction_number = None;
        self.is_aborted = false;
        self.has_ended_transaction = true;
        match commit {
            Some(_) => self.transactions.committed += 1,
            None => self.transactions.rolled_back += 1,
        }
    }

    /// Returns the session's transactions whose rows a snapshot at `visible` may lack, oldest first.
    pub fn open_transactions(&self, visible: Lsn) -> impl Iterator<Item = OpenTransaction> {
        let invisible = self.committing.iter().filter(move |(lsn, _)| *lsn > visible);
        invisible.map(|(_, open)| *open).chain(self.running())
    }

    fn has_commit_after(&self, visible: Lsn) -> bool {
        self.committing.back().is_some_and(|(lsn, _)| *lsn > visible)
    }
}

/// The counts of transactions that have ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct TransactionCounts {
    pub committed: u64,
    pub rolled_back: u64,
}

impl TransactionCounts {
    fn add(&mut self, other: TransactionCounts) {
        self.committed += other.committed;
        self.rolled_back += other.rolled_back;
    }
}

/// All sessions of a compute. A session is *connected* while it runs here, and *parked* while only its gateway has it.
#[derive(Default)]
pub struct Activity {
    /// The map is ordered, so that a stop ends the sessions in an order that a simulation can repeat.
    sessions: Mutex<BTreeMap<u32, Arc<SessionActivity>>>,
    /// The sessions that have ended before their last commit was visible. This is locked after `sessions`.
    departed: Mutex<Vec<Arc<SessionActivity>>>,
    /// The sessions of gateways. This is locked after `sessions` and `departed`.
    roster: Mutex<Roster>,
    last_process: AtomicU32,
    /// The transaction counts of sessions that have ended, by database.
    ended: Mutex<HashMap<u32, TransactionCounts>>,
}

impl Activity {
    /// A process number that no connected session has.
    pub fn next_process(&self) -> u32 {
        self.free_process(|| self.last_process.fetch_add(1, Ordering::Relaxed) % LAST_COUNTED_PROCESS + 1)
    }

    /// Maps random bits to a process number that no connected session has, and that [`Activity::next_process`] never
    /// returns on any compute.
    pub fn random_process(&self, mut bits: u32) -> u32 {
        self.last_process.fetch_add(1, Ordering::Relaxed);
        self.free_process(|| {
            bits = bits.wrapping_add(1);
            LAST_COUNTED_PROCESS + 1 + bits % (LAST_CLIENT_PROCESS - LAST_COUNTED_PROCESS)
        })
    }

    fn free_process(&self, mut next_candidate: impl FnMut() -> u32) -> u32 {
        let sessions = self.sessions.lock();
        loop {
            let process = next_candidate();
            if !sessions.contains_key(&process) && !self.roster().is_taken(process, None) {
                return process;
            }
        }
    }

    /// Locks the roster. No other method may be called while the guard exists.
    pub fn roster(&self) -> MutexGuard<'_, Roster> {
        self.roster.lock()
    }

    /// Registers a session that has begun on another compute, to which no connection limit applies. Fails with 57P03 if its process
    /// number is in use.
    pub fn enter_again(&self, session: Arc<SessionActivity>) -> Result<()> {
        let mut sessions = self.sessions.lock();
        require_free(&sessions, &self.roster(), session.process, None)?;
        self.last_process.fetch_add(1, Ordering::Relaxed);
        sessions.insert(session.process, session);
        Ok(())
    }

    /// Registers a resumed session that has a ticket. `is_listed` is false if it has got that ticket only now. Fails with 57P01 if
    /// it may not resume, with 57P03 if its process number is in use, and with 53300 if it is new to a replica that is at a limit.
    pub fn resume(
        &self,
        session: Arc<SessionActivity>,
        ticket: Ticket,
        is_listed: bool,
        role: &Role,
        database: &Database,
    ) -> Result<()> {
        let mut sessions = self.sessions.lock();
        let mut roster = self.roster();
        if roster.admit(ticket, is_listed)? {
            check_limits(&sessions, &roster, role, database)?;
        }
        require_free(&sessions, &roster, session.process, Some(ticket))?;
        roster.attach(session.process, ticket)?;
        self.last_process.fetch_add(1, Ordering::Relaxed);
        sessions.insert(session.process, session);
        Ok(())
    }

    /// Registers a session. Fails with 53300 beyond the connection limit of its role or database. Superusers are
    /// exempt.
    pub fn enter(&self, session: Arc<SessionActivity>, role: &Role, database: &Database) -> Result<()> {
        self.enter_with_ticket(session, None, role, database)
    }

    /// Like [`Activity::enter`], but a session with a ticket also gets an entry in the roster.
    pub fn enter_with_ticket(
        &self,
        session: Arc<SessionActivity>,
        ticket: Option<Ticket>,
        role: &Role,
        database: &Database,
    ) -> Result<()> {
        let mut sessions = self.sessions.lock();
        let mut roster = self.roster();
        check_limits(&sessions, &roster, role, database)?;
        if let Some(ticket) = ticket {
            require_free(&sessions, &roster, session.process, None)?;
            roster.attach(session.process, ticket)?;
        }
        sessions.insert(session.process, session);
        Ok(())
    }

    /// Adds a parked session whose description its gateway has supplied. The caller must have verified its origin.
    pub fn supply(&self, ticket: Ticket, summary: Summary, now_us: i64) {
        let sessions = self.sessions.lock();
        if !sessions.contains_key(&summary.process) {
            self.roster().supply(ticket, summary, now_us);
        }
    }

    /// Terminates a session, whether it is connected or parked by now. Returns its ticket if its gateway has to hear of that.
    pub fn terminate(&self, session: &SessionActivity) -> Option<Ticket> {
        let sessions = self.sessions.lock();
        let ticket = self.roster().terminate(session.process);
        let resumed = sessions.get(&session.process).filter(|_| ticket.is_some());
        resumed.map_or(session, |resumed| &**resumed).interrupt.raise(InterruptReason::Shutdown);
        ticket
    }

    /// Unregisters a session, which is then parked if it has an entry in the roster. Its number may belong to a resumed session by
    /// now, which stays.
    pub fn leave(&self, session: &Arc<SessionActivity>, visible: Lsn) {
        let mut sessions = self.sessions.lock();
        if sessions.get(&session.process).is_some_and(|known| Arc::ptr_eq(known, session)) {
            sessions.remove(&session.process);
            self.roster().park(session);
            let mut departed = self.departed.lock();
            departed.push(Arc::clone(session));
            departed.retain(|session| session.now.lock().has_commit_after(visible));
            let counts = session.now.lock().transactions;
            self.ended.lock().entry(session.database_oid).or_default().add(counts);
        }
    }

    /// Returns the counts of transactions that have ended in a database since the server started.
    pub fn transactions(&self, database: u32) -> TransactionCounts {
        let sessions = self.sessions.lock();
        let mut counts = self.ended.lock().get(&database).copied().unwrap_or_default();
        let connected = sessions.values().filter(|session| session.database_oid == database);
        connected.for_each(|session| counts.add(session.now.lock().transactions));
        counts
    }

    /// Whether any client is connected, and how many have connected so far.
    pub fn connections(&self) -> (bool, u32) {
        (!self.sessions.lock().is_empty(), self.last_process.load(Ordering::Relaxed))
    }

    /// Returns the counts of transactions that have ended in any database.
    pub fn all_transactions(&self) -> TransactionCounts {
        let sessions = self.sessions.lock();
        let mut counts = TransactionCounts::default();
        self.ended.lock().values().for_each(|ended| counts.add(*ended));
        sessions.values().for_each(|session| counts.add(session.now.lock().transactions));
        counts
    }

    /// Returns the connected sessions, and then the parked ones.
    pub fn with_parked(&self) -> Vec<Arc<SessionActivity>> {
        let sessions = self.sessions.lock();
        let roster = self.roster();
        sessions.values().chain(roster.parked()).cloned().collect()
    }

    /// Returns a connected or parked session.
    pub fn find(&self, process: u32) -> Option<Arc<SessionActivity>> {
        let sessions = self.sessions.lock();
        sessions.get(&process).cloned().or_else(|| self.roster().parked_session(process))
    }

    /// The connected sessions by process number.
    pub fn sessions(&self) -> Vec<Arc<SessionActivity>> {
        let mut sessions: Vec<_> = self.sessions.lock().values().cloned().collect();
        sessions.sort_by_key(|session| session.process);
        sessions
    }

    /// The sessions that system views show: the connected and parked ones, and those that have left a commit after the `visible` LSN.
    pub fn shown_sessions(&self, visible: Lsn) -> Vec<Arc<SessionActivity>> {
        let sessions = self.sessions.lock();
        let mut departed = self.departed.lock();
        departed.retain(|session| session.now.lock().has_commit_after(visible));
        let roster = self.roster();
        let parked = roster.parked().filter(|parked| departed.iter().all(|other| other.process != parked.process));
        sessions.values().chain(departed.iter()).chain(parked).cloned().collect()
    }

    /// A connected session by its process number.
    pub fn session(&self, process: u32) -> Option<Arc<SessionActivity>> {
        self.sessions.lock().get(&process).cloned()
    }

    /// Handles a client's cancel request. A wrong secret is silently ignored, as in PostgreSQL.
    pub fn cancel(&self, process: u32, secret: &[u8]) {
        if let Some(session) = self.session(process)
            && session.secret.len() == secret.len()
            // The time of this comparison does not reveal how many bytes are right.
            && session.secret.iter().zip(secret).fold(0, |difference, (own, given)| difference | (own ^ given)) == 0
            && session.now.lock().state == ActivityState::Active
        {
            session.interrupt.raise(InterruptReason::UserCancel);
        }
    }

    /// Asks the sessions that are not in a transaction to end. Returns the number of other sessions. The sessions
    /// in `spared`, an ascending list of process numbers, count among those.
    pub fn terminate_idle(&self, spared: &[u32]) -> usize {
        let sessions = self.sessions.lock();
        let is_busy = |session: &&Arc<SessionActivity>| {
            if spared.binary_search(&session.process).is_ok() {
                return true;
            }
            let now = session.now.lock();
            now.state != ActivityState::Idle && now.sender.is_none_or(|sender| sender.state == SenderState::Startup)
        };
        let (busy, idle): (Vec<_>, Vec<_>) = sessions.values().partition(is_busy);
        idle.iter().for_each(|session| session.interrupt.raise(InterruptReason::Shutdown));
        busy.len()
    }

    /// Asks every connected session to end.
    pub fn terminate_all(&self) {
        self.sessions.lock().values().for_each(|session| session.interrupt.raise(InterruptReason::Shutdown));
    }
}

type Connected = BTreeMap<u32, Arc<SessionActivity>>;

/// Fails with 57P03 if a process number belongs to a connected session, or to a parked one with another ticket.
fn require_free(sessions: &Connected, roster: &Roster, process: u32, ticket: Option<Ticket>) -> Result<()> {
    if sessions.contains_key(&process) || roster.is_taken(process, ticket) {
        return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("process number {process} is in use")));
    }
    Ok(())
}

/// Whether a connection limit applies to a role in a database.
pub fn is_limited(role: &Role, database: &Database) -> bool {
    !role.superuser && (role.connection_limit >= 0 || database.connection_limit >= 0)
}

/// Fails with 53300 if the connected and the parked sessions have reached the limit of a role or a database.
fn check_limits(sessions: &Connected, roster: &Roster, role: &Role, database: &Database) -> Result<()> {
    let check = |kind: &str, name: &str, limit: i32, counts: &dyn Fn(&SessionActivity) -> bool| {
        let count = || sessions.values().chain(roster.parked()).filter(|other| counts(other)).count();
        if usize::try_from(limit).is_ok_and(|limit| count() >= limit) {
            let message = format!("too many connections for {kind} \"{name}\"");
            return Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message));
        }
        Ok(())
    };
    if is_limited(role, database) {
        check("role", &role.name, role.connection_limit, &|other| other.role_oid == role.oid)?;
        check("database", &database.name, database.connection_limit, &|other| other.database_oid == database.oid)?;
    }
    Ok(())
}
