//! [`Roster`]: the sessions that gateways carry, whether or not they are on this compute at present.
//!
//! A session that leaves its compute keeps a small entry here until its gateway says that it has ended. A primary stores a *record*
//! of the gateways that may have sessions, and of the terminations that they have not acknowledged. Its successor *awaits* those
//! gateways, which supply the entries again. A gateway that stays silent is *given up*, which ends its *tenure*.
//!
//! ```text
//! login ──► attached ◄──► parked ──► gone, terminated, or given up with its gateway
//!                           ▲
//!        supplied by a gateway
//! ```
//!
//! # Invariants
//!
//! - A session resumes on a primary only if it has an entry, or if its gateway is still awaited. Callers wait for such gateways, or
//!   give them up, before they list or count sessions. So a session that an answer has omitted never comes back.
//! - A replica stores nothing. A session without an entry resumes there under the connection limits, like a new one.
//! - Time is counted in ticks of the caller, so a compute that was paused gives up no gateway.

mod links;
mod record;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;

use self::links::Link;
pub use self::links::{Order, Wake};
pub use self::summary::Summary;
use crate::activity::SessionActivity;

/// The interval at which [`Roster::tick`] must be called.
pub const TICK: Duration = Duration::from_millis(100);
/// The silence after which a gateway is given up.
pub const SILENT_TICKS: u32 = 300;
/// The time for which a gateway is kept after its link has closed. DROP DATABASE waits longer than this.
pub const CLOSED_TICKS: u32 = 30;
/// The time for which awaited gateways may supply nothing, after a statement or a login has begun to wait.
pub const DEMAND_TICKS: u32 = 50;
/// The time for which a new replica awaits gateways. It has no record of them.
pub const OPENING_TICKS: u32 = 10;
/// The maximum number of entries.
pub const MAX_ENTRIES: usize = 200_000;
/// The maximum number of gateways.
pub const MAX_GATEWAYS: usize = 1024;
/// The number of unacknowledged terminations beyond which a gateway is given up after [`CLOSED_TICKS`] of silence. Each further
/// termination would store all of them again.
pub const MAX_UNACKNOWLEDGED: usize = 1024;
/// The tenure of all gateways on a replica.
const REPLICA_TENURE: u64 = 0;

/// The identity of a session in the roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The random number that the gateway has drawn at its start.
    pub gateway: u64,
    /// The gateway's tenure at the session's login.
    pub tenure: u64,
    /// The gateway's number for the session. It is never used again.
    pub number: u64,
}

struct Entry {
    ticket: Ticket,
    /// The session as others see it, while it is not on this compute.
    parked: Option<Arc<SessionActivity>>,
    /// Whether the gateway has been asked to report the session's end.
    is_watched: bool,
}

struct Gateway {
    tenure: u64,
    /// The version of the record that first has the tenure.
    since_version: u64,
    /// Whether the gateway may have sessions that have no entry.
    is_awaited: bool,
    /// The ticks until the gateway is given up, unless it is heard.
    ticks_left: u32,
    /// Whether a replica has given the gateway up, and has not heard it since.
    is_given_up: bool,
    /// The process numbers of its entries, by the gateway's numbers.
    processes: BTreeMap<u64, u32>,
    /// The numbers of the terminated sessions whose end it has not acknowledged.
    terminated: BTreeSet<u64>,
}

impl Gateway {
    fn new(tenure: u64, since_version: u64) -> Gateway {
        Gateway {
            tenure,
            since_version,
            is_awaited: false,
            ticks_left: SILENT_TICKS,
            is_given_up: false,
            processes: BTreeMap::new(),
            terminated: BTreeSet::new(),
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Kind {
    /// The server has no gateways.
    #[default]
    Unused,
    /// The server is a primary, and has not read the record yet.
    Unread,
    Primary,
    Replica,
}

/// The sessions of gateways on one server.
#[derive(Default)]
pub struct Roster {
    kind: Kind,
    gateways: BTreeMap<u64, Gateway>,
    /// The links by their gateways. A gateway can have a link and no tenure.
    links: BTreeMap<u64, Link>,
    /// The entries by their process numbers.
    entries: BTreeMap<u32, Entry>,
    /// The number of changes that must be stored, and the part of them that is durable.
    version: u64,
    stored_version: u64,
    opening_ticks: u32,
    /// The version of the record in which the last tenure has ended.
    given_up_version: u64,
    /// The ticks until the awaited gateways are given up, if a statement or a login has waited for them.
    demand_ticks: Option<u32>,
    /// The number of gateways that have been given up since [`Roster::tick`] last returned it.
    given_up: u64,
    /// The interrupt that all parked sessions share. Nothing polls it.
    interrupt: Arc<Interrupt>,
}

impl Roster {
    /// Notes that gateways may use the server. Later calls change nothing.
    pub fn open(&mut self, is_replica: bool) {
        if self.kind == Kind::Unused {
            self.kind = if is_replica { Kind::Replica } else { Kind::Unread };
            self.opening_ticks = if is_replica { OPENING_TICKS } else { 0 };
        }
    }

    /// Whether some sessions may lack an entry, because a gateway has yet to supply them.
    pub fn is_awaiting(&self) -> bool {
        self.is_unread() || self.opening_ticks > 0 || self.gateways.values().any(|gateway| gateway.is_awaited)
    }

    /// Whether sessions can be listed or counted without a wait.
    pub fn is_settled(&self) -> bool {
        !self.is_awaiting() && self.given_up_version <= self.stored_version
    }

    /// Starts the deadline for the awaited gateways. It keeps running if the waiting statement is interrupted.
    pub fn demand(&mut self) {
        self.demand_ticks.get_or_insert(DEMAND_TICKS);
    }

    /// Whether that deadline has been started, and the roster is not settled yet. The compute must stay awake
    /// meanwhile, or its successor would begin the same wait.
    pub fn is_in_demand(&self) -> bool {
        self.demand_ticks.is_some() && !self.is_settled()
    }

    /// Gives up the gateways that are still awaited.
    pub fn stop_awaiting(&mut self) {
        self.opening_ticks = 0;
        let awaited: Vec<u64> = self.awaited().collect();
        awaited.into_iter().for_each(|gateway| self.give_up(gateway));
    }

    fn awaited(&self) -> impl Iterator<Item = u64> {
        self.gateways.iter().filter(|(_, gateway)| gateway.is_awaited).map(|(id, _)| *id)
    }

    /// Gives up the gateways that have been silent for too long. Returns how many have been given up since the last call.
    pub fn tick(&mut self) -> u64 {
        self.opening_ticks = self.opening_ticks.saturating_sub(1);
        self.demand_ticks = self.demand_ticks.map(|ticks| ticks.saturating_sub(1));
        if self.demand_ticks == Some(0) {
            self.stop_awaiting();
        }
        let mut expired = Vec::new();
        for (id, gateway) in &mut self.gateways {
            gateway.ticks_left = gateway.ticks_left.saturating_sub(1);
            let is_costly = gateway.terminated.len() > MAX_UNACKNOWLEDGED;
            if gateway.ticks_left == 0 || (is_costly && gateway.ticks_left <= SILENT_TICKS - CLOSED_TICKS) {
                expired.push(*id);
            }
        }
        expired.into_iter().for_each(|gateway| self.give_up(gateway));
        std::mem::take(&mut self.given_up)
    }

    fn give_up(&mut self, id: u64) {
        let Some(mut gateway) = self.gateways.remove(&id) else { return };
        self.given_up += u64::from(!gateway.is_given_up);
        // A link that still exists begins again, so that a replica gets the entries back.
        self.links.remove(&id);
        if self.kind == Kind::Primary {
            gateway.processes.values().for_each(|process| _ = self.entries.remove(process));
            self.version += 1;
            self.given_up_version = self.version;
            return;
        }
        // No tenure ends on a replica, so the sessions that are attached must keep their entries.
        gateway.processes.retain(|_, process| {
            let is_attached = self.entries.get(&*process).is_some_and(|entry| entry.parked.is_none());
            if !is_attached {
                self.entries.remove(&*process);
            }
            is_attached
        });
        // The terminations stay for one more period, so that a statement that waits for them does not take them for acknowledged.
        if !gateway.processes.is_empty() || !(gateway.terminated.is_empty() || gateway.is_given_up) {
            self.gateways.insert(id, Gateway { ticks_left: SILENT_TICKS, is_given_up: true, ..gateway });
        }
    }

    /// Returns the ticket for a new session, if that needs no change of the record.
    pub fn ticket(&self, id: u64, number: u64) -> Option<Ticket> {
        let gateway = self.gateways.get(&id).filter(|gateway| gateway.since_version <= self.stored_version)?;
        (self.entries.len() < MAX_ENTRIES).then_some(Ticket { gateway: id, tenure: gateway.tenure, number })
    }

    /// Gives a gateway a tenure that is made of `random_bits`, unless it has one or there is no room. The record must have been read.
    pub fn enroll(&mut self, id: u64, random_bits: u64) {
        assert!(matches!(self.kind, Kind::Primary | Kind::Replica), "gateway {id} precedes the record");
        if self.gateways.contains_key(&id) {
            return;
        }
        // A compute that always stops within the limit on silence would otherwise collect dead gateways.
        if self.gateways.len() >= MAX_GATEWAYS {
            let Some(awaited) = self.awaited().next() else { return };
            self.give_up(awaited);
        }
        let mut tenure = REPLICA_TENURE;
        if self.kind == Kind::Primary {
            tenure = random_bits | 1;
            self.version += 1;
        }
        self.gateways.insert(id, Gateway::new(tenure, self.version));
    }

    /// Returns the gateway of a session that has neither been terminated nor outlived its tenure.
    fn gateway_of(&self, ticket: Ticket) -> Option<&Gateway> {
        let gateway = self.gateways.get(&ticket.gateway)?;
        (gateway.tenure == ticket.tenure && !gateway.terminated.contains(&ticket.number)).then_some(gateway)
    }

    /// Whether a process number belongs to another session than that of `ticket`.
    pub(crate) fn is_taken(&self, process: u32, ticket: Option<Ticket>) -> bool {
        self.entries.get(&process).is_some_and(|entry| Some(entry.ticket) != ticket)
    }

    /// Decides whether a session may resume, and returns whether it must pass the connection limits. `is_listed` is false for a
    /// session that gets its ticket only now. Fails with 57P01.
    pub(crate) fn admit(&mut self, ticket: Ticket, is_listed: bool) -> Result<bool> {
        if self.kind == Kind::Replica {
            self.enroll(ticket.gateway, 0);
        }
        let ended = |reason: &str| {
            let message = format!("terminating connection because the session cannot be resumed: {reason}");
            SqlError::new(SqlState::ADMIN_SHUTDOWN, message)
        };
        if self.gateways.get(&ticket.gateway).is_none_or(|gateway| gateway.tenure != ticket.tenure) {
            return Err(ended("its gateway has been out of contact for too long"));
        }
        let gateway = self.gateway_of(ticket).ok_or_else(|| ended("it has been terminated"))?;
        match self.kind {
            _ if !is_listed || gateway.is_awaited || gateway.processes.contains_key(&ticket.number) => Ok(false),
            Kind::Replica => Ok(true),
            _ => Err(ended("the primary does not know it")),
        }
    }

    /// Notes that a session is on this compute. Fails with 57P03 if its gateway has just been given up.
    pub(crate) fn attach(&mut self, process: u32, ticket: Ticket) -> Result<()> {
        if let Some(entry) = self.entries.get_mut(&process) {
            assert_eq!(entry.ticket, ticket, "process number {process} is in use");
            entry.parked = None;
            return Ok(());
        }
        if !self.insert(process, Entry { ticket, parked: None, is_watched: false }) {
            return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the session's gateway has been out of contact"));
        }
        Ok(())
    }

    fn insert(&mut self, process: u32, entry: Entry) -> bool {
        let ticket = entry.ticket;
        if self.gateway_of(ticket).is_none_or(|gateway| gateway.processes.contains_key(&ticket.number)) {
            return false;
        }
        let gateway = self.gateways.get_mut(&ticket.gateway).expect("the gateway has just been found");
        gateway.processes.insert(ticket.number, process);
        self.entries.insert(process, entry);
        true
    }

    /// Adds the entry that a gateway has supplied, unless it exists or the session cannot resume.
    pub(crate) fn supply(&mut self, ticket: Ticket, summary: Summary, now_us: i64) {
        if self.kind == Kind::Replica {
            self.enroll(ticket.gateway, 0);
        }
        let is_due = self.gateway_of(ticket).is_some_and(|gateway| gateway.is_awaited || self.kind == Kind::Replica);
        if is_due && self.entries.len() < MAX_ENTRIES && !self.entries.contains_key(&summary.process) {
            let process = summary.process;
            let parked = Some(Arc::new(summary.into_activity(self.interrupt.clone(), now_us)));
            if self.insert(process, Entry { ticket, parked, is_watched: true }) {
                self.demand_ticks = self.demand_ticks.and(Some(DEMAND_TICKS));
            }
        }
    }

    /// Keeps a session that has left this compute, if it has an entry.
    pub(crate) fn park(&mut self, session: &SessionActivity) {
        let Some(entry) = self.entries.get_mut(&session.process) else { return };
        entry.parked = Some(Arc::new(summary::parked(session, self.interrupt.clone())));
        if !std::mem::replace(&mut entry.is_watched, true) {
            let ticket = entry.ticket;
            self.queue(ticket);
        }
    }

    /// Removes the entry of a session that ends, and returns its ticket.
    pub fn forget(&mut self, process: u32) -> Option<Ticket> {
        let ticket = self.entries.remove(&process)?.ticket;
        self.gateways.get_mut(&ticket.gateway).expect("an entry has a gateway").processes.remove(&ticket.number);
        Some(ticket)
    }

    /// Keeps a session from resuming, and orders its gateway to end it. Returns its ticket if it has an entry.
    pub(crate) fn terminate(&mut self, process: u32) -> Option<Ticket> {
        let ticket = self.forget(process)?;
        self.gateways.get_mut(&ticket.gateway).expect("an entry has a gateway").terminated.insert(ticket.number);
        self.version += u64::from(self.kind == Kind::Primary);
        self.queue(ticket);
        Some(ticket)
    }

    /// Whether the gateway of a terminated session has acknowledged its end.
    pub fn is_acknowledged(&self, ticket: Ticket) -> bool {
        self.gateway_of(ticket).is_some()
    }

    /// Returns the sessions that are not on this compute, by process number.
    pub fn parked(&self) -> impl Iterator<Item = &Arc<SessionActivity>> {
        self.entries.values().filter_map(|entry| entry.parked.as_ref())
    }

    /// Returns a session that is not on this compute.
    pub(crate) fn parked_session(&self, process: u32) -> Option<Arc<SessionActivity>> {
        self.entries.get(&process)?.parked.clone()
    }
}
