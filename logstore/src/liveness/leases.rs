//! [`Leases`]: when the log may last have renewed the read lease of a replaced primary.
//!
//! A heartbeat that the log confirms lets a primary start statements for a while. Its successor waits until that time is over. A
//! heartbeat counts when it arrives, before its linearizable read: so one that was confirmed before a new epoch is known to every
//! status request after that epoch. Heartbeats that earlier leaders confirmed were sent before this leader's first answer.

use std::collections::HashMap;
use std::time::Duration;

use alluvium_logstore_api::client::StatusCaller;
use alluvium_storage::{BranchId, Epoch};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time for which heartbeats are remembered. It is also the longest silence that is reported.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// The heartbeats of one branch.
struct Heartbeats {
    /// The highest epoch that has sent a heartbeat.
    epoch: Epoch,
    /// Whether the holder of `epoch` has ended its sessions, and so no longer needs its lease.
    has_left: bool,
    /// The arrival time of the last heartbeat of `epoch`.
    newest: Instant,
    /// The arrival time of the last heartbeat of any lower epoch.
    earlier: Option<Instant>,
}

impl Heartbeats {
    /// Returns the arrival time of the last heartbeat of any epoch that may have renewed a lease.
    fn last(&self) -> Option<Instant> {
        self.earlier.max((!self.has_left).then_some(self.newest))
    }
}

#[derive(Default)]
struct State {
    branches: HashMap<BranchId, Heartbeats>,
    /// The ID of the term of this node's last answer, and the time of its first answer in that term.
    term: Option<(Option<u64>, Instant)>,
}

/// A record of when the log may last have renewed the read lease of a replaced primary.
#[derive(Default)]
pub(crate) struct Leases(Mutex<State>);

impl Leases {
    /// Records the arrival of a status request.
    pub(crate) fn arrived(&self, branch: BranchId, by: &StatusCaller) {
        let (StatusCaller::Writer(epoch) | StatusCaller::Leaving(epoch)) = *by else { return };
        let now = Instant::now();
        let branches = &mut self.0.lock().branches;
        if !branches.contains_key(&branch) {
            branches.retain(|_, known| now - known.last().unwrap_or(known.newest) < REMEMBERED_FOR);
        }
        let known = branches.entry(branch).or_insert(Heartbeats { epoch, has_left: false, newest: now, earlier: None });
        if epoch > known.epoch {
            *known = Heartbeats { epoch, has_left: false, newest: now, earlier: known.last() };
        }
        match by {
            StatusCaller::Leaving(_) => known.has_left |= epoch == known.epoch,
            _ if epoch == known.epoch => known.newest = now,
            _ => known.earlier = Some(now),
        }
    }

    /// A time for which no epoch below `current` has been confirmed. To be called after a linearizable read, with the ID of the term
    /// of the last applied command.
    pub(crate) fn predecessor_silence(&self, branch: BranchId, current: Epoch, term_id: Option<u64>) -> Duration {
        let now = Instant::now();
        let mut state = self.0.lock();
        state.term.take_if(|(known, _)| *known != term_id);
        let (_, leads_since) = *state.term.get_or_insert((term_id, now));
        let known = state.branches.get(&branch);
        let heard = known.and_then(|known| if known.epoch == current { known.earlier } else { known.last() });
        (now - heard.map_or(leads_since, |heard| heard.max(leads_since))).min(REMEMBERED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const BRANCH: BranchId = BranchId(1);
    const STEP: Duration = Duration::from_millis(100);

    #[tokio::test(start_paused = true)]
    async fn only_heartbeats_of_earlier_epochs_and_new_terms_end_the_silence() {
        let leases = Leases::default();
        let silence = |current, term_id| leases.predecessor_silence(BRANCH, Epoch(current), Some(term_id));
        let heartbeat = |epoch| leases.arrived(BRANCH, &StatusCaller::Writer(Epoch(epoch)));
        assert_eq!(silence(1, 7), Duration::ZERO, "another leader may have confirmed one just now");
        advance(STEP).await;
        heartbeat(1);
        advance(STEP).await;
        assert_eq!((silence(1, 7), silence(2, 7)), (2 * STEP, STEP));
        heartbeat(2);
        advance(STEP).await;
        assert_eq!((silence(2, 7), silence(3, 7)), (2 * STEP, STEP));
        heartbeat(1);
        assert_eq!(silence(2, 7), Duration::ZERO);
        advance(STEP).await;
        assert_eq!((silence(2, 7), silence(2, 8)), (STEP, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_primary_that_has_left_holds_no_lease() {
        let leases = Leases::default();
        let silence = |current| leases.predecessor_silence(BRANCH, Epoch(current), None);
        silence(1);
        advance(STEP).await;
        for by in [StatusCaller::Writer(Epoch(1)), StatusCaller::Leaving(Epoch(1)), StatusCaller::Writer(Epoch(1))] {
            leases.arrived(BRANCH, &by);
        }
        assert_eq!(silence(2), STEP);
        leases.arrived(BRANCH, &StatusCaller::Writer(Epoch(2)));
        assert_eq!((silence(2), silence(3)), (STEP, Duration::ZERO));

        advance(2 * REMEMBERED_FOR).await;
        leases.arrived(BranchId(2), &StatusCaller::Writer(Epoch(1)));
        assert_eq!(leases.0.lock().branches.len(), 1);
        assert_eq!(silence(3), REMEMBERED_FOR);
    }
}
