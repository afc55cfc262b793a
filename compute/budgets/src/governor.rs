//! [`SessionGovernor`]: the calls of one session's threads.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use alluvium_base::budget::{Event, Governor, Need};
use alluvium_base::error::Result;

use crate::branch::Branch;
use crate::groups::Groups;
use crate::seat::{Seat, SessionId};
use crate::{clocks, meter};

/// The governor of one session. It locks the branch only where the session's seat says that it must.
pub(crate) struct SessionGovernor {
    pub branch: Arc<Branch>,
    pub session: SessionId,
    pub seat: Arc<Seat>,
}

impl SessionGovernor {
    fn update<T>(&self, change: impl FnOnce(&mut Groups, SessionId) -> T) -> T {
        self.branch.update(clocks::now_us(), |groups| change(groups, self.session))
    }
}

impl Governor for SessionGovernor {
    fn note(&self, event: Event) {
        let seat = &self.seat;
        match event {
            Event::WorkBegins => {
                seat.timeout.is_resting.store(false, Relaxed);
                meter::begin(seat);
            }
            Event::WorkContinues => {
                seat.timeout.is_resting.store(false, Relaxed);
                meter::update(seat);
            }
            Event::DelegatedWorkEnds => meter::end(seat),
            Event::WorkEnds => {
                meter::end(seat);
                seat.timeout.end_work();
                if seat.has_turn.load(Relaxed) || seat.is_queued.load(Relaxed) {
                    self.update(Groups::withdraw);
                }
            }
            Event::StatementBegins => {
                seat.timeout.end_statement();
                seat.memory.begin_statement();
            }
            Event::RequestEnds => {
                seat.timeout.end_statement();
                if seat.has_slot.load(Relaxed) {
                    self.update(Groups::release_slots);
                }
            }
            Event::WaitAbandoned if seat.has_turn.load(Relaxed) || seat.is_queued.load(Relaxed) => {
                self.update(Groups::withdraw)
            }
            Event::WaitAbandoned => {}
            Event::SessionEnds => {
                meter::update_if_working(seat);
                self.update(Groups::leave);
            }
        }
    }

    fn admits(&self, need: Need, waker: Option<&Waker>) -> Result<bool> {
        Ok(self.seat.is_free_to(need) || self.update(|groups, session| groups.admit(session, need, waker))?)
    }

    fn is_long_work(&self) -> bool {
        meter::is_long_work()
    }

    fn is_slowed(&self) -> bool {
        self.seat.is_slowed.load(Relaxed)
    }

    fn admits_memory(&self, wanted_bytes: usize) -> bool {
        self.update(|groups, session| groups.admit_memory(session, wanted_bytes))
    }
}
