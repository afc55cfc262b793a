//! [`Groups`]: the sessions of one branch, and their groups.
//!
//! | file | contents |
//! |---|---|
//! | `membership.rs` | the group to which a session belongs |
//! | `admission.rs` | the requests of sessions |
//! | `rounds.rs` | the passage of time |
//! | `invariants.rs` | the agreement between sessions and groups |

mod admission;
mod invariants;
pub(crate) mod membership;
mod rounds;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Waker;

use alluvium_base::budget::{DEFAULT_WEIGHT, Limits};
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::Oid;
use alluvium_session::Workload;

use crate::cpu::Cpu;
use crate::seat::{Seat, SessionId};
use crate::status::{BudgetStatus, Totals};

/// The CPU weight of a hosted branch that has none of its own. The process's own branch has 100.
pub const DEFAULT_BRANCH_WEIGHT: u32 = 25;
/// The most roles of one branch that have a group of their own.
pub(crate) const MAX_GROUPS: usize = 1024;
/// The most statements of one group that wait for a slot.
pub(crate) const MAX_QUEUED: usize = 1000;

/// The identity of a group within its branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum GroupId {
    /// The parent of the others, which has the limits of the whole branch. It lists no sessions, and has no counters.
    Branch,
    /// The sessions whose roles have no budget.
    Rest,
    Role(Oid),
    /// The sessions of the roles beyond [`MAX_GROUPS`].
    Overflow,
}

/// The sessions that share a budget. A group outlives its sessions, so that a new login does not cancel its debts.
#[derive(Default)]
struct Group {
    /// A number that no other group of the process has.
    number: u64,
    name: Option<String>,
    limits: Limits,
    sessions: BTreeSet<SessionId>,
    cpu: Cpu,
    /// The number of sessions that have a *slot*, which is the right to run a statement under `alluvium.budget_active`.
    slots: u32,
    slot_queue: VecDeque<SessionId>,
    /// The log that the group has written ahead of its rate.
    log_ahead_bytes: f64,
    log_queue: VecDeque<SessionId>,
    totals: Totals,
}

impl Group {
    fn numbered() -> Self {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        Self { number: NEXT_NUMBER.fetch_add(1, Relaxed), ..Self::default() }
    }

    fn has_free_slot(&self) -> bool {
        self.limits.active == 0 || self.slots < self.limits.active
    }

    /// Returns whether the group is at most a second ahead of its log rate.
    fn may_write(&self) -> bool {
        self.limits.log_bytes_per_s == 0 || self.log_ahead_bytes <= self.limits.log_bytes_per_s as f64
    }
}

/// A queue of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Queue {
    Slot(GroupId),
    /// The queue for the turns of the session's payer.
    Cpu,
    Log(GroupId),
}

/// A session. The groups that it names exist.
struct Member {
    interrupt: Arc<Interrupt>,
    seat: Arc<Seat>,
    role: Oid,
    workload: Workload,
    /// The group of the login role.
    home: GroupId,
    /// The group on whose share of the processor the session runs. It differs from `home` only by priority inheritance.
    payer: GroupId,
    /// Whether a session of another group waits for one of this session's locks.
    is_blocking: bool,
    /// The one queue that holds the session.
    queue: Option<Queue>,
    /// The threads and tasks that wait until the session leaves its queue.
    wakers: Vec<Waker>,
    /// The groups in which the session has a slot.
    slots: Vec<GroupId>,
    /// The time for which the session has not used its slots.
    unused_us: u64,
    /// The time since the session last reported CPU time.
    silent_us: Cell<u64>,
    /// The time for which the present statement has run.
    statement_us: u64,
    /// The limit of the role on that time, or 0.
    time_limit_ms: u64,
}

impl Member {
    /// Returns the groups in whose queues for slots and log the session waits, in order. A session that blocks another group skips
    /// those of its role. It cannot skip those of the branch, to which the waiter belongs too.
    fn gates(&self) -> impl Iterator<Item = GroupId> + use<> {
        [self.home, GroupId::Branch].into_iter().skip(usize::from(self.is_blocking))
    }

    fn needs_slot(&self, id: GroupId, group: &Group) -> bool {
        group.limits.active > 0 && !self.slots.contains(&id) && self.workload == Workload::Statements
    }

    fn memory_bytes(&self) -> usize {
        self.seat.memory.counted_bytes(&self.interrupt)
    }

    /// Charges the session's groups with what its threads have measured. Returns whether there was any CPU time.
    fn settle(&self, groups: &mut BTreeMap<GroupId, Group>) -> bool {
        let cpu_us = self.seat.cpu_us.swap(0, Relaxed);
        let log_bytes = self.seat.log_bytes.swap(0, Relaxed);
        // Every round visits every session, and most sessions have done nothing since the last one.
        if cpu_us > 0 || log_bytes > 0 {
            self.silent_us.set(0);
            // Only the share of the processor is inherited. The counters and the log stay those of the session's own role.
            existing(groups, self.payer).cpu.charge(cpu_us);
            let home = existing(groups, self.home);
            home.totals.cpu_us += cpu_us;
            home.totals.log_bytes += log_bytes;
            home.log_ahead_bytes += log_bytes as f64;
            existing(groups, GroupId::Branch).log_ahead_bytes += log_bytes as f64;
        }
        cpu_us > 0
    }

    /// Brings the hints of the session's seat up to date.
    fn publish(&self, session: SessionId, groups: &BTreeMap<GroupId, Group>) {
        let seat = &self.seat;
        let limits = [self.home, GroupId::Branch].map(|id| groups[&id].limits);
        let payer = &groups[&self.payer];
        seat.payer.store(payer.number, Relaxed);
        seat.is_slowed.store(payer.cpu.is_slowed(), Relaxed);
        seat.is_in_debt.store(payer.cpu.is_in_debt(), Relaxed);
        seat.has_turn.store(payer.cpu.has_turn(session), Relaxed);
        seat.has_slot.store(!self.slots.is_empty(), Relaxed);
        seat.needs_slot.store(self.gates().any(|id| self.needs_slot(id, &groups[&id])), Relaxed);
        seat.has_log_limit.store(limits.iter().any(|limits| limits.log_bytes_per_s > 0), Relaxed);
        seat.timeout.is_armed.store(limits.iter().any(|limits| limits.time_ms > 0), Relaxed);
        seat.is_queued.store(self.queue.is_some(), Relaxed);
        let limits_memory = limits.iter().any(|limits| limits.memory_bytes > 0);
        seat.memory.is_limited.store(limits_memory, Relaxed);
        self.interrupt.budget.set_limits_memory(limits_memory);
    }
}

fn existing<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K) -> &mut V {
    map.get_mut(&key).expect("sessions and groups name only each other")
}

/// The sessions of one branch, and their groups.
pub(crate) struct Groups {
    /// The time of the present call. The caller advances it.
    pub now_us: u64,
    /// The wakers of the sessions that have left a queue. The caller wakes them after it has released its lock.
    pub woken: Vec<Waker>,
    is_hosted: bool,
    /// Whether the use of the sessions without a budget is measured.
    is_measured: bool,
    groups: BTreeMap<GroupId, Group>,
    members: BTreeMap<SessionId, Member>,
    next_session: SessionId,
    /// The oldest version of the catalog from which a session has its budget.
    catalog_version: u64,
}

impl Groups {
    pub fn new(is_hosted: bool) -> Self {
        let cpu_weight = if is_hosted { DEFAULT_BRANCH_WEIGHT } else { DEFAULT_WEIGHT };
        let whole = Group { limits: Limits { cpu_weight, ..Limits::default() }, ..Group::numbered() };
        Self {
            now_us: 0,
            woken: Vec::new(),
            is_hosted,
            is_measured: false,
            groups: BTreeMap::from([(GroupId::Branch, whole), (GroupId::Rest, Group::numbered())]),
            members: BTreeMap::new(),
            next_session: 0,
            catalog_version: u64::MAX,
        }
    }

    fn branch_limits(&self) -> Limits {
        self.groups[&GroupId::Branch].limits
    }

    /// Returns whether any limit applies to a group.
    fn is_limited(&self, group: GroupId) -> bool {
        self.is_hosted
            || group != GroupId::Rest
            || Limits { cpu_weight: DEFAULT_WEIGHT, ..self.branch_limits() } != Limits::default()
    }

    /// Returns whether a limit applies to any session.
    pub fn has_limited_sessions(&self) -> bool {
        self.members.len() > if self.is_limited(GroupId::Rest) { 0 } else { self.groups[&GroupId::Rest].sessions.len() }
    }

    /// Returns whether any group with sessions is being held to its share.
    pub fn has_slowed_group(&self) -> bool {
        self.groups.values().any(|group| group.cpu.is_slowed() && !group.sessions.is_empty())
    }

    pub fn is_measured(&self) -> bool {
        self.is_measured
    }

    fn memory_bytes(&self, group: &Group) -> u64 {
        group.sessions.iter().map(|session| self.members[session].memory_bytes() as u64).sum()
    }

    /// Describes all groups, or only that of one role.
    pub fn status(&self, branch: &str, role: Option<Oid>) -> Vec<BudgetStatus> {
        let describe = |group: &Group| {
            let count = |holds: fn(&Member) -> bool| {
                group.sessions.iter().filter(|session| holds(&self.members[*session])).count() as u32
            };
            BudgetStatus {
                branch: branch.to_owned(),
                branch_weight: self.branch_limits().cpu_weight,
                role: group.name.clone(),
                limits: group.limits,
                sessions: group.sessions.len() as u32,
                active: count(|member| member.queue.is_none() && member.interrupt.is_working()),
                waiting: count(|member| member.queue.is_some()),
                is_slowed: group.cpu.is_slowed() && !group.sessions.is_empty(),
                memory_bytes: self.memory_bytes(group),
                totals: group.totals,
            }
        };
        let shown = self
            .groups
            .iter()
            .filter(|(id, _)| role.map_or(**id != GroupId::Branch, |role| **id == GroupId::Role(role)));
        shown.map(|(_, group)| describe(group)).collect()
    }
}
