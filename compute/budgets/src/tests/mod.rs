//! The decisions of the scheduler, with a model clock.

mod limits;
mod shares;

use std::sync::Arc;

use alluvium_base::budget::{Limits, Need};
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::Oid;
use alluvium_session::Workload;
use parking_lot::Mutex;

use crate::branch::Branch;
use crate::groups::Groups;
use crate::groups::membership::Roles;
use crate::seat::{Seat, SessionId};

/// A catalog of a given version, in which all roles have the same budget.
struct Uniform(u64, Option<Limits>);

impl Roles for Uniform {
    fn version(&self) -> u64 {
        self.0
    }

    fn budget(&self, _: Oid) -> Option<(&str, Option<Limits>)> {
        Some(("role", self.1))
    }
}

fn branch(is_hosted: bool) -> Arc<Branch> {
    let groups = Mutex::new(Groups::new(is_hosted));
    Arc::new(Branch { name: "branch".to_owned(), is_hosted, is_replica: false, store: None, groups })
}

fn weight(cpu_weight: u32) -> Option<Limits> {
    Some(Limits { cpu_weight, ..Limits::default() })
}

struct Session {
    branch: Arc<Branch>,
    id: SessionId,
    seat: Arc<Seat>,
    interrupt: Arc<Interrupt>,
}

impl Session {
    fn new(branch: &Arc<Branch>, process: u32, role: Oid, limits: Option<Limits>) -> Self {
        let interrupt = Arc::new(Interrupt::of_process(process));
        let (id, seat) = branch.groups.lock().join(interrupt.clone(), role, Workload::Statements, &Uniform(1, limits));
        Self { branch: branch.clone(), id, seat, interrupt }
    }

    fn asks(&self, need: Need) -> bool {
        self.seat.is_free_to(need) || self.branch.groups.lock().admit(self.id, need, None).expect("the queue has room")
    }
}
