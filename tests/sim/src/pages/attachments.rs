//! The idle connections of primaries and standbys to every log node, on the simulated network. A node learns of the end of a
//! connection only over a link that carries.

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::liveness::attachments::{Attachments, of_majority};
use alluvium_logstore_api::liveness::{Losses, Primary};
use alluvium_storage::BranchId;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::unfold;

use super::process::Process;

/// How often a connection is checked, or tried again.
const KEEPALIVE_MS: u64 = 500;

/// The life of a node's process and its attachments, if `process` can reach it.
fn reach(process: &Process, node: u64) -> Option<(u64, Attachments)> {
    process.sim.with(|world| {
        let machine = world.machines.get(&node).filter(|machine| machine.node.is_some())?;
        let carries = world.links.carry(process.id, node) && world.links.carry(node, process.id);
        carries.then(|| (machine.life, machine.attachments.clone()))
    })
}

async fn connect(process: &Process, node: u64) -> (u64, Attachments) {
    loop {
        process.sim.sleep(process.sim.with(|world| world.delay())).await;
        process.connect().await;
        match reach(process, node) {
            Some(reached) => return reached,
            None => process.sim.sleep(KEEPALIVE_MS).await,
        }
    }
}

fn stands(process: &Process, node: u64, life: u64) -> bool {
    reach(process, node).is_some_and(|(reached, _)| reached == life)
}

pub async fn attach(process: &Process, branch: BranchId, primary: Primary) {
    let hold = async |node: u64| {
        loop {
            let (life, attachments) = connect(process, node).await;
            let attachment = attachments.attach(branch, primary.clone());
            let timed_out = async {
                while stands(process, node, life) {
                    process.sim.sleep(KEEPALIVE_MS).await;
                }
            };
            tokio::select! {
                biased;
                () = process.ended() => {}
                () = process.disconnected() => {}
                () = timed_out => {}
            }
            let delay = process.sim.with(|world| world.delay());
            process.sim.sleep(if stands(process, node, life) { delay } else { 4 * KEEPALIVE_MS }).await;
            drop(attachment);
        }
    };
    join_all(process.sim.with(|world| world.all()).into_iter().map(hold)).await;
}

pub fn losses(process: &Arc<Process>, branch: BranchId) -> Losses {
    let of_node = |node: u64| {
        let next = move |(process, stream): (Arc<Process>, Option<(u64, Losses)>)| async move {
            let (life, mut losses) = match stream {
                Some(stream) => stream,
                None => {
                    let (life, attachments) = connect(&process, node).await;
                    (life, attachments.losses(branch))
                }
            };
            loop {
                let told = tokio::time::timeout(Duration::from_millis(KEEPALIVE_MS), losses.next()).await;
                process.sim.sleep(process.sim.with(|world| world.delay())).await;
                process.gate().await;
                match told {
                    Ok(Some(lost)) if stands(&process, node, life) => {
                        return Some((lost, (process, Some((life, losses)))));
                    }
                    Err(_) if stands(&process, node, life) => {}
                    _ => return Some((None, (process, None))),
                }
            }
        };
        unfold((process.clone(), None), next).boxed()
    };
    of_majority(process.sim.with(|world| world.all()).into_iter().map(of_node).collect())
}
