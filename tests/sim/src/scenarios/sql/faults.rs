//! Faults of primaries. Most are aimed at a commit, because a random instant would seldom fall between the steps of one.

use std::time::Duration;

use alluvium_cluster::instances::agent::PRIMARY;
use alluvium_cluster::{RefusalKind, Request, Verb};
use alluvium_directory::record::MAIN_NAME;
use alluvium_logstore::cluster::identity::node_id;
use tokio::sync::oneshot;

use super::{BEGINNING_US, Run, SUBSCRIBER};
use crate::pages::process::Process;
use crate::threads::block_on;

/// The text in the row of a transfer without DDL. Such a mark shows which kind of commit an append carries.
pub const TRANSFER_MARK: &str = "mark of a transfer";
/// The text in the row of a transfer with DDL.
pub const DDL_MARK: &str = "mark of DDL";
/// The text in the row that a run of the job inserts.
pub const JOB_MARK: &str = "mark of the job";
/// The longest wait for a commit. The job commits once a second, unless a clock or a restore holds it up.
const AIM_LIMIT: Duration = Duration::from_millis(1_200);
const DAY_US: u64 = 86_400_000_000;

/// A commit for which a fault waits.
pub struct Aim {
    node: u64,
    pub mark: &'static str,
    hit: oneshot::Sender<()>,
}

/// Releases the fault that waits for this append of a node, if there is one.
pub fn observe_append(run: &Run, node: u64, bytes: &[u8]) {
    let is_hit =
        |aim: &mut Aim| aim.node == node && bytes.windows(aim.mark.len()).any(|part| part == aim.mark.as_bytes());
    if let Some(aim) = run.aim.lock().take_if(is_hit) {
        aim.hit.send(()).expect("an aim is withdrawn when its wait ends");
    }
}

/// Waits until a node sends a commit with this mark to the log, and returns whether it has done so in time.
pub fn await_commit(run: &Run, node: u64, mark: &'static str) -> bool {
    let (hit, is_hit) = oneshot::channel();
    *run.aim.lock() = Some(Aim { node, mark, hit });
    let is_hit = block_on(tokio::time::timeout(AIM_LIMIT, is_hit)).is_ok();
    *run.aim.lock() = None;
    is_hit
}

/// Injects one fault into the primary of `main` or of the subscriber, and returns when its cause has ended.
pub fn inject(run: &Run) {
    let is_of_subscriber = run.percent(25);
    let branch_name = if is_of_subscriber { SUBSCRIBER } else { MAIN_NAME };
    let process = run.wait_for("a primary", || run.primary(branch_name)).process;
    if run.percent(30) {
        step_clock(run, process.id);
    }
    if run.percent(15) {
        // A client that never logs in, such as a port scanner, must hold up neither a stop nor a promotion.
        let connections = run.ports(branch_name).into_iter().filter_map(|port| port.open(&run.clients).ok());
        run.silent_connections.lock().extend(connections);
    }
    if run.percent(80) {
        // The record of a run quotes its command, so the job's mark is also in the commit that starts the run.
        let mark =
            if is_of_subscriber { TRANSFER_MARK } else { run.one_of(&[TRANSFER_MARK, DDL_MARK, JOB_MARK, JOB_MARK]) };
        let is_hit = await_commit(run, process.id, mark);
        run.events().job_faults += u64::from(is_hit && mark == JOB_MARK);
        let latency_ms = run.sim.with(|world| world.options.delay_ms.1);
        run.sleep(run.between(0, 4 * latency_ms));
    } else {
        run.sleep(run.between(0, 300));
    }
    run.events().subscriber_faults += u64::from(is_of_subscriber);
    strike(run, &process, !is_of_subscriber);
}

/// Injects a random fault into a primary now, and returns when its cause has ended.
pub fn strike(run: &Run, process: &Process, may_switch_over: bool) {
    // A standby takes over after 700 ms, so some pauses and partitions pass without a failover.
    let length_ms = run.between(400, 1_600);
    let announce = |fault: &str| tracing::warn!(now = run.sim.now(), node = process.id, length_ms, fault);
    match run.between(0, 9) {
        0 | 1 => {
            announce("pause");
            run.events().pauses += 1;
            process.pause_until(run.sim.now() + length_ms);
            run.sleep(length_ms);
        }
        2 | 3 => {
            announce("partition");
            run.events().partitions += 1;
            run.sim.with(|world| world.links.isolate(process.id, &[world.all(), world.others.clone()].concat()));
            run.sleep(length_ms);
            run.sim.with(|world| world.links.heal());
        }
        4 if may_switch_over => {
            announce("switchover");
            switch_over(run);
        }
        5 => {
            announce("stop");
            run.events().stops += 1;
            run.node(process.id).stop.notify_one();
        }
        6 if let Some(leader) = run.sim.with(|world| world.leader()) => {
            announce("crash of the log's leader");
            run.events().log_crashes += 1;
            run.sim.with(|world| world.crash(node_id(leader.raft_id)));
            run.wait_for("a leader of the log", || run.sim.with(|world| world.leader()));
        }
        _ => {
            announce("crash");
            run.events().crashes += 1;
            process.end();
        }
    }
}

fn switch_over(run: &Run) {
    let instance = PRIMARY.to_owned();
    let request = Request { verb: Verb::Switchover, instance, wanted: None, etag: None, request_id: None, node: None };
    match block_on(run.plane.instances().begin(&request, false)) {
        Ok(_) => run.events().switchovers += 1,
        // The standby may not be back from the last fault.
        Err(refusal) => {
            assert!(!matches!(refusal.kind, RefusalKind::Internal | RefusalKind::InvalidArgument), "{refusal}")
        }
    }
    // The nodes read their orders within this time.
    run.sleep(300);
}

/// Sets a node's clock wrong by up to a second, or by days.
fn step_clock(run: &Run, node: u64) {
    let error_us = if run.percent(40) { run.between(1, 1_000_000) } else { run.between(DAY_US, 200 * DAY_US) };
    let is_ahead = run.percent(50);
    tracing::warn!(now = run.sim.now(), node, error_us, is_ahead, "a clock steps");
    run.plane.set_clock(node, if is_ahead { BEGINNING_US + error_us } else { BEGINNING_US - error_us });
    run.events().clock_steps += 1;
}

/// Sets the clocks of all nodes right.
pub fn correct_clocks(run: &Run) {
    for &node in run.nodes.lock().keys() {
        run.plane.set_clock(node, BEGINNING_US);
    }
}
