//! A process that does nothing for a minute and goes on as if no time had passed: a log node, a page server or a
//! compute, once a run, in few runs. What it believed is long over by then: that it leads, that a shard or a branch is its own.
//!
//! Meanwhile the others have less to do, so that such a run takes hardly longer than one without.

use std::sync::Arc;

use alluvium_logstore::cluster::identity::node_id;

use crate::pages::Plane;
use crate::simulation::Sim;

/// How long.
pub const PAUSE_MS: u64 = 60_000;

/// Pauses one process, and spares it what else goes wrong.
pub async fn pause_one(sim: Arc<Sim>, plane: Option<Arc<Plane>>) {
    // It goes on while there still are faults.
    let begin = sim.random(|random| random.between(1_000, 3_500));
    sim.sleep(begin).await;
    let until = sim.now() + PAUSE_MS;
    let (servers, computes) = plane.map_or_else(Default::default, |plane| plane.processes());
    sim.with(|world| {
        let (of, processes) = match world.random.below(3) {
            0 => ("Server", &servers[..]),
            1 => ("Compute", &computes[..]),
            _ => ("LogNode", &[][..]),
        };
        if let Some(process) = world.random.one_of(processes) {
            process.forget_crash_point();
            process.pause_until(until);
            world.spare(process.id, of);
            return;
        }
        // Who leads has more to be wrong about.
        let leader = world.leader().map(|leader| node_id(leader.raft_id));
        let any = world.running();
        let any = world.random.one_of(&any);
        if let Some(node) = leader.filter(|_| world.random.percent(60)).or(any) {
            world.pause(node, until);
            world.spare(node, "LogNode");
        }
    });
    sim.sleep(PAUSE_MS).await;
    sim.with(|world| world.spared = None);
}
