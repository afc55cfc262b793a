//! The group to which a session belongs: at its login, and after a change of the catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::budget::Limits;
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::Oid;
use alluvium_session::Workload;

use super::{Group, GroupId, Groups, MAX_GROUPS, Member, existing};
use crate::seat::{Seat, SessionId};

/// The name of the group that the roles beyond [`MAX_GROUPS`] share. No role can have this name.
const OVERFLOW_NAME: &str = "pg_other_roles";

/// The roles of one version of the catalog.
pub(crate) trait Roles {
    /// Returns a number that is greater for a later catalog.
    fn version(&self) -> u64;

    /// Returns the name of a role and its budget, or `None` if the role has been dropped.
    fn budget(&self, role: Oid) -> Option<(&str, Option<Limits>)>;
}

impl Groups {
    /// Adds a session.
    pub fn join(
        &mut self,
        interrupt: Arc<Interrupt>,
        role: Oid,
        workload: Workload,
        roles: &dyn Roles,
    ) -> (SessionId, Arc<Seat>) {
        let session = self.next_session;
        self.next_session += 1;
        let seat = Arc::new(Seat::default());
        let member = Member {
            interrupt,
            seat: seat.clone(),
            role,
            workload,
            home: GroupId::Rest,
            payer: GroupId::Rest,
            is_blocking: false,
            queue: None,
            wakers: Vec::new(),
            slots: Vec::new(),
            unused_us: 0,
            silent_us: 0.into(),
            statement_us: 0,
            time_limit_ms: 0,
        };
        self.members.insert(session, member);
        existing(&mut self.groups, GroupId::Rest).sessions.insert(session);
        let (name, limits) = roles.budget(role).unwrap_or_default();
        self.place(session, name, limits);
        // The session may have logged in with a catalog that is older than the last one that was followed.
        self.catalog_version = self.catalog_version.min(roles.version());
        (session, seat)
    }

    /// Removes a session, if it is still there.
    pub fn leave(&mut self, session: SessionId) {
        // The session leaves its queue first. Otherwise it could be given a slot again while it releases its others.
        self.withdraw(session);
        self.release_slots(session);
        if let Some(member) = self.members.remove(&session) {
            assert!(member.queue.is_none() && member.slots.is_empty(), "session {session} ends with a slot or a wait");
            let was_listed = existing(&mut self.groups, member.home).sessions.remove(&session);
            assert!(was_listed, "{:?} does not list its session {session}", member.home);
        }
    }

    /// Sets the budget of the whole branch. The next round applies it to the open sessions.
    pub fn set_branch_limits(&mut self, limits: Limits) {
        existing(&mut self.groups, GroupId::Branch).limits = Limits { cpu_weight: limits.cpu_weight.max(1), ..limits };
        self.dispatch(GroupId::Branch);
    }

    /// Returns whether a session has its budget from a catalog before this version.
    pub fn is_behind(&self, version: u64) -> bool {
        !self.members.is_empty() && self.catalog_version < version
    }

    /// Applies the budgets of a newer catalog. The sessions of a dropped role keep the budget that they have.
    pub fn follow(&mut self, roles: &dyn Roles) {
        if !self.is_behind(roles.version()) {
            return;
        }
        self.catalog_version = roles.version();
        let mut budgets = BTreeMap::new();
        let sessions: Vec<_> = self.members.iter().map(|(session, member)| (*session, member.role)).collect();
        for (session, role) in sessions {
            let budget = *budgets.entry(role).or_insert_with(|| roles.budget(role));
            let had_budget = self.members[&session].home != GroupId::Rest;
            // A session that neither had nor gets a budget is left alone, so that most changes of the catalog cost it nothing.
            if let Some((name, limits)) = budget.filter(|(_, limits)| had_budget || limits.is_some()) {
                self.place(session, name, limits);
            }
        }
        self.remove_unused_groups(|role| !matches!(roles.budget(role), Some((_, Some(_)))));
    }

    /// Moves a session to the group of its role, and gives that group its limits.
    fn place(&mut self, session: SessionId, name: &str, limits: Option<Limits>) {
        let Member { role, home: before, .. } = self.members[&session];
        let home = limits.map_or(GroupId::Rest, |limits| self.form_group(role, name, limits));
        // The role has gained or lost its budget, or the session is new. Its slots and waits belong to the old group.
        if home != before {
            self.set_payer(session, home);
            self.release_slots(session);
            existing(&mut self.groups, before).sessions.remove(&session);
            existing(&mut self.groups, home).sessions.insert(session);
        }
        let is_enabled = self.is_measured || self.is_limited(home);
        let member = existing(&mut self.members, session);
        member.home = home;
        member.time_limit_ms = limits.map_or(0, |limits| limits.time_ms);
        member.publish(session, &self.groups);
        if is_enabled {
            member.interrupt.budget.set_enabled(true);
        }
        self.dispatch(home);
    }

    /// Returns the group of a role with a budget.
    fn form_group(&mut self, role: Oid, name: &str, limits: Limits) -> GroupId {
        let own = GroupId::Role(role);
        let has_room = |groups: &BTreeMap<GroupId, Group>| {
            let others = [GroupId::Branch, GroupId::Rest, GroupId::Overflow]
                .iter()
                .filter(|id| groups.contains_key(*id))
                .count();
            groups.contains_key(&own) || groups.len() - others < MAX_GROUPS
        };
        // A group without sessions is kept only for its debts, which count for less than a role that needs a group now.
        if !has_room(&self.groups) {
            self.remove_unused_groups(|_| true);
        }
        let id = if has_room(&self.groups) { own } else { GroupId::Overflow };
        let group = self.groups.entry(id).or_insert_with(Group::numbered);
        group.name = Some(if id == own { name } else { OVERFLOW_NAME }.to_owned());
        // No role in the shared group may get more than its own budget allows.
        group.limits = if id == own || group.sessions.is_empty() { limits } else { strictest(group.limits, limits) };
        id
    }

    /// Removes the groups that no session uses, for the roles that `is_removed` selects.
    fn remove_unused_groups(&mut self, is_removed: impl Fn(Oid) -> bool) {
        self.groups.retain(|id, group| {
            let is_unwanted = group.sessions.is_empty() && matches!(id, GroupId::Role(role) if is_removed(*role));
            // A session of another role may still run on the group's share, by priority inheritance.
            !is_unwanted || self.members.values().any(|member| member.payer == *id)
        });
    }
}

/// Returns the limits that keep within both budgets.
fn strictest(a: Limits, b: Limits) -> Limits {
    fn lower<T: Copy + Default + Ord>(a: T, b: T) -> T {
        [a, b].into_iter().filter(|limit| *limit != T::default()).min().unwrap_or_default()
    }
    Limits {
        cpu_weight: lower(a.cpu_weight, b.cpu_weight),
        active: lower(a.active, b.active),
        memory_bytes: lower(a.memory_bytes, b.memory_bytes),
        time_ms: lower(a.time_ms, b.time_ms),
        log_bytes_per_s: lower(a.log_bytes_per_s, b.log_bytes_per_s),
    }
}
