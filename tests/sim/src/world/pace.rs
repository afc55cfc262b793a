//! Load pacing: clients slow down late in a run, during long pauses, and when page servers lag.

use alluvium_storage::BranchId;

use super::World;
use crate::machine::Machine;

/// By how much there is less to do while a process is paused for long.
const CALM: u64 = 5;
/// Writers of pages are twice, three times, … as slow when this much, twice as much, … of their log is still to be read.
const RESTRAINED_BYTES: u64 = 64 << 10;
const MAX_RESTRAINT: u64 = 30;

impl World {
    /// By how much writers are slower than at the beginning. The longer the log, the slower: a run's memory has a bound.
    pub fn slowness(&self) -> u64 {
        (1 + self.history.acknowledgements / 400) * self.calm()
    }

    /// By how much every process has less to do while one does nothing for long.
    pub fn calm(&self) -> u64 {
        if self.spared.is_some() { CALM } else { 1 }
    }

    /// Writers are slower the more of their log a consumer still has to read, as backpressure of a compute makes them.
    pub(super) fn restraint(&self, branch: BranchId) -> u64 {
        let lag = |machine: &Machine| {
            let state = machine.node.as_ref()?.machine();
            let of_branch = state.branch(branch)?;
            Some((of_branch.end_lsn, state.trim_floor(of_branch)))
        };
        let (end, floor) = self.machines.values().filter_map(lag).max().unwrap_or_default();
        (1 + end.0.saturating_sub(floor.0) / RESTRAINED_BYTES).min(MAX_RESTRAINT)
    }
}
