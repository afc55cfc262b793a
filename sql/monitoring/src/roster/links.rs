//! The roster's side of a *link*, the connection on which a gateway supplies its sessions and is told to end them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{CLOSED_TICKS, Kind, Roster, SILENT_TICKS, Ticket};

/// A function that tells a link that it has orders to send. It must not lock the roster.
pub type Wake = Arc<dyn Fn() + Send + Sync>;

/// A request to a gateway about the session with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The gateway must report when the session is gone.
    Watch(u64),
    /// The gateway must end the session, and acknowledge that.
    End(u64),
}

pub(super) struct Link {
    id: u64,
    wake: Wake,
    /// The sessions for which an order is due. Each has an entry, or is among the terminated ones.
    unsent: BTreeSet<u64>,
}

impl Roster {
    /// Whether a gateway has a link.
    pub fn has_link(&self, gateway: u64) -> bool {
        self.links.contains_key(&gateway)
    }

    /// Replaces the link of a gateway, and repeats all orders on it. Returns whether the gateway must supply its sessions.
    pub fn link(&mut self, gateway: u64, id: u64, wake: Wake) -> bool {
        assert!(!self.is_unread(), "the link of gateway {gateway} precedes the record");
        let mut unsent = BTreeSet::new();
        let known = self.gateways.get(&gateway);
        if let Some(known) = known {
            unsent.extend(&known.terminated);
            for (number, process) in &known.processes {
                let entry = self.entries.get_mut(process).expect("the gateway lists only entries");
                entry.is_watched = entry.parked.is_some();
                unsent.extend(entry.is_watched.then_some(*number));
            }
        }
        self.links.insert(gateway, Link { id, wake, unsent });
        self.kind == Kind::Replica || known.is_some_and(|known| known.is_awaited)
    }

    /// Notes the end of a link. Its gateway has probably stopped, and gets little time to come back.
    pub fn unlink(&mut self, gateway: u64, id: u64) {
        if self.links.get(&gateway).is_some_and(|link| link.id == id) {
            self.links.remove(&gateway);
            if let Some(known) = self.gateways.get_mut(&gateway) {
                known.ticks_left = known.ticks_left.min(CLOSED_TICKS);
            }
        }
    }

    pub(super) fn queue(&mut self, ticket: Ticket) {
        if let Some(link) = self.links.get_mut(&ticket.gateway) {
            link.unsent.insert(ticket.number);
            (link.wake)();
        }
    }

    /// Takes the next order for a link.
    pub fn next_order(&mut self, gateway: u64, id: u64) -> Option<Order> {
        let number = self.links.get_mut(&gateway).filter(|link| link.id == id)?.unsent.pop_first()?;
        let is_terminated = self.gateways.get(&gateway).is_some_and(|known| known.terminated.contains(&number));
        Some(if is_terminated { Order::End(number) } else { Order::Watch(number) })
    }

    /// Notes that a gateway is alive.
    pub fn hear(&mut self, gateway: u64) {
        if let Some(known) = self.gateways.get_mut(&gateway) {
            known.ticks_left = SILENT_TICKS;
            known.is_given_up = false;
        }
    }

    /// Notes that a gateway has supplied all its sessions.
    pub fn complete(&mut self, gateway: u64) {
        if let Some(known) = self.gateways.get_mut(&gateway) {
            known.is_awaited = false;
        }
    }

    /// Notes that a session has ended at its gateway, or else has moved to another replica.
    pub fn note_gone(&mut self, gateway: u64, number: u64, has_ended: bool) {
        let Some(known) = self.gateways.get_mut(&gateway) else { return };
        if has_ended {
            // The stored record may keep the number until its next change, because no other session gets it.
            known.terminated.remove(&number);
        }
        let Some(&process) = known.processes.get(&number) else { return };
        let entry = self.entries.get_mut(&process).expect("the gateway lists only entries");
        // A session that is attached is asked about again when it leaves.
        entry.is_watched = false;
        if entry.parked.is_some() {
            self.forget(process);
        }
    }
}
